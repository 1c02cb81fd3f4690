# SPDX-License-Identifier: Apache-2.0
"""SPIRE's default sockets in /tmp, which any user can create. Each test has its own /tmp and /run."""
import os
import pathlib
import shutil

from lib import OUR_AGENT, OWN_UID, SERVER, Process, check, free_port, has, run, same, test, until

SERVER_SOCKET, AGENT_SOCKET = "/tmp/spire-server/private/api.sock", "/tmp/spire-agent/public/api.sock"
ROOT_USER, OTHER_USER, SPIRE_USER = 0, 4001, 4002
ISOLATE = """exec 3< "$0" && mount -t tmpfs -o mode=755 run /run && mkdir /run/w &&
mount --bind --no-canonicalize /proc/self/fd/3 /run/w && mount -t tmpfs -o mode=1777 tmp /tmp &&
mount --bind /run/w/passwd /etc/passwd && echo ready && exec sleep 600"""
SERVER_CONF = """server { trust_domain = "%s" bind_address = "127.0.0.1" bind_port = %d data_dir = "/tmp/%s" %s }
plugins { KeyManager "memory" {} NodeAttestor "join_token" {} }"""
AGENT_CONF = """agent { trust_domain = "%s" server_address = "127.0.0.1" server_port = %d data_dir = "/tmp/%s"
  insecure_bootstrap = true %s }
plugins { KeyManager "memory" {} NodeAttestor "join_token" {} WorkloadAttestor "unix" {} }"""


class Host:
    def __init__(self, w):
        self.world, self.ports = w, {}
        os.chmod(w.dir, 0o755)
        for program, names in (SERVER, ("trefoil", "spire-server")), (OUR_AGENT, ("trefoil-agent", "spire-agent")):
            shutil.copy(program, w.dir + "/" + names[0])  # other users may be unable to read the clone
            os.symlink(names[0], w.dir + "/" + names[1])
        w.write("passwd", "root:x:0:0::/:\nmallory:x:%d:%d::/:\nspire:x:%d:%d::/:\n" % (
            OTHER_USER, OTHER_USER, SPIRE_USER, SPIRE_USER))
        self.holder = Process(w, "host", ["unshare", "-m", "sh", "-c", ISOLATE, w.dir]).spawn()
        self.holder.wait_log("ready", 10)

    def command(self, uid, program, *words, env=()):
        return ["nsenter", "-m", "-t", str(self.holder.pid), "setpriv", "--reuid", str(uid), "--regid", str(uid),
                "--clear-groups", "--pdeathsig", "KILL", "env", "-i", "HOME=/", *env, "/run/w/" + program, *words]

    def run(self, uid, program, *words, **more):
        """Returns the exit status and the output."""
        status, out, err = run(self.command(uid, program, *words, **more))
        return status, out + err

    def path(self, inside):
        return pathlib.Path("/proc/%d/root%s" % (self.holder.pid, inside))

    def daemon(self, uid, program, name, config, *flags):
        os.chmod(self.world.write(name + ".conf", config), 0o644)
        argv = self.command(uid, program, "run", "-config", "/run/w/%s.conf" % name, *flags)
        return Process(self.world, name, argv).spawn()

    def server(self, uid, td, socket=None):
        self.ports[td] = free_port()
        place = 'socket_path = "%s"' % socket if socket else ""
        return self.daemon(uid, "trefoil", td, SERVER_CONF % (td, self.ports[td], td, place))

    def site(self, uid, td, server_socket=None, agent_socket=None):
        """Starts a server, and an agent that gives root the identity /web."""
        def admin(*words):
            return self.run(uid, "trefoil", *words, "-socketPath", server_socket or SERVER_SOCKET)
        server = self.server(uid, td, server_socket)
        until("the server answers", lambda: admin("healthcheck")[0] == 0, 20, (lambda: not server.alive(), server.log))
        token = admin("token", "generate", "-spiffeID", "/host")[1].split()[1]
        admin("entry", "create", "-parentID", "/host", "-spiffeID", "/web", "-selector", OWN_UID)
        config = AGENT_CONF % (td, self.ports[td], td + "-agent",
                               'socket_path = "%s"' % agent_socket if agent_socket else "")
        agent = self.daemon(uid, "trefoil-agent", td + "-agent", config, "-joinToken", token)
        until("the agent serves", lambda: td in self.run(
            ROOT_USER, "trefoil-agent", "api", "fetch", "x509", "-socketPath", agent_socket or AGENT_SOCKET)[1], 20,
            (lambda: not agent.alive(), agent.log))

    def commands(self):
        """What root gets from a command of each program, without a socket's name."""
        return [self.run(ROOT_USER, *words) for words in (
            *((name, "bundle", "show", "-output", "json") for name in ("trefoil", "spire-server")),
            *((name, "api", "fetch", "x509") for name in ("trefoil-agent", "spire-agent")))]


