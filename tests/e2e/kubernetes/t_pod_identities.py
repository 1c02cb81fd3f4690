# SPDX-License-Identifier: Apache-2.0
"""Identities for pods without an annotation or a quorum, and Events for wrong annotations."""
import json
import os

from cluster import UNAVAILABLE, Cluster
from kube import CORE, Kube
from lib import OUR_AGENT, ROOT, TD, answer, check, claims, create_entry, has, same, test, until
from psat import ALLOWED, attest_request, plugin, reach
from registrar import QUICK, annotated, entries, registrar
from small_kube import Pods, Tokens
from workloads import DELEGATED, Caller, admin_of, field, served, values

WEB, CHOSEN = "spiffe://%s/ns/dev/sa/web" % TD, 'identity_namespaces = ["dev"]'
PREFIX = "registrar.demo."


def two_nodes(w):
    """Returns the API server's pods, the token of node-1's agent, and the attestor's configuration."""
    pods, tokens = Pods(w), Tokens(w)
    pods.put("Node", {"kind": "Node", "metadata": {"name": "node-1", "uid": "node-uid"}})
    pods.node("node-2")
    return pods, tokens.token, plugin(demo=ALLOWED + reach(tokens.config))


def attest(w, server, token):
    csr, key = w.csr("agent")
    svid = server.call("Agent.AttestAgent", attest_request(token, "demo", csr), "tcp")["result"]["svid"]
    return w.save_chain("agent", svid["cert_chain"]), key


def choose_survivor(cluster):
    leader = cluster.leader()
    survivor = next(node for node in cluster.nodes if node is not leader)
    return survivor, [node for node in cluster.nodes if node is not survivor]


