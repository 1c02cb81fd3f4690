# SPDX-License-Identifier: Apache-2.0
"""What Trefoil's Helm chart renders, and which values it rejects."""
import base64
import json
import os
import re
from pathlib import Path

from helm import CHART, RECIPIENT, VERSIONS, Helm, objects
from lib import OUR_AGENT, ROOT, SERVER, TD, VERSION, Server, check, has, load_pyyaml, peer_tool, run, same, test, tool
from page_text import PageText

MONITORING = ["--api-versions=monitoring.coreos.com/v1/" + kind for kind in ("PodMonitor", "PrometheusRule")]
TEXT = 'a "b" \\ $HOME ${X} $$ {{ .Values }} #: é\n\t\x7f\x85}'
MERGED_VALUES = """
clusterName: eu-1
server:
  config:
    server:
      ca_ttl: 72h
      ca_subject: { organization: [Example], country: [US] }
    registrar:
      kubernetes:
        allow: { payments: [/payments/] }
    plugins:
      NodeAttestor:
        join_token: { plugin_data: {} }
        k8s_psat:
          plugin_data:
            clusters:
              eu-1: { allowed_node_label_keys: [topology.kubernetes.io/zone] }
agent:
  config:
    agent: { log_level: DEBUG }
    plugins:
      WorkloadAttestor:
        k8s: { plugin_data: { enable_namespace_labels: true } }
initialEntries: |
  apiVersion: spire.spiffe.io/v1alpha1
  kind: ClusterStaticEntry
  metadata: { name: all-nodes }
  spec:
    spiffeID: spiffe://example.org/nodes
    parentID: spiffe://example.org/spire/server
    selectors: ["k8s_psat:cluster:kubernetes"]
"""


def load(path):
    yaml = load_pyyaml()
    return yaml.safe_load(Path(path).read_text())


def configuration(w, rendered, program="server"):
    """Writes the files of a program's ConfigMap. Returns the arguments and the environment that its pod would have."""
    for name, text in rendered["ConfigMap", "trefoil-config" if program == "server" else "spire-agent"]["data"].items():
        text = text.replace("/var/lib/trefoil-upstream/", w.dir + "/pod/upstream/")
        w.write("pod/config/" + name, text.replace("/run/spire/", w.dir + "/pod/"))
    env = {**rendered["ConfigMap", "trefoil-settings"]["data"], "POD_NAME": "trefoil-0", "POD_NAMESPACE": "identity"}
    return ["-expandEnv", "-config", "%s/pod/config/%s.conf" % (w.dir, program)], env


def validate(w, rendered):
    for program, binary, name in ("server", SERVER, "trefoil-config"), ("agent", OUR_AGENT, "spire-agent"):
        if ("ConfigMap", name) in rendered:
            words, env = configuration(w, rendered, program)
            status, out, err = run([binary, "validate", *words], env={**env, "VAULT_TOKEN": "t"})
            check(status == 0 and not re.search("unknown|ignored", out + err, re.I),
                  lambda: "%s%s\n%s" % (out, err, Path(words[-1]).read_text()))


@test("helm-generated", needs="helm helm3")
def generated(w):
    """The generated files and the versions agree with the chart, and each value has a comment."""
    status, out, err = run([ROOT + "/deploy/helm/generate", "-check"], env={**os.environ, "HELM": peer_tool("helm")})
    same(out + err, status, 0)
    chart = load(CHART + "/Chart.yaml")
    same("the chart's versions", (chart["version"], chart["appVersion"]), (VERSION, VERSION))
    for program in VERSIONS:
        Helm(w, program).run("lint", "--strict", CHART, "--set=trustDomain=" + TD)

    schema = json.loads(Path(CHART, "values.schema.json").read_text())
    text = Path(CHART, "values.yaml").read_text()
    lines = text.splitlines()

    def check_comments(node, mapping, prefix=""):
        values = {key.value: (key.start_mark.line, value) for key, value in mapping.value}
        parent_only = set() if prefix else {"global", "enabled"}
        same("names below '%s' that only values.yaml or only the schema has" % prefix,
             set(values) ^ set(node["properties"]), parent_only)
        for name, (line, value) in values.items():
            child = node["properties"][name]
            if child.get("$ref", "").endswith("/service"):
                child = schema["definitions"]["service"]
            if "properties" in child:
                check_comments(child, value, prefix + name + ".")
            else:
                check(" # " in lines[line] or lines[line - 1].lstrip().startswith("# "),
                      "%s%s has no comment in values.yaml" % (prefix, name))

    yaml = load_pyyaml()
    check_comments(schema, yaml.compose(text))


