/* SPDX-License-Identifier: Apache-2.0 */
/* Grows a cluster from one voter, A, to two, A and B (availability.md V18, consensus.md R10).
 *
 *   A: freeze -> send a snapshot at index i -> B has synced it -> store a higher term -> commit the configuration {A,B}
 *   B: install the snapshot -> ask A whether it has switched at i -> yes: start the core; no: discard it and wait
 *
 * The index identifies the attempt, because all snapshots at one index are equal. A can therefore answer from its state
 * alone after a restart. B never starts because of a timeout. */
#include "raft/second_voter.h"

#include "base/blocking.h"
#include "proto/pb.h"
#include "raft/disk_writes.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/pipeline.h"
#include "raft/snapshot_install.h"
#include "raft/snapshot_send.h"

#include <stdio.h>

enum { POLL_MS = 20, FREEZE_MS = 10 * 1000, ASK_MS = 2000 };

/* The attempt in progress, on the stack of second_voter_add. It belongs to the Raft loop. */
struct second_voter {
	uint64_t member, attempt;
};

/* --- the first voter --- */

/* Waits until the frozen log is completely applied. */
static enum code await_base(struct replica *r, struct position *base, struct err *err)
{
	int64_t end_ms = clock_mono_ms() + FREEZE_MS;
	enum code rc;

	while ((rc = core_grow_base(r->core, base, err)) == CODE_UNAVAILABLE && clock_mono_ms() < end_ms) {
		TRY(task_sleep(POLL_MS));
		raft_loop_tick(r);
	}
	return rc != CODE_OK ? rc : replica_await(r, base->index, INT64_MAX, err);
}

static enum code store_configuration(struct replica *r, const struct conf *conf, struct err *err)
{
	OWN_BUF encoded = { 0 };

	conf_encode(conf, &encoded);
	return store_rebase(r->store, buf_span(&encoded), err);
}

/* One durable transaction makes A depend on B. The loop may block here: nothing may run between the two cores, and the
 * only voter has no peer that could take over. */
static void switch_over(struct replica *r, uint64_t term, const struct position *both)
{
	BLOCKING_ALLOWED;
	struct err err = { 0 };

	pthread_mutex_lock(&r->lock);
	pipeline_hold(r);
	pthread_mutex_unlock(&r->lock);
	if (store_configuration(r, &both->conf, &err) != CODE_OK)
		replica_fail("Cannot write the state database; exiting", &err);
	pthread_mutex_lock(&r->lock);
	r->position = *both;
	pipeline_release(r);
	pthread_mutex_unlock(&r->lock);
	core_end_reads(r->core);
	core_free(TAKE(r->core));
	if (replica_start_core(r, (struct core_recovered){ .term = term }, &err) != CODE_OK)
		replica_fail("Cannot restart Raft with two voters; exiting", &err);
}

static enum code prepare_switch(struct replica *r, uint64_t id, uint64_t *term, struct position *both, struct err *err)
{
	char address[CONF_ADDRESS_MAX + 1];
	struct position base;

	snprintf(address, sizeof address, "%llu", (unsigned long long)id);
	TRY(await_base(r, &base, err));
	r->second_voter->attempt = base.index;
	TRY(snapshot_send_initial(r, id, &base, err));
	if (r->core != NULL) {
		raft_loop_tick(r);
		TRY(core_grow(r->core, id, address, term, both, err));
	}
	return disk_writes_store_term(r, *term, err);
}

enum code second_voter_add(struct replica *r, uint64_t id, struct err *err)
{
	struct second_voter attempt = { .member = id };
	struct position both = { 0 };
	uint64_t term = 0;
	enum code rc;

	core_freeze(r->core);
	r->second_voter = &attempt;
	rc = prepare_switch(r, id, &term, &both, err);
	r->second_voter = NULL;
	if (rc != CODE_OK) {
		if (r->core != NULL)
			core_thaw(r->core);
		return rc;
	}
	switch_over(r, term, &both);
	log_info("The cluster has two voters and cannot tolerate a failure until a third voter joins",
		 KV("subsystem_name", "raft"));
	return CODE_OK;
}

