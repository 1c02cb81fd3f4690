# SPDX-License-Identifier: Apache-2.0
"""Runs confined programs, and probes what they can still do."""
import ctypes
import errno
import json
import os
import pathlib
import re

import preloads
from lib import SANITIZED, Skip, check, same, until

PROTECTED = "/var/lib/trefoil-upstream"
CREATE_RULESET, ADD_RULE, RESTRICT_SELF = 444, 445, 446
CLONE3, OPEN_TREE_ATTR = 435, 467


def require_landlock():
    if ctypes.CDLL(None).syscall(CREATE_RULESET, None, 0, 1) < 1:
        raise Skip("needs Landlock")


class Hook:
    def __init__(self, process):
        require_landlock()
        if SANITIZED:
            raise Skip("no preload into a sanitizer's build")
        self.process, self.number, self.order = process, 0, process.path + ".order"
        process.env.update(LD_PRELOAD=preloads.library("confined"), ORDER=self.order)

    def call(self, name, a="-", b="-"):
        self.number += 1
        pathlib.Path(self.order + "~").write_text("%d %d %s %s %s\n" % (self.process.pid, self.number, name, a, b))
        os.rename(self.order + "~", self.order)
        found = until("the hook answers", lambda: re.search(r"hook %d: (\d+)\n" % self.number, self.process.log()), 10)
        os.unlink(self.order)
        return errno.errorcode.get(int(found[1]), "ok")

    def allowed(self, *words):
        same(str(words), self.call(*words), "ok")

    def denied(self, *words):
        result = self.call(*words)
        check(result in ("EACCES", "EPERM", "EXDEV"), "%s: %s" % (words, result))

    def has_no_other_processes(self, *others):
        self.denied("run", "/bin/true")
        self.denied("fork")
        self.denied("namespace")
        for number in CLONE3, OPEN_TREE_ATTR:
            same("system call %d" % number, self.call("syscall", number), "ENOSYS")
        for pid in others:
            for call in "signal", "own", "limit", "trace":
                self.denied(call, pid)
            self.denied("read", "/proc/%d/mem" % pid)


def in_namespace(process, script, argument):
    """The process gets its own mounts, which `script` changes first."""
    require_landlock()
    if os.geteuid() != 0:
        raise Skip("needs root, for mounts")
    process.argv[:0] = ["unshare", "-m", "sh", "-ec", script + '; exec "$@"', argument]
    return process


def protect(server, pki):
    """The server has these files in the protected directory. /var/lib is a second mount of "/var/local/data disk"."""
    return in_namespace(server, 'mount -t tmpfs none /var/local; mkdir "/var/local/data disk"; '
                        'mount --bind "/var/local/data disk" /var/lib; ln -s "data disk" /var/local/disk; '
                        'cp -a "$0" ' + PROTECTED, pki)


def inside(process, path):
    return "/proc/%d/root%s" % (process.child.pid, path)


def findings(server):
    """Without the one for root, which is checked here."""
    item = next(c for c in json.loads(server.cli("doctor", "-output", "json"))["checks"] if c["name"] == "confinement")
    texts = [" ".join(map(str, finding.values())) for finding in item["findings"]]
    same("a finding for root", any("runs as root" in text for text in texts), os.geteuid() == 0)
    return "\n".join(text for text in texts if "runs as root" not in text)
