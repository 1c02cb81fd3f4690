# SPDX-License-Identifier: Apache-2.0
"""`validate` and `import spire` predict what `run` does. Each table has a row for each kind of broken setting."""
import base64
import functools
import hashlib
import json
import os
import pathlib
import re
import shutil
import socket
import sqlite3
import ssl
import time

from kube_proxy import Front, exec_user, refusal, runs
from kubeconfigs import ApiServer
from lib import (OUR_AGENT, ROOT, SERVER, TD, Process, accepts, check, free_port, has, run, same, test, tool, tree,
                 until)
from small_kube import Tokens, base64url

# What `run` does. An import stops unless the server works.
FAILS, BROKEN, WORKS = "fails", "starts, but does not work", "works"
OFF = "starts without the feature, although validate fails"
NOT_HERE = "192.0.2.1"  # reserved for documentation; the tests only try to bind it
PSAT_AGENT = ("k8s_psat", "k8s_psat/c/node", "cluster:c", "agent_ns:spire", "agent_sa:agent")
NOT_TRIED = "Could not check whether the Kubernetes API server accepts"
SERVER_CONF = """server {
  bind_address = "%(address)s" bind_port = "%(port)d" trust_domain = "%(td)s"
  data_dir = "%(data)s" socket_path = "%(socket)s" %(server)s
}
plugins {
  DataStore "sql" { plugin_data { database_type = "sqlite3" connection_string = "%(datastore)s" } }
  %(keys)s
  %(plugins)s
}
%(top)s
"""
AGENT_CONF = """agent {
  server_address = "127.0.0.1" server_port = %(port)d trust_domain = "example.org" trust_bundle_path = "%(bundle)s"
  data_dir = "%(data)s" socket_path = "%(socket)s" %(agent)s
}
plugins {
  KeyManager "disk" { plugin_data { directory = "%(keys)s" } }
  %(node)s
  %(workload)s
}
%(top)s
"""
KUBECONFIG = """current-context: %s
contexts: [{name: x, context: {cluster: c, user: u}}]
clusters: [{name: c, cluster: {server: "https://127.0.0.1:%d", %s}}]
users: [{name: u, user: {%s}}]
"""


def block(kind, name, data="", more=""):
    return '%s "%s" { %s plugin_data { %s } }' % (kind, name, more, data)


def psat(kubeconfig=None, cluster="c", account="spire:agent"):
    file = 'kube_config_file = "%s"' % kubeconfig if kubeconfig else ""
    return block("NodeAttestor", "k8s_psat",
                 'clusters = { "%s" = { service_account_allow_list = ["%s"] %s } }' % (cluster, account, file))


def x509pop(*files):
    return block("NodeAttestor", "x509pop", "ca_bundle_paths = %s" % json.dumps(files))


def upstream(cert):
    return block("UpstreamAuthority", "disk", 'cert_file_path = "%s.pem" key_file_path = "%s.key"' % (cert, cert))


def health(address, port):
    return 'health_checks { listener_enabled = true bind_address = "%s" bind_port = "%d" }' % (address, port)


@functools.cache
def closed_socket():
    """Holds a port that refuses connections."""
    held = socket.socket()
    held.bind(("127.0.0.1", 0))
    return held


def kubeconfig(w, name, context="x", cluster="", user="token: t", port=None):
    return w.write(name, KUBECONFIG % (context, port or closed_socket().getsockname()[1], cluster, user))


def jwt(lifetime):
    parts = json.dumps({"alg": "RS256"}), json.dumps({"exp": int(time.time()) + lifetime}), "signature"
    return ".".join(base64url(part.encode()) for part in parts)


def authority(w, name, expired=False):
    """Creates NAME.pem and NAME.key, and returns their path without the extension."""
    path = "%s/%s" % (w.dir, name)
    tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
         "-subj", "/CN=" + name, "-keyout", path + ".key", "-out", path + ".pem",
         "-addext", "keyUsage=critical,keyCertSign,digitalSignature")
    if expired:
        tool("openssl", "x509", "-in", path + ".pem", "-key", path + ".key", "-days", "0", "-out", path + ".pem")
    return path


