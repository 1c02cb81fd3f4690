/* SPDX-License-Identifier: Apache-2.0 */
#include "store/history_text.h"

#include "base/buf.h"
#include "cli/cli.h"

#include <inttypes.h>
#include <string.h>

static const struct {
	const char *one, *many, *created, *deleted;
} kinds[] = {
	[PB__OBJECT_KIND__ENTRY] = { "entry", "entries", "created", "deleted" },
	[PB__OBJECT_KIND__RELATIONSHIP] = { "relationship", "relationships", "created", "deleted" },
	[PB__OBJECT_KIND__BUNDLE] = { "bundle", "bundles", "created", "deleted" },
	[PB__OBJECT_KIND__AGENT] = { "agent", "agents", "created", "evicted" },
	[PB__OBJECT_KIND__ROLE] = { "role", "roles", "created", "deleted" },
	[PB__OBJECT_KIND__MEMBER] = { "member", "members", "added", "removed" },
	[PB__OBJECT_KIND__LOGIN] = { "login", "logins", "created", "revoked" },
	[PB__OBJECT_KIND__SETTING] = { "setting", "settings", "added", "removed" },
	[PB__OBJECT_KIND__ROTATION] = { "CA rotation", "CA rotations", "started", "deleted" },
	[PB__OBJECT_KIND__ADOPTION] = { "agent", "agents", "adopted", "deleted" },
	[PB__OBJECT_KIND__AUTHORITY] = { "authority", "authorities", "appended", "deleted" },
};

static bool is_known(Pb__ObjectKind kind)
{
	return (size_t)kind < sizeof kinds / sizeof kinds[0];
}

const char *history_kind_name(Pb__ObjectKind kind, size_t n)
{
	return is_known(kind) ? cli_plural(n, kinds[kind].one, kinds[kind].many) : cli_plural(n, "object", "objects");
}

const char *history_action_name(Pb__ObjectKind kind, Pb__HistoryAction action)
{
	switch (action) {
	case PB__HISTORY_ACTION__CREATED:
		return is_known(kind) ? kinds[kind].created : "created";
	case PB__HISTORY_ACTION__UPDATED:
		return "updated";
	case PB__HISTORY_ACTION__DELETED:
		return is_known(kind) ? kinds[kind].deleted : "deleted";
	case PB__HISTORY_ACTION__BANNED:
		return "banned";
	default:
		return "changed";
	}
}

/* Most entry IDs are UUIDs, so the path of the SPIFFE ID says more. */
static const char *short_name(const Pb__HistoryChange *change)
{
	const char *authority = strstr(change->spiffe_id, "://");

	return (authority != NULL ? strchr(authority + strlen("://"), '/') : NULL) ?: change->name;
}

const char *history_change_text(const Pb__HistoryChange *change, struct arena *arena)
{
	OWN_BUF text = { 0 };

	for (size_t i = 0; i < change->n_counts; i++) {
		const Pb__HistoryCount *count = change->counts[i];
		const char *kind = history_kind_name(count->kind, count->count);

		buf_printf(&text, "%s%s ", i > 0 ? ", " : "", history_action_name(count->kind, count->action));
		if (change->n_counts == 1 && count->count == 1 && change->name[0] != '\0')
			buf_printf(&text, "%s %s", kind, short_name(change));
		else
			buf_printf(&text, "%" PRIu64 " %s", count->count, kind);
	}
	if (change->incomplete)
		buf_puts(&text, " (incomplete)");
	return arena_strdup(arena, buf_text(&text));
}
