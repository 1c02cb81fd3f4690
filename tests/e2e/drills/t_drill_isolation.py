# SPDX-License-Identifier: Apache-2.0
"""`drill failover -kind isolate` and `-kind no-quorum`."""
import json
import pathlib
import re
import signal
import time
import types

from autopilot import autopilot, join, roles
from cluster import Cluster
from drills import SHORT, await_ready, check_clean, command, failed_criteria, failover, result_of
from entry_mistakes import ID
from lib import (OUR_AGENT, OWN_UID, ROOT, STOCK_AGENT, Process, check, create_entry, free_port, has, peer_tool, same,
                 test, until)
from logins import Laptop
from plugins import Plugin
from problems import problems
from prometheus import Prometheus
from roles import role_caller
from workloads import ask, end_of, served

LONG = "-yes", "-duration", "5m", "-output", "json"


def start_drill(w, nodes, *words):
    drill = Process(w, "drill-%d" % len(w.servers), command(nodes, *words)).spawn()
    w.servers.append(drill)
    until("the connections are cut", lambda: problems(nodes[0], "drill") and problems(nodes[0], "unreachable"), 30,
          (lambda: not drill.alive(), drill.log))
    return drill


def await_healed(nodes):
    until("all members are healthy", lambda: all(n.status()["health"] == "healthy" and not problems(n, "drill")
                                                 for n in nodes), 15)


@test("drill-no-quorum", limit=240, slow=True)
def no_quorum(w):
    """From a login. Others can tell that it is a drill."""
    c = await_ready(Cluster(w, log="INFO", metrics=True, server="audit_log_enabled = true",
                            cluster='fail_closed = ["/pay"]'))
    laptop, page = Laptop(w).login(c.nodes[0]), w.dir + "/drill.html"
    has("without -yes", laptop.error("drill", "failover", "no-quorum"), "2m30s", "no node signs SVIDs below /pay",
        "pass -yes")
    drill = laptop.spawn("drill", "drill", "failover", "-kind", "no-quorum", *SHORT, "-report", page)
    for node in c.nodes:
        until("the quorum is lost", lambda n=node: n.gauges("trefoil_cluster_quorum") == [0], 30)
        first, second = problems(node)[:2]
        has("the notice", first["text"], "this is a drill: ", "laptop", "all members off from each other until 2")
        same("the problem", (second["code"], second["severity"], second["remedy"]),
             ("no_quorum", "critical", "Wait until the drill is over."))
        has("the log", re.search(".*A drill cuts.*", node.log())[0], "laptop", "ends_at=")
    same("the exit status: " + drill.log(), drill.exit_code(60), 0)
    answers = "continued at every tested node", "all were refused as unavailable", "could have signed for another"
    has("the text", drill.log(), "Result           : passed", "n3 was isolated for 15000 ms", *answers)
    has("the text", drill.log(), "writes need a quorum, and stopped for", "their own renewal was not tested")
    has("the page", pathlib.Path(page).read_text(), "Cut off by the drill", *answers)
    has("the audit log", re.search(".*action=begin.*", "".join(n.log() for n in c.nodes))[0], "laptop", "ends_at=")
    check_clean(c.nodes[0])


@test("drill-isolate", limit=240, slow=True)
def isolate(w):
    """Through the leader's own socket, as in a pod. The autopilot would replace a member after 5 seconds."""
    c = Cluster(w, log="INFO", cluster=autopilot("5s"))
    join(c, "-spare")
    leader = await_ready(c).leader()
    before = roles(leader)
    drill = start_drill(w, [leader], "isolate", "-yes", "-duration", "20s", "-output", "json")
    name = re.search(r"has cut (\w+) off", problems(leader, "drill")[0]["text"])[1]
    until("that node closes its port", lambda: "Stopping Server APIs" in c.nodes[int(name[1]) - 1].log(), 30)
    same("the exit status: " + drill.log(), drill.exit_code(90), 0)
    result = result_of(drill)
    (only,), meanwhile = result["rounds"], result["isolation"]
    check(only["from"] == name != only["to"] and meanwhile["writes"] > 0 < meanwhile["workload_svids"], result)
    same("what was not tested", [c["name"] for c in result["criteria"] if not c["tested"]],
         ["renewals_refused", "expired_agents"])
    await_healed(c.nodes)
    same("the roles", roles(leader), before)
    check(not any("Autopilot is reassigning" in node.log() for node in c.nodes), "the autopilot has acted")
    check_clean(leader)


