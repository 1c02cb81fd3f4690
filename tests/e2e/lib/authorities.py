# SPDX-License-Identifier: Apache-2.0
"""Finds out which authority a server signs with."""
import base64
import json
import re

from lib import run, tool


def authority(n, kind="x509"):
    """-> the slots of the node's authorities: {"active": id, "prepared": id, "old": id}"""
    told = json.loads(n.cli("localauthority", kind, "show", "-output", "json"))
    return {slot: state["authority_id"] for slot, state in told.items() if state}


def issuer(cert):
    """The authority that has signed a certificate file, by its key id."""
    text = tool("openssl", "x509", "-in", cert, "-noout", "-ext", "authorityKeyIdentifier")
    return re.search(r"((?:[0-9A-F]{2}:)+[0-9A-F]{2})", text)[1].replace(":", "").lower()


def mint(w, n, name):
    """An X.509-SVID by that node -> its file"""
    return w.mint(n, name, "spiffe://example.org/" + name)[0]


def kid(n):
    """Of a JWT-SVID by that node."""
    token = n.cli("jwt", "mint", "-spiffeID", "spiffe://example.org/j", "-audience", "a").strip()
    head = token.split(".")[0]
    return json.loads(base64.urlsafe_b64decode(head + "=" * (-len(head) % 4)))["kid"]


def shown(w, n):
    """The certificate that the node shows at its port -> its file"""
    out = run(["openssl", "s_client", "-connect", "127.0.0.1:%d" % n.port, "-alpn", "h2", "-showcerts", "-no-CAfile"],
              stdin="")[1]
    return w.write("shown-" + n.name + ".pem", re.search(r"-----BEGIN.*?END CERTIFICATE-----\n", out, re.S)[0])
