# SPDX-License-Identifier: Apache-2.0
"""Our agent's workload attestors beside the stock agent's, and its first bundle by URL. Callers are in real cgroups that the test makes;
kubelet and Docker are mocks, systemd is real."""
import concurrent.futures, contextlib, gzip, hashlib, http.server, re, socketserver, ssl, threading, types, urllib.parse, uuid

import h2, machine
from lib import *


class Mock:
    """An HTTP server, at a UNIX socket or a port. answers: {path: bytes as they are, a document in chunks, or a function that gives either}"""

    def __init__(self, answers, path=None, pair=None, clients=None):
        self.answers, self.asked, mock = answers, [], self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                mock.asked.append((self.path, self.headers["Authorization"]))
                what = answers.get(re.sub(r"^/v1\.\d+|\?.*", "", self.path), b"HTTP/1.0 404 Not Found\r\n\r\nno such thing")
                what = what() if callable(what) else what
                self.wfile.write(what if isinstance(what, bytes) else chunked(json.dumps(what).encode()))

            do_HEAD = do_GET

            def do_CONNECT(self):
                """A proxy, and the server behind it."""
                mock.asked.append((self.path, self.headers["Proxy-Authorization"]))
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
                Handler(answers[self.path].wrap_socket(self.request, server_side=True), None, self.server)

        server = socketserver.ThreadingUnixStreamServer(path, Handler) if path else socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler)
        server.daemon_threads, server.handle_error = True, lambda *_: None
        if pair:
            server.socket = tls(pair, clients).wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        self.port = None if path else server.server_address[1]
        threading.Thread(target=server.serve_forever, daemon=True).start()


def tls(pair, clients=None):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*pair)
    if clients:
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(clients)
    return context


def chunked(body):
    parts = [body[at:at + 4001] for at in range(0, len(body), 4001)] + [b""]
    return b"HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n" + b"".join(b"%x\r\n%s\r\n" % (len(p), p) for p in parts)


def certificate(w, name):
    pair = "%s/%s.pem" % (w.dir, name), "%s/%s.key" % (w.dir, name)
    tool("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=" + name, "-addext", "subjectAltName=DNS:" + name, "-out", pair[0], "-keyout", pair[1])
    return pair


@contextlib.contextmanager
def groups(w):
    """-> inside(path): what goes before a command to run it in that cgroup, below one of the test's own."""
    if os.getuid() != 0 or not machine.cgroups():
        raise Skip("needs root and cgroup v2")
    top = "%s/e2e-%d-attest" % (machine.cgroups(), os.getpid())

    def inside(path):
        os.makedirs(top + path, exist_ok=True)
        return ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', top + path]
    try:
        yield inside
    finally:
        for child in w.children:
            child.kill()
            child.wait()
        for folder, _, _ in os.walk(top, topdown=False):
            until("the processes are gone", lambda: machine.remove(folder), 10)


def configured(w, s, plugin, data, binary=OUR_AGENT):
    return w.agent(s, "agent%d" % len(w.children), binary=binary, plugins='WorkloadAttestor "%s" { plugin_data { %s } }' % (plugin, data))


def started(w, s, plugin, data, binary=OUR_AGENT, before=(), **env):
    a = configured(w, s, plugin, data, binary)
    a.argv[:0] = before
    a.env.update({"MY_NODE_NAME": "", **env})
    return a.start(token(s))


def token(s):
    return s.cli("token", "generate").split()[1]


def call(w, method="/SpiffeWorkloadAPI/FetchX509SVID"):
    """A file with the bytes of a call whose request is empty."""
    fields = h2.Peer.fields(types.SimpleNamespace(secure=False), method, **{"workload.spiffe.io": "true"})
    return w.write("call-%d" % threading.get_ident(), h2.PREFACE + h2.settings() + h2.frame(h2.HEADERS, h2.END_HEADERS, 1, fields) +
                   h2.frame(h2.DATA, h2.END_STREAM, 1, h2.message(b"")), "wb")


# It ends at the first HEADERS frame, and costs a tenth of the stock CLI.
CALLER = """import _socket, os, sys
print(os.getpid())
s = _socket.socket(_socket.AF_UNIX)
s.connect(sys.argv[1])
s.sendall(open(sys.argv[2], "rb").read())
f = open(s.fileno(), "rb")
while (head := f.read(9))[3] != 1:
    f.read(int.from_bytes(head[:3], "big"))
"""


def selectors(a, before=()):
    """Those of a caller, as the log has them, but for unix's."""
    pid = int(tool(*before, sys.executable, "-Sc", CALLER, a.sock, call(a.world)))

    def lines():
        return re.findall(r"PID attested to have selectors.* pid=%d .*\n" % pid, a.log())
    until("the caller is attested", lines, 10)
    return sorted("%s:%s" % pair for pair in re.findall(r'type:\\"(\w+)\\"\s+value:\\"(.*?)\\"', lines()[-1]) if pair[0] != "unix")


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
def cid(n, name="app"):
    return hashlib.sha256(("%s%d" % (name, n)).encode()).hexdigest()


def uid(n):
    return str(uuid.UUID(cid(n, "pod")[:32]))


def group(n, name="app"):
    return "/kubepods/burstable/pod%s/%s" % (uid(n), cid(n, name))


def pods(count):
    def status(n, name, image):
        return {"name": name, "containerID": "containerd://" + cid(n, name), "image": image + ":1", "imageID": "%s@sha256:%s" % (image, cid(0, image))}
    return {"kind": "PodList", "items": [{
        "metadata": {"name": "web-%d" % n, "namespace": "shop", "uid": uid(n), "labels": {"app.test/name": "web", "empty": ""},
                     "annotations": {"note-%d" % i: "x" * 60 for i in range(200)}, "ownerReferences": [{"kind": "ReplicaSet", "name": "web", "uid": uid(-1)}]},
        "spec": {"serviceAccountName": "sa-%d" % n, "nodeName": "node-1"},
        "status": {"containerStatuses": [status(n, "app", "web"), status(n, "side", "web"), {"name": "late", "image": "late:1", "imageID": ""}],
                   "initContainerStatuses": [status(n, "init", "setup")], "ephemeralContainerStatuses": [status(n, "debug", "shell")]}} for n in range(count)]}


QUICK = ' poll_retry_interval = "10ms" max_poll_attempts = 2 '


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
        both = [started(w, s, "docker", data, b) for b in (OUR_AGENT, None)]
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
             [("/v1.41/containers/%s/json" % cid(1), None)] * 2 + [("/v1.41/images/docker:1/json", None)])

        of_user = "/user.slice/user@%d.service/%s-" + cid(1) + ".scope"
        first = Process(w, "first", inside(of_user % (1000, "libpod")) + ["sh", "-c", "echo up; exec sleep 600"]).spawn()
        first.wait_log("up", 10)
        for name in ("podman", "podman1000", "podman1001"):
            daemon(w, name, 1, pid=first.pid)
        a = started(w, s, "docker", data + 'podman_socket_path = "unix://{0}/podman.sock" podman_socket_path_template = "unix://{0}/podman%d.sock"'.format(w.dir))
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
