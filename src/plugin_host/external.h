/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PLUGIN_HOST_EXTERNAL_H
#define PLUGIN_HOST_EXTERNAL_H

#include "base/arena.h"
#include "base/err.h"
#include "config/config.h"
#include "grpc/header.h"

#include <protobuf-c/protobuf-c.h>
#include <stdbool.h>
#include <stdint.h>

/* External plugins: programs of their own, which speak SPIRE's plugin protocol. One thread of the process starts them all, has one
 * connection to each with as many calls at once as there are, and starts one anew that has died: after a pause that grows, and nobody
 * calls it before it is configured again. A hung plugin is killed and restarted in the same way (watch.c). */
struct external;

/* Starts the program of a block of plugins {} with plugin_cmd, and waits until it is configured. Blocks: outside of any loop. The text
 * of an error is SPIRE's: "failed to load plugin ...", "failed to configure plugin ...". */
enum code external_open(const struct config *config, const struct config_plugin *declared, struct external **out, struct err *err);
/* The same, but a plugin that fails to start is restarted like one that has exited. *out is then set too. */
enum code external_open_optional(const struct config *config, const struct config_plugin *declared,
				 struct external **out, struct err *err);
/* For a plugin that needs its service, such as a KMS, in order to start. If the start fails with REASON_PLUGIN_SERVICE,
 * *out is set too, and the plugin is restarted until it works. Until then, its calls fail at once. */
enum code external_open_unreachable(const struct config *config, const struct config_plugin *declared,
				    struct external **out, struct err *err);
/* Tells it to end, and waits; no call may be under way. Blocks as well. NULL is fine. */
void external_close(struct external *plugin);

/* For `validate`: starts it, asks it what it thinks of its plugin_data, and ends it. */
enum code external_validate(const struct config *config, const struct config_plugin *declared, struct err *err);

/* Reads plugin_data_file again (SIGUSR1): plugins whose file has changed are configured with it, or keep what they had if they refuse it. */
void external_reload(void);

/* What SPIRE says when such a block is read: its name, plugin_checksum. Opens nothing. */
enum code external_check(const struct config_plugin *declared, struct err *err);

/* --- calls: from a task of any loop ---
 *
 * `method` is one of the type's service ("Attest"). Messages are protobuf-c's. The codes are the plugin's, its texts begin with
 * "nodeattestor(NAME): ", as in SPIRE. A plugin that is just starting anew is waited for; if that takes longer than the deadline
 * (clock_mono_ms), the call fails at once.
 * A plugin's CANCELLED becomes UNAVAILABLE, unless the plugin is a server's NodeAttestor.
 *
 * The deadline of external_call is also the time that a working plugin may take: a plugin that exceeds it, and answers
 * no other call of that method, is restarted. To give up earlier, use task_limit. For external_recv that time is at
 * least a minute, and INT64_MAX marks a subscription, which may stay silent. */

/* One message each way. The plugin gets only a few calls of one owner (base/owner.h) at a time. If the plugin exits
 * during a call, the call is repeated a few times, so it must be safe to carry out twice. */
enum code external_call(struct external *plugin, const char *method, const void *request, const ProtobufCMessageDescriptor *reply,
			struct arena *arena, void **out, int64_t deadline_ms, struct err *err);

struct external_stream;
/* `metadata` may be NULL. The deadline is that of the plugin's being there. */
enum code external_stream_open(struct external *plugin, const char *method, const struct header *metadata, int64_t deadline_ms,
			       struct external_stream **out, struct err *err);
void external_send(struct external_stream *stream, const void *message); /* does not wait; if the stream has ended, external_recv tells */
void external_send_end(struct external_stream *stream);
/* The next message; *out == NULL: the stream has ended with OK. Not OK: it has ended so, or the deadline has passed; nothing but
 * external_stream_close may follow. */
enum code external_recv(struct external_stream *stream, const ProtobufCMessageDescriptor *type, struct arena *arena, void **out,
			int64_t deadline_ms, struct err *err);
void external_stream_close(struct external_stream *stream); /* NULL is fine */
OWNABLE_STRUCT(external_stream, external_stream_close)

/* --- what plugins may ask of a server --- */

struct server;
/* From here on IdentityProvider and AgentStore answer; before, and after external_unserve, they say that they are not there yet. The
 * latter waits for what is under way, so the replica still has to run. Both outside of any loop's thread but the caller's own. */
enum code external_serve(const struct server *server, struct err *err);
void external_unserve(void);
/* The IDs that AgentStore has found for any plugin since the mark; at most the last 1,024. On any thread. */
uint64_t found_agents_mark(void);
struct strings found_agents_since(uint64_t mark, struct arena *arena);

/* --- how they are --- */

struct external_state {
	const char *type, *name;
	bool runs;         /* it is configured, and does not seem to be hung */
	int pid;           /* 0: there is no process */
	int64_t for_ms;    /* that it has been so */
	unsigned restarts;
	unsigned calls;    /* under way or waiting for it */
	const char *why;   /* it does not run; "" if it does */
};
/* Each external plugin of the process, in the order of their start. Thread-safe; texts live for the call. */
void external_each(void (*each)(const struct external_state *state, void *ctx), void *ctx);
void external_fill_gauges(void); /* before the page of metrics is written */

#endif
