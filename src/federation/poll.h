/* SPDX-License-Identifier: Apache-2.0 */
#ifndef FEDERATION_POLL_H
#define FEDERATION_POLL_H

#include "base/arena.h"
#include "bundle/jwks.h"
#include "net/fetch.h"
#include "server/server.h"
#include "store/expect.h"

/* One poll of a partner's bundle endpoint (spire-operation.md 4.2): read the facts, fetch, and store. */

/* What the configuration and the state say about a trust domain. The configuration wins over a relationship. */
struct poll_facts {
	const char *td;
	const char *url;                                /* NULL: there is no relationship */
	const char *endpoint_id, *endpoint_td;          /* NULL: the profile is https_web */
	const char *source;                             /* url and endpoint_id as one text, to compare them */
	const struct config_federates_with *configured; /* NULL: not by federates_with */
	Pb__FederationRelationship *relationship;       /* NULL: none is stored */
	Pb__Bundle *bundle, *endpoint_bundle;           /* of td and of endpoint_td; NULL: none is stored */
	uint64_t bundle_version, endpoint_version;
};

enum code poll_read_facts(const struct config *config, struct view *view, const char *td, struct arena *arena,
			  struct poll_facts *out, struct err *err);
/* The facts as they would be after storing the relationship, and its bundle if it has one. */
enum code poll_plan_facts(const struct config *config, struct view *view, Pb__FederationRelationship *planned,
			  struct arena *arena, struct poll_facts *out, struct err *err);
const struct config_federates_with *poll_configured(const struct config *config, const char *td); /* or NULL */
const char *poll_profile(const struct poll_facts *facts);

/* Why an endpoint is not taken for the partner's. */
enum poll_distrust {
	DISTRUST_NONE,
	DISTRUST_CERTIFICATE,
	DISTRUST_OTHER_SERVER, /* its certificate lacks the expected SPIFFE ID, so no newer bundle can help */
	DISTRUST_OTHER_BUNDLE, /* it is authentic, but serves the bundle of another trust domain */
};

struct poll {
	struct server *server;
	struct fetcher *fetcher;
	struct arena *arena;
	struct poll_facts facts;
	char address[IP_PORT_TEXT]; /* the address to try first, or ""; poll_fetch sets it for the next poll */
	int64_t contact_s;          /* of the last poll that succeeded; 0: unknown */

	/* results */
	Pb__Bundle *own;    /* the local bundle */
	Pb__Bundle *update; /* NULL: the stored bundle is current */
	enum poll_distrust distrust;
	struct jwks_passed skipped; /* the keys of the document that are not in the bundle */
};

/* Accepts only a document that is authentic, the partner's, and not older than the stored bundle. It leaves out the
 * unusable keys. A document without any SVID key revokes all keys (SPIFFE Trust Domain and Bundle 4.1.3), unless it has
 * only OIDC keys. Errors have SPIRE's texts. From a task, with no view open. */
enum code poll_fetch(struct poll *poll, struct reader *reader, struct err *err);
/* Stores `update`, unless the relationship or one of the two bundles has changed since the facts were read. */
enum code poll_store(const struct poll *poll, struct err *err);

/* Reads the bootstrap_bundle_path of a federates_with block. No view may be open. */
enum code poll_read_bootstrap(const struct config_federates_with *with, struct arena *arena, Pb__Bundle **out,
			      struct err *err);

/* The time between two polls: a quarter of the bundle's refresh hint, and at least 15 s. Without a hint, it is five
 * minutes, or a fortieth of the shortest lifetime of a root if that is less. Without a bundle, it is one minute. */
int64_t poll_interval_ms(const Pb__Bundle *stored);
/* After a failure, the next poll comes in 15 s. Each further failure doubles that delay, up to the interval. */
int64_t poll_delay_ms(int64_t interval_ms, unsigned failures);

#endif
