# SPDX-License-Identifier: Apache-2.0
"""BundlePublishers whose services have one address alone, the provider's: the server goes there by a proxy, which leads to a small one of ours."""
import base64, email, http.server, json, ssl, threading, urllib.parse

from fleet import in_background, listening, pump
from late_writes import Gate, version_of
from lib import *
from sites import authority, web_pair
from s3_mock import KEY, SECRET, TOKEN, signature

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


@test("publish-gcs", limit=90)
def publish_gcs(w):
    google = Google(w)
    s = w.server(plugins=gcs('object_name = "a b/c+d.json" format = "spiffe" refresh_hint = "10m" service_account_file = "%s"' % google.account()),
                 env=google.cloud.env).start()
    there = lambda: json.loads(google.objects.get("spire-bundles/a b/c+d.json", ("{}",))[0])
    own = lambda: json.loads(s.cli("bundle", "show", "-format", "spiffe"))
    until("the bundle is there", lambda: there().get("keys") == own()["keys"], 20)
    same("hint", there()["spiffe_refresh_hint"], 600)
    same("its type, as the client library that SPIRE uses finds it", google.objects["spire-bundles/a b/c+d.json"][1], "text/plain; charset=utf-8")
    same("caches ask whether it is still true", google.objects["spire-bundles/a b/c+d.json"][2], "no-cache")
    # A refusal is told with the way out, and is tried again.
    google.trouble = 403
    s.cli("localauthority", "x509", "prepare")
    s.wait_log('BundlePublisher=gcp_cloudstorage error="failed to write object: status 403: it is 403.; the service account needs storage.objects.create', 20)
    google.trouble = None
    until("the new root is there", lambda: there()["keys"] == own()["keys"], 45)


@test("publish-gcs-who", limit=90, slow=True)
def publish_gcs_who(w):
    """The environment's file, the instance; and what is said of files that will not do."""
    google = Google(w)
    env = google.cloud.env
    for name, more in (("environment", {"GOOGLE_APPLICATION_CREDENTIALS": google.account()}),
                       ("instance", {"GCE_METADATA_HOST": "127.0.0.1:%d" % google.cloud.plain.server_port})):
        s = w.server(name, home=name, plugins=gcs('object_name = "%s" format = "PEM"' % name), env=dict(env, **more)).start()
        until("by the " + name, lambda: google.objects.get("spire-bundles/" + name, ("",))[0].strip() == s.cli("bundle", "show", "-format", "pem").strip(), 20)
        s.stop()
    tool("openssl", "genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", w.dir + "/other.key")
    with open(w.dir + "/other.key") as f:
        other = f.read()
    closed = "127.0.0.1:%d" % free_port()
    for name, path, why in (
            ("missing", w.dir + "/none",
             "cannot read the service account key: open %s/none: no such file or directory" % w.dir),
            ("user", google.account("user.json", type="authorized_user"),
             'is not a service account key (its type is "authorized_user"); create one with `gcloud iam'),
            ("parts", google.account("parts.json", client_email=""),
             "must contain client_email, private_key and token_uri"),
            ("key", google.account("key.json", private_key="x"), "key.json is not a PEM-encoded RSA key"),
            ("stranger", google.account("stranger.json", private_key=other), "status 400: invalid_grant: Invalid JWT Signature."),
            ("nobody", None,
             "no Google credentials found: neither service_account_file nor GOOGLE_APPLICATION_CREDENTIALS is set")):
        who = 'service_account_file = "%s"' % path if path else ""
        s = w.server(name, home=name, plugins=gcs('object_name = "%s" format = "jwks" %s' % (name, who)),
                     env=dict(env, GCE_METADATA_HOST=closed)).start()
        s.wait_log("Failed to publish bundle", 20)
        has(name, s.log().replace('\\"', '"'), 'error="failed to get an access token: ', why)
        s.stop()
    same("what has been written", sorted(google.objects), ["spire-bundles/environment", "spire-bundles/instance"])


@test("publish-anchor", limit=90)
def publish_anchor(w):
    """The trust anchor of IAM Roles Anywhere, with its limits."""
    source, trouble = [], []

    def answer(method, host, path, headers, body):
        words = dict(p.strip().split("=", 1) for p in headers["authorization"].partition(" ")[2].split(","))
        scope, signed = words["Credential"].partition("/")[2], words["SignedHeaders"].split(";")
        good = signature(method, path, headers, body, scope, signed) == words["Signature"] and "x-amz-security-token" in signed
        if not good or scope.split("/")[1:] != ["eu-west-2", "rolesanywhere", "aws4_request"] or headers["x-amz-security-token"] != TOKEN:
            return 403, {"message": "The request signature we calculated does not match"}
        if trouble:
            return 404, {"message": "Trust anchor not found"}
        given = json.loads(body)["source"]
        same("the request", (method, host, path, headers["content-type"], given["sourceType"], list(given["sourceData"])),
             ("PATCH", AWS[0], "/trustanchor/3f8b-1", "application/json", "CERTIFICATE_BUNDLE", ["x509CertificateData"]))
        source.append(given["sourceData"]["x509CertificateData"])
        return 200, {"trustAnchor": {}}

    cloud = Cloud(w, AWS, answer)
    env = dict(cloud.env, AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET, AWS_SESSION_TOKEN=TOKEN)
    anchor = "arn:aws:rolesanywhere:eu-west-2:1:trust-anchor/3f8b-1"
    s = w.server(plugins='BundlePublisher "aws_rolesanywhere_trustanchor" { plugin_data { region = "eu-west-2" trust_anchor_id = "%s" } }' % anchor, env=env).start()
    pem = lambda: s.cli("bundle", "show", "-format", "pem").strip()
    until("the root is there", lambda: source and source[-1].strip() == pem(), 20)
    trouble.append(1)
    s.cli("localauthority", "x509", "prepare")
    s.wait_log('BundlePublisher=aws_rolesanywhere_trustanchor error="failed to update trust anchor: status 404: Trust anchor not found"', 20)
    trouble.clear()
    until("both roots are there", lambda: source[-1].strip() == pem() and source[-1].count("BEGIN") == 2, 45)
    while len(pem()) <= 8000:
        s.cli("localauthority", "x509", "prepare")
    s.wait_log("error=\"bundle too large: ", 20)
    has("the way out", s.log(), "use an UpstreamAuthority so that all servers share one root CA")
