/* SPDX-License-Identifier: Apache-2.0 */
/* Reads certificates. They come from others, so OpenSSL parses them. Jobs, metrics and status calls read the same CAs
 * again and again, so the facts of CAs are cached. Facts depend only on the certificate, and are never stale. */

#include "ca/x509.h"

#include "ca/cert_decode.h"
#include "ca/crypto.h"
#include "ca/der.h"
#include "ca/pubkey.h"

#include <openssl/bn.h>
#include <openssl/sha.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

OWNABLE(X509, X509_free)
OWNABLE(BIGNUM, BN_free)
OWNABLE(GENERAL_NAMES, GENERAL_NAMES_free)

static enum code read_time(const ASN1_TIME *at, int64_t *out, struct err *err)
{
	struct tm tm;

	if (ASN1_TIME_to_tm(at, &tm) != 1)
		return err_crypto(err, CODE_INVALID_ARGUMENT, "malformed validity");
	*out = (int64_t)timegm(&tm);
	return CODE_OK;
}

static enum code read_serial(const X509 *cert, char out[SERIAL_TEXT_MAX], struct err *err)
{
	OWN(BIGNUM) number = ASN1_INTEGER_to_BN(X509_get0_serialNumber(cert), NULL);
	char *text = number == NULL ? NULL : BN_bn2dec(number);
	enum code rc = CODE_OK;

	if (text == NULL)
		return err_crypto(err, CODE_INVALID_ARGUMENT, "malformed serial number");
	if (strlen(text) >= SERIAL_TEXT_MAX)
		rc = err_set(err, CODE_INVALID_ARGUMENT, "serial number is longer than 20 octets");
	else
		memcpy(out, text, strlen(text) + 1);
	OPENSSL_free(text);
	return rc;
}

static enum code read_uris(X509 *cert, struct arena *arena, struct x509_facts *out, struct err *err)
{
	OWN(GENERAL_NAMES) names = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);

	for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
		const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
		const ASN1_STRING *uri = name->d.uniformResourceIdentifier;
		size_t len;

		if (name->type != GEN_URI)
			continue;
		len = (size_t)ASN1_STRING_length(uri);
		if (memchr(ASN1_STRING_get0_data(uri), '\0', len) != NULL)
			return err_set(err, CODE_INVALID_ARGUMENT, "URI SAN contains a NUL byte");
		if (out->n_uris++ == 0)
			out->uri = arena_strndup(arena, (const char *)ASN1_STRING_get0_data(uri), len);
	}
	return CODE_OK;
}

static enum code read_key_id(const ASN1_OCTET_STRING *id, char out[AUTHORITY_ID_MAX], struct err *err)
{
	out[0] = '\0';
	if (id == NULL)
		return CODE_OK;
	if (ASN1_STRING_length(id) > SUBJECT_KEY_ID_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "key ID is longer than %d octets", SUBJECT_KEY_ID_MAX);
	hex_encode(out, ASN1_STRING_get0_data(id), (size_t)ASN1_STRING_length(id));
	return CODE_OK;
}

/* Removes the certificate from `der`. */
static enum code parse(struct span *der, X509 **out, struct err *err)
{
	if (der->len == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "malformed certificate: it is empty");
	*out = cert_decode_keyless(der);
	if (*out == NULL)
		return err_crypto(err, CODE_INVALID_ARGUMENT, "malformed certificate");
	if (X509_get_extension_flags(*out) & EXFLAG_INVALID)
		return err_crypto(err, CODE_INVALID_ARGUMENT, "malformed certificate: an extension is malformed");
	return CODE_OK;
}

static enum code read_facts(struct span der, struct arena *arena, struct x509_facts *out, struct err *err)
{
	OWN(X509) cert = NULL;
	struct x509_facts facts = { 0 };
	uint32_t usage;

	TRY(parse(&der, &cert, err));
	if (der.len > 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "malformed certificate: trailing data");
	TRY(read_serial(cert, facts.serial, err));
	TRY(read_time(X509_get0_notBefore(cert), &facts.not_before_s, err));
	TRY(read_time(X509_get0_notAfter(cert), &facts.not_after_s, err));
	TRY(read_uris(cert, arena, &facts, err));
	TRY(read_key_id(X509_get0_subject_key_id(cert), facts.subject_key_id, err));
	TRY(read_key_id(X509_get0_authority_key_id(cert), facts.authority_key_id, err));
	if (X509_get0_subject_key_id(cert) != NULL) {
		const ASN1_OCTET_STRING *id = X509_get0_subject_key_id(cert);

		facts.key_id.len = (size_t)ASN1_STRING_length(id);
		facts.key_id.data = arena_memdup(arena, ASN1_STRING_get0_data(id), facts.key_id.len);
	}
	facts.is_ca = (X509_get_extension_flags(cert) & EXFLAG_CA) != 0;
	usage = X509_get_extension_flags(cert) & EXFLAG_KUSAGE ? X509_get_key_usage(cert) : 0;
	facts.key_cert_sign = (usage & KU_KEY_CERT_SIGN) != 0;
	*out = facts;
	return CODE_OK;
}

/* --- the cache --- */

/* A certificate replaces the one in its slot, so the cache stays below 4 MiB. */
enum { CACHE_SLOTS = 4096, CACHED_URI_MAX = 300 };

struct cached {
	uint8_t sha256[SHA256_DIGEST_LENGTH];
	struct x509_facts facts; /* its pointers refer to the next two fields */
	uint8_t key_id[SUBJECT_KEY_ID_MAX];
	char uri[];
};

static struct cached *cache[CACHE_SLOTS];
static pthread_mutex_t cache_lock = PTHREAD_MUTEX_INITIALIZER;

