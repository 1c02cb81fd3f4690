# SPDX-License-Identifier: Apache-2.0
"""The agent's keys and selectors of SPIRE 1.14 and 1.15."""
import os
import re
import shutil
import threading
import time

from lib import OUR_AGENT, OWN_UID, TD, Skip, check, create_entry, has, run, same, test, tool, until
from service_user import SERVICE
from workload_attestors import (QUICK, Mock, certificate, cid, configured, group, in_cgroup, pods, selectors, started,
                                token)
from workloads import API, SDS, X509, Caller, ask, create, entry, field, joined, served

UNIMPLEMENTED, UNAVAILABLE = 12, 14
SECRETS = SDS + "FetchSecrets", field(3, "default")
JWT = API + "FetchJWTSVID", field(1, "audience")


def status_of(response):
    return 0 if isinstance(response, bytes) else int(response[0])


@test("agent-disabled-apis")
def disabled_apis(w):
    s = w.server().start()
    create(s, entry("web"))
    for name, keys, flags, want in (("no-sds", "disable_sds_api = true", [], (0, UNIMPLEMENTED)),
                                    ("no-workload", "", ["-disableWorkloadAPI"], (UNIMPLEMENTED, 0))):
        a = w.agent(s, name, binary=OUR_AGENT, agent=keys)
        a.argv += flags
        a.start(s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1])
        until(name, lambda: (status_of(ask(a)), status_of(ask(a, *SECRETS))) == want, 20)
        has("the health check", tool(OUR_AGENT, "healthcheck", "-socketPath", a.sock), "Agent is healthy")

    # Without a public socket, the admin socket may be in any directory.
    admin = w.dir + "/admin.sock"
    a = w.agent(s, "neither", binary=OUR_AGENT,
                agent='disable_sds_api = true disable_workload_api = true admin_socket_path = "%s"' % admin)
    a.spawn("-joinToken", s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1])
    until("the Debug API responds",
          lambda: status_of(ask(a, "/spire.agent.debug.v1.Debug/GetInfo", path=admin)) == 0, 20)
    check(not os.path.exists(a.sock), "there is no public socket")
    same("exit status", a.stop(), 0)


@test("agent-rate-limits")
def rate_limits(w):
    s = w.server().start()
    create(s, entry("web"))
    calls = {"fetch_x509_svid": (X509,), "fetch_jwt_svid": JWT, "fetch_x509_bundles": (API + "FetchX509Bundles",),
             "fetch_jwt_bundles": (API + "FetchJWTBundles",), "fetch_secrets": SECRETS,
             "stream_secrets": (SDS + "StreamSecrets", field(3, "default"))}
    a = joined(w, s, agent="experimental { ratelimit { %s } }" % " ".join(key + " = 2" for key in calls))
    until("a limit applies", lambda: status_of(ask(a)) == 0, 20)
    for key, call in list(calls.items())[::-1]:
        began, responses = time.monotonic(), []
        until(key + " is limited", lambda: responses.append(ask(a, *call)) or status_of(responses[-1]) != 0, 20)
        same("the error", responses[-1], (UNAVAILABLE, "rate limit exceeded for " + call[0]))
        passed, earned = len(responses) - 1, 2 * (time.monotonic() - began)
        check((key == "fetch_x509_svid" or passed >= 2) and passed <= 2 + earned, "%s: %d calls" % (key, passed))
    if os.getuid() == 0:
        with Caller(a, uid=4242) as other:
            same("a caller with other selectors", other.begin().next(), (7, "no identity issued"))
    until("the bucket is refilled", lambda: status_of(ask(a)) == 0, 20)


@test("agent-log-selectors-key")
def log_selectors(w):
    a = joined(w, w.server().start(), agent='log_selectors = ["unix:gid", "unix:u"]')
    until("the caller is rejected", lambda: status_of(ask(a)) == 7, 20)
    a.wait_log("No identity issued", 10)
    line = re.search(r".*No identity issued.*", a.log())[0]
    same("the selectors in the line", re.findall(r"\b(\w*(?:[ug]id|user|group)):", line), ["gid"])


