# SPDX-License-Identifier: Apache-2.0
"""The HTTP side of the token exchange: statuses, request bodies, limits, and floods."""
import collections
import concurrent.futures
import contextlib
import json
import re
import socket
import ssl
import time
import types
import urllib.parse

import h2
from cluster import Cluster
from issuers import Issuer, csr_pem, endpoint, exchange_server, rule, web_files, x509
from lib import TD, check, claims, free_port, has, same, test, tool, until
from metrics import scrape

TYPE = "urn:ietf:params:oauth:token-type:"
LAST = "GET /bundle.pem HTTP/1.1\r\nConnection: close\r\n\r\n"


def start(w, server=""):
    """Returns a server, its issuer, and a token that gives the ID /job."""
    issuer, port = Issuer(w), free_port()
    s = exchange_server(w, issuer.block(), server=server)
    with open(s.conf, "a") as file:
        file.write('\ntelemetry { Prometheus { host = "127.0.0.1" port = %d } }\n' % port)
    s.metrics_port, token = port, issuer.token()
    rule(s.start(), "job", "repository_id:99")
    until("the server has the issuer's keys", lambda: x509(s, token)[0] == 200, 20)
    return s, issuer, token


def counted(s, result):
    return sum(value for (name, labels), value in scrape(s.metrics_port).items()
               if name == "trefoil_exchanges_total" and 'result="%s"' % result in labels)


def form(token, **changes):
    return urllib.parse.urlencode({"grant_type": "urn:ietf:params:oauth:grant-type:token-exchange", "audience": "db",
                                   "subject_token": token, "subject_token_type": TYPE + "jwt", **changes}, True)


def connect(s):
    context = ssl.create_default_context(cafile=web_files(s.world)[0])
    return context.wrap_socket(socket.create_connection(("127.0.0.1", s.web_port), 120), server_hostname="localhost")


def statuses(sock, *parts):
    """Sends the parts, and returns the status of each response until the server closes the connection."""
    with sock, sock.makefile("rb") as file:
        for part in parts:
            sock.sendall(part.encode())
        return [int(status) for status in re.findall(rb"HTTP/1.1 (\d+) ", file.read())]


def head(length, more=""):
    return "POST /token HTTP/1.1\r\nContent-Length: %d\r\n%s\r\n" % (length, more)


class Client(h2.Peer):
    def __init__(self, s, source=None, **settings):
        super().__init__(types.SimpleNamespace(port=s.web_port), secure=True, source=source, **settings)
        self.send(h2.frame(h2.WINDOW, 0, 0, (1 << 30).to_bytes(4, "big")))
        self.last = -1

    def post(self, body=None, path="/token", **headers):
        """Returns the stream, which stays open if there is no body."""
        self.last += 2
        self.open(self.last, path, **headers)
        if body is not None:
            self.send_message(self.last, body.encode())
        return self.last

    def code(self, stream):
        while stream not in self.headers:
            self.read()
        return int(self.headers[stream][":status"])


