/* SPDX-License-Identifier: Apache-2.0 */
/* A key that signs here holds an EVP_PKEY_CTX that was initialised once; each signature is made by a duplicate of it. That
 * spares the look-up of the algorithm by name (2 us of 16), and leaves the original untouched, so threads need no lock. */
#include "ca/key.h"

#include "base/arena.h"
#include "base/log.h"
#include "base/loop.h"
#include "base/reason.h"
#include "base/task.h"
#include "base/text_file.h"
#include "ca/der.h"
#include "ca/pem_file.h"
#include "ca/pubkey.h"

#include <openssl/crypto.h>
#include <openssl/ec.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>

#include <assert.h>
#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

OWNABLE(EVP_PKEY_CTX, EVP_PKEY_CTX_free)
OWNABLE(EVP_MD_CTX, EVP_MD_CTX_free)
OWNABLE(BIGNUM, BN_clear_free)
OWNABLE(PKCS8_PRIV_KEY_INFO, PKCS8_PRIV_KEY_INFO_free)

/* --- pairs --- */

static const char *const type_names[] = {
	[KEY_EC_P256] = "ec-p256",
	[KEY_EC_P384] = "ec-p384",
	[KEY_RSA_2048] = "rsa-2048",
	[KEY_RSA_4096] = "rsa-4096",
};

enum code key_type_parse(const char *text, enum key_type *out, struct err *err)
{
	for (size_t i = 0; i < sizeof type_names / sizeof *type_names; i++) {
		if (strcasecmp(text, type_names[i]) == 0) {
			*out = (enum key_type)i;
			return CODE_OK;
		}
	}
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "key type \"%s\" is unknown; must be one of [rsa-2048, rsa-4096, ec-p256, ec-p384]", text);
}

const char *key_type_name(enum key_type type)
{
	return type_names[type];
}

enum code key_type_of(EVP_PKEY *key, enum key_type *out, struct err *err)
{
	char group[64] = "";

	switch (EVP_PKEY_get_base_id(key)) {
	case EVP_PKEY_RSA:
		switch (EVP_PKEY_get_bits(key)) {
		case 2048:
			*out = KEY_RSA_2048;
			return CODE_OK;
		case 4096:
			*out = KEY_RSA_4096;
			return CODE_OK;
		}
		return err_set(err, CODE_INVALID_ARGUMENT, "no RSA key type for key bit length: %d",
			       EVP_PKEY_get_bits(key));
	case EVP_PKEY_EC:
		EVP_PKEY_get_group_name(key, group, sizeof group, NULL);
		if (strcmp(group, "prime256v1") == 0)
			*out = KEY_EC_P256;
		else if (strcmp(group, "secp384r1") == 0)
			*out = KEY_EC_P384;
		else
			return err_set(err, CODE_INVALID_ARGUMENT, "no EC key type for EC curve: %s", group);
		return CODE_OK;
	}
	return err_set(err, CODE_INVALID_ARGUMENT, "unexpected private key type %s",
		       EVP_PKEY_get0_type_name(key) == NULL ? "(unknown)" : EVP_PKEY_get0_type_name(key));
}

/* OpenSSL calls this for every candidate prime, and gives up when it returns 0. */
static int on_progress(EVP_PKEY_CTX *ctx)
{
	key_cancelled_fn **cancelled = EVP_PKEY_CTX_get_app_data(ctx);

	return *cancelled == NULL || !(*cancelled)();
}

static EVP_PKEY *generate_rsa(int bits, key_cancelled_fn *cancelled)
{
	OWN(EVP_PKEY_CTX) ctx = EVP_PKEY_CTX_new_from_name(NULL, "RSA", NULL);
	OWN(EVP_PKEY) key = NULL;

	assert(loop_self() == NULL); /* this takes seconds: a task calls new_pair instead */
	if (ctx == NULL || EVP_PKEY_keygen_init(ctx) <= 0 || EVP_PKEY_CTX_set_rsa_keygen_bits(ctx, bits) <= 0)
		return NULL;
	EVP_PKEY_CTX_set_app_data(ctx, &cancelled);
	EVP_PKEY_CTX_set_cb(ctx, on_progress);
	/* A key whose primality tests may have been interrupted is never returned. */
	return EVP_PKEY_generate(ctx, &key) > 0 && on_progress(ctx) ? TAKE(key) : NULL;
}

enum code key_generate(enum key_type type, EVP_PKEY **out, struct err *err)
{
	return key_generate_cancellable(type, NULL, out, err);
}

enum code key_generate_cancellable(enum key_type type, key_cancelled_fn *cancelled, EVP_PKEY **out, struct err *err)
{
	EVP_PKEY *key = NULL;

