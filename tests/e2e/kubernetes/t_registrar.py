# SPDX-License-Identifier: Apache-2.0
"""The registrar: pods with the annotation spiffe.io/spiffe-id get entries. Against a real API server of Kubernetes, and a small one that does what a real one does on bad days."""
import contextlib, http.server, json, re, threading, time, urllib.request

from cluster import Cluster
from kube import CORE, Kube
from lib import *
from registrar import QUICK, TELEMETRY, annotated, entries, is_right, path, registrar
from small_kube import Pods


def shown(port):
    """The gauge of pods by state."""
    with urllib.request.urlopen("http://127.0.0.1:%d/" % port, timeout=10) as answer:
        page = answer.read().decode()
    return {state: int(n) for state, n in re.findall(r'^trefoil_registrar_pods\{.*state="(\w+)".*\} (\d+)', page, re.M)}


def cpu_s(process):
    with open("/proc/%d/stat" % process.pid) as f:
        return sum(map(int, f.read().rsplit(")", 1)[1].split()[11:13])) / os.sysconf("SC_CLK_TCK")


def sockets(process):
    """How many sockets it has open. Files do not count: a thread opens the state when it first needs it."""
    count = 0
    for entry in os.scandir("/proc/%d/fd" % process.pid):
        with contextlib.suppress(FileNotFoundError):  # closed meanwhile
            count += os.readlink(entry.path).startswith("socket:")
    return count


@test("registrar", limit=240, needs="kube")
def from_annotation(w):
    """The pod of the operator's document, as it stands there, gets its entry with the rights of deploy/kubernetes/registrar.yaml alone, and loses it with its end."""
    kube = Kube(w)
    kube.account("spire", "spire-server")
    kube.apply(ROOT + "/deploy/kubernetes/registrar.yaml")
    kube.account("production", "web-server")
    kube.call("POST", CORE + "nodes", {"metadata": {"name": "node-1"}})
    s = w.server(top=registrar(demo=kube.config("server", kube.token(account="spire-server", audience=None)))).start()
    pods = CORE + "namespaces/production/pods"
    with open(HERE + "/snippets/pod.yaml", "rb") as f:
        status, pod = kube.ask("POST", pods, f.read(), "application/yaml")
    same("the pod is taken", status, 201)
    uid = pod["metadata"]["uid"]
    later = annotated(kube, "later", "/ns/production/sa/web-server")  # the watch reports pods in order
    until("a later pod has its entry", lambda: "registrar.demo." + later in entries(s), 10)
    kube.delete_pod("later", "production")
    until("the pod without a node has no entry", lambda: not entries(s), 10)
    kube.bind("web-server", "node-1", "production")
    entry = until("its entry", lambda: entries(s).get("registrar.demo." + uid), 10)
    same("its SPIFFE ID", path(entry["spiffe_id"]), "spiffe://example.org/ns/production/sa/web-server")
    same("its parent", path(entry["parent_id"]), "spiffe://example.org/spire/agent/k8s_psat/demo/" + kube.uid("nodes/node-1"))
    same("its selectors", entry["selectors"], [{"type": "k8s", "value": "pod-uid:" + uid}])
    kube.delete_pod("web-server", "production")
    until("it goes with the pod", lambda: not entries(s), 10)


