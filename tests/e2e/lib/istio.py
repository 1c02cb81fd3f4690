# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""A client of Istio's certificate service, and a server that provides it."""
from kube import Kube
from lib import ROOT, TD, same

REFUSED = (16, "request authenticate failure")


def ask(w, server, token, name="proxy", cluster="Kubernetes"):
    """As a proxy does -> the elements of the chain, code, text"""
    der, _ = w.csr(name, "spiffe://%s/ns/admin/sa/root" % TD)
    csr = "-----BEGIN CERTIFICATE REQUEST-----\n%s\n-----END CERTIFICATE REQUEST-----\n" % der
    link = server.link("tcp")
    try:
        answers, code, text, _ = link.call("Istio.CreateCertificate", [{"csr": csr, "validity_duration": 86400}],
                                           [("authorization", "Bearer " + token), ("clusterid", cluster)])
    finally:
        link.close()
    return answers[0]["cert_chain"] if code == 0 else [], code, text


class Mesh:
    """A Kubernetes cluster, with the server's account in it, and a pod of `web` in `production`."""

    def __init__(self, w, role=True):
        self.world, self.kube = w, Kube(w)
        self.kube.account("spire", "spire-server")
        if role:
            self.kube.apply(ROOT + "/deploy/kubernetes/attestation.yaml")
        self.conf = self.kube.config("server", self.kube.token(account="spire-server", audience=None))
        self.pod("web-1", "web")

    def pod(self, name, account, namespace="production"):
        self.kube.pod(name, account=account, namespace=namespace)

    def token(self, pod="web-1", account="web", namespace="production", audience="istio-ca"):
        return self.kube.token(pod, audience, account, namespace)

    def block(self, *names):
        """istio {} for servers of these names."""
        return 'istio { dns_names = [%s] clusters = { "Kubernetes" = { namespaces = ["production"] kube_config_file = "%s" } } }' % (
            ", ".join('"%s"' % n for n in names or ("spire-server",)), self.conf)

    def ask(self, server, token, name="proxy"):
        return ask(self.world, server, token, name)

    def saved(self, server, name):
        """A certificate, as files -> (the leaf, what it trusts)"""
        chain, code, text = self.ask(server, self.token(), name)
        same("a certificate for " + name, (code, text), (0, ""))
        return self.world.write(name + "-leaf.pem", "".join(chain[:-1])), self.world.write(name + "-roots.pem", chain[-1])
