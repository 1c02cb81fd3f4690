/* SPDX-License-Identifier: Apache-2.0 */
/* Registration entries: the row, what is searched beside it (parent, alias, federates), and the commands that change
 * them. Texts are SPIRE's inner ones: the API puts "failed to create entry: " before what is not NOT_FOUND or the
 * similar entry. */
#include "store/entry_terms.h"
#include "store/history.h"
#include "store/object.h"
#include "store/recent_changes.h"
#include "store/role_inside.h"
#include "store/selector_index.h"

#include "base/id.h"
#include "base/string_list.h"

#include <string.h>

enum { ENTRY_ID_MAX = 255, PRUNE_MAX = 10000 };

bool parent_is_server(const char *parent_id)
{
	static const char scheme[] = "spiffe://";
	const char *path;

	if (strncmp(parent_id, scheme, sizeof scheme - 1) != 0)
		return false;
	path = strchr(parent_id + sizeof scheme - 1, '/');
	return path != NULL && strcmp(path, "/spire/server") == 0;
}

int64_t similar_hash(struct hasher *hasher, Pb__Selector *const *set, size_t n)
{
	uint8_t hash[32];
	uint64_t number = 0;

	hasher_begin(hasher);
	for (size_t i = 0; i < n; i++) {
		hasher_add(hasher, set[i]->type, strlen(set[i]->type) + 1);
		hasher_add(hasher, set[i]->value, strlen(set[i]->value) + 1);
	}
	hasher_end(hasher, hash);
	for (int i = 0; i < 8; i++)
		number = number << 8 | hash[i];
	return (int64_t)number;
}

const char *selector_text(const Pb__Selector *selector, struct arena *arena)
{
	return arena_printf(arena, "%s:%s", selector->type, selector->value);
}

enum code rights_by_entry(struct db *db, const char *spiffe_id, bool *admin, bool *downstream, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(db, SQL_ENTRY_RIGHTS, CELLS(TEXT(spiffe_id)), &q, &row, err));
	*admin = row && column_int(&q, 0) != 0;
	*downstream = row && column_int(&q, 1) != 0;
	return CODE_OK;
}

enum code parent_number(struct db *db, const char *id, int64_t *out, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(db, SQL_PARENT_NUMBER, CELLS(TEXT(id)), &q, &row, err));
	*out = row ? column_int(&q, 0) : 0;
	return CODE_OK;
}

/* Has an entry that is no alias this SPIFFE ID? */
static enum code is_named(struct store *store, const char *id, bool *out, struct err *err)
{
	OWN_QUERY q = { 0 };

	return query_first(store->db, SQL_ENTRY_IS_NAMED, CELLS(TEXT(id)), &q, out, err);
}

/* No agent watches the number of a new parent yet: those are told who have an entry with its ID. */
static enum code note_above(struct store *store, const char *id, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_open(store->db, SQL_ENTRY_KEYS_BY_SPIFFE_ID, &q, err));
	query_text(&q, 1, id);
	for (;;) {
		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		topics_add(&store->topics, (uint64_t)column_int(&q, 0) >> 32);
		topics_add(&store->topics, topic_of_edges((uint32_t)(column_int(&q, 0) >> 32)));
	}
}

/* What an entry is searched by. One command derives it once, for its checks and for its rows. */
struct entry_keys {
	const char *spiffe_id, *parent_id;
	int64_t parent; /* its number; 0: it has none yet */
	struct selector_set selectors;
	int64_t similar;
	/* Whether these exist, before the command changes anything: */
	bool has_same_id;   /* an entry with this entry's ID */
	bool has_candidate; /* an entry with this SPIFFE ID and `similar` */
	bool has_children;  /* a parent with this SPIFFE ID */
};

