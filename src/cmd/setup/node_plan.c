/* SPDX-License-Identifier: Apache-2.0 */
/* What becomes of an existing configuration:
 *
 *   missing, or a sample       replaced, from the flags and the defaults
 *   generated, no data yet     the same, so that a second run can correct the first
 *   generated, with data       kept; a flag with another value changes only that value
 *   the operator's own         kept; a flag with another value is an error */
#include "cmd/setup/node_plan.h"

#include "authority/upstream.h"
#include "base/clock.h"
#include "base/gotext.h"
#include "base/path.h"
#include "base/string_list.h"
#include "base/token_text.h"
#include "cmd/setup/node_config.h"
#include "config/settings.h"
#include "daemon/checks.h"
#include "daemon/settings_check.h"
#include "net/own_address.h"
#include "preflight/ports.h"
#include "raft/clocks.h"
#include "raft/node.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define TOKEN_CREDENTIAL "/run/credentials/" NAME ".service/join"

static const struct node_values defaults = {
	.bind_address = "0.0.0.0",
	.data_dir = NODE_DATA_DIR,
	.socket_path = CLI_SERVICE_SOCKET,
	.server_port = 8081,
	.peer_port = 8082,
	.health_port = 8080,
	.metrics_port = 9988,
};

/* --- the flags --- */

const char *node_absolute_path(struct arena *arena, const char *path)
{
	char *directory = path[0] == '/' ? NULL : getcwd(NULL, 0);
	const char *whole = directory != NULL ? path_join(arena, directory, path) : path_join(arena, path, NULL);

	free(directory);
	return whole;
}

/* Lays the flags over `values`. `changed` names a flag that has changed a value, or is NULL. */
struct overlay {
	struct node_values values;
	const char *changed;
};

static void set_text(struct overlay *overlay, const char **value, const char *flag, const char *given)
{
	if (given[0] == '\0' || (*value != NULL && strcmp(*value, given) == 0))
		return;
	*value = given;
	overlay->changed = flag;
}

static enum code set_port(struct overlay *overlay, int *value, const char *flag, int64_t given, struct err *err)
{
	if (given < 0 || given > UINT16_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s must be between 1 and %d", flag, UINT16_MAX);
	if (given != 0 && given != *value) {
		*value = (int)given;
		overlay->changed = flag;
	}
	return CODE_OK;
}

static bool add_member(struct strings *members, const char *address, struct arena *arena)
{
	const char **items;

	if (strings_have(members, address))
		return false;
	items = arena_alloc(arena, (members->n + 1) * sizeof *items);
	for (size_t i = 0; i < members->n; i++)
		items[i] = members->items[i];
	items[members->n++] = address;
	members->items = items;
	return true;
}

static enum code set_members(struct overlay *overlay, const char *given, struct arena *arena, struct err *err)
{
	char *rest = NULL;

	for (char *word = strtok_r(arena_strdup(arena, given), ", ", &rest); word != NULL;
	     word = strtok_r(NULL, ", ", &rest)) {
		if (!token_is_address(word))
			return err_set(err, CODE_INVALID_ARGUMENT, "-knownMembers: expected HOST:PORT, got %s",
				       go_quoted(arena, word));
		if (add_member(&overlay->values.known_members, word, arena))
			overlay->changed = "-knownMembers";
	}
	return CODE_OK;
}

/* Nothing may be advertised where the node does not listen, so each of the two addresses follows the other. */
static enum code set_addresses(struct node_plan *plan, struct overlay *overlay, struct err *err)
{
	const struct node_options *options = plan->options;
	struct node_values *values = &overlay->values;
	bool is_generated = plan->origin != CONFIG_OPERATOR;
	bool was_bound = values->host != NULL && strcmp(values->host, values->bind_address) == 0;

	if (options->address[0] != '\0') {
		TRY(node_address_given(options->address, plan->setup.arena, &plan->address, err));
		set_text(overlay, &values->host, "-address", plan->address.host);
		if (is_generated && was_bound && plan->address.is_local)
			values->bind_address = values->host;
	} else if (is_generated && node_address_bound(options->bind_address, plan->setup.arena, &plan->address)) {
		set_text(overlay, &values->host, "-bindAddress", plan->address.host);
	}
	set_text(overlay, &values->bind_address, "-bindAddress", options->bind_address);
	return CODE_OK;
}

static enum code apply_flags(struct node_plan *plan, struct overlay *overlay, struct err *err)
{
	const struct node_options *options = plan->options;
	struct node_values *values = &overlay->values;
	struct arena *arena = plan->setup.arena;