@test("drill-isolate-outage", limit=240, slow=True)
def isolate_outage(w):
    """A write waits at the isolated leader until that gives up. That node is not meant to serve."""
    c, page = await_ready(Cluster(w, log="INFO")), w.dir + "/drill.html"
    result = json.loads(failover(c.nodes, "isolate", *SHORT, "-output", "json", "-report", page)[0])
    waits = re.findall(r"slowest write (\d+) (m?s)", pathlib.Path(page).read_text())
    slowest_ms = max(int(n) * (1 if unit == "ms" else 1000) for n, unit in waits)
    check(result["stalled_ms"]["max"] < slowest_ms - 500, "%s, slowest write %d ms" % (result, slowest_ms))
    check(result["longest_outage"].get("node") != result["rounds"][0]["from"], str(result))


@test("drill-isolation-ends", limit=300, slow=True)
def ends(w):
    """Ctrl-C, a restart, a real failure and the members' own clocks each end it everywhere."""
    c = await_ready(Cluster(w, log="INFO"))
    drill = start_drill(w, c.nodes[:1], "no-quorum", *LONG)
    has("a second drill", failover(c.nodes[1:], "isolate", *SHORT, code=1)[1], "cannot start the drill")
    drill.child.send_signal(signal.SIGINT)
    drill.exit_code(60)
    same("after Ctrl-C", result_of(drill)["ended"], "interrupted")
    await_healed(c.nodes)
    check_clean(c.nodes[0])

    drill = start_drill(w, await_ready(c).nodes[:1], "no-quorum", *LONG)
    c.nodes[2].kill()
    c.nodes[2].spawn()
    same("the exit status", drill.exit_code(60), 1)
    has("after a restart", result_of(drill)["ended"], "canceled the isolation")
    await_healed(c.nodes)

    leader, follower = await_ready(c).leader_and_follower()
    drill = start_drill(w, [follower], "isolate", *LONG)
    third = next(node for node in c.nodes if node not in (leader, follower))
    third.kill()
    follower.wait_log("the other members have no leader", 30)
    until("two members have a quorum", lambda: leader.status()["quorum"] and not problems(leader, "drill"), 30)
    third.start()
    same("the exit status", drill.exit_code(120), 1)
    await_healed(c.nodes)

    start_drill(w, await_ready(c).nodes[:1], "no-quorum", *SHORT).kill()
    until("the time is over", lambda: any("its time is over" in node.log() for node in c.nodes), 30)
    await_healed(c.nodes)


@test("drill-isolation-lost-response", limit=240, slow=True)
def lost_response(w):
    """The members have begun a long isolation, but the command does not learn that."""
    c = await_ready(Cluster(w, log="INFO", env={"TREFOIL_FAULT": "isolate.respond:1"}))
    has("the drill", "".join(failover(c.nodes[:1], "no-quorum", *LONG, code=1)), "fault injected")
    c.nodes[0].wait_log("an administrator has canceled it", 5)
    await_healed(c.nodes)
    check_clean(c.nodes[0])


@test("drill-isolation-refused", limit=240, slow=True)
def refused(w):
    c = Cluster(w, log="INFO", cluster='max_staleness = "30m"')
    first, _, third = await_ready(c).nodes
    for words, phrase in ((("no-quorum", *LONG), "a drill may use a tenth"),
                          (("no-quorum", "-yes", "-duration", "6m"), "expected 15s to 5m"),
                          (("transfer", "-duration", "1m"), "-duration requires")):
        has(str(words), failover([first], *words, code=1)[1], phrase)
    role = role_caller(w, first, "all", "-allow", "read")
    has("a role", role.error("drill", "failover", "no-quorum", *SHORT), "cannot start the drill")
    join(c, "-spare").await_own_authorities()
    await_ready(c).nodes[3].kill()
    has("a member is down", failover([first], "isolate", *SHORT, code=1)[1], "cannot start the drill")
    check(not any("A drill cuts" in node.log() for node in c.nodes), "a refused drill has begun")
    same("test agents", third.call("Agent.CountAgents"), {})


