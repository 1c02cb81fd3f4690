/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_SETTINGS_SYNC_H
#define DAEMON_SETTINGS_SYNC_H

#include "daemon/reload.h"

/* Applies the live keys of the stored settings, and finds out whether the others need a restart. This waits for no
 * check and no other member, so an issuer or an administrator loses its access at once. Runs on the main loop. */
struct settings_sync {
	struct server *server;
	struct reloader *reloader;
	struct reader *reader;
	bool is_trial;     /* the data directory keeps the previous settings */
	bool is_confirmed; /* since the start, a leader has confirmed that this node's state is current */
	char *saved;       /* the text in the data directory; NULL: unknown */

	/* The result of the last pass, in `arena`. `stored` is NULL before the first one. */
	struct arena *arena;
	const char *stored, *wanted; /* the latter lacks what this node's role ignores */
	uint64_t checksum;           /* of `stored` */
	uint64_t change;             /* as in struct rollout_facts */
	struct err failure;
	struct strings overridden;
	const struct config *loaded;
	int64_t retry_ms; /* the next pass is due by then, even without a change */
};

const char *settings_for_role(const char *text, bool signer, struct arena *arena);
/* *out is NULL if the cluster has never stored settings. */
enum code settings_read_stored(struct reader *reader, struct arena *arena, const char **out, struct err *err);

bool settings_sync_is_due(const struct settings_sync *sync);
enum code settings_sync_pass(struct settings_sync *sync, struct err *err); /* in one task at a time */
enum code settings_sync_save(struct settings_sync *sync, const char *text, struct err *err);
void settings_sync_done(struct settings_sync *sync);

#endif
