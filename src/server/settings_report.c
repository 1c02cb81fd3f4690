/* SPDX-License-Identifier: Apache-2.0 */
#include "server/settings_report.h"

#include "base/sum.h"
#include "proto/pb.h"
#include "raft/settings_reports.h"

#include <string.h>

uint64_t settings_checksum(const char *text)
{
	return sum_add(0, text, strlen(text));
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
	if (out->applied && report != NULL) {
		out->overridden = report->overridden;
		out->n_overridden = report->n_overridden;
	} else if (report != NULL && report->pending == checksum) {
		out->failed = report->failed;
		out->reason = report->reason;
	} else if (!out->applied) {
		out->reason = member->self || member->up ? "it is checking them" : "it is not connected";
	}
	return out;
}
