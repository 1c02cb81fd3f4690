# SPDX-License-Identifier: Apache-2.0
"""What a node answers with and without a leader (availability.md): agents live on without a quorum, nobody is denied by a
node that cannot know, a node that may not answer holds no port."""
import json, re, time

from cluster import *
from lib import *
from node_probes import code_of, page, tcp_open

DENIED, INVALID, NOT_FOUND = 7, 3, 5


def set_spread(n, spread):
    """Changes authority_spread from the node's next start on."""
    with open(n.conf) as f:
        text = f.read()
    n.world.write(n.name + ".conf", re.sub(r'authority_spread = "\w+"', 'authority_spread = "%s"' % spread, text))


def entry(n, name, *more):
    n.cli("entry", "create", "-parentID", n.agent_id, "-spiffeID", "spiffe://example.org/" + name, "-selector", OWN_UID, *more)


def bogus_attestation(w):
    csr, _ = w.csr("bogus")
    return {"params": {"data": {"type": "join_token", "payload": "Ym9ndXM="}, "params": {"csr": csr}}}


def serial(w, agent):
    """Of the SVID that a workload gets now."""
    folder = w.dir + "/svid"
    os.makedirs(folder, exist_ok=True)
    agent.api("fetch", "x509", "-write", folder, code=0)
    return tool("openssl", "x509", "-in", folder + "/svid.0.pem", "-noout", "-serial")


@test("states-alone", limit=240, agent=True)
def alone(w):
    """Two of three nodes die: the agent at the third one goes on, writes wait for a quorum, no stranger is denied; then all is as before."""
    c = Cluster(w)
    n1, others = c.nodes[0], c.nodes[1:]
    agent = w.agent(n1).start(n1.cli("token", "generate").split(": ")[1].split()[0])
    n1.agent_id = agent.id(n1)
    entry(n1, "short", "-x509SVIDTTL", "30", "-jwtSVIDTTL", "20")
    agent.wait_x509("short")
    stranger, stranger_id = w.attest(n1, "stranger")
    n1.cli("agent", "evict", "-spiffeID", stranger_id)
    c.settle()

    for n in others:
        n.kill()
    n1.wait_log("state=alone", 20)
    before = serial(w, agent)
    check(claims(agent.jwt("a%d" % time.monotonic_ns(), "short"))["sub"].endswith("/short"), "a JWT-SVID")
    for uri in "ab":
        check(w.mint(n1, uri, "spiffe://example.org/" + uri), "minted")

    status, _, err = n1.cli("token", "generate", code=None)
    check(status == 1, "a write without a quorum: exit status %d" % status)
    has("a write without a quorum", err, "no leader: 1 of 3 voters reachable from 'n1' (n2: ")
    for kind in ("x509", "jwt"):
        status, _, err = n1.cli("localauthority", kind, "prepare", code=None)
        check(status == 1, "an authority without a quorum: exit status %d" % status)
        has("an authority without a quorum", err, "no leader: 1 of 3 voters reachable from 'n1' (n2: ")
    same("an unknown agent", code_of(n1, "Entry.GetAuthorizedEntries", {}, stranger)[0], UNAVAILABLE)
    same("a bogus token", code_of(n1, "Agent.AttestAgent", bogus_attestation(w), "tcp")[0], UNAVAILABLE)
    code, _, trailers = code_of(n1, "Entry.CountEntries", {})
    same("a count", code, 0)
    check(int(trailers["trefoil-stale"]) >= 9, str(trailers))
    status, out, err = n1.cli("entry", "count", code=None)
    same("the CLI's count", (status, out), (0, "1 registration entry\n"))
    has("the CLI says so", err, "Warning: the server has no contact with the leader; its data is ")
    same("what is not here", code_of(n1, "Entry.GetEntry", {"id": "none"})[0], UNAVAILABLE)
    n1.serves()
    until("the SVID is renewed without a leader", lambda: serial(w, agent) != before, 60)
    check(n1.status()["signing_budget_s"] < 3600, "the budget runs down")

    for n in others:
        n.start()
    n1.wait_log("state=led", 20, n1.log().rfind("state=alone"))
    same("an unknown agent", code_of(n1, "Entry.GetAuthorizedEntries", {}, stranger)[0], DENIED)
    same("a bogus token", code_of(n1, "Agent.AttestAgent", bogus_attestation(w), "tcp")[0], INVALID)
    same("what is nowhere", code_of(n1, "Entry.GetEntry", {"id": "none"})[0], NOT_FOUND)
    check("trefoil-stale" not in code_of(n1, "Entry.CountEntries", {})[2], "no age")
    entry(n1, "later")
    agent.wait_x509("short", "later")
    check(agent.alive(), "the agent lives")
    c.settle()


