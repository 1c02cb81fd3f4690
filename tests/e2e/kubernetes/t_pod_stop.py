# SPDX-License-Identifier: Apache-2.0
"""Terminating pods protect the quorum. These tests play the StatefulSet controller against a mock API server.

t_statefulset.py uses the real controller, and the unit test test_stop_policy.c has a table of all decisions.
"""
import concurrent.futures
import json
import signal

from cluster import Cluster, Node, entries, one_cluster
from lib import TD, check, create_entry, free_port, has, same, test, until
from mock_configmaps import NAMESPACE, ApiServer
from pod_health import DELAYS, HEALTH, OWNER, is_ready

SET = "/apis/apps/v1/namespaces/spire/statefulsets/trefoil"


class StatefulSet(ApiServer):
    """set_status: the HTTP status for the StatefulSet. outage: a status for all requests. ready: names of pods."""

    def __init__(self, w, replicas, remove_after="1h"):
        self.replicas, self.set_status, self.outage, self.grace_s = replicas, 200, None, 3600
        self.terminating, self.ready, self.writes = set(), set(), []
        super().__init__(w)
        self.pods = [self.node(ordinal, remove_after) for ordinal in range(replicas)]
        self.create(*self.pods)
        self.cluster = one_cluster(self.pods)
        until("all pods have rows", lambda: sum('"held"' in (row or "") for row in self.data.values()) == replicas, 30)

    def node(self, ordinal, remove_after):
        name, port = "trefoil-%d" % ordinal, free_port()
        block = ('kubernetes { object = "trefoil" namespace = "spire" kube_config_file = "%s" token_path = "%s" '
                 'remove_after = "%s" }' % (self.config, self.world.write(name + ".token", name), remove_after))
        env = {"TREFOIL_SET": "pod.every_ms=500,pod.missing_ms=1000"}
        node = Node(self.world, name, cluster=block, top=HEALTH % port, env=env, log="INFO")
        node.health_port = port
        return node

    def answer(self, path, body):
        if self.outage:
            return self.outage, {}
        if path == SET:
            return self.set_status, {"metadata": {"uid": "set"}, "spec": {"replicas": self.replicas}}
        status, answer = super().answer(path, body)
        self.data = {key: row for key, row in self.data.items() if row is not None}
        name = path.removeprefix(NAMESPACE + "pods/")
        if "data" in answer:
            answer["data"] = self.data
        elif status == 200 and name in self.phases:
            answer["metadata"]["ownerReferences"] = [OWNER]
            answer["spec"] = {"terminationGracePeriodSeconds": self.grace_s}
            answer["status"]["conditions"] = [{"type": "Ready", "status": str(name in self.ready)}]
            if name in self.terminating:
                answer["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z"
        return status, answer

    def create(self, *pods):
        for pod in pods:
            self.phases[pod.name] = "Running"
            self.terminating.discard(pod.name)
        for pod in pods:
            pod.spawn()

    def delete(self, *pods):
        self.terminating |= {pod.name for pod in pods}
        for pod in pods:
            pod.child.send_signal(signal.SIGTERM)

    def scale_down(self, replicas):
        """Deletes all surplus pods at once, and each pod's object when its process has exited."""
        surplus, self.replicas = self.pods[replicas:self.replicas], replicas
        self.delete(*(pod for pod in surplus if pod.alive()))

        def all_gone():
            for pod in surplus:
                if not pod.alive():
                    self.phases.pop(pod.name, None)
            return not any(pod.name in self.phases for pod in surplus)
        until("the surplus pods exit", all_gone, 60)

    def write(self, pod):
        self.writes.append("w%d" % len(self.writes))
        create_entry(pod, self.writes[-1], "spiffe://%s/node" % TD, "unix:uid:1")

    def check_cluster(self, pods):
        """Restarts containers that exit, as the kubelet does, until these pods are the cluster and have all writes."""
        def settled():
            for pod in pods:
                if not pod.alive():
                    pod.spawn()
            answers = [pod.cli("cluster", "status", "-output", "json", code=None) for pod in pods]
            reports = [json.loads(out) for status, out, _ in answers if status == 0]
            return len(reports) == len(pods) and all(r["leader"] and r["voters"] == len(pods) for r in reports)
        until("a cluster of %d" % len(pods), settled, 90)
        same("the cluster's ID", one_cluster(pods), self.cluster)
        self.write(pods[0])
        same("the entries", set(entries(pods[0])), {"/" + name for name in self.writes})


@test("pod-scale-down", slow=True, limit=400)
def scale_down(w):
    """7 to 3 with a surplus leader and a surplus pod that has crashed, then 3 to 1, then back to 3."""
    s = StatefulSet(w, 7)
    pods = s.pods
    s.write(pods[0])
    pods[0].cli("cluster", "transfer", pods[6].name)
    pods[6].await_own_authorities()  # before the crash: a new authority waits for members that are down
    pods[4].kill()
    keys = pods[6].stored_keys()
    s.scale_down(3)
    same("exit codes", [pods[n].exit_code() for n in (3, 5, 6)], [0, 0, 0])
    same("keys that a surplus pod has kept", pods[6].stored_keys() & keys, set())
    s.check_cluster(pods[:3])
    until("the surplus rows are deleted", lambda: set(s.data) == {"cluster", *(p.name for p in pods[:3])}, 20)
    s.scale_down(1)
    s.check_cluster(pods[:1])
    has("the last pod's log", pods[0].log(), "The StatefulSet was scaled down to this pod")
    s.replicas = 3
    s.create(*pods[1:3])
    s.check_cluster(pods[:3])
    check("keys_path contains" not in pods[2].log(), "the pod that rejoined has read its former keys")


@test("pod-scale-down-old-role", slow=True, limit=400)
def scale_down_old_role(w):
    """The role of release 0.2.0 cannot read the StatefulSet. Scaling to zero does not wait, and 3 to 1 works."""
    s = StatefulSet(w, 3, remove_after="8s")
    s.set_status = 403
    s.write(s.pods[0])
    s.scale_down(0)
    s.replicas = 3
    s.create(*s.pods)
    s.check_cluster(s.pods)
    s.scale_down(1)
    s.check_cluster(s.pods[:1])
    has("the log", s.pods[0].log(), "Cannot read the StatefulSet")


@test("pod-holds-quorum", slow=True, limit=400)
def holds_quorum(w):
    """A pod is deleted while another one is down. Each row is an event after which the pod exits."""
    s = StatefulSet(w, 3)
    down, other, deleted = s.pods

    def pod_returns():
        down.spawn()

    def pod_returns_during_outage():
        s.outage = 503
        s.write(other)
        down.spawn()

    for event, reason in ((pod_returns, "the other voters have a quorum"),
                          (pod_returns_during_outage, "the other voters have a quorum"),
                          (lambda: setattr(s, "replicas", 0), "deleted or scaled to zero"),
                          (lambda: setattr(s, "set_status", 404), "deleted or scaled to zero"),
                          (lambda: setattr(s, "grace_s", 1), "The pod's grace period is ending"),
                          (other.kill, "the cluster already has no quorum"),
                          (lambda: s.delete(deleted), "Server stopped gracefully")):
        other.cli("cluster", "transfer", other.name)
        down.kill()
        mark = deleted.mark()
        s.delete(deleted)
        deleted.wait_log("the other voters would have no quorum", 20, mark)
        s.write(other)  # needs the deleted pod's vote
        event()
        same("the exit code", deleted.exit_code(), 0)
        has("the log", deleted.log(mark), DELAYS, reason)
        s.replicas, s.set_status, s.outage, s.grace_s = 3, 200, None, 3600
        s.create(deleted)
        s.check_cluster(s.pods)


@test("pod-delete-all", slow=True, limit=400)
def delete_all(w):
    """`kubectl delete pod` for all pods at once restarts them one after the other."""
    s = StatefulSet(w, 3)
    old = set(s.pods)
    s.delete(*old)
    while old:
        gone = until("a pod exits", lambda: [pod for pod in old if not pod.alive()], 40)
        old -= set(gone)
        up = [pod for pod in s.pods if pod.alive()]
        same("running pods", len(up), 2)
        s.write(up[0])
        s.create(*gone)
    s.check_cluster(s.pods)


@test("pod-ready-after-restart", slow=True, limit=400)
def ready_after_restart(w):
    """A restarted pod that reaches no member stays unready while the other pods are ready, so a rollout stops."""
    s = StatefulSet(w, 3)
    pod = s.pods[2]
    until("the pod is ready", lambda: is_ready(pod)[0], 30)
    s.ready = {"trefoil-0", "trefoil-1"}
    for each in s.pods:
        each.kill()
    mark = pod.mark()
    pod.spawn().wait_log("Node is leaderless", 40, mark)
    until("the pod says why it is not ready", lambda: "has not caught up with a leader" in is_ready(pod)[1], 20)
    check(not is_ready(pod)[0], "the pod is ready")
    s.ready = {"trefoil-0"}
    until("the pod is ready, because the others have no quorum", lambda: is_ready(pod)[0], 20)


@test("remove-at-once", slow=True)
def remove_at_once(w):
    """Two removals that are each safe must not both succeed in a cluster of three."""
    cluster = Cluster(w, 3, steady=True)
    one_cluster(cluster.nodes)
    leader = cluster.leader()
    followers = [node for node in cluster.nodes if node is not leader]
    for node in followers:  # the first removal cannot be committed before the second one has been checked
        node.freeze()
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        calls = [pool.submit(leader.remove, node.name, code=None) for node in followers]
        try:
            until("both requests have arrived", lambda: any(call.done() for call in calls)
                  or leader.cli("debug", "tasks").count("run a cluster operation") == 2, 20)
        finally:
            for node in followers:
                node.resume()
        check(sorted(call.result()[0] for call in calls) != [0, 0], "both removals succeeded")
    until("the cluster has a leader", lambda: leader.status()["leader"], 20)
    create_entry(leader, "after", "spiffe://%s/node" % TD, "unix:uid:1")
    check(sum(member["state"] == "removed" for member in leader.status()["members"]) < 2, "both members were removed")
