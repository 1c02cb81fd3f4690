# SPDX-License-Identifier: Apache-2.0
"""What the confinement prevents, and what `doctor` says about it. confined.c makes calls from inside the programs."""
import errno
import os
import pathlib
import re
import shutil
import signal
import sys

from confinement import (ADD_RULE, CREATE_RULESET, PROTECTED, RESTRICT_SELF, Hook, findings, in_namespace, inside,
                         protect, require_landlock)
from issuers import AUDIENCE, Issuer, endpoint, ready, rule
from key_process import rotate, signs, upstream
from lib import OUR_AGENT, SERVER, check, descendants, free_port, has, run, same, test
from plugin_faults import edit_config
from plugins import Plugin
from problems import FAST, clears, shows
from shared_settings import make_pki, refused

FAIL_WITH, KILL = 0x50000, 0x80000000
# usage: CALL ACTION PROGRAM...; gives the system call this seccomp action
FILTER = """import ctypes, os, sys
library = ctypes.CDLL("libseccomp.so.2")
library.seccomp_init.restype = ctypes.c_void_p
rules = ctypes.c_void_p(library.seccomp_init(0x7fff0000))
assert library.seccomp_rule_add(rules, int(sys.argv[2]), int(sys.argv[1]), 0) == 0 and library.seccomp_load(rules) == 0
os.execv(sys.argv[3], sys.argv[3:])"""


@test("confinement-upstream-key", needs="root landlock")
def upstream_key(w):
    """No name and no shared setting reaches the key. It is a link into an archive, as certbot keeps its keys."""
    pki = make_pki(w)
    os.mkdir(pki + "/archive")
    shutil.copy(pki + "/ca.key", pki + "/archive/old.key")
    os.rename(pki + "/ca.key", pki + "/archive/new.key")
    os.symlink("archive/new.key", pki + "/ca.key")
    s = protect(w.server(), pki)
    hook = Hook(s)

    def is_hidden():
        for key in (PROTECTED + "/ca.key", PROTECTED + "/archive/old.key", "/var/local/disk/trefoil-upstream/ca.key",
                    "/proc/self/root%s/ca.key" % PROTECTED, inside(s, PROTECTED + "/ca.key")):
            for call in "read", "write", "unlink":
                hook.denied(call, key)
        for call in "rename", "link", "symlink":
            hook.denied(call, PROTECTED + "/archive/new.key", "data/copy")
        hook.denied("rename", PROTECTED, "/var/lib/moved")
        hook.denied("write", PROTECTED + "/approved-settings")

    s.start()
    is_hidden()
    s.cli("upstreamauthority", "use", PROTECTED)
    rotate(s)
    signs(w, s)
    same("doctor", findings(s), "")
    has("a file that the server itself must read",
        refused(s, "settings", "set", "plugins.NodeAttestor.x509pop.plugin_data.ca_bundle_path=%s/ca.crt" % PROTECTED),
        "the confinement hides", "nothing was changed")
    s.cli("settings", "set", "backup.a.directory=" + PROTECTED, "backup.a.encrypt=false")
    is_hidden()
    hook.allowed("chmod", PROTECTED)
    s.cli("settings", "unset", "plugins.UpstreamAuthority")
    is_hidden()


@test("confinement-approval", needs="root landlock")
def approval(w):
    """With a protected key, a line in data_dir approves nothing, because the server can write there."""
    s = protect(w.server(plugins=upstream(PROTECTED)), make_pki(w)).start()
    first_end = int(s.active_authority()["expires_at"])
    has("the advice", "".join(s.cli("settings", "set", "server.ca_ttl=2400h", code=None)[1:]),
        ">> %s/approved-settings" % PROTECTED)
    for directory, days in (s.data, 7), (inside(s, PROTECTED), 100):
        pathlib.Path(directory, "approved-settings").write_text("ca_ttl=2400h\n")
        rotate(s)
        same("days", round((int(s.active_authority()["expires_at"]) - first_end) / 86400) + 1, days)


