/* SPDX-License-Identifier: Apache-2.0 */
/* The server and the agent load resolver and HSM libraries whose calls are unknown, so their lists name what is denied.
 * Calls that are newer than these lists fail with ENOSYS, after which libraries use older ones. A name that this
 * architecture lacks is skipped. */
#include "confine/confine.h"

#include "base/arena.h"
#include "base/sanitize.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <seccomp.h>
#include <stddef.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#define DENY SCMP_ACT_ERRNO(EPERM)
#define UNKNOWN SCMP_ACT_ERRNO(ENOSYS)
#define NAMESPACES                                                                                                     \
	(CLONE_NEWNS | CLONE_NEWCGROUP | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWUSER | CLONE_NEWPID | CLONE_NEWNET)
#define SIGNALS "kill tgkill rt_sigqueueinfo rt_tgsigqueueinfo"

/* The last call of Linux 6.1. Since 5.1, all architectures number new calls alike. ARM has its own calls far above. */
enum { NEWEST_CALL = SYS_landlock_create_ruleset + 6, PRIVATE_CALLS = 0xf0000 };

static const char denied[] =
#ifndef WITH_ASAN /* LeakSanitizer traces its own process */
	"ptrace "
#endif
	"process_vm_readv process_vm_writev process_madvise pidfd_getfd kcmp perf_event_open bpf userfaultfd "
	"io_uring_setup open_by_handle_at fanotify_init mount umount2 pivot_root chroot fsopen fsmount fspick "
	"open_tree move_mount mount_setattr unshare setns init_module finit_module delete_module kexec_load "
	"kexec_file_load reboot swapon swapoff acct iopl ioperm settimeofday clock_settime sethostname";

static const char allowed_for_helpers[] =
	"read readv pread64 write writev pwrite64 lseek _llseek open openat close dup dup2 dup3 fcntl fcntl64 flock "
	"stat lstat fstat newfstatat stat64 lstat64 fstat64 fstatat64 statx statfs fstatfs fstatfs64 access faccessat "
	"faccessat2 readlink readlinkat getcwd getdents64 fsync fdatasync rename renameat renameat2 unlink unlinkat "
	"mkdir mkdirat chmod fchmod fchmodat fchown fchown32 umask "
	"send sendto sendmsg recv recvfrom recvmsg shutdown getsockopt setsockopt poll ppoll ppoll_time64 "
	"brk mmap mmap2 munmap mremap mprotect madvise mlock mlock2 mlockall munlock "
	"futex futex_time64 set_robust_list rseq sched_yield sched_getaffinity exit exit_group "
	"rt_sigaction rt_sigprocmask rt_sigreturn sigreturn sigaltstack restart_syscall "
	"nanosleep clock_nanosleep clock_nanosleep_time64 clock_gettime clock_gettime64 gettimeofday time "
	"getpid getppid gettid getuid geteuid getgid getegid getgroups getuid32 geteuid32 getgid32 getegid32 "
	"getrandom uname sysinfo prctl getrlimit ugetrlimit setrlimit";

/* `condition` may be NULL. */
static void add_rules(scmp_filter_ctx filter, uint32_t action, const char *names, const struct scmp_arg_cmp *condition)
{
	OWN_STRUCT(arena) arena = arena_new();

	for (char *rest = arena_strdup(arena, names); rest != NULL;)
		seccomp_rule_add_array(filter, action, seccomp_syscall_resolve_name(strsep(&rest, " ")),
				       condition != NULL, condition);
}

static void allow_for_helper(scmp_filter_ctx filter)
{
	add_rules(filter, SCMP_ACT_ALLOW, allowed_for_helpers, NULL);
	add_rules(filter, SCMP_ACT_ALLOW, "clone",
		  &SCMP_A0(SCMP_CMP_MASKED_EQ, CLONE_THREAD | NAMESPACES, CLONE_THREAD));
	add_rules(filter, SCMP_ACT_ALLOW, SIGNALS, &SCMP_A0(SCMP_CMP_EQ, (scmp_datum_t)getpid()));
	add_rules(filter, SCMP_ACT_ALLOW, "prlimit64", &SCMP_A0(SCMP_CMP_EQ, 0));
}

static void deny_request(scmp_filter_ctx filter, const char *names, unsigned request)
{
	add_rules(filter, DENY, names, &SCMP_A1(SCMP_CMP_MASKED_EQ, UINT32_MAX, request));
}

static void deny_administration(scmp_filter_ctx filter)
{
	add_rules(filter, DENY, denied, NULL);
	add_rules(filter, UNKNOWN, "clone3", NULL); /* a filter cannot read its flags */
	for (unsigned flag = 1; flag != 0; flag <<= 1)
		if (flag & NAMESPACES)
			add_rules(filter, DENY, "clone", &SCMP_A0(SCMP_CMP_MASKED_EQ, flag, flag));
	add_rules(filter, DENY, "prlimit64", &SCMP_A0(SCMP_CMP_NE, 0)); /* of other processes */
	deny_request(filter, "ioctl", TIOCSTI);                         /* types into the user's shell */
}

/* Landlock stops signals only since Linux 6.12. The kernel also signals the owner of a descriptor. */
static void deny_processes(scmp_filter_ctx filter)
{
	add_rules(filter, DENY, "execve execveat fork vfork tkill pidfd_send_signal", NULL);
#ifndef WITH_ASAN /* LeakSanitizer starts a process */
	add_rules(filter, DENY, "clone", &SCMP_A0(SCMP_CMP_MASKED_EQ, CLONE_THREAD, 0));
#endif
	add_rules(filter, DENY, SIGNALS, &SCMP_A0(SCMP_CMP_NE, (scmp_datum_t)getpid()));
	deny_request(filter, "fcntl fcntl64", F_SETOWN);
	deny_request(filter, "fcntl fcntl64", F_SETOWN_EX);
	deny_request(filter, "ioctl", FIOSETOWN);
	deny_request(filter, "ioctl", SIOCSPGRP);
}

/* libseccomp cannot express a range of calls. */
static bool hide_newer_calls(void)
{
	struct sock_filter code[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JGT | BPF_K, NEWEST_CALL, 0, 2),
		BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, PRIVATE_CALLS, 1, 0),
		BPF_STMT(BPF_RET | BPF_K, UNKNOWN),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};

	return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){ sizeof code / sizeof *code, code }) ==
	       0;
}

bool confine_calls(enum confine_calls profile)
{
	scmp_filter_ctx filter;
	bool loaded;

	seccomp_api_set(1); /* loads with prctl, because systemd's filters before version 254 forbid seccomp(2) */
	filter = seccomp_init(profile == CONFINE_HELPER ? UNKNOWN : SCMP_ACT_ALLOW);
	seccomp_attr_set(filter, SCMP_FLTATR_ACT_BADARCH, DENY);
	if (profile == CONFINE_HELPER)
		allow_for_helper(filter);
	else
		deny_administration(filter);
	if (profile == CONFINE_NO_PROGRAMS)
		deny_processes(filter);
	loaded = seccomp_load(filter) == 0 && hide_newer_calls();
	seccomp_release(filter);
	return loaded;
}
