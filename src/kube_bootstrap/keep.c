/* SPDX-License-Identifier: Apache-2.0 */
/* While a node runs: its row in the roll stays true. The leader removes members whose pods are gone for good: who scales a StatefulSet down
 * says nothing to us. And a node that hears nobody looks whether anybody else has the cluster's state at all. */
#include "kube_bootstrap/pod_inside.h"
#include "kube_bootstrap/zone.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/task.h"
#include "raft/node.h"

#include <stdlib.h>
#include <string.h>

enum {
	EVERY_MS = 3000,
	SILENCE_MS = 3000, /* without a leader, until a node asks whether it is the last one */
	ASK_MS = 5000,
	REMOVE_MS = 15 * 1000,
	MEMBERS = 64
};

struct gone { /* a member whose pod is not there */
	uint64_t member;
	int64_t since_ms;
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
		if (cluster->members[i].self && cluster->members[i].n_pins > 0)
			return &cluster->members[i];
	return NULL;
}

/* There is one cluster: who is in another than the roll says has a state from before a loss, or one that somebody has restored. */
static void check_cluster(const struct pod *pod, const struct roll *roll, const struct replica_cluster *cluster)
{
	const struct config_kubernetes *config = pod->config->cluster.kubernetes;

	if (roll->cluster.id[0] == '\0')
		return;
	if (strcmp(roll->cluster.id, cluster->cluster_id) != 0)
		log_fatal("The ConfigMap and this node's data belong to different clusters; to keep this node's data, "
			  "clear the ConfigMap's data; otherwise empty this node's data directory",
			  KV("config_map", config->object), KV("cluster_id", roll->cluster.id),
			  KV("own_cluster_id", cluster->cluster_id));
	if (roll->cluster.epoch > cluster->epoch)
		end_left_behind(pod);
}

static enum code write_row(const struct pod *pod, const struct roll *roll, const struct replica_cluster *cluster, struct err *err)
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
	if (now != NULL && strcmp(now->node_id, row.node_id) != 0)
		return CODE_OK; /* a newer pod of this name; the others will tell this one that it is removed */
	if (now != NULL && now->state == ROLL_HELD && pin_equal(&now->pin, &row.pin) && strcmp(now->address, row.address) == 0 &&
	    roll->cluster.epoch >= cluster->epoch)
		return CODE_OK;
	return roll_write(&pod->roll, roll, &(struct roll_cluster){ cluster->cluster_id, cluster->epoch }, &row, err);
}

/* --- the last one with the state --- */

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

static void end_as_last(const struct pod *pod)
{
	struct err err = { 0 };

	if (settle_mark(pod->data_dir, &err) != CODE_OK)
		log_error("Failed to mark the data directory for recovery", KV("subsystem_name", "raft"),
			  KV("error", err.text));
	else
		log_fatal("All other members have lost their data; exiting to continue without them at the next start",
			  KV("subsystem_name", "raft"));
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
		end_as_last(pod);
}

/* --- members without pods: the leader's --- */

static struct gone *gone_of(struct pod *pod, uint64_t member)
{
	struct gone *free_one = NULL;

	for (size_t i = 0; i < MEMBERS; i++) {
		if (pod->gone[i].member == member)
			return &pod->gone[i];
		if (pod->gone[i].member == 0 && free_one == NULL)
			free_one = &pod->gone[i];
	}
	return free_one;
}

static bool has_pod(const struct pod *pod, const char *name, struct arena *arena)
{
	struct kube_asking asking = { .fetcher = pod->roll.fetcher, .arena = arena, .deadline_ms = clock_mono_ms() + ASK_MS };
	struct kube_pod found;
	struct kube *kube;

	if (kube_find(pod->config->cluster.kubernetes->kube_config_file, arena, &kube, NULL) != CODE_OK)
		return true;
	asking.kube = kube;
	return kube_get_pod(&asking, pod->roll.namespace, name, &found, NULL) == CODE_OK || asking.status != 404;
}

