# SPDX-License-Identifier: Apache-2.0
"""Restores after total loss, and what the commands say about a backup that cannot rebuild the cluster."""
import glob
import gzip
import hashlib
import io
import json
import os
import re
import shutil
import subprocess
import tarfile
import time

from backup_restores import HOUR, aged, block, keygen, lose, read, seconds, trefoil, two_files
from cluster import Cluster, entries
from lib import (OUR_AGENT, OWN_UID, PATIENCE, SERVER, TD, check, create_entry, has, peer_tool, run, same, test, tool,
                 tree, until)
from plugins import Plugin
from released import LAST
from s3_mock import QUIET, S3Mock

NEW_CA = "every agent needs a new bootstrap bundle"
DISK = re.compile(r'KeyManager "disk" .*')
UPSTREAM = 'UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s.crt" key_file_path = "%s.key" } }'


def report(*words, **more):
    return json.loads(trefoil(*words, "-output", "json", **more)[0])


def refused(words, *phrases, **more):
    out, err = trefoil(*words, code=1, **more)
    has(" ".join(words), err, *phrases)
    return out


def backups(w):
    return sorted(glob.glob("%s/backups/%s/*/*.tar.age" % (w.dir, TD)))


def rotate(node, activate=True):
    prepared = json.loads(node.cli("localauthority", "x509", "prepare", "-output", "json"))["prepared_authority"]
    if activate:
        node.cli("localauthority", "x509", "activate", "-authorityID", prepared["authority_id"])


def pack(w, name, snapshot, keys=None, manifest=None):
    """Returns an unencrypted backup file."""
    files = {"manifest.json": manifest and json.dumps(manifest).encode(), "keys.json": keys and read(keys, "rb"),
             "state.snap": read(snapshot, "rb")}
    with tarfile.open(os.path.join(w.dir, name), "w") as archive:
        for member, data in files.items():
            if data:
                info = tarfile.TarInfo(member)
                info.size = len(data)
                archive.addfile(info, io.BytesIO(data))
    return os.path.join(w.dir, name)


def edited(w, node, name, old, new):
    """Returns a copy of the node's configuration file with one change."""
    text = read(node.conf)
    changed = old.sub(new, text) if isinstance(old, re.Pattern) else text.replace(old, new)
    check(changed != text, "the configuration lacks %s" % old)
    return w.write(name, changed)


@test("restore-latest-agents", limit=400, agent=True, soak=True)
def latest_agents(w):
    """All nodes are lost after a scheduled rotation. One command restores, and both agents renew without a token."""
    identity, recipient = keygen(w)
    c = Cluster(w, server='ca_ttl = "120s" agent_ttl = "60s" default_x509_svid_ttl = "20s"', top=block(w, recipient),
                env={"TREFOIL_SET": "rotate.check_ms=500"})
    n1 = c.nodes[0]
    first = n1.active_authority()
    host = "spiffe://%s/host" % TD
    agents = [w.agent(n1, name, binary=binary).start(n1.cli("token", "generate", "-spiffeID", host).split()[1])
              for name, binary in (("stock", None), ("ours", OUR_AGENT))]
    create_entry(n1, "before", host, OWN_UID)
    for agent in agents:
        agent.wait_x509("before")

    def expiries():
        listed = json.loads(n1.cli("agent", "list", "-output", "json"))["agents"]
        same("agents", len(listed), 2)
        return [int(agent["x509svid_expires_at"]) for agent in listed]
    n1.wait_log("X509 CA activated", 120, n1.mark())
    until("both agents have an SVID from the second CA", lambda: min(expiries()) > int(first["expires_at"]), 60)
    second, wanted, latest_expiry = n1.active_authority(), sorted(entries(n1)), max(expiries())
    check(second["authority_id"] != first["authority_id"], "the CA was not rotated")
    lose(*c.nodes)

    out, _ = trefoil("snapshot", "restore", "latest", "-identity", identity, "-config", n1.conf)
    has("the report", out, "Keys             : match, usable until", "Keys restored to : %s/keys.json" % n1.data)
    n1.start()
    same("entries", sorted(entries(n1)), wanted)
    create_entry(n1, "after", host, OWN_UID)
    for agent in agents:
        agent.wait_x509("after", "before")
    until("both agents renew", lambda: min(expiries()) > latest_expiry, 60)
    check(all(agent.alive() for agent in agents), "an agent has exited")
    check("AttestAgent" not in n1.log().rsplit("Configured", 1)[1], "an agent attested again")


