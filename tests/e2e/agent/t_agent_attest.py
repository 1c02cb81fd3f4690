# SPDX-License-Identifier: Apache-2.0
"""Our agent's workload attestors beside the stock agent's, and its first bundle by URL. Callers are in real cgroups that the test makes;
kubelet and Docker are mocks, systemd is real."""
import concurrent.futures, gzip, re, threading, urllib.parse

import machine
from lib import *
from workload_attestors import (QUICK, Mock, certificate, chunked, cid, configured, group, groups, pods, selectors,
                                started, tls, token, uid)


def fails(a, before, phrase):
    mark = a.mark()
    same("selectors in spite of %r" % phrase, selectors(a, before), [])
    a.wait_log(phrase, 10, mark)


def alike(ours, stock, before, wanted):
    got = selectors(ours, before)
    same("the selectors of %s" % before[-1:], got,  # our log hides the values of the environment
         [re.sub("^(docker:env:[^=]*=).+", r"\1[redacted]", selector) for selector in selectors(stock, before)])
    check(wanted in got if wanted else not got, "%s: %s, want %s" % (before[-1:], got, wanted))


# --- k8s ---------------------------------------------------------------------
def mounting(w, folder, *flags):
    os.makedirs(w.dir + "/mounted", exist_ok=True)
    return ["unshare", "-m", *flags, "sh", "-c", 'mount --bind "$0" %s/mounted && exec "$@"' % w.dir, folder]


@test("agent-attest-k8s", agent=True)
def k8s(w):
    with groups(w) as inside:
        s, pair = w.server().start(), certificate(w, "localhost")
        kubelet = Mock({"/pods": pods(3)}, pair=pair)
        data = QUICK + 'kubelet_secure_port = %d kubelet_ca_path = "%s" token_path = "%s" ' % (kubelet.port, pair[0], w.write("token", "first\n"))
        node = "/docker/" + cid(0, "node")
        both = [started(w, s, "k8s", data + 'reload_interval = "1ms"', b, inside(node + group(0)), MY_NODE_NAME="localhost") for b in (OUR_AGENT, None)]
        sliced = "/kubepods.slice/kubepods-pod%s.slice" % uid(1).replace("-", "_")
        for path in (group(1), group(1, "init"), group(1) + "/init.scope", node + group(1), sliced + "/cri-containerd-%s.scope" % cid(1),
                     sliced + ":cri-containerd:" + cid(1), "/crio-%s.scope" % cid(1), "/pod%s/%s" % (cid(9)[:32], cid(1))):
            alike(*both, inside(path), "k8s:sa:sa-1")
        alike(*both, inside(node + group(0)), "k8s:sa:sa-0")
        alike(*both, mounting(w, inside(group(2))[-1]), "k8s:sa:sa-2")
        for path in ("/plain", group(7), group(1, "debug"), group(1) + "0", "/pod%s/%s" % (uid(1), cid(2))):
            alike(*both, inside(path), None)
        same("tokens", set(kubelet.asked), {("/pods", "Bearer first")})
        w.write("token", "second")
        until("the new token is shown", lambda: selectors(both[0], inside(group(1))) and kubelet.asked[-1][1] == "Bearer second", 10)
        same("its end", both[0].stop(), 0)

        both = [started(w, s, "k8s", data + "disable_container_selectors = true use_new_container_locator = false", b) for b in (OUR_AGENT, None)]
        for path, wanted in ((group(1), "k8s:sa:sa-1"), (group(1, "late"), "k8s:sa:sa-1"), ("/docker/" + cid(1), None)):
            alike(*both, inside(path), wanted)


