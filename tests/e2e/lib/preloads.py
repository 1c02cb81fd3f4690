# SPDX-License-Identifier: Apache-2.0
"""Builds the C files of this folder into libraries for LD_PRELOAD."""
import os
import subprocess

HERE = os.path.dirname(os.path.abspath(__file__))
BUILT = os.path.normpath(HERE + "/../../../build/preloads")


def library(name):
    """Builds NAME.c once. Tests that run in parallel may each build it, so the file is replaced atomically."""
    source, path = "%s/%s.c" % (HERE, name), "%s/%s.so" % (BUILT, name)
    if not os.path.exists(path) or os.path.getmtime(path) < os.path.getmtime(source):
        os.makedirs(BUILT, exist_ok=True)
        new = "%s.%d" % (path, os.getpid())
        subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-ftls-model=initial-exec", "-Wall", "-Werror", "-o", new,
                        source], check=True)
        os.rename(new, path)
    return path
