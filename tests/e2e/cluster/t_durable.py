# SPDX-License-Identifier: Apache-2.0
"""Nothing acknowledged is lost, nothing is done twice: kill -9 under load, a full disk, a failed fsync."""
import os, random, sys, time, uuid

import cluster
from cluster import LONG
from lib import *
from small_disks import blow_up, small_disks


def all_entries(s):
    """{spiffe id path: [(entry id, hint), ...]}"""
    found, token, link = {}, "", s.link()
    while True:
        page = answer(link.call("Entry.ListEntries", [{"page_size": 1000, "page_token": token}]))
        for e in page.get("entries", []):
            found.setdefault(e["spiffe_id"]["path"], []).append((e["id"], e.get("hint", "")))
        token = page.get("next_page_token", "")
        if not token:
            link.close()
            return found


@test("kill9-writers", limit=240, slow=True)
def kill9(w):
    """64 writers while the server is killed and started again: at the end the store holds exactly what was acknowledged, once."""
    kills, processes = (20 if LONG else 5), 2
    s = w.server().start()
    writers = [Process(w, "writer%d" % n, [sys.executable, HERE + "/writer.py", s.sock,
                                           "%s/out%d.json" % (w.dir, n), str(32 * n), "32"]).spawn()
               for n in range(processes)]
    for p in writers:
        p.wait_log("writing", 20)
    dice, slowest = random.Random(SEED), 0.0

    def count():
        return s.call("Entry.CountEntries").get("count", 0)
    for _ in range(kills):
        enough = count() + (2000 if LONG else 100)
        until("the writers add entries", lambda: count() >= enough, 60)
        time.sleep(dice.uniform(0, 0.1))  # input: the instant of the kill
        check(s.alive(), lambda: "it ended by itself: %s\n%s" % (s.child.returncode, s.log()[-3000:]))
        s.kill()
        began = time.monotonic()
        s.start()
        slowest = max(slowest, time.monotonic() - began)
    want, acknowledged, retries = {}, 0, 0
    for n, p in enumerate(writers):
        same("writer's exit status (%s)" % p.log()[-500:], p.stop(90), 0)
        result = json.load(open("%s/out%d.json" % (w.dir, n)))
        check(not result["problems"], lambda: "\n".join(result["problems"][:5]))
        want.update(result["entries"])
        acknowledged, retries = acknowledged + result["acknowledged"], retries + result["retries"]
    for again in ("now", "after another kill"):
        found = all_entries(s)
        missing = [p for p in want if p not in found]
        twice = [p for p in found if len(found[p]) > 1]
        extra = [p for p in found if p not in want]
        wrong = [p for p in want if p in found and list(found[p][0]) != want[p]]
        check(not (missing or twice or extra or wrong), lambda: "%s: %d acknowledged entries missing %s, %d twice %s, %d deleted ones there %s, %d differ %s" % (
            again, len(missing), missing[:3], len(twice), twice[:3], len(extra), extra[:3], len(wrong), [(p, found[p], want[p]) for p in wrong[:3]]))
        s.kill()
        s.start()
    w.note = "%d writes acknowledged, %d kills, %d retries, slowest start %.2f s" % (acknowledged, kills, retries, slowest)


def fill(s, acknowledged, count):
    """Tries to create so many entries, or fewer if the server exits. Appends the acknowledged ones to the list."""
    n = 0
    try:
        link = s.link(timeout=10 * PATIENCE)
        for _ in range(count):
            path = "/w%d" % len(acknowledged) if n == 0 else "/w%d-%d" % (len(acknowledged), n)
            answers, code, text, _ = link.call("Entry.BatchCreateEntry", [{"entries": [{
                "spiffe_id": {"trust_domain": TD, "path": path}, "parent_id": {"trust_domain": TD, "path": "/node"},
                "selectors": [{"type": "a", "value": "b" * 2000}]}]}])
            if code == 0 and answers[0]["results"][0]["status"].get("code", 0) == 0:
                acknowledged.append(path)
                n = 0
            else:
                n += 1
                time.sleep(0.01)
    except (OSError, ValueError, IndexError):
        pass


def stops_itself(s, mark, phrase):
    code = s.exit_code(10)
    check(code not in (0, -9), "exit status %s" % code)
    log = s.log(mark)
    check("level=fatal" in log, lambda: "no FATAL line in\n" + log[-2000:])
    has("the log", log, phrase)


