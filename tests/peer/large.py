# SPDX-License-Identifier: Apache-2.0
"""The part "scale" of bench: a large fleet of simulated agents, with ten entries each.

With a low open file limit, signers join the three voters to hold the connections. Each member then chooses its
intervals as if it held a third of the agents, so that the total load equals that of three nodes.

The timed admin commands are `status`, `entry create`, `entry show -parentID`, `entry count`, `entry delete`,
`agent show`, `agent count` and `agent ban`.
"""
import os
import statistics
import sys

from large_fleet import LargeFleet

REST_S = 10
CHANGES = 200
VOTERS = 3
POLLING_RETURN_S = 600
LONG_INTERVAL_S, DEFAULT_INTERVAL_S = 60, 5  # sync_interval of spire-agent


def logged(name, phase):
    if os.environ.get("VERBOSE"):
        print(name, phase, file=sys.stderr, flush=True)
    for text in phase.get("admin_failures", []):
        print("%s: an admin command failed: %s" % (name, text), file=sys.stderr, flush=True)
    return phase


def median(phases, key):
    return statistics.median_low(phase[key] for phase in phases)


class Report:
    """Runs the phases. show(name, what, figure, goal=None) reports a figure."""

    def __init__(self, fleet, rounds, show):
        self.fleet, self.rounds, self.show, self.admin_failures = fleet, rounds, show, 0
        fleet.cluster.leader(60)
        fleet.cluster.settle()
        self.empty_mib = min(node.total_rss() for node in fleet.nodes) / 1024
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
        return max(node.total_rss(peak=True) for node in self.fleet.nodes) / 1024

    def show_admins(self, name, phases):
        for way, key in ("the socket", "local_s"), ("a login", "login_s"):
            self.show("%s.%s" % (name, key), "the longest admin command, through %s, s" % way, median(phases, key), 1)
        self.admin_failures += sum(len(phase["admin_failures"]) for phase in phases)

    def show_cpu(self, name, percent, goal=None):
        self.show(name + ".cpu", "%s: CPU of a member, %% of a core" % name, percent)
        self.show(name + ".cpu_of_three", "the same with a third of all agents, % of a core",
                  self.on_three_nodes(percent, self.empty_percent), goal)

    def steady_state(self, name, renewing):
        self.show_cpu(name, self.cpu_percent(name, REST_S, renewing), None if renewing else 10)
        changes = self.repeat("change", lambda: self.fleet.change_entries(CHANGES))
        self.show(name + ".p50_ms", "from a create to the agent, median, ms", median(changes, "delivered_p50_ms"))
        self.show(name + ".p99_ms", "its p99, ms", median(changes, "delivered_p99_ms"), 100)
        self.show_admins(name, changes)

    def searches(self):
        searches = self.repeat("search", self.fleet.search)
        self.show("selector_s", "entry show -selector, s", median(searches, "entry show"), 0.05)
        self.show("agent_list_s", "agent list of all agents, s", median(searches, "agent list"))
        self.show("holders_s", "holders -serial, s", median(searches, "holders"), 1)

    def event(self, name, phase):
        logged(name, phase)["failures"] = sum(phase[key] for key in phase if key.startswith("failed: "))
        if "done_percent" in phase:
            phase["failed_calls"] = sum(phase[key] for key in phase if key.startswith("failed: in a call"))
        for key, what in (("seconds", name + ", s"), ("half_s", "half of the agents are done, s"),
                          ("urgent_s", "the agents whose SVIDs expire soon are done, s"), ("polls", "polls"),
                          ("done_percent", "agents that are done, %"), ("signed", "SVIDs"),
                          ("least_done", "agents done in the worst interval"), ("most_done", "in the best one"),
                          ("failed_calls", "calls that failed after the handshake"),
                          ("login_p50_s", "admin commands through a login, median, s"), ("login_p99_s", "their p99, s"),
                          ("cpu_s", "CPU of all members, s"), ("client_s", "CPU of the agents, s"),
                          ("failures", "connections that the agents gave up")):
            if key in phase:
                self.show("%s.%s" % (name, key), what, phase[key])
        self.show_admins(name, [phase])

    def polling(self):
        """The agents switch to the calls of spire-agent."""
        self.fleet.poll(LONG_INTERVAL_S, REST_S)
        self.show_cpu("polling", self.cpu_percent("polling", REST_S, renewing=False))
        self.show_admins("polling", self.repeat("polling", lambda: self.fleet.observe(REST_S / 2)))
        self.event("overload", self.fleet.poll(DEFAULT_INTERVAL_S, 6 * REST_S))
        self.event("polling_return", self.fleet.return_polling(LONG_INTERVAL_S, POLLING_RETURN_S))


def measure(world, agents, rounds, show):
    """The rotation and the restarts take minutes, and happen once."""
    fleet = LargeFleet(world, agents)
    show("members", "%s agents with ten entries each: members that hold them" % format(agents, ","), len(fleet.nodes))
    report = Report(fleet, rounds, show)
    show("empty.cpu", "before the agents connect: CPU of a member, % of a core", report.empty_percent)
    logged("start", fleet.start())
    report.steady_state("idle", renewing=False)
    report.searches()
    report.event("rotate", fleet.rotate_cas())
    report.steady_state("renewing", renewing=True)
    before_restart_mib = report.peak_mib()
    report.event("return", fleet.return_after_outage())
    peak_mib = max(before_restart_mib, report.peak_mib())
    show("peak_mib", "peak memory of a member, MiB", peak_mib)
    show("peak_of_three_mib", "the same with a third of all agents, MiB",
         report.on_three_nodes(peak_mib, report.empty_mib), 3072)
    report.polling()
    totals = fleet.totals()
    show("lost_svids", "SVIDs that expired or were revoked while in use", totals["expired"] + totals["revoked"], 0)
    show("denials", "calls of agents that were denied", fleet.denials(), 0)
    show("admin_failures", "admin commands that failed", report.admin_failures, 0)
