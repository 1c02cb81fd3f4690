# SPDX-License-Identifier: Apache-2.0
"""Clients that hold on to what they open. Most of them show no certificate, and come from addresses of their own (127.0.0.2, ...): agents, the
admin's socket and new callers are served meanwhile, the server's memory has an end, and all is given back."""
import contextlib, re, socket, threading, select

from cluster import *
from fleet import Balancer
from h2 import *
from lib import *
from named_figures import emit

ATTEST = "/" + wire.METHODS["Agent.AttestAgent"][0]
EVIL = ("127.0.0.2", "127.0.0.3")


def started(w, files=None, **more):
    """files: the most descriptors that it may have."""
    s = w.server(**more)
    if files:
        s.argv = ["prlimit", "--nofile=%d" % files] + s.argv
    s.start()
    s.cli("entry", "create", "-spiffeID", "spiffe://example.org/x", "-parentID", "spiffe://example.org/y", "-selector", "a:b")
    return s


class Others:
    """Those who must notice nothing: an agent that renews, the admin's commands, somebody new who asks for the bundle; one after the other, until the
    end of the block, and each at least `least` times."""

    def __init__(self, w, s, least=3):
        self.s, self.least, self.n, self.problem, self.over = s, least, 0, None, False
        self.agent, self.id = w.attest(s, "healthy")
        self.csr = w.csr("renewed")[0]
        self.thread = threading.Thread(target=self.go_on, daemon=True)

    def round(self):
        answer(self.s.link(self.agent).call("Agent.RenewAgent", [{"params": {"csr": self.csr}}]), "RenewAgent")
        same("entry count", self.s.cli("entry", "count"), "1 registration entry\n")
        same("GetBundle", self.s.call("Bundle.GetBundle", {"output_mask": {}}, "tcp"), {"trust_domain": TD})

    def go_on(self):
        while not self.problem and not (self.over and self.n >= self.least):
            try:
                self.round()
                self.n += 1
                time.sleep(0 if LONG else 0.2)  # input: the pace of these callers
            except Exception as e:
                self.problem = "%s: %s" % (type(e).__name__, e)

    def __enter__(self):
        self.round()
        self.thread.start()
        return self

    def __exit__(self, kind, *_):
        self.over = True
        self.thread.join(60 * PATIENCE)
        if kind is None:
            check(not self.problem, "others were not served: %s" % self.problem)
            check(not self.thread.is_alive(), "others wait for an answer")


class Upstream:
    host = "127.0.0.1"

    def __init__(self, port):
        self.port = port


