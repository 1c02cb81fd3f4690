# SPDX-License-Identifier: Apache-2.0
"""Pods of a StatefulSet as plain processes, which start in a moment: for what is tried a hundred times. kubelet.py has pods with all that is theirs."""
import json, os, shutil, threading, time

from cluster import Node, one_cluster
from kube import CORE, Kube
from lib import ROOT

SPACE, ACCOUNT = "spire", "spire-server"


class Pod(Node):
    """A node that is started again whenever it ends, as long as its pod is there."""

    def __init__(self, pods, ordinal, **more):
        self.pods, self.wanted, self.starts, self.lock = pods, False, 0, threading.Lock()
        name = "trefoil-%d" % ordinal
        token = os.path.join(pods.world.dir, name + ".token")
        super().__init__(pods.world, name, server="  default_x509_svid_ttl = \"10m\"", cluster="""
  kubernetes { object = "trefoil" namespace = "%s" kube_config_file = "%s" token_path = "%s" remove_after = "%s" }""" % (
      SPACE, pods.config, token, pods.remove_after), **more)
        self.token_path = token

    def create(self, node="node-1"):
        """The controller makes the pod, the kubelet runs it."""
        kube, where = self.pods.kube, CORE + "namespaces/%s/pods" % SPACE
        kube.call("POST", where, {
            "metadata": {"name": self.name, "labels": {"app": "trefoil"}, "ownerReferences": [
                {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "trefoil", "uid": self.pods.uid, "controller": True}]},
            "spec": {"serviceAccountName": ACCOUNT, "nodeName": node, "hostname": self.name,
                     "subdomain": "trefoil-members", "containers": [{"name": "c", "image": "i"}]}})
        self.pods.world.write(self.name + ".token", kube.token(self.name, "trefoil-members", ACCOUNT, SPACE))
        self.run()
        return self

    def run(self):
        self.wanted = True
        self.restart()

    def restart(self):
        with self.lock:
            if self.wanted and not self.alive():
                self.spawn()
                self.starts += 1

    def crash(self, wipe=False):
        """Its process is killed; wipe: and its volume lost, before it is started again."""
        with self.lock:
            self.wanted = False
            if self.alive():
                self.kill()
        if wipe:
            shutil.rmtree(self.data, ignore_errors=True)

    def delete(self):
        self.crash()
        self.pods.kube.delete_pod(self.name, SPACE)


class Pods:
    def __init__(self, w, n=3, remove_after="5m", **more):
        self.world, self.remove_after, self.kube = w, remove_after, Kube(w)
        self.kube.call("POST", CORE + "nodes", {"metadata": {"name": "node-1"}})
        self.kube.kubectl("apply", "-k", ROOT + "/deploy/kubernetes")  # for the rights that it gives
        self.uid = self.kube.call("GET", "/apis/apps/v1/namespaces/%s/statefulsets/trefoil" % SPACE)["metadata"]["uid"]
        self.config = self.kube.config("pods", self.kube.token(account=ACCOUNT, namespace=SPACE, audience=None))
        self.all = [Pod(self, i, **more) for i in range(n)]
        threading.Thread(target=self.restart, daemon=True).start()

    def restart(self):
        while os.path.exists(self.world.dir):
            for pod in self.all:
                pod.restart()
            time.sleep(0.1)

    def roll(self):
        data = self.kube.call("GET", CORE + "namespaces/%s/configmaps/trefoil" % SPACE).get("data", {})
        return {name: json.loads(value) for name, value in data.items()}

    def up(self):
        return [pod for pod in self.all if pod.wanted]

    def one_cluster(self, seconds=60):
        return one_cluster(self.up(), seconds)
