# SPDX-License-Identifier: Apache-2.0
"""A failover drill makes every voter lead, states its verdict, and says what it did not cover."""
import json
import os
import signal

from autopilot import autopilot, join
from cluster import Cluster, entries
from drills import command, failed_criteria, failover, result_of
from lib import SERVER, Process, check, has, run, same, test, until

NAMES = ["n1", "n2", "n3"]


def three_voters(w, **more):
    cluster = Cluster(w, steady=True, log="INFO", **more)
    until("all members know of three voters", lambda: all(n.status()["survives"] == 1 for n in cluster.nodes), 60)
    return cluster


def leaders(result):
    return sorted({p["node"] for p in result["timeline"] if p["state"] == "leader"})


def unreachable(result):
    return sorted({p["node"] for p in result["timeline"] if p["state"] == "unreachable"})


def await_unreachable(observer, *nodes):
    until("%s notices the outage" % observer.name,
          lambda: all(observer.member(n.name)["state"] == "unreachable" for n in nodes), 60)


@test("drill-loses-no-write")
def loses_no_write(w):
    """The checks that hold on any machine. A stall can also fail the drill's own criteria of time."""
    cluster = three_voters(w)

    def accepted():
        """The drill refuses to start while a member has not answered recently."""
        _, out, err = run(command(cluster.nodes, "-rounds", "1", "-output", "json"), seconds=120)
        check(out or "cannot start the drill" in err, err)
        return out and json.loads(out)
    result = until("the cluster is fit for the drill", accepted, 30)
    (moved,) = result["rounds"]
    check(moved["from"] != moved["to"] and result["writes"] > 0, str(result))
    same("missing writes and refused SVIDs", (result["missing"], result["svids_refused"]), (0, 0))
    same("entries left", [entries(node) for node in cluster.settle()], [{}] * 3)


@test("drill-every-voter", limit=240, slow=True)
def every_voter(w):
    """In a new cluster, in which only the first node has an active CA, each voter leads in turn."""
    cluster = three_voters(w, spread="1h")
    first = cluster.nodes[0]
    result = json.loads(failover(cluster.nodes, "-rounds", "3", "-output", "json")[0])
    same("new leaders", sorted(r["to"] for r in result["rounds"]), NAMES)
    same("the first field, failed criteria and notes", (next(iter(result)), failed_criteria(result), result["notes"]),
         ("passed", [], []))

    out, err = failover([first], "-rounds", "1")
    same("the first line", out.splitlines()[0], "Result           : passed")
    has("a drill with one socket and one round", out, "did not lead)", "n2, n3 got no test load", "too few rounds")
    has("its warning", err, "tests only 1 of 3 members")

    drill = Process(w, "kill", command(cluster.nodes, "-kind", "kill", "-yes", "-rounds", "1", "-maxStall", "1ms",
                                       "-output", "json")).spawn()
    same("how n1 ended", first.exit_code(60), -signal.SIGKILL)
    first.start()
    status, result = drill.exit_code(90), result_of(drill)
    is_slow = result["stalled_ms"]["max"] > 1  # on a fast machine, the failover can fall between two writes
    same("the verdict by -maxStall", (status, failed_criteria(result)), (1, ["max_stall_ms"]) if is_slow else (0, []))
    same("leaders", leaders(result), NAMES)
    same("outages", [(p["node"], p["begin_ms"]) for p in result["timeline"] if p["state"] == "down"],
         [("n1", result["rounds"][0]["begin_ms"])])
    has("notes", " ".join(result["notes"]), "Only n1 was killed", "n1 had the only active CA")


