# SPDX-License-Identifier: Apache-2.0
"""The features and the output of SPIRE 1.16 with running servers. t_config_current.py has the table of keys."""
import json
import os
import re

from cluster import Cluster
from lib import SERVER, TD, answer, check, create_entry, has, run, same, test, until
from news import keys
from shared_settings import Apart
from sites import Site

BOOTSTRAPPED = """federates_with "%s" { bundle_endpoint_url = "%s" bootstrap_bundle_path = "%s" %s
  bundle_endpoint_profile "https_spiffe" { endpoint_spiffe_id = "spiffe://%s/spire/server" } }"""


def bootstrapped(other, path, more=""):
    return BOOTSTRAPPED % (other.td, other.url, path, more, other.td)


@test("audit-exclude-agent-sync", slow=True)
def exclude_agent_sync(w):
    node = Cluster(w, 1, server="audit_log_enabled = true").nodes[0]
    who, agent_id = w.attest(node, "a")
    entry = create_entry(node, "w", agent_id, "unix:uid:1")
    node.cli("bundle", "set", "-id", "b.test", stdin=node.cli("bundle", "show"))
    syncs = {"Bundle.GetBundle": {}, "Bundle.GetFederatedBundle": {"trust_domain": "b.test"},
             "Entry.GetAuthorizedEntries": {}, "Entry.SyncAuthorizedEntries": {}, "News.Sync": {"keys": keys(entry)}}

    def records():
        since, link = node.mark(), node.link(who)
        for method, request in syncs.items():
            answer(link.call(method, [request]), method)
        link.call("Bundle.GetFederatedBundle", [{"trust_domain": "missing.test"}])
        link.close()
        node.call("Bundle.GetBundle")
        node.call("Bundle.CountBundles")
        node.wait_log("method=CountBundles", 10, since)
        return set(re.findall(r" method=(\w+) .* status=(\w+) .*type=audit", node.log(since)))

    always = {("GetFederatedBundle", "error"), ("BatchNewX509SVID", "success"), ("CountBundles", "success")}
    same("records by default", records(), always | {(method.split(".")[1], "success") for method in syncs})
    node.cli("settings", "set", "server.audit_log_exclude_agent_sync=true")
    same("records with the key", records(), always)


@test("federation-bootstrap-bundle")
def bootstrap_bundle(w):
    other = Site(w, "other").start()
    site = Site(w, "site", [bootstrapped(other, w.dir + "/first.pem")]).start()
    right, wrong = other.cli("bundle", "show"), site.cli("bundle", "show")

    def fails(phrase):
        has("the refresh", site.refresh(other.td, code=None)[2], phrase)

    fails("cannot read bootstrap_bundle_path")
    os.mkfifo(w.dir + "/first.pem")
    fails("is not a regular file")
    os.unlink(w.dir + "/first.pem")
    for text, phrase in (("", "cannot parse"), (json.dumps(other.own()), "bootstrap_bundle_format is pem"),
                         (wrong, "failed to fetch")):
        w.write("first.pem", text)
        fails(phrase)
    same("the bundle before the first fetch", site.of(other.td), None)
    w.write("first.pem", wrong + right)
    site.refresh(other.td)
    same("the stored roots are the fetched ones", site.roots(other.td), other.own_roots())

    site.cli("bundle", "set", "-id", other.td, stdin=wrong)
    fails("failed to fetch")
    site.cli("bundle", "set", "-id", other.td, stdin='{"keys": []}')
    fails("has no X.509 authority")
    site.cli("bundle", "delete", "-id", other.td)
    site.refresh(other.td)
    os.unlink(w.dir + "/first.pem")
    site.stop()
    site.start().refresh(other.td)


@test("federation-bootstrap-race")
def bootstrap_race(w):
    """A bundle that an administrator stores while the first fetch hangs is not replaced."""
    other = Site(w, "other").start()
    damaged = "-----BEGIN CERTIFICATE-----\n!\n-----END CERTIFICATE-----\n"
    path = w.write("first.pem", other.cli("bundle", "show") + damaged)
    other.freeze()
    site = Site(w, "site", [bootstrapped(other, path)]).start()
    site.wait_log("Skipped a part of the bootstrap trust bundle", 10)
    site.cli("bundle", "set", "-id", other.td, "-path", site.save())
    other.resume()
    site.wait_log("Scheduling next bundle refresh", 40)
    same("the stored roots", site.roots(other.td), site.own_roots())


