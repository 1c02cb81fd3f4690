# SPDX-License-Identifier: Apache-2.0
"""Pod Certificates with a real API server, where the test makes the kubelet's requests, and with a mock of later API
versions. t_kubelets_certificates.py has real kubelets."""
import base64
import concurrent.futures
import datetime
import json
import pathlib
import re
import signal
import ssl

from cluster import Cluster
from helm import Helm, objects
from kube import ROLES, Kube
from lib import SERVER, TD, Process, check, create_entry, has, peer_tool, run, same, test, tool, until
from pod_certificates import FAST, GROUP, LOCAL, SIGNER, Mock, await_problem, block, problems
from psat import ALLOWED, attest, plugin, reach
from sites import authority

BUNDLES = GROUP + "v1beta1/clustertrustbundles/"
REQUESTS = GROUP + "v1alpha1/namespaces/%s/podcertificaterequests/"
PARENT = "spiffe://%s/spire/pod_certificates/demo" % TD
KEYS = {"ED25519": ["ED25519"], **{"RSA%d" % n: ["RSA", "-pkeyopt", "rsa_keygen_bits:%d" % n] for n in (3072, 4096)},
        **{"ECDSAP%d" % n: ["EC", "-pkeyopt", "ec_paramgen_curve:P-%d" % n] for n in (256, 384, 521)}}


def openssl(w, *words):
    """Returns the binary output in base64."""
    tool("openssl", *words, "-out", w.dir + "/out")
    return base64.b64encode(pathlib.Path(w.dir + "/out").read_bytes()).decode()


def new_key(w, *algorithm):
    """Writes the file `key`, and returns the public key."""
    tool("openssl", "genpkey", "-algorithm", *algorithm, "-out", w.dir + "/key")
    return openssl(w, "pkey", "-in", w.dir + "/key", "-pubout", "-outform", "DER")


def verify(w, status, bundle):
    """Returns the properties of the X509-SVID, which go-spiffe must accept."""
    same("the condition", status["conditions"][0]["type"], "Issued")
    code, out, err = run([peer_tool("podcert"), "verify", w.write("bundle.pem", bundle)], status["certificateChain"])
    check(code == 0, err)
    return json.loads(out)


def verdict(status):
    return [(condition["type"], condition["reason"]) for condition in status["conditions"]]


def explain(server, path, *more):
    code, out, err = server.cli("explain", "-spiffeID", "spiffe://%s/%s" % (TD, path), *more, code=None)
    return "%s%sexit status %d" % (out, err, code)


class Api(Kube):
    def __init__(self, w):
        super().__init__(w, flags=["--feature-gates=PodCertificateRequest=true,ClusterTrustBundle=true",
                                   "--runtime-config=certificates.k8s.io/v1alpha1,certificates.k8s.io/v1beta1",
                                   "--authorization-mode=Node", "--enable-admission-plugins=NodeRestriction"])
        self.account("spire", "spire-server")
        self.kubeconfig = self.config("server", self.token(account="spire-server", audience=None))

    def grant(self):
        """Creates the chart's role, and no other."""
        chart = objects(Helm(self.world, namespace="spire").template(
            "podCertificates.namespaces={prod}", "podCertificates.federatedBundles={b_c.org}"))
        for (kind, name), role in chart.items():
            if "pod-certificates" in name:
                self.call("POST", ROLES + kind.lower() + "s", role)

    def spec(self, name, key="ECDSAP256", namespace="prod", node="node-1"):
        """Creates a pod and its service account, and returns the specification of a request."""
        w, uid = self.world, self.pod(name, node, name, namespace)
        public = new_key(w, *KEYS[key])
        proof = openssl(w, "pkeyutl", "-sign", "-inkey", w.dir + "/key", "-rawin", "-in", w.write("uid", uid),
                        *(("-pkeyopt", "rsa_padding_mode:pss") if "RSA" in key else ()))
        return {"signerName": SIGNER, "podName": name, "podUID": uid, "serviceAccountName": name,
                "serviceAccountUID": self.uid("namespaces/%s/serviceaccounts/%s" % (namespace, name)),
                "nodeName": node, "nodeUID": self.uid("nodes/" + node), "pkixPublicKey": public,
                "proofOfPossession": proof}

    def request(self, spec, namespace="prod", as_node=True, **changes):
        """Returns the path of a new request. The admission plugin refuses it until its caches have the pod."""
        body = {"metadata": {"generateName": "r-"}, "spec": {**spec, **changes}}
        node = {"Impersonate-User": "system:node:" + spec["nodeName"], "Impersonate-Group": "system:nodes"}

        def create():
            status, answer = self.ask("POST", REQUESTS % namespace, body, headers=node if as_node else {})
            check(status in (201, 403, 500), answer)
            return status == 201 and answer
        return REQUESTS % namespace + until("the request is admitted", create, 10)["metadata"]["name"]

    def answer(self, path):
        return until("the request is answered", lambda: self.call("GET", path)["status"], 15)

    def bundle(self, name=LOCAL):
        return until(name + " exists", lambda: self.call("GET", BUNDLES + name, None, 404), 15)["spec"]["trustBundle"]

    def issued(self, path):
        return verify(self.world, self.answer(path), self.bundle())


