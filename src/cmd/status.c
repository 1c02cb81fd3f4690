/* SPDX-License-Identifier: Apache-2.0 */
/* `status`: how a server is, at a glance. Of a member that is `cluster status`; a single server says what it holds. */
#include "cmd/commands.h"
#include "cmd/print.h"

#include "agent.pb-c.h"
#include "bundle.pb-c.h"
#include "entry.pb-c.h"

#include <jansson.h>

#define SPIRE "/spire.api.server."
static const struct rpc bundle_rpc = { SPIRE "bundle.v1.Bundle/GetBundle", &pb__bundle__descriptor },
			entries_rpc = { SPIRE "entry.v1.Entry/CountEntries", &pb__count_entries_response__descriptor },
			agents_rpc = { SPIRE "agent.v1.Agent/CountAgents", &pb__count_agents_response__descriptor };

struct status_options {
	struct cli_flags cli;
};

static enum code show_single(struct cli *cli, struct err *err)
{
	Pb__GetBundleRequest get_bundle = PB__GET_BUNDLE_REQUEST__INIT;
	Pb__CountEntriesRequest count_entries = PB__COUNT_ENTRIES_REQUEST__INIT;
	Pb__CountAgentsRequest count_agents = PB__COUNT_AGENTS_REQUEST__INIT;
	Pb__CountEntriesResponse *entries;
	Pb__CountAgentsResponse *agents;
	Pb__Bundle *bundle;

	TRY(cli_call(cli, &bundle_rpc, &get_bundle, &bundle, err));
	TRY(cli_call(cli, &entries_rpc, &count_entries, &entries, err));
	TRY(cli_call(cli, &agents_rpc, &count_agents, &agents, err));
	if (cli_json(cli)) {
		print_object(stdout, json_pack("{s:s, s:s, s:i, s:i}", "cluster_id", "", "trust_domain", bundle->trust_domain, "entries",
					       entries->count, "agents", agents->count));
		return CODE_OK;
	}
	printf("Cluster          : none, a single server\n");
	printf("Trust domain     : %s\n", printable(bundle->trust_domain));
	printf("Entries          : %d\n", entries->count);
	printf("Agents           : %d\n", agents->count);
	return CODE_OK;
}

static enum code run_status(struct cli *cli, const void *options, struct err *err)
{
	enum code rc = cmd_cluster_status.run(cli, options, err);

	return rc == CODE_FAILED_PRECONDITION || rc == CODE_UNIMPLEMENTED ? show_single(cli, err) : rc;
}

static const struct flag status_flags[] = { CLI_FLAGS(struct status_options), FLAG_END };
const struct cli_command cmd_status = { { "status", status_flags }, sizeof(struct status_options), run_status };
