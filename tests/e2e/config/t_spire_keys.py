# SPDX-License-Identifier: Apache-2.0
"""Checks the verdict that spire_keys.txt gives for each of SPIRE's configuration keys and plugins."""
import collections
import copy
import json
import os
import re
import signal
from pathlib import Path

from lib import OUR_AGENT, ROOT, SERVER, TD, Fail, check, free_port, has, peer_tool, run, same, test, until

TABLE = Path(__file__).with_name("spire_keys.txt").read_text()
Row = collections.namedtuple("Row", "verdict program kind path later", defaults=[None])
ROWS = [Row(*line.split()) for line in TABLE.splitlines() if not line.startswith("#")]
VALUES = {"string": "1m", "bool": True, "number": 1, "list": ["wit-svid"], "block": {}, "plugin": {}}
MISSING = "install it as an external plugin from"
# What the checks of these plugins need, before they report an ignored key.
REQUIRED = {"plugins.UpstreamAuthority.spire": {"server_address": "localhost", "server_port": "1",
                                                "workload_api_socket": "/run/a.sock"},
            "plugins.WorkloadAttestor.k8s": {"kubelet_read_only_port": 1},
            "plugins.DataStore.sql": {"database_type": "sqlite3", "connection_string": "a"},
            "plugins.DataStore.sql_v2": {"database_type": "sqlite3", "connection_string": "a"}}


def plugin_of(row):
    return ".".join(row.path.split(".")[:3]) if re.match(r"plugins\.(?!TYPE)", row.path) else None


def put(config, path, value):
    *blocks, key = path.split(".")
    for block in blocks:
        config = config.setdefault(block, {})
    config.setdefault(key, value)


def sample(w, row, plugin_dir=None, command=None):
    """The smallest configuration that has the row's key."""
    config = {row.program: {"trust_domain": TD, "data_dir": w.dir + "/data", "socket_path": w.dir + "/api.sock",
                            "plugin_dir": plugin_dir or w.dir}}
    put(config, row.path, copy.copy(VALUES[row.kind]))
    for key, value in REQUIRED.get(plugin_of(row), {}).items():
        put(config, "%s.plugin_data.%s" % (plugin_of(row), key), value)
    if command:
        put(config, plugin_of(row) + ".plugin_cmd", command)
    needed = {"KeyManager": "memory"}
    if row.program == "agent":
        config["agent"].update(server_address="127.0.0.1", server_port=1, insecure_bootstrap=True)
        needed.update(NodeAttestor="join_token", WorkloadAttestor="unix")
    else:
        config["server"].update(bind_address="127.0.0.1", bind_port=w.port)
    for kind, name in needed.items():
        put(config, "plugins." + kind, {name: {}})
    return config


def validate(w, program, config):
    path = w.write("case.conf", json.dumps(config))
    status, out, err = run([SERVER if program == "server" else OUR_AGENT, "validate", "-config", path])
    return status, out + err


def names_key(text, row):
    """Whether the text names the key, or a block around it that has the same verdict."""
    text = text.replace(' "', ".").replace('"', "")
    around = [r.path for r in ROWS if (r.program, r.verdict) == (row.program, row.verdict) and
              (row.path + ".").startswith(r.path + ".")]
    return any(path in text for path in around)


def working_keys(program):
    """The keys that the reference does not mark. It is generated from the decoder's tables."""
    keys, block = set(), ""
    for line in Path(ROOT, "docs/reference/%s-config.md" % program).read_text().splitlines():
        if line.startswith("#"):
            title = line.lstrip("# ").replace(": ", ".")
            title = re.sub(r'(\w+) "(.+)"', r"plugins.\1.\2.plugin_data", title)
            block = {"Top-level blocks": "", "Keys of every plugin": "plugins.TYPE."}.get(title, title + ".")
        elif (key := re.match(r"\| \[?`(\w+)`", line)) and not re.search(r"\*\*(Ignored|Not supported)\*\*", line):
            keys.add(block + key[1])
    return keys