def pop_agent(ca):
    der = ssl.PEM_cert_to_DER_cert(pathlib.Path(ca + ".pem").read_text())
    return "x509pop", "x509pop/host", "ca:fingerprint:" + hashlib.sha1(der).hexdigest()


def outside_pod(**more):
    env = {name: value for name, value in os.environ.items() if not name.startswith(("KUBERNETES_", "CREDENTIALS_"))}
    return {**env, **more}


def command(*argv, **more):
    status, out, err = run(list(argv), **{"env": outside_pod(), **more})
    check("Sanitizer" not in err, err)
    return status, (out + err).replace('\\"', '"')


class Spire:
    """The files of a stopped SPIRE server, which a Trefoil server exports, and configurations that use them."""

    def __init__(self, w, plugins=""):
        self.w, self.count = w, 0
        s = w.server("source", home="source", plugins=plugins).start()
        s.stop()
        tool(SERVER, "export", "spire", "-config", s.conf)
        self.source = s.data

    def configure(self, agent=None, **settings):
        """Sets `home`, `conf` and `settings` for a new copy of the files. agent: attestor, path and selectors."""
        self.count += 1
        self.home = "%s/%d" % (self.w.dir, self.count)
        os.mkdir(self.home)
        for name in "datastore.sqlite3", "keys.json":
            shutil.copy("%s/%s" % (self.source, name), self.home)
        self.settings = dict(address="127.0.0.1", port=free_port(), td=TD, data=self.home + "/data", server="",
                             socket=self.home + "/api.sock", datastore=self.home + "/datastore.sqlite3", plugins="",
                             keys=block("KeyManager", "disk", 'keys_path = "%s/keys.json"' % self.home), top="")
        self.settings.update(settings)
        self.conf = self.w.write(self.home + "/server.conf", SERVER_CONF % self.settings)
        if agent:
            self.add_agent(*agent)
        return self

    def sql(self, statement, *values):
        db = sqlite3.connect(self.settings["datastore"])
        with db:
            rows = db.execute(statement, values).fetchall()
        db.close()
        return rows

    def add_agent(self, attestor, path, *selectors):
        agent = "spiffe://%s/spire/agent/%s" % (TD, path)
        self.sql("INSERT INTO attested_node_entries(spiffe_id, data_type, serial_number, can_reattest, updated_at, "
                 "expires_at) VALUES (?, ?, '1', 1, datetime(), datetime('now', '1 hour'))", agent, attestor)
        for value in selectors:
            self.sql("INSERT INTO node_resolver_map_entries(spiffe_id, type, value) VALUES (?, ?, ?)",
                     agent, attestor, value)

    def imports(self, *flags):
        return command(SERVER, "import", "spire", "-config", self.conf, *flags)

    def expect_import(self, what, stops, *phrases):
        """-check and the import agree, and a refused import writes nothing."""
        before = tree(self.home)
        for flags in ["-check"], []:
            status, text = self.imports(*flags)
            same("%s: import %s: %s" % (what, flags, text), status, int(stops))
            has(what, text, *phrases)
            check(not stops or "Error: " in text, text)
        check(not stops or tree(self.home) == before, what + ": the refused import has changed files")
        return text

    def expect_validate(self, what, status, *phrases):
        found, text = command(SERVER, "validate", "-config", self.conf)
        same("%s: validate: %s" % (what, text), found, status)
        has(what, text, *phrases)

    def start(self):
        server = Process(self.w, "run-%d" % self.count, ["env", "-u", "KUBERNETES_SERVICE_HOST", SERVER, "run",
                                                         "-config", self.conf]).spawn()
        until("the server starts or exits", lambda: not server.alive() or accepts(self.settings["socket"]), 30)
        return server


def agree(w, rows):
    spire = Spire(w)
    for what, outcome, phrase, settings in rows:
        spire.configure(**settings)
        spire.expect_validate(what, int(outcome in (FAILS, OFF)), phrase)
        spire.expect_import(what, outcome != WORKS, phrase)
        server = spire.start()
        same("%s: whether run starts\n%s" % (what, server.log()), server.alive(), outcome != FAILS)
        if outcome != FAILS:
            has(what, server.log().replace('\\"', '"'), phrase)
            server.kill()


