# SPDX-License-Identifier: Apache-2.0
"""Istio's certificate service, with a real API server of Kubernetes. Each refusal that no API server gives on demand: unit test_svc_istio.c."""
import re, socket, ssl, threading, urllib.request

import wire
from cluster import Cluster
from kube import CORE, Crowded
from lib import *
from envoy import Envoy, tls
from istio import REFUSED, Mesh, ask
from page_text import PageText
from sites import authority

wire.MESSAGES["istio.Request"] = [(1, "csr", "string"), (3, "validity_duration", "int64")]
wire.MESSAGES["istio.Response"] = [(1, "cert_chain", "[]string")]
wire.METHODS["Istio.CreateCertificate"] = ("istio.v1.auth.IstioCertificateService/CreateCertificate", "istio.Request", "istio.Response")


def shown(server, roots, name="spire-server"):
    """What a client that goes by names sees of the server's certificate."""
    context = ssl.create_default_context(cafile=roots)
    context.set_alpn_protocols(["h2"])
    with socket.create_connection((server.host, server.port), 10) as plain, context.wrap_socket(plain, server_hostname=name) as tls:
        return tls.getpeercert()


def looks(path):
    """A certificate's names, and who has signed it."""
    text = tool("openssl", "x509", "-in", path, "-noout", "-ext", "subjectAltName,authorityKeyIdentifier")
    return re.findall(r"(?:URI|DNS):[^,\s]+", text), re.search(r"(?:[0-9A-F]{2}:){19}[0-9A-F]{2}", text)[0]


@test("istio", agent=True, limit=300, needs="kube")
def istio(w):
    """A server that has been there before gets the block: its certificate gets the names, and stock agent and CLI go on; a proxy gets a certificate for its
    pod's account, whatever it asks for; others get none, and the log says why."""
    mesh = Mesh(w)
    before = w.server(server='default_x509_svid_ttl = "30s"').start()
    same("without the block", mesh.ask(before, "t")[1:], (12, "unknown service istio.v1.auth.IstioCertificateService"))
    token = before.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1]
    a = w.agent(before).start(token)
    before.stop()
    s = w.server("later", server='default_x509_svid_ttl = "30s" audit_log_enabled = true', top=mesh.block("spire-server", "spire-server.spire.svc"), data=before.data, port=before.port).start()
    token = mesh.token()
    leaf, roots = mesh.saved(s, "web")
    same("its name", looks(leaf)[0], ["URI:spiffe://%s/ns/production/sa/web" % TD])
    names = (("DNS", "spire-server"), ("DNS", "spire-server.spire.svc"), ("URI", "spiffe://%s/spire/server" % TD))
    first = shown(s, roots)
    same("names of the server", first["subjectAltName"], names)
    until("its next certificate", lambda: shown(s, roots, "spire-server.spire.svc")["serialNumber"] != first["serialNumber"], 40)
    same("names of the server later", shown(s, roots)["subjectAltName"], names)
    s.stock_cli("entry", "create", "-parentID", "spiffe://%s/host" % TD, "-spiffeID", "spiffe://%s/w" % TD, "-selector", "unix:uid:%d" % os.getuid())
    a.wait_x509("w")
    mesh.pod("other", "web", "staging")
    mesh.pod("gone", "web")
    gone = mesh.token("gone")
    mesh.kube.delete_pod("gone", "production")
    for bad, reason in ((mesh.token(namespace="staging", pod="other"),
                         'namespace \\"staging\\" is not listed in the cluster\'s namespaces in istio.clusters'),
                        (mesh.token(audience="spire-server"), "is invalid for the target audiences"),
                        (mesh.kube.signed(token, exp=int(time.time()) - 60), "service account token has expired"),
                        (gone, "service account token has been invalidated"), ("x", "invalid bearer token")):
        mark = s.mark()
        same(reason, mesh.ask(s, bad)[1:], REFUSED)
        has("the log", s.log(mark), reason)
    records = [line for line in s.log().splitlines() if "type=audit" in line and "method=CreateCertificate" in line]
    same("records", [("status=success" in r, "reason=" in r) for r in records], [(True, False)] + [(False, True)] * 5)
    has("the first", records[0], "spiffe://%s/ns/production/sa/web" % TD, "expires_at=", "csr=")
    for part in token.split(".") + gone.split("."):
        check(part not in s.log(), "no token is in the log")
    mesh.kube.stop()
    same("nobody judges", mesh.ask(s, token)[1:], (14, REFUSED[1]))
    mesh.kube.start()
    same("it comes again", mesh.ask(s, token)[1], 0)


