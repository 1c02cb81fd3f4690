# SPDX-License-Identifier: Apache-2.0
"""`export entries`, initial_entries, and the input formats against real servers. test_desired.c has the mistakes."""
import json
import os
import shutil

from cluster import Cluster, Node, entries, one_cluster
from lib import SERVER, STOCK_SERVER, TD, Process, check, has, peer_tool, run, same, test, until
from pods import Pods
from sites import Site
from spire import Host

ID = "spiffe://" + TD
RESOURCE = """apiVersion: spire.spiffe.io/v1alpha1
kind: %s
metadata:
  name: %s
spec:
%s"""


def entry(name, **more):
    return {"entry_id": name, "spiffe_id": ID + "/" + name, "parent_id": ID + "/node",
            "selectors": [{"type": "unix", "value": "uid:1"}], **more}


def entry_file(w, name, *items, **more):
    return w.write(name, json.dumps({"entries": items, **more}, indent=1))


def partner(server):
    """A relationship whose first bundle has real keys. Nothing listens at its endpoint."""
    return {"trustDomain": "b.test", "bundleEndpointURL": "https://127.0.0.1:1", "trustDomainBundleFormat": "spiffe",
            "bundleEndpointProfile": "https_spiffe", "endpointSPIFFEID": "spiffe://b.test/spire/server",
            "trustDomainBundle": json.loads(server.cli("bundle", "show", "-format", "spiffe"))}


def exported(server, *flags):
    return json.loads(server.cli("export", "entries", *flags))["entries"]


def ids(server, *flags):
    return [e["entry_id"] for e in exported(server, *flags)]


FULL = entry("full", x509_svid_ttl=600, jwt_svid_ttl=60, entryExpiry=5000000000, federates_with=["b.test"], admin=True,
             downstream=True, dns_names=["z.test", "a.test"], store_svid=True, hint="caf\u00e9 \"<\x1b\u202e>\"",
             selectors=[{"type": "unix", "value": "gid:2"}, {"type": "unix", "value": "uid:1"}])


@test("export-entries")
def export_entries(w):
    s = w.server().start()
    same("an empty export", exported(s), [])
    items = [dict(FULL, additional_attributes={"jwt_svid_include_jti": True}),
             entry("ns.a", spiffe_id=ID + "/ns/a", additional_attributes={"disable_x509_svid_prefetch": True})]
    s.cli("apply", "-yes", "-set", "a", "-f", entry_file(w, "a.json", *items, federationRelationships=[partner(s)]))
    s.cli("apply", "-set", "ab", "-f", entry_file(w, "ab.json", entry("x", spiffe_id=ID + "/ns/ab")))
    s.cli("entry", "create", "-data", entry_file(w, "hand.json", entry("hand"), entry("registrar.c.pod")))
    token = s.cli("token", "generate", "-spiffeID", ID + "/alias").split()[1]

    same("every field", exported(s, "-set", "a"), items)
    same("all entries", ids(s), ["set.a.full", "hand", "set.a.ns.a", "set.ab.x"])
    same("-path", ids(s, "-path", "/ns/a"), ["set.a.ns.a"])
    _, out, err = s.cli("export", "entries", code=None)
    check(token not in out and "\x1b" not in out and "\u202e" not in out, "a token or a control character: " + out)
    has("the note", err, "Left out 2 entries")
    for flags in (["-set", ""], ["-set", "a.b"], ["-set", "a", "-unmanaged"], ["-path", "ns"]):
        same("the output with %s" % flags, s.cli("export", "entries", *flags, code=1), "")

    s.cli("diff", "-set", "a", "-prune", "-f", "-", stdin=s.cli("export", "entries", "-set", "a"))
    s.cli("diff", "-set", "partners", "-f", "-", stdin=s.cli("federation", "list", "-output", "json"))
    s.cli("apply", "-set", "a", "-adopt", "-f", "-", stdin=s.cli("export", "entries", "-unmanaged"))
    same("after -adopt", ids(s, "-set", "a"), ["full", "hand", "ns.a"])
    status, _, err = s.cli("diff", "-set", "a", "-prune", "-f", "-", code=None,
                           stdin=s.cli("entry", "show", "-output", "json"))
    same("the diff of entry show: " + err, status, 0)
    has("the warning", err, "skipped 3 entries")

    other = w.server("other", home="other").start()
    other.cli("apply", "-yes", "-set", "a", "-f", "-", stdin=s.cli("federation", "list", "-output", "json"))
    same("the listed bundle", other.cli("bundle", "list", "-format", "spiffe"),
         s.cli("bundle", "list", "-format", "spiffe"))


