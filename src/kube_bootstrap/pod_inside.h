/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_BOOTSTRAP_POD_INSIDE_H
#define KUBE_BOOTSTRAP_POD_INSIDE_H

#include "base/list.h"
#include "base/loop.h"
#include "kube/kube_objects.h"
#include "kube_bootstrap/pod.h"
#include "kube_bootstrap/roll.h"

#include <pthread.h>
#include <stdatomic.h>

#define MEMBERS_AUDIENCE NAME "-members" /* of the pods' projected tokens */

enum { MISSING_PODS_MAX = 64 };

struct missing_pod {
	uint64_t member; /* 0: the record is free */
	int64_t since_ms;
};

struct pod {
	const struct config *config;
	const char *data_dir, *node_id;
	struct arena *arena;
	struct roll_place roll;
	struct loop *loop; /* everything of this room runs here, but for what blocks a start */
	struct replica *_Atomic replica; /* NULL: it has not started yet */
	_Atomic uint64_t joining;        /* of replica_options */
	char waits_for[ERR_TEXT_MAX];    /* of pod_say_waiting, before it has started */
	int64_t said_ms;
	bool zone_known;

	struct availability *_Atomic availability; /* NULL until pod_guard_readiness */
	_Atomic int64_t grace_s;                   /* the time from SIGTERM to SIGKILL */
	bool warned_of_permission;

	/* scale_down.c */
	struct missing_pod missing[MISSING_PODS_MAX];
	int64_t removal_warned_ms;

	/* stop.c */
	_Atomic int64_t stop_began_ms; /* 0: the node is not stopping */
	int64_t drain_end_ms;
	atomic_bool stop_decided, has_left;

	struct message begin, stop;

	pthread_mutex_t lock;
	bool closed;
	unsigned open; /* admissions under way */
};

/* enter.c: what a node without data is to do. From a thread without a loop; the text lives in the pod's arena. */
struct way {
	const char *cluster_id; /* it founds this one; NULL: */
	const char *join_token; /* it joins by this */
};
enum code pod_find_way(struct pod *pod, struct way *out, struct err *err);
void pod_say_waiting(struct pod *pod, const char *why); /* a WARN line when it is another reason, and each minute */

/* siblings.c: OK if every other pod of the StatefulSet has a row in the roll. From a task. */
enum code pod_check_siblings(struct pod *pod, const struct roll *roll, int64_t waited_ms, struct err *err);

void pod_keep(struct pod *pod); /* keep.c: starts a job */

void pod_follow_addresses(void *pod); /* addresses.c: likewise */

void pod_admit(void *pod, struct link_request *request); /* admit.c: a replica_rpc_fn */

enum code settle_mark(const char *data_dir, struct err *err); /* the next pod_settle judges what this directory is worth */

/* scale_down.c. In a task; `reason` is for the history. */
enum code pod_remove_member(struct pod *pod, const char *name, const char *reason, int64_t timeout_ms, struct err *err);

#endif
