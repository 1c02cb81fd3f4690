/* SPDX-License-Identifier: Apache-2.0 */
/* Records become rows; their values stand in the order of tables.c. */
#include "store/spire/inside.h"

#include "store/view.h"

#define INSERT(table, values) "INSERT INTO " table " VALUES(NULL, " SQL_NOW_TWICE ", " values ")"
#define INSERT_AT(table, values) "INSERT INTO " table " VALUES(NULL, " SQL_TIME("?1") ", " SQL_TIME("?1") ", " values ")"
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

enum code spire_put_entry(struct spire *spire, const Pb__Entry *entry, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct cell id;

	TRY(spire_run(spire, INSERT_AT("registered_entries", "?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?"),
		      CELLS(INT(entry->created_at), TEXT(entry->id), TEXT(spiffe_id_text(entry->spiffe_id, arena)),
			    TEXT(spiffe_id_text(entry->parent_id, arena)), INT(entry->x509_svid_ttl), INT(entry->admin), INT(entry->downstream),
			    INT(entry->expires_at), INT(entry->revision_number), INT(entry->store_svid), TEXT(entry->hint), INT(entry->jwt_svid_ttl)),
		      err));
	id = INT(sqlite3_last_insert_rowid(spire->db.handle));
	for (size_t i = 0; i < entry->n_selectors; i++)
		TRY(spire_run(spire, INSERT("selectors", "?, ?, ?"), CELLS(id, TEXT(entry->selectors[i]->type), TEXT(entry->selectors[i]->value)), err));
	for (size_t i = 0; i < entry->n_dns_names; i++)
		TRY(spire_run(spire, INSERT("dns_names", "?, ?"), CELLS(id, TEXT(entry->dns_names[i])), err));
	for (size_t i = 0; i < entry->n_federates_with; i++)
		TRY(spire_run(spire, "INSERT INTO federated_registration_entries SELECT id, ? FROM bundles WHERE trust_domain = '" SCHEME "' || ?",
			      CELLS(id, TEXT(entry->federates_with[i])), err));
	return CODE_OK;
}

enum code spire_put_agent(struct spire *spire, const struct agent_record *agent, Pb__Selector *const *selectors, size_t n,
			  struct err *err)
{
	bool renewed = agent->new_serial[0] != '\0';
	int64_t signed_at = (renewed ? agent->new_not_before : agent->not_before) + AGENT_BACKDATE_S; /* for the next import */

	TRY(spire_run(spire, INSERT_AT("attested_node_entries", "?, ?, ?, " END_OF_SVID("?5") ", ?, " END_OF_SVID("?7") ", ?"),
		      CELLS(INT(signed_at), TEXT(agent->id), TEXT(agent->attestation_type), TEXT(agent->serial), INT(agent->not_after),
			    TEXT(agent->new_serial), INT(renewed ? agent->new_not_after : 0), INT(agent->can_reattest)),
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
