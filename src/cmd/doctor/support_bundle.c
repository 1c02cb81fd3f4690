/* SPDX-License-Identifier: Apache-2.0 */
/* The archive has a few megabytes at most, so it is built in memory. Each member has redacted its own files. The
 * findings quote the status, which no member has redacted, so they are redacted here. */
#include "cmd/doctor/support_bundle.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/gotime.h"
#include "base/gzip.h"
#include "base/io_source.h"
#include "base/redact.h"
#include "base/tar.h"
#include "cli/interrupt.h"
#include "cli/print_json.h"
#include "cli/terminal.h"
#include "cmd/doctor/report.h"
#include "proto/pb.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { NAME_MAX_LEN = 63 };

struct support_bundle {
	struct cli *cli;
	int64_t time_s;
	char root[sizeof NAME "-support-20060102T150405Z"];
	struct buf tar, notes;
};

static void bundle_done(struct support_bundle *bundle)
{
	buf_done(&bundle->tar);
	buf_done(&bundle->notes);
}

static enum code add_file(struct support_bundle *bundle, const char *directory, const char *name, struct span content,
			  struct err *err)
{
	const char *path = arena_printf(bundle->cli->arena, "%s/%s%s", bundle->root, directory, name);

	return tar_write_file(io_to_buf(&bundle->tar), path, bundle->time_s, content.len, io_from_span(&content), err);
}

static enum code add_redacted(struct support_bundle *bundle, const char *name, struct span text, struct err *err)
{
	OWN_BUF redacted = { 0 };

	redact(&(struct redactor){ 0 }, text, &redacted);
	return add_file(bundle, "", name, buf_span(&redacted), err);
}

static void indent_json(struct buf *out, struct buf *json)
{
	json_escape_for_terminal(json, 0); /* first, because it would also escape the indentation's newlines */
	json_indent(out, buf_span(json), "  ");
	buf_put(out, '\n');
}

/* Does nothing if `message` is NULL. */
static enum code add_message(struct support_bundle *bundle, const char *directory, const char *name,
			     const void *message, struct err *err)
{
	OWN_BUF json = { 0 }, text = { 0 };

	if (message == NULL)
		return CODE_OK;
	print_json(&json, message);
	indent_json(&text, &json);
	return add_file(bundle, directory, name, buf_span(&text), err);
}

static enum code add_findings(struct support_bundle *bundle, const struct assessment *all, struct err *err)
{
	OWN_BUF fields = { 0 }, json = { 0 }, text = { 0 };
	char *report = NULL;
	size_t len = 0;
	FILE *stream = open_memstream(&report, &len);
	enum code rc;

	if (stream == NULL)
		out_of_memory(0);
	doctor_print(stream, all, true);
	fclose(stream);
	rc = add_redacted(bundle, "doctor.txt", (struct span){ (uint8_t *)report, len }, err);
	free(report);
	TRY(rc);
	doctor_put_json(&fields, all);
	json_write_object(&json, J_FROM(&fields));
	indent_json(&text, &json);
	return add_redacted(bundle, "doctor.json", buf_span(&text), err);
}

/* --- the members --- */

/* The name comes from a server, and must not lead outside the archive's directory. */
static const char *directory_of(const char *member, struct arena *arena)
{
	char *name = arena_strndup(arena, member, strnlen(member, NAME_MAX_LEN));

	for (char *at = name; *at != '\0'; at++)
		if (strchr("abcdefghijklmnopqrstuvwxyz0123456789-", *at) == NULL)
			*at = '_';
	return member[0] == '\0' ? "server/" : arena_printf(arena, "members/%s/", name);
}

static void add_note(struct support_bundle *bundle, const char *member, const char *note)
{
	const char *name = member[0] != '\0' ? member : "the server";

	buf_printf(&bundle->notes, "- %s: %s\n", printable(name), printable(note));
	terminal_say("Warning: the support bundle is incomplete for %s: %s", printable(name), printable(note));
}

/* Returns NULL after a note that says why. */
static const Pb__MemberDiagnostics *fetch_files(struct support_bundle *bundle, const char *member)
{
	Pb__DiagnosticsRequest request = PB__DIAGNOSTICS_REQUEST__INIT;
	struct err why = { 0 };
	Pb__Diagnostics *reply;

	request.files = true;
	request.member = member;
	if (cli_call(bundle->cli, RPC(Diagnostics, &request, &reply), &why) != CODE_OK)
		add_note(bundle, member, cli_reason(&why));
	else if (reply->n_members != 1 || reply->members[0]->files == NULL)
		add_note(bundle, member, reply->n_members == 1 ? reply->members[0]->error : "it sent no files");
	else
		return reply->members[0];
	return NULL;
}

