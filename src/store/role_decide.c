/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether a caller's roles allow a request. This is the only place that does: the appliers, the signing of
 * minted SVIDs, dry runs and `role check` all ask here. docs/design/roles.md gives the reason for each rule.
 *
 * A decision depends only on the request, the roles and the state. A refusal's text never names an object that the
 * caller may not read, nor an unused join token. Appliers decide here, so a change of a rule needs a feature bit. */
#include "base/id.h"
#include "config/config.h"
#include "store/object.h"
#include "store/role_inside.h"
#include "store/snapshot_token.h"

#include <search.h>
#include <stdarg.h>
#include <string.h>


enum { CACHE_BYTES = 16 << 20, CACHED_ROLES = 64 };

/* The test of one role against one request. */
struct trial {
	struct db *db;
	const struct roles *roles;
	const Pb__Role *role;
	uint64_t role_bit; /* 0: the results for this role are not cached */
	struct arena *arena;
	const char *rule; /* the first rule that the request breaks; NULL: none */
	bool in_scope;    /* the role has the object's name, so its refusal is the most useful one to report */
};

__attribute__((format(printf, 2, 3))) static enum code refuse(struct trial *t, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	if (t->rule == NULL)
		t->rule = arena_vprintf(t->arena, fmt, args);
	va_end(args);
	return CODE_OK;
}

/* NULL unless the ID is in the server's trust domain. */
static const char *own_path(const struct trial *t, const Pb__SPIFFEID *id)
{
	return id != NULL && strcmp(id->trust_domain, t->roles->td) == 0 ? id->path : NULL;
}

static bool is_in_paths(const struct trial *t, const Pb__SPIFFEID *id)
{
	const char *path = own_path(t, id);

	return path != NULL && !id_path_is_reserved(path) && paths_cover(t->role->paths, t->role->n_paths, path);
}

/* --- what an SVID for an entry gives its holder --- */

static enum code check_rights(struct trial *t, const char *id, struct err *err)
{
	bool admin, downstream, member;

	for (size_t i = 0; i < t->roles->n_admin_ids; i++) {
		if (strcmp(t->roles->admin_ids[i], id) == 0)
			return refuse(t, "%s is in admin_ids", id);
		if (paths_cover(&t->roles->admin_ids[i], 1, id))
			return refuse(t, "%s can attest as an agent with the NodeAttestor x509pop", id);
	}
	TRY(rights_by_entry(t->db, id, &admin, &downstream, err));
	if (admin || downstream)
		return refuse(t, "%s has %s entry", id, admin ? "an admin" : "a downstream");
	TRY(role_member_exists(t->db, id, &member, err));
	return member ? refuse(t, "%s is a member of a role", id) : CODE_OK;
}

static enum code check_identity(struct trial *t, const Pb__Entry *entry, struct err *err)
{
	const char *id = entry->spiffe_id != NULL ? spiffe_id_text(entry->spiffe_id, t->arena) : "a missing SPIFFE ID";

	if (!is_in_paths(t, entry->spiffe_id))
		return refuse(t, "%s is outside its paths", id);
	t->in_scope = true;
	if (entry->admin || entry->downstream)
		return refuse(t, "only an administrator may write %s entry",
			      entry->admin ? "an admin" : "a downstream");
	for (size_t i = 0; i < entry->n_dns_names; i++)
		if (!role_covers_dns_name(t->role, entry->dns_names[i]))
			return refuse(t, "'%s' is not among its DNS names", entry->dns_names[i]);
	for (size_t i = 0; i < entry->n_federates_with; i++)
		if (!role_covers_trust_domain(t->role, entry->federates_with[i]))
			return refuse(t, "'%s' is not among its trust domains", entry->federates_with[i]);
	return check_rights(t, id, err);
}

/* --- the entries below a SPIFFE ID --- */

struct cached_entry {
	int64_t key;
	uint64_t checked, refused; /* role bits */
	struct cached_id *id;      /* NULL until a role may write the entry */
	struct cached_entry *next;
};

