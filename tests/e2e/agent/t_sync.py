# SPDX-License-Identifier: Apache-2.0
"""News.Sync, as the server answers it. The agent's side is in t_agent_sync.py."""
import base64
import json
import re
import time

from agent_contacts import received, sequence
from caller_rights import DENIED, UNAUTHENTICATED, code, replace_authority
from cluster import Cluster
from fleet import in_background
from lib import TD, check, create_entry, has, same, test, until
from news import EXHAUSTED, INVALID, NOT_FOUND, SYNC, UNAVAILABLE, Holder, Waiter, b64, keys, name_of, public_key
import wire


def codes(reply):
    return [result["status"].get("code", 0) for result in reply["svids"]["results"]]


def entry(s, name, parent, *more):
    return create_entry(s, name, parent, "t:a", more=("-entryID", name, *more))


def set_foreign(s, hint):
    bundle = dict(s.call("Bundle.GetBundle"), trust_domain="other.org", refresh_hint=hint)
    s.call("Bundle.BatchSetFederatedBundle", {"bundle": [bundle]})


@test("sync-changes")
def changes(w):
    """A response has only what has changed, also after a restore that reuses a revision number."""
    s = w.server().start()
    (who, me), (_, other) = w.attest(s, "a"), w.attest(s, "b")
    set_foreign(s, 100)
    for name, parent in (("one", me), ("two", me), ("theirs", other)):
        entry(s, name, parent)
    a = Holder(s, who)
    same("the first sync", a.changes(), ([TD, "one", "two"], []))
    same("an entry", a.named("one")["entry"], s.call("Entry.GetEntry", {"id": "one"}))
    same("the bundle", a.named(TD)["bundle"], s.call("Bundle.GetBundle"))
    same("no change", a.changes(), ([], []))
    entry(s, "federated", me, "-federatesWith", "spiffe://other.org")
    same("a federated entry", a.changes(), (["federated", "other.org"], []))
    set_foreign(s, 200)
    same("a federated bundle", a.changes(), (["other.org"], ["other.org"]))
    s.cli("bundle", "delete", "-id", "spiffe://other.org", "-mode", "dissociate")
    same("a dissociation", a.changes(), (["federated"], ["federated", "other.org"]))
    s.cli("snapshot", "save", w.dir + "/before")
    for hint in ("first", "second"):
        s.cli("snapshot", "restore", "-yes", w.dir + "/before")
        s.call("Entry.BatchUpdateEntry", {"entries": [{"id": "one", "hint": hint}], "input_mask": {"hint": True}})
        same("the update to " + hint, a.changes(), (["one"], ["one"]))
    s.cli("entry", "delete", "-entryID", "two")
    same("a deletion", a.changes(), ([], ["two"]))
    digest = a.call()["digest"]
    same("the same digest", sorted(s.call(SYNC, {"digest": digest}, who)), ["digest", "news"])
    entry(s, "three", me)
    same("another digest", sorted(s.call(SYNC, {"digest": digest}, who)), ["more", "news"])


@test("sync-large", limit=180, slow=True)
def large(w):
    """Entries that exceed the size of a message arrive in several responses, each of them once."""
    s = w.server().start()
    who, me = w.attest(s, "a")
    parent = {"trust_domain": TD, "path": me.split(TD)[1]}
    for first in range(0, 12000, 1000):
        s.call("Entry.BatchCreateEntry", {"entries": [
            {"parent_id": parent, "spiffe_id": {"trust_domain": TD, "path": "/w%d" % i}, "hint": "h" * 300,
             "selectors": [{"type": "t", "value": "a"}]} for i in range(first, first + 1000)]})
    a = Holder(s, who)
    replies = [a.call()]
    while replies[-1].get("more"):
        check("digest" not in replies[-1], "an incomplete response has a digest")
        replies.append(a.call())
    same("the first item", name_of(replies[0]["items"][0]), TD)
    same("the items", (sum(len(reply["items"]) for reply in replies), len(a.items)), (12001, 12001))
    check(len(replies) >= 5, "%d responses" % len(replies))
    same("no change", a.changes(), ([], []))


