/* SPDX-License-Identifier: Apache-2.0 */
/* `snapshot restore` (peers.md "Commands"), and its restore into a running cluster. snapshot_rebuild.c has the offline
 * restore. */
#include "base/gotext.h"
#include "cli/reach.h"
#include "cmd/cluster/snapshot_input.h"
#include "cmd/cluster/snapshot_rebuild.h"
#include "cmd/commands.h"

#include "cluster.pb-c.h"

#include "base/file.h"
#include "base/log.h"
#include "cli/client.h"
#include "cli/context.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "cmd/cluster/restore_plan.h"
#include "config/settings.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

struct restore_options {
	struct cli_flags cli;
	struct snapshot_input_flags input;
	const char *as;
	bool dry_run, missing_only, yes, online, new_ca;
};

/* --- into the running cluster --- */

#define RESTORE CLUSTER_API "SnapshotRestore"

enum { PIECE = 256 << 10, EXIT_UNKNOWN_OUTCOME = 2, ATTEMPTS = 3 };

struct upload {
	struct cli *cli;
	int fd;
	const struct snapshot_file *file;
	const struct snapshot_diff *confirmed; /* NULL: the restore may change whatever it finds */
	void *reply;
};

/* *all: the whole file has left this process: from then on it may happen. */
static enum code send_file(struct client *client, const struct upload *upload, bool *all, struct err *err)
{
	uint64_t len = upload->file->about.len;
	OWN_BUF bytes = { 0 };

	buf_reserve(&bytes, PIECE);
	for (uint64_t at = 0; at < len;) {
		Pb__SnapshotPiece piece = PB__SNAPSHOT_PIECE__INIT;
		ssize_t got = file_pread(upload->fd, bytes.data, PIECE, at);

		if (got <= 0)
			return err_errno(err, CODE_INTERNAL, got < 0 ? errno : ENODATA, "read", upload->file->path);
		piece.length = at == 0 ? len : 0;
		if (at == 0 && upload->confirmed != NULL) {
			piece.expects = snapshot_diff_expectations(upload->confirmed);
			piece.n_expects = RESTORED_KINDS;
		}
		piece.data = (ProtobufCBinaryData){ (size_t)got, bytes.data };
		*all = at + (uint64_t)got == len;
		TRY(client_send(client, &piece, err));
		at += (uint64_t)got;
	}
	return client_send_end(client, err);
}

static enum code attempt_upload(struct client *client, struct reach_call *call, struct err *err)
{
	struct upload *upload = call->arg;
	bool all = false;
	enum code rc = client_stream(client, RESTORE, err);

