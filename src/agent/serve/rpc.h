/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_RPC_H
#define AGENT_SERVE_RPC_H

#include "agent/attest/caller_log.h"
#include "agent/serve/caller.h"
#include "agent/serve/schedule.h"
#include "agent/sync/agent.h"
#include "base/metric.h"
#include "grpc/server.h"
#include "net/listener.h"

/* The agent's services on a gRPC server: the security header, quotas, metrics, and watches. A call starts in a task,
 * which may wait. A watcher then continues as a parked call, because a stack would be most of its memory. */

struct identities;
struct rpc_call;

struct rpc_method {
	const char *name;
	enum grpc_type type;
	const ProtobufCMessageDescriptor *request;
	/* Handles the first request, and may wait. NULL: the call fails with UNIMPLEMENTED. */
	enum code (*start)(struct rpc_call *call, const void *request, struct arena *arena, struct err *err);
	/* Makes the call a watcher. Runs after `start`, and after each change once the last response has left.
	 * Sends at most one response, and must not wait. A unary call ends with that response. */
	enum code (*push)(struct rpc_call *call, struct arena *arena, struct err *err);
	/* Handles a later request of a bidirectional stream; `push` follows. Must not wait. */
	void (*receive)(struct rpc_call *call, const void *request);
	/* The entries whose X509-SVIDs or bundles a watcher uses (usage.h); may be NULL. */
	void (*uses)(const struct rpc_call *call, struct arena *arena, struct identities *out);
};

struct rpc_service {
	const char *name, *short_name; /* in paths; in the log */
	const char *metric;            /* "workload_api"; NULL: its calls are not counted */
	const char *open_metric;       /* counts its open calls; NULL: none */
	bool needs_header;
	const struct rpc_method *methods; /* ends with one that has no name */
};
extern const struct rpc_service workload_service, sds_service, health_service, delegated_service, debug_service;
extern const struct rpc_service logger_service, status_service, probe_service;

struct rpc_socket {
	struct agent *agent;
	const struct rpc_service *services[5]; /* ends with NULL */
	ptrdiff_t max[RESOURCES];              /* connections and bytes of all callers together */
	struct account total;
	struct grpc_server server;
	struct listener *listener;
	struct listener *first_listener; /* stays open, because a container may have mounted its file */
	struct err lost; /* about its path. ALREADY_EXISTS: another process listens there. */
	struct slab *slab;
	struct schedule schedule;
	struct link conns, watchers;
	size_t n_deferred; /* watchers whose `push` waits for the loop */
	size_t unsent;     /* bytes of responses */
	size_t open[4];    /* calls of each service */
	int64_t warned_ms;
	int64_t invisible_caller_ms; /* of the last caller from outside the PID namespace; 0: one was served since */
	struct {                   /* of the memory in the buffers of connections */
		struct link conns; /* that were active since the last measurement, or had something in their buffers */
		struct message message;
		bool is_posted;
		size_t traffic; /* bytes charged or refunded since `last_ms` */
		int64_t last_ms;
	} measuring;
};

struct rpc_call {
	struct grpc_call grpc;
	struct agent *agent;
	const struct rpc_service *service;
	const struct rpc_method *method;
	struct rpc_socket *socket;
	struct workload_attestation *attestation; /* of the caller; set by rpc_attest */
	struct workload_attestation *subject;     /* of the process for which a delegate asks */
	uint64_t arrived;                         /* how many attestations of the process had begun before this call */
	uint32_t version;                         /* of `attestation`, when the caller was last checked */
	pid_t pid;
	uint64_t choice; /* see METADATA_CHOICE; 0: the caller uses all its SVIDs */
	void *state; /* the method's; freed with the call */
	size_t state_size;
	size_t charged; /* see rpc_reserve */
	struct schedule_step step;
	bool is_deferred, has_turn;
	bool wants_empty_bundles; /* see METADATA_EMPTY_BUNDLES */
	uint64_t sent;    /* see rpc_has_changed */
	struct link link; /* in the socket's watchers */
	size_t *open;
	int64_t started_us;
};

/* The caller has set `agent`, `services` and `max`. Call rpc_free after the loop has stopped. */
void rpc_init(struct rpc_socket *socket);
enum code rpc_bind(struct rpc_socket *socket, const char *path, struct err *err); /* the caller owns the old listener */
void rpc_free(struct rpc_socket *socket);

bool rpc_has_unanswered(const struct rpc_socket *socket); /* whether a call waits for its first response */
/* Sends GOAWAY on the connections that were accepted before that time, and closes them after `finish_ms`. */
void rpc_drain(struct rpc_socket *socket, int64_t accepted_before_ms, int64_t finish_ms);

/* The cache has changed: calls `push` of each watcher, at once or when it is the caller's turn. */
void rpc_notify(struct rpc_socket *socket);
void rpc_notify_touched(struct rpc_socket *socket); /* only the watchers that cache_is_touched names */
void rpc_notify_users(struct rpc_socket *socket,
		      const struct workload_attestation *attestation); /* only its watchers */

const struct local_caller *rpc_caller(const struct rpc_call *call);

/* Memory up to this size is charged, but never refused: it is covered by the admission of the call. */
enum { RPC_SMALL_BYTES = 4 << 10 };

/* RESOURCE_EXHAUSTED, with REASON_CALLER_QUOTA, if the process uses more than its share of the memory. */
enum code rpc_check_memory(struct rpc_socket *socket, const struct account *process, struct err *err);

/* For `start`, before it waits or does much work: charges the call's state and `bytes` more to the caller, in place of
 * the previous amount, and lets other callers run. RESOURCE_EXHAUSTED or CANCELLED. */
enum code rpc_reserve(struct rpc_call *call, size_t bytes, struct err *err);

/* Before the first response with the present selectors, these check that the caller is still the attested process. */
enum code rpc_send(struct rpc_call *call, const void *message, struct err *err);
enum code rpc_send_raw(struct rpc_call *call, struct buf *message, struct err *err);

/* Does a response with this checksum differ from the last one? Records it as sent. */
bool rpc_has_changed(struct rpc_call *call, uint64_t sum);

#define RPC_ABOUT(call)                                                                                                \
	KV("subsystem_name", "endpoints"), KV("service", (call)->service->short_name),                                 \
		KV("method", (call)->method->name), KV_NUM("pid", (call)->pid)

/* For each line above the debug level that a call causes. */
#define RPC_LOG(level, call, msg, ...)                                                                                 \
	log_for_caller((level), account_owner((call)->grpc.conn->account), (msg), RPC_ABOUT(call), __VA_ARGS__)

#endif
