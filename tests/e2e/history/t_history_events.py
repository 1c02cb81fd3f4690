# SPDX-License-Identifier: Apache-2.0
"""A drill and a CA rotation are one change each."""
from cluster import Cluster
from history import changes, create, entries, fails, latest, recording, undo
from lib import SERVER, TD, Process, answer, has, same, test, until
from logins import Laptop
from rotations import Rotation


def rotations(client):
    return [change for change in changes(client) if "rotation" in change["what"]]


@test("history-drill", limit=240, slow=True)
def drill(w):
    """Another command of the same user, during the drill, is a change of its own."""
    cluster = Cluster(w, steady=True, log="INFO")
    until("three voters", lambda: all(n.status()["survives"] == 1 for n in cluster.nodes), 60)
    node = recording(cluster.nodes[0])
    create(node, "before")
    since = latest(node)
    running = Process(w, "drill", [SERVER, "drill", "failover", "-kind", "step-down", "-rounds", "2", "-rate", "20",
                                   "-socketPath", node.sock]).spawn()
    until("the drill writes", lambda: latest(node) != since, 30)
    create(node, "during")
    same("exit status", running.exit_code(120), 0)
    same("the notes", [change["note"] for change in changes(node, "-since", since)], ["", "trefoil drill", ""])
    undo(node, "-since", since)
    same("the entries", entries(node), {})


@test("history-load-hides-nothing")
def load(w):
    server = recording(w.server().start())
    for name in "a", "b":
        entry = {"id": name, "spiffe_id": {"trust_domain": TD, "path": "/drill/" + name},
                 "parent_id": {"trust_domain": TD, "path": "/node"}, "selectors": [{"type": "a", "value": "b"}]}
        answer(server.link().call("Entry.BatchCreateEntry", [{"entries": [entry]}],
                                  [("trefoil-load", "1"), ("trefoil-note", "trefoil drill")]))
    same("the history", [change["what"] for change in changes(server)], ["created 2 entries"])
    undo(server, latest(server))
    same("the entries", entries(server), {})


@test("history-rotation")
def rotation(w):
    server = recording(w.server().start())
    create(server, "before")
    since = latest(server)
    Rotation(w, server, "-kind", "x509", "-note", "audit").finishes()
    same("the change", [(c["what"], c["note"]) for c in rotations(server)], [("started CA rotation x509", "audit")])
    has("history show", server.cli("history", "show", latest(server)), "! started CA rotation x509")
    fails(server, ["history", "undo", latest(server)], "Cannot be undone: started CA rotation", "nothing was changed")
    create(server, "after")
    has("history diff", server.cli("history", "diff", "-from", since), "2 created, 0 changed")
    same("what an undo leaves out", [item["name"] for item in undo(server, "-since", since)["irreversible"]], ["x509"])
    same("the entries", entries(server), {})
    for name, flags, visible in ("viewers", ["cluster:read"], 1), ("team", ["entries:read", "-path", "/"], 0):
        server.cli("role", "set", name, "-allow", *flags)
        same(name, len(rotations(Laptop(w, name).login(server, "-role", name))), visible)
