# SPDX-License-Identifier: Apache-2.0
"""deploy/stage and the install script, with shell scripts in place of the programs.

The script gets only the commands of a minimal system, and installs only into the test's directory. t_docs_install.py
covers /usr/local, systemd and the conflict with the Debian packages.
"""
import fcntl
import hashlib
import os
import platform
import shlex
import shutil
import subprocess
from pathlib import Path

from lib import ROOT, check, has, run, same, test, tool

COMMANDS = """cat cut df dirname du flock getconf grep id install ldd ln mkdir mv od readlink realpath rm rmdir sed
sha256sum sort sync tail tr uname wc""".split()
PROGRAM = '#!/bin/sh\ncase $1 in manual) echo ".TH $2" ;; *) echo %s >&2 ;; esac\n'
PROGRAMS = ("trefoil", "trefoil-agent")
NOBODY = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"] if os.getuid() == 0 else []


def write(path, text, mode=0o755):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    path.write_bytes(text if isinstance(text, bytes) else text.encode())
    path.chmod(mode)


def contents(directory):
    """Maps each path to its mode and its content."""
    def content(path):
        return os.readlink(path) if path.is_symlink() else path.is_file() and path.read_bytes()
    return {str(path.relative_to(directory)): (path.lstat().st_mode, content(path)) for path in directory.rglob("*")}


def differences(one, other):
    return sorted(path for path in {*one, *other} if one.get(path) != other.get(path))


def files(directory):
    return sorted(str(path.relative_to(directory)) for path in directory.rglob("*") if not path.is_dir())


def stage(world, name, version="1.0.0", shell="", options=()):
    base = Path(world.dir)
    for program in PROGRAMS:
        write(base / "programs" / program, PROGRAM % version)
    tool("sh", "-c", shell + ' exec "$@"', "sh", ROOT + "/deploy/stage", *options,
         *(str(base / "programs" / program) for program in PROGRAMS), str(base / name))
    return base / name


class Archive:
    """A staged tree without most of the manual, and a prefix to install it in."""

    def __init__(self, world, version="1.0.0"):
        self.base, self.version = Path(world.dir), version
        self.base.chmod(0o755)
        self.tree, self.prefix = stage(world, "archive " + version, version), self.base / "prefix"
        for directory in "doc/trefoil/docs", "trefoil/kubernetes", "trefoil/helm":
            shutil.rmtree(self.tree / "share" / directory, ignore_errors=True)
        self.add("share/doc/trefoil/docs/only-%s/page.md" % version, "text", 0o644)
        self.path = self.base / "commands"
        self.reset_commands()

    def reset_commands(self):
        shutil.rmtree(self.path, ignore_errors=True)
        self.path.mkdir()
        for name in COMMANDS:
            (self.path / name).symlink_to(shutil.which(name))

    def mock(self, name, script):
        """In the script, $real is the real command."""
        write(self.path / name, "#!/bin/sh\nreal=%s\n%s\n" % (shutil.which(name), script))

    def add(self, name, text, mode=0o755):
        write(self.tree / name, text, mode)
        (self.tree / "SHA256SUMS").write_text("".join(
            "%s  %s\n" % (hashlib.sha256((self.tree / path).read_bytes()).hexdigest(), path)
            for path in files(self.tree) if path != "SHA256SUMS" and not (self.tree / path).is_symlink()))

    def argv(self, *args, script=None):
        # The mocks signal the script through $INSTALLER.
        start = [str(script)] if script else [str(self.tree / "install"), "--prefix", str(self.prefix)]
        return ["/bin/sh", "-c", 'umask 077; export INSTALLER=$$ PATH="$0"; exec /bin/sh "$@"', str(self.path),
                *start, *args]

    def run(self, *args, script=None, wrapper=()):
        return run([*wrapper, *self.argv(*args, script=script)], env={"PATH": os.environ["PATH"]})

    def install(self, *args, **more):
        status, out, err = self.run(*args, **more)
        same("install %s" % " ".join(args), (status, err), (0, ""))
        return out

    def uninstall(self, *args):
        return self.install(*args, script=self.prefix / "share/trefoil/uninstall")

    def refuses(self, *phrases, args=(), status=1, wrapper=()):
        before = self.prefix.exists(), contents(self.prefix)
        got, out, err = self.run(*args, wrapper=wrapper)
        same("status, output and error lines (%s)" % err, (got, out, err.count("\n")), (status, "", 1))
        has("the error", err, *phrases)
        same("changed", (self.prefix.exists(), differences(contents(self.prefix), before[1])), (before[0], []))
        self.reset_commands()

    def versions(self):
        return [run([str(self.prefix / "bin" / name), "--version"])[2].strip() for name in PROGRAMS]


