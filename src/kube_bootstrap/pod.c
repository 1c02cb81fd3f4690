/* SPDX-License-Identifier: Apache-2.0 */
#include "kube_bootstrap/pod_inside.h"

#include "availability/availability.h"
#include "base/pod_remedy.h"
#include "base/reason.h"
#include "base/task.h"

#include <stdlib.h>
#include <unistd.h>

enum { AGAIN_US = 500 * 1000 };
enum { DEFAULT_GRACE_S = 30 }; /* Kubernetes' default for terminationGracePeriodSeconds */

static void begin(struct message *message)
{
	struct pod *pod = LIST_ITEM(message, struct pod, begin);

	pod_keep(pod);
	if (task_spawn(pod->loop, "follow pod addresses", pod_follow_addresses, pod) == NULL)
		abort(); /* a start has all tasks to itself */
}

static enum code open_pod(const struct config *config, const struct replica_options *options, struct pod **out, struct err *err)
{
	OWN_STRUCT(pod) pod = xcalloc(1, sizeof *pod);

	pod->config = config;
	pod->data_dir = options->data_dir;
	pod->node_id = options->node_id;
	pod->arena = arena_new();
	pod->grace_s = DEFAULT_GRACE_S;
	pthread_mutex_init(&pod->lock, NULL);
	TRY(roll_locate(config->cluster.kubernetes, pod->arena, &pod->roll, err));
	pod->loop = loop_new("pod");
	pod->roll.fetcher = fetcher_new(pod->loop);
	pod->begin.deliver = begin;
	loop_start(pod->loop);
	loop_post(pod->loop, &pod->begin);
	*out = TAKE(pod);
	return CODE_OK;
}

/* Nobody is there, or says that it is not yet time: all else is for a human. */
static bool may_pass(enum code code)
{
	return code == CODE_UNAVAILABLE || code == CODE_DEADLINE_EXCEEDED || code == CODE_ALREADY_EXISTS ||
	       code == CODE_FAILED_PRECONDITION || code == CODE_PERMISSION_DENIED;
}

static enum code enter(struct pod *pod, struct replica_options *options, struct replica **out, struct err *err)
{
	for (;;) {
		struct way way;
		enum code rc;

		TRY(pod_find_way(pod, &way, err));
		options->bootstrap = way.cluster_id != NULL;
		options->cluster_id = way.cluster_id;
		options->join_token = way.join_token;
		rc = replica_start(options, out, err);
		if (rc == CODE_OK || way.join_token == NULL || !may_pass(rc))
			return rc;
		pod_say_waiting(pod, err->text);
		usleep(AGAIN_US);
	}
}

enum code pod_start(const struct config *config, struct replica_options *options, struct pod **out, struct replica **replica,
		    struct err *err)
{
	OWN_STRUCT(pod) pod = NULL;
	struct err why = { 0 };
	enum code rc;

	pod_remedies_enable();
	TRY(open_pod(config, options, &pod, err));
	options->attended = true;
	options->joining = &pod->joining;
	rc = replica_start(options, replica, &why);
	if (rc != CODE_OK && why.reason == REASON_NO_TOKEN)
		rc = enter(pod, options, replica, &why);
	if (rc != CODE_OK) {
		pod_close(pod);
		if (err != NULL)
			*err = why;
		return rc;
	}
	atomic_store(&pod->replica, *replica);
	replica_serve(*replica, REPLICA_ADMIT, pod_admit, pod);
	*out = TAKE(pod);
	return CODE_OK;
}

void pod_guard_readiness(struct pod *pod, struct availability *availability)
{
	availability_require_leader(availability, true);
	atomic_store(&pod->availability, availability);
}

void pod_close(struct pod *pod)
{
	if (pod == NULL || pod->closed)
		return;
	pthread_mutex_lock(&pod->lock);
	pod->closed = true;
	pthread_mutex_unlock(&pod->lock);
	loop_stop(pod->loop);
	loop_join(pod->loop);
	loop_free(pod->loop);
	fetcher_free(pod->roll.fetcher);
}

void pod_free(struct pod *pod)
{
	if (pod == NULL)
		return;
	pthread_mutex_destroy(&pod->lock);
	arena_free(pod->arena);
	free(pod);
}
