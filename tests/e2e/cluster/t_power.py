# SPDX-License-Identifier: Apache-2.0
"""What a cluster's members may do, and what holds when a node has no task or no descriptor left."""
import base64, hashlib, resource, socket, threading

from cluster import *
from lib import *
from caller_rights import ADMIN, COUNT, DENIED, ENTRIES, authority_of, code, sign


def fails(node, *words, want):
    status, _, err = node.cli(*words, code=None)
    check(status != 0, "%s at %s: exit status 0" % (" ".join(words), node.name))
    has("%s at %s" % (" ".join(words), node.name), err, *want)


@test("power-no-task", limit=240, slow=True)
def no_task(w):
    """Each task of the cluster is refused once, as if clients held all: orders are carried out, a removed node ends, a joiner gets its copy."""
    faults = {"n1": "run a cluster operation:1", "n2": "handle a peer request:1", "n3": "removed:1"}
    short_log = {"TREFOIL_SET": "log.trailing=20,state.checkpoint=8"}
    c = Cluster(w, steady=True,
                env=lambda name: dict(short_log, TREFOIL_FAULT=faults[name]) if name in faults else {})
    n1, n2, n3 = c.nodes
    if c.leader() is not n1:  # the second voter's arrival starts an election
        n2.cli("cluster", "transfer", "n1")
    n1.cli("cluster", "transfer", "n2")
    has("n1", n1.log(), "Too many requests are in progress; a cluster task is delayed")
    until("n2 leads", lambda: n1.status()["leader"] == "n2", 10)
    n1.cli("cluster", "transfer", "n2")
    n1.remove("n3")
    same("n3 ends", n3.exit_code(15), 1)
    has("n3", n3.log(), "task=removed", "This node is no longer a member")

    n1.stop()
    n1.env["TREFOIL_FAULT"] = "send a Raft snapshot:1"
    n1.start()
    n1.cli("cluster", "transfer", "n1")
    load = Load([n1])
    load.goes_on(100, 30)
    load.stop()
    n4 = c.join()
    until("n4 votes", lambda: n1.member("n4")["voter"], 30)
    n4.serves()
    check("send a Raft snapshot" in n1.log(), "no copy was sent: the test proves nothing")


def idle(node, sockets, stop):
    """Takes every descriptor that becomes free, as clients of the port do."""
    while not stop.wait(0.005) and len(sockets) < 500:  # paces the load, and leaves descriptors for the test itself
        try:
            sockets.append(socket.create_connection((node.host, node.port), 1))
        except OSError:
            pass


@test("power-descriptors", limit=240)
def descriptors(w):
    """Clients hold all descriptors of a node while its log goes on to further segments: it does not end, and goes on when they are gone."""
    c = Cluster(w, 1, env={"TREFOIL_SET": "log.segment=262144,log.trailing=8,state.checkpoint=16"})
    n1 = c.nodes[0]
    link, sockets, stop = n1.link(), [], threading.Event()
    answer(link.call("Entry.CountEntries", [{}]))
    most = n1.descriptors() + 20
    resource.prlimit(n1.pid, resource.RLIMIT_NOFILE, (most, most))
    taker = threading.Thread(target=idle, args=(n1, sockets, stop), daemon=True)
    taker.start()
    until("all descriptors are taken", lambda: n1.descriptors() >= most - 2, 20)
    before = set(os.listdir(n1.data + "/raft/log"))
    for n in range(40):  # 60 KiB each: about ten segments
        results = answer(link.call("Entry.BatchCreateEntry", [{"entries": [{
            "spiffe_id": {"trust_domain": TD, "path": "/d/%d" % n}, "parent_id": {"trust_domain": TD, "path": "/node"},
            "selectors": [{"type": "unix", "value": "x" * 1000 + str(k)} for k in range(60)]}]}]))["results"]
        same("write %d" % n, results[0]["status"].get("code", 0), 0)
    check(n1.alive(), lambda: "it ended: " + n1.log()[-1500:])
    check(set(os.listdir(n1.data + "/raft/log")) - before, "the log has no new segment: the test proves nothing")
    stop.set()
    taker.join()
    for s in sockets:
        s.close()
    until("descriptors are free", lambda: n1.descriptors() < most - 10, 20)
    n1.serves()
    w.note = "%d connections held" % len(sockets)


