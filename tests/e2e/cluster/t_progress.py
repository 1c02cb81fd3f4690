# SPDX-License-Identifier: Apache-2.0
"""Any running majority makes progress, and a member catches up after a long absence."""
import os
import re
import shutil
import socket
import threading
import time

import fleet
from cluster import Cluster, entries, one_cluster
from lib import TD, answer, check, create_entry, has, same, test, until

PARENT = "spiffe://%s/node" % TD


def has_caught_up(node, leader):
    revision = leader.status()["revision"]
    until("%s catches up" % node.name, lambda: node.listens() and node.status()["revision"] >= revision, 60)


def absent_signer(cluster):
    signer = cluster.add("-join", cluster.leader().token("-signer"))
    same("the signer's exit status", signer.stop(), 0)
    cluster.nodes.remove(signer)
    return signer


def replace_voters(cluster):
    """Returns the removed nodes."""
    removed = list(cluster.nodes)
    for old in removed:
        new = cluster.join()
        one_cluster(cluster.nodes)
        new.remove(old.name)
        old.kill()
        cluster.nodes.remove(old)
    return removed


def promote_unnoticed(w, role):
    """The new voter has not received its promotion when the leader dies. The other two voters need its vote."""
    cluster = Cluster(w, 3, steady=True)
    one_cluster(cluster.nodes)
    leader = cluster.leader()
    followers = [node for node in cluster.nodes if node is not leader]
    new = cluster.add("-join", leader.token(role))
    cluster.settle()
    new.kill()
    new.env["TREFOIL_FAULT"] = "raft.change_received:1:kill"
    new.start()
    leader.cli("cluster", "promote", new.name, code=None)
    until("the new voter has exited", lambda: not new.alive(), 10)
    until("both followers have the change", lambda: [node.status()["voters"] for node in followers] == [4, 4], 10)
    leader.kill()
    del new.env["TREFOIL_FAULT"]
    new.spawn()
    until("a leader is elected", lambda: followers[0].status()["leader"] not in ("", leader.name), 60)
    create_entry(followers[0], "after", PARENT, "unix:uid:1")


@test("progress-promoted-spare", slow=True)
def promoted_spare(w):
    promote_unnoticed(w, "-spare")


@test("progress-promoted-signer", slow=True)
def promoted_signer(w):
    promote_unnoticed(w, "-signer")


@test("progress-missed-replacement", slow=True, limit=240)
def missed_replacement(w):
    """A signer misses the replacement of all voters. It returns, although all of them have restarted since."""
    cluster = Cluster(w, 3)
    signer = absent_signer(cluster)
    removed = replace_voters(cluster)
    for node in cluster.nodes:
        node.cli("cluster", "rotate-key", "-force")
        node.kill()
        node.start()
    mark = signer.mark()
    signer.spawn()
    has_caught_up(signer, cluster.leader())
    has("its log", signer.log(mark), "Learned of membership changes that this node has missed")
    rejected = re.findall(r"Rejected a peer connection.*?'(n\d+)' presented a key", signer.log(mark))
    check(rejected and len(rejected) == len(set(rejected)), "not one log line for each unknown voter: %s" % rejected)

    for node in cluster.nodes:  # a removed node that meets only the signer does not get back in
        node.kill()
    mark = removed[0].mark()
    removed[0].spawn().wait_log("was removed from the cluster", 30, mark)


@test("progress-missed-replacement-advice", slow=True, limit=240)
def missed_replacement_advice(w):
    """Voters that an earlier release has promoted have no endorsements. No node then advises a recovery or a wipe."""
    cluster = Cluster(w, 3)
    signer = absent_signer(cluster)
    replace_voters(cluster)
    for node in cluster.nodes:
        node.kill()
        os.unlink(node.data + "/raft/endorsements")
        node.start()
    leader = cluster.leader()
    mark = leader.mark()
    signer.start()

    def status(node):
        return " ".join(node.cli("status", code=None)[1].split())
    until("the signer names the cause", lambda: "This node has probably missed the join of" in status(signer), 30)
    until("the leader names the signer", lambda: "the member list of 'n4' is outdated" in status(leader), 30)
    for text in status(signer), status(leader), signer.log(), leader.log(mark):
        check("cluster recover" not in text and "empty data directory" not in text, "unsafe advice:\n" + text[-3000:])

    leader.remove(signer.name)  # the manual's remedy
    signer.kill()
    shutil.rmtree(signer.data)
    signer.start("-join", leader.token("-signer"))


class SlowLink:
    """A gate that passes 1 MB per second to the peer port of the node `name`, while `is_open` is set."""

    def __init__(self, name):
        self.name, self.is_open = name, threading.Event()
        self.is_open.set()

    def __call__(self, node, host, port):
        if node.name != self.name or port != node.peer_port:
            return host, port
        listener = fleet.listening()
        fleet.in_background(self.accept, listener, (host, port))
        return listener.getsockname()

    def accept(self, listener, address):
        def delay(data):
            time.sleep(len(data) / 1e6)
            return self.is_open.wait()
        while True:
            client = listener.accept()[0]
            try:
                node = socket.create_connection(address)
            except OSError:
                client.close()
                continue
            fleet.in_background(fleet.pump, node, client)
            fleet.in_background(fleet.pump, client, node, lambda: True, delay)


def write_megabytes(node, n):
    link = node.link()
    for batch in range(n * 4):
        selectors = [{"type": "unix", "value": "path:/%d/%s" % (i, "x" * 200)} for i in range(12)]
        items = [{"spiffe_id": {"trust_domain": TD, "path": "/big/%d/%d" % (batch, i)}, "selectors": selectors,
                  "parent_id": {"trust_domain": TD, "path": "/node"}} for i in range(100)]
        answer(link.call("Entry.BatchCreateEntry", [{"entries": items}]))
    link.close()


@test("progress-replayed-address", slow=True, limit=240)
def replayed_address(w):
    """The log that a returning signer replays has an address that all voters have left again."""
    cluster = Cluster(w, 2, gate=SlowLink("n3"), log="INFO")
    signer = absent_signer(cluster)
    for megabytes in 8, 0:
        for node in cluster.nodes:
            node.kill()
            node.move()
            node.start()
            until("its row has the address", lambda: node.member(node.name)["peer_address"] == node.advertised(), 30)
        write_megabytes(cluster.leader(), megabytes)
    mark = signer.mark()
    signer.spawn()
    has_caught_up(signer, cluster.leader())
    same("entries", len(entries(signer)), 3200)
    check("its address has changed" not in signer.log(mark), "an old row has closed a connection")


@test("remove-at-lagging-node", slow=True)
def remove_at_lagging_node(w):
    """The leader has answered, so the command knows the outcome. It only cannot list the authorities."""
    gate = SlowLink("n3")
    cluster = Cluster(w, 3, gate=gate, cluster='election_timeout = "10s"')
    one_cluster(cluster.nodes)
    lagging, signer = cluster.nodes[2], absent_signer(cluster)
    cluster.settle()
    gate.is_open.clear()
    status, _, err = lagging.remove(signer.name, "-timeout", "5s", code=None)
    gate.is_open.set()
    has("the error", err, "'n4' is no longer a member", "run the command again")
    check(status == 2 and "unknown" not in err, "exit status %d: %s" % (status, err))
    has("the repetition", lagging.remove(signer.name), "Removed n4")