@test("registrar-refused")
def refused(w):
    """A pod gets the id of its own account alone and what its namespace is allowed; else it gets none and the log says why, once; the mended annotation counts."""
    pods, port = Pods(w), free_port()
    pods.node("node-1")
    s = w.server(server="  audit_log_enabled = true", top=registrar('allow = { "payments" = ["/payments/"] }', demo=pods.config) + TELEMETRY % port).start()
    good = pods.pod("good", "spiffe://example.org/payments/card", namespace="payments")
    bad = pods.pod("bad", "spiffe://example.org/ns/production/sa/web", namespace="dev")
    pods.pod("system", "/ns/kube-system/sa/web", namespace="kube-system")
    pods.pod("done", phase="Succeeded")
    s.wait_log('a pod in namespace \\"dev\\" with service account \\"web\\" may only use the path /ns/dev/sa/web', 20)
    until("the good one has its entry", lambda: set(entries(s)) == {"registrar.demo." + good}, 20)
    until("the page counts them", lambda: shown(port) == {"registered": 1, "refused": 1, "waiting": 0}, 20)
    status, out, err = s.cli("explain", "-spiffeID", "spiffe://example.org/ns/production/sa/web", code=None)
    has("why", out,
        "pod dev/bad in cluster demo requests this SPIFFE ID, but a pod in namespace",
        'set the annotation to "spiffe://example.org/ns/dev/sa/web"')
    same("exit status", (status, "no entry has this SPIFFE ID" in err), (1, True))
    pods.pod("bad", "spiffe://example.org/ns/production/sa/web", uid=bad, label="x")
    pods.pod("next")
    until("the next one has its entry", lambda: len(entries(s)) == 2, 20)
    same("lines about the bad one", s.log().count("Cannot register a pod for the SPIFFE ID in its annotation"), 1)
    pods.pod("bad", "spiffe://example.org/ns/dev/sa/web", uid=bad)
    until("mended, it gets one", lambda: "registrar.demo." + bad in entries(s), 20)
    pods.pod("good", "spiffe://example.org/ns/dev/sa/web", uid=good, namespace="payments")
    until("it asks for too much, and loses what it had", lambda: "registrar.demo." + good not in entries(s), 20)
    os.rename(pods.config, pods.config + ".away")
    status, out, err = run([SERVER, "validate", "-config", s.conf])
    same("it is valid all the same", status, 0)
    has("validate", out, "Registrar cannot load the kubeconfig of a Kubernetes cluster", "no such file or directory",
        "that attestor is not enabled; no agent will receive the entries")
    has("the audit log", s.log(), "Registrar changed an entry", "type=audit")


@test("registrar-federates")
def federates(w):
    """An entry names the trust domains that there are bundles of, and each other one as soon as it has one. What somebody else has registered is left alone."""
    pods = Pods(w)
    pods.node("node-1")
    s = w.server(top=registrar(demo=pods.config), env=QUICK).start()
    with open(w.write("other.pem", s.cli("bundle", "show"))) as f:
        bundle = f.read()
    s.cli("bundle", "set", "-id", "spiffe://a.org", stdin=bundle)
    uid = pods.pod("p", **{"spiffe.io/federatesWith": "b.org, spiffe://a.org"})
    names = lambda: entries(s).get("registrar.demo." + uid, {}).get("federates_with")
    until("the known one", lambda: names() == ["a.org"], 20)
    s.cli("entry", "update", "-entryID", "registrar.demo." + uid, "-spiffeID", "spiffe://example.org/ns/dev/sa/web", "-selector", "k8s:pod-uid:" + uid,
          "-parentID", path(entries(s)["registrar.demo." + uid]["parent_id"]), "-federatesWith", "a.org", "-x509SVIDTTL", "77")
    s.cli("bundle", "set", "-id", "spiffe://b.org", stdin=bundle)
    until("both", lambda: names() == ["a.org", "b.org"], 40)
    same("what an admin has added stays", entries(s)["registrar.demo." + uid]["x509_svid_ttl"], 77)

    other = "11111111-2222-3333-4444-555555555555"
    s.cli("entry", "create", "-entryID", "by-hand", "-spiffeID", "spiffe://example.org/ns/dev/sa/web", "-selector", "k8s:pod-uid:" + other,
          "-parentID", path(entries(s)["registrar.demo." + uid]["parent_id"]))
    pods.pod("other", uid=other)
    s.wait_log("Pod already gets its SPIFFE ID from an entry that the registrar does not manage", 20)
    s.cli("entry", "delete", "-entryID", "by-hand")
    until("then the registrar's takes its place", lambda: "registrar.demo." + other in entries(s), 40)


