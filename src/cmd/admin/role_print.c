/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/role_print.h"

#include "base/string_list.h"
#include "cli/reach.h"
#include "cli/table.h"

#include <string.h>

#define LIST(field, label) { #field, label, offsetof(Pb__Role, field), offsetof(Pb__Role, n_##field) }

static const struct list {
	const char *key, *label;
	size_t items, n; /* offsets in a role */
} lists[] = {
	LIST(members, "Member"), LIST(permissions, "Permission"), LIST(paths, "Path"),
	LIST(parents, "Parent"), LIST(dns_names, "DNS name"),     LIST(federates_with, "FederatesWith"),
	LIST(agents, "Agent"),
};

#define EACH_LIST(list) for (const struct list *list = lists; list < lists + sizeof lists / sizeof lists[0]; list++)

/* Empty if `role` is NULL. */
static struct strings values_of(const Pb__Role *role, const struct list *list)
{
	struct strings values = { 0 };

	if (role != NULL) {
		memcpy(&values.items, (const char *)role + list->items, sizeof values.items);
		memcpy(&values.n, (const char *)role + list->n, sizeof values.n);
	}
	return values;
}

/* The values that `role` has and `other` lacks. */
static struct strings values_only_in(const Pb__Role *role, const Pb__Role *other, const struct list *list,
				     struct arena *arena)
{
	struct strings all = values_of(role, list), others = values_of(other, list);
	struct strings only = { arena_alloc(arena, all.n * sizeof *only.items) };

	for (size_t i = 0; i < all.n; i++)
		if (!strings_have(&others, all.items[i]))
			only.items[only.n++] = all.items[i];
	return only;
}

static void print_values(const char *prefix, const char *label, struct strings values)
{
	for (size_t i = 0; i < values.n; i++)
		printf("%s%-17s: %s\n", prefix, label, printable(values.items[i]));
}

/* The lists of `role` as JSON members, without the values that `other` has too. */
static const char *lists_json(const Pb__Role *role, const Pb__Role *other, struct arena *arena)
{
	OWN_BUF out = { 0 };

	EACH_LIST(list)
	{
		struct strings values = values_only_in(role, other, list, arena);

		json_write(&out, J_STRINGS(list->key, values.items, values.n));
	}
	return arena_strdup(arena, buf_text(&out));
}

static const char *role_json(const Pb__Role *role, struct arena *arena)
{
	return json_text(arena, J_STR("name", role->name), J_RAW(NULL, lists_json(role, NULL, arena)));
}

/* --- role show --- */

static void print_json_list(Pb__ListedRole *const *roles, size_t n, struct arena *arena)
{
	OWN_BUF items = { 0 };

	for (size_t i = 0; i < n; i++)
		json_write_object(&items, J_RAW(NULL, role_json(roles[i]->role, arena)),
				  J_STRINGS("logins", roles[i]->logins, roles[i]->n_logins));
	print_object(stdout, J_ARRAY("roles", J_FROM(&items)));
}

static void print_table(Pb__ListedRole *const *roles, size_t n, struct arena *arena)
{
	OWN_STRUCT(text_table) table = TABLE_NEW("NAME", "PERMISSIONS", "PATHS", ">MEMBERS", ">LOGINS");

	for (size_t i = 0; i < n; i++) {
		const Pb__Role *role = roles[i]->role;

		table_cell(table, role->name);
		table_cell(table, strings_join(arena, role->permissions, role->n_permissions, ","));
		table_cell(table, strings_join(arena, role->paths, role->n_paths, ","));
		table_cellf(table, "%zu", role->n_members);
		table_cellf(table, "%zu", roles[i]->n_logins);
	}
	table_print(table, stdout);
}

void role_print_list(const struct cli *cli, Pb__ListedRole *const *roles, size_t n)
{
	if (cli_json(cli)) {
		print_json_list(roles, n, cli->arena);
		return;
	}
	if (cli_table(cli)) {
		print_table(roles, n, cli->arena);
		return;
	}
	printf("Found %zu %s\n", n, cli_plural(n, "role", "roles"));
	for (size_t i = 0; i < n; i++) {
		printf("\n%-17s: %s\n", "Name", printable(roles[i]->role->name));
		EACH_LIST(list)
		print_values("", list->label, values_of(roles[i]->role, list));
		print_values("", "Login", (struct strings){ roles[i]->logins, roles[i]->n_logins });
	}
}

