# SPDX-License-Identifier: Apache-2.0
"""The loss of a site, a link that drops large packets, and an operator who presses Ctrl-C."""
import shlex
import signal

from autopilot import join, roles, wait_roles
from caller_rights import Clock
from cluster import ALONE_TTL, Cluster, Node
from fleet import Cuts
from lib import OUR_AGENT, OWN_UID, SERVER, Process, check, create_entry, has, has_signal, same, test, until
from node_health import await_healthy
from node_probes import code_of, tcp_open
from quorum import IMPATIENT, check_writes
from renewals import cluster_of_three, is_accepted, renew, renew_with_same_key, rotations


@test("partition-lost-renewals", limit=240, slow=True)
def lost_renewals(w):
    """V4: which SVIDs of a lost member the others adopt, after the recorded SVIDs have expired."""
    cuts, clock = Cuts(), Clock(w)
    c = cluster_of_three(w, gate=cuts.gate, server='agent_ttl = "15m"', env=clock.env, metrics=True)
    leader, lost = c.leader_and_follower()
    names = "dead", "removed", "revoked", "kept-key", "banned", "cloned"
    first = {name: w.attest(lost, name) for name in names}
    clock.set(11 * 60)
    c.exchange_reports()
    c.settle()
    cuts.off(lost)
    lost.wait_log("state=alone", 30)
    second = {name: renew_with_same_key(w, lost, name + "2", who) if name in names[3:]
              else renew(w, lost, name + "2", who)[2] for name, (who, _) in first.items()}
    lost.kill()
    leader.cli("agent", "ban", "-spiffeID", first["banned"][1])
    check(is_accepted(leader, renew(w, leader, "clone", first["cloned"][0])[2]), "the clone renews at the leader")
    clock.set(20 * 60)

    check(is_accepted(leader, second["dead"]), "without a command")
    check(not is_accepted(leader, second["cloned"]), "the renewal at the leader wins")
    for attempt in "first", "second":  # these agents are not connected, so the CA must stay
        status, _, err = leader.remove(lost.name, code=None)
        same("the %s removal: %s" % (attempt, err), (status, "its CA is still trusted" in err), (1, True))
    same("what is left", [(a["kind"], a["tainted"]) for a in leader.status()["stray_authorities"]], [("x509", False)])
    check(is_accepted(leader, second["removed"]), "after the removal")
    leader.cli("cluster", "remove", lost.name, "-revoke", "-renewIn", "0s", "-yes")
    same("after the revocation", [name for name in names if is_accepted(leader, second[name])],
         ["dead", "removed", "kept-key"])
    same("the next renewal", renew(w, leader, "third", second["kept-key"])[0], 0)


@test("partition-lost-site", limit=400, agent=True, slow=True)
def lost_site(w):
    """V4: SPIRE's agent returns before the revocation, and Trefoil's agent after it."""
    cuts = Cuts()
    c = cluster_of_three(w, gate=cuts.gate, server='agent_ttl = "%ds"' % ALONE_TTL)
    leader, lost = c.leader_and_follower()
    agents = {"stock": w.agent(lost, "stock"), "own": w.agent(lost, "own", binary=OUR_AGENT)}
    for name, agent in agents.items():
        agent.start(leader.cli("token", "generate", "-spiffeID", "/host/" + name).split(": ")[1].split()[0])
    c.settle()
    cuts.off(lost)
    for agent in agents.values():
        until("the agent renews without a leader", lambda: rotations(agent) > 0, 100)
    for process in (*agents.values(), lost):
        process.stop()

    def comes_back(name):
        with open(agents[name].conf) as f:
            w.write(name + ".conf", f.read().replace(str(lost.port), str(leader.port)))
        create_entry(leader, name, name, OWN_UID)
        agents[name].start().wait_x509(name)
    comes_back("stock")
    status, _, warnings = leader.cli("cluster", "remove", lost.name, "-revoke", "-renewIn", "0s", "-yes", code=None)
    same("the removal", status, 0)
    check("may have renewed" not in warnings, "an agent that can return draws a warning: " + warnings)
    comes_back("own")
    until("it replaces the revoked SVID", lambda: rotations(agents["own"]) > 1, 30)


