/* SPDX-License-Identifier: Apache-2.0 */
/* A hash table of holders. It follows three rules (docs/design/holders.md):
 *
 * 1. A report counts only for the agent's own entries, and replaces its previous report.
 * 2. What this member has signed is kept apart from reports, with a limit for each holder.
 * 3. A row lasts as long as its SVID. Only the last use of each entry lasts longer.
 *
 * A million entries have two million valid SVIDs, so a row has no texts and no index. A search visits all holders, and
 * skips the rows of those whose summary lacks the wanted keys. */
#include "server/holder_table.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/invariant.h"
#include "base/owner.h"
#include "base/rand.h"
#include "ca/serial.h"
#include "proto/holding_key.h"
#include "proto/pb.h"

#include <pthread.h>
#include <stdlib.h>
#include <sys/param.h>

enum {
	BUCKET_BITS = 15,
	BUCKETS = 1 << BUCKET_BITS,
	LOCKS = 64,
	SIGNED_MAX = 25000, /* rows of one holder, so that an answer fits into a peer message */
	REPORT_BYTES = 512 << 10,
	TEXT_MAX = 400,
	PROBLEM_BYTES = 16 * TEXT_MAX, /* of one holder */
	PAGE_BYTES = 256 << 10,
	ENCODED_ROW_BYTES = 160,
	LAST_USE_S = 90 * 86400,
	USES_IN_A_BUCKET = 64,
	OVERFLOW_S = 86400,
	PRUNED_BUCKETS = 512,
	FILTER_BITS = 18,
	SUMMARY_WORDS = 4,
	FEW_ROWS = 32,
};

struct __attribute__((packed, aligned(4))) row {
	uint64_t key;
	uint8_t serial[SERIAL_LEN]; /* zeros: a JWT-SVID, or no SVID */
	uint32_t expires_s;
	uint32_t at_s;      /* in signed_rows, when it was signed; otherwise, when a workload last fetched it */
	uint16_t workloads; /* only in a report */
	uint16_t problem;   /* only in a report: an offset in the holder's problems; 0: none */
};

struct rows {
	struct row *items;
	uint32_t n;
	uint32_t first_expiry_s; /* no row expires earlier */
};

/* A bit for the top byte of each key in a set. That byte depends only on the SPIFFE ID. */
struct summary {
	uint64_t words[SUMMARY_WORDS];
};

struct holder {
	struct holder *next;
	struct summary keys;     /* of all rows, and of those that were removed since the last pruning */
	struct rows signed_rows; /* sorted by compare_signed */
	struct rows report;      /* sorted by compare_keys, with at most one row for each entry */
	char *problems;          /* texts, each with its terminator; the first one is empty */
	uint32_t problem_bytes;
	uint32_t full_until_s; /* when the last SVID expires that had no room in signed_rows */
	uint64_t order_cutoff; /* of the last report */
	bool has_reported, is_reporting;
	char id[];
};

/* Reports cannot take the memory of signed rows. */
static struct budget {
	int64_t limit;
	_Atomic int64_t used;
} for_signed = { 96 << 20 }, for_reports = { 48 << 20 }, for_uses = { 80 << 20 };
static _Atomic int64_t complete_since_s; /* something from before this time was dropped for lack of memory */

static pthread_mutex_t locks[LOCKS] = { [0 ... LOCKS - 1] = PTHREAD_MUTEX_INITIALIZER };
static struct holder *buckets[BUCKETS];
static pthread_mutex_t uses_lock = PTHREAD_MUTEX_INITIALIZER; /* no other lock is taken after it */
static struct rows last_uses[BUCKETS];                        /* each is sorted like signed_rows */
static const uint8_t no_serial[SERIAL_LEN];

static size_t bucket_of(const char *id)
{
	return holding_hash(id) >> (64 - BUCKET_BITS);
}

static pthread_mutex_t *lock_of(size_t bucket)
{
	return &locks[bucket % LOCKS];
}

static void unlock(pthread_mutex_t **lock)
{
	pthread_mutex_unlock(*lock);
}
#define LOCKED(lock)                                                                                                   \
	__attribute__((cleanup(unlock))) pthread_mutex_t *held = (lock);                                               \
	pthread_mutex_lock(held)

