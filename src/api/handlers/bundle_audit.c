/* SPDX-License-Identifier: Apache-2.0 */
#include "api/handlers/bundle_audit.h"

#include "api/handlers/convert.h"
#include "proto/mask.h"

static const char *numbered(struct arena *arena, const char *prefix, const char *name, size_t i)
{
	return arena_printf(arena, "%s%s.%zu", prefix, name, i);
}

static void add_authorities(struct call *call, struct pairs *pairs, Pb__X509Certificate *const *x509, size_t n_x509,
			    Pb__JWTKey *const *jwt, size_t n_jwt, const char *prefix)
{
	struct arena *arena = call->arena;

	for (size_t i = 0; i < n_x509; i++)
		PAIR(pairs,
		     KV(numbered(arena, prefix, "x509_authorities_asn1_sha256", i),
			x509[i]->asn1.len == 0 ? "" : audit_sha256(arena, x509[i]->asn1.data, x509[i]->asn1.len)));
	for (size_t i = 0; i < n_jwt; i++) {
		PAIR(pairs, KV_NUM(numbered(arena, prefix, "jwt_authority_expires_at", i), jwt[i]->expires_at));
		PAIR(pairs, KV(numbered(arena, prefix, "jwt_authority_key_id", i), jwt[i]->key_id));
		PAIR(pairs, KV(numbered(arena, prefix, "jwt_authority_public_key_sha256", i),
			       audit_sha256(arena, jwt[i]->public_key.data, jwt[i]->public_key.len)));
	}
}

struct pairs audit_authorities(struct call *call, Pb__X509Certificate *const *x509, size_t n_x509,
			       Pb__JWTKey *const *jwt, size_t n_jwt, const char *prefix, size_t room)
{
	struct pairs pairs = pairs_new(call, room + n_x509 + 3 * n_jwt);

	add_authorities(call, &pairs, x509, n_x509, jwt, n_jwt, prefix);
	return pairs;
}

struct pairs audit_bundle(struct call *call, const Pb__Bundle *bundle, uint32_t set, const char *prefix, size_t room)
{
	size_t n_x509 = mask_has(set, 2) ? bundle->n_x509_authorities : 0,
	       n_jwt = mask_has(set, 3) ? bundle->n_jwt_authorities : 0;
	struct pairs pairs = audit_authorities(call, bundle->x509_authorities, n_x509, bundle->jwt_authorities, n_jwt,
					       prefix, room + 3);

	PAIR(&pairs, KV(arena_printf(call->arena, "%strust_domain_id", prefix), bundle->trust_domain));
	if (mask_has(set, 4))
		PAIR(&pairs, KV_NUM(arena_printf(call->arena, "%srefresh_hint", prefix), bundle->refresh_hint));
	if (mask_has(set, 5))
		PAIR(&pairs,
		     KV_NUM(arena_printf(call->arena, "%ssequence_number", prefix), (int64_t)bundle->sequence_number));
	return pairs;
}
