# SPDX-License-Identifier: Apache-2.0
"""The guides for federation, CI jobs and OpenID Connect work on one installation."""
import json
import shlex
import ssl
import urllib.request

from issuers import AUDIENCE, Issuer, ready, rule, web_files, x509
from lib import TD, free_port, has, same, test
from page_text import PageText
from shared_settings import refused, stored
from sites import Site

ENDPOINT = "server.federation.bundle_endpoint"
WEB, SPIFFE = ENDPOINT + ".profile.https_web", ENDPOINT + ".profile.https_spiffe"


class Company:
    """One server, with a partner and an issuer of CI jobs' tokens. Each guide adds a client to `clients`."""

    def __init__(self, w):
        self.w, (self.ca, (certificate, key)) = w, web_files(w)
        self.server, self.issuer = w.server().start(), Issuer(w)
        self.partner = Site(w, "partner", env={"SSL_CERT_FILE": self.ca}).start()
        self.port, self.server.web_port, self.clients = free_port(), free_port(), []
        self.local = {"=8443": "=%d" % self.port, "=8444": "=%d" % self.server.web_port,
                      "/etc/trefoil/web.crt": certificate, "/etc/trefoil/web.key": key}

    def first_command(self, page, heading):
        text = PageText("docs/use/" + page).blocks[heading][0][0].text.replace("\\\n", " ")
        for shown, real in self.local.items():
            text = text.replace(shown, real)
        has(heading, self.server.cli(*shlex.split(text)[1:]), "Applied on 1 node")

    def export(self, port):
        return self.server.cli("federation", "export", "-url", "https://localhost:%d" % port)

    def federation(self):
        self.first_command("federation.md", "1. Enable the bundle endpoints")
        self.partner.cli("federation", "add", TD, self.w.write("ours.json", self.export(self.port)), "-yes")
        self.clients.append(lambda: self.partner.refresh(TD))

    def jobs(self):
        self.first_command("token-exchange.md", "Set up the exchange")
        values = "url=" + self.issuer.url, "audience=" + AUDIENCE, "ca_file=" + self.issuer.ca, "single_tenant=true"
        self.server.cli("settings", "set", *("exchange.issuer.github." + value for value in values))
        rule(self.server, "job", "repository_id:99")
        self.clients.append(lambda: ready(self.server, self.issuer.token()))

    def oidc(self):
        self.first_command("integrations.md", "OpenID Connect")
        url, context = "https://localhost:%d/keys" % self.server.web_port, ssl.create_default_context(cafile=self.ca)

        def fetch_keys():
            with urllib.request.urlopen(url, context=context, timeout=30) as page:
                has("the keys", page.read().decode(), '"kid"')
        self.clients.append(fetch_keys)

    def follow(self, *guides):
        for guide in guides:
            guide()
            self.all_clients_work()

    def all_clients_work(self):
        for client in self.clients:
            client()


@test("both-profiles-partner-first", slow=True)
def partner_first(w):
    c = Company(w)
    c.follow(c.federation, c.jobs, c.oidc)
    for port, profile in (c.port, "https_spiffe"), (c.server.web_port, "https_web"), (443, "https_web"):
        same("the profile for port %d" % port,
             json.loads(c.export(port))["federationRelationships"][0]["bundleEndpointProfile"], profile)
    c.server.kill()
    c.server.start()
    c.all_clients_work()


@test("both-profiles-jobs-first", slow=True)
def jobs_first(w):
    c = Company(w)
    c.follow(c.oidc, c.jobs, c.federation)


@test("both-profiles-confirmation", slow=True)
def confirmation(w):
    """Each way to lose a profile or its port asks first."""
    c = Company(w)
    c.follow(c.federation, c.jobs)
    s, before = c.server, stored(c.server)
    spiffe, web = "https_spiffe on port %d" % c.port, "https_web on port %d" % s.web_port
    for words, lost in ((["unset", SPIFFE], spiffe), (["unset", "server.federation", "exchange"], web),
                        (["set", "%s.port=%d" % (ENDPOINT, free_port())], spiffe),
                        (["set", "%s.port=%d" % (SPIFFE, free_port())], spiffe),
                        (["set", "%s.port=%d" % (WEB, free_port())], web)):
        has(" ".join(words), refused(s, "settings", *words), "no longer serves " + lost, "pass -yes")
        has("a dry run", s.cli("settings", *words, "-dry-run", code=None)[2], "no longer serves " + lost)
    has("one port", refused(s, "settings", "unset", WEB + ".port"), "cannot both use port %d" % c.port)
    partner = "server.federation.federates_with.b.bundle_endpoint_"
    has("a partner's port", refused(s, "settings", "set", partner + "url=https://127.0.0.1:1",
                                    partner + "profile.https_web.port=1"), "put the port into bundle_endpoint_url")
    same("the settings", stored(s), before)
    s.cli("settings", "set", ENDPOINT + ".refresh_hint=2m")
    c.all_clients_work()

    s.cli("settings", "unset", SPIFFE, "-yes")
    c.partner.refresh(TD, code=1)
    ready(s, c.issuer.token())
    same("the exchange", x509(s, c.issuer.token(repository_id="1"))[0], 403)
