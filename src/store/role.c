/* SPDX-License-Identifier: Apache-2.0 */
/* The permissions and scopes of a role, and which roles are valid. Appliers use these functions, so a change of their
 * results needs a feature bit. */
#include "store/role.h"

#include "base/id.h"
#include "base/string_list.h"
#include "store/codec.h"

#include <string.h>
#include <strings.h>

#define SCHEME "spiffe://"
#define SERVER_PATH "/spire/server"
#define AGENT_PATHS "/spire/agent/"

enum { ALL_READS = PERMIT_ENTRIES_READ | PERMIT_AGENTS_READ | PERMIT_FEDERATION_READ | PERMIT_CLUSTER_READ };

const struct permission_info permission_table[] = {
	{ "read", PERMIT_READ, ALL_READS },
	{ "entries:read", PERMIT_ENTRIES_READ, 0 },
	{ "entries:write", PERMIT_ENTRIES_WRITE, PERMIT_ENTRIES_READ },
	{ "agents:read", PERMIT_AGENTS_READ, 0 },
	{ "agents:write", PERMIT_AGENTS_WRITE, PERMIT_AGENTS_READ },
	{ "tokens", PERMIT_TOKENS, 0 },
	{ "mint", PERMIT_MINT, 0 },
	{ "federation:read", PERMIT_FEDERATION_READ, 0 },
	{ "federation:write", PERMIT_FEDERATION_WRITE, PERMIT_FEDERATION_READ },
	{ "cluster:read", PERMIT_CLUSTER_READ, 0 },
};
const size_t n_permissions = sizeof permission_table / sizeof permission_table[0];

static const struct permission_info *find_permission(const char *name)
{
	for (size_t i = 0; i < n_permissions; i++)
		if (strcmp(permission_table[i].name, name) == 0)
			return &permission_table[i];
	return NULL;
}

enum permission permission_by_name(const char *name)
{
	const struct permission_info *info = find_permission(name);

	return info != NULL ? info->permission : 0;
}

const char *permissions_text(unsigned permissions, struct arena *arena)
{
	const char *names[sizeof permission_table / sizeof permission_table[0]];
	size_t n = 0;

	for (size_t i = 0; i < n_permissions; i++)
		if (permissions & permission_table[i].permission)
			names[n++] = permission_table[i].name;
	return arena_printf(arena, "'%s'", strings_join(arena, names, n, "' or '"));
}

unsigned role_permissions(const Pb__Role *role)
{
	unsigned permissions = PERMIT_ANY_ROLE;

	for (size_t i = 0; i < role->n_permissions; i++) {
		const struct permission_info *info = find_permission(role->permissions[i]);

		if (info != NULL)
			permissions |= info->permission | info->implies;
	}
	return permissions;
}

/* --- scopes --- */

bool paths_cover(const char *const *paths, size_t n, const char *path)
{
	for (size_t i = 0; i < n; i++) {
		size_t len = strlen(paths[i]);

		if (len > 0 && strncmp(paths[i], path, len) == 0 && (paths[i][len - 1] == '/') == (path[len] != '\0'))
			return true;
	}
	return false;
}

static bool list_has(const char *const *items, size_t n, const char *text)
{
	for (size_t i = 0; i < n; i++)
		if (strcmp(items[i], text) == 0)
			return true;
	return false;
}

bool role_covers_parent(const Pb__Role *role, const char *path)
{
	return strcmp(path, SERVER_PATH) == 0 ? list_has(role->parents, role->n_parents, path)
					      : paths_cover(role->parents, role->n_parents, path);
}

bool role_covers_dns_name(const Pb__Role *role, const char *name)
{
	size_t len = strlen(name);

	for (size_t i = 0; i < role->n_dns_names; i++) {
		const char *pattern = role->dns_names[i];
		size_t suffix = pattern[0] == '*' ? strlen(pattern + 1) : 0;

		if (suffix == 0 ? strcasecmp(pattern, name) == 0
				: len > suffix && strcasecmp(name + len - suffix, pattern + 1) == 0)
			return true;
	}
	return false;
}

