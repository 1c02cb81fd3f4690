# SPDX-License-Identifier: Apache-2.0
"""Remembers which tests passed, each with a digest of all that it can read.

An item is what can run alone: an end-to-end test, a file of unit tests, or else a whole step, whose item is "".
The inputs are chosen generously: any change to the product outdates every test that runs the product.
"""
import contextlib
import hashlib
import json
import os
import pathlib
import re
import subprocess
import sys

import sources

PATH = "build/tests/records.json"
PRODUCT = r"Makefile|(src|deploy)/(?!.*\.md$)"
HARNESS = PRODUCT + r"|tests/(peer|released|golden)/(?!.*\.md$|cases/)|tests/e2e/(?!.*\.py$)|tests/tsan"
UNIT_HARNESS = PRODUCT + r"|tests/lib/|tests/unit/(?!test_)|tests/tsan"
VARIABLES = "SEED CC CFLAGS LDFLAGS SPIRE_AGENT SPIRE_SERVER TMPDIR E2E_LONG QUICK_IMAGE DIST_ARCHS".split()
# A test with one of these strings may read files that HARNESS does not match: pages, other tests, or all of a clone.
READS_MORE = re.compile(r"""\.md["']|["'/]docs["'/]|["']/?(tests/(?!peer|released|golden)|jepsen)|"""
                        r'"make"|"mkdocs"|deploy/stage|"SOURCES"|"/tests"|Path\(ROOT\)')


def digest(*parts):
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:20]


class Tree:
    """The content of all files at one moment."""

    def __init__(self):
        self.files, self.groups = {}, {}
        for path in sources.files():
            with contextlib.suppress(OSError):  # an editor's temporary file can vanish
                self.files[path] = hashlib.sha256(pathlib.Path(path).read_bytes()).digest(), os.access(path, os.X_OK)

    def digest(self, pattern, paths):
        if pattern not in self.groups:
            matches = re.compile(pattern).match
            self.groups[pattern] = digest([item for item in self.files.items() if matches(item[0])])
        return digest(self.groups[pattern], [(path, self.files.get(path)) for path in sorted(paths)])


def inputs(step, item):
    """Returns a pattern for paths, and more paths. The empty pattern matches the whole tree."""
    if step.harness == "unit":
        path = "tests/unit/test_%s.c" % item
        return "" if re.search(r'"(docs|tests/released)/', sources.text(path)) else UNIT_HARNESS, [path]
    if step.harness == "e2e" and (test := sources.end_to_end_tests().get(item)):
        modules = sources.imports(test.path)
        return "" if any(READS_MORE.search(sources.text(path)) for path in modules) else HARNESS, modules
    return step.reads, []


class Records:
    def __init__(self, env, trusted):
        self.tree, self.trusted = Tree(), trusted
        self.machine = digest(os.getuid(), os.uname().release, sources.text("/var/lib/dpkg/status"),
                              [env.get(name) for name in VARIABLES], sys.version,
                              subprocess.getoutput(env.get("CC", "cc") + " --version"))
        try:
            self.passed = json.loads(pathlib.Path(PATH).read_text())  # step: {item: [key, number of tests]}
        except (OSError, ValueError):
            self.passed = {}

    def key(self, step, item, tree):
        return digest(self.machine, step.command, tree.digest(*inputs(step, item)))

    def known(self, step):
        """Returns {item: number of tests} for the items that passed with the present inputs."""
        if not self.trusted or step.reads is None:
            return {}
        return {item: count for item, (key, count) in self.passed.get(step.name, {}).items()
                if key == self.key(step, item, self.tree)}

    def store(self, step, results):
        """results: {item: number of tests, or 0 if it did not pass}. Drops a result whose inputs changed meanwhile."""
        if step.reads is None or not results:
            return
        now, passed = Tree(), self.passed.setdefault(step.name, {})
        for item, count in results.items():
            passed.pop(item, None)
            if count and (key := self.key(step, item, self.tree)) == self.key(step, item, now):
                passed[item] = key, count
        new = pathlib.Path("%s.%d" % (PATH, os.getpid()))
        new.write_text(json.dumps(self.passed))
        new.replace(PATH)
