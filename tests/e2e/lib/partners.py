# SPDX-License-Identifier: Apache-2.0
"""Partners in a federation, and the commands that manage them."""
import base64
import json
import re
import time

from consumers import host_agent, mint_peer
from key_types import ML_DSA_CAS
from lib import OWN_UID, same
from sites import Site, authority, web_pair
from web import Web


def export(side, name=None, *flags, url=None):
    """Returns the file and its fingerprint."""
    status, out, err = side.side("federation", "export", "-url", url or side.url, *flags, code=None)
    same(err, status, 0)
    return side.world.write(name or side.td + ".export.json", out), re.search(r"Fingerprint: (\S+)", err)[1]


def said(server, *words, code=0):
    status, out, err = server.cli(*words, code=None)
    same("%s\n%s%s" % (" ".join(words), out, err), status, code)
    return out + err


def add(server, partner, *flags, code=0):
    return said(server, "federation", "add", partner.td, export(partner)[0], "-yes", *flags, code=code)


def states(server):
    listed = json.loads(server.cli("federation", "status", "-output", "json"))["trust_domains"]
    return {domain["trust_domain"]: domain["state"] for domain in listed}


def web_entry(server, parent="/host", *flags):
    server.cli("entry", "create", "-parentID", parent, "-spiffeID", "/web", "-selector", OWN_UID, *flags)


class Partner:
    """The trust domain b.test, as a.test stores it. The entry /web lists it, and so does another user's entry."""

    def __init__(self, world, **agent_options):
        self.site, other = Site(world, "a").start(), Site(world, "b").start()
        self.td, self.peer, self.keys = other.td, mint_peer(other, "partner"), other.call("Bundle.GetBundle")
        self.id = "spiffe://" + self.td
        other.stop()
        self.agent = host_agent(self.site, **agent_options)
        self.site.cli("entry", "create", "-parentID", "/host", "-spiffeID", "/other", "-selector", "unix:uid:4242")
        self.restore()

    def store(self, *kinds, **keys):
        bundle = {"trust_domain": self.td, **{kind: self.keys[kind] for kind in kinds}, **keys}
        result = self.site.call("Bundle.BatchSetFederatedBundle", {"bundle": [bundle]})["results"][0]
        same("the error of storing the bundle", result["status"].get("code", 0), 0)

    def restore(self):
        self.store("x509_authorities", "jwt_authorities")
        for entry in "/other", "/web":
            self.site.cli("entry", "edit", entry, "-federatesWith", self.td)

    def is_removed(self):
        self.site.cli("bundle", "delete", "-id", self.id, "-mode", "dissociate")

    def is_emptied(self):
        self.store()

    def has_only_jwt_keys(self):
        self.store("jwt_authorities")

    def has_only_cas(self):
        self.store("x509_authorities")

    def adds_ml_dsa_cas(self):
        cas = [{"asn1": ca["x5c"][0]} for ca in ML_DSA_CAS]
        self.store("jwt_authorities", x509_authorities=cas + self.keys["x509_authorities"])

    def expires(self, seconds=2):
        """The peer's certificate outlives its CA, as one from a stolen key would. No write marks the moment."""
        der = base64.b64decode(self.keys["x509_authorities"][0]["asn1"])
        not_after = re.findall(rb"\x17\x0d(\d{12})Z", der)[1]
        der = der.replace(not_after, time.strftime("%y%m%d%H%M%S", time.gmtime(time.time() + seconds)).encode())
        self.store("jwt_authorities", x509_authorities=[{"asn1": base64.b64encode(der).decode()}])

    def leaves_the_entry(self):
        self.site.cli("entry", "edit", "/web", "-federatesWith", "")


def status(server, td):
    listed = json.loads(server.cli("federation", "status", "-output", "json"))["trust_domains"]
    return next(domain for domain in listed if domain["trust_domain"] == td)


class WebPartner:
    """The partner b.test, whose bundle a web server serves at "/". `env` makes a server trust that web server."""

    def __init__(self, w):
        self.world, self.env = w, {"SSL_CERT_FILE": authority(w)}
        self.site, self.web = Site(w, "b").start(), Web(w, web_pair(w, "web"))
        self.td, self.bundle, self.roots = self.site.td, self.site.own(), self.site.own_roots()
        self.web.serve("/", self.bundle)

    def file(self, path="/", bundle=None):
        item = dict(trustDomain=self.td, bundleEndpointURL=self.web.base + path, bundleEndpointProfile="https_web",
                    trustDomainBundleFormat="spiffe", trustDomainBundle=bundle or self.bundle)
        return self.world.write("partner.json", json.dumps({"federationRelationships": [item]}))

    def add(self, server, path="/", *flags, code=0):
        return said(server, "federation", "add", self.td, self.file(path), "-yes", *flags, code=code)