static bool reserve(struct budget *budget, size_t bytes)
{
	if (budget->used + (int64_t)bytes > fault_number("holders.table_bytes", budget->limit)) {
		complete_since_s = clock_wall_s();
		return false;
	}
	budget->used += (int64_t)bytes;
	return true;
}

static size_t holder_size(const char *id)
{
	return sizeof(struct holder) + strlen(id) + 1;
}

/* NULL if there is no such holder, and none is added. The caller has locked the bucket. */
static struct holder *find(const char *id, bool adds)
{
	struct holder **at = &buckets[bucket_of(id)];

	while (*at != NULL && strcmp((*at)->id, id) != 0)
		at = &(*at)->next;
	if (*at == NULL && adds && reserve(&for_signed, holder_size(id))) {
		*at = xcalloc(1, holder_size(id));
		strcpy((*at)->id, id);
	}
	return *at;
}

static void summary_add(struct summary *summary, uint64_t key)
{
	summary->words[key >> 62] |= UINT64_C(1) << (key >> 56 & 63);
}

static bool summaries_overlap(const struct summary *a, const struct summary *b)
{
	uint64_t common = 0;

	for (size_t i = 0; i < SUMMARY_WORDS; i++)
		common |= a->words[i] & b->words[i];
	return common != 0;
}

static void summary_add_rows(struct summary *summary, const struct rows *rows)
{
	for (uint32_t i = 0; i < rows->n; i++)
		summary_add(summary, rows->items[i].key);
}

static bool has_serial(const struct row *row)
{
	return memcmp(row->serial, no_serial, SERIAL_LEN) != 0;
}

static int compare_keys(const void *left, const void *right)
{
	const struct row *a = left, *b = right;

	return (a->key > b->key) - (a->key < b->key);
}

/* Rows with a serial number come last, in any order. So a new X509-SVID moves no other row. */
static int compare_signed(const void *a, const void *b)
{
	return has_serial(a) || has_serial(b) ? has_serial(a) - has_serial(b) : compare_keys(a, b);
}

/* Runs after each change of a holder. */
static void check_invariants(const struct holder *holder)
{
	const struct rows *own = &holder->signed_rows, *report = &holder->report;

	INVARIANT(own->n <= SIGNED_MAX && report->n <= HOLDINGS_REPORTED_MAX);
	INVARIANT(holder->has_reported ? holder_is_agent(holder->id) : report->n == 0 && !holder->is_reporting);
	INVARIANT(holder->is_reporting || holder->problems == NULL);
	INVARIANT(for_signed.used >= (int64_t)(own->n * sizeof(struct row)));
	INVARIANT(for_reports.used >= (int64_t)(report->n * sizeof(struct row) + holder->problem_bytes));
	if (own->n + report->n > FEW_ROWS && !invariants_are_strict)
		return;
	for (const struct row *row = own->items; row != NULL && row < own->items + own->n; row++) {
		INVARIANT(row == own->items || has_serial(row) || compare_signed(row - 1, row) < 0);
		INVARIANT(row->expires_s >= own->first_expiry_s && row->workloads == 0 && row->problem == 0);
	}
	for (const struct row *row = report->items; row != NULL && row < report->items + report->n; row++) {
		INVARIANT(row == report->items || row[-1].key < row->key);
		INVARIANT(holder->is_reporting || row->workloads == 0);
		INVARIANT(row->problem == 0 || row->problem < holder->problem_bytes);
	}
}

/* --- writing --- */

static void drop_expired(struct rows *rows, struct budget *budget, int64_t now_s)
{
	uint32_t kept = 0;

	if (now_s < rows->first_expiry_s)
		return;
	rows->first_expiry_s = UINT32_MAX;
	for (uint32_t i = 0; i < rows->n; i++)
		if (rows->items[i].expires_s > now_s) {
			rows->first_expiry_s = MIN(rows->first_expiry_s, rows->items[i].expires_s);
			rows->items[kept++] = rows->items[i];
		}
	budget->used -= (int64_t)((rows->n - kept) * sizeof(struct row));
	rows->n = kept;
	if (kept == 0)
		free(TAKE(rows->items));
}

