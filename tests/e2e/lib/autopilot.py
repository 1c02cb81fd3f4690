# SPDX-License-Identifier: Apache-2.0
"""Configures a cluster's self-repair, and waits for its members' roles."""
import glob
import os
import sqlite3

from lib import Fail, has, same, until

IMPATIENT = {"TREFOIL_SET": "member.patience_ms=300"}


def autopilot(replace_after="2s", more="", zone=None):
    return '  autopilot { replace_after = "%s" stable_for = "1s" %s }\n%s' % (
        replace_after, more, '  zone = "%s"' % zone if zone else "")


def join(c, *token_flags, **more):
    """A new member. `more` replaces arguments of Node for this member only."""
    usual, c.more = c.more, dict(c.more, **more)
    try:
        return c.add("-join", c.up()[0].token(*token_flags))
    finally:
        c.more = usual


def roles(node):
    """{name: "voter", "spare", "learner" or "signer"}"""
    return {m["name"]: "voter" if m["voter"] else m["role"] for m in node.status()["members"]
            if m["state"] != "removed"}


def wait_roles(nodes, **want):
    """want: role=names, as in voter="n1 n2 n4"."""
    want = {name: role for role, names in want.items() for name in names.split()}
    for node in nodes:
        try:
            until("%s shows %s" % (node.name, want), lambda: roles(node) == want, 30)
        except Fail as e:
            raise Fail("%s; it shows %s" % (e, roles(node))) from None


def problems(node, code):
    return [p for p in node.status().get("problems", []) if p["code"] == code]


def wait_problem(node, code, *members):
    def found():
        return next((p for p in problems(node, code) if p["members"][:len(members)] == list(members)), None)
    return until("%s reports %s" % (node.name, code), found, 20)


def refused(node, words, *phrases):
    status, _, err = node.cli("cluster", *words.split(), code=None)
    same("cluster %s: exit status (%s)" % (words, err), status, 1)
    has("cluster " + words, err, *phrases)


def digest(node):
    """The applied index and the digest in the state file."""
    link = sqlite3.connect("file:%s?mode=ro" % max(glob.glob(node.data + "/state*.db"), key=os.path.getmtime), uri=True)
    try:
        return link.execute("SELECT applied, digest FROM meta").fetchone()
    finally:
        link.close()
