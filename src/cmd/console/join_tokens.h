/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CONSOLE_JOIN_TOKENS_H
#define CMD_CONSOLE_JOIN_TOKENS_H

#include "base/buf.h"
#include "store/entry_set.h"

#include <stdbool.h>

/* An agent's ID contains its join token, and entries can name that ID before the agent has used the token. The console
 * is shown on shared screens, so it hides such a token. */

/* Whether the agent with this path has attested. */
typedef bool join_token_used_fn(const void *ctx, const char *agent_path);

/* Appends `text`, with "(hidden)" in place of each unused token after JOIN_TOKEN_PATH or -joinToken. */
void join_tokens_hide(struct buf *out, const char *text, join_token_used_fn *is_used, const void *ctx);

#endif
