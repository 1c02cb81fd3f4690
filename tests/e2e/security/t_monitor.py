# SPDX-License-Identifier: Apache-2.0
"""The monitor: its signals and exits, and the one configuration from which it starts all processes."""
import os
import pathlib
import shutil
import signal
import socket

from cluster import Node
from confinement import Hook, require_landlock
from control_socket import as_service
from key_process import key_process, rotate, upstream
from lib import SERVER, accepts, check, descendants, has, has_exited, has_signal, run, same, test, until
from node_health import Disks
from plugin_faults import edit_config
from plugins import Plugin
from shared_settings import make_pki, roots


@test("monitor-exits", slow=True)
def exits(w):
    """Either process takes all others with it, and the next start does not have to wait for them."""
    s = w.server(plugins=Plugin(w).block).start()
    for victim, number in ("monitor", signal.SIGKILL), ("server", signal.SIGKILL), ("server", signal.SIGTERM):
        others = descendants(s.child.pid)
        same("the lock", pathlib.Path(s.data, "node/lock").read_text(), str(s.child.pid))
        os.kill(s.child.pid if victim == "monitor" else s.pid, number)
        same("exit status", s.exit_code(), 0 if number == signal.SIGTERM else -number)
        s.spawn()
        until("the other processes exit", lambda: all(map(has_exited, others)), 10)
        until("the server listens again", s.listens, 20)


@test("monitor-signals")
def signals(w):
    """systemd and terminals signal every process. That counts once, so the node still drains."""
    node = Node(w, "n1", drain="1h").start("-bootstrap")
    keys = key_process(node)
    for number, text in (signal.SIGUSR1, "Reconfigure signal received"), (signal.SIGTERM, "Draining before shutdown"):
        node.freeze()
        for pid in node.child.pid, *descendants(node.child.pid):
            os.kill(pid, number)
        node.resume()
        node.wait_log(text, 10)
        node.cli("jwt", "mint", "-spiffeID", "/web", "-audience", "a")
        same(text, node.log().count(text), 1)
    same("the key process", key_process(node), keys)
    check("Stopping Server APIs" not in node.log(), "the node has not drained")
    same("exit status after a second signal", node.stop(), 0)


@test("monitor-signals-during-start")
def signals_during_start(w):
    """logrotate can signal a server that is still opening its state."""
    disks = Disks(w)
    s = w.server(env=disks.env("server"))
    disks.order(s, "h")
    s.spawn()
    s.wait_log("msg=Configured", 10)
    for number in signal.SIGUSR2, signal.SIGUSR1:
        s.child.send_signal(number)
    disks.order(s, "0")
    s.wait_log("Reconfigure signal received", 20)
    until("the server listens", s.listens, 20)
    same("exit status", s.stop(), 0)


@test("monitor-signals-during-stop", slow=True)
def signals_during_stop(w):
    """systemd and terminals signal both processes. The later copy must not kill a server that closes its files."""
    disks = Disks(w)
    s = w.server(env=disks.env("server"))

    def hang_in_shutdown(first, second, number):
        s.start()
        s.cli("token", "generate")
        pids = {"monitor": s.child.pid, "server": s.pid}
        disks.order(s, "h")
        os.kill(pids[first], number)
        until("the main loop stops", lambda: has_signal(pids["server"], "SigIgn", signal.SIGUSR2), 20)
        os.kill(pids[second], number)
        return pids["server"]

    def wait_for_delivery(pid, number):
        until("the signal arrives", lambda: not s.alive() or not has_signal(pid, "SigCgt", number), 10)

    forwarded_sigint = signal.SIGRTMIN
    for first, second, number, arrives_as in (("monitor", "server", signal.SIGTERM, signal.SIGTERM),
                                              ("server", "monitor", signal.SIGINT, forwarded_sigint)):
        wait_for_delivery(hang_in_shutdown(first, second, number), arrives_as)
        disks.order(s, "0")
        same("exit status after a late signal to the " + second, s.exit_code(), 0)
        check(not os.path.exists(s.data + "/state.db-wal"), "the server has not closed its database")

    pid = hang_in_shutdown("monitor", "server", signal.SIGTERM)
    wait_for_delivery(pid, signal.SIGTERM)
    os.kill(pid, signal.SIGTERM)
    same("exit status after one more signal", s.exit_code(), -signal.SIGTERM)


