/* SPDX-License-Identifier: Apache-2.0 */
/* The server and the agent load resolver and HSM libraries whose calls are unknown, so their lists name what is denied.
 * A name that this architecture lacks is skipped. */
#include "confine/confine.h"

#include "base/arena.h"
#include "base/sanitize.h"

#include <errno.h>
#include <seccomp.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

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
	"clone clone3 futex futex_time64 set_robust_list rseq sched_yield sched_getaffinity exit exit_group "
	"rt_sigaction rt_sigprocmask rt_sigreturn sigreturn sigaltstack restart_syscall "
	"nanosleep clock_nanosleep clock_nanosleep_time64 clock_gettime clock_gettime64 gettimeofday time "
	"getpid getppid gettid getuid geteuid getgid getegid getgroups getuid32 geteuid32 getgid32 getegid32 "
	"getrandom uname sysinfo prctl getrlimit ugetrlimit setrlimit prlimit64";

static void add_rules(scmp_filter_ctx filter, uint32_t action, const char *names)
{
	OWN_STRUCT(arena) arena = arena_new();

	for (char *rest = arena_strdup(arena, names); rest != NULL;)
		seccomp_rule_add(filter, action, seccomp_syscall_resolve_name(strsep(&rest, " ")), 0);
}

bool confine_calls(enum confine_calls profile)
{
	const uint32_t deny = SCMP_ACT_ERRNO(EPERM);
	const struct scmp_arg_cmp self = SCMP_A0(SCMP_CMP_EQ, (scmp_datum_t)getpid());
	scmp_filter_ctx filter;
	bool loaded;

	seccomp_api_set(1); /* loads with prctl, because systemd's filters before version 254 forbid seccomp(2) */
	filter = seccomp_init(profile == CONFINE_HELPER ? deny : SCMP_ACT_ALLOW);
	seccomp_attr_set(filter, SCMP_FLTATR_ACT_BADARCH, deny);
	if (profile == CONFINE_HELPER) {
		add_rules(filter, SCMP_ACT_ALLOW, allowed_for_helpers);
		seccomp_rule_add(filter, SCMP_ACT_ALLOW, SCMP_SYS(kill), 1, self);
		seccomp_rule_add(filter, SCMP_ACT_ALLOW, SCMP_SYS(tgkill), 1, self);
	} else {
		add_rules(filter, deny, denied);
		/* TIOCSTI types into the shell that started the program. */
		seccomp_rule_add(filter, deny, SCMP_SYS(ioctl), 1, SCMP_A1(SCMP_CMP_MASKED_EQ, UINT32_MAX, TIOCSTI));
	}
	if (profile == CONFINE_NO_EXEC)
		add_rules(filter, deny, "execve execveat");
	loaded = seccomp_load(filter) == 0;
	seccomp_release(filter);
	return loaded;
}
