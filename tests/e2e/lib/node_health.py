# SPDX-License-Identifier: Apache-2.0
"""Makes the disks of nodes slow or faulty, and reads the nodes' health."""
from lib import until


def problems(node):
    """The problems that degrade the cluster, as {(code, member, ...)}."""
    return {(p["code"], *p["members"]) for p in node.status()["problems"] if p["degrades"]}


def await_healthy(nodes):
    for node in nodes:
        until("%s says healthy" % node.name, lambda: node.cli("status", "-check", code=None)[0] == 0, 30)


class Disks:
    """Gives each node a disk that obeys the orders of faultio.c."""

    def __init__(self, w):
        self.w, self.shim = w, w.preload("faultio")

    def env(self, name):
        return {"LD_PRELOAD": self.shim, "FAULTIO": self.w.write(name + ".disk", "0")}

    def order(self, node, order):
        with open("%s/%s.disk" % (self.w.dir, node.name), "r+") as control:
            control.write(order.ljust(20))
