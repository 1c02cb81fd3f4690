/* SPDX-License-Identifier: Apache-2.0 */
/* `role set`, `role show`, `role delete`, `role check` and `whoami`. The server validates a role; this file only adds
 * suggestions for common mistakes. */
#include "store/role.h"
#include "base/gotext.h"
#include "base/id.h"
#include "cli/guess.h"
#include "cli/listing.h"
#include "cli/terminal.h"
#include "cmd/admin/role_print.h"
#include "cmd/commands.h"
#include "cmd/short_forms.h"

#include <string.h>

enum { EXIT_OUTCOME_UNKNOWN = 2 };

static enum code explain_error(enum code rc, struct err *err)
{
	return rc == CODE_OK ? rc : err_set(err, rc, "%s", cli_reason(err));
}

static enum code call(struct cli *cli, struct rpc rpc, struct err *err)
{
	return explain_error(cli_call(cli, rpc, err), err);
}

static enum code call_to_change(struct cli *cli, struct rpc rpc, struct err *err)
{
	enum code rc = call(cli, rpc, err);

	if (rc == CODE_OK || !cli->lost)
		return rc;
	cli->exit_code = EXIT_OUTCOME_UNKNOWN;
	return err_wrap(err, rc, "the role may or may not have been changed; run the command again");
}

static enum code find_role(struct cli *cli, const char *name, const Pb__ListedRole **out, struct err *err)
{
	Pb__RoleListRequest request = PB__ROLE_LIST_REQUEST__INIT;
	const Pb__RoleList *list;

	request.name = name;
	TRY(call(cli, RPC(RoleList, &request, &list), err));
	if (list->n_roles != 1 || list->roles[0]->role == NULL)
		return err_set(err, CODE_INTERNAL, "the server's response does not contain the role");
	*out = list->roles[0];
	return CODE_OK;
}

/* --- flags --- */

/* The name is -name or the word. Unlike a flag set's `argument`, that word may follow the value of any flag. */
static enum code read_name(const struct cli *cli, const char *flag, bool required, const char **out, struct err *err)
{
	if (cli->rest.argc > 0 && flag[0] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "unexpected argument %s; name one role, and repeat a flag to give several values",
			       go_quoted(cli->arena, cli->rest.argv[0]));
	*out = cli->rest.argc == 1 ? cli->rest.argv[0] : flag;
	if ((*out)[0] == '\0')
		return required ? err_set(err, CODE_INVALID_ARGUMENT, "-name is required") : CODE_OK;
	return role_check_name(*out, err);
}

static enum code check_permission(const char *name, struct arena *arena, struct err *err)
{
	struct guess guess = { .typed = name };

	if (permission_by_name(name) != 0)
		return CODE_OK;
	for (size_t i = 0; i < n_permissions; i++)
		guess_offer(&guess, permission_table[i].name);
	if (guess.best[0] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "-allow: unknown permission %s; did you mean '%s'?",
			       go_quoted(arena, name), guess.best);
	return err_set(err, CODE_INVALID_ARGUMENT, "-allow: unknown permission %s; use %s", go_quoted(arena, name),
		       permissions_text(~0u, arena));
}

/* Each value may be a comma-separated list. */
static enum code read_permissions(struct strings values, struct arena *arena, struct strings *out, struct err *err)
{
	*out = (struct strings){ 0 };
	for (size_t i = 0; i < values.n; i++) {
		for (char *rest = arena_strdup(arena, values.items[i]); rest != NULL;) {
			const char *name = strsep(&rest, ",");

			TRY(check_permission(name, arena, err));
			ARENA_PUSH(arena, out->items, out->n, name);
		}
	}
	return CODE_OK;
}

static enum code check_paths(const char *flag, struct strings paths, struct arena *arena, struct err *err)
{
	for (size_t i = 0; i < paths.n; i++) {
		const char *text = paths.items[i], *after_scheme = strstr(text, "://");

		if (after_scheme != NULL)
			return err_set(err, CODE_INVALID_ARGUMENT, "%s takes a path, not a SPIFFE ID; use %s %s", flag,
				       flag, printable(strchr(after_scheme + 3, '/') ?: "/"));
		if (text[0] != '/' && text[0] != '\0')
			return err_set(err, CODE_INVALID_ARGUMENT, "%s: a path begins with '/'; did you mean %s?", flag,
				       go_quoted(arena, arena_printf(arena, "/%s", text)));
	}
	return CODE_OK;
}

