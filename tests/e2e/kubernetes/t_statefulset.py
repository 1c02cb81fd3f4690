# SPDX-License-Identifier: Apache-2.0
"""deploy/kubernetes with the real API server and the real StatefulSet controller. A thread plays the kubelet."""
import json
import os
import shutil
import signal
import threading
import time

from cluster import Node, entries, one_cluster
from helm import Helm
from kube import CORE, Kube
from lib import ROOT, TD, check, create_entry, free_port, has, load_pyyaml, peer_tool, same, test, tool, until
from manifests import MANIFESTS, SET
from pod_health import DELAYS, HEALTH, OWNER, is_ready

PODS = CORE + "namespaces/spire/pods"
DENIED = "the other Trefoil pods would have no quorum"


class Kubelet:
    """Runs each pod as a process, except the pods that are named in `broken` or have the image "bad"."""

    def __init__(self, w, kube):
        self.world, self.kube, self.nodes, self.stopping = w, kube, {}, set()
        self.broken, self.stopped, self.error = set(), False, None
        self.config = kube.config("pods", kube.token(account="spire-server", audience=None))
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def node(self, name):
        if name not in self.nodes:
            port = free_port()
            block = ('kubernetes { object = "trefoil" namespace = "spire" kube_config_file = "%s" token_path = "%s" }'
                     % (self.config, "%s/%s.token" % (self.world.dir, name)))
            self.nodes[name] = Node(self.world, name, cluster=block, top=HEALTH % port, drain="1s", log="INFO")
            self.nodes[name].health_port = port
        return self.nodes[name]

    def run(self):
        try:
            while not self.stopped:
                for pod in self.kube.call("GET", PODS)["items"]:
                    self.sync(pod)
                time.sleep(0.3)
        except Exception as error:
            self.error = error

    def sync(self, pod):
        name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        node = self.node(name)
        if "nodeName" not in pod["spec"]:
            self.kube.ask("POST", "%s/%s/binding" % (PODS, name),
                          {"metadata": {"name": name}, "target": {"kind": "Node", "name": "node-1"}})
            return
        if "deletionTimestamp" in pod["metadata"]:
            if not node.alive():
                self.kube.ask("DELETE", "%s/%s" % (PODS, name),
                              {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})
            elif uid not in self.stopping:
                self.stopping.add(uid)
                node.child.send_signal(signal.SIGTERM)
        elif name in self.broken or pod["spec"]["containers"][0]["image"] == "bad":
            if node.alive():
                node.kill()
        elif not node.alive():
            self.world.write(name + ".token", self.kube.token(name, "trefoil-members", "spire-server"))
            node.spawn()
        conditions = [{"type": "Ready", "status": str(node.alive() and is_ready(node)[0])}]
        known = [{"type": c["type"], "status": c["status"]} for c in pod["status"].get("conditions", [])]
        if known != conditions:
            conditions[0]["lastTransitionTime"] = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            self.kube.ask("PATCH", "%s/%s/status" % (PODS, name),
                          {"metadata": {"uid": uid}, "status": {"phase": "Running", "conditions": conditions}})


class Installation:
    def __init__(self, w):
        self.kube, self.writes = Kube(w), []
        self.kube.call("POST", CORE + "nodes", {"metadata": {"name": "node-1"}})
        self.kube.kubectl("apply", "--validate=strict", "-k", MANIFESTS)
        self.kube.call("PATCH", SET, {"spec": {"minReadySeconds": 1}})
        self.controller = self.kube.start_controllers()
        self.kubelet = Kubelet(w, self.kube)

    def wait(self, what, condition):
        return until(what, condition, 60, (lambda: self.kubelet.error, lambda: repr(self.kubelet.error)))

    def pods(self):
        return {pod["metadata"]["name"]: pod for pod in self.kube.call("GET", PODS)["items"]}

    def images(self):
        """By ordinal, of the pods that are not terminating."""
        return [pod["spec"]["containers"][0]["image"] for _, pod in sorted(self.pods().items())
                if "deletionTimestamp" not in pod["metadata"]]

    def set_image(self, image):
        self.kube.kubectl("set", "image", "-n", "spire", "statefulset/trefoil", "spire-server=" + image)

    def ready(self, count):
        self.wait("%d pods are ready" % count,
                  lambda: self.kube.call("GET", SET)["status"].get("readyReplicas") == count)

    def write(self, ordinal):
        node = self.kubelet.node("trefoil-%d" % ordinal)
        self.writes.append("w%d" % len(self.writes))
        create_entry(node, self.writes[-1], "spiffe://%s/node" % TD, "unix:uid:1")
        same("the entries", set(entries(node)), {"/" + name for name in self.writes})

    def scale(self, replicas):
        self.kube.call("PATCH", SET, {"spec": {"replicas": replicas}})
        names = {"trefoil-%d" % ordinal for ordinal in range(replicas)}
        self.wait("%d pods exist" % replicas, lambda: set(self.pods()) == names)
        self.ready(replicas)
        one_cluster([self.kubelet.node(name) for name in names])
        self.write(0)


