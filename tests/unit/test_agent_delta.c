/* SPDX-License-Identifier: Apache-2.0 */
/* The agent at a server that has News.Sync (agent/sync/delta.c and news.c). */
#include "lib/agent_server.h"

#include "ca/crypto.h"
#include "ca/der.h"

/* --- the server --- */

static struct {
	struct grpc_stub_call *waiting;
	uint8_t mark;
	uint32_t max_wait_ms, spread_ms, ping_interval_ms;
	size_t page; /* items in a response */
	int n_calls, n_syncs, n_items, n_probes;
	bool is_older, fails_parts, names_unknown_hash;
	bool offers_delta, loses_response;
	int n_holdings;          /* requests with holdings */
	int n_deltas, n_digests; /* responses with `is_delta`, and requests with a digest */
	uint8_t digest;          /* of the last complete response */
	Pb__Entry *sent[72];     /* copies of the entries as of that response */
	size_t n_sent;
} news;

static ProtobufCBinaryData hash_of(const void *message)
{
	uint8_t *hash = arena_alloc(arena, EVP_MAX_MD_SIZE);
	OWN_BUF bytes = { 0 };

	pb_encode(message, &bytes);
	digest_of(DIGEST_SHA256, bytes.data, bytes.len, hash);
	return (ProtobufCBinaryData){ SYNC_HASH_LEN, hash };
}

static Pb__News *current_news(void)
{
	Pb__News *current = pb_new(&pb__news__descriptor, arena);

	current->mark = (ProtobufCBinaryData){ 1, arena_memdup(arena, &news.mark, 1) };
	current->ping_interval_ms = news.ping_interval_ms;
	current->reconnect_spread_ms = news.spread_ms;
	return current;
}

static void add_state(const Pb__AgentSyncRequest *request, Pb__AgentSyncResponse *response)
{
	size_t n_held = request->hashes.len / SYNC_HASH_LEN;
	bool *is_current = arena_zalloc(arena, n_held + 1);

	response->items = arena_alloc(arena, (server.n_entries + 1) * sizeof *response->items);
	response->outdated = arena_alloc(arena, (n_held + 1) * sizeof *response->outdated);
	for (size_t i = 0; i <= server.n_entries; i++) {
		Pb__AgentSyncResponse__Item *item = pb_new(&pb__agent_sync_response__item__descriptor, arena);
		size_t at = 0;

		item->bundle = i == 0 ? server.bundle : NULL;
		item->entry = i == 0 ? NULL : server.entries[i - 1];
		item->hash = i == 0 ? hash_of(item->bundle) : hash_of(item->entry);
		while (at < n_held &&
		       memcmp(request->hashes.data + at * SYNC_HASH_LEN, item->hash.data, SYNC_HASH_LEN) != 0)
			at++;
		is_current[at] = true;
		response->more |= at == n_held && response->n_items == news.page;
		if (at == n_held && !response->more)
			response->items[response->n_items++] = item;
	}
	for (size_t at = 0; at < n_held; at++)
		if (!is_current[at])
			response->outdated[response->n_outdated++] = (uint32_t)at;
	if (news.names_unknown_hash)
		response->outdated[response->n_outdated++] = (uint32_t)n_held;
	response->news = current_news();
	news.n_syncs++;
	news.n_items += (int)response->n_items;
}

static Pb__Entry *find_in(Pb__Entry **entries, size_t n, const char *id)
{
	for (size_t i = 0; i < n; i++)
		if (strcmp(entries[i]->id, id) == 0)
			return entries[i];
	return NULL;
}

