# SPDX-License-Identifier: Apache-2.0
"""Three nodes and more: founding, joining, losing the leader, members that come and go. Nothing acknowledged is ever missing."""
import json, os, re, threading, time

from cluster import *
from lib import *


@test("cluster-forms", limit=120)
def forms(w):
    """Three nodes from nothing; what is written through any of them is on all, and each tells the same of the cluster."""
    c = Cluster(w, steady=True)
    leader = c.leader()
    for i, n in enumerate(c.nodes):
        n.cli("entry", "create", "-parentID", "spiffe://example.org/node", "-spiffeID", "spiffe://example.org/e%d" % i, "-selector", "a:b")
    until("each has an authority of its own", lambda: all(m["x509_authority"] for m in leader.status()["members"]), 20)
    c.settle()

    def calm_views():
        """Each node's status as text and as JSON, from a time without an election or a silent member."""
        before = [n.status() for n in c.nodes]
        texts = [n.cli("cluster", "status") for n in c.nodes]
        after = [n.status() for n in c.nodes]
        is_calm = all(s["leader"] and s["survives"] for s in before + after) and "survives 0" not in "".join(texts)
        return is_calm and len({s["term"] for s in before + after}) == 1 and list(zip(c.nodes, texts, after))
    views = until("the cluster is calm", calm_views, 30)
    leader = next(n for n in c.nodes if n.name == views[0][2]["leader"])
    for n, text, s in views:
        same("entries of " + n.name, sorted(entries(n)), ["/e0", "/e1", "/e2"])
        same("what %s tells" % n.name, (s["node"], s["leader"], s["voters"], s["survives"], s["quorum"], s["trust_domain"], s["epoch"]),
             (n.name, leader.name, 3, 1, True, TD, 1))
        same("members", [(m["name"], m["voter"], m["state"], m["api_address"], m["peer_address"]) for m in s["members"]],
             [(o.name, True, "up", "127.0.0.1:%d" % o.port, "127.0.0.1:%d" % o.peer_port) for o in c.nodes])
        same("one leads", [m["name"] for m in s["members"] if m["role"] == "leader"], [leader.name])
        check(all(m["disk_free_mb"] > 0 and m["version"] for m in s["members"]), json.dumps(s))
        until("each has an authority that agents know (V8)", lambda: all(m["x509_authority"] for m in n.status()["members"]), 20)
        n.serves()
        n.wait_log("Cluster ready", 10)
        ready = re.search(r'msg="Cluster ready" leader=(\w+) name=%s role=(\w+) ' % n.name, n.log())  # who led then may have lost an election since
        check(ready and (ready[1] == n.name) == (ready[2] == "leader"), lambda: "%s does not say that the cluster is ready:\n%s" % (n.name, n.log()[-2000:]))
        has("pretty", text, "Leader           : " + leader.name, "Voters           : 3 (survives 1)")
    same("one cluster", len({n.status()["cluster_id"] for n in c.nodes}), 1)


@test("cluster-leader-killed", limit=180)
def leader_killed(w):
    """kill -9 of the leader under load, three times over: the others go on within 10 s, it comes back and catches up."""
    c = Cluster(w)
    load = Load(c.nodes, pause=0.02)  # so that writes are in flight at each kill
    load.goes_on()
    stalls = []
    for _ in range(3):
        victim = c.leader()
        load.targets = [n for n in c.nodes if n is not victim]
        victim.kill()
        stalls.append(load.goes_on(1))
        load.goes_on(20)
        victim.start()
        load.targets = list(c.nodes)
        c.settle()
        load.goes_on()
    want = load.stop()
    same_entries(c.settle(), want)
    w.note = "%d writes acknowledged, stalled %s s, slowest %.2f s, failures %s" % (
        load.acknowledged, ", ".join("%.2f" % s for s in stalls), load.slowest, sum(load.failures.values()))


