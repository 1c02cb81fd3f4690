# SPDX-License-Identifier: Apache-2.0
"""Nodes without a leader (availability.md V3, V4): one that is cut off closes its port, one that survives goes on; agents renew through it, and
what it gave out is taken over by the others when they are back."""
import json, socket, time

from cluster import *
from fleet import Cuts, in_background
from lib import *
from caller_rights import Clock
from node_probes import code_of, tcp_open
from renewals import cluster_of_three, renew, rotations

DENIED = 7
V3 = "it is partitioned from the leader, which another member can still reach"


@test("alone-cut-off", limit=180, slow=True)
def cut_off(w):
    """V3: only the peer links of a node are cut. It can reach members that hear a leader, so it closes its port; healed, it opens it again. A node
    whose others are dead stays open and signs."""
    cuts = Cuts()
    # On a busy machine, a probe through the gate can take longer than the default of one second.
    c = cluster_of_three(w, gate=cuts.gate, env={"TREFOIL_SET": "others.answer_ms=8000"})
    leader = c.leader()
    n = next(n for n in c.nodes if n is not leader)
    others = [o for o in c.nodes if o is not n]
    held = n.link("tcp", timeout=30 * PATIENCE)
    held.begin("spire.api.server.agent.v1.Agent/AttestAgent")  # and no more: a call that never ends
    began = time.monotonic()
    cuts.off(n, kinds=("peer",))
    until("it closes its port", lambda: not tcp_open(n), 15)
    closed = time.monotonic()
    w.note = "closed after %.1f s" % (closed - began)
    has("the reason", n.log(), V3)

    def answers():
        return [m.get("asked", "") for m in n.status()["members"] if m["name"] != n.name]
    until("both others report a leader", lambda: answers() == ["it has contact with a leader"] * 2, 10)
    has("for people", n.cli("cluster", "status"),
        *("leader check at the API port of %s: it has contact with a leader" % o.name for o in others))
    until("the others agree on a leader", lambda: all(o.status()["leader"] not in ("", n.name) for o in others), 10)
    check(all("asked" not in m for m in others[0].status()["members"]), "who hears a leader asks nobody")
    try:
        while True:
            held.receive(1)
    except ConnectionError:
        pass  # V1: an unfinished call does not keep its connection open
    # Input: the cut outlasts the 10 s after which a node that reaches nobody continues alone.
    time.sleep(max(0, closed + 11 - time.monotonic()))
    check(not tcp_open(n), "it stays closed")
    since = n.mark()
    cuts.heal()
    n.wait_log("state=led", 20, since)
    until("it opens its port", lambda: tcp_open(n), 5)
    n.serves()
    c.settle()

    since = n.mark()
    for o in others:
        o.kill()
    n.wait_log("state=alone", 20, since)
    csr, _ = w.csr("survivor", "spiffe://example.org/survivor")
    until("it has asked both others in vain", lambda: all("connection error" in text for text in answers()), 20)
    until("the survivor is open", lambda: tcp_open(n), 5)
    same("the survivor signs", code_of(n, "SVID.MintX509SVID", {"csr": csr})[0], 0)
    check(V3 not in n.log(since), "nobody leads")


@test("alone-address", limit=180)
def address(w):
    """V3: a wrong api_advertise is found while all is well, and only that: members that stop and start are no reason for a warning."""
    wrong = ("127.0.0.1", free_port())
    # Three failed probes still take longer than the 3 s for which the last report of a stopped member counts.
    quick = {"TREFOIL_SET": "address.look_ms=300,address.retry_ms=1500"}
    c = Cluster(w, env=quick, steady=True,
                gate=lambda node, host, port: wrong if node.name == "n2" and port != node.peer_port else (host, port))
    n1, n2, n3 = c.nodes
    said = "Member is up, but its API address is unreachable"
    for _ in range(2):
        n3.stop()
        n3.start()
    for n in (n1, n3):
        n.wait_log(said, 90)
        has("which", n.log(), 'address="%s:%d"' % wrong)
        has("why", n.member("n2")["api_unreachable"], "connection refused")
        has("for people", n.cli("cluster", "status"),
            "Warning: n2 is up, but this node cannot reach its API address %s:%d" % wrong)
        check(all("api_unreachable" not in m for m in n.status()["members"] if m["name"] != "n2"), "the others are fine")
    probes, listener = [], socket.create_server(wrong)

    def hang_up():
        while True:
            probes.append(listener.accept()[0].close())
    in_background(hang_up)
    until("further probes have failed", lambda: len(probes) >= 5, 30)
    same("lines", [n.log().count(said) for n in c.nodes], [1, 0, 1])
    n2.stop()
    until("who is down is not blamed for his address", lambda: "api_unreachable" not in n1.member("n2"), 10)


