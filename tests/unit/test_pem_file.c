/* SPDX-License-Identifier: Apache-2.0 */
/* Each row goes through all readers of certificates, or through the reader of keys. */
#include "ca/pem_file.h"

#include "bundle/pem.h"
#include "ca/chain.h"
#include "lib/pki.h"
#include "lib/test.h"
#include "net/roots.h"

#include <openssl/pem.h>
#include <openssl/pkcs12.h>

#include <stdlib.h>

#define COUNT(table) (sizeof(table) / sizeof(table)[0])
#define DASH "\xe2\x80\x94"
#define NBSP "\xc2\xa0"

static EVP_PKEY *key;
static X509 *certs[3]; /* a chain, from its leaf */

static void make_chain(void)
{
	if (key != NULL)
		return;
	key = pki_key("P-256");
	certs[2] = pki_ca("/CN=root", key, NULL, NULL);
	certs[1] = pki_ca("/CN=middle", key, certs[2], key);
	certs[0] = pki_ca("/CN=leaf", key, certs[1], key);
}

static struct span span_of(const char *text)
{
	return (struct span){ (const uint8_t *)text, strlen(text) };
}

/* Frees the BIO. A NUL follows the result. */
static struct span content_of(BIO *bio, struct arena *arena)
{
	char *data;
	size_t len;

	BIO_write(bio, "", 1);
	len = (size_t)BIO_get_mem_data(bio, &data);
	data = arena_memdup(arena, data, len);
	BIO_free(bio);
	return (struct span){ (const uint8_t *)data, len - 1 };
}

/* What `write` puts into the BIO `b`. */
#define WRITTEN(write)                                                                                                 \
	({                                                                                                             \
		BIO *b = BIO_new(BIO_s_mem());                                                                         \
		CHECK(write);                                                                                          \
		content_of(b, arena);                                                                                  \
	})

static const char *pem_of(X509 *cert, struct arena *arena)
{
	return (const char *)WRITTEN(PEM_write_bio_X509(b, cert)).data;
}

static const char *replace(const char *text, const char *from, const char *to, struct arena *arena)
{
	OWN_BUF out = { 0 };

	for (const char *at = strstr(text, from); at != NULL; text = at + strlen(from), at = strstr(text, from))
		buf_printf(&out, "%.*s%s", (int)(at - text), text, to);
	buf_puts(&out, text);
	return arena_strdup(arena, buf_text(&out));
}

static struct span base64_of(struct span bytes, struct arena *arena)
{
	OWN_BUF out = { 0 };

	buf_base64(&out, bytes.data, bytes.len, 0);
	return span_of(arena_printf(arena, "%s\n", buf_text(&out)));
}

static struct span around_middle(const char *middle, struct arena *arena)
{
	return span_of(arena_printf(arena, "%s%s%s", pem_of(certs[0], arena), middle, pem_of(certs[2], arena)));
}

static void check_has(const char *text, const char *want)
{
	if (text == NULL || strstr(text, want) == NULL)
		fail_msg("\"%s\" lacks \"%s\"", text, want);
}

/* Without `cause` all three certificates are read. With it the middle one is skipped, and reported. */
static void check_certs(struct span bytes, const char *cause)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_CERTS read = { 0 };
	struct pem_input in = { bytes, "f" };
	X509_STORE *store = roots_read(bytes);
	size_t n, want = cause == NULL ? 3 : 2;
	struct err err = { 0 };
	struct span *ders;

	CHECK_NUM(sk_X509_OBJECT_num(X509_STORE_get0_objects(store)), want);
	X509_STORE_free(store);
	CHECK_CODE(certs_read(bytes, "f", &read, &err), CODE_OK);
	CHECK_CODE(pem_read_certs(&in, arena, &ders, &n, &err), CODE_OK);
	CHECK_NUM(read.n, want);
	CHECK_NUM(n, want);
	for (size_t i = 0; i < n; i++) {
		X509 *cert = certs[i == n - 1 ? 2 : i];
		struct span der = cert_der(cert, arena);

		CHECK_NUM(X509_cmp(read.list[i], cert), 0);
		CHECK_NUM(ders[i].len, der.len);
		CHECK_BYTES(ders[i].data, der.data, der.len);
	}
	if (cause == NULL)
		CHECK_NUM(in.skipped.n, 0);
	else
		check_has(pem_skipped_text(&in, arena), cause);
}