/* One statement asks for everything, because starting a statement costs as much as a lookup. */
static enum code keys_of(struct db *db, struct hasher *hasher, const Pb__Entry *entry, struct arena *arena,
			 struct entry_keys *out, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	out->spiffe_id = spiffe_id_text(entry->spiffe_id, arena);
	out->parent_id = spiffe_id_text(entry->parent_id, arena);
	out->selectors.n = selectors_set(entry->selectors, entry->n_selectors, arena, &out->selectors.items);
	out->similar = similar_hash(hasher, out->selectors.items, out->selectors.n);
	TRY(query_first(db, SQL_ENTRY_NEIGHBORS,
			CELLS(TEXT(out->parent_id), TEXT(entry->id), TEXT(out->spiffe_id), INT(out->similar)), &q, &row,
			err));
	out->parent = column_int(&q, 0);
	out->has_same_id = column_int(&q, 1) != 0;
	out->has_candidate = column_int(&q, 2) != 0;
	out->has_children = column_int(&q, 3) != 0;
	return CODE_OK;
}

/* Gives the parent a number if it has none. */
static enum code parent_take(struct store *store, struct entry_keys *keys, struct err *err)
{
	const char *id = keys->parent_id;
	bool named;

	if (keys->parent != 0)
		return CODE_OK;
	TRY(is_named(store, id, &named, err));
	topics_add(&store->topics, topic_of(id));
	if (named)
		TRY(note_above(store, id, err));
	keys->parent = (int64_t)++store->numbers[SEQ_PARENT];
	TRY(row_put(store, TABLE_PARENT, CELLS(INT(keys->parent), TEXT(id), INT(named)), err));
	return named ? query_run(store->db, SQL_EDGES_PUT_TO, CELLS(INT(keys->parent)), NULL, err) : CODE_OK;
}

static enum code parent_release(struct store *store, int64_t n, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool found;

	TRY(query_run(store->db, SQL_PARENT_HAS_CHILD, CELLS(INT(n)), &found, err));
	if (found)
		return CODE_OK;
	TRY(query_first(store->db, SQL_PARENT_GET, CELLS(INT(n)), &q, &found, err));
	if (found && column_int(&q, 2) != 0)
		TRY(query_run(store->db, SQL_EDGES_DROP_TO, CELLS(TEXT(column_text(&q, 1))), NULL, err));
	return found ? row_drop_current(store, TABLE_PARENT, &q, err) : CODE_OK;
}

/* An entry with this SPIFFE ID has come or gone. It is no alias. */
static enum code parent_name(struct store *store, const char *spiffe_id, int64_t key, int64_t expires_at, bool came,
			     struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row, was, is = true;
	int64_t n;

	TRY(query_first(store->db, SQL_PARENT_BY_ID, CELLS(TEXT(spiffe_id)), &q, &row, err));
	if (!row)
		return CODE_OK;
	n = column_int(&q, 0);
	was = column_int(&q, 1) != 0;
	query_done(&q);
	TRY(query_run(store->db, came ? SQL_EDGE_PUT : SQL_EDGE_DROP, CELLS(INT(key), INT(n), INT(expires_at)), NULL,
		      err));
	topics_add(&store->topics, topic_of_edges((uint32_t)(key >> 32)));
	if (was == came)
		return CODE_OK;
	if (!came)
		TRY(is_named(store, spiffe_id, &is, err));
	if (is == was)
		return CODE_OK;
	return row_replace(store, TABLE_PARENT, CELLS(INT(n), TEXT(spiffe_id), INT(is)), err);
}

/* Each alias is filed under that one of its selectors under which fewest are: an agent then looks at few that do not
 * apply to it. */
static enum code alias_file(struct store *store, int64_t key, const Pb__Entry *entry, struct err *err)
{
	const char *best = NULL;
	int64_t fewest = INT64_MAX;

	for (size_t i = 0; i < entry->n_selectors; i++) {
		OWN_QUERY q = { 0 };
		const char *text = selector_text(entry->selectors[i], store->arena);
		bool row;

		TRY(query_first(store->db, SQL_ALIAS_FILED, CELLS(TEXT(text)), &q, &row, err));
		if (row && column_int(&q, 0) < fewest) {
			fewest = column_int(&q, 0);
			best = text;
		}
	}
	if (best != NULL)
		topics_add(&store->topics, topic_of(best));
	return row_put(store, TABLE_ALIAS, CELLS(INT(key), TEXT(best)), err);
}

static enum code alias_drop(struct store *store, int64_t key, bool *found, struct err *err)
{
	OWN_QUERY q = { 0 };

