# SPDX-License-Identifier: Apache-2.0
"""Logins: remote administration that needs no SVID, and outlasts the CAs."""
import base64
import hmac
import json
import os
import re
import socket
import ssl
import stat
import threading
import time
from datetime import datetime

import h2
import wire
from cluster import Cluster
from lib import TD, Fail, check, free_port, has, same, test, tool, until
from logins import Laptop, certificate, login_token

DAY = 86400
ENTRY = ["entry", "create", "-parentID", "spiffe://example.org/host", "-selector", "unix:uid:1", "-spiffeID"]

wire.MESSAGES.update({
    "LoginHelloRequest": [(1, "id", "string"), (2, "with_token", "bool"), (3, "nonce", "bytes"), (4, "proof", "bytes")],
    "LoginClaim": [(1, "id", "string"), (2, "key_hash", "bytes"), (3, "proof_key", "bytes"), (4, "client", "string")],
    "LoginRedeemRequest": [(1, "claim", "LoginClaim"), (2, "signature", "bytes")],
})
for call in ("LoginHello", "LoginRedeem"):
    wire.METHODS["Cluster." + call] = ("trefoil.cluster.v1.Cluster/" + call, call + "Request", "Empty")


def address(node):
    return "127.0.0.1:%d" % node.port


def states(cli, *flags):
    logins = json.loads(cli("login", "list", "-output", "json", *flags))["logins"]
    return [(login["name"], login["state"]) for login in logins]


def roots(node):
    return {root["asn1"] for root in node.call("Bundle.GetBundle")["x509_authorities"]}


def frozen_clock(w, unix_s):
    """The environment of a command whose wall clock stands still at this time."""
    return {"LD_PRELOAD": w.preload("faultclock"), "FAULTCLOCK": w.write("frozen", "0 %d -1000000" % unix_s)}


@test("login-single-server")
def single_server(w):
    """A token works once, and only its key gives rights. Each refusal names its cause."""
    s = w.server(server="audit_log_enabled = true").start()
    alice, thief = Laptop(w, "alice"), Laptop(w, "thief")
    token = login_token(s, "-name", "alice")
    same("an unused token", states(s.cli), [("alice", "unused")])
    has("a cut token", alice.error("login", token[:-9]), "the login token is", "copy the whole token")
    has("login", alice.cli("login", "-", stdin="Token: %s\n" % token), "Logged in to example.org as alice until")
    same("the files", os.listdir(alice.contexts), ["example.org.json"])
    same("the mode", stat.S_IMODE(os.stat(alice.contexts + "/example.org.json").st_mode), 0o600)
    context = alice.context()
    alice.cli("login", token)
    same("the context after a second run", alice.context(), context)
    has("a used token", thief.error("login", token), "was already used at", "login revoke " + context["login_id"])
    same("what a refused login leaves", os.listdir(thief.contexts), [])

    alice.cli(*ENTRY, "spiffe://example.org/web")
    has("the audit log", s.log(), "authorized_via=login", 'caller_id="login:alice/%s"' % context["login_id"])
    check(token not in s.log(), "the token is in the log")
    has("a token from afar", alice.error("login", "token", "-server", address(s)), "run the command on a server")
    has("a command for the socket", alice.error("logger", "get", "-context", TD), "works only on a node's socket")

    try:
        forged = s.link(certificate(w, "forged", context["login_id"])).call("Entry.CountEntries", [{}])
    except (OSError, EOFError, ValueError, Fail) as e:
        forged = e
    check(isinstance(forged, Exception), "another key with the login's ID got an answer: %s" % (forged,))
    link = s.link(alice.certificate())
    same("the login's key", link.call("Entry.CountEntries", [{}])[1], 0)
    same("a call for agents", wire.CODES[link.call("Entry.GetAuthorizedEntries", [{}])[1]], wire.CODES[7])

    s.kill()
    s.start()
    has("after a restart", alice.cli("entry", "count"), "1 registration entry")
    link = s.link(alice.certificate())
    same("before the revocation", link.call("Entry.CountEntries", [{}])[1], 0)
    has("an unknown name", s.cli("login", "revoke", "-socketPath", s.sock, "bob", code=None)[2], "no login has")
    s.cli("login", "revoke", "alice")
    _, code, text, _ = link.call("Entry.CountEntries", [{}])
    same("an open connection", (code, "was revoked at" in text), (16, True))
    has("a revoked login", alice.error("entry", "count"), "Error: the login 'alice' was revoked at", "login token")
    same("the lists", (states(s.cli), states(s.cli, "-all")), ([], [("alice", "revoked")]))
    alice.cli("logout")
    same("after logout", os.listdir(alice.contexts), [])


