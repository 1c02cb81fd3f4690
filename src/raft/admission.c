/* SPDX-License-Identifier: Apache-2.0 */
/* What may be proposed now. Not what a member cannot carry out (V12); not while the members' states differ and nobody
 * knows who is right (V15), but for changes of the members, by which that is ended. */
#include "base/log.h"
#include "raft/proposal.h"
#include "raft/replica_inside.h"

static bool is_about_members(Pb__Command__KindCase kind)
{
	return (kind >= PB__COMMAND__KIND_CLUSTER_FOUND && kind <= PB__COMMAND__KIND_JOIN_REDEEM) ||
	       kind == PB__COMMAND__KIND_MEMBER_PLAN;
}

uint64_t gate_features(const struct replica *r, const Pb__Member *member)
{
	const struct census_words *words = census_of(r, member->id);

	if (member->id == r->id)
		return store_features();
	return (words != NULL && words->heard_ms > 0 ? words->features : member->features) | FEATURE_FIRST;
}

static enum code check_feature(struct replica *r, uint64_t feature, struct err *err)
{
	enum code rc = CODE_OK;

	if (feature == FEATURE_FIRST || r->cluster == NULL)
		return CODE_OK;
	pthread_mutex_lock(&r->lock);
	for (size_t i = 0; i < r->n_members && rc == CODE_OK; i++) {
		const Pb__Member *member = r->members[i];

		if (!member->removed && (gate_features(r, member) & feature) != feature)
			rc = err_set(err, CODE_UNAVAILABLE,
				     "member '%s' (version %s) does not support this change: nothing was changed; "
				     "upgrade that member first",
				     member->name, member->software);
	}
	pthread_mutex_unlock(&r->lock);
	return rc;
}

enum code replica_may_change(struct replica *r, const Pb__Command *command, struct err *err)
{
	char text[512];

	if (!is_about_members(command->kind_case) && replica_differs(r, text))
		return err_set(err, CODE_UNAVAILABLE, "%s", text);
	return check_feature(r, command_needs(command), err);
}

uint64_t gate_required(const struct replica *r)
{
	uint64_t all = ~0ull;
	size_t n = 0;

	for (size_t i = 0; i < r->n_members; i++)
		if (!r->members[i]->removed) {
			all &= r->members[i]->features | FEATURE_FIRST;
			n++;
		}
	return n == 0 ? 0 : all & ~(uint64_t)FEATURE_FIRST; /* the first version says nothing of itself */
}

void gate_check(const struct replica *r)
{
	if ((gate_required(r) & ~store_features()) != 0)
		log_fatal("This version does not support all features that the cluster may be using; run the version "
			  "that this node ran before, or a later one",
			  KV("subsystem_name", "raft"), KV("version", VERSION));
}
