# SPDX-License-Identifier: Apache-2.0
"""Runs `doctor`, and unpacks its support bundle."""
import json
import os
import pathlib
import tempfile

from lib import same, tool


def doctor(node, *flags):
    """-> {name: check}"""
    return {c["name"]: c for c in json.loads(node.cli("doctor", "-output", "json", *flags))["checks"]}


def unpack(world, node):
    """Writes a support bundle, and reads it with tar. -> {path: text}"""
    path, directory = world.dir + "/support.tar.gz", pathlib.Path(tempfile.mkdtemp(dir=world.dir))
    node.cli("doctor", "-supportBundle", path)
    same("the mode", os.stat(path).st_mode & 0o777, 0o600)
    tool("tar", "-xzf", path, "-C", str(directory), "--strip-components", "1")
    return {str(f.relative_to(directory)): f.read_text() for f in directory.rglob("*") if f.is_file()}