struct cached_id {
	const char *text;
	bool loaded, cut;              /* `cut`: there are more children than a walk can reach */
	struct cached_entry *children; /* by key */
	uint64_t walk;                 /* the last one that has queued this ID, so that it stops in a cycle */
	struct cached_id *next;        /* in that walk's queue */
	int64_t obstacle; /* for a trust domain's ID: the key of the last entry that prevented its bundle's deletion */
};

static int by_text(const void *a, const void *b)
{
	return strcmp(((const struct cached_id *)a)->text, ((const struct cached_id *)b)->text);
}

static void leave_in_arena(void *id __attribute__((unused)))
{
}

void role_cache_clear(struct role_cache *cache)
{
	tdestroy(TAKE(cache->ids), leave_in_arena);
	arena_free(TAKE(cache->arena));
}

/* Invalidates all pointers into the cache. */
static void cache_make_room(struct role_cache *cache)
{
	if (cache->arena == NULL || arena_used(cache->arena) > CACHE_BYTES) {
		role_cache_clear(cache);
		cache->arena = arena_new();
	}
}

static struct cached_id *cache_id(struct role_cache *cache, const Pb__SPIFFEID *id)
{
	struct cached_id *new = arena_zalloc(cache->arena, sizeof *new), **found;

	new->text = spiffe_id_text(id, cache->arena);
	found = tsearch(new, &cache->ids, by_text);
	if (found == NULL)
		out_of_memory(0);
	return *found;
}

void role_cache_note(struct role_cache *cache, int64_t key, const Pb__Entry *entry, bool added)
{
	struct cached_id *parent = cache != NULL && cache->ids != NULL ? cache_id(cache, entry->parent_id) : NULL;
	struct cached_entry **at;

	if (parent != NULL && parent->cut)
		parent->loaded = false;
	if (parent == NULL || !parent->loaded)
		return;
	for (at = &parent->children; *at != NULL && (*at)->key < key;)
		at = &(*at)->next;
	if (added)
		*at = arena_memdup(cache->arena, &(struct cached_entry){ key, .next = *at }, sizeof **at);
	else if (*at != NULL)
		*at = (*at)->next;
}

static enum code load_children(const struct trial *t, struct cached_id *id, struct err *err)
{
	struct cached_entry **at = &id->children;
	OWN_QUERY q = { 0 };
	int64_t parent;
	bool row = false;

	TRY(parent_number(t->db, id->text, &parent, err));
	if (parent != 0)
		TRY(query_first(t->db, SQL_ENTRY_CHILDREN, CELLS(INT(parent)), &q, &row, err));
	for (size_t n = 0; row && n <= LIMIT_ROLE_DESCENDANTS; n++, at = &(*at)->next) {
		*at = arena_memdup(t->roles->cache->arena, &(struct cached_entry){ column_int(&q, 1) }, sizeof **at);
		TRY(query_step(&q, &row, err));
	}
	*at = NULL;
	id->cut = row;
	id->loaded = true;
	return CODE_OK;
}

static enum code check_child(const struct trial *t, struct cached_entry *child, bool *refused, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new(); /* one decoded entry can take 10 MiB */
	struct trial each = { t->db, t->roles, t->role, t->role_bit, arena };
	Pb__Entry *entry;

	TRY(entry_by_key(t->db, child->key, arena, &entry, err));
	if (entry == NULL) /* deleted since a handler cached its key */
		return CODE_OK;
	TRY(check_identity(&each, entry, err));
	*refused = each.rule != NULL;
	child->checked |= t->role_bit;
	if (*refused)
		child->refused |= t->role_bit;
	else
		child->id = cache_id(t->roles->cache, entry->spiffe_id);
	return CODE_OK;
}

/* An agent that is authorized for a SPIFFE ID is also authorized for all entries below it, at any depth. The order of
 * the walk decides between the two refusals: breadth first, and children by key. */
static enum code check_identity_and_descendants(struct trial *t, const Pb__Entry *entry, struct err *err)
{
	struct role_cache *cache = t->roles->cache;
	struct cached_id *root, *last;
	size_t n = 0;

