# SPDX-License-Identifier: Apache-2.0
"""A mock of Kubernetes' Pod Certificates API, and settings for its signer."""
import json
import time

from lib import until
from mock_api import MockApi
from psat import reach

GROUP, SIGNER, LOCAL = "/apis/certificates.k8s.io/", "example.org/svid", "example.org:svid:example.org"
FAST = "pod_certificates.delay_ms=300,pod_certificates.bundles_ms=300,pod_certificates.wait_s=3,kube.watch_s=2"


def block(kubeconfig, more=""):
    return 'pod_certificates { signer_name = "%s" %s clusters = { "demo" = { namespaces = ["prod"] %s } } }' % (
        SIGNER, more, reach(kubeconfig))


def problems(server):
    found = json.loads(server.cli("status", "-output", "json", code=None)[1])["problems"]
    return "\n".join(problem["text"] for problem in found if problem["code"] == "pod_certificates")


def await_problem(server, phrase):
    until("the status has %r" % phrase, lambda: phrase in problems(server), 10)


class Mock:
    """Serves the API in `versions`, and one pod. Its watches have no events. `written` has each changed object."""

    def __init__(self, w):
        self.versions, self.objects, self.written = [], {}, []
        server = MockApi(lambda r: self.respond(r.command, r.path, r.json()))
        self.kubeconfig = w.write("kubeconfig", server.kubeconfig())

    def add(self, name, **spec):
        self.objects[name] = {
            "kind": "PodCertificateRequest", "metadata": {"name": name, "namespace": "prod", "uid": name},
            "spec": {"signerName": SIGNER, "podName": "p", "podUID": "u", "serviceAccountName": "web", "nodeName": "n",
                     "nodeUID": "n", "maxExpirationSeconds": 3600, **spec}}

    def answer(self, name):
        return until(name + " is answered", lambda: self.objects[name].get("status"), 15)

    def respond(self, method, path, body):
        if path.startswith("/api/"):
            return 200, {"metadata": {"uid": "u"}, "spec": {"nodeName": "n", "serviceAccountName": "web"}}
        version, *rest = path.removeprefix(GROUP).removesuffix("/status").split("/")
        if version not in self.versions:
            return 404, {}
        if not rest:
            return 200, {"resources": [{"name": "podcertificaterequests"}, {"name": "clustertrustbundles"}]}
        if "watch=1" in path:
            time.sleep(0.2)
            return 200, {"type": "BOOKMARK", "object": {}}
        if method == "GET" and "metadata.name%3D" in path:
            return 200, {"items": [self.objects[path.split("%3D")[1]]]}
        if method == "GET":
            items = [o for o in list(self.objects.values()) if o["kind"].lower() in path]
            if version == "v1":
                items = [{**o, "spec": {k: v for k, v in o["spec"].items() if k != "pkixPublicKey"}} for o in items]
            return 200, {"kind": "List", "metadata": {"resourceVersion": "1"}, "items": items}
        name = body["metadata"].get("name", rest[-1])
        changed = {**self.objects.get(name, {}), "apiVersion": "certificates.k8s.io/" + version, **body}
        self.written.append(changed)
        self.objects[name] = changed
        return 200, changed
