# SPDX-License-Identifier: Apache-2.0
"""No authority is used before agents can know it (availability.md V8, V9): until then a member signs for a node that has joined."""
import json, re, time

from cluster import *
from lib import *
from authorities import authority, issuer, kid, mint, shown
from caller_rights import Clock


def known(bundle, cert):
    """A client with that bundle accepts the certificate."""
    has("verified", tool("openssl", "verify", "-partial_chain", "-CAfile", bundle, cert), ": OK")


@test("authority-unripe", limit=240, agent=True)
def unripe(w):
    """V8: nodes that join open their ports at once: n1, which agents know, signs for them, their own certificates too. It dies: the oldest goes on."""
    c = Cluster(w, 1, spread="10m")
    n1 = c.nodes[0]
    bundle = w.write("first.pem", n1.cli("bundle", "show"))
    first, first_jwt = authority(n1), authority(n1, "jwt")
    for _ in range(2):
        c.add("-join", n1.token())  # returns long before authority_spread is over
    n2, n3 = c.nodes[1:]
    for n in (n2, n3):
        check("active" not in authority(n) and authority(n)["prepared"] != first["active"], json.dumps(authority(n)))
        for cert in (shown(w, n), mint(w, n, "m-" + n.name)):
            known(bundle, cert)
            same("issuer of what %s gives" % n.name, issuer(cert), first["active"])
        same("key of a JWT by " + n.name, kid(n), first_jwt["active"])
    agent = w.agent(n2).start(n2.cli("token", "generate").split(": ")[1].split()[0])
    n2.cli("entry", "create", "-parentID", agent.id(n2), "-spiffeID", "spiffe://example.org/w", "-selector", OWN_UID)
    agent.wait_x509("w")
    status, _, err = n2.cli("localauthority", "x509", "prepare", code=None)
    same("prepare", status, 1)
    has("prepare", err, "this node's first authority, '%s', is not active yet" % authority(n2)["prepared"])
    c.settle()

    second, second_jwt = authority(n2)["prepared"], authority(n2, "jwt")["prepared"]
    n1.kill()
    for n in (n2, n3):
        same("without n1, issuer of what %s gives" % n.name, issuer(mint(w, n, "late-" + n.name)), second)
        same("without n1, key of a JWT by " + n.name, kid(n), second_jwt)
    create_entry(n2, "later", agent.id(n2), OWN_UID)
    agent.wait_x509("later", "w")
    n1.start()
    c.settle()
    for n in c.nodes:
        n.serves()
    same("n1 signs with its own", issuer(mint(w, n1, "again")), first["active"])


@test("authority-unripe-frozen", slow=True)
def unripe_frozen(w):
    """V8: the only member with an active CA freezes. A call that waits for it is signed with the next oldest CA."""
    c = Cluster(w, spread="10m")
    n1, n2, n3 = c.nodes
    waiting = {authority(n)["prepared"] for n in (n2, n3)}
    same("issuer before the fault", issuer(mint(w, n3, "before")), authority(n1)["active"])
    n1.freeze()
    try:
        for n in n3, n2:
            check(issuer(mint(w, n, "after-" + n.name)) in waiting, "%s signs with a CA of n2 or n3" % n.name)
    finally:
        n1.kill()


@test("authority-ripens", limit=180, slow=True)
def ripens(w):
    """V8: once all have it and authority_spread is over, each signs with its own; over restarts too, and a new leader takes it up."""
    c = Cluster(w, spread="3s")
    for n in c.nodes:
        until(n.name + " signs with its own", lambda: "active" in authority(n) and "active" in authority(n, "jwt"), 30)
        same("issuer", issuer(mint(w, n, "m-" + n.name)), authority(n)["active"])
        same("kid", kid(n), authority(n, "jwt")["active"])
    same("distinct", len({authority(n)["active"] for n in c.nodes}), 3)
    before = {n.name: authority(n)["active"] for n in c.nodes}
    c.nodes[1].stop()
    c.nodes[1].start()
    same("after a restart", authority(c.nodes[1])["active"], before["n2"])
    c.nodes[2].cli("localauthority", "x509", "prepare")
    abandoned = authority(c.nodes[2])["prepared"]
    c.nodes[2].cli("localauthority", "x509", "prepare")
    successor = authority(c.nodes[2])["prepared"]
    check(abandoned != successor, "prepared twice")
    until("what never signed is withdrawn", lambda: len(json.loads(c.nodes[0].cli("bundle", "show", "-output", "json"))["x509_authorities"]) == 4, 20)
    leader = c.leader()
    leader.kill()
    left = next(n for n in c.up() if n is not c.nodes[2]) if leader is not c.nodes[2] else c.up()[0]
    until("another leads", lambda: left.status()["leader"] not in ("", leader.name), 20)
    leader.start()
    c.nodes[2].cli("localauthority", "x509", "activate", "-authorityID", successor)
    same("issuer", issuer(mint(w, c.nodes[2], "after")), successor)