@test("restore-other-node", limit=240, slow=True)
def other_node(w):
    """The newest backup is from n2, and the machine is configured as n1. Nothing needs to be edited."""
    identity, recipient = keygen(w)
    c = Cluster(w, top=lambda name: block(w, recipient) if name == "n2" else "")
    n1, n2, n3 = c.nodes
    agent, _ = w.attest(n1, "agent")
    create_entry(n1, "web", "spiffe://%s/host" % TD, OWN_UID)
    ids = {n.name: n.active_authority()["authority_id"] for n in c.nodes}
    c.settle()
    n2.cli("snapshot", "backup")
    snapshot, _ = two_files(w, n2, "n2")
    keys_of_n3 = shutil.copy(n3.data + "/keys.json", w.dir + "/n3.json")
    keys_of_n1 = shutil.copy(n1.data + "/keys.json", w.dir + "/n1.json")
    lose(*c.nodes)
    with open(n1.conf, "a") as f:
        f.write(block(w, recipient))

    out, _ = trefoil("snapshot", "restore", "latest", "-identity", identity, "-config", n1.conf)
    has("the report", out, "From             : %s\n" % backups(w)[-1], "Join the other nodes")
    n1.start()
    same("the CA", n1.active_authority()["authority_id"], ids["n2"])
    n1.call("Entry.GetAuthorizedEntries", {}, agent)
    n2.start("-join", n1.token())
    same("members", sorted(m["name"] for m in n2.status()["members"] if m["state"] != "removed"), ["n1", "n2"])
    same("entries", list(entries(n2)), ["/web"])
    lose(n1, n2)

    # The keys decide whose place the node takes, whether they come from -keys or have survived at keys_path.
    has("inspect", trefoil("snapshot", "inspect", snapshot, "-keys", keys_of_n3)[0], "; of member n3")
    refused(["snapshot", "restore", snapshot, "-keys", keys_of_n3, "-config", n1.conf, "-as", "n2"], "do not match")
    os.mkdir(n1.data)
    shutil.copy(keys_of_n1, n1.data + "/keys.json")
    has("the report", trefoil("snapshot", "restore", snapshot, "-config", n1.conf)[0],
        'kept by KeyManager "disk"; of member n1')
    same("the CA", n1.start().active_authority()["authority_id"], ids["n1"])


@test("restore-stock-tools", needs="age " + LAST)
def stock_tools(w):
    """age and tar open a backup for the previous release, and make one for this release."""
    previous, identity = peer_tool(LAST), w.dir + "/stock.key"
    tool("age-keygen", "-o", identity)
    recipient = tool("age-keygen", "-y", identity).strip()
    s = w.server(top=block(w, recipient)).start()
    create_entry(s, "web", "spiffe://%s/host" % TD, OWN_UID)
    s.cli("snapshot", "backup")
    wanted = s.active_authority()["authority_id"]
    lose(s)
    opened = w.dir + "/opened"
    os.mkdir(opened)
    tool("bash", "-c", 'set -o pipefail; age -d -i "$0" "$1" | tar -x -C "$2"', identity, backups(w)[-1], opened)
    old = w.server("old", home="old", binary=previous)
    tool(previous, "snapshot", "restore", opened + "/state.snap", "-dataDir", old.data)
    shutil.copy(opened + "/keys.json", old.data)
    same("the CA of the previous release", old.start().active_authority()["authority_id"], wanted)
    same("its entries", list(entries(old)), ["/web"])

    for name, script in (("tar", "tar -c state.snap keys.json | age -r $0"), ("gzip", "tar -cz . | age -r $0"),
                         ("plain", "tar -c keys.json state.snap")):
        path = os.path.join(w.dir, name)
        tool("bash", "-c", 'set -o pipefail; cd "$1"; %s > "$2"' % script, recipient, opened, path)
        same(name, report("snapshot", "inspect", path, "-identity", identity)["keys"], "match")
    for name in "state.snap", "keys.json":
        tool("age", "-r", recipient, "-o", "%s/%s.age" % (opened, name), os.path.join(opened, name))
    trefoil("snapshot", "restore", opened + "/state.snap.age", "-keys", opened + "/keys.json.age", "-identity",
            identity, "-config", s.conf)
    same("the CA", s.start().active_authority()["authority_id"], wanted)


