/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_SVC_SYNC_H
#define API_SVC_SYNC_H

#include "api/call/call.h"

/* News.Sync. It dispatches to other handlers, so it is in a higher layer than they are. */
unary_handler news_sync;

void last_sync_free(struct last_sync *last); /* of a connection; NULL is fine */

#endif
