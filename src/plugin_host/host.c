/* SPDX-License-Identifier: Apache-2.0 */
/* The thread of all external plugins, there as long as there is one: the kernel ends a plugin with the thread that has started it. */
#include "plugin_host/inside.h"

#include "base/clock.h"
#include "base/cond.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/log.h"
#include "base/offload.h"
#include "base/reason.h"
#include "plugin_host/process.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define FOLDER NAME "-plugins-" /* each is locked by the server that lives there */

/* Concurrent unary calls to one plugin. The plugin serves them in any order, so one caller may have only a few. */
enum { CALLS_MAX = 512, CALLER_CALLS_MAX = 32 };

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* of what follows, and of each plugin's `seen` */
static struct link plugins = { &plugins, &plugins };
static struct host *host;
static size_t n_users; /* of the host: plugins that are open */

/* --- the thread --- */

struct errand {
	struct message there;
	void (*run)(void *arg);
	void *arg;
	pthread_mutex_t lock;
	pthread_cond_t cond;
	bool done;
};

static void do_errand(void *arg)
{
	struct errand *errand = arg;

	errand->run(errand->arg);
	pthread_mutex_lock(&errand->lock);
	errand->done = true;
	pthread_cond_signal(&errand->cond);
	pthread_mutex_unlock(&errand->lock);
}

static void spawn_errand(struct message *there)
{
	struct errand *errand = LIST_ITEM(there, struct errand, there);

	if (task_spawn(loop_self(), "external plugins", do_errand, errand) == NULL)
		loop_post(loop_self(), there); /* the process has none left at the moment */
}

static void do_on(struct loop *loop, void (*run)(void *arg), void *arg)
{
	struct errand errand = { .there.deliver = spawn_errand, .run = run, .arg = arg, .lock = PTHREAD_MUTEX_INITIALIZER };

	cond_init(&errand.cond);
	loop_post(loop, &errand.there);
	pthread_mutex_lock(&errand.lock);
	while (!errand.done)
		pthread_cond_wait(&errand.cond, &errand.lock);
	pthread_mutex_unlock(&errand.lock);
	pthread_cond_destroy(&errand.cond);
	pthread_mutex_destroy(&errand.lock);
}

bool host_do(void (*run)(void *arg), void *arg)
{
	struct loop *loop;

	pthread_mutex_lock(&lock);
	loop = host != NULL ? host->loop : NULL;
	pthread_mutex_unlock(&lock);
	if (loop == NULL)
		return false;
	do_on(loop, run, arg);
	return true;
}

struct opening {
	struct host *host;
	struct err *err;
	enum code code;
};

static void open_services(void *arg)
{
	struct opening *opening = arg;

	opening->host->pool = conn_pool_new(opening->host->loop);
	opening->code = services_open(opening->host, opening->err);
}

static void close_services(void *arg)
{
	struct host *h = arg;

	services_close(h);
	conn_pool_end(TAKE(h->pool), NULL, NULL);
}

