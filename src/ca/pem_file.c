/* SPDX-License-Identifier: Apache-2.0 */
#include "ca/pem_file.h"

#include "base/limits.h"
#include "base/log.h"
#include "base/text_file.h"
#include "base/text_hint.h"
#include "base/text_stream.h"
#include "base/utf8.h"
#include "ca/crypto.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/pkcs12.h>
#include <openssl/pkcs7.h>
#include <openssl/x509.h>

#include <string.h>

#define COUNT(table) (sizeof(table) / sizeof(table)[0])

enum { CHAIN_MAX = 16, UNWRAPPED_MIN = 32 };

OWNABLE(X509, X509_free)
OWNABLE(PKCS7, PKCS7_free)
OWNABLE(EVP_PKEY, EVP_PKEY_free)

static void wipe(struct span bytes)
{
	if (bytes.len > 0)
		explicit_bzero((void *)bytes.data, bytes.len);
}

void pem_file_done(struct pem_file *file)
{
	for (size_t i = 0; i < file->n; i++)
		wipe(file->blocks[i].der);
	wipe(file->text);
	arena_free(file->arena);
	*file = (struct pem_file){ 0 };
}

static bool has_type(const struct pem_block *block, const char *type)
{
	return strcmp(block->type, type) == 0;
}

bool pem_is_cert(const struct pem_block *block)
{
	return has_type(block, PEM_STRING_X509);
}

bool pem_is_private_key(const struct pem_block *block)
{
	return strstr(block->type, "PRIVATE KEY") != NULL;
}

/* ---- blocks that hold certificates ---- */

static void append(struct pem_file *file, struct pem_block block)
{
	ARENA_PUSH(file->arena, file->blocks, file->n, block);
}

static void append_cert(struct pem_file *file, struct span der, size_t line)
{
	append(file, (struct pem_block){ .type = PEM_STRING_X509, .der = der, .line = line, .irregular = true });
}

static bool names_tls(const STACK_OF(ASN1_OBJECT) * purposes)
{
	for (int i = 0; i < sk_ASN1_OBJECT_num(purposes); i++) {
		int nid = OBJ_obj2nid(sk_ASN1_OBJECT_value(purposes, i));

		if (nid == NID_server_auth || nid == NID_client_auth || nid == NID_anyExtendedKeyUsage)
			return true;
	}
	return false;
}

/* Trust stores use this format also to list the certificates that must not be trusted. */
static void add_trusted(struct pem_file *file, const struct pem_block *block)
{
	const uint8_t *at = block->der.data;
	OWN(X509) cert = d2i_X509_AUX(NULL, &at, (long)block->der.len);

	if (cert == NULL)
		pem_skip(&file->skipped, block->line, true, "the block is not a valid TRUSTED CERTIFICATE");
	else if (names_tls(X509_get0_reject_objects(cert)) ||
		 (X509_get0_trust_objects(cert) != NULL && !names_tls(X509_get0_trust_objects(cert))))
		pem_skip(&file->skipped, block->line, false, "the certificate's trust settings exclude TLS");
	else
		append_cert(file, cert_der(cert, file->arena), block->line);
}

static bool issues_another(STACK_OF(X509) * certs, int i)
{
	const X509_NAME *subject = X509_get_subject_name(sk_X509_value(certs, i));

	for (int k = 0; k < sk_X509_num(certs); k++) {
		const X509 *other = sk_X509_value(certs, k);

		if (X509_NAME_cmp(X509_get_issuer_name(other), subject) == 0 &&
		    X509_NAME_cmp(X509_get_subject_name(other), subject) != 0)
			return true;
	}
	return false;
}

/* The certificates of a container have no order, but a chain must begin with its leaf. */
static void add_pkcs7(struct pem_file *file, const struct pem_block *block)
{
	const uint8_t *at = block->der.data;
	OWN(PKCS7) p7 = d2i_PKCS7(NULL, &at, (long)block->der.len);
	STACK_OF(X509) *certs = p7 != NULL && PKCS7_type_is_signed(p7) && p7->d.sign != NULL ? p7->d.sign->cert : NULL;
	bool sorts = sk_X509_num(certs) <= CHAIN_MAX;

	if (certs != NULL && sk_PKCS7_SIGNER_INFO_num(p7->d.sign->signer_info) > 0) { /* `certs` are the signer's */
		pem_skip(&file->skipped, block->line, true,
			 "the PKCS #7 data is a signed message; extract its content with `openssl cms -verify`");
		return;
	}
	if (sk_X509_num(certs) <= 0)
		pem_skip(&file->skipped, block->line, true, "the PKCS #7 container is damaged or has no certificates");
	for (int i = 0; !sorts && i < sk_X509_num(certs); i++)
		append_cert(file, cert_der(sk_X509_value(certs, i), file->arena), block->line);
	while (sorts && sk_X509_num(certs) > 0) {
		OWN(X509) cert = NULL;
		int next = 0;

		while (next < sk_X509_num(certs) - 1 && issues_another(certs, next))
			next++;
		cert = sk_X509_delete(certs, next);
		append_cert(file, cert_der(cert, file->arena), block->line);
	}
}