def check_certificates(api, server):
    for key in KEYS:
        spec = api.spec(key.lower(), key)
        svid = api.issued(api.request(spec))
        same(key, (svid["id"], svid["key"]), ("spiffe://%s/ns/prod/sa/%s" % (TD, key.lower()), spec["pkixPublicKey"]))
    web = api.spec("web")
    for limit, lifetime in (3600, 3600), (3605, 3605), (86400, 3610):
        same("the lifetime", api.issued(api.request(web, maxExpirationSeconds=limit))["lifetime"], lifetime)
    has("the audit log", server.log(), "method=SignPodCertificate", "pod=web")
    has("the holders", server.cli("holders", "/ns/prod/sa/web"), "pod demo/prod/web", "in use")
    has("explain", explain(server, "ns/prod/sa/web"), "may request a Pod Certificate", "exit status 0")
    has("explain", explain(server, "ns/prod/sa/web", "-output", "json"), '"pod_certificates":')
    has("explain for an agent's workload", explain(server, "ns/prod/sa/web", "-selector", "a:b"), "exit status 1")

    create_entry(server, "ns/prod/sa/web", PARENT, "a:old", more=("-dns", "old.prod.svc", "-entryExpiry", "1"))
    create_entry(server, "ns/prod/sa/web", PARENT, "a:b", more=("-dns", "web.prod.svc", "-x509SVIDTTL", "7200"))
    path = api.request(web)
    svid, status = api.issued(path), api.answer(path)
    same("the entry's options", (svid["dns"], svid["lifetime"]), (["web.prod.svc"], 7210))
    begin, refresh = (datetime.datetime.fromisoformat(status[name]) for name in ("notBefore", "beginRefreshAt"))
    same("the age at the renewal", (refresh - begin).total_seconds(), 1800)
    has("explain", explain(server, "ns/prod/sa/web"), "may request a Pod Certificate", "exit status 0")
    create_entry(server, "other", PARENT, "a:b")
    has("explain", explain(server, "other"), "the entry has no effect", "exit status 1")

    old = api.spec("replaced")
    api.delete_pod("replaced", "prod")
    api.spec("replaced")
    for spec in {**web, "serviceAccountName": "ed25519"}, {**web, "nodeName": "node-9"}, old:
        same("a contradiction", verdict(api.answer(api.request(spec, as_node=False))), [("Denied", "PodMismatch")])


