# SPDX-License-Identifier: Apache-2.0
"""The help of every command, and docs/reference/cli.md, which both programs print from the same tables."""
import glob
import itertools
import os
import re
import shlex

from help_text import PROGRAMS, commands, help_of
from lib import ROOT, SERVER, check, has, run, same, test, tool

PAGE = ROOT + "/docs/reference/cli.md"
INTRO = """\
# Command reference

This page lists every command of `trefoil` and `trefoil-agent`. It is generated from the same tables as `-h` and the
manual pages. For how to connect to a server and write scripts, see [Using the CLI](../operate/using-the-cli.md).

- `trefoil`: [commands](#commands), [common flags](#common-flags), [exit codes](#exit-codes),
  [environment variables](#environment-variables)
- `trefoil-agent`: [commands](#agent-commands), [exit codes](#agent-exit-codes),
  [environment variables](#agent-environment-variables)

Flags follow the command, as `-flag value` or `-flag=value`. A flag without a type is a switch; turn it off with
`-flag=false`. Durations are written like `90s`, `1h30m` or `7d`. `-h` prints a command's help on standard error,
and `-help-all` adds the connection flags and the commands that duplicate others. `--version` prints the version.

Under the names `spire-server` and `spire-agent`, the programs have only SPIRE's commands, and print help in SPIRE's
format. `trefoil agent run`, `validate`, `healthcheck` and `api` start `trefoil-agent`, which must be in the same
directory as `trefoil`.
"""


def page():
    return INTRO + "".join(tool(program, "manual", "markdown") for program in PROGRAMS.values())


def examples(text):
    """The words of each command line, up to a pipe or a redirection."""
    lines = [shlex.split(line, comments=True) for line in text.replace("\\\n", " ").splitlines()]
    return [list(itertools.takewhile(lambda word: word not in ("|", ">"), line)) for line in lines if line]


def check_parses(name, *words):
    """The real parser reads the example and then fails at an unknown flag, so the command never runs."""
    words = list(itertools.takewhile(lambda word: word != "--", words))  # without a wrapped program
    text = help_of(name, *words, "-help-all")
    usage = re.search(r"(?m)^Usage: \S+ ([a-z0-9 -]+?)((?: \[?[A-Z_.=|]+\]?)*) \[flags\]( \[-- .*)?$", text)
    command, arguments = usage[1].split(), usage[2].split()
    same("the command of the example", list(words[:len(command)]), command)
    given = list(itertools.takewhile(lambda word: word[0] != "-", words[len(command):]))
    check(len(given) >= sum(word[0] != "[" for word in arguments), "%s lacks an argument" % (words,))
    check(len(given) <= len(arguments) or "..." in usage[2], "%s has too many arguments" % (words,))
    # The parser would stop at an extra word and run the command, so rule that out first.
    types, rest = dict(re.findall(r"(?m)^  (-\S+) ?(\w*)$", text)), list(words[len(command) + len(given):])
    while rest:
        check(rest[0] in types and len(rest) > bool(types[rest[0]]), "%s: bad flag %s" % (words, rest[0]))
        del rest[:2 if types[rest[0]] else 1]
    code, _, err = run([PROGRAMS[name], *words, "-end-of-example"])
    same(" ".join(words), (code, err.splitlines()[0]), (1, "flag provided but not defined: -end-of-example"))


@test("help-page")
def help_page(w):
    """docs/reference/cli.md is up to date. RECORD=1 rewrites it."""
    text = page()
    if os.environ.get("RECORD"):
        with open(PAGE, "w") as f:
            f.write(text)
    with open(PAGE) as f:
        check(f.read() == text, "docs/reference/cli.md is out of date: run RECORD=1 tests/e2e/run help-page")
    anchors = [heading.lower().replace(" ", "-") for heading in re.findall(r"(?m)^## (.*)", text)]
    same("duplicate anchors", len(anchors), len(set(anchors)))
    same("broken links", set(re.findall(r"\]\(#(.*?)\)", text)) - set(anchors), set())
    variables = set()
    for path in glob.glob(ROOT + "/src/**/*.[ch]", recursive=True):
        with open(path) as f:
            variables.update(re.findall(r'(?:(?:getenv|setting|variable|env_text)\(|_VARIABLE )"([A-Z_0-9]+)"',
                                        f.read()))
    same("undocumented environment variables", sorted(name for name in variables if "`%s`" % name not in text), [])


