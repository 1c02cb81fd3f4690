# SPDX-License-Identifier: Apache-2.0
"""Scenarios on three real kubelets, which tests/peer/cluster starts. The nodes are node1, node2 and node3.

Each scenario gets a new cluster with the image of `make dist`. Two variables save time during development:

QUICK_IMAGE=1      Make the image from the programs in build/release.
CLUSTER=DIRECTORY  Use the cluster in this directory, start it if necessary, and leave it running with all its objects.
                   With the same variable, `tests/peer/cluster run kubectl ...` and `tests/peer/cluster down` work.
"""
import contextlib
import functools
import glob
import hashlib
import itertools
import json
import os
import pathlib
import re
import subprocess
import tempfile
import threading

import dist
from helm import CHART
from lib import OUR_AGENT, ROOT, SERVER, TD, VERSION, Fail, check, peer_tool, run, test, tool, until

SCRIPT = ROOT + "/tests/peer/cluster"
NODES = 1, 2, 3
SOCKET = "/run/spire/sockets/socket"
WORKLOAD_IMAGE = "localhost/workload:1"  # has /bin/trust from tests/peer/trust; localhost/base:1 has BusyBox


def scenario(name, limit=300, vm=False):
    """Registers a test of the release tier. The function gets a running RealCluster. vm: one node, in QEMU."""
    def mark(function):
        @test(name, limit, needs="root", tier="vm" if vm else "kubelets")
        @functools.wraps(function)
        def with_cluster(w):
            cluster = RealCluster(w, vm)
            try:
                cluster.up()
                function(cluster)
            except Fail as failure:
                raise Fail("%s\n%s" % (failure, cluster.diagnosis())) from None
            finally:
                cluster.down()
        return with_cluster
    return mark


