# SPDX-License-Identifier: Apache-2.0
"""NodeAttestor "k8s_psat" with stock agents and a real API server of Kubernetes. Each code and text that no API server gives on demand: unit test_attest_k8s_psat.c."""
import json, threading, time

from kube import Crowded, Kube
from lib import *
from greedy_clients import Client
from psat import ALLOWED, attest, attest_request, plugin, reach
from sites import authority


@test("psat", agent=True, limit=240, needs="kube")
def psat(w):
    """The account that deploy/kubernetes/attestation.yaml gives its role to, an agent, its selectors; again with a new pod; the log has no token."""
    kube = Kube(w)
    kube.account("spire", "spire-server")
    kube.apply(ROOT + "/deploy/kubernetes/attestation.yaml")
    conf = kube.config("server", kube.token(account="spire-server", audience=None))
    pod = kube.pod("agent-1", labels={"app": "spire-agent", "other": "x"})
    node = kube.uid("nodes/node-1")
    token = w.write("token", kube.token("agent-1"))
    s = w.server(plugins=plugin(demo=ALLOWED + reach(conf) + ' allowed_node_label_keys = ["zone"] allowed_pod_label_keys = ["app"]'),
                 server='ratelimit { attestation = false }').start()
    a = w.agent(s, psat=("demo", token)).start()
    want = "spiffe://%s/spire/agent/k8s_psat/demo/%s" % (TD, node)
    same("its id", a.id(s), want)
    shown = json.loads(s.cli("agent", "show", "-spiffeID", want, "-output", "json"))
    same("selectors", sorted(x["type"] + ":" + x["value"] for x in shown["selectors"]), sorted("k8s_psat:" + x for x in (
        "cluster:demo", "agent_ns:spire", "agent_sa:spire-agent", "agent_pod_name:agent-1", "agent_pod_uid:" + pod, "agent_node_ip:10.0.0.7",
        "agent_node_name:node-1", "agent_node_uid:" + node, "agent_node_label:zone:a", "agent_pod_label:app:spire-agent")))
    s.cli("entry", "create", "-parentID", want, "-spiffeID", "spiffe://%s/w" % TD, "-selector", "unix:uid:%d" % os.getuid())
    a.wait_x509("w")
    a.stop()
    kube.delete_pod("agent-1")
    kube.pod("agent-2")
    w.write("token", kube.token("agent-2"))
    b = w.agent(s, name="agent-2", psat=("demo", token)).start()
    same("the new pod's agent", b.id(s), want)
    b.wait_x509("w")
    for part in open(token).read().split("."):
        check(part not in s.log(), "no token is in the log")