	if (rc == CODE_OK)
		rc = send_file(client, upload, &all, err);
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

/* `c` is NULL if the server has not counted the changes. */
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

static void print_restored(const struct cli *cli, const Pb__SnapshotRestored *r, const struct assessment *assessment)
{
	if (cli_json(cli)) {
		print_object(stdout, J_NUM("revision", r->revision), J_NUM("created", r->created),
			     J_NUM("updated", r->updated), J_NUM("deleted", r->deleted), J_NUM("kept", r->kept),
			     J_NUM("bundles", r->bundles), J_NUM("relationships", r->relationships),
			     J_STR("without_file", r->missing),
			     J_RAW("bundle_changes", changes_json(r->bundle_changes, cli->arena)),
			     J_RAW("relationship_changes", changes_json(r->relationship_changes, cli->arena)),
			     J_RAW(NULL, assessment_json(assessment)), J_BOOL("keys_restored", false),
			     J_IF(assessment->keys == KEYS_NOT_RESTORED, J_BOOL("other_cluster", true)));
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
	assessment_print_online(assessment, stdout);
}

static enum code restore_whole(struct cli *cli, const struct snapshot_file *file, const struct snapshot_diff *confirmed,
			       bool other_cluster, struct err *err)
{
	struct upload upload = { .cli = cli, .file = file, .confirmed = confirmed };
	struct reach_call call = { RESTORE, attempt_upload, &upload, .transfer = true };
	struct assessment assessment;
	enum code rc;

	TRY(assessment_make(file, "", cli->arena, &assessment, err));
	if (other_cluster)
		assessment.keys = KEYS_NOT_RESTORED;
	upload.fd = open(file->path, O_RDONLY | O_CLOEXEC);
	if (upload.fd < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", file->path);
	rc = BUSY("Restoring", cli_attempt(cli, &call, err));
	close(upload.fd);
	if (rc != CODE_OK) {
		cli->exit_code = cli->lost ? EXIT_UNKNOWN_OUTCOME : 0;
		return err_set(err, rc, "%s%s", go_status_text(cli->arena, rc, err->text),
			       cli->lost ? "\nThe restore may still have been applied (outcome unknown). You can "
					   "safely run the command again"
					 : "");
	}
	print_restored(cli, upload.reply, &assessment);
	return CODE_OK;
}

static enum code restore_missing(struct cli *cli, struct snapshot_diff *plan, bool other_cluster, struct err *err)
{
	size_t refused;
	enum code rc = BUSY("Creating missing records", restore_plan_create(cli, plan, &refused, err));

	cli->exit_code = EXIT_UNKNOWN_OUTCOME;
	if (rc != CODE_OK)
		return err_set(err, rc,
			       "%s\nSome records may already have been created. You can safely run the command again",
			       err->text);
	TRY(restore_plan_print(stdout, plan, cli_json(cli), other_cluster, err));
	return refused == 0
		       ? CODE_OK
		       : err_set(err, CODE_ABORTED,
				 "%zu of the missing records could not be created; all others were created", refused);
}

/* Returns whether the operator should confirm a warning. */
static bool warn(struct cli *cli, const struct restore_options *o, const struct snapshot_file *file,
		 const struct snapshot_diff *plan, bool other_cluster)
{
	bool outdated = restore_warn_bundles(snapshot_diff_partners(plan), o->missing_only);

	if (!o->missing_only)
		restore_warn_agent_names(cli, plan);
	if (other_cluster)
		restore_warn_other_cluster(file);
	return outdated || other_cluster;
}

static enum code plan_and_restore(struct cli *cli, const struct restore_options *o, const struct snapshot_file *file,
				  struct err *err)
{
	bool other_cluster = false, loses, warned;
	struct snapshot_diff *plan = NULL;
	struct reach *reach;
	enum code rc;

	TRY(cli_reach(cli, &reach, err));
	reach_advise_restore(reach);
	rc = BUSY("Comparing the snapshot with the current state", restore_plan(cli, file, &plan, &other_cluster, err));
	if (rc != CODE_OK && (!o->yes || o->dry_run || o->missing_only || rc == CODE_UNAVAILABLE))
		return rc;
	if (rc != CODE_OK) /* a confirmed restore needs no room for a second snapshot */
		terminal_say("Warning: cannot list the records that the restore changes or deletes, or check that the "
			     "snapshot is from this cluster: %s",
			     err->text);
	if (file->about.end->roles > 0)
		terminal_say(
			"Note: a running cluster keeps its own roles. Only an offline restore uses the roles in the "
			"snapshot.");
	if (plan == NULL)
		return restore_whole(cli, file, NULL, other_cluster, err);
	if (o->missing_only)
		TRY(restore_plan_keep_missing(plan, err));
	loses = snapshot_diff_loses(plan);
	if (o->dry_run)
		TRY(restore_plan_print(stdout, plan, cli_json(cli), other_cluster, err));
	else if (loses || (!o->yes && !o->missing_only))
		TRY(restore_plan_print(stderr, plan, false, other_cluster, err));
	warned = warn(cli, o, file, plan, other_cluster); /* after the list, which can be long */
	if (o->dry_run)
		return CODE_OK;
	if (o->missing_only)
		return restore_missing(cli, plan, other_cluster, err);
	if (!o->yes && (loses || warned))
		TRY(cli_confirm(cli,
				loses ? "The restore makes the changes listed above. To only create the missing "
					"records, use -missing-only."
				      : "The restore creates the records that this cluster lacks.",
				err));
	return restore_whole(cli, file, o->yes ? NULL : plan, other_cluster, err);
}

/* ABORTED: the cluster has changed since the comparison or during the upload, and nothing was restored. */
static enum code restore_online(struct cli *cli, const void *options, const struct snapshot_file *file, struct err *err)
{
	const struct restore_options *o = options;

	for (int attempt = 1;; attempt++) {
		enum code rc = plan_and_restore(cli, o, file, err);

		if (rc != CODE_ABORTED || cli->lost || o->missing_only)
			return rc;
		if (attempt == ATTEMPTS)
			return err_set(err, rc, "%s\nThe cluster keeps changing. Stop the clients that change it%s",
				       arena_strdup(cli->arena, err->text),
				       o->yes ? "" : ", or pass -yes to undo their changes too");
		terminal_say("The cluster has changed meanwhile, so nothing was restored. Comparing again.");
	}
}

/* --- the command --- */

static enum code restore_offline(struct cli *cli, const void *options, const struct snapshot_file *file,
				 struct err *err)
{
	const struct restore_options *o = options;
	struct rebuild_options rebuild = { o->input.source.data_dir, o->as, o->dry_run, o->new_ca };
	struct backup_source_flags flags = o->input.source;
	struct snapshot_file configured = *file;
	struct settings settings = { cli->arena };
	struct config config;

	log_set_level(LOG_ERROR); /* standard output is the report's */
	if (settings_parse(&settings, file->about.head->shared_settings, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot use the backup's shared settings");
	rebuild.settings = flags.settings = settings_text(&settings);
	if (file->config != NULL && strcmp(file->config->settings, flags.settings) != 0) {
		TRY(snapshot_input_load_config(&flags, cli->arena, &config, err));
		configured.config = &config;
	}
	return snapshot_rebuild(cli, &rebuild, &configured, err);
}

static enum code check_flags(const struct restore_options *o, bool offline, struct err *err)
{
	bool has_config = o->input.source.config[0] != '\0', has_data_dir = o->input.source.data_dir[0] != '\0';
	const enum code rc = CODE_INVALID_ARGUMENT;

	if (has_data_dir && (o->online || o->missing_only))
		return err_set(err, rc,
			       "-online and -missing-only apply to a running cluster and cannot be combined with "
			       "-dataDir");
	if (has_data_dir && !has_config && o->dry_run)
		return err_set(err, rc,
			       "to test an offline restore with -dry-run, pass -config; or use `" NAME
			       " drill restore`");
	if (offline && !has_data_dir && o->cli.servers[0] != '\0')
		return err_set(err, rc,
			       "-config restores offline on this machine; to restore into the cluster of -server, also "
			       "pass -online");
	if (offline && o->cli.context[0] != '\0' && strcmp(o->cli.context, CONTEXT_LOCAL) != 0)
		return err_set(err, rc,
			       "-config and -dataDir restore offline on this machine; to restore into the cluster of "
			       "-context, pass -config with -online");
	if (!offline && o->as[0] != '\0')
		return err_set(err, rc, "-as requires -dataDir or -config, and applies only to an offline restore");
	if (o->new_ca && !(offline && has_config))
		return err_set(err, rc, "-newCA requires -config, and applies only to an offline restore");
	if (!offline && o->input.keys[0] != '\0')
		return err_set(err, rc,
			       "-keys applies only to an offline restore, because a running cluster keeps its own "
			       "keys; to rebuild a lost cluster, use `" NAME " init -restore`");
	return CODE_OK;
}

static enum code run_restore(struct cli *cli, const void *options, struct err *err)
{
	const struct restore_options *o = options;
	const struct backup_source_flags *source = &o->input.source;
	bool offline = source->data_dir[0] != '\0' || (source->config[0] != '\0' && !o->online && !o->missing_only);
	struct snapshot_input input = { "snapshot restore", &o->input };

	TRY(check_flags(o, offline, err));
	TRY(snapshot_input_configure(cli, &input, err));
	if (!offline)
		return snapshot_with_input(cli, &input, restore_online, options, err);
	if (input.config != NULL && !o->dry_run) /* before a long download; a dry run first prints its findings */
		TRY(snapshot_rebuild_check_target(input.config, err));
	input.near = input.config != NULL ? input.config->data_dir : source->data_dir;
	return snapshot_with_input(cli, &input, restore_offline, options, err);
}

static const struct flag restore_flags[] = {
	CLI_LONG_FLAGS(struct restore_options),
	CLI_NOTE_FLAG(struct restore_options),
	SNAPSHOT_INPUT_FLAGS(struct restore_options),
	FLAG_STRING(struct restore_options, input.source.data_dir, "dataDir", "",
		    "Restore offline into this empty data directory, as a new single-node cluster. Without -config, "
		    "the keys are not restored"),
	FLAG_STRING(struct restore_options, as, "as", "",
		    "Offline: name of the member whose keys the restored node uses (default: the member whose keys "
		    "match, or else the member that took the snapshot)"),
	FLAG_BOOL(struct restore_options, new_ca, "newCA",
		  "With -config: restore even if the keys are missing, do not match or are too old. Every agent then "
		  "needs a new bootstrap bundle"),
	FLAG_BOOL(struct restore_options, online, "online",
		  "Restore into the running cluster, and use -config only to find the backup"),
	FLAG_BOOL(struct restore_options, dry_run, "dry-run",
		  "Change nothing. List what would be created, changed and deleted, or with -config, run the checks "
		  "of an offline restore"),
	FLAG_BOOL(struct restore_options, missing_only, "missing-only",
		  "Create only the records that the running cluster lacks; change and delete nothing"),
	FLAG_BOOL(struct restore_options, yes, "yes", "Do not ask for confirmation"),
	FLAG_END,
};
const struct cli_command cmd_snapshot_restore = { { "snapshot restore", restore_flags, "FILE",
						    .lenient = "identity keys as" },
						  sizeof(struct restore_options),
						  run_restore };