	TRY(check_identity(t, entry, err));
	if (t->rule != NULL)
		return CODE_OK;
	cache_make_room(cache);
	root = last = cache_id(cache, entry->spiffe_id);
	root->walk = ++cache->walks;
	for (struct cached_id *id = root; id != NULL; id = id != last ? id->next : NULL) {
		if (!id->loaded)
			TRY(load_children(t, id, err));
		for (struct cached_entry *child = id->children; child != NULL; child = child->next) {
			bool refused = (child->refused & t->role_bit) != 0;

			if (++n > LIMIT_ROLE_DESCENDANTS)
				return refuse(t, "%s has more than %d entries below it", root->text,
					      LIMIT_ROLE_DESCENDANTS);
			if (!(child->checked & t->role_bit))
				TRY(check_child(t, child, &refused, err));
			if (refused)
				return refuse(t,
					      "%s is a parent of an entry that the role may not write, directly or "
					      "through other entries",
					      root->text);
			if (child->id != NULL && child->id->walk != root->walk) {
				last->next = child->id;
				last = child->id;
				last->walk = root->walk;
			}
		}
	}
	return CODE_OK;
}

/* --- entries --- */

static enum code check_entry(struct trial *t, const Pb__Entry *entry, bool is_stored, struct err *err)
{
	const char *parent = own_path(t, entry->parent_id);

	TRY(check_identity_and_descendants(t, entry, err));
	if (entry->store_svid)
		return refuse(t, "only an administrator may write an entry with store_svid");
	if (parent != NULL && role_covers_parent(t->role, parent))
		return CODE_OK;
	if (parent != NULL && parent_is_server(spiffe_id_text(entry->parent_id, t->arena)))
		return refuse(t, "a node alias needs %s itself among its parents", parent);
	if (is_stored || entry->parent_id == NULL) /* a stored parent may contain an unused join token */
		return refuse(t, "the entry's %sparent is not among its parents", is_stored ? "current " : "");
	return refuse(t, "%s is not among its parents", spiffe_id_text(entry->parent_id, t->arena));
}

/* The agents of a new parent would receive the entry's selectors, and thus the token. */
static enum code check_token_stays(struct trial *t, const Pb__Entry *before, const Pb__Entry *after, struct err *err)
{
	struct span blob, shown;

	if (strcmp(own_path(t, before->parent_id), own_path(t, after->parent_id)) == 0)
		return CODE_OK;
	blob = message_pack_arena(before, t->arena);
	TRY(snapshot_hide_token(t->db, blob, t->arena, &shown, err));
	return shown.data == blob.data
		       ? CODE_OK
		       : refuse(t, "the entry contains an unused join token, so its parent cannot change");
}

static enum code check_entry_write(struct trial *t, const Pb__Entry *before, const Pb__Entry *after, struct err *err)
{
	if (before != NULL)
		TRY(check_entry(t, before, true, err));
	if (t->rule != NULL || after == NULL)
		return CODE_OK;
	TRY(check_entry(t, after, false, err));
	if (before == NULL && is_registrar_entry(after->id))
		return refuse(t, "entry IDs that begin with '" REGISTRAR_IDS "' belong to the built-in registrar");
	if (snapshot_hides_token(message_pack_arena(after, t->arena)))
		return refuse(
			t, "the entry has the placeholder of an unused join token ('sha256-'); use the token itself");
	return t->rule == NULL && before != NULL ? check_token_stays(t, before, after, err) : CODE_OK;
}

static enum code check_entry_read(struct trial *t, const Pb__Entry *entry)
{
	return is_in_paths(t, entry->spiffe_id) ? CODE_OK : refuse(t, "the SPIFFE ID is outside its paths");
}

/* --- agents --- */

/* An eviction deletes the aliases of the agent's join token. */
static enum code check_aliases(struct trial *t, const char *agent_id, struct err *err)
{
	Pb__Selector selector = PB__SELECTOR__INIT, *items[] = { &selector };
	struct selector_set alias = { items, 1 };
	OWN_QUERY q = { 0 };
	int64_t parent;
	bool row;

