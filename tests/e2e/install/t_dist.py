# SPDX-License-Identifier: Apache-2.0
"""The archives of `make dist`, their SBOM, and what --version says about OpenSSL. tests/platforms runs the archives."""
import json
import os
import pty
import re
import shutil
import subprocess
import tarfile

from dist import ARCHS, DIST, VERSION, build, released, sha256, unpack_archive
from lib import OUR_AGENT, ROOT, SERVER, check, has, peer_tool, run, same, test, tool
from tls_probes import connects

PROGRAMS = "trefoil", "trefoil-agent"
# Symbols that show which libraries a program contains, by the library's name in the SBOM.
SYMBOLS = {"openssl": "SSL_new", "nghttp2": "nghttp2_session_del", "protobuf-c": "protobuf_c_message_pack",
           "libunistring": "uc_is_general_category_withtable", "libuv1": "uv_run", "libzstd": "ZSTD_compress",
           "zlib": "inflate", "raft": "raft_step", "sqlite3": "sqlite3_step", "libyaml": "yaml_parser_parse",
           "curl": "curl_easy_init", "libseccomp": "seccomp_load"}


@test("dist-files", needs="make dist")
def files(w):
    """Each file has a checksum, and the archives hold nothing about the machine that built them."""
    for arch in ARCHS:
        with tarfile.open(released("-linux-%s.tar.gz" % arch)) as archive:
            members = archive.getmembers()
            programs = [archive.extractfile(m).read() for m in members if m.isfile() and "/bin/" in m.name]
        same("the top directory", {m.name.split("/")[0] for m in members}, {"trefoil-%s-linux-%s" % (VERSION, arch)})
        same("the owners", {(m.uid, m.gid, m.uname, m.gname) for m in members}, {(0, 0, "", "")})
        same("the modes", {m.mode for m in members if not m.issym()}, {0o644, 0o755})
        same("the number of different times", len({m.mtime for m in members}), 1)
        same("the machine in the ELF headers", [p[18] for p in programs], [{"amd64": 62, "arm64": 183}[arch]] * 2)
        check(not any(path.encode() in p for p in programs for path in (ROOT + "/", "trefoil-dist/sysroot")),
              "a program for %s contains a path of this machine" % arch)
    with open(DIST + "/SHA256SUMS") as f:
        listed = {name: digest for digest, name in map(str.split, f)}
    same("the checksums", listed, {name: sha256(DIST + "/" + name) for name in set(os.listdir(DIST)) - {"SHA256SUMS"}})
    rendered = build(peer_tool("helm"), "template", "trefoil", released(".tgz"), "--set", "trustDomain=example.org")
    has("the packed chart", rendered, "kind: StatefulSet", "trefoil:" + VERSION)


@test("dist-sbom", needs="make dist")
def sbom(w):
    """The SBOM lists exactly the libraries that each program contains, and the archive has their notices."""
    for arch in ARCHS:
        tree = unpack_archive(w, arch)
        with open(released("-linux-%s.cdx.json" % arch)) as f:
            bom = json.load(f)
        same("the copy in the archive", sha256(tree + "/share/doc/trefoil/sbom.cdx.json"), sha256(f.name))
        components = {c["bom-ref"]: c for c in bom["components"]}
        depends = {d["ref"]: d["dependsOn"] for d in bom["dependencies"]}
        same("the components", set(components), {"debian", *SYMBOLS, *PROGRAMS})
        for name in PROGRAMS:
            path = "%s/bin/%s" % (tree, name)
            same("the digest of " + name, components[name]["hashes"][0]["content"], sha256(path))
            defined = tool("nm", "--defined-only", path)
            same("the libraries in %s for %s" % (name, arch), set(depends[name]),
                 {library for library, symbol in SYMBOLS.items() if re.search(r"(?m) (%s)$" % symbol, defined)})
        for library in SYMBOLS:
            check(os.path.getsize("%s/share/doc/trefoil/third-party/%s.txt" % (tree, library)), library + "'s notice")
        if arch == "amd64":
            upstream_version = components["openssl"]["version"].split("-")[0]
            for name in PROGRAMS:
                has(name, tool("%s/bin/%s" % (tree, name), "--version"), "OpenSSL %s is built into" % upstream_version)