@test("install-stage", slow=True)
def staged(w):
    """The tree does not depend on the environment, and its checksums cover every file."""
    base = Path(w.dir)
    write(base / "extra/share/doc/trefoil/sbom.cdx.json", "{}", 0o600)
    options = ("-x", w.dir + "/extra")
    one = stage(w, "one", shell="umask 077; LC_ALL=C.UTF-8 TZ=Asia/Tokyo", options=options)
    two = stage(w, "with space/two", shell="umask 002; cd /;", options=options)
    same("differences", differences(contents(one), contents(two)), [])
    same("different times", len({path.lstat().st_mtime for tree in (one, two) for path in tree.rglob("*")}), 1)
    listed = [line.split()[1] for line in (one / "SHA256SUMS").read_text().splitlines()]
    same("files without a checksum", sorted(set(files(one)) - set(listed)),
         ["SHA256SUMS", "bin/spire-agent", "bin/spire-server", "demo"])
    has("the checksums", listed, "share/doc/trefoil/sbom.cdx.json", "share/trefoil/kubernetes/trefoil.yaml")

    write(base / "foreign", b"\x7fELF")
    command = [ROOT + "/deploy/stage", w.dir + "/foreign", w.dir + "/foreign"]
    has("another architecture", run(command + [w.dir + "/three"])[2], "pass -m")
    has("a used directory", run(command + [str(one)])[2], "is not an empty directory")
    tool(command[0], "-m", w.dir + "/programs", *command[1:], w.dir + "/three")
    same("the man page", (base / "three/share/man/man5/trefoil.conf.5").read_text(), ".TH configuration\n")


@test("install-upgrade-uninstall")
def life_cycle(w):
    old, new = Archive(w), Archive(w, "2.0.0")
    prefix = old.prefix
    write(prefix / "bin/spire-agent", "SPIRE")
    has("the output", old.install(), "Installed trefoil and trefoil-agent 1.0.0", "spire-agent was kept")
    has("the unit", (prefix / "lib/systemd/system/trefoil.service").read_text(), "=%s/bin/trefoil run" % prefix)
    same("the link", os.readlink(prefix / "bin/spire-server"), "trefoil")
    same("modes", [(prefix / "share" / path).stat().st_mode & 0o777
                   for path in ("trefoil", "trefoil/restart", "trefoil/server.conf")], [0o755, 0o755, 0o644])

    write(prefix / "share/trefoil/mine.conf", "mine")
    with open(prefix / "bin/trefoil") as running:
        new.install()
        has("the file of a running program", running.read(), "1.0.0")
    same("versions", new.versions(), ["2.0.0", "2.0.0"])
    same("pages", os.listdir(prefix / "share/doc/trefoil/docs"), ["only-2.0.0"])

    write(prefix / "bin/spire-server", "SPIRE again")
    for archive in old, new:
        shutil.rmtree(archive.tree)
    new.uninstall()
    same("what is left", files(prefix), ["bin/spire-agent", "bin/spire-server", "share/trefoil/mine.conf"])
    same("SPIRE's agent", (prefix / "bin/spire-agent").read_text(), "SPIRE")
    check(not (prefix / "share/doc/trefoil").exists(), "empty directories are left")