	selector.type = "spiffe_id";
	selector.value = agent_id;
	TRY(parent_number(t->db, agent_id, &parent, err));
	TRY(query_first(t->db, SQL_ENTRY_CHILDREN, CELLS(INT(parent)), &q, &row, err));
	while (row) {
		struct span blob = column_blob(&q, 2);
		struct entry_peek peek;

		if (entry_peek(blob, &peek) && (peek.admin || peek.downstream) &&
		    selectors_match(blob, ENTRY_SELECTORS, &alias, PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_EXACT))
			return refuse(t, "the eviction would delete an admin or downstream entry");
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

static enum code check_agent(struct trial *t, const struct role_request *request, struct err *err)
{
	const char *path = path_in_trust_domain(request->name, t->roles->td);

	t->in_scope = path != NULL && paths_cover(t->role->agents, t->role->n_agents, path);
	if (!t->in_scope)
		return refuse(t, "the agent is outside its agent paths");
	return request->cascades ? check_aliases(t, request->name, err) : CODE_OK;
}

/* --- federation --- */

static int64_t *obstacle_of(const struct trial *t, const char *td)
{
	cache_make_room(t->roles->cache);
	return &cache_id(t->roles->cache, &(Pb__SPIFFEID){ .trust_domain = td, .path = "" })->obstacle;
}

/* A remembered key may be outdated, so the entry need not exist, or federate with `td`. */
static enum code check_federated_entry(struct trial *t, const char *td, int64_t key, struct err *err)
{
	bool may_write = (role_permissions(t->role) & PERMIT_ENTRIES_WRITE) != 0;
	OWN_STRUCT(arena) arena = arena_new();
	struct trial each = { t->db, t->roles, t->role, t->role_bit, arena };
	Pb__Entry *entry;

	TRY(entry_by_key(t->db, key, arena, &entry, err));
	if (entry == NULL || !strings_have(&(struct strings){ entry->federates_with, entry->n_federates_with }, td))
		return CODE_OK;
	if (may_write) {
		TRY(check_entry(&each, entry, true, err));
		if (each.rule == NULL)
			return CODE_OK;
		*obstacle_of(t, td) = key;
	}
	return refuse(t, "an entry that the role may not write federates with '%s'", td);
}

/* Begins with the last obstacle, so that a batch that repeats a refused deletion reads the entries only once. */
static enum code check_federated_entries(struct trial *t, const char *td, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(check_federated_entry(t, td, *obstacle_of(t, td), err));
	TRY(query_first(t->db, SQL_FEDERATES_KEYS, CELLS(TEXT(td)), &q, &row, err));
	while (row && t->rule == NULL) {
		TRY(check_federated_entry(t, td, column_int(&q, 0), err));
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

static enum code check_federation(struct trial *t, const struct role_request *request, struct err *err)
{
	t->in_scope = role_covers_trust_domain(t->role, request->name);
	if (!t->in_scope)
		return refuse(t, "'%s' is not among its trust domains", request->name);
	if (request->permission == PERMIT_FEDERATION_READ)
		return CODE_OK;
	for (size_t i = 0; i < t->roles->n_admin_ids; i++) /* its bundle authenticates that administrator */
		if (path_in_trust_domain(t->roles->admin_ids[i], request->name) != NULL)
			return refuse(t, "admin_ids has an ID of the trust domain '%s'", request->name);
	return request->cascades ? check_federated_entries(t, request->name, err) : CODE_OK;
}

/* --- the decision --- */

static enum code try_role(struct trial *t, const struct role_request *request, struct err *err)
{
	const Pb__Entry *entry = request->after != NULL ? request->after : request->before;
	bool reads_all = (role_permissions(t->role) & PERMIT_READ) != 0;

	switch (request->permission) {
	case PERMIT_ENTRIES_READ:
		return reads_all       ? CODE_OK
		       : entry == NULL ? refuse(t, "the entry is missing")
				       : check_entry_read(t, entry);
	case PERMIT_ENTRIES_WRITE:
		return check_entry_write(t, request->before, request->after, err);
	case PERMIT_TOKENS:
	case PERMIT_MINT:
		return entry == NULL ? refuse(t, "the request needs a SPIFFE ID within its paths")
				     : check_identity_and_descendants(t, entry, err);
	case PERMIT_AGENTS_READ:
	case PERMIT_AGENTS_WRITE:
		return reads_all && request->permission == PERMIT_AGENTS_READ ? CODE_OK : check_agent(t, request, err);
	case PERMIT_FEDERATION_READ:
	case PERMIT_FEDERATION_WRITE:
		return reads_all && request->permission == PERMIT_FEDERATION_READ ? CODE_OK
										  : check_federation(t, request, err);
	case PERMIT_CLUSTER_READ:
	case PERMIT_READ:
	case PERMIT_ANY_ROLE:
		return CODE_OK;
	}
	return refuse(t, "the permission is unknown");
}

static bool is_hidden(const struct roles *roles, const struct role_request *request, struct arena *arena)
{
	if (request->permission == PERMIT_AGENTS_WRITE)
		return !roles_see(roles, PERMIT_AGENTS_READ, request->name);
	return request->permission == PERMIT_ENTRIES_WRITE && request->before != NULL &&
	       request->before->spiffe_id != NULL &&
	       !roles_see(roles, PERMIT_ENTRIES_READ, spiffe_id_text(request->before->spiffe_id, arena));
}

enum code roles_decide(struct db *db, const struct roles *roles, const struct role_request *request,
		       struct arena *arena, struct role_decision *out, struct err *err)
{
	OWN_ROLE_CACHE own_cache = { 0 };
	struct roles cached = *roles;
	bool best_in_scope = false;

	cached.cache = roles->cache ?: &own_cache;
	*out = (struct role_decision){ 0 };
	if (!roles_have(roles, request->permission)) {
		out->refusal = arena_printf(arena, "the caller has no role with the permission %s",
					    permissions_text(request->permission, arena));
		return CODE_OK;
	}
	if (is_hidden(roles, request, arena)) {
		out->hidden = true;
		out->refusal = request->permission == PERMIT_AGENTS_WRITE
				       ? "the agent is outside the agent paths of the caller's roles"
				       : "the entry with this ID is outside the paths of the caller's roles";
		return CODE_OK;
	}
	for (size_t i = 0; i < roles->n && out->role == NULL; i++) {
		OWN_STRUCT(arena) scratch = arena_new();
		struct trial t = { db, &cached, roles->items[i], i < CACHED_ROLES ? UINT64_C(1) << i : 0, scratch };

		if (!(role_permissions(t.role) & request->permission))
			continue;
		TRY(try_role(&t, request, err));
		if (t.rule == NULL) {
			*out = (struct role_decision){ .role = t.role };
		} else if (out->refusal == NULL || (t.in_scope && !best_in_scope)) {
			out->refusal = arena_printf(arena, "denied by role '%s': %s", t.role->name, t.rule);
			best_in_scope = t.in_scope;
		}
	}
	return CODE_OK;
}

enum code roles_decide_write(struct db *db, const struct roles *roles, const Pb__ObjectWrite *write,
			     struct arena *arena, struct role_decision *out, struct err *err)
{
	struct role_request request = { .permission = PERMIT_FEDERATION_WRITE, .name = write->name };
	Pb__ObjectValue *current;

	if (write->kind == PB__OBJECT_KIND__ENTRY) {
		TRY(object_read(db, write->kind, write->name, arena, &current, err));
		request = (struct role_request){ .permission = PERMIT_ENTRIES_WRITE,
						 .before = object_message(write->kind, current),
						 .after = object_message(write->kind, write->value) };
	} else if (write->kind != PB__OBJECT_KIND__RELATIONSHIP && write->kind != PB__OBJECT_KIND__BUNDLE) {
		*out = (struct role_decision){ .refusal = "no role may write this kind of object" };
		return CODE_OK;
	}
	return roles_decide(db, roles, &request, arena, out, err);
}
