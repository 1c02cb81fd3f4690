/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_TOKEN_TEXT_H
#define BASE_TOKEN_TEXT_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"

#include <stdbool.h>

/* The text form of the tokens that people copy between machines: a prefix such as "join1.", and then base64url of the
 * payload and of a checksum. The checksum distinguishes an incomplete copy from a wrong token. */

enum token_kind {
	TOKEN_CLUSTER, /* lets a node join */
	TOKEN_AGENT,   /* enrolls an agent */
	TOKEN_LOGIN,   /* logs an administrator in */
	TOKEN_KINDS
};

enum { TOKEN_TEXT_MAX = 8192 };

void token_encode(enum token_kind kind, struct span payload, struct buf *out); /* appends */

/* Ignores white space around the token. The payload is in the arena. INVALID_ARGUMENT: the cause and the remedy,
 * without the token's text; UNIMPLEMENTED: a newer version created the token. */
enum code token_decode(enum token_kind kind, const char *text, struct arena *arena, struct span *payload,
		       struct err *err);

/* For a payload that is invalid. Sets INVALID_ARGUMENT: "the cluster token <what>: <remedy>". */
enum code token_malformed(enum token_kind kind, const char *what, struct err *err);

/* The kind whose prefix `text` has, in any version; TOKEN_KINDS if there is none. */
enum token_kind token_kind_of(const char *text);
/* "a login token, for `trefoil login`" */
const char *token_describe(enum token_kind kind);

/* Checks for the strings of a payload: 1 to 255 printable ASCII characters without spaces; and HOST:PORT. */
bool token_is_word(const char *text);
bool token_is_address(const char *text);

/* The text without the white space around it, if it has the shape of one JWT; otherwise NULL. */
const char *token_trim_jwt(const char *text, struct arena *arena);

#endif
