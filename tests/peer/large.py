# SPDX-License-Identifier: Apache-2.0
"""The part "scale" of bench: a large fleet of simulated agents, with ten entries each.

With a low open file limit, signers join the three voters to hold the connections. Each member then chooses its
intervals as if it held a third of the agents, so that the total load equals that of three nodes.

The timed admin commands are `status`, `entry create`, `entry show -parentID`, `entry count`, `entry delete`,
`agent show` and `agent count`.
"""
import os
import statistics
import sys

from large_fleet import LargeFleet

REST_S = 15
CHANGES = 200
VOTERS = 3


def logged(name, phase):
    if os.environ.get("VERBOSE"):
        print(name, phase, file=sys.stderr, flush=True)
    for text in phase.get("admin_failures", []):
        print("%s: an admin command failed: %s" % (name, text), file=sys.stderr, flush=True)
    return phase


def median(phases, key):
    return statistics.median_low(phase[key] for phase in phases)


class Report:
    """Runs the phases. show(what, figure, goal=None) prints a row, and each figure is the median of the rounds."""

    def __init__(self, fleet, rounds, show):
        self.fleet, self.rounds, self.show = fleet, rounds, show
        fleet.cluster.leader(60)
        fleet.cluster.settle()
        self.empty_mib = min(node.rss() for node in fleet.nodes) / 1024
        self.empty_percent = self.cpu_percent("no agents", 2, renewing=False)

    def repeat(self, name, measure_once):
        return [logged(name, measure_once()) for _ in range(self.rounds)]

    def on_three_nodes(self, of_a_member, without_agents):
        """What the agents add is divided among three nodes, however many members hold the connections."""
        return without_agents + (of_a_member - without_agents) * len(self.fleet.nodes) / VOTERS

    def cpu_percent(self, name, seconds, renewing):
        """Of one core, for the average member."""
        phases = self.repeat(name, lambda: self.fleet.rest(seconds, renewing))
        total = statistics.median_low(100 * phase["cpu_s"] / phase["seconds"] for phase in phases)
        return total / len(self.fleet.nodes)

    def peak_mib(self):
        return max(node.rss(peak=True) for node in self.fleet.nodes) / 1024

    def show_admins(self, phases):
        for way, key in ("the socket", "local_s"), ("a login", "login_s"):
            self.show("the longest admin command meanwhile, through %s, s" % way, median(phases, key), 1)
        self.show("admin commands that failed", sum(len(phase["admin_failures"]) for phase in phases), 0)

    def steady_state(self, what, renewing):
        percent = self.cpu_percent(what, REST_S, renewing)
        self.show("%s: CPU of a member, %% of a core" % what, percent)
        self.show("the same with a third of all agents, % of a core", self.on_three_nodes(percent, self.empty_percent),
                  None if renewing else 10)
        changes = self.repeat("change", lambda: self.fleet.change_entries(CHANGES))
        self.show("from a create to the agent, median, ms", median(changes, "delivered_p50_ms"))
        self.show("its p99, ms", median(changes, "delivered_p99_ms"), 100)
        self.show("until the agent has the SVID, p99, ms", median(changes, "signed_p99_ms"))
        self.show_admins(changes)

    def searches(self):
        searches = self.repeat("search", self.fleet.search)
        self.show("entry show -selector, which reads every entry, s", median(searches, "entry show"), 1)
        self.show("agent list of all agents, s", median(searches, "agent list"))

    def event(self, what, phase):
        self.show(what + ": all agents are done, s", logged(what, phase)["seconds"])
        self.show("CPU of all members meanwhile, s", phase["cpu_s"])
        self.show("CPU of the agents, on the same cores, s", phase["client_s"])
        self.show("connections that the agents gave up", sum(phase[key] for key in phase if key.startswith("failed: ")))
        self.show_admins([phase])


def measure(world, agents, rounds, show):
    """The rotation and the restart take minutes, and happen once."""
    fleet = LargeFleet(world, agents)
    show("%s agents with ten entries each: members that hold them" % format(agents, ","), len(fleet.nodes))
    report = Report(fleet, rounds, show)
    show("before the agents connect: CPU of a member, % of a core", report.empty_percent)
    logged("start", fleet.start())
    report.steady_state("no SVID is due", renewing=False)
    report.searches()
    report.event("ca rotate", fleet.rotate_cas())
    report.steady_state("SVIDs are renewed", renewing=True)
    before_restart_mib = report.peak_mib()
    returned = fleet.return_after_outage()
    report.event("all nodes restart, and all SVIDs are due", returned)
    show("half of the agents are done, s", returned["half_s"])
    peak_mib = max(before_restart_mib, report.peak_mib())
    show("peak memory of a member, MiB", peak_mib)
    show("the same with a third of all agents, MiB", report.on_three_nodes(peak_mib, report.empty_mib), 3072)
    totals = fleet.totals()
    show("SVIDs that expired or were revoked while in use", totals["expired"] + totals["revoked"], 0)
    show("calls of agents that were denied", fleet.denials(), 0)
