# SPDX-License-Identifier: Apache-2.0
"""Two processes with one member's identity (V19). tests/unit/test_link_clones.c has the cases with partitions."""
import os
import shutil
import signal

from cluster import Cluster, Node, entries
from lib import TD, check, create_entry, has, same, test, until

# On a busy machine, a live original may need longer than the usual 2 s to answer.
PATIENT = {"TREFOIL_SET": "link.contest_ms=60000"}


def clone(w, original, label, env=PATIENT):
    """A node at another address with a copy of the running original's data directory. The original stays frozen."""
    copy = Node(w, label, env=env, binary=original.argv[0])
    with open(copy.conf) as f:
        w.write(copy.conf, f.read().replace('name = "%s"' % label, 'name = "%s"' % original.name))
    original.freeze()
    shutil.copytree(original.data, copy.data)
    return copy


def resume(node):
    os.kill(node.pid, signal.SIGCONT)


def exits(node, since, *phrases):
    same("exit code of " + node.name, node.exit_code(), 1)
    has("the last line of " + node.name, node.log(since).splitlines()[-1], *phrases)


def writes(node, path):
    create_entry(node, path, "spiffe://%s/node" % TD, "unix:uid:1")


def address(node):
    return "127.0.0.1:%d" % node.peer_port


@test("clones-original-wins", slow=True)
def original_wins(w):
    """Clones of the leader and of a follower exit, also when started again, and leave no trace in the cluster."""
    c = Cluster(w, env=PATIENT)
    c.settle()
    for label, original in ("leader-copy", c.leader()), ("follower-copy", c.follower()):
        copy = clone(w, original, label)
        resume(original)
        copy.spawn()
        exits(copy, 0, "member '%s' is already running at %s" % (original.name, address(original)),
              "a cloned VM or volume", "join it with a token")
        mark = copy.mark()
        exits(copy.spawn(), mark, "the other members rejected it earlier", "is already running")
        writes(original, label)
        for node in c.settle():
            same("the address at " + node.name, node.member(original.name)["peer_address"], address(original))
        original.kill()  # its next start has the number that the clone used
        writes(original.start(), label + "-restarted")
    same("nodes that run", len(c.up()), 3)


@test("clones-single-member")
def single_member(w):
    """With no other member to ask, the clone finds the original at the address in its own row."""
    original = Cluster(w, 1).nodes[0]
    until("the member's row is written", lambda: original.status()["members"], 10)
    copy = clone(w, original, "copy")
    resume(original)
    exits(copy.spawn(), 0, "member 'n1' is already running at " + address(original))
    writes(original, "after")


@test("clones-successor", slow=True)
def successor(w):
    """A VM is moved: the old connections stay open and silent. If the old VM ever resumes, it exits."""
    c = Cluster(w)
    c.settle()
    original, other = c.nodes[2], c.nodes[0]
    moved = clone(w, original, "moved", env=None).start()
    until("the row has the new address", lambda: other.member("n3")["peer_address"] == address(moved), 20)
    c.nodes[2] = moved
    writes(moved, "moved")
    c.settle()
    mark = original.mark()
    resume(original)
    exits(original, mark, "'n3'", "incarnation number")
    writes(moved, "later")
    for node in c.settle():
        check("/later" in entries(node), node.name + " lacks an entry")
    same("nodes that run", len(c.up()), 3)
