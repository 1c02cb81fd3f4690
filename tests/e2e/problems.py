# SPDX-License-Identifier: Apache-2.0
"""Observes the problems of background jobs (docs/design/jobs.md) in each view."""
import json
import os
import pathlib
import re

from lib import OUR_AGENT, ROOT, Agent, check, has, run, same, until

FAST = {} if os.environ.get("REAL_TIME") else {"TREFOIL_SET": "job.speed=25"}
WAIT_S = 8 if FAST else 90
CODES = re.findall(r'"(\w+)", JOB_', pathlib.Path(ROOT, "src/base/job_kinds.c").read_text())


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
