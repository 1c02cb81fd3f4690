/* SPDX-License-Identifier: Apache-2.0 */
#include "store/revocations.h"

#include "ca/crypto.h"
#include "proto/pb.h"
#include "store/state.h"

#include <assert.h>
#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { KEPT_S = 24 * 3600 }; /* beyond the expiry, as in the bundle */

static Pb__Revocations__Authority *describe(const Pb__X509Certificate *cert, const Pb__JWTKey *key, struct arena *arena)
{
	Pb__Revocations__Authority *out = pb_new(&pb__revocations__authority__descriptor, arena);
	uint8_t digest[SHA256_DIGEST_LENGTH];
	struct span public_key;

	assert(cert != NULL || key != NULL);
	public_key =
		cert != NULL ? cert_public_key(pb_span(cert->asn1), arena, &out->expires_at) : pb_span(key->public_key);
	if (cert == NULL)
		out->expires_at = key->expires_at ?: INT64_MAX;
	out->key_digest = arena_hex(arena, digest, digest_of(DIGEST_SHA256, public_key.data, public_key.len, digest));
	return out;
}

static int by_digest(const void *a, const void *b)
{
	const Pb__Revocations__Authority *const *left = a, *const *right = b;

	return strcmp((*left)->key_digest, (*right)->key_digest);
}

Pb__Revocations__Authority *revocations_find(const Pb__Revocations *all, const Pb__X509Certificate *cert,
					     const Pb__JWTKey *key)
{
	OWN_STRUCT(arena) arena = NULL;
	Pb__Revocations__Authority *wanted, **found;

	if (all->n_authorities == 0)
		return NULL;
	arena = arena_new();
	wanted = describe(cert, key, arena);
	found = bsearch(&wanted, all->authorities, all->n_authorities, sizeof(void *), by_digest);
	return found != NULL ? *found : NULL;
}

/* Leaves out what has expired. `added` may be NULL. */
static enum code store(struct apply *a, const Pb__Revocations *all, Pb__Revocations__Authority *added, struct err *err)
{
	Pb__Revocations kept = PB__REVOCATIONS__INIT;
	int64_t last_s = 0;

	for (size_t i = 0; i < all->n_authorities + (added != NULL); i++) {
		Pb__Revocations__Authority *at = i < all->n_authorities ? all->authorities[i] : added;

		if (at->expires_at > a->store->now_ms / 1000 - KEPT_S)
			ARENA_PUSH(a->arena, kept.authorities, kept.n_authorities, at);
		last_s = MAX(last_s, at->expires_at);
	}
	if (kept.n_authorities > 1)
		qsort(kept.authorities, kept.n_authorities, sizeof(void *), by_digest);
	return journal_put(a, RECORD_OF_REVOCATIONS,
			   record_write(RECORD_OF_REVOCATIONS, &kept, last_s, a->arena)->journal, err);
}

enum code revocations_add(struct apply *a, const Pb__X509Certificate *cert, const Pb__JWTKey *key, struct err *err)
{
	Pb__Revocations__Authority *added = describe(cert, key, a->arena), *known;
	Pb__Revocations *all;

	TRY(record_read(a->store->db, RECORD_OF_REVOCATIONS, &pb__revocations__descriptor, a->arena, &all, err));
	added->mirrored = a->command->authority_revoke->mirrored;
	known = revocations_find(all, cert, key);
	if (known != NULL) {
		known->expires_at = MAX(known->expires_at, added->expires_at);
		known->mirrored = known->mirrored && added->mirrored;
	}
	return store(a, all, known == NULL ? added : NULL, err);
}

static bool may_append(const Pb__BundleAppend *append, Pb__Revocations__Authority *revoked, bool *has_lifted)
{
	if (revoked == NULL)
		return true;
	if (append->reinstates != PB__BUNDLE_APPEND__REINSTATES__ALL &&
	    !(append->reinstates == PB__BUNDLE_APPEND__REINSTATES__MIRRORED && revoked->mirrored))
		return false;
	revoked->expires_at = INT64_MIN;
	*has_lifted = true;
	return true;
}

enum code revocations_filter(struct apply *a, Pb__BundleAppend *append, struct err *err)
{
	const Pb__BundleAppend given = *append;
	bool has_lifted = false;
	Pb__Revocations *all;

	TRY(record_read(a->store->db, RECORD_OF_REVOCATIONS, &pb__revocations__descriptor, a->arena, &all, err));
	append->n_x509_authorities = append->n_jwt_authorities = 0;
	append->x509_authorities = NULL;
	append->jwt_authorities = NULL;
	for (size_t i = 0; i < given.n_x509_authorities; i++)
		if (may_append(&given, revocations_find(all, given.x509_authorities[i], NULL), &has_lifted))
			ARENA_PUSH(a->arena, append->x509_authorities, append->n_x509_authorities,
				   given.x509_authorities[i]);
	for (size_t i = 0; i < given.n_jwt_authorities; i++)
		if (may_append(&given, revocations_find(all, NULL, given.jwt_authorities[i]), &has_lifted))
			ARENA_PUSH(a->arena, append->jwt_authorities, append->n_jwt_authorities,
				   given.jwt_authorities[i]);
	return has_lifted ? store(a, all, NULL, err) : CODE_OK;
}
