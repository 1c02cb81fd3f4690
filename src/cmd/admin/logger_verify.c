/* SPDX-License-Identifier: Apache-2.0 */
/* `logger verify`: reads log files, and reports what api/call/audit_verify.h finds. It needs no server. */
#include "cli/cli.h"
#include "cmd/commands.h"

#include "api/call/audit_chain.h"
#include "api/call/audit_verify.h"
#include "base/gunzip.h"
#include "base/io_source.h"
#include "base/memory.h"
#include "cli/print.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define FAILED "audit log verification failed: "
#define BYTE_ORDER_MARK "\xef\xbb\xbf"

enum {
	READ_BYTES = 64 << 10,
	LINE_MAX_BYTES = 256 << 20,
	JOURNAL_LINE = 48 << 10, /* journald splits longer lines */
	JOURNAL_PRIORITY = 3,    /* "<6>" counts toward that length */
	JOURNAL_SPACES = 1024,   /* the most that are restored at the end of a part */
	GROWTH_WAIT_US = 100 * 1000,
	SHOWN_MAX = 100,
};
enum wanted { WANTED_SAVED, WANTED_END, WANTED_UNCONFIRMED, WANTED_LINKS };

struct verify_options {
	struct cli_flags cli;
	const char *data_dir, *after, *contains;
	bool strict;
};

struct verification {
	struct audit_verifier verifier;
	struct buf breaks, gaps; /* as JSON objects */
	struct buf split;        /* the beginning of a line that journald has split */
	struct audit_place split_at;
};

static void verification_done(struct verification *verification)
{
	audit_verifier_done(&verification->verifier);
	buf_done(&verification->breaks);
	buf_done(&verification->gaps);
	buf_done(&verification->split);
}

static void report(void *ctx, struct audit_place place, bool is_break, const char *text)
{
	struct verification *verification = ctx;
	uint64_t count = is_break ? verification->verifier.breaks : verification->verifier.gaps;

	if (count <= SHOWN_MAX)
		fprintf(stderr, "%s:%" PRIu64 ": %s%s\n", place.file, place.line, is_break ? "" : "warning: ", text);
	json_write_object(is_break ? &verification->breaks : &verification->gaps, J_STR("file", place.file),
			  J_NUM("line", place.line), J_STR("text", text));
}

/* --- lines --- */

/* journald cuts a long line into parts, and removes spaces from the end of a part. */
static bool is_cut_by_journal(const char *part, size_t len, size_t full_len)
{
	struct audit_record ignored;

	return len <= full_len && len + JOURNAL_SPACES >= full_len &&
	       audit_record_read(part, len, &ignored) < AUDIT_MODIFIED;
}

static void flush_split(struct verification *verification)
{
	if (verification->split.len > 0)
		audit_verify_line(&verification->verifier, verification->split_at, buf_text(&verification->split),
				  verification->split.len);
	verification->split.len = 0;
}

static bool begins_log_line(const char *line, size_t len)
{
	return (len >= 6 && memcmp(line, "time=\"", 6) == 0) || (len >= 2 && memcmp(line, "{\"", 2) == 0);
}

/* Copying a log through Windows or a terminal adds carriage returns. A crash can leave NULs before a line. */
static void take_line(struct verification *verification, struct audit_place place, const char *line, size_t len)
{
	struct buf *split = &verification->split;
	size_t full_len;

	while (len > 0 && line[len - 1] == '\r')
		len--;
	for (; len > 0 && line[0] == '\0'; len--)
		line++;
	if (place.line == 1 && len >= 3 && memcmp(line, BYTE_ORDER_MARK, 3) == 0) {
		line += 3;
		len -= 3;
	}
	if (begins_log_line(line, len))
		flush_split(verification);
	if (split->len == 0)
		verification->split_at = place;
	full_len = split->len == 0 ? JOURNAL_LINE - JOURNAL_PRIORITY : JOURNAL_LINE;
	buf_append(split, line, len);
	if (!is_cut_by_journal(line, len, full_len) || split->len > LINE_MAX_BYTES)
		flush_split(verification);
	else
		buf_printf(split, "%*s", (int)(full_len - len), "");
}