	TRY(query_first(store->db, SQL_ALIAS_GET, CELLS(INT(key)), &q, found, err));
	if (!*found)
		return CODE_OK;
	topics_add(&store->topics, topic_of(column_text(&q, 1)));
	query_done(&q);
	return row_drop(store, TABLE_ALIAS, CELLS(INT(key)), NULL, err);
}

static int64_t key_of(int64_t parent, uint64_t seq)
{
	return (int64_t)((uint64_t)parent << 32 | seq);
}

/* The rows of an entry whose parent has a number. `blob` is the encoded entry. */
static enum code rows_put(struct store *store, const struct entry_keys *keys, uint64_t seq, const Pb__Entry *entry,
			  struct span blob, struct err *err)
{
	int64_t key = key_of(keys->parent, seq);

	role_cache_note(store->role_cache, key, entry, true);
	recent_changes_note(store->index, (uint32_t)keys->parent, entry->id);
	TRY(row_put(store, TABLE_ENTRY,
		    CELLS(INT(key), INT(seq), TEXT(entry->id), TEXT(keys->spiffe_id), INT(keys->similar),
			  INT(entry->admin), INT(entry->downstream), INT(entry->expires_at), BLOB(blob)),
		    err));
	for (size_t i = 0; i < entry->n_federates_with; i++)
		TRY(row_put(store, TABLE_FEDERATES, CELLS(TEXT(entry->federates_with[i]), INT(key)), err));
	if (parent_is_server(keys->parent_id))
		return alias_file(store, key, entry, err);
	if (!keys->has_children && strcmp(keys->spiffe_id, keys->parent_id) != 0) /* parent_take may have added it */
		return CODE_OK;
	return parent_name(store, keys->spiffe_id, key, entry->expires_at, true, err);
}

static enum code rows_drop(struct store *store, int64_t key, const Pb__Entry *entry, struct err *err)
{
	bool alias;

	for (size_t i = 0; i < entry->n_federates_with; i++)
		TRY(row_drop(store, TABLE_FEDERATES, CELLS(TEXT(entry->federates_with[i]), INT(key)), NULL, err));
	TRY(alias_drop(store, key, &alias, err));
	role_cache_note(store->role_cache, key, entry, false);
	recent_changes_note(store->index, (uint32_t)(key >> 32), entry->id);
	TRY(row_drop(store, TABLE_ENTRY, CELLS(INT(key)), NULL, err));
	return alias ? CODE_OK : parent_name(store, spiffe_id_text(entry->spiffe_id, store->arena), key, 0, false, err);
}

static enum code entry_put(struct store *store, struct entry_keys *keys, const Pb__Entry *entry, struct err *err)
{
	struct span blob = message_pack_arena(entry, store->arena);

	TRY(history_record_encoded(store, PB__OBJECT_KIND__ENTRY, entry->id, (struct span){ 0 }, blob, err));
	TRY(parent_take(store, keys, err));
	TRY(rows_put(store, keys, ++store->numbers[SEQ_ENTRY], entry, blob, err));
	return entry_terms_update(store, (uint32_t)store->numbers[SEQ_ENTRY], NULL, entry, err);
}

enum code entry_bring(struct store *store, const Pb__Entry *entry, struct err *err)
{
	struct entry_keys keys;

	TRY(keys_of(store->db, store->hasher, entry, store->arena, &keys, err));
	return entry_put(store, &keys, entry, err);
}

enum code entry_drop(struct store *store, int64_t key, const Pb__Entry *entry, struct err *err)
{
	TRY(history_record(store, PB__OBJECT_KIND__ENTRY, entry->id, entry, NULL, err));
	TRY(entry_leave_tombstone(store, entry, err));
	TRY(rows_drop(store, key, entry, err));
	TRY(entry_terms_update(store, (uint32_t)key, entry, NULL, err));
	TRY(selector_index_delete(store, (uint32_t)key, err));
	return parent_release(store, key >> 32, err);
}

/* A parent that both entries have keeps its number. */
static bool has_same_selectors(const Pb__Entry *a, const Pb__Entry *b)
{
	bool same = a->n_selectors == b->n_selectors;

	for (size_t i = 0; same && i < a->n_selectors; i++)
		same = selector_compare(a->selectors[i], b->selectors[i]) == 0;
	return same;
}

