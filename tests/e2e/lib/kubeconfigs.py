# SPDX-License-Identifier: Apache-2.0
"""A mock Kubernetes API server and a proxy, for clients that use a kubeconfig."""
import base64
import json
import select
import socket
import socketserver
import threading

from mock_api import MockApi, tls_context
from sites import authority

GROUP = "client.authentication.k8s.io"


def serve(server):
    server.daemon_threads, server.handle_error = True, lambda *_: None
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_address[1]


class Proxy(socketserver.StreamRequestHandler):
    """HTTP CONNECT and SOCKS 5. It always connects to the mock, and records its own port there."""
    rbufsize = 0

    def handle(self):
        if self.rfile.read(1) == b"\x05":
            self.rfile.read(self.rfile.read(1)[0])
            self.wfile.write(b"\x05\x00")
            self.request.recv(512)
            kind, reply = "socks5", b"\x05\x00\x00\x01" + bytes(6)
        else:
            head = list(iter(self.rfile.readline, b"\r\n"))
            login = [line.split()[-1] for line in head if line.lower().startswith(b"proxy-authorization")]
            kind, reply = "http " + base64.b64decode(b"".join(login)).decode(), b"HTTP/1.1 200 OK\r\n\r\n"
        with socket.create_connection(("127.0.0.1", self.server.api.port)) as link:
            self.server.api.proxied[link.getsockname()[1]] = kind
            self.wfile.write(reply)
            while True:
                source = select.select([link, self.request], [], [])[0][0]
                data = source.recv(65536)
                if not data:
                    return
                (self.request if source is link else link).sendall(data)


class ApiServer:
    """seen: the last element of a path -> what the request carried."""

    def __init__(self, w):
        self.seen, self.proxied = {}, {}
        authority(w, "ca")
        context = tls_context(w, "ca")
        server = MockApi(self.respond, tls=context, keep_alive=False)
        plain, secure = (socketserver.ThreadingTCPServer(("127.0.0.1", 0), Proxy) for _ in range(2))
        secure.socket = context.wrap_socket(secure.socket, server_side=True, do_handshake_on_connect=False)
        plain.api = secure.api = self
        self.port, self.proxy_port, self.tls_proxy_port = server.port, serve(plain), serve(secure)

    def respond(self, request):
        self.seen[request.path.partition("?")[0].rpartition("/")[2]] = self.describe(request)
        return 200, {}

    def describe(self, request):
        seen = {name.lower(): request.headers.get_all(name) for name in request.headers
                if name.startswith("Impersonate-")}
        kind, _, value = request.headers.get("Authorization", "").partition(" ")
        if value.startswith("x."):
            args, profile, inherited, info = base64.b64decode(value[2:]).decode().split("\n")[:4]
            seen.update(args=args, env=[profile, inherited], info=json.loads(info))
        elif value:
            seen[kind] = base64.b64decode(value).decode() if kind == "Basic" else value
        if request.connection.getpeercert():
            seen["CN"] = request.connection.getpeercert()["subject"][0][0][1]
        if request.client_address[1] in self.proxied:
            seen["proxy"] = self.proxied.pop(request.client_address[1])
        if "gzip" not in request.headers.get("Accept-Encoding", ""):
            seen["gzip"] = False
        return seen
