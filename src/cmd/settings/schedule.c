/* SPDX-License-Identifier: Apache-2.0 */
/* `snapshot schedule`: turns on backups for all members. A new private key is written after the members have checked
 * the change and before it is stored, so no backup exists without its key, and a refused change leaves no file. */
#include "base/secret.h"
#include "ca/age_key.h"
#include "cli/terminal.h"
#include "cmd/cluster/snapshot_keygen.h"
#include "cmd/commands.h"
#include "cmd/settings/change.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct schedule_options {
	struct change_options change;
	const char *identity, *recipient, *name, *interval, *region, *endpoint;
};

static enum code describe_backup(const struct cli *cli, const struct schedule_options *options,
				 struct backup_setting *out, struct err *err)
{
	const char *destination = cli->rest.argc == 1 ? cli->rest.argv[0] : "";
	bool is_s3 = strncmp(destination, "s3://", strlen("s3://")) == 0;

	*out = (struct backup_setting){ options->name, destination, options->region, options->endpoint };
	if (!is_s3 && destination[0] != '/')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "expected one destination: an absolute path on the nodes, such as /var/backups/" NAME
			       ", or s3://BUCKET/PREFIX");
	if ((options->identity[0] == '\0') == (options->recipient[0] == '\0'))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "pass either -identity FILE, which creates a key if the file is missing, or -recipient "
			       "with a public key");
	if (!is_s3 && (options->region[0] != '\0' || options->endpoint[0] != '\0'))
		return err_set(err, CODE_INVALID_ARGUMENT, "-region and -endpoint apply only to s3://");
	if (is_s3 && out->region[0] == '\0')
		out->region = getenv("AWS_REGION") ?: "";
	if (is_s3 && out->region[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "pass the bucket's region with -region, such as us-east-1");
	if (strchr(out->name, '.') != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "-name may have only letters, digits, '-' and '_'");
	if (out->name[0] == '\0')
		out->name = is_s3 ? "offsite" : "local";
	return CODE_OK;
}

static enum code run_schedule(struct cli *cli, const void *arg, struct err *err)
{
	const struct schedule_options *options = arg;
	const char *recipient = options->recipient, *next = "`" NAME " status` shows the newest backup.\n";
	bool creates_key = options->identity[0] != '\0' && access(options->identity, F_OK) != 0 && errno == ENOENT &&
			   strcmp(options->identity, "-") != 0;
	OWN_AGE_IDENTITIES identities = { 0 };
	struct settings settings = { cli->arena };
	struct backup_setting backup;
	OWN_SECRET key = { 0 };

	TRY(describe_backup(cli, options, &backup, err));
	if (options->identity[0] != '\0') {
		TRY(creates_key ? age_identities_generate(&identities, err)
				: age_identities_load(options->identity, &identities, err));
		recipient = age_recipient_text(&identities.items->recipient, arena_alloc(cli->arena, AGE_KEY_TEXT));
	}
	backup.recipients = (struct strings){ &recipient, 1 };
	TRY(settings_use_backup(&settings, &backup, err));
	if (options->interval[0] != '\0')
		TRY(settings_set(&settings, arena_printf(cli->arena, "backup.%s.interval", backup.name),
				 options->interval, err));
	if (creates_key && !options->change.dry_run) {
		TRY(change_check(cli, change_request(&settings), err));
		age_identity_format(identities.items, &key);
		TRY(snapshot_write_key(options->identity, buf_span(&key), err));
		terminal_say("Wrote the private key to %s. No backup can be restored without it, so store it in two\n"
			     "places other than the servers.",
			     options->identity);
	}
	if (backup.destination[0] == '/')
		next = arena_printf(cli->arena, "%sUnless %s is a network share, copy it off the nodes every hour.\n",
				    next, printable(backup.destination));
	return change_run(cli, &options->change, change_request(&settings), next, err);
}

static const struct flag flags[] = {
	CHANGE_FLAGS,
	FLAG_STRING(struct schedule_options, identity, "identity", "",
		    "File with the private key that will decrypt the backups. It is created if it is missing. The "
		    "servers get only the public key"),
	FLAG_STRING(struct schedule_options, recipient, "recipient", "",
		    "Comma-separated age public keys to encrypt the backups for, instead of -identity"),
	FLAG_STRING(struct schedule_options, name, "name", "",
		    "Name of the backup block (default: `local` for a directory, `offsite` for S3)"),
	FLAG_STRING(struct schedule_options, interval, "interval", "", "Time between backups (default: 1h)"),
	FLAG_STRING(struct schedule_options, region, "region", "", "Region of the bucket (environment: AWS_REGION)"),
	FLAG_STRING(struct schedule_options, endpoint, "endpoint", "", "URL of an S3-compatible service"),
	FLAG_END,
};
const struct cli_command cmd_snapshot_schedule = { { "snapshot schedule", flags, "DESTINATION", .last_wins = "name",
						     .lenient = "identity interval region endpoint" },
						   sizeof(struct schedule_options),
						   run_schedule };
