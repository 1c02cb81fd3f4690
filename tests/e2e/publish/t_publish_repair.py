# SPDX-License-Identifier: Apache-2.0
"""Every kind of destination converges on the current bundle after a late write, a change of leader or a deletion.

Each test shortens only the interval that it is about. The others are so long that they cannot hide a fault."""
from cluster import Cluster
from configmap_publisher import place, plugin
from enrollment import replace_ca
from kube import CORE, Kube
from kube_webhooks import HOOKS, SERVICES, api_service, bundles, webhook
from lib import ROOT, check, same, test, until
from mock_api import MockApi
from publish_destinations import (Destination, all_destinations, certificates, converge, differing, prepare, s3,
                                  settings, with_preconditions)
from s3_mock import QUIET
from s3_publisher import Store


def hold(gates, node):
    """Changes the bundle, and holds the request that follows at each gate."""
    for gate in gates:
        gate.hold()
    prepare(node)
    until("each destination holds a request", lambda: all(gate.held for gate in gates), 20)


def former_leader_with_held_writes(w, readable, **intervals):
    """The former leader's held writes contain a CA that is revoked since. Returns the destinations and both leaders."""
    destinations, env = all_destinations(w, readable)
    cluster = Cluster(w, 3, steady=True, **settings(destinations, env, **intervals))
    for node in cluster.nodes:
        node.await_own_authorities()
    old, new = cluster.leader_and_follower()
    revoked = replace_ca(new)
    cluster.settle()
    converge("at first", destinations, old)
    hold([d.writes for d in destinations], old)
    before = certificates(old.cli("bundle", "show"))
    old.cli("cluster", "transfer", new.name)
    new.cli("localauthority", "x509", "revoke", "-authorityID", revoked)
    cluster.settle()
    check(before - certificates(new.cli("bundle", "show")), "no CA has left the bundle")
    converge("from the new leader", destinations, new)
    return destinations, old, new


@test("publish-former-leader", slow=True)
def former_leader(w):
    """A precondition stops the former leader's write. Elsewhere, the former leader replaces its own document."""
    destinations, _, new = former_leader_with_held_writes(w, readable=True)
    for d in destinations:
        d.writes.release(answer=False)
    same("outdated despite a precondition", differing(with_preconditions(destinations), new), [])
    for d in destinations:
        d.writes.done.set()
    converge("after the late write", destinations, new)


@test("publish-former-leader-write-only", slow=True)
def former_leader_write_only(w):
    destinations, _, new = former_leader_with_held_writes(w, readable=False)
    for d in destinations:
        d.writes.release()
    converge("after the late write", destinations, new)


@test("publish-former-leader-killed", slow=True)
def former_leader_killed(w):
    """The new leader writes again when the former leader's writes must have ended."""
    destinations, env = all_destinations(w, readable=False)
    cluster = Cluster(w, 3, steady=True, **settings(destinations, env, in_flight_ms=1000))
    for node in cluster.nodes:
        node.await_own_authorities()
    old, new = cluster.leader_and_follower()
    converge("at first", destinations, old)
    hold([d.writes for d in destinations], old)
    prepare(new)
    for d in destinations:
        d.writes.land_after_next()
    old.cli("cluster", "transfer", new.name)
    old.kill()
    until("the late writes have landed", lambda: not any(d.writes.held for d in destinations), 30)
    converge("after the late write", destinations, new)


@test("publish-timed-out-write", slow=True)
def timed_out_write(w):
    """A write that has timed out lands after the same server's next write."""
    destinations, env = all_destinations(w, readable=False)
    s = w.server(**settings(destinations, env, in_flight_ms=3000, retry_ms=1)).start()
    until("the repetition after the start", lambda: all(d.writes.count >= 2 for d in destinations), 20)
    hold([d.writes for d in destinations], s)
    prepare(s)
    for d in destinations:
        d.writes.land_after_next()
        d.writes.done.set()
    until("the late writes have landed", lambda: not any(d.writes.held for d in destinations), 20)
    converge("after the late write", destinations, s)


@test("publish-deleted", slow=True)
def deleted(w):
    """Deletions and garbage are repaired, and a destination that can be read gets no needless write."""
    for readable in True, False:
        destinations, env = all_destinations(w, readable)
        name = "readable" if readable else "write-only"
        s = w.server(name, home=name, **settings(destinations, env, check_ms=1, repeat_ms=1)).start()
        converge("at first", destinations, s)
        checked = with_preconditions(destinations)
        writes = {d: d.writes.count for d in checked}
        for damage in Destination.delete, Destination.overwrite:
            for d in destinations:
                with d.writes.lock:
                    damage(d)
            converge("after the " + damage.__name__, destinations, s)
        if readable:
            reads = {d: d.reads.count for d in checked}
            until("two more checks", lambda: all(d.reads.count >= reads[d] + 2 for d in checked), 20)
            same("writes", [d.writes.count - writes[d] for d in checked], [2] * len(checked))
        check("Failed to publish" not in s.log() and "Notifier failed" not in s.log(), "a repair has failed")
        s.stop()


