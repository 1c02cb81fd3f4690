/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.ChangeCounts. It also works on a single server, and without a leader. */
#include "api/handlers/svc.h"
#include "store/changes.h"

#include "changes.pb-c.h"

enum code cluster_change_counts(struct call *call __attribute__((unused)), const void *request __attribute__((unused)),
				void *reply)
{
	Pb__ChangeCounts *out = reply;

	out->entries = changes_count(PART_ENTRIES);
	out->agents = changes_count(PART_AGENTS);
	out->trust = changes_count(PART_TRUST);
	return CODE_OK;
}
