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

from cluster import Node
from lib import TD, until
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
        if isinstance(node, Node):
            self.trust_all_members(node)

    def trust_all_members(self, node):
        """Renews bundle.pem. A new member publishes its CA after it joins, and uses the CA a second later."""
        members = len(node.status()["members"])

        def complete_bundle():
            bundle = node.cli("bundle", "show")
            return bundle.count("BEGIN CERTIFICATE") >= members and bundle
        with open(self.home + "/bundle.pem", "w", encoding="ascii") as file:
            file.write(until("the bundle has a CA of each member", complete_bundle, 30))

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
