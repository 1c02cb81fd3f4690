/* SPDX-License-Identifier: Apache-2.0 */
/* The unit passes server.conf as a credential. That copy never changes, and the service's user, which may be dynamic,
 * cannot open the original. So root opens the original, and passes it to the monitor and to the control socket:
 *
 *   SIGHUP -> reload.request -> trefoil-reload.path -> systemctl reload -> trefoil reload -> reloader_handle
 *
 * After an edit of the original, check.request leads to `trefoil reload -check` in the same way.
 *
 * A server whose configuration is not a credential reads its own file, for a signal and for a request alike. */
#include "daemon/reload.h"

#include "api/attest/attest.h"
#include "api/attest/oidc.h"
#include "base/clock.h"
#include "base/condition.h"
#include "base/duration_text.h"
#include "base/fault.h"
#include "base/file.h"
#include "base/file_access.h"
#include "base/hangup.h"
#include "base/io_source.h"
#include "base/job.h"
#include "base/json_writer.h"
#include "base/offload.h"
#include "base/string_list.h"
#include "base/task.h"
#include "config/reload.h"
#include "config/settings_effect.h"
#include "monitor/monitor.h"
#include "preflight/next_start.h"
#include "server/admin_ids.h"
#include "server/history_settings.h"
#include "server/loaded_config.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SERVER_IDS "server.admin_ids"
#define CLUSTER_IDS "cluster.admin_ids"
#define LOG_LEVEL "server.log_level"
#define HISTORY_KEEP "history.keep"
#define HISTORY_MAX_RECORDS "history.max_records"

enum { HANDOVER_MS = 20 * 1000, ORIGINAL_MS = 20 * 1000 };

struct reloader {
	struct server *server;
	struct config_flags flags;
	bool is_credential;
	const char *request_path; /* NULL: the service has no runtime directory */
	const char *original_path, *check_path; /* NULL: unknown */
	struct timespec original_changed;
	bool busy;                /* one reload at a time, so that an older file cannot overtake a newer one */
	uint64_t n_begun;
	struct condition changed;
	struct arena *pins; /* keeps the configurations alive that oidc_update has received */
};

struct reload {
	const struct reloader *reloader;
	const struct control_request *request; /* NULL: the server opens its own file */
	const char *settings;                  /* not NULL: these with the last file, instead of a new file */
	bool only_checks, is_kept;
	struct arena *arena;
	struct config config;
	struct config_notes notes, plugin_notes;
	struct strings applied, pending;
};

/* --- on a worker thread --- */

static bool is_same_directory(const char *a, const char *b)
{
	struct stat one, other;

	return strcmp(a, b) == 0 ||
	       (stat(a, &one) == 0 && stat(b, &other) == 0 && one.st_dev == other.st_dev && one.st_ino == other.st_ino);
}

/* A new process can read directories that are hidden from this one, so a check in a new process says nothing about
 * a change that needs no restart. Landlock does not affect access(). */
static enum code open_new_files(void *arg, struct err *err)
{
	const struct reload *reload = arg;
	const struct server *server = reload->reloader->server;
	OWN_STRUCT(arena) scratch = arena_new();
	const struct strings old = issuer_files(server_loaded(server, scratch), scratch);
	const struct strings new = issuer_files(&reload->config, reload->arena);

	for (size_t i = 0; i < new.n && (server->exchange != NULL || server->config->attestor_issuers != NULL); i++) {
		int fd = open(new.items[i], O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);

		if (fd >= 0)
			close(fd);
		else if (errno == EACCES && !strings_have(&old, new.items[i]) && access(new.items[i], R_OK) == 0)
			return file_access_input_error(err, CODE_INVALID_ARGUMENT, EACCES, new.items[i]);
	}
	return CODE_OK;
}