	TRY(set_addresses(plan, overlay, err));
	set_text(overlay, &values->name, "-name", options->name);
	if (options->data_dir[0] != '\0')
		set_text(overlay, &values->data_dir, "-dataDir", node_absolute_path(arena, options->data_dir));
	if (options->socket_path[0] != '\0')
		set_text(overlay, &values->socket_path, "-socketPath", node_absolute_path(arena, options->socket_path));
	TRY(set_port(overlay, &values->server_port, "-serverPort", options->server_port, err));
	TRY(set_port(overlay, &values->peer_port, "-peerPort", options->peer_port, err));
	TRY(set_port(overlay, &values->health_port, "-healthPort", options->health_port, err));
	TRY(set_port(overlay, &values->metrics_port, "-metricsPort", options->metrics_port, err));
	return set_members(overlay, options->known_members, arena, err);
}

/* --- the machine --- */

static enum code check_machine(struct node_plan *plan, struct err *err)
{
	const struct node_options *options = plan->options;
	bool usual_path = strcmp(plan->path, NODE_CONFIG) == 0;

	if (options->cli.timeout_ns < GO_SECOND)
		return err_set(err, CODE_INVALID_ARGUMENT, "-timeout must be at least 1s");
	plan->for_unit = usual_path && unit_has_systemd();
	if (options->no_start)
		return CODE_OK;
	if (!usual_path || options->data_dir[0] != '\0' || options->socket_path[0] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-config, -dataDir and -socketPath require -no-start, because " NAME
			       ".service works only with the default paths");
	if (!options->dry_run)
		TRY(setup_require_root(plan->command, err));
	return unit_require(&plan->unit, "pass -no-start to only write the configuration", err);
}

static enum code load_existing(struct node_plan *plan, const char *settings, struct config_notes *notes,
			       struct err *err)
{
	const struct config_flags flags = { plan->path, false, "", "", "", "", "", "", "", .settings = settings };

	if (plan->origin == CONFIG_ABSENT ||
	    config_load(&flags, plan->setup.arena, &plan->config, notes, err) == CODE_OK)
		return CODE_OK;
	config_notes_log(notes);
	return err_set(err, CODE_INVALID_ARGUMENT, "cannot use %s: %s; correct the file, or move it away", plan->path,
		       err->text);
}

/* What an interrupted restore has left is no data for the next restore. */
static enum code find_data(struct node_plan *plan, const char *data_dir, struct err *err)
{
	plan->membership = (struct membership){ MEMBERSHIP_NONE, "" };
	if (data_dir == NULL || (plan->restores && node_check_empty(data_dir, &(struct err){ 0 }) == CODE_OK))
		return CODE_OK;
	return membership_peek(data_dir, plan->setup.arena, &plan->membership, err);
}

/* A node with data has its own shared settings. */
static const char *settings_of(const struct node_plan *plan)
{
	return plan->membership.stage == MEMBERSHIP_NONE ? plan->settings : NULL;
}

const char *node_reset_command(const struct node_plan *plan)
{
	struct arena *arena = plan->setup.arena;

	if (plan->origin == CONFIG_ABSENT && plan->options->data_dir[0] != '\0')
		return arena_printf(arena, NAME " reset -dataDir %s", shell_word(arena, plan->options->data_dir));
	if (plan->origin == CONFIG_ABSENT || strcmp(plan->path, NODE_CONFIG) == 0)
		return NAME " reset";
	return arena_printf(arena, NAME " reset -config %s", shell_word(arena, plan->path));
}

/* The data must belong to the cluster that the command asks for. */
static enum code check_data(const struct node_plan *plan, const char *data_dir, struct err *err)
{
	const struct membership *found = &plan->membership;

	if (plan->token == NULL && found->stage == MEMBERSHIP_JOINING)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "this node is joining cluster %s; run `" NAME " join` again to finish; to create a new "
			       "cluster, first set the data in %s aside with `%s`",
			       found->cluster_id, data_dir, node_reset_command(plan));
	if (plan->token != NULL && found->stage != MEMBERSHIP_NONE &&
	    strcmp(found->cluster_id, plan->token->cluster_id) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "this node already has the data of cluster %s, but the token is for cluster %s; to "
			       "join, first set the data in %s aside with `%s`",
			       found->cluster_id, plan->token->cluster_id, data_dir, node_reset_command(plan));
	return CODE_OK;
}

