# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Mocks and callers for the agent's workload attestors."""
import contextlib
import hashlib
import http.server
import json
import os
import re
import socketserver
import ssl
import sys
import threading
import types
import uuid

import h2
import machine
from lib import OUR_AGENT, Skip, tool, until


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


def in_cgroup(w, path):
    """A command prefix that gives the command this cgroup in the directory that stands for /proc."""
    script = 'mkdir -p {0}/$$ && echo "0::$0" > {0}/$$/cgroup && : > {0}/$$/mountinfo && exec "$@"'
    return ["sh", "-c", script.format(w.dir + "/proc"), path]
