# SPDX-License-Identifier: Apache-2.0
"""An operator acts on a cluster that is already unwell: no stop, transfer or remedy may cost the quorum."""
import concurrent.futures
import os
import signal

from autopilot import IMPATIENT, autopilot, join, problems, refused, roles, wait_problem, wait_roles
from cluster import Cluster
from fleet import Cuts
from lib import check, has, same, test, until
from node_health import Disks, await_healthy
from quorum import check_writes


def wait_fails(node, flags, *phrases):
    """A busy machine can miss the short deadline, and the message then has no cause."""
    def attempt():
        status, _, err = node.cli("cluster", "wait", *flags.split(), "-timeout", "3s", code=None)
        check(status != 0, "`cluster wait %s` succeeded on %s" % (flags, node.name))
        return all(phrase in err for phrase in phrases)
    until("`cluster wait %s` names %s" % (flags, phrases), attempt, 30)


def remedies(node):
    return "\n".join(p["remedy"] for p in node.status()["problems"])


def unwell_follower(w, hang, cause):
    disks = Disks(w)
    c = Cluster(w, cluster=autopilot("0"), env=lambda name: {**disks.env(name), **IMPATIENT}, steady=True)
    await_healthy(c.nodes)
    leader = c.leader()
    unwell, healthy = [n for n in c.nodes if n is not leader]

    # The cluster is idle, so the health model cannot know of a hung disk before the first command.
    hang(disks, unwell)
    wait_fails(leader, "-members 3 -leader", unwell.name)
    for node in leader, healthy:
        wait_fails(node, "-may-stop", "cannot stop '%s': the other voters would have no quorum: %s" %
                   (node.name, unwell.name))
        refused(node, "transfer " + unwell.name, "cannot transfer leadership to '%s'" % unwell.name, cause)
    until("the remedy", lambda: "cluster remove %s`" % unwell.name in remedies(leader), 20)
    has("a transfer without a name", leader.cli("cluster", "transfer"), "Leader: " + healthy.name)
    check_writes(leader, "refused")
    return c, disks, unwell


@test("operator-killed-follower", limit=240, slow=True)
def killed(w):
    unwell_follower(w, lambda disks, node: node.kill(), "it is unreachable")


@test("operator-frozen-follower", limit=240, slow=True)
def frozen(w):
    unwell_follower(w, lambda disks, node: node.freeze(), "it is unreachable")[2].kill()


@test("operator-removal-at-a-hung-disk", slow=True)
def removal_at_hung_disk(w):
    """Exit status 1 would tell a script that the member is still there."""
    disks = Disks(w)
    c = Cluster(w, env=disks.env, steady=True)
    spare = join(c, "-spare")
    await_healthy(c.nodes)
    leader, sick = c.leader_and_follower()
    disks.order(sick, "h")
    status, _, err = sick.cli("cluster", "demote", spare.name, "-timeout", "10s", code=None)
    same("the exit status of: " + err, status, 0)
    has("the warning", err, "the change was made, but this node lags")
    status, _, err = sick.remove(spare.name, "-timeout", "10s", code=None)
    same("the exit status of: " + err, status, 2)
    same("the members", sum(m["state"] != "removed" for m in leader.status()["members"]), 3)
    disks.order(sick, "0")


@test("operator-hung-disks", limit=240, slow=True)
def hung_disks(w):
    """The sick node itself may stop. With two hung disks there is no quorum, and no remedy changes the cluster."""
    c, disks, unwell = unwell_follower(w, lambda disks, node: disks.order(node, "h"), "has a stalled disk")
    unwell.cli("cluster", "wait", "-may-stop")
    leader = c.leader()
    spare = c.add("-join", leader.token("-spare"))
    until("only the disk is blamed", lambda: [p["code"] for p in spare.status()["problems"] if p["degrades"] and
                                              p["code"].startswith("link")] == [], 20)

    other = next(n for n in c.nodes if n not in (leader, unwell, spare))
    disks.order(other, "h")
    refused(leader, "remove " + unwell.name, other.name + " has a stalled disk")
    until("no quorum", lambda: leader.status()["health"] == "no quorum", 20)
    advice = remedies(leader)
    has("the remedy", advice, "no recovery is needed")
    check("`trefoil cluster" not in advice, advice)
    refused(leader, "remove " + spare.name, "the cluster has no quorum")
    for node in unwell, other:
        disks.order(node, "0")
    await_healthy(c.nodes)
    wait_roles(c.nodes, voter="n1 n2 n3", spare="n4")


