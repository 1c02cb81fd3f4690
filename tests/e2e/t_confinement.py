# SPDX-License-Identifier: Apache-2.0
"""The server and the agent confine themselves. confined.c makes calls from inside them."""
import ctypes
import errno
import json
import os
import pathlib
import re
import shutil
import signal
import sys

import preloads
from lib import OUR_AGENT, SANITIZED, SERVER, TD, Skip, check, descendants, free_port, has, run, same, test, tool, until
from t_plugins import Plugin

CREATE_RULESET = 444
# usage: ACTION PROGRAM...; gives landlock_create_ruleset this seccomp action
FILTER = """import ctypes, os, sys
library = ctypes.CDLL("libseccomp.so.2")
library.seccomp_init.restype = ctypes.c_void_p
rules = ctypes.c_void_p(library.seccomp_init(0x7fff0000))
assert library.seccomp_rule_add(rules, int(sys.argv[1]), %d, 0) == 0 and library.seccomp_load(rules) == 0
os.execv(sys.argv[2], sys.argv[2:])""" % CREATE_RULESET


def require_landlock():
    if ctypes.CDLL(None).syscall(CREATE_RULESET, None, 0, 1) < 1:
        raise Skip("needs Landlock")


class Hook:
    def __init__(self, process):
        require_landlock()
        if SANITIZED:
            raise Skip("no preload into a sanitizer's build")
        self.process, self.number, self.order = process, 0, process.path + ".order"
        process.env.update(LD_PRELOAD=preloads.library("confined"), ORDER=self.order)

    def call(self, name, a, b="-"):
        self.number += 1
        pathlib.Path(self.order + "~").write_text("%d %d %s %s %s\n" % (self.process.pid, self.number, name, a, b))
        os.rename(self.order + "~", self.order)
        found = until("the hook answers", lambda: re.search(r"hook %d: (\d+)\n" % self.number, self.process.log()), 10)
        os.unlink(self.order)
        return errno.errorcode.get(int(found[1]), "ok")

    def allowed(self, *words):
        same(str(words), self.call(*words), "ok")

    def denied(self, *words):
        result = self.call(*words)
        check(result in ("EACCES", "EPERM", "EXDEV"), "%s: %s" % (words, result))


def helpers(pid):
    """The descendants of a process, by name."""
    return {pathlib.Path("/proc/%d/comm" % child).read_text().strip(): child for child in descendants(pid)}


def has_exited(pid):
    try:
        return ") Z" in pathlib.Path("/proc/%d/stat" % pid).read_text()
    except OSError:
        return True


def finding(server):
    return next(c for c in json.loads(server.cli("doctor", "-output", "json"))["checks"] if c["name"] == "confinement")


def upstream_files(w):
    tool(SERVER, "upstreamauthority", "init", w.dir + "/pki", "-trustDomain", TD)
    return w.dir + "/pki/node"