	switch (type) {
	case KEY_EC_P256:
		key = EVP_EC_gen("P-256");
		break;
	case KEY_EC_P384:
		key = EVP_EC_gen("P-384");
		break;
	case KEY_RSA_2048:
		key = generate_rsa(2048, cancelled);
		break;
	case KEY_RSA_4096:
		key = generate_rsa(4096, cancelled);
		break;
	}
	if (key == NULL)
		return err_crypto(err, CODE_INTERNAL, "failed to generate a key of type %s", key_type_name(type));
	*out = key;
	return CODE_OK;
}

/* P-256 keys are encoded here (RFC 5480, RFC 5915), because OpenSSL 3.0 takes ten times as long to find its encoder as
 * to generate the key. */
enum { P256_SCALAR = 32, P256_POINT = 65 };
#define P256_ALGORITHM "\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07"
#define BYTES(literal) literal, sizeof(literal) - 1

static bool p256_point(EVP_PKEY *key, uint8_t point[P256_POINT])
{
	enum key_type type;
	size_t len = 0;

	return key_type_of(key, &type, NULL) == CODE_OK && type == KEY_EC_P256 &&
	       EVP_PKEY_get_octet_string_param(key, OSSL_PKEY_PARAM_PUB_KEY, point, P256_POINT, &len) == 1 &&
	       len == P256_POINT;
}

enum code key_public_der(EVP_PKEY *key, struct buf *out, struct err *err)
{
	uint8_t point[P256_POINT], *der = NULL;
	int len;

	if (p256_point(key, point)) {
		buf_append(out, BYTES("\x30\x59" P256_ALGORITHM "\x03\x42\x00"));
		buf_append(out, point, sizeof point);
		return CODE_OK;
	}
	len = i2d_PUBKEY(key, &der);
	if (len <= 0)
		return err_crypto(err, CODE_INTERNAL, "cannot encode the public key");
	buf_append(out, der, (size_t)len);
	OPENSSL_free(der);
	return CODE_OK;
}

enum code key_private_der(EVP_PKEY *key, struct buf *out, struct err *err)
{
	OWN(PKCS8_PRIV_KEY_INFO) info = NULL;
	OWN(BIGNUM) scalar = NULL;
	uint8_t point[P256_POINT], *der = NULL;
	int len;

	if (p256_point(key, point) && EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_PRIV_KEY, &scalar) == 1 &&
	    BN_num_bytes(scalar) <= P256_SCALAR) {
		buf_reserve(out, 3 + 0x87); /* the whole key, so that no reallocation leaves a part in freed memory */
		buf_append(out,
			   BYTES("\x30\x81\x87\x02\x01\x00" P256_ALGORITHM "\x04\x6d\x30\x6b\x02\x01\x01\x04\x20"));
		out->len += (size_t)BN_bn2binpad(scalar, out->data + out->len, P256_SCALAR);
		buf_append(out, BYTES("\xa1\x44\x03\x42\x00"));
		buf_append(out, point, sizeof point);
		return CODE_OK;
	}
	info = EVP_PKEY2PKCS8(key);
	len = info == NULL ? 0 : i2d_PKCS8_PRIV_KEY_INFO(info, &der);
	if (len <= 0)
		return err_crypto(err, CODE_INTERNAL, "cannot encode the private key");
	buf_append(out, der, (size_t)len);
	OPENSSL_clear_free(der, (size_t)len);
	return CODE_OK;
}

static enum code parse_key_block(const struct pem_file *file, const struct pem_block *block, EVP_PKEY **out,
				 struct err *err)
{
	const uint8_t *at = block->der.data;

	if (block->encrypted || strcmp(block->type, PEM_STRING_PKCS8) == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the private key in \"%s\" is encrypted; provide the key without a passphrase",
			       file->name);
	if (strstr(block->type, "OPENSSH") != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "no PEM private key found in \"%s\" (%s)", file->name,
			       pem_file_describe(file, block));
	*out = d2i_AutoPrivateKey(NULL, &at, (long)block->der.len);
	ERR_clear_error();
	if (*out == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "no PEM private key found in \"%s\" (line %zu: the %s is damaged or of an unknown type)",
			       file->name, block->line, block->type);
	return CODE_OK;
}

static enum code read_first_key(struct span pem, const char *name, bool warns, EVP_PKEY **out, struct err *err)
{
	OWN_PEM_FILE file = { 0 };
	const struct pem_block *first = NULL, *second = NULL;

