# SPDX-License-Identifier: Apache-2.0
"""BundlePublisher "aws_s3" against a store of our own that checks signatures as S3 does, with every source of credentials; and against moto, whose
signatures are those of AWS's own library."""
import hashlib, http.server, json, os, re, threading, urllib.error, urllib.parse, urllib.request

from cluster import Cluster
from late_writes import Gate, version_of
from lib import *
from s3_mock import KEY, QUIET, SECRET, STATIC, TOKEN, signature, signature_error
import lib

DOCUMENT = {"Code": "Success", "AccessKeyId": KEY, "SecretAccessKey": SECRET, "Token": TOKEN}
XML = "<R><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey><SessionToken>%s</SessionToken></Credentials></R>" % (
    KEY, SECRET, TOKEN)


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
                why = store.broken or signature_error(self, body)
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


@test("publish-s3")
def publish_s3(w):
    store = Store(w)
    server = w.server(plugins=block(store, STATIC, 'object_key = "a b/c+d.json" format = "SPIFFE" refresh_hint = "10m"'), env=QUIET).start()
    own = lambda: json.loads(server.cli("bundle", "show", "-format", "spiffe"))
    path = "/spire-bundles/a%20b/c%2Bd.json"
    first = published(store, path)
    check(" " not in first and "\n" not in first, "the document is compact: %r" % first)
    same("the hint", json.loads(first)["spiffe_refresh_hint"], 600)
    same("its keys", json.loads(first)["keys"], own()["keys"])
    same("content type: as S3 calls what has none", store.objects[path][1], "binary/octet-stream")
    same("uploads", len(store.puts), 1)
    server.cli("localauthority", "x509", "prepare")
    until("the new root is there", lambda: json.loads(store.objects[path][0])["keys"] == own()["keys"], 10)
    # A refusal is told and nothing else waits; after a start it is there again, the same.
    store.broken = "SlowDown"
    server.cli("localauthority", "jwt", "prepare")
    server.wait_log('level=error msg="Failed to publish bundle" BundlePublisher=aws_s3 error="failed to put object: status 403: SlowDown: No &amp; no."', 10)
    server.stop()
    store.broken, before = None, len(store.puts)
    server.start()
    until("it is published anew", lambda: len(store.puts) > before and json.loads(store.objects[path][0])["keys"] == own()["keys"], 10)


@test("publish-s3-dots")
def publish_s3_dots(w):
    """A key with a "." or ".." segment is written as it is, and never names another object."""
    store = Store(w)
    w.server(plugins=block(store, STATIC, 'object_key = ".well-known/..b" format = "pem"'), env=QUIET).start()
    published(store, "/spire-bundles/.well-known/..b")
    for name, key in ("up", "a/../b"), ("end", "a/."):
        store, plugin = Store(w), 'object_key = "%s" format = "pem"' % key
        w.server(name, home=name, plugins=block(store, STATIC, plugin), env=QUIET).start()
        published(store, "/spire-bundles/" + key)
        same("other objects", set(store.objects) - {"/spire-bundles/" + key}, set())


@test("publish-formats")
def publish_formats(w):
    store = Store(w)
    server = w.server(plugins=block(store, STATIC, 'object_key = "o" format = "pem"'), env=QUIET).start()
    same("pem", published(store, "/spire-bundles/o").strip(), server.cli("bundle", "show", "-format", "pem").strip())
    w.server("other", plugins=block(store, STATIC, 'object_key = "p" format = "jwks"'), env=QUIET, home="other").start()
    text = published(store, "/spire-bundles/p")
    check(text.startswith('{"keys":[{"kty":'), "a plain JWKS: %r" % text)
    document = json.loads(text)
    same("members", list(document), ["keys"])
    check(not any("use" in k for k in document["keys"]), "no key has a use: %r" % document)