/* A restart for shared settings uses the reloaded file, so that file must belong to the same node. */
static enum code parse(struct reload *reload, const char *path, struct io_reader source, struct err *err)
{
	const struct config *running = reload->reloader->server->config;
	struct config_flags flags = reload->reloader->flags;
	OWN_STRUCT(arena) scratch = arena_new();
	const char *settings = reload->settings ?: server_loaded(reload->reloader->server, scratch)->settings;
	struct strings changed;

	flags.config = arena_strdup(reload->arena, path);
	flags.source = &source;
	flags.expand_env &= reload->settings == NULL && !monitor_runs(); /* otherwise that is done already */
	flags.settings = arena_strdup(reload->arena, settings);
	TRY(config_load(&flags, reload->arena, &reload->config, &reload->notes, err));
	if (reload->settings != NULL) /* a broken file of another plugin must not keep an issuer */
		return config_one_plugin(&reload->config, "NodeAttestor", "oidc", reload->arena, err);
	TRY(config_plugins(&reload->config, reload->arena, &reload->plugin_notes, err));
	if (strcmp(reload->config.trust_domain, running->trust_domain) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "trust_domain is '%s' in %s, but this server's trust domain is '%s' and cannot change",
			       reload->config.trust_domain, path, running->trust_domain);
	if (!is_same_directory(reload->config.data_dir, running->data_dir))
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"data_dir is '%s' in %s, but this server uses '%s'; to change it, stop the server and move "
			"the directory",
			reload->config.data_dir, path, running->data_dir);
	changed = config_changed_keys(running->tree, reload->config.tree, (const char *[]){ LOG_LEVEL, NULL },
				      reload->arena);
	for (size_t i = 0; i < changed.n; i++)
		if ((setting_traits(changed.items[i]) & settings_live_traits(running)) == 0)
			ARENA_PUSH(reload->arena, reload->pending.items, reload->pending.n, changed.items[i]);
	return reload->only_checks ? CODE_OK : open_new_files(reload, err);
}

/* The server uses the monitor's copy, so that a restart has the same text. */
static enum code load_through_monitor(struct reload *reload, const char *path, struct err *err)
{
	struct monitor_message message = { MONITOR_READ_CONFIG };
	enum code rc;

	if (reload->request != NULL)
		message.fds[message.n_fds++] = reload->request->fd;
	TRY(monitor_call(&message, MONITOR_CALL_MS, NULL, err));
	rc = message.n_fds > 0 ? parse(reload, path, io_from_file(&(struct io_file){ message.fds[0], path }), err)
			       : err_errno(err, CODE_UNAVAILABLE, EMFILE, "open", path);
	message_close(&message);
	message.type = MONITOR_KEEP_CONFIG;
	return rc != CODE_OK || reload->only_checks ? rc : monitor_call(&message, -1, NULL, err);
}

static enum code load(void *arg, struct err *err)
{
	struct reload *reload = arg;
	const struct control_request *request = reload->request;
	struct io_file file = { .name = reload->reloader->server->config->path };
	OWN_STRUCT(arena) scratch = arena_new();
	const char *text = server_loaded(reload->reloader->server, scratch)->text;
	struct span last = { (const uint8_t *)text, strlen(text) };
	enum code rc;

	if (reload->settings != NULL)
		return parse(reload, file.name, io_from_span(&last), err);
	if (request != NULL && request->fd < 0)
		return err_set(err, CODE_UNAVAILABLE, "%s", request->text);
	if (monitor_runs())
		return load_through_monitor(reload, request != NULL ? request->text : file.name, err);
	if (request != NULL)
		return parse(reload, request->text, io_from_file(&(struct io_file){ request->fd, request->text }), err);
	TRY(config_reload_open(file.name, &file.fd, err));
	rc = parse(reload, file.name, io_from_file(&file), err);
	close(file.fd);
	return rc;
}

/* --- applying --- */

