/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PLUGIN_HOST_INSIDE_H
#define PLUGIN_HOST_INSIDE_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/list.h"
#include "base/loop.h"
#include "base/task.h"
#include "base/turns.h"
#include "config/config.h"
#include "grpc/channel_stream.h"
#include "plugin_host/external.h"

#include <pthread.h>
#include <stdatomic.h>

/* What the files of this room share. All of a plugin but `seen` belongs to the host's thread. */

struct process;
struct listener;

struct host { /* there is one, as long as there is a plugin */
	struct loop *loop;
	struct conn_pool *pool;
	struct listener *services;
	const char *folder; /* of the sockets */
};

enum phase { PHASE_STARTS, PHASE_RUNS, PHASE_PAUSES, PHASE_OVER };

struct watched_method;

struct watch { /* watch.c */
	int64_t next_ms; /* of the next tick */
	struct channel_stream *check; /* the last health check; NULL: none */
	int silent_ticks;
	int64_t cpu_ms; /* the process's CPU time when the check was sent */
	struct watched_method *methods;
	struct watched_method *hung_method; /* caused the last restart and has not answered since */
	int64_t hung_since_ms;              /* set when watch_tick fails */
};

struct external {
	struct link link; /* in the order of their start; under the lock */
	struct host *host;
	struct arena *arena; /* of the texts */
	const char *side; /* "server" or "agent" */
	const char *type, *name, *service, *prefix, *subsystem;
	const struct config_plugin *declared;
	const char *trust_domain;
	struct wait settled, over; /* it runs for the first time or cannot; its task has ended */

	/* life.c */
	struct wait event; /* something of what follows has changed */
	bool validates; /* it is asked by `validate`, and never called */
	bool is_optional;       /* it is restarted even if its first start fails */
	struct err first_error; /* of that start */
	bool awaits_service;    /* see external_open_unreachable; ends with the first successful start */
	bool told_to_end, told_to_reload;
	bool configures; /* it is being asked something that may take long */
	char sum[65];    /* of the text that it is configured with */
	enum phase phase;
	int64_t next_start_ms; /* PHASE_PAUSES */
	struct process *process;
	struct buf first_line; /* of its standard output */
	bool has_line, output_ended;
	struct buf last_errors; /* the last lines of its standard error that the log shows at debug level only */
	bool panics; /* what it prints from here on is how it died */
	char *socket; /* the path that it has told; NULL: none */
	char *tcp_address; /* instead of `socket` */
	struct channel *channel;
	bool connected; /* no connection of the channel has failed; a failure means that the plugin is gone */
	bool has_config;
	struct external_stream *broker, *output;

	/* call.c */
	struct link waiting; /* struct external_stream */
	atomic_uint calls;
	struct turns turns; /* for unary calls, from any thread */

	struct watch watch;

	struct { /* under the lock: for any thread */
		enum phase phase;
		int pid;
		int64_t since_ms;
		unsigned restarts;
		struct err why; /* in PHASE_RUNS: why it seems to be hung, or OK */
	} seen;
};

/* --- host.c --- */

void host_show(struct external *plugin, enum phase phase, const struct err *why); /* sets both phases */
void host_show_suspicion(struct external *plugin, const struct err *why); /* in PHASE_RUNS; OK: it answers */
bool host_is_down(const struct external *plugin, struct err *why); /* from any thread */
/* Runs it as a task of the host's loop and waits: from any thread but that one, which it blocks. False: there is no host. */
bool host_do(void (*run)(void *arg), void *arg);

/* Pairs of each line about a plugin. */
#define ABOUT(plugin)                                                                                                  \
	KV_BOOL("external", true), KV("plugin_name", (plugin)->name), KV("plugin_type", (plugin)->type), KV("subsystem_name", "catalog")

/* --- life.c --- */

void life_run(void *plugin); /* a task of the host's loop, until it is told to end */
void life_wake(struct external *plugin);

/* --- session.c: from the plugin's own task --- */

enum code session_begin(struct external *plugin, struct err *err); /* all up to Configure */
void session_reload(struct external *plugin);
void session_end(struct external *plugin, bool kindly);             /* kindly: tells it to end first */

/* --- call.c --- */

/* As external_call and external_stream_open, for the plugin's own task: `path` is whole, and it need not run yet. `deaf`: messages
 * are dropped as they come. */
enum code call_early(struct external *plugin, const char *path, const void *request, const ProtobufCMessageDescriptor *reply,
		     struct arena *arena, void **out, int64_t deadline_ms, struct err *err);
enum code stream_early(struct external *plugin, const char *path, bool deaf, struct external_stream **out, struct err *err);
void calls_begin_waiting(struct external *plugin);                            /* it runs */
void calls_give_up(struct external *plugin, int64_t before_ms, const struct err *why); /* those whose deadline is sooner than that */
void stream_release(struct external_stream *stream); /* no longer a sample: frees it if its caller has left */

/* --- watch.c --- */

/* From the plugin's own task, around and during PHASE_RUNS. watch_tick is due at watch.next_ms; it fails with the cause
 * if the plugin is hung. */
void watch_start(struct external *plugin);
enum code watch_tick(struct external *plugin, struct err *err);
void watch_stop(struct external *plugin);

struct watched_method *watch_method(struct external *plugin, const char *path);
/* `stream` waits for an answer, which a working plugin gives by `due_ms`. The stream may become the method's sample. */
void watch_expect(struct watched_method *method, struct external_stream *stream, int64_t due_ms);
void watch_answered(struct external *plugin, struct watched_method *method); /* releases the sample */
bool watch_keeps(const struct watched_method *method, const struct external_stream *stream); /* is it the sample? */
void watch_forget(struct watched_method *method, const struct external_stream *stream);      /* it is being freed */

/* --- output.c --- */

void output_log(struct external *plugin, const char *line, size_t len); /* a line of its standard error */
void output_explain(struct external *plugin, struct err *err); /* appends `last_errors` to the error of a start */

/* --- services.c --- */

enum code services_open(struct host *host, struct err *err);
void services_close(struct host *host);
void services_cancel(void); /* the questions under way; waits for their end */

#endif