static void add_changes(const Pb__AgentSyncRequest *request, Pb__AgentSyncResponse *response)
{
	news.n_digests++;
	response->news = current_news();
	response->is_delta = news.offers_delta && span_is(pb_span(request->digest), &news.digest, 1);
	response->more = !response->is_delta;
	if (response->more)
		return;
	news.n_deltas++;
	for (size_t i = 0; i < server.n_entries; i++) {
		Pb__AgentSyncResponse__Item *item = pb_new(&pb__agent_sync_response__item__descriptor, arena);
		Pb__Entry *sent = find_in(news.sent, news.n_sent, server.entries[i]->id);

		item->entry = server.entries[i];
		item->hash = hash_of(item->entry);
		if (sent == NULL || !same_bytes(pb_span(hash_of(sent)), pb_span(item->hash)))
			ARENA_PUSH(arena, response->items, response->n_items, item);
	}
	for (size_t i = 0; i < news.n_sent; i++)
		if (find_in(server.entries, server.n_entries, news.sent[i]->id) == NULL)
			ARENA_PUSH(arena, response->removed, response->n_removed, news.sent[i]->id);
}

static void remember(Pb__AgentSyncResponse *response)
{
	news.digest++;
	response->digest = (ProtobufCBinaryData){ 1, &news.digest };
	response->offers_delta = news.offers_delta;
	CHECK(server.n_entries <= sizeof news.sent / sizeof *news.sent);
	for (news.n_sent = 0; news.n_sent < server.n_entries; news.n_sent++)
		news.sent[news.n_sent] = arena_memdup(arena, server.entries[news.n_sent], sizeof(Pb__Entry));
}

static Pb__BatchNewX509SVIDResponse__Result *sign_key(const Pb__AgentSyncRequest__Key *key)
{
	Pb__BatchNewX509SVIDResponse__Result *result =
		pb_new(&pb__batch_new_x509_svidresponse__result__descriptor, arena);
	const uint8_t *der = key->public_key.data;
	OWN(EVP_PKEY) public_key = d2i_PUBKEY(NULL, &der, (long)key->public_key.len);

	CHECK(public_key != NULL);
	for (size_t i = 0; i < server.n_entries; i++)
		if (strcmp(server.entries[i]->id, key->entry_id) == 0) {
			Pb__SPIFFEID *id = server.entries[i]->spiffe_id;

			result->svid = sign_public_key(public_key, FORMAT("spiffe://" TD "%s", id->path), HOUR_S);
			result->svid->id = id;
		}
	return result;
}

static void add_svids(const Pb__AgentSyncRequest *request, Pb__AgentSyncResponse *response)
{
	Pb__BatchNewX509SVIDResponse *svids = pb_new(&pb__batch_new_x509_svidresponse__descriptor, arena);

	svids->results = arena_alloc(arena, request->n_keys * sizeof *svids->results);
	for (size_t i = 0; i < request->n_keys; i++)
		svids->results[svids->n_results++] = sign_key(request->keys[i]);
	response->svids = svids;
	if (request->renewal == NULL)
		return;
	response->renewal = pb_new(&pb__renew_agent_response__descriptor, arena);
	response->renewal->svid = sign_csr(request->renewal->params->csr, AGENT_ID, server.agent_ttl_s);
}

static void answer_delta(struct grpc_stub_call *call, struct span bytes)
{
	const Pb__AgentSyncRequest *request = parse(&pb__agent_sync_request__descriptor, bytes);
	Pb__AgentSyncResponse response = PB__AGENT_SYNC_RESPONSE__INIT;

	if (news.is_older) {
		news.n_probes++;
		grpc_stub_finish(call, &(struct err){ CODE_UNIMPLEMENTED });
		return;
	}
	news.n_calls++;
	news.n_holdings += request->holdings.len > 0;
	server.client_cert = der_of(call->client_cert);
	if (!request->sign_only) {
		CHECK(request->accepts_delta);
		(request->digest.len > 0 ? add_changes : add_state)(request, &response);
		if (!response.more)
			remember(&response);
	}
	if (news.loses_response) {
		news.loses_response = false;
		grpc_stub_finish(call, &(struct err){ CODE_INTERNAL });
		return;
	}
	if (request->sign_only || !news.fails_parts)
		add_svids(request, &response);
	grpc_stub_send(call, &response);
}

static void answer_poll(struct grpc_stub_call *call)
{
	grpc_stub_send(call, current_news());
	grpc_stub_finish(call, NULL);
}

