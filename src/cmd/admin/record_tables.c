/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/record_tables.h"

#include "base/clock.h"
#include "cli/table.h"
#include "store/object.h"

static void add_id(struct text_table *table, const Pb__SPIFFEID *id)
{
	if (id == NULL)
		table_cell(table, "");
	else
		table_cellf(table, "spiffe://%s%s", id->trust_domain, id->path);
}

static void add_word(struct buf *list, bool applies, const char *word)
{
	if (applies)
		buf_printf(list, "%s%s", list->len > 0 ? "," : "", word);
}

void print_entry_table(Pb__Entry *const *entries, size_t n)
{
	OWN_STRUCT(text_table) table = TABLE_NEW("ENTRY ID", "SPIFFE ID", "PARENT ID", "FLAGS", "SELECTORS");
	int64_t now_s = clock_wall_s();

	for (size_t i = 0; i < n; i++) {
		const Pb__Entry *entry = entries[i];
		OWN_BUF flags = { 0 }, selectors = { 0 };

		add_word(&flags, entry->admin, "admin");
		add_word(&flags, entry->downstream, "downstream");
		add_word(&flags, entry->n_federates_with > 0, "federated");
		add_word(&flags, entry_has_expired(entry, now_s), "expired");
		for (size_t k = 0; k < entry->n_selectors; k++)
			buf_printf(&selectors, "%s%s:%s", k > 0 ? "," : "", entry->selectors[k]->type,
				   entry->selectors[k]->value);
		table_cell(table, entry->id);
		add_id(table, entry->spiffe_id);
		add_id(table, entry->parent_id);
		table_cell(table, buf_text(&flags));
		table_cell(table, buf_text(&selectors));
	}
	table_print(table, stdout);
}

void print_relationship_table(Pb__FederationRelationship *const *relationships, size_t n)
{
	OWN_STRUCT(text_table) table = TABLE_NEW("TRUST DOMAIN", "PROFILE", "ENDPOINT URL", "ENDPOINT SPIFFE ID");

	for (size_t i = 0; i < n; i++) {
		const Pb__FederationRelationship *relationship = relationships[i];
		bool is_spiffe = relationship->bundle_endpoint_profile_case ==
				 PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_SPIFFE;

		table_cell(table, relationship->trust_domain);
		table_cell(table, is_spiffe ? "https_spiffe" : "https_web");
		table_cell(table, relationship->bundle_endpoint_url);
		table_cell(table, is_spiffe ? relationship->https_spiffe->endpoint_spiffe_id : "");
	}
	table_print(table, stdout);
}
