# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501,E731
"""A mock API server and settings for the BundlePublisher "k8s_configmap"."""
import base64
import json
import re
import threading
import urllib.parse

from late_writes import Gate, version_of
from mock_api import MockApi, tls_context

OURS = "spire-bundlepublisher-k8s_configmap"
NAMESPACES = ("spire", "other")
TIMEOUT = 504, "request did not complete within requested timeout"


def read(path):
    with open(path) as f:
        return f.read()


def caller(request):
    subject = dict(part[0] for part in (request.connection.getpeercert() or {}).get("subject", ()))
    return subject.get("commonName") or (request.headers.get("Authorization") or "").partition("Bearer ")[2]


class Kubernetes:
    """tokens: of those who may patch. maps: (namespace, name) -> {key: (text, its manager)}.
    trouble: name of a ConfigMap -> status, or an event to wait for. readable: the account may get ConfigMaps."""

    def __init__(self, w, ca):
        self.ca, self.tokens, self.maps, self.trouble, self.seen = ca, set(), {}, {}, []
        self.reads, self.writes, self.readable = Gate(), Gate(), True
        server = MockApi(self.respond, tls=tls_context(w, ca))
        self.port, self.url = server.port, server.url

    def respond(self, request):
        status, answer = self.serve(request, request.body)
        failure = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "message": answer, "code": status}
        return status, failure if status > 299 else answer

    def serve(self, request, body):
        """-> (status, answer or message)"""
        url = urllib.parse.urlsplit(request.path)
        place = re.fullmatch("/api/v1/namespaces/([a-z0-9.-]+)/configmaps/([a-z0-9.-]+)", url.path)
        if not place:
            return 404, "the server could not find the requested resource"
        namespace, name = place.groups()
        if caller(request) not in self.tokens:
            return 401, "Unauthorized"
        if request.command == "GET":
            return self.reads.run(lambda: self.get(namespace, name), TIMEOUT) if self.readable else (403, "forbidden")
        self.seen.append(name)
        trouble = self.trouble.get(name, 0)
        if isinstance(trouble, threading.Event):
            trouble.wait()
        elif trouble:
            return trouble, "etcdserver: request timed out"
        if name == "forbidden":
            return 403, 'configmaps "forbidden" is forbidden: User "x" cannot patch resource "configmaps"'
        if namespace not in NAMESPACES:
            return 404, 'namespaces "%s" not found' % namespace
        given = json.loads(body)
        data, version = given.pop("data", None), given.get("metadata", {}).pop("resourceVersion", None)
        if request.headers.get("Content-Type") == "application/merge-patch+json":  # from the Notifier "k8sbundle"
            return self.writes.run(lambda: self.patch(namespace, name, data, version, creates=False), TIMEOUT)
        if request.headers.get("Content-Type") != "application/apply-patch+yaml":
            return 415, "the body of the request was in an unknown format"
        query = urllib.parse.parse_qs(url.query, strict_parsing=True)
        force = query.pop("force", None) == ["true"]
        if query != {"fieldManager": [OURS]}:
            return 400, "options: %r" % query
        if given != {"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": name, "namespace": namespace}} or len(data) != 1:
            return 422, "the object: %r" % given
        return self.writes.run(lambda: self.patch(namespace, name, data, version, True, force), TIMEOUT)

    def get(self, namespace, name):
        if (namespace, name) not in self.maps:
            return 404, 'configmaps "%s" not found' % name
        data = {key: text for key, (text, _) in self.maps[namespace, name].items()}
        return 200, {"metadata": {"resourceVersion": version_of(json.dumps(data))}, "data": data}

    def patch(self, namespace, name, data, version, creates, force=False):
        status, found = self.get(namespace, name)
        if status == 404 and not creates:
            return status, found
        if status == 200 and version not in (None, found["metadata"]["resourceVersion"]):
            return 409, "the object has been modified"
        here = self.maps.setdefault((namespace, name), {})
        for key, text in data.items():
            if not force and key in here and here[key][1] != OURS and here[key][0] != text:
                return 409, 'Apply failed with 1 conflict: conflict with "%s" using v1: .data.%s' % (here[key][1], key)
            here[key] = (text, OURS)
        return 200, {"kind": "ConfigMap"}

    def text(self, name, key="bundle", namespace="spire"):
        return self.maps.get((namespace, name), {}).get(key, (None,))[0]


def kubeconfig(w, name, cluster, user, context="context: {cluster: there, user: me}"):
    """In the form that kubectl writes; cluster and user are lines."""
    indent = lambda lines: "".join("    %s\n" % line for line in lines)
    return w.write(name, "apiVersion: v1\nkind: Config\nclusters:\n- cluster:\n%s  name: there\ncontexts:\n- %s\n  name: it\ncurrent-context: it\n"
                   "preferences: {}\nusers:\n- name: me\n  user:\n%s" % (indent(cluster), context, indent(user)))


def packed(path):
    return base64.b64encode(read(path).encode()).decode()


def place(name, config=None, more='format = "spiffe"', namespace="spire", key="bundle"):
    """A cluster of the plugin, called as its ConfigMap."""
    where = 'kubeconfig_path = "%s"' % config if config else ""
    return '"%s" = { configmap_name = "%s" configmap_key = "%s" namespace = "%s" %s %s }' % (name, name, key, namespace, where, more)


def plugin(*places):
    return 'BundlePublisher "k8s_configmap" { plugin_data { clusters = { %s } } }' % ",\n".join(places)
