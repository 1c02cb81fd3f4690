# SPDX-License-Identifier: Apache-2.0
"""`diff` and `apply` at this version (docs/use/apply.md)."""
import json
import os
import random
import signal
import time

from apply_files import (ID, PARTNER, apply, bundle_of, converges, diff, entries_file, entry, many, refused, related,
                         relationship, static_entry, stored)
from cluster import Cluster, Node
from lib import SERVER, Process, check, create_entry, free_port, has, run, same, test, until
from logins import Laptop
from terminal import Terminal

LARGE = "h" * 1000  # about 900 entries with this hint fill one request


def ids(name, entries):
    return sorted("set.%s.%s" % (name, e["entry_id"]) for e in entries)


@test("apply-converges")
def apply_converges(w):
    """The plan, its exit codes and its JSON. Equal entries are not written, whatever their order."""
    s = w.server().start()
    web, db = entry("web", ["unix:uid:1", "unix:gid:2"], dns_names=["a.example", "b.example"]), entry("db")
    path = entries_file(w, "in/1.json", [web, dict(db, x509_svid_ttl=3600)])
    said = diff(s, path, code=3, says=["+ entry set.a.web  %s/web\n" % ID, "    selectors: [unix:gid:2, unix:uid:1]\n",
                                       "Plan: create 2, change 0, delete 0, unchanged 0"])
    check("Error" not in said, said)
    same("entries after diff", stored(s), {})
    converges(s, path, says="Created 2, changed 0, deleted 0, unchanged 0 (")
    first = stored(s)

    entries_file(w, "in/1.json", [dict(db, x509_svid_ttl=3600)])
    entries_file(w, "in/2.json", [dict(web, selectors=web["selectors"][::-1], admin=False, hint="")])
    apply(s, w.dir + "/in", "-prune", says="Created 0, changed 0, deleted 0, unchanged 2")
    same("entries after reordering", stored(s), first)

    entries_file(w, "in/1.json", [dict(db, x509_svid_ttl=600, hint="two\nlines \x1b[0m")])
    entries_file(w, "in/2.json", [dict(web, dns_names=web["dns_names"][::-1])])
    diff(s, w.dir + "/in", code=3, says=["~ entry set.a.db", "    x509_svid_ttl: 3600 -> 600\n",
                                         r'    hint: "" -> "two\nlines \x1b[0m"',
                                         "    dns_names: [a.example, b.example] -> [b.example, a.example]\n"])
    plan = json.loads(diff(s, w.dir + "/in", "-output", "json", code=3))
    same("the counts", [plan[key] for key in ("create", "change", "delete", "unchanged", "written")], [0, 2, 0, 0, 0])
    step = plan["steps"][0]
    same("a step", (step["action"], step["kind"], step["name"], step["state"], step["fields"]),
         ("change", "entry", "set.a.db", "pending", ["x509_svid_ttl", "hint"]))
    same("its values", (step["before"]["x509_svid_ttl"], step["after"]["x509_svid_ttl"]), (3600, 600))
    done = json.loads(apply(s, w.dir + "/in", "-output", "json"))
    same("the result", (done["written"], done["atomic"], done["revision"] > 0), (2, True, True))
    same("the order of the DNS names", stored(s)["set.a.web"]["dns_names"], ["b.example", "a.example"])
    has("standard input", s.cli("apply", "-f", "-", "-set", "a", stdin=static_entry("new")), "Created 1,")

    # The server deletes expired entries, so apply must not create them again.
    path = entries_file(w, "old.json", [entry("old", entryExpiry=1000), entry("later", entryExpiry=4102444800)])
    converges(s, path, name="b", says=["Skipped: ", "old.json:", "entry set.b.old: it expired at 1970-", "Created 1,",
                                       "expires_at: 2100-01-01T00:00:00Z"])


@test("apply-reads-exports")
def reads_exports(w):
    """Every field of an entry survives `export entries` and `entry show -output json`."""
    s = w.server().start()
    s.cli("bundle", "set", "-id", "spiffe://" + PARTNER, stdin=s.cli("bundle", "show"))
    create_entry(s, "full", ID + "/node", "unix:uid:1", "unix:gid:2", more=[
        "-entryID", "set.a.full", "-x509SVIDTTL", "600", "-jwtSVIDTTL", "60", "-federatesWith", PARTNER, "-admin",
        "-downstream", "-entryExpiry", "4102444800", "-dns", "b.example", "-dns", "a.example", "-hint", "a hint",
        "-disableX509SVIDPrefetch", "-jwtSVIDIncludeJTI"])
    create_entry(s, "stored", ID + "/node", "aws:name:x", more=["-entryID", "set.a.stored", "-storeSVID"])
    for name, text in (("export.json", s.cli("export", "entries", "-set", "a")),
                       ("show.json", s.cli("entry", "show", "-output", "json"))):
        diff(s, w.write(name, text), "-prune", says="No differences, unchanged 2")


