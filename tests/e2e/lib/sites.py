# SPDX-License-Identifier: Apache-2.0
"""Servers with a bundle endpoint, what makes them know each other, and programs on go-spiffe that talk with them."""
import base64, collections, hashlib, json, os, random

import lib
from cluster import Cluster
from fleet import Balancer
from lib import SERVER, check, free_port, peer_tool, same, tool, until

SITE = """server {
  bind_address = "127.0.0.1"
  bind_port = "%(port)d"
  socket_path = "%(dir)s/%(name)s.sock"
  trust_domain = "%(td)s"
  data_dir = "%(dir)s/%(name)s"
  log_level = "DEBUG"
  federation {
%(federation)s
  }
}
plugins {
  DataStore "sql" { plugin_data { database_type = "sqlite3" connection_string = "%(dir)s/%(name)s/datastore.sqlite3" } }
  KeyManager "disk" { plugin_data { keys_path = "%(dir)s/%(name)s/keys.json" } }
  NodeAttestor "join_token" { plugin_data {} }
}
"""
ENDPOINT = """bundle_endpoint { address = "127.0.0.1" port = %d refresh_hint = "1m" profile "https_spiffe" {} }"""
WEB = """bundle_endpoint { address = "127.0.0.1" port = %d refresh_hint = "1m"
  profile "https_web" { serving_cert_file { cert_file_path = "%s" key_file_path = "%s" file_sync_interval = "1s" } } }"""
WITH_SPIFFE = """federates_with "%(td)s" { bundle_endpoint_url = "%(url)s"
  bundle_endpoint_profile "https_spiffe" { endpoint_spiffe_id = "spiffe://%(td)s/spire/server" } }"""
WITH_WEB = """federates_with "%(td)s" { bundle_endpoint_url = "%(url)s" bundle_endpoint_profile "https_web" {} }"""

Address = collections.namedtuple("Address", "host port")


class Side:
    """A trust domain with a bundle endpoint at self.url. self.side(words of a command) has one of its servers carry it out."""

    def own(self):
        return json.loads(self.side("bundle", "show", "-format", "spiffe"))

    def save(self):
        """Its bundle in a file."""
        return self.world.write(self.td + ".json", json.dumps(self.own()))

    def own_roots(self):
        return sorted(a["asn1"] for a in json.loads(self.side("bundle", "show", "-output", "json"))["x509_authorities"])

    def authority(self, verb, *words):
        """localauthority x509 ... -> the authority's id"""
        return next(iter(json.loads(self.side("localauthority", "x509", verb, *words, "-output", "json")).values()))["authority_id"]

    def new_root(self):
        return self.authority("prepare")

    def knows(self, other, seconds=40):
        """Until all its servers have the roots that the other has now."""
        def same_roots():
            want = other.own_roots()
            return all(roots == want for roots in self.all_roots(other.td))
        until("%s has the bundle of %s" % (self.td, other.td), same_roots, seconds)

    def refresh(self, td, code=0):
        return self.side("federation", "refresh", "-id", td, code=code)


class Site(Side, lib.Server):
    """One server."""

    def __init__(self, w, name, federation=(), binary=SERVER, web=None, env=None):
        self.td = name + ".test"
        self.endpoint = free_port()
        self.dir = w.dir
        os.makedirs("%s/%s" % (w.dir, name), exist_ok=True)
        super().__init__(w, name, config="-", data="%s/%s" % (w.dir, name), binary=binary, env=env)
        self.sock = "%s/%s.sock" % (w.dir, name)
        self.shows(web)
        self.configure(*federation)
        w.servers.append(self)

    def shows(self, web=None):
        """web: certificate and key for https_web; else its endpoint has profile https_spiffe."""
        self.url = "https://%s:%d/" % ("localhost" if web else "127.0.0.1", self.endpoint)
        self.here = [(WEB % ((self.endpoint,) + web)) if web else ENDPOINT % self.endpoint]

    def configure(self, *federation):
        self.world.write(self.name + ".conf", SITE % dict(port=self.port, dir=self.dir, name=self.name, td=self.td,
                                                          federation="\n".join(self.here + list(federation))))

    def side(self, *words, code=0):
        return self.cli(*words, binary=self.argv[0], code=code)

    def of(self, td):
        """The stored bundle of another trust domain, as JSON; None."""
        status, out, err = self.side("bundle", "list", "-id", td, "-output", "json", code=None)
        return json.loads(out) if status == 0 and out.strip() else None

    def roots(self, td):
        bundle = self.of(td)
        return sorted(a["asn1"] for a in bundle["x509_authorities"]) if bundle else []

    def all_roots(self, td):
        return [self.roots(td)]


