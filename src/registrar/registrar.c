/* SPDX-License-Identifier: Apache-2.0 */
/* Who leads watches; nobody else asks an API server for anything. A cluster has three tasks of its own, so one that hangs holds up no
 * other: one follows its pods, one its nodes, and one keeps the entries (keep.c).
 *
 *   supervise --leads--> struct watch --cancelled when it does not lead any more--> its last task frees it */
#include "registrar/inside.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/metric.h"
#include "base/rand.h"
#include "base/reason.h"
#include "kube/kube_follow.h"
#include "registrar/wish.h"

#include <stdlib.h>
#include <string.h>

enum {
	WHO_LEADS_MS = 200,
	LIST_EVERY_MS = 60 * 60 * 1000, /* repairs whatever a watch has missed */
	NO_WATCH_MS = 5 * 60 * 1000,    /* while all watches fail, lists keep the entries current */
	RETRY_AFTER_MAX_MS = 5 * 60 * 1000,
	SHORT_MS = 1000, /* after a shorter watch, the next one waits */
	AGAIN_MS = 100,
	AGAIN_MAX_MS = 5 * 1000,
	SAY_MS = 5 * 60 * 1000,
};

bool registrar_leads(const struct registrar *r)
{
	struct replica_view view;

	replica_view(r->server->replica, &view);
	return view.alone || (view.is_leader && view.ready);
}

void watch_tell(struct watch *w)
{
	if (!w->news.done)
		wait_done(&w->news);
}

/* --- what is followed --- */

struct kind {
	const char *path, *name;
	bool bare;
	void (*begin)(struct pods *pods);
	void (*end)(struct pods *pods); /* of a list that came whole */
	void (*each)(void *ctx, const struct json *object, bool gone);
	size_t known; /* the flag of struct watch */
};

static void on_pod(void *ctx, const struct json *object, bool gone)
{
	struct watch *w = ctx;
	struct pod_said said;

	if (!pod_read(object, &said) || gone || wish_is_left_alone(w->registrar->rules, &said))
		pods_gone(&w->pods, said.uid);
	else if (said.uid[0] != '\0' && strlen(said.uid) <= POD_UID_MAX && strchr(said.uid, '.') == NULL)
		pods_put(&w->pods, &said);
	if (!list_empty(&w->pods.waiting))
		watch_tell(w);
}

static void on_node(void *ctx, const struct json *object, bool gone)
{
	const struct json *metadata = json_get(object, "metadata");
	const char *name = kube_text(metadata, "name"), *uid = kube_text(metadata, "uid");
	struct watch *w = ctx;

	if (name == NULL || uid == NULL)
		return;
	if (gone) {
		nodes_gone(&w->pods, name);
	} else if (nodes_put(&w->pods, name, uid)) { /* its pods may be here already */
		w->look = true;
		watch_tell(w);
	}
}

static const struct kind pods_kind = { "/api/v1/pods", "pods", false, pods_begin, pods_end, on_pod, offsetof(struct watch, pods_known) };
static const struct kind nodes_kind = { "/api/v1/nodes", "nodes", true, nodes_begin, nodes_end, on_node, offsetof(struct watch, nodes_known) };

struct following {
	struct watch *watch;
	const struct kind *kind;
	struct kube_follow follow;
	unsigned failures; /* in a row */
	int64_t said_ms;   /* 0: nothing is wrong that the log knows of */
};

static void heard(struct following *f)
{
	const char *cluster = f->watch->cluster->name;

	metric_set(metric_get(METRIC_GAUGE, NAME "_registrar_seen_timestamp_seconds",
			      METRIC_LABELS({ "cluster", cluster }, { "kind", f->kind->name })),
		   (double)clock_wall_s());
	if (f->said_ms != 0)
		log_info("Registrar reconnected to a Kubernetes cluster", KV("cluster", cluster),
			 KV("kind", f->kind->name));
	f->said_ms = 0;
}

