/* SPDX-License-Identifier: Apache-2.0 */
/* After a success, the child prints a line with the upstream roots, and then a line for each warning. */
#include "cmd/run/settings_check.h"

#include "authority/upstream.h"
#include "backup/take.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/memory.h"
#include "base/offload.h"
#include "base/string_list.h"
#include "ca/chain.h"
#include "ca/key_manager.h"
#include "ca/x509.h"
#include "cmd/run/backup_checks.h"
#include "cmd/run/checks.h"
#include "cmd/run/reload.h"
#include "config/settings.h"
#include "keys/approval.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { CHECK_S = 20 };

const char *settings_upstream_roots(const struct config *config, struct arena *arena)
{
	OWN_CERTS roots = { 0 };
	const char **ids;

	if (config->upstream == NULL || config->upstream->roots_file == NULL ||
	    certs_load(config->upstream->roots_file, &roots, &(struct err){ 0 }) != CODE_OK)
		return "";
	ids = arena_alloc(arena, roots.n * sizeof *ids);
	for (size_t i = 0; i < roots.n; i++) {
		struct x509_facts facts = { 0 };

		x509_read(cert_der(roots.list[i], arena), arena, &facts, NULL);
		ids[i] = arena_strdup(arena, facts.subject_key_id);
	}
	return strings_join(arena, ids, strings_sort_unique(ids, roots.n), ", ");
}

/* --- the child --- */

struct comparison {
	bool is_proposal;
	struct config old, new;
	struct config_notes old_notes, notes;
	struct preflight preflight;
};

enum code settings_check_upstream(const struct preflight *preflight, struct err *err)
{
	const struct config *config = preflight->config;
	bool is_service = preflight->mode == PREFLIGHT_SERVICE;
	const char *directory = NULL;
	OWN_BUF missing = { 0 };

	for (size_t i = 0; config->upstream != NULL && i < config->upstream->files.n; i++) {
		const char *path = config->upstream->files.items[i];
		int why = path == NULL || access(path, R_OK) == 0 ? 0 : errno;

		if (why == 0 || (!is_service && (why != ENOENT || strstr(path, "/run/credentials/") == path)))
			continue; /* only the service sees its credentials, and knows its own permissions */
		directory = dirname(arena_strdup(preflight->arena, path));
		if (why == EACCES)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "the server cannot read %s; on the node, run `chgrp -R " NAME " %s` and "
				       "`chmod -R g+rX %s`",
				       path, directory, directory);
		buf_printf(&missing, "%s%s", missing.len > 0 ? ", " : "", path);
	}
	if (directory == NULL)
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "the upstream CA needs %s; copy the files from another node, or from the directory `node` that "
		       "`" NAME " upstreamauthority init` or `renew` wrote%s",
		       buf_text(&missing), is_service ? "" : ", or name their directory with -upstream");
}

/* The change is accepted all the same, because each node's operator can approve it afterwards. */
static void report_unapproved(const struct config *config, int result, struct arena *arena)
{
	struct age_recipients recipients;
	struct err why = { 0 };

	if (key_process_has_upstream(config) && approval_check_ca_ttl(config, &why) != CODE_OK)
		dprintf(result, "%s\n", why.text);
	for (size_t i = 0; key_process_backs_up(config) && i < config->n_backups; i++)
		if (config->backups[i].include_keys &&
		    backup_recipients(&config->backups[i], arena, &recipients, &why) == CODE_OK &&
		    approval_check_recipients(config, recipients, &why) != CODE_OK)
			dprintf(result, "%s\n", why.text);
}

static enum code check(struct comparison *c, const struct handover *handover, const struct config_flags *flags,
		       struct err *err)
{
	struct arena *arena = c->preflight.arena;
	const struct key_manager_plugin *keys;