static enum code check_member(const char *member, struct arena *arena, struct err *err)
{
	if (strncmp(member, "spiffe://", strlen("spiffe://")) == 0)
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "-member takes a SPIFFE ID or its path, such as /ci, not %s; a person gets a role "
		       "with `" NAME " login token -role`",
		       go_quoted(arena, member));
}

/* --- role set --- */

struct set_options {
	struct cli_flags cli;
	const char *name;
	struct strings members, permissions, paths, parents, dns_names, federates_with, agents;
};

#define SET_LIST(role, list, values) ((role)->list = (values).items, (role)->n_##list = (values).n)

static enum code read_role(const struct cli *cli, const struct set_options *o, Pb__Role *role, struct err *err)
{
	struct strings permissions;

	TRY(read_name(cli, o->name, true, &role->name, err));
	TRY(read_permissions(o->permissions, cli->arena, &permissions, err));
	TRY(check_paths("-path", o->paths, cli->arena, err));
	TRY(check_paths("-parent", o->parents, cli->arena, err));
	TRY(check_paths("-agent", o->agents, cli->arena, err));
	for (size_t i = 0; i < o->members.n; i++)
		TRY(check_member(o->members.items[i], cli->arena, err));
	for (size_t i = 0; i < o->federates_with.n; i++) /* `entry create` also accepts spiffe://NAME */
		if (id_parse_td(o->federates_with.items[i], cli->arena, &o->federates_with.items[i], err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "-federatesWith %s",
					go_quoted(cli->arena, o->federates_with.items[i]));
	SET_LIST(role, members, o->members);
	SET_LIST(role, permissions, permissions);
	SET_LIST(role, paths, o->paths);
	SET_LIST(role, parents, o->parents);
	SET_LIST(role, dns_names, o->dns_names);
	SET_LIST(role, federates_with, o->federates_with);
	SET_LIST(role, agents, o->agents);
	return CODE_OK;
}

/* A forgotten final '/' leaves a valid role that allows almost nothing. */
static void note_exact_path(const char *flag, const char *const *paths, size_t n, const char *const *known,
			    size_t n_known)
{
	for (size_t i = 0; i < n; i++) {
		const char *path = paths[i];

		if (path[0] == '\0' || path[strlen(path) - 1] == '/' || strcmp(path, "/spire/server") == 0 ||
		    paths_cover(known, n_known, path))
			continue;
		terminal_say("Note: %s %s covers one SPIFFE ID. To cover the IDs below a path, end it with '/'.", flag,
			     printable(path));
		return;
	}
}

static void print_notes(const Pb__Role *before, const Pb__Role *role)
{
	const Pb__Role none = PB__ROLE__INIT, *old = before ?: &none;

	note_exact_path("-path", role->paths, role->n_paths, old->paths, old->n_paths);
	note_exact_path("-parent", role->parents, role->n_parents, old->parents, old->n_parents);
	note_exact_path("-agent", role->agents, role->n_agents, old->agents, old->n_agents);
	if (before == NULL && role->n_members == 0)
		terminal_say("Note: the role has no members. To give it to a person, run `" NAME
			     " login token -role %s` on a server.",
			     printable(role->name));
}

/* The old role is read by a separate call, because the retry of a write could no longer see it. */
static enum code run_set(struct cli *cli, const void *options, struct err *err)
{
	Pb__RoleSetRequest request = PB__ROLE_SET_REQUEST__INIT;
	Pb__Role role = PB__ROLE__INIT;
	const Pb__Role *before, *stored;
	const Pb__ListedRole *listed;
	enum code rc;

