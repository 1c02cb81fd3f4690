# SPDX-License-Identifier: Apache-2.0
"""KeyManager "pkcs11" with SoftHSM: keys, rotation, refusals, migration and restores. t_pkcs11_faults.py has the
failures of a running HSM."""
import itertools
import json
import os
import pathlib
import re
import shutil

from cluster import Cluster
from hsm import (ALL_SLOTS, FIRST_SLOTS, KINDS, PIN, Token, Wrapper, activate, authorities, await_authorities, prepare,
                 refusal, rotate, signs)
from lib import OWN_UID, SERVER, TD, check, create_entry, free_port, has, run, same, test, tool, tree, until
from pebble import Pebble, Site, fetch
from plugin_faults import edit_config
from spire import Host

FROM_FILE = "Using a key from a file"


def command(server, *args):
    """Runs a command that reads the server's configuration. -> (status, output)"""
    status, out, err = run([SERVER, *args, "-config", server.conf], env={**os.environ, **server.env})
    check("Sanitizer" not in err, err)
    return status, out + err


class Workload:
    """A stock agent with a join token, and its workload."""

    def __init__(self, w, server):
        self.parent, self.names, self.numbers = "spiffe://%s/host" % TD, [], itertools.count()
        token = server.cli("token", "generate", "-spiffeID", self.parent).split()[1]
        self.agent = w.agent(server).start(token)
        self.is_served(server)

    def is_served(self, server):
        """A new entry gets both kinds of SVID, and the agent has attested only once."""
        self.names.append("web%d" % next(self.numbers))
        create_entry(server, self.names[-1], self.parent, OWN_UID)
        self.agent.wait_x509(*self.names)
        jwt = self.agent.jwt("x", self.names[-1])
        self.agent.api("validate", "jwt", "-audience", "x", "-svid", jwt, code=0)
        same("attestations", self.agent.log().count("Node attestation was successful"), 1)


@test("pkcs11-agent", agent=True, needs="softhsm")
def with_agent(w):
    """A stock agent continues through a restart, a rotation, a taint and a revocation."""
    token = Token(w)
    s = token.use(w.server()).start()
    workload, first = Workload(w, s), authorities(s)
    same("exit status", s.stop(), 0)
    same("authorities after a restart", authorities(s.start()), first)
    first_keys = token.ids()
    rotate(s)
    workload.is_served(s)  # so the agent has the new CA before the server's own SVID changes
    for kind, authority in zip(KINDS, first):
        s.cli("localauthority", kind, "taint", "-authorityID", authority)
    workload.agent.wait_log("Successfully rotated agent SVID", 40)
    for kind, authority in zip(KINDS, first):
        s.cli("localauthority", kind, "revoke", "-authorityID", authority)
    workload.is_served(s)
    for kind in KINDS:
        prepare(s, kind)
    same("keys", token.slots(), ALL_SLOTS)
    same("revoked keys in the token", token.ids() & first_keys, set())
    same("public keys", len(token.objects("pubkey")), len(ALL_SLOTS))
    same("key files", [path for path in tree(s.data) if "keys" in path], [])


@test("pkcs11-key-types", needs="softhsm", limit=300)
def key_types(w):
    """Each key type signs, also after a restart, and no private key can leave the token."""
    token = Token(w)
    for n, types in enumerate((("ec-p384", "rsa-4096"), ("rsa-2048", "ec-p384"))):
        s = w.server("s%d" % n, 'ca_key_type = "%s" jwt_key_type = "%s"' % types, home="s%d" % n)
        first = authorities(token.use(s, key_label_prefix="s%d" % n).start(60))
        s.stop()
        same("authorities after a restart", authorities(s.start(60)), first)
        signs(s)
    listing = token.tool("--list-objects", "--type", "pubkey")
    has("the keys", listing, "RSA 4096 bits", "RSA 2048 bits", "EC_POINT 384 bits")
    for key in token.objects():
        same("usage", key["Usage"], "sign")
        same("access", key["Access"], "sensitive, always sensitive, never extractable, local")
        check(re.fullmatch(r"s[01]:[0-9a-f-]{36}:(x509-CA|JWT-Signer)-A", key["label"]), key["label"])


