# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Configures the registrar, and checks the entries of pods."""
import json

from kube import CORE


def registrar(more="", **clusters):
    """NAME=the path of a kubeconfig."""
    return "registrar { kubernetes { clusters = { %s } %s } }" % (
        ", ".join('"%s" = { kube_config_file = "%s" }' % c for c in clusters.items()), more)


def entries(s):
    """Those of the registrar, by id."""
    shown = json.loads(s.cli("entry", "show", "-output", "json"))["entries"]
    return {e["id"]: e for e in shown if e["id"].startswith("registrar.")}


# Short periods: of the comparison with the stored entries, of a watch, and of the silence that aborts a watch.
QUICK = {"TREFOIL_SET": "registrar.look_ms=500,kube.watch_s=2,kube.silent_ms=4000"}
TELEMETRY = ' telemetry { Prometheus { host = "127.0.0.1" port = %d } }'


def path(id):
    return "spiffe://%s%s" % (id["trust_domain"], id["path"])


def annotated(kube, name, id, namespace="production", account="web-server", node="node-1", **annotations):
    """A pod with the annotation, on a node; -> its UID."""
    kube.account(namespace, account)
    if node:
        kube.call("POST", CORE + "nodes", {"metadata": {"name": node}}, 409)
    spec = {"serviceAccountName": account, "containers": [{"name": "c", "image": "i"}], **({"nodeName": node} if node else {})}
    pod = kube.call("POST", CORE + "namespaces/%s/pods" % namespace, {"metadata": {"name": name, "annotations": {"spiffe.io/spiffe-id": id, **annotations}}, "spec": spec})
    return pod["metadata"]["uid"]


def is_right(s, pods, cluster="demo"):
    """Each pod has its entry, and nobody else has one."""
    want = {"registrar.%s.%s" % (cluster, uid) for uid, p in pods.objects["Pod"].items() if p["spec"].get("nodeName")}
    have = {id for id in entries(s) if id.startswith("registrar.%s." % cluster)}
    return want == have
