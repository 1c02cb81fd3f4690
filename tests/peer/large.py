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


def memory(fleet, empty_mib):
    """The largest peak of a node, and that peak if three nodes held all agents. The second figure assumes that all
    memory above `empty_mib` grows with the connections, so it is an upper bound."""
    peak_mib = max(node.rss(peak=True) for node in fleet.nodes) / 1024
    return peak_mib, empty_mib + (peak_mib - empty_mib) * len(fleet.nodes) / VOTERS


def checked(name, phase):
    if os.environ.get("VERBOSE"):
        print(name, phase, file=sys.stderr, flush=True)
    lib.same("failed admin commands in the phase " + name, phase.get("admin_failures", []), [])
    return phase


def show_admins(show, phases):
    for way, key in ("the socket", "local_s"), ("a login", "login_s"):
        longest = statistics.median_low(phase[key] for phase in phases)
        show("the longest admin command meanwhile, through %s, s" % way, longest, 1)


def steady_state(fleet, rounds, show):
    """Each figure is the median of the rounds."""
    def repeat(name, measure_once):
        return [checked(name, measure_once()) for _ in range(rounds)]

    def show_median(what, phases, key, goal=None):
        show(what, statistics.median_low(phase[key] for phase in phases), goal)

    def show_cpu(what, phases, goal=None):
        percent = statistics.median_low(100 * phase["cpu_s"] / phase["seconds"] / VOTERS for phase in phases)
        show("a third of all members' CPU %s, %% of a core" % what, percent, goal)

    show_cpu("at rest", repeat("idle", lambda: fleet.rest(REST_S, renewing=False)), 10)
    searches = repeat("search", fleet.search)
    show_median("entry show -selector, which reads every entry, s", searches, "entry show", 1)
    show_median("agent list of all agents, s", searches, "agent list")
    show_cpu("while SVIDs are renewed", repeat("renewing", lambda: fleet.rest(REST_S, renewing=True)))
    changes = repeat("change", lambda: fleet.change_entries(CHANGES))
    show_median("from a create to the agent, median, ms", changes, "delivered_p50_ms")
    show_median("its p99, ms", changes, "delivered_p99_ms", 100)
    show_median("until the agent has the SVID, p99, ms", changes, "signed_p99_ms")
    show_admins(show, changes)


def show_event(show, what, phase):
    show(what + ": all agents are done, s", checked(what, phase)["seconds"])
    show("CPU of all members meanwhile, s", phase["cpu_s"])
    show("CPU of the agents, on the same cores, s", phase["client_s"])
    show_admins(show, [phase])


def measure(world, agents, rounds, show):
    """show(what, figure, goal=None) prints a row. The rotation and the restart take minutes, and happen once."""
    fleet = LargeFleet(world, agents)
    show("%s agents with ten entries each: members that hold them" % format(agents, ","), len(fleet.nodes))
    empty_mib = min(node.rss() for node in fleet.nodes) / 1024
    checked("start", fleet.start())
    steady_state(fleet, rounds, show)
    show_event(show, "ca rotate", fleet.rotate_cas())
    before_restart = memory(fleet, empty_mib)
    returned = fleet.return_after_outage()
    show_event(show, "all nodes restart, and all SVIDs are due", returned)
    show("half of the agents are done, s", returned["half_s"])
    peak_mib, of_three_mib = max(before_restart, memory(fleet, empty_mib))
    show("peak memory of a member, MiB", peak_mib)
    show("the same with a third of all agents, MiB", of_three_mib, 3072)
    totals = fleet.totals()
    show("SVIDs that expired or were revoked while in use", totals["expired"] + totals["revoked"], 0)
