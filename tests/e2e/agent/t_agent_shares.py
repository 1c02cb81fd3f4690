# SPDX-License-Identifier: Apache-2.0
"""One caller of the agent cannot use up what others need, and a failed attestation is not taken for a verdict."""
import base64
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading

import h2
from lib import SANITIZED, TD, check, has, many_files, same, test, until
from plugins import Plugin, our_agent
from workload_attestors import Mock, cid, group, groups, pods
from workloads import API, DELEGATED, SDS, X509, Caller, ask, create, entry, field, names, served

GREEDY, MODEST = 4241, 4242
JWT, VALIDATE = API + "FetchJWTSVID", API + "ValidateJWTSVID"
UNAVAILABLE, EXHAUSTED = 14, 8


class Workload(Caller):
    """The connection of a new process. cgroup: the directory of its cgroup. program: a copy of `sleep`."""

    def __init__(self, agent, uid=None, cgroup=None, gids=None, program="sleep"):
        self.cgroup, self.gids, self.program = cgroup, gids, program
        super().__init__(agent, uid)

    def connect(self, path):
        def prepare():
            if self.cgroup:
                with open(self.cgroup + "/cgroup.procs", "w", encoding="ascii") as f:
                    f.write("0")
            if self.gids:
                os.setgroups(self.gids)
            if self.uid is not None:
                os.setuid(self.uid)
            self.sock.connect(path)
        os.chmod(self.agent.world.dir, 0o755)
        self.process = subprocess.Popen([self.program, "900"], preexec_fn=prepare)
        self.agent.world.children.append(self.process)

    def burst(self, count, call=X509, request=lambda i: b""):
        """Sends small calls in one piece, and returns their streams."""
        streams = range(self.last + 2, self.last + 2 + 2 * count, 2)
        head, self.last = self.fields(call, **{"workload.spiffe.io": "true"}), streams[-1]
        self.send(b"".join(h2.frame(h2.HEADERS, h2.END_HEADERS, stream, head) +
                           h2.frame(h2.DATA, h2.END_STREAM, stream, h2.message(request(i)))
                           for i, stream in enumerate(streams)))
        return streams

    def outcome(self, stream):
        """0 once the stream has a message, and otherwise its status."""
        while not self.bodies.get(stream) and stream not in self.ended:
            self.read()
        return 0 if self.bodies.get(stream) else self.status(stream)[0]

    def sync(self):
        """Returns when the agent has read all that was sent before."""
        self.send(h2.frame(h2.PING, 0, 0, b"12345678"))
        while self.read()[0] != h2.PING:
            pass

    def leave(self):
        self.close()
        self.process.kill()


def start(w, server, *blocks, before=(), level="debug", **more):
    agent = our_agent(w, server, *blocks, **more)
    agent.argv += ["-logLevel", level]
    agent.argv[:0] = before
    return agent.start(server.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1])


def selected(name, kind, value, **more):
    return dict(entry(name, **more), selectors=[{"type": kind, "value": value}])


def is_served(agent, name, *args, **more):
    with Workload(agent, *args, **more) as modest:
        same("the identities of the modest caller", names(modest.begin().message()), [name])


# --- failed attestations ---

def with_failing_plugin(w):
    """Returns a server, a plugin that fails, an agent with it, and the agent's admin socket."""
    w.admin_folder = tempfile.TemporaryDirectory(prefix="e2e-")
    admin, server, plugin = w.admin_folder.name + "/admin.sock", w.server().start(), Plugin(w, "AgentWorkloadAttestor")
    server.cli("bundle", "set", "-id", "spiffe://other.test", stdin=server.cli("bundle", "show"))
    create(server, selected("own", "own", "uid:%d" % os.getuid(), federates_with=["other.test"]))
    delegates = ", ".join('"spiffe://%s/%s"' % (TD, name) for name in ("own", "delegate"))
    options = 'admin_socket_path = "%s" authorized_delegates = [%s] allow_unauthenticated_verifiers = true'
    agent = start(w, server, plugins=plugin.block, agent=options % (admin, delegates))
    served(agent, "own")
    plugin.go_wrong("fail AttestWorkload")
    return server, plugin, agent, admin


def foreign_token():
    parts = '{"alg":"ES256","kid":"k"}', '{"sub":"spiffe://other.test/x"}', "x" * 64
    return ".".join(base64.urlsafe_b64encode(part.encode()).decode().rstrip("=") for part in parts)


