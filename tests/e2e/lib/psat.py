# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Configures the NodeAttestor "k8s_psat", and attests agents with it."""
import base64
import json

from lib import TD

OK, INTERNAL = 0, 13
FALLBACK = "attested a known agent by its token's signature"
KEYS_READ = "Loaded the token signing keys of a Kubernetes cluster"
PLUGIN = """NodeAttestor "k8s_psat" { plugin_data { clusters = { demo = {
    service_account_allow_list = ["spire:spire-agent"] kube_config_file = "%s" } } } }"""
ALLOWED = 'service_account_allow_list = ["spire:spire-agent"]'


def plugin(**clusters):
    """NAME=what stands in its block."""
    return 'NodeAttestor "k8s_psat" { plugin_data { clusters = { %s } } }' % ", ".join('"%s" = { %s }' % c for c in clusters.items())


def reach(path):
    return 'kube_config_file = "%s"' % path


def attest_request(token, cluster, csr):
    payload = base64.b64encode(json.dumps({"cluster": cluster, "token": token}).encode()).decode()
    return {"params": {"data": {"type": "k8s_psat", "payload": payload}, "params": {"csr": csr}}}


def attest(w, s, token, cluster="demo", csr=None):
    """Our own client -> (the SPIFFE ID, or None, code, text)"""
    request = attest_request(token, cluster, csr or w.csr("probe")[0])
    link = s.link("tcp")
    answers, code, text, _ = link.call("Agent.AttestAgent", [request])
    link.close()
    return "spiffe://%s%s" % (TD, answers[0]["result"]["svid"]["id"]["path"]) if code == 0 else None, code, text