def check_works(w, row, working, external):
    if row.kind == "plugin":
        text = validate(w, row.program, sample(w, row))[1]
        if MISSING in text:
            external.add((row.program, row.path))
        else:
            check(not re.search("no built-in plugin|is not supported|has no effect|pluggability", text), text)
    if (row.program, plugin_of(row)) in external:
        check(not row.later, "the shipped plugins lack it")
    elif row.kind != "plugin":
        path = row.path.replace(".NAME", "").replace(".sql_v2.", ".sql.")
        check(path in working[row.program], "the reference does not list it as a working key")


def check_harmless(w, row):
    status, text = validate(w, row.program, sample(w, row))
    same(text, status, 0)
    check(names_key("\n".join(line for line in text.splitlines() if "has no effect in this version" in line), row),
          "no warning names it:\n" + text)


def check_refused(w, row):
    status, text = validate(w, row.program, sample(w, row))
    same(text, status, 1)
    check("is not supported" in text, text)
    check(MISSING in text or names_key(text, row) or row.path.split(".")[-1] + " is not supported" in text, text)


def check_all(rows, check_row):
    failures = []
    for row in rows:
        try:
            check_row(row)
        except Fail as failure:
            failures.append("%s %s (%s): %s" % (row.program, row.path, row.verdict, failure))
    check(rows and not failures, "\n".join(failures))


@test("spire-keys")
def spire_keys(w):
    peer = re.search(r"spiffe/spire (v\S+)", Path(ROOT, "tests/peer/pins/spire/go.mod").read_text())[1]
    has("the table; run tests/tools/spire_keys.py", TABLE, "the test peer %s," % peer)
    w.port = free_port()
    working, external = {program: working_keys(program) for program in ("server", "agent")}, set()

    def check_row(row):
        check(row.verdict in ("works", "harmless", "refused"), "it has no verdict")
        if row.verdict == "works":
            check_works(w, row, working, external)
        elif row.verdict == "refused":
            check_refused(w, row)
        elif plugin_of(row) and ".DataStore." in row.path:  # the server warns once that it ignores the whole block
            has("validate", validate(w, "server", sample(w, Row("", "server", "plugin", plugin_of(row))))[1],
                "ignored (the state is stored in data_dir)")
        else:
            check_harmless(w, row)
    check_all(ROWS, check_row)


@test("spire-keys-shipped-plugins", needs="plugins")
def shipped_plugins(w):
    """SPIRE's plugins ignore unknown keys silently, so Trefoil refuses those that the installed release lacks."""
    folder = Path(peer_tool("plugins")).parents[1]
    w.port = free_port()

    def program_of(row):
        kind, name = plugin_of(row).split(".")[1:]
        return folder / (("Agent" if row.program == "agent" else "") + kind) / name

    def check_row(row):
        if row.kind == "plugin":
            same("whether the archive has it", program_of(row).exists(), not row.later)
            return
        status, text = validate(w, row.program, sample(w, row, command=str(program_of(row))))
        same(text, status, 1)
        # The docker attestor refuses an unknown key itself.
        check(re.search("is not supported: the installed plugin is from|unknown configurations detected", text), text)

    def is_checked(row):
        if not plugin_of(row) or ".DataStore." in row.path or ".windows" in row.path:
            return False
        if row.kind == "plugin":
            return (row.program, row.path.split(".")[1]) != ("agent", "KeyManager")
        return row.later and row.verdict != "harmless" and program_of(row).exists()
    check_all([row for row in ROWS if is_checked(row)], check_row)


@test("spire-keys-plugin-data-file", needs="plugins")
def plugin_data_file(w):
    """The value that the plugin assumes is accepted. A reload does not bring in a key that it would ignore."""
    data = w.write("data.hcl", "verify_client_ip = false")
    s = w.server(server='plugin_dir = "%s"' % Path(peer_tool("plugins")).parents[1],
                 plugins='NodeAttestor "http_challenge" { plugin_data_file = "%s" }' % data).start()
    w.write("data.hcl", "verify_client_ip = true")
    status, out, err = run([SERVER, "validate", "-config", s.conf])
    same(out + err, status, 1)
    has("validate", out + err, "verify_client_ip is not supported", "SPIRE 1.16.0 or later")
    os.kill(s.pid, signal.SIGUSR1)
    until("the reload is refused", lambda: "verify_client_ip is not supported" in s.log(), 20)