@test("preflight-paths-and-ports", slow=True)
def paths_and_ports(w):
    file, port = w.write("file", ""), free_port()
    os.symlink(w.dir + "/unmounted/volume", w.dir + "/dangling")
    os.symlink("loop", w.dir + "/loop")
    agree(w, [
        ("nothing wrong", WORKS, "", {}),
        ("new directories", WORKS, "", dict(data=w.dir + "/a/b/data", socket=w.dir + "/c/d/api.sock")),
        ("data_dir below a file", FAILS, "not a directory", dict(data=file + "/data")),
        ("data_dir in /proc", FAILS, "change data_dir", dict(data="/proc/trefoil/data")),
        ("data_dir behind a dangling link", FAILS, w.dir + "/dangling", dict(data=w.dir + "/dangling/data")),
        ("socket below a file", FAILS, "not a directory", dict(socket=file + "/api.sock")),
        ("socket in /sys", FAILS, "change socket_path", dict(socket="/sys/trefoil/api.sock")),
        ("socket behind a loop of links", FAILS, "symbolic links", dict(socket=w.dir + "/loop/api.sock")),
        ("log in a missing directory", FAILS, "/logs/x: no such file", dict(server='log_file = "%s/logs/x"' % w.dir)),
        ("log is a directory", FAILS, "is a directory", dict(server='log_file = "%s"' % w.dir)),
        ("foreign address", FAILS, "cannot listen on " + NOT_HERE, dict(address=NOT_HERE)),
        ("foreign health address", FAILS, "cannot listen on " + NOT_HERE, dict(top=health(NOT_HERE, free_port()))),
        ("one port twice", FAILS, "must differ from", dict(port=port, top=health("127.0.0.1", port))),
    ])


@test("preflight-kubeconfigs", slow=True)
def kubeconfigs(w):
    def attestor(path, **more):
        return dict(plugins=psat(path, **more), agent=PSAT_AGENT)

    def executes(program):
        return "exec: {apiVersion: client.authentication.k8s.io/v1beta1, command: %s}" % program
    missing, good = w.dir + "/missing", kubeconfig(w, "good")
    old = "client-certificate: {0}.pem, client-key: {0}.key".format(authority(w, "expired", expired=True))
    old_token = kubeconfig(w, "f", user="token: " + jwt(-60))
    configmap = 'clusters = { "c" = { configmap_name = "b" configmap_key = "k" namespace = "n" format = "pem" %s } }'
    agree(w, [
        ("an unreachable API server", WORKS, "", attestor(good)),
        ("missing file", BROKEN, missing, attestor(missing)),
        ("missing file, no agents", WORKS, missing, dict(plugins=psat(missing))),
        ("missing context", BROKEN, '"other"', attestor(kubeconfig(w, "a", context="other"))),
        ("missing token", BROKEN, "no-token", attestor(kubeconfig(w, "b", user="tokenFile: no-token"))),
        ("missing CA", BROKEN, "no-ca", attestor(kubeconfig(w, "c", cluster="certificate-authority: no-ca"))),
        ("missing program", BROKEN, missing, attestor(kubeconfig(w, "d", user=executes(missing)))),
        ("program not in PATH", BROKEN, "not found in PATH",
         attestor(kubeconfig(w, "e", user=executes("no-such-login")))),
        ("expired token", BROKEN, "the token of %s expired at" % old_token, attestor(old_token)),
        ("expired certificate", BROKEN, "the client certificate of", attestor(kubeconfig(w, "g", user=old))),
        ("expired certificate, valid token", WORKS, "",
         attestor(kubeconfig(w, "h", user=old + ", token: " + jwt(999)))),
        ("notifier with an expired token", BROKEN, "expired at",
         dict(plugins=block("Notifier", "k8sbundle", 'kube_config_file_path = "%s"' % old_token))),
        ("publisher with an expired token", BROKEN, "expired at",
         dict(plugins=block("BundlePublisher", "k8s_configmap", configmap % ('kubeconfig_path = "%s"' % old_token)))),
        ("outside a pod", BROKEN, "KUBERNETES_SERVICE_HOST", attestor(None)),
        ("notifier", BROKEN, missing,
         dict(plugins=block("Notifier", "k8sbundle", 'kube_config_file_path = "%s"' % missing))),
        ("publisher outside a pod", BROKEN, "set kubeconfig_path",
         dict(plugins=block("BundlePublisher", "k8s_configmap", configmap % ""))),
        ("publisher that is not built in", BROKEN, "not built in", dict(plugins=block("Notifier", "gcs_bundle"))),
        ("registrar", BROKEN, missing,
         dict(plugins=psat(good), top='registrar { kubernetes { clusters = { "c" = { kube_config_file = "%s" } } } }'
              % missing)),
        ("Istio", BROKEN, missing,
         dict(top='istio { dns_names = ["a"] clusters = { "c" = { namespaces = ["n"] kube_config_file = "%s" } } }'
              % missing)),
    ])