@test("restore-old-keys", slow=True)
def old_keys(w):
    """Keys that are one rotation old are refused. Keys that are newer are accepted while they have the newest CA."""
    s = w.server().start()
    _, old = two_files(w, s, "first")
    rotate(s, activate=False)
    prepared, _ = two_files(w, s, "prepared")
    s.cli("localauthority", "x509", "activate", "-authorityID",
          json.loads(s.cli("localauthority", "x509", "show", "-output", "json"))["prepared"]["authority_id"])
    snapshot, keys = two_files(w, s, "second")
    second = s.active_authority()["authority_id"]
    rotate(s, activate=False)
    _, newer = two_files(w, s, "third")
    lose(s)

    restore = ["snapshot", "restore", "-config", s.conf]
    for source in [snapshot, "-keys", old], [pack(w, "old.tar", snapshot, old)]:
        out, err = trefoil("snapshot", "inspect", *source)
        has("inspect", out, "Keys             : do not match: the key of the active CA " + second)
        has("its warning", err, "Warning: the keys do not match", NEW_CA)
        refused(["drill", "restore", *source], "cannot rebuild the cluster", "do not match")
        refused(restore[:2] + source + restore[2:], "do not match", NEW_CA, "-newCA", "Nothing was changed")
    refused(restore + [snapshot], "neither the backup nor the configured KeyManager has the keys", NEW_CA)
    refused(restore + ["-keys", old, prepared], "the key of the prepared CA " + second, "replaces that authority")
    check(not os.path.exists(s.data), "a refused restore has created the data directory")

    drilled = report("drill", "restore", snapshot, "-keys", keys)
    same("the drill", (drilled["keys"], drilled["x509_svid_verified"], drilled["jwt_svid_verified"]),
         ("match", True, True))
    trefoil(*restore, "-keys", newer, prepared)
    same("the CA with newer keys", s.start().active_authority()["authority_id"], second)
    lose(s)
    out, err = trefoil(*restore, "-keys", old, "-newCA", snapshot)
    has("-newCA", out + err, "Warning: the keys do not match", "Give each agent that cannot reconnect a new")
    check(s.start().active_authority()["authority_id"] != second, "the server signs without the key")


@test("restore-expired", slow=True)
def expired(w):
    """Expired CAs that may sign no CA handover, like those of 0.6.0: every command says so, and a restore with -config
    is refused."""
    s = w.server(server='ca_ttl = "12s" max_absence = "0"').start()
    saved = json.loads(s.cli("snapshot", "save", w.dir + "/state.snap", "-output", "json"))
    s.kill()
    snapshot, keys = w.dir + "/state.snap", shutil.copy(s.data + "/keys.json", w.dir)
    lose(s)
    until("the CAs expire", lambda: time.time() >= seconds(saved["expires_at"]), 30)
    cause = "the CAs in this backup expired at " + saved["expires_at"]

    # The commands of earlier releases keep their exit status.
    for words in (["snapshot", "inspect"], ["drill", "restore"], ["snapshot", "restore", "-dataDir", w.dir + "/plain"]):
        out, err = trefoil(*words, snapshot)
        has(words[1], out, "Usable until     : %s (this time has passed)" % saved["usable_until"])
        has("its warning", err, "Warning: " + cause, NEW_CA)
    refused(["drill", "restore", snapshot, "-keys", keys], cause)
    restore = ["snapshot", "restore", snapshot, "-keys", keys, "-config", s.conf]
    refused(restore, cause, NEW_CA, "Restore a newer backup", "-newCA")
    refused(restore + ["-dry-run"], cause)
    refused(restore[:-1] + [edited(w, s, "default.conf", ' max_absence = "0"', "")], cause, "Restore a newer backup")
    same("-newCA", report(*restore, "-newCA")["new_ca"], True)
    s.start().serves()


