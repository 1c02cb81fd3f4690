# SPDX-License-Identifier: Apache-2.0
"""`history`, `history show`, `history diff` and `entry show -at` (docs/use/history.md)."""
import json
import os
import re
import signal

from cluster import Cluster
from history import (PARENT, changes, create, create_many, delete, entries, fails, latest, recording, undo, update,
                     without_revisions)
from lib import SERVER, STOCK_SERVER, TD, Process, check, has, run, same, test, until
from logins import Laptop


def numbers(client, *flags):
    return [change["change"] for change in changes(client, *flags)]


@test("history-lists-changes")
def lists_changes(w):
    s = recording(w.server(env={"TREFOIL_SET": "history.page_work=3"}).start())
    same("an empty history", s.cli("history"), "No changes found\n")
    create(s, "web", "-note", "ticket 7")
    create_many(s, 3)
    alice = Laptop(w, "alice").login(s)
    update(alice, "web", "-x509SVIDTTL", "600", "-hint", "\x1b[2J")
    updated = int(latest(s))
    deleted = int(delete(s, "e0", "e1"))

    _, table, advice = s.cli("history", code=None)
    rows = [re.split(r"  +", line) for line in table.splitlines()]
    same("the header", rows[0], ["CHANGE", "TIME", "BY", "WHAT", "NOTE"])
    same("the newest change", rows[1][3:], ["deleted 2 entries", "-"])
    same("the oldest change", rows[-1][3:], ["created entry /web", "ticket 7"])
    has("the advice", advice, "trefoil history undo CHANGE")
    by = changes(s)[1]["by"]
    for flags, want in ((["-limit", "2"], [deleted, updated]), (["-since", str(updated)], [deleted, updated]),
                        (["-entryID", "web"], [updated, 1]), (["-spiffeID", "spiffe://%s/e/2" % TD], [2]),
                        (["-path", "/e/"], [deleted, 2]), (["-path", "/e"], []), (["-caller", by], [updated]),
                        (["-deleted"], [deleted]), (["-since", "1h"], numbers(s, "-limit", "0"))):
        same(" ".join(flags), numbers(s, *flags), want)
    has("a shortened list", s.cli("history", "-limit", "1", code=None)[2], "Pass -limit 0")
    local = run([SERVER, "history", "-socketPath", s.sock], env=dict(os.environ, TZ="IST-5:30"))[1]
    has("times are local", local, "+05:30")

    shown = s.cli("history", "show", str(updated))
    has("an update", shown, "By               : " + by, "~ entry web", "x509_svid_ttl: 0 -> 600", r'"\x1b[2J"')
    has("a deletion", s.cli("history", "show", str(deleted)), "- entry e1", "k8s:sa:service-1")
    steps = json.loads(s.cli("history", "show", str(deleted), "-entryID", "e0", "-output", "json"))["steps"]
    same("a deletion in JSON", [(step["action"], step["before"]["id"]) for step in steps], [("delete", "e0")])

    for args, text in ((["show", "999"], "change 999 is not in the history"),
                       (["show", "1h"], "the number of one change"), (["7"], "Subcommands:"),
                       (["-since", "yesterday"], "expected a duration"), (["-since", "2999-01-01"], "in the future"),
                       (["-path", "e"], "must begin with a slash"), (["-spiffeID", "web"], "-spiffeID"),
                       (["-limit", "-1"], "-limit"), (["diff"], "expected -from"), (["undo"], "expected either"),
                       (["undo", "1", "-since", "1"], "expected either"),
                       (["diff", "-from", "2", "-to", "1"], "-to is earlier")):
        fails(s, ["history", *args], text)


@test("history-earlier-entries", slow=True)
def earlier_entries(w):
    """After each change, `entry show` with each filter is compared with what -at gives later."""
    s = recording(w.server().start())
    s.cli("bundle", "set", "-id", "other.org", stdin=s.cli("bundle", "show"))
    filters = ([], ["-spiffeID", "spiffe://%s/web" % TD], ["-parentID", PARENT + "2"], ["-hint", "h"], ["-downstream"],
               ["-selector", "unix:user:db"], ["-federatesWith", "spiffe://other.org"])
    past = {}
    for change in (lambda: create(s, "web", "-hint", "h", "-federatesWith", "other.org"),
                   lambda: create(s, "db", "-downstream", parent=PARENT + "2"),
                   lambda: update(s, "web", path="moved", parent=PARENT + "2"),
                   lambda: delete(s, "db"),
                   lambda: create(s, "db", path="web")):
        change()
        past[latest(s)] = [entries(s, *flags) for flags in filters]
    first, second, third, fourth, last = past
    for number, want in past.items():
        same("after change " + number, [entries(s, "-at", number, *flags) for flags in filters], want)
    deleted_at = changes(s)[1]["time"]
    same("just before a change", entries(s, "-at", deleted_at), past[third][0])
    has("a table", s.cli("entry", "show", "-at", first, "-entryID", "web", "-output", "table"), "example.org/web")
    fails(s, ["entry", "show", "-at", fourth, "-entryID", "db"], 'no entry with the ID "db" at that time')

    def diff(*flags):
        steps = json.loads(s.cli("history", "diff", "-output", "json", *flags))["steps"]
        return [(step["action"], step["name"]) for step in steps]
    same("what was created and deleted", diff("-from", second, "-to", fourth), [("change", "web")])
    same("what was deleted and created", diff("-from", deleted_at), [("change", "db")])
    same("up to a time", diff("-from", second, "-to", deleted_at), [("create", "db"), ("change", "web")])
    has("as text", s.cli("history", "diff", "-from", fourth, "-to", fourth), "- entry db", "0 changed, 1 deleted")
    undo(s, last)
    same("a change and its undo", s.cli("history", "diff", "-from", last), "No difference\n")

    for args in ["entry", "show", "-at", "1h"], ["history", "diff", "-from", "1h"], ["history", "undo", "-since", "1h"]:
        earliest = re.search(r"the earliest complete time is (\S+)", fails(s, args))[1]
    same("at the earliest time", entries(s, "-at", earliest), {})

    create(s, "registrar.demo.1")
    _, out, err = s.cli("entry", "show", "-at", last, code=None)
    has("the registrar's entries", err, "so they are omitted (1 now)")
    has("the other entries", out, "Found 2 entries")