@test("partition-narrow-link", limit=240, slow=True)
def narrow_link(w):
    cuts = Cuts()
    c = cluster_of_three(w, gate=cuts.gate)
    await_healthy(c.nodes)
    leader = c.leader()
    a, b = [n for n in c.nodes if n is not leader]
    cuts.between(a, b, "large")

    def may_stop():
        return leader.cli("cluster", "wait", "-may-stop", "-timeout", "3s", code=None)
    same("before the health model knows", may_stop()[0], 1)
    until("the status shows it", lambda: leader.status()["survives"] == 0, 30)
    has("the refusal", may_stop()[2], "no working link between %s and %s" % (a.name, b.name))
    leader.kill()
    a.cli("entry", "create", "-spiffeID", "/large", "-parentID", "/node", "-timeout", "2s",
          *("-selector=unix:user:%d%s" % (i, "x" * 200) for i in range(30)), code=None)
    csr, _ = w.csr("web", "spiffe://example.org/web")
    for node in a, b:
        until("the survivor is leaderless", lambda: "state=alone" in node.log() and tcp_open(node), 30)
        same("it signs", code_of(node, "SVID.MintX509SVID", {"csr": csr})[0], 0)
    cuts.heal()
    until("the quorum returns", lambda: a.log().rfind("state=led") > a.log().rfind("state=alone"), 30)
    check_writes(a, "repaired")


@test("partition-isolated-learner", limit=240, slow=True)
def isolated_learner(w):
    cuts = Cuts()
    c = Cluster(w, gate=cuts.gate, steady=True, env=IMPATIENT)
    wait_roles(c.nodes, voter="n1 n2 n3")
    leader, new = c.leader(), Node(w, "n4", **c.more)
    others = [n for n in c.nodes if n is not leader]
    for node in others:
        cuts.between(node, new)
    new.start("-join", leader.token())
    text = "no working link between %s and n4, or between %s and n4" % (others[0].name, others[1].name)
    until("the status names the links", lambda: text in " ".join(leader.cli("status", code=None)[1].split()), 40)
    same("the cluster", (roles(leader)["n4"], leader.status()["survives"]), ("learner", 1))
    has("a swap", leader.cli("cluster", "replace", others[0].name, "n4", code=None)[2], "survive fewer failures")
    cuts.heal()
    wait_roles(c.nodes, voter="n1 n2 n3 n4")


@test("partition-interrupted-request", limit=240, slow=True)
def interrupted_request(w):
    c = Cluster(w, steady=True)
    spare = join(c, "-spare")
    await_healthy(c.nodes)
    leader = c.leader()
    frozen, target = [n for n in c.nodes if n not in (leader, spare)]
    before = roles(leader)
    frozen.freeze()
    for verb, node in ("remove", leader), ("demote", spare), ("replace", target):
        command = Process(w, verb, [SERVER, "cluster", verb, target.name, "-socketPath", node.sock])
        command.spawn()
        until("the request is sent", lambda: has_signal(command.child.pid, "SigCgt", signal.SIGINT), 10)
        leader.status()  # it waits for the frozen member, while the request arrives
        command.child.send_signal(signal.SIGINT)
        same("the exit", command.exit_code(), -signal.SIGINT)
        has("the message", command.log(), "The cluster drops the request")
    leader.status()  # it waits for the frozen member, while the last withdrawal arrives
    frozen.resume()
    await_healthy(c.nodes)
    leader.cli("cluster", "wait", "-may-stop")  # this request queues behind the others
    same("the roles", roles(leader), before)


@test("partition-frozen-leader-request", limit=240, slow=True)
def frozen_leader(w):
    """The request goes to the next leader."""
    c = Cluster(w)
    spare = join(c, "-spare")
    await_healthy(c.nodes)
    leader = c.leader()
    follower = next(n for n in c.nodes if n is not leader)
    leader.freeze()
    follower.cli("cluster", "demote", spare.name)
    same("the role", roles(follower)[spare.name], "signer")
    leader.resume()


@test("restore-agent-name")
def restore_agent_name(w):
    node = Node(w, "n1").start("-bootstrap")
    node.cli("snapshot", "save", w.dir + "/snapshot")
    token, unused = (node.cli("token", "generate", "-spiffeID", "/host/" + name).split(": ")[1].split()[0]
                     for name in ("web1", "web2"))
    w.attest(node, "web1", token)
    warnings = node.cli("snapshot", "restore", w.dir + "/snapshot", "-yes", code=None)[2]
    has("the warning", warnings, "keeps the agent web1, but deletes its name")
    check("agent web2" not in warnings and unused not in warnings, warnings)
    node.cli(*shlex.split(warnings.split("\n  trefoil ")[1].splitlines()[0]))
    has("the agents", node.cli("agent", "list", "-output", "table"), "web1")
