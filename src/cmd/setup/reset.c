/* SPDX-License-Identifier: Apache-2.0 */
/* `reset`: sets a node's data aside, so that the machine can run `init` or `join` again. The configuration is removed
 * last, because it leads a second run to the data of an interrupted one. */
#include "api/status/cluster_decode.h"
#include "base/file.h"
#include "base/path.h"
#include "ca/key_manager.h"
#include "cli/client.h"
#include "cli/terminal.h"
#include "cmd/cluster/backup_source.h"
#include "cmd/commands.h"
#include "cmd/setup/node_start.h"
#include "raft/node.h"
#include "raft/offline.h"
#include "setup/waiter.h"
#include "store/view.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { EXAMINE_MS = 5 * 1000 };

struct reset_options {
	struct cli_flags cli;
	const char *config, *data_dir;
	bool yes, force, dry_run;
};

/* What the data directory has. */
struct contents {
	struct arena *arena;
	bool has_data;
	const char *unusable; /* why no server can start on the data, which makes a reset safe; NULL: one can */
	const char *unknown;  /* why the fields below are missing; NULL: they are known */
	bool is_member;       /* false: the cluster has removed this node */
	bool has_quorum;      /* the running server confirms the membership */
	const char *others;   /* the names of the other members; NULL: there are none */
	uint64_t entries, agents;
};

/* --- examining the node --- */

static void add_member(struct contents *found, const char *name, bool is_self)
{
	if (is_self)
		found->is_member = true;
	else
		found->others = arena_printf(found->arena, "%s%s%s", found->others != NULL ? found->others : "",
					     found->others != NULL ? ", " : "", printable(name));
}

static enum code ask_server(const struct node_plan *node, struct contents *found, struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	const Pb__CountEntriesRequest count = PB__COUNT_ENTRIES_REQUEST__INIT;
	Pb__CountEntriesResponse *counted;
	Pb__ClusterStatus *status;

	request.allow_single = true;
	TRY(node_call(node, RPC(Status, &request, &status), err));
	if (status->totals == NULL)
		return client_unsupported(err);
	found->is_member = status->n_members == 0;
	for (size_t i = 0; i < status->n_members; i++)
		if (member_state_of(status->members[i]) != STATE_REMOVED)
			add_member(found, status->members[i]->name,
				   strcmp(status->members[i]->name, status->node) == 0);
	/* A member that has just been removed still reports a quorum, but refuses ordinary calls. */
	found->has_quorum =
		status->quorum && node_call(node, RPC(CountEntries, &count, &counted), &(struct err){ 0 }) == CODE_OK;
	found->entries = status->totals->entries;
	found->agents = status->totals->agents;
	return CODE_OK;
}

static enum code read_state(void *contents, struct view *view, const char *node_id, struct err *err)
{
	struct contents *found = contents;
	Pb__Member **members;
	size_t n;

	TRY(view_entry_count(view, &(struct entry_filter){ 0 }, &found->entries, err));
	TRY(view_agent_count(view, &(struct agent_filter)AGENT_FILTER_ALL, &found->agents, err));
	TRY(view_members(view, found->arena, &members, &n, err));
	found->is_member = n == 0;
	for (size_t i = 0; i < n; i++)
		if (!members[i]->removed)
			add_member(found, members[i]->name, strcmp(members[i]->node_id, node_id) == 0);
	return CODE_OK;
}

/* The server of a removed member goes out of service, exits, and may restart in a loop. It has not applied its own
 * removal, which only its Raft log shows. */
static enum code read_members(const struct node_plan *node, struct contents *found, struct err *err)
{
	WAITER(waiter, "the server to answer", EXAMINE_MS);
	const char *data_dir = node->config.data_dir;