@test("install-one-program", slow=True)
def one_program(w):
    archive = Archive(w)
    archive.install("--agent")
    agent_only = contents(archive.prefix)
    same("programs", files(archive.prefix / "bin"), ["spire-agent", "trefoil-agent"])
    same("units", files(archive.prefix / "lib"),
         ["systemd/system/trefoil-agent.service", "systemd/system/trefoil-files@.service"])
    archive.install()
    same("what an upgrade adds", differences(contents(archive.prefix), agent_only), [])
    archive.refuses("trefoil is not installed", args=["--uninstall", "--server"])
    archive.install("--server")
    same("versions", archive.versions(), ["1.0.0", "1.0.0"])
    archive.uninstall("--server")
    same("changed files", [path for path in differences(contents(archive.prefix), agent_only)
                           if not (archive.prefix / path).is_dir()], [])
    archive.uninstall()
    same("what is left", files(archive.prefix), [])

    archive.mock("uname", "echo riscv64")
    archive.add("bin/trefoil", elf_header(0x3e))
    destination = archive.base / "a b$c'"
    archive.install("--destdir", str(destination), "--prefix=/usr/")
    has("the unit", (destination / "usr/lib/systemd/system/trefoil.service").read_text(), "=/usr/bin/trefoil run")


def elf_header(machine):
    return b"\x7fELF\x02\x01\x01".ljust(16, b"\0") + bytes([3, 0, machine, 0])


@test("install-refused", slow=True)
def refused(w):
    archive = Archive(w)
    archive.refuses("unknown argument '--prefx'", args=["--prefx"], status=2)
    archive.refuses("--prefix needs a directory", args=["--prefix"], status=2)
    archive.refuses("not an absolute path", args=["--prefix", "opt"], status=2)
    archive.refuses("a space or a special character", args=["--prefix", "%s/100%%" % archive.prefix])
    archive.refuses("the unpacked archive itself", args=["--destdir", str(archive.tree), "--prefix", "/"])
    archive.refuses("Trefoil is not installed", args=["--uninstall"])

    archive.mock("getconf", "echo glibc 2.28")
    archive.refuses("this system has glibc 2.28, but Trefoil needs glibc 2.34")
    archive.mock("getconf", "exit 1")
    archive.mock("ldd", "echo 'musl libc (x86_64)' >&2; exit 1")
    archive.refuses("uses musl")
    archive.mock("df", "echo header; echo 'a disk 100 90 10 90% /a mount'")
    archive.refuses("has 0 MiB of free space")

    archive.add("bin/trefoil-agent", "#!/bin/sh\nexit 127\n")
    archive.mock("ldd", r"printf '\tlibuv.so.1 => not found\n\tlibz.so.1 => not found\n'")
    archive.refuses("trefoil-agent needs libraries that this system lacks: libuv.so.1 libz.so.1;")
    archive.add("bin/trefoil-agent", "#!/bin/sh\necho \"libc.so.6: version 'GLIBC_2.38' not found\"; exit 1\n")
    archive.refuses("needs glibc 2.38")
    machine, wanted = (0xb7, "amd64") if platform.machine() == "x86_64" else (0x3e, "arm64")
    archive.add("bin/trefoil-agent", elf_header(machine))
    archive.refuses("use trefoil-1.0.0-linux-%s.tar.gz" % wanted)
    archive.add("bin/trefoil-agent", PROGRAM % "1.0.0")

    archive.install()
    with open(archive.tree / "share/trefoil/server.conf", "a") as damaged:
        damaged.write("x")
    archive.refuses("share/trefoil/server.conf is missing or does not match its checksum")
    archive.add("share/trefoil/server.conf", "new")
    (archive.prefix / "share/man/man5").chmod(0o555)
    archive.refuses("cannot write to", "sudo", wrapper=NOBODY)
    (archive.prefix / "share/man/man5").chmod(0o755)
    other_run = os.open(archive.prefix / "share/trefoil", os.O_RDONLY)
    fcntl.flock(other_run, fcntl.LOCK_EX)
    archive.refuses("another installation")
    os.close(other_run)
    write(archive.prefix / "share/trefoil/installed-files", "bin/trefoil\nbin/../../other\n")
    archive.refuses("invalid line 'bin/../../other'", args=["--uninstall"])


