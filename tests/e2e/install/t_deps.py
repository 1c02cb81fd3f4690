# SPDX-License-Identifier: Apache-2.0
"""What the build needs: deploy/deps on a system that it does not know, the refusal of libraft, and the link."""
import os
import re
import shutil

from lib import OUR_AGENT, ROOT, SERVER, check, has, run, same, test, tool

# Behaves like upstream's main branch, which keeps a copy of the configuration that it starts with.
COPYING_STEP = """
#include <raft.h>
int released_step(struct raft *, struct raft_event *, struct raft_update *);
int raft_step(struct raft *raft, struct raft_event *event, struct raft_update *update)
{
    struct raft_snapshot_metadata copy;
    struct raft_event changed = *event;

    if (event->type == RAFT_START) {
        const struct raft_configuration *given = &event->start.metadata->configuration;

        copy = *event->start.metadata;
        raft_configuration_init(&copy.configuration);
        for (unsigned i = 0; i < given->n; i++)
            raft_configuration_add(&copy.configuration, given->servers[i].id, given->servers[i].address, RAFT_VOTER);
        changed.start.metadata = &copy;
    }
    return released_step(raft, &changed, update);
}
"""


class Ubuntu:
    """An environment with another os-release, an apt-get that only records its call, and replaceable .pc files."""

    def __init__(self, w):
        self.w = w
        os.chmod(w.write("apt-get", "#!/bin/sh\ntouch %s/apt-was-called\n" % w.dir), 0o755)
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("MAKE")}
        self.env.update(OS_RELEASE=w.write("os-release", 'ID=ubuntu\nID_LIKE=debian\nVERSION_ID="24.04"\n'),
                        PATH=w.dir + ":" + os.environ["PATH"],
                        PKG_CONFIG_PATH=w.dir + ":" + os.environ.get("PKG_CONFIG_PATH", ""))

    def package(self, name, version):
        self.w.write(name + ".pc", "libdir=%s\nName: %s\nDescription: -\nVersion: %s\n" % (self.w.dir, name, version))

    def deps(self, *options):
        result = run([ROOT + "/deploy/deps", *options], env=self.env)
        check(not os.path.exists(self.w.dir + "/apt-was-called"), "deploy/deps called apt-get")
        return result

    def make(self, *arguments):
        """Runs make with its own build folder."""
        folders = ["B=%s/release" % self.w.dir, "GEN=%s/gen" % self.w.dir]
        return run(["make", "-C", ROOT, *folders, *arguments], env=self.env)


@test("deps-other-system", limit=60, slow=True)
def other_system(w):
    """deploy/deps lists the minimum versions, and succeeds only if the system has them all."""
    system = Ubuntu(w)
    status, out, err = system.deps("--tests")
    same("with all libraries", (status, err), (0, ""))
    with open(ROOT + "/Makefile") as f:
        linked = re.search(r"^PKGS *:= *(.*)", f.read(), re.M)[1].split()
    minimums = dict(re.findall(r"^  (\S+) +([\d.]+) or later +found \d", out, re.M))
    same("libraries without a minimum", set(linked + ["libunistring", "glibc"]) - set(minimums), set())

    system.package("libnghttp2", minimums["libnghttp2"])
    same("with the minimum itself", system.deps()[0], 0)

    system.package("libnghttp2", "1.9.0")  # newer than the minimum if compared as text
    status, out, err = system.deps()
    same("with an old library", (status, err.split(":")[-1].split()), (1, ["libnghttp2"]))
    has("the list", out, "TOO OLD: 1.9.0")

    system.env.update(PKG_CONFIG_PATH="", PKG_CONFIG_LIBDIR=w.dir)
    status, out, err = system.deps("--tests")
    same("without libraries", status, 1)
    has("the list", out, "MISSING")
    has("the error", err, " sqlite3 ", " cmocka ", " raft")


@test("deps-libraft-refused", limit=60, slow=True)
def libraft_refused(w):
    """deploy/deps and make refuse an unsuitable libraft with the remedy, before make compiles anything."""
    system = Ubuntu(w)
    needed = tool(ROOT + "/src/raft/check-libraft", "--version").strip()

    def refused(reason):
        for name, (status, out, err) in ("deploy/deps", system.deps()), ("make", system.make()):
            check(status != 0, "%s accepts libraft although %s" % (name, reason))
            has(name, err, reason, "exactly libraft " + needed, "tag v" + needed, "make agent")
            check(" CC " not in out, "make compiled before the refusal:\n" + out)

    system.package("raft", "0.23.0")
    refused("version 0.23.0 is installed")
    system.package("raft", needed)
    refused("libraft.a is missing")

    archive = shutil.copy(tool("pkg-config", "--variable=libdir", "raft").strip() + "/libraft.a", w.dir)
    same("a copy of the release", system.deps()[0], 0)
    tool("objcopy", "--redefine-sym", "raft_step=released_step", archive)
    tool("cc", "-c", "-o", w.dir + "/step.o", w.write("step.c", COPYING_STEP))
    tool("ar", "rs", archive, w.dir + "/step.o")
    refused("other rules for memory ownership")

    status, out, err = system.make("-n", "agent")
    same("make agent", (status, err), (0, ""))
    check("check-libraft" not in out and "libraft.a" not in out, "the agent's build uses libraft")


@test("deps-portable-link", limit=30)
def portable_link(w):
    """The programs need no feature of the build system that the other supported systems lack."""
    for program in SERVER, OUR_AGENT:
        dynamic = tool("readelf", "-dW", program)
        check("RELR" not in dynamic, program + " has packed relocations, which need glibc 2.36")
    if os.path.isabs(tool("cc", "-print-file-name=libunistring.a")):
        check("libunistring" not in tool("readelf", "-dW", SERVER), "the server loads libunistring")
