/* SPDX-License-Identifier: Apache-2.0 */
/* Proposal batching (group commit): packs this node's proposals into batches, and on the leader packs batches into log
 * entries. In batch.proto, a batch is a Parcel and the payload of an entry is a Batch.
 *
 *   proposal --pack--> batch: unsent --submit or forward--> sent --applied on this node--> finished
 *                               ^                             |
 *                               +------- leader changes ------+   (the state applies a batch only once)
 *
 * The Raft loop packs and sends. The apply thread delivers the outcomes. A batch that is in no log can expire or be
 * withdrawn, and then nothing was changed. A batch that may be in a log is kept until its outcomes are known. */
#include "raft/batches.h"

#include "base/cond.h"
#include "base/fault.h"
#include "base/rand.h"
#include "base/reason.h"
#include "proto/pb.h"
#include "raft/clocks.h"
#include "raft/forwarding.h"
#include "raft/raft_loop.h"
#include "raft/signer.h"
#include "store/codec.h"
#include "store/outcome.h"

#include "batch.pb-c.h"

#include <assert.h>
#include <stdlib.h>
#include <sys/param.h>

enum {
	BATCHES_IN_FLIGHT = 2,
	GATHER_MS = 5,
	BUSY_CALLERS = 16, /* fewer concurrent callers never wait for each other */
	BUSY_GATHER_MS = 10,
	BUSY_PAUSE_MS = 3,
	RETRY_MS = 20,
	/* Further writes wait until a majority has stored one of these entries, and then share an entry. The leader's
	 * own disk need not be part of that majority. */
	UNCOMMITTED_MAX = 2,
	BATCHES_PER_ENTRY = 64,
	FORWARDS_PER_ITERATION = 64,
};

/* Under the lock. While the batch is pinned, the Raft loop may read `bytes` without the lock. */
struct batch {
	struct link link;
	uint64_t sequence;
	struct buf bytes; /* an encoded Parcel */
	bool alone;       /* it needs a log entry of its own */
	uint64_t term;    /* see struct proposal */
	struct batch_command {
		struct proposal *owner; /* one reference for each command */
		struct piece *piece;
	} *commands;
	size_t n;
	int64_t created_ms, not_before_ms;
	bool sent;         /* to the current leader */
	unsigned attempts; /* those that may have reached a log */
	unsigned pins;     /* a finished batch is freed with its last pin */
	bool finished;
};

/* A follower's batch that waits for a log entry. */
struct forwarded {
	struct link link;
	struct buf bytes;
	bool alone;
	struct link_request *request;
};

/* A log entry that the core has not decided yet. */
struct submission {
	struct core_submission core;
	struct link link;
};

struct batches {
	uint64_t random; /* constant: see own_origin */
	struct raft_signal wake;

	/* under the lock */
	struct link proposals; /* not completely packed yet */
	size_t proposals_bytes;
	struct link own; /* struct batch, by sequence */
	uint64_t last_sequence;
	struct {
		size_t answered, arrived;  /* proposals; `arrived` counts from the first answer */
		int64_t first_ms, last_ms; /* the first answer, and the latest answer or arrival */
	} round;                           /* since the last batch was packed */

	/* Raft loop */
	struct link forwarded, submissions;
	int64_t full_warning_ms;
};

void batches_init(struct replica *r)
{
	struct batches *b = r->batches = arena_zalloc(r->arena, sizeof *b);

	b->random = rand_u64();
	list_init(&b->proposals);
	list_init(&b->own);
	list_init(&b->forwarded);
	list_init(&b->submissions);
}

/* Marks the batches of this process in the log. */
static uint64_t own_origin(const struct replica *r)
{
	return signer_origin(r->id, r->batches->random);
}

void batches_close(struct replica *r)
{
	LIST_FOR_SAFE (item, &r->batches->submissions)
		free(LIST_ITEM(item, struct submission, link));
}

bool batches_in_flight(const struct replica *r)
{
	return !list_empty(&r->batches->own);
}

bool batches_are_drained(const struct replica *r)
{
	return list_empty(&r->batches->proposals) && !batches_in_flight(r);
}

/* --- finishing a batch: under the lock --- */