@test("agent-below-another-agent")
def below_another_agent(w):
    """The lower agent gets its bootstrap bundle and its x509pop credential from the upper agent, which starts last."""
    s = w.server(plugins='NodeAttestor "x509pop" { plugin_data { mode = "spiffe" } }').start()
    upper = w.agent(s, "upper", binary=OUR_AGENT)
    lower = w.agent(s, "lower", binary=OUR_AGENT, pop=("CERT", "KEY"))
    with open(lower.conf) as f:
        text = f.read().replace("insecure_bootstrap = true",
                                'trust_bundle_spiffe_workload_api = "unix:%s"' % upper.sock)
    w.write("lower.conf", text.replace('certificate_path = "CERT" private_key_path = "KEY"',
                                       'spiffe_endpoint_socket = "unix://%s"' % upper.sock))
    lower.spawn().wait_log("unable to fetch trust bundle from SPIFFE Workload API", 20)
    upper.start(s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1])
    lower.wait_log("no identity issued", 20)
    create_entry(s, "web", "spiffe://%s/spire/agent/x509pop/node-1" % TD, OWN_UID)
    create_entry(s, "spire-exchange/node-1", "spiffe://%s/host" % TD, OWN_UID)
    served(lower, "web")
    same("exit status", lower.stop(), 0)


@test("agent-below-unprivileged-agent", needs="root")
def below_unprivileged_agent(w):
    """An upper agent that is not root can read the path of the lower agent's executable."""
    if os.getuid() != 0:
        raise Skip("needs root")
    os.chmod(w.dir, 0o777)
    s = w.server(plugins='NodeAttestor "x509pop" { plugin_data { mode = "spiffe" } }').start()
    program = shutil.copy(OUR_AGENT, w.dir + "/program")
    create_entry(s, "spire-exchange/node-1", "spiffe://%s/host" % TD, "unix:path:" + program)

    def unprivileged(name, old, new, **more):
        a = w.agent(s, name, binary=program, **more)
        with open(a.conf) as f:
            w.write(name + ".conf", f.read().replace(old, new))
        os.chmod(a.conf, 0o644)
        os.chown("%s/%s" % (w.dir, name), SERVICE, SERVICE)
        a.argv[:0] = ["setpriv", "--reuid", str(SERVICE), "--regid", str(SERVICE), "--clear-groups", "--"]
        return a
    upper = unprivileged("upper", "plugin_data {}",
                         "plugin_data { discover_workload_path = true workload_size_limit = -1 }")
    upper.start(s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1])
    unprivileged("by-svid", 'certificate_path = "CERT" private_key_path = "KEY"',
                 'spiffe_endpoint_socket = "unix://%s"' % upper.sock, pop=("CERT", "KEY")).start()
    unprivileged("by-bundle", "insecure_bootstrap = true",
                 'trust_bundle_spiffe_workload_api = "unix://%s"' % upper.sock).start(token(s))


@test("agent-docker-image-digest")
def image_digest(w):
    running, retagged = "sha256:" + cid(1, "image"), "sha256:" + cid(2, "image")
    cases = [(running, "r.test:5000/a/web:1", running),  # the tag has moved since the container started
             ("r.test:5000/a/web:1", "r.test:5000/a/web:1", retagged),  # old Podman
             ("", "deleted", None)]
    answers = {"/containers/%s/json" % cid(n): {"Image": image, "Config": {"Image": name}}
               for n, (image, name, _) in enumerate(cases)}
    Mock({"/images/r.test:5000/a/web:1/json": {"Id": retagged}, **answers}, w.dir + "/docker.sock")
    a = started(w, w.server().start(), "docker", 'docker_socket_path = "unix://%s/docker.sock"' % w.dir,
                before=in_cgroup(w, "/"), HOST_PROC=w.dir + "/proc")
    for n, (_, name, digest) in enumerate(cases):
        same("selectors", selectors(a, in_cgroup(w, "/docker/" + cid(n))),
             (["docker:image_config_digest:" + digest] if digest else []) + ["docker:image_id:" + name])


@test("agent-without-kubelet")
def without_kubelet(w):
    a = started(w, w.server().start(), "k8s", "disable_kubelet_client = true", before=in_cgroup(w, "/"),
                HOST_PROC=w.dir + "/proc")
    same("selectors", selectors(a, in_cgroup(w, group(0))), [])
    has("the log", a.log(), "Workloads get no k8s selectors")
    same("exit status", a.stop(), 0)


