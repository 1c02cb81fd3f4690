/* SPDX-License-Identifier: Apache-2.0 */
/* The keys of one SPIRE server are enough: what the others have signed stays valid by the bundle. */
#include "takeover/succession.h"

#include "authority/slots.h"
#include "authority/upstream.h"
#include "base/clock.h"
#include "ca/chain.h"
#include "ca/ml_dsa.h"
#include "proto/pb.h"
#include "takeover/publish.h"

#include <libgen.h>
#include <string.h>
#include <unistd.h>

/* One whose successor is due counts no more: a start would replace it at once, before agents have heard of the new one. */
static bool signs_on(Pb__Journal__Status status, int64_t issued_at_s, int64_t not_after_s)
{
	const struct slot slot = { .issued_at_s = issued_at_s, .not_after_s = not_after_s };

	return status != PB__JOURNAL__STATUS__OLD && clock_wall_s() < slot_activate_after_s(&slot);
}

/* The oldest one first: the active one stands before the prepared one. */
struct signers signers_of(const Pb__Journal *journal, const struct key_table *keys, const Pb__Bundle *bundle)
{
	struct signers out = { 0 };

	for (size_t i = 0; i < journal->n_x509 && out.ca == NULL; i++) {
		const Pb__Journal__X509Authority *ca = journal->x509[i];

		if (signs_on(ca->status, ca->issued_at, ca->not_after) && keys_have_ca(keys, ca) &&
		    (ca->n_upstream_chain > 0 || publishes_cert(bundle, &ca->certificate)))
			out.ca = ca;
	}
	for (size_t i = 0; i < journal->n_jwt && out.jwt == NULL; i++) {
		const Pb__Journal__JWTAuthority *jwt = journal->jwt[i];

		if (signs_on(jwt->status, jwt->issued_at, jwt->not_after) && keys_have_jwt(keys, jwt))
			out.jwt = jwt;
	}
	return out;
}

/* Nothing else ties a SPIRE server to its row. */
static bool is_row_of(const Pb__SnapshotJournal *row, const struct key_table *keys)
{
	for (size_t i = 0; i < row->journal->n_x509; i++)
		if (strcmp(row->journal->x509[i]->authority_id, row->node) == 0 && keys_have_ca(keys, row->journal->x509[i]))
			return true;
	return false;
}

/* Agents have had all that is in it for long enough. */
static bool take(Pb__Journal *journal, const struct key_table *keys, const Pb__Bundle *bundle, struct succession *out)
{
	const struct signers signers = signers_of(journal, keys, bundle);

	if (signers.ca == NULL)
		return false;
	for (size_t i = 0; i < journal->n_x509; i++) {
		journal->x509[i]->ripe = true;
		journal->x509[i]->known_ms = journal->x509[i]->issued_at * 1000;
	}
	for (size_t i = 0; i < journal->n_jwt; i++) {
		journal->jwt[i]->ripe = true;
		journal->jwt[i]->known_ms = journal->jwt[i]->issued_at * 1000;
	}
	out->signers = signers;
	out->journal = journal;
	out->keys = keys;
	return true;
}

static void list_others(const Pb__SnapshotJournal *rows, size_t n, struct arena *arena, struct succession *out)
{
	Pb__Journal *others = &out->others;
	int64_t now_s = clock_wall_s();

	for (size_t i = 0; i < n; i++) {
		const Pb__Journal *journal = rows[i].journal;

		if (journal == out->journal)
			continue;
		out->n_others++;
		for (size_t k = 0; k < journal->n_x509; k++)
			if (journal->x509[k]->not_after > now_s)
				ARENA_PUSH(arena, others->x509, others->n_x509, journal->x509[k]);
		for (size_t k = 0; k < journal->n_jwt; k++)
			if (journal->jwt[k]->not_after > now_s)
				ARENA_PUSH(arena, others->jwt, others->n_jwt, journal->jwt[k]);
	}
}

/* An UpstreamAuthority that comes into the file with the move has a root that no agent knows. */
static bool were_below(const Pb__Journal *others)
{
	for (size_t i = 0; i < others->n_x509; i++)
		if (others->x509[i]->n_upstream_chain > 0)
			return true;
	return others->n_x509 == 0;
}

/* The roots of an external or unreadable UpstreamAuthority are unknown, and are assumed to be unchanged. */
static bool is_root_in_bundle(const struct upstream *upstream, const Pb__Bundle *bundle)
{
	OWN_CERTS roots = { 0 };
	struct err ignored = { 0 };

	if (upstream->roots_file == NULL || certs_load(upstream->roots_file, &roots, &ignored) != CODE_OK)
		return true;
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		OWN(EVP_PKEY) known = key_of_cert(&bundle->x509_authorities[i]->asn1);

		for (size_t k = 0; known != NULL && k < roots.n; k++)
			if (EVP_PKEY_eq(known, X509_get0_pubkey(roots.list[k])) == 1)
				return true;
	}
	return false;
}

