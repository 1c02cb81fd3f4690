# SPDX-License-Identifier: Apache-2.0
"""KeyManager "disk" with an encryption key: no key is lost, none stays unencrypted, and no mistake creates a new CA."""
import base64
import glob
import json
import os
import pathlib
import re
import shutil

from encrypted_keys import authorities, configure, keygen, read, with_key
from lib import SERVER, STOCK_SERVER, check, has, run, same, test, tool, tree
from small_disks import small_disks
from spire import MEMORY, Host, Served

AGE = b"age-encryption.org/v1\n"
SERVICE_USER = 4711


def after_start(s):
    """Starts and stops the server. -> its authorities"""
    found = authorities(s.start())
    same("exit status", s.stop(), 0)
    return found


def unencrypted(folder):
    """The files that have a PKCS#8 P-256 key, in base64 or as DER. The peer key is not encrypted."""
    prefix = "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEH"
    return sorted(path for path, (_, content) in tree(folder).items()
                  if content and (prefix.encode() in content or base64.b64decode(prefix) in content) and
                  not re.search(r"(^|/)node/", path))


def validate(s, *wrapper, env=None):
    status, out, err = run([*wrapper, s.argv[0], "validate", "-config", s.conf], env=env)
    return status, out + err


def fails_to_start(s, *phrases):
    since = s.mark() if s.child else 0
    same("exit status of run", s.spawn().exit_code(), 1)
    has("the log", s.log(since), *phrases)


def is_refused(s, *phrases):
    """Both `validate` and `run` fail, and neither changes a file."""
    before = tree(s.data)
    status, text = validate(s, env={**os.environ, **s.env})
    same("exit status of validate: " + text, status, 1)
    has("validate", text, *phrases)
    fails_to_start(s, *phrases)
    check(tree(s.data) == before, "files have changed at %r" % (phrases,))


@test("keys-encrypted-lifecycle")
def lifecycle(w):
    s = w.server()
    path, first = s.data + "/keys.json", after_start(s)
    (old, recipient), (new, _) = keygen(w, "old"), keygen(w, "new")
    shutil.copy(path, path + ".tmp")
    shutil.copy(path, path + ".spire")
    same("unencrypted files", unencrypted(s.data), ["keys.json", "keys.json.spire", "keys.json.tmp"])

    same("validate", validate(with_key(s, old))[0], 0)
    check(not read(path).startswith(AGE), "validate has converted the file")
    same("the authorities after the conversion", authorities(s.start()), first)
    has("the log", s.log(), "Encrypted a key file", recipient)
    s.cli("localauthority", "x509", "prepare")
    s.cli("localauthority", "jwt", "prepare")
    same("unencrypted files", unencrypted(s.data), [])
    s.stop()

    both = w.write("both", read(new) + read(old), "wb")
    same("the authorities after a key rotation", after_start(with_key(s, both)), first)
    has("the log", s.log(), "Encrypted a key file with the new encryption key")
    is_refused(with_key(s, old), "wrong encryption key")
    same("the authorities with only the new key", after_start(with_key(s, new)), first)

    same("the authorities after the decryption", after_start(with_key(s, new, "encrypt = false")), first)
    same("keys", sorted(json.loads(read(path))["keys"]), ["JWT-Signer-A", "JWT-Signer-B", "x509-CA-A", "x509-CA-B"])
    same("unencrypted files", unencrypted(s.data), ["keys.json", "keys.json.spire"])
    same("the authorities without a key", after_start(configure(s)), first)


