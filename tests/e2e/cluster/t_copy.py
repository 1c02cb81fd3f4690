# SPDX-License-Identifier: Apache-2.0
"""V11: a node that lags behind the log takes a copy of the state while it serves; killed at any moment of it, it is sound when it is started again."""
import contextlib, glob, signal, ssl, urllib.request

from cluster import *
from crowd import create
from lib import *
from raft_state import SOON, TAKEN
from sites import ENDPOINT, WITH_SPIFFE, Site


def state_files(n):
    return sorted(os.path.basename(p) for p in glob.glob(n.data + "/state*.db"))


def one_file_left(n):
    """The copy is the state, and nothing is left of the file before it."""
    until("one state file on %s: %s" % (n.name, state_files(n)), lambda: len(state_files(n)) == 1, 10)
    check(state_files(n) != ["state.db"], "the state of %s is no copy" % n.name)


def others(c, victim):
    return [n for n in c.nodes if n is not victim]


def falls_behind(c, load, victim):
    """The other nodes write far more entries than their logs keep. Batches make that cheap."""
    load.move_to(others(c, victim))
    if victim.alive():
        # For over one election timeout the leader keeps sending to a frozen node, which would catch up from its socket.
        # The gauge counts from the node's last report, which may be more than a second older than the freeze.
        witness = others(c, victim)[0]
        until("the leader has stopped sending",
              lambda: max(witness.gauges("trefoil_raft_peer_last_contact_seconds")) > 2 * STEADY_ELECTION_S + 2, 20)
    with contextlib.closing(others(c, victim)[0].link()) as link:
        for _ in range(4):
            answer(link.call("Entry.BatchDeleteEntry", [{"ids": create(link, n=50)}]))
            load.goes_on(10, 60)  # a log is cut at checkpoints, which follow commits


def back(c, load, victim, mark):
    """It has taken a copy, by the same process, and does all that it did."""
    until("%s takes a copy" % victim.name, lambda: TAKEN in victim.log(mark), 60,
          (lambda: not victim.alive(), lambda: "it exited with status %d" % victim.child.returncode))
    # Under load one copy may be followed by another one, and the port by 30 s without it.
    until("%s has its port, and serves" % victim.name,
          lambda: victim.listens() and victim.call("Health.Check") == {"status": "SERVING"}, 75)
    c.settle()
    load.move_to([victim])
    load.goes_on(10, 20)
    load.targets = list(c.nodes)


@test("copy-while-serving", limit=240, slow=True)
def while_serving(w):
    """A node that was frozen for longer than the log reaches installs a Raft snapshot without a restart."""
    c = Cluster(w, env=SOON, steady=True, metrics=True)
    load, want = light_load(c.nodes), {}
    load.goes_on()
    for turn in range(3 if LONG else 2):
        victim = c.follower()
        mark, pid = victim.mark(), victim.pid
        load.move_to(others(c, victim))
        caught = Load([victim], threads=2, pause=0, first=100 + 2 * turn)  # its writes are in flight during the freeze
        caught.goes_on(5)
        victim.freeze()
        caught.over.set()
        falls_behind(c, load, victim)
        os.kill(pid, signal.SIGCONT)
        back(c, load, victim, mark)
        same("process", victim.pid, pid)
        want.update(caught.stop())
        one_file_left(victim)
    c.nodes[0].cli("cluster", "transfer", victim.name)  # what it took is good enough to lead with
    load.goes_on()
    want.update(load.stop())
    same_entries(c.settle(), want)
    victim.stop()
    victim.start()
    same_entries(c.settle(), want)
    one_file_left(victim)
    w.note = "%d writes acknowledged, failures %s" % (load.acknowledged, sum(load.failures.values()))


