/* SPDX-License-Identifier: Apache-2.0 */
/* What is asked of those whom the configuration knows. By a founder (availability.md V17): a node that has lost its data must not found
 * a second cluster under the agents' name; one of the first that answers for this trust domain is enough to tell. By a member that hears
 * no leader: who is where now, for all of them may have got other addresses at once. */
#include "raft/bootstrap_check.h"

#include "base/host_name.h"
#include "base/reason.h"
#include "raft/peers.h"
#include "raft/raft_loop.h"

#include <string.h>

enum { ASK_MS = 3000 /* each */, SEEK_MS = 5000 };

static enum code who_is_at(struct replica *r, const char *address, struct arena *arena, struct link_peer *peer, struct err *err)
{
	struct link_self self = peers_hello(r);

	self.features = 0; /* a probe names no features and no incarnation */
	memset(self.boot, 0, sizeof self.boot);
	return link_greet(r->links, &self, address, clock_mono_ms() + ASK_MS, arena, peer, err);
}

static enum code ask(struct replica *r, const char *address, struct arena *arena, struct err *err)
{
	struct link_peer peer;
	struct err why = { 0 };
	enum code rc = who_is_at(r, address, arena, &peer, &why);

	if (rc == CODE_OK)
		return err_because(
			err, CODE_FAILED_PRECONDITION, REASON_NO_TOKEN,
			"cannot bootstrap a cluster: the known member at %s ('%s') already serves trust domain \"%s\" "
			"in cluster %s; start this node with -join TOKEN (run `cluster token` on '%s' to get a token), "
			"or remove the address from cluster { known_members } if you want a second cluster",
			address, peer.name, peer.trust_domain, peer.cluster_id, peer.name);
	if (rc == CODE_CANCELLED)
		return err_set(err, rc, "this node is stopping");
	log_info("Known member is unreachable or does not serve this trust domain", KV("subsystem_name", "raft"),
		 KV("address", address), KV("reason", why.text));
	return CODE_OK;
}

enum code bootstrap_check(struct replica *r, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	if (r->cluster == NULL)
		return CODE_OK;
	for (size_t i = 0; i < r->cluster->known_members.n; i++) {
		const char *address = r->cluster->known_members.items[i];

		if (!host_same_address(address, r->cluster->advertise)) /* one list serves all nodes */
			TRY(ask(r, address, arena, err));
	}
	return CODE_OK;
}

static void seek(void *arg)
{
	struct replica *r = arg;
	const struct strings *known = &r->cluster->known_members;

	while (task_sleep(SEEK_MS) == CODE_OK)
		for (size_t i = 0; i < known->n && r->links != NULL && r->role.leader == 0; i++) {
			OWN_STRUCT(arena) arena = arena_new();
			struct link_peer peer;

			if (strcmp(known->items[i], r->cluster->advertise) != 0 &&
			    who_is_at(r, known->items[i], arena, &peer, NULL) == CODE_OK && r->links != NULL &&
			    strcmp(peer.cluster_id, r->record.cluster_id) == 0)
				link_moved(r->links, peer.node_id, known->items[i]);
		}
}

void bootstrap_check_start_discovery(struct replica *r)
{
	if (r->cluster->known_members.n > 0)
		raft_loop_spawn(r, "discover moved members", seek, r);
}
