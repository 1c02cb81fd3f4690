/* SPDX-License-Identifier: Apache-2.0 */
/* A terminating pod protects the quorum. The StatefulSet controller ignores the PodDisruptionBudget, and it deletes all
 * surplus pods of a scale-down at once. A task on the pod's loop follows stop_policy.h until this node may exit. */
#include "kube_bootstrap/scale_down.h"
#include "kube_bootstrap/stop_policy.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/file_later.h"
#include "base/log.h"
#include "base/rand.h"
#include "base/task.h"
#include "raft/departure.h"
#include "raft/leader_requests.h"
#include "raft/node.h"

enum {
	ROUND_MS = 250,        /* plus up to as much again at random, so that two pods do not retract in step */
	ASK_EVERY_MS = 1000,   /* the API server */
	ASK_MS = 2000,         /* for all of those requests together */
	CHANGE_MS = 5 * 1000,  /* for a request to the leader */
	MISSING_MS = 5 * 1000, /* a StatefulSet replaces a pod that it still wants much sooner */
	EXIT_MS = 5 * 1000,    /* of the grace period, reserved for the rest of the shutdown */
	AWAIT_MS = 50,
	LOG_EVERY_MS = 30 * 1000,
};

struct stop {
	struct pod *pod;
	struct replica *replica;
	struct statefulset set;
	uint64_t terminating[CONF_MAX]; /* IDs of the other members whose pods are being deleted */
	unsigned n_terminating;
	int64_t next_ask_ms, logged_ms;
	const char *logged_reason;
	struct err obstacle; /* why this node cannot leave */
};

/* --- the facts --- */

/* A pod is terminating before its member gets the signal and reports that it is stopping. */
static void ask_api_server(struct stop *stop, const struct replica_cluster *cluster)
{
	int64_t deadline_ms = clock_mono_ms() + ASK_MS;

	statefulset_read(stop->pod, deadline_ms, &stop->set);
	stop->n_terminating = 0;
	for (size_t i = 0; i < cluster->n && stop->n_terminating < CONF_MAX && clock_mono_ms() < deadline_ms; i++) {
		const struct replica_member *member = &cluster->members[i];

		if (!member->self && !member->removed && member->up && member->departure == DEPARTURE_NONE &&
		    statefulset_pod_state(stop->pod, member->name, deadline_ms) == POD_TERMINATING)
			stop->terminating[stop->n_terminating++] = member->id;
	}
	stop->next_ask_ms = clock_mono_ms() + ASK_EVERY_MS;
}

static struct stop_decision decide(struct stop *stop, const struct replica_cluster *cluster)
{
	const struct config_cluster *config = &stop->pod->config->cluster;
	int64_t own_ordinal = statefulset_ordinal(config->name, config->name);
	struct stop_cluster facts = { .membership = cluster->membership,
				      .self = membership_find(cluster->membership, cluster->self->id),
				      .set_known = stop->set.state != STATEFULSET_UNKNOWN,
				      .set_stopped = stop->set.state == STATEFULSET_STOPPED };

	for (const struct replica_member *member = cluster->members; member < cluster->members + cluster->n; member++) {
		int64_t ordinal = statefulset_ordinal(config->name, member->name);
		struct member_state *state;

		if (member->health_index < 0)
			continue;
		state = &cluster->membership->members[member->health_index];
		for (unsigned i = 0; member->departure == DEPARTURE_NONE && i < stop->n_terminating; i++)
			state->stopping |= stop->terminating[i] == member->id;
		if (state->stopping || member->departure != DEPARTURE_NONE)
			facts.terminating |= 1u << member->health_index;
		if (config->kubernetes->remove_after_s > 0 && statefulset_excludes(&stop->set, ordinal))
			facts.surplus |= 1u << member->health_index;
		if (ordinal > own_ordinal)
			facts.higher |= 1u << member->health_index;
	}
	stop->obstacle.text[0] = '\0';
	return stop_decide(&facts, &stop->obstacle);
}

/* --- leaving the cluster --- */

/* The voter that can lead and is the last to leave; NULL if there is none. */
static const char *successor(const struct stop *stop, const struct replica_cluster *cluster)
{
	const char *best = NULL;
	int64_t best_rank = INT64_MAX;

	EACH_MEMBER (member, cluster->membership) {
		int64_t ordinal = statefulset_ordinal(cluster->name, member->name);
		int64_t rank = ordinal + (statefulset_excludes(&stop->set, ordinal) ? INT32_MAX : 0);

		if (member->id != cluster->self->id && rank < best_rank &&
		    membership_accepts(cluster->membership,
				       (struct membership_request){ REQUEST_TRANSFER, member->id })) {
			best = member->name;
			best_rank = rank;
		}
	}
	return best;
}

static enum code leave(struct stop *stop, const struct replica_cluster *cluster, struct err *err)
{
	struct cluster_request transfer = { REQUEST_TRANSFER, successor(stop, cluster) };