@test("copy-killed", limit=300, slow=True)
def killed(w):
    """kill -9 before the rename, before the pointer, after it, and at any moment: the next start takes what counts, or the copy again."""
    c = Cluster(w, env=SOON, steady=True)
    load = light_load(c.nodes)
    load.goes_on()
    victim = c.follower()
    for point in ("copy.rename:1:kill", "copy.rename:2:kill", "copy.taken:1:kill"):
        victim.kill()
        falls_behind(c, load, victim)
        victim.env = dict(SOON, TREFOIL_FAULT=point)
        victim.spawn()
        victim.exit_code(60)
        victim.env = SOON
        victim.start()
        load.move_to([victim])
        load.goes_on(10, 20)
        one_file_left(victim)
    for i in range(6 if LONG else 3):
        victim.kill()
        falls_behind(c, load, victim)
        mark = victim.mark()
        victim.spawn()
        if i == 0:
            victim.wait_log("Receiving a Raft snapshot", 60, mark)
        time.sleep(0.04 * i)  # input: the instant of the next kill
    victim.wait_log(TAKEN, 60, mark)
    until("its port", victim.listens, 45)
    load.targets = list(c.nodes)
    load.goes_on()
    want = load.stop()
    same_entries(c.settle(), want)
    one_file_left(victim)


def bundle(n, verify=ssl._create_unverified_context()):
    """What its bundle endpoint serves."""
    with urllib.request.urlopen("https://127.0.0.1:%d/" % n.endpoint, timeout=5 * PATIENCE, context=verify) as f:
        return json.load(f)


def roots(document):
    return sum(k["use"] == "x509-svid" for k in document["keys"])


def roots_at(n):
    """None: it has no port just now, for another copy has followed."""
    try:
        return roots(bundle(n))
    except OSError:
        return None


@test("copy-federated", limit=240, soak=True)
def federated(w):
    """Its bundle endpoint and its refresh of another trust domain's bundle go on with the copy."""
    site = Site(w, "one").start()
    ports = {}

    def federation(name):
        ports[name] = free_port()
        return "  federation {\n%s\n%s\n }" % (ENDPOINT % ports[name], WITH_SPIFFE % dict(td=site.td, url=site.url))
    c = Cluster(w, env=SOON, server=federation, steady=True, metrics=True)
    for n in c.nodes:
        n.endpoint = ports[n.name]
    c.nodes[0].cli("bundle", "set", "-id", site.td, "-path", site.save(), "-format", "spiffe")
    load = light_load(c.nodes)
    load.goes_on()
    leader, victim = c.leader_and_follower()
    over, answers = threading.Event(), [0, 0]

    def visit():
        while not over.wait(0 if LONG else 0.3):  # input: the pace of the visitors
            answers[not roots_at(victim)] += 1
    visitors = [threading.Thread(target=visit, daemon=True) for _ in range(2)]
    for v in visitors:
        v.start()
    for _ in range(2):
        until("each has an authority of its own", lambda: all(m["x509_authority"] for m in leader.status()["members"]), 20)
        before, mark = until("its endpoint answers", lambda: roots_at(victim), 75), victim.mark()
        load.move_to(others(c, victim))
        victim.freeze()
        leader.cli("localauthority", "x509", "prepare")
        falls_behind(c, load, victim)
        os.kill(victim.pid, signal.SIGCONT)
        back(c, load, victim, mark)
        until("its endpoint serves the new root", lambda: roots_at(victim) == before + 1, 75)
        site.new_root()
        if victim is not c.leader():
            leader.cli("cluster", "transfer", victim.name)
        victim.cli("federation", "refresh", "-id", site.td)
        want = sorted(a["asn1"] for a in json.loads(site.cli("bundle", "show", "-output", "json"))["x509_authorities"])
        c.settle()
        for n in c.nodes:
            got = json.loads(n.cli("bundle", "list", "-id", site.td, "-output", "json"))
            same("roots of %s on %s" % (site.td, n.name), sorted(a["asn1"] for a in got["x509_authorities"]), want)
        leader, victim = victim, c.follower()
    until("the endpoints have answered", lambda: answers[0] > 10, 20)
    over.set()
    for v in visitors:
        v.join()
    want = load.stop()
    same_entries(c.settle(), want)
    w.note = "%d answers of endpoints, %d times no port" % tuple(answers)
