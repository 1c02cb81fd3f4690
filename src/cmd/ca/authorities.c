/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the authorities, with a fallback for servers that lack Cluster.ListAuthorities. */
#include "cmd/ca/authorities.h"

#include "api/cluster/cluster_decode.h"
#include "base/clock.h"
#include "proto/pb.h"

#include "cluster.pb-c.h"
#include "localauthority.pb-c.h"

#include <string.h>

/* --- release 0.2.0 --- */

struct fallback {
	struct cli *cli;
	struct arena *arena;
	const Pb__ClusterStatus *status;
	Pb__Authorities *out;
};

static Pb__Authority *add(struct fallback *f, const char *node, bool jwt, Pb__Authority__State state, const char *id)
{
	Pb__Authority *a = pb_new(&pb__authority__descriptor, f->arena);

	a->node = node;
	a->jwt = jwt;
	a->state = state;
	a->id = id;
	f->out->authorities = arena_grow(f->arena, f->out->authorities, f->out->n_authorities, sizeof a);
	return f->out->authorities[f->out->n_authorities++] = a;
}

static void add_slot(struct fallback *f, const char *node, bool jwt, Pb__Authority__State state,
		     const Pb__AuthorityState *slot)
{
	Pb__Authority *a;

	if (slot == NULL)
		return;
	a = add(f, node, jwt, state, slot->authority_id);
	a->expires_at = slot->expires_at;
	a->upstream_id = slot->upstream_authority_subject_key_id;
	for (size_t i = 0; i < f->status->n_waiting_authorities; i++)
		if (strcmp(f->status->waiting_authorities[i]->authority_id, a->id) == 0)
			a->may_sign_at = f->status->waiting_authorities[i]->ripe_at;
}

#define ADD_SLOTS(f, node, jwt, reply)                                                                                 \
	(add_slot(f, node, jwt, PB__AUTHORITY__STATE__PREPARED, (reply)->prepared),                                    \
	 add_slot(f, node, jwt, PB__AUTHORITY__STATE__ACTIVE, (reply)->active),                                        \
	 add_slot(f, node, jwt, PB__AUTHORITY__STATE__OLD, (reply)->old))

static void ask_node(struct fallback *f, Pb__AuthorityNode *node, bool jwt)
{
	const Pb__GetX509AuthorityStateRequest x509_request = PB__GET_X509_AUTHORITY_STATE_REQUEST__INIT;
	const Pb__GetJWTAuthorityStateRequest jwt_request = PB__GET_JWTAUTHORITY_STATE_REQUEST__INIT;
	const Pb__GetX509AuthorityStateResponse *cas;
	const Pb__GetJWTAuthorityStateResponse *keys;
	const char *former = f->cli->node;
	struct err why = { 0 };
	enum code rc;

	f->cli->node = node->name[0] != '\0' ? node->name : NULL;
	rc = jwt ? cli_call(f->cli, RPC(GetJWTAuthorityState, &jwt_request, &keys), &why)
		 : cli_call(f->cli, RPC(GetX509AuthorityState, &x509_request, &cas), &why);
	f->cli->node = former;
	if (rc == CODE_OK && jwt)
		ADD_SLOTS(f, node->name, true, keys);
	else if (rc == CODE_OK)
		ADD_SLOTS(f, node->name, false, cas);
	else if (rc != CODE_UNIMPLEMENTED) /* JWT-SVIDs can be disabled */
		node->error = arena_strdup(f->arena, cli_reason(&why));
}

static void add_strays(struct fallback *f, bool jwt)
{
	for (size_t i = 0; i < f->status->n_stray_authorities; i++) {
		const Pb__StrayAuthority *stray = f->status->stray_authorities[i];
		Pb__Authority *a;

		if ((strcmp(stray->kind, "jwt") == 0) != jwt)
			continue;
		a = add(f, stray->node, jwt, PB__AUTHORITY__STATE__ORPHANED, stray->authority_id);
		a->expires_at = stray->expires_at;
		a->tainted = stray->tainted;
		a->upstream_id = stray->upstream_authority_id;
	}
}

