/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PUBLISH_PUBLISH_H
#define PUBLISH_PUBLISH_H

#include "config/plugin.h"
#include "net/fetch.h"
#include "server/server.h"

/* BundlePublishers and Notifiers (spire-operation.md section 5): put the bundle of this trust domain where others can read it, when
 * it has changed. One node does it, the one that leads; another one that takes over publishes once. A failure is tried
 * again after 30 s; nothing else waits for it. */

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

/* Puts a document where it belongs. From a task of the fetcher's loop; what is asked of others ends within a minute. */
typedef enum code publish_put_fn(struct fetcher *fetcher, const void *at, struct span document, struct err *err);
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
	int64_t again_ms;       /* so often the same is put there again, for others may have changed it; 0: never */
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
