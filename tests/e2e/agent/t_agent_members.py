# SPDX-License-Identifier: Apache-2.0
"""Agents learn the members' addresses, and leave a member that is cut off. test_agent_members.c has the bad lists."""
import os
import socket

from agent_routes import Proxy, address, await_status, enrolled, knows
from cluster import Cluster, Node
from enrollment import NO_LIMIT, WEB1, new_token
from fleet import Balancer, Cuts
from lib import OUR_AGENT, OWN_UID, check, create_entry, has, run, same, test

LEARNED = "Learned the members' addresses"


def replace(cluster, old):
    """Returns the new node."""
    new = cluster.join()
    new.cli("cluster", "wait", "-members", "4")
    old.cli("cluster", "leave")
    old.exit_code()
    cluster.nodes.remove(old)
    return new


@test("agent-members-move", slow=True)
def move(w):
    """All servers move. Without the key, the file is like one of release 0.3.0."""
    cluster = Cluster(w, server=NO_LIMIT)
    old, load_balancer = list(cluster.nodes), Balancer(cluster.nodes)
    following = [enrolled(w, old[0], "new"), enrolled(w, old[0], "older", key="")]
    fixed = [enrolled(w, old[0], "balanced", "-address", address(load_balancer)),
             enrolled(w, old[0], "older-balanced", "-address", address(load_balancer), key="")]
    has("the file", following[0].conf.read_text(), "follow_members  = true")
    has("the file", fixed[0].conf.read_text(), "follow_members  = false")
    for node in old:
        load_balancer.servers.append(replace(cluster, node))
    Node(w, "foreign", td="other.org", port=old[0].port).start("-bootstrap")
    create_entry(cluster.nodes[0], "web", WEB1, OWN_UID)
    for host in following + fixed:
        host.serves("web")
        knows(host, cluster.nodes if host in following else [])

    host = following[1]
    host.agent.stop()
    create_entry(cluster.nodes[0], "later", WEB1, OWN_UID)
    with socket.create_server(("127.0.0.1", old[1].port)) as silent:
        since = host.agent.mark()
        host.spawn()
        host.serves("later")
        check(LEARNED not in host.agent.log(since), "the saved list was not used")
        silent.setblocking(False)
        try:
            check(not silent.accept(), "the agent has dialed a former member before the current ones")
        except BlockingIOError:
            pass
    has("the status", run([OUR_AGENT, "status", "-socketPath", host.sock])[1], "Known servers      : 127.0.0.1:")
    host.agent.stop()
    host.enroll(new_token(cluster.nodes[0]), "-force")
    check(not os.path.exists(host.dir + "/data/members.json"), "the list survives a new enrollment")


@test("agent-members-new-history", slow=True)
def new_history(w):
    """A signer is not listed. A recovery and a restore each begin a new list, which then grows again."""
    cluster = Cluster(w, 2, server=NO_LIMIT)
    first, second = cluster.nodes
    host = enrolled(w, first, "host")
    snapshot = w.dir + "/snapshot"
    first.cli("snapshot", "save", snapshot)
    third = cluster.join()
    signer = cluster.add("-join", first.token("-signer"))
    has("the signer", signer.cli("cluster", "status"), "signer")
    knows(host, [first, second, third])

    for node in cluster.up():
        node.kill()
    same("the recovery", run([first.argv[0], "cluster", "recover", "-dataDir", first.data, "-yes"])[0], 0)
    first.start()
    knows(host, [first])
    fourth = cluster.join()
    knows(host, [first, fourth])

    for node in cluster.up():
        node.kill()
    restored = Node(w, "restored", port=second.port, server=NO_LIMIT)  # configured, but no longer a member
    os.makedirs(restored.data)
    os.link(first.data + "/keys.json", restored.data + "/keys.json")
    status, out, err = run([first.argv[0], "snapshot", "restore", snapshot, "-dataDir", restored.data])
    check(status == 0, out + err)
    cluster.nodes = [restored.start()]
    knows(host, [restored])
    knows(host, [restored, cluster.join()])


@test("agent-members-blocked")
def blocked(w):
    """The advertised address accepts connections and never answers. Only the configured address works."""
    with socket.create_server(("127.0.0.1", 0)) as wall:
        node = Node(w, "n1", server=NO_LIMIT,
                    gate=lambda node, host, port: (host, port) if port == node.peer_port else wall.getsockname())
        host = enrolled(w, node.start("-bootstrap"), "host", "-address", address(node), key="follow_members = true")
        await_status(host, "it has learned", lambda status: status["known_servers"] != [])
        node.stop()
        create_entry(node.start(), "web", WEB1, OWN_UID)
        host.serves("web")


@test("agent-members-single-server")
def single_server(w):
    host = enrolled(w, w.server().start(), "host")
    has("the status", run([OUR_AGENT, "status", "-socketPath", host.sock])[1], "Known servers      : none learned")


@test("agent-members-no-wave", slow=True)
def no_wave(w):
    """Agents learn of a new member on the connections that they have."""
    cluster = Cluster(w, 1, server=NO_LIMIT, env={"TREFOIL_SET": "news.few=1,news.ping_ms=3600000"})
    proxy = Proxy(cluster.nodes[0])
    hosts = [enrolled(w, cluster.nodes[0], "host%d" % i, "-address", address(proxy), key="follow_members = true")
             for i in range(4)]
    before = len(proxy.accepted)
    cluster.join()
    for host in hosts:
        knows(host, cluster.nodes)
    same("the connections", len(proxy.accepted), before)


@test("agent-members-rebalance")
def rebalance(w):
    """When its connection has aged, the agent moves to a member that it has learned of."""
    cluster = Cluster(w, 1, server=NO_LIMIT, env={"TREFOIL_SET": "conn.age_ms=1000"})
    host = enrolled(w, cluster.nodes[0], "host")
    second = cluster.join()
    await_status(host, "it uses the new member", lambda status: status["server"] == address(second))


@test("agent-members-isolated", slow=True)
def isolated(w):
    """The agent's server reaches no other member, so it keeps signing. The agent reaches all of them."""
    cuts = Cuts()
    cluster = Cluster(w, server=NO_LIMIT, steady=True, gate=cuts.gate)
    for node in cluster.nodes:
        node.active_authority()
        node.active_authority("jwt")
    host = enrolled(w, cluster.nodes[0], "host", "-address", ",".join(map(address, cluster.nodes)))
    used = []
    await_status(host, "it is connected", lambda status: used.append(status["server"]) or status["server"])
    alone = next(node for node in cluster.nodes if address(node) == used[-1])
    other = next(node for node in cluster.nodes if node is not alone)
    if cluster.leader() is alone:
        alone.cli("cluster", "transfer", other.name)
    await_status(host, "it has its alias", lambda status: status["entries"] == 1 and status["x509_svids"] == 1)
    cuts.off(alone)
    create_entry(other, "web", WEB1, OWN_UID)
    await_status(host, "it has the entry", lambda status: status["entries"] == 2, 60)
    alone.wait_log("state=alone", 30)
    alone.call("Bundle.GetBundle", who="tcp")
