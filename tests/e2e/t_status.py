# SPDX-License-Identifier: Apache-2.0
"""`trefoil status` in a pipe, on a terminal and with -watch, and the tables of -output table."""
import json
import os
import re
from unittest import mock

from cluster import Cluster, Node
from lib import SERVER, Process, answer, check, create_entry, has, run, same, test, until
from t_person import Terminal


def status(server):
    return json.loads(server.cli("status", "-output", "json"))


def codes(server):
    return [problem["code"] for problem in status(server)["problems"]]


def terminal(server, *args):
    with mock.patch.dict(os.environ, TERM="xterm", NO_COLOR=""):
        return Terminal(server, *args)


def connect_agent(w, server, name, token=None):
    identity, agent_id = w.attest(server, name, token)
    link = server.link(identity)
    answer(link.call("Entry.GetAuthorizedEntries", [{}]))
    return link, agent_id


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


@test("status-cluster")
def cluster(w):
    c = Cluster(w, spread="1h")
    n1, n2, n3 = c.nodes
    until("healthy", lambda: status(n1)["health"] == "healthy" and status(n1)["cas"][2].get("next_authority_id"), 30)
    same("CAs", [ca["state"] for ca in status(n1)["cas"]], ["active", "pending", "pending"])
    has("a pipe", n1.cli("status"), "n3: does not sign yet", "Need a leader    : 0")
    screen = terminal(n1, "status").visible_text()
    check(max(map(len, screen.splitlines())) <= 80 and "Need a leader" not in screen, screen)

    n1.cli("cluster", "transfer", "n1")
    n3.kill()
    n1.cli("cluster", "remove", "n3")
    text = n1.cli("status")
    check(re.search(r"(?m)^n3 +- +removed ", text) and text.count("orphaned") == 1, text)
    same("orphaned authorities with -all", n1.cli("status", "-all").count("orphaned"), 2)
    os.rename(w.dir + "/n3", w.dir + "/n3.old")
    new = Node(w, "n3", spread="1h").start("-join", n1.token())
    same("rows of a reused name", [n1.cli("status", *more).count("\nn3 ") for more in ([], ["-all"])], [1, 2])

    n2.kill()
    new.kill()
    until("no quorum", lambda: status(n1)["health"] == "no quorum" and "unreachable" in codes(n1), 30)
    text = n1.cli("status")
    check("cluster remove" not in text and "Entries          : 0" in text, text)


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
