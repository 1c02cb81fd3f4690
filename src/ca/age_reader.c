/* SPDX-License-Identifier: Apache-2.0 */
/* The input is untrusted. The header has a size limit, and no byte of a chunk is returned before its tag is verified.
 * The reader looks one byte beyond each chunk, to learn whether that chunk is the last one. */
#include "ca/age_format.h"

#include "base/io_source.h"
#include "ca/crypto.h"

#include <stdlib.h>
#include <string.h>

enum { BODY_COLUMNS = 64, SEALED_CHUNK = AGE_CHUNK + AGE_TAG_LEN };

struct age_reader {
	struct io_reader source;
	const char *name;
	size_t block;
	struct io_peek peek;

	struct buf header;
	size_t identity; /* SIZE_MAX: none has matched */
	bool has_passphrase;
	uint8_t file_key[AGE_FILE_KEY_LEN], payload_key[AGE_KEY_LEN];

	uint64_t chunk;
	bool ended;
	size_t ahead;       /* bytes of the next chunk that are already in `sealed` */
	struct span unread; /* of `plain` */
	uint8_t plain[AGE_CHUNK], sealed[SEALED_CHUNK + 1];
};

static bool begins_with(struct span text, const char *prefix)
{
	return text.len >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}

static struct span after(struct span text, const char *prefix)
{
	return (struct span){ text.data + strlen(prefix), text.len - strlen(prefix) };
}

static bool is_armored(struct span head)
{
	static const char marker[] = "-----BEGIN AGE ENCRYPTED FILE-----";

	return head.len > 0 && memmem(head.data, head.len, marker, strlen(marker)) != NULL;
}

bool age_applies(struct span head)
{
	/* A file whose first line is damaged or incomplete also counts, so that the error can say so. */
	return begins_with(head, "age-e") || is_armored(head) ||
	       (head.len > strlen(AGE_VERSION_LINE) && begins_with(after(head, AGE_VERSION_LINE), "\n-> X25519 "));
}

static enum code broken(const struct age_reader *r, const char *how, struct err *err)
{
	return err_set(err, CODE_DATA_LOSS, "\"%s\" is %s; copy the file again, or use another copy", r->name, how);
}

static enum code bad_header(const struct age_reader *r, struct err *err)
{
	return broken(r, "damaged: the age header is not valid", err);
}

/* --- the header --- */

/* Appends a line to r->header. `line` excludes the LF, and is valid until the next call. */
static enum code read_line(struct age_reader *r, struct span *line, struct err *err)
{
	size_t start = r->header.len, got;
	uint8_t c = 0;

	while (c != '\n') {
		TRY(r->source.read(r->source.ctx, &c, 1, &got, err));
		if (got == 0)
			return broken(r, "truncated", err);
		if (c == '\r')
			return broken(r, "damaged: its line endings were converted, as a transfer in text mode does",
				      err);
		if (r->header.len == AGE_HEADER_MAX || (c != '\n' && (c < ' ' || c > '~')))
			return bad_header(r, err);
		buf_put(&r->header, c);
	}
	*line = (struct span){ r->header.data + start, r->header.len - start - 1 };
	return CODE_OK;
}

/* Appends the bytes of canonical base64 without padding. */
static bool decode(struct span text, struct buf *out)
{
	OWN_BUF padded = { 0 };

	buf_append(&padded, text.data, text.len);
	while (padded.len % 4 != 0)
		buf_put(&padded, '=');
	return memchr(text.data, '=', text.len) == NULL && buf_unbase64(out, buf_text(&padded), padded.len, 0);
}