class RealCluster:
    def __init__(self, w, vm):
        self.world, self.janitor, self.tag = w, None, VERSION
        self.dir = os.environ.get("CLUSTER") or w.dir + "-cluster"
        self.nodes = NODES[:1] if vm else NODES
        self.env = dict(os.environ, CLUSTER=self.dir, NODES=str(len(self.nodes)), VM="1" if vm else "")

    def up(self):
        archive = None if os.environ.get("QUICK_IMAGE") else dist.released("-image.tar")
        if not os.environ.get("CLUSTER"):
            # Its input also closes if the test is killed.
            self.janitor = subprocess.Popen(["sh", "-c", 'read _; [ ! -e "$CLUSTER" ] || exec "$0" down', SCRIPT],
                                            env=self.env, stdin=subprocess.PIPE, start_new_session=True)
        if not os.path.exists(self.dir):
            self.script("up")
        for node in self.nodes:
            self.power_on(node)
        self.kubectl("uncordon", "-l", "kubernetes.io/hostname")
        self.make_image(WORKLOAD_IMAGE, [peer_tool("trust")])
        if archive:
            self.script("load-image", archive)
        else:
            self.load_programs(SERVER, OUR_AGENT)

    def down(self):
        if self.janitor:
            self.janitor.communicate()

    def diagnosis(self):
        """Returns the pods and the last warnings. Also copies the logs to the test's directory, for `run -keep`."""
        for folder in glob.glob(self.dir + "/log") + glob.glob(self.dir + "/node*/log/pods"):
            run(["cp", "-rT", folder, self.world.dir + "/logs"])
        get = "kubectl", "get", "-A", "--request-timeout=10s"
        warnings = self.attempt(*get, "events", "--field-selector=type=Warning", "--sort-by=lastTimestamp")[1]
        return self.attempt(*get, "pods", "-owide")[1] + "\n".join(warnings.splitlines()[-10:])

    # --- Commands ---

    def script(self, *words, stdin=None):
        words = [str(word) for word in words]
        status, out, err = run([SCRIPT, *words], stdin, 120, self.env)
        check(status == 0, lambda: "cluster %s: exit status %d\n%s%s" % (" ".join(words), status, out, err))
        return out

    def attempt(self, *command):
        """Runs a command that may fail on the control plane. Returns its status, output and error output."""
        return run([SCRIPT, "run", *command], None, 120, self.env)

    def kubectl(self, *words, stdin=None):
        """The namespace is `spire`, unless the words name another."""
        return self.script("run", "kubectl", "-n", "spire", *words, stdin=stdin)

    def get(self, *words):
        return json.loads(self.kubectl("get", "-o", "json", *words))

    def apply(self, *objects):
        """Each object is a dict or YAML text, and names its own namespace."""
        text = "".join("\n---\n" + (o if isinstance(o, str) else json.dumps(o)) for o in objects)
        self.script("run", "kubectl", "apply", "-f", "-", stdin=text)

    def trefoil(self, *words, pod="trefoil-0"):
        return self.kubectl("exec", pod, "--", "trefoil", *words)

    def helm(self, *words):
        return self.script("run", "helm", "-n", "spire", *words)

    def install(self, *settings, values=None, chart=CHART, wait=True):
        """Installs or upgrades the release `trefoil`. A setting is a flag, or NAME=VALUE for --set."""
        words = [word if word.startswith("-") else "--set=" + word for word in settings]
        values = {"trustDomain": TD, "image": {"tag": self.tag}, **(values or {})}
        out = self.helm("upgrade", "--install", "--create-namespace", "trefoil", chart,
                        "--values", self.world.write("values.json", json.dumps(values)), *words)
        if wait:
            self.await_rollout()
        return out

    def await_rollout(self):
        for name in self.kubectl("get", "statefulsets,daemonsets", "-o", "name").split():
            self.kubectl("rollout", "status", "--timeout=10m", name)

    def status(self, pod="trefoil-0"):
        """The output of `trefoil status` with single spaces, whatever the health. Empty if the pod does not answer."""
        return re.sub(" +", " ", self.attempt("kubectl", "exec", "-n", "spire", pod, "--", "trefoil", "status")[1])

    def await_voters(self, count=3):
        """Waits until the cluster has this many voters, and all are up. Returns the status."""
        line = "Voters : %d (survives %d" % (count, (count - 1) // 2)
        line += ")" if count <= len(NODES) else " pod failures"
        return until(line, lambda: line in (status := self.status()) and status, 60)

    def uids(self, selector):
        return {pod["metadata"]["uid"] for pod in self.get("pods", "-l", selector)["items"]}

    def node_of(self, pod, namespace="spire"):
        return int(self.get("-n", namespace, "pod", pod)["spec"]["nodeName"].removeprefix("node"))

    def log(self, node, namespace, pod):
        """Reads the output of the pods that match a glob pattern from a node's disk. This needs no API server."""
        paths = glob.glob("%s/node%d/log/pods/%s_%s_*/*/*.log" % (self.dir, node, namespace, pod))
        text = "".join(pathlib.Path(path).read_text() for path in sorted(paths, key=os.path.getmtime))
        return "".join(re.findall(r"(?m)^\S+ \w+ F (.*\n)", text))

    # --- Images ---

    def make_image(self, name, programs, folder="/bin", links=(), libraries=(), **config):
        """Loads an image with programs of this machine and their libraries. `links` has (name, target) pairs."""
        with tempfile.TemporaryDirectory(dir=self.world.dir) as root:
            os.chmod(root, 0o755)
            os.makedirs(root + folder)
            tool("cp", *programs, root + folder)
            for library in {*libraries, *re.findall(r"(/\S+) \(0x", run(["ldd", *programs, *libraries])[1])}:
                tool("install", "-D", library, root + library)
            for link, target in links:
                os.symlink(target, "%s%s/%s" % (root, folder, link))
            self.script("make-image", name, root, json.dumps({"Env": ["PATH=" + folder], **config}))

    def tag_image(self, name, new_name):
        """Stands in for a push to a registry."""
        for node in NODES:
            self.script("on", node, "ctr", "-n", "k8s.io", "images", "tag", "--force",
                        name if "/" in name else "docker.io/library/" + name, new_name)

    def load_programs(self, server, agent):
        """Makes the image that `install` uses from now on. Other programs get another tag, and cause a rollout."""
        digest = hashlib.sha256(pathlib.Path(server).read_bytes() + pathlib.Path(agent).read_bytes())
        self.tag = "quick-" + digest.hexdigest()[:12]
        self.make_image("trefoil:" + self.tag, [server, agent], "/opt/spire/bin",
                        [("spire-server", "trefoil"), ("spire-agent", "trefoil-agent")],
                        glob.glob("/lib/*/libcurl.so.4"),  # The server loads it on demand.
                        User="1000:1000", WorkingDir="/opt/spire", Entrypoint=["/opt/spire/bin/spire-server", "run"])

    # --- Faults ---

    def power_off(self, node):
        self.script("kill-node", node)

    def power_on(self, node):
        if not os.path.exists("%s/node%d/booted" % (self.dir, node)):
            self.script("start-node", node)

    @contextlib.contextmanager
    def frozen(self, program="kube-apiserver", node=None):
        """Stops a program of the control plane, or a program of a node such as "kubelet", during the block."""
        shell = (*(("on", node) if node else ("run",)), "sh", "-c")
        self.script(*shell, "kill -STOP $(cat /run/%s.pid)" % program)
        try:
            yield
        finally:
            self.script(*shell, "kill -CONT $(cat /run/%s.pid)" % program)


def workload(namespace, *command, annotated=True, image=WORKLOAD_IMAGE):
    """The metadata and spec of an unprivileged pod with the agent's socket and the service account `default`."""
    annotations = {"spiffe.io/spiffe-id": "ns/%s/sa/default" % namespace} if annotated else {}
    return {"metadata": {"namespace": namespace, "annotations": annotations}, "spec": {
        "terminationGracePeriodSeconds": 1, "securityContext": {"runAsUser": 1234},
        "containers": [{"name": "main", "image": image, "command": command,
                        "volumeMounts": [{"name": "spiffe", "mountPath": os.path.dirname(SOCKET), "readOnly": True}]}],
        "volumes": [{"name": "spiffe", "csi": {"driver": "csi.spiffe.io", "readOnly": True}}]}}


class Probers:
    """A pod on each node. Every second, it fetches an X509-SVID and a JWT-SVID for a new audience, on new connections.

    The pods belong to a DaemonSet, so a drain leaves them running. The count begins when all pods have their SVIDs.
    """

    def __init__(self, cluster, namespace="probe", name="prober", annotated=True, nodes=NODES, every="1s"):
        self.cluster, self.namespace, self.name, self.counted = cluster, namespace, name, {}
        pod = workload(namespace, "trust", "probe", "-every=" + every, "-workload=" + SOCKET, annotated=annotated)
        pod["metadata"]["labels"] = {"app": name}
        cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}},
                      {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": name, "namespace": namespace},
                       "spec": {"selector": {"matchLabels": {"app": name}}, "template": pod}})
        self.reset(nodes)

    def rounds(self, node):
        """Each round has the keys "at" and "ms", and either "id" or "error"."""
        return [json.loads(line) for line in self.cluster.log(node, self.namespace, self.name + "-?????").splitlines()]

    def reset(self, nodes=NODES):
        """Waits for a new successful round on these nodes, and forgets their earlier failures."""
        for node in nodes:
            old = self.rounds(node)[-1:]
            try:
                until("the prober on node%d gets its SVIDs" % node,
                      lambda: any("id" in last and last not in old for last in self.rounds(node)[-1:]), 40)
            except Fail as failure:
                raise Fail("%s: %s" % (failure, self.rounds(node)[-1:])) from None
            self.counted[node] = len(self.rounds(node))

    def failures(self, nodes=NODES):
        """Waits for three more rounds, so that a hanging call counts. Returns the failed rounds since `reset`."""
        for node, before in [(node, len(self.rounds(node))) for node in nodes]:
            until("the prober on node%d runs" % node, lambda: len(self.rounds(node)) >= before + 3, 20)
        return ["node%d %s %s" % (node, r["at"], r["error"])
                for node in nodes for r in self.rounds(node)[self.counted[node]:] if "error" in r]

    def summary(self):
        times = [r["ms"] for node, first in self.counted.items() for r in self.rounds(node)[first:]]
        return "%d rounds, the slowest took %d ms" % (len(times), max(times))

    def check(self, during, nodes=NODES):
        failed = self.failures(nodes)
        check(not failed, "%d calls failed during %s\n%s" % (len(failed), during, "\n".join(failed[:20])))


