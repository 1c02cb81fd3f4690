/* SPDX-License-Identifier: Apache-2.0 */
#include "server/settings_report.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/sum.h"
#include "config/settings_effect.h"
#include "proto/pb.h"
#include "raft/settings_reports.h"

#include <string.h>

enum { RESTART_MS = 60 * 1000 }; /* a member that is silent for longer is not merely restarting */

uint64_t settings_checksum(const char *text)
{
	return sum_add(0, text, strlen(text));
}

uint64_t settings_restart_checksum(const char *text)
{
	OWN_STRUCT(arena) arena = arena_new();

	return settings_checksum(settings_combine(text, "", SETTING_LIVE, arena));
}

bool settings_member_is_up(const struct replica_member *member)
{
	return member->self || (member->up && member->state != STATE_UNREACHABLE);
}

const Pb__SettingsReport *settings_report_of(const struct server *server, const struct replica_member *member,
					     struct arena *arena)
{
	struct span bytes = settings_reports_get(server->replica, member->id, arena);
	void *report;

	if (bytes.len == 0 || pb_parse(&pb__settings_report__descriptor, bytes, arena, &report, NULL) != CODE_OK)
		return NULL;
	return report;
}

Pb__MemberSettings *settings_progress(const struct replica_member *member, const Pb__SettingsReport *report,
				      const char *text, struct arena *arena)
{
	Pb__MemberSettings *out = pb_new(&pb__member_settings__descriptor, arena);
	uint64_t checksum = settings_checksum(text);

	out->name = member->name;
	out->applied = report != NULL ? report->applied == checksum : text[0] == '\0';
	out->absent = !settings_member_is_up(member);
	if (out->applied && report != NULL) {
		out->overridden = report->overridden;
		out->n_overridden = report->n_overridden;
	} else if (report != NULL && report->pending == checksum && !out->absent) {
		out->failed = report->failed;
		out->blocked = report->blocked;
		out->reason = report->reason;
	} else if (report != NULL && report->pending == checksum && report->restarts) {
		out->absent = out->failed =
			clock_mono_ms() - member->heard_ms > fault_number("settings.restart_ms", RESTART_MS);
		out->reason = out->failed ? "it has not come back from its restart, so no other member restarts"
					  : "it is restarting";
	} else if (!out->applied) {
		out->reason = out->absent ? "it is not connected" : "it is checking them";
	}
	return out;
}