static enum code check_trust_domain(struct node_plan *plan, struct err *err)
{
	const char *existing = plan->config.trust_domain;
	bool has_data = plan->membership.stage != MEMBERSHIP_NONE;

	if (plan->trust_domain == NULL) {
		if (plan->origin != CONFIG_GENERATED && plan->origin != CONFIG_OPERATOR)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "-trustDomain is required, as in `" NAME " init -trustDomain example.org`; "
				       "the name is part of every SPIFFE ID, and you cannot change it later");
		plan->trust_domain = existing;
	}
	if (plan->origin == CONFIG_ABSENT || strcmp(plan->trust_domain, existing) == 0)
		return CODE_OK;
	if (has_data)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "this machine already has the data of a server, and %s names trust domain \"%s\", not "
			       "\"%s\"; a server cannot change its trust domain; to begin again, first set the "
			       "data in %s aside with `%s`",
			       plan->path, existing, plan->trust_domain, plan->config.data_dir,
			       node_reset_command(plan));
	if (plan->origin == CONFIG_OPERATOR)
		return err_set(
			err, CODE_FAILED_PRECONDITION,
			"%s has your own settings, and its trust domain is \"%s\", not \"%s\"; correct the file, "
			"or move it away",
			plan->path, existing, plan->trust_domain);
	plan->changes_trust_domain = true;
	return CODE_OK;
}

/* --- the configuration --- */

static const char *token_file_for(const struct node_plan *plan)
{
	return plan->for_unit ? TOKEN_CREDENTIAL : path_join(plan->setup.arena, plan->path, "../join");
}

/* For a node that has yet to use its token. The cluster's clock decides on the expiry, within the skew that it
 * tolerates. */
static enum code check_token(struct node_plan *plan, struct node_address *route, struct err *err)
{
	int64_t now_s = clock_wall_s();

	if (plan->token->expires_at + CLOCK_APART_MS / 1000 < now_s && plan->membership.stage == MEMBERSHIP_NONE)
		TRY(join_token_check(plan->token, plan->trust_domain, now_s, err));
	return node_address_toward(plan->token, plan->setup.arena, route, err);
}

static enum code choose_name_and_host(struct node_plan *plan, struct node_values *values, struct err *err)
{
	char host_name[HOST_NAME_MAX + 1] = "";
	struct node_address found = { 0 };

	gethostname(host_name, sizeof host_name - 1);
	if (values->name == NULL)
		values->name = node_name_from_host(host_name, plan->setup.arena);
	if (values->name == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "the host name %s is not usable as a node name; pass -name",
			       go_quoted(plan->setup.arena, host_name));
	if (plan->token != NULL && (values->host == NULL || plan->membership.stage == MEMBERSHIP_NONE))
		TRY(check_token(plan, &found, err));
	else if (values->host == NULL)
		TRY(node_address_guess(plan->setup.arena, &found, err));
	if (values->host == NULL) {
		plan->address = found;
		values->host = found.host;
	}
	return CODE_OK;
}

/* The list survives the loss of the data, because it is what keeps `init` from creating a second cluster then. */
static struct strings former_members(const struct node_plan *plan)
{
	const struct config_cluster *old = &plan->config.cluster;
	struct strings others = { 0 };

	if (plan->origin != CONFIG_GENERATED || plan->changes_trust_domain)
		return others;
	for (size_t i = 0; i < old->known_members.n; i++)
		if (strcmp(old->known_members.items[i], old->advertise) != 0)
			add_member(&others, old->known_members.items[i], plan->setup.arena);
	return others;
}

static enum code generate(struct node_plan *plan, struct node_values values, struct config_notes *notes,
			  struct err *err)
{
	struct arena *arena = plan->setup.arena;