@test("export-entries-at-spire", cli=True)
def export_at_spire(w):
    host = Host(w)
    host.runs(STOCK_SERVER)
    host.cli("federation", "create", "-data", w.write("b.json", json.dumps(
        {"federationRelationships": [partner(host)]})))
    host.stock_cli("entry", "create", "-data", entry_file(w, "a.json", dict(FULL, entry_id="set.a.full")))
    same("every field", exported(host, "-set", "a"), [FULL])
    for name, command in ("a", ["entry", "show"]), ("partners", ["federation", "list"]):
        host.cli("diff", "-set", name, "-f", "-", stdin=host.stock_cli(*command, "-output", "json"))

    host.edit(r"server \{", 'server { initial_entries = "%s"\n' % entry_file(w, "initial.json", entry("ci")))
    host.move()
    same("the entries after an import", ids(host), ["set.a.full"])


@test("input-like-controller-manager", needs="controller-manager")
def like_controller_manager(w):
    """The same files give the same entries and relationships as the static mode of the real program."""
    program = peer_tool("controller-manager")
    ours, theirs = (w.server(name, home=name).start() for name in ("ours", "theirs"))
    folder = os.path.join(w.dir, "manifests")
    os.mkdir(folder)
    base = "  spiffeID: %s/%%s\n  parentID: %s/node\n" % (ID, ID)
    specs = {
        "least": "  selectors: [unix:uid:1]\n",
        "full": "  selectors:\n  - k8s:sa:b\n  - k8s:pod-label:a:b\n  x509SVIDTTL: 1h30m\n  jwtSVIDTTL: 90.9s\n"
                "  dnsNames: [z.test, a.test]\n  federatesWith: [spiffe://b.test]\n  hint: 'yes'\n  admin: yes\n"
                "  downstream: true\n  storeSVID: true\n",
        "merged": "  <<: {selectors: [unix:uid:2], hint: a, admin: true}\n  hint: b\n  x509SVIDTTL: 0s\n",
    }
    for name, spec in specs.items():
        w.write("manifests/%s.yaml" % name, RESOURCE % ("ClusterStaticEntry", name, base % name + spec))
    site = Site(w, "c").start()
    w.write("manifests/c.yaml", site.cli("federation", "export", "-url", site.url, "-output", "yaml"))
    w.write("manifests/b.yaml", RESOURCE % ("ClusterFederatedTrustDomain", "b", (
        "  trustDomain: b.test\n  bundleEndpointURL: https://127.0.0.1:1/bundle\n  bundleEndpointProfile:\n"
        "    type: https_spiffe\n    endpointSPIFFEID: spiffe://b.test/spire/server\n  trustDomainBundle: '%s'\n"
        % json.dumps(partner(ours)["trustDomainBundle"]))))
    config = w.write("manager.yaml", json.dumps({
        "apiVersion": "spire.spiffe.io/v1alpha1", "kind": "ControllerManagerConfig", "clusterName": "c",
        "trustDomain": TD, "spireServerSocketPath": theirs.sock, "staticManifestPath": folder, "gcInterval": 10**9,
        "metrics": {"bindAddress": "0"}, "health": {"healthProbeBindAddress": "0"}}))
    manager = Process(w, "manager", [program, "-config", config], {"ENABLE_WEBHOOKS": "false"})
    manager.spawn()
    ours.cli("apply", "-set", "a", "-f", folder, "-yes")
    until("the controller-manager has created the entries", lambda: len(ids(theirs)) == len(specs), 60,
          (lambda: not manager.alive(), manager.log))
    same("the entries", *([dict(e, entry_id="") for e in exported(s)] for s in (ours, theirs)))
    until("the exported file works", lambda: not theirs.cli("federation", "refresh", "-id", site.td, code=None)[0], 20)
    for td in "b.test", site.td:
        same(td, *(s.cli("federation", "show", "-trustDomain", td, "-output", "json") for s in (ours, theirs)))


