/* SPDX-License-Identifier: Apache-2.0 */
/* The configuration of an enrolled agent. A file that the operator has written or edited stays as it is, and the agent
 * enrolls with its settings. Any other file is generated again, with the paths that it had. */
#include "agent/commands/enroll.h"

#include "base/file.h"
#include "base/host_name.h"
#include "base/path.h"
#include "net/listener.h"
#include "setup/config_text.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define UNIT_DIRECTORY "/opt/spire" /* WorkingDirectory of the unit */
#define OR_FORCE ", or pass -force to replace the file"

static enum code make_absolute(struct arena *arena, const char *path, const char **out, struct err *err)
{
	char *directory;

	if (path[0] == '\0' || path[0] == '/') {
		*out = path[0] == '\0' ? NULL : path_join(arena, path, NULL);
		return CODE_OK;
	}
	directory = getcwd(NULL, 0);
	if (directory == NULL)
		return err_errno(err, CODE_FAILED_PRECONDITION, errno, "getcwd", NULL);
	*out = path_join(arena, directory, path);
	free(directory);
	return CODE_OK;
}

/* --- an existing file --- */

static enum code load(const struct enrollment *e, struct config *out, struct err *err)
{
	struct config_notes notes;

	TRY(config_preview_agent(e->config_path, e->token_text, e->setup.arena, out, &notes, err));
	return config_plugins(out, e->setup.arena, &notes, err);
}

static enum code check_same_path(const struct enrollment *e, const char *flag, const char *given, const char *used,
				 struct err *err)
{
	if (given == NULL || strcmp(given, path_join(e->setup.arena, used, NULL)) == 0)
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT, "%s differs from %s in %s, which you have edited; omit %s" OR_FORCE,
		       flag, used, e->config_path, flag);
}

static enum code check_own_file(const struct enrollment *e, struct err *err)
{
	const struct config_agent *agent = e->config.agent;
	const char *const paths[] = { e->config.data_dir, e->config.socket_path, agent->keys_path,
				      agent->join_token_file };

	/* With -expandEnv, the agent would look for its identity in another place. */
	for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++)
		if (paths[i] != NULL && strchr(paths[i], '$') != NULL)
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "the path %s in %s has a variable, which this command cannot expand; write the "
				       "path out, or pass the token to `" NAME "-agent run -joinToken`",
				       paths[i], e->config_path);
	if (strcmp(e->config.trust_domain, e->token.trust_domain) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the token is for trust domain \"%s\", but %s has \"%s\"; use a token from the right "
			       "servers" OR_FORCE,
			       e->token.trust_domain, e->config_path, e->config.trust_domain);
	if (agent->node_attestor != NULL && agent->join_token == NULL && agent->join_token_file == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%s attests with another NodeAttestor than join_token; start the agent without a "
			       "token" OR_FORCE,
			       e->config_path);
	if (agent->keys_path == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%s uses the KeyManager \"memory\", so the agent cannot keep an identity; configure the "
			       "KeyManager \"disk\"" OR_FORCE,
			       e->config_path);
	return CODE_OK;
}

/* --- a generated file --- */

static bool has_one_port(const struct enrollment_token *token)
{
	for (size_t i = 1; i < token->n_addresses; i++)
		if (strcmp(host_port(token->addresses[i]), host_port(token->addresses[0])) != 0)
			return false;
	return true;
}

static void put_servers(struct buf *out, const struct enrollment_token *token, struct arena *arena)
{
	bool one_port = has_one_port(token);
	OWN_BUF list = { 0 };

	for (size_t i = 0; i < token->n_addresses; i++) {
		const char *address = token->addresses[i];
		const char *end = one_port ? strrchr(address, ':') : strchr(address, '\0');

		buf_printf(&list, "%s%.*s", i > 0 ? "," : "", (int)(end - address), address);
	}
	buf_printf(out, "  server_address  = %s\n", config_quote(arena, buf_text(&list)));
	if (one_port)
		buf_printf(out, "  server_port     = \"%d\"\n", atoi(host_port(token->addresses[0])));
	if (token->follow != FOLLOW_IF_DIRECT)
		buf_printf(out, "  follow_members  = %s\n", token->follow == FOLLOW_ALWAYS ? "true" : "false");
}

static const char *generate(const struct enrollment *e)
{
	struct arena *arena = e->setup.arena;
	const char *data_dir = config_quote(arena, e->config.data_dir);
	OWN_BUF text = { 0 };

	buf_printf(
		&text,
		"# docs/reference/agent-config.md describes every key. After a change, restart the agent.\n"
		"\n"
		"agent {\n"
		"  trust_domain    = %s\n"
		"\n"
		"  # The agent fails over between these servers. With follow_members, it also learns of new members.\n",
		config_quote(arena, e->token.trust_domain));
	put_servers(&text, &e->token, arena);
	buf_printf(
		&text,
		"\n"
		"  # Holds the agent's own SVID and the trust bundle. The agent keeps both up to date.\n"
		"  data_dir        = %s\n"
		"\n"
		"  # The agent uses this token only if it has no valid SVID. An enrollment token also pins the\n"
		"  # servers' CAs, so no trust_bundle_path is needed.\n"
		"  join_token_file = %s\n"
		"\n"
		"  # For workloads, set SPIFFE_ENDPOINT_SOCKET to unix:// followed by this path.\n"
		"  socket_path     = %s\n"
		"\n"
		"  log_level       = \"INFO\"                           # DEBUG, INFO, WARN or ERROR\n"
		"}\n"
		"\n"
		"plugins {\n"
		"  NodeAttestor \"join_token\" { plugin_data {} }\n"
		"\n"
		"  # A token works only once, so the agent's key must survive a restart.\n"
		"  KeyManager \"disk\" { plugin_data { directory = %s } }\n"
		"\n"
		"  WorkloadAttestor \"unix\" { plugin_data {} }         # Selectors such as unix:user:web.\n"
		"  # WorkloadAttestor \"systemd\" { plugin_data {} }    # Selectors such as systemd:id:web.service.\n"
		"  # WorkloadAttestor \"docker\" { plugin_data {} }     # Selectors such as docker:label:app:web.\n"
		"}\n",
		data_dir, config_quote(arena, e->config.agent->join_token_file),
		config_quote(arena, e->config.socket_path), data_dir);
	return config_stamp(arena, NAME "-agent enroll", "You can edit this file.", buf_text(&text));
}