@test("pkcs11-bad-settings", needs="softhsm")
def bad_settings(w):
    """`validate` and `run` name the cause, and create nothing."""
    token, s = Token(w), w.server()
    token.add("twin")
    token.add("twin")
    libc = tool("cc", "-print-file-name=libm.so.6").strip()
    for settings, text in (
        (dict(module=None), "module_path is required"),
        (dict(module="libsofthsm2.so"), "must be an absolute path"),
        (dict(module=w.dir + "/none.so"), "cannot load module_path"),
        (dict(module=token.pin_file), "cannot load module_path"),
        (dict(module=libc), "is not a PKCS #11 module"),
        (dict(token_label=None), "token_label or token_serial is required"),
        (dict(token_label="c"), "set token_label or token_serial to one of"),
        (dict(token_serial="1"), "cannot find the token"),
        (dict(token_label="twin"), "2 tokens match"),
        (dict(pin_credential="pin"), "exactly one of pin_file and pin_credential"),
        (dict(pin_file=w.dir + "/none"), "cannot read the PIN"),
        (dict(pin_file=w.write("empty", "\n")), "is empty"),
        (dict(encryption_key_file=""), "encryption_key_file is empty"),
        (dict(pin_file=w.write("lines", PIN + "\nmore\n")), "must contain only the PIN"),
        (dict(sessions=-1), "sessions must be between 1 and 256"),
        (dict(sessions=257), "sessions must be between 1 and 256"),
        (dict(key_label_prefix="x" * 65), "at most 64 bytes"),
    ):
        status, out = command(token.use(s, **settings), "validate")
        same("validate with %s: %s" % (settings, out), status, 1)
        has("validate", out, text)
        has("the log", refusal(s), text)
    serial = re.search(r'"twin" \(serial (\w+)', command(token.use(s, token_label="twin"), "validate")[1])[1]
    same("validate with a serial", command(token.use(s, token_label=None, token_serial=serial), "validate")[0], 0)
    same("validate", command(token.use(s, pin_file=w.write("crlf", "\ufeff" + PIN + "\r\n")), "validate")[0], 0)

    status, out = command(token.use(s, pin_file=None, pin_credential="hsm-pin"), "validate")
    same("validate outside of the unit", (status, "Skipped checking the PIN" in out), (0, True))
    has("the log", refusal(s), "cannot find the systemd credential")
    same("objects and data_dir", (token.ids(), os.path.exists(s.data)), (set(), False))
    shutil.copy(token.pin_file, w.dir + "/hsm-pin")
    s.env["CREDENTIALS_DIRECTORY"] = w.dir
    signs(s.start())


@test("pkcs11-wrong-pin", needs="softhsm")
def wrong_pin(w):
    """A wrong PIN costs one attempt, however often the server is restarted."""
    token, s = Token(w), w.server()
    hsm = Wrapper(token, s)
    w.write("pin", "wrong")
    has("validate", command(s, "validate")[1], "the token rejected the PIN", "CKR_PIN_INCORRECT")
    check(not os.path.exists(s.data), "validate created data_dir")
    has("the log", refusal(s), "the token rejected the PIN")
    for _ in range(3):
        w.write("pin", "wrong")  # as systemd does with a credential
        has("the log", refusal(s), "has already rejected the PIN")
    has("validate", command(s, "validate")[1], "has already rejected the PIN")
    same("logins", hsm.count("C_Login"), 2)
    os.remove(s.data + "/pkcs11-rejected-pin")
    has("the log", refusal(s), "the token rejected the PIN")

    w.write("pin", PIN)
    for flags, text in ((0x20000, "one more wrong PIN would lock the token"), (0x40000, "the token's PIN is locked")):
        hsm.set("flags", flags)
        has("the log", refusal(s), text)
    same("logins", hsm.count("C_Login"), 3)
    hsm.clear("flags")
    signs(s.start())
    check(not os.path.exists(s.data + "/pkcs11-rejected-pin"), "the record of the rejected PIN remains")


