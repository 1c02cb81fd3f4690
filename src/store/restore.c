/* SPDX-License-Identifier: Apache-2.0 */
/* A new epoch: see restore.h. Rows go through row_put and row_drop like any others, so the digest is kept. */
#include "store/restore.h"

#include "store/record.h"
#include "store/role_inside.h"

#include <string.h>
#include <sys/param.h>

/* --- both --- */

static enum code set_cluster(struct store *store, const struct restore_place *place, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	return query_first(store->db, SQL_CLUSTER_SET, CELLS(TEXT(place->cluster_id), INT(place->epoch)), &q, &row,
			   err);
}

static enum code member_put(struct store *store, const Pb__Member *member, struct err *err)
{
	struct span blob = message_pack_arena(member, store->arena);

	return row_replace(store, TABLE_MEMBER, CELLS(INT(member->id), BLOB(blob)), err);
}

/* Restored records adopt only SVIDs of CAs that existed by then. The state's own time guards against a slow clock. */
static enum code record_restore(struct store *store, const struct restore_place *place, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__RestoreRecord record = PB__RESTORE_RECORD__INIT;
	struct span blob;

	record.restored_at = MAX(place->now_s, store->now_ms / 1000);
	blob = message_pack_arena(record_write(RECORD_OF_RESTORE, &record, INT64_MAX, arena)->journal, arena);
	return row_replace(store, TABLE_JOURNAL, CELLS(TEXT(RECORD_OF_RESTORE), BLOB(blob)), err);
}

static void raise_sequence(Pb__Bundle *bundle, const struct restore_place *place)
{
	bundle->sequence_number = MAX(bundle->sequence_number + place->sequence_step, place->sequence_min);
}

static struct store_step step_at(const struct store *store, const struct restore_place *place)
{
	return (struct store_step){
		.index = place->index, .term = place->term, .stamp_ms = store->stamp_ms, .conf = place->conf
	};
}

/* --- recover --- */

struct recovery {
	const struct restore_place *place;
	struct restore_report *report;
};

static enum code remove_others(struct store *store, const struct recovery *r, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Member **members;
	size_t n;

	TRY(members_read(store->db, arena, &members, &n, err));
	for (size_t i = 0; i < n; i++) {
		bool self = members[i]->id == r->place->member;

		if (members[i]->removed || (self && member_should_vote(members[i])))
			continue;
		members[i]->removed = members[i]->lost = !self;
		members[i]->signer &= !self; /* the survivor votes, whatever it was */
		members[i]->spare &= !self;
		r->report->members += !self;
		TRY(member_put(store, members[i], err));
	}
	return CODE_OK;
}

/* Rows with one key column, a blob, of a table that is small enough. */
static enum code drop_all(struct store *store, enum table table, const char *name, uint64_t *dropped, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	for (*dropped = 0;; ++*dropped) {
		OWN_QUERY q = { 0 };
		struct span key;
		bool row;

		TRY(query_open_table(store->db, name, &q, err));
		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		key = column_blob_copy(&q, 0, arena);
		query_done(&q);
		TRY(row_drop(store, table, CELLS(BLOB(key)), NULL, err));
	}
}

static enum code recover_bundle(struct store *store, const struct restore_place *place, struct err *err)
{
	Pb__Bundle *bundle;

	TRY(bundle_get(store->db, store->trust_domain, store->arena, &bundle, err));
	if (bundle == NULL)
		return CODE_OK;
	raise_sequence(bundle, place);
	return bundle_put(store, bundle, err);
}

static enum code recover(struct store *store, void *ctx, struct err *err)
{
	struct recovery *r = ctx;
	uint64_t joins; /* those that have been used up, too */