@test("help-commands", slow=True)
def help_commands(w):
    """Every command has a description and an example, and every example parses."""
    sections = commands()
    check(len(sections) > 80, "only %d commands" % len(sections))
    for name, command, description, block in sections:
        check(description.endswith(".") and len(re.findall(r"\.(?:\s|$)", description)) <= 3,
              "the description of %s must have one to three sentences" % command)
        check(examples(block), command + " has no example")
        for line in examples(block):
            has("an example", " ".join(line), "%s %s" % (name, command))
            if command in ("complete", "manual"):
                check(tool(PROGRAMS[name], *line[1:]), "%s prints nothing" % line)
            else:
                check_parses(*line)
        text = help_of(name, *command.split(), "-h")
        has("-h of " + command, text, "\nUsage: ", "\nSubcommands:\n" if command == "agent api" else "\nExamples:\n")
        check(max(map(len, text.splitlines())) <= 80, "the help of %s is too wide:\n%s" % (command, text))
    for name in PROGRAMS:
        for line in examples(re.search(r"(?s)Examples:\n(.*?)\n\nRun ", help_of(name, "-h"))[1]):
            check_parses(*line)


@test("help-tasks")
def help_tasks(w):
    """`trefoil -help-all` lists each command under exactly one task. Add a new command to `tasks` in src/main.c."""
    text = help_of("trefoil", "-help-all")
    completions = tool(SERVER, "complete", "--", "trefoil", "")
    same("commands", sorted(re.findall(r"(?m)^    (\w+)", text.partition("Usage:")[2])),
         re.findall(r"(?m)^\w+", completions))
    has("-h", text, "\n\nControl access:\n    context ", "\n  trefoil snapshot schedule ")
    has("a list", help_of("trefoil", "snapshot", "restore", "-h"), ".\n\n- Into a running", "\n- Offline, with -config")


@test("help-duplicates")
def help_duplicates(w):
    """Only -help-all lists the commands whose job another one does."""
    def listed(flag):
        return {" ".join((*group, name)) for group in ((), ("agent",), ("cluster",), ("entry",), ("snapshot",))
                for name in re.findall(r"(?m)^    ([a-z][\w-]*)  ",
                                       help_of("trefoil", *group, flag).partition("Usage:")[2])}
    of_agent = {"agent " + name for name in "api enroll files healthcheck run status validate".split()}
    same("the unlisted commands", listed("-help-all") - listed("-h"),
         of_agent | {"cluster status", "entry update", "snapshot inspect", "token"})
    has("a group with only such a command", help_of("trefoil", "token", "-h"), "    generate ")


@test("help-layout")
def help_layout(w):
    """The connection flags take one line, and a wrong flag gets a pointer instead of the flags."""
    short, full = (help_of("trefoil", "cluster", "remove", flag) for flag in ("-h", "-help-all"))
    check(short.startswith("Removes a member"), short)
    has("-h", short, "\nUsage: trefoil cluster remove NAME [flags]\n", "\n  trefoil cluster remove n3\n")
    same("its flags", re.findall(r"(?m)^  (-\w+)", short), ["-note", "-output", "-renewIn", "-revoke", "-yes"])
    has("its last line", short.splitlines()[-1], "-socketPath", "-help-all")
    has("-help-all", full, "\n  -revoke\n", "\n  -workloadSocket string\n", "/run/trefoil/api.sock")
    check("-help-all" not in help_of("trefoil", "snapshot", "inspect", "-h"), "it calls no server")
    for name, command in ("trefoil", "cluster token"), ("trefoil", "agent run"), ("trefoil-agent", "healthcheck"):
        same(command, run([PROGRAMS[name], *command.split(), "-bogus"]), (1, "", (
            "flag provided but not defined: -bogus\nUsage: {0} {1} [flags]\n"
            "Run `{0} {1} -h` for flags and examples.\n").format(name, command)))
    os.symlink(SERVER, w.dir + "/spire-server")
    code, _, err = run([w.dir + "/spire-server", "entry", "show", "-help-all"])
    same("as spire-server", (code, err.splitlines()[:2]),
         (1, ["flag provided but not defined: -help-all", "Usage of entry show:"]))