static void proposal_delivered(struct message *message)
{
	struct proposal *proposal = LIST_ITEM(message, struct proposal, message);

	wait_done(&proposal->wait);
	proposal_unref(proposal);
}

/* Releases the command's reference. The last command passes it to the message for the caller's loop instead. */
static void finish_command(struct replica *r, struct proposal *proposal)
{
	proposal->done = ++proposal->ended == proposal->n;
	r->batches->round.answered += proposal->done;
	if (proposal->done && proposal->home != NULL) {
		proposal->message.deliver = proposal_delivered;
		loop_post(proposal->home, &proposal->message);
		return;
	}
	if (proposal->done)
		pthread_cond_broadcast(&r->changed);
	proposal_unref(proposal);
}

static void finish_batch(struct batch *batch)
{
	list_remove(&batch->link);
	batch->finished = true;
	if (batch->pins > 0)
		return;
	buf_done(&batch->bytes);
	free(batch->commands);
	free(batch);
}

/* With REASON_IN_DOUBT the outcome is unknown. Otherwise this batch has changed nothing. */
static void fail_batch(struct replica *r, struct batch *batch, int reason, const char *why)
{
	for (size_t i = 0; i < batch->n; i++) {
		struct proposal *owner = batch->commands[i].owner;

		if (reason == REASON_IN_DOUBT || owner->ended > 0)
			err_because(&owner->failed, CODE_UNAVAILABLE, REASON_IN_DOUBT,
				    "outcome unknown: %s; the change may still take effect", why);
		else if (owner->failed.code == CODE_OK)
			err_because(&owner->failed, CODE_UNAVAILABLE, reason, "%s: nothing was changed", why);
		finish_command(r, owner);
	}
	finish_batch(batch);
}

static struct batch *find_batch(const struct replica *r, uint64_t sequence)
{
	LIST_FOR (item, &r->batches->own)
		if (LIST_ITEM(item, struct batch, link)->sequence == sequence)
			return LIST_ITEM(item, struct batch, link);
	return NULL;
}

void batches_applied(struct replica *r, const struct store_parcel *applied)
{
	struct batch *batch = applied->boot == own_origin(r) ? find_batch(r, applied->sequence) : NULL;

	if (batch == NULL)
		return;
	if (applied->repeated) {
		fail_batch(r, batch, REASON_IN_DOUBT, "this node installed a Raft snapshot and did not see the result");
		return;
	}
	assert(applied->n == batch->n);
	r->batches->round.last_ms = clock_mono_ms();
	if (r->batches->round.answered == 0)
		r->batches->round.first_ms = r->batches->round.last_ms;
	for (size_t i = 0; i < batch->n; i++) {
		struct proposal *owner = batch->commands[i].owner;

		batch->commands[i].piece->outcome =
			outcome_copy(applied->items[i].outcome, applied->items[i].command,
				     owner->held + arena_used(owner->outcomes), owner->outcomes);
		finish_command(r, owner);
	}
	finish_batch(batch);
	if (!list_empty(&r->batches->proposals))
		raft_loop_signal(r, &r->batches->wake, raft_loop_tick);
}

/* --- packing: under the lock --- */

static void encode(const struct replica *r, struct batch *batch)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Parcel message = PB__PARCEL__INIT;

	message.boot = own_origin(r);
	message.sequence = batch->sequence;
	message.n_commands = batch->n;
	if (batch->alone)
		message.alone = (ProtobufCBinaryData){ 1, (uint8_t *)"1" };
	message.commands = arena_alloc(arena, batch->n * sizeof *message.commands);
	for (size_t i = 0; i < batch->n; i++)
		message.commands[i] = (ProtobufCBinaryData){
			.len = batch->commands[i].piece->len,
			.data = batch->commands[i].owner->commands.data + batch->commands[i].piece->at,
		};
	buf_done(&batch->bytes);
	pb_encode(&message, &batch->bytes);
}

