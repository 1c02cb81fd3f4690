/* SPDX-License-Identifier: Apache-2.0 */
/* The snapshot file: see snapshot.h. Writing walks the tables in one read transaction; reading trusts nothing: lengths
 * are bounded before memory is asked for, and nothing counts before the digest at the end has been found right. */
#include "store/snapshot.h"

#include "base/fault.h"
#include "base/file.h"
#include "base/little_endian.h"
#include "base/text_hint.h"
#include "config/settings.h"
#include "proto/pb.h"
#include "store/reader.h"
#include "store/shared_settings.h"
#include "store/snapshot_partners.h"
#include "store/snapshot_sum.h"
#include "store/snapshot_token.h"
#include "store/state.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const char magic[] = { 'S', 'P', 'F', 'T', 'S', 'N', 'A', 'P' };

enum { PREFIX = 12, RECORD_HEAD = 5, FLUSH_AT = 256 << 10, READ_AHEAD = 256 << 10 };

OWNABLE_STRUCT(reader, reader_close)
OWNABLE_STRUCT(hasher, hasher_free)

/* --- writing --- */

struct writer {
	int fd;
	const char *path;
	struct db *db;
	struct buf out;
	uint64_t at;
	struct hasher *file, *rows;
	uint64_t sum[4];
	Pb__SnapshotEnd end;
	bool (*go_on)(void *ctx);
	void *ctx;
};

static enum code flush(struct writer *w, struct err *err)
{
	hasher_add(w->file, w->out.data, w->out.len);
	errno = ENOSPC;
	if (fault_at("snapshot.write") || !file_pwrite_paced(w->fd, w->out.data, w->out.len, w->at))
		return err_errno(err, errno == ENOSPC || errno == EDQUOT ? CODE_RESOURCE_EXHAUSTED : CODE_INTERNAL,
				 errno, "write", w->path);
	w->at += w->out.len;
	w->out.len = 0;
	if (w->go_on != NULL && !w->go_on(w->ctx))
		return err_set(err, CODE_CANCELLED, "the snapshot was canceled");
	return CODE_OK;
}

static enum code put(struct writer *w, enum snapshot_kind kind, struct span bytes, struct err *err)
{
	uint8_t head[RECORD_HEAD] = { (uint8_t)kind };

	if (bytes.len > SNAPSHOT_RECORD_MAX)
		return err_set(err, CODE_RESOURCE_EXHAUSTED, "a row of %zu bytes is too long for a snapshot",
			       bytes.len);
	le_put32(head + 1, (uint32_t)bytes.len);
	buf_append(&w->out, head, sizeof head);
	buf_append(&w->out, bytes.data, bytes.len);
	return w->out.len < FLUSH_AT ? CODE_OK : flush(w, err);
}

static enum code put_message(struct writer *w, enum snapshot_kind kind, const void *message, struct err *err)
{
	OWN_BUF bytes = { 0 };

	pb_encode_exact(message, &bytes);
	return put(w, kind, (struct span){ bytes.data, bytes.len }, err);
}

static void put_prefix(struct writer *w, uint32_t format)
{
	uint8_t prefix[PREFIX];

	memcpy(prefix, magic, sizeof magic);
	le_put32(prefix + 8, format);
	buf_append(&w->out, prefix, sizeof prefix);
}

static enum code add_settings(struct db *db, const struct config *config, struct arena *arena, Pb__SnapshotHead *head,
			      struct err *err)
{
	struct settings settings = { arena };
	struct strings unshared;

	TRY(shared_settings_read(db, arena, &head->shared_settings, err));
	head->shared_settings = head->shared_settings ?: "";
	head->node_settings = head->shared_settings;
	head->has_settings = true;
	if (config == NULL || config->tree == NULL || settings_parse(&settings, head->shared_settings, NULL) != CODE_OK)
		return CODE_OK;
	unshared = settings_import(&settings, config, true);
	head->node_settings = settings_text(&settings);
	head->unshared = unshared.items;
	head->n_unshared = unshared.n;
	return CODE_OK;
}

