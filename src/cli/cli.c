/* SPDX-License-Identifier: Apache-2.0 */
/* The frame of the commands that talk to a server: flags, the connection, files, how errors look. */
#include "cli/cli.h"

#include "base/foreign_text.h"
#include "base/gotext.h"
#include "base/limits.h"
#include "base/log.h"
#include "bundle.pb-c.h"
#include "caller.pb-c.h"
#include "cli/client.h"
#include "cli/file_set.h"
#include "cli/input.h"
#include "cli/interrupt.h"
#include "cli/print.h"
#include "cli/print_json.h"
#include "cli/reach.h"
#include "cli/suspect.h"
#include "cli/terminal.h"
#include "grpc/change_note.h"
#include "grpc/metadata.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

const char cli_default_socket[] = CLI_SOCKET_PATH;
enum code (*cli_expand_ids)(struct cli *cli, const struct flag_set *set, void *options, struct err *err);

static enum code flush(struct err *err)
{
	if (fflush(stdout) != 0 || ferror(stdout) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "write", "/dev/stdout");
	return CODE_OK;
}

static enum code expand_and_run(const struct cli_command *command, struct cli *cli, void *options, struct err *err)
{
	if (cli_expand_ids != NULL && !flags_are_spires())
		TRY(cli_expand_ids(cli, &command->flags, options, err));
	return command->run(cli, options, err);
}

int cli_main(const struct cli_command *command, int argc, char **argv)
{
	OWN_STRUCT(arena) arena = arena_new();
	void *options = arena_zalloc(arena, command->options_size);
	struct cli_flags *flags = options;
	struct cli cli = { .arena = arena, .flags = flags };
	struct err err = { 0 }, broken = { 0 };
	enum code rc, written;
	const char *advice;
	int status;

	if (!flags_parse(&command->flags, options, arena, argc, argv, &cli.rest, &status))
		return status;
	if (command->scope != SCOPE_CLUSTER)
		flags->scope = command->scope;
	flags->retry_ns = strings_have(&cli.rest.given, "timeout") ? flags->timeout_ns : CLI_TIMEOUT_NS;
	suspect_flags(&command->flags, options, arena);
	log_to_standard_error();
	rc = expand_and_run(command, &cli, options, &err);
	client_close(cli.client);
	advice = cli.reach == NULL || flags_are_spires() ? NULL : reach_advice(cli.reach, arena);
	reach_free(cli.reach);
	written = flush(&broken);
	/* An error without a text only reports a result in the exit code, as `diff` does. */
	if (rc != CODE_OK && cli.exit_code != 0 && err.text[0] == '\0') {
		if (written == CODE_OK)
			return cli.exit_code;
		cli.exit_code = 0;
		rc = CODE_OK;
	}
	if (rc == CODE_OK && written != CODE_OK)
		err = broken;
	if (rc != CODE_OK || written != CODE_OK)
		show_error(command->bare ? "" : "Error: ", err.text);
	if (rc != CODE_OK && advice != NULL)
		fprintf(stderr, "%s\n", advice);
	interrupt_deliver();
	if (rc == CODE_OK && written == CODE_OK)
		return 0;
	return cli.exit_code != 0 ? cli.exit_code : 1;
}

/* The flag may be repeated, but only with the same format. */
static enum code set_output(enum output *output, const char *text, bool has_table, struct err *err)
{
	static const char *const names[] = {
		[OUTPUT_PRETTY] = "pretty", [OUTPUT_JSON] = "json", [OUTPUT_TABLE] = "table"
	};
	const char *choices = has_table ? " (pretty, table or json)" : " (pretty or json)";
	enum output wanted = OUTPUT_UNSET;
	OWN_BUF quoted = { 0 };

	if (strcasecmp(text, "json") == 0)
		wanted = OUTPUT_JSON;
	else if (strcasecmp(text, "pretty") == 0 || strcasecmp(text, "prettyprint") == 0)
		wanted = OUTPUT_PRETTY;
	else if (has_table && strcasecmp(text, "table") == 0)
		wanted = OUTPUT_TABLE;
	if (wanted == OUTPUT_UNSET) {
		go_quote(&quoted, text);
		return err_set(err, CODE_INVALID_ARGUMENT, "bad formatter flag: unknown format option: %s%s",
			       buf_text(&quoted), flags_are_spires() ? "" : choices);
	}
	if (*output != OUTPUT_UNSET && *output != wanted)
		return err_set(err, CODE_INVALID_ARGUMENT, "the output format has already been set to \"%s\"",
			       names[*output]);
	*output = wanted;
	return CODE_OK;
}

enum code cli_set_output(void *field, const char *text, struct arena *arena __attribute__((unused)), struct err *err)
{
	return set_output(field, text, false, err);
}

enum code cli_set_table_output(void *field, const char *text, struct arena *arena __attribute__((unused)),
			       struct err *err)
{
	return set_output(field, text, !flags_are_spires(), err);
}

enum code cli_set_note(void *field, const char *text, struct arena *arena, struct err *err)
{
	size_t len;

