/* SPDX-License-Identifier: Apache-2.0 */
/* Members let a pod in that shows its token (docs/design/peers.md "Pods"). It is one of theirs if the API server says that it runs by their
 * account, and that the same StatefulSet has made it. A StatefulSet has one pod of a name: so it is the successor of a member of its name
 * that does not answer. What it gets is an ordinary join token. */
#include "kube_bootstrap/pod_inside.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/span_text.h"
#include "base/task.h"
#include "base/text_file.h"
#include "raft/link/link.h"

#include <stdlib.h>
#include <string.h>

enum { OPEN_MAX = 16, ASK_MS = 15 * 1000, TOKEN_S = 120, REMOVE_MS = 15 * 1000 };

struct admission {
	struct message message;
	struct pod *pod;
	struct link_request *request;
};

/* What the API server says of a token and its pod. */
struct shown {
	struct kube_account account;
	const char *name;
	struct kube_pod pod;
};

static enum code look_up(struct kube_asking *asking, const char *token, struct shown *out, struct err *err)
{
	static const char *const audience[] = { MEMBERS_AUDIENCE };
	struct kube_user user;
	const char *uid;

	TRY(kube_review_token(asking, token, audience, 1, &user, err));
	if (!user.authenticated)
		return err_set(err, CODE_PERMISSION_DENIED,
			       "the Kubernetes API server did not authenticate the pod's token");
	TRY(kube_user_account(&user, asking->arena, &out->account, err));
	TRY(kube_user_pod(&user, "name", &out->name, err));
	TRY(kube_user_pod(&user, "UID", &uid, err));
	TRY(kube_get_pod(asking, out->account.namespace, out->name, &out->pod, err));
	if (strcmp(out->pod.uid, uid) != 0)
		return err_set(err, CODE_PERMISSION_DENIED, "the token belongs to an earlier pod with the same name");
	return CODE_OK;
}

static enum code check_kin(const struct shown *own, const struct shown *other, const char *name, struct err *err)
{
	if (strcmp(own->account.namespace, other->account.namespace) != 0 || strcmp(own->account.name, other->account.name) != 0)
		return err_set(
			err, CODE_PERMISSION_DENIED, "the pod's service account is %s:%s, but the members use %s:%s",
			other->account.namespace, other->account.name, own->account.namespace, own->account.name);
	if (own->pod.owner_uid[0] == '\0' || strcmp(own->pod.owner_uid, other->pod.owner_uid) != 0)
		return err_set(err, CODE_PERMISSION_DENIED, "pod %s does not belong to the members' StatefulSet",
			       other->name);
	if (strcmp(other->name, name) != 0)
		return err_set(err, CODE_PERMISSION_DENIED,
			       "the pod's cluster { name } is '%s', but must be the pod name, %s", name, other->name);
	return CODE_OK;
}

static enum code check_pod(struct pod *pod, const struct link_request *request, struct arena *arena, struct err *err)
{
	struct kube_asking asking = { .fetcher = pod->roll.fetcher, .arena = arena, .deadline_ms = clock_mono_ms() + ASK_MS };
	const struct config_kubernetes *config = pod->config->cluster.kubernetes;
	const char *shown = span_text(request->body, arena), *token;
	struct shown own, other;
	struct kube *kube;

	if (shown == NULL)
		return err_set(err, CODE_PERMISSION_DENIED, "the pod's service account token contains a NUL byte");
	TRY(kube_find(config->kube_config_file, arena, &kube, err));
	asking.kube = kube;
	TRY(look_up(&asking, shown, &other, err));
	TRY(text_file_read_token(config->token_path, arena, &token, err));
	if (look_up(&asking, token, &own, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "member '%s' cannot look up its own pod",
				pod->config->cluster.name);
	return check_kin(&own, &other, request->joining->name, err);
}

/* The one before it under its name goes, unless it is the same that asks again. */
static enum code make_room(struct pod *pod, const struct link_request *request, struct arena *arena, struct err *err)
{
	struct replica *replica = atomic_load(&pod->replica);
	struct replica_cluster cluster;

