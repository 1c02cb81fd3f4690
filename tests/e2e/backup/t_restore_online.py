# SPDX-License-Identifier: Apache-2.0
"""What a restore into a running cluster keeps, and what it says about the file's origin.
tests/unit/test_snapshot_diff.c has all combinations of bundles and relationships."""
import concurrent.futures
import glob
import json
import shutil

from cluster import Cluster
from lib import SERVER, TD, check, create_entry, has, same, test, tool, until
from sites import WITH_SPIFFE, Site
from terminal import Terminal

OUTDATED, OTHER = "may be outdated and contain revoked keys: ", "this snapshot is from another "


def restore(server, path, *flags):
    """Returns standard output and standard error."""
    status, out, err = server.cli("snapshot", "restore", path, "-yes", *flags, code=None)
    same("exit status, with " + err, status, 0)
    return out, err


def federate(server, partner, by_api=True):
    server.cli("bundle", "set", "-id", partner.td, "-path", partner.save())
    if by_api:
        server.cli("federation", "create", "-trustDomain", partner.td, "-bundleEndpointURL", partner.url,
                   "-bundleEndpointProfile", "https_spiffe", "-endpointSpiffeID",
                   "spiffe://%s/spire/server" % partner.td)


def fetch_new_key(server, partner, kind):
    """Returns the bundles that the server has afterward."""
    partner.cli("localauthority", kind, "prepare")
    server.cli("federation", "refresh", "-id", partner.td)
    return server.cli("bundle", "list", "-format", "spiffe")


@test("restore-keeps-fetched-bundles")
def keeps_fetched_bundles(w):
    partner, path = Site(w, "partner").start(), w.dir + "/state.snap"
    block = WITH_SPIFFE % dict(td=partner.td, url=partner.url)
    for name, blocks, kind in ("api", [], "x509"), ("configured", [block], "jwt"):
        ours = Site(w, name, blocks).start()
        federate(ours, partner, by_api=not blocks)
        ours.cli("snapshot", "save", path)
        fetched = fetch_new_key(ours, partner, kind)
        out, err = restore(ours, path, "-dry-run")
        same("the preview", out, "In all: create 0, change 0, delete 0\n")
        has("the note", err, "keeps these federated bundles", partner.td)
        check(OUTDATED not in err, err)
        result = json.loads(restore(ours, path, "-output", "json")[0])
        same("the result", (result["bundles"], sum(result["bundle_changes"].values())), (1, 0))
        same("the bundle", ours.cli("bundle", "list", "-format", "spiffe"), fetched)
        if not blocks:
            ours.call("TrustDomain.BatchDeleteFederationRelationship", {"trust_domains": [partner.td]})
            has("a deleted relationship", restore(ours, path)[1], OUTDATED + partner.td, "bundle set")
            same("the bundle", ours.cli("bundle", "list", "-format", "spiffe"), fetched)

    # Only the file knows of the relationship.
    ours.stop()
    ours.configure()
    ours.start()
    restore(ours, path)
    same("the bundle without the block", ours.cli("bundle", "list", "-format", "spiffe"), fetched)
    for flags in ["-dry-run"], ["-missing-only"], ["-yes"], ["-dataDir", w.dir + "/offline"]:
        ours.cli("bundle", "delete", "-id", partner.td, code=None)
        has("a deleted bundle, with %s" % flags, restore(ours, path, *flags)[1], OUTDATED + partner.td, "bundle set")


@test("restore-during-bundle-refresh", slow=True)
def during_refresh(w):
    """A frozen member delays the restore after the node has copied the current bundle into the file."""
    partner, c, path = Site(w, "partner").start(), Cluster(w, steady=True), w.dir + "/state.snap"
    leader, frozen = c.leader_and_follower()
    until("all nodes vote", lambda: leader.status()["voters"] == 3, 30)
    federate(leader, partner)
    leader.cli("snapshot", "save", path)
    frozen.freeze()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        restoring = pool.submit(restore, leader, path)
        until("the file is staged", lambda: glob.glob(leader.data + "/raft/restore-" + "?" * 64), 30)
        fetched = fetch_new_key(leader, partner, "x509")
        frozen.kill()
        restoring.result()
    same("the bundle", leader.cli("bundle", "list", "-format", "spiffe"), fetched)


def check_origin(server, path, other):
    """`other` is what the warning calls the file's origin, or None if there must be no warning."""
    for flags in ["-dry-run"], ["-missing-only"], ["-yes"]:
        out, err = restore(server, path, *flags, "-output", "json")
        same("other_cluster, with %s" % flags, json.loads(out).get("other_cluster", False), other is not None)
        same("the warning in " + err, OTHER in err, other is not None)
        if other:
            has("the warning", err, OTHER + other, "does not restore keys, CAs or agents", "init -restore")
    same("keys in JSON", json.loads(out)["keys"], "not_restored" if other else "not_included")
    out = restore(server, path, "-yes")[0]
    has("the result", out, "Keys             : not restored")
    check("bootstrapping" not in out and ("Usable until" in out) == (other is None), out)


@test("restore-from-another-cluster", slow=True)
def from_another_cluster(w):
    def save(server, name):
        create_entry(server, name, "spiffe://%s/node" % TD, "a:b")
        server.cli("snapshot", "save", w.dir + "/" + name)
        return w.dir + "/" + name

    single, (node, lost) = w.server().start(), Cluster(w, 2).nodes
    of_single, of_cluster = save(single, "single"), save(node, "cluster")
    fresh = w.server("fresh", home="fresh").start()
    shown = Terminal(fresh, "snapshot", "restore", of_cluster).shows("Type yes").ends(1, "no\n")
    has("before the question", shown.split("Type yes")[0], OTHER)
    check_origin(fresh, of_single, "server")
    check_origin(single, of_single, None)
    check_origin(single, of_cluster, "cluster, " + node.status()["cluster_id"])
    check_origin(node, of_single, "server")
    check_origin(node, of_cluster, None)

    lost.kill()
    node.kill()
    tool(SERVER, "cluster", "recover", "-dataDir", node.data, "-yes")
    check_origin(node.start(), of_cluster, None)

    for server, path in (node, of_cluster), (single, of_single):
        server.stop()
        keys = shutil.copy(server.data + "/keys.json", w.dir + "/keys-copy.json")
        shutil.rmtree(server.data)
        tool(SERVER, "snapshot", "restore", path, "-keys", keys, "-config", server.conf)
        check_origin(server.start(), path, None)


@test("restore-without-server")
def without_server(w):
    server, path = w.server().start(), w.dir + "/state.snap"
    server.cli("snapshot", "save", path)
    server.stop()
    for flags in [], ["-dry-run"], ["-missing-only"]:
        status, _, err = server.cli("snapshot", "restore", path, *flags, code=None)
        same("exit status", status, 1)
        has("the advice", err, "do not create a new cluster", "-config", "trefoil init -restore")
        check("-trustDomain" not in err, err)
