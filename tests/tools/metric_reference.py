#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Regenerates the tables of docs/reference/metrics.md from src/base/metric_help.c and deploy/alerts.yml.

`cited` calls problems(), which fails if the page is out of date, if a metric in the code has no description, or if
a description has no metric. usage: tests/tools/metric_reference.py
"""
import os
import re
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(os.path.abspath(__file__)).parents[2]
TABLE, ALERTS, PAGE = "src/base/metric_help.c", "deploy/alerts.yml", "docs/reference/metrics.md"
PLUGIN_METRICS = "*"
STRING = r'(?:NAME )?(?:"[^"]*"\s*)+'


class Metric(NamedTuple):
    section: str
    name: str
    type: str
    labels: dict  # name -> its values, or [] if they are not enumerated
    help: str


def link_to_page(path):
    return "[%s](../%s)" % (re.search(r"(?m)^# (.*)", (ROOT / path[0]).read_text())[1], path[1])


def unquote(literal):
    return ("trefoil" if literal.startswith("NAME") else "") + "".join(re.findall(r'"([^"]*)"', literal))


def described():
    """The rows of the table."""
    metrics = []
    parts = re.split(r"/\* --- (.*) --- \*/", (ROOT / TABLE).read_text())
    for section, rows in zip(parts[1::2], parts[2::2]):
        for name, kind, labels, text in re.findall(rf"METRIC\(({STRING}),\s*(\w+),\s*({STRING}),\s*({STRING})\)", rows):
            words = [re.split("[=,]", label) for label in unquote(labels).split()]
            values = {w[0]: w[1:] for w in words}
            metrics.append(Metric(section, unquote(name).replace(".", "_"), kind, values, unquote(text)))
    return metrics


def emitted():
    """The names of the metrics in the code."""
    source = "".join(path.read_text() for path in ROOT.glob("src/**/*.c") if path != ROOT / TABLE)
    names = {"trefoil" + name for name in re.findall(r'NAME "(_\w+)"', source)}
    functions = r"\b(metric_(?:get|count|time|call|call_with|call_at)|gauge|count_call)\("
    for function, arguments in re.findall(rf"(?={functions}([^;{{]*))", source):
        for name in re.findall(r'(?<!NAME )"(\w+)"', arguments):
            names |= {name, name + "_elapsed_time"} if "call" in function else {name}
    # These names are assembled at run time: one for each API method, and two for each of the agent's APIs.
    for family in re.findall(r'"(rpc|rateLimit)\.(?:%s|")', source):
        names |= {family + "_*", family + "_*_elapsed_time"}
    for name in re.findall(r'"(\w+_api_connection)"', source):
        names |= {name, name + "s"}
    return names


def metric_row(metric):
    labels = ["`%s`" % name + (" (%s)" % ", ".join("`%s`" % value for value in values) if values else "")
              for name, values in metric.labels.items()]
    return ["`%s`" % metric.name, metric.type, ", ".join(labels), metric.help]


def alert_rows():
    """The condition of an alert is the comment "Fires when ..." above its rule."""
    text = (ROOT / ALERTS).read_text()
    rows = []
    for comment, name, remedy in re.findall(r"((?:^ *#.*\n)*) *- alert: (\w+)\n(?s:.*?)remedy: >-\n((?: {12}.*\n)+)",
                                            text, re.M):
        condition = " ".join(comment.replace("#", "").split()).partition("Fires when ")[2]
        if not condition:
            sys.exit('%s: %s needs a comment that begins with "Fires when"' % (ALERTS, name))
        remedy = re.sub(r"docs/([\w/-]+\.md)", link_to_page, " ".join(remedy.split()))
        rows.append(["`%s`" % name, condition[0].upper() + condition[1:], remedy])
    if len(rows) != text.count("- alert:"):
        sys.exit('%s: every alert needs a remedy in the form "remedy: >-"' % ALERTS)
    return rows


def with_table(page, heading, header, rows):
    """Replaces the table under the heading."""
    found = re.search(r"^#+ %s\n(?:(?![#|]).*\n)*((?:\|.*\n)+)" % re.escape(heading), page, re.M)
    if not found:
        sys.exit('%s: there is no table under a heading "%s"' % (PAGE, heading))
    lines = ["| %s |\n" % " | ".join(row) for row in [header] + rows]
    lines.insert(1, "|---" * len(header) + "|\n")
    return page[:found.start(1)] + "".join(lines) + page[found.end(1):]


def generated_page():
    page, metrics = (ROOT / PAGE).read_text(), described()
    for section in dict.fromkeys(metric.section for metric in metrics):
        rows = [metric_row(metric) for metric in metrics if metric.section == section]
        page = with_table(page, section, ["Name", "Type", "Labels", "Meaning"], rows)
    return with_table(page, "Alerts", ["Alert", "Fires when", "What to do"], alert_rows())


def problems():
    names, in_code, page = [metric.name for metric in described()], emitted(), (ROOT / PAGE).read_text()
    for name in sorted(in_code - set(names)):
        yield "%s: the metric %s has no description" % (TABLE, name)
    for name in sorted(set(names) - in_code - {PLUGIN_METRICS}):
        yield "%s: the code has no metric %s" % (TABLE, name)
    for name in sorted({name for name in names if names.count(name) > 1}):
        yield "%s: the metric %s is described twice" % (TABLE, name)
    for name in sorted(set(re.findall(r"\btrefoil_\w+", page)) - in_code):
        yield "%s: the code has no metric %s" % (PAGE, name)
    if page != generated_page():
        yield "%s is out of date: run tests/tools/metric_reference.py" % PAGE


if __name__ == "__main__":
    (ROOT / PAGE).write_text(generated_page())
