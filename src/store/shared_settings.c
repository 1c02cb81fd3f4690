/* SPDX-License-Identifier: Apache-2.0 */
/* The applier does not validate the settings, because the shareable keys differ between versions. Each member
 * validates them before it uses them. */
#include "store/shared_settings.h"

#include "config/settings.h"
#include "store/history.h"
#include "store/reader.h"

#include <string.h>

enum code shared_settings_read(struct db *db, struct arena *arena, const char **out, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(table_exists(db, TABLE_SETTINGS, &row, err));
	if (row)
		TRY(query_first(db, SQL_SETTINGS_GET, CELLS(INT(1)), &q, &row, err));
	*out = row ? arena_strdup(arena, column_text(&q, 1)) : NULL;
	return CODE_OK;
}

enum code view_shared_settings(struct view *view, struct arena *arena, const char **out, struct err *err)
{
	return shared_settings_read(view->db, arena, out, err);
}

static enum code record_change(struct store *store, const struct setting_change *change, struct err *err)
{
	Pb__Setting before = PB__SETTING__INIT, after = PB__SETTING__INIT;

	before.key = after.key = change->key;
	before.value = change->before;
	after.value = change->after;
	return history_record(store, PB__OBJECT_KIND__SETTING, change->key, change->before != NULL ? &before : NULL,
			      change->after != NULL ? &after : NULL, err);
}

enum code apply_settings_set(struct apply *a, struct err *err)
{
	const Pb__SettingsSet *in = a->command->settings_set;
	struct setting_change *changes;
	const char *old;

	TRY(shared_settings_read(a->store->db, a->arena, &old, err));
	old = old ?: "";
	if (strcmp(old, in->text) == 0)
		return CODE_OK;
	if (strcmp(old, in->expected) != 0)
		return outcome_refuse(a, CODE_ABORTED,
				      "another command has changed the shared settings; run this command again");
	TRY(store_raise_format(a->store, FORMAT_SETTINGS, err));
	TRY(row_replace(a->store, TABLE_SETTINGS, CELLS(INT(1), TEXT(in->text)), err));
	for (size_t i = 0, n = settings_compare(old, in->text, a->arena, &changes); i < n; i++)
		TRY(record_change(a->store, &changes[i], err));
	a->out->changed = true;
	return CODE_OK;
}
