/* SPDX-License-Identifier: Apache-2.0 */
/* What holds for the table of peers and their connections between two turns of the loop. */
#include "raft/link/link_inside.h"

#include "base/invariant.h"

enum { FEW_STRANGERS = 16 };

static bool has_current_key(const struct wire *wire)
{
	bool ignored;

	return wire->state != WIRE_UP || links_peer_has_pin(wire->peer, wire->pins, wire->n_pins, &ignored);
}

static bool is_member_wire(const struct wire *wire, const struct peer *peer, bool dialled)
{
	return wire->peer == peer && wire->kind == LINK_KIND_MEMBER && wire->dialled == dialled &&
	       wire->state != WIRE_DEAD;
}

static void check_peer(const struct peer *peer)
{
	const struct wire *out = peer->out, *in = peer->in, *spare = peer->spare;

	INVARIANT(out == NULL || (is_member_wire(out, peer, true) && has_current_key(out)));
	INVARIANT(in == NULL || (is_member_wire(in, peer, false) && has_current_key(in) && in->state == WIRE_UP));
	INVARIANT(spare == NULL || (is_member_wire(spare, peer, true) && spare != out && spare->state < WIRE_HELD));
	INVARIANT(!peer->removed || (out == NULL && in == NULL && spare == NULL));
	INVARIANT(peer->backoff_ms <= peer->links->redial_max_ms);
}

/* The counters enforce limits, so a counter that drifts would block a connection for good. */
static void check_counters(const struct wire *wire)
{
	size_t outgoing_bytes = 0, n_requests = 0;

	LIST_FOR (item, (struct link *)&wire->outgoings)
		outgoing_bytes += LIST_ITEM(item, struct outgoing, link)->body.len;
	LIST_FOR (item, (struct link *)&wire->requests)
		n_requests++;
	INVARIANT(outgoing_bytes == wire->outgoing_bytes && n_requests == wire->n_requests);
}

void links_check_invariants(struct links *links)
{
	size_t n_strangers = 0;

	LIST_FOR (item, &links->peers)
		check_peer(LIST_ITEM(item, struct peer, link));
	if (links->n_strangers > FEW_STRANGERS && !invariants_are_strict)
		return;
	LIST_FOR (item, &links->wires) {
		const struct wire *wire = LIST_ITEM(item, struct wire, link);
		bool carries_raft = wire->kind == LINK_KIND_MEMBER && wire->state == WIRE_UP;

		INVARIANT(wire->state != WIRE_DEAD);
		INVARIANT(!carries_raft || (wire->peer != NULL && (wire == wire->peer->in || wire == wire->peer->out)));
		n_strangers += !wire->dialled && wire->state != WIRE_UP;
		if (invariants_are_strict)
			check_counters(wire);
	}
	INVARIANT(n_strangers == links->n_strangers);
}
