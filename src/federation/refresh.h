/* SPDX-License-Identifier: Apache-2.0 */
#ifndef FEDERATION_REFRESH_H
#define FEDERATION_REFRESH_H

#include "base/arena.h"
#include "base/err.h"
#include "server/server.h"

/* Keeps the bundles of the trust domains that this one federates with (spire-operation.md 4.2): those of the
 * configuration and those of the API, the configuration first. A loop and a thread of its own with a task for each.
 * Only the node that leads polls by the clock, and another one within seconds when it is gone; whoever is asked polls.
 * The publisher of our own bundle (publish/publish.h) is a task of the same loop. */
struct refresher;

/* Opens a reader of the state. */
enum code refresher_new(struct server *server, struct refresher **out, struct err *err);
void refresher_start(struct refresher *refresher);

/* Everybody who waits is answered, the thread has ended when it returns: before the loops of those who ask are freed.
 * Later requests are refused. NULL is fine. */
void refresher_stop(struct refresher *refresher);
void refresher_free(struct refresher *refresher); /* stopped, or never started; not from within a task. NULL is fine */

/* Relationships may have changed: look now, not within 10 s. Thread-safe; NULL is fine. */
void refresher_changed(struct refresher *refresher);

/* Polls now, from a task of any loop. NOT_FOUND `no relationship with trust domain "x"`; else what poll_bundle says. */
enum code refresher_refresh(struct refresher *refresher, const char *td, int64_t deadline_ms, struct err *err);

/* What this process has seen of a trust domain's bundle. Unix time; 0: never. */
struct refresh_news {
	int64_t current_ms;            /* the last look that succeeded */
	int64_t failing_ms, failed_ms; /* the first look and the last one that have failed since then */
	const char *error;             /* of the last; "": none has failed */
	bool is_untrusted;             /* that failure was one of authentication */
	bool leads;                    /* it looks by the clock... */
	int64_t next_ms;               /* ...next at this time; in the past: now */
};

/* From any thread, at once; the text lives in the arena. False: no relationship with it is known here (yet). NULL is
 * fine. */
bool refresher_news(struct refresher *refresher, const char *td, struct arena *arena, struct refresh_news *out);

struct strings refresher_names(struct refresher *refresher, struct arena *arena); /* all for which that is true */

const struct config_federates_with *refresher_configured(const struct config *config, const char *td); /* or NULL */

#endif
