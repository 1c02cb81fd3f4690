# SPDX-License-Identifier: Apache-2.0
"""How users and maintainers learn that a built-in library needs an update."""
import json
import os
import pathlib
import re
import shutil

from dist import sysroot
from lib import ROOT, SERVER, check, has, peer_tool, run, same, test, tool
from trivy_database import write_database


def source_versions(root):
    """Debian's advisories name source packages. Their names and versions can differ from those of the binaries."""
    for role in "both", "server", "source":
        for path in pathlib.Path(root, "control", role).iterdir():
            control = path.read_text()
            source = re.search(r"(?m)^Source: (\S+)(?: \((.*)\))?", control) or [None, path.name, None]
            yield source[1], source[2] or re.search(r"(?m)^Version: (\S+)", control)[1]


@test("libraries-trivy", needs="shipped trivy", limit=900)
def trivy(w):
    """For each library, Trivy reports an advisory that a later version fixes, and none that this version fixes."""
    root = sysroot()
    versions = dict(source_versions(root))
    arch = tool("dpkg", "--print-architecture").strip()
    tool(ROOT + "/deploy/dist/notices", arch, root, os.path.dirname(SERVER), w.dir)
    write_database(w.dir, [("%s-%s" % (state, name), name, version + suffix) for name, version in versions.items()
                           for state, suffix in (("open", "+deb13u9"), ("fixed", ""))])
    manual = re.search(r"(?m)^\$ trivy (.*) \S+$", pathlib.Path(ROOT, "docs/install.md").read_text())[1].split()
    status, out, err = run([peer_tool("trivy"), *manual, "--cache-dir", w.dir, "--format", "json", "--offline-scan",
                            "--skip-db-update", "--skip-java-db-update", "--skip-version-check", "--disable-telemetry",
                            w.dir + "/sbom.cdx.json"])
    found = [item["VulnerabilityID"] for result in json.loads(out or "{}").get("Results", [])
             for item in result.get("Vulnerabilities", [])]
    same("the advisories\n" + err, sorted(found), sorted("open-" + name for name in versions))
    same("the exit status", status, 1)


@test("libraries-outdated", needs="shipped", limit=900)
def outdated(w):
    """The script runs in a copy, whose `inputs` repeats the last lookup. A real lookup takes 15 s of CPU time."""
    sysroot()
    current = pathlib.Path(ROOT, "build/portable/asan-inputs.txt").read_text()
    command = shutil.copytree(ROOT + "/deploy/dist", w.dir + "/deploy/dist") + "/outdated"
    shutil.copy(ROOT + "/Makefile", w.dir)
    w.write("deploy/dist/inputs", "#!/bin/sh\ncat " + w.write("current", current))

    def released_with_old(package):
        return w.write("inputs.txt", re.sub(r"( %s )\w+" % package, r"\1old", current))
    has("an old package for the tests", tool(command, released_with_old("libcmocka0")), "current libraries")
    status, out, err = run([command, released_with_old("(?:libssl-dev|curl)")])
    same(err, (status, {line.split(":")[0] for line in out.splitlines()}), (1, {"libssl-dev", "curl"}))
    status, _, err = run([command, w.write("page.html", "<h1>Not Found</h1>\n")])
    check(status == 1 and "inputs.txt of a release" in err, err)