@test("drill-isolation-finds-faults", limit=300, slow=True)
def finds_faults(w):
    """One node stops signing. Then an acknowledged write disappears."""
    plugin = Plugin(w, "CredentialComposer")
    c = Cluster(w, 2, log="INFO")
    join(c, plugins=plugin.block)
    drill = start_drill(w, await_ready(c).nodes, "no-quorum", "-yes", "-duration", "20s", "-output", "json")
    plugin.go_wrong("deny ComposeWorkloadX509SVID")
    until("the quorum is back", lambda: not problems(c.nodes[0], "drill"), 60)
    plugin.go_wrong(None)
    same("the exit status", drill.exit_code(90), 1)
    check({"signing_pause_ms", "agent_pause_ms"} <= set(failed_criteria(result_of(drill))), drill.log())

    for node in c.nodes:
        w.mint(node, "web", ID + "/web")
    follower = await_ready(c).follower()
    drill = start_drill(w, [follower], "isolate", *SHORT, "-output", "json")
    first_write = re.search(r"/drill/\w+/0/0\b", follower.cli("entry", "show", "-selector", "drill:probe"))[0]
    follower.cli("entry", "delete", first_write)
    same("the exit status", drill.exit_code(120), 1)
    check("missing" in failed_criteria(result_of(drill)), drill.log())


def start_haproxy(w, nodes):
    """With the manual's configuration."""
    port, page = free_port(), pathlib.Path(ROOT, "docs/deploy/cluster.md").read_text()
    lines = re.search(r"(?s)listen spire\n.*?\n(?=    server n1)", page)[0].replace(":8081", "127.0.0.1:%d" % port)
    lines += "".join("    server %s 127.0.0.1:%d port %d source 127.0.0.9\n" % (n.name, n.port, n.health_port)
                     for n in nodes)
    w.servers.append(Process(w, "haproxy", [peer_tool("haproxy"), "-db", "-f", w.write("haproxy.cfg", lines)]).spawn())
    until("HAProxy listens", lambda: ":%04X 00000000:0000" % port in pathlib.Path("/proc/net/tcp").read_text(), 20)
    return types.SimpleNamespace(port=port)


@test("drill-isolation-consumers", limit=600, needs="spire haproxy prometheus")
def consumers(w):
    """Both agents are behind HAProxy, and their workloads' SVIDs last 30 seconds. The alert waits for a minute."""
    ports = {name: free_port() for name in ("n1", "n2", "n3")}
    c = Cluster(w, log="INFO", metrics=True, server='proxy_protocol_trusted_cidrs = ["127.0.0.9/32"]',
                top=lambda name: 'health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "%d" }'
                % ports[name])
    for node in await_ready(c).nodes:
        node.health_port = ports[node.name]
    first, balancer, agents = c.nodes[0], start_haproxy(w, c.nodes), []
    for name, binary in ("ours", OUR_AGENT), ("stock", STOCK_AGENT):
        token = first.cli("token", "generate", "-spiffeID", ID + "/host/" + name).split()[1]
        create_entry(first, "web", ID + "/host/" + name, OWN_UID, more=("-x509SVIDTTL", "30"))
        agents.append(w.agent(balancer, name=name, binary=binary).start(token))
        served(agents[-1], "web")
    prometheus = Prometheus(w, {"trefoil": [n.metrics_port for n in c.nodes]}, ROOT + "/deploy/alerts.yml").spawn()
    w.servers.append(prometheus)
    prometheus.wait_log("Server is ready", 30)

    def firing():
        return {labels["alertname"] for labels, _ in prometheus.query('ALERTS{alertstate="firing"}')}

    for kind, duration, expected in ("isolate", "45s", set()), ("no-quorum", "80s", {"NoLeader"}):
        drill, fired = start_drill(w, await_ready(c).nodes, kind, "-yes", "-duration", duration), set()

        def is_over():
            fired.update(firing())
            for agent in agents:
                check(end_of(ask(agent)) > time.time(), "%s serves an expired SVID" % agent.name)
            return not drill.alive()
        until("the drill exits", is_over, 150)
        same("the exit status: " + drill.log(), drill.exit_code(1), 0)
        same("the alerts", fired, expected)
        until("the alerts clear", lambda: not firing(), 30)
