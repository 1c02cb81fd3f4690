# SPDX-License-Identifier: Apache-2.0
"""Commands that scripts feed with the output of other commands."""
import json

from lib import TD, create_entry, has, same, test

PARENT = "spiffe://%s/node" % TD


@test("entry-show-as-data")
def entry_show_as_data(world):
    server = world.server().start()
    ids = [create_entry(server, "one", PARENT, "unix:uid:1", more=["-dns", "one.example.org", "-hint", "h"]),
           create_entry(server, "two", PARENT, "a:b", more=["-admin", "-entryExpiry", "4102444800"])]

    def entries(text):
        return [dict(entry, created_at=None) for entry in json.loads(text)["entries"]]
    shown = server.cli("entry", "show", "-output", "json")
    server.call("Entry.BatchDeleteEntry", {"ids": ids})
    status, _, warnings = server.cli("entry", "create", "-data", "-", stdin=shown, code=None)
    same("exit status and warnings", (status, warnings), (0, ""))
    same("the entries", entries(server.cli("entry", "show", "-output", "json")), entries(shown))


@test("restore-without-terminal-warns")
def restore_warns(world):
    server, path = world.server().start(), world.dir + "/state.snap"
    server.cli("snapshot", "save", path)
    create_entry(server, "newer", PARENT, "a:b")
    status, _, warnings = server.cli("snapshot", "restore", path, code=None)
    same("exit status", status, 1)
    has("the refusal", warnings, "delete entry", "pass -yes")
