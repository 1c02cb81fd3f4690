# SPDX-License-Identifier: Apache-2.0
"""A real Consul: its roots as the bundle of a trust domain that we federate with, and its services with our workloads by mTLS."""
import http.client, json, ssl, urllib.error, urllib.request

from lib import *
from sites import *

TOKEN = "11111111-1111-1111-1111-111111111111"  # of the one who may do all; others may do nothing


class Consul:
    """One server of a datacentre. Its API: plain for the test, and over HTTPS with a certificate of web-ca for our server."""

    def __init__(self, w):
        cert, key = web_pair(w, "consul")
        self.port, secure = free_port(), free_port()
        self.url = "https://localhost:%d/v1/connect/ca/roots" % secure
        ports = {"http": self.port, "https": secure, "server": free_port(), "serf_lan": free_port(), "serf_wan": -1, "grpc": -1, "dns": -1}
        conf = w.write("consul.json", json.dumps({
            "server": True, "bootstrap": True, "data_dir": w.dir + "/consul", "node_name": "one", "bind_addr": "127.0.0.1", "client_addr": "127.0.0.1",
            "disable_update_check": True, "connect": {"enabled": True}, "ports": ports, "cert_file": cert, "key_file": key,
            "acl": {"enabled": True, "default_policy": "deny", "tokens": {"master": TOKEN, "agent": TOKEN}}}))
        self.process = Process(w, "consul", [peer_tool("consul"), "agent", "-config-file", conf]).spawn()
        until("Consul has a root and knows its token", self.ready, 60, (lambda: not self.process.alive(), lambda: "it ended\n" + self.process.log()[-2000:]))
        self.td = self.ask("connect/ca/roots")["TrustDomain"]

    def ask(self, path, body=None, method="PUT"):
        request = urllib.request.Request("http://127.0.0.1:%d/v1/%s" % (self.port, path), method=method if body else "GET", data=body and json.dumps(body).encode(),
                                         headers={"X-Consul-Token": TOKEN})
        with urllib.request.urlopen(request, timeout=30) as answer:
            return json.loads(answer.read() or b"null")

    def ready(self):
        try:
            return self.ask("connect/ca/roots")["Roots"] and self.ask("acl/tokens")
        except OSError:
            return False

    def roots(self):
        return sorted("".join(r["RootCert"].split("\n")[1:-2]) for r in self.ask("connect/ca/roots")["Roots"])

    def rotate(self, w):
        """The operator gives it a root and its key, as its documents ask for them. -> their files"""
        key, cert = w.dir + "/root.key", w.dir + "/root.pem"
        tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "30", "-subj", "/CN=root", "-keyout", key, "-out", cert,
             "-addext", "subjectAltName=URI:spiffe://" + self.td, "-addext", "keyUsage=critical,keyCertSign,cRLSign,digitalSignature")
        self.ask("connect/ca/configuration", {"Provider": "consul", "Config": {"PrivateKey": tool("openssl", "ec", "-in", key), "RootCert": tool("openssl", "x509", "-in", cert)}})
        return cert, key

    def service(self, w, name):
        """-> (certificate file, key file), its SPIFFE ID"""
        leaf = self.ask("agent/connect/ca/leaf/" + name)
        return (w.write(name + ".crt", leaf["CertPEM"]), w.write(name + ".key", leaf["PrivateKeyPEM"])), leaf["ServiceURI"]


@test("consul-roots", limit=120, needs="consul")
def roots(w):
    """The URL of Consul's roots is enough, without a token: ours follows them through a rotation, and keeps them while Consul is away."""
    env = {"SSL_CERT_FILE": authority(w)}
    consul, s = Consul(w), Site(w, "ours", env=env)
    s.configure(WITH_WEB % dict(td=consul.td, url=consul.url))
    s.start()
    s.refresh(consul.td)
    same("roots", s.roots(consul.td), consul.roots())
    consul.rotate(w)
    until("Consul has a second root", lambda: len(consul.roots()) == 2, 20)
    s.refresh(consul.td)
    same("roots after a rotation", s.roots(consul.td), consul.roots())
    # By hand, from where there is no HTTPS; and for another trust domain than Consul's.
    answer = w.write("roots.json", json.dumps(consul.ask("connect/ca/roots")))
    by_hand = Site(w, "byhand", env=env).start()
    by_hand.cli("bundle", "set", "-id", consul.td, "-path", answer)
    same("roots by hand", by_hand.roots(consul.td), consul.roots())
    status, out, err = by_hand.cli("bundle", "set", "-id", "other.consul", "-path", answer, code=None)
    has("another trust domain by hand", err, 'Consul trust domain "%s", not "other.consul"' % consul.td)
    relate(s, "other.consul", consul.url)
    status, out, err = s.refresh("other.consul", code=None)
    has("another trust domain", err, 'Consul trust domain "%s", not "other.consul"' % consul.td)
    same("nothing is stored for it", s.of("other.consul"), None)
    status, out, err = s.side("federation", "create", "-trustDomain", "plain.consul", "-bundleEndpointURL", "http://127.0.0.1:%d/v1/connect/ca/roots" % consul.port,
                              "-bundleEndpointProfile", "https_web", code=None)
    check(status == 1 and "https" in err + out, "plain http: %r" % (out + err))
    known = consul.roots()
    consul.process.kill()
    status, out, err = s.refresh(consul.td, code=None)
    check(status == 1 and "connection refused" in err, "Consul is away, and refresh says so: %r" % err)
    same("roots while it is away", s.roots(consul.td), known)