	if (plan->membership.stage != MEMBERSHIP_NONE && strcmp(values.data_dir, plan->config.data_dir) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION, "this node's data is in %s; omit -dataDir",
			       plan->config.data_dir);
	TRY(find_data(plan, values.data_dir, err));
	TRY(check_data(plan, values.data_dir, err));
	if (plan->origin == CONFIG_ABSENT && plan->membership.stage != MEMBERSHIP_NONE && !plan->options->no_start)
		return err_set(
			err, CODE_FAILED_PRECONDITION,
			"%s has data, but %s is missing, and default settings could lose the node's keys; put the "
			"file back, or pass -no-start to write a new one, and check it before you start the service",
			values.data_dir, plan->path);
	TRY(choose_name_and_host(plan, &values, err));
	values.trust_domain = plan->trust_domain;
	values.token_file = token_file_for(plan);
	for (size_t i = 0; plan->token != NULL && i < plan->token->n_addresses; i++)
		add_member(&values.known_members, plan->token->addresses[i], arena);
	add_member(&values.known_members, address_join(arena, values.host, values.peer_port), arena);
	plan->text = config_stamp(arena, plan->command, NODE_FILE_NOTE, node_config_text(&values, arena));
	return node_config_parse(plan->text, plan->path, settings_of(plan), arena, &plan->config, notes, err);
}

static enum code explain_missing_block(struct node_plan *plan, struct node_values values, struct err *err)
{
	struct arena *arena = plan->setup.arena;

	if (values.host == NULL && node_address_bound(values.bind_address, arena, &plan->address))
		values.host = plan->address.host;
	TRY(choose_name_and_host(plan, &values, err));
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "%s has your own settings, and no cluster block; %sadd this block and run the command again:\n\n"
		       "cluster {\n  name            = %s\n  advertise       = %s\n  api_advertise   = %s\n"
		       "  join_token_file = %s\n}",
		       plan->path,
		       plan->membership.stage == MEMBERSHIP_NONE ? "move the file away to get a new one, or " : "",
		       config_quote(arena, values.name),
		       config_quote(arena, address_join(arena, values.host, defaults.peer_port)),
		       config_quote(arena, address_join(arena, values.host, values.server_port)),
		       config_quote(arena, token_file_for(plan)));
}

static enum code check_own_file(struct node_plan *plan, const struct overlay *overlay, struct err *err)
{
	const char *token_file = plan->config.cluster.join_token_file;
	struct node_address route;

	if (!plan->config.cluster.enabled)
		return explain_missing_block(plan, overlay->values, err);
	if (plan->config.cluster.kubernetes != NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%s has cluster { kubernetes {} }, with which the pods form the cluster automatically",
			       plan->path);
	if (overlay->changed != NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%s has your own settings, and %s differs from them; edit the file and omit the flag",
			       plan->path, overlay->changed);
	if (plan->token == NULL || plan->membership.stage != MEMBERSHIP_NONE)
		return CODE_OK;
	if (token_file == NULL || (plan->for_unit && strcmp(token_file, TOKEN_CREDENTIAL) != 0))
		return err_set(
			err, CODE_FAILED_PRECONDITION,
			"the server would not find the token; set join_token_file = %s in the cluster block of %s",
			config_quote(plan->setup.arena, token_file_for(plan)), plan->path);
	return check_token(plan, &route, err);
}

static enum code decide(struct node_plan *plan, struct config_notes *notes, struct err *err)
{
	bool is_own = plan->origin == CONFIG_OPERATOR;
	bool is_in_use = plan->origin == CONFIG_GENERATED && plan->membership.stage != MEMBERSHIP_NONE;
	struct overlay overlay = { defaults };

	if (is_own || is_in_use)
		overlay.values = node_config_values(&plan->config, plan->setup.arena);
	if (is_own && !plan->config.cluster.enabled)
		overlay.values.host = NULL;
	if (!is_own && !is_in_use)
		overlay.values.known_members = former_members(plan);
	TRY(apply_flags(plan, &overlay, err));
	if (is_own)
		return check_own_file(plan, &overlay, err);
	if (is_in_use && overlay.changed == NULL)
		return CODE_OK;
	if (is_in_use && strcmp(overlay.values.name, plan->config.cluster.name) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION, "this node is already a member as \"%s\"; omit -name",
			       plan->config.cluster.name);
	if (is_in_use) { /* without this node's old address */
		overlay.values.known_members = former_members(plan);
		TRY(set_members(&overlay, plan->options->known_members, plan->setup.arena, err));
	}
	return generate(plan, overlay.values, notes, err);
}

/* The first node's known_members lists only itself, so the server cannot notice that its cluster still exists. A first
 * attempt that failed leaves the unit disabled, or the flag in place. */
static enum code check_not_emptied(const struct node_plan *plan, const struct unit_state *state, struct err *err)
{
	if (plan->token != NULL || plan->restores || plan->origin != CONFIG_GENERATED ||
	    plan->membership.stage != MEMBERSHIP_NONE || plan->changes_trust_domain ||
	    plan->config.cluster.known_members.n > 1 || !state->enabled || access(NODE_FIRST_START, F_OK) == 0)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "this machine was a member of a cluster, but %s has no data; if the cluster still has other "
		       "members, see docs/incidents/replace-node.md; to create a new cluster, run `%s` first",
		       plan->config.data_dir, node_reset_command(plan));
}

