# SPDX-License-Identifier: Apache-2.0
"""Writes a vulnerability database for Trivy, whose real one comes from the Internet. The file is in bbolt's format."""
import json
import os
import struct

PAGE, META, LEAF, FREELIST, MAGIC = 4096, 4, 2, 16, 0xED0CDAED


def leaf(items, number=0, overflow=0):
    """A page with all items. A dictionary becomes an inline bucket."""
    heads, data = b"", b""
    for index, (key, value) in enumerate(sorted(items.items())):
        is_bucket = isinstance(value, dict)
        value = bytes(16) + leaf(value) if is_bucket else value.encode()
        heads += struct.pack("<4I", is_bucket, 16 * (len(items) - index) + len(data), len(key), len(value))
        data += key.encode() + value
    return struct.pack("<QHHI", number, LEAF, len(items), overflow) + heads + data


def meta(number, pages):
    fields = struct.pack("<4I5Q", MAGIC, 2, PAGE, 0, 3, 0, 2, pages, number)
    checksum = 0xcbf29ce484222325  # FNV-1a
    for byte in fields:
        checksum = (checksum ^ byte) * 0x100000001b3 % 2**64
    return struct.pack("<QHHI", number, META, 0, 0) + fields + struct.pack("<Q", checksum)


def write_database(cache, advisories):
    """`advisories` has the tuples (ID, source package of Debian 13, first fixed version)."""
    packages = {}
    for name, package, fixed in advisories:
        packages.setdefault(package, {})[name] = json.dumps({"FixedVersion": fixed})
    buckets = {"debian 13": packages, "vulnerability": {name: "{}" for name, _, _ in advisories}}
    overflow = len(leaf(buckets)) // PAGE
    pages = meta(0, 4 + overflow), meta(1, 4 + overflow), struct.pack("<QHHI", 2, FREELIST, 0, 0)
    os.makedirs(cache + "/db")
    with open(cache + "/db/trivy.db", "wb") as file:
        file.write(b"".join(page.ljust(PAGE, b"\0") for page in pages))
        file.write(leaf(buckets, 3, overflow).ljust(PAGE * (1 + overflow), b"\0"))
    with open(cache + "/db/metadata.json", "w") as file:
        json.dump({"Version": 2, "NextUpdate": "2100-01-01T00:00:00Z", "UpdatedAt": "2027-01-01T00:00:00Z"}, file)