static void check_key(struct span bytes, const char *cause)
{
	OWN(EVP_PKEY) read = NULL;
	struct err err = { 0 };

	CHECK_CODE(key_parse_pem(bytes, "f", &read, &err), cause == NULL ? CODE_OK : CODE_INVALID_ARGUMENT);
	if (cause == NULL)
		CHECK_NUM(EVP_PKEY_eq(read, key), 1);
	else
		check_has(err.text, cause);
}

/* A block gets `prefix`, and then each `from` in it becomes `to`. */
static const struct edit {
	const char *name, *prefix, *from, *to, *cause;
} edits[] = {
	{ "indented", "    ", "\n", "\n    " },
	{ "tabs", "\t", "\n", "\n\t" },
	{ "quoted in a mail", "> ", "\n", "\n> " },
	{ "quoted twice", ">> ", "\n", "\r\n> > " },
	{ "non-breaking spaces", NBSP, "\n", "\n" NBSP },
	{ "a long dash in BEGIN", "", "-----BEGIN", DASH "---BEGIN", "the END line has no BEGIN line" },
	{ "long dashes", "", "-----", DASH "\xe2\x80\x93", "their five hyphens were changed" },
	{ "four dashes", "", "-----", "----", "their five hyphens were changed" },
	{ "lowercase", "", "-----BEGIN", "-----begin" },
	{ "CRLF", "", "\n", "\r\n" },
	{ "CR", "", "\n", "\r" },
	{ "blank lines", "", "\n", "\n\n" },
	{ "literal \\n", "\"", "\n", "\\n" },
	{ "an assignment", "ca=\"", "\n", "\n", "other text precedes -----BEGIN" },
	{ "literal \\r\\n, escaped twice", "", "\n", "\\\\r\\\\n" },
	{ "one line with spaces", "", "\n", " " },
	{ "one line", "", "\n", "" },
	{ "zero-width spaces", "", "\n", "\xe2\x80\x8b\n" },
	{ "a byte-order mark", "\xef\xbb\xbf", "\n", "\r\n" },
	{ "a wrapped BEGIN line", "", "BEGIN ", "BEGIN\n", "the END line has no BEGIN line" },
	{ "escaped by OpenPGP", "- ", "-----END", "- -----END", "other text precedes -----BEGIN" },
	{ "text before it", "--- Begin forwarded message ---\nsubject=CN = x\nBag Attributes\n", "\n", " \n" },
	{ "commented out", "# ", "\n-", "\n# -", "the block is commented out" },
	{ "a name with a hyphen", "issuer=CN = BACK-END CERTIFICATE CA\n", "\n", "\n" },
	{ "a title with a dash", "Root " DASH "End Entity Certificate\n", "\n", "\n" },
	{ "a heading", "--- Begin partner certificate ---\n", "\n", "\n" },
	{ "a string in a comment", "# ca=\"\\n", "\n-----END", "\\n-----END", "the block is commented out" },
	{ "an HTML comment", "<!-- ", "\n", "\n", "other text precedes -----BEGIN" },
	{ "a C comment", "/* ", "\n", "\n", "other text precedes -----BEGIN" },
	{ "disabled with a word", "DISABLED ", "\n", "\n", "other text precedes -----BEGIN" },
	{ "disabled with a letter", "x", "\n", "\n", "other text precedes -----BEGIN" },
	{ "removed in a diff", "-", "\nM", "\n-M", "other text precedes -----BEGIN" },
	{ "no BEGIN line", "", "-----BEGIN", "", "the END line has no BEGIN line" },
	{ "no END line", "", "-----END", "", "the block has no END line" },
	{ "no markers", "", "-----", "", "base64 data lacks its BEGIN and END lines" },
	{ "HTML line ends", "", "\nMI", "<br>\nMI", "'<' is not a base64 character" },
	{ "an ellipsis", "", "\nMI", "\nMI\xe2\x80\xa6", "U+2026 is an ellipsis" },
	{ "a lost character", "", "\nMI", "\nM", "the block's base64 lacks characters" },
	{ "a wrong END line", "", "END ", "END X", "and ends as X" },
};