@test("publish-credentials", slow=True)
def publish_credentials(w):
    """The environment, a web identity, a container, the instance: in this order; without any a line that says so."""
    store = Store(w)
    token = w.write("token", "web+token/=\n")
    for name, env, asked in (
            ("environment", dict(AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET, AWS_SESSION_TOKEN=TOKEN, AWS_WEB_IDENTITY_TOKEN_FILE=token), []),
            ("web", dict(AWS_WEB_IDENTITY_TOKEN_FILE=token, AWS_ROLE_ARN="arn:aws:iam::1:role/r", AWS_ENDPOINT_URL_STS=store.url + "/"), ["sts"]),
            ("container", dict(AWS_CONTAINER_CREDENTIALS_FULL_URI=store.url + "/container", AWS_CONTAINER_AUTHORIZATION_TOKEN="Bearer c"), ["/container"]),
            ("instance", dict(AWS_EC2_METADATA_SERVICE_ENDPOINT=store.url, AWS_EC2_METADATA_DISABLED="false"),
             ["/latest/meta-data/iam/security-credentials/", "/latest/meta-data/iam/security-credentials/the-role"])):
        store.asked = []
        server = w.server(name, plugins=block(store, 'object_key = "%s" format = "spiffe"' % name), home=name, env=dict(QUIET, **env)).start()
        published(store, "/spire-bundles/" + name)
        same("%s: asked for" % name, store.asked, asked)
        server.stop()


@test("publish-endpoint-variables")
def publish_endpoint_variables(w):
    """S3, STS and Roles Anywhere follow AWS_ENDPOINT_URL, unless the service or the plugin has its own endpoint."""
    common, own = Store(w), Store(w)
    plugins = """BundlePublisher "aws_s3" { plugin_data { region = "eu-west-2" bucket = "spire-bundles" %s } }
        BundlePublisher "aws_rolesanywhere_trustanchor" { plugin_data { region = "r" trust_anchor_id = "%s" } }"""
    env = dict(QUIET, AWS_WEB_IDENTITY_TOKEN_FILE=w.write("token", "web+token/="), AWS_ROLE_ARN="arn:aws:iam::1:role/r",
               AWS_ENDPOINT_URL=common.url, HTTPS_PROXY=common.url, https_proxy=common.url)  # no request leaves
    specific = {"AWS_ENDPOINT_URL_" + service: own.url + "/" for service in ("S3", "STS", "ROLESANYWHERE")}
    for name, variables, endpoint, bucket, others in (("common", {}, "", common, common),
                                                      ("specific", specific, "", own, own),
                                                      ("explicit", specific, common.url, common, own)):
        common.asked, own.asked = [], []
        keys = 'object_key = "%s" format = "pem" %s' % (name, endpoint and 'endpoint = "%s"' % endpoint)
        server = w.server(name, home=name, plugins=plugins % (keys, name), env=dict(env, **variables)).start()
        published(bucket, "/spire-bundles/" + name)
        until("the trust anchor is updated", lambda: "/trustanchor/" + name in others.asked, 15)
        server.stop()
        same(name + ": the stores that were asked", [s for s in (common, own) if s.asked], [others])


@test("publish-snippet")
def publish_snippet(w):
    """3: neither object_key nor format is named; what stands in for them is told in one line."""
    with open(os.path.join(lib.HERE, "snippets", "bundle-publisher.conf")) as f:
        block = re.fullmatch(r"plugins \{\n(.*)\n\}\n", f.read(), re.S).group(1)
    server = w.server(plugins=block, env=dict(QUIET)).start()
    server.wait_log("no AWS credentials found in the configuration or the environment", 10)
    same("lines that say so", re.findall("level=warning.* format=spiffe object_key=example.org", server.log()).__len__(), 1)
    server.serves()


@test("publish-cluster", slow=True)
def publish_cluster(w):
    """One of the nodes publishes, the one that leads; after its end another one does."""
    store = Store(w)
    cluster = Cluster(w, 3, steady=True, top="plugins { %s }" % block(store, STATIC, 'object_key = "o" format = "spiffe"'))
    leader = cluster.leader()
    document = lambda: json.loads(store.objects["/spire-bundles/o"][0])["keys"]
    own = lambda node: json.loads(node.cli("bundle", "show", "-format", "spiffe"))["keys"]
    until("the bundle of three is published", lambda: "/spire-bundles/o" in store.objects and document() == own(leader), 20)
    leader.wait_log("Bundle published", 10)
    uploads = list(store.puts)
    led = [n.name for n in cluster.nodes if "Bundle published" in n.log()]
    check(set(led) <= {"n1", leader.name}, "only the founder and the leader have led, but %s have published" % led)
    check(len(uploads) - len(set(uploads)) <= 1, "a bundle is uploaded again only by a new leader")
    leader.kill()
    rest = [n for n in cluster.nodes if n is not leader]
    cluster.leader()
    until("its own authority is active, and has a successor", lambda: rest[0].cli("localauthority", "x509", "prepare", code=None)[0] == 0, 20)
    until("the next leader publishes", lambda: document() == own(rest[0]), 20)


