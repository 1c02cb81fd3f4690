# SPDX-License-Identifier: Apache-2.0
"""Backups in `trefoil status` and in the metrics."""
import calendar
import glob
import json
import os
import re
import socket
import time

from cluster import Node
from lib import SERVER, check, free_port, has, run, same, test, tool, until
from metrics import scrape
from statsd import HOST, Collector
from terminal import Terminal

SHORT = {"TREFOIL_SET": "backup.interval_min_s=1"}
RARE, RARE_S = "10000h", 36000000  # no scheduled backup follows the first one
NO_BLOCK = "Backup           : no node has a backup block (see docs/operate/backup-restore.md)\n"


class Block:
    """A backup block with a directory of its own."""

    def __init__(self, w, name, interval, node=""):
        self.directory = "%s/backups-%s-%s" % (w.dir, node, name)
        os.mkdir(self.directory)
        recipient = re.search(r"age1\w+", tool(SERVER, "snapshot", "keygen", self.directory + ".key"))[0]
        self.text = 'backup "%s" { interval = "%s" recipients = ["%s"] directory = "%s" }\n' % (
            name, interval, recipient, self.directory)

    def fail(self):
        """Puts a link to a file in the place of the directory, which also stops root."""
        def replaced():
            os.rename(self.directory, "%s.%d" % (self.directory, time.monotonic_ns()))
            try:
                os.symlink(self.directory + ".key", self.directory)
            except FileExistsError:  # the server has created the directory again
                return False
            return True
        until("the directory is replaced", replaced, 10)

    def repair(self):
        os.unlink(self.directory)
        os.makedirs(self.directory, exist_ok=True)

    def newest(self):
        """The time and the size of the newest file."""
        path = max(glob.glob(self.directory + "/*/*/*.tar.age"))
        return calendar.timegm(time.strptime(os.path.basename(path)[:16], "%Y%m%dT%H%M%SZ")), os.path.getsize(path)


def unix(text):
    return calendar.timegm(time.strptime(text, "%Y-%m-%dT%H:%M:%SZ"))


def status(node):
    return json.loads(node.cli("status", "-output", "json"))


def results(node):
    return {(block["node"], block["name"]): block["status"] for block in status(node).get("backups", [])}


def warnings(node):
    """(code, the block's name) of each warning about backups."""
    return {(problem["code"], re.search(r'"(\w+)"', problem["text"])[1]) for problem in status(node)["problems"]
            if problem["code"].startswith("backup_")}


def metrics(port, name):
    """The backup metrics of one block, without their prefix."""
    return {metric[len("trefoil_"):]: value for (metric, labels), value in scrape(port).items()
            if "backup" in metric and 'name="%s"' % name in labels}


def shows(what, text, pattern):
    check(re.search(pattern, text, re.M), "%s: %r does not match:\n%s" % (what, pattern, text))


def telemetry(port, more=""):
    return 'telemetry { Prometheus { host = "127.0.0.1" port = %d } %s }\n' % (port, more)


