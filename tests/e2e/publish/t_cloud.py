# SPDX-License-Identifier: Apache-2.0
"""BundlePublishers whose services have one address alone, the provider's: the server goes there by a proxy, which leads to a small one of ours."""
import json

from lib import *
from mock_clouds import AWS, Cloud, Google, gcs
from s3_mock import KEY, SECRET, TOKEN, signature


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
