/* SPDX-License-Identifier: Apache-2.0 */
/* Prepares the membership ConfigMap for a restore into one pod's volume. An empty ConfigMap would let the other pods
 * bootstrap an empty cluster while the restored pod is still pending. The old cluster's records would make the restored
 * pod exit, because a restore creates a new cluster ID. */
#include "kube_bootstrap/statefulset.h"

#include "base/clock.h"
#include "raft/consensus/conf.h"

#include <errno.h>
#include <string.h>

enum { ASK_MS = 10 * 1000 };

struct reservation {
	const struct config_cluster *cluster;
	struct roll_place place;
	struct arena *arena;
	struct err *err;
	enum code code;
};

/* A running member would keep serving the old cluster, and a starting pod may be about to bootstrap a new one. */
static enum code check_others_stopped(const struct reservation *r, struct err *err)
{
	struct kube_asking asking = { .fetcher = r->place.fetcher, .arena = r->arena };
	const char *own = r->cluster->name, *dash = strrchr(own, '-');
	int64_t ordinal = statefulset_ordinal(own, own);
	struct kube *kube;

	if (ordinal < 0)
		return err_set(
			err, CODE_FAILED_PRECONDITION,
			"cluster { name } is \"%s\", but must be the name of the pod that will use this volume, such "
			"as " NAME "-0",
			own);
	TRY(kube_find(r->place.config->kube_config_file, r->arena, &kube, err));
	asking.kube = kube;
	for (int64_t i = ordinal < CONF_MAX ? 0 : ordinal - CONF_MAX + 1; i < ordinal + CONF_MAX; i++) {
		const char *name = arena_printf(r->arena, "%.*s-%lld", (int)(dash - own), own, (long long)i);
		struct kube_pod other;

		if (i == ordinal)
			continue;
		asking.deadline_ms = clock_mono_ms() + ASK_MS;
		if (kube_get_pod(&asking, r->place.namespace, name, &other, err) == CODE_OK)
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "pod %s still exists; scale the StatefulSet to zero, and wait until its pods "
				       "are gone",
				       name);
		if (asking.status != 404)
			return err_wrap(err, CODE_UNAVAILABLE, "cannot tell whether pod %s exists", name);
	}
	return CODE_OK;
}

static enum code reserve(const struct reservation *r, struct err *err)
{
	struct roll roll;

	/* The ConfigMap is read first, so that the write fails if a pod appears and changes it after the check. */
	TRY(roll_read(&r->place, r->arena, &roll, err));
	TRY(check_others_stopped(r, err));
	return roll_reserve(&r->place, &roll, r->cluster->name, r->cluster->advertise, err);
}

static void run_reservation(void *arg)
{
	struct reservation *r = arg;

	r->code = reserve(r, r->err);
}

static enum code reserve_on_private_loop(struct reservation *r, struct err *err)
{
	struct loop *loop;

	TRY(roll_locate(r->cluster->kubernetes, r->arena, &r->place, err));
	loop = loop_new_private("reserve");
	if (loop == NULL)
		return err_errno(err, CODE_UNAVAILABLE, errno, "cannot create an event loop", NULL);
	r->place.fetcher = fetcher_new(loop);
	if (!loop_run_task(loop, run_reservation, r))
		r->code = err_set(err, CODE_UNAVAILABLE, "cannot start a task");
	loop_free(loop);
	fetcher_free(r->place.fetcher);
	kube_close();
	return r->code;
}

enum code pod_reserve_for_restore(const struct config *config, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct reservation r = { .cluster = &config->cluster, .arena = arena, .err = err };

	if (config->cluster.kubernetes == NULL)
		return CODE_OK;
	if (reserve_on_private_loop(&r, err) != CODE_OK)
		return err_wrap(err, err->code, "cannot restore into the volume of a Kubernetes pod");
	return CODE_OK;
}
