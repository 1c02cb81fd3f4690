/* SPDX-License-Identifier: Apache-2.0 */
#include "bundle/bundle_filter.h"

#include "base/gotext.h"
#include "base/span_text.h"
#include "ca/der.h"
#include "ca/trust_check.h"
#include "ca/x509.h"
#include "proto/pb.h"

enum { JWT_KEY_GRACE_S = 300 }; /* verifiers accept a token for a short time after it has expired */

static void note(struct unusable *found, const char *kind, const char *name, const struct err *why, struct arena *arena)
{
	if (found->n++ == 0)
		found->cause = arena_printf(arena, "the %s %s is unusable: %s", kind,
					    go_quoted(arena, arena_printf(arena, "%.128s", name)), why->text);
}

static bool is_needed(struct span cert, const struct span *needed, size_t n_needed)
{
	struct span subject;

	for (size_t i = 0; i < n_needed; i++)
		if (x509_find_subject(cert, &subject, NULL) == CODE_OK && span_equal(subject, needed[i]))
			return true;
	return false;
}

struct unusable bundle_filter(Pb__Bundle *bundle, bool is_partners, const struct span *needed, size_t n_needed,
			      struct arena *arena)
{
	struct unusable found = { .cause = "" };
	Pb__Bundle kept = *bundle;
	struct err why = { 0 };

	kept.n_x509_authorities = kept.n_jwt_authorities = 0;
	kept.x509_authorities = NULL;
	kept.jwt_authorities = NULL;
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		/* An item from SPIRE's database can hold several certificates. */
		for (struct span rest = pb_span(bundle->x509_authorities[i]->asn1); rest.len > 0;) {
			Pb__X509Certificate *one = arena_memdup(arena, bundle->x509_authorities[i], sizeof *one);
			struct der_item cert = { .whole = rest };

			if (der_next(&rest, &cert, NULL) != CODE_OK)
				rest.len = 0;
			if ((is_partners ? trust_check_partner_cert : trust_check_cert)(cert.whole, &why) != CODE_OK) {
				note(&found, "CA", x509_subject_text(cert.whole, arena), &why, arena);
				if (!is_needed(cert.whole, needed, n_needed))
					continue;
			}
			one->asn1 = pb_bytes(cert.whole);
			ARENA_PUSH(arena, kept.x509_authorities, kept.n_x509_authorities, one);
		}
	}
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++) {
		Pb__JWTKey *key = bundle->jwt_authorities[i];

		if (trust_check_key(pb_span(key->public_key), &why) == CODE_OK)
			ARENA_PUSH(arena, kept.jwt_authorities, kept.n_jwt_authorities, key);
		else
			note(&found, "JWT key", key->key_id, &why, arena);
	}
	if (found.n > 0)
		*bundle = kept;
	return found;
}

int64_t jwt_key_end_s(const Pb__JWTKey *key, int64_t last_ca_s)
{
	int64_t cas_end_s = last_ca_s != 0 ? last_ca_s + 1 : 0, end_s;

	if (key->expires_at == 0 || __builtin_add_overflow(key->expires_at, JWT_KEY_GRACE_S, &end_s))
		return cas_end_s;
	return cas_end_s != 0 && cas_end_s < end_s ? cas_end_s : end_s;
}
