# SPDX-License-Identifier: Apache-2.0
"""One client uses up as much as it can of one resource of the server, and other clients are still served.

With MEASURE=1, the tests also print how long another agent waits for an SVID.
"""
import base64
import contextlib
import json
import os
import re
import resource
import select
import signal
import socket
import ssl
import time

import h2
import tcp_table
import wire
from cluster import Cluster
from greedy_clients import NO_RATE_LIMITS, Agent, Client, await_no_tasks, backlog, dial, encode, start
from lib import SANITIZED, TD, answer, check, create_entry, free_port, has, many_files, same, test, until
from logins import Laptop
from node_health import Disks
from plugins import Plugin

PORTS = """health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "%d" }
telemetry { Prometheus { host = "127.0.0.1" port = %d } }"""
ENDPOINT = 'federation { bundle_endpoint { address = "127.0.0.1" port = %d profile "https_spiffe" {} } }'
GREEDY = "127.0.0.2"
INVALID, DENIED, EXHAUSTED, UNAUTHENTICATED = 3, 7, 8, 16


def b64(text):
    return base64.b64encode(text.encode()).decode()


def get(sock, target):
    """Sends a request and keeps the connection open. Returns the response's status line."""
    sock.sendall(b"GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n" % target.encode())
    with sock.makefile("rb") as response:
        status, length = response.readline().decode().strip(), 0
        while line := response.readline().strip():
            if line.lower().startswith(b"content-length:"):
                length = int(line.split(b":")[1])
        response.read(length)
    return status


@test("shares-descriptors", 240, slow=True)
def descriptors(w):
    """With 256 descriptors, forgotten connections to any listener leave all listeners and the data directory usable."""
    many_files()
    health, metrics, endpoint = free_port(), free_port(), free_port()
    s = start(w, 2, "--nofile=256", server=ENDPOINT % endpoint, top=PORTS % (health, metrics))
    greedy, other = Agent(w, s, "greedy"), Agent(w, s, "other")
    until("the server is ready", lambda: "200" in get(dial(health), "/ready"), 20)

    def admin(sends):
        sock = socket.socket(socket.AF_UNIX)
        sock.connect(s.sock)
        with contextlib.suppress(OSError):  # already evicted
            sock.sendall(sends)
        return sock

    def keep_alive(port, target, alpn=None):
        sock = dial(port, GREEDY, alpn)
        get(sock, target)
        return sock

    def active_agent():
        link = s.link(greedy.identity)
        answer(link.call("Bundle.GetBundle", [{}]))
        return link

    with h2.Peer(s) as peer:
        half_call = h2.PREFACE + h2.settings() + h2.frame(h2.HEADERS, h2.END_HEADERS, 1, peer.fields(
            "/spire.api.server.entry.v1.Entry/ListEntries"))
    floods = {
        "admin socket, silent": (600, lambda: admin(b"")),
        "admin socket, idle": (600, lambda: admin(h2.PREFACE + h2.settings())),
        "admin socket, unfinished calls": (300, lambda: admin(half_call)),
        "bundle endpoint, HTTP/1.1": (181, lambda: keep_alive(endpoint, "/", "http/1.1")),
        "bundle endpoint, HTTP/2": (181, lambda: dial(endpoint, GREEDY, "h2")),
        "health checks": (300, lambda: keep_alive(health, "/live")),
        "metrics": (300, lambda: dial(metrics, GREEDY)),
        "API, anonymous": (300, lambda: dial(s.port, GREEDY)),
        "API, one agent": (150, active_agent),
    }
    partner, held = dial(endpoint, alpn="http/1.1"), []
    for name, (n, connect) in floods.items():
        same("the partner's connection before " + name, get(partner, "/"), "HTTP/1.1 200 OK")
        asked = time.monotonic()
        for _ in range(n):
            held.append(connect())  # all earlier floods stay open
            if time.monotonic() > asked + 20:  # on a busy machine, a flood can outlast the idle timeout of a minute
                same("the partner's connection during " + name, get(partner, "/"), "HTTP/1.1 200 OK")
                asked = time.monotonic()
        other.gets_svid(name)
        has(name, s.cli("token", "generate"), "Token: ")
        for port, alpn, path in (health, None, "/ready"), (metrics, None, "/metrics"), (endpoint, "http/1.1", "/"):
            with dial(port, alpn=alpn) as sock:  # in absolute form, as a forward proxy sends it
                same("%s: %s" % (name, path), get(sock, "http://localhost:%d%s" % (port, path)), "HTTP/1.1 200 OK")
    check("Cannot accept new connections" not in s.log(), "the descriptors ran out")
    has("the log", s.log(), 'listener="admin socket"', 'listener="bundle endpoint"', "listener=metrics")
    for connection in held:
        connection.close()


