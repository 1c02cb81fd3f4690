# SPDX-License-Identifier: Apache-2.0
"""`init -restore` and `init -upstream`, without systemd. t_setup_systemd.py covers the service."""
import glob
import hashlib
import json
import os
import pathlib
import re
import shutil
import struct

from backup_restores import aged, block, keygen, seconds
from lib import OUR_AGENT, Process, check, has, same, test, until
from offline_root import Pki
from released import RELEASES, unpack
from s3_mock import KEY, QUIET, REGION, SECRET, S3Mock
from setup_commands import Site


def lost_node(w, more):
    """Starts a first node whose file has these further blocks."""
    site = Site(w, "n1")
    printed = site.init()
    site.conf.write_text(site.conf.read_text() + more)
    return site.start(printed)


def empty_machine(w, name):
    """Like a Site, but leaves the two ports of the members to the backup."""
    site = Site(w, name)
    for flag in "-serverPort", "-peerPort":
        del site.flags[site.flags.index(flag):site.flags.index(flag) + 2]
    return site


def restore(site, source, *words, **more):
    return site.command("init", "-restore", source, *words, **more)


def is_untouched(site):
    same("the files", os.listdir(site.dir) if os.path.exists(site.dir) else [], [])


def without_settings(w, path):
    """Returns the snapshot file as release 0.3.0 writes it, without settings."""
    data = pathlib.Path(path).read_bytes()[:-32]
    (size,) = struct.unpack_from("<I", data, 13)
    head = data[17:17 + size] + b"\x72\x00\x7a\x00\x88\x01\x00"  # a later value replaces an earlier one
    data = data[:13] + struct.pack("<I", len(head)) + head + data[17 + size:]
    return w.write("old.snap", data + hashlib.sha256(data).digest(), "wb")


@test("init-restore")
def from_directory(w):
    """One command restores a lost cluster, also if it is killed, and again after a second loss."""
    identity, recipient = keygen(w)
    n1, backups = lost_node(w, block(w, recipient)), w.dir + "/backups"
    token = json.loads(n1.ask("token", "generate", "-output", "json"))["value"]
    agent = Process(w, "agent", [OUR_AGENT, "run", "-joinToken", token, "-config", w.write("agent.conf", """agent {
        trust_domain = "example.org" server_address = "127.0.0.1" server_port = "%d" insecure_bootstrap = true
        data_dir = "%s/agent" socket_path = "%s/agent.sock" }
        plugins { KeyManager "memory" {} NodeAttestor "join_token" {} WorkloadAttestor "unix" {} }
        """ % (n1.ports["-serverPort"], w.dir, w.dir))]).spawn()
    (record,) = until("the agent attests", lambda: json.loads(n1.ask("agent", "list", "-output", "json"))["agents"], 30)
    n1.ask("snapshot", "backup")
    n1.ask("snapshot", "save", w.dir + "/state.snap")
    bundle = n1.ask("bundle", "show")
    n1.server.kill()
    agent.kill()

    new, key = empty_machine(w, "new"), ["-identity", identity]
    os.mkfifo(w.dir + "/hung")
    for source, words, message in [
        (backups, ["-identity", keygen(w, "other.key")[0]], "wrong identity"),
        (backups, [], "-identity"),
        (backups, [*key, "-trustDomain", "other.org"], "belong to example.org"),
        (backups, [*key, "-cluster", "nope"], "there is no backup"),
        (backups + "/example.org", key, "there is no backup"),
        (w.dir + "/nowhere", key, "cannot open"),
        (w.dir + "/hung", [*key, "-timeout", "1s"], "cannot read the backup within 1 s"),
        (w.dir + "/state.snap", [], "-keys"),
        (aged(w, w.dir + "/state.snap", -2), ["-keys", n1.data + "/keys.json"], "not valid before"),
        ("s3://bucket", key, "-region"),
    ]:
        has(source, restore(new, source, *words, code=1, env={**os.environ, **QUIET}), message)
        is_untouched(new)
    has("-newCA", restore(new, w.dir + "/state.snap", "-newCA", "-dry-run"), "Would restore", "has a new CA")
    restore(new, backups, *key, "-dry-run", "-bindAddress", "127.0.0.2")
    has("another address", new.stderr, "the lost members were at 127.0.0.1:%d" % n1.ports["-serverPort"])
    is_untouched(new)
    has("other data", restore(n1, backups, *key, code=1), "trefoil reset -config")
    has("no -restore", new.init(*key, code=1), "require -restore")
    has("a guess", new.run("restore", code=127), "init -restore")

    for point in "setup.rename:1", "setup.rename:2", "keys.rename:1", "store.commit:1", "vote.sync:2":
        restore(new, backups, *key, code=-9, env=dict(os.environ, TREFOIL_FAULT=point + ":kill"))
    printed = restore(new, backups, *key)
    check("-bootstrap" not in printed and "Warning" not in new.stderr, printed + new.stderr)
    again = json.loads(restore(new.start(printed), backups, "-output", "json"))
    same("the node", (again["peer_address"], seconds(again["agents_deadline"]), "join_command" in again),
         (n1.peer, int(record["x509svid_expires_at"]) + 90 * 24 * 3600, True))
    same("the trust bundle", new.ask("bundle", "show"), bundle)

    new.ask("snapshot", "backup")
    new.server.stop()
    new.reset("-yes")
    has("the second restore", restore(new, backups, *key), "%s/example.org/%s/" % (backups, again["cluster_id"]))
    shutil.copytree(backups + "/example.org", backups + "/other.org")
    has("two trust domains", restore(empty_machine(w, "n3"), backups, *key, code=1), "example.org, other.org")


