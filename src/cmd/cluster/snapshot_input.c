/* SPDX-License-Identifier: Apache-2.0 */
/* A plain snapshot file is read in place. Any other input is unpacked into a temporary file without a name. Private
 * keys stay in memory. */
#include "cmd/cluster/snapshot_input.h"

#include "base/file.h"
#include "base/memory.h"
#include "base/span_text.h"
#include "base/string_list.h"
#include "base/text_file.h"
#include "ca/key_cipher.h"
#include "cli/input.h"
#include "cli/terminal.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* --- the command line and the configuration --- */

static bool is_standard_input(const char *name)
{
	return strcmp(name, "-") == 0 || strcmp(name, "/dev/stdin") == 0;
}

bool snapshot_input_needs_config(const char *name)
{
	return strcmp(name, SNAPSHOT_LATEST) == 0 || text_after(name, "s3://");
}

enum code snapshot_input_load_config(const struct backup_source_flags *flags, struct arena *arena,
				     struct config *config, struct err *err)
{
	struct config_notes notes;
	size_t n = 0;

	TRY(backup_source_load(flags, arena, config, err));
	for (size_t i = 0; i < config->n_plugins; i++)
		if (strcmp(config->plugins[i].type, "KeyManager") == 0 ||
		    strcmp(config->plugins[i].type, "UpstreamAuthority") == 0)
			config->plugins[n++] = config->plugins[i];
	config->n_plugins = n;
	if (config_plugins(config, arena, &notes, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT,
				"invalid configuration (run `" NAME " validate` for details)");
	return CODE_OK;
}

enum code snapshot_input_configure(struct cli *cli, struct snapshot_input *input, struct err *err)
{
	const struct snapshot_input_flags *flags = input->flags;
	const struct backup_source_flags *source = &flags->source;
	struct backup_destination *destination = NULL;
	const char *name;
	struct stat st;

	if (cli->rest.argc != 1)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "expected exactly one snapshot file; usage: " NAME " %s FILE", input->command);
	name = input->name = cli->rest.argv[0];
	if (is_standard_input(name) + is_standard_input(flags->identity) + is_standard_input(flags->keys) > 1)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "only one of the backup, -identity and -keys can be read from standard input");
	if (!is_standard_input(name) && !snapshot_input_needs_config(name) && source->name[0] == '\0' &&
	    stat(name, &st) == 0 && S_ISDIR(st.st_mode)) {
		destination = arena_zalloc(cli->arena, sizeof *destination);
		destination->block.directory = name;
		destination->trust_domain = "";
		destination->cluster_id = source->cluster;
		input->destination = destination;
		name = input->name = SNAPSHOT_LATEST;
	}
	if (!snapshot_input_needs_config(name) && (source->name[0] != '\0' || source->cluster[0] != '\0'))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-name and -cluster choose among the backups for `" SNAPSHOT_LATEST
			       "`, but \"%s\" names a file",
			       name);
	if (source->config[0] == '\0')
		return CODE_OK;
	input->config = arena_zalloc(cli->arena, sizeof *input->config);
	TRY(snapshot_input_load_config(source, cli->arena, input->config, err));
	if (destination != NULL)
		destination->trust_domain = input->config->trust_domain;
	return CODE_OK;
}

/* --- the snapshot --- */

struct unpacking {
	struct cli *cli;
	const struct snapshot_input *input;
	const struct age_identities *identities;
	struct snapshot_file *file;
	struct io_file copy;
	uint64_t copied, checked;
};

/* The copy is checked whenever its size has doubled, so that a wrong file cannot fill the disk. */
static enum code write_copy(void *ctx, struct span bytes, struct err *err)
{
	struct unpacking *u = ctx;

	TRY(io_to_file(&u->copy).write(&u->copy, bytes, err));
	u->copied += bytes.len;
	if (u->copied < 2 * u->checked + (64 << 10))
		return CODE_OK;
	u->checked = u->copied;
	return snapshot_check_start(u->file->path, err);
}

