# SPDX-License-Identifier: Apache-2.0
"""Who may be a member: founding where a cluster is, joins that are refused, directories that are not what they were, members that leave."""
import json, os, pathlib, re, shutil, socket

from cluster import *
from lib import *

COPY_BYTES = "trefoil_raft_snapshot_bytes"


def refused(node, *flags, words):
    """It ends, and says why: the thing, the reason, the remedy."""
    before = node.mark() if os.path.exists(node.path) else 0
    node.spawn(*flags)
    check(node.exit_code(60) == 1, lambda: "%s runs, or ends with %s" % (node.name, node.child.returncode))
    said = [line for line in node.log(before).splitlines() if "level=error" in line or "level=fatal" in line]
    has("the last words of %s %s" % (node.name, flags), "\n".join(said), *words)


def rewrite(node, old, new):
    with open(node.conf) as f:
        text = f.read()
    check(old in text, "%r is not in the configuration" % old)
    with open(node.conf, "w") as f:
        f.write(text.replace(old, new))


@test("members-known", limit=120, slow=True)
def known(w):
    """V17: a bootstrap asks the known members first, and founds no second cluster beside one that serves this trust domain."""
    c = Cluster(w, 1)
    n1, nobody = c.nodes[0], "127.0.0.1:%d" % free_port()
    wiped = Node(w, "n2", cluster='  known_members = ["%s", "127.0.0.1:%d"]' % (nobody, n1.peer_port))
    refused(wiped, "-bootstrap",
            words=["127.0.0.1:%d ('n1') already serves trust domain" % n1.peer_port, n1.status()["cluster_id"],
                   "-join TOKEN"])
    has("whoever does not answer", wiped.log(), "level=info",
        "Known member is unreachable or does not serve this trust domain", nobody, "connection refused")
    refused(wiped, words=["-bootstrap", "-join TOKEN"])  # what was refused has left nothing that could be started
    before = wiped.mark()
    wiped.start("-join", n1.token())
    check("ignoring -bootstrap and -join" not in wiped.log(before),
          "a join after a refused founding is told to be ignored")
    same("voters", n1.status()["voters"], 2)

    other = Node(w, "other", cluster='  known_members = ["127.0.0.1:%d"]' % n1.peer_port)
    rewrite(other, 'trust_domain = "example.org"', 'trust_domain = "other.test"')
    other.start("-bootstrap")
    has("another trust domain is no obstacle", other.log(),
        "Known member is unreachable or does not serve this trust domain", "other.test")
    same("its cluster", (other.status()["voters"], other.status()["trust_domain"]), (1, "other.test"))


@test("members-refused", limit=180, slow=True)
def joins_refused(w):
    """Joins that cannot be: each has its own text, and the same data directory takes a good token afterwards."""
    c = Cluster(w, 1)
    n1 = c.nodes[0]
    late = Node(w, "n2")
    good = n1.token()
    refused(late, "-join", "nonsense", words=["this is not a cluster token", "`trefoil cluster token`"])
    refused(late, "-join", good[:-9], words=["the cluster token", "create a new one"])
    short = n1.token("-ttl", "1s")
    next_second(1)
    refused(late, "-join", short,
            words=["the cluster token expired at", "the cluster's time is",
                   "create a new one with `trefoil cluster token`"])
    n1.stop()
    refused(late, "-join", short,
            words=["the cluster token expired at",
                   "create a new one"])  # by its own clock, if nobody is there to say so
    refused(late, "-join", good,
            words=["no cluster member is available: 127.0.0.1:%d: connection refused" % n1.peer_port,
                   "check that a member is running"])
    n1.start()
    c.add("-join", n1.token())
    c.nodes[1].serves()
    used = n1.token()
    other = Node(w, "n3")
    other.start("-join", used)
    late2 = Node(w, "n4")
    refused(late2, "-join", used, words=["the cluster token has already been used", "`trefoil cluster token`"])
    twin = Node(w, "twin")
    rewrite(twin, 'name = "twin"', 'name = "n2"')
    refused(twin, "-join", n1.token(),
            words=["a member named 'n2' already exists", "set a different `name`", "remove that member"])
    foreign = Node(w, "foreign")
    rewrite(foreign, 'trust_domain = "example.org"', 'trust_domain = "other.test"')
    refused(foreign, "-join", n1.token(),
            words=["the cluster token is for trust domain", "this node is configured for", "correct trust_domain"])
    late2.start("-join", n1.token())
    until("n4 votes", lambda: n1.member("n4")["voter"], 20)