/* The first failure may be an API server that starts anew, or a connection that was cut: that is no news. -> until it is tried again */
static int64_t note_failure(struct following *f, const struct err *err)
{
	int64_t pause_ms = AGAIN_MS;

	f->failures++;
	for (unsigned i = 1; i < f->failures && pause_ms < AGAIN_MAX_MS; i++)
		pause_ms *= 4;
	if (f->failures > 1 && log_is_due(&f->said_ms, SAY_MS))
		log_warn("Registrar cannot list or watch a Kubernetes cluster; keeping its entries unchanged",
			 KV("cluster", f->watch->cluster->name), KV("kind", f->kind->name), KV("error", err->text),
			 KV("remedy", err->reason != REASON_NOT_ALLOWED
					      ? NULL
					      : "kubectl apply -f deploy/kubernetes/registrar.yaml"));
	pause_ms = pause_ms < AGAIN_MAX_MS ? pause_ms : AGAIN_MAX_MS;
	pause_ms = pause_ms / 2 + (int64_t)((double)pause_ms * rand_unit() / 2); /* not all clusters at once */
	return pause_ms +
	       (f->follow.retry_after_ms < RETRY_AFTER_MAX_MS ? f->follow.retry_after_ms : RETRY_AFTER_MAX_MS);
}

static enum code list_all(struct following *f, struct err *err)
{
	struct watch *w = f->watch;

	if (!kube_list_continues(&f->follow))
		f->kind->begin(&w->pods);
	TRY(kube_list(&f->follow, err));
	f->kind->end(&w->pods);
	*(bool *)((char *)w + f->kind->known) = true;
	w->look = true;
	watch_tell(w);
	return CODE_OK;
}

/* OK, ABORTED: a list is due. */
static enum code watch_on(struct following *f, struct err *err)
{
	int64_t worked_ms = clock_mono_ms(), no_watch_ms = fault_number("registrar.no_watch_ms", NO_WATCH_MS);
	int64_t end_ms = worked_ms +
			 (int64_t)((double)fault_number("registrar.list_ms", LIST_EVERY_MS) * (1 + 0.2 * rand_unit()));

	while (clock_mono_ms() < end_ms && (f->failures == 0 || clock_mono_ms() - worked_ms < no_watch_ms)) {
		int64_t began_ms = clock_mono_ms();
		uint64_t events = f->follow.events;
		enum code rc = kube_watch(&f->follow, err);

		if (rc == CODE_OK || f->follow.events > events) {
			f->failures = 0; /* a list that works is not enough: it would be asked for again and again */
			worked_ms = clock_mono_ms();
		}
		if (rc == CODE_CANCELLED || rc == CODE_ABORTED || rc == CODE_RESOURCE_EXHAUSTED)
			return rc;
		if (rc != CODE_OK)
			TRY(task_sleep(note_failure(f, err)));
		else
			heard(f);
		if (rc == CODE_OK && clock_mono_ms() - began_ms < SHORT_MS)
			TRY(task_sleep(SHORT_MS));
	}
	return CODE_OK;
}

static void follow(struct watch *w, const struct kind *kind)
{
	struct following f = { .watch = w, .kind = kind };
	struct err err = { 0 };
	enum code rc;

	f.follow = (struct kube_follow){ .fetcher = w->registrar->fetcher,
					 .kubeconfig = w->cluster->kube_config_file,
					 .path = kind->path,
					 .bare = kind->bare,
					 .each = kind->each,
					 .ctx = w };
	do {
		rc = list_all(&f, &err);
		if (rc == CODE_OK) {
			heard(&f);
			rc = watch_on(&f, &err);
		}
		if (rc == CODE_ABORTED)
			log_debug("Registrar must list a Kubernetes resource again", KV("cluster", w->cluster->name),
				  KV("kind", kind->name), KV("reason", err.text));
		if (rc != CODE_OK && rc != CODE_CANCELLED)
			rc = task_sleep(note_failure(&f, &err));
	} while (rc != CODE_CANCELLED);
	kube_follow_done(&f.follow);
}

/* --- life --- */

static void watch_left(struct watch *w, int task)
{
	w->tasks[task] = NULL;
	for (int i = 0; i < WATCH_TASKS; i++)
		if (w->tasks[i] != NULL)
			return;
	pods_done(&w->pods);
	free(w->prefix);
	free(w);
}

