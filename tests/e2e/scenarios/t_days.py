# SPDX-License-Identifier: Apache-2.0
"""Bad days of a cluster with stock agents at it, one behind a TCP balancer and one by a DNS name with an address for each node: nothing that was
acknowledged is missing on any node, no agent is denied, no SVID expires, and a write that fails says that it may be tried again.
"""
import os, random, time

from cluster import *
from fleet import *
from lib import *
from problems import CODES, problems

HOSTS = ["127.0.0.%d" % n for n in range(1, 6)]
NAME = "cluster.test"


class Days:
    """Three nodes, two agents, writers. ttl: of every SVID, in seconds; entries: what each agent's workload gets."""

    def __init__(self, w, ttl=30, entries=40, rate=50, drain="1s", spread="60s", patience=150):
        check(os.getuid() == 0, "the agent's own /etc/hosts needs root")
        self.w, self.ttl, self.cuts = w, ttl, Cuts()
        self.cluster = Cluster(w, hosts=HOSTS, port=free_port(), gate=self.cuts.gate, drain=drain, spread=spread, server="""
  agent_ttl = "%ds" default_x509_svid_ttl = "%ds" default_jwt_svid_ttl = "%ds" admin_ids = [ %s ]""" % (
            ttl, ttl, ttl, ", ".join('"spiffe://example.org/writer/%d"' % n for n in range(8))))
        self.nodes = self.cluster.nodes
        self.make_entries(entries)
        self.balancer = Balancer(self.nodes)
        self.names = w.write("hosts", "")
        self.addresses(self.nodes)
        self.guard = Guard(*(a.start(self.token()) for a in (
            w.agent(self.balancer, "balanced"), w.agent(self.nodes[0], "named", address=NAME, hosts=self.names))))
        self.guard.all_have(entries)
        self.load = Load(self.nodes, 8, 8 / rate, [self.writer(n) for n in range(8)], patience, [("grpc-timeout", "15S")], self.writer)
        self.load.goes_on()
        self.notes, self.slowest_jwt = [], 0

    def make_entries(self, count):
        """Both agents are the node of all of them (token generate -spiffeID)."""
        made = self.nodes[0].call("Entry.BatchCreateEntry", {"entries": [{
            "spiffe_id": {"trust_domain": TD, "path": "/app/%d" % n}, "parent_id": {"trust_domain": TD, "path": "/fleet"},
            "selectors": [{"type": "unix", "value": "uid:%d" % os.getuid()}]} for n in range(count)]})
        check(all(r["status"].get("code", 0) == 0 for r in made["results"]), str(made)[:1000])
        self.cluster.settle()

    def writer(self, n):
        """An admin -> (certificate file, key file)"""
        return self.w.mint(self.nodes[-1], "writer%d-%d" % (n, time.monotonic_ns()), "spiffe://example.org/writer/%d" % n, 86400)

    def token(self):
        return random.choice(self.nodes).cli("token", "generate", "-spiffeID", "spiffe://example.org/fleet").split(": ")[1].split()[0]

    def addresses(self, nodes):
        with open(self.names, "r+") as f:  # in place: it is mounted
            f.truncate()
            f.write("127.0.0.1 localhost\n" + "".join("%s %s\n" % (n.host, NAME) for n in nodes))

    def note(self, text, *args):
        self.notes.append(text % args)

    def fetches(self):
        """A new JWT-SVID from each agent. A node that is cut off whole has UNAVAILABLE for an agent that renewed elsewhere: the next try may be at another."""
        for a in self.guard.agents:
            began = time.monotonic()
            until("a JWT-SVID from " + a.agent.name, lambda: a.agent.api("fetch", "jwt", "-timeout", "20s", "-audience", "a%d" % time.monotonic_ns(),
                                                                         "-spiffeID", "spiffe://example.org/app/0")[0] == 0, 30)
            self.slowest_jwt = max(self.slowest_jwt, time.monotonic() - began)

    # --- the days ---
    def kills(self, times, period, down=5):
        """kill -9 of the leader, over and over."""
        stalls = []
        for _ in range(times):
            began, victim = time.monotonic(), self.cluster.leader()
            self.load.targets = [n for n in self.nodes if n is not victim]
            victim.kill()
            stalls.append(self.load.goes_on(1))
            time.sleep(max(0, began + down - time.monotonic()))  # input: the length of the outage
            victim.start()
            self.load.targets = list(self.nodes)
            self.guard.check()
            time.sleep(max(0, began + period - time.monotonic()))  # input: the pace of the kills
        self.fetches()
        self.note("%d kills, stalled at most %.2f s", times, max(stalls))

    def cut(self, renewals, kinds=("peer", "api")):
        """The node at which the balanced agent is hears none of the others, and agents still reach it."""
        victim = self.balancer.last
        mark = victim.mark()
        self.cuts.off(victim, kinds)
        # With the whole machine cut off it goes on alone; where members reach its neighbours' ports, so do agents (V3).
        victim.wait_log("state=alone" if "api" in kinds else "state=out", 30, mark)
        self.load.goes_on(10, 30)
        self.fetches()
        self.guard.renewed(renewals, renewals * self.ttl * 1.2)
        self.fetches()
        self.guard.check()
        alone = victim.log(mark).count('msg="Renewing agent SVID"')
        mark = victim.mark()
        self.cuts.heal()
        victim.wait_log("state=led", 30, mark)
        self.load.goes_on(20, 30)
        self.guard.renewed(1, self.ttl * 1.2)
        self.guard.check()
        self.note("%s cut off from the others%s: %d renewals there", victim.name, "" if "api" in kinds else ", not from their APIs", alone)

    def quorum_lost(self, renewals):
        """One of three is left."""
        left = random.choice(self.nodes)
        dead = [n for n in self.nodes if n is not left]
        self.load.targets = [left]
        for n in dead:
            n.kill()
        left.wait_log("state=alone", 30, left.mark())
        before = self.load.acknowledged
        self.fetches()
        self.guard.renewed(renewals, renewals * self.ttl * 1.2)
        self.fetches()
        self.guard.check()
        same("writes acknowledged without a quorum", self.load.acknowledged, before)
        for n in dead:
            n.start()
        self.load.targets = list(self.nodes)
        self.load.goes_on(20, 30)
        self.guard.renewed(1, self.ttl * 1.2)
        self.guard.check()
        self.note("%s alone for %d renewals", left.name, renewals)

    def join_and_leave(self):
        """A fourth node joins, and the leader leaves for good."""
        began = time.monotonic()
        new = self.cluster.join()
        took = time.monotonic() - began
        until("it votes", lambda: self.nodes[0].member(new.name)["voter"], 30)
        self.balancer.servers.append(new)
        self.addresses(self.nodes)
        self.load.targets = list(self.nodes)
        self.load.goes_on()
        gone = self.cluster.leader()
        self.load.targets = [n for n in self.nodes if n is not gone]
        gone.cli("cluster", "leave")
        gone.exit_code(30)
        self.nodes.remove(gone)
        self.balancer.servers.remove(gone)
        self.addresses(self.nodes)
        self.load.goes_on()
        self.guard.renewed(1, self.ttl * 1.2)
        self.fetches()
        self.guard.check()
        self.note("%s served after %.1f s, %s left", new.name, took, gone.name)

    def roll(self):
        """Each node is stopped and started, one after the other."""
        for n in list(self.nodes):
            self.load.targets = [o for o in self.nodes if o is not n]
            same("exit status", n.stop(30), 0)
            self.load.goes_on()
            n.start()
            self.cluster.settle()
            self.load.targets = list(self.nodes)
            self.load.goes_on()
            self.guard.check()
        self.fetches()
        self.note("restarted one by one")

    def finish(self):
        """Each node holds what was acknowledged, and no agent has seen anything bad."""
        want = self.load.stop()
        told = self.guard.stop()
        nodes = self.cluster.settle()
        same_entries(nodes, want)
        for n in nodes[1:]:
            check(entries(n) == entries(nodes[0]), "%s and %s do not hold the same entries" % (n.name, nodes[0].name))
        for n in nodes:
            same("problems of jobs", [p for p in problems(n) if p["code"] in CODES], [])
            same("earlier problems", re.findall("A background job has a problem.*", n.log()), [])
        self.note("%d writes acknowledged, slowest %.2f s, tried again %d; slowest JWT-SVID %.2f s; %s",
                  self.load.acknowledged, self.load.slowest, sum(self.load.failures.values()), self.slowest_jwt, told)
        self.w.note = "; ".join(self.notes)


@test("days-kills", limit=180, agent=True, needs="root")
def kills(w):
    """The leader is killed, twice, and comes back."""
    days = Days(w, ttl=60 if SANITIZED else 30)  # on a busy machine, a sanitized server needs seconds for one batch
    days.kills(2, 6, down=3)
    days.guard.renewed(1, 60)
    days.finish()


@test("days-members", limit=240, agent=True, needs="root", soak=True)
def members(w):
    """A fourth node joins, the leader leaves; then all are restarted one by one."""
    days = Days(w)
    days.join_and_leave()
    days.roll()
    days.finish()


@test("days-cut", limit=300, agent=True, needs="root", soak=True)
def cut(w):
    """A node is cut off from the others, not from the agents: in whole, then but for the others' APIs."""
    days = Days(w, ttl=ALONE_TTL, rate=20)
    days.cut(1)
    days.cut(1, ("peer",))
    days.finish()


@test("days-no-quorum", limit=240, agent=True, needs="root", soak=True)
def no_quorum(w):
    """Two of three nodes are dead for longer than an agent's SVID lives."""
    days = Days(w, ttl=ALONE_TTL, rate=20)
    days.quorum_lost(2)
    days.finish()
