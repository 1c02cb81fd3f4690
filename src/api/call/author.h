/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_AUTHOR_H
#define API_CALL_AUTHOR_H

#include "api/call/call.h"

/* The author of the call's `n` commands, for the history, in the call's arena. *out is NULL for agents, downstream
 * servers and anonymous callers. INVALID_ARGUMENT: the note in the metadata is not valid. call_propose sets the author
 * itself. */
enum code call_author(struct call *call, size_t n, Pb__Author **out);
const char *call_author_name(struct call *call); /* of an authorized caller */

#endif
