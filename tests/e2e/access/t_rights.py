# SPDX-License-Identifier: Apache-2.0
"""Who keeps which rights: agents whose record or authority went away under them, admins whose certificate nobody of the cluster has signed."""
import base64, json, shutil, struct, subprocess, time

import h2, wire
from cluster import *
from fleet import in_background
from lib import *
from caller_rights import (ADMIN, COUNT, DENIED, ENTRIES, UNAUTHENTICATED, UNAVAILABLE, Clock, authority_of, code,
                           renew, replace_authority, sign)


@test("rights-disk-went-back", limit=120, slow=True)
def disk_went_back(w):
    """A single server's data directory is an older copy: an agent that has renewed since goes on; one that was banned or deleted before does not."""
    s = w.server().start()
    agents = {name: w.attest(s, name) for name in ("goes-on", "banned", "deleted")}
    s.cli("agent", "ban", "-spiffeID", agents["banned"][1])
    s.cli("agent", "evict", "-spiffeID", agents["deleted"][1])
    s.stop()
    shutil.copytree(s.data, s.data + ".copy")
    s.start()
    first = agents["goes-on"][0]
    next_second()
    second = renew(w, s, "second", first)
    same("the second one is used", code(s, ENTRIES, second), 0)
    next_second()
    third = renew(w, s, "third", second)
    same("the third one is used", code(s, ENTRIES, third), 0)
    same("the first one is over", code(s, ENTRIES, first), DENIED)
    s.kill()
    shutil.rmtree(s.data)
    shutil.copytree(s.data + ".copy", s.data)
    s.start()
    same("the agent goes on", code(s, ENTRIES, third), 0)
    has("the log", s.log(), 'reason="the data directory was restored from an older copy"')
    same("what it had before is over", [code(s, ENTRIES, who) for who in (first, second)], [DENIED] * 2)
    same("it renews", code(s, ENTRIES, renew(w, s, "fourth", third)), 0)
    for name in ("banned", "deleted"):
        same("who is " + name, code(s, ENTRIES, agents[name][0]), DENIED)


def revoke_at_once(server, old):
    """Tainted and revoked, faster than any agent can renew -> what the command says besides."""
    server.cli("localauthority", "x509", "taint", "-authorityID", old)
    status, _, said = server.cli("localauthority", "x509", "revoke", "-authorityID", old, code=None)
    same("revoked", status, 0)
    return said


@test("rights-late-renewal", limit=120, slow=True)
def late_renewal(w):
    """A frozen node gets a renewal, and signs it only after the agent has renewed at another node."""
    def await_next_second():
        second = int(time.time())
        until("the next SVID has a later notBefore", lambda: int(time.time()) > second, 5)
    c = Cluster(w)
    leader, slow = c.leader_and_follower()
    first, _ = w.attest(leader, "agent")
    until("the follower knows the agent", lambda: code(slow, ENTRIES, first) == 0, 30)
    peer, (csr, key) = h2.Peer(slow, secure=True, identity=first), w.csr("late")
    _, request_type, response_type = wire.METHODS["Agent.RenewAgent"]
    await_next_second()
    slow.freeze()
    peer.open(1, "Agent.RenewAgent")
    peer.send_message(1, h2.message(wire.encode(request_type, {"params": {"csr": csr}})))
    received = renew(w, leader, "received", first)
    await_next_second()
    slow.resume()
    same("the late renewal", peer.status(1), (0, ""))
    late = w.save_chain("late", wire.decode(response_type, peer.bodies[1][5:])["svid"]["cert_chain"]), key
    until("the SVID that the agent has received is accepted", lambda: code(leader, ENTRIES, received) == 0, 10)
    same("the other SVIDs", [code(leader, ENTRIES, who) for who in (first, late)], [DENIED] * 2)


