/* SPDX-License-Identifier: Apache-2.0 */
/* The monitor process. It answers one request at a time, and leaves to its children whatever can take long. */
#include "monitor/inside.h"

#include "base/io_source.h"
#include "base/memory.h"
#include "base/resolve.h"
#include "ca/key_manager.h"
#include "config/reload.h"
#include "confine/confine.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { FD_SCAN = 64, KILL_MS = 2000 };

static struct {
	struct monitor_options options;
	char *file;            /* the text of the configuration file */
	struct arena *arena;   /* of `config` */
	struct config *config; /* NULL until the first MONITOR_CONFIGURE succeeds */
	const char *gap;       /* decided once, because the server cannot leave its confinement */
	struct span key_memory;
	pid_t server, key_process, file_process;
} monitor;

/* Keeps `fd`, standard error, and the descriptors that the server inherited: a configuration can name /dev/fd/N. */
static void become_child(const char *name, pid_t parent, int fd)
{
	int null;

	prctl(PR_SET_PDEATHSIG, SIGKILL);
	prctl(PR_SET_NAME, name);
	if (getppid() != parent)
		_exit(1);
	for (int other = STDERR_FILENO + 1; other < fd + FD_SCAN; other++)
		if (other != fd && fcntl(other, F_GETFD) > 0)
			close(other);
	null = open("/dev/null", O_RDWR | O_CLOEXEC);
	dup2(null, STDOUT_FILENO);
	close(null);
}

/* Returns false if the child is stuck in the kernel. */
static bool end_child(pid_t *pid)
{
	if (*pid > 0)
		kill(*pid, SIGKILL);
	for (int waited_ms = 0; *pid > 0 && waitpid(*pid, NULL, WNOHANG) == 0; waited_ms++) {
		if (waited_ms == KILL_MS)
			return false;
		usleep(1000);
	}
	*pid = 0;
	return true;
}

/* Replaces the child `pid`, and adds a socket to the reply. The child has the other end. */
static enum code replace_child(const char *name, void (*run)(int fd), pid_t *pid, struct monitor_message *reply,
			       struct err *err)
{
	pid_t self = getpid();
	int ends[2];

	if (!end_child(pid))
		return err_set(err, CODE_UNAVAILABLE, "the previous process %s does not exit; check the disk", name);
	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "start", name);
	*pid = fork();
	if (*pid == 0) {
		become_child(name, self, ends[1]);
		run(ends[1]);
		_exit(0);
	}
	close(ends[1]);
	reply->fds[reply->n_fds++] = ends[0];
	return *pid > 0 ? CODE_OK : err_errno(err, CODE_UNAVAILABLE, errno, "start", name);
}

static void run_key_process(int fd)
{
	const char *file = monitor.config->key_manager->file;
	const char *directories[] = { monitor.config->data_dir,
				      file != NULL ? dirname(arena_strdup(monitor.arena, file)) : NULL };

	if (monitor.options.config->confinement) {
		confine_writes(directories, 2);
		confine_calls(CONFINE_HELPER);
	}
	monitor.options.key_process(monitor.config, fd);
}

static void run_file_process(int fd)
{
	munmap((void *)monitor.key_memory.data, monitor.key_memory.len);
	files_serve(fd);
}

/* Exits with getaddrinfo's error, negated. The process parses DNS responses, so it is confined like the server. */
static void run_resolver(const char *host, const char *port, int output)
{
	struct addresses *found;
	int status;

	become_child(NAME "-resolve", monitor.server, output);
	if (!confine_enforce(policy_ruleset()))
		_exit(0);
	confine_calls(CONFINE_NO_EXEC);
	status = resolve(host, port, &found);
	if (status == 0)
		(void)!write(output, found, sizeof *found + found->n * sizeof *found->list);
	_exit(-status);
}

/* With CLONE_PARENT, the server supervises and reaps the process as if it had forked it. */
static enum code start_sibling(const struct monitor_message *request, struct monitor_message *reply, struct err *err)
{
	reply->numbers[0] = (int)syscall(SYS_clone, CLONE_PARENT | SIGCHLD, 0, 0, 0, 0);
	if (reply->numbers[0] != 0)
		return reply->numbers[0] > 0 ? CODE_OK : err_errno(err, CODE_UNAVAILABLE, errno, "clone", NULL);
	munmap((void *)monitor.key_memory.data, monitor.key_memory.len);
	if (request->type == MONITOR_RUN_PROGRAM)
		program_run(monitor.config, request, monitor.server);
	if (request->type == MONITOR_RESOLVE)
		run_resolver(request->texts.items[0], request->texts.items[1], request->fds[0]);
	if (request->type == MONITOR_CHECK_SETTINGS)
		monitor.options.check_settings(monitor.file, request);
	_exit(1);
}

/* --- the configuration --- */

static enum code load_config(struct io_reader source, bool is_expanded, const char *settings, struct arena *arena,
			     struct config *out, struct err *err)
{
	struct config_flags flags = *monitor.options.flags;

	flags.source = &source;
	flags.settings = arena_strdup(arena, settings);
	flags.expand_env &= !is_expanded;
	return config_load(&flags, arena, out, &(struct config_notes){ 0 }, err);
}

