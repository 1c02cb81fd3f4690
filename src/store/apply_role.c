/* SPDX-License-Identifier: Apache-2.0 */
/* The commands that set and delete roles, and the check of each command from a caller with a role. The table
 * role_member has a row for each member of each role. */
#include "proto/mask.h"
#include "store/history.h"
#include "store/login.h"
#include "store/object.h"
#include "store/role_inside.h"

#include <string.h>

static enum code drop_members(struct store *store, const Pb__Role *role, struct err *err)
{
	for (size_t i = 0; role != NULL && i < role->n_members; i++)
		TRY(row_drop(store, TABLE_ROLE_MEMBER, CELLS(TEXT(role->members[i]), TEXT(role->name)), NULL, err));
	return CODE_OK;
}

enum code role_put(struct store *store, const Pb__Role *role, struct err *err)
{
	struct span blob = message_pack_arena(role, store->arena);
	Pb__Role *old;

	TRY(store_raise_format(store, FORMAT_HISTORY, err));
	TRY(role_read(store->db, role->name, store->arena, &old, err));
	TRY(drop_members(store, old, err));
	for (size_t i = 0; i < role->n_members; i++)
		TRY(row_replace(store, TABLE_ROLE_MEMBER, CELLS(TEXT(role->members[i]), TEXT(role->name)), err));
	TRY(row_replace(store, TABLE_ROLE, CELLS(TEXT(role->name), BLOB(blob)), err));
	return history_record(store, PB__OBJECT_KIND__ROLE, role->name, old, role, err);
}

static enum code count_roles(struct db *db, size_t *n, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(table_exists(db, TABLE_ROLE, &row, err));
	if (row)
		TRY(query_first(db, SQL_ROLE_ALL, NULL, &q, &row, err));
	for (*n = 0; row; ++*n)
		TRY(query_step(&q, &row, err));
	return CODE_OK;
}

static bool is_same(const Pb__Role *a, const Pb__Role *b, struct arena *arena)
{
	struct span one = message_pack_arena(a, arena), two = message_pack_arena(b, arena);

	return one.len == two.len && memcmp(one.data, two.data, one.len) == 0;
}

enum code apply_role_set(struct apply *a, struct err *err)
{
	const Pb__Role *role = a->command->role_set->role;
	Pb__Role *old;
	size_t n = 0;

	/* The outcome may be stored, so its text must not depend on the wording of role_check. */
	if (role_check(role, a->store->trust_domain, &(struct err){ 0 }) != CODE_OK)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "the role is invalid");
	TRY(role_read(a->store->db, role->name, a->arena, &old, err));
	if (old != NULL && is_same(old, role, a->arena))
		return CODE_OK;
	if (old == NULL)
		TRY(count_roles(a->store->db, &n, err));
	if (n >= LIMIT_ROLES)
		return outcome_refuse(a, CODE_RESOURCE_EXHAUSTED,
				      "the cluster has reached the limit of %d roles; delete some first", LIMIT_ROLES);
	a->out->changed = true;
	return role_put(a->store, role, err);
}

enum code apply_role_delete(struct apply *a, struct err *err)
{
	const char *name = a->command->role_delete->name;
	Pb__Role *old;

	TRY(role_read(a->store->db, name, a->arena, &old, err));
	if (old == NULL)
		return outcome_refuse(a, CODE_NOT_FOUND, "role '%s' not found", name);
	TRY(drop_members(a->store, old, err));
	TRY(row_drop(a->store, TABLE_ROLE, CELLS(TEXT(name)), NULL, err));
	a->out->changed = true;
	TRY(history_record(a->store, PB__OBJECT_KIND__ROLE, name, old, NULL, err));
	return logins_revoke_role(a, name, err);
}

/* --- commands from callers with a role --- */

/* What a command asks of the roles, and the applier's text for an object that does not exist. */
struct demand {
	struct role_request request; /* without a permission: no role allows the command */
	const char *not_found;
};

static enum code demand_stored_entry(struct apply *a, const char *id, const char *not_found, struct arena *arena,
				     struct demand *out, struct err *err)
{
	Pb__ObjectValue *value;

	TRY(object_read(a->store->db, PB__OBJECT_KIND__ENTRY, id, arena, &value, err));
	*out = (struct demand){ { PERMIT_ENTRIES_WRITE, .before = value != NULL ? value->entry : NULL }, not_found };
	return CODE_OK;
}

static enum code demand_update(struct apply *a, struct arena *arena, struct demand *out, struct err *err)
{
	const Pb__EntryUpdate *in = a->command->entry_update;
	Pb__Entry *after;

	if (in->entry == NULL)
		return CODE_OK;
	TRY(demand_stored_entry(a, in->entry->id, "failed to update entry", arena, out, err));
	if (out->request.before == NULL)
		return CODE_OK;
	after = arena_memdup(arena, out->request.before, sizeof *after);
	mask_merge(after, in->entry, mask_of_entry(in->mask) & entry_fields_with(ENTRY_UPDATED));
	out->request.after = after;
	return CODE_OK;
}

static struct demand demand_domain(const char *td, bool cascades)
{
	return (struct demand){ .request = { PERMIT_FEDERATION_WRITE, .name = td, .cascades = cascades } };
}

static struct demand demand_bundle(const Pb__Bundle *bundle)
{
	return demand_domain(bundle != NULL ? bundle->trust_domain : "", false);
}