static void run_pods(void *arg)
{
	follow(arg, &pods_kind);
	watch_left(arg, WATCH_PODS);
}

static void run_nodes(void *arg)
{
	follow(arg, &nodes_kind);
	watch_left(arg, WATCH_NODES);
}

static void run_entries(void *arg)
{
	keep_entries(arg);
	watch_left(arg, WATCH_ENTRIES);
}

static void watch_cancel(struct watch *w)
{
	for (int i = 0; i < WATCH_TASKS; i++)
		if (w->tasks[i] != NULL)
			task_cancel(w->tasks[i]);
}

/* NULL: there are too many tasks; what has begun ends. */
static struct watch *watch_new(struct registrar *r, const struct config_registrar_cluster *cluster)
{
	static void (*const runs[WATCH_TASKS])(void *) = { run_pods, run_nodes, run_entries };
	struct watch *w = xcalloc(1, sizeof *w);
	OWN_BUF prefix = { 0 };
	int n = 0;

	w->registrar = r;
	w->cluster = cluster;
	buf_printf(&prefix, "registrar.%s.", cluster->name);
	w->prefix = xstrdup(buf_text(&prefix));
	pods_init(&w->pods);
	while (n < WATCH_TASKS && (w->tasks[n] = task_spawn(r->loop, "registrar", runs[n], w)) != NULL)
		n++;
	if (n == WATCH_TASKS)
		return w;
	log_error("Registrar cannot start watching a Kubernetes cluster", KV("cluster", cluster->name),
		  KV("error", "too many tasks are running"));
	if (n > 0)
		watch_cancel(w);
	else
		watch_left(w, 0);
	return NULL;
}

static void look_who_leads(struct registrar *r)
{
	bool leads = registrar_leads(r), ended = false;

	for (size_t i = 0; i < r->rules->n_clusters; i++) {
		if (leads && r->watches[i] == NULL) {
			r->watches[i] = watch_new(r, &r->rules->clusters[i]);
		} else if (!leads && r->watches[i] != NULL) {
			watch_cancel(TAKE(r->watches[i]));
			ended = true;
		}
	}
	if (ended)
		metric_forget(NAME "_registrar_pods"); /* the next leader counts them */
}

static void supervise(void *arg)
{
	struct registrar *r = arg;

	do
		look_who_leads(r);
	while (task_sleep(WHO_LEADS_MS) == CODE_OK);
}

enum code registrar_new(struct server *server, struct registrar **out, struct err *err)
{
	const struct config_registrar *rules = server->config->registrar;
	struct reader *reader;
	struct registrar *r;

	*out = NULL;
	if (rules == NULL)
		return CODE_OK;
	TRY(replica_reader(server->replica, &reader, err));
	r = xcalloc(1, sizeof *r);
	r->server = server;
	r->rules = rules;
	r->reader = reader;
	r->loop = loop_new("registrar");
	r->fetcher = fetcher_new(r->loop);
	pthread_mutex_init(&r->lock, NULL);
	r->watches = xcalloc(rules->n_clusters, sizeof(struct watch *));
	*out = r;
	return CODE_OK;
}

void registrar_start(struct registrar *r)
{
	if (r == NULL)
		return;
	task_spawn(r->loop, "registrar supervisor", supervise, r);
	r->started = true;
	loop_start(r->loop);
	replica_serve(r->server->replica, REPLICA_PODS, registrar_take_question, r);
}

void registrar_stop(struct registrar *r)
{
	if (r == NULL || !r->started)
		return;
	pthread_mutex_lock(&r->lock);
	r->closed = true;
	pthread_mutex_unlock(&r->lock);
	loop_stop(r->loop);
	loop_join(r->loop);
	r->started = false;
}

void registrar_free(struct registrar *r)
{
	if (r == NULL)
		return;
	registrar_stop(r);
	loop_free(r->loop);
	fetcher_free(r->fetcher);
	reader_close(r->reader);
	pthread_mutex_destroy(&r->lock);
	free(r->watches);
	free(r);
}