@test("login-id-is-no-secret")
def id_is_no_secret(w):
    """Lists and logs show the ID of a login. Without a key, the ID redeems no token and reveals nothing."""
    s = w.server().start()
    context = Laptop(w, "alice").login(s).context()
    unused = json.loads(s.cli("login", "token", "-name", "bob", "-output", "json"))
    link, nonce, unknown = s.link("tcp"), b"n" * 16, (5, "unknown login")

    def hello(login_id, key, side=b"client", with_token=False):
        proof = hmac.digest(key, b"login %s 1" % side + nonce, "sha256")
        return link.call("Cluster.LoginHello", [{"id": login_id, "with_token": with_token,
                                                 "nonce": base64.b64encode(nonce),
                                                 "proof": base64.b64encode(proof)}])[1:3]
    key, other = base64.b64decode(context["proof_key"]), b"k" * 32
    same("the login's proof key", hello(context["login_id"], key), (0, ""))
    same("an unknown ID", hello("0" * 12, key), unknown)
    same("another key", hello(context["login_id"], other), unknown)
    same("a server's proof", hello(context["login_id"], key, b"server"), unknown)
    same("another key for a token", hello(unused["id"], other, with_token=True), unknown)
    same("the missing key of an unused token", hello(unused["id"], b""), unknown)

    claim = {"id": unused["id"], "key_hash": base64.b64encode(other), "proof_key": base64.b64encode(other),
             "client": "eve@host"}
    for signature in (b"", bytes(64), b"s" * 64):
        request = {"claim": claim, "signature": base64.b64encode(signature)}
        same("a claim signed with %r" % signature, link.call("Cluster.LoginRedeem", [request])[1:3], unknown)
    same("the token", states(s.cli), [("alice", "active"), ("bob", "unused")])
    Laptop(w, "bob").cli("login", unused["token"])


@test("login-ends")
def ends(w):
    """Tokens and logins expire, and a full table drops the logins that have ended."""
    s = w.server(env={"TREFOIL_SET": "logins.max=3"}).start()
    laptop = Laptop(w)
    late = login_token(s, "-name", "late", "-ttl", "1s")
    laptop.login(s, "-lifetime", "1s")
    until("both have expired", lambda: states(s.cli) == [], 20)
    has("an expired token", Laptop(w, "late").error("login", late), "the login token 'late' expired at")
    has("an expired login", laptop.error("status"), "the login 'laptop' expired at")
    for name in "abc":
        login_token(s, "-name", name)
    has("a forgotten login", laptop.error("status"), "the login of context 'example.org' expired at")
    expiry = int(datetime.fromisoformat(laptop.context()["expires_at"]).timestamp())
    has("the second of the expiry", laptop.error("status", env=frozen_clock(w, expiry)), "expired at")
    has("the second before", laptop.error("status", env=frozen_clock(w, expiry - 1)), "does not know the login")
    laptop.cli("logout")
    same("after logout", os.listdir(laptop.contexts), [])
    has("a full table", s.cli("login", "token", code=None)[2], "too many valid logins")
    for flags, cause in [(["-lifetime", "367d"], "between 1 second and 366 days"), (["-lifetime", "soon"], "30d or 8h"),
                         (["-ttl", "169h"], "between 1 second and 7 days"), (["-name", "a/b"], "-name must have"),
                         (["-address", "https://host:1"], "expected HOST:PORT")]:
        has(" ".join(flags), s.cli("login", "token", *flags, code=None)[2], cause)


@test("login-wrong-clock")
def wrong_clock(w):
    """A wrong clock is named at once, and does not use up the token."""
    s = w.server().start()
    laptop, token = Laptop(w), login_token(s)
    tomorrow, yesterday = (int(time.time()) + days * DAY for days in (1, -1))
    has("login", laptop.error("login", token, "-timeout", "1h", env=frozen_clock(w, yesterday)), "correct the clock")
    laptop.cli("login", token)
    has("status", laptop.error("status", "-timeout", "1h", env=frozen_clock(w, tomorrow)), "correct the clock",
        time.strftime("this machine's time is %Y-%m-%dT%H:%M:%SZ", time.gmtime(tomorrow)))