/* A Windows CA labels its PKCS #7 chains CERTIFICATE. A container begins with an OID, and a certificate does not. */
static bool is_pkcs7(const struct pem_block *block)
{
	const uint8_t *der = block->der.data;
	size_t header = block->der.len < 8 ? 0 : der[1] >= 0x80 && der[1] <= 0x84 ? 2 + (der[1] & 0x7fU) : 2;

	return has_type(block, PEM_STRING_PKCS7) || has_type(block, PEM_STRING_PKCS7_SIGNED) ||
	       has_type(block, PEM_STRING_CMS) || has_type(block, "CERTIFICATE CHAIN") ||
	       (pem_is_cert(block) && header > 0 && der[0] == 0x30 && der[header] == V_ASN1_OBJECT);
}

static void add_block(struct pem_file *file, const struct pem_block *block)
{
	if (has_type(block, PEM_STRING_X509_OLD) || has_type(block, "X.509 CERTIFICATE"))
		append_cert(file, block->der, block->line);
	else if (has_type(block, PEM_STRING_X509_TRUSTED))
		add_trusted(file, block);
	else if (is_pkcs7(block))
		add_pkcs7(file, block);
	else
		append(file, *block);
}

/* ---- DER ---- */

/* The PEM label of the object at *at, which is moved past it; NULL if there is none. */
static const char *identify_der(const uint8_t **at, long len)
{
	static const struct {
		ASN1_ITEM_EXP *item;
		const char *type;
	} types[] = {
		{ ASN1_ITEM_ref(X509), PEM_STRING_X509 },
		{ ASN1_ITEM_ref(PKCS7), PEM_STRING_PKCS7 },
		{ ASN1_ITEM_ref(PKCS8_PRIV_KEY_INFO), PEM_STRING_PKCS8INF },
		{ ASN1_ITEM_ref(X509_SIG), PEM_STRING_PKCS8 },
		{ ASN1_ITEM_ref(PKCS12), "PKCS12" },
		{ ASN1_ITEM_ref(X509_REQ), PEM_STRING_X509_REQ },
		{ ASN1_ITEM_ref(X509_CRL), PEM_STRING_X509_CRL },
		{ ASN1_ITEM_ref(X509_PUBKEY), PEM_STRING_PUBLIC },
	};
	const uint8_t *from = *at;
	OWN(EVP_PKEY) key = NULL;

	for (size_t i = 0; i < COUNT(types); i++, *at = from) {
		const ASN1_ITEM *item = ASN1_ITEM_ptr(types[i].item);
		ASN1_VALUE *value = ASN1_item_d2i(NULL, at, len, item);

		if (value != NULL) {
			ASN1_item_free(value, item);
			return types[i].type;
		}
	}
	key = d2i_AutoPrivateKey(NULL, at, len);
	if (key == NULL)
		return NULL;
	return EVP_PKEY_is_a(key, "RSA") ? PEM_STRING_RSA : PEM_STRING_ECPRIVATEKEY;
}

/* Reads the objects that `rest` begins with, and removes them. */
static void read_der(struct pem_file *file, struct span *rest)
{
	while (text_is_der(*rest)) {
		const uint8_t *at = rest->data;
		const char *type = identify_der(&at, (long)rest->len);
		size_t len = (size_t)(at - rest->data);

		if (type == NULL || len == 0) {
			pem_skip(&file->skipped, 1, true, "the DER data is damaged or truncated");
			rest->len = 0;
			return;
		}
		add_block(file, &(struct pem_block){ type, { rest->data, len }, .line = 1, .irregular = true });
		while (len < rest->len && (rest->data[len] == '\n' || rest->data[len] == '\r'))
			len++;
		*rest = (struct span){ rest->data + len, rest->len - len };
	}
}

/* ---- the file ---- */

