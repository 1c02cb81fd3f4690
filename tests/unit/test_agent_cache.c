/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's cache in memory: entries, selector matching, X509-SVIDs, bundles and JWT-SVIDs. */
#include "lib/agent_fixture.h"

enum { JWTS_MAX = 3 };

static struct cache *cache;

static void setup(void)
{
	agent_fixture_open();
	cache = cache_new(JWTS_MAX);
}

static void teardown(void)
{
	cache_free(cache);
	agent_fixture_close();
}

#define CACHE_TEST(name) TEST_WITH(setup, teardown, name)

static struct record *put(const char *id, const char *selectors)
{
	return cache_put(cache, new_entry(id, selectors), 0);
}

/* --- entries --- */

CACHE_TEST(an_entry_matches_only_if_the_caller_has_all_its_selectors)
{
	put("user", "unix:uid:1");
	put("both", "unix:uid:1 unix:gid:2");
	put("group", "unix:gid:2");
	CHECK_STR(matching_ids(cache, "unix:uid:1"), "user");
	CHECK_STR(matching_ids(cache, "unix:gid:2 k8s:ns:a"), "group");
	CHECK_STR(matching_ids(cache, "unix:gid:2 unix:uid:1"), "both group user");
	CHECK_STR(matching_ids(cache, "unix:uid:10 unix:uid: UNIX:gid:2"), "");
	CHECK_STR(matching_ids(cache, ""), "");
}

CACHE_TEST(a_repeated_selector_does_not_repeat_an_entry)
{
	put("a", "unix:uid:1");
	put("b", "unix:uid:1 unix:uid:1");
	CHECK_STR(matching_ids(cache, "unix:uid:1 unix:uid:1"), "a b");
}

CACHE_TEST(entries_for_an_svid_store_match_no_caller)
{
	Pb__Entry *entry = new_entry("a", "unix:uid:1");

	entry->store_svid = true;
	CHECK(cache_put(cache, entry, 0) != NULL);
	CHECK_STR(matching_ids(cache, "unix:uid:1"), "");
}

CACHE_TEST(a_malformed_entry_is_rejected_and_replaces_nothing)
{
	Pb__Entry *bad[7];

	put("a", "unix:uid:1");
	for (size_t i = 0; i < LENGTH(bad); i++)
		bad[i] = new_entry("a", "unix:uid:2");
	bad[0]->n_selectors = 0; /* would match every caller */
	bad[1]->selectors[0]->type = "";
	bad[2]->selectors[0]->value = "";
	bad[3]->selectors[0]->type = "unix:uid";
	bad[4]->spiffe_id = NULL;
	bad[5]->spiffe_id->path = "/a/../b";
	bad[6]->id = "";
	for (size_t i = 0; i < LENGTH(bad); i++)
		CHECK(cache_put(cache, bad[i], 0) == NULL);
	CHECK_NUM(cache->n_records, 1);
	CHECK_STR(matching_ids(cache, "unix:uid:1"), "a");
}

CACHE_TEST(changed_selectors_replace_the_old_ones)
{
	put("a", "unix:uid:1");
	put("a", "unix:uid:2");
	CHECK_NUM(cache->n_records, 1);
	CHECK_STR(matching_ids(cache, "unix:uid:1"), "");
	CHECK_STR(matching_ids(cache, "unix:uid:2"), "a");
}

CACHE_TEST(hash_collisions_lose_and_confuse_no_entries)
{
	enum { N = CACHE_BUCKETS + 500 };
	size_t bucket, n_listed = 0;

	for (int i = 0; i < N; i++)
		put(FORMAT("e%d", i), FORMAT("k8s:ns:shared k8s:sa:%d", i));
	for (int i = 0; i < N; i += 2)
		cache_remove(cache, cache_find(cache, FORMAT("e%d", i)));
	for (int i = 0; i < N; i++) {
		CHECK_NUM(cache_find(cache, FORMAT("e%d", i)) != NULL, i % 2);
		CHECK_STR(matching_ids(cache, FORMAT("k8s:sa:%d k8s:ns:shared", i)), i % 2 ? FORMAT("e%d", i) : "");
	}
	CACHE_FOR (record, bucket, cache)
		n_listed++;
	CHECK_NUM(n_listed, N / 2);
	CHECK_NUM(cache->n_records, N / 2);
}

