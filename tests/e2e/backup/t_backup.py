# SPDX-License-Identifier: Apache-2.0
"""Snapshots, restore, recovery: what is saved comes back, wherever the process is killed."""
import json, os, shutil, stat, subprocess, threading, time

from cluster import *
from lib import *


def save(node, path, code=0):
    """snapshot save -> what it says of the file"""
    out = node.cli("snapshot", "save", path, "-output", "json", code=code)
    return json.loads(out) if code == 0 else None


def inspect(path):
    status, out, err = run([SERVER, "snapshot", "inspect", path, "-output", "json"])
    check(status == 0, "inspect: exit status %d\n%s%s" % (status, out, err))
    return json.loads(out)


def create(node, *names):
    for name in names:
        node.cli("entry", "create", "-parentID", "spiffe://example.org/node", "-spiffeID", "spiffe://example.org/" + name, "-selector", "a:b")


@test("snapshot-save", limit=180)
def snapshot_save(w):
    """Under writes, from any node, also without a leader, by socket and by TCP; what fails leaves the former file."""
    c = Cluster(w, cluster='  admin_ids = ["spiffe://example.org/operator"]')
    load = light_load(c.nodes)
    load.goes_on()
    path = os.path.join(w.dir, "f.snap")
    for n in c.nodes:
        before = n.status()["revision"]
        told = save(n, path)
        same("inspect", inspect(path), told)
        same("of", (told["trust_domain"], told["node"], told["epoch"], told["members"], told["cluster_id"]), (TD, n.name, 1, 3, n.status()["cluster_id"]))
        check(told["revision"] >= before and told["entries"] > 0 and told["bytes"] == os.path.getsize(path), json.dumps(told))
    load.goes_on()
    load.stop()
    has("pretty", run([SERVER, "snapshot", "inspect", path])[1], "Revision         : %d" % told["revision"], "Digest           : sha256:" + told["digest"])

    bundle = w.write("bundle.pem", c.nodes[0].cli("bundle", "show"))
    servers = ",".join("127.0.0.1:%d" % p for p in [free_port()] + [n.port for n in c.nodes])

    def by_tcp(name, code):
        cert, key = w.mint(c.nodes[0], name, "spiffe://example.org/" + name)
        done = run([SERVER, "snapshot", "save", path + ".tcp", "-server", servers, "-svid", cert, "-key", key, "-bundle", bundle])
        same("by TCP as %s: %s" % (name, done), done[0], code)
        return done[1] + done[2]
    by_tcp("operator", 0)
    has("who may", by_tcp("nobody", 1), "authorization denied")

    with open(path + ".printed", "wb") as f:
        done = subprocess.run([SERVER, "snapshot", "save", "-", "-socketPath", c.nodes[0].sock], stdout=f,
                              stderr=subprocess.PIPE, timeout=60 * PATIENCE)
    has("what it says of a printed one", done.stderr.decode(), "sha256:" + inspect(path + ".printed")["digest"])
    with open(path + ".printed", "rb") as f:
        done = subprocess.run([SERVER, "snapshot", "restore", "-", "-yes", "-socketPath", c.nodes[0].sock], stdin=f,
                              stdout=subprocess.PIPE, timeout=60 * PATIENCE)
    has("restored from standard input", done.stdout.decode(), "Restored         : revision")
    device = os.path.join(w.dir, "device")
    os.mkfifo(device)
    status, _, err = c.nodes[0].cli("snapshot", "save", device, code=None)
    same("what is no file stays: " + err, (status, stat.S_ISFIFO(os.stat(device).st_mode)), (1, True))

    was = open(path, "rb").read()
    status, _, err = c.nodes[0].cli("snapshot", "save", os.path.join(w.dir, "no-such-folder", "f"), code=None)
    same("a folder that is not there: " + err, status, 1)
    for words, want in (([], "expected exactly one snapshot file"), (["a", "b"], "unexpected argument")):
        status, _, err = c.nodes[0].cli("snapshot", "save", *words, code=None)
        same("exit", status, 1)
        has("usage", err, want)
    c.nodes[1].kill()
    c.nodes[2].kill()
    alone = c.nodes[0]
    until("no leader is heard", lambda: alone.status()["leader"] == "", 10)
    told = save(alone, path)
    check(told["entries"] > 0 and open(path, "rb").read() != was, "a snapshot without a leader")
    was = open(path, "rb").read()
    save_process = subprocess.Popen([SERVER, "snapshot", "save", path, "-socketPath", alone.sock], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    save_process.kill()
    save_process.wait()
    check(open(path, "rb").read()[:12] == was[:12], "a save that was killed left a broken file")
    inspect(path)
    until("no temporary copy is left", lambda: not [f for f in os.listdir(alone.data) if f.endswith(".copy.tmp")], 10)
    with open(path, "r+b") as f:
        f.seek(-16, os.SEEK_END)  # in the digest: elsewhere, a changed record length would look like a truncation
        f.write(bytes(16))
    status, _, err = run([SERVER, "snapshot", "inspect", path])
    same("exit", status, 1)
    has("a damaged one", err, "is damaged")


def recover(node, *words, code=0, env=None):
    done = run([SERVER, "cluster", "recover", "-dataDir", node if isinstance(node, str) else node.data, *words], env=dict(os.environ, **(env or {})))
    check(code is None or done[0] == code, lambda: "recover %s: exit status %d, want %s\n%s%s" % (words, done[0], code, done[1], done[2]))
    return done


def furthest(nodes):
    """The node whose data directory holds most, by the dry run."""
    done = run([SERVER, "cluster", "recover", "-dry-run", "-output", "json"] + [w for n in nodes for w in ("-dataDir", n.data)])
    check(done[0] == 0, "dry run: %s%s" % done[1:])
    told = json.loads(done[1])
    same("directories", [d["name"] for d in told["directories"]], [n.name for n in nodes])
    return next(n for n in nodes if n.data == told["furthest"]), told


@test("recover-quorum-lost", limit=240)
def recover_quorum_lost(w):
    """V20: two of three are gone for good. The survivor goes on alone with all that was acknowledged; old members are refused by
    name; new ones join."""
    c = Cluster(w)
    load = light_load(c.nodes)
    load.goes_on(40)
    token = c.nodes[0].token("-ttl", "1h")
    status, _, err = recover(c.nodes[0], "-yes", code=1)
    has("a running server", err, "is in use by another server")
    for n in c.nodes:
        n.child.send_signal(19)  # all stand still at once: what has been acknowledged is on two of them
    for n in c.nodes:
        n.kill()
    survivor, told = furthest(c.nodes)
    same("voters", told["directories"][0]["voter_names"], "n1, n2, n3")
    has("what is said", recover(survivor, "-dry-run")[1], "would make this node a single-node cluster (epoch 2)",
        "May be lost")
    has("not asked", recover(survivor, code=1)[2], "pass -yes")
    has("no directory", recover(os.path.join(w.dir, "nothing"), "-yes", code=1)[2], "does not contain a member's data")
    has("two", recover(survivor, "-yes", "-dataDir", c.nodes[1].data, code=1)[2], "pass a single -dataDir")
    has("report", recover(survivor, "-yes")[1], "is now a single-node cluster, epoch 2",
        "Withdrawn        : 0 join tokens, and all cluster tokens",
        "Removed          : 2 members")
    has("again", recover(survivor, "-yes", code=1)[2], "already belongs to a single-node cluster (epoch 2)")
    survivor.start()
    s = until("it leads", lambda: (lambda s: s["leader"] == survivor.name and s)(survivor.status()), 20)
    same("status", (s["epoch"], s["voters"], s["cluster_id"]), (2, 1, told["directories"][0]["cluster_id"]))
    load.targets = [survivor]
    load.goes_on(seconds=30)
    old = next(n for n in c.nodes if n is not survivor)
    mark = old.mark()
    old.spawn()
    until("the old one is refused", lambda: "recovered without" in old.log(mark), 20)
    old.kill()
    load.goes_on()
    late = Node(w, "late")
    late.spawn("-join", token)
    check(late.exit_code(60) != 0, "a token of the old epoch is good")
    fresh = Node(w, "n4")
    fresh.start("-join", survivor.token())
    c.nodes = [survivor, fresh]
    until("two voters", lambda: fresh.status()["voters"] == 2, 20)
    load.targets = [survivor, fresh]
    load.goes_on()
    want = load.stop()
    same_entries(c.settle(), want)
    same("epoch", fresh.status()["epoch"], 2)
    if STOCK_SERVER:
        has("stock CLI", survivor.stock_cli("entry", "count"), "%d registration" % len(want))
    w.note = "%d writes acknowledged" % load.acknowledged


@test("recover-killed", limit=240, slow=True)
def recover_killed(w):
    """V20: recover is killed at each of its steps: then it is what it was, or it is done; a second one ends well, and nothing is lost."""
    c = Cluster(w, 2)
    create(c.nodes[0], *["e%d" % i for i in range(5)])
    c.settle()
    for n in c.nodes:
        n.kill()
    survivor, _ = furthest(c.nodes)
    was, kills = survivor.data + ".was", 0
    shutil.copytree(survivor.data, was)
    for point in ("store.copy", "store.begin", "store.row", "store.commit", "vote.write", "vote.sync", "offline.sync", "copy.rename", "copy.pointer"):
        for nth in (1, 2, 3):
            shutil.rmtree(survivor.data)
            shutil.copytree(was, survivor.data)
            status, out, err = recover(survivor, "-yes", code=None, env={"TREFOIL_FAULT": "%s:%d:kill" % (point, nth)})
            if status == 0:
                break  # it does not pass there so often
            same("%s:%d: %s%s" % (point, nth, out, err), status, -9)
            kills += 1
            told = json.loads(recover(survivor, "-dry-run", "-output", "json")[1])["directories"][0]
            if not told["alone"]:
                recover(survivor, "-yes")
            else:
                same("%s:%d: epoch" % (point, nth), told["epoch"], 2)
    survivor.start()
    same("entries", sorted(entries(survivor)), ["/e%d" % i for i in range(5)])
    same("epoch", survivor.status()["epoch"], 2)
    create(survivor, "more")
    survivor.stop()
    survivor.start()
    same("entries", len(entries(survivor)), 6)
    check(kills > 8, "only %d kills" % kills)
    w.note = "%d kills" % kills


@test("restore-new-cluster", limit=240)
def restore_new_cluster(w):
    """V20: all nodes are lost. A snapshot in an empty directory is a cluster of one with the same entries; a stock agent goes on, old
    members are strangers, new ones join."""
    c = Cluster(w)
    agent = w.agent(c.nodes[0]).start(c.nodes[0].cli("token", "generate").split()[1]) if STOCK_AGENT else None
    if agent:
        create_entry(c.nodes[0], "work", agent.id(c.nodes[0]), OWN_UID)
        agent.wait_x509("work")
    create(c.nodes[0], "a", "b", "c")
    path = os.path.join(w.dir, "f.snap")
    c.settle()
    told = save(c.nodes[1], path)
    create(c.nodes[0], "after")
    for n in c.nodes:
        n.kill()
    old, first = c.nodes[2], c.nodes[0]
    status, _, err = run([SERVER, "snapshot", "restore", path, "-dataDir", first.data])
    same("exit", status, 1)
    has("not empty", err, "already contains server data")
    shutil.move(first.data, first.data + ".lost")
    os.mkdir(first.data)
    shutil.copy(first.data + ".lost/keys.json", first.data)
    status, _, err = run([SERVER, "snapshot", "restore", path, "-dataDir", first.data, "-as", "n9"])
    has("no such member", err, "the snapshot has no member named 'n9'")
    kills = 0
    for point in ("store.create", "store.row", "store.commit", "offline.sync", "vote.write", "vote.sync"):
        for nth in (1, 2, 7):
            status, out, err = run([SERVER, "snapshot", "restore", path, "-dataDir", first.data, "-as", "n1"],
                                   env=dict(os.environ, TREFOIL_FAULT="%s:%d:kill" % (point, nth)))
            if status == 0:
                break
            same("%s:%d: %s%s" % (point, nth, out, err), status, -9)
            kills += 1
            first.spawn()
            check(first.exit_code() != 0, "a restore that was cut short is started")
            has("its words", first.log()[-2000:], "did not finish")
        if status == 0:
            shutil.rmtree(first.data)
            os.mkdir(first.data)
            shutil.copy(first.data + ".lost/keys.json", first.data)
    status, out, err = run([SERVER, "snapshot", "restore", path, "-dataDir", first.data, "-as", "n1", "-output", "json"])
    same("exit %s%s" % (out, err), status, 0)
    made = json.loads(out)
    same("made", (made["epoch"], made["revision"], made["entries"], made["agents"], made["digest"]),
         (2, told["revision"] + 1, told["entries"], told["agents"], told["digest"]))
    first.start()
    same("entries", sorted(p for p in entries(first)), ["/a", "/b", "/c"] + (["/work"] if agent else []))
    s = first.status()
    same("status", (s["epoch"], s["voters"], s["cluster_id"], s["leader"]), (2, 1, made["cluster_id"], "n1"))
    again = save(first, path + ".again")
    same("content", (again["content"], again["entries"], again["agents"]), (told["content"], told["entries"], told["agents"]))
    if STOCK_SERVER:
        has("stock CLI", first.stock_cli("entry", "show"), "spiffe://example.org/a", "spiffe://example.org/c")
    if agent:
        check(agent.alive(), "the agent has ended\n" + agent.log()[-2000:])
        create_entry(first, "work2", agent.id(first), OWN_UID)
        agent.wait_x509("work", "work2", seconds=60)
    old.spawn()
    until("the old one is refused", lambda: "does not have the key of 'n1'" in old.log(), 20)
    old.kill()
    fresh = Node(w, "n4")
    fresh.start("-join", first.token())
    until("two voters", lambda: fresh.status()["voters"] == 2, 20)
    create(fresh, "d")
    same("entries", "/d" in entries(first), True)
    check(kills > 5, "only %d kills" % kills)
    w.note = "%d kills" % kills


def restore(node, path, *words, code=0):
    return node.cli("snapshot", "restore", path, "-yes", *words, code=code)


@test("restore-running", limit=240, slow=True)
def restore_running(w):
    """V20: a snapshot comes back into three running nodes under writes, and into one that was down meanwhile; agents, bans and tokens
    stay as they are."""
    c = Cluster(w, cluster='  admin_ids = ["spiffe://example.org/operator"]', steady=True)
    create(c.nodes[0], "a", "b", "c")
    banned = w.attest(c.nodes[0], "banned")[1]
    path = os.path.join(w.dir, "f.snap")
    c.settle()
    told = save(c.nodes[1], path)
    before = {p: found for p, found in entries(c.nodes[0]).items()}
    c.nodes[0].cli("agent", "ban", "-spiffeID", banned)
    c.nodes[0].cli("entry", "delete", "-entryID", before["/a"][0][0])
    c.nodes[0].cli("entry", "update", "-entryID", before["/b"][0][0], "-parentID", "spiffe://example.org/node", "-spiffeID", "spiffe://example.org/b2",
                   "-selector", "a:b")
    create(c.nodes[0], "new", "a")
    kept = c.nodes[2].token("-ttl", "1h")
    leader = c.leader()
    down, asked = [n for n in c.nodes if n is not leader]
    down.stop()
    out = json.loads(restore(asked, path, "-output", "json"))
    same("what it did", (out["created"], out["updated"], out["deleted"], out["kept"], out["without_file"]), (1, 1, 2, 1, down.name))
    up = [n for n in c.nodes if n is not down]
    for n in up:
        n.cli("cluster", "wait", "-revision", str(out["revision"]))
        same("entries of " + n.name, entries(n), before)
    has("pretty, done again", restore(asked, path), "0 created, 0 reverted, 0 deleted, 3 unchanged",
        "Without the file : " + down.name)
    create(asked, "later")
    mark = down.mark()
    down.start()
    c.settle()
    has("it took a copy", down.log(mark), "snapshot file for a restore is missing on this node",
        "Installed a Raft snapshot")
    for n in c.nodes:
        same("entries of " + n.name, sorted(entries(n)), ["/a", "/b", "/c", "/later"])
        has("the ban", n.cli("agent", "show", "-spiffeID", banned), "Banned            : true")
    restore(asked, path)
    c.settle()
    for n in c.nodes:
        same("content of " + n.name, save(n, path + "." + n.name)["content"], told["content"])
        os.utime(n.data + "/raft/restore-" + told["digest"], (0, 0))  # a staged file is kept for a day
    restore(asked, path + "." + asked.name)
    for n in c.nodes:
        until("the file goes", lambda: not os.path.exists(n.data + "/raft/restore-" + told["digest"]), 20)
    c.nodes[0].cli("cluster", "wait", "-all")
    until("all members are up", lambda: all(m["state"] == "up" for m in c.nodes[0].status()["members"]), 10)

    for n in c.nodes:  # and over restarts
        n.kill()
        n.start()
    c.settle()
    over, made = threading.Event(), []

    def write():
        link = c.nodes[0].link()
        while not over.wait(0.005):  # input: the pace of the writes
            made.append(answer(link.call("Entry.BatchCreateEntry", [{"entries": [{
                "spiffe_id": {"trust_domain": TD, "path": "/w/%d" % len(made)}, "parent_id": {"trust_domain": TD, "path": "/node"},
                "selectors": [{"type": "a", "value": "b"}]}]}]))["results"][0]["status"].get("code", 0))
    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    until("writes", lambda: len(made) > 20, 20)
    restore(c.leader(), path)
    n = len(made)
    until("writes go on", lambda: len(made) > n + 20, 20)
    over.set()
    writer.join()
    check(not any(made), "writes failed: %s" % made)
    c.settle()
    same("one state", len({save(n, path + ".x")["content"] for n in c.nodes}), 1)
    fresh = Node(w, "n4")
    fresh.start("-join", kept)

    status, _, err = c.nodes[0].cli("snapshot", "restore", path, "-as", "n1", code=None)
    has("-as", err, "-as requires -dataDir")
    other = w.server().start()
    bundle = w.write("bundle.pem", c.nodes[0].cli("bundle", "show"))
    cert, key = w.mint(c.nodes[0], "nobody", "spiffe://example.org/nobody")
    done = run([SERVER, "snapshot", "restore", path, "-yes", "-server", "127.0.0.1:%d" % c.nodes[0].port,
                "-svid", cert, "-key", key, "-bundle", bundle])
    same("who may not", done[0], 1)
    has("who may not", done[2], "authorization denied")
    cert, key = w.mint(c.nodes[0], "operator", "spiffe://example.org/operator")
    done = run([SERVER, "snapshot", "restore", path, "-yes", "-server", "127.0.0.1:%d" % c.nodes[0].port,
                "-svid", cert, "-key", key, "-bundle", bundle])
    same("an operator: %s" % (done,), done[0], 0)
    has("a single server", restore(other, path), "Restored         : revision")
    same("its entries", sorted(entries(other)), ["/a", "/b", "/c"])
    for n in c.nodes[1:] + [fresh]:
        n.kill()
    until("no leader is heard", lambda: c.nodes[0].status()["leader"] == "", 10)
    status, _, err = c.nodes[0].cli("snapshot", "restore", path, "-yes", "-timeout", "2s", code=None)
    same("without a leader: " + err, status, 1)


@test("restore-killed", limit=300, slow=True)
def restore_killed(w):
    """V20: nodes are killed in the middle of a restore: it happened on all or on none, and done again it is done."""
    c = Cluster(w)
    rows = [{"spiffe_id": {"trust_domain": TD, "path": "/many/%d" % i}, "parent_id": {"trust_domain": TD, "path": "/node"},
             "selectors": [{"type": "a", "value": "b"}]} for i in range(1500)]
    for at in range(0, len(rows), 500):
        c.nodes[0].call("Entry.BatchCreateEntry", {"entries": rows[at:at + 500]})
    path = os.path.join(w.dir, "f.snap")
    c.settle()
    told = save(c.nodes[0], path)
    done = 0
    delays = (0.05, 0.15, 0.3, 0.45, 0.6, 0.9)[:6 if LONG else 3]
    for round, delay in enumerate(delays):
        leader = c.leader()
        others = [n for n in c.nodes if n is not leader]
        asked = others[0]
        victim = (leader, others[1], asked)[round % 3]
        ids = [found[0][0] for p, found in entries(asked).items() if p.startswith("/many/")][:700]
        if ids:
            asked.call("Entry.BatchDeleteEntry", {"ids": ids[:400]})
        create(asked, "extra%d" % round)
        c.settle()
        changed = save(asked, path + ".changed")["content"]
        cli = subprocess.Popen([SERVER, "snapshot", "restore", path, "-yes", "-socketPath", asked.sock,
                                "-timeout", "60s"], stdout=subprocess.DEVNULL,
                               stderr=subprocess.DEVNULL)
        time.sleep(delay)  # input: the instant of the kill
        victim.kill()
        code = cli.wait(90 * PATIENCE)
        victim.start(seconds=60)
        c.leader(30)
        c.settle()
        contents = {save(n, path + ".now")["content"] for n in c.nodes}
        check(len(contents) == 1 and contents <= {changed, told["content"]}, "round %d: %s" % (round, contents))
        check(code != 0 or contents == {told["content"]}, "round %d: acknowledged and not there" % round)
        done += contents == {told["content"]}
    restore(c.nodes[0], path)
    c.settle()
    same("content", {save(n, path + ".now")["content"] for n in c.nodes}, {told["content"]})
    for n in c.nodes:
        same("entries of " + n.name, len(entries(n)), 1500)
    w.note = "%d of %d happened" % (done, len(delays))


@test("drill-restore", limit=120)
def drill_restore(w):
    """A snapshot is restored on the side, served, compared, and nothing of it is left."""
    c = Cluster(w, 1)
    create(c.nodes[0], "a", "b")
    w.attest(c.nodes[0], "one")
    path = os.path.join(w.dir, "f.snap")
    told = save(c.nodes[0], path)
    scratch = os.path.join(w.dir, "scratch")
    os.mkdir(scratch)

    def drill(path, *words, code=0, env=None):
        status, out, err = run([SERVER, "drill", "restore", path, "-scratch", scratch, *words], env=dict(os.environ, **(env or {})))
        same("drill: %s%s" % (out, err), status, code)
        same("left", os.listdir(scratch), [])
        return out + err
    out = json.loads(drill(path, "-output", "json"))
    same("told", (out["entries"], out["agents"], out["digest"], out["passed"]), (2, 1, told["digest"], True))
    check(out["serve_ms"] > 0, json.dumps(out))
    has("pretty", drill(path), "Time to serve    : ", "Equal            : 2 entries, 1 agents", "Digest           : sha256:" + told["digest"])
    has("a server that does not start", drill(path, code=1, env={"TREFOIL_FAULT": "store.commit:3"}),
        "the temporary server exited")
    with open(path, "r+b") as f:
        f.truncate(told["bytes"] - 5)
    has("a file that is cut off", drill(path, code=1), "is truncated")
    same("the cluster", sorted(entries(c.nodes[0])), ["/a", "/b"])
    w.note = "served after %d ms" % out["serve_ms"]


@test("restore-agents", limit=150, slow=True)
def restore_agents(w):
    """V20: after a restore an agent that has renewed since is taken at its word once; the CA that signs is one that is published, also
    when the one of the snapshot has been replaced since."""
    c = Cluster(w, 1)
    n = c.nodes[0]
    old, agent_id = w.attest(n, "agent")
    path = os.path.join(w.dir, "f.snap")
    save(n, path)
    next_second(1)
    csr, key = w.csr("renewed")
    renewed = w.save_chain("renewed", n.call("Agent.RenewAgent", {"params": {"csr": csr}}, old)["svid"]["cert_chain"]), key
    n.call("Entry.GetAuthorizedEntries", {}, renewed)
    later, _ = w.attest(n, "later")
    for _ in range(2):
        authority = json.loads(n.cli("localauthority", "x509", "prepare", "-output", "json"))["prepared_authority"]["authority_id"]
        n.cli("localauthority", "x509", "activate", "-authorityID", authority)
    n.kill()
    for keys in (True, False):  # with the keys as they are now, and without any
        shutil.move(n.data, n.data + ".lost")
        status, out, err = run([SERVER, "snapshot", "restore", path, "-dataDir", n.data])
        same("exit %s%s" % (out, err), status, 0)
        if keys:
            shutil.copy(n.data + ".lost/keys.json", n.data)
        n.start()
        shown = json.loads(n.cli("localauthority", "x509", "show", "-output", "json"))
        bundle = n.call("Bundle.GetBundle", {}, "tcp")["x509_authorities"]
        check(len(bundle) == 2, "%d authorities, not the one of the snapshot and a new one" % len(bundle))
        check(shown["active"]["authority_id"] != authority, "it signs with what the state does not know")
        n.call("Entry.GetAuthorizedEntries", {}, renewed)
        n.call("Entry.GetAuthorizedEntries", {}, renewed)
        for who, name, want in ((old, "the one before", "PermissionDenied"),
                                (later, "one who attested later", "Unavailable")):
            link = n.link(who)
            result = link.call("Entry.GetAuthorizedEntries", [{}])
            link.close()
            same(name, wire.CODES[result[1]], want)
        n.kill()
        shutil.rmtree(n.data + ".lost")


@test("recover-with-restore", limit=120, slow=True)
def recover_with_restore(w):
    """V20: a restore that stands in the log and not in the state yet is done by a recovery, too; without its file it says where to put it."""
    c = Cluster(w, 2)
    create(c.nodes[0], "a")
    path = os.path.join(w.dir, "f.snap")
    c.settle()
    told = save(c.nodes[0], path)
    create(c.nodes[0], "b")
    c.settle()
    n = c.nodes[1]
    was = n.data + ".was"
    n.stop()
    shutil.copytree(n.data, was)  # the state of before; the log is that of after
    n.start()
    c.leader()
    restore(c.nodes[0], path)
    staged = n.data + "/raft/restore-" + told["digest"]
    c.settle()
    for m in c.nodes:
        m.kill()
    for f in os.listdir(n.data):
        if f.startswith("state."):
            os.unlink(os.path.join(n.data, f))
    for f in os.listdir(was):
        if f.startswith("state."):
            shutil.copy(os.path.join(was, f), n.data)
    if os.path.exists(staged):
        os.unlink(staged)
    status, out, err = recover(n, "-yes", code=1)
    has("without the file", err, "is missing: copy the file to", staged)
    shutil.copy(path, staged)
    recover(n, "-yes")
    n.start()
    same("entries", sorted(entries(n)), ["/a"])
