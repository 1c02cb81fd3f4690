/* SPDX-License-Identifier: Apache-2.0 */
/* agent_live against a fake SPIRE Server: attestation, renewal, tainted authorities, outages, bans and readiness. */
#include "lib/agent_server.h"

/* --- attestation and sync --- */

LIFE_TEST(a_new_agent_attests_and_prefetches_its_svids)
{
	add_entry("b");
	add_entry("lazy")->additional_attributes->disable_x509_svid_prefetch = true;
	start("");
	CHECK_NUM(server.n_attestations, 1);
	CHECK(same_bytes(server.client_cert, agent.own.chain[0]));
	CHECK(svid_of("a") != NULL && svid_of("b") != NULL && svid_of("lazy") == NULL);
	CHECK(!same_bytes(svid_of("a")->key, svid_of("b")->key));
	CHECK_CODE(agent_check_ready(&agent, &err), CODE_OK);
}

LIFE_TEST(each_svid_has_its_own_key_of_the_configured_type)
{
	add_entry("b");
	for (int bits = 256; bits <= 384; bits += 128) {
		start(FORMAT("workload_x509_svid_key_type = \"ec-p%d\"", bits));
		pass(HOUR_S);
		for (size_t i = 0; i < server.n_entries; i++) {
			struct svid svid = *svid_of(server.entries[i]->id);
			OWN(EVP_PKEY) key = d2i_AutoPrivateKey(NULL, &svid.key.data, (long)svid.key.len);
			OWN(X509) cert = cert_of(svid.chain);

			CHECK(key != NULL && X509_check_private_key(cert, key) == 1);
			CHECK_NUM(EVP_PKEY_get_bits(key), bits);
		}
	}
}

LIFE_TEST(the_join_token_is_not_sent_to_an_untrusted_server)
{
	set_bootstrap_bundle(new_ca("other"));
	start("");
	pass(SYNC_S);
	CHECK(logged("could not verify leaf certificate"));
	CHECK_NUM(server.n_attestations, 0);
	set_bootstrap_bundle(server.ca);
	pass(SYNC_S);
	CHECK(svid_of("a") != NULL);
}

LIFE_TEST(a_deleted_entry_takes_its_federated_bundle_with_it)
{
	federated(add_entry("b"), "other.org");
	start("");
	CHECK(cache_bundle(agent.cache, "other.org") != NULL);
	server.n_entries--;
	pass(SYNC_S);
	CHECK_STR(matching_ids(agent.cache, "unix:uid:1"), "a");
	CHECK(cache_bundle(agent.cache, "other.org") == NULL);
}

/* --- renewal --- */

static void check_renewal_window(int64_t ttl_s, int64_t earliest_s, int64_t latest_s)
{
	int64_t first_s = renewal_time_s(&agent, now_s, now_s + ttl_s);
	bool varies = false;

	for (int i = 0; i < 200; i++) {
		int64_t at_s = renewal_time_s(&agent, now_s, now_s + ttl_s);

		assert_in_range(at_s - now_s, earliest_s, latest_s);
		varies |= at_s != first_s;
	}
	CHECK(varies);
}

AGENT_TEST(renewals_are_spread_around_half_of_the_lifetime_or_the_availability_target)
{
	CHECK_CODE(open_agent(INSECURE, PLUGINS), CODE_OK);
	check_renewal_window(1000, 450, 550);
	CHECK_CODE(open_agent(INSECURE "availability_target = \"24h\"", PLUGINS), CODE_OK);
	check_renewal_window(40 * HOUR_S, 16 * HOUR_S - 600, 16 * HOUR_S);
	check_renewal_window(36 * HOUR_S, 58320, 71280); /* the target would leave no more than 12 h */
	check_renewal_window(1000000, 450000, 550000);   /* half of the lifetime is more than the target */
}

LIFE_TEST(a_workload_svid_is_renewed_at_half_of_its_lifetime)
{
	start("");
	pass(HOUR_S * 44 / 100);
	CHECK_NUM(server.n_x509_requests, 1);
	pass(HOUR_S * 12 / 100);
	CHECK_NUM(server.n_x509_requests, 2);
	CHECK_NUM(svid_of("a")->not_after_s, now_s + HOUR_S);
}

LIFE_TEST(a_changed_entry_gets_a_new_svid_at_once)
{
	start("");
	pass(SYNC_S);
	CHECK_NUM(server.n_x509_requests, 1);
	server.entries[0]->revision_number++;
	pass(SYNC_S);
	CHECK_NUM(server.n_x509_requests, 2);
}

