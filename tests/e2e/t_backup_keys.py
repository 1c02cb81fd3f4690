# SPDX-License-Identifier: Apache-2.0
"""Backups have the keys without any further step, and nothing passes a backup that lacks them."""
import json
import pathlib
import re

from cluster import Cluster
from lib import SERVER, check, free_port, has, peer_tool, run, same, test, until
from t_hung_plugins import METRICS, page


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


@test("backup-keys-after-upgrade", needs="0.4.0")
def after_upgrade(w):
    """The recipient lacks the approval that release 0.4.0 required."""
    old, directory, identity = peer_tool("0.4.0"), w.dir + "/backups", w.dir + "/backup.key"
    cluster = Cluster(w, binary=old)
    cluster.nodes[0].cli("snapshot", "schedule", directory, "-identity", identity, binary=old)
    for node in cluster.nodes:
        node.await_own_authorities()
        node.cli("snapshot", "backup")
        same("a backup of 0.4.0", drill(directory, "-identity", identity, node=node.name)[0], 1)
        node.stop()
        node.argv[0] = SERVER
        node.start().wait_log("keys=included", 30)
        status, text = drill(directory, "-identity", identity, node=node.name)
        same(text, status, 0)
    until("the cluster has no problem", lambda: state(cluster.nodes[0]) == (0, []), 30)
