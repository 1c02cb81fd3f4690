/* SPDX-License-Identifier: Apache-2.0 */
/* Which records of agents may be pruned. */
#include "server/prune.c"

#include "lib/harness.h"
#include "lib/test.h"
#include "raft/replica_inside.h"
#include "store/record.h"
#include "store/state.h"

enum { EXPIRY_S = 1000, RESTORE_S = 50000 };

static void attest(struct harness *h, const char *id, bool can_reattest)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__AgentAttest what = PB__AGENT_ATTEST__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;

	svid.serial = "1";
	svid.not_after = EXPIRY_S;
	what.id = id;
	what.attestation_type = "test";
	what.can_reattest = can_reattest;
	what.svid = &svid;
	command.format = 1;
	command.kind_case = PB__COMMAND__KIND_AGENT_ATTEST;
	command.agent_attest = &what;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
}

static bool prunes(struct harness *h, int64_t before_s, bool tofu)
{
	Pb__AgentPrune what = PB__AGENT_PRUNE__INIT;
	struct err err = { 0 };

	what.before = before_s;
	what.tofu = tofu;
	CHECK_CODE(spare_agents(&(struct agent_pruning){ h->server, before_s, .command = &what }, &err), CODE_OK);
	return what.before > EXPIRY_S;
}

TEST(a_restored_agent_is_kept_for_agent_ttl)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct harness *h = harness_open();
	int64_t valid_until_s = RESTORE_S + h->server->config->agent_ttl_s;
	Pb__RestoreRecord restore = PB__RESTORE_RECORD__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct err err = { 0 };
	uint64_t n;

	attest(h, "spiffe://example.org/spire/agent/test/tofu", false);
	restore.restored_at = RESTORE_S;
	command.format = 1;
	command.kind_case = PB__COMMAND__KIND_JOURNAL_SET;
	command.journal_set = record_write(RECORD_OF_RESTORE, &restore, INT64_MAX, arena);
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
	CHECK(prunes(h, valid_until_s, true));
	CHECK_CODE(agents_bring_back(h->server->replica->store, &n, &err), CODE_OK);
	CHECK(!prunes(h, valid_until_s, true));
	CHECK(prunes(h, valid_until_s + 1, true));
	CHECK(prunes(h, valid_until_s, false)); /* that command does not cover the agent */
	attest(h, "spiffe://example.org/spire/agent/test/tofu", false);
	CHECK(prunes(h, valid_until_s, true));
	harness_close(h);
}

TEST(an_agent_can_have_a_later_svid_than_its_record_shows)
{
	const struct agent_validity validity = { RESTORE_S, 3600 };
	struct agent_record agent = { .serial = "1", .not_before = 400, .not_after = EXPIRY_S, .new_serial = "" };

	CHECK_NUM(agent_valid_until(&agent, &validity), EXPIRY_S);
	agent.new_serial = "2";
	agent.new_not_after = 1300;
	CHECK_NUM(agent_valid_until(&agent, &validity), 1300);
	agent.brought_back = true;
	CHECK_NUM(agent_valid_until(&agent, &validity), RESTORE_S + 3600);
	agent.not_after = agent.not_before + 7200;
	CHECK_NUM(agent_valid_until(&agent, &validity), RESTORE_S + 7200);
	agent.serial = agent.new_serial = "";
	CHECK_NUM(agent_valid_until(&agent, &validity), agent.not_after);
}
