# SPDX-License-Identifier: Apache-2.0
"""The lost members return after `cluster recover`. Nobody goes back to them, and the fence locks nobody out."""
import json
import os
import shutil

from agent_routes import address, enrolled
from caller_rights import Clock
from cluster import Cluster, Node
from enrollment import NO_LIMIT, WEB1
from fleet import Balancer
from lib import OUR_AGENT, OWN_UID, SERVER, TD, check, create_entry, has, peer_tool, run, same, test, tool, until
from logins import Laptop
from problems import problems, shows

EXCLUDED = "the cluster was recovered on '%s' without this node"
REFUSED = "the cluster was recovered without the server at"


def recover(node, env=None):
    status, out, err = run([SERVER, "cluster", "recover", "-dataDir", node.data, "-yes"], env=env)
    check(status == 0, out + err)
    return node


def kill(*nodes):
    for node in nodes:
        node.kill()


def start_together(nodes):
    for node in nodes:
        node.spawn()
    for node in nodes:
        until("%s listens" % node.name, node.listens, 40, (lambda: not node.alive(), node.log))


def delete_entry(node, name):
    shown = node.cli("entry", "show", "-spiffeID", "spiffe://%s/%s" % (TD, name), "-output", "json")
    node.cli("entry", "delete", "-entryID", json.loads(shown)["entries"][0]["id"])


def await_entry(node, name):
    until("%s has the entry" % node.name, lambda: "/" + name in node.cli("entry", "show"), 30)


def served(host):
    return run([OUR_AGENT, "api", "fetch", "x509", "-socketPath", host.sock])[1]


def follows(host, node, name):
    """The agent gets a new entry from this node."""
    create_entry(node, name, WEB1, OWN_UID)
    host.serves(name)


def stops(node, survivor):
    since = node.mark()
    check(node.spawn().exit_code(40) != 0, "exit code 0")
    has("the log", node.log(since), EXCLUDED % survivor.name, "reset -force", "#return-to-the-old-cluster")
    check("Node is serving" not in node.log(since), "it has served")


def clients_refuse(w, old, survivor):
    """The old members keep running. One load balancer leads to both clusters."""
    balancer = Balancer([*old, survivor])
    hosts = [enrolled(w, old[0], "direct"), enrolled(w, old[0], "balanced", "-address", address(balancer))]
    laptop = Laptop(w).login(old[0])
    laptop.edit_context(addresses=[address(balancer)], fixed_addresses=True)
    hosts[0].agent.stop()
    config = hosts[0].conf.read_text()
    if address(survivor) not in config:  # tokens list no signer
        hosts[0].conf.write_text(config.replace(address(old[1]), address(survivor)))
    hosts[0].spawn()
    create_entry(old[0], "deleted", WEB1, OWN_UID)
    await_entry(survivor, "deleted")
    for host in hosts:
        host.serves("deleted")

    kill(*old, survivor)
    survivor.argv[0] = SERVER
    recover(survivor).start()
    delete_entry(survivor, "deleted")
    create_entry(survivor, "kept", WEB1, OWN_UID)
    for host in hosts:
        host.serves("kept")
    has("the entries", laptop.cli("entry", "show"), "/kept")

    start_together(old)
    for node in old:
        has("the remedy", shows(survivor, "former_member_running", node.name)["remedy"], "reset -force")
    for _ in range(4):
        check("/deleted" not in laptop.cli("entry", "show"), "the login has read from the old cluster")
    survivor.kill()
    has("the error", laptop.error("entry", "show", "-timeout", "3s"), REFUSED)
    for restarts in False, True:
        for host in hosts:
            since = host.agent.mark() if restarts else 0
            if restarts:
                host.agent.stop()
                host.spawn()
            host.agent.wait_log(REFUSED, 60, since)
            check("/deleted" not in served(host), "the deleted identity was issued again")

    survivor.start()
    create_entry(survivor, "later", WEB1, OWN_UID)
    for host in hosts:
        host.serves("later")
        check("/deleted" not in served(host), "the deleted identity was issued again")
    shows(survivor, "former_member_running", old[0].name)
    kill(*old)
    until("the problem clears", lambda: not problems(survivor, "former_member_running"), 30)
    for agent in json.loads(survivor.cli("agent", "list", "-output", "json"))["agents"]:
        survivor.cli("agent", "ban", "-spiffeID", "spiffe://%s%s" % (TD, agent["id"]["path"]))
    for host in hosts:
        until("the banned agent stops serving", lambda: "/kept" not in served(host), 30)


@test("fence-clients", slow=True, limit=240)
def clients(w):
    """A signer cannot stop the voters, so they keep running after a recovery on the signer."""
    cluster = Cluster(w, 2, server=NO_LIMIT)
    old = list(cluster.nodes)
    signer = cluster.add("-join", old[0].token("-signer"))
    signer.await_own_authorities()
    clients_refuse(w, old, signer)


@test("fence-clients-0.6.0", needs="0.6.0", limit=240)
def clients_of_release(w):
    cluster = Cluster(w, server=NO_LIMIT, binary=peer_tool("0.6.0"))
    cluster.nodes[2].await_own_authorities()
    clients_refuse(w, cluster.nodes[:2], cluster.nodes[2])