void entry_reset_hint_age(const struct apply *a, const Pb__Entry *old, Pb__Entry *new)
{
	if (a->command->resets_hint_age && new->hint[0] != '\0' &&
	    (old == NULL || strcmp(old->hint, new->hint) != 0 || !has_same_selectors(old, new) ||
	     strcmp(old->parent_id->path, new->parent_id->path) != 0))
		new->created_at = entry_creation_s(a->store);
}

enum code entry_replace(struct store *store, int64_t key, const Pb__Entry *old, const Pb__Entry *new, struct err *err)
{
	struct span blob = message_pack_arena(new, store->arena);
	struct entry_keys keys;

	TRY(history_record(store, PB__OBJECT_KIND__ENTRY, new->id, old, new, err));
	TRY(keys_of(store->db, store->hasher, new, store->arena, &keys, err));
	TRY(parent_take(store, &keys, err));
	TRY(rows_drop(store, key, old, err));
	TRY(rows_put(store, &keys, (uint32_t)key, new, blob, err));
	TRY(entry_terms_update(store, (uint32_t)key, old, new, err));
	if (!has_same_selectors(old, new))
		TRY(selector_index_update(store, (uint32_t)key, blob, err));
	return keys.parent == key >> 32 ? CODE_OK : parent_release(store, key >> 32, err);
}

/* Without an arena, the blob is valid until the query steps. */
static enum code entry_read(struct query *q, struct arena *arena, struct entry_at *out, struct err *err)
{
	*out = (struct entry_at){ 0 };
	TRY(query_step(q, &out->found, err));
	if (out->found) {
		out->key = column_int(q, 1);
		out->blob = arena != NULL ? column_blob_copy(q, 2, arena) : column_blob(q, 2);
	}
	return CODE_OK;
}

enum code entry_by_id(struct db *db, const char *id, struct arena *arena, struct entry_at *out, struct err *err)
{
	OWN_QUERY q = { 0 };

	TRY(query_open(db, SQL_ENTRY_BY_ID, &q, err));
	query_text(&q, 1, id);
	return entry_read(&q, arena, out, err);
}

static enum code entry_decode(struct db *db, struct span blob, struct arena *arena, Pb__Entry **out, struct err *err)
{
	*out = message_unpack(&pb__entry__descriptor, blob, arena);
	return *out != NULL ? CODE_OK : err_set(err, CODE_DATA_LOSS, "an entry in '%s' is damaged", db->path);
}

enum code entry_by_key(struct db *db, int64_t key, struct arena *arena, Pb__Entry **out, struct err *err)
{
	return query_message(db, SQL_ENTRY_GET, INT(key), &pb__entry__descriptor, "an entry", arena, out, err);
}

/* The hash of the selectors finds the candidates, and the sets decide. */
static enum code find_similar(struct db *db, const struct entry_keys *keys,
			      bool (*each)(void *ctx, const struct entry_at *at), void *ctx, struct err *err)
{
	const struct selector_set *set = &keys->selectors;
	struct entry_at at;
	OWN_QUERY q = { 0 };

	if (keys->parent == 0 || !keys->has_candidate)
		return CODE_OK;
	TRY(query_open(db, SQL_ENTRY_SIMILAR, &q, err));
	query_bind(&q, CELLS(TEXT(keys->spiffe_id), INT(keys->similar), INT(keys->parent)));
	do
		TRY(entry_read(&q, NULL, &at, err));
	while (at.found &&
	       !(selectors_match(at.blob, ENTRY_SELECTORS, set, PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_EXACT) &&
		 each(ctx, &at)));
	return CODE_OK;
}

enum code entries_similar(struct db *db, struct hasher *hasher, const Pb__Entry *entry, struct arena *arena,
			  bool (*each)(void *ctx, const struct entry_at *at), void *ctx, struct err *err)
{
	struct entry_keys keys;

	TRY(keys_of(db, hasher, entry, arena, &keys, err));
	return find_similar(db, &keys, each, ctx, err);
}

static bool take_first(void *key, const struct entry_at *at)
{
	*(int64_t *)key = at->key;
	return true;
}