static void read_text(struct pem_file *file, struct span text)
{
	struct pem_text rest;
	struct pem_block block;

	read_der(file, &text);
	rest = pem_text(text);
	rest.skipped = file->skipped;
	while (pem_next(&rest, file->arena, &block)) {
		file->skipped = rest.skipped;
		add_block(file, &block);
		rest.skipped = file->skipped;
	}
	file->skipped = rest.skipped;
	ERR_clear_error();
}

/* Replaces a text that is the base64 of DER or of text. Any row of words may decode, but to neither. */
static void unwrap(struct pem_file *file)
{
	struct span inner, text = { 0 };

	if (!pem_decode_base64(file->text, file->arena, &inner))
		return;
	text_decode(inner, file->name, LIMIT_INPUT, file->arena, &text, NULL);
	wipe(inner);
	if (text.len < UNWRAPPED_MIN || !(text_is_der(text) || utf8_valid((const char *)text.data, text.len))) {
		wipe(text);
		return;
	}
	wipe(file->text);
	file->text = text;
}

enum code pem_file_parse(struct span bytes, const char *name, struct pem_file *out, struct err *err)
{
	*out = (struct pem_file){ .arena = arena_new(), .name = name };
	TRY(text_decode(bytes, name, LIMIT_INPUT, out->arena, &out->text, err));
	unwrap(out);
	read_text(out, out->text);
	return CODE_OK;
}

/* ---- causes ---- */

const char *pem_file_describe(const struct pem_file *file, const struct pem_block *block)
{
	/* The first row whose word occurs in the label counts. */
	static const char *const kinds[][2] = {
		{ "PKCS12", "a PKCS #12 archive; extract its content with `openssl pkcs12 -nodes`" },
		{ "OPENSSH", "an OpenSSH private key; convert a copy with `ssh-keygen -p -m PKCS8 -f`" },
		{ "PRIVATE KEY", "a private key, not a certificate" },
		{ "PUBLIC KEY", "only a public key" },
		{ "REQUEST", "a certificate signing request; use the certificate that the CA issued for it" },
		{ "CRL", "a certificate revocation list" },
	};
	const char *what = pem_is_cert(block) ? "a certificate, not a private key" : NULL;

	for (size_t i = 0; i < COUNT(kinds) && what == NULL; i++)
		if (strstr(block->type, kinds[i][0]) != NULL)
			what = kinds[i][1];
	if (what == NULL)
		what = arena_printf(file->arena, "a block of type %s", block->type);
	return arena_printf(file->arena, "%s, line %zu: found %s", file->name, block->line, what);
}

static const char *format_of(struct span text)
{
	static const char *const formats[][2] = {
		{ "{", "JSON, not PEM" },
		{ "apiVersion:", "a Kubernetes manifest; extract the value with `kubectl get -o jsonpath`" },
		{ "ssh-", "an OpenSSH public key" },
		{ "ecdsa-sha2-", "an OpenSSH public key" },
		{ "PuTTY-User-Key-File", "a PuTTY key; convert it with `puttygen -O private-openssh`" },
		{ "\xfe\xed\xfe\xed", "a Java keystore; export its content with `keytool`" },
		{ "\xce\xce\xce\xce", "a Java keystore; export its content with `keytool`" },
	};
	const char *start = (const char *)text.data + strspn((const char *)text.data, " \t\n");

	for (size_t i = 0; i < COUNT(formats); i++)
		if (strncmp(start, formats[i][0], strlen(formats[i][0])) == 0)
			return formats[i][1];
	return start == (const char *)text.data + text.len ? "empty" : text_foreign_format(text);
}

const char *pem_file_explain(const struct pem_file *file)
{
	const char *format = file->n == 0 ? format_of(file->text) : NULL;
	size_t first = 0;

	if (format != NULL)
		return arena_printf(file->arena, "%s is %s", file->name, format);
	if (file->skipped.n > 0)
		return arena_printf(file->arena, "%s, line %zu: %s", file->name, file->skipped.line,
				    file->skipped.cause);
	if (file->n == 0)
		return arena_printf(file->arena, "%s has no -----BEGIN line, and is not DER", file->name);
	while (first + 1 < file->n && strstr(file->blocks[first].type, "PARAMETERS") != NULL)
		first++;
	return pem_file_describe(file, &file->blocks[first]);
}

void pem_file_warn(const struct pem_file *file, size_t n_used)
{
	if (file->skipped.n > 0)
		log_warn("Skipped damaged PEM blocks in a certificate file; using the remaining certificates",
			 KV("path", file->name), KV_NUM("line", file->skipped.line), KV_NUM("damaged", file->skipped.n),
			 KV_NUM("certificates", n_used), KV("error", file->skipped.cause));
}
