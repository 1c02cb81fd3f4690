# SPDX-License-Identifier: Apache-2.0
"""`status`, the console, the metrics, the dashboard and the alerts show the same verdict and the same problems.

Each test that causes a problem with `shows` runs again as views-NAME, and compares the five views at each problem."""
import inspect
import json
import pathlib
import re
import sys
import time

import lib
from cluster import Cluster
from console import Console
from lib import ROOT, check, free_port, has, peer_tool, same, test, tool, until
from plugin_faults import METRICS, page
from problems import FAST, TABLE, problems, shows, status
from prometheus import PANELS

HEALTH_PAGE = pathlib.Path(ROOT, "docs/reference/health.md").read_text()
TILE = {"no quorum": 0, "degraded": 1, "healthy": 2}
ONE_FOR_EACH_MEMBER = "unreachable disk_stalled apply_stalled signing_stalled not_following lagging out_of_service " \
                      "disk_low log_failing log_stalled".split()
FIRING = 'count(ALERTS{alertstate="firing", severity="%s"}) or vector(0)'


def summary(report):
    """-> the verdict, and each problem for each of its members, as in the gauge"""
    return report["health"], {(p["code"], p.get("subject", ""), member, p["severity"], p.get("due_to", ""))
                              for p in report["problems"] if p["code"] != "orphaned_authority"
                              for member in p["members"] or [""]}


def samples(text):
    """-> (name, labels, value) for each of Trefoil's series"""
    lines = re.findall(r"(?m)^(trefoil_\w+)(?:\{(.*)\})? (\S+)$", text)
    return [(name, {key: json.loads(text) for key, text in re.findall(r'(\w+)=("(?:[^"\\]|\\.)*")', labels)},
             float(value)) for name, labels, value in lines]


def gauge_summary(series):
    def value(wanted):
        return next(value for name, _, value in series if name == wanted)
    health = "healthy" if value("trefoil_cluster_healthy") else "degraded"
    keys = "code", "subject", "member", "severity", "due_to"
    return (health if value("trefoil_cluster_quorum") else "no quorum",
            {tuple(labels.get(key, "") for key in keys) for name, labels, _ in series if name == "trefoil_problem"})


def is_like(gauges, expected):
    """The metrics replace some characters of a label's value."""
    def plain(health, rows):
        return health, {tuple(re.sub(r"[\W_]+", "_", text) for text in row) for row in rows}
    return plain(*gauges) == plain(*expected)


def frozen(series):
    """The input for promtool: the page stays the same for half an hour, and its times move with the clock."""
    def values(name, value):
        is_fresh_time = name.endswith("_timestamp_seconds") and time.time() - value < 60
        return "0+60x30" if is_fresh_time else "%fx30" % value
    return [{"series": "%s{%s}" % (name, ",".join("%s=%s" % (key, json.dumps(text)) for key, text in labels.items())),
             "values": values(name, value)} for name, labels, value in series]


def evaluate(w, cases):
    """cases: (name, input series, {query: its value})"""
    tests = [{"name": name, "interval": "1m", "input_series": series,
              "promql_expr_test": [{"expr": query, "eval_time": "25m", "exp_samples": [{"value": value}]}
                                   for query, value in queries.items()]} for name, series, queries in cases]
    path = w.write("views.yml", json.dumps({"rule_files": [ROOT + "/deploy/alerts.yml"], "tests": tests}))
    tool(peer_tool("promtool"), "test", "rules", path)


def panel(title):
    return PANELS[title]["targets"][0]["expr"].replace("$job", "servers").replace("$instance", ".*")


def expected_alerts(rows, severity):
    def alerted(code, subject):
        if code == "kubernetes_failing" and severity == "critical":  # one alert covers a cluster's pods and nodes
            return subject.rpartition(" of ")[2]
        return "" if code == "data_lost" else subject
    return len({(code, alerted(code, subject), member if code in ONE_FOR_EACH_MEMBER else "")
                for code, subject, member, found, cause in rows if found == severity and not cause})


def metrics_port(server):
    found = re.search(r"Prometheus \{.*?port = (\d+)", server.first_config)
    return found and int(found[1])


def compare(server):
    w, port, seen = server.world, metrics_port(server), []
    if not port or any(str(port) in problem["text"] for problem in problems(server, "metrics_failing")):
        return
    console = Console(w, "-socketPath", server.sock, name="console-%d" % len(w.servers))

    def agree():
        series = samples(page(port, "/metrics")[1])
        shown = console.get("status").get("data")
        seen[:] = summary(status(server)), shown and summary(shown), gauge_summary(series)
        return seen[0] == seen[1] and is_like(seen[2], seen[0]) and series
    try:
        series = until("status, the console and the metrics agree", agree, 20)
    except lib.Fail as error:
        raise lib.Fail("%s: %s" % (error, seen)) from None
    finally:
        console.kill()
    health, rows = seen[0]
    if any(row[0] == "kubernetes_failing" and row[3] == "critical" for row in rows):  # and it stays so
        series = [(name, labels, 0 if "registrar_seen" in name else value) for name, labels, value in series]
    series = [(name, {**labels, "job": "servers", "instance": "a"}, value) for name, labels, value in series]
    evaluate(w, [(str(seen[0]), frozen(series), {
        "sum(%s)" % panel("Health"): TILE[health],
        "count(%s) or vector(0)" % panel("Problems"): len(rows),
        **{FIRING % severity: expected_alerts(rows, severity) for severity in ("warning", "critical")}})])


