/* SPDX-License-Identifier: Apache-2.0 */
/* Births and deaths. The driver makes a place for a child (sim_spawn), starts it, and waits until it stands in the queue for the
 * baton (sim_adopt). Whoever dies is dead for real, with its descriptors and locks, before anybody else runs on. */
#include "world.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/futex.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { BIRTH_S = 20 };

struct process *process_self(void)
{
	return &world->processes[me->process];
}

static int wait_for_end(pid_t pid, int ms)
{
	int fd = (int)syscall(SYS_pidfd_open, pid, 0);
	struct pollfd ended = { .fd = fd, .events = POLLIN };
	int n = fd < 0 ? 1 : (int)syscall(SYS_poll, &ended, 1, ms); /* no such process: it has ended */

	if (fd >= 0)
		syscall(SYS_close, fd);
	return n;
}

bool process_is_dead(pid_t pid)
{
	return wait_for_end(pid, 0) == 1;
}

void process_await_death(pid_t pid)
{
	while (wait_for_end(pid, 1000) != 1)
		;
}

static void take_apart(struct process *process)
{
	unsigned number = (unsigned)(process - world->processes);

	for (uint32_t i = 1; i < world->n_sockets; i++)
		if (world->sockets[i].state != SOCKET_FREE && world->sockets[i].process == number)
			socket_close(&world->sockets[i]);
	for (uint32_t i = 0; i < world->n_slots; i++)
		if (world->slots[i].used && world->slots[i].process == number)
			slot_free(&world->slots[i]);
}

void process_gone(struct process *process)
{
	take_apart(process);
	process->ended = true;
	baton_wake_pipes(); /* and who waits for its end */
}

/* This process ends now, whatever else it still does: nobody runs before it has. */
static void depart(void)
{
	if (!simulated() || process_self()->pid != getpid())
		return;
	fflush(NULL);
	if (me->process == 0) { /* the driver: all others end with it */
		me = NULL;
		return;
	}
	atomic_store(&world->departing, getpid());
	take_apart(process_self());
	baton_leave();
}

/* Registered before any other: it comes last, when the libraries have joined their threads. */
static void at_exit(int status, void *arg)
{
	(void)arg;
	_exit(status);
}

void _exit(int status)
{
	depart();
	syscall(SYS_exit_group, status);
	__builtin_unreachable();
}

/* --- signals --- */

static struct process *find(pid_t pid)
{
	for (unsigned i = 0; i < PROCESSES; i++)
		if (world->processes[i].used && world->processes[i].pid == pid)
			return &world->processes[i];
	return NULL;
}

/* A handler runs in the main thread, which has the baton then. */
void process_hear_signals(void)
{
	struct process *process = process_self();
	uint32_t signals = process->signals;

	if (me != &world->slots[process->main])
		return;
	process->signals = 0;
	for (int number = 1; number < 32; number++)
		if (signals >> number & 1)
			syscall(SYS_tgkill, getpid(), syscall(SYS_gettid), number);
}

int kill(pid_t pid, int number)
{
	struct process *process = simulated() && number != 0 ? find(pid) : NULL;

	if (process == NULL || process->ended)
		return REAL(kill)(pid, number);
	if (process == process_self()) {
		if (number == SIGKILL)
			depart();
		return REAL(kill)(pid, number);
	}
	if (number == SIGKILL) {
		REAL(kill)(pid, number);
		process_await_death(pid);
		process_gone(process);
	} else if (number == SIGSTOP || number == SIGCONT) {
		process->paused = number == SIGSTOP;
	} else {
		process->signals |= 1u << number;
		world->slots[process->main].until = 0;
	}
	return 0;
}

pid_t waitpid(pid_t pid, int *status, int options)
{
	struct process *process = simulated() && pid > 0 ? find(pid) : NULL;
	pid_t got;

	if (process == NULL)
		return REAL(waitpid)(pid, status, options);
	while (!process->ended) {
		if (options & WNOHANG)
			return 0;
		baton_wait_io(POLLER_ANY, true, NEVER);
	}
	got = REAL(waitpid)(pid, status, 0);
	if (got == pid)
		*process = (struct process){ 0 };
	return got;
}

/* --- births --- */

/* OpenSSL asks the processor's counter too: its random bytes are ours instead. */
static int random_bytes(unsigned char *out, int n)
{
	uint64_t value = 0;

	for (int i = 0; i < n; i++, value >>= 8) {
		if (i % 8 == 0)
			value = chance(&process_self()->chance);
		out[i] = (unsigned char)value;
	}
	return 1;
}

static int random_status(void)
{
	return 1;
}

