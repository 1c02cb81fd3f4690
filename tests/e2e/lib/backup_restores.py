# SPDX-License-Identifier: Apache-2.0
"""Backup keys and files, and the loss of a server's data before a restore."""
import calendar
import hashlib
import os
import re
import shutil
import struct
import time

from lib import SERVER, run, same

HOUR = 3600


def trefoil(*words, code=0, **more):
    """Returns standard output and standard error."""
    status, out, err = run([SERVER, *words], **more)
    same("%s\n%s%s" % (" ".join(words), out, err), status, code)
    return out, err


def read(path, mode="r"):
    with open(path, mode) as f:
        return f.read()


def keygen(w, name="backup.key"):
    """Returns the identity file and the recipient."""
    path = os.path.join(w.dir, name)
    return path, re.search(r"age1\w+", "".join(trefoil("snapshot", "keygen", path)))[0]


def block(w, recipient, more="", name="local", destination=None):
    os.makedirs(w.dir + "/backups", exist_ok=True)
    destination = destination or 'directory = "%s/backups"' % w.dir
    return 'backup "%s" { interval = "1h" recipients = ["%s"] %s %s }\n' % (name, recipient, destination, more)


def lose(*nodes):
    for node in nodes:
        if node.alive():
            node.kill()
    for node in nodes:
        shutil.rmtree(node.data)


def two_files(w, node, name):
    """Takes a backup as a snapshot file and a copy of keys.json."""
    path = os.path.join(w.dir, name)
    node.cli("snapshot", "save", path + ".snap")
    return path + ".snap", shutil.copy(node.data + "/keys.json", path + ".json")


def aged(w, snapshot, hours):
    """Returns a copy of a new snapshot file whose head and CA journals are that much older."""
    def shift(match):
        value = sum((byte & 127) << 7 * i for i, byte in enumerate(match[0]))
        if not any(abs(value - time.time() - ahead) < HOUR for ahead in (0, 24 * HOUR)):
            return match[0]
        value -= hours * HOUR
        return bytes(value >> 7 * i & 127 | (128 if i < 4 else 0) for i in range(5))
    data = read(snapshot, "rb")[:-32]
    out, at = data[:12], 12
    while at < len(data):
        kind, size = struct.unpack_from("<BI", data, at)
        record = data[at + 5:at + 5 + size]
        out += data[at:at + 5] + (re.sub(rb"[\x80-\xff]{4}[\x06\x07]", shift, record) if kind in (1, 3) else record)
        at += 5 + size
    return w.write("%d-hours.snap" % hours, out + hashlib.sha256(out).digest(), "wb")


def seconds(text):
    return calendar.timegm(time.strptime(text, "%Y-%m-%dT%H:%M:%SZ"))
