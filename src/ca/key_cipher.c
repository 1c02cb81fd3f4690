/* SPDX-License-Identifier: Apache-2.0 */
/* Encryption happens in memory, so a temporary file holds the same bytes as the final one. */
#include "ca/key_cipher.h"

#include "base/credential.h"
#include "base/fault.h"
#include "base/file.h"
#include "base/io_source.h"
#include "base/log.h"
#include "base/secret.h"
#include "ca/age.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#define SUBSYSTEM KV("subsystem_name", "key_manager")
#define RESTORE "move the file away and restore a backup (docs/deploy/key-storage.md)"

static enum code add_remedy(struct err *err, enum code code, const char *remedy)
{
	OWN_BUF cause = { 0 };

	buf_puts(&cause, err == NULL ? "" : err->text);
	return err_set(err, code, "%s; %s", buf_text(&cause), remedy);
}

/* --- the key --- */

struct piped_identities *key_cipher_piped;

static enum code load_identities(const char *path, struct age_identities *out, struct err *err)
{
	struct piped_identities *piped = key_cipher_piped;
	struct stat st;

	if (piped != NULL && piped->n > 0) {
		*out = (struct age_identities){ xmemdup(piped->items, sizeof piped->items), piped->n };
		return CODE_OK;
	}
	TRY(age_identities_load(path, out, err));
	if (piped != NULL && stat(path, &st) == 0 && S_ISFIFO(st.st_mode)) {
		mlock(piped, sizeof *piped);
		memcpy(piped->items, out->items, out->n * sizeof *out->items);
		piped->n = out->n;
	}
	return CODE_OK;
}

enum code key_cipher_open(const struct key_encryption *settings, struct key_cipher *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *failure, *path;
	enum code rc;

	*out = (struct key_cipher){ 0 };
	if (settings == NULL || (settings->key_file == NULL && settings->credential == NULL))
		return CODE_OK;
	failure = settings->credential != NULL ? "cannot load encryption_key_credential"
					       : "cannot load encryption_key_file";
	path = settings->key_file;
	if (settings->credential != NULL && credential_path(settings->credential, arena, &path, err) != CODE_OK)
		return err_wrap(err, CODE_NOT_FOUND, "%s", failure);
	rc = load_identities(path, &out->identities, err);
	if (rc != CODE_OK) {
		err_wrap(err, rc, "%s", failure);
		return add_remedy(err, rc,
				  "provide the key that encrypted keys_path, or, to turn encryption on, create a key "
				  "with `" NAME " snapshot keygen FILE`");
	}
	/* Otherwise a rotation to such a key would seem to succeed, and the operator would delete the key in use. */
	if (out->identities.skipped_first && !settings->decrypt_only) {
		age_identities_done(&out->identities);
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "%s: the first key in \"%s\" encrypts keys_path, but " AGE_UNSUPPORTED
			       "; move a key that begins with AGE-SECRET-KEY-1 to the top",
			       failure, path);
	}
	out->path = xstrdup(path);
	out->encrypts = !settings->decrypt_only;
	return CODE_OK;
}

void key_cipher_done(struct key_cipher *cipher)
{
	age_identities_done(&cipher->identities);
	free(cipher->path);
	*cipher = (struct key_cipher){ 0 };
}

/* --- reading --- */

/* Sets *identity to the position of the identity that matches. */
static enum code decrypt(const struct key_cipher *cipher, const char *path, struct span stored, struct buf *text,
			 size_t *identity, struct err *err)
{
	const struct age_input input = { io_from_span(&stored), path, &cipher->identities };
	OWN_STRUCT(age_reader) reader = NULL;

	buf_reserve(text, stored.len); /* a reallocation would leave keys in freed memory */
	TRY(age_reader_new(&input, &reader, err));
	*identity = age_reader_identity(reader);
	return io_copy((struct io_reader){ age_read, reader }, io_to_buf(text), err);
}

/* Fills in what `file` says about the file, but no keys. `identity` is set only for an encrypted file. */
static enum code load(const struct key_cipher *cipher, const char *path, struct buf *text, struct key_table *file,
		      size_t *identity, struct err *err)
{
	OWN_SECRET stored = { 0 };
	enum code rc;

	TRY(key_file_read_bytes(path, &stored, file, err));
	file->encrypted = stored.len > 0 && age_applies(buf_span(&stored));
	if (!file->encrypted) {
		buf_append(text, stored.data, stored.len);
		return CODE_OK;
	}
	if (cipher->path == NULL)
		return err_set(err, CODE_UNAUTHENTICATED,
			       "the key file \"%s\" is encrypted, but no encryption key is configured; set "
			       "encryption_key_file or encryption_key_credential in the KeyManager's plugin_data; "
			       "to turn encryption off, keep that setting and add encrypt = false "
			       "(docs/deploy/key-storage.md)",
			       path);
	rc = decrypt(cipher, path, buf_span(&stored), text, identity, err);
	if (rc == CODE_PERMISSION_DENIED)
		return err_set(err, rc,
			       "wrong encryption key: \"%s\" was not encrypted with a key in \"%s\", or its header is "
			       "damaged; add the key that encrypted the file, or, if that key is lost, " RESTORE,
			       path, cipher->path);
	return rc == CODE_DATA_LOSS ? add_remedy(err, rc, "if there is no other copy, " RESTORE) : rc;
}

