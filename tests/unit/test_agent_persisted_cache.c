/* SPDX-License-Identifier: Apache-2.0 */
/* The file that carries the agent's cache over a restart (agent/cache/kept.h). */
#include "agent/cache/kept.h"

#include <glob.h>

#include "lib/agent_fixture.h"

static struct cache *cache;

/* The file belongs to a data directory and to the agent's own SVID. */
static void restart_as(const char *data_dir, const char *agent_svid)
{
	if (cache != NULL)
		cache_free(cache);
	cache = cache_new(10);
	mkdir(path_of(data_dir), 0700);
	kept_open(cache, path_of(data_dir), span_of(agent_svid));
}

static void restart(void)
{
	restart_as("data", "agent SVID");
}

/* Begins with one saved entry and its SVID. */
static void setup(void)
{
	agent_fixture_open();
	restart();
	cache_put(cache, new_entry("a", "unix:uid:1"), 0);
	set_svid(cache, "a", "chain");
	cache->is_known = true;
	kept_flush(cache);
}

static void teardown(void)
{
	cache_free(TAKE(cache));
	agent_fixture_close();
}

#define CACHE_TEST(name) TEST_WITH(setup, teardown, name)

/* Relative to the test's directory; "" if there is none. */
static const char *cache_directory(void)
{
	const char *name = "";
	glob_t found;

	if (glob(path_of("trefoil-agent-*"), 0, NULL, &found) == 0)
		name = FORMAT("%s", strrchr(found.gl_pathv[0], '/') + 1);
	globfree(&found);
	return name;
}

static const char *cache_file(void)
{
	return FORMAT("%s/cache", cache_directory());
}

static bool is_empty(void)
{
	return !cache->is_known && cache->n_records == 0 && cache->bundles == NULL && cache->n_jwts == 0;
}

CACHE_TEST(entries_svids_bundles_and_jwts_survive_restarts)
{
	Pb__Entry *entry = federated(new_entry("b", "k8s:ns:x k8s:pod-label:a:b"), "other.org");
	const struct test_ca *ca = new_ca("one");

	entry->hint = "internal";
	entry->revision_number = 7;
	entry->created_at = 1234;
	entry->additional_attributes->jwt_svid_include_jti = true;
	cache_put(cache, entry, 0);
	cache_put_bundle(cache, new_bundle(TD, ca));
	put_jwt(cache, 1, "token");
	for (int i = 0; i < 2; i++) { /* the first restart reads appended changes, the second a rewritten file */
		const struct svid *svid;

		kept_flush(cache);
		restart();
		CHECK(cache->is_known);
		CHECK_STR(matching_ids(cache, "unix:uid:1 k8s:ns:x k8s:pod-label:a:b"), "a b");
		svid = record_svid(cache_find(cache, "a"));
		CHECK_STR(text_of(svid->chain), "chain");
		CHECK_STR(text_of(svid->key), "key of chain");
		CHECK_NUM(svid->not_after_s, now_s + HOUR_S);
		CHECK_NUM(svid->renew_at_s, now_s + HOUR_S / 2);
		entry = record_entry(cache_find(cache, "b"), arena);
		CHECK_STR(entry->hint, "internal");
		CHECK_STR(entry->federates_with[0], "other.org");
		CHECK(entry->revision_number == 7 && entry->created_at == 1234);
		CHECK(entry->additional_attributes->jwt_svid_include_jti);
		CHECK(same_bytes(cache_bundle(cache, TD)->roots, ca->der));
		CHECK_STR(cached_jwt(cache, 1), "token");
		CHECK_NUM(cache_jwt(cache, jwt_key(1))->renew_at_s, now_s + 150);
	}
}

CACHE_TEST(removals_survive_a_restart)
{
	cache_put(cache, new_entry("b", "unix:uid:1"), 0);
	cache_put_bundle(cache, new_bundle("other.org", new_ca("one")));
	kept_flush(cache);
	cache_remove(cache, cache_find(cache, "b"));
	cache_set_svid(cache, cache_find(cache, "a"), NULL);
	cache_remove_bundle(cache, "other.org");
	kept_flush(cache);
	restart();
	CHECK_STR(matching_ids(cache, "unix:uid:1"), "a");
	CHECK_NUM(cache->n_svids, 0);
	CHECK(cache->bundles == NULL);
}

CACHE_TEST(expired_svids_are_not_served_after_a_restart)
{
	put_jwt(cache, 1, "token");
	kept_flush(cache);
	now_s += HOUR_S;
	restart();
	CHECK(record_svid(cache_find(cache, "a")) == NULL);
	CHECK_STR(cached_jwt(cache, 1), "");
}

