# SPDX-License-Identifier: Apache-2.0
"""The page about the history, on a machine with systemd."""
import json

from lib import until
from page_setups import installed
from pages import types


def entry(name, uid):
    return {"entry_id": name, "spiffe_id": "spiffe://example.org/ns/payments/" + name, "x509_svid_ttl": 3600,
            "parent_id": "spiffe://example.org/host", "selectors": [{"type": "unix", "value": "uid:%d" % uid}]}


@types("docs-history", "docs/use/history.md")
def history(room, page):
    node = installed(room.boot(1))
    node.run("trefoil init -trustDomain example.org")
    until("the recording starts", lambda: json.loads(node.run("trefoil history -output json"))["recording"], 20)
    node.write("/root/entries.json", json.dumps({"entries": [entry("web", 1001), entry("db", 1002)]}))
    node.write("/root/db.json", json.dumps({"entries": [dict(entry("db", 1002), x509_svid_ttl=600)]}))
    node.write("/root/ids.json", json.dumps({"ids": ["web", "db"]}))
    node.run("trefoil entry create -data /root/entries.json")
    node.run("trefoil entry update -data /root/db.json -note 'ticket 4711'")
    node.run("trefoil entry delete -file /root/ids.json -note cleanup")
    for heading in "Undo a mistake", "Undo many changes", "Find out who changed what":
        page.type(node, heading)
    node.run("sed s/600/300/ /root/db.json | trefoil entry update -data -")
    node.type("trefoil history undo 3", "updated later in change 6 ... nothing was changed", fails=True)
