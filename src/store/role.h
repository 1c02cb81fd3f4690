/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_ROLE_H
#define STORE_ROLE_H

#include "store/view.h"

#include "history.pb-c.h"

/* Roles: restricted admin rights (docs/design/roles.md). Whatever no role of the caller allows is denied. */

enum {
	LIMIT_ROLES = 1000,
	LIMIT_ROLE_VALUES = 100, /* in each list of a role */
	LIMIT_ROLE_BYTES = 32 << 10,
	LIMIT_ROLE_NAME = 63,
	LIMIT_ROLE_DESCENDANTS = 1000, /* entries below a SPIFFE ID that a role writes or mints */
};

/* --- permissions and scopes (role.c): pure functions --- */

enum permission {
	PERMIT_ENTRIES_READ = 1 << 0,
	PERMIT_ENTRIES_WRITE = 1 << 1,
	PERMIT_AGENTS_READ = 1 << 2,
	PERMIT_AGENTS_WRITE = 1 << 3,
	PERMIT_TOKENS = 1 << 4,
	PERMIT_MINT = 1 << 5,
	PERMIT_FEDERATION_READ = 1 << 6,
	PERMIT_FEDERATION_WRITE = 1 << 7,
	PERMIT_CLUSTER_READ = 1 << 8,
	PERMIT_READ = 1 << 9,      /* all reads, whatever the role's lists say */
	PERMIT_ANY_ROLE = 1 << 10, /* has no name: every role has it */
};

struct permission_info {
	const char *name; /* "entries:write" */
	enum permission permission;
	unsigned implies;
};
extern const struct permission_info permission_table[];
extern const size_t n_permissions;

enum permission permission_by_name(const char *name); /* 0: unknown */
/* The quoted names in a set of permissions: "'a' or 'b'". */
const char *permissions_text(unsigned permissions, struct arena *arena);
unsigned role_permissions(const Pb__Role *role); /* with the implied ones */

/* INVALID_ARGUMENT, with the cause and the remedy. `td` is the server's trust domain. */
enum code role_check(const Pb__Role *role, const char *td, struct err *err);
enum code role_check_name(const char *name, struct err *err);

/* Whether a list of paths has `path` itself, or a path that ends in "/" and is above it. */
bool paths_cover(const char *const *paths, size_t n, const char *path);
/* The same for a parent's path. Only "/spire/server" itself covers the parent of node aliases. */
bool role_covers_parent(const Pb__Role *role, const char *path);
/* "*.SUFFIX" covers every name that ends in ".SUFFIX", wildcards included. */
bool role_covers_dns_name(const Pb__Role *role, const char *name);
bool role_covers_trust_domain(const Pb__Role *role, const char *td);
/* The path of a SPIFFE ID of that trust domain; NULL for any other text. */
const char *path_in_trust_domain(const char *id, const char *td);

/* What earlier decisions for the same roles have found below SPIFFE IDs, so that a batch checks each entry once. A
 * zeroed cache is empty. Only the applier's cache follows writes, so any other gives preliminary decisions. */
struct role_cache {
	struct arena *arena;
	void *ids; /* tsearch(3) */
	uint64_t walks;
};
void role_cache_clear(struct role_cache *cache);
#define OWN_ROLE_CACHE __attribute__((cleanup(role_cache_clear))) struct role_cache

/* The roles of one caller, and the rest that a decision needs. */
struct roles {
	Pb__Role **items;
	size_t n;
	const char *td;
	/* The IDs that have rights by the configuration of the node that received the call: both admin_ids lists, and
	 * a prefix that ends in "/" if the IDs below it can attest as agents. */
	const char *const *admin_ids;
	size_t n_admin_ids;
	struct role_cache *cache; /* may be NULL */
};

bool roles_have(const struct roles *roles, unsigned permissions); /* any of them */
static inline bool caller_may(const struct roles *roles, unsigned permissions) /* NULL: without restrictions */
{
	return roles == NULL || roles_have(roles, permissions);
}
const char *caller_roles_text(const struct roles *roles, struct arena *arena); /* "the role 'a'"; not for NULL */
/* Whether the roles may read an object: the entries of a SPIFFE ID (PERMIT_ENTRIES_READ), the agent with that ID
 * (PERMIT_AGENTS_READ), or a trust domain's bundle and relationship (PERMIT_FEDERATION_READ). `roles` is NULL for a
 * caller whose rights are not restricted, and the result is then true. */
bool roles_see(const struct roles *roles, enum permission permission, const char *name);
bool roles_see_all(const struct roles *roles);
bool roles_cover_parent(const struct roles *roles, const char *path); /* any of them; true for NULL */
/* Whether the roles may see a record of the history. If an entry has entered or left their scope, the record becomes
 * its creation or deletion, without the other value. `roles` is not NULL. */
bool roles_restrict_record(const struct roles *roles, Pb__HistoryRecord *record, struct arena *arena);

/* --- reading (view_role.c) --- */

enum code view_role(struct view *view, const char *name, struct arena *arena, Pb__Role **out,
		    struct err *err); /* *out is NULL if there is none */
enum code view_roles(struct view *view, struct arena *arena, Pb__Role ***out, size_t *n, struct err *err); /* by name */
/* Sets `items` and `n` to the roles of a SPIFFE ID, or to the role of a login ("login:NAME/ID") that is not revoked. */
enum code view_roles_of(struct view *view, const char *caller, struct arena *arena, struct roles *out, struct err *err);
enum code view_is_role_member(struct view *view, const char *spiffe_id, bool *out, struct err *err);

/* The entry as the roles may see it: NULL if it is out of scope, and otherwise with unused join tokens hidden. *out is
 * `entry` itself if `roles` is NULL. */
enum code view_entry_for_roles(struct view *view, const struct roles *roles, Pb__Entry *entry, struct arena *arena,
			       Pb__Entry **out, struct err *err);

/* --- decisions (role_decide.c) --- */

/* What a caller wants to do. The permission says which members count. */
struct role_request {
	enum permission permission;
	/* PERMIT_ENTRIES_*: the entry before and after; one may be NULL. PERMIT_TOKENS: `after` is the alias, or NULL.
	 * PERMIT_MINT: `after` has the SPIFFE ID and the DNS names. */
	const Pb__Entry *before, *after;
	const char *name; /* PERMIT_AGENTS_*: the agent's ID. PERMIT_FEDERATION_*: the trust domain. */
	bool cascades;    /* an eviction, or a bundle's deletion that also deletes or dissociates entries */
};

struct role_decision {
	const Pb__Role *role; /* that allows the request; NULL: it is refused */
	const char *refusal;  /* names the role and the rule, and nothing that the roles may not read */
	bool hidden;          /* the roles may not read the object either, so the answer is NOT_FOUND */
};

/* One role must allow the whole request. Fails only if the state cannot be read. */
enum code view_roles_decide(struct view *view, const struct roles *roles, const struct role_request *request,
			    struct arena *arena, struct role_decision *out, struct err *err);
/* The same for a write of CompareAndSet, against the object's current value. */
enum code view_roles_decide_write(struct view *view, const struct roles *roles, const Pb__ObjectWrite *write,
				  struct arena *arena, struct role_decision *out, struct err *err);

#endif
