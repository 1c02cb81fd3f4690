# SPDX-License-Identifier: Apache-2.0
"""`status` notices agents that disappear, and a removal warns about the agents that it would cut off."""
import json

from agent_routes import address, enrolled, knows
from caller_rights import Clock
from cluster import Cluster, Node
from console import Console
from enrollment import NO_LIMIT
from fleet import Balancer
from lib import answer, check, has, same, test, until
from problems import clears, problems, shows
from simulated_agents import Dialing, connect, enroll, on_terminal, restored, status

QUICK = {"TREFOIL_SET": "agents.census_ms=100,agents.missing_ms=300"}


def await_missing(server, text, degrades):
    """text: the beginning of the problem's text, or None for no such problem."""
    def reported():
        found = problems(server, "agents_missing")
        return any(p["text"].startswith(text) and p["degrades"] == degrades for p in found) if text else not found
    until("the status reports %r" % text, reported, 30)


@test("agents-missing")
def missing(w):
    """The agents are connected to another member than the one that reports."""
    first, second = Cluster(w, 2, server=NO_LIMIT, env=QUICK).nodes
    agents = [enroll(w, first, "agent%d" % i) for i in range(4)]
    await_missing(first, "4 of 4 agents", True)
    until("the exit code is 3", lambda: first.cli("status", "-check", code=None)[0] == 3, 30)  # 4 during an election
    has("the findings", first.cli("doctor", code=None)[1], "4 of 4 agents")
    Console(w, "-socketPath", first.sock).data("status", lambda data: "4 of 4 agents" in json.dumps(data["problems"]))
    links = [connect(second, who) for who, _ in agents[:2]]
    await_missing(first, "2 of 4 agents", False)
    first.cli("agent", "ban", "-spiffeID", agents[3][1])
    await_missing(first, None, False)
    for link in links:
        link.close()
    await_missing(first, "3 of 3 agents", True)


@test("agents-missing-after-expiry")
def after_expiry(w):
    """Neither the expiry nor a restart clears the problem. Its remedies do."""
    clock = Clock(w)
    env = dict(clock.env, FAULTCLOCK_SUSPENDS="1")
    server = w.server(server=NO_LIMIT, env=dict(env, **QUICK)).start()
    enroll(w, server, "retired")
    clock.set(2 * 3600)
    shows(server, "agents_missing", "retired; 1 agent's SVID has expired")
    for name in "web1", "web2":
        enroll(w, server, name)
    clock.set(4 * 3600)
    shows(server, "agents_missing", "2 of 2 agents have had no connection for a minute or more: web1, web2; 2 agents'")
    server.stop()
    server.env = env  # an expired agent gets no further minute
    problem = shows(server.start(), "agents_missing", "2 of 2 agents")
    check(problem["degrades"], "the server is healthy")
    has("the remedy", problem["remedy"], "agent evict", "attest again")
    server.cli("agent", "evict", "-name", "web2")
    shows(server, "agents_missing", "1 of 1 agents")
    link = connect(server, enroll(w, server, "web1")[0])
    clears(server, "agents_missing")
    link.close()


@test("agents-missing-enrolled-again")
def enrolled_again(w):
    server = w.server(server=NO_LIMIT, env=QUICK).start()
    links = [connect(server, enroll(w, server, "db")[0])]
    for name in "web1", "web2":
        enroll(w, server, name)
    shows(server, "agents_missing", "2 of 3 agents have had no connection for a minute or more: web1, web2")
    links += [connect(server, enroll(w, server, name)[0]) for name in ("web1", "web2")]
    clears(server, "agents_missing")


@test("agents-awaited-until-expired")
def awaited(w):
    """The record has expired, but the agent may have renewed its SVID after the snapshot was taken."""
    old = Node(w, "old", server='agent_ttl = "2s"').start("-bootstrap")
    w.attest(old, "agent")
    until("the record has expired", lambda: "expired" in old.cli("agent", "list", "-output", "table"), 30)
    new = restored(w, old)
    until("the agent is awaited", lambda: status(new).get("agents_awaited") == 1, 30)
    w.attest(new, "other")  # its absence shows that a census has been taken
    new.stop()
    clock = Clock(w)
    clock.set(3600)
    new.env = dict(clock.env, **QUICK)
    await_missing(new.start(), "2 of 2 agents", True)
    check("agents_awaited" not in status(new), "the agent is still awaited after agent_ttl")


@test("agents-returned")
def returned(w):
    """An agent that connects with the SVID of its restored record has returned, too."""
    old = Node(w, "old", server=NO_LIMIT).start("-bootstrap")
    agents = [w.attest(old, "agent%d" % i)[0] for i in range(2)]
    new = restored(w, old)
    links = []
    for n, who in enumerate(agents):
        until("%d agents have returned" % n, lambda: status(new).get("agents_returned") == n, 30)
        has("the status", new.cli("status"), "Agents returned  : %d of 2" % n, "healthy")
        links.append(connect(new, who))
    until("no agent is awaited", lambda: "agents_awaited" not in status(new), 30)


@test("removal-warns", slow=True)
def removal_warns(w):
    cluster = Cluster(w, 1, server=NO_LIMIT)
    first = cluster.nodes[0]
    offline, following = enrolled(w, first, "offline"), enrolled(w, first, "following")
    offline.agent.stop()
    second, third, fourth, fifth = (cluster.join() for _ in range(4))
    fifth.cli("cluster", "wait", "-members", "5")
    knows(following, cluster.nodes)
    enrolled(w, first, "fixed", "-address", address(first))
    enrolled(w, first, "two", "-address", "%s,%s" % (address(first), address(third)))
    enrolled(w, first, "balanced", "-address", address(Balancer([first, third])))
    who, stock_id = w.attest(second, "stock")
    link = Dialing(second, who)
    answer(link.call("Entry.GetAuthorizedEntries", [{}]))

    code, text = on_terminal(first, b"no\n", "cluster", "leave")
    same("the exit code", code, 1)
    has("the question", text, "2 agents will be cut off", address(first), "server_address", "nothing was changed")
    code, text = on_terminal(third, b"no\n", "cluster", "remove", second.name)
    has("the question", text, "1 agent will be cut off", stock_id + " at 127.0.0.1")
    has("without a terminal", third.cli("cluster", "remove", second.name, code=None)[2], "cut off", "pass -yes")
    code, text = on_terminal(fifth, b"", "cluster", "leave")
    same("the removal of a member that no agent needs", (code, "agent" in text), (0, False))

    second.kill()
    code, _, text = third.remove(second.name, "-revoke", code=None)
    same("the exit code without a terminal", code, 0)
    has("the warning about a dead member", text, "1 agent may depend on n2", stock_id)
    code, text = on_terminal(fourth, b"", "cluster", "remove", first.name, "-yes", "-renewIn", "0s")
    same("the exit code with -yes", code, 0)
    has("the warning", text, "2 agents will be cut off")
