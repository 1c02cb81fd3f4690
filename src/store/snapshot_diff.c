/* SPDX-License-Identifier: Apache-2.0 */
/* The records of the current state are indexed by digests, and the wanted file is streamed past that index. The result
 * is one verdict for each record of each file. */
#include "store/snapshot_diff.h"

#include "store/codec.h"
#include "store/snapshot_sum.h"
#include "store/snapshot_token.h"

#include <stdlib.h>
#include <string.h>

OWNABLE_STRUCT(hasher, hasher_free)

enum verdict { NO_CHANGE, CREATE, CREATE_WITH_SIMILAR, CHANGE, CHANGE_CREATION_TIME, DELETE };

struct side {
	const char *path;
	uint8_t *verdicts; /* by position */
	size_t n;
};

struct snapshot_diff {
	const char *trust_domain;
	struct known_tokens *tokens;
	struct side current, wanted;
	struct partners partners;
	Pb__Expectation **expects; /* of the current state, by kind */
};

struct record {
	enum snapshot_kind kind;
	struct span bytes;
	size_t position;
	struct arena *arena; /* freed after this record */
};

typedef enum code record_fn(void *ctx, struct record record, struct err *err);

static enum code each_record(const char *path, record_fn *visit, void *ctx, struct err *err)
{
	OWN_STRUCT(snapshot) in = NULL;
	struct record record = { 0 };

	TRY(snapshot_open(path, &in, err));
	for (; record.kind != SNAPSHOT_END; record.position++) {
		OWN_STRUCT(arena) arena = arena_new();

		record.arena = arena;
		TRY(snapshot_next(in, &record.kind, &record.bytes, err));
		TRY(visit(ctx, record, err));
	}
	return CODE_OK;
}

static enum code decode(const struct side *side, struct record record, void **message, struct err *err)
{
	*message = snapshot_message(record.kind, record.bytes, record.arena);
	return *message != NULL ? CODE_OK : err_set(err, CODE_DATA_LOSS, "snapshot '%s' is damaged", side->path);
}

/* NULL: a restore ignores the record. */
static const char *name_of(const struct snapshot_diff *diff, enum snapshot_kind kind, const void *message)
{
	const char *td = kind == SNAPSHOT_BUNDLE ? ((const Pb__Bundle *)message)->trust_domain : NULL;

	if (kind == SNAPSHOT_ENTRY)
		return ((const Pb__Entry *)message)->id;
	if (kind == SNAPSHOT_RELATIONSHIP)
		return ((const Pb__FederationRelationship *)message)->trust_domain;
	if (td != NULL && strcmp(td, diff->trust_domain) != 0 && !partners_keep_bundle(&diff->partners, td))
		return td;
	return NULL;
}

/* The server does the same to the file before it restores it. */
static struct span with_tokens(const struct snapshot_diff *diff, struct record record)
{
	return record.kind == SNAPSHOT_ENTRY && snapshot_hides_token(record.bytes)
		       ? snapshot_show_token(diff->tokens, record.bytes, record.arena)
		       : record.bytes;
}

/* --- digests --- */

struct digest {
	uint8_t bytes[16]; /* the first half of a SHA-256 */
};

static struct digest digest_end(struct hasher *hasher)
{
	struct digest digest;
	uint8_t hash[32];

	hasher_end(hasher, hash);
	memcpy(digest.bytes, hash, sizeof digest.bytes);
	return digest;
}

static int digest_compare(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct digest));
}

static struct digest digest_of(struct hasher *hasher, enum snapshot_kind kind, struct span bytes)
{
	const uint8_t tag = (uint8_t)kind;

	hasher_begin(hasher);
	hasher_add(hasher, &tag, sizeof tag);
	hasher_add(hasher, bytes.data, bytes.len);
	return digest_end(hasher);
}

static struct digest name_digest(struct hasher *hasher, enum snapshot_kind kind, const char *name)
{
	return digest_of(hasher, kind, (struct span){ (const uint8_t *)name, strlen(name) });
}

