# SPDX-License-Identifier: Apache-2.0
"""`federation status` counts the entries of each partner without reading them."""
import re

import metrics
from history_api import entry, write
from lib import check, free_port, same, test
from registrar import TELEMETRY


@test("federation-status-counts", slow=True)
def counts(w):
    port, n = free_port(), 400
    s = w.server(top=TELEMETRY % port, env=metrics.NO_ENTRY_COUNT).start()
    domains = ["partner%d.example" % i for i in range(20)]
    roots = s.call("Bundle.GetBundle")["x509_authorities"]
    s.call("Bundle.BatchSetFederatedBundle",
           {"bundle": [{"trust_domain": td, "x509_authorities": roots} for td in domains]})
    write(s, "Create", {"entries": [entry("/w%d" % i, federates_with=domains) for i in range(n)]})

    def steps():
        return sum(value for (name, _), value in metrics.scrape(port).items() if name == "trefoil_store_steps_total")
    before = steps()
    out = s.cli("federation", "status", code=None)[1]
    used = steps() - before
    same("the partners with all entries", len(re.findall(r"^partner\d+\.example .* %d\b" % n, out, re.M)), len(domains))
    check(used < 8 * n * len(domains), "%d steps for %d entries with %d partners" % (used, n, len(domains)))