@test("istio-cluster", limit=240, needs="kube", soak=True)
def istio_cluster(w):
    """Workloads trust each other, whichever of three members has signed for them; one that is left alone goes on."""
    mesh = Mesh(w)
    cluster = Cluster(w, 3, server='  default_x509_svid_ttl = "15s"', top=mesh.block())
    got = {}

    def each_signs():
        got.update({node.name: mesh.saved(node, node.name) for node in cluster.nodes})
        return len({looks(leaf)[1] for leaf, _ in got.values()}) == 3
    until("each member signs itself", each_signs, 90)
    for leaf, _ in got.values():
        for _, roots in got.values():
            has("trusted", tool("openssl", "verify", "-no_check_time", "-CAfile", roots, leaf), ": OK")
    left = cluster.nodes[1]
    for node in cluster.nodes:
        if node != left:
            node.kill()
    until("it has no leader", lambda: left.status()["leader"] == "", 20)
    leaf, roots = mesh.saved(left, "alone")
    same("signed by", looks(leaf)[1], looks(got[left.name][0])[1])
    shown(left, roots)


@test("istio-silent", slow=True)
def istio_silent(w):
    """An API server that says nothing costs its own proxies their patience, and nobody else anything: they are told to come again."""
    slow, quick = Crowded(w, "slow"), Crowded(w, "quick")
    quick.open.set()
    s = w.server(top='istio { dns_names = ["a"] clusters = { %s } }' % " ".join(
        '"%s" = { namespaces = ["spire"] kube_config_file = "%s" }' % (name, place.config) for name, place in (("slow", slow), ("quick", quick)))).start()
    codes = []
    crowd = [threading.Thread(target=lambda n=n: codes.append(ask(w, s, "t", "slow-%d" % n, "slow")[1:]), daemon=True) for n in range(40)]
    for thread in crowd:
        thread.start()
    until("one address has its share", lambda: slow.under_way == 24, 14)
    same("another cluster's proxy", ask(w, s, "t", "quick", "quick")[1], 0)
    until("they have heard", lambda: len(codes) == 40, 40)
    same("what", set(codes), {(14, REFUSED[1])})
    slow.open.set()
    same("later", ask(w, s, "t", "slow", "slow")[1], 0)


def recipe(mesh):
    """Follows the kubectl commands of docs/use/integrations.md. -> the page's server blocks, for the test's API server"""
    page, heading = PageText("docs/use/integrations.md"), "Get certificates from the server"
    block = page.samples[heading][0]
    with open(ROOT + "/" + page.path) as f:
        steps = f.read().split("### " + heading)[1].split("```hcl")[0]
    commands = re.findall(r"^ *\$ kubectl (.*)$", steps, re.M)
    same("commands", len(commands), 2)
    for command in commands:
        words = command.split()
        if words[0] == "apply":
            for path in words[2::2]:
                mesh.kube.apply(ROOT + "/" + path)
        else:
            same("command", (words[:2], words[3]), (["create", "configmap"], "-n"))
            mesh.kube.call("POST", CORE + "namespaces/%s/configmaps" % words[4], {"metadata": {"name": words[2]}})
    block = block.replace('["production"]', '["production"] kube_config_file = "%s"' % mesh.conf)
    return block.replace('"pem"', '"pem" kubeconfig_path = "%s"' % mesh.conf)


