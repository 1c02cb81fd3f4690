/* SPDX-License-Identifier: Apache-2.0 */
/* LD_PRELOAD library that reports what can hold up an event loop (docs/design/event-loops.md): blocking calls, and long
 * turns. It checks which thread makes a call, not how long the call takes, so a fast disk hides nothing. It measures a
 * turn in CPU time, so a busy machine causes no report.
 *
 * A thread is a loop once it has waited in epoll. The program says when loops may block (src/base/blocking.h). A report
 * is one line on standard error; loopguard.py turns its addresses into a backtrace. */
#define _GNU_SOURCE
#undef _FORTIFY_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/magic.h>
#include <netdb.h>
#include <poll.h>
#include <pthread.h>
#include <pwd.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { FRAMES = 64, REPORTS = 40, HELD = 16, MUTEXES = 1024 };
enum { DEFAULT_TURN_MS = 500, SAMPLE_SIGNAL = SIGVTALRM, SIGNAL_STACK = 64 << 10, LIBUV_EVENTS = 1024 };

static atomic_bool forbidden;
static __thread bool is_loop;
static __thread int allowed;

/* x86-64 also has an obsolete version of the functions for condition variables. */
static void *next(const char *name)
{
	void *function = strncmp(name, "pthread_cond", 12) == 0 ? dlvsym(RTLD_NEXT, name, "GLIBC_2.3.2") : NULL;

	return function != NULL ? function : dlsym(RTLD_NEXT, name);
}

#define REAL(name) __extension__({ \
	static __typeof__(&name) function; \
	if (function == NULL) \
		function = (__typeof__(&name))next(#name); \
	function; })

void loopguard_forbid(bool now)
{
	is_loop = true;
	forbidden = now;
}

void loopguard_allow(int change)
{
	allowed += change;
}

static void in_child(void)
{
	forbidden = false;
}

static int64_t turn_limit_us;

__attribute__((constructor)) static void begin(void)
{
	const char *limit = getenv("LOOP_GUARD_TURN_MS");

	turn_limit_us = 1000 * (limit != NULL && atoll(limit) > 0 ? atoll(limit) : DEFAULT_TURN_MS);
	pthread_atfork(NULL, NULL, in_child);
}

/* --- reports --- */

static bool is_new_report(void *const *frames, int n)
{
	static _Atomic uintptr_t seen[REPORTS];
	uintptr_t hash = 1;

	for (int i = 0; i < n; i++)
		hash = hash * 31 + (uintptr_t)frames[i];
	for (int i = 0; i < REPORTS; i++) {
		uintptr_t present = 0;

		if (atomic_compare_exchange_strong(&seen[i], &present, hash))
			return true;
		if (present == hash)
			break;
	}
	return false;
}

static void report(const char *call, const char *detail, void *const *frames, int n)
{
	char line[2048], thread[16] = "";
	Dl_info program, frame;
	int len;

	dladdr((void *)getauxval(AT_ENTRY), &program);
	prctl(PR_GET_NAME, thread);
	len = snprintf(line, sizeof line, "LOOP BLOCKED: %s(%.300s) in thread \"%s\" of %.200s at", call, detail,
		       thread, (const char *)getauxval(AT_EXECFN));
	for (int i = 0; i < n; i++)
		if (dladdr(frames[i], &frame) != 0 && frame.dli_fbase == program.dli_fbase)
			len += sprintf(line + len, " %#x", (unsigned)((char *)frames[i] - (char *)frame.dli_fbase - 1));
	line[len++] = '\n';
	syscall(SYS_write, STDERR_FILENO, line, len);
}

/* --- mutexes that a loop locks, and that another thread holds during a blocking call --- */

static __thread pthread_mutex_t *held[HELD];
static __thread int n_held;
static pthread_mutex_t *_Atomic locked_by_loop[MUTEXES]; /* a collision only delays a report */

static pthread_mutex_t *_Atomic *place_of(const pthread_mutex_t *mutex)
{
	return &locked_by_loop[(uintptr_t)mutex / 8 * 2654435761u % MUTEXES];
}

static bool holds_mutex_of_loop(void)
{
	for (int i = 0; i < n_held; i++)
		if (*place_of(held[i]) == held[i])
			return true;
	return false;
}

