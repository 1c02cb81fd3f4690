# SPDX-License-Identifier: Apache-2.0
"""Runs Helm with the chart in deploy/helm/trefoil."""
import json
import os

from lib import ROOT, TD, check, has, load_pyyaml, peer_tool, run, tool

CHART = ROOT + "/deploy/helm/trefoil"
VERSIONS = "helm", "helm3"
RECIPIENT = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"


def objects(text):
    """Returns the objects of a manifest by kind and name."""
    yaml = load_pyyaml()
    return {(o["kind"], o["metadata"]["name"]): o for o in yaml.load_all(text, yaml.CSafeLoader) if o}


def old_deploy(w, commit):
    """Returns a copy of the directory `deploy` of an earlier commit."""
    tool("git", "-C", ROOT, "archive", "--prefix=%s/" % commit, "-o", w.dir + "/old.tar", commit, "deploy")
    tool("tar", "-xf", w.dir + "/old.tar", "-C", w.dir)
    return "%s/%s/deploy" % (w.dir, commit)


class Helm:
    """The release `trefoil` in one namespace. The chart comes from an archive like the one in a release of Trefoil."""

    def __init__(self, w, program="helm", kube=None, namespace="identity"):
        self.world, self.namespace, self.chart = w, namespace, w.dir + "/trefoil.tgz"
        self.argv = [peer_tool(program), "--namespace=" + namespace]
        self.env = {"HELM_%s_HOME" % name: w.dir + "/helm" for name in ("CACHE", "CONFIG", "DATA")}
        self.env.update(KUBECONFIG=kube.config("helm", kube.admin) if kube else os.devnull,
                        KUBECACHEDIR=w.dir + "/kubectl")
        if not os.path.exists(self.chart):
            tool("tar", "-czhf", self.chart, "-C", os.path.dirname(CHART), "trefoil")

    def attempt(self, *words):
        return run(self.argv + list(words), env={**os.environ, **self.env})

    def run(self, *words):
        status, out, err = self.attempt(*words)
        check(status == 0, lambda: "helm %s: %s%s" % (" ".join(words), out, err))
        return out

    def arguments(self, settings, values=None):
        """settings: NAME=VALUE for --set, or flags."""
        words = ["trefoil", self.chart, "--set=trustDomain=" + TD]
        if values:
            words.append("--values=" + self.world.write("values.json", json.dumps(values)))
        return words + [word if word.startswith("-") else "--set=" + word for word in settings]

    def install(self, *settings, values=None):
        """Installs or upgrades the release. Returns Helm's output with the notes."""
        return self.run("upgrade", "--install", "--create-namespace", *self.arguments(settings, values))

    def template(self, *settings, values=None):
        return self.run("template", *self.arguments(("--kube-version=1.34.0", *settings), values))

    def refuses(self, command, settings, *phrases, values=None):
        status, _, err = self.attempt(*command.split(), *self.arguments(settings.split(), values))
        check(status != 0, "helm %s accepted %s" % (command, settings or values))
        has("the error for %s" % (settings or values), err, *phrases)
        check(err.count("Error:") == 1 and err.count("\n- ") <= 1, "more than one error: " + err)
