# SPDX-License-Identifier: Apache-2.0
"""Federated trust domains follow each other's CA handovers after an absence."""
import shutil

from caller_rights import Clock
from clocks import DAY
from federated_installation import FOLLOWED, FederatedInstallation
from http_client import http_get
from lib import STOCK_SERVER, check, has, same, test, until
from partners import said, status
from sites import Site

POLLS = "federation.poll_ms=500"


def federated_pair(w, n_nodes=1, limits=POLLS):
    clock = Clock(w)
    a, b = (FederatedInstallation(w, name, clock, n_nodes, limits=limits) for name in "ab")
    a.trust(b)
    b.trust(a)
    return clock, a, b


def refusal(site, partner):
    """Returns the error of a refresh, which must leave the stored bundle as it is."""
    before = site.bundle_of(partner)
    error = site.cli("federation", "refresh", "-id", partner.td, code=1)
    same("the stored bundle", site.bundle_of(partner), before)
    return error


@test("return-partners-clusters", slow=True)
def clusters(w):
    """Two clusters are off for a month. They have the default intervals."""
    clock, a, b = federated_pair(w, 3, limits="")
    a.cut_power()
    b.cut_power()
    clock.set(30 * DAY)
    for node in a.nodes + b.nodes:
        node.start(node.printed)
    for site, partner in (a, b), (b, a):
        site.await_health(site.nodes[0])
        partner.await_health(partner.nodes[0])
        site.follows(partner)
        has("the log", site.log(), FOLLOWED)


@test("return-partners", slow=True)
def absences(w):
    clock, a, b = federated_pair(w)

    # b is down over a weekend. It misses the replacement of both of a's CA keys.
    b.cut_power()
    for day in 1, 2, 3:
        a.cut_power()
        clock.set(day * (DAY + 60))
        a.start_servers()
    until("a failed poll", lambda: "failed to fetch" in a.status_of(b)["problem"], 20)
    same("the state", a.status_of(b)["state"], "expired")
    has("the remedy", a.status_of(b)["remedy"], "returns automatically")
    b.start_servers()
    a.follows(b)
    b.follows(a)
    for site in a, b:
        site.cli("federation", "status", "-check")
        until("`status` has no problem", lambda: "federation with" not in site.cli("status"), 30)

    # b is restored from a backup, and stays down for a month.
    node, snapshot = b.nodes[0], w.dir + "/b.snap"
    b.cli("snapshot", "save", snapshot)
    keys = shutil.copy(node.data + "/keys.json", w.dir)
    b.cut_power()
    shutil.rmtree(node.data)
    node.run("snapshot", "restore", snapshot, "-keys", keys, "-config", str(node.conf))
    a.cut_power()
    clock.set(33 * DAY)
    a.start_servers()

    # Meanwhile, another cluster with the same trust domain answers at its URL. Its sequence number is higher.
    other, own_nodes = FederatedInstallation(w, "other", clock, td=b.td), b.balancer.servers
    while int(other.bundle()["sequence_number"]) <= int(a.bundle_of(b)["sequence_number"]):
        other.cli("localauthority", "jwt", "prepare")
    b.balancer.servers = other.balancer.servers
    has("the error", refusal(a, b), "no CA handover of a trusted CA")
    has("the remedy", a.status_of(b)["remedy"], "Get a current file")
    other.cut_power()
    b.balancer.servers = own_nodes
    b.start_servers()
    a.follows(b)
    b.follows(a)

    # a withdraws from b. The other direction shows that both sides poll again.
    a.cli("federation", "delete", "-id", b.td)
    for day in 60, 160:
        a.cut_power()
        b.cut_power()
        clock.set(day * DAY)
        a.start_servers()
        b.start_servers()
        if day == 60:
            b.follows(a)
        same("the state", a.status_of(b)["state"], "withdrawn")
        same("the stored CAs", a.bundle_of(b)["x509_authorities"], [])

    # 100 days are more than max_absence.
    refusal(b, a)
    has("the remedy", b.status_of(a)["remedy"], "Get a current file")
    b.trust(a)
    b.follows(a)


@test("return-partners-rotations", slow=True)
def rotations(w):
    """A partner misses two emergency rotations, and the expiry of their links. Its walk meets the rate limit."""
    clock = Clock(w)
    a = FederatedInstallation(w, "a", clock)
    b = FederatedInstallation(w, "b", clock, limits="federation.handovers_per_s=0")
    a.trust(b)
    revoked = {ca["asn1"] for ca in a.bundle_of(b)["x509_authorities"]}
    a.cut_power()
    for _ in range(2):
        b.cli("ca", "rotate", "-emergency", "-yes")
    b.cut_power()
    clock.set(2 * DAY)
    b.start_servers()
    a.start_servers()
    until("a poll gives up", lambda: "status 429" in a.status_of(b)["problem"], 60)
    has("the remedy", a.status_of(b)["remedy"], "returns automatically")
    a.cut_power()
    b.cut_power()
    mark, b.limits = len(a.log()), "federation.handovers_per_s=1"
    b.start_servers()
    a.start_servers()
    a.follows(b)
    has("the log", a.log(), FOLLOWED)
    check("Error updating bundle" not in a.log()[mark:], "the poll has not waited at the rate limit")
    same("the revoked CAs", revoked & {ca["asn1"] for ca in a.bundle_of(b)["x509_authorities"]}, set())

    until("the rate limit", lambda: http_get("%s/ca-handover/%s" % (b.url, "0" * 64))[0] == 429, 20)
    same("the bundle's status", http_get(b.url + "/")[0], 200)
    for pin in "", "0" * 63, "0" * 64, "g" * 64, "0" * 66:
        same("the status for " + pin, http_get("%s/ca-handover/%s" % (a.url, pin))[0], 404)


@test("return-partners-suspended", slow=True)
def suspended(w):
    """A server keeps its first CA after a clock jump. So at the second jump, it replaces the key of its newest CA."""
    clock, a, b = federated_pair(w, limits=POLLS + ",rotate.check_ms=200")
    for day in 2, 4:
        clock.set(day * DAY)
        a.follows(b)
        b.follows(a)


@test("return-partners-spire", cli=True)
def spire_partner(w):
    """SPIRE signs no CA handovers, so a partner that misses its revocation needs a new bundle."""
    ours, spire = Site(w, "ours").start(), Site(w, "spire", binary=STOCK_SERVER).start(60)
    ours.cli("federation", "create", "-trustDomain", spire.td, "-bundleEndpointURL", spire.url,
             "-bundleEndpointProfile", "https_spiffe", "-endpointSpiffeID", "spiffe://spire.test/spire/server",
             "-trustDomainBundlePath", spire.save(), "-trustDomainBundleFormat", "spiffe")
    ours.refresh(spire.td)
    before = ours.roots(spire.td)
    ours.stop()
    old = spire.active_authority()["authority_id"]
    spire.authority("activate", "-authorityID", spire.new_root())
    for verb in "taint", "revoke":
        spire.authority(verb, "-authorityID", old)
    spire.stop()
    spire.start(60)
    error = said(ours.start(), "federation", "refresh", "-id", spire.td, code=1)
    check("handover" not in error, error)
    same("the stored CAs", ours.roots(spire.td), before)
    same("the state", status(ours, spire.td)["state"], "untrusted")
    ours.cli("bundle", "set", "-id", spire.td, "-path", spire.save(), "-format", "spiffe")
    ours.refresh(spire.td)
