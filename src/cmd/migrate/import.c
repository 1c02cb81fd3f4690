/* SPDX-License-Identifier: Apache-2.0 */
/* `import spire` (docs/deploy/migrate-from-spire.md). All that can be refused is, before the first byte is written. */
#include "authority/slots.h"
#include "base/gotime.h"
#include "base/io_source.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "cmd/commands.h"
#include "cmd/migrate/import_report.h"
#include "cmd/migrate/move.h"
#include "daemon/checks.h"
#include "takeover/publish.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

enum { TWO_SYNCS_S = 11 }; /* of stock agents, and the second for which their server keeps a bundle */

struct import_options {
	struct cli_flags cli;
	struct config_flags config;
	const char *dump, *keys;
	bool check, publish, without_attestors, without_checks, without_keys;
};

static enum code publish(struct cli *cli, const struct import_options *o, const struct config *config, struct err *err)
{
	struct signers signers;
	char time[GO_TIME_MAX];

	if (o->check || o->dump[0] != '\0' || o->keys[0] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-publish is a separate step and cannot be combined with -check, -dump or -keys");
	TRY(BUSY("Generating keys", publish_first(config, cli->arena, &signers, err)));
	terminal_busy("Waiting for agents to fetch the bundle");
	sleep(TWO_SYNCS_S);
	terminal_idle();
	if (cli_json(cli)) {
		print_document(stdout, J_RAW(NULL, move_signers_json(&signers, cli->arena)));
		return CODE_OK;
	}
	move_print_signers(stdout, "Published", &signers, NULL);
	move_print(
		stdout, "Known to",
		"agents that are running; not yet to stopped agents, federated trust domains or copies of the bundle");
	move_print(stdout, "Next",
		   "give the new bundle a few minutes to propagate, then stop SPIRE and run the import before %s",
		   go_time_rfc3339(slot_activate_after_s(&(struct slot){ .issued_at_s = signers.ca->issued_at,
									 .not_after_s = signers.ca->not_after }),
				   time));
	return CODE_OK;
}

static enum code open_dump(const char *path, struct arena *arena, struct import *import, struct err *err)
{
	const struct config *config = import->config;
	bool piped = strcmp(path, "-") == 0;
	struct io_file file = { STDIN_FILENO, piped ? "standard input" : path };
	const struct spire_dump dump = { io_from_file(&file), file.name, config->datastore_type,
					 move_database_name(config, arena) };
	enum code rc;

	if (!piped && access(arena_printf(arena, "%s/toc.dat", path), F_OK) == 0)
		return spire_refuse_archive(path, err);
	if (!piped && (file.fd = open(path, O_RDONLY | O_CLOEXEC)) < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", path);
	import->name = file.name;
	rc = spire_open_dump(&dump, &import->spire, err);
	close(file.fd);
	return rc;
}

static enum code open_source(const struct import_options *o, struct arena *arena, struct import_report *report,
			     struct err *err)
{
	const struct config *config = report->import.config;

	report->kind = o->dump[0] != '\0' ? "dump" : config->datastore_type;
	if (o->dump[0] != '\0')
		return open_dump(o->dump, arena, &report->import, err);
	if (config->datastore_type == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the configuration has no DataStore; pass the SPIRE server's configuration file with "
			       "-config, or a database dump with -dump");
	if (config->datastore_path == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "a %s datastore must be imported from a dump, taken %s. Run this command, then add "
			       "`-dump spire.sql`:\n  %s > spire.sql",
			       config->datastore_type,
			       o->check ? "at any time for -check" : "after all SPIRE servers have stopped",
			       move_dump_command(config, arena));
	report->import.name = config->datastore_path;
	return spire_open(config->datastore_path, &report->import.spire, err);
}

static enum code check_and_survey(const struct import_options *o, struct arena *arena, struct import_report *report,
				  struct err *err)
{
	struct import *import = &report->import;
	struct preflight preflight = { o->check ? PREFLIGHT_CHECK : PREFLIGHT_IMPORT, import->config, arena };
	const struct attestor_check *attestors;
	struct err invalid = { 0 };

	preflight_add_notes(&preflight, &report->notes);
	if (checks_run(&preflight, &attestors, &invalid) != CODE_OK && report->refused == NULL)
		report->refused = arena_strdup(arena, invalid.text);
	if (spire_about(report->import.spire)->may_be_truncated)
		preflight_warn(&preflight, PREFLIGHT_MINOR,
			       "The dump has no end marker, so a truncation may go unnoticed; create the dump with its "
			       "comments, and without --compact",
			       NULL, NULL, NULL);
	TRY(survey_take(import->config, import->spire, import->name,
			&(struct attestation_test){ attestor_check_agent, attestors }, arena, &import->survey, err));
	report->warnings = preflight.warnings;
	return CODE_OK;
}

static enum code look(const struct import_options *o, struct arena *arena, struct keys *keys,
		      struct import_report *report, struct err *err)
{
	struct import *import = &report->import;
	enum code rc;