class Writer:
    """Creates entries through the first three servers in turn. A write may fail, but an acknowledged one must last."""

    def __init__(self, cluster, trust_domain=TD):
        self.cluster, self.acknowledged, self.stopped = cluster, [], threading.Event()
        self.thread = threading.Thread(target=self.write, args=(trust_domain,), daemon=True)
        self.thread.start()

    def write(self, trust_domain):
        for n in itertools.takewhile(lambda _: not self.stopped.wait(2), itertools.count()):
            spiffe_id = "spiffe://%s/written/%d" % (trust_domain, n)
            result = self.cluster.attempt("timeout", "30", "kubectl", "exec", "-n", "spire", "trefoil-%d" % (n % 3),
                                          "--", "trefoil", "entry", "create", "-node", "-spiffeID", spiffe_id,
                                          "-selector", "a:b")
            if result[0] == 0 and "Entry ID" in result[1]:  # kubectl also exits with 0 if the node loses power
                self.acknowledged.append(spiffe_id)

    def finish(self):
        before = len(self.acknowledged)
        until("another write succeeds", lambda: len(self.acknowledged) > before, 30)
        self.stopped.set()
        self.thread.join()
        for pod in "trefoil-0", "trefoil-1", "trefoil-2":
            lost = set(self.acknowledged) - set(self.cluster.trefoil("entry", "show", pod=pod).split())
            check(not lost, "%s has lost %s" % (pod, sorted(lost)))
        self.cluster.world.note = "%d writes" % len(self.acknowledged)
