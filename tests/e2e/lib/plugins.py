# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501,E731
"""Configures and controls the test plugin, plugin.py."""
import base64
import json
import os
import re
import time

from lib import HERE, OUR_AGENT, Fail

BY_PLUGIN = "own:uid:%d" % os.getuid()


def our_agent(w, server, *blocks, **more):
    """Each block stands in the place of the usual one of its type."""
    agent = w.agent(server, binary=OUR_AGENT, **more)
    with open(agent.conf, encoding="utf-8") as f:
        text = f.read()
    for block in blocks:
        text = text.replace(re.search(block.split()[0] + " .*", text).group(), block)
    w.write(os.path.basename(agent.conf), text)
    agent.env["TMPDIR"] = w.dir
    return agent


PLUGIN = HERE + "/plugin.py"
BLOCK = '%s "own" { plugin_cmd = "%s" plugin_args = [%s] %s plugin_data { %s } }'


class Plugin:
    def __init__(self, w, kind="NodeAttestor", name="own", more="", data="# a comment\n  anything = true", line=None):
        self.folder = os.path.join(w.dir, name)
        os.makedirs(self.folder, exist_ok=True)
        arguments = ", ".join('"%s"' % a for a in [kind, self.folder] + ([line] if line else []))
        self.block = (BLOCK % (kind.replace("Agent", ""), PLUGIN, arguments, more, data)).replace('"own"', '"%s"' % name)

    def read(self, name):
        try:
            with open(os.path.join(self.folder, name), encoding="utf-8") as f:
                return f.read()
        except FileNotFoundError:
            return ""

    @property
    def pid(self):
        return int(self.read("pid"))

    def calls(self, method):
        return [value for called, value in map(json.loads, self.read("calls").splitlines()) if called == method]

    def folder_of_sockets(self):
        return self.calls("StartStream")[-1]["address"].rsplit("/", 1)[0]

    def go_wrong(self, what, name="fault"):
        """What plugin.py does wrong from now on; None: nothing any more."""
        path = os.path.join(self.folder, name)
        if what is None:
            os.unlink(path)
        else:
            with open(path + "~", "w", encoding="utf-8") as f:
                f.write(what)
            os.rename(path + "~", path)


def attest(w, server, name, response=None, timeout=40):
    """-> (answers, code, text)"""
    b64 = lambda text: base64.b64encode(text.encode()).decode()
    csr, _ = w.csr(name)
    for _ in range(20):  # attestations are limited to one a second
        link = server.link("tcp", timeout)
        try:
            result = link.call("Agent.AttestAgent", [{"params": {"data": {"type": "own", "payload": b64(name)}, "params": {"csr": csr}}},
                                                     {"challenge_response": b64(response or name)}])
        finally:
            link.close()
        if result[1] != 8:
            return result[:3]
        time.sleep(0.2)
    raise Fail("the rate limit holds")


def alive(pid):
    try:
        os.kill(pid, 0)
        return True
    except ProcessLookupError:
        return False
