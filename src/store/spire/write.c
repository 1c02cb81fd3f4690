/* SPDX-License-Identifier: Apache-2.0 */
/* Records become rows; their values stand in the order of tables.c. */
#include "store/spire/inside.h"

#include "store/view.h"

#define INSERT(table, values) "INSERT INTO " table " VALUES(NULL, " SQL_NOW_TWICE ", " values ")"
#define INSERT_AT(table) "INSERT INTO " table " VALUES(NULL, " SQL_TIME("?1") ", " SQL_TIME("?1")
/* In SQLite SPIRE compares an agent's end with the time in its own zone as texts, and one that seems over has no aliases: its workloads lose
 * their SVIDs. In the zone that is ahead of all others it seems over nowhere. */
#define END_OF_SVID(at) "iif(" at " > unixepoch(), datetime(" at ", 'unixepoch', '14 hours') || '+14:00', " SQL_TIME("nullif(" at ", 0)") ")"

enum code spire_put_bundle(struct spire *spire, const Pb__Bundle *bundle, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Bundle named = *bundle;
	struct span blob;

	named.trust_domain = arena_printf(arena, SCHEME "%s", bundle->trust_domain);
	blob = message_pack_arena(&named, arena);
	return spire_run(spire, INSERT("bundles", "?, ?"), CELLS(TEXT(named.trust_domain), BLOB(blob)), err);
}

enum code spire_put_relationship(struct spire *spire, const Pb__FederationRelationship *relationship, struct err *err)
{
	bool spiffe = relationship->bundle_endpoint_profile_case == PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_SPIFFE;

	return spire_run(spire, INSERT("federated_trust_domains", "?, ?, ?, ?, 0"),
			 CELLS(TEXT(relationship->trust_domain), TEXT(relationship->bundle_endpoint_url), TEXT(spiffe ? "https_spiffe" : "https_web"),
			       TEXT(spiffe ? relationship->https_spiffe->endpoint_spiffe_id : "")),
			 err);
}

static struct cell cell_of(const Pb__Entry *entry, const ProtobufCFieldDescriptor *field, struct arena *arena)
{
	struct span blob = { 0 };

	if (field->type == PROTOBUF_C_TYPE_STRING)
		return TEXT(*(const char **)field_value(entry, field));
	if (field->descriptor == &pb__spiffeid__descriptor)
		return TEXT(spiffe_id_text(*(Pb__SPIFFEID **)field_value(entry, field), arena));
	if (field->type != PROTOBUF_C_TYPE_MESSAGE)
		return INT(field_number(entry, field));
	if (field_is_set(entry, field))
		blob = message_pack_arena(*(void **)field_value(entry, field), arena);
	return BLOB(blob);
}

/* Inserts the row of registered_entries, and adds its fields to the set *written. */
static enum code put_row(struct spire *spire, const Pb__Entry *entry, uint32_t *written, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct cell cells[COLUMNS_MAX], *cell = cells;
	OWN_BUF sql = { 0 };

	buf_puts(&sql, INSERT_AT("registered_entries"));
	for (const struct spire_column *column = spire_table("registered_entries")->columns; column->name != NULL;
	     column++) {
		const ProtobufCFieldDescriptor *field = spire_field(column);

		if (field == NULL)
			continue;
		if (cell != cells) /* the first cell is ?1, created_at */
			buf_puts(&sql, column->type == COLUMN_BLOB ? ", nullif(?, x'')" : ", ?");
		*cell++ = cell_of(entry, field, arena);
		*written |= 1u << field->id;
	}
	buf_put(&sql, ')');
	return spire_run(spire, buf_text(&sql), cells, err);
}

static enum code put_list(struct spire *spire, const struct spire_table *table, struct cell id, const Pb__Entry *entry,
			  uint32_t *written, struct err *err)
{
	const ProtobufCFieldDescriptor *field = spire_field(spire_list_column(table));
	OWN_BUF sql = { 0 };
	size_t n;

	buf_printf(&sql, INSERT("%s", "?, ?"), table->name);
	for (const char **item = field_items(entry, field, &n); n > 0; n--, item++)
		TRY(spire_run(spire, buf_text(&sql), CELLS(id, TEXT(*item)), err));
	*written |= 1u << field->id;
	return CODE_OK;
}

enum code spire_put_entry(struct spire *spire, const Pb__Entry *entry, uint32_t *lost, struct err *err)
{
	uint32_t written = 1u << ENTRY_SELECTORS | 1u << ENTRY_FEDERATES_WITH;
	struct cell id;

	TRY(put_row(spire, entry, &written, err));
	id = INT(sqlite3_last_insert_rowid(spire->db.handle));
	for (size_t i = 0; i < entry->n_selectors; i++)
		TRY(spire_run(spire, INSERT("selectors", "?, ?, ?"), CELLS(id, TEXT(entry->selectors[i]->type), TEXT(entry->selectors[i]->value)), err));
	for (const struct spire_table *table = spire_tables; table->name != NULL; table++)
		if (spire_list_column(table) != NULL && !table->later)
			TRY(put_list(spire, table, id, entry, &written, err));
	for (size_t i = 0; i < entry->n_federates_with; i++)
		TRY(spire_run(spire, "INSERT INTO federated_registration_entries SELECT id, ? FROM bundles WHERE trust_domain = '" SCHEME "' || ?",
			      CELLS(id, TEXT(entry->federates_with[i])), err));
	*lost = 0;
	ENTRY_FIELDS_FOR (field)
		if (!mask_has(written, field->id) && field_is_set(entry, field))
			*lost |= 1u << field->id;
	return CODE_OK;
}

enum code spire_put_agent(struct spire *spire, const struct agent_record *agent, Pb__Selector *const *selectors, size_t n,
			  struct err *err)
{
	bool renewed = agent->new_serial[0] != '\0';
	int64_t signed_at = (renewed ? agent->new_not_before : agent->not_before) + AGENT_BACKDATE_S; /* for the next import */

	TRY(spire_run(
		spire,
		INSERT_AT("attested_node_entries") ", ?, ?, ?, " END_OF_SVID("?5") ", ?, " END_OF_SVID("?7") ", ?)",
		CELLS(INT(signed_at), TEXT(agent->id), TEXT(agent->attestation_type), TEXT(agent->serial),
		      INT(agent->not_after), TEXT(agent->new_serial), INT(renewed ? agent->new_not_after : 0),
		      INT(agent->can_reattest)),
		err));
	for (size_t i = 0; i < n; i++)
		TRY(spire_run(spire, INSERT("node_resolver_map_entries", "?, ?, ?"),
			      CELLS(TEXT(agent->id), TEXT(selectors[i]->type), TEXT(selectors[i]->value)), err));
	return CODE_OK;
}

enum code spire_put_token(struct spire *spire, const char *token, int64_t expires_at, bool *is_new, struct err *err)
{
	TRY(spire_run(spire, INSERT("join_tokens", "?, ?") " ON CONFLICT DO NOTHING", CELLS(TEXT(token), INT(expires_at)), err));
	*is_new = sqlite3_changes(spire->db.handle) > 0;
	return CODE_OK;
}
