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
 * (Ed25519) and oct is refused. */
enum jwks_rules {
	JWKS_GO_SPIFFE, /* the commands: `keys` must be there, entries of another use are passed over, spiffe_sequence
			   is kept */
	JWKS_SPIRE,     /* an agent: every entry must have a use that is known, no spiffe_sequence */
	JWKS_FETCHED,   /* jwks_read_fetched: nothing but the document itself is refused; texts as JWKS_SPIRE */
	JWKS_PLAIN,     /* written only: a JWKS (RFC 7517) without what SPIFFE adds: no use, no spiffe_... */
	JWKS_OIDC,      /* written only: the same of the JWT keys alone, with the use and the algorithm that relying parties ask for */
};

/* `trust_domain` becomes the bundle's, in the arena like the rest. INVALID_ARGUMENT with the texts of the reader,
 * without the prefix that a caller puts before them ("spiffebundle", "failed to decode bundle"). Entries of the same
 * certificate are one, of the same kid the last. Hostile input is fine; the caller limits its length. */
enum code jwks_read(const char *text, size_t len, enum jwks_rules rules, const char *trust_domain, struct arena *arena,
		    Pb__Bundle **out, struct err *err);
enum code jwks_read_json(const struct json *doc, enum jwks_rules rules, const char *trust_domain, struct arena *arena,
			 Pb__Bundle **out, struct err *err);

/* What a document of another trust domain holds and was passed over. */
struct jwks_passed {
	size_t n_others;  /* for another use than SVIDs, or of a type or curve that is not known here */
	size_t n_damaged; /* for SVIDs, but nobody could use it */
	const char *why;  /* the first that is damaged: "entry 2: ..."; "" */
};

/* What another trust domain's endpoint serves. Keys that cannot be used are passed over, as the standards have it
 * (SPIFFE Trust Domain and Bundle 4.2, X509-SVID 6.2, RFC 7517 section 5); of several certificates in x5c the first
 * counts. So a bundle without an authority says that all were revoked only if nothing was damaged. `keys` has to be an
 * array of objects. spiffe_sequence is kept. */
enum code jwks_read_fetched(const char *text, size_t len, const char *trust_domain, struct arena *arena,
			    Pb__Bundle **out, struct jwks_passed *passed, struct err *err);

/* Appends the document: indented by four blanks, without a newline at the end. No authority at all: `"keys": null` with
 * JWKS_GO_SPIFFE, `"keys": []` with JWKS_SPIRE. `spiffe_sequence` and `spiffe_refresh_hint` only above 0. INTERNAL:
 * what the bundle holds is no certificate or no key that a JWK can carry. */
enum code jwks_write(const Pb__Bundle *bundle, enum jwks_rules rules, struct buf *out, struct err *err);
/* The same without white space. */
enum code jwks_write_compact(const Pb__Bundle *bundle, enum jwks_rules rules, struct buf *out, struct err *err);

#endif
