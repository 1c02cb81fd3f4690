# SPDX-License-Identifier: Apache-2.0
"""Each background job of the agent fails, shows at the agent and at the servers, and clears after its remedy."""
import json
import os
import pathlib
import shutil

from agent_jobs import join, new_agent
from caller_rights import Clock
from cluster import Cluster
from config_samples import X509POP
from lib import OUR_AGENT, OWN_UID, check, create_entry, free_port, has, run, same, test, until
from news import Waiter
from plugins import Plugin
from problems import WAIT_S, breaks_next_start, clears, edit, is_advice, metrics, pinned_plugin, problems, shows, status
from registrar import TELEMETRY
from roles import role_caller
from workloads import Caller, field


@test("jobs-agents-grouped", slow=True)
def grouped(w):
    """Agents of different members share one line, which does not degrade the cluster."""
    c = Cluster(w, server="ratelimit { attestation = false }")
    agents, first = [new_agent(w, node, "agent-" + node.name) for node in c.nodes], c.nodes[0]
    for agent, node in zip(agents, c.nodes):
        join(agent, node)
        edit(agent, r"\Z", "{{")
    problem = shows(first, "next_start", "3 agents, such as spiffe://")
    same("lines", len(problems(first, "next_start")), 1)
    until("the cluster is healthy", lambda: status(first)["health"] == "healthy", 30)
    is_advice(first, problem)
    seen = role_caller(w, first, "viewer", "-allow", "cluster:read").cli("status")
    same("what a role sees", ("3 of the agents" in seen, "/spire/agent/" in seen), (True, False))
    agents[1].kill()
    shows(first, "next_start", "2 agents")
    for agent in agents:
        edit(agent, r"\{\{\Z", "")
    clears(first, "next_start")


@test("jobs-agent-attestor", limit=400, slow=True)
def attestor(w):
    s, (plugin, binary), port = w.server().start(), pinned_plugin(w, "AgentWorkloadAttestor"), free_port()
    a = new_agent(w, s, top=TELEMETRY % port)
    edit(a, 'WorkloadAttestor "unix".*', plugin.block)
    join(a, s)
    plugin.go_wrong("fail AttestWorkload")
    shows(s, "attestor_unavailable", "own")
    shows(a, "attestor_failing", "own", lambda: run([OUR_AGENT, "api", "fetch", "-socketPath", a.sock]))
    same("the verdict", status(a)["health"], "unhealthy")
    same("healthcheck", run([OUR_AGENT, "healthcheck", "-socketPath", a.sock])[0], 1)
    has("the gauge", metrics(port), 'trefoil_problem{code="attestor_failing"')
    plugin.go_wrong(None)
    clears(s, None)
    same("the verdict", status(a)["health"], "healthy")
    breaks_next_start(a, binary, "GOOD # a new version", "checksums did not match")


@test("jobs-agent-one-caller", needs="root")
def one_caller(w):
    """An attestor that fails for one user is no problem. With a second user, it is."""
    s, plugin = w.server().start(), Plugin(w, "AgentWorkloadAttestor")
    a = new_agent(w, s)
    a.env["TREFOIL_SET"] = "job.speed=25,attestor.probe_ms=3600000"  # the agent's own check sees no failure
    edit(a, 'WorkloadAttestor "unix".*', plugin.block)
    join(a, s)
    plugin.go_wrong("fail AttestWorkload")
    fails_without_problem(w, a, 4242)
    shows(a, "attestor_failing", "own", lambda: [call_as(a, uid) for uid in (4242, 4243)])


@test("jobs-agent-large-program", needs="root")
def large_program(w):
    s = w.server().start()
    a = new_agent(w, s)
    edit(a, 'WorkloadAttestor "unix".*',
         'WorkloadAttestor "unix" { plugin_data { discover_workload_path = true workload_size_limit = 1 } }')
    fails_without_problem(w, join(a, s), 4242, 4243)
    has("the log", a.log(), "exceeds size limit")


def call_as(agent, uid):
    with Caller(agent, uid) as caller:
        return caller.begin().next()[0]


def fails_without_problem(w, agent, *uids):
    """A later problem with the same grace period shows that enough time has passed."""
    for uid in uids * 3:
        same("the status of the call", call_as(agent, uid), 14)
    data = pathlib.Path(w.dir, "agent/agent-data.json")
    agent.freeze()
    data.unlink()
    (data / "obstacle").mkdir(parents=True)
    os.unlink(w.dir + "/agent/keys.json")
    agent.resume()
    shows(agent, "agent_unhealthy", "cannot store")
    same("problems", problems(agent, "attestor_failing"), [])


@test("jobs-agent-pid-namespace", needs="root")
def pid_namespace(w):
    s = w.server().start()
    a = new_agent(w, s)
    a.argv[:0] = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"]
    join(a, s)
    create_entry(s, "web", a.id(s), OWN_UID)
    same("a fetch", run([OUR_AGENT, "api", "fetch", "-socketPath", a.sock])[0], 1)
    shows(s, "agent_unhealthy", "outside its PID namespace")
    a.kill()