	TRY(read_role(cli, options, &role, err));
	rc = find_role(cli, role.name, &listed, err);
	if (rc != CODE_OK && rc != CODE_NOT_FOUND)
		return rc;
	before = rc == CODE_OK ? listed->role : NULL;
	request.role = &role;
	TRY(call_to_change(cli, RPC(RoleSet, &request, &stored), err));
	role_print_change(cli, before, stored);
	if (!cli_json(cli))
		print_notes(before, stored);
	return CODE_OK;
}

static const struct flag set_flags[] = {
	CLI_CHANGE_FLAGS(struct set_options),
	FLAG_STRING(struct set_options, name, "name", "", "Name of the role"),
	{ "member", FLAG_TYPE_STRINGS, offsetof(struct set_options, members), .form = FORM_ID_OR_TEXT,
	  .help = "SPIFFE ID that has the role" FORM_ID_HELP ". Can be repeated" },
	FLAG_STRINGS(struct set_options, permissions, "allow",
		     "Permission: read, entries:read, entries:write, agents:read, agents:write, tokens, mint, "
		     "federation:read, federation:write or cluster:read. Can be repeated"),
	FLAG_STRINGS(struct set_options, paths, "path",
		     "Path of the SPIFFE IDs for entries, tokens and mint. A final / means all IDs below the path. Can "
		     "be repeated"),
	FLAG_STRINGS(struct set_options, parents, "parent",
		     "Path of the parent IDs that the role's entries may have, written like -path. Can be repeated"),
	FLAG_STRINGS(struct set_options, dns_names, "dns",
		     "DNS name, or *.SUFFIX, that the role's entries and SVIDs may have. Can be repeated"),
	FLAG_STRINGS(struct set_options, federates_with, "federatesWith",
		     "Trust domain for the federation permissions, and with which the role's entries may federate. Can "
		     "be repeated"),
	FLAG_STRINGS(struct set_options, agents, "agent",
		     "Path of the agent IDs for the agents permissions, written like -path. Can be repeated"),
	FLAG_END,
};

const struct cli_command cmd_role_set = { { "role set", set_flags, "[NAME]" }, sizeof(struct set_options), run_set };

/* --- role show and role delete --- */

struct name_options {
	struct cli_flags cli;
	const char *name, *member;
};

static enum code run_show(struct cli *cli, const void *options, struct err *err)
{
	const struct name_options *o = options;
	Pb__RoleListRequest request = PB__ROLE_LIST_REQUEST__INIT;
	const Pb__RoleList *all;
	size_t n = 0;
	enum code rc;

	TRY(read_name(cli, o->name, false, &request.name, err));
	if (o->member[0] != '\0')
		TRY(check_member(o->member, cli->arena, err));
	request.member = o->member;
	rc = listing_read(cli, RPC(RoleList, &request, &all), err);
	if (rc == CODE_PERMISSION_DENIED && cli->sent)
		return err_set(err, rc, "%s\nTo see your own roles and their paths, run `" NAME " whoami`", err->text);
	TRY(explain_error(rc, err));
	for (size_t i = 0; i < all->n_roles; i++)
		if (all->roles[i]->role != NULL)
			all->roles[n++] = all->roles[i];
	role_print_list(cli, all->roles, n);
	return CODE_OK;
}

static const struct flag show_flags[] = {
	CLI_TABLE_FLAGS(struct name_options),
	FLAG_STRING(struct name_options, name, "name", "", "Show only the role with this name"),
	FLAG_ID(struct name_options, member, "member", FORM_ID_OR_TEXT, "Show only the roles of this SPIFFE ID"),
	FLAG_END,
};

const struct cli_command cmd_role_show = { { "role show", show_flags, "[NAME]", .only_reads = true },
					   sizeof(struct name_options),
					   run_show };

static enum code run_delete(struct cli *cli, const void *options, struct err *err)
{
	const struct name_options *o = options;
	Pb__RoleDeleteRequest request = PB__ROLE_DELETE_REQUEST__INIT;
	const Pb__ListedRole *listed;

