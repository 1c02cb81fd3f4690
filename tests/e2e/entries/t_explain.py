# SPDX-License-Identifier: Apache-2.0
"""explain: each link of the chain from an entry to a workload, broken once."""
import json

from cluster import Cluster
from lib import *
from explanations import explain
from sites import Site


@test("explain")
def explained(w):
    s = w.server().start()
    td = "spiffe://example.org"
    has("no entry", explain(s, "/service-a")[1], "spiffe://example.org/service-a is not issued: no entry has this SPIFFE ID")
    # No agent or entry has the parent ID.
    create_entry(s, "service-a", td + "/agent/node1", "k8s:sa:service-a")
    steps, err = explain(s, "/service-a")
    has("an unknown parent ID", steps[0][1],
        "the parent ID spiffe://example.org/agent/node1 is not the SPIFFE ID of any agent or entry",
        "entry create -node -spiffeID")
    same("links", [link for link, _ in steps], ["broken", "ok"])
    # An alias for nodes, and no node that it is for.
    s.cli("entry", "create", "-node", "-spiffeID", td + "/agent/node1", "-selector", "join_token:none")
    has("no agent has the selectors", explain(s, "/service-a")[0][0][1], "no agent has the selectors join_token:none")
    # A token's alias, and the agent by it.
    token = s.cli("token", "generate", "-spiffeID", td + "/agent/node1").split(": ")[1].strip()
    agent = "%s/spire/agent/join_token/%s" % (td, token)
    has("an unused token", explain(s, "/service-a")[0][0][1], "agent %s is not attested" % agent,
        "trefoil-agent run -joinToken " + token)
    _, out, err = s.cli("explain", "-spiffeID", td + "/service-a", code=None)
    same("the reason is printed once", (out + err).count(agent + " is not attested"), 1)
    has("the error", err, "is not issued: see the step marked BROKEN")
    has("the agent's own id", explain(s, agent[len(td):])[1], "is not attested")
    w.attest(s, "agent", token)
    explain(s, agent[len(td):], issued=True)
    has("no workload's id", explain(s, "/spire/server")[1], "must not be under /spire")
    has("another trust domain", explain(s, ".uk/web")[1], "this server's trust domain is example.org")
    has("without selectors", s.cli("explain", "-spiffeID", td + "/service-a", code=None)[2], "selectors with -selector")
    steps, _ = explain(s, "/service-a", issued=True)
    has("the simulated agent", steps.pop(0)[1], "agent /agent/node1 is not connected, and has not called")
    has("agent", steps[0][1], agent + " is attested by join_token, and its SVID is valid until ")
    has("alias", steps[1][1], "has the SPIFFE ID spiffe://example.org/agent/node1 and the parent ID " + agent)
    explain(s, "/service-a", "-agent", agent, "-selector", "k8s:sa:service-a", "-selector", "k8s:ns:x", issued=True)
    explain(s, "/service-a", "-agent", td + "/agent/node1", issued=True)
    has("selectors", explain(s, "/service-a", "-selector", "k8s:ns:x")[0][0][1],
        "the workload lacks the selectors k8s:sa:service-a (it has k8s:ns:x)")
    has("another agent", explain(s, "/service-a", "-agent", td + "/spire/agent/join_token/x")[0][0][1],
        "the entry is delivered to agent ", ", not to spiffe://example.org/spire/agent/join_token/x")
    # Two levels up, a bundle that is not there, an entry that has expired.
    create_entry(s, "below", td + "/service-a", "unix:uid:1")
    same("links", [link for link, _ in explain(s, "/below", issued=True)[0]], ["note"] + ["ok"] * 4)
    s.cli("bundle", "set", "-id", "spiffe://other.org", "-path", w.write("other.pem", s.cli("bundle", "show")))
    create_entry(s, "federated", td + "/service-a", "unix:uid:2", more=("-federatesWith", "spiffe://other.org"))
    has("bundle", str(explain(s, "/federated", issued=True)[0][:2]), "nothing refreshes this bundle",
        "the bundle of other.org is present, with 1 X.509 and 0 JWT authorities")
    create_entry(s, "expired", td + "/service-a", "unix:uid:3", more=("-entryExpiry", "1"))
    has("expired", explain(s, "/expired")[0][0][1], "the entry expired at 1970-01-01 00:00:01 +0000 UTC")
    out = s.cli("explain", "-spiffeID", td + "/service-a")
    has("for people", out, "  1. ok      entry ", "\n\nspiffe://example.org/service-a is issued\n")
    s.cli("agent", "ban", "-spiffeID", agent)
    steps, err = explain(s, "/service-a")
    has("banned", err, "is not issued: agent %s is banned" % agent, "again, run `trefoil agent evict -spiffeID %s`" % agent)
    has("below it", explain(s, "/below")[0][0][1], "is banned")
    has("without an id", s.cli("explain", code=None)[2], "Error: a SPIFFE ID is required: -spiffeID")