@test("members-foreign-token", limit=90, slow=True)
def foreign_token(w):
    """A token whose addresses are those of another cluster by now opens nothing there."""
    c = Cluster(w, 1)
    n1 = c.nodes[0]
    token = n1.token()
    n1.stop()
    shutil.rmtree(n1.data)
    n1.start("-bootstrap")
    late = Node(w, "n2")
    refused(late, "-join", token,
            words=["the peer's key (sha256 ", "is not listed in the cluster token", "not a member of that cluster"])
    late.start("-join", n1.token())
    alone = Node(w, "n3").start("-bootstrap")
    alone.stop()
    refused(alone, "-join", n1.token(),
            words=["this node already has data", "is for cluster " + n1.status()["cluster_id"], "empty data_dir"])
    alone.start()


@test("members-wiped", limit=180, slow=True)
def wiped(w):
    """A member without its data: not by itself, not under its old name beside the old row; removed first, it joins again."""
    c = Cluster(w)
    n1, n3 = c.nodes[0], c.nodes[2]
    n3.stop()
    shutil.rmtree(n3.data)
    refused(n3, words=["this node has no data", "-bootstrap", "-join TOKEN"])
    refused(n3, "-join", n1.token(), words=["a member named 'n3' already exists", "remove that member first"])
    n1.remove("n3")
    n3.start("-join", n1.token())
    until("n3 votes again", lambda: n1.member("n3")["voter"], 20)
    same("its number is a new one", n1.member("n3")["id"], 4)


@test("members-name-taken", limit=120, slow=True)
def name_taken(w):
    """A member that restarts with the name of another member exits, and can return with its own name."""
    c = Cluster(w, 4, steady=True)
    n3, n4 = c.nodes[2:]
    n4.stop()
    config = pathlib.Path(n4.conf)
    own = config.read_text()
    config.write_text(own.replace('name = "n4"', 'name = "n3"'))
    refused(n4, words=["a member named 'n3' already exists", "set a different `name`"])
    config.write_text(own)
    n4.start()
    c.settle()
    same("the names", [m["name"] for m in n3.status()["members"]], ["n1", "n2", "n3", "n4"])


@test("members-removed", limit=120)
def removed(w):
    """A member that was removed while it was away is told so when it comes back, with a token too; without its data it joins."""
    c = Cluster(w, steady=True)  # an election would leave the removal's outcome unknown
    n1, n3 = c.nodes[0], c.nodes[2]
    n3.stop()
    n1.remove("n3")
    words = ["'n3' was removed from the cluster", "to add it again, rejoin it with an empty data directory"]
    refused(n3, words=words)
    refused(n3, "-join", n1.token(), words=words)
    shutil.rmtree(n3.data)
    n3.start("-join", n1.token())
    until("n3 votes again", lambda: n1.member("n3")["voter"], 20)


@test("members-rolled-back", limit=240, slow=True)
def rolled_back(w):
    """V19: a data directory of before is refused, also by members that have been restarted since; removed, the node joins again."""
    c = Cluster(w)
    n1, n3 = c.nodes[0], c.nodes[2]
    n3.stop()
    shutil.copytree(n3.data, n3.data + ".old")
    n3.start()
    c.settle()
    n3.stop()
    for n in c.nodes[:2]:  # what they have seen outlives them
        n.stop()
    for n in c.nodes[:2]:
        n.spawn()
    for n in c.nodes[:2]:
        until("%s listens" % n.name, n.listens, 30)
    shutil.rmtree(n3.data)
    shutil.copytree(n3.data + ".old", n3.data)
    refused(n3, words=["'n3' has incarnation number", "was rolled back", "remove the member from the cluster"])
    refused(n3, words=["was rolled back"])
    n1.remove("n3")
    shutil.rmtree(n3.data)
    n3.start("-join", n1.token())
    until("n3 votes again", lambda: n1.member("n3")["voter"], 20)


