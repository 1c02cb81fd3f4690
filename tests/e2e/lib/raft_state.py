# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Writes, snapshots and state files of a cluster's members."""
import glob
import os
import re

from lib import TD, check, has

SOON = {"TREFOIL_SET": "log.trailing=20,state.checkpoint=8"}  # the log is cut after some twenty entries
TAKEN = "Installed a Raft snapshot"


def state_file(n):
    """Of a node that is down: the one generation that its start would use, the newest."""
    return max(glob.glob(n.data + "/state*.db"), key=lambda path: int((re.findall(r"\d+", os.path.basename(path)) or ["0"])[0]))


def refilled(n):
    """It has stopped itself; started again it takes a copy, and stays."""
    check(n.exit_code(20) != 0, "it ends as if all was well")
    has("its last words", n.log(), "This node's state has diverged from the majority; exiting")
    mark = n.mark()
    n.start(seconds=60)
    n.wait_log("This node's state matches the majority again", 30, mark)


def create(node, prefix, count):
    """Returns the paths of the new entries."""
    paths = ["/%s/%d" % (prefix, n) for n in range(count)]
    for path in paths:
        node.cli("entry", "create", "-parentID", "spiffe://%s/node" % TD, "-spiffeID", "spiffe://%s%s" % (TD, path),
                 "-selector", "unix:uid:1")
    return set(paths)
