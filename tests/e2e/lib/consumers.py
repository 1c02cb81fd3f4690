# SPDX-License-Identifier: Apache-2.0
"""Real programs that consume identities: four SPIFFE libraries, Envoy, and nginx through `trefoil-agent files`.

Each library keeps an X.509 source and a JWT source open. The programs in tests/peer/consumers, and `trust consume`,
read one command from each line of their input. They answer with a line "ok RESULT" or "error REASON".

    svid                            the source's current leaf, as DER in base64
    verify DOMAIN CERTIFICATE...    checks a peer's chain against the X.509 source
    token AUDIENCE                  fetches a JWT-SVID
    validate DOMAIN AUDIENCE TOKEN  checks a peer's token against the JWT source
    fetch N                         calls FetchX509SVID N times on one connection
"""
import base64
import collections
import http.client
import json
import os
import pathlib
import re
import select
import ssl
import subprocess

import envoy
from lib import (OUR_AGENT, OWN_UID, PATIENCE, ROOT, Fail, Process, check, free_port, peer_tool, run, same, until)
from page_text import PageText

AUDIENCE = "tests"
# A client of the consumer. `files` has its certificate and key.
Peer = collections.namedtuple("Peer", "domain files chain token")


def mint_peer(site, name):
    """Returns an identity from the current authorities of the site. The manual's nginx recipes admit its DNS name."""
    folder, spiffe_id = "%s/%s" % (site.world.dir, name), "spiffe://%s/report" % site.td
    os.mkdir(folder)
    site.cli("x509", "mint", "-spiffeID", spiffe_id, "-dns", "report." + site.td, "-write", folder)
    blocks = re.findall(r"-\n([^-]+)-----END CERT", pathlib.Path(folder, "svid.pem").read_text())
    token = site.cli("jwt", "mint", "-spiffeID", spiffe_id, "-audience", AUDIENCE, "-ttl", "1h").strip()
    return Peer(site.td, (folder + "/svid.pem", folder + "/key.pem"), ["".join(b.split()) for b in blocks], token)


def host_agent(site, *entry_flags, **agent_options):
    """Starts an agent of the site, and registers this user as /web."""
    token = site.cli("token", "generate", "-spiffeID", "/host").split()[1]
    site.cli("entry", "create", "-parentID", "/host", "-spiffeID", "/web", "-selector", OWN_UID, *entry_flags)
    return site.world.agent(site, site.name + "-agent", **{"binary": OUR_AGENT, **agent_options}).start(token)


def key_id(token):
    return json.loads(base64.urlsafe_b64decode(token.split(".")[0] + "=="))["kid"]


class Library(Process):
    """`argv` takes the agent's socket as its last argument."""
    checks_tokens = trusts_local_peers = True

    def __init__(self, world, name, argv, agent):
        super().__init__(world, name, ["setpriv", "--pdeathsig", "KILL", "--", *argv, agent.sock])
        with open(self.path, "ab") as log:
            self.child = subprocess.Popen(self.argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log,
                                          text=True, bufsize=1)
        world.children.append(self.child)
        world.servers.append(self)
        self.error = None  # of the last command

    def ask(self, *words):
        """Returns the result, or None after an error."""
        print(*words, file=self.child.stdin)
        if not select.select([self.child.stdout], [], [], 60 * PATIENCE)[0]:
            raise Fail("%s does not answer the command %s" % (self.name, words[0]))
        verdict, _, result = self.child.stdout.readline().strip().partition(" ")
        check(verdict in ("ok", "error"), lambda: "%s has exited:\n%s" % (self.name, self.log()))
        self.error = result if verdict == "error" else None
        return result if verdict == "ok" else None

    def svid(self):
        return self.ask("svid")

    def token(self):
        return self.ask("token", AUDIENCE)

    def accepts_certificate(self, peer):
        return self.ask("verify", peer.domain, *peer.chain) is not None

    def accepts_token(self, peer):
        return self.ask("validate", peer.domain, AUDIENCE, peer.token) is not None

    def add_partner(self, domain):
        """A library needs no configuration for it."""

    def fetch(self, times):
        self.ask("fetch", times)
        same("the error of %d calls" % times, self.error, None)


def go_spiffe(world, agent, _):
    return Library(world, "go-spiffe", [peer_tool("trust"), "consume", "-workload"], agent)


def py_spiffe(world, agent, _):
    return Library(world, "py-spiffe", [peer_tool("py-spiffe"), ROOT + "/tests/peer/consumers/consumer.py"], agent)


def java_spiffe(world, agent, _):
    return Library(world, "java-spiffe", [peer_tool("java-spiffe")], agent)


def rust_spiffe(world, agent, _):
    return Library(world, "rust-spiffe", [peer_tool("rust-spiffe")], agent)


