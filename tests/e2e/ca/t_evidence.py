# SPDX-License-Identifier: Apache-2.0
"""A step that withdraws trust from agents needs evidence that they do not depend on it."""
import contextlib
import json
import os
import shutil
import time

from caller_rights import Clock
from cluster import Cluster, Node
from config_samples import X509POP
from console import Console
from drills import SHORT, await_ready, command, failed_criteria, failover
from enrollment import NO_LIMIT
from lib import (OUR_AGENT, OWN_UID, SERVER, STOCK_AGENT, TD, check, create_entry, has, peer_tool, run,
                 same, test, tool, until)
from problems import FAST, clears, problems, shows
from rotations import FAST_CONTACTS, Rotation, ids
from simulated_agents import connect, enroll, restored
from spire import Host
from workloads import served

ID = "spiffe://" + TD


def set_agent_ttl(server, old, new):
    with open(server.conf) as f:
        server.world.write(server.conf, f.read().replace('agent_ttl = "%s"' % old, 'agent_ttl = "%s"' % new))


def recorded_expiries(server):
    return [int(agent["x509svid_expires_at"]) for agent in server.call("Agent.ListAgents").get("agents", [])]


def restore(server, snapshot):
    """Replaces the data directory of a stopped server."""
    os.rename(server.data, server.data + ".lost")
    os.makedirs(server.data)
    shutil.copy(server.data + ".lost/keys.json", server.data)
    tool(server.argv[0], "snapshot", "restore", snapshot, "-config", server.conf)


def join(w, server, name, binary):
    token = server.cli("token", "generate", "-spiffeID", "%s/%s" % (ID, name)).split()[1]
    create_entry(server, name + "/web", "%s/%s" % (ID, name), OWN_UID)
    return w.agent(server, name, binary=binary).start(token)


def check_gets_new_svids(server, agent):
    """After a restart, so that the agent needs a new handshake."""
    agent.stop()
    create_entry(server, agent.name + "/new", "%s/%s" % (ID, agent.name), OWN_UID)
    served(agent.start(), agent.name + "/web", agent.name + "/new")


def rotate_after_restore(w, binaries, binary=SERVER):
    """The agents renew after the snapshot, and return only when the rotation has begun."""
    server = w.server(server=NO_LIMIT + ' agent_ttl = "20s"', env=FAST_CONTACTS, binary=binary).start()
    agents = [join(w, server, "agent%d" % i, program) for i, program in enumerate(binaries)]
    server.cli("snapshot", "save", w.dir + "/snapshot")
    expired_at = time.time() + 20
    server.stop()
    set_agent_ttl(server, "20s", "1h")
    server.start()
    until("the agents have renewed", lambda: min(recorded_expiries(server)) > expired_at + 600, 30)
    for process in *agents, server:
        process.stop()
    until("the SVIDs in the snapshot have expired", lambda: time.time() > expired_at, 30)
    restore(server, w.dir + "/snapshot")
    server.start()
    until("the agents are awaited", lambda: "Agents returned" in server.cli("status"), 30)
    has("the plan", "".join(server.cli("ca", "rotate", "x509", "-dry-run", code=None)[1:]), "not connected: /agent0")
    rotation = Rotation(w, server, "x509").says("to receive the new trust bundle")
    for agent in agents:
        agent.start()
    rotation.finishes()
    for agent in agents:
        check_gets_new_svids(server, agent)


@test("evidence-rotate-after-restore", slow=True)
def after_restore(w):
    rotate_after_restore(w, [OUR_AGENT])


@test("evidence-rotate-after-restore-stock", agent=True)
def after_restore_stock(w):
    rotate_after_restore(w, [STOCK_AGENT])


@test("evidence-rotate-after-restore-0.6.0", needs="0.6.0")
def after_restore_of_release(w):
    rotate_after_restore(w, [OUR_AGENT], peer_tool("0.6.0"))


