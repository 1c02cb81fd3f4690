# SPDX-License-Identifier: Apache-2.0
"""One table of kubeconfigs, and what each makes a client send. The same table is run against kubectl.

tests/unit/test_kube.c has the kubeconfigs that are refused.
"""
import json
import os

from configmap_publisher import packed, place, plugin, read
from kubeconfigs import GROUP, ApiServer
from lib import check, peer_tool, run, same, test, until
from sites import web_pair

FORM = """apiVersion: v1
kind: Config
clusters:
- name: k
  cluster: {%s}
contexts:
- name: c
  context: {cluster: k, user: u}
current-context: c
users:
- name: u
  user: {%s}
"""
# The token encodes what the plugin has received, for the mock to check.
LOGIN = """#!/bin/sh
version=$(echo "$KUBERNETES_EXEC_INFO" | sed 's/.*"apiVersion":"\\([^"]*\\)".*/\\1/')
token=$(printf '%s\\n' "$(printf '%s,' "$@")" "$PROFILE" "$INHERITED" "$KUBERNETES_EXEC_INFO" | base64 -w0)
echo "{\\"kind\\": \\"ExecCredential\\", \\"apiVersion\\": \\"$version\\", \\"status\\": {\\"token\\": \\"x.$token\\"}}"
"""


def exec_info(version, args=",", profile="outer", **spec):
    info = {"kind": "ExecCredential", "apiVersion": GROUP + "/" + version, "spec": dict(spec, interactive=False)}
    return {"args": args, "env": [profile, "yes"], "info": info}


def table(w, api):
    """Returns {name: (the kubeconfig, what the request must carry)}."""
    url = "https://127.0.0.1:%d" % api.port
    server, ca = 'server: "%s"' % url, packed(w.dir + "/ca.pem")
    cluster, token = "%s, certificate-authority-data: %s" % (server, ca), {"Bearer": "t"}
    cert, key = web_pair(w, "client", ca="ca")
    os.makedirs(w.dir + "/bin")
    os.makedirs(w.dir + "/configs")
    os.chmod(w.write("bin/login", LOGIN), 0o755)
    w.write("configs/token", "\n  from-file \r\n")
    w.write("credential.json", json.dumps({"apiVersion": GROUP + "/v1", "kind": "ExecCredential", "status": {
        "clientCertificateData": read(cert), "clientKeyData": read(key)}}))

    def config(user="token: t", more=""):
        return FORM % (cluster + more, user)

    def runs(more, version="v1beta1"):
        return "exec: {apiVersion: %s/%s, %s}" % (GROUP, version, more)

    as_json = {"current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
               "clusters": [{"name": "k", "cluster": {"server": url, "certificate-authority-data": ca}}],
               "users": [{"name": "u", "user": {"token": "t"}}]}
    extension = ", extensions: [{name: %s/exec, extension: {audience: a, count: 1, tags: [on, 'on']}}]" % GROUP
    return {
        "json": (json.dumps(as_json, indent="\t"), token),
        "windows": (("\ufeff" + config()).replace("\n", "\r\n"), token),
        "utf-16": (config().encode("utf-16"), token),
        "documents": ("# first\n---\n" + config() + "---\n" + config("token: second"), token),
        "appended": (config("token: first") + config(), token),
        "alias": (config().replace("- name: c\n  context: {cluster: k, user: u}",
                                   "- name: x\n  context: &id001 {cluster: k, user: u}\n- name: c\n  context: *id001"),
                  token),
        "merge": ("preferences: &a {token: a}\n" + config("<<: *a, token: t"), token),
        "merge-list": (config("<<: [{token: t}, {token: b}]"), token),
        "merge-last": (config("token: a, <<: {token: t}"), token),
        "true": (FORM % (server + ", insecure-skip-tls-verify: True", "token: t"), token),
        "yes": (FORM % (server + ", insecure-skip-tls-verify: yes", "token: t"), token),
        "null": (config("token: t, tokenFile: NULL, exec: Null, as: ~", ", proxy-url: null"), token),
        "tags": (config("token: !!str true"), {"Bearer": "true"}),
        "binary": (config("token: !!binary dA=="), token),
        "relative": (FORM % (server + ", certificate-authority: ../ca.pem",
                             "client-certificate: ../client.crt, client-key: ../none/../client.key"), {"CN": "client"}),
        "token-file": (config("tokenFile: token"), {"Bearer": "from-file"}),
        "token-and-file": (config("token: t, tokenFile: token"), {"Bearer": "from-file"}),
        "token-and-no-file": (config("token: t, tokenFile: none"), token),
        "basic": (config("username: admin, password: 'p:w'"), {"Basic": "admin:p:w"}),
        "impersonation": (config("token: t, as: a, as-uid: i, as-groups: [g, h], as-user-extra: {x.org/p: [v, w]}"),
                          {"Bearer": "t", "impersonate-user": ["a"], "impersonate-uid": ["i"],
                           "impersonate-group": ["g", "h"], "impersonate-extra-x.org%2fp": ["v", "w"]}),
        "uncompressed": (config(more=", disable-compression: true"), dict(token, gzip=False)),
        "proxy": (config(more=", proxy-url: 'http://u:p%%40w@127.0.0.1:%d'" % api.proxy_port),
                  dict(token, proxy="http u:p@w")),
        "tls-proxy": (config(more=", proxy-url: 'https://u:p@127.0.0.1:%d'" % api.tls_proxy_port),
                      dict(token, proxy="http u:p")),
        "socks": (config(more=", tls-server-name: kube.test, proxy-url: 'socks5://127.0.0.1:%d'" % api.proxy_port),
                  dict(token, proxy="socks5")),
        "eks": (config(runs("command: login, args: [eks, get-token, 'a b', ''], "
                            "env: [{name: PROFILE, value: first}, {name: PROFILE, value: prod}]")),
                exec_info("v1beta1", "eks,get-token,a b,,", "prod")),
        "aks": (config(runs("command: login, args: null, env: null, provideClusterInfo: false, installHint: h")),
                exec_info("v1beta1")),
        "gke": (config(runs("command: login, provideClusterInfo: true, interactiveMode: IfAvailable"), extension),
                exec_info("v1beta1", cluster={"server": url, "certificate-authority-data": ca,
                                              "config": {"audience": "a", "count": 1, "tags": [True, "on"]}})),
        "helm": (config(runs("command: %s/bin/login, interactiveMode: Never" % w.dir, "v1")), exec_info("v1")),
        "exec-relative": (config(runs("command: ../bin/login")), exec_info("v1beta1")),
        "exec-certificate": (config(runs("command: cat, args: [%s/credential.json], interactiveMode: Never" % w.dir,
                                         "v1")), {"CN": "client"}),
        "exec-and-token": (config("token: t, " + runs("command: 'false'")), token),
    }