	TRY(handover_load(handover, handover->old_settings, flags, arena, &c->old, &c->old_notes, err));
	TRY(handover_load(handover, handover->settings, flags, arena, &c->new, &c->notes, err));
	TRY(config_plugins(&c->new, arena, &(struct config_notes){ 0 }, err));
	keys = c->new.key_manager;
	if (c->is_proposal && !keys->external && strcmp(keys->name, "memory") == 0 &&
	    reloader_restart_keys(&c->old, &c->new, arena).n > 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the change needs a restart, in which KeyManager \"memory\" would lose its keys; use "
			       "KeyManager \"disk\"");
	TRY(settings_check_upstream(&c->preflight, err));
	if (c->is_proposal)
		TRY(checks_shared_directories(&c->preflight, c->old.settings, err));
	return checks_run(&c->preflight, NULL, err);
}

static bool has_note(const struct config_notes *notes, const char *msg)
{
	for (size_t i = 0; i < notes->n; i++)
		if (strcmp(notes->items[i].msg, msg) == 0)
			return true;
	return false;
}

int settings_check_main(const struct handover *handover, const struct config_flags *flags, struct arena *arena)
{
	struct comparison *c = arena_zalloc(arena, sizeof *c);
	int result = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0), null = open("/dev/null", O_RDWR | O_CLOEXEC);
	struct err err = { 0 };
	sigset_t none;

	for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) /* for the log and for plugins */
		dup2(null, fd);
	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, &none, NULL); /* a worker thread of the server has started this process */
	alarm((unsigned)fault_number("settings.check_s", CHECK_S));
	memory_protect_secrets(false);
	c->is_proposal = handover->purpose == HANDOVER_PROPOSAL;
	c->preflight = (struct preflight){ PREFLIGHT_SERVICE, &c->new, arena };
	if (check(c, handover, flags, &err) != CODE_OK) {
		dprintf(result, "%s\n", err.text);
		return 1;
	}
	dprintf(result, "%s\n", settings_upstream_roots(&c->new, arena));
	for (size_t i = 0; i < c->notes.n; i++)
		if (!has_note(&c->old_notes, c->notes.items[i].msg))
			dprintf(result, "%s\n", c->notes.items[i].msg);
	for (const struct preflight_warning *warning = c->preflight.warnings; warning != NULL; warning = warning->next)
		dprintf(result, "%s\n", warning->text);
	if (c->is_proposal)
		report_unapproved(&c->new, result, arena);
	return 0;
}

/* --- the server --- */

struct job {
	const struct handover *handover;
	const struct config_flags *flags;
	struct arena *arena;
	const char *output;
};

/* The child is not confined and reads the keys, so it must not parse responses from an address in the settings. */
static enum code run_checks(void *arg, struct err *err)
{
	struct job *job = arg;
	const struct handover *handover = job->handover;
	const char *before = handover->purpose == HANDOVER_PROPOSAL ? handover->old_settings : handover->settings;
	int64_t deadline_ms = clock_mono_ms() + fault_number("settings.check_s", CHECK_S) * 1000;
	OWN_STRUCT(arena) arena = arena_new();
	struct config *config = arena_zalloc(arena, sizeof *config);

	TRY(handover_to_child(handover, job->arena, &job->output, err));
	TRY(handover_load(handover, handover->settings, job->flags, arena, config, &(struct config_notes){ 0 }, err));
	return checks_shared_buckets(config, before, deadline_ms, arena, err);
}

enum code settings_check(const struct handover *handover, const struct config_flags *flags, struct arena *arena,
			 Pb__SettingsChecked *out, struct err *err)
{
	struct job job = { handover, flags, arena };
	char *rest;

	TRY(offload_call(run_checks, &job, err));
	rest = arena_strdup(arena, job.output);
	out->upstream_roots = strsep(&rest, "\n");
	while (rest != NULL) {
		ARENA_PUSH(arena, out->warnings, out->n_warnings, strsep(&rest, "\n"));
	}
	return CODE_OK;
}
