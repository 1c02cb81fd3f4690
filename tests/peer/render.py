# SPDX-License-Identifier: Apache-2.0
"""Fills the templates in published/ with figures.

{PART.NAME} is a figure, and {PART.origin.KEY} a fact about the part's run. {A / B} and {A * B} calculate with figures
and numbers. {origins} describes the versions, peers and machines. Paragraphs and list items are wrapped afterward.
"""
import pathlib
import re
import sys
import textwrap

import chart

ROOT = pathlib.Path(__file__).resolve().parents[2]
TEMPLATES = {"docs/reference/performance.md": "performance.in", "README.md": "readme.in",
             "jepsen/README.md": "faults.in"}
CHART = "docs/images/benchmarks.svg"
BEGIN = "<!-- tests/peer/publish generates this text from tests/peer/published/%s -->\n"
END = "<!-- End of generated text -->\n"
ORIGIN = ("The figures come from the amd64 archives of pre-release builds of Trefoil {version}, with OpenSSL "
          "{openssl}, SPIRE {spire} and etcd {etcd}. The machine had {cores} cores ({cpu}), {memory_gib} GiB of "
          "memory, {os} and Linux {kernel}.")
FACTS = {"version": "Trefoil {}", "openssl": "OpenSSL {}", "spire": "SPIRE {}", "etcd": "etcd {}", "cores": "{} cores",
         "cpu": "another CPU ({})", "memory_gib": "{} GiB of memory", "os": "{}", "kernel": "Linux {}"}


class Figures:
    def __init__(self, parts):
        self.parts, self.missing = parts, set()
        self.values = {"origins": self.origins()}
        for name, part in parts.items():
            self.values.update({"%s.%s" % (name, key): value for key, value in part["figures"].items()})
            self.values.update({"%s.origin.%s" % (name, key): value for key, value in part["origin"].items()})

    def origins(self):
        """Describes the most common setup, and how the other parts differ from it."""
        origins = {name: {key: part["origin"][key] for key in FACTS} for name, part in self.parts.items()}
        usual = max(origins.values(), key=list(origins.values()).count)
        sentences = [ORIGIN.format(**usual)]
        for name, origin in origins.items():
            if facts := [FACTS[key].format(value) for key, value in origin.items() if value != usual[key]]:
                sentences.append("The benchmark `%s` ran with %s." % (name, ", ".join(facts)))
        return " ".join(sentences)

    def value(self, expression):
        """None if a figure is missing."""
        if operation := re.fullmatch(r"(.+)\s([*/])\s(\S+)", expression, re.S):
            left, right = self.value(operation[1]), self.value(operation[3])
            if left is None or right is None:
                return None
            return left * right if operation[2] == "*" else left / right
        if expression.isdigit():
            return int(expression)
        if expression not in self.values:
            part = expression.partition(".")[0]
            self.missing.add(expression if part in self.parts else part)
        return self.values.get(expression)

    def text(self, expression):
        value = self.value(expression)
        if value is None:
            return "(not measured)"
        if isinstance(value, list):
            return "\n".join(value)
        if isinstance(value, str):
            return value
        if value >= 9.95 or isinstance(value, int) or value == 0:
            return format(round(value), ",")
        return "%#.2g" % value


def wrap(block):
    if block.startswith(("|", "#", "```", "<!--", "![")):
        return block
    return "\n".join(textwrap.fill(" ".join(item.split()), 120, subsequent_indent="  " * item.startswith("- "),
                                   break_long_words=False, break_on_hyphens=False)
                     for item in re.split(r"\n(?=- )", block))


def fill(template, figures):
    text = re.sub(r"\{([^{}]+)\}", lambda found: figures.text(found[1]), template.strip())
    # A command is easier to find and to copy if it stays on one line.
    text = re.sub(r"`[^`\n]+`", lambda found: found[0].replace(" ", "\0"), text)
    return "\n\n".join(map(wrap, text.split("\n\n"))).replace("\0", " ")


def files(figures):
    """Yields the path and the whole new text of each file."""
    for path, name in TEMPLATES.items():
        before, begin, rest = (ROOT / path).read_text("utf-8").partition(BEGIN % name)
        _, end, after = rest.partition(END)
        if not end:
            sys.exit("publish: %s needs these lines around its figures:\n%s%s" % (path, BEGIN % name, END))
        template = (ROOT / "tests/peer/published" / name).read_text("utf-8")
        yield path, "%s%s\n%s\n\n%s%s" % (before, begin, fill(template, figures), end, after)
    yield CHART, chart.draw(figures)
