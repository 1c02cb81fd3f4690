/* SPDX-License-Identifier: Apache-2.0 */
/* The command's flags, and the task that writes the files. */
#include "agent/files/files.h"

#include "agent/commands/ask.h"
#include "base/clock.h"
#include "base/duration_text.h"
#include "base/fault.h"
#include "base/id.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/offload.h"
#include "base/path.h"
#include "base/secret.h"
#include "base/systemd.h"

#include <errno.h>
#include <fnmatch.h>
#include <grp.h>
#include <limits.h>
#include <malloc.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

enum {
	PAUSE_MIN_MS = 250,
	PAUSE_MAX_MS = 4000, /* well below the default -bundleWait of `ca rotate` */
	LOG_EVERY_MS = 60 * 1000,
	COMPARE_MS = 10 * 1000,
	ONCE_TIMEOUT_S = 30,
};

void files_stop(struct files *files, int exit_code, const struct err *why)
{
	if (files->is_stopped)
		return;
	files->is_stopped = true;
	files->cli->exit_code = exit_code;
	if (why != NULL)
		files->result = *why;
	loop_stop(loop_self());
}

bool files_wait(struct wait *wake, int64_t deadline_ms)
{
	enum code rc = task_wait(wake, deadline_ms);

	*wake = (struct wait){ 0 };
	return rc != CODE_CANCELLED;
}

int64_t files_failed(struct files *files, struct files_retry *retry, const char *message, const struct err *err)
{
	if (message != retry->logged)
		retry->logged_ms = 0;
	retry->logged = message;
	if (!files->is_stopped && log_is_due(&retry->logged_ms, LOG_EVERY_MS))
		log_warn(message, KV("path", files->directory.path), KV("error", err->text));
	if (!files->is_ready)
		systemd_say("", message);
	files->problem = retry->error = *err;
	retry->since_ms = retry->since_ms ?: clock_mono_ms();
	wait_done(&files->wake_reporter);
	retry->pause_ms = MIN(2 * retry->pause_ms + PAUSE_MIN_MS, PAUSE_MAX_MS);
	return clock_mono_ms() + retry->pause_ms;
}

void files_recovered(struct files *files, struct files_retry *retry)
{
	if (retry->since_ms != 0)
		wait_done(&files->wake_reporter);
	*retry = (struct files_retry){ 0 };
}

/* --- writing --- */

/* The worker thread gets a copy of the files, because the other tasks continue. */
static enum code write_files(struct files *files, bool is_routine, struct err *err)
{
	struct svid_update update = { &files->directory, .has_all_bundles = !files->is_withdrawn,
				      .is_reloaded = files->reloaded == files->changes, .is_routine = is_routine };
	bool is_complete = !files->is_withdrawn;
	int64_t until_s = files->overdue_s;
	enum code rc;

	for (const struct set_file *file = files->x509.first; file != NULL; file = file->next)
		file_set_add(&update.files, file->path, file->mode, buf_span(&file->data));
	for (size_t i = 0; i < files->options->jwts.n; i++) {
		const struct token_file *token = &files->tokens[i];

		if (token->is_known)
			file_set_add(&update.files, token->name, files->secret_mode, buf_span(&token->text));
		is_complete &= token->text.len > 0;
		until_s = MIN(until_s, token->overdue_s);
	}
	rc = offload_call(svid_directory_update, &update, err);
	file_set_done(&update.files);
	if (rc != CODE_OK || files->is_stopped)
		return rc;
	if (update.changed && is_routine)
		log_warn("Restored files that another program has deleted or changed",
			 KV("path", files->directory.path));
	if (update.changed) {
		files->needs_preparation = true;
		log_info("Updated the files", KV("path", files->directory.path),
			 KV("spiffe_id", buf_text(&files->spiffe_id)));
		if (files->is_ready || !files->directory.was_empty)
			files->changes++;
		else
			wait_done(&files->wake_writer); /* to record that no reload is pending */
	}
	files->is_complete = is_complete;
	files->current_until_s = is_complete ? until_s : 0;
	if (update.changed || !is_routine)
		wait_done(&files->wake_reporter);
	if ((is_complete || !files->options->once) && (update.changed || !is_routine))
		wait_done(&files->wake_reloader);
	if (files->options->once && files->is_ready && is_complete && update.is_reloaded && !update.changed)
		files_stop(files, 0, NULL);
	return CODE_OK;
}