@test("statefulset-controller", needs="kube kubectl kube-controllers", limit=900, soak=True)
def controller(w):
    """Rollouts with pods down, a bad image, a deleted pod, 7 to 3 to 1 to 3, and the StatefulSet's deletion."""
    s = Installation(w)
    try:
        s.scale(3)
        first = s.images()
        s.kubelet.broken.add("trefoil-0")
        s.ready(2)
        s.set_image("bad")
        s.wait("the policy stops the rollout", lambda: DENIED in s.controller.log())
        same("the images", s.images(), first)
        s.write(1)

        s.kubelet.broken.clear()
        s.wait("the rollout reaches the last pod", lambda: s.images() == first[:2] + ["bad"])
        s.write(1)
        s.set_image("good")
        s.wait("the rollout is complete", lambda: s.images() == ["good"] * 3)
        s.scale(3)

        s.kubelet.broken.update(("trefoil-0", "trefoil-1"))
        s.ready(1)
        mark = s.controller.mark()
        s.set_image("repaired")
        s.wait("the policy keeps the last ready pod", lambda: DENIED in s.controller.log(mark))
        for name in "trefoil-0", "trefoil-1":
            s.kube.call("DELETE", "%s/%s" % (PODS, name))
        s.wait("the deleted pods have the new image", lambda: s.images() == ["repaired", "repaired", "good"])
        s.kubelet.broken.clear()
        s.wait("the repair is complete", lambda: s.images() == ["repaired"] * 3)
        s.scale(3)

        s.kubelet.broken.add("trefoil-0")
        s.ready(2)
        deleted = s.kubelet.node("trefoil-2")
        mark = deleted.mark()
        s.kube.call("DELETE", PODS + "/trefoil-2")
        deleted.wait_log(DELAYS, 20, mark)
        s.write(1)
        s.kubelet.broken.clear()
        deleted.wait_log("the other voters have a quorum", 60, mark)

        for replicas in 7, 3, 1, 3:
            s.scale(replicas)
        s.kubelet.broken.add("trefoil-0")
        s.ready(2)
        mark = deleted.mark()
        s.kube.kubectl("delete", "-n", "spire", "statefulset/trefoil")
        s.wait("all pods are gone", lambda: not s.pods())
        has("the log", deleted.log(mark), "the StatefulSet is deleted or scaled to zero")
    finally:
        s.kubelet.stopped = True
        s.kubelet.thread.join()


@test("rollout-policy-re-created", needs="kube kubectl", limit=300)
def policy_re_created(w):
    """An operator deletes the policy to finish a rollout, and applies it again. It must not block the next rollout."""
    kube, policy, controller = Kube(w), MANIFESTS + "/rollout-policy.yaml", "system:kube-controller-manager"
    kube.kubectl("apply", "-k", MANIFESTS)
    kube.kubectl("create", "clusterrolebinding", "controller", "--clusterrole=cluster-admin", "--user=" + controller)
    owner = {**OWNER, "uid": kube.call("GET", SET)["metadata"]["uid"]}

    def add_pod(name, revision):
        labels = {"app": "trefoil", "controller-revision-hash": revision}
        kube.call("POST", PODS, {"metadata": {"name": name, "labels": labels, "ownerReferences": [owner]}, "spec": {
            "serviceAccountName": "spire-server", "containers": [{"name": "c", "image": "i"}]}})
        kube.call("PATCH", "%s/%s/status" % (PODS, name),
                  {"status": {"conditions": [{"type": "Ready", "status": "True"}]}})

    def set_status(ready, revision):
        kube.call("PATCH", SET + "/status",
                  {"status": {"replicas": 3, "readyReplicas": ready, "currentRevision": revision}})

    def is_denied(name):
        return DENIED in kube.kubectl("delete", "pod", "-n", "spire", name, "--dry-run=server", "--as=" + controller,
                                      code=None)[2]

    add_pod("trefoil-0", "between")
    set_status(2, "first")
    add_pod("trefoil-1", "first")
    until("the policy applies", lambda: is_denied("trefoil-0") and is_denied("trefoil-1"), 60)
    kube.kubectl("delete", "-f", policy)
    until("the policy is gone", lambda: not is_denied("trefoil-1"), 60)
    kube.kubectl("apply", "-f", policy)
    until("the policy applies again", lambda: is_denied("trefoil-1"), 60)
    add_pod("trefoil-2", "second")
    set_status(3, "second")
    until("the next rollout can start", lambda: not is_denied("trefoil-2"), 20)


