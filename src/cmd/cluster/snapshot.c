/* SPDX-License-Identifier: Apache-2.0 */
/* `snapshot save` and `snapshot inspect` (peers.md "Commands"). A file that is fetched has a name of its own
 * until it is whole, verified and synced: a save that is cut short leaves what was there before. */
#include "cmd/cluster/snapshot.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/file_access.h"
#include "base/gotime.h"
#include "base/gunzip.h"
#include "base/io_source.h"
#include "cli/client.h"
#include "cli/input.h"
#include "cli/interrupt.h"
#include "cli/print.h"
#include "cli/reach.h"
#include "cli/terminal.h"
#include "cluster.pb-c.h"
#include "cmd/commands.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SAVE "/" NAME ".cluster.v1.Cluster/SnapshotSave"

static enum code snapshot_file(const struct cli *cli, const char *command, const char **path, struct err *err)
{
	if (cli->rest.argc != 1)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "expected exactly one snapshot file; usage: " NAME " %s FILE", command);
	*path = cli->rest.argv[0];
	return CODE_OK;
}

enum code snapshot_check(struct cli *cli, const char *path, struct snapshot_about *out, struct err *err)
{
	return BUSY("Verifying the snapshot", snapshot_verify(path, NULL, cli->arena, out, err));
}

/* --- printing --- */

const char *snapshot_digest_hex(const struct snapshot_about *about, struct arena *arena)
{
	OWN_BUF hex = { 0 };

	buf_hex(&hex, about->digest, sizeof about->digest);
	return arena_strdup(arena, buf_text(&hex));
}

static void print_json(const struct cli *cli, FILE *out, const char *path, const struct snapshot_about *about)
{
	const Pb__SnapshotHead *head = about->head;
	const Pb__SnapshotEnd *end = about->end;
	OWN_BUF content = { 0 };
	char time[GO_TIME_MAX];

	buf_hex(&content, end->content.data, end->content.len);
	print_object(out, J_STR("file", path), J_STR("trust_domain", head->trust_domain),
		     J_STR("cluster_id", head->cluster_id), J_NUM("epoch", head->epoch),
		     J_NUM("revision", head->revision), J_STR("taken_at", go_time_rfc3339(head->taken_at, time)),
		     J_STR("node", head->node), J_STR("version", head->software), J_NUM("entries", end->entries),
		     J_NUM("agents", end->agents), J_NUM("bundles", end->bundles),
		     J_NUM("relationships", end->relationships), J_NUM("members", end->members),
		     J_NUM("bytes", about->len), J_STR("content", buf_text(&content)),
		     J_STR("digest", snapshot_digest_hex(about, cli->arena)));
}

void snapshot_print(const struct cli *cli, FILE *out, const char *path, const struct snapshot_about *about)
{
	const Pb__SnapshotHead *head = about->head;
	const Pb__SnapshotEnd *end = about->end;
	char time[GO_TIME_MAX];

	if (cli_json(cli)) {
		print_json(cli, out, path, about);
		return;
	}
	fprintf(out, "Snapshot         : %s (%" PRIu64 " bytes)\n", path, about->len);
	fprintf(out, "Trust domain     : %s\n", printable(head->trust_domain));
	if (head->cluster_id[0] != '\0')
		fprintf(out, "Cluster          : %s\n", printable(head->cluster_id));
	fprintf(out, "Epoch            : %" PRIu64 "\n", head->epoch);
	fprintf(out, "Revision         : %" PRIu64 "\n", head->revision);
	fprintf(out, "Taken at         : %s%s%s\n", go_time_rfc3339(head->taken_at, time),
		head->node[0] != '\0' ? " on " : "", printable(head->node));
	fprintf(out, "Entries          : %" PRIu64 "\n", end->entries);
	fprintf(out, "Agents           : %" PRIu64 "\n", end->agents);
	fprintf(out, "Federated bundles: %" PRIu64 "\n", end->bundles);
	fprintf(out, "Relationships    : %" PRIu64 "\n", end->relationships);
	fprintf(out, "Digest           : sha256:%s\n", snapshot_digest_hex(about, cli->arena));
}

/* --- save --- */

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
	if (rc != CODE_OK)
		return err_set(err, rc, "rpc error: code = %s desc = %s", code_name((int)rc), err->text);
	return CODE_OK;
}

static enum code fetch(struct cli *cli, int fd, const char *temporary, struct snapshot_about *out, struct err *err)
{
	enum code rc;

	terminal_busy("Taking a snapshot");
	rc = receive_from_any(cli, fd, temporary, err);
	if (rc == CODE_OK && fsync(fd) != 0)
		rc = err_errno(err, CODE_INTERNAL, errno, "sync", temporary);
	terminal_idle();
	TRY(rc);
	return snapshot_check(cli, temporary, out, err);
}

enum code snapshot_fetch(struct cli *cli, const char *path, struct snapshot_about *out, struct err *err)
{
	const char *temporary = arena_printf(cli->arena, "%s.part", path);
	struct stat st;
	enum code rc;
	int fd;

	if (stat(path, &st) == 0 && !S_ISREG(st.st_mode))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "refusing to replace \"%s\", which is not a regular file; choose another path, or - for "
			       "standard output",
			       path);
	/* The directory can belong to another user, who may have put a link at the temporary name. */
	unlink(temporary);
	fd = open(temporary, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", temporary);
	interrupt_removes(temporary);
	rc = fetch(cli, fd, temporary, out, err);
	if (rc == CODE_OK)
		file_access_inherit(fd, path);
	close(fd);
	if (rc == CODE_OK && (rename(temporary, path) != 0 || !file_sync_parent(path)))
		rc = err_errno(err, CODE_INTERNAL, errno, "rename", temporary);
	if (rc != CODE_OK)
		unlink(temporary);
	interrupt_removes(NULL);
	return rc;
}

