# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""A real Vault as an upstream CA."""
import json
import ssl
import urllib.request

from lib import Process, free_port, peer_tool, until

POLICY = 'path "pki_int/root/sign-intermediate" { capabilities = ["update"] }'


class Vault:
    """A Vault with a root, an intermediate CA that signs ours, and the three ways for a server to prove who it is."""

    def __init__(self, w):
        self.port = free_port()
        self.process = Process(w, "vault", [peer_tool("vault"), "server", "-dev", "-dev-no-store-token", "-dev-root-token-id=root", "-dev-tls", "-dev-tls-cert-dir=" + w.dir,
                                            "-dev-listen-address=127.0.0.1:%d" % self.port], {"HOME": w.dir}).spawn()
        self.ca = w.dir + "/vault-ca.pem"
        until("Vault answers", self.answers, 60, (lambda: not self.process.alive(), lambda: "it ended\n" + self.process.log()[-2000:]))
        for path, kind in ("pki", "pki"), ("pki_int", "pki"):
            self.write("sys/mounts/" + path, type=kind, config={"max_lease_ttl": "8760h"})
        self.write("pki/root/generate/internal", common_name="root-ca", uri_sans="spiffe://root-ca", exclude_cn_from_sans=True, ttl="8760h")
        csr = self.write("pki_int/intermediate/generate/internal", common_name="intermediate")["data"]["csr"]
        signed = self.write("pki/root/sign-intermediate", csr=csr, common_name="intermediate", uri_sans="spiffe://intermediate-ca-vault", exclude_cn_from_sans=True,
                            format="pem_bundle", ttl="8000h")["data"]["certificate"]
        self.write("pki_int/intermediate/set-signed", certificate=signed)
        self.write("sys/policies/acl/spire", policy=POLICY)
        for method in "approle", "cert":
            self.write("sys/auth/" + method, type=method)

    def ask(self, method, path, body=None):
        request = urllib.request.Request("https://127.0.0.1:%d/v1/%s" % (self.port, path), method=method, data=body and json.dumps(body).encode(), headers={"X-Vault-Token": "root"})
        with urllib.request.urlopen(request, context=ssl.create_default_context(cafile=self.ca), timeout=30) as answer:
            return json.loads(answer.read() or b"{}")

    def write(self, path, **body):
        return self.ask("POST", path, body)

    def answers(self):
        try:
            return self.ask("GET", "sys/health")
        except OSError:
            return False

    def by_token(self, _):
        token = self.write("auth/token/create", policies=["spire"], ttl="20s", renewable=True)["auth"]["client_token"]
        return "token_auth {}", {"VAULT_TOKEN": token}

    def by_role(self, _):
        self.write("auth/approle/role/spire", token_ttl="1m", policies="spire")
        role = self.ask("GET", "auth/approle/role/spire/role-id")["data"]["role_id"]
        return "approle_auth {}", {"VAULT_APPROLE_ID": role, "VAULT_APPROLE_SECRET_ID": self.write("auth/approle/role/spire/secret-id")["data"]["secret_id"]}

    def by_certificate(self, w):
        ca = w.pop_authority()
        cert, key = w.pop_certificate("vault-client")
        with open(ca) as f:
            self.write("auth/cert/certs/my-role", display_name="spire", token_ttl="1m", policies="spire", certificate=f.read())
        return 'cert_auth { client_cert_path = "%s" client_key_path = "%s" }' % (cert, key), {}