@test("agent-attestor-fails", slow=True)
def attestor_fails(w):
    """Each RPC answers Unavailable, and a stream that was served in part is completed when the attestor recovers."""
    server, plugin, agent, admin = with_failing_plugin(w)
    audience, pid = field(1, "x"), os.getpid()
    calls = [(X509, b""), (API + "FetchX509Bundles", b""), (API + "FetchJWTBundles", b""), (JWT, audience),
             (VALIDATE, audience + field(2, foreign_token())),
             (DELEGATED + "SubscribeToX509SVIDs", field(2, pid)), (DELEGATED + "SubscribeToX509Bundles", b""),
             (DELEGATED + "SubscribeToJWTBundles", b""), (DELEGATED + "FetchJWTSVIDs", audience + field(3, pid))]
    calls += [(SDS + method, request) for method in ("StreamSecrets", "FetchSecrets")
              for request in (b"", field(3, "default"), field(3, "ALL"), field(3, "spiffe://other.test"))]
    for call, request in calls:
        answer = ask(agent, call, request, path=admin if call.startswith(DELEGATED) else None)
        same("%s %r" % (call, request[:30]), answer[0], UNAVAILABLE)
        has(call, answer[1], 'workload attestor "own" failed')
    check(isinstance(ask(agent, SDS + "FetchSecrets", field(3, "ROOTCA")), bytes), "the own bundle needs no identity")
    same("a malformed token", ask(agent, VALIDATE, audience + field(2, "x"))[0], 3)

    create(server, entry("delegate"))
    served(agent, "delegate")
    same("a JWT-SVID that needs the attestor", ask(agent, JWT, audience + field(2, "spiffe://%s/own" % TD))[0], 14)
    for call, request in ("SubscribeToX509SVIDs", field(2, 1 << 30)), ("FetchJWTSVIDs", audience + field(3, 1 << 30)):
        same("a subject that cannot be attested", ask(agent, DELEGATED + call, request, path=admin)[0], UNAVAILABLE)
    streams = [Caller(agent).begin(call, request, end=False) for call, request in (
        (X509, b""), (API + "FetchX509Bundles", b""), (API + "FetchJWTBundles", b""),
        (SDS + "StreamSecrets", field(3, "ALL")))]
    delegated = Caller(agent, path=admin).begin(DELEGATED + "SubscribeToX509SVIDs", field(2, pid))
    same("federation before", [b"other.test" in stream.message() for stream in streams + [delegated]], [False] * 5)
    asked = len(plugin.calls("AttestWorkload"))
    until("the agent retries", lambda: len(plugin.calls("AttestWorkload")) > asked, 20)
    plugin.go_wrong(None)
    same("federation after", [b"other.test" in stream.message() for stream in streams], [True] * 4)
    same("the delegate must subscribe again", delegated.next()[0], UNAVAILABLE)

    plugin.go_wrong("fail AttestWorkload")
    with Caller(agent) as waiting:
        same("served in part", names(waiting.begin().message()), ["delegate"])
        same("exit status during retries", agent.stop(), 0)


# --- attestors ---

@test("agent-share-plugin", slow=True)
def share_plugin(w):
    """The calls of one process share an attestation, and one caller gets only some of a plugin's turns."""
    server, plugin = w.server().start(), Plugin(w, "AgentWorkloadAttestor")
    create(server, entry("own"))
    agent = start(w, server, plugins=plugin.block)
    served(agent, "own")
    before, busy = len(plugin.calls("AttestWorkload")), Workload(agent)
    busy.sync()
    agent.freeze()
    streams = busy.burst(200)
    os.kill(agent.pid, signal.SIGCONT)
    same("outcomes", {busy.outcome(stream) for stream in streams}, {0})
    check(len(plugin.calls("AttestWorkload")) - before <= 10, "200 calls take a few attestations")

    plugin.go_wrong("hang AttestWorkload")
    before, forks = len(plugin.calls("AttestWorkload")), [Workload(agent).begin() for _ in range(20)]
    until("the plugin is asked", lambda: len(plugin.calls("AttestWorkload")) >= before + 9, 20)
    for fork in forks:
        fork.sync()
    same("attestations in flight for one user", len(plugin.calls("AttestWorkload")) - before, 9)
    same("exit status", agent.stop(), 0)