@test("apply-owns-its-set")
def owns_its_set(w):
    """Pruning stays within the set, and a similar entry is replaced only on request."""
    s = w.server().start()
    apply(s, entries_file(w, "a.json", [entry("kept"), entry("gone")]))
    apply(s, entries_file(w, "ab.json", [entry("other")]), name="ab")
    by_hand = create_entry(s, "manual", ID + "/node", "unix:user:manual")
    create_entry(s, "pod", ID + "/node", "k8s:pod-uid:1", more=["-entryID", "registrar.prod.1"])
    s.cli("token", "generate", "-spiffeID", ID + "/alias")
    before = stored(s)

    path = entries_file(w, "a.json", [entry("kept")])
    apply(s, path, says="deleted 0")
    converges(s, path, "-prune", says=["- entry set.a.gone", "deleted 1"])
    del before["set.a.gone"]
    same("the entries after pruning", stored(s), before)

    path = entries_file(w, "a.json", [entry("kept"), entry("manual"), entry("other"), entry("new")])
    refused(s, path, "-prune", says=["a.json:", "entry '%s' has the same SPIFFE ID" % by_hand, "Pass -adopt",
                                     "from the set 'ab'", "2 problems"])
    converges(s, path, "-adopt", says="Created 3, changed 0, deleted 2")
    check(by_hand not in stored(s) and "set.a.manual" in stored(s), "the entry was not adopted")

    # Two entries swap their identities, and a third gets a new name.
    path = entries_file(w, "a.json", [dict(entry("kept"), entry_id="manual"), dict(entry("manual"), entry_id="kept"),
                                      dict(entry("other"), entry_id="renamed"), entry("new")])
    refused(s, path, says="If you renamed the entry, pass -prune")
    converges(s, path, "-prune", says="Created 1, changed 2, deleted 1")


@test("apply-refuses-mass-deletion")
def refuses_mass_deletion(w):
    s = w.server().start()
    apply(s, entries_file(w, "a.json", many(70)))
    apply(s, entries_file(w, "a.json", many(56)), "-prune", says="deleted 14")  # exactly a fifth
    path = entries_file(w, "a.json", many(44))
    refused(s, path, "-prune", says=["12 of 56 entries", "-allowDelete 12"])
    refused(s, path, "-prune", "-allowDelete", "11", says="-allowDelete 12")
    apply(s, path, "-prune", "-allowDelete", "12", says="deleted 12")
    apply(s, entries_file(w, "a.json", many(34)), "-prune", says="deleted 10")
    renamed = [dict(e, entry_id="new-" + e["entry_id"]) for e in many(34)]
    apply(s, entries_file(w, "a.json", renamed), "-prune", says="Created 34, changed 0, deleted 34")

    apply(s, entries_file(w, "b.json", many(2, "b")), name="b")
    empty = entries_file(w, "b.json", [])
    refused(s, empty, "-prune", name="b", says="the files define nothing")
    refused(s, w.write("only.yaml", relationship()), "-prune", name="b", says="2 of 2 entries")
    converges(s, empty, "-prune", "-allowDelete", "2", name="b", says="deleted 2")


