/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_UPSTREAM_H
#define AUTHORITY_UPSTREAM_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/loop.h"
#include "ca/key.h"
#include "config/plugin.h"
#include "types.pb-c.h"

#include <pthread.h>

/* UpstreamAuthorities (spire-operation.md 3.8): what signs our CA, and whose roots are our trust domain's. upstream_*.c, one file
 * each. Its check (config/plugin.h) puts what it can do into the configuration. */

struct upstream_request {
	struct span csr; /* for our CA: x509_request_ca */
	int64_t ttl_s, now_s;
	int64_t deadline_ms; /* clock_mono_ms; INT64_MAX: at the start there is nothing to serve before */
	const char *key_name; /* of the CSR's key in the KeyManager */
	EVP_PKEY *public_key;
};

struct upstream_subject {
	struct span name, spki; /* DER */
	int64_t ttl_s, now_s;
};

struct upstream_minted {    /* all in the arena */
	struct span *chain; /* our CA certificate, then those above it without the root */
	size_t n_chain;
	Pb__X509Certificate **roots; /* with their taint marks */
	size_t n_roots;
	Pb__Bundle *bundle; /* of an upstream server; otherwise NULL */
};

struct upstream_keys { /* in the arena */
	Pb__JWTKey **items;
	size_t n;
	Pb__Bundle *bundle; /* of an upstream server, after it accepted the key; NULL if unknown */
};

/* On the way to who watches: upstream.c's. */
struct upstream_news {
	pthread_mutex_t lock;
	struct message message; /* posted while `posted` */
	bool posted;
	struct buf bundle; /* the newest, until it is heard */
	struct loop *loop; /* of who watches; NULL: nobody */
	void (*hear)(void *ctx, struct span bundle);
	void *ctx;
};

struct upstream {
	const char *name;     /* "disk" */
	bool external;        /* a program of its own: `validate` asks it, and does not open it */
	const void *keys;     /* as the check has found them good */
	struct strings files; /* that `open` reads; some may be NULL */
	const char *roots_file; /* the file with its root certificates; NULL if they are not known in advance */
	const char *cert_file;  /* the file with its own certificate and intermediates; NULL likewise */
	const char *key_file;   /* NULL likewise */
	bool is_server; /* of our trust domain: others have SVIDs of its CA, too, and an agent of its gives us ours */

	/* Sets `self`, and may still change what it can do. Runs before anything is written; `validate` opens the
	 * plugins that read files. The text of an error is SPIRE's: "failed to configure plugin ...". If `self` is set
	 * after an error, the plugin keeps trying to reach its service, and the server may start. */
	enum code (*open)(struct upstream *upstream, const struct config *config, struct err *err);
	/* Called after all loops that used the plugin have stopped. */
	void (*close)(void *self);
	/* A certificate for our CA. From the rotation's task alone; may wait. */
	enum code (*mint)(void *self, const struct upstream_request *request, struct arena *arena,
			  struct upstream_minted *out, struct err *err);
	/* Like `mint`, without a CSR. A plugin that has it holds a private key, and so belongs in the key process. */
	enum code (*certify)(void *self, const struct upstream_subject *subject, struct arena *arena,
			     struct upstream_minted *out, struct err *err);
	/* A JWT key of ours, or of a server below us, becomes known above; out: all that are known there. From a task of any loop; may
	 * wait. NULL, or UNIMPLEMENTED: there is no place for them above, and they stay in our bundle alone. */
	enum code (*publish_jwt)(void *self, const Pb__JWTKey *key, int64_t deadline_ms, struct arena *arena,
				 struct upstream_keys *out, struct err *err);
	/* Somebody hears now what upstream_tell says. NULL: it has no news, or needs no hint. */
	void (*watch)(void *self);
	/* What somebody has to see to, in the arena; NULL: nothing. Thread-safe. NULL: there never is anything. */
	const char *(*trouble)(void *self, struct arena *arena);

	void *self; /* NULL: not open */
	struct upstream_news news;
};

/* By the check of a plugin; copied. */
void upstream_add(struct check *c, const struct upstream *upstream);

/* That of the configuration; fine if there is none. */
enum code upstream_open(const struct config *config, struct err *err);
/* Call it after all loops that used the plugin have stopped. Does nothing if no plugin is open. */
void upstream_close(const struct config *config);

/* The IDs of the root CAs in the files of the configured upstream CA; "" if they are unknown. May wait in a task. */
const char *upstream_root_ids(const struct config *config, struct arena *arena);

/* `publish_jwt`; UNIMPLEMENTED: there is none, or nothing above. */
enum code upstream_publish_jwt(struct upstream *upstream, const Pb__JWTKey *key, int64_t deadline_ms,
			       struct arena *arena, struct upstream_keys *out, struct err *err);

/* From now on `hear` is called on the loop's thread, outside of any task, with the bundle above (spire.api.types.Bundle) as it was
 * told last. `loop` NULL: nobody watches any more. */
void upstream_watch(struct upstream *upstream, struct loop *loop, void (*hear)(void *ctx, struct span bundle),
		    void *ctx);

/* By a plugin, from any thread, as often as it likes: all X.509 authorities above, with their taint marks, and all JWT keys known
 * there. What was told before anybody watches is heard then. */
void upstream_tell(struct upstream *upstream, const Pb__Bundle *above);

#endif