@test("operator-stops-take-turns", limit=240, slow=True)
def stops_take_turns(w):
    """Of three nodes that ask at once, one may stop. No removal relies on the vote of a node that is draining."""
    c = Cluster(w, drain="60s", env={"TREFOIL_SET": "member.patience_ms=300,stop.reserve_ms=3600000"})
    await_healthy(c.nodes)

    def ask(node):
        return node.cli("cluster", "wait", "-may-stop", "-timeout", "4s", code=None)[0] == 0

    def allowed():
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            return [node for node, may_stop in zip(c.nodes, pool.map(ask, c.nodes)) if may_stop]
    first = until("a node may stop", allowed, 60)
    same("the nodes that may stop", len(first), 1)
    first[0].kill()
    first[0].start()
    await_healthy(c.nodes)

    leader = c.leader()
    draining, leaving = [n for n in c.nodes if n is not leader]
    os.kill(draining.pid, signal.SIGTERM)
    draining.wait_log("Draining before shutdown", 20)
    refused(leaving, "leave", draining.name + " is stopping")
    for node in c.nodes:
        node.kill()


@test("operator-cut-off-node", limit=240, slow=True)
def cut_off(w):
    """A node that knows of a leader warns against a recovery. A removal that it began is not applied later."""
    cuts = Cuts()
    c = Cluster(w, gate=cuts.gate, cluster=autopilot("0"), env=IMPATIENT)
    spare = join(c, "-spare")
    await_healthy(c.nodes)
    isolated = c.leader()
    others = [n for n in c.nodes if n is not isolated]
    cuts.off(isolated, ["peer"])
    status, _, err = isolated.remove(spare.name, "-timeout", "3s", code=None)
    check(status != 0 and "recover" not in err, err)
    until("the node knows that it is cut off", lambda: "Do not recover it" in remedies(isolated), 30)
    check("`trefoil cluster" not in remedies(isolated), remedies(isolated))
    same("survives", isolated.status()["survives"], 0)
    cuts.heal()
    await_healthy(c.nodes)
    check_writes(isolated, "healed")
    same("the spare", roles(isolated)[spare.name], "spare")

    for node in others:
        node.kill()
    until("a lone survivor advises the recovery", lambda: "`trefoil cluster recover`" in remedies(isolated), 30)


@test("operator-followers-cut-apart", limit=240, slow=True)
def followers_cut_apart(w):
    """The leader may not stop if the followers cannot reach each other, also before any report says so."""
    cuts = Cuts()
    c = Cluster(w, gate=cuts.gate, steady=True)
    await_healthy(c.nodes)
    leader = c.leader()
    cuts.between(*[n for n in c.nodes if n is not leader])
    wait_fails(leader, "-may-stop", "no working link between")
    cuts.heal()
    leader.cli("cluster", "wait", "-may-stop", "-timeout", "2m")


@test("operator-leader-dies-in-a-removal", limit=240, slow=True)
def leader_dies(w):
    """With one of four voters down, a voter that was rejected before it lost its vote would have cost the quorum."""
    c = Cluster(w, 4, env={"TREFOIL_FAULT": "member.vote_taken:1:kill"}, steady=True)
    wait_roles(c.nodes, voter="n1 n2 n3 n4")
    leader = c.leader()
    down, target, survivor = [n for n in c.nodes if n is not leader]
    down.kill()
    leader.remove(target.name, code=None)
    leader.exit_code()
    for node in target, survivor:
        node.kill()
    for node in leader, target, survivor:
        node.env = {}
        node.spawn()
    until("a new leader", lambda: survivor.listens() and survivor.status()["leader"], 30)
    check_writes(survivor, "continued")
    has("the command again", survivor.remove(target.name), "3 voters left")


@test("operator-finishes-a-revocation", limit=240, slow=True)
def finishes_revocation(w):
    """An interrupted `remove -revoke` leaves a tainted JWT key. The remedy of `status` must revoke it."""
    c = Cluster(w)
    leader = c.leader()
    removed = next(n for n in c.nodes if n is not leader)
    until("it has authorities", lambda: leader.member(removed.name)["x509_authority"], 20)
    removed.kill()
    leader.remove_unrevoked(removed.name)
    key = next(a["authority_id"] for a in leader.status()["stray_authorities"] if a["kind"] == "jwt")
    leader.cli("localauthority", "jwt", "taint", "-authorityID", key)
    has("the remedy", wait_problem(leader, "rotation_unfinished")["remedy"], "`trefoil status -all`")
    revoke = "localauthority jwt revoke -authorityID " + key
    has("the commands", leader.cli("status", "-all"), revoke)
    leader.cli(*revoke.split())
    same("what remains", problems(leader, "rotation_unfinished"), [])
