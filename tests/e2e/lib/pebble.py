# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Pebble, a real ACME CA, and a server that gets its certificate from it."""
import json
import os
import ssl
import urllib.request

from lib import Process, free_port, peer_tool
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