@test("authority-cluster", limit=240, agent=True)
def everywhere(w):
    """V9: -cluster does it on every node in turn. A tainted authority signs nothing and opens nothing within a second, on any node; agents follow."""
    c = Cluster(w, spread="1s", server='  admin_ids = ["spiffe://example.org/admin"]')
    n1, n2, n3 = c.nodes
    for n in c.nodes:
        until(n.name + " signs with its own", lambda: "active" in authority(n) and "active" in authority(n, "jwt"), 30)
    agent = w.agent(n1).start(n1.cli("token", "generate").split(": ")[1].split()[0])
    n1.cli("entry", "create", "-parentID", agent.id(n1), "-spiffeID", "spiffe://example.org/w", "-selector", OWN_UID)
    agent.wait_x509("w")
    admin = w.mint(n1, "admin", "spiffe://example.org/admin", ttl=3600)
    first = {n.name: authority(n)["active"] for n in c.nodes}

    for kind in ("X.509", "JWT"):
        words = ("localauthority", kind.lower().replace(".", ""))
        out = n3.cli(*words, "prepare", "-cluster")
        same("prepared", re.findall(r"Node (n\d):\nPrepared %s authority:\n  Authority ID: " % kind, out), ["n1", "n2", "n3"])
        out = n3.cli(*words, "show", "-cluster")
        same("shown", re.findall(r"Node (n\d):\nActive %s authority:\n  Authority ID: " % kind, out), ["n1", "n2", "n3"])
        if kind == "X.509":
            until("the agent knows them", lambda: known_to(w, agent) == 6, 30)
        told = json.loads(n2.cli(*words, "activate", "-cluster", "-output", "json"))
        same("activated", [(t["node"], list(t["reply"])) for t in told["nodes"]], [(n.name, ["activated_authority"]) for n in c.nodes])
    has("again", n2.cli("localauthority", "x509", "activate", "-cluster", code=None)[2],
        "no node has any X.509 authority to activate")
    for n in c.nodes:
        same("old of " + n.name, authority(n)["old"], first[n.name])
        same("the admin on " + n.name, code(n, admin), 0)
        same("the certificate that %s shows" % n.name, issuer(shown(w, n)), first["n1"])  # which signed for all at first

    kept = {n.name: n.link(admin) for n in c.nodes}
    for n in c.nodes:
        same("a call", kept[n.name].call("Entry.CountEntries", [{}])[1], 0)
    out = n3.cli("localauthority", "x509", "taint", "-cluster", "-authorityID", first["n1"])
    same("tainted", re.findall(r"Node (n\d):\n(Tainted|  Nothing)", out), [("n1", "Tainted"), ("n2", "  Nothing"), ("n3", "  Nothing")])
    c.settle()
    time.sleep(1)  # the promised bound; a connection caches its check by the clock, so load cannot extend it
    for n in c.nodes:
        check(kept[n.name].call("Entry.CountEntries", [{}])[1] == 7, "an admin of a tainted authority, on an open connection to " + n.name)
        same("an admin of a tainted authority on " + n.name, code(n, admin), 7)
        until("%s shows a certificate of its new CA" % n.name,
              lambda: issuer(shown(w, n)) == authority(n)["active"], 10)
        same("another admin", code(n, w.mint(n, "admin2", "spiffe://example.org/admin")), 0)
    n2.cli("localauthority", "x509", "taint", "-cluster", code=None)  # n1's is tainted by now
    agent.wait_log("New tainted X.509 authorities found", 20)
    agent.wait_x509("w")

    link = n2.link(w.mint(n2, "other", "spiffe://example.org/admin"))
    n1.cli("localauthority", "jwt", "taint", "-cluster")
    for kind in ("x509", "jwt"):
        n1.cli("localauthority", kind, "revoke", "-cluster")
    bundle = n3.call("Bundle.GetBundle")
    same("authorities left", (len(bundle["x509_authorities"]), len(bundle["jwt_authorities"])), (3, 3))
    c.settle()
    time.sleep(1)  # the same bound
    for n in c.nodes:
        for what, call in (("anew", lambda: code(n, admin)), ("on an open connection", lambda: kept[n.name].call("Entry.CountEntries", [{}])[1])):
            try:
                got = call()
            except (OSError, ValueError, IndexError):
                continue  # not even a handshake
            check(got != 0, "an admin of a revoked authority is let in by %s %s" % (n.name, what))
    same("who is by a good one goes on", link.call("Entry.CountEntries", [{}])[1], 0)
    check(agent.alive(), "the agent has ended\n" + agent.log()[-2000:])
    has("no such node", n1.cli("localauthority", "x509", "show", "-cluster"), "Node n3:")
    n3.kill()
    until("n3 is seen to be gone", lambda: n1.member("n3")["state"] == "unreachable", 10)
    status, out, err = n1.cli("localauthority", "jwt", "prepare", "-cluster", code=None)
    same("with one down", (status, re.findall(r"Node (n\d):\n(Prepared|  could)", out)), (1, [("n1", "Prepared"), ("n2", "Prepared"), ("n3", "  could")]))
    has("with one down", err, "the command failed on 1 of the nodes")


