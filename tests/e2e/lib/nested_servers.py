# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Servers in several levels of one trust domain."""
import json
import os

from lib import OWN_UID, Fail, create_entry, same, tool

BELOW = 'UpstreamAuthority "spire" { plugin_data { server_address = "127.0.0.1" server_port = %d workload_api_socket = "%s" } }'


class Level:
    """A server, and the agent that attests with it."""

    def __init__(self, w, name, binary, above=None):
        plugins = BELOW % (above.server.port, above.agent.sock) if above else ""
        self.name, self.above, self.world = name, above, w
        self.server = w.server(name, plugins=plugins, binary=binary, home=name)

    def start(self):
        self.server.start(60)
        token = json.loads(self.server.cli("token", "generate", "-output", "json"))["value"]
        self.agent = self.world.agent(self.server, self.name + "-agent").start(token)
        self.agent_id = self.agent.id(self.server)
        return self

    def admit(self, name):
        """The server `name` below may come: our agent gives it its identity."""
        create_entry(self.server, name, self.agent_id, OWN_UID, more=["-downstream"])
        self.agent.wait_x509(name)

    def bundle(self):
        return json.loads(self.server.cli("bundle", "show", "-output", "json"))

    def roots(self):
        return self.bundle()["x509_authorities"]

    def kids(self):
        return {k["key_id"] for k in self.bundle()["jwt_authorities"]}

    def active(self, kind="x509"):
        return json.loads(self.server.cli("localauthority", kind, "show", "-output", "json"))["active"]

    def authority(self, kind, verb, *args):
        out = json.loads(self.server.cli("localauthority", kind, verb, *args, "-output", "json"))
        return next(iter(out.values()))["authority_id"]


def tree(w, *binaries, workload="web"):
    levels = []
    for i, binary in enumerate(binaries):
        level = Level(w, "level%d" % i, binary, levels[-1] if levels else None)
        if levels:
            levels[-1].admit(level.name)
        levels.append(level.start())
    if workload:
        create_entry(levels[-1].server, workload, levels[-1].agent_id, OWN_UID)
        levels[-1].agent.wait_x509(workload)
    return levels


def svid(w, leaf, root):
    """The workload's chain at the lowest level leads to the root, by the root's bundle. -> the number of its certificates"""
    folder = w.dir + "/svid"
    os.makedirs(folder, exist_ok=True)
    leaf.agent.api("fetch", "x509", "-write", folder, code=0)
    bundle = w.write("root.pem", root.server.cli("bundle", "show"))
    tool("openssl", "verify", "-CAfile", bundle, "-untrusted", folder + "/svid.0.pem", folder + "/svid.0.pem")
    same("the bundle at the lowest level", open(folder + "/bundle.0.pem").read().split(), open(bundle).read().split())
    return open(folder + "/svid.0.pem").read().count("BEGIN CERTIFICATE")


def verifies(w, leaf, root):
    try:
        svid(w, leaf, root)
        return True
    except Fail:
        return False
