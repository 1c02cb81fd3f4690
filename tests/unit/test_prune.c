/* SPDX-License-Identifier: Apache-2.0 */
/* When the records of agents that cannot attest again may be pruned. */
#include "server/prune.c"

#include "lib/harness.h"
#include "lib/test.h"
#include "raft/replica_inside.h"
#include "store/state.h"

static void attest(struct harness *h, const char *id, bool can_reattest)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__AgentAttest what = PB__AGENT_ATTEST__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;

	svid.serial = "1";
	what.id = id;
	what.attestation_type = "test";
	what.can_reattest = can_reattest;
	what.svid = &svid;
	command.format = 1;
	command.kind_case = PB__COMMAND__KIND_AGENT_ATTEST;
	command.agent_attest = &what;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
}

/* The epoch is not raised here. A cluster that is restored from a single server's backup has the first epoch too. */
TEST(a_restored_server_keeps_tofu_agents_for_agent_ttl)
{
	struct harness *h = harness_open();
	int64_t ttl_ms = h->server->config->agent_ttl_s * 1000;
	struct err err = { 0 };
	uint64_t n;

	attest(h, "spiffe://example.org/spire/agent/test/tofu", false);
	attest(h, "spiffe://example.org/spire/agent/test/other", true);
	CHECK(may_prune_tofu(h->server, 0));
	CHECK_CODE(agents_bring_back(h->server->replica->store, &n, &err), CODE_OK);
	CHECK(!may_prune_tofu(h->server, ttl_ms - 1));
	CHECK(may_prune_tofu(h->server, ttl_ms));
	attest(h, "spiffe://example.org/spire/agent/test/tofu", true);
	CHECK(may_prune_tofu(h->server, 0));
	harness_close(h);
}
