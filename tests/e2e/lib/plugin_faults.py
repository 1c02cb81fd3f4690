# SPDX-License-Identifier: Apache-2.0
"""Servers and clusters whose plugins hang, and probes of their health."""
import base64
import contextlib
import json
import re
import urllib.error
import urllib.request

from cluster import Cluster
from lib import PATIENCE, TD, until
from plugins import Plugin

STALLED, RECOVERED = "does not sign; other members sign instead if they can", "Signing plugins are responding again"
MINT_JWT = {"id": {"trust_domain": TD, "path": "/web"}, "audience": ["x"]}
COMPOSE = "ComposeWorkloadX509SVID ComposeWorkloadJWTSVID"
HEALTH = 'health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "%d" }\n'
METRICS = 'telemetry { Prometheus { host = "127.0.0.1" port = %d } }\n'


def page(port, path):
    """-> (status, body)"""
    try:
        with urllib.request.urlopen("http://127.0.0.1:%d%s" % (port, path), timeout=10 * PATIENCE) as got:
            return got.status, got.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


def edit_config(process, pattern, text):
    with open(process.conf, encoding="utf-8") as f:
        old = f.read()
    with open(process.conf, "w", encoding="utf-8") as f:
        f.write(re.sub(pattern, lambda _: text, old, count=1))


def use_key_manager(server, plugin):
    edit_config(server, 'KeyManager "disk".*', plugin.block)
    return server


class PluginCluster(Cluster):
    """Each node has its own plugin process, `node.plugin`. name_of: the plugin's name at a node."""

    def __init__(self, w, kind, name_of=lambda node: "own", limits="", **more):
        self.kind, self.name_of = kind, name_of
        super().__init__(w, env={"TREFOIL_SET": limits + "sign.probe_ms=2000"}, metrics=True, **more)
        until("each node signs with its own key", lambda: len(set(map(key_id, self.nodes))) == len(self.nodes), 30)
        self.exchange_reports()

    def prepared(self, node):
        folder = node.name + "-plugin"
        node.plugin = Plugin(self.world, self.kind, folder)
        node.plugin.block = node.plugin.block.replace('"%s"' % folder, '"%s"' % self.name_of(node))
        if self.kind == "KeyManager":
            return use_key_manager(node, node.plugin)
        edit_config(node, "plugins {", "plugins {\n" + node.plugin.block)
        return node


def mint(node):
    """-> a JWT-SVID, or None"""
    with contextlib.closing(node.link()) as link:
        answers, code, _, _ = link.call("SVID.MintJWTSVID", [MINT_JWT])
    return answers[0]["svid"]["token"] if code == 0 else None


def key_id(node):
    jwt = mint(node)
    return jwt and json.loads(base64.urlsafe_b64decode(jwt.split(".")[0] + "=="))["kid"]


def real_calls(node, path="/web"):
    """A composer's calls without the probes. A KeyManager cannot tell them apart."""
    return [call for call in node.plugin.calls("ComposeWorkloadJWTSVID") if call["spiffe_id"].endswith(path)]
