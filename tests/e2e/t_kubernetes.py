# SPDX-License-Identifier: Apache-2.0
"""deploy/kubernetes at a real API server."""
import contextlib, functools, shutil

from cluster import Load, one_cluster, same_entries
from kube import CORE, Kube
from kubelet import SETS, Machine, StatefulSet
from lib import *
from machine import cgroups, remove
from page_text import PageText
from t_agent_attest import certificate
from web import Web

MANIFESTS = ROOT + "/deploy/kubernetes"
SET = "/apis/apps/v1/namespaces/spire/statefulsets/trefoil"


@functools.cache
def kubelet_api(machine):
    """The machine's mock of the kubelet's API. An agent is not ready without it."""
    web = Web(machine.world, certificate(machine.world, "node-1"), port=10250)
    web.serve("/pods", {"items": []})
    return web


def start_agent(machine, space="spire", program=OUR_AGENT):
    """The pod of the agents' DaemonSet; it starts when the servers have published their bundle."""
    until("the bundle is published", lambda: machine.kube.call("GET", CORE + "namespaces/%s/configmaps/spire-bundle" % space).get("data"), 30)
    kubelet_api(machine)
    agent = machine.daemon("spire-agent", space, (program, ["/opt/spire/bin/spire-agent", "run"]))
    until("the agent is ready", lambda: agent.ready, 60, (lambda: agent.starts > 1, agent.log))
    return agent


def can(kube, account, verb, what, space="spire", name=None):
    words = ["auth", "can-i", verb, what + ("/" + name if name else ""), "-n", space, "--as=system:serviceaccount:spire:" + account]
    return kube.kubectl(*words, code=None)[1].strip() == "yes"