@test("evidence-rotate-after-import", agent=True, cli=True, limit=240)
def after_import(w):
    """SPIRE's serial numbers do not name their CA. One agent has the new bundle, but is slow to renew."""
    server = Host(w).start(60)
    agents = [join(w, server, name, binary) for name, binary in (("ours", OUR_AGENT), ("stock", STOCK_AGENT))]
    slow, slow_id = w.attest(server, "slow")
    server.env.update(FAST_CONTACTS)
    server.move()
    old = ids(server, kind="x509")
    rotation = Rotation(w, server, "x509")

    def sync_until(what, who, condition):
        with contextlib.closing(connect(server, who)) as link:
            until(what, lambda: condition() or not link.call("Bundle.GetBundle", [{}]), 60)

    def has_waited():
        """For longer than all timers after the taint."""
        return not rotation.alive() or rotation.log().count("to replace tainted SVIDs: " + slow_id) > 8
    sync_until("the rotation waits", slow, has_waited)
    check(old <= ids(server, kind="x509"), "the CA was revoked before the agent renewed")
    has("the advice", server.cli("localauthority", "x509", "show", code=None)[2], "1 agent may still have an SVID")
    sync_until("the rotation finishes", server.renew(slow, "renewed"), lambda: not rotation.alive())
    rotation.finishes()
    for agent in agents:
        check_gets_new_svids(server, agent)


@test("evidence-of-expiry", slow=True)
def all_users(w):
    """Each user of an agent's expiry, with restored records that have expired. test_prune.c covers pruning."""
    clock = Clock(w)
    env = dict(clock.env, FAULTCLOCK_SUSPENDS="1")
    server = w.server(server=NO_LIMIT + ' agent_ttl = "3s"', plugins=X509POP % w.pop_authority()).start()
    _, token_id = enroll(w, server, "token")
    create_entry(server, "web", ID + "/host/token", OWN_UID)
    w.agent(server, "pop", pop=w.pop_certificate("pop"), binary=OUR_AGENT).start().stop()
    server.cli("snapshot", "save", w.dir + "/snapshot")
    recorded = recorded_expiries(server)
    until("the records have expired", lambda: time.time() > max(recorded) + 2, 30)
    server.stop()
    set_agent_ttl(server, "3s", "1h")
    restore(server, w.dir + "/snapshot")
    server.env = dict(env, TREFOIL_SET="agents.census_ms=100")
    server.start()

    def says(*words, program=SERVER):
        return "".join(run([program, *words, "-socketPath", server.sock], env=env)[1:])

    def calls_them_expired():
        soon = time.strftime("%Y-%m-%d %H:%M:%S +0000 +00", time.gmtime(time.time() + offset))
        return {"agent list": "expired" in says("agent", "list", "-output", "table"),
                "agent count": "2 attested" in says("agent", "count", "-expiresBefore", soon),
                "agent purge": "1 expired agent" in says("agent", "purge", "-expiredFor", "0s", "-dryRun"),
                "agent token": "name is in use" not in says("agent", "token", "-spiffeID", ID + "/host/token"),
                "explain": "has no valid SVID" in says("explain", ID + "/web"),
                "status": "must attest again" in says("status"),
                "the census": "Agents returned" not in says("status"),
                "ca rotate": "not connected" not in says("ca", "rotate", "-dry-run")}
    offset = 0
    until("the census is taken", lambda: "Agents returned" in says("status"), 30)
    same("who calls the agents expired", [user for user, does in calls_them_expired().items() if does], [])
    Console(w, "-socketPath", server.sock).data("agents", lambda data: token_id[-36:] in json.dumps(data) and
                                                '"state": "expired"' not in json.dumps(data))
    os.symlink(SERVER, w.dir + "/spire-server")
    spires = json.loads(says("agent", "list", "-output", "json", program=w.dir + "/spire-server"))["agents"]
    same("the expiries under SPIRE's name", [int(agent["x509svid_expires_at"]) for agent in spires], recorded)

    offset = 2 * 3600
    clock.set(offset)
    until("all call the agents expired", lambda: all(calls_them_expired().values()), 30)


@test("evidence-before-removal", slow=True)
def before_removal(w):
    """After a recovery, `cluster remove` keeps the CA of a lost member for an agent whose record has expired."""
    first, second = Cluster(w, 2, server='agent_ttl = "2s"').nodes
    second.await_own_authorities()
    enroll(w, first, "absent")
    until("the record has expired", lambda: time.time() > max(recorded_expiries(first)) + 2, 30)
    second.kill()
    first.stop()
    set_agent_ttl(first, "2s", "1h")
    tool(SERVER, "cluster", "recover", "-dataDir", first.data, "-yes")
    first.start()
    has("the warning", first.remove(second.name, code=None)[2], "1 agent may have renewed at n2")
    same("tainted CAs", ids(first, kind="x509", tainted=True), set())
    has("the plan", "".join(first.cli("ca", "rotate", "-dry-run", code=None)[1:]), "not connected: absent")