static void answer_or_wait(struct grpc_stub_call *call, struct span bytes)
{
	const Pb__News *request = parse(&pb__news__descriptor, bytes);

	call->stays_open = true;
	news.max_wait_ms = request->max_wait_ms;
	if (span_is(pb_span(request->mark), &news.mark, 1))
		news.waiting = call;
	else
		answer_poll(call);
}

static void setup_delta(void)
{
	setup();
	news = (typeof(news)){ .page = SIZE_MAX, .ping_interval_ms = 2 * HOUR_S * 1000 };
	server.sync = answer_delta;
	server.await = answer_or_wait;
}

#define DELTA_TEST(name) TEST_WITH(setup_delta, teardown, name)

/* --- events --- */

static void reset_counts(void)
{
	news.n_calls = news.n_syncs = news.n_items = news.n_deltas = news.n_digests = 0;
}

/* `settle` does not wait for a call of the long poll's task. */
static void await_long_poll(void)
{
	for (int i = 0; i < 20 && news.waiting == NULL; i++)
		pass(1);
	CHECK(news.waiting != NULL);
}

static void end_wait(void)
{
	await_long_poll();
	answer_poll(TAKE(news.waiting));
	settle();
}

static void announce(void)
{
	await_long_poll();
	news.mark++;
	end_wait();
}

static void lose_connection(void)
{
	news.waiting = NULL;
	news.mark++;
	grpc_stub_disconnect(server.grpc);
	settle();
}

static void begin_outage(int64_t seconds)
{
	server.is_down = true;
	lose_connection();
	pass(SYNC_S);
	pass(seconds);
	reset_counts();
}

static void end_outage(void)
{
	server.is_down = false;
	pass(SYNC_S);
}

/* After 2,100 s, the agent's SVID and those of its ten entries are due. */
static void start_and_miss_renewals(void)
{
	server.agent_ttl_s = HOUR_S;
	for (int i = 1; i < 10; i++)
		add_entry(FORMAT("e%d", i));
	start("");
	begin_outage(2100);
}

static bool uses_own_svid(void)
{
	return same_bytes(server.client_cert, agent.own.chain[0]);
}

static void check_converged(void)
{
	CHECK_NUM(agent.cache->n_records, server.n_entries);
	for (size_t i = 0; i < server.n_entries; i++) {
		const struct record *record = cache_find(agent.cache, server.entries[i]->id);

		CHECK(record != NULL && record_equals(record, server.entries[i]) && record_svid(record) != NULL);
	}
}

/* --- syncs --- */

DELTA_TEST(an_agent_syncs_once_and_then_only_waits)
{
	start("");
	check_converged();
	for (int i = 0; i < 5; i++) {
		pass(290);
		end_wait();
	}
	CHECK_NUM(news.n_syncs, 1);
	CHECK_NUM(news.max_wait_ms, 300 * 1000);
	CHECK_NUM(server.n_syncs + server.n_x509_requests, 0);
}

DELTA_TEST(a_change_without_a_notification_arrives_after_about_an_hour)
{
	start("");
	add_entry("b");
	for (int i = 0; i < 14; i++) {
		pass(290);
		end_wait();
	}
	check_converged();
}

DELTA_TEST(only_a_large_fleet_accepts_long_waits)
{
	static const uint32_t cases[][2] = { { 0, 30 }, { 7500, 30 }, { 7501, 60 }, { 25000, 120 }, { 83000, 300 } };

	start("");
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		news.ping_interval_ms = cases[i][0];
		end_wait();
		await_long_poll();
		CHECK_NUM(news.max_wait_ms, cases[i][1] * 1000);
	}
}

DELTA_TEST(an_agent_leaves_a_server_that_never_answers_the_long_poll)
{
	uint64_t connection;

	start("");
	await_long_poll();
	connection = uplink_connection(agent.uplink);
	pass(314);
	CHECK_NUM(uplink_connection(agent.uplink), connection);
	pass(2);
	pass(1);
	CHECK(uplink_connection(agent.uplink) != connection && is_delta_current(&agent));
}

