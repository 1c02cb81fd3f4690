# SPDX-License-Identifier: Apache-2.0
"""The history and released versions: a single server's ways back, and joins. t_released.py has the rolling upgrade."""
import pathlib
import shutil

from cluster import Cluster, Node, entries
from history_api import changes, counts, create, status
from lib import SERVER, has, peer_tool, same, test, tool, until
from released import BEFORE_HISTORY, for_each_release
from t_released import check_digests

OFF = 'history { keep = "0" }'
APPLIED = """{"entries": [{"spiffe_id": "spiffe://example.org/applied", "parent_id": "spiffe://example.org/node",
                           "selectors": [{"type": "unix", "value": "uid:1"}]}]}"""


def switch(server, binary, block=""):
    """Stops the server, and prepares its next start with this binary and this history block."""
    if server.alive():
        same("the exit status", server.stop(), 0)
    conf = pathlib.Path(server.conf)
    conf.write_text(conf.read_text().replace(OFF, "") + block)
    server.argv[0] = binary
    return server


def is_refused(server, *phrases, flags=()):
    since = server.mark() if server.child else 0
    same("the exit status", server.spawn(*flags).exit_code(), 1)
    has("the cause", server.log(since), *phrases)


@for_each_release(test, "history-single-downgrade", releases=BEFORE_HISTORY)
def single_downgrade(w, release):
    """keep = "0" allows a rollback. Otherwise the release refuses the state, and a rollback needs a snapshot."""
    old, path = peer_tool(release), w.dir + "/state.snap"
    s = w.server(binary=old).start()
    create(s, "/old")
    create(switch(s, SERVER, OFF).start(), "/unrecorded")
    s.cli("apply", "-f", w.write("entries.json", APPLIED), "-set", "a")  # a command that the release does not know
    s.kill()
    same("after the downgrade", sorted(entries(switch(s, old).start())), ["/applied", "/old", "/unrecorded"])

    create(switch(s, SERVER).start(), "/recorded")
    bundle, everything = s.cli("bundle", "show"), entries(s)
    s.kill()
    is_refused(switch(s, old), "has format 3")
    same("the entries after the refusal", entries(switch(s, SERVER).start()), everything)
    same("the history after the refusal", [counts(change) for change in changes(s)], [{"entry created": 1}])

    s.cli("snapshot", "save", path)
    switch(s, old)
    shutil.move(s.data, w.dir + "/aside")
    tool(old, "snapshot", "restore", path, "-dataDir", s.data)
    shutil.copy(w.dir + "/aside/keys.json", s.data)
    same("the entries from the snapshot", entries(s.start()), everything)
    same("the bundle from the snapshot", s.cli("bundle", "show"), bundle)


@test("history-mixed-joins", limit=240, needs="0.2.0")
def mixed_joins(w):
    """Both versions can join until the last older member is gone. After that, an older node is rejected."""
    old = peer_tool("0.2.0")
    c = Cluster(w, 1, binary=old)
    c.more = {}
    n1, n2, n3 = c.nodes[0], c.join(), c.join()
    n2.cli("cluster", "wait", "-members", "3")
    n2.cli("cluster", "transfer", "n2")
    c.more = {"binary": old}
    n4 = c.add("-join", n2.token())
    create(n2, "/unrecorded")
    has("the reason", status(n3)["reason"], "upgrade 'n1' (version 0.2.0), 'n4' (version 0.2.0)")
    check_digests(c.settle())

    switch(n1, SERVER).start()
    until("only n4 is named", lambda: status(n3)["reason"].endswith("upgrade 'n4' (version 0.2.0)"), 10)
    n4.kill()
    has("the reason while n4 is down", status(n3)["reason"], "'n4'")
    n2.remove("n4")
    until("the recording starts", lambda: status(n3).get("recording"), 10)
    create(n1, "/recorded")

    is_refused(Node(w, "n5", binary=old), "does not support all features", flags=("-join", n2.token()))
    is_refused(switch(n1, old), "has format 3")
    switch(n1, SERVER).start()
    c.more = {}
    c.join()
    for node in c.settle():
        same("the history on " + node.name, [counts(change) for change in changes(node)],
             [{"member created": 1}, {"entry created": 1}])
    check_digests(c.up())
