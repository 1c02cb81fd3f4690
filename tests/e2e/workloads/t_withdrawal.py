# SPDX-License-Identifier: Apache-2.0
"""Each way to lose a partner reaches each consumer: the partner is refused, and local identities keep renewing.

src/ca/placeholder.h lists the consumers. t_pod_certificates.py covers ClusterTrustBundles.
"""
import base64
import json
import os
import pathlib
import re
import shutil

from consumers import CONSUMERS, Envoy, Nginx, awaits, awaits_name, mint_peer, verdicts
from lib import OUR_AGENT, check, has, run, same, test, tool, until
from partners import Partner
from plugins import Plugin
from svid_files import BUNDLE
from workloads import API, DELEGATED, SDS, X509, admin_of, ask, field, secrets, values

PLACEHOLDER = "Placeholder that trusts nobody"


# The event, and whether the partner's certificates and its tokens remain valid.
EVENTS = ((Partner.is_emptied, False, False), (Partner.has_only_jwt_keys, False, True),
          (Partner.has_only_cas, True, False), (Partner.expires, False, False),
          (Partner.leaves_the_entry, False, False), (Partner.is_removed, False, False))


def awaits_verdicts(consumer, peer, when, certificate, token):
    for kind, valid in ("certificate", certificate), ("token", token):
        if kind == "certificate" or consumer.checks_tokens:
            awaits(consumer, "%s the %s when the partner %s" % ("accepts" if valid else "refuses", kind, when),
                   lambda: getattr(consumer, "accepts_" + kind)(peer) == valid)


def start_consumer(w, partner, start):
    consumer = start(w, partner.agent, partner.site.td)
    consumer.add_partner(partner.td)
    awaits_verdicts(consumer, partner.peer, "is new", True, True)
    return consumer


def follows(w, start, **agent_options):
    partner = Partner(w, **agent_options)
    consumer, local = start_consumer(w, partner, start), mint_peer(partner.site, "local")
    for number, (event, *valid) in enumerate([*EVENTS, (Partner.adds_ml_dsa_cas, True, True)]):
        event(partner)
        awaits_verdicts(consumer, partner.peer, event.__name__, *valid)
        # A consumer that has failed also refuses the partner, so show that this one works.
        awaits_name(consumer, partner.site, "event-%d.test" % number)
        awaits_verdicts(consumer, partner.peer, event.__name__, *valid)
        if consumer.trusts_local_peers:
            awaits(consumer, "accepts a local peer", lambda: verdicts(consumer, local) == {True})
        partner.restore()
        awaits_verdicts(consumer, partner.peer, "is back", True, True)

    # A withdrawal also arrives if the agent was down at that time, and so has no memory of the consumer.
    partner.agent.kill()
    partner.is_removed()
    partner.agent.start()
    awaits_name(consumer, partner.site, "restarted.test")
    awaits_verdicts(consumer, partner.peer, "was removed during an outage", False, False)

    if not isinstance(consumer, Nginx):  # which has its own test
        partner.restore()
        partner.has_only_jwt_keys()
        awaits_name(consumer, partner.site, "last.test")
        fresh = start(w, partner.agent, partner.site.td)
        awaits(fresh, "starts with an SVID", fresh.svid)
        awaits_verdicts(fresh, partner.peer, "had no CA at the start", False, True)


def register(name, start, needs, **agent_options):
    test("withdrawal-" + name, needs=needs, limit=300)(lambda w: follows(w, start, **agent_options))


def envoy(secret):
    return lambda world, agent, _: Envoy(world, agent, secret)


for row in CONSUMERS:
    register(*row)
register("envoy", envoy("spiffe://b.test"), "envoy")
register("envoy-all", envoy("ALL"), "envoy")
register("envoy-plain", envoy("spiffe://b.test"), "envoy", agent="sds { disable_spiffe_cert_validation = true }")