	for (;;) {
		bool was_locked = node_is_locked(data_dir), is_final;
		enum code rc;

		*found = (struct contents){ found->arena, .has_data = true };
		rc = was_locked ? ask_server(node, found, err) : offline_read(data_dir, read_state, found, err);
		if (was_locked)
			is_final = rc == CODE_OK && (found->has_quorum || found->others == NULL);
		else
			is_final = rc == CODE_OK || !node_is_locked(data_dir);
		if (is_final || waiter_pause(&waiter, NULL, &(struct err){ 0 }) != CODE_OK)
			return rc;
	}
}

static enum code examine(struct node_plan *node, struct contents *found, struct err *err)
{
	const char *data_dir = node->config.data_dir, *file;
	struct arena *arena = node->setup.arena;
	struct err why = { 0 };

	*found = (struct contents){ arena };
	TRY(node_look_for_data(data_dir, arena, &file, err));
	if (node_check(data_dir, &why) != CODE_OK)
		found->unusable = arena_strdup(arena, why.text);
	found->has_data = file != NULL || found->unusable != NULL;
	if (file == NULL || found->unusable != NULL)
		return CODE_OK;
	if (node_check_empty(data_dir, &why) == CODE_OK) {
		found->unusable = "the node has never started";
		return CODE_OK;
	}
	if (membership_peek(data_dir, arena, &node->membership, &why) != CODE_OK)
		found->unknown = arena_strdup(arena, why.text);
	else if (node->membership.stage == MEMBERSHIP_JOINING)
		found->unknown = "a cluster has admitted this node, which has not finished joining";
	else if (read_members(node, found, &why) != CODE_OK)
		found->unknown = arena_strdup(arena, why.text);
	return CODE_OK;
}

static enum code check_safe(const struct node_plan *node, const struct contents *found, bool force, struct err *err)
{
	const char *name = node->config.cluster.enabled ? node->config.cluster.name : "NAME";
	const char *remedy = arena_printf(found->arena,
					  "run `" NAME " cluster remove %s` on another member, and then pass -force; "
					  "also pass -force if the cluster has already removed this node, or no longer "
					  "exists",
					  name);
	const enum code rc = CODE_FAILED_PRECONDITION;
	bool is_needed = found->is_member && found->others != NULL;

	if (is_needed && found->has_quorum)
		return err_set(err, rc,
			       "this node is a member of a running cluster with %s; run `" NAME " cluster leave` here "
			       "first; to give up the whole cluster, stop the server on every node, and pass -force",
			       found->others);
	if (is_needed && !force)
		return err_set(err, rc,
			       "this node's data says that it is a member of a cluster with %s, and the node cannot "
			       "ask that cluster, which may need its vote or its data; %s",
			       found->others, remedy);
	if (found->unknown != NULL && !force)
		return err_set(err, rc, "cannot tell whether a cluster still needs this node: %s; %s", found->unknown,
			       remedy);
	if (!node->for_unit && node_is_locked(node->config.data_dir))
		return err_set(err, rc, "a server is using %s; stop it, and run this command again",
			       node->config.data_dir);
	return CODE_OK;
}

static void describe(const struct node_plan *node, const struct contents *found)
{
	const struct setup *setup = &node->setup;
	const char *problem = found->unusable != NULL ? found->unusable : found->unknown;

	if (node->origin != CONFIG_ABSENT)
		setup_say(setup, "Configuration  : %s (%s)", node->path,
			  node->origin == CONFIG_GENERATED ? "generated, will be set aside" : "stays");
	setup_say(setup, "Data directory : %s%s", node->config.data_dir, found->has_data ? "" : " (no data)");
	if (node->membership.stage != MEMBERSHIP_NONE)
		setup_say(setup, "Cluster        : %s", printable(node->membership.cluster_id));
	if (problem != NULL)
		setup_say(setup, "State          : %s", printable(problem));
	if (problem != NULL || !found->has_data)
		return;
	setup_say(setup, "Other members  : %s%s", found->others != NULL ? found->others : "none",
		  found->is_member ? "" : " (this node was removed)");
	setup_say(setup, "Entries        : %" PRIu64 "\nAgents         : %" PRIu64, found->entries, found->agents);
	if (found->is_member && found->others == NULL && found->entries + found->agents > 0)
		setup_say(setup,
			  "\nWarning: no other node has these entries and agents. After the reset, no server issues "
			  "SVIDs for them.");
}

