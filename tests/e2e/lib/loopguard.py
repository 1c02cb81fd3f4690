# SPDX-License-Identifier: Apache-2.0
"""Preloads loopguard.c into servers and agents, and finds its reports in their logs (docs/design/event-loops.md)."""
import collections
import functools
import re
import shutil
import subprocess

import preloads

REPORT = re.compile(r"LOOP BLOCKED: (.*) of (\S+) at((?: 0x[0-9a-f]+)*)$", re.M)
LONG_TURN = re.compile(r'long turn \((\d+) ms\) in thread "(.*)"')
Turn = collections.namedtuple("Turn", "ms thread program addresses")


@functools.cache
def can_guard(program):
    """The guard recognizes SQLite's permitted calls by their address, which fails if the program contains SQLite."""
    with open(program, "rb") as f:
        return b"SQLITE_TMPDIR" not in f.read()


def preloaded(env):
    """The environment with the guard before any other preloaded library."""
    return dict(env, LD_PRELOAD=" ".join([preloads.library("loopguard")] + env.get("LD_PRELOAD", "").split()))


def backtrace(program, addresses):
    if not shutil.which("addr2line"):
        return " ".join(addresses)
    return subprocess.run(["addr2line", "-f", "-i", "-p", "-s", "-e", program] + addresses, capture_output=True,
                          text=True).stdout


def reports(log):
    """The blocking calls and long turns that the log reports, each with its backtrace."""
    return "".join("%s\n%s" % (call, backtrace(program, addresses.split()))
                   for call, program, addresses in REPORT.findall(log)[:5])


def long_turns(log):
    """The turns above the limit, which LOOP_GUARD_TURN_MS in the process's environment sets."""
    return [Turn(int(found[1]), found[2], program, addresses.split())
            for what, program, addresses in REPORT.findall(log) if (found := LONG_TURN.match(what))]