def all_there(s, acknowledged):
    found = all_entries(s)
    missing = [p for p in acknowledged if p not in found]
    twice = [p for p in found if len(found[p]) > 1]
    check(not missing and not twice, lambda: "%d of %d acknowledged entries missing: %s; twice: %s" % (len(missing), len(acknowledged), missing[:5], twice[:5]))


def create(s):
    """-> code, text"""
    link = s.link(timeout=20 * PATIENCE)
    try:
        answers, code, text, _ = link.call("Entry.BatchCreateEntry", [{"entries": [{
            "spiffe_id": {"trust_domain": TD, "path": "/x/%s" % uuid.uuid4()}, "parent_id": {"trust_domain": TD, "path": "/node"},
            "selectors": [{"type": "a", "value": "b"}]}]}])
        return code, text
    finally:
        link.close()


NO_ROOM = "a majority of the voters have no disk space for the Raft log: nothing was changed"


@test("founding-killed")
def founding_killed(w):
    """The very first start is killed between what it writes: the next one begins again, or goes on."""
    for n, point in enumerate(("vote.write:2", "vote.sync:2", "wal.write:1", "wal.sync:1")):
        s = w.server("s%d" % n, home="s%d" % n, env={"TREFOIL_FAULT": point + ":kill"})
        s.spawn()
        same("%s: exit status" % point, s.exit_code(), -9)
        s.env = {}
        s.start()
        same("%s: a change" % point, create(s)[0], 0)
        s.kill()


@test("fault-injection-needs-flag")
def fault_injection_needs_flag(w):
    """Both programs ignore the variables without the flag, even malformed ones. The log reports either case."""
    stray = ["env", "TREFOIL_FAULT=wal.write:1:kill", "TREFOIL_SET=malformed"]
    s = w.server()
    s.argv = stray + s.argv
    s.start()
    same("a change", create(s)[0], 0)
    a = w.agent(s, binary=OUR_AGENT)
    a.argv = stray + a.argv
    a.start(s.cli("token", "generate").split()[1])
    for process in (a, s):
        has("the log", process.log(), "Ignoring TREFOIL_SET and TREFOIL_FAULT")
        process.stop()
    for process in (s, a):
        process.argv = process.argv[len(stray):]
        process.env = {"TREFOIL_SET": "log.trailing=100"}
        process.start()
        has("the log", process.log(), "Fault injection is enabled", "log.trailing=100")
    status, _, err = run([SERVER, "--version"], env={"TREFOIL_SET": "malformed"})
    same("a malformed value with the flag", (status, err), (2, "TREFOIL_SET=malformed: expected name=number,...\n"))


@test("disk-full", needs="root")
def disk_full(w):
    """The disk fills up: writes are refused by name before it is full, all else goes on, and with space again writes do, too. Nothing is lost."""
    data = w.dir + "/data"
    small_disks(w, data)
    s, acknowledged, ended = w.server(), [], 0
    for left in (0, 1_000_000, 7_000_000):
        s.start()
        fill(s, acknowledged, 20)
        mark = s.mark()
        blow_up(data, left)
        last = []

        def refused():
            blow_up(data, left)
            try:
                last[:] = [create(s)]
            except (OSError, ValueError, IndexError) as e:
                last[:] = [e]
            return last == [(14, NO_ROOM)] or not s.alive()
        try:
            until("writes are refused", refused, 20)
        except Fail as e:
            raise Fail("%s; with %d bytes left: %s" % (e, left, last))
        if s.alive():
            has("the log", s.log(mark), "Rejecting writes until space is available")
            s.serves()
            w.mint(s, "someone", "spiffe://example.org/someone")
            all_there(s, acknowledged)
        else:  # it was full before it was looked at: what cannot be written ends it
            check(left < 7_000_000, "it ended with %d bytes left" % left)
            stops_itself(s, mark, "full")
            ended += 1
        if left == 1_000_000:  # a start on a full disk: it serves, or says so and ends; it does not hang or harm
            s.kill()
            s.spawn()
            until("a start on a full disk", lambda: s.listens() or not s.alive(), 15)
            check(s.alive() or s.child.returncode == 1, lambda: "exit status %s" % s.child.returncode)
            s.kill()
        os.unlink(data + "/balloon")
        if not s.alive():
            s.start()
        until("writes go on", lambda: create(s)[0] == 0, 20)
        all_there(s, acknowledged)
        s.kill()
    check(len(acknowledged) > 20, "too little was done: %d" % len(acknowledged))
    w.note = "%d acknowledged, full at once %d times" % (len(acknowledged), ended)