def prepare(w):
    api = ApiServer(w)
    cases = table(w, api)
    files = {name: w.write("configs/" + name, text if isinstance(text, bytes) else text.encode(), "wb")
             for name, (text, _) in cases.items()}
    return api, cases, files, {"PATH": w.dir + "/bin:" + os.environ["PATH"], "PROFILE": "outer", "INHERITED": "yes"}


def compare(api, cases):
    for name, (_, want) in cases.items():
        same(name, api.seen.get(name), want)


@test("kubeconfig-forms")
def forms(w):
    """Each form of a kubeconfig makes the server send the expected credentials and headers."""
    api, cases, files, env = prepare(w)
    s = w.server(plugins=plugin(*(place(name, path) for name, path in files.items())), env=env).start()
    until("each cluster has a request", lambda: len(api.seen) == len(cases), 30,
          (lambda: "level=error" in s.log(), lambda: [line for line in s.log().splitlines() if "level=error" in line]))
    compare(api, cases)
    same("exit status", s.stop(), 0)
    check("Bearer" not in s.log() and "from-file" not in s.log(), "the log has a credential")


@test("kubeconfig-kubectl", needs="kubectl")
def kubectl(w):
    """kubectl sends the same for each form."""
    api, cases, files, env = prepare(w)
    for name, path in files.items():
        status, _, err = run([peer_tool("kubectl"), "--kubeconfig", path, "--cache-dir", w.dir + "/cache", "get",
                              "--raw", "/" + name], stdin="", env=env)
        same("%s: %s" % (name, err), status, 0)
    compare(api, cases)
