# SPDX-License-Identifier: Apache-2.0
"""The server's side of the change history: its start, its settings, its reads, its bounds and its durability."""
import hashlib
import json
import os
import random
import shutil
import uuid

import wire
from cluster import Cluster
from history_api import changes, counts, create, delete, entry, event, pages, records, state_pragma, status, write
from lib import SERVER, TD, check, has, run, same, test, tool, until
from raft_state import SOON, TAKEN
from reloads import reload
from support_bundles import doctor

ADMIN = "spiffe://example.org/admin"
UID = "uid %d" % os.getuid()
RELOADED = "Configuration reloaded"


def paths(prefix, n):
    return ["%s/%d" % (prefix, i) for i in range(n)]


def everything(node):
    return changes(node), records(node), {**status(node), "now_ms": 0}


def equal_on_all(nodes):
    first = everything(nodes[0])
    for node in nodes[1:]:
        same("the history on " + node.name, everything(node), first)
    return first


@test("history-first-write")
def first_write(w):
    """The first write is recorded, a retry is not, and kill -9 loses nothing."""
    s = w.server().start()
    request_id = str(uuid.uuid4())
    ids = create(s, "/a", "/b", request_id=request_id, note="first%20write")
    same("the retry", create(s, "/a", "/b", request_id=request_id), ids)
    (change,) = changes(s)
    same("the change", (change["number"], change["by"], change["note"], counts(change)),
         (1, UID, "first write", {"entry created": 2}))
    same("the records", [record["after"]["entry"]["id"] for record in records(s)], ids)
    same("the defaults", [status(s)[key] for key in ("keep_s", "max_records", "size")], [720 * 3600, 200000, 2])
    before = everything(s)
    s.kill()
    same("the retry after a crash", create(s.start(), "/a", "/b", request_id=request_id), ids)
    same("the history after a crash", everything(s), before)
    same("starts of the recording", s.log().count("Recording the change history"), 1)
    for bad in {"path": "a"}, {"since_ms": -1}:
        same("the code for %s" % bad, s.link().call("History.Changes", [{"filter": bad}])[1], 3)
    for huge in {"filter": {"change": 2**64 - 1}}, {"filter": {"change": 2**63 - 1}}, {"after_record": 2**63}:
        same("the changes for %s" % huge, changes(s, **huge), [])


def matches(record, by, where):
    ids = [record[side]["entry"]["spiffe_id"]["path"] for side in ("before", "after") if side in record]
    pattern = where.get("path", "/")
    return (where.get("since_ms", 0) <= record["time_ms"] < where.get("until_ms", 2**62)
            and where.get("caller", by) == by and where.get("change", record["change"]) == record["change"]
            and where.get("name", record["name"]) == record["name"]
            and (not where.get("only_deletions") or event(record) == "entry deleted")
            and any((path.startswith(pattern) if pattern.endswith("/") else path == pattern)
                    and where.get("spiffe_id", "spiffe://" + TD + path) == "spiffe://" + TD + path for path in ids))


def summary(found):
    tally = {}
    for record in found:
        tally[event(record)] = tally.get(event(record), 0) + 1
    names = {record["name"] for record in found}
    return found[0]["change"], tally, found[0]["number"], found[-1]["number"], names.pop() if len(names) == 1 else ""