static enum code plan_generated(struct enrollment *e, const char *data_dir, const char *socket_path, struct err *err)
{
	struct arena *arena = e->setup.arena;
	struct config_agent *agent = arena_zalloc(arena, sizeof *agent);

	e->config = (struct config){ .trust_domain = e->token.trust_domain, .agent = agent };
	TRY(make_absolute(arena, data_dir != NULL ? data_dir : e->old_data_dir, &e->config.data_dir, err));
	e->config.socket_path = socket_path != NULL ? socket_path : e->old_socket;
	TRY(listener_unix_check(e->config.socket_path, err));
	agent->addresses = (struct strings){ .items = (const char **)e->token.addresses, .n = e->token.n_addresses };
	agent->keys_path = path_join(arena, e->config.data_dir, "keys.json");
	agent->join_token_file = path_join(arena, e->config_path, "../agent.token");
	agent->serves_workload_api = true;
	e->config_text = generate(e);
	return CODE_OK;
}

/* --- either --- */

enum code enroll_plan_config(struct enrollment *e, struct err *err)
{
	const struct enroll_options *o = e->options;
	struct arena *arena = e->setup.arena;
	const char *data_dir, *socket_path;
	enum config_origin origin;
	bool is_loaded;

	TRY(make_absolute(arena, o->data_dir, &data_dir, err));
	TRY(make_absolute(arena, o->socket_path, &socket_path, err));
	TRY(make_absolute(arena, o->config, &e->config_path, err));
	if (!o->no_start && chdir(UNIT_DIRECTORY) != 0 && chdir("/") != 0) /* for relative paths in the file */
		return err_errno(err, CODE_INTERNAL, errno, "chdir", "/");
	TRY(config_origin_of(e->config_path, arena, &origin, err));
	is_loaded = origin != CONFIG_ABSENT && load(e, &e->config, err) == CODE_OK;
	e->old_data_dir = is_loaded ? e->config.data_dir : ENROLL_DATA_DIR;
	e->old_keys_path = is_loaded ? e->config.agent->keys_path : ENROLL_DATA_DIR "/keys.json";
	e->old_socket = is_loaded ? e->config.socket_path : ENROLL_SOCKET;
	if (!is_loaded && data_dir != NULL) { /* a further agent, which has nothing to do with the service */
		e->old_data_dir = data_dir;
		e->old_keys_path = path_join(arena, data_dir, "keys.json");
	}
	if (!is_loaded && socket_path != NULL && strcmp(e->old_data_dir, ENROLL_DATA_DIR) != 0)
		e->old_socket = socket_path;
	if (origin == CONFIG_OPERATOR && o->force) { /* the new file must not inherit a variable as a path */
		if (data_dir == NULL && strchr(e->old_data_dir, '$') != NULL)
			data_dir = ENROLL_DATA_DIR;
		if (socket_path == NULL && strchr(e->old_socket, '$') != NULL)
			socket_path = ENROLL_SOCKET;
	}
	e->replaces_own_file = origin == CONFIG_OPERATOR && o->force;
	if (origin != CONFIG_OPERATOR || o->force)
		return plan_generated(e, data_dir, socket_path, err);
	if (!is_loaded)
		return err_wrap(err, CODE_FAILED_PRECONDITION, "cannot use %s (correct it" OR_FORCE ")",
				e->config_path);
	TRY(check_same_path(e, "-dataDir", data_dir, e->config.data_dir, err));
	TRY(check_same_path(e, "-socketPath", socket_path, e->config.socket_path, err));
	return check_own_file(e, err);
}

/* Never overwrites an earlier backup that differs. */
static enum code back_up(const struct enrollment *e, struct err *err)
{
	struct arena *arena = e->setup.arena;
	struct setup_file copy = { .mode = 0600, .secret = true };
	struct span text, other;

	TRY(file_read(e->config_path, arena, &text, err));
	copy.text = (const char *)text.data;
	copy.path = arena_printf(arena, "%s.bak", e->config_path);
	for (int n = 2;
	     file_read(copy.path, arena, &other, NULL) == CODE_OK && strcmp((const char *)other.data, copy.text) != 0;
	     n++)
		copy.path = arena_printf(arena, "%s.bak%d", e->config_path, n);
	return setup_write(&e->setup, &copy, NULL, err);
}

enum code enroll_write_config(const struct enrollment *e, bool *changed, struct err *err)
{
	const struct config_agent *agent = e->config.agent;
	const struct setup_file token = { agent->join_token_file, arena_printf(e->setup.arena, "%s\n", e->token_text),
					  0600, .secret = true };

	*changed = false;
	if (token.path != NULL && !agent->join_token_is_pipe)
		TRY(setup_write(&e->setup, &token, NULL, err));
	if (e->config_text == NULL) {
		setup_say(&e->setup, "Keeping your own %s", e->config_path);
		return CODE_OK;
	}
	if (e->replaces_own_file)
		TRY(back_up(e, err));
	return setup_write(&e->setup, &(struct setup_file){ e->config_path, e->config_text, 0640 }, changed, err);
}