CACHE_TEST(a_change_of_a_record_concerns_only_callers_with_its_selector)
{
	put("a", "unix:uid:1");
	put("b", "unix:uid:2");
	cache_forget_touches(cache);
	set_svid(cache, "a", "chain");
	CHECK(cache_is_touched(cache, texts_of("unix:gid:7 unix:uid:1")));
	CHECK(!cache_is_touched(cache, texts_of("unix:uid:2")));
	cache_forget_touches(cache);
	put("b", "unix:uid:3");
	CHECK(cache_is_touched(cache, texts_of("unix:uid:2")) && cache_is_touched(cache, texts_of("unix:uid:3")));
	CHECK(!cache_is_touched(cache, texts_of("unix:uid:1")));
	CHECK_NUM(cache->changes, cache->record_changes);
}

CACHE_TEST(each_expiry_is_noticed_once_also_after_a_step_of_the_clock)
{
	static const struct {
		int64_t at_s;
		int n_changes;
	} steps[] = { { 9, 0 }, { 10, 1 }, { 11, 0 }, { 5, 1 }, { 20, 2 }, { 30, 0 } };

	cache_check_entry_expiry(cache);
	for (int i = 2; i > 0; i--) {
		Pb__Entry *entry = new_entry(FORMAT("e%d", i), "unix:uid:1");

		entry->expires_at = START_S + 10 * i;
		cache_put(cache, entry, 0);
	}
	for (size_t i = 0; i < LENGTH(steps); i++) {
		uint64_t before = cache->changes;

		now_s = START_S + steps[i].at_s;
		cache_check_entry_expiry(cache);
		CHECK_NUM(cache->changes - before, steps[i].n_changes);
	}
}

CACHE_TEST(a_record_equals_an_entry_with_the_same_id_and_selectors)
{
	const struct record *record = put("a", "unix:uid:1 unix:gid:2");

	CHECK(record_is_of(record, new_entry("a", "unix:gid:2 unix:uid:1")));
	CHECK(!record_is_of(record, new_entry("a", "unix:uid:1")));
	CHECK(!record_is_of(record, new_entry("a", "unix:uid:1 unix:gid:3")));
	CHECK(!record_is_of(record, new_entry("a", "unix:uid:1 unix:gid:2 unix:gid:3")));
	CHECK(!record_is_of(record, new_entry("ab", "unix:uid:1 unix:gid:2")));
}

CACHE_TEST(entries_that_name_a_user_or_group_are_counted)
{
	put("a", "unix:uid:1 docker:label:user:x");
	CHECK_NUM(cache->n_by_name, 0);
	put("b", "unix:user:alice");
	put("c", "unix:supplementary_group:staff");
	CHECK_NUM(cache->n_by_name, 2);
	put("b", "unix:uid:2");
	cache_remove(cache, cache_find(cache, "c"));
	CHECK_NUM(cache->n_by_name, 0);
}

/* --- X509-SVIDs --- */

CACHE_TEST(an_svid_is_served_until_it_expires)
{
	const struct record *record = put("a", "unix:uid:1");

	CHECK(record_svid(record) == NULL);
	set_svid(cache, "a", "chain");
	now_s += HOUR_S - 1;
	CHECK_STR(text_of(record_svid(record)->chain), "chain");
	CHECK_STR(text_of(record_svid(record)->key), "key of chain");
	now_s++;
	CHECK(record_svid(record) == NULL);
}

