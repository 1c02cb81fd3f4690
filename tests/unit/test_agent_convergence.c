/* SPDX-License-Identifier: Apache-2.0 */
/* One sync makes the agent's cache equal to the server's state (agent/sync/entries.c and validity.c), and the agent
 * waits for its bootstrap files. The fake server reuses versions of entries, as SPIRE does. */
#include "lib/agent_server.h"

#include "agent/cache/kept.h"
#include "ca/der.h"
#include "news.pb-c.h"
#include "proto/entry_fields.h"

static void one_sync(void)
{
	int before = server.n_syncs;

	pass(SYNC_S);
	CHECK_NUM(server.n_syncs, before + 1);
}

static struct span synced_fields(Pb__Entry entry)
{
	OWN_BUF bytes = { 0 };

	mask_message(&entry, entry_fields_with(ENTRY_SYNCED));
	pb_encode(&entry, &bytes);
	return copy_of(&bytes);
}

static void check_converged(const char *after)
{
	bool federates = false;

	CHECK_NUM(agent.cache->n_records, server.n_entries);
	for (size_t i = 0; i < server.n_entries; i++) {
		const Pb__Entry *entry = server.entries[i];
		const struct record *record = cache_find(agent.cache, entry->id);

		if (record == NULL || !same_bytes(synced_fields(*record_entry(record, arena)), synced_fields(*entry)))
			fail_msg("entry %s differs after %s", entry->id, after);
		for (size_t j = 0; j < entry->n_federates_with; j++)
			federates |= strcmp(entry->federates_with[j], "x.org") == 0;
	}
	CHECK_NUM(cache_bundle(agent.cache, "x.org") != NULL, federates);
}

/* --- entries --- */

static const char *const changes[] = { "selectors",  "spiffe_id", "federates_with", "admin",        "hint",
				       "store_svid", "dns_names", "x509_svid_ttl",  "jwt_svid_ttl", "jti" };

/* Changes one field, and keeps the version. */
static void change(Pb__Entry *entry, size_t which)
{
	static const char *names[] = { "x.org", "y.org" };
	static int n;

	n++;
	if (which == 0)
		entry->selectors[0]->value = FORMAT("uid:%d", n + 1);
	if (which == 1)
		entry->spiffe_id->path = FORMAT("/%d", n);
	if (which == 2) {
		entry->federates_with = names;
		entry->n_federates_with = (entry->n_federates_with + 1) % 3;
	}
	entry->admin ^= which == 3;
	entry->hint = which == 4 ? FORMAT("%d", n) : entry->hint;
	entry->store_svid ^= which == 5;
	entry->dns_names = names;
	entry->n_dns_names ^= which == 6;
	entry->x509_svid_ttl += which == 7;
	entry->jwt_svid_ttl += which == 8;
	entry->additional_attributes->jwt_svid_include_jti ^= which == 9;
}

static void stay_connected(void)
{
}

static void reconnect(void)
{
	grpc_stub_disconnect(server.grpc);
	settle();
}

static void fail_one_sync(void)
{
	server.denial.code = CODE_INTERNAL;
	pass(SYNC_S);
	server.denial.code = CODE_OK;
}

static void restart(void)
{
	start("");
}

LIFE_TEST(a_change_that_keeps_the_version_reaches_the_cache_and_replaces_the_svids)
{
	static const struct {
		const char *name;
		bool is_paged, is_new;
		void (*then)(void);
	} cases[] = {
		{ "a full list", false, false, stay_connected }, { "a new entry", true, true, stay_connected },
		{ "a new connection", true, false, reconnect },  { "a failed sync", true, false, fail_one_sync },
		{ "a restart", true, false, restart },
	};

	start("");
	for (size_t i = 0; i < LENGTH(cases); i++)
		for (size_t which = 0; which < LENGTH(changes); which++) {
			struct span chain;
			const char *token;

			server.is_paged = cases[i].is_paged;
			server.entries[0]->n_federates_with = 0; /* a witness would be requested anyway */
			server.entries[0]->created_at = now_s - (cases[i].is_new ? 0 : DAY_S);
			one_sync();
			chain = span_of(base64url(svid_of("a")->chain));
			token = fetch_jwt("x", NULL);
			change(server.entries[0], which);
			cases[i].then();
			one_sync();
			check_converged(FORMAT("a change of %s, with %s", changes[which], cases[i].name));
			CHECK(!same_bytes(chain, span_of(base64url(svid_of("a")->chain))));
			assert_string_not_equal(fetch_jwt("x", NULL), token);
		}
}

