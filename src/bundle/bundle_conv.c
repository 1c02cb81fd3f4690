/* SPDX-License-Identifier: Apache-2.0 */
#include "bundle/bundle_conv.h"

#include "base/id.h"
#include "base/string_list.h"
#include "bundle/jwks.h"
#include "bundle/pem.h"
#include "ca/trust_check.h"
#include "ca/x509.h"
#include "proto/pb.h"

static Pb__X509Certificate *new_certificate(struct arena *arena, struct span der)
{
	Pb__X509Certificate *out = pb_new(&pb__x509_certificate__descriptor, arena);

	out->asn1 = (ProtobufCBinaryData){ .data = (uint8_t *)der.data, .len = der.len };
	return out;
}

enum code x509_authorities_from_proto(struct arena *arena, Pb__X509Certificate *const *from, size_t n, bool is_partners,
				      Pb__X509Certificate ***out, size_t *n_out, struct err *err)
{
	Pb__X509Certificate **all;
	struct span **parts = arena_alloc(arena, n * sizeof *parts);
	size_t *counts = arena_zalloc(arena, n * sizeof *counts), total = 0, kept = 0;

	for (size_t i = 0; i < n; i++) {
		struct span bytes = { from[i]->asn1.data, from[i]->asn1.len };

		if (bytes.len > 0 || !is_partners) {
			TRY(x509_split(bytes, arena, &parts[i], &counts[i], err));
			for (size_t j = 0; j < counts[i]; j++)
				TRY((is_partners ? trust_check_partner_cert : trust_check_cert)(parts[i][j], err));
		} else {
			parts[i] = arena_zalloc(arena, sizeof **parts);
			counts[i] = 1;
		}
		total += counts[i];
	}
	all = arena_alloc(arena, total * sizeof *all);
	for (size_t i = 0; i < n; i++)
		for (size_t j = 0; j < counts[i]; j++)
			all[kept++] = new_certificate(arena, parts[i][j]);
	*out = all;
	*n_out = kept;
	return CODE_OK;
}

enum code jwt_authority_from_proto(struct arena *arena, const Pb__JWTKey *from, Pb__JWTKey **out, struct err *err)
{
	Pb__JWTKey *key;

	TRY(trust_check_key(pb_span(from->public_key), err));
	if (from->key_id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "missing key ID");
	key = pb_new(&pb__jwtkey__descriptor, arena);
	key->public_key = from->public_key;
	key->key_id = from->key_id;
	key->expires_at = from->expires_at;
	*out = key;
	return CODE_OK;
}

enum code jwt_authorities_from_proto(struct arena *arena, Pb__JWTKey *const *from, size_t n, Pb__JWTKey ***out,
				     struct err *err)
{
	Pb__JWTKey **keys = arena_alloc(arena, n * sizeof *keys);

	for (size_t i = 0; i < n; i++)
		TRY(jwt_authority_from_proto(arena, from[i], &keys[i], err));
	*out = keys;
	return CODE_OK;
}

Pb__JWTKey **jwt_keys_missing(const Pb__Bundle *ours, Pb__JWTKey *const *theirs, size_t n, struct arena *arena,
			      size_t *n_out)
{
	Pb__JWTKey **missing = arena_alloc(arena, n * sizeof *missing);
	const char **known = arena_alloc(arena, ours->n_jwt_authorities * sizeof *known);

	for (size_t i = 0; i < ours->n_jwt_authorities; i++)
		known[i] = ours->jwt_authorities[i]->key_id;
	strings_sort(known, ours->n_jwt_authorities);
	*n_out = 0;
	for (size_t i = 0; i < n; i++)
		if (!strings_sorted_have(known, ours->n_jwt_authorities, theirs[i]->key_id) &&
		    jwt_authority_from_proto(arena, theirs[i], &missing[*n_out], NULL) == CODE_OK)
			(*n_out)++;
	return missing;
}

enum code bundle_from_proto(struct arena *arena, const Pb__Bundle *from, Pb__Bundle **out, struct err *err)
{
	Pb__Bundle *bundle = pb_new(&pb__bundle__descriptor, arena);

	if (id_parse_td(from->trust_domain, arena, &bundle->trust_domain, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid trust domain");
	if (x509_authorities_from_proto(arena, from->x509_authorities, from->n_x509_authorities, true,
					&bundle->x509_authorities, &bundle->n_x509_authorities, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to parse X.509 authority");
	if (jwt_authorities_from_proto(arena, from->jwt_authorities, from->n_jwt_authorities,
				       &bundle->jwt_authorities, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to parse JWT authority");
	bundle->n_jwt_authorities = from->n_jwt_authorities;
	bundle->refresh_hint = from->refresh_hint;
	bundle->sequence_number = from->sequence_number;
	*out = bundle;
	return CODE_OK;
}

enum code bundle_read_bootstrap(struct span text, const char *name, bool is_pem, const char *td, struct arena *arena,
				Pb__Bundle **out, const char **skipped, struct err *err)
{
	struct pem_input pem = { .bytes = text, .name = name };
	struct jwks_passed passed = { .warnings = "" };

	if (is_pem)
		TRY(pem_read_bundle(&pem, td, arena, out, err));
	else
		TRY(jwks_read(text, name, JWKS_SPIRE, td, arena, out, &passed, err));
	if ((*out)->n_x509_authorities == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "no certificates found in trust bundle");
	*skipped = pem_skipped_text(&pem, arena) ?: passed.warnings;
	return CODE_OK;
}