LIFE_TEST(the_agent_renews_uses_and_stores_its_own_svid)
{
	server.agent_ttl_s = 1000;
	start("");
	pass(440);
	CHECK_NUM(server.n_renewals, 0);
	pass(120);
	CHECK_NUM(server.n_renewals, 1);
	CHECK(same_bytes(server.client_cert, agent.own.chain[0]));
	start("");
	CHECK_NUM(agent.own.not_after_s, now_s + 1000);
	CHECK_NUM(server.n_attestations, 1);
}

LIFE_TEST(a_reattestable_agent_attests_instead_of_renewing)
{
	server.agent_ttl_s = 1000;
	server.reattestable = true;
	start("");
	pass(560);
	CHECK_NUM(server.n_attestations, 2);
	CHECK_NUM(server.n_renewals, 0);
}

LIFE_TEST(a_refused_svid_is_retried_later_and_does_not_block_others)
{
	bool coming = false;

	server.refused_entry = add_entry("b")->id;
	start("");
	CHECK(svid_of("a") != NULL);
	CHECK(agent_use_svid(&agent, cache_find(agent.cache, "b"), 0, &coming) == NULL && !coming);
	pass(1);
	CHECK_NUM(server.n_x509_requests, 2);
	server.refused_entry = "";
	pass(SYNC_S);
	CHECK(svid_of("b") != NULL);
}

LIFE_TEST(a_full_cache_fetches_on_demand_and_evicts_only_unused_svids)
{
	add_entry("b");
	add_entry("c");
	start("x509_svid_cache_max_size = 1");
	CHECK_NUM(server.n_x509_requests, 1);
	for (size_t i = 0; i < server.n_entries; i++) {
		bool coming = false;

		in_use = server.entries[i]->id;
		CHECK(agent_use_svid(&agent, cache_find(agent.cache, in_use), 0, &coming) != NULL || coming);
		pass(SYNC_S);
		pass(SYNC_S);
		CHECK(svid_of(in_use) != NULL);
		CHECK_NUM(agent.cache->n_svids, 1);
	}
	CHECK(server.n_x509_requests <= 4);
}

LIFE_TEST(an_svid_is_not_evicted_while_the_update_of_its_stream_waits)
{
	bool coming = false;

	add_entry("b");
	start("x509_svid_cache_max_size = 1");
	agent.open_rounds = 1000;
	agent_use_svid(&agent, cache_find(agent.cache, "a"), 0, &coming);
	agent_use_svid(&agent, cache_find(agent.cache, "b"), 0, &coming);
	pass(SYNC_S);
	pass(SYNC_S);
	CHECK_NUM(agent.cache->n_svids, 2);
	agent.open_rounds = 0;
	pass(SYNC_S);
	pass(SYNC_S);
	CHECK_NUM(agent.cache->n_svids, 1);
}

LIFE_TEST(routine_work_skips_the_entries_that_have_neither_an_svid_nor_a_caller)
{
	size_t n_active = 0;

	for (int i = 0; i < 50; i++)
		add_entry(FORMAT("e%d", i));
	start("x509_svid_cache_max_size = 3");
	pass(SYNC_S);
	RECORDS_FOR (record, &agent.cache->active)
		n_active++;
	CHECK(n_active == 3 && agent.cache->n_svids == 3);
}

LIFE_TEST(a_new_entry_and_its_svid_begin_no_round_of_all_streams)
{
	uint32_t round;

	start("");
	round = agent.cache->round;
	add_entry("b");
	pass(SYNC_S);
	CHECK(svid_of("b") != NULL && agent.cache->round == round);
}

LIFE_TEST(missing_svids_are_signed_by_their_rank)
{
	enum { N = 70 }; /* more than one batch */
	bool coming = false;

	for (int i = 0; i < N; i++)
		add_entry(FORMAT("e%d", i))->additional_attributes->disable_x509_svid_prefetch = true;
	start("");
	for (int i = 0; i < N; i++)
		agent_use_svid(&agent, cache_find(agent.cache, FORMAT("e%d", i)), (size_t)i + 1, &coming);
	agent_use_svid(&agent, cache_find(agent.cache, FORMAT("e%d", N - 1)), 0, &coming); /* another caller */
	pass(1);
	for (int i = 0; i < 63; i++)
		CHECK(svid_of(FORMAT("e%d", i))->number > svid_of(FORMAT("e%d", i > 0 ? i - 1 : N - 1))->number);
}

/* --- JWT-SVIDs --- */

LIFE_TEST(a_jwt_is_reused_for_the_same_audiences_during_half_of_its_lifetime)
{
	const char *token;

	start("");
	token = fetch_jwt("x", "y");
	CHECK_STR(fetch_jwt("y", "x"), token);
	fetch_jwt("x", NULL);
	fetch_jwt("xy", NULL);
	CHECK_NUM(server.n_jwts, 3);
	pass(JWT_TTL_S * 44 / 100);
	CHECK_STR(fetch_jwt("x", "y"), token);
	pass(JWT_TTL_S * 12 / 100);
	assert_string_not_equal(fetch_jwt("x", "y"), token);
	CHECK_NUM(server.n_jwts, 4);
}

