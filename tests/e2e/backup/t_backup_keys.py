# SPDX-License-Identifier: Apache-2.0
"""Backups have the keys without any further step, and nothing passes a backup that lacks them."""
import json
import pathlib
import re
import time

from lib import SERVER, check, free_port, has, run, same, test, until
from plugin_faults import METRICS, page
from released import LONG_CA_TTL, unpack


def drill(directory, *flags, node="server"):
    """-> the exit status and the output of a drill with the newest backup"""
    newest = max(path for path in pathlib.Path(directory).rglob("*%s*.tar*" % node) if path.suffix != ".part")
    status, out, err = run([SERVER, "drill", "restore", str(newest), *flags])
    return status, out + err


def state(server):
    status, out, _ = server.cli("status", "-check", "-output", "json", code=None)
    return status, [problem["code"] for problem in json.loads(out)["problems"]]


@test("backup-without-keys", slow=True)
def without_keys(w):
    port, identity = free_port(), w.dir + "/backup.key"
    s = w.server(top=METRICS % port).start()
    s.cli("settings", "set", "backup.plain.directory=%s/plain" % w.dir, "backup.plain.encrypt=false")
    s.cli("snapshot", "backup")
    same("status", state(s), (3, ["backup_without_keys"]))
    has("status", s.cli("status"), "not usable: it contains no keys")
    check(re.search(r"(?m)^trefoil_cluster_backup_keys_end_timestamp_seconds\S* 0$", page(port, "/metrics")[1]),
          "the alert BackupBecomesUnusable would not fire")
    status, text = drill(w.dir + "/plain")
    same(text, (status, "contains no CA keys" in text), (1, True))
    same("with a copy of the keys", drill(w.dir + "/plain", "-keys", s.data + "/keys.json")[0], 0)

    s.cli("snapshot", "schedule", w.dir + "/full", "-identity", identity)
    until("another backup can restore", lambda: state(s) == (0, ["backup_without_keys"]), 30)
    status, text = drill(w.dir + "/full", "-identity", identity)
    same(text, (status, ": match" in text), (0, True))


@test("backup-keys-after-upgrade", slow=True)
def after_upgrade(w):
    """Release 0.4.0 has left the keys out of the last backup, because the recipient lacked its approval."""
    unpack(w, "0.4.0-backup-without-keys")
    directory, identity = w.dir + "/backups", w.dir + "/backup.key"
    has("the backup of 0.4.0", drill(directory, "-identity", identity)[1], "contains no CA keys")
    record = pathlib.Path(w.dir, "data/backup-local.json")  # its age alone must not make a backup due
    record.write_text(json.dumps({**json.loads(record.read_text()), "taken_at": int(time.time())}))
    s = w.server(server=LONG_CA_TTL).start()
    s.wait_log("keys=included", 30)
    has("the reason for the backup", s.log(), "keys missing")
    status, text = drill(directory, "-identity", identity)
    same(text, status, 0)
    until("the server has no problem", lambda: state(s) == (0, []), 30)
