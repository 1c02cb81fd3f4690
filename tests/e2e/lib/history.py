# SPDX-License-Identifier: Apache-2.0
"""Helpers for tests of `trefoil history`. A `client` is a server, or anything else with its method `cli`."""
import json
import re

from lib import TD, check, has, until

PARENT = "spiffe://%s/node" % TD


def changes(client, *flags):
    """Newest first."""
    return json.loads(client.cli("history", "-output", "json", *flags))["changes"]


def latest(client):
    """The number of the newest change, as an argument."""
    return str(changes(client, "-limit", "1")[0]["change"])


def recording(server):
    until("the recording starts", lambda: json.loads(server.cli("history", "-output", "json"))["recording"], 20)
    return server


def undo(client, *args):
    return json.loads(client.cli("history", "undo", *args, "-yes", "-output", "json"))


def fails(client, args, *phrases):
    """The command exits with 1, and its standard error has the phrases."""
    status, out, err = client.cli(*args, code=None)
    check(status == 1, "%s: exit status %d, want 1\n%s%s" % (" ".join(args), status, out, err))
    has(" ".join(args), err, *phrases)
    return err


def entries(client, *flags):
    return {e["id"]: e for e in json.loads(client.cli("entry", "show", "-output", "json", *flags))["entries"]}


def without_revisions(found):
    return {name: dict(entry, revision_number=None) for name, entry in found.items()}


def entry_flags(name, path=None, parent=PARENT):
    return ["-entryID", name, "-spiffeID", "spiffe://%s/%s" % (TD, path or name), "-parentID", parent,
            "-selector", "unix:user:" + name]


def create(client, name, *flags, **more):
    client.cli("entry", "create", *entry_flags(name, **more), *flags)


def update(client, name, *flags, **more):
    client.cli("entry", "update", *entry_flags(name, **more), *flags)


def create_many(client, n, prefix="e", parent=PARENT):
    """One change. Returns the IDs."""
    data = [{"entry_id": "%s%d" % (prefix, i), "spiffe_id": "spiffe://%s/%s/%d" % (TD, prefix, i), "parent_id": parent,
             "selectors": [{"type": "k8s", "value": "ns:payments"}, {"type": "k8s", "value": "sa:service-%d" % i}]}
            for i in range(n)]
    client.cli("entry", "create", "-data", "-", stdin=json.dumps({"entries": data}))
    return [entry["entry_id"] for entry in data]


def delete(client, *ids):
    """One change. Returns its number."""
    client.cli("entry", "delete", "-file", "-", stdin=json.dumps({"ids": list(ids)}))
    return latest(client)


def last_change(server):
    return str(max(map(int, re.findall(r"(?m)^ *(\d+) ", server.cli("history")))))
