# SPDX-License-Identifier: Apache-2.0
"""Reads the commands and samples of a manual page, and compares the output that the page shows with real output.

A fenced `console` block holds commands. Each begins with "$ ", and may continue after a backslash or in a here
document. The lines that follow a command are its output. Every other fenced block is a sample, such as a configuration.
`<!-- not run: WHY -->` before a block exempts that block from the tests, and `<!-- page not run: WHY -->` all blocks.

Each line of output on the page must occur in the real output, in any order. The page may leave lines out. Within a
line, "..." stands for any text, a word with a digit for any word, and "leader" and "follower" for each other.
"""
import os
import re
import textwrap
from typing import NamedTuple

from lib import ROOT

FENCE_OR_HEADING = re.compile(r"^#+ (?P<heading>[^\n]*)|"
                              r"^(?P<exempt> *<!-- not run: [^\n]*\n\s*?)?^(?P<indent> *)```(?P<language>\w*)\n"
                              r"(?P<body>.*?)^(?P=indent)```$", re.M | re.S)
# A token or an ID, which the page may abbreviate with "...".
IDENTIFIER = re.compile(r"(?=[\w.-]*\d)(?:[A-Za-z0-9][\w.-]{7,}\.\.\.|[A-Za-z0-9-]{20,})")


class Command(NamedTuple):
    text: str
    output: list


def commands(body):
    found, lines = [], iter(body.splitlines())
    for line in lines:
        if not line.startswith("$ "):
            if not found:
                raise ValueError("a console block must begin with a command: " + line)
            found[-1].output.append(line)
            continue
        text = line[2:]
        while text.endswith("\\"):
            text = text[:-1] + next(lines).strip()
        here = re.search(r"(?<!<)<< ?'?(\w+)", text)
        while here and not text.endswith("\n" + here[1]):
            text += "\n" + next(lines)
        found.append(Command(text, []))
    return found


class PageText:
    """blocks: heading -> its console blocks, each a list of Commands. samples: heading -> its other blocks."""

    def __init__(self, path, partly=False):
        """partly: read the blocks of a page that is exempt, for a test that types only some of them."""
        self.path, self.blocks, self.samples = path, {}, {}
        with open(os.path.join(ROOT, path)) as f:
            text = f.read()
        heading = ""
        for found in FENCE_OR_HEADING.finditer(text):
            if found["heading"]:
                heading = found["heading"]
            elif found["language"] != "console":
                self.samples.setdefault(heading, []).append(textwrap.dedent(found["body"]))
            elif not found["exempt"] and (partly or "<!-- page not run: " not in text):
                self.blocks.setdefault(heading, []).append(commands(textwrap.dedent(found["body"])))


def text_pattern(text):
    return ".*".join(re.escape(part) for part in text.split("..."))


def word_pattern(word, identifiers):
    """Appends to `identifiers` what the page shows for each group of the pattern."""
    found = IDENTIFIER.search(word)
    if found:
        identifiers.append(found[0])
        return r"%s([\w.=-]+)%s" % (text_pattern(word[:found.start()]), text_pattern(word[found.end():]))
    if re.search(r"\d", word):
        return ".*" if "..." in word else r"\S+"
    return re.sub("leader|follower", "(?:leader|follower)", text_pattern(word))


def compare(shown, output):
    """-> (the shown lines that `output` lacks, the real value of each identifier that is shown)"""
    real, missing, values = [" ".join(line.split()) for line in output.splitlines()], [], {}
    for line in shown:
        if line.strip() in ("", "..."):
            continue
        identifiers = []
        pattern = " ".join(word_pattern(word, identifiers) for word in line.split())
        pattern = re.compile(re.sub(r"(^| )\.\*( |$)", ".*", pattern))
        match = next(filter(None, map(pattern.fullmatch, real)), None)
        if match:
            real.remove(match.string)
            values.update(zip(identifiers, match.groups()))
        else:
            missing.append(line)
    return missing, values
