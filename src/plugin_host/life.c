/* SPDX-License-Identifier: Apache-2.0 */
/* The life of a plugin, one task of the host's loop.
 *
 *   STARTS --configured--> RUNS --died, hung--> PAUSES --(0.1 s, 1 s, 2 s ... 1 min)--> STARTS
 *     |                      |
 *     |                      +--told to end--> OVER
 *     +--the first time, and it failed--> OVER: the server does not start
 *     +--later, or it is optional: PAUSES
 */
#include "plugin_host/inside.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"
#include "plugin_host/process.h"

enum {
	PAUSE_FIRST_MS = 100, /* who is killed once is back at once */
	PAUSE_MS = 1000,
	PAUSE_MOST_MS = 60 * 1000,
	STEADY_MS = 60 * 1000, /* one that has run for so long begins anew with the first */
	EXIT_MS = 2000,
};

void life_wake(struct external *plugin)
{
	wait_done(&plugin->event);
}

/* --- the process --- */

static void heard_line(void *ctx, bool error, const char *text, size_t len)
{
	struct external *plugin = ctx;

	if (error) {
		output_log(plugin, text, len);
	} else if (!plugin->has_line) {
		buf_append(&plugin->first_line, text, len);
		plugin->has_line = true;
		life_wake(plugin);
	}
}

static void heard_end(void *ctx)
{
	struct external *plugin = ctx;

	plugin->output_ended = true;
	life_wake(plugin);
}

static char *const *make_environment(const struct config_plugin *plugin, const char *socket_dir, struct arena *arena)
{
	const char *const own[] = {
		arena_printf(arena, "%s=%s", plugin->type,
			     plugin->type), /* by which it knows that a host has started it */
		"PLUGIN_PROTOCOL_VERSIONS=1",
		"PLUGIN_MIN_PORT=10000",
		"PLUGIN_MAX_PORT=25000",
		arena_printf(arena, "PLUGIN_UNIX_SOCKET_DIR=%s", socket_dir),
		"PLUGIN_CLIENT_CERT", /* these two would make the plugin use TLS or another protocol */
		"PLUGIN_MULTIPLEX_GRPC",
	};

	return process_environment(own, sizeof own / sizeof own[0], arena);
}

struct process_options external_command(const struct config_plugin *declared, const char *socket_dir,
					struct arena *arena)
{
	const char **argv = arena_zalloc(arena, (declared->args.n + 2) * sizeof *argv);

	argv[0] = declared->cmd;
	for (size_t i = 0; i < declared->args.n; i++)
		argv[i + 1] = declared->args.items[i];
	return (struct process_options){ .path = declared->cmd,
					 .argv = (char *const *)argv,
					 .env = make_environment(declared, socket_dir, arena) };
}

static enum code start_process(struct external *plugin, struct err *err)
{
	const struct config_plugin *declared = plugin->declared;
	OWN_STRUCT(arena) arena = arena_new();
	struct process_options options = external_command(declared, plugin->host->folder, arena);

	if (declared->checksum != NULL)
		TRY(process_check_sum(plugin->declared->cmd, declared->checksum, err));
	options.loop = plugin->host->loop;
	options.line = heard_line;
	options.ended = heard_end;
	options.ctx = plugin;
	plugin->has_line = plugin->output_ended = plugin->panics = false;
	plugin->first_line.len = 0;
	return process_start(&options, &plugin->process, err);
}

/* --- the task --- */

static enum code start(struct external *plugin, struct err *err)
{
	struct err why = { 0 };
	enum code rc;

	plugin->last_errors.len = 0;
	rc = start_process(plugin, &why);
	if (rc != CODE_OK)
		return err_set(err, rc, "failed to load plugin \"%s\": failed to launch plugin: %s", plugin->name, why.text);
	host_show(plugin, PHASE_STARTS, NULL);
	return session_begin(plugin, err);
}

/* One that has run gets a moment: it may be printing of what it dies. */
static void end(struct external *plugin, bool ran, char how[32])
{
	session_end(plugin, ran && plugin->told_to_end);
	if (plugin->process == NULL)
		return;
	if (!ran)
		process_kill(plugin->process);
	process_end(TAKE(plugin->process), clock_mono_ms() + EXIT_MS, how);
}

/* Returns when the plugin exits or must stop. Fails if the plugin hangs. */
static enum code supervise(struct external *plugin, struct err *err)
{
	while (plugin->connected && !plugin->told_to_end) {
		if (plugin->told_to_reload) {
			plugin->told_to_reload = false;
			session_reload(plugin);
			continue;
		}
		TRY(watch_tick(plugin, err));
		plugin->event.done = false;
		if (task_wait(&plugin->event, plugin->watch.next_ms) == CODE_CANCELLED)
			break;
	}
	return CODE_OK;
}