void role_print_caller(const struct cli *cli, const Pb__CallerRoles *caller)
{
	OWN_BUF roles = { 0 };

	if (cli_json(cli)) {
		for (size_t i = 0; i < caller->n_roles; i++)
			json_write_object(&roles, J_RAW(NULL, role_json(caller->roles[i], cli->arena)));
		print_object(stdout, J_STR("caller", caller->caller), J_STR("access", caller->access),
			     J_STR("connection", reach_place(cli->reach)), J_ARRAY("roles", J_FROM(&roles)));
		return;
	}
	printf("Caller           : %s\n", printable(caller->caller));
	printf("Access           : %s\n", printable(caller->access));
	printf("Connection       : %s\n", printable(reach_place(cli->reach)));
	for (size_t i = 0; i < caller->n_roles; i++) {
		printf("\nRole             : %s\n", printable(caller->roles[i]->name));
		EACH_LIST(list)
		print_values("", list->label, values_of(caller->roles[i], list));
	}
}

/* --- role set and role delete --- */

static bool differs(const Pb__Role *a, const Pb__Role *b, struct arena *arena)
{
	EACH_LIST(list)
	if (values_only_in(a, b, list, arena).n + values_only_in(b, a, list, arena).n > 0)
		return true;
	return false;
}

void role_print_change(const struct cli *cli, const Pb__Role *before, const Pb__Role *after)
{
	struct arena *arena = cli->arena;
	bool changed = differs(before, after, arena);

	if (cli_json(cli)) {
		print_object(stdout,
			     J_STR("result", before == NULL ? "created"
					     : changed      ? "updated"
							    : "unchanged"),
			     J_OBJECT("role", J_RAW(NULL, role_json(after, arena))),
			     J_OBJECT("added", J_RAW(NULL, lists_json(after, before, arena))),
			     J_OBJECT("removed", J_RAW(NULL, lists_json(before, after, arena))));
		return;
	}
	if (!changed) {
		printf("The role '%s' is unchanged.\n", printable(after->name));
		return;
	}
	printf("%s the role '%s'.\n", before == NULL ? "Created" : "Updated", printable(after->name));
	EACH_LIST(list)
	{
		print_values("- ", list->label, values_only_in(before, after, list, arena));
		print_values("+ ", list->label, values_only_in(after, before, list, arena));
	}
}

void role_print_deleted(const struct cli *cli, const Pb__ListedRole *deleted)
{
	if (cli_json(cli)) {
		print_object(stdout, J_OBJECT("deleted", J_RAW(NULL, role_json(deleted->role, cli->arena))),
			     J_STRINGS("revoked_logins", deleted->logins, deleted->n_logins));
		return;
	}
	printf("Deleted the role '%s'.\n", printable(deleted->role->name));
	EACH_LIST(list)
	print_values("- ", list->label, values_of(deleted->role, list));
	for (size_t i = 0; i < deleted->n_logins; i++)
		printf("Revoked the login %s.\n", printable(deleted->logins[i]));
}

/* --- role check --- */

static void print_check_json(const Pb__RoleCheckResult *result)
{
	OWN_BUF items = { 0 };

	for (size_t i = 0; i < result->n_verdicts; i++)
		json_write_object(&items, J_STR("name", result->verdicts[i]->role),
				  J_BOOL("allowed", result->verdicts[i]->allowed),
				  J_STR("reason", result->verdicts[i]->reason));
	print_object(stdout, J_BOOL("allowed", result->allowed), J_STR("admin", result->admin),
		     J_ARRAY("roles", J_FROM(&items)));
}

void role_print_check(const struct cli *cli, const Pb__RoleCheckRequest *request, const Pb__RoleCheckResult *result)
{
	if (cli_json(cli)) {
		print_check_json(result);
		return;
	}
	puts(result->allowed ? "yes" : "no");
	if (result->admin[0] != '\0')
		printf("  %s %s\n", printable(request->member), printable(result->admin));
	else if (result->n_verdicts == 0)
		printf("  %s is not a member of any role\n", printable(request->member));
	for (size_t i = 0; i < result->n_verdicts; i++)
		printf("  %s\n", printable(result->verdicts[i]->reason));
}
