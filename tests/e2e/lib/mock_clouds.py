# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Mocks of the AWS and Google services that receive bundles."""
import base64
import email
import http.server
import json
import socket
import ssl
import threading
import time
import urllib.parse

from fleet import in_background, listening, pump
from late_writes import Gate, version_of
from lib import run, tool
from sites import authority, web_pair

GOOGLE = ("storage.googleapis.com", "oauth2.googleapis.com")
AWS = ("rolesanywhere.eu-west-2.amazonaws.com",)
AUDIENCE, SCOPE = "https://oauth2.googleapis.com/token", "https://www.googleapis.com/auth/devstorage.read_write"


class Cloud:
    """One HTTPS server with all these names, and the proxy that leads to it.
    `answer`: (method, host, path, headers in lower case, body) -> (status, object).
    The object may be bytes, and pairs of a header's name and value may follow it."""

    def __init__(self, w, names, answer):
        self.env = {"SSL_CERT_FILE": authority(w, "cloud-ca"), "AWS_EC2_METADATA_DISABLED": "true",
                    "TREFOIL_SET": "publish.retry_ms=1000"}

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def log_message(self, *_):
                pass

            def any(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
                headers = {n.lower(): v for n, v in self.headers.items()}
                status, out, *more = answer(self.command, headers["host"], self.path, headers, body)
                text = out if isinstance(out, bytes) else json.dumps(out).encode()
                self.send_response(status)
                for header in more:
                    self.send_header(*header)
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text)

            do_GET = do_POST = do_PUT = do_PATCH = any

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*web_pair(w, "cloud", ca="cloud-ca", san=",".join("DNS:" + n for n in names)))
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.handle_error = lambda *_: None
        self.server.socket = context.wrap_socket(self.server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        self.plain = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)  # the metadata service
        threading.Thread(target=self.plain.serve_forever, daemon=True).start()
        self.proxy = listening()
        proxy = "http://127.0.0.1:%d" % self.proxy.getsockname()[1]
        self.env.update({"HTTPS_PROXY": proxy, "https_proxy": proxy, "NO_PROXY": "", "no_proxy": ""})
        in_background(self.accept)

    def accept(self):
        while True:
            in_background(self.serve, self.proxy.accept()[0])

    def serve(self, client):
        head = b""
        while not head.endswith(b"\r\n\r\n"):
            data = client.recv(1)
            if not data:
                return client.close()
            head += data
        upstream = socket.create_connection(self.server.server_address)
        client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
        in_background(pump, upstream, client)
        pump(client, upstream)


def unpack(part):
    return base64.urlsafe_b64decode(part + "=" * (-len(part) % 4))


class Google:
    """The token endpoint, the storage's API and the instance's metadata. objects: "bucket/name" -> (text, type)."""

    def __init__(self, w):
        self.w, self.objects, self.trouble, self.tokens = w, {}, None, []
        self.reads, self.writes, self.readable = Gate(), Gate(), True
        tool("openssl", "genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", w.dir + "/account.key")
        tool("openssl", "pkey", "-in", w.dir + "/account.key", "-pubout", "-out", w.dir + "/account.pub")
        self.cloud = Cloud(w, GOOGLE, self.answer)

    def account(self, name="account.json", **changes):
        with open(self.w.dir + "/account.key") as f:
            key = {"type": "service_account", "project_id": "p", "private_key_id": "k1", "private_key": f.read(), "client_email": "s@p.iam.gserviceaccount.com",
                   "token_uri": AUDIENCE}
        return self.w.write(name, json.dumps(dict(key, **changes)))

    def judge(self, jwt):
        """None, or what is wrong with it."""
        signed, _, mark = jwt.rpartition(".")
        header, claims = (json.loads(unpack(part)) for part in signed.split("."))
        self.w.write("signed", signed)
        self.w.write("mark", unpack(mark), "wb")
        status = run(["openssl", "dgst", "-sha256", "-verify", self.w.dir + "/account.pub", "-signature", self.w.dir + "/mark", self.w.dir + "/signed"])[0]
        if status != 0 or header != {"alg": "RS256", "typ": "JWT", "kid": "k1"}:
            return "Invalid JWT Signature."
        now, lives = time.time(), (claims.pop("iat"), claims.pop("exp"))
        if not now - 60 < lives[0] <= now < lives[1] <= lives[0] + 3600:
            return "Invalid JWT: Token must be a short-lived token (60 minutes) and in a reasonable timeframe."
        return None if claims == {"iss": "s@p.iam.gserviceaccount.com", "aud": AUDIENCE, "scope": SCOPE} else "Invalid claims: %r" % claims

    def get(self, name):
        if name not in self.objects:
            return 404, {}
        return 200, self.objects[name][0].encode(), ("x-goog-generation", version_of(self.objects[name][0]))

    def put(self, name, stored, generation):
        if generation not in (None, version_of(self.objects[name][0]) if name in self.objects else "0"):
            return 412, {"error": {"code": 412, "message": "Precondition Failed"}}
        self.objects[name] = stored
        return 200, {"kind": "storage#object"}

    def answer(self, method, host, path, headers, body):
        url = urllib.parse.urlsplit(path)
        query = {n: v[0] for n, v in urllib.parse.parse_qs(url.query).items()}
        place = "%s %s%s" % (method, host, url.path)
        if place.startswith("GET 127.0.0.1:") and url.path == "/computeMetadata/v1/instance/service-accounts/default/token":
            if headers.get("metadata-flavor") != "Google":
                return 403, {}
        elif place == "POST oauth2.googleapis.com/token":
            form = dict(urllib.parse.parse_qsl(body.decode()))
            wrong = self.judge(form["assertion"]) if form.get("grant_type") == "urn:ietf:params:oauth:grant-type:jwt-bearer" else "Invalid grant_type"
            if wrong:
                return 400, {"error": "invalid_grant", "error_description": wrong}
        elif url.path.startswith("/upload/storage/v1/b/") and method == "POST" and host == GOOGLE[0]:
            if self.trouble:
                return self.trouble, {"error": {"code": self.trouble, "message": "it is %d." % self.trouble, "errors": []}}
            if headers.get("authorization") not in ["Bearer " + t for t in self.tokens] or query.get("uploadType") != "multipart":
                return 401, {"error": {"code": 401, "message": "Invalid Credentials"}}
            bucket = urllib.parse.unquote(url.path.split("/")[5])
            metadata, media = email.message_from_bytes(b"Content-Type: " + headers["content-type"].encode() + b"\r\n\r\n" + body).get_payload()
            metadata = json.loads(metadata.get_payload())
            name = bucket + "/" + metadata["name"]
            stored = (media.get_payload(), media["content-type"], metadata.get("cacheControl"))
            return self.writes.run(lambda: self.put(name, stored, query.get("ifGenerationMatch")), (504, {}))
        elif place.startswith("GET storage.googleapis.com/storage/v1/b/") and query == {"alt": "media"}:
            if not self.readable or headers.get("authorization") not in ["Bearer " + t for t in self.tokens]:
                return 403, {}
            bucket, _, name = map(urllib.parse.unquote, url.path.split("/")[4:])
            return self.reads.run(lambda: self.get(bucket + "/" + name), (504, {}))
        else:
            return 404, {"error": {"code": 404, "message": "no %s" % place}}
        self.tokens.append("ya29.%d" % len(self.tokens))
        return 200, {"access_token": self.tokens[-1], "expires_in": 3599, "token_type": "Bearer"}


def gcs(*more):
    return 'BundlePublisher "gcp_cloudstorage" { plugin_data { bucket_name = "spire-bundles" %s } }' % " ".join(more)
