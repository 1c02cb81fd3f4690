/* SPDX-License-Identifier: Apache-2.0 */
/* The two facts about X.509 authorities that the state machine decides by: until when, and which key. */
#include "store/state.h"

#include "base/own.h"

#include <openssl/err.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>
#include <string.h>

OWNABLE(X509, X509_free)

/* The next certificate of a chain, NULL at its end and for what is none. */
static X509 *cert_next(struct span *chain)
{
	const unsigned char *at = chain->data;
	X509 *cert = chain->len == 0 ? NULL : d2i_X509(NULL, &at, (long)chain->len);

	if (cert == NULL) {
		ERR_clear_error();
		return NULL;
	}
	chain->len -= (size_t)(at - chain->data);
	chain->data = at;
	return cert;
}

static bool cert_active(const X509 *cert, int64_t now_s)
{
	struct tm end;
	int64_t end_s;

	if (ASN1_TIME_to_tm(X509_get0_notAfter(cert), &end) != 1)
		return false;
	end_s = timegm(&end);
	return end_s > now_s;
}

bool cert_all_active(struct span chain, int64_t now_s)
{
	if (chain.len == 0)
		return true; /* nothing that could have ended */
	while (chain.len > 0) {
		OWN(X509) cert = cert_next(&chain);

		if (cert == NULL)
			return true; /* not ours to judge */
		if (!cert_active(cert, now_s))
			return false;
	}
	return true;
}

const char *cert_subject_key_id(struct span chain, struct arena *arena)
{
	OWN(X509) cert = cert_next(&chain);
	const ASN1_OCTET_STRING *id = cert == NULL ? NULL : X509_get0_subject_key_id(cert);

	return id == NULL ? "" : arena_hex(arena, ASN1_STRING_get0_data(id), (size_t)ASN1_STRING_length(id));
}

bool cert_has_subject_key_id(struct span chain, const char *hex)
{
	OWN(X509) cert = cert_next(&chain);
	const ASN1_OCTET_STRING *id = cert == NULL ? NULL : X509_get0_subject_key_id(cert);
	OWN_BUF text = { 0 };

	if (id == NULL)
		return false;
	buf_hex(&text, ASN1_STRING_get0_data(id), (size_t)ASN1_STRING_length(id));
	return strcmp(buf_text(&text), hex) == 0;
}

struct span cert_public_key(struct span chain, struct arena *arena, int64_t *end_s)
{
	OWN(X509) cert = cert_next(&(struct span){ chain.data, chain.len });
	const ASN1_BIT_STRING *key = cert != NULL ? X509_get0_pubkey_bitstr(cert) : NULL;
	size_t len = key != NULL ? (size_t)ASN1_STRING_length(key) : 0;
	struct tm end;

	*end_s = cert != NULL && ASN1_TIME_to_tm(X509_get0_notAfter(cert), &end) == 1 ? timegm(&end) : INT64_MAX;
	if (len == 0)
		return chain;
	return (struct span){ arena_memdup(arena, ASN1_STRING_get0_data(key), len), len };
}