static enum code put_head(struct writer *w, const struct snapshot_taker *taker, struct arena *arena, const char **td,
			  struct err *err)
{
	Pb__SnapshotHead head = PB__SNAPSHOT_HEAD__INIT;
	OWN_QUERY meta = { 0 };
	OWN_QUERY cluster = { 0 };
	struct span digest;
	bool row;

	TRY(query_first(w->db, SQL_META_GET, NULL, &meta, &row, err));
	if (row)
		TRY(query_first(w->db, SQL_CLUSTER_GET, NULL, &cluster, &row, err));
	if (!row)
		return err_set(err, CODE_DATA_LOSS,
			       "state database '%s' is damaged: the applied index or the cluster record is missing",
			       w->db->path);
	head.trust_domain = *td = arena_strdup(arena, column_text(&meta, 0));
	head.revision = (uint64_t)column_int(&meta, 1);
	head.stamp_ms = column_int(&meta, 2);
	digest = column_blob_copy(&meta, 3, arena);
	head.state_digest = (ProtobufCBinaryData){ digest.len, (uint8_t *)digest.data };
	head.term = (uint64_t)column_int(&meta, 4 + NUMBERS);
	head.cluster_id = arena_strdup(arena, column_text(&cluster, 0));
	head.epoch = (uint64_t)column_int(&cluster, 1);
	head.taken_at = taker->taken_at;
	head.node_id = taker->node_id;
	head.node = taker->node;
	head.software = taker->software;
	head.keeps_fetched_bundles = true;
	head.n_federates_with = taker->config != NULL ? taker->config->n_federates_with : 0;
	head.federates_with = arena_alloc(arena, head.n_federates_with * sizeof *head.federates_with);
	for (size_t i = 0; i < head.n_federates_with; i++)
		head.federates_with[i] = taker->config->federates_with[i].trust_domain;
	TRY(add_settings(w->db, taker->config, arena, &head, err));
	return put_message(w, SNAPSHOT_HEAD, &head, err);
}

static enum code put_members(struct writer *w, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_open(w->db, SQL_MEMBER_ALL, &q, err));
	for (;; w->end.members++) {
		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		TRY(put(w, SNAPSHOT_MEMBER, column_blob(&q, 1), err));
	}
}

static enum code put_journals(struct writer *w, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_open(w->db, SQL_JOURNAL_ALL, &q, err));
	for (;; w->end.journals++) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__SnapshotJournal journal = PB__SNAPSHOT_JOURNAL__INIT;

		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		journal.node = column_text(&q, 0);
		journal.journal = message_unpack(&pb__journal__descriptor, column_blob(&q, 1), arena);
		if (journal.journal == NULL)
			return err_set(err, CODE_DATA_LOSS, "the CA journal of '%s' in '%s' is damaged", journal.node,
				       w->db->path);
		TRY(put_message(w, SNAPSHOT_JOURNAL, &journal, err));
	}
}

/* Rows of (seq, key, blob). `td` is the own trust domain, whose bundle is no part of what a restore replaces. */
static enum code put_blobs(struct writer *w, enum sql sql, enum snapshot_kind kind, const char *td, uint64_t *n,
			   struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_open(w->db, sql, &q, err));
	query_int(&q, 1, 0);
	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		struct span blob;

		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		blob = column_blob(&q, 2);
		if (kind == SNAPSHOT_ENTRY)
			TRY(snapshot_hide_token(w->db, blob, arena, &blob, err));
		TRY(put(w, kind, blob, err));
		if (kind == SNAPSHOT_BUNDLE && strcmp(column_text(&q, 1), td) == 0)
			continue;
		TRY(snapshot_sum(w->rows, w->sum, kind, blob, w->db->path, err));
		++*n;
	}
}

static void svid_of(const struct query *q, int at, Pb__AgentSvid *out)
{
	pb__agent_svid__init(out);
	out->serial = column_text(q, at);
	out->not_before = column_int(q, at + 1);
	out->not_after = column_int(q, at + 2);
}

