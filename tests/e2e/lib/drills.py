# SPDX-License-Identifier: Apache-2.0
"""Runs failover drills, and reads their results."""
import json

from cluster import entries
from lib import SERVER, run, same, until


def command(nodes, *words):
    return [SERVER, "drill", "failover", "-rate", "20", "-socketPath", ",".join(n.sock for n in nodes), *words]


def failover(nodes, *words, code=0):
    status, out, err = run(command(nodes, *words), seconds=120)
    same("exit status of the drill: %s%s" % (out, err), status, code)
    return out, err


def result_of(drill):
    return json.loads(next(line for line in drill.log().splitlines() if line.startswith("{")))


def failed_criteria(result):
    return [c["name"] for c in result["criteria"] if not c["passed"]]


def check_clean(node):
    same("entries and agents left", (entries(node), node.call("Agent.CountAgents")), ({}, {}))


SHORT = "-yes", "-duration", "15s"


def await_ready(c):
    for node in c.nodes:
        node.await_own_authorities()
    until("the cluster is ready for a drill", lambda: "-yes" in run(command(c.nodes[:1], "no-quorum"))[2], 15)
    return c
