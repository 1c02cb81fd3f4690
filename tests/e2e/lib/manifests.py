# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Applies the manifests of deploy/kubernetes."""
import functools
import os
import shutil

from kube import CORE
from lib import OUR_AGENT, ROOT, VERSION, until
from page_text import PageText
from web import Web
from workload_attestors import certificate

MANIFESTS = ROOT + "/deploy/kubernetes"
SET = "/apis/apps/v1/namespaces/spire/statefulsets/trefoil"


@functools.cache
def kubelet_api(machine):
    """The machine's mock of the kubelet's API. An agent is not ready without it."""
    web = Web(machine.world, certificate(machine.world, "node-1"), port=10250)
    web.serve("/pods", {"items": []})
    return web


def start_agent(machine, space="spire", program=OUR_AGENT):
    """The pod of the agents' DaemonSet; it starts when the servers have published their bundle."""
    until("the bundle is published", lambda: machine.kube.call("GET", CORE + "namespaces/%s/configmaps/spire-bundle" % space).get("data"), 30)
    kubelet_api(machine)
    agent = machine.daemon("spire-agent", space, (program, ["/opt/spire/bin/spire-agent", "run"]))
    until("the agent is ready", lambda: agent.ready, 60, (lambda: agent.starts > 1, agent.log))
    return agent


def shown(heading, page="docs/kubernetes/install.md"):
    """The first sample under a heading of the page."""
    return PageText(page).samples[heading][0]


def overlay(w):
    """The overlay of the page, next to a clone, with another namespace. -> its directory"""
    os.makedirs(w.dir + "/own/trefoil")
    shutil.copytree(ROOT + "/deploy", w.dir + "/own/trefoil/deploy")
    text = shown("Install with the manifests", "docs/kubernetes/manifests.md")
    text = text.replace("\nnamespace: spire\n", "\nnamespace: identity\n")
    return os.path.dirname(w.write("own/kustomization.yaml", text.replace("VERSION", VERSION)))
