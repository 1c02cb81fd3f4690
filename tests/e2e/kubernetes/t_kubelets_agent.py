# SPDX-License-Identifier: Apache-2.0
"""The agents on real kubelets: upgrades, bad values, kubelet outages and postStart hooks."""
import os

from helm import old_deploy
from lib import TD, has, peer_tool, same, until
from real_cluster import NODES, SOCKET, Probers, scenario, workload
from released import LAST, RELEASES

NODE2_PODS = "/api/v1/nodes/node2/proxy/pods"
K8S = "agent.config.plugins.WorkloadAttestor.k8s.plugin_data."


def agents(cluster):
    pods = cluster.get("pods", "-l", "app=spire-agent")["items"]
    return {pod["metadata"]["name"]: pod["status"].get("containerStatuses", [{}])[0] for pod in pods}


def settled_agents(cluster):
    cluster.await_rollout()
    return until("the old agents are gone", lambda: len(pods := agents(cluster)) == len(cluster.nodes) and pods, 30)


def replaced_agents(cluster, before):
    after = settled_agents(cluster)
    same("old agents that are left", after.keys() & before.keys(), set())
    return after


def stalled_agent(cluster, before, cause):
    """Waits until the events of the only new agent name the cause."""
    name, = until("a new agent exists", lambda: agents(cluster).keys() - before.keys(), 20)
    until("the events name the cause",
          lambda: cause in cluster.kubectl("describe", "pod", name), 30)
    same("ready agents", {name for name, status in agents(cluster).items() if status.get("ready")}, set(before))


@scenario("kubelets-agent-upgrade")
def upgrade(cluster):
    metrics = "agent.metricsPort=9989"
    cluster.install(metrics)
    before, probers = settled_agents(cluster), Probers(cluster)
    cluster.install(metrics, K8S + "skip_kubelet_verification=false", wait=False)
    stalled_agent(cluster, before, "unable to list pods")
    cluster.helm("rollback", "trefoil")
    same("agents after the rollback", settled_agents(cluster).keys(), before.keys())
    cluster.install(metrics, "agent.config.plugins.NodeAttestor.k8s_psat.plugin_data.cluster=wrong", wait=False)
    stalled_agent(cluster, before, "Back-off restarting")

    busy = Probers(cluster, name="busy", every="20ms")
    cluster.install(metrics, "agent.config.agent.jwt_svid_cache_max_size=500")
    replaced_agents(cluster, before)
    busy.check("the upgrade")
    probers.check("the bad values and the upgrade")
    cluster.world.note = "%d rounds, the slowest in %d ms" % (
        sum(len(busy.rounds(node)) for node in NODES), max(r["ms"] for node in NODES for r in busy.rounds(node)))
    cluster.kubectl("delete", "-n", "probe", "daemonset/busy")
    for port, path in (9982, "ready"), (9989, "metrics"):
        cluster.script("on", 1, "curl", "-fsS", "--retry", 30, "--retry-connrefused", f"127.0.0.1:{port}/{path}")


@scenario("kubelets-cgroup-v2", vm=True)
def cgroup_v2(cluster):
    """Each container has its own cgroup namespace, so the agent sees a caller's cgroup as a relative path."""
    cluster.install("server.replicas=1")
    before, probers = settled_agents(cluster), Probers(cluster, nodes=cluster.nodes)
    same("the pod's identity", probers.rounds(1)[-1]["id"], f"spiffe://{TD}/ns/probe/sa/default")

    pod = workload("default", "sh", "-c", "cat /proc/$(pidof trust)/cgroup; sleep inf", image="localhost/base:1")
    pod["metadata"]["name"], pod["spec"]["hostPID"] = "observer", True
    cluster.apply({"apiVersion": "v1", "kind": "Pod", **pod})
    cgroup = until("the observer runs", lambda: cluster.log(1, "default", "observer"), 40)
    has("the caller's cgroup", cgroup, "0::/../../kubepods-besteffort-pod", ".slice/cri-containerd-")

    cluster.install("server.replicas=1", "agent.config.agent.jwt_svid_cache_max_size=500")
    replaced_agents(cluster, before)
    probers.check("the upgrade", cluster.nodes)
    cluster.world.note = probers.summary()