@test("confinement-approval-problem", needs="root landlock")
def approval_problem(w):
    """The status reports a missing approval while it lasts. People write the line in several ways."""
    s = protect(w.server(plugins=upstream(PROTECTED), env=FAST), make_pki(w)).start()
    s.cli("settings", "set", "server.ca_ttl=720h")
    file = pathlib.Path(inside(s, PROTECTED), "approved-settings")
    for line in 'ca_ttl = "720h"', 'ca_ttl="720h"\r', "server.ca_ttl=720h # by us":
        shows(s, "approval_missing", "echo ca_ttl=720h")
        file.write_text(line + "\n")
        clears(s, "approval_missing")
        file.write_text("other_ca_ttl=720h\n")
    file.unlink()
    file.mkdir()
    shows(s, "approval_missing", "cannot be read")
    has("doctor", s.cli("doctor", code=None)[1], "WARNING lifetimes")


@test("confinement-new-directory", needs="root landlock")
def new_directory(w):
    """An issuer's CA moves to a directory that is newer than the server. Only an upstream key restricts reading."""
    issuer = Issuer(w)
    os.mkdir(w.dir + "/empty")
    for name, files in ("open", w.dir + "/empty"), ("limited", make_pki(w)):
        port = free_port()
        s = protect(w.server(home=name, server=endpoint(w, port)), files).start()
        s.web_port = port
        key = "exchange.issuer.github."
        s.cli("settings", "set", key + "url=" + issuer.url, key + "audience=" + AUDIENCE, key + "ca_file=" + issuer.ca,
              key + "require.repository_owner_id=4711", key + "customer_claim=repository_owner_id")
        rule(s, "ci", "repository_id:99")
        ready(s, issuer.token())
        os.mkdir(inside(s, "/var/lib/ci"))
        shutil.copy(issuer.ca, inside(s, "/var/lib/ci/ca.pem"))
        change = "settings", "set", key + "ca_file=/var/lib/ci/ca.pem"
        if name == "open":
            s.cli(*change)
        else:
            has("the error", refused(s, *change), "restart the server", "nothing was changed")
        ready(s, issuer.token(jti="id-2"))


@test("confinement-key-places", needs="root landlock")
def key_places(w):
    """The source of a mounted key is hidden too. `doctor` names a linked directory, and a forgotten copy."""
    pki = make_pki(w)
    empty = "mount -t tmpfs none /var/lib; "
    for name, script, finding in (
            ("mounted", 'cp -a "$0" {0}; cp -a "$0" /var/lib/pki; mount --bind /var/lib/pki/ca.key {0}/ca.key', None),
            ("linked", 'cp -a "$0" /var/lib/pki; ln -s pki {0}', "a link or a mount"),
            ("copied", 'cp -a "$0" {0}; mkdir /var/lib/u /var/lib/w; '
             'mount -t overlay -o lowerdir=/etc,upperdir=/var/lib/u,workdir=/var/lib/w none /etc; '
             'mkdir -p /etc/trefoil; cp -a "$0" /etc/trefoil/upstream', "/etc/trefoil/upstream/ca.key")):
        s = in_namespace(w.server(home=name, plugins=upstream(PROTECTED)), empty + script.format(PROTECTED), pki)
        hook = Hook(s)
        signs(w, s.start())
        if finding:
            has(name, findings(s), finding)
            check("Copy the upstream CA's files" not in findings(s), "doctor advises a move that is done")
        else:
            hook.denied("read", "/var/lib/pki/ca.key")
            hook.allowed("read", "/var/lib/pki/root.crt")
            same(name, findings(s), "")


@test("confinement-writes", needs="landlock")
def writes(w):
    """The log and the backups need no rights of the server process."""
    os.mkdir(w.dir + "/logs")
    s = w.server(home="node", server='log_file = "%s/logs/server.log"' % w.dir,
                 top='backup "local" { directory = "%s/backups" encrypt = false }' % w.dir)
    hook = Hook(s)
    s.start().cli("snapshot", "backup")
    backup = str(next(pathlib.Path(w.dir, "backups").rglob("*.tar")))
    for path in s.conf, backup, "logs/server.log":
        hook.denied("write", path)
        hook.denied("unlink", path)
    for path in "new", "node/new", "logs/new", backup + "2":
        hook.denied("write", path)
        hook.denied("mkdir", path)
    hook.allowed("write", "node/data/own")
    hook.denied("symlink", s.conf, "node/data/link")
    hook.has_no_other_processes(s.child.pid, *descendants(s.child.pid, "trefoil-keys"))
    same("exit status", s.stop(), 0)

    edit_config(s, "server {", "server { confinement = false ")
    has("doctor", findings(s.start()), "turned off")
    for words in ("write", s.conf), ("run", "/bin/true"), ("fork",), ("signal", s.child.pid), ("own", s.child.pid):
        hook.allowed(*words)