	if (cluster->self->leader)
		TRY(replica_request(stop->replica, &transfer, clock_mono_ms() + CHANGE_MS, err));
	return pod_remove_member(stop->pod, cluster->name, "the StatefulSet was scaled down", CHANGE_MS, err);
}

/* After a later scale-up, the pod then joins at its first start, without being rejected first. */
static void retire(const struct stop *stop, struct arena *arena)
{
	log_info("This node has left the cluster", KV("subsystem_name", "raft"));
	stop->pod->has_left = true;
	node_retire_later(arena_printf(arena, "%s/node", stop->pod->data_dir),
			  "this node left the cluster when its pod was deleted");
	file_await_later();
}

/* --- the task --- */

static void log_wait(struct stop *stop, struct stop_decision decision)
{
	int64_t left_ms = stop->pod->stop_began_ms + stop->pod->grace_s * 1000 - EXIT_MS - clock_mono_ms();

	if (decision.reason != stop->logged_reason)
		stop->logged_ms = 0;
	stop->logged_reason = decision.reason;
	if (log_is_due(&stop->logged_ms, LOG_EVERY_MS))
		log_warn("Delaying the shutdown to protect the quorum", KV("subsystem_name", "raft"),
			 KV("reason", decision.reason),
			 KV("error", stop->obstacle.text[0] != '\0' ? stop->obstacle.text : NULL),
			 KV_NUM("seconds", left_ms / 1000));
}

/* True: this node may exit. */
static bool run_round(struct stop *stop)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_cluster cluster;
	struct stop_decision decision;
	struct err ignored = { 0 };

	if (clock_mono_ms() >= stop->next_ask_ms &&
	    replica_cluster(stop->replica, arena, &cluster, &ignored) == CODE_OK)
		ask_api_server(stop, &cluster);
	if (clock_mono_ms() < stop->pod->drain_end_ms ||
	    replica_survey(stop->replica, INT64_MAX, arena, &cluster, &ignored) != CODE_OK)
		return false;
	decision = decide(stop, &cluster);
	if (decision.step == STOP_ASK &&
	    departure_request(stop->replica, true, EXIT_MS, clock_mono_ms() + CHANGE_MS, &stop->obstacle) != CODE_OK)
		decision = (struct stop_decision){ STOP_WAIT, "the leader has not confirmed that this node may stop" };
	if (decision.step == STOP_EXIT || decision.step == STOP_ASK) {
		departure_announce(stop->replica, DEPARTURE_EXITING);
		log_info("This pod can stop", KV("subsystem_name", "raft"), KV("reason", decision.reason));
		return true;
	}
	if (decision.step == STOP_LEAVE &&
	    (leave(stop, &cluster, &stop->obstacle) == CODE_OK || replica_is_removed(stop->replica))) {
		retire(stop, arena);
		return true;
	}
	log_wait(stop, decision);
	/* The leader may be waiting for remove_after. */
	scale_down_remove_members(stop->pod, &cluster, &stop->set,
				  stop->set.state == STATEFULSET_UNKNOWN ? fault_number("pod.missing_ms", MISSING_MS)
									 : INT64_MAX);
	return false;
}

static void run_stop(void *arg)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct pod *pod = arg;
	struct stop stop = { .pod = pod, .replica = atomic_load(&pod->replica) };

	while (!pod->stop_decided && !run_round(&stop)) {
		if (replica_is_removed(stop.replica)) {
			retire(&stop, arena);
			break;
		}
		if (task_sleep(ROUND_MS + (int64_t)(ROUND_MS * rand_unit())) != CODE_OK)
			break;
	}
	pod->stop_decided = true;
}

static void spawn(struct message *message)
{
	struct pod *pod = LIST_ITEM(message, struct pod, stop);

	if (task_spawn(pod->loop, "protect the quorum", run_stop, pod) == NULL)
		pod->stop_decided = true;
}

void pod_begin_stop(struct pod *pod, int64_t drain_end_ms)
{
	if (pod == NULL)
		return;
	pod->drain_end_ms = drain_end_ms;
	pod->stop_began_ms = clock_mono_ms();
	pod->stop.deliver = spawn;
	loop_post(pod->loop, &pod->stop);
}

bool pod_await_stop(struct pod *pod, const bool *hurry)
{
	if (pod == NULL)
		return false;
	while (!pod->stop_decided && !*hurry) {
		if (clock_mono_ms() >= pod->stop_began_ms + pod->grace_s * 1000 - EXIT_MS) {
			log_warn("The pod's grace period is ending; stopping although the cluster may lose its quorum",
				 KV("subsystem_name", "raft"), KV_NUM("seconds", pod->grace_s));
			break;
		}
		if (task_sleep(AWAIT_MS) != CODE_OK)
			break;
	}
	pod->stop_decided = true;
	departure_announce(atomic_load(&pod->replica), DEPARTURE_EXITING);
	return pod->has_left;
}
