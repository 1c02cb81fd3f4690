# SPDX-License-Identifier: Apache-2.0
"""`diff` and `apply` at SPIRE's server, which has no atomic changes, and beside spire-controller-manager."""
import os

from apply_files import (ID, PARTNER, apply, bundle_of, converges, entries_file, entry, many, refused, related,
                         relationship, static_entry, stored)
from lib import STOCK_SERVER, Process, check, create_entry, peer_tool, same, test, until

NOT_ATOMIC = "this apply is not atomic"


def works_with_batches(w, s):
    for td in "z.example", "b.example":
        s.cli("bundle", "set", "-id", "spiffe://" + td, stdin=s.cli("bundle", "show"))
    full = entry("full", ["unix:uid:2", "unix:gid:9", "k8s:ns:a"], x509_svid_ttl=600, jwt_svid_ttl=60, hint="a hint",
                 federates_with=["z.example", "spiffe://" + PARTNER, "b.example"], admin=True, downstream=True,
                 dns_names=["z.example", "a.example", "m.example"], entryExpiry=4102444800,
                 additional_attributes={"jwt_svid_include_jti": True})
    path, folder = entries_file(w, "in/a.json", [full] + many(120)), w.dir + "/in"
    refused(s, path, says="'%s', which has no bundle" % PARTNER)
    w.write("in/f.yaml", relationship(bundle=bundle_of(s)) + relationship("second.example"))
    converges(s, folder, says=[NOT_ATOMIC, "Created 124,"])

    changed = dict(entry("full"), dns_names=["m.example", "z.example", "a.example"])
    renamed = [dict(e, entry_id="new-" + e["entry_id"]) for e in many(119)]
    entries_file(w, "in/a.json", [changed] + renamed)
    w.write("in/f.yaml", relationship(url="https://127.0.0.1:2/", bundle=bundle_of(s)))
    converges(s, folder, "-prune", "-pruneFederation", says="Created 119, changed 2, deleted 121")
    same("the relationships", related(s), {PARTNER: "https://127.0.0.1:2/"})
    changed["additional_attributes"] = full["additional_attributes"]
    entries_file(w, "in/a.json", [changed] + renamed)
    converges(s, folder, says="changed 1")

    by_hand = create_entry(s, "manual", ID + "/node", "unix:user:manual")
    path = entries_file(w, "b.json", [entry("manual")])
    refused(s, path, name="b", says=by_hand)
    apply(s, path, "-adopt", name="b", code=1, says="-adopt needs atomic changes")
    check(by_hand in stored(s), "the similar entry was deleted")


@test("apply-at-spire", cli=True)
def at_spire(w):
    works_with_batches(w, w.server(binary=STOCK_SERVER).start(60))


MANAGER = """apiVersion: spire.spiffe.io/v1alpha1
kind: ControllerManagerConfig
metrics: {bindAddress: "0"}
health: {healthProbeBindAddress: "0"}
clusterName: test
clusterDomain: cluster.local
gcInterval: 1000000000
trustDomain: example.org
spireServerSocketPath: %s
staticManifestPath: %s
"""


@test("apply-like-controller-manager", needs="controller-manager")
def like_controller_manager(w):
    """The same files give the same objects as controller-manager's static mode, except for the entries' IDs."""
    manager = peer_tool("controller-manager")
    ours, theirs = (w.server(name, home=name).start() for name in ("ours", "theirs"))
    os.mkdir(w.dir + "/in")
    documents = [
        relationship(bundle=bundle_of(ours)), static_entry("plain"),
        static_entry("full", selectors=["unix:uid:2", "k8s:pod-label:a:b"], federatesWith=["spiffe://" + PARTNER],
                     x509SVIDTTL="1h30m", jwtSVIDTTL="1.5s", dnsNames=["z.example", "a.example"], hint="a hint",
                     admin=True, downstream=True),
        static_entry("stored", selectors=["aws:name:x"], storeSVID=True)]
    for i, text in enumerate(documents):
        w.write("in/%d.yaml" % i, text.removeprefix("---\n"))
    apply(ours, w.dir + "/in", "-yes")
    config = w.write("manager.yaml", MANAGER % (theirs.sock, w.dir + "/in"))
    process = Process(w, "manager", [manager, "-config", config]).spawn()
    until("controller-manager has created the entries", lambda: len(stored(theirs)) == 3, 30,
          (lambda: not process.alive(), process.log))

    def content(server):
        entries = [dict(e, id="", created_at=0, selectors=sorted(e["selectors"], key=str))
                   for e in stored(server).values()]
        return (sorted(entries, key=lambda e: e["spiffe_id"]["path"]),
                server.call("TrustDomain.ListFederationRelationships"), server.call("Bundle.ListFederatedBundles"))
    same("the objects", content(ours), content(theirs))