DELTA_TEST(an_svid_has_the_private_key_of_the_public_key_that_was_sent)
{
	OWN(EVP_PKEY) key = NULL;
	OWN(X509) cert = NULL;
	const uint8_t *der;

	start("");
	cert = cert_of(svid_of("a")->chain);
	der = svid_of("a")->key.data;
	key = d2i_AutoPrivateKey(NULL, &der, (long)svid_of("a")->key.len);
	CHECK(X509_check_private_key(cert, key) == 1);
}

DELTA_TEST(a_change_transfers_one_entry_and_replaces_one_svid)
{
	uint64_t of_a, of_b;

	add_entry("b");
	start("");
	of_a = svid_of("a")->number;
	of_b = svid_of("b")->number;
	reset_counts();
	server.entries[1]->hint = "changed";
	announce();
	check_converged();
	CHECK(news.n_items == 1 && news.n_syncs == 1 && news.n_calls == 2);
	CHECK(svid_of("a")->number == of_a && svid_of("b")->number != of_b);
}

DELTA_TEST(a_restart_keeps_the_saved_svids_and_drops_deleted_entries)
{
	add_entry("b");
	start("");
	server.n_entries--;
	reset_counts();
	start("");
	check_converged();
	CHECK_NUM(news.n_calls, 1);
}

DELTA_TEST(random_changes_converge_across_pages_restarts_and_older_servers)
{
	unsigned seed = getenv("SEED") != NULL ? (unsigned)strtoul(getenv("SEED"), NULL, 10) : 1;

	start("");
	for (int round = 0; round < 200; round++) {
		int event = rand_r(&seed) % 8;

		news.page = 1 + (size_t)rand_r(&seed) % 4;
		for (int n = rand_r(&seed) % 6; n > 0; n--) {
			size_t at = (size_t)rand_r(&seed) % 20;

			if (at >= server.n_entries)
				add_entry(FORMAT("e%d.%d", round, n));
			else if (n % 2 == 0)
				server.entries[at] = server.entries[--server.n_entries];
			else /* an earlier content can come back, as after a restore */
				server.entries[at]->hint = server.entries[at]->hint[0] == '\0' ? "other" : "";
		}
		if (event == 0) {
			news.waiting = NULL;
			start("");
		} else if (event < 3) {
			news.is_older = rand_r(&seed) % 2;
			news.offers_delta = rand_r(&seed) % 4 != 0;
			lose_connection();
		} else {
			announce();
		}
		await_long_poll();
		check_converged();
	}
}

DELTA_TEST(an_older_server_is_asked_once_for_each_connection)
{
	news.is_older = true;
	start("");
	add_entry("b");
	announce();
	check_converged();
	CHECK(news.n_probes == 1 && server.n_x509_requests == 2);
	news.is_older = false;
	lose_connection();
	await_long_poll();
	CHECK(news.n_syncs > 0 && is_delta_current(&agent));
}

DELTA_TEST(malformed_entries_that_fill_a_response_do_not_stop_the_sync)
{
	news.page = 1;
	server.entries[0]->n_selectors = 0;
	add_entry("b");
	start("");
	CHECK(agent.cache->n_records == 1 && svid_of("b") != NULL);
}

DELTA_TEST(a_response_that_names_an_unknown_hash_removes_nothing)
{
	start("");
	news.names_unknown_hash = true;
	announce();
	CHECK(agent.is_failing && svid_of("a") != NULL);
}

DELTA_TEST(a_large_fleet_spreads_its_reconnects)
{
	int n_late = 0;

	news.spread_ms = 20 * 1000;
	start("");
	for (int i = 0; i < 20; i++) {
		reset_counts();
		lose_connection();
		pass(2);
		n_late += news.n_syncs == 0;
		pass(18);
		CHECK_NUM(news.n_syncs, 1);
	}
	CHECK(n_late >= 5); /* 18 are expected */
}

static enum code connect_agent(void *arg __attribute__((unused)))
{
	return uplink_connect(agent.uplink, &err);
}

