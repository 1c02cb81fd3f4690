/* SPDX-License-Identifier: Apache-2.0 */
/* `snapshot restore` (peers.md "Commands"): into the running cluster; with -dataDir offline, a new cluster of
 * one in an empty directory. */
#include "cli/reach.h"
#include "cmd/cluster/snapshot.h"
#include "cmd/commands.h"

#include "cluster.pb-c.h"

#include "base/file.h"
#include "base/gotime.h"
#include "base/log.h"
#include "cli/client.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "cmd/cluster/restore_plan.h"
#include "raft/offline.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct restore_options {
	struct cli_flags cli;
	const char *data_dir, *as;
	bool dry_run, missing_only, yes;
};

/* --- offline --- */

static void print_made(const struct cli *cli, const char *data_dir, const struct offline_restored *made)
{
	const struct restore_report *report = &made->report;
	char time[GO_TIME_MAX];

	if (cli_json(cli)) {
		print_object(stdout, J_STR("data_dir", data_dir), J_STR("name", made->name),
			     J_STR("cluster_id", made->cluster_id), J_NUM("epoch", made->epoch),
			     J_NUM("revision", made->revision), J_NUM("entries", report->entries),
			     J_NUM("agents", report->agents), J_NUM("agents_marked", report->marked),
			     J_NUM("bundles", made->snapshot.end->bundles),
			     J_NUM("relationships", report->relationships), J_NUM("members_removed", report->members),
			     J_STR("digest", snapshot_digest_hex(&made->snapshot, cli->arena)));
		return;
	}
	printf("Restored         : %s, cluster %s, epoch %" PRIu64 ", revision %" PRIu64 "\n", data_dir,
	       made->cluster_id, made->epoch, made->revision);
	printf("Digest           : sha256:%s\n", snapshot_digest_hex(&made->snapshot, cli->arena));
	printf("Entries          : %" PRIu64 "\n", report->entries);
	printf("Agents           : %" PRIu64 " (%" PRIu64 " may present one SVID that is newer than the snapshot)\n",
	       report->agents, report->marked);
	printf("Federated bundles: %" PRIu64 "\n", made->snapshot.end->bundles);
	printf("Relationships    : %" PRIu64 "\n", report->relationships);
	printf("Removed          : %" PRIu64 " former members\n", report->members);
	printf("Older            : the data is from %s; later changes are lost\n",
	       go_time_rfc3339(made->snapshot.head->taken_at, time));
	printf("Not in a snapshot: CA keys, join tokens, request IDs\n");
	printf("If you have a backup of the keys, put it where the KeyManager expects it. Then start the server with "
	       "its\nprevious configuration, and add nodes with `" NAME " cluster token`\n");
}

static enum code restore_offline(struct cli *cli, const struct restore_options *o, const char *path, struct err *err)
{
	struct offline_restored made;

	if (o->dry_run || o->missing_only)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-dry-run and -missing-only apply to a running cluster and cannot be combined with "
			       "-dataDir; to test an offline restore, use `" NAME " drill restore`");
	log_set_level(LOG_ERROR); /* standard output is the report's */
	TRY(BUSY("Restoring", offline_restore(o->data_dir, path, o->as[0] == '\0' ? NULL : o->as, cli->arena, &made, err)));
	print_made(cli, o->data_dir, &made);
	return CODE_OK;
}

/* --- into the running cluster --- */

#define RESTORE "/" NAME ".cluster.v1.Cluster/SnapshotRestore"

enum { PIECE = 256 << 10, EXIT_UNKNOWN_OUTCOME = 2 };

/* *all: the whole file has left this process: from then on it may happen. */
static enum code send_file(struct client *client, int fd, const char *path, uint64_t len, bool *all, struct err *err)
{
	OWN_BUF bytes = { 0 };

