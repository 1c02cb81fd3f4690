# SPDX-License-Identifier: Apache-2.0
"""The files that `make dist` has built."""
import hashlib
import os
import re

from lib import ROOT, Skip, check, peer_tool, run, same

DIST = ROOT + "/build/dist"
with open(ROOT + "/Makefile") as makefile:
    VERSION = re.search(r"(?m)^VERSION *:= *(.*)", makefile.read())[1]
# The interop tier builds only for amd64.
ARCHS = ["amd64"] + ["arm64"] * os.path.exists("%s/trefoil-%s-linux-arm64.tar.gz" % (DIST, VERSION))


def released(name):
    """The path of trefoil-VERSION followed by the name."""
    path = "%s/trefoil-%s%s" % (DIST, VERSION, name)
    if not os.path.exists(path):
        raise Skip("needs the files of `make dist`")
    return path


def build(*argv, env=None):
    """Like tool(), for a command that computes for a long time beside other tests."""
    status, out, err = run(list(argv), seconds=300, env=env)
    check(status == 0, lambda: "%s: exit status %d\n%s%s" % (" ".join(argv), status, out, err))
    return out


def plugin_archive(w):
    """Packs the tests' plugins as a release does, and returns the archive's path."""
    return build(ROOT + "/deploy/dist/plugins", "-t", os.path.dirname(os.path.dirname(peer_tool("plugins"))),
                 w.dir).strip()


def unpack_archive(w, arch="amd64"):
    """Returns the archive's directory."""
    build("tar", "-C", w.dir, "-xf", released("-linux-%s.tar.gz" % arch))
    return "%s/trefoil-%s-linux-%s" % (w.dir, VERSION, arch)


def sha256(path):
    with open(path, "rb") as f:
        return hashlib.file_digest(f, "sha256").hexdigest()


def sysroot():
    if os.environ.get("PEER_CACHED_ONLY") or os.environ.get("NO_PEERS"):
        raise Skip("needs the libraries of tests/shipped")
    status, out, err = run([ROOT + "/tests/shipped", "-sysroot"], seconds=600)
    same(err, status, 0)
    return out.strip()
