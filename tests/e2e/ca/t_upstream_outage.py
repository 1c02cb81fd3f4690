# SPDX-License-Identifier: Apache-2.0
"""Readiness and status while the upstream CA issues no CAs, and after it has recovered."""
import http.client
import json

from caller_rights import Clock
from cluster import Node
from lib import PATIENCE, free_port, same, test, until
from offline_root import Pki
from plugins import Plugin

HOUR = 3600  # the plugin's CAs last for 48 hours


class Outage:
    def __init__(self, w):
        self.world, self.clock, self.port = w, Clock(w), free_port()
        self.options = dict(
            plugins=Plugin(w, "UpstreamAuthority").block, env=dict(self.clock.env, TREFOIL_SET="rotate.check_ms=100"),
            top='health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "%d" }' % self.port)

    def probe(self, path="/ready"):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=10 * PATIENCE)
        connection.request("GET", path)
        with connection.getresponse() as response:
            return response.status, "rotation_err" in response.read().decode()

    def begin(self):
        self.world.write("own/fault", "unavailable MintX509CAAndSubscribe")
        self.clock.set(25 * HOUR)
        until("more than ten failures", lambda: self.probe()[1], 20)

    def end(self):
        self.world.write("own/fault", "")
        until("the server recovers", lambda: self.probe() == (200, False), 20)


def failing(server):
    problems = json.loads(server.cli("status", "-output", "json"))["problems"]
    return sorted(p["members"] for p in problems if p["code"] == "rotation_failing")


@test("upstream-outage-single")
def single(w):
    """A single server fails its probes as SPIRE does, but recovers without a restart."""
    outage = Outage(w)
    server = w.server(**outage.options).start()
    outage.begin()
    same("the probes", (outage.probe(), outage.probe("/live")), ((500, True), (500, True)))
    same("the warnings", failing(server), [[]])
    outage.end()
    until("the warning clears", lambda: not failing(server), 10)


@test("upstream-outage-member", slow=True)
def member(w):
    """A member stays ready while it can sign, and the other members show its failure."""
    outage = Outage(w)
    n1 = Node(w, "n1", **outage.options).start("-bootstrap")
    n2 = Node(w, "n2", env=outage.clock.env, server='ca_ttl = "240h"', plugins=Pki(w).plugin).start("-join", n1.token())
    outage.begin()
    until("n1 is ready despite the failures", lambda: outage.probe() == (200, True), 10)
    until("n2 warns", lambda: failing(n2) == [["n1"]], 10)
    outage.end()
    until("the warning clears", lambda: not failing(n2), 10)


@test("upstream-outage-expiry")
def expiry(w):
    """A member whose CA has expired during the outage is not ready."""
    outage = Outage(w)
    Node(w, "n1", **outage.options).start("-bootstrap")
    outage.begin()
    outage.clock.set(49 * HOUR)
    until("n1 is not ready", lambda: outage.probe()[0] == 500, 10)
