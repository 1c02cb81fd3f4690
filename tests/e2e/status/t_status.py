# SPDX-License-Identifier: Apache-2.0
"""`trefoil status` in a pipe, on a terminal and with -watch, and the tables of -output table."""
import json
import os
import re
import signal
from unittest import mock

from agent_contacts import connect_agent
from cluster import Cluster, Node
from lib import OUR_AGENT, SERVER, Process, check, create_entry, free_port, has, run, same, test, until
from terminal import Terminal


def status(server):
    return json.loads(server.cli("status", "-output", "json"))


def codes(server):
    return [problem["code"] for problem in status(server)["problems"]]


def terminal(server, *args):
    with mock.patch.dict(os.environ, TERM="xterm", NO_COLOR=""):
        return Terminal(server, *args)


def rows(server, *command):
    header, *lines = server.cli(*command, "-output", "table").splitlines()
    return [dict(zip(re.split(" {2,}", header), line.split())) for line in lines]


@test("status-single")
def single(w):
    server = w.server().start()
    link, agent_id = connect_agent(w, server, "agent")
    create_entry(server, "web", agent_id, "unix:uid:1")
    has("text", server.cli("status"), "Entries          : 1\nAgents           : 1\nAgents connected : 1\n",
        "CA               : expires in ")
    same("JSON", [status(server)[key] for key in ("cluster_id", "entries", "agents_connected")], ["", 1, 1])
    has("cluster status", server.cli("cluster", "status", "-watch", code=None)[2], "no member of a cluster")
    has("-check", server.cli("status", "-watch", "-check", code=None)[2], "cannot be combined")

    old = status(server)["cas"][0]["authority_id"]
    server.cli("localauthority", "x509", "prepare")
    has("prepared", server.cli("status"), "the next CA is prepared")
    server.cli("localauthority", "x509", "activate", "-authorityID", status(server)["cas"][0]["next_authority_id"])
    server.cli("localauthority", "x509", "taint", "-authorityID", old)
    same("a rotation is half done", codes(server), ["rotation_unfinished"])
    server.cli("localauthority", "x509", "revoke", "-authorityID", old)
    same("the rotation is done", codes(server), [])
    link.close()


@test("status-watch")
def watch(w):
    """A watch continues while no server answers."""
    server = w.server().start()
    options = "status", "-watch", "-interval", "100ms"
    lines = Process(w, "watch", [SERVER, *options, "-output", "json", "-socketPath", server.sock]).spawn()
    screen = terminal(server, *options).shows("\x1b[32mhealthy")

    def verdicts():
        return [json.loads(line)["health"] for line in lines.log().split("\n")[:-1]]
    until("a healthy line", lambda: verdicts()[-1:] == ["healthy"], 20)
    server.kill()
    screen.shows("Last answer      : 2")
    until("a line without an answer", lambda: screen.read() and verdicts()[-1] == "unknown", 20)
    server.start()
    until("a healthy line again", lambda: screen.read() and verdicts()[-1] == "healthy", 20)
    text = screen.ctrl_c()
    check(text.count("\x1b[H") > 1 and "\x1b[?" not in text, "it redraws, and changes no mode: %r" % text)


@test("status-hung")
def hung(w):
    """A frozen server or agent accepts the connection and says nothing. The error names that cause."""
    server = w.server().start()
    agent = w.agent(server, binary=OUR_AGENT).start(server.call("Agent.CreateJoinToken", {"ttl": 600})["value"])
    for program, process, kind in (OUR_AGENT, agent, "agent"), (SERVER, server, "server"):
        process.freeze()
        code, _, err = run([program, "status", "-timeout", "1s", "-socketPath", process.sock])
        os.kill(process.pid, signal.SIGCONT)
        same("exit status", code, 1)
        has("the advice", err, "The %s at %s does not answer" % (kind, process.sock))