@test("history-with-missing-records", slow=True)
def missing_records(w):
    s = recording(w.server(top="history { max_records = 100 }").start())
    alice = Laptop(w, "alice").login(s)
    create(alice, "web")
    before, own = entries(s), delete(alice, "web")
    create_many(s, 150)
    cut = changes(s)[0]
    check(cut["incomplete"], "the large change is complete: %s" % cut)
    has("the list", s.cli("history"), "(incomplete)")
    has("the change", s.cli("history", "show", str(cut["change"]), code=None)[2], "it cannot be undone")
    fails(s, ["history", "undo", str(cut["change"])], "some of its records were pruned")
    for args in (["entry", "show", "-at", own], ["history", "diff", "-from", own],
                 ["history", "diff", "-from", str(cut["change"])], ["history", "undo", "-since", own]):
        fails(s, args, "the earliest complete time is")
    status, _, err = s.cli("history", "undo", "-since", own, "-caller", changes(s)[1]["by"], "-yes", code=None)
    same("the undo of one caller, with " + err, status, 0)
    has("its warning", err, "some records of this period were pruned")
    same("another caller's entry", without_revisions(entries(s, "-entryID", "web")), without_revisions(before))

    def restart(old, new):
        s.stop()
        with open(s.conf) as f:
            w.write("server.conf", f.read().replace(old, new))
        s.start()
    last = delete(s, "web")
    restart("max_records = 100", 'keep = "0"')
    until("the recording stops", lambda: "not being recorded" in s.cli("history", code=None)[2], 20)
    fails(s, ["entry", "show", "-at", last], 'changes are not being recorded: the configuration has history { keep')
    status, _, err = s.cli("history", "undo", last, code=None)
    same("an undo without recording, with " + err, status, 0)
    has("its warning", err, "you cannot undo this undo")
    restart('keep = "0"', 'keep = "1h"')
    fails(recording(s), ["entry", "show", "-at", last], "the earliest complete time is")


@test("history-follow-survives-failover", slow=True)
def follow(w):
    c = Cluster(w)
    laptop = Laptop(w).login(recording(c.nodes[0]))
    create(c.nodes[0], "first")
    followers = [laptop.spawn("follow", "history", "-follow", "-path", "/e/"),
                 Process(w, "json", [SERVER, "history", "-follow", "-output", "json", "-socketPath", c.nodes[0].sock])]
    followers[1].spawn().wait_log("created entry /first", 20)
    followers[0].wait_log("CHANGE", 20)
    port = int(laptop.context()["addresses"][0].split(":")[1])
    survivor = next(node for node in c.nodes[1:] if node.port != port)

    def grow(i):
        entry = {"spiffe_id": {"trust_domain": TD, "path": "/e/%d" % i}, "selectors": [{"type": "a", "value": "b"}],
                 "parent_id": {"trust_domain": TD, "path": "/node"}, "id": "e%d" % i}
        link = survivor.link()
        same("a write", link.call("Entry.BatchCreateEntry", [{"entries": [entry]}], [("trefoil-change", "1")])[1], 0)
        link.close()
    grow(0)
    for follower in followers:
        follower.wait_log("created entry /e/0", 20)
    for node in {c.nodes[0], next(node for node in c.nodes if node.port == port)}:
        node.kill()
        if node is c.nodes[0]:
            followers[1].wait_log("trying again", 20)
        c.leader()
        node.start()
    grow(1)
    followers[0].wait_log("created 2 entries in all", 30)
    followers[1].wait_log('"what":"created 2 entries"', 30)
    same("lines about the change", followers[0].log().count("created"), 2)
    followers[0].child.send_signal(signal.SIGINT)
    followers[0].stop()


@test("history-at-other-servers", cli=True)
def other_servers(w):
    server = w.server("spire", binary=STOCK_SERVER).start()
    for args in ["history"], ["history", "undo", "1"], ["history", "show", "1"], ["entry", "show", "-at", "1h"]:
        fails(server, args, "it is SPIRE's server")
