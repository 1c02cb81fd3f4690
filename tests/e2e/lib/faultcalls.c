/* SPDX-License-Identifier: Apache-2.0 */
/*
 * faultcalls PROGRAM [ARGUMENT...]: runs a program that makes its own system calls, such as etcd, with the slow and
 * hung disks of faultio.c. A preloaded library does not reach such a program.
 *
 * A seccomp filter hands each fsync, fdatasync and pwrite to a supervisor, which resumes the call when the file
 * $FAULTIO allows it. The orders are `s MS`, `h`, `a`, and `d` (writes to a file named "db"). Other calls run at full
 * speed. The program keeps the process id, and the supervisor exits with it.
 */
#include <err.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { HELD_MAX = 256, POLL_MS = 2 };

struct control {
	char order[60];
	uint32_t hits;
};

/* A call that waits until a time, or for as long as an order lasts. */
struct held {
	uint64_t id;
	int64_t due_ms;
	char order;
};

static volatile struct control *control;
static struct held held[HELD_MAX];
static size_t n_held;

static int64_t now_ms(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * INT64_C(1000) + now.tv_nsec / 1000000;
}

static void map_control(void)
{
	const char *path = getenv("FAULTIO");
	int fd = path != NULL ? open(path, O_RDWR | O_CLOEXEC) : -1;

	control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (control == MAP_FAILED)
		err(1, "cannot map the file that $FAULTIO names");
	close(fd);
}

static int install_filter(void)
{
	struct sock_filter rules[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 3, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 2, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pwrite64, 1, 0),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
	};
	struct sock_fprog filter = { sizeof rules / sizeof rules[0], rules };
	/* Without the second flag, the signals of Go's scheduler would restart a held call and its delay. */
	long listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
				SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, &filter);

	if (listener < 0)
		err(1, "cannot install a seccomp filter (this needs root and Linux 5.19)");
	return (int)listener;
}

static bool writes_database(const struct seccomp_notif *call)
{
	char link[64], path[4096];
	ssize_t len;

	snprintf(link, sizeof link, "/proc/%u/fd/%d", call->pid, (int)call->data.args[0]);
	len = readlink(link, path, sizeof path);
	return len >= 3 && memcmp(path + len - 3, "/db", 3) == 0;
}

static void resume(int listener, uint64_t id)
{
	struct seccomp_notif_resp response = { .id = id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE };

	ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response); /* fails if the caller was killed meanwhile */
}

static void take_call(int listener)
{
	struct seccomp_notif call = { 0 };
	char order;
	bool is_sync;

	if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0)
		return;
	order = control->order[0];
	is_sync = call.data.nr != SYS_pwrite64;
	if (n_held == HELD_MAX)
		errx(1, "more than %d calls wait for the disk", HELD_MAX);
	if (order == 's' && is_sync) {
		held[n_held++] = (struct held){ call.id, now_ms() + atoi((const char *)control->order + 1), order };
	} else if (order == 'a' || (order == 'h' && is_sync) || (order == 'd' && !is_sync && writes_database(&call))) {
		held[n_held++] = (struct held){ call.id, INT64_MAX, order };
	} else {
		resume(listener, call.id);
		return;
	}
	control->hits++;
}

static void supervise(int listener)
{
	for (;;) {
		struct pollfd ready = { .fd = listener, .events = POLLIN };

		if (poll(&ready, 1, n_held > 0 ? POLL_MS : -1) > 0)
			take_call(listener);
		for (size_t i = n_held; i-- > 0;) {
			if (held[i].order == control->order[0] && held[i].due_ms > now_ms())
				continue;
			resume(listener, held[i].id);
			held[i] = held[--n_held];
		}
	}
}

int main(int argc, char **argv)
{
	pid_t program = getpid(), supervisor;
	int listener;

	if (argc < 2)
		errx(2, "usage: faultcalls PROGRAM [ARGUMENT...]");
	map_control();
	listener = install_filter();
	supervisor = fork();
	if (supervisor < 0)
		err(1, "cannot fork");
	if (supervisor == 0) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		if (getppid() == program)
			supervise(listener);
		return 0;
	}
	close(listener);
	execv(argv[1], argv + 1);
	err(1, "cannot run %s", argv[1]);
}
