# SPDX-License-Identifier: Apache-2.0
"""SPIRE's plugins aws_kms and aws_pca against moto, a mock of AWS.

The plugins contain the real AWS SDK, so they must never reach a real service. Account therefore moves the test into a
network namespace that has only loopback. Each process gets an explicit endpoint, and no metadata client.

    account = Account(w)           before the test starts any process or thread
    endpoint = account.endpoint()  a proxy for one node; the node's process needs endpoint.env
    endpoint.fail("deny")          or "throttle", "reset" or "hang"; None ends the fault
"""
import base64
import contextlib
import ctypes
import http.client
import http.server
import json
import os
import re
import socket
import struct
import threading

from cluster import Cluster
from fleet import in_background
from lib import HERE, PATIENCE, Process, Skip, check, free_port, peer_tool, same, tool

NEEDS = "root plugins moto"
REGION = "us-east-1"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
FAULTS = "deny", "throttle", "reset", "hang"
ERRORS = {"deny": "AccessDeniedException", "throttle": "ThrottlingException"}
TARGETS = {"kms": "TrentService", "acm-pca": "ACMPrivateCA"}
NEW_NETWORK = 0x40000000  # CLONE_NEWNET


def isolate():
    """Moves this process, and all that it starts later, into a new network namespace."""
    check(threading.active_count() == 1, "another thread would stay in the old network namespace")
    if ctypes.CDLL(None).unshare(NEW_NETWORK) != 0:
        raise Skip("cannot create a network namespace")
    tool("ip", "link", "set", "lo", "up")
    same("the interfaces that are up", [link["ifname"] for link in json.loads(tool("ip", "-j", "link", "show", "up"))],
         ["lo"])
    for name in list(os.environ):
        if name.startswith("AWS_") or name.lower().endswith("_proxy"):
            del os.environ[name]


def kms_block(identifier, region=REGION):
    return 'KeyManager "aws_kms" { plugin_data { region = "%s" key_identifier_value = "%s" } }' % (region, identifier)


def edit(process, pattern, text):
    """Replaces the first match in the process's configuration."""
    with open(process.conf) as f:
        config, count = re.subn(pattern, lambda _: text, f.read(), count=1)
    check(count == 1, "the configuration of %s lacks %s" % (process.name, pattern))
    process.world.write(process.conf, config)


