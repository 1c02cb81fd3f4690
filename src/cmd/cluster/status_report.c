/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the status. Only the first call must succeed. The server audits none of the calls, so that -watch does not
 * fill its audit log. */
#include "cmd/cluster/status_report.h"

#include "base/clock.h"
#include "cli/client.h"
#include "cmd/agent_contacts.h"

static enum code collect(struct cli *cli, bool allow_single, struct status_report *out, struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	Pb__AgentContacts *contacts;
	struct err ignored = { 0 };
	Pb__ClusterStatus *status;
	enum code rc;

	request.allow_single = allow_single;
	request.with_verdict = true;
	rc = cli_call(cli, RPC(Status, &request, &status), err);
	if (rc == CODE_DEADLINE_EXCEEDED && cli->call == NULL)
		return err_set(err, rc,
			       "the server did not answer in time. Its process may be stopped, or its disk may hang. "
			       "In a cluster, run the command on another node");
	TRY(rc);
	if (cluster_health_of(status) == 0)
		return client_unsupported(err);
	rc = agent_contacts_count(cli, &contacts, &ignored);
	*out = (struct status_report){ status, rc == CODE_OK ? contacts : NULL, clock_wall_s(),
				       .hides_contacts = rc == CODE_PERMISSION_DENIED };
	return CODE_OK;
}

enum code status_report_collect(struct cli *cli, struct status_report *out, struct err *err)
{
	return collect(cli, true, out, err);
}

enum code status_report_collect_cluster(struct cli *cli, struct status_report *out, struct err *err)
{
	return collect(cli, false, out, err);
}

void status_report_add_broken(struct cli *cli, bool accepts_old, struct status_report *report)
{
	Pb__BrokenEntriesRequest request = PB__BROKEN_ENTRIES_REQUEST__INIT;

	request.accepts_old = accepts_old;
	cli_call(cli, RPC(BrokenEntries, &request, &report->broken), &(struct err){ 0 });
}

const char *status_ca_state(const Pb__NodeCa *ca, int64_t now_s)
{
	if (ca->authority_id[0] == '\0')
		return "pending";
	return ca->expires_at <= now_s ? "expired" : "active";
}
