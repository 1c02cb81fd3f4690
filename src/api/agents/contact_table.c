/* SPDX-License-Identifier: Apache-2.0 */
/* A hash table of agents that is also sorted by the hash, so that all members list their agents in the same order.
 *
 * The lock is taken when a connection opens or closes, for a sync or long poll, and for one page at a time. A record
 * with a connection is never freed. The others are dropped after a week, or oldest first when the table is full. */
#include "api/agents/contact_table.h"

#include "api/agents/agent_problems.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/ip_port.h"
#include "base/list.h"
#include "base/sum.h"
#include "proto/pb.h"
#include "raft/link/link.h"
#include "server/holder_table.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

enum {
	BUCKET_BITS = 14,
	TABLE_BYTES = 64 << 20, /* 200,000 agents with IDs of 100 bytes, and as much for their servers */
	SERVERS_BYTES = 1300,
	FACTS_BYTES = 512,
	REFUSALS_BYTES = 32 << 10,
	ALL_REFUSALS_BYTES = 32 << 20,
	KEEP_MS = 7 * 24 * 3600 * 1000,
	PAGE_BYTES = 256 << 10,
	ROW_BYTES = 192, /* of an encoded contact, without its ID and its servers */
	KEY_BYTES = 32,  /* what a record counts as with only_connected; this limits the time under the lock */
};

struct record {
	struct contact contact;
	struct record *next; /* in its bucket, by ascending key */
	struct link idle;    /* in `disconnected`, if it has no connection */
	uint64_t key;
	unsigned n_connections;
	char *servers; /* NULL: unknown */
	struct span facts, refusals;
	struct agent_problems *problems;
	int64_t report_ms;
	char address[IP_PORT_TEXT];
	char id[];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct record *buckets[1 << BUCKET_BITS];
static struct link disconnected = { &disconnected, &disconnected }; /* the oldest first */
static size_t table_bytes, refusals_bytes;

/* This function is part of the peer protocol. The multiplication spreads the last bytes of the ID to the top bits. */
uint64_t contact_key(const char *id)
{
	return sum_add(0, id, strlen(id)) * UINT64_C(0x9e3779b97f4a7c15);
}

static size_t bucket_of(uint64_t key)
{
	return key >> (64 - BUCKET_BITS);
}

static size_t servers_size(const struct record *record)
{
	return record->servers != NULL ? strlen(record->servers) : 0;
}

static size_t record_size(const char *id)
{
	return sizeof(struct record) + strlen(id) + 1;
}

/* Returns the link to the agent's record, or the place to insert it. */
static struct record **find(uint64_t key, const char *id)
{
	struct record **at = &buckets[bucket_of(key)];

	while (*at != NULL && ((*at)->key < key || ((*at)->key == key && strcmp((*at)->id, id) != 0)))
		at = &(*at)->next;
	return at;
}

static void replace_bytes(struct span *stored, struct span bytes, size_t *total)
{
	*total += bytes.len - stored->len;
	free((void *)stored->data);
	*stored = (struct span){ bytes.len > 0 ? memcpy(xmalloc(bytes.len), bytes.data, bytes.len) : NULL, bytes.len };
}

static void drop_old_records(int64_t now_ms)
{
	size_t max = (size_t)fault_number("contacts.table_bytes", TABLE_BYTES);

	/* A few at a time, so that no connection waits for many. */
	for (int n = 0; n < 32 && !list_empty(&disconnected); n++) {
		struct record *oldest = LIST_ITEM(disconnected.next, struct record, idle);

		if (table_bytes <= max && now_ms - oldest->contact.call_ms < KEEP_MS)
			return;
		*find(oldest->key, oldest->id) = oldest->next;
		list_remove(&oldest->idle);
		table_bytes -= record_size(oldest->id) + servers_size(oldest);
		replace_bytes(&oldest->facts, (struct span){ 0 }, &table_bytes);
		free(oldest->servers);
		free(oldest);
	}
}

struct contact *contact_connect(const char *id, const char *ip)
{
	int64_t now_ms = clock_mono_ms();
	uint64_t key = contact_key(id);
	struct record **at, *record;

