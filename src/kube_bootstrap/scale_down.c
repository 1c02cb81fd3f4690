/* SPDX-License-Identifier: Apache-2.0 */
/* Only an answer of the API server shows that a pod is gone. A failed request restarts the waiting time. */
#include "kube_bootstrap/scale_down.h"

#include "base/clock.h"
#include "base/log.h"
#include "raft/leader_requests.h"
#include "store/author.h"

#include <string.h>

enum { ASK_MS = 5 * 1000, REMOVE_MS = 15 * 1000, WARN_EVERY_MS = 60 * 1000 };

enum code pod_remove_member(struct pod *pod, const char *name, const char *reason, int64_t timeout_ms, struct err *err)
{
	struct cluster_request request = { REQUEST_REMOVE, name, .author = AUTHOR_CLUSTER(reason) };

	return replica_request(atomic_load(&pod->replica), &request, clock_mono_ms() + timeout_ms, err);
}

/* The member's record, or else a free one; NULL if there is neither. */
static struct missing_pod *find_record(struct pod *pod, uint64_t member)
{
	struct missing_pod *unused = NULL;

	for (struct missing_pod *record = pod->missing; record < pod->missing + MISSING_PODS_MAX; record++) {
		if (record->member == member)
			return record;
		if (record->member == 0 && unused == NULL)
			unused = record;
	}
	return unused;
}

/* For how long the member's pod has been missing; -1 if it is not missing. */
static int64_t track_missing(struct pod *pod, uint64_t member, bool is_missing)
{
	struct missing_pod *record = find_record(pod, member);

	if (record == NULL)
		return -1;
	if (!is_missing) {
		record->member = 0;
		return -1;
	}
	if (record->member == 0)
		*record = (struct missing_pod){ member, clock_mono_ms() };
	return clock_mono_ms() - record->since_ms;
}

static bool is_gone(struct pod *pod, const struct replica_member *member, const struct statefulset *set,
		    int64_t missing_ms)
{
	const struct config_cluster *config = &pod->config->cluster;
	int64_t ordinal = statefulset_ordinal(config->name, member->name);
	int64_t after_ms = config->kubernetes->remove_after_s * 1000;
	enum pod_state state = POD_UNKNOWN;

	if (after_ms > 0 && !member->self && !member->up && !member->removed)
		state = statefulset_pod_state(pod, member->name, clock_mono_ms() + ASK_MS);
	if (ordinal >= 0 && missing_ms < after_ms)
		after_ms = missing_ms;
	if (track_missing(pod, member->id, state == POD_MISSING) >= after_ms)
		return true;
	/* A pod on a failed machine stays terminating until somebody deletes the Node. */
	return (state == POD_MISSING || state == POD_TERMINATING) && statefulset_excludes(set, ordinal);
}

void scale_down_remove_members(struct pod *pod, const struct replica_cluster *cluster, const struct statefulset *set,
			       int64_t missing_ms)
{
	for (size_t i = 0; i < cluster->n; i++) {
		const struct replica_member *member = &cluster->members[i];
		struct err err = { 0 };
		enum code rc;

		if (!is_gone(pod, member, set, missing_ms))
			continue;
		rc = pod_remove_member(pod, member->name, "the pod no longer exists", REMOVE_MS, &err);
		if (rc == CODE_OK)
			log_info("Removed a member whose pod no longer exists", KV("subsystem_name", "raft"),
				 KV("member", member->name));
		else if (rc != CODE_NOT_FOUND && rc != CODE_CANCELLED &&
			 log_is_due(&pod->removal_warned_ms, WARN_EVERY_MS))
			log_warn("Failed to remove a member whose pod no longer exists", KV("subsystem_name", "raft"),
				 KV("member", member->name), KV("error", err.text));
	}
}

bool scale_down_row_is_obsolete(const struct replica_cluster *cluster, const struct roll_row *row)
{
	bool removed = false;

	for (size_t i = 0; i < cluster->n; i++) {
		const struct replica_member *member = &cluster->members[i];

		if (strcmp(member->node_id, row->node_id) != 0)
			continue;
		if (!member->removed)
			return false;
		removed = true;
	}
	return removed;
}

/* NULL unless this node and exactly one other pod are the only members, and both vote. */
static const struct replica_member *only_partner(const struct replica_cluster *cluster)
{
	const struct replica_member *partner = NULL;

	for (size_t i = 0; i < cluster->n; i++) {
		const struct replica_member *member = &cluster->members[i];

		if (member->removed)
			continue;
		if (!member->voter || (!member->self && partner != NULL))
			return NULL;
		if (!member->self)
			partner = member;
	}
	if (cluster->voters != 2 || partner == NULL || statefulset_ordinal(cluster->name, partner->name) < 0)
		return NULL;
	return partner;
}

/* A third pod may have joined without this node's knowledge. The other two could then have made writes of their own. */
static bool has_third_pod(const struct replica_cluster *cluster, const struct roll *roll, const char *partner)
{
	for (const struct roll_row *row = roll->rows; row < roll->rows + roll->n; row++)
		if (row->state != ROLL_NONE && strcmp(row->name, cluster->name) != 0 &&
		    strcmp(row->name, partner) != 0 && !scale_down_row_is_obsolete(cluster, row))
			return true;
	return false;
}

bool scale_down_left_alone(struct pod *pod, const struct replica_cluster *cluster, const struct roll *roll)
{
	const struct replica_member *partner = only_partner(cluster);
	struct statefulset set = { STATEFULSET_UNKNOWN };
	enum pod_state own;

	if (partner == NULL || has_third_pod(cluster, roll, partner->name) || cluster->membership->changing)
		return false;
	if (!partner->up)
		statefulset_read(pod, clock_mono_ms() + ASK_MS, &set);
	if (!is_gone(pod, partner, &set, INT64_MAX))
		return false;
	if (set.state != STATEFULSET_UNKNOWN &&
	    !statefulset_excludes(&set, statefulset_ordinal(cluster->name, partner->name)))
		return false;
	own = statefulset_pod_state(pod, cluster->name, clock_mono_ms() + ASK_MS);
	return own == POD_READY || own == POD_UNREADY;
}
