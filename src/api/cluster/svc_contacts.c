/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.AgentContacts: asks all members at once for a page of their contacts, and merges the pages.
 *
 * Every member lists its contacts in the order of their keys. A merged page ends where the first of the members' pages
 * ends, so it has everything that the members know about each of its agents. */
#include "api/cluster/contact_table.h"
#include "api/handlers/svc.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/task.h"
#include "server/server.h"

#include <stdlib.h>
#include <string.h>

enum {
	ASK_MS = 1500,
	UNHEARD_MS = 2000, /* members report four times a second, so such a member is not worth a wait */
};

/* One request to every member. The handler and its tasks share it, because a canceled handler returns first. */
struct round {
	struct arena *arena;
	struct replica *replica;
	struct buf body;
	int64_t deadline_ms;
	struct wait done;
	unsigned refs, n_asking;
	size_t n;
	struct answer {
		struct round *round;
		uint64_t member;
		Pb__MemberContacts *page; /* NULL: the member is silent */
		int64_t at_ms;            /* clock_wall_ms */
		size_t next;              /* the first contact of the page that is not merged yet */
	} answers[];
};

static void round_unref(struct round *round)
{
	if (round == NULL || --round->refs > 0)
		return;
	arena_free(round->arena);
	buf_done(&round->body);
	free(round);
}

OWNABLE_STRUCT(round, round_unref)

static void ask_member(void *arg)
{
	struct answer *answer = arg;
	OWN_STRUCT(round) round = answer->round;
	struct err ignored = { 0 };
	struct span bytes;

	if (replica_ask(round->replica, answer->member, REPLICA_CONTACTS, buf_span(&round->body), round->deadline_ms,
			round->arena, &bytes, &ignored) != CODE_OK ||
	    pb_parse(&pb__member_contacts__descriptor, bytes, round->arena, (void **)&answer->page, &ignored) !=
		    CODE_OK)
		answer->page = NULL;
	answer->at_ms = clock_wall_ms();
	if (--round->n_asking == 0)
		wait_done(&round->done);
}

struct query {
	struct call *call;
	struct replica_facts *members;
	bool *silent; /* for each member */
	size_t n;
	bool only_counts;
	Pb__AgentContacts *out;
};

static enum code ask_all(const struct query *query, uint64_t from_key, struct round **out)
{
	OWN_STRUCT(round) round = xcalloc(1, sizeof *round + query->n * sizeof *round->answers);
	Pb__MemberContactsRequest request = PB__MEMBER_CONTACTS_REQUEST__INIT;
	struct call *call = query->call;

	request.from_key = from_key;
	request.only_connected = query->only_counts;
	round->arena = arena_new();
	round->replica = call->server->replica;
	round->deadline_ms = clock_sooner(call->deadline_ms, ASK_MS);
	round->refs = 1;
	round->n = query->n;
	pb_encode(&request, &round->body);
	for (size_t i = 0; i < query->n; i++) {
		struct answer *answer = &round->answers[i];

		*answer = (struct answer){ round, query->members[i].id, .at_ms = clock_wall_ms() };
		if (query->members[i].self) {
			answer->page = contact_page(&request, round->arena);
		} else if (!query->silent[i] &&
			   task_spawn(call->api->loop, "ask for agent contacts", ask_member, answer) != NULL) {
			round->refs++;
			round->n_asking++;
		}
	}
	if ((round->n_asking > 0 ? task_wait(&round->done, INT64_MAX) : task_sleep(0)) != CODE_OK)
		return err_set(call->err, CODE_CANCELLED, "context canceled");
	*out = TAKE(round);
	return CODE_OK;
}

static const Pb__MemberContact *peek(const struct answer *answer)
{
	return answer->page != NULL && answer->next < answer->page->n_contacts ? answer->page->contacts[answer->next]
									       : NULL;
}

/* The contact with the lowest key that is not merged yet, or NULL. */
static const Pb__MemberContact *first_unmerged(const struct round *round)
{
	const Pb__MemberContact *first = NULL;

	for (size_t i = 0; i < round->n; i++) {
		const Pb__MemberContact *contact = peek(&round->answers[i]);

		if (contact != NULL && (first == NULL || contact->key < first->key))
			first = contact;
	}
	return first;
}

