/* SPDX-License-Identifier: Apache-2.0 */
/* `context list`, `context use` and `logout`: the client's side of logins. */
#include "base/gotime.h"
#include "base/string_list.h"
#include "cli/login_hello.h"
#include "cli/reach.h"
#include "cli/table.h"
#include "cmd/commands.h"

#include <string.h>

static void warn_of_override(void)
{
	if (reach_overriding_variable() != NULL)
		terminal_say("Warning: %s is set, and overrides the current context", reach_overriding_variable());
}

/* --- context list --- */

static void add_row(struct text_table *table, const struct context *context, bool is_current, struct arena *arena)
{
	char time[GO_TIME_MAX];

	table_cell(table, is_current ? "*" : " ");
	table_cell(table, context->name);
	table_cell(table, context->trust_domain);
	table_cell(table, context->login_name);
	table_cell(table, login_role_cell(context->role));
	table_cell(table, go_time_rfc3339(context->expires_at, time));
	table_style(table, context_has_expired(context) ? STYLE_BAD : STYLE_PLAIN);
	table_cell(table, strings_join(arena, context->addresses.items, context->addresses.n, ","));
}

static void add_json(struct buf *out, const struct context *context)
{
	char time[GO_TIME_MAX];

	json_write_object(out, J_STR("name", context->name), J_STR("trust_domain", context->trust_domain),
			  J_STR("login_id", context->login_id), J_STR("login_name", context->login_name),
			  J_STR("role", context->role), J_STR("expires_at", go_time_rfc3339(context->expires_at, time)),
			  J_STRINGS("addresses", context->addresses.items, context->addresses.n));
}

static enum code run_list(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	OWN_STRUCT(text_table)
	table = TABLE_NEW("CURRENT", "NAME", "TRUST DOMAIN", "LOGIN", "ROLE", "EXPIRES", "SERVERS");
	struct strings names = context_names(cli->arena);
	const char *current = context_current(cli->arena);
	OWN_BUF items = { 0 };

	for (size_t i = 0; i < names.n; i++) {
		struct context context;

		if (context_read(names.items[i], cli->arena, &context, err) != CODE_OK) {
			terminal_say("Warning: %s", printable(err->text));
			continue;
		}
		add_row(table, &context, strcmp(context.name, current) == 0, cli->arena);
		add_json(&items, &context);
	}
	if (cli_json(cli))
		print_object(stdout, J_STR("current", current), J_ARRAY("contexts", J_FROM(&items)));
	else if (names.n > 0)
		table_print(table, stdout);
	else
		puts("No contexts. To add one, run `" NAME " login token` on a server.");
	warn_of_override();
	return CODE_OK;
}

struct context_options {
	struct cli_flags cli;
	bool force;
};

static const struct flag output_flags[] = { CLI_OUTPUT_FLAG(struct context_options), FLAG_END };

const struct cli_command cmd_context_list = { { "context list", output_flags },
					      sizeof(struct context_options),
					      run_list };

/* --- context use --- */

static enum code run_use(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	const char *name = cli->rest.argc == 1 ? cli->rest.argv[0] : "";
	bool is_local = strcmp(name, CONTEXT_LOCAL) == 0;
	struct context context;

	if (!login_is_name(name))
		return err_set(err, CODE_INVALID_ARGUMENT, "expected the name of a context, or '" CONTEXT_LOCAL "'");
	if (!is_local)
		TRY(context_read(name, cli->arena, &context, err));
	TRY(context_set_current(name, err));
	if (cli_json(cli))
		print_object(stdout, J_STR("current", name));
	else if (is_local)
		puts("Commands now use the server on this machine.");
	else
		printf("Commands now use the context '%s'.\n", name);
	warn_of_override();
	return CODE_OK;
}

const struct cli_command cmd_context_use = { { "context use", output_flags, "NAME" },
					     sizeof(struct context_options),
					     run_use };

/* --- logout --- */

static enum code revoke_login(struct cli *cli, const char *name, struct err *err)
{
	Pb__LoginRevokeRequest request = PB__LOGIN_REVOKE_REQUEST__INIT;
	const Pb__Logins *reply;
	struct context context;
	enum code rc;

	TRY(context_read(name, cli->arena, &context, err));
	TRY(reach_for_context(cli->flags, &context, NULL, cli->arena, &cli->reach, err));
	request.which = context.login_id;
	rc = cli_call(cli, RPC(LoginRevoke, &request, &reply), err);
	if (rc == CODE_OK || rc == CODE_UNAUTHENTICATED) /* the login is invalid already */
		return CODE_OK;
	if (rc == CODE_PERMISSION_DENIED && context_has_expired(&context)) /* and the cluster has deleted it */
		return CODE_OK;
	return err_set(err, rc, "cannot revoke the login: %s\nTo delete the context anyway, add -force",
		       cli_reason(err));
}

static enum code run_logout(struct cli *cli, const void *options, struct err *err)
{
	const struct context_options *o = options;
	const char *name = cli->rest.argc > 0 ? cli->rest.argv[0] : reach_default_context(cli->arena);
	struct strings names = context_names(cli->arena);

	if (strcmp(name, CONTEXT_LOCAL) == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "expected the name of one context; `" NAME " context list` shows the contexts");
	if (!o->force || !strings_have(&names, name))
		TRY(revoke_login(cli, name, err));
	TRY(context_delete(name, err));
	if (cli_json(cli))
		print_object(stdout, J_STR("deleted", name), J_BOOL("revoked", !o->force));
	else
		printf(o->force ? "Deleted the context '%s'. Its login stays valid until it expires or is revoked.\n"
				: "Revoked the login and deleted the context '%s'.\n",
		       name);
	return CODE_OK;
}

static const struct flag logout_flags[] = {
	CLI_NOTE_FLAG(struct context_options),
	CLI_OUTPUT_FLAG(struct context_options),
	FLAG_BOOL(struct context_options, force, "force", "Only delete the context, without contacting the cluster"),
	FLAG_DURATION(struct context_options, cli.timeout_ns, "timeout", CLI_TIMEOUT_NS,
		      "Time limit, including retries on other servers"),
	FLAG_END,
};

const struct cli_command cmd_logout = { { "logout", logout_flags, "[CONTEXT]" },
					sizeof(struct context_options),
					run_logout };
