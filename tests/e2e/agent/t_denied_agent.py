# SPDX-License-Identifier: Apache-2.0
"""One answer never destroys a credential that cannot be replaced, and the agent reports what would lock it out."""
import json
import os
import pathlib
import shutil

from agent_jobs import join, new_agent
from caller_rights import Clock
from cluster import UNAVAILABLE
from config_samples import X509POP
from lib import OUR_AGENT, SERVER, TD, accepts, check, has, run, same, test, tool, until
from outages import Fleet
from problems import FAST, clears, edit, shows
from workloads import create, entry, joined, served

UNKNOWN = "this server's data is older than the agent's SVID"


def stored(agent):
    return json.loads(pathlib.Path(agent.world.dir, agent.name, "agent-data.json").read_text())


def copy_data(server):
    server.stop()
    shutil.copytree(server.data, server.data + ".copy", ignore=shutil.ignore_patterns("*.sock"))
    server.start()


def swap_data(server):
    server.kill()
    tool("sh", "-c", 'mv "$0" "$0.other" && mv "$0.copy" "$0" && mv "$0.other" "$0.copy"', server.data)
    server.start()


def empty_server(w, binary):
    """Agents trust an empty server with the same root."""
    fleet = Fleet(w, binary, root=True)
    fleet.allow_first_use()
    fleet.start_server(ttls="")
    for name in "join_token", "first_use", "x509pop":
        fleet.add(name)
        served(fleet.agents[name], name)
    os.mkdir(fleet.server.data + ".copy", 0o700)
    swap_data(fleet.server)
    for name in "join_token", "first_use":
        fleet.agents[name].wait_log(UNKNOWN, 30)
        served(fleet.agents[name], name)
    until("the x509pop agent attests again", lambda: fleet.ids["x509pop"] in fleet.listed(), 30)
    swap_data(fleet.server)
    for name in "join_token", "first_use":
        create(fleet.server, {**entry(name + "-new"), "parent_id": parent(fleet.ids[name])})
        served(fleet.agents[name], name, name + "-new")


def parent(agent_id):
    return dict(zip(("trust_domain", "path"), (agent_id.split("/")[2], "/" + agent_id.split("/", 3)[3])))


@test("denied-by-empty-server", slow=True)
def empty_server_ours(w):
    empty_server(w, OUR_AGENT)


@test("denied-by-empty-server-stock", agent=True)
def empty_server_stock(w):
    empty_server(w, None)


@test("denied-by-old-data", agent=True)
def old_data(w):
    """The agents have enrolled after the copy. They still exit after an eviction."""
    s = w.server().start()
    create(s, entry("a"))
    copy_data(s)
    agents = [joined(w, s, "ours"), joined(w, s, "stock", None)]
    swap_data(s)
    for agent in agents:
        agent.wait_log(UNKNOWN, 30)
    swap_data(s)
    create(s, entry("b"))
    for agent in agents:
        served(agent, "a", "b")
    for listed in json.loads(s.cli("agent", "list", "-output", "json"))["agents"]:
        s.cli("agent", "evict", "-spiffeID", listed["id"]["path"])
    same("exit codes", [agent.exit_code(30) for agent in agents], [1, 1])


@test("denied-with-token-pipe", slow=True)
def token_pipe(w):
    """The pipe has no second token, so a read would block the agent."""
    s = w.server().start()
    create(s, entry("a"))
    copy_data(s)
    os.mkfifo(w.dir + "/token", 0o600)
    a = w.agent(s, binary=OUR_AGENT, agent='join_token_file = "%s/token"' % w.dir).spawn()
    w.write("token", s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1])
    served(a, "a")
    swap_data(s)
    a.wait_log(UNKNOWN, 30)
    swap_data(s)
    create(s, entry("b"))
    served(a, "a", "b")


@test("denied-after-restore", slow=True)
def after_restore(w):
    """The backup lacks the agent. A new token replaces its SVID."""
    s = w.server().start()
    create(s, entry("a"))
    s.cli("snapshot", "save", w.dir + "/f.snap")
    a = joined(w, s)
    served(a, "a")
    s.stop()
    tool("sh", "-c", 'rm -r "$0"/node "$0"/raft "$0"/state.*', s.data)
    tool(SERVER, "snapshot", "restore", w.dir + "/f.snap", "-config", s.conf)
    s.start()
    a.wait_log(UNKNOWN, 30)
    a.kill()
    create(s, entry("b"))
    served(joined(w, s), "a", "b")


@test("denied-after-wrong-clock", slow=True)
def after_wrong_clock(w):
    """The server has started since the agent enrolled, and dates the eviction before the SVID."""
    clock = Clock(w)
    s = w.server(env=clock.env).start()
    a = joined(w, s)
    agent_id = a.id(s)
    s.kill()
    clock.set(-600)
    s.start()
    clock.set(0)
    s.cli("agent", "evict", "-spiffeID", agent_id)
    same("the exit code", a.exit_code(60), 1)


