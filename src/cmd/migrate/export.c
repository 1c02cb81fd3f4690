/* SPDX-License-Identifier: Apache-2.0 */
/* `export spire` (docs/deploy/migrate-from-spire.md). A datastore has its name only when it is whole. */
#include "takeover/export.h"

#include "api/attest/attest.h"
#include "base/file.h"
#include "base/string_list.h"
#include "cli/interrupt.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "cmd/commands.h"
#include "cmd/migrate/move.h"
#include "config/hcl.h"
#include "proto/entry_fields.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct export_options {
	struct cli_flags cli;
	struct config_flags config;
	const char *to, *sql;
	bool without_keys;
};

struct job {
	const struct export_options *options;
	struct arena *arena;
	struct config config;
	struct export_report report;
};

static enum code fill(struct job *job, const char *path, struct spire **out, struct err *err)
{
	TRY(spire_create(path, out, err));
	return BUSY("Exporting",
		    export_carry_out(&job->config, job->options->without_keys, *out, job->arena, &job->report, err));
}

/* SQLite would mix what is left of another database with the new one. */
static enum code check_free(const char *path, struct arena *arena, struct err *err)
{
	static const char *const ends[] = { "", "-wal", "-shm", "-journal" };
	struct stat st;

	for (size_t i = 0; i < sizeof ends / sizeof ends[0]; i++)
		if (lstat(arena_printf(arena, "%s%s", path, ends[i]), &st) == 0)
			return err_set(err, CODE_ALREADY_EXISTS,
				       "\"%s%s\" already exists; move %s* to a directory that SPIRE does not use, or "
				       "choose a new file with -to",
				       path, ends[i], path);
	return CODE_OK;
}

static enum code write_file(struct job *job, const char *path, struct err *err)
{
	char *temporary = arena_printf(job->arena, "%s.XXXXXX", path);
	struct spire *spire = NULL;
	enum code rc;
	int fd;

	TRY(check_free(path, job->arena, err));
	fd = mkostemp(temporary, O_CLOEXEC);
	if (fd < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "create", path);
	interrupt_removes(temporary);
	rc = fill(job, temporary, &spire, err);
	spire_close(spire);
	file_give(fd, path);
	if (rc == CODE_OK)
		rc = check_free(path, job->arena, err);
	if (rc == CODE_OK && (fsync(fd) != 0 || rename(temporary, path) != 0 || !file_sync_parent(path)))
		rc = err_errno(err, CODE_INTERNAL, errno, "write", path);
	close(fd);
	unlink(temporary);
	interrupt_removes(NULL);
	return rc;
}

static enum code write_sql(struct job *job, struct err *err)
{
	bool mysql = strcmp(job->options->sql, "mysql") == 0;
	OWN_STRUCT(spire) spire = NULL;

	if (!mysql && strcmp(job->options->sql, "postgres") != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "-sql must be postgres or mysql; for sqlite3, use -to FILE");
	if (job->options->to[0] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-to cannot be combined with -sql, which writes to standard output");
	TRY(fill(job, "", &spire, err));
	TRY(spire_print_sql(spire, mysql ? SPIRE_MYSQL : SPIRE_POSTGRES, stdout, err));
	if (fflush(stdout) != 0 || ferror(stdout))
		return err_errno(err, CODE_INTERNAL, errno, "write", "standard output");
	return CODE_OK;
}

static bool has_server_key(const struct config *config, const char *key)
{
	for (const struct hcl_item *block = config->tree->items; block != NULL; block = block->next) {
		if (strcmp(block->keys[0].text, "server") != 0)
			continue;
		for (const struct hcl_item *item = block->value->items; item != NULL; item = item->next)
			if (strcmp(item->keys[0].text, key) == 0)
				return true;
	}
	return false;
}

static struct strings lost_fields(const struct export_report *r, struct arena *arena)
{
	struct strings names = { 0 };

	ENTRY_FIELDS_FOR (field)
		if (mask_has(r->lost_fields, field->id))
			ARENA_PUSH(arena, names.items, names.n, field->name);
	return names;
}

static struct strings unsupported_blocks(const struct config *config, struct arena *arena)
{
	const char *const all[] = {
		config->cluster.enabled ? "cluster {}" : NULL,
		config->naming.mode != NAMING_OFF ? "naming {}" : NULL,
		config->registrar != NULL ? "registrar {}" : NULL,
		config->istio != NULL ? "istio {}" : NULL,
		config->pod_certificates != NULL ? "pod_certificates {}" : NULL,
		config->exchange != NULL ? "exchange {}" : NULL,
	};
	struct strings blocks = { 0 };

