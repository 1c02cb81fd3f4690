/* SPDX-License-Identifier: Apache-2.0 */
/* Between fork and exec the child makes system calls only: other threads may have held any lock. Why it could not start comes back by a
 * pipe, which exec closes.
 *
 * The child leads a new session and process group, so that its descendants can be killed with it. PR_SET_PDEATHSIG
 * reaches only the child itself. For the group there is the lifeline: a pipe of which only the parent holds both ends.
 * Each end asks the kernel to send SIGKILL to the group when the other end closes (O_ASYNC, F_SETOWN and F_SETSIG), as
 * it does when the parent dies. The kernel remembers the group, not its number, so a reused number is harmless. */
#include "plugin_host/process.h"

#include "base/arena.h"
#include "base/blocking.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/task.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/evp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { POLL_MS = 5, POLL_MOST_MS = 100, AFTER_KILL_MS = 10 * 1000 };
enum { PIPE_OUT, PIPE_ERR, PIPE_FAILURE, PIPE_LIFELINE, PIPES };

/* One of its pipes. It outlives the process by the turn that libuv needs to close a handle. */
struct output {
	uv_poll_t poll;
	struct process *process; /* NULL: nobody listens any more */
	int fd;
	bool error;
	struct buf line;
};

struct process {
	struct process_options options;
	pid_t pid;
	bool reaped; /* `pid` may belong to another process */
	int status;  /* the last one from waitpid */
	int channel; /* of the launcher; -1: the process is our child */
	int lifeline[2];
	struct output *out, *err;
};

/* --- what it prints --- */

static void output_freed(uv_handle_t *handle)
{
	struct output *output = handle->data;

	buf_done(&output->line);
	free(output);
}

static void output_close(struct output *output)
{
	output->process = NULL;
	uv_close((uv_handle_t *)&output->poll, output_freed); /* first: libuv needs the descriptor to stop polling */
	close(output->fd);
}

static void hand_on(struct output *output, const char *text, size_t len)
{
	const struct process_options *options = &output->process->options;

	if (len > 0 && text[len - 1] == '\r')
		len--;
	options->line(options->ctx, output->error, text, len);
}

static void take(struct output *output, const char *data, size_t len)
{
	struct buf *line = &output->line;

	while (len > 0) {
		const char *end = memchr(data, '\n', len);
		size_t n = end != NULL ? (size_t)(end - data) : len;

		if (n > PROCESS_LINE - line->len) {
			n = PROCESS_LINE - line->len;
			end = NULL;
		}
		buf_append(line, data, n);
		data += n;
		len -= n;
		if (end == NULL && line->len < PROCESS_LINE)
			continue;
		hand_on(output, buf_text(line), line->len);
		line->len = 0;
		if (end != NULL) {
			data++;
			len--;
		}
	}
}

static void output_ended(struct output *output)
{
	struct process *process = output->process;
	const struct process_options options = process->options;
	bool error = output->error;

	if (output->line.len > 0)
		hand_on(output, buf_text(&output->line), output->line.len);
	*(error ? &process->err : &process->out) = NULL;
	output_close(output);
	if (!error)
		options.ended(options.ctx);
}

static void readable(uv_poll_t *poll, int status __attribute__((unused)), int events __attribute__((unused)))
{
	struct output *output = poll->data;
	char data[4096];
	ssize_t n = read(output->fd, data, sizeof data);

	if (n > 0)
		take(output, data, (size_t)n);
	else if (n == 0 || (errno != EAGAIN && errno != EINTR))
		output_ended(output);
}

/* Forwards what an exited process has left in the pipe, such as a stack trace, and closes the pipe. The amount is
 * fixed first, because a child of the process may still be writing. */
static void output_drain(struct output *output)
{
	char data[4096];
	int left = 0;

	if (output == NULL)
		return;
	ioctl(output->fd, FIONREAD, &left);
	for (ssize_t n; left > 0 && (n = read(output->fd, data, sizeof data)) > 0; left -= (int)n)
		take(output, data, (size_t)n);
	if (output->line.len > 0)
		hand_on(output, buf_text(&output->line), output->line.len);
	output_close(output);
}

static struct output *output_open(struct process *process, int fd, bool error)
{
	struct output *output = xcalloc(1, sizeof *output);

	fcntl(fd, F_SETFL, O_NONBLOCK);
	*output = (struct output){ .process = process, .fd = fd, .error = error };
	output->poll.data = output;
	uv_poll_init(loop_uv(process->options.loop), &output->poll, fd);
	uv_poll_start(&output->poll, UV_READABLE, readable);
	return output;
}

/* --- the start --- */

static void close_others(void)
{
	struct rlimit files;

	if (close_range(3, ~0U, CLOSE_RANGE_CLOEXEC) == 0)
		return;
	getrlimit(RLIMIT_NOFILE, &files); /* a kernel without it */
	for (rlim_t fd = 3; fd < files.rlim_cur; fd++)
		fcntl((int)fd, F_SETFD, FD_CLOEXEC);
}