def cap_memory(s, spare):
    """Limits the address space of the running server. A sanitizer's build cannot run under such a limit."""
    if not SANITIZED:
        with open("/proc/%d/statm" % s.pid) as statm:
            limit = int(statm.read().split()[0]) * resource.getpagesize() + spare
        resource.prlimit(s.pid, resource.RLIMIT_AS, (limit, limit))


@test("shares-memory", 300, slow=True)
def memory(w):
    """With little memory, the server outlives an agent that reads nothing or sends requests that decode large."""
    s = start(w, 2)
    greedy, other = Agent(w, s, "greedy"), Agent(w, s, "other")
    greedy.add_entries(520, 16)  # 1.7 MiB, and more than one page of a sync
    # The stacks of the waiting calls take up to 240 MiB of address space, and malloc reserves 64 MiB at a time.
    # The check of the peak memory below is the tighter one.
    cap_memory(s, 450 << 20)
    all_ids = {"ids": ["%d" % i for i in range(100)]}  # so many make the handler load all entries

    def unread(client, n=1000):
        client.burst("Entry.GetAuthorizedEntries", {}, n)

    def idle_syncs(client):
        for stream in client.burst("Entry.SyncAuthorizedEntries", {}, 60, end=False):
            client.send(h2.frame(h2.DATA, 0, stream, encode("Entry.SyncAuthorizedEntries", all_ids)))

    def empty_audiences(client):
        client.burst("SVID.NewJWTSVID", {}, 900)  # the large request waits behind these for the rate limit
        client.begin("SVID.NewJWTSVID", h2.message(b"\x12\0" * 1000000))

    def refusals():
        return len(re.findall("Queued requests use too much memory", s.log()))

    for name, connections, flood in (("six connections that read nothing", 6, unread),
                                     ("200 connections that read nothing", 200, lambda client: unread(client, 2)),
                                     ("idle sync streams", 4, idle_syncs),
                                     ("requests that decode large", 4, empty_audiences)):
        clients = [Client(s, greedy.identity, window=0) for _ in range(connections)]
        for client in clients:
            with contextlib.suppress(OSError):  # evicted
                flood(client)
        other.gets_svid(name)
        if flood is unread:
            for client in clients:
                while not client.headers:
                    client.read()
                client.catch_up()
            check(sum(len(client.headers) for client in clients) <= 30, "too many responses were built")
            same("refusals while waiting is enough", refusals(), 0)
            clients[0].send(h2.settings(window=1 << 30))  # it reads again, and its calls continue
            same("a call that had to wait", clients[0].status(clients[0].streams[12]), (0, ""))
        else:
            until("the server reports the shortage", refusals, 30)
            other.gets_svid(name + ", later")
        for client in clients:
            client.close()
        for method in "AuthorizedEntries", "NewJWTSVID":
            await_no_tasks(s, method)

    with Client(s, local=True) as admin:
        for method, items in (("Entry.BatchDeleteEntry", 2000000), ("Entry.BatchCreateEntry", 140000),
                              ("Bundle.BatchSetFederatedBundle", 140000),
                              ("TrustDomain.BatchDeleteFederationRelationship", 140000)):
            code, text = admin.status(admin.begin(method, h2.message(b"\x0a\0" * items)))
            same(method, code, EXHAUSTED)
            has(method, text, "the batch has %d items" % items, "smaller batches")
    check(SANITIZED or s.rss(peak=True) < 256 << 10, "peak memory: %d MiB" % (s.rss(peak=True) >> 10))
    greedy.gets_svid("the greedy agent, afterwards")


