# SPDX-License-Identifier: Apache-2.0
"""Simulated agents that enroll, connect and disappear."""
import json
import os
import pty
import shutil
import subprocess

from agent_routes import address
from cluster import Node
from enrollment import NO_LIMIT
from lib import PATIENCE, SERVER, TD, answer, check, run, same, wire


def status(server):
    return json.loads(server.cli("status", "-output", "json"))


def connect(server, who):
    """A connection with SPIRE's calls only."""
    link = server.link(who)
    answer(link.call("Entry.GetAuthorizedEntries", [{}]))
    return link


def enroll(w, server, name):
    request = {"ttl": 600, "agent_id": {"trust_domain": TD, "path": "/host/" + name}}
    return w.attest(server, name, server.call("Agent.CreateJoinToken", request)["value"])


def restored(w, old):
    """A new cluster from a snapshot of `old`."""
    old.cli("snapshot", "save", w.dir + "/snapshot")
    check("agents_awaited" not in status(old), "agents are awaited without a restore")
    old.kill()
    new = Node(w, "new", server=NO_LIMIT, env={"TREFOIL_SET": "agents.census_ms=100"})
    os.makedirs(new.data)
    shutil.copy(old.data + "/keys.json", new.data)
    same("the restore", run([SERVER, "snapshot", "restore", w.dir + "/snapshot", "-dataDir", new.data])[0], 0)
    return new.start()


class Dialing(wire.Connection):
    """Sends the server's address as :authority, as SPIRE's agent does."""

    def __init__(self, server, who):
        self.authority = address(server).encode()
        super().__init__((server.host, server.port), who)

    def frame(self, kind, flags, stream, payload):
        literal = bytes([len(self.authority)]) + self.authority
        super().frame(kind, flags, stream, payload.replace(b"\tlocalhost", literal))


def on_terminal(node, reply, *words):
    """Returns the exit code and the standard error."""
    master, slave = pty.openpty()
    child = subprocess.Popen([SERVER, *words, "-socketPath", node.sock], stdin=slave, stderr=slave,
                             stdout=subprocess.DEVNULL)
    os.write(master, reply)
    code = child.wait(30 * PATIENCE)
    os.write(slave, b"\0")
    output = b""
    while not output.endswith(b"\0"):  # the kernel passes the output on in pieces
        output += os.read(master, 65536)
    os.close(master)
    os.close(slave)
    return code, output[:-1].decode()