def at_file(name, action):
    """A mock that acts when its last argument names the file."""
    return 'for last; do :; done; case $last in *%s | *%s.trefoil-new) %s ;; esac; exec $real "$@"' % (
        name, name, action)


@test("install-interrupted", slow=True)
def interrupted(w):
    old, new = Archive(w), Archive(w, "2.0.0")
    new.install()
    complete = contents(new.prefix)
    old.install()
    before = contents(new.prefix)

    new.mock("install", at_file("server.conf", "echo 'install: x: No space left on device' >&2; exit 1"))
    new.refuses("cannot write", "No space left on device; nothing was changed")
    new.mock("install", at_file("server.conf", "kill -TERM $INSTALLER"))
    same("after SIGTERM", (new.run()[0], differences(contents(new.prefix), before)), (143, []))

    kill = "kill -9 $INSTALLER; exit 1"
    for command, name, versions in (("install", "trefoil-agent", ["1.0.0", "1.0.0"]),
                                    ("mv", "trefoil-agent", ["2.0.0", "1.0.0"]),
                                    ("mv", "installed-files", ["2.0.0", "2.0.0"])):
        new.reset_commands()
        old.install()
        new.mock(command, at_file(name, kill))
        same("killed at %s %s" % (command, name), (new.run()[0], new.versions()), (-9, versions))
        new.reset_commands()
        new.install()
        same("after the repeat", differences(contents(new.prefix), complete), [])

    # Another command than the killed one cleans up too.
    old.mock("mv", at_file("server.conf", kill))
    old.run()
    new.mock("rm", at_file("alerts.yml", kill))
    same("the killed removal", new.run("--uninstall")[0], -9)
    new.reset_commands()
    new.uninstall()
    same("what is left", files(new.prefix), [])


@test("install-mounts", needs="root")
def mounts(w):
    """An archive on a noexec file system, and destinations that are noexec, read-only or full."""
    archive = Archive(w)
    archive.prefix.mkdir()

    def mounted(options, directory):
        source = "--bind " + shlex.quote(str(directory)) if "size" not in options else "-t tmpfs none"
        return ["unshare", "-m", "sh", "-ec", 'mount %s -o %s "$0"; exec "$@"' % (source, options), str(directory)]

    archive.refuses("mounted with noexec", wrapper=mounted("noexec", archive.prefix))
    archive.refuses("read-only", wrapper=mounted("ro", archive.prefix))
    archive.refuses("of free space", wrapper=mounted("size=128k", archive.prefix))
    archive.mock("df", "exit 1")
    archive.refuses("No space left on device", wrapper=mounted("size=128k", archive.prefix))
    archive.install(wrapper=mounted("noexec", archive.tree))
    same("versions", archive.versions(), ["1.0.0", "1.0.0"])


@test("install-plugins-directory", slow=True)
def plugins_directory(w):
    """The installed script builds the plugins into the directory in which the installed programs look."""
    archive = Archive(w)
    archive.install()
    write(archive.base / "go/go", "#!/bin/sh\nexit 1\n")
    subprocess.run([archive.prefix / "share/trefoil/plugins"], capture_output=True, check=False,
                   env={"PATH": "%s/go:%s" % (archive.base, os.environ["PATH"])})
    check((archive.prefix / "lib/trefoil/plugins").is_dir(), "the script chose another directory")