static void dissociate(const char *trust_domain)
{
	for (size_t i = 0; i < server.n_entries; i++) {
		Pb__Entry *entry = server.entries[i];
		const char **rest = arena_alloc(arena, entry->n_federates_with * sizeof *rest);
		size_t n = 0;

		for (size_t j = 0; j < entry->n_federates_with; j++)
			if (strcmp(entry->federates_with[j], trust_domain) != 0)
				rest[n++] = entry->federates_with[j];
		entry->federates_with = rest;
		entry->n_federates_with = n;
	}
}

LIFE_TEST(a_steady_paged_sync_requests_one_entry_for_each_trust_domain_and_notices_dissociation)
{
	server.is_paged = true;
	for (int i = 0; i < 6; i++)
		federated(add_entry(FORMAT("f%d", i)), i < 3 ? "y.org" : "x.org")->created_at = now_s;
	start("");
	for (int i = 0; i < 3; i++) /* the entries settle */
		one_sync();
	server.n_requested = 0;
	one_sync();
	CHECK_NUM(server.n_requested, 2);
	dissociate("x.org");
	federated(server.entries[4], "x.org")->revision_number++; /* the former witness federates again */
	one_sync();
	check_converged("dissociation");
}

static struct {
	struct grpc_stub_call *waiting;
	uint8_t mark; /* differs on each connection */
	uint64_t history_id;
} news;

static void send_news(struct grpc_stub_call *call)
{
	Pb__News response = PB__NEWS__INIT;

	response.mark = pb_bytes((struct span){ &news.mark, 1 });
	response.history_id = news.history_id;
	grpc_stub_send(call, &response);
	grpc_stub_finish(call, NULL);
}

static void answer_or_wait(struct grpc_stub_call *call, struct span request)
{
	const Pb__News *seen = parse(&pb__news__descriptor, request);

	call->stays_open = true;
	if (span_is(pb_span(seen->mark), &news.mark, 1))
		news.waiting = call;
	else
		send_news(call);
}

static void await_long_poll(void)
{
	for (int i = 0; i < 10 && news.waiting == NULL; i++)
		pass(1);
	CHECK(news.waiting != NULL);
}

/* Returns how many entries the agent has requested on the new connection. */
static int replace_connection(uint64_t history_id, bool is_orderly)
{
	int n_syncs = server.n_syncs;

	if (is_orderly) {
		send_news(news.waiting);
		settle();
	}
	news = (typeof(news)){ .mark = news.mark + 1, .history_id = history_id };
	server.n_requested = 0;
	reconnect();
	await_long_poll();
	CHECK(server.n_syncs > n_syncs);
	return server.n_requested;
}

LIFE_TEST(a_replaced_connection_to_the_same_history_downloads_no_entries_for_an_hour)
{
	server.is_paged = true;
	server.await = answer_or_wait;
	news = (typeof(news)){ .history_id = 1 };
	start("");
	await_long_poll();
	for (int i = 0; i < 20; i++)
		CHECK_NUM(replace_connection(1, true), 0);
	CHECK_NUM(replace_connection(1, true), 1);
	CHECK_NUM(replace_connection(1, true), 0);
	CHECK_NUM(replace_connection(1, false), 1);
	change(server.entries[0], 0);
	CHECK_NUM(replace_connection(2, true), 1);
	check_converged("a restore");
	for (int i = 0; i < 2; i++) /* an older server */
		CHECK_NUM(replace_connection(0, true), 1);
}

