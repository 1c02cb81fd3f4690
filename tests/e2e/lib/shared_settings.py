# SPDX-License-Identifier: Apache-2.0
"""Changes the shared settings, and reads what each member uses."""
import json
import os
import shutil

from cluster import Cluster
from issuers import x509
from lib import SERVER, TD, same, tool, until

RESTART = "Restarting to apply the shared settings"


def refused(node, *words, code=1):
    status, out, err = node.cli(*words, code=None)
    same("exit status of %s\n%s%s" % (" ".join(words), out, err), status, code)
    return err


def stored(node):
    shown = json.loads(node.cli("settings", "show", "-output", "json"))
    return {setting["key"]: setting["value"] for setting in shown["settings"]}


def problems(node):
    status = json.loads(node.cli("status", "-output", "json"))
    return {p["code"]: p["text"] for p in status["problems"] if p["code"].startswith("settings_")}


def running(node, key):
    """The value with which the node runs."""
    members = node.call("Settings.Diagnostics")["members"]
    facts = next(member["facts"] for member in members if member["name"] == node.name)
    return next(setting.get("value", "") for setting in facts["shared_settings"] if setting["key"] == key)


def roots(node):
    return node.cli("bundle", "show").count("BEGIN CERTIFICATE")


def restarts(node):
    return node.log().count(RESTART)


def make_pki(w, name="pki"):
    tool(SERVER, "upstreamauthority", "init", "-trustDomain", TD, os.path.join(w.dir, name))
    return os.path.join(w.dir, name, "node")


class Apart(Cluster):
    """Each node runs in its own directory, so that a relative path names another file on each."""

    def prepared(self, node):
        node.home = os.path.dirname(node.sock)
        node.argv = ["env", "-C", node.home] + node.argv
        return node


UPSTREAM = ["plugins.UpstreamAuthority.disk.plugin_data.%s_file_path=upstream/%s" % pair
            for pair in (("cert", "ca.crt"), ("key", "ca.key"), ("bundle", "root.crt"))]


def give_upstream(node, files):
    shutil.copytree(files, node.home + "/upstream", dirs_exist_ok=True)


def first_answer(node, token):
    """The first status other than 503 from a node that is starting."""
    def answer():
        try:
            status = x509(node, token)[0]
        except OSError:
            return None
        return status != 503 and status
    return until("%s answers" % node.name, answer, 30)
