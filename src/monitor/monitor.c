/* SPDX-License-Identifier: Apache-2.0 */
/* The monitor process. It has one thread, and leaves to its children whatever can block. It exits when the server
 * process does, and in the same way. Every child is killed when the monitor exits. */
#include "monitor/inside.h"

#include "base/hangup.h"
#include "base/memory.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

enum { KILL_MS = 2000, DELIVERY_MS = 2000 };
enum { SLOT_SIGNALS, SLOT_CONTROL, SLOT_DELIVERY, SLOT_FIRST_CHILD, SLOTS = 1024 };

struct monitor monitor;
const int monitor_signals[MONITOR_SIGNALS] = { SIGINT, SIGTERM, SIGUSR1, SIGUSR2 };

static struct {
	struct pollfd fds[SLOTS]; /* for a child: its channel, or -1 after the server has closed it */
	struct {
		pid_t pid;
		enum monitor_request type;
	} children[SLOTS];
	size_t n;
	pid_t server;
	int status; /* of the server, once `server` is 0 */
	bool was_stopped;
	struct span key_memory;
} self = { .n = SLOT_FIRST_CHILD };

const char *monitor_file(void)
{
	return monitor.file ?: monitor.options.config->text;
}

/* --- children --- */

static void become_child(const char *name)
{
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	prctl(PR_SET_NAME, name);
	if (getppid() != monitor.pid)
		_exit(1);
}

static void close_slot(size_t slot)
{
	if (self.fds[slot].fd >= 0)
		close(self.fds[slot].fd);
	self.fds[slot].fd = -1;
}

/* The child has not been reaped, so its ID is still its own. A program leads a process group. */
static void kill_child(size_t slot)
{
	assert(self.children[slot].pid > 1);
	kill(-self.children[slot].pid, SIGKILL);
	kill(self.children[slot].pid, SIGKILL);
}

/* As the first process of a container, the monitor also reaps orphans. */
static void reap(void)
{
	int status;

	for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG | WUNTRACED | WCONTINUED)) > 0;) {
		bool has_exited = WIFEXITED(status) || WIFSIGNALED(status);
		size_t slot = SLOT_FIRST_CHILD;

		if (pid == self.server && has_exited) {
			self.server = 0;
			self.status = status;
		}
		while (slot < self.n && self.children[slot].pid != pid)
			slot++;
		if (slot < self.n && (has_exited || self.children[slot].type == MONITOR_RUN_PROGRAM))
			message_send(self.fds[slot].fd, &(struct monitor_message){ MESSAGE_WAIT_STATUS, status });
		if (slot < self.n && has_exited) {
			close_slot(slot);
			self.fds[slot] = self.fds[--self.n];
			self.children[slot] = self.children[self.n];
		}
	}
}

/* Returns a child's slot, or 0. MONITOR_REQUESTS: of any type. */
static size_t find_child(enum monitor_request type)
{
	for (size_t slot = SLOT_FIRST_CHILD; slot < self.n; slot++)
		if (type == MONITOR_REQUESTS || self.children[slot].type == type)
			return slot;
	return 0;
}

/* Returns false if a child is stuck in the kernel. */
static bool end_children(enum monitor_request type)
{
	for (size_t slot = SLOT_FIRST_CHILD; slot < self.n; slot++)
		if (type == MONITOR_REQUESTS || self.children[slot].type == type)
			kill_child(slot);
	for (int waited_ms = 0; find_child(type) != 0 && waited_ms < KILL_MS; waited_ms++) {
		usleep(1000);
		reap();
	}
	return find_child(type) == 0;
}

static enum code start_child(struct monitor_message *request, monitor_handler *handle, struct err *err)
{
	bool holds_keys = request->type == MONITOR_KEY_PROCESS;
	pid_t pid;