@test("confinement-files", needs="landlock")
def files(w):
    """The upstream key is mounted as Kubernetes mounts a Secret. The second start has direct rules for raft/."""
    secret, age = w.dir + "/secret", w.dir + "/age.key"
    shutil.copytree(upstream_files(w), secret + "/..1")
    os.symlink("..1", secret + "/..data")
    for name in "ca.key", "ca.crt", "root.crt":
        os.symlink("..data/" + name, secret + "/" + name)
    tool(SERVER, "snapshot", "keygen", age)
    s = w.server(plugins='UpstreamAuthority "disk" { plugin_data { key_file_path = "secret/ca.key" '
                 'cert_file_path = "secret/ca.crt" bundle_file_path = "secret/root.crt" } }')
    conf = pathlib.Path(s.conf)
    conf.write_text(conf.read_text().replace("keys_path", 'encryption_key_file = "%s" keys_path' % age))
    hook = Hook(s)
    for version in "..2", "..3":
        s.start().active_authority()
        same("doctor", finding(s)["result"], "ok")
        shutil.copytree(secret + "/..1", secret + "/" + version)
        os.makedirs(s.data + "/former-1", exist_ok=True)
        os.link(s.data + "/keys.json", w.dir + "/link" + version)
        copies = [shutil.copy(s.data + "/keys.json", s.data + name)
                  for name in ("/keys.json.bak", "/takeover-keys.json", "/former-1/keys.json")]
        hook.allowed("write", "data/raft/own")
        for key in ("data/keys.json", "data/raft/../keys.json", "/proc/self/cwd/data/keys.json", "link" + version, age,
                    "secret/ca.key", "secret/%s/ca.key" % version, *copies):
            for call in "read", "write", "unlink":
                hook.denied(call, key)
            for call in "rename", "link", "symlink":
                hook.denied(call, key, "data/raft/copy")
            hook.denied("rename", "data/raft/own", key)
        for path in s.conf, "data/approved-settings", "data/protected-files", "data/keys.json.tmp", "new":
            hook.denied("write", path)
        hook.denied("rename", "data", "moved")
        hook.denied("rename", "data/former-1", "data/state.9")
        hook.allowed("read", "secret/ca.crt")
        hook.denied("run", "/bin/true")
        for pid in helpers(s.pid).values():
            hook.denied("trace", pid)
            hook.denied("read", "/proc/%d/mem" % pid)
        same("exit status", s.stop(), 0)

    original = conf.read_text()
    conf.write_text(original.replace("server {", "server { key_process = false"))
    s.start().cli("localauthority", "x509", "prepare")
    hook.denied("write", s.conf)
    s.stop()
    conf.write_text(original.replace("server {", "server { confinement = false"))
    has("doctor", str(finding(s.start())), "turned off")
    hook.allowed("read", "data/keys.json")
    hook.allowed("run", "/bin/true")


@test("confinement-shared-upstream-key", needs="landlock")
def shared_upstream(w):
    """The key is directly readable until the setting names it, and stays protected without the setting."""
    directory = upstream_files(w)
    s = w.server(env={"LD_LIBRARY_PATH": directory})
    hook = Hook(s)
    s.start()
    hook.allowed("read", directory + "/ca.key")
    s.cli("upstreamauthority", "use", directory)
    hook.denied("read", directory + "/ca.key")
    s.cli("settings", "unset", "plugins.UpstreamAuthority")
    hook.denied("read", directory + "/ca.key")
    s.stop()
    s.start()
    hook.denied("read", directory + "/ca.key")
    s.stop()

    # A compromised server can truncate the record, or make it unreadable. A mode would not stop root in this test.
    record = pathlib.Path(s.data, "protected-files")
    for size, error in (10, "is truncated"), (0, "is truncated"), (2 << 20, "read the file"):
        os.truncate(record, size)
        status, out, err = run(s.argv)
        same("exit status", status, 1)
        has("the error", out + err, str(record), error)
    record.write_text(directory + "/ca.key\nend\n")
    s.start()
    hook.denied("read", directory + "/ca.key")


@test("confinement-programs", needs="landlock")
def programs(w):
    """The monitor starts a plugin only with the configured path, arguments and environment."""
    plugin = Plugin(w)
    s = w.server(plugins=plugin.block)
    hook = Hook(s)
    for old, new in ("plugin.py", "others.py"), ("/own", "/two"), ("MIN_PORT", "ANY_NAME"):
        mark = s.start().mark()
        has("the plugin", pathlib.Path("/proc/%d/status" % plugin.pid).read_text(),
            re.search(r"NoNewPrivs.*\nSeccomp.*", pathlib.Path("/proc/self/status").read_text())[0])
        hook.allowed("replace", old, new)
        os.kill(plugin.pid, signal.SIGKILL)
        has(new, s.log(mark), "Failed to restart plugin", "permission denied")
        s.stop()