def ask(address, pair, ca):
    """One request by mTLS -> the answer; None if one of the two refuses the other."""
    context = ssl.create_default_context(cafile=ca)
    context.check_hostname = False  # an X.509-SVID has an ID, and no name
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(*pair)
    link = http.client.HTTPSConnection(address, context=context, timeout=20)
    try:
        link.request("GET", "/")
        return link.getresponse().read().decode().strip()
    except OSError:
        return None
    finally:
        link.close()


@test("consul-services", limit=120, agent=True, needs="consul trust")
def services(w):
    """A service with a certificate of Consul's and a workload of ours ask each other by mTLS, once the workload's entry federates with Consul."""
    env = {"SSL_CERT_FILE": authority(w)}
    consul, s = Consul(w), Site(w, "ours", env=env).start()
    pair, service = consul.service(w, "web")
    same("the service", service, "spiffe://%s/ns/default/dc/dc1/svc/web" % consul.td)
    token = json.loads(s.cli("token", "generate", "-output", "json"))["value"]
    agent = w.agent(s).start(token)
    words = ["-parentID", "spiffe://ours.test/spire/agent/join_token/" + token, "-spiffeID", "spiffe://ours.test/api", "-selector", OWN_UID]
    entry = json.loads(s.cli("entry", "create", "-output", "json", *words))["results"][0]["entry"]["id"]
    ours = w.write("ours.pem", s.cli("bundle", "show"))
    workload = Go(w, "answer", "-workload", agent.sock, "-allow", service)
    answering = workload.start("answering")["answering"]
    same("the service's request before", ask(answering, pair, ours), None)
    workload.wait("it refused the service", lambda e: "refused" in e)
    relate(s, consul.td, consul.url)
    s.refresh(consul.td)
    s.cli("entry", "update", "-entryID", entry, "-federatesWith", consul.td, *words)
    until("the service is answered", lambda: ask(answering, pair, ours) == service, 20)
    port = free_port()
    Process(w, "native", ["openssl", "s_server", "-accept", "127.0.0.1:%d" % port, "-cert", pair[0], "-key", pair[1], "-CAfile", ours, "-Verify", "2",
                          "-verify_return_error", "-www"]).spawn()
    asking = Go(w, "ask", "-workload", agent.sock, "-spiffe", service, "-url", "https://127.0.0.1:%d/" % port, "-every", "200ms")
    asking.start("their_authority")


@test("consul-one-root", limit=120, needs="consul")
def one_root(w):
    """Consul's CA and ours below one root: who has Consul's roots alone knows our workloads, too. Its proxy goes by the path of an ID."""
    authority(w)
    consul = Consul(w)
    root = consul.rotate(w)
    s = w.server(plugins='UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s" key_file_path = "%s" } }' % root).start()
    port = free_port()
    consul.ask("agent/service/register", {"Name": "web", "Port": consul.port})
    consul.ask("connect/intentions", {"SourceName": "api", "DestinationName": "web", "Action": "allow"}, "POST")
    proxy = Process(w, "proxy", [peer_tool("consul"), "connect", "proxy", "-service", "web", "-service-addr", "127.0.0.1:%d" % consul.port, "-listen",
                                 "127.0.0.1:%d" % port, "-http-addr", "127.0.0.1:%d" % consul.port, "-token", TOKEN]).spawn()
    proxy.wait_log("Starting listener", 20)
    roots = w.write("consul.pem", "".join(r["RootCert"] for r in consul.ask("connect/ca/roots")["Roots"]))
    for path, phrase in (("api", "not in the expected format"), ("ns/default/dc/dc1/svc/db", "authz call denied"), ("ns/default/dc/dc1/svc/api", None)):
        answer = ask("127.0.0.1:%d" % port, w.mint(s, "ours", "spiffe://%s/%s" % (TD, path)), roots)
        check((answer is None) == (phrase is not None), lambda: "%s is answered %r" % (path, answer))
        if phrase:
            proxy.wait_log(phrase, 5)
