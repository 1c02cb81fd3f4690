# SPDX-License-Identifier: Apache-2.0
"""BundlePublisher "k8s_clustertrustbundle"."""
from kube import ROLES, Kube
from lib import SERVER, has, run, same, test, until
from pod_certificates import GROUP, Mock
from problems import clears, shows
from publish_destinations import prepare

SIGNER, SIGNED = "example.org/ca", "example.org:ca:bundle"
OBJECTS = GROUP + "v1beta1/clustertrustbundles/"
QUICK = {"TREFOIL_SET": "job.speed=25,publish.retry_ms=300,publish.check_ms=1,publish.repeat_ms=1"}


def plugin(*clusters):
    return 'BundlePublisher "k8s_clustertrustbundle" { plugin_data { clusters = { %s } } }' % " ".join(clusters)


def cluster(name, kubeconfig="", signer=""):
    return '"%s" = { cluster_trust_bundle_name = "%s" signer_name = "%s" kubeconfig_path = "%s" }' % (
        name or "a", name, signer, kubeconfig)


@test("trust-bundle-mistakes")
def mistakes(w):
    """A name that Kubernetes would reject stops the start. A cluster without the API is a problem in the status."""
    for clusters, phrase in (([cluster("")], "missing cluster_trust_bundle_name"),
                             ([cluster(SIGNED)], "needs a signer_name"),
                             ([cluster("example.org:cab", signer=SIGNER)], "must begin with"),
                             ([cluster("b"), cluster("b")], "is configured twice")):
        status, out, err = run([SERVER, "validate", "-config", w.server(plugins=plugin(*clusters)).conf])
        same("the exit status for " + phrase, status, 1)
        has("the error", out + err, phrase)
    s = w.server(plugins=plugin(cluster("b", Mock(w).kubeconfig)), env=QUICK).start()
    shows(s, "publisher_failing", "it needs Kubernetes 1.37")


@test("trust-bundle-kubernetes", limit=240, needs="kube")
def kubernetes(w):
    """The objects follow rotations and are repaired, with the permissions in the manual."""
    kube = Kube(w, flags=["--feature-gates=ClusterTrustBundle=true", "--runtime-config=certificates.k8s.io/v1beta1"])
    kube.account("spire", "server")
    config, names = kube.config("server", kube.token(account="server", audience=None)), (SIGNED, "plain")

    def grant(role, resource, verbs, resource_names):
        rule = {"apiGroups": ["certificates.k8s.io"], "resources": [resource], "verbs": verbs,
                "resourceNames": resource_names}
        kube.call("POST", ROLES + "clusterroles", {"metadata": {"name": role}, "rules": [rule]})
        kube.call("POST", ROLES + "clusterrolebindings", {
            "metadata": {"name": role}, "roleRef": {"kind": "ClusterRole", "name": role},
            "subjects": [{"kind": "ServiceAccount", "name": "server", "namespace": "spire"}]})

    def spec(name):
        return (kube.call("GET", OBJECTS + name, None, 404) or {}).get("spec", {})

    def patch(pem):
        kube.call("PATCH", OBJECTS + SIGNED, {"spec": {"trustBundle": pem}})

    def converge(when):
        until("both objects have the bundle " + when,
              lambda: {spec(name).get("trustBundle") for name in names} == {s.cli("bundle", "show")}, 30)

    s = w.server(plugins=plugin(cluster(SIGNED, config, SIGNER), cluster("plain", config)), env=QUICK).start()
    shows(s, "publisher_failing", "the account's role needs")
    grant("write", "clustertrustbundles", ["create", "patch"], names)
    grant("attest", "signers", ["attest"], [SIGNER])
    converge("with SPIRE's role, which cannot read")
    same("the signers", [spec(name).get("signerName") for name in names], [SIGNER, None])
    managers = [field["manager"] for field in kube.call("GET", OBJECTS + SIGNED)["metadata"]["managedFields"]]
    same("the field managers", managers, ["spire-bundlepublisher-k8s_clustertrustbundle"])

    grant("read", "clustertrustbundles", ["get"], names)
    old, authority = s.cli("bundle", "show"), s.active_authority()["authority_id"]
    prepare(s)
    converge("with two CAs")
    s.cli("ca", "rotate", "-emergency", "-yes")
    converge("after a rotation")
    same("the old CA, " + authority, old in spec(SIGNED)["trustBundle"], False)
    patch(old)
    converge("after a patch")
    for name in names:
        kube.call("DELETE", OBJECTS + name)
    converge("after a deletion")

    theirs = w.server("other", home="other").start().cli("bundle", "show")
    patch(theirs)
    prepare(s)
    shows(s, "publisher_failing", "refusing to replace another cluster's trust bundle")
    same("the other cluster's bundle", spec(SIGNED)["trustBundle"], theirs)
    kube.call("DELETE", OBJECTS + SIGNED)
    converge("after the remedy")
    clears(s, "publisher_failing")