/* Moves as many queued commands as fit into a new batch. */
static void pack_batch(struct replica *r)
{
	struct batches *b = r->batches;
	struct batch *batch = xcalloc(1, sizeof *batch);
	size_t bytes = 0, cap = 0;

	while (!list_empty(&b->proposals) && batch->n < LIMIT_BATCH_COMMANDS) {
		struct proposal *proposal = LIST_ITEM(b->proposals.next, struct proposal, link);
		struct piece *piece = &proposal->pieces[proposal->taken];

		if (batch->n > 0 && (batch->alone || proposal->alone || bytes + piece->len > LIMIT_BATCH_BYTES))
			break;
		batch->alone = proposal->alone;
		batch->term = proposal->term;
		if (batch->n == cap)
			batch->commands = xrealloc(batch->commands, (cap = 2 * cap + 8) * sizeof *batch->commands);
		batch->commands[batch->n++] = (struct batch_command){ proposal_ref(proposal), piece };
		bytes += piece->len;
		if (++proposal->taken < proposal->n)
			continue;
		list_remove(&proposal->link);
		b->proposals_bytes -= proposal->commands.len;
		proposal_unref(proposal); /* the queue's reference */
	}
	b->round.answered = b->round.arrived = 0;
	batch->sequence = ++b->last_sequence;
	encode(r, batch);
	batch->created_ms = clock_mono_ms();
	list_push(&b->own, &batch->link);
}

/* Each batch costs every member a sync and a transaction. Proposals therefore wait, at most until the returned time:
 *
 * - After many callers were answered, until as many have proposed again or the arrivals pause. Otherwise the first of
 *   them would get a batch of its own, and busy callers would split into ever smaller groups.
 * - While enough batches are in flight, until one of them finishes. */
static int64_t gather_until_ms(const struct batches *b)
{
	unsigned n = 0;

	if (b->round.answered >= BUSY_CALLERS && b->round.arrived < b->round.answered)
		return MIN(b->round.first_ms + fault_number("batch.gather", BUSY_GATHER_MS),
			   b->round.last_ms + fault_number("batch.pause", BUSY_PAUSE_MS));
	LIST_FOR (item, &b->own)
		if (++n == BATCHES_IN_FLIGHT)
			return LIST_ITEM(b->own.prev, struct batch, link)->created_ms + GATHER_MS;
	return INT64_MIN;
}

/* The batch keeps its sequence number and its other commands. */
static void remove_commands(const struct replica *r, struct batch *batch, struct proposal *proposal)
{
	size_t left = 0;

	for (size_t i = 0; i < batch->n; i++)
		if (batch->commands[i].owner == proposal)
			proposal_unref(proposal);
		else
			batch->commands[left++] = batch->commands[i];
	if (left == batch->n)
		return;
	batch->n = left;
	if (left > 0)
		encode(r, batch);
	else
		finish_batch(batch);
}

static bool withdraw_packed(struct replica *r, struct proposal *proposal)
{
	if (proposal->done || proposal->ended > 0)
		return false;
	LIST_FOR (item, &r->batches->own) {
		const struct batch *batch = LIST_ITEM(item, struct batch, link);

		for (size_t i = 0; i < batch->n && (batch->attempts > 0 || batch->pins > 0); i++)
			if (batch->commands[i].owner == proposal)
				return false;
	}
	LIST_FOR_SAFE (item, &r->batches->own)
		remove_commands(r, LIST_ITEM(item, struct batch, link), proposal);
	return true;
}

/* --- the caller's thread --- */

enum code batches_enqueue(struct replica *r, struct proposal *proposal, struct err *err)
{
	struct batches *b = r->batches;
	enum code rc = CODE_OK;
	bool wake = false;

	pthread_mutex_lock(&r->lock);
	if (r->closing) {
		rc = err_set(err, CODE_UNAVAILABLE, "the server is stopping: nothing was changed");
	} else if (b->proposals_bytes + proposal->commands.len > LIMIT_QUEUE_BYTES) {
		rc = err_set(err, CODE_UNAVAILABLE, "too many changes are queued (%zu bytes): nothing was changed",
			     b->proposals_bytes);
	} else {
		wake = list_empty(&b->proposals); /* otherwise the Raft loop already knows of the queue */
		if (b->round.answered > 0) {
			wake |= ++b->round.arrived == b->round.answered;
			b->round.last_ms = clock_mono_ms();
		}
		list_push(&b->proposals, &proposal_ref(proposal)->link);
		b->proposals_bytes += proposal->commands.len;
	}
	pthread_mutex_unlock(&r->lock);
	if (wake)
		raft_loop_signal(r, &b->wake, raft_loop_tick);
	return rc;
}

