/* SPDX-License-Identifier: Apache-2.0 */
/* Decides which process is the member when several have its key (availability.md V19).
 *
 * An incarnation is one run of a member: its start number and its boot ID. A connection from an incarnation other
 * than the known one is held, and starts a contest. This node pings the known incarnation, and asks every other
 * member, except signers, to ping the incarnation that it knows. Then:
 *
 *   - an incarnation that a committed row of the member table supersedes is out;
 *   - of the others that answered a ping, the oldest wins;
 *   - if none answered, the newcomer wins, provided that its start number is new or it is the one in the row.
 *
 * A refused process marks its data directory for good, so a refusal needs proof. Only the answer to a ping that was
 * sent after the newcomer's handshake shows that two processes ran at the same time. Other bytes may have been in
 * transit since before a crash. Nothing is recorded about a newcomer until it has won. */
#include "raft/link/link_inside.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/pod_remedy.h"

#include <stdlib.h>
#include <string.h>

enum {
	PATIENCE_MS = 2000,  /* for answers; well below the handshake timeout of the newcomer */
	FIRST_DIAL_MS = 500, /* a node that has just started waits this long for its connections */
	STALL_MS = 500,      /* a longer gap between two steps means that this node itself did not run */
	INCARNATION_LEN = 8 + LINK_BOOT_LEN,
};

struct question {
	struct link link; /* of contest->questions */
	struct link_call call;
	struct links *links;
	uint64_t member;
	bool is_ping;
	struct incarnation pinged;
	struct incarnation live, committed; /* from the answer; start number 0: none */
};

struct contest {
	struct incarnation newcomer;
	bool is_committed; /* the newcomer has its own row, which this node may lack */
	int64_t began_ms, stepped_ms;
	struct link questions;
};

static int64_t patience_ms(void)
{
	return fault_number("link.contest_ms", PATIENCE_MS);
}

/* --- incarnations --- */

struct incarnation incarnation_of(uint64_t starts, const uint8_t boot[LINK_BOOT_LEN])
{
	struct incarnation incarnation = { .starts = starts };

	memcpy(incarnation.boot, boot, LINK_BOOT_LEN);
	return incarnation;
}

static bool is_same(const struct incarnation *a, const struct incarnation *b)
{
	return a->starts == b->starts && memcmp(a->boot, b->boot, LINK_BOOT_LEN) == 0;
}

static bool is_older(const struct incarnation *a, const struct incarnation *b)
{
	return a->starts != b->starts ? a->starts < b->starts : memcmp(a->boot, b->boot, LINK_BOOT_LEN) < 0;
}

static bool supersedes(const struct incarnation *record, const struct incarnation *process)
{
	return record->starts != 0 && record->starts >= process->starts && !is_same(record, process);
}

static void put_incarnation(struct buf *out, const struct incarnation *incarnation)
{
	link_frame_u64(out, incarnation->starts);
	buf_append(out, incarnation->boot, LINK_BOOT_LEN);
}

static struct incarnation get_incarnation(const uint8_t *at)
{
	return incarnation_of(link_frame_get_u64(at), at + 8);
}

/* All established connections of a member belong to its known incarnation. */
static void replace_known(struct peer *peer, const struct incarnation *incarnation)
{
	peer->known = *incarnation;
	LIST_FOR_SAFE (item, &peer->links->wires) {
		struct wire *wire = LIST_ITEM(item, struct wire, link);

		if (wire->peer == peer && wire->state == WIRE_UP)
			wire_end(wire, LINK_DOWN_CLOSED, false, "another process of the member has taken over");
	}
}

void clones_take_row(struct peer *peer, const struct link_member *row)
{
	const struct incarnation seen = incarnation_of(row->starts, row->boot);

	peer->committed = incarnation_of(row->committed_starts, row->committed_boot);
	if (seen.starts > peer->known.starts)
		replace_known(peer, &seen);
	if (supersedes(&peer->committed, &peer->known))
		replace_known(peer, &peer->committed);
}

/* --- answering another member's contest --- */

struct testimony {
	struct link_call call;
	struct link_request *request;
	struct incarnation pinged, committed;
};

