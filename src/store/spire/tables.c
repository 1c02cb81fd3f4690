/* SPDX-License-Identifier: Apache-2.0 */
/* SPIRE's tables. Columns are read by name: a database that has been migrated has them in another order than a new one. Those here are
 * in the order that write.c fills them in. */
#include "store/spire/inside.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define ROW { "id", COLUMN_ID }, { "created_at", COLUMN_TIME }, { "updated_at", COLUMN_TIME }

const struct spire_table spire_tables[] = {
	{ "migrations", { ROW, { "version", COLUMN_INT }, { "code_version", COLUMN_TEXT } } },
	{ "bundles", { ROW, { "trust_domain", COLUMN_TEXT }, { "data", COLUMN_BLOB } } },
	{ "registered_entries",
	  { { "id", COLUMN_ID },
	    { "created_at", COLUMN_TIME, "created_at" },
	    { "updated_at", COLUMN_TIME },
	    { "entry_id", COLUMN_TEXT, "id" },
	    { "spiffe_id", COLUMN_TEXT, "spiffe_id" },
	    { "parent_id", COLUMN_TEXT, "parent_id" },
	    { "ttl", COLUMN_INT, "x509_svid_ttl" },
	    { "admin", COLUMN_BOOL, "admin" },
	    { "downstream", COLUMN_BOOL, "downstream" },
	    { "expiry", COLUMN_BIGINT, "expires_at" },
	    { "revision_number", COLUMN_BIGINT, "revision_number" },
	    { "store_svid", COLUMN_BOOL, "store_svid" },
	    { "hint", COLUMN_TEXT, "hint" },
	    { "jwt_svid_ttl", COLUMN_INT, "jwt_svid_ttl" },
	    { "additional_attributes", COLUMN_BLOB, "additional_attributes", .later = true },
	    { "wit_svid_ttl", COLUMN_INT, .later = true } } },
	{ "selectors",
	  { ROW, { "registered_entry_id", COLUMN_INT }, { "type", COLUMN_TEXT }, { "value", COLUMN_TEXT } } },
	{ "dns_names", { ROW, { "registered_entry_id", COLUMN_INT }, { "value", COLUMN_TEXT, "dns_names" } } },
	{ "federated_registration_entries", { { "bundle_id", COLUMN_INT }, { "registered_entry_id", COLUMN_INT } } },
	{ "attested_node_entries",
	  { ROW,
	    { "spiffe_id", COLUMN_TEXT },
	    { "data_type", COLUMN_TEXT },
	    { "serial_number", COLUMN_TEXT },
	    { "expires_at", COLUMN_TIME },
	    { "new_serial_number", COLUMN_TEXT },
	    { "new_expires_at", COLUMN_TIME },
	    { "can_reattest", COLUMN_BOOL },
	    { "agent_version", COLUMN_TEXT, .later = true } } },
	{ "node_resolver_map_entries",
	  { ROW, { "spiffe_id", COLUMN_TEXT }, { "type", COLUMN_TEXT }, { "value", COLUMN_TEXT } } },
	{ "join_tokens", { ROW, { "token", COLUMN_TEXT }, { "expiry", COLUMN_BIGINT } } },
	{ "federated_trust_domains",
	  { ROW,
	    { "trust_domain", COLUMN_TEXT },
	    { "bundle_endpoint_url", COLUMN_TEXT },
	    { "bundle_endpoint_profile", COLUMN_TEXT },
	    { "endpoint_spiffe_id", COLUMN_TEXT },
	    { "implicit", COLUMN_BOOL } } },
	{ "ca_journals",
	  { ROW,
	    { "data", COLUMN_BLOB },
	    { "active_x509_authority_id", COLUMN_TEXT },
	    { "active_jwt_authority_id", COLUMN_TEXT },
	    { "journal_id", COLUMN_TEXT, .later = true } } }, /* SPIRE identifies a row without it by its id */
	{ "registered_entries_events", { ROW, { "entry_id", COLUMN_TEXT } }, .is_hint = true },
	{ "attested_node_entries_events", { ROW, { "spiffe_id", COLUMN_TEXT } }, .is_hint = true },
	{ 0 },
};

/* By SPIRE's names: its later migrations look for them. */
static const struct {
	enum {
		UNIQUE,
		READ,
		SPIRES,
		LATER
	} use; /* READ: read.c needs it; SPIRES: only SPIRE does; LATER: see `later` */
	const char *name, *on;
} indexes[] = {
	{ UNIQUE, "uix_bundles_trust_domain", "bundles(trust_domain)" },
	{ UNIQUE, "uix_registered_entries_entry_id", "registered_entries(entry_id)" },
	{ UNIQUE, "idx_selector_entry", "selectors(registered_entry_id, type, value)" },
	{ UNIQUE, "idx_dns_entry", "dns_names(registered_entry_id, value)" },
	{ UNIQUE, "uix_attested_node_entries_spiffe_id", "attested_node_entries(spiffe_id)" },
	{ UNIQUE, "idx_node_resolver_map", "node_resolver_map_entries(spiffe_id, type, value)" },
	{ UNIQUE, "uix_join_tokens_token", "join_tokens(token)" },
	{ UNIQUE, "uix_federated_trust_domains_trust_domain", "federated_trust_domains(trust_domain)" },
	{ READ, "idx_federated_registration_entries_registered_entry_id", "federated_registration_entries(registered_entry_id)" },
	{ SPIRES, "idx_registered_entries_spiffe_id", "registered_entries(spiffe_id)" },
	{ SPIRES, "idx_registered_entries_parent_id", "registered_entries(parent_id)" },
	{ SPIRES, "idx_registered_entries_expiry", "registered_entries(expiry)" },
	{ SPIRES, "idx_registered_entries_hint", "registered_entries(hint)" },
	{ SPIRES, "idx_selectors_type_value", "selectors(type, value)" },
	{ SPIRES, "idx_attested_node_entries_expires_at", "attested_node_entries(expires_at)" },
	{ SPIRES, "idx_ca_journals_active_x509_authority_id", "ca_journals(active_x509_authority_id)" },
	{ SPIRES, "idx_ca_journals_active_jwt_authority_id", "ca_journals(active_jwt_authority_id)" },
};