@test("explain-cluster", slow=True)
def explained_in_a_cluster(w):
    """Whether the node that is asked signs is a link, too."""
    cluster = Cluster(w, 3, cluster='max_staleness = "1h" fail_closed = ["/node"]', steady=True)
    node = cluster.nodes[2]
    create_entry(node, "web", "spiffe://example.org/node", "unix:uid:1")
    node.cli("entry", "create", "-node", "-spiffeID", "spiffe://example.org/node", "-selector", "join_token:x")
    token = node.cli("token", "generate", "-spiffeID", "spiffe://example.org/node").split(": ")[1].strip()
    w.attest(node, "agent", token)
    has("led", explain(node, "/web", issued=True)[0][0][1], "this server (n3) has contact with the leader and can sign")
    check("method=Pods" not in node.log(), "a follower without a registrar logs an error for each explain")
    node.await_own_authorities()
    for other in cluster.nodes[:2]:
        other.kill()
    node.wait_log("state=alone", 30)  # until then, a read waits for a leader
    until("it signs by its budget",
          lambda: explain(node, "/web",
                          issued=None)[0][0][1].startswith("this server (n3) has no contact with a leader; "
                                                           "it can sign for another"), 30)
    has("fail_closed", explain(node, "/node")[1], "fail_closed covers this path")
    node.kill()
    with open(node.conf) as f:
        w.write("n3.conf", f.read().replace('max_staleness = "1h"', 'max_staleness = "1s"'))
    mark = node.mark()
    node.spawn().wait_log("network=unix", 30, mark)
    until("and then no more",
          lambda: "its signing budget (max_staleness) is used up" in explain(node, "/web", issued=None)[0][0][1], 60)


def federated(w, node):
    """An identity that is issued, and federates with a running server of other.test -> that server"""
    other = Site(w, "other").start()
    node.cli("entry", "create", "-node", "-spiffeID", "spiffe://example.org/node", "-selector", "join_token:x")
    w.attest(node, "agent", node.cli("token", "generate", "-spiffeID", "spiffe://example.org/node").split(": ")[1].strip())
    node.cli("bundle", "set", "-id", other.td, "-path", other.save(), "-format", "spiffe")
    create_entry(node, "web", "spiffe://example.org/node", "unix:uid:1", more=("-federatesWith", other.td))
    return other


def follow(node, other):
    node.cli("federation", "create", "-trustDomain", other.td, "-bundleEndpointURL", other.url, "-bundleEndpointProfile", "https_spiffe",
             "-endpointSpiffeID", "spiffe://%s/spire/server" % other.td)


def looks(node):
    """What explain says of looks for the other bundle -> (link, text, its members), empty if it says nothing"""
    answer = json.loads(node.cli("explain", "-spiffeID", "spiffe://example.org/web", "-output", "json"))
    found = [(s["link"], s["text"], s["refresh"]) for s in answer["entries"][0]["steps"] if "refresh" in s]
    check(len(found) <= 1, "one step for the one trust domain: %r" % found)
    return found[0] if found else ("", "", {})


