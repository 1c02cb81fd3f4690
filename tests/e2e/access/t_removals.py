# SPDX-License-Identifier: Apache-2.0
"""A removal removes the access, by every command, and widens none without consent."""
import json
import os

from apply_files import ID, apply, diff, entries_file, entry, related, relationship, static_entry, stored
from consumers import host_agent
from history import last_change, recording
from issuers import Issuer, exchange_server, ready, x509
from lib import OUR_AGENT, SERVER, STOCK_AGENT, check, has, run, same, test, until
from partners import said, states
from sites import Site, relate
from terminal import Terminal


class Partners:
    """a.test has an agent, whose workload /web lists b.test."""

    def __init__(self, w, **agent_options):
        self.w, self.a, self.b = w, recording(Site(w, "a").start()), Site(w, "b").start()
        self.agent = host_agent(self.a, **agent_options)
        self.file = w.write("partner.yaml", self.resource())
        self.token = self.b.cli("jwt", "mint", "-spiffeID", "/api", "-audience", "web", "-ttl", "10m").strip()

    def resource(self):
        return relationship(self.b.td, self.b.url, json.dumps(self.b.own()))

    def add(self):
        self.a.cli("federation", "add", self.b.td, self.file, "-entry", "/web", "-yes")
        self.awaits("is added", True)

    def awaits(self, when, trusted):
        def verdicts():
            socket = "-socketPath", self.agent.sock
            status, out, _ = run([OUR_AGENT, "api", "fetch", "x509", *socket])
            valid = run([OUR_AGENT, "api", "validate", "jwt", "-audience", "web", "-svid", self.token, *socket])
            return status, self.b.td in out, valid[0] == 0
        until("the workload's trust is %s when the partner %s" % (trusted, when),
              lambda: verdicts() == (0, trusted, trusted), 15)

    def check_withdrawn(self, how):
        self.awaits("is withdrawn by " + how, False)
        same("the state after " + how, (related(self.a), states(self.a)), ({}, {self.b.td: "withdrawn"}))
        self.a.cli("federation", "status", "-check")


@test("removal-partner", slow=True)
def partner(w):
    p = Partners(w)
    a, td = p.a, p.b.td
    p.add()
    same("the JSON", json.loads(a.cli("federation", "delete", td, "-output", "json")),
         {"results": [{"status": {"code": 0, "message": "OK"}, "trust_domain": td}]})
    p.check_withdrawn("federation delete")
    a.cli("history", "undo", last_change(a))
    p.awaits("is back after an undo", True)
    a.cli("snapshot", "save", w.dir + "/related.snap")

    other = w.write("other.yaml", static_entry("other", spiffeID="/other", parentID="/host"))
    pruning = "-pruneFederation", "-allowDelete", "1"
    diff(a, other, *pruning, code=3, says=["- relationship " + td, "~ bundle " + td])
    apply(a, other, *pruning)
    p.check_withdrawn("apply")
    a.cli("snapshot", "save", w.dir + "/withdrawn.snap")
    apply(a, p.file, name="partners", code=1, says=["trusts %s again" % td, "pass -yes"])
    p.check_withdrawn("a refused apply")
    apply(a, p.file, "-yes", name="partners")
    p.awaits("is applied again", True)
    for snapshot in "withdrawn", "related", "withdrawn":
        a.cli("snapshot", "restore", "%s/%s.snap" % (w.dir, snapshot), "-yes")
        p.awaits("is restored as " + snapshot, snapshot == "related")
    p.check_withdrawn("a restore")

    a.cli("bundle", "set", "-id", td, "-path", p.b.save())
    relate(a, td, p.b.url, "spiffe://%s/spire/server" % td)
    p.awaits("is created by hand", True)
    a.cli("history", "undo", last_change(a))
    p.check_withdrawn("history undo")

    p.add()
    os.symlink(SERVER, w.dir + "/spire-server")
    a.cli("federation", "delete", "-id", td, binary=w.dir + "/spire-server")
    same("the state under SPIRE's name", states(a), {td: "manual"})


@test("removal-partner-stock", needs="spire", slow=True)
def partner_at_stock_agent(w):
    p = Partners(w, binary=STOCK_AGENT)
    p.add()
    p.a.cli("federation", "delete", p.b.td)
    p.check_withdrawn("federation delete")
    p.a.cli("bundle", "delete", "-id", p.b.td, "-mode", "dissociate")


@test("removal-partner-of-set")
def partner_of_set(w):
    a, b = Site(w, "a").start(), Site(w, "b").start()
    ids = dict(spiffeID="/web", parentID="/host")
    files = w.write("all.yaml", relationship(b.td, b.url, json.dumps(b.own())) +
                    static_entry("web", federatesWith=[b.td], **ids))
    apply(a, files, name="pay")
    for words in (["federation", "delete", b.td], ["bundle", "delete", "spiffe://" + b.td, "-mode", "dissociate"],
                  ["bundle", "delete", b.td, "-mode", "delete"]):
        has(" ".join(words), said(a, *words, code=1), "of the set 'pay'", "nothing was changed")
    diff(a, files, name="pay", says="No differences")
    apply(a, w.write("all.yaml", static_entry("web", **ids)), name="pay")
    a.cli("federation", "delete", b.td)
    diff(a, files, name="pay", says="No differences")
    same("the state", states(a), {b.td: "withdrawn"})


