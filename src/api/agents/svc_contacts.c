/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.AgentContacts: asks all members at once for a page of their contacts, and merges the pages.
 *
 * Every member lists its contacts in the order of their keys. A merged page stops at the lowest key that any member's
 * page omits, so it has everything that the members know about each of its agents. */
#include "api/agents/svc_contacts.h"

#include "api/agents/contact_table.h"
#include "api/call/ask_members.h"
#include "api/handlers/svc.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/owner.h"
#include "proto/agent_contacts.h"
#include "proto/pb.h"
#include "server/server.h"
#include "store/role.h"

#include <string.h>

enum {
	ASK_MS = 1500,
	SERVERS_MAX = 64,   /* of one agent */
	REPORT_GROWTH = 12, /* a decoded report may take so many times its encoded size */
	UNHEARD_MS = 2000,  /* members report four times a second, so such a member is not worth a wait */
};

/* One page of every member. */
struct round {
	size_t n;
	struct answer {
		const Pb__MemberContacts *page; /* NULL: the member is silent */
		int64_t at_ms;                  /* clock_wall_ms */
		size_t next, n_counted;         /* the first contact that is not merged yet, and the first such key */
	} *answers;
};

struct query {
	struct call *call;
	struct replica_member *members;
	bool *silent; /* for each member */
	size_t n;
	bool only_counts, only_refusing;
	const char *id; /* "": all agents */
	Pb__AgentContacts *out;
	struct buf *keys; /* receives the keys that are counted; may be NULL */
};

static enum code ask_all(const struct query *query, uint64_t from_key, struct arena *arena, struct round *out)
{
	Pb__MemberContactsRequest request = PB__MEMBER_CONTACTS_REQUEST__INIT;
	const struct member_request question = { REPLICA_CONTACTS, &request, &pb__member_contacts__descriptor,
						 .deadline_ms = clock_sooner(query->call->deadline_ms, ASK_MS) };
	struct member_answer *answers = arena_zalloc(arena, query->n * sizeof *answers);