LIFE_TEST(the_order_of_selectors_and_trust_domains_is_no_change)
{
	const char *domains[] = { "x.org", "y.org", "x.org" };

	server.entries[0] = new_entry("a", "unix:uid:1 unix:gid:2");
	server.entries[0]->federates_with = domains;
	server.entries[0]->n_federates_with = 2;
	start("");
	server.entries[0]->selectors = new_entry("a", "unix:gid:2 unix:uid:1")->selectors;
	server.entries[0]->federates_with = domains + 1;
	one_sync();
	CHECK_NUM(server.n_x509_requests, 1);
}

static void change_at_random(unsigned *seed)
{
	static int n;
	unsigned action = (unsigned)rand_r(seed) % 8;
	size_t which = (size_t)rand_r(seed) % LENGTH(changes), at = (size_t)rand_r(seed) % (server.n_entries + 1);
	Pb__Entry *entry = at < server.n_entries ? server.entries[at] : NULL;

	if (entry == NULL) {
		if (at < LENGTH(server.entries))
			federated(add_entry(FORMAT("e%d", n++)), "x.org")->created_at = now_s;
	} else if (action == 0) {
		server.entries[at] = server.entries[--server.n_entries];
	} else if (action == 1) {
		dissociate(which % 2 ? "x.org" : "y.org");
	} else if (action < 5) { /* deleted and created again; SPIRE's cache may show that a sync later */
		change(entry, which);
		entry->revision_number = 0;
		entry->created_at = now_s - entry->created_at <= SYNC_S ? entry->created_at : now_s;
	} else {
		change(entry, which);
		entry->revision_number++;
	}
}

LIFE_TEST(after_random_changes_one_sync_is_enough)
{
	static void (*const faults[])(void) = { reconnect, fail_one_sync, restart };
	unsigned seed = getenv("SEED") != NULL ? (unsigned)strtoul(getenv("SEED"), NULL, 10) : 1;

	start("");
	for (int round = 0; round < 300; round++) {
		size_t fault = (size_t)rand_r(&seed) % 30;

		server.is_paged = round % 50 >= 10;
		for (int n = rand_r(&seed) % 4; n > 0; n--)
			change_at_random(&seed);
		if (fault < LENGTH(faults))
			faults[fault]();
		one_sync();
		check_converged(FORMAT("round %d", round));
	}
}

/* --- authorities --- */

/* The agent learns of the new CA, and its own SVID comes from that CA. */
static void rotate_with_own_svid(void)
{
	activate(new_ca("two"));
	add_to_bundle(server.bundle, server.ca);
	one_sync();
	agent.own.renew_at_s = 0;
	pass(SYNC_S);
	CHECK(is_signed_by(agent.own.chain[0], server.ca) && !is_signed_by(svid_of("a")->chain, server.ca));
}

LIFE_TEST(svids_of_a_ca_that_was_revoked_while_the_agent_was_down_are_replaced)
{
	const char *token;

	start("");
	token = fetch_jwt("x", NULL);
	rotate_with_own_svid();
	server.bundle = new_bundle(TD, server.ca);
	start("");
	CHECK(is_signed_by(svid_of("a")->chain, server.ca));
	assert_string_not_equal(fetch_jwt("x", NULL), token);
}

LIFE_TEST(an_svid_of_a_revoked_ca_is_not_served_even_if_the_server_signs_no_other)
{
	start("");
	rotate_with_own_svid();
	server.bundle = new_bundle(TD, server.ca);
	server.refused_entry = "a";
	one_sync();
	CHECK(svid_of("a") == NULL);
}

LIFE_TEST(a_new_root_with_the_name_of_the_old_one_does_not_keep_its_svids)
{
	start("");
	activate(new_ca("one"));
	server.bundle = new_bundle(TD, server.ca);
	pass(SYNC_S);
	CHECK(is_signed_by(svid_of("a")->chain, server.ca) && is_signed_by(agent.own.chain[0], server.ca));
}

/* Release 0.2.0 saves the new bundle together with the old SVID. */
LIFE_TEST(a_saved_svid_that_does_not_verify_is_removed_at_startup)
{
	start("");
	cache_put_bundle(agent.cache, new_bundle(TD, new_ca("two")));
	kept_flush(agent.cache);
	server.is_down = true;
	start("");
	CHECK(svid_of("a") == NULL);
}

