# SPDX-License-Identifier: Apache-2.0
"""`trefoil-agent files`, and the flags of `api fetch` for scripts. t_docs_files.py runs the recipes."""
import base64
import concurrent.futures
import json
import os
import re
import shutil
import signal
import socket
import ssl
import sys
import threading
import time
from pathlib import Path

from lib import SANITIZED, TD, check, claims, has, run, same, test, tool, until
from svid_files import BUNDLE, CREDENTIALS, WEB, Setup


def names_in(path):
    return tool("openssl", "x509", "-in", str(path), "-noout", "-ext", "subjectAltName")


def load_pair(path):
    """Raises an exception if the key does not fit the certificate. Returns the text."""
    with open(path) as file:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain("/proc/self/fd/%d" % file.fileno())
        return file.read()


@test("svid-files-layout")
def layout(w):
    s = Setup(w)
    once = s.argv + ["-once", "-split", "-jwt", "a.token=a=b", *s.counting]
    same("standard output", tool(*once), "")
    modes = {CREDENTIALS: 0o600, BUNDLE % TD: 0o644, "svid.pem": 0o644, "key.pem": 0o600, "bundle.pem": 0o644,
             "a.token": 0o600, ".lock": 0o600}
    same("files", {path.name: path.stat().st_mode & 0o777 for path in s.dir.iterdir()}, modes)
    same("the combined file", load_pair(s.dir / CREDENTIALS), s.read("key.pem") + s.read("svid.pem"))
    same("the bundles", {s.read("bundle.pem"), s.read(BUNDLE % TD)}, {s.server.cli("bundle", "show")})
    check(re.fullmatch(r"[\w.-]+", s.read("a.token")), "the file has more than the token")
    same("the audience", claims(s.read("a.token"))["aud"], ["a=b"])
    before = s.inodes()
    tool(*once)
    same("after a second run", (s.inodes(), s.reloads()), (before, 0))

    victim = Path(w.write("victim", "text"))
    for name, plant in ("key.pem", lambda path: path.symlink_to(victim)), ("svid.pem", os.mkfifo):
        (s.dir / name).unlink()
        plant(s.dir / name)
    tool(*once, "-group", str(os.getgid()))
    same("a link's target", victim.read_text(), "text")
    same("modes with -group", [(s.dir / name).lstat().st_mode for name in ("key.pem", "a.token", "svid.pem")],
         [0o100640, 0o100640, 0o100644])
    same("reloads", s.reloads(), 1)


@test("svid-files-bad-input")
def bad_input(w):
    s = Setup(w, "-hint", "one")
    s.add("db", "-hint", "two")
    s.wait_for_svids(2)
    shared = Path(w.dir, "shared")
    shared.mkdir()
    shared.chmod(0o1777)
    s.start("-hint", "one", "-dir", w.dir + "/taken").wait_log("Updated the files", 30)
    for status, flags, text in (
            (1, "", WEB + ' (hint "one")'), (1, "-dir=", "-dir is required"),
            (1, "-dir %s" % shared, "other users can write"), (1, "-dir %s/taken" % w.dir, "another `trefoil-agent"),
            (1, "-dir %s/reloads" % w.dir, "not a directory"),
            *((1, "-jwt " + flag, "FILE=AUDIENCE") for flag in ("a/b=c", "a", "a=", "=a", "..=a", "key.pem=a")),
            (1, "-jwt a=b -jwt a=c", "twice"), (1, "-signal NOPE -- true", "unknown signal"),
            (1, "-signal HUP", "needs a program"), (1, "-once -- true", "omit -once"),
            (1, "-reload systemctl true", "put -- before a program"), (1, "-group no-such-group", "no group"),
            (1, "-spiffeID web", "-spiffeID"), (1, "-timeout -1s", "negative"),
            (1, "-hint three -timeout 1s", "not ready after 1s"),
            (1, "-socketPath %s/none -timeout 100ms" % w.dir, "not ready after 100ms"),
            (127, "-hint one -- no-such-program", "no such file"), (126, "-hint one -- /dev/null", "permission denied"),
            (1, "-hint two -once -reload false", "exit status 1")):
        code, _, err = run(s.argv + flags.split())
        has(flags, err, text)
        same("exit status of " + flags, code, status)
    same("files in the shared directory", os.listdir(shared), [])


