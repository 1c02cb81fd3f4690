/* SPDX-License-Identifier: Apache-2.0 */
/* `snapshot save`, and the download that other commands share. A file has a temporary name until it is complete,
 * verified and synced, so an interrupted save leaves the previous file in place. */
#include "base/gotext.h"
#include "cmd/cluster/snapshot.h"

#include "base/file.h"
#include "base/file_access.h"
#include "cli/client.h"
#include "cli/interrupt.h"
#include "cli/reach.h"
#include "cli/terminal.h"
#include "cluster.pb-c.h"
#include "cmd/commands.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SAVE CLUSTER_API "SnapshotSave"
#define RECIPIENT_SEPARATORS ", \t\r\n"

/* --- the download --- */

static enum code write_piece(int fd, const char *path, const Pb__SnapshotPiece *piece, uint64_t *at, struct err *err)
{
	if (!file_pwrite(fd, piece->data.data, piece->data.len, *at))
		return err_errno(err, CODE_INTERNAL, errno, "write", path);
	*at += piece->data.len;
	return CODE_OK;
}

static enum code receive(struct client *client, int fd, const char *path, uint64_t *at, struct err *err)
{
	Pb__SnapshotSaveRequest request = PB__SNAPSHOT_SAVE_REQUEST__INIT;
	uint64_t length = 0;

	TRY(client_stream(client, SAVE, err));
	TRY(client_send(client, &request, err));
	TRY(client_send_end(client, err));
	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		void *message = NULL;

		TRY(client_recv(client, &pb__snapshot_piece__descriptor, arena, &message, err));
		if (message == NULL)
			break;
		if (*at == 0)
			length = ((const Pb__SnapshotPiece *)message)->length;
		TRY(write_piece(fd, path, message, at, err));
	}
	if (*at != length || length == 0)
		return err_set(err, CODE_DATA_LOSS,
			       "incomplete snapshot: the server sent %" PRIu64 " of %" PRIu64 " bytes", *at, length);
	return CODE_OK;
}

struct download {
	int fd;
	const char *path;
};

/* Another server is tried only if no data has arrived. */
static enum code attempt_download(struct client *client, struct reach_call *call, struct err *err)
{
	const struct download *download = call->arg;
	uint64_t at = 0;
	enum code rc = receive(client, download->fd, download->path, &at, err);

	client_stream_end(client);
	call->final = at > 0;
	return rc;
}

static enum code receive_from_any(struct cli *cli, int fd, const char *path, struct err *err)
{
	struct reach_call call = { SAVE, attempt_download, &(struct download){ fd, path }, .transfer = true };
	struct reach *reach;
	enum code rc;

	TRY(cli_reach(cli, &reach, err));
	rc = reach_call(reach, &cli->client, &call, err);
	return rc == CODE_OK ? rc : err_set(err, rc, "%s", go_status_text(cli->arena, rc, err->text));
}

static enum code fetch(struct cli *cli, const struct io_file *to, struct snapshot_file *out, struct err *err)
{
	enum code rc;

	terminal_busy("Taking a snapshot");
	rc = receive_from_any(cli, to->fd, to->name, err);
	if (rc == CODE_OK && fsync(to->fd) != 0)
		rc = err_errno(err, CODE_INTERNAL, errno, "sync", to->name);
	terminal_idle();
	TRY(rc);
	return snapshot_check(cli, out, err);
}

/* The file stays open until this process exits. */
static enum code fetch_unnamed(struct cli *cli, struct io_file *file, struct snapshot_file *out, struct err *err)
{
	TRY(snapshot_open_unnamed(NULL, cli->arena, file, &out->path, err));
	return fetch(cli, file, out, err);
}

enum code snapshot_fetch_unnamed(struct cli *cli, const char **path, struct snapshot_about *out, struct err *err)
{
	struct snapshot_file fetched = { 0 };
	struct io_file file;

	TRY(fetch_unnamed(cli, &file, &fetched, err));
	*path = fetched.path;
	*out = fetched.about;
	return CODE_OK;
}

/* --- the destination --- */

/* Downloads the snapshot into an unnamed file, and verifies it, before the first byte goes to `to`. */
static enum code fetch_and_copy(struct cli *cli, struct age_recipients recipients, struct io_file *to,
				struct snapshot_file *out, struct err *err)
{
	struct io_file plain;
	struct archive_content content = { io_from_file(&plain), &out->about };

	TRY(fetch_unnamed(cli, &plain, out, err));
	if (recipients.n == 0) {
		TRY(snapshot_file_sum(out->path, &out->archive.sum, err));
		return io_copy(content.snapshot, io_to_file(to), err);
	}
	out->archive.encrypted = out->archive.is_tar = true;
	content.usable_until_s = validity_of(&out->authorities, out->about.head->node_id).usable_until_s;
	return BUSY("Encrypting the snapshot",
		    archive_write(&content, recipients, io_to_file(to), &out->archive.sum, err));
}

