/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_CORE_BOX_H
#define TESTS_LIB_CORE_BOX_H

/* The core alone, its surroundings played by the test: what it asks for lies in `box` until the next start. */

#include "base/rand.h"
#include "lib/test.h"
#include "raft/consensus/core.h"

#include <setjmp.h>
#include <stdlib.h>

enum { SENT = 64, APPLIED = 4096 };

static struct {
	struct core *core;
	uint64_t id;
	int64_t now;
	uint64_t term, voted_for;
	unsigned writes, stored; /* asked for, told to be done */
	uint64_t first, last;    /* of the last write */
	uint64_t reset_at;
	struct peer_message sent[SENT];
	uint64_t to[SENT];
	unsigned n_sent;
	uint64_t applied[APPLIED];
	uint8_t types[APPLIED];
	unsigned n_applied;
	struct core_role role;
	unsigned fates[3];
	uint64_t read_from; /* the first index of the last read from the disk */
	uint64_t copy_for;
	bool has_copy, installing;
	unsigned confs;
	uint64_t diverged_at;
	struct watermark lost;
	bool vote_pending, disk_hangs; /* the vote record is stored at once, unless the disk hangs */
	enum core_link links[CONF_MAX + 1];
	/* Until set_links, the peers have shared their watermarks and grant pre-votes, and `sent` omits both. */
	bool peers_agree;
	uint64_t pre_vote_round[CONF_MAX + 1];
	bool has_shared[CONF_MAX + 1];
} box;
static struct err err;
static struct core_submission submissions[64]; /* of one test; those that were refused too */
static unsigned used;

static inline void io_vote(void *ctx, uint64_t term, uint64_t voted_for)
{
	(void)ctx;
	box.term = term;
	box.voted_for = voted_for;
	box.vote_pending = true;
}

static inline void io_write(void *ctx, uint64_t first, struct entry *const *entries, size_t n)
{
	(void)ctx, (void)entries;
	box.writes++;
	box.first = first;
	box.last = first + n - 1;
}

static inline void io_log_reset(void *ctx, uint64_t next)
{
	(void)ctx;
	box.reset_at = next;
}

static inline bool io_send(void *ctx, uint64_t to, const struct peer_message *message)
{
	(void)ctx;
	if (box.peers_agree && message->kind == PEER_PRE_VOTE && to <= CONF_MAX)
		box.pre_vote_round[to] = message->pre_vote.round;
	if (box.peers_agree && message->kind >= PEER_PRE_VOTE)
		return true;
	if (box.n_sent == SENT)
		return false;
	box.to[box.n_sent] = to;
	box.sent[box.n_sent] = *message; /* the entries are not looked at later than the core lives */
	box.n_sent++;
	return true;
}

static inline size_t io_queued(void *ctx, uint64_t to)
{
	(void)ctx, (void)to;
	return 0;
}

static inline void io_read_log(void *ctx, uint64_t peer, uint64_t first, size_t max_bytes)
{
	(void)ctx, (void)peer, (void)max_bytes;
	box.read_from = first;
}

static inline void io_apply(void *ctx, struct entry *const *entries, size_t n)
{
	(void)ctx;
	for (size_t i = 0; i < n; i++) {
		box.applied[box.n_applied] = entries[i]->index;
		box.types[box.n_applied++] = entries[i]->type;
	}
}

static inline void io_fate(void *ctx, struct core_submission *submission, enum core_fate fate)
{
	(void)ctx, (void)submission;
	box.fates[fate]++;
}

static inline void io_role(void *ctx, const struct core_role *role)
{
	(void)ctx;
	box.role = *role;
}

static inline void io_conf(void *ctx, uint64_t index, const struct conf *conf, bool committed)
{
	(void)ctx, (void)index, (void)conf;
	box.confs += committed;
}

static inline void io_copy_wanted(void *ctx, uint64_t peer, uint64_t at_least)
{
	(void)ctx, (void)at_least;
	box.copy_for = peer;
}

static inline bool io_copy_ready(void *ctx, const struct position *base)
{
	(void)ctx, (void)base;
	return box.has_copy;
}

static inline void io_install(void *ctx, const struct position *base)
{
	(void)ctx, (void)base;
	box.installing = true;
}

__attribute__((noreturn)) static inline void io_fatal(void *ctx, const char *why)
{
	(void)ctx;
	print_error("fatal: %s\n", why);
	abort();
}

static inline enum core_link io_link(void *ctx, uint64_t peer)
{
	(void)ctx;
	return peer <= CONF_MAX ? box.links[peer] : CORE_LINK_DOWN;
}

static jmp_buf *diverged; /* where a test that expects it continues */

__attribute__((noreturn)) static inline void io_diverged(void *ctx, uint64_t leader, uint64_t index, uint64_t commit)
{
	(void)leader, (void)commit;
	box.diverged_at = index;
	if (diverged == NULL)
		io_fatal(ctx, "the histories have diverged");
	longjmp(*diverged, 1);
}

static inline void io_rolled_back(void *ctx, const struct watermark *own)
{
	(void)ctx;
	box.lost = *own;
}

static const struct core_io io = { io_vote,       io_write,   io_log_reset, io_send, io_queued,  io_read_log,
				   io_apply,      io_fate,    io_role,      io_conf, io_copy_wanted,
				   io_copy_ready, io_install, io_fatal,     io_link, io_diverged,
				   io_rolled_back };

