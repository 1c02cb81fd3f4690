# SPDX-License-Identifier: Apache-2.0
"""Each background job of the server fails, shows, and clears after its remedy. REAL_TIME=1 uses the default timers."""
import hashlib
import json
import os
import pathlib
import re
import shutil
import signal
import socket

from caller_rights import Clock
from cluster import Cluster
from config_samples import X509POP
from control_socket import as_service
from issuers import AUDIENCE, OWNER, Issuer, exchange_server, rule, web_files, x509
from istio import ask
from key_process import upstream
from lib import ROOT, SERVER, TD, accepts, check, create_entry, free_port, has, run, same, test, tool, until
from nested_servers import Level
from pebble import Pebble, Site
from plugins import Plugin, attest
from pod_certificates import block as pod_certificates
from problems import (CODES, FAST, HOST, WEB, breaks_next_start, clears, edit, is_advice, metrics, pinned_plugin,
                      problems, shows, status)
from registrar import TELEMETRY, registrar
from s3_mock import QUIET, STATIC
from s3_publisher import Store, block
from shared_settings import make_pki
from sites import Site as PartnerSite
from sites import web_pair
from small_disks import blow_up, small_disks
from small_kube import Pods


@test("jobs-are-tested")
def are_tested(w):
    root = pathlib.Path(ROOT)
    check(len(CODES) > 40, "too few jobs: %s" % CODES)
    tests = "".join(path.read_text() for path in root.glob("tests/e2e/*/*.py"))
    same("jobs that no test makes fail", [c for c in CODES if not re.search(r'shows\([\w.]+, "%s"' % c, tests)], [])


@test("jobs-data-lost", slow=True)
def data_lost(w):
    s = w.server(env=FAST).start()
    create_entry(s, "before", HOST, "unix:uid:1")
    s.cli("status", "-strict")
    os.rename(s.data, s.data + "-moved")
    early = s.link(timeout=1)  # before any timer can notice
    entry = {"spiffe_id": {"trust_domain": TD, "path": "/early"}, "parent_id": {"trust_domain": TD, "path": "/host"},
             "selectors": [{"type": "unix", "value": "uid:1"}]}
    try:
        answers = early.call("Entry.BatchCreateEntry", [{"entries": [entry]}])[0]
    except TimeoutError:
        answers = []
    check("/early" not in str(answers), "a write to a missing file was acknowledged")
    shows(s, "data_lost", "node/id")
    same("-check", s.cli("status", "-check", code=None)[0], 3)
    s.cli("jwt", "mint", "-spiffeID", WEB, "-audience", "a")
    os.rename(s.data + "-moved", s.data)
    clears(s, "data_lost")
    create_entry(s, "after", HOST, "unix:uid:1")
    s.kill()
    has("the entries", s.start().cli("entry", "show"), "/before", "/after")
    bundle = s.cli("bundle", "show")
    tool("find", s.data, "-mindepth", "1", "-delete")
    shows(s, "data_lost", "node/id")
    has("a write", "".join(s.cli("token", "generate", code=None)[1:]), "files in its data_dir are missing")
    s.cli("snapshot", "save", w.dir + "/rescued")
    shows(s, "file_restored", "keys.json")
    s.stop()
    os.rename(s.data, s.data + "-old")
    tool(SERVER, "snapshot", "restore", w.dir + "/rescued", "-config", s.conf, "-keys", s.data + "-old/keys.json")
    has("the rescued entries", s.start().cli("entry", "show"), "/before", "/after")
    same("the rescued CA", (s.cli("bundle", "show"), problems(s)), (bundle, []))


@test("jobs-data-lost-member", slow=True)
def data_lost_member(w):
    c = Cluster(w, env=FAST)
    old, other = c.leader_and_follower()
    shutil.rmtree(old.data + "/raft")
    create_entry(other, "web", HOST, "unix:uid:1")
    same("the member", shows(other, "data_lost", "raft/")["members"], [old.name])
    until("another member leads", lambda: other.status()["leader"] not in ("", old.name), 20)


@test("jobs-maintenance")
def maintenance(w):
    s = w.server(env=FAST, top='history { keep = "1h" }').start()
    os.rename(s.data + "/node/id", w.dir + "/id")
    shows(s, "data_lost", "node/id")
    edit(s, '"1h"', '"2h"')
    s.child.send_signal(signal.SIGHUP)
    shows(s, "maintenance_failing", "maintain the history")
    os.rename(w.dir + "/id", s.data + "/node/id")
    clears(s, "maintenance_failing")


