# SPDX-License-Identifier: Apache-2.0
"""Enrollment tokens: `agent token`, `trefoil-agent enroll -no-start`, and `trefoil-agent run` with such a token."""
import json
import os
import pathlib
import signal
import socket
import time

from cluster import Cluster
from enrollment import NO_LIMIT, WEB1, Host, count_agents, new_token, replace_ca
from lib import OWN_UID, TD, Process, check, create_entry, has, run, same, test, tree, until
from wire import free_port

BARE = """agent { data_dir = "%(dir)s/data" socket_path = "%(dir)s/api.sock" %(more)s }
plugins {
  NodeAttestor "join_token" { plugin_data {} }
  KeyManager "disk" { plugin_data { directory = "%(dir)s/data" } }
  WorkloadAttestor "unix" { plugin_data {} }
}
"""


@test("enroll-cluster")
def enroll_cluster(w):
    """The token has all members, and survives a new CA and the loss of a node. Enrolling twice changes nothing."""
    cluster = Cluster(w, server=NO_LIMIT)
    first, host = cluster.nodes[0], Host(w)
    printed = first.cli("agent", "token", "-name", "web1")
    token = printed.split()[1]
    has("the output", printed, "trefoil-agent enroll " + token, "-parentID /host/web1",
        *("127.0.0.1:%d" % node.port for node in cluster.nodes))
    first.cli("localauthority", "x509", "prepare")
    create_entry(first, "web", WEB1, OWN_UID)
    first.kill()

    dry_run = host.enroll(token, "-dry-run")
    has("the dry run", dry_run, "Verified a server", "server_address")
    check(token not in dry_run and "/join_token/" not in dry_run, "the dry run shows the secret")
    same("the files after a dry run", os.listdir(host.dir), [])
    has("the output", host.enroll(w.write("token", printed)), "Parent ID : " + WEB1)
    has("the configuration", host.conf.read_text(), *("127.0.0.1:%d" % node.port for node in cluster.nodes))
    before = host.files()
    has("the second run", host.enroll(token), "already attested with this token")
    same("the files after the second run", host.files(), before)
    host.spawn()
    host.serves("web")
    has("another token", host.enroll(new_token(cluster.leader()), code=1), "an agent is running")


@test("enroll-bad-tokens", slow=True)
def enroll_bad_tokens(w):
    """Each failure names its cause, and leaves the files as they are."""
    node, other, host = Cluster(w, 1, server=NO_LIMIT).nodes[0], w.server().start(), Host(w)
    expired, expires = new_token(node, "-ttl", "1s"), time.time() + 2
    used, unused = new_token(node), new_token(node)
    Host(w, "first").enroll(used)
    host.enroll(new_token(node))
    before = host.files()
    until("the token has expired", lambda: time.time() > expires, 10)
    for token, cause in ((used, "already been used"), (expired, "expired at"), (unused[:-9], "copy the whole token"),
                         (node.token(), "but a cluster token"),
                         (new_token(other, "-address", "127.0.0.1:%d" % node.port), "none of the CAs"),
                         (new_token(node, "-address", "127.0.0.1:%d" % node.peer_port), "looks like the peer port")):
        has("the error", host.enroll(token, code=1), cause)
        same("the files", host.files(), before)
    closed = "127.0.0.1:%d" % free_port()
    said = host.enroll(new_token(node, "-address", closed), "-timeout", "1s", code=1)
    has("the error", said, "timed out", "no firewall blocks " + closed)
    check("transport:" not in said, "the error has gRPC's wrapper:\n" + said)
    mixed = new_token(node, "-address", "127.0.0.1:%d,127.0.0.1:%d" % (other.port, node.port))
    Host(w, "mixed").enroll(mixed)
    same("agents of the foreign server", count_agents(other), 0)
    for flags, cause in ((["-ttl", "720h"], "-ttl is too long"), (["-name", "a/b"], "use only letters"),
                         (["-spiffeID", "spiffe://other.org/a"], "invalid -spiffeID"),
                         (["-address", 'a"b'], "HOST:PORT"), (["web1", "web2"], "unexpected argument")):
        has("the error", node.cli("agent", "token", *flags, code=None)[2], cause)

    # The pinned root is still in the bundle, but the server's certificate no longer comes from it.
    stale = new_token(other)
    replace_ca(other)
    command = host.enroll_command(stale, "-dry-run", "-timeout", "1s")
    until("enroll rejects the new certificate", lambda: "from a CA that the token pins" in run(command)[2], 30)


@test("enroll-unsafe-directories")
def unsafe_directories(w):
    """No key is overwritten or written through a link. Each refusal comes before the token is used."""
    server, host = w.server(server=NO_LIMIT).start(), Host(w)
    token, keys = new_token(server), pathlib.Path(server.data, "keys.json")
    staging, elsewhere = pathlib.Path(host.dir, "data/enrollment"), pathlib.Path(w.dir, "elsewhere")

    def refused(cause, *flags):
        before = tree(host.dir), keys.read_bytes()
        has("the error", host.enroll(token, *flags, code=1), cause)
        check((tree(host.dir), keys.read_bytes()) == before, "a file has changed")

    refused("has the private keys of a server", "-dataDir", server.data)
    refused("has the private keys of a server", "-dataDir", server.data, "-dry-run")
    refused("/proc/agent", "-dataDir", "/proc/agent")
    elsewhere.mkdir(0o700)
    staging.parent.mkdir()
    staging.symlink_to(elsewhere)
    refused("is not a private directory")
    same("the link's target", os.listdir(elsewhere), [])
    staging.unlink()
    staging.mkdir()
    staging.chmod(0o777)
    refused("is not a private directory")
    staging.chmod(0o700)
    if os.geteuid() == 0:
        os.chown(staging, 1234, 1234)
        refused("is not a private directory")
        os.chown(staging, 0, 0)
    unreadable = pathlib.Path(host.dir, "data/keys.json")  # as an encrypted key file is
    unreadable.write_text("no key file of an agent")
    refused("remove the file if nothing needs it")
    unreadable.unlink()
    host.conf.write_text(BARE % {"dir": host.dir + "/$NAME", "more": 'join_token_file = "%s/token"' % host.dir})
    refused("has a variable", "-dataDir", "", "-socketPath", "")
    host.conf.unlink()

    same("attested agents", count_agents(server), 0)
    host.enroll(token)
    same("the data directory", sorted(os.listdir(staging.parent)), ["agent-data.json", "keys.json"])


