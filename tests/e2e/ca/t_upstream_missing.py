# SPDX-License-Identifier: Apache-2.0
"""A node without the UpstreamAuthority of the other members adds no self-signed root, unless that is deliberate."""
import json

from cluster import Cluster, Node
from lib import TD, accepts, check, has, same, test, until
from offline_root import Pki
from plugin_faults import use_key_manager
from plugins import Plugin
from problems import clears, problems, shows
from rotations import Rotation, ids
from setup_commands import Site
from upstream_roots import prepare, restart_with

FAST = {"TREFOIL_SET": "rotate.check_ms=100"}


def roots(node):
    return node.cli("bundle", "show").count("BEGIN CERTIFICATE")


def chain_length(node):
    """Of a new SVID: 1 below a self-signed CA, and 3 below the upstream CA. None: no member can sign."""
    status, out, _ = node.cli("x509", "mint", "-spiffeID", "spiffe://%s/w" % TD, "-output", "json", code=None)
    return len(json.loads(out)["x509_svid"]) if status == 0 else None


def await_chain_length(node, length):
    until("%s issues chains of %d" % (node.name, length), lambda: chain_length(node) == length, 30)


def rotate(node, *flags):
    return Rotation(node.world, node, "-yes", *flags)


@test("upstream-missing-join")
def join(w):
    """`join` names both blocks. The node votes, and signs through the other member."""
    n1 = use_key_manager(Node(w, "n1", plugins=Plugin(w, "UpstreamAuthority", "pca").block),
                         Plugin(w, "KeyManager", "kms")).start("-bootstrap")
    n2, token = Site(w, "n2"), n1.token()
    has("join", n2.start(n2.join(token)).join(token), "as a voter", "degraded",
        'Warning: n2: the node creates no CA', 'lacks the block UpstreamAuthority "pca" of n1',
        'Warning: n2 keeps its CA keys in KeyManager "disk", but n1 has the block KeyManager "kms"')
    n2.ask("x509", "mint", "-spiffeID", "spiffe://%s/w" % TD)
    same("roots", roots(n1), 1)


@test("upstream-missing-repair", slow=True)
def repair(w):
    """A voter and a signer without the block do not hold up an emergency rotation. With the block, they get CAs."""
    pki = Pki(w)
    n1, _ = Cluster(w, 2, plugins=pki.plugin, env=FAST, steady=True).nodes
    nodes = [Node(w, name, env=FAST, steady=True).start("-join", n1.token(*role))
             for name, role in (("n3", []), ("s1", ["-signer"]))]
    for node in nodes:
        node.wait_log("Node is serving", 30)
        node.active_authority("jwt")
        shows(node, "upstream_missing", 'UpstreamAuthority "disk"')
    await_chain_length(nodes[0], 3)
    has("prepare", prepare(nodes[0]), "creates no CA", "add that block")
    before = ids(n1, state="active")
    rotate(nodes[0], "-emergency").finishes()
    same("authorities from before the rotation", ids(n1, state="active") & before, set())
    for node in nodes:
        restart_with(node, pki.plugin)
        node.active_authority()
    clears(n1, "upstream_missing")
    same("roots", roots(n1), 1)


@test("upstream-missing-restart", slow=True)
def restart(w):
    """A member that has lost the block lets the other member sign before its CA cuts SVIDs short."""
    pki = Pki(w)
    n1 = Node(w, "n1", plugins=pki.plugin).start("-bootstrap")
    n2 = Node(w, "n2", plugins=pki.plugin, env=FAST, server='ca_ttl = "20s"').start("-join", n1.token())
    n2.active_authority()
    restart_with(n2, "")
    shows(n1, "upstream_missing", "n2: ")
    n2.wait_log("other members now sign for this node", 60)
    restart_with(n2, "")
    await_chain_length(n2, 3)
    same("active CAs of n2", ids(n1, node="n2", kind="x509", state="active"), set())
    restart_with(n2, pki.plugin)
    until("n2 has a CA again", lambda: ids(n1, node="n2", kind="x509", state="active"), 30)
    same("roots", roots(n1), 1)


@test("upstream-missing-others-down", slow=True)
def others_down(w):
    """The rule holds while the only member with the block is down, and ends with that member's removal."""
    n1 = Node(w, "n1", plugins=Pki(w).plugin).start("-bootstrap")
    n2, n3 = [Node(w, name, env=FAST).start("-join", n1.token()) for name in ("n2", "n3")]
    until("three voters", lambda: n1.status()["voters"] == 3, 30)
    before = n3.mark()
    n1.kill()
    n2.stop()  # it forgets the report of n1
    n2.spawn()  # and opens no API port, because no member can sign
    until("n2 answers", lambda: accepts(n2.sock), 30)
    shows(n2, "upstream_missing", "lacks the UpstreamAuthority block of n1")
    until("a new leader", lambda: n2.status()["leader"] in ("n2", "n3"), 30)
    n3.wait_log("Node is out of service", 30, before)
    check("X509 CA prepared" not in n2.log() + n3.log(), "a node has created a CA")
    until("n1 is removed", lambda: n2.remove("n1", code=None)[0] == 0, 30)
    for node in n2, n3:
        await_chain_length(node, 1)


@test("upstream-missing-deliberate", slow=True)
def deliberate(w):
    """A cluster adopts an upstream CA, and gives it up again, one node at a time."""
    pki = Pki(w)
    n1, n2, n3 = nodes = Cluster(w, 3, env=FAST).nodes
    for node in nodes:
        node.active_authority()
    restart_with(n1, pki.plugin)
    rotate(n1, "-kind", "x509", "-emergency").finishes()
    same("chains with one upstream member", [chain_length(node) for node in nodes], [3, 1, 1])
    same("problems", problems(n1, "upstream_missing"), [])
    restart_with(n2, pki.plugin)
    until("n2 prepares a CA", lambda: not prepare(n2), 30)
    shows(n1, "upstream_missing", "n3: ")
    restart_with(n3, pki.plugin)
    rotate(n1, "-kind", "x509").finishes()
    same("chains after the switch", [chain_length(node) for node in nodes], [3, 3, 3])

    for node in n1, n2:
        restart_with(node, "")
        shows(node, "upstream_missing", "of n3")
    has("ca rotate", rotate(n1, "-kind", "x509").fails(), "cannot prepare the CA", "add that block")
    restart_with(n3, "")
    for node in nodes:
        clears(node, "upstream_missing")
    rotate(n1, "-kind", "x509").finishes()
    same("chains at the end", [chain_length(node) for node in nodes], [1, 1, 1])
    for step in "taint", "revoke":
        n1.cli("localauthority", "x509", step, "-authorityID", pki.root_id)