	for (size_t i = 0; i < sizeof all / sizeof all[0]; i++)
		if (all[i] != NULL)
			ARENA_PUSH(arena, blocks.items, blocks.n, all[i]);
	return blocks;
}

static void print_report(FILE *out, const struct job *job, const char *where)
{
	const struct export_report *r = &job->report;
	const struct config *config = &job->config;
	const struct strings lost = lost_fields(r, job->arena), blocks = unsupported_blocks(config, job->arena);

	move_print(out, "Exported", "revision %" PRIu64 " to %s", r->revision, where);
	move_print(out, "Counts",
		   "entries %" PRIu64 ", agents %" PRIu64 ", federated bundles %" PRIu64 ", relationships %" PRIu64
		   ", join tokens %" PRIu64,
		   r->entries, r->agents, r->bundles, r->relationships, r->tokens);
	if (r->signers.ca != NULL)
		move_print_signers(out, "Signs with", &r->signers, r->place);
	else
		move_print(out, "Signs with", "a new CA, %s",
			   config->upstream != NULL ? "signed by the UpstreamAuthority" : "which no agent trusts yet");
	if (r->decrypted)
		move_print(out, "Key file", "%s is unencrypted, because SPIRE cannot read an encrypted file", r->place);
	if (r->lost_tokens > 0)
		move_print(out, "Lost",
			   "%" PRIu64 " unused join %s (only hashes are stored); generate new ones on SPIRE",
			   r->lost_tokens, cli_plural(r->lost_tokens, "token", "tokens"));
	if (r->lost_attributes > 0)
		move_print(out, "Lost", "%s settings of %" PRIu64 " %s",
			   strings_join(job->arena, lost.items, lost.n, ", "), r->lost_attributes,
			   cli_plural(r->lost_attributes, "entry", "entries"));
	if (r->with_attributes > 0)
		move_print(out, "Before 1.15",
			   "SPIRE ignores the -disableX509SVIDPrefetch and -jwtSVIDIncludeJTI settings of %" PRIu64
			   " %s",
			   r->with_attributes, cli_plural(r->with_attributes, "entry", "entries"));
	if (r->lost_roles > 0)
		move_print(out, "Lost", "%" PRIu64 " %s; SPIRE has no roles, and denies the calls of their members",
			   r->lost_roles, cli_plural(r->lost_roles, "role", "roles"));
	if (r->lost_history)
		move_print(out, "Lost", "the history of changes, which SPIRE does not have");
	if (blocks.n > 0)
		move_print(out, "Configuration", "remove these blocks, which SPIRE does not support: %s",
			   strings_join(job->arena, blocks.items, blocks.n, " "));
	if (has_server_key(config, "plugin_dir"))
		move_print(out, "Plugins", "remove plugin_dir, with which SPIRE does not start");
	if (attest_find_builtin(config, "oidc") != NULL)
		move_print(out, "Attestor",
			   "remove NodeAttestor \"oidc\", which SPIRE does not have; its agents can renew "
			   "their SVIDs, but cannot attest again");
	move_print(out, "Next",
		   "start SPIRE on the exported datastore. After that, do not start any " NAME
		   " node on its old data directory");
}

static void print_report_json(FILE *out, const struct job *job, const char *where)
{
	const struct export_report *r = &job->report;
	const struct strings lost = lost_fields(r, job->arena);
	struct strings remove = unsupported_blocks(&job->config, job->arena);

	if (has_server_key(&job->config, "plugin_dir"))
		ARENA_PUSH(job->arena, remove.items, remove.n, "plugin_dir");
	if (attest_find_builtin(&job->config, "oidc") != NULL)
		ARENA_PUSH(job->arena, remove.items, remove.n, "NodeAttestor \"oidc\"");
	print_object(out, J_NUM("revision", r->revision), J_NUM("entries", r->entries), J_NUM("agents", r->agents),
		     J_NUM("bundles", r->bundles), J_NUM("relationships", r->relationships),
		     J_NUM("join_tokens", r->tokens), J_NUM("lost_join_tokens", r->lost_tokens),
		     J_NUM("lost_attributes", r->lost_attributes), J_NUM("lost_roles", r->lost_roles),
		     J_BOOL("lost_history", r->lost_history),
		     J_RAW("signs_with", move_signers_json(&r->signers, job->arena)), J_STR("to", where),
		     J_OPT("keys", r->place), J_BOOL("keys_decrypted", r->decrypted),
		     J_STRINGS("lost_fields", lost.items, lost.n), J_NUM("entries_with_attributes", r->with_attributes),
		     J_STRINGS("remove_from_configuration", remove.items, remove.n));
}

static enum code run_export(struct cli *cli, const void *options, struct err *err)
{
	struct job job = { .options = options, .arena = cli->arena };
	bool sql = job.options->sql[0] != '\0';
	const char *refused, *where;

	TRY(move_load(&job.options->config, cli->arena, &job.config, &refused, &(struct config_notes){ 0 }, err));
	where = sql ? "standard output" : job.options->to[0] != '\0' ? job.options->to : job.config.datastore_path;
	if (where == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "specify a destination: -sql postgres, -sql mysql, or -to FILE for sqlite3");
	TRY(sql ? write_sql(&job, err) : write_file(&job, where, err));
	if (cli_json(cli))
		print_report_json(sql ? stderr : stdout, &job, where);
	else
		print_report(sql ? stderr : stdout, &job, where);
	return CODE_OK;
}

static const struct flag export_flags[] = {
	MOVE_FLAGS(struct export_options),
	FLAG_STRING(struct export_options, to, "to", "",
		    "Path of the sqlite3 file to create (default: the DataStore's file)"),
	FLAG_STRING(struct export_options, sql, "sql", "",
		    "Print an SQL transaction that replaces all rows in SPIRE's database: postgres or mysql"),
	FLAG_END,
};
const struct cli_command cmd_export_spire = { { "export spire", export_flags, .lenient = "config" },
					      sizeof(struct export_options),
					      run_export };