@test("drill-voter-fails", limit=240, slow=True)
def voter_fails(w):
    """A voter that goes down fails the drill with its name. The next drill skips that voter, and says so."""
    cluster = Cluster(w, 5, steady=True)
    until("five voters with a CA each", lambda: all(
        s["survives"] == 2 and all(ca["state"] == "active" for ca in s["cas"])
        for s in (n.status() for n in cluster.nodes)), 60)
    first, page = cluster.nodes[0], os.path.join(w.dir, "report.html")
    kill = "-kind", "kill", "-yes", "-rounds", "1", "-output", "json", "-report", page
    status, out, err = run([SERVER, "drill", "failover", *kill, "-socketPath", w.dir + "/none.sock"])
    same("without a server: " + err, (status, out, len(err.splitlines()), os.path.exists(page)), (1, "", 1, False))
    has("the reason", err, "-kind kill must run on a voter's machine")

    # The drill waits for the restart of n1. It then turns to the first voter that has not led.
    first.cli("cluster", "transfer", first.name)
    drill = Process(w, "drill", command([first], *kill), {"TREFOIL_SET": "drill.voter_ms=500"}).spawn()
    same("how n1 ended", first.exit_code(60), -signal.SIGKILL)
    leader = cluster.leader(60)
    victim = next(n for n in cluster.up() if n is not leader)
    victim.stop()
    first.start()
    same("exit status", drill.exit_code(90), 1)
    result = result_of(drill)
    same("the voter and the criteria", (result["failed_voter"], failed_criteria(result)[:2]),
         (victim.name, ["rounds_completed", "failed_takeovers"]))
    with open(page, encoding="utf-8") as f:
        has("the report", f.read(), "Failover drill: failed", "voter %s cannot take over leadership" % victim.name)
    same("entries left", entries(first), {})

    others = cluster.up()
    until("the others notice", lambda: all(n.status()["survives"] == 1 for n in others), 60)
    out, err = failover(others, "-rounds", "4", "-output", "json")
    result = json.loads(out)
    same("leaders and notes", (leaders(result), result["notes"]),
         ([n.name for n in others], ["The drill skipped the voters that were not up: %s." % victim.name]))
    check(victim.name in unreachable(result), "the timeline shows the absent voter: " + out)
    has("the warning", err, "skips the voters that are not up: " + victim.name)


@test("drill-quorum-lost", limit=240, slow=True)
def quorum_lost(w):
    """The result names the lost voters and blames no other. Its outage includes the round that failed."""
    cluster = three_voters(w)
    survivor, *lost = cluster.nodes
    term = survivor.status()["term"]
    drill = Process(w, "drill", command(cluster.nodes, "-rounds", "1000", "-output", "json"),
                    {"TREFOIL_SET": "drill.round_ms=10000"}).spawn()
    until("the first round is over", lambda: survivor.status()["term"] >= term + 2, 60)
    drill.freeze()  # so that the drill sees both failures at once
    for node in lost:
        node.kill()
    await_unreachable(survivor, *lost)
    until("no leader", lambda: not survivor.status()["leader"], 60)
    os.kill(drill.pid, signal.SIGCONT)
    same("exit status", drill.exit_code(120), 1)
    result = result_of(drill)
    has("the reason", result["ended"], "lost its quorum (unreachable voters: n2, n3)")
    same("the blamed voter and the outages", (result.get("failed_voter"), unreachable(result)), (None, ["n2", "n3"]))
    check(result["given_up"] == 0 or result["stalled_ms"]["max"] >= 1000, "the outage is no stall: %s" % result)
    check(result["longest_outage"]["ms"] >= max(result["stalled_ms"]["max"], 1000), str(result))
    has("the warnings", drill.log(), "the cluster deletes a drill's objects when they expire")


@test("drill-replace-only-ca", limit=240, slow=True)
def replace_only_ca(w):
    """The drill warns before it freezes the only node with an active CA, and still passes."""
    cluster = Cluster(w, cluster=autopilot("3s"), spread="1h", log="INFO")
    until("three voters", lambda: all(n.status()["survives"] == 1 for n in cluster.nodes), 60)
    join(cluster, "-spare")
    until("the spare is up", lambda: cluster.nodes[0].member("n4")["state"] == "up", 20)
    out, err = failover(cluster.nodes, "-kind", "replace", "-yes", "-rounds", "1")
    has("the warning", err, "n1 has the only active CA")
    has("the note", out, "n1 had the only active CA")
