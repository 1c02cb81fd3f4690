# SPDX-License-Identifier: Apache-2.0
"""With a login, `drill failover` and `bench` need no further flags."""
import json
import signal

from cluster import Cluster
from drills import check_clean
from history import changes, recording
from lib import check, has, same, test, until
from logins import Laptop

NAMES = ["n1", "n2", "n3"]


def check_covers_all(result):
    same("the verdict, and the nodes that led and got test load",
         (result["passed"], sorted(n["name"] for n in result["nodes"] if n["led"] and n.get("address"))), (True, NAMES))


@test("drill-login", limit=240, slow=True)
def drill_login(w):
    """The drill finds all members, also if the context lists one, and signals only the local server."""
    cluster = Cluster(w, steady=True, log="INFO")
    until("all members know of three voters", lambda: all(n.status()["survives"] == 1 for n in cluster.nodes), 60)
    first = recording(cluster.nodes[0])
    laptop = Laptop(w).login(first)
    out = laptop.cli("drill", "failover", seconds=120)
    has("the drill", out, "Result           : passed", "n1, n2, n3 (every voter)")
    check("Note" not in out, out)

    out = laptop.cli("bench", "-load", "x509,jwt,renew,entry", "-clients", "3", "-for", "200ms", "-output", "json")
    same("the loads of bench", [(r["load"], r["done"] > 0, r["failed"]) for r in map(json.loads, out.splitlines())],
         [(load, True, 0) for load in ("x509", "jwt", "renew", "entry")])
    check_clean(first)

    kill = ["drill", "failover", "-kind", "kill", "-yes", "-rounds", "1", "-rate", "20", "-output", "json"]
    has("-kind kill without a server", laptop.error(*kill, "-context", "example.org", "-socketPath", w.dir + "/none"),
        "must run on a voter's machine")

    laptop.edit_context(addresses=laptop.context()["addresses"][:1])
    drill = laptop.spawn("kill", *kill, "-context", "example.org", "-socketPath", first.sock)
    same("how n1 ended", first.exit_code(60), -signal.SIGKILL)
    first.start()
    same("exit status", drill.exit_code(90), 0)
    check_covers_all(json.loads(next(line for line in drill.log().splitlines() if line.startswith("{"))))
    check_clean(first)
    same("the history", [c["note"] for c in changes(first, "-limit", "0") if c["note"].startswith("trefoil ")],
         ["trefoil drill", "trefoil bench", "trefoil drill"])

    cluster.nodes[2].stop()
    laptop.edit_context(addresses=["%s:%d" % (n.host, n.port) for n in cluster.nodes])
    status, out, err = laptop.cli("bench", "-load", "jwt", "-clients", "3", "-for", "200ms", code=None)
    same("bench while a member is down: " + out + err, status, 0)
    has("its warning", err, "the load omits %s:%d" % (cluster.nodes[2].host, cluster.nodes[2].port))
