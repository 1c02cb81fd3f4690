/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_CLIENT_H
#define CLI_CLIENT_H

#include "cli/rpc.h"
#include "grpc/channel_stream.h"

/* A blocking facade over a gRPC channel, for commands. A client has one server and makes one call at a time. Any thread
 * may use it, one at a time, but not a task. Errors are those of grpc/channel.h and grpc/channel_stream.h. */
struct client;
struct context;

struct client_options {
	const char *unix_path; /* or: */
	const char *tcp;       /* HOST:PORT, with TLS */

	const char *server_id;    /* the SPIFFE ID that the server must have; NULL: any */
	const struct span *roots; /* DER; with none, the server's chain is not verified */
	size_t n_roots;
	const struct span *chain; /* the client certificate in DER, leaf first; optional */
	size_t n_chain;
	EVP_PKEY *key;
	const struct context *login; /* optional: its file keeps the epoch that the client has seen (grpc/epoch.h) */

	bool is_default_path;       /* as in grpc/channel.h */
	bool plain_path;            /* errors name unix_path as spire-agent does, without the "//" of spire-server */
	int64_t connect_timeout_ms; /* 0: 20 s, as in grpc-go */
};

void client_prepare_process(void); /* for a command that creates a loop before its first client_open */
extern bool client_is_load;        /* set by a benchmark before it starts threads: ask for no priority */

/* Connects, and copies what it needs of `options`. If the connection is lost, the next call connects again. */
enum code client_open(const struct client_options *options, struct client **out, struct err *err);
void client_close(struct client *client); /* NULL is fine */
OWNABLE_STRUCT(client, client_close)

/* Where a command looks for the server or the agent if no socket is named. */
struct client_sockets {
	const char *program; /* "server" or "agent" */
	const char *spire, *service;
	const char *variable; /* that names the socket */
};
/* SPIRE's path comes first, because scripts that name no socket have always meant it. Unless `quiet`, warns if both
 * paths are in use. Open the result with is_default_path. */
const char *client_find_socket(const struct client_sockets *sockets, bool quiet);

/* The socket for -instance: the template in the environment variable `variable`, with `instance` for each %i. */
enum code client_instance_socket(const char *variable, const char *instance, struct arena *arena, const char **out,
				 struct err *err);

/* Sets metadata for all later calls, or with `value` NULL removes it. The name is lowercase. Both are copied. */
void client_metadata(struct client *client, const char *name, const char *value);
/* Sets the timeout of each later call; 0, as at first: none. */
void client_timeout(struct client *client, int64_t ms);

/* A unary call of "/package.Service/Method". *out is a message of type `reply` in the arena. */
enum code client_call(struct client *client, const char *method, const void *request,
		      const ProtobufCMessageDescriptor *reply, struct arena *arena, void **out, struct err *err);
enum code client_rpc(struct client *client, struct rpc rpc, struct arena *arena, struct err *err); /* the same, typed */

/* A streaming call. After an error, or after client_recv has returned NULL, only client_stream_end may follow. */
enum code client_stream(struct client *client, const char *method, struct err *err);
enum code client_send(struct client *client, const void *message, struct err *err); /* waits for flow control */
enum code client_send_end(struct client *client, struct err *err);                  /* half-closes */
/* The next message; *out is NULL if the call has ended with OK. */
enum code client_recv(struct client *client, const ProtobufCMessageDescriptor *type, struct arena *arena, void **out,
		      struct err *err);
void client_stream_end(struct client *client); /* resets the call if it is still open */

/* The error of each call to Trefoil's own API that the server does not know. Commands need no text of their own, except
 * for an RPC that the previous release lacks. Returns UNIMPLEMENTED. */
enum code client_unsupported(struct err *err);

/* A header or trailer of the last response, valid until the next call; NULL: none. */
const char *client_trailer(const struct client *client, const char *name);

/* Runs `task` as a task that may use the client's channel, and returns its result. */
typedef enum code client_task_fn(struct channel *channel, void *arg, struct err *err);
enum code client_run(struct client *client, client_task_fn *task, void *arg, struct err *err);

#endif