bool batches_withdraw(struct replica *r, struct proposal *proposal)
{
	bool queued, withdrawn;

	pthread_mutex_lock(&r->lock);
	queued = !list_empty(&proposal->link) && proposal->taken == 0;
	if (queued) {
		list_remove(&proposal->link);
		r->batches->proposals_bytes -= proposal->commands.len;
	}
	withdrawn = queued || withdraw_packed(r, proposal);
	proposal->home = NULL; /* that loop may stop before the outcome is known */
	pthread_mutex_unlock(&r->lock);
	if (queued)
		proposal_unref(proposal);
	return withdrawn;
}

enum code batches_wait_blocking(struct replica *r, struct proposal *proposal, int64_t deadline_ms)
{
	int64_t left_ms;
	bool done;

	pthread_mutex_lock(&r->lock);
	while (!proposal->done && (left_ms = deadline_ms - clock_mono_ms()) > 0) /* tests replace that clock */
		cond_wait_until(&r->changed, &r->lock, cond_in(left_ms < 1000 ? left_ms : 1000));
	done = proposal->done;
	pthread_mutex_unlock(&r->lock);
	return done ? CODE_OK : CODE_DEADLINE_EXCEEDED;
}

void batches_fail_all(struct replica *r, const char *why)
{
	pthread_mutex_lock(&r->lock);
	while (!list_empty(&r->batches->proposals))
		pack_batch(r);
	LIST_FOR_SAFE (item, &r->batches->own) {
		struct batch *batch = LIST_ITEM(item, struct batch, link);

		fail_batch(r, batch, batch->attempts > 0 ? REASON_IN_DOUBT : 0, why);
	}
	pthread_mutex_unlock(&r->lock);
}

/* --- the leader's log entries --- */

void batches_add_forwarded(struct replica *r, struct link_request *request, struct buf bytes, bool alone)
{
	struct forwarded *forwarded = xmalloc(sizeof *forwarded);

	*forwarded = (struct forwarded){ .bytes = bytes, .alone = alone, .request = request };
	list_push(&r->batches->forwarded, &forwarded->link);
}

/* Answers the oldest `n` forwarded batches. After OK, a follower sends its batch again only if the leader changes. */
static void answer_forwarded(struct replica *r, size_t n, enum code rc, const struct err *err)
{
	for (; n > 0 && !list_empty(&r->batches->forwarded); n--) {
		struct forwarded *forwarded = LIST_ITEM(r->batches->forwarded.next, struct forwarded, link);

		list_remove(&forwarded->link);
		if (rc == CODE_OK)
			core_hurry(r->core, forwarded->request->from);
		link_answer(forwarded->request, rc, (struct span){ 0 }, err);
		buf_done(&forwarded->bytes);
		free(forwarded);
	}
}

void batches_reject_forwarded(struct replica *r, const char *why)
{
	struct err err;

	answer_forwarded(r, SIZE_MAX, err_set(&err, CODE_UNAVAILABLE, "%s", why), &err);
}

/* The contents of one log entry: batches of this node, then the oldest forwarded batches. */
struct draft {
	ProtobufCBinaryData encoded[BATCHES_PER_ENTRY];
	struct batch *own[BATCHES_PER_ENTRY];
	size_t n, n_own, bytes, commands;
	bool alone;
};

/* False: the batch does not fit. */
static bool draft_add(struct draft *d, const struct buf *bytes, size_t commands, bool alone)
{
	if (d->n > 0 && (d->n == BATCHES_PER_ENTRY || d->alone || alone || d->bytes + bytes->len > LIMIT_BATCH_BYTES ||
			 d->commands + commands > LIMIT_BATCH_COMMANDS))
		return false;
	d->encoded[d->n++] = (ProtobufCBinaryData){ bytes->len, bytes->data };
	d->alone |= alone;
	d->bytes += bytes->len;
	d->commands += commands;
	return true;
}