	buf_reserve(&bytes, PIECE);
	for (uint64_t at = 0; at < len;) {
		Pb__SnapshotPiece piece = PB__SNAPSHOT_PIECE__INIT;
		ssize_t got = file_pread(fd, bytes.data, PIECE, at);

		if (got <= 0)
			return err_errno(err, CODE_INTERNAL, got < 0 ? errno : ENODATA, "read", path);
		piece.length = at == 0 ? len : 0;
		piece.data = (ProtobufCBinaryData){ (size_t)got, bytes.data };
		*all = at + (uint64_t)got == len;
		TRY(client_send(client, &piece, err));
		at += (uint64_t)got;
	}
	return client_send_end(client, err);
}

struct upload {
	struct cli *cli;
	int fd;
	const char *path;
	uint64_t len;
	void *reply;
};

static enum code attempt_upload(struct client *client, struct reach_call *call, struct err *err)
{
	struct upload *upload = call->arg;
	bool all = false;
	enum code rc = client_stream(client, RESTORE, err);

	if (rc == CODE_OK)
		rc = send_file(client, upload->fd, upload->path, upload->len, &all, err);
	if (rc == CODE_OK)
		rc = client_recv(client, &pb__snapshot_restored__descriptor, upload->cli->arena, &upload->reply, err);
	if (rc == CODE_OK && upload->reply == NULL)
		rc = err_set(err, CODE_INTERNAL, "the server sent no response");
	if (rc != CODE_OK) {
		upload->cli->lost |= all && reach_was_lost(client);
		client_stream_end(client);
	}
	return rc;
}

static enum code restore_at_any(struct cli *cli, int fd, const char *path, uint64_t len, Pb__SnapshotRestored **out,
				struct err *err)
{
	struct upload upload = { cli, fd, path, len, NULL };

	TRY(cli_attempt(cli, &(struct reach_call){ RESTORE, attempt_upload, &upload, .transfer = true }, err));
	*out = upload.reply;
	return CODE_OK;
}

/* `c` is NULL while a member of the cluster is older than 0.3.0. */
static const char *changes_json(const Pb__SnapshotChanges *c, struct arena *arena)
{
	return c == NULL ? "null"
			 : json_object_text(arena, J_NUM("created", c->created), J_NUM("updated", c->updated),
					    J_NUM("deleted", c->deleted));
}

static const char *changes_text(const Pb__SnapshotChanges *c, struct arena *arena)
{
	if (c == NULL || c->created + c->updated + c->deleted == 0)
		return "";
	return arena_printf(arena, " (%" PRIu64 " created, %" PRIu64 " reverted, %" PRIu64 " deleted)", c->created,
			    c->updated, c->deleted);
}

static void print_restored(const struct cli *cli, const Pb__SnapshotRestored *r)
{
	if (cli_json(cli)) {
		print_object(stdout, J_NUM("revision", r->revision), J_NUM("created", r->created),
			     J_NUM("updated", r->updated), J_NUM("deleted", r->deleted), J_NUM("kept", r->kept),
			     J_NUM("bundles", r->bundles), J_NUM("relationships", r->relationships),
			     J_STR("without_file", r->missing),
			     J_RAW("bundle_changes", changes_json(r->bundle_changes, cli->arena)),
			     J_RAW("relationship_changes", changes_json(r->relationship_changes, cli->arena)));
		return;
	}
	printf("Restored         : revision %" PRIu64 "\n", r->revision);
	printf("Entries          : %" PRIu64 " created, %" PRIu64 " reverted, %" PRIu64 " deleted, %" PRIu64
	       " unchanged\n",
	       r->created, r->updated, r->deleted, r->kept);
	printf("Federated bundles: %" PRIu64 "%s\n", r->bundles, changes_text(r->bundle_changes, cli->arena));
	printf("Relationships    : %" PRIu64 "%s\n", r->relationships,
	       changes_text(r->relationship_changes, cli->arena));
	if (r->missing[0] != '\0')
		printf("Without the file : %s (did not receive the snapshot file, and will catch up from a Raft "
		       "snapshot)\n",
		       r->missing);
}

