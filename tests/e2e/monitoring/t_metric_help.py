# SPDX-License-Identifier: Apache-2.0
"""The metrics that running servers and agents export match their descriptions in src/base/metric_help.c."""
import fnmatch
import re
import subprocess
import sys
import urllib.request

from cluster import Cluster
from lib import OUR_AGENT, PATIENCE, ROOT, TD, check, free_port, peer_tool, same, test
from metrics import BACKUP
from workloads import create, entry, served

sys.path.append(ROOT + "/tests/tools")
import metric_reference

TELEMETRY = 'telemetry { Prometheus { host = "127.0.0.1" port = %d } }'
# promtool's complaints about names, which are SPIRE's or have been released.
NAMING = re.compile("_total|camelCase|abbreviated unit")


def check_page(page):
    """Returns the names of the descriptions that the page uses."""
    described = sorted(metric_reference.described(), key=lambda metric: -len(metric.name))
    used = set()
    for family, text, kind in re.findall(r"^# HELP (\w+) (.*)\n# TYPE \1 (\w+)$", page, re.M):
        name = re.sub("^spire_(server|agent)_", "", family)
        metric = next(metric for metric in described if fnmatch.fnmatchcase(name, metric.name))
        same("HELP and TYPE of " + family, (text, kind), (metric.help, metric.type))
        for series in re.findall(r"^%s(?:_count)?\{(.*)\} " % family, page, re.M):
            labels = dict(re.findall(r'(\w+)="([^"]*)"', series))
            same("labels of " + family, set(labels) - {"host", "quantile"}, set(metric.labels))
            for label, values in metric.labels.items():
                check(not values or labels[label] in values, "undocumented value in %s{%s}" % (family, series))
        used.add(metric.name)
    lint = subprocess.run([peer_tool("promtool"), "check", "metrics"], input=page, capture_output=True, text=True)
    same("promtool's findings", [line for line in lint.stderr.splitlines() if not NAMING.search(line)], [])
    return used


@test("metrics-help", needs="promtool")
def metrics_help(w):
    """Every exported metric has the HELP text, the type and the labels that the manual gives."""
    ports = {name: free_port() for name in ("n1", "n2", "n3", "agent")}
    leader = Cluster(w, 3, top=lambda name: TELEMETRY % ports[name] + BACKUP % w.dir).leader()
    agent = w.agent(leader, binary=OUR_AGENT, top=TELEMETRY % ports["agent"])
    agent.start(leader.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1])
    create(leader, entry("a"))
    served(agent, "a")
    used = set()
    for port in ports.values():
        with urllib.request.urlopen("http://127.0.0.1:%d/metrics" % port, timeout=10 * PATIENCE) as page:
            used |= check_page(page.read().decode())
    same("metrics that were not exported",
         {"trefoil_raft_term", "rpc_*_elapsed_time", "workload_api_workload_attestor", "trefoil_backup_failures_total",
          "trefoil_cluster_backup_interval_seconds"} - used, set())