@test("publish-slow-read", slow=True)
def slow_read(w):
    """A document that becomes outdated during the read is never written."""
    destinations, env = all_destinations(w, readable=True)
    destinations = with_preconditions(destinations)
    s = w.server(**settings(destinations, env)).start()
    converge("at first", destinations, s)
    hold([d.reads for d in destinations], s)
    outdated = certificates(s.cli("bundle", "show"))
    prepare(s)
    for d in destinations:
        d.writes.hold()
        d.reads.release()
    until("each destination holds a write", lambda: all(d.writes.held for d in destinations), 20)
    for d in destinations:
        d.writes.release(answer=False)
    same("outdated writes", [d.name for d in destinations if d.certificates() <= outdated], [])


@test("publish-s3-without-preconditions", slow=True)
def s3_without_preconditions(w):
    """Some S3-compatible stores ignore or reject conditional writes."""
    store = Store(w)
    store.preconditions = 501
    s = w.server(**settings([s3(store)], QUIET)).start()
    converge("at first", [s3(store)], s)
    for store.preconditions in 400, 412, "ignored":
        prepare(s)
        converge("with %s" % store.preconditions, [s3(store)], s)
    check("Failed to publish" not in s.log(), "a rejected precondition was reported as a failure")


@test("publish-kubernetes-preconditions", limit=240, needs="kube")
def kubernetes_preconditions(w):
    """A real API server rejects each kind of write if the object has changed since the read."""
    kube = Kube(w)
    kube.account("spire", "spire-server")
    maps = CORE + "namespaces/spire/configmaps"
    kube.call("POST", maps, {"metadata": {"name": "spire-bundle"}})
    kinds = "mutatingwebhookconfigurations", "validatingwebhookconfigurations"
    for kind in kinds:
        webhook(kube, kind, "w", True, "a.example.org")
    api_service(kube)
    paths = [maps + "/spire-bundle", maps + "/map", *(HOOKS + kind + "/w" for kind in kinds),
             SERVICES + "/v1.example.org"]
    disturbed, statuses = set(), {}

    def forward(request):
        path = request.path.partition("?")[0]
        is_disturbed = request.command == "PATCH" and path in disturbed
        if is_disturbed:
            disturbed.remove(path)
            kube.call("PATCH", path, {"metadata": {"annotations": {"changed": "yes"}}})
        response = kube.ask(request.command, request.path, request.body or None,
                            headers={"Content-Type": request.headers.get("Content-Type", "")})
        if is_disturbed:
            statuses[path] = response[0]
        return response

    def has_bundle(path):
        if path.startswith(maps):
            return list((kube.call("GET", path, None, 404) or {}).get("data", {}).values()) == [s.cli("bundle", "show")]
        return bundles(kube, path) == [s.cli("bundle", "show")]

    config = w.write("forward.conf", MockApi(forward).kubeconfig(token="t"))
    notifier = ('Notifier "k8sbundle" { plugin_data { webhook_label = "spiffe.io/webhook" '
                'api_service_label = "spiffe.io/api" kube_config_file_path = "%s" } }' % config)
    s = w.server(plugins=plugin(place("map", config, 'format = "pem"')) + notifier).start()
    until("all objects have the bundle", lambda: all(map(has_bundle, paths)), 30)
    for path in paths:
        disturbed.add(path)
        prepare(s)
        until("all objects have the new bundle", lambda: all(map(has_bundle, paths)) and path in statuses, 30)
        same(path, statuses[path], 409)
    check("Failed to publish" not in s.log() and "Notifier failed" not in s.log(), "a conflict was reported")


@test("publish-kubernetes-role", limit=240, needs="kube kubectl")
def kubernetes_role(w):
    """The role in the manifests lets the leader re-create its ConfigMap, but no other."""
    kube = Kube(w)
    kube.kubectl("apply", "-k", ROOT + "/deploy/kubernetes")
    config = kube.config("server", kube.token(account="spire-server", audience=None))
    places = plugin(*(place(name, config, 'format = "pem"') for name in ("spire-bundle", "other")))
    s = w.server(plugins=places, env={"TREFOIL_SET": "publish.check_ms=1"}).start()
    path, data = CORE + "namespaces/spire/configmaps/spire-bundle", {"bundle": s.cli("bundle", "show")}
    until("the bundle is published", lambda: kube.call("GET", path).get("data") == data, 30)
    kube.call("DELETE", path)
    until("the ConfigMap is back", lambda: (kube.call("GET", path, None, 404) or {}).get("data") == data, 30)
    s.wait_log('configmaps \\"other\\" is forbidden', 30)