@test("psat-refused", agent=True, limit=240, needs="kube")
def psat_refused(w):
    """What an API server says of bad tokens; what it costs the agent; and that it goes on as soon as the fault is mended."""
    kube = Kube(w)
    kube.account("spire", "spire-server")
    ours = kube.config("server", kube.token(account="spire-server", audience=None))
    admin = kube.config("admin", kube.admin)
    for pod, more in (("agent-1", {}), ("other", {"account": "other"}), ("nowhere", {"node": None}), ("gone", {}), ("gone-too", {}), ("anew", {}), ("own", {})):
        kube.pod(pod, **more)
    good = kube.token("agent-1")
    tokens = {name: kube.token(name) for name in ("gone", "gone-too", "anew")}
    s = w.server(plugins=plugin(demo=ALLOWED + reach(admin), norole=ALLOWED + reach(ours), own=ALLOWED + reach(admin) + " audience = []",
                                strict=ALLOWED + reach(kube.config("strict", kube.admin)) + ' max_staleness = "0"',
                                pod=ALLOWED), server="ratelimit { attestation = false }").start()
    ids = lambda name: attest(w, s, tokens[name])[0]
    same("before they go", (ids("gone") is None, ids("anew") is None), (False, False))
    for name in ("gone", "gone-too", "anew"):
        kube.delete_pod(name)
    kube.pod("anew", node="node-2")
    internal, review = 13, "unable to validate token with TokenReview API: "
    says = review + "token review API response contains an error: [invalid bearer token, "
    for what, token, cluster, code, text in (
            ("audience", kube.token("agent-1", audience="other"), "demo", internal,
             says + 'token audiences ["other"] is invalid for the target audiences ["spire-server"]]'),
            ("expired", kube.signed(good, exp=int(time.time()) - 60), "demo", internal, says + "service account token has expired]"),
            ("no token", "x", "demo", internal, review + "token review API response contains an error: invalid bearer token"),
            ("account", kube.token("other", account="other"), "demo", 7, '"spire:other" is not an allowed service account'),
            ("no pod", kube.token(), "demo", internal, "fail to get pod name from token review status: missing pod name"),
            ("no node", kube.token("nowhere"), "demo", internal, "fail to get node from k8s API server: empty node name"),
            ("deleted, not reviewed before", tokens["gone-too"], "demo", internal, says + "service account token has been invalidated]"),
            ("cluster", good, "elsewhere", 3, 'not configured for cluster "elsewhere"'),
            ("no role", good, "norole", internal, review + "unable to query token review API: tokenreviews.authentication.k8s.io is forbidden: User "
             '"system:serviceaccount:spire:spire-server" cannot create resource "tokenreviews" in API group "authentication.k8s.io" at the cluster scope'),
            ("no pod of ours", good, "pod", internal, review + "unable to get clientset: unable to create client config: unable to load in-cluster "
             "configuration, KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT must be defined")):
        same(what, attest(w, s, token, cluster), (None, code, "nodeattestor(k8s_psat): " + text))
    # The API server may remember what it said of these two: then the pod is found to be gone, or another one.
    for name in ("gone", "anew"):
        _, code, text = attest(w, s, tokens[name])
        same(name, code, internal)
        check(any(t in text
                  for t in ('pods "gone" not found', 'the token belongs to an earlier pod named "anew"', says)), text)
    check(attest(w, s, kube.token("own", audience=None), "own")[0], "a token for the API server itself")
    # A connection that is open is none to whom is not believed any more.
    same("while its certificate is believed", {attest(w, s, good, "strict")[1] for _ in range(6)}, {0})
    authority(w, "other-ca")
    kube.config("strict", kube.admin, ca=w.dir + "/other-ca.pem")
    for _ in range(6):
        _, code, text = attest(w, s, good, "strict")
        same("another authority", (code, "failed to verify certificate" in text), (internal, True))
    kube.apply(ROOT + "/deploy/kubernetes/attestation.yaml")
    until("with its role it works", lambda: attest(w, s, good, "norole")[0], 20)
    # A stock agent ends if its account is refused, and goes on trying for all else.
    a = w.agent(s, name="refused", psat=("demo", w.write("other-token", kube.token("other", account="other")))).spawn()
    same("exit code of an agent that may not attest", a.exit_code(40), 1)
    kube.stop()
    mark, b = s.mark(), w.agent(s, name="waits", psat=("demo", w.write("token", good))).spawn()
    s.wait_log('Post \\"%s/apis/authentication.k8s.io/v1/tokenreviews\\": dial tcp 127.0.0.1:%d: connect: connection refused' % (kube.url, kube.port), 20, mark)
    kube.start()
    until("the agent attests by itself", lambda: os.path.exists(b.sock), 40, (lambda: not b.alive(), b.log))


@test("psat-away", agent=True, limit=240, soak=True, needs="kube")
def psat_away(w):
    """The API server is away for twice as long as an agent's SVID lasts: the agent goes on, and nobody whom the server does not know comes in."""
    kube = Kube(w)
    kube.account("spire", "spire-server")
    kube.apply(ROOT + "/deploy/kubernetes/attestation.yaml")
    kube.pod("agent-1")
    kube.pod("agent-2", node="node-2")
    conf = kube.config("server", kube.token(account="spire-server", audience=None))
    s = w.server(plugins=plugin(demo=ALLOWED + reach(conf)), server='agent_ttl = "20s" ratelimit { attestation = false }').start()
    a, stranger = w.agent(s, psat=("demo", w.write("token", kube.token("agent-1")))).start(), kube.token("agent-2")
    s.cli("entry", "create", "-parentID", a.id(s), "-spiffeID", "spiffe://%s/w" % TD, "-selector", "unix:uid:%d" % os.getuid())
    a.wait_x509("w")
    s.stop()  # what it needs to know it knows from its start on
    mark = s.mark()
    s.start()
    s.wait_log("Loaded the token signing keys of a Kubernetes cluster", 20, mark)
    kube.stop()
    began = time.monotonic()
    warning = "Kubernetes API server is unavailable; attested a known agent by its token's signature"
    until("it attests again and again", lambda: s.log().count(warning) >= 3 and time.monotonic() > began + 45, 90, (lambda: not a.alive(), a.log))
    id, code, text = attest(w, s, stranger)
    same("a node that never attested", (id, code), (None, 13))
    has("why", text, "connect: connection refused")
    s.cli("entry", "create", "-parentID", a.id(s), "-spiffeID", "spiffe://%s/later" % TD, "-selector", "unix:uid:%d" % os.getuid())
    a.wait_x509("w", "later")
    kube.start()
    check(attest(w, s, stranger)[0], "it attests now")
    mark = s.mark()
    s.wait_log("Agent attestation request completed", 30, mark)
    check(warning not in s.log(mark), "the API server is asked again")