@test("confinement-reloaded-file")
def reloaded_file(w):
    """A restart for shared settings also starts a plugin that a reload has added."""
    s, plugin = w.server().start(), Plugin(w)
    conf = pathlib.Path(s.conf)
    conf.write_text(conf.read_text().replace("plugins {", "plugins {\n" + plugin.block))
    s.child.send_signal(signal.SIGHUP)
    s.wait_log("Configuration reloaded", 10)
    s.cli("settings", "set", "server.ca_ttl=30h")
    check(not has_exited(plugin.pid), "the plugin does not run")


@test("confinement-piped-plugin-data")
def piped_data(w):
    """Only one of the processes can read a pipe."""
    s = w.server()
    conf, data = pathlib.Path(s.conf), 'keys_path = "%s/keys.json"' % s.data
    conf.write_text(conf.read_text().replace("plugin_data { %s }" % data, 'plugin_data_file = "/dev/stdin"'))
    s.argv[:0] = ["bash", "-c", 'exec "$@" < <(echo "$0")', data]
    s.start().active_authority()


@test("confinement-helpers-exit")
def helpers_exit(w):
    s = w.server()
    for victim in "trefoil-monitor", "trefoil-files", "server":
        pids = helpers(s.start().pid)
        for pid in pids.values():
            for number in signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGUSR2:
                os.kill(pid, number)
        s.cli("localauthority", "x509", "prepare")
        same("helpers after the signals", helpers(s.pid), pids)
        mark = s.mark()
        os.kill(pids.get(victim, s.pid), signal.SIGKILL)
        same("exit status", s.exit_code(), 1 if victim in pids else -signal.SIGKILL)
        if victim in pids:
            has("the log", s.log(mark), "has exited; start the server again")
        until("the helpers exit", lambda: all(map(has_exited, pids.values())), 10)


@test("confinement-without-landlock")
def without_landlock(w):
    """An old kernel fails the call, and the filter of an old unit kills the caller."""
    s = w.server()
    argv = s.argv
    for action in 0x50000 | errno.ENOSYS, 0x80000000:
        s.argv = [sys.executable, "-c", FILTER, str(action)] + argv
        s.start().active_authority()
        has("doctor", str(finding(s)), "Landlock is not available")
        same("exit status", s.stop(), 0)


@test("confinement-replaced-hosts", needs="root landlock")
def replaced_hosts(w):
    """A Landlock rule does not cover the new /etc/hosts."""
    require_landlock()
    os.mkdir(w.dir + "/etc")
    w.write("etc/nsswitch.conf", "hosts: files\n")
    w.write("etc/hosts", "")
    s = w.server()
    s.argv[:0] = ["unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc && exec "$@"', w.dir + "/etc"]
    s.start()
    os.rename(w.write("etc/new", "127.0.0.1 known.test\n"), w.dir + "/etc/hosts")
    for host, error in ("known.test", "connection refused"), ("unknown.test", "no such host"):
        s.cli("federation", "create", "-trustDomain", host, "-bundleEndpointProfile", "https_web",
              "-bundleEndpointURL", "https://%s:%d" % (host, free_port()))
        has(host, s.cli("federation", "refresh", "-id", host, code=None)[2], error)


@test("confinement-agent", needs="landlock")
def agent(w):
    s = w.server().start()
    a = w.agent(s, binary=OUR_AGENT)
    os.mkdir(w.dir + "/agent/data")
    a.env["RUNTIME_DIRECTORY"] = w.dir + "/agent"  # the default, /dev/shm, can contain w.dir
    conf = pathlib.Path(a.conf)
    text, hook = conf.read_text().replace('/agent"', '/agent/data"'), Hook(a)
    token = s.call("Agent.CreateJoinToken", {"ttl": 600})["value"]
    unix = '"unix" { plugin_data {'
    for block, key, write, start in (("agent {", "", hook.denied, hook.denied),
                                     (unix, "discover_workload_path = true", hook.allowed, hook.denied),
                                     ("agent {", "confinement = false", hook.allowed, hook.allowed)):
        conf.write_text(text.replace(block, block + key))
        a.start(token)
        write("write", a.conf)
        start("run", "/bin/true")
        same("exit status", a.stop(), 0)
