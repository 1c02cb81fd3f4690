/* SPDX-License-Identifier: Apache-2.0 */
/* `snapshot backup`: asks a node to take the backups of its configuration now. */
#include "base/gotime.h"
#include "cli/terminal.h"
#include "cluster.pb-c.h"
#include "cmd/commands.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

struct backup_options {
	struct cli_flags cli;
	const char *name;
};

static void print_json(const Pb__SnapshotBackedUp *reply, struct arena *arena)
{
	char taken_at[GO_TIME_MAX], usable_until[GO_TIME_MAX];
	OWN_BUF results = { 0 };

	for (size_t i = 0; i < reply->n_results; i++) {
		const Pb__BackupResult *r = reply->results[i];

		json_write_object(&results, J_STR("name", r->name), J_OPT("error", r->error),
				  J_OPT("warning", r->warning),
				  J_IF(r->error[0] == '\0', J_STR("location", r->location),
				       J_STR("taken_at", go_time_rfc3339(r->taken_at, taken_at)),
				       J_NUM("revision", r->revision), J_NUM("bytes", r->length),
				       J_STR("sha256", arena_hex(arena, r->sha256.data, r->sha256.len)),
				       J_BOOL("includes_keys", r->has_keys), J_BOOL("upstream", r->upstream),
				       J_STR("usable_until", go_time_rfc3339(r->usable_until, usable_until))));
	}
	print_object(stdout, J_STR("node", reply->node), J_STR("key_manager", reply->key_manager),
		     J_ARRAY("backups", J_FROM(&results)));
}

static void print_result(const Pb__SnapshotBackedUp *reply, const Pb__BackupResult *r, struct arena *arena)
{
	bool has_all_keys = r->has_keys && strcmp(reply->key_manager, "disk") == 0;
	char time[GO_TIME_MAX];

	printf("Backup           : %s, verified\n", printable(r->name));
	printf("Location         : %s (%" PRIu64 " bytes)\n", printable(r->location), r->length);
	printf("Revision         : %" PRIu64 "\n", r->revision);
	printf("Taken at         : %s%s%s\n", go_time_rfc3339(r->taken_at, time), reply->node[0] != '\0' ? " on " : "",
	       printable(reply->node));
	if (has_all_keys)
		printf("Keys             : included\n");
	else if (r->has_keys)
		printf("Keys             : included, except those in the HSM\n");
	else
		printf("Keys             : not included (KeyManager \"%s\")\n", printable(reply->key_manager));
	printf("Usable until     : %s%s\n", go_time_rfc3339(r->usable_until, time),
	       r->upstream    ? ", with the upstream CA"
	       : has_all_keys ? ""
			      : ", with this node's keys");
	printf("SHA-256          : %s\n", arena_hex(arena, r->sha256.data, r->sha256.len));
}

static enum code run_backup(struct cli *cli, const void *options, struct err *err)
{
	Pb__SnapshotBackupRequest request = PB__SNAPSHOT_BACKUP_REQUEST__INIT;
	Pb__SnapshotBackedUp *reply;
	OWN_BUF failures = { 0 };
	size_t printed = 0;

	request.name = ((const struct backup_options *)options)->name;
	TRY(BUSY("Taking a backup", cli_call(cli, RPC(SnapshotBackup, &request, &reply), err)));
	if (cli_json(cli))
		print_json(reply, cli->arena);
	for (size_t i = 0; i < reply->n_results; i++) {
		const Pb__BackupResult *r = reply->results[i];

		if (r->error[0] != '\0') {
			buf_printf(&failures, "%sbackup \"%s\" failed%s%s: ", failures.len > 0 ? "; " : "",
				   printable(r->name), reply->node[0] != '\0' ? " on " : "", printable(reply->node));
			buf_puts(&failures, printable(r->error));
		} else if (!cli_json(cli)) {
			if (printed++ > 0)
				putchar('\n');
			print_result(reply, r, cli->arena);
		}
		if (r->warning[0] != '\0')
			terminal_say("Warning: backup \"%s\" succeeded, but %s", printable(r->name),
				     printable(r->warning));
	}
	return failures.len == 0 ? CODE_OK : err_set(err, CODE_INTERNAL, "%s", buf_text(&failures));
}

static const struct flag backup_flags[] = {
	CLI_LONG_FLAGS(struct backup_options),
	FLAG_STRING(struct backup_options, name, "name", "", "Name of the backup block (default: all blocks)"),
	FLAG_END,
};
const struct cli_command cmd_snapshot_backup = { { "snapshot backup", backup_flags, .lenient = "name" },
						 sizeof(struct backup_options),
						 run_backup };