@test("states-budget", limit=180, slow=True)
def budget(w):
    """Without a leader past max_staleness a node gives up its port, and keeps its socket; a leader brings it back."""
    health = free_port()
    checks = 'health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "%d" }' % health
    c = Cluster(w, cluster='max_staleness = "14s"', top=lambda name: checks if name == "n1" else "")
    n1 = c.nodes[0]
    for n in c.nodes[1:]:
        n.kill()
    n1.wait_log("state=alone", 20)
    check(tcp_open(n1), "alone it serves")
    n1.wait_log("state=out", 40, n1.log().rfind("state=alone"))
    until("the port is closed", lambda: not tcp_open(n1), 5)
    has("the reason", n1.log(), "its signing budget (max_staleness) is used up")
    csr, _ = w.csr("late", "spiffe://example.org/late")
    same("signing past the budget", code_of(n1, "SVID.MintX509SVID", {"csr": csr})[0], UNAVAILABLE)
    code, _, trailers = code_of(n1, "Entry.CountEntries", {})
    same("the socket answers", (code, "trefoil-stale" in trailers), (0, True))
    same("the budget", n1.status()["signing_budget_s"], 0)

    n1.kill()  # over a restart it is still spent
    restart = n1.mark()
    n1.spawn()
    until("the socket is there", lambda: n1.cli("cluster", "status", code=None)[0] == 0, 20)
    # The write waits for a leader for as long as the node does. With a budget, the node would now be alone.
    has("a write", n1.cli("token", "generate", code=None)[2], "no leader")
    same("the budget after the restart", n1.status()["signing_budget_s"], 0)
    check(not tcp_open(n1), "the budget does not begin again")
    taken = socket.create_server(("127.0.0.1", n1.port))  # by somebody else, meanwhile
    for n in c.nodes[1:]:
        n.spawn()
    n1.wait_log("Failed to open the API port; retrying", 30)
    same("led, but nobody reaches it: ready, live", (page(health, "/ready")[0], page(health, "/live")[0]), (500, 200))
    check("state=alone" not in n1.log(restart), "it has served without a leader after the restart")
    taken.close()
    for n in c.nodes:
        until("%s serves again" % n.name, n.listens, 30)
    until("it is ready", lambda: page(health, "/ready")[0] == 200, 5)
    n1.serves()


@test("states-joiner", limit=120, slow=True)
def joiner(w):
    """A joiner serves as soon as it is led, also its bundle endpoint: until agents can know its authority, what it shows is signed by another."""
    health = free_port()
    c = Cluster(w, 1, spread="1h")
    n1, endpoint = c.nodes[0], free_port()
    late = Node(w, "late", spread="1h", cluster='election_timeout = "350ms"',
                server='federation { bundle_endpoint { address = "127.0.0.1" port = %d profile "https_spiffe" {} } }'
                % endpoint,
                top='health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "%d" }' % health)
    first = w.write("first.pem", n1.cli("bundle", "show"))
    late.spawn("-join", n1.token())
    until("it serves", late.listens, 20)
    until("the bundle endpoint is there", lambda: tcp_open(late, endpoint), 5)
    for port in late.port, endpoint:
        has("who knows the first bundle alone accepts it", run(["openssl", "s_client", "-connect", "127.0.0.1:%d" % port, "-CAfile", first, "-alpn", "h2"], stdin="")[1],
            "Verify return code: 0 (ok)")
    until("it is ready and live", lambda: (page(health, "/ready")[0], page(health, "/live")[0]) == (200, 200), 10)
    late.wait_log("A member has a different election_timeout", 10)
    has("which", late.log(), "here=350 member=n1 milliseconds=300")
    same("the authority is public", len(n1.call("Bundle.GetBundle")["x509_authorities"]), 2)
    late.serves()
    csr, _ = w.csr("early", "spiffe://example.org/early")
    link = late.link()  # beforehand: 5 s after the kill, the node may fall back on its own authority
    n1.kill()  # the quorum is lost before the other node's CA has propagated, so that node must refuse to sign
    _, code, text, _ = link.call("SVID.MintX509SVID", [{"csr": csr}], [("grpc-timeout", "2S")])
    same("signing", (code, "no other member is available to sign" in text), (UNAVAILABLE, True))
    late.kill()
    for n in n1, late:
        set_spread(n, "1s")
        n.spawn()
    until("both serve", lambda: n1.listens() and late.listens(), 30)

    def active():
        return late.call("LocalAuthority.GetX509AuthorityState").get("active")

    def ready():
        (status, body), leader = page(health, "/ready"), n1.status()["leader"]
        want = {"role": "leader" if leader == "late" else "follower", "leader": leader, "lag": 0}
        return status == 200 and body["trefoil.raft"] == want
    own = until("it signs with its own", active, 40)
    until("/ready names its role and the leader", ready, 20)

    late.kill()  # its authority is known: a restart does not wait for authority_spread
    set_spread(late, "1h")
    late.start()
    same("the authority after a restart", active(), own)


