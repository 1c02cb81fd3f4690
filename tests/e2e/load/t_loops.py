# SPDX-License-Identifier: Apache-2.0
"""No event loop waits for the log's reader or for a disk (docs/design/event-loops.md)."""
import contextlib
import ctypes
import json
import os
import pathlib
import re
import signal
import subprocess
import time

import lib
import loopguard
from cluster import Cluster, entries
from lib import SERVER, TD, answer, check, has, run, same, test, tool, until
from log_pipe import LogPipe
from node_health import problems
from workloads import create, entry, joined, served

NOT_FOUND = 5
DROPPED = "Log lines were dropped"


def sign_jwt(node, agent, entry_id):
    """The status code."""
    with contextlib.closing(node.link(agent)) as link:
        return link.call("SVID.NewJWTSVID", [{"entry_id": entry_id, "audience": ["a"]}])[1]


def log_an_error(server, times):
    with contextlib.closing(server.link()) as link:
        for _ in range(times):
            same("a call that logs an error", link.call("Entry.GetEntry", [{"id": "none"}])[1], NOT_FOUND)


@test("loops-log-pipe-full", slow=True)
def log_pipe_full(w):
    """With full log pipes, nodes replicate, replace a peer connection, and stop signing for a deleted entry."""
    pipes = {name: LogPipe(w, name) for name in ("n1", "n2", "n3")}
    c = Cluster(w, server=lambda name: pipes[name].setting)
    agent, agent_id = w.attest(c.leader(), "agent")
    parent = {"trust_domain": TD, "path": agent_id.removeprefix("spiffe://" + TD)}
    create(c.leader(), dict(entry("web"), parent_id=parent))
    for node in c.settle():
        until("%s signs" % node.name, lambda: sign_jwt(node, agent, "web") == 0, 20)
    for pipe in pipes.values():
        pipe.fill()
    restarted = c.follower()
    restarted.kill()  # the Raft loops of the others log this
    pipes[restarted.name].read()
    restarted.start()
    c.leader().cli("entry", "delete", "-entryID", "web")
    for node in c.settle():
        same("entries at " + node.name, entries(node), {})
        until("%s refuses to sign" % node.name, lambda: sign_jwt(node, agent, "web") == NOT_FOUND, 10)
    stalled = next(node for node in c.nodes if node is not restarted)
    log_an_error(stalled, 1)
    until("status reports the stalled log", lambda: ("log_stalled", stalled.name) in problems(restarted), 20)
    same("exit status with a full pipe", stalled.stop(), 0)


@test("loops-log-overflow")
def log_overflow(w):
    """Lines that do not fit are counted, in the metric and in one line. The others keep their order."""
    pipe = LogPipe(w, "n1")
    node = Cluster(w, 1, server=pipe.setting, metrics=True, env={"TREFOIL_SET": "log.queue=8192"}).nodes[0]
    until("the start is logged", lambda: "Cluster ready" in pipe.read(), 10)
    pipe.fill()
    log_an_error(node, 100)
    until("the loss is reported", lambda: DROPPED in pipe.read(), 10)
    node.cli("logger", "set", "-level", "info")
    until("a later line is written", lambda: "Log level changed" in pipe.read(), 10)
    reported = sum(map(int, re.findall(DROPPED + r".* audit_records=0 lines=(\d+)", pipe.text)))
    kept = pipe.text.count("method=GetEntry")
    check(0 < kept < 100 <= kept + reported, "%d lines were kept and %d reported" % (kept, reported))
    same("the metric", sorted(node.gauges("trefoil_log_dropped_total")), [0, reported])
    check(pipe.text.rindex("method=GetEntry") < pipe.text.rindex(DROPPED), "the report does not follow the kept lines")


