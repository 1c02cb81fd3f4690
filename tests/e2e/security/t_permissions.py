# SPDX-License-Identifier: Apache-2.0
"""One check of owners and modes for every secret and every directory, in the server, the agent and the CLI."""
import json
import os
import re
import shutil
import subprocess

from cluster import Cluster
from lib import OUR_AGENT, SERVER, TD, check, create_entry, free_port, has, run, same, test, until
from service_user import SERVICE, as_service
from sites import authority, web_pair
from workload_attestors import token

READ, MODIFY = "All users can read this secret", "All users can modify this file"
REPLACE = "All users can add or replace files in this directory"


def warnings(log):
    return sorted(re.findall(r'msg="(All users [^"]*)" mode=\d+ path="?([^" ]+)"? remedy="chmod o-r?w \2"', log))


def check_table(process, table, start):
    """`table` has rows of path, mode and the expected warning. `validate` and `run` must give exactly those, once."""
    for path, mode, _ in table:
        os.chmod(path, mode)
    wanted = sorted((message, path) for path, _, message in table if message)
    status, out, err = run([process.argv[0], "validate", "-config", process.conf])
    same("validate: " + err, (status, warnings(out)), (0, wanted))
    start()
    until("the warnings are logged", lambda: len(warnings(process.log())) >= len(wanted), 10)
    same("run", warnings(process.log()), wanted)


@test("permissions-server")
def server(w):
    """The server warns of each file that all users can access, with the chmod command, and starts."""
    ca = authority(w, "upstream")
    authority(w)
    web, metrics = web_pair(w, "web"), web_pair(w, "metrics")
    os.mkdir(w.dir + "/bin")
    program = w.write("bin/credentials", "#!/bin/sh\n")
    kubeconfig = w.write("kubeconfig", json.dumps({
        "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": {"server": "https://127.0.0.1:%d" % free_port()}}],
        "users": [{"name": "u", "user": {"exec": {
            "apiVersion": "client.authentication.k8s.io/v1beta1", "command": program}}}]}))
    data = w.write("plugin.conf", 'ca_bundle_path = "%s"' % w.pop_authority())
    s = w.server(server="""federation { bundle_endpoint { address = "127.0.0.1" port = %d profile "https_web" {
            serving_cert_file { cert_file_path = "%s" key_file_path = "%s" } } } }""" % (free_port(), *web),
                 plugins="""UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s" key_file_path = "%s" } }
            NodeAttestor "x509pop" { plugin_data_file = "%s" }
            NodeAttestor "k8s_psat" { plugin_data { clusters = { "c" = {
                service_account_allow_list = ["a:b"] kube_config_file = "%s" } } } }""" % (
                     ca, w.dir + "/upstream.key", data, kubeconfig),
                 top="""telemetry { Prometheus { port = %d tls { cert_file = "%s" key_file = "%s" } } }""" % (
                     free_port(), *metrics))
    os.mkdir(s.data)
    check_table(s, [
        (s.data, 0o777, REPLACE), (s.conf, 0o666, MODIFY), (data, 0o646, MODIFY), (kubeconfig, 0o644, READ),
        (w.dir + "/upstream.key", 0o666, MODIFY), (ca, 0o666, MODIFY), (web[1], 0o644, READ), (web[0], 0o644, None),
        (metrics[1], 0o640, None), (metrics[0], 0o602, MODIFY), (w.pop_authority(), 0o666, MODIFY),
        (program, 0o777, MODIFY), (w.dir + "/bin", 0o777, REPLACE),
    ], s.start)


@test("permissions-passwords")
def passwords(w):
    """A configuration or a plugin_data_file is a secret if it has a password, whichever plugin takes it."""
    for setting, is_secret in [
        ('approle_auth { approle_secret_id = "x" }', True), ('tenants = [{ app_secret = "x" }]', True),
        ('connection_string = "dbname=spire password=x"', True), ('connection_string = "u:x@tcp(db)/spire"', True),
        ('url = "https://u:x@host/"', True), ('url = "https://host:1/a@b"', False), ('token_path = "/t"', False),
        ('connection_string = "postgres://u@db:5432/spire"', False), ('token = ""', False),
    ]:
        data = w.write("plugin.conf", setting)
        for form in 'plugin_data_file = "%s"' % data, "plugin_data { %s }" % setting:
            s = w.server(plugins='Notifier "other" { plugin_cmd = "/bin/true" %s }' % form)
            os.chmod(data, 0o644)
            os.chmod(s.conf, 0o644)
            out = run([SERVER, "validate", "-config", s.conf])[1]
            same(form + setting, warnings(out), [(READ, data if data in form else s.conf)] if is_secret else [])


@test("permissions-cluster-token")
def cluster_token(w):
    """A member warns of its token file even though it no longer reads it. In a pod, secrets are 0644 by default."""
    path = w.write("token", "unused")
    os.chmod(path, 0o644)
    node = Cluster(w, 1, cluster='join_token_file = "%s"' % path).nodes[0]
    same("the warnings", warnings(node.log()), [(READ, path)])
    _, out, _ = run([SERVER, "validate", "-config", node.conf], env={"KUBERNETES_SERVICE_HOST": "127.0.0.1"})
    same("in a pod", warnings(out), [])


