# SPDX-License-Identifier: Apache-2.0
"""The plugin archive of a release, and what the programs say about plugins that are missing or old."""
import json
import os
import re
import shutil
from pathlib import Path

from dist import VERSION, build, plugin_archive, sha256
from lib import OUR_AGENT, ROOT, SERVER, check, has, peer_tool, run, same, test
from plugins import our_agent
from support_bundles import doctor

ARCH = {"x86_64": "amd64", "aarch64": "arm64"}.get(os.uname().machine)
ARCHIVE = "trefoil-plugins-%s-linux-%s.tar.gz" % (VERSION, ARCH)
ATTESTOR = 'NodeAttestor "http_challenge" { plugin_data {} }'
VULNERABLE = "The plugins are from a SPIRE release with known vulnerabilities"
OUTSIDE_POD = {name: value for name, value in os.environ.items() if name != "KUBERNETES_SERVICE_HOST"}
PINS = "tests/peer/pins/spire"
PINNED = re.search(r"(?m)^\tgithub.com/spiffe/spire v(\S+)", Path(ROOT, PINS, "go.mod").read_text())[1]
PATH = os.environ["PATH"] + ":/usr/local/go/bin"
# Takes the place of Go: the pinned modules must be requested, but the build yields the file $BUILT.
OTHER_BUILD = """#!/bin/sh
case "$1 $2" in
"list -m") echo "$PINNED" ;;
"list "*) ;;
"build "*) cmp go.mod "$PINS/go.mod" && cmp go.sum "$PINS/go.sum" && cp "$BUILT" plugins ;;
*) exec "$GO" "$@" ;;
esac
"""


def read(path):
    return Path(ROOT, path).read_text()


def output(*argv, env=OUTSIDE_POD):
    status, out, err = run(list(argv), env=env)
    return status, out + err


def modules_of(binary):
    return {(name.decode(), version.decode())
            for name, version in re.findall(rb"\ndep\t(\S+)\t(\S+)", Path(binary).read_bytes())}


def with_version(w, version):
    """Returns a plugin directory with the tests' binary, in which Go's record names another SPIRE release."""
    line = b"\ndep\tgithub.com/spiffe/spire\tv"
    directory = Path(w.dir, "plugins-" + version)
    shutil.copytree(Path(peer_tool("plugins")).parents[1], directory, symlinks=True)
    binary = directory / "spire-plugins"
    binary.write_bytes(binary.read_bytes().replace(line + PINNED.encode(), line + version.encode()))
    return directory


@test("plugins-missing")
def missing(w):
    """The error names the file to install, or the chart's value. preflight-plugins covers the import."""
    server = w.server(plugins=ATTESTOR)
    agent = w.write("agent.conf", '''
        agent { trust_domain = "example.org" data_dir = "%s" insecure_bootstrap = true
                server_address = "127.0.0.1" server_port = %d }
        plugins { KeyManager "memory" {} NodeAttestor "aws_iid" {} WorkloadAttestor "unix" {} }
        ''' % (w.dir, server.port))
    for command in ([SERVER, "validate", "-config", server.conf], [SERVER, "run", "-config", server.conf],
                    [OUR_AGENT, "validate", "-config", agent], [OUR_AGENT, "run", "-config", agent]):
        for env, source in ((OUTSIDE_POD, ARCHIVE + " or the package trefoil-plugins"),
                            ({**OUTSIDE_POD, "KUBERNETES_SERVICE_HOST": "127.0.0.1"},
                             "trefoil:%s-plugins, which Helm value image.plugins" % VERSION)):
            status, text = output(*command, env=env)
            same("the exit status of %s" % command, status, 1)
            has(" ".join(command), " ".join(text.split()), source)
    for kind, name, is_released in (("Notifier", "gcs_bundle", True), ("BundlePublisher", "azure_blob", True),
                                    ("Notifier", "custom", False), ("BundlePublisher", "custom", False),
                                    ("CredentialComposer", "custom", False), ("KeyManager", "kmip", False)):
        text = output(SERVER, "validate", "-config", w.server(plugins='%s "%s" {}' % (kind, name)).conf)[1]
        same(text, (ARCHIVE in text, "set plugin_cmd" in text), (is_released, not is_released))


@test("plugins-pinned-version")
def pinned_version(w):
    """The release, the programs, the build script and the manual agree with the tests' pin."""
    oldest = re.search(r"(?m)^OLDEST_SPIRE=v(\S+)", read("deploy/dist/plugins"))[1]
    has("the programs", read("src/preflight/plugin_version.h"), 'PLUGIN_VERSION_OLDEST "%s"' % oldest)
    has("the release", read("deploy/dist/plugins"), '-m "$ROOT/%s"' % PINS)
    has("deploy/plugins", read("deploy/plugins"), "default_spire=v%s " % PINNED)
    has("the manual", read("docs/install.md"), "the plugins of SPIRE " + PINNED)
    check([*map(int, PINNED.split("."))] >= [*map(int, oldest.split("."))], PINNED + " is too old")


