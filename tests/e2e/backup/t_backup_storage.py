# SPDX-License-Identifier: Apache-2.0
"""The destinations of backups: S3 and its failures, retention, and `snapshot list`."""
import json
import os
import pathlib
import re
import time

from backup_destinations import block, files_in
from clocks import DAY, set_clock
from cluster import Node
from lib import PATIENCE, SERVER, TD, Process, answer, check, free_port, has, run, same, test, tool, until
from metrics import scrape
from s3_mock import QUIET, SECRET, STATIC, S3Mock, error
from s3_publisher import Moto
from small_disks import small_disks

PART = 1024  # the mock tests use small parts, so that the backup of an empty server has several


def start(w, destination, more="", env=QUIET, **limits):
    """Starts a server that takes a first backup, and later ones only on request."""
    limits = {"retry_ms": 3600000, "gap_ms": 3600000, **limits}
    env = dict(env, TREFOIL_SET=",".join("backup.%s=%d" % limit for limit in limits.items()))
    port = free_port()
    telemetry = 'telemetry { Prometheus { host = "127.0.0.1" port = %d } }' % port
    server = w.server(top=block(w, destination, more) + telemetry, env=env).start()
    server.failing = lambda: scrape(port)["trefoil_backup_failing", 'name="b"']
    server.failures = lambda: scrape(port)["trefoil_backup_failures_total", 'name="b"']
    server.wait_log("Backup verified", 60)
    return server


def list_command(config, *flags, env=QUIET):
    return run([SERVER, "snapshot", "list", "-config", config, *flags], env={**os.environ, **env})


def listed(server, env=QUIET):
    status, out, err = list_command(server.conf, "-output", "json", env=env)
    same("exit status of snapshot list: " + err, status, 0)
    return [backup["location"] for backup in json.loads(out)["backups"]]


def back_up(server):
    server.cli("snapshot", "backup")


def begin_backup(w, server):
    Process(w, "backup", [SERVER, "snapshot", "backup", "-socketPath", server.sock]).spawn()


def backup_fails(server, *phrases):
    status, out, err = server.cli("snapshot", "backup", code=None)
    same("exit status of snapshot backup: " + out + err, status, 1)
    has("the error", err, *phrases)
    check(SECRET not in err, "the error shows the secret key")


def file_name(age_s, node="server", revision=1):
    return "%s-%s-r%d.tar.age" % (time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(time.time() - age_s)), node, revision)


def only(*operations):
    """Selects these operations on the backup itself, and not on its markers."""
    return lambda request: request.operation in operations and request.key.endswith(".age")


