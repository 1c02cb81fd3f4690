/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PUBLISH_PUBLISH_H
#define PUBLISH_PUBLISH_H

#include "config/plugin.h"
#include "net/fetch.h"
#include "server/server.h"

/* BundlePublishers and Notifiers (spire-operation.md section 5) copy this trust domain's bundle to destinations where
 * others can read it. The leader writes after each change, and repairs a destination that has lost the bundle. A
 * failure is retried, and blocks nothing else. Another cluster's bundle is left in place (publish/ownership.h). */

/* Starts a task for each place on `loop`, whose fetcher and reader these are. They end with the loop. */
void publish_run(struct server *server, struct loop *loop, struct reader *reader, struct fetcher *fetcher);

enum publish_format {
	PUBLISH_SPIFFE,
	PUBLISH_JWKS,
	PUBLISH_OIDC_JWKS,
	PUBLISH_PEM,
	PUBLISH_DISTINCT_CAS, /* PEM for a ClusterTrustBundle, which allows only CAs, and no duplicates */
	PUBLISH_MESSAGE,
};

/* Appends the document in `format`: compact JSON, PEM of the X.509 authorities, or the protobuf message. If
 * `refresh_hint_s` is 0, the bundle's own hint applies. */
enum code publish_document(const Pb__Bundle *bundle, enum publish_format format, int64_t refresh_hint_s,
			   struct buf *out, struct err *err);

/* Stops the external plugins, which the preflight has started. Blocks. */
void publish_close(const struct config *config);

/* --- for the plugins in publish_*.c and notify_*.c, whose checks (config/plugin.h) add their destinations --- */

/* One attempt to bring a destination up to date. */
struct publish_attempt {
	struct fetcher *fetcher;
	struct arena *arena; /* freed after the attempt */
	struct span document;
	bool is_conditional; /* the write should name the version that was read; false after repeated conflicts */
	bool has_conflict;   /* set by the plugin if the destination rejects that precondition */
	bool has_read;       /* set by publish_note_read */

	/* Private to publish.c. */
	struct publisher *publisher;
	uint64_t version; /* of the bundle */
	struct span found;
	bool must_write, has_written, is_outdated;
};

/* The limits of a read. It must leave time for the write. */
enum { PUBLISH_READ_MS = 10 * 1000, PUBLISH_READ_MAX = 4 << 20 };

/* Runs in a task of the fetcher's loop. Each request ends within a minute. The order of the steps matters:
 *
 *   1. Read the destination's content and version, and call publish_note_read. Return if publish_is_there says so.
 *   2. Call publish_confirm.
 *   3. Write, with that version as the precondition.
 *
 * A newer document that arrives before step 1 fails step 2. One that arrives later fails step 3. */
typedef enum code publish_put_fn(struct publish_attempt *attempt, const void *at, struct err *err);
/* Takes the HTTP status and the content of a read. The attempt continues if the read is denied, because an account may
 * be allowed only to write. It fails after a transient error, which could hide another cluster's bundle. */
enum code publish_note_read(struct publish_attempt *attempt, int status, struct span content, struct err *err);
bool publish_is_there(const struct publish_attempt *attempt); /* true: no write is needed */
/* Fails unless the leader confirms that the document is still current, and this cluster may replace what was read. */
enum code publish_confirm(struct publish_attempt *attempt, struct err *err);
/* For a destination with more parts than the one that was read: fails unless this cluster may replace that part. */
enum code publish_may_replace(const struct publish_attempt *attempt, struct span found, struct err *err);

/* Checks the files that this node would need to publish there. Does not wait, and may run on any thread. */
typedef enum code publish_look_fn(const void *at, struct err *err);

struct publish_place {
	const char *plugin;
	publish_put_fn *put;
	publish_look_fn *look; /* NULL: there is nothing to look at */
	const void *at;        /* the plugin's argument for both; it lives as long as the configuration */
	enum publish_format format;
	int64_t refresh_hint_s; /* 0: that of the bundle */
	bool notifies;          /* the plugin is a Notifier, and is told so in the log */
	bool uses_aws;          /* through publish/aws.h */
	int64_t again_ms;       /* the interval between checks of the destination; 0: the default */
	const struct config_plugin *program; /* an external plugin; NULL: built in */
	struct external **running;           /* where `put` finds that plugin once it has started */
	struct publish_place *next;
};
void publish_add(struct check *c, const struct publish_place *place); /* copied */

/* Read the keys that all plugins have. `where` is for errors: "configuration" or a part of it for the format, and "" or
 * " from ..." for the hint. */
enum code publish_read_format(struct check *c, const char *where, const char *text, enum publish_format *out,
			      struct err *err);
enum code publish_read_hint(const char *where, const char *text, int64_t *out_s, struct err *err);
enum code publish_lacks(const char *what, struct err *err); /* "configuration is missing the ..." */

#endif