@test("rights-revoked-at-once", limit=120)
def revoked_at_once(w):
    """An authority is revoked before agents have renewed: who shows the SVID on its record goes on and renews, also by a new connection."""
    s = w.server().start()
    (who, _), (banned, banned_id) = w.attest(s, "a"), w.attest(s, "b")
    workload = w.mint(s, "w", "spiffe://example.org/w")
    kept = s.link(who)
    said = revoke_at_once(s, replace_authority(s))
    has("what is said before", said, "Warning: 2 agents still have an SVID signed by authority")
    same("by the old connection", kept.call(ENTRIES, [{}])[1], 0)
    same("by a new one", code(s, ENTRIES, who), 0)
    check(code(s, "Bundle.GetBundle", workload) == "refused", "a workload with an SVID of that authority is not let in")
    s.cli("agent", "ban", "-spiffeID", banned_id)
    check(code(s, ENTRIES, banned) in ("refused", UNAUTHENTICATED), "who is banned is not let in")
    renewed = renew(w, s, "renewed", who)
    same("the renewed one", code(s, ENTRIES, renewed), 0)
    check(code(s, ENTRIES, who) in ("refused", UNAUTHENTICATED), "the old one is over")
    same("nobody is left", revoke_at_once(s, replace_authority(s)).count("Warning"), 1)  # the renewed one, this time


@test("rights-revoked-stock-agent", limit=300, agent=True)
def revoked_stock_agent(w):
    """The same with a stock agent that came by a join token: it lives on, is started anew, and renews."""
    s = w.server(server='agent_ttl = "90s"').start()
    agent = w.agent(s).start(s.cli("token", "generate").split(": ")[1].split()[0])
    agent_id = agent.id(s)
    create_entry(s, "web", agent_id, OWN_UID)
    agent.wait_x509("web")
    revoke_at_once(s, replace_authority(s, agent))
    create_entry(s, "later", agent_id, OWN_UID)
    until("it gets what is new", lambda: 'spiffe_id="spiffe://example.org/later"' in agent.log(), 20)  # "web" is of the revoked one still
    agent.stop()
    agent.start()
    agent.wait_x509("later", "web")
    until("it renews", lambda: "Successfully rotated agent SVID" in agent.log(), 90, (lambda: not agent.alive(), lambda: "it ended\n" + agent.log()[-3000:]))
    create_entry(s, "last", agent_id, OWN_UID)
    agent.wait_x509("last", "later", "web")


class Sync(h2.Peer):
    """An agent's SyncAuthorizedEntries, read up to the point where the server waits for the agent."""
    METHOD = "Entry.SyncAuthorizedEntries"

    def __init__(self, server, who):
        super().__init__(server, secure=True, identity=who, window=1 << 20)
        self.send(h2.frame(h2.WINDOW, 0, 0, struct.pack(">I", 1 << 20)))
        self.open(1, self.METHOD)
        self.say({"output_mask": {"revision_number": True}})
        while self.listen().get("more"):
            pass

    def say(self, request):
        self.send_message(1, h2.message(wire.encode(wire.METHODS[self.METHOD][1], request)), end=False)

    def listen(self):
        """-> the next message"""
        while True:
            body = self.bodies.get(1, b"")
            end = 5 + int.from_bytes(body[1:5], "big")
            if len(body) >= end:
                self.bodies[1] = body[end:]
                return wire.decode(wire.METHODS[self.METHOD][2], body[5:end])
            check(1 not in self.ended and 1 not in self.reset, "the stream is closed: %s" % self.headers.get(1))
            self.read()


@test("rights-banned-stream", limit=120)
def banned_stream(w):
    """A stream that waits for its agent is closed when the agent is banned or deleted; another stays open."""
    s = w.server().start()
    streams = {}
    for name in ("banned", "deleted", "stays"):
        who, agent_id = w.attest(s, name)
        data = {"entries": [{"spiffe_id": "spiffe://example.org/%s/%d" % (name, i), "parent_id": agent_id, "selectors": [{"type": "unix", "value": "uid:1"}]}
                            for i in range(501)]}
        s.cli("entry", "create", "-data", w.write(name + ".json", json.dumps(data)))
        streams[name] = agent_id, Sync(s, who)
    for name, verb in (("banned", "ban"), ("deleted", "evict")):
        agent_id, stream = streams[name]
        s.cli("agent", verb, "-spiffeID", agent_id)
        same("the stream of who is " + name, stream.status(1)[0], DENIED)  # the agent has sent nothing since
    stays = streams["stays"][1]
    stays.say({"ids": []})
    same("the other stream answers", stays.listen(), {})


