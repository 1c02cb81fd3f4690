# SPDX-License-Identifier: Apache-2.0
"""deploy/kubernetes at a real API server."""
import contextlib, shutil

from cluster import one_cluster
from kube import CORE, Kube
from kubelet import SETS, Machine, StatefulSet
from lib import *
from machine import cgroups, remove
from manifests import MANIFESTS, SET, kubelet_api, overlay, shown, start_agent


def can(kube, account, verb, what, space="spire", name=None):
    words = ["auth", "can-i", verb, what + ("/" + name if name else ""), "-n", space, "--as=system:serviceaccount:spire:" + account]
    return kube.kubectl(*words, code=None)[1].strip() == "yes"


@test("kubernetes-applied", agent=True, limit=240, needs="kube kubectl")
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


@test("kubernetes-three", agent=True, limit=400, needs="kube kubectl")
def three(w):
    """Under names of one's own: three pods that start at the same moment are one cluster, and the manifests' agent attests to it through the Service, as does
    SPIRE's in its place. The pod of the page gets its SVID, also from an agent that is started again without a server."""
    if not cgroups():
        raise Skip("needs cgroup v2")
    with Machine(w, "spire-server.identity.svc") as machine:
        own = overlay(w)
        os.mkdir(w.dir + "/stock")
        w.write("stock/kustomization.yaml",
                "resources: [../own]\ncomponents: [../own/trefoil/deploy/kubernetes/without-handover]\n")
        machine.kube.kubectl("apply", "--validate=strict", "-k", w.dir + "/stock")
        nodes = StatefulSet(machine, "trefoil", "identity")
        nodes.scale(3)
        nodes.wait_ready()
        one_cluster(nodes.pods.values())
        start_agent(machine, "identity", STOCK_AGENT).remove()
        machine.kube.kubectl("apply", "--validate=strict", "-k", own)
        agent = start_agent(machine, "identity")
        listed = json.loads(nodes.pods[1].cli("agent", "list", "-output", "json"))["agents"]
        same("agents", [(a["id"]["trust_domain"], a["id"]["path"]) for a in listed],
             [("prod.example.com", "/spire/agent/k8s_psat/eu-1/" + machine.kube.uid("nodes/node-1"))])
        yaml = load_pyyaml()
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