@test("login-contexts", slow=True)
def contexts(w):
    """Two servers with one trust domain: each command goes to the chosen one."""
    production, staging = (w.server(name, home=name + "-home").start() for name in ("production", "staging"))
    production.cli(*ENTRY, "spiffe://example.org/web")
    laptop = Laptop(w).login(production)
    token = login_token(staging)
    has("a name that is taken", laptop.error("login", token), "pass -name NAME", "has not been used")
    laptop.edit_context(addresses=[address(staging)])  # as with one tunnel for both
    has("the same loopback address", laptop.error("login", token), "pass -name NAME")
    laptop.edit_context(addresses=[address(production)])
    laptop.cli("login", token, "-name", "staging")
    has("an unset variable", laptop.error("entry", "count", "-context", ""), "-context is empty")
    has("an SVID without a server", laptop.error("entry", "count", "-svid", w.dir), "require -server")
    has("an offline restore", laptop.error("snapshot", "restore", "x", "-config", staging.conf, "-context", TD),
        "restore offline on this machine")

    def count(*flags, **more):
        return int(laptop.cli("entry", "count", *flags, **more).split()[0])
    same("the newest context", count(), 0)
    same("-context", count("-context", TD), 1)
    same("the variable", count(env={"TREFOIL_CONTEXT": TD}), 1)
    same("-socketPath", count("-socketPath", production.sock), 1)
    same("the socket's variable", count(env={"TREFOIL_SOCKET": production.sock}), 1)
    has("another cluster's address", laptop.error("status", "-server", address(production)), "does not know the login")
    laptop.cli("context", "use", TD)
    same("context use", count(), 1)
    check(re.search(r"(?m)^\* +example.org .*\n +staging ", laptop.cli("context", "list")), "the current context")
    has("an unknown context", laptop.error("context", "use", "prod"), 'there is no context "prod"')

    laptop.login(production)
    same("a renewal", sorted(states(laptop.cli, "-all")), [("laptop", "active"), ("laptop", "revoked")])
    laptop.edit_context(addresses=[])
    has("a damaged file", laptop.error("status"), "example.org.json is damaged", '"addresses"')
    laptop.cli("logout", "-force")
    staging.kill()
    has("logout without a server", laptop.error("logout", "staging", "-timeout", "1s"), "add -force")
    staging.start()
    laptop.cli("logout", "staging")
    same("logout revokes", states(staging.cli), [])


def impostor(w, facts):
    """Answers every call with a LoginHello that has no valid proof -> its port, and the requests that it got."""
    cert, key = certificate(w, "impostor", "0" * 12)
    tool("openssl", "req", "-x509", "-new", "-key", key, "-subj", "/O=test", "-out", cert,
         "-addext", "subjectAltName=URI:spiffe://example.org/spire/server", "-addext", "basicConstraints=CA:FALSE")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(cert, key)
    tls.set_alpn_protocols(["h2"])
    listener, connections = socket.create_server(("127.0.0.1", 0)), []
    hello = b"\x0a" + bytes([len(facts)]) + facts + b"\x12\x20" + bytes(32)
    headers = b"\x88\x0f\x10\x10application/grpc"

    def serve():
        while True:
            with tls.wrap_socket(listener.accept()[0], server_side=True) as link:
                connections.append(link)
                link.sendall(h2.frame(4))
                got = b""
                while (more := link.recv(4096)) and (got := got + more) and b"0123456789ab" not in got:
                    pass
                link.sendall(h2.frame(1, 4, 1, headers) + h2.frame(0, 0, 1, len(hello).to_bytes(5, "big") + hello)
                             + h2.frame(1, 5, 1, b"\x00\x0bgrpc-status\x010"))
                while link.recv(4096):
                    pass
    threading.Thread(target=serve, daemon=True).start()
    return listener.getsockname()[1], connections


@test("login-impostor")
def login_impostor(w):
    """A server without the proof key gets no second connection, whatever bundle it offers."""
    laptop = Laptop(w).login(w.server().start())
    port, connections = impostor(w, b"\x0a\x04root")
    laptop.edit_context(addresses=["127.0.0.1:%d" % port], login_id="0123456789ab")
    has("the refusal", laptop.error("entry", "count"), "cannot prove that it belongs to this login's cluster")
    same("connections", len(connections), 1)


