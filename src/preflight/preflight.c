/* SPDX-License-Identifier: Apache-2.0 */
/* A check must never reject a configuration that works. What this process cannot know is therefore a warning. */
#include "preflight/preflight.h"

#include "base/foreign_text.h"
#include "config/settings.h"

#include <errno.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define CREDENTIALS "CREDENTIALS_DIRECTORY"

enum code preflight_run(struct preflight *preflight, const struct preflight_step *steps, struct err *err)
{
	for (const struct preflight_step *step = steps; step->check != NULL; step++)
		if (!step->predicts || preflight->mode != PREFLIGHT_RUN)
			TRY(preflight_excuse(preflight, step->check(preflight, err), err));
	return CODE_OK;
}

void preflight_warn(struct preflight *preflight, enum preflight_impact impact, const char *msg, const char *key,
		    const char *name, const char *cause)
{
	struct preflight_warning **end = &preflight->warnings;
	OWN_BUF text = { 0 };

	buf_puts(&text, msg);
	if (name != NULL)
		buf_printf(&text, " (%s %s)", key, name);
	if (cause != NULL)
		buf_printf(&text, ": %s", cause);
	for (; *end != NULL; end = &(*end)->next)
		if (strcmp((*end)->text, buf_text(&text)) == 0)
			return;
	*end = arena_zalloc(preflight->arena, sizeof **end);
	(*end)->impact = impact;
	(*end)->text = arena_strdup(preflight->arena, buf_text(&text));
	(*end)->cause = cause == NULL ? NULL : (*end)->text + text.len - strlen(cause);
	log_warn(msg, KV(key != NULL ? key : "", name), KV("error", cause));
}

static const char *note_text(const struct config_note *note, struct arena *arena)
{
	OWN_BUF details = { 0 };

	for (const struct log_pair *pair = note->pairs; pair->kind != LOG_KIND_END; pair++) {
		const char *separator = details.len > 0 ? ", " : "";

		if (pair->kind == LOG_KIND_NUMBER)
			buf_printf(&details, "%s%s %lld", separator, pair->key, (long long)pair->number);
		else if (pair->text != NULL)
			buf_printf(&details, "%s%s: %s", separator, pair->key, pair->text);
	}
	return details.len == 0 ? note->msg : arena_printf(arena, "%s (%s)", note->msg, buf_text(&details));
}

void preflight_add_notes(struct preflight *preflight, const struct config_notes *notes)
{
	struct preflight_warning **end = &preflight->warnings;

	while (*end != NULL)
		end = &(*end)->next;
	for (size_t i = 0; i < notes->n; i++) {
		const struct config_note *note = &notes->items[i];

		if (note->level > LOG_WARN)
			continue;
		*end = arena_zalloc(preflight->arena, sizeof **end);
		(*end)->impact = note->may_change_identities ? PREFLIGHT_OUTAGE : PREFLIGHT_MINOR;
		(*end)->text = note_text(note, preflight->arena);
		end = &(*end)->next;
	}
}

enum code preflight_feature(struct preflight *preflight, const char *key, enum code rc, const struct err *err)
{
	if (preflight_excuse(preflight, rc, err) == CODE_OK)
		return CODE_OK;
	if (!preflight->skips_features ||
	    (preflight->old_settings != NULL &&
	     settings_differ_in(preflight->old_settings, preflight->config->settings, key)))
		return rc;
	preflight_warn(preflight, PREFLIGHT_OUTAGE, "A feature stays off until its files and services work", "feature",
		       key, err->text);
	return CODE_OK;
}

/* --- hidden files --- */

void preflight_assume_credentials(void)
{
	setenv(CREDENTIALS, "/run/credentials/UNIT", 0);
}

static bool matches(const char *pattern, const char *path)
{
	return fnmatch(pattern, path, 0) == 0;
}

/* Only a process of the unit is sure to see the credentials of the next start. */
static bool is_credential_of_other_unit(const char *path)
{
	const char *own = getenv(CREDENTIALS);

	if (own != NULL && strncmp(path, own, strlen(own)) == 0 && access(own, F_OK) == 0)
		return false;
	return matches("/run/credentials/*", path) || matches("/run/user/*/credentials/*", path);
}

static bool is_secret_of_other_pod(const char *path)
{
	return getenv("KUBERNETES_SERVICE_HOST") == NULL &&
	       (matches("/run/secrets/*", path) || matches("/var/run/secrets/*", path));
}

bool preflight_is_hidden(struct preflight *preflight, const char *path)
{
	const char *why;

	if (preflight->mode == PREFLIGHT_RUN || preflight->mode == PREFLIGHT_SERVICE || path == NULL ||
	    access(path, R_OK) == 0)
		return false;
	if (errno == EACCES)
		why = "the current user cannot read it";
	else if (errno == ENOENT && is_credential_of_other_unit(path))
		why = "systemd provides it only to the running service";
	else if (errno == ENOENT && is_secret_of_other_pod(path))
		why = "it exists only in a pod or container";
	else
		return false;
	preflight_warn(preflight, PREFLIGHT_MINOR,
		       arena_printf(preflight->arena, "Skipped checking a file that the %s needs, because %s",
				    preflight->config->agent != NULL ? "agent" : "server", why),
		       "path", path, NULL);
	return true;
}

/* A path may contain spaces, so each word before `end` is tried as its beginning. */
static bool ends_with_hidden_path(struct preflight *preflight, const char *text, const char *end)
{
	for (const char *at = end; at > text; at--)
		if (at[-1] == ' ' &&
		    preflight_is_hidden(preflight, arena_strndup(preflight->arena, at, (size_t)(end - at))))
			return true;
	return false;
}

enum code preflight_excuse(struct preflight *preflight, enum code rc, const struct err *err)
{
	for (const char *end = err->text; rc != CODE_OK && (end = strchr(end, ':')) != NULL; end++)
		if (foreign_reason(FOREIGN_ERRNO, end) == REASON_FILE_ACCESS)
			return ends_with_hidden_path(preflight, err->text, end) ? CODE_OK : rc;
	return rc;
}