static enum code restore_whole(struct cli *cli, const char *path, uint64_t len, struct err *err)
{
	Pb__SnapshotRestored *restored = NULL;
	enum code rc;
	int fd;

	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", path);
	rc = BUSY("Restoring", restore_at_any(cli, fd, path, len, &restored, err));
	close(fd);
	if (rc != CODE_OK) {
		cli->exit_code = cli->lost ? EXIT_UNKNOWN_OUTCOME : 0;
		return err_set(err, rc, "rpc error: code = %s desc = %s%s", code_name((int)rc), err->text,
			       cli->lost ? "\nThe restore may still have been applied (outcome unknown). You can "
					   "safely run the command again"
					 : "");
	}
	print_restored(cli, restored);
	return CODE_OK;
}

static enum code restore_missing(struct cli *cli, struct snapshot_diff *plan, struct err *err)
{
	size_t refused;
	enum code rc = BUSY("Creating missing records", restore_plan_create(cli, plan, &refused, err));

	cli->exit_code = EXIT_UNKNOWN_OUTCOME;
	if (rc != CODE_OK)
		return err_set(err, rc,
			       "%s\nSome records may already have been created. You can safely run the command again",
			       err->text);
	TRY(restore_plan_print(stdout, plan, cli_json(cli), err));
	return refused == 0
		       ? CODE_OK
		       : err_set(err, CODE_ABORTED,
				 "%zu of the missing records could not be created; all others were created", refused);
}

static enum code restore_online(struct cli *cli, const struct restore_options *o, const char *path, struct err *err)
{
	bool asks = !o->yes && isatty(STDIN_FILENO) && isatty(STDERR_FILENO);
	struct snapshot_diff *plan = NULL;
	struct snapshot_about about;
	enum code rc;

	if (o->as[0] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "-as requires -dataDir");
	TRY(snapshot_check(cli, path, &about, err));
	rc = BUSY("Comparing the snapshot with the current state", restore_plan(cli, path, &about, &plan, err));
	if (rc != CODE_OK && (asks || o->dry_run || o->missing_only || rc == CODE_UNAVAILABLE))
		return rc;
	if (rc != CODE_OK) /* a script's restore needs no room for a second snapshot */
		terminal_say("Warning: cannot list the records that the restore changes or deletes: %s", err->text);
	if (o->missing_only)
		TRY(restore_plan_keep_missing(plan, err));
	if (o->dry_run)
		return restore_plan_print(stdout, plan, cli_json(cli), err);
	if (o->missing_only)
		return restore_missing(cli, plan, err);
	if (plan != NULL && snapshot_diff_loses(plan)) {
		TRY(restore_plan_print(stderr, plan, false, err));
		if (asks)
			TRY(terminal_confirm(stderr,
					     "The restore discards all changes made since the snapshot. To keep them, "
					     "use -missing-only.",
					     err));
	}
	return restore_whole(cli, path, about.len, err);
}

static enum code restore_file(struct cli *cli, const void *options, const char *path,
			      const char *name __attribute__((unused)), struct err *err)
{
	const struct restore_options *o = options;

	return o->data_dir[0] != '\0' ? restore_offline(cli, o, path, err) : restore_online(cli, o, path, err);
}

static enum code run_restore(struct cli *cli, const void *options, struct err *err)
{
	return snapshot_with_input(cli, "snapshot restore", restore_file, options, err);
}

static const struct flag restore_flags[] = {
	CLI_LONG_FLAGS(struct restore_options),
	FLAG_STRING(struct restore_options, data_dir, "dataDir", "",
		    "Restore offline into this empty data directory, as a new single-node cluster"),
	FLAG_STRING(struct restore_options, as, "as", "",
		    "With -dataDir: name of the member whose keys the restored node uses (default: the member that "
		    "took the snapshot)"),
	FLAG_BOOL(struct restore_options, dry_run, "dry-run",
		  "List what would be created, changed and deleted, and change nothing"),
	FLAG_BOOL(struct restore_options, missing_only, "missing-only",
		  "Create only the records that the cluster lacks; change and delete nothing"),
	FLAG_BOOL(struct restore_options, yes, "yes",
		  "Do not ask for confirmation (the command asks only on a terminal)"),
	FLAG_END,
};
const struct cli_command cmd_snapshot_restore = {
	{ "snapshot restore", restore_flags, "FILE" }, sizeof(struct restore_options), run_restore, .words = true
};
