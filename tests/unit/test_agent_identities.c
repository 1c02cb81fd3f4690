/* SPDX-License-Identifier: Apache-2.0 */
/* Which identities and bundles a caller of the Workload API gets, and how its JWT-SVIDs are validated. */
#include "agent/serve/validate_jwt.h"
#include "bundle/jws.h"
#include "plugin.pb-c.h"

#include <inttypes.h>

#include "lib/agent_fixture.h"

#define CALLER "unix:uid:1"

static const struct test_ca *local_ca, *foreign_ca;

static void setup(void)
{
	agent_fixture_open();
	CHECK_CODE(open_agent(INSECURE "allowed_foreign_jwt_claims = [\"team\"]", PLUGINS), CODE_OK);
	local_ca = new_ca("local");
	foreign_ca = new_ca("foreign");
	cache_put_bundle(agent.cache, new_bundle(TD, local_ca));
	cache_put_bundle(agent.cache, new_bundle("a.org", foreign_ca));
	cache_put_bundle(agent.cache, new_bundle("z.org", foreign_ca));
}

#define IDENTITY_TEST(name) TEST_WITH(setup, agent_fixture_close, name)

static struct identities identities(const char *selectors, unsigned how)
{
	struct identities ids;

	identities_of(&agent, texts_of(selectors), how, arena, &ids);
	return ids;
}

static const char *entry_ids(unsigned how)
{
	struct identities ids = identities(CALLER, how);

	return ids_of(ids.records, ids.n);
}

static const char *bundle_names(const char *selectors)
{
	struct identities ids = identities(selectors, 0);
	const char *names = "";

	for (size_t i = 0; i < ids.n_bundles; i++)
		names = FORMAT("%s%s%s", names, i > 0 ? " " : "", ids.bundles[i]->message->trust_domain);
	return names;
}

/* --- identities --- */

static void put_with_hint(const char *id, const char *selectors, const char *hint, int64_t created_at)
{
	Pb__Entry *entry = new_entry(id, selectors);

	entry->hint = hint;
	entry->created_at = created_at;
	cache_put(agent.cache, entry, 0);
}

IDENTITY_TEST(of_entries_with_the_same_hint_the_oldest_is_used)
{
	put_with_hint("a", CALLER, "internal", 20);
	put_with_hint("b", CALLER, "internal", 10);
	put_with_hint("c", CALLER, "external", 30); /* a tie goes to the lower ID */
	put_with_hint("d", CALLER, "external", 30);
	put_with_hint("e", CALLER, "", 40);
	put_with_hint("f", CALLER, "", 50);
	put_with_hint("g", "unix:uid:2", "internal", 1);
	CHECK_STR(entry_ids(ONE_A_HINT), "b c e f");
	CHECK_STR(entry_ids(0), "a b c d e f");
}

IDENTITY_TEST(admin_and_downstream_entries_can_be_excluded)
{
	Pb__Entry *admin = new_entry("admin", CALLER), *downstream = new_entry("downstream", CALLER);

	admin->admin = downstream->downstream = true;
	cache_put(agent.cache, admin, 0);
	cache_put(agent.cache, downstream, 0);
	cache_put(agent.cache, new_entry("plain", CALLER), 0);
	CHECK_STR(entry_ids(NOT_PRIVILEGED), "plain");
	CHECK_STR(entry_ids(0), "admin downstream plain");
}

IDENTITY_TEST(a_caller_gets_the_local_bundle_first_and_then_those_of_its_entries)
{
	cache_put(agent.cache, federated(new_entry("a", CALLER), "z.org"), 0);
	cache_put(agent.cache, federated(new_entry("b", CALLER), "missing.org"), 0);
	cache_put(agent.cache, federated(new_entry("c", CALLER), TD), 0);
	cache_put(agent.cache, federated(new_entry("d", "unix:uid:2"), "a.org"), 0);
	CHECK_STR(bundle_names(CALLER), TD " z.org");
	CHECK_STR(bundle_names(CALLER " unix:uid:2"), TD " a.org z.org");
	CHECK_STR(bundle_names("unix:uid:3"), TD);
}

IDENTITY_TEST(without_the_local_bundle_there_are_no_identities)
{
	cache_put(agent.cache, new_entry("a", CALLER), 0);
	cache_remove_bundle(agent.cache, TD);
	CHECK_STR(entry_ids(0), "");
	CHECK_STR(bundle_names(CALLER), "");
}