Pb__Entry *entry_normalized(const Pb__Entry *entry, struct arena *arena)
{
	Pb__Entry *out = arena_memdup(arena, entry, sizeof *entry);

	ENTRY_FIELDS_FOR (field) {
		void **value = field_value(out, field);

		if (!(entry_fields[field->id].flags & ENTRY_NORMALIZED) || !field_is_set(out, field))
			continue;
		if (field->label == PROTOBUF_C_LABEL_REPEATED) {
			size_t *n = field_count(out, field);

			*value = arena_memdup(arena, *value, *n * sizeof(const char *));
			*n = strings_sort_unique(*value, *n);
		} else if (protobuf_c_message_get_packed_size(*value) == 0) {
			*value = NULL;
		}
	}
	return out;
}

/* SPIRE's results have sorted selectors and DNS names, as an effect of its indexes. */
Pb__Entry *entry_sorted(const Pb__Entry *entry, struct arena *arena)
{
	Pb__Entry *out = arena_memdup(arena, entry, sizeof *entry);

	out->selectors = arena_memdup(arena, entry->selectors, entry->n_selectors * sizeof *entry->selectors);
	out->dns_names = arena_memdup(arena, entry->dns_names, entry->n_dns_names * sizeof *entry->dns_names);
	selectors_sort(out->selectors, out->n_selectors);
	strings_sort(out->dns_names, out->n_dns_names);
	return out;
}

#define INVALID "datastore-validation: invalid registration entry: "

static bool one_type(const Pb__Entry *entry)
{
	for (size_t i = 1; i < entry->n_selectors; i++)
		if (strcmp(entry->selectors[i]->type, entry->selectors[0]->type) != 0)
			return false;
	return true;
}

static bool id_characters(const char *id)
{
	return id[id_segment_length(id)] == '\0';
}

/* NULL: nothing against it. The edge has checked the form; what it cannot have missed is checked all the same. */
static const char *fault_of(const Pb__Entry *entry)
{
	if (entry->spiffe_id == NULL)
		return INVALID "missing SPIFFE ID";
	if (entry->parent_id == NULL)
		return INVALID "missing parent ID";
	if (entry->n_selectors == 0)
		return INVALID "missing selector list";
	if (entry->store_svid && !one_type(entry))
		return INVALID "selector types must be the same when store SVID is enabled";
	return NULL;
}

const char *entry_check_update(const Pb__Entry *entry, uint32_t set)
{
	enum { X509_SVID_TTL = 5, JWT_SVID_TTL = 13 };

	if (mask_has(set, ENTRY_SELECTORS) && entry->n_selectors == 0)
		return INVALID "missing selector list";
	if (mask_has(set, X509_SVID_TTL) && entry->x509_svid_ttl < 0)
		return INVALID "X509SvidTtl is not set";
	if (mask_has(set, JWT_SVID_TTL) && entry->jwt_svid_ttl < 0)
		return INVALID "JwtSvidTtl is not set";
	return NULL;
}

const char *entry_check_create(const Pb__Entry *entry)
{
	const char *fault;

	if (entry->store_svid && entry->additional_attributes != NULL &&
	    entry->additional_attributes->disable_x509_svid_prefetch)
		return "datastore-validation: specifying cache behaviour is incompatible with storable SVIDs";
	fault = fault_of(entry);
	if (fault != NULL)
		return fault;
	if (strlen(entry->id) > ENTRY_ID_MAX)
		return INVALID "entry ID too long";
	if (!id_characters(entry->id))
		return INVALID "entry ID contains invalid characters";
	fault = entry_check_update(entry, (uint32_t)MASK_ALL);
	return fault == NULL && entry->id[0] == '\0' ? INVALID "missing entry ID" : fault;
}

static bool has_duplicates(const char *const *strings, size_t n, struct arena *arena)
{
	return strings_sort_unique(arena_memdup(arena, strings, n * sizeof *strings), n) != n;
}

static bool has_duplicate_selectors(const Pb__Entry *entry, struct arena *arena)
{
	Pb__Selector **set;

	return selectors_set(entry->selectors, entry->n_selectors, arena, &set) != entry->n_selectors;
}