@test("helm-subchart", needs="helm helm3")
def subchart(w):
    """As a dependency, the chart renders the same objects as on its own, or none if the parent turns it off."""
    own = {"trustDomain": TD}
    on, off = {**own, "enabled": True}, {"enabled": False}
    shared = {"identity": True, "trustDomain": "other.org", "image": {"tag": "x"}}
    cases = [({"condition": "trefoil.enabled"}, {"trefoil": on}, True),
             ({"condition": "trefoil.enabled"}, {"trefoil": off}, False),
             ({"condition": "trefoil.enabled", "tags": ["id"]}, {"trefoil": own, "tags": {"id": False}}, False),
             ({"tags": ["id"]}, {"trefoil": own, "tags": {"id": True}}, True),
             ({"condition": "my_Id.enabled", "alias": "my_Id"}, {"my_Id": on}, True),
             ({"condition": "global.identity"}, {"trefoil": own, "global": shared}, True)]
    os.makedirs(w.dir + "/parent/charts")
    os.symlink(Helm(w).chart, w.dir + "/parent/charts/trefoil.tgz")
    for program in VERSIONS:
        helm = Helm(w, program)
        alone = objects(helm.template(*MONITORING))
        helm.refuses("template --kube-version=1.34.0", "enabled=false", "condition: trefoil.enabled")
        helm.chart = w.dir + "/parent"
        for dependency, values, is_on in cases:
            w.write("parent/Chart.yaml", json.dumps({
                "apiVersion": "v2", "name": "parent", "version": "9.0.0", "appVersion": "9",
                "dependencies": [{"name": "trefoil", "version": VERSION, **dependency}]}))
            text = helm.template(*MONITORING, values=values).replace("my_Id-", "trefoil-")
            check(objects(text) == (alone if is_on else {}), "%s with %s and %s" % (program, dependency, values))


@test("helm-bad-values", needs="helm")
def bad_values(w):
    helm = Helm(w)
    recipients = "backup.recipients={%s}" % RECIPIENT
    for settings, *phrases in (
            ("trustDomain=", "trustDomain is required"),
            ("trustDomain=spiffe://Example.org", "/trustDomain"),
            ("trustdomain=example.org", "'trustdomain' not allowed"),
            ("server.storage.class=fast", "'class' not allowed"),
            ("server.replicas=4", "must be one of 0, 1, 3, 5, 7"),
            ("server.replicas=11", "must be one of"),
            ("server.storage.size=2GB", "/server/storage/size"),
            ("image.repository=trefoil:1.0", "/image/repository"),
            ("backup.volume.enabled=true", "backups need a recipient"),
            ("backup.recipients={age1short}", "/backup/recipients/0"),
            (recipients, "backups need a destination"),
            (recipients + " backup.s3.bucket=b", "backup.s3.region"),
            ("server.enabled=false", "set agent.externalServer.address"),
            ("server.enabled=false agent.enabled=false", "enable at least one"),
            ("agent.externalServer.address=a", "only for a release without servers"),
            ("commonLabels.app=trefoil", "by the label app"),
            ("agent.metricsPort=9982", "are the same"),
            ("server.config.server.ca_tll=1h", 'unknown key "ca_tll" in the block server', "ca_ttl"),
            ("agent.config.log_level=DEBUG", "/agent/config/log_level"),
            ("server.config.plugins.NodeAttestor.join_token=yes", "write {} for no settings"),
            ("server.config.server.trust_domain=a", "the chart manages server.trust_domain"),
            ("identityNamespaces={*}", "identityNamespaces"),
            ("identityNamespaces={kube-system}", "the registrar ignores kube-system"),
            ("identityNamespaces={a},server.registrar=false", "identityNamespaces needs"),
            ("podCertificates.namespaces={*}", "/podCertificates/namespaces/0"),
            ("podCertificates.signerName=a.org/b", "needs at least one namespace"),
            ("podCertificates.namespaces={a} trustDomain=local", "set podCertificates.signerName"),
            ("podCertificates.namespaces={a} podCertificates.signerName=kubernetes.io/a", "cannot name a signer"),
            ("podCertificates.namespaces={a} podCertificates.federatedBundles={example.org}", "always published"),
            ("server.extraEnv[0].name=TRUST_DOMAIN", "the chart sets the variable"),
            ("server.extraVolumes[0].name=data", "already in use"),
            ("agent.extraVolumeMounts[0].name=v,agent.extraVolumeMounts[0].mountPath=/v", 'no volume "v"'),
            ("--kube-version=1.28.0", ">=1.29")):
        helm.refuses("template", "--kube-version=1.34.0 " + settings, *phrases)