static struct digest content_digest(struct hasher *hasher, struct record record)
{
	return digest_of(hasher, record.kind, snapshot_content(record.kind, record.bytes, record.arena));
}

static struct digest undated_digest(struct hasher *hasher, const Pb__Entry *entry, struct arena *arena)
{
	Pb__Entry undated = *entry;

	undated.revision_number = undated.created_at = 0;
	return digest_of(hasher, SNAPSHOT_ENTRY, message_pack_arena(&undated, arena));
}

static void add_text(struct hasher *hasher, const char *text)
{
	hasher_add(hasher, text, strlen(text) + 1);
}

/* Equal for entries that BatchCreateEntry calls similar. */
static struct digest similarity_digest(struct hasher *hasher, const Pb__Entry *entry, struct arena *arena)
{
	Pb__Selector **set;
	size_t n = selectors_set(entry->selectors, entry->n_selectors, arena, &set);

	hasher_begin(hasher);
	add_text(hasher, entry->spiffe_id == NULL ? "" : spiffe_id_text(entry->spiffe_id, arena));
	add_text(hasher, entry->parent_id == NULL ? "" : spiffe_id_text(entry->parent_id, arena));
	for (size_t i = 0; i < n; i++) {
		add_text(hasher, set[i]->type);
		add_text(hasher, set[i]->value);
	}
	return digest_end(hasher);
}

/* --- comparing --- */

/* A record of the current state. */
struct row {
	struct digest name; /* first, for digest_compare */
	struct digest content, undated;
	uint32_t position;
};

/* An entry that exists, or that a restore creates. */
struct similarity {
	struct digest digest;
	uint32_t position; /* in the wanted file; 0: the entry exists */
};

struct comparison {
	const struct snapshot_diff_input *input;
	struct snapshot_diff *diff;
	struct hasher *hasher;
	struct buf rows, similarities, current_verdicts, wanted_verdicts;
};

static void comparison_done(struct comparison *c)
{
	buf_done(&c->rows);
	buf_done(&c->similarities);
	buf_done(&c->current_verdicts);
	buf_done(&c->wanted_verdicts);
}

static void add_similarity(struct comparison *c, const Pb__Entry *entry, size_t position, struct arena *arena)
{
	struct similarity item = { similarity_digest(c->hasher, entry, arena), (uint32_t)position };

	buf_append(&c->similarities, &item, sizeof item);
}

static void index_entry(struct comparison *c, const Pb__Entry *entry, struct record *record, struct row *row)
{
	const Pb__Entry *stored = NULL;

	if (snapshot_hides_token(record->bytes))
		stored = c->input->stored_entry(c->input->ctx, entry->id, record->arena);
	if (stored != NULL) {
		entry = stored;
		record->bytes = message_pack_arena(entry, record->arena);
	}
	known_tokens_add_entry(c->diff->tokens, record->bytes);
	add_similarity(c, entry, 0, record->arena);
	row->undated = undated_digest(c->hasher, entry, record->arena);
}

static void expect_record(const struct snapshot_diff *diff, struct record record, const void *message)
{
	int kind = record.kind == SNAPSHOT_ENTRY          ? PB__OBJECT_KIND__ENTRY
		   : record.kind == SNAPSHOT_RELATIONSHIP ? PB__OBJECT_KIND__RELATIONSHIP
		   : record.kind == SNAPSHOT_BUNDLE       ? PB__OBJECT_KIND__BUNDLE
							  : -1;

	if (kind >= 0)
		expect_also(diff->expects[kind], message, diff->trust_domain, record.arena);
}

static enum code index_current(void *ctx, struct record record, struct err *err)
{
	struct comparison *c = ctx;
	struct row row = { .position = (uint32_t)record.position };
	const char *name;
	void *message;

