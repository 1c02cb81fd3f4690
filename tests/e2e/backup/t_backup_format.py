# SPDX-License-Identifier: Apache-2.0
"""The backup file format from outside: `snapshot keygen`, `snapshot save -recipient`, and stock age and tar."""
import gzip
import json
import os
import pathlib
import pty
import subprocess
import tarfile

from lib import OWN_UID, PATIENCE, SERVER, TD, check, create_entry, has, run, same, test, tool


def keygen(world, name):
    """Returns the path of the private key, and the public key."""
    path = os.path.join(world.dir, name)
    printed = json.loads(tool(SERVER, "snapshot", "keygen", path, "-output", "json"))
    same("the file", printed["file"], path)
    return path, printed["recipient"]


def server_with_entry(world):
    server = world.server().start()
    create_entry(server, "web", "spiffe://%s/node" % TD, OWN_UID)
    return server


def save_to(stdout, server, *flags):
    """Runs `snapshot save -`, and returns its exit status and standard error."""
    done = subprocess.run([SERVER, "snapshot", "save", "-", "-socketPath", server.sock, *flags], stdout=stdout,
                          stderr=subprocess.PIPE, stdin=subprocess.DEVNULL, text=True, timeout=60 * PATIENCE)
    return done.returncode, done.stderr


def fails(what, done, *phrases):
    same(what + ": exit status", done[0], 1)
    has(what, done[-1], *phrases)


@test("snapshot-keygen")
def snapshot_keygen(world):
    path, recipient = keygen(world, "key.txt")
    text = pathlib.Path(path).read_text()
    same("the mode", os.stat(path).st_mode & 0o777, 0o600)
    has("the file", text, "# public key: %s\nAGE-SECRET-KEY-1" % recipient)

    fails("an existing file", run([SERVER, "snapshot", "keygen", path]), "already exists")
    same("the first key", pathlib.Path(path).read_text(), text)
    os.symlink("target", world.dir + "/link")
    fails("a dangling link", run([SERVER, "snapshot", "keygen", world.dir + "/link"]), "already exists")
    fails("no directory", run([SERVER, "snapshot", "keygen", world.dir + "/no/key"]), "no such file or directory")
    fails("no file", run([SERVER, "snapshot", "keygen"]), "snapshot keygen FILE")
    same("the files", sorted(os.listdir(world.dir)), ["key.txt", "link"])

    printed = tool(SERVER, "snapshot", "keygen", world.dir + "/other.txt")
    has("the output", printed, "Public key : age1", "`recipients`", "encryption_key_file")
    check("AGE-SECRET" not in printed and recipient not in printed, "the output has the wrong key: " + printed)

    status, out, err = run([SERVER, "snapshot", "keygen", "-"])
    same("standard output", (status, out.count("\n"), out.count("\nAGE-SECRET-KEY-1")), (0, 2, 1))
    same("standard error", err, "Public key: %s\n" % out.split()[3])
    redirect = ["sh", "-c", 'umask 022; "$0" snapshot keygen - > "$1"', SERVER]
    has("a public file", run(redirect + [world.dir + "/public.txt"])[2], "all users can read")
    fails("a full disk", run(redirect + ["/dev/full"]), "no space left on device")


