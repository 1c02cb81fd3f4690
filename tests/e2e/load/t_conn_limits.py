# SPDX-License-Identifier: Apache-2.0
"""A limit that closes a connection leaves a line in the log. tests/limits.md has the tests of the other limits."""
import contextlib
import os
import socket
import ssl

import h2
from consumers import host_agent
from lib import PATIENCE, check, has, same, test
from sites import Site

CLOSED = "A limit has closed a connection"
GREETING = h2.PREFACE + h2.settings()
PING, GOAWAY, CONTINUATION = 6, 7, 9
PINGS = GREETING + h2.frame(PING, 0, 0, bytes(8)) * 90  # below nghttp2's limit on unsent acknowledgments
STRAY_FRAME = GREETING + h2.frame(CONTINUATION, 0, 1, b"")
GO_CLIENT_CLOSES = GREETING + h2.frame(GOAWAY, 0, 0, (1).to_bytes(4, "big") + bytes(4))  # names a client's stream


def connect(address, protocol=None):
    """`address` is the path of a socket, or a port. With a protocol, the connection uses TLS."""
    is_local = isinstance(address, str)
    client = socket.socket(socket.AF_UNIX if is_local else socket.AF_INET)
    client.settimeout(30 * PATIENCE)
    client.connect(address if is_local else ("127.0.0.1", address))
    if not protocol:
        return client
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols([protocol])
    return context.wrap_socket(client)


def send_until_closed(client, data):
    with client, contextlib.suppress(ConnectionError, ssl.SSLError):
        client.sendall(data)
        while client.recv(65536):
            pass


def is_closed(process, client, data, *phrases):
    """Sends the data, waits for the end of the connection, and checks the log's newest line about a limit."""
    who = "process %d of" % os.getpid() if client.family == socket.AF_UNIX else "%s:%d" % client.getsockname()
    send_until_closed(client, data)
    has("the log", process.log(), CLOSED, who, *phrases)
    line = [line for line in process.log().splitlines() if CLOSED in line][-1]
    has("the line", line, who, *phrases)


@test("limits-logged")
def logged(w):
    site = Site(w, "a").start()
    agent = host_agent(site)
    listeners = (agent, (agent.sock,), (agent.sock,)), (site, (site.endpoint, "h2"), (site.port, "h2"))
    for process, frames, rule in listeners:
        send_until_closed(connect(*rule), GO_CLIENT_CLOSES)
        check(CLOSED not in process.log(), "a Go client that closes its connection causes a warning")
        is_closed(process, connect(*frames), PINGS, "level=warning", "too many HTTP/2 pings")
        is_closed(process, connect(*rule), STRAY_FRAME, "a rule of HTTP/2", "PROTOCOL_ERROR")
    is_closed(site, connect(site.endpoint, "http/1.1"), b"GET / HTTP/1.1\r\nX: " + b"x" * 20000, "too large",
              "127.0.0.1:%d" % site.endpoint)


@test("limits-logged-time", slow=True)
def logged_time(w):
    """Each server logs this limit once a minute, so each kind of client gets a server."""
    sites = [Site(w, name).start() for name in "abc"]
    clients = [connect(sites[0].endpoint), connect(sites[1].endpoint, "h2"), connect(sites[2].endpoint, "http/1.1")]
    clients[2].sendall(b"GET / HT")
    repeated = connect(sites[0].endpoint)
    for site, client in zip(sites, clients):
        is_closed(site, client, b"", "level=info", "did not finish its handshake or its request in time")
    check(repeated.recv(1) == b"", "the second connection has data")
    same("lines for two connections", sites[0].log().count(CLOSED), 1)
