# SPDX-License-Identifier: Apache-2.0
"""The part "return" of bench: the server's CPU time for an agent that returns after a power cut.

Real agents start with an SVID that is due and with no cache. Each connects, renews its SVID, syncs, gets ten
X509-SVIDs, and connects again with its new SVID. The figure covers a window that is long enough for all of that, so it
includes the polls of a stock agent in that time. The server's idle CPU time for as long is subtracted.
"""
import glob
import os
import shutil
import time

import lib
from crowd import NO_LIMITS

AGENTS, ENTRIES = 20, 10
TTL_S = 40  # of an agent's SVID
PERIOD_S = 24  # between two starts: the SVID is due, and our agent uses the new one within a quarter of the rest
WINDOW_S = 7.5


class Side:
    """A server and its agents, which run only during a window."""

    def __init__(self, world, name, server, agent):
        self.world = world
        self.server = s = world.server(name, NO_LIMITS + ' agent_ttl = "%ds"' % TTL_S, home=name, binary=server)
        s.argv += ["-logLevel", "ERROR"]
        s.start(60)
        self.tokens = [s.call("Agent.CreateJoinToken", {"ttl": 600})["value"] for _ in range(AGENTS)]
        self.agents = [world.agent(s, "%s-%d" % (name, i), binary=agent) for i in range(AGENTS)]
        for a, token in zip(self.agents, self.tokens):
            lib.tool("sed", "-i", 's/"1s"/"5s"/', a.conf)  # the default sync_interval
            s.call("Entry.BatchCreateEntry", {"entries": [
                {"parent_id": {"trust_domain": lib.TD, "path": "/spire/agent/join_token/" + token},
                 "spiffe_id": {"trust_domain": lib.TD, "path": "/w%d" % n},
                 "selectors": [{"type": "unix", "value": "uid:%d" % n}]} for n in range(ENTRIES)]})
        s.stop()  # SPIRE reads its entries when it starts, else only now and then
        s.start(60)

    def cpu_s(self):
        return time.clock_gettime(~self.server.pid << 3 | 2)  # the clock ID of clock_getcpuclockid(3)

    def serials(self):
        return {a["x509svid_serial_number"] for a in self.server.call("Agent.ListAgents").get("agents", [])}

    def run(self, attests=False):
        """Runs all agents for one window. Returns the server's CPU seconds."""
        for cache in glob.glob(os.path.join(self.world.dir, "trefoil-agent-*")):
            shutil.rmtree(cache)
        before, marks = self.serials(), [0 if attests else a.mark() for a in self.agents]
        self.began, since_s, cpu_s = time.monotonic(), self.cpu_s(), 0
        for a, token in zip(self.agents, self.tokens):
            a.spawn(*(["-joinToken", token] if attests else []))
        time.sleep(max(0, self.began + WINDOW_S - time.monotonic()))
        while True:  # a busy machine needs a longer window; the CPU time for listing the agents is left out
            cpu_s += self.cpu_s() - since_s
            n_done = len(self.serials() - before)
            if n_done == AGENTS:
                break
            lib.check(time.monotonic() < self.began + TTL_S, "only %d agents use a new SVID" % n_done)
            since_s = self.cpu_s()
            time.sleep(1)
        self.window_s = time.monotonic() - self.began
        for a in self.agents:
            a.kill()
        for a, mark in zip(self.agents, marks):
            lib.same("the X509-SVIDs of an agent", a.log(mark).count("Creating X509-SVID"), ENTRIES)
        self.idle_since = time.monotonic(), self.cpu_s()
        return cpu_s

    def measure(self):
        time.sleep(max(0, self.began + PERIOD_S - time.monotonic()))
        idle_share = (self.cpu_s() - self.idle_since[1]) / (time.monotonic() - self.idle_since[0])
        cpu_s = self.run()
        return {"cpu_us": 1e6 * (cpu_s - idle_share * self.window_s) / AGENTS}


def sides(world, pairs):
    """pairs: {name: (server binary, agent binary)}, three at most. Call `measure` on the results in turn."""
    made = {name: Side(world, "side%d" % i, *pair) for i, (name, pair) in enumerate(pairs.items())}
    for side in made.values():
        side.run(attests=True)
    return made