@test("snapshot-save-recipient", slow=True)
def snapshot_save_recipient(world):
    server = server_with_entry(world)
    (key, first), (_, second) = keygen(world, "1.txt"), keygen(world, "2.txt")
    folder = pathlib.Path(world.dir, "backups")
    folder.mkdir()
    path = folder / "state.tar.age"

    for flags, stanzas in ([first], 1), ([first + ", " + second], 2), ([first, "-recipient", second + "\r\n"], 2):
        printed = json.loads(server.cli("snapshot", "save", str(path), "-output", "json", "-recipient", *flags))
        data = path.read_bytes()
        same("the result", (printed["entries"], data[:22], data.count(b"\n-> X25519 ")),
             (1, b"age-encryption.org/v1\n", stanzas))
        same("the size", printed["bytes"], len(data))
        check(TD.encode() not in data, "the file contains the trust domain")
    same("the directory", (os.listdir(folder), path.stat().st_mode & 0o777), (["state.tar.age"], 0o600))

    private_key = pathlib.Path(key).read_text().split()[-1]
    for value, phrase in (("", "-recipient is empty"), (first[:-1], "incomplete"), (key, "expected the key itself"),
                          (first + ",x", '"x" is not an age public key'), (private_key, "this is a private key"),
                          (",".join([first] * 669), "too many")):
        done = server.cli("snapshot", "save", str(path), "-recipient", value, code=None)
        fails(phrase, done, phrase)
        check(private_key not in done[2], "the error quotes the private key")
        same("the previous file", (os.listdir(folder), path.read_bytes()), (["state.tar.age"], data))

    with open(path, "wb") as out:
        status, err = save_to(out, server, "-recipient", first)
    same("standard output", (status, path.read_bytes()[:22]), (0, b"age-encryption.org/v1\n"))
    has("the summary", err, "Entries")
    with open("/dev/full", "wb") as out:
        fails("a full disk", save_to(out, server, "-recipient", first), "no space left on device")
    controller, terminal = pty.openpty()
    try:
        fails("a terminal", save_to(terminal, server, "-recipient", first), "binary data to a terminal")
        fails("a terminal, unencrypted", save_to(terminal, server), "binary data to a terminal")
    finally:
        os.close(terminal)
        os.close(controller)


@test("age-files-with-other-keys", slow=True)
def other_keys(world):
    """Each reader of key files skips the kinds of keys that it does not support."""
    server, backup = server_with_entry(world), world.dir + "/state.tar.age"
    path, recipient = keygen(world, "key.txt")
    key, wrong = pathlib.Path(path).read_text(), pathlib.Path(keygen(world, "wrong.txt")[0]).read_text()
    server.cli("snapshot", "save", backup, "-recipient", recipient)
    conf = pathlib.Path(server.conf).read_text().replace("keys_path", 'encryption_key_file = "%s" keys_path' % path)
    inspect = [SERVER, "snapshot", "inspect", backup, "-identity"]
    validate = [SERVER, "validate", "-config", world.write("encrypted.conf", conf)]
    schedule = [SERVER, "snapshot", "schedule", world.dir, "-dry-run", "-socketPath", server.sock, "-identity", path]
    readers = [inspect + [path], inspect + ["-"], schedule, validate]

    def read(command, text):
        world.write("key.txt", text)
        status, out, err = run(command, stdin=text)
        return status, out + err
    ssh = "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEA\n"
    for other in ("AGE-SECRET-KEY-PQ-1" + "Q" * 58 + "\n", "# Slot: 1\r\nAGE-PLUGIN-YUBIKEY-1QQQ\r\n" * 70, ssh,
                  ssh + "-----END OPENSSH PRIVATE KEY-----\n", "ssh-ed25519 AAAAC3 me@host\n"):
        for command in readers:
            for text in [key + other] + [other + key] * (command != validate):
                status, output = read(command, text)
                check(status == 0, "%s with %r: %s" % (command, other, output))
        fails("the key that encrypts", read(validate, other + key), "not supported", "to the top")
        line = "line %d: " % (other + key).count("\n")
        for text, *phrases in [(other, "not supported"), (other + wrong, "wrong identity", "not supported"),
                               (other + key[:-2], line + "the private key is incomplete"),
                               (other + key.replace("-KEY-", "-KY-") + key, line + "expected a private key")]:
            fails(phrases[0], read(readers[0], text), *phrases)