@test("apply-refuses-mistakes")
def refuses_mistakes(w):
    """One mistake, and nothing changes."""
    s = w.server().start()
    apply(s, entries_file(w, "a.json", [entry("kept")]))
    good = static_entry("good")
    os.mkdir(w.dir + "/empty")
    refused(s, w.dir + "/empty", "-prune")
    for name, text, says in (
            ("cut.json", json.dumps({"entries": many(2)}, indent=1)[:-40], "cut.json:"),
            ("cut.yaml", good + "  hint: cut-off-in-the-mid", "cut.yaml"),
            ("key.yaml", static_entry("x", dnsName=["a.example"]), ["key.yaml:10", "dnsName"]),
            ("second.yaml", good + static_entry("x", spiffeID="web"), "second.yaml:1"),
            ("foreign.yaml", good + static_entry("x", spiffeID="spiffe://other.example/x"), "foreign.yaml:1"),
            ("bundle.yaml", good + static_entry("x", federatesWith=[PARTNER]), ["bundle.yaml:1", "has no bundle"])):
        refused(s, w.write(name, text), "-prune", says=says)
    path = w.write("good.yaml", good)
    for flags, says in ((["-f", path, "b.yaml", "-set", "a", "-prune"], 'unexpected argument "b.yaml"'),
                        (["-set", "a"], "-f is required"), (["-f", path], "-set is required"),
                        (["-f", path, "-set", "a.b"], "a.b"),
                        (["-f", path, "-set", "a", "-allowDelete", "1"], "needs -prune")):
        status, _, err = s.cli("apply", *flags, code=None)
        same(says, status, 1)
        has("the error", err, says)
    same("the entries", list(stored(s)), ["set.a.kept"])

    # Only the server knows its naming policy.
    strict = Node(w, "strict", td="prod.example.org", top='naming { mode = "enforce" }').start("-bootstrap")
    text = "".join(static_entry(name, spiffeID="spiffe://prod.example.org" + path,
                                parentID="spiffe://prod.example.org/node")
                   for name, path in (("good", "/region/eu/service/web"), ("bad", "/web")))
    refused(strict, w.write("naming.yaml", text), says=["naming.yaml:1", "entry set.a.bad: ", "1 problem;"])


@test("apply-federation", slow=True)
def federation(w):
    """The file's bundle is only the first one, and the configuration's relationships stay."""
    port = free_port()
    partner = Node(w, "partner", td=PARTNER, server='federation { bundle_endpoint { address = "127.0.0.1" port = %d '
                   'profile "https_spiffe" {} } }' % port).start("-bootstrap")
    s = w.server(server='federation { federates_with "fixed.example" { bundle_endpoint_url = "https://127.0.0.1:1" '
                 'bundle_endpoint_profile "https_web" {} } }').start()
    url, first, web = "https://127.0.0.1:%d" % port, bundle_of(partner), static_entry("web", federatesWith=[PARTNER])
    refused(s, w.write("f.yaml", relationship(url=url) + web), says="Add the first bundle to the relationship")
    path = w.write("f.yaml", web + relationship(url=url, bundle=first))
    said = converges(s, path, says="Created 3,")
    same("the order", [line.split()[1] for line in said.splitlines() if line[0] == "+"],
         ["bundle", "relationship", "entry"])

    def authorities():
        return s.call("Bundle.GetFederatedBundle", {"trust_domain": PARTNER}).get("x509_authorities", [])
    before = len(authorities())
    partner.cli("localauthority", "x509", "prepare")
    until("the new CA is fetched", lambda: s.cli("federation", "refresh", "-id", PARTNER, code=None)[0] == 0 and
          len(authorities()) > before, 20)
    fetched = authorities()
    converges(s, path, says="Created 0, changed 0")
    converges(s, w.write("f.yaml", web + relationship(url=url + "/moved", bundle=first)),
              says="bundle_endpoint_url: %s -> %s/moved" % (url, url))
    same("the bundle", authorities(), fetched)

    path = w.write("f.yaml", web + relationship("second.example"))
    apply(s, path, "-prune")
    same("relationships without -pruneFederation", sorted(related(s)), [PARTNER, "second.example"])
    converges(s, path, "-pruneFederation", says=["- relationship " + PARTNER, "deleted 1"])
    same("the bundle of the deleted relationship", authorities(), [])
    refused(s, w.write("f.yaml", web), "-pruneFederation", says="1 of 1 relationships")
    has("the configuration's relationship", s.cli("federation", "refresh", "-id", "fixed.example", code=None)[2],
        "127.0.0.1:1")


@test("apply-cannot-print")
def cannot_print(w):
    """Exit code 1 alone would suggest that nothing was written."""
    s = w.server().start()
    path = entries_file(w, "a.json", many(2))

    def fails(redirection, *args):
        status, _, err = run(["sh", "-c", 'exec "$@" ' + redirection, "sh", SERVER, *args, "-socketPath", s.sock])
        same("the exit status", status, 1)
        return err
    for redirection in ">/dev/full", ">&-":
        has("apply", fails(redirection, "apply", "-f", path, "-set", "a"), "cannot print", "nothing was changed")
    same("the entries", stored(s), {})
    has("apply", fails(">/dev/full", "apply", "-f", path, "-set", "a", "-output", "json"), "the whole plan was written")
    has("undo", fails(">/dev/full", "history", "undo", "1"), "cannot print", "nothing was changed")
    same("the entries", sorted(stored(s)), ids("a", many(2)))