/* If the kernel lacks this feature, only PR_SET_PDEATHSIG and process_kill apply. */
static void arm_lifeline(int fd)
{
	if (fcntl(fd, F_SETOWN, -getpid()) == 0 && fcntl(fd, F_SETSIG, SIGKILL) == 0)
		fcntl(fd, F_SETFL, O_ASYNC);
}

static bool redirect(const struct process_options *options, int pipes[PIPES][2])
{
	if (dup2(pipes[PIPE_OUT][1], STDOUT_FILENO) < 0 || dup2(pipes[PIPE_ERR][1], STDERR_FILENO) < 0)
		return false;
	if (!options->no_input)
		return true;
	close(STDIN_FILENO);
	return open("/dev/null", O_RDONLY) == STDIN_FILENO;
}

const struct process_launcher *process_launcher;

void process_exec(const struct process_options *options, pid_t parent, int pipes[PIPES][2])
{
	sigset_t none;
	int number;

	sigemptyset(&none);
	signal(SIGPIPE, SIG_DFL);
	sigprocmask(SIG_SETMASK, &none, NULL);
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	if (getppid() != parent) /* it has ended just before */
		_exit(1);
	if (setsid() >= 0 && redirect(options, pipes)) {
		arm_lifeline(pipes[PIPE_LIFELINE][0]);
		arm_lifeline(pipes[PIPE_LIFELINE][1]);
		close_others();
		execve(options->path, options->argv, options->env);
	}
	number = errno;
	(void)!write(pipes[PIPE_FAILURE][1], &number, sizeof number);
	_exit(1);
}

/* Pairs of ends, all of them above the first three: dup2 in the child must not meet them. */
static int open_pipes(int pipes[PIPES][2])
{
	for (int i = 0; i < PIPES; i++)
		pipes[i][0] = pipes[i][1] = -1;
	for (int i = 0; i < PIPES; i++) {
		if (pipe2(pipes[i], O_CLOEXEC) != 0)
			return errno;
		for (int k = 0; k < 2; k++) {
			int fd = pipes[i][k];

			if (fd > STDERR_FILENO)
				continue;
			pipes[i][k] = fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
			close(fd);
			if (pipes[i][k] < 0)
				return errno;
		}
	}
	return 0;
}

static void close_pipes(int pipes[PIPES][2])
{
	for (int i = 0; i < PIPES; i++)
		for (int k = 0; k < 2; k++)
			if (pipes[i][k] >= 0)
				close(pipes[i][k]);
}

static bool is_replaced(const char *pair, const char *const *settings, size_t n)
{
	size_t len = strcspn(pair, "=");

	for (size_t i = 0; i < n; i++)
		if (strncmp(settings[i], pair, len) == 0 && (settings[i][len] == '=' || settings[i][len] == '\0'))
			return true;
	return false;
}

char *const *process_environment(const char *const *settings, size_t n, struct arena *arena)
{
	static const char *const secrets[] = { "TREFOIL_JOIN_TOKEN" };
	size_t count = 0, room = n + 1;
	const char **env;

	for (char **at = environ; *at != NULL; at++)
		room++;
	env = arena_alloc(arena, room * sizeof *env);
	for (char **at = environ; *at != NULL; at++)
		if (!is_replaced(*at, secrets, 1) && !is_replaced(*at, settings, n))
			env[count++] = *at;
	for (size_t i = 0; i < n; i++)
		if (strchr(settings[i], '=') != NULL && !is_replaced(settings[i], settings + i + 1, n - i - 1))
			env[count++] = settings[i];
	env[count] = NULL;
	return (char *const *)env;
}

enum code process_start(const struct process_options *options, struct process **out, struct err *err)
{
	BLOCKING_ALLOWED; /* the child dies with the thread that forks it, so no worker thread can do this */
	int pipes[PIPES][2], number = open_pipes(pipes), channel = -1;
	struct process *process;
	pid_t parent = getpid(), pid = -1;

	if (number == 0) {
		pid = process_launcher != NULL ? process_launcher->start(options, pipes, &channel) : fork();
		number = pid < 0 ? errno : 0;
	}
	if (pid == 0)
		process_exec(options, parent, pipes);
	if (pid > 0) {
		close(pipes[PIPE_FAILURE][1]);
		pipes[PIPE_FAILURE][1] = -1;
		if (read(pipes[PIPE_FAILURE][0], &number, sizeof number) > 0) /* until exec: no time to speak of */
			waitpid(pid, NULL, 0);
		else
			number = 0;
	}
	if (number != 0) {
		close_pipes(pipes);
		if (channel >= 0)
			close(channel);
		return err_errno(err, CODE_UNAVAILABLE, number, "fork/exec", options->path);
	}
	process = xcalloc(1, sizeof *process);
	process->options = *options;
	process->pid = pid;
	process->channel = channel;
	process->out = output_open(process, pipes[PIPE_OUT][0], false);
	process->err = output_open(process, pipes[PIPE_ERR][0], true);
	memcpy(process->lifeline, pipes[PIPE_LIFELINE], sizeof process->lifeline);
	pipes[PIPE_OUT][0] = pipes[PIPE_ERR][0] = pipes[PIPE_LIFELINE][0] = pipes[PIPE_LIFELINE][1] = -1;
	close_pipes(pipes);
	*out = process;
	return CODE_OK;
}