def abandoned(log):
    return re.findall(r"\w{20,}", re.search(r"abandon_authorities = \[(.*?)\]", log)[1])


@test("pkcs11-missing-keys", needs="softhsm")
def missing_keys(w):
    """The server replaces a live authority only if the configuration names it."""
    token = Token(w)
    token.add("other")
    s = token.use(w.server()).start()
    first, keys = authorities(s), token.ids()
    prepare(s, "x509")
    s.stop()
    prepared, = token.ids() - keys
    token.tool("--delete-object", "--type", "privkey", "--id", prepared)
    same("authorities without the prepared key", authorities(s.start()), first)
    s.stop()

    for settings in dict(token_label="other"), dict(key_label_prefix="other"):
        has("the log", refusal(token.use(s, **settings)), "the token lacks keys that this node signs with")
    same("authorities with the right token", authorities(token.use(s).start()), first)
    s.stop()
    jwt_key, = (key["ID"] for key in token.objects() if "JWT" in key["label"])
    token.tool("--delete-object", "--type", "privkey", "--id", jwt_key)
    same("missing authorities", abandoned(refusal(s)), first[1:])
    refusal(token.use(s, abandon_authorities=first[:1]))
    second = authorities(token.use(s, abandon_authorities=first[1:]).start())
    same("which authorities stay", [a == b for a, b in zip(first, second)], [True, False])
    signs(s)
    s.stop()
    has("the log", refusal(token.use(s, token_label="other", abandon_authorities=first[1:])), "the token lacks keys")


def crash_in_prepare(server, point):
    server.env["TREFOIL_FAULT"] = point + ":1:kill"
    server.start()
    del server.env["TREFOIL_FAULT"]
    server.cli("localauthority", "x509", "prepare", code=None)
    same("exit status", server.exit_code(), -9)


@test("pkcs11-crashes", needs="softhsm")
def crashes(w):
    """SIGKILL during a rotation loses no key, leftovers are limited and later destroyed, and foreign keys stay."""
    token, s = Token(w), w.server()
    hsm = Wrapper(token, s)
    prepared = prepare(s.start(), "x509")
    first = authorities(s)
    s.stop()
    label, = (key["label"] for key in token.objects() if key["label"].endswith("x509-CA-B"))
    foreign = {"01", "02" * 24}
    for key_id in foreign:
        token.tool("--keypairgen", "--key-type", "EC:prime256v1", "--label", label, "--id", key_id)

    for _ in range(5):
        crash_in_prepare(s, "pkcs11.generated")
    same("keys: three in use and three leftovers", len(token.ids() - foreign), 6)
    same("the prepared authority", authorities(s.start(), "prepared")[0], prepared)
    s.stop()
    crash_in_prepare(s, "pkcs11.noted")
    newer = authorities(s.start(), "prepared")[0]
    check(newer not in (None, prepared), "the noted authority is lost")
    same("authorities", authorities(s), first)
    activate(s, "x509", newer)
    signs(s)

    hsm.set("C_DestroyObject", "fail 0x1b")
    prepare(s, "jwt")
    has("the log", s.log(), "Cannot destroy an unused key", "CKR_ACTION_PROHIBITED")
    hsm.clear("C_DestroyObject")
    prepare(s, "jwt")
    for kind in "privkey", "pubkey":
        ids = {key["ID"] for key in token.objects(kind)}
        same(kind + " objects", (len(ids - foreign), ids & foreign), (len(ALL_SLOTS), foreign))


@test("pkcs11-from-disk", agent=True, needs="softhsm")
def from_disk(w):
    """A single server moves from KeyManager "disk" to the HSM, and its agent continues."""
    token, s = Token(w), w.server().start()
    workload, first, path = Workload(w, s), authorities(s), s.data + "/keys.json"
    s.stop()
    content = pathlib.Path(path).read_bytes()
    has("the log", refusal(token.use(s)), "set previous_keys_path")
    has("the log", refusal(token.use(s, previous_keys_path=token.pin_file)), "cannot read previous_keys_path")
    same("authorities", authorities(token.use(s, previous_keys_path=path).start()), first)
    has("the log", s.log(), FROM_FILE)
    workload.is_served(s)
    prepared = [prepare(s, kind) for kind in KINDS]
    s.kill()
    s.start()
    workload.is_served(s)
    for kind, authority in zip(KINDS, prepared):
        activate(s, kind, authority)
    s.stop()
    same("the key file", pathlib.Path(path).read_bytes(), content)
    os.remove(path)
    same("authorities without the file", authorities(s.start()), prepared)
    workload.is_served(s)


