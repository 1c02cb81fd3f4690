/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_RPC_H
#define AGENT_SERVE_RPC_H

#include "agent/serve/caller.h"
#include "agent/sync/agent.h"
#include "base/metric.h"
#include "grpc/frame.h"
#include "net/listener.h"

/* gRPC at the agent's sockets. A call begins as a task, which may wait. One that watches goes on without: a stack would be most of its memory. */

struct rpc_call;

struct rpc_service {
	const char *name, *short_name; /* in paths; in the log */
	const char *metric;            /* "workload_api" */
	const char *open_metric;       /* of its calls that are open; NULL: none */
	bool needs_header;
	const struct rpc_method *methods; /* ended by one without a name */
};
extern const struct rpc_service workload_service, sds_service, health_service, delegated_service, debug_service;

struct rpc_method {
	const char *name;
	const ProtobufCMessageDescriptor *request;
	enum code (*begin)(struct rpc_call *call, const void *request, struct arena *arena, struct err *err);
	/* NULL: the call ends with `begin`. Else after it, and whenever the cache has changed; not while the caller has yet to read. No waits. */
	enum code (*tell)(struct rpc_call *call, struct arena *arena, struct err *err);
	/* A further request; `tell` follows. NULL: there are none. No waits. */
	void (*more)(struct rpc_call *call, const void *request);
};

struct rpc_socket {
	struct agent *agent;
	const struct rpc_service *services[4]; /* ended by NULL */
	struct listener *listener;
	struct slab *slab;
	struct shares shares;
	struct link watchers;
	size_t open[4]; /* calls, by service */
	int64_t warned_ms;
};

struct rpc_call {
	struct agent *agent;
	pid_t pid;
	char *selectors; /* texts.h; by rpc_attest */
	uint64_t told;   /* sum of what it was last told */
	void *state;     /* the method's; freed with the call */

	struct link link; /* among the watchers */
	struct connection *connection; /* NULL, as `stream`: it has gone */
	struct h2_stream *stream;
	const struct rpc_service *service;
	const struct rpc_method *method;
	struct task *task;
	struct frame_reader reader;
	struct buf request; /* the latest one that nobody has looked at */
	size_t held, *open;
	int64_t began_us;
	bool has_request, has_begun, has_responded, has_ended, is_behind, sends_no_more;
};

enum code rpc_listen(struct rpc_socket *socket, const char *path, struct err *err); /* agent, services and shares.max are set */
void rpc_tell_all(struct rpc_socket *socket);

/* Before the first message it is made sure that the caller is the one who was attested. */
enum code rpc_send(struct rpc_call *call, const void *message, struct err *err);
enum code rpc_send_raw(struct rpc_call *call, struct buf *message, struct err *err);
bool rpc_is_news(struct rpc_call *call, uint64_t sum); /* and notes it as told */
void rpc_end(struct rpc_call *call, enum code rc, const struct err *err);

#define RPC_ABOUT(call) \
	KV("subsystem_name", "endpoints"), KV("service", (call)->service->short_name), KV("method", (call)->method->name), KV_NUM("pid", (call)->pid)

#endif