static struct demand demand_relationship(const Pb__FederationRelationship *relationship)
{
	const Pb__Bundle *bundle = relationship != NULL ? relationship->trust_domain_bundle : NULL;

	if (relationship == NULL || (bundle != NULL && strcmp(bundle->trust_domain, relationship->trust_domain) != 0))
		return (struct demand){ 0 };
	return demand_domain(relationship->trust_domain, false);
}

static struct demand demand_agent(const char *id, bool evicts)
{
	return (struct demand){ { PERMIT_AGENTS_WRITE, .name = id, .cascades = evicts }, "agent not found" };
}

/* A login may log out. */
static struct demand demand_revocation(const Pb__Command *command)
{
	const char *own = login_id_of_caller(command->caller);
	bool is_own = own != NULL && strcmp(own, command->login_revoke->which) == 0;

	return (struct demand){ .request.permission = is_own ? PERMIT_ANY_ROLE : 0 };
}

/* For the commands whose demand does not depend on the state. */
static struct demand demand_of(const Pb__Command *c)
{
	switch (c->kind_case) {
	case PB__COMMAND__KIND_ENTRY_CREATE:
		return (struct demand){ .request = { PERMIT_ENTRIES_WRITE, .after = c->entry_create->entry } };
	case PB__COMMAND__KIND_TOKEN_CREATE:
		return (struct demand){ .request = { PERMIT_TOKENS, .after = c->token_create->alias } };
	case PB__COMMAND__KIND_AGENT_BAN:
		return demand_agent(c->agent_ban->id, false);
	case PB__COMMAND__KIND_AGENT_DELETE:
		return demand_agent(c->agent_delete->id, true);
	case PB__COMMAND__KIND_BUNDLE_CREATE:
		return demand_bundle(c->bundle_create->bundle);
	case PB__COMMAND__KIND_BUNDLE_UPDATE:
		return demand_bundle(c->bundle_update->bundle);
	case PB__COMMAND__KIND_BUNDLE_SET:
		return demand_bundle(c->bundle_set->bundle);
	case PB__COMMAND__KIND_BUNDLE_DELETE:
		return demand_domain(c->bundle_delete->trust_domain,
				     c->bundle_delete->mode != PB__BUNDLE_DELETE__MODE__RESTRICT);
	case PB__COMMAND__KIND_RELATIONSHIP_CREATE:
		return demand_relationship(c->relationship_create->relationship);
	case PB__COMMAND__KIND_RELATIONSHIP_UPDATE:
		return demand_relationship(c->relationship_update->relationship);
	case PB__COMMAND__KIND_RELATIONSHIP_DELETE:
		return demand_domain(c->relationship_delete->trust_domain, false);
	case PB__COMMAND__KIND_LOGIN_REVOKE:
		return demand_revocation(c);
	default:
		return (struct demand){ 0 };
	}
}

/* Each write is checked against the state before the command. That suffices, because every entry that the command
 * adds is itself within one of the caller's roles. */
static enum code check_writes(struct apply *a, const struct roles *roles, bool *allowed, struct err *err)
{
	const Pb__CompareAndSet *in = a->command->compare_and_set;

	if (!roles_have(roles, PERMIT_ENTRIES_WRITE | PERMIT_FEDERATION_WRITE))
		return outcome_refuse(a, CODE_PERMISSION_DENIED, "the caller has no role that may write");
	for (size_t i = 0; i < in->n_writes; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		struct role_decision decision;

		TRY(roles_decide_write(a->store->db, roles, in->writes[i], arena, &decision, err));
		if (decision.role == NULL)
			return outcome_refuse(a, CODE_PERMISSION_DENIED, "'%s': %s", in->writes[i]->name,
					      decision.refusal);
	}
	*allowed = true;
	return CODE_OK;
}

enum code roles_check_command(struct apply *a, bool *allowed, struct err *err)
{
	const Pb__Command *c = a->command;
	struct roles roles = { .td = a->store->trust_domain, .admin_ids = c->admin_ids, .n_admin_ids = c->n_admin_ids };
	OWN_STRUCT(arena) arena = arena_new(); /* a batch has many commands */
	struct demand demand = demand_of(c);
	struct role_decision decision;

	*allowed = false;
	roles.cache = a->store->role_cache;
	TRY(roles_read_of(a->store->db, c->caller, arena, &roles, err));
	if (c->kind_case == PB__COMMAND__KIND_COMPARE_AND_SET)
		return check_writes(a, &roles, allowed, err);
	if (c->kind_case == PB__COMMAND__KIND_ENTRY_UPDATE)
		TRY(demand_update(a, arena, &demand, err));
	if (c->kind_case == PB__COMMAND__KIND_ENTRY_DELETE)
		TRY(demand_stored_entry(a, c->entry_delete->id, "entry not found", arena, &demand, err));
	if (demand.request.permission == 0)
		return outcome_refuse(a, CODE_PERMISSION_DENIED, "only an administrator may make this change");
	TRY(roles_decide(a->store->db, &roles, &demand.request, arena, &decision, err));
	if (decision.hidden)
		return outcome_refuse(a, CODE_NOT_FOUND, "%s", demand.not_found);
	*allowed = decision.role != NULL;
	return *allowed ? CODE_OK : outcome_refuse(a, CODE_PERMISSION_DENIED, "%s", decision.refusal);
}