@test("preflight-api-server", slow=True)
def api_server(w):
    """An import tries the credentials of each cluster that has agents. Only a definite rejection stops it."""
    spire, api = Spire(w), Tokens(w)
    front = Front(w, api.config, exec_user(w, "secret-token"))

    def configure(path=api.config):
        front.requests.clear()
        return spire.configure(plugins=psat(path), agent=PSAT_AGENT + ("agent_pod_name:agent", "agent_node_name:n"))

    def answer(part, status):
        return lambda request: refusal(status) if part in request.path else None

    spire.configure(plugins=psat(api.config)).expect_import("no agents", False)
    configure().expect_validate("validate", 0)
    same("requests and runs so far", (front.requests, os.path.exists(w.dir + "/runs")), ([], False))
    spire.add_agent("k8s_psat", "k8s_psat/c/other", *PSAT_AGENT[2:], "agent_pod_name:agent", "agent_node_name:n")
    check(NOT_TRIED not in spire.expect_import("accepted", False), "a warning")
    same("the requests of -check and of the import", [request.path for request in front.requests], 2 * [
        "/apis/authentication.k8s.io/v1/tokenreviews", "/api/v1/namespaces/spire/pods/agent", "/api/v1/nodes/n"])
    same("runs", runs(w), 2)
    for what, intercept, stops, phrase in (
            ("rejected credentials", answer("/", 401), True, "status 401: rejected; renew the credentials"),
            ("no TokenReviews", answer("/tokenreviews", 403), True, "allow the server to create tokenreviews"),
            ("no pods", answer("/pods/", 403), True, "allow the server to get pods"),
            ("no nodes", answer("/nodes/", 403), True, "allow the server to get nodes"),
            ("an outage", answer("/", 503), False, NOT_TRIED),
            ("throttling", answer("/", 429), False, NOT_TRIED)):
        front.intercept = intercept
        check("secret-token" not in configure().expect_import(what, stops, phrase), what + ": the token is shown")
    front.intercept = lambda request: "hang"
    status, text = configure().imports("-check")
    check(status == 0 and NOT_TRIED in text, text)
    w.write("broken", "")
    configure().expect_import("a failing plugin", True, "exit code 255: the SSO session has expired")
    same("the flag", spire.imports("-without-attestors")[0], 0)
    if os.geteuid() == 0:
        before = runs(w)
        shutil.chown(configure().home + "/keys.json", "nobody")
        status, text = spire.imports("-check")
        check(status == 0 and "not run as root" in text and runs(w) == before, text)

    port, other = ApiServer(w).port, authority(w, "other")
    for what, cluster in (("another CA", "certificate-authority: %s.pem" % other),
                          ("another name", "certificate-authority: ca.pem, tls-server-name: other.test"),
                          ("another address", "certificate-authority: ca.pem, tls-server-name: 127.0.0.2")):
        configure(kubeconfig(w, "tls", cluster=cluster, port=port)).expect_import(what, True, "or CA certificate")
    configure(kubeconfig(w, "closed")).expect_import("unreachable", False, NOT_TRIED, "connection refused")