/* Other pods change the ConfigMap too. If a new pod of the same name has written the row meanwhile, the row stays. */
static enum code delete_row(struct pod *pod, const struct roll *roll, const struct replica_member *member,
			    struct arena *arena, struct err *err)
{
	enum { ATTEMPTS = 10 };
	struct roll current = *roll;

	for (int attempt = 1;; attempt++) {
		const struct roll_row *row = roll_find(&current, member->name);
		enum code rc;

		if (row == NULL || (attempt > 1 && strcmp(row->node_id, member->node_id) != 0))
			return CODE_OK;
		rc = roll_strike(&pod->roll, &current, member->name, err);
		if (rc != CODE_ABORTED || attempt == ATTEMPTS)
			return rc;
		TRY(roll_read(&pod->roll, arena, &current, err));
	}
}

static void remove_gone(struct pod *pod, const struct roll *roll, const struct replica_member *member, struct arena *arena)
{
	const int64_t after_ms = pod->config->cluster.kubernetes->remove_after_s * 1000;
	struct gone *gone = gone_of(pod, member->id);
	struct err err = { 0 };

	if (after_ms == 0 || gone == NULL)
		return;
	if (member->self || member->up || member->removed || has_pod(pod, member->name, arena)) {
		if (gone->member == member->id)
			gone->member = 0;
		return;
	}
	if (gone->member == 0)
		*gone = (struct gone){ member->id, clock_mono_ms() };
	if (clock_mono_ms() - gone->since_ms < after_ms)
		return;
	gone->since_ms = clock_mono_ms(); /* not again at once, if it is refused */
	if (replica_remove(atomic_load(&pod->replica), member->name, clock_mono_ms() + REMOVE_MS, &err) != CODE_OK) {
		log_warn("Failed to remove a member whose pod no longer exists", KV("subsystem_name", "raft"),
			 KV("member", member->name), KV("error", err.text));
		return;
	}
	log_info("Removed a member whose pod no longer exists", KV("subsystem_name", "raft"),
		 KV("member", member->name));
	if (delete_row(pod, roll, member, arena, &err) != CODE_OK)
		log_debug("Failed to delete the removed member from the ConfigMap", KV("subsystem_name", "raft"),
			  KV("error", err.text));
}

/* --- each few seconds --- */

static enum code look(struct pod *pod, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica *replica = atomic_load(&pod->replica);
	struct replica_cluster cluster;
	struct replica_view view;
	struct roll roll;

	if (replica == NULL && atomic_load(&pod->joining) == 0)
		return CODE_OK;
	TRY(roll_read(&pod->roll, arena, &roll, err));
	if (replica == NULL) {
		watch_join(pod, &roll);
		return CODE_OK;
	}
	TRY(replica_cluster(replica, arena, &cluster, err));
	check_cluster(pod, &roll, &cluster);
	if (!pod->zone_known)
		pod->zone_known = pod_find_zone(pod, replica);
	if (hears_nobody(replica) && others_are_lost(&roll, &cluster))
		end_as_last(pod);
	TRY(write_row(pod, &roll, &cluster, err));
	replica_view(replica, &view);
	for (size_t i = 0; view.is_leader && view.ready && i < cluster.n; i++)
		remove_gone(pod, &roll, &cluster.members[i], arena);
	return CODE_OK;
}

void pod_keep(void *arg)
{
	struct pod *pod = arg;
	bool told = false;

	pod->gone = xcalloc(MEMBERS, sizeof *pod->gone);
	while (task_sleep(EVERY_MS) == CODE_OK) {
		struct err err = { 0 };
		enum code rc = look(pod, &err);

		if (rc != CODE_OK && rc != CODE_ABORTED && rc != CODE_CANCELLED && !told)
			log_warn("Failed to sync the cluster's ConfigMap", KV("subsystem_name", "raft"),
				 KV("error", err.text));
		told = rc != CODE_OK;
	}
	free(pod->gone);
	pod->gone = NULL;
}