static bool ends_while_time_passes(const struct test_task *task)
{
	mono_ms += 20;
	return task->task == NULL;
}

DELTA_TEST(a_large_fleet_waits_longer_for_a_handshake)
{
	/* Simulated time. A single address always gets 15 s, and there is no short attempt of 2 s. */
	static const int64_t waits_ms[] = { 15000, 25000, 36000, 36000 };

	news.spread_ms = 9000;
	start("");
	serve_peers = NULL; /* the kernel still accepts connections */
	channel_disconnect(uplink_channel(agent.uplink), CHANNEL_RECONNECT);
	for (size_t i = 0; i < sizeof waits_ms / sizeof waits_ms[0]; i++) {
		int64_t began_ms = mono_ms;
		struct test_task *connecting = start_task(connect_agent, NULL);

		AWAIT(ends_while_time_passes(connecting));
		CHECK_CODE(connecting->code, CODE_UNAVAILABLE);
		CHECK(mono_ms - began_ms >= waits_ms[i] - 1000 && mono_ms - began_ms < waits_ms[i] + 2000);
	}
}

DELTA_TEST(the_spread_of_a_large_fleet_survives_a_restart)
{
	news.spread_ms = 4500;
	start_and_miss_renewals();
	end_outage();
	server.is_down = true;
	start("");
	CHECK_NUM(agent.reconnect_spread_ms, 4500);
}

/* --- deltas --- */

static void start_with_deltas(void)
{
	news.offers_delta = true;
	add_entry("b");
	start("");
	reset_counts();
}

DELTA_TEST(a_delta_adds_changes_and_removes_entries_in_one_call)
{
	start_with_deltas();
	server.entries[0]->hint = "changed";
	server.n_entries--;
	add_entry("c");
	announce();
	check_converged();
	CHECK(news.n_deltas == 1 && news.n_syncs == 0);
}

DELTA_TEST(a_server_without_deltas_gets_hashes_at_once)
{
	start("");
	add_entry("b");
	announce();
	check_converged();
	CHECK_NUM(news.n_digests, 0);
}

DELTA_TEST(a_new_connection_begins_with_hashes)
{
	start_with_deltas();
	server.n_entries--;
	lose_connection();
	await_long_poll();
	check_converged();
	CHECK(news.n_digests == 0 && news.n_syncs == 1);
}

DELTA_TEST(a_lost_delta_loses_no_deletion)
{
	start_with_deltas();
	server.n_entries--;
	news.loses_response = true;
	announce();
	pass(SYNC_S);
	check_converged();
	CHECK(news.n_deltas == 1 && news.n_syncs == 1);
}

DELTA_TEST(a_malformed_entry_in_a_delta_removes_its_predecessor)
{
	start_with_deltas();
	server.entries[1]->n_selectors = 0;
	announce();
	CHECK(cache_find(agent.cache, "b") == NULL && news.n_deltas == 1 && news.n_syncs == 1);
}

DELTA_TEST(a_comparison_follows_a_delta_only_if_the_federated_trust_domains_change)
{
	static const char *partner[] = { "partner.org" };
	static const struct {
		size_t entry, n_partners;
		int n_comparisons;
	} steps[] = { { 0, 1, 1 }, { 0, 1, 0 }, { 1, 1, 0 }, { 0, 0, 0 }, { 1, 0, 1 } };

	start_with_deltas();
	for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
		Pb__Entry *entry = server.entries[steps[i].entry];

		reset_counts();
		entry->federates_with = partner;
		entry->n_federates_with = steps[i].n_partners;
		entry->revision_number++;
		announce();
		check_converged();
		CHECK(news.n_deltas == 1 && news.n_syncs == steps[i].n_comparisons);
	}
}

DELTA_TEST(a_report_of_the_holdings_waits_for_the_pause_and_then_needs_no_other_cause)
{
	start_with_deltas();
	news.n_holdings = 0;
	agent.holdings_due_ms = mono_ms + 10 * 1000; /* as with 20,000 entries */
	cache_note_fetch(agent.cache, cache_find(agent.cache, "a"), now_s);
	sync_soon(&agent);
	settle();
	CHECK(news.n_deltas == 1 && news.n_holdings == 0);
	pass(10);
	CHECK_NUM(news.n_holdings, 1);
}

