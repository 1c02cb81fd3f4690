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

bool bundle_has_keys(const Pb__Bundle *bundle)
{
	return bundle->n_x509_authorities + bundle->n_jwt_authorities > 0;
}