static enum code check_upstream_flag(const struct node_plan *plan, struct err *err)
{
	const char *used = plan->config.upstream != NULL ? plan->config.upstream->cert_file : NULL;
	struct arena *arena = plan->setup.arena;

	if (plan->upstream == NULL || (used != NULL && strcmp(used, path_join(arena, plan->upstream, "ca.crt")) == 0))
		return CODE_OK;
	if (plan->membership.stage == MEMBERSHIP_NONE)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%s has your own UpstreamAuthority; remove that block, or omit -upstream", plan->path);
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "this node already has data; to change the upstream CA of its cluster, run `" NAME
		       " upstreamauthority use %s`",
		       shell_word(arena, plan->upstream));
}

static enum code run_preflight(struct node_plan *plan, struct config_notes *notes, struct err *err)
{
	struct preflight preflight = { plan->restores ? PREFLIGHT_CHECK : PREFLIGHT_VALIDATE, &plan->config,
				       plan->setup.arena };
	struct unit_state state = { 0 };
	enum code rc;

	preflight.skips_features = plan->restores || plan->token != NULL || plan->membership.stage != MEMBERSHIP_NONE;
	config_notes_log(notes);
	rc = config_plugins(&plan->config, plan->setup.arena, notes, err);
	config_notes_log(notes);
	if (rc != CODE_OK) /* as in `validate`: the other checks need the settings in a hidden plugin_data_file */
		return preflight_excuse(&preflight, rc, err);
	TRY(check_upstream_flag(plan, err));
	if (plan->membership.stage == MEMBERSHIP_NONE && plan->settings[0] != '\0')
		TRY(settings_check_upstream(&preflight, err));
	TRY(checks_run(&preflight, NULL, err));
	if (!plan->options->no_start)
		TRY(unit_state(&plan->unit, &state, err));
	TRY(check_not_emptied(plan, &state, err));
	if (state.pid != 0 || state.busy)
		return CODE_OK;
	if (!node_is_locked(plan->config.data_dir)) {
		rc = preflight_free_ports(&preflight, err);
		if (rc == CODE_UNAVAILABLE && plan->text != NULL)
			return err_set(err, rc, "%s; or choose another port with -serverPort, -peerPort or -healthPort",
				       err->text);
		return rc;
	}
	if (plan->options->no_start)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "a server that " NAME ".service did not start is using %s; stop it, or pass -no-start",
		       plan->config.data_dir);
}

enum code node_plan_examine(struct node_plan *plan, struct cli *cli, struct err *err)
{
	plan->setup = (struct setup){ cli->arena, cli_json(cli) ? stderr : stdout, plan->options->dry_run };
	plan->unit = (struct unit){ &plan->setup, NAME ".service" };
	plan->path = node_absolute_path(cli->arena, plan->options->config);
	TRY(check_machine(plan, err));
	TRY(setup_lock(&plan->setup, plan->path, err));
	TRY(config_origin_of(plan->path, cli->arena, &plan->origin, err));
	TRY(load_existing(plan, "", &(struct config_notes){ 0 }, err));
	return find_data(plan, plan->config.data_dir, err);
}

enum code node_plan_make(struct node_plan *plan, struct err *err)
{
	struct settings settings = { plan->setup.arena };
	struct config_notes notes = { 0 };

	if (plan->settings != NULL && settings_parse(&settings, plan->settings, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot use the backup's settings");
	if (plan->token == NULL && !plan->restores && plan->origin != CONFIG_OPERATOR)
		TRY(settings_set(&settings, "server.agent_ttl", NODE_AGENT_TTL, err));
	if (plan->upstream != NULL)
		TRY(settings_use_upstream(&settings, plan->upstream, err));
	plan->settings = settings_text(&settings);
	if (plan->origin == CONFIG_OPERATOR || plan->membership.stage != MEMBERSHIP_NONE)
		TRY(load_existing(plan, settings_of(plan), &notes, err));
	TRY(check_data(plan, plan->config.data_dir, err));
	TRY(check_trust_domain(plan, err));
	TRY(decide(plan, &notes, err));
	return run_preflight(plan, &notes, err);
}
