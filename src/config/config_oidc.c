/* SPDX-License-Identifier: Apache-2.0 */
#include "base/id.h"
#include "base/string_list.h"
#include "base/sum.h"
#include "base/url.h"
#include "config/config_raw.h"
#include "config/oidc.h"
#include "config/settings.h"

#include <string.h>

#define INVALID(err, ...) err_set((err), CODE_INVALID_ARGUMENT, __VA_ARGS__)

static const struct option issuer_options[] = {
	OPT(STRING, config_issuer, url, "url", NULL, "The issuer's HTTPS URL, exactly as in the claim `iss`. Required"),
	OPT(STRING, config_issuer, audience, "audience", NULL,
	    "A value that the claim `aud` must have. Use it for no other service. Required"),
	OPT(NODE, config_issuer, raw_require, "require", NULL,
	    "Claims that every token must have, each with its allowed values, such as "
	    "`{ repository_owner_id = [\"4711\"] }`. Required, unless `single_tenant` is set"),
	OPT(BOOL, config_issuer, single_tenant, "single_tenant", NULL,
	    "Only your own organization can get tokens from this issuer"),
	OPT(STRING, config_issuer, customer_claim, "customer_claim", NULL,
	    "The claim in `require` that names your organization. An issuer that Trefoil does not know needs this key "
	    "or `single_tenant`"),
	OPT(STRING, config_issuer, path, "path", NULL,
	    "Template for the path of the SPIFFE ID, such as `/github/{repository_id}`. The exchange uses it only if "
	    "no entry matches. For a claim that is no valid path segment, write `{sha256:CLAIM}`"),
	OPT(NODE, config_issuer, raw_claims, "claims", NULL,
	    "Names for nested claims, each with its list of keys, such as "
	    "`{ namespace = [\"kubernetes.io\", \"namespace\"] }`"),
	OPT(STRING, config_issuer, max_token_age, "max_token_age", "1h",
	    "Refuse a token that was issued longer ago, even if it has not expired"),
	OPT(STRING, config_issuer, ca_file, "ca_file", NULL,
	    "PEM file with the CAs that verify the issuer's web server. Default: the system's CAs"),
	OPT(STRING, config_issuer, jwks_file, "jwks_file", NULL,
	    "JWKS file with the issuer's keys. The server reads it every minute, and does not call the issuer"),
	END,
};
const struct section section_issuer = { "issuer", 0, sizeof(struct config_issuer), issuer_options };

static const struct option exchange_options[] = {
	BLOCK(LABELLED, config_exchange, issuers, "issuer", &section_issuer,
	      "An issuer of tokens. Its entries have the parent ID `/spire/exchange/LABEL`. Required"),
	END,
};
const struct section section_exchange = { "exchange", 0, sizeof(struct config_exchange), exchange_options };

static enum code read_list(struct check *c, const struct hcl_item *item, struct claim_list *out, struct err *err)
{
	struct strings *values = &out->values;

	if (out->claim[0] == '\0' || strchr(out->claim, ':') != NULL)
		return INVALID(err, "a name must not be empty or contain a colon; give the claim a name in `claims`");
	for (const struct claim_list *other = out->next; other != NULL; other = other->next)
		if (strcmp(other->claim, out->claim) == 0)
			return INVALID(err, "the claim occurs twice; use one list");
	if (item->n_keys > 1 || item->value->kind != HCL_LIST || item->value->first == NULL)
		return INVALID(err, "expected a list with at least one value, such as [\"a\"]");
	for (const struct hcl_value *at = item->value->first; at != NULL; at = at->next) {
		if (at->kind >= HCL_LIST || at->text[0] == '\0')
			return INVALID(err, "each value must be a string that is not empty");
		ARENA_PUSH(c->arena, values->items, values->n, at->text);
	}
	return CODE_OK;
}

