/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the other members' requests on an API loop. raft/peer_policy.c decides who may send them. */
#include "api/call/member_calls.h"

#include "base/task.h"
#include "cluster.pb-c.h"
#include "diagnostics.pb-c.h"
#include "drill.pb-c.h"
#include "holders.pb-c.h"
#include "proto/pb.h"
#include "raft/link/link.h"
#include "server/server.h"
#include "settings.pb-c.h"
#include "trustdomain.pb-c.h"

#include <pthread.h>

static const struct method {
	member_call *answer;
	const ProtobufCMessageDescriptor *request;
	unsigned max; /* in progress */
} methods[] = {
	[REPLICA_DIAGNOSTICS] = { diagnostics_answer, &pb__diagnostics_request__descriptor, 8 },
	[REPLICA_FEDERATION] = { federation_answer, &pb__cluster_federation_request__descriptor, 256 },
	[REPLICA_HOLDERS] = { holders_answer, &pb__member_holders_request__descriptor, 8 },
	[REPLICA_ISOLATE] = { isolation_answer, &pb__member_isolate_request__descriptor, 8 },
	[REPLICA_REFRESH] = { refresh_answer, &pb__refresh_bundle_request__descriptor, 256 },
	[REPLICA_SETTINGS] = { settings_answer, &pb__settings_check_request__descriptor, 8 },
};

static struct {
	pthread_mutex_t lock;
	struct api_loop *api; /* NULL: requests are refused */
	unsigned in_progress[REPLICA_RPC_END];
} service = { .lock = PTHREAD_MUTEX_INITIALIZER };

static void finish(struct link_request *request, enum code rc, struct span body, const struct err *err)
{
	pthread_mutex_lock(&service.lock);
	service.in_progress[request->method]--;
	pthread_mutex_unlock(&service.lock);
	link_answer(request, rc, body, err);
}

static enum code answer(struct call *call, const struct link_request *request, struct buf *out)
{
	const struct method *method = &methods[request->method];
	void *in;

	TRY(pb_parse(method->request, request->body, call->arena, &in, call->err));
	return method->answer(call, in, out);
}

static void run_request(void *arg)
{
	struct link_request *request = arg;
	struct api_loop *api = request->owner;
	OWN_STRUCT(arena) arena = arena_new();
	struct caller member = { .as = WHO_OPERATOR, .via = "", .address = "" };
	struct call call = { api->server,      api,
			     .arena = arena,   .caller = &member,
			     .request_id = "", .deadline_ms = request->deadline_ms };
	OWN_BUF out = { 0 };
	enum code rc = answer(&call, request, &out);

	finish(request, rc, rc == CODE_OK ? buf_span(&out) : (struct span){ 0 }, call.err);
}

static void deliver(struct message *message)
{
	struct link_request *request = LIST_ITEM(message, struct link_request, message);
	struct err err = { 0 };

	if (task_spawn(loop_self(), "answer a member", run_request, request) == NULL)
		finish(request, err_set(&err, CODE_RESOURCE_EXHAUSTED, "the member has too many tasks"),
		       (struct span){ 0 }, &err);
}

/* On the Raft loop. */
static void take_request(void *ctx __attribute__((unused)), struct link_request *request)
{
	struct err err = { 0 };
	enum code rc = CODE_OK;

	pthread_mutex_lock(&service.lock);
	if (service.api == NULL) {
		rc = err_set(&err, CODE_UNAVAILABLE, "the member is shutting down");
	} else if (service.in_progress[request->method] >= methods[request->method].max) {
		rc = err_set(&err, CODE_RESOURCE_EXHAUSTED, "the member is busy with earlier requests");
	} else {
		service.in_progress[request->method]++;
		request->owner = service.api;
		request->message.deliver = deliver;
		loop_post(service.api->loop, &request->message); /* under the lock, so before the loop stops */
	}
	pthread_mutex_unlock(&service.lock);
	if (rc != CODE_OK)
		link_answer(request, rc, (struct span){ 0 }, &err);
}

static void set_loop(struct api_loop *api)
{
	pthread_mutex_lock(&service.lock);
	service.api = api;
	pthread_mutex_unlock(&service.lock);
}

void member_calls_serve(struct api_loop *api)
{
	if (!api->server->config->cluster.enabled)
		return;
	set_loop(api);
	for (size_t rpc = 0; rpc < sizeof methods / sizeof *methods; rpc++)
		if (methods[rpc].answer != NULL)
			replica_serve(api->server->replica, (enum replica_rpc)rpc, take_request, NULL);
}

void member_calls_unserve(void)
{
	set_loop(NULL);
}
