/* SPDX-License-Identifier: Apache-2.0 */
/* When the records of agents that cannot attest again may be pruned. */
#include "server/prune.c"

#include "lib/harness.h"
#include "lib/test.h"
#include "raft/replica_inside.h"
#include "store/state.h"

static enum code raise_epoch(struct store *store, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	return query_first(store->db, SQL_CLUSTER_SET, CELLS(TEXT("restored"), INT(2)), &q, &row, err);
}

TEST(a_restored_server_keeps_tofu_agents_for_agent_ttl)
{
	struct harness *h = harness_open();
	int64_t before_ms = clock_mono_ms();
	struct err err = { 0 };

	CHECK(h->server->config->agent_ttl_s > 0);
	CHECK_NUM(tofu_from_ms(h->server), 0);
	CHECK_CODE(raise_epoch(h->server->replica->store, &err), CODE_OK);
	CHECK(tofu_from_ms(h->server) >= before_ms + h->server->config->agent_ttl_s * 1000);
	harness_close(h);
}
