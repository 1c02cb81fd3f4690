# SPDX-License-Identifier: Apache-2.0
"""A healthy voter keeps its vote while the cluster needs it in place of a frozen voter, or one whose disk hangs."""
import os
import signal

from autopilot import autopilot, join, roles, wait_roles
from cluster import Cluster
from lib import has, same, test, until
from node_health import Disks, await_healthy
from quorum import IMPATIENT, check_writes


def check_refused(node, command, *phrases):
    status, out, err = node.cli("cluster", *command.split(), code=None)
    same("the exit status of `%s`: %s%s" % (command, out, err), status, 1)
    has(command, err, "the other voters would have no quorum", *phrases)


def unwell_follower(w, hang, condition):
    disks = Disks(w)
    c = Cluster(w, cluster=autopilot("0"), env=lambda name: {**disks.env(name), **IMPATIENT})
    wait_roles(c.nodes, voter="n1 n2 n3")
    spare = join(c, "-spare")
    await_healthy(c.nodes)
    leader = c.leader()
    unwell, healthy = [n for n in c.nodes if n not in (leader, spare)]
    before = roles(leader)

    # The first command comes before the health model can know: the cluster is idle.
    hang(disks, unwell)
    for node, command in ((leader, "remove " + healthy.name), (leader, "demote " + healthy.name), (healthy, "leave"),
                          (healthy, "remove " + leader.name), (leader, "leave"), (spare, "replace " + healthy.name),
                          (leader, "replace " + leader.name)):
        check_refused(node, command, "%s %s" % (unwell.name, condition))
    same("the roles", roles(leader), before)
    same("transfers of leadership", [n.name for n in c.nodes if "Transferred leadership" in n.log()], [])
    check_writes(healthy, "refused")

    healthy.remove(unwell.name)
    check_writes(healthy, "removed")
    disks.order(unwell, "0")
    unwell.kill()


@test("quorum-check-frozen", limit=240)
def frozen(w):
    unwell_follower(w, lambda disks, node: node.freeze(), "has not answered")


@test("quorum-check-hung-disk", limit=240, slow=True)
def hung_disk(w):
    unwell_follower(w, lambda disks, node: disks.order(node, "h"), "has a stalled disk")


@test("quorum-check-five-voters", limit=300, slow=True)
def five_voters(w):
    """The leader's own disk counts too, and a removal is accepted as soon as the other voters have a quorum."""
    disks = Disks(w)
    c = Cluster(w, 5, env=lambda name: {**disks.env(name), **IMPATIENT})
    wait_roles(c.nodes, voter="n1 n2 n3 n4 n5")
    await_healthy(c.nodes)
    leader = c.leader()
    stopped, target, *rest = [n for n in c.nodes if n is not leader]
    stopped.freeze()
    disks.order(leader, "h")
    check_refused(rest[0], "remove " + target.name, leader.name + " has a stalled disk",
                  stopped.name + " has not answered")
    os.kill(stopped.pid, signal.SIGCONT)
    until("the removal is accepted", lambda: rest[0].remove(target.name, code=None)[0] == 0, 30)
    check_writes(rest[0], "removed")
    disks.order(leader, "0")