@test("enroll-interrupted")
def interrupted(w):
    """A signal during the attestation does not waste the token: the command first stores the identity."""
    server, host = w.server(server=NO_LIMIT).start(), Host(w)
    command = Process(w, "enroll", host.enroll_command(new_token(server))).spawn()
    while command.alive() and not os.path.exists(host.dir + "/data/enrollment"):
        time.sleep(0.001)  # `until` polls too slowly to hit the attestation
    command.child.send_signal(signal.SIGTERM)
    command.exit_code()
    has("the output", command.log(), "The agent is enrolled")


@test("enroll-again", slow=True)
def enroll_again(w):
    """An interrupted run continues, an edited configuration stays, and an evicted agent enrolls again."""
    server, host = w.server(server=NO_LIMIT).start(), Host(w)
    create_entry(server, "web", WEB1, OWN_UID)
    token = new_token(server)
    host.enroll(token, fault="enroll.rename:2:kill", code=-9)
    agent_id = host.enroll(token).split("Agent ID  : ")[1].split()[0]
    same("attested agents", count_agents(server), 1)
    edited = host.conf.read_text().replace('"INFO"', '"DEBUG"')
    host.conf.write_text(edited)
    host.spawn()
    host.serves("web")
    server.cli("agent", "evict", "-spiffeID", agent_id)
    same("the exit status of the evicted agent", host.agent.exit_code(60), 1)

    server.cli("localauthority", "x509", "revoke", "-authorityID", replace_ca(server))
    has("the output", host.enroll(new_token(server)), "Keeping your own")
    same("the configuration", host.conf.read_text(), edited)
    host.spawn()
    host.serves("web")
    host.agent.stop()

    foreign = edited.replace('"%s"' % TD, '"other.org"')
    host.conf.write_text(foreign)
    token = new_token(server)
    has("the error", host.enroll(token, code=1), '"other.org"', "-force")
    host.enroll(token, "-force")
    same("the backup", pathlib.Path(str(host.conf) + ".bak").read_text(), foreign)


@test("enroll-run")
def enroll_run(w):
    """`run` takes everything from the token, also if the cached trust bundle verifies no server."""
    server, host = w.server(server=NO_LIMIT).start(), Host(w)
    host.conf.write_text(BARE % {"dir": host.dir, "more": ""})
    path = w.write("token", new_token(server))
    for _ in range(2):
        host.spawn("-joinTokenFile", path)
        host.await_output(["healthcheck"], "is healthy")
        host.agent.stop()

    other, data = w.server("other", home="other").start(), pathlib.Path(host.dir, "data/agent-data.json")
    data.write_text(json.dumps({**json.loads(data.read_text()), "svid": []}))
    host.spawn("-joinToken", new_token(other))
    host.await_output(["healthcheck"], "is healthy")
    same("agents of the new server", count_agents(other), 1)

    wrong = Host(w, "wrong")
    wrong.conf.write_text(BARE % {"dir": wrong.dir, "more": ""})
    for flags, cause in ((["-joinToken", "login1.AAAA"], "not an agent join token, but a login token"),
                         (["-joinToken", new_token(other), "-serverPort", str(server.port)], "none of the CAs")):
        same("the exit status", wrong.spawn(*flags).exit_code(), 1)
        has("the log", wrong.agent.log(), cause)


@test("enroll-restart-delay")
def restart_delay(w):
    """Under systemd, the first failure exits at once, and the next ones wait."""
    host = Host(w)
    host.conf.write_text(BARE % {"dir": host.dir, "more": 'trust_domain = "%s" server_address = "127.0.0.1" '
                                                          'server_port = 1 insecure_bootstrap = true' % TD})
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(w.dir + "/notify")
        same("the exit status", host.spawn(NOTIFY_SOCKET=w.dir + "/notify", RUNTIME_DIRECTORY=w.dir).exit_code(), 1)
        check("keeps failing" not in host.agent.log(), "the first failure waits")
        same("the exit status", host.spawn(NOTIFY_SOCKET=w.dir + "/notify", RUNTIME_DIRECTORY=w.dir).exit_code(), 1)
        has("the log", host.agent.log(), "Agent keeps failing", "seconds=2")


@test("enroll-names-the-old-agent")
def enroll_names_the_old_agent(w):
    server, host = w.server(server=NO_LIMIT).start(), Host(w)
    check("evict" not in host.enroll(new_token(server)), "the first enrollment names an old agent")
    said = host.enroll(new_token(server), "-replace")
    server.cli("agent", "evict", "-spiffeID", said.split("agent evict -spiffeID ")[1].split()[0])
    has("the remaining agent", server.cli("agent", "show", "-name", "web1"), said.split("Agent ID  : ")[1].split()[0])