	TRY(read_name(cli, o->name, true, &request.name, err));
	TRY(find_role(cli, request.name, &listed, err));
	TRY(call_to_change(cli, RPC(RoleDelete, &request, NULL), err));
	role_print_deleted(cli, listed);
	return CODE_OK;
}

static const struct flag delete_flags[] = {
	CLI_CHANGE_FLAGS(struct name_options),
	FLAG_STRING(struct name_options, name, "name", "", "Name of the role"),
	FLAG_END,
};

const struct cli_command cmd_role_delete = { { "role delete", delete_flags, "[NAME]" },
					     sizeof(struct name_options),
					     run_delete };

/* --- role check --- */

struct check_options {
	struct cli_flags cli;
	const char *name, *member, *spiffe_id, *parent_id;
	struct strings permissions, dns_names, federates_with;
	bool admin, downstream;
};

static enum code run_check(struct cli *cli, const void *options, struct err *err)
{
	const struct check_options *o = options;
	Pb__RoleCheckRequest request = PB__ROLE_CHECK_REQUEST__INIT;
	const Pb__RoleCheckResult *result;
	struct strings permissions;

	TRY(read_name(cli, o->name, false, &request.name, err));
	if ((request.name[0] == '\0') == (o->member[0] == '\0'))
		return err_set(err, CODE_INVALID_ARGUMENT, "pass either -member or -name");
	if (o->member[0] != '\0')
		TRY(check_member(o->member, cli->arena, err));
	TRY(read_permissions(o->permissions, cli->arena, &permissions, err));
	if (permissions.n != 1)
		return err_set(err, CODE_INVALID_ARGUMENT, "pass exactly one permission with -allow");
	request.member = o->member;
	request.permission = permissions.items[0];
	request.spiffe_id = o->spiffe_id;
	if (permission_by_name(request.permission) & (PERMIT_AGENTS_READ | PERMIT_AGENTS_WRITE))
		TRY(short_form_expand(cli, FORM_AGENT, "-spiffeID", &request.spiffe_id, err));
	request.parent_id = o->parent_id;
	request.admin = o->admin;
	request.downstream = o->downstream;
	SET_LIST(&request, dns_names, o->dns_names);
	SET_LIST(&request, federates_with, o->federates_with);
	TRY(call(cli, RPC(RoleCheck, &request, &result), err));
	role_print_check(cli, &request, result);
	return result->allowed ? CODE_OK : err_set(err, CODE_ABORTED, "the request would be denied");
}

static const struct flag check_flags[] = {
	CLI_FLAGS(struct check_options),
	FLAG_ID(struct check_options, member, "member", FORM_ID_OR_TEXT, "SPIFFE ID of the caller"),
	FLAG_STRING(struct check_options, name, "name", "", "Check this role instead of a member, as for a login"),
	FLAG_STRINGS(struct check_options, permissions, "allow", "Permission to check, such as entries:write"),
	FLAG_ID(struct check_options, spiffe_id, "spiffeID", FORM_ID_OR_TEXT,
		"SPIFFE ID of the entry, the agent, the minted SVID or the join token's alias"),
	FLAG_ID(struct check_options, parent_id, "parentID", FORM_PARENT, "Parent ID of the entry"),
	FLAG_STRINGS(struct check_options, dns_names, "dns", "DNS name of the entry or the SVID. Can be repeated"),
	FLAG_STRINGS(struct check_options, federates_with, "federatesWith",
		     "Trust domain with which the entry federates, or for a federation permission. Can be repeated"),
	FLAG_BOOL(struct check_options, admin, "admin", "The entry is an admin entry"),
	FLAG_BOOL(struct check_options, downstream, "downstream", "The entry is a downstream entry"),
	FLAG_END,
};

const struct cli_command cmd_role_check = { { "role check", check_flags, "[NAME]" },
					    sizeof(struct check_options),
					    run_check };

/* --- whoami --- */

static enum code run_whoami(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	const Pb__CallerRolesRequest request = PB__CALLER_ROLES_REQUEST__INIT;
	const Pb__CallerRoles *reply;

	TRY(cli_call(cli, RPC(CallerRoles, &request, &reply), err));
	role_print_caller(cli, reply);
	return CODE_OK;
}

static const struct flag whoami_flags[] = { CLI_FLAGS(struct name_options), FLAG_END };

const struct cli_command cmd_whoami = { { "whoami", whoami_flags }, sizeof(struct name_options), run_whoami };
