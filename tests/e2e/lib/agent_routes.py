# SPDX-License-Identifier: Apache-2.0
"""Proxies and addresses through which an agent reaches its servers."""
import contextlib
import json
import re
import socket
import time

from enrollment import Host, new_token
from fleet import in_background
from lib import OUR_AGENT, free_port, run, until

HOSTS = ["127.0.0.%d" % n for n in (2, 3, 4)]


class Proxy:
    """A TCP proxy at each of `hosts`. It can stop passing bytes without closing anything."""

    def __init__(self, server, hosts=("127.0.0.1",)):
        self.server, self.port, self.accepted, self.stalled = server, free_port(), [], set()
        self.stall_next, self.bytes_per_second = 0, None
        for host in hosts:
            in_background(self.accept, socket.create_server((host, self.port)))

    def accept(self, listener):
        while True:
            client = listener.accept()[0]
            self.accepted.append(client)
            if self.stall_next:
                self.stall_next -= 1
                continue
            upstream = socket.create_connection((self.server.host, self.server.port))
            in_background(self.pump, client, client, upstream)
            in_background(self.pump, client, upstream, client)

    def pump(self, client, source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(4096):
                if client not in self.stalled:
                    target.sendall(data)
                if self.bytes_per_second:
                    time.sleep(len(data) / self.bytes_per_second)
            if client not in self.stalled:
                target.shutdown(socket.SHUT_WR)

    def stall(self):
        self.stalled.update(self.accepted)


def address(node):
    return "127.0.0.1:%d" % node.port


def enrolled(w, node, name, *flags, key=None):
    """A running agent. key: the text that replaces its follow_members line."""
    host = Host(w, name)
    host.enroll(new_token(node, *flags))
    if key is not None:
        host.conf.write_text(re.sub(r"(?m)^ *follow_members .*$", key, host.conf.read_text()))
    host.spawn()
    await_status(host, "it has synced", lambda status: status["health"] == "healthy")
    return host


def await_status(host, what, condition, seconds=40):
    def holds():
        out = run([OUR_AGENT, "status", "-output", "json", "-socketPath", host.sock])[1]
        return out and condition(json.loads(out))
    until("%s: %s" % (host.name, what), holds, seconds, (lambda: not host.agent.alive(), host.agent.log))


def knows(host, nodes):
    wanted = sorted(map(address, nodes))
    await_status(host, "it knows %s" % wanted, lambda status: status["known_servers"] == wanted)