@test("cluster-members", limit=240, slow=True)
def members(w):
    """Under load a fourth node joins, a member is removed, leadership moves, and all are restarted one by one."""
    c = Cluster(w)
    load = Load(c.nodes)
    load.goes_on()
    c.join()
    c.nodes[3].serves()
    until("n4 votes", lambda: c.nodes[0].member("n4")["voter"], 20)
    load.targets = list(c.nodes)
    load.goes_on()

    gone = next(n for n in c.nodes[:3] if n is not c.leader())
    load.targets = [n for n in c.nodes if n is not gone]
    time.sleep(0.1)
    asked = next(n for n in c.nodes if n is not gone)
    has("remove", asked.remove(gone.name), "Removed %s; 3 voters left, survives 1 failure" % gone.name)
    gone.exit_code(20)
    has("its last words", gone.log()[-2000:], "no longer a member")
    load.goes_on()
    rest = load.targets
    for n in rest:
        check(not any(m["name"] == gone.name and m["state"] != "removed" for m in n.status()["members"]), "%s still shows %s" % (n.name, gone.name))
    gone.spawn()  # by mistake
    check(gone.exit_code(30) != 0, "a removed node runs")
    load.goes_on()

    for n in rest:
        before = c.leader()
        if before is not n:
            found = re.match(r"Leader: (\S+) \(term (\d+)\), writes stalled (\d+) ms\n$", rest[0].cli("cluster", "transfer", n.name))
            check(found and found[1] == n.name, "transfer to " + n.name)
        load.goes_on()
    for n in rest:
        load.targets = [o for o in rest if o is not n]
        n.stop()
        load.goes_on()
        n.start()
        c.settle(*[o.name for o in rest])
        load.targets = list(rest)
        load.goes_on()
    want = load.stop()
    same_entries(c.settle(*[o.name for o in rest]), want)
    w.note = "%d writes acknowledged, slowest %.2f s, failures %s" % (load.acknowledged, load.slowest, sum(load.failures.values()))


@test("cluster-leave", limit=120, slow=True)
def leave(w):
    """A leader that leaves hands over first; who leaves is told so, closes its port, and ends; what it leaves behind is refused."""
    c = Cluster(w, 4)
    load = Load(c.nodes)
    load.goes_on()
    for voters, role in ((3, "leader"), (2, "follower")):
        leader = c.leader()
        gone = leader if role == "leader" else next(n for n in c.up() if n is not leader)
        load.targets = [n for n in c.up() if n is not gone]
        time.sleep(0.1)
        gone.await_own_authorities()
        mark, keys = gone.mark(), gone.stored_keys()
        same("what the %s is told" % role, gone.cli("cluster", "leave"),
             "Removed %s; %d voters left, survives %s\n" % (gone.name, voters, "1 failure" if voters == 3 else "0 failures"))
        check(gone.exit_code(20) != 0, "a supervisor may start it again")
        same("keys that it has kept", gone.stored_keys() & keys, set())
        has("its last words", gone.log(mark), "state=out", "it is no longer a member",
            "This node is no longer a member")
        load.goes_on()
        same("voters", load.targets[0].status()["voters"], voters)
    for n in c.up():
        status, _, err = n.cli("cluster", "leave", code=None)
        same("leave of two", status, 1)
        has("leave of two", err, "two voters")
    same_entries(c.settle(), load.stop())