def warns_once(s, caller, limit, began):
    """The log says that this limit was reached, and repeats that at most once a minute."""
    lines = until("a warning", lambda: re.findall(r'msg="%s".*callers="%s"' % (limit, caller), s.log()), 10)
    check(len(lines) <= 1 + (time.monotonic() - began) // 60, "%d warnings" % len(lines))


def flood(s, streams, source, pieces=()):
    """A connection without a certificate, and on it so many calls, each with these pieces of a message that never becomes whole."""
    p = Peer(s, True, source=source, timeout=30 * PATIENCE)
    fields = p.fields(ATTEST)
    p.send(b"".join(frame(HEADERS, END_HEADERS, i, fields) + b"".join(frame(DATA, 0, i, piece) for piece in pieces) for i in range(1, 2 * streams, 2)))
    return p


def back(s, rss, descriptors, mib=40):
    until("descriptors come back", lambda: s.descriptors() <= descriptors + 2, 30)
    if not SANITIZED:
        until("memory comes back", lambda: s.rss() < rss + mib * 1024, 60, (lambda: False, ""))


@test("limits-silent-calls", 200, slow=True)
def silent_calls(w):
    """21 connections with 1,000 attestations each that say nothing: they cost no task and no place in a queue, and end after 10 seconds."""
    s, began = started(w), time.monotonic()
    with Others(w, s):
        rss, descriptors = s.rss(), s.descriptors()
        peers = [flood(s, 1000, EVIL[i % 2]) for i in range(21)]
        with Peer(s, True, timeout=60 * PATIENCE) as p:  # of few calls each has its answer
            p.open(1, "Agent.AttestAgent")
            same("a call without a message", p.status(1), (4, "timed out waiting for the request message"))
        tasks = s.cli("debug", "tasks")
        check(tasks.count("AttestAgent") < 5, "silent calls have tasks:\n" + tasks[:2000])
        warns_once(s, "without certificate", "Aborting calls that sent no request message in time", began)
    for p in peers:
        p.close()
    back(s, rss, descriptors)


@test("limits-half-messages", 200, slow=True)
def half_messages(w):
    """Messages without their last byte, from many connections: the memory for all of them has an end, and who takes the most has to go."""
    # The unfinished calls must not time out before they have used up the memory.
    s, began = started(w, env={"TREFOIL_SET": "anonymous.message_ms=3600000"}), time.monotonic()
    with Others(w, s):
        rss, descriptors, peak, peers = s.rss(), s.descriptors(), 0, []
        with Peer(s, True) as p:
            p.open(1, "Bundle.GetBundle")
            p.send_message(1, message(b"", length=300 << 10), end=False)
            same("a message that nobody without a certificate has to send", p.status(1), (8, "grpc: received message larger than max (307200 vs. 262144)"))
        for i in range(30):
            try:
                peers.append(flood(s, 100, EVIL[i % 2], [message(bytes(16000), length=250 << 10)] + [bytes(16000)] * 3))
            except OSError:
                pass  # it had to go
            peak = max(peak, s.rss())
        check(SANITIZED or peak - rss < 200 * 1024, "memory grew by %d MiB" % ((peak - rss) >> 10))
        warns_once(s, "without certificate", "Queued requests use too much memory; rejecting the largest requests",
                   began)
    for p in peers:
        p.close()
    back(s, rss, descriptors)


@test("limits-header-lists", 200, slow=True)
def header_lists(w):
    """Headers that cost a byte on the wire and kilobytes here: the same memory counts them."""
    s = started(w)
    with Others(w, s):
        rss, descriptors, peak, peers = s.rss(), s.descriptors(), 0, []
        for i in range(60):
            p = Peer(s, True, source=EVIL[i % 2], timeout=30 * PATIENCE)
            peers.append(p)
            big = b"\x40" + bytes([4]) + b"x-aa" + b"\x7f\xe1\x1e" + b"v" * 4000  # goes into the table of HPACK as its first entry: then it is one byte
            try:
                p.send(frame(HEADERS, END_HEADERS, 1, p.fields(ATTEST) + big))
                p.send(b"".join(frame(HEADERS, END_HEADERS, 2 * n + 3, p.fields(ATTEST) + b"\xbe" * 3) for n in range(300)))
            except OSError:
                pass
            peak = max(peak, s.rss())
        check(SANITIZED or peak - rss < 200 * 1024, "memory grew by %d MiB" % ((peak - rss) >> 10))
    for p in peers:
        p.close()
    back(s, rss, descriptors)


def dial_idle(s, n, sources, hello=b""):
    """Connections that say nothing, or begin a handshake and stop."""
    held = []
    for i in range(n):
        c = socket.socket()
        c.setsockopt(socket.IPPROTO_IP, 24, 1)  # IP_BIND_ADDRESS_NO_PORT: the port is chosen by all four
        c.bind((sources[i % len(sources)], 0))
        c.settimeout(30 * PATIENCE)
        c.connect(("127.0.0.1", s.port))
        if hello and i % 2:
            c.sendall(hello)
        held.append(c)
    return held


@test("limits-idle-connections", 200, slow=True)
def idle_connections(w):
    """More connections than the process may open files: the quiet ones make room, and the log and its files do not notice."""
    many_files()
    s = started(w, files=1024)
    with Others(w, s):
        descriptors = s.descriptors()
        held = dial_idle(s, 3000, EVIL, b"\x16\x03\x01\x02\x00\x01\x00")
        check(s.descriptors() < 900, "it keeps %d descriptors" % s.descriptors())
        for _ in range(20):
            s.cli("token", "generate")
    for c in held:
        c.close()
    until("descriptors come back", lambda: s.descriptors() <= descriptors + 2, 30)


@test("limits-burst")
def burst(w):
    """More connections at one moment than it may open files, and the thread that accepts is faster than those that greet: descriptors never run out."""
    many_files()
    s = started(w, files=800)
    s.freeze()
    for thread in os.listdir("/proc/%d/task" % s.pid):
        os.sched_setaffinity(int(thread), [min(os.sched_getaffinity(0))])
    with contextlib.suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, s.pid, -20)
    held = dial_idle(s, 1000, EVIL)
    os.kill(s.pid, signal.SIGCONT)
    s.serves()
    s.stop()
    check("Cannot accept new connections" not in s.log(), "%d connections have taken all descriptors" % len(held))


@test("limits-burst-with-input")
def burst_with_input(w):
    """Connections whose input the server has not read yet do not keep other addresses out."""
    many_files()
    s = started(w, files=700)
    s.freeze()

    def flood_of(n):
        held = dial_idle(s, n, EVIL)
        for c in held:
            c.sendall(b"\x16\x03\x01\x02\x00\x01\x00")
        return held
    held, others = flood_of(650), select.poll()
    for _ in range(20):
        held += dial_idle(s, 1, ["127.0.0.1"])
        others.register(held[-1], select.POLLIN)
        held += flood_of(10)
    os.kill(s.pid, signal.SIGCONT)
    s.serves()  # this connection is accepted after all others
    same("closed connections of the other address", others.poll(0), [])


def quantile(times, part):
    return sorted(times)[int(part * len(times))]