static void write_task(void *arg)
{
	struct files *files = arg;
	struct err err = { 0 };

	for (int64_t next_ms = INT64_MAX; task_wait(&files->wake_writer, next_ms) != CODE_CANCELLED;) {
		bool is_routine;

		if (files_await_startup(files) != CODE_OK)
			return;
		is_routine = files->writing.since_ms == 0 && !files->wake_writer.done;
		files->wake_writer = (struct wait){ 0 };
		next_ms = clock_mono_ms() + fault_number("files.compare_ms", COMPARE_MS);
		if (write_files(files, is_routine, &err) == CODE_OK)
			files_recovered(files, &files->writing);
		else if (files->options->once)
			files_stop(files, 1, &err);
		else
			next_ms = files_failed(files, &files->writing, "Failed to write the files; retrying", &err);
		if (files->options->once && files->is_ready && files->is_withdrawn)
			files_stop(files, 1, &files->problem);
	}
}

static void timeout_task(void *arg)
{
	struct files *files = arg;
	int64_t ns = files->options->cli.timeout_ns ?: files->options->once * ONCE_TIMEOUT_S * GO_SECOND;
	OWN_STRUCT(arena) arena = arena_new();

	if (ns == 0 || task_sleep(ns / 1000000) != CODE_OK || files->is_ready)
		return;
	(void)err_wrap(&files->problem, CODE_DEADLINE_EXCEEDED, "the files are not ready after %s",
		       duration_exact(ns, arena));
	files_stop(files, 1, &files->problem);
}

/* --- flags --- */

static enum code set_signal(void *field, const char *text, struct arena *arena __attribute__((unused)), struct err *err)
{
	const char *name = strncasecmp(text, "SIG", 3) == 0 ? text + 3 : text;

	for (int number = 1; number < NSIG; number++) {
		if (sigabbrev_np(number) != NULL && strcasecmp(sigabbrev_np(number), name) == 0) {
			*(int *)field = number;
			return CODE_OK;
		}
	}
	return err_set(err, CODE_INVALID_ARGUMENT, "unknown signal; use a name such as HUP or USR1");
}

static enum code find_group(const char *name, gid_t *out, struct err *err)
{
	const struct group *group = getgrnam(name);
	unsigned long number = strtoul(name, NULL, 10);

	if (group == NULL && (name[strspn(name, "0123456789")] != '\0' || number >= UINT_MAX))
		return err_set(err, CODE_INVALID_ARGUMENT, "-group: this machine has no group \"%s\"", name);
	*out = group != NULL ? group->gr_gid : (gid_t)number;
	return CODE_OK;
}

static enum code read_jwt_flags(struct files *files, struct err *err)
{
	const struct strings *flags = &files->options->jwts;

	files->tokens = arena_zalloc(files->cli->arena, (flags->n + 1) * sizeof *files->tokens);
	for (size_t i = 0; i < flags->n; i++) {
		char *audience = arena_strdup(files->cli->arena, flags->items[i]);
		const char *name = strsep(&audience, "=");

		if (audience == NULL || audience[0] == '\0' || fnmatch("[!.]*", name, FNM_PATHNAME) != 0 ||
		    fnmatch("*.pem", name, 0) == 0 || strlen(name) > NAME_MAX)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "-jwt \"%s\": write FILE=AUDIENCE, such as vault.token=vault; FILE is a name in "
				       "-dir, without a slash, a leading dot or the suffix .pem",
				       flags->items[i]);
		for (size_t k = 0; k < i; k++)
			if (strcmp(files->tokens[k].name, name) == 0)
				return err_set(err, CODE_INVALID_ARGUMENT, "-jwt names the file \"%s\" twice", name);
		files->tokens[i] = (struct token_file){ files, name, audience };
	}
	return CODE_OK;
}

static enum code read_flags(struct files *files, struct err *err)
{
	const struct files_options *options = files->options;
	struct cli *cli = files->cli;
	const char *base = options->directory[0] == '/' ? "/" : getcwd(arena_alloc(cli->arena, PATH_MAX), PATH_MAX);
	struct spiffe_id id;

