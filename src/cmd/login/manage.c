/* SPDX-License-Identifier: Apache-2.0 */
/* `login token`, `login list` and `login revoke`: the cluster's side of logins. */
#include "base/duration_text.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "base/rand.h"
#include "cli/login_hello.h"
#include "cli/table.h"
#include "cmd/commands.h"
#include "cmd/login/token_format.h"
#include "cmd/token_addresses.h"

#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { DAY_S = 24 * 3600, DEFAULT_DAYS = 30, DEFAULT_TOKEN_S = 600, EXIT_OUTCOME_UNKNOWN = 2 };

static enum code call(struct cli *cli, struct rpc rpc, struct err *err)
{
	enum code rc = cli_call(cli, rpc, err);

	return rc == CODE_OK ? rc : err_set(err, rc, "%s", cli_reason(err));
}

static const char *time_or_empty(int64_t unix_s, struct arena *arena)
{
	return unix_s == 0 ? "" : go_time_rfc3339(unix_s, arena_alloc(arena, GO_TIME_MAX));
}

/* --- login token --- */

struct token_options {
	struct cli_flags cli;
	const char *name, *addresses, *role;
	int64_t lifetime_s, ttl_ns;
};

static enum code set_lifetime(void *field, const char *text, struct arena *arena __attribute__((unused)),
			      struct err *err)
{
	int64_t *seconds = field, ns = 0;

	*seconds = duration_parse(text, &ns) ? ns / GO_SECOND : 0;
	return *seconds > 0 ? CODE_OK : err_set(err, CODE_INVALID_ARGUMENT, "expected a duration such as 30d or 8h");
}

static const char *default_name(void)
{
	const char *before_sudo = getenv("SUDO_USER");
	const struct passwd *user = getpwuid(geteuid());

	if (before_sudo != NULL && login_is_name(before_sudo))
		return before_sudo;
	return user != NULL && login_is_name(user->pw_name) ? user->pw_name : "admin";
}

static void print_token(struct cli *cli, const char *token, const Pb__LoginSummary *login)
{
	const char *expires = time_or_empty(login->expires_at, cli->arena);
	const char *rights = login->role[0] == '\0'
				     ? "full admin rights"
				     : arena_printf(cli->arena, "the rights of the role '%s'", printable(login->role));

	if (cli_json(cli)) {
		print_object(stdout, J_STR("token", token), J_STR("id", login->id), J_STR("name", login->name),
			     J_STR("expires_at", expires), J_NUM("lifetime_s", login->lifetime_s),
			     J_STR("role", login->role));
		return;
	}
	printf("Token: %s\n", token);
	terminal_say("\nRun this command on the administrator's machine:\n\n    " NAME " login %s\n\n"
		     "The token works once, and expires at %s.\nThe login '%s' then gives %s for %s.",
		     token, expires, login->name, rights, duration_rounded(login->lifetime_s, cli->arena));
}

/* The secret is created here, and the server gets only keys that cannot redeem the token. */
static enum code run_token(struct cli *cli, const void *options, struct err *err)
{
	const struct token_options *o = options;
	Pb__LoginCreateRequest request = PB__LOGIN_CREATE_REQUEST__INIT;
	Pb__LoginToken token = PB__LOGIN_TOKEN__INIT;
	uint8_t secret[LOGIN_KEY_LEN], id[LOGIN_ID_LEN / 2];
	struct token_addresses addresses;
	struct login_token_keys keys;
	const Pb__LoginSummary *login;

	request.name = o->name[0] != '\0' ? o->name : arena_strdup(cli->arena, default_name());
	if (!login_is_name(request.name))
		return err_set(err, CODE_INVALID_ARGUMENT, "-name must have " LOGIN_NAME_RULE);
	request.role = o->role;
	TRY(token_addresses(cli, TOKEN_LOGIN, o->addresses, &addresses, err));
	rand_bytes(secret, sizeof secret);
	rand_bytes(id, sizeof id);
	TRY(login_token_keys(secret, &keys, err));
	request.id = token.id = arena_hex(cli->arena, id, sizeof id);
	request.lifetime_s = o->lifetime_s != 0 ? o->lifetime_s : DEFAULT_DAYS * DAY_S;
	request.token_ttl_s = o->ttl_ns / GO_SECOND;
	request.token_public_key = (ProtobufCBinaryData){ LOGIN_KEY_LEN, keys.public_key };
	request.token_proof_key = (ProtobufCBinaryData){ LOGIN_KEY_LEN, keys.proof_key };
	TRY(call(cli, RPC(LoginCreate, &request, &login), err));
	token.addresses = addresses.items;
	token.n_addresses = addresses.n;
	token.fixed_addresses = o->addresses[0] != '\0';
	token.trust_domain = addresses.trust_domain;
	token.secret = (ProtobufCBinaryData){ sizeof secret, secret };
	print_token(cli, login_token_encode(&token, cli->arena), login);
	return CODE_OK;
}

static const struct flag token_flags[] = {
	CLI_CHANGE_FLAGS(struct token_options),
	FLAG_STRING(struct token_options, name, "name", "",
		    "Who the login is for, as shown in lists and in the audit log (default: your user name)"),
	FLAG_VALUE(struct token_options, lifetime_s, "lifetime", set_lifetime,
		   "How long the login lasts, such as 7d or 8h (default 30d)"),
	FLAG_STRING(struct token_options, role, "role", "",
		    "Role that limits what the login may do (default: full admin rights)"),
	FLAG_DURATION(struct token_options, ttl_ns, "ttl", DEFAULT_TOKEN_S *GO_SECOND, "How long the token is valid"),
	TOKEN_ADDRESS_FLAG(struct token_options, addresses),
	FLAG_END,
};