@test("apply-asks")
def asks(w):
    """On a terminal, apply shows the plan and asks. A plan that is outdated by then changes nothing."""
    s = w.server().start()
    path = entries_file(w, "a.json", many(2))

    def asked(*flags):
        return Terminal(s, "apply", "-f", path, "-set", "a", *flags).shows("Type yes")
    has("no", asked().ends(1, "no\n"), "entry set.a.w0", "Plan: create 2, change 0, delete 0.", "nothing was changed")
    asked().ctrl_c()
    same("the entries", stored(s), {})
    has("yes", asked().ends(0, "yes\n"), "Created 2,")
    has("nothing to ask", Terminal(s, "apply", "-f", path, "-set", "a").ends(0), "unchanged 2")

    entries_file(w, "a.json", many(3, hint="new"))
    waiting = asked()
    s.call("Entry.BatchUpdateEntry", {"entries": [{"id": "set.a.w1", "hint": "by hand"}], "input_mask": {"hint": True}})
    before = stored(s)
    has("a conflict", waiting.ends(1, "yes\n"), "entry set.a.w1: it was changed", "nothing was changed")
    same("the entries after a conflict", stored(s), before)

    # The two plans write different entries. Together, they would leave a mix of both files.
    waiting = asked("-prune")
    apply(s, entries_file(w, "other.json", [entry("x")]))
    has("a concurrent apply", waiting.ends(1, "yes\n"), "another command has changed the set 'a'")

    before = stored(s)
    status, _, err = run([SERVER, "apply", "-f", path, "-set", "a", "-socketPath", s.sock],
                         env={"TREFOIL_SET": "plan.max_age_ms=0"})
    same("an old plan", (status, "older than 30 minutes" in err, stored(s)), (1, True, before))

    entries_file(w, "a.json", many(100, "long") + [entry("a-root", admin=True)])
    shown = Terminal(s, "apply", "-f", path, "-set", "a", "-yes").visible_text()
    has("a long plan", shown, "/a-root (admin)", "... and 80 more to create", "Created 101,")
    check(shown.count("\n") < 30, shown)


@test("apply-in-parts", slow=True)
def in_parts(w):
    """A plan above 1 MiB is checked as a whole. If it stops midway, the same command does the rest."""
    s = w.server().start()
    federation = w.write("f.yaml", relationship(bundle=bundle_of(s)))
    entries = many(2000, hint=LARGE, federates_with=[PARTNER])
    path = entries_file(w, "a.json", entries[:-1] + [dict(entries[-1], federates_with=[PARTNER, "second.example"])])
    refused(s, path, "-f", federation, says=["set.a.w1999: it federates with 'second.example'", "1 problem;"])

    # This entry, which is in the last part, only gains a trust domain whose bundle the first part creates.
    apply(s, entries_file(w, "a.json", [entry("w0", hint=LARGE)]))
    entries_file(w, "a.json", entries)
    argv = ["env", "--default-signal=INT", SERVER, "apply", "-f", path, "-f", federation, "-set", "a", "-socketPath",
            s.sock, "-yes"]
    cli = Process(w, "interrupted", argv).spawn()
    while "Writing part 1 of 3" not in cli.log() and cli.alive():
        time.sleep(0.001)
    cli.child.send_signal(signal.SIGINT)
    cli.exit_code()
    if "Created 2001, changed 1" not in cli.log():  # on a busy machine, the signal can come too late
        has("Ctrl-C", cli.log(), "%d of 2002 steps were written" % (len(stored(s)) + 1))
    converges(s, path, "-f", federation)
    same("the trust domains", stored(s)["set.a.w0"]["federates_with"], [PARTNER])

    # Each entry is in the same part as the one that it replaces.
    renamed = [dict(e, entry_id="new-" + e["entry_id"]) for e in entries]
    apply(s, entries_file(w, "a.json", renamed), "-prune",
          says=["part 3 of 3", "Created 2000, changed 0, deleted 2000"])
    # A chain in which each entry takes the place of the next is longer than a part.
    shifted = [dict(entry("w%d" % (i + 1)), entry_id="new-w%d" % i, hint=LARGE) for i in range(2000)]
    converges(s, entries_file(w, "a.json", shifted), says=["part 3 of 3", "changed 2000"])
    # A ring of that length cannot be written in any order.
    ring = [dict(e, entry_id=shifted[i - 1]["entry_id"]) for i, e in enumerate(shifted)]
    refused(s, entries_file(w, "a.json", ring), says="has the same SPIFFE ID")