IDENTITY_TEST(a_caller_waits_for_missing_svids_unless_the_servers_are_unreachable)
{
	struct identities ids;
	bool wait;

	cache_put(agent.cache, new_entry("a", CALLER), 0);
	cache_put(agent.cache, new_entry("b", CALLER), 0);
	set_svid(agent.cache, "b", "chain");
	for (int failing = 0; failing < 2; failing++) {
		agent.is_failing = failing;
		ids = identities(CALLER, 0);
		CHECK_CODE(identities_with_svids(&agent, &ids, &wait, &err), CODE_OK);
		CHECK_STR(ids_of(ids.records, ids.n), "b");
		CHECK_NUM(wait, !failing);
	}
	now_s += HOUR_S;
	ids = identities(CALLER, 0);
	CHECK_ERROR(identities_with_svids(&agent, &ids, &wait, &err), CODE_UNAVAILABLE, "no valid X509-SVID");
}

static bool response_has_changed(void)
{
	struct identities ids = identities(CALLER, 0);
	static uint64_t last;
	uint64_t before = last;

	last = identities_sum(&ids);
	return last != before;
}

IDENTITY_TEST(only_changes_of_its_own_svids_and_roots_concern_a_caller)
{
	cache_put(agent.cache, federated(new_entry("a", CALLER), "a.org"), 0);
	cache_put(agent.cache, new_entry("other", "unix:uid:2"), 0);
	set_svid(agent.cache, "a", "chain");
	CHECK(response_has_changed());
	set_svid(agent.cache, "other", "chain");
	cache_put_bundle(agent.cache, new_bundle("z.org", local_ca));
	CHECK(!response_has_changed());
	set_svid(agent.cache, "a", "renewed chain");
	CHECK(response_has_changed());
	cache_put_bundle(agent.cache, new_bundle("a.org", local_ca));
	CHECK(response_has_changed());
}

/* --- JWT validation --- */

static Pb__WorkloadValidateResponse response;

/* For the audience "db", by a caller that federates with a.org. */
static enum code validate(const char *token)
{
	Pb__WorkloadValidateRequest request = PB__WORKLOAD_VALIDATE_REQUEST__INIT;
	struct identities ids;

	cache_put(agent.cache, federated(new_entry("a", CALLER), "a.org"), 0);
	ids = identities(CALLER, 0);
	request.audience = "db";
	request.svid = token;
	return validate_jwt(&config, &ids, &request, arena, &response, &err);
}

/* `more` is empty, or begins with a comma. */
static const char *claims_of(const char *trust_domain, const char *more)
{
	return FORMAT("{\"sub\":\"spiffe://%s/w\",\"aud\":\"db\",\"exp\":%" PRId64 "%s}", trust_domain, START_S + 300,
		      more);
}

/* plugin.proto has a message with the wire format of google.protobuf.Struct. */
static const Pb__PluginValue *claim(const char *name)
{
	Pb__PluginStruct *claims;

	CHECK(pb_parse(&pb__plugin_struct__descriptor, pb_span(response.claims), arena, (void **)&claims, NULL) ==
	      CODE_OK);
	for (size_t i = 0; i < claims->n_fields; i++)
		if (strcmp(claims->fields[i]->key, name) == 0)
			return claims->fields[i]->value;
	return NULL;
}

IDENTITY_TEST(a_valid_token_yields_its_subject_and_claims)
{
	CHECK_CODE(validate(new_token(local_ca, claims_of(TD, ",\"roles\":[\"r\",{\"admin\":true}]"))), CODE_OK);
	CHECK_STR(response.spiffe_id, "spiffe://example.org/w");
	CHECK_NUM(claim("exp")->number_value, START_S + 300);
	CHECK_STR(claim("aud")->list_value->values[0]->string_value, "db"); /* always a list */
	CHECK(claim("roles")->list_value->values[1]->struct_value->fields[0]->value->bool_value);
}

IDENTITY_TEST(a_foreign_token_yields_only_the_allowed_claims)
{
	CHECK_CODE(validate(new_token(foreign_ca, claims_of("a.org", ",\"team\":\"t\",\"admin\":true"))), CODE_OK);
	CHECK(claim("sub") != NULL && claim("aud") != NULL && claim("exp") != NULL);
	CHECK_STR(claim("team")->string_value, "t");
	CHECK(claim("admin") == NULL);
}

static void check_rejected(const char *token, const char *reason)
{
	CHECK_ERROR(validate(token), CODE_INVALID_ARGUMENT, reason);
}

