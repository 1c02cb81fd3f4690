# SPDX-License-Identifier: Apache-2.0
"""The test objects of a drill are not real."""
import json
import time

from cluster import Cluster, entries
from drills import await_ready, command, failover
from lib import Process, check, same, test, until
from rotations import Rotation

QUICK = "agents.missing_ms=200,agents.census_ms=100"


def status(node):
    return json.loads(node.cli("status", "-output", "json"))


def kill_a_drill(w, c):
    drill = Process(w, "drill", command(c.nodes, "-rounds", "5")).spawn()
    until("the drill has written", lambda: len(entries(c.nodes[0])) > 5, 60, (lambda: not drill.alive(), drill.log))
    drill.kill()
    c.leader()


@test("drill-killed", limit=300, slow=True)
def killed(w):
    """What a killed drill leaves changes no verdict or metric, and delays no rotation."""
    c = await_ready(Cluster(w, log="INFO", metrics=True, env={"TREFOIL_SET": QUICK}))
    node, began = c.nodes[0], int(time.time())
    kill_a_drill(w, c)
    same("the test agents", node.call("Agent.CountAgents"), {"count": 3})
    same("the gauge of entries", node.gauges("trefoil_entries"), [0])
    same("broken entries", status(node)["broken_entries"]["count"], 0)
    for entry in json.loads(node.cli("entry", "show", "-output", "json"))["entries"]:
        check(began <= int(entry["expires_at"]) - 110 * 60 <= time.time(), str(entry))

    Rotation(w, node, "-kind", "x509").finishes()  # it would wait for the agents until they expire
    until("no problem is left", lambda: all(not status(n)["problems"] for n in c.nodes), 30)


@test("drill-agents-expire", limit=240, slow=True)
def agents_expire(w):
    """The leader deletes the expired test agents, and no other agent."""
    c = await_ready(Cluster(w, log="INFO", server='agent_ttl = "15s"', env={"TREFOIL_SET": "prune.entries_ms=500"}))
    _, real = w.attest(c.nodes[0], "real")
    kill_a_drill(w, c)

    def agents():
        listed = json.loads(c.nodes[0].cli("agent", "list", "-output", "json"))["agents"]
        return [(agent["trefoil"]["spiffe_id"], agent["trefoil"]["state"]) for agent in listed]
    until("only the real agent is left", lambda: agents() == [(real, "expired")], 60)


@test("drill-naming-policy", limit=240, slow=True)
def naming_policy(w):
    """The policy does not apply to test entries, and an ordinary entry cannot pose as one."""
    c = await_ready(Cluster(w, log="INFO", td="prod.example.org", top='naming { mode = "enforce" }'))
    result = json.loads(failover(c.nodes, "-rounds", "1", "-output", "json")[0])
    check(result["writes"] > 0, str(result))
    c.nodes[0].cli("entry", "create", "-entryID", "trefoil-drill.mine", "-spiffeID", "/drill/mine",
                   "-parentID", "/host", "-selector", "unix:uid:0", "-entryExpiry", "4000000000", code=1)