/* --- the changes --- */

/* The entry of the data directory that contains the configuration, or NULL. */
static const char *entry_with_config(const struct node_plan *node)
{
	char *directory = realpath(node->config.data_dir, NULL);
	char *parent = realpath(path_join(node->setup.arena, node->path, ".."), NULL);
	const char *path = parent != NULL ? path_join(node->setup.arena, parent, strrchr(node->path, '/')) : "";
	size_t len = directory != NULL ? strlen(directory) : 0;
	bool is_inside = len > 0 && strncmp(path, directory, len) == 0 && path[len] == '/';

	free(directory);
	free(parent);
	return is_inside ? arena_strndup(node->setup.arena, path + len + 1, strcspn(path + len + 1, "/")) : NULL;
}

static enum code copy_aside(const char *path, const char *to, struct arena *arena, struct err *err)
{
	struct span text;

	if (access(path, F_OK) != 0)
		return CODE_OK;
	TRY(file_read(path, arena, &text, err));
	return file_replace(path_join(arena, to, strrchr(path, '/')), text, NULL, err);
}

static enum code set_aside(const struct node_plan *node, const char **to, struct err *err)
{
	struct arena *arena = node->setup.arena;
	struct offline_reset reset = { node->config.data_dir, entry_with_config(node) };
	const char *files[] = { path_join(arena, node->path, "../first-start"), path_join(arena, node->path, "../join"),
				node->path };
	size_t n = node->origin == CONFIG_GENERATED ? 3 : node->for_unit ? 2 : 0;

	TRY(offline_reset_begin(&reset, arena, err));
	for (size_t i = 0; i < n; i++)
		TRY(copy_aside(files[i], reset.path, arena, err));
	TRY(offline_reset_end(&reset, arena, err));
	for (size_t i = 0; i < n; i++)
		TRY(setup_remove(&node->setup, files[i], err));
	*to = reset.path;
	return CODE_OK;
}

/* --- the command --- */

static enum code find_node(struct node_plan *node, const struct reset_options *options, struct err *err)
{
	struct arena *arena = node->setup.arena;
	bool usual_path = strcmp(node->path, NODE_CONFIG) == 0;
	struct unit_state state = { 0 };

	node->config = (struct config){ .data_dir = NODE_DATA_DIR, .socket_path = CLI_SERVICE_SOCKET };
	if (options->data_dir[0] != '\0') {
		node->config.data_dir = node_absolute_path(arena, options->data_dir);
		if (!usual_path)
			return err_set(err, CODE_INVALID_ARGUMENT, "pass either -config or -dataDir");
		if (node_is_locked(node->config.data_dir))
			return err_set(err, CODE_FAILED_PRECONDITION, "a server is using %s; stop it first",
				       node->config.data_dir);
		return CODE_OK;
	}
	if (usual_path && unit_has_systemd()) {
		TRY(setup_require_root(NAME " reset", err));
		TRY(unit_state(&node->unit, &state, err));
	}
	node->for_unit = state.installed;
	TRY(config_origin_of(node->path, arena, &node->origin, err));
	if (node->origin == CONFIG_ABSENT)
		return usual_path ? CODE_OK
				  : err_set(err, CODE_NOT_FOUND, "%s does not exist; there is nothing to reset",
					    node->path);
	TRY(setup_lock(&node->setup, node->path, err));
	if (backup_source_load(&(struct backup_source_flags){ node->path, .settings = "" }, arena, &node->config,
			       err) != CODE_OK)
		return err_set(err, CODE_INVALID_ARGUMENT, "cannot use %s: %s; correct the file, or pass -dataDir",
			       node->path, err->text);
	return CODE_OK;
}

static enum code confirm(struct node_plan *node, const struct reset_options *options, struct err *err)
{
	struct contents found;