	TRY(decode(&c->diff->current, record, &message, err));
	if (record.kind == SNAPSHOT_AGENT)
		known_tokens_add_agent(c->diff->tokens, ((const Pb__SnapshotAgent *)message)->id);
	expect_record(c->diff, record, message);
	name = name_of(c->diff, record.kind, message);
	buf_put(&c->current_verdicts, name == NULL ? NO_CHANGE : DELETE); /* until the wanted file has the name */
	if (name == NULL)
		return CODE_OK;
	if (record.kind == SNAPSHOT_ENTRY)
		index_entry(c, message, &record, &row);
	row.name = name_digest(c->hasher, record.kind, name);
	row.content = content_digest(c->hasher, record);
	buf_append(&c->rows, &row, sizeof row);
	return CODE_OK;
}

static enum verdict compare_record(struct comparison *c, struct record record, const void *message, const char *name)
{
	struct digest digest = name_digest(c->hasher, record.kind, name);
	size_t n = c->rows.len / sizeof(struct row);
	const struct row *row = n == 0 ? NULL : bsearch(&digest, c->rows.data, n, sizeof *row, digest_compare);

	if (row == NULL) {
		if (record.kind == SNAPSHOT_ENTRY)
			add_similarity(c, message, record.position, record.arena);
		return CREATE;
	}
	c->current_verdicts.data[row->position] = NO_CHANGE;
	digest = content_digest(c->hasher, record);
	if (digest_compare(&digest, &row->content) == 0)
		return NO_CHANGE;
	if (record.kind != SNAPSHOT_ENTRY)
		return CHANGE;
	digest = undated_digest(c->hasher, message, record.arena);
	return digest_compare(&digest, &row->undated) == 0 ? CHANGE_CREATION_TIME : CHANGE;
}

static enum code compare_wanted(void *ctx, struct record record, struct err *err)
{
	struct comparison *c = ctx;
	const char *name;
	void *message;

	record.bytes = with_tokens(c->diff, record);
	TRY(decode(&c->diff->wanted, record, &message, err));
	name = name_of(c->diff, record.kind, message);
	buf_put(&c->wanted_verdicts, (uint8_t)(name == NULL ? NO_CHANGE : compare_record(c, record, message, name)));
	return CODE_OK;
}

static int similarity_compare(const void *left, const void *right)
{
	const struct similarity *a = left, *b = right;
	int order = digest_compare(&a->digest, &b->digest);

	return order != 0 ? order : (a->position > b->position) - (a->position < b->position);
}

/* Of several similar entries, the API accepts only the first. */
static void mark_similar(struct comparison *c)
{
	struct similarity *items = (void *)c->similarities.data;
	size_t n = c->similarities.len / sizeof *items;

	if (n > 1)
		qsort(items, n, sizeof *items, similarity_compare);
	for (size_t i = 1; i < n; i++)
		if (items[i].position != 0 && digest_compare(&items[i].digest, &items[i - 1].digest) == 0)
			c->wanted_verdicts.data[items[i].position] = CREATE_WITH_SIMILAR;
}

static void keep_verdicts(struct side *side, const struct buf *verdicts, struct arena *arena)
{
	side->verdicts = arena_memdup(arena, verdicts->data, verdicts->len);
	side->n = verdicts->len;
}

enum code snapshot_diff(const struct snapshot_diff_input *input, struct arena *arena, struct snapshot_diff **out,
			struct err *err)
{
	struct snapshot_diff diff = {
		input->trust_domain, known_tokens_new(arena), { input->current }, { input->wanted }, { arena }
	};
	OWN_STRUCT(hasher) hasher = hasher_new();
	__attribute__((cleanup(comparison_done))) struct comparison c = { input, &diff, hasher };

