/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REGISTRAR_INSIDE_H
#define REGISTRAR_INSIDE_H

#include "base/task.h"
#include "config/registrar.h"
#include "net/fetch.h"
#include "registrar/pods.h"
#include "registrar/registrar.h"

#include <pthread.h>

/* What registrar.c and keep.c share: all of it on the registrar's loop. */

enum { POD_UID_MAX = 64 };

#define AGENT_PATH "/spire/agent/k8s_psat/" /* followed by CLUSTER/NODE_UID */

struct registrar {
	struct server *server;
	const struct config_registrar *rules;
	struct loop *loop;
	struct reader *reader;
	struct fetcher *fetcher;
	struct watch **watches; /* one for each cluster; each is NULL unless `leads` or `is_provisional` */
	bool leads;
	bool is_provisional; /* this node is leaderless, or was so recently: see provisional.h */
	int64_t provisional_until_ms;
	bool started, closed; /* closed: nobody may ask any more */
	pthread_mutex_t lock; /* of `closed` */
};

enum { WATCH_PODS, WATCH_NODES, WATCH_ENTRIES, WATCH_EVENTS, WATCH_TASKS };

/* A Kubernetes cluster that this node watches. The last of its tasks frees it. */
struct watch {
	struct registrar *registrar;
	const struct config_registrar_cluster *cluster;
	char *prefix; /* of its entries' ids: "registrar.demo." */
	struct task *tasks[WATCH_TASKS];
	struct pods pods;
	bool pods_known, nodes_known; /* a list has come whole */
	bool look;                    /* all of it is to be compared with the state */
	struct wait news;             /* for the task that keeps the entries */
	int64_t eviction_warned_ms;
	struct link events; /* that wait to be sent */
	size_t n_events;
	struct wait has_events;
};

/* Answers other members about pods (tell.c). */
void registrar_take_question(void *registrar, struct link_request *request);

void watch_tell(struct watch *watch); /* there is something to do for that task */
void keep_entries(struct watch *watch); /* until it is cancelled */

/* In the task that keeps the entries: evicts the agents of nodes that have a new UID. Logs its failures.
 * `nodes` has the names of the nodes to check, or is NULL for all. */
void stale_agents_evict(struct watch *watch, const struct strings *nodes);

/* Queues an Event for the pod, unless the pod has a recent one with this text. */
void events_report(struct watch *watch, struct pod *pod, enum pod_problem problem, const char *why, const char *remedy);
void events_send(struct watch *watch); /* until it is cancelled */
void events_done(struct watch *watch);

#endif