@test("cluster-no-quorum", limit=120)
def no_quorum(w):
    """With one of three left nothing can be changed, and it says so; with a second one it goes on."""
    c = Cluster(w)
    until("the cluster survives one failure", lambda: c.leader().status()["survives"] == 1, 10)
    c.nodes[1].kill()
    c.nodes[2].kill()
    alone = c.nodes[0]
    until("no leader is heard", lambda: alone.status()["leader"] == "", 10)
    s = alone.status()
    same("quorum", (s["quorum"], s["survives"]), (False, 0))
    has("pretty", alone.cli("cluster", "status"), "no quorum", "n2 cannot be reached", "n3 cannot be reached")
    link = alone.link()
    _, code, text, _ = link.call("Entry.BatchCreateEntry", [{"entries": [{
        "spiffe_id": {"trust_domain": TD, "path": "/x"}, "parent_id": {"trust_domain": TD, "path": "/node"}, "selectors": [{"type": "a", "value": "b"}]}]}])
    same("a write (%s)" % text, wire.CODES[code], "Unavailable")
    alone.cli("cluster", "wait", "-leader", "-timeout", "2s", code=1)
    c.nodes[1].start()
    alone.cli("cluster", "wait", "-leader", "-members", "2")
    alone.cli("entry", "create", "-parentID", "spiffe://example.org/node", "-spiffeID", "spiffe://example.org/x", "-selector", "a:b")


@test("cluster-wait-names-cause", slow=True)
def wait_names_cause(w):
    """The server answers just before the command's deadline, so a stall at that moment hides the cause."""
    c = Cluster(w)
    until("the cluster survives one failure", lambda: c.leader().status()["survives"] == 1, 10)
    alone, *others = c.nodes
    for node in others:
        node.kill()
    until("the node has lost its leader", lambda: alone.status()["leader"] == "", 10)
    status, _, err = alone.cli("cluster", "wait", "-leader", "-timeout", "2s", code=None)
    same("wait", status, 1)
    has("wait", err, "has no contact with the leader")


@test("cluster-metadata", limit=90, slow=True)
def metadata(w):
    """Who answered, at which revision, and not before which one; one request id is one write, on whatever node."""
    c = Cluster(w)
    request = [{"entries": [{"spiffe_id": {"trust_domain": TD, "path": "/x"}, "parent_id": {"trust_domain": TD, "path": "/node"},
                             "selectors": [{"type": "a", "value": "b"}]}]}]
    ids, revision = set(), 0
    for n in c.nodes:
        link = n.link()
        made = answer(link.call("Entry.BatchCreateEntry", request, [("trefoil-request-id", "0123456789abcdef")]))["results"][0]
        same("status on " + n.name, made["status"].get("code", 0), 0)
        same("trefoil-node", link.headers.get("trefoil-node"), n.name)
        ids.add(made["entry"]["id"])
        revision = max(revision, int(link.headers["trefoil-revision"]))
        for keep, code in (("0", "InvalidArgument"), ("1 s", "InvalidArgument"), ("30", "OK")):
            result = link.call("Entry.BatchDeleteEntry", [{"ids": ["none"]}], [("trefoil-request-id", "0123456789abcde-" + n.name), ("trefoil-request-keep", keep)])
            same("an id that is kept for %s (%s)" % (keep, result[2]), wire.CODES[result[1]], code)
        link.close()
    same("entries made", len(ids), 1)
    for n in c.nodes:
        link = n.link()
        answer(link.call("Entry.CountEntries", [{}], [("trefoil-min-revision", str(revision))]))
        result = link.call("Entry.CountEntries", [{}], [("trefoil-min-revision", str(revision + 1000)), ("grpc-timeout", "2S")])
        same("code", wire.CODES[result[1]], "Unavailable")
        check(re.match(r"node '%s' has not reached revision %d \(it is at revision \d+\)$" % (n.name, revision + 1000),
                       result[2]), result[2])
        link.close()