static void add_node(struct fallback *f, const char *name, const char *error)
{
	Pb__AuthorityNode *node = pb_new(&pb__authority_node__descriptor, f->arena);

	node->name = name;
	node->error = error;
	f->out->nodes[f->out->n_nodes++] = node;
}

static enum code collect_slots(struct cli *cli, const Pb__Authorities **out, struct err *err)
{
	static const Pb__ClusterStatus single_server = PB__CLUSTER_STATUS__INIT;
	const Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	struct fallback f = { cli, cli_replies(cli), &single_server };
	enum code rc = cli_call(cli, RPC(Status, &request, &f.status), err);

	if (rc != CODE_OK && rc != CODE_FAILED_PRECONDITION && rc != CODE_UNIMPLEMENTED)
		return rc;
	f.out = pb_new(&pb__authorities__descriptor, f.arena);
	f.out->now = clock_wall_s();
	f.out->partial = true;
	f.out->node = f.status->node;
	f.out->nodes = arena_alloc(f.arena, (f.status->n_members + 1) * sizeof *f.out->nodes);
	for (size_t i = 0; i < f.status->n_members; i++) {
		const Pb__ClusterMember *member = f.status->members[i];

		if (member_state_of(member) != STATE_REMOVED)
			add_node(&f, member->name,
				 member_state_of(member) == STATE_UNREACHABLE ? "it is unreachable" : "");
	}
	if (f.out->n_nodes == 0)
		add_node(&f, "", "");
	for (int jwt = 0; jwt <= 1; jwt++) {
		for (size_t i = 0; i < f.out->n_nodes; i++)
			if (f.out->nodes[i]->error[0] == '\0')
				ask_node(&f, f.out->nodes[i], jwt);
		add_strays(&f, jwt);
	}
	*out = f.out;
	return CODE_OK;
}

/* --- all releases --- */

enum code authorities_collect(struct cli *cli, const Pb__Authorities **out, struct err *err)
{
	const Pb__ListAuthoritiesRequest request = PB__LIST_AUTHORITIES_REQUEST__INIT;
	enum code rc = cli_call(cli, RPC(ListAuthorities, &request, out), err);

	return rc == CODE_UNIMPLEMENTED ? collect_slots(cli, out, err) : rc;
}

size_t authorities_member_problems(struct cli *cli, const char ***lines)
{
	const Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	const Pb__ClusterStatus *status;
	struct err ignored = { 0 };
	size_t n = 0;

	if (cli_call(cli, RPC(Status, &request, &status), &ignored) != CODE_OK)
		return 0;
	*lines = arena_alloc(cli->replies, (status->n_problems + 1) * sizeof **lines);
	for (size_t i = 0; i < status->n_problems; i++)
		if (status->problems[i]->degrades)
			(*lines)[n++] = arena_printf(cli->replies, "%s. %s", printable(status->problems[i]->text),
						     printable(status->problems[i]->remedy));
	return n;
}

const char *authority_kind_name(const Pb__Authority *authority)
{
	return authority->jwt ? "jwt" : "x509";
}

const char *authority_state_name(const Pb__Authority *authority)
{
	static const char *const names[] = {
		[PB__AUTHORITY__STATE__ACTIVE] = "active",     [PB__AUTHORITY__STATE__PREPARED] = "prepared",
		[PB__AUTHORITY__STATE__OLD] = "old",           [PB__AUTHORITY__STATE__ORPHANED] = "orphaned",
		[PB__AUTHORITY__STATE__UPSTREAM] = "upstream", [PB__AUTHORITY__STATE__FOREIGN] = "foreign",
	};

	return (size_t)authority->state < sizeof names / sizeof names[0] ? names[authority->state] : "unknown";
}

const Pb__Authority *authorities_find(const Pb__Authorities *all, const char *node, bool jwt,
				      Pb__Authority__State state)
{
	for (size_t i = 0; i < all->n_authorities; i++) {
		const Pb__Authority *a = all->authorities[i];

		if (a->state == state && a->jwt == jwt && strcmp(a->node, node) == 0)
			return a;
	}
	return NULL;
}
