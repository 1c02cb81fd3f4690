# SPDX-License-Identifier: Apache-2.0
"""Finds and replaces a server's key process, and checks that it signs."""
import base64
import json
import os
import pathlib
import signal

from encrypted_keys import authorities
from lib import SERVER, TD, descendants, same, tool, until
from plugin_faults import MINT_JWT

RESTARTED = "Key process restarted"


def key_process(server):
    return until("the key process runs", lambda: descendants(server.child.pid, "trefoil-keys"), 10)[0]


def replace_key_process(server, how=signal.SIGKILL):
    since = server.mark()
    os.kill(key_process(server), how)
    server.wait_log(RESTARTED, 20, since)


def upstream(pki):
    return ('UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s/ca.crt" key_file_path = "%s/ca.key" '
            'bundle_file_path = "%s/root.crt" } }' % (pki, pki, pki))


def rotate(server):
    for kind in "x509", "jwt":
        prepared = json.loads(server.cli("localauthority", kind, "prepare", "-output", "json"))["prepared_authority"]
        server.cli("localauthority", kind, "activate", "-authorityID", prepared["authority_id"])


def jwt_signer(server):
    header = server.call("SVID.MintJWTSVID", MINT_JWT)["svid"]["token"].split(".")[0]
    return json.loads(base64.urlsafe_b64decode(header + "=="))["kid"]


def verify(w, server, chain):
    bundle = w.write("bundle.pem", server.cli("bundle", "show"))
    tool("openssl", "verify", "-CAfile", bundle, "-untrusted", chain, chain)


def signs(w, server):
    verify(w, server, w.mint(server, "web", "spiffe://%s/web" % TD)[0])
    same("the JWT key", jwt_signer(server), authorities(server)[1])


def back_up(server, directory, identity):
    """-> what `snapshot inspect` says about a new backup"""
    server.cli("snapshot", "backup")
    newest = max(pathlib.Path(directory).rglob("*.tar.age"))
    return tool(SERVER, "snapshot", "inspect", str(newest), "-identity", identity)