def plant(directory, *names):
    for name in names:
        path = pathlib.Path(directory, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("x" * 2048)


@test("backup-s3")
def backup_s3(w):
    """Multipart uploads, listings of several pages, retries and retention, with fixed credentials."""
    s3, prefix = S3Mock(), "r&d <1>+ä/"
    s3.page_size, s3.min_part = 2, PART
    # If the server looked for other credentials, it would ask the mock.
    env = dict(s3.credentials_env(), AWS_EC2_METADATA_DISABLED="", AWS_EC2_METADATA_SERVICE_ENDPOINT=s3.url)
    server = start(w, s3.block(prefix), "keep = 2 keep_daily = 0", env, s3_part_bytes=PART)
    first, = s3.keys()
    check(s3.count("PutPart") > 1, "the upload had several parts")
    check(s3.objects[first].startswith(b"age-encryption.org/v1\n"), "the object is an age file")
    folder = first.rpartition("/")[0] + "/"
    foreign = [folder + "notes", folder + "notes.unverified", folder + file_name(DAY) + ".bak",
               folder + "old/" + file_name(DAY), "%s%s/%s" % (prefix, TD, file_name(DAY)),
               first.replace(prefix, "other/")]
    other_cluster = "%s%s/other-cluster/%s" % (prefix, TD, file_name(400 * DAY))
    s3.objects.update(dict.fromkeys([*foreign, other_cluster, folder + file_name(2 * DAY, "former")], b"x"))

    # Each request fails twice, and succeeds at its third attempt.
    for status, operation in (503, "CreateUpload"), (500, "PutPart"), (200, "Complete"):
        before = s3.count(operation)
        s3.status = status
        s3.when = lambda request: request.operation == operation and s3.count(operation) <= before + 2
        back_up(server)
    s3.heal()
    own = sorted(set(s3.keys()) - {*foreign, other_cluster})
    check(len(own) == 2 and first not in own, "the newest two backups remain: %s" % own)
    same("the list", listed(server, env), ["s3://backups/" + key for key in [other_cluster, *own]])
    same("the number of objects", len(s3.keys()), len(foreign) + 3)
    status, out, err = run([SERVER, "snapshot", "inspect", "latest", "-config", server.conf, "-cluster",
                            folder.split("/")[-2], "-identity", os.path.join(w.dir, "identity.txt")],
                           env={**os.environ, **server.env})
    check(status == 0 and own[-1] in out, "the latest backup is read in parts: " + out + err)
    same("unfinished uploads", s3.uploads, {})
    same("failures", server.failures(), 0)
    same("requests for credentials", s3.credential_requests, [])


@test("backup-s3-credentials")
def backup_s3_credentials(w):
    """Temporary credentials are fetched once for many requests, and again after S3 has rejected one."""
    s3 = S3Mock()
    s3.min_part = PART
    server = start(w, s3.block(credentials=""), env=s3.credentials_env(), s3_part_bytes=PART)
    same("requests for credentials", s3.credential_requests, ["/credentials"])
    s3.status, s3.when = 403, only("CreateUpload")
    backup_fails(server, "status 403: AccessDenied", "needs the permission s3:PutObject")
    s3.heal()
    back_up(server)
    same("requests for credentials", s3.credential_requests, ["/credentials"] * 2)


@test("backup-s3-failures", limit=180, slow=True)
def backup_s3_failures(w):
    """A failed backup is counted, is not listed, and deletes nothing. The next good one removes its remains."""
    s3 = S3Mock()
    s3.min_part = PART
    server = start(w, s3.block(), "keep = 1 keep_daily = 0", s3_part_bytes=PART)
    back_up(server)  # returns after the retention
    old = s3.keys()[0].rpartition("/")[0] + "/" + file_name(9 * DAY)
    s3.objects[old] = b"x"
    good, before = s3.keys(), listed(server)
    cases = [
        # the faults, the error, whether the cleanup can remove everything at once
        (dict(status=500), "status 500: InternalError", True),
        (dict(status=500, when=lambda request: request.query.get("partNumber") == "2"), "cannot write s3://", True),
        (dict(status=200, when=only("Complete")), "status 200: InternalError", True),
        (dict(other_bytes=True), "differs from what was written", True),
        (dict(status=403, when=only("Get")), "needs the permission s3:GetObject", True),
        (dict(other_bytes=True, refuse_delete=True), "differs from what was written", False),
        (dict(drop=True, when=only("PutPart", "Abort")), "cannot write s3://", False),
    ]
    for count, (faults, message, is_clean) in enumerate(cases, 1):
        vars(s3).update(faults)
        backup_fails(server, message)
        s3.heal()
        same("the list after %s" % faults, listed(server), before)
        same("failures", server.failures(), count)
        same("nothing remains of %s" % faults, (s3.keys(), s3.uploads) == (good, {}), is_clean)
    back_up(server)
    same("what remains", (["s3://backups/" + key for key in s3.keys()], s3.uploads), (listed(server), {}))
    same("the number of backups", len(s3.keys()), 1)


@test("backup-s3-hangs", slow=True)
def backup_s3_hangs(w):
    """The server signs and stops while S3 hangs. An object that arrives after the timeout is not listed."""
    s3 = S3Mock()
    server = start(w, s3.block(), "keep = 1 keep_daily = 0", s3_timeout_ms=3600000)
    before = listed(server)
    s3.hang, s3.when = True, only("Put")
    begin_backup(w, server)
    until("the upload hangs", lambda: s3.hanging, 30)
    w.mint(server, "svid", "spiffe://%s/workload" % TD)
    check(s3.hanging, "the upload still hangs")
    server.stop()
    s3.hang = False
    until("the object arrives", lambda: len(s3.backups()) == 2, 30)
    same("the list", listed(server), before)

    timeout = "s3_timeout_ms=%d" % (1000 + 500 * PATIENCE)
    server.env["TREFOIL_SET"] = server.env["TREFOIL_SET"].replace("s3_timeout_ms=3600000", timeout)
    server.start()
    until("the next backup gets another name", lambda: file_name(0)[:16] not in s3.backups()[-1], 10)
    s3.hang = True
    backup_fails(server, "timed out")
    same("failures", server.failures(), 1)
    s3.heal()
    until("the object arrives", lambda: len(s3.backups()) == 3, 30)
    same("the list", listed(server), before)


@test("backup-s3-hangs-one-block", slow=True)
def backup_s3_hangs_one_block(w):
    """`snapshot backup` takes the other blocks' backups while the first block hangs, and says which one hangs."""
    s3 = S3Mock()
    s3.hang = True
    top = block(w, s3.block(), name="first") + block(w, 'directory = "%s/local"' % w.dir, name="second")
    node = Node(w, "n1", top=top, env=QUIET).start("-bootstrap")
    node.wait_log("Backup verified", 60)
    status, out, err = node.cli("snapshot", "backup", "-timeout", "%ds" % (2 * PATIENCE), code=None)
    same("exit status", status, 1)
    has("the output", out, "second, verified")
    has("the error", err, 'backup "first" failed on n1: the backup has not finished yet')
    s3.heal()


@test("backup-s3-slow", slow=True)
def backup_s3_slow(w):
    """A read-back and a retention run are no stall while they make progress, even if they take long."""
    s3, stall_s = S3Mock(), PATIENCE
    s3.min_part = 256
    server = start(w, s3.block(), "keep = 1 keep_daily = 0", s3_part_bytes=256, stall_ms=1000 * stall_s)
    back_up(server)  # returns after the retention
    folder = s3.keys()[0].rpartition("/")[0] + "/"
    s3.objects.update({folder + file_name(days * DAY): b"x" for days in range(1, 30)})
    delays = {"Get": 16, "Delete": 16}

    def delay(request):
        if delays.get(request.operation):
            delays[request.operation] -= 1
            time.sleep(stall_s / 10)
            server.failures()  # a scrape looks for a stall
    s3.when = delay
    back_up(server)
    same("unused delays and failures", (delays, server.failures()), ({"Get": 0, "Delete": 0}, 0))


@test("backup-s3-killed")
def backup_s3_killed(w):
    """The server is killed between two parts, and before the read-back."""
    s3 = S3Mock()
    s3.min_part = PART
    server = start(w, s3.block(), s3_part_bytes=PART)
    before = listed(server)
    for step in (lambda request: request.query.get("partNumber") == "2",
                 lambda request: request.operation == "Get" and request.key in s3.objects):
        s3.hang, s3.when = True, step
        begin_backup(w, server)
        until("the backup reaches the step", lambda: s3.hanging, 30)
        name = s3.hanging[0].key
        server.kill()
        s3.heal()
        same("the list", listed(server), before)
        server.start()
        until("the next backup gets another name", lambda: not s3.hanging and file_name(0)[:16] not in name, 10)
    same("unfinished uploads and objects", (len(s3.uploads), len(s3.backups())), (1, 2))
    back_up(server)
    same("what remains", (["s3://backups/" + key for key in s3.keys()], s3.uploads), (listed(server), {}))
    same("the number of backups", len(s3.keys()), 2)


@test("backup-s3-locked", slow=True)
def backup_s3_locked(w):
    """A bucket that refuses every delete gets verified backups, and a warning."""
    s3 = S3Mock()
    s3.refuse_delete = True
    server = start(w, s3.block(), "keep = 1 keep_daily = 0")
    folder = s3.keys()[0].rpartition("/")[0] + "/"
    status, _, err = server.cli("snapshot", "backup", code=None)
    same("exit status", status, 0)
    for text in err, *(server.cli(command, code=None)[1] for command in ("status", "doctor")):
        has("the warning", " ".join(text.split()), "old files were not deleted", "s3:DeleteObject", "keep = 0")
    same("the list", listed(server), ["s3://backups/" + key for key in s3.backups()])
    same("backups and failures", (len(s3.backups()), server.failures()), (2, 0))
    has("the log", server.log(), "Failed to delete old backups", "needs the permission s3:DeleteObject")

    s3.objects.update({folder + file_name(DAY + i): b"x" for i in range(150)})
    deletes = s3.count("Delete")
    back_up(server)
    same("refused deletes: the marker, and the limit", s3.count("Delete") - deletes, 1 + 100)

    locked = s3.backups()[0]
    s3.when = lambda request: request.key == locked
    back_up(server)
    same("what remains", ["s3://backups/" + key for key in s3.keys()], listed(server))
    check(len(s3.keys()) == 2 and locked in s3.keys(), "the locked and the newest backup remain: %s" % s3.keys())
    s3.heal()
    back_up(server)
    check("not deleted" not in server.cli("status"), "the warning remains after a successful deletion")


@test("backup-s3-unlisted", slow=True)
def backup_s3_unlisted(w):
    """A backup that a listing does not show is kept, and is reported as failed with the cause."""
    s3 = S3Mock()
    server = start(w, s3.block(), "keep = 1 keep_daily = 0", list_pause_ms=1, s3_timeout_ms=1000 + 500 * PATIENCE)
    back_up(server)  # returns after the retention

    def is_reported(*phrases):
        before = set(s3.backups())
        phrases += "a restore cannot find it",
        backup_fails(server, *phrases)
        check(before < set(s3.backups()), "the new backup and the old ones are kept")
        for command in "status", "doctor":
            has(command, " ".join(server.cli(command, code=None)[1].split()), *phrases)
        same("trefoil_backup_failing", server.failing(), 1)

    def responds(*response):
        return dict(on_list=lambda *_: response)
    empty = responds(200, "<ListBucketResult></ListBucketResult>", {})
    for faults, *phrases in [(dict(status=403), "needs the permission s3:ListBucket"),
                             (empty, "lacks the file", "s3.endpoint"),
                             (responds(200, "<html>Welcome</html>", {}), "not a list of objects", "s3.endpoint"),
                             (responds(*error(501, "NotImplemented")), "s3.endpoint"),
                             (dict(hang=True), "timed out", "check the service")]:
        vars(s3).update(faults, when=lambda request: request.operation == "List")
        is_reported(*phrases)
        s3.heal()
        vars(s3).pop("on_list", None)

    vars(s3).update(empty)
    lists = s3.count("List")
    s3.when = lambda request: s3.count("List") > lists + 1 and vars(s3).pop("on_list", None)
    back_up(server)
    same("after a listing that was only late", (server.failing(), len(s3.backups())), (0, 1))

    server.stop()
    config = pathlib.Path(server.conf)
    good = config.read_text()
    for endpoint, warns in [("https://backups.s3.example.org", True), ("https://backups", False),
                            (s3.url + "/old-backups", False), (s3.url + "/backups/", True),
                            (s3.url + "/backups", True)]:
        config.write_text(good.replace(s3.url, endpoint))
        status, out, err = run([SERVER, "validate", "-config", server.conf])
        same("validate with " + endpoint, (status, "without the bucket's name" in out + err), (0, warns))
    mark = server.mark()
    server.start().wait_log("Backup failed", 30, mark)
    is_reported("NoSuchKey", "set s3.endpoint to")


@test("backup-retention")
def backup_retention(w):
    directory = os.path.join(w.dir, "backups")
    os.mkdir(directory)
    server = start(w, 'directory = "%s"' % directory, "keep = 2 keep_daily = 3")
    first, = files_in(directory)
    folder = os.path.dirname(first) + "/"
    stay = {folder + "20200102T230000Z-server-r2.tar.age", folder + "20200103T230000Z-server-r3.tar.age",
            folder + file_name(-DAY), folder + file_name(-2 * DAY), folder + file_name(2 * DAY, "server-r2"),
            folder + "20200101T000000Z-server-r1.tar.age.bak", folder + "notes.txt",
            TD + "/other-cluster/20200101T000000Z-server-r1.tar.age"}
    go = {folder + "20191231T230000Z-server-r1.tar.age", folder + "20200103T220000Z-server-r3.tar.age",
          folder + file_name(4 * DAY, "server-r2"), folder + file_name(60) + ".part"}
    plant(directory, *stay, *go)
    back_up(server)
    back_up(server)
    new = files_in(directory) - stay
    if len({os.path.basename(name)[:8] for name in new | {first}}) == 1:  # not across midnight
        check(len(new) == 2 and not new & (go | {first}), "only the newest two were added: %s" % new)
        same("deleted by mistake", stay - files_in(directory), set())
    same("kept by mistake", go & new, set())
    has("the log", server.log(), "Deleted an old backup", "20191231T230000Z")


@test("backup-clock-jump")
def backup_clock_jump(w):
    """V13: after a jump of the clock, backups continue and nothing is deleted."""
    directory = os.path.join(w.dir, "backups")
    os.mkdir(directory)
    env = {"LD_PRELOAD": w.preload("faultclock"), "FAULTCLOCK": w.write("clock-server", "%-15d" % 0)}
    server = start(w, 'directory = "%s"' % directory, "keep = 1 keep_daily = 0", env)
    back_up(server)
    first, = files_in(directory)
    plant(directory, os.path.dirname(first) + "/" + file_name(DAY - 600, "former"))
    for offset in 3600, 600:
        before = files_in(directory)
        set_clock(w, "server", offset)
        back_up(server)
        check(before < files_in(directory), "a backup was added, and none was deleted: %s" % files_in(directory))
    has("the log", server.log(), "Keeping all old backups", "the clock has not been stable")
    before = files_in(directory)
    server.kill()
    back_up(server.start())
    check(before < files_in(directory), "a restart ended the wait: %s" % files_in(directory))


@test("backup-directory-failures", needs="root")
def backup_directory_failures(w):
    """A full, a read-only and a missing directory that cannot be created each give the cause and a remedy."""
    disk, directory = os.path.join(w.dir, "disk"), os.path.join(w.dir, "disk", "backups")
    small_disks(w, disk)
    server = start(w, 'directory = "%s"' % directory, "keep = 1")
    back_up(server)
    before = files_in(directory)
    usage = os.statvfs(disk)
    tool("mount", "-o", "remount,size=%d" % ((usage.f_blocks - usage.f_bfree) * usage.f_frsize), disk)
    backup_fails(server, "no space left on device", "delete old backups by hand", "lower keep and keep_daily")
    tool("mount", "-o", "remount,ro", disk)
    backup_fails(server, "read-only file system", "ReadWritePaths")
    same("the files", files_in(directory), before)
    tool("mount", "-t", "tmpfs", "-o", "ro", "tmpfs", disk)
    w.mounts.append(disk)
    backup_fails(server, "cannot create the backup directory", "read-only file system", "ReadWritePaths")
    same("failures", server.failures(), 3)


@test("snapshot-list")
def snapshot_list(w):
    """No server runs."""
    directory, s3 = os.path.join(w.dir, "backups"), S3Mock()
    config = w.server(top=block(w, 'directory = "$BACKUPS"')).conf
    env = dict(QUIET, BACKUPS=directory)

    def show(*flags, status=0):
        done = list_command(config, "-expandEnv", *flags, env=env)
        same("exit status: %s%s" % done[1:], done[0], status)
        return done[1] + done[2]
    has("a missing directory", show(status=1), directory, "does not exist")
    os.mkdir(directory)
    same("an empty directory", show(), "No backups in %s/%s/\n" % (directory, TD))
    same("an empty list", json.loads(show("-output", "json"))["backups"], [])
    plant(os.path.join(directory, TD), "new/20200301T100000Z-n1-r2-r90.tar.age", "new/20200301T102000Z-n2-r7.tar.age",
          "old/20200101T000000Z-server-r5.tar", "old/20200101T000000Z-server-r6.tar.part", "old/README")
    same("the table", show().replace(directory + "/" + TD, "DIR"), """\
Cluster old: 1 backup
TIME                  NODE      REVISION        SIZE  LOCATION
2020-01-01T00:00:00Z  server           5     2.0 KiB  DIR/old/20200101T000000Z-server-r5.tar
Latest: 2020-01-01T00:00:00Z on server, revision 5

Cluster new: 2 backups
TIME                  NODE     REVISION        SIZE  LOCATION
2020-03-01T10:00:00Z  n1-r2          90     2.0 KiB  DIR/new/20200301T100000Z-n1-r2-r90.tar.age
2020-03-01T10:20:00Z  n2              7     2.0 KiB  DIR/new/20200301T102000Z-n2-r7.tar.age
Latest: 2020-03-01T10:00:00Z on n1-r2, revision 90
""")
    same("JSON", json.loads(show("-cluster", "old", "-output", "json")), {
        "name": "b", "location": "%s/%s/old/" % (directory, TD),
        "backups": [{"cluster_id": "old", "taken_at": "2020-01-01T00:00:00Z", "node": "server", "revision": 5,
                     "bytes": 2048, "encrypted": False, "latest": True,
                     "location": "%s/%s/old/20200101T000000Z-server-r5.tar" % (directory, TD)}]})
    plant(os.path.join(directory, TD), "old/" + file_name(-DAY))
    has("a file from the future", show(), "Warning: some backups are dated in the future", "Latest: 2020-01-01")
    has("a wrong ID", show("-cluster", "../old", status=1), "is not a cluster ID")
    has("no -config", run([SERVER, "snapshot", "list"])[2], "-config is required")

    wrong = {"region": (s3.block("a", region="us-east-1"), 'not in the region "us-east-1"; set region = "eu-west-2"'),
             "bucket": (s3.block(bucket="other"), "NoSuchBucket: The mock says no. (create the bucket"),
             "secret": (s3.block("b", credentials=STATIC.replace("wJ", "xx")), "check the secret access key"),
             "none": (s3.block("c", credentials=""), "no AWS credentials found")}
    config = w.server(top="".join(block(w, destination, name=name) for name, (destination, _) in wrong.items())).conf
    has("several blocks", show(status=1), "choose one with -name: region, bucket, secret, none")
    for name, (_, message) in wrong.items():
        has(name, show("-name", name, status=1), "cannot list s3://", message)


@test("aws-ignored-variables")
def aws_ignored_variables(w):
    """The start warns once, and only if a built-in feature calls AWS."""
    s3 = S3Mock()
    env = dict(QUIET, AWS_CA_BUNDLE="ca.pem", AWS_USE_FIPS_ENDPOINT="true", AWS_USE_DUALSTACK_ENDPOINT="False",
               AWS_ENDPOINT_URL=s3.url)
    backup = block(w, s3.block())
    bucket = 'BundlePublisher "aws_s3" { plugin_data { region = "r" bucket = "b" } }'
    anchor = 'BundlePublisher "aws_rolesanywhere_trustanchor" { plugin_data { region = "r" trust_anchor_id = "a" } }'
    for top, plugins, count in (backup, "", 1), ("", bucket, 1), ("", anchor, 1), (backup, bucket, 1), ("", "", 0):
        server = w.server(top=top, plugins=plugins, env=env)
        since = server.mark() if os.path.exists(server.path) else 0
        server.start().stop()
        warnings = re.findall(".*ignore some AWS environment variables.*", server.log(since))
        same("the warnings for " + top + plugins, len(warnings), count)
        for warning in warnings:
            has("the warning", warning, "AWS_CA_BUNDLE (use SSL_CERT_FILE", "AWS_USE_FIPS_ENDPOINT")
            check("DUALSTACK" not in warning, warning)


@test("aws-unsupported-features")
def aws_unsupported(w):
    """Each user of AWS credentials says that it reads no profile. A service without path-style addresses is named."""
    s3, metadata = S3Mock(), S3Mock()
    metadata.respond = lambda *_: error(404, "NotFound")
    publishers = """BundlePublisher "aws_s3" { plugin_data { region = "r" bucket = "b" endpoint = "%s" } }
        BundlePublisher "aws_rolesanywhere_trustanchor" { plugin_data { region = "r" trust_anchor_id = "a" } }"""
    for disabled, places in ("TRUE", "or the environment"), ("false", "or the instance metadata"):
        env = dict(QUIET, AWS_PROFILE="prod", AWS_EC2_METADATA_DISABLED=disabled,
                   AWS_EC2_METADATA_SERVICE_ENDPOINT=metadata.url)
        server = w.server(disabled, home=disabled, top=block(w, s3.block(credentials="")), env=env,
                          plugins=publishers % s3.url).start()
        has("snapshot list", list_command(server.conf, env=env)[2], places + " (AWS_PROFILE and ~/.aws are not read",
            "aws configure export-credentials", "server.env must be NAME=VALUE")
        for user in "Backup failed", "=aws_s3", "=aws_rolesanywhere_trustanchor":
            until(user + " names the limit", lambda: re.search(user + ".*AWS_PROFILE", server.log()), 60)
    config = w.server(top=block(w, s3.block())).conf
    for code in "SecondLevelDomainForbidden", "PathStyleDomainForbidden":
        s3.on_list = lambda *_: error(403, code)
        has(code, list_command(config)[2], code, "only path-style addresses are supported")


POLICY = json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Resource": "*", "Action": [
    "s3:ListBucket", "s3:ListBucketMultipartUploads", "s3:PutObject", "s3:GetObject", "s3:DeleteObject",
    "s3:AbortMultipartUpload"]}]})


