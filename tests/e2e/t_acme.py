# SPDX-License-Identifier: Apache-2.0
"""The bundle endpoint's certificate by ACME, from a CA of the real kind (pebble): got, kept, renewed; what the CA refuses is told."""
import json, os, ssl, time, urllib.request

from lib import *
from sites import authority, web_pair

ACME = """server {
  bind_address = "127.0.0.1" bind_port = "%(port)d" socket_path = "%(dir)s/api.sock" trust_domain = "example.org" data_dir = "%(dir)s/data"
  log_level = "DEBUG"
  federation { bundle_endpoint { address = "127.0.0.1" port = %(endpoint)d
    profile "https_web" { acme { directory_url = "%(url)s" domain_name = "localhost" email = "admin@example.org" tos_accepted = %(accepted)s } } } }
}
plugins {
  KeyManager "disk" { plugin_data { keys_path = "%(dir)s/keys.json" } }
  NodeAttestor "join_token" { plugin_data {} }
}
"""


class Pebble(Process):
    def __init__(self, w, tls_port, life_s):
        self.ca = authority(w, "acme-https-ca")
        cert, key = web_pair(w, "acme-host", ca="acme-https-ca", san="DNS:localhost,IP:127.0.0.1")
        self.port, self.manage = free_port(), free_port()
        conf = w.write("pebble.json", json.dumps({"pebble": {
            "listenAddress": "127.0.0.1:%d" % self.port, "managementListenAddress": "127.0.0.1:%d" % self.manage, "certificate": cert, "privateKey": key,
            "httpPort": 1, "tlsPort": tls_port, "certificateValidityPeriod": life_s, "retryAfter": {"authz": 1, "order": 1},
            "profiles": {"default": {"description": "one", "validityPeriod": life_s}}}}))
        # It refuses every fifth nonce, as RFC 8555 lets it.
        super().__init__(w, "pebble", [peer_tool("pebble"), "-config", conf], dict(os.environ, PEBBLE_VA_NOSLEEP="1", PEBBLE_WFE_NONCEREJECT="20"))
        self.spawn()
        self.wait_log("Listening on", 20)
        self.url = "https://localhost:%d/dir" % self.port

    def root(self, w):
        context = ssl.create_default_context(cafile=self.ca)
        context.verify_flags &= ~0x20  # X509_STRICT
        with urllib.request.urlopen("https://localhost:%d/roots/0" % self.manage, context=context) as answer:
            return w.write("acme-root.pem", answer.read().decode())


class Site:
    def __init__(self, w, endpoint, ca, url, accepted="true"):
        self.w, self.endpoint, self.port = w, endpoint, free_port()
        config = ACME % dict(port=self.port, dir=w.dir, endpoint=endpoint, url=url, accepted=accepted)
        self.server = w.server(config=config, port=self.port, env=dict(os.environ, SSL_CERT_FILE=ca))

    def accept(self):
        with open(self.server.conf) as f:
            config = f.read()
        self.w.write("server.conf", config.replace("tos_accepted = false", "tos_accepted = true"))

    def shown(self):
        """The certificate that it shows now."""
        return ssl.get_server_certificate(("localhost", self.endpoint))


def fetch(endpoint, root):
    context = ssl.create_default_context(cafile=root)
    context.verify_flags &= ~0x20
    with urllib.request.urlopen("https://localhost:%d/" % endpoint, context=context) as answer:
        return json.load(answer)


@test("acme", limit=150, needs="pebble")
def acme(w):
    endpoint = free_port()
    pebble = Pebble(w, endpoint, 30)
    site = Site(w, endpoint, pebble.ca, pebble.url, accepted="false")
    s = site.server.start()
    s.wait_log("read them, then set tos_accepted = true", 20)
    s.stop()
    site.accept()
    mark, ordered = s.mark(), time.time()
    s.start()
    s.wait_log('msg="Bundle endpoint certificate obtained" domain=localhost expiration=', 60, mark)
    root = pebble.root(w)
    same("what it serves", [k["use"] for k in fetch(endpoint, root)["keys"]], ["x509-svid", "jwt-svid"])
    folder = s.data + "/bundle-acme"
    same("modes", [oct(os.stat(p).st_mode & 0o777) for p in (folder, folder + "/localhost.pem")], ["0o700", "0o600"])
    check("PRIVATE" not in open(folder + "/localhost.pem").read(), "no key beside the certificate")
    first = site.shown()
    # It is kept over kill -9: nobody is asked again.
    s.kill()
    mark = s.mark()
    s.start()
    check(site.shown() == first or time.time() > ordered + 19, "a restart has replaced a certificate that was not due")
    # And renewed in the last third of its life.
    s.wait_log("Bundle endpoint certificate obtained", 60, mark)
    check(site.shown() != first, "it shows the new one")
    fetch(endpoint, root)
    s.serves()


@test("acme-refused", limit=60, needs="pebble")
def acme_refused(w):
    """The CA does not reach the endpoint: its words, and another try; the server does all else."""
    endpoint = free_port()
    pebble = Pebble(w, free_port(), 3600)
    s = Site(w, endpoint, pebble.ca, pebble.url).server.start()
    s.wait_log('error="the CA could not validate localhost: ', 40)
    has("and when it tries again", s.log(), "Failed to obtain the bundle endpoint certificate with ACME; retrying",
        "seconds=60")
    s.serves()
    pebble.kill()
    s.stop()
    mark = s.mark()
    s.start()
    s.wait_log('error="directory: ', 20, mark)