/* The folder of a server that was killed: no lock is on it, and its socket is still there. (One without it is just being made.) */
static void clear_folder(int place, const char *name)
{
	int fd = openat(place, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	DIR *folder = NULL;
	struct stat st;

	if (fd >= 0 && fstat(fd, &st) == 0 && st.st_uid == geteuid() && flock(fd, LOCK_EX | LOCK_NB) == 0 &&
	    unlinkat(fd, "services", 0) == 0)
		folder = fdopendir(fd);
	if (folder == NULL) {
		if (fd >= 0)
			close(fd);
		return;
	}
	for (const struct dirent *entry; (entry = readdir(folder)) != NULL;)
		if (entry->d_type == DT_SOCK)
			unlinkat(fd, entry->d_name, 0);
	closedir(folder);
	unlinkat(place, name, AT_REMOVEDIR);
}

static void clear_folders(const char *path)
{
	DIR *place = opendir(path);

	if (place == NULL)
		return;
	for (const struct dirent *entry; (entry = readdir(place)) != NULL;)
		if (strncmp(entry->d_name, FOLDER, strlen(FOLDER)) == 0 && strlen(entry->d_name) == strlen(FOLDER "XXXXXX"))
			clear_folder(dirfd(place), entry->d_name);
	closedir(place);
}

static struct {
	char path[64];
	int fd; /* locked while the directory is in use */
	unsigned users;
} directory;

enum code external_directory_acquire(const char **path, struct err *err)
{
	const char *place = getenv("TMPDIR");

	if (place == NULL || place[0] != '/' || strlen(place) > sizeof directory.path / 2)
		place = "/tmp";
	if (directory.users == 0) {
		clear_folders(place);
		snprintf(directory.path, sizeof directory.path, "%s/" FOLDER "XXXXXX", place);
		if (mkdtemp(directory.path) == NULL)
			return err_errno(err, CODE_UNAVAILABLE, errno,
					 "cannot create the socket directory for external plugins: mkdir", place);
		directory.fd = open(directory.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
		if (directory.fd >= 0)
			flock(directory.fd, LOCK_EX);
	}
	directory.users++;
	*path = directory.path;
	return CODE_OK;
}

void external_directory_release(void)
{
	if (--directory.users > 0)
		return;
	rmdir(directory.path);
	if (directory.fd >= 0)
		close(directory.fd);
}

static void host_free(struct host *h)
{
	do_on(h->loop, close_services, h);
	loop_stop(h->loop);
	loop_join(h->loop);
	loop_free(h->loop);
	external_directory_release();
	free(h);
}

static enum code host_new(struct host **out, struct err *err)
{
	struct opening opening = { .err = err };
	const char *folder;
	struct host *h;

	TRY(external_directory_acquire(&folder, err));
	h = opening.host = xcalloc(1, sizeof *h);
	h->folder = folder;
	h->loop = loop_new("external");
	loop_start(h->loop);
	do_on(h->loop, open_services, &opening);
	if (opening.code == CODE_OK)
		*out = h;
	else
		host_free(h);
	return opening.code;
}

static enum code use_host(struct host **out, struct err *err)
{
	enum code rc = CODE_OK;

	pthread_mutex_lock(&lock); /* for the moment that it takes to begin */
	if (host == NULL)
		rc = host_new(&host, err);
	if (rc == CODE_OK) {
		n_users++;
		*out = host;
	}
	pthread_mutex_unlock(&lock);
	return rc;
}

static void leave_host(void)
{
	struct host *last = NULL;

	pthread_mutex_lock(&lock);
	if (--n_users == 0)
		last = TAKE(host);
	pthread_mutex_unlock(&lock);
	if (last != NULL)
		host_free(last);
}

/* --- how a plugin is --- */

static void report(const struct external *plugin, const struct err *result)
{
	OWN_BUF subject = { 0 };

	buf_printf(&subject, "%s \"%s\"", plugin->type, plugin->name);
	job_report(PROBLEM_PLUGIN_DOWN, buf_text(&subject), result->code, result->text);
}

void host_show(struct external *plugin, enum phase phase, const struct err *why)
{
	if (phase == PHASE_PAUSES && why != NULL)
		report(plugin, why);
	pthread_mutex_lock(&lock);
	plugin->phase = plugin->seen.phase = phase;
	plugin->seen.pid = plugin->process != NULL ? process_id(plugin->process) : 0;
	plugin->seen.since_ms = clock_mono_ms();
	plugin->seen.restarts += phase == PHASE_PAUSES;
	if (why != NULL)
		plugin->seen.why = *why;
	else if (phase == PHASE_RUNS)
		plugin->seen.why = (struct err){ 0 };
	pthread_mutex_unlock(&lock);
}

void host_show_suspicion(struct external *plugin, const struct err *why)
{
	enum { STEADY_MS = 10 * 1000 }; /* a plugin that crashes soon after each start has not recovered */

	if (why->code != CODE_OK || clock_mono_ms() - plugin->seen.since_ms > job_time_ms(STEADY_MS))
		report(plugin, why);
	if (why->code == plugin->seen.why.code) /* written on this thread alone */
		return;
	pthread_mutex_lock(&lock);
	plugin->seen.why = *why;
	plugin->seen.since_ms = clock_mono_ms();
	pthread_mutex_unlock(&lock);
}

bool host_is_down(const struct external *plugin, struct err *why)
{
	bool down;

	pthread_mutex_lock(&lock);
	down = plugin->seen.phase != PHASE_RUNS && plugin->seen.why.code != CODE_OK;
	if (down)
		*why = plugin->seen.why;
	pthread_mutex_unlock(&lock);
	return down;
}

void external_each(void (*each)(const struct external_state *state, void *ctx), void *ctx)
{
	pthread_mutex_lock(&lock);
	LIST_FOR (item, &plugins) {
		const struct external *plugin = LIST_ITEM(item, struct external, link);
		const struct external_state state = {
			.type = plugin->type,
			.name = plugin->name,
			.runs = plugin->seen.phase == PHASE_RUNS && plugin->seen.why.code == CODE_OK,
			.pid = plugin->seen.pid,
			.for_ms = clock_mono_ms() - plugin->seen.since_ms,
			.restarts = plugin->seen.restarts,
			.calls = atomic_load(&plugin->calls),
			.why = plugin->seen.why.text,
		};

		each(&state, ctx);
	}
	pthread_mutex_unlock(&lock);
}

/* --- opening, closing --- */

/* A service that drops packets makes the plugin hang, and the node cannot vote while it waits here. */
static void await_service(struct external *plugin)
{
	enum { SERVICE_MS = 10 * 1000 };

	while (task_wait(&plugin->settled, clock_mono_ms() + fault_number("plugin.service_ms", SERVICE_MS)) != CODE_OK)
		if (plugin->configures) {
			err_because(&plugin->first_error, CODE_UNAVAILABLE, REASON_PLUGIN_SERVICE,
				    "plugin \"%s\" has not finished its configuration yet", plugin->name);
			host_show(plugin, PHASE_STARTS, &plugin->first_error);
			wait_done(&plugin->settled);
		}
}

static void begin_life(void *arg)
{
	struct external *plugin = arg;

	while (task_spawn(loop_self(), "plugin", life_run, plugin) == NULL)
		task_sleep(1); /* the process has none left at the moment */
	if (plugin->awaits_service)
		await_service(plugin);
	else
		task_wait(&plugin->settled, INT64_MAX);
}

/* One that is just starting has nothing to be told: it is ended. */
static void end_life(void *arg)
{
	struct external *plugin = arg;

	plugin->told_to_end = true;
	if ((plugin->phase == PHASE_STARTS || plugin->configures) && plugin->process != NULL)
		process_kill(plugin->process);
	life_wake(plugin);
	task_wait(&plugin->over, INT64_MAX);
}

static struct external *external_new(const struct config *config, const struct config_plugin *declared)
{
	struct external *plugin = xcalloc(1, sizeof *plugin);
	const char *file = strrchr(declared->cmd, '/');
	char *lower;

	plugin->arena = arena_new();
	plugin->declared = declared;
	plugin->trust_domain = config->trust_domain;
	plugin->type = declared->type;
	plugin->name = declared->name;
	lower = arena_strdup(plugin->arena, declared->type);
	for (char *c = lower; *c != '\0'; c++)
		*c = (char)tolower((unsigned char)*c);
	plugin->side = config->agent != NULL ? "agent" : "server";
	plugin->service = arena_printf(plugin->arena, "spire.plugin.%s.%s.v1.%s", plugin->side, lower, declared->type);
	plugin->prefix = arena_printf(plugin->arena, "%s(%s): ", lower, declared->name);
	plugin->subsystem = arena_printf(plugin->arena, "%s.%s", declared->name, file != NULL ? file + 1 : declared->cmd);
	list_init(&plugin->link);
	list_init(&plugin->waiting);
	turns_init_per_group(&plugin->turns, CALLS_MAX, CALLER_CALLS_MAX);
	return plugin;
}

static void external_free(struct external *plugin)
{
	pthread_mutex_lock(&lock);
	list_remove(&plugin->link);
	pthread_mutex_unlock(&lock);
	leave_host(); /* what was posted last is about the plugin */
	buf_done(&plugin->first_line);
	turns_done(&plugin->turns);
	arena_free(plugin->arena);
	free(plugin);
}

static enum code begin(struct external *plugin, struct external **out, struct err *err)
{
	enum code rc = use_host(&plugin->host, err);

	if (rc != CODE_OK) {
		turns_done(&plugin->turns);
		arena_free(plugin->arena);
		free(plugin);
		return rc;
	}
	if (plugin->declared->checksum == NULL)
		log_warn("Plugin checksum not configured", ABOUT(plugin));
	pthread_mutex_lock(&lock);
	list_push(&plugins, &plugin->link);
	pthread_mutex_unlock(&lock);
	do_on(plugin->host->loop, begin_life, plugin);
	if (plugin->is_optional || plugin->seen.phase != PHASE_OVER) {
		*out = plugin;
		return CODE_OK;
	}
	*err = plugin->seen.why;
	external_free(plugin);
	return err->code;
}

void external_close(struct external *plugin)
{
	if (plugin == NULL)
		return;
	do_on(plugin->host->loop, end_life, plugin);
	log_info("Plugin unloaded", ABOUT(plugin));
	external_free(plugin);
}

enum code external_open(const struct config *config, const struct config_plugin *declared, struct external **out, struct err *err)
{
	return begin(external_new(config, declared), out, err);
}

enum code external_open_optional(const struct config *config, const struct config_plugin *declared,
				 struct external **out, struct err *err)
{
	struct external *plugin = external_new(config, declared);

	plugin->is_optional = true;
	TRY(begin(plugin, out, err));
	*err = plugin->first_error;
	return err->code;
}

enum code external_open_unreachable(const struct config *config, const struct config_plugin *declared,
				    struct external **out, struct err *err)
{
	struct external *plugin = external_new(config, declared);

	plugin->is_optional = plugin->awaits_service = true;
	TRY(begin(plugin, &plugin, err));
	*err = plugin->first_error;
	if (err->code == CODE_OK || err->reason == REASON_PLUGIN_SERVICE)
		*out = plugin;
	else
		external_close(plugin);
	return err->code;
}

enum code external_validate(const struct config *config, const struct config_plugin *declared, struct err *err)
{
	struct external *plugin = external_new(config, declared);

	plugin->validates = true;
	TRY(begin(plugin, &plugin, err));
	external_close(plugin);
	return CODE_OK;
}

static void tell_to_reload(void *arg __attribute__((unused)))
{
	pthread_mutex_lock(&lock);
	LIST_FOR (item, &plugins) {
		struct external *plugin = LIST_ITEM(item, struct external, link);

		plugin->told_to_reload = plugin->declared->data_file != NULL && plugin->has_config;
		life_wake(plugin);
	}
	pthread_mutex_unlock(&lock);
}

static void reload_work(struct offload_job *job __attribute__((unused)))
{
	host_do(tell_to_reload, NULL);
}

static void reload_done(struct offload_job *job)
{
	free(job);
}

/* host_do blocks until the plugins' loop answers. */
void external_reload(void)
{
	offload_start(xmalloc(sizeof(struct offload_job)), reload_work, reload_done);
}

/* --- the keys --- */

enum code external_check(const struct config_plugin *declared, struct err *err)
{
	const char *sum = declared->checksum;
	size_t len = sum != NULL ? strlen(sum) : 0;

	if (strcmp(declared->type, "NodeAttestor") == 0 && strcmp(declared->name, "join_token") == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "the built-in join_token node attestor cannot be overridden by an external plugin");
	if (sum == NULL)
		return CODE_OK;
	if (len % 2 != 0 || strspn(sum, "0123456789abcdefABCDEF") != len)
		return err_set(err, CODE_INVALID_ARGUMENT, "failed to load plugin \"%s\": checksum is not a valid hex string", declared->name);
	if (len != 64)
		return err_set(err, CODE_INVALID_ARGUMENT, "failed to load plugin \"%s\": expected checksum of length 64; got %zu", declared->name,
			       len);
	return CODE_OK;
}
