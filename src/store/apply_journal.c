/* SPDX-License-Identifier: Apache-2.0 */
/* The CA journals of the nodes: each is written whole by its node, but for what the leader says of its authorities
 * (availability.md V8): that stays with an authority until it is gone from the journal. */
#include "store/history.h"

#include <string.h>

enum { JOURNAL_MAX = 10 }; /* authorities of a kind: the oldest go */

/* *out NULL: the node has none. */
static enum code journal_get(struct apply *a, const char *node, Pb__Journal **out, struct err *err)
{
	return query_message(a->store->db, SQL_JOURNAL_GET, TEXT(node), &pb__journal__descriptor, "the CA journal of",
			     a->arena, out, err);
}

enum code journal_put(struct apply *a, const char *node, const Pb__Journal *journal, struct err *err)
{
	struct span blob = message_pack_arena(journal, a->arena);

	a->out->changed = true;
	return row_replace(a->store, TABLE_JOURNAL, CELLS(TEXT(node), BLOB(blob)), err);
}

/* The newest entry of that id, of either kind; what is NULL is not it. */
struct found {
	Pb__Journal__X509Authority *x509;
	Pb__Journal__JWTAuthority *jwt;
};

static struct found find(const Pb__Journal *journal, const char *id)
{
	struct found found = { 0 };

	for (size_t i = 0; i < journal->n_x509; i++)
		if (strcmp(journal->x509[i]->authority_id, id) == 0)
			found = (struct found){ .x509 = journal->x509[i] };
	for (size_t i = 0; i < journal->n_jwt; i++)
		if (strcmp(journal->jwt[i]->authority_id, id) == 0)
			found = (struct found){ .jwt = journal->jwt[i] };
	return found;
}

/* What the leader has said of an authority is not the node's to change. */
static void keep_the_leaders_word(const Pb__Journal *before, Pb__Journal *now)
{
	for (size_t i = 0; i < now->n_x509; i++) {
		const Pb__Journal__X509Authority *was = find(before, now->x509[i]->authority_id).x509;

		now->x509[i]->known_ms = was == NULL ? 0 : was->known_ms;
		now->x509[i]->ripe = was != NULL && was->ripe;
	}
	for (size_t i = 0; i < now->n_jwt; i++) {
		const Pb__Journal__JWTAuthority *was = find(before, now->jwt[i]->authority_id).jwt;

		now->jwt[i]->known_ms = was == NULL ? 0 : was->known_ms;
		now->jwt[i]->ripe = was != NULL && was->ripe;
	}
}

enum code apply_journal_set(struct apply *a, struct err *err)
{
	const Pb__JournalSet *in = a->command->journal_set;
	Pb__Journal journal = PB__JOURNAL__INIT, none = PB__JOURNAL__INIT, *before;

	if (in->node[0] == '\0')
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "a CA journal needs a node ID");
	if (in->journal != NULL)
		journal = *in->journal;
	if (journal.n_x509 > JOURNAL_MAX) {
		journal.x509 += journal.n_x509 - JOURNAL_MAX;
		journal.n_x509 = JOURNAL_MAX;
	}
	if (journal.n_jwt > JOURNAL_MAX) {
		journal.jwt += journal.n_jwt - JOURNAL_MAX;
		journal.n_jwt = JOURNAL_MAX;
	}
	TRY(journal_get(a, in->node, &before, err));
	keep_the_leaders_word(before == NULL ? &none : before, &journal);
	if (a->command->rotation[0] != '\0')
		TRY(history_event(a->store, PB__OBJECT_KIND__ROTATION, PB__HISTORY_ACTION__CREATED,
				  a->command->rotation, err));
	return journal_put(a, in->node, &journal, err);
}

enum code apply_authority_ripe(struct apply *a, struct err *err)
{
	const Pb__AuthorityRipe *in = a->command->authority_ripe;
	struct found found = { 0 };
	Pb__Journal *journal;
	int64_t *known_ms;
	protobuf_c_boolean *ripe;