class TlsServer:
    """A consumer that serves HTTPS at `port`, or at `ports[DOMAIN]` for the clients of that trust domain."""
    checks_tokens, trusts_local_peers = False, True

    def attempt(self, function, *arguments):
        check(self.alive(), lambda: "%s has exited:\n%s" % (self.name, self.log()))
        self.error = None
        try:
            return function(*arguments)
        except OSError as error:
            self.error = repr(error)

    def svid(self):
        pem = self.attempt(ssl.get_server_certificate, ("127.0.0.1", self.port))
        return pem and base64.b64encode(ssl.PEM_cert_to_DER_cert(pem)).decode()

    def get(self, connection, path):
        """Returns the body, or None if the status is an error."""
        connection.request("GET", path)
        response = connection.getresponse()
        body = response.read().decode()
        connection.close()
        self.error = None if response.status == 200 else body
        return body if response.status == 200 else None

    def accepts_certificate(self, peer):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.load_cert_chain(*peer.files)
        connection = http.client.HTTPSConnection("127.0.0.1", self.ports.get(peer.domain, self.port), context=context)
        return self.attempt(self.get, connection, "/") is not None


class Nginx(TlsServer, Process):
    """The manual's recipes, with a port for each trust domain. nginx serves the token file, but cannot check tokens."""
    CONFIG = ("daemon off; user root; pid nginx.pid; events {} http { access_log off; client_body_temp_path t; "
              "proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t; include *.server; }")

    def __init__(self, world, agent, domain):
        self.files, self.ports, self.error = world.dir + "/files", {}, None
        self.nginx = ["/usr/sbin/nginx", "-p", world.dir, "-e", "stderr", "-c", world.write("nginx.conf", self.CONFIG)]
        super().__init__(world, "nginx", [OUR_AGENT, "files", "-socketPath", agent.sock, "-dir", self.files, "-jwt",
                                          "token=" + AUDIENCE, "-signal", "HUP", "--", *self.nginx])
        self.configure(domain, PageText("docs/use/files.md", True).samples["nginx"][0])
        self.port, self.token_port = self.ports[domain], free_port()
        world.write("token.server", "server { listen 127.0.0.1:%d; root %s; }" % (self.token_port, self.files))
        world.servers.append(self)
        self.spawn()

    def configure(self, domain, recipe):
        self.ports[domain] = free_port()
        recipe = re.sub(r"listen \d+", "listen 127.0.0.1:%d" % self.ports[domain], recipe)
        recipe = re.sub(r"gcp\\?\.example\\?\.com|example\\?\.org", domain, recipe)
        self.world.write(domain + ".server", recipe.replace("/run/trefoil-files/nginx", self.files))

    def add_partner(self, domain):
        awaits(self, "listens", self.svid)
        until("the partner's bundle is written",
              lambda: os.path.exists("%s/%s.spiffe-trust-bundle.x509.pem" % (self.files, domain)), 20)
        samples = PageText("docs/use/federation.md", True).samples
        self.configure(domain, samples["Admit a partner's clients in nginx"][0])
        same("nginx -s reload", run([*self.nginx, "-s", "reload"])[0], 0)

    def token(self):
        return self.attempt(self.get, http.client.HTTPConnection("127.0.0.1", self.token_port), "/token")


class Envoy(TlsServer, envoy.Envoy):
    """A listener that verifies its clients with one SDS resource, and has no rule for their names."""

    def __init__(self, world, agent, secret):
        self.ports, self.error, self.trusts_local_peers = {}, None, secret == "ALL"
        context = {"@type": envoy.EXTENSIONS + "transport_sockets.tls.v3.DownstreamTlsContext",
                   "require_client_certificate": True,
                   "common_tls_context": {
                       "tls_certificate_sds_secret_configs": [{"name": "default", "sds_config": envoy.SDS}],
                       "validation_context_sds_secret_config": {"name": secret, "sds_config": envoy.SDS}}}
        super().__init__(world, "web", agent, {"direct_response": {"status": 200}},
                         {"name": "tls", "typed_config": context})
        world.servers.append(self)
        self.start()

    def add_partner(self, domain):
        """The SDS resource decides."""


def awaits(consumer, what, condition, seconds=30):
    """`until`, with the consumer's last error in the failure."""
    try:
        return until("%s %s" % (consumer.name, what), condition, seconds)
    except Fail as failure:
        raise Fail("%s; its last error: %s" % (failure, consumer.error)) from None


def verdicts(consumer, peer):
    """The consumer's verdicts on the peer's certificate and token, as a set."""
    return {consumer.accepts_certificate(peer), *([consumer.accepts_token(peer)] if consumer.checks_tokens else [])}


def awaits_current_identity(consumer, site):
    """Waits until the consumer's SVID and token come from the active authorities. Returns both."""
    ca, jwt_key = (site.active_authority(kind)["authority_id"] for kind in ("x509", "jwt"))

    def current():
        svid, token = consumer.svid(), consumer.token()
        # The certificate contains its issuer's ID.
        return svid and token and bytes.fromhex(ca) in base64.b64decode(svid) and key_id(token) == jwt_key and (
            svid, token)
    return awaits(consumer, "has an SVID and a token from the active authorities", current)


# Name, constructor, and needs.
CONSUMERS = (("go", go_spiffe, "trust"), ("python", py_spiffe, "py-spiffe"), ("java", java_spiffe, "java-spiffe"),
             ("rust", rust_spiffe, "rust-spiffe"), ("nginx", Nginx, "nginx"))


def awaits_name(consumer, site, name):
    """Gives the entry a DNS name, which shows that updates reach the consumer's X.509 source."""
    site.cli("entry", "edit", "/web", "-dns", name)
    awaits(consumer, "has the name " + name, lambda: name.encode() in base64.b64decode(consumer.svid() or ""))