def rules(objects, account):
    """Each (verb, resource, name) that the objects grant to a service account."""
    roles = {(o["kind"], o["metadata"]["name"]): o["rules"] for o in objects if o["kind"].endswith("Role")}
    bound = [roles[o["roleRef"]["kind"], o["roleRef"]["name"]] for o in objects if o["kind"].endswith("RoleBinding")
             and {"kind": "ServiceAccount", "namespace": "identity", "name": account} in o["subjects"]]
    return {(verb, resource, name) for role in bound for rule in role for verb in rule["verbs"]
            for resource in rule.get("resources") or rule["nonResourceURLs"] for name in rule.get("resourceNames", "*")}


@test("kubernetes-least-privilege", needs="kubectl helm")
def least_privilege(w):
    """The manifests grant exactly the requests that the programs send, also with the overlays for old versions."""
    yaml = load_pyyaml()
    shutil.copytree(ROOT + "/deploy/kubernetes", w.dir + "/own/k")

    def render(resources=(), components=()):
        w.write("own/kustomization.yaml", json.dumps(
            {"namespace": "identity", "resources": ["k", "k/agents", *resources], "components": components}))
        return list(yaml.safe_load_all(tool(peer_tool("kubectl"), "kustomize", os.path.join(w.dir, "own"))))

    objects = render()
    same("the agent's permissions", rules(objects, "spire-agent"), {("get", "nodes/pods", "*")})
    same("the server's permissions", rules(objects, "spire-server"), {
        ("get", "configmaps", "trefoil"), ("patch", "configmaps", "trefoil"), ("get", "statefulsets", "trefoil"),
        *((verb, "configmaps", "spire-bundle") for verb in ("get", "patch", "create")),
        ("create", "tokenreviews", "*"), ("get", "/openid/v1/jwks", "*"),
        ("create", "events", "*"),
        *((verb, resource, "*") for verb in ("get", "list", "watch") for resource in ("pods", "nodes"))})
    named = {(o["kind"], o["metadata"]["name"]): o for o in objects}
    same("the CSI driver's labels", named["CSIDriver", "csi.spiffe.io"]["metadata"]["labels"],
         {"security.openshift.io/csi-ephemeral-volume-profile": "restricted"})
    # The agent uses a quarter of its limit for calls, and docs/deploy/agent.md promises 64 MiB.
    agent = named["DaemonSet", "spire-agent"]["spec"]["template"]["spec"]["containers"][0]
    check(int(agent["resources"]["limits"]["memory"].removesuffix("Mi")) >= 4 * 64, "the agent's limit is too low")
    server = named["StatefulSet", "trefoil"]["spec"]["template"]["spec"]["containers"][0]
    same("the grace periods of a hung server",
         [server[probe].get("terminationGracePeriodSeconds") for probe in ("startupProbe", "livenessProbe")], [30, 30])

    same("the agent's permissions for namespace labels",
         rules(render(["k/more/agent-namespace-labels.yaml"]), "spire-agent"),
         {("get", "nodes/pods", "*"), ("get", "namespaces", "*")})
    old = render(["k/more/agent-before-1.33.yaml"], ["k/before-1.30"])
    same("the agent's permissions before 1.33", rules(old, "spire-agent"),
         {("get", "nodes/pods", "*"), ("get", "nodes/proxy", "*")})
    same("policies on 1.29", [o["kind"] for o in old if "Admission" in o["kind"]], [])

    chart = Helm(w).template("--api-versions=trefoil/plain-manifests", "agent.handover=false")
    patched, expected = ([o["spec"] for o in found if o and o["kind"] == "DaemonSet"
                          and o["metadata"]["name"] == "spire-agent"]
                         for found in (render([], ["k/without-handover"]), yaml.safe_load_all(chart)))
    same("the agents without the handover", patched, expected)
