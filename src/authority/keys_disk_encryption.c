/* SPDX-License-Identifier: Apache-2.0 */
#include "authority/keys_disk_encryption.h"

#include "base/log.h"
#include "config/backup.h"
#include "config/plugin.h"

#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SUBSYSTEM KV("subsystem_name", "key_manager")
#define TEMPORARY ".tmp"

/* --- the settings --- */

enum code disk_encryption_check(const struct key_encryption *settings, bool encrypt, struct err *err)
{
	const char *option = settings->key_file != NULL ? "encryption_key_file" : "encryption_key_credential";
	const char *value = settings->key_file != NULL ? settings->key_file : settings->credential;

	if (value == NULL)
		return encrypt ? WRONG(err, "encrypt = true requires encryption_key_file or encryption_key_credential")
			       : CODE_OK;
	if (settings->key_file != NULL && settings->credential != NULL)
		return WRONG(err, "encryption_key_file and encryption_key_credential are both set; remove one of them");
	/* An unset variable under -expandEnv must not turn encryption off. */
	if (value[0] == '\0')
		return WRONG(err, "%s is empty; name the key, or remove the setting", option);
	if (strcasestr(value, "AGE-SECRET-KEY-1") != NULL)
		return WRONG(err, "%s contains the private key itself; put the key into a file, and name that file",
			     option);
	if (settings->credential != NULL && strchr(value, '/') != NULL)
		return WRONG(err, "encryption_key_credential is the name of a systemd credential; for a path, use "
				  "encryption_key_file");
	return CODE_OK;
}

/* --- the key --- */

/* Returns `path` without symbolic links, or NULL if it does not exist. */
static const char *resolve(const char *path, struct arena *arena)
{
	char *real = realpath(path, NULL);
	const char *copy = real == NULL ? NULL : arena_strdup(arena, real);

	free(real);
	return copy;
}

static const char *directory_of(const char *path, struct arena *arena)
{
	return dirname(arena_strdup(arena, path));
}

/* Returns the rest of `path` after `directory`, which is empty or begins with a slash. NULL: `path` lies elsewhere. */
static const char *below(const char *directory, const char *path)
{
	size_t len = directory == NULL ? 0 : strlen(directory);

	if (len == 0 || path == NULL || strncmp(path, directory, len) != 0)
		return NULL;
	return path[len] == '\0' || path[len] == '/' ? path + len : NULL;
}

static void warn_of_location(const struct config *config, const char *keys_path, const char *key_path)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *key = resolve(key_path, arena), *directory = resolve(directory_of(keys_path, arena), arena);

	if (key != NULL && (below(resolve(config->data_dir, arena), key) != NULL ||
			    (directory != NULL && strcmp(directory, directory_of(key, arena)) == 0)))
		log_warn("The encryption key is in data_dir or next to keys_path, so a copy of that directory exposes "
			 "the CA keys; move the encryption key to another volume or into a systemd credential",
			 SUBSYSTEM, KV("path", key_path));
}

static bool decrypts(const struct key_cipher *cipher, const struct config_backup *backup)
{
	struct age_recipient recipient;

	for (size_t i = 0; i < backup->recipients.n; i++) {
		if (age_recipient_parse(backup->recipients.items[i], &recipient, NULL) != CODE_OK)
			continue;
		for (size_t k = 0; k < cipher->identities.n; k++)
			if (memcmp(recipient.key, cipher->identities.items[k].recipient.key, AGE_KEY_LEN) == 0)
				return true;
	}
	return false;
}

enum code disk_encryption_open(const struct config *config, const char *keys_path,
			       const struct key_encryption *settings, struct key_cipher *out, struct err *err)
{
	TRY(key_cipher_open(settings, out, err));
	if (!out->encrypts)
		return CODE_OK;
	warn_of_location(config, keys_path, out->path);
	for (size_t i = 0; i < config->n_backups; i++)
		if (decrypts(out, &config->backups[i]))
			log_warn("The encryption key also decrypts backups, so this server can read them, and losing "
				 "the key loses both; use a separate backup key that is not stored on a server",
				 SUBSYSTEM, KV("path", out->path), KV("backup", config->backups[i].name));
	return CODE_OK;
}

static bool is_own_file(const char *path)
{
	struct stat st;

	return stat(path, &st) == 0 && st.st_uid == geteuid();
}

enum code disk_encryption_look(const struct config *config, const char *keys_path,
			       const struct key_encryption *settings, struct key_cipher *out, bool *hidden,
			       struct err *err)
{
	const char *credentials = getenv("CREDENTIALS_DIRECTORY"), *file = settings->key_file;
	bool in_unit = credentials != NULL && access(credentials, F_OK) == 0;
	enum code rc;

