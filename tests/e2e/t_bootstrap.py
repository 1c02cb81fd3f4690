# SPDX-License-Identifier: Apache-2.0
"""Pods with the minimal cluster { kubernetes {} } block never bootstrap a second cluster. The API server is a small
imitation; t_pods.py uses a real one."""
import copy
import threading

from cluster import Node, entries, one_cluster
from lib import TD, check, create_entry, same, test, until
from mock_api import MockApi

NAMESPACE = "/api/v1/namespaces/spire/"


class ApiServer:
    """One ConfigMap, the pods of one StatefulSet, and reviews of tokens that are just a pod's name."""

    def __init__(self, w):
        self.world, self.lock = w, threading.Lock()
        self.data, self.version, self.phases, self.pod_reads = {}, 1, {}, []
        self.config = w.write("kubeconfig", MockApi(self.respond).kubeconfig(token="t"))

    def respond(self, request):
        with self.lock:
            return copy.deepcopy(self.answer(request.path.partition("?")[0], request.json()))

    def answer(self, path, body):
        if path.endswith("/tokenreviews"):
            pod = [body["spec"]["token"]]
            extra = {"authentication.kubernetes.io/pod-name": pod, "authentication.kubernetes.io/pod-uid": pod}
            return 201, {"status": {"authenticated": True, "audiences": body["spec"]["audiences"],
                                    "user": {"username": "system:serviceaccount:spire:server", "extra": extra}}}
        if path == NAMESPACE + "configmaps/trefoil":
            if body and body["metadata"]["resourceVersion"] != str(self.version):
                return 409, {"message": "the object has been modified"}
            if body:
                self.data.update(body["data"])
                self.version += 1
            return 200, {"metadata": {"resourceVersion": str(self.version)}, "data": self.data}
        name = path.removeprefix(NAMESPACE + "pods/")
        self.pod_reads.append(name)
        if name not in self.phases:
            return 404, {"message": "not found"}
        return 200, {"metadata": {"uid": name, "ownerReferences": [{"uid": "set", "controller": True}]},
                     "status": {"phase": self.phases[name]}}

    def empty_config_map(self):
        with self.lock:
            self.data, self.version = {}, self.version + 1

    def pod(self, ordinal, phase="Running"):
        name = "trefoil-%d" % ordinal
        self.phases[name] = phase
        block = 'kubernetes { object = "trefoil" namespace = "spire" kube_config_file = "%s" token_path = "%s" }' % (
            self.config, self.world.write(name + ".token", name))
        return Node(self.world, name, cluster=block, env={"TREFOIL_SET": "pod.pending_ms=200"})


@test("bootstrap-config-map-emptied")
def config_map_emptied(w):
    """The only member is down when its ConfigMap is emptied and a new pod starts."""
    api = ApiServer(w)
    member = api.pod(0).start()
    cluster = one_cluster([member])
    create_entry(member, "kept", "spiffe://%s/node" % TD, "unix:uid:1")
    member.kill()
    api.empty_config_map()
    new = api.pod(1).spawn()
    reads = api.pod_reads.count("trefoil-0")
    until("the new pod has looked several times", lambda: api.pod_reads.count("trefoil-0") >= reads + 3, 20,
          (lambda: "cluster" in api.data, "it has bootstrapped a cluster"))
    new.wait_log("pod trefoil-0 has not written to the ConfigMap yet, and may hold a cluster's data", 10)
    member.start()
    same("the cluster", one_cluster([member, new]), cluster)
    check("/kept" in entries(new), "the new pod lacks the entry")


@test("bootstrap-pending-pod")
def pending_pod(w):
    """New pods wait for each other, but not for ever for one that cannot be scheduled."""
    api = ApiServer(w)
    pods = [api.pod(0), api.pod(1)]
    api.pod(2, "Pending")
    for pod in pods:
        pod.spawn()
    one_cluster(pods)
