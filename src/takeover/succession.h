/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TAKEOVER_SUCCESSION_H
#define TAKEOVER_SUCCESSION_H

#include "store/spire/spire.h"
#include "takeover/keys.h"

/* A stock agent ends at a server whose CA it does not know. What a successor would sign with: */
struct signers {
	const Pb__Journal__X509Authority *ca;  /* NULL: a new one */
	const Pb__Journal__JWTAuthority *jwt; /* likewise */
};
/* Of those in the journal that it has the key of and that are in the bundle. */
struct signers signers_of(const Pb__Journal *journal, const struct key_table *keys, const Pb__Bundle *bundle);

struct succession {
	enum {
		SUCCESSION_NONE,
		SUCCESSION_KEYS,      /* of one of the SPIRE servers */
		SUCCESSION_PUBLISHED, /* takeover/publish.h */
		SUCCESSION_UPSTREAM,  /* a new CA below the root of before */
	} by;
	struct signers signers;
	Pb__Journal *journal;         /* the new node's; NULL: none */
	const struct key_table *keys; /* of that journal */
	const char *place;            /* where they are now */
	Pb__Journal others;           /* the unexpired CAs and JWT keys of the other journals */
	size_t n_others;              /* journals */
	const char *why_none;
};
/* FAILED_PRECONDITION: a SPIRE server signs with ML-DSA, or is about to, so Trefoil could not verify its agents. */
enum code succession_check_algorithms(struct spire *spire, struct arena *arena, struct err *err);
enum code succession_find(const struct config *config, struct spire *spire, const Pb__Bundle *bundle, const struct keys *keys,
			  struct arena *arena, struct succession *out, struct err *err);

#endif