@test("disk-full-of-one", limit=240, needs="root")
def disk_full_of_one(w):
    """Of three nodes one has a full disk: it stops itself with a FATAL line, follower or leader, and the others go on; with room it comes back.
    With little room on two of three writes are refused by name on each, and nobody ends."""
    folders = ["%s/n%d" % (w.dir, i) for i in (1, 2, 3)]
    small_disks(w, *folders)
    c = cluster.Cluster(w, steady=True)
    load = cluster.Load(c.nodes, threads=4)
    load.goes_on()
    for leads in (False, True):
        victim = c.leader() if leads else c.follower()
        mark, folder = victim.mark(), folders[c.nodes.index(victim)]

        def fills():
            blow_up(folder, 0)
            return not victim.alive()
        until("the node with the full disk ends", fills, 60)
        load.targets = [n for n in c.nodes if n is not victim]
        stops_itself(victim, mark, "full")
        load.goes_on()
        os.unlink(folder + "/balloon")
        victim.start()
        load.targets = list(c.nodes)
        c.settle()
        load.goes_on()
    want = load.stop()
    cluster.same_entries(c.settle(), want)

    for folder in folders[1:]:
        blow_up(folder, 4_000_000)
    for n in c.nodes:
        until("%s refuses" % n.name, lambda: create(n) == (14, NO_ROOM), 20)
        n.serves()
    for folder in folders[1:]:
        os.unlink(folder + "/balloon")
    for n in c.nodes:
        check(n.alive(), "%s has ended" % n.name)
        until("%s takes writes" % n.name, lambda: create(n)[0] == 0, 20)
    cluster.same_entries(c.settle(), want)
    w.note = "%d writes acknowledged" % load.acknowledged


@test("disk-nearly-full-status", needs="root")
def disk_nearly_full_status(w):
    """Less than 1 MiB of free space degrades the cluster, and does not count as an unknown amount."""
    small_disks(w, w.dir + "/n1")
    node = cluster.Cluster(w, n=1).nodes[0]
    blow_up(w.dir + "/n1", 700_000)
    until("the status reports the disk", lambda: any(p["code"] == "disk_low" and p["degrades"] for p in node.status()["problems"]), 10)


def failing_disk(w):
    """-> a server, and what makes its disk fail in a way of faultio.c."""
    shim = w.preload("faultio")
    control = w.write("control", "0")

    def fail(how):
        with open(control, "r+") as f:
            f.write(how)
    return w.server(env={"LD_PRELOAD": shim, "FAULTIO": control}), fail


@test("disk-failed-fsync")
def failed_fsync(w):
    """fsync fails: the process must not go on with that file. It stops itself; started again, all that was acknowledged is there."""
    (s, fail), acknowledged = failing_disk(w), []
    for _ in range(3):
        s.start()
        fill(s, acknowledged, 20)
        mark = s.mark()
        fail("1")
        fill(s, acknowledged, 1000)
        stops_itself(s, mark, "error")
        fail("0")
        s.start().serves()
        all_there(s, acknowledged)
        s.kill()
    check(len(acknowledged) > 20, "too little was done: %d" % len(acknowledged))
    w.note = "%d acknowledged" % len(acknowledged)


@test("disk-failed-read")
def failed_read(w):
    """The state cannot be read: the process stops itself, and nobody is told more than that it is unavailable."""
    (s, fail), acknowledged, codes = failing_disk(w), [], set()
    s.start()
    fill(s, acknowledged, 200)
    s.kill()
    s.start().serves()  # few entries have been read yet
    mark, link = s.mark(), s.link(timeout=10 * PATIENCE)
    fail("r")
    try:
        for _ in range(100):
            codes.add(link.call("Entry.ListEntries", [{}])[1])
    except (OSError, ValueError, IndexError):
        pass
    check(codes <= {14}, lambda: "answers with the codes %s" % sorted(codes))
    stops_itself(s, mark, "Cannot read the state database")
    fail("0")
    s.start().serves()
    all_there(s, acknowledged)
