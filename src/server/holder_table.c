/* SPDX-License-Identifier: Apache-2.0 */
/* A hash table of holders, each with an array of rows. A million entries have two million valid SVIDs, so a row has no
 * texts and no index, and a search reads all rows. Every valid X509-SVID has a row. After its expiry, only the last use
 * of its entry is kept. */
#include "server/holder_table.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/owner.h"
#include "ca/serial.h"
#include "proto/holding_key.h"
#include "proto/pb.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

enum {
	BUCKET_BITS = 15,
	BUCKETS = 1 << BUCKET_BITS,
	LOCKS = 64,
	TABLE_BYTES = 92 << 20,
	ROWS_MAX = 25000, /* of one holder, so that an answer fits into a peer message */
	REPORT_BYTES = 512 << 10,
	PROBLEMS_MAX = 16, /* of one holder */
	TEXT_MAX = 400,
	PAGE_BYTES = 256 << 10,
	ENCODED_ROW_BYTES = 160,
	KEEP_S = 90 * 86400,
	OVERFLOW_S = 86400,
	PRUNED_BUCKETS = 512,
	FILTER_BITS = 18,
};

struct __attribute__((packed, aligned(4))) row {
	uint64_t key;
	uint8_t serial[SERIAL_LEN]; /* zeros: no X509-SVID */
	uint32_t expires_s, fetched_s;
	uint32_t lifetime_s : 21; /* saturates; 0: this member has not signed it */
	uint32_t workloads : 10;  /* saturates */
	uint32_t is_reported : 1; /* in the latest report */
};
enum { LIFETIME_MAX_S = (1 << 21) - 1, WORKLOADS_MAX = (1 << 10) - 1 };

struct problem {
	struct problem *next;
	uint64_t key;
	char text[TEXT_MAX];
};

struct holder {
	struct holder *next;
	struct row *rows; /* after the ID; separate blocks would leave holes in the heap when they grow */
	struct problem *problems;
	uint16_t n, capacity;
	bool has_reported, is_reporting;
	char id[];
};

static pthread_mutex_t locks[LOCKS] = { [0 ... LOCKS - 1] = PTHREAD_MUTEX_INITIALIZER };
static struct holder *buckets[BUCKETS];
static _Atomic int64_t table_bytes, overflowed_s;
static const uint8_t no_serial[SERIAL_LEN];

static size_t bucket_of(const char *id)
{
	return holding_hash(id) >> (64 - BUCKET_BITS);
}

static pthread_mutex_t *lock_bucket(size_t bucket)
{
	pthread_mutex_lock(&locks[bucket % LOCKS]);
	return &locks[bucket % LOCKS];
}

static void unlock(pthread_mutex_t **lock)
{
	pthread_mutex_unlock(*lock);
}
#define LOCKED(bucket) __attribute__((cleanup(unlock), unused)) pthread_mutex_t *held = lock_bucket(bucket)

static bool charge(int64_t bytes)
{
	if (bytes > 0 && table_bytes + bytes > fault_number("holders.table_bytes", TABLE_BYTES)) {
		overflowed_s = clock_wall_s();
		return false;
	}
	table_bytes += bytes;
	return true;
}

static int64_t holder_size(const char *id)
{
	return (int64_t)(sizeof(struct holder) + roundup(strlen(id) + 1, _Alignof(struct row)));
}

/* Returns the link to the holder. The link is NULL if there is none, or if the table is full. */
static struct holder **find(size_t bucket, const char *id, bool adds)
{
	struct holder **at = &buckets[bucket];

	while (*at != NULL && strcmp((*at)->id, id) != 0)
		at = &(*at)->next;
	if (*at == NULL && adds && charge(holder_size(id))) {
		*at = xcalloc(1, (size_t)holder_size(id));
		strcpy((*at)->id, id);
	}
	return at;
}

/* Returns the holder, which may have moved. Its capacity stays the same if the table is full. */
static struct holder *resize(struct holder **at, size_t capacity)
{
	size_t head = (size_t)holder_size((*at)->id);

	if (charge(((int64_t)capacity - (*at)->capacity) * (int64_t)sizeof(struct row))) {
		*at = xrealloc(*at, head + capacity * sizeof(struct row));
		(*at)->rows = (void *)((char *)*at + head);
		(*at)->capacity = (uint16_t)capacity;
	}
	return *at;
}

/* --- writing --- */

static int by_key_and_expiry(const void *left, const void *right)
{
	const struct row *a = left, *b = right;

	if (a->key != b->key)
		return a->key < b->key ? -1 : 1;
	return (a->expires_s > b->expires_s) - (a->expires_s < b->expires_s)
		       ?: memcmp(a->serial, b->serial, SERIAL_LEN);
}