bool role_covers_trust_domain(const Pb__Role *role, const char *td)
{
	return list_has(role->federates_with, role->n_federates_with, td);
}

const char *path_in_trust_domain(const char *id, const char *td)
{
	size_t len = strlen(td);

	if (strncmp(id, SCHEME, strlen(SCHEME)) != 0 || strncmp(id + strlen(SCHEME), td, len) != 0)
		return NULL;
	id += strlen(SCHEME) + len;
	return id[0] == '/' || id[0] == '\0' ? id : NULL;
}

bool roles_have(const struct roles *roles, unsigned permissions)
{
	for (size_t i = 0; i < roles->n; i++)
		if (role_permissions(roles->items[i]) & permissions)
			return true;
	return false;
}

static bool is_in_scope(const Pb__Role *role, const char *td, enum permission permission, const char *name)
{
	const char *path = path_in_trust_domain(name, td);

	if (permission == PERMIT_FEDERATION_READ)
		return role_covers_trust_domain(role, name);
	if (permission == PERMIT_AGENTS_READ)
		return path != NULL && paths_cover(role->agents, role->n_agents, path);
	return permission == PERMIT_ENTRIES_READ && path != NULL && paths_cover(role->paths, role->n_paths, path);
}

bool roles_see(const struct roles *roles, enum permission permission, const char *name)
{
	for (size_t i = 0; roles != NULL && i < roles->n; i++) {
		unsigned has = role_permissions(roles->items[i]);

		if ((has & PERMIT_READ) ||
		    ((has & permission) && is_in_scope(roles->items[i], roles->td, permission, name)))
			return true;
	}
	return roles == NULL;
}

bool roles_see_all(const struct roles *roles)
{
	return roles == NULL || roles_have(roles, PERMIT_READ);
}

bool roles_cover_parent(const struct roles *roles, const char *path)
{
	for (size_t i = 0; roles != NULL && i < roles->n; i++)
		if (role_covers_parent(roles->items[i], path))
			return true;
	return roles == NULL;
}

const char *caller_roles_text(const struct roles *roles, struct arena *arena)
{
	OWN_BUF names = { 0 };

	for (size_t i = 0; i < roles->n; i++)
		buf_printf(&names, "%s'%s'", i > 0 ? ", " : "", roles->items[i]->name);
	return arena_printf(arena, "the %s %s", roles->n == 1 ? "role" : "roles", buf_text(&names));
}

static bool sees_value(const struct roles *roles, const Pb__ObjectValue *value, struct arena *arena)
{
	return value != NULL && value->entry != NULL && value->entry->spiffe_id != NULL &&
	       roles_see(roles, PERMIT_ENTRIES_READ, spiffe_id_text(value->entry->spiffe_id, arena));
}

/* Clients compute earlier states from the records, so each change to the caller's list of entries needs one. */
static bool restrict_entry_record(const struct roles *roles, Pb__HistoryRecord *record, struct arena *arena)
{
	if (!sees_value(roles, record->before, arena)) {
		record->before = NULL;
		record->action = PB__HISTORY_ACTION__CREATED;
	}
	if (!sees_value(roles, record->after, arena)) {
		record->after = NULL;
		record->action = PB__HISTORY_ACTION__DELETED;
	}
	return record->before != NULL || record->after != NULL;
}

bool roles_restrict_record(const struct roles *roles, Pb__HistoryRecord *record, struct arena *arena)
{
	switch (record->kind) {
	case PB__OBJECT_KIND__ENTRY:
		return restrict_entry_record(roles, record, arena);
	case PB__OBJECT_KIND__RELATIONSHIP:
	case PB__OBJECT_KIND__BUNDLE:
		return roles_see(roles, PERMIT_FEDERATION_READ, record->name);
	case PB__OBJECT_KIND__AGENT:
	case PB__OBJECT_KIND__ADOPTION:
		return roles_see(roles, PERMIT_AGENTS_READ, record->name);
	case PB__OBJECT_KIND__MEMBER:
	case PB__OBJECT_KIND__ROTATION:
	case PB__OBJECT_KIND__AUTHORITY:
		return roles_have(roles, PERMIT_CLUSTER_READ);
	default: /* roles, logins and settings */
		return false;
	}
}

