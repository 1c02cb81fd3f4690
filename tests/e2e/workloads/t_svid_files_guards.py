# SPDX-License-Identifier: Apache-2.0
"""`trefoil-agent files` beside other users, and with programs that start slowly, fork or need a keystore."""
import os
import shutil
import signal
import sys
from pathlib import Path

from lib import check, has, run, same, test, tool, until
from page_text import PageText
from svid_files import CREDENTIALS, Setup

OTHER_UID = 4711
SLOW = """
import signal, sys, time
print("started", flush=True)
time.sleep(5)
signal.signal(signal.SIGHUP, lambda *_: print("loaded " + open(sys.argv[1]).read(), flush=True))
while True:
    signal.pause()
"""
JAVA = """
import java.security.KeyStore;
import java.security.cert.X509Certificate;
import javax.net.ssl.*;
class App {
    static KeyStore load(String name) throws Exception {
        return KeyStore.getInstance(new java.io.File(System.getenv("SPIFFE_CREDENTIAL_FOLDER"), name),
                                    "changeit".toCharArray());
    }
    public static void main(String[] args) throws Exception {
        for (;; Thread.sleep(300)) {
            KeyStore keys = load("keystore.p12"), roots = load("truststore.p12");
            X509Certificate own = (X509Certificate) keys.getCertificate("svid");
            TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
            trust.init(roots);
            ((X509TrustManager) trust.getTrustManagers()[0]).checkClientTrusted(new X509Certificate[] {own}, "EC");
            System.out.println(keys.getKey("svid", "changeit".toCharArray()).getAlgorithm() + " key, " + roots.size()
                               + " roots, " + own.getSubjectX500Principal());
        }
    }
}
"""


@test("svid-files-foreign-paths", needs="root")
def foreign_paths(w):
    s, top = Setup(w), Path(w.dir)
    for name, mode in ("home", 0o755), ("victim", 0o755), ("open", 0o777), ("sticky", 0o1777):
        (top / name).mkdir()
        (top / name).chmod(mode)
    for link, target in ("home/app", "../victim"), ("sticky/app", "../victim"), ("via", "home"), ("good", "sticky"):
        (top / link).symlink_to(target)
    for name in "home", "sticky/app":
        os.lchown(top / name, OTHER_UID, OTHER_UID)
    for path in "home/app/tls", "home/tls", "sticky/app/tls", "via/tls", "open/tls":
        status, _, err = run(s.argv + ["-once", "-dir", str(top / path)])
        check(status == 1 and "other users can write" in err, "%s: %s" % (path, err))
    same("created directories", list(top.glob("*/tls")), [])
    tool("sh", "-c", 'umask 077; exec "$@"', "sh", *s.argv, "-once", "-dir", str(top / "good/a/b"), "-group", "1")
    same("modes", [(top / name).stat().st_mode & 0o777 for name in ("sticky/a", "sticky/a/b")], [0o755, 0o755])


@test("svid-files-wanted-state")
def wanted_state(w):
    s = Setup(w)
    tool(*s.argv, "-once", "-split", "-group", str(os.getgid()))
    tool(*s.argv, "-once", "-jwt", "token=a")
    same("the key after -split is dropped", s.read("key.pem"), "")
    s.server.cli("entry", "delete", "-entryID", s.entry)
    s.wait_for_svids(0)
    files = s.start("-jwt", "token=a", *s.counting, env={"TREFOIL_SET": "files.compare_ms=200"})
    until("an earlier process's secrets are empty", lambda: s.read() == s.read("token") == "", 30)
    s.add("web")
    text = s.changed("")
    s.changed("", "token")
    before = s.reloads()
    shutil.move(s.dir, w.dir + "/gone")
    same("the restored file", s.changed(), text)
    check(s.reloads() > before, "no reload follows")
    s.server.cli("agent", "ban", "-spiffeID", s.agent.id(s.server))
    same("after a ban", s.changed(text), "")
    same("exit status", files.stop(), 0)


@test("svid-files-reload-starts-service")
def reload_starts_service(w):
    s = Setup(w)
    files = s.start("-reload", "timeout 100 sh -c 'until test -e go; do sleep 0.1; done; echo still running' &")
    text = s.changed()
    s.renew()
    s.changed(text)
    s.reloads()
    w.write("go", "")
    files.wait_log("still running", 10)


@test("svid-files-slow-program", slow=True)
def slow_program(w):
    s = Setup(w)
    convert = 'openssl x509 -noout -subject -in "$SPIFFE_CREDENTIAL_FOLDER"/%s > name' % CREDENTIALS
    files = s.start("-reload", "sleep 0.3; " + convert, "-signal", "HUP", "--", sys.executable, "-c", SLOW, "name")
    files.wait_log("started", 30)
    for _ in range(2):
        s.renew()
        files.wait_log("n%d.example.org" % s.count, 20)
    files.stop()

    files = s.start("-signal", "HUP", "--", "sh", "-c", "echo started; exec sleep 100",
                    env={"TREFOIL_SET": "files.startup_ms=1"})
    files.wait_log("started", 30)
    s.renew()
    same("exit status", files.exit_code(), 128 + signal.SIGHUP)
    has("the message", files.log(), "-signal has terminated the program")
    has("a daemon", run(s.argv + ["--", "sh", "-c", "sleep 20 >&- 2>&- &"])[2], "foreground")


@test("svid-files-program-starts", slow=True)
def program_starts(w):
    """nginx opens the combined file twice while it starts, and exits if a renewal comes in between."""
    s = Setup(w)
    files = s.start("-signal", "HUP", "--", "sh", "-c", "trap '' HUP; echo started; exec sleep 100")
    files.wait_log("started", 30)
    first, written = s.read(), (s.dir / CREDENTIALS).stat().st_mtime
    s.renew()
    s.changed(first)
    check((s.dir / CREDENTIALS).stat().st_mtime - written > 2.9, "the file was replaced while the program started")


@test("svid-files-java", slow=True)
def java(w):
    s = Setup(w)
    script = w.write("keystores", PageText("docs/use/files.md").samples["Java"][0])
    files = s.start("-prepare", "sh -e " + script, "--", "java", w.write("App.java", JAVA))
    files.wait_log("EC key, 1 roots", 30)
    s.server.cli("localauthority", "x509", "prepare")
    s.renew()
    files.wait_log("2 roots, CN=n%d.example.org" % s.count, 30)
    s.server.cli("entry", "delete", "-entryID", s.entry)
    until("the keystore is removed", lambda: not (s.dir / "keystore.p12").exists(), 30)


@test("svid-files-restart-with-conversion", slow=True)
def restart_with_conversion(w):
    """The SVID has changed while the command was down, and the program reads what -reload converts."""
    s, converted = Setup(w), w.write("converted", "")
    flags = "-reload", "sleep 1; cp %s/%s %s" % (s.dir, CREDENTIALS, converted)
    first = s.start(*flags)
    old = s.changed()
    s.reloads()
    first.stop()
    s.renew()
    until("the agent has the new SVID", lambda: s.fetch("x509", "-write", w.dir) and "n2.example.org" in run(
        ["openssl", "x509", "-in", w.dir + "/svid.0.pem", "-noout", "-text"])[1], 30)
    second = s.start(*flags, "-signal", "HUP", "--", sys.executable, "-c", SLOW, converted)
    second.wait_log("loaded " + s.changed(old), 30)
