/* SPDX-License-Identifier: Apache-2.0 */
/* Keys are written in Bech32 (BIP 173): a prefix, "1", 52 characters for the 32 bytes, and 6 for the checksum. */
#include "ca/age_key.h"

#include "base/gotext.h"
#include "base/text_file.h"
#include "base/text_hint.h"
#include "ca/age.h"
#include "ca/key.h"

#include <openssl/err.h>
#include <openssl/rand.h>

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define RECIPIENT_PREFIX "age"
#define IDENTITY_PREFIX "age-secret-key-"
#define KEYGEN "`" NAME " snapshot keygen FILE` or `age-keygen -o FILE`"

enum { DATA_DIGITS = 52, CHECK_DIGITS = 6, DIGITS = DATA_DIGITS + CHECK_DIGITS };

OWNABLE(EVP_PKEY_CTX, EVP_PKEY_CTX_free)

/* --- Bech32 --- */

static const char alphabet[] = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";

static uint32_t checksum_add(uint32_t sum, unsigned digit)
{
	static const uint32_t generator[] = { 0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3 };
	uint32_t top = sum >> 25;

	sum = (sum & 0x1ffffff) << 5 ^ digit;
	for (unsigned i = 0; i < 5; i++)
		sum ^= (top >> i & 1) != 0 ? generator[i] : 0;
	return sum;
}

static uint32_t checksum(const char *prefix, const uint8_t digits[DIGITS])
{
	uint32_t sum = 1;

	for (const char *c = prefix; *c != '\0'; c++)
		sum = checksum_add(sum, (uint8_t)*c >> 5);
	sum = checksum_add(sum, 0);
	for (const char *c = prefix; *c != '\0'; c++)
		sum = checksum_add(sum, (uint8_t)*c & 31);
	for (size_t i = 0; i < DIGITS; i++)
		sum = checksum_add(sum, digits[i]);
	return sum ^ 1;
}

static void encode(const char *prefix, const uint8_t key[AGE_KEY_LEN], char out[AGE_KEY_TEXT])
{
	uint8_t digits[DIGITS] = { 0 };
	size_t at = (size_t)snprintf(out, AGE_KEY_TEXT, "%s1", prefix);
	uint32_t sum;

	for (unsigned bit = 0; bit < 8 * AGE_KEY_LEN; bit++)
		digits[bit / 5] |= (uint8_t)((key[bit / 8] >> (7 - bit % 8) & 1) << (4 - bit % 5));
	sum = checksum(prefix, digits);
	for (unsigned i = 0; i < CHECK_DIGITS; i++)
		digits[DATA_DIGITS + i] = sum >> 5 * (CHECK_DIGITS - 1 - i) & 31;
	for (size_t i = 0; i < DIGITS; i++)
		out[at++] = alphabet[digits[i]];
	out[at] = '\0';
	OPENSSL_cleanse(digits, sizeof digits);
}

static bool has_prefix(const char *text, const char *prefix)
{
	return strncasecmp(text, prefix, strlen(prefix)) == 0;
}

/* `text` begins with the prefix and the "1". */
static bool decode(const char *prefix, const char *text, uint8_t key[AGE_KEY_LEN])
{
	uint8_t digits[DIGITS] = { 0 };
	bool valid;

	text += strlen(prefix) + 1;
	valid = strlen(text) == DIGITS;
	for (size_t i = 0; valid && i < DIGITS; i++) {
		const char *found = strchr(alphabet, tolower((uint8_t)text[i]));

		valid = found != NULL;
		digits[i] = valid ? (uint8_t)(found - alphabet) : 0;
	}
	valid = valid && checksum(prefix, digits) == 0 && (digits[DATA_DIGITS - 1] & 15) == 0;
	memset(key, 0, AGE_KEY_LEN);
	for (unsigned bit = 0; valid && bit < 8 * AGE_KEY_LEN; bit++)
		key[bit / 8] |= (uint8_t)((digits[bit / 5] >> (4 - bit % 5) & 1) << (7 - bit % 8));
	OPENSSL_cleanse(digits, sizeof digits);
	return valid;
}

/* --- X25519 --- */

static enum code check_available(struct err *err)
{
	if (!crypto_is_fips())
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "OpenSSL is in FIPS mode, which lacks the algorithms of encrypted backups and key files; "
		       "do without the encryption, and keep the CA keys in an HSM or KMS");
}

static bool derive_recipient(struct age_identity *identity)
{
	OWN(EVP_PKEY) key = EVP_PKEY_new_raw_private_key(EVP_PKEY_X25519, NULL, identity->key, AGE_KEY_LEN);
	size_t len = AGE_KEY_LEN;

	return key != NULL && EVP_PKEY_get_raw_public_key(key, identity->recipient.key, &len) == 1;
}