/* Pins the batches of this node that it adds. */
static void draft_fill(struct replica *r, struct draft *d)
{
	d->n = d->n_own = d->bytes = d->commands = 0;
	d->alone = false;
	pthread_mutex_lock(&r->lock);
	LIST_FOR (item, &r->batches->own) {
		struct batch *batch = LIST_ITEM(item, struct batch, link);

		if (batch->sent)
			continue;
		if (!draft_add(d, &batch->bytes, batch->n, batch->alone))
			break;
		batch->pins++;
		d->own[d->n_own++] = batch;
	}
	pthread_mutex_unlock(&r->lock);
	LIST_FOR (item, &r->batches->forwarded) {
		struct forwarded *forwarded = LIST_ITEM(item, struct forwarded, link);

		if (!draft_add(d, &forwarded->bytes, 1, forwarded->alone))
			break;
	}
}

static enum code submit(struct replica *r, struct draft *d, struct err *err)
{
	struct submission *submission = xcalloc(1, sizeof *submission);
	struct core_submission *one = &submission->core;
	Pb__Batch payload = PB__BATCH__INIT;
	OWN_BUF bytes = { 0 };
	enum code rc;

	payload.stamp_ms = clocks_next_stamp(r);
	payload.n_parcels = d->n;
	payload.parcels = d->encoded;
	pb_encode(&payload, &bytes);
	one->entry = entry_new(0, 0, ENTRY_COMMAND, bytes.data, bytes.len);
	list_init(&submission->link);
	rc = core_submit(r->core, &one, 1, err);
	if (rc != CODE_OK) {
		entry_unref(one->entry);
		free(submission);
		return rc;
	}
	list_push(&r->batches->submissions, &submission->link);
	return CODE_OK;
}

void batches_entry_decided(void *replica, struct core_submission *core, enum core_fate fate)
{
	struct submission *submission = LIST_ITEM(core, struct submission, core);

	list_remove(&submission->link);
	free(submission);
	if (fate != CORE_COMMITTED)
		batches_resend_all(replica);
}

/* --- sending --- */

static void mark_sent(struct replica *r, struct batch *const *batches, size_t n, bool sent)
{
	pthread_mutex_lock(&r->lock);
	for (size_t i = 0; i < n; i++) {
		batches[i]->sent = sent;
		batches[i]->attempts += sent ? 1 : -1u;
	}
	pthread_mutex_unlock(&r->lock);
}

/* The pin was needed because the apply thread can finish a batch of an earlier attempt at any time. */
static void unpin(struct replica *r, struct batch *const *batches, size_t n)
{
	pthread_mutex_lock(&r->lock);
	for (size_t i = 0; i < n; i++)
		if (--batches[i]->pins == 0 && batches[i]->finished)
			finish_batch(batches[i]);
	pthread_mutex_unlock(&r->lock);
}

/* The log is full: fail the batches that were never sent. The others wait until there is space. */
static void reject_draft(struct replica *r, struct draft *d, const struct err *err)
{
	if (replica_warning_is_due(&r->batches->full_warning_ms, 0))
		log_warn("Rejecting writes until space is available", KV("subsystem_name", "raft"),
			 KV("error", err->text));
	pthread_mutex_lock(&r->lock);
	for (size_t i = 0; i < d->n_own; i++)
		if (!d->own[i]->finished && d->own[i]->attempts == 0)
			fail_batch(r, d->own[i], 0, err->text);
	pthread_mutex_unlock(&r->lock);
	answer_forwarded(r, d->n - d->n_own, CODE_FAILED_PRECONDITION, err);
}

static void submit_batches(struct replica *r)
{
	enum code rc = CODE_OK;
	struct draft d;

	while (rc == CODE_OK && core_uncommitted(r->core) < UNCOMMITTED_MAX) {
		struct err err = { 0 };

		draft_fill(r, &d);
		if (d.n == 0)
			return;
		mark_sent(r, d.own, d.n_own, true); /* before the core can pass the entry to the apply thread */
		rc = submit(r, &d, &err);
		if (rc == CODE_OK)
			answer_forwarded(r, d.n - d.n_own, CODE_OK, NULL);
		else
			mark_sent(r, d.own, d.n_own, false);
		if (rc == CODE_RESOURCE_EXHAUSTED)
			reject_draft(r, &d, &err);
		unpin(r, d.own, d.n_own);
	}
}

