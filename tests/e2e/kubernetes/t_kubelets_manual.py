# SPDX-License-Identifier: Apache-2.0
"""Types the commands of docs/kubernetes on real kubelets. The interop tier runs kubelets-install."""
import contextlib
import os
import re
import time

import dist
from helm import CHART
from lib import ROOT, VERSION, Fail, check, load_pyyaml, peer_tool, same, until
from pages import READS, TYPED, Page
from page_text import compare
from real_cluster import NODES, SOCKET, Probers, Writer, scenario

INSTALL, OPERATIONS, MANIFESTS = ("docs/kubernetes/%s.md" % name for name in ("install", "operations", "manifests"))
TYPED.add(INSTALL)
SERVERS = "app=trefoil"
WEB = "spiffe://prod.example.com/ns/production/sa/web"


class Terminal:
    """An operator's shell, in the test's directory. The operator has pushed the image to the manual's registries."""

    def __init__(self, c):
        self.cluster = c
        self.chart = CHART if os.environ.get("QUICK_IMAGE") else dist.released(".tgz")
        for registry in "registry.example.org", "registry.example.com":
            c.tag_image("trefoil:" + c.tag, "%s/trefoil:%s" % (registry, VERSION))

    def type(self, command, shown=(), expected=""):
        """Repeats a command that only reads, until it prints the lines of the page and the expected text."""
        command, out, problem = command.replace("CHART", self.chart).replace("VERSION", VERSION), "", ""

        def attempt():
            nonlocal out, problem
            status, out, _ = self.cluster.attempt("env", "-C", self.cluster.world.dir, "bash", "-ec",
                                                  "exec 2>&1; " + command)
            missing = compare(shown, out)[0] + [expected] * (expected not in out)
            problem = "exit status %d" % status if status else missing and "it does not print %r" % missing
            return not problem

        if not attempt() and READS.search(command):
            with contextlib.suppress(Fail):  # the check below reports the last attempt
                until(command, attempt, 30)
        check(not problem, "%s: %s\n%s" % (command, problem, out))
        return out


def install(c, page):
    terminal = Terminal(c)
    c.world.write("values.yaml", page.samples["Install with Helm"][0])
    page.type(terminal, "Install with Helm")
    return terminal


@scenario("kubelets-install")
def guide(c):
    """The pod of the guide gets its SVIDs through the CSI driver."""
    yaml = load_pyyaml()
    page, heading = Page(INSTALL), "Give a pod an identity"
    terminal = install(c, page)
    pod = yaml.safe_load(next(sample for sample in page.samples[heading] if "kind: Pod" in sample))
    container = pod["spec"]["containers"][0]
    container["imagePullPolicy"] = "Never"
    same("the socket", container["env"], [{"name": "SPIFFE_ENDPOINT_SOCKET", "value": "unix://" + SOCKET}])
    c.make_image(container["image"] + ":latest", [peer_tool("trust")],
                 Cmd=["trust", "probe", "-every=1s", "-workload=" + SOCKET])
    c.kubectl("create", "namespace", "production")
    c.kubectl("create", "serviceaccount", "-n", "production", "web")
    c.apply(pod)
    until("the pod gets its SVIDs", lambda: any('"id":"%s"' % WEB in c.log(n, "production", "web") for n in NODES), 60)
    page.type(terminal, heading, expected="is issued")
    same("blocks of %s that the test has not typed" % INSTALL, page.left(), [])


def cluster_id(c, voters=3):
    c.await_rollout()
    return re.search(r"(?m)^Cluster : .*", c.await_voters(voters))[0]