@test("jobs-key-file")
def key_file(w):
    for name, options in ("apart", ""), ("within", "key_process = false"):
        s = w.server(name, home=name, env=FAST, server=options).start()
        keys = pathlib.Path(s.data, "keys.json")
        old = keys.read_text()
        s.cli("localauthority", "x509", "prepare")
        bundle = s.cli("bundle", "show")
        keys.write_text(old)
        check(shows(s, "key_file", "lacks the current key")["degrades"], "the server is healthy")
        keys.unlink()
        shows(s, "file_restored", str(keys))
        clears(s, "key_file")
        s.kill()
        same("the CAs", s.start().cli("bundle", "show"), bundle)


@test("jobs-next-start", slow=True, limit=600)
def next_start(w):
    (plugin, binary), pki = pinned_plugin(w, "NodeAttestor"), make_pki(w)
    s = w.server(env=FAST, plugins=plugin.block + "\n" + upstream(pki)).start()
    certificate = re.search('cert_file_path = "(.*?)"', upstream(pki))[1]
    foreign = pathlib.Path(certificate.replace(pki, make_pki(w, "second"))).read_text()
    breaks_next_start(s, pathlib.Path(s.conf), "GOOD {{", "server.conf")
    breaks_next_start(s, binary, "GOOD # a new version", "checksums did not match")
    breaks_next_start(s, pathlib.Path(certificate), foreign, "key")
    same("problems", problems(s), [])


@test("jobs-reload", needs="root")
def reload(w):
    """Under systemd, the server has only a copy of its file."""
    runtime, original = w.dir + "/run", pathlib.Path(w.write("original.conf", ""))
    plugin, binary = pinned_plugin(w, "NodeAttestor")
    s = w.server(env=dict(FAST, CREDENTIALS_DIRECTORY=w.dir, TREFOIL_ORIGINAL_CONFIG=str(original),
                          **as_service(runtime)), home="run", plugins=plugin.block).start()
    until("the control socket is open", lambda: accepts(runtime + "/control.sock"), 10)
    good, env = pathlib.Path(s.conf).read_text(), dict(os.environ, MAINPID="1", RUNTIME_DIRECTORY=runtime)

    def as_systemd():
        if os.path.exists(runtime + "/check.request"):
            os.unlink(runtime + "/check.request")
            run([SERVER, "reload", "-check", "-config", str(original)], env=env)

    binary.write_text(binary.read_text() + "# a new version")
    shows(s, "next_start", "checksums did not match")
    original.write_text("{{")
    shows(s, "reload_failed", "original.conf", as_systemd)
    original.write_text(good)
    clears(s, "reload_failed", as_systemd)
    shows(s, "next_start", "checksums did not match")
    original.write_text(re.sub("[0-9a-f]{64}", hashlib.sha256(binary.read_bytes()).hexdigest(), good) +
                        'history { keep = "2h" }')
    clears(s, None, as_systemd)
    has("the check has applied nothing", run([SERVER, "reload", "-config", str(original)], env=env)[1], "history.keep")


@test("jobs-publisher", slow=True)
def publisher(w):
    """Every member shows the leader's problem, which moves with the leadership and blocks nothing."""
    store = Store(w)
    store.broken = "AccessDenied"
    c = Cluster(w, plugins=block(store, STATIC, 'object_key = "b" format = "pem"'), env=dict(QUIET, **FAST),
                metrics=True, steady=True)
    old, other = c.leader_and_follower()
    problem = shows(other, "publisher_failing", "AccessDenied")
    same("who and what", (problem["members"], problem["subject"]), ([old.name], "aws_s3"))
    until("the cluster is healthy", lambda: status(other)["health"] == "healthy", 30)
    is_advice(other, problem)
    has("the gauge", metrics(other.metrics_port), 'trefoil_problem{code="publisher_failing"')
    old.kill()
    shows(other, "publisher_failing", c.leader(30).name + ": ")
    has("any other problem", metrics(other.metrics_port), 'trefoil_problem{code="unreachable"')
    store.broken = None
    old.start()
    until("no problem is left", lambda: not problems(old) and not other.gauges("trefoil_problem"), 60)


