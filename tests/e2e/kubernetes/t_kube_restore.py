# SPDX-License-Identifier: Apache-2.0
"""Backups in Kubernetes and the restore after all volumes are lost, as docs/kubernetes/backup.md describes them."""
import glob
import json
import os
import shutil

from cluster import entries, one_cluster
from kube import CORE
from kubelet import HERE, Machine, StatefulSet
from lib import ROOT, SERVER, check, create_entry, has, load_pyyaml, peer_tool, run, same, test, tool, until
from manifests import overlay, start_agent
from page_text import PageText
from s3_mock import KEY, QUIET, REGION, SECRET, S3Mock
from spire_chart import CHART, rendered

PAGE = PageText("docs/kubernetes/backup.md")
RESTORE = "Restore after all volumes are lost"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_EC2_METADATA_DISABLED": "true"}


class Site:
    """A Kubernetes cluster with an S3 service, and the operator's private key in the Secret of the restore."""

    def __init__(self, machine, space, name):
        self.machine, self.kube, self.space, self.name = machine, machine.kube, space, name
        self.world, self.s3 = machine.world, S3Mock("example-backups", HERE)
        key = self.world.dir + "/backup.key"
        self.recipient = json.loads(tool(SERVER, "snapshot", "keygen", key, "-output", "json"))["recipient"]
        self.env = {**os.environ, **QUIET, "PATH": os.path.dirname(peer_tool("kubectl")) + ":" + os.environ["PATH"],
                    "KUBECONFIG": self.kube.config("admin", self.kube.admin), "NAMESPACE": space, "STATEFULSET": name,
                    "KUBECACHEDIR": self.world.dir + "/kubectl"}
        self.kube.account(space, "default")
        self.kube.kubectl("create", "secret", "generic", "-n", space, "trefoil-restore", "--from-file", key)
        self.kube.call("POST", CORE + "namespaces/%s/secrets" % space,
                       {"metadata": {"name": "trefoil-s3"}, "stringData": CREDENTIALS})

    def restore_job(self, *words):
        return run([ROOT + "/deploy/kubernetes/restore-job", *words], env=self.env)

    def restore(self, *words, code=0):
        """Creates the Job, and runs its pod. Returns the pod's log."""
        status, manifest, err = self.restore_job(*words)
        same("restore-job: " + err, status, 0)
        self.kube.kubectl("create", "--validate=strict", "-f", "-", stdin=manifest)
        self.kube.call("GET", CORE + "namespaces/%s/persistentvolumeclaims/%s" % (self.space, self.first_claim()))
        job = "/apis/batch/v1/namespaces/%s/jobs/trefoil-restore" % self.space
        spec = self.kube.call("GET", job)["spec"]["template"]["spec"]
        status, log = self.machine.once({"metadata": {"name": "trefoil-restore-x7k2p", "namespace": self.space},
                                         "spec": spec})
        self.kube.call("DELETE", job + "?propagationPolicy=Background")
        same(log, status, code)
        return log

    def first_claim(self):
        return ("data-%s-0" if self.name == "trefoil" else "spire-data-%s-0") % self.name

    def records(self):
        return self.kube.call("GET", CORE + "namespaces/%s/configmaps/trefoil" % self.space).get("data", {})

    def destroy(self, nodes, keep=()):
        """All pods are killed, and their volumes are lost, except for those with the ordinals in `keep`."""
        for ordinal in list(nodes.pods):
            nodes.pods.pop(ordinal).crash()
            if ordinal not in keep:
                self.machine.lose(self.first_claim()[:-1] + str(ordinal))


def kustomization(site):
    """The page's kustomization.yaml with both backup components. Returns a function that applies it."""
    yaml = load_pyyaml()
    directory = overlay(site.world)
    with open(directory + "/kustomization.yaml") as f:
        content = yaml.safe_load(f)
    added = yaml.safe_load(PAGE.samples["With the manifests"][0].replace("age1...", site.recipient).replace(
        "us-east-1", "%s\n        BACKUP_ENDPOINT: %s" % (REGION, site.s3.url)))
    content["patches"] += added["patches"]
    content["components"] = added["components"] + ["trefoil/deploy/kubernetes/backup-volume"]

    def apply(stopped=False):
        replicas = yaml.safe_load(PAGE.samples[RESTORE][0]) if stopped else {}
        site.world.write("own/kustomization.yaml", yaml.safe_dump({**content, **replicas}))
        site.kube.kubectl("apply", "--validate=strict", "-k", directory)
    return apply


def cas(pod):
    """Returns the IDs of the pod's active and prepared CA, by state."""
    shown = json.loads(pod.cli("localauthority", "x509", "show", "-output", "json"))
    return {state: shown[state]["authority_id"] for state in ("active", "prepared") if shown.get(state)}


def active_ca(pod):
    return until("an active CA", lambda: cas(pod).get("active"), 30)


def back_up(pod):
    """Returns the location of the new backup for each block."""
    taken = json.loads(pod.execute("trefoil", "snapshot", "backup", "-output", "json"))["backups"]
    return {backup["name"]: backup["location"] for backup in taken}


def logs(pod, phrase):
    until("%s logs %r" % (pod.name, phrase), lambda: pod.starts and phrase in pod.log(), 30)


def start_all(nodes):
    for ordinal in range(3):
        if ordinal not in nodes.pods:
            nodes.add(ordinal)
    nodes.wait_ready()
    until("each pod has published a CA", lambda: all(cas(pod) for pod in nodes.pods.values()), 30)
    return one_cluster(nodes.pods.values())