/* Returns how long the plugin has worked. Sets `why` if the plugin was killed because it hung. */
static int64_t run(struct external *plugin, struct err *why)
{
	int64_t since_ms = clock_mono_ms();
	struct err cause = { 0 };
	enum code rc;

	plugin->awaits_service = false;
	host_show(plugin, PHASE_RUNS, NULL);
	wait_done(&plugin->settled);
	watch_start(plugin);
	calls_begin_waiting(plugin);
	rc = supervise(plugin, &cause);
	watch_stop(plugin);
	if (rc == CODE_OK)
		return clock_mono_ms() - since_ms;
	log_error(
		"Plugin is hung; restarting it", ABOUT(plugin), KV("error", cause.text),
		KV("remedy", "if this repeats, check the plugin's log output and the services that the plugin calls"));
	err_set(why, CODE_UNAVAILABLE, "the plugin is being restarted because %s", cause.text);
	host_show_suspicion(plugin, why);
	process_kill(plugin->process);
	return plugin->watch.hung_since_ms - since_ms;
}

static void rest(struct external *plugin, int64_t pause_ms, const struct err *why)
{
	plugin->next_start_ms = clock_mono_ms() + pause_ms;
	host_show(plugin, PHASE_PAUSES, why);
	calls_give_up(plugin, plugin->next_start_ms, why);
	while (!plugin->told_to_end) {
		plugin->event.done = false;
		if (task_wait(&plugin->event, plugin->next_start_ms) != CODE_OK)
			return;
	}
}

static int64_t next_pause(int64_t pause_ms, int64_t ran_ms)
{
	if (pause_ms == 0 || ran_ms >= STEADY_MS)
		return PAUSE_FIRST_MS;
	if (pause_ms < PAUSE_MS)
		return PAUSE_MS;
	return pause_ms < PAUSE_MOST_MS / 2 ? 2 * pause_ms : PAUSE_MOST_MS;
}

static void count_restart(const struct external *plugin)
{
	metric_add(metric_get(METRIC_COUNTER, NAME "_plugin_restarts_total",
			      METRIC_LABELS({ "type", plugin->type }, { "name", plugin->name })),
		   1);
}

static void fill_plugin(const struct external_state *state, void *ctx __attribute__((unused)))
{
	const struct metric_label *who = METRIC_LABELS({ "type", state->type }, { "name", state->name });

	metric_set(metric_get(METRIC_GAUGE, NAME "_plugin_runs", who), state->runs);
	metric_get(METRIC_COUNTER, NAME "_plugin_restarts_total", who); /* it is there before it rises */
}

void external_fill_gauges(void)
{
	external_each(fill_plugin, NULL);
}

void life_run(void *arg)
{
	struct external *plugin = arg;
	struct err why = { 0 };
	int64_t pause_ms = 0;
	bool first = true;

	do {
		char how[32] = "";
		int64_t ran_ms = 0;
		bool has_exited;
		enum code rc;

		why = (struct err){ 0 };
		rc = start(plugin, &why);
		if (rc == CODE_OK)
			ran_ms = run(plugin, &why);
		if (plugin->told_to_end && rc == CODE_OK)
			log_debug("Unloading plugin", ABOUT(plugin));
		has_exited = plugin->output_ended;
		end(plugin, rc == CODE_OK, how); /* reads the rest of its standard error */
		if (rc != CODE_OK && has_exited)
			output_explain(plugin, &why);
		if (rc != CODE_OK && !first && !plugin->told_to_end)
			log_error("Failed to restart plugin", ABOUT(plugin), KV("error", why.text));
		if (plugin->told_to_end || (first && rc != CODE_OK && !plugin->is_optional))
			break;
		if (!plugin->settled.done) {
			plugin->first_error = why;
			wait_done(&plugin->settled);
		}
		if (rc == CODE_OK && why.code == CODE_OK) {
			log_error("plugin process exited", ABOUT(plugin), KV("path", plugin->declared->cmd), KV("error", how));
			err_set(&why, CODE_UNAVAILABLE, "the plugin exited (%s) and is being restarted", how);
		}
		why.code = CODE_UNAVAILABLE; /* for callers, whatever code a failed restart had */
		pause_ms = next_pause(pause_ms, ran_ms);
		rest(plugin, pause_ms, &why);
		count_restart(plugin);
		first = false;
	} while (!plugin->told_to_end);
	if (why.code == CODE_OK)
		err_set(&why, CODE_UNAVAILABLE, "the plugin has exited");
	buf_done(&plugin->last_errors);
	calls_give_up(plugin, INT64_MAX, &why);
	host_show(plugin, PHASE_OVER, &why);
	wait_done(&plugin->settled);
	wait_done(&plugin->over);
}
