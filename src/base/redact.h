/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_REDACT_H
#define BASE_REDACT_H

#include "base/arena.h"
#include "base/buf.h"

#include <stdbool.h>

/* Removes secrets from free text, such as log lines and error messages, for the support bundle. It removes:
 *
 * - the values that redactor_add was given, also if they are escaped, and the start and the end of a long word
 * - the join token in an agent's SPIFFE ID. The start of its SHA-256 replaces it, so that agents stay distinguishable.
 * - cluster tokens, enrollment tokens, login tokens, JWTs, and private keys in PEM or age format
 * - the user, password and query of a URL */

#define REDACTED "[redacted]"

/* The zero value knows no values. */
struct redactor {
	const char **secrets;
	size_t n_secrets;
	/* Whether a UUID in the text is an unused join token; NULL: none is. */
	bool (*is_join_token)(void *ctx, const char *uuid);
	void *ctx;
};

/* Adds a value, and those of its words that look random, such as the password in a connection string. Ignores what is
 * shorter than REDACT_MIN bytes or occurs in `public_text`, because ordinary words would be removed with it. */
enum { REDACT_MIN = 6 };
void redactor_add(struct redactor *redactor, const char *value, const char *public_text, struct arena *arena);

/* Appends the text without its secrets. A NUL byte becomes a blank. */
void redact(const struct redactor *redactor, struct span text, struct buf *out);
const char *redact_string(const struct redactor *redactor, const char *text, struct arena *arena);

#endif