@test("sync-mark")
def mark(w):
    """Await accepts the mark of a sync, also of one that renews. A sync does not hide a change from a waiting call."""
    s = w.server(env={"TREFOIL_SET": "news.wait_ms=3600000"}).start()
    who, me = w.attest(s, "a")
    a = Waiter(s, who)

    def sync(request):
        stream = a.begin(SYNC, wire.encode("AgentSyncRequest", request))
        same("the sync", a.status(stream), (0, ""))
        return wire.decode("AgentSyncResponse", a.bodies[stream][5:])["news"]["mark"]
    a.mark = sync({"renewal": {"params": {"csr": w.csr("renewed")[0]}}})
    a.hears("an entry", lambda: entry(s, "one", me))
    after = a.hears("a change that a sync has seen", lambda: (entry(s, "two", me), sync({}))[1])
    same("the marks of both calls", a.mark, after)
    waiters = [Waiter(s, who) for _ in range(3)]
    same("a connection that cannot watch", sorted(s.call(SYNC, {}, who)), ["digest", "items"])
    same("its long poll", code(s, "News.Await", who), EXHAUSTED)
    for waiter in waiters:
        waiter.close()


@test("sync-signs", slow=True)
def signs(w):
    """One call renews and signs, with the checks and the audit records of SPIRE's RPCs."""
    s = w.server(server='audit_log_enabled = true log_format = "json"').start()
    (who, me), (_, other) = w.attest(s, "a"), w.attest(s, "b")
    entry(s, "mine", me)
    entry(s, "theirs", other)
    (csr, key), asked, since = w.csr("renewed"), keys("mine", "theirs"), s.mark()
    a = Holder(s, who)
    reply = a.call(keys=asked, renewal={"params": {"csr": csr}})
    same("the results", codes(reply), [0, NOT_FOUND])
    leaf = base64.b64decode(reply["svids"]["results"][0]["svid"]["cert_chain"][0])
    check(base64.b64decode(asked[0]["public_key"]) in leaf and b"spiffe://%s/mine" % TD.encode() in leaf, "the SVID")
    until("the last audit record is written", lambda: re.search(r'"method":"Sync".*"audit".*\n', s.log(since)), 10)
    records = [json.loads(line) for line in s.log(since).splitlines() if '"type":"audit"' in line]
    same("the audit records", [(r["method"], r["status"], r.get("entry_id")) for r in records],
         [("RenewAgent", "success", None), ("GetBundle", "success", None), ("BatchNewX509SVID", "success", "mine"),
          ("BatchNewX509SVID", "error", "theirs"), ("Sync", "success", None)])
    same("their callers and request IDs", len({(r["caller_id"], r["request_id"]) for r in records}), 1)

    off_curve = public_key()
    bad = [b"", b"junk", off_curve[:-1] + bytes([off_curve[-1] ^ 1]), base64.b64decode(csr),
           public_key("-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:768"), public_key("-algorithm", "X25519")]
    rsa = public_key("-algorithm", "RSA")  # it ends with the modulus, and the five bytes of the exponent 65537
    bad += [rsa[:-1] + b"\x02", rsa[:-6] + bytes([rsa[-6] ^ 1]) + rsa[-5:]]
    good = [rsa, public_key("-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-384")]
    signed = s.call(SYNC, {"sign_only": True, "keys": [{"entry_id": "mine", "public_key": b64(k)} for k in bad + good]},
                    who)
    same("the keys", (list(signed), codes(signed)), (["svids"], [INVALID] * len(bad) + [0] * len(good)))
    batch = s.call("SVID.BatchNewX509SVID", {"params": [{"entry_id": "mine", "csr": asked[0]["public_key"]}]}, who)
    has("a bare key in SPIRE's RPC", batch["results"][0]["status"]["message"], "malformed CSR")
    failed = a.call(keys=asked[:1], renewal={"params": {"csr": "AAAA"}})
    same("a failed renewal", (failed["renewal_status"]["code"], "renewal" in failed, codes(failed)),
         (INVALID, False, [0]))
    for request in ({"hashes": b64(bytes(17))}, {"hashes": b64(bytes(16)), "digest": reply["digest"]},
                    {"hashes": b64(bytes(16 * (2**17 + 1)))}, {"keys": asked[:1] * 501}):
        same("a malformed request", code(s, SYNC, who, request), INVALID)
    renewed = w.save_chain("renewed", reply["renewal"]["svid"]["cert_chain"]), key
    same("the renewed SVID, and then the old one", [code(s, SYNC, x) for x in (renewed, who)], [0, DENIED])
    same("other callers", [code(s, SYNC, x) for x in (None, "tcp", w.mint(s, "w", "spiffe://%s/w" % TD))], [DENIED] * 3)


