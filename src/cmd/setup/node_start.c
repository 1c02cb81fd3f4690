/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/setup/node_start.h"

#include "api/status/cluster_decode.h"
#include "base/file.h"
#include "base/foreign_text.h"
#include "base/problem.h"
#include "base/string_list.h"
#include "cli/interrupt.h"
#include "cli/terminal.h"
#include "cmd/setup/first_start.h"
#include "cmd/setup/restart_turn.h"
#include "config/settings.h"
#include "raft/node.h"
#include "setup/waiter.h"

#include <string.h>

enum {
	CALL_MS = 10 * 1000,
	SETTLE_MS = 10 * 1000, /* the members' reports follow a change of membership with a delay */
};

/* --- the running node --- */

/* The unit has its own /tmp, where SPIRE's default socket is. */
static const char *socket_of(const struct node_plan *plan)
{
	const char *path = plan->config.socket_path;
	struct unit_state state;
	struct err ignored;

	if (!plan->for_unit || (strncmp(path, "/tmp/", 5) != 0 && strncmp(path, "/var/tmp/", 9) != 0) ||
	    unit_state(&plan->unit, &state, &ignored) != CODE_OK || state.pid == 0)
		return path;
	return arena_printf(plan->setup.arena, "/proc/%d/root%s", (int)state.pid, path);
}

enum code node_call(const struct node_plan *plan, struct rpc rpc, struct err *err)
{
	const struct client_options options = { .unix_path = socket_of(plan), .connect_timeout_ms = CALL_MS };
	OWN_STRUCT(client) client = NULL;

	TRY(client_open(&options, &client, err));
	client_timeout(client, CALL_MS);
	return client_rpc(client, rpc, plan->setup.arena, err);
}

static enum code get_status(const struct node_plan *plan, Pb__ClusterStatus **out, struct err *err)
{
	const Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;

	return node_call(plan, RPC(Status, &request, out), err);
}

/* A removed member may have had the same name. */
static const Pb__ClusterMember *own_row(const Pb__ClusterStatus *status)
{
	for (size_t i = 0; i < status->n_members; i++)
		if (strcmp(status->members[i]->name, status->node) == 0 &&
		    member_state_of(status->members[i]) != STATE_REMOVED)
			return status->members[i];
	return NULL;
}

const char *node_role(const Pb__ClusterStatus *status)
{
	const Pb__ClusterMember *self = own_row(status);

	return self == NULL ? "learner" : self->voter ? "voter" : self->role;
}

static enum membership_stage current_stage(const struct node_plan *plan)
{
	struct membership now;
	struct err ignored;

	if (membership_peek(plan->config.data_dir, plan->setup.arena, &now, &ignored) != CODE_OK)
		return plan->membership.stage;
	return now.stage;
}

static bool is_unreached(const struct unit_state *state)
{
	return foreign_reason(FOREIGN_SERVICE, state->status) == REASON_NOT_CONTACTED;
}

/* --- starting --- */

static bool bootstraps(const struct node_plan *plan)
{
	return plan->token == NULL && !plan->restores && plan->membership.stage == MEMBERSHIP_NONE;
}

static void print_plan(const struct node_plan *plan)
{
	const struct setup *setup = &plan->setup;
	const char *source = plan->address.source;

	setup_say(setup, "Trust domain : %s", plan->config.trust_domain);
	setup_say(setup, "Node name    : %s", plan->config.cluster.name);
	setup_say(setup, "Peer address : %s%s", printable(plan->config.cluster.advertise),
		  source != NULL ? arena_printf(setup->arena, " (from %s)", printable(source)) : "");
	setup_say(setup, "API address  : %s\n", printable(plan->config.cluster.api_advertise));
	if (plan->address.advice != NULL)
		setup_say(setup, "%s\n", plan->address.advice);
	if (plan->origin == CONFIG_OPERATOR)
		setup_say(setup, "Using your configuration in %s as it is", plan->path);
}

