# SPDX-License-Identifier: Apache-2.0
"""Manifests become processes: this plays Kubernetes' kubelets, its controller of StatefulSets and its Services; the API server is a real one.

A pod has a network of its own with a new address each time, a root file system of its own with the volumes that its specification names, their
modes, its user and no capabilities; its probes are asked as they say, and it is started again when it ends. All of it is in a network that the
test makes and that goes with it (needs root).
"""
import base64, copy, ctypes, json, os, shutil, threading, time, urllib.request

import lib
from fleet import Balancer
from kube import CORE, Kube
from lib import Process, Server, Skip, check, same, tool, until

NEW_NETWORK = 0x40000000  # CLONE_NEWNET
HERE, NODES = "10.244.0.1", 5
SETS = "/apis/apps/v1/namespaces/%s/"


def own_network():
    """This process and what it starts: a bridge to which pods are tied."""
    if os.geteuid() != 0 or ctypes.CDLL(None).unshare(NEW_NETWORK) != 0:
        raise Skip("needs root, for a network of its own")
    for words in ("link set lo up", "link add pods type bridge", "addr add %s/16 dev pods" % HERE, "link set pods up"):
        tool("ip", *words.split())


class Pod(Server):
    """One pod with its first container; or another container of it, beside that one. image: (its program, its entry point)."""

    def __init__(self, machine, spec, image, container=0, beside=None):
        self.machine, self.world, self.meta, self.spec = machine, machine.world, spec["metadata"], spec["spec"]
        self.container, self.image = self.spec["containers"][container], image
        self.home = beside.home if beside else "%s/pods/%s-%d" % (self.world.dir, self.meta["name"], machine.number())
        self.root = "%s/root-%d" % (self.home, container)
        super().__init__(self.world, self.meta["name"] + (".%d" % container if beside else ""), config="-", port=8081)
        self.name, self.address = self.meta["name"], HERE
        self.where = CORE + "namespaces/%s/pods/%s" % (self.meta["namespace"], self.name)
        self.ready = self.ends = False
        self.starts, self.problems, self.lock = 0, [], threading.Lock()
        if beside:
            self.pause, self.address = beside.pause, beside.address
        else:
            self.pause = None if self.spec.get("hostNetwork") else self.tie()
        self.host = self.address
        self.mounts = [self.volume(m) for m in sorted(self.container["volumeMounts"], key=lambda m: m["mountPath"].count("/"))]
        self.sock = self.outside("/tmp/spire-server/private/api.sock")
        self.thread = threading.Thread(target=self.keep, daemon=True)

    def tie(self):
        """What holds the pod's network, as Kubernetes' pause container does."""
        number = self.machine.number()
        self.address = "10.244.%d.%d" % (1 + number // 250, 1 + number % 250)
        pause = Process(self.world, self.name + ".pause", ["unshare", "-n", "sleep", "infinity"]).spawn()
        own = os.readlink("/proc/self/ns/net")
        until("the pod has a network", lambda: os.readlink("/proc/%d/ns/net" % pause.pid) != own, 10)
        tool("ip", "link", "add", "pod%d" % number, "type", "veth", "peer", "name", "eth0", "netns", str(pause.pid))
        tool("ip", "link", "set", "pod%d" % number, "master", "pods", "up")
        for words in ("link set lo up", "addr add %s/16 dev eth0" % self.address, "link set eth0 up", "route add default via " + HERE):
            tool("nsenter", "-t", str(pause.pid), "-n", "ip", *words.split())
        return pause

    # --- its volumes ---
    def volume(self, mount):
        """-> (folder or file, where it is to be, whether for reading alone)"""
        volume = next(v for v in self.spec["volumes"] if v["name"] == mount["name"])
        path = self.content(volume)
        if "subPath" in mount:
            path += "/" + mount["subPath"]
            if "emptyDir" in volume:
                os.makedirs(path, exist_ok=True)
                os.chmod(path, 0o777)
        return path, mount["mountPath"], mount.get("readOnly", False)

    def content(self, volume):
        group, user = (self.spec["securityContext"].get(k, 0) for k in ("fsGroup", "runAsUser"))
        path = "%s/%s" % (self.home, volume["name"])
        if os.path.exists(path):
            return path  # another container's, too
        if "persistentVolumeClaim" in volume:
            path = self.machine.claim(volume["persistentVolumeClaim"]["claimName"], 0 if group else user, group)
        elif "hostPath" in volume:
            path = self.world.dir + "/host" + volume["hostPath"]["path"]
            os.makedirs(path, exist_ok=True)
        elif "emptyDir" in volume:
            os.makedirs(path)
            os.chown(path, 0, group)
            os.chmod(path, 0o2777 if group else 0o777)
        else:
            os.makedirs(path)
            for name, text in self.files(volume):
                with open(path + "/" + name, "w") as f:
                    f.write(text)
                os.chown(f.name, user, group)
                os.chmod(f.name, 0o600 if name in ("token", "trefoil", "spire-agent") else 0o644)
        return path

    def outside(self, path):
        """Where a file of the pod's volumes is for us; None: it is in none."""
        return next((folder + path[len(place):] for folder, place, _ in reversed(self.mounts) if path.startswith(place + "/")), None)

    def files(self, volume):
        kube, space = self.machine.kube, self.meta["namespace"]
        for source in volume["projected"]["sources"] if "projected" in volume else [volume]:
            if "configMap" in source:
                name = source["configMap"]["name"]
                data = kube.call("GET", CORE + "namespaces/%s/configmaps/%s" % (space, name)).get("data", {})
                for item in source["configMap"].get("items", [{"key": k, "path": k} for k in data]):
                    check(item["key"] in data, lambda: "pod %s waits for the key %s of the ConfigMap %s" % (self.name, item["key"], name))
                    yield item["path"], data[item["key"]]
            elif "secret" in source:
                yield from self.secret(source["secret"]["secretName"]).items()
            elif "downwardAPI" in source:
                for item in source["downwardAPI"]["items"]:
                    yield item["path"], self.field(item["fieldRef"]["fieldPath"])
            else:
                wanted = source["serviceAccountToken"]
                yield wanted["path"], kube.token(self.name, wanted.get("audience"), self.spec["serviceAccountName"], space)

    def secret(self, name, optional=False):
        path = CORE + "namespaces/%s/secrets/%s" % (self.meta["namespace"], name)
        found = self.machine.kube.call("GET", path, None, *[404] * optional) or {"data": {}}
        return {key: base64.b64decode(value).decode() for key, value in found["data"].items()}

    def field(self, path):
        return {"metadata.name": self.name, "metadata.namespace": self.meta["namespace"], "spec.nodeName": self.spec["nodeName"],
                "status.podIP": self.address}[path]

    def environment(self):
        env = {"PATH": "/opt/spire/bin:/usr/bin:/bin", "KUBERNETES_SERVICE_HOST": HERE, "KUBERNETES_SERVICE_PORT": str(self.machine.kube.port)}
        for source in self.container.get("envFrom", []):
            if "secretRef" in source:
                env.update(self.secret(**source["secretRef"]))
                continue
            env.update(self.machine.kube.call("GET", CORE + "namespaces/%s/configmaps/%s" % (self.meta["namespace"], source["configMapRef"]["name"]))["data"])
        for item in self.container.get("env", []):
            if "secretKeyRef" in item.get("valueFrom", {}):
                wanted = item["valueFrom"]["secretKeyRef"]
                env[item["name"]] = self.secret(wanted["name"])[wanted["key"]]
                continue
            env[item["name"]] = item["value"] if "value" in item else self.field(item["valueFrom"]["fieldRef"]["fieldPath"])
        return env

    def keep_profiles(self, user):
        """Lets a program with coverage counters write them from inside the pod. Returns shell lines."""
        if "LLVM_PROFILE_FILE" not in os.environ:
            return []
        folder, pattern = os.path.split(os.environ["LLVM_PROFILE_FILE"])
        self.env["LLVM_PROFILE_FILE"] = "/profiles/" + pattern
        return ["install -d -o {0} {1}/pods-{0} {2}/profiles; mount --bind {1}/pods-{0} {2}/profiles".format(
            user, folder, self.root)]

    # --- its process ---
    def run(self):
        """A root file system that has the machine's programs, and nothing of its other files."""
        program, entry = self.image
        root, context, own = self.root, self.spec.get("securityContext", {}), self.container.get("securityContext", {})
        lines = ["set -e", "hostname " + (self.name if self.pause else "node-1"), "mkdir -p %s/etc %s/opt/spire/bin" % (root, root), "mount --bind %s %s" % (root, root)]
        for folder in ("usr", "proc", "dev", "etc/ssl"):
            lines.append("mkdir -p {0}/{1}; mount --rbind /{1} {0}/{1}".format(root, folder))
        lines.append("for l in bin lib lib64; do [ -e {0}/$l ] || ln -s usr/$l {0}/$l; done; echo 'hosts: files' > {0}/etc/nsswitch.conf".format(root))
        lines.append("ln -sfn spire-server {0}/opt/spire/bin/trefoil".format(root))
        lines.append("touch {0}/etc/hosts {0}{1}; mount --bind {2} {0}/etc/hosts; mount --bind {3} {0}{1}".format(root, entry[0], self.machine.hosts, program))
        for path, place, read_only in self.mounts:
            make = "mkdir -p" if os.path.isdir(path) else "touch"
            lines.append("{4} {0}{1}; mount --bind {2} {0}{1}{3}".format(root, place, path, "; mount -o remount,bind,ro %s%s" % (root, place) if read_only else "", make))
        self.env = self.environment()
        lines += self.keep_profiles(context.get("runAsUser", 0))
        if own.get("readOnlyRootFilesystem"):
            lines.append("mount -o remount,bind,ro " + root)
        user = ["--reuid=%d" % context["runAsUser"], "--regid=%d" % context["runAsGroup"], "--groups=%d" % context.get("fsGroup", context["runAsGroup"])] if "runAsUser" in context else []
        if own.get("capabilities", {}).get("drop") == ["ALL"]:
            user += ["--bounding-set=-all", "--inh-caps=-all"]
        if own.get("allowPrivilegeEscalation") is False:
            user.append("--no-new-privs")
        lines.append('exec /usr/sbin/chroot %s setpriv %s --pdeathsig=KILL -- "$@"' % (root, " ".join(user)))
        self.argv = (["nsenter", "-t", str(self.pause.pid), "-n", "--"] if self.pause else []) + [
            "unshare", "-m", "-u", "--", "sh", "-c", "\n".join(lines), "sh"] + self.container.get("command", entry) + self.container["args"]
        self.spawn()
        self.starts += 1

    def execute(self, *words):
        """As `kubectl exec` does -> standard output"""
        status, out, err = lib.run(["nsenter", "-t", str(self.pid), "-m", "-n", "-u", "-r", "-w", "--", "/usr/bin/setpriv", "--reuid=1000", "--regid=1000",
                                    "--clear-groups", "--", "/opt/spire/bin/" + words[0], *words[1:]], env=self.env)
        same("%s: %s%s" % (" ".join(words), out, err), status, 0)
        return out

    def probe(self, kind):
        about = self.container[kind]
        if "exec" in about:
            return lib.run(["nsenter", "-t", str(self.pid), "-m", "-r", "--", *about["exec"]["command"]])[0] == 0
        port = next(p["containerPort"] for p in self.container["ports"] if p["name"] == about["httpGet"]["port"])
        try:
            url = "http://%s:%d%s" % (self.address, port, about["httpGet"]["path"])
            with urllib.request.urlopen(url, timeout=about["timeoutSeconds"] * lib.PATIENCE) as answer:
                return answer.status < 400
        except OSError:
            return False

    def is_ready(self, yes):
        self.ready = yes and not self.ends
        self.machine.serve()

    def keep(self):
        try:
            self.look_after()
        except Exception as e:
            if not self.ends:
                self.problems.append("%s: %s: %s" % (self.name, type(e).__name__, e))

    def look_after(self):
        """The kubelet's work on one pod."""
        while not self.ends:
            with self.lock:
                if self.ends:
                    break
                self.run()
            started, failed, due = "startupProbe" not in self.container, {}, {}
            while self.alive():
                for kind in ("livenessProbe", "readinessProbe") if started else ("startupProbe",):
                    if time.monotonic() < due.get(kind, 0):
                        continue
                    about, fine = self.container[kind], self.probe(kind)
                    due[kind], failed[kind] = time.monotonic() + about["periodSeconds"], 0 if fine else failed.get(kind, 0) + 1
                    if kind == "startupProbe":
                        started = fine
                    if kind == "readinessProbe" and (fine or failed[kind] >= about["failureThreshold"]):
                        self.is_ready(fine)
                    elif not fine and failed[kind] >= about["failureThreshold"] and self.alive():
                        self.problems.append("%s ended it: %s" % (kind, self.log()[-500:]))
                        self.kill()
                time.sleep(0.05)
            self.is_ready(False)
            time.sleep(1)  # Kubernetes waits for longer, each time

    def start(self):
        self.thread.start()
        return self

    def remove(self):
        """As after `kubectl delete pod`: SIGTERM, its time, SIGKILL; then the object goes."""
        self.machine.kube.call("DELETE", self.where)
        with self.lock:
            self.ends = True
        self.is_ready(False)
        began = time.monotonic()
        try:
            same("how %s ends" % self.name, self.stop(self.spec["terminationGracePeriodSeconds"]), 0)
        finally:
            self.crash()
        return time.monotonic() - began

    def crash(self):
        """As after `kubectl delete pod --force` on a machine that is gone."""
        with self.lock:
            self.ends = True
        self.is_ready(False)
        if self.alive():
            self.kill()
        self.thread.join()
        if self.pause:
            self.pause.kill()
        self.machine.kube.call("DELETE", self.where + "?gracePeriodSeconds=0", None, 404)

    def status(self):
        done, out, _ = self.cli("cluster", "status", "-output", "json", code=None)
        return json.loads(out) if done == 0 else None


class Machine:
    """The machines of a Kubernetes cluster, and what runs on them until its block ends. service: the name for agents, at which those pods answer that are ready."""

    def __init__(self, w, service="spire-server.spire.svc"):
        own_network()
        self.world, self.kube, self.count, self.lock, self.pods = w, Kube(w, HERE), 0, threading.Lock(), []
        self.hosts, self.service, self.balancer = w.write("pods.hosts", "# Kubernetes-managed hosts file.\n"), service, Balancer([], 443)
        for number in range(1, NODES + 1):
            self.kube.call("POST", CORE + "nodes", {"metadata": {"name": "node-%d" % number}})

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for pod in self.pods:
            pod.ends = True

    def serve(self):
        self.balancer.servers = [p for p in self.pods if p.ready and p.pause]

    def number(self):
        with self.lock:
            self.count += 1
            return self.count

    def claim(self, name, user, group):
        """A volume; it is there until somebody loses it. Where a pod has no fsGroup, an init container gives it to the user."""
        path = "%s/volumes/%s" % (self.world.dir, name)
        if not os.path.isdir(path):
            os.makedirs(path)
            os.chown(path, user, group)
            os.chmod(path, 0o2775)
        return path

    def lose(self, name):
        shutil.rmtree("%s/volumes/%s" % (self.world.dir, name))

    def name(self, names):
        """{name: address}, as a Service without an address of its own gives them. The file stays the same one: it is mounted."""
        text = "# Kubernetes-managed hosts file.\n127.0.0.1 localhost %s\n" % self.service + "".join("%s %s %s.cluster.local\n" % (a, n, n) for n, a in names.items())
        with open(self.hosts, "r+") as f:
            f.write(text)
            f.truncate()

    def authority(self, space):
        """What Kubernetes' controller manager puts into each namespace."""
        self.kube.account(space, "default")
        with open(self.kube.ca) as f:
            self.kube.call("POST", CORE + "namespaces/%s/configmaps" % space, {"metadata": {"name": "kube-root-ca.crt"}, "data": {"ca.crt": f.read()}}, 409)

    def pod(self, template, name, space, owner, image, node=1, volumes=()):
        """Through the API server, which checks it and adds what it adds to each pod."""
        template = copy.deepcopy(template)
        spec = template["spec"]
        spec["nodeName"] = "node-%d" % node
        spec.setdefault("volumes", []).extend(volumes)
        made = self.kube.call("POST", CORE + "namespaces/%s/pods" % space, {"metadata": {"name": name, "labels": template["metadata"]["labels"], "ownerReferences": [
            {"apiVersion": "apps/v1", "kind": owner["kind"], "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"], "controller": True}]}, "spec": spec})
        self.pods.append(Pod(self, made, image))
        return self.pods[-1].start()

    def once(self, made, program=lib.SERVER):
        """A pod that the API server has taken, and that runs to its end -> its exit status and its log"""
        made["spec"]["nodeName"] = "node-1"
        pod = Pod(self, self.kube.call("POST", CORE + "namespaces/%s/pods" % made["metadata"]["namespace"], made), (program, ["/opt/spire/bin/spire-server"]))
        mark = pod.mark() if os.path.exists(pod.path) else 0
        pod.run()
        status = pod.exit_code(60)
        pod.pause.kill()
        self.kube.call("DELETE", pod.where + "?gracePeriodSeconds=0")
        return status, pod.log(mark)

    def beside(self, pod, container, image):
        """Another container of a pod that runs."""
        self.pods.append(Pod(self, {"metadata": pod.meta, "spec": pod.spec}, image, container, pod))
        return self.pods[-1].start()

    def daemon(self, name, space, image):
        """The pod of a DaemonSet on the machine that all of this runs on."""
        owner = {**self.kube.call("GET", SETS % space + "daemonsets/" + name), "kind": "DaemonSet"}
        return self.pod(owner["spec"]["template"], name + "-1", space, owner, image)


