/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BUNDLE_JWKS_H
#define BUNDLE_JWKS_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/gojson.h"

#include "types.pb-c.h"

#include <stddef.h>

/* A trust bundle as the document that SPIFFE calls for (spire-api.md section 6) and as Pb__Bundle. What
 * taints and expiry say has no place in the document: a bundle that was read has neither. */

/* Two readers exist in SPIRE, and they differ in what they refuse. Whatever the rules: an x509-svid entry has one
 * certificate in x5c, whose key is that of the entry; a jwt-svid entry has a kid; a kty other than EC, RSA, OKP
 * (Ed25519), AKP (ML-DSA) and oct is refused. */
enum jwks_rules {
	JWKS_GO_SPIFFE, /* the commands: `keys` must be there, entries of another use are passed over, spiffe_sequence
			   is kept */
	JWKS_SPIRE,     /* an agent: every entry must have a use, no spiffe_sequence */
	JWKS_FETCHED,   /* a bundle endpoint: nothing but the document itself is refused; texts as JWKS_SPIRE */
	JWKS_PLAIN,     /* written only: a JWKS (RFC 7517) without what SPIFFE adds: no use, no spiffe_... */
	JWKS_OIDC,      /* written only: the same of the JWT keys alone, with `use` and `alg` */
};

/* The keys of a document that are not in the bundle. */
struct jwks_passed {
	size_t n_others;      /* for another use than SVIDs, or of a type or curve that is not known here */
	size_t n_damaged;     /* for SVIDs, but unusable */
	const char *why;      /* the first that is damaged: "entry 2: ..."; "" */
	const char *warnings; /* the cause for each kind of skipped key, joined by "; "; "" */
	const char *unsupported; /* the first SVID key among n_others, in the form of `why`; NULL: none */
	bool is_oidc;         /* there are keys, and all have a use of RFC 7517 or none, as an OIDC provider's do */
	size_t error_offset;  /* after an error: where its key or value is in the document */
};

/* Reads a document from clean text (base/text_file.h). Errors show `name` and a line, unless `name` is NULL.
 * `trust_domain` becomes the bundle's, in the arena like the rest. INVALID_ARGUMENT with the texts of the reader,
 * without the prefix that a caller puts before them ("spiffebundle"). Entries of the same certificate are one, of the
 * same kid the last. Hostile input is fine; the caller limits its length, and must report `passed`.
 *
 * Beside usable keys, all rules skip null, ML-DSA JWT keys and keys of an unknown use (RFC 7517, section 5).
 * JWKS_FETCHED skips every key that cannot be used (SPIFFE Trust Domain and Bundle 4.2, X509-SVID 6.2), and of several
 * certificates in x5c takes the first. So a bundle without an authority says that all were revoked only if nothing was
 * damaged or unsupported, and if the document is not a set of OIDC keys. */
enum code jwks_read(struct span text, const char *name, enum jwks_rules rules, const char *trust_domain,
		    struct arena *arena, Pb__Bundle **out, struct jwks_passed *passed, struct err *err);
enum code jwks_read_json(const struct json *doc, enum jwks_rules rules, const char *trust_domain, struct arena *arena,
			 Pb__Bundle **out, struct jwks_passed *passed, struct err *err);

/* Appends the document: indented by four blanks, without a newline at the end. No authority at all: `"keys": null` with
 * JWKS_GO_SPIFFE, `"keys": []` with JWKS_SPIRE. `spiffe_sequence` and `spiffe_refresh_hint` only above 0. INTERNAL:
 * what the bundle holds is no certificate or no key that a JWK can carry. */
enum code jwks_write(const Pb__Bundle *bundle, enum jwks_rules rules, struct buf *out, struct err *err);
/* The same without white space. */
enum code jwks_write_compact(const Pb__Bundle *bundle, enum jwks_rules rules, struct buf *out, struct err *err);

#endif