/* The file is in SPIRE's data_dir, which -dataDir may have replaced, or was copied together with the keys. */
static const char *find_journal_file(const struct config *config, const struct keys *keys, struct arena *arena)
{
	const char *beside = arena_printf(arena, "%s/journal.pem", dirname(arena_strdup(arena, keys->place)));

	if (keys->spires.there && access(beside, F_OK) == 0)
		return beside;
	return arena_printf(arena, "%s/journal.pem", config->data_dir);
}

/* Adds the journal.pem of SPIRE 1.8 to the rows, unless one of them belongs to the keys. Later versions may leave an
 * outdated file behind. */
static void add_journal_file(const struct config *config, const struct keys *keys, struct arena *arena,
			     Pb__SnapshotJournal **rows, size_t *n, struct succession *out)
{
	const char *path = find_journal_file(config, keys, arena);
	Pb__SnapshotJournal file, *all;
	struct err why = { 0 };

	for (size_t i = 0; i < *n; i++)
		if (is_row_of(&(*rows)[i], &keys->spires))
			return;
	if (spire_read_journal_file(path, arena, &file, &why) != CODE_OK) {
		if (*n == 0 && keys->spires.n > 0)
			out->why_none = arena_printf(arena, "%s, and the journal.pem of SPIRE 1.8 cannot be used (%s)",
						     out->why_none, why.text);
		return;
	}
	if (!is_row_of(&file, &keys->spires)) {
		if (keys->spires.n > 0)
			out->why_none = arena_printf(arena, "%s, and neither does %s", out->why_none, path);
		if (*n > 0)
			return;
	}
	all = arena_alloc(arena, (*n + 1) * sizeof *all);
	for (size_t i = 0; i < *n; i++)
		all[i] = (*rows)[i];
	all[(*n)++] = file;
	*rows = all;
}

static bool is_current(Pb__Journal__Status status, int64_t not_after_s)
{
	return status != PB__JOURNAL__STATUS__OLD && clock_wall_s() < not_after_s;
}

static bool uses_ml_dsa(const Pb__Journal *journal)
{
	for (size_t i = 0; i < journal->n_x509; i++)
		if (is_current(journal->x509[i]->status, journal->x509[i]->not_after) &&
		    ml_dsa_of_cert(pb_span(journal->x509[i]->certificate), NULL))
			return true;
	for (size_t i = 0; i < journal->n_jwt; i++)
		if (is_current(journal->jwt[i]->status, journal->jwt[i]->not_after) &&
		    ml_dsa_of_key(pb_span(journal->jwt[i]->public_key), NULL))
			return true;
	return false;
}

enum code succession_check_algorithms(struct spire *spire, struct arena *arena, struct err *err)
{
	Pb__SnapshotJournal *rows;
	size_t n;

	TRY(spire_read_journals(spire, arena, &rows, &n, err));
	for (size_t i = 0; i < n; i++)
		if (uses_ml_dsa(rows[i].journal))
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "SPIRE has an active or prepared ML-DSA key, and " ML_DSA_REFUSAL
				       "; " ML_DSA_REMEDY);
	return CODE_OK;
}

enum code succession_find(const struct config *config, struct spire *spire, const Pb__Bundle *bundle, const struct keys *keys,
			  struct arena *arena, struct succession *out, struct err *err)
{
	Pb__Journal *published = published_journal(config->data_dir, arena);
	Pb__SnapshotJournal *rows;
	size_t n;

	*out = (struct succession){ .place = keys->place, .others = PB__JOURNAL__INIT };
	out->why_none = arena_printf(
		arena, keys->spires.n == 0 ? "there are no keys in %s" : "no row in ca_journals matches the keys in %s",
		keys->place);
	TRY(spire_read_journals(spire, arena, &rows, &n, err));
	add_journal_file(config, keys, arena, &rows, &n, out);
	for (size_t i = 0; i < n && out->by == SUCCESSION_NONE; i++) {
		if (!is_row_of(&rows[i], &keys->spires))
			continue;
		out->why_none = arena_printf(
			arena, "the CAs for the keys in %s are expired, about to expire or not in the bundle",
			keys->place);
		if (take(rows[i].journal, &keys->spires, bundle, out))
			out->by = SUCCESSION_KEYS;
	}
	if (out->by == SUCCESSION_NONE && published != NULL) {
		out->why_none = "the CA from -publish is expired, about to expire or not in this datastore's bundle";
		if (take(published, &keys->ours, bundle, out))
			out->by = SUCCESSION_PUBLISHED;
	}
	list_others(rows, n, arena, out);
	if (out->by != SUCCESSION_NONE || config->upstream == NULL || !were_below(&out->others))
		return CODE_OK;
	if (is_root_in_bundle(config->upstream, bundle))
		out->by = SUCCESSION_UPSTREAM;
	else
		out->why_none = arena_printf(arena, "%s, and the upstream root in %s is not in the trust bundle",
					     out->why_none, config->upstream->roots_file);
	return CODE_OK;
}
