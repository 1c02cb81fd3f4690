# SPDX-License-Identifier: Apache-2.0
"""What server pods learn from the API server, and what they advise. t_kubelets_servers.py uses real kubelets."""
import json
import pathlib
import re

from helm import VERSIONS, Helm, objects
from kube import CORE
from lib import ROOT, check, has, same, test, until
from pod_health import NOT_FOR_PODS, check_alignment
from pods import SPACE, Pods
from resolver import Resolver


def remedy(pod, code):
    return " ".join(p["remedy"] for p in pod.status()["problems"] if p["code"] == code)


def check_advice(pod):
    remedies = re.findall(r'remedy="(.*?)"', pod.log())
    text = "\n".join([pod.cli("status"), " ".join(pod.cli("doctor", code=None)[1].split()), *remedies])
    same("advice that does not work in a pod", NOT_FOR_PODS.findall(text), [])


@test("pods-status", limit=240, needs="kube")
def status(w):
    """Pods find each other although DNS is outdated. They report a shared node, and give remedies for Kubernetes."""
    dns, host = Resolver(w), "%s.trefoil-members.spire.svc.test"
    pods = Pods(w, env=dns.env, gate=lambda pod, _, port: (host % pod.name, port))
    first, second, third = pods.all
    dns.set(host % first.name, "127.0.0.9")  # the other names do not resolve at all

    def create(pod, node):
        pod.create(node)
        pods.kube.kubectl("patch", "pod", "-n", SPACE, pod.name, "--subresource=status",
                          "-p", json.dumps({"status": {"podIP": "127.0.0.1"}}))

    for name in "node-2", "node-3":
        pods.kube.call("POST", CORE + "nodes", {"metadata": {"name": name}})
    for pod, node in (first, "node-1"), (second, "node-2"), (third, "node-2"):
        create(pod, node)
    pods.one_cluster(20)
    until("the warning", lambda: "Then move trefoil-" in remedy(first, "shared_node"), 10)
    until("the limit", lambda: "(survives 1 pod failure, but 0 Kubernetes node failures)" in first.cli("status"), 10)
    has("doctor", first.cli("doctor", code=None)[1], "WARNING failure-domains", "node-2 runs 2 of 3 voters")
    check_alignment(first.cli("status"))

    third.delete()
    until("the remedy for one pod", lambda: "replace the pod's claim" in remedy(first, "unreachable"), 10)
    has("the remedy beside a failed voter", remedy(first, "shared_node"), "Repair the other problems first")
    check_advice(first)
    second.crash()
    until("the remedy without a quorum", lambda: "Delete no claim" in remedy(first, "no_quorum"), 10)
    check("claim" not in remedy(first, "unreachable"), "a replacement is advised without a quorum")
    check_advice(first)

    second.run()
    create(third, "node-3")
    until("a node may fail", lambda: first.status()["survives_nodes"] == 1 and not remedy(first, "shared_node"), 20)


@test("pods-minority-left", limit=300, needs="kube", soak=True)
def minority_left(w):
    """Five voters on three nodes survive one node failure. With two volumes left, the manual's procedure works."""
    pods = Pods(w, 5)
    for i, pod in enumerate(pods.all):
        pod.create("node-%d" % (i // 2))
    cluster = pods.one_cluster()
    until("the limit", lambda: "2 pod failures, but 1 Kubernetes node failure)" in pods.all[0].cli("status"), 10)
    same("the warning", remedy(pods.all[0], "shared_node"), "")
    for lost in pods.all[2:], pods.all[1:2]:
        for pod in lost:
            pod.crash(wipe=True)
        for pod in lost:
            pod.run()
    same("the cluster", pods.one_cluster(), cluster)


@test("pod-remedies")
def remedies(w):
    """Each remedy for pods has a text and a use, and names only Helm values and sections of the manual that exist."""
    root = pathlib.Path(ROOT)
    table = re.sub(r'"\s+"', "", (root / "src/base/pod_remedy.c").read_text())
    names = set(re.findall(r"\tREMEDY_(\w+)", (root / "src/base/pod_remedy.h").read_text()))
    sources = "".join(path.read_text() for path in root.glob("src/**/*.[ch]"))
    same("the texts", set(re.findall(r"\[REMEDY_(\w+)", table)), names)
    same("the uses", set(re.findall(r"pod_remedy(?:\(\s*| = )REMEDY_(\w+)", sources)), names)
    same("advice that does not work in a pod", NOT_FOR_PODS.findall(table), [])
    for page, anchor in re.findall(r"(docs/\S+\.md)#?([\w-]*)", table):
        has(page, (root / page).read_text().lower(), "# " + anchor.replace("-", " "))
    for value in " and ".join(re.findall(r"Helm values? ([^;)]+)", table)).split(" and "):
        node = json.loads((root / "deploy/helm/trefoil/values.schema.json").read_text())
        for key in value.split("."):
            check(key in node["properties"], "the chart has no value " + value)
            node = node["properties"][key]


@test("helm-server-placement", needs="helm helm3")
def placement(w):
    """No default rule can strand a pod, the user's rules stay, and an uninstall keeps the bootstrap bundle."""
    key = "preferredDuringSchedulingIgnoredDuringExecution"
    own = {"weight": 1, "podAffinityTerm": {"topologyKey": "rack"}}
    for program in VERSIONS:
        for affinity, keys in (None, []), ({"podAntiAffinity": {key: [own]}}, ["rack"]):
            rendered = objects(Helm(w, program).template(values={"server": {"affinity": affinity}}))
            pod = rendered["StatefulSet", "trefoil"]["spec"]["template"]["spec"]
            same("the constraints", {c["whenUnsatisfiable"] for c in pod["topologySpreadConstraints"]},
                 {"ScheduleAnyway"})
            same("the terms", [t["podAffinityTerm"]["topologyKey"] for t in pod["affinity"]["podAntiAffinity"][key]],
                 keys + ["kubernetes.io/hostname"])
            same("the bundle", rendered["ConfigMap", "spire-bundle"]["metadata"]["annotations"],
                 {"helm.sh/resource-policy": "keep"})
