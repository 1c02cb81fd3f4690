/* SPDX-License-Identifier: Apache-2.0 */
/* After a success, the child prints a line with the upstream roots, and then a line for each warning. */
#include "daemon/settings_check.h"

#include "authority/keys_memory.h"
#include "authority/upstream.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/memory.h"
#include "base/offload.h"
#include "base/string_list.h"
#include "config/settings.h"
#include "daemon/backup_checks.h"
#include "daemon/checks.h"
#include "daemon/reload.h"
#include "daemon/same_server.h"
#include "keys/approval.h"
#include "keys/client.h"
#include "keys/service.h"
#include "monitor/monitor.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { CHECK_S = 20 };

/* --- the child --- */

struct comparison {
	bool is_proposal;
	struct config old, new;
	struct config_notes old_notes, notes;
	struct preflight preflight;
	struct err unapproved;
	int64_t deadline_ms;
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
				       path, shell_word(preflight->arena, directory),
				       shell_word(preflight->arena, directory));
		buf_printf(&missing, "%s%s", missing.len > 0 ? ", " : "", path);
	}
	if (directory == NULL)
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "the upstream CA needs %s; copy the files from another node, or from the directory `node` that "
		       "`" NAME " upstreamauthority init` or `renew` wrote%s",
		       buf_text(&missing), is_service ? "" : ", or name their directory with -upstream");
}

/* An unapproved ca_ttl is accepted all the same, because each node's operator can approve it afterwards. */
static enum code confine(struct comparison *c, struct err *err)
{
	const struct monitor_options options = { .config = &c->new,
						 .prepare = keys_memory_share_with_children,
						 .key_process = key_service_main };

	if (c->is_proposal && key_process_has_upstream(&c->new))
		approval_check_ca_ttl(&c->new, &c->unapproved);
	TRY(monitor_start(&options, err));
	return key_process_start(&c->new, c->preflight.arena, err);
}

static enum code load_current_file(struct comparison *c, struct config_flags flags, const char *settings,
				   struct err *err)
{
	flags.settings = settings;
	if (config_load(&flags, c->preflight.arena, &c->new, &c->notes, err) == CODE_OK)
		return CODE_OK;
	reloader_name_unknown_keys(&c->notes, c->preflight.arena, err);
	return err->code;
}

static enum code check(struct comparison *c, const struct handover *handover, const struct config_flags *flags,
		       struct err *err)
{
	struct arena *arena = c->preflight.arena;

	TRY(handover_load(handover, handover->old_settings, flags, arena, &c->old, &c->old_notes, err));
	if (handover->purpose == HANDOVER_NEXT_START && !reloader_is_credential(flags->config))
		TRY(load_current_file(c, *flags, handover->settings, err));
	else
		TRY(handover_load(handover, handover->settings, flags, arena, &c->new, &c->notes, err));
	TRY(config_plugins(&c->new, arena, &(struct config_notes){ 0 }, err));
	if (handover->purpose == HANDOVER_NEXT_START)
		TRY(same_server_check(&handover->running, &c->new, arena, err));
	TRY(confine(c, err));
	TRY(settings_check_upstream(&c->preflight, err));
	if (c->is_proposal)
		TRY(checks_shared_directories(&c->preflight, c->old.settings, err));
	TRY(checks_run(&c->preflight, NULL, err));
	return c->is_proposal ? checks_shared_buckets(&c->new, c->old.settings, c->deadline_ms, arena, err) : CODE_OK;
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
	long limit_s = fault_number("settings.check_s", CHECK_S);
	sigset_t none;

	for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) /* for the log and for plugins */
		dup2(null, fd);
	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, &none, NULL);             /* the monitor or a worker thread has started this process */
	c->deadline_ms = clock_mono_ms() + limit_s * 1000; /* the probe of a bucket fails first, with a better error */
	alarm((unsigned)limit_s + 1);
	signal(SIGPIPE, SIG_IGN);
	memory_protect_secrets(false);
	c->is_proposal = handover->purpose == HANDOVER_PROPOSAL;
	c->preflight = (struct preflight){ PREFLIGHT_SERVICE, &c->new, arena };
	c->preflight.skips_features = handover->purpose != HANDOVER_NEXT_START;
	c->preflight.old_settings = handover->purpose != HANDOVER_JOIN ? handover->old_settings : NULL;
	if (check(c, handover, flags, &err) != CODE_OK) {
		dprintf(result, "%s\n", err.text);
		key_process_stop();
		return 1;
	}
	dprintf(result, "%s\n", key_process_upstream_roots(&c->new, arena));
	for (size_t i = 0; i < c->notes.n; i++)
		if (!has_note(&c->old_notes, c->notes.items[i].msg))
			dprintf(result, "%s\n", c->notes.items[i].msg);
	for (const struct preflight_warning *warning = c->preflight.warnings; warning != NULL; warning = warning->next)
		dprintf(result, "%s\n", warning->text);
	if (c->unapproved.code != CODE_OK)
		dprintf(result, "%s\n", c->unapproved.text);
	key_process_stop();
	return 0;
}

/* --- the server --- */

struct job {
	const struct config *config;
	const struct handover *handover;
	struct arena *arena;
	const char *output;
};

static enum code run_checks(void *arg, struct err *err)
{
	struct job *job = arg;

	return handover_to_child(job->config, job->handover, job->arena, &job->output, err);
}

enum code settings_check(const struct config *config, const struct handover *handover, struct arena *arena,
			 Pb__SettingsChecked *out, struct err *err)
{
	struct job job = { config, handover, arena };
	char *rest;

	TRY(offload_call(run_checks, &job, err));
	rest = arena_strdup(arena, job.output);
	out->upstream_roots = strsep(&rest, "\n");
	while (rest != NULL) {
		ARENA_PUSH(arena, out->warnings, out->n_warnings, strsep(&rest, "\n"));
	}
	return CODE_OK;
}
