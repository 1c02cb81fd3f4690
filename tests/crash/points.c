/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into a program under test: every call that changes a file below $CRASH_DIR, every step of SQLite and every
 * allocation is a point, named by what it does to which file, and the how manieth time.
 *
 *   CRASH_TRACE=FILE   is told each point, as "CALL NAME"
 *   CRASH_POINT="CALL NAME NUMBER HOW"   at that one the call fails (fail: EIO, full: ENOSPC, and an allocation gives
 *                      NULL), or the process is killed (kill: before it, half: a write by half), once
 *   CRASH_FIRED=FILE   is told that it happened, and each later use of a file whose sync has failed: what is in memory
 *                      of it is no longer what is on the disk, though the next sync says it is
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include <sqlite3.h>

#define REAL(name)                                                                                                     \
	__extension__({                                                                                                \
		static __typeof__(&name) function;                                                                     \
		if (function == NULL)                                                                                  \
			function = (__typeof__(&name))dlsym(RTLD_NEXT, #name);                                         \
		function;                                                                                              \
	})

enum { NAME_MAX_ = 200, SQL_WORDS = 60 };
enum how { GO_ON, FAIL, FULL, KILL, HALF };

static char folder[4096], point_call[32], point_name[NAME_MAX_];
static enum how point_how;
static _Atomic int *passes_left; /* shared with the key process and its successors */
static pid_t program;
static int trace = -1, fired = -1;
static struct {
	_Atomic bool set;
	dev_t device;
	ino_t file;
} unsynced; /* its sync has failed */
static _Atomic bool begun;

/* The first child of `run` is the server process, and the later ones are its helpers. */
static bool has_forked;

static void count_child(void)
{
	has_forked = true;
}

static void enter_child(void)
{
	if (!has_forked)
		program = getpid();
	has_forked = true;
}

static int open_log(const char *variable)
{
	const char *path = getenv(variable);

	return path == NULL ? -1 : (int)syscall(SYS_openat, AT_FDCWD, path, O_WRONLY | O_APPEND | O_CREAT, 0600);
}

__attribute__((constructor)) static void begin(void)
{
	static const char *const hows[] = { [FAIL] = "fail", [FULL] = "full", [KILL] = "kill", [HALF] = "half" };
	const char *where = getenv("CRASH_DIR"), *point = getenv("CRASH_POINT");
	char how[8] = "";
	int number = 0;

	if (where == NULL)
		return;
	snprintf(folder, sizeof folder, "%s/", where);
	trace = open_log("CRASH_TRACE");
	fired = open_log("CRASH_FIRED");
	if (point != NULL && sscanf(point, "%31s %199s %d %7s", point_call, point_name, &number, how) == 4)
		for (int i = FAIL; i <= HALF; i++)
			if (strcmp(how, hows[i]) == 0)
				point_how = (enum how)i;
	if (point != NULL && (point_how == GO_ON || number < 1)) {
		fprintf(stderr, "CRASH_POINT=%s: not CALL NAME NUMBER HOW\n", point);
		_exit(2);
	}
	program = getpid();
	pthread_atfork(NULL, count_child, enter_child);
	passes_left = mmap(NULL, sizeof *passes_left, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	atomic_store(passes_left, number);
	atomic_store(&begun, true);
}

static void tell(int log, const char *call, const char *name)
{
	char line[300];
	int len = snprintf(line, sizeof line, "%s %s\n", call, name);

	if (log >= 0 && syscall(SYS_write, log, line, len) != len)
		_exit(2);
}

/* What is to happen here. */
static enum how at(const char *call, const char *name)
{
	tell(trace, call, name);
	if (point_how == GO_ON || strcmp(call, point_call) != 0 || strcmp(name, point_name) != 0 ||
	    atomic_fetch_sub(passes_left, 1) != 1)
		return GO_ON;
	tell(fired, "fired", getpid() == program ? call : "in-helper");
	if (point_how == KILL)
		syscall(SYS_kill, getpid(), SIGKILL);
	return point_how;
}

/* --- files --- */

/* Below the folder: random parts of temporary names are one name. */
static bool name_of(const char *path, char out[NAME_MAX_])
{
	size_t len = strlen(folder), n = 0;

	if (!atomic_load(&begun) || strncmp(path, folder, len) != 0)
		return false;
	for (path += len; *path != '\0' && *path != ' ' && n + 1 < NAME_MAX_; path++)
		out[n++] = *path;
	out[n] = '\0';
	return true;
}

static bool name_of_fd(int fd, char out[NAME_MAX_])
{
	char link[40], path[4096];
	ssize_t len;

	if (!atomic_load(&begun) || fd < 0)
		return false;
	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	len = readlink(link, path, sizeof path - 1);
	if (len <= 0)
		return false;
	path[len] = '\0';
	return name_of(path, out);
}

static bool is_unsynced(int fd)
{
	struct stat st;

	return atomic_load(&unsynced.set) && fstat(fd, &st) == 0 && st.st_ino == unsynced.file &&
	       st.st_dev == unsynced.device;
}

static bool fails(enum how how)
{
	if (how != FAIL && how != FULL)
		return false;
	errno = how == FAIL ? EIO : ENOSPC;
	return true;
}

static enum how at_fd(const char *call, int fd)
{
	char name[NAME_MAX_];
	int was = errno;
	enum how how;

	if (!name_of_fd(fd, name))
		return GO_ON;
	if (is_unsynced(fd))
		tell(fired, call, name);
	how = at(call, name);
	errno = was;
	return how;
}

static enum how at_path(const char *call, const char *path)
{
	char name[NAME_MAX_];

	return name_of(path, name) ? at(call, name) : GO_ON;
}

static ssize_t change(const char *call, int fd, const void *data, size_t len, off_t where)
{
	enum how how = at_fd(call, fd);

	if (fails(how))
		return -1;
	if (how == HALF) {
		(void)!(where < 0 ? syscall(SYS_write, fd, data, len / 2)
				  : syscall(SYS_pwrite64, fd, data, len / 2, where));
		syscall(SYS_kill, getpid(), SIGKILL);
	}
	return where < 0 ? REAL(write)(fd, data, len) : REAL(pwrite)(fd, data, len, where);
}

ssize_t write(int fd, const void *data, size_t len)
{
	return change("write", fd, data, len, -1);
}

ssize_t pwrite(int fd, const void *data, size_t len, off_t where)
{
	return change("write", fd, data, len, where);
}

ssize_t pwrite64(int fd, const void *data, size_t len, off_t where)
{
	return change("write", fd, data, len, where);
}

ssize_t writev(int fd, const struct iovec *parts, int n)
{
	return fails(at_fd("write", fd)) ? -1 : REAL(writev)(fd, parts, n);
}

static int sync_file(long number, int fd)
{
	struct stat st;

	if (fails(at_fd("sync", fd))) {
		int why = errno;

		if (fstat(fd, &st) == 0 && S_ISREG(st.st_mode)) {
			unsynced.file = st.st_ino;
			unsynced.device = st.st_dev;
			atomic_store(&unsynced.set, true);
		}
		errno = why;
		return -1;
	}
	return (int)syscall(number, fd);
}

int fsync(int fd)
{
	return sync_file(SYS_fsync, fd);
}

int fdatasync(int fd)
{
	return sync_file(SYS_fdatasync, fd);
}

int ftruncate(int fd, off_t size)
{
	return fails(at_fd("truncate", fd)) ? -1 : REAL(ftruncate)(fd, size);
}

int ftruncate64(int fd, off_t size)
{
	return ftruncate(fd, size);
}

int fallocate(int fd, int mode, off_t from, off_t len)
{
	return fails(at_fd("allocate", fd)) ? -1 : REAL(fallocate)(fd, mode, from, len);
}

int posix_fallocate(int fd, off_t from, off_t len)
{
	return fails(at_fd("allocate", fd)) ? errno : REAL(posix_fallocate)(fd, from, len);
}

static bool is_unsynced_path(const char *path)
{
	struct stat st;

	return atomic_load(&unsynced.set) && stat(path, &st) == 0 && st.st_ino == unsynced.file &&
	       st.st_dev == unsynced.device;
}

/* A file that is removed, or written anew, leaves nothing of the old one. */
static void forget(void)
{
	atomic_store(&unsynced.set, false);
	tell(fired, "fired", "anew");
}

static int opened(int fd, int flags)
{
	if (fd >= 0 && (flags & O_TRUNC) != 0 && is_unsynced(fd))
		forget();
	return fd;
}

static int open_at(int dir, const char *path, int flags, mode_t mode)
{
	struct stat st;

	if ((flags & (O_CREAT | O_TRUNC)) != 0 && (fstatat(dir, path, &st, 0) != 0 || (flags & O_TRUNC) != 0) &&
	    fails(at_path("open", path)))
		return -1;
	return opened((int)syscall(SYS_openat, dir, path, flags, mode), flags);
}

#define MODE(flags)                                                                                                    \
	__extension__({                                                                                                \
		mode_t mode = 0;                                                                                       \
		if (((flags) & (O_CREAT | O_TMPFILE)) != 0) {                                                          \
			va_list more;                                                                                  \
			va_start(more, flags);                                                                         \
			mode = va_arg(more, mode_t);                                                                   \
			va_end(more);                                                                                  \
		}                                                                                                      \
		mode;                                                                                                  \
	})

int open(const char *path, int flags, ...)
{
	return open_at(AT_FDCWD, path, flags, MODE(flags));
}

int open64(const char *path, int flags, ...)
{
	return open_at(AT_FDCWD, path, flags, MODE(flags));
}

int openat(int dir, const char *path, int flags, ...)
{
	return open_at(dir, path, flags, MODE(flags));
}

int openat64(int dir, const char *path, int flags, ...)
{
	return open_at(dir, path, flags, MODE(flags));
}

int rename(const char *from, const char *to)
{
	char name[NAME_MAX_];

	if (is_unsynced_path(from) && name_of(to, name))
		tell(fired, "rename", name);
	return fails(at_path("rename", to)) ? -1 : REAL(rename)(from, to);
}

int link(const char *from, const char *to)
{
	return fails(at_path("link", to)) ? -1 : REAL(link)(from, to);
}

int unlink(const char *path)
{
	if (fails(at_path("unlink", path)))
		return -1;
	if (is_unsynced_path(path))
		forget();
	return REAL(unlink)(path);
}

int mkdir(const char *path, mode_t mode)
{
	return fails(at_path("mkdir", path)) ? -1 : REAL(mkdir)(path, mode);
}

int rmdir(const char *path)
{
	return fails(at_path("rmdir", path)) ? -1 : REAL(rmdir)(path);
}

/* --- SQLite --- */

/* A statement's first words. */
static enum how at_sql(const char *call, const char *text)
{
	char name[SQL_WORDS + 1];
	size_t n = 0;

	if (!atomic_load(&begun) || text == NULL)
		return GO_ON;
	for (; *text != '\0' && n < SQL_WORDS; text++)
		if (*text > ' ')
			name[n++] = *text;
		else if (n > 0 && name[n - 1] != '_')
			name[n++] = '_';
	name[n] = '\0';
	return at(call, name);
}

static _Thread_local bool executing; /* the library calls itself: it asks the statement how it went, not its step */

int sqlite3_step(sqlite3_stmt *statement)
{
	enum how how = executing ? GO_ON : at_sql("step", sqlite3_sql(statement));

	return how == FAIL ? SQLITE_IOERR : how == FULL ? SQLITE_FULL : REAL(sqlite3_step)(statement);
}

int sqlite3_exec(sqlite3 *db, const char *text, int (*row)(void *, int, char **, char **), void *ctx, char **error)
{
	enum how how = executing ? GO_ON : at_sql("exec", text);
	bool within = executing;
	int rc;

	if (how == FAIL || how == FULL)
		return how == FAIL ? SQLITE_IOERR : SQLITE_NOMEM;
	executing = true;
	rc = REAL(sqlite3_exec)(db, text, row, ctx, error);
	executing = within;
	return rc;
}

int sqlite3_prepare_v3(sqlite3 *db, const char *text, int len, unsigned flags, sqlite3_stmt **out, const char **tail)
{
	enum how how = at_sql("prepare", text);

	if (how != FAIL && how != FULL)
		return REAL(sqlite3_prepare_v3)(db, text, len, flags, out, tail);
	*out = NULL;
	return how == FAIL ? SQLITE_IOERR : SQLITE_NOMEM;
}

#ifdef ALLOCATIONS
/* --- memory: points are named by who asks --- */

static _Thread_local bool inside;

void *__libc_malloc(size_t size);
void *__libc_calloc(size_t count, size_t size);
void *__libc_realloc(void *held, size_t size);

enum { CALLERS = 1 << 14 };
static const void *_Atomic others[CALLERS]; /* callers who are not the point: to name them takes its time */

static bool is_refused(const void *caller)
{
	size_t place = ((uintptr_t)caller * 2654435761u >> 8) % CALLERS;
	char name[64];
	const char *file;
	bool refused;
	Dl_info info;

	if (!atomic_load(&begun) || inside || (trace < 0 && strcmp(point_call, "memory") != 0) ||
	    atomic_load(&others[place]) == caller || getpid() != program)
		return false;
	inside = true;
	if (dladdr(caller, &info) == 0)
		info = (Dl_info){ .dli_fname = "?" };
	file = strrchr(info.dli_fname, '/');
	snprintf(name, sizeof name, "%s+%zx", file != NULL ? file + 1 : info.dli_fname,
		 (size_t)((const char *)caller - (const char *)info.dli_fbase));
	/* libseccomp, which runs only at the start, can abort after a failed allocation. */
	refused = strstr(name, "libseccomp") == NULL && fails(at("memory", name));
	if (trace < 0 && strcmp(name, point_name) != 0)
		atomic_store(&others[place], caller);
	inside = false;
	if (refused)
		errno = ENOMEM;
	return refused;
}

void *malloc(size_t size)
{
	return is_refused(__builtin_return_address(0)) ? NULL : __libc_malloc(size);
}

void *calloc(size_t count, size_t size)
{
	return is_refused(__builtin_return_address(0)) ? NULL : __libc_calloc(count, size);
}

void *realloc(void *held, size_t size)
{
	return is_refused(__builtin_return_address(0)) ? NULL : __libc_realloc(held, size);
}
#endif
