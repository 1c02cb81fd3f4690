# SPDX-License-Identifier: Apache-2.0
"""usage: tests/run [-v] [-strict] [-seed N] [-list] [TIER or STEP]...

  own      the default: the project's own tests, without root, Go or foreign programs
  slow     the project's own tests that need the most CPU, fuzz samples and failing disk writes
  interop  the tests with foreign programs or root; it first lists what it will download
  tsan     the unit tests about threads, and some clusters, under ThreadSanitizer
  lint     the linters
  release  the builds on each supported platform, a second `make dist`, and the unit tests for arm64
  coverage the project's own tests with coverage counters; `make coverage` also prints the report
  soak     a random seed, the long tests, long fuzzing, all faults and all planted bugs: many hours

  -v       prints each test's result, not only progress and failures
  -strict  counts a skipped test as failed; always on for own and slow, and with CI=true
  -seed N  decides all random choices (default 1; for soak, a random number)
  -list    prints the steps and their commands

Missing packages are installed by deploy/deps. The last line is "N passed, N failed, N skipped", and the exit status is
1 if a test failed. build/tests/STEP.log has each step's whole output.
"""
import collections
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

from tiers import TIERS

LOGS = "build/tests"
PROGRESS_SECONDS = 20
RESULT = re.compile(r"(ok|FAIL|skip) (\S.*)")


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
    if flags - {"-v", "-strict", "-list"} or not (seed is None or seed.isdigit() and int(seed) > 0):
        refuse("unknown option, or a seed that is not a positive number")
    return flags, seed, [word for word in words if word not in flags] or ["own"]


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


def environment(seed):
    env = {k: v for k, v in os.environ.items() if k not in ("SERVER", "MODE", "MAKEFLAGS", "RECORD")}
    env.update(SEED=seed, ASAN_OPTIONS="detect_leaks=1", UBSAN_OPTIONS="print_stacktrace=1",
               TSAN_OPTIONS="halt_on_error=1 suppressions=%s/tests/tsan.supp" % os.getcwd(),
               GOFLAGS="-buildvcs=false -gcflags=all=-dwarf=false",  # as in tests/peer/tool, to share Go's cache
               PATH=env["PATH"] + ":/usr/sbin:/usr/local/go/bin")
    if shutil.which("ccache") and "CC" not in env:
        env.update(CC="ccache cc", CCACHE_NOHASHDIR="1", CCACHE_BASEDIR=os.getcwd())
    # Servers start much faster in memory. Tests inject disk faults themselves, so a real disk would show nothing more.
    if "TMPDIR" not in env and os.access("/dev/shm", os.W_OK):
        memory = os.statvfs("/dev/shm")
        if memory.f_bavail * memory.f_frsize > 2 << 30 and not memory.f_flag & os.ST_NOEXEC:
            env["TMPDIR"] = "/dev/shm"
    return env


def announce_downloads(tiers, env):
    """Says what the run will download or build once, before it does."""
    peers = sorted({name for tier in tiers.values() for name in tier.peers.split()})
    missing = subprocess.run(["tests/peer/tool", "-missing", *peers], env=env, stdout=subprocess.PIPE, text=True).stdout
    if missing:
        print("This run will download or build these programs, at the versions in tests/peer/pins:\n" + missing, end="")


