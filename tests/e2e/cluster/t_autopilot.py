# SPDX-License-Identifier: Apache-2.0
"""Self-repair: waiting learners, spares, swaps, zones, pauses and mixed versions."""
import json
import os
import signal
import subprocess
import threading
import time

from autopilot import IMPATIENT, autopilot, join, problems, refused, roles, wait_problem, wait_roles
from cluster import Cluster, Load, Node, entries, same_entries
from fleet import Balancer
from kube import CORE
from lib import OWN_UID, SERVER, TD, Fail, check, create_entry, has, run, same, test, tool, until
from node_health import Disks
from pods import Pods

ADMIN = "spiffe://example.org/admin"
QUICK = {"TREFOIL_SET": "member.vote_wait_ms=1500"}


def swaps(c):
    """How often a leader has logged a change of roles."""
    return sum(n.log().count("Autopilot is reassigning a vote") for n in c.nodes)


def outlast(c, seconds):
    """Waits until one leader has led for `seconds`. Every timer that is shorter has expired by then."""
    since = {}

    def long_enough():
        status = c.up()[0].status()
        return status["leader"] and time.monotonic() - since.setdefault(status["term"], time.monotonic()) > seconds
    until("one leader leads for %d s" % seconds, long_enough, 30 + seconds)


@test("autopilot-learner-serves", slow=True)
def learner_serves(w):
    """With replacement turned off, the replacement of a dead voter serves, and status and log name the remedy.
    The newcomer does not wait for a vote that the leader has refused."""
    c = Cluster(w, cluster=autopilot("0"), env={"TREFOIL_SET": "member.vote_wait_ms=3600000"})
    n1, _, n3 = c.nodes
    wait_roles([n1], voter="n1 n2 n3")
    n3.kill()
    n4 = join(c)
    until("n4 is healthy", lambda: n4.cli("healthcheck", code=None)[0] == 0, 10)
    w.attest(n4, "agent")
    for node in c.up():
        problem = wait_problem(node, "learner_waiting", "n4", "n3")
        has("the remedy", problem["remedy"], "trefoil cluster remove n3`")
    has("status", n4.cli("cluster", "status"), "n4 is waiting to become a voter: n3 is unreachable")
    until("a leader logs the remedy", lambda: any("cluster remove n3`" in n.log() for n in c.up()), 20)
    wait_roles(c.up(), voter="n1 n2 n3", learner="n4")
    until("promote names the remedy",  # a busy machine can miss the short deadline
          lambda: "cluster replace n3 n4" in n4.cli("cluster", "promote", "n4", "-timeout", "2s", code=None)[2], 20)
    n4.remove("n3", "-revoke")
    wait_roles(c.up(), voter="n1 n2 n4")
    same("waiting learners", problems(n1, "learner_waiting"), [])
    same("swaps", swaps(c), 0)


@test("autopilot-replaces-dead-voter")
def replaces_dead_voter(w):
    """A new node replaces a dead voter without a command. The old voter returns as a spare, and replaces the next."""
    c = Cluster(w, cluster=autopilot(), env=QUICK, metrics=True, server='  admin_ids = ["%s"]' % ADMIN)
    n1, n2, n3 = c.nodes
    wait_roles([n1], voter="n1 n2 n3")

    def signed_by_n3():
        files = w.mint(n3, "admin", ADMIN)
        leaf = tool("openssl", "x509", "-in", files[0], "-noout", "-ext", "authorityKeyIdentifier")
        authority = n3.member("n3")["x509_authority"]
        return authority and authority in leaf.replace(":", "").lower() and files
    admin = until("n3 signs with its own authority", signed_by_n3, 30)
    load = Load([n1, n2], threads=2, callers=(admin,))
    load.goes_on(5)
    n3.kill()
    n4 = join(c)
    wait_roles(c.up(), voter="n1 n2 n4", spare="n3")
    until("the cluster survives a failure", lambda: n1.status()["survives"] == 1, 15)
    same("spares in the metrics", n1.gauges('trefoil_cluster_members(?=.*role="spare")'), [1])
    has("status", n1.cli("cluster", "status"), "Spares")

    load.move_to([n1, n4])
    n2.kill()
    load.goes_on(5, 20)
    n3.start()
    until("n3 is healthy", lambda: n3.cli("healthcheck", code=None)[0] == 0, 20)
    load.move_to([n3])
    load.goes_on(5, 20)
    wait_roles(c.up(), voter="n1 n3 n4", spare="n2")
    check(sum(sum(n.gauges("trefoil_autopilot_swaps_total")) for n in c.up()) >= 1, "no swap was counted")

    n2.start()
    load.move_to([n2])
    load.goes_on(5, 20)
    same("the role of the returned voter", roles(n2)["n2"], "spare")
    want = load.stop()
    same_entries(c.settle(), want)


