# SPDX-License-Identifier: Apache-2.0
"""A mock Kubernetes API server for pods that bootstrap a cluster."""
import copy
import threading

from cluster import Node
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