CACHE_TEST(an_updated_entry_keeps_its_svid_until_the_immediate_renewal)
{
	const struct svid *svid;

	put("a", "unix:uid:1");
	set_svid(cache, "a", "chain");
	svid = record_svid(put("a", "unix:uid:2"));
	CHECK(svid != NULL);
	CHECK_STR(text_of(svid->chain), "chain");
	CHECK(svid->renew_at_s <= now_s);
	CHECK_NUM(cache->n_svids, 1);
}

CACHE_TEST(an_svid_is_dropped_if_the_spiffe_id_or_the_recipient_changes)
{
	Pb__Entry *renamed = new_entry("a", "unix:uid:1"), *stored = new_entry("b", "unix:uid:1");

	stored->store_svid = true;
	put("a", "unix:uid:1");
	cache_put(cache, stored, 0);
	set_svid(cache, "a", "chain");
	set_svid(cache, "b", "chain");
	CHECK_NUM(cache->n_stored, 1);
	renamed->spiffe_id->path = "/other";
	CHECK(record_svid(cache_put(cache, renamed, 0)) == NULL);
	CHECK(record_svid(put("b", "unix:uid:1")) == NULL);
	CHECK_NUM(cache->n_svids, 0);
	CHECK_NUM(cache->n_stored, 0);
}

#define CHECK_CHANGES(statement)                                                                                       \
	do {                                                                                                           \
		uint64_t before = cache->changes;                                                                      \
		statement;                                                                                             \
		CHECK(cache->changes > before);                                                                        \
	} while (0)

CACHE_TEST(every_change_that_callers_can_see_is_counted)
{
	CHECK_CHANGES(put("a", "unix:uid:1"));
	CHECK_CHANGES(set_svid(cache, "a", "chain"));
	CHECK_CHANGES(cache_set_svid(cache, cache_find(cache, "a"), NULL));
	CHECK_CHANGES(cache_remove(cache, cache_find(cache, "a")));
	CHECK_CHANGES(cache_put_bundle(cache, new_bundle(TD, new_ca("one"))));
	CHECK_CHANGES(cache_remove_bundle(cache, TD));
}

CACHE_TEST(clearing_removes_everything)
{
	put("a", "unix:uid:1");
	set_svid(cache, "a", "chain");
	cache_put_bundle(cache, new_bundle(TD, new_ca("one")));
	put_jwt(cache, 1, "token");
	cache->is_known = true;
	cache_clear(cache);
	CHECK_STR(matching_ids(cache, "unix:uid:1"), "");
	CHECK_STR(cached_jwt(cache, 1), "");
	CHECK(cache_bundle(cache, TD) == NULL && !cache->is_known);
	CHECK_NUM(cache->n_records + cache->n_svids + cache->n_jwts + cache->jwt_bytes, 0);
}

/* --- bundles --- */

CACHE_TEST(bundles_are_sorted_by_name_and_replaced_in_place)
{
	const struct test_ca *one = new_ca("one"), *two = new_ca("two");
	const char *ids = "";

	cache_put_bundle(cache, new_bundle("b.org", one));
	cache_put_bundle(cache, new_bundle("d.org", one));
	cache_put_bundle(cache, new_bundle("a.org", one));
	cache_put_bundle(cache, new_bundle("c.org", one));
	CHECK(cache_put_bundle(cache, new_bundle("b.org", two)));
	cache_remove_bundle(cache, "c.org");
	cache_remove_bundle(cache, "absent.org");
	for (const struct bundle *bundle = cache->bundles; bundle != NULL; bundle = bundle->next)
		ids = FORMAT("%s%s ", ids, bundle->id);
	CHECK_STR(ids, "spiffe://a.org spiffe://b.org spiffe://d.org ");
	CHECK(same_bytes(cache_bundle(cache, "b.org")->roots, two->der));
}

CACHE_TEST(an_identical_bundle_is_no_change)
{
	const Pb__Bundle *bundle = new_bundle(TD, new_ca("one"));
	uint64_t before;

	CHECK(cache_put_bundle(cache, bundle));
	before = cache->changes;
	CHECK(!cache_put_bundle(cache, bundle));
	CHECK_NUM(cache->changes, before);
}