@test("login-after-a-week", limit=180)
def after_a_week(w):
    """Nobody uses the login for a week, so no CA of its first day is left. After 30 days it has expired."""
    clock = w.write("clock", "%-15d" % 0)
    env = {"LD_PRELOAD": w.preload("faultclock"), "FAULTCLOCK": clock}
    s = w.server(env=env).start()
    laptop = Laptop(w, env=env).login(s)
    first = roots(s)

    def skip_to(days):
        s.stop()
        w.write("clock", "%-15d" % (days * DAY))
        s.start()
    skip_to(7)
    until("the server has a new CA", lambda: roots(s) - first, 30)
    laptop.cli(*ENTRY, "spiffe://example.org/web")
    skip_to(31)
    until("the login has expired", lambda: "expired at" in laptop.cli("entry", "count", code=None)[2], 30)


@test("login-cluster", limit=180, slow=True)
def cluster(w):
    """A login follows the members, works without a quorum, and is revoked on all nodes at once."""
    c = Cluster(w, 1)
    first = c.nodes[0]
    alice = Laptop(w, "alice").login(first)
    token = login_token(first, "-name", "bob")
    c.join()
    c.join()
    first.cli("cluster", "wait", "-members", "3")
    alice.cli("status")
    same("the addresses", sorted(alice.context()["addresses"]), sorted(map(address, c.nodes)))

    bob = Laptop(w, "bob")
    has("a dead address", bob.error("login", token, "-server", "127.0.0.1:%d" % free_port(), "-timeout", "1s"),
        "Run the same command again")
    unfinished = bob.context(os.listdir(bob.contexts)[0][:-len(".json")])
    bob.cli("login", token, "-server", address(c.nodes[2]))
    same("the key of the first attempt", bob.context()["key"], unfinished["key"])
    alice.cli("cluster", "token")
    alice.cli("login", "revoke", "bob")
    for node in c.nodes:
        has("bob at " + node.name, bob.error("status", "-server", address(node)), "revoked at", "by login:alice/")

    alice.edit_context(addresses=[address(node) for node in c.nodes])
    first.freeze()
    alice.cli(*ENTRY, "spiffe://example.org/web")
    check(alice.context()["addresses"][0] != address(first), "the next command would try the frozen node first")
    first.kill()
    alice.edit_context(addresses=[address(node) for node in c.nodes])
    has("with a dead node", alice.cli("entry", "count"), "1 registration entry")
    login_token(c.nodes[1], "-name", "carol")
    status, _, warning = alice.cli("login", "revoke", "carol", code=None)
    check(status == 0 and first.name in warning, "a revocation must name the member that lacks it: " + warning)
    c.nodes[1].kill()
    until("the status shows it", lambda: "no quorum" in alice.cli("status", "-timeout", "5s", code=None)[1], 60)


@test("admin-svid-refusals")
def admin_svid_refusals(w):
    """The ways in which an admin SVID stops working are named at once."""
    admin = "spiffe://example.org/admin"
    node = Cluster(w, 1, server='admin_ids = ["%s"]' % admin).nodes[0]
    laptop = Laptop(w)

    def mint(name, spiffe_id=admin, server=node):
        os.mkdir(w.dir + "/" + name)
        server.cli("x509", "mint", "-spiffeID", spiffe_id, "-write", w.dir + "/" + name)
        return ["-server", address(node), "-timeout", "1h", "-svid", w.dir + "/" + name]
    good, nobody = mint("good"), mint("nobody", "spiffe://example.org/web")
    foreign = mint("foreign", server=w.server("other", home="other-home").start())
    has("one list", laptop.error("cluster", "token", *good), admin + " is not in cluster { admin_ids } on n1")
    has("no list", laptop.error("entry", "count", *nobody), "spiffe://example.org/web is not an administrator on")
    has("an old bundle", laptop.error("status", *foreign), "bundle.pem lacks the CA that the server at")
    has("an untrusted SVID", laptop.error("status", *foreign, "-bundle", w.dir + "/good/bundle.pem"), "rejects")
    has("a URL", laptop.error("status", "-server", "https://" + address(node)), "expected HOST:PORT, got the URL")
    check(laptop.error("status", "-server", address(node)).startswith("Error: -server requires"), "a usage error")
    has("the peer port", laptop.error("status", *good, "-server", "127.0.0.1:%d" % node.peer_port), "the peer port")
    not_after = tool("openssl", "x509", "-noout", "-enddate", "-in", w.dir + "/good/svid.pem").strip().split("=")[1]
    at_expiry = frozen_clock(w, ssl.cert_time_to_seconds(not_after))
    has("an expired SVID", laptop.error("status", *good, env=at_expiry), "good/svid.pem expired at")
