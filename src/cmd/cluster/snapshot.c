/* SPDX-License-Identifier: Apache-2.0 */
/* `snapshot inspect` (peers.md "Commands"), and how commands verify and print a snapshot file. */
#include "cmd/cluster/snapshot.h"

#include "base/gotime.h"
#include "cli/terminal.h"
#include "cmd/cluster/snapshot_assess.h"
#include "cmd/cluster/snapshot_input.h"
#include "cmd/commands.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

/* --- files --- */

static const char *nearest_existing(const char *path, struct arena *arena)
{
	char *at = arena_strdup(arena, path);

	while (access(at, F_OK) != 0 && strcmp(at, "/") != 0 && strcmp(at, ".") != 0)
		at = dirname(at);
	return at;
}

static int open_unnamed_in(const char *directory, struct arena *arena)
{
	int fd = open(directory, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
	char *name;

	if (fd >= 0 || errno != EOPNOTSUPP)
		return fd;
	name = arena_printf(arena, "%s/" NAME "-XXXXXX", directory);
	fd = mkostemp(name, O_CLOEXEC);
	if (fd >= 0)
		unlink(name);
	return fd;
}

enum code snapshot_open_unnamed(const char *near, struct arena *arena, struct io_file *file, const char **path,
				struct err *err)
{
	/* /tmp is often a small file system in memory. */
	const char *places[] = { near != NULL && near[0] != '\0' ? nearest_existing(near, arena) : NULL,
				 getenv("TMPDIR"), "/var/tmp", "/tmp" };
	struct io_file made = { -1 };

	for (size_t i = 0; made.fd < 0 && i < sizeof places / sizeof places[0]; i++) {
		if (places[i] == NULL || places[i][0] == '\0')
			continue;
		made.fd = open_unnamed_in(places[i], arena);
		made.name = arena_printf(arena, "a temporary copy of the snapshot in %s%s", places[i],
					 i > 0 ? " (set TMPDIR to use another directory)" : "");
	}
	if (made.fd < 0)
		made = (struct io_file){ memfd_create("snapshot", MFD_CLOEXEC), "a copy of the snapshot in memory" };
	if (made.fd < 0)
		return err_set(err, CODE_INTERNAL,
			       "cannot create a temporary file: %s; set TMPDIR to a writable directory",
			       strerror(errno));
	*file = made;
	*path = arena_printf(arena, "/proc/self/fd/%d", made.fd);
	return CODE_OK;
}

enum code snapshot_check(struct cli *cli, struct snapshot_file *file, struct err *err)
{
	TRY(BUSY("Verifying the snapshot", snapshot_verify(file->path, NULL, cli->arena, &file->about, err)));
	return validity_read(file->path, cli->arena, &file->authorities, err);
}

enum code snapshot_file_sum(const char *path, struct archive_sum *out, struct err *err)
{
	OWN_STRUCT(archive_summer) summer = archive_summer_new((struct io_writer){ 0 });
	struct io_file file = { open(path, O_RDONLY | O_CLOEXEC), path };
	enum code rc;

	if (file.fd < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", path);
	rc = io_copy(io_from_file(&file), (struct io_writer){ archive_summer_write, summer }, err);
	close(file.fd);
	if (rc == CODE_OK)
		*out = archive_summer_end(summer);
	return rc;
}

/* --- printing --- */

const char *snapshot_digest_hex(const struct snapshot_about *about, struct arena *arena)
{
	OWN_BUF hex = { 0 };

	buf_hex(&hex, about->digest, sizeof about->digest);
	return arena_strdup(arena, buf_text(&hex));
}

/* For a backup, the size of the whole file and not of the snapshot in it. */
static uint64_t size_of(const struct snapshot_file *file)
{
	return file->archive.is_tar || file->archive.encrypted ? file->archive.sum.len : file->about.len;
}

const char *snapshot_json(const struct snapshot_file *file, struct arena *arena)
{
	const struct snapshot_about *about = &file->about;
	const Pb__SnapshotHead *head = about->head;
	const Pb__SnapshotEnd *end = about->end;
	OWN_BUF content = { 0 };
	char time[GO_TIME_MAX];

	buf_hex(&content, end->content.data, end->content.len);
	return json_text(arena, J_STR("file", file->name), J_STR("trust_domain", head->trust_domain),
			 J_STR("cluster_id", head->cluster_id), J_NUM("epoch", head->epoch),
			 J_NUM("revision", head->revision), J_STR("taken_at", go_time_rfc3339(head->taken_at, time)),
			 J_STR("node", head->node), J_STR("version", head->software), J_NUM("entries", end->entries),
			 J_NUM("agents", end->agents), J_NUM("bundles", end->bundles),
			 J_NUM("relationships", end->relationships), J_NUM("roles", end->roles),
			 J_NUM("members", end->members), J_NUM("bytes", size_of(file)),
			 J_STR("content", buf_text(&content)), J_STR("digest", snapshot_digest_hex(about, arena)));
}

void snapshot_print_summary(const struct snapshot_file *file, struct arena *arena, FILE *out)
{
	const struct snapshot_about *about = &file->about;
	const Pb__SnapshotHead *head = about->head;
	const Pb__SnapshotEnd *end = about->end;
	char time[GO_TIME_MAX];

	fprintf(out, "Snapshot         : %s (%" PRIu64 " bytes)\n", printable(file->name), size_of(file));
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
	if (end->roles > 0)
		fprintf(out, "Roles            : %" PRIu64 "\n", end->roles);
	fprintf(out, "Digest           : sha256:%s\n", snapshot_digest_hex(about, arena));
}

enum code snapshot_print(const struct cli *cli, FILE *out, const struct snapshot_file *file, struct err *err)
{
	struct assessment assessment;

	TRY(assessment_make(file, "", cli->arena, &assessment, err));
	if (cli_json(cli)) {
		print_object(out, J_RAW(NULL, snapshot_json(file, cli->arena)),
			     J_RAW(NULL, assessment_json(&assessment)));
	} else {
		snapshot_print_summary(file, cli->arena, out);
		assessment_print(&assessment, out);
	}
	assessment_warn(&assessment);
	return CODE_OK;
}

/* --- inspect --- */

struct inspect_options {
	struct cli_flags cli;
	struct snapshot_input_flags input;
};

static enum code inspect(struct cli *cli, const void *options __attribute__((unused)), const struct snapshot_file *file,
			 struct err *err)
{
	return snapshot_print(cli, stdout, file, err);
}

static enum code run_inspect(struct cli *cli, const void *options, struct err *err)
{
	struct snapshot_input_flags flags = ((const struct inspect_options *)options)->input;
	struct snapshot_input input = { "snapshot inspect", &flags };

	if (cli->rest.argc == 1 && snapshot_input_needs_config(cli->rest.argv[0]))
		backup_source_find_config(&flags.source);
	TRY(snapshot_input_configure(cli, &input, err));
	return snapshot_with_input(cli, &input, inspect, options, err);
}

static const struct flag inspect_flags[] = {
	CLI_OUTPUT_FLAG(struct inspect_options),
	SNAPSHOT_INPUT_FLAGS(struct inspect_options),
	FLAG_END,
};
const struct cli_command cmd_snapshot_inspect = { { "snapshot inspect", inspect_flags, "FILE", .only_reads = true },
						  sizeof(struct inspect_options),
						  run_inspect };