def besieged(w, s, goes_on):
    """While siege.py holds its connections to `s`, a stock agent renews, admin commands succeed, and memory is bounded.

    For docs/reference/performance.md, this also prints how long the commands take at `s` and at an idle server.
    """
    seconds = float(os.environ.get("SIEGE_SECONDS", 30 if LONG else 5))
    token = s.call("Agent.CreateJoinToken", {"ttl": 600, "agent_id": {"trust_domain": TD, "path": "/node"}})["value"]
    agent = w.agent(s).start(token)
    calm = w.server("calm", home="calm").start()
    rss, descriptors, took, peak = s.rss(), s.descriptors(), {s: [], calm: []}, 0
    rotated = "Successfully rotated agent SVID"
    siege = Process(w, "siege", ["nice", "-n", "5", sys.executable, HERE + "/siege.py", str(s.port), str(seconds + 3600)])
    siege.spawn()
    siege.wait_log("all stand", 120)
    renewals, end = agent.log().count(rotated), time.monotonic() + seconds

    def ask():
        nonlocal peak
        for asked in took:  # in turn: what else the machine does holds up both
            began = time.monotonic()
            asked.cli("entry", "count")
            took[asked].append(time.monotonic() - began)
        peak = max(peak, s.rss())
        goes_on()
        return time.monotonic() > end and agent.log().count(rotated) > renewals
    until("the agent renews during the siege", ask, seconds + 30, (lambda: not agent.alive(), agent.log))
    check(siege.alive(), "siege.py has exited")
    siege.kill()
    for name, server in ("besieged", s), ("calm", calm):
        print("     entry count, %s: %d times, median %.0f ms, 99 of 100 within %.0f, all within %.0f" % (
            name, len(took[server]), *(1000 * quantile(took[server], part) for part in (0.5, 0.99, 0.9999))))
        for percent in 50, 99:
            emit("%s.p%d_ms" % (name, percent), 1000 * quantile(took[server], percent / 100))
    emit("peak_mib", s.total_rss(peak=True) / 1024)
    print("     memory %d MiB at most, %d renewals" % (peak >> 10, agent.log().count(rotated) - renewals))
    check(SANITIZED or peak < 400 << 10, "memory: %d MiB" % (peak >> 10))
    same("attestations", agent.log().count("Node attestation was successful"), 1)
    check("Failed to rotate" not in agent.log(), "the agent missed a renewal\n" + agent.log()[-2000:])
    back(s, rss, descriptors, 60)


def take_precedence():
    """The agent's SVID lives for 20 s. The server must not lose that time to other tests while the siege builds up."""
    os.nice(-10)


@test("limits-siege", 600, agent=True, needs="root", soak=True)
def siege(w):
    take_precedence()
    besieged(w, w.server(server='  agent_ttl = "20s"').start(), lambda: None)


@test("limits-siege-leader", 600, agent=True, needs="root", soak=True)
def siege_leader(w):
    """The same against the leader of three, while others write through all of them."""
    take_precedence()
    c = Cluster(w, server='agent_ttl = "20s"', steady=True)
    leader = c.leader()
    load = Load(c.nodes, threads=2, pause=0.25)  # slow enough to stay below the limit of request IDs
    besieged(w, leader, lambda: load.goes_on(1, 20))
    want = load.stop()
    same("the leader", c.leader(), leader)
    same_entries(c.settle(), want)


@test("limits-behind-a-balancer", 120, agent=True)
def behind_a_balancer(w):
    """Balancers that speak the PROXY protocol: each client has its own address and its own share; by others a header opens nothing."""
    s = w.server(server='audit_log_enabled = true\n  proxy_protocol_trusted_cidrs = ["127.0.0.0/30"]').start()
    has("the log", s.log(), "PROXY protocol enabled on TCP listener")
    port = s.port
    for header, address in ((b"PROXY TCP4 192.0.2.7 192.0.2.1 5100 8081\r\n", "192.0.2.7:5100"),
                            (b"\r\n\r\n\0\r\nQUIT\n\x21\x21\0\x24" + socket.inet_pton(socket.AF_INET6, "2001:db8::7") + bytes(16) + b"\x13\xec\x1f\x91", "[2001:db8::7]:5100"),
                            (b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0", "127.0.0.1:"), (b"", "127.0.0.1:")):
        s.port = Balancer([Upstream(port)], header=header).port
        before = s.mark()
        s.call("Bundle.GetBundle", {"output_mask": {}}, "tcp")
        until("its address is %s" % address, lambda: address in s.log(before), 10)
    s.port = Balancer([Upstream(port)], header=b"PROXY TCP4 192.0.2.8 192.0.2.1 5101 8081\r\n").port
    a = w.agent(s).start(s.cli("token", "generate", "-spiffeID", "spiffe://example.org/node").split()[1])
    create_entry(s, "web", "spiffe://example.org/node", OWN_UID)
    a.wait_x509("web")
    has("the agent's address", s.log(), "192.0.2.8:5101")
    link = socket.create_connection(("127.0.0.1", port), 5, source_address=("127.0.0.9", 0))
    link.sendall(b"PROXY TCP4 192.0.2.9 192.0.2.1 5100 8081\r\n")
    link.settimeout(10 * PATIENCE)
    check(b"HTTP" not in link.recv(100), "who is no balancer is told that this is no TLS")
    check("192.0.2.9" not in s.log(), "who is no balancer names his address")