class Run:
    """Runs steps in their lanes, counts their results, and shows progress."""

    def __init__(self, steps, env, verbose):
        self.waiting, self.total, self.env, self.verbose = list(steps), len(steps), env, verbose
        self.running = {}  # step: its process and its start time
        self.finished = {}  # step name: whether it passed
        self.counts = collections.defaultdict(collections.Counter)  # step name: ok, FAIL, skip
        self.problems = []  # the lines of failed and skipped tests
        self.explaining = set()  # steps whose last result was a failure: their indented lines explain it
        self.events = queue.Queue()  # (step, a line of output, or None at its end)
        self.began = self.last_said = time.monotonic()

    def say(self, text):
        self.last_said = time.monotonic()
        print("[%d:%02d] %s" % (*divmod(self.last_said - self.began, 60), text), flush=True)

    def count(self, kind):
        return sum(counts[kind] for counts in self.counts.values())

    def record(self, step, kind, text):
        self.counts[step.name][kind] += 1
        line = "%s %s%s" % (kind, step.name, text)
        if kind != "ok":
            self.problems.append(line)
        if kind != "ok" or self.verbose:
            print(line, flush=True)

    def start_ready_steps(self):
        busy = {step.lane for step in self.running}
        for step in list(self.waiting):
            failed = [name for name in step.after if self.finished.get(name) is False]
            if failed:
                self.waiting.remove(step)
                self.record(step, "FAIL", ": not run, because %s failed" % failed[0])
                self.finished[step.name] = False
                continue
            if step.lane not in busy and all(name in self.finished for name in step.after):
                self.waiting.remove(step)
                child = subprocess.Popen(["bash", "-o", "pipefail", "-c", step.command], env=self.env, text=True,
                                         errors="replace", stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                         stderr=subprocess.STDOUT, preexec_fn=os.setpgrp)
                self.running[step] = child, time.monotonic()
                threading.Thread(target=self.read, args=(step, child), daemon=True).start()
            busy.add(step.lane)

    def read(self, step, child):
        with open("%s/%s.log" % (LOGS, step.name), "w", buffering=1) as log:
            for line in child.stdout:
                log.write(line)
                self.events.put((step, line.rstrip("\n")))
        self.events.put((step, None))

    def take_line(self, step, line):
        result = None if step.single else RESULT.fullmatch(line)
        if result:
            self.record(step, result[1], "/" + result[2])
            (self.explaining.add if result[1] == "FAIL" else self.explaining.discard)(step)
        elif step in self.explaining and line.startswith(" "):
            print(line, flush=True)

    def finish(self, step):
        child, began = self.running.pop(step)
        _, wait_status, used = os.wait4(child.pid, 0)
        status = child.returncode = os.waitstatus_to_exitcode(wait_status)
        counts = self.counts[step.name]
        if step.single and status == 0:
            self.record(step, "ok", "")
        elif not counts["FAIL"] and (status != 0 or not counts["ok"] + counts["skip"]):
            self.record(step, "FAIL", ": exit status %d from: %s" % (status, step.command))
            with open("%s/%s.log" % (LOGS, step.name)) as log:
                print("".join("     " + line for line in log.readlines()[-40:]), end="")
        self.finished[step.name] = not counts["FAIL"]
        self.say("%s: %d passed, %d failed in %.0f s (%.0f s of CPU)" % (
            step.name, counts["ok"], counts["FAIL"], time.monotonic() - began, used.ru_utime + used.ru_stime))

    def run(self):
        try:
            self.start_ready_steps()
            while self.running:
                try:
                    step, line = self.events.get(timeout=1)
                    if line is None:
                        self.finish(step)
                        self.start_ready_steps()
                    else:
                        self.take_line(step, line)
                except queue.Empty:
                    pass
                if time.monotonic() > self.last_said + PROGRESS_SECONDS:
                    self.say("%d of %d steps done, %d tests passed, %d failed; running: %s" % (
                        len(self.finished), self.total, self.count("ok"), self.count("FAIL"),
                        ", ".join(step.name for step in self.running)))
        finally:
            for child, _ in self.running.values():
                os.killpg(child.pid, signal.SIGTERM)  # each harness then stops its servers and removes its folders
            for child, _ in self.running.values():
                child.wait()


def main(words):
    flags, seed, names = parse(words)
    tiers, steps = choose(names)
    if "-list" in flags:
        print("\n".join("%-20s %s" % (step.name, step.command) for step in steps))
        return 0
    env = environment(seed or str(random.randrange(2, 1 << 31) if "soak" in tiers else 1))
    print("Tiers: %s. Seed: %s." % (", ".join(tiers), env["SEED"]), flush=True)
    announce_downloads(tiers, env)
    sys.stdout.flush()
    if subprocess.run(["deploy/deps", *sorted({tier.packages for tier in tiers.values()})]).returncode != 0:
        print("FAIL deps: deploy/deps could not provide the packages\n0 passed, 1 failed, 0 skipped")
        return 1
    os.makedirs(LOGS, exist_ok=True)
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    env = environment(env["SEED"])  # again, because deps may have installed ccache
    run = Run(steps, dict(env, DIST_ARCHS="" if "release" in tiers else "amd64"), "-v" in flags)
    run.run()
    run.say("finished")
    print("".join("  %s\n" % line for line in run.problems), end="")
    strict = "-strict" in flags or os.environ.get("CI") == "true" or set(tiers) <= {"own", "slow"}
    if strict and run.count("skip"):
        print("A skipped test counts as failed in this run.")
    print("%d passed, %d failed, %d skipped" % (run.count("ok"), run.count("FAIL"), run.count("skip")))
    return 1 if run.count("FAIL") or strict and run.count("skip") or not run.count("ok") else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