static enum code read_map(struct check *c, const char *key, const struct raw_node *raw, const struct claim_list **out,
			  struct err *err)
{
	*out = NULL;
	if (raw->literal != NULL)
		return INVALID(err, "%s: expected { CLAIM = [...] }, got %s", key, hcl_kind_name(raw->literal->kind));
	for (const struct hcl_item *item = raw->items; item != NULL; item = item->next) {
		struct claim_list list = { item->keys[0].text, .next = *out };

		if (read_list(c, item, &list, err) != CODE_OK)
			return err_wrap(err, err->code, "%s: %s", key, go_quoted(c->arena, list.claim));
		*out = arena_memdup(c->arena, &list, sizeof list);
	}
	return CODE_OK;
}

/* A claim fills a whole segment. With "{a}-{b}", two different tokens could get the same ID. */
static enum code read_template(struct check *c, struct config_issuer *issuer, struct err *err)
{
	char *rest = arena_strdup(c->arena, issuer->path + 1);
	struct strings *out = &issuer->segments;

	*out = (struct strings){ arena_alloc(c->arena, strlen(issuer->path) * sizeof *out->items) };
	while (rest != NULL) {
		char *segment = strsep(&rest, "/");
		size_t len = strlen(segment),
		       name = strstr(segment, HASHED_CLAIM) == segment ? strlen(HASHED_CLAIM) : 1;
		bool is_claim = len > name + 1 && segment[0] == '{' &&
				strcmp(segment + name + strcspn(segment + name, "{}:"), "}") == 0;

		if (issuer->path[0] != '/' || (!is_claim && (len == 0 || id_check_segment(segment, err) != CODE_OK)))
			return INVALID(err,
				       "path: expected segments that are each a fixed name or one claim, as in "
				       "\"/github/{repository_id}\"; got %s",
				       go_quoted(c->arena, issuer->path));
		segment[len - is_claim] = '\0';
		out->items[out->n++] = segment;
	}
	return CODE_OK;
}

/* Whoever requests a token chooses its audience, and all tokens have the same issuer. */
static bool limits_tenants(const struct claim_list *require)
{
	while (require != NULL && (strcmp(require->claim, "aud") == 0 || strcmp(require->claim, "iss") == 0))
		require = require->next;
	return require != NULL;
}

/* A token needs only one of the values, so each value must name a customer. */
static bool rule_names_customer(const struct config_issuer *issuer, const struct claim_list *rule, struct arena *arena)
{
	for (size_t i = 0; i < rule->values.n; i++)
		if (!issuer_claim_names_customer(issuer, rule->claim, rule->values.items[i], arena))
			return false;
	return true;
}

static const char *find_flaw(const struct config_issuer *issuer, struct arena *arena)
{
	const char *claim = issuer_recommended_claim(issuer, arena);

	if (issuer->is_unconfirmed)
		return "other customers may share this issuer, so set its customer_claim to the claim in require that "
		       "names your organization; if only you can get its tokens, set single_tenant = true instead";
	if (claim == NULL)
		return NULL;
	for (const struct claim_list *rule = issuer->require; rule != NULL; rule = rule->next)
		if (rule_names_customer(issuer, rule, arena))
			return NULL;
	return arena_printf(arena, "all customers of %s share this issuer, so require must name your %s", issuer->url,
			    claim);
}

/* The claim must stay in `require`, so that no later change removes the rule on which the user has relied. */
static enum code check_customer_claim(struct check *c, struct config_issuer *issuer, struct err *err)
{
	const struct claim_list *rule = issuer->require;

	if (issuer->customer_claim == NULL) {
		issuer->is_unconfirmed =
			issuer->single_tenant != TRI_TRUE && issuer_recommended_claim(issuer, c->arena) == NULL;
		return CODE_OK;
	}
	while (rule != NULL && strcmp(rule->claim, issuer->customer_claim) != 0)
		rule = rule->next;
	if (rule == NULL)
		return INVALID(err, "customer_claim is %s, so require must list your values of that claim",
			       go_quoted(c->arena, issuer->customer_claim));
	return CODE_OK;
}

