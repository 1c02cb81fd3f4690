/* SPDX-License-Identifier: Apache-2.0 */
/* Enrollment tokens. The input is used as a token's text, and as a payload with a correct checksum. A token that is
 * accepted can be encoded again without a change, and its addresses are safe in a comma-separated list. */
#include "config/enrollment_token.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns the token encoded again, or NULL if it is rejected. */
static const char *round_trip(const char *text, struct arena *arena)
{
	const struct enrollment_token *token;
	struct err err = { 0 };
	const char *again;

	if (enrollment_token_unwrap(text, arena, &token, &err) != CODE_OK) {
		if (err.text[0] == '\0')
			abort();
		return NULL;
	}
	if (token == NULL)
		return NULL;
	for (size_t i = 0; i < token->n_addresses; i++)
		if (strpbrk(token->addresses[i], ", \"'/\n") != NULL)
			abort();
	if (enrollment_token_encode(token, arena, &again, &err) != CODE_OK)
		abort();
	return again;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF text = { 0 };
	const char *again;

	round_trip(arena_strndup(arena, (const char *)data, size), arena);
	token_encode(TOKEN_AGENT, (struct span){ data, size }, &text);
	again = round_trip(buf_text(&text), arena);
	if (again != NULL && strcmp(again, buf_text(&text)) != 0)
		abort();
	return 0;
}