@test("agent-attest-chosen-names", needs="root")
def chosen_names(w):
    with groups(w) as inside:
        s, data = w.server().start(), QUICK + "kubelet_read_only_port = %d" % Mock({"/pods": pods(3)}).port
        a = started(w, s, "k8s", data, before=inside(group(0)))
        own, other = selectors(a, inside(group(1))), inside(group(2))[-1]
        check("k8s:sa:sa-1" in own, own)
        for below in (group(2), "/" + cid(1, "side"), "/x:y:" + group(2), group(0) + group(2)):
            same("with %s below its own" % below, selectors(a, inside(group(1) + below)), own)
        same("with another's mounted", selectors(a, inside(group(1)) + mounting(w, other)), own)
        same("mounted in a user namespace", selectors(a, inside("/plain") + mounting(w, other, "-r")), [])
        fails(a, inside(group(7) + group(2)), "no selectors found after max poll attempts")
        fails(a, inside("/docker/" + cid(7) + group(2)), "no selectors found after max poll attempts")
        fails(a, inside("/user.slice/user-1000.slice/user@1000.service" + group(2)), "controlled by user 1000")

        def v1(*paths):
            """The machine's own hierarchies are not the test's to change: a folder stands for /proc."""
            text = "".join("%d:cpu,name=n:%s\n" % pair for pair in enumerate(paths))
            return ["sh", "-c", 'mkdir -p {0}/$$ && printf %s "$0" > {0}/$$/cgroup && exec "$@"'.format(w.dir + "/proc"), text]
        a = started(w, s, "k8s", data, before=v1("/"), HOST_PROC=w.dir + "/proc")
        same("cgroups v1", selectors(a, v1("/", "/../.." + group(1), group(1), "/docker/%s/containerd.service" % cid(7))), own)
        fails(a, v1(group(1), group(2)), "multiple pod UIDs found")
        fails(a, v1(group(1), group(1, "side")), "multiple container IDs found")


@test("agent-attest-kubelet-tls", needs="root")
def kubelet_tls(w):
    with groups(w) as inside:
        s, pair, clients, caller = w.server().start(), certificate(w, "localhost"), w.pop_authority(), inside(group(0))
        kubelet = Mock({"/pods": pods(1)}, pair=pair, clients=clients)
        data = 'kubelet_secure_port = %d certificate_path = "%s" private_key_path = "%s" ' % (kubelet.port, *w.pop_certificate("agent"))
        check(selectors(started(w, s, "k8s", data + "skip_kubelet_verification = true"), caller), "a certificate lets it in")
        for more, phrase in (('kubelet_ca_path = "%s"' % clients, "failed to verify certificate"),
                             ('kubelet_ca_path = "%s" node_name = "127.0.0.1"' % pair[0], "not valid for 127.0.0.1"),
                             ("skip_kubelet_verification = true use_anonymous_authentication = true",
                              "unable to list pods")):
            a = started(w, s, "k8s", data + more)
            fails(a, caller, phrase)
            same("its end", a.stop(), 0)
        same("requests", kubelet.asked, [("/pods", None)])
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            data = "kubelet_read_only_port = %d" % closed.getsockname()[1]
            fails(started(w, s, "k8s", data), caller, "put that address into MY_NODE_NAME")