LIFE_TEST(svids_of_an_authority_that_was_activated_since_the_last_sync_come_with_its_bundle)
{
	bool coming = false;

	add_entry("lazy")->additional_attributes->disable_x509_svid_prefetch = true;
	start("");
	server.ca = new_ca("two");
	add_to_bundle(server.bundle, server.ca);
	in_use = "lazy";
	agent_use_svid(&agent, cache_find(agent.cache, "lazy"), 0, &coming);
	settle();
	CHECK(is_signed_by(svid_of("lazy")->chain, server.ca));
	CHECK_NUM(cache_bundle(agent.cache, TD)->message->n_x509_authorities, 2);

	server.ca = new_ca("three");
	add_to_bundle(server.bundle, server.ca);
	assert_string_not_equal(fetch_jwt("x", NULL), "");
	CHECK(bundle_jwt_key(cache_bundle(agent.cache, TD), "three") != NULL);
}

LIFE_TEST(svids_of_an_authority_that_the_bundle_lacks_are_not_served)
{
	start("");
	server.ca = new_ca("two");
	add_entry("b");
	one_sync();
	CHECK(svid_of("b") == NULL && logged("the CA that signed the new SVID is not in the trust bundle"));
	CHECK_STR(fetch_jwt("x", NULL), "");
	CHECK_HAS(err.text, "not in the trust bundle");
	add_to_bundle(server.bundle, server.ca);
	pass(SYNC_S);
	CHECK(svid_of("b") != NULL);
}

LIFE_TEST(a_jwt_is_not_cached_if_its_key_is_tainted_or_its_entry_is_gone)
{
	start("");
	fetch_jwt("x", NULL);
	start("");
	server.n_entries = 0;
	one_sync();
	CHECK_NUM(agent.cache->n_jwts, 0);
	add_entry("a");
	server.bundle->jwt_authorities[0]->tainted = true;
	one_sync();
	assert_string_not_equal(fetch_jwt("x", NULL), "");
	CHECK_NUM(agent.cache->n_jwts, 0);
}

/* --- clocks --- */

static bool is_valid_now(struct span der)
{
	OWN(X509) cert = cert_of(der);
	time_t next_s = now_s + 1;

	return X509_cmp_time(X509_get0_notBefore(cert), &next_s) < 0;
}

LIFE_TEST(svids_from_before_a_backward_step_of_the_clock_are_replaced)
{
	for (int restarts = 0; restarts < 2; restarts++) {
		const char *token;

		now_s += 6 * DAY_S; /* all SVIDs are renewed */
		start("");
		pass(SYNC_S);
		token = fetch_jwt("x", NULL);
		now_s -= 6 * DAY_S;
		CHECK(svid_of("a") == NULL);
		if (restarts)
			start("");
		pass(SYNC_S);
		CHECK(is_valid_now(svid_of("a")->chain) && is_valid_now(agent.own.chain[0]));
		assert_string_not_equal(fetch_jwt("x", NULL), token);
	}
}

LIFE_TEST(an_svid_from_a_server_whose_clock_was_ahead_is_replaced)
{
	start("");
	server.skew_s = HOUR_S;
	add_entry("b");
	one_sync();
	CHECK(!is_valid_now(svid_of("b")->chain) && logged("New X509-SVID is not yet valid"));
	server.skew_s = 0;
	pass(SYNC_S);
	CHECK(is_valid_now(svid_of("b")->chain));
}

LIFE_TEST(with_a_lasting_skew_the_first_svid_stays_and_the_requests_end)
{
	uint64_t number;

	server.skew_s = 300;
	start("");
	number = svid_of("a")->number;
	for (int i = 0; i < 100; i++)
		pass(SYNC_S);
	CHECK_NUM(svid_of("a")->number, number);
	assert_in_range(server.n_x509_requests, 2, 8);
}

/* --- files that appear late --- */