@test("states-stop", limit=120, slow=True)
def stop(w):
    """A planned stop: not ready, but serving for a moment; leadership goes to another first."""
    health = free_port()
    c = Cluster(w, steady=True)
    leader = c.leader()
    last = Node(w, "last", drain="10m", steady=True,
                top='health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "%d" }' % health)
    c.nodes.append(last.start("-join", leader.token()))
    until("it may lead", lambda: last.member("last")["voter"], 20)
    last.cli("cluster", "transfer", "last")
    same("ready", page(health, "/ready")[0], 200)
    term = last.status()["term"]
    last.child.send_signal(15)
    until("it is not ready", lambda: page(health, "/ready")[0] == 500, 5)
    same("live", page(health, "/live")[0], 200)
    same("health", last.call("Health.Check"), {"status": "NOT_SERVING"})
    check(tcp_open(last), "it serves on")
    same("exit status", last.stop(), 0)  # a second signal cuts the drain short
    check("Failed to transfer leadership before shutdown" not in last.log(), "leadership was handed over")
    now = c.leader()
    same("one election", now.status()["term"], term + 1)


@test("states-keys-lost", limit=180, slow=True)
def keys_lost(w):
    """All nodes lose their keys: nothing that agents know is left, so waiting would help nobody. The oldest new authority is used at once,
    and signs for the others until agents can know theirs."""
    c = Cluster(w)
    for n in c.nodes:
        n.await_own_authorities()
        n.abandon_authorities()
    for n in c.nodes:
        n.kill()
        os.unlink(n.data + "/keys.json")
        set_spread(n, "1h")
    for n in c.nodes:
        n.spawn()
    began = time.monotonic()
    until("all serve", lambda: all(tcp_open(n) for n in c.nodes), 30)
    took = time.monotonic() - began
    active = [n for n in c.nodes if "active" in json.loads(n.cli("localauthority", "x509", "show", "-output", "json"))]
    same("nodes that sign for themselves", len(active), 1)
    for n in c.nodes:
        n.serves()
        w.mint(n, "m-" + n.name, "spiffe://example.org/m")
    w.note = "all serve %.1f s after the start" % took


@test("states-fail-closed", limit=120)
def fail_closed(w):
    """Ids under fail_closed are signed only while a leader is heard."""
    c = Cluster(w, steady=True, cluster='fail_closed = [ "/bank" ]')
    n1 = c.nodes[0]
    bank, _ = w.csr("bank", "spiffe://example.org/bank/teller")
    shop, _ = w.csr("shop", "spiffe://example.org/bankers")

    def mint(csr):
        code, text, _ = code_of(n1, "SVID.MintX509SVID", {"csr": csr})
        return code, text

    same("with a leader", (mint(bank)[0], mint(shop)[0]), (0, 0))
    for n in c.nodes[1:]:
        n.kill()
    until("no leader is heard", lambda: mint(bank)[0] == UNAVAILABLE, 10)
    has("the reason", mint(bank)[1], "cannot sign 'spiffe://example.org/bank/teller': the ID matches fail_closed")
    same("an id beside it", mint(shop)[0], 0)
    jwt = {"id": {"trust_domain": TD, "path": "/bank/teller"}, "audience": ["a"]}
    same("a JWT-SVID", code_of(n1, "SVID.MintJWTSVID", jwt)[0], UNAVAILABLE)