struct log_source {
	struct io_file file;
	bool in_line;
};

/* A running server can be in the middle of a line. */
static enum code read_growing(void *ctx, void *out, size_t room, size_t *got, struct err *err)
{
	struct log_source *source = ctx;
	struct io_reader in = io_from_file(&source->file);

	TRY(in.read(in.ctx, out, room, got, err));
	if (*got == 0 && source->in_line) {
		usleep(GROWTH_WAIT_US);
		TRY(in.read(in.ctx, out, room, got, err));
	}
	if (*got > 0)
		source->in_line = ((const char *)out)[*got - 1] != '\n';
	return CODE_OK;
}

static enum code read_lines(struct verification *verification, struct log_source *source, struct err *err)
{
	const char *path = source->file.name;
	OWN_STRUCT(gunzip) stream = gunzip_new((struct io_reader){ read_growing, source }, path);
	struct audit_place place = { path, 1 };
	OWN_BUF text = { 0 };

	for (size_t got = 1; got > 0;) {
		const uint8_t *line, *from, *end;

		buf_reserve(&text, READ_BYTES);
		line = text.data;
		from = text.data + text.len;
		TRY(gunzip_read(stream, text.data + text.len, READ_BYTES, &got, err));
		text.len += got;
		for (; (end = memchr(from, '\n', (size_t)(text.data + text.len - from))) != NULL;
		     line = from = end + 1) {
			take_line(verification, place, (const char *)line, (size_t)(end - line));
			place.line++;
		}
		buf_consume(&text, (size_t)(line - text.data));
		if (text.len > LINE_MAX_BYTES)
			return err_set(err, CODE_INVALID_ARGUMENT, "%s:%" PRIu64 ": the line is too long for a log",
				       path, place.line);
	}
	take_line(verification, place, buf_text(&text), text.len);
	flush_split(verification);
	return CODE_OK;
}

static enum code read_log(struct verification *verification, const char *path, struct err *err)
{
	int fd = strcmp(path, "-") == 0 ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC);
	enum code rc;

	if (fd < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", path);
	memory_for_input(path);
	rc = read_lines(verification, &(struct log_source){ .file = { fd, path } }, err);
	close(fd);
	return rc;
}

/* --- the result --- */

static bool begins_elsewhere(const struct audit_verifier *verifier)
{
	return verifier->records > 0 && strcmp(verifier->first, AUDIT_NO_LINK) != 0;
}

static void print(const struct cli *cli, struct verification *verification)
{
	const struct audit_verifier *verifier = &verification->verifier;

	if (cli_json(cli)) {
		print_object(stdout, J_NUM("records", verifier->records),
			     J_NUM("before_the_chain", verifier->unchained),
			     J_BOOL("begins_elsewhere", begins_elsewhere(verifier)),
			     J_ARRAY("broken", J_FROM(&verification->breaks)), J_STR("last_link", verifier->last.link),
			     J_STR("previous_link", verifier->first), J_NUM("lost_records", verifier->lost),
			     J_ARRAY("gaps", J_FROM(&verification->gaps)));
		return;
	}
	printf("Records          : %" PRIu64 "\n", verifier->records);
	if (verifier->unchained > 0)
		printf("Before the chain : %" PRIu64 "\n", verifier->unchained);
	if (verifier->lost > 0)
		printf("Lost records     : %" PRIu64 "\n", verifier->lost);
	if (begins_elsewhere(verifier)) {
		printf("The chain starts before the first record in these files\n");
		printf("Previous link    : %s\n", verifier->first);
	}
	printf("Last link        : %s\n", verifier->records > 0 ? verifier->last.link : "none");
}

static bool has_found(const struct audit_verifier *verifier, enum wanted link)
{
	return (verifier->found >> link & 1) != 0;
}