class StatefulSet:
    """Its pods by their ordinals, and the Services before them."""

    def __init__(self, machine, name, space="spire", program=lib.SERVER):
        self.machine, self.path, self.space = machine, SETS % space + "statefulsets/" + name, space
        self.pods, self.program = {}, program
        machine.authority(space)
        self.read()

    def read(self):
        self.object = {**self.machine.kube.call("GET", self.path), "kind": "StatefulSet"}
        self.name, self.spec = self.object["metadata"]["name"], self.object["spec"]

    def add(self, ordinal):
        name = "%s-%d" % (self.name, ordinal)
        volumes = [{"name": c["metadata"]["name"], "persistentVolumeClaim": {"claimName": "%s-%s" % (c["metadata"]["name"], name)}}
                   for c in self.spec["volumeClaimTemplates"]]
        self.pods[ordinal] = self.machine.pod(self.spec["template"], name, self.space, self.object,
                                              (self.program, ["/opt/spire/bin/spire-server", "run"]), 1 + ordinal % NODES, volumes)
        self.machine.name({"%s.%s.%s.svc" % (p.name, self.spec["serviceName"], self.space): p.address for p in self.pods.values()})
        return self.pods[ordinal]

    def scale(self, replicas):
        self.machine.kube.call("PATCH", self.path, {"spec": {"replicas": replicas}})
        self.read()
        for ordinal in sorted(self.pods, reverse=True):
            if ordinal >= replicas:
                self.pods.pop(ordinal).remove()
        for ordinal in range(replicas):
            if ordinal not in self.pods:
                self.add(ordinal)

    def wait_ready(self, seconds=120):
        until("all pods are ready", lambda: all(p.ready for p in self.pods.values()), seconds,
              (lambda: any(p.problems for p in self.pods.values()), lambda: "; ".join(t for p in self.pods.values() for t in p.problems)))