@test("pkcs11-from-encrypted-disk", needs="softhsm")
def from_encrypted_disk(w):
    token, s, key = Token(w), w.server(), w.dir + "/key.txt"
    tool(SERVER, "snapshot", "keygen", key)
    edit_config(s, "keys_path", 'encryption_key_file = "%s" keys_path' % key)
    first, path = authorities(s.start()), s.data + "/keys.json"
    s.stop()
    has("the log", refusal(token.use(s, previous_keys_path=path)), "cannot read previous_keys_path", "encrypted")
    same("validate", command(s, "validate")[0], 1)
    same("authorities", authorities(token.use(s, previous_keys_path=path, encryption_key_file=key).start()), first)
    signs(s)


@test("pkcs11-cluster", agent=True, needs="softhsm", limit=300)
def cluster(w):
    """Three nodes move to one token, one at a time. Each touches only its own keys."""
    token, c = Token(w), Cluster(w)
    workload = Workload(w, c.nodes[0])
    for node in c.nodes:
        await_authorities(node)
        first = authorities(node)
        node.stop()
        same("authorities", authorities(token.use(node, previous_keys_path=node.data + "/keys.json").start()), first)
        c.leader()
    for node in c.nodes:
        rotate(node)
        os.remove(node.data + "/keys.json")
    workload.is_served(c.nodes[0])
    before = token.ids()
    same("keys", len(before), 6)
    for _ in range(2):
        prepare(c.nodes[1], "x509")
    same("keys that remain", (before - token.ids(), len(token.ids())), (set(), 7))
    active = [authorities(node) for node in c.nodes]
    for node in c.nodes:
        node.kill()
    for node in c.nodes:
        token.use(node).spawn()
    for node, expected in zip(c.nodes, active):
        until("the node listens", node.listens, 30)
        same("authorities", authorities(node), expected)
        signs(node)
    workload.is_served(c.nodes[0])

    node = c.nodes[0]
    node.stop()
    lost = abandoned(refusal(token.use(node, key_label_prefix="other")))
    same("missing authorities", lost, active[0])
    token.use(node, key_label_prefix="other", abandon_authorities=lost).start()
    await_authorities(node)
    same("authorities that were not replaced", set(authorities(node)) & set(lost), set())
    workload.is_served(node)


def lose_and_restore(server, backup, identity, *flags):
    """Deletes the data directory, and restores a backup. -> (status, output)"""
    if server.alive():
        server.kill()
    shutil.rmtree(server.data, ignore_errors=True)
    return command(server, "snapshot", "restore", backup, "-identity", identity, *flags)


def with_backups(w, token=None):
    """-> a running server, the identity file, and a function that takes a backup and returns a copy of it"""
    identity, directory = w.dir + "/identity.txt", pathlib.Path(w.dir, "backups")
    directory.mkdir()
    recipient = re.search(r"age1\w+", tool(SERVER, "snapshot", "keygen", identity))[0]
    s = w.server(top='backup "b" { interval = "1h" recipients = ["%s"] directory = "%s" }' % (recipient, directory))
    (token.use(s) if token else s).start()

    def back_up(name):
        path = re.search(r"/\S+\.tar\.age", s.cli("snapshot", "backup"))[0]
        return shutil.copy(path, w.dir + "/" + name)
    return s, identity, back_up


