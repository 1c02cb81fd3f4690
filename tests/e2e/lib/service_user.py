# SPDX-License-Identifier: Apache-2.0
"""Runs a server as the user of its service."""
import os

SERVICE = 4711  # the uid of a service; its commands for the worst day are run by root


def as_service(w, node):
    """`node` runs as the service's user from now on, in folders that are his."""
    os.chmod(w.dir, 0o755)
    for base, _, files in os.walk(os.path.dirname(node.sock)):
        for path in [base] + [os.path.join(base, f) for f in files]:
            os.lchown(path, SERVICE, SERVICE)
    os.chmod(node.conf, 0o644)
    node.argv = ["setpriv", "--reuid", str(SERVICE), "--regid", str(SERVICE), "--clear-groups", "--"] + node.argv
