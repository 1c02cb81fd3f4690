/* SPDX-License-Identifier: Apache-2.0 */
/* The standard output holds the credential, and never appears in an error. */
#include "plugin_host/credential_command.h"

#include "base/clock.h"
#include "base/secret.h"

#include <string.h>

enum {
	OUTPUT_MAX = 1 << 20, /* for each of the two streams */
	SHOWN_MAX = 700,      /* of the standard error */
	SECRET_MIN = 32,
};

#define LOWER "abcdefghijklmnopqrstuvwxyz"
#define UPPER "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define DIGITS "0123456789"
#define HIDDEN "[redacted]"

/* --- the standard error --- */

static bool has_any(const char *word, size_t len, const char *set)
{
	for (size_t i = 0; i < len; i++)
		if (strchr(set, word[i]) != NULL)
			return true;
	return false;
}

/* Tokens and the lines of a PEM key are long base64 words. Paths and identifiers rarely mix both cases with digits. */
static bool looks_secret(const char *word, size_t len)
{
	return len >= SECRET_MIN && has_any(word, len, LOWER) && has_any(word, len, UPPER) &&
	       has_any(word, len, DIGITS);
}

void command_hide(struct command_output *run, const char *secret)
{
	struct buf *text = &run->errors;
	OWN_SECRET before = *text;
	const char *at = buf_text(&before);

	*text = (struct buf){ 0 };
	for (const char *found; secret != NULL && (found = strstr(at, secret)) != NULL; at = found + strlen(secret)) {
		buf_append(text, at, (size_t)(found - at));
		buf_puts(text, HIDDEN);
	}
	buf_puts(text, at);
}

void command_append_errors(struct command_output *run, struct arena *arena, struct err *err)
{
	char shown[SHOWN_MAX];
	OWN_BUF line = { 0 };
	const char *summary = arena_strdup(arena, err->text);

	for (const char *at = buf_text(&run->errors); *at != '\0';) {
		size_t len = strspn(at, LOWER UPPER DIGITS "+/_=-.");

		if (looks_secret(at, len))
			buf_puts(&line, HIDDEN);
		else if (len > 0 || (uint8_t)*at > ' ')
			buf_append(&line, at, len > 0 ? len : 1);
		else if (line.len > 0 && line.data[line.len - 1] != ' ')
			buf_put(&line, ' ');
		at += len > 0 ? len : 1;
	}
	if (line.len > 0 && line.data[line.len - 1] == ' ')
		line.len--;
	err_shorten(shown, sizeof shown, buf_text(&line));
	err_set_text(err, err->code, "%s", shown);
	err_wrap_text(err, err->code, "%s", summary);
}

/* --- the process --- */

static void on_end(void *ctx)
{
	struct command_output *run = ctx;

	if (!run->ended.done)
		wait_done(&run->ended);
}

static void on_line(void *ctx, bool error, const char *text, size_t len)
{
	struct command_output *run = ctx;
	struct buf *stream = error ? &run->errors : &run->output;

	if (stream->len + len >= OUTPUT_MAX) {
		run->overflowed = true;
		on_end(run);
		return;
	}
	buf_append(stream, text, len);
	if (len < PROCESS_LINE) /* otherwise the line continues */
		buf_put(stream, '\n');
}

enum code command_capture(const char *path, const char *const *argv, char *const *env, int64_t limit_ms,
			  struct command_output *run, struct err *err)
{
	const struct process_options options = { .loop = loop_self(),
						 .path = path,
						 .argv = (char *const *)argv,
						 .env = env,
						 .line = on_line,
						 .ended = on_end,
						 .ctx = run,
						 .no_input = true };
	int64_t deadline_ms = clock_mono_ms() + limit_ms;
	const char *name = argv[0];
	struct process *process;
	char how[32];
	int status;

	if (process_start(&options, &process, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "exec");
	if (task_wait(&run->ended, deadline_ms) != CODE_OK || run->overflowed)
		process_kill(process);
	status = process_end(process, deadline_ms, how);
	if (run->overflowed)
		return err_set(err, CODE_UNAVAILABLE, "exec: executable %s printed more than %d MiB and was killed",
			       name, OUTPUT_MAX >> 20);
	if (status == 0)
		return CODE_OK;
	if (clock_mono_ms() >= deadline_ms)
		return err_set(err, CODE_UNAVAILABLE, "exec: executable %s did not finish within %lld s and was killed",
			       name, (long long)limit_ms / 1000);
	if (status > 0)
		return err_set(err, CODE_UNAVAILABLE, "exec: executable %s failed with exit code %d", name, status);
	return err_set(err, CODE_UNAVAILABLE, "exec: executable %s failed with %s", name, how);
}

void command_output_wipe(struct command_output *run)
{
	secret_done(&run->output);
	secret_done(&run->errors);
}
