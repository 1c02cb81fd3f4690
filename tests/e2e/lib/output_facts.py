# SPDX-License-Identifier: Apache-2.0
"""Finds the facts of a command's text that its JSON lacks.

A fact is an identifier, an address, a path, a time, a number, or a short value behind a label or in a table. A command
to type is none. The JSON comes from two runs, one before the text and one after it. A value that differs between
them, or that measures time, can stand for any one fact of its kind.
"""
import collections
import datetime
import re

TIME = r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z| ?[+-]\d\d:?\d\d(?: \w+)?| UTC)?"
UNIT = r" ?(?:[KMG]i?B|[mµu]s|[smhdB%]|days?|hours?|minutes?|seconds?)(?![a-z])"
QUANTITY = r"\d+(?:\.\d+)?(?:%s(?:\d+%s)*)?" % (UNIT, UNIT)
FACT = re.compile(r"(?P<time>%s)|(?P<number>(?<![\w./:-])%s(?![\w/-]|[.:]\w))|(?P<word>[\w/][\w./:@=+-]*[\w/=])"
                  % (TIME, QUANTITY))
MEASURES = re.compile(r"(_[mun]?s|_at|_until|_end|_after|_before|time|seconds|bytes|size|p\d+|max)$")
PEM = re.compile(r"(?s)-----BEGIN [A-Z ]+-----\n(.*?)-----END [A-Z ]+-----")
NO_FACT = re.compile(r"(?m)`[^`]*`|^ +(?:scp|trefoil ca) .*|docs/\S+|X\.?509\S*|SHA-256|^ *\d+\. | \d+\. (?=[A-Z])")
SCALES = 1, 60, 3600, 86400, 1000
FILLERS = {"yes", "no", "none", "never", "true", "false", "default", "ok", "and", "of", "in", "ago", "for", "not"}


def leaves(value, path=""):
    """(path, value) of each scalar, and of each list's length."""
    if isinstance(value, dict):
        if value.keys() == {"trust_domain", "path"}:
            yield path, "spiffe://%(trust_domain)s%(path)s" % value
        for key, item in value.items():
            yield path + ".key", key
            yield from leaves(item, "%s.%s" % (path, key))
    elif isinstance(value, list):
        yield path + ".length", len(value)
        for i, item in enumerate(value):
            yield from leaves(item, "%s.%d" % (path, i))
    else:
        yield path, value


def plain(text):
    return re.sub(r"[_ -]", "", text.lower())


def is_number(value):
    return not isinstance(value, bool) and re.fullmatch(r"-?\d+(\.\d+)?", str(value)) is not None


def shape(word):
    """Random identifiers of one kind have the same shape."""
    return "#" if re.fullmatch(r"[\w+/=]{100,}", word) else re.sub(r"[\w+=-]{8,}|\d+", "#", word)


class Document:
    def __init__(self, before, after):
        first, second = list(leaves(before)), list(leaves(after))
        values = [value for _, value in first + second]
        self.text = plain(" ".join(map(str, values)))
        self.numbers = {float(n) for value in values for n in re.findall(r"\d+(?:\.\d+)?", str(value))}
        steady = set(map(repr, first))
        changing = [value for path, value in second
                    if repr((path, value)) not in steady or (is_number(value) and MEASURES.search(path))]
        self.spare = collections.Counter()
        for value in changing:
            for kind, fact in facts_in(str(value)):
                self.spare[shape(fact) if kind == "word" else "number"] += 1

    def has_exactly(self, kind, fact):
        if plain(fact.removesuffix("Z")) in self.text and kind != "number":
            return True
        if kind == "time":
            moment = datetime.datetime.fromisoformat(re.match(r".{16}(:\d\d)?", fact)[0] + "+00:00").timestamp()
            return any(0 <= n / scale - moment < 60 for n in self.numbers for scale in (1, 1000))
        if kind == "number":
            amount = float(re.match(r"\d+(\.\d+)?", fact)[0])
            return any(amount * scale in self.numbers for scale in (SCALES if fact[-1].isalpha() else [1]))
        return ":" in fact and all(plain(part) in self.text for part in fact.split(":", 1))  # a selector

    def has(self, kind, fact):
        if self.has_exactly(kind, fact):
            return True
        key = shape(fact) if kind == "word" else "number"
        self.spare[key] -= 1
        return self.spare[key] >= 0


def facts_in(text):
    return [(match.lastgroup, match[0]) for match in FACT.finditer(text)]


def short_values(text):
    """The values behind labels, and the cells of tables, that have at most two words."""
    is_table = False
    for line in text.splitlines():
        is_header = re.fullmatch(r"\s*[A-Z][A-Z0-9 /-]*  [A-Z0-9 /-]+", line) is not None
        is_table = is_header or (is_table and line.strip() != "")
        label = re.fullmatch(r"\s*[A-Z][\w -]*?\s*: +(.*)", line)
        cells = [label[1]] if label else re.split(r"\s{2,}", line.strip()) if is_table and not is_header else []
        yield from (cell for cell in cells if len(cell.split()) <= 2)


def missing_facts(text, before, after):
    document = Document(before, after)
    facts = [("word", body.replace("\n", "")) for body in PEM.findall(text)]
    text = NO_FACT.sub("", PEM.sub("", text))
    facts += [(kind, fact) for kind, fact in facts_in(text) if kind != "word" or re.search(r"[\d/@]|\w[.:]\w", fact)]
    facts += [fact for value in short_values(text) for fact in facts_in(value) if fact[1].lower() not in FILLERS]
    return [fact for kind, fact in dict.fromkeys(facts) if not document.has(kind, fact)]
