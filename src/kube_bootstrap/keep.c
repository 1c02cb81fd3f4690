/* SPDX-License-Identifier: Apache-2.0 */
/* The periodic work of a running pod. It keeps its row in the ConfigMap up to date. The leader removes members whose
 * pods are gone. A node without a leader checks whether it holds the only remaining data. */
#include "base/job.h"
#include "kube_bootstrap/pod_inside.h"
#include "kube_bootstrap/scale_down.h"
#include "kube_bootstrap/zone.h"

#include "availability/availability.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/log.h"
#include "base/task.h"
#include "raft/node.h"

#include <string.h>

enum {
	EVERY_MS = 3000,
	SILENCE_MS = 3000, /* without a leader, until a node asks whether it is the last one */
	ASK_MS = 5000,
};

/* The others went on from a state in which this node is no member. */
static void end_left_behind(const struct pod *pod)
{
	static const char why[] = "the cluster was recovered without this node";
	struct err err = { 0 };

	if (node_retire(arena_printf(pod->arena, "%s/node", pod->data_dir), why, &err) != CODE_OK)
		log_error("Failed to mark the data directory as obsolete", KV("subsystem_name", "raft"),
			  KV("error", err.text));
	else
		log_fatal("Exiting to rejoin the cluster with an empty data directory", KV("subsystem_name", "raft"),
			  KV("reason", why));
}

/* --- the own row --- */

static const struct replica_member *self_of(const struct replica_cluster *cluster)
{
	for (size_t i = 0; i < cluster->n; i++)
		if (cluster->members[i].self && !cluster->members[i].removed && cluster->members[i].n_pins > 0)
			return &cluster->members[i];
	return NULL;
}

/* True until a restored node has written its row for the first time. */
static bool has_reservation(const struct pod *pod, const struct roll *roll)
{
	const char *name = roll_reserved_for(roll);

	return name != NULL && strcmp(name, pod->config->cluster.name) == 0;
}

/* There is one cluster. A member of another one than the ConfigMap names has old or restored data. */
static void check_cluster(const struct pod *pod, const struct roll *roll, const struct replica_cluster *cluster)
{
	const struct config_kubernetes *config = pod->config->cluster.kubernetes;

	if (roll->cluster.id[0] == '\0' || has_reservation(pod, roll))
		return;
	if (strcmp(roll->cluster.id, cluster->cluster_id) != 0)
		log_fatal("The ConfigMap and this node's data belong to different clusters; to keep this node's data, "
			  "clear the ConfigMap's data; otherwise replace this pod's claim",
			  KV("config_map", config->object), KV("cluster_id", roll->cluster.id),
			  KV("own_cluster_id", cluster->cluster_id));
	if (roll->cluster.epoch > cluster->epoch)
		end_left_behind(pod);
}

static enum code write_row(const struct pod *pod, const struct roll *roll, const struct replica_cluster *cluster,
			   struct err *err)
{
	const struct replica_member *self = self_of(cluster);
	const struct roll_row *now = roll_find(roll, pod->config->cluster.name);
	struct roll_row row;

	if (self == NULL)
		return CODE_OK; /* it has only just been founded */
	row = (struct roll_row){ .name = pod->config->cluster.name,
				 .address = pod->config->cluster.advertise,
				 .node_id = pod->node_id,
				 .pin = self->pins[0],
				 .state = ROLL_HELD };
	if (now != NULL && strcmp(now->node_id, row.node_id) != 0 && !has_reservation(pod, roll))
		return CODE_OK; /* a newer pod of this name; the others will tell this one that it is removed */
	if (now != NULL && now->state == ROLL_HELD && pin_equal(&now->pin, &row.pin) &&
	    strcmp(now->address, row.address) == 0 && roll->cluster.epoch >= cluster->epoch)
		return CODE_OK;
	return roll_write(&pod->roll, roll, &(struct roll_cluster){ cluster->cluster_id, cluster->epoch }, &row, err);
}

/* --- the last one with the state --- */

#define OTHERS_LOST "All other members have lost their data; exiting to continue without them at the next start"
#define SCALED_TO_ONE "The StatefulSet was scaled down to this pod; exiting to continue alone at the next start"

/* Every other voter has written that it has nothing, from another data directory than the member's. */
static bool others_are_lost(const struct roll *roll, const struct replica_cluster *cluster)
{
	size_t lost = 0;

	for (size_t i = 0; i < cluster->n; i++) {
		const struct replica_member *member = &cluster->members[i];
		const struct roll_row *row = roll_find(roll, member->name);

		if (member->self && member->spare && !member->voter)
			return false; /* a restart would set this last copy aside; `cluster recover` can use it */
		if (member->self || !member->voter)
			continue;
		if (row == NULL || row->state != ROLL_NONE || strcmp(row->node_id, member->node_id) == 0)
			return false;
		lost++;
	}
	return lost > 0;
}

static bool hears_nobody(struct replica *replica)
{
	struct replica_view view;

	replica_view(replica, &view);
	return !view.is_leader && !view.hears_leader && clock_mono_ms() - view.leader_heard_ms > SILENCE_MS;
}

