# SPDX-License-Identifier: Apache-2.0
"""The selector index hides no entry, although released versions change the entries without maintaining it."""
import contextlib
import glob
import shutil
import sqlite3

from cluster import Cluster
from crowd import create
from lib import SERVER, answer, peer_tool, same, test, tool, until
from released import for_each_release
from t_copy import SOON, TAKEN
from t_released import check_digests

BLOCK = 256


def switch(server, binary):
    server.kill()
    server.argv[0] = binary
    return server.start()


def mark(server, entry_id, value=None):
    """Gives the entry a selector that no other entry has."""
    entry = {"id": entry_id, "selectors": [{"type": "t", "value": value or entry_id}]}
    server.call("Entry.BatchUpdateEntry", {"entries": [entry], "input_mask": {"selectors": True}})


def check_found(server, ids):
    for entry_id in ids:
        match = {"selectors": [{"type": "t", "value": entry_id}]}
        found = server.call("Entry.ListEntries", {"filter": {"by_selectors": match}}).get("entries", [])
        same("the entries with the selector", [entry["id"] for entry in found], [entry_id])


def check_indexed(server, blocks, ids):
    def is_indexed():
        with contextlib.suppress(sqlite3.OperationalError, ValueError):
            (path,) = glob.glob(server.data + "/state*.db")
            with contextlib.closing(sqlite3.connect("file:%s?mode=ro" % path, uri=True)) as db:
                return db.execute("SELECT count(*) FROM selector_block").fetchone()[0] >= blocks
    check_found(server, ids)
    until("the index is complete", is_indexed, 20)
    check_found(server, ids)


def create_blocks(server, n):
    with contextlib.closing(server.link()) as link:
        return [entry_id for _ in range(2 * n) for entry_id in create(link, n=BLOCK // 2)]


@for_each_release(test, "selector-index-rollback")
def rollback(w, release):
    old = peer_tool(release)
    s = w.server(binary=old).start()
    ids = create_blocks(s, 12)[100::BLOCK]
    mark(s, ids[0])
    with open(s.conf) as f:
        conf = f.read()
    for i in 1, 2:
        w.write(s.conf, conf + 'history { keep = "0" }')  # the history would prevent a rollback to 0.1.0 and 0.2.0
        check_indexed(switch(s, SERVER), 11 + i, ids[:i])
        w.write(s.conf, conf)
        mark(switch(s, old), ids[i])
        create_blocks(s, 1)


@test("selector-index-restore", slow=True)
def restore(w):
    s, path = w.server().start(), w.dir + "/state.snap"
    ids = create_blocks(s, 2)[100::BLOCK]
    mark(s, ids[0])
    s.cli("snapshot", "save", path)
    mark(s, ids[0], "other")
    s.cli("snapshot", "restore", path, "-yes")
    check_indexed(s, 2, ids[:1])
    s.stop()
    tool(SERVER, "export", "spire", "-config", s.conf)
    tool("sh", "-c", 'rm -r "$0"/node "$0"/raft "$0"/state.*', s.data)
    tool(SERVER, "import", "spire", "-config", s.conf)
    check_indexed(s.start(), 2, ids[:1])
    s.stop()
    shutil.rmtree(s.data)
    tool(SERVER, "snapshot", "restore", path, "-dataDir", s.data)
    check_indexed(s.start(), 2, ids[:1])


@test("selector-index-mixed-cluster", limit=240, needs="0.3.0")
def mixed_cluster(w):
    """The index travels in Raft snapshots to old nodes and back. Both versions prune a full history alike."""
    def send_snapshot(to):
        to.kill()
        since, leader = to.mark(), c.leader(30)
        with contextlib.closing(leader.link()) as link:
            for i in range(150):
                made = create(link, n=3 if i % 13 == 0 else 1)
                if i % 5 == 0:
                    change = [("trefoil-change", "c%d" % (i // 20))]
                    answer(link.call("Entry.BatchDeleteEntry", [{"ids": made}], change))
        to.start()
        until("a Raft snapshot", lambda: TAKEN in to.log(since), 60)
        c.settle()
    old = peer_tool("0.3.0")
    c = Cluster(w, binary=old, env=SOON, steady=True, top="history { max_records = 300 }")
    ids = create_blocks(c.leader(), 3)[100::BLOCK]
    first, second, third = c.nodes
    for node in first, second:
        check_indexed(switch(node, SERVER), 3, [])
    send_snapshot(third)
    check_indexed(third, 3, [])
    switch(second, old)
    mark(c.leader(30), ids[1])
    send_snapshot(first)
    check_indexed(first, 3, ids[1:2])
    with contextlib.closing(first.link()) as link:
        for _ in range(400):
            create(link)
    c.settle()
    check_digests(c.nodes)
    check_indexed(switch(third, SERVER), 3, ids[1:2])