@test("dist-post-quantum", needs="make dist")
def post_quantum(w):
    """The server of the archive has ML-KEM on a system whose own OpenSSL lacks it."""
    openssl = peer_tool("openssl")
    env = {**os.environ, "LD_LIBRARY_PATH": os.path.dirname(openssl)}
    s = w.server(binary=unpack_archive(w) + "/bin/trefoil", server="experimental { require_pq_kem = true }").start()
    same("accepted groups", [g for g in ("X25519MLKEM768", "X25519") if connects(s.port, "-groups " + g, openssl, env)],
         ["X25519MLKEM768"])


@test("dist-refused", needs="make dist")
def refused(w):
    """A wrong setting gives one error, and the files of the last build stay."""
    released(".tgz")
    before = sha256(DIST + "/SHA256SUMS"), os.stat(DIST).st_ino
    with open(DIST + "/inputs.txt") as f:
        inputs = f.read()
    mirror = w.dir + "/mirror"
    path = re.search(r"(?m)^amd64 .* (\S+)$", inputs)[1].replace("%2b", "+")
    os.makedirs(os.path.dirname(mirror + "/" + path))
    w.write("mirror/" + path, "not the package")
    cases = [(["riscv64"], {}, "there is no portable build for the architecture 'riscv64'; use amd64 or arm64"),
             ([], {"INPUTS": w.dir + "/missing"}, "cannot read INPUTS"),
             ([], {"INPUTS": w.write("empty", "")}, "lists no packages for amd64"),
             ([], {"INPUTS": DIST + "/inputs.txt"}, "with the checksum"),
             ([], {}, "cannot read the package lists of trixie from copy:" + mirror)]
    for archs, settings, text in cases:
        env = {**os.environ, "DIST_CACHE": w.dir + "/cache", "DEBIAN_MIRROR": "copy:" + mirror,
               "DEBIAN_SECURITY_MIRROR": "copy:" + mirror, **settings}
        status, _, err = run([ROOT + "/deploy/dist/release", *archs], env=env)
        errors = [line for line in err.splitlines() if line.startswith("dist: ")]
        same("the exit status and the number of errors in %r" % err, (status, len(errors)), (1, 1))
        has("the error", errors[0], text)
    same("the last build", (sha256(DIST + "/SHA256SUMS"), os.stat(DIST).st_ino), before)


@test("dist-release-notes")
def release_notes(w):
    """A tag must match the Makefile and a finished section of the changelog."""
    shutil.copytree(ROOT + "/deploy/dist", w.dir + "/deploy/dist")
    w.write("Makefile", "VERSION := 1.2.3\n")

    def notes(tag, changelog):
        w.write("CHANGELOG.md", "# Changelog\n\n" + changelog + "## 1.2.2\n\nOlder.\n")
        return run([w.dir + "/deploy/dist/release-notes", tag])
    same("a release", notes("v1.2.3", "## 1.2.3\n### Fixes\nOne.\n"), (0, "### Fixes\nOne.\n", ""))
    for tag, changelog, text in (("v1.2.4", "## 1.2.3\nOne.\n", "the Makefile has version 1.2.3"),
                                 ("v1.2.3", "", "no section for 1.2.3"),
                                 ("v1.2.3", "## 1.2.3\nThis version is not released yet.\n", "delete that note")):
        status, out, err = notes(tag, changelog)
        same(text, (status, out), (1, ""))
        has("the error", err, text)


@test("version-openssl")
def version(w):
    """People learn which OpenSSL a program uses. Scripts and SPIRE's names get only the version, as in each release."""
    for program in SERVER, OUR_AGENT:
        shared = re.search(r"libcrypto\S* => (\S+)", tool("ldd", program))
        origin = "is loaded from %s." % shared[1] if shared else "is built into this program."
        status, out, err = run([program, "--version"])
        same("standard error", (status, err), (0, VERSION + "\n"))
        check(re.match(r"OpenSSL 3\.\d+\.\d+ %s.*\nTo update OpenSSL, " % re.escape(origin), out), out)
        same("a script", tool("sh", "-c", 'echo "$("$0" --version 2>&1)"', program), VERSION + "\n")

        screen, terminal = pty.openpty()
        subprocess.run([program, "--version"], stdout=terminal, stderr=terminal, check=True)
        os.close(terminal)
        with open(screen) as f:
            same("a terminal", [f.readline() for _ in range(3)], (err + out).splitlines(keepends=True))

        link = w.dir + ("/spire-server" if program == SERVER else "/spire-agent")
        os.symlink(program, link)
        same("under SPIRE's name", run([link, "--version"]), (0, "", VERSION + "\n"))
