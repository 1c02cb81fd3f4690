# SPDX-License-Identifier: Apache-2.0
"""On real kubelets, no Workload API call of any pod fails during maintenance and outages."""
import re
import time

from lib import TD, has, same, until
from real_cluster import NODES, Probers, scenario

OUTAGE_SECONDS = 300
# In the first ten minutes of a cluster, only its first server signs. The scenarios describe an older cluster.
SETTINGS = "identityNamespaces={probe}", "server.config.cluster.authority_spread=15s"


def start(c):
    c.install(*SETTINGS)
    probers = Probers(c, annotated=False)
    until("all servers sign", lambda: "does not sign yet" not in c.await_voters(), 60)
    return probers


def leader(c):
    return re.search(r"(?m)^Leader +: (\S+)", c.await_voters())[1]


def busiest_node(c):
    """The node whose server has the most connections from other nodes. Node N has the pods 10.244.N.0/24."""
    def connections(node):
        table = c.script("on", node, "cat", "/proc/net/nf_conntrack")
        return len(re.findall(r"ESTABLISHED src=\S+ dst=10\.244\.%d\.\d+ sport=\d+ dport=8081" % node, table))
    return max(NODES, key=connections)


def endure(probers, outage):
    end = time.monotonic() + OUTAGE_SECONDS
    while time.monotonic() < end:
        probers.check(outage)


@scenario("kubelets-upgrade-all")
def upgrade(c):
    """A new image replaces all servers and agents."""
    probers = start(c)
    pods = "app in (trefoil, spire-agent)"
    old = c.uids(pods)
    c.tag_image("trefoil:" + c.tag, "localhost/next:" + c.tag)
    c.install(*SETTINGS, "image.repository=localhost/next")
    until("the old pods are gone", lambda: not old & c.uids(pods), 60)
    probers.check("the upgrade")
    c.world.note = probers.summary()


@scenario("kubelets-drain-and-power-loss")
def drain_and_power_loss(c):
    """The leader's node is drained. Then a node whose server has agents on other nodes loses power, and returns."""
    probers = start(c)
    drained = "node%d" % c.node_of(leader(c))
    c.kubectl("drain", drained, "--ignore-daemonsets", "--delete-emptydir-data")
    probers.check("the drain")
    c.kubectl("uncordon", drained)
    c.await_rollout()

    c.await_voters()
    lost = busiest_node(c)
    others = [node for node in NODES if node != lost]
    probers.check("the return of the drained node")
    c.power_off(lost)
    # Until Kubernetes notices the loss, the Service sends new connections to the lost server too.
    c.kubectl("wait", "--for=condition=Ready=Unknown", "--timeout=10m", "node/node%d" % lost)
    probers.check("the loss of node%d" % lost, others)
    c.power_on(lost)
    probers.reset([lost])
    c.await_voters()
    probers.check("the return of node%d" % lost)
    c.world.note = probers.summary()


@scenario("kubelets-without-api-server")
def without_api_server(c):
    probers = start(c)
    with c.frozen("kube-apiserver"):
        endure(probers, "the outage of the API server")
    c.await_voters()
    Probers(c, name="late", annotated=False)
    probers.check("the return of the API server")
    c.world.note = probers.summary()


@scenario("kubelets-without-quorum")
def without_quorum(c):
    """Only one follower is left. Pods that start at the end of the outage get their SVIDs too."""
    probers = start(c)
    first = leader(c)
    second, survivor = sorted({"trefoil-0", "trefoil-1", "trefoil-2"} - {first})
    # The cordon keeps the servers' new pods pending. It does not apply to the probers.
    c.kubectl("cordon", "-l", "kubernetes.io/hostname")
    c.kubectl("delete", "pod", "--force", first, second)
    until("the quorum is lost", lambda: "Quorum : no" in c.status(survivor), 60)
    endure(probers, "the loss of the quorum")
    late = Probers(c, name="late", annotated=False)
    same("the identities of the new pods", {late.rounds(node)[-1].get("id") for node in NODES},
         {"spiffe://%s/ns/probe/sa/default" % TD})
    has("the status", c.status(survivor), "Quorum : no")
    c.kubectl("uncordon", "-l", "kubernetes.io/hostname")
    c.await_rollout()
    c.await_voters()
    for pods in probers, late:
        pods.check("the return of the quorum")
    c.world.note = probers.summary()


@scenario("kubelets-drills", limit=600)
def drills(c):
    """Both kinds run in a pod, for longer than its probes wait. No container restarts."""
    probers = start(c)
    for kind in "isolate", "no-quorum":
        out = c.trefoil("drill", "failover", "-kind", kind, "-yes", "-duration", "70s")
        has(kind, out, "Result           : passed")
        probers.check("the drill " + kind)
        c.await_voters()
    servers = [pod for pod in c.get("pods")["items"] if re.fullmatch(r"trefoil-\d", pod["metadata"]["name"])]
    same("restarts", [pod["status"]["containerStatuses"][0]["restartCount"] for pod in servers], [0] * 3)
    c.world.note = probers.summary()
