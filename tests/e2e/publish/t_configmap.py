# SPDX-License-Identifier: Apache-2.0
"""BundlePublisher "k8s_configmap" against a small API server of our own, which checks the form of each request."""
import json, os, threading

from cluster import Cluster
from lib import *
from configmap_publisher import Kubernetes, kubeconfig, packed, place, plugin, read
from sites import authority, web_pair


@test("configmap")
def configmap(w):
    """Each way to say who one is, each format; what changes, on either side, is followed."""
    authority(w, "kube-ca")
    kube, ca = Kubernetes(w, "kube-ca"), w.dir + "/kube-ca.pem"
    kube.tokens |= {"t1", "t2", "publisher"}
    w.write("token", "t2\n")
    cert, key = web_pair(w, "publisher", ca="kube-ca")
    here, data = "server: " + kube.url, "certificate-authority-data: " + packed(ca)
    ways = {
        "by-token": ([data, here], ["token: t1"]),
        "by-file": (["certificate-authority: kube-ca.pem", here + "/"], ["tokenFile: token"]),
        "by-certificate": ([data, here], ["client-certificate-data: " + packed(cert), "client-key: " + key]),
        "by-name": ([data, "server: https://localhost:%d" % kube.port, "tls-server-name: kube.test"], ["token: |", "  t1"]),
        "unchecked": (["insecure-skip-tls-verify: true", here], ["token: t1"]),
    }
    files = {name: kubeconfig(w, name + ".conf", *way) for name, way in ways.items()}
    s = w.server(plugins=plugin(*(place(name, path) for name, path in files.items()),
                                place("pem", files["by-token"], 'format = "PEM"', namespace="other", key="ca.crt"),
                                place("jwks", files["by-token"], 'format = "jwks" refresh_hint = "1m"'),
                                place("hint", files["by-token"], 'format = "spiffe" refresh_hint = "1m"'))).start()
    own = lambda: json.loads(s.cli("bundle", "show", "-format", "spiffe"))
    there = lambda name: json.loads(kube.text(name) or "{}")
    for name in files:
        until("%s: the bundle is there" % name, lambda: there(name).get("keys") == own()["keys"], 20)
    until("pem", lambda: (kube.text("pem", "ca.crt", "other") or "").strip() == s.cli("bundle", "show", "-format", "pem").strip(), 20)
    until("jwks", lambda: list(there("jwks")) == ["keys"], 20)
    until("its own hint", lambda: there("hint").get("spiffe_refresh_hint") == 60, 20)
    # The token is replaced, and then the bundle changes.
    w.write("token", "t3")
    kube.tokens = kube.tokens - {"t2"} | {"t3"}
    s.cli("localauthority", "x509", "prepare")
    for name in files:
        until("%s: the new root is there" % name, lambda: there(name)["keys"] == own()["keys"], 20)
    same("errors", [line for line in s.log().splitlines() if "level=error" in line], [])
    same("what is there of each", {key for there in kube.maps.values() for key in there}, {"bundle", "ca.crt"})


