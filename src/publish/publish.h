/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PUBLISH_PUBLISH_H
#define PUBLISH_PUBLISH_H

#include "config/plugin.h"
#include "net/fetch.h"
#include "server/server.h"

/* BundlePublishers and Notifiers (spire-operation.md section 5) copy this trust domain's bundle to destinations where
 * others can read it. The leader writes after each change, and repairs a destination that has lost the bundle. A
 * failure is retried, and blocks nothing else. */

/* Starts a task for each place on `loop`, whose fetcher and reader these are. They end with the loop. */
void publish_run(struct server *server, struct loop *loop, struct reader *reader, struct fetcher *fetcher);

enum publish_format { PUBLISH_SPIFFE, PUBLISH_JWKS, PUBLISH_PEM, PUBLISH_MESSAGE };

/* The document as `format` has it, appended: compact JSON, PEM of the X.509 authorities, or the protobuf message. `refresh_hint_s` 0: the
 * bundle's own. */
enum code publish_document(const Pb__Bundle *bundle, enum publish_format format, int64_t refresh_hint_s,
			   struct buf *out, struct err *err);

/* Stops the external plugins, which the preflight has started. Blocks. */
void publish_close(const struct config *config);

/* --- a plugin: publish_*.c, notify_*.c, one file each. Its check (config/plugin.h) adds the places that its keys name. --- */

/* One attempt to bring a destination up to date. */
struct publish_attempt {
	struct fetcher *fetcher;
	struct arena *arena; /* freed after the attempt */
	struct span document;
	bool is_conditional; /* the write should name the version that was read; false after repeated conflicts */
	bool has_conflict;   /* set by the plugin if the destination rejects that precondition */

	/* Private to publish.c. */
	struct publisher *publisher;
	uint64_t version; /* of the bundle */
	bool must_write, has_read, has_written, is_outdated;
};

/* A read is optional, because an account may be allowed only to write. So a read must leave time for the write. */
enum { PUBLISH_READ_MS = 10 * 1000 };

/* Runs in a task of the fetcher's loop. Each request ends within a minute. The order of the steps matters:
 *
 *   1. Read the destination's content and version, if possible. Return if publish_is_there says so.
 *   2. Call publish_confirm.
 *   3. Write, with that version as the precondition.
 *
 * A newer document that arrives before step 1 fails step 2. One that arrives later fails step 3. */
typedef enum code publish_put_fn(struct publish_attempt *attempt, const void *at, struct err *err);
/* Reports a successful read. `found` has no data if the destination is missing. Returns true if no write is needed. */
bool publish_is_there(struct publish_attempt *attempt, struct span found);
/* Fails unless the leader confirms that the document is still current. */
enum code publish_confirm(struct publish_attempt *attempt, struct err *err);

/* Whether this node has what it would need to publish there: files that are missing or wrong. At once, from any thread. */
typedef enum code publish_look_fn(const void *at, struct err *err);

struct publish_place {
	const char *plugin;
	publish_put_fn *put;
	publish_look_fn *look; /* NULL: there is nothing to look at */
	const void *at;        /* for both: what the plugin knows of the place, for as long as the configuration lives */
	enum publish_format format;
	int64_t refresh_hint_s; /* 0: that of the bundle */
	bool notifies;          /* the plugin is a Notifier, and is told so in the log */
	int64_t again_ms;       /* the interval between checks of the destination; 0: the default */
	const struct config_plugin *program; /* an external plugin; NULL: it is built in. It has to be there for `put`, which finds it... */
	struct external **running;           /* ...here */
	struct publish_place *next;
};
void publish_add(struct check *c, const struct publish_place *place); /* copied */

/* Keys that all of them have. `where` for the text of an error: "configuration", or what part of it; "", or " from ...". */
enum code publish_read_format(struct check *c, const char *where, const char *text, enum publish_format *out, struct err *err);
enum code publish_read_hint(const char *where, const char *text, int64_t *out_s, struct err *err);
enum code publish_lacks(const char *what, struct err *err); /* "configuration is missing the ..." */

#endif
