/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SERVER_SETTINGS_REPORT_H
#define SERVER_SETTINGS_REPORT_H

#include "server/server.h"
#include "settings.pb-c.h"

/* Connects the API with the task that applies the shared settings (daemon/settings_task.h). Thread-safe. */

struct settings_checker {
	/* In a task: answers the request for this node. */
	enum code (*check)(void *ctx, const Pb__SettingsCheckRequest *request, struct arena *arena,
			   Pb__SettingsChecked *out, struct err *err);
	bool (*is_pending)(void *ctx); /* on the main loop: the node must apply settings before it serves */
	void *ctx;
};

uint64_t settings_checksum(const char *text);
uint64_t settings_restart_checksum(const char *text); /* of the keys that no reload applies */

bool settings_member_is_up(const struct replica_member *member);

/* The member's last report. NULL: it has sent none. */
const Pb__SettingsReport *settings_report_of(const struct server *server, const struct replica_member *member,
					     struct arena *arena);

/* How far a member is with the cluster's settings `text`. `report` may be NULL. */
Pb__MemberSettings *settings_progress(const struct replica_member *member, const Pb__SettingsReport *report,
				      const char *text, struct arena *arena);

#endif
