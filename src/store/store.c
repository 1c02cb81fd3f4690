/* SPDX-License-Identifier: Apache-2.0 */
/* The writer: opening the file, whole log entries in one transaction, the applied index and the digest in it. */
#include "store/changes.h"
#include "store/derived.h"
#include "store/history.h"
#include "store/role_inside.h"
#include "store/selector_index.h"

#include "base/fault.h"
#include "base/little_endian.h"

#include <errno.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
	STATE_APPLICATION_ID = 0x53504654, /* "SPFT": ours, whatever the name of the product */
	INDEX_STEP_BLOCKS = 8,
};

void store_token_hash(const char *token, uint8_t out[32])
{
	SHA256((const unsigned char *)token, strlen(token), out);
}

static enum code pragma_int(struct db *db, const char *text, int64_t *out, struct err *err)
{
	sqlite3_stmt *statement;
	int rc = sqlite3_prepare_v2(db->handle, text, -1, &statement, NULL);

	if (rc == SQLITE_OK)
		rc = sqlite3_step(statement);
	if (rc == SQLITE_ROW)
		*out = sqlite3_column_int64(statement, 0);
	sqlite3_finalize(statement);
	if (rc == SQLITE_ROW)
		return CODE_OK;
	return err_sqlite(db, "read", err);
}

static enum code meta_write(struct store *store, struct err *err)
{
	OWN_QUERY q = { 0 };
	uint8_t digest[32];
	bool row;

	digest_bytes(store->digest, digest);
	TRY(query_open(store->db, SQL_META_SET, &q, err));
	query_text(&q, 1, store->trust_domain);
	query_int(&q, 2, (int64_t)store->index);
	query_int(&q, 3, store->now_ms);
	query_blob(&q, 4, digest, sizeof digest);
	for (int i = 0; i < NUMBERS; i++)
		query_int(&q, 5 + i, (int64_t)store->numbers[i]);
	query_int(&q, 5 + NUMBERS, (int64_t)store->index_term);
	return query_step(&q, &row, err);
}

static enum code meta_read(struct store *store, struct err *err)
{
	OWN_QUERY q = { 0 };
	struct span digest;
	bool row;

	TRY(query_first(store->db, SQL_META_GET, NULL, &q, &row, err));
	if (!row)
		return err_set(err, CODE_DATA_LOSS, "state database '%s' is damaged: the applied index is missing",
			       store->db->path);
	free(store->trust_domain);
	store->trust_domain = xstrdup(column_text(&q, 0));
	store->applied = store->index = (uint64_t)column_int(&q, 1);
	store->stamp_ms = store->now_ms = column_int(&q, 2);
	digest = column_blob(&q, 3);
	if (digest.len != 32)
		return err_set(err, CODE_DATA_LOSS,
			       "state database '%s' is damaged: the digest has an invalid length of %zu bytes",
			       store->db->path, digest.len);
	for (int i = 0; i < 4; i++)
		store->digest[i] = le_get64(digest.data + 8 * i);
	for (int i = 0; i < NUMBERS; i++)
		store->numbers[i] = (uint64_t)column_int(&q, 4 + i);
	store->term = store->index_term = (uint64_t)column_int(&q, 4 + NUMBERS);
	return CODE_OK;
}

static enum code make_schema(struct store *store, struct err *err)
{
	char text[256];

	TRY(db_exec(store->db, "BEGIN IMMEDIATE", err));
	TRY(db_exec(store->db, schema_text, err));
	snprintf(text, sizeof text,
		 "PRAGMA application_id = %d; PRAGMA user_version = %d;"
		 "INSERT INTO meta VALUES(1, '', 0, 0, x'', 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)",
		 STATE_APPLICATION_ID, FORMAT_FIRST);
	TRY(db_exec(store->db, text, err));
	store->trust_domain = xstrdup("");
	digest_numbers(store, store->digest, store->numbers, true);
	TRY(meta_write(store, err));
	if (fault_at("store.create"))
		return err_set(err, CODE_INTERNAL, "cannot create '%s': fault injected", store->db->path);
	return db_exec(store->db, "COMMIT", err);
}

static enum code check_format(struct store *store, bool *empty, struct err *err)
{
	int64_t application = 0, format = 0, tables = 0;