/* Also true if an earlier run changed the configuration and was killed before the restart. */
static bool needs_restart(const struct node_plan *plan, const struct unit_state *state)
{
	const Pb__ClusterMember *self;
	Pb__ClusterStatus *status;
	struct err why = { 0 };
	enum code rc;

	if (plan->text != NULL || plan->membership.stage == MEMBERSHIP_NONE)
		return true;
	if (plan->membership.stage == MEMBERSHIP_JOINING)
		return is_unreached(state);
	rc = get_status(plan, &status, &why);
	if (rc != CODE_OK)
		return rc == CODE_FAILED_PRECONDITION; /* it still runs as a single server */
	self = own_row(status);
	return plan->origin == CONFIG_GENERATED && self != NULL &&
	       (strcmp(self->peer_address, plan->config.cluster.advertise) != 0 ||
		strcmp(self->api_address, plan->config.cluster.api_advertise) != 0);
}

/* Without quorum, a new address can be the repair, and no turn would ever come. */
static bool must_take_turn(const struct node_plan *plan)
{
	Pb__ClusterStatus *status;
	struct err ignored = { 0 };

	if (plan->options->no_start || plan->setup.dry_run || plan->membership.stage != MEMBERSHIP_MEMBER ||
	    !node_is_locked(plan->config.data_dir) || get_status(plan, &status, &ignored) != CODE_OK ||
	    own_row(status) == NULL)
		return false;
	return status->quorum || strcmp(own_row(status)->peer_address, plan->config.cluster.advertise) == 0;
}

/* A new configuration restarts the node, which must be as safe as with `restart`. */
static enum code await_turn(const struct node_plan *plan, struct err *err)
{
	const struct restart_turn turn = { &plan->unit, VERSION, plan->config.socket_path,
					   plan->options->cli.timeout_ns / 1000000 };

	if (!must_take_turn(plan) || restart_await_turn(&turn, err) == CODE_OK)
		return CODE_OK;
	return err_set(err, err->code, "nothing was changed, because the new settings need a restart: %s",
		       arena_strdup(plan->setup.arena, err->text));
}

static enum code write_token(const struct node_plan *plan, const char *path, const char *token, struct err *err)
{
	const struct setup_file file = { path, arena_printf(plan->setup.arena, "%s\n", token), 0600, .secret = true };

	return setup_write(&plan->setup, &file, NULL, err);
}

static enum code launch(struct node_plan *plan, const char *token, const struct unit_state *state, struct err *err)
{
	bool restart = (state->pid != 0 || state->busy) && needs_restart(plan, state);
	bool starts = restart || state->pid == 0;
	bool is_first = bootstraps(plan) || (token == NULL && plan->membership.is_first_member);

	/* A leftover -bootstrap would make a joining node create a second cluster. For a node with data it has no
	 * effect, except that it completes a bootstrap that was interrupted. */
	TRY(first_start_set_bootstrap(&plan->setup, NODE_FIRST_START, is_first && starts, err));
	if (token != NULL && plan->membership.stage != MEMBERSHIP_MEMBER)
		TRY(write_token(plan, NODE_TOKEN_FILE, token, err));
	else
		TRY(setup_remove(&plan->setup, NODE_TOKEN_FILE, err));
	if (!state->enabled)
		TRY(unit_run(&plan->unit, "enable", err));
	if (restart)
		return unit_launch(&plan->unit, "restart", err);
	if (starts)
		return unit_launch(&plan->unit, "start", err);
	plan->unit.old_invocation = "";
	return CODE_OK;
}

/* --- waiting --- */

/* Fails if waiting is of no use. *progress is what the process says about itself. */
static enum code check_process(struct node_plan *plan, const char **progress, struct err *err)
{
	struct unit_state state;

