/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Tasks: what the loops of this server do now, and how its external plugins are, for who wonders why it does not answer. A loop's tasks are its own: each is
 * asked by a message, all at once; one that does not answer in time is what is looked for. */
#include "api/handlers/svc.h"
#include "base/clock.h"
#include "base/letter.h"
#include "base/list.h"
#include "cluster.pb-c.h"
#include "plugin_host/external.h"
#include "server/server.h"

#include <stdlib.h>

enum { ANSWER_MS = 1000, LOOPS_MAX = 96 };

/* A question to a loop, and its answer. */
struct look {
	struct letter letter;
	struct message there;
	struct loop *loop;
	char name[LOOP_NAME];
	int64_t idle_ms;
	struct seen {
		const char *name;
		int64_t waits_ms;
	} *tasks;
	size_t n, room;
};

struct looks {
	struct look *items[LOOPS_MAX];
	size_t n;
};

static void look_free(struct letter *letter)
{
	struct look *look = LIST_ITEM(letter, struct look, letter);

	free(look->tasks);
	free(look);
}

static void add_task(const char *name, int64_t waits_ms, void *ctx)
{
	struct look *look = ctx;

	if (look->n == look->room)
		look->tasks = xrealloc(look->tasks, (look->room = 2 * look->room + 16) * sizeof *look->tasks);
	look->tasks[look->n++] = (struct seen){ name, waits_ms };
}

static void look_about(struct message *message)
{
	struct look *look = LIST_ITEM(message, struct look, there);

	task_each(look->loop, add_task, look);
	letter_answer(&look->letter);
}

static void ask(struct loop *loop, void *ctx)
{
	struct looks *looks = ctx;
	struct look *look;

	if (looks->n == LOOPS_MAX)
		return;
	look = looks->items[looks->n++] = xcalloc(1, sizeof *look);
	letter_init(&look->letter, look_free);
	look->there.deliver = look_about;
	look->loop = loop;
	look->idle_ms = loop_idle_ms(loop);
	snprintf(look->name, sizeof look->name, "%s", loop_name(loop));
	loop_post(loop, &look->there);
}

static Pb__ClusterLoop *describe(struct call *call, struct look *look, bool answered)
{
	Pb__ClusterLoop *out = pb_new(&pb__cluster_loop__descriptor, call->arena);

	out->name = arena_strdup(call->arena, look->name);
	out->idle_ms = look->idle_ms;
	out->stuck = !answered;
	if (!answered)
		return out; /* its task list may be written just now */
	out->tasks = arena_alloc(call->arena, (look->n + 1) * sizeof *out->tasks);
	for (size_t i = 0; i < look->n; i++) {
		Pb__ClusterTask *task = pb_new(&pb__cluster_task__descriptor, call->arena);

		task->name = look->tasks[i].name;
		task->waits_ms = look->tasks[i].waits_ms;
		out->tasks[out->n_tasks++] = task;
	}
	return out;
}

struct plugins {
	struct call *call;
	Pb__ClusterTasks *out;
};

static void add_plugin(const struct external_state *state, void *ctx)
{
	struct plugins *to = ctx;
	Pb__ClusterPlugin *plugin = pb_new(&pb__cluster_plugin__descriptor, to->call->arena), **more;

	plugin->type = arena_strdup(to->call->arena, state->type);
	plugin->name = arena_strdup(to->call->arena, state->name);
	plugin->runs = state->runs;
	plugin->for_ms = state->for_ms;
	plugin->pid = state->pid;
	plugin->restarts = state->restarts;
	plugin->calls = state->calls;
	plugin->why = arena_strdup(to->call->arena, state->why);
	more = arena_alloc(to->call->arena, (to->out->n_plugins + 1) * sizeof *more);
	for (size_t i = 0; i < to->out->n_plugins; i++)
		more[i] = to->out->plugins[i];
	more[to->out->n_plugins++] = plugin;
	to->out->plugins = more;
}

enum code cluster_tasks(struct call *call, const void *request __attribute__((unused)), void *reply)
{
	int64_t until_ms = clock_mono_ms() + ANSWER_MS;
	Pb__ClusterTasks *out = reply;
	struct looks looks = { .n = 0 };

	if (call->server->config->cluster.enabled)
		out->node = call->server->config->cluster.name;
	loops_each(ask, &looks);
	external_each(add_plugin, &(struct plugins){ call, out });
	out->loops = arena_alloc(call->arena, (looks.n + 1) * sizeof *out->loops);
	for (size_t i = 0; i < looks.n; i++) {
		bool answered = letter_wait(&looks.items[i]->letter, until_ms) == CODE_OK;

		out->loops[out->n_loops++] = describe(call, looks.items[i], answered);
		letter_unref(&looks.items[i]->letter);
	}
	return CODE_OK;
}
