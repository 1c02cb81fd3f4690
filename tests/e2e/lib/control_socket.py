# SPDX-License-Identifier: Apache-2.0
"""A client of the service's control socket."""
import os
import socket

from lib import PATIENCE, accepts, until

RELOAD, LOCK, UNLOCK = b"r", b"l", b"u"


def as_service(directory, settings=None):
    env = {"NOTIFY_SOCKET": directory + "/notify", "RUNTIME_DIRECTORY": directory}
    return {**env, "TREFOIL_SET": settings} if settings else env


def connect(server):
    path = os.path.dirname(server.sock) + "/control.sock"
    until("the control socket is open", lambda: accepts(path), 10)
    client = socket.socket(socket.AF_UNIX)
    client.settimeout(60 * PATIENCE)
    client.connect(path)
    return client


def ask(server, request):
    """-> (status code, text)"""
    with connect(server) as client:
        client.sendall(request)
        reply = client.recv(1 << 16)
    return reply[0] - ord("A"), reply[1:].decode()
