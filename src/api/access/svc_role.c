/* SPDX-License-Identifier: Apache-2.0 */
/* The calls that set, delete, list and check roles (docs/design/roles.md). No role may make them. */
#include "api/auth/auth_login.h"
#include "api/auth/auth_role.h"
#include "api/handlers/role_warning.h"
#include "api/handlers/svc.h"
#include "base/fault.h"
#include "base/id.h"
#include "base/string_list.h"
#include "roles.pb-c.h"
#include "server/admin_ids.h"
#include "server/server.h"
#include "store/login.h"
#include "store/role.h"
#include "store/store.h"

#include <string.h>

enum { PAGE_BYTES = 1 << 20 };

static enum code no_such_role(struct call *call, const char *name)
{
	return err_set(call->err, CODE_NOT_FOUND, "there is no role '%s'; `" NAME " role show` lists the roles", name);
}

/* --- setting and deleting --- */

static struct log_pair list_field(struct call *call, const char *key, const char *const *items, size_t n)
{
	return (struct log_pair)KV(key, n == 0 ? NULL : strings_join(call->arena, items, n, ","));
}

#define LIST_FIELD(call, role, list) list_field(call, #list, (role)->list, (role)->n_##list)
#define SORT_LIST(role, list) ((role)->n_##list = strings_sort_unique((role)->list, (role)->n_##list))

/* Equal roles then have equal bytes. */
static void normalize(Pb__Role *role)
{
	role->base.n_unknown_fields = 0;
	SORT_LIST(role, members);
	SORT_LIST(role, permissions);
	SORT_LIST(role, paths);
	SORT_LIST(role, parents);
	SORT_LIST(role, dns_names);
	SORT_LIST(role, federates_with);
	SORT_LIST(role, agents);
}

enum code cluster_role_set(struct call *call, const void *request, void *reply)
{
	Pb__Role *role = ((const Pb__RoleSetRequest *)request)->role;
	Pb__Command *command = call_command(call, PB__COMMAND__KIND_ROLE_SET);
	Pb__Outcome *outcome;

	TRY(role_check(role, call->server->td, call->err));
	normalize(role);
	CALL_AUDIT_ADD(call, KV("name", role->name), LIST_FIELD(call, role, members),
		       LIST_FIELD(call, role, permissions), LIST_FIELD(call, role, paths),
		       LIST_FIELD(call, role, parents), LIST_FIELD(call, role, dns_names),
		       LIST_FIELD(call, role, federates_with), LIST_FIELD(call, role, agents));
	command->role_set = pb_new(&pb__role_set__descriptor, call->arena);
	command->role_set->role = role;
	TRY(call_propose(call, command, &outcome));
	if (outcome->changed)
		CALL_LOG(call, LOG_INFO, "Role set", KV("name", role->name));
	role_warn_members(call, role);
	*(Pb__Role *)reply = *role;
	/* Only the applier knows whether the command has removed a right, and the outcome of a retry does not. */
	return call_await_members(call);
}

enum code cluster_role_delete(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const char *name = ((const Pb__RoleDeleteRequest *)request)->name;
	Pb__Command *command = call_command(call, PB__COMMAND__KIND_ROLE_DELETE);
	Pb__Outcome *outcome;

	TRY(role_check_name(name, call->err));
	CALL_AUDIT_ADD(call, KV("name", name));
	command->role_delete = pb_new(&pb__role_delete__descriptor, call->arena);
	command->role_delete->name = name;
	TRY(call_propose(call, command, &outcome));
	CALL_LOG(call, LOG_INFO, "Role deleted", KV("name", name));
	return call_await_members(call);
}

/* --- listing --- */

static Pb__ListedRole *with_logins(struct call *call, Pb__Role *role, Pb__Login *const *logins, size_t n)
{
	Pb__ListedRole *listed = pb_new(&pb__listed_role__descriptor, call->arena);

	listed->role = role;
	for (size_t i = 0; i < n; i++) {
		if (strcmp(logins[i]->role, role->name) != 0)
			continue;
		listed->logins = arena_grow(call->arena, listed->logins, listed->n_logins, sizeof *listed->logins);
		listed->logins[listed->n_logins++] = arena_printf(call->arena, "%s/%s", logins[i]->name, logins[i]->id);
	}
	strings_sort(listed->logins, listed->n_logins);
	return listed;
}

static enum code read_logins_with_roles(struct call *call, struct view *view, Pb__Login ***out, size_t *n)
{
	int64_t now_s = auth_login_now_s(call->server);
	size_t all;

	TRY(view_logins(view, call->arena, out, &all, call->err));
	*n = 0;
	for (size_t i = 0; i < all; i++)
		if ((*out)[i]->role[0] != '\0' && !login_has_ended((*out)[i], now_s))
			(*out)[(*n)++] = (*out)[i];
	return CODE_OK;
}

/* The roles of a member, or the one with a name, or all roles. Both arguments may be empty. */
static enum code read_roles(struct call *call, struct view *view, const char *member, const char *name,
			    struct roles *out)
{
	struct spiffe_id id;

