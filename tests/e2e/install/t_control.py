# SPDX-License-Identifier: Apache-2.0
"""The control socket of the service, and the restart lock behind it. The tests stand in for systemd."""
import os
import pathlib
import runpy
import shutil
import signal

from cluster import Cluster
from control_socket import LOCK, RELOAD, UNLOCK, as_service, ask, connect
from lib import ROOT, SERVER, Process, check, has, peer_tool, run, same, test, tool, until

OK, UNIMPLEMENTED, UNAVAILABLE = 0, 12, 14


@test("control-socket-limits")
def limits(w):
    """A silent client is disconnected, a long request is cut, and a long reply says that it is incomplete."""
    server = w.server(server="admin_ids = []", env=as_service(w.dir, "control.request_ms=500")).start()
    with connect(server) as silent:
        same("what a silent client gets", silent.recv(1), b"")
    has("the log", server.log(), "did not finish its handshake or its request in time")
    same("the exit status", server.stop(), 0)

    server.env = as_service(w.dir)
    server.start()
    same("an unknown command", ask(server, b"?")[0], UNIMPLEMENTED)
    has("a long request", ask(server, RELOAD + b"x" * 10000)[1], "Nothing has changed")
    conf, ids = pathlib.Path(server.conf), ['"spiffe://example.org/admin/%d"' % n for n in range(1000)]
    conf.write_text(conf.read_text().replace("[]", "[%s]" % ", ".join(ids)))
    status, out, err = run([SERVER, "reload"], env=dict(os.environ, MAINPID=str(server.pid), RUNTIME_DIRECTORY=w.dir))
    same("trefoil reload", (status, err), (0, ""))
    check(len(out) <= 32 << 10, "the reply has %d bytes" % len(out))
    same("the last line", out.splitlines()[-1], "(more changes are in the server's log)")
    has("the log", server.log(), "admin/999")


@test("control-socket-other-user", needs="root")
def other_user(w):
    """The server checks the client's user, even if the permissions of the socket allow more."""
    server = w.server(env=as_service(w.dir)).start()
    connect(server).close()
    os.chmod(w.dir, 0o755)
    os.chmod(w.dir + "/control.sock", 0o777)
    command = ["setpriv", "--reuid=1234", shutil.copy(SERVER, w.dir), "reload"]
    status, _, err = run(command, env=dict(os.environ, MAINPID=str(server.pid), RUNTIME_DIRECTORY=w.dir))
    same("the exit status", status, 1)
    has("the error", err, "it accepts only root")


def takes_lock(node):
    """A member that answers late only delays the lock."""
    until("%s takes the lock" % node.name, lambda: ask(node, LOCK)[0] == OK, 20)


def waits_for(node, holder):
    def is_refused():
        return ask(node, LOCK) == (UNAVAILABLE, holder.name + " is restarting")
    until("%s waits for %s" % (node.name, holder.name), is_refused, 20)


@test("control-restart-lock")
def restart_lock(w):
    """One node at a time has the lock. The lock ends with an unlock, with its lease, or with the process."""
    def env(name):
        return as_service(os.path.join(w.dir, name), "restart.lease_ms=%d" % (300 if name == "n3" else 3600000))
    cluster = Cluster(w, env=env, drain="1h")
    n1, n2, n3 = cluster.nodes
    takes_lock(n1)
    waits_for(n2, n1)
    same("unlock", ask(n1, UNLOCK)[0], OK)
    takes_lock(n3)
    takes_lock(n2)  # after the lease of n3
    waits_for(n1, n2)
    ask(n2, UNLOCK)

    n3.child.send_signal(signal.SIGTERM)
    n3.wait_log("Draining before shutdown", 10)
    waits_for(n1, n3)
    same("a stopping node", ask(n3, LOCK), (UNAVAILABLE, "this node is already stopping"))
    n3.kill()
    until("the quorum needs n1", lambda: "would have no quorum: n3 " in ask(n1, LOCK)[1], 20)
    n3.start()
    takes_lock(n1)

    n3.kill()
    n3.env = {}
    n3.start()
    until("n3 is up", lambda: n1.member("n3")["state"] == "up", 20)
    takes_lock(n1)  # a member without a control socket also answers


SYSTEMCTL = """#!/bin/sh
[ "$1" = show ] || { echo "the mock does not $1"; exit 1; }
printf '%%s\\n' LoadState=loaded ActiveState=active MainPID=%d 'ExecStart={ path=%s ; }'
"""
WITH_SYSTEMD = 'mount -t tmpfs none /run && mkdir -p /run/systemd/system && PATH=$0:$PATH exec "$@"'


@test("restart-beside-old-member", needs="root 0.6.0")
def old_member(w):
    """Two members of a 0.3.0 cluster run 0.6.0. `restart` refuses the next upgrade until the third one does, too."""
    data = runpy.run_path(ROOT + "/tests/released/data")
    tool("tar", "xzf", ROOT + "/tests/released/90cc74f9.tar.gz", "--no-same-owner", "-C", w.dir)
    nodes = [data["Node"](peer_tool("0.6.0"), "%s/%s" % (w.dir, name), name, True) for name in ("n1", "n2", "n3")]
    for node in nodes:
        node.configure(nodes)
    n1, n2, n3 = (Process(w, node.name, [node.binary, "run", "-config", node.dir + "/server.conf"]) for node in nodes)

    def restart():
        return run(["unshare", "-m", "sh", "-c", WITH_SYSTEMD, w.dir + "/bin",
                    SERVER, "restart", "-config", nodes[0].dir + "/server.conf"])

    def health():
        return run([SERVER, "status", "-socketPath", nodes[0].sock])[1].partition("\n")[0]
    n1.spawn()
    n2.spawn()
    os.mkdir(w.dir + "/bin")
    os.chmod(w.write("bin/systemctl", SYSTEMCTL % (n1.child.pid, SERVER)), 0o755)
    until("a quorum", lambda: "degraded" in health(), 30)
    status, _, err = restart()
    same("the exit status", status, 1)
    has("the refusal", err, "n3 (0.3.0)", "upgrade all members to 0.6.0", "stop all members and upgrade them together",
        "the service was not restarted")
    n3.spawn()
    # These nodes have no control socket, so this also covers the restart without the lock.
    until("the restart is allowed", lambda: "the mock does not restart" in restart()[2], 60)