	*progress = "";
	if (plan->options->no_start)
		return node_is_locked(plan->config.data_dir) ? CODE_OK
							     : err_set(err, CODE_ABORTED, "the server has exited");
	TRY(unit_poll(&plan->unit, &state, err));
	if (is_unreached(&state))
		return err_set(
			err, CODE_UNAVAILABLE,
			"the cluster has admitted this node, but no member can connect to it at %s.\nOpen that "
			"port in this machine's firewall. If the address is wrong, %s.\nTo give up, run `systemctl "
			"disable --now " NAME "` here, and `" NAME " cluster remove %s` on a member",
			printable(plan->config.cluster.advertise),
			plan->origin == CONFIG_OPERATOR ? "correct `advertise` and run this command again"
							: "run this command again with -address",
			plan->config.cluster.name);
	/* Before that, the socket can still be that of the old process. */
	*progress = state.active ? NULL : state.status;
	return CODE_OK;
}

static const char *first_problem(const Pb__ClusterStatus *status)
{
	return status->n_problems > 0 ? status->problems[0]->text : "";
}

static enum code await_role(struct node_plan *plan, Pb__ClusterStatus **out, struct err *err)
{
	bool was_member = plan->membership.stage == MEMBERSHIP_MEMBER;
	WAITER(waiter, was_member || plan->token == NULL ? "the node to start" : "the node to join",
	       plan->options->cli.timeout_ns / 1000000);

	for (;;) {
		struct err why = { 0 };
		const char *progress;

		TRY(check_process(plan, &progress, err));
		if (progress == NULL || plan->options->no_start) {
			enum code rc = get_status(plan, out, &why);

			if (rc == CODE_FAILED_PRECONDITION)
				return err_set(err, rc, "the server still runs without its cluster block; restart it");
			if (rc == CODE_OK && own_row(*out) != NULL &&
			    (was_member || (own_row(*out) != NULL && member_role_of(own_row(*out)) != CLUSTER_LEARNER)))
				return CODE_OK;
			progress = rc == CODE_OK ? arena_printf(plan->setup.arena, "it has no vote yet. %s",
								first_problem(*out))
						 : "it does not answer on its socket yet";
		}
		TRY(waiter_pause(&waiter, progress, err));
	}
}

/* A cluster that stays degraded is no failure of this node. The outcome shows the verdict. */
static void await_health(const struct node_plan *plan, Pb__ClusterStatus **status)
{
	WAITER(waiter, "the cluster to become healthy", SETTLE_MS);
	struct err ignored = { 0 };

	while (cluster_health_of(*status) != CLUSTER_HEALTHY && (*status)->health[0] != '\0' &&
	       waiter_pause(&waiter, first_problem(*status), &ignored) == CODE_OK)
		get_status(plan, status, &ignored);
}

/* --- cleaning up --- */

static void add_line(struct err *err, const char *line)
{
	err_set_text(err, err->code, "%s.\n%s", err->text, line);
}

static void clean_up_failure(struct node_plan *plan, const struct unit_state *before, struct err *err)
{
	bool exited = err->code == CODE_ABORTED, has_data = current_stage(plan) != MEMBERSHIP_NONE;
	int reason = exited && plan->origin != CONFIG_OPERATOR ? foreign_reason(FOREIGN_SERVICE, err->text) : 0;
	struct err ignored = { 0 };

	/* The server's messages name keys of the configuration. In a generated file, flags set those keys. */
	if (reason == REASON_NAME_TAKEN)
		add_line(err, "To use another name, run this command again with -name NAME");
	if (reason == REASON_ADDRESS_TAKEN)
		add_line(err, "To use another address, run this command again with -address ADDRESS");
	if (reason == REASON_PORT_TAKEN)
		add_line(err, "To use other ports, see -serverPort, -peerPort and -healthPort");
	if (exited && has_data && before->active && plan->text != NULL && plan->old_text != NULL &&
	    setup_write(&plan->setup, &(struct setup_file){ plan->path, plan->old_text, 0640 }, &(bool){ false },
			&ignored) == CODE_OK) {
		add_line(err, "The previous configuration is back, and the service restarts with it");
		return;
	}
	if (!has_data || (exited && before->pid == 0 && !before->busy)) {
		unit_run(&plan->unit, "stop", &ignored);
		if (has_data || current_stage(plan) == MEMBERSHIP_NONE) {
			if (!has_data || !before->enabled)
				unit_run(&plan->unit, "disable", &ignored);
			add_line(err, "The service is stopped. Its log: journalctl -u " NAME);
			return;
		}
		unit_launch(&plan->unit, "start", &ignored); /* it was admitted while it was being stopped */
	}
	add_line(err,
		 "The service keeps trying. Run this command again to see the result. Its log: journalctl -u " NAME);
}

