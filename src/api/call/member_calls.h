/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_MEMBER_CALLS_H
#define API_CALL_MEMBER_CALLS_H

#include "api/call/call.h"

/* Answers requests that another member has sent with ask_members.h. Each runs as a call in a task of an API loop. */

typedef enum code member_call(struct call *call, const void *request, struct buf *out);
member_call diagnostics_answer, federation_answer, holders_answer, isolation_answer, refresh_answer, settings_answer;

/* From now on, `api` answers. Call member_calls_unserve before that loop stops. */
void member_calls_serve(struct api_loop *api);
void member_calls_unserve(void);

#endif
