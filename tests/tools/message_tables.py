# SPDX-License-Identifier: Apache-2.0
"""Checks that the messages which the manual quotes in tables are in the sources. tests/tools/cited calls problems().

The check covers each table column in the manual that is headed "Message", or "Message of `trefoil-agent`". Every code
span in such a column must be a message of the server, the agent, the CLI or a script in deploy, or a system error.

A message is assembled from parts, so each part is looked up separately, ignoring case. Parts end at ": " and at a
value: "...", a quoted text, or a word with a digit or a slash. Put <!-- not in src --> in a cell that quotes
another program, such as systemd, OpenSSL or SPIRE.
"""
import errno
import glob
import os
import re
from typing import Iterator

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
HEADINGS = "Message", "Message of `trefoil-agent`"
EXEMPT = "<!-- not in src -->"
C_TOKEN = re.compile(r"""/\*.*?\*/|'(?:\\.|[^'\\])'|"""  # a comment, a character, or adjacent string literals
                     r"""((?:"(?:\\.|[^"\\\n])*"|\bNAME\b|(?<=["E])[\s\\]+(?=["N]))+)""", re.S)
PART_END = re.compile(r"""\.\.\.|: |(?<!\w)'[^']*'|"[^"]*"|[^\s(]*[\d/][^\s:,;)]*""")


def read(path: str) -> str:
    with open(os.path.join(ROOT, path)) as f:
        return f.read()


def c_strings(source: str) -> Iterator[str]:
    """Adjacent literals are joined. Comments are skipped, because they may still quote an old message."""
    for literals in C_TOKEN.findall(source):
        yield "".join("trefoil" if name else text for text, name in re.findall(r'"((?:\\.|[^"\\])*)"|(NAME)', literals))


def known_text() -> str:
    texts = [os.strerror(number) for number in errno.errorcode]
    for path in glob.glob("src/**/*.[ch]", root_dir=ROOT, recursive=True):
        texts += c_strings(read(path))
    texts += [read(path) for path in glob.glob("deploy/*", root_dir=ROOT) if is_script(path)]
    return "\n".join(texts).lower()


def is_script(path: str) -> bool:
    return os.path.isfile(os.path.join(ROOT, path)) and read(path).startswith("#!")


def column(page: str, headings: tuple[str, ...]) -> Iterator[str]:
    """The cells under these headings, in all tables of a page."""
    header: list[str] = []
    for line in read(page).splitlines():
        cells = [cell.strip() for cell in re.split(r"(?<!\\)\|", line.strip())[1:-1]]
        if not line.lstrip().startswith("|"):
            header = []
        elif not header:
            header = cells
        else:
            yield from (cell for heading, cell in zip(header, cells) if heading in headings)


def quoted(page: str) -> list[str]:
    cells = [cell for cell in column(page, HEADINGS) if EXEMPT not in cell]
    return [found[1].strip() for cell in cells for found in re.findall(r"(`+)(.+?)\1(?!`)", cell)]


def missing_parts(message: str, known: str) -> list[str]:
    parts = (part.strip() for part in PART_END.split(message.removeprefix("Error: ")))
    return [part for part in parts if part.lower() not in known]


def problems() -> list[str]:
    known = known_text()
    found = [] if quoted("docs/reference/messages.md") else ["docs/reference/messages.md: no table quotes a message"]
    for page in sorted(glob.glob("docs/**/*.md", root_dir=ROOT, recursive=True)):
        for message in [] if page.startswith("docs/design/") else quoted(page):
            found += ["%s: the sources lack %r, of `%s`" % (page, part, message)
                      for part in missing_parts(message, known)]
    return found
