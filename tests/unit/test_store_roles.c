/* SPDX-License-Identifier: Apache-2.0 */
/* Random roles over the random entries of the store's model (lib/store_model.h). The store decides with indexes, and
 * the model by walking lists. SEED= repeats a run. */
#include "lib/store_model.h"
#include "proto/pb.h"
#include "store/role.h"

#include <stdlib.h>

enum { ROLES = 4, STEPS = 1500, ENTRIES_KEPT = 14 }; /* with more entries, almost every ID has a forbidden child */

static struct model *m;
static Pb__Role *roles[ROLES];
static struct err err;

static bool has(const char *const *items, size_t n, const char *text)
{
	for (size_t i = 0; i < n; i++)
		if (strcmp(items[i], text) == 0)
			return true;
	return false;
}

static void append(const char ***items, size_t *n, const char *text)
{
	*items = arena_grow(m->arena, *items, *n, sizeof **items);
	(*items)[(*n)++] = text;
}

static Pb__Role *random_role(const char *name)
{
	Pb__Role *role = pb_new(&pb__role__descriptor, m->arena);

	role->name = name;
	append(&role->members, &role->n_members, model_id(m, arena_printf(m->arena, "/n%d", (int)model_any(3))));
	append(&role->permissions, &role->n_permissions, "entries:read");
	append(&role->permissions, &role->n_permissions, "mint");
	for (size_t n = 1 + model_any(40); n > 0; n--)
		append(&role->paths, &role->n_paths, model_any(200) == 0 ? "/" : model_name_path(m));
	for (unsigned d = 0; d < DOMAINS; d++)
		if (strcmp(model_domain(d), "example.org") != 0 && model_any(2))
			append(&role->federates_with, &role->n_federates_with, model_domain(d));
	return role;
}

static void change_role(void)
{
	size_t i = model_any(ROLES);
	Pb__RoleDelete delete = PB__ROLE_DELETE__INIT;
	Pb__RoleSet set = PB__ROLE_SET__INIT;

	delete.name = arena_printf(m->arena, "r%zu", i);
	if (model_any(3) == 0) {
		CHECK_NUM(state_do(&m->s, PB__COMMAND__KIND_ROLE_DELETE, &delete)->code,
			  roles[i] != NULL ? CODE_OK : CODE_NOT_FOUND);
		roles[i] = NULL;
		return;
	}
	roles[i] = set.role = random_role(delete.name);
	CHECK_STR(state_do(&m->s, PB__COMMAND__KIND_ROLE_SET, &set)->message, "");
}

/* --- the model's decisions --- */

static bool is_member(const Pb__Role *role, const char *path)
{
	return role != NULL && has(role->members, role->n_members, model_id(m, path));
}

static bool covers(const Pb__Role *role, const char *path)
{
	return has(role->paths, role->n_paths, path) || has(role->paths, role->n_paths, "/");
}

static bool holds_rights(const char *path)
{
	bool found = false;

	for (size_t i = 0; i < ROLES; i++)
		found |= is_member(roles[i], path);
	for (size_t i = 0; i < m->n_entries; i++)
		found |= strcmp(m->entries[i]->spiffe_id->path, path) == 0 &&
			 (m->entries[i]->admin || m->entries[i]->downstream);
	return found;
}

static bool may_mint(const Pb__Role *role, const char *path)
{
	const char **reached = NULL;
	size_t n = 0;

	append(&reached, &n, path);
	for (size_t i = 0; i < n; i++) {
		if (!covers(role, reached[i]) || holds_rights(reached[i]))
			return false;
		for (Pb__Entry **e = m->entries; e < m->entries + m->n_entries; e++) {
			if (strcmp((*e)->parent_id->path, reached[i]) != 0)
				continue;
			for (size_t d = 0; d < (*e)->n_federates_with; d++)
				if (!has(role->federates_with, role->n_federates_with, (*e)->federates_with[d]))
					return false;
			if (!has(reached, n, (*e)->spiffe_id->path))
				append(&reached, &n, (*e)->spiffe_id->path);
		}
	}
	return true;
}

/* Returns whether the caller may mint the ID. */
static bool check_caller(const char *caller, const char *wanted)
{
	const Pb__Entry *identity = state_entry(&m->s, "", "/host", wanted, "t:a");
	struct roles found = { .td = "example.org" };
	struct view *view = state_view(&m->s);
	struct role_decision decision;
	uint64_t count, visible = 0;
	bool allowed = false;
	size_t n = 0;

	CHECK_CODE(view_roles_of(view, model_id(m, caller), m->arena, &found, &err), CODE_OK);
	for (size_t i = 0; i < ROLES; i++) {
		if (!is_member(roles[i], caller))
			continue;
		CHECK(n < found.n);
		model_check_same(found.items[n++], roles[i]);
		allowed |= may_mint(roles[i], wanted);
	}
	CHECK_NUM(found.n, n);
	for (size_t i = 0; i < m->n_entries; i++) {
		bool sees = false;

		for (size_t k = 0; k < n; k++)
			sees |= covers(found.items[k], m->entries[i]->spiffe_id->path);
		visible += sees;
	}
	CHECK_CODE(view_entry_count(view, &(struct entry_filter){ .roles = &found }, &count, &err), CODE_OK);
	CHECK_NUM(count, visible);
	CHECK_CODE(view_roles_decide(view, &found, &(struct role_request){ PERMIT_MINT, .after = identity }, m->arena,
				     &decision, &err),
		   CODE_OK);
	CHECK_NUM(decision.role != NULL, allowed);
	return allowed;
}

TEST(random_roles_decide_as_the_model_does)
{
	unsigned allowed = 0;

	m = calloc(1, sizeof *m);
	model_seed(test_seed());
	state_begin(&m->s);
	m->s.now_ms = INT64_C(1000) * 10000;
	m->arena = m->s.arena;
	for (int i = 0; i < STEPS; i++) {
		if (model_any(5) == 0)
			change_role();
		else if (m->n_entries > ENTRIES_KEPT)
			model_delete(m, m->entries[model_any(m->n_entries)]->id);
		else
			model_step(m);
		allowed += check_caller(arena_printf(m->arena, "/n%d", (int)model_any(3)), model_name_path(m));
		if (i % 500 == 499)
			state_reopen(&m->s);
	}
	CHECK(allowed > STEPS / 20);
	state_check_digest(&m->s);
	state_end(&m->s);
	free(m);
}
