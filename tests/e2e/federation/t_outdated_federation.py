# SPDX-License-Identifier: Apache-2.0
"""A partner's late answer does not undo what has happened since the fetch began."""
import http.server
import json
import ssl
import threading

from cluster import Cluster, one_cluster
from fleet import Cuts, in_background
from lib import SERVER, Process, check, free_port, has, same, test, until
from partners import states
from sites import Site, relate

TD = "partner.test"
ENDPOINT_ID = "spiffe://%s/endpoint" % TD


class SlowPartner:
    """A bundle endpoint. Each document has the partner's first CA, which authenticates the endpoint, and one more."""

    def __init__(self, w):
        self.world, self.site = w, Site(w, "partner").start()
        self.first = self.site.own()["keys"]
        self.more = {}
        self.document, self.holds, self.is_holding, self.released = None, False, False, threading.Event()
        partner = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                document = partner.document
                if partner.holds and not partner.is_holding:
                    partner.is_holding = True
                    partner.released.wait(60)
                body = json.dumps(document).encode()
                self.send_response(500 if document is None else 200)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        csr, key = w.csr("endpoint", ENDPOINT_ID)
        chain = self.site.call("SVID.MintX509SVID", {"csr": csr, "ttl": 3600})["svid"]["cert_chain"]
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(w.save_chain("endpoint", chain), key)
        server = http.server.ThreadingHTTPServer(("127.0.0.1", free_port()), Handler)
        server.handle_error = lambda *_: None  # a client closes the connection of a fetch that it has dropped
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        in_background(server.serve_forever)
        self.url = "https://127.0.0.1:%d/" % server.server_port

    def bundle(self, name):
        if name not in self.more:
            self.site.new_root()
            self.more[name] = next(key for key in self.site.own()["keys"] if key["use"] == "x509-svid" and
                                   key not in self.first and key not in self.more.values())
        return {"keys": self.first + [self.more[name]], "spiffe_refresh_hint": 3600}

    def serve(self, name):
        """None: the endpoint answers with errors, so no later fetch can hide a late write."""
        self.document = name and self.bundle(name)

    def hold_next(self, name):
        self.serve(name)
        self.released, self.is_holding, self.holds = threading.Event(), False, True

    def await_held(self):
        until("the fetch is held", lambda: self.is_holding, 30)
        self.serve(None)

    def store(self, server, name):
        path = self.world.write("bundle.json", json.dumps(self.bundle(name)))
        server.cli("bundle", "set", "-id", TD, "-format", "spiffe", "-path", path)

    def stored(self, server):
        """The name of the stored bundle; None if there is none."""
        status, out, _ = server.cli("bundle", "list", "-id", TD, "-output", "json", code=None)
        roots = [root["asn1"] for root in json.loads(out)["x509_authorities"]] if status == 0 else []
        return next((name for name, key in self.more.items() if key["x5c"][0] in roots), None)

    def federate(self, server, name):
        self.serve(name)
        self.store(server, name)
        server.side = server.cli
        relate(server, TD, self.url, ENDPOINT_ID)
        server.cli("federation", "refresh", "-id", TD)

    def held_refresh(self, server, name):
        self.hold_next(name)
        words = "federation", "refresh", "-id", TD, "-socketPath", server.sock
        command = Process(self.world, "refresh", [SERVER, *words]).spawn()
        self.await_held()
        return command


@test("outdated-refresh-replace")
def replace(w):
    """`federation add -replace` after an impersonation is not undone by a fetch that began before it."""
    partner, s = SlowPartner(w), w.server().start()
    partner.federate(s, "first")
    held = partner.held_refresh(s, "impersonator")
    file = w.write("new.json", json.dumps({"federationRelationships": [{
        "trustDomain": TD, "bundleEndpointURL": partner.url, "bundleEndpointProfile": "https_spiffe",
        "endpointSPIFFEID": ENDPOINT_ID, "trustDomainBundleFormat": "spiffe",
        "trustDomainBundle": partner.bundle("replacement")}]}))
    add = Process(w, "add", [SERVER, "federation", "add", TD, file, "-replace", "-yes", "-socketPath", s.sock]).spawn()
    until("the replacement is stored", lambda: partner.stored(s) == "replacement", 30)
    partner.released.set()
    same("the exit status of the replacement", add.exit_code(60), 2)
    same("the stored bundle", partner.stored(s), "replacement")
    has("the result", add.log(), "unexpected status 500")
    same("the exit status of the held refresh", held.exit_code(60), 1)


@test("outdated-refresh-changed-url")
def changed_url(w):
    """A changed relationship is fetched at once, and is `unknown` until then."""
    partner, s = SlowPartner(w), w.server().start()
    partner.federate(s, "first")
    partner.hold_next("second")
    relate(s, TD, partner.url + "moved", ENDPOINT_ID)
    same("the state before the first answer", states(s)[TD], "unknown")
    partner.await_held()
    partner.released.set()
    until("the new URL works", lambda: states(s)[TD] == "ok", 30)
    same("the stored bundle", partner.stored(s), "second")
    relate(s, TD, "https://127.0.0.1:%d/" % free_port(), ENDPOINT_ID)
    check(states(s)[TD] in ("unknown", "failing"), "a URL that was never fetched is ok")
    until("the URL without a listener fails", lambda: states(s)[TD] == "failing", 30)


@test("outdated-refresh-former-leader", slow=True)
def former_leader(w):
    """The new leader stores a revocation while the former leader's scheduled fetch is held."""
    partner, c = SlowPartner(w), Cluster(w, steady=True, env={"TREFOIL_SET": "federation.poll_ms=500"})
    one_cluster(c.nodes)
    old, new = c.leader_and_follower()
    partner.federate(old, "first")
    partner.bundle("current")
    partner.hold_next("revoked")
    partner.await_held()
    old.cli("cluster", "transfer", new.name)
    partner.serve("current")
    until("the new leader has stored the revocation", lambda: partner.stored(new) == "current", 30)
    partner.serve(None)
    partner.released.set()
    old.cli("federation", "refresh", "-id", TD, code=1)  # it waits for the held fetch
    same("the stored bundle", partner.stored(new), "current")


def behind_a_cut(w, c, cuts):
    """A follower cannot see the operator's change, so only the check of the proposal can refuse its write."""
    partner = SlowPartner(w)
    leader = c.leader()
    follower = next(node for node in c.nodes if node is not leader and node.argv[0] == SERVER)

    def delete():
        leader.cli("federation", "delete", "-id", TD)
        leader.cli("bundle", "delete", "-id", TD)

    def move():
        relate(leader, TD, partner.url + "moved", ENDPOINT_ID)

    for change, want in (lambda: partner.store(leader, "second"), "second"), (move, "first"), (delete, None):
        partner.federate(leader, "first")
        c.settle()
        held = partner.held_refresh(follower, "late")
        cuts.off(follower)
        change()
        partner.released.set()
        cuts.heal()
        same("the exit status of the held refresh", held.exit_code(60), 1)
        c.settle()
        same("the stored bundle", partner.stored(leader), want)
    return partner


@test("outdated-refresh-behind-a-cut", slow=True, limit=240)
def cut(w):
    cuts = Cuts()
    c = Cluster(w, steady=True, gate=cuts.gate)
    one_cluster(c.nodes)
    behind_a_cut(w, c, cuts)