/* --- validation --- */

typedef enum code value_check(const char *value, const char *td, struct arena *arena, struct err *err);

static enum code check_member(const char *value, const char *td, struct arena *arena, struct err *err)
{
	struct spiffe_id id;

	if (strchr(value, '*') != NULL || (value[0] != '\0' && value[strlen(value) - 1] == '/'))
		return err_set(err, CODE_INVALID_ARGUMENT, "a member is one exact SPIFFE ID; list each member");
	TRY(id_parse(value, arena, &id, err));
	if (strcmp(id.td, td) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "a member must be in the trust domain '%s'", td);
	if (id.path[0] == '\0' || id_path_is_reserved(id.path))
		return err_set(err, CODE_INVALID_ARGUMENT, "a member must be a workload, not an agent or a server");
	return CODE_OK;
}

static enum code check_permission(const char *value, const char *td __attribute__((unused)), struct arena *arena,
				  struct err *err)
{
	return find_permission(value) != NULL
		       ? CODE_OK
		       : err_set(err, CODE_INVALID_ARGUMENT, "use %s", permissions_text(~0u, arena));
}

static enum code check_any_path(const char *value, const char *td, struct arena *arena, struct err *err)
{
	size_t len = strlen(value);
	struct spiffe_id id;

	if (value[0] != '/')
		return err_set(err, CODE_INVALID_ARGUMENT, "a path begins with '/' and has no trust domain");
	if (strchr(value, '*') != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "a path has no wildcards; end it with '/' to include everything below it");
	return id_from_parts(td, arena_strndup(arena, value, len - (value[len - 1] == '/')), arena, &id, err);
}

static enum code check_workload_path(const char *value, const char *td, struct arena *arena, struct err *err)
{
	TRY(check_any_path(value, td, arena, err));
	return !id_path_is_reserved(value)
		       ? CODE_OK
		       : err_set(err, CODE_INVALID_ARGUMENT,
				 "paths below /spire/ are reserved for agents and servers; use -agent or -parent");
}

static enum code check_agent_path(const char *value, const char *td, struct arena *arena, struct err *err)
{
	TRY(check_any_path(value, td, arena, err));
	return strncmp(value, AGENT_PATHS, strlen(AGENT_PATHS)) == 0
		       ? CODE_OK
		       : err_set(err, CODE_INVALID_ARGUMENT, "the path of an agent begins with " AGENT_PATHS);
}

static enum code check_dns_name(const char *value, const char *td __attribute__((unused)),
				struct arena *arena __attribute__((unused)), struct err *err)
{
	if (value[strcspn(value, " \t\n\v\f\r")] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "a DNS name has no spaces");
	return dns_check(value, err);
}

static enum code check_trust_domain(const char *value, const char *td, struct arena *arena, struct err *err)
{
	const char *name;

	TRY(id_parse_td(value, arena, &name, err));
	if (strcmp(name, value) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "use the plain name '%s'", name);
	return strcmp(name, td) != 0 ? CODE_OK
				     : err_set(err, CODE_INVALID_ARGUMENT, "this is the server's own trust domain");
}

#define LIST(member) offsetof(Pb__Role, n_##member), offsetof(Pb__Role, member)
enum {
	PATH_USERS = PERMIT_ENTRIES_READ | PERMIT_ENTRIES_WRITE | PERMIT_TOKENS | PERMIT_MINT,
	/* They write an identity, so its descendants must be within their DNS names and trust domains. */
	IDENTITY_WRITERS = PERMIT_ENTRIES_WRITE | PERMIT_TOKENS | PERMIT_MINT,
	AGENT_USERS = PERMIT_AGENTS_READ | PERMIT_AGENTS_WRITE,
	FEDERATION_USERS = PERMIT_FEDERATION_READ | PERMIT_FEDERATION_WRITE,
};