@test("fence-members", slow=True, limit=240)
def members(w):
    """The old members stop for good. The operator then returns to the old cluster, and the clients follow."""
    cluster = Cluster(w, server=NO_LIMIT)
    *old, survivor = cluster.nodes
    survivor.await_own_authorities()
    host, laptop = enrolled(w, old[0], "host"), Laptop(w).login(old[0])
    create_entry(old[0], "web", WEB1, OWN_UID)
    await_entry(survivor, "web")
    survivor.kill()
    follows(host, old[0], "only-old")
    await_entry(old[1], "only-old")
    old[1].kill()

    recover(survivor).start()
    check(old[0].exit_code(40) != 0, "exit code 0")
    has("the log", old[0].log(), EXCLUDED % survivor.name)
    stops(old[1], survivor)
    follows(host, survivor, "only-new")
    has("the entries", laptop.cli("entry", "show"), "/only-new")
    survivor.kill()
    for node in old:
        stops(node, survivor)

    recover(old[1]).start()
    host.serves("only-old")
    laptop.cli("entry", "count", "-server", address(old[1]))
    tool(SERVER, "reset", "-force", "-yes", "-config", old[0].conf)
    old[0].start("-join", old[1].token())


@test("fence-spire-agent", agent=True, limit=240)
def spire_agent(w):
    """SPIRE's agent knows no epoch. The lost site boots, and then the recovered node restarts."""
    cluster = Cluster(w, server=NO_LIMIT)
    *old, survivor = cluster.nodes
    survivor.await_own_authorities()
    token = old[0].cli("token", "generate", "-spiffeID", WEB1).split()[1]
    agent = w.agent(Balancer(cluster.nodes)).start(token)
    create_entry(old[0], "deleted", WEB1, OWN_UID)
    await_entry(survivor, "deleted")
    agent.wait_x509("deleted")
    kill(*cluster.nodes)
    recover(survivor).start()
    delete_entry(survivor, "deleted")
    create_entry(survivor, "kept", WEB1, OWN_UID)
    agent.wait_x509("kept")
    for node in old:
        node.spawn()
    for node in old:
        node.exit_code(40)
    survivor.stop()
    create_entry(survivor.start(), "later", WEB1, OWN_UID)
    agent.wait_x509("kept", "later")


@test("fence-trial-on-a-copy", slow=True)
def trial_on_a_copy(w):
    """A recovered copy at another address stops no member, also if the member itself is down."""
    cluster = Cluster(w, server=NO_LIMIT)
    first, _, original = cluster.nodes
    original.stop()
    copy = Node(w, "copy", server=NO_LIMIT)
    shutil.copytree(original.data, copy.data, ignore=lambda _, names: [n for n in names if n.endswith(".sock")])
    recover(copy).start()
    create_entry(copy, "trial", WEB1, OWN_UID)
    original.start()
    first.cli("cluster", "wait", "-members", "3")
    same("the nodes that run", cluster.up(), cluster.nodes)


@test("fence-no-lockout", slow=True, limit=300)
def no_lockout(w):
    """Each step leads to a server whose epoch is not above the one that the agent has seen."""
    cluster = Cluster(w, server=NO_LIMIT)
    first, second, third = cluster.nodes
    for node in cluster.nodes:
        node.await_own_authorities()
    balancer = Balancer(cluster.nodes)
    host = enrolled(w, first, "host", "-address", address(balancer))
    snapshot = w.dir + "/snapshot"
    follows(host, first, "web")
    first.cli("snapshot", "save", snapshot)
    for node in second, third:
        await_entry(node, "web")
    clock = Clock(w)
    clock.set(-6 * 3600)
    behind = dict(os.environ, **clock.env)

    kill(*cluster.nodes)
    follows(host, recover(first).start(), "epoch-2")
    first.kill()
    follows(host, recover(second, behind).start(), "epoch-2-again")
    joined = Node(w, "joined", server=NO_LIMIT).start("-join", second.token())
    kill(second, joined)
    follows(host, recover(second, behind).start(), "epoch-3")
    has("the agent's file", open(host.dir + "/data/members.json").read(), "/3/")
    second.kill()
    follows(host, recover(third).start(), "epoch-2-after-3")
    third.kill()

    def restore(server, env=None):
        os.makedirs(server.data, exist_ok=True)
        shutil.copy(first.data + "/keys.json", server.data)
        status, out, err = run([SERVER, "snapshot", "restore", snapshot, "-dataDir", server.data], env=env)
        check(status == 0, out + err)
        balancer.servers[:] = [server.start()] * 3
        balancer.turn = 0
        return server

    for server, env in (Node(w, "r1", server=NO_LIMIT), None), (Node(w, "r2", server=NO_LIMIT), behind), \
            (w.server("single", home="single"), None):
        follows(host, restore(server, env), "at-" + server.name)
        check("level=error" not in server.log(), server.log()[-2000:])
        server.kill()