	if (member[0] != '\0' && name[0] != '\0')
		return err_set(call->err, CODE_INVALID_ARGUMENT, "specify a member or the name of a role, not both");
	if (member[0] != '\0') {
		if (id_parse(member, call->arena, &id, call->err) != CODE_OK)
			return err_wrap(call->err, CODE_INVALID_ARGUMENT, "invalid member '%.200s'", member);
		return view_roles_of(view, id.text, call->arena, out, call->err);
	}
	if (name[0] == '\0')
		return view_roles(view, call->arena, &out->items, &out->n, call->err);
	TRY(role_check_name(name, call->err));
	out->items = arena_alloc(call->arena, sizeof *out->items);
	out->n = 1;
	TRY(view_role(view, name, call->arena, &out->items[0], call->err));
	return out->items[0] != NULL ? CODE_OK : no_such_role(call, name);
}

enum code cluster_role_list(struct call *call, const void *request, void *reply)
{
	const Pb__RoleListRequest *in = request;
	size_t page_bytes = (size_t)fault_number("roles.page_bytes", PAGE_BYTES), bytes = 0, n_logins;
	OWN_STRUCT(view) view = NULL;
	struct roles roles = { 0 };
	Pb__RoleList *out = reply;
	Pb__Login **logins;
	enum code rc;

	TRY(call_view(call, &view));
	rc = read_roles(call, view, in->member, in->name, &roles);
	call->logged |= rc == CODE_NOT_FOUND; /* not a failure: `role set` looks up each new role */
	TRY(rc);
	TRY(read_logins_with_roles(call, view, &logins, &n_logins));
	out->roles = arena_alloc(call->arena, roles.n * sizeof *out->roles);
	for (size_t i = 0; i < roles.n; i++) {
		if (strcmp(roles.items[i]->name, in->after) <= 0)
			continue;
		if (bytes >= page_bytes && out->n_roles > 0) {
			out->next = out->roles[out->n_roles - 1]->role->name;
			break;
		}
		out->roles[out->n_roles] = with_logins(call, roles.items[i], logins, n_logins);
		bytes += protobuf_c_message_get_packed_size(&out->roles[out->n_roles++]->base);
	}
	return CODE_OK;
}

/* --- checking --- */

/* The parts of an item. */
enum { HAS_ID = 1 << 0, HAS_PARENT = 1 << 1, HAS_DNS = 1 << 2, HAS_DOMAINS = 1 << 3, HAS_RIGHTS = 1 << 4 };

static const char *const part_flags[] = { "-spiffeID", "-parentID", "-dns", "-federatesWith", "-admin or -downstream" };

static const struct item_shape {
	unsigned permissions;
	unsigned required, optional; /* parts */
} shapes[] = {
	{ PERMIT_ENTRIES_WRITE, HAS_ID | HAS_PARENT, HAS_DNS | HAS_DOMAINS | HAS_RIGHTS },
	{ PERMIT_MINT, HAS_ID, HAS_DNS },
	{ PERMIT_ENTRIES_READ | PERMIT_TOKENS | PERMIT_AGENTS_READ | PERMIT_AGENTS_WRITE, HAS_ID, 0 },
	{ PERMIT_FEDERATION_READ | PERMIT_FEDERATION_WRITE, HAS_DOMAINS, 0 },
	{ ~0u, 0, 0 },
};

static unsigned parts_of(const Pb__RoleCheckRequest *in)
{
	return (in->spiffe_id[0] != '\0' ? HAS_ID : 0) | (in->parent_id[0] != '\0' ? HAS_PARENT : 0) |
	       (in->n_dns_names > 0 ? HAS_DNS : 0) | (in->n_federates_with > 0 ? HAS_DOMAINS : 0) |
	       (in->admin || in->downstream ? HAS_RIGHTS : 0);
}

/* A part that the decision ignores would make a "yes" misleading. */
static enum code check_shape(const Pb__RoleCheckRequest *in, enum permission permission, struct err *err)
{
	const struct item_shape *shape = shapes;
	unsigned parts = parts_of(in), unused, missing;

	while (!(shape->permissions & permission))
		shape++;
	unused = parts & ~(shape->required | shape->optional);
	missing = shape->required & ~parts;
	if (unused != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s does not apply to the permission '%s'",
			       part_flags[__builtin_ctz(unused)], in->permission);
	if (missing != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "a check of the permission '%s' needs %s", in->permission,
			       part_flags[__builtin_ctz(missing)]);
	if (shape->required == HAS_DOMAINS && in->n_federates_with > 1)
		return err_set(err, CODE_INVALID_ARGUMENT, "check one trust domain at a time");
	if (in->n_dns_names > LIMIT_ROLE_VALUES || in->n_federates_with > LIMIT_ROLE_VALUES)
		return err_set(err, CODE_INVALID_ARGUMENT, "a check can have at most %d DNS names and trust domains",
			       LIMIT_ROLE_VALUES);
	return CODE_OK;
}