@test("rights-banned-in-flight", limit=120)
def banned_in_flight(w):
    """Signatures that an agent has asked for wait for their turn: when it is banned meanwhile, they are not given out."""
    s = w.server().start()
    who, agent_id = w.attest(s, "a")
    batch = {"params": [{"entry_id": "none", "csr": "AAAA"}] * 500}  # as many as an address may have in a second
    codes, admin = {}, s.link()
    count = 10  # one is served each second, so the ban comes long before the last one's turn

    def ask(number):
        codes[number] = code(s, "SVID.BatchNewX509SVID", who, batch)
    for number in range(count):
        in_background(ask, number)
    until("the first one is answered", lambda: codes, 20)
    answer(admin.call("Agent.BanAgent", [{"id": {"trust_domain": TD, "path": agent_id.split(TD, 1)[1]}}]))
    until("all are answered", lambda: len(codes) == count, 30)
    check(DENIED in codes.values() and set(codes.values()) <= {0, DENIED}, "codes: %s" % codes)


@test("rights-server-below", limit=120)
def server_below(w):
    """What the CA of a server below signs is no admin here, by an entry or by the configuration; what this server signs is."""
    s = w.server(server='admin_ids = ["spiffe://example.org/conf"]').start()
    create_entry(s, "adm", "spiffe://example.org/host", "unix:uid:1", more=("-admin",))
    create_entry(s, "below", "spiffe://example.org/host", "unix:uid:2", more=("-downstream",))
    csr, key = w.csr("below-ca")
    chain = s.call("SVID.NewDownstreamX509CA", {"csr": csr}, w.mint(s, "below", "spiffe://example.org/below"))["ca_cert_chain"]
    ca = w.save_chain("below-ca", chain)
    for name, uri in (("adm", ADMIN), ("conf", "spiffe://example.org/conf")):
        same(name + " signed here", code(s, COUNT, w.mint(s, name, uri)), 0)
        cert, own = sign(w, name + "-below", uri, ca, key)
        with open(cert, "a") as out:
            out.write(open(ca).read())
        link = s.link((cert, own))
        result = link.call(COUNT, [{}])
        link.close()
        same(name + " signed below", result[1], DENIED)
        has("why", result[2], "the caller's certificate was not issued by a current member of this cluster")
    replace_authority(s)
    same("who was signed by the former authority is an admin", code(s, COUNT, (w.dir + "/adm.pem", w.dir + "/adm.key")), 0)


@test("rights-key-from-below", limit=60)
def key_from_below(w):
    """The JWT key of a server below is good as long as that server says; once it is gone the key can be taken out, ours cannot."""
    s = w.server().start()
    create_entry(s, "below", "spiffe://example.org/host", "unix:uid:2", more=("-downstream",))
    w.mint(s, "below", "spiffe://example.org/below")
    der = subprocess.run(["openssl", "pkey", "-in", w.dir + "/below.key", "-pubout", "-outform", "DER"], check=True, stdout=subprocess.PIPE).stdout
    end = int(time.time()) + 1000 * 86400
    key = {"key_id": "theirs", "expires_at": end, "public_key": base64.b64encode(der).decode()}
    keys = s.call("Bundle.PublishJWTAuthority", {"jwt_authority": key}, (w.dir + "/below.pem", w.dir + "/below.key"))["jwt_authorities"]
    same("its end", [k["expires_at"] for k in keys if k["key_id"] == "theirs"], [end])
    has("the log", s.log(), "is valid for more than a year", "local_authority_id=theirs")
    ours = [k["key_id"] for k in keys if k["key_id"] != "theirs"]
    for step in ("taint", "revoke"):
        same("ours stays", s.cli("localauthority", "jwt", step, "-authorityID", ours[0], code=None)[0], 1)
        s.cli("localauthority", "jwt", step, "-authorityID", "theirs")
    same("what is left", [k["key_id"] for k in s.call("Bundle.GetBundle")["jwt_authorities"]], ours)


