# SPDX-License-Identifier: Apache-2.0
"""`console` and `doctor` while a disk hangs, in a partition, and without quorum."""
from cluster import Cluster
from console import Console
from fleet import Cuts
from lib import create_entry, has, same, test, until
from logins import Laptop
from node_health import Disks
from renewals import cluster_of_three
from support_bundles import doctor, unpack

HOST, WEB = "spiffe://example.org/host", "spiffe://example.org/web"


def answering(console, cluster):
    """The node that the console reads, once the console knows all three voters."""
    name = console.data("status", lambda status: status["health"] == "healthy" and status["voters"] == 3)["node"]
    return next(node for node in cluster.nodes if node.name == name)


@test("console-hung-disk", limit=240, slow=True)
def hung_disk(w):
    """The console leaves a node whose disk hangs, and the bundle has that node's log."""
    disks = Disks(w)
    cluster = Cluster(w, env=disks.env)
    console = Console(w, env=Laptop(w).login(cluster.leader()).env)
    hung = answering(console, cluster)
    other = next(node for node in cluster.nodes if node is not hung)
    disks.order(hung, "h")
    create_entry(other, "web", HOST, "unix:uid:1")
    console.data("status", lambda status: status["node"] != hung.name and status["health"] == "degraded")
    console.data("entries", lambda page: page["total"] == 1)

    for asked in hung, other:
        until("doctor names the disk", lambda: any(
            f["members"] == [hung.name] and "disk" in f["text"] for f in doctor(asked)["health"]["findings"]), 20)
        files = unpack(w, asked)
        for node in cluster.nodes:
            has("the log", files["members/%s/log.txt" % node.name], "Starting Server APIs")
    disks.order(hung, "0")


@test("console-partition", limit=240, slow=True)
def partition(w):
    """A node that is cut off still answers, but the console finds the majority."""
    cuts, admin = Cuts(), 'admin_ids = ["spiffe://example.org/admin"]'
    cluster = cluster_of_three(w, gate=cuts.gate, server=admin, cluster=admin)
    cluster.settle()[0].cli("x509", "mint", "-spiffeID", "spiffe://example.org/admin", "-write", w.dir)
    isolated = cluster.nodes[0]  # The console begins with the first address.
    cuts.off(isolated)
    isolated.wait_log("Node is leaderless", 30)
    console = Console(w, "-svid", w.dir, "-server", ",".join("127.0.0.1:%d" % node.port for node in cluster.nodes))
    console.data("status", lambda status: status["node"] != isolated.name and status["quorum"])


@test("console-no-quorum", limit=240, slow=True)
def no_quorum(w):
    """The console stays with the only node that answers, and all views work."""
    cluster = Cluster(w)
    laptop = Laptop(w).login(cluster.leader())
    create_entry(cluster.leader(), "web", HOST, "unix:uid:1")
    cluster.settle()
    console = Console(w, env=laptop.env)
    survivor = answering(console, cluster)
    survivor.await_own_authorities()
    frozen = [node for node in cluster.nodes if node is not survivor]
    for node in frozen:
        node.freeze()
    console.data("status", lambda status: status["health"] == "no quorum")
    survivor.wait_log("Node is leaderless", 30)
    for _ in range(8):  # Meanwhile the console tries the frozen nodes.
        same("explain", console.get("explain", id=WEB).get("error"), None)
        console.await_refresh("status")
    same("entries", console.data("entries")["total"], 1)
    same("agents", console.data("agents")["total"], 0)
    console.data("authorities", lambda data: len(data["unanswered"]) == 2)

    files = unpack(w, laptop)
    same("the bundle's members", {path.split("/")[1] for path in files if "/" in path}, {survivor.name})
    has("the findings", files["doctor.txt"], "no quorum")
    has("the bundle's README", files["README.txt"], *["- %s: " % node.name for node in frozen])
