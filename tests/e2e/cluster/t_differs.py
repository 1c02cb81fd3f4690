# SPDX-License-Identifier: Apache-2.0
"""States that differ (availability.md V15): a row of one node's file is changed behind its back, and the next write of it shows."""
import contextlib, glob, sqlite3

from cluster import *
from lib import *
from raft_state import refilled, state_file

SPLIT = "Member states have diverged and no majority agrees"


def spoil(n, id):
    db = sqlite3.connect(state_file(n))
    same("rows changed", db.execute("UPDATE entry SET expires_at = expires_at + 1 WHERE id = ?", (id,)).rowcount, 1)
    db.commit()
    db.close()


def make(n, path):
    made = answer(n.link().call("Entry.BatchCreateEntry", [{"entries": [{
        "spiffe_id": {"trust_domain": TD, "path": path}, "parent_id": {"trust_domain": TD, "path": "/node"}, "selectors": [{"type": "a", "value": path}]}]}]))
    check(made["results"][0]["status"].get("code", 0) == 0, str(made))
    return made["results"][0]["entry"]["id"]


def drop(n, id):
    gone = answer(n.link().call("Entry.BatchDeleteEntry", [{"ids": [id]}]))["results"][0]["status"]
    check(gone.get("code", 0) == 0, str(gone))


def agree(c):
    """All nodes take a write and compare their states. None exits, and all hold the same entries."""
    nodes = c.settle()
    for n in nodes:
        make(n, "/agree/%d" % time.monotonic_ns())
    c.settle()
    c.exchange_reports()
    held = [entries(n) for n in c.settle()]
    check(all(h == held[0] for h in held), "the nodes hold different entries")
    check(all(n.alive() for n in nodes), "a node has ended")


@test("v15-minority", limit=180, slow=True)
def minority(w):
    """One of three has another state: it finds that out, hands leadership on, stops, and is refilled by its next start. Also one that follows."""
    c = Cluster(w, steady=True, metrics=True)
    for round, leads in ((1, True), (2, False)):
        ids = [make(c.nodes[i % 3], "/r%d/%d" % (round, i)) for i in range(20)]
        c.settle()
        leader = c.leader()
        bad = leader if leads else next(n for n in c.nodes if n is not leader)
        bad.stop()
        spoil(bad, ids[7])
        bad.start()
        c.settle()
        if leads:
            c.nodes[0].cli("cluster", "transfer", bad.name)
            until("it leads", lambda: c.leader() is bad, 20)
        other = next(n for n in c.nodes if n is not bad)
        drop(other, ids[3])
        c.settle()
        c.exchange_reports()  # nodes compare their states with each report
        check(bad.alive(), "a write of another row shows nothing")
        drop(other, ids[7])
        bad.exit_code(20)
        c.leader().cli("cluster", "transfer")  # the copy is then of a term that the node has not seen
        make(other, "/meanwhile/%d" % round)
        refilled(bad)
        bad.stop()
        bad.start()  # a start deletes obsolete state files
        kept = glob.glob(bad.data + "/diverged-*.db")
        same("kept state files", len(kept), 1)
        with contextlib.closing(sqlite3.connect(kept[0])) as db:
            same("its integrity", db.execute("PRAGMA integrity_check").fetchall(), [("ok",)])
            same("its entries", {id for id, in db.execute("SELECT id FROM entry")} & set(ids),
                 set(ids) - {ids[3], ids[7]})
        agree(c)
        check(ids[7] not in [v[0][0] for v in entries(bad).values()], "the entry is gone")
    for n in c.nodes:
        check(n.log().count("exiting to fetch a Raft snapshot at the next start") <= 2 and SPLIT not in n.log(),
              n.log()[-2000:])


@test("v15-split", limit=180, slow=True)
def split(w):
    """Of two none can know who is right: nothing can be changed, both go on, and say so. A third one decides: the other one is refilled."""
    c = Cluster(w, 2, steady=True, metrics=True)

    def alarms():
        return [value for n in c.nodes[:2] for value in n.gauges("trefoil_cluster_state_differs")]
    same("the alarm", alarms(), [0, 0])
    ids = [make(c.nodes[0], "/%d" % i) for i in range(5)]
    c.settle()
    bad = c.follower()
    bad.stop()
    spoil(bad, ids[2])
    bad.start()
    c.settle()
    good = c.leader()
    if good is bad:
        good = next(n for n in c.nodes if n is not bad)
        bad.cli("cluster", "transfer", good.name)
        until("it leads", lambda: c.leader() is good, 20)
    drop(good, ids[2])
    for n in c.nodes:
        n.wait_log(SPLIT, 20)
        status, _, err = n.cli("entry", "create", "-parentID", "spiffe://example.org/node", "-spiffeID", "spiffe://example.org/x", "-selector", "a:b", code=None)
        same("a change on %s" % n.name, status, 1)
        has("its words", err, "differ at revision", "writes are blocked until")
        has("the status of " + n.name, n.cli("cluster", "status"), "Warning: the states of ", "no majority agrees")
        check("differ at revision" in n.status()["differs"], "in JSON")
        same("reads go on", n.cli("entry", "count"), "4 registration entries\n")
    same("the alarm", alarms(), [1, 1])
    c.nodes += [Node(w, "n3", **c.more)]
    c.nodes[2].spawn("-join", good.token())
    refilled(bad)
    until("the third one serves", c.nodes[2].listens, 60)
    agree(c)
    same("the alarm", alarms(), [0, 0])
    check("differs" not in good.status() and "Warning: the states" not in good.cli("cluster", "status"), "all is well")
