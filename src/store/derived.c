/* SPDX-License-Identifier: Apache-2.0 */
#include "store/derived.h"

#include "store/agent_terms.h"
#include "store/entry_terms.h"
#include "store/history_index.h"

enum code derived_confirm(struct store *store, struct err *err)
{
	return query_run(store->db, SQL_DERIVED_CONFIRM, NULL, NULL, err);
}

static enum code add_agent_terms(struct db *db, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(db, SQL_AGENT_SELECTORS_ALL, NULL, &q, &row, err));
	while (row) {
		TRY(terms_update_agent(db, column_text(&q, 0), column_int(&q, 1), (struct span){ 0 },
				       column_blob(&q, 2), err));
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

enum code derived_rebuild(struct store *store, struct err *err)
{
	static const char empty_tables[] =
		"DELETE FROM edge; DELETE FROM term; DELETE FROM entry_block; DELETE FROM history_block";
	bool exists;

	TRY(query_run(store->db, SQL_TABLE_EXISTS, CELLS(TEXT("edge")), &exists, err));
	TRY(query_run(store->db, SQL_BEGIN, NULL, NULL, err));
	TRY(db_exec(store->db, exists ? empty_tables : schema_derived, err));
	TRY(query_run(store->db, SQL_EDGES_PUT_ALL, NULL, NULL, err));
	TRY(entry_terms_fill(store, err));
	TRY(add_agent_terms(store->db, err));
	TRY(history_index_fill(store->db, err));
	TRY(derived_confirm(store, err));
	return query_run(store->db, SQL_COMMIT, NULL, NULL, err);
}

enum code derived_open(struct store *store, struct err *err)
{
	bool exists, is_current = false;

	TRY(query_run(store->db, SQL_TABLE_EXISTS, CELLS(TEXT("edge")), &exists, err));
	if (exists)
		TRY(query_run(store->db, SQL_DERIVED_IS_CURRENT, NULL, &is_current, err));
	return is_current ? CODE_OK : derived_rebuild(store, err);
}