@test("history-filters", slow=True)
def filters(w):
    """Random filters over interleaved changes, in tiny steps and pages, agree with a plain filter of all records."""
    s = w.server(server='admin_ids = ["%s"]' % ADMIN,
                 env={"TREFOIL_SET": "history.step_work=3,history.page_work=25"}).start()
    admin, live = w.mint(s, "admin", ADMIN), []
    for i in range(45):
        how = {"who": random.choice([None, admin]), **random.choice([{}, {"change": "old"}, {"change": str(i // 5)}])}
        path = "/%s/%d" % (random.choice(["a", "ab", "a/b"]), i)
        if len(live) < 3 or i % 3 == 0:
            live += create(s, *paths(path, 4), **how)
        elif i % 3 == 1:
            write(s, "Update", {"entries": [entry(path, id=random.choice(live))]}, **how)
        else:
            delete(s, live.pop(0), live.pop(), **how)
    known = records(s)
    same("the record numbers", [record["number"] for record in known], list(range(1, status(s)["last_record"] + 1)))
    by = {change["number"]: change["by"] for change in changes(s)}
    same("the authors", set(by.values()), {UID, ADMIN})
    for _ in range(120):
        sample = random.choice(known)
        path = sample.get("after", sample.get("before"))["entry"]["spiffe_id"]["path"]
        options = {"since_ms": random.choice(known)["time_ms"], "until_ms": random.choice(known)["time_ms"],
                   "caller": by[sample["change"]], "change": sample["change"], "name": sample["name"],
                   "spiffe_id": "spiffe://" + TD + path, "path": random.choice([path, "/a/", "/a"]),
                   "only_deletions": True}
        where = dict(random.sample(sorted(options.items()), random.randrange(3)))
        after, limit = random.choice([0, random.choice(known)["number"]]), random.choice([0, 2])
        want = [r for r in known if r["number"] > after and matches(r, by[r["change"]], where)]
        what = "%s after %d" % (where, after)
        same("the records of " + what, records(s, filter=where, after=after, limit=limit), want)
        got = changes(s, filter=where, after_record=after, limit=limit)
        same("the changes of " + what,
             [(c["number"], counts(c), c["first_record"], c["last_record"], c.get("name", "")) for c in got],
             [summary([r for r in want if r["change"] == n]) for n in sorted({r["change"] for r in want})[::-1]])
    same("pages for a follower", len(list(pages(s, "Changes", after_record=len(known), filter={"caller": "x"}))), 1)


@test("history-large-values")
def large_values(w):
    """A reply stays below gRPC's 4 MiB, although each record holds two values of almost 1 MiB."""
    s = w.server().start()
    (entry_id,) = create(s, "/large")
    for i in range(4):
        selectors = [{"type": "t", "value": "%d-%d-" % (i, k) + "x" * 1900} for k in range(500)]
        write(s, "Update", {"entries": [entry("/large", id=entry_id, selectors=selectors)]}, change="one")
    sizes = [len(wire.encode("h.Records", page)) for page in pages(s, "Records")]
    check(len(sizes) > 2 and max(sizes) < 4 << 20, "the sizes of the pages are %s" % sizes)
    same("the records", len(records(s)), 5)
    same("the newest change", counts(changes(s)[0]), {"entry updated": 4})
    check(status(s)["size"] > 6000, "a record must count once for each KiB: %s" % status(s))


@test("history-hides-tokens")
def hides_tokens(w):
    """An unused join token is in no reply, and a filter cannot confirm a guess."""
    s = w.server().start()
    token = s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1]
    path = "/spire/agent/join_token/" + token
    hidden = "/spire/agent/join_token/sha256-" + hashlib.sha256(token.encode()).hexdigest()
    (alias,) = records(s)
    same("the alias's parent", alias["after"]["entry"]["parent_id"]["path"], hidden)
    check(token not in json.dumps(everything(s)), "the history shows an unused token")

    agent = w.attest(s, "agent", token)[1]
    s.cli("agent", "evict", "-spiffeID", agent)
    shown = records(s)[0]
    same("the parent after the use", shown["after"]["entry"]["parent_id"]["path"], path)
    same("the digest of the real value", shown["after_digest"], alias["after_digest"])
    guesses = {"name": agent}, {"spiffe_id": agent}, {"path": path}
    for where in guesses:
        same("the eviction by %s" % where, [event(r) for r in records(s, filter=where)], ["agent deleted"])

    s.call("Agent.CreateJoinToken", {"ttl": 600, "token": token})
    check(token not in json.dumps(everything(s)), "the history shows a token that is valid again")
    for where in guesses:
        same("a guess by %s" % where, (records(s, filter=where), changes(s, filter=where)), ([], []))


@test("history-settings")
def settings(w):
    """Invalid values, keep = "0", reloads, and expiry, which continues after the recording has stopped."""
    for block, problem in (('keep = "30d"', 'history.keep: time: unknown unit "d"'), ('keep = "-1h"', "negative"),
                           ("max_records = 0", 'set keep = "0"'), ("max_records = 99", "from 100 to")):
        code, out, err = run([SERVER, "validate", "-config", w.server(top="history { %s }" % block).conf])
        check(code == 1 and problem in out + err, "%s: %s%s" % (block, out, err))
    s = w.server(top='history { keep = "0" }').start()
    create(s, "/unseen")
    same("the reason", status(s)["reason"], 'the configuration has history { keep = "0" }')
    same("the state's format", state_pragma(s, "user_version"), 1)

    log = reload(s, '"0"', '"1h" max_records = 500', "Recording the change history")
    check("need a restart" not in log, log)
    create(s, "/seen")
    reload(s, '"1h"', '"0"', "Stopped recording")
    create(s, "/gap")
    stopped = status(s)
    same("completeness while stopped", (stopped["complete_from_ms"], stopped["complete_from_record"]),
         (stopped["now_ms"], 2))
    reload(s, '"0"', '"2h"', "Recording the change history")
    check(status(s)["complete_from_ms"] > stopped["now_ms"], "the gap counts as complete: %s" % status(s))
    create(s, "/again")
    same("the records", [r["after"]["entry"]["spiffe_id"]["path"] for r in records(s)], ["/seen", "/again"])

    reload(s, '"2h"', '"2s"', "Recording the change history")
    create(s, "/last")
    reload(s, '"2s"', '"0"', "Stopped recording")
    until("all records expire", lambda: not records(s) and not changes(s) and "size" not in status(s), 20)


@test("history-bounded", slow=True)
def bounded(w):
    """A busy caller fills the history many times. The file stops growing, and another caller's change stays."""
    s = w.server(server='admin_ids = ["%s"]' % ADMIN, top="history { max_records = 1000 }").start()
    controller = w.mint(s, "controller", ADMIN)
    delete(s, *create(s, *paths("/precious", 20)), note="mistake")

    def churn(rounds):
        for _ in range(rounds):
            delete(s, *create(s, *paths("/busy", 300), who=controller), who=controller)
        return state_pragma(s, "page_count")
    full, later = churn(4), churn(12)
    check(later <= full * 1.1, "the state has grown from %d to %d pages" % (full, later))
    now = status(s)
    check(900 < now["size"] <= 1000, "the size is %s" % now)
    same("the other caller's changes", [(counts(c), c.get("incomplete")) for c in changes(s, filter={"caller": UID})],
         [({"entry deleted": 20}, None), ({"entry created": 20}, None)])
    busy = changes(s, filter={"caller": ADMIN})
    same("the changes that are marked", [bool(c.get("incomplete")) for c in busy],
         [sum(counts(c).values()) < 300 for c in busy])
    same("the first complete record", now["complete_from_record"], busy[-1]["first_record"])

    reload(s, "max_records = 1000", "max_records = 100", RELOADED)
    until("a lower limit applies", lambda: status(s)["size"] <= 100, 10)


@test("history-cluster", slow=True)
def cluster(w):
    """All nodes give one answer: after a retry at another node, a crash, and a Raft snapshot. It needs no leader."""
    c = Cluster(w, 1, env=SOON, metrics=True)
    create(c.nodes[0], "/first")
    c.join(), c.join()
    c.nodes[0].cli("cluster", "wait", "-members", "3")
    request_id = str(uuid.uuid4())
    same("retries", len({create(node, "/once", request_id=request_id)[0] for node in c.nodes}), 1)
    same("the changes", [(counts(change), change["by"]) for change in equal_on_all(c.nodes)[0]],
         [({"entry created": 1}, UID + " on n1"), ({"member created": 1}, "the cluster"),
          ({"member created": 1}, "the cluster"), ({"entry created": 1}, UID + " on n1")])

    victim = c.leader()
    victim.kill()
    survivor = c.leader(30)
    for i in range(60):
        delete(survivor, *create(survivor, *paths("/w%d" % i, 10)))
    mark = victim.mark()
    victim.start().wait_log(TAKEN, 60, mark)
    until("the node serves", victim.listens, 75)
    create(victim, "/after-the-snapshot")
    before = equal_on_all(c.settle())
    same("the records", len(before[1]), 1205)
    for name, value in ("recording", 1), ("records", 1205), ("max_records", 200000):
        same(name, victim.gauges("trefoil_history_" + name), [value])

    for node in c.nodes:
        if node is not victim:
            node.kill()
    until("the history without a leader", lambda: victim.link().call("History.Records", [{"limit": 1}])[1] == 0, 60)
    same("the history without a leader", everything(victim), before)
    victim.stop()
    tool(SERVER, "cluster", "recover", "-dataDir", victim.data, "-yes")
    same("the history after a recovery", everything(victim.start()), before)
    create(victim, "/recovered")
    same("the next record", records(victim, after=1205)[0]["number"], 1206)


@test("history-members", slow=True)
def members(w):
    """A change of members names its caller, although the leader proposes it. The leader's settings apply."""
    c = Cluster(w, 3, steady=True, top=lambda name: 'history { keep = "%sh" }' % name[1])
    n1, n2, n3 = c.nodes
    n4 = c.add("-join", n1.token("-spare"))
    for node in n3, n2:
        n1.cli("cluster", "transfer", node.name)
        until("the leader's value applies", lambda: status(n1)["keep_s"] == 3600 * int(c.leader().name[1]), 10)
    has("doctor", json.dumps(doctor(n1)["settings"]), "history.keep is 2h")
    reload(n2, '"2h"', '"0"', "Stopped recording")
    has("the reason", status(n1)["reason"], "the leader, 'n2', has history")
    reload(n2, 'keep = "0"', 'keep = "2h"', "Recording the change history")

    def newest():
        change = changes(n2)[0]
        return change["by"], change.get("note"), change.get("name"), counts(change)
    n1.cli("cluster", "replace", "n3", "n4", "-note", "old disk")
    same("replace", newest(), (UID + " on n1", "old disk", None, {"member updated": 2}))
    n2.cli("cluster", "promote", "n3")
    same("promote", newest(), (UID + " on n2", "cluster promote", "n3", {"member updated": 1}))
    n4.cli("cluster", "demote", "n3")
    same("demote", newest(), (UID + " on n4", "cluster demote", "n3", {"member updated": 1}))
    n3.cli("cluster", "leave")
    same("leave", newest(), (UID + " on n3", None, "n3", {"member deleted": 1}))
    n1.remove("n4", "-note", "retired")
    same("remove", newest(), (UID + " on n1", "retired", "n4", {"member deleted": 1}))


@test("history-restore")
def restore(w):
    """A restore into a running server is one change. After an offline restore, the history begins again."""
    s, path = w.server().start(), w.dir + "/state.snap"
    kept, lost = create(s, "/kept", "/lost", note="not-in-the-snapshot")
    s.cli("snapshot", "save", path)
    with open(path, "rb") as f:
        check(b"not-in-the-snapshot" not in f.read(), "the snapshot holds the history")
    delete(s, lost)
    create(s, "/new")
    s.cli("snapshot", "restore", path, "-yes", "-note", "back to Monday")
    change = changes(s)[0]
    same("the restore", (change["by"], change["note"], counts(change)),
         (UID, "back to Monday", {"entry created": 1, "entry deleted": 1}))

    s.stop()
    shutil.copy(s.data + "/keys.json", w.dir)
    shutil.rmtree(s.data)
    tool(SERVER, "snapshot", "restore", path, "-dataDir", s.data)
    shutil.copy(w.dir + "/keys.json", s.data)
    delete(s.start(), kept)
    same("the new history", [(c["number"], counts(c)) for c in changes(s)], [(1, {"entry deleted": 1})])
    check(status(s)["complete_from_ms"] > change["time_ms"], "the time before the restore counts as complete")