@test("alone-leader-cut-off", limit=180, slow=True)
def leader_cut_off(w):
    """V3: the node that is cut off was the leader. It is no witness of itself, and ends as any other."""
    cuts = Cuts()
    c = cluster_of_three(w, gate=cuts.gate)
    n = c.leader()
    others = [o for o in c.nodes if o is not n]
    cuts.off(n, kinds=("peer",))
    until("it closes its port", lambda: not tcp_open(n), 20)
    has("the reason", n.log(), V3)
    for o in others:
        o.serves()
        check('reason="%s"' % V3 not in o.log(), "an election is no cut")  # it may have been told why the other one is out
    cuts.off(n)  # now nothing of the others is in reach: it is alone
    n.wait_log("state=alone", 30, n.log().rfind(V3))
    until("it opens its port", lambda: tcp_open(n), 5)
    cuts.heal()
    n.wait_log("state=led", 20, n.log().rfind("state=alone"))
    c.settle()


def record(n, agent_id):
    """The agent as a node has it."""
    listed = json.loads(n.cli("agent", "list", "-output", "json"))["agents"]
    return next(a for a in listed if "spiffe://%s%s" % (a["id"]["trust_domain"], a["id"]["path"]) == agent_id)


def same_record(c, agent_id):
    """All nodes agree on it, though the agent may renew in this moment -> its serial."""
    def agreed():
        c.settle()
        serials = {record(n, agent_id)["x509svid_serial_number"] for n in c.nodes}
        return serials if len(serials) == 1 else None
    return until("all nodes have one serial", agreed, 10).pop()


def denials(agent):
    return [line for line in agent.log().splitlines() if "PermissionDenied" in line or "Agent SVID is not active" in line]


@test("alone-figures", limit=120)
def figures(w):
    """V2: how long a node goes on without a leader, and how many agents cannot, in the status and as gauges."""
    n = Node(w, "n1", cluster='max_staleness = "20m"', metrics=True).start("-bootstrap")
    w.attest(n, "renews")
    status = n.status()
    same("status", (status["signing_budget_s"], status["reattestable_agents"], status["reattestable_agents_end"]), (1200, 0, ""))
    names = "signing_budget_seconds", "reattestable_agents", "reattestable_agents_end_seconds"
    same("the gauges", [n.gauges("trefoil_" + name) for name in names], [[1200], [0], [0]])


@test("alone-renews", limit=420, agent=True)
def renews(w):
    """V4: two of three nodes are dead for longer than two renewals of an agent's SVID: the survivor renews it, the agent never ends; when the two
    are back, every node has the new serial, and the agent goes on."""
    c = cluster_of_three(w, server='agent_ttl = "%ds"' % ALONE_TTL)
    n, others = c.nodes[0], c.nodes[1:]
    agent = w.agent(n).start(n.cli("token", "generate").split(": ")[1].split()[0])
    agent_id = agent.id(n)
    create_entry(n, "web", agent_id, OWN_UID)
    agent.wait_x509("web")
    before, turned = same_record(c, agent_id), rotations(agent)
    for o in others:
        o.kill()
    n.wait_log("state=alone", 20)
    alive = (lambda: not agent.alive(), lambda: "the agent ended\n" + agent.log()[-3000:])
    until("the SVID is renewed twice without a leader", lambda: rotations(agent) >= turned + 2, 200, alive)
    until("the second one is in use", lambda: "Renewing agent SVID" in n.log() and agent.x509() != [], 20, alive)
    same("the record is what it was", record(n, agent_id)["x509svid_serial_number"], before)
    since = n.mark()
    n.kill()  # what it has given out stands on its disk
    n.spawn()
    n.wait_log("state=alone", 20, since)
    until("the port is open", n.listens, 10)  # the node logs its state first
    n.serves()
    since = n.mark()
    for o in others:
        o.start()
    n.wait_log("Replayed the agent renewals that were journaled while there was no leader", 30, since)
    has("what was replayed", n.log(since), "agents=1 dropped=0")
    after = same_record(c, agent_id)
    check(after != before, "every node has another serial")
    create_entry(n, "later", agent_id, OWN_UID)
    agent.wait_x509("later", "web")
    turned = rotations(agent)
    until("the SVID is renewed with a leader", lambda: rotations(agent) > turned, 90, alive)
    until("and used", lambda: record(n, agent_id)["x509svid_serial_number"] != after, 30, alive)
    same_record(c, agent_id)
    same("denials", denials(agent), [])
    same("the journal", os.path.getsize(n.data + "/node/renewals"), 64)


