/* SPDX-License-Identifier: Apache-2.0 */
/* Digests are looked up by name once, at the first use. */
#include "ca/crypto.h"

#include "base/arena.h"

#include <openssl/err.h>

#include <openssl/x509.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

/* --- digests --- */

static EVP_MD *digests[4];
static pthread_once_t digests_once = PTHREAD_ONCE_INIT;

static void digests_fetch(void)
{
	static const char *const names[] = { "SHA1", "SHA256", "SHA384", "SHA512" };

	for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
		digests[i] = EVP_MD_fetch(NULL, names[i], NULL);
		if (digests[i] == NULL) {
			fprintf(stderr, "OpenSSL does not provide the digest %s\n", names[i]);
			abort();
		}
	}
}

const EVP_MD *digest_md(enum digest digest)
{
	if (pthread_once(&digests_once, digests_fetch) != 0)
		abort();
	return digests[digest];
}

size_t digest_of(enum digest digest, const void *data, size_t len, uint8_t *out)
{
	unsigned int out_len = 0;

	if (EVP_Digest(data, len, out, &out_len, digest_md(digest), NULL) != 1)
		out_of_memory(0);
	return out_len;
}

const char *digest_hex(enum digest digest, const void *data, size_t len, struct arena *arena)
{
	uint8_t sum[EVP_MAX_MD_SIZE];

	return arena_hex(arena, sum, digest_of(digest, data, len, sum));
}

/* --- certificates --- */

struct span cert_der(const X509 *cert, struct arena *arena)
{
	int len = i2d_X509(cert, NULL);
	uint8_t *der = arena_alloc(arena, len > 0 ? (size_t)len : 0), *end = der;

	if (len <= 0 || i2d_X509(cert, &end) != len)
		out_of_memory(0);
	return (struct span){ der, (size_t)len };
}

int64_t cert_time(const ASN1_TIME *time)
{
	struct tm tm;

	return ASN1_TIME_to_tm(time, &tm) == 1 ? (int64_t)timegm(&tm) : 0;
}

bool cert_subject_text(const X509 *cert, int nid, char *out, size_t size)
{
	const X509_NAME *subject = X509_get_subject_name(cert);
	int at = X509_NAME_get_index_by_NID(subject, nid, -1);
	const ASN1_STRING *text = at >= 0 ? X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)) : NULL;

	if (text == NULL || ASN1_STRING_length(text) == 0)
		return false;
	snprintf(out, size, "%.*s", ASN1_STRING_length(text), (const char *)ASN1_STRING_get0_data(text));
	return true;
}

bool crypto_is_fips(void)
{
	return EVP_default_properties_is_fips_enabled(NULL) == 1;
}

/* --- errors --- */

void err_crypto_text(struct err *err, enum code code, const char *fmt, ...)
{
	unsigned long first = ERR_peek_error();
	const char *reason = first == 0 ? NULL : ERR_reason_error_string(first);
	char text[512];
	va_list args;

	va_start(args, fmt);
	vsnprintf(text, sizeof text, fmt, args);
	va_end(args);
	ERR_clear_error();
	if (err != NULL && reason != NULL)
		err_set(err, code, "%s: %s", text, reason);
	else if (err != NULL)
		err_set(err, code, "%s", text);
}