/* The place in sorted rows at which `row` is, or belongs. */
static uint32_t place_of(const struct rows *rows, const struct row *row, int (*compare)(const void *, const void *))
{
	uint32_t at = 0;

	for (uint32_t end = rows->n; at < end;) {
		uint32_t middle = (at + end) / 2;

		if (compare(&rows->items[middle], row) < 0)
			at = middle + 1;
		else
			end = middle;
	}
	return at;
}

/* put_row allocates this many rows for `n` rows. The steps avoid a copy for each row, and waste at most a sixteenth. */
static size_t capacity_for(size_t n)
{
	size_t step = 1;

	while (32 * step <= n)
		step *= 2;
	return roundup(n, step);
}

/* Rows without a serial number, such as the JWT-SVIDs of an entry, share one row: the one that expires last. */
static void put_row(struct rows *rows, struct budget *budget, struct row row)
{
	uint32_t at = has_serial(&row) ? rows->n : place_of(rows, &row, compare_signed);

	if (at < rows->n && compare_signed(&rows->items[at], &row) == 0) {
		if (row.expires_s >= rows->items[at].expires_s)
			rows->items[at] = row;
	} else if (reserve(budget, sizeof row)) {
		if (rows->n == capacity_for(rows->n))
			rows->items = xrealloc(rows->items, capacity_for(rows->n + 1) * sizeof row);
		memmove(&rows->items[at + 1], &rows->items[at], (rows->n++ - at) * sizeof row);
		rows->items[at] = row;
		rows->first_expiry_s = MIN(rows->first_expiry_s, row.expires_s);
	}
}

/* Under uses_lock. The hash is random, so that chosen entry IDs cannot displace the uses of others. */
static struct rows *uses_of(uint64_t key)
{
	static uint64_t factor;

	factor = factor ?: rand_u64() | 1;
	return &last_uses[key * factor >> (64 - BUCKET_BITS)];
}

/* When a workload last fetched the entry, by a report or by last_uses. 0: unknown. */
static uint32_t fetch_time_in(const struct rows *rows, uint64_t key)
{
	uint32_t at = place_of(rows, &(struct row){ .key = key }, compare_keys);

	return at < rows->n && rows->items[at].key == key ? rows->items[at].at_s : 0;
}

static void note_use(uint64_t key, uint32_t at_s)
{
	LOCKED(&uses_lock);
	struct rows *rows = uses_of(key);

	put_row(rows, &for_uses, (struct row){ .key = key, .expires_s = at_s + LAST_USE_S, .at_s = at_s });
	while (rows->n > USES_IN_A_BUCKET) { /* the oldest use probably belongs to a deleted entry */
		complete_since_s = MAX(complete_since_s, (int64_t)rows->first_expiry_s - LAST_USE_S);
		drop_expired(rows, &for_uses, rows->first_expiry_s);
	}
}

/* Agents request X509-SVIDs in advance. Every other SVID is signed for a workload that has asked for it. */
static bool is_signed_on_demand(const char *holder_id, const struct row *row)
{
	return !holder_is_agent(holder_id) || !has_serial(row);
}

static void put_printable(struct buf *out, const char *text)
{
	for (size_t i = 0; text[i] != '\0' && i < TEXT_MAX; i++)
		buf_put(out, text[i] < ' ' || text[i] > '~' || text[i] == '`' ? '?' : text[i]);
}

