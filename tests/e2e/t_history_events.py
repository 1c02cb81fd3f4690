# SPDX-License-Identifier: Apache-2.0
"""A drill and a CA rotation are one change each."""
from cluster import Cluster, Node
from history import changes, create, entries, fails, latest, recording, undo
from lib import SERVER, TD, Process, answer, has, peer_tool, same, test, until
from logins import Laptop
from rotations import Rotation, bundle_keys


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


@test("history-rotation-release-0.3.0", needs="0.3.0")
def beside_release(w):
    """An older member would not record the rotation, so no member does. An older CLI can read and pass the record."""
    binary = peer_tool("0.3.0")
    old = recording(Node(w, "old", binary=binary).start("-bootstrap"))
    new = Node(w, "new").start("-join", old.token())
    until("both have authorities", lambda: len(bundle_keys(new)) == 4, 20)
    create(new, "before")
    since = latest(new)
    Rotation(w, new, "-emergency", "-yes").finishes()
    same("rotations", (rotations(old), rotations(new)), ([], []))
    fails(old, ["whoami"], "upgrade it")
    same("exit status", old.stop(), 0)
    old.argv[0] = SERVER
    old.start()
    until("the upgrade is known", lambda: new.member("old")["version"] == new.member("new")["version"], 30)
    Rotation(w, new, "-emergency", "-yes").finishes()
    same("rotations", (len(rotations(old)), len(rotations(new))), (1, 1))
    has("the older CLI", new.cli("history", binary=binary), "created object x509+jwt")
    new.cli("history", "undo", "-since", since, "-yes", binary=binary)
    same("the entries", entries(new), {})