@test("keys-encrypted-killed", slow=True)
def killed(w):
    """A kill at each step of an encryption, a key rotation and a decryption leaves the previous file."""
    s = w.server()
    path, first = s.data + "/keys.json", after_start(s)
    (old, _), (new, _) = keygen(w, "old"), keygen(w, "new")
    both = w.write("both", read(new) + read(old), "wb")
    for key, more, points in ((old, "", "encrypt sync rename"), (both, "", "encrypt sync rename"),
                              (new, "encrypt = false", "sync rename")):
        before, exposed = read(path), unencrypted(s.data)
        with_key(s, key, more)
        for point in points.split():
            s.env = {"TREFOIL_FAULT": "keys.%s:1:kill" % point}
            fails_to_start(s, "the key process has exited")
            same("the file after a kill at " + point, read(path), before)
            same("unencrypted files", unencrypted(s.data), ["keys.json.tmp"] if more else exposed)
        s.env = {}
        if more:  # the operator reconsiders, and the unencrypted temporary file must go
            with_key(s, key)
        same("the authorities", after_start(s), first)
        same("unencrypted files", unencrypted(s.data), [])
        same("key files", glob.glob(path + "*"), [path])


@test("keys-encrypted-refusals", slow=True)
def refusals(w):
    (key, recipient), (other, _) = keygen(w, "key"), keygen(w, "other")
    s = with_key(w.server(), key)
    path, first = s.data + "/keys.json", after_start(s)
    whole, secret = read(path), read(key).decode().split()[-1]
    for bad, *phrases in (
            (other, "wrong encryption key", "add the key that encrypted the file"),
            (w.dir + "/missing", "cannot load encryption_key_file", "no such file", "snapshot keygen"),
            (w.write("empty", ""), "contains no private key"),
            (w.write("hex", bytes(range(32)).hex()), "AGE-SECRET-KEY-1", "snapshot keygen"),
            (w.write("binary", bytes(range(32)), "wb"), "snapshot keygen"),
            (w.write("public", recipient), "a public key"),
            (w.write("cut", secret[:-1]), "incomplete"),
            (w.dir, "is a directory"),
            ("", "encryption_key_file is empty"),
            (secret, "contains the private key itself")):
        is_refused(with_key(s, bad), *phrases)
    check(secret[20:-1] not in s.log(), "the log has the private key")
    is_refused(configure(s), "no encryption key is configured", "encrypt = false")
    is_refused(configure(s, 'encryption_keyfile = "%s"' % key), "encryption_keyfile", "is unknown")
    is_refused(configure(s, "encrypt = true"), "requires encryption_key_file")
    is_refused(with_key(s, key, 'encryption_key_credential = "k"'), "both set")
    is_refused(configure(s, 'encryption_key_credential = "%s"' % key), "for a path, use encryption_key_file")

    with_key(s, key)
    for damaged in whole[:-1], b"", b"b" + whole[1:], whole[:-40] + bytes([whole[-40] ^ 1]) + whole[-39:]:
        w.write(path, damaged, "wb")
        is_refused(s, "damaged", "restore a backup")
    w.write(path, whole, "wb")
    same("the authorities", after_start(s), first)

    # A new node must not take an unreadable file for another server's, and create a CA in a second file.
    shutil.rmtree(s.data)
    os.mkdir(s.data)
    w.write(path, whole, "wb")
    is_refused(with_key(s, other), "wrong encryption key")


@test("keys-encrypted-credential")
def credential(w):
    os.mkdir(w.dir + "/credentials")
    s = configure(w.server(env={"CREDENTIALS_DIRECTORY": w.dir + "/credentials"}),
                  'encryption_key_credential = "trefoil-test-keys"')
    is_refused(s, "add LoadCredential=trefoil-test-keys:PATH")
    keygen(w, "credentials/trefoil-test-keys")
    after_start(s)
    same("unencrypted files", unencrypted(s.data), [])
    status, text = validate(s)
    same("validate outside the unit: " + text, status, 0)
    has("validate", text, "systemd provides the credential only to the service")
    s.env = {}
    fails_to_start(s, "cannot find the systemd credential", "add LoadCredential=", "set CREDENTIALS_DIRECTORY")