bool issuer_template_covers(const char *template, const char *path)
{
	while (*template == '/' && *path == '/') {
		size_t wanted = 1 + strcspn(template + 1, "/"), len = 1 + strcspn(path + 1, "/");

		if (template[1] != '{' && (wanted != len || strncmp(template, path, len) != 0))
			return false;
		template += wanted;
		path += len;
	}
	return *template == '\0' && *path == '\0';
}

static enum code check_issuer(struct check *c, struct config_issuer *issuer, struct err *err)
{
	apply_initial(&section_issuer, issuer);
	if (issuer->name[0] == '\0' || id_check_segment(issuer->name, err) != CODE_OK)
		return INVALID(err, "use only letters, digits, dots, dashes and underscores in the name");
	if (issuer->url == NULL || strncmp(issuer->url, "https://", strlen("https://")) != 0 ||
	    !url_is_endpoint(issuer->url))
		return INVALID(err, "url must be an https:// URL without a query, exactly as in the claim iss");
	if (issuer->audience == NULL)
		return INVALID(err, "audience is required; choose a value that no other service accepts");
	TRY(read_map(c, "require", &issuer->raw_require, &issuer->require, err));
	TRY(read_map(c, "claims", &issuer->raw_claims, &issuer->claims, err));
	TRY(check_customer_claim(c, issuer, err));
	issuer->flaw = find_flaw(issuer, c->arena);
	if (!limits_tenants(issuer->require) && issuer->single_tenant != TRI_TRUE && !issuer->is_unconfirmed &&
	    issuer->flaw != NULL)
		return INVALID(err, "%s", issuer->flaw);
	if (!limits_tenants(issuer->require) && issuer->single_tenant != TRI_TRUE)
		return INVALID(err, "require must name a claim that only your organization's tokens have, such as "
				    "{ repository_owner_id = [\"4711\"] }, because other customers of the issuer can "
				    "request your audience. If the issuer is your own, set single_tenant = true");
	TRY(read_seconds("invalid max_token_age", issuer->max_token_age, &issuer->max_age_s, err));
	if (issuer->max_age_s == 0)
		return INVALID(err, "max_token_age must be at least 1s");
	return issuer->path != NULL ? read_template(c, issuer, err) : CODE_OK;
}

enum code check_issuers(struct check *c, const char *key, struct blocks *issuers, struct err *err)
{
	const struct settings stored = settings_split(c->out->applied_settings ?: "", c->arena);
	struct config_issuer *all = issuers->items;

	if (issuers->n == 0)
		return INVALID(err, "issuer \"NAME\" { ... } is required");
	for (size_t i = 0; i < issuers->n; i++) {
		if (check_issuer(c, &all[i], err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "issuer %s", go_quoted(c->arena, all[i].name));
		all[i].key = setting_labelled(key, all[i].name, c->arena);
		if (all[i].is_unconfirmed && !settings_have(&stored, all[i].key))
			return INVALID(err, "issuer \"%s\": %s", all[i].name, all[i].flaw);
		for (size_t k = 0; k < i; k++)
			if (strcmp(all[k].name, all[i].name) == 0 ||
			    (strcmp(all[k].url, all[i].url) == 0 && strcmp(all[k].audience, all[i].audience) == 0))
				return INVALID(err,
					       "issuer \"%s\": an earlier block has the same name, or the same "
					       "url and audience; merge the two",
					       all[i].name);
	}
	return CODE_OK;
}

static bool may_give_same_path(const struct strings *a, const struct strings *b)
{
	for (size_t i = 0; i < a->n && a->n == b->n; i++)
		if (a->items[i][0] != '{' && b->items[i][0] != '{' && strcmp(a->items[i], b->items[i]) != 0)
			return false;
	return a->n == b->n;
}

static enum code check_templates(const struct blocks *issuers, struct err *err)
{
	const struct config_issuer *all = issuers->items;

