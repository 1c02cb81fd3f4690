/* SPDX-License-Identifier: Apache-2.0 */
/* NodeAttestor "oidc": the payload is a token of the agent's platform. Any process on a machine can get such a token,
 * so each instance attests only once. */
#include "api/attest/attest.h"
#include "api/attest/oidc.h"
#include "base/span_text.h"

#include <string.h>

#define ATTESTOR "nodeattestor(oidc)"

struct keys {
	struct blocks issuers;
};

static const struct option options[] = {
	BLOCK(LABELLED, keys, issuers, "issuer", &section_issuer,
	      "An issuer of agents' tokens. Its `path` is required, and must name one instance. An agent's ID is "
	      "`/spire/agent/oidc/NAME` followed by that path, and its selectors are `oidc:NAME:CLAIM:VALUE`"),
	END,
};

static enum code open_issuers(const struct config *config __attribute__((unused)), const void *issuers, void **self,
			      struct err *err __attribute__((unused)))
{
	*self = oidc_new(issuers, "attestor");
	return CODE_OK;
}

static void refresh_keys(void *self, struct loop *loop)
{
	oidc_run(self, loop);
}

static void close_issuers(void *self)
{
	oidc_close(self);
}

/* An agent retries after UNAUTHENTICATED. Its token file may be stale, or this node may not have a new key yet. */
static enum code attest(const struct attestor *attestor, struct call *call, struct span payload, struct attested *out)
{
	const char *text = span_text(payload, call->arena) ?: "", *path;
	struct oidc_token token;
	enum code rc = oidc_verify(attestor->self, text, call_now_s(call), call->arena, &token, call->err);

	if (rc == CODE_OK && token.issuer->flaw != NULL) {
		rc = err_set(call->err, CODE_UNAUTHENTICATED, "%s", token.issuer->flaw);
		token.is_ours = false;
	}
	if (rc == CODE_UNAUTHENTICATED && !token.is_ours) {
		CALL_LOG(call, LOG_WARN, "Rejected an agent's OIDC token", KV("reason", call->err->text));
		err_set(call->err, rc, "the token was rejected; the server's log has the reason");
	}
	if (rc != CODE_OK || oidc_path(&token, call->arena, &path, call->err) != CODE_OK)
		return err_wrap(call->err, call->err->code, ATTESTOR);
	for (size_t i = 0; i < token.n_selectors; i++) /* all node entries have one parent, so selectors need a scope */
		token.selectors[i]->value =
			arena_printf(call->arena, "%s:%s", token.issuer->name, token.selectors[i]->value);
	out->selectors = token.selectors;
	out->n_selectors = token.n_selectors;
	out->must_be_new = true;
	path = arena_printf(call->arena, "/spire/agent/oidc/%s%s", token.issuer->name, path);
	return id_from_parts(call->server->td, path, call->arena, &out->id, call->err);
}

/* With a claim that differs in each token, one machine could attest any number of agents, and escape a ban. */
static bool can_name_instance(const char *path)
{
	static const char *const per_token[] = { "{jti}", ":jti}", "{iat}", "{nbf}", "{exp}" };

	for (size_t i = 0; i < sizeof per_token / sizeof *per_token; i++)
		if (strstr(path, per_token[i]) != NULL)
			return false;
	return strchr(path, '{') != NULL;
}

/* The complete check: it also covers hashed and renamed claims, and those that all tokens share. */
static bool names_instance(const struct config_issuer *issuer)
{
	static const char *const per_token[] = { "jti", "iat", "nbf", "exp" };
	bool has_claim = false;

	for (size_t i = 0; i < issuer->segments.n; i++) {
		const char *segment = issuer->segments.items[i], *name = (strchr(segment, ':') ?: segment) + 1;
		const char *claim = issuer_claim_key(issuer, name);

		if (segment[0] == '{' && strings_have(&(struct strings){ (const char **)per_token, 4 }, claim))
			return false;
		has_claim |= segment[0] == '{' && strcmp(claim, "aud") != 0 && strcmp(claim, "iss") != 0;
	}
	return has_claim;
}

static enum code check_agent_issuer(struct config_issuer *issuer, const struct config_exchange *exchange,
				    struct err *err)
{
	if (!can_name_instance(issuer->path ?: ""))
		return WRONG(err,
			     "issuer \"%s\" needs a path that names one instance and is the same in all of its tokens, "
			     "such as \"/{instance_id}\"",
			     issuer->name);
	if (!names_instance(issuer))
		issuer->flaw = "path must name one instance, and must be the same in all of its tokens";
	for (size_t i = 0; exchange != NULL && i < exchange->issuers.n; i++) {
		const struct config_issuer *other = (const struct config_issuer *)exchange->issuers.items + i;

		if (strcmp(issuer->url, other->url) == 0 && strcmp(issuer->audience, other->audience) == 0)
			return WRONG(
				err,
				"issuer \"%s\" has the url and audience of the exchange's issuer \"%s\", so a job's "
				"token could attest an agent; give agents another audience",
				issuer->name, other->name);
	}
	return CODE_OK;
}

static enum code check_keys(struct check *c, void *data, struct err *err)
{
	struct blocks *issuers = &((struct keys *)data)->issuers;
	struct attestor attestor = { .type = "oidc",
				     .keys = issuers,
				     .open = open_issuers,
				     .close = close_issuers,
				     .attest = attest,
				     .run = refresh_keys };

	TRY(check_issuers(c, "plugins.NodeAttestor.oidc.plugin_data.issuer", issuers, err));
	attestor.files.items = arena_alloc(c->arena, 2 * issuers->n * sizeof *attestor.files.items);
	for (size_t i = 0; i < issuers->n; i++) {
		struct config_issuer *issuer = (struct config_issuer *)issuers->items + i;

		TRY(check_agent_issuer(issuer, c->out->exchange, err));
		attestor.files.items[attestor.files.n++] = issuer->ca_file;
		attestor.files.items[attestor.files.n++] = issuer->jwks_file;
	}
	c->out->attestor_issuers = issuers;
	attest_add(c, &attestor);
	return CODE_OK;
}

PLUGIN(attest_oidc) = {
	.type = "NodeAttestor",
	.name = "oidc",
	.keys = { .size = sizeof(struct keys), .options = options },
	.check = check_keys,
};