@test("pkcs11-total-loss", agent=True, needs="softhsm age")
def total_loss(w):
    """A backup has no keys. With the token, it restores the server, and the agent continues."""
    token = Token(w)
    token.add("other")
    s, identity, back_up = with_backups(w, token)
    workload = Workload(w, s)
    rotate(s)
    workload.is_served(s)
    active, backup = authorities(s), back_up("backup")
    members = tool("sh", "-c", 'age -d -i "$0" "$1" | tar t', identity, backup).split()
    check("state.snap" in members and "keys.json" not in members, members)
    for label, expected, text in (("other", 1, "does not have them"), ("none", 0, "cannot check that the HSM has"),
                                  (token.label, 0, "match, usable until")):
        status, out = command(token.use(s, token_label=label), "drill", "restore", backup, "-identity", identity)
        same("a drill with the token %s: %s" % (label, out), (status, text in out), (expected, True))
    status, out = lose_and_restore(token.use(s, token_label="other"), backup, identity)
    same("a restore with another token: " + out, status, 1)
    has("the remedy", out, "Configure the KeyManager as it was")
    status, out = lose_and_restore(token.use(s), "latest", identity)
    same("restore: " + out, status, 0)
    same("authorities", authorities(s.start()), active)
    workload.is_served(s)


@test("pkcs11-loss-during-move", agent=True, needs="softhsm age")
def loss_during_move(w):
    """Until the HSM has all keys, backups include the others. Each stage of the move restores without the key file."""
    token, key = Token(w), w.dir + "/key.txt"
    token.add("other")
    tool(SERVER, "snapshot", "keygen", key)
    s, identity, back_up = with_backups(w)
    workload, first, copy = Workload(w, s), authorities(s), pathlib.Path(s.data, "takeover-keys.json")
    disk = pathlib.Path(s.conf).read_text()

    def keys_in(backup):
        listing = tool("sh", "-c", 'age -d -i "$0" "$1" | tar t', identity, backup).split()
        text = tool("sh", "-c", 'age -d -i "$0" "$1" | tar xO keys.json', identity, backup) \
            if "keys.json" in listing else '{"keys": {}}'
        return sorted(json.loads(text)["keys"])

    def restores(backup, *flags):
        status, out = lose_and_restore(s, backup, identity, *flags)
        same("restore: " + out, status, 0)
        same("active authorities", authorities(s.start()), first)
        del workload.names[1:]  # these entries are newer than the backups
        workload.is_served(s)
        return out

    before = back_up("before")
    s.stop()
    token.use(s, previous_keys_path=s.data + "/keys.json").start()
    has("the backup", s.cli("snapshot", "backup"), "included, except those in the HSM")
    moved = back_up("moved")
    prepared = [prepare(s, kind) for kind in KINDS]
    mixed = back_up("mixed")
    same("keys in the backups", [keys_in(moved), keys_in(mixed)], [FIRST_SLOTS] * 2)
    has("the backup", tool(SERVER, "snapshot", "inspect", mixed, "-identity", identity), 'kept by KeyManager "pkcs11"')
    for backup, text in (moved, "an X509-SVID and a JWT-SVID verify"), (mixed, "match, usable until"):
        status, out = command(s, "drill", "restore", backup, "-identity", identity)
        same("drill: " + out, (status, text in out), (0, True))

    token.use(s)
    for backup in before, moved:
        has("restore", restores(backup), "Keys restored to : %s" % copy)
    same("the mode of the restored keys", copy.stat().st_mode & 0o777, 0o600)

    # If the token is lost too, the prepared authorities are gone, but agents still trust the active ones.
    for configure in lambda: token.use(s, token_label="other"), lambda: pathlib.Path(s.conf).write_text(disk):
        configure()
        status, out = lose_and_restore(s, mixed, identity)
        same("a restore without the token: " + out, (status, "-newCA" in out), (1, True))
        restores(mixed, "-newCA")

    token.use(s, encryption_key_file=key)
    restores(mixed)
    same("prepared authorities", authorities(s, "prepared"), prepared)
    check(copy.read_bytes().startswith(b"age-encryption.org/v1"), "the restored keys are not encrypted")
    same("keys in the next backup", keys_in(back_up("restored")), FIRST_SLOTS)
    for kind, authority in zip(KINDS, prepared):
        activate(s, kind, authority)
        prepare(s, kind)
    until("the restored keys are deleted", lambda: not copy.exists(), 10)
    same("keys in a backup after the move", keys_in(back_up("after")), [])