@test("agent-attest-kubelet-troubles", needs="root")
def kubelet_troubles(w):
    with groups(w) as inside, concurrent.futures.ThreadPoolExecutor(8) as pool:
        lists = [pods(250), pods(1), {"items": None}, {"items": [1, {"metadata": {"uid": "x", "labels": [1]}, "status": {"containerStatuses": [[]]}}]}]
        s, kubelet, caller = w.server().start(), Mock({"/pods": lists.pop}), inside(group(249))
        a = started(w, s, "k8s", 'kubelet_read_only_port = %d poll_retry_interval = "20ms"' % kubelet.port)
        before = a.rss(peak=True)
        check("k8s:sa:sa-249" in selectors(a, caller), "a pod that is listed late, as the last of 250")
        print("KiB before and after 4 MB of pods:", before, a.rss(peak=True))
        check(SANITIZED or a.rss(peak=True) - before < 3000, "the list is not held as a whole")

        caller = inside(group(250))  # The last list does not have this pod.
        ok = b"HTTP/1.1 200 OK\r\n"
        for raw, phrase in ((b"HTTP/1.1 403 Forbidden\r\n\r\nnot you",
                             "nodes/pods, or before Kubernetes 1.33 on nodes/proxy): unexpected status code 403 not you"),
                            (b"SSH-2.0\n", "malformed HTTP"),
                            (chunked(json.dumps(pods(2)).encode())[:-900], "unexpected EOF"), (ok + b"Content-Length: -1\r\n\r\n", r'response \"-1'),
                            (ok + b"x" * 20000, "exceeds 16384"), (ok + b"\r\n<html>", "invalid character '<'")):
            kubelet.answers["/pods"] = raw
            until("the log says " + phrase, lambda: not selectors(a, caller) and phrase in a.log(), 20)

        def hang():
            kubelet.answers["/pods"], asked = threading.Event().wait, len(kubelet.asked)
            calls = []
            until("the kubelet is asked", lambda: len(kubelet.asked) > asked or (all(c.done() for c in calls) and calls.append(pool.submit(selectors, a, caller))), 20)
            return calls[-1]
        first, asked = hang(), len(kubelet.asked)
        others = [pool.submit(selectors, a, caller) for _ in range(4)]
        same("who is in no pod", selectors(a, inside("/plain")), [])
        check(not first.done(), "and has not waited for the kubelet")
        same("while it hangs", [c.result() for c in [first] + others], [[]] * 5)
        same("further requests", len(kubelet.asked), asked)
        has("the log", a.log(), "timed out waiting for a response")
        kubelet.answers["/pods"] = pods(1)
        until("it is back", lambda: selectors(a, inside(group(0))) and "current data again" in a.log(), 20)
        hang()
        same("its end in the middle of a request", a.stop(), 0)


# --- docker, systemd ---------------------------------------------------------
def daemon(w, name, *numbers, pid=0):
    answers = {"/containers/%s/json" % cid(n): {"Id": cid(n), "State": {"Pid": pid}, "Config": {
        "Image": "%s:%d" % (name, n), "Labels": {"com.example.app": "a:b", "empty": ""}, "Env": ["A=b c", "ALONE"] if n == 1 else None}} for n in numbers}
    return Mock({"/_ping": b"HTTP/1.0 200 OK\r\nApi-Version: 1.44\r\n\r\n", **answers}, "%s/%s.sock" % (w.dir, name))


@test("agent-attest-docker", agent=True)
def docker(w):
    with groups(w) as inside:
        s, mock, data = w.server().start(), daemon(w, "docker", 1, 2), 'docker_socket_path = "unix://%s/docker.sock" ' % w.dir
        # Only in trefoil-agent, podman_socket_path defaults to docker_socket_path.
        both = [started(w, s, "docker", data, OUR_AGENT),
                started(w, s, "docker", data + data.replace("docker_socket_path", "podman_socket_path"), None)]
        for path in ("/docker/%s", "/system.slice/docker-%s.scope", "/machine.slice/libpod-%s.scope/container"):
            alike(*both, inside(path % cid(1)), "docker:env:A=[redacted]")
        for path, wanted in (("/docker/" + cid(2), "docker:image_id:docker:2"), ("/docker/" + cid(3), None), ("/plain", None)):
            alike(*both, inside(path), wanted)
        same("tries of both for one that is unknown", sum(cid(3) in path for path, _ in mock.asked), 8)
        check("docker:image_id:docker:1" in selectors(both[0], inside("/docker/%s/docker/%s" % (cid(1), cid(2)))), "another's name below its own")

        pattern = re.search(r"0::(.*)", tool(*inside("/own/*/<id>"), "cat", "/proc/self/cgroup"))[1]
        more = 'docker_version = "1.41" use_new_container_locator = false container_id_cgroup_matchers = ["%s"]' % pattern
        both = [started(w, s, "docker", data + more, b) for b in (OUR_AGENT, None)]
        mock.asked.clear()
        for path, wanted in (("/own/x/%s", "docker:env:ALONE"), ("/own/x/%s/below", None), ("/docker/%s", None)):
            alike(*both, inside(path % cid(1)), wanted)
        same("requests", sorted(mock.asked),
             [("/v1.41/containers/%s/json" % cid(1), None)] * 2 + [("/v1.41/images/docker:1/json", None)] * 2)

        of_user = "/user.slice/user@%d.service/%s-" + cid(1) + ".scope"
        first = Process(w, "first", inside(of_user % (1000, "libpod")) + ["sh", "-c", "echo up; exec sleep 600"]).spawn()
        first.wait_log("up", 10)
        for name in ("podman", "podman1000", "podman1001"):
            daemon(w, name, 1, pid=first.pid)
        data += 'podman_socket_path = "unix://{0}/podman.sock" '.format(w.dir)
        data += 'podman_socket_path_template = "unix://{0}/podman%d.sock" '.format(w.dir)
        a = started(w, s, "docker", data + "use_rootless_podman = false")
        same("selectors of a rootless container", selectors(a, inside(of_user % (1000, "libpod"))), [])
        has("the log", a.log(), "use_rootless_podman is off")
        a = started(w, s, "docker", data + "use_rootless_podman = true")
        check("docker:image_id:podman:1" in selectors(a, inside("/libpod-%s.scope" % cid(1))), "root's Podman")
        check("docker:image_id:podman1000:1" in selectors(a, inside(of_user % (1000, "libpod"))), "a user's")
        for runtime in ("libpod", "docker"):
            fails(a, inside(of_user % (1001, runtime)), "controlled by user 1001")
        same("its end", a.stop(), 0)


