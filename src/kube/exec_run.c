/* SPDX-License-Identifier: Apache-2.0 */
/* One run of an exec credential plugin, and the ExecCredential that it prints. */
#include "kube/exec_plugin.h"

#include "base/fault.h"
#include "base/gotime.h"
#include "base/yaml.h"
#include "kube/kube.h"
#include "kube/kube_pem.h"
#include "plugin_host/credential_command.h"

#include <string.h>

enum { RUN_MS = 30 * 1000 };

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

enum code exec_run(const struct exec_plugin *plugin, const char *secret, struct arena *arena,
		   struct exec_credential *out, struct err *err)
{
	OWN_STRUCT(command_output) run = arena_zalloc(arena, sizeof *run);
	const struct json *document;
	enum code rc =
		command_capture(plugin->path, plugin->argv, process_environment(plugin->env, plugin->n_env, arena),
				fault_number("kube.exec_ms", RUN_MS), run, err);

	if (rc == CODE_OK)
		rc = exec_parse((struct span){ (const uint8_t *)buf_text(&run->output), run->output.len },
				plugin->api_version, arena, out, err);
	if (rc == CODE_OK)
		return CODE_OK;
	command_hide(run, secret);
	if (json_parse(buf_text(&run->output), run->output.len, arena, &document, NULL) == CODE_OK)
		command_hide(run, kube_text(json_get(document, "status"), "token"));
	command_append_errors(run, arena, err);
	return rc;
}