/* Merges the rows of one SVID, and drops those that have expired. Returns the new number of rows. */
static size_t compact(struct row *rows, size_t n, int64_t keep_s)
{
	int64_t now_s = clock_wall_s();
	size_t kept = 0;

	if (n > 1)
		qsort(rows, n, sizeof *rows, by_key_and_expiry);
	for (size_t i = 0; i < n; i++) {
		struct row *row = &rows[i], *next = i + 1 < n && rows[i + 1].key == row->key ? row + 1 : NULL;
		bool is_same = next != NULL && memcmp(row->serial, next->serial, SERIAL_LEN) == 0;

		if (next != NULL && (is_same || row->expires_s <= now_s)) {
			next->fetched_s = MAX(next->fetched_s, row->fetched_s);
			next->workloads |= row->workloads;
			next->is_reported |= row->is_reported;
			next->lifetime_s = next->lifetime_s == 0 && is_same ? row->lifetime_s : next->lifetime_s;
		} else if (row->expires_s > now_s || row->is_reported || row->fetched_s + keep_s > now_s) {
			rows[kept++] = *row;
		}
	}
	return kept;
}

static void add_row(struct holder **at, const struct row *row)
{
	struct holder *holder = *at;

	if (holder->n == holder->capacity) {
		holder->n = (uint16_t)compact(holder->rows, holder->n, KEEP_S);
		if (holder->n > ROWS_MAX) { /* the agent requests far more SVIDs than it can use */
			overflowed_s = clock_wall_s();
			holder->n = ROWS_MAX / 2;
		}
		/* The spare rows limit how often the array is sorted. */
		if (holder->capacity <= holder->n + holder->n / 16)
			holder = resize(at, holder->n + 2u + (holder->n < 32 ? 0 : holder->n / 8u));
	}
	if (holder->n < holder->capacity)
		holder->rows[holder->n++] = *row;
}

static void make_printable(char *text)
{
	for (; *text != '\0'; text++)
		if (*text < ' ' || *text > '~' || *text == '`')
			*text = '?';
}

void holders_note_signed(const struct issuance_note *note)
{
	int64_t now_s = clock_wall_s();
	struct row row = { holding_key(note->spiffe_id, note->entry_id ?: ""), .expires_s = (uint32_t)note->expires_s };
	const char *id = note->holder;
	OWN_BUF text = { 0 };

	row.lifetime_s = (uint32_t)MAX(MIN(note->expires_s - now_s, LIFETIME_MAX_S), 1) & LIFETIME_MAX_S;
	if (note->certificate.len > 0)
		serial_of_certificate(note->certificate, row.serial);
	if (note->via != NULL || note->certificate.len == 0) /* agents request only X509-SVIDs in advance */
		row.fetched_s = (uint32_t)now_s;
	if (note->via != NULL) {
		buf_printf(&text, "%s %s %.*s", note->via, note->spiffe_id, TEXT_MAX, note->holder);
		id = buf_text(&text);
		make_printable((char *)text.data);
	}

	size_t bucket = bucket_of(id);
	LOCKED(bucket);
	struct holder **at = find(bucket, id, true);

	if (*at != NULL)
		add_row(at, &row);
}

static void clear_report(struct holder *holder)
{
	for (size_t i = 0; i < holder->n; i++)
		holder->rows[i].workloads = holder->rows[i].is_reported = 0;
	for (struct problem *problem; (problem = holder->problems) != NULL; free(problem)) {
		holder->problems = problem->next;
		charge(-(int64_t)sizeof *problem);
	}
}

static void add_problem(struct holder *holder, const Pb__Holding *holding)
{
	struct problem problem = { holder->problems, holding->key };

	snprintf(problem.text, sizeof problem.text, "%s", holding->problem);
	make_printable(problem.text);
	if (charge(sizeof problem))
		holder->problems = xmemdup(&problem, sizeof problem);
}