@test("kubernetes-applied", agent=True, limit=240)
def applied(w):
    """Both ways to apply make the same objects, and take nothing from what the servers write; the roles are enough and no more; agents take their file."""
    kube = Kube(w)
    kube.kubectl("apply", "--validate=strict", "-k", MANIFESTS)
    kube.kubectl("apply", "--validate=strict", "-k", MANIFESTS + "/agents")
    maps = CORE + "namespaces/spire/configmaps/"
    for name in ("trefoil", "spire-bundle"):
        kube.call("PATCH", maps + name, {"data": {"theirs": "x"}})
    first = kube.call("GET", SET)["metadata"]["generation"]
    kube.kubectl("apply", "--validate=strict", "-f", MANIFESTS)
    same("the StatefulSet has not changed", kube.call("GET", SET)["metadata"]["generation"], first)
    same("what others keep there", [kube.call("GET", maps + name)["data"] for name in ("trefoil", "spire-bundle")], [{"theirs": "x"}] * 2)
    for allowed, verb, what, name in (
            (True, "get", "pods", None), (True, "create", "tokenreviews.authentication.k8s.io", None), (True, "get", "nodes", None),
            (True, "watch", "pods", None), (True, "get", "configmaps", "trefoil"), (True, "patch", "configmaps", "trefoil"), (True, "patch", "configmaps", "spire-bundle"),
            (False, "patch", "configmaps", "trefoil-config"), (False, "delete", "configmaps", "trefoil"), (False, "get", "secrets", None)):
        same("may it %s %s %s" % (verb, what, name or ""), can(kube, "spire-server", verb, what, name=name), allowed)
    same("may an agent join", can(kube, "spire-agent", "patch", "configmaps", name="trefoil"), False)
    # A namespace that takes only pods of the profile "restricted" takes these.
    kube.call("POST", CORE + "namespaces", {"metadata": {"name": "strict", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
    kube.account("strict", "spire-server")
    template = kube.call("GET", SET)["spec"]["template"]
    template["spec"]["volumes"].append({"name": "data", "emptyDir": {}})
    kube.call("POST", CORE + "namespaces/strict/pods", {"metadata": {"name": "p"}, "spec": template["spec"]})
    for conf, program, env in (("trefoil-config", [SERVER, "validate"], {"POD_NAME": "trefoil-0"}), ("spire-agent", [OUR_AGENT, "validate"], {})):
        (text,) = kube.call("GET", maps + conf)["data"].values()
        env = {**os.environ, **kube.call("GET", maps + "trefoil-settings")["data"], "POD_NAMESPACE": "spire", **env}
        status, out, err = run(program + ["-expandEnv", "-config", w.write(conf, text)], env=env)
        same("%s: %s%s" % (conf, out, err), status, 0)


def shown(heading, page="docs/kubernetes/install.md"):
    """The first sample under a heading of the page."""
    return PageText(page).samples[heading][0]


def overlay(w):
    """The overlay of the page, next to a clone, with another namespace. -> its directory"""
    os.makedirs(w.dir + "/own/trefoil")
    shutil.copytree(ROOT + "/deploy", w.dir + "/own/trefoil/deploy")
    text = shown("Install with the manifests", "docs/kubernetes/manifests.md")
    text = text.replace("\nnamespace: spire\n", "\nnamespace: identity\n")
    return os.path.dirname(w.write("own/kustomization.yaml", text.replace("VERSION", VERSION)))


@contextlib.contextmanager
def workload(machine, pod, space):
    """A pod that its kubelet lists -> what a fetch in it prints. The CSI driver's work is done here: the folder that its manifest names is mounted, for reading."""
    w, container = machine.world, "c0" * 32
    status = {"containerStatuses": [{"name": "web", "image": "web", "containerID": "containerd://" + container}]}
    kubelet_api(machine).serve("/pods", {"items": [{**pod, "status": status}]})

    driver = machine.kube.call("GET", SETS % space + "daemonsets/spiffe-csi-driver")["spec"]["template"]["spec"]
    sockets = w.dir + "/host" + next(v["hostPath"]["path"] for v in driver["volumes"] if v["name"] == "sockets")
    os.mkdir(w.dir + "/csi")
    holder = Process(w, "web", ["unshare", "-m", "sh", "-ec", 'mount --bind -o ro "$0" "$1"; echo mounted; exec sleep infinity', sockets, w.dir + "/csi"]).spawn()
    holder.wait_log("mounted", 20)
    os.chmod(w.dir, 0o755)
    fetch = ["nsenter", "-t", str(holder.pid), "-m", "-S", "1000", "-G", "1000", shutil.copy(OUR_AGENT, w.dir), "api", "fetch", "x509", "-socketPath", w.dir + "/csi/socket"]

    group = "%s/e2e-kubepods-pod%s/%s" % (cgroups(), pod["metadata"]["uid"], container)
    os.makedirs(group)
    try:
        yield lambda: run(["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', group] + fetch)[1]
    finally:
        until("its groups are gone", lambda: remove(group) and remove(os.path.dirname(group)), 10)


@test("kubernetes-three", agent=True, limit=400)
def three(w):
    """Under names of one's own: three pods that start at the same moment are one cluster, and the manifests' agent attests to it through the Service, as does
    SPIRE's in its place. The pod of the page gets its SVID, also from an agent that is started again without a server."""
    if not cgroups():
        raise Skip("needs cgroup v2")
    with Machine(w, "spire-server.identity.svc") as machine:
        machine.kube.kubectl("apply", "--validate=strict", "-k", overlay(w))
        nodes = StatefulSet(machine, "trefoil", "identity")
        nodes.scale(3)
        nodes.wait_ready()
        one_cluster(nodes.pods.values())
        start_agent(machine, "identity", STOCK_AGENT).remove()
        agent = start_agent(machine, "identity")
        listed = json.loads(nodes.pods[1].cli("agent", "list", "-output", "json"))["agents"]
        same("agents", [(a["id"]["trust_domain"], a["id"]["path"]) for a in listed],
             [("prod.example.com", "/spire/agent/k8s_psat/eu-1/" + machine.kube.uid("nodes/node-1"))])
        import yaml  # only the interop tier installs it, but every tier imports this file
        pod = yaml.safe_load(shown("Give a pod an identity"))
        pod["spec"]["nodeName"] = "node-1"
        pod["metadata"]["annotations"] = {"spiffe.io/spiffe-id": "ns/production/sa/web"}  # no identity_namespaces
        machine.kube.account("production", "web")
        pod = machine.kube.call("POST", CORE + "namespaces/production/pods", pod)
        until("the pod of the page has its entry", lambda: "spiffe://prod.example.com/ns/production/sa/web" in nodes.pods[2].cli("entry", "show"), 30)
        has("a command in a pod", nodes.pods[0].execute("trefoil", "status"), "Voters", "survives 1")
        has("the file beside a server that runs", nodes.pods[0].execute("trefoil", "validate", "-expandEnv", "-config", "/run/spire/config/server.conf"), "valid")
        with workload(machine, pod, "identity") as fetch:
            until("the pod gets its SVID", lambda: "spiffe://prod.example.com/ns/production/sa/web" in fetch(), 60, (lambda: agent.starts > 1, agent.log))
            for node in nodes.pods.values():
                node.crash()
            agent.kill()
            until("and again", lambda: "spiffe://prod.example.com/ns/production/sa/web" in fetch(), 60, (lambda: agent.starts > 2, agent.log))


@test("kubernetes-operated", agent=True, limit=900, soak=True)
def operated(w):
    """What operators do with a StatefulSet, under writers and with an agent: scaled up and down, rolled out with another version, a machine drained,
    a volume lost, all pods gone at once, its ConfigMap deleted, scaled to none."""
    with Machine(w) as machine:
        machine.kube.kubectl("apply", "-k", MANIFESTS)
        machine.kube.kubectl("apply", "-k", MANIFESTS + "/agents")
        nodes = StatefulSet(machine, "trefoil")
        at = CORE + "namespaces/spire/configmaps/trefoil-config"
        text = machine.kube.call("GET", at)["data"]["server.conf"]
        machine.kube.call("PATCH", at, {"data": {"server.conf": text.replace('object = "trefoil"', 'object = "trefoil"\n remove_after = "10s"')}})
        nodes.scale(3)
        nodes.wait_ready()
        cluster, agent = one_cluster(nodes.pods.values()), start_agent(machine)
        load = Load(nodes.pods.values(), threads=2, pause=0.1, patience=120)

        took, began = [], time.monotonic()

        def settled(what):
            nonlocal began
            nodes.wait_ready()
            same("the cluster after " + what, one_cluster(nodes.pods.values()), cluster)
            load.targets = list(nodes.pods.values())
            load.goes_on()
            took.append("%s %.0f s" % (what, time.monotonic() - began))
            began = time.monotonic()

        nodes.scale(5)
        settled("it was scaled up")
        load.targets = [nodes.pods[n] for n in range(3)]
        nodes.scale(3)
        settled("it was scaled down")
        newer = w.dir + "/newer"
        with open(SERVER, "rb") as old, open(newer, "wb") as new:
            new.write(old.read().replace(b"\0%s\0" % VERSION.encode(), b"\0009.9.9\0"))
        os.chmod(newer, 0o755)
        nodes.roll_out(newer)
        settled("a rollout")
        # Its machine is drained, and its volume cannot go elsewhere: the pod waits, and is no reason to remove the member.
        nodes.pods.pop(2).remove()
        waiting = machine.kube.call("POST", CORE + "namespaces/spire/pods", {"metadata": {"name": "trefoil-2"}, "spec": {
            "serviceAccountName": "spire-server", "containers": [{"name": "c", "image": "i"}]}})["metadata"]["name"]
        load.targets = list(nodes.pods.values())
        time.sleep(15)  # input: the outage outlasts remove_after
        machine.kube.delete_pod(waiting)
        nodes.add(2)
        settled("a drained machine")
        same("trefoil-2 was removed", "removed" in [m["state"] for m in nodes.pods[0].status()["members"] if m["name"] == "trefoil-2"], False)
        nodes.pods[0].crash()
        machine.lose("data-trefoil-0")
        nodes.add(0)
        settled("a volume was lost")
        for pod in nodes.pods.values():
            pod.crash()
        for ordinal in list(nodes.pods):
            nodes.add(ordinal)
        settled("all pods were gone")
        # Somebody deletes the ConfigMap, and a volume is lost just then.
        machine.kube.kubectl("delete", "configmap", "-n", "spire", "trefoil")
        nodes.pods[0].remove()
        machine.lose("data-trefoil-0")
        nodes.add(0)
        nodes.pods[0].wait_log("not found; create it", 30)
        machine.kube.kubectl("apply", "-k", MANIFESTS)
        settled("the ConfigMap was gone")
        nodes.scale(0)
        nodes.scale(3)
        settled("it was scaled to none")
        same_entries(nodes.pods.values(), load.stop())
        same("starts of the agent: " + agent.log()[-1000:], (agent.starts, agent.ready), (1, True))
        w.note = ", ".join(took)
