/* SPDX-License-Identifier: Apache-2.0 */
/* The table of who may send what, and who may be asked. A kind without a row is denied.
 *
 * A signer runs at a less trusted site. Nothing that it sends may change the leader, the members, or more of the state
 * than signer_permissions allows. It also must not learn the other members' logs and configurations. */
#include "raft/peer_policy.h"

#include "raft/member_table.h"
#include "raft/peer_rpc.h"
#include "raft/status.h"

#define TAKE_PART "take part in Raft"
#define MANAGE "manage the cluster's members"
#define INSPECT "get the other members' reports"

static const struct peer_rule rules[POLICY_KINDS] = {
	[POLICY_SNAPSHOT_CONNECTION] = { PEER_TRUSTED, .action = "send snapshots" },

	[POLICY_RAFT(PEER_APPEND)] = { PEER_TRUSTED, .action = TAKE_PART },
	[POLICY_RAFT(PEER_APPEND_RESULT)] = { PEER_SIGNER }, /* peers.c limits the effect of its term */
	[POLICY_RAFT(PEER_VOTE)] = { PEER_TRUSTED, .action = TAKE_PART },
	[POLICY_RAFT(PEER_VOTE_RESULT)] = { PEER_TRUSTED, .action = TAKE_PART },
	[POLICY_RAFT(PEER_SNAPSHOT)] = { PEER_TRUSTED, .action = TAKE_PART },
	[POLICY_RAFT(PEER_TIMEOUT_NOW)] = { PEER_TRUSTED, .action = TAKE_PART },
	[POLICY_RAFT(PEER_PROBE)] = { PEER_TRUSTED, .action = TAKE_PART },
	[POLICY_RAFT(PEER_PROBE_ACK)] = { PEER_TRUSTED, .action = TAKE_PART },
	[POLICY_RAFT(PEER_PRE_VOTE)] = { PEER_TRUSTED, .action = TAKE_PART },
	[POLICY_RAFT(PEER_PRE_VOTE_RESULT)] = { PEER_TRUSTED, .action = TAKE_PART },
	[POLICY_RAFT(PEER_WATERMARKS)] = { PEER_TRUSTED, .action = TAKE_PART },

	/* These handlers check a secret or a signature. */
	[POLICY_RPC(METHOD_JOIN)] = { PEER_OUTSIDER, PEER_TRUSTED },
	[POLICY_RPC(REPLICA_ADMIT)] = { PEER_OUTSIDER, PEER_TRUSTED },
	[POLICY_RPC(METHOD_INTRODUCE)] = { PEER_OUTSIDER, PEER_SIGNER },

	/* These handlers check what a signer asks for. */
	[POLICY_RPC(METHOD_BATCH)] = { PEER_SIGNER, PEER_TRUSTED },
	[POLICY_RPC(METHOD_REMOVE)] = { PEER_SIGNER, PEER_TRUSTED },
	[POLICY_RPC(METHOD_MAY_STOP)] = { PEER_SIGNER, PEER_TRUSTED },
	[POLICY_RPC(REPLICA_SIGN)] = { PEER_SIGNER, PEER_SIGNER },
	[POLICY_RPC(REPLICA_AUTHORITY)] = { PEER_SIGNER, PEER_SIGNER },

	/* The response decides about the asking node's state, members or life. */
	[POLICY_RPC(METHOD_READ)] = { PEER_SIGNER, PEER_TRUSTED },
	[POLICY_RPC(METHOD_MEMBERS)] = { PEER_SIGNER, PEER_TRUSTED },
	[POLICY_RPC(METHOD_COPY)] = { PEER_SIGNER, PEER_TRUSTED },
	[POLICY_RPC(METHOD_STATE)] = { PEER_SIGNER, PEER_TRUSTED },
	[POLICY_RPC(METHOD_WITHDRAW)] = { PEER_SIGNER, PEER_TRUSTED },
	[POLICY_RPC(REPLICA_PODS)] = { PEER_SIGNER, PEER_TRUSTED },
	[POLICY_RPC(LINK_METHOD_WITNESS)] = { PEER_SIGNER, PEER_TRUSTED },

	/* The response describes only the responding node. */
	[POLICY_RPC(METHOD_ABOUT)] = { PEER_SIGNER, PEER_SIGNER },
	[POLICY_RPC(METHOD_HOLDS)] = { PEER_SIGNER, PEER_SIGNER },
	[POLICY_RPC(REPLICA_FEDERATION)] = { PEER_SIGNER, PEER_SIGNER },
	[POLICY_RPC(REPLICA_CONTACTS)] = { PEER_SIGNER, PEER_SIGNER },
	[POLICY_RPC(REPLICA_RESTART)] = { PEER_SIGNER, PEER_SIGNER },
	[POLICY_RPC(LINK_METHOD_PING)] = { PEER_SIGNER, PEER_SIGNER },
	[POLICY_RPC(REPLICA_DIAGNOSTICS)] = { PEER_TRUSTED, PEER_SIGNER, INSPECT },
	[POLICY_RPC(REPLICA_SETTINGS)] = { PEER_TRUSTED, PEER_SIGNER, INSPECT },
	[POLICY_RPC(REPLICA_HOLDERS)] = { PEER_TRUSTED, PEER_SIGNER, INSPECT },

	[POLICY_RPC(REPLICA_ISOLATE)] = { PEER_TRUSTED, PEER_SIGNER, MANAGE },
	[POLICY_RPC(REPLICA_REFRESH)] = { PEER_TRUSTED, PEER_TRUSTED, "have the leader refresh a bundle" },
	[POLICY_RPC(METHOD_SWITCH)] = { PEER_TRUSTED, PEER_TRUSTED, MANAGE },
	[POLICY_RPC(METHOD_PROMOTE)] = { PEER_TRUSTED, PEER_TRUSTED, MANAGE },
	[POLICY_RPC(METHOD_DEMOTE)] = { PEER_TRUSTED, PEER_TRUSTED, MANAGE },
	[POLICY_RPC(METHOD_REPLACE)] = { PEER_TRUSTED, PEER_TRUSTED, MANAGE },
	[POLICY_RPC(METHOD_TRANSFER)] = { PEER_TRUSTED, PEER_TRUSTED, MANAGE },
	[POLICY_RPC(METHOD_STEP_DOWN)] = { PEER_TRUSTED, PEER_TRUSTED, MANAGE },
	[POLICY_RPC(METHOD_ENDORSE)] = { PEER_TRUSTED, PEER_TRUSTED, MANAGE },
};