@test("shares-large-sync")
def large_sync(w):
    """An agent whose entries exceed its memory quota still gets all of them, in the steps that a stock agent takes."""
    s = start(w, 2, env={"TREFOIL_SET": "quota.agent_memory=%d" % (512 << 10)})
    agent = Agent(w, s, "agent")
    agent.add_entries(1000, 4)
    method = "Entry.SyncAuthorizedEntries"
    with Client(s, agent.identity, window=1 << 30) as client:
        stream = client.next_stream()
        client.open(stream, method)

        def exchange(request, field):
            client.send_message(stream, encode(method, request), end=False)
            ids, page = [], {"more": True}
            while page.get("more"):
                body = client.bodies.get(stream, b"")
                end = 5 + int.from_bytes(body[1:5], "big")
                if len(body) < end:
                    check(stream not in client.ended, "the sync failed: %s" % client.headers.get(stream))
                    client.read()
                    continue
                page, client.bodies[stream] = wire.decode(wire.METHODS[method][2], body[5:end]), body[end:]
                ids += [item["id"] for item in page.get(field, [])]
            return ids

        ids = exchange({}, "entry_revisions")
        same("revisions", len(ids), 1001)
        for at in range(0, len(ids), 500):
            same("entries", exchange({"ids": ids[at:at + 500]}, "entries"), sorted(ids[at:at + 500]))


@test("shares-cpu", 300, slow=True)
def cpu(w):
    """On a single loop, an agent is served long before the queued work of another client is done."""
    admin_id = "spiffe://%s/admin" % TD
    s = start(w, 1, server='%s admin_ids = ["%s"]' % (NO_RATE_LIMITS, admin_id))
    greedy, other, admin = Agent(w, s, "greedy"), Agent(w, s, "other"), w.mint(s, "admin", admin_id)
    greedy.add_entries(2000)
    for identity, method, request, n in ((greedy.identity, "Entry.GetAuthorizedEntries", {"output_mask": {}}, 1000),
                                         (admin, "Entry.ListEntries", {"output_mask": {}}, 1000),
                                         (greedy.identity, "SVID.BatchNewX509SVID", {"params": [greedy.item] * 40}, 3)):
        clients = [Client(s, identity) for _ in range(2 if n > 3 else 100)]
        for client in clients:
            client.catch_up()
        s.freeze()  # so that all requests arrive at once
        for client in clients:
            client.burst(method, request, n)
        os.kill(s.pid, signal.SIGCONT)
        other.gets_svid(method)
        running = s.cli("debug", "tasks").count(method.split(".")[1])
        check(running > 0, "%s: the other agent had to wait for all calls" % method)
        for client in clients:
            client.close()
        await_no_tasks(s, method.split(".")[1])


def client_hello():
    output = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        wire.tls_context(None).wrap_bio(ssl.MemoryBIO(), output).do_handshake()
    return output.read()


@test("shares-handshakes", 240)
def handshakes(w):
    """A connection from another address passes the connections with which one address has filled the queue."""
    many_files()
    s = start(w, 1)
    other = Agent(w, s, "other")
    hello = client_hello()
    s.freeze()
    flood = [dial(s.port, GREEDY) for _ in range(1000)]
    last = dial(s.port)
    for sock in flood + [last]:
        sock.sendall(hello)
    os.kill(s.pid, signal.SIGCONT)
    last.recv(1)
    answered = select.poll()
    for sock in flood:
        answered.register(sock, select.POLLIN)
    check(len(answered.poll(0)) < len(flood), "the other address had to wait for all handshakes")
    other.gets_svid("1,000 handshakes")


@test("shares-handshake-reserve", 240, slow=True)
def handshake_reserve(w):
    """Connections that wait for a handshake do not keep later ones in the kernel's backlog, which has no priorities."""
    many_files()
    s = start(w, 1, "--nofile=1024", env={"TREFOIL_SET": "serve.handshakes_in_a_round=0"})
    s.freeze()
    flood, other = [dial(s.port, GREEDY) for _ in range(2000)], dial(s.port)
    closed = select.poll()
    for sock in flood + [other]:
        closed.register(sock, select.POLLRDHUP)
    check(backlog(s.port) > len(flood), "the kernel has not queued all connections")
    os.kill(s.pid, signal.SIGCONT)
    until("the server has accepted all connections", lambda: backlog(s.port) == 0, 60)
    gone = {fd for fd, _ in closed.poll(0)}
    check(flood[1].fileno() in gone, "the oldest connection of the flood is still open")
    check(other.fileno() not in gone, "the connection from another address was closed")