@test("agent-share-docker", needs="root")
def share_docker(w):
    """The requests of one container hang at the daemon. Another container of the same user is served meanwhile."""
    with groups(w) as inside:
        server, release = w.server().start(), threading.Event()
        about = {"Config": {"Labels": {"app": "modest"}}}
        daemon = Mock({"/containers/%s/json" % cid(1): lambda: release.wait() and {},
                       "/containers/%s/json" % cid(2): about}, w.dir + "/docker.sock")
        create(server, selected("modest", "docker", "label:app:modest"))
        agent = start(w, server, plugins='WorkloadAttestor "docker" { plugin_data { docker_socket_path = "%s" } }'
                      % ("unix://%s/docker.sock" % w.dir))
        greedy, modest = (inside("/docker/" + cid(n))[-1] for n in (1, 2))
        forks = [Workload(agent, GREEDY + n % 5, greedy) for n in range(30)]
        for fork in forks:
            fork.burst(20)
            fork.sync()
        until("the daemon is asked", lambda: len(daemon.asked) >= 12, 20)
        is_served(agent, "modest", GREEDY, modest)
        same("requests of the greedy container", sum(cid(1) in path for path, _ in daemon.asked), 12)
        descriptors = agent.descriptors()
        agent.freeze()
        for fork in forks:
            fork.leave()
        os.kill(agent.pid, signal.SIGCONT)
        until("its requests are cancelled", lambda: agent.descriptors() <= descriptors - 2 * 30 - 2 * 12, 20)
        is_served(agent, "modest", GREEDY, modest)
        same("requests after it has left", sum(cid(1) in path for path, _ in daemon.asked), 12)
        release.set()
        same("exit status", agent.stop(), 0)


@test("agent-share-cancelled", needs="root")
def share_cancelled(w):
    """A shared attestation outlives the call that started it, and stops when no call can use its result."""
    with groups(w) as inside:
        server, answers = w.server().start(), threading.Semaphore(0)
        about = {"Config": {"Labels": {"app": "busy"}}}
        daemon = Mock({"/containers/%s/json" % cid(1): lambda: answers.acquire() and about}, w.dir + "/docker.sock")
        create(server, selected("busy", "docker", "label:app:busy"))
        agent = start(w, server, plugins='WorkloadAttestor "docker" { plugin_data { docker_socket_path = "%s" } }'
                      % ("unix://%s/docker.sock" % w.dir))
        busy = Workload(agent, GREEDY, inside("/docker/" + cid(1))[-1])

        def is_asked(count):
            until("request %d reaches the daemon" % count, lambda: len(daemon.asked) >= count, 20)

        def cancel(*streams):
            busy.send(b"".join(h2.frame(h2.RST, 0, stream, (8).to_bytes(4, "big")) for stream in streams))
            busy.sync()
        first, = busy.burst(1)
        is_asked(1)
        oldest, newest = busy.burst(2)
        busy.sync()
        answers.release()
        same("the first call", busy.outcome(first), 0)
        is_asked(2)
        cancel(oldest)
        answers.release(2)
        same("the remaining call", busy.outcome(newest), 0)
        same("attestations for three calls", len(daemon.asked), 2)

        answers.acquire()
        abandoned = busy.burst(1)
        is_asked(3)
        later = busy.burst(2)
        cancel(*abandoned)
        is_asked(4)  # the later calls do not wait for a result that they cannot use
        same("exit status with %d waiting calls" % len(later), agent.stop(), 0)
        answers.release(2)


def bytes_read(agent):
    with open("/proc/%d/io" % agent.pid, encoding="ascii") as f:
        return int(f.readline().split()[1])


def huge_program(w):
    path = shutil.copy(shutil.which("sleep"), w.dir + "/huge")
    os.truncate(path, 200 << 30)
    return path


@test("agent-share-unix", needs="root")
def share_unix(w):
    """Huge executables and 65,536 groups, also from many users, hold up no other caller."""
    server = w.server().start()
    create(server, entry("modest", MODEST), selected("by-name", "unix", "group:no-such-group"))
    agent = start(w, server, 'WorkloadAttestor "unix" { plugin_data { discover_workload_path = true } }')
    is_served(agent, "modest", MODEST)
    program, before = huge_program(w), bytes_read(agent)
    greedy = [Workload(agent, 5000 + n % 6, program=program) for n in range(8)]
    greedy += [Workload(agent, GREEDY, gids=range(100000, 165536)) for _ in range(2)]
    for caller in greedy:
        caller.burst(8)
        caller.sync()
    until("the agent hashes", lambda: bytes_read(agent) > before + (20 << 20), 20)
    is_served(agent, "modest", MODEST)
    for caller in greedy:
        caller.close()  # the processes keep running
    seen = [0]

    def has_stopped():
        is_served(agent, "modest", MODEST)
        seen.append(bytes_read(agent))
        return seen[-1] - seen[-2] < 1 << 20
    until("the work for callers that have left stops", has_stopped, 20)
    same("exit status", agent.stop(), 0)


# --- the server ---

