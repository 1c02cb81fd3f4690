# SPDX-License-Identifier: Apache-2.0
"""What a person types without reading, sees on a terminal, and breaks off (docs/operate/using-the-cli.md)."""
import glob

from cluster import *
from lib import *
from node_probes import page
from terminal import Terminal


def all_commands(*words):
    below = [line.split("\t")[0] for line in tool(SERVER, "complete", "--", "trefoil", *words, "").splitlines()]
    return {words: below} if below[0].startswith("-") else {k: v for word in below for k, v in all_commands(*words, word).items()}


@test("person-mistypes", slow=True)
def mistypes(w):
    """The last line helps; exit codes are SPIRE's, and under its name so is the text."""
    spire = w.dir + "/spire-server"
    os.symlink(SERVER, spire)
    for typed, status, last in (("cluser status", 127, "Did you mean `trefoil cluster`?"),
                                ("entry get", 1, "Did you mean `trefoil entry show`?"),
                                ("agnet list", 127, "Did you mean `trefoil agent`?"), ("entry frobnicate", 1, "Unknown command: entry frobnicate"),
                                ("entry show -spiffeid x", 1, "Did you mean -spiffeID?"), ("run --confg=x", 1, "Did you mean -config?"),
                                ("agent rnu", 1, "Did you mean `trefoil agent run`?"), ("agent run -confg x", 1, "Did you mean -config?"),
                                ("agent api fetch jtw", 1, "Did you mean `trefoil agent api fetch jwt`?"),
                                ("entry show -output yaml", 1, "Run `trefoil entry show -h`"),
                                ("x" * 5000, 127, "Unknown command: xxx")):
        code, _, err = run([SERVER] + typed.split())
        same(typed, code, status)
        has(typed, err.splitlines()[-1], last)
        check(last not in run([spire] + typed.split())[2], "spire-server says " + last)
    has("a wrong value", run([SERVER, "entry", "show", "-output", "yaml"])[2], "(pretty, table or json)")
    commands = all_commands()
    same("commands without -output", [words for words, flags in commands.items() if "-output" not in flags],
         [("agent", "api", "watch"), ("agent", "files"), ("agent", "run"), ("agent", "validate"), ("reload",),
          ("restart",), ("run",)])
    for group in {words[:-1] for words in commands}:
        code, _, err = run([SERVER, "help", *group])
        check(code == 0 and err.count("\n") < (45 if group else 84) and max(map(len, err.splitlines())) <= 80,
              "the help of %s is no screenful:\n%s" % (group, err))
        same("groups without a summary", re.findall(r"(?m)^    \w+ *$", err), [])
    for line, want in ("spire-server entry cr", "create\n"), ("spire-server token ", "generate\n"), ("spire-server entry show -pa", "-parentID\n"):
        same(line, run([spire, "spire-server"], env={"COMP_LINE": line + "rest", "COMP_POINT": str(len(line))}), (0, want, ""))
    s = w.server().start()
    status = json.loads(s.cli("status", "-output", "json"))
    same("the CAs in the status", len(status.pop("cas")), 1)
    same("the broken entries", status.pop("broken_entries")["count"], 0)
    same("status", status, {"health": "healthy", "problems": [], "cluster_id": "", "trust_domain": TD, "entries": 0,
                            "agents": 0, "agents_connected": 0})
    same("healthcheck", json.loads(s.cli("healthcheck", "-output", "json")), {"healthy": True})
    for conf, valid in (s.conf, True), (w.dir + '/"none', False):
        code, out, _ = run([SERVER, "validate", "-config", conf, "-output", "json"])
        same("validate", (code == 0, json.loads(out)["valid"]), (valid, valid))
    has("no bundle", s.cli(*"entry create -parentID spiffe://example.org/p -spiffeID spiffe://example.org/a -selector a:b".split(),
                           "-federatesWith", "other.org", code=None)[2], "`trefoil bundle set`")


