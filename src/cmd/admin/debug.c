/* SPDX-License-Identifier: Apache-2.0 */
/* `debug getinfo`: SPIRE's, of one server. `debug tasks`: a line for each task of it, and for each of its external
 * plugins (peers.md "Commands"). */
#include "cli/cli.h"
#include "cmd/commands.h"

#include "base/gotext.h"
#include "cli/debug_info.h"
#include "cli/print.h"
#include "cli/table.h"

#include "cluster.pb-c.h"
#include "debug.pb-c.h"

#include <inttypes.h>
#include <stdio.h>

struct tasks_options {
	struct cli_flags cli;
};

static void print_plugins(const Pb__ClusterTasks *tasks)
{
	OWN_STRUCT(text_table) table = TABLE_NEW("PLUGIN", "NAME", "PID", "RESTARTS", "CALLS", "STATE");

	if (tasks->n_plugins == 0)
		return;
	for (size_t i = 0; i < tasks->n_plugins; i++) {
		const Pb__ClusterPlugin *plugin = tasks->plugins[i];

		table_cell(table, plugin->type);
		table_cell(table, plugin->name);
		table_cellf(table, "%d", plugin->pid);
		table_cellf(table, "%u", plugin->restarts);
		table_cellf(table, "%u", plugin->calls);
		table_cellf(table, "%s for %" PRId64 " s%s%s", plugin->runs ? "running" : "not running",
			    plugin->for_ms / 1000, plugin->why[0] != '\0' ? ": " : "", plugin->why);
	}
	putchar('\n');
	table_print(table, stdout);
}

static void print_json(const Pb__ClusterTasks *tasks)
{
	OWN_BUF loops = { 0 }, plugins = { 0 };

	for (size_t i = 0; i < tasks->n_loops; i++) {
		const Pb__ClusterLoop *loop = tasks->loops[i];
		OWN_BUF waiting = { 0 };

		for (size_t t = 0; t < loop->n_tasks; t++)
			json_write_object(&waiting, J_STR("name", loop->tasks[t]->name),
					  J_NUM("waits_ms", loop->tasks[t]->waits_ms));
		json_write_object(&loops, J_STR("name", loop->name), J_NUM("idle_ms", loop->idle_ms),
				  J_BOOL("stuck", loop->stuck), J_ARRAY("tasks", J_FROM(&waiting)));
	}
	for (size_t i = 0; i < tasks->n_plugins; i++) {
		const Pb__ClusterPlugin *p = tasks->plugins[i];

		json_write_object(&plugins, J_STR("type", p->type), J_STR("name", p->name), J_BOOL("runs", p->runs),
				  J_NUM("for_ms", p->for_ms), J_NUM("pid", p->pid), J_NUM("restarts", p->restarts),
				  J_NUM("calls", p->calls), J_STR("why", p->why));
	}
	print_object(stdout, J_STR("node", tasks->node), J_ARRAY("loops", J_FROM(&loops)),
		     J_ARRAY("plugins", J_FROM(&plugins)));
}

static void add_task(struct text_table *table, const char *loop, const char *task, const char *state, int64_t ms)
{
	table_cell(table, loop);
	table_cell(table, task);
	if (ms < 0)
		table_cell(table, state);
	else
		table_cellf(table, "%s%" PRId64 " ms", state, ms);
}

static void print_pretty(const Pb__ClusterTasks *tasks)
{
	OWN_STRUCT(text_table) table = TABLE_NEW("LOOP", "TASK", "WAITS");

	for (size_t i = 0; i < tasks->n_loops; i++) {
		const Pb__ClusterLoop *loop = tasks->loops[i];

		if (loop->stuck)
			add_task(table, loop->name, "(stuck)", "no progress for ", loop->idle_ms);
		else if (loop->n_tasks == 0)
			add_task(table, loop->name, "(none)", "-", -1);
		for (size_t t = 0; t < loop->n_tasks; t++)
			add_task(table, loop->name, loop->tasks[t]->name, loop->tasks[t]->waits_ms < 0 ? "running" : "",
				 loop->tasks[t]->waits_ms);
	}
	table_print(table, stdout);
	print_plugins(tasks);
}

static enum code run_tasks(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	Pb__ClusterTasksRequest request = PB__CLUSTER_TASKS_REQUEST__INIT;
	Pb__ClusterTasks *tasks;

	TRY(cli_call(cli, RPC(Tasks, &request, &tasks), err));
	if (cli_json(cli))
		print_json(tasks);
	else
		print_pretty(tasks);
	return CODE_OK;
}

static const struct flag tasks_flags[] = { CLI_FLAGS(struct tasks_options), FLAG_END };
const struct cli_command cmd_debug_tasks = { { "debug tasks", tasks_flags }, sizeof(struct tasks_options), run_tasks };

/* --- getinfo --- */

struct info_options {
	struct cli_flags cli;
};

static void print_info(const Pb__GetInfoResponse *info)
{
	char text[GO_DURATION_MAX];

	printf("Server Debug Info:\n");
	printf("  Uptime:                  %s\n", go_format_duration(info->uptime * INT64_C(1000000000), text));
	printf("  Registered Agents:       %d\n", info->agents_count);
	printf("  Registration Entries:    %d\n", info->entries_count);
	printf("  Federated Bundles:       %d\n", info->federated_bundles_count);
	print_svid_chain(info->svid_chain, info->n_svid_chain);
}

static enum code run_getinfo(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	Pb__GetInfoRequest request = PB__GET_INFO_REQUEST__INIT;
	Pb__GetInfoResponse *info;

	TRY(cli_call(cli, RPC(GetInfo, &request, &info), err));
	if (cli_json(cli))
		return cli_print_json(info, err);
	print_info(info);
	return CODE_OK;
}

static const struct flag info_flags[] = { CLI_FLAGS(struct info_options), FLAG_END };
const struct cli_command cmd_debug_getinfo = {
	{ "debug getinfo", info_flags }, sizeof(struct info_options), run_getinfo, .scope = SCOPE_SOCKET
};