	*out = NULL;
	TRY(pem_file_parse(pem, name, &file, err));
	for (size_t i = file.n; i-- > 0;)
		if (pem_is_private_key(&file.blocks[i])) {
			second = first;
			first = &file.blocks[i];
		}
	if (first == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "no PEM private key found in \"%s\" (%s)", name,
			       pem_file_explain(&file));
	TRY(parse_key_block(&file, first, out, err));
	if (warns && second != NULL)
		log_warn("A key file has several private keys; using only the first", KV("path", name),
			 KV_NUM("line", second->line));
	if (warns && file.skipped.damaged)
		log_warn("Skipped damaged PEM blocks in a key file", KV("path", name),
			 KV_NUM("line", file.skipped.line), KV("error", file.skipped.cause));
	return CODE_OK;
}

enum code key_parse_pem(struct span pem, const char *name, EVP_PKEY **out, struct err *err)
{
	return read_first_key(pem, name, false, out, err);
}

enum code key_load_pem(const char *path, EVP_PKEY **out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err why = { 0 };
	struct span pem;
	enum code rc;

	if (text_file_read_secret(path, TEXT_FILE_MAX, arena, &pem, &why) != CODE_OK)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s", why.text);
	rc = read_first_key(pem, path, true, out, err);
	OPENSSL_cleanse((void *)pem.data, pem.len);
	return rc;
}

enum code key_subject_key_id(EVP_PKEY *key, uint8_t out[20], struct err *err)
{
	OWN_BUF der = { 0 };
	struct span bits;
	uint8_t digest[EVP_MAX_MD_SIZE];

	TRY(key_public_der(key, &der, err));
	bits = pubkey_bits_of((struct span){ der.data, der.len });
	digest_of(DIGEST_SHA1, bits.data, bits.len, digest);
	memcpy(out, digest, 20);
	return CODE_OK;
}

/* --- keys that sign --- */

static const uint8_t ecdsa_sha256[] = { 0x30, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x02 };
static const uint8_t ecdsa_sha384[] = { 0x30, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x03 };
static const uint8_t ecdsa_sha512[] = { 0x30, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x04 };
static const uint8_t rsa_sha256[] = { 0x30, 0x0d, 0x06, 0x09, 0x2a, 0x86, 0x48, 0x86,
				      0xf7, 0x0d, 0x01, 0x01, 0x0b, 0x05, 0x00 };
static const uint8_t ed25519[] = { 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70 };

#define SPAN_OF(octets)                                                                                                \
	{                                                                                                              \
		(octets), sizeof(octets)                                                                               \
	}

static const struct kind {
	const char *group; /* of an elliptic curve; NULL: RSA or Ed25519 */
	struct span algorithm;
	const char *jws; /* NULL: not for JWT-SVIDs */
	enum digest digest;
	size_t half; /* octets of r and of s */
} kinds[] = {
	{ "prime256v1", SPAN_OF(ecdsa_sha256), "ES256", DIGEST_SHA256, 32 },
	{ "secp384r1", SPAN_OF(ecdsa_sha384), "ES384", DIGEST_SHA384, 48 },
	{ "secp521r1", SPAN_OF(ecdsa_sha512), NULL, DIGEST_SHA512, 66 },
	{ "secp224r1", SPAN_OF(ecdsa_sha256), NULL, DIGEST_SHA256, 28 },
};
static const struct kind rsa = { NULL, SPAN_OF(rsa_sha256), "RS256", DIGEST_SHA256, 0 };
static const struct kind edwards = { NULL, SPAN_OF(ed25519), NULL, DIGEST_SHA512, 0 };

struct key {
	atomic_int references;
	const struct kind *kind;
	EVP_PKEY *pkey;    /* the pair, or the public half */
	EVP_PKEY_CTX *ctx; /* initialised for signing; NULL: Ed25519, which hashes by itself, or held elsewhere */
	struct key_holder holder; /* empty: the private half is here */
};

static const struct kind *kind_of(EVP_PKEY *key)
{
	char group[64] = "";

	if (EVP_PKEY_get_base_id(key) == EVP_PKEY_RSA)
		return EVP_PKEY_get_bits(key) <= SIGNATURE_MAX * 8 ? &rsa : NULL;
	if (EVP_PKEY_get_base_id(key) == EVP_PKEY_ED25519)
		return &edwards;
	if (EVP_PKEY_get_base_id(key) == EVP_PKEY_EC && EVP_PKEY_get_group_name(key, group, sizeof group, NULL) == 1)
		for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++)
			if (strcmp(group, kinds[i].group) == 0)
				return &kinds[i];
	return NULL;
}

