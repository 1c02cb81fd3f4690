/* SPDX-License-Identifier: Apache-2.0 */
/* The table of who may send which message. The scenario lying-signer of the server simulator tests its effect. */
#include "lib/test.h"
#include "raft/peer_dispatch.h"
#include "raft/peer_policy.h"
#include "raft/peer_rpc.h"

static bool is_served(int method)
{
	return peer_dispatch_handles((uint8_t)method) || method == LINK_METHOD_WITNESS || method == LINK_METHOD_PING;
}

TEST(each_raft_message_has_a_rule)
{
	for (int kind = 0; kind <= UINT8_MAX; kind++) {
		bool exists = peer_size_max((uint8_t)kind) > 0, fits = POLICY_RAFT(kind) < POLICY_FIRST_RPC;

		if (exists != (fits && peer_policy_rule(POLICY_RAFT(kind)).sender != 0))
			fail_msg("the codec and peer_policy.c disagree about Raft message %d", kind);
	}
}

TEST(each_method_has_a_rule)
{
	for (int method = 0; method <= UINT8_MAX; method++) {
		struct peer_rule rule = peer_policy_rule(POLICY_RPC(method));

		if (is_served(method) != (rule.sender != 0) || is_served(method) != (rule.responder != 0))
			fail_msg("peer_dispatch.c and peer_policy.c disagree about method %d", method);
	}
}

TEST(a_denial_can_be_explained)
{
	for (unsigned kind = 0; kind < POLICY_KINDS; kind++)
		CHECK(peer_policy_rule(kind).sender != PEER_TRUSTED || peer_policy_rule(kind).action != NULL);
	CHECK_NUM(peer_policy_rule(POLICY_KINDS).sender, 0);
}

TEST(a_signer_only_acknowledges_entries)
{
	for (int kind = PEER_APPEND; peer_size_max((uint8_t)kind) > 0; kind++)
		CHECK_NUM(peer_policy_rule(POLICY_RAFT(kind)).sender,
			  kind == PEER_APPEND_RESULT ? PEER_SIGNER : PEER_TRUSTED);
	CHECK_NUM(peer_policy_rule(POLICY_SNAPSHOT_CONNECTION).sender, PEER_TRUSTED);
}

TEST(a_signer_is_never_asked_for_members_or_a_state)
{
	static const int methods[] = { METHOD_MEMBERS, METHOD_COPY, METHOD_STATE, METHOD_READ, LINK_METHOD_WITNESS };

	for (size_t i = 0; i < sizeof methods / sizeof *methods; i++)
		CHECK_NUM(peer_policy_rule(POLICY_RPC(methods[i])).responder, PEER_TRUSTED);
}