	TRY(journal_get(a, in->node, &journal, err));
	if (journal != NULL)
		found = find(journal, in->authority_id);
	if (found.x509 == NULL && found.jwt == NULL)
		return outcome_refuse(a, CODE_NOT_FOUND, "the node has no authority '%s'", in->authority_id);
	known_ms = found.x509 != NULL ? &found.x509->known_ms : &found.jwt->known_ms;
	ripe = found.x509 != NULL ? &found.x509->ripe : &found.jwt->ripe;
	if (in->ripe ? *ripe : *known_ms != 0)
		return CODE_OK; /* said before */
	if (*known_ms == 0)
		*known_ms = a->store->now_ms;
	*ripe = *ripe || in->ripe;
	return journal_put(a, in->node, journal, err);
}

enum code apply_authority_withdraw(struct apply *a, struct err *err)
{
	const Pb__AuthorityWithdraw *in = a->command->authority_withdraw;
	struct found found = { 0 };
	struct span cert = { 0 };
	Pb__Journal *journal;
	int status;
	bool gone;

	TRY(journal_get(a, in->node, &journal, err));
	if (journal != NULL)
		found = find(journal, in->authority_id);
	if (found.x509 == NULL && found.jwt == NULL)
		return outcome_refuse(a, CODE_NOT_FOUND, "the node has no authority '%s'", in->authority_id);
	status = found.x509 != NULL ? (int)found.x509->status : (int)found.jwt->status;
	if (status != PB__JOURNAL__STATUS__PREPARED)
		return outcome_refuse(a, CODE_FAILED_PRECONDITION,
				      "cannot withdraw authority '%s': it is no longer in the prepared state and may "
				      "have signed SVIDs",
				      in->authority_id);
	if (found.x509 != NULL)
		cert = (struct span){ found.x509->certificate.data, found.x509->certificate.len };
	TRY(bundle_take_out(a, in->trust_domain, cert, found.jwt != NULL ? in->authority_id : "", &gone, err));
	if (!gone)
		return outcome_refuse(a, CODE_FAILED_PRECONDITION,
				      "cannot withdraw authority '%s': it is not in the trust bundle, or is the only "
				      "authority of its type there",
				      in->authority_id);
	if (found.x509 != NULL)
		found.x509->status = PB__JOURNAL__STATUS__OLD;
	else
		found.jwt->status = PB__JOURNAL__STATUS__OLD;
	return journal_put(a, in->node, journal, err);
}

static bool all_ended(const Pb__Journal *journal, int64_t before)
{
	for (size_t i = 0; i < journal->n_x509; i++)
		if (journal->x509[i]->not_after >= before)
			return false;
	for (size_t i = 0; i < journal->n_jwt; i++)
		if (journal->jwt[i]->not_after >= before)
			return false;
	return true;
}

/* The name of the next journal in which everything has ended, NULL: none. */
static enum code next_ended(struct apply *a, const char **node, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	*node = NULL;
	TRY(query_open(a->store->db, SQL_JOURNAL_ALL, &q, err));
	for (;;) {
		const Pb__Journal *journal;

		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		journal = message_unpack(&pb__journal__descriptor, column_blob(&q, 1), a->arena);
		if (journal == NULL)
			return err_set(err, CODE_DATA_LOSS, "a CA journal in '%s' is damaged", a->store->db->path);
		if (!all_ended(journal, a->command->journal_prune->before))
			continue;
		*node = arena_strdup(a->arena, column_text(&q, 0));
		return CODE_OK;
	}
}

enum code apply_journal_prune(struct apply *a, struct err *err)
{
	const char *node;

	for (;;) {
		TRY(next_ended(a, &node, err));
		if (node == NULL)
			return CODE_OK;
		TRY(row_drop(a->store, TABLE_JOURNAL, CELLS(TEXT(node)), NULL, err));
		a->out->count++;
		a->out->changed = true;
	}
}