# --- a store that is not ours -------------------------------------------------
MAY_PUT = '{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:PutObject","Resource":"arn:aws:s3:::*"}]}'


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


@test("publish-s3-moto", limit=180, needs="moto")
def publish_s3_moto(w):
    aws = Moto(w)
    for name, rights in (("publisher", MAY_PUT), ("reader", MAY_PUT.replace("Put", "Get"))):
        aws.iam(Action="CreateUser", UserName=name)
        aws.iam(Action="PutUserPolicy", UserName=name, PolicyName="p", PolicyDocument=rights)
    aws.iam(Action="CreateRole", RoleName="publisher", AssumeRolePolicyDocument="{}")
    # The role may also read, so its writes are conditional. A refused read would cause a second request to STS.
    aws.iam(Action="PutRolePolicy", RoleName="publisher", PolicyName="p",
            PolicyDocument=MAY_PUT.replace('"s3:PutObject"', '["s3:PutObject","s3:GetObject"]'))
    keys = [aws.iam(Action="CreateAccessKey", UserName=name) for name in ("publisher", "reader")]
    good, reader = ((key["AccessKeyId"], key["SecretAccessKey"]) for key in keys)
    for bucket in ("spire-bundles", "spire.bundles"):
        same("bucket", aws.ask("PUT", "/" + bucket)[0], 200)

    def server(name, key, secret, object_key, bucket="spire-bundles", env={}):
        who = 'access_key_id = "%s" secret_access_key = "%s"' % (key, secret) if key else ""
        return w.server(name, home=name, env=dict(QUIET, **env), plugins="""BundlePublisher "aws_s3" { plugin_data { region = "us-east-1" bucket = "%s"
            endpoint = "%s" object_key = "%s" format = "spiffe" %s } }""" % (bucket, aws.url, object_key, who)).start()

    def read(path):
        status, text = aws.ask("GET", path, who=reader)
        check(status in (200, 404), "%s: status %d: %s" % (path, status, text))
        return text if status == 200 else None

    def arrives(s, path):
        s.wait_log("Bundle published", 20)
        own = json.loads(s.cli("bundle", "show", "-format", "spiffe"))
        until("%s has the bundle" % path, lambda: json.loads(read(path) or "{}").get("keys") == own["keys"], 20)
        s.stop()

    aws.guard()
    arrives(server("plain", *good, "example.org"), "/spire-bundles/example.org")
    odd = "a b/c+d=e&f,(g)'h'*!@$;:~_-.\u00e4.json"  # what names are made of in S3, and each library escapes in its own way
    arrives(server("odd", *good, odd), "/spire-bundles/" + urllib.parse.quote(odd))
    arrives(server("dot", *good, "o", bucket="spire.bundles"), "/spire.bundles/o")
    # A role by a web identity: that request is not signed, and what it gives comes with a session's token.
    aws.guard("1")
    arrives(server("role", None, None, "role", env=dict(AWS_WEB_IDENTITY_TOKEN_FILE=w.write("token", "a.b.c"), AWS_ENDPOINT_URL_STS=aws.url + "/",
                                                        AWS_ROLE_ARN="arn:aws:iam::123456789012:role/publisher")), "/spire-bundles/role")
    for name, key, secret, why in (("wrong", good[0], good[1][::-1], "SignatureDoesNotMatch"), ("unknown", "AKIAUNKNOWN", good[1], "InvalidAccessKeyId"),
                                   ("rights", *reader, "AccessDenied")):
        server(name, key, secret, name).wait_log('error="failed to put object: status 403: %s: ' % why, 20)
        same("nothing is there", read("/spire-bundles/" + name), None)