def check_pending(w, api, server):
    """Each obstacle is reported, and the same request is issued once the obstacle is gone."""
    def blocked(name, phrase, namespace="prod", **more):
        path = api.request(api.spec(name, namespace=namespace, **more), namespace)
        await_problem(server, phrase)
        has("explain", explain(server, "ns/%s/sa/%s" % (namespace, name)), phrase, "exit status 1")
        same("the status of the request", api.call("GET", path)["status"], {})
        same("the gauge", server.gauges("trefoil_pod_certificates_pending"), [1])
        return path

    for name, flags, phrase in ("admin", ["-admin"], "rights"), ("short", ["-x509SVIDTTL", "600"], "requires an hour"):
        entry = create_entry(server, "ns/prod/sa/" + name, PARENT, "a:b", more=flags)
        path = blocked(name, phrase)
        server.cli("entry", "delete", "-entryID", entry)
        api.issued(path)

    api.pod("agent", "node-2")
    agent = attest(w, server, api.token("agent"))[0]
    server.cli("agent", "ban", "-spiffeID", agent)
    path = blocked("banned", "node is banned", node="node-2")
    api.issued(api.request(api.spec("elsewhere")))
    server.cli("agent", "evict", "-spiffeID", agent)
    api.issued(path)

    path = blocked("early", "namespace test is not listed", "test")
    server.stop()
    w.write(server.name + ".conf", pathlib.Path(server.conf).read_text().replace('["prod"]', '["prod", "test"]'))
    server.start()
    api.issued(path)


def check_other_signers(api):
    def refused(method, path, body=None):
        status, text = api.ask(method, path, body,
                               headers={"Impersonate-User": "system:serviceaccount:spire:spire-server"})
        check(status in (403, 422) and "orbidden" in text, "%s %s: %s %s" % (method, path, status, text))

    other = {"metadata": {"name": "b.org:x:y"}, "spec": {"signerName": "b.org/x", "trustBundle": api.bundle()}}
    refused("POST", BUNDLES, other)
    api.call("POST", BUNDLES, other)
    refused("PATCH", BUNDLES + "b.org:x:y", {"metadata": {"labels": {"a": "b"}}})
    refused("DELETE", BUNDLES + "b.org:x:y")
    spec = api.spec("foreign")
    status = api.answer(api.request(spec))
    refused("PATCH", api.request(spec, signerName="b.org/x") + "/status", {"status": status})


def check_bundles(w, api, server):
    before, root, name = api.bundle(), authority(w), "example.org:svid:b-c.org"
    api.call("DELETE", BUNDLES + LOCAL)
    same("the recreated bundle", api.bundle(), before)
    pem = pathlib.Path(root).read_text()
    api.call("PATCH", BUNDLES + LOCAL, {"spec": {"trustBundle": before + pem}})
    until("the bundle is repaired", lambda: api.bundle() == before, 10)
    placeholder = api.bundle(name)
    has("the object of a missing bundle", run(["openssl", "x509", "-noout", "-subject"], stdin=placeholder)[1],
        "Placeholder that trusts nobody")
    expired = re.sub(rb"(\x17\x0d)\d\d(\d{10}Z)", rb"\g<1>20\2", ssl.PEM_cert_to_DER_cert(pem))  # in 2020
    for withdraw in (lambda: server.cli("bundle", "delete", "-id", "spiffe://b_c.org"),
                     lambda: server.call("Bundle.BatchSetFederatedBundle", {"bundle": [{"trust_domain": "b_c.org"}]}),
                     lambda: server.cli("bundle", "set", "-id", "b_c.org", stdin=ssl.DER_cert_to_PEM_cert(expired))):
        server.cli("bundle", "set", "-id", "spiffe://b_c.org", stdin=pem + pem)
        until("the federated bundle is published", lambda: api.bundle(name) == pem, 10)
        withdraw()
        until("the placeholder is back", lambda: api.bundle(name) == placeholder, 10)