@test("restore-validity", slow=True)
def validity(w):
    """All commands print the same times. A backup that is past `usable_until` draws a warning, and still works."""
    s = w.server().start()
    snapshot, keys = two_files(w, s, "new")
    ca = s.active_authority()
    saved = s.cli("snapshot", "save", snapshot)
    inspected = report("snapshot", "inspect", snapshot)
    same("the report", [inspected[key] for key in ("keys", "validity", "upstream", "sha256")],
         ["not_included", "usable", False, hashlib.sha256(read(snapshot, "rb")).hexdigest()])
    same("the expiry", seconds(inspected["expires_at"]), int(ca["expires_at"]))
    check(abs(seconds(inspected["usable_until"]) + 4 * HOUR - int(ca["expires_at"])) < 60, str(inspected))
    lines = ["File SHA-256     : " + inspected["sha256"], "Keys             : not included\n",
             "Usable until     : %s (restores without bootstrapping agents again" % inspected["usable_until"]]
    has("save", saved, *lines)
    has("a restore into the running server", s.cli("snapshot", "restore", snapshot), lines[0],
        "Usable until     : %s (applies only to an offline restore)" % inspected["usable_until"])
    for words in (["snapshot", "inspect"], ["drill", "restore"], ["snapshot", "restore", "-dataDir", w.dir + "/plain"]):
        out, err = trefoil(*words, snapshot)
        has(words[1], out, *lines)
        same("its warnings", err, "")
    out, _ = trefoil("snapshot", "inspect", pack(w, "hsm.tar", snapshot, manifest={"key_manager": "pkcs11"}))
    has("inspect", out, 'Keys             : kept by KeyManager "pkcs11"')
    lose(s)

    refused(["snapshot", "restore", aged(w, snapshot, -2), "-keys", keys, "-config", s.conf],
            "the CAs in this backup are not valid before", "Correct the clock")

    # After 21 hours, a server that starts is also due to replace the CA, which agents must learn of first.
    late = aged(w, snapshot, 21)
    out, err = trefoil("drill", "restore", late, "-keys", keys)
    has("the drill", out + err, "an X509-SVID and a JWT-SVID verify", "Warning: this backup was usable until")
    out, err = trefoil("snapshot", "restore", late, "-keys", keys, "-config", s.conf, "-output", "json")
    same("the restore", (json.loads(out)["validity"], json.loads(out)["new_ca"]), ("outdated", False))
    has("its warning", err, "Warning: this backup was usable until")


def root_ca(w, name):
    path = os.path.join(w.dir, name)
    tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "30",
         "-subj", "/CN=" + name, "-keyout", path + ".key", "-out", path + ".crt", "-addext",
         "keyUsage=critical,keyCertSign")
    return UPSTREAM % (path, path)


