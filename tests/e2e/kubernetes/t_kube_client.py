# SPDX-License-Identifier: Apache-2.0
"""The Kubernetes client when the API server throttles, restarts or rejects a credential, for each of its users."""
import concurrent.futures
import json
import os

from configmap_publisher import place, plugin, read
from istio import ask as ask_istio
from kube import Kube
from kube_proxy import Front, exec_user, refusal, runs
from lib import ROOT, check, has, same, test, until
from mock_configmaps import ApiServer
from psat import FALLBACK, INTERNAL, KEYS_READ, OK, PLUGIN, attest
from registrar import annotated, entries, is_right, registrar
from small_kube import Pods, Tokens

NO_LIMIT = "ratelimit { attestation = false }"
UNAUTHENTICATED = 16
TOO_LARGE = "Timeout: Too large resource version: 1001, current: 5"


def error_event(code, message, **more):
    return 200, {}, json.dumps({"type": "ERROR", "object": dict(more, code=code, message=message)}).encode() + b"\n"


class Psat:
    """A server at which an agent has attested, so that it could fall back to the token's signature."""

    def __init__(self, w, user=None, top=""):
        self.world, self.api, self.csr = w, Tokens(w), w.csr("agent")[0]
        self.front = Front(w, self.api.config, user)
        self.server = w.server(plugins=PLUGIN % self.api.config, server=NO_LIMIT, top=top).start()
        self.server.wait_log(KEYS_READ, 20)
        same("the first attestation", self.attest(), (OK, ""))

    def attest(self, _=None):
        return attest(self.world, self.server, self.api.token, csr=self.csr)[1:]

    def is_review(self, request):
        return self.api.token.encode() in request.body


@test("kube-retries", slow=True)
def retries(w):
    """Which responses make the client repeat a request, and how often."""
    istio = 'istio { dns_names = ["a"] clusters = { demo = { namespaces = ["spire"] kube_config_file = "%s" } } }'
    s = Psat(w, top=istio % (w.dir + "/tokens.kubeconfig"))
    for answers, requests, code in [
        ([refusal(429, "1")], 2, OK),
        ([refusal(503, "0"), refusal(504, "0"), refusal(500, "0")], 4, OK),
        ([refusal(429, "Thu, 01 Jan 2015 00:00:00 GMT")] * 3, 4, OK),
        ([refusal(429), refusal(429, "soon")], 3, OK),
        ([refusal(429)] * 3, 3, INTERNAL),
        ([refusal(429, "0")] * 11, 11, INTERNAL),
        ([refusal(429, "3600")], 1, INTERNAL),
        ([refusal(429, "99999999999999999999")], 1, INTERNAL),
        ([refusal(503)], 1, INTERNAL),
        ([refusal(403, "0")], 1, INTERNAL),
        ([refusal(401)], 1, INTERNAL),
        ([refusal(409)], 1, INTERNAL),
    ]:
        s.front.requests.clear()
        s.front.reject(s.is_review, *answers)
        result, sent = s.attest()[0], [r for r in s.front.requests if s.is_review(r)]
        same("code and requests after %r" % (answers[0][:2],), (result, len(sent)), (code, requests))
        if answers[0][1] == {"Retry-After": "1"}:
            check(sent[1].time - sent[0].time >= 1, "the client did not wait")
    for path in "/pods/", "/nodes/":
        left = s.front.reject(lambda request: path in request.path and "probe" not in request.path, refusal(429, "0"))
        same("throttled at " + path, (s.attest()[0], left), (OK, []))
    s.front.reject(s.is_review, refusal(429, "0"))
    code = ask_istio(w, s.server, s.api.token, "p", "demo")[1]
    same("Istio gets a verdict: the token has another audience", code, UNAUTHENTICATED)
    check(FALLBACK not in s.server.log(), "the server used the fallback")


@test("kube-throttling-no-outage", slow=True)
def throttling_is_no_outage(w):
    """Callers can cause throttling. A retry that then runs out of time must not let a withdrawn token pass."""
    s = Psat(w)
    s.api.withdrawn, seen = True, set()

    def throttle_then_queue(request):
        if request.method == "POST":
            first = request.body not in seen
            seen.add(request.body)
            return refusal(429, "0", "too many requests") if first else "hang"
    s.front.intercept = throttle_then_queue
    code, text = s.attest()
    same("the code", code, INTERNAL)
    has("the text", text, "too many requests")
    check(FALLBACK not in s.server.log(), "the server used the fallback")