@test("exchange-http-statuses", slow=True)
def table_of_statuses(w):
    def curl(status, path, *words, says=()):
        out = tool("curl", "-sSi", "--noproxy", "*", version, "--cacert", issuer.ca, *words,
                   "https://localhost:%d%s" % (s.web_port, path))
        same("%s %s: %s" % (version, path, out), int(re.findall(r"^HTTP/\S+ (\d+)", out, re.M)[-1]), status)
        has(path, out.lower(), "cache-control: no-" + ("cache" if path == "/bundle.pem" else "store"), *says)
        return re.split(r"\n\r?\n", out)[-1]

    def bearer(token, body=None):
        return "-H", "Authorization: bearer " + token, "--data-binary", body or csr_pem(w)
    s, issuer, token = start(w)
    rule(s, "second", "ref:two")
    foreign, unmatched, both = issuer.token(aud="other"), issuer.token(repository_id="1"), issuer.token(ref="two")
    second = "spiffe://%s/second" % TD
    for version in "--http1.1", "--http2":
        roots = w.write("roots.pem", curl(200, "/bundle.pem"))
        tool("openssl", "verify", "-CAfile", roots, w.write("svid.pem", curl(200, "/x509", *bearer(token))))
        curl(200, "/x509", *bearer(token), "-H", "Expect: 100-continue", "--expect100-timeout", "600", says=[" 100"])
        curl(200, "/x509?spiffe_id=" + second, *bearer(both))
        curl(200, "/x509", *bearer(token, csr_pem(w).ljust(32 << 10, "\n")))
        curl(413, "/x509", *bearer(token, csr_pem(w).ljust((32 << 10) + 1, "\n")), says=["32 kib"])
        curl(413, "/x509", *bearer(token, "@" + w.write("large", "a" * 200_000)))
        curl(401, "/x509", *bearer(foreign), says=["www-authenticate: bearer"])
        curl(401, "/x509", "-d", "x", says=["authorization: bearer"])
        curl(403, "/x509", *bearer(unmatched))
        curl(400, "/x509", *bearer(both), says=[second])
        curl(400, "/x509", *bearer(token, "nonsense"), says=["csr"])
        curl(400, "/x509?spiffe_id=%zz", *bearer(token))
        curl(405, "/x509", says=["allow: post"])
        got = json.loads(curl(200, "/token", "-d", form(both + "\n", spiffe_id=second, audience=["a b", "c"])))
        same("the JWT-SVID", [claims(got["access_token"])[name] for name in ("sub", "aud")], [second, ["a b", "c"]])
        same("the types", (got["issued_token_type"], got["token_type"]), (TYPE + "jwt", "Bearer"))
        check(0 < got["expires_in"] <= 300, got)
        curl(400, "/token", "-d", form(token, grant_type="password"), says=['"unsupported_grant_type"'])
    for bad in (form(foreign), form(unmatched), form(both), form([token, token]), form(token, audience=""), "{}",
                form(token, audience=["a"] * 64), form(token, actor_token="a"), form(token, spiffe_id="\0"),
                form(token, subject_token_type=TYPE + "saml2"), form(token, requested_token_type=TYPE + "saml2")):
        curl(400, "/token", "-d", bad, says=['"invalid_request"'])
    same("the metric", [counted(s, result) for result in ("issued", "invalid_token", "denied", "ambiguous")],
         [11, 5, 3, 3])
    s.stop()
    issuer.web.serve("/keys", {})
    s.start()
    for version in "--http1.1", "--http2":
        curl(503, "/x509", *bearer(token), says=["retry-after: 5"])
        curl(503, "/token", "-d", form(token), says=["retry-after: 5", '"temporarily_unavailable"'])


@test("exchange-http-framing")
def framing(w):
    """A body is never taken for a request, and a head that a proxy could read differently closes the connection."""
    s, _, token = start(w)
    body = form(token)
    whole = head(len(body)) + body
    same("pipelined", statuses(connect(s), 3 * whole + LAST), [200] * 4)
    same("in single bytes", statuses(connect(s), *whole, LAST), [200, 200])
    same("a request as a body", statuses(connect(s), head(len(LAST)) + LAST + whole + LAST), [400, 200, 200])
    same("a GET with a body", statuses(connect(s), "GET / HTTP/1.1\r\nContent-Length: 5\r\n\r\n" + LAST), [200])
    same("too large", statuses(connect(s), head(1 << 40, "Expect: 100-continue\r\n") + LAST), [413])
    same("chunked", statuses(connect(s), head(5, "Transfer-Encoding: chunked\r\n") + "0\r\n\r\n" + LAST), [411])
    for field in ("Content-Length: 1\r\n", "Content-Length : 0\r\n", "Transfer-Encoding\v: chunked\r\n", "A: b\n",
                  "A: b\r\n Transfer-Encoding: chunked\r\n", "A: b\rTransfer-Encoding: chunked\r\n", ": b\r\n"):
        same(repr(field), statuses(connect(s), head(0, field) + LAST), [400])
    with Client(s) as client:
        same("a large body without a length", client.code(client.post("a" * 200_000)), 413)
        same("the next stream", client.code(client.post(body)), 200)