@test("agent-attest-systemd", agent=True)
def systemd(w):
    machine.needs_machines()
    if not os.path.exists("/lib/systemd/system/dbus.service"):
        raise Skip("needs dbus")
    m = machine.Machine(w, "machine", machine.Network(w))
    try:
        s = w.server()
        s.argv[:0] = m.boot().inside()
        s.spawn()
        until("the server answers", lambda: s.cli("healthcheck", code=None)[0] == 0, 20)
        both = [started(w, s, "systemd", "", b, m.inside()) for b in (OUR_AGENT, STOCK_AGENT)]
        for unit, kind in (("web@a-b.service", "--pipe"), ("job.scope", "--scope")):
            got = []
            for a in both:
                got.append(selectors(a, m.inside("systemd-run", "-q", "-G", kind, "-u", unit)))
                until("the unit is gone", lambda: "not-found" in m.run("systemctl show -p LoadState " + unit), 10)
            same("selectors", got, [["systemd:fragment_path:/run/systemd/transient/" + unit, "systemd:id:" + unit]] * 2)
        m.run("mv /run/dbus /run/away")
        fails(both[0], m.inside(), "failed to open dbus connection")
    finally:
        m.off()


@test("agent-attest-config")
def config(w):
    s = w.server()
    for plugin, data, phrase in (
            ("k8s", "experimental { sigstore {} }", "does not verify image signatures"),
            ("k8s", "sigstore {}", "does not verify image signatures"),
            ("docker", 'experimental = { sigstore = { ignore_sct = true } }', "keep running SPIRE Agent"),
            ("k8s", "kubelet_read_only_port = 1 kubelet_secure_port = 2", "cannot use both"),
            ("k8s", "kubelet_secure_port = 70000", "must not exceed 65535"),
            ("k8s", 'poll_retry_interval = "5"', "poll_retry_interval: time: missing unit"),
            ("k8s", 'certificate_path = "x"', "must be set together"),
            ("docker", 'docker_socket_path = "x.sock"', "must start with unix://"),
            ("docker", 'podman_socket_path_template = "unix://x"', "must contain %d"),
            ("docker", 'container_id_cgroup_matchers = ["/<id>"]', "use_new_container_locator = false"),
            ("docker", 'container_id_cgroup_matchers = ["/*"] use_new_container_locator = false', "exactly once")):
        status, out, err = run([OUR_AGENT, "validate", "-config", configured(w, s, plugin, data).conf])
        check(status == 1 and phrase in out + err, "%s: %d %s%s" % (data, status, out, err))
    a = configured(w, s, "k8s", 'kubelet_secure_port = %d skip_kubelet_verification = true token_path = "none"' % s.port).spawn("-joinToken", "x")
    same("without its token", a.exit_code(), 1)
    has("the log", a.log(), "unable to load token (token_path)")


