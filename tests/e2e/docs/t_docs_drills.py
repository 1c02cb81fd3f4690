# SPDX-License-Identifier: Apache-2.0
"""The page about drills, on a cluster that is only seconds old."""
from page_setups import first_agent, three
from pages import types


@types("docs-drills", "docs/operate/drills.md", limit=600)
def drills(room, page):
    n1, n2, _ = three(room, 's/# (authority_spread = )"10m"/\\1"2s"/')
    first_agent(room, n1)
    n1.type("trefoil cluster wait -members 3 -leader")
    n2.type("trefoil login $(trefoil login token -name alice | sed -n 's/^Token: //p')")
    for heading in page.blocks:
        page.type(n2, heading)
    n2.type("cat drill.html", "Failover drill: passed")
