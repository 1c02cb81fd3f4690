# SPDX-License-Identifier: Apache-2.0
"""Clusters that are upgraded from a release to this version, and an API client that must never be denied meanwhile."""
import functools, json, os, random, threading, time

from cluster import *
from lib import *
from autopilot import digest

HOME = os.path.join(ROOT, "tests", "released")
RELEASES = {"0.1.0": "0bd362a", "0.2.0": "b9c9b0e", "0.3.0": "90cc74f9", "0.4.0": "b5ef2465",
            "0.5.0": "531b2957", "0.6.0": "5b06e9fb"}  # version: commit
LAST = list(RELEASES)[-1]  # the only release whose programs the tests build
LONG_CA_TTL = 'ca_ttl = "876000h"'  # the small archives were recorded with it, so that their CAs never rotate
DENIED = {7: "denied", 16: "unauthenticated"}


def unpack(w, name):
    """Extracts tests/released/NAME.tar.gz into the test's directory."""
    tool("tar", "xzf", "%s/%s.tar.gz" % (HOME, name), "--no-same-owner", "-C", w.dir)


def for_each_release(register, name, *args, **more):
    """Registers the test NAME-VERSION for the stored data of each release. The function gets the version as the
    argument `release`. register: `test` or a decorator like it. The default tier has time for only the last release."""
    def mark(function):
        for release in RELEASES:
            bound = functools.update_wrapper(functools.partial(function, release=release), function)
            register("%s-%s" % (name, release), *args, **{"slow": release != LAST, **more})(bound)
    return mark


class Caller(threading.Thread):
    """An agent of ours that goes from node to node, fetches SVIDs and renews its own. A no is a problem; no answer is not, if another node has one."""

    def __init__(self, w, nodes):
        super().__init__(daemon=True)
        self.w, self.targets, self.over, self.problem = w, list(nodes), threading.Event(), None
        self.identity, self.id = w.attest(nodes[0], "caller")
        self.entry = create_entry(nodes[0], "called", self.id, OWN_UID)
        self.calls = self.renewals = 0
        self.start()

    def run(self):
        try:
            while not self.over.wait(0.1):
                csr, key = self.w.csr("caller-next")
                if self.calls % 8 == 7:
                    chain = self.one("Agent.RenewAgent", {"params": {"csr": csr}})["svid"]["cert_chain"]
                    os.replace(key, self.w.dir + "/caller-%d.key" % self.renewals)
                    self.identity = self.w.save_chain("caller-%d" % self.renewals, chain), self.w.dir + "/caller-%d.key" % self.renewals
                    self.renewals += 1
                else:
                    result = self.one("SVID.BatchNewX509SVID", {"params": [{"entry_id": self.entry, "csr": csr}]})["results"][0]
                    check("svid" in result, "its workload gets no SVID: %s" % result)
                self.calls += 1
        except Exception as e:
            self.problem = "%s: %s" % (type(e).__name__, e)

    def one(self, method, request):
        end, last = time.monotonic() + 30 * lib.SLOW, None
        while time.monotonic() < end:
            node = random.choice(self.targets)
            try:
                link = node.link(self.identity, timeout=10 * lib.SLOW)
                answers, code, text, _ = link.call(method, [request])
                link.close()
            except (OSError, ValueError, IndexError) as e:
                last = e
                time.sleep(0.05)
                continue
            check(code not in DENIED, "%s at %s: %s: %s" % (method, node.name, DENIED.get(code), text))
            if code == 0:
                return answers[0]
            last = text
            time.sleep(0.05)
        raise Fail("%s: no node answers: %s" % (method, last))

    def stop(self):
        self.over.set()
        self.join(60 * lib.SLOW)
        check(self.problem is None, lambda: "the agent: " + self.problem)
        check(self.calls > 10 and self.renewals > 0, "the agent has made %d calls and %d renewals" % (self.calls, self.renewals))


class Updated(Cluster):
    """Its nodes begin with the server of the last release."""

    def __init__(self, w, **more):
        self.old = peer_tool(LAST)
        super().__init__(w, **more)

    def prepared(self, node):
        node.argv[0] = self.old
        return node

    def runs(self, node, binary, load):
        """A planned stop, and the start with another server."""
        load.targets = [n for n in self.nodes if n is not node]
        same("%s ends" % node.name, node.stop(), 0)
        load.goes_on(5)
        node.argv[0] = binary
        node.start()
        self.settle()
        load.targets = list(self.nodes)
        load.goes_on()

    def orders(self, load):
        """Each version leads for a while, and each version's commands work at a node of each."""
        for binary in (self.old, SERVER):
            leader = next(n for n in self.nodes if n.argv[0] == binary)
            if self.leader() is not leader:
                self.nodes[0].cli("cluster", "transfer", leader.name, binary=binary)
            load.goes_on()
            for node in {n.argv[0]: n for n in self.nodes}.values():
                status = json.loads(node.cli("cluster", "status", "-output", "json", binary=binary))
                same("members at %s" % node.name, [m["state"] for m in status["members"]], ["up"] * 3)
                token = node.cli("token", "generate", binary=binary).split(": ")[1].split()[0]
                agent = self.world.attest(random.choice(self.nodes), "banned", token)[1]
                node.cli("agent", "ban", "-spiffeID", agent, binary=binary)
                for other in self.nodes:
                    has("a ban at %s" % other.name, other.cli("agent", "show", "-spiffeID", agent, binary=binary), "Banned            : true")
                snapshot = "%s/%s.snap" % (self.world.dir, node.name)
                node.cli("snapshot", "save", snapshot, binary=binary)
                for reader in (self.old, SERVER):
                    tool(reader, "snapshot", "inspect", snapshot)
                os.unlink(snapshot)


def digests_at_one_index(nodes):
    """Each node's state digest, or None unless all nodes have applied the same index."""
    found = {node.name: digest(node) for node in nodes}
    if len({index for index, _ in found.values()}) > 1:
        return None
    return {name: value.hex() for name, (_, value) in found.items()}


def check_digests(nodes):
    digests = until("all members have applied the same index", lambda: digests_at_one_index(nodes), 30)
    check(len(set(digests.values())) == 1, lambda: "the states differ: %s" % digests)