@test("configmap-trouble", limit=150, slow=True)
def configmap_trouble(w):
    """Whatever is wrong with one cluster: it is named with the way out, the others have the bundle, and it has it when that is mended."""
    authority(w, "kube-ca")
    authority(w, "other-ca")
    kube = Kubernetes(w, "kube-ca")
    kube.tokens.add("t")
    slow = threading.Event()
    kube.trouble = {"broken": 503, "slow": slow, "silent": threading.Event()}
    kube.maps["spire", "taken"] = {"bundle": ("mine", "kubectl"), "else": ("x", "kubectl")}
    here, ca, other = "server: " + kube.url, "certificate-authority: kube-ca.pem", "certificate-authority: other-ca.pem"
    good = kubeconfig(w, "good.conf", [here, ca], ["token: t"])
    wrong = {
        "token": (kubeconfig(w, "token.conf", [here, ca], ["token: x"]),
                  "status 401: Unauthorized; the cluster rejected the token or client certificate"),
        "forbidden": (good,
                      'status 403: configmaps "forbidden" is forbidden: User "x" cannot patch resource "configmaps"; '
                      'the account\'s role needs the verbs "patch" and "create"'),
        "broken": (good, "status 503: etcdserver: request timed out"),
        "ca": (kubeconfig(w, "ca.conf", [here, other], ["token: t"]), "failed to verify certificate"),
        "system": (kubeconfig(w, "system.conf", [here], ["token: t"]), "failed to verify certificate"),
        "name": (kubeconfig(w, "name.conf", [here, ca, "tls-server-name: a.test"], ["token: t"]), "a.test"),
        "down": (kubeconfig(w, "down.conf", ["server: https://127.0.0.1:%d" % free_port()], ["token: t"]), "connect: connection refused"),
        "missing": (w.dir + "/none.conf", "kubeconfig: open %s/none.conf: no such file or directory" % w.dir),
        "exec": (kubeconfig(w, "exec.conf", [here, ca], ["exec: {command: no-such-login}"]),
                 'exec of user "me": executable no-such-login not found in PATH'),
        "yaml": (w.write("yaml.conf", "a: [\n"), "yaml.conf: line "),
        "context": (kubeconfig(w, "context.conf", [here], ["token: t"], "context: {cluster: elsewhere}"), 'there is no cluster "elsewhere"'),
        "pod": (None,
                "KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT must be defined; "
                "set kubeconfig_path if the server runs outside a pod"),
    }
    s = w.server(plugins=plugin(*(place(name, path) for name, (path, _) in wrong.items()), place("slow", good), place("good", good),
                                place("taken", good), place("nowhere", good, namespace="nowhere")),
                 env={"TREFOIL_SET": "publish.retry_ms=3000,configmap.apply_ms=3600000"}).start()
    wrong["nowhere"] = (good, 'status 404: namespaces "nowhere" not found')
    until("a cluster that hangs does not delay the others", lambda: "slow" in kube.seen and kube.text("good"), 20)
    for name, (_, why) in wrong.items():
        begins = 'msg="Failed to publish bundle" BundlePublisher=k8s_configmap error="failed to apply ConfigMap for cluster \\"%s\\": ' % name
        line = until("%s is told" % name, lambda: next((t for t in s.log().splitlines() if begins in t), None), 45)
        has(name, line.replace('\\"', '"'), why)
    slow.set()
    until("the slow cluster has the bundle", lambda: kube.text("slow"), 20)
    # Mended. It is tried again by itself.
    del kube.trouble["broken"]
    w.write("none.conf", read(good))
    for name in ("broken", "taken", "missing"):
        until("%s has the bundle" % name, lambda: kube.text(name) == kube.text("good"), 45)
    same("what is another's", kube.maps["spire", "taken"]["else"], ("x", "kubectl"))
    s.stop()
    # An account that cannot read the key does not take it from another field manager.
    kube.readable, kube.maps["spire", "taken"]["bundle"] = False, ("mine", "kubectl")
    s.start().wait_log('.data.bundle; to repair a key that others have changed', 20)
    same("the key", kube.text("taken"), "mine")
    s.stop()
    # A request that gets no response times out, and is sent again.
    s = w.server("impatient", home="impatient", plugins=plugin(place("silent", good)),
                 env={"TREFOIL_SET": "publish.retry_ms=1000,configmap.apply_ms=2000"}).start()
    s.wait_log("the request timed out after 2 s", 20)
    has("the cluster", s.log(), 'failed to apply ConfigMap for cluster \\"silent\\"')
    del kube.trouble["silent"]
    until("the silent cluster has the bundle", lambda: kube.text("silent"), 45)


@test("configmap-pod", needs="root")
def configmap_pod(w):
    """Where there is no kubeconfig_path, the pod's service account counts: its files are there in a mount namespace of the server's own."""
    authority(w, "kube-ca")
    kube = Kubernetes(w, "kube-ca")
    kube.tokens.add("pod")
    folder = w.dir + "/run/secrets/kubernetes.io/serviceaccount"
    os.makedirs(folder)
    w.write("run/secrets/kubernetes.io/serviceaccount/token", "pod")
    w.write("run/secrets/kubernetes.io/serviceaccount/ca.crt", read(w.dir + "/kube-ca.pem") + "-----BEGIN CERT")
    s = w.server(plugins=plugin(place("pod")), env={"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(kube.port)})
    s.argv = ["unshare", "-m", "--", "sh", "-c", 'mount --bind "$0" /run && exec "$@"', w.dir + "/run"] + s.argv
    s.start()
    until("the bundle is there", lambda: kube.text("pod"), 20)
    has("the log", s.log(), "serviceaccount/ca.crt", "it may be truncated")


@test("configmap-cluster", slow=True)
def configmap_cluster(w):
    """The node that leads publishes; one that does not says at once what would be wrong if it did."""
    authority(w, "kube-ca")
    kube = Kubernetes(w, "kube-ca")
    kube.tokens.add("t")
    good = kubeconfig(w, "good.conf", ["server: " + kube.url, "certificate-authority: kube-ca.pem"], ["token: t"])
    cluster = Cluster(w, 3, top=lambda name: "plugins { %s }" % plugin(place("map", good if name == "n1" else w.dir + "/none")),
                      steady=True)
    until("the founder has put the bundle there", lambda: kube.text("map"), 20)
    warned = ('msg="This node will be unable to publish the bundle if it becomes the leader" '
              'BundlePublisher=k8s_configmap error="cluster \\"map\\": kubeconfig: open ')
    for node in cluster.nodes[1:]:  # who has come to lead meanwhile has an error of its own
        until("%s tells" % node.name, lambda: warned in node.log() or "Failed to publish bundle" in node.log(), 20)
    until("one of them does not lead, and says what would be wrong", lambda: any(warned in node.log() for node in cluster.nodes[1:]), 20)
    check(warned not in cluster.nodes[0].log(), "the first one has nothing to complain of")