static void try_identities(struct age_reader *r, const struct age_identities *identities,
			   const struct age_recipient *share, struct span body)
{
	uint8_t secret[AGE_KEY_LEN], wrap_key[AGE_KEY_LEN], file_key[AGE_FILE_KEY_LEN];

	for (size_t i = 0; i < identities->n && i < r->identity; i++)
		if (age_agree(&identities->items[i], share, secret) &&
		    age_wrap_key(secret, share, &identities->items[i].recipient, wrap_key) &&
		    age_open(wrap_key, 0, false, body, file_key)) {
			memcpy(r->file_key, file_key, sizeof file_key);
			r->identity = i;
		}
	OPENSSL_cleanse(secret, sizeof secret);
	OPENSSL_cleanse(wrap_key, sizeof wrap_key);
	OPENSSL_cleanse(file_key, sizeof file_key);
}

static bool has_empty_argument(struct span arguments)
{
	return arguments.len == 0 || arguments.data[0] == ' ' || arguments.data[arguments.len - 1] == ' ' ||
	       memmem(arguments.data, arguments.len, "  ", 2) != NULL;
}

/* `arguments` follow the "-> ". Stanzas of other types are for other programs, and are skipped. */
static enum code read_stanza(struct age_reader *r, struct span arguments, const struct age_identities *identities,
			     struct err *err)
{
	bool is_x25519 = begins_with(arguments, "X25519 ");
	struct age_recipient share;
	OWN_BUF key = { 0 };
	OWN_BUF body = { 0 };
	struct span line;

	r->has_passphrase |= begins_with(arguments, "scrypt ");
	if (has_empty_argument(arguments) || (is_x25519 && !decode(after(arguments, "X25519 "), &key)))
		return bad_header(r, err);
	do {
		TRY(read_line(r, &line, err));
		if (line.len > BODY_COLUMNS || !decode(line, &body))
			return bad_header(r, err);
	} while (line.len == BODY_COLUMNS);
	if (!is_x25519)
		return CODE_OK;
	if (key.len != AGE_KEY_LEN || body.len != AGE_FILE_KEY_LEN + AGE_TAG_LEN)
		return bad_header(r, err);
	memcpy(share.key, key.data, AGE_KEY_LEN);
	try_identities(r, identities, &share, buf_span(&body));
	return CODE_OK;
}

static enum code no_match(const struct age_reader *r, const struct age_identities *identities, struct err *err)
{
	char text[AGE_KEY_TEXT];

	if (identities->skipped_any)
		return err_set(err, CODE_PERMISSION_DENIED,
			       "wrong identity: \"%s\" was not encrypted for any given X25519 key; " AGE_UNSUPPORTED
			       ", so decrypt the file with `age -d` if it needs such a key",
			       r->name);
	if (identities->n != 1)
		return err_set(
			err, CODE_PERMISSION_DENIED,
			"wrong identity: \"%s\" was not encrypted for any of the %zu given keys, or its header is "
			"damaged",
			r->name, identities->n);
	return err_set(err, CODE_PERMISSION_DENIED,
		       "wrong identity: \"%s\" was not encrypted for the key %s, or its header is damaged", r->name,
		       age_recipient_text(&identities->items[0].recipient, text));
}

/* `line` is the last line of the header. */
static enum code verify_header(struct age_reader *r, struct span line, const struct age_identities *identities,
			       struct err *err)
{
	struct span covered = { r->header.data, (size_t)(line.data - r->header.data) + strlen("---") };
	uint8_t expected[AGE_MAC_LEN];
	OWN_BUF mac = { 0 };

	if (!begins_with(line, "--- ") || !decode(after(line, "--- "), &mac) || mac.len != AGE_MAC_LEN)
		return bad_header(r, err);
	if (r->has_passphrase)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"\"%s\" is encrypted with a passphrase, which is not supported; decrypt it with `age -d`",
			r->name);
	if (r->identity == SIZE_MAX)
		return no_match(r, identities, err);
	if (!age_header_mac(r->file_key, covered, expected))
		return err_crypto(err, CODE_INTERNAL, "cannot verify the age header");
	return CRYPTO_memcmp(expected, mac.data, AGE_MAC_LEN) == 0 ? CODE_OK : bad_header(r, err);
}

static enum code read_header(struct age_reader *r, const struct age_identities *identities, struct err *err)
{
	struct span line;