@test("loops-log-audit")
def log_audit(w):
    """A stalled audit log does not stop the API. The next record says how many records were dropped."""
    pipe = LogPipe(w, "n1")
    settings = pipe.setting + "  audit_log_enabled = true\n  audit_log_chain = true"
    node = Cluster(w, 1, server=settings, metrics=True, log="ERROR", env={"TREFOIL_SET": "log.queue=8192"}).nodes[0]
    create(node, entry("before"))
    until("the record is written", lambda: "/before" in pipe.read(), 10)
    pipe.fill()
    create(node, entry("first"))
    until("status reports the stalled log", lambda: ("log_stalled", node.name) in problems(node), 20)
    for n in range(40):
        create(node, entry("e%d" % n))
    same("entries", len(entries(node)), 42)
    lost = max(node.gauges("trefoil_log_dropped_total"))
    until("the loss is reported", lambda: DROPPED in pipe.read(), 10)
    create(node, entry("after"))
    same("exit status", node.stop(), 0)
    kept = pipe.read().count("method=BatchCreateEntry")
    check(kept < 43 <= kept + lost, "%d records were kept and %d dropped" % (kept, lost))
    has("the next record", re.search(".*/after.*", pipe.text)[0], " records_lost=%d " % lost)
    status, out, err = run([SERVER, "logger", "verify", "-dataDir", node.data, w.write("audit.log", pipe.text)])
    same("the chain: " + out + err, status, 0)
    has("the result", out, "Lost records     : %d\n" % lost)


@test("loops-log-audit-at-exit")
def log_audit_at_exit(w):
    """A reader is too slow to take all queued records before the exit. No record is written without its link."""
    pipe = LogPipe(w, "server")
    s = w.server(server=pipe.setting + "  audit_log_enabled = true\n  audit_log_chain = true",
                 env={"TREFOIL_SET": "log.flush_ms=1000"}).start()
    pipe.fill()
    with contextlib.closing(s.link()) as link:
        batch = {"entries": [entry("e%d" % n) for n in range(400)]}
        answer(link.call("Entry.BatchCreateEntry", [batch]))
    os.kill(s.pid, signal.SIGTERM)
    text, deadline = b"", time.monotonic() + 60
    while s.alive() and time.monotonic() < deadline:
        with contextlib.suppress(BlockingIOError):
            text += os.read(pipe.fd, 4096)
        time.sleep(0.1)
    same("exit status", s.exit_code(10), 0)
    with contextlib.suppress(BlockingIOError):
        text += os.read(pipe.fd, 1 << 20)
    records = [line for line in text.decode().splitlines() if "API accessed" in line]
    same("records without a link", len([line for line in records if " chain=" not in line]), 0)


@test("loops-log-rotated")
def log_rotated(w):
    """SIGUSR2 opens the file again, and the last line is written before the exit."""
    path = w.dir + "/own.log"
    s = w.server(server='  log_file = "%s"' % path).start()
    os.rename(path, path + ".1")
    os.kill(s.pid, signal.SIGUSR2)
    until("there is a new file", lambda: os.path.exists(path), 10)
    log_an_error(s, 1)
    same("exit status", s.stop(), 0)
    with open(path) as new:
        has("the new file", new.read(), "method=GetEntry", "Server stopped gracefully")


@test("loops-log-agent")
def log_agent(w):
    """An agent whose log pipe is full learns of new entries, serves them, and can be stopped."""
    s, pipe = w.server().start(), LogPipe(w, "agent")
    agent = joined(w, s, agent=pipe.setting)
    pipe.fill()
    create(s, entry("web"))
    served(agent, "web")
    same("exit status", agent.stop(), 0)


BLOCKER = r"""
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <unistd.h>
void loopguard_forbid(bool) __attribute__((weak));
void loopguard_allow(int) __attribute__((weak));
static pthread_mutex_t shared = PTHREAD_MUTEX_INITIALIZER;
static void *other(void *arg)
{
    fsync(-1);
    pthread_mutex_lock(&shared);
    fdatasync(-1);
    pthread_mutex_unlock(&shared);
    return arg;
}
int main(void)
{
    pthread_t thread;
    unlink("start-up");
    loopguard_forbid(true);
    pthread_mutex_lock(&shared);
    pthread_mutex_unlock(&shared);
    unlink("serving");
    loopguard_allow(1);
    pthread_create(&thread, NULL, other, NULL);
    pthread_join(thread, NULL);
    loopguard_allow(-1);
    usleep(1);
}
"""