/* --- standard streams: into and out of a container that has no shell and no place for files --- */

static enum code copy(FILE *from, FILE *to, struct err *err)
{
	char piece[4096];
	size_t n;

	while ((n = fread(piece, 1, sizeof piece, from)) > 0)
		if (fwrite(piece, 1, n, to) != n)
			return err_errno(err, CODE_INTERNAL, errno, "write", "the snapshot");
	if (ferror(from) || fflush(to) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "copy", "the snapshot");
	return CODE_OK;
}

/* A file without a name, and a path that leads to it as long as it is open. */
static enum code open_unnamed(struct arena *arena, FILE **file, const char **path, struct err *err)
{
	*file = tmpfile();
	if (*file == NULL)
		return err_errno(err, CODE_INTERNAL, errno, "create a temporary file in", P_tmpdir);
	*path = arena_printf(arena, "/proc/self/fd/%d", fileno(*file));
	return CODE_OK;
}

/* Whole and verified before the first byte is printed. */
static enum code fetch_to_stdout(struct cli *cli, struct snapshot_about *out, struct err *err)
{
	const char *path = NULL;
	FILE *file;
	enum code rc;

	TRY(open_unnamed(cli->arena, &file, &path, err));
	rc = fetch(cli, fileno(file), path, out, err);
	if (rc == CODE_OK)
		rc = copy(file, stdout, err);
	fclose(file);
	return rc;
}

enum code snapshot_fetch_unnamed(struct cli *cli, const char **path, struct snapshot_about *out, struct err *err)
{
	FILE *file; /* open until this process ends */

	TRY(open_unnamed(cli->arena, &file, path, err));
	return fetch(cli, fileno(file), *path, out, err);
}

static enum code copy_input(struct io_file *input, FILE *to, struct err *err)
{
	OWN_STRUCT(gunzip) plain = gunzip_new(io_from_file(input), input->name);
	char piece[4096];
	size_t n;

	do {
		TRY(gunzip_read(plain, piece, sizeof piece, &n, err));
		if (fwrite(piece, 1, n, to) != n || (n == 0 && fflush(to) != 0))
			return err_errno(err, CODE_INTERNAL, errno, "write a copy of the snapshot in", P_tmpdir);
	} while (n > 0);
	return CODE_OK;
}

static enum code open_plain(struct cli *cli, const char *name, const char **path, struct err *err)
{
	bool from_stdin = strcmp(name, "-") == 0;
	struct io_file input = { from_stdin ? STDIN_FILENO : open(name, O_RDONLY | O_CLOEXEC), input_name(name) };
	enum code rc = CODE_OK;
	uint8_t head[2];
	ssize_t got;

	if (input.fd < 0)
		return err_errno(err, errno == ENOENT ? CODE_NOT_FOUND : CODE_INVALID_ARGUMENT, errno, "open", name);
	*path = name;
	got = file_pread(input.fd, head, sizeof head, 0); /* fails for a pipe */
	if (from_stdin || got < 0 || gunzip_applies((struct span){ head, (size_t)got })) {
		FILE *file; /* open until this process ends */

		rc = open_unnamed(cli->arena, &file, path, err);
		if (rc == CODE_OK)
			rc = copy_input(&input, file, err);
	}
	if (!from_stdin)
		close(input.fd);
	return rc;
}

enum code snapshot_with_input(struct cli *cli, const char *command, snapshot_work *work, const void *options,
			      struct err *err)
{
	const char *name, *path, *shown;
	enum code rc;

	TRY(snapshot_file(cli, command, &name, err));
	TRY(open_plain(cli, name, &path, err));
	rc = work(cli, options, path, name, err);
	shown = rc != CODE_OK && path != name ? strstr(err->text, path) : NULL;
	if (shown == NULL)
		return rc;
	return err_set(err, rc, "%.*s%s%s", (int)(shown - err->text), err->text, input_name(name),
		       shown + strlen(path));
}

struct save_options {
	struct cli_flags cli;
};

static enum code run_save(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	struct snapshot_about about;
	const char *path;
	bool printed;

	TRY(snapshot_file(cli, "snapshot save", &path, err));
	printed = strcmp(path, "-") == 0;
	TRY(printed ? fetch_to_stdout(cli, &about, err) : snapshot_fetch(cli, path, &about, err));
	snapshot_print(cli, printed ? stderr : stdout, path, &about);
	return CODE_OK;
}

static const struct flag save_flags[] = { CLI_LONG_FLAGS(struct save_options), FLAG_END };
const struct cli_command cmd_snapshot_save = {
	{ "snapshot save", save_flags, "FILE" }, sizeof(struct save_options), run_save, .words = true
};

/* --- inspect --- */

static enum code inspect(struct cli *cli, const void *options __attribute__((unused)), const char *path,
			 const char *name, struct err *err)
{
	struct snapshot_about about;

	TRY(snapshot_check(cli, path, &about, err));
	snapshot_print(cli, stdout, name, &about);
	return CODE_OK;
}

static enum code run_inspect(struct cli *cli, const void *options, struct err *err)
{
	return snapshot_with_input(cli, "snapshot inspect", inspect, options, err);
}

static const struct flag inspect_flags[] = { CLI_OUTPUT_FLAG(struct save_options), FLAG_END };
const struct cli_command cmd_snapshot_inspect = {
	{ "snapshot inspect", inspect_flags, "FILE" }, sizeof(struct save_options), run_inspect, .words = true
};
