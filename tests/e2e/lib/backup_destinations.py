# SPDX-License-Identifier: Apache-2.0
"""Configures the destinations of backups, and lists their files."""
import os
import pathlib
import re

from lib import SERVER, tool


def block(w, destination, more="", name="b"):
    identity = os.path.join(w.dir, "identity.txt")
    if not os.path.exists(identity):
        tool(SERVER, "snapshot", "keygen", identity)
    recipient = re.search(r"age1\w+", pathlib.Path(identity).read_text()).group()
    return 'backup "%s" { interval = "8760h" recipients = ["%s"] %s %s }\n' % (name, recipient, more, destination)


def files_in(directory):
    return {str(path.relative_to(directory)) for path in pathlib.Path(directory).rglob("*") if path.is_file()}
