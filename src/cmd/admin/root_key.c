/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/root_key.h"

#include "base/secret.h"
#include "base/text_file.h"
#include "ca/pem_file.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/pkcs12.h>

#include <string.h>

enum {
	PASSPHRASE_MAX = 1023,      /* the openssl command ignores the rest of a longer line */
	PBKDF2_ITERATIONS = 600000, /* OpenSSL's default of 2,048 hardly slows down guessing */
	SALT_LEN = 16,
	KEY_TEXT_MAX = 16384, /* reserved at once, so that no reallocation leaves a copy of the key */
};

OWNABLE(BIO, BIO_free)
OWNABLE(X509_SIG, X509_SIG_free)
OWNABLE(PKCS8_PRIV_KEY_INFO, PKCS8_PRIV_KEY_INFO_free)

static enum code read_secret(const char *path, struct buf *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span text;

	TRY(text_file_read_secret(path, TEXT_FILE_MAX, arena, &text, err));
	buf_reserve(out, text.len + 1);
	buf_append(out, text.data, text.len);
	OPENSSL_cleanse((void *)text.data, text.len);
	return CODE_OK;
}

enum code root_key_read_passphrase(const char *path, struct buf *out, struct err *err)
{
	OWN_SECRET text = { 0 };
	size_t len = 0;

	if (read_secret(path, &text, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot read the passphrase");
	for (; len < text.len && text.data[len] != '\n' && text.data[len] != '\r'; len++)
		if (text.data[len] < ' ' && text.data[len] != '\t')
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "the passphrase in \"%s\" contains a control character; use a line of text",
				       path);
	if (len == 0 || len > PASSPHRASE_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the first line of \"%s\" must be a passphrase of 1 to %d bytes, but has %zu", path,
			       PASSPHRASE_MAX, len);
	buf_append(out, text.data, len);
	return CODE_OK;
}

static enum code encode_encrypted(EVP_PKEY *key, struct span passphrase, struct buf *out, struct err *err)
{
	OWN(PKCS8_PRIV_KEY_INFO) info = EVP_PKEY2PKCS8(key);
	OWN(X509_SIG) encrypted = NULL;
	uint8_t *der = NULL;
	int len;

	if (info != NULL)
		encrypted = PKCS8_encrypt(-1, EVP_aes_256_cbc(), (const char *)passphrase.data, (int)passphrase.len,
					  NULL, SALT_LEN, PBKDF2_ITERATIONS, info);
	len = encrypted == NULL ? 0 : i2d_X509_SIG(encrypted, &der);
	if (len <= 0)
		return err_crypto(err, CODE_INTERNAL, "cannot encrypt the private key");
	pem_write(out, PEM_STRING_PKCS8, (struct span){ der, (size_t)len });
	OPENSSL_free(der);
	return CODE_OK;
}

enum code root_key_encode(EVP_PKEY *key, struct span passphrase, struct buf *out, struct err *err)
{
	OWN_SECRET der = { 0 };

	if (passphrase.len > 0)
		return encode_encrypted(key, passphrase, out, err);
	TRY(key_private_der(key, &der, err));
	buf_reserve(out, KEY_TEXT_MAX);
	pem_write(out, PEM_STRING_PKCS8INF, buf_span(&der));
	return CODE_OK;
}

static EVP_PKEY *decrypt_pkcs8(struct span der, struct span passphrase)
{
	OWN(X509_SIG) encrypted = d2i_X509_SIG(NULL, &der.data, (long)der.len);
	OWN(PKCS8_PRIV_KEY_INFO) info = NULL;

	if (encrypted != NULL)
		info = PKCS8_decrypt(encrypted, (const char *)passphrase.data, (int)passphrase.len);
	return info == NULL ? NULL : EVP_PKCS82PKEY(info);
}

/* A key with the headers Proc-Type and DEK-Info, as `openssl ec -aes256` writes it. */
static EVP_PKEY *decrypt_traditional(struct span text, struct span passphrase)
{
	OWN(BIO) in = BIO_new_mem_buf(text.data, (int)text.len);
	OWN_SECRET terminated = { 0 };

	buf_reserve(&terminated, passphrase.len + 1);
	buf_append(&terminated, passphrase.data, passphrase.len);
	return in == NULL ? NULL : PEM_read_bio_PrivateKey(in, NULL, NULL, (void *)buf_text(&terminated));
}

enum code root_key_load(const char *path, struct span passphrase, EVP_PKEY **out, struct err *err)
{
	const struct pem_block *block = NULL;
	OWN_PEM_FILE file = { 0 };
	OWN_SECRET text = { 0 };

	TRY(read_secret(path, &text, err));
	TRY(pem_file_parse(buf_span(&text), path, &file, err));
	for (size_t i = 0; i < file.n && block == NULL; i++)
		if (pem_is_private_key(&file.blocks[i]))
			block = &file.blocks[i];
	if (block == NULL || (!block->encrypted && strcmp(block->type, PEM_STRING_PKCS8) != 0))
		return key_parse_pem(buf_span(&text), path, out, err);
	if (passphrase.len == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the private key in \"%s\" is encrypted; pass -passphraseFile", path);
	*out = block->encrypted ? decrypt_traditional(buf_span(&text), passphrase)
				: decrypt_pkcs8(block->der, passphrase);
	ERR_clear_error();
	if (*out == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "cannot decrypt \"%s\": the passphrase is wrong, or the file is damaged", path);
	return CODE_OK;
}
