/* SPDX-License-Identifier: Apache-2.0 */
/* The census: each member's last words about itself, asked for every second over the links. The raft loop writes them,
 * anybody reads them, under the lock. Beside them, the digests of this node's last indexes: what it can compare with
 * theirs (V15). */
#include "raft/replica_inside.h"

#include "base/clock.h"
#include "base/log.h"
#include "raft/rebuild.h"
#include "store/codec.h"

#include <stdlib.h>
#include <string.h>

enum {
	CENSUS_MS = 1000,
	ANSWER_MS = 900,
	WORDS_MAX = 64 /* members that have been removed since the start count too */
};

struct census {
	struct census_words words[WORDS_MAX];
	size_t n;
	struct census_mark history[JUDGE_HISTORY]; /* by index modulo its size; index 0: none */
};

struct census *census_new(void)
{
	return xcalloc(1, sizeof(struct census));
}

void census_free(struct census *census)
{
	free(census);
}

/* --- this node's digests --- */

void census_note(struct replica *r)
{
	struct census_mark *mark = &r->census->history[r->status.applied % JUDGE_HISTORY];

	mark->index = r->status.applied;
	memcpy(mark->sum, r->status.digest, sizeof mark->sum);
}

const struct census_mark *census_history(const struct replica *r)
{
	return r->census->history;
}

void census_forget(struct replica *r)
{
	memset(r->census->history, 0, sizeof r->census->history);
}

unsigned census_marks(const struct replica *r, struct census_mark out[JUDGE_MARKS])
{
	return judge_marks(r->census->history, r->status.applied, out);
}

/* --- the others' words --- */

const struct census_words *census_of(const struct replica *r, uint64_t member)
{
	for (size_t i = 0; i < r->census->n; i++)
		if (r->census->words[i].id == member)
			return &r->census->words[i];
	return NULL;
}

/* Under the lock: the place of one that is no member any more, in a process that has seen many come and go. */
static struct census_words *place_of_removed(const struct replica *r)
{
	for (size_t i = 0; i < r->census->n; i++) {
		struct census_words *words = &r->census->words[i];
		const Pb__Member *member = cluster_member(r, words->id);

		if (member == NULL || member->removed) {
			*words = (struct census_words){ 0 };
			return words;
		}
	}
	return NULL;
}

/* Under the lock. NULL: there are too many. */
static struct census_words *words_of(struct replica *r, uint64_t member)
{
	struct census *census = r->census;
	struct census_words *words = (struct census_words *)census_of(r, member);

	if (words != NULL)
		return words;
	words = census->n < WORDS_MAX ? &census->words[census->n++] : place_of_removed(r);
	if (words != NULL)
		words->id = member;
	return words;
}

void census_died(struct replica *r, uint64_t member)
{
	struct census_words *words;

	pthread_mutex_lock(&r->lock);
	words = words_of(r, member);
	if (words != NULL)
		words->dead = true;
	pthread_mutex_unlock(&r->lock);
}

struct question {
	struct link_call call;
	struct replica *replica;
	uint64_t member;
	int64_t asked_ms;
};

static void take_marks(struct census_words *words, const Pb__AboutAnswer *body)
{
	words->n_marks = 0;
	for (size_t i = 0; i < body->n_digests && words->n_marks < JUDGE_MARKS; i++) {
		struct census_mark *mark = &words->marks[words->n_marks];

		if (body->digests[i]->sum.len != sizeof mark->sum)
			continue;
		mark->index = body->digests[i]->index;
		memcpy(mark->sum, body->digests[i]->sum.data, sizeof mark->sum);
		words->n_marks++;
	}
}

static struct replica_signing signing_of(const Pb__Signing *from)
{
	if (from == NULL)
		return (struct replica_signing){ 0 };
	return (struct replica_signing){ true, from->signs, from->waits_s };
}

/* Who waits less campaigns while the others' leader is fine. */
static void compare_timeouts(const struct replica *r, uint64_t member, int64_t theirs_ms)
{
	const Pb__Member *row = cluster_member(r, member);

	if (theirs_ms != 0 && theirs_ms != r->cluster->election_timeout_ms)
		log_warn("A member has another election_timeout: make it the same on every node", KV("subsystem_name", "raft"),
			 KV("member", row == NULL ? "" : row->name), KV_NUM("milliseconds", theirs_ms),
			 KV_NUM("here", r->cluster->election_timeout_ms));
}

static void take_words(struct replica *r, const struct question *question, const Pb__AboutAnswer *body)
{
	int64_t now_ms = clock_mono_ms(), way_ms = (now_ms - question->asked_ms) / 2;
	struct census_words *words;
	bool news = false;

	pthread_mutex_lock(&r->lock);
	words = words_of(r, question->member);
	if (words != NULL) {
		news = words->election_timeout_ms != body->election_timeout_ms;
		words->election_timeout_ms = body->election_timeout_ms;
		words->heard_ms = now_ms;
		words->dead = false;
		words->applied = body->applied;
		words->commit = body->commit;
		words->term = body->term;
		words->leader = body->leader;
		words->features = body->features;
		words->disk_free_mb = body->disk_free_mb;
		words->clock_ahead_ms = body->clock_ms - (clock_wall_ms() - way_ms);
		words->uncertain_ms = way_ms;
		words->wall_base_ms = body->clock_ms - (clock_boot_ms() - way_ms);
		words->holds_ports = body->holds_ports;
		words->journal_pending = body->journal_pending;
		words->x509 = signing_of(body->x509);
		words->jwt = signing_of(body->jwt);
		take_marks(words, body);
	}
	pthread_mutex_unlock(&r->lock);
	if (news)
		compare_timeouts(r, question->member, body->election_timeout_ms);
}