@test("alone-banned", limit=300, agent=True)
def banned(w):
    """V4: a node that is cut off in whole renews an agent's SVID; meanwhile the others ban the agent: the ban wins over the journal."""
    cuts = Cuts()
    c = cluster_of_three(w, gate=cuts.gate, server='agent_ttl = "%ds"' % ALONE_TTL)
    leader = c.leader()
    n = next(n for n in c.nodes if n is not leader)
    agent = w.agent(n).start(n.cli("token", "generate").split(": ")[1].split()[0])
    agent_id = agent.id(n)
    create_entry(n, "web", agent_id, OWN_UID)
    agent.wait_x509("web")
    c.settle()
    turned = rotations(agent)
    cuts.off(n)
    n.wait_log("state=alone", 30)
    until("the SVID is renewed without a leader", lambda: rotations(agent) > turned, 100)
    until("and used", lambda: agent.x509() != [], 20)
    leader.cli("agent", "ban", "-spiffeID", agent_id)
    check(agent.alive(), "who is cut off cannot know")
    since = n.mark()
    cuts.heal()
    n.wait_log("Dropped an agent renewal that was journaled while there was no leader", 30, since)
    has("why", n.log(since), 'reason="agent is banned"')
    check(agent.exit_code(60) != 0, "the agent ends")
    c.settle()
    for node in c.nodes:
        check(record(node, agent_id)["banned"], "banned on " + node.name)
    until("a worker thread empties the journal", lambda: os.path.getsize(n.data + "/node/renewals") == 64, 10)


@test("alone-late", limit=300, slow=True)
def late(w):
    """V4: what a node that is cut off has given out is no denial elsewhere. It outlives the node's death,
    is given only in the last third of an SVID's life, and a leaf that nobody has given out is denied all the while."""
    cuts, clock = Cuts(), Clock(w)
    c = cluster_of_three(w, gate=cuts.gate, server='agent_ttl = "15m"', env=clock.env, metrics=True)
    leader = c.leader()
    n, other = [n for n in c.nodes if n is not leader]
    first, agent_id = w.attest(n, "one")

    def advance(minutes):
        clock.set(60 * minutes)
        c.exchange_reports()
    advance(3)
    young, _ = w.attest(n, "young")
    advance(11)  # `first` is in the last third of its life, and `young` is in the second
    gone, gone_id = w.attest(n, "gone")
    leader.cli("agent", "evict", "-spiffeID", gone_id)
    c.settle()
    cuts.off(n)
    n.wait_log("state=alone", 30)

    def ask(node, who):
        return code_of(node, "Entry.GetAuthorizedEntries", {}, who)[:2]

    code, text, _ = renew(w, n, "early", young)
    same("too early", code, UNAVAILABLE)
    has("too early", text, "not close enough to expiry")
    same("the leaf it has", ask(n, first)[0], 0)
    same("in the last third", renew(w, n, "two", first)[:2], (0, ""))
    code, text, second = renew(w, n, "two", first)  # the answer before may have been lost
    same("again", code, 0)
    not_before = [tool("openssl", "x509", "-in", who[0], "-noout", "-startdate") for who in (first, second)]
    check(not_before[0] != not_before[1], str(not_before))
    for node in (leader, other):
        same("who is not attested", ask(node, gone)[0], DENIED)
    same("here", ask(n, second)[0], 0)
    same("the first one is over here, and nobody says so", ask(n, first)[0], UNAVAILABLE)
    since = n.mark()
    n.kill()
    n.spawn()
    n.wait_log("state=alone", 30, since)
    until("it serves", n.listens, 10)
    same("after a restart", ask(n, second)[0], 0)
    same("elsewhere", ask(leader, second)[0], 0)
    cuts.heal()

    def accepts(node):
        try:
            code = ask(node, second)[0]
        except OSError:
            if node is not n:
                raise
            return False  # V3: the node closes its port if it learns of the leader before it has contact with it
        check(code != DENIED, "it was denied on " + node.name)
        return code == 0
    for node in (leader, other, n):
        until("it is known on " + node.name, lambda: accepts(node), 40)
    c.settle()
    same("the first one", ask(leader, first)[0], DENIED)
    same_record(c, agent_id)


@test("alone-recovered", limit=180, slow=True)
def recovered(w):
    """V4: the survivor whose data makes a new cluster lacks a renewal: its record of the agent takes over the SVID that a lost member signed, once;
    what is older than the record is denied."""
    cuts = Cuts()
    c = cluster_of_three(w, gate=cuts.gate)
    leader = c.leader()
    n = next(n for n in c.nodes if n is not leader)
    first, agent_id = w.attest(leader, "one")
    c.settle()
    before = record(n, agent_id)["x509svid_serial_number"]
    cuts.off(n)
    next_second()
    code, _, second = renew(w, leader, "two", first)
    same("renewed", code, 0)
    same("and used", code_of(leader, "Entry.GetAuthorizedEntries", {}, second)[0], 0)
    for node in c.nodes:
        node.kill()
    same("what the survivor has", run([SERVER, "cluster", "recover", "-dataDir", n.data, "-yes"])[0], 0)
    n.start()
    same("the record is the older one", record(n, agent_id)["x509svid_serial_number"], before)
    code, text, _ = code_of(n, "Entry.GetAuthorizedEntries", {}, second)
    same("the later SVID", (code, text), (0, ""))
    n.wait_log("Agent presented an SVID that is newer than its record; updated the record", 5)
    check(record(n, agent_id)["x509svid_serial_number"] != before, "the record has it")
    same("the one before", code_of(n, "Entry.GetAuthorizedEntries", {}, first)[0], DENIED)
    same("renewed again", renew(w, n, "three", second)[0], 0)