def initial(path):
    return '  initial_entries = "%s"' % path


@test("initial-entries")
def initial_entries(w):
    path = os.path.join(w.dir, "initial.json")
    s = w.server(server=initial(path))
    many = [entry("e%d" % i, hint="x" * 1000) for i in range(1100)]
    for items, phrases in (
            (None, ["initial.json: cannot read it: no such file"]),
            ([entry("a", admn=True), entry("b", spiffe_id="spiffe://b.test/b")],
             ["initial.json:13: unknown key", "and 1 more"]),
            ([entry("a", federates_with=["b.test"])], ["initial.json:3: the entry federates with"]),
            (many, ["1100 entries, and do not fit into one write"])):
        if items:
            entry_file(w, "initial.json", *items)
        for command in ("validate", "run"):
            status, out, err = run([SERVER, command, "-config", s.conf])
            same("the exit status of " + command, status, 1)
            has(command, out + err, "initial_entries: ", *phrases)
            check(not os.path.exists(s.data), "the data directory was created")

    relationship = partner(w.server("b", home="b").start())
    entry_file(w, "initial.json", FULL, entry("gone"), federationRelationships=[relationship])
    same("validate", run([SERVER, "validate", "-config", s.conf])[0], 0)
    s.start().cli("diff", "-set", "initial", "-prune", "-f", path)
    has("the history", s.cli("history"), "initial_entries")
    s.cli("entry", "delete", "-entryID", "set.initial.gone")
    s.kill()
    same("after a restart", ids(s.start()), ["set.initial.full"])
    s.stop()
    os.remove(path)
    same("validate without the file", run([SERVER, "validate", "-config", s.conf])[0], 0)
    same("after a restart without the file", ids(s.start()), ["set.initial.full"])


@test("initial-entries-killed", slow=True)
def killed(w):
    path = entry_file(w, "initial.json", entry("a"), entry("b"))
    for point in ("initial.before_write", "initial.after_write"):
        s = w.server(point, home=point, server=initial(path), env={"TREFOIL_FAULT": point + ":1:kill"})
        s.spawn()
        same("the exit status", s.exit_code(), -9)
        s = w.server(point, home=point, server=initial(path)).start()
        same("after a kill at " + point, ids(s), ["set.initial.a", "set.initial.b"])
        s.cli("entry", "delete", "-entryID", "set.initial.a")
        s.kill()
        same("after a deletion", ids(s.start()), ["set.initial.b"])
        s.stop()


@test("initial-entries-cluster")
def in_a_cluster(w):
    path = entry_file(w, "initial.json", entry("a"), entry("b"))
    c = Cluster(w, 1, server=initial(path))
    first = c.nodes[0]
    first.cli("entry", "delete", "-entryID", "set.initial.a")
    first.stop()
    first.start("-bootstrap")
    joined = c.join()
    one_cluster(c.nodes)
    same("after a restart and a join", ids(joined), ["set.initial.b"])

    snapshot = os.path.join(w.dir, "snapshot")
    first.cli("snapshot", "save", snapshot)
    for node in c.nodes:
        node.kill()
    restored = Node(w, "n1", server=initial(path))
    keys = shutil.move(first.data + "/keys.json", w.dir)
    shutil.rmtree(first.data)
    status, _, err = run([SERVER, "snapshot", "restore", snapshot, "-dataDir", first.data, "-as", "n1"])
    same("the restore: " + err, status, 0)
    shutil.move(keys, first.data)
    same("after a restore", ids(restored.start("-bootstrap")), ["set.initial.b"])


@test("initial-entries-pods", limit=240, needs="kube")
def in_pods(w):
    path = entry_file(w, "initial.json", entry("a"), entry("b"))
    pods = Pods(w)
    for pod in pods.all:
        with open(pod.conf) as f:
            w.write(pod.conf, f.read().replace("server {", "server {\n" + initial(path), 1))
        pod.create()
    pods.one_cluster()
    same("the entries", sorted(entries(pods.all[0])), ["/a", "/b"])
    pods.all[0].cli("entry", "delete", "-entryID", "set.initial.a")
    pods.all[0].crash(wipe=True)
    pods.all[0].run()
    pods.one_cluster()
    same("after the first pod has lost its volume", sorted(entries(pods.all[0])), ["/b"])