/* The server could have written a file that it passes, unless that file belongs to root and the server does not. */
static enum code reload_file(struct monitor_message *request, struct arena *arena, struct err *err)
{
	const struct config *first = monitor.options.config;
	struct config *config = arena_alloc(arena, sizeof *config);
	struct stat st;

	if (request->n_fds == 0) {
		TRY(config_reload_open(first->path, &request->fds[0], err));
		request->n_fds = 1;
	} else if (geteuid() == 0 || fstat(request->fds[0], &st) != 0 || !S_ISREG(st.st_mode) || st.st_uid != 0 ||
		   (st.st_mode & (S_IWGRP | S_IWOTH)) != 0 || lseek(request->fds[0], 0, SEEK_SET) != 0) {
		return err_set(err, CODE_PERMISSION_DENIED, "the server's user may be able to write the new file");
	}
	TRY(load_config(io_from_file(&(struct io_file){ request->fds[0], first->path }), false, request->texts.items[0],
			arena, config, err));
	if (strcmp(config->trust_domain, first->trust_domain) != 0 || strcmp(config->data_dir, first->data_dir) != 0)
		return err_set(err, CODE_PERMISSION_DENIED, "the new file has another trust_domain or data_dir");
	free(monitor.file);
	monitor.file = xstrdup(config->text);
	return CODE_OK;
}

/* An HSM's module runs in the server, and may need any file or program. The file process needs /proc. */
static enum code prepare_confinement(const struct config *config, struct monitor_message *reply, struct err *err)
{
	bool has_module = !config->key_manager->external && strcmp(config->key_manager->name, "pkcs11") == 0;
	bool is_first = monitor.gap == NULL, has_new_secrets = false;
	int ruleset = -1;
	enum code rc;

	if (monitor.options.config->confinement)
		TRY(policy_configure(config, &has_new_secrets, err));
	if (is_first)
		monitor.gap = !config->confinement ? "disabled" : has_module ? "hsm" : "";
	reply->texts = (struct strings){ &monitor.gap, 1 };
	if (monitor.gap[0] == '\0' && (is_first || has_new_secrets) && access("/proc/self/fd", F_OK) == 0)
		ruleset = policy_ruleset();
	if (monitor.gap[0] == '\0' && is_first && ruleset < 0)
		monitor.gap = "no_landlock";
	if (monitor.gap[0] != '\0')
		return CODE_OK;
	rc = replace_child(NAME "-files", run_file_process, &monitor.file_process, reply, err);
	if (ruleset >= 0)
		reply->fds[reply->n_fds++] = ruleset;
	reply->numbers[1] = (int)reply->n_fds;
	return rc;
}

static enum code configure(const char *settings, struct monitor_message *reply, struct err *err)
{
	struct span text = { (const uint8_t *)monitor.file, strlen(monitor.file) };
	OWN_STRUCT(arena) arena = arena_new();
	struct config *config = arena_memdup(arena, monitor.options.config, sizeof *config);

	if (monitor.config != NULL) { /* a first start reads each file once, because it may be a pipe */
		TRY(load_config(io_from_span(&text), true, settings, arena, config, err));
		TRY(config_plugins(config, arena, &(struct config_notes){ 0 }, err));
	}
	arena_free(monitor.arena);
	monitor.arena = TAKE(arena);
	monitor.config = config;
	reply->numbers[0] = getpid();
	return prepare_confinement(config, reply, err);
}

/* --- requests --- */

static enum code handle_request(struct monitor_message *request, struct arena *arena, struct monitor_message *reply,
				struct err *err)
{
	if (request->type == MONITOR_CONFIGURE && request->texts.n == 1)
		return configure(request->texts.items[0], reply, err);
	if (request->type == MONITOR_RELOAD && request->texts.n == 1)
		return reload_file(request, arena, err);
	if (request->type == MONITOR_KEY_PROCESS && monitor.config != NULL)
		return replace_child(NAME "-keys", run_key_process, &monitor.key_process, reply, err);
	if (request->texts.n >= 2 && request->n_fds > 0 && monitor.config != NULL)
		return start_sibling(request, reply, err);
	return err_set(err, CODE_INVALID_ARGUMENT, "the monitor process received an invalid request");
}

static void serve_channel(int channel)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct monitor_message request, reply = { 0 };
	struct err err = { 0 };

	if (!message_receive(channel, arena, &request))
		return;
	if (handle_request(&request, arena, &reply, &err) == CODE_OK)
		message_send(channel, &reply);
	else
		message_send(channel, &(struct monitor_message){ (int)err.code, .texts = MESSAGE_TEXTS(err.text) });
	message_close(&request);
	message_close(&reply);
}

void monitor_serve(const struct monitor_options *options, pid_t server, int control)
{
	struct log_options log = options->config->log;

	log.file = NULL;
	log_open(&log, &(struct err){ 0 });
	log_to_standard_error();
	become_child(NAME "-monitor", server, control);
	memory_protect_secrets(false);
	monitor.options = *options;
	monitor.server = server;
	monitor.file = xstrdup(options->config->text);
	monitor.key_memory = options->prepare();
	for (int channel; (channel = message_accept(control)) >= 0; close(channel))
		serve_channel(channel);
	end_child(&monitor.key_process);
	end_child(&monitor.file_process);
	_exit(0);
}
