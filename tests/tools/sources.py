# SPDX-License-Identifier: Apache-2.0
"""What the runner knows about the files of the tree and the tests in them. Paths are relative to the root."""
import functools
import glob
import os
import pathlib
import re
import subprocess
from typing import NamedTuple

GENERATED = {"build", "compile_commands.json", ".git", ".cache", "__pycache__"}
# A module can also start another one as a program.
USED_MODULES = re.compile(r'^\s*from (\w+) import|^\s*import ([\w, ]+)|\b(\w+)\.py"', re.M)


class Test(NamedTuple):
    tier: str
    path: str
    needs: list


def files():
    """Does not use git, which the default tier does not need."""
    found = []
    for base, directories, names in os.walk("."):
        directories[:] = [name for name in directories if name not in GENERATED]
        found += [os.path.join(base, name)[2:] for name in names if name not in GENERATED]
    return sorted(found)


@functools.cache
def text(path):
    return pathlib.Path(path).read_text(errors="replace") if os.path.isfile(path) else ""


@functools.cache
def end_to_end_tests():
    """Returns {name: Test}. It is empty if a test file does not load, which the step that runs the tests reports."""
    listed = subprocess.run(["tests/e2e/run", "-list", "-v"], capture_output=True, text=True).stdout
    paths = {pathlib.Path(path).stem: path for path in glob.glob("tests/e2e/*/*.py")}
    return {name: Test(tier, paths.get(module, ""), needs)
            for name, tier, module, *needs in map(str.split, listed.splitlines())}


@functools.cache
def direct_imports(path):
    names = re.findall(r"\w+", " ".join(map("".join, USED_MODULES.findall(text(path)))))
    return set(filter(os.path.isfile, ("tests/e2e/lib/%s.py" % name for name in names)))


@functools.cache
def imports(path):
    """The file itself, and all modules in tests/e2e/lib that it uses."""
    found = {path}
    while new := set().union(*map(direct_imports, found)) - found:
        found |= new
    return found