@test("autopilot-revoke-at-newcomer", slow=True)
def revoke_at_newcomer(w):
    """The remedy for a lost voter also works at a node whose own authority is not active yet."""
    c = Cluster(w, spread="10m")
    n1, n2, n3 = c.nodes
    wait_roles([n1], voter="n1 n2 n3")

    def authorities():
        return n2.cli("bundle", "show").count("BEGIN CERTIFICATE")
    until("each member has an authority", lambda: authorities() == 3, 20)
    n3.kill()
    n2.cli("cluster", "remove", "n3", "-revoke", "-renewIn", "0s")
    same("authorities of removed members", n2.status().get("stray_authorities", []), [])
    same("certificates in the bundle", authorities(), 2)


@test("autopilot-revoke-is-never-skipped", slow=True)
def revoke_is_never_skipped(w):
    """A node that has not applied a removal cannot list the member's authorities, so it must not report success."""
    disks = Disks(w)
    c = Cluster(w, 4, env=disks.env, steady=True)
    until("each member has an authority", lambda: all(
        n.cli("bundle", "show").count("BEGIN CERTIFICATE") == 4 for n in c.nodes), 20)
    wait_roles(c.nodes, voter="n1 n2 n3 n4")
    leader = c.leader()
    lagging, lost, other = [n for n in c.nodes if n is not leader]

    def remove(at, member, *flags, **more):
        return at.cli("cluster", "remove", member.name, "-revoke", "-renewIn", "0s", *flags, **more)
    disks.order(lagging, "d")
    status, out, _ = remove(lagging, lost, "-timeout", "2s", code=None)
    check(status != 0, "a lagging node reported success: " + out)
    disks.order(lagging, "0")
    has("the second attempt", remove(lagging, lost), "Revoked 2 authorities")

    status, out, err = remove(other, other, code=None)
    check(status != 0, "a node claimed to revoke its own authorities: " + out)
    has("the output", out + err, "Removed " + other.name, "run the same command on another member")
    has("at another member", remove(leader, other), "Revoked 2 authorities")


@test("autopilot-replaces-hung-disk", slow=True)
def replaces_hung_disk(w):
    """A voter that answers but cannot store the log is replaced, even if it is the leader."""
    shim = w.preload("faultio")
    c = Cluster(w, 4, cluster=autopilot(more="voters = 3"),
                env=lambda name: {"LD_PRELOAD": shim, "FAULTIO": w.write("disk-" + name, "0".ljust(64, "\0"))})
    wait_roles(c.nodes, voter="n1 n2 n3", spare="n4")
    sick = c.leader()
    others = [n for n in c.nodes if n is not sick]
    load = Load(others, threads=1)
    w.write("disk-" + sick.name, "h", "r+")
    wait_roles(others, voter=" ".join(n.name for n in others), spare=sick.name)
    load.goes_on(3)
    w.write("disk-" + sick.name, "0", "r+")
    want = load.stop()
    same_entries(c.settle(), want)


@test("autopilot-needs-candidate", slow=True)
def needs_candidate(w):
    """A dead voter keeps its vote if there is no candidate. A signer is no candidate."""
    c = Cluster(w, cluster=autopilot("1s"))
    n1, _, n3 = c.nodes
    wait_roles([n1], voter="n1 n2 n3")
    n3.kill()
    outlast(c, 4)
    same("roles", roles(n1), dict(n1="voter", n2="voter", n3="voter"))
    join(c, "-signer")
    outlast(c, 4)
    same("roles", roles(n1), dict(n1="voter", n2="voter", n3="voter", n4="signer"))
    same("swaps", swaps(c), 0)