@test("removal-kept-entries")
def kept_entries(w):
    s = w.server().start()
    apply(s, entries_file(w, "a.json", [entry("web"), entry("old")]))
    apply(s, entries_file(w, "b.json", [entry("foreign")]), name="b")
    kept = "Kept: entry set.a.old: it is not in the files, and still issues %s/old" % ID
    files = entries_file(w, "a.json", [entry("web")])
    check("foreign" not in diff(s, files, code=3, says=[kept, "unchanged 1, kept 1"]), "an entry of another set")
    apply(s, files, says=[kept, "deleted 0, unchanged 1, kept 1"])
    plan = json.loads(s.cli("diff", "-f", files, "-set", "a", "-output", "json", code=3))
    same("the JSON", (plan["kept"], plan["delete"], [(step["name"], step["state"]) for step in plan["steps"]]),
         (1, 0, [("set.a.old", "kept")]))
    apply(s, w.write("only.yaml", relationship()), says=[kept, "kept 2"])
    same("the entries", len(stored(s)), 3)
    apply(s, files, "-prune", says="deleted 1")
    diff(s, files, says="No differences")


@test("removal-widens", slow=True)
def widens(w):
    """While /ci/99 has an entry, only tokens that match the entry get that ID."""
    issuer = Issuer(w)
    block = issuer.block('single_tenant = true require = { roles = ["ci"] } path = "/ci/{job}"')
    s = recording(exchange_server(w, block).start())
    s.cli("bundle", "set", "-id", "other.org", "-format", "spiffe", stdin='{"keys": []}')
    ready(s, issuer.token(roles=["ci"], job="1"))
    pull_request = issuer.token(roles=["ci"], job="99", event="pull")
    rule = "-parentID", "/spire/exchange/github", "-selector", "oidc:event:push"
    guard = entry("e", ["oidc:event:push"], spiffe_id=ID + "/ci/99", parent_id=ID + "/spire/exchange/github")
    moved = {**guard, "spiffe_id": ID + "/elsewhere"}
    applying = "apply", "-set", "a", "-f"

    def by_hand():
        s.cli("entry", "create", "-entryID", "e", "-spiffeID", "/ci/99", "-federatesWith", "other.org", *rule,
              entry_warnings=True)

    def by_files():
        s.cli(*applying, entries_file(w, "guard.json", [guard]), entry_warnings=True)

    for create, words in (
            (by_hand, ["entry", "delete", "/ci/99"]),
            (by_hand, ["entry", "delete", "-entryID", "e"]),
            (by_hand, ["entry", "delete", "-file", w.write("ids.json", '{"ids": ["e"]}')]),
            (by_hand, ["entry", "edit", "e", "-spiffeID", "/elsewhere"]),
            (by_hand, ["entry", "update", "-entryID", "e", "-spiffeID", "/elsewhere", *rule]),
            (by_hand, ["entry", "update", "-data", entries_file(w, "moved.json", [moved])]),
            (by_hand, ["history", "undo"]),
            (by_files, [*applying, w.dir + "/moved.json"]),
            (by_files, [*applying, entries_file(w, "other.json", [entry("x")]), "-prune", "-allowDelete", "1"]),
            (by_hand, ["bundle", "delete", "other.org", "-mode", "delete"])):
        create()
        words += [last_change(s)] if words[0] == "history" else []
        what = " ".join(words)
        status, _, err = s.cli(*words, code=None, entry_warnings=True)
        has(what, err, "while /ci/99 has no entry", "pass -yes")
        same("the exit code and the token's verdict after " + what, (status, x509(s, pull_request)[0]), (1, 403))
        s.cli(*words, "-yes", entry_warnings=True)
        same("the token's verdict after -yes with " + what, x509(s, pull_request)[0], 200)
        s.call("Entry.BatchDeleteEntry", {"ids": list(stored(s))})

    by_files()
    s.cli(*applying, entries_file(w, "renamed.json", [{**guard, "entry_id": "f"}]), "-prune", entry_warnings=True)
    s.cli("entry", "create", "-entryID", "second", "-spiffeID", "/ci/99", *rule, "-selector", "oidc:a:b",
          entry_warnings=True)
    s.cli("entry", "delete", "-entryID", "set.a.f")
    Terminal(s, "entry", "delete", "second").shows("Type yes").ends(1, "no\n")
    same("the token's verdict at the end", x509(s, pull_request)[0], 403)
