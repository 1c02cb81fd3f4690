# SPDX-License-Identifier: Apache-2.0
"""Observes the problems of background jobs (docs/design/jobs.md) in each view."""
import hashlib
import json
import os
import pathlib
import re
import urllib.request

from lib import OUR_AGENT, ROOT, TD, Agent, check, has, run, same, until
from plugins import PLUGIN, Plugin

FAST = {} if os.environ.get("REAL_TIME") else {"TREFOIL_SET": "job.speed=25"}
WAIT_S = 8 if FAST else 90
# code: its severity, and the text of its other columns
TABLE = {code: (severity.lower(), rest) for code, severity, rest in re.findall(
    r'(?ms)^PROBLEM\(\w+, "(\w+)", SEVERITY_(\w+),(.*?)\)$',
    pathlib.Path(ROOT, "src/base/problem_table.h").read_text())}
CODES = [code for code, (_, rest) in TABLE.items() if ".job = " in rest]


def status(process):
    if isinstance(process, Agent):
        return json.loads(run([OUR_AGENT, "status", "-socketPath", process.sock, "-output", "json"])[1])
    return json.loads(process.cli("status", "-output", "json"))


def problems(process, code=None):
    return [p for p in status(process)["problems"] if code in (None, p["code"])]


def shows(process, code, phrase, provoke=lambda: None):
    def found():
        provoke()
        return [p for p in problems(process, code) if phrase in p["text"]]
    try:
        problem = until("%s shows with %r" % (code, phrase), found, WAIT_S)[0]
    except Exception as error:
        raise type(error)("%s: %s" % (error, problems(process))) from None
    check(problem["remedy"], "the problem has no remedy")
    if not isinstance(process, Agent):
        process.world.on_problem(process)
    return problem


def clears(process, code, provoke=lambda: None):
    def gone():
        provoke()
        return not problems(process, code)
    until("%s clears" % code, gone, WAIT_S)


def is_advice(server, problem):
    """The verdict and -check are unchanged, but no view hides the problem."""
    lines = server.cli("status", "-check").splitlines()
    same("the first lines", [line.split()[0] for line in lines[:2]], ["Health", "Problems"])
    same("-strict", server.cli("status", "-strict", code=None)[0], 5)
    has("doctor", server.cli("doctor", "-output", "json", code=None)[1], '"%s"' % problem["code"])


HOST, WEB = "spiffe://%s/host" % TD, "spiffe://%s/web" % TD


def metrics(port):
    with urllib.request.urlopen("http://127.0.0.1:%d/metrics" % port, timeout=30) as page:
        return page.read().decode()


def edit(process, old, new):
    path = pathlib.Path(process.conf)
    path.write_text(re.sub(old, new, path.read_text(), count=1))


def pinned_plugin(w, kind):
    """-> a plugin with a checksum, and its binary"""
    binary = pathlib.Path(w.write("pinned", '#!/bin/sh\nexec "%s" "$@"\n' % PLUGIN))
    binary.chmod(0o755)
    plugin = Plugin(w, kind, more='plugin_checksum = "%s"' % hashlib.sha256(binary.read_bytes()).hexdigest())
    plugin.block = plugin.block.replace(PLUGIN, str(binary))
    return plugin, binary


def breaks_next_start(process, path, text, phrase):
    good = path.read_text()
    path.write_text(text.replace("GOOD", good))
    shows(process, "next_start", phrase)
    path.write_text(good)
    clears(process, "next_start")
