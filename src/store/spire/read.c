/* SPDX-License-Identifier: Apache-2.0 */
/* Rows become records, one at a time, in the order of `id`. SPIRE has no foreign keys: rows without their owner occur, and are passed over. */
#include "store/spire/inside.h"

#include "base/id.h"
#include "base/utf8.h"
#include "ca/x509.h"

#include <string.h>

struct reading {
	struct spire *spire;
	const char *td;
	const struct record_sink *to;
	struct spire_left_out *left;
	struct arena *arena; /* of one row */
};

static enum code put(struct reading *r, enum snapshot_kind kind, void *message, struct err *err)
{
	return r->to->put(r->to->ctx, kind, message, r->arena, err);
}

/* Clients refuse a whole answer for one text that is no UTF-8. */
static enum code step(struct reading *r, struct query *q, bool *row, struct err *err)
{
	TRY(query_step(q, row, err));
	for (int i = 0; *row && i < sqlite3_column_count(q->statement); i++) {
		const char *text = sqlite3_column_type(q->statement, i) == SQLITE_TEXT ? column_text(q, i) : "";

		if (!utf8_valid(text, strlen(text)))
			return spire_damaged(r->spire, "invalid UTF-8 in column ", sqlite3_column_name(q->statement, i),
					     err);
	}
	return CODE_OK;
}

static enum code read_time(struct reading *r, const struct query *q, int at, int plus_ms, int64_t *unix_s, struct err *err)
{
	int64_t ms = 0;

	if (column_text(q, at)[0] != '\0' && !spire_parse_time(column_text(q, at), &ms))
		return spire_damaged(r->spire, "invalid timestamp in column ", sqlite3_column_name(q->statement, at),
				     err);
	*unix_s = (ms + plus_ms) / 1000;
	return CODE_OK;
}

/* All columns of all rows, one after the other. */
static enum code read_texts(struct reading *r, const char *sql, struct cell owner, const char ***out, size_t *n, struct err *err)
{
	OWN_QUERY q = { 0 };
	OWN_BUF list = { 0 };
	bool row = true;

	TRY(spire_query(r->spire, sql, &owner, &q, err));
	while (row) {
		TRY(step(r, &q, &row, err));
		for (int i = 0; row && i < sqlite3_column_count(q.statement); i++) {
			const char *text = arena_strdup(r->arena, column_text(&q, i));

			buf_append(&list, &text, sizeof text);
		}
	}
	*out = arena_memdup(r->arena, list.data, list.len);
	*n = list.len / sizeof **out;
	return CODE_OK;
}

static enum code read_selectors(struct reading *r, const char *sql, struct cell owner, Pb__Selector ***out, size_t *n, struct err *err)
{
	const char **texts;

	TRY(read_texts(r, sql, owner, &texts, n, err));
	*n /= 2;
	*out = arena_alloc(r->arena, *n * sizeof **out);
	for (size_t i = 0; i < *n; i++) {
		Pb__Selector selector = PB__SELECTOR__INIT;

		selector.type = texts[2 * i];
		selector.value = texts[2 * i + 1];
		(*out)[i] = arena_memdup(r->arena, &selector, sizeof selector);
	}
	return CODE_OK;
}

/* NULL: it is no id of this trust domain. */
static Pb__SPIFFEID *own_id(struct reading *r, const char *text)
{
	Pb__SPIFFEID out = PB__SPIFFEID__INIT;
	struct spiffe_id id;

	if (id_parse(text, r->arena, &id, NULL) != CODE_OK || strcmp(id.td, r->td) != 0)
		return NULL;
	out.trust_domain = id.td;
	out.path = id.path;
	return arena_memdup(r->arena, &out, sizeof out);
}

/* --- bundles and relationships --- */