@test("svid-files-renewals", slow=True)
def renewals(w):
    """A reader always sees a key with its certificate, and the process does not grow."""
    s, done = Setup(w), threading.Event()
    files = s.start("-split", "-jwt", "token=a")
    text = s.changed()

    def read():
        seen = set()
        while not done.wait(0.0005):
            seen.add(load_pair(s.dir / CREDENTIALS))
        return len(seen)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        reader = pool.submit(read)
        try:
            for _ in range(100):
                s.renew()
                text = s.changed(text)
        finally:
            done.set()
    check(reader.result() > 1, "the reader saw no renewal")
    w.note = "%d KiB" % files.rss(peak=True)
    check(SANITIZED or files.rss(peak=True) < 10 * 1024, "the command used " + w.note)
    same("exit status", files.stop(), 0)


@test("svid-files-cost", soak=True)
def cost(w):
    """Measures the command's memory, its CPU time while it waits, and how soon it withdraws a key."""
    s = Setup(w)
    files = s.start()
    text = s.changed()
    s.reloads()

    def cpu_ns():
        return time.clock_gettime_ns(~files.pid << 3 | 2)  # as from clock_getcpuclockid(3)
    before = cpu_ns()
    time.sleep(60)
    idle_ns, began = cpu_ns() - before, time.monotonic()
    s.server.cli("entry", "delete", "-entryID", s.entry)
    same("the withdrawn key", s.changed(text), "")
    w.note = "%d KiB, %d ns of CPU time in an idle minute, withdrawn after %.3f s" % (
        files.rss(peak=True), idle_ns, time.monotonic() - began)


@test("svid-files-killed")
def killed(w):
    """The next start removes temporary files, and makes up for a missed reload."""
    s = Setup(w)
    tool(*s.argv, "-once", "-split")
    for step in 1, 2, 3, "reload":
        before = s.reloads()
        files = (s.start("-split", "-reload", "kill -9 $PPID") if step == "reload" else
                 s.start("-split", env={"TREFOIL_FAULT": "file_set.rename:%d:kill" % step}))
        s.renew()
        same("exit status", files.exit_code(), -signal.SIGKILL)
        load_pair(s.dir / CREDENTIALS)
        check(step == "reload" or list(s.dir.glob(".trefoil-tmp.*")), "the kill left no temporary file")
        tool(*s.argv, "-once", "-split", *s.counting)
        same("after a kill at %s" % step, (list(s.dir.glob(".trefoil-tmp.*")), s.reloads()), ([], before + 1))
        same("the pair", s.read("key.pem") + s.read("svid.pem"), s.read())


@test("svid-files-withdrawal")
def withdrawal(w):
    s = Setup(w)
    s.start("-split", "-jwt", "token=a", *s.counting)
    secrets = CREDENTIALS, "key.pem", "token"
    s.changed(name="token")
    for has_other in False, True:  # another entry must not take the place of the deleted one
        if has_other:
            s.add("a", "-entryID", "0")
            s.wait_for_svids(2)
        before = s.reloads()
        s.server.cli("entry", "delete", "-entryID", s.entry)
        until("the secrets are empty", lambda: all(s.read(name) == "" for name in secrets), 30)
        check(s.reloads() > before and s.read(BUNDLE % TD), "no reload, or no bundle")
        s.server.cli("history", "undo", s.server.cli("history").splitlines()[1].split()[0], "-yes")
        until("the secrets are back", lambda: all(map(s.read, secrets)), 30)
        has("the certificate", names_in(s.dir / CREDENTIALS), WEB)
        same("the token", claims(s.read("token"))["sub"], WEB)
    old = s.read()
    s.update("-hint", "new", "-dns", "new.example.org")
    check(s.changed(old), "a new hint withdrew the identity")


