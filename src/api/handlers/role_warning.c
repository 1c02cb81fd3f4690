/* SPDX-License-Identifier: Apache-2.0 */
#include "api/handlers/role_warning.h"

#include "base/id.h"
#include "grpc/metadata.h"
#include "server/server.h"
#include "store/role.h"

#include <string.h>

/* A role with one of these can get SVIDs for an ID in its paths. With the first two, it can also give an agent that ID,
 * and the agent then gets the SVIDs of the ID's children. */
enum { GIVES_AGENTS_IDS = PERMIT_ENTRIES_WRITE | PERMIT_TOKENS, GETS_SVIDS = GIVES_AGENTS_IDS | PERMIT_MINT };

struct findings {
	struct call *call;
	bool has_read_roles;
	Pb__Role **roles; /* those with a permission of GETS_SVIDS */
	size_t n_roles;
	const char *first;
	size_t n;
};

static void read_roles(struct findings *f)
{
	OWN_STRUCT(view) view = NULL;
	struct err ignored = { 0 };
	size_t all = 0;

	if (f->has_read_roles)
		return;
	f->has_read_roles = true;
	if (view_open(f->call->api->reader, &view, &ignored) != CODE_OK ||
	    view_roles(view, f->call->arena, &f->roles, &all, &ignored) != CODE_OK)
		return;
	for (size_t i = 0; i < all; i++)
		if (role_permissions(f->roles[i]) & GETS_SVIDS)
			f->roles[f->n_roles++] = f->roles[i];
}

static bool covers(const Pb__Role *role, const char *path)
{
	return !id_path_is_reserved(path) && paths_cover(role->paths, role->n_paths, path);
}

/* `rights` completes "now ...". A role that is named `own` gains nothing from its own members. */
static void check_rights(struct findings *f, const char *path, const char *rights, const char *own)
{
	read_roles(f);
	for (size_t i = 0; i < f->n_roles; i++)
		if (covers(f->roles[i], path) && strcmp(f->roles[i]->name, own) != 0 && f->n++ == 0)
			f->first =
				arena_printf(f->call->arena,
					     "spiffe://%s%s now %s, but it is within the paths of role '%s'. Entries "
					     "and SVIDs that this role has already created for the ID get these "
					     "rights too. Use an ID outside those paths",
					     f->call->server->td, path, rights, f->roles[i]->name);
}

static void check_parent(struct findings *f, const Pb__Entry *entry)
{
	const char *td = f->call->server->td, *parent = entry->parent_id->path, *path = entry->spiffe_id->path;

	read_roles(f);
	for (size_t i = 0; i < f->n_roles; i++) {
		const Pb__Role *role = f->roles[i];

		if (covers(role, parent) && !covers(role, path) && (role_permissions(role) & GIVES_AGENTS_IDS) &&
		    f->n++ == 0)
			f->first = arena_printf(f->call->arena,
						"the parent spiffe://%s%s is within the paths of role '%s', but "
						"spiffe://%s%s is not. Any agent that this role has already given the "
						"parent's ID gets the entry's SVIDs. Use a parent outside those paths",
						td, parent, role->name, td, path);
	}
}

/* Most entries have a parent that a role could cover, and reading all roles would slow a controller's writes. So
 * parents are checked only for clients that name their changes, such as the CLI, which also shows the warning. */
static void check_entry(struct findings *f, const Pb__Entry *entry)
{
	if (entry == NULL || entry->spiffe_id == NULL || entry->parent_id == NULL)
		return;
	if (entry->admin || entry->downstream)
		check_rights(f, entry->spiffe_id->path, entry->admin ? "has admin rights" : "has downstream rights",
			     "");
	if (!id_path_is_reserved(entry->parent_id->path) && call_metadata(f->call, METADATA_CHANGE) != NULL)
		check_parent(f, entry);
}

/* A caller with a role must not learn about other roles. */
static bool is_unrestricted(const struct call *call)
{
	return call->caller->roles == NULL;
}

static void report(const struct findings *f)
{
	if (f->n == 0)
		return;
	CALL_LOG(f->call, LOG_WARN, "Change gives more to an ID that a role manages", KV("reason", f->first),
		 KV_NUM("count", (int64_t)f->n));
	call_trailer(f->call, TRAILER_WARNING,
		     f->n == 1 ? f->first
			       : arena_printf(f->call->arena, "%s (and %zu more such cases)", f->first, f->n - 1));
}

void role_warn_batch(struct call *call, const struct batch_item *items, size_t n)
{
	struct findings f = { .call = call };

	BATCH_FOR (i, is_unrestricted(call) ? n : 0)
		if (items[i].outcome != NULL && items[i].outcome->code == CODE_OK)
			check_entry(&f, items[i].outcome->entry);
	report(&f);
}

void role_warn_writes(struct call *call, Pb__ObjectWrite *const *writes, size_t n)
{
	struct findings f = { .call = call };

	BATCH_FOR (i, is_unrestricted(call) ? n : 0)
		if (writes[i]->value != NULL)
			check_entry(&f, writes[i]->value->entry);
	report(&f);
}

void role_warn_members(struct call *call, const Pb__Role *role)
{
	const char *rights = arena_printf(call->arena, "has the role '%s'", role->name);
	struct findings f = { .call = call };

	BATCH_FOR (i, role->n_members)
		check_rights(&f, path_in_trust_domain(role->members[i], call->server->td), rights, role->name);
	report(&f);
}