@test("restore-upstream-checks", slow=True)
def upstream_checks(w):
    """With an upstream CA, a restore needs that CA instead of the keys."""
    upstream = root_ca(w, "root")
    s = w.server(plugins=upstream).start()
    bundle = s.cli("bundle", "show")
    snapshot, keys = two_files(w, s, "new")
    lose(s)
    old = pack(w, "old.tar", aged(w, snapshot, 10 * 24), keys)
    out, err = trefoil("drill", "restore", pack(w, "no-keys.tar", snapshot), "-config", s.conf)
    has("the drill", out, "not needed with the upstream CA", "(the upstream root CA)",
        "Signing          : not tested, because the drill does not use the upstream CA's key")
    same("its warnings", err, "")
    same("the drill with keys", report("drill", "restore", snapshot, "-keys", keys)["x509_svid_verified"], True)

    other = edited(w, s, "other.conf", upstream, root_ca(w, "other"))
    for command in "snapshot", "drill":
        refused([command, "restore", old, "-config", other], 'other.crt" does not chain to a root CA of this backup')
    refused(["snapshot", "restore", old, "-config", edited(w, s, "none.conf", upstream, "")],
            "the CAs in this backup expired", "add its UpstreamAuthority")
    expiry = seconds(report("snapshot", "inspect", snapshot)["expires_at"])
    data = read(snapshot, "rb")[:-32].replace(time.strftime("%y%m%d%H%M%SZ", time.gmtime(expiry)).encode(),
                                              b"200101000000Z")
    ended = w.write("ended.snap", data + hashlib.sha256(data).digest(), "wb")
    for command in "snapshot", "drill":
        refused([command, "restore", ended, "-config", s.conf], "the root CA in this backup expired at 2020-01-01")
    hidden = edited(w, s, "hidden.conf", w.dir + "/root.", "/run/credentials/no-such.service/root.")
    has("files of the unit", trefoil("snapshot", "restore", old, "-config", hidden, "-dry-run")[1],
        "Warning: cannot check that the upstream CA belongs to this backup")
    same("the report", report("snapshot", "restore", snapshot, "-config", s.conf)["upstream"], True)
    same("the bundle", s.start().cli("bundle", "show"), bundle)


@test("restore-external-keys", slow=True)
def external_keys(w):
    """A KeyManager that keeps its keys is asked for them."""
    s = w.server()
    edited(w, s, "server.conf", DISK, Plugin(w, "KeyManager", "kms").block)
    wanted = s.start().active_authority()["authority_id"]
    s.cli("snapshot", "save", w.dir + "/state.snap")
    s.stop()
    lose(s)
    backup = pack(w, "backup.tar", w.dir + "/state.snap", manifest={"key_manager": "kms"})
    has("the drill", trefoil("drill", "restore", backup)[0], "the drill does not use that KeyManager")
    empty = w.write("empty.conf", re.sub('KeyManager "kms" .*', Plugin(w, "KeyManager", "new").block.split("\n")[0],
                                         read(s.conf)))
    refused(["snapshot", "restore", backup, "-config", empty], 'the keys were kept by KeyManager "kms", but')
    has("the report", trefoil("snapshot", "restore", backup, "-config", s.conf)[0], "Keys             : match",
        'kept by KeyManager "kms"')
    same("the CA", s.start().active_authority()["authority_id"], wanted)


@test("restore-keys-killed", slow=True)
def killed(w):
    """After kill -9, no server starts on the directory, there is no state without keys, and the command can repeat."""
    s = w.server().start()
    wanted = s.active_authority()["authority_id"]
    backup = pack(w, "backup.tar", *two_files(w, s, "new"))
    lose(s)
    restore = ["snapshot", "restore", backup, "-config", s.conf]
    for point in "keys.sync", "keys.rename", "store.create", "store.commit", "offline.sync", "vote.sync":
        trefoil(*restore, code=-9, env=dict(os.environ, TREFOIL_FAULT=point + ":1:kill"))
        same(point + ": the keys", os.path.exists(s.data + "/keys.json"), not point.startswith("keys"))
        check(not point.startswith("keys") or not glob.glob(s.data + "/state.*"), "there is state without keys")
        same(point + ": a start", s.spawn().exit_code(), 1)
        has("its error", s.log()[-2000:], "did not finish")
    trefoil(*restore)
    same("the key files", glob.glob(s.data + "/keys*"), [s.data + "/keys.json"])
    same("the CA", s.start().active_authority()["authority_id"], wanted)