	TRY(pragma_int(store->db, "PRAGMA application_id", &application, err));
	TRY(pragma_int(store->db, "PRAGMA user_version", &format, err));
	TRY(pragma_int(store->db, "SELECT count(*) FROM sqlite_schema", &tables, err));
	*empty = application == 0 && format == 0 && tables == 0;
	if (*empty)
		return CODE_OK;
	if (application != STATE_APPLICATION_ID)
		return err_set(err, CODE_FAILED_PRECONDITION, "'%s' is not a valid state database",
			       store->db->path);
	if (format > FORMAT_NEWEST)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "state database '%s' has format %lld, but this version supports formats up to %d: run a "
			       "newer version",
			       store->db->path, (long long)format, FORMAT_NEWEST);
	return CODE_OK;
}

enum code store_raise_format(struct store *store, enum state_format format, struct err *err)
{
	int64_t present = 0;
	char text[64];

	TRY(pragma_int(store->db, "PRAGMA user_version", &present, err));
	if (present >= format)
		return CODE_OK;
	for (int next = FORMAT_FIRST + 1; next <= (int)format; next++)
		if (next > present)
			TRY(db_exec(store->db, schema_upgrades[next], err));
	snprintf(text, sizeof text, "PRAGMA user_version = %d", (int)format);
	return db_exec(store->db, text, err);
}

static enum code check_trust_domain(const struct store *store, const char *trust_domain, struct err *err)
{
	if (trust_domain[0] == '\0' || store->trust_domain[0] == '\0' || strcmp(store->trust_domain, trust_domain) == 0)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "state database '%s' belongs to trust domain '%s', but the configured trust domain is '%s'",
		       store->db->path, store->trust_domain, trust_domain);
}

static enum code claim_trust_domain(struct store *store, const char *trust_domain, struct err *err)
{
	TRY(check_trust_domain(store, trust_domain, err));
	if (trust_domain[0] == '\0' || store->trust_domain[0] != '\0')
		return CODE_OK;
	free(store->trust_domain);
	store->trust_domain = xstrdup(trust_domain);
	return meta_write(store, err);
}

static int note_wal(void *store, sqlite3 *handle __attribute__((unused)), const char *name __attribute__((unused)),
		    int frames)
{
	((struct store *)store)->wal_frames = (uint32_t)frames;
	return SQLITE_OK;
}

static enum code open_file(struct store *store, const char *path, const char *trust_domain, struct err *err)
{
	bool empty;

	TRY(db_open(path, DB_WRITER, &store->db, err));
	TRY(check_format(store, &empty, err));
	TRY(db_exec(store->db, "PRAGMA journal_mode = WAL", err));
	sqlite3_wal_hook(store->db->handle, note_wal, store);
	if (empty)
		TRY(make_schema(store, err));
	TRY(meta_read(store, err));
	TRY(selector_index_open(store, err));
	return claim_trust_domain(store, trust_domain, err);
}

void store_remove_files(const char *path)
{
	static const char *const ends[] = { "", "-wal", "-shm", "-journal" };
	OWN_BUF name = { 0 };

	for (size_t i = 0; i < sizeof ends / sizeof ends[0]; i++) {
		name.len = 0;
		buf_printf(&name, "%s%s", path, ends[i]);
		unlink(buf_text(&name));
	}
}

static enum code open_store(const char *path, const char *trust_domain, bool will_write, struct store **out,
			    struct err *err)
{
	struct store *store = xcalloc(1, sizeof *store);
	bool was_there = access(path, F_OK) == 0;
	enum code rc;

	store->hasher = hasher_new();
	rc = open_file(store, path, trust_domain, err);
	if (rc == CODE_OK && will_write)
		rc = derived_open(store, err);
	if (rc != CODE_OK) {
		store_close(store);
		if (!was_there)
			store_remove_files(path);
		return rc;
	}
	*out = store;
	return CODE_OK;
}

enum code store_open(const char *path, const char *trust_domain, struct store **out, struct err *err)
{
	return open_store(path, trust_domain, true, out, err);
}

enum code store_open_to_inspect(const char *path, const char *trust_domain, struct store **out, struct err *err)
{
	return open_store(path, trust_domain, false, out, err);
}