/* The items of `list` that `other` lacks. */
static struct strings difference(struct strings list, struct strings other, struct arena *arena)
{
	struct strings out = { arena_alloc(arena, list.n * sizeof *out.items), 0 };
	const char **sorted = arena_alloc(arena, other.n * sizeof *sorted);

	for (size_t i = 0; i < other.n; i++)
		sorted[i] = other.items[i];
	strings_sort(sorted, other.n);
	for (size_t i = 0; i < list.n; i++)
		if (!strings_sorted_have(sorted, other.n, list.items[i]))
			out.items[out.n++] = list.items[i];
	out.n = strings_sort_unique(out.items, out.n);
	return out;
}

struct list_change {
	const char *key;
	struct strings added, removed;
};

static struct list_change compare_lists(const char *key, struct strings before, struct strings after,
					struct arena *arena)
{
	return (struct list_change){ key, difference(after, before, arena), difference(before, after, arena) };
}

static bool is_change(const struct list_change *change)
{
	return change->added.n + change->removed.n > 0;
}

static void report_list(struct reload *reload, const struct list_change *change, struct buf *report)
{
	const char *added = json_text(reload->arena, J_STRINGS(NULL, change->added.items, change->added.n));
	const char *removed = json_text(reload->arena, J_STRINGS(NULL, change->removed.items, change->removed.n));

	if (!is_change(change))
		return;
	ARENA_PUSH(reload->arena, reload->applied.items, reload->applied.n, change->key);
	log_record(RECORD_ADMIN_IDS, (const struct log_pair[]){ KV("key", change->key),
								KV_LIST("added", added),
								KV_LIST("removed", removed),
								KV("subsystem_name", "reconfigurer"),
								{ 0 } });
	for (size_t i = 0; i < change->added.n; i++)
		buf_printf(report, "%s: added %s\n", change->key, change->added.items[i]);
	for (size_t i = 0; i < change->removed.n; i++)
		buf_printf(report, "%s: removed %s\n", change->key, change->removed.items[i]);
}

static void apply_history(struct server *server, struct reload *reload, struct buf *report)
{
	const struct config_history old = history_settings_get(server), new = reload->config.history;
	OWN_STRUCT(arena) arena = arena_new();

	history_settings_set(server, new);
	if (new.keep_s != old.keep_s) {
		ARENA_PUSH(reload->arena, reload->applied.items, reload->applied.n, HISTORY_KEEP);
		buf_printf(report, HISTORY_KEEP ": changed to %s\n", duration_exact(GO_SECOND * new.keep_s, arena));
	}
	if (new.max_records != old.max_records) {
		ARENA_PUSH(reload->arena, reload->applied.items, reload->applied.n, HISTORY_MAX_RECORDS);
		buf_printf(report, HISTORY_MAX_RECORDS ": changed to %" PRIu64 "\n", new.max_records);
	}
}

/* Members compare their summaries, and may keep these files in different places. So the summary omits them. */
static const char *key_sources(const struct blocks *issuers, struct arena *arena)
{
	struct strings all = { 0 };

	for (size_t i = 0; issuers != NULL && i < issuers->n; i++) {
		const struct config_issuer *issuer = (const struct config_issuer *)issuers->items + i;

		ARENA_PUSH(
			arena, all.items, all.n,
			arena_printf(arena, "%s %s %s", issuer->name, issuer->ca_file ?: "", issuer->jwks_file ?: ""));
	}
	return strings_join(arena, all.items, strings_sort_unique(all.items, all.n), "\n");
}

/* `oidc` is NULL if the server has started without that block. Returns whether an issuer has changed. */
static bool report_issuers(struct reload *reload, const char *key, const struct oidc *oidc, const struct blocks *before,
			   const struct blocks *after, struct buf *report)
{
	const char *summary = issuers_summary(after, reload->arena);
	bool has_same_rules = strcmp(issuers_summary(before, reload->arena), summary) == 0;
	bool has_same_keys = strcmp(key_sources(before, reload->arena), key_sources(after, reload->arena)) == 0;

	if (oidc == NULL || (has_same_rules && has_same_keys))
		return false;
	ARENA_PUSH(reload->arena, reload->applied.items, reload->applied.n, key);
	if (has_same_rules)
		buf_printf(report, "%s: an issuer has another ca_file or jwks_file\n", key);
	else
		buf_printf(report, "%s: the issuers are now: %s\n", key, summary[0] != '\0' ? summary : "none");
	return true;
}