def rotate(node, *more):
    """-> the new key, and what is said of the former one."""
    status, out, err = node.cli("cluster", "rotate-key", *more, code=None)
    found = re.match(r"Peer key of %s: ([0-9a-f]{64})\n$" % node.name, out)
    check(status == 0 and found, "rotate-key on %s: exit status %d\n%s%s" % (node.name, status, out, err))
    return found[1], err


def one_key(nodes, name, key):
    """All of them hold that key of the member, and no other."""
    def held():
        rows = [n.member(name) for n in nodes]
        return all((r["peer_key"], r["former_peer_key"]) == (key, "") for r in rows)
    until("%s has one key" % name, held, 30)


@test("members-rotate-key", limit=240, slow=True)
def rotate_key(w):
    """V19: members get new keys under load; the former key counts while a member may not know the new one, and not longer."""
    c = Cluster(w, steady=True)
    n1, n2, n3 = c.nodes
    token = n1.token("-ttl", "1h")
    load = light_load(c.nodes)
    load.goes_on()
    keys = {n.name: n1.member(n.name)["peer_key"] for n in c.nodes}
    same("keys", len(set(keys.values())), 3)
    for n in c.nodes + [c.leader()]:
        key, said = rotate(n)
        same("said", said, "")
        check(key not in keys.values(), "the key is no new one")
        keys[n.name] = key
        one_key(c.nodes, n.name, key)
        load.goes_on()
    load.move_to([n1, n2])
    n3.kill()
    load.goes_on()
    keys["n1"], said = rotate(n1)
    has("said", said, "the previous peer key stays valid until n3 has applied the new key")
    check(n2.member("n1")["former_peer_key"], "the former key is gone")
    has("status", n2.cli("cluster", "status"), "Warning: the previous peer key of n1 stays valid")
    status, _, err = n1.cli("cluster", "rotate-key", "-timeout", "3s", code=None)
    same("a second rotation", status, 1)
    has("a second rotation", err, "the previous key rotation is not complete", "waiting for n3 to apply the new key",
        "trefoil status", "-force", "nothing was changed")
    load.move_to([n2])
    n1.kill()
    n1.start()
    load.targets = [n1, n2]
    load.goes_on()
    same("after a kill", (n2.member("n1")["peer_key"], bool(n2.member("n1")["former_peer_key"])), (keys["n1"], True))
    n3.start()
    one_key(c.nodes, "n1", keys["n1"])

    n3.kill()
    for _ in range(2):
        keys["n2"], said = rotate(n2, "-force")
        same("said", said, "")
        one_key([n1, n2], "n2", keys["n2"])
    n3.start()
    one_key(c.nodes, "n2", keys["n2"])
    c.add("-join", token)  # which knows the keys of before
    want = load.stop()
    same_entries(c.settle(), want)
    w.note = "%d writes, slowest %.2f s" % (load.acknowledged, load.slowest)


@test("members-rotate-key-killed", limit=240, slow=True)
def rotate_key_killed(w):
    """V19: kill -9 at each step of a rotation leaves a node that goes on, with the old key or with the new one."""
    c = Cluster(w)
    n1, n2 = c.nodes[:2]
    for point in ("peer_key.sync", "peer_key.rename", "rotate.file", "rotate.row", "rotate.drop"):
        before = n1.member("n2")["peer_key"]
        n2.stop()
        n2.env = {"TREFOIL_FAULT": point + ":1:kill"}
        n2.start()
        n2.cli("cluster", "rotate-key", code=None)
        same("%s: the process" % point, n2.exit_code(), -9)
        n2.env = {}
        n2.start()
        if point == "rotate.file":  # only the key file has the new key, and the node writes its row in the background
            until("the member list has the new key", lambda: n1.member("n2")["peer_key"] != before, 20)
        c.settle()
        key = n1.member("n2")["peer_key"]
        same("%s: the key is a new one" % point, key != before, point not in ("peer_key.sync", "peer_key.rename"))
        one_key(c.nodes, "n2", key)
        key, said = rotate(n2)
        same("said", said, "")
        one_key(c.nodes, "n2", key)
    until("all have a quorum", lambda: all(n.status()["quorum"] for n in c.nodes), 10)
    for n in c.nodes[1:]:
        n.kill()
    key = n1.member("n1")["peer_key"]
    until("no leader is heard", lambda: n1.status()["leader"] == "", 20)
    status, _, err = n1.cli("cluster", "rotate-key", code=None)
    same("without a leader", status, 1)
    has("without a leader", err, "no leader has confirmed", "nothing was changed")
    same("the key", n1.member("n1")["peer_key"], key)


