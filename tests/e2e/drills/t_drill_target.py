# SPDX-License-Identifier: Apache-2.0
"""Commands that are given a local server and other servers act on one cluster only.

Every command here gets its socket from a flag or from TREFOIL_SOCKET, so none can reach the machine's default socket.
"""
import json
import os
import shutil
import signal

from cluster import Cluster, Node
from lib import SERVER, TD, Process, check, has, run, same, test, until

ADMIN = "spiffe://%s/admin" % TD
ADMIN_IDS = 'admin_ids = ["%s"]' % ADMIN


def remote_flags(w, cluster):
    """The flags that reach all members over TCP."""
    folder = os.path.join(w.dir, "admin")
    os.mkdir(folder)
    cluster.nodes[0].cli("x509", "mint", "-spiffeID", ADMIN, "-write", folder)
    cluster.settle()
    return ["-server", ",".join("%s:%d" % (n.host, n.port) for n in cluster.nodes), "-svid", folder]


def three_voters(w):
    cluster = Cluster(w, server=ADMIN_IDS, cluster=ADMIN_IDS)
    until("all members know of three voters", lambda: all(n.status()["survives"] == 1 for n in cluster.nodes), 60)
    return cluster


def refused(local, words, *phrases, prefix=()):
    status, out, err = run([*prefix, SERVER, *words], env=dict(os.environ, TREFOIL_SOCKET=local.sock))
    check(local.alive(), "%s killed %s" % (" ".join(words), local.name))
    same("exit status of %s: %s%s" % (" ".join(words), out, err), status, 1)
    has(" ".join(words), err, *phrases)


def restored(w, name, snapshot, source):
    """A new cluster of one from the snapshot, with the cluster ID and the member name of its source."""
    node = Node(w, name, server=ADMIN_IDS, cluster=ADMIN_IDS)
    with open(node.conf) as f:
        text = f.read().replace('name = "%s"' % name, 'name = "%s"' % source.name)
    w.write(node.conf, text)
    source.cli("snapshot", "restore", snapshot, "-dataDir", node.data)  # -dataDir ignores the running server
    shutil.copy(source.data + "/keys.json", node.data)
    return node.start()


def never_had_agents(*nodes):
    """The first change that a drill makes is to attest its probe agents."""
    for node in nodes:
        check("Agent attestation request completed" not in node.log(), "the drill began on " + node.name)


@test("drill-other-cluster", slow=True)
def other_cluster(w):
    """No kind of drill starts if a socket or an address belongs to another cluster, or to a restored copy."""
    cluster, other = three_voters(w), Cluster(w, 1, names="other%d").nodes[0]
    first, remote = cluster.nodes[0], remote_flags(w, cluster)
    snapshot = os.path.join(w.dir, "state.snap")
    first.cli("snapshot", "save", snapshot)
    copy, twin = restored(w, "copy", snapshot, first), restored(w, "twin", snapshot, first)
    sockets, drill = [n.sock for n in cluster.nodes], ["drill", "failover", "-rounds", "1", "-yes", "-kind"]
    for local in other, copy:
        for kind in "kill", "stop":
            for flags in remote, remote + ["-socketPath", local.sock]:
                refused(local, drill + [kind] + flags, local.sock, "is not a member of the cluster", "-socketPath")
        for kind in "kill", "stop", "transfer", "step-down":
            for paths in [local.sock] + sockets, sockets + [local.sock]:
                refused(local, drill + [kind, "-socketPath", ",".join(paths)], local.sock, "not members of the same")
    mixed = [remote[0], "%s,%s:%d" % (remote[1], copy.host, copy.port)] + remote[2:]
    refused(copy, drill + ["transfer"] + mixed, "not members of the same")
    same("epochs of two copies", copy.status()["epoch"], twin.status()["epoch"])
    refused(twin, drill + ["kill", "-socketPath", twin.sock + "," + copy.sock], "not members of the same")
    refused(other, drill + ["transfer", "-socketPath", ","], "-socketPath must list at least one socket")
    refused(other, ["bench", "-load", "renew", "-clients", "1", "-agentAddress", "%s:%d" % (first.host, first.port)],
            "the test agent cannot attest at", "certificate")
    never_had_agents(other, copy, twin, *cluster.nodes)

    # drill restore signals only its own child, and asks only that child.
    status, out, err = run([SERVER, "drill", "restore", snapshot, "-scratch", w.dir],
                           env=dict(os.environ, TREFOIL_SOCKET=other.sock, TREFOIL_SERVERS=remote[1]))
    same("drill restore: " + out + err, status, 0)
    check(all(n.alive() for n in [other, copy] + cluster.nodes), "a server has exited")


@test("drill-local-member", slow=True)
def local_member(w):
    """The drill names the process that it kills, and refuses a member that it cannot use."""
    cluster = three_voters(w)
    local, remote = cluster.nodes[1], remote_flags(w, cluster)
    kill = ["drill", "failover", "-rounds", "1", "-kind", "kill", "-yes", *remote]
    namespace = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child"]
    if run(namespace + ["true"])[0] == 0:
        refused(local, kill, "another PID namespace", prefix=namespace)
    else:
        w.note = "without the PID namespace case: user namespaces are not available"
    signer = cluster.add("-join", local.token("-signer"))
    refused(signer, kill, "is not a voter")
    never_had_agents(*cluster.nodes)

    pid = local.pid
    drill = Process(w, "drill", [SERVER, *kill, "-socketPath", local.sock, "-output", "json"]).spawn()
    same("how the member ended", local.exit_code(60), -signal.SIGKILL)
    local.start()
    drill.exit_code(90)
    has("the drill", drill.log(), "Sending SIGKILL to process %d (member %s at %s)" % (pid, local.name, local.sock))
    report = json.loads(next(line for line in drill.log().splitlines() if line.startswith("{")))
    same("rounds", ([r["from"] for r in report["rounds"]], report["ended"]), ([local.name], ""))