enum code key_cipher_read_text(const struct key_cipher *cipher, const char *path, struct buf *out, struct err *err)
{
	struct key_table file = { 0 };
	size_t identity;

	return load(cipher, path, out, &file, &identity, err);
}

enum code key_cipher_read(const struct key_cipher *cipher, const char *path, struct key_table *out, struct err *err)
{
	struct key_table file = { 0 };
	OWN_SECRET text = { 0 };
	size_t identity;

	*out = file;
	buf_reserve(&text, 1);
	TRY(load(cipher, path, &text, &file, &identity, err));
	if (!file.there)
		return CODE_OK;
	/* Damage at the beginning of an encrypted file makes it look like an unencrypted one. */
	if (key_table_parse(buf_span(&text), path, out, err) != CODE_OK)
		return cipher->path == NULL
			       ? CODE_INTERNAL
			       : add_remedy(err, CODE_INTERNAL, "if the file is damaged or truncated, " RESTORE);
	out->there = true;
	out->mode = file.mode;
	out->encrypted = file.encrypted;
	return CODE_OK;
}

/* --- writing --- */

static enum code encrypt_text(const struct key_cipher *cipher, struct span text, struct buf *stored, struct err *err)
{
	const struct age_recipients first = { &cipher->identities.items[0].recipient, 1 };
	OWN_STRUCT(age_writer) writer = NULL;

	TRY(age_writer_new(first, io_to_buf(stored), &writer, err));
	TRY(age_write(writer, text, err));
	return age_writer_end(writer, err);
}

enum code key_cipher_write_text(const struct key_cipher *cipher, const char *path, struct span text, struct err *err)
{
	OWN_BUF stored = { 0 };
	OWN_SECRET again = { 0 };
	size_t identity;

	if (!cipher->encrypts)
		return file_replace(path, text, "keys", err);
	TRY(encrypt_text(cipher, text, &stored, err));
	if (fault_at("keys.encrypt"))
		stored.data[stored.len - 1] ^= 1;
	if (decrypt(cipher, path, buf_span(&stored), &again, &identity, NULL) != CODE_OK || again.len != text.len ||
	    CRYPTO_memcmp(again.data, text.data, text.len) != 0)
		return err_set(err, CODE_INTERNAL, "the new content of \"%s\" failed verification after encryption",
			       path);
	return file_replace(path, buf_span(&stored), "keys", err);
}

enum code key_cipher_write(const struct key_cipher *cipher, const char *path, const struct key_table *table,
			   struct err *err)
{
	OWN_SECRET text = { 0 };

	TRY(key_table_format(table, &text, err));
	return key_cipher_write_text(cipher, path, buf_span(&text), err);
}

/* --- converting --- */

/* A rename replaces one name. A file with another name keeps its content. */
static bool has_other_name(const char *path)
{
	struct stat st;

	return lstat(path, &st) == 0 && (S_ISLNK(st.st_mode) || st.st_nlink > 1);
}

enum code key_cipher_convert(const struct key_cipher *cipher, const char *path, struct err *err)
{
	bool is_linked = has_other_name(path);
	struct key_table file = { 0 };
	OWN_BUF temporary = { 0 };
	OWN_SECRET text = { 0 };
	char recipient[AGE_KEY_TEXT];
	size_t identity = 0;

	if (cipher->path == NULL)
		return CODE_OK;
	buf_printf(&temporary, "%s.tmp", path);
	unlink(buf_text(&temporary));
	TRY(load(cipher, path, &text, &file, &identity, err));
	if (!file.there || (file.encrypted == cipher->encrypts && identity == 0))
		return CODE_OK;
	if (key_cipher_write_text(cipher, path, buf_span(&text), err) != CODE_OK) {
		err_wrap(err, CODE_INTERNAL, "cannot %s the key file \"%s\"", cipher->encrypts ? "encrypt" : "decrypt",
			 path);
		return add_remedy(err, CODE_INTERNAL,
				  "no key was lost; make sure that the directory is writable and has free space");
	}
	if (!cipher->encrypts) {
		log_warn("Decrypted a key file, which stores private keys without encryption", SUBSYSTEM,
			 KV("path", path));
		return CODE_OK;
	}
	log_info(file.encrypted ? "Encrypted a key file with the new encryption key" : "Encrypted a key file",
		 SUBSYSTEM, KV("path", path),
		 KV("recipient", age_recipient_text(&cipher->identities.items[0].recipient, recipient)));
	if (is_linked)
		log_warn("The key file was a symbolic or hard link, and its old content remains under the other name; "
			 "delete that file",
			 SUBSYSTEM, KV("path", path));
	return CODE_OK;
}