@test("kube-writers-retry")
def writers_retry(w):
    """The publisher, the notifier and a bootstrapping pod get past throttling and conflicts without an error."""
    api = ApiServer(w)
    front = Front(w, api.config)
    left = {"published": [refusal(429, "0")], "notified": [refusal(409), refusal(503, "0")],
            "trefoil": [refusal(429, "0")] * 3}
    written = set()

    def intercept(request):
        name = request.path.rpartition("/")[2]
        if request.method == "GET" and name in ("published", "notified"):
            return refusal(403)
        if left.get(name):
            return left[name].pop(0)
        if name in ("published", "notified"):
            written.add(name)
            return 200, {}, {}
    front.intercept = intercept
    notifier = 'Notifier "k8sbundle" { plugin_data { config_map = "notified" kube_config_file_path = "%s" } }'
    s = w.server(plugins=plugin(place("published", api.config)) + notifier % api.config).start()
    pod = api.pod(0).start()
    until("both ConfigMaps are written", lambda: len(written) == 2, 20)
    same("answers left", [name for name in left if left[name]], [])
    check("rejected" not in s.log() + pod.log(), "a repeated request was reported as a failure")


@test("kube-exec", slow=True)
def exec_plugin(w):
    """One run serves all requests, a 401 causes one more, and a failure is explained in the log only."""
    s = Psat(w, exec_user(w, "first-secret"))
    s.front.intercept = lambda request: None if request.token == "second-secret" else refusal(401)
    same("runs", runs(w), 1)
    w.write("token", "second-secret")
    with concurrent.futures.ThreadPoolExecutor(10) as pool:
        same("after the rotation", set(pool.map(s.attest, range(10))), {(OK, "")})
    same("runs", runs(w), 2)
    check(FALLBACK not in s.server.log(), "the server used the fallback")

    w.write("broken", "")
    s.front.intercept = lambda request: None if request.token == "third-secret" else refusal(401)
    code, text = s.attest()
    same("a failed plugin is no outage of the API server", code, INTERNAL)
    has("the text", text, "getting credentials: exec: executable", "failed with exit code 255")
    check("SSO" not in text, "an anonymous caller sees the plugin's output")
    has("the log", s.server.log(), "failed with exit code 255: the SSO session has expired")
    w.write("token", "third-secret")
    os.unlink(w.dir + "/broken")
    same("after the repair", s.attest(), (OK, ""))
    same("exit status", s.server.stop(), 0)
    check("-secret" not in s.server.log(), "the log has a token")


@test("kube-token-rotation", slow=True)
def token_rotation(w):
    """A token file that is replaced during an attestation is read again after the 401."""
    s = Psat(w, {"tokenFile": w.write("token", "old")})

    def rotate(request):
        if s.is_review(request):
            w.write("token", "new")
        elif request.token == "old":
            return refusal(401)
    s.front.intercept = rotate
    same("the attestation", s.attest(), (OK, ""))
    check(FALLBACK not in s.server.log(), "the server used the fallback")


def start_registrar(w, pods, settings=""):
    return w.server(top=registrar(demo=pods.config), env={"TREFOIL_SET": "kube.watch_s=1" + settings}).start()


@test("kube-list-resumes")
def list_resumes(w):
    """A list continues at the page that failed, and starts over only if its continue token is no longer valid."""
    pods = Pods(w)
    front = Front(w, pods.config)
    pods.node("node-1")
    first = pods.pod("first")
    for i in range(500):
        pods.pod("done-%d" % i, phase="Succeeded")
    pods.pod("last")
    s = start_registrar(w, pods)
    until("the pods have entries", lambda: len(entries(s)) == 2, 20)
    check(all(r.gzip for r in front.pods(False)), "a list did not ask for gzip")
    for i, (answers, lists) in enumerate([
        ([refusal(429, "0")] * 12, 1),
        ([refusal(500), (200, {}, b'{"kind":"PodList","items":[{'), refusal(401)], 1),
        ([refusal(410)], 2),
        ([refusal(400, message="continue key is not valid")], 2),
        ([refusal(504, message=TOO_LARGE)], 2),
    ]):
        front.requests.clear()
        left = front.reject(lambda request: "continue" in request.query, *answers)
        pods.compact()
        until("the list is complete", lambda: not left and "continue" in front.pods(False)[-1].query and any(
            r.time > front.pods(False)[-1].time for r in front.pods(True)), 30)
        uid = pods.pod("new-%d" % i)
        until("a new pod has its entry", lambda: "registrar.demo." + uid in entries(s), 20)
        same("lists after %r" % (answers[0][:2],), len(front.lists()), lists)
        check("registrar.demo." + first in entries(s), "a pod of the first page has lost its entry")


