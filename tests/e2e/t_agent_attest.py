# SPDX-License-Identifier: Apache-2.0
"""Our agent's workload attestors beside the stock agent's, and its first bundle by URL. Callers are in real cgroups that the test makes;
kubelet and Docker are mocks, systemd is real."""
import concurrent.futures, contextlib, hashlib, http.server, re, socketserver, ssl, threading, types, urllib.parse, uuid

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
                mock.asked.append((self.path, None))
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


def call(w):
    """A file with the bytes of a FetchX509SVID."""
    fields = h2.Peer.fields(types.SimpleNamespace(secure=False), "/SpiffeWorkloadAPI/FetchX509SVID", **{"workload.spiffe.io": "true"})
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
    same("the selectors of %s" % before[-1:], got, selectors(stock, before))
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


@test("agent-attest-chosen-names")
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
        fails(a, inside("/user.slice/user-1000.slice/user@1000.service" + group(2)), "named by user 1000")

        def v1(*paths):
            """The machine's own hierarchies are not the test's to change: a folder stands for /proc."""
            text = "".join("%d:cpu,name=n:%s\n" % pair for pair in enumerate(paths))
            return ["sh", "-c", 'mkdir -p {0}/$$ && printf %s "$0" > {0}/$$/cgroup && exec "$@"'.format(w.dir + "/proc"), text]
        a = started(w, s, "k8s", data, before=v1("/"), HOST_PROC=w.dir + "/proc")
        same("cgroups v1", selectors(a, v1("/", "/../.." + group(1), group(1), "/docker/%s/containerd.service" % cid(7))), own)
        fails(a, v1(group(1), group(2)), "multiple pod UIDs found")
        fails(a, v1(group(1), group(1, "side")), "multiple container IDs found")


@test("agent-attest-kubelet-tls")
def kubelet_tls(w):
    with groups(w) as inside:
        s, pair, clients, caller = w.server().start(), certificate(w, "localhost"), w.pop_authority(), inside(group(0))
        kubelet = Mock({"/pods": pods(1)}, pair=pair, clients=clients)
        data = 'kubelet_secure_port = %d certificate_path = "%s" private_key_path = "%s" ' % (kubelet.port, *w.pop_certificate("agent"))
        check(selectors(started(w, s, "k8s", data + "skip_kubelet_verification = true"), caller), "a certificate lets it in")
        for more, phrase in (('kubelet_ca_path = "%s"' % clients, "failed to verify certificate"),
                             ('kubelet_ca_path = "%s" node_name = "127.0.0.1"' % pair[0], "not valid for 127.0.0.1"),
                             ("skip_kubelet_verification = true use_anonymous_authentication = true", "unable to list the pods")):
            a = started(w, s, "k8s", data + more)
            fails(a, caller, phrase)
            same("its end", a.stop(), 0)
        same("requests", kubelet.asked, [("/pods", None)])


@test("agent-attest-kubelet-troubles")
def kubelet_troubles(w):
    with groups(w) as inside, concurrent.futures.ThreadPoolExecutor(8) as pool:
        lists = [pods(250), pods(1), {"items": None}, {"items": [1, {"metadata": {"uid": "x", "labels": [1]}, "status": {"containerStatuses": [[]]}}]}]
        s, kubelet, caller = w.server().start(), Mock({"/pods": lists.pop}), inside(group(249))
        a = started(w, s, "k8s", 'kubelet_read_only_port = %d poll_retry_interval = "20ms"' % kubelet.port)
        before = a.rss(peak=True)
        check("k8s:sa:sa-249" in selectors(a, caller), "a pod that is listed late, as the last of 250")
        print("KiB before and after 4 MB of pods:", before, a.rss(peak=True))
        check(SANITIZED or a.rss(peak=True) - before < 3000, "the list is not held as a whole")

        ok = b"HTTP/1.1 200 OK\r\n"
        for raw, phrase in ((b"HTTP/1.1 403 Forbidden\r\n\r\nnot you", "nodes/proxy): unexpected status code 403 not you"), (b"SSH-2.0\n", "malformed HTTP"),
                            (chunked(json.dumps(pods(2)).encode())[:-900], "unexpected EOF"), (ok + b"Content-Length: -1\r\n\r\n", r'response \"-1'),
                            (ok + b"x" * 20000, "longer than 16384"), (ok + b"\r\n<html>", "invalid character '<'")):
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
        has("the log", a.log(), "no answer in time")
        kubelet.answers["/pods"] = pods(1)
        until("it is back", lambda: selectors(a, inside(group(0))), 20)
        hang()
        same("its end in the middle of a request", a.stop(), 0)
