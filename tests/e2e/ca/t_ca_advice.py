# SPDX-License-Identifier: Apache-2.0
"""Advice about authorities names the member at fault, and the server accepts each command that it prints."""
import json
import os
import re
import signal

from cluster import Cluster, Node
from lib import OUR_AGENT, OWN_UID, SERVER, Process, check, create_entry, has, same, test, until
from nested_servers import BELOW
from node_health import Disks, await_healthy
from offline_root import Pki
from rotations import Rotation, ids
from upstream_roots import prepare, restart_with, root_on_disk, self_signed
from workloads import served

CALM = "No action is needed, unless a disk or its keys were stolen (docs/operate/ca-rotation.md#"


def offline_root(w):
    return Pki(w).plugin


def nested(w):
    server = w.server("above", home="above").start()
    token = json.loads(server.cli("token", "generate", "-output", "json"))["value"]
    agent = w.agent(server, "above-agent", binary=OUR_AGENT).start(token)
    create_entry(server, "below", agent.id(server), OWN_UID, more=["-downstream"])
    served(agent, "below")
    return BELOW % (server.port, agent.sock)


def two_voters(w, **more):
    """Both have an active CA, because a member that is lost later keeps new authorities from propagating."""
    voters = Cluster(w, 2, names="v%d", steady=True, **more).nodes
    for voter in voters:
        voter.active_authority()
    return voters


def lost_member(w, voter, name, plugins=""):
    """Joins a signer, and kills it. Returns the IDs of its authorities, by kind."""
    node = Node(w, name, plugins=plugins, spread="1h").start("-join", voter.token("-signer"))
    until("%s has its authorities" % name, lambda: len(ids(voter, node=name)) == 2, 30)
    node.kill()
    return {kind: ids(voter, node=name, kind=kind).pop() for kind in ("x509", "jwt")}


def problem(node, code):
    return next((p for p in node.status()["problems"] if p["code"] == code), None)


def printed_commands(text):
    return [line.split() for line in re.findall(r"(?m)^(?:  Remedy:)? +trefoil ([^#\n]+)", text)]


def health_check(node):
    return next(c for c in json.loads(node.cli("doctor", "-output", "json"))["checks"] if c["name"] == "health")


def former_members(name, cluster_has, member_has, revocable):
    @test("ca-advice-former-members-" + name, slow=name != "self-signed")
    def run(w):
        """Former members get one note. `status -all` and `cluster remove` revoke what can be revoked, and no more."""
        plugins = {make: make(w) for make in {cluster_has, member_has}}
        switches = member_has is self_signed and cluster_has is not self_signed  # or the members would get no CA
        v1, v2 = two_voters(w, plugins="" if switches else plugins[cluster_has])
        lost = {name: lost_member(w, v1, name, plugins[member_has]) for name in ("n2", "n3")}
        for voter in (v1, v2) if switches else ():
            restart_with(voter, plugins[cluster_has])
            until("%s prepares a CA" % voter.name, lambda: not prepare(voter), 30)
        in_use = ids(v1, node="v1") | ids(v1, state="upstream")
        for name in lost:
            v1.remove_unrevoked(name)
        text = v1.cli("status")
        same("lines about orphaned authorities", [CALM in line and line.startswith("Note: ")
                                                  for line in text.splitlines() if "orphaned" in line], [True])
        same("commands", printed_commands(text), [])
        same("the note's members", problem(v1, "orphaned_authority")["members"], ["n2", "n3"])
        health = health_check(v1)
        same("doctor", (health["result"], [f["result"] for f in health["findings"]]), ("ok", ["ok"]))
        has("doctor", v1.cli("doctor"), "NOTE health (n2, n3)")

        status, out, err = v1.remove("n2", code=None)
        same("remove: " + err, (status, CALM in err, printed_commands(err)), (0, len(revocable) < 2, []))
        has("remove", out, "Revoked %d " % len(revocable))
        for command in printed_commands(v1.cli("status", "-all")):
            v1.cli(*command)
        for name, own in lost.items():
            same("what is left of " + name, ids(v1, node=name), {own[kind] for kind in own if kind not in revocable})
        same("authorities in use", in_use - ids(v1, tainted=False), set())
        if cluster_has is self_signed:  # as in the manual, for a root that only former members used
            for root in ids(v1, state="upstream"):
                for step in "taint", "revoke":
                    v1.cli("localauthority", "x509", step, "-authorityID", root)
            same("orphaned authorities", ids(v1, state="orphaned"), set())


for case in (("self-signed", self_signed, self_signed, ("x509", "jwt")),
             ("offline-root", offline_root, offline_root, ("jwt",)),
             ("root-on-disk", root_on_disk, root_on_disk, ("jwt",)),
             ("nested", nested, nested, ()),
             ("without-the-upstream-ca", offline_root, self_signed, ("x509", "jwt")),
             ("with-its-own-upstream-ca", self_signed, offline_root, ("jwt",))):
    former_members(*case)