	if (holds_keys && !end_children(MONITOR_KEY_PROCESS))
		return err_set(err, CODE_UNAVAILABLE, "the previous key process does not exit; check the disk");
	errno = EAGAIN;
	pid = self.n < SLOTS ? fork() : -1;
	if (pid < 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "cannot start a process", NULL);
	if (pid == 0) {
		become_child(holds_keys ? NAME "-keys" : NAME "-helper");
		signal(SIGHUP, SIG_IGN);
		for (size_t slot = 0; slot < self.n; slot++)
			close_slot(slot);
		if (!holds_keys)
			munmap((void *)self.key_memory.data, self.key_memory.len);
		request_answer(request, handle, NULL);
		_exit(0);
	}
	self.children[self.n].pid = pid;
	self.children[self.n].type = (enum monitor_request)request->type;
	self.fds[self.n++] = (struct pollfd){ request->fds[0], POLLRDHUP };
	request->fds[0] = request->fds[--request->n_fds];
	return CODE_OK;
}

/* --- events --- */

/* Returns false if no request is waiting. */
static bool serve_request(void)
{
	static struct monitor_message request;
	const struct request_type *type;
	struct err err = { 0 };

	if (!message_receive(self.fds[SLOT_CONTROL].fd, 0, &request)) {
		if (errno == EPIPE)
			close_slot(SLOT_CONTROL);
		return false;
	}
	type = request_accept(&request);
	if (type != NULL && !type->forks)
		request_answer(&request, type->handle, NULL);
	else if (type != NULL && self.server != 0 && start_child(&request, type->handle, &err) != CODE_OK)
		request_answer(&request, NULL, &err);
	message_close(&request);
	return true;
}

static void forward_signal(void)
{
	struct signalfd_siginfo info;
	int number = read(self.fds[SLOT_SIGNALS].fd, &info, sizeof info) > 0 ? (int)info.ssi_signo : SIGCHLD;

	self.was_stopped |= number == SIGINT || number == SIGTERM;
	for (int i = 0; i < MONITOR_SIGNALS; i++)
		if (number == monitor_signals[i])
			number = SIGRTMIN + i;
	if (number == SIGCHLD)
		reap();
	else if (self.server != 0)
		kill(self.server, number);
}

static int listen_for_deliveries(const char *path)
{
	struct sockaddr_un address = { AF_UNIX };
	int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	snprintf(address.sun_path, sizeof address.sun_path, "%s", path);
	unlink(path);
	if (fd < 0 || (bind(fd, (const struct sockaddr *)&address, sizeof address) == 0 && listen(fd, SOMAXCONN) == 0))
		return fd;
	close(fd);
	return -1;
}

/* In a user's own service, `reload` has the server's user. Confined processes cannot fork, so the only ones that can
 * connect are the server and a check of settings. */
