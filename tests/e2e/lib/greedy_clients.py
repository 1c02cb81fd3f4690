# SPDX-License-Identifier: Apache-2.0
"""Clients that use as much of a server's resources as they can."""
import os
import socket
import ssl
import struct
import time

import h2
import tcp_table
from lib import OWN_UID, TD, answer, check, create_entry, until, wire

NO_RATE_LIMITS = "ratelimit { attestation = false signing = false }"


def start(w, cores, *limits, **more):
    """Starts a server with `cores` API loops. `limits` are flags of prlimit."""
    s = w.server(**more)
    s.argv = ["taskset", "-c", ",".join(map(str, sorted(os.sched_getaffinity(0))[:cores])), "prlimit", *limits] + s.argv
    return s.start()


def encode(method, request):
    return h2.message(wire.encode(wire.METHODS[method][1], request))


class Client(h2.Peer):
    """A connection with many calls at a time. With window=0, it reads no response message."""

    def __init__(self, server, identity=None, local=False, **more):
        super().__init__(server, secure=not local, identity=identity, **more)
        self.streams = []
        self.send(h2.frame(h2.WINDOW, 0, 0, struct.pack(">I", 1 << 30)))

    def next_stream(self):
        self.streams.append(2 * len(self.streams) + 1)
        return self.streams[-1]

    def burst(self, method, request, n, end=True, **headers):
        """Sends `n` small calls in one write."""
        fields, body = self.fields("/" + wire.METHODS[method][0], **headers), encode(method, request)
        streams = [self.next_stream() for _ in range(n)]
        self.send(b"".join(h2.frame(h2.HEADERS, h2.END_HEADERS, stream, fields)
                           + h2.frame(h2.DATA, h2.END_STREAM * end, stream, body) for stream in streams))
        self.window -= n * len(body)
        return streams

    def begin(self, method, message):
        stream = self.next_stream()
        self.open(stream, method)
        self.send_message(stream, message)
        return stream

    def catch_up(self):
        """Reads what the server has sent so far."""
        self.send(h2.frame(h2.PING, 0, 0, bytes(8)))
        while self.read()[0] != h2.PING:
            pass


class Agent:
    """An attested agent with one entry."""

    def __init__(self, w, server, name):
        self.server = server
        self.identity, self.id = w.attest(server, name)
        self.entry = create_entry(server, name, self.id, OWN_UID)
        self.path = self.id[len("spiffe://" + TD):]
        self.item = {"entry_id": self.entry, "csr": w.csr(name + "-workload")[0]}

    def add_entries(self, n, selector_size=1):
        for first in range(0, n, 500):
            self.server.call("Entry.BatchCreateEntry", {"output_mask": {}, "entries": [{
                "spiffe_id": {"trust_domain": TD, "path": "/w%d" % i},
                "parent_id": {"trust_domain": TD, "path": self.path},
                "selectors": [{"type": "t", "value": "%d" % k + "v" * 200} for k in range(selector_size)],
            } for i in range(first, min(n, first + 500))]})

    def gets_svid(self, during):
        began = time.monotonic()
        link = self.server.link(self.identity, timeout=120)
        result = link.call("SVID.BatchNewX509SVID", [{"params": [self.item]}])
        link.close()
        check("svid" in answer(result, during)["results"][0], "%s: no SVID: %s" % (during, result))
        if os.environ.get("MEASURE"):
            print("     %s: %.0f ms, peak memory %d MiB, load %.1f" % (
                during, 1000 * (time.monotonic() - began), self.server.rss(peak=True) >> 10, os.getloadavg()[0]))


def dial(port, source="127.0.0.1", alpn=None):
    sock = socket.create_connection(("127.0.0.1", port), 120, (source, 0))
    if alpn is None:
        return sock
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols([alpn])
    return context.wrap_socket(sock)


def await_no_tasks(s, method):
    until("the calls of %s are canceled" % method, lambda: method not in s.cli("debug", "tasks"), 20)


def backlog(port):
    """The number of connections that wait for accept(2)."""
    return tcp_table.listeners(port)[0].unread