static void merge_report(struct holder **at, const Pb__AgentHoldings *report, struct arena *arena)
{
	struct holder *holder = *at;
	struct row *rows = arena_zalloc(arena, (holder->n + report->n_holdings) * sizeof *rows);
	int64_t now_s = clock_wall_s();
	size_t n = 0, problems = 0;

	clear_report(holder);
	for (; n < holder->n; n++)
		rows[n] = holder->rows[n];
	for (size_t i = 0; i < report->n_holdings; i++, n++) {
		const Pb__Holding *in = report->holdings[i];

		rows[n] = (struct row){ in->key, .expires_s = in->expires_at, .is_reported = true };
		rows[n].workloads = MIN(in->workloads, WORKLOADS_MAX) & WORKLOADS_MAX;
		if (in->fetched_at != 0)
			rows[n].fetched_s = (uint32_t)(now_s - MIN(MAX(report->now - in->fetched_at, 0), KEEP_S));
		if (in->serial.len == SERIAL_LEN)
			memcpy(rows[n].serial, in->serial.data, SERIAL_LEN);
		if (in->problem[0] != '\0' && problems++ < PROBLEMS_MAX)
			add_problem(holder, in);
	}
	n = compact(rows, n, KEEP_S);
	if (n <= ROWS_MAX && n > holder->capacity)
		holder = resize(at, n);
	holder->is_reporting = n <= holder->capacity;
	holder->has_reported = holder->is_reporting;
	if (!holder->is_reporting)
		return;
	for (holder->n = 0; holder->n < n; holder->n++)
		holder->rows[holder->n] = rows[holder->n];
}

void holders_take_report(const char *agent_id, struct span holdings)
{
	OWN_STRUCT(arena) arena = arena_new();
	size_t bucket = bucket_of(agent_id);
	Pb__AgentHoldings *report;

	if (holdings.len > REPORT_BYTES ||
	    pb_parse_within(&pb__agent_holdings__descriptor, holdings, arena, (size_t)8 * REPORT_BYTES,
			    (void **)&report, &(struct err){ 0 }) != CODE_OK ||
	    report->n_holdings > HOLDINGS_REPORTED_MAX || report->now < 0)
		return;

	LOCKED(bucket);
	struct holder **at = find(bucket, agent_id, true);

	if (*at != NULL)
		merge_report(at, report, arena);
}

void holders_note_disconnect(const char *agent_id)
{
	size_t bucket = bucket_of(agent_id);
	LOCKED(bucket);
	struct holder *holder = *find(bucket, agent_id, false);

	if (holder == NULL)
		return;
	holder->is_reporting = false;
	for (size_t i = 0; i < holder->n; i++) /* the agent has not reported the renewals that it has delivered */
		if (holder->rows[i].workloads > 0)
			holder->rows[i].fetched_s = (uint32_t)clock_wall_s();
	clear_report(holder);
}

static bool has_overflowed(void)
{
	return clock_wall_s() - overflowed_s < OVERFLOW_S;
}

void holders_prune(void)
{
	static atomic_uint next;

	for (int i = 0; i < PRUNED_BUCKETS; i++) {
		size_t bucket = next++ % BUCKETS;
		LOCKED(bucket);

		for (struct holder **at = &buckets[bucket], *holder; (holder = *at) != NULL;) {
			holder->n = (uint16_t)compact(holder->rows, holder->n, has_overflowed() ? 0 : KEEP_S);
			if (holder->n == 0 || holder->capacity > 2 * holder->n + 2)
				holder = resize(at, holder->n);
			if (holder->n > 0 || holder->is_reporting) {
				at = &holder->next;
				continue;
			}
			*at = holder->next;
			clear_report(holder);
			charge(-holder_size(holder->id));
			free(holder);
		}
	}
}

/* --- searching --- */

struct search {
	const Pb__MemberHoldersRequest *request;
	uint8_t *filter; /* a bit for the upper bits of each wanted key */
	Pb__MemberHolders *out;
	size_t bytes;
	int64_t now_s;
	struct arena *arena;
};

/* Returns the key's place in the request, or NULL. */
static const uint64_t *find_key(const struct search *s, uint64_t key)
{
	size_t bit = key >> (64 - FILTER_BITS);

	if ((s->filter[bit / 8] >> bit % 8 & 1) == 0)
		return NULL;
	key &= s->request->key_mask;
	return bsearch(&key, s->request->keys, s->request->n_keys, sizeof key, holding_key_compare);
}

static const char *problem_of(struct search *s, const struct holder *holder, uint64_t key)
{
	for (const struct problem *problem = holder->problems; problem != NULL; problem = problem->next)
		if (problem->key == key) {
			s->bytes += TEXT_MAX + strlen(holder->id);
			return s->bytes < (size_t)2 * PAGE_BYTES ? arena_strdup(s->arena, problem->text) : "?";
		}
	return "";
}

