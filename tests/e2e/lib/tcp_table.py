# SPDX-License-Identifier: Apache-2.0
"""The kernel's table of IPv4 TCP sockets. It comes from /proc, because a fresh machine has no `ss`."""
import collections
import contextlib
import glob
import os
import socket
import struct

ESTABLISHED, LISTEN = 0x01, 0x0A
# `unread` of a listener is the number of connections that wait for accept(2).
Row = collections.namedtuple("Row", "local remote state unread inode")


def address(text):
    host, port = text.split(":")
    return socket.inet_ntoa(struct.pack("=I", int(host, 16))), int(port, 16)


def rows(port):
    """The sockets with this port at either end. After a flood, parsing all rows would stall a test's other threads."""
    text = ":%04X " % port
    with open("/proc/net/tcp") as table:
        lines = [line.split() for line in table if text in line]
    return [Row(address(f[1]), address(f[2]), int(f[3], 16), int(f[4].split(":")[1], 16), int(f[9])) for f in lines]


def listeners(port):
    return [row for row in rows(port) if row.state == LISTEN and row.local[1] == port]


def inodes(pid):
    """The inodes of a process's sockets; none if the process has exited."""
    found = set()
    for path in glob.glob("/proc/%d/fd/*" % pid):
        with contextlib.suppress(OSError):  # closed since the listing
            target = os.readlink(path)
            if target.startswith("socket:["):
                found.add(int(target[len("socket:["):-1]))
    return found
