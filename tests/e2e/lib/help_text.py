# SPDX-License-Identifier: Apache-2.0
"""Lists the commands of a program, and reads their help."""
import re

from lib import OUR_AGENT, SERVER, run, same, tool

PROGRAMS = {"trefoil": SERVER, "trefoil-agent": OUR_AGENT}


def commands():
    """(program, command, description, examples) for every row of the tables. Only the manual pages have them all."""
    text = "".join(tool(program, "manual", "commands") for program in PROGRAMS.values())
    for escape, plain in ("\\&", ""), ("\\-", "-"), ("\\(aq", "'"), ("\\e", "\\"), ("\\fB", ""), ("\\fR", ""):
        text = text.replace(escape, plain)
    return [re.match(r"(?s)(\S+) ([a-z][\w -]*?)(?: [-A-Z\[][^\n]*)?\n([^\n]*)\n.*?\.EX\n(.*?)\.EE", part).groups()
            for part in text.split("\n.SS ")[1:]]


def help_of(name, *words):
    code, out, err = run([PROGRAMS[name], *words])
    same("exit code and standard output of %s" % (words,), (code, out), (0, ""))
    return err