@test("registrar-leader", limit=240, slow=True)
def leader(w):
    """Of three nodes the leader alone asks the API server. It is killed in the middle of 200 new pods: each has one entry."""
    pods = Pods(w)
    pods.node("node-1")
    c = Cluster(w, 3, steady=True, env={"TREFOIL_SET": "registrar.look_ms=500"},
                top=lambda name: registrar(demo=pods.kubeconfig(name, name)))
    first = c.leader()
    first_pod = pods.pod("first")
    until("it registers", lambda: "registrar.demo." + first_pod in entries(first), 20)
    same("who asks", {a[2] for a in pods.asked[-2:]}, {"Bearer " + first.name})

    def make():
        for i in range(200):
            pods.pod("p%d" % i)
            time.sleep(0.005)  # paces the load

    making = threading.Thread(target=make)
    making.start()
    until("half of them are there", lambda: len(entries(first)) > 80, 20)
    first.kill()
    making.join()
    until("another node leads", lambda: c.leader(20) is not first, 20)
    second = c.leader(20)
    until("each has its entry", lambda: is_right(second, pods), 30)
    paths = [p for e in entries(second).values() for p in [e["selectors"][0]["value"]]]
    same("none twice", len(paths), len(set(paths)))
    first.start()
    c.settle()
    pods.pod("bad", "/ns/production/sa/web")
    for n in c.nodes:
        until("any node says why", lambda: json.loads(n.cli("explain", "-spiffeID", "spiffe://example.org/ns/production/sa/web", "-output", "json", code=None)[1])
              .get("pods", {}).get("refused") == 1, 20)
    pods.delete(next(uid for uid, p in pods.objects["Pod"].items() if p["metadata"]["name"] == "bad"))
    since = len(pods.asked)
    second.cli("cluster", "transfer", first.name)
    until("who leads now asks", lambda: any(a[2] == "Bearer " + first.name for a in pods.asked[since:]), 20)
    pods.delete(first_pod)
    until("and keeps the entries", lambda: is_right(first, pods), 20)

    # It is frozen while it leads, and wakes up with pods in its ears that are long gone.
    other = next(n for n in c.nodes if n is not first)
    first.freeze()
    gone = [pods.pod("short-lived-%d" % i) for i in range(20)]
    until("another one leads", lambda: other.status()["leader"] not in ("", first.name), 20)
    for uid in gone:
        pods.delete(uid)
    pods.pod("kept")
    until("it registers", lambda: is_right(other, pods), 20)
    first.resume()
    until("all hear it", lambda: first.status()["leader"] not in ("", first.name), 20)
    until("what the frozen one did is put right", lambda: is_right(other, pods) and is_right(first, pods), 40)


@test("registrar-quick", limit=240, needs="kube", soak=True)
def quick(w):
    """From a pod's scheduling at a real API server to its entry, a hundred times (-v shows how long it took); and 10,000 pods of a small one."""
    kube, took, after = Kube(w), [], []
    kube.call("POST", CORE + "nodes", {"metadata": {"name": "node-1"}})
    s = w.server(top=registrar(demo=kube.config("server", kube.admin)), server='  log_level = "info"').start()
    uids = [annotated(kube, "p%d" % i, "/ns/production/sa/web-server", node=None) for i in range(100)]
    link = s.link()
    for i, uid in enumerate(uids):
        began = time.monotonic()
        kube.bind("p%d" % i, "node-1", "production")
        bound = time.monotonic()
        while link.call("Entry.GetEntry", [{"id": "registrar.demo." + uid}])[1]:
            check(time.monotonic() < began + 20 * SLOW, "no entry for pod %d" % i)
            time.sleep(0.001)
        took.append(1000 * (time.monotonic() - began))
        after.append(1000 * (time.monotonic() - bound))
    took.sort(), after.sort()
    print("     scheduled to registered: median %.0f ms, 99 of 100 within %.0f ms; without the API server's own answer %.0f and %.0f ms" % (
        took[50], took[98], after[50], after[98]))
    s.stop()

    pods = Pods(w)
    pods.node("node-1")
    for i in range(10000):
        pods.pod("p%d" % i)
    t = w.server("many", home="many", top=registrar(demo=pods.config), server='  log_level = "info"')
    began = time.monotonic()
    t.start()
    until("10,000 have entries", lambda: answer(t.link().call("Entry.CountEntries", [{}])).get("count") == 10000, 60)
    print("     10,000 pods registered %.1f s after the server's start" % (time.monotonic() - began))
    if os.environ.get("E2E_LONG"):  # only a measurement
        used = cpu_s(t)
        time.sleep(30)
        print("     processor time in 30 quiet s: %.2f s; memory %d MiB" % (cpu_s(t) - used, t.rss() >> 10))