static enum code parse_id(struct call *call, const char *what, const char *text, Pb__SPIFFEID **out)
{
	struct spiffe_id id;

	if (text[0] == '\0')
		return CODE_OK;
	if (id_parse(text, call->arena, &id, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "invalid %s '%.200s'", what, text);
	*out = pb_new(&pb__spiffeid__descriptor, call->arena);
	(*out)->trust_domain = id.td;
	(*out)->path = id.path;
	return CODE_OK;
}

static enum code make_request(struct call *call, const Pb__RoleCheckRequest *in, struct role_request *out)
{
	Pb__Entry *entry = pb_new(&pb__entry__descriptor, call->arena);
	enum permission permission = permission_by_name(in->permission);

	if (permission == 0)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "invalid permission '%.200s': use %s", in->permission,
			       permissions_text(~0u, call->arena));
	TRY(check_shape(in, permission, call->err));
	TRY(parse_id(call, "SPIFFE ID", in->spiffe_id, &entry->spiffe_id));
	TRY(parse_id(call, "parent ID", in->parent_id, &entry->parent_id));
	for (size_t i = 0; i < in->n_federates_with; i++)
		if (id_parse_td(in->federates_with[i], call->arena, &in->federates_with[i], call->err) != CODE_OK)
			return err_wrap(call->err, CODE_INVALID_ARGUMENT, "invalid trust domain");
	entry->federates_with = in->federates_with;
	entry->n_federates_with = in->n_federates_with;
	entry->dns_names = in->dns_names;
	entry->n_dns_names = in->n_dns_names;
	entry->admin = in->admin;
	entry->downstream = in->downstream;
	*out = (struct role_request){ .permission = permission, .after = entry, .name = in->spiffe_id };
	if (permission & (PERMIT_FEDERATION_READ | PERMIT_FEDERATION_WRITE))
		out->name = in->federates_with[0];
	return CODE_OK;
}

/* Sets *out if the member has the permission without any role. */
static enum code explain_admin(struct call *call, struct view *view, const char *member, enum permission permission,
			       const char **out)
{
	struct admin_ids ids = admin_ids_get(call->server);
	bool admin, downstream;

	TRY(view_caller_rights(view, member, &admin, &downstream, call->err));
	if (admin)
		*out = "has an admin entry, so roles do not restrict it";
	else if (strings_have(&ids.server, member))
		*out = "is in admin_ids of the server block, so roles do not restrict it";
	else if (permission == PERMIT_CLUSTER_READ && strings_have(&ids.cluster, member))
		*out = "is in admin_ids of the cluster block";
	return CODE_OK;
}

/* `alone` has one role. */
static enum code decide(struct call *call, struct view *view, const struct roles *alone,
			const struct role_request *request, Pb__RoleVerdict *out)
{
	const Pb__Role *role = alone->items[0];
	struct role_decision decision;

	TRY(view_roles_decide(view, alone, request, call->arena, &decision, call->err));
	out->role = role->name;
	out->allowed = decision.role != NULL;
	if (out->allowed)
		out->reason = arena_printf(call->arena, "allowed by role '%s'", role->name);
	else if (!roles_have(alone, request->permission))
		out->reason = arena_printf(call->arena, "denied by role '%s': it lacks the permission %s", role->name,
					   permissions_text(request->permission, call->arena));
	else if (decision.hidden) /* that refusal names no role */
		out->reason = arena_printf(call->arena, "denied by role '%s': %s", role->name, decision.refusal);
	else
		out->reason = decision.refusal;
	return CODE_OK;
}

enum code cluster_role_check(struct call *call, const void *request, void *reply)
{
	const Pb__RoleCheckRequest *in = request;
	Pb__RoleCheckResult *out = reply;
	struct roles roles = *auth_roles_new(call);
	OWN_STRUCT(view) view = NULL;
	struct role_request wanted;

	if (in->member[0] == '\0' && in->name[0] == '\0')
		return err_set(call->err, CODE_INVALID_ARGUMENT, "specify a member or the name of a role");
	TRY(make_request(call, in, &wanted));
	TRY(call_view(call, &view));
	TRY(read_roles(call, view, in->member, in->name, &roles));
	TRY(explain_admin(call, view, in->member, wanted.permission, &out->admin));
	out->allowed = out->admin[0] != '\0';
	out->n_verdicts = out->allowed ? 0 : roles.n;
	out->verdicts = arena_alloc(call->arena, out->n_verdicts * sizeof *out->verdicts);
	for (size_t i = 0; i < out->n_verdicts; i++) {
		struct roles alone = roles;

		alone.items += i;
		alone.n = 1;
		out->verdicts[i] = pb_new(&pb__role_verdict__descriptor, call->arena);
		TRY(decide(call, view, &alone, &wanted, out->verdicts[i]));
		out->allowed |= out->verdicts[i]->allowed;
	}
	return CODE_OK;
}
