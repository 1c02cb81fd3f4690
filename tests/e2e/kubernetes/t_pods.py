# SPDX-License-Identifier: Apache-2.0
"""Nodes that are pods of a StatefulSet found their cluster and join it by themselves (cluster { kubernetes {} })."""
import os, random, time

from cluster import entries
from kube import CORE
from lib import *
from pods import Pods


@test("pods-found", limit=240, needs="kube")
def found(w):
    """Three at the same moment, with one configuration; an entry; one comes back without its volume, then the first one."""
    pods = Pods(w)
    for pod in pods.all:
        pod.create()
    cluster = pods.one_cluster()
    until("the roll is true", lambda: all(pods.roll()[p.name]["state"] == "held" for p in pods.all), 20)
    same("the roll's cluster", pods.roll()["cluster"], {"id": cluster, "epoch": 1})
    pods.all[0].cli("entry", "create", "-spiffeID", "spiffe://example.org/w", "-parentID", "spiffe://example.org/n", "-selector", "a:b")
    for pod in (pods.all[2], pods.all[0]):
        pod.crash(wipe=True)
        pod.run()
        same("the cluster", pods.one_cluster(), cluster)
        check("/w" in entries(pod), "the entry is there")


def begin_anew(pods):
    for pod in pods.all:
        pod.crash(wipe=True)
    pods.kube.call("PATCH", CORE + "namespaces/spire/configmaps/trefoil", {"data": None})


@test("pods-first-lost", limit=900, needs="kube", soak=True)
def first_lost(w):
    """All start at once, and at a random moment the first one's data is deleted, or any one is killed: there is one cluster, and never a second one.
    ROUNDS=100 in the environment: for so many, with a line each."""
    rounds, seed = int(os.environ.get("ROUNDS", "4")), SEED
    dice = random.Random(seed)
    pods = Pods(w)
    for pod in pods.all:
        pod.create()
    for number in range(rounds):
        if number > 0:
            begin_anew(pods)
            for pod in pods.all:
                pod.run()
        after, victim, wipe = dice.uniform(0, 4), pods.all[0], True
        if number % 2:
            victim, wipe = dice.choice(pods.all), dice.random() < 0.5
        time.sleep(after)  # the instant of the kill
        victim.crash(wipe)
        victim.run()
        began = time.monotonic()
        try:
            pods.one_cluster(90)
        except Fail as e:
            raise Fail("seed %d, round %d, %s after %.3f s: %s\n%s" % (seed, number, victim.name, after, e, pods.roll())) from None
        if rounds > 10:
            print("round %d: %s killed after %.3f s (volume lost: %s), one cluster %.1f s later; starts %s" % (number, victim.name, after, wipe, time.monotonic() - began, [p.starts for p in pods.all]), flush=True)
    w.note = "%d rounds, seed %d" % (rounds, seed)


@test("pods-scaled", limit=300, needs="kube")
def scaled(w):
    """Four become three: the member without a pod goes. It comes back with its old volume. All are started while the API server is away."""
    pods = Pods(w, 4, remove_after="2s")
    for pod in pods.all:
        pod.create()
    cluster = pods.one_cluster()
    last = pods.all[3]
    last.delete()
    until("the member without a pod is removed", lambda: [m["name"] for m in pods.all[0].status()["members"] if m["state"] == "removed"] == [last.name], 30)
    until("it has no row any more", lambda: last.name not in pods.roll(), 20)
    last.create()
    same("the cluster", pods.one_cluster(), cluster)
    has("its log", last.log(), "Moved the old data directory aside; starting with an empty one")
    for pod in pods.all:
        pod.crash()
    pods.kube.stop()
    for pod in pods.all:
        pod.run()
    same("the cluster, without the API server", pods.one_cluster(), cluster)


@test("pods-strangers", limit=240, needs="kube")
def strangers(w):
    """Who is not let in, and why; a ConfigMap that is missing, not ours, emptied; the log has no token."""
    pods = Pods(w)
    first, second, third = pods.all
    kube, where = pods.kube, CORE + "namespaces/spire/"
    kube.call("DELETE", where + "configmaps/trefoil")
    first.create()
    first.wait_log("create it as an empty ConfigMap when you install the cluster", 20)
    kube.call("POST", where + "configmaps", {"metadata": {"name": "trefoil"}, "data": {"notes": "hands off"}})
    first.wait_log('key \\"notes\\" is not a valid member record: remove the key', 20)
    kube.call("PATCH", where + "configmaps/trefoil", {"data": {"notes": None}})
    cluster = pods.one_cluster()

    def refused(reason, token):
        mark = second.mark() if os.path.exists(second.path) else 0
        w.write(second.name + ".token", token)
        second.run()
        second.wait_log(reason, 20, mark)
        second.crash()
    kube.pod("agent-1")
    kube.pod("lonely", account="spire-server")
    refused("the pod's service account is spire:spire-agent, but the members use spire:spire-server",
            kube.token("agent-1", "trefoil-members"))
    refused("pod lonely does not belong to the members' StatefulSet",
            kube.token("lonely", "trefoil-members", "spire-server"))
    refused("token audiences", kube.token("lonely", "spire-server", "spire-server"))
    refused("cluster { name } is 'trefoil-1', but must be the pod name, trefoil-0", open(first.token_path).read())
    refused("invalid bearer token", "nonsense")
    kube.call("PATCH", where + "configmaps/trefoil", {"data": None})
    until("the ConfigMap is written anew", lambda: pods.roll().get("cluster") == {"id": cluster, "epoch": 1}, 20)
    second.create()
    third.create()
    same("the cluster", pods.one_cluster(), cluster)
    for pod in pods.all:
        for part in open(pod.token_path).read().split("."):
            check(part not in "".join(p.log() for p in pods.all), "no token is in a log")


@test("pods-alone", limit=60, needs="root")
def alone(w):
    """The second replica of a StatefulSet without cluster {} would be a second server with a state of its own."""
    for name, head, starts in (("spire-server-1", "# Kubernetes-managed hosts file.", False), ("spire-server-0", "# Kubernetes-managed hosts file.", True),
                               ("worker-1", "# Kubernetes-managed hosts file (host network).", True), ("db-1", "127.0.0.1 localhost", True)):
        s = w.server(name=name, home=name)
        hosts = w.write("hosts", head + "\n127.0.0.1 localhost\n")
        s.argv = ["unshare", "-m", "-u", "--", "sh", "-c", 'mount --bind "$0" /etc/hosts && hostname "$1" && shift && exec "$@"', hosts, name] + s.argv
        if starts:
            s.start().stop()
        else:
            same("exit status", s.spawn().exit_code(), 1)
            has("its log", s.log(),
                "pod spire-server-1 would run as a single server that shares no data with the other pods of its "
                "StatefulSet", "cluster { kubernetes {} }")
            check(not os.path.exists(s.data), "nothing is written")