@test("ca-advice-root-in-use", slow=True)
def root_in_use(w):
    """No node taints or advises revoking a root in use. A new root invalidates a former member's CA."""
    pki = Pki(w)
    v1, v2 = two_voters(w, plugins=pki.plugin)
    n2 = Node(w, "n2").start("-join", v1.token("-spare"))
    n2.active_authority("jwt")
    has("doctor", v1.cli("doctor"), "Give this node the other members' upstream CA")
    for node, refusal in (v1, "if there is an upstream authority"), (n2, "lacks the block UpstreamAuthority"):
        has("a taint of the root", node.cli("localauthority", "x509", "taint", "-authorityID", pki.root_id,
                                            code=None)[2], refusal)
    v1.cli("cluster", "remove", "n2", "-revoke", "-renewIn", "0s")
    lost_member(w, v1, "n3", pki.plugin)
    v1.cli("cluster", "remove", "n3", "-revoke", "-renewIn", "0s")

    Pki(w, "new-pki")
    for step in "prepare", "activate":
        v1.cli("localauthority", "x509", step, "-cluster")
    note = v1.cli("localauthority", "x509", "show", code=None)[2]
    check("no agent has an SVID" in note and "revoke" not in note, "the note about a CA below a root: " + note)
    v1.cli("upstreamauthority", "taint", "-subjectKeyID", pki.root_id)
    has("the remedy", problem(v1, "rotation_unfinished")["remedy"], "Finish the rotation of the upstream CA")
    v1.cli("upstreamauthority", "revoke", "-subjectKeyID", pki.root_id)
    same("orphaned authorities", ids(v1, state="orphaned"), set())


@test("ca-advice-revoked-meanwhile", slow=True)
def revoked_meanwhile(w):
    """`remove -revoke` succeeds if another command has revoked the keys during its wait."""
    v1, _ = two_voters(w)
    rivals = {"n2": lambda: v1.cli("cluster", "remove", "n2", "-revoke", "-renewIn", "0s"),
              "n3": lambda: Rotation(w, v1, "-emergency", "-yes").finishes()}
    for name, rival in rivals.items():
        lost_member(w, v1, name)
        removal = Process(w, "remove-" + name, [SERVER, "cluster", "remove", name, "-revoke", "-renewIn", "2s",
                                                "-socketPath", v1.sock], {})
        w.servers.append(removal)
        removal.spawn()
        until("the keys are tainted", lambda: not ids(v1, node=name, tainted=False), 30)
        removal.child.send_signal(signal.SIGSTOP)  # on a slow machine, it may have exited already
        rival()
        same("the keys of " + name, ids(v1, node=name), set())
        removal.child.send_signal(signal.SIGCONT)
        same("exit status after\n%s" % removal.log(), removal.exit_code(), 0)


@test("ca-advice-partial-revocation", slow=True)
def partial_revocation(w):
    """A key that cannot be revoked does not keep the others trusted. A taint without a revocation is a warning, and
    its remedy waits for the quorum."""
    v1, v2 = two_voters(w, server="disable_jwt_svids = true")
    lost = lost_member(w, v1, "n2")
    status, _, err = v1.cli("cluster", "remove", "n2", "-revoke", "-renewIn", "0s", code=None)
    same("the removal", (status, ids(v1, node="n2")), (1, {lost["jwt"]}))
    has("the error", err, "could not taint JWT authority " + lost["jwt"])

    lost = lost_member(w, v1, "n3")
    v1.remove_unrevoked("n3")
    v1.cli("localauthority", "x509", "taint", "-authorityID", lost["x509"])
    has("the remedy", problem(v1, "rotation_unfinished")["remedy"], "`trefoil status -all`")
    v2.kill()
    until("the quorum is lost", lambda: not v1.status()["quorum"], 30)
    same("the remedy", problem(v1, "rotation_unfinished")["remedy"], "Restore the quorum first.")
    same("commands", printed_commands(v1.cli("status", "-all")), [])


def check_blame(text, node, sick):
    """The text has the problem and the remedy of each sick member, and no other advice about members."""
    problems = [p for p in node.status()["problems"] if p["degrades"]]
    for member in sick:
        remedy = next(p["remedy"] for p in problems if p["members"] == [member.name])
        check(re.search(r"(?m)(Warning:|\]) +%s .*%s" % (member.name, re.escape(remedy[:40])), text),
              "no problem of %s in:\n%s" % (member.name, text))
    for line in text.splitlines():
        check(not re.search(r"\b([Ss]top|[Rr]emove)\b", line) or
              re.match(r"(Warning:|\[.*?\]) +(%s) " % "|".join(n.name for n in sick), line), "advice: " + line)


@test("ca-advice-sick-members", limit=300, slow=True)
def sick_members(w):
    """The plan and the progress of `ca rotate` name the sick members, not the member whose step waits for them."""
    disks = Disks(w)
    c = Cluster(w, env=disks.env, server='default_jwt_svid_ttl = "2s"')
    spare, signer = (c.add("-join", c.nodes[0].token(role)) for role in ("-spare", "-signer"))

    def freeze(node):
        node.freeze()

    def hang_disk(node):
        disks.order(node, "d")

    def follower():
        return next(n for n in c.nodes[:3] if n is not c.leader())

    for fault, choose, runs in ((hang_disk, lambda: [follower()], False), (freeze, lambda: [c.leader()], False),
                                (freeze, lambda: [spare, signer], False), (freeze, lambda: [follower()], True)):
        await_healthy(c.nodes)
        sick = choose()
        at = next(n for n in c.nodes if n not in sick)
        for node in sick:
            fault(node)
        code = "apply_stalled" if fault is hang_disk else "unreachable"  # at first, a member may only lag
        until("status names the sick members", lambda: (status := at.status())["quorum"] and
              {n.name for n in sick} <= {p["members"][0] for p in status["problems"]
                                         if p["degrades"] and p["code"] == code}, 60)
        check_blame(at.cli("ca", "rotate", "-dry-run", code=None)[2], at, sick)
        if runs:
            rotation = Rotation(w, at, "-yes").says("has not applied revision")
            until("the progress names the member", lambda: re.search(r"\] +%s " % sick[0].name, rotation.log()), 60)
            check_blame(rotation.log()[rotation.log().index("has not applied revision"):], at, sick)
        for node in sick:
            disks.order(node, "0")
            os.kill(node.pid, signal.SIGCONT)
    rotation.finishes()
