/* SPDX-License-Identifier: Apache-2.0 */
/* The tokens of CI jobs often expire before somebody can look at them, so an expired token still gets a decision.
 * A scoped role learns only what the exchange itself would answer. */
#include "api/exchange/exchange.h"
#include "exchange.pb-c.h"
#include "server/loaded_config.h"
#include "server/server.h"
#include "store/role.h"

static const char *error_text(struct call *call)
{
	OWN_BUF text = { 0 };

	for (const char *at = call->err->text; *at != '\0'; at++) /* a shortened value may not be UTF-8 */
		buf_put(&text, (unsigned char)*at < 0x80 ? *at : '?');
	return arena_strdup(call->arena, buf_text(&text));
}

enum code exchange_explain(struct call *call, const void *request, void *reply)
{
	const struct config_exchange *config = server_loaded(call->server, call->arena)->exchange;
	const Pb__ExplainTokenRequest *in = request;
	Pb__TokenExplanation *out = reply;
	struct exchange_grant grant;
	struct oidc_token token;

	if (config == NULL || call->server->exchange == NULL) {
		out->token_error = "this server has no exchange block";
		return CODE_OK;
	}
	for (size_t i = 0; i < config->issuers.n; i++) {
		const struct config_issuer *issuer = (const struct config_issuer *)config->issuers.items + i;

		ARENA_PUSH(call->arena, out->issuers, out->n_issuers, issuer->name);
		if (issuer->path != NULL)
			ARENA_PUSH(call->arena, out->paths, out->n_paths, issuer->path);
	}
	if (oidc_verify(call->server->exchange, in->token, call_now_s(call), call->arena, &token, call->err) != CODE_OK)
		out->token_error = error_text(call);
	out->issuer = token.issuer != NULL ? token.issuer->name : "";
	out->selectors = token.selectors;
	out->n_selectors = token.n_selectors;
	if (!token.is_ours || (out->token_error[0] != '\0' && !roles_see_all(call->caller->roles)))
		return CODE_OK;
	if (exchange_decide(call, &token, in->spiffe_id, &grant) != CODE_OK) {
		out->error = error_text(call);
		return CODE_OK;
	}
	out->spiffe_id = grant.id.text;
	if (roles_see(call->caller->roles, PERMIT_ENTRIES_READ, grant.id.text))
		out->entry_id = grant.entry->id;
	return CODE_OK;
}