@test("members-joiner-killed", limit=240, slow=True)
def joiner_killed(w):
    """kill -9 at each step of a join: the node finds its cluster by itself when it starts again, and until then it holds up nobody who joins after it."""
    c = Cluster(w)
    killed = []
    for point in ("vote.write:3", "wal.write:1", "wal.write:2"):
        joiner = Node(w, point.replace(".", "-").replace(":", "-"), env={"TREFOIL_FAULT": point + ":kill"}, **c.more)
        joiner.spawn("-join", c.nodes[0].token())
        same("%s: the process" % point, joiner.exit_code(), -9)
        has("%s: its log" % point, joiner.log(), "Joined the cluster")
        killed.append(joiner)
        if len(killed) == 1:
            c.join()
        else:
            joiner.env = {}
            c.nodes.append(joiner.start())
    killed[0].env = {}
    c.nodes.append(killed[0].start())
    until("all vote", lambda: c.nodes[0].status()["voters"] == 7, 20)
    c.settle()


def fails(node, *words, want):
    status, _, err = node.cli("cluster", *words, code=None)
    same("cluster %s" % " ".join(words), status, 1)
    has("cluster %s" % " ".join(words), err, *want)


@test("members-signers", limit=240, slow=True)
def signers(w):
    """A signer has the state, serves, forwards writes and has no vote; under load it becomes a voter and a signer again."""
    c = Cluster(w, 1, cluster='  signer_permissions = ["entries"]', steady=True)
    n1 = c.nodes[0]
    signer = Node(w, "n3", **c.more)
    refused(signer, "-join", n1.token("-signer"),
            words=["cannot add a signer: the cluster needs at least two voters and has 1", "add another voter first"])
    c.join()
    n2 = c.nodes[1]
    signer.start("-join", n1.token("-signer"))
    c.nodes.append(signer)
    row = until("the signer is up", lambda: (row := n1.member("n3"))["state"] == "up" and row, 10)
    same("the signer", (row["role"], row["voter"]), ("signer", False))
    same("voters", (n1.status()["voters"], n1.status()["survives"]), (2, 0))
    signer.serves()
    load = light_load([signer])
    load.goes_on()
    load.targets = list(c.nodes)
    fails(n1, "demote", c.leader().name, want=["cannot demote", "two voters cannot shrink to one"])
    fails(n1, "promote", "n9", want=["no member is named 'n9'"])

    for asked in (n1, signer):
        told = json.loads(asked.cli("cluster", "promote", "n3", "-output", "json"))
        same("promoted", (told["name"], told["role"], told["voter"]), ("n3", "follower", True))  # asked twice: nothing more to do
    until("all know", lambda: all(n.status()["voters"] == 3 for n in c.nodes), 10)
    until("the cluster survives a failure", lambda: n1.status()["survives"] == 1, 10)
    load.goes_on()
    n2.kill()  # its vote counts
    load.targets = [n1, signer]
    load.goes_on()
    n2.start()
    load.targets = list(c.nodes)
    load.goes_on()
    leader = c.leader()
    fails(n1, "demote", leader.name, want=["'%s' is the leader: transfer leadership first" % leader.name])
    victim = next(n for n in c.nodes if n is not leader)
    has("demoted", " ".join(n1.cli("cluster", "demote", victim.name).split()), "NAME", victim.name + " signer ")
    until("all know", lambda: all(n.status()["voters"] == 2 for n in c.nodes), 10)
    load.goes_on()
    victim.stop()
    victim.start()
    same("after a restart", leader.member(victim.name)["role"], "signer")
    load.move_to([n for n in c.nodes if n is not victim])
    victim.kill()
    load.goes_on()  # it is not needed
    fails(leader, "promote", victim.name, want=["cannot promote '%s': it is unreachable" % victim.name])
    victim.start()
    c.settle()
    want = load.stop()
    same_entries(c.settle(), want)
    next(n for n in c.nodes if n not in (leader, victim)).kill()
    until("two voters need each other, and no signer", lambda: leader.status()["leader"] == "" and victim.status()["leader"] == "", 20)
    w.note = "%d writes, slowest %.2f s" % (load.acknowledged, load.slowest)


