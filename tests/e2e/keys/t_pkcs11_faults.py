# SPDX-License-Identifier: Apache-2.0
"""KeyManager "pkcs11" with an HSM that loses sessions, fails or hangs. pkcs11_wrapper.c causes the faults."""
import concurrent.futures
import contextlib

from cluster import Cluster
from crowd import NO_LIMITS
from hsm import ALL_SLOTS, MINT_JWT, Token, Wrapper, authorities, await_authorities, prepare, refusal, rotate, signs
from lib import PATIENCE, check, free_port, has, same, test, until
from plugin_faults import HEALTH, RECOVERED, STALLED, page

RECONNECTED = "Reconnected to the PKCS #11 token"
DEVICE_ERROR, DEVICE_REMOVED, TOKEN_NOT_PRESENT = 0x30, 0x32, 0xe0
NO_TIMEOUT = "pkcs11.sign_ms=600000"


def wrapped_server(w, limits, top="", **settings):
    s = w.server(server=NO_LIMITS, top=top, env={"TREFOIL_SET": "pkcs11.reconnect_ms=20," + limits})
    hsm = Wrapper(Token(w), s, **settings)
    return s, hsm


def mint(server):
    """-> (code, message)"""
    with contextlib.closing(server.link(timeout=60 * PATIENCE)) as link:
        return link.call("SVID.MintJWTSVID", [MINT_JWT])[1:3]


def fails(server, *phrases):
    code, message = mint(server)
    check(code != 0, "the server signs")
    has("the error", message, *phrases)


def recovers(server):
    until("the server signs again", lambda: mint(server)[0] == 0, 30)
    signs(server)


@test("pkcs11-lost-sessions", needs="softhsm")
def lost_sessions(w):
    """No request fails when the token loses a session, and signing resumes after an outage."""
    s, hsm = wrapped_server(w, NO_TIMEOUT)
    first = authorities(s.start())
    faults = [("C_SignInit", "once %d" % rv) for rv in (0x60, 0x82, 0xb0, 0xb3, 0x101, 0x190, TOKEN_NOT_PRESENT)]
    faults += [("C_Sign", "once %d" % rv) for rv in (0x05, 0x06, DEVICE_ERROR, DEVICE_REMOVED, 0x80000001)]
    faults += [("C_SignInit", "logout 0"), ("C_Sign", "close 0"), ("epoch", 1), ("epoch", 2)]
    for n, fault in enumerate(faults, 1):
        hsm.set(*fault)
        same("a request after %s %s" % fault, mint(s), (0, ""))
        same("reconnections", s.log().count(RECONNECTED), n)

    for fault in ("C_FindObjectsInit", "logout 0"), ("C_GenerateKeyPair", "after %d" % DEVICE_ERROR):
        hsm.set(*fault)
        for kind in "x509", "jwt":
            prepare(s, kind)
        check(not hsm.is_set(fault[0]), "the fault was not injected")
        same("keys", hsm.token.slots(), ALL_SLOTS)

    for epoch, function in enumerate(("C_Initialize", "C_GetSlotList", "C_OpenSession", "C_Login", "C_Sign"), 3):
        hsm.set(function, "fail %d" % DEVICE_ERROR)
        hsm.set("epoch", epoch)
        fails(s, "keymanager(pkcs11)", "returned CKR_DEVICE_REMOVED", function + " returned CKR_DEVICE_ERROR")
        hsm.clear(function)
        recovers(s)

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        results = [pool.submit(mint, s) for _ in range(100)]
        results[20].result()
        hsm.set("epoch", 10)
        same("requests during a restart of the token", {result.result() for result in results}, {(0, "")})
    same("authorities", authorities(s), first)
    same("exit status", s.stop(), 0)
    same("threads that called the module", {thread for _, thread in hsm.calls()}, {"pkcs11"})


@test("pkcs11-pin-change", needs="softhsm")
def pin_change(w):
    """After a change of the PIN, the server tries the old PIN once, and reads the new one without a restart."""
    s, hsm = wrapped_server(w, NO_TIMEOUT)
    s.start()
    hsm.token.change_pin("second")
    signs(s)
    hsm.set("epoch", 1)
    fails(s, "rejected the PIN")
    until("the server tries to reconnect", lambda: "has already rejected the PIN" in mint(s)[1], 10)
    for _ in range(20):
        fails(s, "has already rejected the PIN")
    same("logins", hsm.count("C_Login"), 2)
    w.write("pin", "second")
    recovers(s)
    same("logins", hsm.count("C_Login"), 3)


