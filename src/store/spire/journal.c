/* SPDX-License-Identifier: Apache-2.0 */
/* CA journals: SPIRE's say what ours do, under other numbers. */
#include "store/spire/inside.h"

#include "base/file.h"
#include "base/pem_text.h"
#include "ca/x509.h"
#include "spire_journal.pb-c.h"

#include <string.h>

static Pb__Journal__Status status_of(int32_t status)
{
	return status == PB__JOURNAL__STATUS__PREPARED || status == PB__JOURNAL__STATUS__ACTIVE ? (Pb__Journal__Status)status : PB__JOURNAL__STATUS__OLD;
}

/* What older servers have not written is in the certificate. NULL: it is none. */
static Pb__Journal__X509Authority *read_ca(const Pb__SpireCa *from, struct arena *arena)
{
	Pb__Journal__X509Authority ca = PB__JOURNAL__X509_AUTHORITY__INIT;
	struct x509_facts facts;

	if (x509_read((struct span){ from->certificate.data, from->certificate.len }, arena, &facts, NULL) != CODE_OK)
		return NULL;
	ca.slot = from->slot;
	ca.authority_id = arena_strdup(arena, facts.subject_key_id);
	ca.certificate = from->certificate;
	ca.upstream_chain = from->upstream_chain;
	ca.n_upstream_chain = from->n_upstream_chain;
	ca.upstream_authority_id = arena_strdup(arena, facts.authority_key_id);
	ca.issued_at = from->issued_at;
	ca.not_after = facts.not_after_s;
	ca.status = status_of(from->status);
	return arena_memdup(arena, &ca, sizeof ca);
}

static Pb__Journal__JWTAuthority *read_jwt_key(const Pb__SpireJwtKey *from, struct arena *arena)
{
	Pb__Journal__JWTAuthority key = PB__JOURNAL__JWTAUTHORITY__INIT;

	key.slot = from->slot;
	key.authority_id = from->kid;
	key.public_key = from->public_key;
	key.issued_at = from->issued_at;
	key.not_after = from->not_after;
	key.status = status_of(from->status);
	return arena_memdup(arena, &key, sizeof key);
}

/* Entries that SPIRE 1.6 or earlier wrote have no status. Of the two newest, the older one is then the active one. */
static void infer_status(int32_t *older, int32_t *newest)
{
	enum { UNKNOWN };

	if (older != NULL && *older == UNKNOWN && (*newest == UNKNOWN || *newest == PB__JOURNAL__STATUS__PREPARED)) {
		*older = PB__JOURNAL__STATUS__ACTIVE;
		*newest = PB__JOURNAL__STATUS__PREPARED;
	} else if (*newest == UNKNOWN) {
		*newest = PB__JOURNAL__STATUS__ACTIVE;
	}
}

static void infer_statuses(Pb__SpireJournal *from)
{
	size_t cas = from->n_x509, keys = from->n_jwt;

	if (cas > 0)
		infer_status(cas > 1 ? &from->x509[cas - 2]->status : NULL, &from->x509[cas - 1]->status);
	if (keys > 0)
		infer_status(keys > 1 ? &from->jwt[keys - 2]->status : NULL, &from->jwt[keys - 1]->status);
}

static Pb__Journal *read_journal(struct span blob, struct arena *arena)
{
	Pb__SpireJournal *from = message_unpack(&pb__spire_journal__descriptor, blob, arena);
	Pb__Journal journal = PB__JOURNAL__INIT;

	if (from == NULL)
		return NULL;
	infer_statuses(from);
	journal.x509 = arena_alloc(arena, from->n_x509 * sizeof *journal.x509);
	journal.jwt = arena_alloc(arena, from->n_jwt * sizeof *journal.jwt);
	for (size_t i = 0; i < from->n_x509; i++) {
		journal.x509[journal.n_x509++] = read_ca(from->x509[i], arena);
		if (journal.x509[i] == NULL)
			return NULL;
	}
	for (size_t i = 0; i < from->n_jwt; i++)
		journal.jwt[journal.n_jwt++] = read_jwt_key(from->jwt[i], arena);
	return arena_memdup(arena, &journal, sizeof journal);
}

