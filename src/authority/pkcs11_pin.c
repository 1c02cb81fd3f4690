/* SPDX-License-Identifier: Apache-2.0 */
/* The record of a rejected PIN is a 16-bit checksum of the PIN and the token's name. A rejected PIN is often a typo of
 * the real one, so a full hash would help to guess it. The file's modification time cannot replace the checksum,
 * because systemd copies a credential again for each start. */
#include "authority/pkcs11_pin.h"

#include "base/file.h"
#include "base/file_access.h"
#include "base/log.h"
#include "base/text_file.h"
#include "ca/crypto.h"

#include <errno.h>
#include <libgen.h>
#include <string.h>
#include <unistd.h>

static const char *record_path(const struct pkcs11_settings *settings, struct arena *arena)
{
	return arena_printf(arena, "%s/pkcs11-rejected-pin", settings->data_dir);
}

void pkcs11_pin_wipe(struct pkcs11_pin *pin)
{
	explicit_bzero(pin, sizeof *pin);
}

/* Only the final line breaks are dropped: blanks, quotes and '#' can be part of a PIN. */
static enum code parse(struct span text, const char *path, struct pkcs11_pin *out, struct err *err)
{
	while (text.len > 0 && text.data[text.len - 1] == '\n')
		text.len--;
	if (text.len == 0)
		return err_set(err, CODE_FAILED_PRECONDITION, "the PIN file \"%s\" is empty", path);
	if (text.len > sizeof out->text || memchr(text.data, '\n', text.len) != NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the PIN file \"%s\" must contain only the PIN, on one line of at most %zu bytes", path,
			       sizeof out->text);
	memcpy(out->text, text.data, text.len);
	out->len = text.len;
	return CODE_OK;
}

static void set_checksum(const struct pkcs11_settings *settings, struct pkcs11_pin *pin, struct arena *arena)
{
	char *input =
		arena_printf(arena, "%s\n%s\n%.*s", settings->token_label != NULL ? settings->token_label : "",
			     settings->token_serial != NULL ? settings->token_serial : "", (int)pin->len, pin->text);
	uint8_t digest[EVP_MAX_MD_SIZE];

	digest_of(DIGEST_SHA256, input, strlen(input), digest);
	hex_encode(pin->checksum, digest, sizeof pin->checksum / 2);
	explicit_bzero(input, strlen(input));
	explicit_bzero(digest, sizeof digest);
}

enum code pkcs11_pin_read(const struct pkcs11_settings *settings, const struct pkcs11_pin_guard *guard,
			  struct pkcs11_pin *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *record = record_path(settings, arena), *rejected = guard->unrecorded;
	struct span text;
	enum code rc;

	if (text_file_read_secret(settings->pin_path, TEXT_FILE_MAX, arena, &text, err) != CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION, "cannot read the PIN");
	rc = parse(text, settings->pin_path, out, err);
	explicit_bzero((void *)text.data, text.len);
	TRY(rc);
	set_checksum(settings, out, arena);
	if (rejected[0] == '\0' && file_read_line(record, arena, &rejected, NULL) != CODE_OK)
		return CODE_OK;
	if (strcmp(rejected, out->checksum) != 0)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "the token has already rejected the PIN in \"%s\", and another attempt could lock the token; "
		       "correct the PIN, or delete \"%s\" to try the same PIN again",
		       settings->pin_path, record);
}

void pkcs11_pin_rejected(const struct pkcs11_settings *settings, struct pkcs11_pin_guard *guard,
			 const struct pkcs11_pin *pin)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span checksum = { (const uint8_t *)pin->checksum, strlen(pin->checksum) };
	struct err err = { 0 };

	guard->unrecorded[0] = '\0';
	if (settings->read_only || (file_make_folders(settings->data_dir, 0755, &err) == CODE_OK &&
				    file_replace(record_path(settings, arena), checksum, NULL, &err) == CODE_OK))
		return;
	memcpy(guard->unrecorded, pin->checksum, sizeof guard->unrecorded);
	log_error("Cannot record that the token rejected the PIN; each restart uses up another login attempt",
		  PKCS11_SUBSYSTEM, KV("error", err.text));
}

void pkcs11_pin_accepted(const struct pkcs11_settings *settings, struct pkcs11_pin_guard *guard)
{
	OWN_STRUCT(arena) arena = arena_new();

	guard->unrecorded[0] = '\0';
	if (!settings->read_only)
		unlink(record_path(settings, arena));
}

enum code pkcs11_pin_check_data_dir(const char *data_dir, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	char *path = arena_strdup(arena, data_dir);

	while (access(path, W_OK) != 0) {
		if (errno != ENOENT || strcmp(path, ".") == 0)
			return file_access_error(err, CODE_FAILED_PRECONDITION, errno, "write", path);
		path = arena_strdup(arena, dirname(path));
	}
	return CODE_OK;
}