def known_to(w, agent):
    """How many authorities a workload of the agent has."""
    folder = w.dir + "/svid"
    os.makedirs(folder, exist_ok=True)
    agent.api("fetch", "x509", "-write", folder, code=0)
    with open(folder + "/bundle.0.pem") as f:
        return f.read().count("BEGIN CERTIFICATE")


def code(n, who):
    link = n.link(who)
    got = link.call("Entry.CountEntries", [{}])[1]
    link.close()
    return got


@test("authority-taint-signer", limit=120, slow=True)
def taint_signer(w):
    """V9: the authority that has signed for a joiner is tainted: the joiner shows another certificate, by the one that is good."""
    c = Cluster(w, 2, spread="10m")
    n1, n2 = c.nodes
    first = authority(n1)["active"]
    same("issuer of what n2 shows", issuer(shown(w, n2)), first)
    n1.cli("localauthority", "x509", "prepare")
    second = authority(n1)["prepared"]
    n1.cli("localauthority", "x509", "activate", "-authorityID", second)
    has("a warning", n1.log(), "Activating an authority that has not propagated yet")
    same("n2 signs with the new one", issuer(mint(w, n2, "m")), second)
    n1.cli("localauthority", "x509", "taint", "-authorityID", first)
    for n in (n2, n1):  # nothing else replaces these certificates for half an hour
        until("%s shows a certificate of the new CA" % n.name, lambda: issuer(shown(w, n)) == second, 10)
    n2.freeze()  # it answers nothing, and may serve clients yet
    try:
        n1.cli("localauthority", "jwt", "show")
    finally:
        os.kill(n2.pid, 18)


@test("authority-alone", limit=240, slow=True)
def alone(w):
    """V9: the next authority is ripe, the quorum is lost, the present one ends: the node goes over without a command, and tells later."""
    clock = Clock(w)
    c = Cluster(w, spread="1s", server='  ca_ttl = "1h"', env=dict(clock.env, TREFOIL_SET="rotate.check_ms=300"))
    n1 = c.nodes[0]
    has("the budget fits the CA", n1.log(), "max_staleness is too long for the configured ca_ttl", "max_staleness=20m")
    first = authority(n1)["active"]
    clock.set(45 * 60)  # the next CA is prepared after 30 minutes, and used after 50
    until("the next one is prepared", lambda: "prepared" in authority(n1) and "prepared" in authority(n1, "jwt"), 60)
    second = authority(n1)["prepared"]
    for kind in ("x509", "jwt"):
        until("it is ripe",
              lambda: any("Authority has propagated" in line and authority(n1, kind)["prepared"] in line
                          for n in c.nodes for line in n.log().splitlines()), 15)
    until("the jump has not used up the budget", lambda: n1.status()["signing_budget_s"] > 15 * 60, 20)
    for n in c.nodes[1:]:
        n.kill()
    n1.wait_log("state=alone", 20)
    same("the CA before its time is over", authority(n1)["active"], first)
    clock.set(51 * 60)
    until("it signs with the next one", lambda: authority(n1).get("active") == second, 30)
    same("issuer", issuer(mint(w, n1, "m")), second)
    for n in c.nodes[1:]:
        n.spawn()
    until("the others hear of it", lambda: n1.status()["leader"] and n1.member("n1")["x509_authority"] == second, 30)


