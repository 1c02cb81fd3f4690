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

static void tell(struct registrar *r, const char *path, struct buf *answer)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__ClusterPods out = PB__CLUSTER_PODS__INIT;
	struct search search = { .path = path, .arena = arena, .out = &out };

	out.pods = arena_alloc(arena, NAMED_MAX * sizeof *out.pods);
	for (size_t i = 0; i < r->rules->n_clusters; i++) {
		search.watch = r->watches[i];
		if (search.watch != NULL)
			pods_each(&search.watch->pods, look, &search);
	}
	pb_encode(&out, answer);
}

/* --- another member --- */

static void answer_member(struct message *message)
{
	struct link_request *request = LIST_ITEM(message, struct link_request, message);
	OWN_STRUCT(arena) arena = arena_new();
	Pb__ClusterPodsRequest *in;
	OWN_BUF answer = { 0 };
	struct err err = { 0 };
	enum code rc = pb_parse(&pb__cluster_pods_request__descriptor, request->body, arena, (void **)&in, &err);

	if (rc == CODE_OK)
		tell(request->owner, in->path, &answer);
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
	struct buf answer;
	char path[];
};

static void question_free(struct letter *letter)
{
	struct question *question = LIST_ITEM(letter, struct question, letter);

	buf_done(&question->answer);
	free(question);
}

static void answer_call(struct letter *letter)
{
	struct question *question = LIST_ITEM(letter, struct question, letter);

	tell(question->registrar, question->path, &question->answer);
	letter_answer(letter);
}

enum code registrar_pods(struct registrar *r, const char *path, int64_t deadline_ms, struct buf *answer, struct err *err)
{
	struct question *question = xcalloc(1, sizeof *question + strlen(path) + 1);
	enum code rc = CODE_UNAVAILABLE;
	bool closed;

	strcpy(question->path, path);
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
