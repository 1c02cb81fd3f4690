# SPDX-License-Identifier: Apache-2.0
"""-note, and the grouping of a command's calls into one change of the history."""
import json
import os

from cluster import Cluster
from help_text import commands
from history import recording
from lib import SERVER, check, create_entry, has, run, same, test
from logins import Laptop

HOST = "spiffe://example.org/host"
WITH_NOTE = """agent ban, agent evict, agent purge, agent token, apply, bundle append, bundle delete, bundle set,
ca rotate,
cluster demote, cluster leave, cluster promote, cluster remove, cluster replace, entry create, entry delete, entry edit,
entry update, federation add, federation create, federation delete, federation update,
history undo, login revoke, login token, logout,
role delete, role set, settings import, settings set, settings unset, snapshot restore, snapshot schedule,
token generate, upstreamauthority use"""


def changes(server):
    """[(what, note)], oldest first."""
    listed = json.loads(server.cli("history", "-output", "json"))["changes"]
    return [(change["what"], change["note"]) for change in reversed(listed)]


@test("note-flag", slow=True)
def flag(w):
    listed = [command for program, command, _, _ in commands()
              if program == "trefoil" and "\n  -note string" in run([SERVER, *command.split(), "-h"])[2]]
    same("the commands with -note", sorted(listed), WITH_NOTE.replace("\n", " ").split(", "))
    as_spire = os.path.join(w.dir, "spire-server")
    os.symlink(os.path.abspath(SERVER), as_spire)
    check("-note" not in run([as_spire, "entry", "create", "-h"])[2], "spire-server lists -note")
    for note, cause in (("ä" * 129, "258 bytes; the limit is 256"), ("a\nb", "U+000A"), ("a\x1b[2J", "U+001B"),
                        ("a\u202eb", "U+202E"), ("a\udcff", "not valid UTF-8")):
        code, _, err = run([SERVER, "entry", "delete", "-entryID", "x", "-socketPath", w.dir + "/none", "-note", note])
        same("the exit code", code, 1)
        has("the error", err, "for flag -note", cause)


@test("note-recorded")
def recorded(w):
    """Each command is one change with its note."""
    server = recording(w.server().start())
    notes = []

    def change(*words, **more):
        notes.append(" ".join(words[:2]) + ' 100% "ä" %41')
        return server.cli(*words, "-note", " %s " % notes[-1], **more)

    snapshot = w.dir + "/empty.snap"
    server.cli("snapshot", "save", snapshot)
    entry = "-entryID", "web", "-spiffeID", "spiffe://example.org/web", "-parentID", HOST, "-selector"
    change("entry", "create", *entry, "unix:uid:1")
    change("entry", "update", *entry, "unix:uid:2")
    change("entry", "delete", "-entryID", "web")
    change("bundle", "set", "-id", "spiffe://other.test", stdin=server.cli("bundle", "show"))
    change("bundle", "delete", "-id", "spiffe://other.test")
    peer = "-trustDomain", "peer.test", "-bundleEndpointProfile", "https_web", "-bundleEndpointURL"
    change("federation", "create", *peer, "https://127.0.0.1:%d/a" % server.port)
    change("federation", "update", *peer, "https://127.0.0.1:%d/b" % server.port)
    change("federation", "delete", "-id", "peer.test")
    change("agent", "token", "-name", "db1", "-address", "127.0.0.1:%d" % server.port)
    token = json.loads(change("token", "generate", "-spiffeID", HOST, "-output", "json"))["value"]
    _, agent = w.attest(server, "agent", token)
    change("agent", "ban", "-spiffeID", agent)
    change("agent", "evict", "-spiffeID", agent)
    change("snapshot", "restore", snapshot, "-online", "-yes")
    same("the notes", [note for _, note in changes(server)], notes)

    create_entry(server, "longest", HOST, "unix:uid:1", more=["-note", "ä" * 128])
    create_entry(server, "plain", HOST, "unix:uid:1")
    same("the longest note, and none", [note for _, note in changes(server)[-2:]], ["ä" * 128, ""])


@test("note-one-change", limit=180, slow=True)
def one_change(w):
    """A command with several calls is one change, also if its first server is down."""
    cluster = Cluster(w)
    laptop = Laptop(w).login(recording(cluster.leader()))
    first = laptop.context()["addresses"][0]
    next(node for node in cluster.nodes if "%s:%d" % (node.host, node.port) == first).kill()
    entries = [{"spiffe_id": "spiffe://example.org/w%d" % i, "parent_id": HOST,
                "selectors": [{"type": "label", "value": "x" * 200}]} for i in range(2500)]
    laptop.cli("entry", "create", "-data", w.write("entries.json", json.dumps({"entries": entries})), "-note", "many")
    same("the change", changes(laptop)[-1], ("created 2500 entries", "many"))