@test("loops-thread-names")
def thread_names(w):
    """Confined processes name their threads too. lib.py finds the log thread by its name, to wait for queued lines."""
    def names(process):
        with contextlib.suppress(OSError):  # a worker thread has exited meanwhile
            return {path.read_text().strip() for path in pathlib.Path("/proc/%d/task" % process.pid).glob("*/comm")}
        return set()
    s = w.server().start()
    a = joined(w, s)
    until("the threads have names", lambda: {"log", "wal"} <= names(s) and "log" in names(a), 10)


@test("loops-guard")
def guard(w):
    """The guard reports a loop's blocking calls, and those under a loop's mutex. Our programs switch it on."""
    tool("cc", "-fPIE", "-pie", "-pthread", "-o", w.dir + "/blocker", w.write("blocker.c", BLOCKER))
    done = subprocess.run([w.dir + "/blocker"], cwd=w.dir, env=loopguard.preloaded({}), capture_output=True, text=True)
    same("reports", [call.partition(" in thread")[0] for call, _, _ in loopguard.REPORT.findall(done.stderr)],
         ["unlink(serving)", "fdatasync(while it holds a mutex that a loop locks)", "usleep()"])
    for program in SERVER, SERVER + "-agent":
        has("the imports of " + program, tool("nm", "-D", program), "w loopguard_forbid", "w loopguard_allow")


SPINNER = r"""
#include <stdbool.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>
void loopguard_forbid(bool) __attribute__((weak));
void loopguard_allow(int) __attribute__((weak));
void loopguard_allow_long_turn(int) __attribute__((weak));
static struct epoll_event events[1024];
static long cpu_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}
#define SPIN(name) static void name(long ms) \
    { for (long end = cpu_ms() + ms; cpu_ms() < end;) for (volatile int i = 0; i < 100000; i++); }
SPIN(harmless) SPIN(culprit) SPIN(in_pieces)
int main(void)
{
    int fd = epoll_create1(0);
    epoll_wait(fd, events, 1024, 0);
    harmless(200); /* startup */
    loopguard_forbid(true);
    for (int i = 0; i < 40; i++) {
        epoll_wait(fd, events, 1024, 0);
        harmless(5);
    }
    epoll_wait(fd, events, 1024, 300); /* takes no CPU time */
    loopguard_allow_long_turn(1);
    harmless(200);
    loopguard_allow_long_turn(-1);
    epoll_wait(fd, events, 1024, 0);
    harmless(20);
    culprit(200);
    epoll_wait(fd, events, 1024, 0);
    for (int i = 0; i < 20; i++) {
        epoll_wait(fd, events, 256, 0); /* not the loop's poll */
        in_pieces(10);
    }
    epoll_wait(fd, events, 1024, 0);
    loopguard_allow(1); /* a loop that may block */
    epoll_wait(fd, events, 1024, 0);
    harmless(200);
    epoll_wait(fd, events, 1024, 0);
    loopguard_allow(-1);
    epoll_wait(fd, events, 1024, 0);
    harmless(200); /* shutdown */
    loopguard_forbid(false);
    epoll_wait(fd, events, 1024, 0);
}
"""


