# SPDX-License-Identifier: Apache-2.0
"""usage: tests/run [-v] [-strict] [-fresh] [-disturb] [-seed N] [-list] [TIER or STEP]...
       tests/run [-v] [-fresh] [-disturb] [-list] -for FILE...

  gate     the linters, the default tier, and as many other tests of your change as fit into 15 minutes
  own      the default: the project's own tests, without root, Go or foreign programs
  slow     the project's costlier tests, those that depend on timing, fuzz samples and failing disk writes
  interop  the tests with foreign programs or root; it first lists what it will download
  tsan     the unit tests about threads, and some clusters, under ThreadSanitizer
  lint     the linters
  ci       what .ci/run runs: lint, own, slow, and the part of interop that needs few downloads
  release  the builds on each supported platform, a second `make dist`, and the unit tests for arm64
  coverage the project's own tests with coverage counters; `make coverage` also prints the report
  soak     a random seed, the long tests, long fuzzing, all faults and all planted bugs: many hours

  -v       prints each test's result, not only progress and failures
  -strict  counts a skipped test as failed; always on for own and slow, and with CI=true
  -fresh   also repeats what has passed with the same files; always on for soak and coverage, and with CI=true
  -disturb runs a CPU hog, and pauses each test's processes at random moments for up to 2 s; needs root; implies -fresh
  -for     names and runs the tests of these files
  -seed N  decides all random choices (default 1; for soak, a random number)
  -list    prints the steps and their commands

Your change begins at the commit that tests/base prints; set BASE to choose another one.
Missing packages are installed by deploy/deps. The last line is "N passed, N failed, N skipped", and the exit status is
1 if a test failed. build/tests/STEP.log has each step's whole output.
"""
import collections
import contextlib
import ctypes
import math
import os
import queue
import random
import re
import shutil
import signal
import subprocess
import sys
import threading
import time

import affected
import disturb
import gate
from records import Records
from tiers import TIERS

LOGS = "build/tests"
PROGRESS_SECONDS = 20
CLONE_NEWNS = 0x20000
STOP_SECONDS = 30  # for a stopped step to clean up
RESULT = re.compile(r"(ok|FAIL|skip|known) (\S.*)")


def parse(words):
    """Returns the flags, the seed or None, and the names."""
    seed = None
    if "-seed" in words[:-1]:
        at = words.index("-seed")
        seed, words = words[at + 1], words[:at] + words[at + 2:]
    flags = {word for word in words if word.startswith("-")}
    if flags & {"-h", "-help", "--help"}:
        print(__doc__, end="")
        sys.exit(0)
    if flags - {"-v", "-strict", "-list", "-fresh", "-disturb", "-for"}:
        refuse("unknown option")
    if seed is not None and not (seed.isdigit() and int(seed) > 0):
        refuse("the seed is not a positive number")
    return flags, seed, [word for word in words if word not in flags]


def refuse(problem):
    print("tests/run: %s. See tests/run -h and tests/run -list TIER." % problem, file=sys.stderr)
    sys.exit(2)


def choose(names):
    """Returns the tiers involved, and the named steps together with the steps that they need."""
    tiers, steps = {}, {}
    for name in names:
        tier = name if name in TIERS else next((t for t in TIERS if name in [s.name for s in TIERS[t].steps]), None)
        if tier is None:
            refuse("there is no tier or step %r" % name)
        tiers[tier] = TIERS[tier]
        wanted = {n for step in TIERS[tier].steps if name in (tier, step.name) for n in (step.name, *step.after)}
        steps.update({step.name: step for step in TIERS[tier].steps if step.name in wanted})
    return tiers, list(steps.values())


def is_shm_usable():
    memory = os.access("/dev/shm", os.W_OK) and os.statvfs("/dev/shm")
    return memory and memory.f_bavail * memory.f_frsize > 2 << 30 and not memory.f_flag & os.ST_NOEXEC