static inline void store_votes(void)
{
	while (box.vote_pending && !box.disk_hangs) {
		box.vote_pending = false;
		core_vote_stored(box.core);
	}
}

static inline void set_links(enum core_link link)
{
	box.peers_agree = false;
	for (unsigned i = 0; i <= CONF_MAX; i++)
		box.links[i] = link;
}

static inline struct conf conf_of(unsigned voters, unsigned standbys)
{
	struct conf conf = { 0 };

	for (unsigned i = 1; i <= voters + standbys; i++) {
		char name[2] = { (char)('a' + i), 0 };

		conf_add(&conf, i, name, i <= voters ? CONF_VOTER : CONF_STANDBY, NULL);
	}
	return conf;
}

static uint16_t min_capacity;

static inline enum code start(const struct core_recovered *found, uint64_t id)
{
	struct core_options options = {
		.id = id, .election_ms = 300, .now_ms = 1000, .io = &io, .min_capacity = min_capacity
	};

	memset(&box, 0, sizeof(box));
	used = 0;
	box.id = id;
	box.now = 1000;
	set_links(CORE_LINK_UP);
	box.peers_agree = true;
	rand_use_seed(1);
	return core_start(&options, found, &box.core, &err);
}

static inline void start_founder(unsigned voters, uint64_t id)
{
	struct conf conf = conf_of(voters, 0);
	struct entry *entry = core_founding_entry(&conf);
	struct core_recovered found = { .term = 1, .first = 1, .entries = &entry, .n = 1 };

	CHECK_CODE(start(&found, id), CODE_OK);
	entry_unref(entry);
}

static inline void play_peers(void)
{
	struct core_status status;

	core_status(box.core, &status);
	for (unsigned i = 0; box.peers_agree && i < status.conf.n; i++) {
		uint64_t id = status.conf.servers[i].id;
		struct peer_message marks = { .kind = PEER_WATERMARKS, .term = status.now.term };
		struct peer_message grant = { .kind = PEER_PRE_VOTE_RESULT, .term = status.now.term };

		if (id == box.id || id > CONF_MAX)
			continue;
		if (!box.has_shared[id])
			CHECK_CODE(core_receive(box.core, id, &marks, &err), CODE_OK);
		box.has_shared[id] = true;
		grant.pre_vote_result.round = box.pre_vote_round[id];
		grant.pre_vote_result.granted = true;
		box.pre_vote_round[id] = 0;
		if (grant.pre_vote_result.round != 0)
			CHECK_CODE(core_receive(box.core, id, &grant, &err), CODE_OK);
	}
}

static inline void tick(int64_t ms)
{
	box.now += ms;
	core_tick(box.core, box.now);
	play_peers();
	store_votes();
	core_flush(box.core);
}

static inline void store_all(void)
{
	store_votes();
	while (box.stored < box.writes) {
		box.stored++;
		core_stored(box.core);
	}
	store_votes();
}

static inline enum code submit(unsigned n)
{
	struct core_submission *all[64] = { 0 };
	enum code rc;

	for (unsigned i = 0; i < n; i++) {
		all[i] = &submissions[used++];
		all[i]->entry = entry_new(0, 0, ENTRY_COMMAND, "x", 1);
		list_init(&all[i]->link);
	}
	rc = core_submit(box.core, all, n, &err);
	for (unsigned i = 0; rc != CODE_OK && i < n; i++)
		entry_unref(all[i]->entry);
	return rc;
}

static inline void receive(uint64_t from, struct peer_message *message)
{
	play_peers();
	CHECK_CODE(core_receive(box.core, from, message, &err), CODE_OK);
	peer_message_done(message);
	store_votes();
}

/* An append with n commands of `entry_term` behind prev. */
static inline struct peer_message append(uint64_t term, uint64_t prev, uint64_t prev_term, unsigned n, uint64_t entry_term)
{
	struct peer_message out = { .kind = PEER_APPEND, .term = term };

	out.append.prev_index = prev;
	out.append.prev_term = prev_term;
	out.append.n = n;
	for (unsigned i = 0; i < n; i++)
		out.append.entries[i] = entry_new(prev + 1 + i, entry_term, ENTRY_COMMAND, "y", 1);
	return out;
}

static inline struct entry *change_at(uint64_t index, uint64_t term, const struct conf *conf)
{
	OWN_BUF bytes = { 0 };

	conf_encode(conf, &bytes);
	return entry_new(index, term, ENTRY_CHANGE, bytes.data, bytes.len);
}

static inline const struct peer_message *last_sent(enum peer_kind kind, uint64_t to)
{
	for (unsigned i = box.n_sent; i > 0; i--)
		if (box.sent[i - 1].kind == kind && box.to[i - 1] == to)
			return &box.sent[i - 1];
	return NULL;
}

/* Node 1 of three becomes the leader by the vote of 2. */
static inline void win_election(void)
{
	struct peer_message vote = { .kind = PEER_VOTE_RESULT };

	tick(700);
	CHECK_NUM(box.role.role, CORE_CANDIDATE);
	vote.term = box.term;
	vote.vote_result.granted = true;
	receive(2, &vote);
	CHECK_NUM(box.role.role, CORE_LEADER);
}

static inline void acknowledge(uint64_t from, uint64_t last)
{
	struct peer_message result = { .kind = PEER_APPEND_RESULT, .term = box.term };

	result.append_result.last_index = last;
	receive(from, &result);
}

#endif