static struct cached **slot_of(const uint8_t *sha256)
{
	return &cache[(sha256[0] << 8 | sha256[1]) % CACHE_SLOTS];
}

static bool cache_find(const uint8_t *sha256, struct arena *arena, struct x509_facts *out)
{
	const struct cached *item;
	bool is_found;

	pthread_mutex_lock(&cache_lock);
	item = *slot_of(sha256);
	is_found = item != NULL && memcmp(item->sha256, sha256, sizeof item->sha256) == 0;
	if (is_found) {
		*out = item->facts;
		out->uri = out->uri != NULL ? arena_strdup(arena, out->uri) : NULL;
		out->key_id.data = out->key_id.data != NULL ? arena_memdup(arena, item->key_id, out->key_id.len) : NULL;
	}
	pthread_mutex_unlock(&cache_lock);
	return is_found;
}

static void cache_add(const uint8_t *sha256, const struct x509_facts *facts)
{
	struct cached *item = xmalloc(sizeof *item + strlen(facts->uri ?: "") + 1);

	memcpy(item->sha256, sha256, sizeof item->sha256);
	item->facts = *facts;
	if (facts->uri != NULL)
		item->facts.uri = strcpy(item->uri, facts->uri);
	if (facts->key_id.data != NULL)
		item->facts.key_id.data = memcpy(item->key_id, facts->key_id.data, facts->key_id.len);
	pthread_mutex_lock(&cache_lock);
	free(*slot_of(sha256));
	*slot_of(sha256) = item;
	pthread_mutex_unlock(&cache_lock);
}

enum code x509_read(struct span der, struct arena *arena, struct x509_facts *out, struct err *err)
{
	uint8_t sha256[SHA256_DIGEST_LENGTH];

	digest_of(DIGEST_SHA256, der.data, der.len, sha256);
	if (cache_find(sha256, arena, out))
		return CODE_OK;
	TRY(read_facts(der, arena, out, err));
	if (out->is_ca && strlen(out->uri ?: "") <= CACHED_URI_MAX) /* leaves are many, and would displace the CAs */
		cache_add(sha256, out);
	return CODE_OK;
}

/* --- parts of certificates --- */

static enum code find_names(struct span cert, struct span *issuer, struct span *subject, struct span *rest,
			    struct err *err)
{
	struct der_item certificate, tbs, item;
	struct span in;

	TRY(der_expect(&cert, DER_SEQUENCE, "certificate", &certificate, err));
	TRY(der_expect(&certificate.content, DER_SEQUENCE, "tbsCertificate", &tbs, err));
	in = tbs.content;
	if (der_peek(&in, DER_CONTEXT_CONSTRUCTED))
		TRY(der_next(&in, &item, err));
	TRY(der_expect(&in, DER_INTEGER, "serial", &item, err));
	TRY(der_expect(&in, DER_SEQUENCE, "signature", &item, err));
	TRY(der_expect(&in, DER_SEQUENCE, "issuer", &item, err));
	*issuer = item.whole;
	TRY(der_expect(&in, DER_SEQUENCE, "validity", &item, err));
	TRY(der_expect(&in, DER_SEQUENCE, "subject", &item, err));
	*subject = item.whole;
	*rest = in;
	return CODE_OK;
}

enum code x509_find_subject(struct span cert, struct span *out, struct err *err)
{
	return find_names(cert, &(struct span){ 0 }, out, &(struct span){ 0 }, err);
}

enum code x509_find_issuer(struct span cert, struct span *out, struct err *err)
{
	return find_names(cert, out, &(struct span){ 0 }, &(struct span){ 0 }, err);
}

enum code x509_find_key(struct span cert, struct span *out, struct err *err)
{
	struct der_item key;
	struct span rest;

	TRY(find_names(cert, &(struct span){ 0 }, &(struct span){ 0 }, &rest, err));
	TRY(der_expect(&rest, DER_SEQUENCE, "subjectPublicKeyInfo", &key, err));
	*out = key.whole;
	return CODE_OK;
}

enum code x509_split(struct span certs, struct arena *arena, struct span **out, size_t *n, struct err *err)
{
	struct span rest = certs, *list;
	struct der_item item;
	size_t count = 0;

	if (certs.len == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "malformed certificate: it is empty");
	for (; rest.len > 0; count++)
		if (der_expect(&rest, DER_SEQUENCE, "certificate", &item, err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "malformed certificate");
	list = arena_alloc(arena, count * sizeof *list);
	rest = certs;
	for (size_t i = 0; i < count; i++) {
		OWN(X509) cert = NULL;

		TRY(der_expect(&rest, DER_SEQUENCE, "certificate", &item, err));
		list[i] = item.whole;
		if (x509_read(item.whole, arena, &(struct x509_facts){ 0 }, NULL) != CODE_OK) /* cached, but stricter */
			TRY(parse(&item.whole, &cert, err));
	}
	*out = list;
	*n = count;
	return CODE_OK;
}

enum code key_check_pkix(struct span der, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct pubkey key;

	return pubkey_parse(der, arena, &key, err);
}

OWNABLE(BIO, BIO_free)

const char *x509_subject_text(struct span der, struct arena *arena)
{
	OWN(X509) cert = cert_decode_keyless(&der);
	OWN(BIO) out = BIO_new(BIO_s_mem());
	char *text, *serial;
	long len;

	if (cert == NULL || out == NULL || X509_NAME_print_ex(out, X509_get_subject_name(cert), 0, XN_FLAG_RFC2253) < 0)
		return "";
	len = BIO_get_mem_data(out, &text);
	text = arena_strndup(arena, text, (size_t)len);
	if ((serial = strstr(text, "serialNumber=")) != NULL)
		memcpy(serial, "SERIALNUMBER", strlen("SERIALNUMBER"));
	return text;
}