DELTA_TEST(a_change_that_deltas_miss_arrives_after_about_an_hour)
{
	start_with_deltas();
	server.n_entries--;
	news.n_sent--;
	for (int i = 0; i < 14; i++) {
		pass(290);
		end_wait();
	}
	check_converged();
}

/* --- the return --- */

DELTA_TEST(a_returning_agent_renews_syncs_and_signs_in_one_call)
{
	start_and_miss_renewals();
	end_outage();
	CHECK(news.n_calls == 1 + uses_own_svid() && news.n_items == 0 && server.n_renewals == 0);
	CHECK_NUM(agent.own.not_after_s, now_s + HOUR_S);
	for (size_t i = 0; i < server.n_entries; i++)
		CHECK_NUM(svid_of(server.entries[i]->id)->not_after_s, now_s + HOUR_S);
	pass(301);
	CHECK(uses_own_svid());
	CHECK_NUM(news.n_calls, 2);
}

DELTA_TEST(a_renewal_in_a_sync_is_discarded_if_it_cannot_be_stored)
{
	start_and_miss_renewals();
	CHECK_NUM(mkdir(path_of("data/agent-data.json.tmp"), 0700), 0);
	end_outage();
	pass(301);
	CHECK(uses_own_svid() && agent.own.not_after_s == START_S + HOUR_S && !agent.is_failing);
	CHECK_NUM(rmdir(path_of("data/agent-data.json.tmp")), 0);
	pass(1);
	AWAIT(uses_own_svid() && agent.own.not_after_s == now_s + HOUR_S);
}

DELTA_TEST(parts_that_fail_in_a_sync_are_repeated_alone)
{
	start_and_miss_renewals();
	news.fails_parts = true;
	end_outage();
	pass(1);
	CHECK(server.n_renewals == 1 && uses_own_svid());
	CHECK(svid_of("a")->not_after_s >= now_s - 1 + HOUR_S);
}

DELTA_TEST(a_returning_agent_gets_no_svid_for_a_deleted_entry)
{
	start_and_miss_renewals();
	server.entries[0] = server.entries[--server.n_entries];
	end_outage();
	check_converged();
}

DELTA_TEST(a_taint_ends_the_use_of_the_previous_svid_at_once)
{
	start_and_miss_renewals();
	server.bundle->x509_authorities[0]->tainted = true;
	server.ca = new_ca("two");
	add_to_bundle(server.bundle, server.ca);
	end_outage();
	CHECK(is_signed_by(agent.own.chain[0], server.ca) && uses_own_svid());
}

static void deny_previous_svid(struct grpc_stub_call *call, struct span bytes)
{
	if (same_bytes(der_of(call->client_cert), agent.own.chain[0]))
		answer_delta(call, bytes);
	else
		grpc_stub_finish(call, &(struct err){ .code = CODE_PERMISSION_DENIED,
						      .reason = PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_EXPIRED });
}

DELTA_TEST(a_denial_of_the_previous_svid_does_not_cost_the_agent_its_new_one)
{
	start_and_miss_renewals();
	end_outage();
	server.sync = deny_previous_svid;
	sync_soon(&agent);
	settle();
	pass(SYNC_S);
	CHECK(life->task != NULL && uses_own_svid() && !agent.is_failing);
}

DELTA_TEST(a_ban_before_the_new_svid_is_used_ends_the_agent)
{
	start_and_miss_renewals();
	end_outage();
	server.denial = (struct err){ .code = CODE_PERMISSION_DENIED,
				      .reason = PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_BANNED };
	announce();
	pass(1);
	CHECK(life->task == NULL && agent.cache->n_svids == 0);
}

DELTA_TEST(a_returning_reattestable_agent_attests)
{
	server.reattestable = true;
	start_and_miss_renewals();
	end_outage();
	CHECK(server.n_attestations == 2 && uses_own_svid());
}