	/* HTTP/2 forbids spaces at the ends of a header's value. */
	text += strspn(text, " ");
	for (len = strlen(text); len > 0 && text[len - 1] == ' ';)
		len--;
	text = arena_strndup(arena, text, len);
	TRY(change_note_check(text, err));
	*(const char **)field = text;
	return CODE_OK;
}

enum code cli_reach(struct cli *cli, struct reach **out, struct err *err)
{
	enum code rc = cli->reach == NULL ? reach_new(cli->flags, cli->arena, &cli->reach, err) : CODE_OK;

	if (rc != CODE_OK) {
		reach_free(TAKE(cli->reach));
		return rc;
	}
	*out = cli->reach;
	return CODE_OK;
}

/* A node without a leader has answered with what it knows (peers.md "Metadata"): said once, beside the answer. */
static void warn_stale(struct cli *cli)
{
	const char *age_s = client_trailer(cli->client, TRAILER_STALE);

	if (age_s == NULL || cli->said_stale)
		return;
	cli->said_stale = true;
	terminal_say("Warning: the server has no contact with the leader; its data is %s seconds old", age_s);
}

/* It is done, and these members have not said that they have it (V6). */
static void warn_pending(struct cli *cli)
{
	const char *names = client_trailer(cli->client, TRAILER_PENDING);

	if (names == NULL || (cli->said_pending != NULL && strcmp(cli->said_pending, names) == 0))
		return;
	cli->said_pending = arena_strdup(cli->arena, names);
	terminal_say("Warning: not confirmed by %s; a node that has not confirmed the change keeps serving its old "
		     "state until it reconnects or goes out of service",
		     printable(names));
}

/* It is done, and a name in it is not as naming {} of the server wants it. */
static void warn_naming(struct cli *cli)
{
	const char *finding = client_trailer(cli->client, TRAILER_NAMING);

	if (finding == NULL)
		return;
	terminal_say("Warning: naming: %s", printable(finding));
}

/* It is done, but not as the caller may think. */
static void warn_other(struct cli *cli)
{
	const char *warning = client_trailer(cli->client, TRAILER_WARNING);

	if (warning == NULL)
		return;
	terminal_say("Warning: %s", warning);
}

struct unary {
	struct cli *cli;
	struct rpc rpc;
	size_t unreachable; /* answers which said that cli->node cannot be reached */
};

static enum code attempt(struct client *client, struct reach_call *call, struct err *err)
{
	struct unary *unary = call->arg;
	struct cli *cli = unary->cli;
	enum code rc;

	client_metadata(client, METADATA_NODE, cli->node);
	client_metadata(client, METADATA_IF_SERIAL, cli->if_serial);
	client_metadata(client, METADATA_REINSTATE, cli->reinstates ? "true" : NULL);
	cli->sent = true;
	rc = client_rpc(client, unary->rpc, cli_replies(cli), err);
	if (rc != CODE_OK && reach_was_lost(cli->client))
		cli->lost = true;
	/* Once there is such an answer for each server, more attempts would only wait for a member that is down. */
	if (rc == CODE_UNAVAILABLE && cli->node != NULL && err->reason == REASON_UNREACHABLE)
		call->final = reach_server(cli->reach, ++unary->unreachable) == NULL;
	if (rc == CODE_OK) {
		warn_stale(cli);
		warn_pending(cli);
		warn_naming(cli);
		warn_other(cli);
	}
	return rc;
}

enum code cli_attempt(struct cli *cli, struct reach_call *call, struct err *err)
{
	struct reach *reach;

	TRY(cli_reach(cli, &reach, err));
	return reach_call(reach, &cli->client, call, err);
}

/* A mistake in the flags, or a problem of the credentials. Neither is the status of an RPC. */
static bool is_about_access(const struct cli *cli, enum code rc)
{
	if (cli->reach == NULL)
		return !flags_are_spires();
	return (rc == CODE_PERMISSION_DENIED && cli->client == NULL) ||
	       (rc == CODE_UNAUTHENTICATED && reach_context(cli->reach) != NULL);
}

enum code cli_call(struct cli *cli, struct rpc rpc, struct err *err)
{
	struct unary unary = { cli, rpc };
	struct reach_call call = { rpc.method, attempt, &unary };
	enum code rc;

	if (cli->call != NULL)
		return cli->call(cli, rpc, err);
	cli->sent = cli->lost = false;
	rc = BUSY(CLI_WAITING, cli_attempt(cli, &call, err));
	if (rc != CODE_OK && is_about_access(cli, rc))
		return err_set(err, rc, "%s", printable(err->text));
	return rc == CODE_OK ? rc : cli_refusal(rc, err);
}

void cli_word_refusal(enum code rc, struct err *err)
{
	const char *name = code_name((int)rc);
	const char *text = err->text[0] != '\0' || flags_are_spires() ? printable(err->text) : name;

	err_because(err, rc, err->reason, "rpc error: code = %s desc = %s", name, text);
}

const char *cli_reason(const struct err *err)
{
	return flags_are_spires() ? foreign_rpc_message(err->text) : plain_error(err->text);
}