@test("power-patience", limit=240, slow=True)
def patience(w):
    """A voter that is away for a moment is waited for; one that has been away for longer is not."""
    def waits_for(return_ms):
        return {"TREFOIL_SET": "member.patience_ms=3600000,member.return_ms=%d" % return_ms}

    def kill(node):
        node.kill()
        until("%s is missed" % node.name, lambda: leader.member(node.name)["state"] == "unreachable", 20)

    c = Cluster(w, steady=True, env=waits_for(3600000))
    leader = c.leader()
    gone, slow = [n for n in c.nodes if n is not leader]
    kill(slow)
    told = []
    remove = ("cluster", "remove", gone.name, "-timeout", "1h", "-renewIn", "0s")
    threading.Thread(target=lambda: told.append(leader.cli(*remove, code=None)), daemon=True).start()
    until("the order waits", lambda: "run a cluster operation" in leader.cli("debug", "tasks"), 20,
          (lambda: told, lambda: "it is not waited for: %s" % told))
    slow.spawn()
    status, out, err = until("the order is carried out", lambda: told, 60)[0]
    same("exit status: " + err, status, 0)
    has("removed", out, "Removed %s; 2 voters left" % gone.name)
    gone.exit_code(60)

    # An order that waited would wait for an hour here, so any answer shows that it does not wait.
    c = Cluster(w, 2, names="m%d", env=waits_for(1))
    leader = c.leader()
    kill(c.add("-join", leader.token("-signer")))
    fails(leader, "cluster", "promote", "m3", "-timeout", "1h",
          want=["cannot promote 'm3': it is unreachable; start it first"])
    fails(leader, "cluster", "transfer", "n9", "-timeout", "1h", want=["no member is named 'n9'"])


@test("power-invented-token", limit=120, slow=True)
def invented_token(w):
    """A secret that the cluster never gave out is refused without a word in the log."""
    c = Cluster(w, 1)
    n1 = c.nodes[0]
    good = n1.token()
    wrong = invent(good)
    before = n1.status()["revision"]
    late = Node(w, "n2")
    for _ in range(3):
        late.spawn("-join", wrong)
        same("exit status", late.exit_code(60), 1)
    has("why", late.log(),
        "this cluster does not recognize the cluster token: create a new one with `trefoil cluster token`")
    same("revision", n1.status()["revision"], before)
    late.start("-join", good)
    until("n2 votes", lambda: n1.status()["voters"] == 2, 20)


CHECK = 4  # bytes


def invent(token):
    """The same addresses and keys with another secret: base64url of a ClusterToken, which ends with it, and a piece of its SHA-256."""
    raw = base64.urlsafe_b64decode(token.split(".", 1)[1] + "===")
    body = raw[:-CHECK - 32] + os.urandom(32)
    return "join1." + base64.urlsafe_b64encode(body + hashlib.sha256(body).digest()[:CHECK]).decode().rstrip("=")


OPEN = '  signer_permissions = ["entries", "agents"]'