@test("preflight-plugins", slow=True)
def plugins(w):
    def external(program, more=""):
        return dict(plugins=block("NodeAttestor", "own", more='plugin_cmd = "%s" %s' % (program, more)))
    ca, expired, missing = authority(w, "ca"), authority(w, "expired", expired=True), w.dir + "/missing"
    agree(w, [
        ("x509pop", WORKS, "", dict(plugins=x509pop(expired + ".pem", ca + ".pem"), agent=pop_agent(ca))),
        ("missing x509pop CA", OFF, missing, dict(plugins=x509pop(missing), agent=pop_agent(ca))),
        ("expired x509pop CA", BROKEN, "is expired", dict(plugins=x509pop(expired + ".pem"), agent=pop_agent(expired))),
        ("missing program", OFF, "no such file", external(missing)),
        ("program that is not executable", OFF, "permission denied", external(w.write("text", ""))),
        ("program that is no plugin", OFF, "failed to load plugin", external("/bin/true")),
        ("other checksum", OFF, "checksums did not match", external("/bin/true", 'plugin_checksum = "%064d"' % 0)),
        ("missing upstream CA", FAILS, missing, dict(plugins=upstream(missing))),
        ("expired upstream CA", FAILS, "expired", dict(plugins=upstream(expired))),
        ("unsupported plugin", FAILS, "external plugin from trefoil-plugins-",
         dict(plugins=block("UpstreamAuthority", "aws_pca"))),
    ])


@test("preflight-migration", slow=True)
def migration(w):
    """Configurations that are fine for a new server, but not for the agents or the files of this SPIRE server."""
    root, ca, expired = authority(w, "root"), authority(w, "ca"), authority(w, "expired", expired=True)
    spire, good, memory = Spire(w, upstream(root)), kubeconfig(w, "good"), block("KeyManager", "memory")
    for what, phrase, flag, settings in (
            ("other cluster", 'cluster "c" is not configured', "-without-attestors",
             dict(plugins=psat(good, cluster="d"), agent=PSAT_AGENT)),
            ("other cluster, no selectors", 'cluster "c" is not configured', "-without-attestors",
             dict(plugins=psat(good, cluster="d"), agent=PSAT_AGENT[:2])),
            ("other account", 'service account "spire:agent"', "-without-attestors",
             dict(plugins=psat(good, account="spire:other"), agent=PSAT_AGENT)),
            ("other x509pop CA", "is not in " + root, "-without-attestors",
             dict(plugins=x509pop(root + ".pem"), agent=pop_agent(ca))),
            ("the agent's CA has expired", "is expired", "-without-attestors",
             dict(plugins=x509pop(ca + ".pem", expired + ".pem"), agent=pop_agent(expired))),
            ("other upstream root", "is not in the trust bundle", "-without-keys",
             dict(plugins=upstream(ca), keys=memory)),
            ("other trust domain", "belongs to trust domain example.org", None, dict(td="other.org"))):
        spire.configure(**settings).expect_validate(what, 0)
        spire.expect_import(what, True, phrase, flag or "")
        check(not flag or spire.imports(flag)[0] == 0, what + ": the flag does not force the import")
    spire.configure(plugins=upstream(root), keys=memory).expect_import("the same root", False, "UpstreamAuthority")

    os.chmod(spire.configure().home + "/keys.json", 0o666)
    spire.expect_import("keys that everybody can write", True, "chmod 600")

    with socket.create_server(("127.0.0.1", spire.configure().settings["port"])):
        same("-check while SPIRE has the port", spire.imports("-check")[0], 0)
        has("the import", spire.imports()[1], "Error: ", "is in use")

    spire.configure(address=NOT_HERE, plugins=psat(w.dir + "/missing"), agent=PSAT_AGENT)
    report = json.loads(run([SERVER, "import", "spire", "-config", spire.conf, "-check", "-output", "json"])[1])
    has("the JSON report", report["cannot_go_on"][0]["cause"] + report["warnings"][0]["message"], "/missing")
    same("its outcome", (report["outcome"], report["cannot_go_on"][0]["agents"]), ("impossible", 1))
    has("one flag", spire.imports("-without-attestors")[1], "Error: ", NOT_HERE)
    has("both flags", spire.imports("-without-attestors", "-without-checks")[1], "once you have fixed")

    spire.configure().imports()
    w.write(spire.settings["data"] + "/node/unfinished", "")
    spire.expect_validate("an interrupted import", 1, "did not finish")
    same("run after it", spire.start().exit_code(), 1)