# --- the first bundle --------------------------------------------------------
@test("agent-bundle-url", agent=True)
def bundle_url(w):
    s, pair, far = w.server().start(), certificate(w, "localhost"), certificate(w, "bundle.test")
    pem, moved = s.cli("bundle", "show").encode(), b"HTTP/1.1 302 Found\r\nLocation: %s\r\n\r\n"
    answers = {"/a/pem": b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n%s" % (len(pem), pem), "/a/old": moved % b"pem", "/loop": moved % b"/loop",
               "/spiffe": json.loads(s.cli("bundle", "show", "-format", "spiffe")), "/long": chunked(bytes(5 << 20)), "/empty": chunked(b""), "bundle.test:443": tls(far)}
    web, plain, local = Mock(answers, pair=pair), Mock(answers), Mock(answers, w.dir + "/bundles.sock")
    base = "https://localhost:%d" % web.port
    answers.update({"/older": moved % (base + "/a/old").encode(), "/plain": moved % (b"http://127.0.0.1:%d/a/pem" % plain.port)})

    def agent(url, more="", binary=OUR_AGENT, roots=pair):
        a = w.agent(s, "agent%d" % len(w.children), binary=binary)
        with open(a.conf) as f:
            w.write(a.name + ".conf", f.read().replace("insecure_bootstrap = true", 'trust_bundle_url = "%s" %s' % (url, more)))
        if binary:
            a.env.update(SSL_CERT_FILE=roots[0], SSL_CERT_DIR=w.dir + "/none", HTTPS_PROXY="127.0.0.1:%d" % plain.port, NO_PROXY="", no_proxy="")
        return a
    for url, form, roots in ((base + "/older", "pem", pair), (base + "/spiffe", "spiffe", pair), ("https://bundle.test/a/pem", "pem", far)):
        same("its end", agent(url, 'trust_bundle_format = "%s"' % form, roots=roots).start(token(s)).stop(), 0)
    for url, roots, phrase in ((base + "/a/pem", far, "failed to verify certificate"), ("https://127.0.0.1:%d/a/pem" % web.port, pair, "not valid for 127.0.0.1"),
                               (base + "/plain", pair, "refusing to follow a redirect from https to http"),
                               (base + "/loop", pair, "after 10 redirects"),
                               (base + "/long", pair, "response exceeds"),
                               (base + "/empty", pair, "could not parse trust bundle from trust_bundle_url")):
        a = agent(url, roots=roots).spawn("-joinToken", "unused")
        a.wait_log(phrase, 20)
        a.stop()
    a = agent(base + "/late").spawn("-joinToken", token(s))
    a.wait_log("unexpected status code 404", 20)
    answers["/late"] = answers["/a/pem"]
    a.wait_log("Node attestation was successful", 40)

    asked = []
    for binary in (OUR_AGENT, None):
        local.asked.clear()
        agent("http://localhost/a/pem?own=a%20b", 'trust_bundle_unix_socket = "%s/bundles.sock"' % w.dir, binary).start(token(s))
        asked.append(urllib.parse.parse_qs(local.asked[0][0].split("?")[1]))
        check(re.match(r"20\d\d-.*T", asked[-1].pop("spire-attest-start-time")[0]), "a time")
    same("what the socket is told", *asked)


@test("agent-bundle-url-gzip", slow=True)
def bundle_url_gzip(w):
    """An object store returns a compressed bundle. Its host name ends with a dot, which no certificate contains."""
    s, pair = w.server().start(), certificate(w, "bundle.test")
    body = gzip.compress(s.cli("bundle", "show").encode())
    response = b"HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body)
    proxy = Mock({"bundle.test.:443": tls(pair), "/pem": response})
    a = w.agent(s, "agent", binary=OUR_AGENT)
    with open(a.conf) as f:
        text = f.read().replace("insecure_bootstrap = true", 'trust_bundle_url = "https://bundle.test./pem"')
    w.write(a.name + ".conf", text)
    a.env.update(SSL_CERT_FILE=pair[0], HTTPS_PROXY="127.0.0.1:%d" % proxy.port, NO_PROXY="", no_proxy="")
    same("the exit code", a.start(token(s)).stop(), 0)
    same("the requests", proxy.asked, [("bundle.test.:443", None), ("/pem", None)])