class Forwarder(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def do_POST(self):
        endpoint, body = self.server, self.rfile.read(int(self.headers["Content-Length"]))
        fault = endpoint.fault
        if fault is None:
            return self.respond(*endpoint.account.post(body, dict(self.headers)))
        endpoint.failed += 1
        if fault in ERRORS:
            error = {"__type": ERRORS[fault], "message": "injected by the test"}
            return self.respond(400, "application/x-amz-json-1.1", json.dumps(error).encode())
        if fault == "hang":
            with endpoint.changed:
                endpoint.changed.wait_for(lambda: endpoint.fault != "hang")
        self.reset()

    def respond(self, status, content_type, body):
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def reset(self):
        """With a linger time of 0, closing sends a TCP reset."""
        self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.connection.close()
        self.close_connection = True


class Endpoint(http.server.ThreadingHTTPServer):
    """A proxy to moto. failed: how many requests have met the current fault."""
    request_queue_size = 64

    def __init__(self, account):
        super().__init__(("127.0.0.1", free_port()), Forwarder)
        self.account, self.fault, self.failed, self.changed = account, None, 0, threading.Condition()
        self.settings = {"AWS_ENDPOINT_URL": "http://127.0.0.1:%d" % self.server_port,
                         "AWS_EC2_METADATA_DISABLED": "true",
                         "AWS_CONFIG_FILE": "/dev/null", "AWS_SHARED_CREDENTIALS_FILE": "/dev/null"}
        self.env = {**self.settings, **CREDENTIALS}
        in_background(self.serve_forever)

    def shutdown_request(self, request):
        """The usual shutdown would send a FIN before the reset."""
        request.close()

    def handle_error(self, *_):
        """A plugin may exit or give up during a request."""

    def fail(self, fault):
        with self.changed:
            self.fault, self.failed = fault, 0
            self.changed.notify_all()


class Account(Process):
    """One AWS account, with KMS and Private CA. plugin_dir: the setting with which a server finds the plugins."""

    def __init__(self, w):
        python = os.path.dirname(peer_tool("moto")) + "/python3"
        self.plugin_dir = 'plugin_dir = "%s"' % os.path.dirname(os.path.dirname(peer_tool("plugins")))
        isolate()
        self.port, self.endpoints = free_port(), []
        super().__init__(w, "moto", [python, "-I", HERE + "/moto_aws.py", str(self.port)])
        self.spawn().wait_log("Running on", 60)

    def endpoint(self):
        self.endpoints.append(Endpoint(self))
        return self.endpoints[-1]

    def fail(self, fault):
        for endpoint in self.endpoints:
            endpoint.fail(fault)

    def post(self, body, headers):
        """-> (status, content type, body)"""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60 * PATIENCE)) as link:
            link.request("POST", "/", body, headers)
            response = link.getresponse()
            return response.status, response.headers["Content-Type"], response.read()

    def call(self, service, action, region=REGION, **request):
        """moto takes the service and the region from the signature, which it does not verify."""
        status, _, body = self.post(json.dumps(request), {
            "X-Amz-Target": "%s.%s" % (TARGETS[service], action), "Content-Type": "application/x-amz-json-1.1",
            "Authorization": "AWS4-HMAC-SHA256 Credential=test/20260101/%s/%s/aws4_request, SignedHeaders=host, "
                             "Signature=0" % (region, service)})
        check(status == 200, "%s: %s" % (action, body))
        return json.loads(body or "{}") or {}

    def aliases(self, region=REGION):
        """-> {alias: key ID} of the keys that the plugin has created"""
        listed = self.call("kms", "ListAliases", region)["Aliases"]
        return {a["AliasName"]: a["TargetKeyId"] for a in listed if a["AliasName"].startswith("alias/SPIRE_SERVER/")}

    def deleted_keys(self):
        """The keys that await deletion."""
        keys = [self.call("kms", "DescribeKey", KeyId=key["KeyId"])["KeyMetadata"]
                for key in self.call("kms", "ListKeys")["Keys"]]
        return [key["KeyId"] for key in keys if key["KeyState"] != "Enabled"]

    def private_ca(self):
        """Creates a root CA, and sets self.root to its certificate. -> the block for aws_pca"""
        def encoded(text):
            return base64.b64encode(text.encode()).decode()

        algorithm = {"SigningAlgorithm": "SHA256WITHRSA"}
        arn = self.call("acm-pca", "CreateCertificateAuthority", CertificateAuthorityType="ROOT",
                        CertificateAuthorityConfiguration={
                            "KeyAlgorithm": "RSA_2048", "Subject": {"CommonName": "Company root"}, **algorithm})
        csr = self.call("acm-pca", "GetCertificateAuthorityCsr", **arn)["Csr"]
        issued = self.call("acm-pca", "IssueCertificate", Csr=encoded(csr), Validity={"Type": "YEARS", "Value": 1},
                           TemplateArn="arn:aws:acm-pca:::template/RootCACertificate/V1", **algorithm, **arn)
        self.root = self.call("acm-pca", "GetCertificate", **issued, **arn)["Certificate"]
        self.call("acm-pca", "ImportCertificateAuthorityCertificate", Certificate=encoded(self.root), **arn)
        return 'UpstreamAuthority "aws_pca" { plugin_data { region = "%s" certificate_authority_arn = "%s" } }' % (
            REGION, arn["CertificateAuthorityArn"])

    def connect(self, server, identifier):
        """Gives a server KeyManager aws_kms, and its own `endpoint`."""
        server.endpoint = self.endpoint()
        server.env = {**server.env, **server.endpoint.env}
        edit(server, 'KeyManager "disk".*', kms_block(identifier))
        return server


class CloudCluster(Cluster):
    """Each node has aws_kms, an `endpoint` and a `health_port`. identifier: that of all nodes; by default, each node
    uses its name."""

    def __init__(self, account, identifier=None, **more):
        self.account, self.identifier = account, identifier
        super().__init__(account.world, server=account.plugin_dir, metrics=True, **more)
        for node in self.nodes:
            node.await_own_authorities()
        self.exchange_reports()

    def prepared(self, node):
        node.health_port = free_port()
        self.world.write(node.conf, 'health_checks { listener_enabled = true bind_address = "127.0.0.1" '
                                    'bind_port = "%d" }\n' % node.health_port, "a")
        return self.account.connect(node, self.identifier or node.name)