@test("withdrawal-nginx-restarts", needs="nginx", limit=240)
def nginx_restarts(w):
    """nginx starts without the partner's CAs, and a restart of `files` or of the agent rewrites no bundle."""
    partner = Partner(w)
    nginx, local = start_consumer(w, partner, Nginx), mint_peer(partner.site, "local")
    path = pathlib.Path(nginx.files, BUNDLE % partner.td)

    def refuses(when):
        awaits(nginx, "serves local clients " + when, lambda: nginx.accepts_certificate(local))
        awaits(nginx, "refuses the partner " + when,
               lambda: not nginx.accepts_certificate(partner.peer) and "SSL certificate error" in nginx.error)

    def restart(end, meanwhile=lambda: None):
        end()
        until("nginx exits", lambda: not os.path.exists(w.dir + "/nginx.pid"), 30)
        meanwhile()
        nginx.spawn()

    restart(nginx.kill, partner.is_removed)
    refuses("after a removal while `files` was down")
    written = path.stat().st_ino, path.stat().st_mtime_ns
    for end in nginx.stop, nginx.kill:
        restart(end)
        refuses("after a restart")
    partner.agent.stop()
    partner.agent.start()
    awaits_name(nginx, partner.site, "renewed.test")
    same("the partner's file", (path.stat().st_ino, path.stat().st_mtime_ns), written)

    restart(nginx.stop, lambda: path.write_text(""))
    refuses("with the empty file of an earlier release")

    partner.restore()
    awaits_verdicts(nginx, partner.peer, "is back", True, True)
    partner.is_emptied()
    refuses("after the partner's revocation")
    restart(nginx.stop, lambda: shutil.rmtree(nginx.files))
    refuses("after a reboot")


def der_certificates(text):
    return b"".join(map(base64.b64decode, re.findall(r"-\n([^-]+)-----END CERT", text)))


class Outlets:
    """Every way in which the agent passes on a partner's CAs. Each returns them in DER, or None if it omits them."""

    def __init__(self, w):
        self.admin, self.store, self.dir = admin_of(w, "agent"), Plugin(w, "AgentSVIDStore"), w.dir
        self.partner = Partner(w, plugins=self.store.block, agent='admin_socket_path = "%s" authorized_delegates = '
                               '["spiffe://a.test/web"]' % self.admin)
        self.agent, self.id = self.partner.agent, self.partner.id.encode()

    def item(self, response, number):
        """The partner's value in a map of the response."""
        return {values(item, 1)[0]: b"".join(values(item, 2)) for item in values(response, number)}.get(self.id)

    def x509_svid(self):
        return self.item(ask(self.agent, X509), 3)

    def x509_bundles(self):
        return self.item(ask(self.agent, API + "FetchX509Bundles"), 2)

    def delegated(self):
        """A delegate gets the bundles of all workloads, and the names that each workload trusts."""
        bundle = self.item(ask(self.agent, DELEGATED + "SubscribeToX509Bundles", path=self.admin), 1)
        svids = ask(self.agent, DELEGATED + "SubscribeToX509SVIDs", field(2, os.getpid()), path=self.admin)
        check(values(svids, 1), "the delegate gets no SVID")
        return bundle if bundle == b"" or self.id in values(svids, 2) else None

    def sds_domains(self, name):
        response = ask(self.agent, SDS + "StreamSecrets", secrets(name, "default"), end=False)
        check(isinstance(response, bytes), "SDS has refused %s: %s" % (name, response))
        domains = values(response, 2, 2, 4, 12, 2, 2, 1)
        return {values(d, 1)[0].decode(): der_certificates(values(d, 2, 2)[0].decode()) for d in domains}

    def sds_all(self):
        return self.sds_domains("ALL").get(self.partner.td)

    def sds_named(self):
        return self.sds_domains(self.partner.id)[self.partner.td]

    def written(self, name, *words):
        tool(OUR_AGENT, *words, "-socketPath", self.agent.sock)
        path = pathlib.Path(self.dir, name)
        return der_certificates(path.read_text()) if path.exists() else None

    def files(self):
        name = "files/" + BUNDLE % self.partner.td
        return self.written(name, "files", "-once", "-split", "-dir", self.dir + "/files")

    def fetch_write(self):
        return self.written("fetch/federated_bundle.0.0.pem", "api", "fetch", "x509", "-write", self.dir + "/fetch")

    def svid_store(self):
        puts = until("the SVID is stored", lambda: self.store.calls("PutX509SVID"), 30)
        bundles = puts[-1].get("federated_bundles")
        return base64.b64decode(bundles[0].get("value", "")) if bundles else None

    def jwt_keys(self):
        """The number of the partner's JWT keys in the Workload API."""
        return len(json.loads(self.item(ask(self.agent, API + "FetchJWTBundles"), 1) or '{"keys": []}')["keys"])


