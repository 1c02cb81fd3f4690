/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BUNDLE_CA_HANDOVER_H
#define BUNDLE_CA_HANDOVER_H

#include "ca/key.h"

#include "ca_handover.pb-c.h"
#include "types.pb-c.h"

/* A CA handover is the list of a trust domain's current roots, signed by one of its earlier CAs. A client whose bundle
 * verifies no server follows handovers from that bundle to the current one (docs/design/return.md). */

enum { CA_PIN_LEN = 32 }; /* a pin is the SHA-256 of a root's certificate */
enum { CA_HANDOVER_MAX = 128 << 10 };
#define CA_HANDOVER_PATH "/ca-handover/" /* at the bundle endpoint; the signer's pin follows in hex */

struct span ca_pins_of(const Pb__Bundle *bundle, struct arena *arena); /* concatenated */
/* Until when this CA may sign handovers. 0: never, as for SPIRE's CAs, a signer's CAs and upstream roots. */
int64_t ca_handover_until_s(struct span cert, const char *trust_domain);

/* `key` belongs to the certificate `content->signer`. Waits if the key is elsewhere. */
enum code ca_handover_sign(const struct key *key, const Pb__CaHandoverContent *content, struct arena *arena,
			   Pb__CaHandover **out, struct err *err);

/* What a client trusts so far. These functions use no clock, file or socket. */
struct ca_walk {
	struct arena *arena;
	const char *trust_domain;
	int64_t now_s;
	int64_t valid_at_s; /* a signer must not have expired before then */
	uint64_t sequence_number;
	struct span pins; /* concatenated */
};

/* `contact_s` is the last time at which the client is known to have reached the servers, or 0. False: no handover can
 * follow this bundle. */
bool ca_walk_begin(struct ca_walk *walk, const Pb__Bundle *stored, const char *trust_domain, int64_t contact_s,
		   int64_t now_s, struct arena *arena);
/* Replaces the pins with those of the handover. FAILED_PRECONDITION: it is refused, and `walk` is unchanged. */
enum code ca_walk_step(struct ca_walk *walk, const Pb__CaHandover *handover, struct err *err);

/* Gets the handover that the root with this pin has signed. NOT_FOUND: there is none. */
typedef enum code ca_handover_source(void *ctx, const uint8_t pin[CA_PIN_LEN], struct arena *arena,
				     Pb__CaHandover **out, struct err *err);
/* Follows handovers until all roots of `offered` are pinned, or none leads further. Then removes all but the pinned
 * roots from `offered`, which came from an unverified server. FAILED_PRECONDITION: no step was accepted, or no root
 * remains. The caller must still verify a server with these roots, and may store only that server's bundle. */
enum code ca_walk_to(struct ca_walk walk, Pb__Bundle *offered, ca_handover_source *source, void *ctx, struct err *err);

#endif
