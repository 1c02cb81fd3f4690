# SPDX-License-Identifier: Apache-2.0
"""Trefoil's Helm chart with the real API server. t_helm_values.py tests what needs no API server."""
import json
import shlex
import threading
import time

from cluster import LONG, entries, one_cluster
from helm import RECIPIENT, VERSIONS, Helm
from kube import CORE, Kube
from kubelet import NODES, SETS, Machine, Pod
from lib import ROOT, SERVER, TD, Skip, check, create_entry, has, same, test, tool, until
from machine import cgroups
from page_text import PageText, commands
from t_kubernetes import MANIFESTS, start_agent, workload

SPACE = "identity"
PODS, MAPS = (CORE + "namespaces/%s/%s" % (SPACE, kind) for kind in ("pods", "configmaps"))
SET = SETS % SPACE + "statefulsets/trefoil"
UPGRADE = "upgrade --install --create-namespace"
RELEASE_0_2 = "b9c9b0e"


class Servers:
    """Schedules and runs the pods that the real StatefulSet controller creates, and reports their readiness."""

    def __init__(self, machine):
        self.machine, self.kube, self.pods, self.errors = machine, machine.kube, {}, []
        self.terminating, self.fewest_ready, self.stopped = set(), None, False
        self.unready = {}  # at the moment of fewest_ready: True for a pod that terminates, or the failed probe
        machine.authority(SPACE)
        self.kube.start_controllers()
        self.in_background(self.loop)

    def in_background(self, function):
        def guarded():
            try:
                function()
            except Exception as error:
                self.errors.append(repr(error))
        threading.Thread(target=guarded, daemon=True).start()

    def loop(self):
        while not self.stopped:
            for pod in self.kube.call("GET", PODS + "?labelSelector=app%3Dtrefoil")["items"]:
                self.sync(pod)
            if self.fewest_ready is not None and len(self.ready()) < self.fewest_ready:
                self.fewest_ready = len(self.ready())
                self.unready = {name: pod.ends or pod.failed_probe for name, pod in self.pods.items() if not pod.ready}
            time.sleep(0.5)

    def sync(self, pod):
        name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        running = self.pods.get(name)
        if "deletionTimestamp" in pod["metadata"]:
            if running and running.meta["uid"] == uid and uid not in self.terminating:
                self.terminating.add(uid)
                self.in_background(running.remove)
        elif "nodeName" not in pod["spec"]:
            self.kube.bind(name, "node-%d" % (1 + int(name.split("-")[1]) % NODES), SPACE)
        elif not running or running.meta["uid"] != uid:
            running = Pod(self.machine, pod, (SERVER, ["/opt/spire/bin/spire-server", "run"]))
            self.pods = {**self.pods, name: running}
            self.machine.pods.append(running)
            self.machine.name({"%s.%s.%s.svc" % (p.name, p.spec["subdomain"], SPACE): p.address
                               for p in self.pods.values()})
            running.start()
        elif [c["status"] for c in pod["status"].get("conditions", []) if c["type"] == "Ready"] != [str(running.ready)]:
            condition = {"type": "Ready", "status": str(running.ready),
                         "lastTransitionTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())}
            self.kube.ask("PATCH", "%s/%s/status" % (PODS, name),
                          {"metadata": {"uid": uid}, "status": {"phase": "Running", "conditions": [condition]}})

    def ready(self):
        return [pod for pod in self.pods.values() if pod.ready]

    def wait(self, what, condition):
        def problems():
            return self.errors + [text for pod in self.machine.pods for text in pod.problems]
        return until(what, condition, 120, (problems, lambda: "; ".join(problems())))

    def settle(self, count):
        """Waits for the end of the rollout. Returns the cluster's ID."""
        def is_complete():
            found = self.kube.call("GET", SET)
            status = found["status"]
            return (status.get("observedGeneration") == found["metadata"]["generation"] and len(self.ready()) == count
                    and all(status.get(key) == count for key in ("replicas", "updatedReplicas", "readyReplicas")))
        self.wait("%d pods are updated and ready" % count, is_complete)
        return one_cluster(self.ready())

    def uids(self):
        return {pod.meta["uid"] for pod in self.ready()}


def run_helm_test(helm, machine, servers):
    """Plays the kubelet for the pod of `helm test`."""
    running = helm.spawn("test", "trefoil", "--timeout=15m")
    servers.wait("the test pod exists", lambda: machine.kube.ask("GET", PODS + "/trefoil-test")[0] == 200)
    machine.kube.bind("trefoil-test", "node-1", SPACE)
    with workload(machine, machine.kube.call("GET", PODS + "/trefoil-test"), SPACE) as fetch:
        servers.wait("the test pod gets its SVID", lambda: "spiffe://%s/ns/%s/sa/default" % (TD, SPACE) in fetch())
    machine.kube.call("PATCH", PODS + "/trefoil-test/status", {"status": {"phase": "Succeeded"}})
    same("the exit status of helm test", running.exit_code(), 0)


def change_configuration(helm, servers):
    """Turns on backups. Helm is killed during the rollout, and a rollback then restores the first configuration."""
    before, servers.fewest_ready = servers.uids(), 3
    upgrade = helm.spawn("upgrade", *helm.arguments(
        ["--wait", "--timeout=20m", "backup.volume.enabled=true", "backup.recipients={%s}" % RECIPIENT]))
    servers.wait("a pod has the new configuration", lambda: servers.uids() - before)
    upgrade.kill()
    servers.settle(3)
    same("pods that the upgrade did not replace", servers.uids() & before, set())
    has("the backup", servers.ready()[0].execute("trefoil", "snapshot", "backup"), "/var/backups/trefoil/")
    helm.refuses("upgrade", "", "another operation")
    helm.run("rollback", "trefoil")
    servers.settle(3)
    same("the fewest ready pods during both rollouts (%s)" % servers.unready, servers.fewest_ready, 2)
    servers.kube.call("GET", CORE + "namespaces/%s/persistentvolumeclaims/trefoil-backups" % SPACE)


@test("helm-lifecycle", needs="root kube kube-controllers helm", limit=1500, soak=True)
def lifecycle(w):
    """Install, test, upgrade, roll back, scale from 3 to 5 to 3, uninstall and install again, with real servers."""
    if not cgroups():
        raise Skip("needs cgroup v2")
    with Machine(w, "spire-server.%s.svc" % SPACE) as machine:
        helm = Helm(w, kube=machine.kube)
        has("the notes", helm.install(), "There are no backups")
        servers = Servers(machine)
        try:
            cluster = servers.settle(3)
            agent = start_agent(machine, SPACE)
            run_helm_test(helm, machine, servers)
            create_entry(servers.ready()[0], "kept", "spiffe://%s/node" % TD, "unix:uid:1")
            change_configuration(helm, servers)

            three = servers.uids()
            helm.install("server.replicas=5")
            same("the cluster of five", servers.settle(5), cluster)
            helm.refuses("upgrade", "server.replicas=1", "would keep 1 of the cluster's")
            helm.install("server.replicas=3")
            same("the cluster of three", servers.settle(3), cluster)
            same("the pods after scaling", servers.uids(), three)
            same("the agent's starts and readiness", (agent.starts, agent.ready), (1, True))

            agent.crash()
            helm.run("uninstall", "trefoil")
            servers.wait("the pods are gone", lambda: not machine.kube.call("GET", PODS)["items"])
            helm.refuses("install", "trustDomain=other.org", 'cannot change from "example.org"')
            helm.install()
            same("the cluster after the second installation", servers.settle(3), cluster)
            check(all("/kept" in entries(pod) for pod in servers.ready()), "the entry is lost")
            start_agent(machine, SPACE)
        finally:
            servers.stopped = True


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
    strict.install("agent.enabled=false")
    spec = kube.call("GET", SETS % "strict" + "statefulsets/trefoil")["spec"]["template"]["spec"]
    spec["volumes"].append({"name": "data", "emptyDir": {}})
    kube.call("POST", CORE + "namespaces/strict/pods", {"metadata": {"name": "server"}, "spec": spec})


def page_commands(path, heading):
    """The words of each command under a heading of a page that the manual's tests do not run."""
    with open("%s/%s" % (ROOT, path)) as f:
        section = f.read().split("# %s\n" % heading)[1].split("\n#")[0]
    blocks = ["\n".join(map(str.strip, block.split("```")[0].strip().splitlines()))
              for block in section.split("```console")[1:]]
    return [shlex.split(command.text) for block in blocks for command in commands(block)]


@test("helm-adopts-manifests", needs="kube kubectl helm", limit=300, soak=True)
def adopts(w):
    """An installation of release 0.2.0 accepts today's manifests. Helm then takes it over, as the page describes."""
    import yaml
    kube, path = Kube(w), SETS % "spire" + "statefulsets/trefoil"
    tool("git", "-C", ROOT, "archive", "-o", w.dir + "/old.tar", RELEASE_0_2, "deploy/kubernetes")
    tool("tar", "-xf", w.dir + "/old.tar", "-C", w.dir)
    for manifests in w.dir + "/deploy/kubernetes", MANIFESTS:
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