@test("cluster-fresh", limit=120, slow=True)
def fresh(w):
    """What was acknowledged by one node is there at another at once: a no of its own state is confirmed first, then it looks again."""
    c = Cluster(w)
    leader = c.leader()
    other = next(n for n in c.nodes if n is not leader)
    admin, stranger, csr = leader.link(), other.link("tcp"), w.csr("key")[0]

    def lagging(write, link, method, request):
        """-> the answer to a call that is at the other node when it learns of the write."""
        os.kill(other.pid, signal.SIGSTOP)
        done = []
        try:
            made = write()
            t = threading.Thread(target=lambda: done.append(link.call(method, [request(made)])), daemon=True)
            t.start()
            time.sleep(0.03)
        finally:
            os.kill(other.pid, signal.SIGCONT)
        t.join(10 * SLOW)
        check(done, "%s is not answered" % method)
        return answer(done[0], method)

    def made(method, request):
        result = answer(admin.call(method, [request]))["results"][0]
        check(result["status"].get("code", 0) == 0, str(result))
        return result.get("entry", {}).get("id")
    for n in range(10):
        svid = lagging(lambda: answer(admin.call("Agent.CreateJoinToken", [{"ttl": 600}]))["value"], stranger, "Agent.AttestAgent", lambda token: {"params": {
            "data": {"type": "join_token", "payload": base64.b64encode(token.encode()).decode()}, "params": {"csr": csr}}})["result"]["svid"]
        link = other.link((w.save_chain("agent%d" % n, svid["cert_chain"]), w.dir + "/key.key"))
        signed = lagging(lambda: made("Entry.BatchCreateEntry", {"entries": [{"spiffe_id": {"trust_domain": TD, "path": "/x%d" % n},
                         "parent_id": svid["id"], "selectors": [{"type": "a", "value": "b"}]}]}),
                         link, "SVID.BatchNewX509SVID", lambda id: {"params": [{"entry_id": id, "csr": csr}]})["results"][0]
        check(signed["status"].get("code", 0) == 0, str(signed))
        lagging(lambda: made("Bundle.BatchCreateFederatedBundle", {"bundle": [{"trust_domain": "d%d.org" % n}]}),
                link, "Bundle.GetFederatedBundle", lambda _: {"trust_domain": "d%d.org" % n})
        link.close()


@test("cluster-refusals", limit=120, slow=True)
def refusals(w):
    """What must not happen is refused by name and remedy; a server without a cluster says so."""
    s = w.server().start()
    for words in (["status"], ["token"], ["remove", "n1"], ["transfer"], ["leave"], ["wait", "-leader"]):
        status, _, err = s.cli("cluster", *words, code=None)
        same("cluster %s without a cluster" % words, status, 1)
        has("cluster %s" % words, err, "no cluster {} block")
    c = Cluster(w, 2, steady=True)
    for words, want in ((["remove", "n2"], "two voters"), (["leave"], "two voters"), (["remove", "n9"], "no member is named 'n9'"),
                        (["transfer", "n9"], "no member is named 'n9'"),
                        (["remove"], "usage: trefoil cluster remove NAME"), (["wait"], "specify what to wait for")):
        status, _, err = c.nodes[0].cli("cluster", *words, code=None)
        same("cluster %s" % words, status, 1)
        has("cluster %s" % words, err, want)
    stranger = Node(w, "stranger")
    stranger.spawn()
    check(stranger.exit_code() != 0, "a node without data runs without -bootstrap and -join")
    has("its words", stranger.log(), "-bootstrap", "-join")
    stranger.spawn("-join", "join1.nonsense")
    check(stranger.exit_code() != 0, "a node joins with nonsense")
    once = c.nodes[1].token()
    c.add("-join", once)
    late = Node(w, "late")
    late.spawn("-join", once)
    check(late.exit_code(60) != 0, "a token for one use is used twice")
    has("the third still holds", c.nodes[2].cli("cluster", "status"), "Voters           : 3 (survives 1)")