@test("apply-in-parts-is-one-change", slow=True)
def parts_are_one_change(w):
    """The undo also needs parts. It deletes the bundle last, and only if no other entry uses the bundle."""
    s = w.server().start()
    until("the history is recorded", lambda: "Recording the change history" in s.log(), 20)
    federation = w.write("f.yaml", relationship(bundle=bundle_of(s)))
    apply(s, entries_file(w, "a.json", many(1100, hint=LARGE)))
    path = entries_file(w, "a.json", many(1100, hint=LARGE, federates_with=[PARTNER]))
    done = json.loads(s.cli("apply", "-f", path, "-f", federation, "-set", "a", "-yes", "-output", "json"))
    same("the result", (done["written"], done["atomic"]), (1102, False))
    user = create_entry(s, "user", ID + "/node", "unix:uid:1", more=["-federatesWith", PARTNER])
    undo = "history", "undo", str(done["history_change"]), "-yes"
    has("a bundle in use", s.cli(*undo, code=None)[2], user, "nothing was changed")
    s.cli("entry", "delete", "-entryID", user)
    has("the undo", s.cli(*undo), "changed 1100, deleted 2")
    diff(s, entries_file(w, "a.json", many(1100, hint=LARGE)), "-prune", "-pruneFederation")


@test("apply-in-cluster", slow=True, limit=300)
def in_cluster(w):
    """An apply is all or nothing when the leader dies, concurrent ones do not mix, and a plan needs a leader."""
    cluster = Cluster(w, log="INFO")

    def start(node, name, path, *flags):
        return Process(w, name, [SERVER, "apply", "-f", path, "-set", "a", "-socketPath", node.sock, *flags]).spawn()
    for round in range(3):
        files = [many(5, "%s%d-" % (side, round)) for side in "xy"]
        both = [start(node, "race%d%d" % (round, i), entries_file(w, "race%d.json" % i, files[i]), "-prune",
                      "-allowDelete", "5") for i, node in enumerate(cluster.nodes[:2])]
        codes = sorted(p.exit_code() for p in both)
        check(codes in ([0, 0], [0, 1]), lambda: "%s\n%s%s" % (codes, both[0].log(), both[1].log()))
        check(sorted(stored(cluster.nodes[2])) in [ids("a", f) for f in files], "the two files were mixed")

    # At the socket, the command can only report that the outcome is unknown. A login retries at another node.
    laptop = Laptop(w).login(cluster.nodes[0])
    for how in "socket", "login":
        entries, before, leader = many(1000, how), sorted(stored(cluster.nodes[0])), cluster.leader()
        flags = "-f", entries_file(w, "a.json", entries), "-set", "a", "-prune", "-allowDelete", "1000"
        servers = ",".join("%s:%d" % (n.host, n.port) for n in sorted(cluster.nodes, key=lambda n: n is not leader))
        where = ["-socketPath", leader.sock] if how == "socket" else ["-server", servers]
        cli = Process(w, how, [SERVER, "apply", *flags, *where], laptop.env).spawn()
        while "- entry " + before[-1] not in cli.log() and cli.alive():  # the plan's last line
            time.sleep(0.001)
        time.sleep(random.uniform(0, 0.03))
        leader.kill()
        code, survivor = cli.exit_code(), cluster.leader()
        allowed = {0: [ids("a", entries)]}
        if how == "socket":
            allowed.update({1: [before], 2: [before, ids("a", entries)]})
        check(sorted(stored(survivor)) in allowed.get(code, []), "exit status %d\n%s" % (code, cli.log()[-500:]))
        survivor.cli("apply", *flags)
        leader.start()
        same("the entries after a second run", sorted(stored(leader)), ids("a", entries))

    for node in cluster.nodes[1:]:
        node.kill()
    alone = cluster.nodes[0]
    until("the node has no leader", lambda: not alone.status()["leader"], 20)
    diff(alone, w.dir + "/a.json", "-timeout", "3s", code=1, says="leader")
