# SPDX-License-Identifier: Apache-2.0
"""A year of a cluster, in minutes: all that its operators do to it, one after the other, with writers and agents at it."""
from cluster import *
from fleet import Balancer, Guard
from lib import *
from released import *


class Year:
    """It begins as one server of the last release."""

    def __init__(self, w):
        self.w = w
        self.c = Updated(w, n=1, server='  agent_ttl = "30s" default_x509_svid_ttl = "30s"')
        self.balancer = Balancer(self.c.nodes)
        first = self.c.nodes[0]
        self.agent = w.agent(self.balancer).start(first.cli("token", "generate", "-spiffeID", "spiffe://example.org/fleet").split(": ")[1].split()[0])
        create_entry(first, "app", "spiffe://example.org/fleet", OWN_UID)
        self.guard = Guard(self.agent)
        self.guard.all_have(1)
        self.load = long_load(self.c.nodes)
        self.began, self.notes = time.monotonic(), []

    def month(self, what):
        """Up to here nothing was lost, late or denied."""
        self.load.goes_on()
        self.guard.check()
        self.notes.append("%s after %.0f s" % (what, time.monotonic() - self.began))

    def serving(self, nodes):
        self.load.targets, self.balancer.servers = list(nodes), list(nodes)

    def grow(self, n):
        while len(self.c.nodes) < n:
            self.c.join()
            until("all vote", lambda: self.c.nodes[0].status()["voters"] == len(self.c.nodes), 30)
        self.serving(self.c.nodes)

    def leaves(self, node):
        self.serving([n for n in self.c.nodes if n is not node])
        node.cli("cluster", "leave")
        node.exit_code(30)
        self.c.nodes.remove(node)

    def update(self):
        for node in list(self.c.nodes):
            self.c.runs(node, SERVER, self.load)
        self.c.old = SERVER

    def replace_all(self):
        """Each host makes room for a new one."""
        for node in list(self.c.nodes):
            self.grow(len(self.c.nodes) + 1)
            self.leaves(node)
            self.load.goes_on()

    def new_keys(self):
        """Of members to each other, then of the authorities that sign."""
        for node in self.c.nodes:
            node.cli("cluster", "rotate-key")
        old = {}
        for node in self.c.nodes:
            for kind in "x509", "jwt":
                def authority(verb, *words):
                    answer = node.cli("localauthority", kind, verb, *words, "-output", "json")
                    return next(iter(json.loads(answer).values()))["authority_id"]
                old[node, kind] = authority("show")
                authority("activate", "-authorityID", authority("prepare"))
        self.guard.renewed(2, 90)
        for (node, kind), id in old.items():
            node.cli("localauthority", kind, "taint", "-authorityID", id)
            node.cli("localauthority", kind, "revoke", "-authorityID", id)

    def writes_end(self):
        want = self.load.stop()
        same_entries(self.c.settle(), want)
        return want

    def restore(self):
        """What was done by mistake after a snapshot is taken back."""
        want, path = self.writes_end(), self.w.dir + "/year.snap"
        self.c.nodes[0].cli("snapshot", "save", path)
        self.c.nodes[0].call("Entry.BatchDeleteEntry", {"ids": [id for id, _ in want.values()][::2]})
        self.c.nodes[1].cli("snapshot", "restore", path, "-yes")
        same_entries(self.c.settle(), want)
        self.writes_begin()

    def recover(self):
        """All but one are lost for good."""
        want, left = self.writes_end(), self.c.nodes[-1]
        for node in self.c.nodes:
            node.kill()
        tool(SERVER, "cluster", "recover", "-dataDir", left.data, "-yes")
        left.start()
        self.c.nodes[:] = [left]
        self.serving([left])
        same_entries([left], want)
        self.writes_begin()
        self.grow(3)

    def writes_begin(self):
        """Names of writers' entries begin anew."""
        first = self.c.nodes[0]
        first.call("Entry.BatchDeleteEntry", {"ids": [found[0][0] for path, found in entries(first).items() if path.startswith("/w/")]})
        self.load = long_load(self.c.nodes)


@test("year", limit=400, agent=True, needs="root " + LAST)
def year(w):
    """From one server of the last release to five nodes of this one, all replaced, all keys new, back to three, a restore, a recovery: no write is lost, no agent denied."""
    y = Year(w)
    for what, step in (("grown to 3", lambda: y.grow(3)), ("updated", y.update), ("grown to 5", lambda: y.grow(5)), ("keys rotated", y.new_keys),
                       ("every node replaced", y.replace_all), ("shrunk to 3", lambda: [y.leaves(n) for n in y.c.nodes[:2]]), ("restored", y.restore), ("recovered", y.recover)):
        step()
        y.month(what)
    y.writes_end()
    w.note = "; ".join(y.notes + [y.guard.stop()])