void holders_note_signed(const struct issuance_note *note)
{
	struct row row = { .key = holding_key(note->spiffe_id, note->entry_id ?: ""),
			   .expires_s = (uint32_t)note->expires_s,
			   .at_s = (uint32_t)clock_wall_s() };
	const char *id = note->holder;
	OWN_BUF text = { 0 };

	if (note->certificate.len > 0)
		serial_of_certificate(note->certificate, row.serial);
	if (note->via != NULL) {
		buf_printf(&text, "%s %s ", note->via, note->spiffe_id);
		put_printable(&text, note->holder);
		id = buf_text(&text);
	}
	if (note->entry_id != NULL && is_signed_on_demand(id, &row))
		note_use(row.key, row.at_s);

	LOCKED(lock_of(bucket_of(id)));
	struct holder *holder = find(id, true);

	if (holder == NULL)
		return;
	drop_expired(&holder->signed_rows, &for_signed, row.at_s);
	if (holder->signed_rows.n < fault_number("holders.signed_max", SIGNED_MAX))
		put_row(&holder->signed_rows, &for_signed, row);
	else
		holder->full_until_s = MAX(holder->full_until_s, row.expires_s);
	summary_add(&holder->keys, row.key);
	check_invariants(holder);
}

/* Appends the rows of the agent's own entries. The agent's clock may be wrong, so only the age of a fetch counts. */
static void read_report(const Pb__AgentHoldings *report, const struct agent_rights *rights, struct arena *arena,
			struct buf *rows, struct buf *problems)
{
	bool *is_taken = arena_zalloc(arena, rights->n_keys + 1);
	int64_t now_s = clock_wall_s();

	for (size_t i = 0; i < report->n_holdings && rights->n_keys > 0; i++) {
		const Pb__Holding *in = report->holdings[i];
		const uint64_t *key = bsearch(&in->key, rights->keys, rights->n_keys, sizeof *key, holding_key_compare);
		struct row row = { .key = in->key,
				   .expires_s = (uint32_t)MIN(in->expires_at, now_s + rights->lifetime_s),
				   .workloads = (uint16_t)MIN(in->workloads, UINT16_MAX) };

		if (key == NULL || is_taken[key - rights->keys])
			continue;
		is_taken[key - rights->keys] = true;
		if (in->serial.len == SERIAL_LEN)
			memcpy(row.serial, in->serial.data, SERIAL_LEN);
		if (in->fetched_at != 0) {
			row.at_s = (uint32_t)(now_s - MIN(MAX(report->now - in->fetched_at, 0), LAST_USE_S));
			note_use(row.key, row.at_s);
		}
		if (in->problem[0] != '\0' && problems->len < PROBLEM_BYTES) {
			buf_put(problems, '\0');
			row.problem = (uint16_t)problems->len;
			put_printable(problems, in->problem);
		}
		buf_append(rows, &row, sizeof row);
	}
	if (rows->len > 0)
		qsort(rows->data, rows->len / sizeof(struct row), sizeof(struct row), compare_keys);
}

static void stop_reporting(struct holder *holder)
{
	for (uint32_t i = 0; i < holder->report.n; i++) {
		struct row *row = &holder->report.items[i];

		if (row->workloads > 0) { /* they have received renewals since the report */
			row->at_s = (uint32_t)clock_wall_s();
			note_use(row->key, row->at_s);
		}
		row->workloads = row->problem = 0;
	}
	free(TAKE(holder->problems));
	for_reports.used -= holder->problem_bytes;
	holder->problem_bytes = 0;
	holder->is_reporting = false;
}

static void replace_report(struct holder *holder, struct buf *rows, struct buf *problems)
{
	uint32_t problem_bytes = problems->len > 0 ? (uint32_t)problems->len + 1 : 0;

	stop_reporting(holder);
	for (size_t i = 0; i < rows->len / sizeof(struct row); i++) { /* a restarted agent has forgotten the fetches */
		struct row *row = (struct row *)(void *)rows->data + i;

		row->at_s = row->at_s ?: fetch_time_in(&holder->report, row->key);
	}
	drop_expired(&holder->report, &for_reports, UINT32_MAX);
	holder->has_reported = holder->is_reporting = reserve(&for_reports, rows->len + problem_bytes);
	if (holder->is_reporting && rows->len > 0)
		holder->report = (struct rows){ xmemdup(rows->data, rows->len), rows->len / sizeof(struct row) };
	if (holder->is_reporting && problem_bytes > 0) {
		holder->problems = xmemdup(buf_text(problems), problem_bytes);
		holder->problem_bytes = problem_bytes;
	}
	summary_add_rows(&holder->keys, &holder->report);
	check_invariants(holder);
}