LIFE_TEST(a_jwt_is_not_reused_after_an_entry_change_or_with_a_jti)
{
	start("");
	fetch_jwt("x", NULL);
	server.entries[0]->revision_number++;
	server.entries[0]->additional_attributes->jwt_svid_include_jti = true;
	pass(SYNC_S);
	fetch_jwt("x", NULL);
	fetch_jwt("x", NULL);
	CHECK_NUM(server.n_jwts, 3);
}

LIFE_TEST(a_cached_jwt_covers_a_server_error_but_not_a_denial)
{
	const char *token;

	start("");
	token = fetch_jwt("x", NULL);
	pass(JWT_TTL_S * 56 / 100);
	server.denial.code = CODE_INTERNAL;
	CHECK_STR(fetch_jwt("x", NULL), token);
	server.denial.code = CODE_NOT_FOUND;
	CHECK_STR(fetch_jwt("x", NULL), "");
	CHECK_NUM(err.code, CODE_NOT_FOUND);
}

/* --- tainted and replaced authorities --- */

LIFE_TEST(tainting_a_ca_replaces_the_svids_that_it_signed)
{
	const struct test_ca *old = server.ca;

	start("");
	activate(new_ca("two"));
	add_to_bundle(server.bundle, server.ca);
	add_entry("b");
	pass(SYNC_S);
	CHECK(is_signed_by(svid_of("a")->chain, old) && is_signed_by(agent.own.chain[0], old));
	server.bundle->x509_authorities[0]->tainted = true;
	pass(SYNC_S);
	CHECK(is_signed_by(svid_of("a")->chain, server.ca) && is_signed_by(agent.own.chain[0], server.ca));
	pass(SYNC_S);
	CHECK_NUM(server.n_x509_requests, 3); /* "b" was signed only once */
	CHECK_NUM(server.n_renewals, 1);
}

LIFE_TEST(a_server_that_still_signs_with_a_tainted_ca_is_asked_again_after_a_pause)
{
	const struct test_ca *next = new_ca("two");

	start("");
	add_to_bundle(server.bundle, next)->x509_authorities[0]->tainted = true;
	pass(SYNC_S);
	CHECK_NUM(server.n_x509_requests, 2);
	CHECK_NUM(server.n_renewals, 1);
	activate(next);
	pass(SYNC_S);
	CHECK(is_signed_by(svid_of("a")->chain, next) && is_signed_by(agent.own.chain[0], next));
}

LIFE_TEST(jwts_of_a_tainted_or_revoked_key_are_dropped)
{
	const char *token;

	start("");
	fetch_jwt("x", NULL);
	activate(new_ca("two"));
	add_to_bundle(server.bundle, server.ca);
	token = fetch_jwt("y", NULL);
	server.bundle->jwt_authorities[0]->tainted = true;
	pass(SYNC_S);
	CHECK_NUM(agent.cache->n_jwts, 1);
	CHECK_STR(fetch_jwt("y", NULL), token);
	server.bundle->n_jwt_authorities--;
	pass(SYNC_S);
	CHECK_NUM(agent.cache->n_jwts, 0);
}

static void replace_the_trust_root(void)
{
	activate(new_ca("two"));
	server.bundle = new_bundle(TD, server.ca);
	set_bootstrap_bundle(server.ca);
	grpc_stub_disconnect(server.grpc);
	pass(SYNC_S);
}

LIFE_TEST(the_agent_bootstraps_again_after_the_configured_delay)
{
	server.reattestable = true;
	start("rebootstrap_mode = \"auto\" rebootstrap_delay = \"60s\"");
	replace_the_trust_root();
	pass(30);
	CHECK_NUM(server.n_attestations, 1);
	pass(31);
	pass(SYNC_S);
	CHECK_NUM(server.n_attestations, 2);
	CHECK(is_signed_by(svid_of("a")->chain, server.ca));
}

LIFE_TEST(by_default_the_agent_never_accepts_a_new_trust_root)
{
	server.reattestable = true;
	server.agent_ttl_s = HOUR_S / 2;
	start("");
	replace_the_trust_root();
	pass(HOUR_S / 2);
	CHECK(life->task != NULL && svid_of("a") != NULL);
	pass(HOUR_S / 2);
	CHECK(life->task == NULL);
	CHECK_HAS(exit_reason.text, "cannot verify the server");
	CHECK_NUM(server.n_attestations, 1);
}

/* --- outages and readiness --- */