@test("sync-rights", slow=True)
def rights(w):
    """A deletion, a ban, an eviction, a taint and a revocation act on the next call of an open connection."""
    s = w.server().start()
    agents = {name: w.attest(s, name) for name in ("stays", "ban", "evict")}
    holders = {name: Holder(s, who) for name, (who, _) in agents.items()}
    for name, (_, agent_id) in agents.items():
        entry(s, name, agent_id)
        same("the SVID of " + name, codes(holders[name].call(keys=keys(name))), [0])
    for verb in ("ban", "evict"):
        s.cli("agent", verb, "-spiffeID", agents[verb][1])
        for request in ({}, {"sign_only": True, "keys": keys(verb)}, {"renewal": {"params": {"csr": w.csr("x")[0]}}}):
            same("a call after " + verb, holders[verb].link.call(SYNC, [request])[1], DENIED)
    a = holders["stays"]
    s.cli("entry", "delete", "-entryID", "stays")
    same("a deleted entry", (codes(a.call(keys=keys("stays"))), a.outdated), ([NOT_FOUND], ["stays"]))

    def taints():
        a.call()
        return [root.get("tainted", False) for root in a.named(TD)["bundle"]["x509_authorities"]]
    old = replace_authority(s)
    same("the roots", taints(), [False, False])
    s.cli("localauthority", "x509", "taint", "-authorityID", old)
    same("after a taint", taints(), [True, False])
    s.cli("localauthority", "x509", "revoke", "-authorityID", old)
    same("after a revocation", taints(), [False])
    csr, key = w.csr("renewed")
    chain = a.call(renewal={"params": {"csr": csr}})["renewal"]["svid"]["cert_chain"]
    same("the renewed SVID", code(s, SYNC, (w.save_chain("renewed", chain), key)), 0)
    same("the SVID of the revoked CA", a.link.call(SYNC, [{}])[1], UNAUTHENTICATED)


@test("sync-expiry", slow=True)
def expiry(w):
    """A connection ends with the SVID of its handshake, although a call on it has renewed that SVID."""
    s = w.server(server='agent_ttl = "5s"').start()
    who, me = w.attest(s, "a")
    a = Holder(s, who)
    end_s = s.call("Agent.ListAgents")["agents"][0]["x509svid_expires_at"]
    check("renewal" in a.call(renewal={"params": {"csr": w.csr("renewed")[0]}}), "no renewal")
    until("the SVID has expired", lambda: time.time() > end_s + 1, 20)
    same("the next call", a.link.call(SYNC, [{}])[1], DENIED)


@test("sync-banned-in-flight")
def banned_in_flight(w):
    """Signatures wait for the rate limit of BatchNewX509SVID. An agent that is banned meanwhile gets none."""
    s = w.server().start()
    who, me = w.attest(s, "a")
    request, results = {"keys": keys("none") * 500}, []
    for _ in range(10):  # one is served each second
        in_background(lambda: results.append(code(s, SYNC, who, request)))
    until("the first call is answered", lambda: results, 20)
    s.cli("agent", "ban", "-spiffeID", me)
    until("all calls are answered", lambda: len(results) == 10, 30)
    check(DENIED in results and set(results) <= {0, DENIED}, "codes: %s" % results)


@test("sync-cluster", limit=180, slow=True)
def cluster(w):
    """Hashes count at every node, and a bundle counts as received. Without a leader, only an early renewal fails."""
    c = Cluster(w, n=2, env={"TREFOIL_SET": "contacts.confirm_ms=0"})
    n1, n2 = c.nodes
    signer = c.add("-join", n1.token("-signer"))
    who, me = w.attest(n1, "a")
    entry(n1, "one", me)
    a = Holder(n1, who)
    until("the bundle is received", lambda: a.call() and received(n1, me) == sequence(n1), 30)
    for node in (n2, signer):
        until("%s has the same state" % node.name,
              lambda: code(node, SYNC, who) == 0 and node.call(SYNC, {}, who)["digest"] == a.call()["digest"], 30)
    a.move(signer)
    same("the changes at another node", a.changes(), ([], []))
    until("the signer signs", lambda: "svids" in a.call(keys=keys("one")), 30)
    signer.await_own_authorities()
    since = signer.mark()
    n1.kill()
    n2.kill()
    signer.wait_log("state=alone", 60, since)
    reply = a.call(keys=keys("one"), renewal={"params": {"csr": w.csr("renewed")[0]}})
    same("without a leader", (codes(reply), reply["renewal_status"]["code"]), ([0], UNAVAILABLE))
