/* SPDX-License-Identifier: Apache-2.0 */
/* The CAs in the status. They come from this node's replica, so members that are down are included. */
#include "api/status/cluster_cas.h"

#include "api/status/cluster_problems.h"
#include "authority/inventory.h"
#include "authority/upstream.h"
#include "base/gotime.h"

#include <string.h>

static const Pb__Authority *find_ca(const Pb__Authorities *all, const char *node, Pb__Authority__State state)
{
	for (size_t i = 0; i < all->n_authorities; i++) {
		const Pb__Authority *authority = all->authorities[i];

		if (!authority->jwt && authority->state == state && strcmp(authority->node, node) == 0)
			return authority;
	}
	return NULL;
}

static void add_node(struct arena *arena, const Pb__Authorities *all, const char *node, Pb__ClusterStatus *status)
{
	const Pb__Authority *active = find_ca(all, node, PB__AUTHORITY__STATE__ACTIVE);
	const Pb__Authority *prepared = find_ca(all, node, PB__AUTHORITY__STATE__PREPARED);
	Pb__NodeCa *ca = cluster_add_ca(arena, status, node);

	if (active != NULL) {
		ca->authority_id = active->id;
		ca->expires_at = active->expires_at;
	}
	if (active != NULL && node[0] == '\0') /* cluster_conclude checks the CAs of members */
		cluster_check_ca(arena, status, NULL, active->issued_at, active->expires_at);
	if (prepared != NULL) {
		ca->next_authority_id = prepared->id;
		ca->next_may_sign_at = prepared->may_sign_at;
	}
}

static bool awaits_revocation(const Pb__Authority *authority, int64_t now_s)
{
	bool is_retired =
		authority->state == PB__AUTHORITY__STATE__OLD || authority->state == PB__AUTHORITY__STATE__ORPHANED;

	return authority->tainted && (authority->expires_at == 0 || authority->expires_at > now_s) &&
	       (authority->state == PB__AUTHORITY__STATE__UPSTREAM || (is_retired && authority->revocable));
}

/* A prepared or an old authority alone is no sign of a manual rotation: the automatic rotation has them, too. */
static void check_rotation(struct arena *arena, const Pb__Authorities *all, bool is_nested, Pb__ClusterStatus *status)
{
	struct cluster_problem problem = { .kind = PROBLEM_ROTATION_UNFINISHED };
	size_t remaining = 0, tainted = 0, old = 0, orphaned = 0;
	char began[GO_TIME_MAX];

	for (size_t i = 0; i < all->n_authorities; i++) {
		remaining += all->authorities[i]->replace;
		if (!awaits_revocation(all->authorities[i], all->now))
			continue;
		tainted++;
		old += all->authorities[i]->state == PB__AUTHORITY__STATE__OLD;
		orphaned += all->authorities[i]->state == PB__AUTHORITY__STATE__ORPHANED;
	}
	if (all->rotation_began_at != 0) {
		problem.text = arena_printf(
			arena, "the CA rotation that began at %s is not finished: %zu old %s still trusted",
			go_time_rfc3339(all->rotation_began_at, began), remaining,
			remaining == 1 ? "authority is" : "authorities are");
		problem.remedy = "If `" NAME " ca rotate` is no longer running, run it again to resume the rotation.";
	} else if (tainted > 0) {
		problem.text = arena_printf(arena, "a CA rotation is not finished: %zu tainted %s still trusted",
					    tainted, tainted == 1 ? "authority is" : "authorities are");
		/* Members may still sign below a tainted root, so its revocation is left to the procedure. */
		problem.remedy = orphaned > 0 ? "Finish the revocation; `" NAME " status -all` shows the commands."
				 : old > 0    ? "Finish your manual rotation, or run `" NAME
					     " ca rotate` (docs/operate/ca-rotation.md)."
				 : is_nested ? "Finish the rotation on the upstream server."
					     : "Finish the rotation of the upstream CA (docs/deploy/upstream-ca.md).";
	} else {
		return;
	}
	cluster_add_problem(arena, status, &problem);
}

enum code cluster_add_cas(struct call *call, struct view *view, Pb__ClusterStatus *status)
{
	const struct upstream *upstream = call->server->config->upstream;
	Pb__Authorities all = PB__AUTHORITIES__INIT;

	TRY(inventory_read(call->server, view, call->arena, &all, call->err));
	if (!call->server->config->cluster.enabled)
		add_node(call->arena, &all, "", status);
	for (size_t i = 0; i < status->n_members; i++)
		if (member_state_of(status->members[i]) != STATE_REMOVED)
			add_node(call->arena, &all, status->members[i]->name, status);
	check_rotation(call->arena, &all, upstream != NULL && upstream->is_server, status);
	return CODE_OK;
}
