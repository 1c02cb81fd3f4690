/* SPDX-License-Identifier: Apache-2.0 */
#include "api/attest/oidc.h"

#include "api/attest/oidc_keys.h"
#include "base/duration_text.h"
#include "base/id.h"
#include "proto/pb.h"

#include <openssl/sha.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#define REFUSE(err, ...) err_set((err), CODE_UNAUTHENTICATED, __VA_ARGS__)

enum { TOKEN_MAX = 32 << 10, CLOCK_SKEW_S = 60, TEMPLATE_PATH_MAX = 1024 };

/* A set never changes, and is freed only at the end, so callers need no lock. */
struct issuer_set {
	const struct config_issuer *issuers;
	size_t n;
	struct oidc_keys *keys[];
};

struct oidc {
	_Atomic(const struct issuer_set *) current;
	const char *use;
	struct loop *loop;
	struct arena *arena;
	struct oidc_keys **all_keys;
	size_t n_all_keys;
};

/* New rules keep the cached keys, which matters while the issuer is down. */
static struct oidc_keys *find_keys(const struct issuer_set *set, const struct config_issuer *issuer)
{
	for (size_t i = 0; set != NULL && i < set->n; i++) {
		const struct config_issuer *other = &set->issuers[i];

		if (strcmp(other->name, issuer->name) == 0 && strcmp(other->url, issuer->url) == 0 &&
		    strcmp(other->ca_file ?: "", issuer->ca_file ?: "") == 0 &&
		    strcmp(other->jwks_file ?: "", issuer->jwks_file ?: "") == 0)
			return set->keys[i];
	}
	return NULL;
}

static void report_flaws(const struct issuer_set *set)
{
	for (size_t i = 0; i < set->n; i++)
		oidc_keys_report_flaw(set->keys[i], set->issuers[i].flaw);
}

void oidc_update(struct oidc *oidc, const struct blocks *issuers)
{
	const struct issuer_set *old = oidc->current;
	size_t n = issuers != NULL ? issuers->n : 0;
	struct issuer_set *set = arena_zalloc(oidc->arena, sizeof *set + n * sizeof(struct oidc_keys *));

	for (; set->n < n; set->n++) {
		set->issuers = issuers->items;
		set->keys[set->n] = find_keys(old, &set->issuers[set->n]);
		if (set->keys[set->n] != NULL)
			continue;
		set->keys[set->n] = oidc_keys_new(&set->issuers[set->n], oidc->use);
		ARENA_PUSH(oidc->arena, oidc->all_keys, oidc->n_all_keys, set->keys[set->n]);
		if (oidc->loop != NULL)
			oidc_keys_run(set->keys[set->n], oidc->loop);
	}
	oidc->current = set;
	for (size_t i = 0; old != NULL && i < old->n; i++)
		if (find_keys(set, &old->issuers[i]) == NULL)
			oidc_keys_stop(old->keys[i]);
	if (oidc->loop != NULL)
		report_flaws(set);
}

struct oidc *oidc_new(const struct blocks *issuers, const char *use)
{
	struct arena *arena = arena_new();
	struct oidc *oidc = arena_zalloc(arena, sizeof *oidc);

	oidc->arena = arena;
	oidc->use = use;
	oidc_update(oidc, issuers);
	return oidc;
}

enum code oidc_read_files(struct oidc *oidc, size_t issuer, struct err *err)
{
	return oidc_keys_read_files(atomic_load(&oidc->current)->keys[issuer], err);
}

void oidc_run(struct oidc *oidc, struct loop *loop)
{
	if (oidc == NULL)
		return;
	oidc->loop = loop;
	report_flaws(oidc->current);
	for (size_t i = 0; i < atomic_load(&oidc->current)->n; i++)
		oidc_keys_run(atomic_load(&oidc->current)->keys[i], loop);
}

void oidc_close(struct oidc *oidc)
{
	if (oidc == NULL)
		return;
	for (size_t i = 0; i < oidc->n_all_keys; i++)
		oidc_keys_close(oidc->all_keys[i]);
	arena_free(oidc->arena);
}

/* --- claims --- */

/* NULL for other values. C would cut a string at a NUL, and the parser turns all invalid UTF-8 into U+FFFD, so either
 * could make two different values equal. */
