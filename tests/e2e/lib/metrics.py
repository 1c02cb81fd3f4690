# SPDX-License-Identifier: Apache-2.0
"""Reads a server's metrics."""
import re
import urllib.request

from lib import PATIENCE

BACKUP = ' backup "local" { encrypt = false directory = "%s/backups" }'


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
