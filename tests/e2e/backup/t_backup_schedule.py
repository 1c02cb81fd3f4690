# SPDX-License-Identifier: Apache-2.0
"""Scheduled backups to a directory: when they are taken, what they contain, and what failures do to them."""
import base64
import hashlib
import json
import os
import pathlib
import re
import shutil

from backup_schedules import NEVER, block, files, recipient
from cluster import Cluster
from lib import OWN_UID, SANITIZED, SERVER, TD, Skip, answer, check, create_entry, has, run, same, test, until

PARENT = "spiffe://%s/parent" % TD
QUICK = "backup.interval_min_s=1,backup.gap_ms=0,backup.retry_ms=200"


def all_files(folder):
    return sorted(path for path in pathlib.Path(folder).rglob("*") if path.is_file())


def back_up(node, *flags):
    return json.loads(node.cli("snapshot", "backup", "-output", "json", *flags))["backups"]


def reasons(node, since=0):
    return re.findall(r'msg="Backup verified".* reason="?([a-z ]+?)"? revision', node.log(since))


def signs(node):
    request = {"id": {"trust_domain": TD, "path": "/w"}, "audience": ["a"]}
    check(node.call("SVID.MintJWTSVID", request)["svid"]["token"], "no JWT-SVID")


def edit(server, old, new):
    conf = pathlib.Path(server.conf)
    check(old in conf.read_text(), "%r is not in the configuration" % old)
    conf.write_text(conf.read_text().replace(old, new))


@test("backup-schedule")
def schedule(w):
    """Each event that makes a backup due causes one, and a plain restart causes none."""
    s = w.server(top=block(w), env={"TREFOIL_SET": QUICK}).start()
    s.wait_log("Backup verified", 10)
    same("reasons", reasons(s), ["first backup"])

    result, = back_up(s)
    stored = pathlib.Path(result["location"])
    same("the file's sum", hashlib.sha256(stored.read_bytes()).hexdigest(), result["sha256"])
    has("the log", s.log(), "sha256=" + result["sha256"])
    same("size, keys and mode", (result["bytes"], result["includes_keys"], stored.stat().st_mode & 0o777),
         (stored.stat().st_size, True, 0o600))
    has("the command", s.cli("snapshot", "backup"), "local, verified", "Keys             : included", "Usable until")

    def causes_backup(*command):
        mark = s.mark()
        out = s.cli("localauthority", "x509", *command, "-output", "json")
        s.wait_log("Backup verified", 10, mark)
        same("after " + command[0], reasons(s, mark), ["authorities changed"])
        return json.loads(out)
    old = json.loads(s.cli("localauthority", "x509", "show", "-output", "json"))["active"]["authority_id"]
    new = causes_backup("prepare")["prepared_authority"]["authority_id"]
    causes_backup("activate", "-authorityID", new)
    causes_backup("taint", "-authorityID", old)
    causes_backup("revoke", "-authorityID", old)

    def restart():
        same("exit status", s.stop(), 0)
        mark = s.mark()
        s.start()
        return mark
    mark = restart()
    back_up(s)
    s.wait_log("Backup verified", 10, mark)
    same("after a restart", reasons(s, mark), ["requested"])
    shutil.rmtree("%s/backups/%s" % (w.dir, TD))
    s.wait_log("no longer in its destination", 10, restart())
    until("a new backup", lambda: files(w), 10)
    edit(s, "/backups", "/moved")
    restart()
    until("a backup in the new directory", lambda: files(w, folder="moved"), 10)
    edit(s, NEVER, "1s")
    mark = restart()
    until("two scheduled backups", lambda: reasons(s, mark).count("interval") >= 2, 20)


@test("backup-secrets")
def secrets(w):
    """No stored or temporary file has a private key in the clear, and no encrypted file has a SPIFFE ID."""
    plain = 'backup "plain" { encrypt = false directory = "%s/plain" interval = "%s" }' % (w.dir, NEVER)
    s = w.server(top=block(w) + plain).start()
    create_entry(s, "secret-workload", PARENT, OWN_UID)
    same("keys included", [result["includes_keys"] for result in back_up(s)], [True, False])
    s.stop()
    s.env = {"TREFOIL_FAULT": "backup.write:2:kill"}
    edit(s, plain, "")
    edit(s, "/backups", "/backups/killed")
    same("exit status", s.spawn().exit_code(), -9)
    check(all_files(w.dir + "/backups/killed"), "the killed backup left no temporary file to examine")

    keys = json.loads(pathlib.Path(s.data, "keys.json").read_text())["keys"].values()
    needles = [form for key in keys for form in (key.encode()[40:90], base64.b64decode(key)[36:68])]
    for path in all_files(w.dir):
        content = path.read_bytes()
        check(path.name == "keys.json" or not any(needle in content for needle in needles), "a key is in %s" % path)
        check("backups" not in path.parts or b"secret-workload" not in content, "a SPIFFE ID is in %s" % path)
    check(b"secret-workload" in pathlib.Path(files(w, "*.tar", "plain")[-1]).read_bytes(), "the search finds nothing")