@test("status-cluster")
def cluster(w):
    c = Cluster(w, spread="1h")
    n1, n2, n3 = c.nodes
    until("the X.509 and JWT authorities of n2 and n3", lambda: len(status(n1).get("waiting_authorities", [])) == 4, 30)
    until("healthy", lambda: status(n1)["health"] == "healthy", 30)
    same("CAs", [ca["state"] for ca in status(n1)["cas"]], ["active", "pending", "pending"])
    has("a pipe", n1.cli("status"), "n3: does not sign yet")
    screen = terminal(n1, "status").visible_text()
    check(max(map(len, screen.splitlines())) <= 80 and "Need a leader" not in screen, screen)

    n1.cli("cluster", "transfer", "n1")
    create_entry(n1, "web", "spiffe://example.org/nowhere", "unix:uid:1")
    n3.kill()
    n1.remove_unrevoked("n3")
    text = n1.cli("status")
    check("Removed members not shown: 1" in text and text.count("orphaned") == 1, text)
    same("orphaned authorities with -all", n1.cli("status", "-all").count("with its orphaned"), 2)
    os.rename(w.dir + "/n3", w.dir + "/n3.old")
    new = Node(w, "n3", spread="1h").start("-join", n1.token())
    until("n1 lists the new n3", lambda: n1.cli("status", "-all").count("\nn3 ") == 2, 30)
    same("rows of a reused name", n1.cli("status").count("\nn3 "), 1)

    unreachable = Node(w, "n4", gate=lambda node, host, port: (host, free_port())).spawn("-join", n1.token())
    until("n4 is admitted", lambda: "\nn4 " in n1.cli("status"), 30)
    same("contact with a member that has never answered", n1.member("n4")["last_contact_ms"], -1)
    unreachable.kill()

    n2.freeze()
    new.kill()
    until("no quorum", lambda: status(n1)["health"] == "no quorum" and codes(n1).count("unreachable") == 3, 30)
    text = n1.cli("status")
    check("cluster remove" not in text and "Entries          : 1" in text, text)
    has("the entries", text, "Broken entries   : 1, see below")
    same("the first problem", codes(n1)[0], "no_quorum")
    n2.kill()


@test("status-tables")
def tables(w):
    server = w.server(server="ratelimit { attestation = false }").start()
    alias = {"trust_domain": "example.org", "path": "/host/web1"}
    token = server.call("Agent.CreateJoinToken", {"ttl": 600, "agent_id": alias})["value"]
    link, agent_id = connect_agent(w, server, "web1", token)
    entry_id = create_entry(server, "web", agent_id, "unix:uid:1", "unix:path:\x1b[2J", more=["-admin"])
    same("entries", rows(server, "entry", "show", "-entryID", entry_id),
         [{"ENTRY ID": entry_id, "SPIFFE ID": "spiffe://example.org/web", "PARENT ID": agent_id, "FLAGS": "admin",
           "SELECTORS": r"unix:path:\x1b[2J,unix:uid:1"}])

    def agents():
        return [(row["NAME"], row["STATE"], row["ADDRESS"], row["SPIFFE ID"]) for row in rows(server, "agent", "list")]
    web1, other_id = ("web1", "connected", "127.0.0.1", agent_id), w.attest(server, "other")[1]
    same("agents, by a scan of the entries", agents(), [("-", "unknown", "-", other_id), web1])
    server.call("Entry.BatchCreateEntry", {"entries": [
        {"spiffe_id": {**alias, "path": "/w%d" % i}, "parent_id": alias, "selectors": [{"type": "a", "value": "b"}]}
        for i in range(400)]})
    server.cli("agent", "ban", "-spiffeID", other_id)
    same("agents, by lookups", agents(), [("-", "banned", "-", other_id), web1])
    link.close()

    server.cli("federation", "create", "-trustDomain", "b.org", "-bundleEndpointURL", "https://127.0.0.1:1",
               "-bundleEndpointProfile", "https_web")
    same("relationships", [row["PROFILE"] for row in rows(server, "federation", "list")], ["https_web"])
    os.symlink(SERVER, w.dir + "/spire-server")
    refusal = run([w.dir + "/spire-server", "entry", "show", "-output", "table"])[2]
    has("as spire-server", refusal, 'unknown format option: "table"\n', "pretty (the default) or json")