static const char *scalar_text(const struct json *value)
{
	if (value == NULL)
		return NULL;
	if (value->kind == JSON_BOOL)
		return value->truth ? "true" : "false";
	if (value->kind == JSON_NUMBER)
		return strpbrk(value->text, ".eE") == NULL ? value->text : NULL;
	if (value->kind == JSON_STRING && strlen(value->text) == value->len &&
	    strstr(value->text, "\xef\xbf\xbd") == NULL)
		return value->text;
	return NULL;
}

static bool is_text(const struct json *value, const char *text)
{
	return scalar_text(value) != NULL && strcmp(scalar_text(value), text) == 0;
}

static const struct claim_list *find_nested(const struct config_issuer *issuer, const char *name)
{
	const struct claim_list *nested = issuer->claims;

	while (nested != NULL && strcmp(nested->claim, name) != 0)
		nested = nested->next;
	return nested;
}

/* A configured name hides the top-level claim of that name, even if the nested claim is missing. */
static const struct json *find_claim(const struct oidc_token *token, const char *name)
{
	const struct claim_list *nested = find_nested(token->issuer, name);
	const struct json *value = nested != NULL ? token->claims : json_get(token->claims, name);

	for (size_t i = 0; nested != NULL && i < nested->values.n; i++)
		value = json_get(value, nested->values.items[i]);
	return value;
}

/* Visits a single value, or each member of a list. */
#define EACH_VALUE(at, claim)                                                                                          \
	for (const struct json *at = (claim) != NULL && (claim)->kind == JSON_ARRAY ? (claim)->first : (claim);        \
	     at != NULL; at = at == (claim) ? NULL : at->next)

/* With a colon in its name, one claim could imitate another. */
static void add_selector(struct oidc_token *token, const char *name, const struct json *claim, struct arena *arena)
{
	EACH_VALUE (at, claim) {
		Pb__Selector *selector;

		if (scalar_text(at) == NULL || strchr(name, ':') != NULL)
			continue;
		selector = pb_new(&pb__selector__descriptor, arena);
		selector->type = OIDC_SELECTOR;
		selector->value = arena_printf(arena, "%s:%s", name, scalar_text(at));
		ARENA_PUSH(arena, token->selectors, token->n_selectors, selector);
	}
}

static void add_selectors(struct oidc_token *token, struct arena *arena)
{
	for (const struct json *claim = token->claims->first; claim != NULL; claim = claim->next)
		if (find_nested(token->issuer, claim->name) == NULL)
			add_selector(token, claim->name, claim, arena);
	for (const struct claim_list *nested = token->issuer->claims; nested != NULL; nested = nested->next)
		add_selector(token, nested->claim, find_claim(token, nested->claim), arena);
}

enum code oidc_path(const struct oidc_token *token, struct arena *arena, const char **out, struct err *err)
{
	const struct strings *segments = &token->issuer->segments;
	OWN_BUF path = { 0 };

	for (size_t i = 0; i < segments->n; i++) {
		const char *segment = segments->items[i], *colon = strchr(segment, ':'), *name = (colon ?: segment) + 1;
		const char *value = segment[0] == '{' ? scalar_text(find_claim(token, name)) : segment;
		uint8_t digest[SHA256_DIGEST_LENGTH];

		if (colon != NULL && value != NULL && value[0] != '\0') /* HASHED_CLAIM */
			value = arena_hex(arena, SHA256((const uint8_t *)value, strlen(value), digest), sizeof digest);
		if (value == NULL || value[0] == '\0' || id_check_segment(value, err) != CODE_OK)
			return err_set(err, CODE_PERMISSION_DENIED,
				       "the claim %s is missing, or is not one valid segment of a path", name);
		buf_printf(&path, "/%s", value);
	}
	if (path.len > TEMPLATE_PATH_MAX)
		return err_set(err, CODE_PERMISSION_DENIED, "the token's path exceeds %d bytes", TEMPLATE_PATH_MAX);
	*out = arena_strdup(arena, buf_text(&path));
	return CODE_OK;
}

/* --- verification --- */

static bool has_audience(const struct json *claims, const char *audience)
{
	for (const struct json *at = json_first(claims, "aud", JSON_ARRAY); at != NULL; at = at->next)
		if (is_text(at, audience))
			return true;
	return is_text(json_get(claims, "aud"), audience);
}