@test("restore-sources", slow=True)
def sources(w):
    """`latest`, S3 locations and pipes; a running server; and the places that a restore writes to."""
    identity, recipient = keygen(w)
    s3, env = S3Mock(), dict(os.environ, **QUIET)
    s = w.server(top=block(w, recipient) + block(w, recipient, name="offsite", destination=s3.block("prod/")),
                 env=QUIET).start()
    wanted = s.active_authority()["authority_id"]
    entry = create_entry(s, "web", "spiffe://%s/host" % TD, OWN_UID)
    for name in "local", "offsite":
        s.cli("snapshot", "backup", "-name", name)
    config = ["-identity", identity, "-config", s.conf]
    url = "s3://backups/" + s3.backups()[-1]
    for words in ["latest", "-name", "offsite"], [url]:
        inspected = report("snapshot", "inspect", *words, *config, env=env)
        same("inspect", (inspected["file"], inspected["keys"], inspected["sha256"]),
             (url, "match", hashlib.sha256(s3.objects[s3.backups()[-1]]).hexdigest()))
    refused(["snapshot", "inspect", "latest", *config], "local", "offsite", env=env)
    refused(["snapshot", "inspect", url.replace("-r", "-r9"), *config], "there is no backup", env=env)
    latest = ["latest", "-name", "local", *config]

    refused(["snapshot", "restore", *latest], "a running server uses the data directory", "-online")
    refused(["snapshot", "restore", *latest, "-dataDir", w.dir + "/trial"], "is in the data directory of a running")
    for flag, result in ("-missing-only", "create 1"), ("-online", "1 created"):
        s.cli("entry", "delete", "-entryID", entry)
        has(flag, trefoil("snapshot", "restore", *latest, flag, "-socketPath", s.sock)[0], result)
    s.kill()
    refused(["snapshot", "restore", *latest], "already contains server data")
    has("a dry run", refused(["snapshot", "restore", *latest, "-dry-run"], "already contains server data"),
        "Keys             : match")
    lose(s)

    before = tree(w.dir)
    has("a dry run", trefoil("snapshot", "restore", *latest, "-dry-run")[0],
        "Would restore    : the state to %s, and the keys to %s/keys.json" % (s.data, s.data))
    same("the dry run as JSON", report("snapshot", "restore", *latest, "-dry-run")["entries"], 1)
    check(tree(w.dir) == before, "a dry run has written something")
    os.makedirs(w.dir + "/bare/node")  # as a start without -bootstrap or a token leaves it
    w.write("bare/node/id", "31111111-2222-4333-8444-555555555555\n")
    w.write("bare/node/lock", "")
    out, err = trefoil("snapshot", "restore", backups(w)[-1], "-identity", identity, "-dataDir", w.dir + "/bare")
    has("without -config", out, "; not restored\n", "again, given the matching keys)")
    has("without -config", err, "Warning: the keys were not restored")
    check(not glob.glob(w.dir + "/bare/keys*"), "keys were written without a keys_path")
    made = report("snapshot", "restore", *latest, "-dataDir", w.dir + "/override")
    same("-dataDir", (made["data_dir"], os.listdir(s.data)), (w.dir + "/override", ["keys.json"]))
    lose(s)

    # As with DynamicUser, the data directory is a link, here to nothing. Other plugins name files that do not exist.
    os.symlink("private/data", s.data)
    incomplete = edited(w, s, "incomplete.conf", 'NodeAttestor "join_token"',
                        'NodeAttestor "x509pop" { plugin_data_file = "/run/credentials/no-such.service/pop" }\n'
                        'NodeAttestor "join_token"')
    trefoil("snapshot", "restore", url, "-identity", "/dev/stdin", "-config", incomplete, stdin=read(identity),
            env=dict(env, TMPDIR="/no-such-directory"))
    same("the mode of the keys", oct(os.stat(w.dir + "/private/data/keys.json").st_mode & 0o777), "0o600")
    same("the CA", s.start().active_authority()["authority_id"], wanted)