static void add_to_sum(struct search *s, const struct holder *holder, const struct row *row, Pb__KeySum *sum)
{
	sum->workloads += row->workloads;
	sum->fetched_at = MAX(sum->fetched_at, row->fetched_s);
	sum->is_watched |= holder->is_reporting;
	sum->is_opaque |= !holder->has_reported && holder_is_agent(holder->id) && row->expires_s > s->now_s;
	if (sum->problem[0] == '\0' && (sum->problem = problem_of(s, holder, row->key))[0] != '\0')
		sum->problem_agent = arena_strdup(s->arena, holder->id);
}

static Pb__Holding *describe_row(struct search *s, const struct holder *holder, const struct row *row)
{
	Pb__Holding *out = pb_new(&pb__holding__descriptor, s->arena);

	out->key = row->key;
	if (memcmp(row->serial, no_serial, SERIAL_LEN) != 0)
		out->serial = (ProtobufCBinaryData){ SERIAL_LEN, arena_memdup(s->arena, row->serial, SERIAL_LEN) };
	out->expires_at = row->expires_s;
	out->fetched_at = row->fetched_s;
	out->signed_at = row->lifetime_s != 0 ? (uint32_t)MIN(row->expires_s - row->lifetime_s, s->now_s) : 0;
	out->workloads = row->workloads;
	out->problem = problem_of(s, holder, row->key);
	s->bytes += ENCODED_ROW_BYTES + strlen(holder->id);
	return out;
}

static void search_holder(struct search *s, const struct holder *holder, size_t bucket)
{
	const Pb__MemberHoldersRequest *request = s->request;
	Pb__MemberHolder out = PB__MEMBER_HOLDER__INIT;

	for (size_t i = 0; i < holder->n; i++) {
		const struct row *row = &holder->rows[i];
		const uint64_t *key = find_key(s, row->key);

		if (request->sums && key != NULL)
			add_to_sum(s, holder, row, s->out->sums[key - request->keys]);
		if (!request->sums && (key != NULL || request->n_keys == 0) &&
		    (row->expires_s > s->now_s || row->is_reported) &&
		    (request->serial.len != SERIAL_LEN || memcmp(request->serial.data, row->serial, SERIAL_LEN) == 0))
			ARENA_PUSH(s->arena, out.holdings, out.n_holdings, describe_row(s, holder, row));
	}
	if (out.n_holdings == 0)
		return;
	out.id = arena_strdup(s->arena, holder->id);
	out.bucket = (uint32_t)bucket;
	out.is_reporting = holder->is_reporting;
	ARENA_PUSH(s->arena, s->out->holders, s->out->n_holders, arena_memdup(s->arena, &out, sizeof out));
}

static void search_bucket(struct search *s, size_t bucket)
{
	LOCKED(bucket);

	for (const struct holder *holder = buckets[bucket]; holder != NULL; holder = holder->next)
		if (s->request->id[0] == '\0' || strcmp(s->request->id, holder->id) == 0)
			search_holder(s, holder, bucket);
}

static bool is_reporting(const char *id)
{
	size_t bucket = bucket_of(id);
	LOCKED(bucket);
	const struct holder *holder = *find(bucket, id, false);

	return holder != NULL && holder->is_reporting;
}

Pb__MemberHolders *holders_search(const Pb__MemberHoldersRequest *request, struct arena *arena)
{
	Pb__MemberHolders *out = pb_new(&pb__member_holders__descriptor, arena);
	struct search s = { request, arena_zalloc(arena, 1 << (FILTER_BITS - 3)), out, 0, clock_wall_s(), arena };
	size_t page_bytes = (size_t)fault_number("holders.page_bytes", PAGE_BYTES);
	size_t first = request->id[0] != '\0' ? bucket_of(request->id) : 0;
	size_t end = request->id[0] != '\0' ? first + 1 : BUCKETS;

	for (size_t i = 0; i < request->n_keys; i++) {
		size_t bit = request->keys[i] >> (64 - FILTER_BITS);

		s.filter[bit / 8] |= (uint8_t)(1u << bit % 8);
		if (request->sums)
			ARENA_PUSH(arena, out->sums, out->n_sums, pb_new(&pb__key_sum__descriptor, arena));
	}
	for (size_t i = 0; i < request->n_agents; i++)
		ARENA_PUSH(arena, out->reporting, out->n_reporting, is_reporting(request->agents[i]));
	for (size_t bucket = MAX(request->from_bucket, first); bucket < end && out->next_bucket == 0; bucket++) {
		search_bucket(&s, bucket);
		if (!request->sums && s.bytes >= page_bytes)
			out->next_bucket = (uint32_t)bucket + 1;
		if (bucket % 256 == 0 && task_slice_is_over())
			task_yield_slice();
	}
	out->overflowed = has_overflowed();
	return out;
}