class Sites(Side, Cluster):
    """A cluster; each node has an endpoint, and a balancer before them is what others are told of."""

    def __init__(self, w, name, web=None, n=3, **more):
        self.td, self.web, self.endpoints, self.dice = name + ".test", web, {}, random.Random(name)
        super().__init__(w, n, names=name + "-%d", td=self.td, server=self.block, **more)
        until("each node has an authority of its own", lambda: all('"active"' in n.cli("localauthority", "x509", "show", "-output", "json", code=None)[1]
                                                                   for n in self.nodes), 40)
        self.balancer = Balancer([Address("127.0.0.1", port) for port in self.endpoints.values()])
        self.url = "https://%s:%d/" % ("localhost" if web else "127.0.0.1", self.balancer.port)

    def block(self, node):
        port = self.endpoints.setdefault(node, free_port())
        return "  federation {\n%s\n  }" % (WEB % ((port,) + self.web) if self.web else ENDPOINT % port)

    def shows(self, web=None):
        """All nodes go over to another profile, one after the other."""
        self.web, self.url = web, "https://%s:%d/" % ("localhost" if web else "127.0.0.1", self.balancer.port)
        for node in self.nodes:
            node.stop()
            text = open(node.conf).read()
            begin, end = text.index("  federation {"), text.index("\n  }\n") + 4
            self.world.write(os.path.basename(node.conf), text[:begin] + self.block(node.name) + text[end:])
            node.start()

    def side(self, *words, code=0):
        return self.dice.choice(self.up()).cli(*words, code=code)

    def own_roots(self):
        return sorted(a["asn1"] for a in self.dice.choice(self.up()).call("Bundle.GetBundle")["x509_authorities"])

    def all_roots(self, td):
        out = []
        for node in self.up():
            link = node.link()
            bundles = link.call("Bundle.GetFederatedBundle", [{"trust_domain": td}])[0]  # none after an error
            link.close()
            out.append(sorted(a["asn1"] for bundle in bundles for a in bundle["x509_authorities"]))
        return out


def authority(w, name="web-ca"):
    key, out = "%s/%s.key" % (w.dir, name), "%s/%s.pem" % (w.dir, name)
    tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2", "-subj", "/CN=" + name, "-keyout", key,
         "-out", out, "-addext", "keyUsage=critical,keyCertSign")  # Python 3.13 refuses a CA without it
    return out


def web_pair(w, name, ca="web-ca", san="DNS:localhost", kind=("ec", "-pkeyopt", "ec_paramgen_curve:P-256"), days=("-days", "2")):
    """-> (certificate file, key file) for https_web."""
    key, out, csr = "%s/%s.key" % (w.dir, name), "%s/%s.crt" % (w.dir, name), "%s/%s.csr" % (w.dir, name)
    tool("openssl", "req", "-newkey", *kind, "-nodes", "-keyout", key, "-out", csr, "-subj", "/CN=" + name)
    ext = w.write(name + ".ext", "subjectAltName=%s\n" % san)
    tool("openssl", "x509", "-req", "-in", csr, "-CA", "%s/%s.pem" % (w.dir, ca), "-CAkey", "%s/%s.key" % (w.dir, ca), "-set_serial", str(free_port()),
         "-extfile", ext, "-out", out, *days)
    return out, key


def introduce(a, b):
    """Each gets the other's present bundle by hand."""
    a.side("bundle", "set", "-id", b.td, "-path", b.save(), "-format", "spiffe")
    b.side("bundle", "set", "-id", a.td, "-path", a.save(), "-format", "spiffe")