@test("exchange-http-off")
def off(w):
    port = free_port()
    s = w.server(server=endpoint(w, port)).start()
    s.web_port = port
    s.wait_log("Serving bundle endpoint", 20)
    same("a POST, whose body is not awaited", statuses(connect(s), head(100)), [405])
    same("the roots", statuses(connect(s), LAST), [404])
    with Client(s) as client:
        same("HTTP/2", client.code(client.post("a")), 405)


@test("exchange-http-pending", slow=True)
def pending(w):
    """Unread responses and slow bodies are limited, and do not keep other clients out."""
    s, _, token = start(w)
    slow1, slow2 = connect(s), Client(s)
    slow1.sendall(head(100).encode())
    same("a slow body", slow2.code(slow2.post()), 408)
    same("a slow body over HTTP/1.1", statuses(slow1), [])
    clients = [Client(s, "127.0.0.%d" % i, window=0) for i in (2, 3, 4)]
    for client, admitted in zip(clients, (256, 256, 1)):
        got = collections.Counter(map(client.code, [client.post("a") for _ in range(260)]))
        same("requests with unread responses", got, {400: admitted, 429: 260 - admitted})
        same("Retry-After", client.headers[client.last]["retry-after"], "5")
    same("another client", x509(s, token)[0], 200)
    with Client(s) as client:
        same("the interim status", client.code(client.post(expect="100-continue")), 100)
    until("the request is canceled", lambda: counted(s, "canceled") == 1, 10)
    with Client(s) as client:
        client.code(client.post(expect="100-continue"))
        s.stop()


@test("exchange-http-port-closes", slow=True)
def port_closes(w):
    """A node goes out of service with requests in flight, and serves again later."""
    def is_served():
        with contextlib.suppress(OSError):
            return x509(node, token)[0] == 200
    issuer, ports = Issuer(w), {"n%d" % n: free_port() for n in (1, 2, 3)}
    c = Cluster(w, 3, server=lambda name: endpoint(w, ports[name]), top="exchange { %s }" % issuer.block(),
                cluster='max_staleness = "5s"')
    rule(c.leader(), "job", "repository_id:99")
    node, *others = c.nodes
    node.web_port, token = ports[node.name], issuer.token()
    until("the node serves", is_served, 20)
    for other in others:
        other.kill()
    with contextlib.suppress(OSError), Client(node) as client:
        for _ in range(10):
            same("a request without a body", client.code(client.post()), 408)
    until("the port is closed", lambda: not is_served(), 20)
    for other in others:
        other.start()
    until("the node serves again", is_served, 30)
    node.stop()


@test("exchange-http-rate", slow=True)
def rate(w):
    """Clients behind one address wait, and are not refused. A slow machine only lowers the rate."""
    s, _, token = start(w)
    body, began = form(token), time.monotonic()
    with Client(s) as client:
        for _ in range(15):
            same("statuses", set(map(client.code, [client.post(body) for _ in range(100)])), {200})
    check(1500 <= 510 + 500 * (time.monotonic() - began), "the address exceeded its rate")


@test("exchange-http-flood", slow=True)
def flood(w):
    """Valid clients and agents are served while forged tokens arrive from many addresses, and the server can stop."""
    def send_forged(n):
        with contextlib.suppress(OSError), Client(s, "127.0.1.%d" % n) as client:  # until the server stops
            for _ in range(2000):
                for stream in [client.post(forged) for _ in range(40)]:
                    check(client.code(stream) in (400, 429), client.headers[stream])
    s, _, token = start(w, "audit_log_enabled = true")
    began, forged = time.monotonic(), form(token[:-20] + "A" * 20)
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        senders = [pool.submit(send_forged, n) for n in range(1, 17)]
        try:
            until("the flood runs", lambda: counted(s, "invalid_token") > 2000, 20)
            for _ in range(5):
                same("a valid token", x509(s, token)[0], 200)
                same("the bundle", statuses(connect(s), LAST), [200])
            s.call("Bundle.GetBundle", who=w.attest(s, "agent")[0])
        finally:
            s.stop()
    for sender in senders:
        sender.result()
    seconds = time.monotonic() - began
    check(s.log().count("\n") < 400 + 20 * seconds, "the flood filled the log")