IDENTITY_TEST(a_token_needs_a_key_of_its_subjects_trust_domain_that_the_caller_trusts)
{
	check_rejected(new_token(foreign_ca, claims_of("z.org", "")), "no keys found for trust domain \"z.org\"");
	check_rejected(new_token(foreign_ca, claims_of(TD, "")), "public key \"foreign\" not found in trust domain");
	check_rejected(sign_jws(foreign_ca, "{\"alg\":\"ES256\",\"kid\":\"local\"}", claims_of(TD, "")),
		       "error in cryptographic primitive");
	check_rejected(sign_jws(local_ca, "{\"alg\":\"ES256\"}", claims_of(TD, "")), "token header missing key id");
}

IDENTITY_TEST(unsigned_altered_and_malformed_tokens_are_rejected)
{
	const char *token = new_token(local_ca, claims_of(TD, "")), *signature = strrchr(token, '.');
	const char *other_claims = base64url(span_of(claims_of(TD, ",\"admin\":true")));

	check_rejected(FORMAT("%.*s.%s%s", (int)strcspn(token, "."), token, other_claims, signature),
		       "error in cryptographic primitive");
	check_rejected(FORMAT("%.*s.", (int)(signature - token), token), "");
	check_rejected(sign_jws(local_ca, "{\"alg\":\"none\",\"kid\":\"local\"}", claims_of(TD, "")),
		       "unable to parse");
	check_rejected(sign_jws(local_ca, "{\"alg\":\"HS256\",\"kid\":\"local\"}", claims_of(TD, "")),
		       "unable to parse");
	check_rejected("a.b", "must have three parts");
	check_rejected(FORMAT("%s.more", token), "must have three parts");
}

IDENTITY_TEST(subject_audience_and_expiry_are_required)
{
	static const char *const cases[][2] = {
		{ "{\"aud\":\"db\",\"exp\":1e10}", "token missing subject claim" },
		{ "{\"sub\":\"spiffe://example.org/w\\u0000x\",\"aud\":\"db\",\"exp\":1e10}", "subject claim" },
		{ "{\"sub\":\"alice\",\"aud\":\"db\",\"exp\":1e10}", "invalid subject claim" },
		{ "{\"sub\":\"spiffe://example.org/w\",\"exp\":1e10}", "expected audience in [\"db\"] (audience=[])" },
		{ "{\"sub\":\"spiffe://example.org/w\",\"aud\":[\"dbx\",\"d\"],\"exp\":1e10}",
		  "audience=[\"dbx\" \"d\"]" },
		{ "{\"sub\":\"spiffe://example.org/w\",\"aud\":\"db\\u0000x\",\"exp\":1e10}", "expected audience" },
		{ "{\"sub\":\"spiffe://example.org/w\",\"aud\":[\"x\",\"db\"]}", "token missing exp claim" },
		{ "{\"sub\":\"spiffe://example.org/w\",\"aud\":\"db\",\"exp\":\"1e10\"}", "token missing exp claim" },
	};

	for (size_t i = 0; i < LENGTH(cases); i++)
		check_rejected(new_token(local_ca, cases[i][0]), cases[i][1]);
}

#define HEADER(more) "{\"alg\":\"ES256\",\"kid\":\"foreign\"" more "}"
#define CLAIMS(more) "{\"sub\":\"spiffe://a.org/w\",\"aud\":\"db\",\"exp\":1e10" more "}"

