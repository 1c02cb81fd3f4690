/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_STATUS_REPORT_H
#define CMD_CLUSTER_STATUS_REPORT_H

#include "api/status/cluster_decode.h"
#include "cli/cli.h"
#include "contacts.pb-c.h"
#include "entry_checks.pb-c.h"

/* What `status` reports. The functions print nothing, and call servers only through cli_call. */
struct status_report {
	/* With the verdict and the problems. A single server has no cluster ID and no members. `totals` is NULL if they
	 * are unknown. */
	Pb__ClusterStatus *status;
	const Pb__AgentContacts *contacts; /* only the counts; NULL: unknown */
	int64_t now_s;
	const Pb__EntryProblems *broken; /* NULL: unknown, or not requested */
	bool hides_contacts;             /* the caller's roles do */
};

/* For a member or a single server. The report lives in cli->replies if that is set, and otherwise in cli->arena. */
enum code status_report_collect(struct cli *cli, struct status_report *out, struct err *err);
/* The same, but a single server answers FAILED_PRECONDITION. */
enum code status_report_collect_cluster(struct cli *cli, struct status_report *out, struct err *err);
/* Adds the count of broken entries. A command that repeats the call accepts the server's last count. */
void status_report_add_broken(struct cli *cli, bool accepts_old, struct status_report *report);

static inline bool status_is_single(const Pb__ClusterStatus *status)
{
	return status->cluster_id[0] == '\0' && status->n_members == 0;
}

/* "active", "pending" (the node does not sign with a CA of its own yet) or "expired". */
const char *status_ca_state(const Pb__NodeCa *ca, int64_t now_s);

/* Append the object of `status -output json` (docs/design/peers.md "Status as JSON"), or only its members. */
void status_report_put_json(struct buf *out, const struct status_report *report);
void status_report_put_json_members(struct buf *out, const struct status_report *report);

#endif