@test("shares-handshake-drain", 240, slow=True)
def handshake_drain(w):
    """A node that stops serving closes most of a long queue without a handshake."""
    many_files()
    s = start(w, 1, env={"TREFOIL_SET": "serve.handshakes_in_a_round=0"})
    hello, flood = client_hello(), [dial(s.port) for _ in range(600)]
    for sock in flood:
        sock.sendall(hello)
    until("the server has accepted all connections", lambda: backlog(s.port) == 0, 60)
    os.kill(s.pid, signal.SIGTERM)
    answered = 0
    for sock in flood:
        with sock, contextlib.suppress(ConnectionResetError):
            answered += len(sock.recv(1))
    check(0 < answered <= 128, "the server started %d handshakes" % answered)
    same("exit status", s.exit_code(30), 0)


def hang_renewals(w, limits):
    """Starts a server whose disk hangs while the renewals of two new connections wait."""
    disks = Disks(w)
    s = start(w, 1, env={**disks.env("server"), "TREFOIL_SET": "first_writes.many=2," + limits})
    agent = Agent(w, s, "agent")
    login = Laptop(w).login(s)
    renewal = {"params": {"csr": w.csr("renewal")[0]}}
    disks.order(s, "h")
    s.clients = [Client(s, agent.identity) for _ in range(2)]
    for client in s.clients:
        client.burst("Agent.RenewAgent", renewal, 1)
    until("both renewals are late", lambda: len(re.findall(r"RenewAgent +\d{3,} ms", s.cli("debug", "tasks"))) == 2, 20)
    return s, agent, login, disks


@test("shares-handshake-pause", 240, slow=True)
def handshake_pause(w):
    """While the writes of new connections are behind, only the CLI gets a handshake."""
    s, agent, login, disks = hang_renewals(w, "first_writes.stopped_ms=600000")
    waiting = dial(s.port)
    waiting.sendall(client_hello())
    has("the later connection of the CLI", login.cli("debug", "tasks"), "RenewAgent")
    check(not select.select([waiting], [], [], 0)[0], "the server started a handshake during the pause")
    disks.order(s, "0")
    check(waiting.recv(1), "the server closed the waiting connection")
    agent.gets_svid("after the pause")


@test("shares-handshake-hung-writes", 240, slow=True)
def handshake_hung_writes(w):
    """Writes that have stopped do not keep new connections from a signature."""
    s, agent, _, disks = hang_renewals(w, "first_writes.stopped_ms=1000")
    agent.gets_svid("while the disk hangs")
    same("waiting renewals", s.cli("debug", "tasks").count("RenewAgent"), 2)
    disks.order(s, "0")


@test("shares-peer-port", 240, slow=True)
def peer_port(w):
    """A member reconnects through a backlog of silent connections to the peer port, and the cluster writes again."""
    many_files()
    c = Cluster(w)
    flooded, returning, down = c.nodes
    returning.kill()
    down.kill()
    flooded.freeze()
    flood = [dial(flooded.peer_port, GREEDY) for _ in range(2000)]
    check(backlog(flooded.peer_port) >= len(flood), "the kernel has not queued all connections")
    returning.spawn()
    until("the member waits behind the flood", lambda: backlog(flooded.peer_port) > len(flood), 30)
    os.kill(flooded.pid, signal.SIGCONT)
    until("the cluster writes", lambda: returning.cli("token", "generate", code=None)[0] == 0, 60)
    check(len(tcp_table.inodes(flooded.pid)) < 200, "the node keeps the flood's connections")
    flooded.wait_log("the listener has too many connections", 10)


def revision(s):
    link = s.link()
    answer(link.call("Agent.CreateJoinToken", [{"ttl": 60}]))
    link.close()
    return next(int(value) for name, value in link.headers.items() if "revision" in name)