def denied(n, who):
    """Does this node deny that agent, now?"""
    code, text, _ = code_of(n, "Entry.GetAuthorizedEntries", {}, who)
    check(code == DENIED, "%s answers a banned agent: %s %s" % (n.name, code, text))


def pending(trailers):
    """The members that have not confirmed a change. On a busy machine a healthy member may be among them."""
    return re.findall(r"[^, ]+", trailers.get("trefoil-pending", ""))


@test("v6-bans", limit=120, slow=True)
def bans(w):
    """An acknowledged ban holds on every node at once (V6); a node that does not answer is not waited for, and is named."""
    c = Cluster(w, steady=True)
    agents = [w.attest(c.nodes[0], "agent%d" % i) for i in range(9)]
    c.settle()
    at_once = 0
    for i, (who, id) in enumerate(agents[:6]):
        for n in c.nodes:
            same("before the ban", code_of(n, "Entry.GetAuthorizedEntries", {}, who)[0], 0)
        n = c.nodes[i % 3]
        code, text, trailers = code_of(n, "Agent.BanAgent" if i % 2 else "Agent.DeleteAgent", {"id": {"trust_domain": TD, "path": id.split(TD, 1)[1]}})
        same("the ban by %s" % n.name, (code, text), (0, ""))
        late = pending(trailers)
        at_once += not late
        for n in c.nodes:
            if n.name not in late:
                denied(n, who)
    check(at_once, "no ban was in force everywhere at once: the test proves nothing")

    leader = c.leader()
    stopped = next(n for n in c.nodes if n is not leader)
    asked = next(n for n in c.nodes if n not in (leader, stopped))
    old = asked.active_authority()["authority_id"]
    prepared = answer(asked.link().call("LocalAuthority.PrepareX509Authority", [{}]))["prepared_authority"]["authority_id"]
    answer(asked.link().call("LocalAuthority.ActivateX509Authority", [{"authority_id": prepared}]))
    stopped.freeze()  # until all of these calls have returned, so none of them can have waited for it
    try:
        code, text, trailers = code_of(asked, "Agent.BanAgent", {"id": {"trust_domain": TD, "path": agents[6][1].split(TD, 1)[1]}})
        late = pending(trailers)
        same("a ban with a stopped node", (code, stopped.name in late), (0, True))
        for n in (leader, asked):
            if n.name not in late:
                denied(n, agents[6][0])
        status, out, err = asked.cli("agent", "ban", "-spiffeID", agents[7][1], code=None)
        same("the CLI", (status, out), (0, "Agent banned successfully\n"))
        check(re.search("not confirmed by .*" + stopped.name, err), "its warning: " + err)
        for method in "TaintX509Authority", "RevokeX509Authority":
            code, text, trailers = code_of(asked, "LocalAuthority." + method, {"authority_id": old})
            same(method, (code, text, stopped.name in pending(trailers)), (0, "", True))
        code, _, trailers = code_of(asked, "LocalAuthority.RevokeX509Authority", {"authority_id": old})
        check(code != 0 and "trefoil-pending" not in trailers, "what was refused has changed nothing")
    finally:
        os.kill(stopped.pid, signal.SIGCONT)

    def knows():  # after so long a sleep it may close its port for a moment
        try:
            return code_of(stopped, "Entry.GetAuthorizedEntries", {}, agents[6][0])[0] == DENIED
        except OSError:
            return False
    until("the node that slept knows", knows, 45)

    for n in c.nodes:
        if n is not leader:
            n.kill()
    leader.wait_log("state=alone", 30)
    same("a ban without a leader", code_of(leader, "Agent.BanAgent", {"id": {"trust_domain": TD, "path": agents[8][1].split(TD, 1)[1]}})[0],
         UNAVAILABLE)