@test("psat-crowd", slow=True)
def psat_crowd(w):
    """A hundred agents at once cost an API server 32 requests at a time, on connections that stay open; while one hangs, agents of another cluster attest."""
    slow, quick = Crowded(w, "slow"), Crowded(w, "quick")
    quick.open.set()
    s = w.server(plugins=plugin(slow=ALLOWED + reach(slow.config), quick=ALLOWED + reach(quick.config)),
                 server="ratelimit { attestation = false }",
                 env={"TREFOIL_SET": "kube.ask_ms=600000"}).start()  # on a busy machine, the crowd gathers slowly
    csr, done = w.csr("crowd")[0], []
    crowd = [threading.Thread(target=lambda: done.append(attest(w, s, "t", "slow", csr)[1]), daemon=True) for _ in range(100)]
    for thread in crowd:
        thread.start()
    until("one address has its share", lambda: slow.under_way == 24, 14)
    other = Client(s, source="127.0.0.2")
    other.burst("Agent.AttestAgent", attest_request("t", "slow", csr), 12)
    until("another address gets the rest", lambda: slow.under_way == 32, 14)
    for _ in range(5):
        same("the other cluster's agent", attest(w, s, "t", "quick")[0], "spiffe://%s/spire/agent/k8s_psat/quick/u" % TD)
    same("nobody is through yet", (done, slow.under_way), ([], 32))
    slow.open.set()
    until("all have attested", lambda: len(done) == 100, 30)
    same("codes", set(done), {0})
    same("at a time", slow.most, 32)
    # Each of the server's loops has its own. Three probes and the key fetch add four, because the mock closes those.
    check(slow.connections <= 4 + 32 * os.cpu_count() and quick.connections <= 4 + os.cpu_count(),
          "%d and %d connections" % (slow.connections, quick.connections))
    until("the other address is through", lambda: slow.under_way == 0, 30)
    slow.open.clear()

    def left_alone():
        try:
            attest(w, s, "t", "slow", csr)
        except (OSError, Fail):
            pass

    for _ in range(40):
        threading.Thread(target=left_alone, daemon=True).start()
    until("some ask, and others wait", lambda: slow.under_way == 24, 14)
    same("the server stops all the same", s.stop(), 0)


@test("psat-chart", agent=True, limit=240, soak=True, needs="kube")
def psat_chart(w):
    """The server's file in the form of SPIRE's Helm chart (JSON, clusters in a list), in a pod with its own account."""
    kube = Kube(w)
    kube.account("spire", "spire-server")
    kube.apply(ROOT + "/deploy/kubernetes/attestation.yaml")
    kube.pod("agent-1")
    folder = "run/secrets/kubernetes.io/serviceaccount"
    os.makedirs(os.path.join(w.dir, folder))
    w.write(folder + "/token", kube.token(account="spire-server", audience=None))
    with open(kube.ca) as f:
        w.write(folder + "/ca.crt", f.read())
    port, data = free_port(), w.dir + "/data"
    config = {
        "health_checks": {"bind_address": "127.0.0.1", "bind_port": str(free_port()), "listener_enabled": True, "live_path": "/live", "ready_path": "/ready"},
        "plugins": {
            "DataStore": [{"sql": {"plugin_data": {"connection_string": data + "/datastore.sqlite3", "database_type": "sqlite3"}}}],
            "KeyManager": [{"disk": {"plugin_data": {"keys_path": data + "/keys.json"}}}],
            "NodeAttestor": [{"k8s_psat": {"plugin_data": {"clusters": [{"example-cluster": {
                "allowed_node_label_keys": [], "allowed_pod_label_keys": [], "audience": ["spire-server"],
                "service_account_allow_list": ["spire:spire-agent"]}}]}}}]},
        "server": {"bind_address": "127.0.0.1", "bind_port": str(port), "data_dir": data, "log_level": "info", "socket_path": w.dir + "/api.sock",
                   "ca_key_type": "rsa-2048", "ca_ttl": "24h", "default_x509_svid_ttl": "4h", "trust_domain": TD}}
    s = w.server(config=json.dumps(config), port=port, env={"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(kube.port)})
    s.argv = ["unshare", "-m", "--", "sh", "-c", 'mount --bind "$0" /run && exec "$@"', w.dir + "/run"] + s.argv
    s.start()
    a = w.agent(s, psat=("example-cluster", w.write("token", kube.token("agent-1")))).start()
    same("its id", a.id(s), "spiffe://%s/spire/agent/k8s_psat/example-cluster/%s" % (TD, kube.uid("nodes/node-1")))