	TRY(replica_cluster(replica, arena, &cluster, err));
	for (size_t i = 0; i < cluster.n; i++) {
		const struct replica_member *member = &cluster.members[i];

		if (member->removed || strcmp(member->name, request->joining->name) != 0 ||
		    strcmp(member->node_id, request->joining->node_id) == 0)
			continue;
		if (member->up || member->self)
			return err_set(err, CODE_UNAVAILABLE, "the previous member named '%s' is still running at %s",
				       member->name, member->address);
		TRY(pod_remove_member(pod, member->name, "the pod restarted without its data", REMOVE_MS, err));
		log_warn("A pod restarted without its data and is rejoining as a new member",
			 KV("subsystem_name", "raft"), KV("member", member->name));
	}
	return CODE_OK;
}

static enum code admit(struct pod *pod, const struct link_request *request, struct arena *arena, const char **join_token, struct err *err)
{
	enum code rc = check_pod(pod, request, arena, err);

	if (rc == CODE_PERMISSION_DENIED)
		log_warn("Rejected a pod's request to join", KV("subsystem_name", "raft"),
			 KV("name", request->joining->name), KV("address", request->joining->address),
			 KV("reason", err->text));
	if (rc != CODE_OK)
		return err_wrap(err, rc == CODE_PERMISSION_DENIED ? rc : CODE_UNAVAILABLE,
				"'%s' did not admit this pod", pod->config->cluster.name);
	TRY(make_room(pod, request, arena, err));
	return replica_token(atomic_load(&pod->replica), TOKEN_S, 1, JOIN_AS_VOTER, NULL, request->deadline_ms, arena,
			     join_token, err);
}

static void run_admission(void *arg)
{
	struct admission *admission = arg;
	struct pod *pod = admission->pod;
	OWN_STRUCT(arena) arena = arena_new();
	const char *token = "";
	struct err err = { 0 };
	enum code rc = admit(pod, admission->request, arena, &token, &err);

	link_answer(admission->request, rc, (struct span){ (const uint8_t *)token, strlen(token) }, &err);
	free(admission);
	pthread_mutex_lock(&pod->lock);
	pod->open--;
	pthread_mutex_unlock(&pod->lock);
}

static void deliver(struct message *message)
{
	struct admission *admission = LIST_ITEM(message, struct admission, message);
	struct err err = { 0 };

	if (task_spawn(admission->pod->loop, "admit a pod", run_admission, admission) != NULL)
		return;
	err_set(&err, CODE_UNAVAILABLE, "the member has too many requests in progress");
	link_answer(admission->request, CODE_UNAVAILABLE, (struct span){ 0 }, &err);
	pthread_mutex_lock(&admission->pod->lock);
	admission->pod->open--;
	pthread_mutex_unlock(&admission->pod->lock);
	free(admission);
}

void pod_admit(void *ctx, struct link_request *request)
{
	struct pod *pod = ctx;
	struct err err = { 0 };
	struct admission *admission;

	pthread_mutex_lock(&pod->lock);
	if (request->joining == NULL)
		err_set(&err, CODE_INVALID_ARGUMENT, "a member does not need a cluster token");
	else if (pod->closed || pod->open >= OPEN_MAX)
		err_set(&err, CODE_UNAVAILABLE,
			pod->closed ? "the member is stopping" : "too many pods are joining at the same time");
	if (err.code == CODE_OK) {
		admission = xcalloc(1, sizeof *admission);
		*admission = (struct admission){ .message = { .deliver = deliver }, .pod = pod, .request = request };
		pod->open++;
		loop_post(pod->loop, &admission->message); /* under the lock: not after the loop has been told to stop */
	}
	pthread_mutex_unlock(&pod->lock);
	if (err.code != CODE_OK)
		link_answer(request, err.code, (struct span){ 0 }, &err);
}