@test("pod-identities")
def namespaces(w):
    pods, token, attestor = two_nodes(w)
    pods.pod("elsewhere", "", namespace="other")
    pods.pod("static", "", **{"kubernetes.io/config.mirror": "x"})
    pods.pod("finished", "", phase="Succeeded")
    pods.pod("wrong", "/admin")
    want = {PREFIX + pods.pod("web-%d" % n, "", node="node-%d" % (1 + n // 2)): "/ns/dev/sa/web" for n in range(3)}
    want[PREFIX + pods.pod("annotated", "/shop")] = "/shop"
    rules = registrar(CHOSEN + ' allow = { dev = ["/shop"] }', demo=pods.config)
    s = w.server(plugins=attestor, top=rules).start()
    until("the entries exist", lambda: set(want) <= set(entries(s)), 20)
    same("entries", {id: entry["spiffe_id"]["path"] for id, entry in entries(s).items()}, want)
    connected = s.link(attest(w, s, token))
    connected.call("Entry.GetAuthorizedEntries", [{}])
    has("explain", s.cli("explain", "-spiffeID", WEB), "Pod dev/web-0 on node node-1 in cluster demo: ok\n",
        "Pod dev/web-1 on node node-1 in cluster demo: ok\n", "Pod dev/web-2 on node node-2 in cluster demo:\n  1. ")
    chains = json.loads(s.cli("explain", "-spiffeID", WEB, "-output", "json"))["entries"]
    same("JSON", {c["pod"]["name"]: c["issued"] for c in chains}, {"web-0": True, "web-1": True, "web-2": False})


@test("pod-identities-without-quorum", limit=300, slow=True)
def without_quorum(w):
    """SPIRE's calls, on one connection, whose cached answers must follow the pods."""
    pods, token, attestor = two_nodes(w)
    old = PREFIX + pods.pod("old", "")
    c = Cluster(w, 3, plugins=attestor, top=registrar(CHOSEN, demo=pods.config),
                cluster='fail_closed = ["/ns/dev/sa/bank"]')
    survivor, others = choose_survivor(c)
    agent = attest(w, survivor, token)
    until("the first entry is stored", lambda: old in entries(survivor), 20)
    survivor.active_authority("jwt")
    survivor.active_authority()
    for node in others:
        node.kill()
    survivor.wait_log("Node is leaderless", 30)
    link = survivor.link(agent)

    def synced(method="Sync"):
        return sorted(entry["id"] for entry in answer(link.call("Entry.%sAuthorizedEntries" % method, [{}]))["entries"])

    def jwt(entry):
        return link.call("SVID.NewJWTSVID", [{"entry_id": entry, "audience": ["a"]}])
    same("entries before", synced(), [old])
    refused = [PREFIX + uid for uid in (pods.pod("far", "", node="node-2"), pods.pod("wrong", "/admin"),
                                        pods.pod("elsewhere", "", namespace="other"))]
    new, bank, short = (PREFIX + pods.pod(name, "", account=name) for name in ("web", "bank", "short"))
    until("the agent gets the entries of its node", lambda: synced() == sorted([old, new, bank, short]), 30)
    pods.delete(short[len(PREFIX):])
    want = sorted([old, new, bank])
    until("a deleted pod loses its entry", lambda: synced() == want, 30)
    same("the older call", synced("Get"), want)
    same("the JWT-SVID", claims(answer(jwt(new))["svid"]["token"])["sub"], WEB)
    batch = {"params": [{"entry_id": new, "csr": w.csr("web")[0]}]}
    signed, = answer(link.call("SVID.BatchNewX509SVID", [batch]))["results"]
    same("the X509-SVID", signed["svid"]["id"]["path"], "/ns/dev/sa/web")
    for entry in *refused, bank, short:
        check(jwt(entry)[1] != 0, entry + " was signed")
    has("explain", survivor.cli("explain", "-spiffeID", WEB, code=None)[1], "pod dev/web ", "needs a quorum")

    since = survivor.mark()
    for node in others:
        node.spawn()

    def syncs(what):
        """V2, V3: the node goes out of service if a new leader is slow to reach it or to confirm its state."""
        try:
            result = link.call("Entry.SyncAuthorizedEntries", [{}])
        except OSError:
            result, link.draining = None, True  # the next call reconnects
        if result is None or result[1] == UNAVAILABLE:
            has("the log after a failed sync", survivor.log(since), "Node is out of service")
            return False
        same(what, sorted(entry["id"] for entry in answer(result)["entries"]), want)
        return True

    def is_stored():
        syncs("entries while the quorum returns")
        return survivor.status()["leader"] and set(want) <= set(entries(survivor))
    until("the leader stores the entries", is_stored, 60)
    until("the agent syncs", lambda: syncs("entries afterward"), 30)


@test("pod-identities-our-agent", limit=300, slow=True)
def our_agent(w):
    """The agent is notified of a provisional entry, also by a server that has restarted without a quorum."""
    pods, token, attestor = two_nodes(w)
    c = Cluster(w, 3, plugins=attestor, top=registrar(CHOSEN, demo=pods.config))
    survivor, others = choose_survivor(c)
    agent = w.agent(survivor, psat=("demo", w.write("token", token)), binary=OUR_AGENT).start()
    survivor.active_authority("jwt")
    survivor.active_authority()
    for node in others:
        node.kill()
    for name in "first", "second":
        entry = PREFIX + pods.pod(name, "")
        agent.wait_log('"Creating X509-SVID" entry_id=' + entry, 40)
        survivor.kill()
        survivor.spawn()


@test("pod-identities-provisional-withdrawn", limit=300, slow=True)
def provisional_withdrawn(w):
    """No write reports the end of a provisional entry, so a sync that sends only changes would miss it."""
    pods, token, attestor = two_nodes(w)
    stored = PREFIX + pods.pod("stored", "")
    c = Cluster(w, 3, plugins=attestor, top=registrar(CHOSEN, demo=pods.config))
    survivor, others = choose_survivor(c)
    admin = admin_of(w, "agent")
    agent = w.agent(survivor, psat=("demo", w.write("token", token)), binary=OUR_AGENT,
                    agent='admin_socket_path = "%s" authorized_delegates = ["spiffe://%s/delegate"]' % (admin, TD))
    agent.start().wait_log('"Creating X509-SVID" entry_id=' + stored, 40)
    create_entry(survivor, "delegate", agent.id(survivor), "unix:uid:%d" % os.getuid())
    served(agent, "delegate")
    entries_before = entries(survivor)
    survivor.active_authority("jwt")
    for node in others:
        node.kill()
    uid = pods.pod("provisional", "")
    selectors = b"".join(field(1, field(1, "k8s") + field(2, selector["value"].replace(stored[len(PREFIX):], uid)))
                         for selector in entries_before[stored]["selectors"])
    with Caller(agent, path=admin).begin(DELEGATED + "SubscribeToX509SVIDs", selectors) as stream:
        until("the pod has an SVID", lambda: values(stream.message(), 1), 60)
        pods.delete(uid)
        until("the pod has no SVID", lambda: not values(stream.message(), 1), 60)


@test("pod-events", limit=240, needs="kube")
def events(w):
    kube = Kube(w)
    kube.account("spire", "spire-server")
    kube.apply(ROOT + "/deploy/kubernetes/registrar.yaml")
    path = "/apis/rbac.authorization.k8s.io/v1/clusterroles/trefoil-registrar"
    rules = kube.call("GET", path)["rules"]

    def grant(granted):
        kube.call("PUT", path, {**kube.call("GET", path), "rules": granted})

    def reasons():
        return sorted((event["involvedObject"]["name"], event["reason"])
                      for event in kube.call("GET", CORE + "namespaces/production/events")["items"])
    grant([rule for rule in rules if rule["resources"] != ["events"]])
    annotated(kube, "good", "ns/production/sa/web-server")
    annotated(kube, "bad", "ns/production/sa/other")
    annotated(kube, "friends", "ns/production/sa/web-server", **{"spiffe.io/federatesWith": "A B,unknown.org"})
    config = kube.config("server", kube.token(account="spire-server", audience=None))
    s = w.server(top=registrar(demo=config), env=QUICK).start()
    s.wait_log("allow the server's service account to create events", 30)
    until("pods are registered without that permission", lambda: len(entries(s)) == 2, 20)
    grant(rules)
    want = {("bad", "SPIFFEIDRefused"), ("friends", "FederatedBundleMissing"), ("friends", "InvalidFederatesWith")}
    until("the Events exist", lambda: set(reasons()) == want, 30)
    has("kubectl describe", kube.kubectl("describe", "pod", "-n", "production", "bad"), "Warning  SPIFFEIDRefused",
        'set the annotation to "spiffe://example.org/ns/production/sa/web-server"')
    for name in "later", "last":
        s.kill()
        s.start()
        annotated(kube, name, "/admin")
        until("the next Event exists", lambda: (name, "SPIFFEIDRefused") in reasons(), 30)
    # An Event is repeated once if the test crosses a half hour.
    check(reasons().count(("bad", "SPIFFEIDRefused")) <= 2, "each start has repeated the Event")