@test("federation-bootstrap-cluster", slow=True)
def bootstrap_cluster(w):
    """The keys are shared settings, and a member without the file uses the bundle that another member has stored."""
    other = Site(w, "other").start()
    first, second = Apart(w, 2).nodes
    os.rename(other.save(), second.home + "/first.json")
    first.cli("settings", "set", *("server.federation.federates_with.other.test." + setting for setting in (
        "bundle_endpoint_url=" + other.url, "bootstrap_bundle_path=first.json", "bootstrap_bundle_format=spiffe",
        "bundle_endpoint_profile.https_spiffe.endpoint_spiffe_id=spiffe://other.test/spire/server")))
    second.cli("federation", "refresh", "-id", other.td)
    until("the bundle is replicated", lambda: other.td in first.cli("bundle", "list"), 10)
    first.cli("federation", "refresh", "-id", other.td)


@test("apply-current-spire")
def current_output(w):
    """The WIT fields are valid input, and draw a warning only if they have a value."""
    s = w.server().start()
    entry_id = create_entry(s, "w", "spiffe://%s/n" % TD, "unix:uid:1")
    shown = json.loads(s.cli("entry", "show", "-output", "json"))["entries"][0]
    data = {"entry_id": entry_id, "spiffe_id": "spiffe://%s/w" % TD, "parent_id": "spiffe://%s/n" % TD,
            "selectors": shown["selectors"]}
    bundle = dict(json.loads(s.cli("bundle", "show", "-output", "json")), trust_domain="b.test")
    apply = ("apply", "-yes", "-set", "s", "-adopt", "-f")

    def entries(entry):
        return lambda n: {"entries": [dict(entry, wit_svid_ttl=60 * n)]}

    def listed(n):
        return {"next_page_token": "", "federation_relationships": [{
            "trust_domain": "b.test", "bundle_endpoint_url": "https://127.0.0.1:1", "https_web": {},
            "trust_domain_bundle": dict(bundle, wit_authorities=bundle["jwt_authorities"] * n)}]}

    for words, document in ((("entry", "update", "-data"), entries(data)), (apply, entries(data)),
                            (apply, entries(shown)), (apply, listed)):
        for n in (0, 1):
            status, _, err = s.cli(*words, w.write("in.json", json.dumps(document(n))), code=None)
            check((status, err.count("Warning"), err.count("WIT-SVIDs are not supported")) == (0, n, n), err)
    stored = json.loads(s.cli("bundle", "list", "-id", "b.test", "-output", "json"))
    same("the JWT keys", stored["jwt_authorities"], bundle["jwt_authorities"])


@test("apply-classes")
def classes(w):
    """Every user of the reader refuses mixed classes. test_desired.c has the table of inputs."""
    def write(**class_of):
        return w.write("list.json", json.dumps({"apiVersion": "v1", "kind": "List", "items": [{
            "apiVersion": "spire.spiffe.io/v1alpha1", "kind": "ClusterStaticEntry", "metadata": {"name": name},
            "spec": {"className": class_name, "spiffeID": "spiffe://%s/%s" % (TD, name),
                     "parentID": "spiffe://%s/n" % TD, "selectors": ["unix:uid:1"]}}
            for name, class_name in class_of.items()]}))

    def names():
        return sorted(entry["spiffe_id"]["path"] for entry in s.call("Entry.ListEntries")["entries"])

    path = write(a="x", b="y")
    s = w.server(server='initial_entries = "%s"' % path)
    for command in ("validate", "run"):
        status, out, err = run([SERVER, command, "-config", s.conf])
        check(status == 1 and "different controllers" in out + err, out + err)
    write(a="x")
    s.start().stop()
    write(a="x", b="y", c="")
    s.start()  # a server with state does not read the file
    flags = ("-set", "initial", "-prune", "-f", path)
    for command in ("diff", "apply"):
        for more, phrase in (((), "different controllers"), (("-className", "z"), "no resource has the class")):
            status, _, err = s.cli(command, *flags, *more, code=None)
            check(status == 1 and phrase in err, err)
    s.cli("diff", *flags, "-className", "x")
    same("the entries after the refusals", names(), ["/a"])
    s.cli("apply", *flags, "-className", "y", "-className", "", "-allowDelete", "1")
    same("the entries of the chosen classes", names(), ["/b", "/c"])