static enum code add_member(struct support_bundle *bundle, const Pb__MemberDiagnostics *member, struct err *err)
{
	const char *directory = directory_of(member->name, bundle->cli->arena);
	const Pb__MemberDiagnostics *fetched;
	const Pb__NodeFiles *files;

	if (member->facts == NULL) { /* a second request would only wait again */
		add_note(bundle, member->name, member->error);
		return CODE_OK;
	}
	TRY(add_message(bundle, directory, "system.json", member->facts, err));
	fetched = fetch_files(bundle, member->name);
	if (fetched == NULL)
		return CODE_OK;
	files = fetched->files;
	for (size_t i = 0; i < files->n_notes; i++)
		add_note(bundle, member->name, files->notes[i]);
	TRY(add_message(bundle, directory, "status.json", files->status, err));
	TRY(add_message(bundle, directory, "tasks.json", files->tasks, err));
	TRY(add_file(bundle, directory, "server.conf", pb_span(files->config), err));
	TRY(add_file(bundle, directory, "metrics.txt", pb_span(files->metrics), err));
	TRY(add_file(bundle, directory, "log.txt", pb_span(files->log), err));
	return add_file(bundle, directory, "warnings.txt", pb_span(files->warnings), err);
}

/* --- the archive --- */

static enum code add_readme(struct support_bundle *bundle, struct err *err)
{
	OWN_BUF text = { 0 };
	char time[GO_TIME_MAX];

	buf_printf(&text,
		   "Support bundle, written by " NAME " " VERSION " at %s.\n\n"
		   "Secrets are replaced by " REDACTED ", and join tokens by the start of their SHA-256.\n"
		   "The files still contain host names, addresses, paths and SPIFFE IDs.\n\n"
		   "doctor.txt and doctor.json have the results of the production checklist.\n"
		   "Each member's directory has these files:\n"
		   "  status.json   Its own view of the cluster (not for a single server)\n"
		   "  tasks.json    Its tasks\n"
		   "  metrics.txt   Its metrics\n"
		   "  system.json   Its version, kernel and resource limits, and the input of the checks\n"
		   "  server.conf   Its configuration as read at startup, without comments\n"
		   "  log.txt       The last 256 KiB of its log since startup\n"
		   "  warnings.txt  The last 64 KiB of its warnings and errors\n"
		   "Log lines are cut at 4 KiB. Audit records and the output of external plugins are left out.\n",
		   go_time_rfc3339(bundle->time_s, time));
	if (bundle->notes.len > 0)
		buf_printf(&text, "\nMissing or incomplete:\n%s", buf_text(&bundle->notes));
	return add_redacted(bundle, "README.txt", buf_span(&text), err);
}

static bool is_standard_output(const char *path)
{
	return strcmp(path, "-") == 0;
}

enum code support_bundle_check_path(const char *path, struct err *err)
{
	struct stat st;

	if (is_standard_output(path) && isatty(STDOUT_FILENO))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "refusing to write binary data to a terminal; redirect standard output, and do not pass "
			       "-t to `kubectl exec`, `docker exec` or `ssh`");
	/* file_replace would give root's new file to the owner of the old one. */
	if (!is_standard_output(path) && lstat(path, &st) == 0 && (!S_ISREG(st.st_mode) || st.st_uid != geteuid()))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "refusing to replace \"%s\", which %s; choose another path, or - for standard output",
			       path, S_ISREG(st.st_mode) ? "belongs to another user" : "is not a regular file");
	return CODE_OK;
}

static enum code store(const char *path, struct span data, struct err *err)
{
	if (is_standard_output(path)) {
		struct io_writer out = io_to_file(&(struct io_file){ STDOUT_FILENO, "the support bundle" });

		return out.write(out.ctx, data, err);
	}
	TRY(support_bundle_check_path(path, err));
	interrupt_defer(); /* so that Ctrl-C leaves no temporary file */
	if (file_replace(path, data, "support_bundle", err) != CODE_OK)
		return err_wrap(err, err->code, "cannot write the support bundle");
	return CODE_OK;
}

enum code support_bundle_write(struct cli *cli, const char *path, const struct assessment *all, struct err *err)
{
	__attribute__((cleanup(bundle_done))) struct support_bundle bundle = { cli, clock_wall_s() };
	const time_t now = (time_t)bundle.time_s;
	OWN_BUF compressed = { 0 };
	struct tm tm;

	strftime(bundle.root, sizeof bundle.root, NAME "-support-%Y%m%dT%H%M%SZ", gmtime_r(&now, &tm));
	TRY(add_findings(&bundle, all, err));
	for (size_t i = 0; i < all->evidence->n_members; i++)
		TRY(add_member(&bundle, all->evidence->members[i], err));
	TRY(add_readme(&bundle, err));
	TRY(tar_write_end(io_to_buf(&bundle.tar), err));
	gzip_compress(buf_span(&bundle.tar), &compressed);
	return store(path, buf_span(&compressed), err);
}
