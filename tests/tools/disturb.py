# SPDX-License-Identifier: Apache-2.0
"""The disturbed mode of tests/run: a CPU hog, and pauses of each test's processes at seeded moments.

The harnesses run each test within `pauses`, which starts this file as a program if DISTURB is set.

A pause uses ptrace instead of SIGSTOP. So it cannot undo a test's own SIGSTOP, a parent does not notice it, and the
kernel ends it if this program is killed. ptrace needs root, because the programs under test forbid dumps.
"""
import contextlib
import ctypes
import glob
import os
import pathlib
import random
import subprocess
import sys
import threading
import time

SHORTEST_PAUSE, LONGEST_PAUSE = 0.1, 2.0  # seconds
LONGEST_GAP = 4.0
PTRACE_SEIZE, PTRACE_INTERRUPT = 0x4206, 0x4207
LIBC = ctypes.CDLL(None)
# A child must not outlive a harness that is killed.
WITH_PARENT = ["setpriv", "--pdeathsig", "KILL", "--"]


def trace(request, thread):
    return LIBC.ptrace(ctypes.c_long(request), ctypes.c_long(thread), None, None) == 0


def can_pause():
    """Tries it on a process of another user, which takes the same privilege as a process that forbids dumps."""
    try:
        child = subprocess.Popen(["cat"], stdin=subprocess.PIPE, user=65534)
    except OSError:
        return False
    with child:
        return trace(PTRACE_SEIZE, child.pid)


def start_hog():
    """Returns one busy process for each core."""
    return [subprocess.Popen([*WITH_PARENT, "sh", "-c", "while :; do :; done"]) for _ in os.sched_getaffinity(0)]


@contextlib.contextmanager
def pauses(name, pid):
    """Pauses this process and its descendants during the block. Yields a list that describes the pauses afterwards."""
    described = []
    if not os.environ.get("DISTURB"):
        yield described
        return
    child = subprocess.Popen([*WITH_PARENT, sys.executable, "-SB", __file__, name, str(pid)],
                             stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
    try:
        yield described
    finally:
        child.kill()
        described += child.communicate()[0].splitlines()
    if child.returncode > 0:
        raise RuntimeError("tests/tools/disturb.py has failed, so %s ran without pauses" % name)


def read(path):
    try:
        return pathlib.Path(path).read_text(errors="replace")
    except OSError:  # the process has exited
        return ""


def threads(pid):
    return [int(os.path.basename(path)) for path in glob.glob("/proc/%d/task/*" % pid)]


def process_tree(pid):
    children = [int(child) for id in threads(pid) for child in read("/proc/%d/task/%d/children" % (pid, id)).split()]
    return [pid] + [below for child in children if child != os.getpid() for below in process_tree(child)]


def pause(pids, seconds):
    """The kernel releases the processes when the calling thread exits."""
    seen = set()
    # A thread that is not paused yet can start another one.
    while new := {thread for pid in pids for thread in threads(pid)} - seen:
        seen |= new
        for thread in new:
            if trace(PTRACE_SEIZE, thread):
                trace(PTRACE_INTERRUPT, thread)
    time.sleep(seconds)


def describe(pid):
    files = [os.path.basename(word) for word in read("/proc/%d/cmdline" % pid).split("\0") if word.endswith(".conf")]
    return " ".join([read("/proc/%d/comm" % pid).strip(), *files])


def choose(root, kind, place):
    """Returns the processes to pause, and words for them. kind and place are random numbers below 1."""
    tree = process_tree(root)
    if kind < 0.2:
        return tree, "all processes"
    if kind < 0.4 and len(tree) > 1:
        return tree[1:], "all processes except the test itself"
    # Servers and agents have the most threads, and matter more than their monitors.
    weighted = [pid for pid in tree for _ in threads(pid)] or tree
    pid = weighted[int(place * len(weighted))]
    return [pid], "the test itself" if pid == root else describe(pid)


def main(name, root):
    dice = random.Random("%s %s" % (os.environ.get("SEED") or 1, name))
    time.sleep(0.02 * 100 ** dice.random())  # often early, because many tests take less than a second
    while True:
        pids, words = choose(root, dice.random(), dice.random())
        seconds = dice.uniform(SHORTEST_PAUSE, LONGEST_PAUSE)
        moment = "%s.%d" % (time.strftime("%H:%M:%S"), time.time() % 1 * 10)
        print("%s paused for %.1f s: %s" % (moment, seconds, words), flush=True)
        tracer = threading.Thread(target=pause, args=(pids, seconds))
        tracer.start()
        tracer.join()
        time.sleep(dice.uniform(SHORTEST_PAUSE, LONGEST_GAP))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
