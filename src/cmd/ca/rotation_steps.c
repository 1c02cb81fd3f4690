/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/ca/rotation_steps.h"

#include "cmd/ca/authorities.h"

#include <string.h>

bool authority_is_in_use(const Pb__Authority *a)
{
	return a->state == PB__AUTHORITY__STATE__ACTIVE || a->state == PB__AUTHORITY__STATE__PREPARED;
}

const Pb__AuthorityNode *authority_node(const Pb__Authorities *all, const Pb__Authority *a)
{
	for (size_t i = 0; (authority_is_in_use(a) || a->state == PB__AUTHORITY__STATE__OLD) && i < all->n_nodes; i++)
		if (strcmp(all->nodes[i]->name, a->node) == 0)
			return all->nodes[i];
	return NULL;
}

/* A node has at most one action at a time, which belongs to its prepared authority if it has one. */
static enum rotation_action slot_action(const Pb__Authorities *all, const Pb__Authority *a)
{
	const Pb__Authority *active = authorities_find(all, a->node, a->jwt, PB__AUTHORITY__STATE__ACTIVE);
	const Pb__Authority *prepared = authorities_find(all, a->node, a->jwt, PB__AUTHORITY__STATE__PREPARED);

	if (prepared != NULL && prepared != a)
		return ACTION_NONE;
	if (active == NULL)
		return a->replace ? ACTION_ACTIVATE_FIRST : ACTION_NONE;
	if (a->replace) /* a key that was prepared before the rotation may be compromised, too */
		return ACTION_PREPARE;
	return active->replace ? ACTION_ACTIVATE : ACTION_NONE;
}

static enum rotation_action action_for(const Pb__Authorities *all, const Pb__Authority *a,
				       const struct strings *postponed)
{
	const Pb__AuthorityNode *node = authority_node(all, a);
	enum rotation_action action;

	if (!authority_is_in_use(a))
		return !a->replace ? ACTION_NONE : a->tainted ? ACTION_REVOKE : ACTION_TAINT;
	action = slot_action(all, a);
	if (action != ACTION_NONE && (node == NULL || node->error[0] != '\0' || strings_have(postponed, a->node)))
		return ACTION_AWAIT_MEMBERS;
	return action;
}

struct rotation_step rotation_next_step(const Pb__Authorities *all, bool jwt, const struct strings *postponed,
					struct arena *arena)
{
	struct rotation_step step = { ACTION_NONE, arena_alloc(arena, (all->n_authorities + 1) * sizeof(void *)) };

	for (size_t i = 0; i < all->n_authorities; i++) {
		const Pb__Authority *a = all->authorities[i];
		enum rotation_action action = a->jwt == jwt ? action_for(all, a, postponed) : ACTION_NONE;

		if (action < step.action) {
			step.action = action;
			step.n = 0;
		}
		if (action == step.action && action != ACTION_NONE)
			step.targets[step.n++] = a;
	}
	return step;
}