def check_rotation(w, api, server):
    """The command is stopped for each sample, so that the result does not depend on the machine's speed."""
    spec, issuers, before = api.spec("rotated"), set(), api.bundle()
    command = Process(w, "rotate", [SERVER, "ca", "rotate", "-socketPath", server.sock, "-kind", "x509", "-yes"])

    def sample():
        until("the bundle is published", lambda: api.bundle() == server.cli("bundle", "show"), 10)
        bundle = api.bundle()
        issuers.add(verify(w, api.answer(api.request(spec)), bundle)["issuer"])

    def finished():
        command.child.send_signal(signal.SIGSTOP)
        sample()
        command.child.send_signal(signal.SIGCONT)
        return not command.alive()

    sample()
    command.spawn()
    until("the command exits", finished, 30)
    same("its exit status", command.exit_code(), 0)
    sample()
    same("the number of issuers", len(issuers), 2)
    check(before not in api.bundle(), "the revoked CA is still published")


def check_unfit_servers(w, api):
    """A wrong clock and an expiring upstream CA leave the request pending. A renewed upstream CA then signs it."""
    path, root = api.request(api.spec("patient")), authority(w, "root")
    upstream = 'UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s" key_file_path = "%s/root.key" } }'
    api.call("DELETE", BUNDLES + LOCAL)  # it has the previous cluster's bundle
    for name, ahead_s, phrase in ("ahead", 900, "notBefore"), ("expiring", 47.5 * 3600, "CA expires"), ("fit", 0, ""):
        env = {"LD_PRELOAD": w.preload("faultclock"), "FAULTCLOCK": w.write("clock", "%-15d" % ahead_s)}
        server = w.server(name, home=name, plugins=upstream % (root, w.dir), top=block(api.kubeconfig), env=env).start()
        await_problem(server, phrase)
        if not phrase:
            until("the root is published", lambda: api.bundle() == pathlib.Path(root).read_text(), 15)
            same("the length of the chain", api.issued(path)["chain"], 2)
        server.stop()


@test("pod-certificates", needs="kube helm podcert", limit=300)
def pod_certificates(w):
    api = Api(w)
    server = Cluster(w, 1, top=block(api.kubeconfig, 'federated_bundles = ["b_c.org"]'), env={"TREFOIL_SET": FAST},
                     plugins=plugin(demo=ALLOWED + reach(api.config("psat", api.admin))), metrics=True,
                     server="audit_log_enabled = true").nodes[0]
    for resource in "podcertificaterequests", "clustertrustbundles":
        await_problem(server, resource + ".certificates.k8s.io is forbidden")
    same("the gauges", server.gauges("trefoil_pod_certificates_api_failing"), [1, 1])
    api.grant()
    until("the problems are gone", lambda: not problems(server), 10)
    check_certificates(api, server)
    check_pending(w, api, server)
    check_other_signers(api)
    check_bundles(w, api, server)
    check_rotation(w, api, server)
    server.stop()
    check_unfit_servers(w, api)


@test("pod-certificates-quorum", needs="kube helm podcert", limit=300)
def quorum_loss(w):
    """During 500 requests, the leader and then a second voter are killed."""
    api = Api(w)
    api.grant()
    cluster = Cluster(w, top=block(api.kubeconfig), log="INFO", env={"TREFOIL_SET": "pod_certificates.bundles_ms=1000"})
    for node in cluster.nodes:
        node.active_authority()
        node.active_authority("jwt")
    until("all CAs are published", lambda: api.bundle().count("BEGIN") == 3, 15)
    spec, leader = api.spec("web"), cluster.leader()
    victims = {150: leader, 300: next(node for node in cluster.nodes if node is not leader)}

    def request(number):
        if number in victims:
            victims[number].kill()
        return api.request(spec)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        paths = list(pool.map(request, range(500)))
    for path in paths:
        same("the verdict", verdict(api.answer(path)), [("Issued", "Issued")])
    api.call("DELETE", BUNDLES + LOCAL)
    api.issued(paths[-1])