@test("agent-share-jwt")
def share_jwt(w):
    """A request for a JWT-SVID overtakes the queued requests of another process."""
    server = w.server().start()
    create(server, entry("own"))
    agent = start(w, server)
    served(agent, "own")
    greedy, modest = Workload(agent), Workload(agent)
    server.freeze()
    streams = greedy.burst(300, JWT, lambda i: field(1, "audience-%d" % i))
    until("the calls are attested", lambda: greedy.sync() or "pid=%d" % greedy.process.pid in agent.log(), 20)
    modest.begin(JWT, field(1, "modest"))
    agent.wait_log("pid=%d" % modest.process.pid, 20)
    os.kill(server.pid, signal.SIGCONT)
    same("the modest caller", names(modest.message()), ["own"])
    same("the greedy caller is served too", {greedy.outcome(stream) for stream in streams}, {0})
    order = re.findall(r'msg="Fetched JWT SVID".* pid=(\d+)', agent.log())
    check(order.index(str(modest.process.pid)) < 150, "served as number %d" % order.index(str(modest.process.pid)))


# --- memory ---

def labeled_pods():
    listed = pods(2)
    listed["items"][0]["metadata"]["labels"] = {"label-%04d-%s" % (i, "k" * 50): "v" * 60 for i in range(4000)}
    return listed


@test("agent-share-selectors", needs="root", slow=True)
def share_selectors(w):
    """The streams of a process share its selectors, and the selectors of many processes count toward a quota."""
    with groups(w) as inside:
        server, kubelet = w.server().start(), Mock({"/pods": labeled_pods()})
        create(server, selected("greedy", "k8s", "sa:sa-0"), selected("modest", "k8s", "sa:sa-1"))
        block = 'WorkloadAttestor "k8s" { plugin_data { kubelet_read_only_port = %d } }' % kubelet.port
        agent = start(w, server, block, level="info")
        greedy = inside(group(0))[-1]
        one = Workload(agent, GREEDY, greedy)
        same("500 streams", {one.outcome(stream) for _ in range(10) for stream in one.burst(50)}, {0})
        forks = [Workload(agent, GREEDY, greedy).begin() for _ in range(110)]
        same("110 processes", {fork.outcome(fork.last) for fork in forks}, {0, EXHAUSTED})
        is_served(agent, "modest", GREEDY, inside(group(1))[-1])
        w.note = "%d MiB" % (agent.rss(peak=True) >> 10)
        check(SANITIZED or agent.rss(peak=True) < 80 << 10, w.note)
        same("exit status", agent.stop(), 0)


@test("agent-share-requests", slow=True)
def share_requests(w):
    """What a call keeps of its requests counts toward the quota."""
    server = w.server().start()
    create(server, entry("own"))
    agent = start(w, server)
    served(agent, "own")
    server.freeze()
    for what, request in ("one huge audience", field(1, "a" * 900000)), ("many audiences", field(1, "") * 40000):
        with Workload(agent) as greedy:
            for _ in range(20):
                greedy.begin(JWT, request)
            until("a call is refused", lambda: greedy.read() and greedy.ended, 20)
            same(what, {greedy.status(stream)[0] for stream in greedy.ended}, {EXHAUSTED})
            is_served(agent, "own")
    os.kill(server.pid, signal.SIGCONT)
    secrets = SDS + "FetchSecrets"
    for call, request, phrase in (
            (secrets, field(3, "") * 20000, "split them across several streams"),
            (secrets, b"".join(field(3, "name-%d" % i) for i in range(10000)), "split them across several streams"),
            (secrets, field(2, field(3, field(1, "") * 400000)), "needs more than 2097152 bytes of memory"),
            (JWT, field(1, "") * 400000, "needs more than 2097152 bytes of memory"),
            (VALIDATE, field(1, "x") + field(2, "y" * 200000), "longer than 128 KiB")):
        has(call, ask(agent, call, request)[1], phrase)
    check(SANITIZED or agent.rss(peak=True) < 80 << 10, "%d KiB" % agent.rss(peak=True))
    same("exit status", agent.stop(), 0)


