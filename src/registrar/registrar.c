/* SPDX-License-Identifier: Apache-2.0 */
/* The leader watches, and so does a member of a cluster without a quorum. Each Kubernetes cluster has its own tasks, so
 * that a hung API server delays no other cluster: for the pods, the nodes, the entries (keep.c) and the Events. */
#include "registrar/inside.h"

#include "availability/availability.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/metric.h"
#include "base/reason.h"
#include "kube/kube_reflector.h"
#include "registrar/wish.h"
#include "store/store.h"

#include <stdlib.h>
#include <string.h>

enum {
	WHO_LEADS_MS = 200,
	HANDOVER_MS = 60 * 1000, /* for a new leader to store the provisional entries */
	SAY_MS = 5 * 60 * 1000,
};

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
	if (gone)
		nodes_gone(&w->pods, name);
	else if (nodes_put(&w->pods, name, uid)) /* its pods may be here already */
		watch_tell(w);
}

static const struct kind pods_kind = { "/api/v1/pods", "pods", false, pods_begin, pods_end, on_pod, offsetof(struct watch, pods_known) };
static const struct kind nodes_kind = { "/api/v1/nodes", "nodes", true, nodes_begin, nodes_end, on_node, offsetof(struct watch, nodes_known) };

struct following {
	struct watch *watch;
	const struct kind *kind;
	const char *subject; /* of its job */
	int64_t said_ms; /* 0: nothing is wrong that the log knows of */
};

static void on_object(void *ctx, const struct json *object, bool gone)
{
	struct following *f = ctx;

	f->kind->each(f->watch, object, gone);
}

static enum code on_list_begin(void *ctx, struct err *err __attribute__((unused)))
{
	struct following *f = ctx;

	f->kind->begin(&f->watch->pods);
	return CODE_OK;
}

static void on_list_end(void *ctx)
{
	struct following *f = ctx;
	struct watch *w = f->watch;

	f->kind->end(&w->pods);
	*(bool *)((char *)w + f->kind->known) = true;
	w->look = true;
	watch_tell(w);
}

static void set_seen(const struct following *f)
{
	metric_set(metric_get(METRIC_GAUGE, NAME "_registrar_seen_timestamp_seconds",
			      METRIC_LABELS({ "cluster", f->watch->cluster->name }, { "kind", f->kind->name })),
		   (double)clock_wall_s());
}

static void on_success(void *ctx)
{
	struct following *f = ctx;
	const char *cluster = f->watch->cluster->name;

	set_seen(f);
	job_report(PROBLEM_KUBERNETES_FAILING, f->subject, CODE_OK, NULL);
	if (f->said_ms != 0)
		log_info("Registrar reconnected to a Kubernetes cluster", KV("cluster", cluster),
			 KV("kind", f->kind->name));
	f->said_ms = 0;
}

static void on_failure(void *ctx, const struct err *err)
{
	struct following *f = ctx;

	job_report(PROBLEM_KUBERNETES_FAILING, f->subject, JOB_CRITICAL, err->text); /* new pods get no identity */
	if (log_is_due(&f->said_ms, SAY_MS))
		log_warn("Registrar cannot list or watch a Kubernetes cluster; keeping its entries unchanged",
			 KV("cluster", f->watch->cluster->name), KV("kind", f->kind->name), KV("error", err->text),
			 KV("remedy", err->reason != REASON_NOT_ALLOWED
					      ? NULL
					      : "kubectl apply -f deploy/kubernetes/registrar.yaml"));
}

static void follow(struct watch *w, const struct kind *kind)
{
	static const struct kube_reflector reflector = { on_list_begin, on_list_end, on_success, on_failure };
	OWN_STRUCT(arena) arena = arena_new();
	struct following f = { .watch = w, .kind = kind };
	struct kube_follow objects = { .fetcher = w->registrar->fetcher,
				       .kubeconfig = w->cluster->kube_config_file,
				       .path = kind->path,
				       .bare = kind->bare,
				       .each = on_object,
				       .ctx = &f };

	f.subject = arena_printf(arena, "the %s of cluster %s", kind->name, w->cluster->name);
	set_seen(&f); /* so that the alert also fires if no request ever succeeds */
	kube_reflect(&objects, &reflector);
	job_forget(PROBLEM_KUBERNETES_FAILING, f.subject);
}

/* --- life --- */

static void watch_left(struct watch *w, int task)
{
	w->tasks[task] = NULL;
	for (int i = 0; i < WATCH_TASKS; i++)
		if (w->tasks[i] != NULL)
			return;
	events_done(w);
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

static void run_events(void *arg)
{
	events_send(arg);
	watch_left(arg, WATCH_EVENTS);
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
	static void (*const runs[WATCH_TASKS])(void *) = { run_pods, run_nodes, run_entries, run_events };
	struct watch *w = xcalloc(1, sizeof *w);
	OWN_BUF prefix = { 0 };
	int n = 0;

	w->registrar = r;
	w->cluster = cluster;
	buf_printf(&prefix, REGISTRAR_IDS "%s.", cluster->name);
	w->prefix = xstrdup(buf_text(&prefix));
	pods_init(&w->pods);
	list_init(&w->events);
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

static enum code follow_leadership(void *arg, struct err *err __attribute__((unused)))
{
	struct registrar *r = arg;
	bool led = r->leads, was_provisional = r->is_provisional;

	if (availability_now(r->server->availability) == NODE_ALONE)
		r->provisional_until_ms = clock_mono_ms() + HANDOVER_MS;
	r->is_provisional = clock_mono_ms() < r->provisional_until_ms;
	r->leads = replica_leads(r->server->replica);
	for (size_t i = 0; i < r->rules->n_clusters; i++) {
		if (!r->leads && !r->is_provisional) {
			if (r->watches[i] != NULL)
				watch_cancel(TAKE(r->watches[i]));
		} else if (r->watches[i] == NULL) {
			r->watches[i] = watch_new(r, &r->rules->clusters[i]);
		} else if (r->leads != led || r->is_provisional != was_provisional) {
			r->watches[i]->look = true;
			watch_tell(r->watches[i]);
		}
	}
	if (led && !r->leads)
		metric_forget(NAME "_registrar_pods"); /* the next leader counts them */
	return CODE_OK;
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
	job_start(r->loop, &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "run the registrar", follow_leadership, r,
					       WHO_LEADS_MS });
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