@test("power-signer", limit=240, slow=True)
def signer(w):
    """A signer serves agents; who is at it makes no entries, tokens or members, by its socket or by the link, unless the configuration says so."""
    c = Cluster(w, 2, steady=True)
    n1, n2 = c.nodes
    edge = c.add("-join", n1.token("-signer"))
    edge.serves()
    until("it has an authority", lambda: edge.member("n3")["x509_authority"], 20)
    entry = ["entry", "create", "-spiffeID", "spiffe://example.org/adm", "-parentID", "spiffe://example.org/a", "-selector", "unix:uid:0", "-admin"]
    where = ["'n3' is a signer and has restricted admin rights; send this request to a voter ('n", "signer_permissions"]
    fails(edge, *entry, want=where + ["entries"])
    fails(edge, "x509", "mint", "-spiffeID", "spiffe://example.org/payments/db", want=where)
    fails(edge, "token", "generate", want=where + ["agents"])
    for words in (["token"], ["promote", "n3"], ["remove", "n2"], ["transfer", "n2"]):
        fails(edge, "cluster", *words, want=where[:1])
    edge.cli("entry", "show")
    edge.cli("localauthority", "x509", "prepare")
    edge.cli("cluster", "rotate-key")
    same("entries", entries(n1), {})
    same("voters", n1.status()["voters"], 2)

    edge.stop()  # its own configuration opens its socket; the voters' decide what comes of it
    with open(edge.conf) as f:
        text = f.read()
    with open(edge.conf, "w") as f:
        f.write(text.replace("cluster {", "cluster {\n" + OPEN))
    edge.start()
    fails(edge, *entry,
          want=["n3 (a signer, not permitted to make this change", "allow it in cluster { signer_permissions }"])
    same("entries", entries(n1), {})
    has("the leader", c.leader().log(), "Denied a change that a signer is not permitted to make", "member=n3")
    edge.serves()
    has("it leaves", edge.cli("cluster", "leave"), "Removed n3")


@test("power-signer-permitted", limit=120, agent=True)
def permitted(w):
    """With the permissions entries and agents are made at a signer, members are not."""
    c = Cluster(w, 2, cluster=OPEN)
    edge = c.add("-join", c.nodes[0].token("-signer"))
    agent = w.agent(edge, "agent").start(edge.cli("token", "generate", "-spiffeID", "spiffe://example.org/edge").split(": ")[1].strip())
    create_entry(edge, "w", "spiffe://example.org/edge", OWN_UID)
    agent.wait_x509("w")
    fails(edge, "cluster", "promote", "n3",
          want=["'n3' is a signer and has restricted admin rights; send this request to a voter ('n"])


@test("power-removed", limit=180, slow=True)
def removed(w):
    """`status` shows how to revoke the keys of a former member. `cluster remove` revokes them itself."""
    c = Cluster(w, 4, steady=True)
    n1 = c.leader()
    first, second = [n for n in c.nodes if n is not n1][:2]
    lost = {}
    for node in (first, second):
        until("%s has authorities" % node.name, lambda: n1.member(node.name)["x509_authority"], 40)
        lost[node.name] = [node.active_authority(kind)["authority_id"] for kind in ("x509", "jwt")]
    n1.remove_unrevoked(first.name)
    x509, jwt = lost[first.name]
    has("the note", n1.cli("status"), "Note: former member %s left 2 orphaned authorities" % first.name)
    has("status", n1.cli("cluster", "status", "-all"), "former member %s can still sign" % first.name,
        "localauthority x509 taint -authorityID " + x509, "localauthority x509 revoke -authorityID " + x509,
        "localauthority jwt taint -authorityID " + jwt, "localauthority jwt revoke -authorityID " + jwt)
    same("status -output json", sorted(a["authority_id"] for a in n1.status()["stray_authorities"]), sorted(lost[first.name]))
    has("show -cluster", n1.cli("localauthority", "x509", "show", "-cluster"), x509)

    has("revoked", n1.remove(second.name), "Removed " + second.name, "Revoked 2 authorities of " + second.name)
    bundle = n1.cli("bundle", "show", "-output", "json")
    check(lost[second.name][1] not in bundle, "the JWT key of %s is in the bundle" % second.name)
    same("left", sorted(a["authority_id"] for a in n1.status()["stray_authorities"]), sorted(lost[first.name]))