bool age_agree(const struct age_identity *own, const struct age_recipient *peer, uint8_t secret[AGE_KEY_LEN])
{
	OWN(EVP_PKEY) private_key = EVP_PKEY_new_raw_private_key(EVP_PKEY_X25519, NULL, own->key, AGE_KEY_LEN);
	OWN(EVP_PKEY) public_key = EVP_PKEY_new_raw_public_key(EVP_PKEY_X25519, NULL, peer->key, AGE_KEY_LEN);
	OWN(EVP_PKEY_CTX) ctx = private_key == NULL ? NULL : EVP_PKEY_CTX_new(private_key, NULL);
	size_t len = AGE_KEY_LEN;

	/* OpenSSL rejects a secret of all zeros. */
	if (ctx != NULL && public_key != NULL && EVP_PKEY_derive_init(ctx) == 1 &&
	    EVP_PKEY_derive_set_peer(ctx, public_key) == 1 && EVP_PKEY_derive(ctx, secret, &len) == 1)
		return true;
	ERR_clear_error();
	return false;
}

/* --- recipients --- */

const char *age_recipient_text(const struct age_recipient *recipient, char out[AGE_KEY_TEXT])
{
	encode(RECIPIENT_PREFIX, recipient->key, out);
	return out;
}

enum code age_recipient_parse(const char *text, struct age_recipient *out, struct err *err)
{
	const struct age_identity any = { .key = { 1 } };
	OWN_STRUCT(arena) arena = arena_new();
	uint8_t secret[AGE_KEY_LEN];
	OWN_BUF cause = { 0 };

	TRY(check_available(err));
	if (strcasestr(text, IDENTITY_PREFIX) != NULL)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"expected a public key (age1...), but this is a private key, which must not be stored on "
			"a server; create a new key pair with " KEYGEN);
	if (has_prefix(text, RECIPIENT_PREFIX "1") && decode(RECIPIENT_PREFIX, text, out->key) &&
	    age_agree(&any, out, secret))
		return CODE_OK;
	if (text_explain_first(text, &cause))
		; /* the cause is known */
	else if (*text != '\0' && (isspace((uint8_t)*text) || isspace((uint8_t)text[strlen(text) - 1])))
		buf_puts(&cause, "remove the blanks and line breaks around the key");
	else if (has_prefix(text, RECIPIENT_PREFIX "1") && strpbrk(text, ", \n") != NULL &&
		 strstr(text + 1, RECIPIENT_PREFIX "1") != NULL)
		buf_puts(&cause, "the text has several keys; give each key as a separate string");
	else if (has_prefix(text, "ssh-") || (has_prefix(text, RECIPIENT_PREFIX "1") && strchr(text + 4, '1') != NULL &&
					      strlen(text) > strlen(RECIPIENT_PREFIX "1") + DIGITS))
		buf_puts(&cause, "SSH, plugin and post-quantum keys are not supported; create a key pair with " KEYGEN);
	else if (has_prefix(text, RECIPIENT_PREFIX "1"))
		buf_puts(&cause, "the key is incomplete or has a typing error; copy it again");
	else
		buf_puts(&cause, "expected the key itself, which begins with age1; create a key pair with " KEYGEN);
	return err_set(err, CODE_INVALID_ARGUMENT, "%.80s is not an age public key: %s", go_quoted(arena, text),
		       buf_text(&cause));
}

/* --- identities --- */

void age_identities_done(struct age_identities *identities)
{
	if (identities->items != NULL)
		OPENSSL_cleanse(identities->items, AGE_IDENTITIES_MAX * sizeof *identities->items);
	free(identities->items);
	*identities = (struct age_identities){ 0 };
}

static struct age_identities identities_new(void)
{
	return (struct age_identities){ xcalloc(AGE_IDENTITIES_MAX, sizeof(struct age_identity)), 0 };
}

enum code age_identities_generate(struct age_identities *out, struct err *err)
{
	TRY(check_available(err));
	*out = identities_new();
	out->n = 1;
	if (RAND_priv_bytes(out->items[0].key, AGE_KEY_LEN) == 1 && derive_recipient(&out->items[0]))
		return CODE_OK;
	age_identities_done(out);
	return err_crypto(err, CODE_INTERNAL, "cannot generate an X25519 key");
}

void age_identity_format(const struct age_identity *identity, struct buf *out)
{
	char text[AGE_KEY_TEXT];

	buf_printf(out, "# public key: %s\n", age_recipient_text(&identity->recipient, text));
	buf_reserve(out, sizeof text + 1); /* a later reallocation would leave the key in freed memory */
	encode(IDENTITY_PREFIX, identity->key, text);
	for (const char *c = text; *c != '\0'; c++)
		buf_put(out, (uint8_t)toupper((uint8_t)*c));
	buf_put(out, '\n');
	OPENSSL_cleanse(text, sizeof text);
}