def restore_with_old_records(site, nodes, apply):
    """The ConfigMap still describes the old cluster, and the backup is not from the first pod."""
    # Any pod may have bootstrapped the cluster. The others activate their CA only after authority_spread.
    joined = max(nodes.pods[1], nodes.pods[2], key=lambda pod: "prepared" in cas(pod))
    (ca,), backup = cas(joined).values(), back_up(joined)["local"]
    has("a restore while the servers run", site.restore_job("latest")[2], "--replicas 0")
    apply(stopped=True)
    nodes.pods.pop(0).crash()
    site.machine.lose(site.first_claim())
    has("a restore while a pod exists", site.restore(backup, code=1), "pod trefoil-1 still exists")
    check("restoring" not in site.records()["cluster"], "a refused restore has changed the ConfigMap")
    site.destroy(nodes)
    site.restore(backup)
    apply()
    # The restored pod starts last. Without a reservation, a missing pod would not delay a bootstrap.
    for pod in nodes.add(1), nodes.add(2):
        logs(pod, "waiting for pod trefoil-0 to start")
    cluster = start_all(nodes)
    same("the CA of the restored pod", active_ca(nodes.pods[0]), ca)
    same("the cluster in the ConfigMap", json.loads(site.records()["cluster"]), {"id": cluster, "epoch": 2})
    return cluster


def restore_after_accident(site, nodes, apply, cluster):
    """The ConfigMap is lost too, and the pods bootstrap an empty cluster before the operator stops them."""
    back_up(nodes.pods[1])
    site.destroy(nodes)
    on_volume, in_bucket = set(glob.glob(site.world.dir + "/volumes/trefoil-backups/*/*/*.age")), site.s3.backups()
    site.kube.kubectl("delete", "configmap", "-n", site.space, "trefoil")
    apply()
    empty = start_all(nodes)
    back_up(nodes.pods[0])
    same("deleted backups", [p for p in on_volume if not os.path.exists(p)], [])
    same("deleted objects", set(in_bucket) - set(site.s3.backups()), set())

    apply(stopped=True)
    site.destroy(nodes, keep=[2])
    site.kube.kubectl("delete", "configmap", "-n", site.space, "trefoil")
    apply(stopped=True)
    has("several clusters", site.restore("latest", "-name", "offsite", code=1), cluster, empty, "-cluster")
    site.restore("latest", "-name", "offsite", "-cluster", cluster)
    apply()
    logs(nodes.add(2), "belong to different clusters")
    site.destroy(nodes)
    check(start_all(nodes) not in (cluster, empty), "the restored cluster has an old ID")


@test("kubernetes-restored", agent=True, needs="root kube", limit=900, soak=True)
def restored(w):
    """All volumes are lost twice. The entries come back, and the agent continues with its trust bundle."""
    with Machine(w, "spire-server.identity.svc") as machine:
        site = Site(machine, "identity", "trefoil")
        apply = kustomization(site)
        apply()
        nodes = StatefulSet(machine, "trefoil", "identity")
        start_all(nodes)
        agent = start_agent(machine, "identity")
        (attested,) = json.loads(nodes.pods[0].cli("agent", "list", "-output", "json"))["agents"]
        agent_id = "spiffe://prod.example.com" + attested["id"]["path"]

        def agent_gets(name):
            mark = agent.mark()
            nodes.pods[2].cli("entry", "create", "-parentID", agent_id, "-selector", "unix:uid:0",
                              "-spiffeID", "spiffe://prod.example.com/" + name)
            agent.wait_log("prod.example.com/" + name, 120, mark)
            same("starts of the agent", agent.starts, 1)

        agent_gets("first")
        cluster = restore_with_old_records(site, nodes, apply)
        agent_gets("second")
        restore_after_accident(site, nodes, apply, cluster)
        agent_gets("third")
        for pod in nodes.pods.values():
            same("entries of " + pod.name, {"/first", "/second", "/third"} - set(entries(pod)), set())
        same("data that was set aside", glob.glob(w.dir + "/volumes/*/former-*"), [])


@test("chart-restored", needs="root kube", limit=400)
def chart_restored(w):
    """The same with SPIRE's Helm chart. A pod whose restored volume has disappeared does not bootstrap a cluster."""
    with Machine(w) as machine:
        site = Site(machine, "spire", "spire-server")
        chart = shutil.copytree(CHART, w.dir + "/chart")
        block = PAGE.samples["With SPIRE's chart"][0].replace("age1...", site.recipient).replace(
            '"us-east-1"', '"%s", "endpoint": "%s"' % (REGION, site.s3.url))
        with open(chart + "/members.yaml") as f:
            members = f.read()
        w.write("chart/members.yaml", members.replace('"cluster":', " ".join(block.split()) + ' "cluster":'))
        status, out, err = run([chart + "/post-render"], stdin=rendered(), env=site.env)
        same("post-render: " + err, status, 0)
        site.kube.kubectl("apply", "--server-side", "-f", w.write("all.yaml", out))
        site.kube.kubectl("set", "env", "-n", "spire", "statefulset/spire-server", "--from=secret/trefoil-s3")
        nodes = StatefulSet(machine, "spire-server")
        nodes.scale(1)
        nodes.wait_ready()
        create_entry(nodes.pods[0], "web", "spiffe://example.org/host", "unix:uid:0")
        ca = active_ca(nodes.pods[0])
        back_up(nodes.pods[0])
        site.destroy(nodes)
        nodes.scale(0)
        site.restore("latest")

        machine.lose(site.first_claim())
        logs(nodes.add(0), "restore the backup again")
        site.destroy(nodes)

        site.restore("latest")
        nodes.scale(1)
        nodes.wait_ready()
        same("the CA and the entries", (active_ca(nodes.pods[0]), list(entries(nodes.pods[0]))), (ca, ["/web"]))
