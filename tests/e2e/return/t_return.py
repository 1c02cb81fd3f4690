# SPDX-License-Identifier: Apache-2.0
"""Enrolled machines return after an absence, with the defaults."""
from clocks import DAY
from installation import RETURNED, WALKED, Installation
from lib import has, same, test


def agent_ids(site):
    return sorted(line for line in site.cli("agent", "list").splitlines() if line.startswith("SPIFFE ID"))


def returns_after_power_cut(w, n_nodes):
    site = Installation(w, n_nodes)
    host = site.enroll()
    before = agent_ids(site)
    for days in 30, 60:
        site.cut_power()
        site.clock.set(days * DAY)
        mark = len(host.agent.log())
        site.start_agent(host)
        site.start_servers()
        site.serves(host)
        has("the agent's log", host.agent.log()[mark:], WALKED)
    has("the servers' logs", "".join(node.server.log() for node in site.nodes), RETURNED)
    same("the agents", agent_ids(site), before)


@test("return-after-a-month")
def month(w):
    """Everything is off for a month, twice."""
    returns_after_power_cut(w, 1)


@test("return-after-a-month-cluster", slow=True)
def month_cluster(w):
    """The cluster loses power in its first ten minutes."""
    returns_after_power_cut(w, 3)