pid_t process_id(const struct process *process)
{
	return process->pid;
}

static void update_status(struct process *process)
{
	int status = 0;

	while (!process->reaped &&
	       (process->channel >= 0 ? process_launcher->poll(process->channel, &status)
				      : waitpid(process->pid, &status, WNOHANG | WUNTRACED | WCONTINUED) != 0)) {
		process->status = status;
		process->reaped = WIFEXITED(status) || WIFSIGNALED(status);
		status = 0;
	}
}

bool process_is_stopped(struct process *process)
{
	update_status(process);
	return WIFSTOPPED(process->status);
}

int64_t process_cpu_ms(const struct process *process)
{
	struct timespec used;
	clockid_t clock;

	if (clock_getcpuclockid(process->pid, &clock) != 0 || clock_gettime(clock, &used) != 0)
		return 0;
	return (int64_t)used.tv_sec * 1000 + used.tv_nsec / 1000000;
}

/* --- the end --- */

void process_kill(struct process *process)
{
	if (process->channel >= 0)
		shutdown(process->channel, SHUT_WR);
	else if (!process->reaped)
		kill(-process->pid, SIGKILL); /* the leader of a session cannot leave its group */
}

static bool has_ended(struct process *process, int64_t deadline_ms, int *status)
{
	for (int64_t pause_ms = POLL_MS;; pause_ms = pause_ms < POLL_MOST_MS ? 2 * pause_ms : pause_ms) {
		update_status(process);
		*status = process->status;
		if (process->reaped)
			return true;
		if (clock_mono_ms() >= deadline_ms)
			return false;
		if (task_sleep(pause_ms) != CODE_OK) /* the loop ends: there is no more time to be patient */
			process_kill(process);
	}
}

int process_end(struct process *process, int64_t deadline_ms, char how[32])
{
	int status = 0;
	bool ended = has_ended(process, deadline_ms, &status);

	if (!ended) {
		process_kill(process);
		ended = has_ended(process, clock_mono_ms() + AFTER_KILL_MS, &status);
	}
	if (!ended)
		snprintf(how, 32, "process could not be killed");
	else if (WIFSIGNALED(status))
		snprintf(how, 32, "signal %d", WTERMSIG(status));
	else
		snprintf(how, 32, "exit status %d", WEXITSTATUS(status));
	close(process->lifeline[0]); /* kills the rest of the group */
	close(process->lifeline[1]);
	if (process->channel >= 0)
		close(process->channel);
	output_drain(process->out);
	output_drain(process->err);
	free(process);
	return ended && WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

/* --- the checksum --- */

struct sum {
	uv_work_t work;
	struct wait done;
	bool left; /* nobody waits any more */
	char *path;
	uint8_t digest[32];
	int number; /* errno's; 0: fine */
};

static void add_up(uv_work_t *work)
{
	struct sum *sum = work->data;
	int fd = open(sum->path, O_RDONLY | O_CLOEXEC);
	EVP_MD_CTX *ctx = EVP_MD_CTX_new();
	static const size_t size = 64 << 10;
	uint8_t *data = xmalloc(size);
	ssize_t n = fd < 0 ? -1 : 1;

	EVP_DigestInit_ex(ctx, EVP_sha256(), NULL);
	while (n > 0 && (n = read(fd, data, size)) > 0)
		EVP_DigestUpdate(ctx, data, (size_t)n);
	sum->number = n < 0 ? errno : 0;
	EVP_DigestFinal_ex(ctx, sum->digest, NULL);
	EVP_MD_CTX_free(ctx);
	free(data);
	if (fd >= 0)
		close(fd);
}

static void sum_free(struct sum *sum)
{
	free(sum->path);
	free(sum);
}

static void added_up(uv_work_t *work, int status __attribute__((unused)))
{
	struct sum *sum = work->data;

	if (sum->left)
		sum_free(sum);
	else
		wait_done(&sum->done);
}

enum code process_check_sum(const char *path, const char *hex, struct err *err)
{
	struct sum *sum = xcalloc(1, sizeof *sum);
	OWN_BUF got = { 0 };
	enum code rc = CODE_OK;

	sum->path = xstrdup(path);
	sum->work.data = sum;
	uv_queue_work(loop_uv(loop_self()), &sum->work, add_up, added_up);
	if (task_wait(&sum->done, INT64_MAX) != CODE_OK) {
		sum->left = true;
		if (sum->done.done) /* added_up has run already */
			sum_free(sum);
		return err_set(err, CODE_CANCELLED, "shutting down");
	}
	buf_hex(&got, sum->digest, sizeof sum->digest);
	if (sum->number != 0)
		rc = err_errno(err, CODE_UNAVAILABLE, sum->number, "open", path);
	else if (strcasecmp(buf_text(&got), hex) != 0)
		rc = err_set(err, CODE_FAILED_PRECONDITION, "checksums did not match");
	sum_free(sum);
	return rc;
}
