# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501,E731
"""Renders SPIRE's Helm chart with Trefoil's values."""
import json
import os

from lib import ROOT, TD, load_pyyaml, peer_tool, tool

CHART, REAL = ROOT + "/deploy/kubernetes/chart", os.environ.get("SPIRE_CHART")
LABELS = {"app.kubernetes.io/name": "server", "app.kubernetes.io/instance": "spire", "app.kubernetes.io/component": "server"}
FILE = {
    "health_checks": {"bind_address": "0.0.0.0", "bind_port": "8080", "listener_enabled": True, "live_path": "/live", "ready_path": "/ready"},
    "plugins": {
        "BundlePublisher": [{"k8s_configmap": {"plugin_data": {"clusters": [{"chart-internal": {
            "configmap_key": "bundle.spiffe", "configmap_name": "spire-bundle", "format": "spiffe", "namespace": "spire"}}]}}}],
        "DataStore": [{"sql": {"plugin_data": {"connection_string": "dbname=spire user=spire host=none port=5432", "database_type": "postgres"}}}],
        "KeyManager": [{"disk": {"plugin_data": {"keys_path": "/run/spire/data/keys.json"}}}],
        "NodeAttestor": [{"k8s_psat": {"plugin_data": {"clusters": [{"example-cluster": {"service_account_allow_list": ["spire:spire-agent"]}}]}}}]},
    "server": {"bind_address": "0.0.0.0", "bind_port": "8081", "data_dir": "/run/spire/data", "log_level": "info", "ca_key_type": "rsa-2048",
               "ca_subject": [{"country": ["ARPA"], "organization": ["Example"], "common_name": "example.org"}], "trust_domain": TD}}


def stand_in(values):
    """The names that the chart gives, and its places for what it has values for."""
    server, mount = values["spire-server"], lambda name, path: {"name": name, "mountPath": path}
    probe = lambda kind: {"httpGet": {"path": "/live" if kind == "livenessProbe" else "/ready", "port": "healthz"}, **server[kind]}
    container = {
        "name": "spire-server", "image": "%s:%s" % (server["image"]["repository"], server["image"]["tag"]), "env": server["extraEnv"],
        "args": ["-expandEnv", "-config", "/run/spire/config/server.conf"], "livenessProbe": probe("livenessProbe"), "readinessProbe": probe("readinessProbe"),
        "ports": [{"name": "grpc", "containerPort": 8081}, {"name": "healthz", "containerPort": 8080}],
        "volumeMounts": [mount("socket", "/tmp/spire-server/private"), mount("config", "/run/spire/config"), mount("spire-data", "/run/spire/data"),
                         *server["extraVolumeMounts"], mount("tmp", "/tmp")]}
    group, meta = "rbac.authorization.k8s.io", lambda name: {"name": name, "namespace": "spire"}
    subjects = [{"kind": "ServiceAccount", "name": "spire-server", "namespace": "spire"}]
    return [
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": meta("spire-server")},
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta("spire-server"), "data": {"server.conf": json.dumps(FILE, indent=2) + "\n"}},
        {"apiVersion": group + "/v1", "kind": "ClusterRole", "metadata": {"name": "spire-spire-server"}, "rules": [
            {"apiGroups": ["authentication.k8s.io"], "resources": ["tokenreviews"], "verbs": ["create"]},
            {"apiGroups": [""], "resources": ["nodes", "pods"], "verbs": ["get"]}]},
        {"apiVersion": group + "/v1", "kind": "ClusterRoleBinding", "metadata": {"name": "spire-spire-server"}, "subjects": subjects,
         "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "spire-spire-server"}},
        {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {**meta("spire-server"), "labels": LABELS}, "spec": {
            "replicas": server["replicaCount"], "serviceName": "spire-server", "selector": {"matchLabels": LABELS},
            "template": {"metadata": {"labels": LABELS}, "spec": {
                "serviceAccountName": "spire-server", "securityContext": {"runAsUser": 1000, "runAsGroup": 1000}, "containers": [container],
                "terminationGracePeriodSeconds": server["terminationGracePeriodSeconds"], "topologySpreadConstraints": server["topologySpreadConstraints"],
                "volumes": [{"name": "socket", "emptyDir": {}}, {"name": "tmp", "emptyDir": {}}, {"name": "config", "configMap": {"name": "spire-server"}},
                            *server["extraVolumes"]]}},
            "volumeClaimTemplates": [{"metadata": {"name": "spire-data"}, "spec": {
                "accessModes": [server["persistence"]["accessMode"]], "resources": {"requests": {"storage": server["persistence"]["size"]}}}}]}}]


def rendered():
    if REAL:
        return tool(peer_tool("helm"), "template", "spire", REAL, "-n", "spire", "--no-hooks", "-f", CHART + "/values.yaml")
    yaml = load_pyyaml()
    with open(CHART + "/values.yaml") as f:
        return yaml.safe_dump_all(stand_in(yaml.safe_load(f)))
