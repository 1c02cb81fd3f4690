# SPDX-License-Identifier: Apache-2.0
"""Finds the tests that a change probably affects, the most likely ones first. CI catches what this misses."""
import collections
import functools
import glob
import math
import os
import re
import subprocess
from typing import NamedTuple

from sources import end_to_end_tests, imports, text

MAP = "tests/map.txt"
STRING = re.compile(r'"((?:[^"\\\n]|\\.)*)"')
MOST_QUOTING_FILES = 6  # a phrase in more files is too common to identify a message
# The weight of each kind of evidence. A test's place in the map gives it up to about 5 for each changed file.
EDITED, QUOTES, NAMES_FILE, IMPORTS = 100, 20, 4, 2
# Coverage counters reach neither these files nor the machines with systemd. The paths select the tests with this need.
BY_NEED = {
    "systemd": r"src/(setup|cmd/setup|base/systemd|agent/commands/enroll)|deploy/(.*\.service|install|stage)",
    "dpkg": r"deploy/(deb|.*\.service|stage)",
    "helm": r"deploy/helm/",
    "kubectl": r"deploy/kubernetes/",
}


class Change(NamedTuple):
    lines: dict                     # path: the number of changed lines
    phrases: frozenset = frozenset()  # those that have become rarer in the product's strings


def phrases(string):
    """Each sequence of three words that has no placeholder or escape in it."""
    for part in re.split(r"%[-.*\d]*[a-z]+|\\[nt]", string):
        words = re.findall(r"\w+", part)
        yield from zip(words, words[1:], words[2:])


def git(*words):
    return subprocess.run(["git", *words], stdout=subprocess.PIPE, text=True, errors="replace", check=True).stdout


def change_between(*commits):
    """With one commit, compares it with the working tree, including files that git does not track yet."""
    lines, removed = {}, collections.Counter()
    for row in filter(None, git("diff", "--numstat", "--no-renames", "-z", *commits).split("\0")):
        *counts, path = row.split("\t", 2)
        lines[path] = sum(int(count) for count in counts if count != "-")
    if len(commits) == 1:
        untracked = filter(None, git("ls-files", "-z", "--others", "--exclude-standard").split("\0"))
        lines.update({path: text(path).count("\n") for path in untracked})
    for line in git("diff", "-U0", "--no-color", "--no-ext-diff", *commits, "--", "src/*.[ch]").splitlines():
        if line.startswith(("-", "+")) and "#include" not in line:
            found = [phrase for string in STRING.findall(line) for phrase in phrases(string)]
            (removed.update if line[0] == "-" else removed.subtract)(found)
    return Change(lines, frozenset(+removed))


@functools.cache
def map_rows():
    """Returns {source file: [its tests in the default tier, those in other tiers]}."""
    return {file: [part.split() for part in row.split("|")]
            for file, row in re.findall(r"(?m)^(src/\S+): (.*)", text(MAP))}


def mapped(path):
    """Returns the map's lists of tests for a source file. A file without tests gets those of its directory."""
    own = map_rows().get(os.path.splitext(path)[0] + ".c", [])
    if any(own):
        return [own]
    return [[names[:2] for names in row] for file, row in map_rows().items()
            if os.path.dirname(file) == os.path.dirname(path)]


def naming(path, modules):
    """The modules whose strings name the file, or else the nearest directory that holds it."""
    if path.startswith("tests/e2e/"):
        name = re.escape(os.path.splitext(path.split("/")[:4][-1])[0])
        return [module for module in modules if re.search(r'["/]%s["./]' % name, text(module))]
    while True:
        found = [module for module in modules if re.search(re.escape(path) + '/?["%]', text(module))]
        path = os.path.dirname(path)
        if found or "/" not in path:
            return found


def quoting(wanted, modules):
    """The modules that contain one of the phrases, or that test a page which contains one."""
    places = collections.defaultdict(list)
    for path in [*modules, "README.md", *glob.glob("docs/**/*.md", recursive=True)] if wanted else []:
        for phrase in wanted.intersection(phrases(text(path))):
            places[phrase].append(path)
    paths = {path for found in places.values() if len(found) <= MOST_QUOTING_FILES for path in found}
    return {module for path in paths for module in ([path] if path in modules else naming(path, modules))}


def ranked(scores):
    return sorted(scores, key=lambda name: (-scores[name], name))


def end_to_end(change):
    tests, modules, scores = end_to_end_tests(), glob.glob("tests/e2e/*/*.py"), collections.Counter()

    def add(names, weight):
        """Evidence that points to many tests says little about each of them."""
        for name in names:
            scores[name] += weight / math.sqrt(len(names))

    def users(module):
        return [name for name, test in tests.items() if module in imports(test.path)]

    def tests_of(module):
        return [name for name, test in tests.items() if test.path == module] or users(module)

    for module in quoting(change.phrases, modules):
        add(tests_of(module), QUOTES)
    for path, count in change.lines.items():
        if path in modules:
            add(tests_of(path), EDITED if "/t_" in path else NAMES_FILE)
            add(users(path), IMPORTS)
        elif path.startswith("src/") and not path.endswith(".md"):
            rows = mapped(path)
            for names in (names for row in rows for names in row):
                for place, name in enumerate(names, 1):
                    scores[name] += math.log(2 + count) / place / len(rows)
        else:
            for module in set(naming(path, modules)) - {"tests/e2e/lib/lib.py"}:
                add(tests_of(module), NAMES_FILE)
        for need, pattern in BY_NEED.items():
            if re.match(pattern, path):
                add([name for name, test in tests.items() if need in test.needs], NAMES_FILE)
    return [name for name in ranked(scores) if name in tests]


def named_after(module, names):
    """For daemon/rollout_task: rollout_task or daemon_rollout_task, and without those, rollout or daemon_rollout."""
    *directories, stem = module.split("/")
    while stem:
        if found := {stem, *(directory + "_" + stem for directory in directories)}.intersection(names):
            return found
        stem = stem.rpartition("_")[0]
    return set()


def programs(change, prefix):
    """The unit tests or fuzz targets PREFIX*.c that are edited, have a changed file's name, or include its header."""
    paths, scores = {path[len(prefix):-2]: path for path in glob.glob(prefix + "*.c")}, collections.Counter()
    for changed in filter(re.compile(r".*\.[ch]$").match, change.lines):
        module = changed.partition("/")[2][:-2]
        including = [name for name, path in paths.items() if '#include "%s.' % module in text(path)]
        named = named_after(module, paths)
        for name, path in paths.items():
            if path == changed or name in named:
                scores[name] += EDITED
            elif name in including:
                scores[name] += 1 / len(including)
    return ranked(scores)