static struct key *make(EVP_PKEY *pkey, const struct kind *kind)
{
	struct key *key = xcalloc(1, sizeof *key);

	atomic_init(&key->references, 1);
	key->kind = kind;
	key->pkey = pkey;
	EVP_PKEY_up_ref(pkey);
	return key;
}

static bool set_padding(EVP_PKEY_CTX *ctx, const struct kind *kind)
{
	return kind != &rsa || (EVP_PKEY_CTX_set_rsa_padding(ctx, RSA_PKCS1_PADDING) > 0 &&
				EVP_PKEY_CTX_set_signature_md(ctx, digest_md(kind->digest)) > 0);
}

enum code key_of_pair(EVP_PKEY *pair, struct key **out, struct err *err)
{
	const struct kind *kind = kind_of(pair);
	OWN(EVP_PKEY_CTX) ctx = NULL;

	if (kind == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "cannot sign with this key type");
	if (kind != &edwards) {
		ctx = EVP_PKEY_CTX_new(pair, NULL);
		if (ctx == NULL || EVP_PKEY_sign_init(ctx) <= 0 || !set_padding(ctx, kind))
			return err_crypto(err, CODE_INTERNAL, "cannot sign with this key");
	}
	*out = make(pair, kind);
	(*out)->ctx = TAKE(ctx);
	return CODE_OK;
}

enum code key_held_elsewhere(EVP_PKEY *public_key, const struct key_holder *holder, struct key **out, struct err *err)
{
	enum key_type type;

	TRY(key_type_of(public_key, &type, err));
	*out = make(public_key, kind_of(public_key));
	(*out)->holder = *holder;
	return CODE_OK;
}

struct key *key_ref(const struct key *key)
{
	struct key *same = (struct key *)key;

	atomic_fetch_add_explicit(&same->references, 1, memory_order_relaxed);
	return same;
}

void key_unref(struct key *key)
{
	if (key == NULL || atomic_fetch_sub_explicit(&key->references, 1, memory_order_acq_rel) != 1)
		return;
	if (key->holder.release != NULL)
		key->holder.release(key->holder.ctx);
	EVP_PKEY_CTX_free(key->ctx);
	EVP_PKEY_free(key->pkey); /* OpenSSL wipes what it frees of a key */
	free(key);
}

bool key_waits(const struct key *key)
{
	return key->holder.sign != NULL || key_is_in_key_process(key);
}

bool key_is_in_key_process(const struct key *key)
{
	return key->holder.sign_many != NULL;
}

enum code key_check(const struct key *key, struct err *err)
{
	return key->holder.check == NULL ? CODE_OK : key->holder.check(key->holder.ctx, err);
}

EVP_PKEY *key_public(const struct key *key)
{
	return key->pkey;
}

EVP_PKEY *key_pair(const struct key *key)
{
	return key_waits(key) ? NULL : key->pkey;
}

struct span key_algorithm(const struct key *key)
{
	return key->kind->algorithm;
}

const char *key_jws_algorithm(const struct key *key)
{
	return key->kind->jws;
}

static enum code sign_whole(const struct key *key, struct span data, uint8_t *out, size_t *out_len, struct err *err)
{
	OWN(EVP_MD_CTX) ctx = EVP_MD_CTX_new();
	size_t len = SIGNATURE_MAX;

	if (ctx == NULL || EVP_DigestSignInit(ctx, NULL, NULL, NULL, key->pkey) != 1 ||
	    EVP_DigestSign(ctx, out, &len, data.data, data.len) != 1)
		return err_crypto(err, CODE_INTERNAL, "signing failed");
	*out_len = len;
	return CODE_OK;
}

static bool has_signed(const struct key *key, struct span hashed, struct span signature)
{
	OWN(EVP_PKEY_CTX) ctx = EVP_PKEY_CTX_new(key->pkey, NULL);

	return ctx != NULL && EVP_PKEY_verify_init(ctx) > 0 && set_padding(ctx, key->kind) &&
	       EVP_PKEY_verify(ctx, signature.data, signature.len, hashed.data, hashed.len) == 1;
}

/* A cloud's refusal arrives with any code. It says nothing about the request, which another member may sign. */
static enum code holder_failed(enum code rc, struct err *err)
{
	if (rc == CODE_UNAVAILABLE || rc == CODE_CANCELLED)
		return rc;
	if (rc != CODE_DEADLINE_EXCEEDED)
		rc = CODE_UNAVAILABLE;
	if (err != NULL)
		err->code = rc;
	err_reason(err, REASON_KEY_STORE);
	return rc;
}