	TRY(terminal_confirm(arena_printf(node->setup.arena, "data directory %s", node->config.data_dir),
			     node->config.trust_domain, "The reset stops this node, and sets its data aside.", err));
	TRY(examine(node, &found, err)); /* another node may have joined meanwhile */
	return check_safe(node, &found, options->force, err);
}

static void print_done(struct node_plan *node, const char *path)
{
	struct config *config = &node->config;
	struct config_notes notes;

	printf("\nThe files are now in %s.\nThey include private keys, so delete them when you no longer need them.\n",
	       path);
	if (node->origin == CONFIG_OPERATOR &&
	    config_plugins(config, node->setup.arena, &notes, &(struct err){ 0 }) == CODE_OK &&
	    config->key_manager->file != NULL && access(config->key_manager->file, F_OK) == 0)
		printf("%s is outside of the data directory, and still has the node's keys.\n",
		       config->key_manager->file);
	printf("You can now run `" NAME " init` or `" NAME " join`.\n");
}

static enum code run_reset(struct cli *cli, const void *arg, struct err *err)
{
	const struct reset_options *options = arg;
	struct node_plan *node = arena_zalloc(cli->arena, sizeof *node);
	struct contents found;
	const char *path = "";
	bool has_work;

	log_set_level(LOG_ERROR); /* standard output is the report's */
	node->setup = (struct setup){ cli->arena, cli_json(cli) ? stderr : stdout, options->dry_run };
	node->unit = (struct unit){ &node->setup, NAME ".service" };
	node->path = node_absolute_path(cli->arena, options->config);
	TRY(find_node(node, options, err));
	TRY(examine(node, &found, err));
	describe(node, &found);
	TRY(check_safe(node, &found, options->force, err));
	has_work = !options->dry_run && (found.has_data || node->origin == CONFIG_GENERATED);
	if (has_work && !options->yes)
		TRY(confirm(node, options, err));
	if (has_work && node->for_unit) {
		TRY(unit_run(&node->unit, "disable", err));
		TRY(unit_run(&node->unit, "stop", err));
	}
	if (has_work && !found.has_data)
		TRY(file_make_folders(node->config.data_dir, 0750, err));
	if (has_work)
		TRY(set_aside(node, &path, err));
	if (cli_json(cli))
		print_object(stdout, J_STR("data_dir", node->config.data_dir), J_STR("moved_to", path),
			     J_NUM("entries", found.entries), J_NUM("agents", found.agents),
			     J_BOOL("dry_run", options->dry_run), J_BOOL("had_data", found.has_data),
			     J_IF(node->origin != CONFIG_ABSENT, J_STR("config", node->path),
				  J_BOOL("config_set_aside", node->origin == CONFIG_GENERATED)),
			     J_OPT("cluster_id", node->membership.cluster_id), J_OPT("other_members", found.others),
			     J_BOOL("is_member", found.is_member), J_OPT("problem", found.unusable ?: found.unknown));
	else if (has_work)
		print_done(node, path);
	else
		printf("\nNothing was changed.\n");
	return CODE_OK;
}

static const struct flag reset_flags[] = {
	CLI_OUTPUT_FLAG(struct reset_options),
	FLAG_STRING(struct reset_options, config, "config", NODE_CONFIG,
		    "Path of the configuration file. With another path, stop the server yourself"),
	FLAG_STRING(struct reset_options, data_dir, "dataDir", "",
		    "Reset only this data directory of a stopped server, and leave the service and its files alone"),
	FLAG_BOOL(struct reset_options, dry_run, "dry-run",
		  "Show what is there and make the checks, but change nothing"),
	FLAG_BOOL(struct reset_options, force, "force",
		  "Also reset a node that cannot confirm its removal from its cluster, or whose data is damaged"),
	FLAG_BOOL(struct reset_options, yes, "yes", "Do not ask for confirmation"),
	FLAG_END,
};

/* It takes words only to reject them, as `init` does. */
const struct cli_command cmd_reset = { { "reset", reset_flags, .last_wins = "config dataDir" },
				       sizeof(struct reset_options),
				       run_reset };