@test("agent-namespace-labels", needs="root")
def namespace_labels(w):
    if os.getuid() != 0:
        raise Skip("needs root")
    s, pair, listed = w.server().start(), certificate(w, "localhost"), pods(3)
    listed["items"][1]["metadata"]["namespace"] = "slow"
    listed["items"][2]["metadata"]["namespace"] = "new"
    labels, release = {"team": "pay", "example.test/tier": ""}, threading.Event()
    api = Mock({"/api/v1/namespaces/shop": lambda: {"metadata": {"labels": labels}},
                "/api/v1/namespaces/default": {"metadata": {}},
                "/api/v1/namespaces/slow": lambda: release.wait() and {"metadata": {}}}, pair=pair)
    os.mkdir(w.dir + "/account")
    os.link(pair[0], w.dir + "/account/ca.crt")
    w.write("account/token", "first\n")
    in_pod = ["unshare", "-m", "sh", "-c", 'mount -t tmpfs none /var/run && mkdir -p /var/run/secrets/kubernetes.io && '
              'ln -s "$0" /var/run/secrets/kubernetes.io/serviceaccount && exec "$@"', w.dir + "/account"]
    a = configured(w, s, "k8s", QUICK + "enable_namespace_labels = true kubelet_read_only_port = %d"
                   % Mock({"/pods": listed}).port)
    a.argv[:0] = in_pod + in_cgroup(w, "/")
    a.env.update(HOST_PROC=w.dir + "/proc", KUBERNETES_SERVICE_HOST="localhost", KUBERNETES_SERVICE_PORT=str(api.port))
    a.env["TREFOIL_SET"] = "attestor.probe_ms=3600000"
    a.start(token(s))
    until("the agent checks its permission", lambda: api.asked, 20)
    api.asked.clear()

    def of_namespace(n):
        return [x for x in selectors(a, in_cgroup(w, group(n))) if x.startswith("k8s:ns")]
    # A slow namespace does not delay another one, and its callers share one request.
    slow = [threading.Thread(target=of_namespace, args=(1,)) for _ in range(3)]
    for caller in slow:
        caller.start()
    until("the slow namespace is requested", lambda: api.asked, 20)
    same("selectors", of_namespace(0), ["k8s:ns-label:example.test/tier:", "k8s:ns-label:team:pay", "k8s:ns:shop"])
    same("requests", api.asked, [("/api/v1/namespaces/" + name, "Bearer first") for name in ("slow", "shop")])
    release.set()
    for caller in slow:
        caller.join()

    w.write("account/token", "second")
    del labels["example.test/tier"]
    remaining = ["k8s:ns-label:team:pay", "k8s:ns:shop"]
    until("the removed label is gone", lambda: of_namespace(0) == remaining, 20)
    same("the token", api.asked[-1][1], "Bearer second")
    api.answers["/api/v1/namespaces/shop"] = b"HTTP/1.0 403 Forbidden\r\n\r\n"
    until("the denial is reported",
          lambda: run(in_cgroup(w, group(0)) + [OUR_AGENT, "api", "fetch", "x509", "-socketPath", a.sock]) and
          "permission on namespaces" in a.log(), 20)
    same("selectors without the permission", of_namespace(0), remaining)

    # While requests are failing, a caller does not wait for the timeout of the next request.
    release.clear()
    for name in "shop", "new":
        api.answers["/api/v1/namespaces/" + name] = api.answers["/api/v1/namespaces/slow"]
    until("a caller gives up", lambda: of_namespace(2) and "gave up waiting for the labels" in a.log(), 20)
    same("selectors while the API server hangs", [of_namespace(0), of_namespace(2)], [remaining, ["k8s:ns:new"]])
    release.set()
    api.answers["/api/v1/namespaces/shop"] = {"metadata": {"labels": {"a": "b"}}}
    until("the labels are back", lambda: of_namespace(0) == ["k8s:ns-label:a:b", "k8s:ns:shop"], 20)
    del api.answers["/api/v1/namespaces/shop"]
    until("a deleted namespace has no labels", lambda: of_namespace(0) == ["k8s:ns:shop"], 20)
    same("exit status", a.stop(), 0)


@test("explain-selectors")
def explain_selectors(w):
    notes = {"k8s:image-signature:verified": "does not verify image signatures",
             "docker:image-signature-subject:a": "does not verify image signatures",
             "k8s:ns-label:a:b": "enable_namespace_labels", "unix:sha256:00": "discover_workload_path",
             "k8s:kind:Deployment": "Broker API", "k8s:annotation:a:b": "check the spelling",
             "slurm:job:1": "external plugin", "windows:user_sid:S-1": "only on Linux",
             "docker:image_config_digest:sha256:00": None, "k8s:pod-init-image-count:0": None, "own:x": None,
             "systemd:id:a.service": None, "unix:supplementary_gid:1": None}
    s = w.server().start()
    create_entry(s, "web", "spiffe://%s/host" % TD, *notes)
    out = s.cli("explain", "-spiffeID", "spiffe://%s/web" % TD, code=None)[1]
    for selector, phrase in notes.items():
        found = re.search(r"note +the entry needs the selector %s; (.*)" % re.escape(selector), out)
        check(phrase in found[1] if phrase and found else not phrase and not found, "%s:\n%s" % (selector, out))
