# SPDX-License-Identifier: Apache-2.0
"""Reads names of C files, and prints "FILE KEY" for each file that clang-tidy has not accepted in its present form.

KEY is a checksum of $SETTINGS, the file and the project's headers that it includes. The folder $CLEAN has a file for
each accepted key. Asking the compiler for the headers would take half a minute, because it also reads the system's.

$CHANGED lists the files that differ from the commit that tests/base prints. Only those are checked, and
a changed header through one file that includes it. A change to the rules selects all files.
"""
import functools
import hashlib
import os
import pathlib
import re
import sys

INCLUDE = re.compile(rb'^\s*#\s*include\s*"([^"]+)"', re.M)
FOLDERS = "src", "tests", "build/gen"  # as -iquote in compile_commands.json
CHANGED = set(os.environ["CHANGED"].split())
NEW_RULES = any(path.endswith(".clang-tidy") for path in CHANGED)


@functools.cache
def read(path):
    """Returns a file's text, and the project's files that it includes, whether under a condition or not."""
    text, included = pathlib.Path(path).read_bytes(), []
    for name in INCLUDE.findall(text):
        candidates = (os.path.join(folder, name.decode()) for folder in (os.path.dirname(path), *FOLDERS))
        included += [os.path.normpath(found) for found in candidates if os.path.exists(found)][:1]
    return text, included


def collect(path, texts):
    if path not in texts:
        texts[path], included = read(path)
        for header in included:
            collect(header, texts)
    return texts


unchecked = set(CHANGED)
for source in sorted(sys.stdin.read().split(), key=lambda path: path not in CHANGED):
    inputs = collect(source, {})
    if not NEW_RULES and unchecked.isdisjoint(inputs):
        continue
    unchecked -= inputs.keys()
    key = hashlib.sha256(os.environb[b"SETTINGS"] + b"\n" + b"".join(inputs.values())).hexdigest()
    if not os.path.exists(os.path.join(os.environ["CLEAN"], key)):
        print(source, key)