@test("backup-status-single")
def single(w):
    """A single server shows its backup, and its metrics are right at the first scrape after a restart."""
    bare = w.server("bare", home="bare").start()
    text = bare.cli("status", "-check")
    has("without a block", text, NO_BLOCK)
    check("Warning" not in text and "BACKUP" not in text, text)
    bare.stop()

    block, port, collector = Block(w, "local", RARE), free_port(), Collector()
    s = w.server(top=block.text + telemetry(port, 'DogStatsd = [{ address = "%s" }]' % collector.address)).start()
    s.cli("snapshot", "backup")
    text = s.cli("status", "-check")
    shows("the line", text, r"^Backup {11}: \w+ ago, usable until 2\S+Z$")
    shows("the table", text, r"^local +- +\d\w+  2\S+Z  ok$")
    same("the server exits", s.stop(), 0)

    taken_at, size = block.newest()
    collector.datagrams.clear()
    s.start()
    first, newest = metrics(port, "local"), status(s)["newest_backup"]
    usable_until = unix(newest["usable_until"])
    same("the status", (unix(newest["taken_at"]), newest["size_bytes"], newest["has_keys"]), (taken_at, size, True))
    check(taken_at < usable_until <= unix(newest["expires_at"]), newest)
    same("the first scrape", first, {
        "backup_last_success_timestamp_seconds": taken_at, "backup_keys_end_timestamp_seconds": usable_until,
        "backup_interval_seconds": RARE_S, "backup_size_bytes": size, "backup_failures_total": 0, "backup_failing": 0,
        "cluster_backup_last_success_timestamp_seconds": taken_at,
        "cluster_backup_keys_end_timestamp_seconds": usable_until, "cluster_backup_interval_seconds": RARE_S})
    cluster_id, = [os.path.basename(path) for path in glob.glob(block.directory + "/*/*")]
    check(("trefoil_cluster_backup_interval_seconds", 'cluster_id="%s",name="local"' % cluster_id.replace("-", "_"))
          in scrape(port), "the label cluster_id is not the ID of the folder")

    block.fail()
    s.cli("snapshot", "backup", code=1)
    for _ in range(2):  # a second scrape does not count the failure again
        now = metrics(port, "local")
        same("after a failure", (now["backup_failures_total"], now["backup_failing"],
                                 now["backup_last_success_timestamp_seconds"]), (1, 1, taken_at))
    has("the warning", s.cli("status", "-check"), 'Warning: backup "local" is failing: ', block.directory,
        "Remedy: Fix the cause, then run `trefoil snapshot backup -name local`.")
    tags = "|#name:local,host:" + HOST
    collector.wait("trefoil_backup_failures_total|c" + tags, "trefoil_backup_keys_end_timestamp_seconds|g" + tags)
    has("StatsD", "\n".join(collector.lines()), "trefoil_backup_last_success_timestamp_seconds:%d" % taken_at)

    block.repair()
    s.cli("snapshot", "backup")
    same("after the repair", (warnings(s), metrics(port, "local")["backup_failing"]), (set(), 0))


@test("backup-status-unusable")
def unusable(w):
    """A block that stops working becomes old and then unusable. Another block hangs from the start."""
    once, never, port = Block(w, "once", "1s"), Block(w, "never", "1s"), free_port()
    silent = socket.create_server(("127.0.0.1", 0))
    never.text = never.text.replace('directory = "%s"' % never.directory, """s3 {
        region = "r" bucket = "b" endpoint = "http://127.0.0.1:%d" access_key_id = "a" secret_access_key = "s"
    }""" % silent.getsockname()[1])
    s = w.server(server='ca_ttl = "12s"', top=once.text + never.text + telemetry(port),
                 env={"TREFOIL_SET": SHORT["TREFOIL_SET"] + ",backup.stall_ms=1000"}).start()
    until("the first backup", lambda: results(s)["", "once"] == "ok", 30)
    once.fail()
    until("a warning of the hang", lambda: re.search('"never" is failing: .* does not respond', s.cli("status")), 30)
    want = {("backup_failing", "once"), ("backup_old", "once"), ("backup_unusable", "once"),
            ("backup_failing", "never"), ("backup_old", "never")}
    until("all warnings", lambda: warnings(s) == want, 60)
    until("the backup is unusable", lambda: "unusable since" in s.cli("status"), 30)
    text = s.cli("status", "-check")
    has("the status", text, " ago, unusable since ", 'the newest backup "once" was usable only until ',
        'backup "never" has not succeeded on any node yet')
    shows("the table", text, r"^never +- +never  - +failing$")
    values = metrics(port, "never")
    same("before the first backup", [values[prefix + "backup_last_success_timestamp_seconds"]
                                     for prefix in ("", "cluster_")], [0, 0])
    silent.close()


@test("backup-status-skipped", slow=True)
def skipped(w):
    """A node that is out of service says why it takes no backups."""
    n1 = Node(w, "n1", cluster='max_staleness = "14s"', top=Block(w, "local", "3s").text,
              env={"TREFOIL_SET": SHORT["TREFOIL_SET"] + ",backup.skip_after_ms=100"}).start("-bootstrap")
    n2 = Node(w, "n2").start("-join", n1.token())
    until("two voters and a backup", lambda: status(n1)["voters"] == 2 and results(n1) == {("n1", "local"): "ok"}, 30)
    n2.kill()
    until("the warning", lambda: 'backup "local" on n1 is failing: skipped: ' in n1.cli("status"), 90)


