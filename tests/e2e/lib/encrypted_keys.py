# SPDX-License-Identifier: Apache-2.0
"""Configures KeyManager "disk" with an encryption key."""
import json
import pathlib
import re

from lib import SERVER, tool


def read(path):
    return pathlib.Path(path).read_bytes()


def keygen(w, name):
    """-> (the identity file, its recipient)"""
    path = "%s/%s" % (w.dir, name)
    return path, json.loads(tool(SERVER, "snapshot", "keygen", "-output", "json", path))["recipient"]


def configure(s, settings=""):
    """Replaces what follows keys_path in the server's configuration."""
    text = pathlib.Path(s.conf).read_text()
    s.world.write(s.conf, re.sub(r'(keys_path = "[^"]*")[^}]*', lambda found: "%s %s " % (found[1], settings), text))
    return s


def with_key(s, path, more=""):
    return configure(s, 'encryption_key_file = "%s" %s' % (path, more))


def authorities(s):
    return [s.active_authority(kind)["authority_id"] for kind in ("x509", "jwt")]