struct peer_rule peer_policy_rule(unsigned kind)
{
	return kind < POLICY_KINDS ? rules[kind] : (struct peer_rule){ 0 };
}

/* A configuration takes effect before the row of the promotion is applied, and only trusted members send one. */
enum peer_level peer_policy_level(const struct replica *r, uint64_t member)
{
	const Pb__Member *row = member_table_get(r, member);

	if (row == NULL || row->removed)
		return PEER_OUTSIDER;
	return !row->signer || conf_is_voter(&status_core(r)->conf, member) ? PEER_TRUSTED : PEER_SIGNER;
}

static enum code unknown_request(int method, struct err *err)
{
	return err_set(err, CODE_UNIMPLEMENTED, "this version does not support peer request type %d", method);
}

enum code peer_policy_check_sender(struct replica *r, uint64_t member, unsigned kind, struct err *err)
{
	struct peer_rule rule = peer_policy_rule(kind);
	enum peer_level level = peer_policy_level(r, member);

	if (rule.sender != 0 && level >= rule.sender)
		return CODE_OK;
	if (rule.sender == 0 || level == PEER_OUTSIDER)
		return unknown_request((int)kind - POLICY_FIRST_RPC, err);
	return err_set(err, CODE_PERMISSION_DENIED, "'%s' is a signer and cannot %s: run the command on a voter",
		       member_table_name(r, member), rule.action);
}

enum code peer_policy_check_rpc(void *replica, uint64_t member, uint8_t method, bool is_outgoing, struct err *err)
{
	enum peer_level needed = peer_policy_rule(POLICY_RPC(method)).responder;

	if (!is_outgoing)
		return peer_policy_check_sender(replica, member, POLICY_RPC(method), err);
	if (needed == 0)
		return unknown_request(method, err);
	if (peer_policy_level(replica, member) >= needed)
		return CODE_OK;
	return err_set(err, CODE_UNAVAILABLE, "'%s' is a signer, and this request needs a voter or a spare",
		       member_table_name(replica, member));
}