@test("backup-s3-moto", limit=240, needs="moto")
def backup_s3_moto(w):
    """Another implementation of S3 and of its signatures, and a backup of more than one part of the real size."""
    aws = Moto(w)
    same("the bucket", aws.ask("PUT", "/backups")[0], 200)
    aws.iam(Action="CreateUser", UserName="server")
    aws.iam(Action="PutUserPolicy", UserName="server", PolicyName="backups", PolicyDocument=POLICY)
    user = aws.iam(Action="CreateAccessKey", UserName="server")
    who = user["AccessKeyId"], user["SecretAccessKey"]
    aws.guard()
    server = start(w, 's3 { region = "us-east-1" bucket = "backups" prefix = "prod" endpoint = "%s" '
                   'access_key_id = "%s" secret_access_key = "%s" }' % (aws.url, *who), "keep = 1 keep_daily = 0")
    interrupted = "%s/%s" % (listed(server)[0].removeprefix("s3:/").rpartition("/")[0], file_name(60))
    same("an old marker", aws.ask("PUT", interrupted + ".unverified", b"x", who=who)[0], 200)
    same("an old upload", aws.ask("POST", interrupted + "?uploads=", b"", who=who)[0], 200)
    link = server.link()
    for batch in range(9):
        answer(link.call("Entry.BatchCreateEntry", [{"entries": [
            {"parent_id": {"trust_domain": TD, "path": "/node"},
             "spiffe_id": {"trust_domain": TD, "path": "/w%d/%d" % (batch, i)},
             "selectors": [{"type": "t%d" % k, "value": os.urandom(100).hex()} for k in range(50)]}
            for i in range(110)]}]))
    back_up(server)
    backup, = json.loads(list_command(server.conf, "-output", "json")[1])["backups"]
    check(backup["bytes"] > 8 << 20, "the backup has several parts: %s" % backup)
    same("the objects", len(re.findall("<Key>", aws.ask("GET", "/backups", who=who)[1])), 1)
    status, uploads = aws.ask("GET", "/backups?uploads=", who=who)
    same("unfinished uploads", (status, "<Upload>" in uploads), (200, False))
    has("moto's log", aws.log(), "partNumber=2")
    same("failures", server.failures(), 0)