void store_close(struct store *store)
{
	if (store == NULL)
		return;
	db_close(store->db);
	history_close(store);
	hasher_free(store->hasher);
	buf_done(&store->scratch);
	buf_done(&store->topics);
	free(store->trust_domain);
	free(store);
}

void store_abandon(struct store *store)
{
	if (store != NULL)
		db_abandon(TAKE(store->db));
	store_close(store);
}

uint32_t store_wal_frames(const struct store *store)
{
	return store->wal_frames;
}

uint64_t store_applied(const struct store *store)
{
	return store->applied;
}

int64_t store_stamp_ms(const struct store *store)
{
	return store->stamp_ms;
}

void store_digest(const struct store *store, uint8_t out[32])
{
	digest_bytes(store->digest, out);
}

const char *store_trust_domain(const struct store *store)
{
	return store->trust_domain;
}

enum code store_recount_digest(struct store *store, uint8_t out[32], struct err *err)
{
	uint64_t digest[4];

	TRY(state_digest(store, digest, err));
	digest_bytes(digest, out);
	return CODE_OK;
}

static enum code conf_write(struct store *store, uint64_t index, struct span conf, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	return query_first(store->db, SQL_CONF_SET, CELLS(INT(index), BLOB(conf)), &q, &row, err);
}

enum code store_position(struct store *store, struct arena *arena, struct store_position *out, struct err *err)
{
	OWN_QUERY q = { 0 };
	struct span conf;
	bool row;

	TRY(query_first(store->db, SQL_CONF_GET, NULL, &q, &row, err));
	if (!row)
		return err_set(err, CODE_DATA_LOSS, "state database '%s' is damaged: the Raft configuration is missing",
			       store->db->path);
	conf = column_blob(&q, 1);
	*out = (struct store_position){
		.index = store->applied,
		.term = store->term,
		.conf_index = (uint64_t)column_int(&q, 0),
		.conf = { arena_memdup(arena, conf.data, conf.len), conf.len },
	};
	return CODE_OK;
}

/* Else the newest changes are there, and not in the file itself. */
static bool has_no_log(const char *path)
{
	OWN_BUF name = { 0 };
	struct stat st;

	buf_printf(&name, "%s-wal", path);
	return stat(buf_text(&name), &st) == 0 ? st.st_size == 0 : errno == ENOENT;
}

enum code store_look(const char *path, const char *trust_domain, struct arena *arena, struct store_position *out, struct err *err)
{
	struct store store = { 0 };
	struct err found = { 0 };
	bool empty = true;
	enum code rc = db_open(path, DB_LOOK, &store.db, &found);

	*out = (struct store_position){ 0 };
	if (rc == CODE_OK)
		rc = check_format(&store, &empty, &found);
	if (rc == CODE_OK && !empty)
		rc = meta_read(&store, &found);
	if (rc == CODE_OK && !empty)
		rc = check_trust_domain(&store, trust_domain, &found);
	if (rc == CODE_OK && !empty && has_no_log(path) && store_position(&store, arena, out, NULL) != CODE_OK)
		*out = (struct store_position){ 0 };
	db_close(store.db);
	free(store.trust_domain);
	return rc == CODE_FAILED_PRECONDITION ? err_set(err, rc, "%s", found.text) : CODE_OK;
}

enum code store_probe(const char *path, struct err *err)
{
	struct store store = { 0 };
	struct stat st;
	bool empty;
	enum code rc;

	if (stat(path, &st) == 0 && st.st_size == 0) /* SQLite would delete the WAL of an empty file */
		return err_set(err, CODE_DATA_LOSS, "state database '%s' is empty", path);
	rc = db_open(path, DB_READER, &store.db, err);
	if (rc == CODE_OK)
		rc = check_format(&store, &empty, err);
	if (rc == CODE_OK)
		rc = meta_read(&store, err);
	db_abandon(store.db);
	free(store.trust_domain);
	return rc;
}

static void renumber_digest(struct store *store, const uint64_t before[NUMBERS])
{
	if (memcmp(before, store->numbers, sizeof store->numbers) == 0)
		return;
	digest_numbers(store, store->digest, before, false);
	digest_numbers(store, store->digest, store->numbers, true);
}