static enum code remove_first_start_files(const struct node_plan *plan, struct err *err)
{
	TRY(first_start_set_bootstrap(&plan->setup, NODE_FIRST_START, false, err));
	return setup_remove(&plan->setup, NODE_TOKEN_FILE, err);
}

static enum code start_unit(struct node_plan *plan, const char *token, Pb__ClusterStatus **status, struct err *err)
{
	struct unit_state before;
	struct err ignored = { 0 };
	enum code rc;

	TRY(unit_state(&plan->unit, &before, err));
	interrupt_defer();
	rc = launch(plan, token, &before, err);
	if (plan->setup.dry_run)
		return rc;
	if (rc == CODE_OK)
		rc = await_role(plan, status, err);
	if (rc == CODE_OK)
		return remove_first_start_files(plan, err);
	clean_up_failure(plan, &before, err);
	remove_first_start_files(plan, &ignored);
	return rc;
}

/* The operator starts the server. If it already runs, this finishes the setup. */
static enum code follow_server(struct node_plan *plan, const char *token, Pb__ClusterStatus **status, struct err *err)
{
	const char *token_file = plan->for_unit || token == NULL ? NULL : plan->config.cluster.join_token_file;

	if (token_file != NULL && plan->membership.stage != MEMBERSHIP_MEMBER)
		TRY(write_token(plan, token_file, token, err));
	if (plan->setup.dry_run || plan->text != NULL || !node_is_locked(plan->config.data_dir))
		return CODE_OK;
	TRY(await_role(plan, status, err));
	return token_file != NULL ? setup_remove(&plan->setup, token_file, err) : CODE_OK;
}

/* Nothing may be left from an earlier attempt, but a server that is joining writes this file itself. */
static enum code write_settings(const struct node_plan *plan, struct err *err)
{
	const char *data_dir = plan->config.data_dir, *path = settings_path(data_dir, plan->setup.arena);

	if (plan->membership.stage != MEMBERSHIP_NONE || (plan->token != NULL && node_is_locked(data_dir)))
		return CODE_OK;
	if (plan->settings[0] == '\0')
		return setup_remove(&plan->setup, path, err);
	if (!plan->setup.dry_run)
		TRY(file_make_folders(data_dir, 0750, err));
	return setup_write(&plan->setup, &(struct setup_file){ path, plan->settings, 0600 }, NULL, err);
}

enum code node_write_config(struct node_plan *plan, struct err *err)
{
	bool changed = false;
	struct span old;

	print_plan(plan);
	if (plan->text != NULL)
		TRY(await_turn(plan, err));
	if (plan->text != NULL && file_read(plan->path, plan->setup.arena, &old, NULL) == CODE_OK)
		plan->old_text = (const char *)old.data;
	if (plan->text != NULL)
		TRY(setup_write(&plan->setup, &(struct setup_file){ plan->path, plan->text, 0640 }, &changed, err));
	if (!changed)
		plan->text = NULL;
	return write_settings(plan, err);
}