CACHE_TEST(nothing_is_saved_before_the_first_complete_sync)
{
	restart_as("second", "agent SVID");
	cache_put(cache, new_entry("b", "unix:uid:1"), 0);
	kept_flush(cache);
	restart_as("second", "agent SVID");
	CHECK(is_empty());
}

/* --- ownership --- */

CACHE_TEST(the_file_of_another_agent_svid_is_deleted)
{
	restart_as("data", "another SVID");
	CHECK(is_empty());
	CHECK_STR(cache_directory(), "");
}

CACHE_TEST(an_agent_without_an_svid_restores_nothing)
{
	restart_as("data", "");
	CHECK(is_empty());
}

CACHE_TEST(agents_with_different_data_directories_do_not_share_the_file)
{
	restart_as("second", "agent SVID");
	CHECK(is_empty());
	restart();
	CHECK_STR(matching_ids(cache, "unix:uid:1"), "a");
}

/* The agent may exit before or after it has stored its renewed SVID. */
CACHE_TEST(during_a_renewal_both_agent_svids_own_the_file)
{
	kept_set_owner(cache, span_of("renewed SVID"));
	restart();
	CHECK(cache->is_known);
	restart_as("data", "renewed SVID");
	CHECK(cache->is_known);
}

CACHE_TEST(deleting_the_cache_leaves_no_file)
{
	kept_delete(cache);
	kept_flush(cache);
	CHECK_STR(cache_directory(), "");
}

CACHE_TEST(only_the_agents_user_can_read_the_keys)
{
	CHECK_NUM(mode_of(path_of(cache_directory())), 0700);
	CHECK_NUM(mode_of(path_of(cache_file())), 0600);
}

CACHE_TEST(a_directory_that_others_can_access_is_not_used)
{
	const char *before = text_of(read_path(path_of(cache_file())));
	size_t len = read_path(path_of(cache_file())).len;

	CHECK_NUM(chmod(path_of(cache_directory()), 0777), 0);
	restart();
	CHECK(is_empty());
	cache->is_known = true;
	kept_flush(cache);
	CHECK(logged("Failed to save the SVID cache"));
	CHECK_NUM(read_path(path_of(cache_file())).len, len);
	CHECK_STR(read_text(cache_file()), before);
}

CACHE_TEST(a_symbolic_link_to_the_directory_is_not_followed)
{
	const char *path = path_of(cache_directory());

	CHECK_NUM(rename(path, path_of("moved")), 0);
	CHECK_NUM(symlink(path_of("moved"), path), 0);
	restart();
	CHECK(is_empty());
}

/* --- damage --- */

static void restart_from(const char *name, struct span contents)
{
	cache_free(TAKE(cache));
	write_bytes(name, contents);
	restart();
}

CACHE_TEST(an_incomplete_last_change_is_ignored)
{
	const char *name = cache_file();
	struct span before = read_path(path_of(name)), after;

	cache_put(cache, new_entry("b", "unix:uid:1"), 0);
	kept_flush(cache);
	after = read_path(path_of(name));
	CHECK(after.len > before.len);
	for (size_t len = before.len; len <= after.len; len++) {
		restart_from(name, (struct span){ after.data, len });
		CHECK_STR(matching_ids(cache, "unix:uid:1"), len < after.len ? "a" : "a b");
	}
}

/* To restore only the undamaged beginning would bring back a deleted entry and its SVID. */
CACHE_TEST(any_damaged_byte_discards_the_whole_file)
{
	const char *name = cache_file();
	struct span contents;

	cache_remove(cache, cache_find(cache, "a"));
	kept_flush(cache);
	contents = read_path(path_of(name));
	for (size_t i = 0; i < contents.len; i++) {
		uint8_t *damaged = arena_memdup(arena, contents.data, contents.len);

		damaged[i] ^= 0x10;
		restart_from(name, (struct span){ damaged, contents.len });
		if (!is_empty())
			fail_msg("damage at byte %zu of %zu was not detected", i, contents.len);
	}
}

CACHE_TEST(an_empty_or_foreign_file_restores_nothing)
{
	const char *name = cache_file();

	restart_from(name, span_of(""));
	CHECK(is_empty());
	restart_from(name, span_of("{\"this\": \"is not a cache\"}"));
	CHECK(is_empty());
}

/* --- rewriting --- */

CACHE_TEST(a_deleted_file_is_written_again)
{
	const char *path = path_of(cache_directory());

	CHECK_NUM(unlink(path_of(cache_file())), 0);
	CHECK_NUM(rmdir(path), 0);
	kept_flush(cache);
	restart();
	CHECK_STR(matching_ids(cache, "unix:uid:1"), "a");
}