TEST(edited_blocks_are_read_or_reported)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *middle, *private;

	make_chain();
	middle = pem_of(certs[1], arena);
	private = (const char *)WRITTEN(PEM_write_bio_PrivateKey(b, key, NULL, NULL, 0, NULL, NULL)).data;
	for (size_t i = 0; i < COUNT(edits); i++) {
		const struct edit *e = &edits[i];
		const char *cert = arena_printf(arena, "%s%s", e->prefix, replace(middle, e->from, e->to, arena));

		print_message("%s\n", e->name);
		check_certs(around_middle(cert, arena), e->cause);
		check_key(span_of(arena_printf(arena, "%s%s", e->prefix, replace(private, e->from, e->to, arena))),
			  e->cause);
	}
}

TEST(other_labels_are_certificates_unless_they_are_distrusted)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN(X509) copy = NULL;

	make_chain();
	copy = X509_dup(certs[1]);
	check_certs(around_middle(replace(pem_of(copy, arena), "CERT", "X509 CERT", arena), arena), NULL);
	X509_add1_trust_object(copy, OBJ_nid2obj(NID_email_protect));
	check_certs(around_middle((const char *)WRITTEN(PEM_write_bio_X509_AUX(b, copy)).data, arena), "exclude TLS");
	X509_add1_trust_object(copy, OBJ_nid2obj(NID_server_auth));
	check_certs(around_middle((const char *)WRITTEN(PEM_write_bio_X509_AUX(b, copy)).data, arena), NULL);
	X509_add1_reject_object(copy, OBJ_nid2obj(NID_anyExtendedKeyUsage));
	check_certs(around_middle((const char *)WRITTEN(PEM_write_bio_X509_AUX(b, copy)).data, arena), "exclude TLS");
}

TEST(a_comment_disables_all_blocks_in_its_line)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *line;

	make_chain();
	line = replace(pem_of(certs[1], arena), "\n", "\\n", arena);
	check_certs(around_middle(arena_printf(arena, "# %s%s\n", line, line), arena), "the block is commented out");
}

static void append_utf16(struct buf *out, const char *ascii)
{
	for (; *ascii != '\0'; ascii++)
		buf_append(out, (char[]){ *ascii, 0 }, 2);
}

TEST(certificates_in_other_encodings)
{
	OWN_STRUCT(arena) arena = arena_new();
	PKCS7 *p7 = PKCS7_new();
	OWN_BUF mixed = { 0 };
	struct span der, pem, p7_pem;

	make_chain();
	der = WRITTEN(i2d_X509_bio(b, certs[0]) && i2d_X509_bio(b, certs[1]) && i2d_X509_bio(b, certs[2]));
	pem = around_middle(pem_of(certs[1], arena), arena);
	check_certs(span_of(replace((const char *)pem.data, "-----\n-----", "----------", arena)), NULL);
	check_certs(span_of(replace((const char *)pem.data, "CERTIFICATE", "certificate", arena)), NULL);
	check_certs(der, NULL);
	check_certs(base64_of(der, arena), NULL);
	check_certs(base64_of(pem, arena), NULL);
	CHECK(PKCS7_set_type(p7, NID_pkcs7_signed) && PKCS7_content_new(p7, NID_pkcs7_data));
	for (size_t i = 3; i-- > 0;)
		PKCS7_add_certificate(p7, certs[i]);
	p7_pem = WRITTEN(PEM_write_bio_PKCS7(b, p7));
	check_certs(WRITTEN(i2d_PKCS7_bio(b, p7)), NULL);
	check_certs(p7_pem, NULL);
	check_certs(span_of(replace((const char *)p7_pem.data, "PKCS7", "CERTIFICATE", arena)), NULL);
	CHECK(PKCS7_add_signature(p7, certs[0], key, EVP_sha256()) != NULL);
	check_certs(around_middle((const char *)WRITTEN(PEM_write_bio_PKCS7(b, p7)).data, arena), "a signed message");
	PKCS7_free(p7);

	check_certs(around_middle((const char *)base64_of(span_of(pem_of(certs[1], arena)), arena).data, arena),
		    "base64-encoded once more");
	check_certs(span_of(arena_printf(arena, "%s-----BEGIN CERT", (const char *)around_middle("", arena).data)),
		    "it may be truncated");
	check_certs(WRITTEN(PEM_write_bio_X509(b, certs[0]) && i2d_X509_bio(b, certs[1]) && BIO_puts(b, "\n") &&
			    PEM_write_bio_X509(b, certs[2])),
		    "binary data or mixed encodings");
	buf_printf(&mixed, "%s\xff\xfe", (const char *)around_middle("", arena).data);
	append_utf16(&mixed, pem_of(certs[1], arena)); /* as PowerShell's >> does */
	check_certs(buf_span(&mixed), "NUL bytes");
	mixed.len = 0;
	buf_puts(&mixed, "\xff\xfe");
	append_utf16(&mixed, (const char *)pem.data);
	check_certs(buf_span(&mixed), NULL);
	mixed.len = 2;
	append_utf16(&mixed, (const char *)around_middle("", arena).data);
	buf_puts(&mixed, pem_of(certs[1], arena));
	buf_append(&mixed, "\n", mixed.len % 2);
	check_certs(buf_span(&mixed), "mixed encodings");
}