static bool may_have_other_issuers(const struct config *old, const struct config *new)
{
	return strcmp(old->text, new->text) != 0 || settings_differ_in(old->settings, new->settings, "exchange") ||
	       settings_differ_in(old->settings, new->settings, "plugins");
}

/* Other threads use issuers without a lock, so a configuration that supplies them is kept until the exit. */
static void make_current(struct reloader *reloader, struct reload *reload, struct buf *report)
{
	struct server *server = reloader->server;
	OWN_STRUCT(arena) scratch = arena_new();
	const struct config *old = server_loaded(server, scratch), *new = &reload->config;
	const struct attestor *attestor = attest_find_builtin(server->config, "oidc");
	struct oidc *of_agents = attestor != NULL ? attestor->self : NULL;
	bool has_other_issuers;

	report_issuers(reload, "exchange", server->exchange, exchange_issuers(old), exchange_issuers(new), report);
	has_other_issuers = report_issuers(reload, "plugins.NodeAttestor.oidc", of_agents, old->attestor_issuers,
					   new->attestor_issuers, report) ||
			    may_have_other_issuers(old, new);
	if (!has_other_issuers && strcmp(old->settings, new->settings) == 0)
		return;
	reload->is_kept = true;
	server_set_loaded(server, new, reload->arena);
	if (!has_other_issuers || (server->exchange == NULL && of_agents == NULL))
		return;
	server_loaded(server, reloader->pins);
	if (server->exchange != NULL)
		oidc_update(server->exchange, exchange_issuers(new));
	if (of_agents != NULL)
		oidc_update(of_agents, new->attestor_issuers);
}

static void apply(struct reloader *reloader, struct reload *reload, struct buf *report)
{
	struct server *server = reloader->server;
	const struct config *config = &reload->config;
	const struct admin_ids old = admin_ids_get(server), new = { config->admin_ids, config->cluster.admin_ids };
	const struct list_change of_server = compare_lists(SERVER_IDS, old.server, new.server, reload->arena);
	const struct list_change of_cluster = compare_lists(CLUSTER_IDS, old.cluster, new.cluster, reload->arena);

	if (is_change(&of_server) || is_change(&of_cluster))
		admin_ids_set(server, new);
	buf_printf(report, "Reloaded %s\n", config->path);
	report_list(reload, &of_server, report);
	report_list(reload, &of_cluster, report);
	if (config_reload_log_level(atomic_exchange(&server->launch_level, config->log.level), config->log.level)) {
		ARENA_PUSH(reload->arena, reload->applied.items, reload->applied.n, LOG_LEVEL);
		buf_printf(report, LOG_LEVEL ": changed to %s\n", log_level_name(config->log.level));
	}
	apply_history(server, reload, report);
	make_current(reloader, reload, report);
	for (size_t i = 0; i < reload->pending.n; i++)
		buf_printf(report, "%s: changed, but needs a restart\n", reload->pending.items[i]);
	if (reload->applied.n + reload->pending.n == 0)
		buf_puts(report, "Nothing has changed\n");
	config_reload_log_success(config->path, reload->applied, reload->pending, reload->arena);
}

void reloader_name_unknown_keys(const struct config_notes *notes, struct arena *arena, struct err *err)
{
	for (size_t i = 0; i < notes->n; i++)
		for (const struct log_pair *pair = notes->items[i].pairs; pair->kind != LOG_KIND_END; pair++)
			if (notes->items[i].level == LOG_ERROR && strcmp(pair->key, "keys") == 0)
				err_set(err, err->code, "%s: %s", arena_strdup(arena, err->text), pair->text);
}

