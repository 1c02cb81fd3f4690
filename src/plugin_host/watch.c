/* SPDX-License-Identifier: Apache-2.0 */
/* Detects a hung plugin of any type, in two ways.
 *
 * The process: a gRPC health check goes out every second. Any reply counts, also UNIMPLEMENTED. (An HTTP/2 PING would
 * be cheaper, but grpc-go closes connections that ping often.) Silence is counted in ticks, so a pause of the whole
 * machine does not count against the plugin.
 *
 * The calls: each method has at most one sample, the first call since the method's last answer. The sample stays open
 * when its caller gives up, so callers with short deadlines neither hide a hang nor make a slow plugin look hung. The
 * plugin is hung when a sample reaches its time limit and the method has answered no other call in that time. */
#include "plugin_host/inside.h"

#include "base/clock.h"
#include "base/fault.h"
#include "plugin_host/process.h"

#include <string.h>

enum {
	TICK_MS = 1000,
	SUSPECT_TICKS = 2,      /* of silence: the plugin is reported as not running */
	IDLE_TICKS = 10,        /* a silent process that uses no CPU is restarted */
	BUSY_TICKS = 120,       /* a silent process that computes, for example an RSA key, gets more time */
	BUSY_CPU_MS = 100,
	SUSPECT_CALL_MS = 2000, /* after a restart for unanswered calls */
};

struct watched_method {
	struct watched_method *next;
	const char *path;
	struct external_stream *sample; /* NULL: none, or it has ended without an answer */
	int64_t since_ms, due_ms;       /* of the sample; 0: the last call was answered */
};

/* --- calls --- */

struct watched_method *watch_method(struct external *plugin, const char *path)
{
	struct watched_method *method = plugin->watch.methods;

	while (method != NULL && strcmp(method->path, path) != 0)
		method = method->next;
	if (method != NULL)
		return method;
	method = arena_alloc(plugin->arena, sizeof *method);
	*method = (struct watched_method){ .next = plugin->watch.methods, .path = arena_strdup(plugin->arena, path) };
	plugin->watch.methods = method;
	return method;
}

void watch_expect(struct watched_method *method, struct external_stream *stream, int64_t due_ms)
{
	int64_t now_ms = clock_mono_ms();

	if (method->since_ms != 0)
		return;
	method->sample = stream;
	method->since_ms = now_ms;
	method->due_ms = now_ms + fault_number("plugin.hung_ms", due_ms - now_ms);
}

static void drop_sample(struct watched_method *method)
{
	method->since_ms = 0;
	if (method->sample != NULL)
		stream_release(TAKE(method->sample));
}

void watch_answered(struct external *plugin, struct watched_method *method)
{
	plugin->watch.silent_ticks = 0;
	if (method == plugin->watch.hung_method)
		plugin->watch.hung_method = NULL;
	drop_sample(method);
}

bool watch_keeps(const struct watched_method *method, const struct external_stream *stream)
{
	return method != NULL && method->sample == stream;
}

void watch_forget(struct watched_method *method, const struct external_stream *stream)
{
	if (watch_keeps(method, stream))
		method->sample = NULL;
}

/* Only the oldest sample counts: later calls may be waiting for a lock that a long call holds. */
static struct watched_method *oldest_unanswered(const struct watch *watch)
{
	struct watched_method *oldest = NULL;

	for (struct watched_method *method = watch->methods; method != NULL; method = method->next)
		if (method->since_ms != 0 && (oldest == NULL || method->since_ms < oldest->since_ms))
			oldest = method;
	return oldest;
}

static const char *name_of(const struct watched_method *method)
{
	return strrchr(method->path, '/') + 1;
}

/* --- the process --- */

static void send_check(struct external *plugin)
{
	static const struct channel_call call = { .path = "/grpc.health.v1.Health/Check" };
	static const uint8_t request[] = "\x0a\x06plugin"; /* service = "plugin", as go-plugin registers it */
	struct watch *watch = &plugin->watch;

	watch->cpu_ms = process_cpu_ms(plugin->process);
	watch->silent_ticks = 0;
	channel_stream_free(watch->check);
	watch->check = channel_stream_open(plugin->channel, &call);
	channel_stream_send_bytes(watch->check, (struct span){ request, sizeof request - 1 });
	channel_stream_close_send(watch->check);
}

/* --- the verdict --- */

static enum code check_process(struct external *plugin, struct err *err)
{
	struct watch *watch = &plugin->watch;
	bool busy;

	if (watch->check == NULL || channel_stream_status(watch->check) != NULL) {
		send_check(plugin);
		return CODE_OK;
	}
	watch->silent_ticks++;
	watch->hung_since_ms = clock_mono_ms() - (int64_t)watch->silent_ticks * TICK_MS;
	if (process_is_stopped(plugin->process))
		return err_set(err, CODE_UNAVAILABLE, "its process was stopped by a signal");
	busy = process_cpu_ms(plugin->process) - watch->cpu_ms >= BUSY_CPU_MS;
	if (watch->silent_ticks < (busy ? BUSY_TICKS : fault_number("plugin.silent_s", IDLE_TICKS)))
		return CODE_OK;
	return err_set(err, CODE_UNAVAILABLE, "it has not responded to a health check for %d s", watch->silent_ticks);
}

static enum code check_calls(struct watch *watch, struct err *err)
{
	struct watched_method *method = oldest_unanswered(watch);

	if (method == NULL || clock_mono_ms() < method->due_ms)
		return CODE_OK;
	watch->hung_method = method;
	watch->hung_since_ms = method->since_ms;
	return err_set(err, CODE_UNAVAILABLE, "it has not responded to any %s call for %d s", name_of(method),
		       (int)((clock_mono_ms() - method->since_ms) / 1000));
}

static void report_suspicion(struct external *plugin)
{
	const struct watch *watch = &plugin->watch;
	const struct watched_method *method = watch->hung_method;
	struct err why = { 0 };

	if (watch->silent_ticks >= SUSPECT_TICKS)
		err_set(&why, CODE_UNAVAILABLE, "the plugin is not responding to health checks");
	else if (method != NULL && method->since_ms != 0 && clock_mono_ms() - method->since_ms >= SUSPECT_CALL_MS)
		err_set(&why, CODE_UNAVAILABLE, "the plugin is still not responding to %s calls after a restart",
			name_of(method));
	host_show_suspicion(plugin, &why);
}

enum code watch_tick(struct external *plugin, struct err *err)
{
	struct watch *watch = &plugin->watch;
	int64_t now_ms = clock_mono_ms(), late_ms = now_ms - watch->next_ms;

	if (late_ms < 0)
		return CODE_OK;
	watch->next_ms = now_ms + TICK_MS;
	/* This process did not run, so the plugin's answers may be unread. */
	for (struct watched_method *method = watch->methods; method != NULL && late_ms > TICK_MS; method = method->next)
		method->due_ms += late_ms + TICK_MS;
	TRY(check_process(plugin, err));
	TRY(check_calls(watch, err));
	report_suspicion(plugin);
	return CODE_OK;
}

void watch_start(struct external *plugin)
{
	plugin->watch.silent_ticks = 0;
	plugin->watch.next_ms = clock_mono_ms() + TICK_MS;
}

void watch_stop(struct external *plugin)
{
	channel_stream_free(TAKE(plugin->watch.check));
	for (struct watched_method *method = plugin->watch.methods; method != NULL; method = method->next)
		drop_sample(method);
}