@test("pod-certificates-versions", needs="podcert")
def versions(w):
    """One server follows the upgrades of Kubernetes from no API to v1. Its table holds only two requests."""
    mock = Mock(w)
    server = w.server(top=block(mock.kubeconfig),
                      env={"TREFOIL_SET": FAST + ",pod_certificates.requests_max=2"}).start()
    await_problem(server, "cluster demo: cannot use podcertificaterequests: the API server does not serve")
    unknown, public = new_key(w, "ED448"), new_key(w, *KEYS["ECDSAP256"])
    csr = openssl(w, "req", "-new", "-key", w.dir + "/key", "-subj", "/", "-outform", "DER")

    def check_issued(name, version):
        bundle = until("the bundle exists", lambda: mock.objects.get(LOCAL), 15)
        same("the key", verify(w, mock.answer(name), bundle["spec"]["trustBundle"])["key"], public)
        same("the version", mock.objects[name]["apiVersion"], "certificates.k8s.io/" + version)

    mock.add("key", pkixPublicKey=public)
    mock.add("csr", stubPKCS10Request=csr)
    mock.add("unknown", pkixPublicKey=unknown)
    mock.add("annotated", stubPKCS10Request=csr, unverifiedUserAnnotations={"a.org/b": "c"})
    mock.versions = ["v1beta1"]
    check_issued("key", "v1beta1")
    check_issued("csr", "v1beta1")
    same("Ed448", verdict(mock.answer("unknown")), [("Denied", "UnsupportedKeyType")])
    same("annotations", verdict(mock.answer("annotated")), [("Denied", "InvalidUnverifiedUserAnnotations")])

    mock.versions = []
    mock.add("stable", stubPKCS10Request=csr)
    del mock.objects[LOCAL]
    mock.add("old-kubelet", pkixPublicKey=public)
    await_problem(server, "the API server does not serve")
    mock.versions = ["v1"]
    check_issued("stable", "v1")
    await_problem(server, "older kubelet's key")
    mock.versions = ["v1", "v1beta1"]
    check_issued("old-kubelet", "v1beta1")
    for message in mock.written:
        code, _, err = run([peer_tool("podcert"), "decode"], json.dumps(message))
        check(code == 0, "%s: %s" % (message, err))
    has("an unknown field", run([peer_tool("podcert"), "decode"], json.dumps({**message, "x": 1}))[2], "unknown field")


@test("pod-certificates-config")
def config(w):
    good = block(Mock(w).kubeconfig)
    for old, new, phrase in [
            (SIGNER, "kubernetes.io/svid", "reserves"), (SIGNER, "a.kubernetes.io/svid", "reserves"),
            (SIGNER, "", "signer_name must be"), (SIGNER, "org/svid", "signer_name must be"),
            (SIGNER, "a.org/b/c", "signer_name must be"), ('["prod"]', "[]", "at least one namespace"),
            ('"prod"', '"*"', "not the name of a namespace"), ('"demo"', '"a/b"', "invalid name"),
            (good, 'pod_certificates { signer_name = "a.org/b" }', "at least one cluster"),
            (good, "pod_certificates = true", "expected a block"),
            (" clusters", ' federated_bundles = ["a_b", "a-b"] clusters', "already published"),
            (" clusters", ' federated_bundles = ["spiffe://b.org"] clusters', "lowercase DNS name"),
            ("", "", "ca_ttl of at least 6h")]:
        server = w.server(top=good.replace(old, new), server="" if old else 'ca_ttl = "5h"')
        code, out, err = run([SERVER, "validate", "-config", server.conf])
        same("the exit status for " + new, code, 1)
        has("the error", out + err, phrase)
    server = w.server(top=good).start()
    await_problem(server, "does not serve this resource")
    has("the plan", server.cli("ca", "rotate", "-dry-run"), "38m", "pods with Pod Certificates to get new SVIDs",
        "pods with Pod Certificates to receive the trust bundle")
    has("the plan", "".join(server.cli("ca", "rotate", "-dry-run", "-emergency", code=None)[1:]), "kubelets do not")
