# SPDX-License-Identifier: Apache-2.0
"""Trefoil's Helm chart with the real API server. t_helm_values.py tests what needs no API server."""
import json
import shlex

from cluster import LONG
from helm import RECIPIENT, VERSIONS, Helm, old_deploy
from kube import CORE, Kube
from kubelet import SETS
from lib import ROOT, TD, check, has, load_pyyaml, same, test, until
from manifests import MANIFESTS
from page_text import PageText, commands

UPGRADE = "upgrade --install --create-namespace"
RELEASES = "b9c9b0e", "90cc74f9", "b5ef2465", "531b2957", "5b06e9fb"  # 0.2.0 to 0.6.0


def versions(kube, space):
    """The resource version of each object that Helm might change, including its own records."""
    paths = [CORE + "namespaces/%s/%s" % (space, kind) for kind in ("configmaps", "secrets", "services")]
    paths += [SETS % space + kind for kind in ("statefulsets", "daemonsets")]
    return {(path, item["metadata"]["name"]): item["metadata"]["resourceVersion"]
            for path in paths for item in kube.call("GET", path)["items"]}


def check_refused_upgrades(helm, kube, own):
    space = helm.namespace
    maps = CORE + "namespaces/%s/configmaps/" % space
    records = {"trefoil-%d" % n: json.dumps({"state": "held"}) for n in range(5)}
    written = {"trefoil": records, "spire-bundle": {"bundle.spiffe": "{}"}}
    for name, data in written.items():
        kube.call("PATCH", maps + name, {"data": data})
    for name in "trefoil-0", "trefoil-2":
        kube.pod(name, account="spire-server", namespace=space)
        kube.call("PATCH", CORE + "namespaces/%s/pods/%s/status" % (space, name),
                  {"status": {"conditions": [{"type": "Ready", "status": "True"}]}})
    before = versions(kube, space)
    for settings, phrase in (
            ("trustDomain=other.org", "set trustDomain=example.org"),
            ("clusterName=other", "set clusterName=kubernetes"),
            ("server.storage.size=3Gi", 'size cannot change from "2Gi" to "3Gi"'),
            ("server.storage.storageClass=fast", "storageClass cannot change"),
            ("server.storage.accessMode=ReadWriteOnce", "accessMode cannot change"),
            ("backup.volume.size=1Gi", "cannot shrink"),
            ("server.replicas=1", "would keep 1 of the cluster's 5 members"),
            ("server.replicas=3", "first repair trefoil-1, which is not ready")):
        helm.refuses("upgrade", " ".join([*own, settings]), phrase)
    same("the objects after the refused upgrades", versions(kube, space), before)

    helm.install(*own, "server.replicas=0", "commonLabels.team=a", "server.storage.size=2048Mi")
    helm.refuses("upgrade", " ".join([*own, "server.replicas=1"]), "would keep 1")
    helm.run("rollback", "trefoil")
    apply = "apply", "--server-side", "--force-conflicts", "--validate=strict", "-f", "-"
    kube.kubectl(*apply, stdin=helm.template(*own, "--skip-tests"))
    same("the data of the servers", {name: kube.call("GET", maps + name).get("data") for name in written}, written)
    check(kube.ask("PATCH", maps + "trefoil-settings", {"data": {"TRUST_DOMAIN": "other.org"}})[0] == 422,
          "a tool without Helm's checks can change the trust domain")


def define_monitoring_types(kube):
    for kind in "PodMonitor", "PrometheusRule":
        plural, schema = kind.lower() + "s", {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
        kube.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
            "metadata": {"name": plural + ".monitoring.coreos.com"},
            "spec": {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                     "versions": [{"name": "v1", "served": True, "storage": True,
                                   "schema": {"openAPIV3Schema": schema}}]}})
    until("the types are served",
          lambda: len((kube.call("GET", "/apis/monitoring.coreos.com/v1", None, 404) or {}).get("resources", ())) == 2,
          30)