static enum code unpack(struct unpacking *u, struct io_reader in, struct err *err)
{
	TRY(snapshot_open_unnamed(u->input->near, u->cli->arena, &u->copy, &u->file->path, err));
	return BUSY("Reading the backup", archive_read(in, input_name(u->file->name), u->identities,
						       (struct io_writer){ write_copy, u }, &u->file->archive, err));
}

static enum code open_error(const char *name, int number, struct err *err)
{
	if (number == ENOENT && snapshot_input_needs_config(name))
		return err_set(err, CODE_NOT_FOUND,
			       "\"%s\" requires -config with the server's configuration file, whose backup block says "
			       "where the backups are; to rebuild a lost cluster, run `" NAME
			       " init -restore DESTINATION -identity KEY`",
			       name);
	return err_errno(err, number == ENOENT ? CODE_NOT_FOUND : CODE_INVALID_ARGUMENT, number, "open", name);
}

static enum code open_file(struct unpacking *u, struct err *err)
{
	const char *name = u->file->name;
	bool from_stdin = is_standard_input(name);
	struct io_file in = { from_stdin ? STDIN_FILENO : open(name, O_RDONLY | O_CLOEXEC), input_name(name) };
	uint8_t head[IO_PEEK_LEN];
	enum code rc = CODE_OK;
	ssize_t got;

	if (in.fd < 0)
		return open_error(name, errno, err);
	u->file->path = name;
	got = file_pread(in.fd, head, sizeof head, 0); /* fails for a pipe */
	if (from_stdin || got < 0 || archive_applies((struct span){ head, (size_t)got }))
		rc = unpack(u, io_from_file(&in), err);
	if (!from_stdin)
		close(in.fd);
	return rc;
}

static enum code find_entry(const struct backup_source *source, const char *name, const struct catalog_entry **out,
			    struct err *err)
{
	if (strcmp(name, SNAPSHOT_LATEST) == 0)
		return backup_source_latest(source, out, err);
	for (size_t i = 0; i < source->catalog.n; i++) {
		*out = &source->catalog.entries[i];
		if (strcmp(storage_location(source->block, (*out)->key, source->arena), name) == 0)
			return CODE_OK;
	}
	return err_set(err, CODE_NOT_FOUND,
		       "there is no backup \"%s\" in %s; `" NAME " snapshot list` shows the backups", name,
		       backup_source_location(source));
}

static enum code download_entry(const struct backup_source *source, void *ctx, struct err *err)
{
	struct unpacking *u = ctx;
	OWN_STRUCT(download) download = NULL;
	const struct catalog_entry *entry;

	TRY(find_entry(source, u->file->name, &entry, err));
	u->file->name = storage_location(source->block, entry->key, source->arena);
	TRY(download_begin(source->storage, entry->key, &download, err));
	return unpack(u, (struct io_reader){ download_read, download }, err);
}

static enum code open_stored(struct unpacking *u, struct err *err)
{
	const struct config *config = u->input->config;
	struct backup_source_flags flags = u->input->flags->source;

	for (size_t i = 0; flags.name[0] == '\0' && i < config->n_backups; i++) {
		const char *folder = arena_printf(u->cli->arena, "%s/", config->trust_domain);

		if (text_after(u->file->name, storage_location(&config->backups[i], folder, u->cli->arena)))
			flags.name = config->backups[i].name;
	}
	return backup_source_run(&flags, config, u->cli->arena, download_entry, u, err);
}

/* --- the keys --- */

