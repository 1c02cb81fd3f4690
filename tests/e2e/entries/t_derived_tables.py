# SPDX-License-Identifier: Apache-2.0
"""The derived tables follow upgrades, rollbacks, restores and imports."""
import shutil

from lib import SERVER, TD, answer, peer_tool, same, test, tool
from released import LAST


def put(server, name, parent):
    server.cli("entry", "create", "-entryID", name, "-spiffeID", "spiffe://%s/%s" % (TD, name), "-parentID", parent,
               "-selector", "unix:uid:1", "-hint", name)


class Graph:
    """An agent with the entries `own` and `first`, and one entry below each of `first` and `second`."""

    def __init__(self, w, server):
        self.server = server
        self.svid, self.agent = w.attest(server, "agent")
        for name in "own", "first":
            put(server, name, self.agent)
        for name in "first", "second":
            put(server, "below-" + name, "spiffe://%s/%s" % (TD, name))

    def swap(self, old, new):
        self.server.cli("entry", "delete", "-entryID", old)
        put(self.server, new, self.agent)

    def check(self, name):
        found = answer(self.server.link(self.svid).call("Entry.GetAuthorizedEntries", [{}]))["entries"]
        same("the agent's entries", {entry["id"] for entry in found}, {"below-" + name, name, "own"})
        for hint in "first", "second":
            request = {"filter": {"by_hint": {"value": hint}}}
            found = self.server.call("Entry.ListEntries", request).get("entries", [])
            same("the entries with the hint " + hint, [entry["id"] for entry in found], [name] * (hint == name))
        match = {"selectors": [{"type": "spiffe_id", "value": self.agent}], "match": "MATCH_SUPERSET"}
        same("the agents with the selector",
             self.server.call("Agent.CountAgents", {"filter": {"by_selector_match": match}}).get("count"), 1)


WITH_SELECTOR = "experimental { agent_spiffe_id_as_selector = true }"


@test("derived-tables-rollback-" + LAST, needs=LAST)
def rollback(w):
    """The older version neither builds nor maintains the tables."""
    def switch(binary):
        s.kill()
        s.argv[0] = binary
        s.start()

    s = w.server(binary=peer_tool(LAST), server=WITH_SELECTOR).start()
    graph = Graph(w, s)
    switch(SERVER)
    graph.check("first")
    switch(peer_tool(LAST))
    graph.swap("first", "second")
    switch(SERVER)
    graph.check("second")


@test("derived-tables-restore", slow=True)
def restore(w):
    s, path = w.server(server=WITH_SELECTOR).start(), w.dir + "/state.snap"
    graph = Graph(w, s)
    s.cli("snapshot", "save", path)
    graph.swap("first", "second")
    graph.check("second")
    s.cli("snapshot", "restore", path, "-yes")
    graph.check("first")
    graph.swap("first", "second")
    s.stop()
    tool(SERVER, "export", "spire", "-config", s.conf)
    tool("sh", "-c", 'rm -r "$0"/node "$0"/raft "$0"/state.*', s.data)
    tool(SERVER, "import", "spire", "-config", s.conf)
    s.start()
    graph.check("second")
    s.stop()
    shutil.rmtree(s.data)
    tool(SERVER, "snapshot", "restore", path, "-dataDir", s.data)
    s.start()
    graph.check("first")