@test("kube-watch-resumes")
def watch_resumes(w):
    """A watch resumes at the last version. Only a version that the API server lacks causes a list."""
    pods = Pods(w)
    front = Front(w, pods.config)
    pods.node("node-1")
    s = start_registrar(w, pods)
    until("pods are watched", lambda: front.pods(True), 20)
    for i, (answer, lists, pause) in enumerate([
        (refusal(429, "1"), 0, 1),
        (refusal(503), 0, 0),
        (refusal(401), 0, 0),
        ((200, {}, b'{"type":"ADDED","object":{"metadata":{"resourceVersion":"99999"'), 0, 0),
        (error_event(429, "slow down", details={"retryAfterSeconds": 1}), 0, 1),
        (error_event(500, "etcd is unavailable"), 0, 0),
        (error_event(410, "too old resource version"), 1, 0),
        (error_event(504, TOO_LARGE), 1, 0),
        (refusal(504, message=TOO_LARGE), 1, 0),
    ]):
        front.requests.clear()
        rejected = []
        front.reject(lambda r: r.is_watch and r.path.endswith("/pods") and not rejected.append(r), answer)
        after = until("the next watch", lambda: rejected and [r for r in front.pods(True) if r.time > rejected[0].time],
                      20)[0]
        pods.pod("p%d" % i)
        until("the pod has its entry", lambda: is_right(s, pods), 20)
        same("lists after %r" % (answer,), len(front.lists()), lists)
        check(lists or after.query["resourceVersion"] == rejected[0].query["resourceVersion"], "another version")
        check(after.time - rejected[0].time >= pause, "the client did not wait after %r" % (answer,))
    front.requests.clear()
    pods.node("node-2")
    until("a bookmark moves the version",
          lambda: any(r.query["resourceVersion"] == str(pods.version) for r in front.pods(True)), 20)


@test("kube-watch-useless")
def watch_useless(w):
    """The registrar lists again after etcd was restored from a backup, and while no watch is allowed."""
    pods = Pods(w)
    front = Front(w, pods.config)
    pods.node("node-1")
    pods.pod("before")
    s = start_registrar(w, pods, ",kube.quiet_ms=500,kube.no_watch_ms=1000")
    until("the pod has its entry", lambda: is_right(s, pods), 20)
    front.intercept = lambda request: (200, {}, b"") if request.is_watch else None
    until("the quiet watch is checked", lambda: any(r.query["limit"] == "1" for r in front.pods(False)), 20)
    same("lists", len(front.lists()), 1)
    pods.events, pods.version = [], 5
    pods.pod("restored")
    until("the restored pod has its entry", lambda: is_right(s, pods), 20)
    front.intercept = lambda request: refusal(403) if request.is_watch else None
    until("a watch is rejected", lambda: "cannot list or watch" in s.log(), 20)
    pods.pod("unwatched")
    until("the unwatched pod has its entry", lambda: is_right(s, pods), 20)


@test("kube-periodic-list")
def periodic_list(w):
    """A change that the watch has missed is repaired by the periodic list."""
    pods = Pods(w)
    front = Front(w, pods.config)
    front.intercept = lambda request: (200, {}, b"") if request.is_watch else None
    pods.node("node-1")
    s = start_registrar(w, pods, ",kube.list_ms=500")
    until("pods are watched", lambda: front.pods(True), 20)
    pods.pod("missed")
    until("the pod has its entry", lambda: is_right(s, pods), 20)


@test("kube-client-real", limit=300, needs="kube")
def real(w):
    """With a real API server: an exec plugin whose token is revoked, impersonation, a large list, and a restart."""
    kube = Kube(w)
    kube.account("spire", "spire-server")
    for name in "attestation", "registrar":
        kube.apply("%s/deploy/kubernetes/%s.yaml" % (ROOT, name))
    kube.pod("agent-1")
    settings = json.loads(read(kube.config("exec", None)))
    settings["users"][0]["user"] = dict(exec_user(w, "revoked"), **{"as": "system:serviceaccount:spire:spire-server"})
    config = w.write("exec.kubeconfig", json.dumps(settings))
    uids = [annotated(kube, "p%d" % i, "/ns/production/sa/web-server", padding="x" * 100000) for i in range(3)]
    s = w.server(plugins=PLUGIN % config, top=registrar(demo=config), server=NO_LIMIT).start()
    s.wait_log("Unauthorized", 30)
    w.write("token", kube.admin)
    same("an attestation", attest(w, s, kube.token("agent-1"))[1:], (OK, ""))
    until("the pods have entries", lambda: len(entries(s)) == len(uids), 30)
    kube.stop()
    kube.start()
    annotated(kube, "later", "/ns/production/sa/web-server")
    until("a pod after the restart has its entry", lambda: len(entries(s)) == len(uids) + 1, 60)
    check(kube.admin not in s.log(), "the log has the token")