@test("members-nine", limit=240, slow=True)
def nine(w):
    """Nine members, voters and signers together, and no tenth."""
    c = Cluster(w, 2)
    n1 = c.nodes[0]
    tokens = [n1.token("-signer") for _ in range(8)]
    for token in tokens[:7]:
        c.add("-join", token)
    same("members", sum(m["role"] == "signer" for m in n1.status()["members"]), 7)
    refused(Node(w, "n10"), "-join", tokens[7], words=["already has the maximum of 9 members", "remove one first"])
    n1.remove("n9")
    same("voters", n1.status()["voters"], 2)


@test("members-not-reached", limit=60, slow=True)
def members_not_reached(w):
    """A second node whose address leads nowhere: the first one goes on writing, both say what is wrong, and the same token is good for the next try."""
    with socket.socket() as hole, socket.socket() as guest:  # a full queue: whoever else dials gets no answer, as behind a firewall
        hole.bind(("127.0.0.1", 0))
        hole.listen(0)
        guest.connect(hole.getsockname())
        nowhere = "127.0.0.1:%d" % hole.getsockname()[1]
        first = Node(w, "n1", metrics=True).start("-bootstrap")
        second, token = Node(w, "n2"), first.token()
        right = 'advertise = "127.0.0.1:%d"' % second.peer_port
        rewrite(second, right, 'advertise = "%s"' % nowhere)
        second.spawn("-join", token)
        second.wait_log("no member has connected to it yet", 15)
        for n in range(3):
            first.cli("entry", "create", "-spiffeID", "spiffe://%s/w%d" % (TD, n), "-parentID", "spiffe://%s/p" % TD, "-selector", "unix:uid:1")
        first.wait_log("Cannot add the second member yet", 15)
        has("the first node's log", first.log(), nowhere)
        # The first node pauses writes only while it copies its state for the second one.
        check(not any(first.gauges(COPY_BYTES)), "writes were paused for a node that cannot be reached")
        second.kill()
    rewrite(second, 'advertise = "%s"' % nowhere, right)
    second.start("-join", token)
    same("voters", first.status()["voters"], 2)
    check(any(first.gauges(COPY_BYTES)), "the metric does not show the copy")


@test("members-moved", limit=90, slow=True)
def members_moved(w):
    """V19: a member that comes back at another address tells it itself; also two of three. When all have moved, known_members says where to."""
    c = Cluster(w)
    for moved in ([c.nodes[2]], c.nodes[:2], c.nodes):
        for node in moved:
            node.kill()
        for node in moved:
            port = free_port()
            rewrite(node, "bind_port = %d" % node.peer_port, "bind_port = %d" % port)
            rewrite(node, 'advertise = "127.0.0.1:%d"' % node.peer_port, 'advertise = "127.0.0.1:%d"' % port)
            node.peer_port = port
        for node in moved:
            if len(moved) == 3:
                rewrite(node, "authority_spread", "known_members = %s authority_spread" % json.dumps(["127.0.0.1:%d" % n.peer_port for n in c.nodes]))
            node.spawn()
        for n in c.nodes:
            until("%s is told where all are" % n.name, lambda: n.listens() and [m["peer_address"] for m in n.status()["members"] if m["state"] == "up"] ==
                  ["127.0.0.1:%d" % o.peer_port for o in c.nodes], 20)
    c.nodes[0].cli("entry", "create", "-spiffeID", "spiffe://%s/w" % TD, "-parentID", "spiffe://%s/p" % TD, "-selector", "unix:uid:1")
    c.settle()
