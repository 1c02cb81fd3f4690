# SPDX-License-Identifier: Apache-2.0
"""Pods and nodes as an API server of Kubernetes lists and watches them, and what it does on bad days. A real one: kube.py."""
import base64, json, subprocess, threading, time, urllib.parse, uuid

from mock_api import MockApi

KINDS = {"/api/v1/pods": "Pod", "/api/v1/nodes": "Node"}


class Pods:
    """config: a kubeconfig for it. asked: (path, query, Authorization) of each request."""

    def __init__(self, w, name="pods"):
        self.world, self.name, self.version, self.oldest, self.events, self.asked = w, name, 1000, 0, [], []
        self.objects, self.snapshots, self.change = {"Pod": {}, "Node": {}}, {}, threading.Condition()
        self.on_page = lambda kind, number: None  # may answer "cut", "gone" or "hang"
        self.deaf = set()  # watches that are told nothing any more, nor of their end
        self.watches = set()
        self.port, self.forbidden = 0, False
        self.open()
        self.config = self.kubeconfig(name)

    def kubeconfig(self, name, token="first"):
        return self.world.write(name + ".kubeconfig", self.server.kubeconfig(token=token))

    def open(self):
        self.server = MockApi(self.respond, self.port)
        self.port, self.is_open = self.server.port, True

    def close(self):
        """Nobody listens any more, and what is open is cut."""
        self.server.close()
        with self.change:
            self.is_open = False
            self.change.notify_all()

    # --- what there is

    def put(self, kind, object, event=None):
        with self.change:
            self.version += 1
            object["metadata"]["resourceVersion"] = str(self.version)
            uid = object["metadata"]["uid"]
            event = event or ("MODIFIED" if uid in self.objects[kind] else "ADDED")
            if event == "DELETED":
                self.objects[kind].pop(uid, None)
            else:
                self.objects[kind][uid] = object
            self.events.append((self.version, kind, event, json.dumps(object)))
            self.change.notify_all()

    def node(self, name):
        uid = str(uuid.uuid4())
        self.put("Node", {"kind": "Node", "metadata": {"name": name, "uid": uid}})
        return uid

    def pod(self, name, id="/ns/dev/sa/web", node="node-1", namespace="dev", account="web", uid=None, phase="Running", **annotations):
        """-> its UID; again with the same one: it changes."""
        uid = uid or str(uuid.uuid4())
        self.put("Pod", {"kind": "Pod", "metadata": {"name": name, "namespace": namespace, "uid": uid, "annotations": {"spiffe.io/spiffe-id": id, **annotations}},
                         "spec": {"serviceAccountName": account, **({"nodeName": node} if node else {})}, "status": {"phase": phase}})
        return uid

    def delete(self, uid):
        self.put("Pod", json.loads(json.dumps(self.objects["Pod"][uid])), "DELETED")

    def compact(self):
        """What has been is forgotten: nobody can go on from there, not in a list, nor in a watch."""
        with self.change:
            self.version += 1
            self.oldest = self.version
            self.snapshots.clear()
            self.change.notify_all()

    # --- what it answers

    def respond(self, request):
        path, _, query = request.path.partition("?")
        query = dict(urllib.parse.parse_qsl(query))
        self.asked.append((path, query, request.headers.get("Authorization")))
        if self.forbidden or path not in KINDS:
            return 403, {"kind": "Status", "message": path + " is forbidden", "code": 403}
        return (self.watch if "watch" in query else self.list)(request, KINDS[path], query)

    def gone(self, message):
        return {"kind": "Status", "status": "Failure", "message": message, "reason": "Expired", "code": 410}

    def list(self, to, kind, query):
        with self.change:
            token = query.get("continue")
            if token and token not in self.snapshots:
                return 410, self.gone("The provided continue parameter is too old")
            version, items, number = self.snapshots[token] if token else (self.version, [json.dumps(o) for o in self.objects[kind].values()], 0)
        what = self.on_page(kind, number)
        if what == "hang":
            time.sleep(1000)
        if what == "gone":
            return 410, self.gone("The provided continue parameter is too old")
        limit = int(query.get("limit", "0")) or len(items)
        metadata = {"resourceVersion": str(version)}
        if items[limit:]:
            metadata["continue"] = str(uuid.uuid4())
            self.snapshots[metadata["continue"]] = (version, items[limit:], number + 1)
        text = ('{"kind":"%sList","apiVersion":"v1","metadata":%s,"items":[%s]}' % (kind, json.dumps(metadata), ",".join(items[:limit]))).encode()
        to.send_response(200)
        to.send_header("Content-Length", str(len(text)))
        to.end_headers()
        to.wfile.write(text[:len(text) // 2] if what == "cut" else text)
        to.close_connection = what == "cut"

    def watch(self, to, kind, query):
        at, end, me = int(query["resourceVersion"]), time.monotonic() + int(query["timeoutSeconds"]), object()
        if at < self.oldest:
            return 410, self.gone("too old resource version")

        def send(text):
            to.wfile.write(b"%x\r\n%s\r\n" % (len(text), text))
            to.wfile.flush()

        to.send_response(200)
        to.send_header("Transfer-Encoding", "chunked")
        to.end_headers()
        to.wfile.flush()
        self.watches.add(me)
        while True:
            with self.change:
                news = [e for e in self.events if e[0] > at and e[1] == kind]
                if not news and self.is_open and at >= self.oldest and time.monotonic() < end:
                    self.change.wait(max(0, end - time.monotonic()))
                    continue
            if me in self.deaf:
                time.sleep(1000)
            if not self.is_open:
                to.close_connection = True
                return
            if at < self.oldest:
                send(json.dumps({"type": "ERROR", "object": self.gone("too old resource version")}).encode() + b"\n")
                break
            for at, _, event, text in news:
                send(b'{"type":"%s","object":%s}\n' % (event.encode(), text.encode()))
            if time.monotonic() >= end:
                send(json.dumps({"type": "BOOKMARK", "object": {"kind": kind, "metadata": {"resourceVersion": str(max(at, self.version))}}}).encode() + b"\n")
                break
        self.watches.discard(me)
        to.wfile.write(b"0\r\n\r\n")


def base64url(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Tokens:
    """An API server for k8s_psat with one agent pod: TokenReview, the pod, its node, and the signing key.

    token: the pod's token. config: a kubeconfig. reviewed: the token of each TokenReview that has arrived.
    on_review(token) may return an HTTP status, or "hang"; None gives the normal answer.
    """
    USER = "system:serviceaccount:spire:spire-agent"

    def __init__(self, w):
        self.on_review, self.reviewed, self.withdrawn = lambda token: None, [], False
        key = w.dir + "/service-account.key"
        subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True, capture_output=True)
        modulus = subprocess.check_output(["openssl", "rsa", "-in", key, "-noout", "-modulus"], text=True)
        self.keys = {"keys": [{"kty": "RSA", "kid": "k", "e": "AQAB",
                               "n": base64url(bytes.fromhex(modulus.strip().partition("=")[2]))}]}
        claims = {"sub": self.USER, "aud": ["spire-server"], "exp": int(time.time()) + 3600,
                  "kubernetes.io": {"pod": {"uid": "pod-uid"}, "node": {"uid": "node-uid"}}}
        signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "k"}, claims))
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", key], input=signed.encode())
        self.token = signed + "." + base64url(signature)
        self.server = MockApi(lambda r: self.review(r.json()["spec"]["token"]) if r.body else self.get(r.path),
                              keep_alive=False)
        self.config = w.write("tokens.kubeconfig", self.server.kubeconfig())

    def close(self):
        """Connections are refused from now on."""
        self.server.close()

    def get(self, path):
        pod = {"metadata": {"uid": "pod-uid"}, "spec": {"nodeName": "node-1"}}
        found = {"/openid/v1/jwks": self.keys, "/api/v1/nodes/node-1": {"metadata": {"uid": "node-uid"}},
                 "/api/v1/namespaces/spire/pods/agent": pod}
        return (200, found[path]) if path in found else (404, {})

    def review(self, token):
        failure = self.on_review(token)
        self.reviewed.append(token)
        if failure == "hang":
            threading.Event().wait()
        if failure:
            return failure, {}
        if token != self.token or self.withdrawn:
            return 201, {"status": {"error": "invalid bearer token"}}
        extra = {"authentication.kubernetes.io/pod-name": ["agent"],
                 "authentication.kubernetes.io/pod-uid": ["pod-uid"]}
        return 201, {"status": {"authenticated": True, "audiences": ["spire-server"],
                                "user": {"username": self.USER, "extra": extra}}}
