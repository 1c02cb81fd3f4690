/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_CHAIN_H
#define CA_CHAIN_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/problem.h"
#include "ca/cert_decode.h"

#include <openssl/x509.h>

#include <stdbool.h>

/* Chains of certificates that foreign CAs made. */

struct certs {
	X509 **list; /* each a reference; the array on the heap */
	size_t n;
};
void certs_done(struct certs *certs);
#define OWN_CERTS __attribute__((cleanup(certs_done))) struct certs
void certs_add(struct certs *certs, X509 *cert); /* takes the reference */

enum code certs_parse(const struct span *ders, size_t n, struct certs *out, struct err *err); /* adds each */

/* Adds the certificates of a file (ca/pem_file.h), which must have at least one. Private keys are ignored. A damaged or
 * unexpected block is skipped with a warning that names the file, the line and the cause. INVALID_ARGUMENT. */
enum code certs_load(const char *path, struct certs *out, struct err *err); /* a task waits for a worker thread */
enum code certs_load_within(const char *path, size_t max_bytes, struct certs *out, struct err *err);
/* The same of a text; `name` says whose it is. */
enum code certs_read(struct span text, const char *name, struct certs *out, struct err *err);

/* All chains from `leaf` over `intermediates` to one of `roots` (each of these is an anchor, self-signed or not) that
 * hold at `now_s`, for any purpose, without OpenSSL's strict mode. Appends to `issuers` every certificate in them but
 * the leaf, none twice. PERMISSION_DENIED with SPIRE's text if there is no such chain. At most 100 signatures are
 * checked. */
enum code chain_verify(X509 *leaf, const struct certs *intermediates, const struct certs *roots, int64_t now_s,
		       struct certs *issuers, struct err *err);

/* The same. With `handles_critical`, the caller has processed the leaf's critical extensions that OpenSSL lacks. */
enum code chain_verify_leaf(X509 *leaf, bool handles_critical, const struct certs *intermediates,
			    const struct certs *roots, int64_t now_s, struct certs *issuers, struct err *err);

/* chain_verify at the current time, for the certificates that a TLS peer presented. `chain` may include the leaf. */
enum code chain_verify_presented(X509 *leaf, STACK_OF(X509) * chain, const struct certs *roots, struct err *err);

/* A chain works until its first certificate expires, and a set of roots until its last one does. */
enum certs_use { CERTS_CHAIN, CERTS_ROOTS };
struct certs_validity {
	int64_t from_s, until_s;
};
struct certs_validity certs_validity(const struct certs *certs, enum certs_use use);
/* Passes that result to job_valid. */
void certs_report(const struct certs *certs, enum certs_use use, enum problem_kind kind, const char *subject);

#endif