@test("rights-removed-member", limit=180, slow=True)
def removed_member(w):
    """The CA of a member that has been removed signs for no admin any more, though agents still know it."""
    c = Cluster(w, steady=True)
    for n in c.nodes:
        until("%s has an authority in use" % n.name, lambda: "X509 CA activated" in n.log(), 20)
    n1 = c.leader()  # who leads is not removed
    n2, n3 = [n for n in c.nodes if n is not n1]
    create_entry(n1, "adm", "spiffe://example.org/host", "unix:uid:1", more=("-admin",))
    c.settle()
    stolen, legit = authority_of(w, n2), w.mint(n3, "legit", ADMIN)
    before, by_member = sign(w, "before", ADMIN, *stolen), w.mint(n2, "by-member", ADMIN)
    same("while it is a member", [code(n1, COUNT, who) for who in (before, by_member, legit)], [0, 0, 0])
    (agent, agent_id), (other, _) = w.attest(n1, "agent"), w.attest(n2, "other")
    serial = tool("openssl", "x509", "-in", agent[0], "-noout", "-serial").strip().split("=")[1]
    n1.remove_unrevoked(n2.name)
    forged = sign(w, "forged", agent_id, *stolen, "-set_serial", "0x" + serial)
    later = sign(w, "later", ADMIN, *stolen)
    for n in (n1, n3):
        until("%s says no" % n.name, lambda: [code(n, COUNT, who) for who in (before, by_member, later)] == [DENIED] * 3, 5)
        same("who was signed by a present member", code(n, COUNT, legit), 0)
        same("who gives himself for an agent", code(n, ENTRIES, forged), DENIED)
        same("agents, also one that the removed member has signed", [code(n, ENTRIES, who) for who in (agent, other)], [0, 0])


@test("rights-clock-ahead", limit=120)
def clock_ahead(w):
    """A single server's clock is 8 hours ahead for a moment: no agent is told that its SVID has expired, and none loses it by a renewal."""
    clock = Clock(w)
    s = w.server(env=clock.env).start()
    who, _ = w.attest(s, "a")
    kept = s.link(who)
    clock.set(8 * 3600)
    for _ in range(2):  # at once, and after the server has noticed
        same("by the old connection", kept.call(ENTRIES, [{}])[1], 0)
        same("by a new one", code(s, ENTRIES, who), 0)
        s.wait_log("The clock jumped", 20)
    renewed = renew(w, s, "renewed", who)
    same("the renewed one", code(s, ENTRIES, renewed), 0)
    clock.set(0)
    same("when the clock is right again", code(s, ENTRIES, renewed), 0)


@test("rights-clock-behind")
def clock_behind(w):
    """A server whose clock is too far behind to renew an agent's SVID answers UNAVAILABLE, and says why."""
    clock = Clock(w)
    s = w.server(env=clock.env).start()
    who, _ = w.attest(s, "a")
    kept, request = s.link(who), [{"params": {"csr": w.csr("new")[0]}}]
    same("the call that opens the connection", kept.call(ENTRIES, [{}])[1], 0)
    clock.set(-8 * 3600)
    _, status, text, _ = kept.call("Agent.RenewAgent", request)
    same("the code of " + text, status, UNAVAILABLE)
    has("the error", text, "in the future", "check the clocks")
    clock.set(0)
    same("when the clock is right again", kept.call("Agent.RenewAgent", request)[1], 0)


@test("rights-clock-ahead-stock-agent", limit=240, agent=True)
def clock_ahead_stock_agent(w):
    """The same for 10 s, with a stock agent that came by a join token: it lives on."""
    clock = Clock(w)
    s = w.server(env=clock.env).start()
    agent = w.agent(s).start(s.cli("token", "generate").split(": ")[1].split()[0])
    agent_id = agent.id(s)
    create_entry(s, "web", agent_id, OWN_UID)
    agent.wait_x509("web")
    clock.set(8 * 3600)
    time.sleep(10)  # how long the fault lasts; the agent syncs every second
    check(agent.alive(), "it lives while the clock is ahead")
    clock.set(0)
    create_entry(s, "later", agent_id, OWN_UID)
    agent.wait_x509("later", "web", seconds=60)
    check("removing SVID" not in agent.log(), "it was denied")
