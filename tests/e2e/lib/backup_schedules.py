# SPDX-License-Identifier: Apache-2.0
"""Configures scheduled backups to a directory, and lists their files."""
import glob
import os
import pathlib
import re

from lib import SERVER, TD, tool

NEVER = "87600h"  # no period of this interval ends during a test


def recipient(w):
    identity = w.dir + "/backup.key"
    if not os.path.exists(identity):
        tool(SERVER, "snapshot", "keygen", identity)
    return re.search(r"age1\w+", pathlib.Path(identity).read_text())[0]


def block(w, name="local", folder="backups", interval=NEVER, more=""):
    return 'backup "%s" { interval = "%s" recipients = ["%s"] directory = "%s/%s" %s }\n' % (
        name, interval, recipient(w), w.dir, folder, more)


def files(w, pattern="*.tar.age", folder="backups"):
    return sorted(glob.glob("%s/%s/%s/*/%s" % (w.dir, folder, TD, pattern)))
