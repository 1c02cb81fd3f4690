/* SPDX-License-Identifier: Apache-2.0 */
/* Who asks for a SPIFFE ID and does not get it. Questions come from other threads: from a call of this node, or of another member, whose
 * request is carried here. They are looked up on the registrar's loop, between its tasks. */
#include "registrar/inside.h"

#include "base/letter.h"
#include "cluster.pb-c.h"
#include "proto/pb.h"
#include "raft/link/link.h"
#include "registrar/wish.h"

#include <stdlib.h>
#include <string.h>

enum { NAMED_MAX = 10 };

struct search {
	struct watch *watch;
	const char *path;
	struct arena *arena;
	Pb__ClusterPods *out;
};

/* Why it has none. */
static void describe(const struct search *s, const struct pod *pod, enum code rc, const char *remedy, const struct err *err, Pb__ClusterPod *out)
{
	out->cluster = s->watch->cluster->name;
	out->namespace_ = pod->said.namespace;
	out->name = pod->said.name;
	if (rc != CODE_OK) {
		out->reason = arena_strdup(s->arena, err->text);
		out->remedy = remedy;
	} else if (pod->refused != NULL) {
		out->reason = pod->refused;
	} else if (pod->provisional != NULL) {
		out->reason = "storing the entry needs a quorum; until then, this server issues the pod's SVIDs anyway";
	} else if (pod->said.node[0] == '\0') {
		out->reason = "the pod is not scheduled on a node yet";
	} else if (s->watch->nodes_known && nodes_uid(&s->watch->pods, pod->said.node) == NULL) {
		out->reason =
			arena_printf(s->arena, "the pod's node %s is not registered in Kubernetes", pod->said.node);
	} else {
		out->reason = "the registrar has not processed the pod yet";
	}
}

static void look(struct pod *pod, void *ctx)
{
	struct search *s = ctx;
	struct registrar *r = s->watch->registrar;
	OWN_STRUCT(arena) arena = arena_new();
	struct spiffe_id id = { 0 };
	struct err err = { 0 };
	const char *remedy;
	enum code rc;

	if (pod->gone || pod->kept)
		return;
	rc = wish_id(r->rules, r->server->td, &pod->said, arena, &id, &remedy, &err);
	if (id.path == NULL || strcmp(id.path, s->path) != 0 || strcmp(id.td, r->server->td) != 0)
		return;
	if (s->out->count++ >= NAMED_MAX)
		return;
	s->out->pods[s->out->n_pods] = pb_new(&pb__cluster_pod__descriptor, s->arena);
	describe(s, pod, rc, arena_strdup(s->arena, remedy), &err, s->out->pods[s->out->n_pods++]);
}

static Pb__ClusterPod *name_pod(struct registrar *r, const char *entry_id, struct arena *arena)
{
	Pb__ClusterPod *out = pb_new(&pb__cluster_pod__descriptor, arena);

	for (size_t i = 0; i < r->rules->n_clusters; i++) {
		struct watch *w = r->watches[i];
		const struct pod *pod;

		if (w == NULL || strncmp(entry_id, w->prefix, strlen(w->prefix)) != 0 ||
		    (pod = pods_find(&w->pods, entry_id + strlen(w->prefix))) == NULL)
			continue;
		out->cluster = w->cluster->name;
		out->namespace_ = pod->said.namespace;
		out->name = pod->said.name;
		out->node = pod->said.node;
	}
	return out;
}

static enum code tell(struct registrar *r, struct span request, struct buf *answer, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__ClusterPods out = PB__CLUSTER_PODS__INIT;
	struct search search = { .arena = arena, .out = &out };
	Pb__ClusterPodsRequest *in;

	TRY(pb_parse(&pb__cluster_pods_request__descriptor, request, arena, (void **)&in, err));
	search.path = in->path;
	out.pods = arena_alloc(arena, NAMED_MAX * sizeof *out.pods);
	for (size_t i = 0; i < r->rules->n_clusters; i++) {
		search.watch = r->watches[i];
		if (search.watch != NULL)
			pods_each(&search.watch->pods, look, &search);
	}
	out.named = arena_alloc(arena, REGISTRAR_NAMES_MAX * sizeof *out.named);
	for (; out.n_named < in->n_entry_ids && out.n_named < REGISTRAR_NAMES_MAX; out.n_named++)
		out.named[out.n_named] = name_pod(r, in->entry_ids[out.n_named], arena);
	pb_encode(&out, answer);
	return CODE_OK;
}

/* --- another member --- */

static void answer_member(struct message *message)
{
	struct link_request *request = LIST_ITEM(message, struct link_request, message);
	OWN_BUF answer = { 0 };
	struct err err = { 0 };
	enum code rc = tell(request->owner, request->body, &answer, &err);

	link_answer(request, rc, (struct span){ answer.data, answer.len }, &err);
}

void registrar_take_question(void *ctx, struct link_request *request)
{
	struct registrar *r = ctx;
	struct err err = { 0 };
	bool closed;

	pthread_mutex_lock(&r->lock);
	closed = r->closed;
	if (!closed) {
		request->owner = r;
		request->message.deliver = answer_member;
		loop_post(r->loop, &request->message); /* under the lock: not after the loop has been told to stop */
	}
	pthread_mutex_unlock(&r->lock);
	if (closed)
		link_answer(request, err_set(&err, CODE_UNAVAILABLE, "the registrar is stopping"), (struct span){ 0 },
			    &err);
}

/* --- this node --- */

struct question {
	struct letter letter;
	struct registrar *registrar;
	struct buf request, answer;
};

static void question_free(struct letter *letter)
{
	struct question *question = LIST_ITEM(letter, struct question, letter);

	buf_done(&question->request);
	buf_done(&question->answer);
	free(question);
}

static void answer_call(struct letter *letter)
{
	struct question *question = LIST_ITEM(letter, struct question, letter);
	struct err ignored; /* this process has encoded the request */

	(void)tell(question->registrar, buf_span(&question->request), &question->answer, &ignored);
	letter_answer(letter);
}

enum code registrar_pods(struct registrar *r, struct span request, int64_t deadline_ms, struct buf *answer,
			 struct err *err)
{
	struct question *question = xcalloc(1, sizeof *question);
	enum code rc = CODE_UNAVAILABLE;
	bool closed;

	buf_append(&question->request, request.data, request.len);
	question->registrar = r;
	letter_init(&question->letter, question_free);
	pthread_mutex_lock(&r->lock);
	closed = r->closed;
	if (!closed)
		letter_send(&question->letter, r->loop, answer_call);
	pthread_mutex_unlock(&r->lock);
	if (closed)
		letter_unref(&question->letter); /* of who would have answered */
	else
		rc = letter_wait(&question->letter, deadline_ms);
	if (rc == CODE_OK)
		buf_append(answer, question->answer.data, question->answer.len);
	else
		err_set(err, rc, "the registrar is not responding");
	letter_unref(&question->letter);
	return rc;
}
