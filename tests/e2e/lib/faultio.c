/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into a server under test: its disk fails as the file $FAULTIO says, whose first byte is
 *
 *   0      nothing fails
 *   1      fsync and fdatasync fail with EIO, as after a disk error
 *   w      writes to files fail with EIO
 *   r      reads of files fail with EIO
 *   s MS   fsync and fdatasync take MS milliseconds longer
 *   h      fsync and fdatasync hang until the order changes
 *   b      the same, but only for files below a directory named "backups"; faccessat on that directory hangs too
 *   d      writes to the SQLite database and to its journal hang until the order changes
 *   a      syncs, writes, reads and statvfs hang until the order changes
 *   t N    the Nth write to a file, and each later one, stops halfway and kills its process. The server is thus
 *          killed even if its key process makes the Nth write.
 *
 * Nothing else is changed. The file is mapped, so the test switches it while the server runs. At byte 60 it then has, as a 32-bit
 * number, how many calls were hit (t: how many writes there were); who switches sets it to 0.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE /* for RTLD_NEXT */
#endif
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

struct control {
	char order[60];
	uint32_t hits;
};

static volatile struct control *control;

__attribute__((constructor)) static void map_control(void)
{
	const char *path = getenv("FAULTIO");
	int fd = path != NULL ? open(path, O_RDWR | O_CLOEXEC) : -1;
	struct stat status;
	void *p;

	if (fd < 0)
		return;
	if (fstat(fd, &status) == 0 &&
	    (status.st_size >= (off_t)sizeof *control || ftruncate(fd, sizeof *control) == 0)) {
		p = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
		if (p != MAP_FAILED)
			control = p;
	}
	close(fd);
}

static char order(void)
{
	return control != NULL ? control->order[0] : '0';
}

static int number(void)
{
	return atoi((const char *)control->order + 1);
}

static int hit(void)
{
	return (int)__atomic_add_fetch(&control->hits, 1, __ATOMIC_RELAXED);
}

static int fail(void)
{
	hit();
	errno = EIO;
	return -1;
}

static void hang_during(char which)
{
	if (order() != which)
		return;
	hit();
	while (order() == which)
		nanosleep(&(struct timespec){ 0, 10 * 1000000L }, NULL);
}

/* --- syncs --- */

static const char *path_of(int fd, char path[4096])
{
	char link[32];
	ssize_t len;

	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	len = readlink(link, path, 4095);
	path[len < 0 ? 0 : len] = '\0';
	return path;
}

static int sync_file(long which, int fd)
{
	char path[4096];

	if (order() == 'b' && strstr(path_of(fd, path), "/backups/") != NULL)
		hang_during('b');
	hang_during('h');
	hang_during('a');
	if (order() == '1')
		return fail();
	if (order() == 's') {
		int ms = number();

		hit();
		nanosleep(&(struct timespec){ ms / 1000, ms % 1000 * 1000000L }, NULL);
	}
	return (int)syscall(which, fd);
}

int fsync(int fd)
{
	return sync_file(SYS_fsync, fd);
}

int fdatasync(int fd)
{
	return sync_file(SYS_fdatasync, fd);
}

int faccessat(int directory, const char *path, int mode, int flags)
{
	if (strstr(path, "/backups") != NULL)
		hang_during('b');
	return ((__typeof__(&faccessat))dlsym(RTLD_NEXT, "faccessat"))(directory, path, mode, flags);
}

/* --- writes --- */

/* Not a socket, and not the log of the server: whoever started it has opened that. */
static int is_on_disk(int fd)
{
	struct stat status;

	return fd > STDERR_FILENO && fstat(fd, &status) == 0 && S_ISREG(status.st_mode);
}

/* state.db, state.N.db, and the files that SQLite keeps beside them. */
static int is_database(int fd)
{
	char path[4096];

	return strstr(path_of(fd, path), "/state.") != NULL && strstr(strrchr(path, '/'), ".db") != NULL;
}

/* How much of a write gets there; -1: it fails. */
static ssize_t share(int fd, size_t len)
{
	char now = order();

	if ((now == 'a' && is_on_disk(fd)) || (now == 'd' && is_database(fd)))
		hang_during(now);
	if ((now != 'w' && now != 't') || !is_on_disk(fd))
		return (ssize_t)len;
	if (now == 'w')
		return fail();
	return hit() >= number() ? (ssize_t)(len / 2) : (ssize_t)len;
}

static ssize_t done(ssize_t wrote, ssize_t part, size_t len)
{
	if (part != (ssize_t)len)
		kill(getpid(), SIGKILL);
	return wrote;
}

ssize_t write(int fd, const void *data, size_t len)
{
	ssize_t part = share(fd, len);

	return part < 0 ? -1 : done(syscall(SYS_write, fd, data, part), part, len);
}

ssize_t pwrite(int fd, const void *data, size_t len, off_t at)
{
	ssize_t part = share(fd, len);

	return part < 0 ? -1 : done(syscall(SYS_pwrite64, fd, data, part, at), part, len);
}

ssize_t pwrite64(int fd, const void *data, size_t len, off_t at)
{
	return pwrite(fd, data, len, at);
}

/* --- reads --- */

ssize_t pread(int fd, void *data, size_t len, off_t at)
{
	if (order() == 'a' && is_on_disk(fd))
		hang_during('a');
	return order() == 'r' && is_on_disk(fd) ? fail() : syscall(SYS_pread64, fd, data, len, at);
}

ssize_t pread64(int fd, void *data, size_t len, off_t at)
{
	return pread(fd, data, len, at);
}

int statvfs(const char *restrict path, struct statvfs *restrict out)
{
	__typeof__(statvfs) *real = (__typeof__(statvfs) *)dlsym(RTLD_NEXT, "statvfs");

	hang_during('a');
	return real(path, out);
}