class PilotAgent(Process):
    """Istio's agent beside an Envoy that it does not start. Its files are in a folder of its own, where a pod has them at the root."""

    def __init__(self, w, mesh, name, server, roots):
        self.home = os.path.join(w.dir, name)
        os.makedirs(self.home + "/var/run/secrets/tokens")
        os.makedirs(self.home + "/out")
        w.write(name + "/var/run/secrets/tokens/istio-token", mesh.token())
        hosts = w.write(name + "/hosts", "127.0.0.1 localhost spire-server\n")
        with open(HERE + "/snippets/istio-ca.yaml") as f:
            address = re.search(r'caAddress: "(\S+)"', f.read())[1].replace("8081", str(server.port))
        super().__init__(w, name + "-log", ["unshare", "-m", "--", "sh", "-c", 'mount --bind "$0" /etc/hosts && cd "$1" && shift && exec "$@"', hosts, self.home,
                                            peer_tool("pilot-agent"), "proxy", "sidecar"], {
            "GODEBUG": "netdns=go", "DISABLE_ENVOY": "true", "CLOUD_PLATFORM": "none", "OUTPUT_CERTS": self.home + "/out", "CA_ADDR": address,
            "CA_ROOT_CA": roots, "XDS_ROOT_CA": roots, "TRUST_DOMAIN": TD, "POD_NAME": "web-1", "POD_NAMESPACE": "production", "SERVICE_ACCOUNT": "web",
            "INSTANCE_IP": "127.0.0.1", "ISTIO_META_CLUSTER_ID": "Kubernetes", "PROXY_CONFIG": '{"discoveryAddress": "127.0.0.1:%d"}' % free_port()})

    def certificate(self, but=None, seconds=40):
        """The serial number of the one that it has got, once that is another."""
        path = self.home + "/out/cert-chain.pem"
        serial = lambda: os.path.exists(path) and run(["openssl", "x509", "-in", path, "-noout", "-serial"])[1]
        return until("pilot-agent has a certificate", lambda: serial() not in (but, "", False) and serial(), seconds, (lambda: not self.alive(), self.log))


@test("istio-pilot-agent", agent=True, limit=300, soak=True, needs="kube pilot-agent")
def istio_pilot_agent(w):
    """Istio's own agent gets its certificates of this server by the recipe, also after that was killed; where it finds an agent's socket it leaves them
    to that one."""
    mesh = Mesh(w, role=False)
    above = 'UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s" key_file_path = "%s/above.key" } }' % (authority(w, "above"), w.dir)
    s = w.server(server='default_x509_svid_ttl = "20s" audit_log_enabled = true', plugins=above, top=recipe(mesh)).start()
    published = lambda: (mesh.kube.call("GET", CORE + "namespaces/production/configmaps/spire-bundle").get("data") or {}).get("root-cert.pem")
    roots = w.write("root-cert.pem", until("the roots are in the ConfigMap", published, 40))
    p = PilotAgent(w, mesh, "pilot", s, roots)
    first = p.spawn().certificate()
    chain = p.home + "/out/cert-chain.pem"
    same("its name", looks(chain)[0], ["URI:spiffe://%s/ns/production/sa/web" % TD])
    has("its roots", tool("openssl", "verify", "-no_check_time", "-CAfile", p.home + "/out/root-cert.pem", "-untrusted", chain, chain), ": OK")
    with open(chain) as f:
        same("it, the server's CA, and the one above, as pilot-agent puts them together", f.read().count("BEGIN"), 3)
    second = p.certificate(but=first)
    s.kill()
    s.start()
    p.certificate(but=second)
    p.stop()
    a = w.agent(s, binary=OUR_AGENT).start(s.cli("token", "generate").split()[1])
    q = PilotAgent(w, mesh, "pilot-sds", s, roots)
    os.makedirs(q.home + "/var/run/secrets/workload-spiffe-uds")
    os.symlink(a.sock, q.home + "/var/run/secrets/workload-spiffe-uds/socket")
    mark = s.mark()
    q.spawn().wait_log("Existing workload SDS socket found", 30)
    q.wait_log("Skipping connecting to CA", 20)
    check("CreateCertificate" not in s.log(mark), "it asks no CA")
    # What Istio has its Envoys ask for at that socket.
    web = "spiffe://%s/ns/production/sa/web" % TD
    s.cli("entry", "create", "-parentID", a.id(s), "-spiffeID", web, "-selector", "unix:uid:%d" % os.getuid())
    a.wait_x509("ns/production/sa/web")
    inside = tls("DownstreamTlsContext", "default", web, require_client_certificate=True)
    inside["typed_config"]["common_tls_context"]["combined_validation_context"]["validation_context_sds_secret_config"]["name"] = "ROOTCA"
    envoy = Envoy(w, "istio", a, {"direct_response": {"status": 200, "body": {"inline_string": "hello"}}}, inside).start()
    a.api("fetch", "x509", "-write", w.dir, code=0)
    context = ssl.create_default_context(cafile=w.dir + "/bundle.0.pem")
    context.check_hostname = False
    context.load_cert_chain(w.dir + "/svid.0.pem", w.dir + "/svid.0.key")
    with urllib.request.urlopen("https://127.0.0.1:%d/" % envoy.port, context=context, timeout=20) as answer:
        same("a workload asks another", answer.read(), b"hello")