@test("evidence-before-removal-of-restored", slow=True)
def before_removal_of_restored(w):
    """The member that has restored the snapshot has the CA of an agent that has not returned."""
    old = Node(w, "old").start("-bootstrap")
    enroll(w, old, "absent")
    first = restored(w, old)
    second, *others = (Node(w, name).start("-join", first.token()) for name in ("n2", "n3", "n4"))
    for node in second, *others:
        node.await_own_authorities()
    second.cli("cluster", "wait", "-members", "4")
    until("the agent is awaited", lambda: second.status().get("agents_awaited") == 1, 30)
    has("the warning", second.remove(first.name, code=None)[2], "from before the restore", "its CA is still trusted")
    same("tainted CAs", ids(second, kind="x509", tainted=True), set())


@test("evidence-before-drill", slow=True, limit=240)
def before_drill(w):
    """The drill refuses while a connected agent could not renew in time, and fails if an agent expires."""
    c = await_ready(Cluster(w, log="INFO", server=NO_LIMIT + ' agent_ttl = "30s"', plugins=X509POP % w.pop_authority()))
    leader = c.leader()
    agent = w.agent(leader, "pop", pop=w.pop_certificate("pop"), binary=OUR_AGENT,
                    agent="follow_members = false").start()
    has("no-quorum", failover([leader], "no-quorum", *SHORT, code=1)[1], "cannot re-attest without a leader")
    has("isolate", failover([leader], "isolate", *SHORT, code=1)[1], "knows only the leader's address")
    check(not any("A drill cuts" in node.log() for node in c.nodes), "a refused drill has begun")
    agent.stop()
    await_ready(c)

    renewing = join(w, leader, "renewing", OUR_AGENT)
    with contextlib.closing(connect(leader, enroll(w, leader, "stuck")[0])):
        status, out, _ = run(command([leader], "no-quorum", "-yes", "-duration", "32s", "-output", "json"), seconds=120)
    result = json.loads(out)
    same("the verdict", (status, result["passed"], list(failed_criteria(result))), (1, False, ["expired_agents"]))
    same("expired agents", [item["measured"] for item in result["criteria"] if not item["passed"]], [1])
    check_gets_new_svids(leader, renewing)


def with_next_ca(w, **more):
    """Returns a server that trusts pop-ca.pem, and a CA for 90 days."""
    tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "90",
         "-subj", "/CN=next", "-keyout", w.dir + "/next.key", "-out", w.dir + "/next.pem")
    with open(w.pop_authority()) as first, open(w.dir + "/next.pem") as second:
        return w.server(server='ca_ttl = "720h"', plugins=X509POP % w.write("both.pem", first.read() + second.read()),
                        **more)


@test("x509pop-ca-expires")
def ca_expires(w):
    """The newest CA is valid for long, but an agent depends on the previous one, which lasts two days."""
    clock = Clock(w)
    server = with_next_ca(w, env=dict(FAST, **clock.env)).start()
    agent = w.agent(server, "web1", pop=w.pop_certificate("web1"), binary=OUR_AGENT)
    agent.env.update(clock.env)
    agent.start().stop()
    same("problems", problems(server, "attestor_ca"), [])
    mark = server.mark()
    clock.set(45 * 3600)
    server.wait_log("Signed X509 SVID", 30, mark)  # its own
    agent.start()
    check(shows(server, "attestor_ca", "agents use (CN=pop-ca): it expires at")["deadline"], "there is no deadline")
    check("of agent" not in server.cli("status"), "the server repeats what the agent reports")
    agent.stop()
    clock.set(47 * 3600)
    clears(server, "attestor_ca")

    renewed = w.dir + "/renewed.pem"
    tool("openssl", "req", "-x509", "-key", w.dir + "/pop-ca.key", "-days", "90", "-subj", "/CN=pop-ca",
         "-out", renewed)
    with open(renewed) as f:
        w.write("both.pem", f.read(), "a")
    server.stop()
    server.start()
    agent.start()
    same("problems with a CA that was renewed with the same key", problems(server, "attestor_ca"), [])


@test("x509pop-certificate-expires", agent=True)
def certificate_expires(w):
    """SPIRE's agent does not report its own certificate. It may exit, because only the server's clock is ahead."""
    clock = Clock(w)
    server = with_next_ca(w, env=dict(FAST, **clock.env))
    agent = w.agent(server, "web1", pop=w.pop_certificate("web1"))
    server.start()
    clock.set(45 * 3600)
    agent.spawn()
    shows(server, "certificate", "CN=web1 of agent %s/spire/agent/x509pop/" % ID)
    shows(server, "attestor_ca", "CN=pop-ca")