/* All verifiers read tokens through bundle/jws.h: this one, and jws_verify of the server's k8s_psat attestor. */
IDENTITY_TEST(ambiguous_tokens_are_rejected_by_every_verifier)
{
	static const struct {
		const char *header, *claims, *error; /* NULL: valid */
	} cases[] = {
		{ HEADER(""), CLAIMS("") },
		{ HEADER(",\"typ\":\"JOSE\""), CLAIMS(",\"iss\":null,\"nbf\":1.5,\"SUB\":\"x\"") },
		{ HEADER(",\"typ\":\"application/jwt\",\"x5t\":\"x\""),
		  CLAIMS(",\"a\":{\"x\":1},\"b\":{\"x\":1e308}") },
		{ HEADER(""),
		  "{\"sub\":\"spiffe://example.org/w\",\"sub\":\"spiffe://a.org/w\",\"aud\":\"db\",\"exp\":1e10}",
		  "duplicate member" },
		{ HEADER(""), CLAIMS(",\"\\u0073ub\":\"spiffe://a.org/w\""), "duplicate member" },
		{ HEADER(""), CLAIMS(",\"a\":[1,{\"b\":{\"role\":1,\"x\":2,\"role\":3}}]"), "duplicate member" },
		{ HEADER(""), CLAIMS(",\"a\xff\":1,\"a\xfe\":2"), "duplicate member" },
		{ HEADER(",\"alg\":\"ES256\""), CLAIMS(""), "duplicate member" },
		{ HEADER(""), CLAIMS(",\"sub\\u0000\":\"spiffe://example.org/w\""), "NUL character" },
		{ HEADER(",\"crit\":[\"x\"],\"x\":1"), CLAIMS(""), "\"crit\"" },
		{ HEADER(",\"crit\":[]"), CLAIMS(""), "\"crit\"" },
		{ HEADER(",\"b64\":false"), CLAIMS(""), "\"b64\"" },
		{ HEADER(",\"typ\":\"at+jwt\""), CLAIMS(""), "\"typ\"" },
		{ HEADER(",\"typ\":\"wit+jwt\""), CLAIMS(""), "\"typ\"" },
		{ HEADER(",\"typ\":\"\""), CLAIMS(""), "\"typ\"" },
		{ HEADER(",\"typ\":[\"JWT\"]"), CLAIMS(""), "\"typ\"" },
		{ HEADER(""), "{\"sub\":\"spiffe://a.org/w\",\"aud\":\"db\",\"exp\":1e999}", "out of range" },
		{ HEADER(""), "{\"sub\":\"spiffe://a.org/w\",\"aud\":\"db\",\"exp\":1e19}", "\"exp\" is not" },
		{ HEADER(""), CLAIMS(",\"nbf\":-1e300"), "\"nbf\" is not" },
		{ HEADER(""), CLAIMS(",\"iat\":\"1\""), "\"iat\" is not" },
		{ HEADER(""), CLAIMS(",\"quota\":[-1e999]"), "out of range" },
		{ HEADER(""), "{\"sub\":\"spiffe://a.org/w\",\"aud\":[\"db\",1],\"exp\":1e10}", "\"aud\" is not" },
		{ HEADER(""), "{\"sub\":\"spiffe://a.org/w\",\"aud\":{\"x\":\"db\"},\"exp\":1e10}", "\"aud\" is not" },
		{ HEADER(""), CLAIMS(",\"iss\":[\"x\"]"), "\"iss\" is not" },
		{ HEADER(""), CLAIMS(",\"jti\":7"), "\"jti\" is not" },
		{ HEADER(""), "[" CLAIMS("") "]", "cannot parse the claims" },
	};
	struct span jwks = bundle_jwks(cache_bundle(agent.cache, "a.org"));
	const struct json *keys, *claims;

	CHECK_CODE(json_parse((const char *)jwks.data, jwks.len, arena, &keys, &err), CODE_OK);
	for (size_t i = 0; i < LENGTH(cases); i++) {
		const char *token = sign_jws(foreign_ca, cases[i].header, cases[i].claims);

		if (cases[i].error == NULL) {
			CHECK_CODE(validate(token), CODE_OK);
			CHECK_CODE(jws_verify(token, keys, arena, &claims, &err), CODE_OK);
			continue;
		}
		check_rejected(token, cases[i].error);
		CHECK_ERROR(jws_verify(token, keys, arena, &claims, &err), CODE_INVALID_ARGUMENT, cases[i].error);
	}
}

static const char *token_with_time(const char *name, int64_t offset_s)
{
	return new_token(local_ca, claims_of(TD, FORMAT(",\"%s\":%" PRId64, name, now_s + offset_s)));
}

IDENTITY_TEST(times_have_a_leeway_of_one_minute)
{
	CHECK_CODE(validate(token_with_time("nbf", 60)), CODE_OK);
	check_rejected(token_with_time("nbf", 61), "token not valid yet");
	CHECK_CODE(validate(token_with_time("iat", 60)), CODE_OK);
	check_rejected(token_with_time("iat", 61), "token issued in the future");
	now_s = START_S + 300 + 59;
	CHECK_CODE(validate(token_with_time("iat", 0)), CODE_OK);
	now_s++;
	check_rejected(token_with_time("iat", 0), "token has expired");
}

IDENTITY_TEST(deeply_nested_claims_are_rejected)
{
	const char *value = "0";

	for (int i = 0; i < 33; i++)
		value = FORMAT("[%s]", value);
	check_rejected(new_token(local_ca, claims_of(TD, FORMAT(",\"deep\":%s", value))), "nested more than 32 levels");
}