enum code cli_caller(struct cli *cli, const Pb__CallerRoles **out, struct err *err)
{
	const Pb__CallerRolesRequest request = PB__CALLER_ROLES_REQUEST__INIT;

	if (cli->caller == NULL || cli->call != NULL)
		TRY(cli_call_in(cli, cli->arena, RPC(CallerRoles, &request, &cli->caller), err));
	*out = cli->caller;
	return CODE_OK;
}

/* GetBundle works at every server and for every caller, but it leaves an audit record. */
static enum code ask_trust_domain(struct cli *cli, struct err *err)
{
	Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;
	const Pb__CallerRoles *caller;
	enum code rc = flags_are_spires() ? CODE_UNIMPLEMENTED : cli_caller(cli, &caller, err);
	Pb__Bundle *bundle;

	if (rc == CODE_OK && caller->trust_domain[0] != '\0') {
		cli->trust_domain = caller->trust_domain;
		return CODE_OK;
	}
	if (rc != CODE_OK && rc != CODE_UNIMPLEMENTED && rc != CODE_PERMISSION_DENIED)
		return rc;
	*err = (struct err){ 0 }; /* that failure is handled, so no caller may print it */
	request.output_mask = &(Pb__BundleMask)PB__BUNDLE_MASK__INIT;
	TRY(cli_call_in(cli, cli->arena, RPC(GetBundle, &request, &bundle), err));
	cli->trust_domain = bundle->trust_domain;
	return CODE_OK;
}

enum code cli_trust_domain(struct cli *cli, const char **out, struct err *err)
{
	if (cli->trust_domain == NULL || cli->call != NULL)
		TRY(ask_trust_domain(cli, err));
	*out = cli->trust_domain;
	return CODE_OK;
}

enum code cli_confirm(struct cli *cli, const char *what, struct err *err)
{
	const char *trust_domain = NULL;

	if (!terminal_can_ask())
		return terminal_confirm(NULL, NULL, what, err);
	if (cli_trust_domain(cli, &trust_domain, err) != CODE_OK && !cli->sent)
		return err->code;
	cli->lost = false; /* the call was a read */
	return terminal_confirm(reach_place(cli->reach), trust_domain, what, err);
}

bool cli_json(const struct cli *cli)
{
	return cli->flags->output == OUTPUT_JSON;
}

bool cli_table(const struct cli *cli)
{
	return cli->flags->output == OUTPUT_TABLE;
}

enum code cli_print_json(const void *message, struct err *err)
{
	return cli_print_json_with(message, &(struct buf){ 0 }, err);
}

enum code cli_print_json_with(const void *message, struct buf *members, struct err *err)
{
	OWN_BUF out = { 0 };

	if (members->len > 0)
		print_json_with(&out, message, members);
	else
		print_json(&out, message);
	buf_put(&out, '\n');
	fwrite(out.data, 1, out.len, stdout);
	return flush(err);
}

/* ---- files ---- */

enum code cli_read_file(const char *path, struct arena *arena, struct span *out, struct err *err)
{
	OWN_STRUCT(input) input = NULL;
	OWN_BUF bytes = { 0 };
	size_t got;

	TRY(input_open(path, &input, err));
	do {
		if (bytes.len > LIMIT_INPUT)
			return err_set(err, CODE_INVALID_ARGUMENT, "read %s: input is larger than %d MiB", path,
				       LIMIT_INPUT >> 20);
		buf_reserve(&bytes, 64 << 10);
		TRY(input_read(input, bytes.data + bytes.len, bytes.cap - bytes.len, &got, err));
		bytes.len += got;
	} while (got != 0);
	*out = (struct span){ arena_memdup(arena, bytes.data, bytes.len), bytes.len };
	return CODE_OK;
}

enum code cli_write_file(const char *path, struct span data, unsigned mode, struct err *err)
{
	OWN_FILE_SET set = { 0 };

	file_set_add(&set, path, mode, data);
	return file_set_write(&set, err);
}

/* ---- numbers and words ---- */

enum code cli_ttl_seconds(int64_t ttl_ns, int32_t *out, struct err *err)
{
	int64_t seconds = (int64_t)((uint64_t)ttl_ns + (uint64_t)GO_SECOND - 1) / GO_SECOND; /* wraps as Go's does */
	char text[GO_DURATION_MAX];

	if (seconds > INT32_MAX || seconds < INT32_MIN)
		return err_set(err, CODE_INVALID_ARGUMENT, "overflow converting time.Duration(%s) to int32",
			       go_format_duration(seconds, text));
	*out = (int32_t)seconds;
	return CODE_OK;
}

enum code cli_int32(int64_t value, int32_t *out, struct err *err)
{
	if (value > INT32_MAX || value < INT32_MIN)
		return err_set(err, CODE_INVALID_ARGUMENT, "overflow converting int(%" PRId64 ") to int32", value);
	*out = (int32_t)value;
	return CODE_OK;
}

const char *cli_plural(size_t n, const char *one, const char *many)
{
	return n == 1 ? one : many;
}