@test("authority-activate", limit=120, slow=True)
def activate(w):
    """V9: by hand an authority is used only when all that hold ports have it: a member that does not answer is named."""
    c = Cluster(w, spread="1s", steady=True)
    n1, n3 = c.nodes[0], c.nodes[2]
    for n in c.nodes:
        until(n.name + " signs with its own", lambda: "active" in authority(n) and "active" in authority(n, "jwt"), 30)
    if c.leader() is n3:
        n1.cli("cluster", "transfer", "n1")
    n3.freeze()  # it may serve clients yet, by what it knew before
    try:
        n1.cli("localauthority", "x509", "prepare")
        ids = authority(n1)
        began = time.monotonic()
        status, _, err = n1.cli("localauthority", "x509", "activate", "-authorityID", ids["prepared"], code=None)
        check(time.monotonic() - began >= 9, "it has waited %.1f s" % (time.monotonic() - began))
        same("exit status", status, 1)
        has("its words", err, "n3")
        same("nothing has changed", authority(n1), ids)
    finally:
        os.kill(n3.pid, 18)
    until("n3 has caught up", lambda: n1.member("n3")["state"] == "up", 20)
    n1.cli("localauthority", "x509", "activate", "-authorityID", ids["prepared"])
    same("issuer", issuer(mint(w, n1, "m")), ids["prepared"])


@test("authority-memory", limit=120, slow=True)
def memory(w):
    """V8: a node that loses its keys has others sign for it until its new authority is ripe; those that never signed do not pile up."""
    c = Cluster(w, 2, spread="10m")
    n1, n2 = c.nodes
    first = w.write("first.pem", n1.cli("bundle", "show"))
    for _ in range(3):
        before = authority(n2)["prepared"]
        n2.kill()
        os.unlink(n2.data + "/keys.json")
        began = time.monotonic()
        n2.start()
        took = time.monotonic() - began
        check(authority(n2)["prepared"] != before, "it has a new one")
        cert = mint(w, n2, "m")
        known(first, cert)
        known(first, shown(w, n2))
        same("issuer", issuer(cert), authority(n1)["active"])

        def authorities():
            bundle = n1.call("Bundle.GetBundle")
            return len(bundle["x509_authorities"]), len(bundle["jwt_authorities"])
        until("what never signed is withdrawn", lambda: authorities() == (2, 2), 20)
    w.note = "serves %.1f s after its last start" % took


@test("authority-below", limit=120, slow=True)
def below(w):
    """V8 below an UpstreamAuthority on disk: the joiner's certificates lead to the root that agents know, and its JWT key waits its time."""
    key, root = w.dir + "/root.key", w.dir + "/root.pem"
    tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2", "-subj", "/CN=root", "-keyout", key,
         "-out", root, "-addext", "keyUsage=critical,keyCertSign,cRLSign", "-addext", "subjectAltName=URI:spiffe://example.org")
    nodes = []
    for i in (1, 2):
        n = Node(w, "n%d" % i, spread="10m")
        with open(n.conf) as f:
            text = f.read()
        w.write(n.name + ".conf", text.replace("plugins {", 'plugins {\n  UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s" key_file_path = "%s" } }' % (root, key)))
        nodes.append(n.start(*(["-join", nodes[0].token()] if nodes else ["-bootstrap"])))
    n1, n2 = nodes
    for n in nodes:
        same("the bundle is the root alone", n.cli("bundle", "show").strip(), open(root).read().strip())
        out = run(["openssl", "s_client", "-connect", "127.0.0.1:%d" % n.port, "-CAfile", root, "-alpn", "h2"], stdin="")[1]
        has("what %s shows" % n.name, out, "Verify return code: 0 (ok)")
        same("key of a JWT by " + n.name, kid(n), authority(n1, "jwt")["active"])
        n.serves()
    chain = mint(w, n2, "m")
    has("an SVID by n2", tool("openssl", "verify", "-CAfile", root, "-untrusted", chain, chain), ": OK")