static void testify(struct link_call *call, const struct link_answer *answer)
{
	struct testimony *testimony = LIST_ITEM(call, struct testimony, call);
	const struct incarnation none = { 0 };
	OWN_BUF body = { 0 };

	put_incarnation(&body, answer->outcome == LINK_ANSWERED ? &testimony->pinged : &none);
	put_incarnation(&body, &testimony->committed);
	link_answer(testimony->request, CODE_OK, (struct span){ body.data, body.len }, NULL);
	free(testimony);
}

void clones_witness(struct links *links, struct link_request *request)
{
	struct peer *peer = request->body.len == 8 ? links_peer(links, link_frame_get_u64(request->body.data)) : NULL;
	struct testimony *testimony;

	if (peer == NULL) {
		link_answer(request, CODE_NOT_FOUND, (struct span){ 0 }, NULL);
		return;
	}
	testimony = xmalloc(sizeof *testimony);
	*testimony = (struct testimony){
		.call = { .done = testify }, .request = request, .pinged = peer->known, .committed = peer->committed
	};
	link_call(links, peer->id, LINK_METHOD_PING, (struct span){ 0 }, clock_mono_ms() + patience_ms() * 3 / 4,
		  &testimony->call);
}

/* --- asking --- */

static void answered(struct link_call *call, const struct link_answer *answer)
{
	struct question *question = LIST_ITEM(call, struct question, call);

	links_want_flush(question->links); /* the flush takes the next step */
	if (answer->outcome != LINK_ANSWERED)
		return;
	if (question->is_ping) {
		question->live = question->pinged;
	} else if (answer->code == CODE_OK && answer->body.len >= 2 * INCARNATION_LEN) {
		question->live = get_incarnation(answer->body.data);
		question->committed = get_incarnation(answer->body.data + INCARNATION_LEN);
	}
}

static void ask(struct peer *subject, const struct peer *whom)
{
	struct question *question = xcalloc(1, sizeof *question);
	OWN_BUF body = { 0 };

	question->call.done = answered;
	question->links = subject->links;
	question->member = whom->id;
	question->is_ping = whom == subject;
	question->pinged = subject->known;
	list_push(&subject->contest->questions, &question->link);
	link_frame_u64(&body, subject->id);
	link_call(subject->links, whom->id, question->is_ping ? LINK_METHOD_PING : LINK_METHOD_WITNESS,
		  (struct span){ body.data, body.len }, clock_mono_ms() + 5 * patience_ms(), &question->call);
}

/* Is this node's first connection to that member still on its way? */
static bool is_first_dial(const struct peer *subject, const struct peer *whom)
{
	return whom->epoch == 0 && whom->why[0] == '\0' && whom->address[0] != '\0' &&
	       (whom->out == NULL || whom->out->state != WIRE_HELD) && (whom == subject || whom->contest == NULL);
}

/* Asks the member if that is possible and has not been done. True: its answer is still expected. */
static bool awaits(struct peer *subject, const struct peer *whom, int64_t now_ms)
{
	LIST_FOR (item, &subject->contest->questions) {
		const struct question *question = LIST_ITEM(item, struct question, link);

		if (question->member == whom->id)
			return question->call.inside != NULL;
	}
	if (whom->out == NULL || whom->out->state != WIRE_UP)
		return now_ms - subject->contest->began_ms < FIRST_DIAL_MS && is_first_dial(subject, whom);
	if (stall_unanswered_ms(whom, now_ms) >= patience_ms())
		return false;
	ask(subject, whom);
	return true;
}

/* --- the verdict --- */

struct evidence {
	struct incarnation committed; /* the newest row that any member has */
	struct incarnation live;      /* the winner among those that answered; start number 0: none */
};

static struct evidence weigh(const struct peer *peer)
{
	struct evidence evidence = { .committed = peer->committed };

	if (peer->contest->is_committed && peer->contest->newcomer.starts > evidence.committed.starts)
		evidence.committed = peer->contest->newcomer;
	LIST_FOR (item, &peer->contest->questions) {
		const struct question *question = LIST_ITEM(item, struct question, link);

		if (question->committed.starts > evidence.committed.starts)
			evidence.committed = question->committed;
	}
	LIST_FOR (item, &peer->contest->questions) {
		const struct incarnation *live = &LIST_ITEM(item, struct question, link)->live;

		if (live->starts != 0 && !supersedes(&evidence.committed, live) &&
		    (evidence.live.starts == 0 || is_older(live, &evidence.live)))
			evidence.live = *live;
	}
	return evidence;
}

