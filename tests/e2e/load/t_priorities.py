# SPDX-License-Identifier: Apache-2.0
"""The order of work on an overloaded server. The audit log shows that order."""
import contextlib
import itertools
import json
import os
import select
import signal
import socket
import ssl

import h2
import lib
from cluster import Node
from fleet import in_background, listening, pump
from greedy_clients import NO_RATE_LIMITS, Agent, Client, await_no_tasks, backlog, dial, start
from lib import TD, check, same, test, until
from logins import Laptop
from node_health import Disks

ADMIN = "spiffe://%s/admin" % TD
SETTINGS = '%s audit_log_enabled = true admin_ids = ["%s"] agent_ttl = "10m"' % (NO_RATE_LIMITS, ADMIN)
AGENTS, BATCH = 40, 10
SIGN = "SVID.BatchNewX509SVID"


def set_agent_ttl(w, s, ttl):
    s.stop()
    with open(s.conf) as f:
        w.write(s.conf, f.read().replace('agent_ttl = "10m"', 'agent_ttl = "%s"' % ttl))
    s.start()


def connect(s, identity):
    client = Client(s, identity)
    client.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    client.catch_up()
    client.catch_up()
    return client


def first_records(s, mark, ids):
    """Those callers that have an audit record, in the order of their first one."""
    records = "\n".join(line for line in s.log(mark).splitlines() if "type=audit" in line)
    return sorted((one for one in ids if one in records), key=records.index)