@test("preflight-one-list", slow=True)
def one_list(w):
    """The import prints each warning of `validate`. An attestor's unknown key may make selectors, so it stops."""
    spire = Spire(w)
    spire.configure(server='agent_ttl = "20h" profiling_enabled = true experimental { from_the_future = 1 }',
                    top='health_checks { check_interval = "1m" }')
    w.write(spire.conf, pathlib.Path(spire.conf).read_text().replace('"sql"', '"sql_v2"'))
    logged = re.findall(r'level=warning msg="(.*?)"(?:.* key=(\S+))?',
                        command(SERVER, "validate", "-config", spire.conf)[1])
    logged = [(message, key) for message, key in logged if "another server's keys" not in message]
    listed = re.findall(r"^Warning +: (.*)", spire.expect_import("harmless keys", False), re.M)
    same("the number of warnings\n%s\n%s" % (logged, listed), (len(listed), len(logged)), (5, 5))
    for line, (message, key) in zip(listed, logged):
        has("the import", line, message, key)

    spire.configure(plugins=block("NodeAttestor", "x509pop", 'mode = "spiffe" from_the_future = ["a"]'))
    key = "plugins.NodeAttestor.x509pop.plugin_data.from_the_future"
    spire.expect_validate("an attestor's key", 0, key)
    spire.expect_import("an attestor's key", True, key, "-without-checks")
    same("the forced import", spire.imports("-without-checks")[0], 0)


@test("preflight-journal-file", slow=True)
def journal_file(w):
    """SPIRE 1.8 keeps its CA journal in journal.pem, and leaves the table ca_journals empty."""
    spire = Spire(w).configure()
    ((data, authority_id),) = spire.sql("SELECT data, active_x509_authority_id FROM ca_journals")
    pem = "-----BEGIN SPIRE CA JOURNAL-----\n%s-----END SPIRE CA JOURNAL-----\n"
    no_status, replaced = re.subn(rb"([\x28\x30])\x03([\x32\x3a])", b"\\1\0\\2", data)
    same("statuses", replaced, 2)
    for what, place, content, phrase in (
            ("no file", "other", data, "journal.pem: no such file"),
            ("a damaged file", "journal.pem", data[:-9], "journal.pem is damaged"),
            ("next to the keys", "journal.pem", data, None),
            ("in data_dir", "data/journal.pem", data, None),
            ("no status, as from SPIRE 1.6", "journal.pem", no_status, None)):
        spire.configure().sql("DELETE FROM ca_journals")
        os.mkdir(spire.settings["data"])
        w.write("%s/%s" % (spire.home, place), pem % base64.encodebytes(content).decode())
        spire.expect_import(what, phrase is not None, phrase or authority_id)
        if phrase is None:
            server = spire.start()
            shown = tool(SERVER, "localauthority", "x509", "show", "-output", "json",
                         "-socketPath", spire.settings["socket"])
            same(what + ": the active CA", json.loads(shown)["active"]["authority_id"], authority_id)
            server.kill()


@test("preflight-credentials", slow=True)
def credentials(w):
    """Files that only the running service or pod has."""
    spire, secret = Spire(w), "/run/credentials/trefoil-test.service/secret"
    endpoint = 'federation { bundle_endpoint { address = "127.0.0.1" port = %d profile "https_web" { %s } } }'
    for what, settings in (
            ("upstream CA", dict(plugins=upstream(secret))),
            ("x509pop CA", dict(plugins=x509pop(secret), agent=pop_agent(authority(w, "ca")))),
            ("kubeconfig", dict(plugins=psat(secret), agent=PSAT_AGENT)),
            ("token of a kubeconfig",
             dict(plugins=psat(kubeconfig(w, "a", user="tokenFile: " + secret)), agent=PSAT_AGENT)),
            ("web certificate", dict(server=endpoint % (
                free_port(), 'serving_cert_file { cert_file_path = "%s" key_file_path = "%s" }' % (secret, secret)))),
            ("a pod's secret", dict(plugins=upstream("/var/run/secrets/trefoil-test/ca")))):
        spire.configure(**settings).expect_validate(what, 0, "Skipped checking a file")
        spire.expect_import(what, False, "Skipped checking a file")
    spire.configure(plugins='NodeAttestor "x509pop" { plugin_data_file = "%s" }' % secret)
    spire.expect_validate("plugin_data_file", 0, "systemd provides it")
    spire.configure(plugins=upstream("$CREDENTIALS_DIRECTORY/x"))
    argv = SERVER, "validate", "-expandEnv", "-config", spire.conf
    same("the variable outside the unit", command(*argv)[0], 0)
    same("the variable in the unit", command(*argv, env=outside_pod(CREDENTIALS_DIRECTORY=w.dir))[0], 1)