@test("cluster-over-tcp", limit=120)
def over_tcp(w):
    """Commands over TCP: whoever is dead is passed over, a write is done once, and who may do what."""
    c = Cluster(w, server='  admin_ids = ["spiffe://example.org/admin"]', cluster='  admin_ids = ["spiffe://example.org/operator"]')
    bundle = w.write("bundle.pem", c.nodes[0].cli("bundle", "show"))
    servers = ",".join("127.0.0.1:%d" % p for p in [free_port()] + [n.port for n in c.nodes])

    def command(who, *words, code=0, env=None, also=("-server", servers)):
        cert, key = who
        done = run([SERVER, *words, *also, "-svid", cert, "-key", key, "-bundle", bundle], env=dict(os.environ, **(env or {})))
        check(done[0] == code, lambda: "%s: exit status %d, want %d\n%s%s" % (" ".join(words), done[0], code, done[1], done[2]))
        return done[1] + done[2]
    admin, operator, nobody = (w.mint(c.nodes[0], n, "spiffe://example.org/" + n) for n in ("admin", "operator", "nobody"))
    create = ["entry", "create", "-parentID", "spiffe://example.org/node", "-selector", "a:b", "-spiffeID"]
    command(admin, *create, "spiffe://example.org/e0")
    has("show", command(admin, "entry", "show", env={"TREFOIL_SERVERS": servers}, also=()), "spiffe://example.org/e0")
    token = command(admin, "token", "generate", "-spiffeID", "spiffe://example.org/a")
    check(re.match(r"Token: [0-9a-f-]{36}\n$", token), token)

    has("status", command(operator, "cluster", "status"), "Voters           : 3")
    has("status", command(admin, "cluster", "status", "-output", "json"), '"voters":3')
    has("token", command(admin, "cluster", "token", code=1), "authorization denied")
    has("token", command(operator, "cluster", "token"), "Token: join1.")
    has("an operator is no admin", command(operator, "entry", "show", code=1), "authorization denied")
    has("nobody", command(nobody, "cluster", "status", code=1), "authorization denied")

    victim = c.leader()
    victim.kill()
    began = time.monotonic()
    command(admin, *create, "spiffe://example.org/e1")
    took = time.monotonic() - began
    rest = [n for n in c.nodes if n is not victim]
    c.settle()
    for n in rest:
        same("entries", [p for p in entries(n) if p in ("/e0", "/e1")], ["/e0", "/e1"])
    for n in rest:
        n.kill()
    has("all dead", command(admin, "entry", "count", "-timeout", "2s", code=1), "connection refused")
    has("half of it", run([SERVER, "entry", "count", "-server", servers])[2], "-svid, -key and -bundle")
    has("no port", command(admin, "entry", "count", also=("-server", "localhost"), code=1), "expected HOST:PORT, got 'localhost'")
    w.note = "a write with the leader dead: %.2f s" % took


@test("cluster-workload-socket", limit=120, agent=True)
def workload_socket(w):
    """Commands over TCP as whoever an agent's Workload API says that this process is."""
    c = Cluster(w, 3, server='  admin_ids = ["spiffe://example.org/admin"]', cluster='  admin_ids = ["spiffe://example.org/admin"]')
    servers = ",".join("127.0.0.1:%d" % n.port for n in c.nodes)
    agent = w.agent(c.nodes[0]).start(c.nodes[0].call("Agent.CreateJoinToken", {"ttl": 600})["value"])
    also = ("-server", servers, "-workloadSocket", agent.sock)

    def command(*words, code=0, also=also):
        done = run([SERVER, *words, *also])
        check(done[0] == code, lambda: "%s: exit status %d, want %d\n%s%s" % (" ".join(words), done[0], code, done[1], done[2]))
        return done[1] + done[2]
    has("no SVID", command("entry", "count", "-timeout", "3s", code=1),
        "cannot fetch an X509-SVID from the Workload API at \"%s\"" % agent.sock)
    create_entry(c.nodes[1], "admin", agent.id(c.nodes[0]), OWN_UID)
    agent.wait_x509("admin")
    has("count", command("entry", "count"), "1 registration entr")
    command("entry", "create", "-parentID", "spiffe://example.org/node", "-spiffeID", "spiffe://example.org/e0", "-selector", "a:b")
    has("status", command("cluster", "status"), "Voters           : 3")
    c.leader().kill()
    has("show", command("entry", "show"), "spiffe://example.org/e0")
    has("no agent", command("entry", "count", also=("-server", servers, "-workloadSocket", "/nowhere"), code=1), "Workload API at \"/nowhere\"", "no such file")
    has("both", command("entry", "count", "-svid", "x", code=1),
        "-workloadSocket cannot be combined with -svid, -key or -bundle")