@test("priorities-calls", 240, slow=True)
def calls(w):
    """An administrator and an agent whose SVID expires soon pass a fleet whose calls arrived earlier."""
    s = start(w, 1, server=SETTINGS)
    urgent, admin = Agent(w, s, "urgent"), w.mint(s, "admin", ADMIN)
    set_agent_ttl(w, s, "1h")
    agents = [Agent(w, s, "a%d" % i) for i in range(AGENTS)] + [urgent]
    clients, admin_client = [connect(s, agent.identity) for agent in agents], connect(s, admin)
    mark, ids = s.mark(), [agent.id for agent in agents] + [ADMIN]
    s.freeze()
    for agent, client in zip(agents, clients):
        client.burst(SIGN, {"params": [agent.item] * BATCH}, 1)
    admin_client.burst("Entry.CountEntries", {}, 1)
    os.kill(s.pid, signal.SIGCONT)
    until("all callers are served", lambda: len(first_records(s, mark, ids)) == len(ids), 30)
    order = first_records(s, mark, ids)
    places = order.index(ADMIN), order.index(urgent.id)
    check(places[0] < places[1] < AGENTS // 2, "the administrator had place %d, and the urgent agent %d" % places)


@test("priorities-caller-left", 240, slow=True)
def caller_left(w):
    """The server does not sign for waiting calls that were canceled, or whose connections were closed."""
    s = start(w, 1, server=SETTINGS)
    agents = [Agent(w, s, "a%d" % i) for i in range(AGENTS)]
    for leave in Client.close, lambda client: client.send(h2.frame(h2.RST, 0, 1, bytes([0, 0, 0, 8]))):
        clients, mark = [connect(s, agent.identity) for agent in agents], s.mark()
        s.freeze()
        for agent, client in zip(agents, clients):
            client.burst(SIGN, {"params": [agent.item] * BATCH}, 1)
            if agent is not agents[-1]:
                leave(client)
        os.kill(s.pid, signal.SIGCONT)
        until("the remaining agent is served", lambda: first_records(s, mark, [agents[-1].id]), 30)
        await_no_tasks(s, "BatchNewX509SVID")
        served = len(first_records(s, mark, [agent.id for agent in agents]))
        check(served < AGENTS // 2, "the server worked for %d of %d callers" % (served, AGENTS))


@test("priorities-ban", 240)
def ban(w):
    """A ban enters the Raft log before most of the renewals that were already waiting."""
    def await_tasks(name, n):
        until("%d calls of %s wait" % (n, name), lambda: s.cli("debug", "tasks").count(name) == n, 30)

    def revision(peer, stream):
        same("the status of a call", peer.status(stream)[0], 0)
        return int(peer.headers[stream]["trefoil-revision"])
    disks = Disks(w)
    s = start(w, 1, server=SETTINGS, env=disks.env("server"))
    renewing, banned = Agent(w, s, "renewing"), Agent(w, s, "banned")
    client, admin = connect(s, renewing.identity), connect(s, w.mint(s, "admin", ADMIN))
    disks.order(s, "h")
    client.burst("Agent.RenewAgent", {"params": {"csr": w.csr("renewal")[0]}}, 400)
    await_tasks("RenewAgent", 400)
    admin.burst("Agent.BanAgent", {"id": {"trust_domain": TD, "path": banned.path}}, 1)
    await_tasks("BanAgent", 1)
    disks.order(s, "0")
    banned_at = revision(admin, 1)
    earlier = sum(revision(client, stream) <= banned_at for stream in client.streams)
    check(earlier < 200, "the ban waited for %d renewals" % earlier)


@test("priorities-cli-loop", 240)
def cli_loop(w):
    """The CLI is served while the fleet's loop starts no handshake at all."""
    s = start(w, 1, env={"TREFOIL_SET": "serve.handshakes_in_a_round=0"})
    s.freeze()  # so that the ClientHello is there when the server accepts the connection
    context, hello = ssl.create_default_context(), ssl.MemoryBIO()
    context.set_alpn_protocols(["h2", "trefoil-interactive"])
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname="server").do_handshake()
    hello, clients = hello.read(), [dial(s.port) for _ in range(40)]
    for sock in clients:
        sock.sendall(hello)
    os.kill(s.pid, signal.SIGCONT)
    check(clients[0].recv(1), "the server closed the connection")
    until("the server has accepted all connections", lambda: backlog(s.port) == 0, 30)
    check(not select.select(clients[-1:], [], [], 0.5)[0], "a flood can fill the loop of the CLI")


@test("priorities-cli-hello-first", 240, slow=True)
def cli_hello_first(w):
    """The CLI passes the queue of the fleet's loop only if its ClientHello arrives with the connection."""
    s = w.server().start()
    laptop, early = Laptop(w).login(s), 0
    s.stop()
    for _ in range(20):
        with socket.create_server(("127.0.0.1", s.port)) as listener:
            listener.settimeout(60)
            command = laptop.spawn("count", "entry", "count")
            with listener.accept()[0] as sock:
                early += bool(select.select([sock], [], [], 0)[0])
                command.kill()
    check(early >= 17, "only %d of 20 connections came with their ClientHello" % early)  # a starved CLI can be late
    s.env = {"TREFOIL_SET": "serve.handshakes_in_a_round=0"}
    s.start()
    until("the CLI passes the fleet's loop", lambda: laptop.cli("entry", "count", code=None)[0] == 0, 120)


class LateProxy:
    """A TCP proxy that passes the ClientHello on in pieces, each after the server has handled what came before."""

    def __init__(self, server):
        self.server, self.listener, self.header, self.cuts = server, listening(), b"", []
        self.address = "127.0.0.1:%d" % self.listener.getsockname()[1]
        in_background(self.accept)

    def accept(self):
        while True:
            in_background(self.serve, self.listener.accept()[0])

    def serve(self, client):
        upstream = dial(self.server.port)
        upstream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        upstream.sendall(self.header)
        hello = read_hello(client)
        for begin, end in itertools.pairwise([0, *self.cuts, len(hello)]):
            dial(self.server.port, alpn="h2").close()  # a later connection of the same loop
            upstream.sendall(hello[begin:end])
        in_background(pump, upstream, client)
        pump(client, upstream)


def read_hello(sock):
    header = sock.recv(5, socket.MSG_WAITALL)
    return header + sock.recv(int.from_bytes(header[3:], "big"), socket.MSG_WAITALL)


@test("priorities-cli-through-proxy", 240)
def cli_through_proxy(w):
    """The CLI's calls run on the CLI's loop, however late its ClientHello arrives."""
    s = start(w, 1, server='audit_log_enabled = true proxy_protocol_trusted_cidrs = ["127.0.0.1/32"]')
    laptop, proxy = Laptop(w).login(s), LateProxy(s)
    laptop.edit_context(addresses=[proxy.address])
    for proxy.header, proxy.cuts in itertools.product([b"", b"PROXY TCP4 192.0.2.7 192.0.2.1 5100 8081\r\n"],
                                                      [[], [1, 3, 5, 60]]):
        loops = json.loads(laptop.cli("debug", "tasks", "-output", "json"))["loops"]
        same("the loop of the call", [loop["name"] for loop in loops if "Tasks" in str(loop["tasks"])], ["api/1"])
    laptop.cli("entry", "count")
    s.wait_log("192.0.2.7:5100", 10)


@test("priorities-unfinished-hellos", 240)
def unfinished_hellos(w):
    """Clients that stop in the middle of the ClientHello are evicted for others, and free their descriptors."""
    s = start(w, 1, "--nofile=700")
    dial(s.port, alpn="h2").close()
    descriptors, held = s.descriptors(), []
    for i in range(700):
        held.append(dial(s.port, "127.0.%d.%d" % (1 + i // 250, 1 + i % 250)))
        held[-1].sendall(b"\x16\x03\x01\x02\x00\x01\x00")
        if i % 50 == 49:
            dial(s.port, alpn="h2").close()
    for sock in held:
        sock.close()
    until("the descriptors are free", lambda: s.descriptors() <= descriptors, 30)


def hello_after_outage(w, s, name):
    agent = w.agent(s, name, binary=lib.OUR_AGENT).start(s.cli("token", "generate").split()[1])
    s.stop()
    with socket.create_server(("127.0.0.1", s.port)) as listener:
        listener.settimeout(120)
        with listener.accept()[0] as sock:
            hello = read_hello(sock)
    agent.stop()
    s.start()
    return hello


@test("priorities-agent-asks", 240, slow=True)
def agent_asks(w):
    """trefoil-agent asks for an early handshake only if its SVID expires soon."""
    s = w.server(server=SETTINGS).start()
    check(b"trefoil-urgent-" in hello_after_outage(w, s, "short"), "an agent with ten minutes left did not ask")
    set_agent_ttl(w, s, "1h")
    same("an agent with an hour left asks", b"trefoil-urgent-" in hello_after_outage(w, s, "long"), False)


@test("priorities-status-of-large-fleet", 120)
def status_of_large_fleet(w):
    """The status of a large fleet takes the reattestable agents from the census, and agrees with a scan."""
    def figures():
        status = node.status()
        return status["reattestable_agents"], status["reattestable_agents_end"]
    plugin = 'NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }' % w.pop_authority()
    node = Node(w, "n1", plugins=plugin).start("-bootstrap")
    w.attest(node, "renews")
    for name in "a", "b":
        w.agent(node, name, pop=w.pop_certificate(name), binary=lib.OUR_AGENT).start().stop()
    scanned = figures()
    same("reattestable agents", scanned[0], 2)
    node.stop()
    node.env = {"TREFOIL_SET": "agents.large_fleet=0"}
    node.start()
    until("the census agrees", lambda: node.status()["quorum"] and figures() == scanned, 30)