/* Libraries are left out: SQLite holds mutexes of its own during I/O. */
static bool is_in_program(const void *address)
{
	static const char *_Atomic base, *_Atomic end;

	if (end == NULL) {
		const Elf64_Phdr *header = (const Elf64_Phdr *)getauxval(AT_PHDR);
		const char *start = (const char *)header - header->p_vaddr; /* the first header describes the table */

		base = start;
		for (unsigned long i = 0; i < getauxval(AT_PHNUM); i++)
			if (header[i].p_type == PT_LOAD && (header[i].p_flags & PF_X) != 0)
				end = start + header[i].p_vaddr + header[i].p_memsz;
	}
	return (const char *)address >= base && (const char *)address < end;
}

int pthread_mutex_lock(pthread_mutex_t *mutex)
{
	if (is_in_program(__builtin_return_address(0))) {
		if (is_loop && forbidden && allowed == 0)
			*place_of(mutex) = mutex;
		if (n_held < HELD)
			held[n_held++] = mutex;
	}
	return REAL(pthread_mutex_lock)(mutex);
}

int pthread_mutex_unlock(pthread_mutex_t *mutex)
{
	for (int i = 0; i < n_held; i++)
		if (held[i] == mutex)
			held[i] = held[--n_held];
	return REAL(pthread_mutex_unlock)(mutex);
}

int pthread_mutex_destroy(pthread_mutex_t *mutex)
{
	pthread_mutex_t *expected = mutex;

	atomic_compare_exchange_strong(place_of(mutex), &expected, NULL);
	return REAL(pthread_mutex_destroy)(mutex);
}

/* --- which calls count --- */

static bool is_watched(void)
{
	return forbidden && allowed == 0 && (is_loop || holds_mutex_of_loop());
}

static void blocks(const char *call, const char *detail)
{
	void *frames[FRAMES];
	int saved = errno, n;

	allowed++; /* backtrace loads a library */
	n = backtrace(frames, FRAMES);
	if (is_new_report(frames, n))
		report(call, is_loop ? detail : "while it holds a mutex that a loop locks", frames, n);
	allowed--;
	errno = saved;
}

static bool is_on_disk(const char *path)
{
	return path != NULL && strncmp(path, "/proc/", 6) != 0 && strncmp(path, "/sys/", 5) != 0 &&
	       strcmp(path, "/dev/null") != 0;
}

static bool is_in_proc(int fd)
{
	struct statfs fs;
	int saved = errno;
	bool in_proc = fstatfs(fd, &fs) == 0 && fs.f_type == PROC_SUPER_MAGIC;

	errno = saved;
	return in_proc;
}

static bool is_blocking(int fd)
{
	return (syscall(SYS_fcntl, fd, F_GETFL) & O_NONBLOCK) == 0 && !is_in_proc(fd);
}

/* Loops may read the state, so SQLite's calls of pread do not count: see "Exceptions" in the design page. */
#define BY_PROGRAM is_in_program(__builtin_return_address(0))

static bool is_in_sqlite(const void *address)
{
	Dl_info found;

	return dladdr(address, &found) != 0 && strstr(found.dli_fname, "libsqlite3") != NULL;
}

/* SQLite's readers sleep where other code would wait for a mutex. The design page lists this exception too. */
#define BY_SQLITE is_in_sqlite(__builtin_return_address(0))