#define DELETE_THE_COPY \
	"delete the data directory of the second process; to add a node, join it with a token and an empty directory"

static void explain_duplicate(const char *name, const char *address, struct err *why)
{
	err_set(why, CODE_PERMISSION_DENIED,
		"member '%s' is already running at %s, and a second process uses a copy of its data directory "
		"(a cloned VM or volume): " DELETE_THE_COPY,
		name, address);
}

/* LINK_REFUSED_OTHER: the newcomer has won. */
static enum link_refusal decide(const struct peer *peer, const struct evidence *evidence, struct err *why)
{
	const struct incarnation *newcomer = &peer->contest->newcomer, *live = &evidence->live;
	const struct incarnation *record =
		evidence->committed.starts >= newcomer->starts ? &evidence->committed : &peer->known;

	if (live->starts != 0 ? is_same(live, newcomer) : !supersedes(record, newcomer))
		return LINK_REFUSED_OTHER;
	if (live->starts == 0) {
		err_set(why, CODE_PERMISSION_DENIED,
			"'%s' has incarnation number %llu, but number %llu has already been seen: its data directory "
			"was rolled back to an older copy, or is in use by two processes; %s",
			peer->name, (unsigned long long)newcomer->starts, (unsigned long long)record->starts,
			pod_remedy(REMEDY_REJOIN,
				   "remove the member from the cluster and rejoin it with an empty data directory"));
		return LINK_REFUSED_ROLLED_BACK;
	}
	if (newcomer->starts >= live->starts)
		explain_duplicate(peer->name, peer->address, why);
	else
		err_set(why, CODE_PERMISSION_DENIED,
			"member '%s' is running at %s, and a second process has an older incarnation number: that "
			"process was replaced while it was paused or partitioned, or uses an old copy of the data "
			"directory; " DELETE_THE_COPY,
			peer->name, peer->address);
	return LINK_REFUSED_DUPLICATE;
}

static struct wire *next_held(const struct peer *peer, const struct incarnation *of)
{
	LIST_FOR (item, &peer->links->wires) {
		struct wire *wire = LIST_ITEM(item, struct wire, link);

		if (wire->peer == peer && wire->state == WIRE_HELD && (of == NULL || is_same(&wire->incarnation, of)))
			return wire;
	}
	return NULL;
}

static void admit(struct peer *peer, const struct incarnation *incarnation)
{
	replace_known(peer, incarnation);
	peer->links->events->started(peer->links->ctx, peer->id, peer->known.starts, peer->known.boot);
}

static void conclude(struct peer *peer, const struct evidence *evidence, bool in_doubt)
{
	const struct incarnation newcomer = peer->contest->newcomer;
	struct err why = { 0 };
	enum link_refusal reason = decide(peer, evidence, &why);
	struct wire *wire;

	/* This node may be the only one that has admitted the rival. Other members or the rival's row will tell. */
	if (reason != LINK_REFUSED_OTHER && is_same(&evidence->committed, &newcomer)) {
		reason = LINK_REFUSED_OTHER;
		in_doubt = true;
	}
	clones_forget(peer);
	if (reason == LINK_REFUSED_OTHER && !in_doubt) {
		if (next_held(peer, &newcomer) != NULL)
			admit(peer, &newcomer);
		return;
	}
	while ((wire = next_held(peer, &newcomer)) != NULL) {
		if (wire == peer->out && peer->row_address[0] != '\0') /* stop dialing the loser */
			memcpy(peer->address, peer->row_address, sizeof peer->address);
		if (reason != LINK_REFUSED_OTHER)
			wire_refuse(wire, reason, why.text);
		else
			wire_hang_up(wire, reason, "another process of this member is still connected");
	}
}