@test("backup-failures", slow=True)
def failures(w):
    """After a failed or killed backup, nothing partial is listed and nothing is pruned."""
    s = w.server(top=block(w, more="keep = 1 keep_daily = 0"), env={"TREFOIL_SET": QUICK}).start()
    s.wait_log("Backup verified", 10)
    good = files(w)

    def restart(env):
        if s.alive():
            s.stop()
        s.env = env
        return s.start()

    def fails(*phrases):
        mark = s.mark()
        status, out, err = s.cli("snapshot", "backup", code=None)
        same("exit status and output", (status, out), (1, ""))
        has("the error", err, 'backup "local" failed', *phrases)
        has("the log", s.log(mark), "Backup failed", *phrases)
        same("the backups", files(w), good)
        signs(s)

    for fault in "snapshot.write:1", "backup.write:1", "backup.write:2":
        restart({"TREFOIL_FAULT": fault})
        fails("no space left on device")
        same("files after " + fault, [str(path) for path in all_files(w.dir + "/backups")], good)
    restart({"TREFOIL_SET": "backup.reserve_mib=1000000000"})
    fails("must leave 1000000000 MiB")
    for fault in "snapshot.sync:1:kill", "backup.write:2:kill":
        restart({"TREFOIL_FAULT": fault})
        s.cli("snapshot", "backup", code=1)
        same("exit status", s.exit_code(), -9)
        same("the backups after " + fault, files(w), good)

    restart({"TREFOIL_FAULT": "backup.write:1", "TREFOIL_SET": QUICK})
    mark = s.mark()
    s.cli("snapshot", "backup", code=1)
    until("the retry replaces the backup", lambda: len(files(w)) == 1 and files(w) != good, 20)
    s.wait_log("Backup verified", 10, mark)
    same("reasons", reasons(s, mark), ["retry"])
    until("leftovers are removed", lambda: [str(path) for path in all_files(w.dir + "/backups")] == files(w), 10)
    same("temporary snapshots", [path for path in all_files(s.data) if "snapshot-" in path.name], [])


@test("backup-full-disk", needs="root")
def full_disk(w):
    """A real file system fills up. The backups continue when there is space again."""
    folder = w.dir + "/backups"
    os.mkdir(folder)
    if run(["mount", "-t", "tmpfs", "-o", "size=256k", "tmpfs", folder])[0] != 0:
        raise Skip("cannot mount a tmpfs")
    w.mounts.append(folder)
    s = w.server(top=block(w, more="keep = 1 keep_daily = 0"), env={"TREFOIL_SET": QUICK}).start()
    s.wait_log("Backup verified", 10)
    good = files(w)
    run(["dd", "if=/dev/zero", "of=%s/filler" % folder, "bs=4k"])
    has("the error", s.cli("snapshot", "backup", code=None)[2], "no space left on device")
    same("the backups", files(w), good)
    signs(s)
    os.unlink(folder + "/filler")
    until("a new backup", lambda: len(files(w)) == 1 and files(w) != good, 20)


@test("backup-hung-directory")
def hung_directory(w):
    """A directory that hangs delays neither signing, writes, another block nor the shutdown."""
    control = pathlib.Path(w.write("control", "b"))
    env = {"LD_PRELOAD": w.preload("faultio"), "FAULTIO": str(control), "TREFOIL_SET": "backup.stall_ms=100"}
    s = w.server(top=block(w) + block(w, "second", "second"), env=env).start()
    until("the backup hangs", lambda: any(control.read_bytes()[60:]), 10)
    signs(s)
    create_entry(s, "w", PARENT, OWN_UID)
    same("the other block", [result["name"] for result in back_up(s, "-name", "second")], ["second"])
    s.cli("snapshot", "backup", "-name", "local", "-timeout", "500ms", code=1)
    has("the log", s.log(), "Backup is stalled", "does not respond")
    same("the backups", files(w), [])
    same("exit status", s.stop(), 0)
    has("the log", s.log(), "Shutting down without waiting for a backup", "Server stopped gracefully")
    status, out, err = run([SERVER, "validate", "-config", s.conf], env=dict(env, TREFOIL_SET="backup.probe_s=1"))
    same("the exit status of validate", status, 0)
    has("validate", out + err, "their directory does not respond")


