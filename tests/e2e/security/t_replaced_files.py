# SPDX-License-Identifier: Apache-2.0
"""Confined programs keep working while their files and directories are replaced. A Landlock rule stays with the old
file, so any rule that is too narrow fails here."""
import os
import pathlib
import re
import shutil
import signal

from config_samples import X509POP
from confinement import PROTECTED, findings, in_namespace, inside, protect
from encrypted_keys import keygen, with_key
from issuers import Issuer, exchange_server, rule, web_files, x509
from key_process import back_up, replace_key_process, rotate, signs, upstream
from lib import OUR_AGENT, SERVER, TD, check, create_entry, free_port, has, run, same, test, tool, until
from plugins import Plugin
from shared_settings import make_pki

KUBECONFIG = """current-context: a
contexts: [{name: a, context: {cluster: a, user: a}}]
clusters: [{name: a, cluster: {server: "%s", certificate-authority: "%s"}}]
users: [{name: a, user: {exec: {command: "%s", apiVersion: client.authentication.k8s.io/v1beta1}}}]
"""
CREDENTIAL_PROGRAM = """#!/bin/sh
touch "$0.ran"
echo '{"apiVersion": "client.authentication.k8s.io/v1beta1", "kind": "ExecCredential", "status": {"token": "t"}}'
"""


def replace(paths):
    """Puts a copy of each file or directory in its place."""
    for path in list(paths):
        if path.is_dir() and not path.is_symlink():
            shutil.copytree(path, "%s~" % path, symlinks=True)
            shutil.rmtree(path)
        else:
            shutil.copy2(path, "%s~" % path, follow_symlinks=False)
        os.rename("%s~" % path, path)


def make_etc(w):
    """The programs find one library only through ld.so.cache, and the test's web CA only in the system's roots."""
    etc = pathlib.Path(w.dir, "etc")
    (etc / "ssl/certs").mkdir(parents=True)
    (etc / "lib").mkdir()
    library = re.search(r"\S*/libseccomp\.so\S*", tool("ldd", SERVER))[0]
    shutil.copy(library, etc / "lib")
    shutil.copy(web_files(w)[0], etc / "ssl/certs/ca-certificates.crt")
    for name in "passwd", "group":
        shutil.copy("/etc/" + name, etc)
    for name, text in (("nsswitch.conf", "hosts: files\n"), ("hosts", "127.0.0.1 server.test\n"),
                       ("resolv.conf", "nameserver 127.0.0.1\n"), ("ld.so.conf", "%s/lib\n" % etc)):
        (etc / name).write_text(text)
    tool("ldconfig", "-X", "-i", "-C", str(etc / "ld.so.cache"), "-f", str(etc / "ld.so.conf"))
    return etc


def refresh(server, name, url):
    """-> the error of fetching a bundle from there"""
    server.cli("federation", "create", "-trustDomain", name, "-bundleEndpointProfile", "https_web",
               "-bundleEndpointURL", url)
    return server.cli("federation", "refresh", "-id", name, code=None)[2]