bool entry_has_duplicates(const Pb__Entry *entry, struct arena *arena)
{
	return has_duplicate_selectors(entry, arena) || has_duplicates(entry->dns_names, entry->n_dns_names, arena);
}

/* SPIRE's words for what its indexes refuse. *ok: nothing is twice. */
static enum code check_twice(struct apply *a, const Pb__Entry *entry, bool *ok)
{
	*ok = false;
	if (has_duplicate_selectors(entry, a->arena))
		return outcome_refuse(a, CODE_ALREADY_EXISTS,
				      "datastore-sql: UNIQUE constraint failed: selectors.registered_entry_id, selectors.type, selectors.value");
	if (has_duplicates(entry->dns_names, entry->n_dns_names, a->arena))
		return outcome_refuse(
			a, CODE_ALREADY_EXISTS,
			"datastore-sql: UNIQUE constraint failed: dns_names.registered_entry_id, dns_names.value");
	*ok = true;
	return CODE_OK;
}

/* *ok: each federated trust domain has a bundle. */
static enum code check_bundles(struct apply *a, const Pb__Entry *entry, bool *ok, struct err *err)
{
	*ok = false;
	for (size_t i = 0; i < entry->n_federates_with; i++) {
		OWN_QUERY q = { 0 };
		bool row;

		TRY(query_first(a->store->db, SQL_BUNDLE_VERSION, CELLS(TEXT(entry->federates_with[i])), &q, &row,
				err));
		if (!row)
			return outcome_refuse(a, CODE_INTERNAL, "unable to find federated bundle \"spiffe://%s\"",
					      entry->federates_with[i]);
	}
	*ok = true;
	return CODE_OK;
}

enum code entry_create(struct apply *a, const Pb__Entry *given, struct err *err)
{
	struct store *store = a->store;
	Pb__Entry *entry = entry_normalized(given, a->arena);
	const char *fault = entry_check_create(entry);
	struct entry_keys keys;
	int64_t similar = 0;
	bool ok;

	if (fault != NULL)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "%s", fault);
	TRY(keys_of(store->db, store->hasher, entry, store->arena, &keys, err));
	TRY(find_similar(store->db, &keys, take_first, &similar, err));
	if (similar != 0) {
		TRY(entry_by_key(store->db, similar, a->arena, &a->out->entry, err));
		return outcome_refuse(a, CODE_ALREADY_EXISTS, "similar entry already exists");
	}
	if (keys.has_same_id)
		return outcome_refuse(a, CODE_ALREADY_EXISTS,
				      "datastore-sql: UNIQUE constraint failed: registered_entries.entry_id");
	TRY(check_bundles(a, entry, &ok, err));
	if (ok)
		TRY(check_twice(a, entry, &ok));
	if (!ok)
		return CODE_OK;
	if (store->numbers[SEQ_ENTRY] >= UINT32_MAX || store->numbers[SEQ_PARENT] >= INT32_MAX)
		return outcome_refuse(a, CODE_RESOURCE_EXHAUSTED, "no numbers are left for entries");
	TRY(entry_first_revision(store, entry, &entry->revision_number, err));
	entry->created_at = entry_creation_s(store);
	TRY(entry_put(store, &keys, entry, err));
	a->out->entry = entry_sorted(entry, a->arena);
	a->out->changed = true;
	return CODE_OK;
}

enum code apply_entry_create(struct apply *a, struct err *err)
{
	const Pb__EntryCreate *in = a->command->entry_create;

	if (in->entry == NULL)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "missing entry");
	return entry_create(a, in->entry, err);
}

enum code apply_entry_update(struct apply *a, struct err *err)
{
	const Pb__EntryUpdate *in = a->command->entry_update;
	uint32_t set = mask_of_entry(in->mask) & entry_fields_with(ENTRY_UPDATED);
	Pb__Entry *old, *new;
	struct entry_at at;
	const char *fault;
	bool ok;

