# SPDX-License-Identifier: Apache-2.0
"""CAs and keys that Go cannot parse: they enter no bundle, and those that are stored stop no agent."""
import base64
import collections
import json
import os
import pathlib
import re
import ssl

from consumers import host_agent
from lib import (OUR_AGENT, OWN_UID, SEED, SERVER, STOCK_AGENT, check, has, peer_tool, run, same, test, tool, until)
from partners import WebPartner, said, states, status
from plugins import Plugin
from problems import clears, shows
from sites import Site, relate

P256 = "ec", "-pkeyopt", "ec_paramgen_curve:P-256"
# OpenSSL accepts each of these.
FLAWS = {
    "negative": ("negative serial number", "-newkey", *P256, "-set_serial", "-5"),
    "explicit": ("invalid ECDSA parameters", "-newkey", *P256, "-pkeyopt", "ec_param_enc:explicit"),
    "brainpool": ("unsupported elliptic curve", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:brainpoolP256r1"),
    "secp256k1": ("unsupported elliptic curve", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:secp256k1"),
    "uri": ("invalid extension subjectAltName", "-newkey", *P256, "-addext", "subjectAltName=URI:spiffe://a..b"),
}


def make_ca(w, name):
    """Returns the path of the certificate. Its key lies beside it."""
    path = "%s/%s.pem" % (w.dir, name)
    tool("openssl", "req", "-x509", "-nodes", "-days", "9", "-subj", "/CN=" + name, "-out", path,
         "-keyout", path + ".key", "-addext", "keyUsage=critical,keyCertSign,cRLSign",
         *(FLAWS[name][1:] if name in FLAWS else ("-newkey", *P256)))
    return path


def der(path):
    return base64.b64encode(ssl.PEM_cert_to_DER_cert(pathlib.Path(path).read_text())).decode()


def jwk(path):
    """The entry of a P-256 CA in a bundle document."""
    public = tool("openssl", "x509", "-in", path, "-pubkey", "-noout")
    point = base64.b64decode("".join(public.splitlines()[1:-1]))[-64:]
    x, y = (base64.urlsafe_b64encode(part).rstrip(b"=").decode() for part in (point[:32], point[32:]))
    return {"use": "x509-svid", "kty": "EC", "crv": "P-256", "x": x, "y": y, "x5c": [der(path)]}


def error_of(server, method, request):
    link = server.link()
    try:
        replies, code, text, _ = link.call(method, [request])
    finally:
        link.close()
    return text if code != 0 else replies[0]["results"][0]["status"]["message"]


def go_fetches(agent, *names):
    """Waits until SPIRE's CLI, which parses all bundles, gets these identities. Returns its output."""
    def fetched():
        code, out, _ = run([STOCK_AGENT, "api", "fetch", "x509", "-socketPath", agent.sock])
        found = sorted(re.findall(r"(?m)^SPIFFE ID:.*/(\w+)$", out))
        return code == 0 and found == sorted(names) and out
    return until("a workload in Go gets %s" % (names,), fetched, 30, (lambda: not agent.alive(), agent.log))


def use_upstream(site, root):
    plugin = 'UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s" key_file_path = "%s.key" } }'
    config = pathlib.Path(site.conf)
    config.write_text(config.read_text().replace("plugins {", "plugins {\n" + plugin % (root, root)))
    return site


def upgrade(site):
    site.stop()
    site.argv[0] = SERVER
    return site.start()


@test("unusable-go-verdicts", needs="trust", limit=600)
def go_verdicts(w):
    """The server refuses each generated CA and key that Go refuses, and each ordinary one only if Go does."""
    s, tally = w.server().start(), collections.Counter()
    out = tool(peer_tool("trust"), "authorities", "-roots", "/etc/ssl/certs/ca-certificates.crt", "-seed", str(SEED),
               "-n", os.environ.get("MUTATIONS", "10000"))
    cases, wrong = [json.loads(line) for line in out.splitlines()], []
    for at in range(0, len(cases), 500):
        part = cases[at:at + 500]
        bundles = [{"trust_domain": "b.test"} | ({"x509_authorities": [{"asn1": c["der"]}]} if c["kind"] == "cert" else
                                                 {"jwt_authorities": [{"key_id": "k", "public_key": c["der"]}]})
                   for c in part]
        # No such bundle is stored, so a usable one fails only after the check.
        results = s.call("Bundle.BatchUpdateFederatedBundle", {"bundle": bundles})["results"]
        for case, result in zip(part, results, strict=True):
            ours, gos = result["status"]["message"] == "bundle not found", "error" not in case
            tally[ours, gos] += 1
            # An empty item, and several certificates in one item, are SPIRE's own forms.
            is_list = case["kind"] == "cert" and (not case["der"] or "trailing data" in case.get("error", ""))
            if ours != gos and (case["ordinary"] or ours and not is_list):
                wrong.append("Go: %s\nTrefoil: %s\n%s" % (case.get("error"), result["status"]["message"], case["der"]))
    check(not wrong, lambda: "%d verdicts differ:\n%s" % (len(wrong), "\n".join(wrong[:5])))
    check(min(tally[True, True], tally[False, False]) > len(cases) / 10, "the cases are one-sided: %s" % tally)
    w.note = "both accept %d, both refuse %d, only Go accepts %d" % (
        tally[True, True], tally[False, False], tally[False, True])


@test("unusable-refused")
def refused(w):
    """Each way by which an administrator stores a CA."""
    a = Site(w, "a").start()
    roots = a.own_roots()
    for name, (cause, *_) in FLAWS.items():
        path = make_ca(w, name)
        bundle = {"trust_domain": "b.test", "x509_authorities": [{"asn1": der(path)}]}
        relationship = {"trust_domain": "b.test", "bundle_endpoint_url": "https://localhost:1/", "https_web": {},
                        "trust_domain_bundle": bundle}
        for method, request in (
                ("Bundle.AppendBundle", {"x509_authorities": bundle["x509_authorities"]}),
                *(("Bundle.Batch%sFederatedBundle" % v, {"bundle": [bundle]}) for v in ("Create", "Update", "Set")),
                *(("TrustDomain.Batch%sFederationRelationship" % v, {"federation_relationships": [relationship]})
                  for v in ("Create", "Update"))):
            has("%s of %s" % (method, name), error_of(a, method, request), cause)
        file = w.write("partner.json", json.dumps({"federationRelationships": [dict(
            trustDomain="b.test", bundleEndpointURL="https://localhost:1/", bundleEndpointProfile="https_web",
            trustDomainBundleFormat="pem", trustDomainBundle=pathlib.Path(path).read_text())]}))
        for words in (("bundle", "set", "-id", "b.test", "-path", path), ("bundle", "append", "-path", path, "-yes"),
                      ("federation", "add", "b.test", file, "-yes"), ("apply", "-set", "partners", "-f", file)):
            has("%s of %s" % (words[:2], name), said(a, *words, code=1), cause)
    same("what is stored", (a.own_roots(), states(a)), (roots, {}))


@test("unusable-own-ca")
def own_ca(w):
    """A server does not start with a root that would stop SPIRE's agents, whoever has made it."""
    composer = Plugin(w, "CredentialComposer")
    w.write("own/extension", json.dumps({"oid": "1.3.6.1.5.5.7.1.1", "value": "MAA=", "critical": True}))
    for server, phrases in ((use_upstream(Site(w, "a"), make_ca(w, "uri")), ("the upstream root", "subjectAltName")),
                            (w.server(plugins=composer.block), ("CredentialComposer", "must not be critical"))):
        same("the exit status", server.spawn().exit_code(), 1)
        has(server.name, server.log(), "is unusable", *phrases)


@test("unusable-from-partner", agent=True)
def from_partner(w):
    """The partner's other changes still arrive, and SPIRE's agent keeps syncing."""
    b = WebPartner(w)
    a = Site(w, "a", env=b.env | {"TREFOIL_SET": "federation.poll_ms=200"}).start()
    token = a.cli("token", "generate", "-spiffeID", "/host").split()[1]
    b.add(a)
    a.cli("entry", "create", "-parentID", "/host", "-spiffeID", "/web", "-selector", OWN_UID, "-federatesWith", b.td)
    agent = w.agent(a).start(token)
    go_fetches(agent, "web")

    good, bad = make_ca(w, "good"), make_ca(w, "negative")
    b.web.serve("/", b.bundle | {"keys": b.bundle["keys"] + [jwk(bad), jwk(good)]})
    until("the usable CA is stored", lambda: der(good) in a.roots(b.td), 20)
    a.cli("entry", "create", "-parentID", "/host", "-spiffeID", "/db", "-selector", OWN_UID)
    go_fetches(agent, "web", "db")
    same("the roots", a.roots(b.td), sorted(b.roots + [der(good)]))
    has("status", said(a, "federation", "status", "-check", code=3), "incomplete", "CN=negative", "negative serial")

    b.web.serve("/", b.bundle | {"keys": [jwk(bad)]})
    until("a document without a usable key fails", lambda: states(a) == {b.td: "failing"}, 20)
    same("the roots", a.roots(b.td), sorted(b.roots + [der(good)]))
    b.web.serve("/", b.bundle)
    until("the partner has removed the CA", lambda: states(a) == {b.td: "ok"}, 20)


@test("unusable-stored", agent=True, needs="0.6.0", limit=240)
def stored(w):
    """Release 0.6.0 has stored such CAs in both kinds of bundle. Both agents recover without a restart."""
    a = Site(w, "a", binary=peer_tool("0.6.0")).start()
    good, bad = make_ca(w, "good"), make_ca(w, "explicit")
    a.cli("bundle", "set", "-id", "b.test", "-path", good)
    agents = [host_agent(a, "-federatesWith", "b.test"),
              w.agent(a, "stock").start(a.cli("token", "generate", "-spiffeID", "/host").split()[1])]
    for agent in agents:
        go_fetches(agent, "web")
    both = [{"asn1": der(good)}, {"asn1": der(bad)}]
    a.call("Bundle.BatchSetFederatedBundle", {"bundle": [{"trust_domain": "b.test", "x509_authorities": both}]})
    a.call("Bundle.AppendBundle", {"x509_authorities": [{"asn1": der(make_ca(w, "negative"))}]})
    until("the old release stops a workload in Go", lambda: agents[0].api("fetch", "x509")[0] != 0, 20)

    upgrade(a).cli("entry", "create", "-parentID", "/host", "-spiffeID", "/db", "-selector", OWN_UID)
    for agent in agents:
        has("the partner's usable CA", go_fetches(agent, "web", "db"), "[spiffe://b.test] CA #1")
    same("the stored CAs", a.roots("b.test"), sorted(ca["asn1"] for ca in both))
    has("the partner's state", status(a, "b.test")["problem"], "CN=explicit", "invalid ECDSA parameters")
    document = tool("curl", "-sk", a.url)
    same("the CAs at the bundle endpoint", document.count("x5c"), 1)
    same("the CAs for a new agent", a.cli("bundle", "show").count("BEGIN"), 1)

    remedy = shows(a, "unusable_ca", "negative serial number")["remedy"]
    a.cli(*re.search(r"`trefoil ([^`]*)`", remedy)[1].split(), "-emergency", "-yes", "-svidWait", "1s")  # no long waits
    clears(a, "unusable_ca")
    a.cli("bundle", "set", "-id", "b.test", "-path", good)
    same("the state", states(a), {"b.test": "manual"})
    for agent in agents:
        go_fetches(agent, "web", "db")


@test("unusable-stored-root", needs="0.6.0")
def stored_root(w):
    """A fleet without Go programs may depend on such a root, so it stays, also through a rotation."""
    a = use_upstream(Site(w, "a", binary=peer_tool("0.6.0")), make_ca(w, "uri")).start()
    appended = [{"asn1": der(make_ca(w, name))} for name in ("good", "brainpool")]
    a.call("Bundle.AppendBundle", {"x509_authorities": appended})
    upgrade(a).authority("activate", "-authorityID", a.new_root())
    same("the roots", a.own_roots(), sorted(der("%s/%s.pem" % (w.dir, name)) for name in ("uri", "good")))
    agent = host_agent(a)
    until("a workload gets its SVID",
          lambda: "/web" in run([OUR_AGENT, "api", "fetch", "x509", "-socketPath", agent.sock])[1], 20)
    shows(a, "unusable_ca", "CN=uri")


@test("partner-own-bundle", slow=True)
def own_bundle(w):
    """The partner's URL begins to serve our own bundle, or a third one. An upstream root names no trust domain."""
    b, third = WebPartner(w), Site(w, "staging").start().own()
    for a in Site(w, "a", env=b.env), use_upstream(Site(w, "nested", env=b.env), make_ca(w, "root")):
        b.web.serve("/", b.bundle)
        b.add(a.start())
        for document, owner in (a.own(), a.td), (third, "staging.test"):
            b.web.serve("/", document | {"spiffe_sequence": 100})
            a.refresh(b.td, code=1)
            same("the roots", a.roots(b.td), b.roots)
            has("status", said(a, "federation", "status", "-check", code=3), "foreign", "only CAs of " + owner)
        b.web.serve("/", b.bundle)
        same("the answer", a.refresh(b.td), "Bundle refreshed\n")
        same("in JSON", a.cli("federation", "refresh", "-id", b.td, "-output", "json"), '{"code":0,"message":"OK"}\n')
        same("the state", states(a), {b.td: "ok"})

        relate(a, "c.test", b.web.base + "/")  # no bundle is stored
        b.web.serve("/", a.own())
        a.refresh("c.test", code=1)
        same("the first fetch", a.roots("c.test"), [])


@test("partner-fetch-before-store", slow=True)
def fetch_before_store(w):
    """`federation add` stores nothing of a wrong endpoint, and no revoked CA of an old file, not even briefly."""
    b = WebPartner(w)
    a = Site(w, "a", env=b.env).start()
    before = a.cli("history")
    for document in a.own(), Site(w, "staging").start().own(), {"keys": []}:
        b.web.serve("/wrong", document)
        has("add", b.add(a, "/wrong", code=1), "nothing was added")
    same("the history", a.cli("history"), before)

    old = b.bundle | {"keys": b.bundle["keys"] + [jwk(make_ca(w, "revoked"))]}
    said(a, "federation", "add", b.td, b.file(bundle=old), "-yes")
    same("the roots", a.roots(b.td), b.roots)
    check("Bundle refreshed\" subsystem_name=bundle_client" not in a.log(), "a refresh had to correct the bundle")


@test("append-intermediate")
def append_intermediate(w):
    s, root, ca = w.server().start(), make_ca(w, "root"), w.dir + "/ca.crt"
    tool("openssl", "req", "-x509", "-newkey", *P256, "-nodes", "-days", "9", "-subj", "/CN=ca", "-out", ca,
         "-keyout", "/dev/null", "-CA", root, "-CAkey", root + ".key", "-addext", "keyUsage=critical,keyCertSign")
    has("append", said(s, "bundle", "append", "-path", ca, code=1), "It is an intermediate CA", "pass -yes")
    has("the root", said(s, "bundle", "append", "-path", root), "now has 2 CAs")
    has("confirmed", said(s, "bundle", "append", "-path", ca, "-yes"), "now has 3 CAs")
