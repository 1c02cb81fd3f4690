# SPDX-License-Identifier: Apache-2.0
"""Members may be one release apart. A cluster of an older release is stopped, and upgraded as a whole."""
import json
import runpy

from lib import SERVER, Process, has, peer_tool, run, same, test, until
from released import HOME, LAST, RELEASES, check_digests, unpack

TD = "prod.example.org"  # of the archives
BOTH_WAYS = "upgrade every member to 0.6.0 before any to", "or stop all older members and upgrade them"


class StoredCluster:
    """The three stopped members of a release's archive."""

    def __init__(self, w, release):
        unpack(w, RELEASES[release])
        node_class = runpy.run_path(HOME + "/data")["Node"]
        self.world, self.nodes = w, [node_class(SERVER, f"{w.dir}/{name}", name, True) for name in ("n1", "n2", "n3")]
        for node in self.nodes:
            node.configure(self.nodes)
            node.data = node.dir + "/data"

    def start(self, node, binary=SERVER):
        process = Process(self.world, node.name, [binary, "run", "-config", node.dir + "/server.conf"])
        process.spawn()
        return process

    def states(self, node):
        status, out, _ = run([SERVER, "cluster", "status", "-output", "json", "-socketPath", node.sock])
        return [member["state"] for member in json.loads(out).get("members", [])] if out else status


def create(node, path):
    return run([SERVER, "entry", "create", "-parentID", f"spiffe://{TD}/host/h0", "-spiffeID", f"spiffe://{TD}/{path}",
                "-selector", "unix:uid:1", "-socketPath", node.sock])[0] == 0


def check_usable(node):
    """Each of these writes needs something that 0.3.0 lacks, or that it applies differently."""
    until("the cluster accepts a write", lambda: create(node, "new"), 60)
    node.cli("settings", "set", "server.admin_ids=spiffe://%s/admin" % TD)
    agents = json.loads(node.cli("agent", "list", "-output", "json"))["agents"]
    node.cli("agent", "evict", "-spiffeID", "spiffe://{trust_domain}{path}".format(**agents[0]["id"]))
    has("the history", node.cli("history"), "/new")


def check_whole(cluster):
    for node in cluster.nodes:
        until("all members are up at " + node.name, lambda: cluster.states(node) == ["up"] * 3, 60)
        has("the entries at " + node.name, node.cli("entry", "show"), f"{TD}/new", f"{TD}/ns/shop/sa/s59")
    check_digests(cluster.nodes)


@test("upgrade-full-stop", slow=True)
def full_stop(w):
    """Two members of a 0.3.0 cluster work without the third, which follows later."""
    cluster = StoredCluster(w, "0.3.0")
    n1, n2, n3 = cluster.nodes
    cluster.start(n1)
    cluster.start(n2)
    check_usable(n1)
    cluster.start(n3)
    check_whole(cluster)


@test("upgrade-refuses-beside-old-member", needs=LAST)
def beside_old_member(w):
    """A leader of the last release would pass new commands on to the member that still has 0.3.0."""
    cluster = StoredCluster(w, "0.3.0")
    n1, n2, n3 = cluster.nodes
    new = cluster.start(n1)
    older = cluster.start(n2, peer_tool(LAST))
    for process in new, older:
        until("the refusal in the log of " + process.name, lambda: "is too old for 'n1'" in process.log(), 30)
        has("the log of " + process.name, process.log(), "last ran version 0.3.0", *BOTH_WAYS)
    same("n2 stops", older.stop(), 0)
    cluster.start(n2)
    check_usable(n1)

    older = cluster.start(n3, peer_tool(LAST))
    until("n3 is refused", lambda: "is too old for" in older.log(), 30)
    has("the log of n3", older.log(), "member 'n3' last ran version 0.3.0", *BOTH_WAYS)
    same("n3 stops", older.stop(), 0)
    cluster.start(n3)
    check_whole(cluster)