@test("explain-federation", limit=120)
def explained_federation(w):
    """How old a bundle may be and why, while its endpoint goes and comes back."""
    s = w.server().start()
    other = federated(w, s)
    same("of a bundle that is kept by hand", looks(s), ("", "", {}))
    follow(s, other)
    until("it is seen to be current", lambda: {"current_at", "next_at"} <= set(looks(s)[2]), 20)
    link, text, members = looks(s)
    same("link, and what is known", (link, sorted(members)), ("ok", ["current_at", "next_at", "trust_domain"]))
    has("text", text, "the bundle of other.test was last refreshed at ", " s ago; the server refreshes it next at ")
    other.kill()
    mark = s.mark()
    same("refresh", s.cli("federation", "refresh", "-id", other.td, code=None)[0], 1)
    link, text, members = looks(s)
    same("link, and what is known", (link, sorted(members)), ("note", ["current_at", "error", "failing_since", "next_at", "trust_domain"]))
    check(members["current_at"] <= members["failing_since"], "first it was current, then it failed: %r" % members)
    has("why", members["error"], "dial tcp 127.0.0.1:%d: connect: connection refused" % other.endpoint)
    has("the log has the same", s.log(mark), members["error"].replace('"', '\\"'))
    has("text", text, "was last refreshed at ", ". Every refresh since ", members["error"],
        "`trefoil federation refresh -id other.test`")
    other.start()
    s.cli("federation", "refresh", "-id", other.td)
    same("it is back", (looks(s)[0], "error" in looks(s)[2]), ("ok", False))


@test("explain-federation-cluster", limit=180, slow=True)
def explained_federation_in_a_cluster(w):
    """One node looks by the clock. Whoever is asked knows what it has seen; and what is not known is said to be so."""
    cluster = Cluster(w, 3, steady=True)
    leader = cluster.leader()
    asked, third = [n for n in cluster.nodes if n is not leader]
    other = federated(w, asked)
    follow(asked, other)
    until("the leader has seen it to be current", lambda: "current_at" in looks(asked)[2]
          and "; %s refreshes it next at " % leader.name in looks(asked)[1], 30)
    check("Bundle refreshed" not in asked.log() and "Polling for bundle update" not in asked.log(), "the node that is asked has not looked itself")
    other.kill()
    same("refresh by the leader", leader.cli("federation", "refresh", "-id", other.td, code=None)[0], 1)
    # Members have one second to answer the node that is asked. On a busy machine, one call may miss an answer.
    until("it knows why", lambda: "connection refused" in looks(asked)[2].get("error", ""), 20)
    # Who has looked is gone, and nobody else has seen it since: that is what is said, and who may know more.
    leader.kill()

    def new_leader_has_polled():
        found = looks(asked)
        polls = any("; %s refreshes it next at " % n.name in found[1] for n in (asked, third))
        return polls and "error" in found[2] and found
    link, text, members = until("another one leads, and has looked", new_leader_has_polled, 40)
    has("text", text,
        "has not been refreshed since the servers started; "
        "these members did not respond and may have newer information: " + leader.name, "connection refused")
    same("link, and no time is made up", (link, "current_at" in members), ("note", False))
    # A look that another node was asked for counts as well.
    other.start()
    third.cli("federation", "refresh", "-id", other.td)
    until("it is back", lambda: (found := looks(asked))[0] == "ok" and "error" not in found[2], 20)


@test("explain-circular-parents")
def circular_parents(w):
    """Each level has several entries, so a search without limits would follow millions of paths."""
    s = w.server().start()

    def create(*levels):
        answer(s.link().call("Entry.BatchCreateEntry", [{"entries": [
            {"spiffe_id": {"trust_domain": TD, "path": path}, "parent_id": {"trust_domain": TD, "path": parent},
             "selectors": [{"type": "unix", "value": "uid:%d" % i}]} for path, parent in levels for i in range(3)]}]))
    create(("/a", "/b"), ("/b", "/a"))
    has("a circle", s.cli("explain", "-spiffeID", "spiffe://example.org/a", code=None)[1], "is circular")
    create(*[("/level%d" % i, "/level%d" % (i + 1)) for i in range(15)])
    has("many chains", s.cli("explain", "/level0", code=1), "the parent ID spiffe://example.org/level15 is not")