@test("monitor-stopped", needs="landlock")
def stopped(w):
    """The server signs and answers local commands without the monitor, and names it in the log."""
    require_landlock()
    s = w.server(server="audit_log_enabled = true").start()
    s.cli("entry", "count")
    has("the audit record", s.log(), "caller_path=" + os.path.realpath(SERVER))
    s.child.send_signal(signal.SIGSTOP)
    s.cli("jwt", "mint", "-spiffeID", "/web", "-audience", "a")
    has("the log", s.log(), "main process (%d) does not answer" % s.child.pid)


@test("monitor-reloaded-file", slow=True)
def reloaded_file(w):
    """A restart for shared settings uses the last file that was reloaded, and no later edit."""
    s, plugin = w.server().start(), Plugin(w)
    before, conf = descendants(s.child.pid), pathlib.Path(s.conf)
    conf.write_text(conf.read_text().replace("plugins {", "plugins {\n" + plugin.block))
    s.child.send_signal(signal.SIGHUP)
    s.wait_log("Configuration reloaded", 10)
    edit_config(s, 'data_dir = ".*"', 'data_dir = "%s/other"' % w.dir)
    s.child.send_signal(signal.SIGHUP)
    s.wait_log("stop the server and move the directory", 10)
    s.cli("settings", "set", "server.ca_ttl=30h")
    check(not has_exited(plugin.pid) and not os.path.exists(w.dir + "/other"), "the restart has used another file")
    check(all(map(has_exited, before)), "a process has outlived the restart")


@test("monitor-delivered-file", needs="landlock")
def delivered_file(w):
    """Under systemd, both processes get the file from `reload`, whatever its mode is. The server cannot supply one."""
    runtime, first = w.dir + "/run", make_pki(w)
    os.mkdir(w.dir + "/credentials")
    s = w.server(home="run", plugins=upstream(first),
                 env=dict(as_service(runtime), CREDENTIALS_DIRECTORY=w.dir + "/credentials"))
    s.argv[3] = shutil.copy(s.conf, w.dir + "/credentials")
    hook = Hook(s)
    s.start()
    until("the control socket is open", lambda: accepts(runtime + "/control.sock"), 10)
    edit_config(s, "UpstreamAuthority.*", upstream(make_pki(w, "second")))
    os.chmod(s.conf, 0o664)
    hook.denied("deliver", runtime + "/monitor.sock", s.conf)
    with socket.socket(socket.AF_UNIX) as control, open(s.conf) as file:
        control.connect(runtime + "/control.sock")
        socket.send_fds(control, [b"r" + s.conf.encode()], [file.fileno()])
        has("a file that only the server has", control.recv(4096).decode(), "has not received this file")
    _, out, err = run([SERVER, "reload", "-config", s.conf],
                      env=dict(os.environ, MAINPID="1", RUNTIME_DIRECTORY=runtime))
    has("reload", out + err, "key_file_path: changed, but needs a restart")
    s.cli("settings", "set", "server.agent_ttl=2h")
    rotate(s)
    same("the roots", roots(s), 2)


@test("monitor-piped-plugin-data")
def piped_data(w):
    """Only one of the processes can read a pipe."""
    s = w.server()
    conf, data = pathlib.Path(s.conf), 'keys_path = "%s/keys.json"' % s.data
    conf.write_text(conf.read_text().replace("plugin_data { %s }" % data, 'plugin_data_file = "/dev/stdin"'))
    s.argv[:0] = ["bash", "-c", 'exec "$@" < <(echo "$0")', data]
    s.start().active_authority()


@test("monitor-keeps-its-name")
def keeps_name(w):
    """After an upgrade has replaced the program, a restart for a setting runs the deleted file."""
    program = shutil.copy(SERVER, w.dir + "/trefoil")
    s = w.server(binary=program).start()
    os.replace(shutil.copy(SERVER, w.dir + "/new"), program)
    s.cli("settings", "set", "server.ca_ttl=48h")
    has("the log", s.log(), "Restarting to apply the shared settings")
    same("the name", pathlib.Path("/proc/%d/comm" % s.child.pid).read_text(), "trefoil\n")