def relate(side, td, url, spiffe=None):
    more = ["-endpointSpiffeID", spiffe] if spiffe else []
    verb = "update" if td in side.side("federation", "list") else "create"
    side.side("federation", verb, "-trustDomain", td, "-bundleEndpointURL", url, "-bundleEndpointProfile", "https_spiffe" if spiffe else "https_web", *more)


def follow(a, b, to_a, to_b):
    """Two running sides learn of each other's endpoints. to_a, to_b: profile of b's relationship with a, of a's with b."""
    for side, other, profile in ((a, b, to_b), (b, a, to_a)):
        relate(side, other.td, other.url, "spiffe://%s/spire/server" % other.td if profile == "https_spiffe" else None)


def both_ways(w, a, b, to_a, to_b):
    """Two running servers learn of each other, follow each other's roots, and one is killed meanwhile."""
    follow(a, b, to_a, to_b)
    a.knows(b)
    b.knows(a)
    b.new_root()
    a.refresh(b.td)
    same("roots of %s after a rotation" % b.td, a.roots(b.td), b.own_roots())
    # One side dies in the middle of things: the other keeps what it has and says so.
    a.new_root()
    a.kill()
    b.refresh(a.td, code=None)  # a poll that began before the kill may still store the new root
    before = b.roots(a.td)
    status, out, err = b.refresh(a.td, code=None)
    check(before, "the roots are gone")
    check(status == 1 and "connection refused" in err, "the other side is down, and refresh says so: %r" % err)
    same("roots of %s while it is down" % a.td, b.roots(a.td), before)
    mark = a.mark()
    a.start()
    b.knows(a)  # by itself: within its interval
    a.knows(b)
    check("panic" not in a.log(mark), "it goes on as if nothing had been")


def prints(roots):
    """SHA-256 of certificates, as tests/peer/trust tells them."""
    return sorted(hashlib.sha256(base64.b64decode(r)).hexdigest() for r in roots)


class Go(lib.Process):
    """tests/peer/trust: each line that it prints is an event."""
    count = 0

    def __init__(self, w, *words):
        Go.count += 1
        super().__init__(w, "go-%d-%s" % (Go.count, words[0]), [peer_tool("trust")] + list(words))

    def events(self, since=0):
        lines = self.log(since).split("\n")[:-1]
        return [json.loads(line) for line in lines if line.startswith("{")]

    def wait(self, what, condition, seconds=20):
        """The first event for which the condition holds."""
        return until("%s: %s" % (self.name, what), lambda: next((e for e in self.events() if condition(e)), None), seconds,
                     (lambda: not self.alive(), lambda: "it ended\n" + self.log()[-2000:]))

    def start(self, *words):
        """Until it says the first of these words."""
        self.spawn()
        return self.wait(" or ".join(words), lambda e: any(word in e for word in words))

    def last(self):
        return self.events()[-1]

    def wait_renewals(self, name, times):
        """For `bundles`: until the SVID of that workload has been renewed so many times from now on."""
        spiffe_id, now = "spiffe://%s/%s" % (lib.TD, name), max(0, len(self.events()) - 1)

        def serials():
            return {e["svids"][spiffe_id]["serial"] for e in self.events()[now:] if spiffe_id in e.get("svids", {})}
        until("%s is renewed %d times" % (name, times), lambda: len(serials()) > times, 40 * times)

    def end(self):
        """-> its last event"""
        self.stop()
        return self.events()[-1]


def talk(w, asking, asks, answering, answers):
    """A workload asks another each 100 ms by mTLS, on a new connection: sockets of their agents, and names. -> who asks"""
    where = Go(w, "answer", "-workload", answering, "-allow", "spiffe://%s/%s" % (lib.TD, asks)).start("answering")["answering"]
    load = Go(w, "ask", "-workload", asking, "-spiffe", "spiffe://%s/%s" % (lib.TD, answers), "-url", "https://%s/" % where, "-every", "100ms")
    load.start("their_authority")
    return load