static enum code put_agent(struct writer *w, const struct query *q, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__SnapshotAgent agent = PB__SNAPSHOT_AGENT__INIT;
	OWN_QUERY selectors = { 0 };
	const Pb__SelectorMatch *match;
	Pb__AgentSvid svid, renewed;
	bool row;

	agent.id = column_text(q, 0);
	agent.attestation_type = column_text(q, 2);
	agent.agent_version = column_text(q, 3);
	svid_of(q, 4, &svid);
	agent.svid = &svid;
	svid_of(q, 7, &renewed);
	agent.renewed = renewed.serial[0] == '\0' ? NULL : &renewed;
	agent.can_reattest = (column_int(q, 10) & AGENT_CAN_REATTEST) != 0;
	agent.brought_back = (column_int(q, 10) & AGENT_BROUGHT_BACK) != 0;
	agent.incarnation = (uint64_t)column_int(q, 11);
	TRY(query_first(w->db, SQL_AGENT_SELECTORS_GET, CELLS(INT(column_int(q, 1))), &selectors, &row, err));
	if (row) {
		match = message_unpack(&pb__selector_match__descriptor, column_blob(&selectors, 1), arena);
		if (match == NULL)
			return err_set(err, CODE_DATA_LOSS, "selectors of '%s' in '%s' are damaged", agent.id,
				       w->db->path);
		agent.n_selectors = match->n_selectors;
		agent.selectors = match->selectors;
	}
	return put_message(w, SNAPSHOT_AGENT, &agent, err);
}

static enum code put_agents(struct writer *w, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_open(w->db, SQL_AGENT_ALL, &q, err));
	query_int(&q, 1, 0);
	for (;; w->end.agents++) {
		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		TRY(put_agent(w, &q, err));
	}
}

/* *row: there is a role, and `q` is at the first one. */
static enum code open_roles(struct db *db, struct query *q, bool *row, struct err *err)
{
	TRY(table_exists(db, TABLE_ROLE, row, err));
	return *row ? query_first(db, SQL_ROLE_ALL, NULL, q, row, err) : CODE_OK;
}

static enum code has_roles(struct db *db, bool *out, struct err *err)
{
	OWN_QUERY q = { 0 };

	return open_roles(db, &q, out, err);
}