	request.from_key = from_key;
	request.only_first_key = query->id[0] != '\0';
	request.only_refusing = query->only_refusing;
	request.only_connected = query->only_counts && roles_see_all(query->call->caller->roles); /* omits the IDs */
	for (size_t i = 0; i < query->n; i++) {
		if (query->members[i].self) {
			answers[i].at_ms = clock_wall_ms();
			answers[i].reply = contact_page(&request, arena);
		} else if (!query->silent[i]) {
			answers[i].member = query->members[i].id;
		}
	}
	TRY(ask_members(query->call, &question, answers, query->n, arena));
	*out = (struct round){ query->n, arena_alloc(arena, query->n * sizeof *out->answers) };
	for (size_t i = 0; i < query->n; i++)
		out->answers[i] = (struct answer){ answers[i].reply, answers[i].at_ms };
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

static void add_servers(Pb__AgentContact *out, const char *list, struct arena *arena)
{
	char *rest = arena_strdup(arena, list);

	for (const char *address; out->n_servers < SERVERS_MAX && (address = strtok_r(rest, ",", &rest)) != NULL;) {
		if (strings_have(&(struct strings){ out->servers, out->n_servers }, address))
			continue;
		ARENA_PUSH(arena, out->servers, out->n_servers, address);
	}
}

/* Returns NULL for an empty or invalid message. */
static void *parse_report(const ProtobufCMessageDescriptor *type, ProtobufCBinaryData bytes, struct arena *arena)
{
	size_t max = REPORT_GROWTH * bytes.len + 1024;
	struct err ignored;
	void *out;

	return bytes.len > 0 && pb_parse_within(type, pb_span(bytes), arena, max, &out, &ignored) == CODE_OK ? out
													     : NULL;
}

static void add_report(Pb__AgentContact *out, const Pb__MemberContact *seen, struct arena *arena)
{
	const Pb__Refusals *list = parse_report(&pb__refusals__descriptor, seen->refusals, arena);

	out->facts = parse_report(&pb__agent_facts__descriptor, seen->facts, arena);
	if (out->facts == NULL)
		return;
	if (!seen->connected)
		out->facts->refused = 0;
	if (list == NULL)
		return;
	out->refusals = list->refusals;
	out->n_refusals = list->n_refusals;
	for (size_t i = 0; i < list->n_refusals; i++)
		list->refusals[i]->age_s += (uint32_t)(seen->report_age_ms / 1000);
}

/* Merges what the members know about one agent. The ID and the address of *out are borrowed. */
static void merge_agent(const struct query *query, struct round *round, const Pb__MemberContact *agent,
			Pb__AgentContact *out)
{
	const Pb__MemberContact *latest = agent;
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
		if (!query->only_counts)
			add_servers(out, seen->servers, query->call->arena);
		if (answer->at_ms - seen->call_age_ms > out->last_call_ms) {
			out->last_call_ms = answer->at_ms - seen->call_age_ms;
			out->node = query->members[i].name;
			out->address = seen->address;
			latest = seen;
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
	if (!query->only_counts)
		add_report(out, latest, query->call->arena);
}

static const uint64_t *peek_key(const struct answer *answer)
{
	const Pb__MemberContacts *page = answer->page;

	return page != NULL && answer->n_counted < page->n_connected_keys ? &page->connected_keys[answer->n_counted]
									  : NULL;
}

/* Counts the different keys below `end_key` (0: all). An agent can be connected to several members. */
static uint64_t count_keys(struct round *round, uint64_t end_key, struct buf *keys)
{
	for (uint64_t n = 0;; n++) {
		const uint64_t *first = NULL, *key;

		for (size_t i = 0; i < round->n; i++)
			if ((key = peek_key(&round->answers[i])) != NULL && (first == NULL || *key < *first))
				first = key;
		if (first == NULL || (end_key != 0 && *first >= end_key))
			return n;
		if (keys != NULL)
			buf_append(keys, first, sizeof *first);
		for (size_t i = 0; i < round->n; i++)
			if ((key = peek_key(&round->answers[i])) != NULL && *key == *first)
				round->answers[i].n_counted++;
	}
}

static void add_contact(const struct query *query, const Pb__AgentContact *contact)
{
	struct arena *arena = query->call->arena;
	Pb__AgentContact *copy = arena_memdup(arena, contact, sizeof *contact);
	Pb__AgentContacts *out = query->out;

	copy->id = arena_strdup(arena, contact->id);
	copy->address = arena_strdup(arena, contact->address);
	ARENA_PUSH(arena, out->contacts, out->n_contacts, copy);
}

/* Members filter by key, and two IDs can have the same key. */
static bool is_wanted(const struct query *query, const Pb__AgentContact *contact)
{
	return (query->id[0] == '\0' || strcmp(query->id, contact->id) == 0) &&
	       roles_see(query->call->caller->roles, PERMIT_AGENTS_READ, contact->id);
}

/* Adds the page that begins at out->next_page, and advances that field. */
static enum code add_page(const struct query *query)
{
	uint64_t from_key = query->out->next_page, end_key = 0;
	OWN_STRUCT(arena) arena = arena_new(); /* one for each page, because a count reads all pages in one call */
	const Pb__MemberContact *agent;
	struct round round;

	TRY(ask_all(query, from_key, arena, &round));
	for (size_t i = 0; i < query->n; i++) {
		const Pb__MemberContacts *page = round.answers[i].page;

		query->silent[i] = page == NULL;
		if (page != NULL && page->next_key > from_key && (end_key == 0 || page->next_key < end_key))
			end_key = page->next_key;
	}
	query->out->connected += count_keys(&round, end_key, query->keys);
	while ((agent = first_unmerged(&round)) != NULL && (end_key == 0 || agent->key < end_key)) {
		Pb__AgentContact merged = PB__AGENT_CONTACT__INIT;

		merge_agent(query, &round, agent, &merged);
		if (!is_wanted(query, &merged))
			continue;
		query->out->connected += merged.connected;
		if (!query->only_counts)
			add_contact(query, &merged);
	}
	query->out->next_page = query->id[0] == '\0' ? end_key : 0;
	return CODE_OK;
}

static bool is_skipped(const Pb__AgentContactsRequest *request, const struct replica_member *member)
{
	if (strings_have(&(struct strings){ request->skip, request->n_skip }, member->name))
		return true;
	return !member->up || (member->heard_ms != 0 && clock_mono_ms() - member->heard_ms > UNHEARD_MS);
}

/* `keys` may be NULL. Otherwise each member that is up must answer. */
static enum code collect(struct call *call, const Pb__AgentContactsRequest *in, Pb__AgentContacts *out,
			 struct buf *keys)
{
	struct query query = { call,
			       .only_counts = in->only_counts,
			       .only_refusing = in->only_refusing,
			       .id = in->id,
			       .out = out,
			       .keys = keys };

	query.n = replica_members(call->server->replica, call->arena, &query.members);
	query.silent = arena_alloc(call->arena, query.n * sizeof *query.silent);
	for (size_t i = 0; i < query.n; i++)
		query.silent[i] = is_skipped(in, &query.members[i]);
	out->next_page = in->id[0] != '\0' ? contact_key(in->id) : in->only_counts ? 0 : in->page;
	do
		TRY(add_page(&query));
	while (in->only_counts && out->next_page != 0);
	out->now_ms = clock_wall_ms();
	out->silent = arena_alloc(call->arena, query.n * sizeof *out->silent);
	for (size_t i = 0; i < query.n; i++) {
		if (query.silent[i] && keys != NULL && !is_skipped(in, &query.members[i]))
			return err_set(call->err, CODE_UNAVAILABLE, "%s did not report its agents",
				       query.members[i].name);
		if (query.silent[i])
			out->silent[out->n_silent++] = query.members[i].name;
	}
	return CODE_OK;
}

/* Unlike GetAgent, this call logs no ID, so the ID may contain an unused join token. */
static enum code find_record(struct call *call, const char *id, int64_t *return_until_s)
{
	OWN_STRUCT(view) view = NULL;
	struct agent_record record;
	enum code rc;

	if (!roles_see(call->caller->roles, PERMIT_AGENTS_READ, id))
		return CODE_NOT_FOUND;
	TRY(call_view(call, &view));
	do
		rc = view_agent(view, id, call->arena, &record, NULL);
	while (rc == CODE_NOT_FOUND && call_look_again(call, &view, &rc));
	if (rc == CODE_OK)
		*return_until_s = agent_return_until(&record, call->server->config->max_absence_s);
	return rc;
}

enum code cluster_agent_contacts(struct call *call, const void *request, void *reply)
{
	const Pb__AgentContactsRequest *in = request;
	Pb__AgentContacts *out = reply;
	enum code rc = in->id[0] != '\0' ? find_record(call, in->id, &out->return_until_s) : CODE_UNKNOWN;

	out->max_absence_s = call->server->config->max_absence_s;
	out->has_record = rc == CODE_OK;
	out->lacks_record = rc == CODE_NOT_FOUND;
	return collect(call, in, out, NULL);
}

enum code contacts_read(struct call *call, const Pb__AgentContactsRequest *filter, Pb__AgentContacts **out)
{
	Pb__AgentContacts *all = *out = pb_new(&pb__agent_contacts__descriptor, call->arena);
	Pb__AgentContactsRequest request = *filter;

	do {
		all->n_silent = 0;
		TRY(collect(call, &request, all, NULL));
		request.page = all->next_page;
		request.skip = all->silent;
		request.n_skip = all->n_silent;
		task_yield_slice();
	} while (request.page != 0);
	agent_contacts_sort(all);
	return CODE_OK;
}

enum code contacts_connected_keys(struct call *call, struct buf *keys)
{
	Pb__AgentContactsRequest request = PB__AGENT_CONTACTS_REQUEST__INIT;
	Pb__AgentContacts counts = PB__AGENT_CONTACTS__INIT;

	request.only_counts = true;
	return collect(call, &request, &counts, keys);
}
