# SPDX-License-Identifier: Apache-2.0
"""k8s_psat accepts a token by its signature only during an outage of the API server.

These tests use real connections and deadlines. The unit test test_attest_k8s_psat.c covers each HTTP status.
"""
import base64
import concurrent.futures
import json
import socket

from lib import check, same, test, until
from psat import FALLBACK, INTERNAL, KEYS_READ, OK, PLUGIN
from small_kube import Tokens


class Setup:
    """A mock API server, and a server at which the mock's agent has attested."""

    def __init__(self, w):
        self.kube, self.csr = Tokens(w), w.csr("agent")[0]
        self.server = w.server(plugins=PLUGIN % self.kube.config, server="ratelimit { attestation = false }").start()
        self.server.wait_log(KEYS_READ, 20)
        same("first attestation", self.attest(), OK)

    def attest(self, timeout=None, link=None):
        """Returns the gRPC code. timeout: the value of the grpc-timeout header."""
        payload = base64.b64encode(json.dumps({"cluster": "demo", "token": self.kube.token}).encode()).decode()
        params = {"data": {"type": "k8s_psat", "payload": payload}, "params": {"csr": self.csr}}
        link = link or self.server.link("tcp", timeout=90)
        metadata = [("grpc-timeout", timeout)] if timeout else []
        try:
            return link.call("Agent.AttestAgent", [{"params": params}], metadata)[1]
        finally:
            link.close()

    def restart(self):
        self.server.stop()
        mark = self.server.mark()
        self.server.start().wait_log(KEYS_READ, 20, mark)


@test("psat-caller-failures", slow=True)
def caller_failures(w):
    """A short deadline, a disconnect and a full lane do not make the server accept a withdrawn token."""
    s = Setup(w)
    before = s.server.agent_records()
    s.kube.withdrawn = True
    s.kube.on_review = lambda token: "hang" if token == s.kube.token else None
    for timeout in "20m", "60m", "200m":
        check(s.attest(timeout) != OK, "accepted with grpc-timeout " + timeout)
    with concurrent.futures.ThreadPoolExecutor(40) as pool:
        link, reviews = s.server.link("tcp"), len(s.kube.reviewed)
        call = pool.submit(s.attest, link=link)
        until("the TokenReview arrives", lambda: len(s.kube.reviewed) > reviews, 20)
        socket.socket.shutdown(link.sock, socket.SHUT_RDWR)  # below TLS: another thread is reading
        check(call.exception(), "the call outlived its connection")
        same("40 calls for a lane of 32", set(pool.map(lambda _: s.attest(), range(40))), {INTERNAL})
    check(FALLBACK not in s.server.log(), "the server used the fallback")
    same("the agent's record", s.server.agent_records(), before)


@test("psat-outage", slow=True)
def outage(w):
    """A known agent attests within an agent's 30 s deadline when the API server hangs or refuses connections."""
    s = Setup(w)
    s.restart()  # from here on, only the server's own probes have been answered
    s.kube.on_review = lambda token: "hang"
    with concurrent.futures.ThreadPoolExecutor(40) as pool:
        same("40 calls for a lane of 32", set(pool.map(s.attest, ["30S"] * 40)), {OK})
    s.kube.close()
    same("connection refused", s.attest("30S"), OK)


@test("psat-outage-restart")
def outage_restart(w):
    """A restart during an outage does not start max_staleness again, although the signing keys can be read."""
    s = Setup(w)
    s.kube.on_review = lambda token: 403
    same("before the restart", s.attest(), OK)
    s.restart()
    same("after the restart", s.attest(), INTERNAL)
    s.kube.on_review = lambda token: None
    same("after the outage", s.attest(), OK)