@test("shares-writes", 240, slow=True)
def writes(w):
    """Calls that change nothing cause no write, and a single write passes the rest of a large batch."""
    s = start(w, 2, server=NO_RATE_LIMITS)
    agent = Agent(w, s, "agent")
    create_entry(s, "downstream", agent.id, "a:b", more=["-downstream"])
    downstream = w.mint(s, "downstream", "spiffe://%s/downstream" % TD)
    key = dict(s.call("Bundle.GetBundle")["jwt_authorities"][0], key_id="downstream")
    for who, method, request in ((agent.identity, "Agent.PostStatus", {"agent_version": "1.15.0"}),
                                 (agent.identity, "Agent.PostStatus", {"agent_version": "1.15.1"}),
                                 (downstream, "Bundle.PublishJWTAuthority", {"jwt_authority": key})):
        before = revision(s)
        first = s.call(method, request, who)
        same(method + ": writes of the first call", revision(s) - before - 1, 1)
        with Client(s, who) as client:
            same(method, {client.status(stream) for stream in client.burst(method, request, 19)}, {(0, "")})
        same(method + ": a repeated response", s.call(method, request, who), first)
        same(method + ": writes of 20 repetitions", revision(s) - before - 2, 1)

    def count():
        return s.call("Entry.CountEntries")["count"]

    entries = [{"spiffe_id": {"trust_domain": TD, "path": "/%d" % i}, "selectors": [{"type": "a", "value": "b"}],
                "parent_id": {"trust_domain": TD, "path": "/node"}} for i in range(40000)]
    batch, before = encode("Entry.BatchCreateEntry", {"entries": entries}), count()
    with Client(s, local=True) as admin:
        admin.begin("Entry.BatchCreateEntry", batch)
        while count() == before:  # `until` would pause for longer than the batch takes
            pass
        agent_link = s.link(agent.identity)
        began = time.monotonic()
        answer(agent_link.call("Agent.PostStatus", [{"agent_version": "1.16.0"}]))
        if os.environ.get("MEASURE"):
            print("     a write during a batch of 40,000 entries: %.0f ms" % (1000 * (time.monotonic() - began)))
    await_no_tasks(s, "BatchCreateEntry")
    check(count() < before + len(entries), "the write waited for the whole batch, or the batch was not canceled")


def attestation(kind, payload, csr):
    return {"params": {"data": {"type": kind, "payload": b64(payload)}, "params": {"csr": csr}}}