@test("helm-variants", needs="helm helm3 plugins")
def variants(w):
    """The examples of the manual give valid configurations, and each Kubernetes version gets its objects."""
    yaml = load_pyyaml()
    helm = Helm(w)
    tool(SERVER, "upstreamauthority", "init", "-trustDomain", TD, w.dir + "/pki")
    os.makedirs(w.dir + "/pod/config")
    os.rename(w.dir + "/pki/node", w.dir + "/pod/upstream")
    examples = [text for samples in PageText("docs/kubernetes/helm.md").samples.values() for text in samples]
    examples.append(PageText("docs/kubernetes/backup.md").samples["With Helm"][0])
    examples.append(PageText("docs/kubernetes/install.md").samples["Install with Helm"][0])
    for text in examples + [MERGED_VALUES]:
        settings = ["server.config.server.plugin_dir=" + str(Path(peer_tool("plugins")).parents[1])] * ("vault" in text)
        validate(w, objects(helm.template(*settings, values=yaml.safe_load(text.replace("age1...", RECIPIENT)))))

    pem = w.dir + "/pki/agent/bundle.pem"
    rendered = objects(helm.template("server.enabled=false", "agent.externalServer.address=example.org",
                                     "--set-file=agent.externalServer.trustBundle=" + pem))
    same("the bundle", rendered["ConfigMap", "spire-bundle"]["data"], {"bundle.pem": Path(pem).read_text()})
    has("agent.conf", rendered["ConfigMap", "spire-agent"]["data"]["agent.conf"], 'format = "pem"', "/bundle.pem")
    validate(w, rendered)

    for version, has_policy, has_proxy in (("1.29.3", False, True), ("v1.32.1-eks-1", True, True),
                                           ("1.33.0", True, False)):
        rendered = objects(helm.template("--kube-version=" + version))
        same("the policy and nodes/proxy on " + version,
             (("ValidatingAdmissionPolicy", "trefoil-rollout.identity") in rendered,
              ("ClusterRole", "trefoil-spire-agent-proxy.identity") in rendered), (has_policy, has_proxy))
    same("the output of Helm 3", objects(Helm(w, "helm3").template("--kube-version=1.33.0")), rendered)

    def templates(rendered):
        return [rendered[key]["spec"]["template"] for key in (("StatefulSet", "trefoil"), ("DaemonSet", "spire-agent"))]
    for setting, restarts in (("server.config.server.ca_ttl=48h", [True, False]),
                              ("agent.config.agent.log_level=DEBUG", [False, True])):
        changed = templates(objects(helm.template(setting)))
        same("the pods that restart for " + setting, [a != b for a, b in zip(changed, templates(rendered))], restarts)


@test("helm-both-profiles", needs="helm")
def both_profiles(w):
    """A web profile with its own port leaves port 8443 to the partners."""
    web = "server.config.server.federation.bundle_endpoint.profile.https_web."
    for port, ports in ("8444", [8443, 8444]), ("8443", [8443]), ("0", [8443]):
        rendered = objects(Helm(w).template("federation.bundleEndpoint=true", web + "port=" + port))
        same("the Service", [p["port"] for p in rendered["Service", "trefoil-federation"]["spec"]["ports"]], ports)
        same("https_spiffe", "https_spiffe" in str(rendered["ConfigMap", "trefoil-config"]), len(ports) == 2)


@test("helm-text", needs="helm")
def text(w):
    """A server reads the user's text unchanged, although it expands environment variables."""
    os.makedirs(w.dir + "/pod/config")
    entry = {"spiffe_id": "spiffe://%s/a" % TD, "parent_id": "spiffe://%s/b" % TD, "hint": '$HOME "a"',
             "selectors": [{"type": "unix", "value": "uid:1"}]}
    rendered = objects(Helm(w, namespace="123").template(values={
        "commonAnnotations": {"note": TEXT[:-3]}, "initialEntries": json.dumps({"entries": [entry]}),
        "server": {"config": {"server": {"jwt_issuer": TEXT, "ca_subject": {"common_name": {"fromEnv": "NAME"}},
                                         "ratelimit": {"attestation": False}}}}}))
    metadata = rendered["StatefulSet", "trefoil"]["metadata"]
    same("the metadata", (metadata["namespace"], metadata["annotations"]["note"]), ("123", TEXT[:-3]))
    words, env = configuration(w, rendered)
    # The rendered settings, in a single server on a free port.
    block = re.match(r"server \{\n(.*?)\n\}\n", Path(words[-1]).read_text(), re.S)[1]
    has("a false value", block, "attestation = false")
    server = Server(w, server=re.sub(r"(?m)^  (bind_\w+|data_dir|log_level|trust_domain) .*", "", block),
                    env={**env, "NAME": "from the environment"})
    server.argv.append("-expandEnv")
    server.start()
    token = server.cli("jwt", "mint", "-spiffeID", "spiffe://%s/a" % TD, "-audience", "a")
    same("the issuer", json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))["iss"], TEXT)
    has("the entries", server.cli("entry", "show"), entry["hint"])
    subject = run(["openssl", "x509", "-noout", "-subject"], server.cli("bundle", "show"))[1]
    has("the CA", subject, "from the environment")


