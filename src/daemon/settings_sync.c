/* SPDX-License-Identifier: Apache-2.0 */
/* The data directory gets only settings with which this node has served, or with which it is about to join. So after a
 * crash or a failed start, the node comes back with settings that work, but without any access that was removed. */
#include "daemon/settings_sync.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/file.h"
#include "config/settings_effect.h"
#include "server/loaded_config.h"
#include "server/settings_report.h"
#include "store/shared_settings.h"

#include <stdlib.h>
#include <string.h>

enum { RETRY_MS = 10 * 1000, OVERRIDDEN_MAX = 40, UNIT_MAX = 300 }; /* a report is limited to 16 KiB */

/* Signers run at less trusted sites, and take no backups. */
const char *settings_for_role(const char *text, bool signer, struct arena *arena)
{
	struct settings settings = settings_split(text, arena);

	if (signer)
		settings_unset(&settings, "backup");
	return settings_text(&settings);
}

enum code settings_read_stored(struct reader *reader, struct arena *arena, const char **out, struct err *err)
{
	OWN_STRUCT(view) view = NULL;

	TRY(view_open(reader, &view, err));
	return view_shared_settings(view, arena, out, err);
}

enum code settings_sync_save(struct settings_sync *sync, const char *text, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	if (sync->saved != NULL && strcmp(sync->saved, text) == 0)
		return CODE_OK;
	TRY(file_replace(settings_path(sync->server->config->data_dir, arena),
			 (struct span){ (const uint8_t *)text, strlen(text) }, NULL, err));
	free(sync->saved);
	sync->saved = xstrdup(text);
	return CODE_OK;
}

/* If this node's file conflicts with the new issuers, the node drops those that have changed. */
static enum code load(struct settings_sync *sync, const char *wanted, struct arena *arena, uint64_t *change,
		      struct err *err)
{
	const char *base = server_loaded(sync->server, arena)->settings;
	unsigned live = settings_live_traits(sync->server->config);
	bool needs_restart;
	enum code rc = reloader_try_settings(sync->reloader, wanted, &needs_restart, err);

	if (rc == CODE_OK && !needs_restart)
		return reloader_use_settings(sync->reloader, wanted, err);
	*change = settings_checksum(settings_combine(wanted, "", live, arena)) | 1;
	if (reloader_use_settings(sync->reloader, settings_combine(base, wanted, live, arena), &(struct err){ 0 }) !=
	    CODE_OK)
		TRY(reloader_use_settings(sync->reloader, settings_narrow(base, wanted, arena), err));
	return rc;
}

static struct strings find_overridden(const struct server *server, const char *wanted, struct arena *arena)
{
	OWN_STRUCT(arena) scratch = arena_new();
	const struct config *loaded = server_loaded(server, scratch);
	const struct settings all = settings_split(wanted, scratch);
	struct strings units = { 0 }, out = { 0 };
	struct setting_difference *found;
	size_t n;

	for (size_t i = 0; i < all.n; i++)
		ARENA_PUSH(scratch, units.items, units.n, setting_unit(all.items[i].key, scratch));
	n = all.n > 0 ? settings_differences(server->config, loaded, wanted, units, scratch, &found) : 0;
	for (size_t i = 0; i < n && out.n < OVERRIDDEN_MAX; i++) {
		const char *unit = arena_printf(arena, "%.*s", UNIT_MAX, setting_unit(found[i].key, scratch));

		if (found[i].line > 0 && !strings_have(&out, unit))
			ARENA_PUSH(arena, out.items, out.n, unit);
	}
	return out;
}

bool settings_sync_is_due(const struct settings_sync *sync)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *stored = NULL;

	return sync->stored == NULL || sync->loaded != server_loaded(sync->server, arena) ||
	       clock_mono_ms() >= sync->retry_ms ||
	       settings_read_stored(sync->reader, arena, &stored, NULL) != CODE_OK ||
	       strcmp(stored ?: "", sync->stored) != 0;
}

enum code settings_sync_pass(struct settings_sync *sync, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *stored = NULL, *wanted, *kept;
	struct err failure = { 0 };
	uint64_t change = 0;

	TRY(settings_read_stored(sync->reader, arena, &stored, err));
	wanted = settings_for_role(stored ?: "", replica_is_signer(sync->server->replica), arena);
	if (!sync->is_confirmed && strcmp(wanted, server_loaded(sync->server, arena)->settings) != 0)
		return CODE_OK; /* after a crash, the state can be older than the saved settings */
	failure.code = load(sync, wanted, arena, &change, &failure);
	kept = sync->is_trial ? settings_narrow(sync->saved, wanted, arena)
			      : server_loaded(sync->server, arena)->settings;
	settings_sync_save(sync, kept, &failure);

	sync->stored = stored ?: "";
	sync->wanted = wanted;
	sync->checksum = settings_checksum(sync->stored);
	sync->change = change;
	sync->failure = failure;
	sync->overridden = find_overridden(sync->server, wanted, arena);
	sync->loaded = server_loaded(sync->server, arena);
	sync->retry_ms =
		failure.code != CODE_OK ? clock_mono_ms() + fault_number("settings.retry_ms", RETRY_MS) : INT64_MAX;
	arena_free(sync->arena);
	sync->arena = TAKE(arena);
	return CODE_OK;
}

void settings_sync_done(struct settings_sync *sync)
{
	reader_close(sync->reader);
	arena_free(sync->arena);
	free(sync->saved);
}