/* A known incarnation that still sends data but cannot be pinged keeps its place. The newcomer may try again. */
static void step(struct peer *peer, int64_t now_ms)
{
	struct contest *contest = peer->contest;
	bool waits = false, in_doubt;
	struct evidence evidence;

	if (now_ms - contest->stepped_ms > STALL_MS) /* answers may be waiting unread */
		contest->began_ms += now_ms - contest->stepped_ms;
	contest->stepped_ms = now_ms;
	LIST_FOR (item, &peer->links->peers) {
		const struct peer *whom = LIST_ITEM(item, struct peer, link);
		bool is_trusted = whom == peer || !whom->signer;

		if (!whom->removed && !links_is_self(whom) && is_trusted && awaits(peer, whom, now_ms))
			waits = true;
	}
	evidence = weigh(peer);
	in_doubt = evidence.live.starts == 0 && !supersedes(&evidence.committed, &peer->known) && peer->in != NULL &&
		   now_ms - peer->in->heard_ms < patience_ms();
	if (!(waits || in_doubt) || now_ms - contest->began_ms >= patience_ms())
		conclude(peer, &evidence, in_doubt);
}

static void begin(struct peer *peer, const struct wire *wire, int64_t now_ms)
{
	peer->contest = xmalloc(sizeof *peer->contest);
	*peer->contest = (struct contest){ .newcomer = wire->incarnation,
					   .is_committed = wire->is_committed,
					   .began_ms = now_ms,
					   .stepped_ms = now_ms };
	list_init(&peer->contest->questions);
	links_want_flush(peer->links);
}

/* --- a copy that meets its original --- */

void clones_check_self(struct peer *self)
{
	struct links *links = self->links;
	struct wire *wire;

	if (links->checked_self || self->removed || self->row_address[0] == '\0')
		return;
	links->checked_self = true;
	links->committed_at_start = self->committed;
	wire = wire_new(links, LINK_KIND_ASK, true);
	wire->peer = self; /* the TLS handshake checks the key */
	wire_dial(wire, self->row_address, links->handshake_ms);
}

/* A process that this node's row has superseded is not the original. And once another member has admitted this process
 * (next_epoch), that member's contest decides: two judges could refuse both processes. */
void clones_met_self(struct wire *wire, const struct link_peer *words)
{
	struct links *links = wire->links;
	const struct own *own = &links->self;
	struct err why = { 0 };

	if (links->next_epoch == 0 && strcmp(words->node_id, own->node_id) == 0 && words->epoch == own->epoch &&
	    memcmp(wire->incarnation.boot, own->boot, LINK_BOOT_LEN) != 0 &&
	    !supersedes(&links->committed_at_start, &wire->incarnation)) {
		explain_duplicate(own->name, words->address, &why);
		links_refused(links, wire->peer, false, LINK_REFUSED_DUPLICATE, why.text);
	}
	wire_end(wire, LINK_DOWN_CLOSED, true, "answered");
}

/* --- the interface --- */

bool clones_is_committed(const struct links *links)
{
	const struct incarnation self = incarnation_of(links->self.starts, links->self.boot);

	LIST_FOR (item, (struct link *)&links->peers) {
		const struct peer *peer = LIST_ITEM(item, struct peer, link);

		if (links_is_self(peer))
			return is_same(&peer->committed, &self);
	}
	return false;
}

bool clones_is_known(struct wire *wire)
{
	struct peer *peer = wire->peer;

	if (peer->known.starts == 0 && wire->incarnation.starts != 0)
		admit(peer, &wire->incarnation);
	return is_same(&wire->incarnation, &peer->known);
}

void clones_step(struct links *links)
{
	int64_t now_ms = clock_mono_ms();

	LIST_FOR (item, &links->peers) {
		struct peer *peer = LIST_ITEM(item, struct peer, link);
		struct wire *wire;

		if (peer->contest != NULL && is_same(&peer->contest->newcomer, &peer->known))
			clones_forget(peer); /* its row has been committed meanwhile */
		if (peer->contest != NULL)
			step(peer, now_ms);
		while ((wire = next_held(peer, &peer->known)) != NULL)
			shake_release(wire);
		if (peer->contest == NULL && (wire = next_held(peer, NULL)) != NULL)
			begin(peer, wire, now_ms);
	}
}

void clones_forget(struct peer *peer)
{
	if (peer->contest == NULL)
		return;
	LIST_FOR_SAFE (item, &peer->contest->questions) {
		struct question *question = LIST_ITEM(item, struct question, link);

		link_call_forget(&question->call);
		free(question);
	}
	free(TAKE(peer->contest));
}