static enum code choose_issuer(const struct issuer_set *set, const struct json *claims, struct arena *arena,
			       size_t *out, struct err *err)
{
	const struct config_issuer *named = NULL;

	for (*out = 0; *out < set->n; ++*out) {
		if (!is_text(json_get(claims, "iss"), set->issuers[*out].url))
			continue;
		named = &set->issuers[*out];
		if (has_audience(claims, named->audience))
			return CODE_OK;
	}
	if (named != NULL)
		return REFUSE(err, "the claim aud lacks the audience %s", go_quoted(arena, named->audience));
	return REFUSE(err, "the claim iss is %.200s, and no configured issuer has that url",
		      go_quoted(arena, json_text_of(claims, "iss")));
}

static enum code check_required(const struct oidc_token *token, struct arena *arena, struct err *err)
{
	for (const struct claim_list *rule = token->issuer->require; rule != NULL; rule = rule->next) {
		const struct json *claim = find_claim(token, rule->claim);
		const char *value = scalar_text(claim);
		bool is_allowed = false;

		EACH_VALUE (at, claim)
			is_allowed |= scalar_text(at) != NULL && strings_have(&rule->values, scalar_text(at));
		if (!is_allowed)
			return REFUSE(err, "the claim %s is %.200s, which `require` of issuer \"%s\" does not allow",
				      rule->claim,
				      value != NULL ? go_quoted(arena, value) : "missing or lacks such a value",
				      token->issuer->name);
	}
	return CODE_OK;
}

/* Returns 0 if the claim is missing. jws_claims has checked the range. */
static int64_t time_of(const struct json *claims, const char *name)
{
	const struct json *value = json_get(claims, name);

	return value != NULL && value->kind == JSON_NUMBER ? (int64_t)strtod(value->text, NULL) : 0;
}

static enum code check_times(const struct oidc_token *token, int64_t now_s, struct arena *arena, struct err *err)
{
	int64_t expires_s = time_of(token->claims, "exp"), issued_s = time_of(token->claims, "iat");

	if (expires_s <= 0 || issued_s <= 0)
		return REFUSE(err, "the token lacks the claim %s", expires_s <= 0 ? "exp" : "iat");
	if (expires_s <= now_s)
		return REFUSE(err, "the token expired %s ago", duration_rounded(now_s - expires_s, arena));
	if (issued_s > now_s + CLOCK_SKEW_S || time_of(token->claims, "nbf") > now_s + CLOCK_SKEW_S)
		return REFUSE(err, "the token is not valid yet; check the clocks of the issuer and the servers");
	if (now_s - issued_s > token->issuer->max_age_s)
		return REFUSE(err,
			      "the token is %s old, which exceeds max_token_age; raise that setting to 25h "
			      "if the platform reuses a token for a day, as Azure and EKS do",
			      duration_rounded(now_s - issued_s, arena));
	return CODE_OK;
}

enum code oidc_verify(const struct oidc *oidc, const char *token, int64_t now_s, struct arena *arena,
		      struct oidc_token *out, struct err *err)
{
	const struct issuer_set *set;
	const struct json *claims;
	struct jws jws;
	size_t at;

	*out = (struct oidc_token){ 0 };
	if (strnlen(token, TOKEN_MAX + 1) > TOKEN_MAX)
		return REFUSE(err, "the token exceeds %d KiB", TOKEN_MAX >> 10);
	if (jws_read_as(token, "at+jwt", arena, &jws, err) != CODE_OK ||
	    jws_claims(&jws, arena, &claims, err) != CODE_OK)
		return err->code = CODE_UNAUTHENTICATED;
	do { /* the issuer can be removed during the wait for its keys */
		set = oidc->current;
		TRY(choose_issuer(set, claims, arena, &at, err));
		TRY(oidc_keys_verify(set->keys[at], &jws, &out->awaits_keys, err));
	} while (set != oidc->current);
	*out = (struct oidc_token){ &set->issuers[at], claims };
	add_selectors(out, arena);
	TRY(check_required(out, arena, err));
	out->is_ours = true;
	return check_times(out, now_s, arena, err);
}
