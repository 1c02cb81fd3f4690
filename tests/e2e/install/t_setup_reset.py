# SPDX-License-Identifier: Apache-2.0
"""`reset` without systemd. t_setup_systemd.py covers the service."""
import glob
import json
import os
import pathlib

from lib import check, has, same, test, until
from setup_commands import Site, first_node


def set_aside(site):
    """The names in each directory that a reset has made. Nothing else may be left."""
    names = sorted(os.listdir(site.data))
    check(all(name.startswith("reset-2") for name in names), lambda: "the data directory has %s" % names)
    return [set(os.listdir(os.path.join(site.data, name))) for name in names]


@test("reset-last-node")
def last_node(w):
    """After a mistaken `init`, nothing is deleted, also if the command is killed, and `join` then works."""
    n1, n2 = first_node(w), first_node(w, "n2")
    n2.ask("entry", "create", "-parentID", "spiffe://example.org/a", "-spiffeID", "spiffe://example.org/b",
           "-selector", "unix:uid:1")
    has("a running server", n2.reset("-yes", code=1), "a server is using", "stop it")
    n2.server.kill()
    has("a dry run", n2.reset("-dry-run"), "Entries        : 1", "no other node has these", "Nothing was changed")
    has("no terminal", n2.reset(code=1), "pass -yes")
    has("an extra word", n2.reset("now", "-dry-run", code=1), "unexpected argument")

    before, conf = set(os.listdir(n2.data)), n2.conf.read_text()
    for fault in "set_aside.move:2:kill", "set_aside.move:2:kill", "set_aside.end:1:kill":
        n2.reset("-yes", env=dict(os.environ, TREFOIL_FAULT=fault), code=-9)
        has("a start", n2.run("run", "-config", str(n2.conf), "-bootstrap", code=1) + n2.stdout,
            "run `trefoil reset` again")
    moved = pathlib.Path(json.loads(n2.reset("-yes", "-output", "json"))["moved_to"])
    check(set_aside(n2)[0] >= {name for name in before if not name.endswith(("-wal", "-shm"))}, "a file is lost")
    same("the directory", (moved.stat().st_mode & 0o777, (moved / "server.conf").read_text()), (0o700, conf))
    has("a second reset", n2.reset("-yes", code=1), "nothing to reset")

    token = n1.new_token()
    has("join", n2.start(n2.join(token)).join(token), "as a voter")

    # The data is damaged, and the hand-written file is in the data directory.
    n2.server.kill()
    for path in glob.glob(glob.escape(n2.data) + "/state*.db*"):
        pathlib.Path(path).write_text("damaged" * 1000)
    own = pathlib.Path(n2.data, "own.conf")
    own.write_text(n2.conf.read_text() + "# edited\n")
    has("damaged data", n2.reset("-yes", "-config", str(own), code=1), "cannot tell whether", "-force")
    has("-force", n2.reset("-yes", "-force", "-config", str(own)), "(stays)")
    own.unlink()
    same("the earlier data", len(set_aside(n2)), 2)


@test("reset-member", slow=True)
def member(w):
    """A member must leave first. A node that cannot ask its cluster needs -force."""
    n1, n2, n3 = first_node(w), Site(w, "n2"), Site(w, "n3")
    token = n1.new_token()
    for site in n2, n3:
        site.start(site.join(token)).join(token)
    for flags in [], ["-force"]:
        has("a member", n3.reset("-yes", *flags, code=1), "running cluster with n1, n2", "trefoil cluster leave")
    n3.ask("cluster", "leave")
    has("a member that has left", n3.reset("-yes"), "this node was removed")
    same("the files", os.listdir(n3.dir).count("server.conf"), 0)

    n1.server.kill()
    has("a stopped member", n1.reset("-yes", code=1), "cannot ask that cluster", "trefoil cluster remove n1")
    until("n2 has no quorum", lambda: "cannot ask that cluster" in n2.reset("-yes", code=1), 30)
    n1.reset("-yes", "-force")
    has("a new cluster", n1.start(n1.init()).init(), "Voters       : 1")
