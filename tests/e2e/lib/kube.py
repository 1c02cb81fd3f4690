# SPDX-License-Identifier: Apache-2.0
"""A real API server of Kubernetes with etcd behind it, on 127.0.0.1. There is no kubelet, no scheduler and no controller manager: a test says
itself where a pod runs, and nothing deletes what belongs to a deleted object."""
import base64, http.client, http.server, json, os, ssl, threading, time

from lib import Process, check, free_port, peer_tool, run, tool, until

CORE, ROLES, TYPES = "/api/v1/", "/apis/rbac.authorization.k8s.io/v1/", {"PATCH": "application/merge-patch+json"}


class Kube:
    """`admin` may do everything; kubeconfigs are w.dir/NAME.kubeconfig. address: where it listens.
    discoverable: its tokens name its own URL as the issuer."""

    def __init__(self, w, address="127.0.0.1", flags=(), discoverable=False):
        self.world, self.admin, self.port = w, os.urandom(16).hex(), free_port()
        self.address, self.idle, self.lock = address, [], threading.Lock()
        program = peer_tool("kube")
        etcd, peer = (("http://127.0.0.1:%d" % free_port()) for _ in range(2))
        self.url = "https://%s:%d" % (address, self.port)
        tool("openssl", "genrsa", "-out", w.dir + "/sa.key", "2048")
        w.write("sa.pub", tool("openssl", "rsa", "-in", w.dir + "/sa.key", "-pubout"))
        w.write("tokens", '%s,admin,admin,"system:masters"\n' % self.admin)
        Process(w, "etcd", [os.path.dirname(program) + "/etcd", "--data-dir=etcd", "--unsafe-no-fsync", "--listen-client-urls=" + etcd,
                            "--advertise-client-urls=" + etcd, "--listen-peer-urls=" + peer, "--initial-advertise-peer-urls=" + peer,
                            "--initial-cluster=default=" + peer]).spawn()
        self.process = Process(w, "kube-apiserver", [
            program, "--etcd-servers=" + etcd, "--bind-address=" + address, "--advertise-address=" + address, "--secure-port=%d" % self.port,
            "--cert-dir=certs", "--allow-privileged", "--token-auth-file=tokens", "--authorization-mode=RBAC", "--endpoint-reconciler-type=none",
            "--service-account-issuer=" + (self.url if discoverable else "https://kubernetes.default.svc"),
            "--service-account-key-file=sa.pub",
            "--service-account-signing-key-file=sa.key", "--service-cluster-ip-range=10.96.0.0/16", *flags])
        self.ca = w.dir + "/certs/apiserver.crt"
        self.start()

    def start(self):
        self.process.spawn()
        until("the API server is ready", lambda: self.ask("GET", "/readyz")[0] == 200, 90,
              (lambda: not self.process.alive(), lambda: "it ended\n" + self.process.log()[-2000:]))

    def stop(self):
        self.process.kill()

    def start_controllers(self):
        """Starts the real StatefulSet controller and the garbage collector. Returns their process."""
        return Process(self.world, "controller", [
            peer_tool("kube-controllers"), "--kubeconfig=" + self.config("controller", self.admin),
            "--controllers=statefulset,garbagecollector", "--use-service-account-credentials", "--leader-elect=false",
            "--secure-port=0"]).spawn()

    def connection(self):
        """Reuses a recent connection to the running process, because a handshake costs more than most requests."""
        with self.lock:
            while self.idle:
                link, pid, used = self.idle.pop()
                if pid == self.process.pid and time.monotonic() - used < 30:  # the API server closes it after 90 s
                    return link
                link.close()
        context = ssl.create_default_context(cafile=self.ca)
        return http.client.HTTPSConnection(self.address, self.port, context=context, timeout=30)

    def ask(self, method, path, body=None, kind="application/json", headers=()):
        """-> (status, object); status 0: nobody answers."""
        data = body if isinstance(body, (bytes, type(None))) else json.dumps(body).encode()
        headers = {"Authorization": "Bearer " + self.admin, "Content-Type": TYPES.get(method, kind), **dict(headers)}
        try:
            pid, link = self.process.pid, self.connection()
            link.request(method, path, data, headers)
            answer = link.getresponse()
            text = answer.read()
        except OSError:
            return 0, None
        self.idle.append((link, pid, time.monotonic()))
        if answer.status >= 300:
            return answer.status, text.decode("utf-8", "replace")
        return answer.status, json.loads(text) if text[:1] == b"{" else None

    def call(self, method, path, body=None, *fine):
        """The object that comes back; None if the status is one that is fine, too."""
        status, answer = self.ask(method, path, body)
        check(200 <= status <= 299 or status in fine, lambda: "%s %s: %s: %s" % (method, path, status, answer))
        return answer if status < 300 else None

    def apply(self, path):
        """The roles and bindings of a YAML file."""
        with open(path) as f:
            for text in f.read().split("\n---\n"):
                where = "clusterrolebindings" if "kind: ClusterRoleBinding" in text else "clusterroles"
                status, answer = self.ask("POST", ROLES + where, text.encode(), "application/yaml")
                check(status == 201, lambda: "%s: %s: %s" % (path, status, answer))

    def kubectl(self, *words, code=0, stdin=None):
        """kubectl as the admin -> its standard output. code: the exit status it must have (None: any; then (status, stdout, stderr))."""
        if words[0] == "apply":  # to change an object, kubectl would otherwise parse OpenAPI schemas for seconds
            words += ("--openapi-patch=false",)
        done = run([peer_tool("kubectl"), "--kubeconfig=" + self.config("admin", self.admin),
                    "--cache-dir=%s/kubectl" % self.world.dir, *words], stdin=stdin)
        if code is None:
            return done
        check(done[0] == code, lambda: "kubectl %s: exit status %d\n%s%s" % (" ".join(words), done[0], done[1], done[2]))
        return done[1]

    def account(self, namespace, name):
        self.call("POST", CORE + "namespaces", {"metadata": {"name": namespace}}, 409)
        self.call("POST", CORE + "namespaces/%s/serviceaccounts" % namespace, {"metadata": {"name": name}}, 409)

    def pod(self, name, node="node-1", account="spire-agent", namespace="spire", labels=None):
        """A pod that runs, with its account and its node; node None: it has none yet."""
        self.account(namespace, account)
        pods, spec = CORE + "namespaces/%s/pods" % namespace, {"serviceAccountName": account, "containers": [{"name": "c", "image": "i"}]}
        if node:
            self.call("POST", CORE + "nodes", {"metadata": {"name": node, "labels": {"zone": "a", "kept": "b"}}}, 409)
            spec["nodeName"] = node
        self.call("POST", pods, {"metadata": {"name": name, "labels": labels or {}}, "spec": spec})
        if node:
            self.call("PATCH", pods + "/%s/status" % name, {"status": {"phase": "Running", "hostIP": "10.0.0.7"}})
        return self.uid("namespaces/%s/pods/%s" % (namespace, name))

    def bind(self, name, node, namespace="spire"):
        """As the scheduler does."""
        self.call("POST", CORE + "namespaces/%s/pods/%s/binding" % (namespace, name), {"metadata": {"name": name}, "target": {"kind": "Node", "name": node}})

    def delete_pod(self, name, namespace="spire"):
        self.call("DELETE", CORE + "namespaces/%s/pods/%s?gracePeriodSeconds=0" % (namespace, name))

    def uid(self, path):
        return self.call("GET", CORE + path)["metadata"]["uid"]

    def token(self, pod=None, audience="spire-server", account="spire-agent", namespace="spire"):
        """As the kubelet gets one for a pod; pod None: bound to the account alone."""
        spec = {"audiences": [audience] if audience else [], "expirationSeconds": 3600}
        if pod:
            spec["boundObjectRef"] = {"kind": "Pod", "apiVersion": "v1", "name": pod}
        return self.call("POST", CORE + "namespaces/%s/serviceaccounts/%s/token" % (namespace, account), {"spec": spec})["status"]["token"]

    def signed(self, token, **claims):
        """That token with other claims, as the API server would have signed it."""
        unpack, pack = lambda t: base64.urlsafe_b64decode(t + "=="), lambda b: base64.urlsafe_b64encode(b).decode().rstrip("=")
        head, body, _ = token.split(".")
        text = head + "." + pack(json.dumps({**json.loads(unpack(body)), **claims}).encode())
        self.world.write("to-sign", text)
        tool("openssl", "dgst", "-sha256", "-sign", self.world.dir + "/sa.key", "-out", self.world.dir + "/signature", self.world.dir + "/to-sign")
        with open(self.world.dir + "/signature", "rb") as f:
            return text + "." + pack(f.read())

    def config(self, name, token, ca=None):
        return self.world.write(name + ".kubeconfig", json.dumps({
            "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
            "clusters": [{"name": "k", "cluster": {"server": self.url, "certificate-authority": ca or self.ca}}],
            "users": [{"name": "u", "user": {"token": token}}]}))