@test("shares-rate-limits", 240, slow=True)
def rate_limits(w):
    """With the default rate limits, a neighbor behind the same address uses up nothing of another agent's share."""
    s = start(w, 2, plugins='NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }' % w.pop_authority())
    greedy, other = Agent(w, s, "greedy"), Agent(w, s, "other")
    csr, spent = other.item["csr"], greedy.id.rsplit("/", 1)[1]

    def in_time(method, request, identity=None):
        """The deadline is shorter than the neighbor's queue would take at the limited rate."""
        link = s.link(identity or "tcp")
        result = link.call(method, [request], [("grpc-timeout", "20S")])
        link.close()
        return result

    with Client(s, greedy.identity) as client:
        for _ in range(40):  # 20,000 SVIDs; the items are empty, which saves the test their signatures
            client.burst("SVID.BatchNewX509SVID", {"params": [{}] * 500}, 1)
        client.catch_up()
        same("the same agent", in_time("SVID.BatchNewX509SVID", {"params": [{}]}, greedy.identity)[1], EXHAUSTED)
        answer(in_time("SVID.BatchNewX509SVID", {"params": [other.item]}, other.identity), "another agent")
        other.gets_svid("20,000 SVIDs")

    for name, attempts, drains in (("a spent join token", [("join_token", spent)] * 40, False),
                                   ("invented join tokens", [("join_token", "t%d" % i) for i in range(100)], False),
                                   ("a rejected certificate", [("x509pop", "{}")] * 40, False),
                                   ("rejected certificates", [("x509pop", "%d" % i) for i in range(40)], True)):
        token = s.call("Agent.CreateJoinToken", {"ttl": 600})["value"]
        with Client(s) as client:
            for kind, payload in attempts:
                client.burst("Agent.AttestAgent", attestation(kind, payload, csr), 1, grpc_timeout="60S")
            same(name, client.status(client.streams[0])[0], INVALID)
            if drains:  # each failure returns its token, so the queue ends within the deadline
                same(name, {client.status(stream)[0] for stream in client.streams}, {INVALID})
            began = time.monotonic()
            answer(in_time("Agent.AttestAgent", attestation("join_token", token, csr)), "a new agent after " + name)
            if os.environ.get("MEASURE"):
                print("     an attestation after attempts with %s: %.0f ms" % (name, 1000 * (time.monotonic() - began)))

    tokens = [s.call("Agent.CreateJoinToken", {"ttl": 600})["value"] for _ in range(40)]
    with_nul = attestation("join_token", tokens[0] + "\0x", csr)
    same("a token followed by a NUL", in_time("Agent.AttestAgent", with_nul)[1:3],
         (INVALID, "failed to attest: join token does not exist or has already been used"))
    with Client(s) as client:  # successful attestations are still limited to one a second
        for token in tokens:
            client.burst("Agent.AttestAgent", attestation("join_token", token, csr), 1, grpc_timeout="20S")
        same("the 40th valid token", client.status(client.streams[-1])[0], EXHAUSTED)
        same("the token that was sent with a NUL", client.status(client.streams[0]), (0, ""))

    fleet = [Client(s, source=GREEDY) for _ in range(10)]  # 1,000 agents behind a load balancer
    for i, client in enumerate(fleet * 100):
        client.burst("Agent.AttestAgent", attestation("x509pop", "agent %d" % i, csr), 1)
    codes = [client.status(stream)[0] for client in fleet for stream in client.streams]
    check(codes.count(EXHAUSTED) > 0 and codes.count(INVALID) >= 60, "all of the fleet was queued, or too little")
    for client in fleet:
        client.close()


@test("shares-log-lines")
def log_lines(w):
    """An agent cannot fill the log, not even by connecting again, and the failures of others are still logged."""
    s = start(w, 2, server=NO_RATE_LIMITS)
    greedy, other = Agent(w, s, "greedy"), Agent(w, s, "other")
    mark, began = s.mark(), time.monotonic()
    with Client(s, greedy.identity) as client:
        client.status(client.begin("SVID.BatchNewX509SVID", encode("SVID.BatchNewX509SVID", {
            "params": [{"entry_id": "\u00e9" * 200000, "csr": "AAAA"}]})))
    for method, request in (("SVID.BatchNewX509SVID", {"params": [{}] * 20}), ("SVID.NewJWTSVID", {"entry_id": "x"}),
                            ("Entry.ListEntries", {}), ("Bundle.GetFederatedBundle", {"trust_domain": "!"}),
                            ("Agent.RenewAgent", {"params": {"csr": "AAAA"}})):
        with Client(s, greedy.identity) as client:
            for stream in client.burst(method, request, 200):
                client.status(stream)
    lines = [line for line in s.log(mark).splitlines() if "caller_id=" in line and "level=debug" not in line]
    check(100 <= len(lines) <= 102 + 5 * (time.monotonic() - began), "%d lines" % len(lines))
    check(max(map(len, lines)) < 4000 and "\ufffd" not in "".join(lines), "a long value is not cut properly")
    s.link(other.identity).call("SVID.NewJWTSVID", [{"entry_id": "x"}])
    has("the log", s.log(mark), 'caller_id="%s"' % other.id, "suppressing most of their log lines")


@test("shares-plugin", slow=True)
def plugin(w):
    """A plugin gets only a few calls of one agent at a time, so the calls of another agent do not queue behind them."""
    composer = Plugin(w, "CredentialComposer")
    s = start(w, 2, plugins=composer.block)
    greedy, other = Agent(w, s, "greedy"), Agent(w, s, "other")
    composer.go_wrong("hang ComposeWorkloadJWTSVID")
    with Client(s, greedy.identity) as client:
        client.burst("SVID.NewJWTSVID", {"entry_id": greedy.entry, "audience": ["a"]}, 200)
        until("the plugin is busy", lambda: len(composer.calls("ComposeWorkloadJWTSVID")) >= 32, 10)
        other.gets_svid("200 calls to a hung plugin")
        same("calls that reached the plugin", len(composer.calls("ComposeWorkloadJWTSVID")), 32)


