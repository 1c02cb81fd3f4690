#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures `trefoil console` with 100,000 entries on a single server (docs/operate/console.md). Run `make` first."""
import os
import shutil
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "e2e", "lib"))
from console import Console
from lib import TD, World, answer
from named_figures import emit

ENTRIES, BATCH, REQUESTS = 100_000, 500, 20


def entry(n):
    return {"spiffe_id": {"trust_domain": TD, "path": "/ns/team-%d/sa/service-%d" % (n % 200, n)},
            "parent_id": {"trust_domain": TD, "path": "/host/node-%d" % (n % 1000)},
            "selectors": [{"type": "k8s", "value": "ns:team-%d" % (n % 200)},
                          {"type": "k8s", "value": "sa:service-%d" % n}]}


def cpu_seconds(process):
    with open("/proc/%d/stat" % process.pid) as stat:
        fields = stat.read().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def report(what, console, action, times=REQUESTS):
    began, cpu_before = time.monotonic(), cpu_seconds(console)
    for _ in range(times):
        action()
    elapsed_ms = (time.monotonic() - began) * 1000 / times
    print("%s: %.0f ms, with %.0f ms of the console's CPU" % (
        what, elapsed_ms, (cpu_seconds(console) - cpu_before) * 1000 / times))
    return elapsed_ms


def measure(world):
    server = world.server().start()
    link = server.link()
    for first in range(0, ENTRIES, BATCH):
        answer(link.call("Entry.BatchCreateEntry", [{"entries": [entry(n) for n in range(first, first + BATCH)]}]))
    console = Console(world, "-socketPath", server.sock)
    emit("list_ms", report("first listing", console,
                           lambda: console.data("entries", lambda page: page["total"] == ENTRIES), times=1))
    emit("check_ms", report("first check", console,
                            lambda: console.data("entries", lambda page: page.get("checked", True)), times=1))
    report("status", console, lambda: console.get("status"))
    queries = {"offset": ENTRIES - 50}, {"q": "service-77777"}, {"q": "team-7 node-7"}, {"q": "absent"}
    emit("search_ms", max(report(query, console, lambda: console.get("entries", **query)) for query in queries))
    emit("mib", console.rss() / 1024)
    print("memory of the console: %d MiB" % (console.rss() // 1024))


if __name__ == "__main__":
    world = World()
    try:
        measure(world)
    finally:
        for child in world.children:
            child.kill()
            child.wait()
        shutil.rmtree(world.dir)
