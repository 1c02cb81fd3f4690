/* SPDX-License-Identifier: Apache-2.0 */
/* One run of an exec credential plugin. Its time and its output are limited. The standard output holds the credential
 * and never appears in an error. The standard error does, without anything that looks like a credential. */
#include "kube/exec_plugin.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/gotime.h"
#include "base/secret.h"
#include "base/task.h"
#include "base/yaml.h"
#include "kube/kube.h"
#include "kube/kube_pem.h"
#include "plugin_host/process.h"

#include <string.h>

enum {
	RUN_MS = 30 * 1000,
	OUTPUT_MAX = 1 << 20, /* for each of the two streams */
	SHOWN_MAX = 700,      /* of the standard error */
	SECRET_MIN = 32,
};

#define LOWER "abcdefghijklmnopqrstuvwxyz"
#define UPPER "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define DIGITS "0123456789"
#define HIDDEN "[redacted]"

struct run {
	struct buf output, errors;
	bool overflowed;
	struct wait ended;
};

static const char **copy_strings(const char *const *items, size_t n, struct arena *arena)
{
	const char **copy = arena_zalloc(arena, (n + 1) * sizeof *copy);

	for (size_t i = 0; i < n; i++)
		copy[i] = arena_strdup(arena, items[i]);
	return copy;
}

const struct exec_plugin *exec_plugin_copy(const struct exec_plugin *plugin, struct arena *arena)
{
	struct exec_plugin *copy = arena_memdup(arena, plugin, sizeof *plugin);

	copy->path = arena_strdup(arena, plugin->path);
	copy->api_version = arena_strdup(arena, plugin->api_version);
	copy->argv = copy_strings(plugin->argv, plugin->n_argv, arena);
	copy->env = copy_strings(plugin->env, plugin->n_env, arena);
	return copy;
}

/* --- the ExecCredential --- */

/* client-go takes YAML too. */
static enum code parse_document(struct span output, struct arena *arena, const struct json **out, struct err *err)
{
	const char *text = arena_strndup(arena, (const char *)output.data, output.len);
	char first = text[strspn(text, " \t\r\n")];

	if (first == '\0')
		return err_set(err, CODE_UNAVAILABLE, "the program printed nothing");
	if (first == '{')
		return json_parse((const char *)output.data, output.len, arena, out, err);
	if (yaml_parse((const char *)output.data, output.len, arena, out, NULL, NULL) != CODE_OK ||
	    (*out)->kind != JSON_OBJECT)
		return err_set(err, CODE_UNAVAILABLE,
			       "the output is not an ExecCredential object; print other text to standard error");
	return CODE_OK;
}

static enum code read_expiry(const struct json *status, int64_t *out, struct err *err)
{
	const struct json *value = json_get(status, "expirationTimestamp");

	*out = INT64_MAX;
	if (value == NULL || value->kind == JSON_NULL)
		return CODE_OK;
	if (value->kind != JSON_STRING || !go_parse_rfc3339(value->text, out))
		return err_set(err, CODE_UNAVAILABLE,
			       "decoding stdout: expirationTimestamp is not a time such as 2006-01-02T15:04:05Z");
	if (strcmp(value->text, "0001-01-01T00:00:00Z") == 0) /* Go's zero time */
		*out = INT64_MAX;
	return CODE_OK;
}

static struct kube_pem pem_of(const struct json *status, const char *name)
{
	const char *text = json_text_of(status, name);

	return (struct kube_pem){ name, { (const uint8_t *)text, strlen(text) } };
}

static enum code read_status(const struct json *status, struct arena *arena, struct exec_credential *out,
			     struct err *err)
{
	const struct kube_pem cert = pem_of(status, "clientCertificateData"), key = pem_of(status, "clientKeyData");
	struct exec_credential credential = { .token = kube_text(status, "token") };

