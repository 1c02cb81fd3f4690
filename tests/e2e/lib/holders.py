# SPDX-License-Identifier: Apache-2.0
"""Reads which agents hold an identity."""
import json

from lib import OWN_UID, check, same, until


def warnings(server, *args, **more):
    status, _, err = server.cli(*args, code=None, entry_warnings=True, **more)
    check(status in (0, 3), err)
    return err


def create(server, name, *flags, parent="web1", selector=OWN_UID):
    return warnings(server, "entry", "create", "-entryID", name.replace("/", "-"), "-spiffeID", "/" + name,
                    "-parentID", "/host/" + parent, "-selector", selector, *flags)


def report(client, *args):
    return json.loads(client.cli("holders", *args, "-output", "json"))


def holders(client, *args):
    return sorted((h["name"], h["state"], h.get("workloads")) for h in report(client, *args)["holders"])


def becomes(read, want):
    try:
        until("the result is %s" % (want,), lambda: read() == want, 10)
    finally:
        same("the last result", read(), want)
