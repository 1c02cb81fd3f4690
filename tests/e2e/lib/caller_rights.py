# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Probes the rights of agents and administrators, also after their CA is replaced."""
import base64
import json
import os
import time

from lib import Fail, answer, tool, until

ENTRIES = "Entry.GetAuthorizedEntries"
DENIED, UNAVAILABLE, UNAUTHENTICATED = 7, 14, 16


def code(server, method, who, request=None):
    """The code of one call on a new connection; "refused" if there is none."""
    try:
        link = server.link(who)
    except OSError:
        return "refused"
    try:
        return link.call(method, [request or {}])[1]
    except OSError:
        return "refused"
    finally:
        link.close()


def renew(w, server, name, who):
    """The agent renews its SVID -> (certificate file, key file)"""
    csr, key = w.csr(name)
    for _ in range(20):  # signatures are limited
        link = server.link(who)
        result = link.call("Agent.RenewAgent", [{"params": {"csr": csr}}])
        link.close()
        if result[1] != 8:
            break
        time.sleep(0.2)
    return w.save_chain(name, answer(result, "RenewAgent")["svid"]["cert_chain"]), key


def replace_authority(server, agent=None):
    """A new X.509 authority is in use, after `agent` has learned of it -> the id of the old one."""
    old = server.call("LocalAuthority.GetX509AuthorityState")["active"]["authority_id"]
    new = server.call("LocalAuthority.PrepareX509Authority")["prepared_authority"]["authority_id"]
    if agent:
        until("the agent has both authorities", lambda: "CA #2" in agent.api("fetch", "x509")[1], 30)
    server.cli("localauthority", "x509", "activate", "-authorityID", new)
    return old


def sign(w, name, uri, cert, key, *more):
    """An SVID for `uri`, by that CA -> (certificate file, key file)"""
    out, own = "%s/%s.pem" % (w.dir, name), "%s/%s.key" % (w.dir, name)
    tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "1", "-subj", "/CN=" + name,
         "-keyout", own, "-out", out, "-CA", cert, "-CAkey", key, "-addext", "keyUsage=critical,digitalSignature",
         "-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=URI:" + uri, *more)
    return out, own


COUNT = "Entry.CountEntries"
ADMIN = "spiffe://example.org/adm"


def authority_of(w, node):
    """The X.509 authority that a node signs with -> (certificate file, key file)"""
    active = node.active_authority()["authority_id"]
    keys = json.load(open(os.path.join(node.data, "keys.json")))["keys"]
    for der in (c["asn1"] for c in node.call("Bundle.GetBundle", {"output_mask": {"x509_authorities": True}})["x509_authorities"]):
        cert = w.save_chain("ca", [der])
        if tool("openssl", "x509", "-in", cert, "-noout", "-ext", "subjectKeyIdentifier").split()[-1].replace(":", "").lower() == active:
            break
    public = tool("openssl", "x509", "-in", cert, "-noout", "-pubkey")
    for pkcs8 in keys.values():
        key = w.write("ca.key", base64.b64decode(pkcs8), "wb")
        if tool("openssl", "pkey", "-in", key, "-pubout") == public:
            return cert, key
    raise Fail("no key fits")


class Clock:
    """What a server's clock is off by."""

    def __init__(self, w, name="clock"):
        self.shim, self.path = w.preload("faultclock"), w.write(name, "%-15d" % 0)
        self.env = {"LD_PRELOAD": self.shim, "FAULTCLOCK": self.path}

    def set(self, seconds):
        with open(self.path, "r+") as f:
            f.write("%-15d" % seconds)
