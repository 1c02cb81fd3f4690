# SPDX-License-Identifier: Apache-2.0
"""A client of Cluster.HistoryChanges and Cluster.HistoryRecords, and writes for it to see."""
import contextlib
import sqlite3

import wire
from lib import TD, answer, same

SCHEMA = {
    "h.Filter": "1 since_ms int64; 2 until_ms int64; 3 caller string; 4 change uint64; 5 name string; "
                "6 spiffe_id string; 7 path string; 8 only_deletions bool",
    "h.Status": "1 recording bool; 2 reason string; 3 keep_s int64; 4 max_records uint64; 5 size uint64; "
                "6 complete_from_ms int64; 7 complete_from_record uint64; 8 last_record uint64; 9 now_ms int64",
    "h.Count": "1 kind h.Kind; 2 action h.Action; 3 count uint64",
    "h.Change": "1 number uint64; 2 time_ms int64; 3 by string; 4 note string; 5 incomplete bool; 6 counts []h.Count; "
                "7 first_record uint64; 8 last_record uint64; 9 name string",
    "h.Value": "1 entry Entry; 2 relationship FederationRelationship; 3 bundle Bundle",
    "h.Record": "1 number uint64; 2 change uint64; 3 time_ms int64; 4 kind h.Kind; 5 action h.Action; 6 name string; "
                "7 before h.Value; 8 after h.Value; 9 after_digest bytes",
    "h.ChangesRequest": "1 filter h.Filter; 2 before uint64; 3 after_record uint64; 4 limit uint64",
    "h.Changes": "1 changes []h.Change; 2 next uint64; 3 status h.Status",
    "h.RecordsRequest": "1 filter h.Filter; 2 after uint64; 3 limit uint64",
    "h.Records": "1 records []h.Record; 2 changes []h.Change; 3 next uint64; 4 status h.Status",
}
for message, fields in SCHEMA.items():
    wire.MESSAGES[message] = [(int(n), name, kind) for n, name, kind in map(str.split, fields.split(";"))]
for enum, names in (("h.Kind", "entry relationship bundle agent role member login"),
                    ("h.Action", "created updated deleted banned")):
    wire.ENUMS[enum] = {name: number for number, name in enumerate(names.split())}
for rpc in "Changes", "Records":
    wire.METHODS["History." + rpc] = ("trefoil.cluster.v1.Cluster/History" + rpc, "h.%sRequest" % rpc, "h." + rpc)


def pages(node, rpc, **request):
    cursor = "before" if rpc == "Changes" else "after"
    with contextlib.closing(node.link()) as link:
        while True:
            page = answer(link.call("History." + rpc, [request]))
            yield page
            if not page.get("next"):
                return
            request[cursor] = page["next"]


def changes(node, **request):
    return [change for page in pages(node, "Changes", **request) for change in page.get("changes", [])]


def records(node, **request):
    return [record for page in pages(node, "Records", **request) for record in page.get("records", [])]


def status(node):
    return node.call("History.Records", {"after": 2**64 - 1})["status"]


def event(item):
    """Of a record or a count: "entry created". Protobuf omits zero values."""
    return "%s %s" % (item.get("kind", "entry"), item.get("action", "created"))


def counts(change):
    return {event(count): count["count"] for count in change["counts"]}


def entry(path, **more):
    return {"spiffe_id": {"trust_domain": TD, "path": path}, "parent_id": {"trust_domain": TD, "path": "/node"},
            "selectors": [{"type": "unix", "value": "uid:1"}], **more}


def write(node, method, request, who=None, **metadata):
    """A batch whose items all succeed -> its results. metadata: change, note or request_id."""
    headers = [("trefoil-" + key.replace("_", "-"), value) for key, value in metadata.items()]
    with contextlib.closing(node.link(who)) as link:
        results = answer(link.call("Entry.Batch%sEntry" % method, [request], headers))["results"]
    same("the items' failures", [r["status"] for r in results if r["status"].get("code")], [])
    return results


def create(node, *paths, **more):
    return [r["entry"]["id"] for r in write(node, "Create", {"entries": [entry(path) for path in paths]}, **more)]


def delete(node, *ids, **more):
    write(node, "Delete", {"ids": list(ids)}, **more)


def state_pragma(node, name):
    with contextlib.closing(sqlite3.connect("file:%s/state.db?mode=ro" % node.data, uri=True)) as db:
        return db.execute("PRAGMA " + name).fetchone()[0]