static const struct role_list {
	const char *noun, *flag;
	size_t count_at, items_at;
	value_check *check;
	unsigned required_by; /* these permissions allow nothing if the list is empty */
	unsigned used_by;     /* 0: the list is not a scope */
} lists[] = {
	{ "member", "-member", LIST(members), check_member, 0, 0 },
	{ "permission", "-allow", LIST(permissions), check_permission, 0, 0 },
	{ "path", "-path", LIST(paths), check_workload_path, PATH_USERS, PATH_USERS },
	{ "parent", "-parent", LIST(parents), check_any_path, PERMIT_ENTRIES_WRITE, PERMIT_ENTRIES_WRITE },
	{ "DNS name", "-dns", LIST(dns_names), check_dns_name, 0, IDENTITY_WRITERS },
	{ "trust domain", "-federatesWith", LIST(federates_with), check_trust_domain, FEDERATION_USERS,
	  FEDERATION_USERS | IDENTITY_WRITERS },
	{ "agent path", "-agent", LIST(agents), check_agent_path, AGENT_USERS, AGENT_USERS },
};

static size_t list_items(const Pb__Role *role, const struct role_list *list, const char *const **items)
{
	size_t n;

	memcpy(&n, (const char *)role + list->count_at, sizeof n);
	memcpy(items, (const char *)role + list->items_at, sizeof *items);
	return n;
}

static enum code check_value(const struct role_list *list, const char *value, const char *td, struct arena *arena,
			     struct err *err)
{
	if (strchr(value, ',') != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "to give several values, repeat %s", list->flag);
	return list->check(value, td, arena, err);
}

/* A list that no permission uses is refused, because its author believes that it restricts the role. */
static enum code check_list(const Pb__Role *role, const struct role_list *list, const char *td, struct arena *arena,
			    struct err *err)
{
	const char *const *items;
	size_t n = list_items(role, list, &items);
	unsigned named = 0;

	if (n > LIMIT_ROLE_VALUES)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the role has %zu values for %s, and the limit is %d; split it into several roles", n,
			       list->flag, LIMIT_ROLE_VALUES);
	for (size_t i = 0; i < n; i++)
		if (check_value(list, items[i], td, arena, err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid %s '%.200s'", list->noun, items[i]);
	for (size_t i = 0; i < role->n_permissions; i++)
		named |= permission_by_name(role->permissions[i]);
	if (n == 0 && (named & list->required_by))
		return err_set(err, CODE_INVALID_ARGUMENT, "the permission %s needs at least one %s (%s)",
			       permissions_text(named & list->required_by, arena), list->noun, list->flag);
	if (n > 0 && list->used_by != 0 && !(named & list->used_by))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "%s does not restrict any permission of this role; it applies only to %s", list->flag,
			       permissions_text(list->used_by, arena));
	if (n > 0 && list->used_by != 0 && (named & PERMIT_READ) && !(named & list->used_by & ~ALL_READS))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "%s does not restrict any permission of this role, because 'read' already covers "
			       "everything; remove 'read' to limit the role",
			       list->flag);
	return CODE_OK;
}

enum code role_check_name(const char *name, struct err *err)
{
	static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";
	size_t len = strlen(name);

	if (len > 0 && len <= LIMIT_ROLE_NAME && strspn(name, allowed) == len && strchr("-_.", name[0]) == NULL)
		return CODE_OK;
	return err_set(
		err, CODE_INVALID_ARGUMENT,
		"a role's name has 1 to %d letters, digits, '-', '_' or '.', and begins with a letter or a digit",
		LIMIT_ROLE_NAME);
}

enum code role_check(const Pb__Role *role, const char *td, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	size_t size;

	if (role == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "the role is missing");
	TRY(role_check_name(role->name, err));
	size = protobuf_c_message_get_packed_size(&role->base);
	if (size > LIMIT_ROLE_BYTES)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the role has %zu bytes, and the limit is %d; split it into several roles", size,
			       LIMIT_ROLE_BYTES);
	if (role->n_permissions == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "a role needs at least one permission (-allow): %s",
			       permissions_text(~0u, arena));
	for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++)
		TRY(check_list(role, &lists[i], td, arena, err));
	return CODE_OK;
}