const struct spire_table *spire_table(const char *name)
{
	for (const struct spire_table *table = spire_tables; table->name != NULL; table++)
		if (strcmp(table->name, name) == 0)
			return table;
	return NULL;
}

const ProtobufCFieldDescriptor *spire_field(const struct spire_column *column)
{
	if (column->field == NULL)
		return NULL;
	return protobuf_c_message_descriptor_get_field_by_name(&pb__entry__descriptor, column->field);
}

const struct spire_column *spire_list_column(const struct spire_table *table)
{
	const struct spire_column *value = &table->columns[4]; /* after ROW and registered_entry_id */

	return value->field != NULL && value[1].name == NULL ? value : NULL;
}

const struct spire_column *spire_column(const struct spire_table *table, const char *name)
{
	for (const struct spire_column *column = table->columns; column->name != NULL; column++)
		if (strcmp(column->name, name) == 0)
			return column;
	return NULL;
}

const struct spire_column *spire_see_column(struct spire *spire, const struct spire_table *table, const char *name, unsigned *seen)
{
	enum { TOLD_MAX = 500 };
	const struct spire_column *column = spire_column(table, name);
	const char *told = spire->about.unknown;
	OWN_BUF whole = { 0 };

	if (column != NULL) {
		*seen |= 1U << (column - table->columns);
		return column;
	}
	buf_printf(&whole, "%s.%.64s", table->name, name);
	if (strlen(told) < TOLD_MAX && strstr(told, buf_text(&whole)) == NULL)
		spire->about.unknown = arena_printf(spire->arena, "%s%s%s", told, told[0] == '\0' ? "" : ", ", buf_text(&whole));
	return NULL;
}

enum code spire_check_seen(const char *name, int schema, const struct spire_table *table, unsigned seen,
			   struct err *err)
{
	char version[40] = "";

	if (schema != 0)
		snprintf(version, sizeof version, " (schema version %d)", schema);
	for (unsigned i = 0; table->columns[i].name != NULL; i++)
		if ((seen & 1U << i) == 0 && !table->columns[i].later && !(table->later && seen == 0))
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "\"%s\"%s lacks the column %s.%s: this version supports the datastores of SPIRE "
				       "1.8 to 1.17",
				       name, version, table->name, table->columns[i].name);
	return CODE_OK;
}

enum code spire_make_tables(struct spire *spire, bool scratch, struct err *err)
{
	/* Go's driver reads a value by the type that its column declares. */
	static const char *const types[] = {
		[COLUMN_ID] = "integer primary key", [COLUMN_INT] = "integer", [COLUMN_BIGINT] = "bigint", [COLUMN_BOOL] = "bool",
		[COLUMN_TEXT] = "varchar(255)",      [COLUMN_BLOB] = "blob",   [COLUMN_TIME] = "datetime",
	};
	OWN_BUF sql = { 0 };

	for (const struct spire_table *table = spire_tables; table->name != NULL; table++) {
		const struct spire_column *first = table->columns;

		if (table->later && !scratch)
			continue;
		buf_printf(&sql, "CREATE TABLE \"%s\" ", table->name);
		for (const struct spire_column *column = first; column->name != NULL; column++)
			if (scratch || !column->later || column->field != NULL)
				buf_printf(&sql, "%c\"%s\" %s%s", column == first ? '(' : ',', column->name, types[column->type],
					   column->type == COLUMN_ID && !scratch ? " autoincrement" : "");
		if (first->type != COLUMN_ID)
			buf_printf(&sql, ", PRIMARY KEY (%s, %s)", first[0].name, first[1].name);
		buf_puts(&sql, ");");
	}
	for (size_t i = 0; i < sizeof indexes / sizeof indexes[0]; i++)
		if (indexes[i].use != (scratch ? SPIRES : LATER))
			buf_printf(&sql, "CREATE %sINDEX %s ON %s;", indexes[i].use == UNIQUE ? "UNIQUE " : "", indexes[i].name, indexes[i].on);
	return db_exec(&spire->db, buf_text(&sql), err);
}

/* "2026-12-18 19:48:35", with up to nine decimals, and "+01:00", "+01" or no zone. */
bool spire_parse_time(const char *text, int64_t *unix_ms)
{
	struct tm when = { .tm_isdst = -1 }, zone = { 0 };
	const char *at = strptime(text, strchr(text, 'T') != NULL ? "%Y-%m-%dT%T" : "%Y-%m-%d %T", &when);
	int ms = 0;

	if (at == NULL)
		return false;
	if (*at == '.')
		for (int worth = 100; isdigit((unsigned char)*++at); worth /= 10)
			ms += (*at - '0') * worth;
	if (*at != '\0' && strptime(at, "%z", &zone) == NULL)
		return false;
	*unix_ms = (int64_t)(*at == '\0' ? mktime(&when) : timegm(&when) - zone.tm_gmtoff) * 1000 + ms;
	return true;
}
