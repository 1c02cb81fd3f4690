# SPDX-License-Identifier: Apache-2.0
"""Checks that a cluster keeps its quorum while it repairs itself."""
import lib
from lib import OWN_UID, create_entry

IMPATIENT = {"TREFOIL_SET": "member.patience_ms=300"}


def check_writes(node, name):
    create_entry(node, name, "spiffe://%s/node" % lib.TD, OWN_UID)