@test("shares-streams-end", 240, slow=True)
def streams_end(w):
    """A stream or a long poll ends when its caller's certificate expires, or when its caller loses its right."""
    operator_id = "spiffe://%s/operator" % TD
    short = w.server("short", home="short", env={"TREFOIL_SET": "news.wait_ms=3600000"},
                     server='agent_ttl = "6s" ' + NO_RATE_LIMITS).start()
    started = time.time()
    admins = 'admin_ids = ["%s"]' % operator_id
    s = Cluster(w, 1, env={"TREFOIL_SET": "news.wait_ms=3600000"}, server=admins, cluster=admins).nodes[0]

    def watch(server, identity):
        """Returns a function that checks that an open sync stream and a long poll both end."""
        client = Client(server, identity)
        sync = client.next_stream()
        client.open(sync, "Entry.SyncAuthorizedEntries")
        first = client.burst("News.Await", {}, 1)[0]
        same("the first poll", client.status(first), (0, ""))
        mark = wire.decode("News", client.bodies[first][5:])
        poll = client.burst("News.Await", {"mark": mark["mark"]}, 1)[0]
        client.catch_up()

        def check_end(why, code):
            same(why + ": the sync stream", client.status(sync)[0], code)
            client.status(poll)
            client.close()
        return check_end

    # Only a server that has run for the SVID's whole lifetime gives a final denial. The SVID begins at a full second.
    until("the server has run for a second", lambda: time.time() > started + 1, 5)
    expiry = watch(short, w.attest(short, "expiring")[0])
    for verb in "ban", "evict":
        identity, agent_id = w.attest(s, verb)
        check_end = watch(s, identity)
        s.cli("agent", verb, "-spiffeID", agent_id)
        check_end(verb, DENIED)

    def authority(verb, *words):
        out = s.cli("localauthority", "x509", verb, *words, "-output", "json")
        return next(iter(json.loads(out).values()))["authority_id"]

    identity, old = w.attest(s, "revoked")[0], authority("show")
    check_end = watch(s, identity)
    activate = ["localauthority", "x509", "activate", "-authorityID", authority("prepare")]
    until("the new CA may sign", lambda: s.cli(*activate, code=None)[0] == 0, 30)
    csr, key = w.csr("renewed")
    chain = s.call("Agent.RenewAgent", {"params": {"csr": csr}}, identity)["svid"]["cert_chain"]
    s.call("Entry.GetAuthorizedEntries", who=(w.save_chain("renewed", chain), key))
    authority("taint", "-authorityID", old)
    authority("revoke", "-authorityID", old)
    check_end("a replaced certificate of a revoked CA", UNAUTHENTICATED)

    downstream_id = "spiffe://%s/downstream" % TD
    create_entry(s, "downstream", operator_id, "a:b", more=["-downstream"])
    downstream = Client(s, w.mint(s, "downstream", downstream_id, ttl=5))
    operator = w.mint(s, "operator", operator_id, ttl=5)
    idle = Client(s, operator)
    with Client(s, operator) as client:
        save, restore, wait = (client.next_stream() for _ in range(3))
        client.open(save, "/trefoil.cluster.v1.Cluster/SnapshotSave")
        client.open(restore, "/trefoil.cluster.v1.Cluster/SnapshotRestore")
        client.open(wait, "/trefoil.cluster.v1.Cluster/Wait", grpc_timeout="1H")
        client.send_message(wait, h2.message(b"\x18\x09"))  # for 9 members
        for name, stream in ("wait", wait), ("snapshot save", save), ("snapshot restore", restore):
            code, text = client.status(stream)
            has("an administrator's " + name, text, "the caller's certificate has expired")
            same("an administrator's " + name, code, UNAUTHENTICATED)
    for client, method in (idle, "Entry.ListEntries"), (downstream, "Bundle.PublishJWTAuthority"):
        same(method + " on an open connection", client.status(client.burst(method, {}, 1)[0])[0], UNAUTHENTICATED)
        while client.goaway is None:
            client.read()
        client.close()
    expiry("expiry", DENIED)