@test("confinement-programs", needs="landlock")
def programs(w):
    """The monitor starts only a configured program, and does not confine it."""
    plugin = Plugin(w)
    s = w.server(plugins=plugin.block)
    hook = Hook(s)
    mark = s.start().mark()
    has("the plugin", pathlib.Path("/proc/%d/status" % plugin.pid).read_text(),
        re.search(r"NoNewPrivs.*\nSeccomp.*", pathlib.Path("/proc/self/status").read_text())[0])
    hook.allowed("corrupt")
    os.kill(plugin.pid, signal.SIGKILL)
    has("the log", s.log(mark), "Failed to restart plugin", "permission denied")


@test("confinement-doctor", needs="landlock")
def doctor(w):
    """The server runs with each gap, and names it. An old kernel fails a call, and an old unit kills the caller."""
    require_landlock()
    pki = make_pki(w)
    s = w.server(plugins=upstream(pki))
    argv = s.argv

    def finds(*texts):
        rotate(s.start())
        has("doctor", findings(s), *texts)
        same("exit status", s.stop(), 0)

    finds("has opened the upstream key as %s/ca.key" % pki, "upstreamauthority use " + PROTECTED)
    for call, action, text in ((CREATE_RULESET, FAIL_WITH | errno.ENOSYS, "Landlock is not available"),
                               (CREATE_RULESET, KILL, "Landlock is not available"),
                               (ADD_RULE, FAIL_WITH | errno.EINVAL, "a rule has failed"),
                               (RESTRICT_SELF, FAIL_WITH | errno.E2BIG, "a rule has failed"),
                               (RESTRICT_SELF, FAIL_WITH, "has created a file in /tmp")):  # succeeds without an effect
        s.argv = [sys.executable, "-c", FILTER, str(call), str(action)] + argv
        finds(text)
    status, out, _ = run([sys.executable, "-c", FILTER, str(ADD_RULE), str(FAIL_WITH | errno.ENOMEM)] + argv)
    same("a failure that a compromised server can cause", (status, "cannot confine the server" in out), (1, True))
    edit_config(s, "server {", "server { key_process = false ")
    s.argv = [SERVER, "run", "-config", shutil.copy(s.conf, s.data)]
    finds("Remove `key_process = false`", "it can replace " + s.argv[-1])


@test("confinement-agent", needs="landlock")
def agent(w):
    """The agent cannot write beside its directories."""
    s = w.server().start()
    os.mkdir(w.dir + "/logs")
    a = w.agent(s, binary=OUR_AGENT, agent='log_file = "%s/logs/agent.log"' % w.dir)
    a.env["RUNTIME_DIRECTORY"] = w.dir + "/agent"  # the default, /dev/shm, can contain w.dir
    conf = pathlib.Path(a.conf)
    text, hook = conf.read_text().replace('/agent"', '/new/data"'), Hook(a)
    token = s.call("Agent.CreateJoinToken", {"ttl": 600})["value"]
    unix = '"unix" { plugin_data {'
    for block, key, write, start in (("agent {", "", hook.denied, hook.denied),
                                     (unix, "discover_workload_path = true", hook.allowed, hook.denied),
                                     ("agent {", "confinement = false", hook.allowed, hook.allowed)):
        conf.write_text(text.replace(block, block + key))
        a.start(token)
        write("write", a.conf)
        write("write", "new/file")
        start("run", "/bin/true")
        if not key:
            hook.has_no_other_processes(s.pid)
        same("exit status", a.stop(), 0)
