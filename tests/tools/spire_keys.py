#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""usage: tests/tools/spire_keys.py VERSION

Updates tests/e2e/config/spire_keys.txt from the sources of that SPIRE release, such as v1.17.0, and of the test peer.
Go downloads the sources, and nothing is built. Existing verdicts stay, and a new key gets the verdict "?".
"""
import json
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TABLE = ROOT / "tests/e2e/config/spire_keys.txt"
MODULE = "github.com/spiffe/spire"
HEADER = """# Each configuration key and plugin of SPIRE %s and of the test peer %s, with Trefoil's verdict.
# tests/tools/spire_keys.py writes the list. You write the verdicts, and tests/e2e/config/t_spire_keys.py checks them:
#   works      Trefoil implements it, or passes it to a plugin of the release's archive
#   harmless   Trefoil ignores it with a warning. It must not restrict access or make selectors.
#   refused    Trefoil does not start, and says why
# The columns are the verdict, the program, the type and the path. "later" marks what the test peer lacks.
"""
PLUGIN_TYPES = {name.lower(): name for name in """BundlePublisher CredentialComposer KeyManager NodeAttestor Notifier
    SVIDStore UpstreamAuthority WorkloadAttestor""".split()}
SCALARS = {"string": "string", "bool": "bool", "int": "number", "int64": "number", "float64": "number",
           "[]string": "list", "fflag.RawConfig": "list"}
# SPIRE decodes these blocks in a second step, so their fields do not name the structs.
SECOND_STEP = {"profile": "bundleEndpointConfigProfile", "bundle_endpoint_profile": "bundleEndpointProfileConfig",
               "database_type": "DBTypeConfig"}
SSHPOP = {"server": "ServerConfig", "agent": "ClientConfig"}  # these are not in the plugins' own packages


class Source:
    """The structs with `hcl` tags in one release."""

    def __init__(self, version: str) -> None:
        found = subprocess.run(["go", "mod", "download", "-json", f"{MODULE}@{version}"], cwd="/", check=True,
                               stdout=subprocess.PIPE)
        self.root = Path(json.loads(found.stdout)["Dir"])
        self.texts: dict[str, str] = {}
        self.structs: dict[tuple[str, str], list[tuple[str, str]]] = {}
        self.visited: set[tuple[str, str]] = set()
        self.rows: dict[tuple[str, str], str] = {}
        for path in sorted([*self.root.glob("cmd/**/*.go"), *self.root.glob("pkg/**/*.go")]):
            if not path.name.endswith("_test.go"):
                self.read(str(path.parent.relative_to(self.root)), path.read_text())

    def read(self, package: str, text: str) -> None:
        self.texts[package] = self.texts.get(package, "") + text
        for name, body in re.findall(r"^type (\w+) struct \{\n(.*?)^\}", text, re.M | re.S):
            fields = re.findall(r'^\s*(?:\w+\s+)?(\S+)\s+`[^`]*?hcl:"([^"]*)"', body, re.M)
            fields = [(kind, tag) for kind, tag in fields if tag != "-" and not tag.startswith(",unused")]
            if fields:  # a struct can have a version for each operating system
                self.structs.setdefault((package, name), []).extend(fields)

    def resolve(self, package: str, name: str) -> tuple[str, str]:
        """The package and the name that `name` refers to in `package`."""
        alias, _, name = name.rpartition(".")
        if not alias:
            return package, name
        pattern = rf'^\t(?:{alias} "{MODULE}/(\S+)"|"{MODULE}/(\S+/{alias})")'
        found = re.search(pattern, self.texts[package], re.M)
        return (found[1] or found[2]) if found else "", name

    def struct_of(self, package: str, kind: str) -> tuple[str, str]:
        return self.resolve(package, re.sub(r"map\[string\]|\[\]|\*", "", kind))

    def walk(self, program: str, path: str, struct: tuple[str, str]) -> None:
        self.visited.add(struct)
        for kind, tag in self.structs.get(struct, []):
            key = tag.split(",")[0]
            inner = self.struct_of(struct[0], SECOND_STEP.get(key, kind))
            whole = ".".join(filter(None, (path, key)))
            if key:
                self.rows[program, whole] = SCALARS.get(kind.replace("*", ""), "block")
            self.walk(program, whole + (".NAME" if kind.startswith("map[") else ""), inner)

    def add_plugin(self, program: str, package: str) -> None:
        found = re.search(r'MakeBuiltIn\(\s*(?:([\w.]+)|"(.+?)"),', self.texts[package])
        if not found:
            return
        home, constant = self.resolve(package, found[1] or "")
        name = found[2] or re.findall(rf'\b{constant}\s+= "([^"]+)"', self.texts[home])[0]
        path = f"plugins.{PLUGIN_TYPES[package.split('/')[3]]}.{name}"
        own = [struct for struct in self.structs if struct[0] == package]
        inner = {self.struct_of(package, kind) for struct in own for kind, _ in self.structs[struct]}
        self.rows[program, path] = "plugin"
        for struct in [(home, SSHPOP[program])] if name == "sshpop" else own:
            if struct not in inner:
                self.walk(program, path + ".plugin_data", struct)

    def add_datastore(self, package: str) -> None:
        (struct,) = [s for s, fields in self.structs.items() if any(tag == "connection_string" for _, tag in fields)]
        for name in re.findall(r'\bPluginName\s+= "([^"]+)"', self.texts[package]):
            self.rows["server", f"plugins.DataStore.{name}"] = "plugin"
            self.walk("server", f"plugins.DataStore.{name}.plugin_data", struct)

    def keys(self) -> dict[tuple[str, str], str]:
        """The type of each key, by program and path."""
        for program in ("server", "agent"):
            self.walk(program, "", (f"cmd/spire-{program}/cli/run", "Config"))
            self.walk(program, "plugins.TYPE.NAME", ("pkg/common/catalog", "hclPluginConfig"))
            for package in self.texts:
                if re.fullmatch(rf"pkg/{program}/plugin/\w+/\w+", package):
                    self.add_plugin(program, package)
        for package in self.texts:
            if package.startswith("pkg/server/datastore/sqlstore"):
                self.add_datastore(package)
        if missed := self.structs.keys() - self.visited:
            sys.exit(f"spire_keys: no block uses these structs, so this script needs a rule: {sorted(missed)}")
        return self.rows


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    peer = re.findall(rf"{MODULE} (v\S+)", (ROOT / "tests/peer/pins/spire/go.mod").read_text())[0]
    tested = Source(peer).keys()
    rows = [line.split() for line in TABLE.read_text().splitlines() if not line.startswith("#")]
    verdicts = {(row[1], row[3]): row[0] for row in rows}
    lines = [f"{verdicts.get(key, '?'):8} {key[0]:6} {kind:6} {key[1]}{'' if key in tested else ' later'}\n"
             for key, kind in sorted((tested | Source(sys.argv[1]).keys()).items())]
    TABLE.write_text(HEADER % (sys.argv[1], peer) + "".join(lines))


if __name__ == "__main__":
    main()