void holders_take_report(const char *agent_id, struct span holdings, const struct agent_rights *rights)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF rows = { 0 };
	OWN_BUF problems = { 0 };
	Pb__AgentHoldings *report;

	if (holdings.len > REPORT_BYTES ||
	    pb_parse_within(&pb__agent_holdings__descriptor, holdings, arena, (size_t)8 * REPORT_BYTES,
			    (void **)&report, &(struct err){ 0 }) != CODE_OK ||
	    report->n_holdings > HOLDINGS_REPORTED_MAX || report->now < 0)
		return;
	read_report(report, rights, arena, &rows, &problems);

	LOCKED(lock_of(bucket_of(agent_id)));
	struct holder *holder = find(agent_id, true);

	if (holder == NULL)
		return;
	holder->order_cutoff = report->order_cutoff;
	replace_report(holder, &rows, &problems);
}

void holders_note_disconnect(const char *agent_id)
{
	LOCKED(lock_of(bucket_of(agent_id)));
	struct holder *holder = find(agent_id, false);

	if (holder == NULL)
		return;
	stop_reporting(holder);
	check_invariants(holder);
}

/* A connected agent does not report its renewals, so its report stays although the SVIDs in it expire. */
static void prune_bucket(size_t bucket, int64_t now_s)
{
	LOCKED(lock_of(bucket));

	for (struct holder **at = &buckets[bucket], *holder; (holder = *at) != NULL;) {
		drop_expired(&holder->signed_rows, &for_signed, now_s);
		if (!holder->is_reporting)
			drop_expired(&holder->report, &for_reports, now_s);
		holder->keys = (struct summary){ 0 };
		summary_add_rows(&holder->keys, &holder->signed_rows);
		summary_add_rows(&holder->keys, &holder->report);
		check_invariants(holder);
		if (holder->signed_rows.n + holder->report.n > 0 || holder->is_reporting) {
			at = &holder->next;
			continue;
		}
		*at = holder->next;
		for_signed.used -= (int64_t)holder_size(holder->id);
		free(holder);
	}
}