@test("denied-by-wrong-clock")
def wrong_clock(w):
    """The clock returns to its wrong time before the server has come to trust the right one."""
    clock = Clock(w)
    s = w.server(env=clock.env).start()
    agent, _ = w.attest(s, "a")
    s.stop()
    clock.set(6 * 3600)
    s.start()
    clock.set(0)
    link = s.link(agent)
    same("with the right time", link.call("Entry.GetAuthorizedEntries", [{}])[1], 0)
    clock.set(6 * 3600)
    same("with the wrong time", link.call("Entry.GetAuthorizedEntries", [{}])[1], UNAVAILABLE)


@test("denied-without-history", slow=True)
def without_history(w):
    s = w.server(top='history { keep = "0" }').start()
    a = joined(w, s)
    s.stop()
    s.start().cli("agent", "evict", "-spiffeID", a.id(s))
    same("the exit code", a.exit_code(60), 1)


@test("denied-keeps-its-key")
def keeps_its_key(w):
    s = w.server().start()
    create(s, entry("a"))
    a = joined(w, s)
    served(a, "a")
    copy_data(s)
    s.cli("agent", "evict", "-spiffeID", a.id(s))
    same("the exit code", a.exit_code(), 1)
    has("the log", a.log(), "Agent needs to re-attest: shutting down")
    check(stored(a)["svid"], "the agent has deleted its SVID")

    mark = a.mark()
    same("the exit code with an unknown token", a.spawn("-joinToken", "unknown").exit_code(), 1)
    has("the log", a.log(mark), "keeping the stored SVID", "was evicted")
    check("Starting Workload" not in a.log(mark), "the denied agent has opened its socket")

    swap_data(s)
    served(a.start(), "a")
    until("the denial is forgotten", lambda: "denied" not in stored(a), 10)

    s.cli("agent", "ban", "-spiffeID", a.id(s))
    same("the exit code after a ban", a.exit_code(), 1)
    served(joined(w, s), "a")


@test("denied-enrolls-again", slow=True)
def enrolls_again(w):
    s = w.server().start()
    create(s, entry("a"))
    a = joined(w, s)
    s.cli("agent", "evict", "-spiffeID", a.id(s))
    a.exit_code()
    token = json.loads(s.cli("agent", "token", "-name", "web1", "-output", "json"))["token"]
    status, out, err = run([OUR_AGENT, "enroll", token, "-config", a.conf, "-no-start"])
    same(out + err, (status, "previous agent" in out), (0, False))
    a.start()
    until("the agent has called", lambda: "connected" in s.cli("agent", "list", "-output", "table"), 20)


# --- the agent's next start ---

@test("lockout-damaged-identity", slow=True)
def damaged_identity(w):
    s = w.server().start()
    a = join(new_agent(w, s), s)
    for name in "keys.json", "agent-data.json":
        path = pathlib.Path(w.dir, a.name, name)
        path.write_text("")
        until(name + " is written again", path.read_text, 30)
    shows(s, "file_restored", "")
    a.stop()
    check(accepts(a.start().sock), "the agent does not start")


@test("lockout-token-file", slow=True)
def token_file(w):
    """The enrollment token supplies the server's address at each start."""
    s = w.server().start()
    token = json.loads(s.cli("agent", "token", "-name", "web1", "-output", "json"))["token"]
    a = new_agent(w, s, agent='join_token_file = "%s"' % w.write("token", token))
    edit(a, r'server_address = ".*?" server_port = ".*?"', "")
    edit(a, "insecure_bootstrap = true", "")
    a.start()
    os.unlink(w.dir + "/token")
    shows(s, "next_start", "server_address must be configured")
    w.write("token", token)
    clears(s, "next_start")


@test("lockout-attestor", slow=True)
def attestor(w):
    block = X509POP % w.pop_authority()
    s = w.server(plugins=block, env=FAST).start()
    certificate, key = pop = w.pop_certificate("pop")
    new_agent(w, s, pop=pop).start()
    good = pathlib.Path(certificate).read_text()
    shutil.copy(w.pop_certificate("renewed")[0], certificate)
    shows(s, "next_start", "does not match")
    w.write(certificate, good)
    clears(s, "next_start")

    conf = pathlib.Path(s.conf)
    complete = conf.read_text()
    for text, expected in (complete.replace(block, ""), shows), (complete, clears):
        s.stop()
        conf.write_text(text)
        s.start()
        until("the agent has called", lambda: "connected" in s.cli("agent", "list", "-output", "table"), 20)
        expected(s, "next_start", *(["lacks this agent's NodeAttestor"] if expected is shows else []))
