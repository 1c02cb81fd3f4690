# SPDX-License-Identifier: Apache-2.0
"""An ACME CA in this process that believes everybody, and counts what it is asked for."""
import base64, http.server, json, ssl, threading

from lib import tool
from sites import authority, web_pair


def unpack(text):
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


class AcmeCa:
    def __init__(self, w):
        self.w, self.orders, self.certificates, self.refuses, self.dates = w, 0, 0, None, ("-days", "90")
        self.ca = authority(w, "acme-ca")  # of its certificates and of its own endpoint
        ca = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def log_message(self, *_):
                pass

            def answer(self, body, status=200, **headers):
                body = body if isinstance(body, bytes) else json.dumps(body).encode()
                self.send_response(status)
                for name, value in dict(headers, Replay_Nonce="n", Content_Length=str(len(body))).items():
                    self.send_header(name.replace("_", "-"), value)
                self.end_headers()
                if self.command != "HEAD":
                    self.wfile.write(body)

            def do_HEAD(self):
                self.answer(b"")

            def do_GET(self):
                self.answer({name: ca.base + "/" + name for name in ("newNonce", "newAccount", "newOrder")})

            def do_POST(self):
                jws = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                getattr(ca, "post_" + self.path.split("/")[1])(self, unpack(jws["payload"]))

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.daemon_threads = True
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*web_pair(w, "acme-host", ca="acme-ca"))
        self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        self.base = "https://localhost:%d" % self.server.server_address[1]
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def post_newAccount(self, h, payload):
        h.answer({"status": "valid"}, 201, Location=self.base + "/account")

    def post_newOrder(self, h, payload):
        self.orders += 1
        if self.refuses:
            return h.answer({"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many certificates"}, 429, Retry_After=self.refuses)
        h.answer(self.order("ready"), 201, Location=self.base + "/order")

    def order(self, status, **more):
        return dict(status=status, authorizations=[self.base + "/authz"], finalize=self.base + "/finalize", **more)

    def post_authz(self, h, payload):
        h.answer({"status": "valid", "challenges": []})

    def post_finalize(self, h, payload):
        self.certificates += 1
        path = self.w.dir + "/acme-%d" % self.certificates
        with open(path + ".csr", "wb") as f:
            f.write(unpack(json.loads(payload)["csr"]))
        tool("openssl", "req", "-inform", "DER", "-in", path + ".csr", "-out", path + ".csr.pem")
        # `openssl ca` can say when a certificate begins
        for name in ("index.txt", "index.txt.attr"):
            self.w.write(name, "")
        conf = self.w.write("ca.conf", """[ca]
default_ca = it
[it]
database = %s/index.txt
new_certs_dir = %s
rand_serial = yes
default_md = sha256
policy = any
copy_extensions = copy
[any]
commonName = optional
""" % (self.w.dir, self.w.dir))
        tool("openssl", "ca", "-batch", "-config", conf, "-in", path + ".csr.pem", "-out", path + ".pem", "-notext", "-cert", self.ca, "-keyfile",
             self.w.dir + "/acme-ca.key", "-subj", "/CN=localhost", *self.dates)
        h.answer(self.order("processing"), Location=self.base + "/order")

    def post_order(self, h, payload):
        h.answer(self.order("valid", certificate=self.base + "/certificate"))

    def post_certificate(self, h, payload):
        with open(self.w.dir + "/acme-%d.pem" % self.certificates, "rb") as f:
            h.answer(f.read())