@scenario("kubelets-operations")
def operations(c):
    """An upgrade, a bad value with a rollback, scaling from 3 to 5 to 3, and a change of the storage."""
    guide_page, page = Page(INSTALL), Page(OPERATIONS, partly=True)
    terminal = install(c, guide_page)
    cluster, probers, old = cluster_id(c), Probers(c), c.uids(SERVERS)
    writer = Writer(c, "prod.example.com")
    values = guide_page.samples["Install with Helm"][0] + "server: { config: { server: { ca_ttl: 72h } }, %s }\n"
    upgrade = "helm upgrade trefoil CHART -n spire -f values.yaml --set "

    c.world.write("values.yaml", values % "")
    page.type(terminal, "Upgrade")
    same("pods that the upgrade did not replace", c.uids(SERVERS) & old, set())

    old = c.uids(SERVERS)
    terminal.type(upgrade + "server.config.server.ca_ttl=soon")
    until("a server rejects the value", lambda: any("soon" in c.log(n, "spire", "trefoil-2") for n in NODES), 60)
    c.helm("rollback", "trefoil")
    same("the cluster after the rollback", cluster_id(c), cluster)
    same("pods that the bad value did not reach", len(c.uids(SERVERS) & old), 2)

    old = c.uids(SERVERS)
    for replicas in 5, 3:
        terminal.type(upgrade + "server.replicas=%d" % replicas)
        same("the cluster of %d" % replicas, cluster_id(c, replicas), cluster)
    until("only the first three pods are left", lambda: c.uids(SERVERS) == old, 60)

    c.world.write("values.yaml", values % "storage: { size: 3Gi }")
    page.type(terminal, "Change the storage")
    same("the cluster and its pods with the new StatefulSet", (cluster_id(c), c.uids(SERVERS)), (cluster, old))
    probers.check("these operations")
    writer.finish()


@scenario("kubelets-manifests")
def manifests(c):
    """The plain manifests, a restart of the servers, and the move to Helm."""
    terminal, page, heading = Terminal(c), Page(MANIFESTS, partly=True), "Install with the manifests"
    os.symlink(ROOT, c.world.dir + "/trefoil")
    c.world.write("kustomization.yaml", page.samples[heading][0].replace("VERSION", VERSION))
    page.type(terminal, heading)
    cluster, probers = cluster_id(c), Probers(c)
    c.world.write("values.yaml", page.samples["Move to Helm"][0])
    for heading in "Upgrade the manifests", "Change the configuration", "Move to Helm":
        page.type(terminal, heading)
        same("the cluster after %r" % heading, cluster_id(c), cluster)
        probers.check(repr(heading))


@scenario("kubelets-recovery")
def recovery(c):
    """The cluster keeps its state through a long drain, a deleted ConfigMap, a power failure, and a scale to zero."""
    setting = "server.config.cluster.kubernetes.remove_after=10s"
    c.install(setting)
    cluster, probers, writer = cluster_id(c), Probers(c), Writer(c)

    node = "node%d" % c.node_of("trefoil-2")
    c.kubectl("drain", node, "--ignore-daemonsets", "--delete-emptydir-data")
    time.sleep(20)  # input: the pod is pending for longer than remove_after
    until("the member of the pending pod is still a voter", lambda: "Voters : 3 (survives 0)" in c.status(), 10)
    c.kubectl("uncordon", node)
    same("the cluster after the drain", cluster_id(c), cluster)

    c.kubectl("delete", "configmap/trefoil", "pvc/data-trefoil-0", "pod/trefoil-0", "--wait=false")
    until("the new pod waits for the ConfigMap",
          lambda: any("waiting for its cluster" in line and "not found; create it" in line
                      for n in NODES for line in c.log(n, "spire", "trefoil-0").splitlines()), 60)
    c.install(setting)
    same("the cluster with a new ConfigMap", cluster_id(c), cluster)

    for switch in c.power_off, c.power_on:
        for node in NODES:
            switch(node)
    same("the cluster after the power failure", cluster_id(c), cluster)
    probers.reset()

    c.install(setting, "server.replicas=0", wait=False)
    until("the servers are gone", lambda: not c.uids(SERVERS), 60)
    c.install(setting)
    same("the cluster after the scale to zero", cluster_id(c), cluster)
    probers.reset()
    writer.finish()