@test("backup-cluster", limit=180, slow=True)
def cluster_backups(w):
    """Every member backs up a CA of any member. The last of three nodes continues, until it is out of service."""
    cluster = Cluster(w, 3, top=block(w), cluster='max_staleness = "5s"',
                      env={"TREFOIL_SET": QUICK + ",backup.skip_after_ms=2000"})
    n1, n2, n3 = cluster.nodes
    for node in cluster.settle():
        back_up(node)
        check(files(w, "*-%s-r*" % node.name), "no backup of " + node.name)
    same("cluster folders", os.listdir("%s/backups/%s" % (w.dir, TD)), [n1.status()["cluster_id"]])
    until("all nodes sign", lambda: all(m["x509_authority"] for m in n1.status()["members"]), 20)
    until("n2 has a JWT key", lambda: "JWT key activated" in n2.log(), 20)
    for node in cluster.settle():
        back_up(node)
    mark = n1.mark()
    n2.cli("localauthority", "jwt", "prepare")
    until("n1 backs up the new key of n2", lambda: "authorities changed" in reasons(n1, mark), 10)

    n3.stop()
    edit(n3, NEVER, "1s")
    n3.start().cli("cluster", "wait", "-leader")
    n1.kill()
    n2.kill()
    mark = n3.mark()
    until("backups without quorum", lambda: reasons(n3, mark).count("interval") >= 2, 20)
    n3.wait_log("Skipping backups until this node is in service again", 30, mark)
    mark = n3.mark()
    status, out, err = n3.cli("snapshot", "backup", code=None)
    same("a backup on request", status, 0)
    has("its output", out + err, "Keys             : included", "may lack recent changes", "'n3' is out of service")
    n3.wait_log("Skipping backups until this node is in service again", 30, mark)
    mark = n3.mark()
    n1.start()
    until("backups continue", lambda: "interval" in reasons(n3, mark), 40)


@test("backup-checks")
def checks(w):
    """`validate` and the start name what makes backups fail or useless."""
    def validate(top, code=0, **more):
        status, out, err = run([SERVER, "validate", "-config", w.server(top=top, **more).conf])
        same("exit status\n" + out + err, status, code)
        return out + err

    hourly = block(w, interval="1h")
    check("ackup" not in validate(hourly), "a good block draws a warning")
    has("a long interval", validate(block(w, interval="24h")), "longer than a sixth of ca_ttl", "at most 4h")
    has("no keys", validate(block(w, interval="1h", more="include_keys = false")), "will contain no keys")
    has("in data_dir", validate(block(w, folder="data/b")), "inside data_dir")
    key, private = recipient(w), pathlib.Path(w.dir, "backup.key").read_text().split()[-1]
    has("a typing error", validate(hourly.replace(key, key[:-1]), 1), 'backup "local": recipients', "typing error")
    text = validate(hourly.replace(key, private), 1)
    check("this is a private key" in text and private not in text, text)

    w.write("file", "")
    has("a file in the way", validate(block(w, folder="file/b")), "not writable", w.dir + "/file")
    s = w.server(top=block(w, folder="file/b")).start()
    has("the start", s.log(), "Backup failed", w.dir + "/file")
    signs(s)
    has("an unknown name", s.cli("snapshot", "backup", "-name", "x", code=None)[2], "the names are: local")
    s.stop()
    s = w.server().start()
    has("no block", s.cli("snapshot", "backup", code=None)[2], "has no backup block")


@test("backup-memory", slow=True, limit=180)
def memory(w):
    """A backup that is larger than 64 MiB adds less than that to the server's memory."""
    s = w.server(top=block(w, more="keep = 1")).start()
    link = s.link()
    for batch in range(40):
        entries = [{"spiffe_id": {"trust_domain": TD, "path": "/w/%d/%d" % (batch, i)},
                    "parent_id": {"trust_domain": TD, "path": "/parent"}, "selectors": [{"type": "a", "value": "b"}],
                    "dns_names": ["%s.%s.%s.n%d" % ("a" * 60, "b" * 60, "c" * 60, k) for k in range(100)]}
                   for i in range(100)]
        results = answer(link.call("Entry.BatchCreateEntry", [{"entries": entries, "output_mask": {}}]))["results"]
        same("the first result", results[0]["status"].get("code", 0), 0)
    link.close()
    s.stop()
    s.start()
    before = s.rss()
    result, = back_up(s)
    check(result["bytes"] > 64 << 20, "the backup has only %d bytes" % result["bytes"])
    added = (s.rss(peak=True) - before) / 1024
    w.note = "%.0f MiB added" % added
    check(added < 64 or SANITIZED, "the backup added %.0f MiB" % added)