@test("jobs-plugins", slow=True, limit=600)
def plugins(w):
    attestor, keys, composer = Plugin(w), Plugin(w, "KeyManager", "kms"), Plugin(w, "CredentialComposer", "claims")
    s = w.server(env=FAST, plugins=attestor.block + "\n" + composer.block, server="ratelimit { attestation = false }")
    edit(s, 'KeyManager "disk".*', keys.block)
    s.start()

    def mint():
        s.cli("jwt", "mint", "-spiffeID", WEB, "-audience", "a", code=None)

    attestor.go_wrong("unavailable Attest")
    shows(s, "attestation_failing", "own", lambda: attest(w, s, "one"))
    attestor.go_wrong(None)
    clears(s, "attestation_failing", lambda: attest(w, s, "one"))
    attestor.go_wrong("die", "start")
    os.kill(attestor.pid, signal.SIGKILL)
    is_advice(s, shows(s, "plugin_down", 'NodeAttestor "own"'))
    attestor.go_wrong(None, "start")
    clears(s, "plugin_down")
    composer.go_wrong("fail ComposeWorkloadJWTSVID")
    shows(s, "composer_failing", "claims", mint)
    composer.go_wrong(None)
    keys.go_wrong("deny SignData")
    check(shows(s, "signing_failing", "kms")["degrades"], "the server is healthy")
    keys.go_wrong(None)
    clears(s, "signing_failing")
    clears(s, "composer_failing", mint)


@test("composer-denial")
def composer_denial(w):
    """A denial is no failure of the service, but a composer that denies every request shows."""
    composer, port = Plugin(w, "CredentialComposer", "claims"), free_port()
    telemetry = 'telemetry { Prometheus { host = "127.0.0.1" port = %d } }' % port
    s = w.server(env=FAST, plugins=composer.block, top=telemetry).start()

    def mint():
        s.cli("jwt", "mint", "-spiffeID", WEB, "-audience", "a", code=1)

    def failures():
        return sum(map(float, re.findall(r"(?m)^trefoil_svid_rotation_failures_total\S* (\S+)$", metrics(port))))

    composer.go_wrong("deny ComposeWorkloadJWTSVID")
    mint()
    same("after a denial", (failures(), problems(s)), (0, []))
    shows(s, "composer_failing", "claims", mint)
    composer.go_wrong("fail ComposeWorkloadJWTSVID")
    mint()
    same("after an internal error", failures(), 1)


@test("ca-overdue-single", slow=True)
def ca_overdue(w):
    clock, keys = Clock(w), Plugin(w, "KeyManager", "kms")
    s = w.server(env=dict(clock.env, FAULTCLOCK_SUSPENDS="1", TREFOIL_SET="rotate.check_ms=200"))
    edit(s, 'KeyManager "disk".*', keys.block)
    s.start()
    keys.go_wrong("fail GenerateKey")
    clock.set(21 * 3600)
    check(shows(s, "ca_expires", "the CA of the server was not rotated")["degrades"], "the server is healthy")
    keys.go_wrong(None)
    until("the CA is rotated", lambda: not problems(s, "ca_expires"), 60)


@test("jobs-certificates", slow=True)
def certificates(w):
    clock, port = Clock(w), free_port()
    s = exchange_server(w, Issuer(w).block(), env=dict(FAST, **clock.env), plugins=X509POP % w.pop_authority(),
                        server='ca_ttl = "720h" jwt_issuer = "https://LOCALHOST:8443"', top=TELEMETRY % port)
    edit(s, "bundle_endpoint {", "bundle_endpoint { oidc_discovery = true ")
    s.start()
    same("problems", problems(s), [])
    has("the date", metrics(port), 'trefoil_certificate_not_after_seconds{code="certificate"')
    clock.set(45 * 3600)
    check(shows(s, "certificate", "localhost.crt: it expires at")["deadline"], "the problem has no deadline")
    shows(s, "attestor_ca", "x509pop: it expires at")
    clock.set(49 * 3600)
    is_advice(s, shows(s, "certificate", "localhost.crt: it expired at"))
    has("the gauge", metrics(port), 'trefoil_problem{code="certificate"')
    certificate, key = web_pair(w, "localhost", days=("-days", "90"))
    until("the renewal counts", lambda: "localhost.crt" not in str(problems(s)), 10)
    tool("openssl", "req", "-x509", "-key", key, "-out", certificate, "-subj", "/CN=a", "-days", "90", "-addext",
         "extendedKeyUsage=clientAuth")
    tool("openssl", "req", "-x509", "-key", key, "-out", w.dir + "/pop-ca.pem", "-subj", "/CN=b", "-days", "90")
    s.stop()
    s.start()
    shows(s, "certificate", "lacks serverAuth")
    tool("openssl", "req", "-x509", "-key", key, "-out", certificate, "-subj", "/CN=localhost", "-days", "90")
    shows(s, "certificate", "no subject alternative name")
    web_pair(w, "localhost", san="DNS:other", days=("-days", "90"))
    shows(s, "certificate", "lacks the name localhost")
    clears(s, "attestor_ca")