def replace_shm():
    """Mounts a /dev/shm that only this run sees, if the user may. Docker's own is small and forbids programs, and its
    /tmp is an overlay, which cannot hold the layers of the tests' overlays."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNS) == 0:
        subprocess.run("mount --make-rslave / && mount -t tmpfs shm /dev/shm", shell=True)


def environment(seed):
    ours = "SERVER", "MODE", "MAKEFLAGS", "RECORD", "PASSED", "DISTURB"
    env = {k: v for k, v in os.environ.items() if k not in ours}
    env.update(SEED=seed, ASAN_OPTIONS="detect_leaks=1", UBSAN_OPTIONS="print_stacktrace=1",
               TSAN_OPTIONS="halt_on_error=1 suppressions=%s/tests/tsan.supp" % os.getcwd(),
               GOFLAGS="-buildvcs=false -gcflags=all=-dwarf=false",  # as in tests/peer/tool, to share Go's cache
               PATH=env["PATH"] + ":/usr/sbin:/usr/local/go/bin")
    if shutil.which("ccache") and "CC" not in env:
        env.update(CC="ccache cc", CCACHE_NOHASHDIR="1", CCACHE_BASEDIR=os.getcwd())
    # Servers start much faster in memory. Tests inject disk faults themselves, so a real disk would show nothing more.
    if "TMPDIR" not in env and is_shm_usable():
        env["TMPDIR"] = "/dev/shm"
    return env


def announce_downloads(tiers, env):
    """Says what the run will download or build once, before it does."""
    peers = sorted({name for tier in tiers.values() for name in tier.peers.split()})
    missing = subprocess.run(["tests/peer/tool", "-missing", *peers], env=env, stdout=subprocess.PIPE, text=True).stdout
    if missing:
        print("This run will download or build these programs, at the versions in tests/peer/pins:\n" + missing, end="")


class Job:
    """A running step."""

    def __init__(self, step, env, known, events):
        self.step, self.known, self.began = step, known, time.monotonic()
        self.counts = collections.Counter()  # ok, FAIL, skip
        self.items = {}  # as for Records.store
        self.explaining = False  # the last result was a failure, which the indented lines explain
        self.stopped_at = None
        self.log = "%s/%s.log" % (LOGS, step.name)
        self.child = subprocess.Popen(["bash", "-o", "pipefail", "-c", step.line()], text=True, errors="replace",
                                      env=dict(env, PASSED=" ".join(known)), stdin=subprocess.DEVNULL,
                                      stdout=subprocess.PIPE, stderr=subprocess.STDOUT, preexec_fn=os.setpgrp)
        threading.Thread(target=self.read, args=(events,), daemon=True).start()

    def read(self, events):
        with open(self.log, "w", buffering=1) as log:
            for line in self.child.stdout:
                log.write(line)
                events.put((self, line.rstrip("\n")))
        events.put((self, None))

    def stop(self):
        """After SIGTERM, each harness stops its servers and removes its folders."""
        with contextlib.suppress(ProcessLookupError):
            if self.stopped_at is None:
                self.stopped_at = time.monotonic()
                os.killpg(self.child.pid, signal.SIGTERM)
            elif time.monotonic() > self.stopped_at + STOP_SECONDS:
                os.killpg(self.child.pid, signal.SIGKILL)


class Run:
    """Runs steps in their lanes, counts their results, and shows progress."""

    def __init__(self, env, records, verbose):
        self.env, self.records, self.verbose = env, records, verbose
        self.waiting, self.running = [], []
        self.hog = []  # its processes
        self.finished = {}  # step name: whether it passed
        self.counts = collections.Counter()  # ok, FAIL, skip; known counts those of ok that were not repeated
        self.problems = []  # the lines of failed and skipped tests
        self.unfinished = []  # the steps that missed the deadline, each with its remaining items
        self.events = queue.Queue()  # (job, a line of output, or None at its end)
        self.began = self.last_said = time.monotonic()

    def say(self, text):
        self.last_said = time.monotonic()
        print("[%d:%02d] %s" % (*divmod(self.last_said - self.began, 60), text), flush=True)

    def report(self, kind, text):
        self.counts[kind] += 1
        if kind != "ok":
            self.problems.append(kind + " " + text)
        if kind != "ok" or self.verbose:
            print(kind, text, flush=True)

    def start(self, step):
        known = self.records.known(step)
        if failed := [name for name in step.after if not self.finished[name]]:
            self.report("FAIL", "%s: not run, because %s failed" % (step.name, failed[0]))
            self.finished[step.name] = False
        elif "" in known:
            self.counts.update(ok=known[""], known=known[""])
            self.finished[step.name] = True
        else:
            if "DISTURB" in self.env and step.after and not self.hog:  # it would only delay the first build
                self.hog = disturb.start_hog()
            self.running.append(Job(step, self.env, known, self.events))

    def start_ready_steps(self):
        blocked = set()  # the lanes in which an earlier step still waits
        for step in list(self.waiting):
            pending = {other.name for other in self.waiting} | {job.step.name for job in self.running}
            if step.lane in blocked | {job.step.lane for job in self.running} or pending & {*step.after, *step.awaits}:
                if self.running:  # otherwise it waits for a later step of its own lane
                    blocked.add(step.lane)
            else:
                self.waiting.remove(step)
                self.start(step)

    def take_line(self, job, line):
        result = None if job.step.single or job.stopped_at else RESULT.fullmatch(line)
        if not result:
            if job.explaining and line.startswith(" "):
                print(line, flush=True)
            return
        kind, item = result[1], re.split("[ :/]", result[2])[0]
        job.explaining = kind == "FAIL"
        if kind == "known":
            for counts in job.counts, self.counts:
                counts.update(ok=job.known.get(item, 0), known=job.known.get(item, 0))
            return
        job.counts[kind] += 1
        self.report(kind, "%s/%s" % (job.step.name, result[2]))
        if job.step.harness:
            job.items[item] = job.items.get(item, 0) + 1 if kind == "ok" and job.items.get(item) != 0 else 0

    def finish(self, job):
        step, counts = job.step, job.counts
        self.running.remove(job)
        _, wait_status, used = os.wait4(job.child.pid, 0)
        status = job.child.returncode = os.waitstatus_to_exitcode(wait_status)
        if job.stopped_at:
            self.keep_partial_results(job)
            return
        if step.single and status == 0:
            counts["ok"] += 1
            self.report("ok", step.name)
        elif not counts["FAIL"] and (status != 0 or not counts["ok"] + counts["skip"]):
            counts["FAIL"] += 1
            self.report("FAIL", "%s: exit status %d from: %s" % (step.name, status, step.command))
            with open(job.log) as log:
                print("".join("     " + line for line in log.readlines()[-40:]), end="")
        self.finished[step.name] = not counts["FAIL"]
        whole = {"": 0 if counts["FAIL"] or counts["skip"] else counts["ok"]}
        self.records.store(step, job.items if step.harness else whole)
        self.say("%s: %d passed, %d failed in %.0f s (%.0f s of CPU)" % (
            step.name, counts["ok"], counts["FAIL"], time.monotonic() - job.began, used.ru_utime + used.ru_stime))

    def keep_partial_results(self, job):
        if job.step.harness == "unit" and job.items:
            job.items.popitem()  # the last file's lines may be incomplete
        self.records.store(job.step, job.items)
        left = tuple(item for item in job.step.items if item not in job.items and item not in job.known)
        if left or not job.step.items:
            self.unfinished.append(job.step._replace(items=left))

    def run(self, steps, deadline=math.inf):
        """deadline: the seconds after the beginning of the run at which these steps are stopped."""
        self.waiting = [step for step in steps if step.name not in self.finished]
        total = len(self.finished) + len(self.waiting)
        try:
            while self.running or self.waiting:
                if time.monotonic() > self.began + deadline and self.events.empty():
                    self.unfinished += self.waiting
                    self.waiting = []
                    for job in self.running:
                        job.stop()
                self.start_ready_steps()
                with contextlib.suppress(queue.Empty):
                    job, line = self.events.get(timeout=0.2)
                    if line is None:
                        self.finish(job)
                    else:
                        self.take_line(job, line)
                if time.monotonic() > self.last_said + PROGRESS_SECONDS:
                    self.say("%d of %d steps done, %d tests passed, %d failed; running: %s" % (
                        len(self.finished), total, self.counts["ok"], self.counts["FAIL"],
                        ", ".join(job.step.name for job in self.running)))
        finally:
            while self.hog:
                with self.hog.pop() as process:
                    process.kill()
            for job in self.running:
                job.stop()
            for job in self.running:
                job.child.wait()
                self.keep_partial_results(job)

    def summarize(self, strict, left):
        """Returns the exit status. left: the commands for affected tests that the run did not include."""
        counts = self.counts
        self.say("finished")
        print_list("These affected tests did not finish in time. Run the gate again to continue with them:",
                   [" ".join((step.name + ":" * bool(step.items), *step.items)) for step in self.unfinished])
        print_list("These affected tests need a long build first, and did not run:", left)
        print_list("Failed or skipped:", self.problems)
        if counts["known"]:
            print("%d tests were not repeated, because they have passed with the same files." % counts["known"])
        if strict and counts["skip"]:
            print("A skipped test counts as failed in this run.")
        print("%d passed, %d failed, %d skipped" % (counts["ok"], counts["FAIL"], counts["skip"]))
        return 1 if counts["FAIL"] or strict and counts["skip"] or not counts["ok"] else 0


def print_list(heading, lines):
    if lines:
        print(heading, *lines, sep="\n  ", flush=True)


def plan_for_files(names):
    paths = [os.path.relpath(os.path.join(os.environ.get("STARTED_IN", ""), name)) for name in names]
    for path in paths or [""]:
        if not os.path.isfile(path):
            refuse("-for needs the paths of files, and there is no file %r" % path)
    steps, left = gate.plan(affected.Change(dict.fromkeys(paths, 1)), is_gate=False)
    if not steps:
        print_list("Run these commands:", left)
        refuse("no unit test or end-to-end test is known for " + ", ".join(paths))
    print_list("The tests of %s:" % ", ".join(paths),
               ["%s: %s" % (step.harness, " ".join(step.items)) for step in steps if step.items])
    return steps, left


def plan_for_gate():
    base = subprocess.run("tests/base", stdout=subprocess.PIPE, text=True).stdout.strip()
    if not base:
        refuse("the gate needs git and the commit at which your change begins")
    change = affected.change_between(base)
    print("Files that differ from %s: %d." % (base[:8], len(change.lines)))
    return gate.plan(change, is_gate=True)


def main(words):
    flags, seed, names = parse(words)
    if "-for" in flags:
        tiers, steps, (selected, left) = {}, [], plan_for_files(names)
    else:
        tiers, steps = choose(names or ["own"])
        selected, left = plan_for_gate() if "gate" in names else ([], [])
    if "-list" in flags:
        print(*("%-20s %s" % (step.name, step.line()) for step in dict.fromkeys(steps + selected)), sep="\n")
        return 0
    if "-disturb" in flags and not disturb.can_pause():
        refuse("-disturb pauses processes with ptrace, so it needs root with the capability CAP_SYS_PTRACE")
    if "TMPDIR" not in os.environ and not is_shm_usable():
        replace_shm()
    env = environment(seed or str(random.randrange(2, 1 << 31) if "soak" in tiers else 1))
    print("Tiers: %s. Seed: %s.%s" % (", ".join(tiers) or "selected tests", env["SEED"],
                                      " Disturbed." * ("-disturb" in flags)), flush=True)
    announce_downloads(tiers, env)
    sys.stdout.flush()
    if subprocess.run(["deploy/deps", "--tests", *sorted({tier.packages for tier in tiers.values()})]).returncode != 0:
        print("FAIL deps: deploy/deps could not provide the packages\n0 passed, 1 failed, 0 skipped")
        return 1
    os.makedirs(LOGS, exist_ok=True)
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    env = environment(env["SEED"])  # again, because deps may have installed ccache
    env["DIST_ARCHS"] = "" if "release" in tiers else "amd64"
    if tiers.keys() - {"own", "slow"}:  # users run those two, with any compiler
        env["WERROR"] = "1"
    in_ci = os.environ.get("CI") == "true"
    if "-disturb" in flags:
        env["DISTURB"] = "1"
    if in_ci or flags & {"-fresh", "-disturb"} or tiers.keys() & {"soak", "coverage"}:
        env["FRESH"] = "1"  # tests/lint reads it too
    run = Run(env, Records(env, trusted="FRESH" not in env), "-v" in flags)
    run.run(steps)
    env["PEER_CACHED_ONLY"] = "1"
    run.run(selected, gate.SECONDS if tiers else math.inf)
    return run.summarize("-strict" in flags or in_ci or bool(tiers) and tiers.keys() <= {"own", "slow"}, left)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