@test("power-signer-forges", limit=240, slow=True)
def forges(w):
    """Who has a signer's keys can sign for an admin's or an operator's SPIFFE ID: that opens nothing at a voter, unless signers may make admins."""
    operator = "spiffe://example.org/op"
    for permitted in False, True:
        c = Cluster(w, 2, names=("b%d", "a%d")[not permitted], cluster='  admin_ids = ["%s"]\n%s' % (operator, OPEN if permitted else ""))
        n1 = c.nodes[0]
        edge = c.add("-join", n1.token("-signer"))
        until("it has an authority in use", lambda: edge.member(edge.name)["x509_authority"] and "X509 CA activated" in edge.log(), 30)
        create_entry(n1, "adm", "spiffe://example.org/host", "unix:uid:1", more=("-admin",))
        c.settle()
        stolen = authority_of(w, edge)
        admin, op = (sign(w, "%s-%s" % (name, permitted), id, *stolen) for name, id in (("adm", ADMIN), ("op", operator)))
        for n in c.nodes[:2]:
            same("an admin of the signer's at " + n.name, code(n, COUNT, admin), 0 if permitted else DENIED)
            same("an admin of a voter's at " + n.name, code(n, COUNT, w.mint(n1, "good", ADMIN)), 0)
        same("the same at the signer", code(edge, COUNT, admin), 0)
        for who, status in (op, 1), (w.mint(n1, "good-op", operator), 0):
            bundle = w.write("bundle.pem", n1.cli("bundle", "show"))
            done = run([SERVER, "cluster", "token", "-server", "%s:%d" % (n1.host, n1.port), "-svid", who[0], "-key", who[1], "-bundle", bundle])
            same("an operator: %s" % done[2], done[0], status)
        for n in c.nodes:
            n.stop()


@test("power-signer-gives-himself-for-an-agent", limit=180, slow=True)
def gives_himself(w):
    """Who has a signer's keys knows the serial numbers of all agents: with one of them on a certificate for a key of his own no other member lets him in."""
    c = Cluster(w, 2, cluster='  signer_permissions = ["agents"]')
    n1 = c.nodes[0]
    edge = c.add("-join", n1.token("-signer"))
    until("it has an authority in use", lambda: edge.member(edge.name)["x509_authority"] and "X509 CA activated" in edge.log(), 30)
    (agent, agent_id), (other, other_id) = w.attest(n1, "agent"), w.attest(edge, "other")
    c.settle()
    stolen = authority_of(w, edge)
    for n in c.nodes[:2]:
        for name, (who, id) in ("a voter's", (agent, agent_id)), ("its own", (other, other_id)):
            same("an agent of %s at %s" % (name, n.name), code(n, ENTRIES, who), 0)
            serial = tool("openssl", "x509", "-in", who[0], "-noout", "-serial").strip().split("=")[1]
            forged = sign(w, "forged", id, *stolen, "-set_serial", "0x" + serial)
            same("who gives himself for it", code(n, ENTRIES, forged), DENIED)
        by_chance = sign(w, "by-chance", agent_id, *stolen, "-set_serial", "0x1")
        same("a number that nobody has", code(n, ENTRIES, by_chance), DENIED)


@test("power-signer-asks", limit=120, slow=True)
def asks(w):
    """Until agents know a new signer's own authority a voter signs what it asks for, but for no admin."""
    c = Cluster(w, 2, spread="600s", cluster='  admin_ids = ["spiffe://example.org/op"]')
    n1 = c.nodes[0]
    edge = c.add("-join", n1.token("-signer"))
    who, agent_id = w.attest(n1, "agent")
    entry = {name: create_entry(n1, name, agent_id, OWN_UID, more=("-admin",) if name == "adm" else ())
             for name in ("web", "adm", "op", "member")}
    n1.cli("role", "set", "viewers", "-allow", "read", "-member", "spiffe://example.org/member")
    c.settle()
    csr, _ = w.csr("k")
    # One batch, with the denied items first: they must not use up the time of the item after them.
    batch = [{"entry_id": entry[name], "csr": csr} for name in ("adm", "op", "member", "web")]
    *denied, signed = edge.call("SVID.BatchNewX509SVID", {"params": batch}, who)["results"]
    check("svid" in signed, "the workload gets no SVID: %s" % signed["status"])
    for result in denied:
        same("the code of %s" % result["status"], result["status"].get("code"), UNAVAILABLE)
        has("why", result["status"]["message"],
            "is an admin ID, and the requesting node is a signer; signers cannot issue admin SVIDs")