@test("pkcs11-older-backup", needs="softhsm")
def older_backup(w):
    """A node that is restored from an older backup keeps the keys of newer backups, until they must have expired."""
    token = Token(w)
    s, identity, back_up = with_backups(w, token)
    first, older = authorities(s), back_up("older")
    rotate(s)
    second, newer, keys = authorities(s), back_up("newer"), token.ids()
    same("restore", lose_and_restore(s, older, identity)[0], 0)
    same("authorities", authorities(s.start()), first)
    for _ in range(2):
        prepare(s, "x509")
    same("keys that were destroyed, and added", (keys - token.ids(), len(token.ids() - keys)), (set(), 1))

    same("restore", lose_and_restore(s, newer, identity)[0], 0)
    s.env["TREFOIL_SET"] = "pkcs11.foreign_key_s=0"
    same("authorities", authorities(s.start()), second)
    prepare(s, "x509")
    same("keys", token.slots(), ALL_SLOTS)
    signs(s)

    status, out = lose_and_restore(s, older, identity)
    same("a restore whose key was destroyed: " + out, status, 1)
    same("restore with -newCA", lose_and_restore(s, older, identity, "-newCA")[0], 0)
    same("keys that the restore did not abandon", abandoned(refusal(token.use(s, key_label_prefix="other"))), first[1:])
    same("which authorities stay", [a == b for a, b in zip(first, authorities(token.use(s).start()))], [False, True])
    signs(s)


@test("pkcs11-rollback", needs="softhsm")
def rollback(w):
    """A data directory that is rolled back, as with a virtual machine, does not destroy the newer keys."""
    token = Token(w)
    s = token.use(w.server()).start()
    s.stop()
    shutil.copytree(s.data, w.dir + "/older")
    rotate(s.start())
    active, keys = authorities(s), token.ids()
    s.stop()
    os.rename(s.data, w.dir + "/newer")
    os.rename(w.dir + "/older", s.data)
    for _ in range(2):
        prepare(s.start(), "x509")
        s.stop()
    same("keys that were destroyed, and added", (keys - token.ids(), len(token.ids() - keys)), (set(), 1))
    same("warnings", s.log().count("newer than the data directory"), 1)
    shutil.rmtree(s.data)
    os.rename(w.dir + "/newer", s.data)
    same("authorities", authorities(s.start()), active)


@test("pkcs11-import", cli=True, needs="softhsm")
def import_spire(w):
    """SPIRE's keys sign until they are rotated, and then the server deletes its copy of them."""
    token, s = Token(w), Host(w).start(60)
    who, _ = w.attest(s, "agent")
    first, copy = authorities(s), s.data + "/takeover-keys.json"
    s.stop()
    key = w.dir + "/key.txt"
    tool(SERVER, "snapshot", "keygen", key)
    status, out = command(token.use(s, encryption_key_file=key), "import", "spire", "-keys", s.data + "/keys.json")
    same("import: " + out, (status, "memory" in out), (0, False))
    check(pathlib.Path(copy).read_bytes().startswith(b"age-encryption.org/v1"), "the imported keys are not encrypted")
    same("authorities", authorities(s.runs(SERVER)), first)
    who = s.renew(who, "renewed")
    rotate(s)
    s.stop()
    check(s.start().accepts(who) and os.path.exists(copy), "the agent or the imported keys are gone")
    for kind in KINDS:
        prepare(s, kind)
    until("the imported keys are deleted", lambda: not os.path.exists(copy), 10)
    same("keys", token.slots(), ALL_SLOTS)


@test("pkcs11-acme", needs="softhsm pebble", limit=150)
def acme(w):
    """TLS cannot wait for an HSM, so the ACME keys stay in data_dir."""
    token, port = Token(w), free_port()
    pebble = Pebble(w, port, 3600)
    s = token.use(Site(w, port, pebble.ca, pebble.url).server).start()
    s.wait_log("Bundle endpoint certificate obtained", 60)
    check(fetch(port, pebble.root(w))["keys"], "the bundle is empty")
    same("keys", token.slots(), FIRST_SLOTS)