static void answered(struct link_call *call, const struct link_answer *answer)
{
	struct question *question = LIST_ITEM(call, struct question, call);
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__AboutAnswer *body = NULL;

	if (answer->outcome == LINK_ANSWERED && answer->code == CODE_OK)
		body = message_unpack(&pb__about_answer__descriptor, answer->body, arena);
	if (body != NULL) {
		take_words(question->replica, question, body);
		hearsay_ask(question->replica, question->member, body->leader);
		clocks_update(question->replica);
		refill_judge(question->replica);
	}
	free(question);
}

void census_ask(struct replica *r, uint64_t member)
{
	struct question *question = xcalloc(1, sizeof *question);

	question->call.done = answered;
	question->replica = r;
	question->member = member;
	question->asked_ms = clock_mono_ms();
	link_call(r->links, member, METHOD_ABOUT, (struct span){ 0 }, question->asked_ms + ANSWER_MS, &question->call);
}

static void census_task(void *arg)
{
	struct replica *r = arg;

	do {
		clocks_update(r);
		for (size_t i = 0; i < r->n_members && r->links != NULL; i++) {
			const Pb__Member *member = r->members[i];
			struct link_status status;

			if (!member->removed && member->id != r->id && link_status(r->links, member->id, &status) &&
			    status.up)
				census_ask(r, member->id);
		}
	} while (task_sleep(CENSUS_MS) == CODE_OK);
}

void census_start(struct replica *r)
{
	spawn_surely(r, "census", census_task, r);
}

/* --- for all --- */

static void fill_self(struct replica *r, struct replica_facts *out)
{
	out->up = true;
	out->heard_ms = clock_mono_ms();
	out->applied = r->status.applied;
	out->commit = r->view.commit;
	out->term = r->view.term;
	out->features = store_features();
	out->holds_ports = r->holds_ports;
	out->journal_pending = r->journal_pending;
	out->x509 = r->x509_signing;
	out->jwt = r->jwt_signing;
}

static void fill_other(struct replica *r, struct replica_facts *out)
{
	const struct census_words *words = census_of(r, out->id);

	for (unsigned i = 0; i < r->published.n_peers; i++)
		if (r->published_links[i].id == out->id)
			out->up = r->published_links[i].up;
	if (words == NULL)
		return;
	out->dead = words->dead && !out->up;
	out->heard_ms = words->heard_ms;
	out->applied = words->applied;
	out->commit = words->commit;
	out->term = words->term;
	out->features = words->features;
	out->clock_ahead_ms = words->clock_ahead_ms;
	out->uncertain_ms = words->uncertain_ms;
	out->holds_ports = words->holds_ports;
	out->journal_pending = words->journal_pending;
	out->x509 = words->x509;
	out->jwt = words->jwt;
}

size_t replica_census(struct replica *r, struct arena *arena, struct replica_facts **out)
{
	size_t n = 0;

	pthread_mutex_lock(&r->lock);
	*out = arena_zalloc(arena, (r->n_members + 1) * sizeof **out);
	for (size_t i = 0; i < r->n_members; i++) {
		const Pb__Member *member = r->members[i];
		struct replica_facts *facts = &(*out)[n];

		if (member->removed)
			continue;
		facts->id = member->id;
		facts->name = arena_strdup(arena, member->name);
		facts->self = member->id == r->id;
		facts->voter = conf_is_voter(&r->published.conf, member->id);
		facts->signer = member->signer;
		if (facts->self)
			fill_self(r, facts);
		else
			fill_other(r, facts);
		n++;
	}
	if (n == 0) { /* without a cluster, or before the founder's first command */
		(*out)[0] = (struct replica_facts){ .id = r->id, .name = "", .self = true, .voter = true };
		fill_self(r, &(*out)[0]);
		n = 1;
	}
	pthread_mutex_unlock(&r->lock);
	return n;
}

struct member_health replica_member_health(struct replica *r, uint64_t member)
{
	struct member_health health = { 0 };
	const struct census_words *words;

	if (member == r->id)
		return (struct member_health){ .healthy = true, .replicates = true };
	pthread_mutex_lock(&r->lock);
	words = census_of(r, member);
	health.silent_ms = clock_mono_ms() - (words != NULL && words->heard_ms != 0 ? words->heard_ms : r->began_ms);
	health.replicates = words != NULL && words->heard_ms != 0 && health.silent_ms < 2 * CENSUS_MS &&
			    words->term == r->view.term && words->leader == r->view.leader;
	health.healthy = health.replicates && words->holds_ports;
	pthread_mutex_unlock(&r->lock);
	return health;
}

void replica_set_ports(struct replica *r, bool holds)
{
	pthread_mutex_lock(&r->lock);
	r->holds_ports = holds;
	pthread_mutex_unlock(&r->lock);
}

void replica_set_journal(struct replica *r, bool pending)
{
	pthread_mutex_lock(&r->lock);
	r->journal_pending = pending;
	pthread_mutex_unlock(&r->lock);
}

void replica_set_signing(struct replica *r, const struct replica_signing *x509, const struct replica_signing *jwt)
{
	pthread_mutex_lock(&r->lock);
	r->x509_signing = *x509;
	r->jwt_signing = *jwt;
	pthread_mutex_unlock(&r->lock);
}