	if (in->entry == NULL)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "missing entry");
	fault = entry_check_update(in->entry, set);
	if (fault != NULL)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "%s", fault);
	TRY(entry_by_id(a->store->db, in->entry->id, a->arena, &at, err));
	if (!at.found)
		return outcome_refuse(a, CODE_NOT_FOUND, "failed to update entry");
	TRY(entry_decode(a->store->db, at.blob, a->arena, &old, err));
	new = arena_memdup(a->arena, old, sizeof *old);
	mask_merge(new, in->entry, set);
	new = entry_normalized(new, a->arena);
	fault = fault_of(new);
	if (fault != NULL)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "%s", fault);
	TRY(check_twice(a, new, &ok)); /* the order is SPIRE's */
	if (ok)
		TRY(check_bundles(a, new, &ok, err));
	if (!ok)
		return CODE_OK;
	new->revision_number++;
	entry_reset_hint_age(a, old, new);
	TRY(entry_replace(a->store, at.key, old, new, err));
	a->out->entry = entry_sorted(new, a->arena);
	a->out->changed = true;
	return CODE_OK;
}

enum code apply_entry_delete(struct apply *a, struct err *err)
{
	struct entry_at at;
	Pb__Entry *entry;

	TRY(entry_by_id(a->store->db, a->command->entry_delete->id, a->arena, &at, err));
	if (!at.found)
		return outcome_refuse(a, CODE_NOT_FOUND, "entry not found");
	TRY(entry_decode(a->store->db, at.blob, a->arena, &entry, err));
	a->out->changed = true;
	return entry_drop(a->store, at.key, entry, err);
}

/* One of very many: what it takes is given back at its end. `run` gets the entry, or the file is damaged. */
static enum code with_entry(struct store *store, int64_t key,
			    enum code (*run)(struct store *store, int64_t key, Pb__Entry *entry, const char *td,
					     struct err *err),
			    const char *td, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct arena *outer = store->arena;
	Pb__Entry *entry;
	enum code rc;

	TRY(entry_by_key(store->db, key, arena, &entry, err));
	if (entry == NULL)
		return err_set(err, CODE_DATA_LOSS, "an entry in '%s' is missing", store->db->path);
	store->arena = arena;
	rc = run(store, key, entry, td, err);
	store->arena = outer;
	return rc;
}

static enum code drop(struct store *store, int64_t key, Pb__Entry *entry, const char *td __attribute__((unused)),
		      struct err *err)
{
	return entry_drop(store, key, entry, err);
}

enum code entry_drop_by_key(struct store *store, int64_t key, struct err *err)
{
	return with_entry(store, key, drop, NULL, err);
}

static enum code dissociate(struct store *store, int64_t key, Pb__Entry *old, const char *td, struct err *err)
{
	Pb__Entry *new = arena_memdup(store->arena, old, sizeof *old);
	size_t n = 0;

	new->federates_with = arena_alloc(store->arena, old->n_federates_with * sizeof *old->federates_with);
	for (size_t i = 0; i < old->n_federates_with; i++)
		if (strcmp(old->federates_with[i], td) != 0)
			new->federates_with[n++] = old->federates_with[i];
	new->n_federates_with = n;
	new->revision_number += entry_versions_matter(store);
	return entry_replace(store, key, old, new, err);
}

enum code entry_dissociate(struct store *store, int64_t key, const char *td, struct err *err)
{
	return with_entry(store, key, dissociate, td, err);
}

static enum code expired_keys(struct apply *a, int64_t *keys, size_t *n, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_open(a->store->db, SQL_ENTRY_EXPIRED, &q, err));
	query_int(&q, 1, a->command->entry_prune->before);
	query_int(&q, 2, PRUNE_MAX);
	for (*n = 0;; (*n)++) {
		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		keys[*n] = column_int(&q, 0);
	}
}

/* At most PRUNE_MAX at a time: `count` = that many means that there may be more. */
enum code apply_entry_prune(struct apply *a, struct err *err)
{
	int64_t *keys = arena_alloc(a->arena, PRUNE_MAX * sizeof *keys);
	size_t n;

	TRY(expired_keys(a, keys, &n, err));
	for (size_t i = 0; i < n; i++)
		TRY(entry_drop_by_key(a->store, keys[i], err));
	a->out->count = (uint32_t)n;
	a->out->changed = n > 0;
	return CODE_OK;
}

bool is_registrar_entry(const char *entry_id)
{
	return strncmp(entry_id, REGISTRAR_IDS, strlen(REGISTRAR_IDS)) == 0;
}
