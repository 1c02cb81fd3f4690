# SPDX-License-Identifier: Apache-2.0
"""A partner's ML-DSA CAs reach workloads. Its ML-DSA JWT keys are withheld and reported."""
import base64
import json

from consumers import AUDIENCE, host_agent, mint_peer
from key_types import ML_DSA_CAS, ML_DSA_JWT_KEY, ML_DSA_JWT_SPKI
from lib import OUR_AGENT, OWN_UID, STOCK_SERVER, check, has, same, test, until
from partners import WebPartner, said, states, status
from sites import Site, relate

ROOTS = [ca["x5c"][0] for ca in ML_DSA_CAS]


@test("ml-dsa-partner")
def partner(w):
    b = WebPartner(w)
    a = Site(w, "a", env=b.env).start()
    b.add(a)

    def serves(*keys):
        b.web.serve("/", b.bundle | {"keys": keys})
        a.refresh(b.td)
        return status(a, b.td)

    same("with ML-DSA CAs", serves(*b.bundle["keys"], *ML_DSA_CAS)["state"], "ok")
    same("the roots", a.roots(b.td), sorted(b.roots + ROOTS))
    listed = json.loads(a.cli("bundle", "list", "-id", b.td, "-format", "spiffe"))["keys"]
    same("the listed CAs", [key for key in listed if key["kty"] == "AKP"], ML_DSA_CAS)
    same("with only ML-DSA CAs", serves(*ML_DSA_CAS)["state"], "ok")

    serves(*b.bundle["keys"], ML_DSA_JWT_KEY)
    has("status", said(a, "federation", "status", "-check", code=3), "incomplete", "entry 2: an ML-DSA JWT key")
    same("the JWT keys", len(a.of(b.td)["jwt_authorities"]), 1)
    for key in ML_DSA_JWT_KEY, {"use": "x509-svid", "kty": "LATTICE"}:
        found = serves(key)
        same("with only an unsupported key", (found["state"], a.roots(b.td)), ("incomplete", []))
        has("the problem", found["problem"], "none of the partner's keys")
    b.web.serve("/", "")
    a.stop()
    check("revoked" not in status(a.start(), b.td)["problem"], "a restart claims a revocation")
    has("without keys", serves()["problem"], "revoked all its keys")


@test("ml-dsa-commands")
def commands(w):
    a, b = Site(w, "a").start(), Site(w, "b").start()

    def store(*keys, code=0):
        path = w.write("b.json", json.dumps({"keys": keys}))
        return said(a, "bundle", "set", "-id", b.td, "-path", path, "-format", "spiffe", code=code)

    first = ML_DSA_CAS[0]
    for change in {"pub": ML_DSA_JWT_KEY["pub"]}, {"alg": "ML-DSA-65"}, {"x5c": b.own_roots()}, {"x5c": []}:
        has("another " + next(iter(change)), store(first | change, code=1), "do not match")
    has("a private key", store(first | {"priv": "AA"}, code=1), "private key")
    has("only a JWT key", store(ML_DSA_JWT_KEY, code=1), "an ML-DSA JWT key")
    has("a JWT key among others", store(*ML_DSA_CAS, *b.own()["keys"], ML_DSA_JWT_KEY), "Warning", "an ML-DSA JWT key")
    pem = w.write("b.pem", a.cli("bundle", "list", "-id", b.td).split("*\n")[-1])
    a.cli("bundle", "set", "-id", b.td, "-path", pem)
    same("the roots from PEM", a.roots(b.td), sorted(b.own_roots() + ROOTS))
    has("the local bundle", said(a, "bundle", "append", "-path", pem, "-yes", code=1), "only a partner's bundle")
    relate(a, b.td, b.url, "spiffe://%s/spire/server" % b.td)
    a.refresh(b.td)
    same("https_spiffe beside ML-DSA CAs", states(a), {b.td: "ok"})


@test("ml-dsa-agents", agent=True)
def agents(w):
    """SPIRE's agent and CLI, which predate ML-DSA, parse each bundle as a whole."""
    b = WebPartner(w)
    a, token = Site(w, "a", env=b.env).start(), mint_peer(b.site, "partner").token
    b.web.serve("/", b.bundle | {"keys": [*ML_DSA_CAS, ML_DSA_JWT_KEY, *b.bundle["keys"]]})
    b.add(a)
    both = [host_agent(a, "-federatesWith", b.td),
            w.agent(a, "stock").start(a.cli("token", "generate", "-spiffeID", "/host").split()[1])]
    a.cli("entry", "create", "-parentID", "/host", "-spiffeID", "/db", "-selector", OWN_UID)
    for agent in both:
        until("both SVIDs", lambda: len(agent.x509()) == 2, 30)
        has("the CAs", agent.api("fetch", "x509", code=0), "[spiffe://b.test] CA #4")
        has("the JWT bundles", agent.api("fetch", "jwt", "-audience", AUDIENCE, code=0), "bundle(spiffe://b.test)")
        agent.api("validate", "jwt", "-audience", AUDIENCE, "-svid", token, code=0)


@test("ml-dsa-spire-server", agent=True, cli=True)
def spire_server(w):
    """SPIRE's server passes an ML-DSA JWT key on, which breaks the JWT bundles of SPIRE's agent, not Trefoil's."""
    a, b = Site(w, "a", binary=STOCK_SERVER).start(60), Site(w, "b").start()
    bundle = b.call("Bundle.GetBundle")
    bundle["jwt_authorities"].insert(0, {"key_id": "ml-dsa", "public_key": base64.b64encode(ML_DSA_JWT_SPKI).decode()})
    same("the result", a.call("Bundle.BatchSetFederatedBundle", {"bundle": [bundle]})["results"][0]["status"],
         {"message": "OK"})
    host = "spiffe://a.test/host"
    a.cli("entry", "create", "-parentID", host, "-spiffeID", "spiffe://a.test/web", "-selector", OWN_UID,
          "-federatesWith", "spiffe://b.test")
    ours, stock = (w.agent(a, name, binary=binary).start(a.cli("token", "generate", "-spiffeID", host).split()[1])
                   for name, binary in (("ours", OUR_AGENT), ("stock", None)))
    for agent in ours, stock:
        until("the SVID", agent.x509, 30)
    out = ours.api("fetch", "jwt", "-audience", AUDIENCE, code=0)
    has("the JWT bundles", out, bundle["jwt_authorities"][1]["key_id"])
    check("ml-dsa" not in out, "the workload has the ML-DSA key")
    has("the log", ours.log(), "Skipped an unusable JWT key", "kid=ml-dsa")
    has("SPIRE's agent", stock.api("fetch", "jwt", "-audience", AUDIENCE)[2], "unknown key type")
