# SPDX-License-Identifier: Apache-2.0
"""One trust domain at several sites, as docs/deploy/multi-site.md describes: signers at a remote site, and nested clusters."""
import json

from cluster import Cluster
from fleet import Balancer
from lib import *
from sites import Address, Go, talk

BELOW = 'UpstreamAuthority "spire" { plugin_data { server_address = "127.0.0.1" server_port = %d workload_api_socket = "%s" } }'
SHORT = ["-x509SVIDTTL", "20"]
PERMITTED = '  signer_permissions = ["entries", "agents"]'  # tokens and entries are made at signers, too


class Place:
    """An agent, and the node that it asks."""

    def __init__(self, w, node, name, port=None):
        token = json.loads(node.cli("token", "generate", "-output", "json"))["value"]
        self.agent = w.agent(Address("127.0.0.1", port or node.port), name + "-agent").start(token)
        self.id = "spiffe://%s/spire/agent/join_token/%s" % (TD, token)

    def workload(self, node, name, *more):
        create_entry(node, name, self.id, OWN_UID, more=more)
        self.agent.wait_x509(name)

    def follow(self, w):
        self.view = Go(w, "bundles", "-workload", self.agent.sock)
        self.view.start("svids")

    def svid(self, name):
        return self.view.last().get("svids", {}).get("spiffe://%s/%s" % (TD, name), {})


def active(node):
    """Its own X.509 authority; None while it has none that is ripe."""
    status, out, err = node.cli("localauthority", "x509", "show", "-output", "json", code=None)
    return json.loads(out).get("active", {}).get("authority_id") if status == 0 else None


def roots(node):
    return sorted(a["asn1"] for a in json.loads(node.cli("bundle", "show", "-output", "json"))["x509_authorities"])


def new_leader(c):
    gone = c.leader()
    gone.kill()
    until("another leads", lambda: c.leader() is not gone, 20)
    return gone


def none_failed(load, asking, answering):
    """Stops the load once it has met renewed SVIDs on both sides."""
    asking.view.wait_renewals("asks", 2)  # so the load has used the first of them for some seconds
    answering.view.wait_renewals("answers", 2)
    count = load.end()
    failed = [e for e in load.events() if isinstance(e.get("failed"), str)]
    check(count["failed"] == 0 and count["ours"] > 1 and count["theirs"] > 1, "requests: %s, %s" % (count, failed[:3]))


@test("samedomain-signers", limit=240, agent=True, soak=True)
def signers(w):
    """Three voters in one place and two signers in the other: agents there know the signers alone, and go on when the voters are out of reach."""
    c = Cluster(w, cluster=PERMITTED)
    edge = [c.add("-join", c.leader().token("-signer")) for _ in range(2)]
    here, there = Place(w, c.nodes[0], "here"), Place(w, edge[0], "there")
    here.workload(c.nodes[0], "answers", *SHORT)
    there.workload(edge[0], "asks", *SHORT)
    there.follow(w)
    here.follow(w)
    until("the signer signs by an authority of its own", lambda: there.svid("asks").get("authority") == (active(edge[0]) or "none yet"), 40)
    load, voters = talk(w, there.agent.sock, "asks", here.agent.sock, "answers"), c.nodes[:3]
    gone = new_leader(c)
    create_entry(edge[0], "late", there.id, OWN_UID)  # by way of the signer to the next leader
    there.agent.wait_x509("asks", "late")
    gone.start()
    none_failed(load, there, here)

    for node in voters:
        node.kill()
    edge[0].wait_log("state=alone", 30)
    before = there.svid("asks")
    until("SVIDs are renewed without a voter", lambda: there.svid("asks") not in ({}, before), 40)
    status, out, err = edge[0].cli("token", "generate", code=None)
    check(status == 1 and "no leader: 0 of 3 voters reachable" in err, "a write without voters: %r" % err)
    for node in voters:
        node.spawn()
    until("writes go on", lambda: edge[1].cli("token", "generate", code=None)[0] == 0, 40)
    until("all are back", lambda: all(m["state"] == "up" for m in edge[0].status()["members"]), 30)
    same("signers", sorted(m["name"] for m in edge[0].status()["members"] if m["role"] == "signer"), ["n4", "n5"])
    same("voters", edge[0].status()["voters"], 3)