static bool file_has(const char *text)
{
	struct span contents = read_path(path_of(cache_file()));

	return memmem(contents.data, contents.len, text, strlen(text)) != NULL;
}

static void delete_a(void)
{
	cache_remove(cache, cache_find(cache, "a"));
}

static void renew_and_delete_a(void)
{
	set_svid(cache, "a", "renewed");
	delete_a();
}

static void evict_and_delete_a(void)
{
	cache_set_svid(cache, cache_find(cache, "a"), NULL);
	delete_a();
}

static void update_and_delete_a(void)
{
	cache_put(cache, new_entry("a", "unix:uid:2"), 0);
	delete_a();
}

static void rename_a(void)
{
	Pb__Entry *entry = new_entry("a", "unix:uid:1");

	entry->spiffe_id->path = "/other";
	cache_put(cache, entry, 0);
}

CACHE_TEST(the_keys_of_a_deleted_entry_leave_the_file)
{
	static void (*const changes[])(void) = { delete_a, renew_and_delete_a, evict_and_delete_a, update_and_delete_a,
						 rename_a };

	cache_put(cache, new_entry("b", "unix:uid:1"), 0);
	set_svid(cache, "b", "other");
	for (size_t i = 0; i < LENGTH(changes); i++) {
		cache_put(cache, new_entry("a", "unix:uid:1"), 0);
		set_svid(cache, "a", "chain");
		kept_flush(cache);
		CHECK(file_has("key of chain"));
		changes[i]();
		kept_flush(cache);
		CHECK(!file_has("key of chain") && !file_has("key of renewed") && file_has("key of other"));
	}
}

static enum code flush_in_steps(void *)
{
	kept_flush_in_steps(cache);
	return CODE_OK;
}

CACHE_TEST(other_tasks_run_and_save_tokens_while_a_large_file_is_rewritten)
{
	enum { N = 8 * RECORDS_PER_TURN };
	struct test_task *rewrite;

	for (int i = 0; i < N; i++)
		cache_put(cache, new_entry(FORMAT("e%d", i), FORMAT("unix:uid:%d", i)), 0);
	delete_a();
	rewrite = start_task(flush_in_steps, NULL);
	AWAIT(exists(path_of(FORMAT("%s/cache.new", cache_directory()))));
	put_jwt(cache, 1, "token");
	kept_flush(cache);
	CHECK(rewrite->task != NULL);
	await_task(rewrite);
	restart();
	CHECK_NUM(cache->n_records, N);
	CHECK_STR(cached_jwt(cache, 1), "token");
}

CACHE_TEST(a_large_file_is_not_rewritten_for_each_deletion_but_soon_and_after_a_restart)
{
	cache_put(cache, new_entry("large", "unix:uid:1"), 0);
	set_svid(cache, "large", FORMAT("%200000d", 1));
	kept_flush(cache);
	CHECK_NUM(kept_purge_due_ms(cache), INT64_MAX);
	delete_a();
	kept_flush(cache);
	CHECK(file_has("key of chain"));
	mono_ms = kept_purge_due_ms(cache);
	kept_flush(cache);
	CHECK(!file_has("key of chain"));

	cache_put(cache, new_entry("a", "unix:uid:1"), 0);
	set_svid(cache, "a", "chain");
	delete_a();
	kept_flush(cache);
	restart();
	CHECK(cache_find(cache, "a") == NULL && file_has("key of chain"));
	CHECK(kept_purge_due_ms(cache) <= mono_ms);
}

CACHE_TEST(a_pending_deletion_from_an_svid_store_survives_restarts)
{
	Pb__Entry *entry = new_entry("stored", "vault:name:x");

	entry->store_svid = true;
	cache_remove(cache, cache_put(cache, entry, 0));
	for (int i = 0; i < 2; i++) { /* the first restart reads appended changes, the second a rewritten file */
		kept_flush(cache);
		restart();
		CHECK(cache->departed != NULL && cache->departed->next_by_id == NULL);
		CHECK_STR(words_of(cache->departed->selectors), "vault:name:x");
		CHECK(cache_find(cache, "stored") == NULL);
	}
	cache_forget_departed(cache, &cache->departed);
	kept_flush(cache);
	restart();
	CHECK(cache->departed == NULL);
}

CACHE_TEST(renewals_do_not_grow_the_file_without_bound)
{
	const char *chain = NULL;

	for (int i = 0; i < 200; i++) {
		chain = FORMAT("%4096d", i);
		set_svid(cache, "a", chain);
		kept_flush(cache);
	}
	CHECK(read_path(path_of(cache_file())).len < 512 << 10);
	restart();
	CHECK_STR(text_of(record_svid(cache_find(cache, "a"))->chain), chain);
}
