/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/login/token_format.h"

#include "base/token_text.h"
#include "cli/context.h"
#include "proto/pb.h"

const char *login_token_encode(const Pb__LoginToken *token, struct arena *arena)
{
	OWN_BUF payload = { 0 }, text = { 0 };

	pb_encode(token, &payload);
	token_encode(TOKEN_LOGIN, buf_span(&payload), &text);
	return arena_strdup(arena, buf_text(&text));
}

static bool is_complete(const Pb__LoginToken *token)
{
	for (size_t i = 0; i < token->n_addresses; i++)
		if (!token_is_address(token->addresses[i]))
			return false;
	return token->n_addresses > 0 && token->n_addresses <= CONTEXT_ADDRESSES_MAX &&
	       token_is_word(token->trust_domain) && login_is_id(token->id) && token->secret.len == LOGIN_KEY_LEN;
}

enum code login_token_decode(const char *text, struct arena *arena, Pb__LoginToken **out, struct err *err)
{
	Pb__LoginToken *token;
	struct span payload;

	TRY(token_decode(TOKEN_LOGIN, text, arena, &payload, err));
	if (pb_parse(&pb__login_token__descriptor, payload, arena, (void **)&token, NULL) != CODE_OK ||
	    !is_complete(token))
		return token_malformed(TOKEN_LOGIN, "cannot be decoded", err);
	*out = token;
	return CODE_OK;
}
