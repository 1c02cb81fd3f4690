/* SPDX-License-Identifier: Apache-2.0 */
#ifndef FEDERATION_REFRESH_H
#define FEDERATION_REFRESH_H

#include "base/arena.h"
#include "base/err.h"
#include "federation/poll.h"
#include "server/server.h"

/* Keeps the bundles of federated trust domains current (spire-operation.md 4.2). The leader polls on a schedule, and
 * on request. Other members poll only for a request that the leader cannot fulfill. The refresher has its own loop,
 * on which the publishers (publish/publish.h) run too. */
struct refresher;

enum code refresher_new(struct server *server, struct refresher **out, struct err *err);
void refresher_start(struct refresher *refresher);

/* Answers all requests, refuses later ones, and stops the thread. Call it before the loops of the requesters are freed.
 * Accepts NULL. */
void refresher_stop(struct refresher *refresher);
void refresher_free(struct refresher *refresher); /* not from a task; accepts NULL */

/* Waits for a poll that starts after this call. From a task of any loop. NOT_FOUND: there is no relationship with that
 * trust domain. INTERNAL: the poll has failed. */
enum code refresher_refresh(struct refresher *refresher, const char *td, int64_t deadline_ms, struct err *err);

/* The results of this process's polls of one source. Times are Unix times, or 0 for never. */
struct refresh_status {
	const char *source;            /* see poll_facts */
	int64_t current_ms;            /* the last success */
	int64_t failing_ms, failed_ms; /* the first and the last failure since then */
	const char *error;             /* of the last failure; "": there is none */
	enum poll_distrust distrust;   /* of the last failure */
	const char *skipped;           /* why the last success left an SVID key out; "": it left none out */
	int64_t next_ms;               /* when the next poll is due if this node leads; 0: now */
};

/* These two functions do not wait, work on any thread, and accept NULL. False: no such relationship is known yet. */
bool refresher_status(struct refresher *refresher, const char *td, struct arena *arena, struct refresh_status *out);
struct strings refresher_names(struct refresher *refresher, struct arena *arena); /* all that have a status */

#endif