/* Merges what the members know about one agent. The strings of *out are borrowed. */
static void merge_agent(const struct query *query, struct round *round, const Pb__MemberContact *agent,
			Pb__AgentContact *out)
{
	uint64_t last_sent = 0;
	int64_t last_sent_ms = INT64_MIN;

	out->id = agent->id;
	for (size_t i = 0; i < round->n; i++) {
		struct answer *answer = &round->answers[i];
		const Pb__MemberContact *seen = peek(answer);

		if (seen == NULL || seen->key != agent->key || strcmp(seen->id, agent->id) != 0)
			continue;
		answer->next++;
		out->connected = out->connected || seen->connected;
		if (answer->at_ms - seen->call_age_ms > out->last_call_ms) {
			out->last_call_ms = answer->at_ms - seen->call_age_ms;
			out->node = query->members[i].name;
			out->address = seen->address;
		}
		if (seen->received_sequence > out->bundle_sequence)
			out->bundle_sequence = seen->received_sequence;
		if (seen->sent_sequence != 0 && answer->at_ms - seen->sent_age_ms > last_sent_ms) {
			last_sent_ms = answer->at_ms - seen->sent_age_ms;
			last_sent = seen->sent_sequence;
		}
	}
	/* An agent replaces its bundle with the one that it fetched last, also with that of a lagging member. */
	if (last_sent < out->bundle_sequence)
		out->bundle_sequence = last_sent;
}

static void add_contact(const struct query *query, const Pb__AgentContact *contact)
{
	struct arena *arena = query->call->arena;
	Pb__AgentContact *copy = arena_memdup(arena, contact, sizeof *contact);
	Pb__AgentContacts *out = query->out;

	copy->id = arena_strdup(arena, contact->id);
	copy->address = arena_strdup(arena, contact->address);
	out->contacts = arena_grow(arena, out->contacts, out->n_contacts, sizeof *out->contacts);
	out->contacts[out->n_contacts++] = copy;
}

/* Adds the page that begins at out->next_page, and advances that field. */
static enum code add_page(const struct query *query)
{
	uint64_t from_key = query->out->next_page, end_key = 0;
	OWN_STRUCT(round) round = NULL;
	const Pb__MemberContact *agent;

	TRY(ask_all(query, from_key, &round));
	for (size_t i = 0; i < query->n; i++) {
		const Pb__MemberContacts *page = round->answers[i].page;

		query->silent[i] = page == NULL;
		if (page != NULL && page->next_key > from_key && (end_key == 0 || page->next_key < end_key))
			end_key = page->next_key;
	}
	while ((agent = first_unmerged(round)) != NULL && (end_key == 0 || agent->key < end_key)) {
		Pb__AgentContact merged = PB__AGENT_CONTACT__INIT;

		merge_agent(query, round, agent, &merged);
		query->out->connected += merged.connected;
		if (!query->only_counts)
			add_contact(query, &merged);
	}
	query->out->next_page = end_key;
	return CODE_OK;
}

static bool is_skipped(const Pb__AgentContactsRequest *request, const struct replica_facts *member)
{
	for (size_t i = 0; i < request->n_skip; i++)
		if (strcmp(request->skip[i], member->name) == 0)
			return true;
	return !member->up || (member->heard_ms != 0 && clock_mono_ms() - member->heard_ms > UNHEARD_MS);
}

enum code cluster_agent_contacts(struct call *call, const void *request, void *reply)
{
	const Pb__AgentContactsRequest *in = request;
	struct query query = { call, .only_counts = in->only_counts, .out = reply };
	Pb__AgentContacts *out = reply;

	query.n = replica_census(call->server->replica, call->arena, &query.members);
	query.silent = arena_alloc(call->arena, query.n * sizeof *query.silent);
	for (size_t i = 0; i < query.n; i++)
		query.silent[i] = is_skipped(in, &query.members[i]);
	out->next_page = in->only_counts ? 0 : in->page;
	do
		TRY(add_page(&query));
	while (in->only_counts && out->next_page != 0);
	out->now_ms = clock_wall_ms();
	out->silent = arena_alloc(call->arena, query.n * sizeof *out->silent);
	for (size_t i = 0; i < query.n; i++)
		if (query.silent[i])
			out->silent[out->n_silent++] = query.members[i].name;
	return CODE_OK;
}
