# SPDX-License-Identifier: Apache-2.0
"""Real Envoys with stock agents on both sides of a federation: mutual TLS between two trust domains, by SDS alone."""
import json, socket, urllib.error, urllib.request

from lib import *
from sites import *

SDS = {"resource_api_version": "V3", "api_config_source": {
    "api_type": "GRPC", "transport_api_version": "V3", "grpc_services": [{"envoy_grpc": {"cluster_name": "spire_agent"}}]}}
EXTENSIONS = "type.googleapis.com/envoy.extensions."


def tls(context, own, peer, **more):
    """own: the SPIFFE ID to show; peer: the one to ask for, by the bundles of all trust domains that the agent knows."""
    return {"name": "tls", "typed_config": dict({
        "@type": EXTENSIONS + "transport_sockets.tls.v3." + context,
        "common_tls_context": {
            "tls_certificate_sds_secret_configs": [{"name": own, "sds_config": SDS}],
            "combined_validation_context": {
                "default_validation_context": {"match_typed_subject_alt_names": [{"san_type": "URI", "matcher": {"exact": peer}}]},
                "validation_context_sds_secret_config": {"name": "ALL", "sds_config": SDS}}}}, **more)}


def at(**where):
    return [{"lb_endpoints": [{"endpoint": {"address": where}}]}]


def tcp(port):
    return {"socket_address": {"address": "127.0.0.1", "port_value": port}}


class Envoy(Process):
    """Answers HTTP requests on a port, or hands them on; either side of it with TLS or without."""

    def __init__(self, w, name, agent, route, downstream=None, clusters=()):
        self.port = free_port()
        chain = {"filters": [{"name": "http", "typed_config": {
            "@type": EXTENSIONS + "filters.network.http_connection_manager.v3.HttpConnectionManager", "stat_prefix": name,
            "http_filters": [{"name": "router", "typed_config": {"@type": EXTENSIONS + "filters.http.router.v3.Router"}}],
            "route_config": {"virtual_hosts": [{"name": name, "domains": ["*"], "routes": [dict({"match": {"prefix": "/"}}, **route)]}]}}}]}
        if downstream:
            chain["transport_socket"] = downstream
        to_agent = {"name": "spire_agent", "connect_timeout": "1s", "http2_protocol_options": {},
                    "load_assignment": {"cluster_name": "spire_agent", "endpoints": at(pipe={"path": agent.sock})}}
        self.admin = free_port()
        conf = {"admin": {"address": tcp(self.admin)}, "node": {"id": name, "cluster": "e2e"}, "static_resources": {
            "listeners": [{"name": name, "address": tcp(self.port), "filter_chains": [chain]}], "clusters": [to_agent] + list(clusters)}}
        path = w.write(name + "-envoy.json", json.dumps(conf, indent=1))
        super().__init__(w, name + "-envoy", [peer_tool("envoy"), "-c", path, "--disable-hot-restart", "--concurrency", "1", "-l", "warning"])

    def start(self):
        self.spawn()
        until("%s listens" % self.name, self.listens, 40, (lambda: not self.alive(), lambda: "it ended\n" + self.log()[-3000:]))
        return self

    def listens(self):
        try:
            socket.create_connection(("127.0.0.1", self.port), 1).close()
            return True
        except OSError:
            return False

    def serials(self):
        """Of the certificates that it shows."""
        chains = json.loads(status("http://127.0.0.1:%d/certs" % self.admin)[1])["certificates"]
        return [c["serial_number"].lstrip("0") for chain in chains for c in chain.get("cert_chain", [])]

    def refusals(self):
        """Certificates of others that it did not accept."""
        lines = status("http://127.0.0.1:%d/stats?filter=ssl.fail_verify" % self.admin)[1].splitlines()
        return sum(int(line.rsplit(": ", 1)[1]) for line in lines)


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


def status(url):
    try:
        with urllib.request.urlopen(url, timeout=10) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as e:
        return e.code, e.read().decode()


@test("envoy-sample", limit=60, needs="envoy")
def sample(w):
    """deploy/envoy.yaml is a configuration that Envoy takes."""
    status, out, err = run([peer_tool("envoy"), "--mode", "validate", "-l", "error", "-c", ROOT + "/deploy/envoy.yaml"])
    check(status == 0, out + err)
