# SPDX-License-Identifier: Apache-2.0
"""Clients of News.Await and News.Sync."""
import base64
import subprocess

import h2
from lib import answer, check, same, tool, wire

AWAIT, INVALID, EXHAUSTED = "News.Await", 3, 8


class Waiter(h2.Peer):
    """An agent's connection, and the last mark that it got."""

    def __init__(self, server, who, mark=""):
        super().__init__(server, secure=True, identity=who)
        self.mark, self.last = mark, -1
        check(self.is_news(self.ask()), "the first answer of a connection is news")

    def begin(self, method, raw=b"", **more):
        self.last += 2
        self.open(self.last, method, **more)
        self.send_message(self.last, h2.message(raw))
        return self.last

    def ask(self, **more):
        return self.begin(AWAIT, wire.encode("News", {"mark": self.mark}), **more)

    def is_news(self, stream):
        same("the status", self.status(stream), (0, ""))
        before, self.mark = self.mark, wire.decode("News", self.bodies[stream][5:])["mark"]
        return self.mark != before

    def wait(self):
        """-> the stream of a call that waits: a later one has been answered."""
        stream = self.ask()
        self.status(self.begin("Entry.GetAuthorizedEntries"))
        return stream

    def hears(self, what, change):
        stream = self.wait()
        check(stream not in self.ended, "an answer before " + what)
        result = change()
        check(self.is_news(stream), "no news of " + what)
        return result

    def follows(self, path):
        """As an agent does it, until a sync shows the entry."""
        while True:
            stream = self.begin("Entry.GetAuthorizedEntries")
            same("the sync", self.status(stream), (0, ""))
            if path.encode() in self.bodies[stream]:
                return
            check(self.is_news(self.ask()), "no news of " + path)


SYNC, NOT_FOUND, UNAVAILABLE = "News.Sync", 5, 14


def b64(raw):
    return base64.b64encode(raw).decode()


def public_key(*options):
    """Returns a new SubjectPublicKeyInfo."""
    key = tool("openssl", "genpkey", *(options or ("-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256")))
    return subprocess.run(["openssl", "pkey", "-pubout", "-outform", "DER"], input=key.encode(), check=True,
                          stdout=subprocess.PIPE).stdout


def keys(*entry_ids):
    return [{"entry_id": entry_id, "public_key": b64(public_key())} for entry_id in entry_ids]


def name_of(item):
    return item["entry"]["id"] if "entry" in item else item["bundle"]["trust_domain"]


class Holder:
    """Holds entries and bundles as an agent does, and keeps one connection."""

    def __init__(self, server, who):
        self.who, self.items, self.link = who, {}, server.link(who)

    def move(self, server):
        self.link.close()
        self.link = server.link(self.who)

    def call(self, **request):
        held = list(self.items)
        hashes = b64(b"".join(map(base64.b64decode, held)))
        reply = answer(self.link.call(SYNC, [dict(request, hashes=hashes)]), SYNC)
        self.outdated = sorted(name_of(self.items.pop(held[at])) for at in reply.get("outdated", []))
        self.items.update((item["hash"], item) for item in reply.get("items", []))
        return reply

    def changes(self):
        """Returns the names of what has arrived, and of what was outdated."""
        return sorted(map(name_of, self.call().get("items", []))), self.outdated

    def named(self, name):
        return next(item for item in self.items.values() if name_of(item) == name)