	if (base == NULL)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "resolve", options->directory);
	if (options->directory[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "-dir is required; name a directory such as /run/myapp");
	if (options->signal != 0 && cli->rest.argc == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-signal needs a program after --; for a service, use -reload");
	if (options->once && cli->rest.argc > 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "omit -once: with a program, the command exits when that does");
	if (options->choice.spiffe_id[0] != '\0' && options->choice.spiffe_id[0] != '/' &&
	    id_parse(options->choice.spiffe_id, cli->arena, &id, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "-spiffeID");
	if (options->group[0] != '\0')
		TRY(find_group(options->group, &files->directory.group, err));
	files->secret_mode = options->group[0] != '\0' ? 0640 : 0600;
	files->directory.path = path_join(cli->arena, base, options->directory);
	setenv("SPIFFE_CREDENTIAL_FOLDER", files->directory.path, true);
	return read_jwt_flags(files, err);
}

/* --- the command --- */

static enum code run_tasks(struct files *files, struct loop *loop, struct err *err)
{
	TRY(svid_directory_open(&files->directory, err));
	TRY(files_catch_signals(files, loop, err));
	files->needs_preparation = true;
	files->changes = files->directory.needs_reload && !files->directory.was_empty;
	(void)err_set(&files->problem, CODE_UNAVAILABLE, "the agent does not answer");
	if (!files_watch(files, loop) || task_spawn(loop, "write the files", write_task, files) == NULL ||
	    task_spawn(loop, "reload the application", files_reload_task, files) == NULL ||
	    task_spawn(loop, "report the state", files_report_task, files) == NULL ||
	    task_spawn(loop, "limit the first wait", timeout_task, files) == NULL)
		out_of_memory(0);
	loop_disable_heartbeat(loop);
	loop_run(loop);
	*err = files->result;
	return files->cli->exit_code == 0 ? CODE_OK : CODE_ABORTED;
}

static enum code run(struct cli *cli, const void *options, struct err *err)
{
	struct files *files = arena_zalloc(cli->arena, sizeof *files);
	struct loop *loop;
	enum code rc;

	files->options = options;
	files->cli = cli;
	files->directory = (struct svid_directory){ .group = (gid_t)-1, .fd = -1, .lock = -1 };
	TRY(read_flags(files, err));
	if (files->options->once || cli->rest.argc > 0) /* cron mails any output */
		log_set_level(LOG_WARN);
	systemd_open();
	mallopt(M_ARENA_MAX, 1);
	memory_release_relocations();
	loop = loop_new("files");
	rc = run_tasks(files, loop, err);
	loop_free(loop);
	svid_directory_close(&files->directory);
	file_set_done(&files->x509);
	for (size_t i = 0; i < files->options->jwts.n; i++)
		secret_done(&files->tokens[i].text);
	buf_done(&files->spiffe_id);
	buf_done(&files->hint);
	return rc;
}

static const struct flag flags[] = {
	ASK_SOCKET_FLAG(struct files_options),
	SVID_CHOICE_FLAGS(struct files_options),
	FLAG_STRING(struct files_options, directory, "dir", "",
		    "Directory for the files, preferably on tmpfs; created if necessary (required)"),
	FLAG_BOOL(struct files_options, split, "split",
		  "Also write " SPLIT_CHAIN_FILE ", " SPLIT_KEY_FILE " and " SPLIT_BUNDLE_FILE),
	FLAG_STRINGS(struct files_options, jwts, "jwt",
		     "FILE=AUDIENCE: keep a JWT-SVID for AUDIENCE in the file FILE of the directory; can be repeated"),
	FLAG_STRING(struct files_options, group, "group", "",
		    "Group that may read the keys and tokens, which then have mode 0640 instead of 0600"),
	FLAG_STRING(struct files_options, prepare, "prepare", "",
		    "Shell command that converts the files, for example to a keystore. It runs at the start and after "
		    "each change, before PROGRAM, -reload and -signal"),
	FLAG_STRING(struct files_options, reload, "reload", "",
		    "Shell command to run after each change, except the first write into an empty directory. It is "
		    "killed after 30 seconds, and repeated if it fails"),
	FLAG_VALUE(struct files_options, signal, "signal", set_signal,
		   "Signal to send to PROGRAM after each change and its -reload, such as HUP"),
	FLAG_BOOL(struct files_options, once, "once", "Write the files once, and exit"),
	FLAG_DURATION(struct files_options, cli.timeout_ns, "timeout", 0,
		      "Longest wait for the first SVIDs. The default is 30s with -once, and otherwise no limit"),
	FLAG_END,
};

const struct cli_command cmd_files = { { "files", flags, "[-- PROGRAM [ARGUMENT...]]",
					 .lenient = "dir group jwt signal socketPath spiffeID" },
				       sizeof(struct files_options),
				       run };
