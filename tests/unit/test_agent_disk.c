/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's identity survives a disk that fails or hangs. A real server accepts only the SVID that the agent has used
 * last, so a restart must load that SVID. */
#include "agent/sync/one_shot.h"
#include "base/fault.h"

#include "lib/agent_server.h"

enum { TTL_S = 1000, DUE_S = 560, URGENT_S = 760 };

/* A directory in the place of a temporary file makes each write of that file fail. */
static const char *const obstacles[] = { "keys/keys.json.tmp", "data/agent-data.json.tmp" };

static void break_disk(size_t i)
{
	CHECK_CODE(file_make_folders(path_of(obstacles[i]), 0700, &err), CODE_OK);
}

static void repair_disk(size_t i)
{
	CHECK_NUM(rmdir(path_of(obstacles[i])), 0);
}

static void await_stored(void)
{
	mono_ms += SYNC_S * 1000;
	AWAIT(agent.persist.since_ms == 0);
	pass(SYNC_S);
}

static void start_new_agent(void)
{
	close_agent();
	unlink(path_of("data/agent-data.json"));
	server.n_attestations = server.n_renewals = 0;
	server.agent_ttl_s = TTL_S;
	start("");
}

/* Reads the files as a restart after kill -9 would. */
static bool stores_the_svid_in_use(void)
{
	struct stored_identity stored = agent_stored_identity(path_of("data"), path_of("keys/keys.json"), arena);

	return stored.spiffe_id != NULL && stored.expires_s == agent.own.not_after_s &&
	       same_bytes(server.client_cert, agent.own.chain[0]);
}

LIFE_TEST(a_renewal_waits_for_the_disk)
{
	for (size_t i = 0; i < LENGTH(obstacles); i++) {
		start_new_agent();
		break_disk(i);
		pass(DUE_S);
		add_entry(obstacles[i]);
		pass(SYNC_S);
		pass(SYNC_S);
		CHECK(stores_the_svid_in_use() && svid_of(obstacles[i]) != NULL);
		CHECK_NUM(server.n_renewals, 1);
		CHECK_ERROR(agent_check_disk(&agent, &err), CODE_UNAVAILABLE, obstacles[i]);
		CHECK_CODE(agent_check_ready(&agent, &err), CODE_OK);
		repair_disk(i);
		await_stored();
		CHECK(stores_the_svid_in_use() && agent.own.not_after_s > now_s + TTL_S / 2);
	}
	CHECK(logged("Could not store SVID") && logged("stored again"));
}

LIFE_TEST(an_urgent_renewal_is_stored_by_a_retry_or_at_shutdown)
{
	for (size_t i = 0; i < 2 * LENGTH(obstacles); i++) {
		start_new_agent();
		break_disk(i / 2);
		pass(DUE_S);
		pass(URGENT_S - DUE_S);
		CHECK_NUM(agent.own.not_after_s, now_s + TTL_S);
		pass(DUE_S); /* the stored key still allows a return, so the next renewal waits too */
		CHECK_NUM(agent.own.not_after_s, now_s + TTL_S - DUE_S);
		pass(URGENT_S - DUE_S);
		CHECK_NUM(agent.own.not_after_s, now_s + TTL_S);
		repair_disk(i / 2);
		if (i % 2 == 0)
			await_stored();
		else
			start("");
		CHECK(stores_the_svid_in_use());
		CHECK_NUM(server.n_attestations, 1);
	}
}

LIFE_TEST(a_forced_rotation_does_not_wait_for_the_disk)
{
	start_new_agent();
	break_disk(0);
	activate(new_ca("two"));
	add_to_bundle(server.bundle, server.ca)->x509_authorities[0]->tainted = true;
	pass(SYNC_S);
	CHECK(is_signed_by(server.client_cert, server.ca));
	repair_disk(0);
	await_stored();
	CHECK(stores_the_svid_in_use());
}

LIFE_TEST(a_reattestation_does_not_wait_for_the_disk)
{
	server.reattestable = true;
	start_new_agent();
	break_disk(1);
	pass(DUE_S);
	CHECK_NUM(server.n_attestations, 2);
	repair_disk(1);
	await_stored();
	CHECK(stores_the_svid_in_use());
}

LIFE_TEST(a_new_bundle_is_stored_by_a_retry)
{
	start_new_agent();
	break_disk(1);
	add_to_bundle(server.bundle, new_ca("two"));
	pass(SYNC_S);
	CHECK(logged("Could not store bundle"));
	repair_disk(1);
	await_stored();
	CHECK_CODE(open_agent(INSECURE, plugins_with_disk_keys()), CODE_OK);
	CHECK_NUM(agent.trusted->n_x509_authorities, 2);
}

LIFE_TEST(a_join_token_is_not_spent_while_a_file_cannot_be_written)
{
	for (size_t i = 0; i < LENGTH(obstacles); i++) {
		break_disk(i);
		start_new_agent();
		CHECK(life->task == NULL && server.n_attestations == 0);
		CHECK_HAS(exit_reason.text, "failed to store the agent's private key");
		repair_disk(i);
	}
}

LIFE_TEST(a_first_svid_is_stored_by_a_retry)
{
	fault_arm("agent.sync", 2); /* the first write is the probe */
	start_new_agent();
	CHECK(fault_fired());
	await_stored();
	CHECK(stores_the_svid_in_use());
}

LIFE_TEST(a_failed_attestation_keeps_an_svid_whose_key_is_missing)
{
	const char *data;

	start_new_agent();
	data = read_text("data/agent-data.json");
	CHECK_NUM(unlink(path_of("keys/keys.json")), 0);
	server.token = "another";
	start("");
	AWAIT(life->task == NULL);
	CHECK_STR(read_text("data/agent-data.json"), data);
}

LIFE_TEST(vanished_directories_are_created_again)
{
	start_new_agent();
	CHECK_NUM(rename(path_of("keys"), path_of("old keys")), 0);
	CHECK_NUM(rename(path_of("data"), path_of("old data")), 0);
	pass(DUE_S);
	CHECK(server.n_renewals == 1 && stores_the_svid_in_use());
}
