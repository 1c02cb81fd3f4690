# SPDX-License-Identifier: Apache-2.0
"""A program that has a role: its X509-SVID, and a CLI that uses the SVID.

    ci = role_caller(w, node, "payments", "-allow", "entries:write", "-path", "/payments/", "-parent", "/host")
    ci.cli("entry", "count")
    ci.at(other_node).error("entry", "delete", "-entryID", "x")
    node.call("Entry.CountEntries", who=ci.identity)

For a login with a role: set_role(node, "viewers", "-allow", "read"), and Laptop(w).login(node, "-role", "viewers").
"""
import copy
import os

from lib import TD
from logins import Laptop


def set_role(node, name, *flags):
    return node.cli("role", "set", "-name", name, *flags)


class RoleCaller(Laptop):
    """Has an X509-SVID for spiffe://TD/callers/NAME, and calls one node over TCP."""

    def __init__(self, world, node, name, folder=None):
        super().__init__(world, folder or "caller-" + name)
        self.id = "spiffe://%s/callers/%s" % (TD, name)
        os.mkdir(self.home)
        node.cli("x509", "mint", "-spiffeID", self.id, "-write", self.home)
        self.identity = (self.home + "/svid.pem", self.home + "/key.pem")
        self.env.update(TREFOIL_SVID=self.home, TREFOIL_SERVERS="%s:%d" % (node.host, node.port))

    def at(self, *nodes):
        """The same caller, with other servers."""
        other = copy.copy(self)
        other.env = {**self.env, "TREFOIL_SERVERS": ",".join("%s:%d" % (node.host, node.port) for node in nodes)}
        return other


def role_caller(world, node, name, *flags):
    """Sets the role NAME with these flags of `role set`, and returns its only member."""
    caller = RoleCaller(world, node, name)
    set_role(node, name, "-member", caller.id, *flags)
    return caller
