# SPDX-License-Identifier: Apache-2.0
"""A sick node: status names it, a sick leader hands over, and a stale node stops signing. jepsen/ judges the times."""
import contextlib
import json
import ssl

from cluster import Cluster, light_load, same_entries
from fleet import Cuts
from lib import OWN_UID, check, create_entry, has, same, test, until
from node_health import Disks, await_healthy, problems
from node_probes import code_of, tcp_open

DEGRADED, NO_QUORUM = 3, 4


def await_problem(nodes, problem, survives):
    """Each of the nodes shows this problem and no other."""
    for node in nodes:
        until("%s shows %s" % (node.name, problem), lambda: problems(node) == {problem} and
              node.status()["survives"] == survives, 30)


def await_leader(nodes, candidates):
    names = {n.name for n in candidates}
    until("one of %s leads" % names, lambda: all(n.status()["leader"] in names for n in nodes), 30)


@test("health-verdicts")
def verdicts(w):
    """Each verdict, its exit code, and the problem with its remedy. A frozen node keeps its connections open."""
    c = Cluster(w, metrics=True)
    await_healthy(c.nodes)
    n1, n2, n3 = c.nodes
    n3.freeze()
    await_problem([n1, n2], ("unreachable", "n3"), survives=0)
    out = until("the verdict is degraded", lambda: (got := n1.cli("status", "-check", code=None))[0] == DEGRADED and
                got[1], 30)
    check(out.startswith("Health           : degraded\n"), out)
    has("the problem", out, "Warning: n3 ", "\n  Remedy: Check that its process runs", "cluster remove n3`")
    until("the metrics agree", lambda: sorted(n1.gauges("trefoil_cluster_problem")) == [0, 0, 1], 30)
    same("the metric of the verdict", n1.gauges("trefoil_cluster_healthy"), [0])
    until("the leader logs it", lambda: any("Member is unhealthy" in n.log() for n in (n1, n2)), 30)

    n2.kill()
    until("no quorum", lambda: n1.cli("cluster", "status", "-check", code=None)[0] == NO_QUORUM, 30)
    same("without -check, the command succeeds", json.loads(n1.cli("status", "-output", "json"))["health"], "no quorum")
    n2.start()
    n3.kill()
    await_leader([n1, n2], [n1, n2])
    n1.remove("n3")
    await_healthy([n1, n2])
    removed = next(m for m in n1.status()["members"] if m["name"] == "n3")
    same("a removed member", (removed["role"], removed["state"], removed["lag"]), ("removed", "removed", 0))
    has("advice does not degrade", n1.cli("status"), "Warning: a cluster of two voters cannot survive a failure")


def leader_disk(w, order, code, survives):
    disks = Disks(w)
    c = Cluster(w, env=disks.env)
    await_healthy(c.nodes)
    sick = c.leader()
    healthy = [n for n in c.nodes if n is not sick]
    load = light_load(healthy)
    disks.order(sick, order)
    await_leader(healthy, healthy)
    load.goes_on()
    await_problem(healthy, (code, sick.name), survives)
    disks.order(sick, "0")
    written = load.stop()
    await_healthy(c.nodes)
    same_entries(c.settle(), written)


@test("health-leader-disk-hangs", slow=True)
def leader_disk_hangs(w):
    leader_disk(w, "h", "disk_stalled", survives=0)


@test("health-leader-disk-slow", slow=True)
def leader_disk_slow(w):
    leader_disk(w, "s 300", "slow_disk", survives=1)


@test("health-leader-state-hangs", slow=True)
def leader_state_hangs(w):
    leader_disk(w, "d", "apply_stalled", survives=1)


@test("health-idle-disk-hangs", slow=True)
def idle_disk_hangs(w):
    """A hung disk shows without any writes. The node leaves service until its disk answers."""
    disks = Disks(w)
    c = Cluster(w, env=disks.env)
    await_healthy(c.nodes)
    sick = c.follower()
    healthy = [n for n in c.nodes if n is not sick]
    disks.order(sick, "h")
    await_problem(healthy, ("disk_stalled", sick.name), survives=0)
    until("it closes its port", lambda: not tcp_open(sick), 30)
    reason = until("it reports the reason", lambda: healthy[0].member(sick.name).get("out_of_service"), 30)
    has("the reason", reason, "its disk has stalled")
    disks.order(sick, "0")
    await_healthy(c.nodes)


@test("health-stale-node-stops-signing", slow=True)
def stale_node(w):
    """The followers have a leader but cannot apply a deletion. Both stop signing for the deleted entry."""
    disks = Disks(w)
    c = Cluster(w, env=disks.env, steady=True)
    await_healthy(c.nodes)
    leader = c.leader()
    followers = [n for n in c.nodes if n is not leader]
    agent, agent_id = w.attest(leader, "agent")
    entry = create_entry(leader, "web", agent_id, OWN_UID)
    c.settle()
    request = {"entry_id": entry, "audience": ["a"]}
    for node in followers:
        node.call("SVID.NewJWTSVID", request, agent)
        disks.order(node, "d")
    leader.cli("entry", "delete", "-entryID", entry)
    for node in followers:
        node.wait_log("it lags behind the leader", 30)
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError):  # the port closes just after that line (V1)
            check(code_of(node, "SVID.NewJWTSVID", request, agent)[0] != 0, "it still signs")


@test("health-reason-changes", slow=True)
def reason_changes(w):
    """A node that is out of service logs each new reason. The reasons of an ordinary start are not logged."""
    cuts = Cuts()
    c = Cluster(w, gate=cuts.gate, cluster='max_staleness = "20s"')
    await_healthy(c.nodes)
    leader = c.leader()
    node = next(n for n in c.nodes if n is not leader)
    check("Node remains out of service" not in node.log().split("state=led")[0], node.log)
    cuts.off(node, kinds=("peer",))
    node.wait_log("state=out", 30)
    node.wait_log('reason="it has no contact with the leader, and its signing budget', 10)
    cuts.heal()
    await_healthy(c.nodes)


@test("health-cut-link", slow=True)
def cut_link(w):
    """Leadership moves to the node that reaches both ends of the cut, and all three nodes can write."""
    cuts = Cuts()
    c = Cluster(w, gate=cuts.gate)
    await_healthy(c.nodes)
    leader = c.leader()
    far, middle = [n for n in c.nodes if n is not leader]
    cuts.between(leader, far)
    await_leader(c.nodes, [middle])
    for node in c.nodes:
        create_entry(node, node.name, "spiffe://example.org/node", OWN_UID)
    await_problem(c.nodes, ("link_down", *sorted([leader.name, far.name])), survives=0)
    cuts.heal()
    await_healthy(c.nodes)