class Crowded:
    """An API server of a few lines that knows one pod, and takes any token for its. It answers once `open` is set."""

    def __init__(self, w, name):
        crowded = self
        self.open, self.lock, self.under_way, self.most, self.connections = threading.Event(), threading.Lock(), 0, 0, 0

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def setup(self):
                super().setup()
                crowded.connections += 1

            def log_message(self, *_):
                pass

            def do_GET(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", "0"))).decode()
                if "openid" in self.path or "trefoil-probe" in self.path + body:  # the server's own, every minute
                    return self.send_error(404)
                with crowded.lock:
                    crowded.under_way += 1
                    crowded.most = max(crowded.most, crowded.under_way)
                crowded.open.wait()
                extra = {"authentication.kubernetes.io/pod-name": ["p"], "authentication.kubernetes.io/pod-uid": ["u"]}
                text = json.dumps({"metadata": {"uid": "u"}, "spec": {"nodeName": "n"}, "status": {"authenticated": True, "audiences": ["spire-server", "istio-ca"], "user": {
                    "username": "system:serviceaccount:spire:spire-agent", "groups": ["system:serviceaccounts"], "extra": extra}}}).encode()
                with crowded.lock:
                    crowded.under_way -= 1
                try:
                    self.send_response(200)
                    self.send_header("Content-Length", str(len(text)))
                    self.end_headers()
                    self.wfile.write(text)
                except OSError:  # who asked has lost patience
                    self.close_connection = True

            do_POST = do_GET

        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.config = w.write(name + ".kubeconfig", json.dumps({
            "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "k"}}],
            "clusters": [{"name": "k", "cluster": {"server": "http://127.0.0.1:%d" % server.server_address[1]}}]}))