static void end_as_last(const struct pod *pod, const char *message)
{
	struct err err = { 0 };

	if (settle_mark(pod->data_dir, &err) != CODE_OK)
		log_error("Failed to mark the data directory for recovery", KV("subsystem_name", "raft"),
			  KV("error", err.text));
	else
		log_fatal(message, KV("subsystem_name", "raft"));
}

/* A join waits for a founder that never comes back; others may wait for the same. */
static void watch_join(const struct pod *pod, const struct roll *roll)
{
	uint64_t epoch = atomic_load(&pod->joining);

	if (epoch == 0) /* the join has completed while the ConfigMap was being read */
		return;
	if (roll->cluster.epoch > epoch)
		end_left_behind(pod);
	if (roll->n > 1 && roll_others(roll, pod->config->cluster.name) != ROLL_HELD)
		end_as_last(pod, OTHERS_LOST);
}

/* --- the leader's work --- */

static void remove_members(struct pod *pod, const struct replica_cluster *cluster)
{
	struct statefulset set = { STATEFULSET_UNKNOWN };
	bool all_up = true;

	for (size_t i = 0; i < cluster->n; i++)
		all_up &= cluster->members[i].up || cluster->members[i].removed;
	if (!all_up)
		statefulset_read(pod, clock_mono_ms() + ASK_MS, &set);
	scale_down_remove_members(pod, cluster, &set, INT64_MAX);
}

/* After a conflict with another pod's change, the next round continues. */
static enum code delete_obsolete_rows(struct pod *pod, struct roll roll, const struct replica_cluster *cluster,
				      struct arena *arena, struct err *err)
{
	for (size_t i = 0; i < cluster->n; i++) {
		const struct roll_row *row = roll_find(&roll, cluster->members[i].name);

		if (row == NULL || !scale_down_row_is_obsolete(cluster, row))
			continue;
		TRY(roll_strike(&pod->roll, &roll, row->name, err));
		TRY(roll_read(&pod->roll, arena, &roll, err));
	}
	return CODE_OK;
}

/* --- readiness --- */

/* A restarted node may sign without a leader, which makes it ready. That is needed only if the other pods cannot serve
 * either. The requirement is never restored, so pods without a leader cannot make each other's readiness flap. */
static void check_readiness(struct pod *pod, struct replica *replica, struct arena *arena)
{
	struct availability *availability = atomic_load(&pod->availability);
	int64_t deadline_ms = clock_mono_ms() + ASK_MS;
	struct replica_cluster cluster;
	unsigned ready = 0;

	if (availability == NULL || !availability_awaits_leader(availability) ||
	    replica_cluster(replica, arena, &cluster, NULL) != CODE_OK)
		return;
	for (size_t i = 0; i < cluster.n; i++) {
		const struct replica_member *member = &cluster.members[i];

		if (member->voter && !member->self)
			ready += statefulset_pod_state(pod, member->name, deadline_ms) == POD_READY;
	}
	if (ready <= cluster.voters / 2)
		availability_require_leader(availability, false);
}

/* --- each few seconds --- */

/* A stopping pod may get no answer from the API server, and then needs the grace period from here. */
static void learn_about_pod(struct pod *pod, struct replica *replica)
{
	pod->zone_known = pod_find_zone(pod, replica);
	statefulset_read(pod, clock_mono_ms() + ASK_MS, &(struct statefulset){ STATEFULSET_UNKNOWN });
}

static enum code look(struct pod *pod, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica *replica = atomic_load(&pod->replica);
	struct replica_cluster cluster;
	struct roll roll;

	if (replica == NULL && atomic_load(&pod->joining) == 0)
		return CODE_OK;
	if (replica != NULL)
		check_readiness(pod, replica, arena);
	TRY(roll_read(&pod->roll, arena, &roll, err));
	if (replica == NULL) {
		watch_join(pod, &roll);
		return CODE_OK;
	}
	TRY(replica_cluster(replica, arena, &cluster, err));
	check_cluster(pod, &roll, &cluster);
	if (!pod->zone_known)
		learn_about_pod(pod, replica);
	if (hears_nobody(replica) && others_are_lost(&roll, &cluster))
		end_as_last(pod, OTHERS_LOST);
	if (scale_down_left_alone(pod, &cluster, &roll) && hears_nobody(replica) && pod->stop_began_ms == 0)
		end_as_last(pod, SCALED_TO_ONE);
	if (!replica_is_removed(replica))
		TRY(write_row(pod, &roll, &cluster, err));
	if (!replica_leads(replica))
		return CODE_OK;
	remove_members(pod, &cluster);
	return delete_obsolete_rows(pod, roll, &cluster, arena, err);
}

static enum code sync_config_map(void *pod, struct err *err)
{
	enum code rc = look(pod, err);

	return rc == CODE_ABORTED ? CODE_OK : rc; /* another pod has written first */
}

void pod_keep(struct pod *pod)
{
	job_start(pod->loop, &(struct job_plan){ PROBLEM_KUBERNETES_FAILING, "the cluster's ConfigMap", sync_config_map,
						 pod, fault_number("pod.every_ms", EVERY_MS), .waits_first = true,
						 .message = "Failed to sync the cluster's ConfigMap",
						 .fields = { KV("subsystem_name", "raft") } });
}