@test("restore-no-clear-keys")
def no_clear_keys(w):
    """No private key reaches a file unencrypted, in a drill or with an encrypting KeyManager."""
    key_file, _ = keygen(w, "keys.key")
    s = w.server().start()
    wanted = s.active_authority()["authority_id"]
    snapshot, keys = two_files(w, s, "new")
    backup, secrets = pack(w, "backup.tar", snapshot, keys), json.loads(read(keys))["keys"].values()
    lose(s)

    def check_no_secret(folder):
        found = tree(folder)
        check(any(path.endswith("keys.json") for path in found), "%s has no key file" % folder)
        for path, (_, content) in found.items():
            for secret in [*secrets, "AGE-SECRET-KEY"]:
                check(secret.encode() not in (content or b""), "%s has a private key" % path)

    # The drill dies when its key file is complete, and leaves its directory behind.
    os.mkdir(w.dir + "/scratch")
    trefoil("drill", "restore", backup, "-scratch", w.dir + "/scratch", code=-9,
            env=dict(os.environ, TREFOIL_FAULT="drill.start:1:kill"))
    check_no_secret(w.dir + "/scratch")

    edited(w, s, "server.conf", '/keys.json"', '/keys.json" encryption_key_file = "%s"' % key_file)
    refused(["snapshot", "restore", backup, "-config", edited(w, s, "lost.conf", key_file, key_file + ".lost")],
            'cannot open KeyManager "disk"', "keys.key.lost")
    check(not os.path.exists(s.data), "a refused restore has created the data directory")
    trefoil("snapshot", "restore", backup, "-config", s.conf)
    check_no_secret(s.data)
    encrypted = shutil.copy(s.data + "/keys.json", w.dir + "/encrypted.json")
    same("the CA", s.start().active_authority()["authority_id"], wanted)
    refused(["snapshot", "inspect", snapshot, "-keys", encrypted], "is encrypted")
    same("an encrypted copy", report("snapshot", "inspect", snapshot, "-keys", encrypted, "-config", s.conf)["keys"],
         "match")


@test("restore-read-only-root", needs="root")
def read_only_root(w):
    """In a pod, no directory for temporary files may be writable. With DynamicUser, the files get the owner's ID."""
    s = w.server().start()
    backup = w.write("backup.tgz", gzip.compress(read(pack(w, "backup.tar", *two_files(w, s, "new")), "rb")), "wb")
    lose(s)
    os.mkdir(s.data)
    os.chown(s.data, 61234, 61234)
    script = ('mount --bind "$0" "$0" && for d in /tmp /var/tmp; do mount --rbind $d $d && '
              'mount -o remount,bind,ro $d; done && exec env -u TMPDIR "$@"')
    for words in ["inspect", backup], ["restore", backup, "-config", s.conf]:
        has(words[0], tool("unshare", "-m", "sh", "-c", script, w.dir, SERVER, "snapshot", *words), ": match")
    same("owners", {os.stat(os.path.join(s.data, path)).st_uid for path in tree(s.data)}, {61234})


@test("restore-full-disk", needs="root")
def full_disk(w):
    """Wherever the disk fills up, the error says so, and the same command succeeds when there is space."""
    s = w.server().start()
    wanted = s.active_authority()["authority_id"]
    backup = pack(w, "backup.tar", *two_files(w, s, "new"))
    lose(s)
    os.mkdir(s.data)
    tool("mount", "-t", "tmpfs", "-o", "size=8k,mode=700", "tmpfs", s.data)
    w.mounts.append(s.data)
    w.write("data/filler", "x" * 8192)
    restore = ["snapshot", "restore", backup, "-config", s.conf]
    for size in 8, 12, 16, 20, 24, 64:
        tool("mount", "-o", "remount,size=%dk" % size, s.data)
        _, err = trefoil(*restore, code=1)
        check(re.search("no space left|disk is full", err, re.I), err)
    tool("mount", "-o", "remount,size=256m", s.data)
    trefoil(*restore)
    same("the CA", s.start().active_authority()["authority_id"], wanted)


@test("restore-unprivileged", needs="root")
def unprivileged(w):
    """A process that hides its memory can still open its own temporary files, and read a pipe of root, as with sudo."""
    identity, recipient = keygen(w)
    s = w.server(top=block(w, recipient)).start()
    s.cli("snapshot", "backup")
    lose(s)
    tool("chown", "-R", "61234", w.dir)
    for command in "drill", "snapshot":
        status, out, err = run(["setpriv", "--reuid", "61234", "--", SERVER, command, "restore", "latest", "-identity",
                                "/dev/stdin", "-config", s.conf], stdin=read(identity))
        same(out + err, (status, "Keys             : match" in out), (0, True))