/* What comes from elsewhere is checked: nobody would take a certificate with another key's signature. */
static enum code ask_holder(const struct key *key, struct span hashed, uint8_t *out, size_t *out_len, struct err *err)
{
	size_t len = 0;
	enum code rc;

	assert(task_self() != NULL);
	rc = key->holder.sign(key->holder.ctx, key->kind->digest, hashed, out, &len, err);
	if (rc == CODE_OK && !has_signed(key, hashed, (struct span){ out, len }))
		rc = err_crypto(err, CODE_INTERNAL, "the KeyManager returned a signature that does not match the key");
	if (rc != CODE_OK)
		return holder_failed(rc, err);
	*out_len = len;
	return CODE_OK;
}

static enum code sign_with(EVP_PKEY_CTX *ctx, const struct key *key, struct span digest, uint8_t *out, size_t *out_len,
			   struct err *err)
{
	size_t len = SIGNATURE_MAX;

	if (ctx == NULL || digest.len != (size_t)EVP_MD_get_size(digest_md(key->kind->digest)) ||
	    EVP_PKEY_sign(ctx, out, &len, digest.data, digest.len) <= 0)
		return err_crypto(err, CODE_INTERNAL, "signing failed");
	*out_len = len;
	return CODE_OK;
}

enum code key_sign_digest(const struct key *key, struct span digest, uint8_t *out, size_t *out_len, struct err *err)
{
	return sign_with(key->ctx, key, digest, out, out_len, err);
}

bool key_signs_batches(const struct key *key)
{
	return key_is_in_key_process(key) &&
	       key->kind == &kinds[0]; /* the other types are 30 times slower than P-256 */
}

enum code key_sign_many(const struct key *key, const struct span *data, size_t n, struct buf *storage, struct span *out,
			struct err *err)
{
	OWN_BUF digests = { 0 };

	buf_reserve(&digests, n * EVP_MAX_MD_SIZE);
	for (size_t i = 0; i < n; i++)
		digests.len += digest_of(key->kind->digest, data[i].data, data[i].len, digests.data + digests.len);
	TRY(key->holder.sign_many(key->holder.ctx, buf_span(&digests), n, storage, out, err));
	for (size_t i = 0; i < n; i++)
		if (out[i].len == 0 || out[i].len > SIGNATURE_MAX)
			return err_set(err, CODE_INTERNAL, "signing failed: the signature is malformed");
	return CODE_OK;
}

enum code key_sign(const struct key *key, struct span data, uint8_t *out, size_t *out_len, struct err *err)
{
	uint8_t bytes[EVP_MAX_MD_SIZE];
	struct span digest = { bytes }, signature;
	OWN(EVP_PKEY_CTX) ctx = NULL;
	OWN_BUF storage = { 0 };

	if (key->kind == &edwards)
		return sign_whole(key, data, out, out_len, err);
	if (key_is_in_key_process(key)) {
		TRY(key_sign_many(key, &data, 1, &storage, &signature, err));
		memcpy(out, signature.data, signature.len);
		*out_len = signature.len;
		return CODE_OK;
	}
	digest.len = digest_of(key->kind->digest, data.data, data.len, bytes);
	if (key_waits(key))
		return ask_holder(key, digest, out, out_len, err);
	ctx = EVP_PKEY_CTX_dup(key->ctx);
	return sign_with(ctx, key, digest, out, out_len, err);
}

/* An INTEGER below 2^(8 * half), right-aligned into `out`. */
static bool put_half(struct span *in, uint8_t *out, size_t half)
{
	struct der_item item;

	if (der_expect(in, DER_INTEGER, "", &item, NULL) != CODE_OK)
		return false;
	while (item.content.len > half && item.content.data[0] == 0) {
		item.content.data++;
		item.content.len--;
	}
	if (item.content.len > half)
		return false;
	memset(out, 0, half - item.content.len);
	memcpy(out + half - item.content.len, item.content.data, item.content.len);
	return true;
}

enum code key_sign_jws(const struct key *key, struct span data, uint8_t *out, size_t *out_len, struct err *err)
{
	uint8_t der[SIGNATURE_MAX];
	size_t half = key->kind->half;
	struct span in = { der, 0 };
	struct der_item sequence;

	if (half == 0)
		return key_sign(key, data, out, out_len, err);
	TRY(key_sign(key, data, der, &in.len, err));
	if (der_expect(&in, DER_SEQUENCE, "", &sequence, NULL) != CODE_OK || !put_half(&sequence.content, out, half) ||
	    !put_half(&sequence.content, out + half, half))
		return err_set(err, CODE_INTERNAL, "signing failed: the signature is malformed");
	*out_len = 2 * half;
	return CODE_OK;
}
