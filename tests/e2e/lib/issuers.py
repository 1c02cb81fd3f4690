# SPDX-License-Identifier: Apache-2.0
"""A mock issuer of OIDC tokens, and servers with the token exchange."""
import base64
import http.client
import json
import os
import re
import ssl
import subprocess
import time

from lib import TD, create_entry, free_port, run, same, tool, until
from sites import authority, web_pair
from web import Web

AUDIENCE = "https://spire.example.org"
OWNER = 'require = { repository_owner_id = ["4711"] } customer_claim = "repository_owner_id"'
ENDPOINT = """federation { bundle_endpoint { address = "127.0.0.1" port = %d
  profile "https_web" { serving_cert_file { cert_file_path = "%s" key_file_path = "%s" } } } }"""


def b64url(value):
    raw = value if isinstance(value, bytes) else json.dumps(value).encode()
    return base64.urlsafe_b64encode(raw).rstrip(b"=").decode()


def web_files(w):
    """Returns a CA's file, and a certificate for localhost with its key."""
    if not hasattr(w, "web_files"):
        authority(w)
        w.web_files = w.dir + "/web-ca.pem", web_pair(w, "localhost")
    return w.web_files


class Issuer:
    """Its tokens look like GitHub's."""

    def __init__(self, w, name="github"):
        self.w, self.name, self.kid = w, name, None
        self.ca, pair = web_files(w)
        self.web = Web(w, pair)
        self.url = self.web.base
        self.web.serve("/.well-known/openid-configuration", {"issuer": self.url, "jwks_uri": self.url + "/keys"})
        self.rotate("first")

    def rotate(self, kid, bits=2048):
        """Publishes only a new key."""
        self.kid, self.key = kid, "%s/%s-%s.key" % (self.w.dir, self.name, kid)
        tool("openssl", "genrsa", "-out", self.key, str(bits))
        modulus = bytes.fromhex(tool("openssl", "rsa", "-in", self.key, "-noout", "-modulus").split("=")[1])
        self.jwks = {"keys": [{"kty": "RSA", "kid": kid, "use": "sig", "e": "AQAB", "n": b64url(modulus)}]}
        self.web.serve("/keys", self.jwks)

    def block(self, more=OWNER):
        return 'issuer "%s" { url = "%s" audience = "%s" ca_file = "%s"\n%s\n}' % (
            self.name, self.url, AUDIENCE, self.ca, more)

    def token(self, header=None, **changes):
        """A claim whose value is None is left out."""
        now = int(time.time())
        claims = {"iss": self.url, "aud": AUDIENCE, "iat": now, "exp": now + 3000, "jti": "id-1",
                  "sub": "repo:acme/web:ref:refs/heads/main", "repository_owner_id": "4711", "repository_id": "99",
                  "ref": "refs/heads/main", **changes}
        text = "%s.%s" % (b64url({"alg": "RS256", "typ": "JWT", "kid": self.kid, **(header or {})}),
                          b64url({name: value for name, value in claims.items() if value is not None}))
        return text + "." + b64url(subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", self.key],
                                                           input=text.encode()))


def endpoint(w, port):
    """The text for a server block."""
    return ENDPOINT % (port, *web_files(w)[1])


def exchange_server(w, *blocks, server="", top="", **more):
    """Returns a server that is not started yet. Its bundle endpoint is at `web_port`."""
    port = free_port()
    s = w.server(server=endpoint(w, port) + "\n" + server, top="exchange {\n%s\n}\n%s" % ("\n".join(blocks), top),
                 **more)
    s.web_port = port
    return s


def rule(server, name, *claims, issuer="github", more=()):
    return create_entry(server, name, "spiffe://%s/spire/exchange/%s" % (TD, issuer),
                        *("oidc:" + claim for claim in claims), more=more)


def csr_pem(w):
    """Its key is job.key."""
    if not os.path.exists(w.dir + "/job.csr"):
        tool("openssl", "req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj",
             "/CN=ignored", "-addext", "subjectAltName=DNS:ignored.test", "-keyout", w.dir + "/job.key", "-out",
             w.dir + "/job.csr")
    with open(w.dir + "/job.csr") as file:
        return file.read()


def post(server, path, body, headers):
    """Returns the status and the body."""
    context = ssl.create_default_context(cafile=web_files(server.world)[0])
    connection = http.client.HTTPSConnection("localhost", server.web_port, context=context, timeout=60)
    try:
        connection.request("POST", path, body, headers)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def x509(server, token, query=""):
    return post(server, "/x509" + query, csr_pem(server.world), {"Authorization": "Bearer " + token})


ID = "spiffe://" + TD


def ready(server, token):
    until("the server accepts the token", lambda: x509(server, token)[0] == 200, 30)


def certificate(server, token, query=""):
    status, chain = x509(server, token, query)
    same("the status: " + chain, status, 200)
    return run(["openssl", "x509", "-noout", "-text"], stdin=chain)[1]


def identity(server, token, query=""):
    return re.search(r"URI:%s(\S+)" % ID, certificate(server, token, query))[1]
