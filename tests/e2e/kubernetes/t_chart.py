# SPDX-License-Identifier: Apache-2.0
"""SPIRE's Helm chart with our values and our server: deploy/kubernetes/chart. SPIRE_CHART: the folder charts/spire of helm-charts-hardened, which is
rendered then, and a stock spire-controller-manager runs beside a server; without it what it makes of these values stands in for it, as far as the servers go."""
from kubelet import Machine, StatefulSet
from lib import *
from cluster import one_cluster
from spire_chart import CHART, REAL, rendered


def left_by_spire(w, folder):
    """A volume in which SPIRE's server has run."""
    conf = w.write("spire.conf", """server { bind_address = "127.0.0.1" bind_port = "%d" socket_path = "%s/spire.sock" trust_domain = "example.org" data_dir = "%s" }
plugins {
  DataStore "sql" { plugin_data { database_type = "sqlite3" connection_string = "%s/datastore.sqlite3" } }
  KeyManager "disk" { plugin_data { keys_path = "%s/keys.json" } }
  NodeAttestor "join_token" { plugin_data {} }
}""" % (free_port(), w.dir, folder, folder, folder))
    spire = Process(w, "spire", [STOCK_SERVER, "run", "-config", conf]).spawn()
    until("SPIRE's server runs", lambda: os.path.exists(w.dir + "/spire.sock"), 40, (lambda: not spire.alive(), spire.log))
    spire.stop()
    same("what it leaves", {"datastore.sqlite3", "keys.json"} <= set(os.listdir(folder)), True)
    tool("chown", "-R", "1000:1000", folder)


@test("chart-three", cli=True, limit=400, soak=True)
def three(w):
    """What our post-renderer makes of the chart is one cluster of three, also where SPIRE's server ran before; none of the ports that it opens is another container's."""
    path = os.path.dirname(peer_tool("kubectl")) + ":" + os.environ["PATH"]
    with Machine(w) as machine:
        status, out, err = run([CHART + "/post-render"], stdin=rendered(), env={**os.environ, "PATH": path})
        same("post-render: " + err, status, 0)
        machine.kube.kubectl("create", "namespace", "spire")
        if REAL:
            types = tool(peer_tool("helm"), "template", "crds", REAL + "/../spire-crds")
            machine.kube.kubectl("apply", "--server-side", "-f", w.write("types.yaml", types))
        machine.kube.kubectl("apply", "--server-side", "--validate=strict", "-f", w.write("all.yaml", out))
        machine.kube.kubectl("apply", "--validate=strict", "-f", CHART + "/../rollout-policy.yaml",
                             "-f", CHART + "/rollout-binding.yaml")
        nodes = StatefulSet(machine, "spire-server")
        left_by_spire(w, machine.claim("spire-data-spire-server-0", 1000, 0))
        nodes.scale(3)
        nodes.wait_ready()
        one_cluster(nodes.pods.values())
        ours = {int(line.split()[3].split(":")[-1]) for line in tool("nsenter", "-t", str(nodes.pods[0].pause.pid), "-n", "ss", "-Hltn").splitlines()}
        same("its ports", ours, {8080, 8081, 8092})
        if REAL:
            manager = machine.beside(nodes.pods[0], 1, (peer_tool("controller-manager"), ["/opt/spire/bin/controller-manager"]))
            until("the controller-manager is ready", lambda: manager.ready, 60, (lambda: manager.starts > 1, manager.log))
            machine.kube.pod("web-1", account="web", namespace="shop")
            until("a pod has its entry", lambda: "spiffe://example.org/ns/shop/sa/web" in nodes.pods[1].cli("entry", "show"), 30)


def stock_release(datastore):
    """One server of SPIRE's, as the chart makes it without our values."""
    if REAL:
        return tool(peer_tool("helm"), "template", "spire", REAL, "-n", "spire", "--no-hooks", "--set", "spire-server.dataStore.sql.file=" + datastore)
    return rendered().replace("dbname=spire", datastore + "?").replace("postgres", "sqlite3")


@test("takeover-chart", cli=True, limit=500, soak=True)
def takeover(w):
    """The steps of docs/deploy/migrate-from-spire.md, "From Kubernetes"."""
    with Machine(w) as machine:
        kube = machine.kube
        env = {**os.environ, "PATH": os.path.dirname(peer_tool("kubectl")) + ":" + os.environ["PATH"],
               "IMAGE": "trefoil:" + VERSION, "KUBECONFIG": kube.config("admin", kube.admin),
               "KUBECACHEDIR": w.dir + "/kubectl"}

        def upgrade(manifests, program):
            kube.kubectl("delete", "-n", "spire", "statefulset/spire-server", "--ignore-not-found")
            kube.kubectl("apply", "--server-side", "--force-conflicts", "-f", w.write("all.yaml", manifests))
            nodes = StatefulSet(machine, "spire-server", program=program)
            nodes.scale(1)
            nodes.wait_ready()
            return nodes

        def on_volume(*words, code=0):
            status, out, err = run([CHART + "/on-volume", "-print", *words], env=env)
            same("on-volume: " + err, status, 0)
            status, log = machine.once(json.loads(out))
            same(log, status, code)
            return log

        def knows_agent(pod):
            same("the agent's entries", len(pod.call("Entry.GetAuthorizedEntries", who=agent)["entries"]), 1)
        kube.kubectl("create", "namespace", "spire")
        if REAL:
            kube.kubectl("apply", "--server-side", "-f", w.write("types.yaml", tool(peer_tool("helm"), "template", "crds", REAL + "/../spire-crds")))
        nodes = upgrade(stock_release("/run/spire/data/datastore.sqlite3"), STOCK_SERVER)
        agent, _ = w.attest(nodes.pods[0], "agent", nodes.pods[0].cli("token", "generate", "-spiffeID", "spiffe://example.org/host").split()[1])
        signer = nodes.pods[0].cli("localauthority", "x509", "show")
        has("-check", on_volume("import", "spire", "-check"), "entries 1, agents 1")
        has("too early", on_volume("import", "spire", code=1), "stop it and all other servers")
        nodes.scale(0)
        on_volume("import", "spire")
        nodes = upgrade(run([CHART + "/post-render"], stdin=rendered(), env=env)[1], SERVER)
        nodes.scale(3)
        nodes.wait_ready()
        one_cluster(nodes.pods.values())
        knows_agent(nodes.pods[2])
        nodes.scale(0)
        on_volume("export", "spire", "-to", "/run/spire/data/back.sqlite3")
        nodes = upgrade(stock_release("/run/spire/data/back.sqlite3"), STOCK_SERVER)
        knows_agent(nodes.pods[0])
        same("who signs", nodes.pods[0].cli("localauthority", "x509", "show"), signer)