@test("pkcs11-hung", needs="softhsm")
def hung(w):
    """Calls that never return hang no request, health check, start or shutdown, and signing resumes."""
    port = free_port()
    s, hsm = wrapped_server(w, "pkcs11.sign_ms=1000", HEALTH % port, sessions=2)
    s.start()
    hsm.set("C_Sign", "hang 1")
    for _ in range(3):  # more than the sessions
        code, message = mint(s)
        check(code != 0 and "did not respond in time" in message, (code, message))
    s.cli("entry", "count")
    until("the server is not ready", lambda: page(port, "/ready")[0] != 200, 20)
    hsm.clear("C_Sign")
    until("the server is ready without a request", lambda: page(port, "/ready")[0] == 200, 30)
    hsm.set("C_SignInit", "once 0xb3")
    recovers(s)
    same("C_Finalize during a hung call", hsm.count("C_Finalize"), 0)
    same("exit status", s.stop(), 0)
    has("the log", s.log(), RECONNECTED, "leaving its sessions open", "Server stopped gracefully")

    before = hsm.count("C_GenerateKeyPair")
    hsm.set("C_GenerateKeyPair", "hang 1")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        pool.submit(s.start().cli, "localauthority", "x509", "prepare", code=None)
        until("the rotation hangs", lambda: hsm.count("C_GenerateKeyPair") > before, 20)
        recovers(s)
        same("exit status during a rotation", s.stop(), 0)

    hsm.set("C_Finalize", "hang 1")
    same("exit status", s.start().stop(), 0)
    hsm.set("C_Initialize", "hang 1")
    s.env["TREFOIL_SET"] = "pkcs11.connect_ms=200"
    has("the log", refusal(s), "the token did not respond in time")


@test("pkcs11-hung-limit", needs="softhsm")
def hung_limit(w):
    """Hung calls tie up a limited number of threads, and signing resumes when the calls return."""
    s, hsm = wrapped_server(w, "pkcs11.sign_ms=500", sessions=32)
    s.start()
    before = hsm.count("C_Sign")
    hsm.set("C_Sign", "hang 1")
    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        def flood():
            check(all(code != 0 for code, _ in pool.map(mint, [s] * 32)), "the server signs")
        until("the limit is reached", lambda: flood() or "Too many calls to the PKCS #11 module" in s.log(), 30)
        for _ in range(3):
            flood()
    check(hsm.count("C_Sign") - before <= 64 + 32, "too many calls are hung")
    hsm.set("release-1")
    recovers(s)
    same("exit status", s.stop(), 0)


@test("pkcs11-sessions", needs="softhsm")
def sessions(w):
    """Signatures run in parallel, one caller cannot take every session, and the token's own limit is respected."""
    s, hsm = wrapped_server(w, NO_TIMEOUT, sessions=4)
    s.start()
    before = hsm.count("C_Sign")
    hsm.set("C_Sign", "hang 1")
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        try:
            results = [pool.submit(mint, s) for _ in range(8)]
            until("all requests wait", lambda: s.cli("debug", "tasks").count("MintJWTSVID") == 8, 20)
            until("signatures run in parallel", lambda: hsm.count("C_Sign") >= before + 3, 20)
            hsm.clear("C_Sign")
            w.attest(s, "agent")
            check(sum(result.done() for result in results) <= 5, "the hung requests have finished")
        finally:
            hsm.set("release-1")
        same("results", {result.result() for result in results}, {(0, "")})

        hsm.set("sessions", 1)
        hsm.set("epoch", 1)
        signs(s)
        hsm.set("C_Sign", "hang 2")
        try:
            results = [pool.submit(mint, s) for _ in range(8)]
            until("the token refuses a session", lambda: hsm.count("refused"), 20)
        finally:
            hsm.set("release-2")
        same("results with one session", {result.result() for result in results}, {(0, "")})
    same("reconnections", s.log().count(RECONNECTED), 1)


class WrappedCluster(Cluster):
    def __init__(self, w):
        self.token, self.wrappers = Token(w), []
        super().__init__(w, env={"TREFOIL_SET": "pkcs11.reconnect_ms=20,pkcs11.sign_ms=4000"})

    def prepared(self, node):
        self.wrappers.append(Wrapper(self.token, node))
        return node


@test("pkcs11-failover", needs="softhsm", limit=300)
def failover(w):
    """Three nodes share a token. Other members sign for a node whose module fails or hangs."""
    c = WrappedCluster(w)
    for node in c.nodes:
        await_authorities(node)
    same("labels", len({key["label"] for key in c.token.objects()}), 6)
    node, hsm = c.nodes[0], c.wrappers[0]
    for fault in "fail %d" % DEVICE_ERROR, "hang 1":
        since = node.mark()
        hsm.set("C_Sign", fault)
        signs(node)
        node.wait_log(STALLED, 20, since)
        hsm.clear("C_Sign")
        until("both kinds recover", lambda: node.log(since).count(RECOVERED) == node.log(since).count(STALLED), 40)
    has("the log", node.log(), "The PKCS #11 token failed to sign", "CKR_DEVICE_ERROR")
    rotate(node)
    signs(node)
    same("exit status", node.stop(), 0)


@test("pkcs11-unreachable-at-start", needs="softhsm", limit=300)
def unreachable_at_start(w):
    """A member starts and votes while its HSM is unreachable, and then uses the keys that it had."""
    c = WrappedCluster(w)
    for node in c.nodes:
        await_authorities(node)
    node, hsm = c.nodes[0], c.wrappers[0]
    before = authorities(node)
    for function in "C_Initialize", "C_FindObjectsInit":
        node.stop()
        since = node.mark()
        hsm.set(function, "fail %d" % DEVICE_ERROR)
        signs(node.start())
        node.wait_log("Cannot load this node's CA keys", 30, since)
        has("the log", node.log(since), "CKR_DEVICE_ERROR")
        hsm.clear(function)
        node.wait_log("Loaded this node's CA keys", 30, since)
        same("the authorities", authorities(node), before)
