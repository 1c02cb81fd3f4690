# SPDX-License-Identifier: Apache-2.0
"""Pod Certificates on real kubelets, with the samples of the manual."""
import json

from lib import ROOT, TD, check, has, load_pyyaml, until
from page_text import PageText
from real_cluster import SOCKET, scenario, workload

NGINX = """daemon off; master_process off; pid /tmp/pid; events {}
http {
  access_log /dev/null; %s
  server { listen 8443 ssl; %s return 200; }
}"""


@scenario("kubelets-pod-certificates")
def nginx_and_agent(cluster):
    """An unprivileged nginx with a Pod Certificate completes mutual TLS with a workload that uses the agent."""
    yaml = load_pyyaml()
    samples = PageText(ROOT + "/docs/kubernetes/pod-certificates.md").samples
    volume, tls = samples["Mount the certificate"]
    folders = " ".join("%s_temp_path /tmp;" % name for name in "client_body proxy fastcgi uwsgi scgi".split())
    cluster.make_image("localhost/nginx:1",
                       ["/usr/sbin/nginx", cluster.world.write("nginx.conf", NGINX % (folders, tls))])
    cluster.install(values=yaml.safe_load(samples["Turn on the signer"][0]))

    def start(name, pod):
        pod["metadata"]["name"] = name
        cluster.apply({"apiVersion": "v1", "kind": "Pod", **pod})
        cluster.kubectl("wait", "-n", "production", "--for=condition=Ready", "--timeout=5m", "pod/" + name)
        return cluster.get("-n", "production", "pod", name)["status"]["podIP"]

    cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "production"}},
                  {"apiVersion": "v1", "kind": "ServiceAccount",
                   "metadata": {"name": "web", "namespace": "production"}})
    web = workload("production", "nginx", "-e", "stderr", "-c", "/bin/nginx.conf", annotated=False,
                   image="localhost/nginx:1")
    web["spec"].update(serviceAccountName="web", volumes=[yaml.safe_load(volume), {"name": "tmp", "emptyDir": {}}])
    web["spec"]["containers"][0].update(
        volumeMounts=[{"name": "svid", "mountPath": "/run/svid"}, {"name": "tmp", "mountPath": "/tmp"}],
        readinessProbe={"tcpSocket": {"port": 8443}, "periodSeconds": 1})
    address, web_id = start("web", web), "spiffe://%s/ns/production/sa/web" % TD
    start("client", workload("production", "trust", "ask", "-every=1s", "-workload=" + SOCKET, "-spiffe=" + web_id,
                             "-url=https://%s:8443" % address))
    until("nginx answers", lambda: "their_authority" in cluster.kubectl("logs", "-nproduction", "client"), 30)
    has("explain", cluster.trefoil("explain", "-spiffeID", web_id), "Pod Certificate", "is issued")
    problems = json.loads(cluster.trefoil("status", "-output", "json"))["problems"]
    check(all(problem["code"] != "pod_certificates" for problem in problems), problems)