@test("jobs-agent-banned")
def banned(w):
    """The report disappears although the agent keeps its connection open, and makes no further call."""
    s = w.server().start()
    who, agent_id = w.attest(s, "a")
    agent = Waiter(s, who)
    report = field(1, field(1, "data_lost") + field(3, "a")) + field(1, field(1, "clock_offset") + field(3, "b"))
    same("the sync", agent.status(agent.begin("News.Sync", field(6, field(1, "1")) + field(8, report))), (0, ""))
    shows(s, "clock_offset", "reports: b")
    same("a code of the server", problems(s, "data_lost"), [])
    s.cli("agent", "ban", "-spiffeID", agent_id)
    clears(s, "clock_offset")


@test("jobs-agent-clock")
def clock_offset(w):
    s, clock = w.server().start(), Clock(w)
    a = new_agent(w, s)
    a.env.update(clock.env)
    join(a, s)
    until("the agent has synced", lambda: status(a)["health"] == "healthy", 10)
    clock.set(600)
    shows(s, "clock_offset", "ahead")
    same("the verdicts", (status(a)["health"], status(s)["health"]), ("degraded", "healthy"))
    clock.set(0)
    clears(s, "clock_offset")
    clock.set(-25)  # more than the backdating of SVIDs
    shows(s, "clock_offset", "behind")


@test("jobs-agent-files", limit=400, slow=True)
def files(w):
    s = w.server().start()
    a, runtime = new_agent(w, s), pathlib.Path(w.dir, "run")
    runtime.mkdir(0o700)
    a.env["RUNTIME_DIRECTORY"] = str(runtime)
    join(a, s)
    cache = until("the cache is saved", lambda: list(runtime.rglob("cache")), 10)[0]
    data = pathlib.Path(w.dir, "agent/agent-data.json")
    until("the first sync is stored", lambda: json.loads(data.read_text())["order_cutoff"], 10)
    a.freeze()  # the agent must not restore a file before the directory replaces it
    for path in cache, data:
        path.unlink()
        (path / "obstacle").mkdir(parents=True)
    os.unlink(w.dir + "/agent/keys.json")
    a.resume()
    shows(s, "file_restored", "keys.json")
    shows(s, "cache_not_saved", str(runtime))
    shows(s, "agent_unhealthy", "cannot store its identity")
    for path in cache, data:
        shutil.rmtree(path)
    clears(s, "cache_not_saved")
    clears(s, "agent_unhealthy")
    a.kill()
    same("problems after a start without a token", problems(a.start()), [])


@test("jobs-agent-bootstrap", slow=True)
def bootstrap(w):
    s = w.server(plugins=X509POP % w.pop_authority(), server="ratelimit { attestation = false }").start()
    a = new_agent(w, s, pop=w.pop_certificate("host"))
    edit(a, "insecure_bootstrap = true", 'trust_bundle_path = "%s"' % w.write("bundle.pem", s.cli("bundle", "show")))
    a.start()

    def validate():
        return "".join(run([OUR_AGENT, "validate", "-config", a.conf])[1:])
    check("outdated" not in validate(), validate)
    s.cli("ca", "rotate", "-yes", "-bundleWait", "1s", "-svidWait", "1s")
    until("validate warns", lambda: "bundle.pem is outdated" in validate(), 30)
    os.rename(w.dir + "/host.pem", w.dir + "/away.pem")
    shows(s, "certificate", "host.pem")  # this job has the same interval, and a grace period
    same("the problems of an agent that does not rely on the file", problems(a, "bootstrap_bundle"), [])
    os.rename(w.dir + "/away.pem", w.dir + "/host.pem")
    a.kill()
    edit(a, "trust_bundle_path", 'rebootstrap_mode = "auto" trust_bundle_path')
    a.start()
    shows(s, "bootstrap_bundle", "bundle.pem is outdated")
    has("the agent's status", run([OUR_AGENT, "status", "-socketPath", a.sock])[1], "Problems", "Remedy")
    w.write("bundle.pem", s.cli("bundle", "show"))
    clears(s, "bootstrap_bundle")


@test("jobs-agent-store")
def store(w):
    s, plugin = w.server().start(), Plugin(w, "AgentSVIDStore")
    a = join(new_agent(w, s, plugins=plugin.block), s)
    plugin.go_wrong("deny PutX509SVID")
    create_entry(s, "web", a.id(s), "own:secret", more=["-storeSVID"])
    shows(s, "svid_store_failing", 'SVIDStore "own"')
    plugin.go_wrong(None)
    until("the SVID is stored", lambda: not problems(s), WAIT_S)


@test("jobs-agent-refused")
def refused(w):
    plugin = Plugin(w, "CredentialComposer")
    s = w.server(plugins=plugin.block).start()
    a = join(new_agent(w, s), s)
    plugin.go_wrong("deny ComposeWorkloadX509SVID")
    create_entry(s, "web", a.id(s), "unix:uid:1")
    shows(s, "svid_refused", "/web")
    plugin.go_wrong(None)
    clears(s, "svid_refused")