	pthread_mutex_lock(&lock);
	at = find(key, id);
	record = *at;
	if (record == NULL || record->key != key) {
		record = xcalloc(1, record_size(id));
		record->next = *at;
		record->key = key;
		list_init(&record->idle);
		strcpy(record->id, id);
		*at = record;
		table_bytes += record_size(id);
	}
	list_remove(&record->idle);
	record->n_connections++;
	record->contact.call_ms = now_ms;
	snprintf(record->address, sizeof record->address, "%s", ip);
	drop_old_records(now_ms);
	pthread_mutex_unlock(&lock);
	return &record->contact;
}

static bool is_plain_text(const char *text)
{
	size_t len = 0;

	while (text[len] > ' ' && text[len] < 0x7f)
		len++;
	return text[len] == '\0' && len <= SERVERS_BYTES;
}

void contact_set_servers(struct contact *contact, const char *servers, bool is_complete)
{
	struct record *record = LIST_ITEM(contact, struct record, contact);

	if (servers == NULL || !is_plain_text(servers))
		return;
	pthread_mutex_lock(&lock);
	if (is_complete || record->servers == NULL || strstr(record->servers, servers) == NULL) {
		table_bytes += strlen(servers) - servers_size(record);
		free(record->servers);
		record->servers = xstrdup(servers);
	}
	pthread_mutex_unlock(&lock);
}

void contact_set_report(struct contact *contact, struct span facts, struct span refusals, struct span problems)
{
	struct record *record = LIST_ITEM(contact, struct record, contact);

	if (facts.len > FACTS_BYTES)
		facts.len = 0;
	pthread_mutex_lock(&lock);
	if (refusals.len > REFUSALS_BYTES || refusals_bytes - record->refusals.len + refusals.len > ALL_REFUSALS_BYTES)
		refusals.len = 0;
	replace_bytes(&record->facts, facts, &table_bytes);
	replace_bytes(&record->refusals, refusals, &refusals_bytes);
	agent_problems_set(&record->problems, record->id, problems);
	record->report_ms = clock_mono_ms();
	pthread_mutex_unlock(&lock);
}

bool contact_drop_problems(const char *id)
{
	uint64_t key = contact_key(id);
	struct record *record;
	bool has_problems;

	pthread_mutex_lock(&lock);
	record = *find(key, id);
	has_problems = record != NULL && record->key == key && record->problems != NULL;
	if (has_problems)
		agent_problems_set(&record->problems, record->id, (struct span){ 0 });
	pthread_mutex_unlock(&lock);
	return has_problems;
}

void contact_disconnect(struct contact *contact)
{
	struct record *record = LIST_ITEM(contact, struct record, contact);

	pthread_mutex_lock(&lock);
	if (--record->n_connections == 0) {
		list_push(&disconnected, &record->idle);
		holders_note_disconnect(record->id);
		replace_bytes(&record->refusals, (struct span){ 0 }, &refusals_bytes);
		agent_problems_set(&record->problems, record->id, (struct span){ 0 });
	}
	pthread_mutex_unlock(&lock);
}

static void add_key(Pb__MemberContacts *page, const struct record *record, struct arena *arena)
{
	ARENA_PUSH(arena, page->connected_keys, page->n_connected_keys, record->key);
}

static ProtobufCBinaryData copy_bytes(struct span bytes, struct arena *arena)
{
	return (ProtobufCBinaryData){ bytes.len, bytes.len > 0 ? arena_memdup(arena, bytes.data, bytes.len) : NULL };
}

/* Returns how many bytes of the page the record counts as. */
static size_t add_record(const Pb__MemberContactsRequest *request, Pb__MemberContacts *page,
			 const struct record *record, int64_t now_ms, struct arena *arena)
{
	Pb__MemberContact *out;

	if (request->only_connected && record->n_connections > 0)
		add_key(page, record, arena);
	if (request->only_connected || (request->only_refusing && record->refusals.len == 0))
		return KEY_BYTES;
	page->contacts = arena_grow(arena, page->contacts, page->n_contacts, sizeof *page->contacts);
	out = page->contacts[page->n_contacts++] = pb_new(&pb__member_contact__descriptor, arena);
	out->key = record->key;
	out->connected = record->n_connections > 0;
	out->id = arena_strdup(arena, record->id);
	out->address = arena_strdup(arena, record->address);
	out->servers = arena_strdup(arena, record->servers ?: "");
	out->call_age_ms = now_ms - record->contact.call_ms;
	out->received_sequence = record->contact.received_sequence;
	out->sent_sequence = record->contact.sent_sequence;
	out->sent_age_ms = now_ms - record->contact.sent_ms;
	out->facts = copy_bytes(record->facts, arena);
	out->report_age_ms = now_ms - record->report_ms;
	if (request->only_first_key || request->only_refusing)
		out->refusals = copy_bytes(record->refusals, arena);
	return ROW_BYTES + strlen(record->id) + 2 * servers_size(record) + out->facts.len + out->refusals.len;
}

Pb__MemberContacts *contact_page(const Pb__MemberContactsRequest *request, struct arena *arena)
{
	Pb__MemberContacts *page = pb_new(&pb__member_contacts__descriptor, arena);
	int64_t left = fault_number("contacts.page_bytes", PAGE_BYTES), now_ms = clock_mono_ms();

	pthread_mutex_lock(&lock);
	for (size_t i = bucket_of(request->from_key); i < 1 << BUCKET_BITS && page->next_key == 0; i++)
		for (const struct record *record = buckets[i]; record != NULL; record = record->next) {
			if (record->key < request->from_key)
				continue;
			if ((left <= 0 || request->only_first_key) && record->key > request->from_key) {
				page->next_key = record->key;
				break;
			}
			left -= (int64_t)add_record(request, page, record, now_ms, arena);
		}
	pthread_mutex_unlock(&lock);
	return page;
}

/* On the Raft loop, which a page occupies for about a millisecond. */
void contact_answer_member(void *ctx __attribute__((unused)), struct link_request *request)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__MemberContactsRequest *in;
	OWN_BUF answer = { 0 };
	struct err err = { 0 };
	enum code rc = pb_parse(&pb__member_contacts_request__descriptor, request->body, arena, (void **)&in, &err);

	if (rc == CODE_OK)
		pb_encode(contact_page(in, arena), &answer);
	link_answer(request, rc, buf_span(&answer), &err);
}