enum code node_start_service(struct node_plan *plan, const char *token, Pb__ClusterStatus **status, struct err *err)
{
	*status = NULL;
	TRY(plan->options->no_start ? follow_server(plan, token, status, err) : start_unit(plan, token, status, err));
	if (*status != NULL)
		await_health(plan, status);
	return CODE_OK;
}

/* --- the outcome --- */

static const char *run_command(const struct node_plan *plan)
{
	return arena_printf(plan->setup.arena, NAME " run -config %s%s", shell_word(plan->setup.arena, plan->path),
			    bootstraps(plan) ? " -bootstrap" : "");
}

static void print_how_to_start(const struct node_plan *plan)
{
	if (plan->for_unit) {
		printf("\nYou can now edit %s. Then run this command again without -no-start.\n", plan->path);
		return;
	}
	printf("\n%s the server with this command:\n\n    %s\n\n",
	       node_is_locked(plan->config.data_dir) ? "Restart" : "Start", run_command(plan));
	if (plan->token != NULL)
		printf("While it runs, repeat `%s` to wait for the node and to remove the token file.\n",
		       plan->command);
	else
		printf("%sWhile the server runs, repeat `%s`\nto get the command that joins the other nodes.\n",
		       bootstraps(plan) ? "Omit -bootstrap on later starts. " : "", plan->command);
}

void node_print_outcome(const struct node_plan *plan, const Pb__ClusterStatus *status)
{
	if (plan->setup.dry_run) {
		printf("\nNothing was changed.\n");
	} else if (status == NULL) {
		print_how_to_start(plan);
	} else {
		printf("Health       : ");
		terminal_print(stdout, cluster_health_of(status) == CLUSTER_HEALTHY ? STYLE_GOOD : STYLE_WARNING,
			       printable(status->health));
		printf("\n");
		printf("Voters       : %u (survives %u)\n", (unsigned)status->voters, (unsigned)status->survives);
		for (size_t i = 0; i < status->n_problems; i++) {
			enum problem_kind kind = problem_kind_of(status->problems[i]->code);

			/* The next step covers two voters. */
			if (kind != PROBLEM_TWO_VOTERS && kind != PROBLEM_ORPHANED_AUTHORITY)
				printf("Warning: %s\n", printable(status->problems[i]->text));
		}
	}
}

void node_put_outcome(struct buf *out, const struct node_plan *plan, const Pb__ClusterStatus *status)
{
	const struct config_cluster *cluster = &plan->config.cluster;
	OWN_BUF problems = { 0 };

	json_write(out, J_STR("trust_domain", plan->config.trust_domain), J_STR("node", cluster->name),
		   J_STR("peer_address", cluster->advertise), J_STR("api_address", cluster->api_advertise),
		   J_STR("config", plan->path), J_BOOL("config_changed", plan->text != NULL),
		   J_BOOL("dry_run", plan->setup.dry_run),
		   J_BOOL("had_data", plan->membership.stage == MEMBERSHIP_MEMBER), J_BOOL("running", status != NULL),
		   J_STR("data_dir", plan->config.data_dir), J_BOOL("own_config", plan->origin == CONFIG_OPERATOR),
		   J_OPT("address_source", plan->address.source), J_OPT("address_note", plan->address.advice));
	for (size_t i = 0; status != NULL && i < status->n_problems; i++)
		json_write_object(&problems, J_STR("code", status->problems[i]->code),
				  J_STR("text", status->problems[i]->text));
	if (status != NULL)
		json_write(out, J_STR("cluster_id", status->cluster_id), J_STR("role", node_role(status)),
			   J_STR("health", status->health), J_NUM("voters", status->voters),
			   J_NUM("survives", status->survives), J_ARRAY("problems", J_FROM(&problems)));
	else if (!plan->for_unit)
		json_write(out, J_STR("run_command", run_command(plan)),
			   J_BOOL("needs_restart", node_is_locked(plan->config.data_dir)));
}