@test("svid-files-bundles")
def bundles(w):
    s = Setup(w)
    files = s.start(*s.counting)
    credentials, own = s.changed(), s.read(BUNDLE % TD)
    s.server.cli("localauthority", "x509", "prepare")
    both = s.changed(own, BUNDLE % TD)
    same("after a change of only the bundle", (s.reloads(), s.read()), (1, credentials))

    too_long = ".".join(["x" * 59] * 4)
    for name in "other.org", too_long:
        s.server.cli("bundle", "set", "-id", "spiffe://" + name, stdin=own)
    s.update("-federatesWith", "other.org", "-federatesWith", too_long)
    same("the bundles", (s.changed(name=BUNDLE % "other.org"), s.read(BUNDLE % TD)), (own, both))
    files.wait_log("too long for a file name", 30)
    s.update()
    same("a removed bundle", s.changed(own, BUNDLE % "other.org"), s.changed(name=".placeholder"))


@test("svid-files-revoked-jwt-key")
def revoked_jwt_key(w):
    s = Setup(w, "-jwtSVIDTTL", "3600")
    s.start("-jwt", "token=a")
    token, old = s.changed(name="token"), s.server.active_authority("jwt")["authority_id"]
    new = json.loads(s.server.cli("localauthority", "jwt", "prepare", "-output", "json"))
    new = new["prepared_authority"]["authority_id"]
    for step, key in ("activate", new), ("taint", old), ("revoke", old):
        s.server.cli("localauthority", "jwt", step, "-authorityID", key)
    same("the key", json.loads(base64.urlsafe_b64decode(s.changed(token, "token").split(".")[0] + "=="))["kid"], new)


@test("svid-files-agent-outage")
def agent_outage(w):
    s = Setup(w)
    files = s.start("-jwt", "token=a", *s.counting)
    s.changed(name="token")
    before = s.reloads(), s.inodes()
    s.agent.stop()
    files.wait_log("The agent is unavailable", 30)
    written = (s.dir / ".lock").stat().st_mtime_ns
    s.agent.start()
    until("the command has compared the files", lambda: (s.dir / ".lock").stat().st_mtime_ns != written, 30)
    same("after the agent's restart", (s.reloads(), s.inodes()), before)

    os.rename(s.dir, w.dir + "/gone")
    s.update("-x509SVIDTTL", "16", "-dns", "short.example.org")
    until("the directory is back", lambda: s.read() and "short" in names_in(s.dir / CREDENTIALS), 30)
    s.agent.freeze()
    files.wait_log("about to expire", 60)
    text = load_pair(s.dir / CREDENTIALS)
    os.kill(s.agent.pid, signal.SIGCONT)
    s.changed(text)


@test("svid-files-hung-reload")
def hung_reload(w):
    s = Setup(w)
    command = "-reload", "test -e repaired || { echo hanging; sleep 600; }; " + s.counting[1]
    files = s.start(*command, env={"TREFOIL_SET": "files.reload_ms=600000"})
    text = s.changed()
    for _ in range(2):  # the second write does not wait for the first reload
        s.renew()
        text = s.changed(text)
        files.wait_log("hanging", 30)
    same("exit status", files.stop(), 0)
    s.start(*command, env={"TREFOIL_SET": "files.reload_ms=1000"}).wait_log("was killed after 1 s", 30)
    w.write("repaired", "")
    check(s.reloads() > 0, "the reload was not repeated")


PROGRAM = """
import os, signal, sys
assert os.path.getsize(sys.argv[1]) and sys.argv[2] == "-h"
signals = {signal.SIGHUP, signal.SIGUSR1, signal.SIGTERM}
assert not signal.pthread_sigmask(signal.SIG_BLOCK, signals)
print("started", flush=True)
while (number := signal.sigwait(signals)) != signal.SIGTERM:
    print(number.name, flush=True)
print("stopped", flush=True)
sys.exit(7)
"""


@test("svid-files-program")
def program(w):
    s = Setup(w)
    flags = "-jwt", "token=a", "-signal", "HUP", "--", sys.executable, "-c", PROGRAM, str(s.dir / "token"), "-h"
    files = s.start(*flags)
    files.wait_log("started", 30)
    s.renew()
    files.wait_log("SIGHUP", 30)
    os.kill(files.pid, signal.SIGUSR1)
    files.wait_log("SIGUSR1", 30)
    same("exit status", files.stop(), 7)

    files = s.start(*flags)
    files.wait_log("started", 30)
    files.kill()
    until("the program ends with the command", lambda: "stopped" in files.log(), 30)
    same("standard streams", run(s.argv + ["--", "cat"], stdin="\x1b[0m")[:2], (0, "\x1b[0m"))
    same("a killed program", run(s.argv + ["--", "sh", "-c", "kill -9 $$"])[0], 137)