@test("loops-guard-long-turns", slow=True)
def guard_long_turns(w):
    """The guard reports a turn that takes too much CPU time, with a backtrace from inside that turn."""
    tool("cc", "-fPIE", "-pie", "-g", "-o", w.dir + "/spinner", w.write("spinner.c", SPINNER))
    env = loopguard.preloaded({"LOOP_GUARD_TURN_MS": "100"})
    turns = loopguard.long_turns(subprocess.run([w.dir + "/spinner"], env=env, capture_output=True, text=True).stderr)
    same("long turns", len(turns), 2)
    for turn, function in zip(turns, ("culprit", "in_pieces")):
        check(turn.ms > 150, "the turn in %s took %d ms" % (function, turn.ms))
        has("the backtrace", loopguard.backtrace(turn.program, turn.addresses), "main")
    has("the backtrace", loopguard.backtrace(turns[0].program, turns[0].addresses), "culprit")


@test("loops-guard-sees-libuv")
def guard_sees_libuv(w):
    """The guard recognizes the polls of both programs: it creates a timer for each loop."""
    def timers(process):
        return pathlib.Path("/proc/%d/timers" % process.pid).read_text().count("notify: signal/tid")
    s = w.server().start()
    a = joined(w, s)
    if lib.GUARD_LOOPS and loopguard.can_guard(SERVER):
        until("the loops have timers", lambda: timers(s) >= 4 and timers(a) >= 1, 10)


@test("loops-cpu-quota", needs="root")
def cpu_quota(w):
    """A CPU quota below one core leaves one loop for the agents, one for the CLI and one for the UNIX socket."""
    os.mkdir(w.dir + "/cgroup")
    w.write("cgroup/cpu.max", "50000 100000\n")
    s = w.server()
    s.argv = ["unshare", "--mount", "sh", "-c", 'mount --bind cgroup /sys/fs/cgroup && exec "$@"', "sh"] + s.argv
    loops = json.loads(s.start().cli("debug", "tasks", "-output", "json"))["loops"]
    same("API loops", sorted(loop["name"] for loop in loops if "/" in loop["name"]), ["api/0", "api/1", "local/0"])


@contextlib.contextmanager
def frozen(folder):
    """A process on a frozen file system cannot be killed, so a helper thaws it even if this test is killed."""
    thaw = subprocess.Popen(["sh", "-c", 'read _; fsfreeze -u "$0"', folder], stdin=subprocess.PIPE,
                            start_new_session=True)
    try:
        tool("fsfreeze", "-f", folder)
        yield
    finally:
        thaw.communicate()


@test("loops-frozen-disk", needs="root")
def frozen_disk(w):
    """A leader whose file system is frozen answers its peers and its socket, and hands over leadership."""
    libc = ctypes.CDLL(None, use_errno=True)
    new_mounts, recursive_private = 0x20000, 0x4000 | 1 << 18
    check(libc.unshare(new_mounts) == 0 and libc.mount(b"none", b"/", None, recursive_private, None) == 0,
          "no mount namespace")
    image, folder = w.dir + "/disk.img", w.dir + "/n1/data"
    os.makedirs(folder)
    tool("mkfs.ext4", "-q", image, "256M")
    tool("mount", "-o", "loop", image, folder)
    w.mounts.append(folder)
    os.rmdir(folder + "/lost+found")
    c = Cluster(w, steady=True)
    sick, healthy, third = c.nodes
    if c.leader() is not sick:
        healthy.cli("cluster", "transfer", sick.name)
    create(healthy, entry("before"))
    c.settle()
    with frozen(folder):
        third.kill()
        before = sick.mark()
        third.start()  # its peers store its new start number
        until("the frozen node connects to the restarted one",
              lambda: re.search(r'"Peer is connected".* peer=n3', sick.log(before)), 10)
        until("leadership moves", lambda: healthy.status()["leader"] not in ("", sick.name) or
              healthy.cli("cluster", "transfer", healthy.name, code=None) is None, 20)
        create(healthy, entry("during"))
        same("health", sick.call("Health.Check").keys(), {"status"})
        until("the frozen node learns of the new leader",
              lambda: sick.status()["leader"] in (healthy.name, third.name), 10)
    c.settle()
    same("entries", sorted(entries(sick)), ["/before", "/during"])