CACHE_TEST(x509_and_jwt_authorities_have_separate_checksums)
{
	Pb__Bundle *bundle = add_to_bundle(new_bundle(TD, new_ca("one")), new_ca("two"));
	struct bundle before;

	cache_put_bundle(cache, bundle);
	before = *cache_bundle(cache, TD);
	bundle->n_jwt_authorities = 1;
	cache_put_bundle(cache, bundle);
	CHECK(cache_bundle(cache, TD)->x509_sum == before.x509_sum);
	CHECK(cache_bundle(cache, TD)->jwt_sum != before.jwt_sum);
	before = *cache_bundle(cache, TD);
	bundle->n_x509_authorities = 1;
	cache_put_bundle(cache, bundle);
	CHECK(cache_bundle(cache, TD)->x509_sum != before.x509_sum);
	CHECK(cache_bundle(cache, TD)->jwt_sum == before.jwt_sum);
}

CACHE_TEST(the_key_set_of_a_bundle_has_only_jwt_keys)
{
	Pb__Bundle *bundle = new_bundle(TD, new_ca("one"));
	const char *jwks;

	cache_put_bundle(cache, bundle);
	jwks = text_of(bundle_jwks(cache_bundle(cache, TD)));
	CHECK_HAS(jwks, "\"kid\": \"one\"");
	CHECK(strstr(jwks, "x5c") == NULL);

	add_to_bundle(bundle, new_ca("two"))->jwt_authorities[0]->public_key = pb_bytes(span_of("not a key"));
	cache_put_bundle(cache, bundle);
	jwks = text_of(bundle_jwks(cache_bundle(cache, TD)));
	CHECK_HAS(jwks, "\"kid\": \"two\"");
	CHECK(strstr(jwks, "\"one\"") == NULL);
}

/* --- JWT-SVIDs --- */

CACHE_TEST(a_jwt_is_served_until_it_is_replaced_or_expires)
{
	put_jwt(cache, 1, "first");
	put_jwt(cache, 1, "second");
	CHECK_NUM(cache->n_jwts, 1);
	CHECK_STR(cached_jwt(cache, 2), "");
	now_s += 299;
	CHECK_STR(cached_jwt(cache, 1), "second");
	now_s++;
	CHECK_STR(cached_jwt(cache, 1), "");
}

CACHE_TEST(the_least_recently_used_jwt_is_evicted)
{
	for (int i = 1; i <= JWTS_MAX; i++)
		put_jwt(cache, i, FORMAT("token %d", i));
	CHECK_STR(cached_jwt(cache, 1), "token 1");
	put_jwt(cache, 9, "token 9");
	CHECK_NUM(cache->n_jwts, JWTS_MAX);
	CHECK_STR(cached_jwt(cache, 2), "");
	CHECK_STR(cached_jwt(cache, 1), "token 1");
}

CACHE_TEST(an_entry_with_many_or_large_jwts_evicts_only_its_own)
{
	Pb__KeptJwt greedy = PB__KEPT_JWT__INIT;

	put_jwt(cache, 1, "modest");
	greedy.entry_sum = 7;
	greedy.not_after = now_s + 300;
	for (int i = 2; i < 40; i++) {
		greedy.key = pb_bytes((struct span){ jwt_key(i), JWT_KEY_LEN });
		greedy.token = FORMAT("%*d", i < 20 ? 1 : 64 << 10, i);
		cache_put_jwt(cache, &greedy);
		CHECK_STR(cached_jwt(cache, i), greedy.token);
	}
	CHECK_STR(cached_jwt(cache, 1), "modest");
}

CACHE_TEST(large_jwts_are_evicted_before_the_cache_is_full)
{
	const char *large = FORMAT("%*s", 64 << 10, "");

	put_jwt(cache, 1, large);
	put_jwt(cache, 2, large);
	CHECK_STR(cached_jwt(cache, 1), "");
	CHECK_NUM(cache->jwt_bytes, strlen(large));
}