	if (!o->check)
		TRY(import_check_stopped(import->config, err));
	TRY(open_source(o, arena, report, err));
	TRY(check_and_survey(o, arena, report, err));
	rc = import_check_room(import, arena, &report->before, err);
	if (rc == CODE_INVALID_ARGUMENT && report->refused != NULL) /* data_dir is unusable, which no flag overrides */
		return err_set(err, rc, "the server would not start with this configuration: %s", report->refused);
	TRY(rc);
	if (report->before != NULL)
		return CODE_OK;
	if (!o->without_keys)
		TRY(succession_check_algorithms(import->spire, arena, err));
	TRY(keys_read(import->config, o->keys[0] == '\0' ? NULL : o->keys, arena, keys, err));
	return succession_find(import->config, import->spire, import->survey.bundle, keys, arena, &import->succession,
			       err);
}

static enum code judge_preflight(const struct import_report *report, struct err *err)
{
	if (report->refused != NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the server would not start with this configuration: %s. To import anyway, pass "
			       "-without-checks",
			       report->refused);
	for (const struct preflight_warning *warning = report->warnings; warning != NULL; warning = warning->next)
		if (warning->impact == PREFLIGHT_OUTAGE)
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "the server would start, but a part of it would not work: %s. To import anyway, "
				       "pass -without-checks",
				       printable(warning->text));
	return CODE_OK;
}

static enum code judge(const struct import_options *o, const struct import_report *report, struct err *err)
{
	static const char *const missing =
		"configure the attestor, and install it if it is not built in (docs/use/plugins.md)";
	const struct stranded *stranded = report->import.survey.stranded;

	if (report->import.succession.by == SUCCESSION_NONE && !o->without_keys)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "no agent would trust this server's CA: %s. Pass the keys.json of one SPIRE server with "
			       "-keys, or run -publish while SPIRE is running. To import anyway, pass -without-keys",
			       report->import.succession.why_none);
	if (stranded != NULL && !o->without_attestors)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "agents that use NodeAttestor \"%s\" could not re-attest: %s. To import anyway, pass "
			       "-without-attestors",
			       printable(stranded->attestor),
			       stranded->cause != NULL ? printable(stranded->cause) : missing);
	return o->without_checks ? CODE_OK : judge_preflight(report, err);
}

static void show_progress(uint64_t done, uint64_t all)
{
	terminal_progress("Importing: %" PRIu64 " of %" PRIu64 " entries and agents", done, all);
}

static enum code look_and_import(struct cli *cli, const struct import_options *o, struct import_report *report,
				 struct err *err)
{
	OWN_KEYS keys = { 0 };
	enum code rc = CODE_OK;

	TRY(BUSY("Reading the datastore", look(o, cli->arena, &keys, report, err)));
	report->outcome = IMPORT_DONE;
	if (report->before == NULL) {
		rc = judge(o, report, err);
		if (rc != CODE_OK || o->check)
			report->outcome = rc == CODE_OK ? IMPORT_POSSIBLE : IMPORT_IMPOSSIBLE;
		else if (BUSY("Importing", import_carry_out(&report->import, err)) != CODE_OK)
			return err_wrap(
				err, CODE_ABORTED,
				"nothing was imported (retry, or start SPIRE again; its datastore is unchanged)");
	}
	(cli_json(cli) ? import_report_print_json : import_report_print)(report);
	return rc;
}

static enum code run_import(struct cli *cli, const void *options, struct err *err)
{
	const struct import_options *o = options;
	struct config config;
	struct import_report report = { .import = { .config = &config, .progress = show_progress } };
	enum code rc;

	preflight_assume_credentials();
	TRY(move_load(&o->config, cli->arena, &config, &report.refused, &report.notes, err));
	if (o->publish)
		return publish(cli, o, &config, err);
	rc = look_and_import(cli, o, &report, err);
	spire_close(report.import.spire);
	return rc;
}

static const struct flag import_flags[] = {
	MOVE_FLAGS(struct import_options),
	FLAG_BOOL(struct import_options, check, "check",
		  "Report what would be imported and change nothing; SPIRE can keep running"),
	FLAG_STRING(struct import_options, dump, "dump", "",
		    "File written by pg_dump, mysqldump or sqlite3 .dump, or - for standard input"),
	FLAG_STRING(struct import_options, keys, "keys", "", "Path to SPIRE's keys.json, if it is not at keys_path"),
	FLAG_BOOL(struct import_options, publish, "publish",
		  "Generate new keys and publish them in the running SPIRE server's bundle; use this if SPIRE's keys "
		  "cannot be copied"),
	FLAG_BOOL(struct import_options, without_attestors, "without-attestors",
		  "Import even if some agents could not attest again"),
	FLAG_BOOL(struct import_options, without_checks, "without-checks",
		  "Import even if the server would not start or work with this configuration on this machine"),
	FLAG_END,
};
const struct cli_command cmd_import_spire = { { "import spire", import_flags, .last_wins = "dataDir",
						.lenient = "config dump keys" },
					      sizeof(struct import_options),
					      run_import };