@test("jobs-acme", needs="pebble")
def acme(w):
    port = free_port()
    pebble = Pebble(w, port, 15)
    site = Site(w, port, pebble.ca, pebble.url, accepted="false")
    s = site.server
    s.env.update(FAST)
    s.start()
    shows(s, "acme_failing", "tos_accepted")
    s.stop()
    site.accept()
    s.start().wait_log("Bundle endpoint certificate obtained", 60)
    clears(s, "acme_failing")
    pebble.kill()
    s.stop()  # a restart skips the pause between two orders
    s.start()
    check(shows(s, "acme_failing", "the current one is valid until")["deadline"], "a failed renewal has no deadline")


@test("jobs-upstream", agent=True, slow=True)
def upstream_server(w):
    above, port = Level(w, "above", SERVER).start(), free_port()
    above.admit("below")
    s = Level(w, "below", SERVER, above).server
    s.env = FAST
    edit(s, r"\Z", TELEMETRY % port)
    s.start(60)
    check('state="upstream"' not in metrics(port), "RootEnds would fire for a root that rotates by itself")
    above.server.kill()
    is_advice(s, shows(s, "upstream_unreachable", str(above.server.port)))
    above.server.start()
    clears(s, "upstream_unreachable")


@test("jobs-upstream-setting")
def upstream_setting(w):
    s, data = w.server(env=FAST).start(), "plugins.UpstreamAuthority.spire.plugin_data."
    s.cli("settings", "set", data + "server_address=127.0.0.1", data + "server_port=%d" % free_port(),
          data + "workload_api_socket=%s/none.sock" % w.dir)
    shows(s, "upstream_unreachable", "none.sock")


@test("jobs-issuers", slow=True)
def issuers(w):
    issuer = Issuer(w)
    keys = w.write("jwks.json", json.dumps(issuer.jwks))
    s = exchange_server(w, 'issuer "github" { url = "%s" audience = "%s" jwks_file = "%s"\n%s\n}' % (
        issuer.url, AUDIENCE, keys, OWNER), env={name: FAST[name] + ",oidc.pause_ms=200" for name in FAST}).start()
    rule(s, "job", "repository_id:99")
    issuer.rotate("second")
    token = issuer.token()
    shows(s, "issuer_key_unknown", "github", lambda: x509(s, token))
    os.unlink(keys)
    shows(s, "issuer_keys", keys, lambda: x509(s, token))
    w.write("jwks.json", json.dumps(issuer.jwks))
    clears(s, "issuer_keys")
    clears(s, "issuer_key_unknown", lambda: x509(s, token))


@test("jobs-outside-services", slow=True)
def outside_services(w):
    pods, partner, port, collector = Pods(w), Issuer(w), free_port(), free_port()
    pods.forbidden = True
    s = w.server(env=dict(FAST, SSL_CERT_FILE=web_files(w)[0]), top=registrar(demo=pods.config) + """
        telemetry { Prometheus { host = "127.0.0.1" port = %d } Statsd = [{ address = "127.0.0.1:%d" }] }""" % (
        port, collector)).start()
    s.cli("federation", "create", "-trustDomain", "partner.test", "-bundleEndpointProfile", "https_web",
          "-bundleEndpointURL", partner.url + "/bundle")
    shows(s, "kubernetes_failing", "pods of cluster demo")
    shows(s, "metrics_failing", str(collector))
    is_advice(s, shows(s, "federation", "partner.test"))
    has("the gauge of PodsAreNotSeen", metrics(port), "trefoil_registrar_seen_timestamp_seconds{")
    check("remote network connections" not in s.log(), "a warning about metrics on a loopback address")
    pods.forbidden = False
    partner.web.serve("/bundle", PartnerSite(w, "partner").start().own())
    s.cli("federation", "refresh", "-id", "partner.test")
    with socket.socket(type=socket.SOCK_DGRAM) as sink:
        sink.bind(("127.0.0.1", collector))
        clears(s, None)


@test("jobs-backup")
def backup(w):
    s = w.server(env=FAST, home="node").start()
    s.cli("snapshot", "schedule", w.dir + "/backups", "-identity", w.dir + "/backup.key")
    s.cli("snapshot", "backup")
    shutil.rmtree(w.dir + "/backups")
    shows(s, "backup_missing", w.dir + "/backups")
    s.cli("snapshot", "backup")
    same("problems", problems(s), [])


