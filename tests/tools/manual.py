# SPDX-License-Identifier: Apache-2.0
"""Reads Markdown pages for `links`, `cited` and `words`. Paths are relative to the repository."""
import collections
import os
import re

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
FENCED = re.compile(r"^( *)```(\w*)\n.*?^\1```$", re.M | re.S)


def read(path):
    with open(os.path.join(ROOT, path)) as f:
        return f.read()


def prose(path):
    """The text of a page without its fenced blocks. Line numbers stay the same."""
    return FENCED.sub(lambda block: "\n" * block[0].count("\n"), read(path))


def anchors(path):
    """As GitHub derives them from the headings."""
    seen = collections.Counter()
    for heading in re.findall(r"^#+ (.*)", prose(path), re.M):
        name = re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")
        yield name + ("-%d" % seen[name] if seen[name] else "")
        seen[name] += 1


def target_fault(path, anchor):
    """What is wrong with a reference to this file and optional anchor, or None."""
    if not os.path.exists(os.path.join(ROOT, path)):
        return "leads to no file"
    return "leads to no heading" if anchor and anchor not in anchors(path) else None