/* Before 1.10.2 a bundle has a list of the public keys that are tainted. Keys of WIT-SVIDs, which stand there since 1.14, are no root's. */
static bool is_listed_as_tainted(struct span blob, const ProtobufCBinaryData *root)
{
	enum { LIST = 6, PUBLIC_KEY = 1 };
	struct span item, key;

	while (message_next(&blob, LIST, &item))
		if (message_next(&item, PUBLIC_KEY, &key) && key.len > 0 && memmem(root->data, root->len, key.data, key.len) != NULL)
			return true;
	return false;
}

/* Unlike a tainted key in the same field, a WIT key has an ID. */
static uint64_t count_wit_keys(struct span blob)
{
	enum { LIST = 6, KEY_ID = 2 };
	struct span item, id;
	uint64_t n = 0;

	while (message_next(&blob, LIST, &item))
		n += message_next(&item, KEY_ID, &id);
	return n;
}

static enum code read_bundle(struct reading *r, const struct query *q, struct err *err)
{
	const char *name = column_text(q, 0);
	Pb__Bundle *bundle = message_unpack(&pb__bundle__descriptor, column_blob(q, 1), r->arena);

	if (bundle == NULL || bundle->trust_domain[0] == '\0' || strncmp(name, SCHEME, strlen(SCHEME)) != 0)
		return spire_damaged(r->spire, "cannot parse the bundle of ", name, err);
	bundle->trust_domain = name + strlen(SCHEME);
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		Pb__X509Certificate *root = bundle->x509_authorities[i];
		struct span *certs;
		size_t n;

		if (x509_split((struct span){ root->asn1.data, root->asn1.len }, r->arena, &certs, &n, NULL) != CODE_OK)
			return spire_damaged(r->spire, "cannot parse a certificate in the bundle of ", name, err);
		root->tainted |= is_listed_as_tainted(column_blob(q, 1), &root->asn1);
	}
	r->left->wit_keys += count_wit_keys(column_blob(q, 1));
	return put(r, SNAPSHOT_BUNDLE, bundle, err);
}

static enum code read_relationship(struct reading *r, const struct query *q, struct err *err)
{
	Pb__FederationRelationship relationship = PB__FEDERATION_RELATIONSHIP__INIT;
	Pb__HTTPSSPIFFEProfile spiffe = PB__HTTPSSPIFFEPROFILE__INIT;
	Pb__HTTPSWebProfile web = PB__HTTPSWEB_PROFILE__INIT;

	relationship.trust_domain = column_text(q, 0);
	relationship.bundle_endpoint_url = column_text(q, 1);
	if (strcmp(column_text(q, 2), "https_web") == 0) {
		relationship.bundle_endpoint_profile_case = PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_WEB;
		relationship.https_web = &web;
	} else if (strcmp(column_text(q, 2), "https_spiffe") == 0) {
		relationship.bundle_endpoint_profile_case = PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_SPIFFE;
		relationship.https_spiffe = &spiffe;
		spiffe.endpoint_spiffe_id = column_text(q, 3);
	} else {
		return spire_damaged(r->spire, "unknown bundle endpoint profile in the federation relationship with ",
				     relationship.trust_domain, err);
	}
	return put(r, SNAPSHOT_RELATIONSHIP, &relationship, err);
}

/* --- entries --- */

static bool has_column(const struct spire *spire, const char *table, const char *column)
{
	return sqlite3_table_column_metadata(spire->db.handle, NULL, table, column, NULL, NULL, NULL, NULL, NULL) ==
	       SQLITE_OK;
}