@test("helm-image-plugins", needs="helm")
def image_plugins(w):
    """One value gives the servers and the agents the image with plugins, and a directory for the plugins' sockets."""
    helm = Helm(w)
    for values, tag in (([], VERSION), (["image.plugins=null"], VERSION),
                        (["image.plugins=true"], VERSION + "-plugins"),
                        (["image.plugins=true", "image.tag=next"], "next-plugins"),
                        (["image.plugins=true", "image.tag=next-plugins"], "next-plugins")):
        workloads = [found for (kind, name), found in objects(helm.template(*values)).items()
                     if kind == "StatefulSet" or (kind, name) == ("DaemonSet", "spire-agent")]
        containers = [workload["spec"]["template"]["spec"]["containers"][0] for workload in workloads]
        same("the images with %s" % values, [c["image"] for c in containers], ["trefoil:" + tag] * 2)
        for container in containers if tag != VERSION else []:
            directory = {e["name"]: e.get("value") for e in container["env"]}.get("TMPDIR", "/tmp")
            check(directory in [m["mountPath"] for m in container["volumeMounts"] if not m.get("readOnly")],
                  "%s cannot write to %s" % (container["name"], directory))


@test("helm-agent-handover", needs="helm")
def agent_handover(w):
    """Only agents that support a handover run side by side, and those declare no port."""
    helm = Helm(w)
    for value, expected in (("agent.handover=auto", True), ("agent.handover=null", True),
                            ("agent.image=spire-agent:1.13.3", False), ("agent.handover=false", False)):
        rendered = objects(helm.template(*MONITORING, "agent.metricsPort=9989", value))
        spec = rendered["DaemonSet", "spire-agent"]["spec"]
        agent = spec["template"]["spec"]["containers"][0]
        same(value, ["updateStrategy" in spec, "-handover" in agent["args"], "ports" not in agent,
                     "exec" in agent["readinessProbe"], ":9989" in str(rendered["PodMonitor", "spire-agent"])],
             [expected] * 5)
        check(("PriorityClass", spec["template"]["spec"]["priorityClassName"]) in rendered, "no priority class")


@test("helm-monitoring", needs="helm promtool")
def monitoring(w):
    """The alerts are valid and fire for the release's namespace, and the dashboard is the one in deploy."""
    rendered = objects(Helm(w).template(*MONITORING, "agent.metricsPort=9989", "agent.handover=false"))
    same("the dashboard", json.loads(rendered["ConfigMap", "trefoil-dashboard"]["data"]["trefoil.json"]),
         json.loads(Path(ROOT, "deploy/dashboard.json").read_text()))
    for kind, name in ("StatefulSet", "trefoil"), ("DaemonSet", "spire-agent"):
        monitor, pod = rendered["PodMonitor", name]["spec"], rendered[kind, name]["spec"]["template"]
        check(monitor["selector"]["matchLabels"].items() <= pod["metadata"]["labels"].items(), "no pod is selected")
        check(monitor["podMetricsEndpoints"][0]["port"] in [p["name"] for p in pod["spec"]["containers"][0]["ports"]],
              "the pod lacks the port")

    rules = rendered["PrometheusRule", "trefoil"]["spec"]
    same("metrics of other namespaces", re.findall(r'trefoil_\w+\b(?!\{namespace="identity")', str(rules)), [])
    cases = load(ROOT + "/tests/e2e/lib/alerts.yml")
    cases["rule_files"] = [w.write("rules.yml", json.dumps(rules))]
    del cases["tests"][2:]  # The test "alerts" runs all cases, which takes long.
    for case in cases["tests"]:
        for series in case.get("input_series", []):
            name, _, labels = series["series"].partition("{")
            series["series"] = '%s{namespace="identity", %s' % (name, labels or "}")
        for alerts in case.get("alert_rule_test", []):
            for alert in alerts.get("exp_alerts") or []:
                alert["exp_labels"] = {**(alert.get("exp_labels") or {}), "namespace": "identity"}
    tool(peer_tool("promtool"), "test", "rules", w.write("cases.yml", json.dumps(cases)))
