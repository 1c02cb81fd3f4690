/* SPDX-License-Identifier: Apache-2.0 */
/* A full chunk stays in the buffer until more data arrives, because the last chunk has a different nonce. */
#include "ca/age_format.h"

#include "ca/crypto.h"

#include <openssl/rand.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

struct age_writer {
	struct io_writer out;
	uint8_t file_key[AGE_FILE_KEY_LEN], payload_key[AGE_KEY_LEN];
	uint64_t chunk;
	size_t len;
	uint8_t plain[AGE_CHUNK], sealed[AGE_CHUNK + AGE_TAG_LEN];
};

/* age uses base64 without padding. Each value here fits into one line. */
static void put_base64_line(struct buf *out, const uint8_t *bytes, size_t len)
{
	buf_base64(out, bytes, len, 0);
	while (out->data[out->len - 1] == '=')
		out->len--;
	buf_put(out, '\n');
}

static enum code put_stanza(const struct age_writer *w, const struct age_recipient *recipient, struct buf *header,
			    struct err *err)
{
	uint8_t secret[AGE_KEY_LEN], wrap_key[AGE_KEY_LEN], body[AGE_FILE_KEY_LEN + AGE_TAG_LEN];
	OWN_AGE_IDENTITIES ephemeral = { 0 };
	bool sealed;

	TRY(age_identities_generate(&ephemeral, err));
	sealed = age_agree(ephemeral.items, recipient, secret) &&
		 age_wrap_key(secret, &ephemeral.items->recipient, recipient, wrap_key) &&
		 age_seal(wrap_key, 0, false, (struct span){ w->file_key, sizeof w->file_key }, body);
	OPENSSL_cleanse(secret, sizeof secret);
	OPENSSL_cleanse(wrap_key, sizeof wrap_key);
	if (!sealed)
		return err_crypto(err, CODE_INTERNAL, "cannot encrypt the file key");
	buf_puts(header, "-> X25519 ");
	put_base64_line(header, ephemeral.items->recipient.key, AGE_KEY_LEN);
	put_base64_line(header, body, sizeof body);
	return CODE_OK;
}

enum code age_writer_new(struct age_recipients recipients, struct io_writer out, struct age_writer **writer,
			 struct err *err)
{
	OWN_STRUCT(age_writer) w = xcalloc(1, sizeof *w);
	uint8_t nonce[AGE_NONCE_LEN], mac[AGE_MAC_LEN];
	OWN_BUF header = { 0 };

	assert(recipients.n > 0);
	w->out = out;
	if (RAND_priv_bytes(w->file_key, sizeof w->file_key) != 1 || RAND_bytes(nonce, sizeof nonce) != 1)
		return err_crypto(err, CODE_INTERNAL, "cannot generate the file key");
	buf_puts(&header, AGE_VERSION_LINE "\n");
	for (size_t i = 0; i < recipients.n; i++)
		TRY(put_stanza(w, &recipients.items[i], &header, err));
	buf_puts(&header, "---");
	if (!age_header_mac(w->file_key, buf_span(&header), mac) ||
	    !age_payload_key(w->file_key, nonce, w->payload_key))
		return err_crypto(err, CODE_INTERNAL, "cannot derive the encryption keys");
	buf_put(&header, ' ');
	put_base64_line(&header, mac, sizeof mac);
	if (header.len > AGE_HEADER_MAX) /* the reader would refuse the file */
		return err_set(err, CODE_INVALID_ARGUMENT, "%zu recipients are too many for one file", recipients.n);
	buf_append(&header, nonce, sizeof nonce);
	TRY(out.write(out.ctx, buf_span(&header), err));
	*writer = TAKE(w);
	return CODE_OK;
}

static enum code write_chunk(struct age_writer *w, bool last, struct err *err)
{
	size_t len = w->len;

	w->len = 0;
	if (!age_seal(w->payload_key, w->chunk++, last, (struct span){ w->plain, len }, w->sealed))
		return err_crypto(err, CODE_INTERNAL, "cannot encrypt");
	return w->out.write(w->out.ctx, (struct span){ w->sealed, len + AGE_TAG_LEN }, err);
}

enum code age_write(void *writer, struct span bytes, struct err *err)
{
	struct age_writer *w = writer;

	while (bytes.len > 0) {
		size_t n;

		if (w->len == AGE_CHUNK)
			TRY(write_chunk(w, false, err));
		n = bytes.len < AGE_CHUNK - w->len ? bytes.len : AGE_CHUNK - w->len;
		memcpy(w->plain + w->len, bytes.data, n);
		w->len += n;
		bytes = (struct span){ bytes.data + n, bytes.len - n };
	}
	return CODE_OK;
}

enum code age_writer_end(struct age_writer *writer, struct err *err)
{
	return write_chunk(writer, true, err);
}

void age_writer_free(struct age_writer *writer)
{
	OPENSSL_cleanse(writer, sizeof *writer);
	free(writer);
}
