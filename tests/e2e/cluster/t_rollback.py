# SPDX-License-Identifier: Apache-2.0
"""A member whose data directory is replaced by a volume snapshot of its current run (consensus.md R24)."""
import json
import os
import pathlib
import shutil

from cluster import Cluster, entries
from consumers import key_id
from lib import SERVER, TD, check, has, run, same, test, tool, until
from raft_state import create

ROLLED_BACK = "The data directory was rolled back"


def take_volume_snapshot(node):
    node.freeze()
    try:
        shutil.copytree(node.data, node.data + ".snapshot")
    finally:
        node.resume()


def restore_volume_snapshot(node):
    shutil.rmtree(node.data)
    shutil.move(node.data + ".snapshot", node.data)


def three_nodes(w, steady=True):
    """Returns the cluster, its leader and the two followers."""
    c = Cluster(w, steady=steady)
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
    check(restored.log(mark).count(ROLLED_BACK) == 1, restored.log(mark))
    other.kill()
    paths |= create(restored, "after", 1)
    check(paths <= set(entries(restored)), "entries are missing")


def active_authority(node, kind):
    state = json.loads(node.cli("localauthority", kind, "show", "-output", "json"))
    return (state.get("active") or {}).get("authority_id")


def signing_authority(w, node, kind):
    """Returns the ID of the authority that signs a new SVID at the node."""
    spiffe_id = "spiffe://%s/minted" % TD
    if kind == "jwt":
        return key_id(node.cli("jwt", "mint", "-spiffeID", spiffe_id, "-audience", "test").strip())
    node.cli("x509", "mint", "-spiffeID", spiffe_id, "-write", w.dir)
    extension = tool("openssl", "x509", "-in", w.dir + "/svid.pem", "-noout", "-ext", "authorityKeyIdentifier")
    return extension.split()[-1].replace("keyid", "").replace(":", "").lower()


@test("rollback-distrusted-authority", slow=True)
def distrusted_authority(w):
    """The restored data names an authority as active that was tainted or revoked later. It must sign nothing."""
    c, _, restored, _ = three_nodes(w, steady=False)
    others = [node for node in c.nodes if node is not restored]
    for kind, steps in ("x509", ["taint"]), ("jwt", ["taint"]), ("x509", ["taint", "revoke"]):
        until("the node signs with its own authority",
              lambda: signing_authority(w, restored, kind) == active_authority(restored, kind), 30)
        old = active_authority(restored, kind)
        new = json.loads(restored.cli("localauthority", kind, "prepare", "-output", "json"))
        take_volume_snapshot(restored)
        restored.cli("localauthority", kind, "activate", "-authorityID", new["prepared_authority"]["authority_id"])
        for step in steps:
            restored.cli("localauthority", kind, step, "-authorityID", old)
        restored.kill()
        restore_volume_snapshot(restored)
        for node in others:  # so that the node loads its authorities before it catches up
            node.freeze()
        mark = restored.mark()
        restored.spawn()
        until("the admin socket is open", lambda: "Starting Server APIs" in restored.log(mark), 30)
        for node in others:
            node.resume()
        c.leader(30)
        restored.cli("entry", "count")  # a confirmed read: the node has now applied the changes
        check(signing_authority(w, restored, kind) != old, "the old %s authority signed after %s" % (kind, steps[-1]))


def restarted_without_witness(w):
    """A follower learns of its rollback from the former leader. That node dies, and the follower restarts.

    Returns the cluster, the former leader, the follower, the third node (stopped, without the entries), and the paths.
    """
    c, leader, restored, other = three_nodes(w, steady=False)
    c.settle()
    other.kill()
    take_volume_snapshot(restored)
    paths = create(leader, "acknowledged", 15)
    restored.kill()
    until("there is no leader that could repair the follower", lambda: leader.status()["leader"] == "", 30)
    restore_volume_snapshot(restored)
    mark = restored.mark()
    restored.spawn()
    until("the follower detects the rollback", lambda: ROLLED_BACK in restored.log(mark), 30)
    until("the follower has recorded the rollback", lambda: os.path.exists(restored.data + "/raft/rollback"), 30)
    leader.kill()
    restored.kill()
    mark = restored.mark()
    restored.spawn()
    until("the follower remembers the rollback", lambda: ROLLED_BACK in restored.log(mark), 30)
    return c, leader, restored, other, paths


@test("rollback-outlasts-restart", slow=True)
def outlasts_restart(w):
    """The two nodes without the acknowledged entries wait for the node that has them."""
    c, leader, restored, other, paths = restarted_without_witness(w)
    mark = restored.mark()
    other.spawn()
    until("the two followers are connected", lambda: "Peer is connected" in restored.log(mark), 30)
    leader.start()
    until("the follower has caught up", lambda: "has caught up after the rollback" in restored.log(mark), 30)
    until("the follower listens", restored.listens, 30)
    check(paths <= set(entries(restored)), "entries are missing")
    restored.stop()
    mark = restored.mark()
    check(ROLLED_BACK not in restored.start().log(mark), restored.log(mark))


@test("rollback-recover", slow=True)
def recover(w):
    """A damaged record stops the start. `cluster recover` accepts the loss, so the record no longer applies."""
    _, _, restored, _, _ = restarted_without_witness(w)
    restored.kill()
    record = pathlib.Path(restored.data, "raft", "rollback")
    intact = record.read_text()
    record.write_text(intact[:-3])
    mark = restored.mark()
    same("exit code", restored.spawn().exit_code(), 1)
    has("the log", restored.log(mark), "raft/rollback", "is damaged", "cluster remove")
    record.write_text(intact)
    same("exit code of recover", run([SERVER, "cluster", "recover", "-yes", "-dataDir", restored.data])[0], 0)
    create(restored.start(), "recovered", 1)


@test("rollback-undetected", slow=True)
def undetected(w):
    """No running member knows of the lost entries. The node that has them exits with the cause and the remedy."""
    c, leader, restored, other = three_nodes(w)
    c.settle()
    other.kill()

    def write_within_one_term():
        """A busy machine can move the leadership. The restored node would forget that term and use it again."""
        before = leader.status()
        shutil.rmtree(restored.data + ".snapshot", ignore_errors=True)
        take_volume_snapshot(restored)
        create(leader, "lost-after-%s" % before["revision"], 5)
        while int((after := leader.status())["revision"]) % 8 != 0:  # members compare their digests at these revisions
            create(leader, "lost-%s" % after["revision"], 1)
        return before["leader"] and after["term"] == before["term"]

    until("the writes after the snapshot have one term", write_within_one_term, 60)
    leader.kill()
    restored.kill()
    restore_volume_snapshot(restored)
    other.spawn()
    restored.start()
    until("the other follower listens", other.listens, 30)
    c.leader(30)
    create(restored, "new", 16)
    for _ in range(4):  # a service manager restarts it, and it must never take the digests for a damaged state
        mark = leader.mark()
        leader.spawn()
        until("the former leader exits", lambda: not leader.alive(), 30)
        for words in ("has lost acknowledged changes", "restored from an older copy", "cluster recover"):
            check(words in leader.log(mark), leader.log(mark))