/* `before` is the chain's end from before the log was read. A running server can have written more since. */
static enum code check_end(const struct audit_verifier *verifier, const char *data_dir,
			   const struct audit_record *before, struct err *err)
{
	struct audit_record now;

	if (strcmp(before->previous, AUDIT_NO_LINK) != 0 && !has_found(verifier, WANTED_END) &&
	    !has_found(verifier, WANTED_UNCONFIRMED))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       FAILED "the last record that the server wrote is missing");
	TRY(audit_chain_end(data_dir, &now, err));
	if (!now.after_power_loss && strcmp(now.previous, verifier->last.link) != 0 &&
	    (strcmp(now.previous, AUDIT_NO_LINK) == 0 || audit_verify_saw(verifier, now.previous) ||
	     (strcmp(now.previous, before->previous) == 0 && has_found(verifier, WANTED_END))))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       FAILED "the log continues after the last record that the server wrote");
	return CODE_OK;
}

static enum code conclude(const struct audit_verifier *verifier, const struct verify_options *options,
			  const struct audit_record *end, struct err *err)
{
	if (verifier->breaks > 0)
		return err_set(err, CODE_FAILED_PRECONDITION, FAILED "the chain is broken in %" PRIu64 " place%s",
			       verifier->breaks, verifier->breaks == 1 ? "" : "s");
	if (options->data_dir[0] != '\0' && (verifier->records > 0 || strcmp(end->previous, AUDIT_NO_LINK) != 0))
		TRY(check_end(verifier, options->data_dir, end, err));
	if (verifier->records == 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "found no chained audit records; check that audit_log_chain is enabled in server {}");
	if (options->contains[0] != '\0' && !has_found(verifier, WANTED_SAVED))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       FAILED "no record has the link %s, so the log was truncated or rewritten",
			       options->contains);
	if (options->strict && verifier->gaps > 0)
		return err_set(err, CODE_FAILED_PRECONDITION, FAILED "the log has gaps, and -strict allows none");
	if (options->strict && verifier->after == NULL && begins_elsewhere(verifier))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       FAILED "the beginning of the chain is missing; add the older files, or pass -after");
	return CODE_OK;
}

static enum code check_link_flag(const char *name, const char *value, struct err *err)
{
	if (value[0] == '\0' || audit_is_link(value, strlen(value)))
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "-%s must be a hash of 64 lowercase hexadecimal digits, as in the line `Last link`", name);
}

static enum code run_verify(struct cli *cli, const void *flags, struct err *err)
{
	const struct verify_options *options = flags;
	struct audit_record end = { 0 };
	const char *const wanted[WANTED_LINKS + 1] = { options->contains, end.previous, end.unconfirmed };
	__attribute__((cleanup(verification_done))) struct verification verification = {
		.verifier = { report, &verification, options->after[0] != '\0' ? options->after : NULL, wanted },
	};

	if (cli->rest.argc == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "usage: " NAME " logger verify FILE... (oldest file first, or - for standard input)");
	TRY(check_link_flag("after", options->after, err));
	TRY(check_link_flag("contains", options->contains, err));
	if (options->data_dir[0] != '\0')
		TRY(audit_chain_end(options->data_dir, &end, err));
	for (int i = 0; i < cli->rest.argc; i++)
		TRY(read_log(&verification, cli->rest.argv[i], err));
	audit_verify_end(&verification.verifier);
	print(cli, &verification);
	return conclude(&verification.verifier, options, &end, err);
}

static const struct flag verify_flags[] = {
	CLI_OUTPUT_FLAG(struct verify_options),
	FLAG_STRING(
		struct verify_options, after, "after", "",
		"Hash that must precede the first record, such as the last link of the files that you verified before"),
	FLAG_STRING(struct verify_options, contains, "contains", "",
		    "Hash of a record that must be in the files, such as a last link that you saved elsewhere"),
	FLAG_STRING(struct verify_options, data_dir, "dataDir", "",
		    "Data directory of the server; also check that the files end with the last record that the server "
		    "wrote"),
	FLAG_BOOL(struct verify_options, strict, "strict",
		  "Also fail if the log has a gap that the server recorded, or lacks the beginning of the chain"),
	FLAG_END,
};
const struct cli_command cmd_logger_verify = { { "logger verify", verify_flags, "FILE..." },
					       sizeof(struct verify_options),
					       run_verify };