@scenario("kubelets-agent-without-quorum")
def without_quorum(cluster):
    """A rollout waits at the first node until the quorum returns. `rollout undo` then hands the sockets over again."""
    cluster.install("server.config.cluster.authority_spread=15s")
    before, probers = settled_agents(cluster), Probers(cluster)
    until("all servers sign", lambda: "does not sign yet" not in cluster.await_voters(), 60)
    cluster.kubectl("cordon", "-l", "kubernetes.io/hostname")  # keeps the servers' new pods pending
    cluster.kubectl("delete", "pod", "--force", "trefoil-1", "trefoil-2")
    until("the quorum is lost", lambda: "Quorum : no" in cluster.status(), 60)
    cluster.kubectl("rollout", "restart", "daemonset/spire-agent")
    stalled_agent(cluster, before, "Readiness probe failed")
    probers.check("the rollout without a quorum")
    cluster.kubectl("uncordon", "-l", "kubernetes.io/hostname")
    before = replaced_agents(cluster, before)
    probers.check("the return of the quorum")
    cluster.kubectl("rollout", "undo", "daemonset/spire-agent")
    replaced_agents(cluster, before)
    probers.check("the undo")


@scenario("kubelets-agent-versions")
def versions(cluster):
    """From the chart and the programs of the last release to this version, then to SPIRE's agent, and back."""
    tag, stock = cluster.tag, "localhost/spire-agent:1"
    cluster.load_programs(peer_tool(LAST), peer_tool(LAST + "-agent"))
    cluster.make_image(stock, [os.path.dirname(peer_tool("spire")) + "/spire-agent"], "/opt/spire/bin")
    cluster.install(chart=old_deploy(cluster.world, RELEASES[LAST]) + "/helm/trefoil")
    before, probers, failed = settled_agents(cluster), Probers(cluster), []
    cluster.tag = tag
    for settings in [], ["agent.image=" + stock, "agent.resources.limits.memory=1Gi"], []:
        cluster.install(*settings)
        before = replaced_agents(cluster, before)
        cluster.await_voters()
        failed.append(len(probers.failures()))
        probers.reset()
    cluster.world.note = "failed calls in each step: %s" % failed


@scenario("kubelets-agent-outage")
def outage(cluster):
    """The workloads' only entry needs a container selector and a namespace label."""
    cluster.install(K8S + "enable_namespace_labels=true")
    before, alias = settled_agents(cluster), f"spiffe://{TD}/nodes"
    cluster.trefoil("entry", "create", "-node", "-spiffeID", alias, "-selector", "k8s_psat:cluster:kubernetes")
    cluster.trefoil("entry", "create", "-parentID", alias, "-spiffeID", f"spiffe://{TD}/labeled", "-selector",
                    "k8s:container-name:main", "-selector", "k8s:ns-label:kubernetes.io/metadata.name:labeled")
    probers = Probers(cluster, "labeled", annotated=False)

    def await_warning(node, data):
        until("the agent logs that it uses " + data, lambda: any(
            "with cached data" in line and data in line
            for line in cluster.log(node, "spire", "spire-agent-*").splitlines()), 60)

    def restart_kubelet(node):
        cluster.script("on", node, "sh", "-c", "kill -KILL $(cat /run/kubelet.pid)")
    with cluster.frozen("kubelet", 1):
        await_warning(1, "pod list")
        probers.check("a hung kubelet")
    restart_kubelet(2)
    # The kubelet then answers, but may not have loaded its pods yet.
    until("the kubelet is back", lambda: cluster.attempt("kubectl", "get", "--raw", NODE2_PODS)[0] == 0, 30)
    with cluster.frozen():
        await_warning(3, "labels of namespace")
        restart_kubelet(1)
        await_warning(3, "pod list")
        probers.check("an outage of the API server")
    until("the kubelet is back", lambda: cluster.log(1, "spire", "spire-agent-*").count("current data again") > 2, 60)
    probers.check("the recovery")
    same("restarts", {name: status["restartCount"] for name, status in agents(cluster).items()},
         {name: status["restartCount"] for name, status in before.items()})


@scenario("kubelets-agent-hook")
def hook(cluster):
    cluster.install()
    pod = workload("default", "trefoil-agent", "api", "watch", "-socketPath", SOCKET, image="trefoil:" + cluster.tag)
    pod["metadata"]["name"] = "hooked"
    # The timeout is shorter than the agent's 30 s search for a container.
    fetch = ["trefoil-agent", "api", "fetch", "x509", "-timeout", "25s", "-socketPath", SOCKET]
    pod["spec"]["containers"][0]["lifecycle"] = {"postStart": {"exec": {"command": fetch}}}
    cluster.apply({"apiVersion": "v1", "kind": "Pod", **pod})
    cluster.kubectl("wait", "-n", "default", "--for=condition=Ready", "--timeout=3m", "pod/hooked")
    has("the SVID", cluster.kubectl("exec", "-n", "default", "hooked", "--", *fetch), "/ns/default/sa/default")
