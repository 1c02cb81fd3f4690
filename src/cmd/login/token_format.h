/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_LOGIN_TOKEN_FORMAT_H
#define CMD_LOGIN_TOKEN_FORMAT_H

#include "access.pb-c.h"
#include "base/arena.h"
#include "base/err.h"

/* The text of a login token (base/token_text.h). Results are in the arena. */

const char *login_token_encode(const Pb__LoginToken *token, struct arena *arena);
/* Checks every field. INVALID_ARGUMENT or UNIMPLEMENTED, with the cause and the remedy. */
enum code login_token_decode(const char *text, struct arena *arena, Pb__LoginToken **out, struct err *err);

#endif
