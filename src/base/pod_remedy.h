/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_POD_REMEDY_H
#define BASE_POD_REMEDY_H

/* The remedies of `status`, `doctor` and the log that differ for a server with a `kubernetes` block. Its pod has no
 * shell, no systemd and no editable files, and it joins and leaves the cluster without commands. */
enum pod_remedy {
	NO_POD_REMEDY,
	REMEDY_UNREACHABLE,
	REMEDY_LOST_MEMBER, /* only if the leader would accept the member's removal */
	REMEDY_NO_QUORUM,
	REMEDY_CUT_OFF,
	REMEDY_NETWORK,
	REMEDY_LAGGING,
	REMEDY_VOTERS,
	REMEDY_TIE,
	REMEDY_ZONES,
	REMEDY_DISK,
	REMEDY_ROLLOUT,
	REMEDY_OVERRIDDEN,
	REMEDY_AGENTS,
	REMEDY_OPEN_FILES,
	REMEDY_RESOURCES,
	REMEDY_UPSTREAM,
	REMEDY_KEY_ENCRYPTION,
	REMEDY_AUDIT_LOG,
	REMEDY_PLUGINS,
	REMEDY_BACKUPS,
	REMEDY_SCRAPE,
	REMEDY_MANUAL,
	/* These continue a message. */
	REMEDY_REJOIN,
	REMEDY_DAMAGED,
	REMEDY_DIVERGED,
	REMEDY_APPROVE_SETTING,
};

/* Selects the texts for pods in this process: it is such a server, or a command that reports on one. */
void pod_remedies_enable(void);
/* Returns the text for pods if those are selected, and otherwise `usual`, which may be NULL. From any thread. */
const char *pod_remedy(enum pod_remedy remedy, const char *usual);

#endif