static enum code perform(struct reloader *reloader, struct reload *reload, struct buf *report, struct err *err)
{
	enum code rc;

	while (reloader->busy)
		if (condition_wait(&reloader->changed, INT64_MAX) != CODE_OK)
			return err_set(err, CODE_UNAVAILABLE, "the server is stopping");
	reloader->busy = true;
	reloader->n_begun += reload->settings == NULL && !reload->only_checks;
	rc = offload_call(load, reload, err);
	config_notes_log(&reload->notes);
	config_notes_log(&reload->plugin_notes);
	if (rc != CODE_OK)
		reloader_name_unknown_keys(&reload->notes, reload->arena, err);
	if (reload->only_checks) {
		buf_puts(report, "The server can load the file; nothing was applied\n");
	} else if (rc == CODE_OK) {
		apply(reloader, reload, report);
	} else {
		config_reload_log_failure(err);
	}
	if (reloader->is_credential && reload->settings == NULL) {
		job_report(PROBLEM_RELOAD_FAILED, NULL, rc, err->text);
		next_start_repeat();
	}
	reloader->busy = false;
	condition_wake(&reloader->changed);
	return rc;
}

static enum code perform_in_arena(struct reloader *reloader, const struct control_request *request,
				  const char *settings, struct buf *report, struct err *err)
{
	struct arena *arena = arena_new();
	struct reload *reload = arena_zalloc(arena, sizeof *reload);
	enum code rc;

	reload->reloader = reloader;
	reload->request = reloader->is_credential ? request : NULL;
	reload->only_checks = request != NULL && request->command == CONTROL_CHECK;
	reload->settings = settings;
	reload->arena = arena;
	rc = perform(reloader, reload, report, err);
	if (!reload->is_kept)
		arena_free(arena);
	return rc;
}

enum code reloader_handle(struct reloader *reloader, const struct control_request *request, struct buf *report,
			  struct err *err)
{
	return perform_in_arena(reloader, request, NULL, report, err);
}

enum code reloader_use_settings(struct reloader *reloader, const char *settings, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF report = { 0 };

	if (strcmp(settings, server_loaded(reloader->server, arena)->settings) == 0)
		return CODE_OK;
	return perform_in_arena(reloader, NULL, settings, &report, err);
}

enum code reloader_parse_settings(const struct reloader *reloader, const char *settings, struct arena *arena,
				  const struct config **out, struct err *err)
{
	struct reload *reload = arena_zalloc(arena, sizeof *reload);

	reload->reloader = reloader;
	reload->settings = settings;
	reload->arena = arena;
	TRY(offload_call(load, reload, err));
	*out = &reload->config;
	return CODE_OK;
}

enum code reloader_check_files(const struct reloader *reloader, const char *settings, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct server *server = reloader->server;
	struct reload *reload = arena_zalloc(arena, sizeof *reload);

	reload->reloader = reloader;
	reload->settings = settings;
	reload->arena = arena;
	TRY(offload_call(load, reload, err));
	if (settings_need_restart(server->config, server_loaded(server, arena)->settings, &reload->config))
		return CODE_OK;
	return offload_call(open_new_files, reload, err);
}

enum code reloader_try_settings(const struct reloader *reloader, const char *settings, bool *needs_restart,
				struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct server *server = reloader->server;
	const struct config *config;

	*needs_restart = false;
	if (strcmp(settings, server_loaded(server, arena)->settings) == 0)
		return CODE_OK;
	TRY(reloader_parse_settings(reloader, settings, arena, &config, err));
	*needs_restart = settings_need_restart(server->config, server_loaded(server, arena)->settings, config);
	return CODE_OK;
}

