/* SPDX-License-Identifier: Apache-2.0 */
/* The monitor process. It answers one request at a time, and leaves to its children whatever can take long. */
#include "monitor/monitor.h"

#include "base/io_source.h"
#include "base/memory.h"
#include "monitor/message.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { FD_SCAN = 64, KILL_MS = 2000 };

static struct {
	struct monitor_options options;
	const char *file;      /* the text of the configuration file */
	struct arena *arena;   /* of `config` */
	struct config *config; /* NULL until the first MONITOR_CONFIGURE succeeds */
	pid_t key_process;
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
	dup2(null, STDIN_FILENO);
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
	monitor.options.key_process(monitor.config, fd);
}

static enum code configure(const char *settings, struct monitor_message *reply, struct err *err)
{
	struct span text = { (const uint8_t *)monitor.file, strlen(monitor.file) };
	const struct io_reader source = io_from_span(&text);
	struct config_flags flags = *monitor.options.flags;
	OWN_STRUCT(arena) arena = arena_new();
	struct config *config = arena_memdup(arena, monitor.options.config, sizeof *config);
	struct config_notes notes;

	flags.source = &source;
	flags.settings = arena_strdup(arena, settings);
	flags.expand_env = false; /* already done */
	if (monitor.config != NULL)
		TRY(config_load(&flags, arena, config, &notes, err));
	TRY(config_plugins(config, arena, &notes, err));
	arena_free(monitor.arena);
	monitor.arena = TAKE(arena);
	monitor.config = config;
	reply->numbers[0] = getpid();
	return CODE_OK;
}

static enum code handle_request(const struct monitor_message *request, struct monitor_message *reply, struct err *err)
{
	if (request->type == MONITOR_CONFIGURE && request->texts.n == 1)
		return configure(request->texts.items[0], reply, err);
	if (request->type == MONITOR_KEY_PROCESS && monitor.config != NULL)
		return replace_child(NAME "-keys", run_key_process, &monitor.key_process, reply, err);
	return err_set(err, CODE_INVALID_ARGUMENT, "the monitor process received an invalid request");
}

static void serve_channel(int channel)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct monitor_message request, reply = { 0 };
	struct err err = { 0 };

	if (!message_receive(channel, arena, &request))
		return;
	if (handle_request(&request, &reply, &err) == CODE_OK)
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
	monitor.file = options->config->text;
	if (options->prepare != NULL)
		options->prepare();
	for (int channel; (channel = message_accept(control)) >= 0; close(channel))
		serve_channel(channel);
	end_child(&monitor.key_process);
	_exit(0);
}
