/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BUNDLE_BUNDLE_CONV_H
#define BUNDLE_BUNDLE_CONV_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "bundle.pb-c.h"

#include <stdbool.h>

/* Bundles and authorities as clients send them (spire-api.md 4.4). `tainted` is dropped: it is ours to say.
 * Each authority must pass ca/trust_check.h. */

/* A federated bundle, the trust domain as a plain name. INVALID_ARGUMENT "invalid trust domain: ...", "unable to parse
 * X.509 authority: ...", "unable to parse JWT authority: ...". */
enum code bundle_from_proto(struct arena *arena, const Pb__Bundle *from, Pb__Bundle **out, struct err *err);

/* One certificate an element, whatever the client put into one. In a partner's bundle, an element without bytes is
 * kept, as SPIRE does. */
enum code x509_authorities_from_proto(struct arena *arena, Pb__X509Certificate *const *from, size_t n, bool is_partners,
				      Pb__X509Certificate ***out, size_t *n_out, struct err *err);
/* Its key must be a PKIX public key; "missing key ID". */
enum code jwt_authority_from_proto(struct arena *arena, const Pb__JWTKey *from, Pb__JWTKey **out, struct err *err);
enum code jwt_authorities_from_proto(struct arena *arena, Pb__JWTKey *const *from, size_t n, Pb__JWTKey ***out,
				     struct err *err);

/* Of the keys that another server of our trust domain has: those whose key id our bundle does not know. What is no key
 * is left out. */
Pb__JWTKey **jwt_keys_missing(const Pb__Bundle *ours, Pb__JWTKey *const *theirs, size_t n, struct arena *arena,
			      size_t *n_out);

/* Parses a bootstrap bundle, which must have an X.509 authority, from clean text (base/text_file.h). The caller must
 * report *skipped unless it is empty. */
enum code bundle_read_bootstrap(struct span text, const char *name, bool is_pem, const char *td, struct arena *arena,
				Pb__Bundle **out, const char **skipped, struct err *err);

#endif
