/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SERVER_SETTINGS_REPORT_H
#define SERVER_SETTINGS_REPORT_H

#include "server/server.h"
#include "settings.pb-c.h"

/* Connects the API with the task that applies the shared settings (daemon/settings_task.h). Thread-safe. */

struct settings_checker {
	/* In a task: whether this node can run with the proposed settings. */
	enum code (*check)(void *ctx, const Pb__SettingsCheckRequest *request, struct arena *arena,
			   Pb__SettingsChecked *out, struct err *err);
	void *ctx;
};

uint64_t settings_checksum(const char *text);

/* The member's last report. NULL: it has sent none, or runs an older version. */
const Pb__SettingsReport *settings_report_of(const struct server *server, const struct replica_member *member,
					     struct arena *arena);

/* How far a member is with the cluster's settings `text`. `report` may be NULL. */
Pb__MemberSettings *settings_progress(const struct replica_member *member, const Pb__SettingsReport *report,
				      const char *text, struct arena *arena);

#endif
