/* SPDX-License-Identifier: Apache-2.0 */
/* `logger verify`: whether an audit log is as its server wrote it (api/call/audit_chain.h). No server is needed. */
#include "cli/cli.h"
#include "cmd/commands.h"

#include "api/call/audit_chain.h"
#include "cli/print.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct verify_options {
	struct cli_flags cli;
	const char *data_dir;
};

struct reading {
	char link[AUDIT_LINK + 1]; /* of the last record */
	char kept[AUDIT_LINK + 1]; /* by the server; "": none, or nobody asked */
	bool kept_seen, elsewhere; /* elsewhere: records from before these files */
	uint64_t records, loose, broken;
	struct buf *places; /* of the broken records, as JSON objects */
};

static void take_line(struct reading *r, const char *path, uint64_t number, const char *line, size_t len)
{
	enum audit_line what = audit_chain_read(r->link, line, len);

	if (what == AUDIT_NONE)
		return;
	if (what == AUDIT_LOOSE) {
		r->loose++;
		return;
	}
	r->records++;
	r->elsewhere |= what == AUDIT_FIRST;
	r->kept_seen |= r->kept[0] != '\0' && strcmp(r->link, r->kept) == 0;
	if (what != AUDIT_BROKEN)
		return;
	r->broken++;
	fprintf(stderr, "%s:%" PRIu64 ": this record was modified, or does not follow the previous record\n", path,
		number);
	json_write_object(r->places, J_STR("file", path), J_NUM("line", number));
}

static enum code read_log(struct reading *r, const char *path, struct err *err)
{
	FILE *file = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
	char *line = NULL;
	size_t room = 0;
	ssize_t len;
	enum code rc = CODE_OK;

	if (file == NULL)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", path);
	for (uint64_t number = 1; (len = getline(&line, &room, file)) > 0; number++)
		take_line(r, path, number, line, (size_t)len - (line[len - 1] == '\n'));
	if (ferror(file))
		rc = err_errno(err, CODE_INVALID_ARGUMENT, errno, "read", path);
	free(line);
	if (file != stdin)
		fclose(file);
	return rc;
}

static void print(const struct cli *cli, struct reading *r)
{
	if (!cli_json(cli)) {
		printf("Records          : %" PRIu64 "\n", r->records);
		if (r->loose > 0)
			printf("Before the chain : %" PRIu64 "\n", r->loose);
		if (r->elsewhere)
			printf("The chain starts before the first record in these files\n");
		printf("Last link        : %s\n", r->link[0] != '\0' ? r->link : "none");
		return;
	}
	print_object(stdout, J_NUM("records", r->records), J_NUM("before_the_chain", r->loose),
		     J_BOOL("begins_elsewhere", r->elsewhere), J_ARRAY("broken", J_FROM(r->places)),
		     J_STR("last_link", r->link));
}

static enum code judge(const struct reading *r, struct err *err)
{
	if (r->broken > 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "audit log verification failed: the chain is broken in %" PRIu64 " place%s", r->broken,
			       r->broken == 1 ? "" : "s");
	if (r->kept[0] != '\0' && !r->kept_seen)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "audit log verification failed: the last record that the server wrote is missing");
	if (r->records == 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "found no chained audit records; check that audit_log_chain is enabled in server {}");
	return CODE_OK;
}

static enum code run_verify(struct cli *cli, const void *options, struct err *err)
{
	const struct verify_options *o = options;
	OWN_BUF places = { 0 };
	struct reading r = { .places = &places };

	if (cli->rest.argc == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "usage: " NAME " logger verify FILE... (oldest file first, or - for standard input)");
	if (o->data_dir[0] != '\0')
		TRY(audit_chain_last(o->data_dir, r.kept, err)); /* first: a server that runs writes on */
	for (int i = 0; i < cli->rest.argc; i++)
		TRY(read_log(&r, cli->rest.argv[i], err));
	print(cli, &r);
	return judge(&r, err);
}

static const struct flag verify_flags[] = {
	CLI_OUTPUT_FLAG(struct verify_options),
	FLAG_STRING(struct verify_options, data_dir, "dataDir", "",
		    "Data directory of the server; also check that the files contain the last record that the server "
		    "wrote"),
	FLAG_END,
};
const struct cli_command cmd_logger_verify = {
	{ "logger verify", verify_flags, "FILE..." }, sizeof(struct verify_options), run_verify, .words = true
};