@test("permissions-agent")
def agent(w):
    """The agent applies the same check, and a command warns on standard error."""
    s = w.server(plugins='NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }' % w.pop_authority()).start()
    pop = w.pop_certificate("host")
    a = w.agent(s, "pop", pop=pop, binary=OUR_AGENT)
    check_table(a, [(w.dir + "/pop", 0o1777, REPLACE), (pop[1], 0o604, READ), (pop[0], 0o666, MODIFY),
                    (a.conf, 0o644, None)], a.start)
    b = w.agent(s, "inline", binary=OUR_AGENT, agent='join_token = "%s"' % token(s))
    check_table(b, [(b.conf, 0o644, READ)], b.start)
    path = w.write("token", token(s))
    c = w.agent(s, "file", binary=OUR_AGENT, agent='join_token_file = "%s"' % path)
    check_table(c, [(path, 0o644, READ)], c.start)

    admin = "spiffe://%s/admin" % TD
    create_entry(s, "admin", "spiffe://%s/host" % TD, "a:b", more=["-admin"])
    cert, key = w.mint(s, "admin", admin)
    os.chmod(key, 0o644)
    status, out, err = run([SERVER, "entry", "count", "-output", "json", "-server", "127.0.0.1:%d" % s.port,
                            "-svid", cert, "-key", key, "-bundle", w.write("bundle.pem", s.cli("bundle", "show"))])
    same("the command: " + err, (status, json.loads(out)["count"], warnings(err)), (0, 1, [(READ, key)]))


@test("permissions-after-root", needs="root")
def after_root(w):
    """Whatever a start as root has left behind, the service's next start names its owner and a command that works."""
    s = w.server(home="home", server='log_file = "%s/home/log/server.log"' % w.dir)
    with open(s.conf) as f:
        w.write("server.conf", f.read().replace("/home/api.sock", "/home/run/private/api.sock"))
    os.makedirs(w.dir + "/home/log")
    as_service(w, s)
    s.sock = w.dir + "/home/run/private/api.sock"
    service, s.argv = s.argv, s.argv[-4:]
    s.start().kill()
    for path in "log/server.log", "run", "run/private":
        os.chown("%s/home/%s" % (w.dir, path), 0, 0)
    s.argv, commands = service, []

    def log():
        with open(w.dir + "/home/log/server.log") as f:
            return s.log() + f.read()

    while until("it starts or exits", lambda p=s.spawn(): s.listens() or not p.alive(), 20) and not s.alive():
        found = re.findall(r"is owned by root, and this process \(running as user 4711\) cannot access it: "
                           r"as root, run `([^`]*)`", log())
        new = [command for command in found if command not in commands]
        check(new, "no remedy in\n" + log()[-1500:])
        commands.append(new[0])
        same(new[0], run(["sh", "-c", new[0]])[0], 0)
    has("the commands", "\n".join(commands), "chown 4711 %s/home/log/server.log" % w.dir,
        "chown 4711 %s/home/run\n" % w.dir, "chown 4711 %s/home/run/private" % w.dir)


@test("permissions-snapshot", needs="root")
def snapshot(w):
    """Root replaces a backup user's snapshot: owner and mode stay, and the user's links lead nowhere."""
    s = Cluster(w, 1).nodes[0]
    victim = w.write("victim", "intact")
    for name, directory_mode, kept in [("backups", 0o755, True), ("shared", 0o1777, False)]:
        os.mkdir("%s/%s" % (w.dir, name))
        os.chmod("%s/%s" % (w.dir, name), directory_mode)
        path = w.write(name + "/state.snap", "old")
        os.chown(path, SERVICE, SERVICE + 1)
        os.chmod(path, 0o640)
        os.symlink(victim, path + ".part")
        s.cli("snapshot", "save", path)
        st = os.stat(path)
        same(name, (st.st_uid, st.st_gid, st.st_mode & 0o777), (SERVICE, SERVICE + 1, 0o640) if kept else (0, 0, 0o600))
    same("the link's target", os.path.getsize(victim), len("intact"))


@test("permissions-memory", needs="root")
def memory(w):
    """Other processes of the agent's user cannot read its memory, unless it runs with -allowDump."""
    s = w.server().start()
    os.chmod(w.dir, 0o777)
    for flags, owner in ([], 0), (["-allowDump"], SERVICE):
        a = w.agent(s, "agent%d" % owner, binary=shutil.copy(OUR_AGENT, "%s/program%d" % (w.dir, owner)))
        os.chown("%s/%s" % (w.dir, a.name), SERVICE, SERVICE)
        os.chmod(a.conf, 0o644)
        a.argv = ["setpriv", "--reuid", str(SERVICE), "--regid", str(SERVICE), "--clear-groups", "--"] + a.argv + flags
        a.start(token(s))
        same("the owner of its memory", os.stat("/proc/%d/mem" % a.pid).st_uid, owner)
        a.kill()


@test("permissions-memory-import", needs="root")
def memory_import(w):
    """`import spire` protects its memory too. It waits here for a dump on standard input."""
    s = w.server(home="home")
    as_service(w, s)
    argv = s.argv[:-4] + [shutil.copy(SERVER, w.dir + "/program"), "import", "spire", "-check", "-config", s.conf]
    child = subprocess.Popen(argv + ["-dump", "-"], stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
    w.children.append(child)
    until("the import runs", lambda: os.readlink("/proc/%d/exe" % child.pid) == w.dir + "/program", 20)
    until("its memory belongs to root", lambda: os.stat("/proc/%d/mem" % child.pid).st_uid == 0, 20)
    same("it still waits for the dump", child.poll(), None)