@test("replaced-files", needs="root landlock")
def replaced_files(w):
    etc, issuer, plugin = make_etc(w), Issuer(w), Plugin(w)
    (identity, _), (backup_key, recipient) = keygen(w, "keys.key"), keygen(w, "backup.key")
    program, closed_port = w.write("credential", CREDENTIAL_PROGRAM), free_port()
    os.chmod(program, 0o755)
    s = exchange_server(
        w, issuer.block(), home="node", server="ratelimit { attestation = false }",
        plugins="\n".join([upstream(PROTECTED), X509POP % w.pop_authority(), plugin.block]),
        top='backup "local" { directory = "%s/backups" recipients = ["%s"] }\n'
            'registrar { kubernetes { clusters = { a = { kube_config_file = "%s" } } } }' % (
                w.dir, recipient, w.write("kubeconfig", KUBECONFIG % (issuer.url, issuer.ca, program))),
        env={"HTTPS_PROXY": "http://proxy.test:%d" % closed_port, "NO_PROXY": "direct.test", "no_proxy": "",
             "SSL_CERT_FILE": "", "SSL_CERT_DIR": ""})
    in_namespace(protect(with_key(s, identity), make_pki(w)), 'mount --bind "$0" /etc', str(etc)).start()
    a = w.agent(s, binary=OUR_AGENT, pop=w.pop_certificate("host"), address="server.test")
    a.env["RUNTIME_DIRECTORY"] = w.dir + "/agent"
    in_namespace(a, 'mount --bind "$0" /etc', str(etc)).start()
    rule(s, "job", "repository_id:99")
    issuer.web.serve("/bundle", {"keys": []})

    def replace_all(name):
        (etc / "hosts").write_text("127.0.0.1 server.test proxy.test %s.direct.test\n" % name)
        replace(etc.iterdir())
        replace(pathlib.Path(inside(s, PROTECTED)).iterdir())
        replace(path for path in pathlib.Path(w.dir).iterdir() if path.is_file() and path.suffix != ".log")

    def use_all(name):
        mark = s.mark()
        replace_key_process(s)
        os.kill(plugin.pid, signal.SIGKILL)
        s.wait_log("Plugin loaded", 20, mark)
        for process in s, a:
            since = process.mark()
            process.child.send_signal(signal.SIGHUP)
            process.wait_log("Configuration reloaded", 10, since)
        rotate(s)
        signs(w, s)
        check(re.search("Keys *: match", back_up(s, w.dir + "/backups", backup_key)), "the backup lacks the keys")
        same("the exchange", x509(s, issuer.token())[0], 200)
        same("the system's roots", refresh(s, name + ".roots", issuer.url + "/bundle"), "")
        has("a name", refresh(s, name + ".name", "https://%s.direct.test:%d" % (name, closed_port)), "refused")
        has("the proxy's name", refresh(s, name + ".proxy", "https://partner.test"), "refused")
        until("the credential program has run", lambda: os.path.exists(program + ".ran"), 20)
        create_entry(s, name, a.id(s), "unix:user:root")
        until("the workload gets its SVID",
              lambda: "%s/%s" % (TD, name) in run([OUR_AGENT, "api", "fetch", "-socketPath", a.sock])[1], 30)

    replace_all("first")
    use_all("first")
    replace_all("second")
    os.unlink(program + ".ran")
    s.cli("settings", "set", "server.agent_ttl=2h")
    has("the libraries", pathlib.Path("/proc/%d/maps" % s.pid).read_text(), "%s/lib/libseccomp" % etc)
    replace_all("second")
    use_all("second")
    same("doctor", findings(s), "")
    check("permission denied" not in (s.log() + a.log()).lower(), "a program was denied a file")


@test("replaced-directories", needs="root landlock")
def replaced_directories(w):
    """The directories of the log and the backups are mounted after the start, and then deleted and created again."""
    identity = w.dir + "/backup.key"
    s = w.server(server='log_file = "/var/opt/logs/server.log" log_file_rotation { max_files = 5 }')
    in_namespace(protect(s, make_pki(w)), "mount -t tmpfs none /var/opt; mkdir /var/opt/logs", "-").start()
    s.cli("snapshot", "schedule", "/var/opt/backups", "-identity", identity)
    logs = pathlib.Path(inside(s, "/var/opt/logs"))
    for change in "mount -t tmpfs none /var/opt", "rm -r /var/opt/*":
        s.cli("snapshot", "backup")
        tool("nsenter", "-m", "-t", str(s.child.pid), "sh", "-ec", change + "; mkdir /var/opt/logs")
        for count in 1, 2:
            s.child.send_signal(signal.SIGUSR2)
            until("a new log file exists", lambda: len(list(logs.iterdir())) >= count, 10)
            has("the backup", back_up(s, inside(s, "/var/opt/backups"), identity), "match")
        until("the log continues", lambda: "Backup verified" in (logs / "server.log").read_text(), 10)


@test("replaced-by-links")
def links(w):
    """Parts of data_dir are links to another disk, and the socket's directory does not exist yet."""
    s = w.server(home="node").start()
    create_entry(s, "web", "spiffe://%s/host" % TD, "unix:uid:1")
    s.stop()
    for name in "raft", "node":
        os.symlink(shutil.move("%s/%s" % (s.data, name), "%s/disk-%s" % (w.dir, name)), "%s/%s" % (s.data, name))
    s.sock = w.dir + "/new/sockets/api.sock"
    s.argv += ["-socketPath", s.sock]
    s.start().cli("snapshot", "save", w.dir + "/state.snap")
    s.cli("settings", "set", "server.agent_ttl=2h")
    create_entry(s, "later", "spiffe://%s/host" % TD, "unix:uid:1")
    has("the restore", s.cli("snapshot", "restore", w.dir + "/state.snap", "-yes"), "Restored")


@test("shared-file-with-key", slow=True)
def shared_file_with_key(w):
    """One file is the CA of an attestor, and later also the upstream key."""
    ca = pathlib.Path(w.pop_authority())
    both = w.write("both.pem", ca.read_text() + ca.with_suffix(".key").read_text())
    s, disk = w.server().start(), "plugins.UpstreamAuthority.disk.plugin_data."
    s.cli("settings", "set", "plugins.NodeAttestor.x509pop.plugin_data.ca_bundle_path=" + both)
    s.cli("settings", "set", disk + "cert_file_path=" + both, disk + "key_file_path=" + both)
    s.kill()
    rotate(s.start())
    signs(w, s)