/* /dev/stdin cannot be opened if it is a socket, or a pipe of another user, as with ssh and sudo. */
static enum code load_identities(const char *name, struct age_identities *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct io_file in = { STDIN_FILENO, input_name("-") };
	struct span text;
	enum code rc;

	if (!is_standard_input(name))
		return age_identities_load(name, out, err);
	if (isatty(STDIN_FILENO))
		terminal_say("Paste the private key, and then press Enter and Ctrl-D.");
	TRY(text_read_all(io_from_file(&in), in.name, TEXT_FILE_MAX, arena, &text, err));
	rc = age_identities_parse(text, in.name, out, err);
	explicit_bzero((void *)text.data, text.len);
	return rc;
}

/* The file may be encrypted for -identity, or be a copy from a KeyManager with encryption. */
static enum code read_keys(const struct snapshot_input *input, const struct age_identities *identities,
			   struct archive *archive, struct err *err)
{
	const char *path = is_standard_input(input->flags->keys) ? "/dev/stdin" : input->flags->keys;
	OWN_KEY_CIPHER own = { 0 };
	struct key_cipher borrowed = { *identities, (char *)input->flags->identity };
	struct key_table keys;

	if (input->config != NULL && key_cipher_open(input->config->key_manager->encryption, &own, NULL) == CODE_OK &&
	    own.identities.n > 0) {
		for (size_t i = 0; i < identities->n && own.identities.n < AGE_IDENTITIES_MAX; i++)
			own.identities.items[own.identities.n++] = identities->items[i];
		borrowed = own;
	}
	if (borrowed.identities.n == 0)
		borrowed.path = NULL;
	if (key_cipher_read(&borrowed, path, &keys, err) != CODE_OK)
		return err->code != CODE_UNAUTHENTICATED
			       ? err->code
			       : err_set(err, CODE_UNAUTHENTICATED,
					 "\"%s\" is encrypted; pass its private key with -identity FILE", path);
	if (!keys.there)
		return err_errno(err, CODE_NOT_FOUND, ENOENT, "open", path);
	key_table_done(&archive->keys);
	archive->keys = keys;
	archive->has_keys = true;
	return CODE_OK;
}

static enum code open_input(struct cli *cli, const struct snapshot_input *input, struct snapshot_file *file,
			    struct err *err)
{
	const struct snapshot_input_flags *flags = input->flags;
	OWN_AGE_IDENTITIES identities = { 0 };
	struct unpacking unpacking = { cli, input, &identities, file };

	if (flags->identity[0] != '\0' || flags->keys[0] != '\0' || input->config != NULL)
		memory_protect_secrets(false);
	if (flags->identity[0] != '\0' && load_identities(flags->identity, &identities, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "-identity");
	file->recipients = (struct strings){ arena_alloc(cli->arena, identities.n * sizeof(char *)), identities.n };
	for (size_t i = 0; i < identities.n; i++)
		file->recipients.items[i] =
			age_recipient_text(&identities.items[i].recipient, arena_alloc(cli->arena, AGE_KEY_TEXT));
	if (input->destination != NULL)
		TRY(backup_source_run_at(input->destination, cli->arena, download_entry, &unpacking, err));
	else if (input->config != NULL && snapshot_input_needs_config(file->name))
		TRY(open_stored(&unpacking, err));
	else
		TRY(open_file(&unpacking, err));
	if (flags->keys[0] != '\0' && read_keys(input, &identities, &file->archive, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "-keys");
	TRY(snapshot_check(cli, file, err));
	return file->path == file->name ? snapshot_file_sum(file->path, &file->archive.sum, err) : CODE_OK;
}

enum code snapshot_with_input(struct cli *cli, const struct snapshot_input *input, snapshot_work *work,
			      const void *options, struct err *err)
{
	struct snapshot_file file = { .name = input->name, .config = input->config };
	enum code rc = open_input(cli, input, &file, err);

	if (rc == CODE_OK)
		rc = work(cli, options, &file, err);
	archive_done(&file.archive);
	if (rc == CODE_OK || file.path == NULL || file.path == file.name)
		return rc;
	return err_set(err, rc, "%s", string_replace(cli->arena, err->text, file.path, input_name(file.name)));
}
