# SPDX-License-Identifier: Apache-2.0
"""Runs every query of deploy/dashboard.json against a real Prometheus that scrapes a real cluster."""
import re
import sys

from backup_schedules import block
from cluster import Cluster, light_load
from lib import ROOT, check, free_port, same, test, until
from prometheus import DASHBOARD, PANELS, Prometheus
from workloads import create, entry, joined, served

sys.path.append(ROOT + "/tests/tools")
import metric_reference  # noqa: E402


@test("dashboard-model")
def model(w):
    """The panels are complete, do not overlap, and query only metrics that exist."""
    known = {metric.name for metric in metric_reference.described()}
    cells = [(x, y) for panel in DASHBOARD["panels"] for at in [panel["gridPos"]]
             for x in range(at["x"], at["x"] + at["w"]) for y in range(at["y"], at["y"] + at["h"])]
    same("cells of the grid", sorted(cells), [(x, y) for x in range(24) for y in range(len(cells) // 24)])
    same("distinct IDs", len({panel["id"] for panel in DASHBOARD["panels"]}), len(DASHBOARD["panels"]))
    same("distinct titles", len(PANELS), sum(panel["type"] != "row" for panel in DASHBOARD["panels"]))
    for title, panel in PANELS.items():
        check(panel["description"] and panel["fieldConfig"]["defaults"]["unit"], title + " lacks a text or a unit")
        steps = panel["fieldConfig"]["defaults"].get("thresholds", {}).get("steps")
        check(panel["type"] != "stat" or steps[0]["color"] != "green", title + " is green when it has no data")
        same("data source of " + title, panel["datasource"]["uid"], "${datasource}")
        for target in panel["targets"]:
            for name, selector in re.findall(r"(\w+)\{(.*?)\}", target["expr"]):
                check(name == "up" or re.sub("^spire_server_|_(bucket|count)$", "", name) in known,
                      "%s: there is no metric %s" % (title, name))
                check(re.search(r'job="\$job", instance=~"\$instance"|job=~"\$agent_job"', selector),
                      "%s: %s ignores the variables" % (title, name))


def check_healthy(prometheus, cluster):
    for title, values in {
        "Health": [2], "Voters": [3], "Failures tolerated": [1], "Nodes down": [0], "Node state": [2, 2, 3],
        "Member health": [0, 0, 0], "Signing budget": [3600] * 3, "Failing backups": [0],
    }.items():
        prometheus.shows_values(title, *values)
    for title, (low, high) in {
        "Entries": (1, 1e5), "Agents connected": (0, 3), "Next CA expiry": (80000, 86400), "Newest backup": (0, 3600),
        "Backup usable for": (3600, 86400), "CA lifetime left": (0.9, 1), "Write latency": (0, 10),
        "Signing latency": (0, 10), "CPU": (0, 16), "Memory": (1e6, 1e10), "Uptime": (1000, 3.6e6),
        "Time until the first agent SVID expires": (1800, 3600), "Denied calls": (0, 1000),
    }.items():
        prometheus.shows_between(title, low, high)
    for title in "Writes", "SVIDs signed by kind":
        prometheus.shows(title, lambda series: sum(series.values()) > 0)
    prometheus.shows("Leader", lambda series: list(series) == [cluster.leader().name])
    for title, panel in PANELS.items():
        for target in panel["targets"] if title != "Problems" else []:
            until("%s has data for %s" % (title, target["refId"]), lambda: prometheus.series(target), 20)


@test("dashboard-queries", needs="prometheus", limit=300)
def queries(w):
    """Every query returns plausible data, and the panels follow a failover and the loss of all nodes."""
    cluster = Cluster(w, top=block(w, interval="1h"), metrics=True, steady=True, log="INFO")
    first, agent_port = cluster.nodes[0], free_port()
    prometheus = Prometheus(w, {"servers": [n.metrics_port for n in cluster.nodes], "agents": [agent_port]}).spawn()
    agent = joined(w, first, top='telemetry { Prometheus { host = "127.0.0.1" port = %d } }' % agent_port)
    create(first, entry("web"))
    served(agent, "web")
    load = light_load(cluster.nodes)
    prometheus.wait_log("Server is ready to receive web requests", 30)
    until("all targets are scraped", lambda: prometheus.query("sum(up) == 4"), 30)
    same("jobs", (prometheus.choose("job"), prometheus.choose("agent_job")), (["servers"], ["agents"]))
    same("instances", len(prometheus.choose("instance")), 3)

    def rates_rise():
        first.cli("x509", "mint", "-spiffeID", "spiffe://example.org/minted")
        link = first.link("tcp")
        same("a call without a certificate", link.call("Entry.ListEntries", [{}])[1], 7)
        link.close()
        return any(prometheus.panel("Denied calls").values()) and prometheus.panel("Signing latency")
    until("SVIDs and denied calls are counted", rates_rise, 30)
    first.cli("snapshot", "backup")
    load.stop()
    check_healthy(prometheus, cluster)

    changes, = prometheus.panel("Leader changes").values()
    cluster.leader().kill()
    prometheus.shows("Leader", lambda series: list(series) == [cluster.leader(30).name])
    prometheus.shows_between("Leader changes", changes, 100)
    for title, values in {"Health": [1], "Voters": [3], "Failures tolerated": [0], "Nodes down": [1],
                          "Node state": [0, 2, 3]}.items():
        prometheus.shows_values(title, *values)
    prometheus.shows("Member health", lambda series: 1 in series.values())
    prometheus.shows("Problems", lambda series: "unreachable" in series)
    cluster.leader().kill()
    prometheus.shows_values("Health", 0)
    cluster.up()[0].kill()
    prometheus.shows_values("Health", -1)
    same("instances, although they are down", len(prometheus.choose("instance")), 3)
    prometheus.shows_values("Nodes down", 3)
    for title, panel in PANELS.items():
        if panel["options"].get("textMode") == "name":  # without a series, Grafana leaves such a panel blank
            prometheus.shows(title, lambda series: len(series) == 1 and all(value <= 0 for value in series.values()))
