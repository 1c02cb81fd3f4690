# SPDX-License-Identifier: Apache-2.0
"""A member whose data directory is replaced by a volume snapshot of its current run (consensus.md R24)."""
import shutil
import signal

from cluster import Cluster, entries
from lib import TD, check, test, until


def create(node, prefix, count):
    """Returns the paths of the new entries."""
    paths = ["/%s/%d" % (prefix, n) for n in range(count)]
    for path in paths:
        node.cli("entry", "create", "-parentID", "spiffe://%s/node" % TD, "-spiffeID", "spiffe://%s%s" % (TD, path),
                 "-selector", "unix:uid:1")
    return set(paths)


def take_volume_snapshot(node):
    node.child.send_signal(signal.SIGSTOP)
    try:
        shutil.copytree(node.data, node.data + ".snapshot")
    finally:
        node.child.send_signal(signal.SIGCONT)


def restore_volume_snapshot(node):
    shutil.rmtree(node.data)
    shutil.move(node.data + ".snapshot", node.data)


def three_nodes(w):
    """Returns the cluster, its leader and the two followers."""
    c = Cluster(w, steady=True)
    until("there are three voters", lambda: all(n.status()["voters"] == 3 for n in c.nodes), 30)
    leader = c.leader()
    return (c, leader, *(n for n in c.nodes if n is not leader))


@test("rollback-catches-up")
def catches_up(w):
    """The restored follower says that it was rolled back, catches up, and is then part of a quorum again."""
    c, leader, restored, other = three_nodes(w)
    take_volume_snapshot(restored)
    paths = create(leader, "before", 15)
    c.settle()
    restored.kill()
    restore_volume_snapshot(restored)
    mark = restored.mark()
    restored.start()
    until("the follower has caught up", lambda: "has caught up after the rollback" in restored.log(mark), 30)
    check(restored.log(mark).count("The data directory was rolled back") == 1, restored.log(mark))
    other.kill()
    paths |= create(restored, "after", 1)
    check(paths <= set(entries(restored)), "entries are missing")


@test("rollback-undetected")
def undetected(w):
    """No running member knows of the lost entries. The node that has them exits with the cause and the remedy."""
    c, leader, restored, other = three_nodes(w)
    c.settle()
    other.kill()
    take_volume_snapshot(restored)
    create(leader, "lost", 5)
    leader.kill()
    restored.kill()
    restore_volume_snapshot(restored)
    other.spawn()
    restored.start()
    until("the other follower listens", other.listens, 30)
    c.leader(30)
    create(restored, "new", 8)
    mark = leader.mark()
    leader.spawn()
    until("the former leader exits", lambda: not leader.alive(), 30)
    for words in ("has lost acknowledged changes", "restored from an older copy", "cluster recover"):
        check(words in leader.log(mark), leader.log(mark))