@test("plugins-default-modules", needs="plugins")
def default_modules(w):
    """Without -m, deploy/plugins uses the versions in SPIRE's own go.mod. They must be those that the tests use."""
    status, path, err = run([shutil.which("go", path=PATH), "list", "-C", os.path.join(ROOT, PINS), "-m", "-f",
                             "{{.GoMod}}", "github.com/spiffe/spire"])
    same(err, status, 0)
    go_mod = Path(path.strip()).read_text()
    same("the modules that SPIRE does not require in that version",
         modules_of(peer_tool("plugins")) - set(re.findall(r"(?m)^\t(\S+) (\S+)", go_mod)),
         {("github.com/spiffe/spire", "v" + PINNED)})
    has("deploy/plugins", read("deploy/plugins"), "default_go=%s " % re.search(r"(?m)^go (\S+)", go_mod)[1])


@test("plugins-archive", limit=400, agent=True, needs="plugins")
def archive(w):
    """Both programs find the unpacked plugins, and the archive describes each Go module."""
    path, prefix = plugin_archive(w), Path(w.dir, "prefix")
    same("the name", os.path.basename(path), ARCHIVE)
    for name in "bin", "lib":
        (prefix / name).mkdir(mode=0o750, parents=True)
    server, agent = (shutil.copy(program, prefix / "bin") for program in (SERVER, OUR_AGENT))
    build("tar", "-C", str(prefix), "-xf", path)
    same("the mode of an existing directory", (prefix / "lib").stat().st_mode & 0o777, 0o750)

    s = w.server(binary=server, plugins=ATTESTOR).start()
    tasks = json.loads(s.cli("debug", "tasks", "-output", "json"))
    same("the plugins", [(p["name"], p["runs"]) for p in tasks["plugins"]], [("http_challenge", True)])
    a = our_agent(w, s, ATTESTOR)
    for program, conf in (server, s.conf), (agent, a.conf):
        status, text = output(program, "validate", "-config", conf)
        same(text, status, 0)
        has("validate", text, "The plugins are from SPIRE %s." % PINNED)
        check(VULNERABLE not in text, text)
    item = doctor(s)["plugin-version"]
    same("doctor", (item["result"], [f["text"] for f in item["findings"]]),
         ("ok", ["the installed plugins are from SPIRE " + PINNED]))

    binary, sbom = prefix / "lib/trefoil/plugins/spire-plugins", prefix / "share/doc/trefoil-plugins/sbom.cdx.json"
    same("the copy of the SBOM", sha256(sbom), sha256(path.replace(".tar.gz", ".cdx.json")))
    components = {c["name"]: c for c in json.loads(sbom.read_text())["components"]}
    same("the digest", components.pop("spire-plugins")["hashes"][0]["content"], sha256(binary))
    has("the standard library", components.pop("stdlib")["purl"], "pkg:golang/stdlib@v1.")
    modules = modules_of(binary)
    same("the modules", {(name, c["version"]) for name, c in components.items()}, modules)
    notices = binary.with_name("third-party.txt").read_text(errors="replace")
    unlicensed = [name for name, version in modules if "===== %s %s: " % (name, version) not in notices]
    has("the page for modules without a license file", read("THIRD-PARTY.md"), *unlicensed)
    check("github.com/spiffe/spire" not in unlicensed, "SPIRE's license is missing")


@test("plugins-version-vulnerable", limit=200, needs="plugins")
def vulnerable(w):
    """An old release gets a warning, and a custom plugin has no version."""
    directory = with_version(w, "1.15.2")
    setting = 'plugin_dir = "%s"' % directory
    s = w.server(server=setting, plugins=ATTESTOR).start()
    for program, conf in (SERVER, s.conf), (OUR_AGENT, our_agent(w, s, ATTESTOR, agent=setting).conf):
        status, text = output(program, "validate", "-config", conf)
        same(text, status, 0)
        has("validate", text, "The plugins are from SPIRE 1.15.2.", VULNERABLE, ARCHIVE)
    item = doctor(s)["plugin-version"]
    same("doctor", item["result"], "warning")
    has("doctor", item["findings"][0]["text"], "from SPIRE 1.15.2")
    os.replace(directory / "spire-plugins", directory / "NodeAttestor/http_challenge")
    same("a custom plugin", doctor(s)["plugin-version"]["findings"], [])


@test("plugins-release-refused", limit=200, needs="plugins dpkg")
def release_refused(w):
    """The release judges the binary, whichever version the build was asked for."""
    for directory in "deploy", PINS:
        shutil.copytree(Path(ROOT, directory), Path(w.dir, "clone", directory), symlinks=True)
    shutil.copy(ROOT + "/Makefile", w.dir + "/clone")
    os.mkdir(w.dir + "/bin")
    os.chmod(w.write("bin/go", OTHER_BUILD), 0o755)
    env = {**os.environ, "PATH": w.dir + "/bin:" + PATH, "GO": shutil.which("go", path=PATH),
           "PINNED": "v" + PINNED, "PINS": os.path.join(ROOT, PINS)}
    for binary, text in ((with_version(w, "1.15.2") / "spire-plugins", "v1.15.2, but a release needs v1.15.3 or later"),
                         ("/bin/true", "contain SPIRE of an unknown version"),
                         (peer_tool("plugins"), "need a shared library")):  # it has the C library's resolver
        status, _, err = run(["make", "-s", "-C", w.dir + "/clone", "dist", "WITH_PLUGINS=1", "ARCHS=" + ARCH],
                             seconds=100, env={**env, "BUILT": str(binary)})
        check(status != 0, "the release has accepted %s" % binary)
        has("the error", err, text)
    same("the archives", list(Path(w.dir, "clone/build").rglob("trefoil-*")), [])
