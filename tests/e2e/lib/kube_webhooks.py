# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501,E731
"""Webhooks and API services of Kubernetes that hold a CA bundle."""
import base64

HOOKS, SERVICES = "/apis/admissionregistration.k8s.io/v1/", "/apis/apiregistration.k8s.io/v1/apiservices"


def webhook(kube, kind, name, labelled, *hooks):
    one = lambda hook: {"name": hook, "clientConfig": {"url": "https://127.0.0.1:1/"}, "sideEffects": "None", "admissionReviewVersions": ["v1"]}
    kube.call("POST", HOOKS + kind, {"metadata": {"name": name, "labels": {"spiffe.io/webhook": str(labelled).lower()}}, "webhooks": [one(h) for h in hooks]})


def api_service(kube):
    kube.call("POST", SERVICES, {
        "metadata": {"name": "v1.example.org", "labels": {"spiffe.io/api": "true"}},
        "spec": {"group": "example.org", "version": "v1", "groupPriorityMinimum": 1000, "versionPriority": 10,
                 "service": {"namespace": "spire", "name": "x"}}})


def bundles(kube, path):
    """caBundle of each webhook, or of the API service."""
    found = kube.call("GET", path)
    holders = [h["clientConfig"] for h in found["webhooks"]] if "webhooks" in found else [found["spec"]]
    return [base64.b64decode(h.get("caBundle", "")).decode() for h in holders]
