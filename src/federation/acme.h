/* SPDX-License-Identifier: Apache-2.0 */
#ifndef FEDERATION_ACME_H
#define FEDERATION_ACME_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "net/fetch.h"

#include <openssl/evp.h>

/* A client of ACME (RFC 8555): one certificate for one DNS name, by the challenge tls-alpn-01 (RFC 8737). */
struct acme_request {
	const char *directory_url; /* https */
	const char *email;         /* NULL or "": none */
	bool tos_accepted;         /* the CA's terms of service, if it has some */
	const char *domain;
	EVP_PKEY *account; /* EC P-256: the account is that of the key, made at the CA if there is none */
	struct span csr;   /* PKCS #10, DER */
	/* From now until `hide` the endpoint of the domain proves by this SHA-256 digest of the key authorization that
	 * the name is ours. */
	void (*show)(void *ctx, const uint8_t digest[32]);
	void (*hide)(void *ctx);
	void *ctx;
	int64_t timeout_ms; /* for all of it */
};

/* From a task of the fetcher's loop. OK: *chain is PEM, the leaf first, in the arena. Everything the CA says is
 * bounded. UNAVAILABLE, DEADLINE_EXCEEDED: try again later. FAILED_PRECONDITION: terms that are not accepted.
 * PERMISSION_DENIED: the CA says no, with its words. CANCELLED: the task was. *wait_ms: how long the CA wants to be
 * left alone after a failure (Retry-After; a week at most); 0: it does not say. */
enum code acme_obtain(struct fetcher *fetcher, const struct acme_request *request, struct arena *arena,
		      const char **chain, int64_t *wait_ms, struct err *err);

/* What a Retry-After says at `now_s`, as a number of seconds or as a date, in milliseconds; 0: nothing that can be
 * understood, or NULL. */
int64_t acme_retry_ms(const char *text, int64_t now_s);

/* The certificate that answers the challenge (RFC 8737 section 3): self-signed by `key`, for the domain, with that
 * digest. `digest` NULL: without it, to have something to show. DER. */
enum code acme_certificate(EVP_PKEY *key, const char *domain, const uint8_t *digest, struct buf *out, struct err *err);

/* A request for a certificate of that name, signed by the key. DER. */
enum code acme_csr(EVP_PKEY *key, const char *domain, struct buf *out, struct err *err);

#endif