/* Returns why `line` is not an identity, without quoting the line. NULL: it is one. */
static const char *parse_identity(const char *line, struct age_identity *out)
{
	if (has_prefix(line, IDENTITY_PREFIX "1"))
		return decode(IDENTITY_PREFIX, line, out->key) && derive_recipient(out)
			       ? NULL
			       : "the private key is incomplete or has a typing error; copy the file again";
	return "expected a private key that begins with AGE-SECRET-KEY-1; such a file is created with " KEYGEN;
}

/* Whether `line` belongs to a key of another kind. An identity also closes a PEM block that lacks its last line. */
static bool is_unsupported(const char *line, bool *in_pem)
{
	if (has_prefix(line, "-----")) {
		*in_pem = has_prefix(line, "-----BEGIN");
		return true;
	}
	*in_pem &= !has_prefix(line, "AGE-");
	return *in_pem || has_prefix(line, "AGE-PLUGIN-") || has_prefix(line, IDENTITY_PREFIX "PQ-1") ||
	       has_prefix(line, "ssh-");
}

/* A copy of a terminal's output has such a line beside the private key. */
static bool is_public_key(struct span line)
{
	const char *text = (const char *)line.data;

	return line.len > strlen("Public key") &&
	       (has_prefix(text, RECIPIENT_PREFIX "1") || has_prefix(text, "Public key"));
}

/* Removes the first line from `text`, and returns that line without the blanks and quotes around it. */
static struct span take_line(struct span *text)
{
	const uint8_t *end = memchr(text->data, '\n', text->len);
	struct span line = { text->data, end == NULL ? text->len : (size_t)(end - text->data) + 1 };

	*text = (struct span){ text->data + line.len, text->len - line.len };
	while (line.len > 0 && isspace(line.data[line.len - 1]))
		line.len--;
	while (line.len > 0 && isspace(line.data[0]))
		line = (struct span){ line.data + 1, line.len - 1 };
	if (line.len >= 2 && (line.data[0] == '"' || line.data[0] == '\'') && line.data[line.len - 1] == line.data[0])
		line = (struct span){ line.data + 1, line.len - 2 };
	return line;
}

enum code age_identities_parse(struct span text, const char *name, struct age_identities *out, struct err *err)
{
	OWN_AGE_IDENTITIES found = identities_new();
	bool has_public_key = false, in_pem = false;

	TRY(check_available(err));
	if (age_applies(text))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "\"%s\" is an encrypted file and not a private key; if it is a key with a passphrase, "
			       "decrypt it first with `age -d`",
			       name);
	for (size_t number = 1; text.len > 0; number++) {
		struct span line = take_line(&text);
		char copy[AGE_KEY_TEXT + 1] = { 0 };
		const char *problem = NULL;

		has_public_key |= is_public_key(line);
		if (line.len == 0 || line.data[0] == '#' || is_public_key(line))
			continue;
		memcpy(copy, line.data, line.len < AGE_KEY_TEXT ? line.len : AGE_KEY_TEXT);
		if (is_unsupported(copy, &in_pem)) {
			found.skipped_any = true;
			found.skipped_first |= found.n == 0;
		} else if (found.n < AGE_IDENTITIES_MAX) {
			problem = parse_identity(copy, &found.items[found.n++]);
		} else {
			problem = "the file has too many keys";
		}
		OPENSSL_cleanse(copy, sizeof copy);
		if (problem != NULL)
			return err_set(err, CODE_INVALID_ARGUMENT, "\"%s\", line %zu: %s", name, number, problem);
	}
	if (found.n == 0 && found.skipped_any)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "\"%s\": " AGE_UNSUPPORTED "; expected a key that begins with AGE-SECRET-KEY-1", name);
	if (found.n == 0 && has_public_key)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"\"%s\" contains only a public key; use the file with the private key, which begins with "
			"AGE-SECRET-KEY-1",
			name);
	if (found.n == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "\"%s\" contains no private key; expected a line that begins with AGE-SECRET-KEY-1",
			       name);
	*out = found;
	found = (struct age_identities){ 0 };
	return CODE_OK;
}

enum code age_identities_load(const char *path, struct age_identities *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span text;
	enum code rc;

	if (strcasestr(path, IDENTITY_PREFIX "1") != NULL && strlen(path) >= AGE_KEY_TEXT - 1)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"expected the path of a file, but this is the private key itself; save the key in a file");
	TRY(text_file_read_secret(path, TEXT_FILE_MAX, arena, &text, err));
	rc = age_identities_parse(text, path, out, err);
	OPENSSL_cleanse((void *)text.data, text.len);
	return rc;
}