static bool may_deliver(int connection)
{
	struct ucred peer;
	socklen_t len = sizeof peer;

	return getsockopt(connection, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 && peer.pid != self.server &&
	       (peer.uid == 0 || (peer.uid == geteuid() && find_child(MONITOR_CHECK_SETTINGS) == 0));
}

static void accept_deliveries(void)
{
	for (int fd; (fd = accept4(self.fds[SLOT_DELIVERY].fd, NULL, NULL, SOCK_CLOEXEC)) >= 0; close(fd)) {
		struct monitor_message message = { 0 };

		if (may_deliver(fd) && message_receive(fd, DELIVERY_MS, &message) && message.n_fds == 1) {
			if (monitor.delivered > 0)
				close(monitor.delivered);
			monitor.delivered = message.fds[--message.n_fds];
			message_send(fd, &message);
		}
		message_close(&message);
	}
}

static void serve(void)
{
	while (self.server != 0) {
		if (poll(self.fds, self.n, -1) <= 0)
			continue;
		if (self.fds[SLOT_DELIVERY].revents != 0)
			accept_deliveries();
		for (size_t slot = SLOT_FIRST_CHILD; slot < self.n; slot++) {
			if (self.fds[slot].revents == 0)
				continue;
			kill_child(slot);
			self.fds[slot].events = 0; /* after a shutdown, the server still waits for the status */
			if (self.fds[slot].revents != POLLRDHUP)
				close_slot(slot);
		}
		if (self.fds[SLOT_CONTROL].revents != 0)
			serve_request();
		if (self.fds[SLOT_SIGNALS].revents != 0)
			forward_signal();
	}
	while (serve_request()) /* the last status for systemd */
		continue;
}

/* --- start and exit --- */

/* A blocked signal stays pending during a restart. */
static _Noreturn void exit_like_server(void)
{
	int number = WIFSIGNALED(self.status) ? WTERMSIG(self.status) : 0;
	sigset_t only;

	if (number == 0 && WEXITSTATUS(self.status) != MONITOR_EXIT_RESTART)
		_exit(WEXITSTATUS(self.status));
	if (number == 0 && !self.was_stopped && monitor.options.restart != NULL)
		monitor.options.restart(monitor.options.config, monitor_file());
	if (number == 0)
		_exit(self.was_stopped ? 0 : 1);
	if (number >= SIGRTMIN && number < SIGRTMIN + MONITOR_SIGNALS)
		number = monitor_signals[number - SIGRTMIN];
	signal(number, SIG_DFL);
	sigemptyset(&only);
	sigaddset(&only, number);
	sigprocmask(SIG_UNBLOCK, &only, NULL);
	raise(number);
	_exit(128 + number); /* the first process of a container ignores its own signals */
}

static _Noreturn void run_monitor(bool had_data_dir)
{
	const struct monitor_options *options = &monitor.options;
	struct log_options log = options->config->log;

	log.file = NULL;
	log_open(&log, &(struct err){ 0 });
	log_to_standard_error();
	if (options->allow_dump) /* the server inherits the limit for core files at a restart */
		prctl(PR_SET_DUMPABLE, 0);
	else
		memory_protect_secrets(false);
	self.key_memory = options->prepare();
	self.fds[SLOT_DELIVERY] = (struct pollfd){ -1, POLLIN };
	if (options->delivery_socket != NULL)
		self.fds[SLOT_DELIVERY].fd = listen_for_deliveries(options->delivery_socket);
	hangup_forward_to(self.server);
	serve();
	hangup_forward_to(0);
	end_children(MONITOR_REQUESTS);
	if (monitor.plugin_directory != NULL)
		external_directory_release();
	if (!had_data_dir)
		rmdir(options->config->data_dir); /* it is still empty after a failed start */
	exit_like_server();
}

static sigset_t handled_signals(void)
{
	sigset_t set;

	sigemptyset(&set);
	sigaddset(&set, SIGCHLD);
	sigaddset(&set, SIGABRT); /* from systemd's watchdog; this and the next one ask for a core dump of the server */
	sigaddset(&set, SIGQUIT);
	for (int i = 0; i < MONITOR_SIGNALS; i++)
		sigaddset(&set, monitor_signals[i]);
	return set;
}

static enum code fork_server(const sigset_t *handled, struct err *err)
{
	const struct config *config = monitor.options.config;
	bool had_data_dir = access(config->data_dir, F_OK) == 0;
	pid_t pid = getpid();
	int ends[2];

	self.fds[SLOT_SIGNALS] = (struct pollfd){ signalfd(-1, handled, SFD_CLOEXEC | SFD_NONBLOCK), POLLIN };
	if (self.fds[SLOT_SIGNALS].fd < 0 || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "cannot start the server process", NULL);
	for (size_t i = 0; i < config->n_plugins && monitor.plugin_directory == NULL; i++)
		if (config->plugins[i].enabled && config->plugins[i].cmd != NULL)
			TRY(external_directory_acquire(&monitor.plugin_directory, err));
	self.fds[SLOT_CONTROL] = (struct pollfd){ ends[0], POLLIN };
	signal(SIGCHLD, SIG_DFL);
	sigprocmask(SIG_BLOCK, handled, NULL);
	self.server = fork();
	if (self.server < 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "cannot start the server process", NULL);
	monitor.pid = pid;
	if (self.server > 0) {
		close(ends[1]);
		run_monitor(had_data_dir);
	}
	become_child(NAME "-server");
	close_slot(SLOT_SIGNALS);
	close_slot(SLOT_CONTROL);
	monitor.control = ends[1];
	return CODE_OK;
}

enum code monitor_start(const struct monitor_options *options, struct err *err)
{
	const sigset_t handled = handled_signals();
	enum code rc = CODE_OK;

	monitor.options = *options;
	if (options->config->confinement || options->config->key_process)
		rc = fork_server(&handled, err);
	sigprocmask(SIG_UNBLOCK, &handled, NULL);
	if (rc != CODE_OK || !monitor_runs())
		return rc;
	if (options->config->confinement)
		rc = rules_confine_server(options->config, err);
	client_install();
	return rc;
}