	diff.expects = arena_alloc(arena, RESTORED_KINDS * sizeof *diff.expects);
	for (int kind = 0; kind < RESTORED_KINDS; kind++)
		diff.expects[kind] = expect_all((Pb__ObjectKind)kind, arena);
	TRY(partners_read(&diff.partners, PARTNER_NOW, input->current, err));
	TRY(partners_read(&diff.partners, PARTNER_IN_FILE, input->wanted, err));
	TRY(each_record(input->current, index_current, &c, err));
	if (c.rows.len > 0)
		qsort(c.rows.data, c.rows.len / sizeof(struct row), sizeof(struct row), digest_compare);
	TRY(each_record(input->wanted, compare_wanted, &c, err));
	buf_done(&c.rows); /* sorting the similarities needs memory too */
	mark_similar(&c);
	keep_verdicts(&diff.current, &c.current_verdicts, arena);
	keep_verdicts(&diff.wanted, &c.wanted_verdicts, arena);
	*out = arena_memdup(arena, &diff, sizeof diff);
	return CODE_OK;
}

/* --- the result --- */

static bool has_verdict(const struct side *side, enum verdict verdict)
{
	return memchr(side->verdicts, verdict, side->n) != NULL;
}

static enum snapshot_action action_of(enum verdict verdict)
{
	if (verdict == DELETE)
		return SNAPSHOT_DELETE;
	return verdict == CREATE || verdict == CREATE_WITH_SIMILAR ? SNAPSHOT_CREATE : SNAPSHOT_CHANGE;
}

struct listing {
	const struct snapshot_diff *diff;
	const struct side *side;
	snapshot_change_fn *visit;
	void *ctx;
};

static enum code replaced(const struct side *side, struct err *err)
{
	return err_set(err, CODE_DATA_LOSS, "snapshot '%s' was replaced while it was in use; run the command again",
		       side->path);
}

static enum code list_record(void *ctx, struct record record, struct err *err)
{
	const struct listing *listing = ctx;
	struct snapshot_change change;
	enum verdict verdict;
	void *message;

	if (record.position >= listing->side->n)
		return replaced(listing->side, err);
	verdict = listing->side->verdicts[record.position];
	if (verdict == NO_CHANGE)
		return CODE_OK;
	record.bytes = with_tokens(listing->diff, record);
	TRY(decode(listing->side, record, &message, err));
	change = (struct snapshot_change){ .action = action_of(verdict),
					   .kind = record.kind,
					   .name = name_of(listing->diff, record.kind, message),
					   .bytes = record.bytes,
					   .only_creation_time = verdict == CHANGE_CREATION_TIME,
					   .has_similar = verdict == CREATE_WITH_SIMILAR,
					   .position = record.position };
	return change.name == NULL ? replaced(listing->side, err) : listing->visit(listing->ctx, &change, err);
}

enum code snapshot_diff_each(const struct snapshot_diff *diff, snapshot_change_fn *visit, void *ctx, struct err *err)
{
	TRY(each_record(diff->wanted.path, list_record, &(struct listing){ diff, &diff->wanted, visit, ctx }, err));
	if (!has_verdict(&diff->current, DELETE))
		return CODE_OK;
	return each_record(diff->current.path, list_record, &(struct listing){ diff, &diff->current, visit, ctx }, err);
}

Pb__Expectation **snapshot_diff_expectations(const struct snapshot_diff *diff)
{
	return diff->expects;
}

const struct partners *snapshot_diff_partners(const struct snapshot_diff *diff)
{
	return &diff->partners;
}

void snapshot_diff_remove(struct snapshot_diff *diff, const struct snapshot_change *change)
{
	(change->action == SNAPSHOT_DELETE ? &diff->current : &diff->wanted)->verdicts[change->position] = NO_CHANGE;
}

void snapshot_diff_keep_creations(struct snapshot_diff *diff)
{
	memset(diff->current.verdicts, NO_CHANGE, diff->current.n);
	for (size_t i = 0; i < diff->wanted.n; i++)
		if (action_of(diff->wanted.verdicts[i]) != SNAPSHOT_CREATE)
			diff->wanted.verdicts[i] = NO_CHANGE;
}

bool snapshot_diff_loses(const struct snapshot_diff *diff)
{
	return has_verdict(&diff->current, DELETE) || has_verdict(&diff->wanted, CHANGE);
}
