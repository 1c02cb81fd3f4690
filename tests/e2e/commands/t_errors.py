# SPDX-License-Identifier: Apache-2.0
"""Errors name their cause and the next step. Scripts also get the gRPC code. SPIRE's names keep SPIRE's texts."""
import contextlib
import json
import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

from cluster import Cluster
from history import entry_flags
from lib import OUR_AGENT, SERVER, STOCK_SERVER, TD, check, has, run, same, test, until
from logins import Laptop


def as_spire(w, binary):
    path = os.path.join(w.dir, "spire-server" if binary == SERVER else "spire-agent")
    if not os.path.exists(path):
        os.symlink(os.path.abspath(binary), path)
    return path


def plain_failure(*argv):
    """Runs a command on a terminal, and returns its output."""
    screen, terminal = os.openpty()
    child = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=terminal, stderr=terminal)
    os.close(terminal)
    output = b""
    with contextlib.suppress(OSError):  # the end of a terminal's output is an error
        while chunk := os.read(screen, 65536):
            output += chunk
    os.close(screen)
    text = output.decode()
    check(child.wait() == 1 and not re.search("rpc error|desc =|transport:", text),
          "%s: %d\n%s" % (argv, child.returncode, text))
    return text


@test("errors-plain")
def plain(w):
    s = w.server().start()
    agent = w.agent(s, binary=OUR_AGENT).start(s.cli("token", "generate").split()[1])
    nowhere, refusals = w.dir + "/none", "`trefoil agent refusals`"
    for binary, words, socket, phrase in (
            (SERVER, "agent show -spiffeID spiffe://%s/spire/agent/x" % TD, s.sock, "agent not found"),
            (SERVER, "entry show -entryID x", s.sock, "entry not found"),
            (SERVER, "entry count", nowhere, "Error: dial unix"),
            (OUR_AGENT, "api fetch", nowhere, "no such file"),
            (OUR_AGENT, "api fetch x509", agent.sock, refusals),
            (OUR_AGENT, "api fetch jwt -audience a", agent.sock, refusals)):
        argv = [*words.split(), "-socketPath", socket]
        has(words, plain_failure(binary, *argv), phrase)
        status, _, err = run([as_spire(w, binary), *argv])
        same(words + " as SPIRE", (status, "rpc error: code = " in err, refusals in err), (1, True, False))
        check("rpc error" not in run([binary, *argv])[2], words + " prints a gRPC status in a pipe")
    for words in "status", "doctor", "history", "whoami", "ca rotate", "drill failover", "snapshot save %s/s" % w.dir:
        has(words, plain_failure(SERVER, *words.split(), "-socketPath", nowhere), "no such file")
    until("files names the next step", lambda: refusals in plain_failure(
        OUR_AGENT, "files", "-dir", w.dir + "/files", "-once", "-timeout", "1s", "-socketPath", agent.sock), 20)
    broken = w.server("broken", plugins='UpstreamAuthority "disk" { plugin_data { cert_file_path = [] } }')
    for command in "validate", "run":
        plain_failure(SERVER, command, *broken.argv[2:])
    has("JSON", run([SERVER, "validate", "-config", broken.conf, "-output", "json"])[1], "code = InvalidArgument")


TREFOIL_ONLY = """agent refusals, agent token, ca list, ca rotate -yes, cluster demote x, cluster promote x,
cluster remove x -yes, cluster status, cluster token, cluster transfer x, cluster wait -leader, console, debug tasks,
doctor, drill failover -yes, federation status, history, holders, login list, login token, role delete x, role show,
settings set server.ca_ttl=48h, settings show, snapshot backup, snapshot save FILE, status, whoami"""


@test("errors-at-spire", cli=True)
def at_spire(w):
    """Each command that needs Trefoil's own API names the same cause."""
    s, wrong = w.server(binary=STOCK_SERVER).start(60), []
    for command in TREFOIL_ONLY.split(","):
        words = command.replace("FILE", w.dir + "/state.snap").split()
        status, _, err = run([SERVER, *words, "-socketPath", s.sock])
        if status == 0 or err.count("it is SPIRE's server, or is ") != 1:
            wrong.append((command, status, err))
    same("other results", wrong, [])


@test("errors-frozen-majority", slow=True)
def frozen_majority(w):
    """The only server that answers explains the failure, wherever it is in the list."""
    cluster = Cluster(w)
    until("three voters", lambda: all(n.status()["survives"] == 1 for n in cluster.nodes), 60)
    alive, *frozen = cluster.nodes
    known = Laptop(w).login(alive)
    unknown = Laptop(w, "unknown").login(alive)
    unknown.edit_context(login_id="0" * len(known.context()["login_id"]))
    rebuilt = w.server().start()
    for node in frozen:
        node.freeze()

    def fails_with(laptop, server, phrase, position):
        servers = ",".join("127.0.0.1:%d" % n.port for n in frozen[:position] + [server] + frozen[position:])
        until("%s at position %d" % (phrase, position), lambda: phrase in laptop.error(
            "entry", "create", *entry_flags("a"), "-server", servers, "-timeout", "4s").splitlines()[-1], 20)

    cases = (known, alive, "no leader: 1 of 3"), (unknown, alive, "no leader: 1 of 3"), (known, rebuilt, "was rebuilt")
    with ThreadPoolExecutor(9) as pool:
        for done in [pool.submit(fails_with, *case, position) for case in cases for position in range(3)]:
            done.result()


@test("errors-wrong-commands", slow=True)
def wrong_commands(w):
    """Each wrong command in the programs' tables is unknown, and leads to a command that exists."""
    for binary, source in (SERVER, "main.c"), (OUR_AGENT, "agent/main.c"):
        with open(os.path.join(os.path.dirname(__file__), "../../../src", source)) as f:
            rows = re.findall(r'\{ "([^"]*)", "\|([^"]*)\|" \}', f.read())
        check(rows, "no table in " + source)
        for right, wrongs in rows:
            check("Unknown command" not in run([binary, *right.split(), "-h"])[2], right + " does not exist")
            for wrong in wrongs.split("|"):
                status, _, err = run([binary, *wrong.split()])
                same(wrong, status, 1 if " " in wrong else 127)
                has(wrong, err.splitlines()[-1], "Did you mean", " %s`" % right)
    check("Did you mean" not in run([as_spire(w, SERVER), "backup"])[2], "spire-server suggests a command")


@test("whoami")
def whoami(w):
    def who(client):
        found = json.loads(client.cli("whoami", "-output", "json"))
        return found["caller"].split("/")[0], found["access"], [role["paths"] for role in found["roles"]]

    s = w.server().start()
    s.cli("role", "set", "team", "-allow", "entries:read", "-path", "/team/")
    bob = Laptop(w, "bob").login(s, "-role", "team")
    same("on the socket", who(s), ("uid %d" % os.getuid(), "local", []))
    same("a login", who(Laptop(w, "alice").login(s)), ("login:alice", "admin", []))
    same("a role", who(bob), ("login:bob", "role", [["/team/"]]))
    has("the text", bob.cli("whoami"), "login:bob/", "context 'example.org'", "Path             : /team/")
    has("role show", bob.error("role", "show"), "`trefoil whoami`")