	TRY(read_line(r, &line, err));
	if (line.len != strlen(AGE_VERSION_LINE) || !begins_with(line, AGE_VERSION_LINE))
		return broken(r, "damaged, or in a version of the age format other than v1", err);
	for (;;) {
		TRY(read_line(r, &line, err));
		if (!begins_with(line, "-> "))
			return verify_header(r, line, identities, err);
		TRY(read_stanza(r, after(line, "-> "), identities, err));
	}
}

enum code age_reader_new(const struct age_input *input, struct age_reader **reader, struct err *err)
{
	OWN_STRUCT(age_reader) r = xcalloc(1, sizeof *r);
	uint8_t nonce[AGE_NONCE_LEN];
	size_t got;

	r->source = input->source;
	r->name = input->name;
	r->block = input->block;
	r->identity = SIZE_MAX;
	TRY(io_peek(&r->source, &r->peek, err));
	if (!age_applies(r->peek.head))
		return err_set(err, CODE_INVALID_ARGUMENT, "\"%s\" is not in the age format", r->name);
	if (is_armored(r->peek.head))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "\"%s\" is an armored age file, which is not supported; decrypt it with `age -d`, and "
			       "encrypt it again without --armor",
			       r->name);
	TRY(read_header(r, input->identities, err));
	TRY(io_read_up_to(r->source, nonce, sizeof nonce, &got, err));
	if (got < sizeof nonce)
		return broken(r, "truncated", err);
	if (!age_payload_key(r->file_key, nonce, r->payload_key))
		return err_crypto(err, CODE_INTERNAL, "cannot derive the decryption key");
	*reader = TAKE(r);
	return CODE_OK;
}

size_t age_reader_identity(const struct age_reader *reader)
{
	return reader->identity;
}

void age_reader_free(struct age_reader *reader)
{
	buf_done(&reader->header);
	OPENSSL_cleanse(reader, sizeof *reader);
	free(reader);
}

/* --- the payload --- */

/* Says why a chunk's tag is wrong, as far as that can be known. */
static const char *diagnose(struct age_reader *r, struct span sealed, bool last)
{
	if (sealed.len == SEALED_CHUNK && age_open(r->payload_key, r->chunk, !last, sealed, r->plain))
		return last ? "truncated" : "damaged: other data follows the encrypted content";
	if (sealed.len <= AGE_TAG_LEN)
		return "truncated";
	if (!last)
		return "damaged: the content does not match its authentication tag";
	if (r->block != 0 && (sealed.len - AGE_TAG_LEN) % r->block == 0)
		return "damaged, or possibly truncated: the content does not match its authentication tag";
	return "truncated, or possibly damaged: the end of the content cannot be decrypted";
}

static enum code read_chunk(struct age_reader *r, struct err *err)
{
	struct span sealed = { r->sealed };
	size_t got;
	bool last;

	TRY(io_read_up_to(r->source, r->sealed + r->ahead, sizeof r->sealed - r->ahead, &got, err));
	last = r->ahead + got <= SEALED_CHUNK;
	sealed.len = last ? r->ahead + got : SEALED_CHUNK;
	/* Only the first chunk may be empty. */
	if ((sealed.len == AGE_TAG_LEN && r->chunk > 0) || !age_open(r->payload_key, r->chunk, last, sealed, r->plain))
		return broken(r, diagnose(r, sealed, last), err);
	r->unread = (struct span){ r->plain, sealed.len - AGE_TAG_LEN };
	r->sealed[0] = r->sealed[SEALED_CHUNK];
	r->ahead = 1;
	r->ended = last;
	r->chunk++;
	return CODE_OK;
}

enum code age_read(void *reader, void *out, size_t room, size_t *got, struct err *err)
{
	struct age_reader *r = reader;
	struct io_reader plain = io_from_span(&r->unread);

	if (r->unread.len == 0 && !r->ended)
		TRY(read_chunk(r, err));
	return plain.read(plain.ctx, out, room, got, err);
}
