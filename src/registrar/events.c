/* SPDX-License-Identifier: Apache-2.0 */
/* Reports a pod's problems as Kubernetes Events, because the pod's owner usually cannot read the server's log. An
 * Event's name follows from its content, so a new leader creates no duplicate. An Event that does not fit into the
 * queue, or that cannot be sent, is queued again when the registrar next checks the pod. */
#include "registrar/inside.h"

#include "base/clock.h"
#include "base/gotime.h"
#include "base/json_writer.h"
#include "base/sum.h"
#include "kube/kube.h"

#include <inttypes.h>
#include <string.h>

enum {
	QUEUE_MAX = 100,
	MESSAGE_MAX = 1024,
	REPEAT_S = 30 * 60, /* Kubernetes deletes an Event after an hour */
	TIMEOUT_MS = 10 * 1000,
	PAUSE_MS = 100,
	FAILURE_PAUSE_MS = 5 * 1000,
	WARN_EVERY_MS = 60 * 60 * 1000,
};

struct event {
	struct link link;
	struct arena *arena;
	enum pod_problem problem;
	const char *pod_uid, *path, *body;
};

void events_report(struct watch *w, struct pod *pod, enum pod_problem problem, const char *why, const char *remedy)
{
	static const char *const reasons[POD_PROBLEMS] = { [POD_REFUSED] = "SPIFFEIDRefused",
							   [POD_INVALID_FEDERATION] = "InvalidFederatesWith",
							   [POD_MISSING_BUNDLE] = "FederatedBundleMissing" };
	const struct pod_said *said = &pod->said;
	uint64_t sum = sum_add((uint64_t)(clock_wall_s() / REPEAT_S), why, strlen(why));
	char now[GO_TIME_MAX];
	struct event *event;
	struct arena *arena;
	const char *message;

	if (pod->reported[problem] == sum || w->n_events == QUEUE_MAX)
		return;
	pod->reported[problem] = sum;
	arena = arena_new();
	message = arena_printf(arena, "%.*s; %.*s", MESSAGE_MAX / 2, why, MESSAGE_MAX / 2, remedy);
	go_time_rfc3339(clock_wall_s(), now);
	event = arena_alloc(arena, sizeof *event);
	*event = (struct event){ .arena = arena, .problem = problem, .pod_uid = arena_strdup(arena, said->uid) };
	event->path = kube_path(said->namespace, "events", "", arena);
	event->body = json_object_text(
		arena, J_OBJECT("metadata", J_STR("name", arena_printf(arena, "%s.%016" PRIx64, said->uid, sum))),
		J_OBJECT("involvedObject", J_STR("apiVersion", "v1"), J_STR("kind", "Pod"), J_STR("uid", said->uid),
			 J_STR("namespace", said->namespace), J_STR("name", said->name)),
		J_STR("type", "Warning"), J_STR("reason", reasons[problem]), J_STR("message", message),
		J_OBJECT("source", J_STR("component", NAME)), J_STR("firstTimestamp", now), J_STR("lastTimestamp", now),
		J_NUM("count", 1));
	list_push(&w->events, &event->link);
	if (w->n_events++ == 0)
		wait_done(&w->has_events);
}

static void drop_first(struct watch *w)
{
	struct event *event = LIST_ITEM(w->events.next, struct event, link);

	list_remove(&event->link);
	w->n_events--;
	arena_free(event->arena);
}

static enum code post(struct watch *w, const struct event *event, int *status, struct err *err)
{
	const struct kube_request request = { "POST", event->path, "application/json",
					      .body = { (const uint8_t *)event->body, strlen(event->body) },
					      .timeout_ms = TIMEOUT_MS };
	struct kube *kube;

	TRY(kube_find(w->cluster->kube_config_file, event->arena, &kube, err));
	return kube_ask(w->registrar->fetcher, kube, &request, event->arena, NULL, status, err);
}

/* Returns the pause before the next Event. */
static int64_t send_first(struct watch *w, int64_t *warned_ms)
{
	const struct event *event = LIST_ITEM(w->events.next, struct event, link);
	struct err err = { 0 };
	int status = 0;
	bool failed = post(w, event, &status, &err) != CODE_OK && status != 409 && !task_cancelled();
	struct pod *pod = pods_find(&w->pods, event->pod_uid);

	if (failed && pod != NULL)
		pod->reported[event->problem] = 0;
	if (failed && log_is_due(warned_ms, WARN_EVERY_MS))
		log_warn("Registrar cannot report a pod's problem as a Kubernetes Event",
			 KV("cluster", w->cluster->name), KV("error", err.text),
			 KV("remedy", status == 403 ? "allow the server's service account to create events" : NULL));
	drop_first(w);
	return failed ? FAILURE_PAUSE_MS : PAUSE_MS;
}

void events_send(struct watch *w)
{
	int64_t warned_ms = 0;
	enum code rc;

	do {
		w->has_events = (struct wait){ 0 };
		rc = w->n_events == 0 ? task_wait(&w->has_events, INT64_MAX) : task_sleep(send_first(w, &warned_ms));
	} while (rc != CODE_CANCELLED);
}

void events_done(struct watch *w)
{
	while (w->n_events > 0)
		drop_first(w);
}