void holders_prune(void)
{
	static atomic_uint next;

	for (int i = 0; i < PRUNED_BUCKETS; i++) {
		size_t bucket = next++ % BUCKETS;

		prune_bucket(bucket, clock_wall_s());
		LOCKED(&uses_lock);
		drop_expired(&last_uses[bucket], &for_uses, clock_wall_s());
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
	struct summary keys; /* the wanted ones */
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

static const char *problem_of(struct search *s, const struct holder *holder, const struct row *row)
{
	if (row->problem == 0)
		return "";
	s->bytes += TEXT_MAX + strlen(holder->id);
	return s->bytes < (size_t)2 * PAGE_BYTES ? arena_strdup(s->arena, holder->problems + row->problem) : "?";
}

static void add_to_sum(struct search *s, const struct holder *holder, const struct row *row, Pb__KeySum *sum)
{
	sum->workloads += row->workloads;
	sum->is_watched |= holder->is_reporting;
	sum->is_opaque |= !holder->has_reported && holder_is_agent(holder->id);
	if (sum->problem[0] == '\0' && row->problem != 0) {
		sum->problem = problem_of(s, holder, row);
		sum->problem_agent = arena_strdup(s->arena, holder->id);
	}
}

static Pb__Holding *describe_row(struct search *s, const struct holder *holder, const struct row *row, bool is_signed)
{
	Pb__Holding *out = pb_new(&pb__holding__descriptor, s->arena);

	out->key = row->key;
	if (row->expires_s > s->now_s && has_serial(row))
		out->serial = (ProtobufCBinaryData){ SERIAL_LEN, arena_memdup(s->arena, row->serial, SERIAL_LEN) };
	out->expires_at = row->expires_s > s->now_s ? row->expires_s : 0;
	out->signed_at = is_signed ? row->at_s : 0;
	out->fetched_at = !is_signed || is_signed_on_demand(holder->id, row) ? row->at_s : 0;
	out->workloads = row->workloads;
	out->problem = problem_of(s, holder, row);
	s->bytes += ENCODED_ROW_BYTES + strlen(holder->id);
	return out;
}

static void search_rows(struct search *s, const struct holder *holder, const struct rows *rows, Pb__MemberHolder *out)
{
	const Pb__MemberHoldersRequest *request = s->request;
	bool is_signed = rows == &holder->signed_rows;

	for (uint32_t i = 0; i < rows->n; i++) {
		const struct row *row = &rows->items[i];
		const uint64_t *key = find_key(s, row->key);

		if (row->expires_s <= s->now_s && (is_signed || !holder->is_reporting))
			continue; /* it is not pruned yet */
		if (request->sums && key != NULL)
			add_to_sum(s, holder, row, s->out->sums[key - request->keys]);
		if (!request->sums && (key != NULL || request->n_keys == 0) &&
		    (request->serial.len != SERIAL_LEN || memcmp(request->serial.data, row->serial, SERIAL_LEN) == 0))
			ARENA_PUSH(s->arena, out->holdings, out->n_holdings, describe_row(s, holder, row, is_signed));
	}
}

static void search_bucket(struct search *s, size_t bucket)
{
	LOCKED(lock_of(bucket));

	for (const struct holder *holder = buckets[bucket]; holder != NULL; holder = holder->next) {
		Pb__MemberHolder out = PB__MEMBER_HOLDER__INIT;

		if (s->request->id[0] != '\0' && strcmp(s->request->id, holder->id) != 0)
			continue;
		if (s->request->n_keys == 0 || summaries_overlap(&s->keys, &holder->keys)) {
			search_rows(s, holder, &holder->signed_rows, &out);
			search_rows(s, holder, &holder->report, &out);
		}
		/* A holder's limit concerns only the answers that could lack its SVIDs. */
		if (holder->full_until_s > s->now_s && (out.n_holdings > 0 || s->request->serial.len > 0))
			s->out->overflowed = true;
		if (out.n_holdings == 0)
			continue;
		out.id = arena_strdup(s->arena, holder->id);
		out.bucket = (uint32_t)bucket;
		out.is_reporting = holder->is_reporting;
		out.order_cutoff = holder->is_reporting ? holder->order_cutoff : 0;
		ARENA_PUSH(s->arena, s->out->holders, s->out->n_holders, arena_memdup(s->arena, &out, sizeof out));
	}
}

static uint32_t last_use_of(uint64_t key)
{
	LOCKED(&uses_lock);

	return fetch_time_in(uses_of(key), key);
}

static bool is_reporting(const char *id)
{
	LOCKED(lock_of(bucket_of(id)));
	const struct holder *holder = find(id, false);

	return holder != NULL && holder->is_reporting;
}

Pb__MemberHolders *holders_search(const Pb__MemberHoldersRequest *request, int64_t uptime_s, struct arena *arena)
{
	Pb__MemberHolders *out = pb_new(&pb__member_holders__descriptor, arena);
	struct search s = { request, arena_zalloc(arena, 1 << (FILTER_BITS - 3)), out, 0, clock_wall_s(), arena };
	size_t page_bytes = (size_t)fault_number("holders.page_bytes", PAGE_BYTES);
	size_t first = request->id[0] != '\0' ? bucket_of(request->id) : 0;
	size_t end = request->id[0] != '\0' ? first + 1 : BUCKETS;

	for (size_t i = 0; i < request->n_keys; i++) {
		size_t bit = request->keys[i] >> (64 - FILTER_BITS);

		s.filter[bit / 8] |= (uint8_t)(1u << bit % 8);
		summary_add(&s.keys, request->keys[i]);
		if (request->sums) {
			ARENA_PUSH(arena, out->sums, out->n_sums, pb_new(&pb__key_sum__descriptor, arena));
			out->sums[i]->fetched_at = last_use_of(request->keys[i]);
		}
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
	out->overflowed |= s.now_s - complete_since_s < OVERFLOW_S;
	out->uptime_s = (uint32_t)MAX(MIN(MIN(uptime_s, LAST_USE_S), s.now_s - complete_since_s), 0);
	return out;
}
