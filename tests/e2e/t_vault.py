# SPDX-License-Identifier: Apache-2.0
"""SPIRE's suite upstream-authority-vault without its Kubernetes: a real Vault signs our CA, by SPIRE's own plugin as a program."""
import json, os, re, ssl, urllib.request

from lib import *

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


@test("plugin-vault", limit=240, needs="vault")
def vault(w):
    """Each way to prove who we are; the chain leads to Vault's root; the token is renewed; and while Vault is away, also over a restart, SVIDs go on."""
    vault = Vault(w)
    folder = os.path.dirname(os.path.dirname(peer_tool("plugins")))
    for name, proof in ("certificate", vault.by_certificate), ("role", vault.by_role), ("token", vault.by_token):
        auth, env = proof(w)
        s = w.server(name, home=name, server='plugin_dir = "%s"' % folder, env=env, plugins='UpstreamAuthority "vault" { plugin_data { vault_addr = "https://127.0.0.1:%d/" '
                     'ca_cert_path = "%s" pki_mount_point = "pki_int" %s } }' % (vault.port, vault.ca, auth)).start()
        minted = s.cli("x509", "mint", "-spiffeID", "spiffe://example.org/ns/foo/sa/bar")
        chain, roots = minted.split("Root CAs:")
        uris = lambda text: [re.findall(r"URI:(\S+)", tool("openssl", "x509", "-noout", "-ext", "subjectAltName", "-in", w.write("one.pem", pem)))
                             for pem in re.findall(r"-----BEGIN CERTIFICATE.*?END CERTIFICATE-----\n", text, re.S)]
        same("the chain by " + name, uris(chain), [["spiffe://example.org/ns/foo/sa/bar"], ["spiffe://example.org"], ["spiffe://intermediate-ca-vault"]])
        same("the root", uris(roots), [["spiffe://root-ca"]])
        if name != "token":
            s.stop()
    until("the token is renewed again and again", lambda: s.log().count("Successfully renew auth token") >= 2, 40)
    vault.process.kill()
    w.mint(s, "a", "spiffe://example.org/a")
    s.kill()
    s.start()
    w.mint(s, "b", "spiffe://example.org/b")
