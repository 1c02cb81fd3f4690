# SPDX-License-Identifier: Apache-2.0
"""The HTTP server of all mocks of the Kubernetes API. Each mock supplies only its answers."""
import http.server
import json
import ssl
import threading

from sites import web_pair


class Request(http.server.BaseHTTPRequestHandler):
    disable_nagle_algorithm, wbufsize = True, -1

    @property
    def protocol_version(self):
        return "HTTP/1.1" if self.server.keep_alive else "HTTP/1.0"

    def log_message(self, *_):
        pass

    def do_GET(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if answer := self.server.respond(self):
            text = json.dumps(answer[1]).encode() + b"\n"
            self.send_response(answer[0])
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

    do_PATCH = do_POST = do_GET

    def json(self):
        return json.loads(self.body or "null")


class MockApi(http.server.ThreadingHTTPServer):
    """respond(request) returns a status and a JSON value, or None if it has written the response itself."""
    request_queue_size = 128

    def __init__(self, respond, port=0, tls=None, keep_alive=True):
        super().__init__(("127.0.0.1", port), Request)
        self.respond, self.keep_alive, self.port = respond, keep_alive, self.server_port
        self.url = "%s://127.0.0.1:%d" % ("https" if tls else "http", self.port)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()

    def handle_error(self, *_):
        pass  # the tests kill their clients

    def close(self):
        self.shutdown()
        self.server_close()

    def kubeconfig(self, **user):
        return json.dumps({
            "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
            "clusters": [{"name": "k", "cluster": {"server": self.url}}], "users": [{"name": "u", "user": user}]})


def tls_context(w, ca):
    """The CA signs the server's certificate, and verifies the optional client certificates."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*web_pair(w, "kube", ca=ca, san="IP:127.0.0.1,DNS:kube.test"))
    context.load_verify_locations("%s/%s.pem" % (w.dir, ca))
    context.verify_mode = ssl.CERT_OPTIONAL
    return context
