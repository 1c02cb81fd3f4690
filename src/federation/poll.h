/* SPDX-License-Identifier: Apache-2.0 */
#ifndef FEDERATION_POLL_H
#define FEDERATION_POLL_H

#include "base/arena.h"
#include "bundle/jwks.h"
#include "net/fetch.h"
#include "server/server.h"
#include "types.pb-c.h"

/* One look at the bundle endpoint of another trust domain (spire-operation.md 4.2). */
struct poll {
	struct server *server;
	struct reader *reader;
	struct fetcher *fetcher;
	struct arena *arena;
	const char *td, *url;
	const char *endpoint_id; /* https_spiffe; NULL: https_web */
	bool follow_redirects;   /* to other hosts, too */
	const struct config_federates_with *configured; /* NULL: the relationship is stored */
	char *address; /* IP_PORT_TEXT bytes that last from poll to poll: the address to try first, or "" */
};

struct poll_found {
	bool changed;              /* it was stored */
	bool is_untrusted;         /* the endpoint failed authentication */
	uint64_t version;          /* of the stored bundle, before the fetch */
	Pb__Bundle *known;         /* the newest that there is, NULL: none; set on failure, too */
	struct jwks_passed passed; /* of the document: what was passed over */
};

/* From a task. What was fetched is stored if it is another than what is stored, authentic, whole and not older; else
 * what is stored stays. A document without any key is whole: all that were in it are revoked (SPIFFE Trust Domain and
 * Bundle 4.1.3). One whose keys are all damaged is not. Errors have SPIRE's words; the code tells nothing but CANCELLED
 * and whether it is OK. */
enum code poll_bundle(const struct poll *poll, struct poll_found *found, struct err *err);

/* Reads the bootstrap_bundle_path of a federates_with block. No view may be open. */
enum code poll_read_bootstrap(const struct config_federates_with *with, struct arena *arena, Pb__Bundle **out,
			      struct err *err);

/* How long until the next look: a quarter of the bundle's hint; without one five minutes, or a fortieth of its shortest
 * root's life if that is less; 15 s at least; a minute if there is no bundle. `failures` in a row: from 15 s on, doubled
 * each time, up to that. */
int64_t poll_delay_ms(const Pb__Bundle *known, unsigned failures);

#endif