static enum code put_roles(struct writer *w, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(open_roles(w->db, &q, &row, err));
	for (; row; w->end.roles++) {
		TRY(put(w, SNAPSHOT_ROLE, column_blob(&q, 0), err));
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

static enum code put_end(struct writer *w, struct err *err)
{
	uint8_t content[32], digest[SNAPSHOT_DIGEST];
	enum code rc;

	digest_bytes(w->sum, content);
	w->end.content = (ProtobufCBinaryData){ sizeof content, content };
	rc = put_message(w, SNAPSHOT_END, &w->end, err);
	w->end.content = (ProtobufCBinaryData){ 0 };
	TRY(rc);
	TRY(flush(w, err));
	hasher_end(w->file, digest);
	errno = EIO;
	if (!file_pwrite(w->fd, digest, sizeof digest, w->at))
		return err_errno(err, CODE_INTERNAL, errno, "write", w->path);
	if (fault_at("snapshot.sync") || fsync(w->fd) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "sync", w->path);
	return CODE_OK;
}

static enum code put_all(struct writer *w, const char *state_path, const struct snapshot_taker *taker, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(reader) reader = NULL;
	OWN_STRUCT(view) view = NULL;
	const char *td;
	bool with_roles;

	if (taker->reader == NULL)
		TRY(reader_open(state_path, &reader, err));
	TRY(view_open(reader ?: taker->reader, &view, err)); /* from here on all is of one moment */
	w->db = view->db;
	TRY(has_roles(w->db, &with_roles, err));
	put_prefix(w, with_roles ? SNAPSHOT_FORMAT_ROLES : SNAPSHOT_FORMAT_FIRST);
	TRY(put_head(w, taker, arena, &td, err));
	TRY(put_members(w, err));
	TRY(put_journals(w, err));
	TRY(put_blobs(w, SQL_BUNDLE_ALL, SNAPSHOT_BUNDLE, td, &w->end.bundles, err));
	TRY(put_blobs(w, SQL_RELATIONSHIP_ALL, SNAPSHOT_RELATIONSHIP, td, &w->end.relationships, err));
	TRY(put_blobs(w, SQL_ENTRY_ALL, SNAPSHOT_ENTRY, td, &w->end.entries, err));
	TRY(put_agents(w, err));
	TRY(put_roles(w, err));
	return put_end(w, err);
}

enum code snapshot_take(const char *state_path, const char *to, const struct snapshot_taker *taker,
			bool (*go_on)(void *ctx), void *ctx, struct arena *arena, struct snapshot_about *out,
			struct err *err)
{
	OWN_STRUCT(hasher) file = hasher_new();
	OWN_STRUCT(hasher) rows = hasher_new();
	struct writer w = { .path = to, .file = file, .rows = rows, .go_on = go_on, .ctx = ctx };
	enum code rc;

	pb__snapshot_end__init(&w.end);
	hasher_begin(file);
	w.fd = open(to, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	if (w.fd < 0)
		return err_errno(err, CODE_INTERNAL, errno, "open", to);
	rc = put_all(&w, state_path, taker, err);
	close(w.fd);
	buf_done(&w.out);
	if (rc == CODE_OK)
		rc = snapshot_verify(to, NULL, arena, out, err); /* what has been written can be read */
	if (rc != CODE_OK)
		unlink(to);
	return rc;
}

/* --- reading --- */

struct snapshot {
	char *path;
	int fd;
	uint32_t format;
	uint64_t len, at; /* of the file; of what has been taken from it */
	struct hasher *hasher;
	struct buf ahead; /* read, not consumed: from `used` on */
	size_t used;
	uint8_t digest[SNAPSHOT_DIGEST];
	bool begun, ended, cut;
};

static enum code damaged(const struct snapshot *s, const char *how, struct err *err)
{
	return err_set(err, CODE_DATA_LOSS, "snapshot '%s' is %s; copy the file again, or use another snapshot",
		       s->path, how);
}

static enum code not_a_snapshot(const struct snapshot *s, struct err *err)
{
	uint8_t head[512];
	ssize_t got = file_pread(s->fd, head, sizeof head, 0);
	const char *format = got == 0 ? "empty" : text_foreign_format((struct span){ head, got < 0 ? 0 : (size_t)got });

	if (got >= 4 && memcmp(head, "\xff\xfeS\0", 4) == 0)
		format =
			"damaged by a conversion to UTF-16, as PowerShell's > makes it; save it again with a file name";
	if (got >= 10 && memcmp(head, "U1BGVFNOQV", 10) == 0)
		format = "encoded in base64; decode it with `base64 -d`";
	return err_set(err, CODE_INVALID_ARGUMENT, "'%s' is not a snapshot file%s%s", s->path,
		       format != NULL ? ": it is " : "", format != NULL ? format : "");
}

enum code snapshot_open(const char *path, struct snapshot **out, struct err *err)
{
	OWN_STRUCT(snapshot) s = xcalloc(1, sizeof *s);
	uint8_t prefix[PREFIX];
	off_t len;
	ssize_t got;

	s->path = xstrdup(path);
	s->hasher = hasher_new();
	s->fd = open(path, O_RDONLY | O_CLOEXEC);
	if (s->fd < 0)
		return err_errno(err, errno == ENOENT ? CODE_NOT_FOUND : CODE_INVALID_ARGUMENT, errno, "open", path);
	len = lseek(s->fd, 0, SEEK_END);
	got = len < 0 ? -1 : file_pread(s->fd, prefix, sizeof prefix, 0);
	if (got < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "read", path);
	if ((size_t)got < sizeof magic || memcmp(prefix, magic, sizeof magic) != 0)
		return not_a_snapshot(s, err);
	if (got == PREFIX && le_get32(prefix + 8) > SNAPSHOT_FORMAT)
		return err_set(
			err, CODE_UNIMPLEMENTED,
			"snapshot '%s' has format %u, but this version supports formats up to %d: use a newer version",
			path, le_get32(prefix + 8), SNAPSHOT_FORMAT);
	s->len = (uint64_t)len;
	if (s->len < PREFIX + RECORD_HEAD + SNAPSHOT_DIGEST)
		return damaged(s, "truncated", err);
	s->format = le_get32(prefix + 8);
	if (s->format < SNAPSHOT_FORMAT_FIRST)
		return damaged(s, "damaged", err);
	hasher_begin(s->hasher);
	hasher_add(s->hasher, prefix, PREFIX);
	s->at = PREFIX;
	*out = TAKE(s);
	return CODE_OK;
}

void snapshot_close(struct snapshot *s)
{
	if (s == NULL)
		return;
	if (s->fd >= 0)
		close(s->fd);
	hasher_free(s->hasher);
	buf_done(&s->ahead);
	free(s->path);
	free(s);
}

/* `n` bytes are in `ahead` from `used` on. */
static enum code fill(struct snapshot *s, size_t n, struct err *err)
{
	size_t have = s->ahead.len - s->used;
	uint64_t from = s->at + have;
	ssize_t got;

	if (have >= n)
		return CODE_OK;
	s->cut = n > s->len - s->at;
	if (s->cut)
		return damaged(s, "truncated", err);
	buf_consume(&s->ahead, s->used);
	s->used = 0;
	buf_reserve(&s->ahead, n - have + READ_AHEAD);
	got = file_pread(s->fd, s->ahead.data + have, n - have + READ_AHEAD, from);
	if (got < 0)
		return err_errno(err, CODE_INTERNAL, errno, "read", s->path);
	s->ahead.len += (size_t)got;
	return s->ahead.len >= n ? CODE_OK : damaged(s, "truncated", err);
}

static const uint8_t *consume(struct snapshot *s, size_t n)
{
	const uint8_t *at = s->ahead.data + s->used;

	s->used += n;
	s->at += n;
	return at;
}

static enum code check_end(struct snapshot *s, struct err *err)
{
	uint8_t counted[SNAPSHOT_DIGEST];

	if (s->len - s->at != SNAPSHOT_DIGEST)
		return damaged(s,
			       s->len - s->at < SNAPSHOT_DIGEST ? "truncated"
								: "damaged: unexpected data follows the last record",
			       err);
	hasher_end(s->hasher, counted);
	if (file_pread(s->fd, s->digest, SNAPSHOT_DIGEST, s->at) != SNAPSHOT_DIGEST)
		return damaged(s, "truncated", err);
	if (memcmp(counted, s->digest, SNAPSHOT_DIGEST) != 0)
		return damaged(s, "damaged: the digest does not match the content", err);
	s->ended = true;
	return CODE_OK;
}

static bool is_record_kind(const struct snapshot *s, enum snapshot_kind kind)
{
	return (kind >= SNAPSHOT_HEAD && kind <= SNAPSHOT_END) ||
	       (kind == SNAPSHOT_ROLE && s->format >= SNAPSHOT_FORMAT_ROLES);
}

enum code snapshot_next(struct snapshot *s, enum snapshot_kind *kind, struct span *bytes, struct err *err)
{
	const uint8_t *head;
	uint32_t len;

	TRY(fill(s, RECORD_HEAD, err));
	head = s->ahead.data + s->used;
	len = le_get32(head + 1);
	*kind = (enum snapshot_kind)head[0];
	if (!is_record_kind(s, *kind) || (*kind == SNAPSHOT_HEAD) == s->begun || len > SNAPSHOT_RECORD_MAX)
		return damaged(s, "damaged", err);
	TRY(fill(s, RECORD_HEAD + len, err));
	hasher_add(s->hasher, s->ahead.data + s->used, RECORD_HEAD + len);
	*bytes = (struct span){ consume(s, RECORD_HEAD + len) + RECORD_HEAD, len };
	s->begun = true;
	return *kind == SNAPSHOT_END ? check_end(s, err) : CODE_OK;
}

enum code snapshot_check_start(const char *path, struct err *err)
{
	OWN_STRUCT(snapshot) s = NULL;
	enum snapshot_kind kind;
	struct span bytes;
	enum code rc = CODE_OK;

	TRY(snapshot_open(path, &s, err));
	while (rc == CODE_OK && !s->ended)
		rc = snapshot_next(s, &kind, &bytes, err);
	return s->cut || s->len - s->at < SNAPSHOT_DIGEST ? CODE_OK : rc;
}

/* --- verifying --- */

struct verifying {
	struct snapshot *s;
	struct hasher *rows;
	uint64_t sum[4];
	Pb__SnapshotEnd counted;
	const char *td;
};

static const ProtobufCMessageDescriptor *type_of(enum snapshot_kind kind)
{
	static const ProtobufCMessageDescriptor *const types[] = {
		[SNAPSHOT_HEAD] = &pb__snapshot_head__descriptor,
		[SNAPSHOT_MEMBER] = &pb__member__descriptor,
		[SNAPSHOT_JOURNAL] = &pb__snapshot_journal__descriptor,
		[SNAPSHOT_BUNDLE] = &pb__bundle__descriptor,
		[SNAPSHOT_RELATIONSHIP] = &pb__federation_relationship__descriptor,
		[SNAPSHOT_ENTRY] = &pb__entry__descriptor,
		[SNAPSHOT_AGENT] = &pb__snapshot_agent__descriptor,
		[SNAPSHOT_END] = &pb__snapshot_end__descriptor,
		[SNAPSHOT_ROLE] = &pb__role__descriptor,
	};

	return types[kind];
}

void *snapshot_message(enum snapshot_kind kind, struct span bytes, struct arena *arena)
{
	return message_unpack(type_of(kind), bytes, arena);
}

static enum code count(struct verifying *v, enum snapshot_kind kind, struct span bytes, const void *message,
		       struct err *err)
{
	bool summed = true;

	switch (kind) {
	case SNAPSHOT_MEMBER:
		v->counted.members++;
		return CODE_OK;
	case SNAPSHOT_JOURNAL:
		v->counted.journals++;
		return CODE_OK;
	case SNAPSHOT_AGENT:
		v->counted.agents++;
		return CODE_OK;
	case SNAPSHOT_ROLE:
		v->counted.roles++;
		return CODE_OK;
	case SNAPSHOT_BUNDLE:
		summed = strcmp(((const Pb__Bundle *)message)->trust_domain, v->td) != 0;
		v->counted.bundles += summed;
		break;
	case SNAPSHOT_RELATIONSHIP:
		v->counted.relationships++;
		break;
	case SNAPSHOT_ENTRY:
		v->counted.entries++;
		break;
	default:
		return CODE_OK;
	}
	return summed ? snapshot_sum(v->rows, v->sum, kind, bytes, v->s->path, err) : CODE_OK;
}

static enum code check_counts(const struct verifying *v, const Pb__SnapshotEnd *end, struct err *err)
{
	uint8_t content[32];

	digest_bytes(v->sum, content);
	if (end->entries != v->counted.entries || end->agents != v->counted.agents ||
	    end->bundles != v->counted.bundles || end->relationships != v->counted.relationships ||
	    end->members != v->counted.members || end->journals != v->counted.journals ||
	    end->roles != v->counted.roles || end->content.len != sizeof content ||
	    memcmp(end->content.data, content, sizeof content) != 0)
		return damaged(v->s, "damaged: the content does not match the totals in the last record", err);
	return CODE_OK;
}

static enum code verify(struct verifying *v, struct arena *arena, struct snapshot_about *out, struct err *err)
{
	enum snapshot_kind kind;
	struct span bytes;

	do {
		OWN_STRUCT(arena) passing = arena_new();
		bool kept;
		void *message;

		TRY(snapshot_next(v->s, &kind, &bytes, err));
		kept = kind == SNAPSHOT_HEAD || kind == SNAPSHOT_END;
		message = snapshot_message(kind, bytes, kept ? arena : passing);
		if (message == NULL)
			return damaged(v->s, "damaged", err);
		if (kind == SNAPSHOT_HEAD) {
			out->head = message;
			v->td = out->head->trust_domain;
		}
		TRY(count(v, kind, bytes, message, err));
		if (kind == SNAPSHOT_END)
			out->end = message;
	} while (kind != SNAPSHOT_END);
	return check_counts(v, out->end, err);
}

enum code snapshot_verify(const char *path, const char *trust_domain, struct arena *arena, struct snapshot_about *out,
			  struct err *err)
{
	OWN_STRUCT(snapshot) s = NULL;
	OWN_STRUCT(hasher) rows = hasher_new();
	struct snapshot_about about = { 0 };
	struct verifying v = { .rows = rows };

	TRY(snapshot_open(path, &s, err));
	v.s = s;
	pb__snapshot_end__init(&v.counted);
	TRY(verify(&v, arena, &about, err));
	if (trust_domain != NULL && trust_domain[0] != '\0' && strcmp(trust_domain, about.head->trust_domain) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "snapshot '%s' belongs to trust domain '%s', but this server's trust domain is '%s'",
			       path, about.head->trust_domain, trust_domain);
	about.len = s->len;
	memcpy(about.digest, s->digest, sizeof about.digest);
	*out = about;
	return CODE_OK;
}

/* --- for a running cluster --- */

static enum code note_bundle(uint64_t seq __attribute__((unused)), const char *td, struct span blob, void *ctx,
			     struct err *err __attribute__((unused)))
{
	struct partners *partners = ctx;

	blob.data = arena_memdup(partners->arena, blob.data, blob.len);
	partners_get(partners, td)->bundle[PARTNER_NOW] = blob;
	return CODE_OK;
}

static enum code note_relationship(uint64_t seq __attribute__((unused)), const Pb__FederationRelationship *relationship,
				   void *partners, struct err *err __attribute__((unused)))
{
	partners_get(partners, relationship->trust_domain)->related[PARTNER_NOW] = true;
	return CODE_OK;
}

static enum code read_partners(struct partners *partners, const char *state_path, const struct config *config,
			       struct err *err)
{
	OWN_STRUCT(reader) reader = NULL;
	OWN_STRUCT(view) view = NULL;

	for (size_t i = 0; i < config->n_federates_with; i++)
		partners_get(partners, config->federates_with[i].trust_domain)->configured[PARTNER_NOW] = true;
	TRY(reader_open(state_path, &reader, err));
	TRY(view_open(reader, &view, err));
	TRY(view_bundles(view, 0, 0, note_bundle, partners, err));
	partners_get(partners, config->trust_domain)->bundle[PARTNER_NOW].len = 0; /* the local bundle */
	return view_relationships(view, 0, 0, partners->arena, note_relationship, partners, err);
}

static enum code needs_rewrite(const char *path, const struct partners *partners, bool *out, struct err *err)
{
	OWN_STRUCT(snapshot) s = NULL;
	enum snapshot_kind kind;
	struct span bytes;

	TRY(snapshot_open(path, &s, err));
	*out = s->format != SNAPSHOT_FORMAT_FIRST;
	for (size_t i = 0; i < partners->n; i++)
		*out |= partners_keep_bundle(partners, partners->items[i].trust_domain);
	do {
		TRY(snapshot_next(s, &kind, &bytes, err));
		*out |= kind == SNAPSHOT_ENTRY && snapshot_hides_token(bytes);
	} while (kind != SNAPSHOT_END && !*out);
	return CODE_OK;
}

static enum code put_kept_bundles(struct writer *w, const struct partners *partners, struct err *err)
{
	for (size_t i = 0; i < partners->n; i++) {
		const struct partner *p = &partners->items[i];

		if (!partners_keep_bundle(partners, p->trust_domain))
			continue;
		TRY(put(w, SNAPSHOT_BUNDLE, p->bundle[PARTNER_NOW], err));
		TRY(snapshot_sum(w->rows, w->sum, SNAPSHOT_BUNDLE, p->bundle[PARTNER_NOW], w->path, err));
		w->end.bundles += p->bundle[PARTNER_IN_FILE].len == 0;
	}
	return CODE_OK;
}

/* The same records, except for the tokens, the roles and the kept bundles; the sum follows from what is written. */
static enum code rewrite(struct writer *w, struct snapshot *from, const struct known_tokens *known,
			 const struct partners *partners, const char *td, struct err *err)
{
	bool past_bundles = false;

	put_prefix(w, SNAPSHOT_FORMAT_FIRST);
	w->end.roles = 0;
	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		enum snapshot_kind kind;
		struct span bytes;
		const Pb__Bundle *bundle;

		TRY(snapshot_next(from, &kind, &bytes, err));
		if (kind > SNAPSHOT_BUNDLE && !past_bundles)
			TRY(put_kept_bundles(w, partners, err));
		past_bundles |= kind > SNAPSHOT_BUNDLE;
		if (kind == SNAPSHOT_END)
			return put_end(w, err);
		bundle = kind == SNAPSHOT_BUNDLE ? snapshot_message(kind, bytes, arena) : NULL;
		if (kind == SNAPSHOT_ROLE || (bundle != NULL && partners_keep_bundle(partners, bundle->trust_domain)))
			continue;
		if (kind == SNAPSHOT_ENTRY)
			bytes = snapshot_show_token(known, bytes, arena);
		TRY(put(w, kind, bytes, err));
		if (kind == SNAPSHOT_ENTRY || kind == SNAPSHOT_RELATIONSHIP ||
		    (bundle != NULL && strcmp(bundle->trust_domain, td) != 0))
			TRY(snapshot_sum(w->rows, w->sum, kind, bytes, w->path, err));
	}
}

static enum code rewrite_file(const char *path, const char *to, const char *state_path, const struct partners *partners,
			      const struct snapshot_about *about, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(hasher) file = hasher_new();
	OWN_STRUCT(hasher) rows = hasher_new();
	OWN_STRUCT(snapshot) from = NULL;
	OWN_STRUCT(reader) reader = NULL;
	OWN_STRUCT(view) view = NULL;
	struct writer w = { .path = to, .file = file, .rows = rows, .end = *about->end };
	struct known_tokens *known;
	enum code rc;

	TRY(snapshot_open(path, &from, err));
	TRY(reader_open(state_path, &reader, err));
	TRY(view_open(reader, &view, err));
	TRY(known_tokens_read(reader->db, arena, &known, err));
	hasher_begin(file);
	w.fd = open(to, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	if (w.fd < 0)
		return err_errno(err, CODE_INTERNAL, errno, "open", to);
	rc = rewrite(&w, from, known, partners, about->head->trust_domain, err);
	close(w.fd);
	buf_done(&w.out);
	return rc;
}

enum code snapshot_prepare_restore(const char *path, const char *state_path, const struct config *config,
				   struct arena *arena, struct snapshot_about *about, struct err *err)
{
	const char *to = arena_printf(arena, "%s.tmp", path);
	struct partners partners = { arena };
	bool needed = false;
	enum code rc;

	TRY(read_partners(&partners, state_path, config, err));
	TRY(partners_read(&partners, PARTNER_IN_FILE, path, err));
	TRY(needs_rewrite(path, &partners, &needed, err));
	if (!needed)
		return CODE_OK;
	rc = rewrite_file(path, to, state_path, &partners, about, err);
	if (rc == CODE_OK)
		rc = snapshot_verify(to, NULL, arena, about, err);
	if (rc == CODE_OK && rename(to, path) != 0)
		rc = err_errno(err, CODE_INTERNAL, errno, "rename", to);
	if (rc != CODE_OK)
		unlink(to);
	return rc;
}