@test("preflight-other-user", needs="root")
def other_user(w):
    """Root and other users cannot tell which user the server runs as."""
    spire, program, secret = Spire(w), shutil.copy(SERVER, w.dir), authority(w, "secret")
    os.chmod(w.dir, 0o755)
    for name, owner, mode in ("roots", "root", 0o755), ("own", "nobody", 0o555), ("services", "daemon", 0o750):
        os.mkdir("%s/%s" % (w.dir, name), mode)
        shutil.chown("%s/%s" % (w.dir, name), owner)
    shutil.chown(w.write("own/log", ""), "nobody")
    rotated = dict(server='log_file = "%s/own/log" log_file_rotation {}' % w.dir)
    for what, status, phrase, settings in (
            ("a log in a read-only directory", 0, "is valid", rotated),
            ("root's directory", 0, "A start as the current user would fail", dict(data=w.dir + "/roots/data")),
            ("own read-only directory", 1, "permission denied", dict(data=w.dir + "/own/data")),
            ("a service's directory", 0, "is valid", dict(data=w.dir + "/services/data")),
            ("root's key", 0, "the current user cannot read it", dict(plugins=upstream(secret)))):
        found, text = command("setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", program, "validate",
                              "-config", spire.configure(**settings).conf)
        same("%s: %s" % (what, text), found, status)
        has(what, text, phrase)
    has("the log", pathlib.Path(w.dir + "/own/log").read_text(), "The log file cannot be rotated")
    os.mkdir(w.dir + "/volume")
    found, text = command("unshare", "-m", "sh", "-c", 'mount -t tmpfs -o ro none "$0" && exec "$@"', w.dir + "/volume",
                          SERVER, "validate", "-config", spire.configure(data=w.dir + "/volume/data").conf)
    check(found == 1 and "read-only file system" in text.lower(), text)