/* Also by the driver, once it has loaded OpenSSL. */
void sim_seed_openssl(void)
{
	static const struct { /* RAND_METHOD */
		int (*seed)(const void *, int);
		int (*bytes)(unsigned char *, int);
		void (*cleanup)(void);
		int (*add)(const void *, int, double);
		int (*pseudorand)(unsigned char *, int);
		int (*status)(void);
	} method = { .bytes = random_bytes, .pseudorand = random_bytes, .status = random_status };
	void *library = dlopen("libcrypto.so.3", RTLD_LAZY | RTLD_NOLOAD);
	int (*use)(const void *) = library != NULL ? (int (*)(const void *))dlsym(library, "RAND_set_rand_method") : NULL;

	if (use != NULL)
		use(&method);
}

static struct world *map(const char *path, bool first)
{
	int fd = (int)syscall(SYS_openat, AT_FDCWD, path, O_RDWR | O_CLOEXEC, 0);
	void *at;

	if (fd < 0 || (first && ftruncate(fd, sizeof(struct world)) != 0))
		world_fail("%s: %s", path, strerror(errno));
	at = mmap(NULL, sizeof(struct world), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_NORESERVE, fd, 0);
	if (at == MAP_FAILED)
		world_fail("mmap %s: %s", path, strerror(errno));
	syscall(SYS_close, fd);
	return at;
}

static void make_world(uint64_t seed)
{
	world->seed = world->dice = seed;
	world->now = 1000 * SECOND;
	world->n_sockets = world->n_pieces = 1;
	world->next_port = 32768;
	world->latency = world->jitter = MS / 5;
	world->disk = world->disk_jitter = MS / 2;
	world->processes[0] = (struct process){ .used = true, .chance = seed };
	slot_new(0);
}

static void be_born(struct process *process)
{
	process->pid = getpid();
	atomic_store(&process->born, 1);
	syscall(SYS_futex, &process->born, FUTEX_WAKE, 1, NULL, NULL, 0);
	baton_await();
}

/* Since version 1.45, libuv passes its epoll_ctl calls to the kernel through io_uring, which bypasses polls.c. If the
 * kernel appears to lack io_uring, libuv calls epoll_ctl. */
static void hide_io_uring(void)
{
	struct sock_filter rules[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_io_uring_setup, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};
	struct sock_fprog filter = { sizeof rules / sizeof *rules, rules };

	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) != 0)
		world_fail("cannot turn off io_uring: %s", strerror(errno));
}

__attribute__((constructor)) static void enter(void)
{
	const char *path = getenv("SIM_WORLD"), *number = getenv("SIM_PROCESS"), *seed = getenv("SIM_SEED");
	struct process *process;

	if (path == NULL || number == NULL || seed == NULL)
		return;
	world = map(path, atoi(number) == 0);
	process = &world->processes[atoi(number)];
	if (atoi(number) == 0 && process->pid == 0)
		make_world(strtoull(seed, NULL, 10));
	if (process->pid != 0 && process->pid != getpid())
		world_fail("a simulated process has started one of its own");
	me = &world->slots[process->main];
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	hide_io_uring();
	on_exit(at_exit, NULL);
	threads_begin();
	disk_begin();
	if (process == world->processes)
		process->pid = getpid();
	else if (process->pid == 0) /* else it was here before, and has become another program */
		be_born(process);
	sim_seed_openssl();
}

/* The driver, before it starts a child with SIM_PROCESS= what this returns. Its own calls are real until sim_adopt. */
int sim_spawn(int node)
{
	unsigned i = 1;

	while (i < PROCESSES && world->processes[i].used)
		i++;
	if (i == PROCESSES)
		world_fail("more than %d processes", PROCESSES);
	world->processes[i] = (struct process){ .used = true, .node = (uint16_t)node, .chance = dice() };
	world->processes[i].main = (uint16_t)(slot_new(i) - world->slots);
	outside = true;
	return (int)i;
}

/* pid 0: it could not be started. */
void sim_adopt(int number, int pid)
{
	static const struct timespec moment = { 0, 10 * MS };
	struct process *process = &world->processes[number];

	for (int i = 0; pid != 0 && atomic_load(&process->born) == 0 && !process_is_dead(pid); i++) {
		if (i > BIRTH_S * 100)
			world_fail("process %d does not start", pid);
		syscall(SYS_futex, &process->born, FUTEX_WAIT, 0, &moment, NULL, 0);
	}
	if (pid != 0 && process->pid == 0) { /* dead before it was born */
		process->pid = pid;
		process_gone(process);
	} else if (pid == 0) {
		take_apart(process);
		*process = (struct process){ 0 };
	}
	outside = false;
}