@test("restore-bad-input", slow=True)
def bad_input(w):
    """Each mistake is named, and nothing is written."""
    identity, recipient = keygen(w)
    other_identity, _ = keygen(w, "other.key")
    s = w.server(top=block(w, recipient)).start()
    s.cli("snapshot", "backup")
    snapshot, keys = two_files(w, s, "new")
    lose(s)
    backup = backups(w)[-1]
    data = read(backup, "rb")
    changed = w.write("changed", data[:-100] + bytes([data[-100] ^ 1]) + data[-99:], "wb")
    good = ["-identity", identity, "-config", s.conf]
    w.write("file", "")
    os.mkdir(w.dir + "/empty")

    def with_config(name, old, new):
        return ["-identity", identity, "-config", edited(w, s, name, old, new)]
    for words, *phrases in (
            ([backup, "-config", s.conf], "is encrypted", "-identity"),
            ([backup, "-identity", other_identity, "-config", s.conf], os.path.basename(backup)),
            ([backup, "-identity", w.dir + "/missing", "-config", s.conf], "-identity", "no such file"),
            ([backup, "-identity", w.write("public", recipient), "-config", s.conf], "-identity", "public key"),
            (["-", "-identity", "/dev/stdin", "-config", s.conf], "only one of"),
            ([changed, *good], "changed", "damaged"),
            ([w.write("cut", data[:-100], "wb"), *good], "cut", "truncated"),
            ([w.dir + "/file", *good], "it is empty"),
            ([w.dir + "/empty", *good], "there is no backup"),
            ([keys, *good], "is not a snapshot file"),
            (["latest", "-identity", identity, "-dataDir", s.data], '"latest" requires -config'),
            (["s3://bucket/key", "-dataDir", s.data], "requires -config"),
            (["latest", *good, "-name", "other"], "local"),
            (["latest", *good, "-cluster", "0123"], "there is no backup"),
            ([backup, *good, "-name", "local"], "-name and -cluster choose among"),
            ([snapshot, *good, "-keys", w.dir + "/missing"], "-keys", "no such file"),
            ([snapshot, *good, "-keys", snapshot], "-keys", "unable to decode"),
            ([snapshot, *good, "-keys", w.write("empty.json", "{}")], "there are no keys"),
            ([snapshot, "-keys", keys, "-socketPath", s.sock], "-keys applies only to an offline restore"),
            ([backup, *good, "-server", "127.0.0.1:%d" % s.port], "also pass -online"),
            ([backup, *good, "-as", "n9"], "no member named 'n9'"),
            ([backup, "-dataDir", s.data, "-newCA"], "-newCA requires -config"),
            ([backup, *good, "-dataDir", s.data, "-online"], "cannot be combined with -dataDir"),
            ([backup, "-identity", identity, "-config", w.dir + "/missing"], "invalid configuration", "missing"),
            ([backup, *with_config("td.conf", TD, "other.org")], "belongs to trust domain 'example.org'"),
            ([backup, *with_config("memory.conf", DISK, 'KeyManager "memory" { plugin_data {} }')],
             'KeyManager "memory" cannot store the keys', "-newCA"),
            ([backup, *with_config("keys.conf", s.data + "/keys", w.dir + "/file/keys")], "not a directory"),
            ([backup, *good, "-dataDir", w.dir + "/file/data"], "not a directory")):
        refused(["snapshot", "restore", *words], *phrases)
        check(not os.path.exists(s.data), "%s has created the data directory" % words)
    with open(backup, "rb") as f:
        subprocess.run([SERVER, "snapshot", "restore", "-", *good], stdin=f, stdout=subprocess.DEVNULL, check=True,
                       timeout=60 * PATIENCE)
    s.start().serves()
