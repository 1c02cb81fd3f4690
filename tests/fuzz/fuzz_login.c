/* SPDX-License-Identifier: Apache-2.0 */
/* The input is the payload of a login token, and the text of a context. Whatever is accepted has usable fields. */
#include "base/token_text.h"
#include "cli/context.h"
#include "cmd/login/token_format.h"

#include <assert.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct span input = { data, size };
	struct context context;
	struct err err = { 0 };
	Pb__LoginToken *token;
	OWN_BUF text = { 0 };

	token_encode(TOKEN_LOGIN, input, &text);
	if (login_token_decode(buf_text(&text), arena, &token, &err) == CODE_OK)
		assert(login_is_id(token->id) && token->n_addresses > 0 && token->secret.len == LOGIN_KEY_LEN);
	if (context_parse(input, arena, &context, &err) == CODE_OK)
		assert(login_is_id(context.login_id) && token_is_address(context.addresses.items[0]));
	return 0;
}
