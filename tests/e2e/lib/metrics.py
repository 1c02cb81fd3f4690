# SPDX-License-Identifier: Apache-2.0
"""Reads a server's metrics."""
import re
import urllib.request

from lib import PATIENCE

BACKUP = ' backup "local" { encrypt = false directory = "%s/backups" }'
# For a test that counts SQLite's steps: the job that counts broken entries reads all entries.
NO_ENTRY_COUNT = {"TREFOIL_SET": "entries.count_ms=3600000"}


def scrape(port):
    """-> {(name, its labels as a text): value}"""
    with urllib.request.urlopen("http://127.0.0.1:%d/metrics" % port, timeout=10 * PATIENCE) as page:
        text = page.read().decode()
    found = {}
    for line in text.splitlines():
        if not line.startswith("#"):
            name, labels, value = re.fullmatch(r"(\w+)(?:\{(.*)\})? (\S+)", line).groups()
            found[name, re.sub(r'(,|^)host="[^"]*"', "", labels or "").strip(",")] = float(value)
    return found