	for (size_t i = 0; i < issuers->n; i++) {
		if (all[i].path == NULL)
			continue;
		if (all[i].path[1] == '{' || id_path_is_reserved(all[i].path))
			return INVALID(err, "issuer \"%s\": path must begin with a fixed segment other than /spire",
				       all[i].name);
		for (size_t k = 0; k < i; k++)
			if (may_give_same_path(&all[k].segments, &all[i].segments))
				return INVALID(err,
					       "the issuers \"%s\" and \"%s\" can produce the same path; give "
					       "each its own prefix",
					       all[k].name, all[i].name);
	}
	return CODE_OK;
}

enum code check_exchange(struct check *c, struct err *err)
{
	const struct raw_node *node = &c->raw->exchange;
	struct config_exchange block = { 0 };

	if (!node->there)
		return CODE_OK;
	TRY(decode_items(&c->decoder, &section_exchange, "exchange", node->items, &block, err));
	TRY(check_unknown(c, err));
	if (check_issuers(c, "exchange.issuer", &block.issuers, err) != CODE_OK ||
	    check_templates(&block.issuers, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "exchange");
	if (!c->out->bundle_endpoint.ports[ENDPOINT_HTTPS_WEB].is_served)
		return INVALID(err, "exchange needs server.federation.bundle_endpoint with the profile https_web");
	c->out->exchange = arena_memdup(c->arena, &block, sizeof block);
	return CODE_OK;
}

static uint64_t sum_lists(uint64_t seed, const struct claim_list *list)
{
	uint64_t total = 0;

	for (; list != NULL; list = list->next)
		for (size_t i = 0; i < list->values.n; i++)
			total += sum_add(sum_add(seed, list->claim, strlen(list->claim) + 1), list->values.items[i],
					 strlen(list->values.items[i]));
	return total;
}

const char *issuers_summary(const struct blocks *issuers, struct arena *arena)
{
	struct strings all = { 0 };

	for (size_t i = 0; issuers != NULL && i < issuers->n; i++) {
		const struct config_issuer *issuer = (const struct config_issuer *)issuers->items + i;
		const char *text = arena_printf(arena, "%s %s %s", issuer->url, issuer->path ?: "", issuer->audience);
		uint64_t sum = sum_add((uint64_t)issuer->max_age_s, text, strlen(text)) +
			       sum_lists(1, issuer->require) + sum_lists(2, issuer->claims);

		ARENA_PUSH(arena, all.items, all.n,
			   arena_printf(arena, "%s (rules %08x)", issuer->name, (unsigned)sum));
	}
	return strings_join(arena, all.items, strings_sort_unique(all.items, all.n), ", ");
}

const struct blocks *exchange_issuers(const struct config *config)
{
	return config->exchange != NULL ? &config->exchange->issuers : NULL;
}

/* Counts through the issuers of the exchange, and then through those of the attestor. NULL after the last one. */
static const struct config_issuer *nth_issuer(const struct config *config, size_t index)
{
	const struct blocks *lists[] = { exchange_issuers(config), config->attestor_issuers };

	for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
		size_t n = lists[i] != NULL ? lists[i]->n : 0;

		if (index < n)
			return (const struct config_issuer *)lists[i]->items + index;
		index -= n;
	}
	return NULL;
}

struct strings issuer_files(const struct config *config, struct arena *arena)
{
	const struct config_issuer *issuer;
	struct strings paths = { 0 };

	for (size_t i = 0; (issuer = nth_issuer(config, i)) != NULL; i++) {
		if (issuer->ca_file != NULL)
			ARENA_PUSH(arena, paths.items, paths.n, issuer->ca_file);
		if (issuer->jwks_file != NULL)
			ARENA_PUSH(arena, paths.items, paths.n, issuer->jwks_file);
	}
	return paths;
}

/* The lines have the form of preflight_warn, because the same commands print both. */
struct strings issuer_warnings(const struct config *config, struct arena *arena)
{
	const struct config_issuer *issuer;
	struct strings lines = { 0 };

	for (size_t i = 0; (issuer = nth_issuer(config, i)) != NULL; i++)
		if (issuer->flaw != NULL)
			ARENA_PUSH(arena, lines.items, lines.n,
				   arena_printf(arena, UNSAFE_ISSUER " (issuer %s): %s", issuer->name, issuer->flaw));
	return lines;
}