	*hidden = false;
	/* preflight_excuse turns a denied access into a warning, unless it is clear that the server would fail too. */
	if (file != NULL && access(file, R_OK) != 0 && errno == EACCES && (is_own_file(file) || is_own_file(keys_path)))
		return err_set(err, CODE_PERMISSION_DENIED,
			       "cannot load encryption_key_file: this user cannot read \"%s\"; give this user read "
			       "access, or use encryption_key_credential",
			       file);
	rc = disk_encryption_open(config, keys_path, settings, out, err);
	if (rc != CODE_NOT_FOUND || in_unit)
		return rc;
	log_warn("Skipped checking the encryption key, because systemd provides the credential only to the service",
		 SUBSYSTEM, KV("credential", settings->credential));
	*hidden = true;
	return CODE_OK;
}

/* --- other files with keys --- */

struct sweep {
	const struct key_cipher *cipher;
	struct arena *arena;
	const char *name; /* of keys_path, without the directory */
	const char *own;  /* the same for the file that this server writes */
};

static void convert_copy(const struct sweep *sweep, const char *path)
{
	struct err why = { 0 };

	if (key_cipher_convert(sweep->cipher, path, &why) != CODE_OK)
		log_warn("Cannot convert an unused copy of private keys; delete the file if you do not need it",
			 SUBSYSTEM, KV("path", path), KV("error", why.text));
}

static void check_foreign_file(const struct sweep *sweep, const char *path)
{
	struct key_table table;
	enum code rc = key_cipher_read(sweep->cipher, path, &table, NULL);

	if (rc != CODE_OK)
		return;
	if (table.encrypted && table.node == NULL) /* an import has written it */
		convert_copy(sweep, path);
	else if (sweep->cipher->encrypts && !table.encrypted && table.n > 0)
		log_warn(FOREIGN_FILE_STAYS_PLAIN, SUBSYSTEM, KV("path", path));
	else if (!sweep->cipher->encrypts && table.encrypted)
		log_warn("Another server's key file stays encrypted, because this server never modifies it; move the "
			 "file away before a downgrade",
			 SUBSYSTEM, KV("path", path));
	key_table_done(&table);
}

static bool matches(const char *pattern, const char *text)
{
	return fnmatch(pattern, text, 0) == 0;
}

/* No server uses the files in a directory that `is_former`. */
static void visit_file(const struct sweep *sweep, const char *directory, const char *entry, bool is_former)
{
	bool is_temporary = matches("*" TEMPORARY, entry);
	const char *name = arena_strndup(sweep->arena, entry, strlen(entry) - (is_temporary ? strlen(TEMPORARY) : 0));
	const char *path = arena_printf(sweep->arena, "%s/%s", directory, name), *suffix;
	bool is_of_server;

	if (strncmp(name, sweep->name, strlen(sweep->name)) != 0)
		return;
	suffix = name + strlen(sweep->name);
	is_of_server = suffix[0] == '\0' || matches("." NAME "-????????", suffix);
	if (matches(".spire", suffix) || matches(".spire.[0-9]", suffix) || matches(".spire.[0-9][0-9]", suffix) ||
	    (is_of_server && is_former))
		convert_copy(sweep, path);
	else if (is_of_server && !is_temporary && strcmp(name, sweep->own) != 0)
		check_foreign_file(sweep, path);
}

/* The list is read first, because a conversion changes the directory. */
static void visit_directory(const struct sweep *sweep, const char *directory, bool is_former)
{
	struct dirent **entries = NULL;
	int n = scandir(directory, &entries, NULL, NULL);

	for (int i = 0; i < n; i++) {
		visit_file(sweep, directory, entries[i]->d_name, is_former);
		free(entries[i]);
	}
	free(entries);
}

void disk_encryption_convert_copies(const struct key_cipher *cipher, const char *data_dir, const char *keys_path,
				    const char *own)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct sweep sweep = { cipher, arena, basename(arena_strdup(arena, keys_path)),
				     basename(arena_strdup(arena, own)) };
	const char *directory = directory_of(keys_path, arena);
	const char *inside = below(resolve(data_dir, arena), resolve(directory, arena));
	DIR *list = opendir(data_dir);

	visit_directory(&sweep, directory, false);
	convert_copy(&sweep, arena_printf(arena, "%s/" KEY_FILE_OF_TAKEOVER, data_dir));
	if (list == NULL)
		return;
	for (const struct dirent *entry; (entry = readdir(list)) != NULL;) {
		const char *former = arena_printf(arena, "%s/%s", data_dir, entry->d_name);

		if (!matches("former-*", entry->d_name) || access(arena_printf(arena, "%s/.", former), F_OK) != 0)
			continue;
		convert_copy(&sweep, arena_printf(arena, "%s/" KEY_FILE_OF_TAKEOVER, former));
		if (inside != NULL)
			visit_directory(&sweep, arena_printf(arena, "%s%s", former, inside), true);
	}
	closedir(list);
}