LIFE_TEST(during_an_outage_the_agent_is_ready_until_its_svids_expire)
{
	start("");
	server.is_down = true;
	pass(HOUR_S - 1);
	CHECK(svid_of("a") != NULL);
	CHECK_CODE(agent_check_ready(&agent, &err), CODE_OK);
	pass(1);
	CHECK_ERROR(agent_check_ready(&agent, &err), CODE_UNAVAILABLE, "cannot get one from a server");
	server.is_down = false;
	pass(SYNC_S);
	CHECK(svid_of("a") != NULL);
	CHECK_CODE(agent_check_ready(&agent, &err), CODE_OK);
}

LIFE_TEST(a_restart_during_an_outage_serves_the_saved_svids)
{
	const char *token;

	start("");
	token = fetch_jwt("x", NULL);
	server.is_down = true;
	start("");
	CHECK(svid_of("a") != NULL);
	pass(JWT_TTL_S - 1);
	CHECK_STR(fetch_jwt("x", NULL), token);
	CHECK_CODE(agent_check_ready(&agent, &err), CODE_OK);
}

LIFE_TEST(an_agent_without_entries_is_ready_from_its_first_sync_until_its_svid_expires)
{
	server.n_entries = 0;
	server.is_down = true;
	start("");
	CHECK_ERROR(agent_check_ready(&agent, &err), CODE_UNAVAILABLE, "has not reached a server");
	server.is_down = false;
	pass(SYNC_S);
	server.is_down = true;
	pass(SYNC_S);
	CHECK_CODE(agent_check_ready(&agent, &err), CODE_OK);
	pass(server.agent_ttl_s);
	CHECK_ERROR(agent_check_ready(&agent, &err), CODE_UNAVAILABLE, "the agent's own SVID has expired");
	CHECK(life->task != NULL);
}

/* --- denials --- */

static void deny(Pb__PermissionDeniedDetails__Reason reason)
{
	server.denial = (struct err){ .code = CODE_PERMISSION_DENIED, .reason = (int)reason, .text = "denied" };
	pass(SYNC_S);
}

LIFE_TEST(a_banned_agent_deletes_its_svids_and_exits)
{
	server.reattestable = true;
	start("");
	deny(PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_BANNED);
	CHECK(life->task == NULL && life->code == CODE_PERMISSION_DENIED);
	CHECK_NUM(agent.cache->n_svids, 0);
	CHECK_CODE(open_agent(INSECURE, plugins_with_disk_keys()), CODE_OK);
	CHECK_NUM(agent.own.n_chain + agent.cache->n_records, 0);
}

LIFE_TEST(an_evicted_agent_attests_again_only_if_it_is_reattestable)
{
	server.reattestable = true;
	start("");
	server.reattestable = false;
	deny(PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED);
	CHECK(life->task != NULL);
	CHECK_NUM(server.n_attestations, 2);
	deny(PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED);
	CHECK(life->task == NULL && life->code == CODE_PERMISSION_DENIED);
	CHECK_NUM(server.n_attestations, 2);
}

LIFE_TEST(a_denial_without_a_reason_is_only_an_outage)
{
	start("");
	deny(PB__PERMISSION_DENIED_DETAILS__REASON__UNKNOWN);
	CHECK(logged("Synchronize failed"));
	CHECK(life->task != NULL && svid_of("a") != NULL);
}

LIFE_TEST(an_agent_that_gives_up_its_identity_logs_the_cause_and_the_remedy)
{
	static const struct {
		Pb__PermissionDeniedDetails__Reason reason;
		const char *cause;
	} rows[] = {
		{ PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_EXPIRED, "has expired" },
		{ PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED, "was evicted" },
		{ PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE, "another copy" },
		{ PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_BANNED, "has banned" },
		{ PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_MUST_REATTEST, "denied" },
	};
	const char *token = server.token;

	for (size_t i = 0; i < LENGTH(rows); i++) {
		start("");
		server.token = "another"; /* so a return is refused */
		deny(rows[i].reason);
		pass(SYNC_S);
		server.token = token;
		CHECK_HAS(exit_reason.text, rows[i].cause);
		CHECK(logged(rows[i].cause));
	}
	CHECK(logged("enroll this machine again") && logged("ask the servers' administrator"));
	start("");
	server.token = "another";
	pass(server.agent_ttl_s);
	CHECK_HAS(exit_reason.text, "enroll this machine again");
}

LIFE_TEST(an_agent_whose_svids_are_all_refused_is_not_ready)
{
	server.refused_entry = "a";
	start("");
	CHECK_ERROR(agent_check_ready(&agent, &err), CODE_UNAVAILABLE, "no valid workload SVID");
	add_entry("b");
	pass(SYNC_S);
	CHECK_CODE(agent_check_ready(&agent, &err), CODE_OK);
}