enum code spire_read_journals(struct spire *spire, struct arena *arena, Pb__SnapshotJournal **out, size_t *n, struct err *err)
{
	OWN_QUERY q = { 0 };
	OWN_BUF list = { 0 };

	TRY(spire_query_once(spire, "SELECT id, active_x509_authority_id, data FROM ca_journals ORDER BY id", &q, err));
	for (;;) {
		Pb__SnapshotJournal one = PB__SNAPSHOT_JOURNAL__INIT;
		bool row;

		TRY(query_step(&q, &row, err));
		if (!row)
			break;
		one.node = arena_strdup(arena, column_text(&q, 1));
		one.journal = read_journal(column_blob(&q, 2), arena);
		if (one.journal == NULL)
			return spire_damaged(spire, "cannot parse the ca_journals row with ID ", column_text(&q, 0),
					     err);
		buf_append(&list, &one, sizeof one);
	}
	*out = arena_memdup(arena, list.data, list.len);
	*n = list.len / sizeof **out;
	return CODE_OK;
}

static Pb__SpireCa *write_ca(const Pb__Journal__X509Authority *from, struct arena *arena)
{
	Pb__SpireCa ca = PB__SPIRE_CA__INIT;

	ca.slot = from->slot;
	ca.issued_at = from->issued_at;
	ca.certificate = from->certificate;
	ca.upstream_chain = from->upstream_chain;
	ca.n_upstream_chain = from->n_upstream_chain;
	ca.status = (int32_t)from->status;
	ca.authority_id = from->authority_id;
	ca.not_after = from->not_after;
	ca.upstream_authority_id = from->upstream_authority_id;
	return arena_memdup(arena, &ca, sizeof ca);
}

static Pb__SpireJwtKey *write_jwt_key(const Pb__Journal__JWTAuthority *from, struct arena *arena)
{
	Pb__SpireJwtKey key = PB__SPIRE_JWT_KEY__INIT;

	key.slot = from->slot;
	key.issued_at = from->issued_at;
	key.not_after = from->not_after;
	key.kid = key.authority_id = from->authority_id;
	key.public_key = from->public_key;
	key.status = (int32_t)from->status;
	return arena_memdup(arena, &key, sizeof key);
}

/* The active CA; of a node that has just joined the newest one, which SPIRE activates. */
static const char *who_signs(const Pb__Journal *journal)
{
	for (size_t i = journal->n_x509; i-- > 0;)
		if (journal->x509[i]->status == PB__JOURNAL__STATUS__ACTIVE)
			return journal->x509[i]->authority_id;
	return journal->n_x509 == 0 ? "" : journal->x509[journal->n_x509 - 1]->authority_id;
}

enum code spire_read_journal_file(const char *path, struct arena *arena, Pb__SnapshotJournal *out, struct err *err)
{
	Pb__Journal *journal = NULL;
	struct pem_block block;
	struct pem_text pem;
	struct span text;

	TRY(file_read(path, arena, &text, err));
	pem = pem_text(text);
	if (pem_next(&pem, arena, &block) && strcmp(block.type, "SPIRE CA JOURNAL") == 0)
		journal = read_journal(block.der, arena);
	if (journal == NULL)
		return err_set(err, CODE_DATA_LOSS, "%s is damaged or is not a CA journal of SPIRE", path);
	pb__snapshot_journal__init(out);
	out->node = who_signs(journal);
	out->journal = journal;
	return CODE_OK;
}

enum code spire_put_journal(struct spire *spire, const Pb__Journal *journal, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__SpireJournal out = PB__SPIRE_JOURNAL__INIT;
	struct span blob;

	out.x509 = arena_alloc(arena, journal->n_x509 * sizeof *out.x509);
	out.jwt = arena_alloc(arena, journal->n_jwt * sizeof *out.jwt);
	for (size_t i = 0; i < journal->n_x509; i++)
		out.x509[out.n_x509++] = write_ca(journal->x509[i], arena);
	for (size_t i = 0; i < journal->n_jwt; i++)
		out.jwt[out.n_jwt++] = write_jwt_key(journal->jwt[i], arena);
	blob = message_pack_arena(&out, arena);
	return spire_run(spire, "INSERT INTO ca_journals VALUES(NULL, " SQL_NOW_TWICE ", ?, ?, '')", CELLS(BLOB(blob), TEXT(who_signs(journal))), err);
}
