# SPDX-License-Identifier: Apache-2.0
"""A confirmation says where the command acts, and no plan hides a step that grants rights."""
import json

from apply_files import ID, PARTNER, apply, bundle_of, entries_file, entry, many, relationship
from cluster import Cluster
from history import last_change
from lib import TD, check, create_entry, has, test
from logins import Laptop, login_token
from roles import RoleCaller, role_caller
from terminal import Terminal


def declined(caller, *words):
    return Terminal(caller, *words).shows("Type yes").ends(1, "no\n")


@test("confirm-target")
def target(w):
    s = w.server(server='admin_ids = ["%s/callers/admin"]' % ID).start()
    snapshot, address = w.dir + "/empty.snap", "127.0.0.1:%d" % s.port
    s.cli("snapshot", "save", snapshot)
    create_entry(s, "a", ID + "/node", "unix:uid:1")
    applying = ["apply", "-set", "a", "-f", entries_file(w, "a.json", [entry("b")])]
    commands = [applying, applying + ["-output", "json"], ["history", "undo", last_change(s)],
                ["ca", "rotate", "-kind", "jwt", "-emergency"], ["snapshot", "restore", snapshot]]
    laptop = Laptop(w)
    for name in "staging", "production":
        laptop.cli("login", login_token(s), "-name", name)
    team = role_caller(w, s, "team", "-allow", "entries:write", "-path", "/b", "-parent", "/node")
    for caller, flags, allowed, place in (
            (s, [], commands, "socket " + s.sock),
            (laptop, [], commands, "context 'production', server " + address),
            (laptop, ["-context", "staging"], commands, "context 'staging', server " + address),
            (RoleCaller(w, s, "admin"), ["-server", "127.0.0.1:1," + address], commands[:-1], "server " + address),
            (team, [], [applying], "server " + address)):
        for words in allowed:
            shown = declined(caller, *words, *flags)
            has(" ".join(words), shown, "Target: %s, trust domain %s" % (place, TD))
            check("this server" not in shown, shown)

    node = Cluster(w, 2).nodes[1]
    node.kill()
    for words in ["cluster", "recover", "-dataDir", node.data], ["reset", "-force", "-config", node.conf]:
        has(words[0], declined(node, *words), "Target: data directory %s, trust domain %s" % (node.data, TD))
    has("reset", declined(node, "reset", "-force", "-dataDir", node.data), "Target: data directory " + node.data)


@test("confirm-rights", slow=True)
def rights(w):
    s = w.server().start()
    s.cli("bundle", "set", "-id", "spiffe://" + PARTNER, "-format", "spiffe", stdin=bundle_of(s))
    granting = [entry("x1", admin=True), entry("x2", downstream=True), entry("x3", store_svid=True),
                entry("x4", federates_with=["spiffe://" + PARTNER])]
    marks = "/x1 (admin)", "/x2 (downstream)", "/x3 (store_svid)", "/x4 (trusts %s)" % PARTNER
    entries = many(45) + granting
    files = ["-set", "a", "-f", w.dir + "/a.json"]

    def check_question(*words):
        """An ordinary entry can have the SPIFFE ID of an administrator, so all entries are listed."""
        shown = declined(s, *words)
        has(words[0], shown, *marks, *("/w%d\r" % i for i in range(45)))
        has("the last lines of " + words[0], "\n".join(shown.splitlines()[-12:]),
            *(["admin or downstream rights in 2 of"] if words[0] == "snapshot" else marks[:2]))

    for wanted in entries, [{**e, "parent_id": ID + "/other"} for e in entries]:
        entries_file(w, "a.json", wanted)
        check_question("apply", *files)
        has("diff", Terminal(s, "diff", *files).ends(3), "25 more", *marks)
        has("apply -yes", Terminal(s, "apply", *files, "-yes").ends(0), "25 more", *marks)
        for words in ["show", last_change(s)], ["diff", "-from", last_change(s)]:
            has("history " + words[0], Terminal(s, "history", *words).ends(0), "5 more", *marks)
    check_question("history", "undo", last_change(s))
    entries_file(w, "a.json", granting)
    has("a short plan", Terminal(s, "diff", *files).ends(3), *marks)

    s.cli("snapshot", "save", w.dir + "/all.snap")
    apply(s, entries_file(w, "a.json", [entry("last")]), "-prune", "-allowDelete", "49")
    check_question("history", "undo", last_change(s))
    check_question("snapshot", "restore", w.dir + "/all.snap")
    s.cli("entry", "delete", "-entryID", json.loads(s.cli("entry", "show", "-output", "json"))["entries"][0]["id"])
    has("a restore that only creates", Terminal(s, "snapshot", "restore", w.dir + "/all.snap").ends(0), *marks[:2])

    partners = ["p%d.example" % i for i in range(35)]
    path = w.write("partners.yaml", "".join(relationship(td, bundle=bundle_of(s)) for td in partners))
    has("new trust", Terminal(s, "diff", "-set", "b", "-f", path).ends(3), "https://127.0.0.1:1/",
        *("%s %s" % (kind, td) for kind in ("bundle", "relationship") for td in partners))
