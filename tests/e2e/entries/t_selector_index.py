# SPDX-License-Identifier: Apache-2.0
"""The selector index hides no entry, also after a restore, an upgrade or a downgrade."""
import contextlib
import glob
import shutil
import sqlite3

from crowd import create
from lib import SERVER, peer_tool, same, test, tool, until
from released import LAST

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


@test("selector-index-rollback-" + LAST, needs=LAST)
def rollback(w):
    """Each version finds the entries through the index that the other has written."""
    old = peer_tool(LAST)
    s = w.server(binary=old).start()
    ids = create_blocks(s, 3)[100::BLOCK]
    for i, binary in enumerate((SERVER, old, SERVER)):
        mark(s, ids[i])
        create_blocks(s, 1)
        check_indexed(switch(s, binary), 4 + i, ids[:i + 1])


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