@test("registrar-lists", limit=240, slow=True)
def lists(w):
    """Lists in pages, cut off, and too old by the next page; a watch that lags behind, or is told nothing any more: none too many, none too few, and none is deleted for it."""
    pods = Pods(w)
    pods.node("node-1")
    uids = [pods.pod("p%d" % i) for i in range(600)]
    s = w.server(top=registrar(demo=pods.config), env=QUICK).start()
    until("all have entries", lambda: is_right(s, pods), 30)
    check(len([a for a in pods.asked if "continue" in a[1]]) >= 2, "the list came in pages")

    # The next list is cut off at its second page, twice, then it is too old at its third.
    bad, pages = ["cut", "cut", "gone"], []

    def on_page(kind, number):
        pages.append(number)
        if kind == "Pod" and bad and number == (2 if bad[0] == "gone" else 1):
            return bad.pop(0)

    pods.on_page = on_page
    lowest = []
    pods.compact()
    pods.delete(uids.pop())
    uids.append(pods.pod("new"))
    until("the bad lists are over", lambda: lowest.append(len(entries(s))) or not bad, 30)
    until("all is right again", lambda: lowest.append(len(entries(s))) or is_right(s, pods), 30)
    check(min(lowest) >= 599, "%d entries meanwhile" % min(lowest))

    # Half-open: nobody says anything, not even that it is over.
    until("pods and nodes are watched", lambda: len(pods.watches) >= 2, 20)
    pods.deaf |= pods.watches
    pods.pod("unheard")
    pods.delete(uids.pop())
    until("it does not wait for ever", lambda: is_right(s, pods), 90)
    # What the registrar finds in the state counts, not what it has done.
    s.cli("entry", "delete", "-entryID", "registrar.demo." + uids[0])
    until("a deleted entry comes back", lambda: is_right(s, pods), 40)


@test("registrar-away", limit=240, slow=True)
def away(w):
    """The API server goes and comes back, under another token; of two clusters one hangs; the server is started anew while pods come and go."""
    pods, hangs = Pods(w), Pods(w, "hangs")
    hangs.on_page = lambda kind, number: "hang"
    pods.node("node-1")
    uids = [pods.pod("p%d" % i) for i in range(20)]
    s = w.server(top=registrar(**{"demo.b": pods.config, "demo": hangs.config})).start()
    until("the other cluster's pods have entries", lambda: is_right(s, pods, "demo.b"), 30)
    until("pods and nodes are watched, and a list hangs", lambda: len(pods.watches) >= 2 and hangs.asked, 20)
    held = sockets(s)
    pods.close()
    pods.delete(uids.pop())
    pods.pod("meanwhile")
    s.wait_log("Registrar cannot list or watch a Kubernetes cluster; keeping its entries unchanged", 40)
    same("entries stay", len(entries(s)), 20)
    pods.kubeconfig("pods", "second")
    pods.open()
    until("it goes on", lambda: is_right(s, pods, "demo.b"), 40)
    same("with the new token", pods.asked[-1][2], "Bearer second")
    until("what was cut is let go", lambda: sockets(s) <= held, 10)
    s.stop()
    pods.delete(uids.pop())
    pods.pod("later")
    s.env = QUICK
    s.start()
    until("it goes on after a start", lambda: is_right(s, pods, "demo.b"), 40)
    # The file names another API server from now on, whose numbers are behind.
    anew = Pods(w, "anew")
    anew.version = 5
    anew.node("node-1")
    anew.pod("there")
    os.replace(anew.config, pods.config)
    until("the other one counts", lambda: is_right(s, anew, "demo.b"), 60)
    pods = anew
    # A pod at a new node: its agent is another one.
    node = pods.node("node-2")
    uid = pods.pod("moves", node="node-2")
    until("an entry at the new node", lambda: "registrar.demo.b." + uid in entries(s), 20)
    parent = lambda: path(entries(s)["registrar.demo.b." + uid]["parent_id"])
    same("its parent", parent(), "spiffe://example.org/spire/agent/k8s_psat/demo.b/" + node)
    pods.put("Node", dict(pods.objects["Node"][node]), "DELETED")
    node = pods.node("node-2")
    until("a machine that was set up anew is another parent", lambda: parent().endswith(node), 10)