@test("jobs-history")
def history(w):
    s = w.server(env=FAST).start()
    s.cli("settings", "set", "history.max_records=1000")
    for batch in range(11):
        s.call("Entry.BatchCreateEntry", {"entries": [
            {"spiffe_id": {"trust_domain": TD, "path": "/%d/%d" % (batch, n)},
             "parent_id": {"trust_domain": TD, "path": "/host"}, "selectors": [{"type": "unix", "value": "uid:1"}]}
            for n in range(100)]})
    shows(s, "history_short", "cannot be undone")
    s.cli("settings", "set", "history.max_records=2000")
    clears(s, "history_short")


@test("jobs-rotation", slow=True)
def rotation(w):
    clock, plugin = Clock(w), Plugin(w, "UpstreamAuthority")
    s = w.server(env=dict(clock.env, **{name: FAST[name] + ",rotate.check_ms=200" for name in FAST}),
                 plugins=plugin.block).start()
    plugin.go_wrong("unavailable MintX509CAAndSubscribe")
    clock.set(25 * 3600)
    shows(s, "rotation_failing", "own")
    plugin.go_wrong("hang MintX509CAAndSubscribe")
    shows(s, "maintenance_failing", "rotate the CA: the job has not finished")
    plugin.go_wrong(None)
    os.kill(plugin.pid, signal.SIGKILL)
    clears(s, None)


@test("jobs-plugin-config")
def plugin_config(w):
    path, plugin = w.write("own.conf", "a = 1"), Plugin(w)
    s = w.server(plugins=re.sub("plugin_data {.*?}", 'plugin_data_file = "%s"' % path, plugin.block, flags=re.S))
    s.start()
    w.write("own.conf", "refuse = true")
    s.child.send_signal(signal.SIGUSR1)
    shows(s, "plugin_config", 'NodeAttestor "own"')
    w.write("own.conf", "a = 1")
    s.child.send_signal(signal.SIGUSR1)
    clears(s, "plugin_config")


@test("jobs-kubernetes")
def kubernetes(w):
    """The mock has neither token reviews nor Pod Certificates."""
    pods, clock, (ca, (certificate, key)) = Pods(w), Clock(w), web_files(w)
    config = json.loads(pathlib.Path(pods.config).read_text())
    config["clusters"][0]["cluster"].update({"certificate-authority": ca, "server": "https://127.0.0.1:%d" % pods.port})
    config["users"][0]["user"] = {"client-certificate": certificate, "client-key": key}
    path = w.write("pods.kubeconfig", json.dumps(config))
    s = w.server(env=dict(FAST, **clock.env), server='ca_ttl = "720h"', top=pod_certificates(path) + """
        istio { dns_names = ["a"] clusters = { "mesh" = { namespaces = ["a"] kube_config_file = "%s" } } }""" % path)
    s.start()
    shows(s, "attestation_failing", "Istio cluster mesh", lambda: ask(w, s, "token", cluster="mesh"))
    clock.set(45 * 3600)
    for owner in "user", "CA":
        shows(s, "certificate", "of the %s in %s: it expires" % (owner, path))
    pods.kubeconfig("pods")
    is_advice(s, shows(s, "pod_certificates", "is forbidden"))
    clears(s, "certificate")


@test("jobs-full-disk", needs="root")
def full_disk(w):
    small_disks(w, w.dir + "/node")
    s = w.server(home="node").start()
    blow_up(w.dir + "/node", 700_000)
    check(shows(s, "disk_low", "only 1 MiB")["degrades"], "the server is healthy")


@test("jobs-features", slow=True)
def features(w):
    """The server starts without its external attestor and publisher, and without the endpoint's port."""
    attestor, publisher = Plugin(w), Plugin(w, "BundlePublisher", "out")
    s = exchange_server(w, Issuer(w).block(), env=FAST, plugins=attestor.block + "\n" + publisher.block)
    for plugin in attestor, publisher:
        plugin.go_wrong("die", "start")
    with socket.create_server(("127.0.0.1", s.web_port)):
        s.start().serves()
        is_advice(s, shows(s, "feature_off", "in use"))
    shows(s, "plugin_down", 'NodeAttestor "own"')
    shows(s, "plugin_down", 'BundlePublisher "out"')
    for plugin in attestor, publisher:
        plugin.go_wrong(None, "start")
    clears(s, None)
    same("afterwards", (attest(w, s, "one")[1], x509(s, "token")[0]), (0, 401))