@test("drill-failover", limit=240, slow=True)
def drill(w):
    """The drill tells how long writes stall, that nothing is missing, and cleans up; kills are made good by a supervisor."""
    c = Cluster(w)
    sockets = ",".join(n.sock for n in c.nodes)

    def failover(*words, code=0):
        status, out, err = run([SERVER, "drill", "failover", "-socketPath", sockets, *words], seconds=150)
        check(status == code, lambda: "drill: exit status %d, want %d\n%s%s" % (status, code, out, err))
        return out if "json" in words and code == 0 else out + err
    report = os.path.join(w.dir, "report.html")
    has("pretty", failover("-rounds", "2", "-report", report), "Rounds           : 2 of 2 (transfer)", "Missing          : 0", "0 refused")
    page = open(report).read()
    has("html", page, "Failover drill: passed", "2 of 2 rounds (transfer)",
        *("<strong>%s</strong><small>slowest write " % n.name for n in c.nodes))
    same("what the page needs from elsewhere", re.findall(r"https?:|src=|href=|@import|url\(", page), [])
    has("no file for a report", failover("-report", w.dir + "/none/report.html", code=1), "/none/report.html", "no such file")
    told = json.loads(failover("-rounds", "4", "-output", "json"))
    same("told", (told["kind"], len(told["rounds"]), told["missing"], told["svids_refused"], told["renewals_refused"], told["passed"], told["given_up"]),
         ("transfer", 4, 0, 0, 0, True, 0))
    check(told["writes"] > 20 and told["svids"] > 2 and told["renewals"] > 2, json.dumps(told))
    same("entries left", entries(c.nodes[0]), {})
    same("agents left", c.nodes[0].cli("agent", "count"), "0 attested agents\n")

    has("no -yes", failover("-kind", "kill", code=1), "pass -yes")
    has("kind", failover("-kind", "fall", code=1), "transfer, step-down, stop, kill, replace, isolate or no-quorum")
    terms = c.nodes[0].status()["term"]
    told = json.loads(failover("-kind", "step-down", "-rounds", "3", "-output", "json"))
    same("step-down", (told["kind"], len(told["rounds"]), told["missing"], told["svids_refused"], told["ended"]), ("step-down", 3, 0, 0, ""))
    same("leaders that stepped down", sorted(r["from"] for r in told["rounds"]), ["n1", "n2", "n3"])
    check(c.nodes[0].status()["term"] >= terms + 3, "no elections")

    def has_new_leader(node):
        status, out, _ = node.cli("cluster", "status", "-output", "json", code=None)
        return status == 0 and json.loads(out)["leader"] not in ("", "n1")

    def supervise():  # to the end: children of a thread die with it
        while True:
            time.sleep(0.2)
            # If n1 restarted during the election, it could win.
            if not c.nodes[0].alive() and all(map(has_new_leader, c.nodes[1:])):
                c.nodes[0].spawn()
    threading.Thread(target=supervise, daemon=True).start()
    stalls = {}
    for kind in ("kill", "stop"):
        told = json.loads(failover("-rounds", "2", "-kind", kind, "-yes", "-output", "json"))
        same(kind, (len(told["rounds"]), told["missing"], told["svids_refused"], told["renewals_refused"], told["ended"]), (2, 0, 0, 0, ""))
        check(all(r["from"] == "n1" and r["to"] != "n1" for r in told["rounds"]), json.dumps(told))
        stalls[kind] = told["stalled_ms"]["max"]
    c.settle()
    for n in c.nodes:
        same("entries left on " + n.name, entries(n), {})
    c.nodes[1].kill()
    has("a cluster that stands nothing", failover(code=1), c.nodes[1].sock)
    w.note = "stall at a kill %d ms, at a stop %d ms" % (stalls["kill"], stalls["stop"])