static enum code read_lists(struct reading *r, struct cell id, Pb__Entry *entry, struct err *err)
{
	TRY(read_selectors(r, "SELECT type, value FROM selectors WHERE registered_entry_id = ? ORDER BY id", id, &entry->selectors,
			   &entry->n_selectors, err));
	for (const struct spire_table *table = spire_tables; table->name != NULL; table++) {
		const struct spire_column *list = spire_list_column(table);
		const char *sql;

		if (list == NULL || (table->later && !has_column(r->spire, table->name, list->name)))
			continue;
		/* The order matters: the first DNS name becomes the CN. */
		sql = arena_printf(r->arena, "SELECT %s FROM %s WHERE registered_entry_id = ? ORDER BY id", list->name,
				   table->name);
		TRY(read_texts(r, sql, id, field_value(entry, spire_field(list)), field_count(entry, spire_field(list)),
			       err));
	}
	return read_texts(r,
			  "SELECT substr(trust_domain, length('" SCHEME "') + 1) FROM federated_registration_entries"
			  " CROSS JOIN bundles ON bundles.id = bundle_id WHERE registered_entry_id = ? ORDER BY 1",
			  id, &entry->federates_with, &entry->n_federates_with, err);
}

static enum code read_field(struct reading *r, const struct query *q, int at, const struct spire_column *column,
			    Pb__Entry *entry, struct err *err)
{
	const ProtobufCFieldDescriptor *field = spire_field(column);
	void *value = field_value(entry, field);

	if (column->type == COLUMN_TIME)
		return read_time(r, q, at, 500, value, err); /* SPIRE reports the nearest second */
	if (column->type == COLUMN_BLOB) {
		*(void **)value = message_unpack(field->descriptor, column_blob(q, at), r->arena);
		if (*(void **)value == NULL)
			return spire_damaged(r->spire, "cannot parse the additional attributes of entry ", entry->id,
					     err);
	} else if (field->descriptor == &pb__spiffeid__descriptor) {
		*(Pb__SPIFFEID **)value = own_id(r, column_text(q, at));
	} else if (column->type == COLUMN_TEXT) {
		*(const char **)value = column_text(q, at);
	} else if (field->type == PROTOBUF_C_TYPE_INT64) {
		*(int64_t *)value = column_int(q, at);
	} else {
		*(int32_t *)value = column->type == COLUMN_BOOL ? column_int(q, at) != 0 : (int32_t)column_int(q, at);
	}
	return CODE_OK;
}

static enum code read_entry(struct reading *r, const struct query *q, struct err *err)
{
	const struct spire_column *columns = spire_table("registered_entries")->columns;
	Pb__Entry entry = PB__ENTRY__INIT;

	for (int i = 0; columns[i].name != NULL; i++)
		if (columns[i].field != NULL)
			TRY(read_field(r, q, i, &columns[i], &entry, err));
	TRY(read_lists(r, INT(column_int(q, 0)), &entry, err));
	if (entry.id[0] != '\0' && entry.spiffe_id != NULL && entry.parent_id != NULL && entry.n_selectors > 0)
		return put(r, SNAPSHOT_ENTRY, entry_normalized(&entry, r->arena), err);
	if (r->left->entries++ == 0)
		r->left->first_entry = arena_strdup(r->spire->arena, entry.id);
	return CODE_OK;
}

static enum code count_rows(struct reading *r, const char *sql, uint64_t *out, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(spire_query_once(r->spire, sql, &q, err));
	TRY(query_step(&q, &row, err));
	*out = (uint64_t)column_int(&q, 0);
	return CODE_OK;
}

/* --- agents and their tokens --- */

#define AGENT_COLUMNS "spiffe_id, data_type, can_reattest, updated_at, serial_number, expires_at, new_serial_number, new_expires_at"

static enum code read_agent(struct reading *r, const struct query *q, struct err *err)
{
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT, renewed = PB__AGENT_SVID__INIT;
	Pb__SnapshotAgent agent = PB__SNAPSHOT_AGENT__INIT;

