/* SPDX-License-Identifier: Apache-2.0 */
#include "bundle/bundle_facts.h"

#include "base/id.h"
#include "base/span_text.h"
#include "ca/x509.h"
#include "proto/pb.h"

#include <sys/param.h>

struct bundle_facts bundle_facts(const Pb__Bundle *bundle, const char *td, const char *own_td, struct arena *arena)
{
	struct bundle_facts out = { 0 };
	size_t n_foreign = 0;

	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		struct x509_facts root;
		struct spiffe_id id;

		if (x509_read(pb_span(bundle->x509_authorities[i]->asn1), arena, &root, NULL) != CODE_OK)
			continue;
		out.expires_at_s = MAX(out.expires_at_s, root.not_after_s);
		if (root.uri == NULL || id_parse(root.uri, arena, &id, &(struct err){ 0 }) != CODE_OK)
			continue;
		n_foreign += !same_text(id.td, td);
		if (!same_text(id.td, td) && (out.other_td == NULL || same_text(id.td, own_td)))
			out.other_td = id.td;
	}
	out.is_foreign = n_foreign > 0 && n_foreign == bundle->n_x509_authorities;
	return out;
}

static bool share_a_ca(const Pb__Bundle *a, const Pb__Bundle *b)
{
	for (size_t i = 0; i < a->n_x509_authorities; i++)
		for (size_t k = 0; k < b->n_x509_authorities; k++)
			if (span_equal(pb_span(a->x509_authorities[i]->asn1), pb_span(b->x509_authorities[k]->asn1)))
				return true;
	return false;
}

static bool share_a_jwt_key(const Pb__Bundle *a, const Pb__Bundle *b)
{
	for (size_t i = 0; i < a->n_jwt_authorities; i++)
		for (size_t k = 0; k < b->n_jwt_authorities; k++)
			if (span_equal(pb_span(a->jwt_authorities[i]->public_key),
				       pb_span(b->jwt_authorities[k]->public_key)))
				return true;
	return false;
}

const char *bundle_other_owner(const Pb__Bundle *bundle, const char *td, const Pb__Bundle *confirmed,
			       const Pb__Bundle *own, struct arena *arena)
{
	const char *own_td = own != NULL ? own->trust_domain : NULL;
	struct bundle_facts facts;

	/* Two trust domains may share an upstream root, which can name only one of them. They never share a JWT key. */
	if (own != NULL && share_a_jwt_key(bundle, own))
		return own_td;
	facts = bundle_facts(bundle, td, own_td, arena);
	if (!facts.is_foreign || (own != NULL && bundle->n_jwt_authorities > 0 && share_a_ca(bundle, own)))
		return NULL;
	if (confirmed != NULL && same_text(facts.other_td, bundle_facts(confirmed, td, own_td, arena).other_td))
		return NULL;
	return facts.other_td;
}

bool bundle_has_keys(const Pb__Bundle *bundle)
{
	return bundle->n_x509_authorities + bundle->n_jwt_authorities > 0;
}