@test("samedomain-broken-into", limit=120, agent=True, needs="trust")
def broken_into(w):
    """V9: a signer is removed; any member taints and revokes the authorities that it leaves behind, and its agents go to another one."""
    c = Cluster(w, cluster=PERMITTED)
    signer = c.add("-join", c.leader().token("-signer"))
    n1, n2, n3 = c.nodes[:3]
    until("the signer has an authority of its own", lambda: active(signer), 40)
    lost = {kind: signer.active_authority(kind)["authority_id"] for kind in ("x509", "jwt")}
    door = Balancer([signer])
    place = Place(w, signer, "there", door.port)
    place.workload(signer, "w")
    place.follow(w)
    same("who signed", place.svid("w")["authority"], lost["x509"])
    c.settle()
    for kind, id in lost.items():
        status, out, err = n1.cli("localauthority", kind, "taint", "-authorityID", id, code=None)
        check(status == 1 and "unexpected authority ID: the authority belongs to member 'n4'" in err,
              "a present member's: %r" % err)
    door.servers = [n1]
    n1.remove_unrevoked("n4")
    if signer.alive():
        signer.kill()
    status, out, err = n2.cli("localauthority", "x509", "revoke", "-authorityID", lost["x509"], code=None)
    check(status == 1 and "it is not possible to revoke an untainted root CA" in err, "revoked before it was tainted: %r" % err)
    out = json.loads(n2.cli("localauthority", "x509", "taint", "-authorityID", lost["x509"], "-output", "json"))
    same("the answer", out["tainted_authority"]["authority_id"], lost["x509"])
    until("the workload has an SVID of another authority", lambda: place.svid("w").get("authority", lost["x509"]) != lost["x509"], 40)
    before = len(roots(n3))
    n3.cli("localauthority", "x509", "revoke", "-authorityID", lost["x509"])
    same("roots", len(roots(n3)), before - 1)
    for verb in ("taint", "revoke"):
        n1.cli("localauthority", "jwt", verb, "-authorityID", lost["jwt"])
    bundle = json.loads(n1.cli("bundle", "show", "-output", "json"))
    check(lost["jwt"] not in [k["key_id"] for k in bundle["jwt_authorities"]], "its JWT key is gone")
    status, out, err = n1.cli("localauthority", "x509", "taint", "-authorityID", lost["x509"], code=None)
    check(status == 1 and err.strip().endswith("unexpected authority ID"), "it is not there any more: %r" % err)


@test("samedomain-nested", limit=300, agent=True, needs="trust")
def nested(w):
    """A cluster above, a cluster below it in each place, each node with an intermediate of its own. Leaders die at both levels, no request fails."""
    root = Cluster(w, names="root-%d")
    door = Balancer(root.nodes)
    above = Place(w, root.nodes[0], "above", door.port)
    above.workload(root.nodes[0], "server", "-downstream")
    below = [Cluster(w, names=name + "-%d", plugins=BELOW % (door.port, above.agent.sock)) for name in ("east", "west")]
    for c in below:
        until("each node has an authority of its own", lambda: len({active(n) for n in c.nodes} - {None}) == 3, 40)
        until("all have the roots of above", lambda: all(roots(n) == roots(root.nodes[0]) for n in c.nodes), 40)
    doors = [Balancer(c.nodes) for c in below]
    places = [Place(w, c.nodes[0], name, d.port) for c, name, d in zip(below, ("east", "west"), doors)]
    places[0].workload(below[0].nodes[0], "asks", *SHORT)
    places[1].workload(below[1].nodes[0], "answers", *SHORT)
    for place in places:
        place.follow(w)
    load = talk(w, places[0].agent.sock, "asks", places[1].agent.sock, "answers")
    token = places[0].agent.jwt("db", "asks")
    until("a JWT-SVID of one place is valid in the other", lambda: places[1].agent.api("validate", "jwt", "-audience", "db", "-svid", token)[0] == 0, 40)
    for c in [root] + below:
        new_leader(c)
    for c in below:
        node = c.up()[0]
        new = json.loads(node.cli("localauthority", "x509", "prepare", "-output", "json"))["prepared_authority"]["authority_id"]
        node.cli("localauthority", "x509", "activate", "-authorityID", new)
        same("the authority", active(node), new)
    for c, place, name in zip(below, places, ("asks", "answers")):
        create_entry(c.up()[0], "late", place.id, OWN_UID)
        place.agent.wait_x509(name, "late")
    none_failed(load, *places)
