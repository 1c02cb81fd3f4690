/* SPDX-License-Identifier: Apache-2.0 */
/* The tls-alpn-01 challenge certificate (RFC 8737) and the certificate signing request of an ACME order. */
#include "federation/acme.h"

#include "base/clock.h"
#include "ca/name.h"
#include "ca/x509.h"

#include <string.h>

enum { LIFE_S = 7 * 24 * 3600, BACKDATED_S = 3600 };

enum code acme_certificate(EVP_PKEY *key, const char *domain, const uint8_t *digest, struct buf *out, struct err *err)
{
	/* The critical extension id-pe-acmeIdentifier (1.3.6.1.5.5.7.1.31), whose last 32 bytes are the digest. */
	uint8_t extension[19 + 32] = { 0x30, 0x31, 0x06, 0x08, 0x2b, 0x06, 0x01, 0x05, 0x05, 0x07,
				       0x01, 0x1f, 0x01, 0x01, 0xff, 0x04, 0x22, 0x04, 0x20 };
	struct x509_attributes attributes = { .dns_names = &domain, .n_dns_names = 1 };
	OWN_STRUCT(arena) arena = arena_new();
	struct name subject = { 0 };
	int64_t now_s = clock_wall_s();

	name_add(&subject, NAME_COMMON_NAME, "ACME challenge", arena);
	attributes.subject = name_encode(&subject, arena);
	if (digest != NULL) {
		memcpy(extension + sizeof extension - 32, digest, 32);
		attributes.extensions = (struct span){ extension, sizeof extension };
	}
	return x509_write_self_signed(key, &attributes, now_s - BACKDATED_S, now_s + LIFE_S, out, err);
}

enum code acme_csr(EVP_PKEY *key, const char *domain, struct buf *out, struct err *err)
{
	return x509_write_csr(key, NULL, &(struct x509_attributes){ .dns_names = &domain, .n_dns_names = 1 }, out, err);
}
