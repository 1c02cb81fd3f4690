# SPDX-License-Identifier: Apache-2.0
"""The loss of the site that has two of the three voters (docs/deploy/multi-site.md)."""
import json

from cluster import Cluster
from installation import Installation
from lib import SERVER, TD, has, run, same, test, until
from page_text import PageText


def status(node):
    return json.loads(run([*node.prefix, SERVER, "status", "-output", "json", "-socketPath", node.sock])[1])


@test("two-sites-larger-site-fails", slow=True, limit=300)
def larger_site_fails(w):
    """The survivor signs again after its budget has run out, and the cluster returns without a recovery."""
    fleet = Installation(w)
    fleet.cli("settings", "set", "cluster.authority_spread=2s")  # as after the cluster's first ten minutes
    larger, survivor = [fleet.nodes[0], fleet.join()], fleet.join()
    host = fleet.enroll()
    for phrase in "X509 CA activated", "JWT key activated":
        survivor.server.wait_log(phrase, 60)
    for node in larger:
        node.server.kill()
    until("the quorum is lost", lambda: not status(survivor)["quorum"], 30)
    remedy = next(problem["remedy"] for problem in status(survivor)["problems"] if problem["code"] == "no_quorum")
    has("the reversible step comes first", remedy.split("cluster recover")[0], "raise max_staleness")

    fleet.clock.set(3 * 3600 + 30 * 60)
    until("the survivor stops signing", lambda: int(status(survivor)["signing_budget_s"]) <= 0, 30)
    original = survivor.conf.read_text()
    (line,) = PageText("docs/deploy/multi-site.md").samples["If the larger site fails"]
    survivor.conf.write_text(original.replace("\ncluster {\n", "\ncluster {\n" + line))
    survivor.server.stop()
    fleet.start_servers([survivor])
    same("whole hours left", int(status(survivor)["signing_budget_s"]) // 3600, 4)
    fleet.serves(host, 120)  # the earlier SVID has expired

    fleet.start_servers(larger)
    survivor.conf.write_text(original)
    survivor.server.stop()
    fleet.start_servers([survivor])
    until("the quorum is back", lambda: status(survivor)["quorum"], 60)
    fleet.enroll("web2")
    fleet.serves(host)


@test("two-sites-commands-give-up", slow=True)
def commands_give_up(w):
    """Commands whose -timeout is ten minutes stop retrying after the usual time."""
    admin = "spiffe://%s/admin" % TD
    c = Cluster(w, server='admin_ids = ["%s"]' % admin, cluster='admin_ids = ["%s"]' % admin)
    certificate, key = w.mint(c.nodes[0], "admin", admin)
    access = ["-svid", certificate, "-key", key, "-bundle", w.write("roots.pem", c.nodes[0].cli("bundle", "show")),
              "-server", ",".join("127.0.0.1:%d" % node.port for node in c.nodes)]
    for node in c.nodes[:2]:
        node.kill()
    code, _, err = run([SERVER, "settings", "set", "cluster.max_staleness=6h", *access], seconds=100)
    same("the exit code: " + err, code, 1)
    has("the notice", err, "retrying for up to 30s")