const struct cli_command cmd_login_token = { { "login token", token_flags, "[NAME]", .argument = "name",
					       .last_wins = "name", .lenient = "address" },
					     sizeof(struct token_options),
					     run_token,
					     .scope = SCOPE_SOCKET };

/* --- login list and login revoke --- */

struct all_options {
	struct cli_flags cli;
	bool all;
};

static int by_name_and_age(const void *a, const void *b)
{
	const Pb__LoginSummary *x = *(const Pb__LoginSummary *const *)a, *y = *(const Pb__LoginSummary *const *)b;
	int order = strcmp(x->name, y->name);

	return order != 0 ? order : (x->created_at > y->created_at) - (x->created_at < y->created_at);
}

static void print_json(struct cli *cli, const Pb__Logins *list)
{
	OWN_BUF items = { 0 };

	for (size_t i = 0; i < list->n_logins; i++) {
		const Pb__LoginSummary *login = list->logins[i];

		json_write_object(&items, J_STR("id", login->id), J_STR("name", login->name),
				  J_STR("role", login->role), J_STR("state", login->state),
				  J_STR("created_at", time_or_empty(login->created_at, cli->arena)),
				  J_STR("used_at", time_or_empty(login->used_at, cli->arena)),
				  J_STR("expires_at", time_or_empty(login->expires_at, cli->arena)),
				  J_STR("client", login->client), J_STR("address", login->address),
				  J_STR("revoked_at", time_or_empty(login->revoked_at, cli->arena)),
				  J_STR("revoked_by", login->revoked_by));
	}
	print_object(stdout, J_ARRAY("logins", J_FROM(&items)));
}

static void print_logins(struct cli *cli, Pb__Logins *list)
{
	OWN_STRUCT(text_table) table = TABLE_NEW("NAME", "ID", "STATE", "UNTIL", "CLIENT", "ADDRESS", "ROLE");

	if (list->n_logins > 1)
		qsort(list->logins, list->n_logins, sizeof *list->logins, by_name_and_age);
	if (cli_json(cli)) {
		print_json(cli, list);
		return;
	}
	for (size_t i = 0; i < list->n_logins; i++) {
		const Pb__LoginSummary *login = list->logins[i];
		bool revoked = strcmp(login->state, "revoked") == 0;

		table_cell(table, login->name);
		table_cell(table, login->id);
		table_cell(table, login->state);
		table_cell(table, time_or_empty(revoked ? login->revoked_at : login->expires_at, cli->arena));
		table_cell(table, login->client);
		table_cell(table, login->address);
		table_cell(table, login_role_cell(login->role));
	}
	if (list->n_logins > 0)
		table_print(table, stdout);
	else
		puts("No logins");
}

static enum code run_list(struct cli *cli, const void *options, struct err *err)
{
	const struct all_options *o = options;
	const Pb__LoginListRequest request = PB__LOGIN_LIST_REQUEST__INIT;
	Pb__Logins *list;
	size_t n = 0;

	TRY(call(cli, RPC(LoginList, &request, &list), err));
	for (size_t i = 0; i < list->n_logins; i++)
		if (o->all || strcmp(list->logins[i]->state, "active") == 0 ||
		    strcmp(list->logins[i]->state, "unused") == 0)
			list->logins[n++] = list->logins[i];
	list->n_logins = n;
	print_logins(cli, list);
	return CODE_OK;
}

static const struct flag list_flags[] = {
	CLI_FLAGS(struct all_options),
	FLAG_BOOL(struct all_options, all, "all",
		  "Also list the logins that expired or were revoked in the last 30 days"),
	FLAG_END,
};

const struct cli_command cmd_login_list = { { "login list", list_flags }, sizeof(struct all_options), run_list };

static enum code run_revoke(struct cli *cli, const void *options, struct err *err)
{
	const struct all_options *o = options;
	Pb__LoginRevokeRequest request = PB__LOGIN_REVOKE_REQUEST__INIT;
	Pb__Logins *list;
	enum code rc;

	if (cli->rest.argc != (o->all ? 0 : 1))
		return err_set(err, CODE_INVALID_ARGUMENT, "expected either the name or ID of one login, or -all");
	request.all = o->all;
	request.which = o->all ? "" : cli->rest.argv[0];
	rc = call(cli, RPC(LoginRevoke, &request, &list), err);
	if (rc != CODE_OK && cli->lost) {
		cli->exit_code = EXIT_OUTCOME_UNKNOWN;
		return err_wrap(err, rc, "the login may or may not have been revoked; run the command again");
	}
	TRY(rc);
	print_logins(cli, list);
	return CODE_OK;
}

static const struct flag revoke_flags[] = {
	CLI_CHANGE_FLAGS(struct all_options),
	FLAG_BOOL(struct all_options, all, "all", "Revoke all logins and unused tokens, including your own"),
	FLAG_END,
};

const struct cli_command cmd_login_revoke = { { "login revoke", revoke_flags, "[NAME]" },
					      sizeof(struct all_options),
					      run_revoke };