@test("keys-encrypted-replaced-credential", needs="root")
def replaced_credential(w):
    """`validate` must fail before a restart discards the only copy of the key, which is the running unit's."""
    small_disks(w)  # for the mount namespace
    tool("mount", "-t", "tmpfs", "tmpfs", "/run")
    unit, store, name = "/run/credentials/trefoil.service", "/run/credstore", "trefoil-test-keys"
    for folder in unit, store:
        os.makedirs(folder)
    shutil.copy(keygen(w, name)[0], unit)
    s = configure(w.server(env={"CREDENTIALS_DIRECTORY": unit}), 'encryption_key_credential = "%s"' % name)
    after_start(s)
    status, text = validate(s)
    check(status == 0 and "Skipped" not in text, "validate with the unit's copy: " + text)
    tool(SERVER, "snapshot", "keygen", "%s/%s" % (store, name))
    status, text = validate(s)
    same("validate with a replaced key: " + text, status, 1)
    has("validate", text, "wrong encryption key", store)


@test("keys-encrypted-warnings")
def warnings(w):
    key, recipient = keygen(w, "key")
    s = w.server(top='backup "b" { interval = "1h" recipients = ["%s"] directory = "%s/b" }' % (recipient, w.dir))
    os.makedirs(s.data + "/sub")
    misplaced, shared = "The encryption key is in data_dir or next to keys_path", "also decrypts backups"
    text = validate(with_key(s, keygen(w, "good")[0]))[1]
    check("The encryption key" not in text, "a warning without a reason: " + text)
    has("validate", validate(with_key(s, key))[1], shared)
    has("validate", validate(with_key(s, shutil.copy(key, s.data + "/sub")))[1], misplaced)
    w.write(s.conf, pathlib.Path(s.conf).read_text().replace(s.data + "/keys.json", w.dir + "/keys.json"))
    os.symlink(w.write("target.json", "{}"), w.dir + "/keys.json")
    has("the log", with_key(s, key).start().log(), misplaced, shared, "was a symbolic or hard link")


@test("keys-encrypted-beside", slow=True)
def beside(w):
    """Another server's file at keys_path stays as it is, and the file next to it is encrypted."""
    s = w.server()
    after_start(s)
    path = s.data + "/keys.json"
    theirs = json.dumps({"keys": json.loads(read(path))["keys"]}).encode()
    shutil.rmtree(s.data)
    os.mkdir(s.data)
    os.chmod(w.write(path, theirs, "wb"), 0o600)
    key, warning = keygen(w, "key")[0], "Another server's key file stays unencrypted"
    has("validate", validate(with_key(s, key))[1], warning)
    first = after_start(s)
    has("the log", s.log(), warning)
    same("the other server's file", read(path), theirs)
    same("unencrypted files", unencrypted(s.data), ["keys.json"])
    is_refused(configure(s), "no encryption key is configured", "keys.json.trefoil-")
    is_refused(with_key(s, keygen(w, "other")[0]), "wrong encryption key", "keys.json.trefoil-")
    same("the authorities", after_start(with_key(s, key)), first)


@test("keys-encrypted-lost-key", slow=True)
def lost_key(w):
    """A backup restores the CAs under a new encryption key."""
    identity, recipient = keygen(w, "backup")
    s = w.server(top='backup "b" { interval = "1h" recipients = ["%s"] directory = "%s/b" }' % (recipient, w.dir))
    first = authorities(with_key(s, keygen(w, "lost")[0]).start())
    s.cli("snapshot", "backup")
    s.stop()
    os.unlink(w.dir + "/lost")
    is_refused(with_key(s, keygen(w, "new")[0]), "if that key is lost")
    os.rename(s.data, w.dir + "/away")
    tool(SERVER, "snapshot", "restore", "latest", "-identity", identity, "-config", s.conf)
    same("the authorities", after_start(s), first)
    same("unencrypted files", unencrypted(w.dir), [])


