# SPDX-License-Identifier: Apache-2.0
"""The part "scale" of bench: a large fleet of simulated agents, with ten entries each."""
import os
import statistics
import sys

import lib
from large_fleet import LargeFleet

REST_S = 20
CHANGES = 500
VOTERS = 3
ADMINISTERED = ("change", "return", "rotation")


def memory(fleet, empty_mib):
    """The largest peak of a node, and that peak if three nodes held all agents. The second figure assumes that all
    memory above `empty_mib` grows with the connections, so it is an upper bound."""
    peaks = [(node.rss(peak=True) / 1024, node.gauges("trefoil_agents_connected")[0]) for node in fleet.nodes]
    peak_mib, agents = max(peaks)
    growth = max(1, fleet.n / VOTERS / agents)
    return {"peak_mib": peak_mib, "agents": agents, "of_three_mib": empty_mib + (peak_mib - empty_mib) * growth}


def one_round(fleet, empty_mib):
    """The rotation at the end renews all SVIDs, so nothing is due during the next round's first rest."""
    phases = {"idle": fleet.rest(REST_S, renewing=False), "renewing": fleet.rest(REST_S, renewing=True),
              "change": fleet.change_entries(CHANGES), "search": fleet.search(),
              "return": fleet.return_after_outage(), "rotation": fleet.rotate_cas(),
              "memory": memory(fleet, empty_mib)}
    if os.environ.get("VERBOSE"):
        print(phases, file=sys.stderr, flush=True)
    for name in ADMINISTERED:
        lib.same("failed admin commands in the phase " + name, phases[name]["admin_failures"], [])
    return phases


def measure(world, agents, rounds, show):
    """show(what, figure, goal=None) prints a row."""
    def median(figure):
        return statistics.median_low(map(figure, lines))

    def show_key(what, phase, key, goal=None):
        show(what, median(lambda line: line[phase][key]), goal)

    def percent(phase, nodes):
        return median(lambda line: 100 * line[phase]["cpu_s"] / line[phase]["seconds"] / nodes)

    fleet = LargeFleet(world, agents)
    empty_mib = min(node.rss() for node in fleet.nodes) / 1024
    fleet.start()
    lines = [one_round(fleet, empty_mib) for _ in range(rounds)]
    totals, members = fleet.totals(), len(fleet.nodes)

    show("%s agents with ten entries each: members that hold them" % format(agents, ","), members)
    show_key("peak memory of a node, MiB", "memory", "peak_mib", 3072)
    if members > VOTERS:
        show_key("its agents", "memory", "agents")
        show_key("scaled to a third of all agents, MiB", "memory", "of_three_mib", 3072)
    show("CPU of a node at rest, % of a core", percent("idle", members), 10)
    show("a third of the CPU of all members while SVIDs are renewed, % of a core", percent("renewing", VOTERS))
    show_key("from a create to the agent, median, ms", "change", "delivered_p50_ms")
    show_key("its p99, ms", "change", "delivered_p99_ms", 100)
    show_key("until the agent has the SVID, p99, ms", "change", "signed_p99_ms")
    show_key("entry show -selector, which reads every entry, s", "search", "entry show", 1)
    show_key("agent list of all agents, s", "search", "agent list")
    show_key("all nodes restart and all SVIDs are due: half of the agents are done, s", "return", "half_s")
    for phase, what in ("return", "all agents are done, s"), ("rotation", "ca rotate, until all agents are done, s"):
        show_key(what, phase, "seconds")
        show_key("CPU of all members meanwhile, s", phase, "cpu_s")
        show_key("CPU of the agents, on the same cores, s", phase, "client_s")
    for way, key in ("the socket", "local_s"), ("a login", "login_s"):
        longest = median(lambda line: max(line[phase][key] for phase in ADMINISTERED))
        show("the longest admin command through %s, s" % way, longest, 1)
    show("SVIDs that expired or were revoked while in use, in all rounds", totals["expired"] + totals["revoked"], 0)