@test("agent-share-buffers", slow=True)
def share_buffers(w):
    """Responses that wait in sockets, and incomplete headers, count toward the quota."""
    many_files()
    server = w.server().start()
    create(server, entry("own"))
    agent = start(w, server, level="info")
    served(agent, "own")
    with contextlib.ExitStack() as stack:
        for _ in range(400):  # each response has 160 KB, which fit into the socket
            caller = stack.enter_context(Caller(agent)).begin(JWT, field(1, "a" * 120000))
            while caller.last not in caller.headers:
                caller.read()
            if caller.last in caller.ended:
                same("status", caller.status(caller.last)[0], EXHAUSTED)
                break
        else:
            check(False, "no call was rejected")
    until("the quota is free again", lambda: isinstance(ask(agent), bytes), 20)
    before = agent.descriptors()
    with contextlib.ExitStack() as stack:
        for _ in range(600):
            caller = stack.enter_context(Caller(agent))
            caller.read()  # acknowledges the agent's settings, which must not happen within the headers
            caller.send(h2.frame(h2.HEADERS, 0, 1, (b"\0\1a\x7e" + b"x" * 126) * 100))
        until("connections are closed", lambda: agent.descriptors() < before + 2 * 400, 20)
        is_served(agent, "own")
    same("exit status", agent.stop(), 0)


# --- connections ---

@test("agent-share-connections", slow=True)
def share_connections(w):
    """Processes fill both sockets with idle connections, or streams. Another one of the same user still gets in."""
    many_files()
    server = w.server().start()
    create(server, entry("own"))
    w.admin_folder = tempfile.TemporaryDirectory(prefix="e2e-")
    admin = w.admin_folder.name + "/admin.sock"
    agent = start(w, server, before=["prlimit", "--nofile=512", "--"], agent='admin_socket_path = "%s"' % admin)
    served(agent, "own")
    script = """import socket, sys
held, request = [], bytes.fromhex(sys.argv[2])
for _ in range(int(sys.argv[3])):
    held.append(socket.socket(socket.AF_UNIX))
    try:
        held[-1].connect(sys.argv[1]), held[-1].sendall(request), held[-1].recv(1)
    except OSError:
        pass
print(flush=True), sys.stdin.read()"""
    with Caller(agent) as caller:
        head = caller.fields(X509, **{"workload.spiffe.io": "true"})
    stream = h2.frame(h2.HEADERS, h2.END_HEADERS, 1, head) + h2.frame(h2.DATA, h2.END_STREAM, 1, h2.message(b""))
    before = agent.descriptors()
    for request in b"", stream:
        with contextlib.ExitStack() as stack:
            for path in [agent.sock] * 24 + [admin] * 10:
                argv = [sys.executable, "-Sc", script, path, (h2.PREFACE + h2.settings() + request).hex(), "12"]
                holder = stack.enter_context(subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
                holder.stdout.readline()
            agent.wait_log("Rejected a caller that exceeds its quota", 20)
            is_served(agent, "own")
        until("the connections are closed", lambda: agent.descriptors() <= before, 20)
    check("Cannot accept" not in agent.log(), "the agent has run out of descriptors")
    agent.wait_log("the listener has too many connections", 10)


# --- the log ---

@test("agent-share-log", slow=True)
def share_log(w):
    """Each line that a caller can cause is cut and rate limited, also if the caller reconnects."""
    w.admin_folder = tempfile.TemporaryDirectory(prefix="e2e-")
    admin, server, plugin = w.admin_folder.name + "/admin.sock", w.server().start(), Plugin(w, "AgentWorkloadAttestor")
    options = 'admin_socket_path = "%s" authorized_delegates = ["spiffe://%s/delegate"]' % (admin, TD)
    agent, count = start(w, server, plugins=plugin.block, agent=options), 120
    cases = [("Envoy reported errors applying secrets", SDS + "FetchSecrets", field(6, field(2, "\x01" * 60000))),
             ("Error building fetch secrets response", SDS + "FetchSecrets", field(3, "x" * 10000)),
             ("Error building stream secrets response", SDS + "StreamSecrets", field(3, "default")),
             ("No identity issued", X509, b""),
             ("no identity issued", DELEGATED + "SubscribeToJWTBundles", b""),
             ("Failed to validate JWT", VALIDATE, field(1, "x") + field(2, "y" * 10000)),
             ("Failed to collect all selectors for PID", VALIDATE, field(1, "x") + field(2, "y"))]
    for message, call, request in cases:
        if "collect" in message:
            plugin.go_wrong("fail AttestWorkload")
        mark = agent.mark()
        for _ in range(count):
            ask(agent, call, request, path=admin if call.startswith(DELEGATED) else None)

        def logged():
            return [line for line in agent.log(mark).splitlines() if 'msg="%s"' % message in line]
        check(0 < len(logged()) < count, "%d lines %r" % (len(logged()), message))
        check(max(map(len, logged())) < 5000, "a long line %r" % message)
    until("a line counts the dropped ones", lambda: ask(agent, call, request) and "suppressed=" in logged()[-1], 20)
    same("exit status", agent.stop(), 0)