enum code second_voter_handle(struct replica *r, struct peer_rpc *rpc, struct err *err)
{
	const Pb__SwitchRequest *in = message_unpack(&pb__switch_request__descriptor, rpc->request->body, rpc->arena);
	const struct second_voter *current = r->second_voter;
	Pb__SwitchAnswer answer = PB__SWITCH_ANSWER__INIT;
	uint64_t from = rpc->request->from;
	struct position position;

	if (r->core == NULL) /* a "no" would make B discard its snapshot */
		return err_set(err, CODE_UNAVAILABLE, "this node is starting");
	pthread_mutex_lock(&r->lock);
	position = r->position;
	pthread_mutex_unlock(&r->lock);
	if (in != NULL) {
		answer.switched = position.conf_index == in->attempt && conf_is_voter(&position.conf, from);
		answer.grown = conf_voters(&position.conf) > 1 && !conf_is_voter(&position.conf, from);
		answer.under_way = current != NULL && current->member == from && current->attempt == in->attempt;
		answer.term = r->role.term;
		answer.triple = snapshot_send_encode_position(&position, rpc->arena);
	}
	pb_encode(&answer, &rpc->response);
	return CODE_OK;
}

/* --- the second voter --- */

static uint64_t first_voter(const struct replica *r)
{
	for (size_t i = 0; i < r->members->n; i++)
		if (!r->members->rows[i]->removed && r->members->rows[i]->id != r->id)
			return r->members->rows[i]->id;
	return 0;
}

static struct second_voter_snapshot current_snapshot(const struct replica *r)
{
	const struct received_snapshot *received = snapshot_install_received(r);

	return (struct second_voter_snapshot){ received->ready, received->attempt };
}

/* The state already is A's snapshot. Only the configuration is missing. */
static enum code become_voter(struct replica *r, const Pb__SwitchAnswer *answer, struct vote_state *vote,
			      struct err *err)
{
	struct position both;

	TRY(snapshot_install_decode_position(answer->triple, &both, err));
	TRY(store_configuration(r, &both.conf, err));
	vote->term = answer->term;
	vote->voted_for = 0;
	return pipeline_position(r->store, &r->position, err);
}

enum second_voter_decision second_voter_decide(struct second_voter_snapshot asked, struct second_voter_snapshot now,
					       const Pb__SwitchAnswer *answer)
{
	if (now.here != asked.here || now.attempt != asked.attempt)
		return SECOND_VOTER_WAIT; /* the response is about an earlier snapshot */
	if (now.here && answer->switched)
		return SECOND_VOTER_SWITCHED;
	if (answer->grown && !answer->switched)
		return SECOND_VOTER_TAKEN;
	return answer->under_way ? SECOND_VOTER_WAIT : SECOND_VOTER_DISCARD;
}

/* A may have switched even if it does not respond, so B never gives up. B installs the snapshot before it acknowledges
 * the transfer, and resumes from that snapshot after a restart. */
enum code second_voter_await(struct replica *r, struct vote_state *vote, struct err *err)
{
	uint64_t first = first_voter(r);

	snapshot_install_resume_initial(r);
	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__SwitchRequest request = PB__SWITCH_REQUEST__INIT;
		const Pb__SwitchAnswer *answer;
		struct second_voter_snapshot asked;
		struct span response;

		TRY(raft_loop_sleep(POLL_MS, err));
		peers_warn_if_unreached(r);
		asked = current_snapshot(r);
		request.attempt = asked.attempt;
		if (peer_rpc_ask(r, first, METHOD_SWITCH, &request, clock_mono_ms() + ASK_MS, arena, &response, NULL) !=
			    CODE_OK ||
		    (answer = message_unpack(&pb__switch_answer__descriptor, response, arena)) == NULL)
			continue;
		switch (second_voter_decide(asked, current_snapshot(r), answer)) {
		case SECOND_VOTER_WAIT:
			break;
		case SECOND_VOTER_SWITCHED:
			return become_voter(r, answer, vote, err);
		case SECOND_VOTER_TAKEN:
			return CODE_OK;
		case SECOND_VOTER_DISCARD:
			snapshot_install_discard(r);
		}
	}
}