static void forward_batches(struct replica *r)
{
	struct batch *due[FORWARDS_PER_ITERATION];
	int64_t now_ms = clock_mono_ms();
	size_t n = 0;

	pthread_mutex_lock(&r->lock);
	LIST_FOR (item, &r->batches->own) {
		struct batch *batch = LIST_ITEM(item, struct batch, link);

		if (batch->sent || batch->not_before_ms > now_ms || n == FORWARDS_PER_ITERATION)
			continue;
		batch->pins++;
		due[n++] = batch;
	}
	pthread_mutex_unlock(&r->lock);
	for (size_t i = 0; i < n && forwarding_send(r, due[i]->sequence, buf_span(&due[i]->bytes)); i++)
		mark_sent(r, &due[i], 1, true);
	unpin(r, due, n);
}

void batches_flush(struct replica *r)
{
	pthread_mutex_lock(&r->lock);
	if (!list_empty(&r->batches->proposals) && gather_until_ms(r->batches) <= clock_mono_ms())
		while (!list_empty(&r->batches->proposals))
			pack_batch(r);
	LIST_FOR_SAFE (item, &r->batches->own) {
		struct batch *batch = LIST_ITEM(item, struct batch, link);

		if (batch->term != 0 && (batch->term != r->role.term || r->role.role != CORE_LEADER))
			fail_batch(r, batch, batch->attempts > 0 ? REASON_IN_DOUBT : 0, "the leader has changed");
	}
	pthread_mutex_unlock(&r->lock);
	if (r->role.role == CORE_LEADER && r->role.ready)
		submit_batches(r);
	else if (r->role.role != CORE_LEADER && r->role.leader != 0)
		forward_batches(r);
}

/* An error response proves that this attempt is in no log. A missing response proves nothing. */
void batches_forward_failed(struct replica *r, uint64_t sequence, const struct link_answer *answer)
{
	struct batch *batch;

	pthread_mutex_lock(&r->lock);
	batch = find_batch(r, sequence);
	if (batch != NULL) {
		batch->sent = false;
		batch->not_before_ms = clock_mono_ms() + RETRY_MS;
		batch->attempts -= answer->outcome != LINK_UNKNOWN;
		if (answer->outcome == LINK_ANSWERED && answer->code == CODE_FAILED_PRECONDITION &&
		    batch->attempts == 0)
			fail_batch(r, batch, 0, answer->text);
	}
	pthread_mutex_unlock(&r->lock);
}

void batches_resend_all(struct replica *r)
{
	pthread_mutex_lock(&r->lock);
	LIST_FOR (item, &r->batches->own)
		LIST_ITEM(item, struct batch, link)->sent = false;
	pthread_mutex_unlock(&r->lock);
}

void batches_expire(struct replica *r)
{
	int64_t now_ms = clock_mono_ms();

	pthread_mutex_lock(&r->lock);
	LIST_FOR_SAFE (item, &r->batches->own) {
		struct batch *batch = LIST_ITEM(item, struct batch, link);

		if (batch->attempts == 0 && now_ms - batch->created_ms >= LIMIT_WAIT_LEADER_MS)
			fail_batch(r, batch, REASON_NO_LEADER, "no leader");
	}
	pthread_mutex_unlock(&r->lock);
}

int64_t batches_deadline(struct replica *r)
{
	int64_t deadline_ms;

	pthread_mutex_lock(&r->lock);
	deadline_ms = list_empty(&r->batches->proposals) ? INT64_MAX : gather_until_ms(r->batches);
	LIST_FOR (item, &r->batches->own) {
		struct batch *batch = LIST_ITEM(item, struct batch, link);

		if (batch->attempts == 0 && batch->created_ms + LIMIT_WAIT_LEADER_MS < deadline_ms)
			deadline_ms = batch->created_ms + LIMIT_WAIT_LEADER_MS;
		if (!batch->sent && batch->not_before_ms < deadline_ms && batch->not_before_ms > clock_mono_ms())
			deadline_ms = batch->not_before_ms;
	}
	pthread_mutex_unlock(&r->lock);
	return deadline_ms;
}
