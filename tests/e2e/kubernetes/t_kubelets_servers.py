# SPDX-License-Identifier: Apache-2.0
"""The procedures of docs/kubernetes/operations.md and backup.md, typed on real kubelets."""
import json
import os

from helm import CHART
from lib import ROOT, SERVER, TD, check, has, same, tool, until
from page_text import PageText, compare
from pod_health import NOT_FOR_PODS, check_alignment
from real_cluster import NODES, Probers, scenario

OPERATIONS = PageText("docs/kubernetes/operations.md", partly=True).blocks
BACKUP = PageText("docs/kubernetes/backup.md", partly=True).blocks
SPREAD, SHARED = "3 (survives 1)", "3 (survives 1 pod failure, but 0 Kubernetes node failures)"


def shell(cluster, text):
    text = text.replace("deploy/", ROOT + "/deploy/").replace("CHART", CHART).replace("values.yaml", "values.json")
    return cluster.attempt("bash", "-o", "pipefail", "-c", "cd %s && %s" % (cluster.world.dir, text))


def type_block(cluster, block):
    """Runs the commands without a pause. Returns the output of the last one."""
    for command in block:
        status, out, err = shell(cluster, command.text)
        same("%s\n%s%s" % (command.text, out, err), (status, compare(command.output, out)[0]), (0, []))
    return out


def await_status(cluster, *phrases):
    def shown():
        out = shell(cluster, "kubectl exec -n spire trefoil-0 -- trefoil status")[1]
        return all(phrase in out for phrase in phrases) and out
    return until("the status shows %s" % (phrases,), shown, 30)


@scenario("kubelets-servers-placement", limit=400)
def placement(cluster):
    """A volume is replaced during a drain. The status warns, a rollout strands no pod, and the remedy works."""
    (replace,) = OPERATIONS["Replace a lost volume"]
    cluster.install("agent.enabled=false")
    check_alignment(await_status(cluster, SPREAD))
    node = "node%d" % cluster.node_of("trefoil-1")
    cluster.kubectl("drain", node, "--ignore-daemonsets", "--delete-emptydir-data")
    same("wrong advice", NOT_FOR_PODS.findall(await_status(cluster, "replace the pod's claim")), [])
    type_block(cluster, replace)
    await_status(cluster, SHARED, "Then move trefoil-1")
    has("doctor", shell(cluster, "kubectl exec -n spire trefoil-0 -- trefoil doctor")[1], "WARNING failure-domains")

    cluster.kubectl("uncordon", node)
    cluster.kubectl("rollout", "restart", "statefulset/trefoil")
    cluster.await_rollout()
    await_status(cluster, SHARED)
    type_block(cluster, replace)
    await_status(cluster, SPREAD)
    same("the nodes", {cluster.node_of("trefoil-%d" % i) for i in range(3)}, set(NODES))


@scenario("kubelets-servers-addresses")
def addresses(cluster):
    """Pods with new IP addresses rejoin while DNS does not answer, so they cannot be waiting for its cache."""
    cluster.install("agent.enabled=false")
    with cluster.frozen("coredns"):
        cluster.kubectl("delete", "pod", "trefoil-2")
        await_status(cluster, SPREAD)
        type_block(cluster, *OPERATIONS["Replace a lost volume"])
        await_status(cluster, SPREAD)
        cluster.kubectl("scale", "statefulset/trefoil", "--replicas=0")
        cluster.kubectl("wait", "--for=delete", "pod", "-l", "app=trefoil", "--timeout=6m")
        cluster.kubectl("scale", "statefulset/trefoil", "--replicas=3")
        await_status(cluster, SPREAD)


@scenario("kubelets-servers-uninstall")
def uninstall(cluster):
    """The page finds the pods with a CSI volume. A second installation has the entries and the bundle at once."""
    find, remove = OPERATIONS["Uninstall"][:2]
    cluster.install()
    Probers(cluster)
    cluster.trefoil("entry", "create", "-node", "-spiffeID", "spiffe://%s/kept" % TD, "-selector", "a:b")
    same("the namespaces", [line.split()[0] for line in type_block(cluster, find).splitlines()], ["probe"] * 3)
    cluster.kubectl("delete", "namespace", "probe")
    type_block(cluster, remove)
    cluster.kubectl("wait", "--for=delete", "pod", "--all", "--timeout=6m")
    check(cluster.get("configmap", "spire-bundle")["data"]["bundle.spiffe"], "the bundle is lost")
    cluster.kubectl("delete", "events", "--all")
    cluster.install()
    Probers(cluster)
    check("non-existent config key" not in cluster.kubectl("get", "events"), "an agent has waited for the bundle")
    has("the entries", cluster.trefoil("entry", "show"), "/kept")


@scenario("kubelets-servers-restore", limit=400)
def restore(cluster):
    """On a single Kubernetes node, a failed restore starts no server, and the next one brings the entries back."""
    stop, job, start = BACKUP["Restore after all volumes are lost"]
    key = json.loads(tool(SERVER, "snapshot", "keygen", cluster.world.dir + "/backup.key", "-output", "json"))
    folder = "/var/lib/" + os.path.basename(cluster.world.dir)
    cluster.script("on", 1, "install", "-d", "-o", 1000, folder)
    cluster.apply({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "backups"}, "spec": {
        "storageClassName": "shared", "capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteMany"],
        "hostPath": {"path": folder}}})
    cluster.kubectl("cordon", "node2", "node3")
    cluster.install(values={"agent": {"enabled": False}, "backup": {
        "recipients": [key["recipient"]], "volume": {"enabled": True, "storageClass": "shared"}}})
    await_status(cluster, ": healthy", SHARED, "node1 runs 3 of 3 voters")
    cluster.trefoil("entry", "create", "-node", "-spiffeID", "spiffe://%s/kept" % TD, "-selector", "a:b")
    cluster.trefoil("snapshot", "backup")

    type_block(cluster, stop)
    failing = [command._replace(text=command.text.replace("latest", "/missing"), output=[]) for command in job]
    has("the log", type_block(cluster, failing), "/missing")
    check(shell(cluster, start[0].text)[0] != 0, "the procedure continues after a failed restore")
    same("the replicas", cluster.get("statefulset/trefoil")["spec"]["replicas"], 0)
    cluster.kubectl("delete", "job/trefoil-restore")

    type_block(cluster, job[1:] + start)
    has("the entries", cluster.trefoil("entry", "show", pod="trefoil-2"), "/kept")
