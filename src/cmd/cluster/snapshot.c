/* SPDX-License-Identifier: Apache-2.0 */
/* `snapshot inspect` (peers.md "Commands"), and how commands open and print a snapshot file. */
#include "cmd/cluster/snapshot.h"

#include "base/file.h"
#include "base/gotime.h"
#include "base/gunzip.h"
#include "base/io_source.h"
#include "cli/input.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "cmd/commands.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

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

/* --- standard streams: into and out of a container that has no shell and no place for files --- */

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

		rc = snapshot_open_unnamed(cli->arena, &file, path, err);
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

struct inspect_options {
	struct cli_flags cli;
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

static const struct flag inspect_flags[] = { CLI_OUTPUT_FLAG(struct inspect_options), FLAG_END };
const struct cli_command cmd_snapshot_inspect = {
	{ "snapshot inspect", inspect_flags, "FILE" }, sizeof(struct inspect_options), run_inspect, .words = true
};