@test("keys-encrypted-full-disk", needs="root")
def full_disk(w):
    volume = w.dir + "/volume"
    small_disks(w, volume)
    tool("mount", "-o", "remount,size=64k", volume)
    s, path = w.server(), volume + "/keys.json"
    w.write(s.conf, pathlib.Path(s.conf).read_text().replace(s.data + "/keys.json", path))
    first, before = after_start(s), read(path)
    run(["dd", "if=/dev/zero", "of=%s/filler" % volume, "bs=4096", "count=32"])
    fails_to_start(with_key(s, keygen(w, "key")[0]), "cannot encrypt the key file", "no space left on device")
    same("files", sorted(os.listdir(volume)), ["filler", "keys.json"])
    same("the file", read(path), before)
    os.unlink(volume + "/filler")
    same("the authorities", after_start(s), first)
    same("unencrypted files", unencrypted(volume), [])


@test("keys-encrypted-unreadable", needs="root")
def unreadable(w):
    """The key belongs to root, and the server runs as another user."""
    key = keygen(w, "key")[0]
    s = with_key(w.server(home="home"), key)
    after_start(s)
    os.chmod(w.dir, 0o755)
    tool("chown", "-R", str(SERVICE_USER), w.dir + "/home")
    s.argv[0] = shutil.copy(SERVER, w.dir + "/trefoil")
    status, text = validate(s, "setpriv", "--reuid", str(SERVICE_USER))
    same("validate as the server's user: " + text, status, 1)
    has("validate", text, "this user cannot read", "give this user read access")
    status, text = validate(s, "setpriv", "--reuid", str(SERVICE_USER + 1))
    same("validate as a third user: " + text, status, 0)
    s.argv[:0] = "setpriv", "--reuid", str(SERVICE_USER)
    fails_to_start(s, "cannot load encryption_key_file", "permission denied", "read access")


@test("keys-encrypted-stock-age", needs="age")
def stock_age(w):
    key = w.dir + "/key"
    tool("age-keygen", "-o", key)
    s = w.server()
    path, first = s.data + "/keys.json", after_start(s)
    plain = read(path).decode()
    after_start(with_key(s, key))
    same("what age decrypts", tool("age", "-d", "-i", key, path), plain)
    tool("age", "-e", "-i", key, "-o", path, w.write("plain", plain))
    same("the authorities in a file that age wrote", after_start(s), first)
    tool("age", "-e", "-i", key, "--armor", "-o", path, w.dir + "/plain")
    fails_to_start(s, "is an armored age file", "without --armor")


@test("keys-encrypted-import-export", limit=240, agent=True, cli=True)
def import_export(w):
    s = Host(w).start(60)
    served, key = Served(w, s, "agent"), keygen(w, "key")[0]
    s.stop()
    with_key(s, w.dir + "/missing")
    before = tree(s.data)
    has("the refusal", s.command("import", code=1), "encryption_key_file")
    check(tree(s.data) == before, "a refused import has changed a file")
    with_key(s, key).command("import")
    same("SPIRE's file after the import", tree(s.data)["keys.json"], before["keys.json"])
    same("unencrypted files after the import", unencrypted(s.data), ["keys.json"])
    s.runs(SERVER)
    same("unencrypted files after the start", unencrypted(s.data), [])
    s.prepare("x509")
    served.goes_on(s)
    active = authorities(s)
    s.stop()
    s.remove("datastore.sqlite3*")
    has("the report", s.command("export"), "keys.json is unencrypted")
    same("unencrypted files after the export", unencrypted(s.data), ["keys.json"])
    same("SPIRE's authorities", authorities(s.runs(STOCK_SERVER)), active)
    served.goes_on(s)


@test("keys-encrypted-publish", limit=240, agent=True, cli=True)
def publish(w):
    """The keys of `import spire -publish` wait in a file of their own."""
    s = Host(w, keys=MEMORY).start(60)
    s.edit(re.escape(MEMORY), 'KeyManager "disk" { plugin_data { keys_path = "%s/keys.json" } }' % s.data)
    made = json.loads(with_key(s, keygen(w, "key")[0]).command("import", "-publish", "-output", "json"))
    check(read(s.data + "/takeover-keys.json").startswith(AGE), "the published keys are not encrypted")
    s.move()
    same("the authorities", authorities(s), [made["x509_authority_id"], made["jwt_authority_id"]])
    same("unencrypted files", unencrypted(s.data), [])