@test("autopilot-stays-calm", limit=240, slow=True)
def stays_calm(w):
    """Restarts and clock jumps cause no swap. The simulator's autopilot-calm has the flapping link."""
    shim = w.preload("faultclock")
    c = Cluster(w, cluster=autopilot("1h", "voters = 3"),
                env=lambda name: {"LD_PRELOAD": shim, "FAULTCLOCK": w.write("clock-" + name, "%-15d" % 0)})
    join(c)
    wait_roles(c.nodes, voter="n1 n2 n3", spare="n4")
    for node in c.nodes:
        same("exit status", node.stop(), 0)
        node.start()
        c.leader(30)
    c.nodes[2].kill()
    outlast(c, 2)
    for node in c.up():
        with open(w.dir + "/clock-" + node.name, "r+") as f:
            f.write("%-15d" % (24 * 3600))
    outlast(c, 3)
    wait_roles(c.up(), voter="n1 n2 n3", spare="n4")
    same("swaps", swaps(c), 0)


@test("autopilot-pause", slow=True)
def pause(w):
    """A pause is kept in the state, so it outlives a leader. It can be resumed, and it expires."""
    c = Cluster(w, cluster=autopilot("1s"))
    n1 = c.nodes[0]
    refused(n1, "autopilot pause -for 0s", "-for must be at least 1s")
    refused(n1, "autopilot pause -for 1000h", "30 days")
    has("pause", n1.cli("cluster", "autopilot", "pause", "-for", "2h"), "Autopilot paused until 20")
    n4 = join(c, "-spare")
    for node in c.nodes:
        has("the remedy", wait_problem(node, "autopilot_paused")["remedy"], "cluster autopilot resume")
    dead = c.leader()
    dead.kill()
    outlast(c, 4)
    same("swaps", swaps(c), 0)
    same("resume", json.loads(n4.cli("cluster", "autopilot", "resume", "-output", "json")),
         {"paused": False, "until": ""})
    wait_roles([n4], voter=" ".join(n.name for n in c.up()), spare=dead.name)
    n4.cli("cluster", "autopilot", "pause", "-for", "1s")
    until("the pause expires", lambda: not problems(n4, "autopilot_paused"), 20)


@test("autopilot-commands", slow=True)
def commands(w):
    """cluster replace, and what the other commands do with a spare."""
    c = Cluster(w, 1, cluster=autopilot("0"), env=IMPATIENT)
    n1 = c.nodes[0]
    refused(n1, "token -spare -signer", "not both")
    early = Node(w, "early")
    early.spawn("-join", n1.token("-spare"))
    same("exit status", early.exit_code(), 1)
    has("a spare beside one voter", early.log(), "cannot add a spare: the cluster needs at least two voters")
    n2, n3 = join(c), join(c)
    wait_roles([n1], voter="n1 n2 n3")
    refused(n1, "replace n3", "no spare is ready")
    n4, n5 = join(c, "-spare"), join(c, "-signer", cluster=autopilot("5m"))
    n1.cli("cluster", "wait", "-members", "5")
    for node in (n2, n5):
        has("settings", wait_problem(node, "autopilot_settings_differ", "n5")["text"], "replace_after is 5m")

    refused(n1, "replace", "usage: trefoil cluster replace OLD [NEW]")
    refused(n1, "replace nobody", "no member is named 'nobody'")
    refused(n1, "replace n3 nobody", "no member is named 'nobody'")
    refused(n1, "replace n4", "'n4' is not a voter")
    refused(n1, "replace n3 n2", "'n2' is already a voter")
    refused(n1, "replace n3 n5", "'n5' is a signer")
    refused(n1, "transfer n4", "'n4' is not a voter")
    refused(n5, "replace n3", "is a signer")
    refused(n5, "autopilot pause", "is a signer")

    def replace(node, *names):
        """The leader is impatient here, and a busy machine can delay a member's report."""
        def attempt():
            status, out, err = node.cli("cluster", "replace", *names, code=None)
            check(status == 0 or "no spare is ready" in err or "not caught up" in err or "no quorum" in err, err)
            return out
        return until("cluster replace", attempt, 30)
    old = c.leader().name
    has("replace", replace(n4, old), "Replaced %s with n4" % old, "3 voters")
    has("the same request again", replace(n2, old), "Replaced %s with n4" % old)
    wait_roles([n1], voter=" ".join({"n1", "n2", "n3", "n4"} - {old}), spare=old, signer="n5")
    done = json.loads(replace(n3, "n4", old, "-output", "json"))
    same("replace", (done["replaced"], done["successor"], done["voters"]), ("n4", old, 3))

    n4.cli("cluster", "demote", "n4")
    wait_roles([n1], voter="n1 n2 n3", signer="n4 n5")
    n6 = join(c, "-spare")
    n6.cli("cluster", "promote", "n6")
    wait_roles([n1], voter="n1 n2 n3 n6", signer="n4 n5")