	if (credential.token == NULL && cert.text.len == 0 && key.text.len == 0)
		return err_set(err, CODE_UNAVAILABLE, "exec plugin didn't return a token or cert/key pair");
	if ((cert.text.len == 0) != (key.text.len == 0))
		return err_set(err, CODE_UNAVAILABLE, "exec plugin returned only certificate or key, not both");
	if (credential.token != NULL && !kube_fits_header(credential.token))
		return err_set(err, CODE_UNAVAILABLE, "exec plugin returned a token with a control character");
	if (cert.text.len > 0 && kube_pem_pair(&cert, &key, arena, &credential.tls, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "failed parsing client key/certificate");
	TRY(read_expiry(status, &credential.expires_s, err));
	*out = credential;
	return CODE_OK;
}

enum code exec_parse(struct span output, const char *api_version, struct arena *arena, struct exec_credential *out,
		     struct err *err)
{
	const struct json *document, *status;
	const char *kind;

	if (parse_document(output, arena, &document, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "decoding stdout");
	kind = kube_text(document, "kind");
	if (kind != NULL && strcmp(kind, "ExecCredential") != 0)
		return err_set(err, CODE_UNAVAILABLE, "decoding stdout: kind is \"%.40s\", not \"ExecCredential\"",
			       kind);
	if (strcmp(json_text_of(document, "apiVersion"), api_version) != 0)
		return err_set(err, CODE_UNAVAILABLE,
			       "exec plugin is configured to use API version %s, plugin returned version %.60s",
			       api_version, json_text_of(document, "apiVersion"));
	status = json_get(document, "status");
	if (status == NULL || status->kind != JSON_OBJECT)
		return err_set(err, CODE_UNAVAILABLE, "exec plugin didn't return a status field");
	return read_status(status, arena, out, err);
}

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

static void hide(struct buf *text, const char *secret)
{
	OWN_SECRET before = *text;
	const char *at = buf_text(&before);

	*text = (struct buf){ 0 };
	for (const char *found; secret != NULL && (found = strstr(at, secret)) != NULL; at = found + strlen(secret)) {
		buf_append(text, at, (size_t)(found - at));
		buf_puts(text, HIDDEN);
	}
	buf_puts(text, at);
}

/* Appends the standard error to the error's text, on one line. A script that runs with `set -x` prints its token. */
static void append_errors(struct run *run, const char *secret, struct arena *arena, struct err *err)
{
	const struct json *document;
	char shown[SHOWN_MAX];
	OWN_BUF line = { 0 };
	const char *summary = arena_strdup(arena, err->text);

	hide(&run->errors, secret);
	if (json_parse(buf_text(&run->output), run->output.len, arena, &document, NULL) == CODE_OK)
		hide(&run->errors, kube_text(json_get(document, "status"), "token"));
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
	struct run *run = ctx;

	if (!run->ended.done)
		wait_done(&run->ended);
}

static void on_line(void *ctx, bool error, const char *text, size_t len)
{
	struct run *run = ctx;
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

static enum code run_process(const struct exec_plugin *plugin, struct run *run, struct arena *arena, struct err *err)
{
	const struct process_options options = { .loop = loop_self(),
						 .path = plugin->path,
						 .argv = (char *const *)plugin->argv,
						 .env = process_environment(plugin->env, plugin->n_env, arena),
						 .line = on_line,
						 .ended = on_end,
						 .ctx = run,
						 .no_input = true };
	int64_t limit_ms = fault_number("kube.exec_ms", RUN_MS), deadline_ms = clock_mono_ms() + limit_ms;
	const char *name = plugin->argv[0];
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

enum code exec_run(const struct exec_plugin *plugin, const char *secret, struct arena *arena,
		   struct exec_credential *out, struct err *err)
{
	struct run *run = arena_zalloc(arena, sizeof *run);
	enum code rc = run_process(plugin, run, arena, err);

	if (rc == CODE_OK)
		rc = exec_parse((struct span){ (const uint8_t *)buf_text(&run->output), run->output.len },
				plugin->api_version, arena, out, err);
	if (rc != CODE_OK)
		append_errors(run, secret, arena, err);
	secret_done(&run->output);
	secret_done(&run->errors);
	return rc;
}