LIFE_TEST(the_agent_waits_for_a_missing_empty_or_incomplete_bootstrap_bundle)
{
	const char *whole = read_text("bundle.pem");

	CHECK_NUM(unlink(path_of("bundle.pem")), 0);
	start("");
	CHECK(logged("could not parse trust bundle"));
	for (size_t len = 0; len < strlen(whole) - 10; len += 100) {
		write_text("bundle.pem", FORMAT("%.*s", (int)len, whole));
		pass(SYNC_S);
		CHECK(life->task != NULL && server.n_attestations == 0);
	}
	write_text("bundle.pem", whole);
	pass(SYNC_S);
	CHECK(svid_of("a") != NULL);
}

static void start_with_token_file(bool is_psat)
{
	const char *psat = FORMAT("NodeAttestor \"k8s_psat\" { plugin_data { cluster = \"c\" token_path = \"%s\" } }",
				  path_of("token"));

	server.token = is_psat ? "{\"cluster\":\"c\",\"token\":\"token\"}" : "token";
	start_with(is_psat ? "" : FORMAT("join_token_file = \"%s\"", path_of("token")),
		   FORMAT(KEYS_MEMORY UNIX_ATTESTOR "%s", is_psat ? psat : JOIN_TOKEN));
}

/* The server rejects the incomplete token, and then the writer finishes. */
static void serve_and_finish_the_file(void)
{
	serve();
	if (server.n_rejections > 0 && strcmp(read_text("token"), "tok") == 0)
		write_text("token", "token");
}

LIFE_TEST(the_agent_waits_for_a_missing_empty_or_incomplete_token_file)
{
	serve_peers = serve_and_finish_the_file;
	for (int is_psat = 0; is_psat < 2; is_psat++) {
		start_with_token_file(is_psat);
		write_text("token", "");
		pass(SYNC_S);
		write_text("token", "tok");
		pass(SYNC_S);
		pass(SYNC_S);
		CHECK(server.n_rejections == 1 && svid_of("a") != NULL);
		server.n_rejections = 0;
		CHECK_NUM(unlink(path_of("token")), 0);
	}
}

LIFE_TEST(the_agent_exits_if_a_rejected_token_file_does_not_change_or_there_is_no_token)
{
	write_text("token", "mistyped");
	start_with_token_file(false);
	AWAIT(life->task == NULL);
	CHECK_HAS(exit_reason.text, "unknown token");
	start_with("", PLUGINS);
	CHECK(life->task == NULL);
	CHECK_HAS(exit_reason.text, "join token was not provided");
}

static void check_exit_after_a_minute(const char *error)
{
	for (int waited_s = 0; waited_s < 60; waited_s += SYNC_S) {
		CHECK(life->task != NULL);
		pass(SYNC_S);
	}
	CHECK(life->task == NULL);
	CHECK_HAS(exit_reason.text, error);
}

LIFE_TEST(the_agent_exits_if_a_file_is_still_missing_after_a_minute)
{
	for (int is_psat = 0; is_psat < 2; is_psat++) {
		start_with_token_file(is_psat);
		check_exit_after_a_minute(path_of("token"));
	}
	CHECK_NUM(unlink(path_of("bundle.pem")), 0);
	start("");
	check_exit_after_a_minute(path_of("bundle.pem"));
}

LIFE_TEST(an_agent_without_its_projected_token_exits_only_when_it_has_nothing_to_serve)
{
	server.reattestable = true;
	write_text("token", "token");
	start_with_token_file(true);
	CHECK_NUM(unlink(path_of("token")), 0);
	agent.own.renew_at_s = 0;
	for (int i = 0; i < 20; i++)
		pass(SYNC_S);
	CHECK(life->task != NULL && svid_of("a") != NULL);
	pass(server.agent_ttl_s);
	CHECK(life->task == NULL);
	CHECK_HAS(exit_reason.text, path_of("token"));
}

LIFE_TEST(an_expired_agent_waits_for_its_projected_token)
{
	server.reattestable = true;
	write_text("token", "token");
	start_with_token_file(true);
	write_text("token", "");
	pass(server.agent_ttl_s);
	write_text("token", "token");
	pass(SYNC_S);
	CHECK(life->task != NULL && svid_of("a") != NULL);
}