@test("init-restore-s3")
def from_s3(w):
    """The destination needs no configuration, and a secret of the lost node's file draws a warning."""
    (identity, recipient), s3 = keygen(w), S3Mock()
    n1 = lost_node(w, block(w, recipient, destination=s3.block(prefix="prod/")))
    n1.ask("snapshot", "backup")
    n1.server.kill()
    new, flags = empty_machine(w, "new"), ["-identity", identity, "-endpoint", s3.url]
    env = {**os.environ, **QUIET, "AWS_REGION": REGION, "AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
    has("no bucket", restore(new, "s3://other/prod", *flags, env=env, code=1), "NoSuchBucket")
    s3.hang = True
    has("a hung service", restore(new, "s3://backups/prod", *flags, "-timeout", "1s", env=env, code=1), "within 1 s")
    s3.heal()
    is_untouched(new)
    location = "s3://backups/" + s3.backups()[0]
    has("a location", restore(new, location, *flags, "-dry-run", env=env), location)
    restore(new, "s3://backups/prod", *flags, env=env)
    has("the warnings", new.stderr, "secret_access_key", "/etc/trefoil/server.env")
    settings = pathlib.Path(new.data, "settings").read_text()
    check(recipient in settings and SECRET not in settings, settings)


@test("init-upstream")
def upstream(w):
    """The first CA is under the offline root, and every kind of restore keeps that root."""
    pki, n1, identity = Pki(w), Site(w, "n1"), keygen(w)[0]
    has("no files", n1.init("-upstream", w.dir, code=1), "the upstream CA needs")
    is_untouched(n1)
    n1.init("-upstream", pki.installed)
    n1.init()
    same("the settings of the second attempt", pathlib.Path(n1.data, "settings").read_text(),
         '"server.agent_ttl" = "4h"\n')
    n1.start(n1.init("-upstream", pki.installed))
    root = pathlib.Path(pki.bundle).read_text()
    same("the trust bundle", n1.ask("bundle", "show"), root)
    has("the same flag", n1.init("-upstream", pki.installed), "trefoil join")
    has("another directory", n1.init("-upstream", pki.dir + "/node", code=1), "upstreamauthority use " + pki.dir)
    snapshot = w.dir + "/state.snap"
    n1.ask("snapshot", "save", snapshot)
    n1.server.kill()

    shutil.rmtree(n1.data)
    n1.run("snapshot", "restore", snapshot, "-config", str(n1.conf))
    has("snapshot restore", pathlib.Path(n1.data, "settings").read_text(), pki.installed)

    new = empty_machine(w, "new")
    shutil.rmtree(pki.installed)
    has("lost files", restore(new, snapshot, code=1), pki.installed, "the upstream CA needs", "-upstream")
    old = w.dir + "/backups/example.org/c/20261225T180000Z-n1-r1.tar"
    os.makedirs(os.path.dirname(old))
    os.rename(without_settings(w, snapshot), old)
    flags = [w.dir + "/backups", "-identity", identity]
    has("release 0.3.0", restore(new, *flags, code=1), "/var/lib/trefoil-upstream/", "the upstream CA needs")
    is_untouched(new)
    new.start(restore(new, *flags, "-upstream", pki.dir + "/node"))
    same("the restored trust bundle", new.ask("bundle", "show"), root)
    new.ask("snapshot", "backup")
    check(glob.glob(w.dir + "/backups/example.org/*/*.tar.age"), "backups are off")


@test("init-restore-released", slow=True)
def from_release(w):
    """A backup that release 0.3.0 has taken restores with its keys, and backups continue for the same key."""
    unpack(w, RELEASES["0.3.0"])
    name = json.loads(pathlib.Path(w.dir, "n1/data/backup-local.json").read_text())["key"]
    os.renames(w.dir + "/n1/backup.age", w.dir + "/backups/" + name)
    identity = w.dir + "/n1/backup.key"
    recipient = re.search(r"age1\w+", pathlib.Path(identity).read_text())[0]
    (root, *_) = json.loads(pathlib.Path(w.dir, "n1.json").read_text())["bundle show"]["x509_authorities"]

    new = Site(w, "new")  # another test may be using the ports that the backup names
    printed = restore(new, w.dir + "/backups", "-identity", identity)
    has("the warning", new.stderr, "from a release that stored no settings")
    new.start(printed)
    has("the entries", new.ask("entry", "show"), "spiffe://prod.example.org/web")
    has("the trust bundle", new.ask("bundle", "show", "-output", "json"), root["asn1"])
    has("the settings", new.ask("settings", "show"), recipient, w.dir + "/backups")
    has("a new backup", new.ask("snapshot", "backup"), "verified")