def add_metrics(server):
    conf = pathlib.Path(server.conf)
    if "telemetry" not in conf.read_text():
        conf.write_text(conf.read_text() + "\n" + METRICS % free_port())
    server.first_config = conf.read_text()


def watch(w):
    w.on_server, w.on_problem = add_metrics, compare


def register_again(original):
    def run(w):
        watch(w)
        original.function(w)
    test("views-" + original.name, original.limit * 2, needs=" ".join(["promtool", *original.needs]),
         soak=original.tier == "soak")(run)


def causes_server_problem(function):
    source = inspect.getsource(inspect.getclosurevars(function).nonlocals["function"])
    if "TELEMETRY % port)" in source:  # it appends a second telemetry block to the running configuration
        return False
    return re.search(r"\bshows\((?!a\b|agent)|breaks_next_start\(s\b", source)


# The runner loads this file last.
for each in list(lib.TESTS):
    module = sys.modules[each.function.__module__]
    if getattr(module, "shows", None) is shows and module.__name__ not in (__name__, "t_partners"):
        if causes_server_problem(each.function):
            register_again(each)


@test("views-cluster", needs="promtool", limit=240)
def cluster(w):
    """One stopped member, two voters and a lost quorum each fire one alert."""
    watch(w)
    c = Cluster(w, env=FAST)
    for node in c.nodes:
        node.await_own_authorities()
    first, second, third = c.nodes
    until("there is no problem", lambda: not problems(first), 30)
    compare(first)
    third.kill()
    same("a stopped member", shows(first, "unreachable", third.name)["severity"], "warning")
    first.remove(third.name)
    until("the member is gone", lambda: not problems(first, "unreachable"), 30)
    shows(first, "two_voters", "two voters")
    second.kill()
    same("a lost quorum", shows(first, "no_quorum", "no quorum")["severity"], "critical")
    same("the cause", shows(first, "unreachable", second.name)["due_to"], "no_quorum")


@test("problems-in-the-manual")
def in_the_manual(w):
    """The table and the manual list the same problems."""
    heads = re.findall(r"(?m)^(?:- |\| )?((?:`\w+`,? ?)+)(?:[:|]|is advice)", HEALTH_PAGE.split("\n## Problems\n")[1])
    listed = set(re.findall(r"`(\w+)`", " ".join(heads))) - {"advice", "warning", "critical"}
    check(len(TABLE) > 90, "too few rows: %s" % list(TABLE))
    same("codes without a row in the manual, and rows without a code", (TABLE.keys() - listed, listed - TABLE.keys()),
         (set(), set()))


@test("views-every-code", needs="promtool")
def every_code(w):
    """Each problem of the table fires one alert of its severity. Advice and symptoms fire none."""
    escalating = [code for code, (_, rest) in TABLE.items() if "is_critical_if_degrading" in rest]
    escalating += ["federation", "pod_certificates", "maintenance_failing"]
    cases = []
    for code, (usual, _) in TABLE.items():
        for severity, cause in [(usual, ""), (usual, "other")] + [("critical", "")] * (code in escalating):
            if cause and code == "state_differs":  # nothing explains it
                continue
            labels = dict(code=code, subject="s", member="n1", severity=severity, due_to=cause, instance="a")
            series = [("trefoil_problem", labels, 1),
                      ("trefoil_cluster_quorum", {"instance": "a"}, code != "no_quorum"),
                      ("trefoil_cluster_state_differs", {"instance": "a"}, code == "state_differs")]
            cases.append(("%s %s %s" % (code, severity, cause), frozen(series),
                          {FIRING % name: int(name == severity and not cause) for name in ("warning", "critical")}))
    evaluate(w, cases)


@test("status-strict-ignore")
def strict_ignore(w):
    s = w.server(env=FAST).start()
    pathlib.Path(s.conf).write_text("broken {")
    same("the severity", shows(s, "next_start", "")["severity"], "warning")
    code, _, error = s.cli("status", "-strict", "-ignore", "reload_failed", code=None)
    same("another code", code, 5)
    has("the error", error, "(next_start)")
    s.cli("status", "-strict", "-ignore", "reload_failed,next_start")
    s.cli("status", "-strict", "-ignore", "next_start", "-ignore", "reload_failed")
    code, _, error = s.cli("status", "-strict", "-ignore", "reload_failed,next-start", code=None)
    same("a misspelled code", code, 1)
    has("the error", error, 'no problem has the code "next-start"')
    has("without -strict", s.cli("status", "-ignore", "next_start", code=None)[2], "-ignore requires -strict")