@test("preflight-agent", slow=True)
def agent(w):
    s, file, missing = w.server().start(), w.write("file", ""), w.dir + "/missing"
    bundle = w.write("bundle.pem", s.cli("bundle", "show"))
    ca, expired = authority(w, "ca"), authority(w, "expired", expired=True)
    for name in "agent-data.json", "keys.json":
        os.mkdir("%s/bad-%s" % (w.dir, name))
        w.write("bad-%s/%s" % (name, name), "{ damaged")

    def pop(cert, key):
        return dict(node=block("NodeAttestor", "x509pop",
                               'certificate_path = "%s.pem" private_key_path = "%s.key"' % (cert, key)))

    def token(path):
        return dict(node=block("NodeAttestor", "k8s_psat", 'cluster = "c" token_path = "%s"' % path))

    def kubelet(data):
        return dict(workload=block("WorkloadAttestor", "k8s", "skip_kubelet_verification = true " + data))
    # BROKEN: the agent starts, but cannot attest. HIDDEN: the agent starts only in its unit or pod.
    for n, (what, outcome, phrase, settings) in enumerate((
            ("nothing wrong", WORKS, "is valid", {}),
            ("data_dir below a file", FAILS, "change data_dir", dict(data=file + "/data")),
            ("keys in /proc", FAILS, "KeyManager's directory", dict(keys="/proc/trefoil")),
            ("damaged data", FAILS, "is corrupt", dict(data=w.dir + "/bad-agent-data.json")),
            ("damaged keys", FAILS, "keys.json", dict(keys=w.dir + "/bad-keys.json")),
            ("socket is a file", FAILS, "is not a socket", dict(socket=file)),
            ("admin socket in /sys", FAILS, "admin_socket_path", dict(agent='admin_socket_path = "/sys/a/b.sock"')),
            ("foreign health address", FAILS, "cannot listen on", dict(top=health(NOT_HERE, free_port()))),
            ("missing certificate", BROKEN, missing, pop(missing, ca)),
            ("another key", BROKEN, "does not match", pop(ca, expired)),
            ("missing kubelet token", FAILS, missing, kubelet('token_path = "%s"' % missing)),
            ("expired certificate", BROKEN, "has expired", pop(expired, expired)),
            ("missing token", BROKEN, missing, token(missing)),
            ("missing bundle", BROKEN, missing, dict(bundle=missing)),
            ("empty bundle", BROKEN, "could not parse trust bundle", dict(bundle=file)),
            ("credential", "HIDDEN", "systemd provides it", pop("/run/credentials/trefoil-test.service/a", ca)),
            ("pod's token", "HIDDEN", "only in a pod", kubelet('token_path = "/var/run/secrets/trefoil-test/a"')))):
        home = "%s/%d" % (w.dir, n)
        settings = {**dict(port=s.port, bundle=bundle, data=home, keys=home, socket=home + "/api.sock", agent="",
                           node=block("NodeAttestor", "join_token"), workload=block("WorkloadAttestor", "unix"),
                           top=""), **settings}
        conf = w.write("agent.conf", AGENT_CONF % settings)
        status, text = command(OUR_AGENT, "validate", "-config", conf)
        same("%s: validate: %s" % (what, text), status, int(outcome == FAILS))
        has(what, text, phrase)
        check(not os.path.exists(home), what + ": validate has created a directory")
        if outcome == "HIDDEN":
            continue
        join_token = s.call("Agent.CreateJoinToken", {"ttl": 600})["value"]
        flags = ["-joinToken", join_token] if "join_token" in settings["node"] else []
        process = Process(w, "agent-%d" % n, [OUR_AGENT, "run", "-config", conf] + flags,
                          {"RUNTIME_DIRECTORY": w.dir}).spawn()
        if outcome == FAILS:
            same(what + ": run", process.exit_code(), 1)
        elif outcome == BROKEN:
            process.wait_log(phrase, 5)
            process.kill()
        else:
            until("the agent listens", lambda: accepts(settings["socket"]), 30)
            process.kill()


FAKE_GO = """#!/bin/sh
case $1 in
version) echo "go version go$INSTALLED linux/amd64" ;;
env) [ -n "$IN_MODULE" ] && echo "go$IN_MODULE" ;;
list) echo 1.25.3 ;;
build) echo "the build begins with $(grep '^go ' go.mod)"; exit 3 ;;
esac
"""


@test("preflight-plugins-go-version")
def go_version(w):
    """deploy/plugins checks the version of Go before the build."""
    os.chmod(w.write("go", FAKE_GO), 0o755)
    for installed, in_module, spire, status, phrase in (
            ("1.19.8", "1.19.8", "", 1, "needs Go 1.26.10 or later, but %s/go is go1.19.8" % w.dir),
            ("1.26.9", "", "", 1, "is go1.26.9"),  # the download of the toolchain has failed
            ("1.24.4", "1.26.10", "", 3, "begins with go 1.26.10"),  # Go has downloaded the toolchain
            ("1.27.5", "1.27.5", "", 3, "begins with go 1.26.10"),
            ("1.25.3", "1.25.3", "v1.13.3", 3, "begins with go 1.25.3"),
            ("1.19.8", "1.19.8", "v1.13.3", 1, "needs Go 1.25.3")):
        env = outside_pod(PATH=w.dir + ":" + os.environ["PATH"], INSTALLED=installed, IN_MODULE=in_module, SPIRE=spire)
        found, text = command(ROOT + "/deploy/plugins", "-o", w.dir + "/out", env=env)
        same("Go %s: %s" % (installed, text), found, status)
        has("Go " + installed, text, phrase)