@test("autopilot-fills-and-removes", slow=True)
def fills_and_removes(w):
    """A spare takes the place of a voter that leaves. A silent spare is removed, and its authorities are named."""
    c = Cluster(w, 5, cluster=autopilot("0", 'voters = 3 remove_after = "5s"'))
    n1, _, n3, n4, n5 = c.nodes
    wait_roles([n1], voter="n1 n2 n3", spare="n4 n5")
    until("n5 has an authority", lambda: n1.member("n5")["x509_authority"], 20)
    n5.kill()
    n3.cli("cluster", "leave")
    wait_roles([n1, n4], voter="n1 n2 n4")
    check("n5" in [a["node"] for a in n1.status()["stray_authorities"]], "the authorities of n5 are not named")


@test("autopilot-five-voters", slow=True)
def five_voters(w):
    """With five voters, a newcomer replaces the dead voter and does not become a sixth."""
    c = Cluster(w, 5, cluster=autopilot(), env=QUICK)
    n1 = c.nodes[0]
    wait_roles([n1], voter="n1 n2 n3 n4 n5")
    c.nodes[4].kill()
    until("all have noticed", lambda: all(n.status()["survives"] == 1 for n in c.up()), 20)
    join(c)
    wait_roles([n1], voter="n1 n2 n3 n4 n6", spare="n5")
    until("the cluster survives two failures", lambda: n1.status()["survives"] == 2, 20)


@test("autopilot-zones", slow=True)
def zones(w):
    """A spare in a third zone breaks the majority of one zone. A replacement comes from the zone that lost."""
    c = Cluster(w, 2, cluster=autopilot("3s", zone="a"))
    n3 = join(c, cluster=autopilot("3s", zone="b"))
    for node in c.nodes:
        until("%s warns" % node.name, lambda: "zone a holds 2 of 3 voters" in node.cli("cluster", "status"), 20)
    has("status", n3.cli("cluster", "status"), "ZONE")
    n4 = join(c, "-spare", cluster=autopilot("3s", zone="c"))

    def voter_zones():
        return sorted(m.get("zone", "") for m in n3.status()["members"] if m["voter"])
    until("each zone has one voter", lambda: voter_zones() == ["a", "b", "c"], 30)
    same("warnings", problems(n3, "zone_majority"), [])
    join(c, "-spare", cluster=autopilot("3s", zone="c"))
    n4.kill()
    until("n5 replaces n4", lambda: roles(n3)["n5"] == "voter" and voter_zones() == ["a", "b", "c"], 30)


@test("autopilot-pod-zones", limit=240, needs="kube")
def pod_zones(w):
    """A pod takes its zone from the label of its node, with the rights of the shipped manifests."""
    pods = Pods(w)
    node = pods.kube.call("GET", CORE + "nodes/node-1")
    node["metadata"]["labels"] = {"topology.kubernetes.io/zone": "eu-1a"}
    pods.kube.call("PUT", CORE + "nodes/node-1", node)
    for pod in pods.all:
        pod.create()
    pods.one_cluster()
    until("all have a zone", lambda: [m.get("zone") for m in pods.all[0].status()["members"]] == ["eu-1a"] * 3, 30)


@test("autopilot-full-cluster", limit=240, slow=True)
def full_cluster(w):
    """The refusal of a tenth member names the members that could make room."""
    c = Cluster(w, cluster=autopilot(more="voters = 3"), log="INFO")
    for _ in range(6):
        join(c).kill()
    outlast(c, 3)
    late = Node(w, "late")
    late.spawn("-join", c.nodes[0].token())
    same("exit status", late.exit_code(), 1)
    has("the refusal", late.log(), "already has the maximum of 9 members", "these members are not responding: ",
        "n4, n5, n6, n7, n8")


@test("autopilot-recover-spare", slow=True)
def recover_spare(w):
    """A spare that is the only survivor becomes the voter of the recovered cluster."""
    c = Cluster(w, cluster=autopilot("0"))
    n4 = join(c, "-spare")
    create_entry(n4, "kept", "spiffe://example.org/node", "unix:uid:1")
    same("exit status", n4.stop(), 0)
    for node in c.up():
        node.kill()
    tool(SERVER, "cluster", "recover", "-dataDir", n4.data, "-yes")
    n4.start()
    n5 = join(c)
    wait_roles([n4, n5], voter="n4 n5")
    check("/kept" in entries(n5), "the entry is missing")
    n5.cli("cluster", "transfer", "n5")
    n5.cli("cluster", "autopilot", "pause")
    join(c, "-spare")
    refused(n5, "replace n4 n6", "a swap needs three voters")
    outlast(c, 1)
    same("role changes", swaps(c), 0)