#define GUARD(type, name, parameters, arguments, condition, detail) \
	type name parameters; \
	type name parameters \
	{ \
		if (is_watched() && (condition)) \
			blocks(#name, detail); \
		return REAL(name) arguments; \
	}
#define BY_PATH(type, name, parameters, arguments) GUARD(type, name, parameters, arguments, is_on_disk(path), path)
#define ALWAYS(type, name, parameters, arguments) GUARD(type, name, parameters, arguments, true, "")
#define OPEN(name, parameters, arguments, condition) \
	int name parameters \
	{ \
		va_list more; \
		mode_t mode; \
		va_start(more, flags); \
		mode = va_arg(more, mode_t); \
		va_end(more); \
		if (is_watched() && is_on_disk(path) && (condition)) \
			blocks(#name, path); \
		return REAL(name) arguments; \
	}

OPEN(open, (const char *path, int flags, ...), (path, flags, mode), true)
OPEN(open64, (const char *path, int flags, ...), (path, flags, mode), true)
OPEN(openat, (int dir, const char *path, int flags, ...), (dir, path, flags, mode), !is_in_proc(dir))
BY_PATH(int, __open_2, (const char *path, int flags), (path, flags))
BY_PATH(FILE *, fopen, (const char *path, const char *mode), (path, mode))
BY_PATH(FILE *, fopen64, (const char *path, const char *mode), (path, mode))
BY_PATH(DIR *, opendir, (const char *path), (path))
BY_PATH(int, stat, (const char *path, struct stat *out), (path, out))
BY_PATH(int, lstat, (const char *path, struct stat *out), (path, out))
BY_PATH(int, access, (const char *path, int mode), (path, mode))
BY_PATH(int, statvfs, (const char *path, struct statvfs *out), (path, out))
BY_PATH(int, mkdir, (const char *path, mode_t mode), (path, mode))
BY_PATH(int, rmdir, (const char *path), (path))
BY_PATH(int, chmod, (const char *path, mode_t mode), (path, mode))
BY_PATH(int, unlink, (const char *path), (path))
BY_PATH(int, unlinkat, (int dir, const char *path, int flags), (dir, path, flags))
BY_PATH(int, rename, (const char *path, const char *to), (path, to))
BY_PATH(int, renameat, (int dir, const char *path, int to_dir, const char *to), (dir, path, to_dir, to))

ALWAYS(int, fsync, (int fd), (fd))
ALWAYS(int, fdatasync, (int fd), (fd))
ALWAYS(int, fchown, (int fd, uid_t user, gid_t group), (fd, user, group))
ALWAYS(int, ftruncate, (int fd, off_t len), (fd, len))
ALWAYS(int, fallocate, (int fd, int mode, off_t at, off_t len), (fd, mode, at, len))
ALWAYS(ssize_t, pwrite, (int fd, const void *data, size_t len, off_t at), (fd, data, len, at))
ALWAYS(ssize_t, pwrite64, (int fd, const void *data, size_t len, off64_t at), (fd, data, len, at))
GUARD(ssize_t, pread, (int fd, void *out, size_t len, off_t at), (fd, out, len, at), BY_PROGRAM && !is_in_proc(fd), "")
/* libuv locks its signal table by passing one byte through a blocking pipe. */
GUARD(ssize_t, read, (int fd, void *out, size_t len), (fd, out, len), len > 1 && is_blocking(fd), "")
GUARD(ssize_t, write, (int fd, const void *data, size_t len), (fd, data, len), len > 1 && is_blocking(fd), "")

GUARD(int, connect, (int fd, __CONST_SOCKADDR_ARG to, socklen_t len), (fd, to, len), is_blocking(fd), "")
GUARD(int, getaddrinfo, (const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out),
      (host, port, hints, out), host != NULL && (hints == NULL || (hints->ai_flags & AI_NUMERICHOST) == 0), host)
ALWAYS(int, getpwuid_r, (uid_t id, struct passwd *user, char *room, size_t len, struct passwd **out),
       (id, user, room, len, out))
ALWAYS(int, getgrgid_r, (gid_t id, struct group *group, char *room, size_t len, struct group **out),
       (id, group, room, len, out))

GUARD(int, poll, (struct pollfd *fds, nfds_t n, int ms), (fds, n, ms), ms != 0, "")
ALWAYS(unsigned, sleep, (unsigned s), (s))
GUARD(int, usleep, (useconds_t us), (us), !BY_SQLITE, "")
GUARD(int, nanosleep, (const struct timespec *time, struct timespec *left), (time, left), !BY_SQLITE, "")
GUARD(pid_t, waitpid, (pid_t pid, int *status, int options), (pid, status, options), (options & WNOHANG) == 0, "")
ALWAYS(int, pthread_join, (pthread_t thread, void **result), (thread, result))
GUARD(int, pthread_cond_wait, (pthread_cond_t *cond, pthread_mutex_t *mutex), (cond, mutex), is_loop, "")
GUARD(int, pthread_cond_timedwait, (pthread_cond_t *cond, pthread_mutex_t *mutex, const struct timespec *until),
      (cond, mutex, until), is_loop, "")

/* --- long turns --- */

/* A timer on the thread's CPU clock sends a signal after each quarter of the limit. Each poll restarts the timer, so a
 * short turn gets no signal. */
static __thread struct {
	bool has_timer;
	int timer;
	int64_t began_us;         /* 0: the turn is not measured */
	int64_t paused_us;        /* when the outermost LONG_TURN_ALLOWED began */
	int64_t backtrace_due_us; /* the age of the turn at which the next backtrace is taken */
	int pauses, samples, n_frames;
	void *frames[FRAMES];
} turn;

/* These use system calls, because some tests preload a library that changes the clocks. */
static int64_t thread_cpu_us(void)
{
	struct timespec now;

	syscall(SYS_clock_gettime, CLOCK_THREAD_CPUTIME_ID, &now);
	return now.tv_sec * INT64_C(1000000) + now.tv_nsec / 1000;
}

static void set_timer(int64_t us)
{
	const struct timespec interval = { us / 1000000, us % 1000000 * 1000 };

	syscall(SYS_timer_settime, turn.timer, 0, &(struct itimerspec){ interval, interval }, NULL);
}

/* Keeps a backtrace from the second half of the turn. Unwinding from an arbitrary instruction can crash in assembly
 * code, so it happens only in a turn that has used half of the limit. */
static void on_sample(int signal)
{
	int saved = errno;
	int64_t age_us = thread_cpu_us() - turn.began_us;

	turn.samples++;
	if (turn.began_us != 0 && age_us >= turn.backtrace_due_us) {
		turn.backtrace_due_us = 2 * age_us;
		turn.n_frames = backtrace(turn.frames, FRAMES);
	}
	errno = saved;
}

static void create_timer(void)
{
	struct sigevent event = { .sigev_notify = SIGEV_THREAD_ID,
				  .sigev_signo = SAMPLE_SIGNAL,
				  ._sigev_un._tid = gettid() };
	struct sigaction action = { .sa_handler = on_sample, .sa_flags = SA_RESTART | SA_ONSTACK };
	sigset_t signals;
	stack_t stack;

	allowed++;
	backtrace(turn.frames, FRAMES); /* loads a library, which a signal handler must not do */
	allowed--;
	if (sigaltstack(NULL, &stack) == 0 && (stack.ss_flags & SS_DISABLE) != 0) /* a task's stack is small */
		sigaltstack(&(stack_t){ .ss_sp = malloc(SIGNAL_STACK), .ss_size = SIGNAL_STACK }, NULL);
	sigaction(SAMPLE_SIGNAL, &action, NULL);
	sigemptyset(&signals);
	sigaddset(&signals, SAMPLE_SIGNAL);
	pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
	turn.has_timer = syscall(SYS_timer_create, CLOCK_THREAD_CPUTIME_ID, &event, &turn.timer) == 0;
}

/* A virtual machine can charge a pause of its host to the running thread. The timer then fires only once. */
static void next_turn(void)
{
	int64_t now_us = thread_cpu_us(), age_us = turn.began_us != 0 ? now_us - turn.began_us : 0;
	char length[32];

	turn.began_us = 0;
	if (age_us > turn_limit_us && turn.samples > 1) {
		snprintf(length, sizeof length, "%lld ms", (long long)age_us / 1000);
		report("long turn ", length, turn.frames, turn.n_frames);
		now_us = thread_cpu_us();
	}
	turn.samples = turn.n_frames = 0;
	turn.backtrace_due_us = turn_limit_us / 2;
	turn.began_us = now_us;
	set_timer(turn_limit_us / 4);
}

static void stop_measuring(void)
{
	turn.began_us = 0;
	set_timer(0);
}

void loopguard_allow_long_turn(int change)
{
	turn.pauses += change;
	if (turn.began_us == 0 || turn.pauses != (change > 0))
		return;
	if (change > 0) {
		set_timer(0);
		turn.paused_us = thread_cpu_us();
	} else {
		turn.began_us += thread_cpu_us() - turn.paused_us;
		set_timer(turn_limit_us / 4);
	}
}

/* The program also has epoll instances of its own, which it reads in the middle of a turn, and in smaller batches. A
 * loop that runs entirely inside BLOCKING_ALLOWED keeps nobody waiting. */
static void before_poll(int n_events)
{
	bool is_measured = forbidden && allowed == 0;

	is_loop = true;
	if (n_events < LIBUV_EVENTS)
		return;
	if (is_measured && !turn.has_timer)
		create_timer();
	if (is_measured && turn.has_timer)
		next_turn();
	else if (turn.began_us != 0)
		stop_measuring();
}

int epoll_wait(int fd, struct epoll_event *events, int n, int ms)
{
	before_poll(n);
	return REAL(epoll_wait)(fd, events, n, ms);
}

int epoll_pwait(int fd, struct epoll_event *events, int n, int ms, const sigset_t *mask)
{
	before_poll(n);
	return REAL(epoll_pwait)(fd, events, n, ms, mask);
}
