/* SPDX-License-Identifier: Apache-2.0 */
/* NodeAttestor "join_token". The token is spent by the command that writes the agent's record. */
#include "api/attest/attest.h"
#include "base/span_text.h"
#include "store/store.h"

static const struct option no_options[] = { END };

/* Tokens work without the plugin, too. */
static enum code check(struct check *c __attribute__((unused)), void *data __attribute__((unused)), struct err *err __attribute__((unused)))
{
	return CODE_OK;
}

PLUGIN(attest_token) = {
	.type = "NodeAttestor",
	.name = "join_token",
	.keys = { .options = no_options },
	.check = check,
};

static enum code find_token(struct view *view, const char *token, struct err *err)
{
	int64_t expires_at;

	return token != NULL ? view_token(view, token, &expires_at, err) : CODE_NOT_FOUND;
}

bool attest_token_is_unknown(struct call *call, struct span payload)
{
	OWN_STRUCT(view) view = NULL;

	return call_view(call, &view) == CODE_OK &&
	       find_token(view, span_text(payload, call->arena), call->err) == CODE_NOT_FOUND;
}

/* A token that is not there is refused without a command; one that is there is taken by the command that writes the record. */
enum code attest_token(struct call *call, struct span payload, struct attested *out)
{
	const char *token = span_text(payload, call->arena);
	OWN_STRUCT(view) view = NULL;
	enum code rc;

	out->id.td = call->server->td;
	out->id.path = arena_printf(call->arena, "/spire/agent/join_token/%s", token ?: "");
	out->id.text = arena_printf(call->arena, "spiffe://%s%s", out->id.td, out->id.path);
	TRY(call_view(call, &view));
	do {
		rc = find_token(view, token, call->err);
		if (rc == CODE_NOT_FOUND)
			rc = err_set(call->err, CODE_INVALID_ARGUMENT, "failed to attest: join token does not exist or has already been used");
	} while (rc == CODE_INVALID_ARGUMENT && call_look_again(call, &view, &rc));
	if (rc == CODE_INVALID_ARGUMENT || rc == CODE_UNAVAILABLE)
		return rc;
	if (rc != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to fetch join token");
	view_close(TAKE(view));
	if (id_check_segment(token, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to create join token ID");
	store_token_hash(token, out->token_hash);
	out->by_token = true;
	return CODE_OK;
}