@test("autopilot-drill", limit=240, slow=True)
def drill(w):
    """The drill measures the repair and restores the roles. A drill that is killed leaves no frozen server."""
    c = Cluster(w, cluster=autopilot("3s"))
    n1 = c.nodes[0]
    until("the cluster survives a failure", lambda: all(n.status()["survives"] == 1 for n in c.nodes), 20)

    def argv(nodes, *more):
        return [SERVER, "drill", "failover", "-kind", "replace", "-rounds", "1", "-rate", "5",
                "-socketPath", ",".join(n.sock for n in nodes), *more]
    has("without -yes", run(argv(c.nodes))[2], "pass -yes")
    has("without a spare", run(argv(c.nodes, "-yes"))[2], "needs a running spare")
    join(c, "-spare")
    until("n4 is up", lambda: n1.member("n4")["state"] == "up", 20)
    has("without other members", run(argv([n1], "-yes"))[2], "list the other members")
    report = os.path.join(w.dir, "report.html")
    status, out, err = run(argv(c.nodes, "-yes", "-output", "json", "-report", report), seconds=180)
    same("the drill: %s%s" % (out, err), status, 0)
    result = json.loads(out)["rounds"][0]
    same("the swap", (result["replaced"], result["successor"]), ("n1", "n4"))
    check(result["repaired_ms"] >= 3000, "repaired before replace_after: %s" % result)
    with open(report, encoding="utf-8") as f:
        has("the report", f.read(), "a voter was frozen until a spare replaced it", "n1 → n4",
            ">%d ms<" % result["repaired_ms"])
    wait_roles([n1], voter="n1 n2 n3", spare="n4")

    def frozen():
        with open("/proc/%d/stat" % n1.pid) as f:
            return f.read().rsplit(") ", 1)[1][0] == "T"
    until("the cluster survives a failure", lambda: all(n.status()["survives"] == 1 for n in c.nodes), 20)
    with subprocess.Popen(argv(c.nodes, "-yes"), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as child:
        try:
            until("the drill freezes n1", frozen, 30)
        finally:
            child.send_signal(signal.SIGKILL)
    until("n1 continues", lambda: not frozen(), 10)


@test("autopilot-replace-all-machines", limit=300, agent=True)
def replace_all_machines(w):
    """All three machines are lost one after the other, and none is removed. A stock agent keeps serving."""
    c = Cluster(w, cluster=autopilot(), env=QUICK)
    first, balancer = list(c.nodes), Balancer(c.nodes)
    token = first[0].cli("token", "generate").split(": ")[1].split()[0]
    agent = w.agent(balancer).start(token)
    create_entry(first[0], "web", agent.id(first[0]), OWN_UID)
    agent.wait_x509("web")
    over, certificates, tokens, failed = threading.Event(), [], [], []
    calling = threading.Lock()  # spire-agent does not repeat a call whose server is killed

    def fetch_certificate():
        same("X.509-SVIDs", agent.x509(), ["spiffe://%s/web" % TD])

    def fetch_token():
        with calling:
            return agent.jwt("audience-%d" % len(tokens), "web")  # a new audience needs a server

    def repeat(fetch, results):
        while not over.wait(0.5):
            try:
                results.append(fetch())
            except Fail as e:
                failed.append(str(e))

    def await_fetch(what, results):
        goal = len(results) + 2  # the next result can come from an earlier call
        until(what, lambda: len(results) >= goal or failed, 30)

    fetchers = [threading.Thread(target=repeat, args=args, daemon=True)
                for args in ((fetch_certificate, certificates), (fetch_token, tokens))]
    for fetcher in fetchers:
        fetcher.start()
    for old in first:
        with calling:
            old.kill()
            await_fetch("an X.509-SVID without " + old.name, certificates)
        await_fetch("a JWT-SVID without " + old.name, tokens)
        new = join(c)
        balancer.servers = c.up()
        until("%s votes" % new.name, lambda: roles(new)[new.name] == "voter" and new.status()["survives"] == 1, 30)
    await_fetch("a JWT-SVID from the new machines", tokens)
    over.set()
    for fetcher in fetchers:
        fetcher.join()
    same("failed fetches", failed, [])
    wait_roles(c.up(), voter="n4 n5 n6", spare="n1 n2 n3")