static enum code fill_file(struct cli *cli, struct age_recipients recipients, struct io_file *file,
			   struct snapshot_file *out, struct err *err)
{
	if (recipients.n == 0) {
		out->path = file->name;
		TRY(fetch(cli, file, out, err));
		return snapshot_file_sum(out->path, &out->archive.sum, err);
	}
	TRY(fetch_and_copy(cli, recipients, file, out, err));
	return fsync(file->fd) == 0 ? CODE_OK : err_errno(err, CODE_INTERNAL, errno, "sync", file->name);
}

static enum code save_to_file(struct cli *cli, struct age_recipients recipients, const char *path,
			      struct snapshot_file *out, struct err *err)
{
	struct io_file temporary = { .name = arena_printf(cli->arena, "%s.part", path) };
	struct stat st;
	enum code rc;

	if (stat(path, &st) == 0 && !S_ISREG(st.st_mode))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "refusing to replace \"%s\", which is not a regular file; choose another path, or - for "
			       "standard output",
			       path);
	/* The directory can belong to another user, who may have put a link at the temporary name. */
	unlink(temporary.name);
	temporary.fd = open(temporary.name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (temporary.fd < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", temporary.name);
	interrupt_removes(temporary.name);
	rc = fill_file(cli, recipients, &temporary, out, err);
	if (rc == CODE_OK)
		file_access_inherit(temporary.fd, path);
	close(temporary.fd);
	if (rc == CODE_OK && (rename(temporary.name, path) != 0 || !file_sync_parent(path)))
		rc = err_errno(err, CODE_INTERNAL, errno, "rename", temporary.name);
	if (rc != CODE_OK)
		unlink(temporary.name);
	interrupt_removes(NULL);
	return rc;
}

enum code snapshot_fetch(struct cli *cli, const char *path, struct snapshot_about *out, struct err *err)
{
	struct snapshot_file saved = { 0 };

	TRY(save_to_file(cli, (struct age_recipients){ 0 }, path, &saved, err));
	*out = saved.about;
	return CODE_OK;
}

static enum code save_to_stdout(struct cli *cli, struct age_recipients recipients, struct snapshot_file *out,
				struct err *err)
{
	if (isatty(STDOUT_FILENO))
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"refusing to write binary data to a terminal; redirect standard output, and do not pass -t "
			"to `kubectl exec`, `docker exec` or `ssh`");
	return fetch_and_copy(cli, recipients, &(struct io_file){ STDOUT_FILENO, "the snapshot" }, out, err);
}

/* --- the command --- */

struct save_options {
	struct cli_flags cli;
	struct strings recipients;
};

static enum code parse_recipients(struct strings values, struct arena *arena, struct age_recipients *out,
				  struct err *err)
{
	OWN_BUF parsed = { 0 };

	for (size_t i = 0; i < values.n; i++) {
		char *rest, *word = strtok_r(arena_strdup(arena, values.items[i]), RECIPIENT_SEPARATORS, &rest);

		/* An unset shell variable must not turn encryption off. */
		if (word == NULL)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "-recipient is empty; expected a public key (age1...)");
		for (; word != NULL; word = strtok_r(NULL, RECIPIENT_SEPARATORS, &rest)) {
			struct age_recipient recipient;

			if (age_recipient_parse(word, &recipient, err) != CODE_OK)
				return err_wrap(err, CODE_INVALID_ARGUMENT, "-recipient");
			buf_append(&parsed, &recipient, sizeof recipient);
		}
	}
	*out = (struct age_recipients){ .n = parsed.len / sizeof *out->items };
	if (out->n > 0)
		out->items = arena_memdup(arena, parsed.data, parsed.len);
	return CODE_OK;
}

static enum code run_save(struct cli *cli, const void *options, struct err *err)
{
	const struct save_options *o = options;
	struct age_recipients recipients;
	struct snapshot_file file = { 0 };
	bool to_stdout;

	if (cli->rest.argc != 1)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "expected exactly one snapshot file; usage: " NAME " snapshot save FILE");
	TRY(parse_recipients(o->recipients, cli->arena, &recipients, err));
	file.name = cli->rest.argv[0];
	to_stdout = strcmp(file.name, "-") == 0;
	TRY(to_stdout ? save_to_stdout(cli, recipients, &file, err)
		      : save_to_file(cli, recipients, file.name, &file, err));
	return snapshot_print(cli, to_stdout ? stderr : stdout, &file, err);
}

static const struct flag save_flags[] = {
	CLI_LONG_FLAGS(struct save_options),
	FLAG_STRINGS(struct save_options, recipients, "recipient",
		     "Write a tar archive that is encrypted for this age public key (age1...). Repeat the flag, or "
		     "separate several keys with commas"),
	FLAG_END,
};
const struct cli_command cmd_snapshot_save = { { "snapshot save", save_flags, "FILE" },
					       sizeof(struct save_options),
					       run_save };
