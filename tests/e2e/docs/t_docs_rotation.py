# SPDX-License-Identifier: Apache-2.0
"""The page about CA rotation."""
from lib import check, until
from page_setups import first_agent, is_served, three
from pages import types

QUICK = 's/# (authority_spread = )"10m"/\\1"5s"/'
MANUAL = "Rotate manually"


def rotate_manually(page, node, agent):
    def show():
        return node.type("trefoil localauthority x509 show -cluster")

    page.type(node, MANUAL, 0)
    until("the new CAs have propagated", lambda: "can be activated at" not in show(), 90)
    is_served(agent, node, "prepared")  # with so short an authority_spread, the agent may not have synced yet
    page.type(node, MANUAL, 1, 2)
    until("the agent has renewed", lambda: "still has" not in show(), 90)
    page.type(node, MANUAL, 3)


@types("docs-ca-rotation", "docs/operate/ca-rotation.md", limit=600)
def ca_rotation(room, page):
    n1, n2, _ = three(room, QUICK)
    agent = first_agent(room, n1)
    until("every node has active authorities", lambda: "prepared" not in n1.type("trefoil ca list"), 90)
    page.type(n1, "Show the current CAs")
    room.fill["ca rotate"] = "ca rotate -bundleWait 1s -svidWait 1s"
    page.type(n2, "Rotate all keys")
    page.type(n1, "Rotate after a compromise", answer="yes")
    rotate_manually(page, n1, agent)
    is_served(agent, n1, "rotated")
    check(" old " not in n1.type("trefoil ca list"), "an old authority is still trusted")
