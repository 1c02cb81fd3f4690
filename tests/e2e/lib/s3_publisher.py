# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Object stores and settings for the BundlePublisher "aws_s3"."""
import base64
import hashlib
import http.server
import json
import re
import threading
import time
import urllib.error
import urllib.parse
import urllib.request

from late_writes import Gate, version_of
from lib import Process, free_port, peer_tool, same, until
from s3_mock import KEY, SECRET, TOKEN, signature, signature_error

DOCUMENT = {"Code": "Success", "AccessKeyId": KEY, "SecretAccessKey": SECRET, "Token": TOKEN}
XML = "<R><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey><SessionToken>%s</SessionToken></Credentials></R>" % (
    KEY, SECRET, TOKEN)


def checksum_error(headers, body):
    """A bucket with Object Lock requires a checksum. The AWS SDK sends one of its own kinds."""
    if any(name.lower().startswith(("x-amz-checksum-", "x-amz-trailer")) for name in headers):
        return None
    digest = base64.b64encode(hashlib.new("md5", body).digest()).decode()
    return None if headers.get("Content-MD5") == digest else "InvalidDigest"


class Store:
    """S3, STS, Roles Anywhere, and the credentials services of an instance and a container, on one port.
    readable: the account may get objects. preconditions: "checked", "ignored", or the status that rejects them."""

    def __init__(self, world):
        store = self
        self.objects, self.puts, self.asked, self.broken = {}, [], [], None
        self.reads, self.writes, self.readable, self.preconditions = Gate(), Gate(), True, "checked"

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def log_message(self, *_):
                pass

            def reply(self, status, text="", etag=None):
                self.send_response(status)
                if etag:
                    self.send_header("ETag", etag)
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text.encode())

            def body(self):
                return self.rfile.read(int(self.headers.get("Content-Length", "0")))

            def do_GET(self):
                if self.path.startswith("/spire-bundles/"):
                    if store.broken or signature_error(self, b"") or not store.readable:
                        return self.reply(403)
                    return self.reply(*store.reads.run(lambda: store.get(self.path), (504,)))
                store.asked.append(self.path)
                wanted = self.headers.get("X-aws-ec2-metadata-token")
                if self.path == "/container":
                    return self.reply(200 if self.headers.get("Authorization") == "Bearer c" else 403, json.dumps(DOCUMENT))
                if wanted != "m1":
                    return self.reply(401)
                self.reply(200, {"/latest/meta-data/iam/security-credentials/": "the-role\n",
                                 "/latest/meta-data/iam/security-credentials/the-role": json.dumps(DOCUMENT)}[self.path])

            def do_POST(self):
                store.asked.append("sts")
                form = urllib.parse.parse_qs(self.body().decode())
                good = (form["Action"], form["RoleArn"], form["WebIdentityToken"]) == (
                    ["AssumeRoleWithWebIdentity"], ["arn:aws:iam::1:role/r"], ["web+token/="])
                self.reply(200 if good else 403, XML)

            def do_PATCH(self):
                self.body()
                store.asked.append(self.path)
                self.reply(200, "{}")

            def do_PUT(self):
                body = self.body()
                if self.path == "/latest/api/token":
                    return self.reply(200 if self.headers.get("X-aws-ec2-metadata-token-ttl-seconds") else 400, "m1")
                store.puts.append(body)
                why = store.broken or signature_error(self, body) or checksum_error(self.headers, body)
                if why:
                    return self.reply(403, "<?xml version=\"1.0\"?><Error><Code>%s</Code><Message>No &amp; no.</Message></Error>" % why)
                path, headers = self.path.partition("?")[0], self.headers  # the AWS SDK adds a query
                self.reply(store.writes.run(lambda: store.put(path, headers, body.decode()), 504))

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = "http://127.0.0.1:%d" % self.server.server_port
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def get(self, path):
        """-> (status, text, ETag)"""
        text = self.objects.get(path, (None,))[0]
        return (404, "", None) if text is None else (200, text, '"%s"' % version_of(text))

    def put(self, path, headers, text):
        if ("If-Match" in headers or "If-None-Match" in headers) and self.preconditions != "ignored":
            if self.preconditions != "checked":
                return self.preconditions
            if headers.get("If-Match") != self.get(path)[2]:
                return 412 if path in self.objects else 404
        self.objects[path] = (text, headers.get("Content-Type"))
        return 200


def block(store, *more):
    return 'BundlePublisher "aws_s3" { plugin_data { region = "eu-west-2" bucket = "spire-bundles" endpoint = "%s" %s } }' % (store.url, " ".join(more))


def published(store, path, seconds=15):
    until("there is an object %s" % path, lambda: path in store.objects, seconds)
    return store.objects[path][0]


class Moto(Process):
    """AWS as moto plays it. It asks nobody who he is until it is told to."""

    def __init__(self, w):
        self.port = free_port()
        super().__init__(w, "moto", [peer_tool("moto"), "-H", "127.0.0.1", "-p", str(self.port)])
        self.url = "http://127.0.0.1:%d" % self.port
        self.spawn()
        until("moto answers", lambda: self.ask("GET", "/moto-api/")[0] == 200, 40, (lambda: not self.alive(), lambda: "it ended\n" + self.log()[-2000:]))

    def ask(self, method, path, body=None, service="s3", who=("x", "x")):
        """-> (status, text). who: an access key and its secret."""
        now, signed = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), ["host", "x-amz-content-sha256", "x-amz-date"]
        scope = "%s/us-east-1/%s/aws4_request" % (now[:8], service)
        headers = {"host": self.url[7:], "x-amz-date": now, "x-amz-content-sha256": hashlib.sha256(body or b"").hexdigest(),
                   "content-type": "application/x-www-form-urlencoded" if service == "iam" else "text/plain"}
        headers["Authorization"] = "AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%s" % (
            who[0], scope, ";".join(signed), signature(method, path, headers, body or b"", scope, signed, who[1]))
        try:
            with urllib.request.urlopen(urllib.request.Request(self.url + path, body, headers, method=method), timeout=20) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as e:
            return e.code, e.read().decode()
        except OSError as e:
            return 0, str(e)

    def iam(self, **form):
        status, text = self.ask("POST", "/", urllib.parse.urlencode(form).encode(), "iam")
        same(form["Action"], status, 200)
        return dict(re.findall("<(\\w+)>([^<]*)</", text))

    def guard(self, after="0"):
        """From now on signatures and rights are checked, but for so many requests first."""
        same("guard", self.ask("POST", "/moto-api/reset-auth", after.encode())[0], 200)