struct handover reloader_texts(const struct reloader *reloader, struct arena *arena)
{
	const struct config *loaded = server_loaded(reloader->server, arena);

	return (struct handover){ .file = loaded->text, .old_settings = loaded->settings };
}

const char *reloader_path(const struct reloader *reloader)
{
	return (reloader->is_credential ? reloader->original_path : NULL) ?: reloader->server->config->path;
}

/* --- SIGHUP --- */

static enum code mark_request(void *path, struct err *err)
{
	return file_mark(path, err);
}

static enum code request_handover(struct reloader *reloader, struct err *err)
{
	int64_t deadline_ms = clock_mono_ms() + fault_number("reload.handover_ms", HANDOVER_MS);
	uint64_t before = reloader->n_begun;

	if (reloader->request_path != NULL) {
		TRY(offload_call(mark_request, (void *)reloader->request_path, err));
		while (reloader->n_begun == before && condition_wait(&reloader->changed, deadline_ms) == CODE_OK)
			continue;
	}
	if (reloader->n_begun != before || task_cancelled())
		return CODE_OK;
	return err_set(err, CODE_UNAVAILABLE,
		       "%s is a copy that systemd made at the start, and " NAME "-reload.path did not deliver the "
		       "current file; run `systemctl reload " NAME "`, or restart the server",
		       reloader->server->config->path);
}

static void on_hangup(void *arg)
{
	struct reloader *reloader = arg;
	OWN_BUF report = { 0 };
	struct err err = { 0 };

	if (!reloader->is_credential)
		reloader_handle(reloader, NULL, &report, &err);
	else if (request_handover(reloader, &err) != CODE_OK)
		config_reload_log_failure(&err);
}

static void serve_hangups(void *reloader)
{
	hangup_serve(on_hangup, reloader);
}

/* The server cannot read the original file, but sees when it changes. */
static enum code request_check_if_edited(void *arg, struct err *err)
{
	struct reloader *reloader = arg;
	struct stat st = { .st_ctim.tv_sec = 1 };

	stat(reloader->original_path, &st);
	if (reloader->original_changed.tv_sec != 0 &&
	    memcmp(&st.st_ctim, &reloader->original_changed, sizeof st.st_ctim) != 0)
		TRY(file_mark(reloader->check_path, err));
	reloader->original_changed = st.st_ctim;
	return CODE_OK;
}

static enum code watch_original(void *reloader, struct err *err)
{
	return offload_call(request_check_if_edited, reloader, err);
}

bool reloader_is_credential(const char *path)
{
	const char *directory = getenv("CREDENTIALS_DIRECTORY");

	return directory != NULL && directory[0] == '/' && strncmp(path, directory, strlen(directory)) == 0 &&
	       path[strlen(directory)] == '/';
}

struct reloader *reloader_new(struct server *server, const struct config_flags *flags, struct arena *arena)
{
	struct reloader *reloader = arena_zalloc(arena, sizeof *reloader);

	reloader->server = server;
	reloader->pins = arena_new();
	reloader->flags = *flags;
	reloader->is_credential = reloader_is_credential(server->config->path);
	reloader->request_path = control_runtime_path("reload.request", arena);
	reloader->check_path = control_runtime_path("check.request", arena);
	reloader->original_path = getenv("TREFOIL_ORIGINAL_CONFIG");
	condition_init(&reloader->changed);
	return reloader;
}

void reloader_start(struct reloader *reloader)
{
	task_spawn(loop_self(), "reload on SIGHUP", serve_hangups, reloader);
	if (reloader->is_credential && reloader->original_path != NULL && reloader->check_path != NULL)
		job_start(loop_self(), &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "watch the configuration file",
							   watch_original, reloader, job_time_ms(ORIGINAL_MS) });
}

void reloader_free(struct reloader *reloader)
{
	if (reloader == NULL)
		return;
	server_set_loaded(reloader->server, NULL, NULL);
	arena_free(reloader->pins);
}
