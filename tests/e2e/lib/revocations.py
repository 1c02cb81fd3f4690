# SPDX-License-Identifier: Apache-2.0
"""Revokes CAs, and waits until the change has spread."""
import json

from lib import check, until


def settled(cluster):
    for node in cluster.nodes:
        node.await_own_authorities()
    return cluster.nodes


def emergency_rotation(node):
    status, out, err = node.cli("ca", "rotate", "-emergency", "-yes", "-kind", "x509", "-agentWait", "1s",
                                "-svidWait", "0s", "-output", "json", code=None)
    check(status == 0, err)
    return json.loads(out)


def await_history(node):
    until("the history records", lambda: json.loads(node.cli("history", "-output", "json"))["recording"], 20)