@test("backup-opens-with-stock-tools", needs="age")
def backup_opens_with_stock_tools(world):
    server = server_with_entry(world)
    our_key, ours = keygen(world, "ours.txt")
    same("age-keygen -y", tool("age-keygen", "-y", our_key).strip(), ours)
    stock_key = world.dir + "/stock.txt"
    tool("age-keygen", "-o", stock_key)
    # More than one chunk of the age format.
    for i in range(4):
        create_entry(server, "large%d" % i, "spiffe://%s/node" % TD, *("k:%d%s" % (n, "v" * 200) for n in range(100)))
    path, plain = world.dir + "/state.tar.age", world.dir + "/state.tar"
    saved = json.loads(server.cli("snapshot", "save", path, "-output", "json", "-recipient", ours,
                                  "-recipient", tool("age-keygen", "-y", stock_key)))
    check(os.path.getsize(path) > 65536, "the file has only one chunk")

    for key in our_key, stock_key:
        tool("age", "-d", "-i", key, "-o", plain, path)
        same("tar", run(["tar", "-xvf", plain, "-C", world.dir]), (0, "manifest.json\nstate.snap\n", ""))
        inspected = json.loads(tool(SERVER, "snapshot", "inspect", world.dir + "/state.snap", "-output", "json"))
        same("the snapshot", (inspected["digest"], inspected["entries"]), (saved["digest"], 5))
    with tarfile.open(plain) as archive:
        same("the members", [(m.name, m.mode) for m in archive], [("manifest.json", 0o600), ("state.snap", 0o600)])
        manifest = json.load(archive.extractfile("manifest.json"))
    same("the manifest", [manifest[k] for k in ("format", "trust_domain", "revision", "taken_at", "includes_keys")],
         [1, TD, saved["revision"], saved["taken_at"], False])
    check(manifest["usable_until"] > manifest["taken_at"], "the manifest has no future usable_until: %r" % manifest)


@test("backup-from-stock-tools", needs="age")
def backup_from_stock_tools(world):
    server, top = server_with_entry(world), pathlib.Path(world.dir, "files")
    folder = top / ("long-name-" * 9) / "backup"  # only the long forms of tar can hold this path
    folder.mkdir(parents=True)
    digest = json.loads(server.cli("snapshot", "save", str(folder / "state.snap"), "-output", "json"))["digest"]
    (folder / "keys.json").write_bytes(pathlib.Path(server.data, "keys.json").read_bytes())
    stock_key = world.dir + "/stock.txt"
    tool("age-keygen", "-o", stock_key)
    recipient, (other_key, other) = tool("age-keygen", "-y", stock_key).strip(), keygen(world, "other.txt")

    def output(*argv, data=b""):
        return subprocess.run(argv, input=data, stdout=subprocess.PIPE, check=True, timeout=60 * PATIENCE).stdout

    def python_tar(form):
        with tarfile.open(world.dir + "/python.tar", "w", format=form) as archive:
            archive.add(top, "files")
        return pathlib.Path(world.dir, "python.tar").read_bytes()

    def inspect(data, key=stock_key):
        return run([SERVER, "snapshot", "inspect", world.write("input", data, "wb"), "-identity", key])

    def opens(what, data, has_keys=True):
        status, out, err = inspect(data)
        same("%s: %s" % (what, err), (status, digest in out, ": match" in out), (0, True, has_keys))

    archives = {"ustar with ./": output("tar", "-c", "--format=ustar", "-C", folder, ".")}
    for form in "gnu", "pax", "ustar":
        archives["tar " + form] = output("tar", "-c", "--format=" + form, "-C", world.dir, "files")
    for form in tarfile.GNU_FORMAT, tarfile.PAX_FORMAT, tarfile.USTAR_FORMAT:
        archives["tarfile %d" % form] = python_tar(form)
    for name, data in archives.items():
        opens(name, output("age", "-r", recipient, data=data))

    plain = archives["ustar with ./"]
    encrypted = output("age", "-r", recipient, data=plain)
    opens("unencrypted", plain)
    opens("the second recipient", output("age", "-r", other, "-r", recipient, data=plain))
    opens("gzip inside and outside", gzip.compress(output("age", "-r", recipient, data=gzip.compress(plain))))
    opens("a bare snapshot", output("age", "-r", recipient, folder / "state.snap"), has_keys=False)

    fails("a changed byte", inspect(encrypted[:999] + bytes([encrypted[999] ^ 1]) + encrypted[1000:]), "is damaged")
    fails("armor", inspect(output("age", "-a", "-r", recipient, data=plain)), "is an armored age file", "age -d")
    fails("a cut", inspect(encrypted[:4096]), "is truncated")
    fails("a wrong identity", inspect(encrypted, other_key), "wrong identity", other)