static enum code end_batch(struct store *store, struct err *err)
{
	uint64_t blocks = (store->numbers[SEQ_ENTRY] - store->first_entry_seq) / SELECTOR_BLOCK + 1;
	OWN_QUERY q = { 0 };
	bool row;

	TRY(meta_write(store, err));
	TRY(derived_confirm(store, err));
	if (fault_at("store.commit"))
		return err_set(err, CODE_INTERNAL, "cannot commit to '%s': fault injected", store->db->path);
	TRY(selector_index_extend(store, blocks, err)); /* as many as this batch can have completed */
	topics_announce(&store->topics);
	TRY(query_first(store->db, SQL_COMMIT, NULL, &q, &row, err));
	if (fault_at("store.committed")) /* durable, and nobody has been told */
		return err_set(err, CODE_INTERNAL, "cannot continue after a commit to '%s': fault injected",
			       store->db->path);
	store->applied = store->index;
	store->term = store->index_term;
	store->stamp_ms = store->now_ms;
	topics_publish(&store->topics);
	changes_publish(store->changed_parts);
	store->changed_parts = 0;
	db_report_steps(store->db, true);
	return CODE_OK;
}

static enum code begin_batch(struct store *store, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	if (fault_at("store.begin"))
		return err_set(err, CODE_INTERNAL, "cannot begin a transaction on '%s': fault injected",
			       store->db->path);
	store->first_entry_seq = store->numbers[SEQ_ENTRY];
	return query_first(store->db, SQL_BEGIN, NULL, &q, &row, err);
}

/* A caller with a role cannot change roles or rights, so its consecutive commands can share a role cache. */
static bool have_same_roles(const Pb__Command *a, const Pb__Command *b)
{
	bool same = a->right == PB__COMMAND__RIGHT__ROLE && b->right == a->right && strcmp(a->caller, b->caller) == 0 &&
		    a->n_admin_ids == b->n_admin_ids;

	for (size_t i = 0; same && i < a->n_admin_ids; i++)
		same = strcmp(a->admin_ids[i], b->admin_ids[i]) == 0;
	return same;
}

static enum code apply_items(struct store *store, struct store_parcel *parcel, struct arena *arena, struct err *err)
{
	OWN_ROLE_CACHE cache = { 0 };
	enum code rc = CODE_OK;

	store->role_cache = &cache;
	for (size_t i = 0; i < parcel->n && rc == CODE_OK; i++) {
		if (i > 0 && !have_same_roles(parcel->items[i - 1].command, parcel->items[i].command))
			role_cache_clear(&cache);
		rc = apply_command(store, parcel->items[i].command, arena, &parcel->items[i].outcome, err);
	}
	store->role_cache = NULL;
	return rc;
}

/* Everything of one log entry, in the transaction that is open. */
static enum code apply_step(struct store *store, const struct store_step *step, struct arena *arena, struct err *err)
{
	TRY(requests_expire(store, err));
	for (size_t p = 0; p < step->n_parcels; p++) {
		struct store_parcel *parcel = &step->parcels[p];

		parcel->repeated = false;
		if (parcel->boot != 0)
			TRY(origin_note(store, parcel->boot, parcel->sequence, &parcel->repeated, err));
		if (!parcel->repeated)
			TRY(apply_items(store, parcel, arena, err));
	}
	TRY(history_end_step(store, err));
	if (step->conf.len > 0)
		return conf_write(store, step->index, step->conf, err);
	return CODE_OK;
}

/* V6: what takes trust away is on the disk before it is acknowledged; V8: so is a new authority, before the leader hears that this
 * node has it. A node whose machine has lost power starts from its file, and may answer agents before it hears a leader. */
static bool changes_trust(const struct store_step *step)
{
	for (size_t p = 0; p < step->n_parcels; p++)
		for (size_t i = 0; i < step->parcels[p].n; i++)
			switch (step->parcels[p].items[i].command->kind_case) {
			case PB__COMMAND__KIND_AGENT_BAN:
			case PB__COMMAND__KIND_AGENT_DELETE:
			case PB__COMMAND__KIND_AUTHORITY_TAINT:
			case PB__COMMAND__KIND_AUTHORITY_REVOKE:
			case PB__COMMAND__KIND_BUNDLE_APPEND:
			case PB__COMMAND__KIND_RESTORE:
			case PB__COMMAND__KIND_LOGIN_REVOKE:
			case PB__COMMAND__KIND_ROLE_SET:
			case PB__COMMAND__KIND_ROLE_DELETE:
			case PB__COMMAND__KIND_SETTINGS_SET:
				return true;
			default:
				if (command_changes_federation(step->parcels[p].items[i].command))
					return true;
			}
	return false;
}