@test("tmp-sockets-other-user", needs="root")
def other_user(w):
    host = Host(w)
    host.site(OTHER_USER, "fake.test")
    for status, out in host.commands():
        check(status == 1 and "fake.test" not in out and "trefoil init" not in out and "enroll" not in out, out)
        has("the error", out, "belongs to another user (uid %d)" % OTHER_USER, "-socketPath")
    for words in ("trefoil", "console"), ("trefoil-agent", "files", "-once", "-dir", "/run/files"):
        check(host.run(ROOT_USER, *words)[0] != 0 and not host.path("/run/files/bundle.pem").exists(), words)
    same("the owner's own command", host.run(OTHER_USER, "trefoil", "healthcheck")[0], 0)
    same("a named socket", host.run(ROOT_USER, "trefoil", "healthcheck", env=["TREFOIL_SOCKET=" + SERVER_SOCKET])[0], 0)

    host.site(ROOT_USER, "real.test", "/run/trefoil/api.sock", "/run/trefoil-agent/public/api.sock")
    for status, out in host.commands():
        check(status == 0 and "real.test" in out and "fake.test" not in out and "ignoring /tmp/spire-" in out, out)


@test("tmp-sockets-listeners", needs="root")
def listeners(w):
    """The owner of a directory or a link on the way could replace the socket later."""
    host = Host(w)
    host.server(ROOT_USER, "real.test", "/run/trefoil/api.sock")
    host.path("/tmp/spire-server").mkdir()
    host.path("/tmp/spire-agent").symlink_to("/run")
    for name in "server", "agent":
        os.chown(host.path("/tmp/spire-" + name), OTHER_USER, OTHER_USER, follow_symlinks=False)
    token = until("a token", lambda: (done := host.run(ROOT_USER, "trefoil", "token", "generate", "-socketPath",
                                                       "/run/trefoil/api.sock"))[0] == 0 and done[1].split()[1], 20)
    config = AGENT_CONF % ("real.test", host.ports["real.test"], "agent", "")
    for process in (host.daemon(ROOT_USER, "trefoil-agent", "agent", config, "-joinToken", token),
                    host.server(ROOT_USER, "second.test")):
        same("the exit status", process.exit_code(), 1)
        has("the error", process.log(), "belongs to another user", "move that directory away")


@test("socket-directory-of-other-user", needs="root")
def directory_of_other_user(w):
    """Also outside /tmp, and behind a link. Root may validate the file of a service that runs as another user."""
    host = Host(w)
    for name in "theirs/inner", "data":
        host.path("/run/" + name).mkdir(parents=True)
    os.chown(host.path("/run/theirs"), OTHER_USER, OTHER_USER)
    host.path("/run/link").symlink_to("/run/theirs/inner")

    def configs(socket):
        key = 'socket_path = "%s"' % socket
        for program, text in (("trefoil", SERVER_CONF % ("a.test", free_port(), "DATA", key)),
                              ("trefoil-agent", AGENT_CONF % ("a.test", 1, "DATA", key + ' join_token = "a"')),
                              ("trefoil-agent", AGENT_CONF % ("a.test", 1, "DATA", 'join_token = "a" admin_' + key))):
            os.chmod(w.write("case.conf", text.replace("/tmp/DATA", "/run/data")), 0o644)
            yield program

    def verdict(program, command):
        return host.run(ROOT_USER, program, command, "-config", "/run/w/case.conf")

    for socket in "/run/theirs/api.sock", "/run/theirs/inner/new/api.sock", "/run/link/api.sock":
        for program in configs(socket):
            for command in "validate", "run":
                status, out = verdict(program, command)
                same("the status of %s %s for %s: %s" % (program, command, socket, out), status, 1)
                has("the error", out, "/run/theirs belongs to another user (uid %d)" % OTHER_USER)
    os.chown(host.path("/run/data"), OTHER_USER, OTHER_USER)
    for program in configs("/run/theirs/api.sock"):
        status, out = verdict(program, "validate")
        check(status == 0 and "another user" not in out, out)
    host.path("/run/data").rmdir()
    for program in configs("/run/theirs/api.sock"):
        status, out = verdict(program, "validate")
        check(status == 0 and "unless the service runs as the owner" in out, out)


@test("tmp-sockets-usual", needs="root")
def usual(w):
    """SPIRE's default paths work for programs that run as root, or under a service account."""
    for uid in ROOT_USER, SPIRE_USER:
        host = Host(w)
        host.site(uid, "real.test")
        for status, out in host.commands():
            check(status == 0 and "real.test" in out and "Warning" not in out, out)
        same("files", host.run(ROOT_USER, "trefoil-agent", "files", "-once", "-dir", "/run/files")[0], 0)
        has("another user's workload", host.run(OTHER_USER, "spire-agent", "api", "fetch", "x509")[1], "no identity")
        for child in w.children:
            child.kill()
            child.wait()
        for path in pathlib.Path(w.dir).iterdir():
            path.unlink()