@test("person-waits", limit=300, slow=True)
def waits(w):
    """What is waited for is shown; Ctrl-C leaves nothing behind."""
    port = free_port()
    n1 = Node(w, "n1", spread="1h", drain="10m",
              top='health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "%d" }' % port)
    wait = Terminal(n1, "cluster", "wait", "-members", "3", "-timeout", "200s").shows("cannot connect to the server")
    n1.start("-bootstrap")
    wait.shows("1 of 3 members are up")
    for name in "n2", "n3":
        Node(w, name, spread="1h").start("-join", n1.token())
    wait.ends(0)
    same("voters", n1.status()["voters"], 3)

    for args, words in (("bench", "-load", "entry", "-clients", "1", "-for", "5m"), "Measuring entry ("), (("drill", "failover", "-rounds", "100"), "Round 1 of 100"):
        Terminal(n1, *args).shows(words).ctrl_c()
        same("left by " + args[0], (entries(n1), n1.call("Agent.CountAgents")), ({}, {}))
    prepared = Terminal(n1, "localauthority", "x509", "prepare").shows("when all agents will have received it").ends(0)
    w.attest(n1, "agent")
    has("too soon",
        n1.cli("localauthority", "x509", "activate", "-authorityID", re.search(r"ID: (\w+)", prepared)[1],
               code=None)[2], "Warning: authority ", " may not reach all agents until ")
    has("the old one", n1.cli("localauthority", "x509", "show", code=None)[2], "1 agent still has an SVID")

    n1.cli("cluster", "transfer", "n1")
    has("remove", Terminal(n1, "cluster", "remove", "n3").shows("Waiting 30 s for agents").ctrl_c(),
        "run the same command again")
    has("once more", n1.cli("cluster", "remove", "n3", "-revoke", "-renewIn", "0s"), "Revoked 2 authorities")
    table = Terminal(n1, "status").visible_text().partition("Warning")[0]
    check(max(map(len, table.splitlines())) <= 80 and "n3" not in table and "Removed members not shown: 1" in table,
          table)
    has("a pipe", n1.cli("status", "-all"), "API ADDRESS", "n3")

    n1.freeze()
    Terminal(n1, "snapshot", "save", w.dir + "/f.snap").shows("Taking a snapshot (").ctrl_c()
    same("left by snapshot save", glob.glob(w.dir + "/f.snap*"), [])
    n1.resume()
    n1.child.terminate()
    n1.wait_log("Draining before shutdown", 30)
    status, body = page(port, "/ready")
    same("/ready", status, 500)
    has("/ready", json.dumps(body), '"not_ready_err": "this server is stopping"')


@test("person-restores", slow=True)
def restores(w):
    """Nothing is deleted unnamed, and what is named is what is done."""
    s, snap, parent = w.server().start(), w.dir + "/f.snap", "spiffe://example.org/host"
    s.cli("bundle", "set", "-id", "other.org", stdin=s.cli("bundle", "show"))
    s.cli("federation", "create", "-trustDomain", "other.org", "-bundleEndpointURL", "https://127.0.0.1:1", "-bundleEndpointProfile", "https_web")
    token = s.cli("token", "generate", "-spiffeID", parent).split()[1]  # a snapshot hides it
    create_entry(s, "federated", parent, "a:b", more=("-federatesWith", "other.org"))
    changed = create_entry(s, "changed", parent, "a:b")
    many = [{"spiffe_id": "spiffe://example.org/many/%d" % n, "parent_id": parent, "selectors": [{"type": "a", "value": "b"}]} for n in range(450)]
    s.cli("entry", "create", "-data", "-", stdin=json.dumps({"entries": many}))
    s.cli("snapshot", "save", snap)
    w.attest(s, "agent", token)
    before, saved = entries(s), time.time()

    def restore(*flags):
        return {action: sorted(c["id"] for c in some) for action, some in json.loads(s.cli("snapshot", "restore", snap, *flags, "-output", "json")).items()}
    same("nothing differs", restore("-dry-run"), {"create": [], "change": [], "delete": []})
    gone = [found[0][0] for path, found in before.items() if path != "/changed"]
    s.call("Entry.BatchDeleteEntry", {"ids": gone})
    s.cli("federation", "delete", "-id", "other.org")
    s.cli("bundle", "delete", "-id", "other.org")
    s.call("Entry.BatchUpdateEntry", {"entries": [{"id": changed, "hint": "new"}], "input_mask": {"hint": True}})
    later = create_entry(s, "later", parent, "a:b")
    now, missing = entries(s), sorted(gone + ["other.org"] * 2)
    same("the plan", restore("-dry-run"), {"create": missing, "change": [changed], "delete": [later]})
    has("asked", Terminal(s, "snapshot", "restore", snap).shows("Type yes").ends(1, "no\n"), "delete entry %s spiffe://example.org/later" % later)
    same("entries after both", entries(s), now)
    until("what is made gets a later date", lambda: time.time() > saved + 1, 5)
    same("brought back", restore("-missing-only"), {"create": missing, "change": [], "delete": []})
    same("entries", entries(s), {**before, **now})
    # The entries that were created again have a later creation time, which a full restore reverts.
    same("the plan then", restore("-dry-run"), {"create": [], "change": sorted(gone + [changed]), "delete": [later]})
    s.cli("explain", "-spiffeID", "spiffe://example.org/federated")  # its agent is the one of the token
    status, _, err = s.cli("snapshot", "restore", snap, "-yes", code=None)
    has("a script is told, and not asked", err, "delete entry " + later, "change entry " + changed)
    same("entries at the end", (status, entries(s)), (0, before))