def members_for_restart_script(node):
    """What the restart script of release 0.2.0 reads from the status."""
    parser = r"""
members=$(sed 's/{/\n/g' <<< "$answer" |
    sed -nE 's/.*"name":"([^"]+)".*"state":"([^"]+)".*"version":"([^"]*)".*/\1 \2 \3/p' | grep -v ' removed ' | sort)
me=$(sed -nE 's/^\{[^{]*"node":"([^"]+)".*/\1/p' <<< "$answer")
"""
    script = 'answer=$(cat)\n%secho "$me"; cut -d " " -f 1,2 <<< "$members"' % parser
    return run(["bash", "-c", script], stdin=node.cli("cluster", "status", "-output", "json"))[1].splitlines()


@test("backup-status-cluster", slow=True)
def cluster(w):
    """Every member shows the backups of all members. A failing block leaves the cluster healthy."""
    local, offsite = Block(w, "local", RARE, "n1"), Block(w, "offsite", "2s", "n2")
    n1 = Node(w, "n1", top=local.text, steady=True).start("-bootstrap")
    n2 = Node(w, "n2", top=offsite.text, env=SHORT, steady=True).start("-join", n1.token())
    n3 = Node(w, "n3", metrics=True, steady=True).start("-join", n1.token())
    for node in n1, n2, n3:
        until("%s knows all backups" % node.name,
              lambda: results(node) == {("n1", "local"): "ok", ("n2", "offsite"): "ok"}, 30)
    until("n2 has the newest backup", lambda: status(n3)["newest_backup"]["node"] == "n2", 30)
    screen = Terminal(n3, "status").visible_text().partition("Warning")[0]
    check(max(map(len, screen.splitlines())) <= 80, screen)
    for text in screen, n3.cli("cluster", "status"):
        shows("the line", text, r"^Backup {11}: \w+ ago by n[12], usable until 2\S+Z$")
        shows("the table", text, r"^local +n1 +\d\w+  2\S+Z  ok\noffsite +n2 +\d\w+  2\S+Z  ok\n- +n3 +-  - +unconf")

    offsite.fail()
    until("n3 warns", lambda: warnings(n3) == {("backup_failing", "offsite"), ("backup_old", "offsite")}, 60)
    n1.cli("snapshot", "backup")
    text = until("the verdict is healthy",
                 lambda: (got := n1.cli("status", "-check", code=None))[0] == 0 and got[1], 30)
    has("a working block hides nothing", text, " ago by n1,", 'backup "offsite" on n2 is failing: ', offsite.directory,
        'backup "offsite" has not succeeded on any node for ', "`trefoil snapshot backup -name offsite` on n2")
    n3.cli("cluster", "wait", "-members", "3", "-all", "-leader")
    until("the restart script sees all members up",
          lambda: members_for_restart_script(n3) == ["n3", "n1 up", "n2 up", "n3 up"], 30)

    before = metrics(n3.metrics_port, "offsite")
    taken_at, = [unix(block["taken_at"]) for block in status(n2)["backups"] if block["node"] == "n2"]
    same("a member without a block", (before["cluster_backup_last_success_timestamp_seconds"],
                                      before["cluster_backup_interval_seconds"], len(before)), (taken_at, 2, 3))
    n2.kill()
    until("n2 is unreachable", lambda: results(n3)["n2", "offsite"] == "unreachable", 30)
    same("the metrics while n2 is down", metrics(n3.metrics_port, "offsite"), before)
    has("the remedy", n3.cli("status"), 'Start n2, or add the block backup "offsite" to a member that is up.')

    same("n3 exits", n3.stop(), 0)
    n3.start()
    until("n3 lacks only the report of n2", lambda: status(n3)["backups_unreported"] == ["n2"], 30)
    shows("the table", n3.cli("status"), r"^- +n2 +-  - +unknown$")
    n1.cli("cluster", "wait", "-leader")
    n1.remove("n2")
    same("after the removal", (results(n1), warnings(n1)), ({("n1", "local"): "ok"}, set()))

    same("n1 exits", n1.stop(), 0)
    with open(n1.conf) as f:
        w.write("n1.conf", f.read().replace(local.text, ""))
    n1.start()
    until("n3 forgets the removed block", lambda: NO_BLOCK in n3.cli("status"), 30)
    same("its metrics", metrics(n3.metrics_port, "local"), {})
