# SPDX-License-Identifier: Apache-2.0
"""V11: a node that lags behind the log takes a copy of the state while it serves; killed at any moment of it, it is sound when it is started again."""
import glob, signal, ssl, urllib.request

from cluster import *
from lib import *
from t_federation import ENDPOINT, WITH_SPIFFE, Site

SOON = {"TREFOIL_SET": "log.trailing=20,state.checkpoint=8"}  # the log is cut after some twenty entries
TAKEN = "A copy of the state has taken its place"


def follower(c):
    return next(n for n in c.nodes if n is not c.leader())


def state_files(n):
    return sorted(os.path.basename(p) for p in glob.glob(n.data + "/state*.db"))


def one_file_left(n):
    """The copy is the state, and nothing is left of the file before it."""
    until("one state file on %s: %s" % (n.name, state_files(n)), lambda: len(state_files(n)) == 1, 10)
    check(state_files(n) != ["state.db"], "the state of %s is no copy" % n.name)


def falls_behind(c, load, victim):
    """Writes go on without it, until the log no longer reaches where it stands."""
    load.targets = [n for n in c.nodes if n is not victim]
    load.goes_on(400, 60)


def back(c, load, victim, mark):
    """It has taken a copy, by the same process, and does all that it did."""
    victim.wait_log(TAKEN, 60, mark)
    check(victim.alive(), "%s has ended" % victim.name)
    # Under load one copy may be followed by another one, and the port by 30 s without it.
    until("%s has its port, and serves" % victim.name,
          lambda: victim.listens() and victim.call("Health.Check") == {"status": "SERVING"}, 75)
    c.settle()
    load.targets = [victim]
    load.goes_on(20, 20)
    load.targets = list(c.nodes)


@test("copy-while-serving", limit=240)
def while_serving(w):
    """Stopped for longer than the log reaches, three times over, it goes on from a copy: no new process, one state file, the same state."""
    c = Cluster(w, env=SOON)
    load = Load(c.nodes)
    load.goes_on()
    for _ in range(3):
        victim = follower(c)
        mark, pid = victim.mark(), victim.pid
        os.kill(pid, signal.SIGSTOP)
        falls_behind(c, load, victim)
        os.kill(pid, signal.SIGCONT)
        back(c, load, victim, mark)
        same("process", victim.pid, pid)
        one_file_left(victim)
    c.nodes[0].cli("cluster", "transfer", victim.name)  # what it took is good enough to lead with
    load.goes_on()
    want = load.stop()
    same_entries(c.settle(), want)
    victim.stop()
    victim.start()
    same_entries(c.settle(), want)
    one_file_left(victim)
    w.note = "%d writes acknowledged, failures %s" % (load.acknowledged, sum(load.failures.values()))


@test("copy-killed", limit=300)
def killed(w):
    """kill -9 before the rename, before the pointer, after it, and at any moment: the next start takes what counts, or the copy again."""
    c = Cluster(w, env=SOON)
    load = Load(c.nodes, threads=4)
    load.goes_on()
    victim = follower(c)
    for point in ("copy.rename:1:kill", "copy.rename:2:kill", "copy.taken:1:kill"):
        victim.kill()
        falls_behind(c, load, victim)
        victim.env = dict(SOON, TREFOIL_FAULT=point)
        victim.spawn()
        victim.exit_code(60)
        victim.env = SOON
        victim.start()
        load.targets = [victim]
        load.goes_on(20, 20)
        one_file_left(victim)
    for i in range(6):
        victim.kill()
        falls_behind(c, load, victim)
        mark = victim.mark()
        victim.spawn()
        time.sleep(0.05 + 0.04 * i)
    victim.wait_log(TAKEN, 60, mark)
    until("its port", victim.listens, 45)
    load.targets = list(c.nodes)
    load.goes_on()
    want = load.stop()
    same_entries(c.settle(), want)
    one_file_left(victim)


def bundle(n, verify=ssl._create_unverified_context()):
    """What its bundle endpoint serves."""
    with urllib.request.urlopen("https://127.0.0.1:%d/" % n.endpoint, timeout=5, context=verify) as f:
        return json.load(f)


def roots(document):
    return sum(k["use"] == "x509-svid" for k in document["keys"])


def roots_at(n):
    """None: it has no port just now, for another copy has followed."""
    try:
        return roots(bundle(n))
    except OSError:
        return None


@test("copy-federated", limit=240)
def federated(w):
    """Its bundle endpoint and its refresh of another trust domain's bundle go on with the copy."""
    site = Site(w, "one").start()
    ports = {}

    def federation(name):
        ports[name] = free_port()
        return "  federation {\n%s\n%s\n }" % (ENDPOINT % ports[name], WITH_SPIFFE % dict(td=site.td, url=site.url))
    c = Cluster(w, env=SOON, server=federation)
    for n in c.nodes:
        n.endpoint = ports[n.name]
    c.nodes[0].cli("bundle", "set", "-id", site.td, "-path", site.save(), "-format", "spiffe")
    load = Load(c.nodes)
    load.goes_on()
    victim, leader = follower(c), c.leader()
    over, answers = threading.Event(), [0, 0]

    def visit():
        while not over.is_set():
            answers[not roots_at(victim)] += 1
    visitors = [threading.Thread(target=visit, daemon=True) for _ in range(2)]
    for v in visitors:
        v.start()
    for _ in range(2):
        until("each has an authority of its own", lambda: all(m["x509_authority"] for m in leader.status()["members"]), 20)
        before, mark = until("its endpoint answers", lambda: roots_at(victim), 75), victim.mark()
        os.kill(victim.pid, signal.SIGSTOP)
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
        leader, victim = victim, follower(c)
    over.set()
    for v in visitors:
        v.join()
    check(answers[0] > 10, "%d answers of the endpoint" % answers[0])
    want = load.stop()
    same_entries(c.settle(), want)
    w.note = "%d answers of endpoints, %d times no port" % tuple(answers)