static enum code carry_out(struct store *store, struct store_step *step, struct arena *arena, struct err *err)
{
	uint64_t numbers[NUMBERS];

	memcpy(numbers, store->numbers, sizeof numbers);
	store->index = step->index;
	store->index_term = step->term;
	store->now_ms = step->stamp_ms;
	store->arena = arena;
	store->snapshot = step->snapshot;
	TRY(apply_step(store, step, arena, err));
	renumber_digest(store, numbers);
	store_digest(store, step->digest);
	return CODE_OK;
}

/* The first read after a commit stores a read mark in SQLite's memory-mapped -shm file. On a frozen file system that
 * store blocks. So the writer makes the first read, and the event loops find the mark in place. */
static void set_read_mark(struct store *store)
{
	OWN_QUERY q = { 0 };
	bool row;

	if (query_open(store->db, SQL_VIEW, &q, NULL) == CODE_OK)
		query_step(&q, &row, NULL);
}

enum code store_index_step(struct store *store, struct err *err)
{
	TRY(begin_batch(store, err));
	TRY(selector_index_extend(store, INDEX_STEP_BLOCKS, err));
	TRY(end_batch(store, err));
	set_read_mark(store);
	return CODE_OK;
}

enum code store_apply_steps(struct store *store, struct store_step *steps, size_t n, struct arena *arena, struct err *err)
{
	uint64_t before = store->applied;
	bool synced = false;

	for (size_t i = 0; i < n; before = steps[i++].index) {
		if (steps[i].index <= before)
			return err_set(err, CODE_INTERNAL,
				       "cannot apply index %llu: index %llu was already applied to '%s'",
				       (unsigned long long)steps[i].index, (unsigned long long)before, store->db->path);
		synced |= changes_trust(&steps[i]);
	}
	if (synced)
		TRY(db_exec(store->db, "PRAGMA synchronous = FULL", err));
	TRY(begin_batch(store, err));
	for (size_t i = 0; i < n; i++)
		TRY(carry_out(store, &steps[i], arena, err));
	TRY(end_batch(store, err));
	set_read_mark(store);
	return synced ? db_exec(store->db, "PRAGMA synchronous = NORMAL", err) : CODE_OK;
}

enum code store_edit(struct store *store, const struct store_step *at,
		     enum code (*change)(struct store *store, void *ctx, struct err *err), void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	uint64_t numbers[NUMBERS];

	TRY(db_exec(store->db, "PRAGMA synchronous = FULL", err));
	memcpy(numbers, store->numbers, sizeof numbers);
	store->index = at->index;
	store->index_term = at->term;
	store->now_ms = at->stamp_ms;
	store->arena = arena;
	TRY(begin_batch(store, err));
	TRY(change(store, ctx, err));
	TRY(conf_write(store, at->index, at->conf, err));
	renumber_digest(store, numbers);
	TRY(end_batch(store, err));
	store->arena = NULL;
	return db_exec(store->db, "PRAGMA synchronous = NORMAL", err);
}

enum code store_rebase(struct store *store, struct span conf, struct err *err)
{
	TRY(db_exec(store->db, "PRAGMA synchronous = FULL", err));
	store->index = store->applied;
	store->index_term = store->term;
	TRY(begin_batch(store, err));
	TRY(conf_write(store, store->applied, conf, err));
	TRY(end_batch(store, err));
	return db_exec(store->db, "PRAGMA synchronous = NORMAL", err);
}

enum code command_check(const Pb__Command *command, struct err *err)
{
	if (command->format != COMMAND_FORMAT)
		return err_set(err, CODE_UNIMPLEMENTED,
			       "the command has format %u, but this version supports only format %d", command->format,
			       COMMAND_FORMAT);
	if (!command_kind_known(command->kind_case))
		return err_set(err, CODE_UNIMPLEMENTED, "this version does not support command kind %d",
			       (int)command->kind_case);
	return CODE_OK;
}
