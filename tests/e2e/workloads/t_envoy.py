# SPDX-License-Identifier: Apache-2.0
"""Real Envoys with stock agents on both sides of a federation: mutual TLS between two trust domains, by SDS alone."""
import json

from lib import *
from sites import *
from envoy import EXTENSIONS, Envoy, at, status, tcp, tls


def towards(port, transport):
    """The cluster at that port; each request is a connection of its own, and so a handshake."""
    return {"name": "there", "connect_timeout": "5s", "load_assignment": {"cluster_name": "there", "endpoints": at(**tcp(port))},
            "transport_socket": transport, "typed_extension_protocol_options": {EXTENSIONS[len("type.googleapis.com/"):] + "upstreams.http.v3.HttpProtocolOptions": {
                "@type": EXTENSIONS + "upstreams.http.v3.HttpProtocolOptions", "explicit_http_config": {"http_protocol_options": {}},
                "common_http_protocol_options": {"max_requests_per_connection": 1}}}}


class Service:
    """A server of a trust domain, its agent, and the entry of the workload, which gets the other's bundle."""

    def __init__(self, w, site, other, agent=None):
        self.site, self.other, self.id = site, other, "spiffe://%s/service" % site.td
        token = json.loads(site.side("token", "generate", "-output", "json"))["value"]
        self.agent = w.agent(site, site.name + "-agent", binary=agent).start(token)
        self.parent = "spiffe://%s/spire/agent/join_token/%s" % (site.td, token)
        self.entry = None
        self.federate(True)
        self.view = Go(w, "bundles", "-workload", self.agent.sock)
        self.view.start("at_ns", "error")
        self.knows_all()

    def federate(self, on):
        words = ["-parentID", self.parent, "-spiffeID", self.id, "-selector", OWN_UID, "-x509SVIDTTL", "8", "-output", "json"]
        if on:
            words += ["-federatesWith", "spiffe://" + self.other.td]
        if self.entry is None:
            self.entry = json.loads(self.site.side("entry", "create", *words))["results"][0]["entry"]["id"]
        else:
            self.site.side("entry", "update", "-entryID", self.entry, *words)

    def knows_all(self):
        """Until the workload has the roots of both trust domains as they are now."""
        want = {s.td: prints(s.own_roots()) for s in (self.site, self.other)}
        until("the workload of %s has %s" % (self.site.td, want), lambda: self.view.last().get("domains") == want, 40)

    def agent_serial(self):
        return json.loads(self.site.side("agent", "list", "-output", "json"))["agents"][0]["x509svid_serial_number"]

    def shows(self, envoy, authority):
        """Envoy shows an SVID of that authority."""
        svid = self.view.last().get("svids", {}).get(self.id, {})
        return svid.get("authority") == authority and svid["serial"] in envoy.serials()


def rotate(site, own, other, envoy):
    """The authority of a trust domain is replaced: prepared, known to the workloads of both, activated, in use; then the old one is tainted and
    revoked. (Tainted before it is out of use: an agent drops the SVID, and with it the other's bundle, a moment before it has the next.)"""
    def step(verb, *args):
        done = site.authority(verb, *args)
        other.site.refresh(site.td)
        for s in (own, other):
            s.knows_all()
        return done
    old = site.authority("show")
    new = step("prepare")
    step("activate", "-authorityID", new)
    until("Envoy shows an SVID of the new authority", lambda: own.shows(envoy, new), 40)
    before = own.agent_serial()
    step("taint", "-authorityID", old)
    until("the agent has left the tainted authority, too", lambda: own.agent_serial() != before, 40)
    step("revoke", "-authorityID", old)


@test("envoy-federation", limit=240, agent=True, soak=True)
def envoy_federation(w):
    """Rotations of both authorities under load, a stock agent on one side and ours on the other: no request fails. A side whose entry no longer federates refuses the other."""
    peer_tool("envoy")
    a, b = Site(w, "a").start(), Site(w, "b").start()
    introduce(a, b)
    follow(a, b, "https_spiffe", "https_spiffe")
    one, two = Service(w, a, b), Service(w, b, a, OUR_AGENT)
    there = Envoy(w, "there", two.agent, {"direct_response": {"status": 200, "body": {"inline_string": "here I am\n"}}},
                  tls("DownstreamTlsContext", two.id, one.id, require_client_certificate=True)).start()
    here = Envoy(w, "here", one.agent, {"route": {"cluster": "there"}}, None, [towards(there.port, tls("UpstreamTlsContext", one.id, two.id))]).start()
    url = "http://127.0.0.1:%d/" % here.port
    until("the two talk", lambda: status(url)[0] == 200, 20)
    load = Go(w, "ask", "-url", url, "-every", "10ms")
    load.start("asking")
    rotate(a, one, two, here)
    rotate(b, two, one, there)
    before = [len(s.view.events()) for s in (one, two)]
    until("SVIDs are renewed in time", lambda: all(len(s.view.events()) >= n + 3 for s, n in zip((one, two), before)), 60)
    check(load.alive(), "the load goes on")
    count = load.end()
    check(count["failed"] == 0 and count["asked"] > 200, "requests: %s, %s" % (count, [e for e in load.events() if "failed" in e][:3]))
    w.note = "%d requests, the slowest took %d ms" % (count["asked"], count["slowest_ms"])
    for side, envoy in ((one, here), (two, there)):
        before = envoy.refusals()
        side.federate(False)
        until("the other is refused", lambda: status(url)[0] == 503, 60)
        for _ in range(20):
            same("status", status(url)[0], 503)
        check(envoy.refusals() >= before + 20, "it is the certificate that is refused, by %s" % envoy.name)
        side.federate(True)
        until("the two talk again", lambda: status(url)[0] == 200, 60)


@test("envoy-sample", limit=60, needs="envoy")
def sample(w):
    """deploy/envoy.yaml is a configuration that Envoy takes."""
    status, out, err = run([peer_tool("envoy"), "--mode", "validate", "-l", "error", "-c", ROOT + "/deploy/envoy.yaml"])
    check(status == 0, out + err)
