/* SPDX-License-Identifier: Apache-2.0 */
/* A removed member may still have its keys. The list comes from the inventory, so it agrees with `ca list`, and with
 * what the server lets an operator revoke. */
#include "api/status/strays.h"

#include "authority/inventory.h"
#include "base/gotime.h"
#include "base/problem.h"
#include "base/string_list.h"
#include "proto/pb.h"

#include <string.h>
#include <sys/param.h>

enum { STRAYS_MAX = 100 };

/* The trust bundle normally has the root, but it can also have the intermediate CA. */
static const char *trust_anchor_id(const Pb__Authorities *all, const Pb__Authority *ca)
{
	for (size_t i = 0; i < all->n_authorities; i++)
		if (strcmp(all->authorities[i]->id, ca->upstream_id) == 0)
			return ca->upstream_id;
	return ca->root_id;
}

enum code strays_list(struct call *call, const char *name, Pb__StrayAuthority ***out, size_t *n)
{
	Pb__Authorities all = PB__AUTHORITIES__INIT;
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	TRY(inventory_read(call->server, view, call->arena, &all, call->err));
	*out = arena_alloc(call->arena, STRAYS_MAX * sizeof **out);
	*n = 0;
	for (size_t i = 0; i < all.n_authorities && *n < STRAYS_MAX; i++) {
		const Pb__Authority *a = all.authorities[i];
		Pb__StrayAuthority *stray;

		if (a->state != PB__AUTHORITY__STATE__ORPHANED || a->node[0] == '\0' || a->expires_at <= all.now ||
		    (name != NULL && strcmp(a->node, name) != 0))
			continue;
		stray = (*out)[(*n)++] = pb_new(&pb__stray_authority__descriptor, call->arena);
		stray->node = a->node;
		stray->kind = a->jwt ? "jwt" : "x509";
		stray->authority_id = a->id;
		stray->upstream_authority_id = trust_anchor_id(&all, a);
		stray->published_upstream = a->jwt && inventory_has_upstream_keys(&all);
		stray->expires_at = a->expires_at;
		stray->tainted = a->tainted;
	}
	return CODE_OK;
}

/* The remedy names no command. `cluster remove` would remove a new member that has taken over the name. */
Pb__ClusterProblem *strays_note(struct arena *arena, Pb__StrayAuthority *const *strays, size_t n)
{
	Pb__ClusterProblem *note = pb_new(&pb__cluster_problem__descriptor, arena);
	char when[GO_TIME_MAX];
	int64_t last_s = 0;

	note->members = arena_alloc(arena, n * sizeof *note->members);
	for (size_t i = 0; i < n; i++) {
		note->members[i] = strays[i]->node;
		last_s = MAX(last_s, strays[i]->expires_at);
	}
	note->n_members = strings_sort_unique(note->members, n);
	note->code = problem_kinds[PROBLEM_ORPHANED_AUTHORITY].code;
	note->text = arena_printf(
		arena, "former %s %s left %zu orphaned %s valid until %s", note->n_members == 1 ? "member" : "members",
		strings_join(arena, note->members, note->n_members, ", "), n,
		n == 1 ? "authority, which is" : "authorities, which are", go_time_rfc3339(last_s, when));
	note->remedy = problem_remedy(PROBLEM_ORPHANED_AUTHORITY);
	return note;
}
