# SPDX-License-Identifier: Apache-2.0
"""Backups after `cluster recover`, which forks the history of a cluster and keeps its ID."""
import json
import os

from backup_destinations import block, files_in
from backup_restores import lose
from cluster import Cluster, next_second
from lib import OWN_UID, SERVER, TD, check, create_entry, has, run, same, test, tool
from s3_mock import QUIET, S3Mock


@test("backup-epochs", slow=True)
def backup_epochs(w):
    """`latest` and retention follow the newest epoch, in a directory and in S3."""
    s3, directory, keep = S3Mock(), w.dir + "/backups", "keep = 1 keep_daily = 0"
    top = block(w, 'directory = "%s"' % directory, keep, "dir") + block(w, s3.block(), keep, "s3")
    cluster = Cluster(w, 3, top=top, env=dict(QUIET, TREFOIL_SET="backup.gap_ms=3600000"))
    n1, n2, n3 = cluster.nodes
    identity = "-identity", w.dir + "/identity.txt"

    def command(name, *words):
        return run([SERVER, *words, "-config", n3.conf, "-name", name], env={**os.environ, **QUIET})

    def back_up(node):
        """Stops the node afterward. Returns the locations by block, and the warnings."""
        next_second()
        status, out, err = node.cli("snapshot", "backup", "-output", "json", code=None)
        same("exit status: " + err, status, 0)
        node.stop()
        return {result["name"]: result["location"] for result in json.loads(out)["backups"]}, err

    def recover(node):
        tool(SERVER, "cluster", "recover", "-dataDir", node.data, "-yes")
        return node.start()

    def latest_is(locations, *warnings):
        for name, location in locations.items():
            listed = json.loads(command(name, "snapshot", "list", "-output", "json")[1])["backups"]
            same("the latest in the list", [backup["location"] for backup in listed if backup["latest"]], [location])
            status, out, err = command(name, "snapshot", "inspect", "latest", *identity)
            same("exit status: " + err, status, 0)
            has("snapshot inspect latest", out + err, location, *warnings)

    cluster.settle()
    n1.stop()
    n2.cli("cluster", "wait", "-leader")
    for i in range(12):
        create_entry(n2, "discarded%d" % i, "spiffe://%s/parent" % TD, OWN_UID)
    back_up(n2)
    lose(n3)
    recovered, _ = back_up(recover(n1))
    latest_is(recovered)

    n2.start()
    has("a discarded member", back_up(n2)[1], "is from a recovery without this node")
    latest_is(recovered, "an older epoch")

    back_up(recover(n2))
    for name in recovered:
        for words in ("snapshot", "restore"), ("drill", "restore"):
            status, _, err = command(name, *words, "latest", *identity)
            same("exit status with two recoveries", status, 1)
            has("the error", err, "two histories", os.path.basename(recovered[name]))
        has("the list", command(name, "snapshot", "list")[1], "Latest: unknown", recovered[name])

    # A failed attempt leaves a marker without a backup.
    orphan = "%s/20200101T000000Z-n1-r1.tar.age.epoch-1-00000000" % os.path.dirname(s3.keys()[0])
    s3.objects[orphan] = b"x"
    w.write("backups/" + orphan, "x")
    back_up(n1.start())
    for names in files_in(directory), s3.keys():
        for node in "-n1-", "-n2-":
            backup, *markers = sorted(name for name in names if node in name)
            check(len(markers) == 1 and markers[0].startswith(backup + ".epoch-2-"), "the files: %s" % names)