class Kubelet:
    """Its read-only port: the pods of this node, by whose containers the agent knows its workloads."""

    def __init__(self):
        kubelet = self
        self.pods = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def log_message(self, *_):
                pass

            def do_GET(self):
                text = json.dumps({"kind": "PodList", "items": kubelet.pods}).encode()
                self.send_response(200)
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text)

        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        server.daemon_threads = True
        self.port = server.server_address[1]
        threading.Thread(target=server.serve_forever, daemon=True).start()


@test("registrar-workload", agent=True, limit=240, needs="kube")
def workload(w):
    """The whole way with stock programs: an annotated pod is scheduled, and its process gets the SVID from the stock agent of its node."""
    groups = "/sys/fs/cgroup/pids"
    if not os.access(groups + "/cgroup.procs", os.W_OK):
        raise Skip("no cgroup of version 1 that may be written")
    kube, kubelet = Kube(w), Kubelet()
    kube.account("spire", "spire-server")
    kube.apply(ROOT + "/deploy/kubernetes/attestation.yaml")
    kube.apply(ROOT + "/deploy/kubernetes/registrar.yaml")
    conf = kube.config("server", kube.token(account="spire-server", audience=None))
    s = w.server(top=registrar(demo=conf), plugins='NodeAttestor "k8s_psat" { plugin_data { clusters = { "demo" = { '
                 'service_account_allow_list = ["spire:spire-agent"] kube_config_file = "%s" } } } }' % conf).start()
    kube.pod("agent-1")
    a = w.agent(s, psat=("demo", w.write("token", kube.token("agent-1"))))
    with open(w.dir + "/agent.conf") as f:
        text = f.read()
    w.write("agent.conf", text.replace('WorkloadAttestor "unix" { plugin_data {} }', 'WorkloadAttestor "k8s" { plugin_data { kubelet_read_only_port = %d } }' % kubelet.port))
    a.start()
    uid, container = annotated(kube, "web-server", "spiffe://example.org/ns/production/sa/web-server"), os.urandom(32).hex()
    pod = kube.call("GET", CORE + "namespaces/production/pods/web-server")
    pod["status"]["containerStatuses"] = [{"name": "c", "image": "i", "imageID": "i", "containerID": "containerd://" + container}]
    kubelet.pods.append(pod)
    folders = ["%s/e2e-%d" % (groups, os.getpid())]
    folders += [folders[0] + "/pod" + uid, folders[0] + "/pod" + uid + "/" + container]
    fetch = ["sh", "-c", 'echo $$ > "$0"/cgroup.procs && exec "$@"', folders[2], STOCK_AGENT, "api", "fetch", "x509", "-socketPath", a.sock]
    try:
        for folder in folders:
            os.mkdir(folder)
        until("the pod's process has its SVID", lambda: "SPIFFE ID:\t\tspiffe://example.org/ns/production/sa/web-server\n" in run(fetch)[1], 40, (lambda: not a.alive(), a.log))
        same("a process outside of the pod", a.x509(), [])
    finally:
        for folder in reversed(folders):
            if os.path.isdir(folder):
                os.rmdir(folder)