@test("helm-checks", needs="kube kubectl helm helm3", limit=600)
def checks(w):
    """Releases of Helm 3 and 4 side by side. Dangerous upgrades change nothing, and the servers' data survives."""
    kube = Kube(w)
    first, second = (Helm(w, program, kube, program) for program in VERSIONS)
    common = ["server.replicas=5", "backup.volume.enabled=true", "backup.recipients={%s}" % RECIPIENT]
    apart = ["agent.socketDir=/run/second", "agent.healthPort=9983", "csiDriver.name=second.csi.spiffe.io"]
    notes = first.install(*common)
    has("the notes", notes, "The Prometheus Operator was not found")
    check("no backups" not in notes, notes)
    for settings in apart[:2]:
        second.refuses(UPGRADE, settings, "the agents in the namespace helm use the same socket directory or port")
    define_monitoring_types(kube)
    second.install(*common, *apart)
    for plural in "podmonitors", "prometheusrules":
        kube.call("GET", "/apis/monitoring.coreos.com/v1/namespaces/helm3/%s/trefoil" % plural)
    check_refused_upgrades(first, kube, common)
    if LONG:
        check_refused_upgrades(second, kube, common + apart)

    strict = Helm(w, kube=kube, namespace="strict")
    kube.call("POST", CORE + "namespaces",
              {"metadata": {"name": "strict", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
    strict.refuses(UPGRADE, "", "kubectl label --overwrite namespace strict")
    has("the notes", strict.install("agent.enabled=false"), "There are no backups")
    spec = kube.call("GET", SETS % "strict" + "statefulsets/trefoil")["spec"]["template"]["spec"]
    spec["volumes"].append({"name": "data", "emptyDir": {}})
    kube.call("POST", CORE + "namespaces/strict/pods", {"metadata": {"name": "server"}, "spec": spec})
    strict.run("uninstall", "trefoil")
    strict.refuses("install", "agent.enabled=false trustDomain=other.org", 'cannot change from "example.org"')


def page_commands(path, heading):
    """The words of each command under a heading of a page that the manual's tests do not run."""
    with open("%s/%s" % (ROOT, path)) as f:
        section = f.read().split("# %s\n" % heading)[1].split("\n#")[0]
    blocks = ["\n".join(map(str.strip, block.split("```")[0].strip().splitlines()))
              for block in section.split("```console")[1:]]
    return [shlex.split(command.text) for block in blocks for command in commands(block)]


@test("helm-adopts-manifests", needs="kube kubectl helm", limit=300, soak=True)
def adopts(w):
    """An installation of 0.2.0 accepts each later release's manifests. Helm then takes it over, as the page says."""
    yaml = load_pyyaml()
    kube, path = Kube(w), SETS % "spire" + "statefulsets/trefoil"
    for manifests in *(old_deploy(w, commit) + "/kubernetes" for commit in RELEASES), MANIFESTS:
        for directory in manifests, manifests + "/agents":
            kube.kubectl("apply", "--validate=strict", "-k", directory)
    records, uid = CORE + "namespaces/spire/configmaps/trefoil", kube.call("GET", path)["metadata"]["uid"]
    kube.call("PATCH", records, {"data": {"cluster": "{}"}})

    helm, page, heading = Helm(w, kube=kube, namespace="spire"), "docs/kubernetes/manifests.md", "Move to Helm"
    helm.refuses("install --take-ownership", "", "set clusterName=demo")
    values = {**yaml.safe_load(PageText(page).samples[heading][0]), "trustDomain": TD, "clusterName": "demo"}
    files = {"CHART": helm.chart, "values.yaml": w.write("values.yaml", json.dumps(values))}
    for program, *words in page_commands(page, heading):
        {"helm": helm.run, "kubectl": kube.kubectl}[program](*(files.get(word, word) for word in words))
    same("the StatefulSet", kube.call("GET", path)["metadata"]["uid"], uid)
    same("the records", kube.call("GET", records)["data"], {"cluster": "{}"})
    left = kube.kubectl("get", "clusterroles,clusterrolebindings,validatingadmissionpolicies", "-o", "name").split()
    same("objects of the manifests", [name for name in left if "/trefoil" in name and not name.endswith(".spire")], [])
    helm.install("clusterName=demo", "server.replicas=5", "image.tag=next", "server.config.server.log_level=DEBUG")
    same("the replicas after an upgrade", kube.call("GET", path)["spec"]["replicas"], 5)