SERVICE = """import os, socket
own = [os.environ[name] == str(os.getpid()) for name in ("WATCHDOG_PID", "LISTEN_PID")]
systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
systemd.sendto(b"WATCHDOG=1 %r" % own, os.environ["NOTIFY_SOCKET"].replace("@", "\\0"))
os.write(3, b"an activated socket")
"""


@test("svid-files-program-notifies")
def program_notifies(w):
    """A wrapped service keeps its watchdog and its activated sockets. A hook gets no access to systemd."""
    s = Setup(w)
    start = 'exec 3>&1; export WATCHDOG_PID=$$ LISTEN_PID=$$ LISTEN_FDS=1; exec "$@"'
    for address in w.dir + "/notify", "@" + w.dir:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as systemd:
            systemd.bind(address.replace("@", "\0"))
            done = run(["sh", "-c", start, "sh", *s.argv, "-prepare", 'test -z "$NOTIFY_SOCKET"', "--", sys.executable,
                        "-c", SERVICE], env={**os.environ, "NOTIFY_SOCKET": address})
            same(done[2], done[:2], (0, "an activated socket"))
            while not (message := systemd.recv(4096)).startswith(b"WATCHDOG"):
                pass
            same("the program's message", message, b"WATCHDOG=1 [True, True]")


@test("svid-files-full-disk", needs="root")
def full_disk(w):
    s = Setup(w)
    s.dir.mkdir(parents=True)
    tool("mount", "-t", "tmpfs", "-o", "size=64k,mode=755", "tmpfs", str(s.dir))
    try:
        files = s.start("-split")
        text, filler = s.changed(), s.dir / ".filler"
        same("-write", s.fetch("x509", "-write", str(s.dir))[0], 0)
        before = s.inodes()
        filler.write_bytes(bytes(shutil.disk_usage(s.dir).free - 4096))  # the key fits, but not its certificate
        s.renew()
        files.wait_log("no space left", 30)
        has("-write", s.fetch("x509", "-write", str(s.dir))[2], "no space left")
        same("the files", s.inodes(), before)
        filler.unlink()
        text = s.changed(text)
        filler.write_bytes(bytes(shutil.disk_usage(s.dir).free))
        s.server.cli("entry", "delete", "-entryID", s.entry)
        same("the withdrawn key", s.changed(text), "")
    finally:
        tool("umount", "-l", str(s.dir))


@test("svid-files-fetch")
def fetch(w):
    s = Setup(w)
    s.add("db", "-hint", "db")
    s.wait_for_svids(2)
    write, jwt = ("x509", "-silent", "-write", str(s.dir)), ("jwt", "-audience", "a", "-raw")
    same("-silent", s.fetch(*write), (0, "", ""))
    same("files", len(s.inodes()), 6)
    (s.dir / "bundle.0.pem").unlink()
    (s.dir / "bundle.0.pem").symlink_to(w.write("target", ""))
    for choice, name in (("-spiffeID", WEB), WEB), (("-hint", "db"), "spiffe://example.org/db"):
        with open(s.dir / "svid.0.key") as held:
            same("exit status", s.fetch(*write, *choice)[0], 0)
            same("names of the replaced key", os.fstat(held.fileno()).st_nlink, 0)
        same("files", sorted(os.listdir(s.dir)), ["bundle.0.pem", "svid.0.key", "svid.0.pem"])
        has("the certificate", names_in(s.dir / "svid.0.pem"), name)
        token, = s.fetch(*jwt, *choice)[1].splitlines()
        same("the token", claims(token)["sub"], name)
    has("the user's link", Path(w.dir, "target").read_text(), "CERTIFICATE")
    for words, text in (jwt, "several SVIDs match"), ((*write, "-hint", "x"), 'no SVID with hint "x"'):
        status, out, err = s.fetch(*words)
        same("result", (status, out), (1, ""))
        has("the error", err, text, WEB)
