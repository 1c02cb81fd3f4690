# SPDX-License-Identifier: Apache-2.0
"""A small request that visits many large stored entries holds only a few of them in memory."""
import base64

import wire
from history_api import entry
from lib import SANITIZED, TD, check, same, test
from roles import role_caller

ENTRIES, SELECTORS = 64, 10000  # each entry takes about 1 MiB once it is decoded
GROWTH_MAX_MIB = 45  # includes the page cache of SQLite
IDS = ["e%d" % i for i in range(ENTRIES)]

# Large entries stay encoded here, because Python is slow to convert them.
SCHEMA = {
    "m.Update": "1 entries []bytes",
    "m.Write": "1 kind h.Kind; 2 name string; 3 expected bytes",
    "m.Writes": "1 writes []m.Write; 2 dry_run bool",
    "m.Result": "1 problems []bytes; 4 written uint32; 5 change uint64; 6 revision uint64",
    "m.Record": "1 number uint64; 2 change uint64; 3 time_ms int64; 4 kind h.Kind; 5 action h.Action; 6 name string; "
                "7 before bytes; 8 after bytes; 9 after_digest bytes",
    "m.Records": "1 records []m.Record; 2 changes []bytes; 3 next uint64; 4 status bytes",
}
for message, fields in SCHEMA.items():
    wire.MESSAGES[message] = [(int(n), name, kind) for n, name, kind in map(str.split, fields.split(";"))]
wire.METHODS["m.Update"] = (wire.METHODS["Entry.BatchUpdateEntry"][0], "m.Update", "m.Update")
wire.METHODS["m.CompareAndSet"] = ("trefoil.cluster.v1.Cluster/CompareAndSet", "m.Writes", "m.Result")
wire.METHODS["m.Records"] = ("trefoil.cluster.v1.Cluster/HistoryRecords", "h.RecordsRequest", "m.Records")


def spiffe_id(path):
    return {"trust_domain": TD, "path": path}


def store_large_entries(server):
    """Small entries below /old/ become large entries below /team/, with the parent /team/g."""
    server.call("Bundle.BatchCreateFederatedBundle", {"bundle": [{"trust_domain": "a.test"}]})
    server.call("Entry.BatchCreateEntry", {"entries": [entry("/old/" + name, id=name) for name in IDS]})
    selectors = b"".join(wire.encode("Entry", {"selectors": [{"type": "t", "value": "%x" % i}]})
                         for i in range(SELECTORS))
    for name in IDS:
        large = entry("/team/" + name, id=name, parent_id=spiffe_id("/team/g"), federates_with=["a.test"])
        server.call("m.Update", {"entries": [base64.b64encode(wire.encode("Entry", large) + selectors)]})


def current_digests(server):
    digests, request = {}, {"after": 0}
    while request["after"] is not None:
        page = server.call("m.Records", request)
        digests.update({record["name"]: record.get("after_digest") for record in page["records"]})
        request["after"] = page.get("next")
    return digests


@test("role-memory", limit=300, slow=True)
def memory(w):
    """Decisions, batches, CompareAndSet and the history, for a caller with a role."""
    s = w.server(env={"TREFOIL_SET": "outcomes.held_max=1000000"}).start()
    team = role_caller(w, s, "team", "-allow", "entries:write", "-allow", "mint", "-allow", "federation:write",
                       "-path", "/team/", "-parent", "/team/", "-parent", "/node", "-federatesWith", "a.test")
    old = role_caller(w, s, "old", "-allow", "entries:read", "-path", "/old/")
    store_large_entries(s)
    growth = {}

    def measure(what, action):
        s.stop()  # an old process would reuse memory that it has freed
        before = s.start().rss(peak=True)
        result = action()
        growth[what] = (s.rss(peak=True) - before) >> 10
        return result

    def call(what, method, request, caller=team):
        return measure(what, lambda: s.call(method, request, caller.identity))

    def check_all_ok(reply):
        same("the statuses", {result["status"]["message"] for result in reply["results"]}, {"OK"})
        return reply["results"]

    page = call("history", "m.Records", {}, old)
    same("the records of the role", len(page["records"]), 2 * ENTRIES)
    check_all_ok(call("create a parent", "Entry.BatchCreateEntry", {"entries": [entry("/team/g")]}))
    call("mint", "SVID.MintJWTSVID", {"id": spiffe_id("/team/g"), "audience": ["a"]})
    measure("role check", lambda: s.cli("role", "check", "-name", "team", "-allow", "mint", "-spiffeID",
                                        "spiffe://%s/team/g" % TD))
    results = check_all_ok(call("update one field", "Entry.BatchUpdateEntry", {
        "entries": [{"id": name, "hint": name} for name in IDS], "input_mask": {"hint": True},
        "output_mask": {"hint": True}}))
    same("the results", [result["entry"] for result in results], [{"id": name, "hint": name} for name in IDS])

    digests = current_digests(s)
    deletions = [{"name": name, "expected": digests[name]} for name in IDS]
    bundle = {"kind": "bundle", "name": "a.test", "expected": digests["a.test"]}
    same("the dry run", call("dry run", "m.CompareAndSet", {
        "writes": deletions + [bundle], "dry_run": True}).get("problems"), None)
    half = ENTRIES // 2
    same("written", call("atomic deletion", "m.CompareAndSet", {"writes": deletions[:half]})["written"], half)
    check_all_ok(call("batch deletion", "Entry.BatchDeleteEntry", {"ids": IDS[half:]}))

    w.note = "growth in MiB: %s" % growth
    check(SANITIZED or max(growth.values()) < GROWTH_MAX_MIB, w.note)