@test("withdrawal-outlets", slow=True)
def outlets(w):
    o = Outlets(w)
    partner, site = o.partner, o.partner.site
    site.cli("entry", "create", "-parentID", "/host", "-spiffeID", "/stored", "-selector", "own:name:a", "-storeSVID",
             "-federatesWith", partner.td)
    ca = base64.b64decode(partner.keys["x509_authorities"][0]["asn1"])

    def describe(der):
        return {None: "omitted", ca: "CA"}.get(der) or ("placeholder" if PLACEHOLDER.encode() in der else der)

    def expect(when, forms):
        for outlet, form in forms.items():
            until("%s is %s when the partner %s" % (outlet.__name__, form, when),
                  lambda: describe(outlet()) == form, 30)

    withdrawn = {**dict.fromkeys((o.x509_svid, o.x509_bundles, o.delegated, o.sds_all, o.svid_store), "omitted"),
                 **dict.fromkeys((o.sds_named, o.files, o.fetch_write), "placeholder")}
    trusted = dict.fromkeys(withdrawn, "CA")
    for event, has_ca, has_jwt_keys in EVENTS:
        expect("is trusted", trusted)
        event(partner)
        forms = dict(trusted if has_ca else withdrawn)
        if event in (Partner.leaves_the_entry, Partner.is_removed):
            forms[o.fetch_write] = "omitted"  # these files have numbers instead of names
        if event is Partner.leaves_the_entry:
            forms[o.svid_store] = "CA"  # that entry still lists the partner
        expect(event.__name__, forms)
        until("the JWT keys follow", lambda: o.jwt_keys() == has_jwt_keys, 30)
        partner.restore()
        site.cli("entry", "edit", "/stored", "-federatesWith", partner.td)


@test("withdrawal-placeholder")
def placeholder(w):
    partner = Partner(w)
    agent, folder = partner.agent, pathlib.Path(w.dir, "files")
    path = folder / (BUNDLE % partner.td)

    def files():
        status, _, log = run([OUR_AGENT, "files", "-once", "-socketPath", agent.sock, "-dir", str(folder)])
        same(log, status, 0)
        return path.read_text() if path.exists() else ""

    def publish(pem):
        partner.site.cli("bundle", "set", "-id", partner.id, stdin=pem)
        until("the partner's CA is written", lambda: files() == pem, 30)

    trusted = until("the partner's CA is written", files, 30)
    partner.is_emptied()
    first = until("the CA is replaced", lambda: files() != trusted and files(), 30)
    has("the placeholder", tool("openssl", "x509", "-in", str(path), "-noout", "-text"), PLACEHOLDER, "CA:TRUE",
        "Dec 31 23:59:59 9999")
    tool("openssl", "verify", "-x509_strict", "-check_ss_sig", "-CAfile", str(path), str(path))
    same("after a restart", files(), first)

    # The partner holds the key of a CA that looks like a placeholder.
    (folder / ".placeholder").write_text("damaged")
    forged = files()
    check(forged not in (first, "damaged", ""), "a damaged placeholder was not replaced")
    (folder / ".placeholder").write_text(first)
    publish(forged)
    partner.is_emptied()
    until("the forged placeholder is withdrawn", lambda: files() == first, 30)

    # Only a stream gets a placeholder, and only for a limited number of trust domains.
    many = ["spiffe://%d.test" % n for n in range(33)]
    for call, names in ("FetchSecrets", many[:1]), ("StreamSecrets", many), ("StreamSecrets", [partner.id + "/x"]):
        same("the status of " + call, ask(agent, SDS + call, secrets(*names), end=call == "FetchSecrets")[0], 3)
    same("placeholders", len(values(ask(agent, SDS + "StreamSecrets", secrets(*many[1:]), end=False), 2)), 32)
    agent.wait_log("sending a CA that trusts nobody", 30)