	agent.id = column_text(q, 0);
	if (own_id(r, agent.id) == NULL) {
		r->left->agents++;
		return CODE_OK;
	}
	agent.attestation_type = column_text(q, 1);
	agent.can_reattest = column_int(q, 2) != 0;
	agent.agent_version = column_text(q, 8);
	agent.incarnation = 1;
	/* SPIRE does not keep when an SVID begins; but each signing updates the row. */
	TRY(read_time(r, q, 3, -AGENT_BACKDATE_S * 1000, &svid.not_before, err));
	svid.serial = column_text(q, 4);
	TRY(read_time(r, q, 5, 0, &svid.not_after, err));
	agent.svid = &svid;
	renewed.serial = column_text(q, 6);
	if (renewed.serial[0] != '\0' && svid.serial[0] != '\0') {
		renewed.not_before = svid.not_before;
		TRY(read_time(r, q, 7, 0, &renewed.not_after, err));
		agent.renewed = &renewed;
	}
	TRY(read_selectors(r, "SELECT type, value FROM node_resolver_map_entries WHERE spiffe_id = ? ORDER BY type, value", TEXT(agent.id),
			   &agent.selectors, &agent.n_selectors, err));
	return put(r, SNAPSHOT_AGENT, &agent, err);
}

static enum code read_token(struct reading *r, const struct query *q, struct err *err)
{
	Pb__JoinToken token = PB__JOIN_TOKEN__INIT;

	token.value = column_text(q, 0);
	token.expires_at = column_int(q, 1);
	return put(r, SNAPSHOT_TOKEN, &token, err);
}

/* --- all of them --- */

static const struct part {
	const char *table, *columns; /* columns: NULL for those of tables.c */
	enum code (*read)(struct reading *r, const struct query *q, struct err *err);
	const char *later; /* one more column, where the table has it; else NULL stands there */
} parts[] = {
	{ "bundles", "trust_domain, data", read_bundle },
	{ "federated_trust_domains", "trust_domain, bundle_endpoint_url, bundle_endpoint_profile, endpoint_spiffe_id",
	  read_relationship },
	{ "registered_entries", NULL, read_entry },
	{ "attested_node_entries", AGENT_COLUMNS, read_agent, "agent_version" },
	{ "join_tokens", "token, expiry", read_token },
};

/* The column's name, or NULL as an SQL expression if the source lacks the column. */
static const char *if_present(const struct spire *spire, const char *table, const char *column)
{
	return column != NULL && has_column(spire, table, column) ? column : "NULL";
}

static enum code read_part(const struct reading *all, const struct part *part, struct err *err)
{
	const struct spire_column *column = spire_table(part->table)->columns;
	struct spire *spire = all->spire;
	OWN_BUF sql = { 0 };
	OWN_QUERY q = { 0 };

	buf_printf(&sql, "SELECT %s", part->columns != NULL ? part->columns : "id");
	while (part->columns == NULL && (++column)->name != NULL)
		buf_printf(&sql, ", %s", if_present(spire, part->table, column->field != NULL ? column->name : NULL));
	buf_printf(&sql, ", %s FROM %s ORDER BY id", if_present(spire, part->table, part->later), part->table);
	TRY(spire_query_once(spire, buf_text(&sql), &q, err));
	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		struct reading r = *all;
		bool row;

		r.arena = arena;
		TRY(step(&r, &q, &row, err));
		if (!row)
			return CODE_OK;
		TRY(part->read(&r, &q, err));
	}
}

enum code spire_read(struct spire *spire, const char *trust_domain, const struct record_sink *to, struct spire_left_out *left,
		     struct err *err)
{
	struct reading r = { .spire = spire, .td = trust_domain, .to = to, .left = left };

	*left = (struct spire_left_out){ 0 };
	for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++)
		TRY(read_part(&r, &parts[i], err));
	if (has_column(spire, "registered_entries", "wit_svid_ttl"))
		TRY(count_rows(&r, "SELECT count(*) FROM registered_entries WHERE wit_svid_ttl > 0", &left->wit_ttls,
			       err));
	return count_rows(&r,
			  "SELECT count(*) FROM selectors"
			  " WHERE NOT EXISTS (SELECT 1 FROM registered_entries e WHERE e.id = registered_entry_id)",
			  &left->selectors, err);
}
