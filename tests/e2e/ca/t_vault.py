# SPDX-License-Identifier: Apache-2.0
"""SPIRE's suite upstream-authority-vault without its Kubernetes: a real Vault signs our CA, by SPIRE's own plugin as a program."""
import os, re

from lib import *
from vault import Vault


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