	TRY(set_cluster(store, r->place, err));
	TRY(remove_others(store, r, err));
	TRY(drop_all(store, TABLE_TOKEN, "token", &r->report->tokens, err));
	TRY(drop_all(store, TABLE_JOIN, "join_secret", &joins, err));
	TRY(logins_drop_unused(store, err));
	TRY(agents_bring_back(store, &r->report->marked, err));
	TRY(recover_bundle(store, r->place, err));
	TRY(record_restore(store, r->place, err));
	r->report->entries = store->numbers[N_ENTRIES];
	r->report->agents = store->numbers[N_AGENTS];
	r->report->bundles = store->numbers[N_BUNDLES];
	return CODE_OK;
}

enum code store_recover(struct store *store, const struct restore_place *place, struct restore_report *out,
			struct err *err)
{
	const struct store_step step = step_at(store, place);
	struct recovery r = { place, out };

	*out = (struct restore_report){ 0 };
	return store_edit(store, &step, recover, &r, err);
}

/* --- restore --- */

struct restoring {
	struct store *store;
	const struct record_source *source;
	const struct restore_place *place;
	const char *node_id, *name;
	struct restore_report *report;
};

static enum code bring_head(struct store *store, const Pb__SnapshotHead *head, const struct restoring *r,
			    struct err *err)
{
	Pb__Member self = PB__MEMBER__INIT;

	if (strcmp(head->trust_domain, store->trust_domain) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION, "snapshot '%s' belongs to trust domain '%s', not '%s'",
			       r->source->name, head->trust_domain, store->trust_domain);
	store->now_ms = head->stamp_ms;
	self.id = r->place->member;
	self.node_id = r->node_id;
	self.name = r->name;
	store->numbers[SEQ_MEMBER] = self.id;
	TRY(set_cluster(store, r->place, err));
	return member_put(store, &self, err);
}

static enum code bring_member(struct store *store, Pb__Member *member, const struct restoring *r, struct err *err)
{
	if (member->id >= r->place->member)
		return err_set(err, CODE_INTERNAL,
			       "member ID %llu in '%s' is not lower than the ID assigned to the restored node",
			       (unsigned long long)member->id, r->source->name);
	r->report->members += !member->removed;
	member->lost = member->lost || !member->removed;
	member->removed = true;
	return member_put(store, member, err);
}

static enum code bring_journal(struct store *store, const Pb__SnapshotJournal *in, struct err *err)
{
	struct span blob;

	if (in->journal == NULL)
		return CODE_OK;
	blob = message_pack_arena(in->journal, store->arena);
	return row_put(store, TABLE_JOURNAL, CELLS(TEXT(in->node), BLOB(blob)), err);
}

static enum code bring_bundle(struct store *store, Pb__Bundle *bundle, const struct restoring *r, struct err *err)
{
	if (strcmp(bundle->trust_domain, store->trust_domain) == 0)
		raise_sequence(bundle, r->place);
	return bundle_put(store, bundle, err);
}

static enum code bring_agent(struct store *store, const Pb__SnapshotAgent *in, struct restore_report *report,
			     struct err *err)
{
	Pb__AgentSvid none = PB__AGENT_SVID__INIT;
	const Pb__AgentSvid *svid = in->svid == NULL ? &none : in->svid,
			    *renewed = in->renewed == NULL ? &none : in->renewed;
	uint64_t seq = ++store->numbers[SEQ_AGENT];
	bool banned = svid->serial[0] == '\0';
	int flags = (in->can_reattest ? AGENT_CAN_REATTEST : 0) | (banned ? 0 : AGENT_BROUGHT_BACK);

	report->marked += !banned;
	TRY(row_put(store, TABLE_AGENT,
		    CELLS(TEXT(in->id), INT(seq), TEXT(in->attestation_type), TEXT(in->agent_version),
			  TEXT(svid->serial), INT(svid->not_before), INT(svid->not_after), TEXT(renewed->serial),
			  INT(renewed->not_before), INT(renewed->not_after), INT(flags), INT(in->incarnation)),
		    err));
	return agent_selectors_put(store, in->id, seq, in->selectors, in->n_selectors, err);
}

