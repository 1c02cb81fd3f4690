# SPDX-License-Identifier: Apache-2.0
"""BundlePublisher "aws_s3" against a store of our own that checks signatures as S3 does, with every source of credentials; and against moto, whose
signatures are those of AWS's own library."""
import json, os, re, urllib.parse

from cluster import Cluster
from lib import *
from s3_mock import KEY, QUIET, SECRET, STATIC, TOKEN
import lib
from s3_publisher import Moto, Store, block, published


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