TEST(keys_in_other_encodings)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span pem, sec1;

	make_chain();
	pem = WRITTEN(PEM_write_bio_Parameters(b, key) && PEM_write_bio_X509(b, certs[0]) &&
		      PEM_write_bio_PrivateKey_traditional(b, key, NULL, NULL, 0, NULL, NULL));
	sec1 = WRITTEN(i2d_PrivateKey_bio(b, key));
	check_key(pem, NULL);
	check_key(base64_of(pem, arena), NULL);
	check_key(sec1, NULL);
	check_key(WRITTEN(i2d_PKCS8PrivateKey_bio(b, key, NULL, NULL, 0, NULL, NULL)), NULL);
}

TEST(a_wrong_format_is_named)
{
	OWN_STRUCT(arena) arena = arena_new();
	const EVP_CIPHER *aes = EVP_aes_128_cbc();
	PKCS12 *p12 = (make_chain(), PKCS12_create("pass", "", key, certs[0], NULL, 0, 0, 1, 1, 0));
	const struct {
		struct span bytes;
		const char *as_cert, *as_key; /* NULL: the same */
	} rows[] = {
		{ span_of(""), "f is empty" },
		{ span_of("<html>\n"), "f is an HTML page" },
		{ span_of("{\"keys\":[]}"), "f is JSON, not PEM" },
		{ span_of("apiVersion: v1\n"), "f is a Kubernetes manifest" },
		{ span_of("ssh-ed25519 AAAA"), "f is an OpenSSH public key" },
		{ base64_of(base64_of(span_of(pem_of(certs[0], arena)), arena), arena), "base64-encoded once more" },
		{ span_of("hello\n"), "f has no -----BEGIN line" },
		{ WRITTEN(i2d_PKCS12_bio(b, p12)), "f, line 1: found a PKCS #12 archive" },
		{ WRITTEN(PEM_write_bio_PUBKEY(b, key)), "f, line 1: found only a public key" },
		{ { cert_der(certs[0], arena).data, 99 }, "the DER data is damaged or truncated" },
		{ span_of("\n-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\n-----END OPENSSH PRIVATE KEY-----\n"),
		  "f, line 2: found an OpenSSH private key" },
		{ span_of("-----BEGIN CERTIFICATE REQUEST-----\nAAAA\n-----END CERTIFICATE REQUEST-----\n"),
		  "found a certificate signing request" },
		{ WRITTEN(i2d_PKCS8PrivateKey_bio(b, key, aes, "pass", 4, NULL, NULL)), "found a private key",
		  "is encrypted" },
		{ WRITTEN(PEM_write_bio_PrivateKey_traditional(b, key, aes, (const uint8_t *)"pass", 4, NULL, NULL)),
		  "f, line 1: found a private key, not a certificate", "is encrypted" },
	};

	PKCS12_free(p12);
	for (size_t i = 0; i < COUNT(rows); i++) {
		OWN_CERTS read = { 0 };
		struct err err = { 0 };

		CHECK_CODE(certs_read(rows[i].bytes, "f", &read, &err), CODE_INVALID_ARGUMENT);
		check_has(err.text, rows[i].as_cert);
		check_key(rows[i].bytes, rows[i].as_key != NULL ? rows[i].as_key : rows[i].as_cert);
	}
	check_key(span_of(pem_of(certs[0], arena)), "f, line 1: found a certificate, not a private key");
}