static enum code bring_relationship(struct store *store, const Pb__FederationRelationship *in, struct err *err)
{
	struct span blob = message_pack_arena(in, store->arena);

	return row_put(store, TABLE_RELATIONSHIP,
		       CELLS(TEXT(in->trust_domain), INT(++store->numbers[SEQ_RELATIONSHIP]), BLOB(blob)), err);
}

static enum code bring_token(struct store *store, const Pb__JoinToken *in, struct err *err)
{
	uint8_t bytes[32];
	const struct span hash = { bytes, sizeof bytes };

	store_token_hash(in->value, bytes);
	return row_put(store, TABLE_TOKEN, CELLS(BLOB(hash), INT(in->expires_at)), err);
}

static enum code bring(struct store *store, enum snapshot_kind kind, void *message, const struct restoring *r,
		       struct err *err)
{
	switch (kind) {
	case SNAPSHOT_HEAD:
		return bring_head(store, message, r, err);
	case SNAPSHOT_MEMBER:
		return bring_member(store, message, r, err);
	case SNAPSHOT_JOURNAL:
		return bring_journal(store, message, err);
	case SNAPSHOT_BUNDLE:
		return bring_bundle(store, message, r, err);
	case SNAPSHOT_RELATIONSHIP:
		return bring_relationship(store, message, err);
	case SNAPSHOT_ENTRY:
		return entry_bring(store, message, err);
	case SNAPSHOT_AGENT:
		return bring_agent(store, message, r->report, err);
	case SNAPSHOT_ROLE:
		return role_put(store, message, err);
	case SNAPSHOT_TOKEN:
		return bring_token(store, message, err);
	default:
		return CODE_OK;
	}
}

static enum code put_record(void *ctx, enum snapshot_kind kind, void *message, struct arena *arena, struct err *err)
{
	struct restoring *r = ctx;
	struct arena *outer = r->store->arena;
	enum code rc;

	r->store->arena = arena;
	rc = bring(r->store, kind, message, r, err);
	r->store->arena = outer;
	return rc;
}

static enum code restore(struct store *store, void *ctx, struct err *err)
{
	struct restoring *r = ctx;

	TRY(r->source->read(r->source, &(struct record_sink){ put_record, r }, err));
	TRY(record_restore(store, r->place, err));
	r->report->entries = store->numbers[N_ENTRIES];
	r->report->agents = store->numbers[N_AGENTS];
	r->report->bundles = store->numbers[N_BUNDLES];
	r->report->relationships = store->numbers[SEQ_RELATIONSHIP];
	return CODE_OK;
}

enum code store_restore(struct store *store, const struct record_source *source, const struct restore_place *place,
			const char *node_id, const char *name, struct restore_report *out, struct err *err)
{
	const struct store_step step = step_at(store, place);
	struct restoring r = { .store = store, .source = source, .place = place, .node_id = node_id, .name = name, .report = out };

	*out = (struct restore_report){ 0 };
	return store_edit(store, &step, restore, &r, err);
}

static enum code read_snapshot(const struct record_source *source, const struct record_sink *to, struct err *err)
{
	OWN_STRUCT(snapshot) in = NULL;
	enum snapshot_kind kind;

	TRY(snapshot_open(source->name, &in, err));
	do {
		OWN_STRUCT(arena) arena = arena_new();
		struct span bytes;
		void *message;

		TRY(snapshot_next(in, &kind, &bytes, err));
		message = snapshot_message(kind, bytes, arena);
		if (message == NULL)
			return err_set(err, CODE_DATA_LOSS, "snapshot '%s' is damaged", source->name);
		TRY(to->put(to->ctx, kind, message, arena, err));
	} while (kind != SNAPSHOT_END);
	return CODE_OK;
}

struct record_source snapshot_records(const char *path)
{
	return (struct record_source){ .name = path, .read = read_snapshot };
}
