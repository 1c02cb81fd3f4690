# SPDX-License-Identifier: Apache-2.0
"""The agent keeps serving workloads, or says why it cannot: lost sockets, slow servers, denials and systemd."""
import contextlib
import os
import pathlib
import select
import shutil
import signal
import socket
import threading
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from caller_rights import Clock
from crowd import NO_LIMITS
from lib import OUR_AGENT, PATIENCE, STOCK_SERVER, TD, accepts, check, free_port, has, run, same, test, until
from workloads import API, DELEGATED, Caller, ask, create, entry, field, joined, served, values

HEALTH = 'health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = %d }'


def probes(agent):
    def status(path):
        try:
            return urllib.request.urlopen("http://127.0.0.1:%d/%s" % (agent.port, path), timeout=60).status
        except urllib.error.HTTPError as error:
            return error.code
    return status("live"), status("ready")


def with_all_sockets(w, server, name):
    home, port = "%s/%s.d" % (w.dir, name), free_port()
    os.mkdir(home)
    agent = w.agent(server, name, binary=OUR_AGENT, top=HEALTH % port,
                    agent='admin_socket_path = "%s/admin/api.sock"' % home)
    agent.home, agent.port, agent.sock = home, port, home + "/public/api.sock"
    agent.paths = [agent.sock, home + "/admin/api.sock", home + "/status.sock"]
    agent.argv += ["-socketPath", agent.sock]
    agent.env.update(RUNTIME_DIRECTORY=home, NOTIFY_SOCKET=w.dir + "/notify")
    served(agent.start(server.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1]), "web")
    return agent


def successor(path):
    """Takes the path, and hangs with a full backlog."""
    os.unlink(path)
    other = socket.socket(socket.AF_UNIX)
    other.bind(path)
    other.listen(0)
    accepts(path)
    return other


@test("agent-socket-lost", slow=True)
def socket_lost(w):
    def regular_file(path):
        os.unlink(path)
        pathlib.Path(path).write_text("keep")
        return lambda: same("the file", pathlib.Path(path).read_text(), "keep") or os.unlink(path)

    def open_directory(a):
        os.chmod(a.home, 0o777)
        os.unlink(a.sock)
        return lambda: os.chmod(a.home, 0o755)

    rows = {  # the fault, which returns its remedy if it needs one; /live and /ready until then; the cause
        "deleted": (lambda a: [os.unlink(path) for path in a.paths], None, None),
        "no-directory": (lambda a: shutil.rmtree(a.home), None, None),
        "moved": (lambda a: os.rename(a.home, a.home + ".old"), None, None),
        "stale": (lambda a: successor(a.sock).close(), None, None),
        "successor": (lambda a: successor(a.sock).close, (200, 500), "another process took"),
        "file": (lambda a: regular_file(a.sock), (500, 500), "is not a socket"),
        "admin-file": (lambda a: regular_file(a.paths[1]), (200, 500), "is not a socket"),
        "open": (open_directory, (500, 500), "other users can write"),
    }
    if "KUBERNETES_SERVICE_HOST" in os.environ:  # the agent accepts open directories in a pod
        del rows["open"]
    s = w.server(server=NO_LIMITS).start()
    create(s, entry("web"))
    agents, remedies = {name: with_all_sockets(w, s, name) for name in rows}, {}
    for name, a in agents.items():
        a.freeze()
        remedies[name] = rows[name][0](a)
        a.child.send_signal(signal.SIGCONT)
    for name, a in agents.items():
        _, want, cause = rows[name]
        if want:
            a.wait_log(cause, 20)
            same("the probes of " + name, probes(a), want)
            has("the status", run([OUR_AGENT, "status", "-socketPath", a.paths[2]])[1], "unhealthy", cause)
            remedies[name]()
    for name, a in agents.items():
        until(name + " recovers", lambda: all(map(accepts, a.paths)) and probes(a) == (200, 200), 20)
        served(a, "web")
        same("the rights of others", [os.stat(p).st_mode & 7 for p in a.paths + [a.home + "/public"]], [7, 0, 0, 5])
    check(accepts(agents["moved"].home + ".old/public/api.sock"), "a mount of the first socket stops working")

    a = agents["deleted"]
    os.unlink(a.sock)
    served(a, "web")
    with successor(a.sock):
        same("the exit status", a.stop(), 0)
        same("the remaining sockets", list(filter(os.path.exists, a.paths)), [a.sock])


class SlowLink:
    """A proxy that holds the server's bytes until both sides are quiet, and counts these round trips."""

    def __init__(self, server):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port, self.target, self.trips = self.listener.getsockname()[1], server.port, 0
        self.cli = server.cli
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.relay, args=self.listener.accept()[:1], daemon=True).start()

    def relay(self, near):
        with contextlib.suppress(OSError), near, socket.create_connection(("127.0.0.1", self.target)) as far:
            held = b""
            while True:
                ready = select.select([near, far], [], [], 0.05 if held else None)[0]
                if not ready:
                    self.trips += 1
                    near.sendall(held)
                    held = b""
                elif not (data := ready[0].recv(1 << 16)):
                    return
                elif ready[0] is near:
                    far.sendall(data)
                else:
                    held += data


def round_trips(w, s, keys):
    n, link = 100, SlowLink(s)
    domains, roots = ["d%d.test" % i for i in range(n)], s.call("Bundle.GetBundle")["x509_authorities"]
    s.call("Bundle.BatchSetFederatedBundle",
           {"bundle": [{"trust_domain": name, "x509_authorities": roots} for name in domains]})
    create(s, entry("web", federates_with=domains))
    a = joined(w, link, agent=keys)
    same("federated bundles", len(values(served(a, "web"), 3)), n)
    check(link.trips < n, "%d round trips for %d bundles" % (link.trips, n))
    first, names = link.trips, ["e%d" % i for i in range(n - 1)]
    create(s, *map(entry, names))
    order = values(served(a, "web", *names), 1, 1)
    link.trips = 0
    same("the JWT-SVIDs", values(ask(a, API + "FetchJWTSVID", field(1, "x")), 1, 1), order)
    check(link.trips < n, "%d round trips for %d tokens" % (link.trips, n))
    w.note = "%d round trips until the first SVID, %d for the tokens" % (first, link.trips)


@test("agent-round-trips")
def round_trips_to_trefoil(w):
    round_trips(w, w.server(server=NO_LIMITS).start(), "experimental { use_sync_authorized_entries = false }")


@test("agent-round-trips-spire", cli=True)
def round_trips_to_spire(w):
    round_trips(w, w.server(binary=STOCK_SERVER).start(), "")


@test("agent-jwts-server-hangs")
def jwts_server_hangs(w):
    """Both APIs answer from the cache long before the agent has found out that the server is unreachable."""
    clock, admin = Clock(w), w.dir + "/admin.sock"
    s = w.server(server=NO_LIMITS, env=clock.env).start()
    names = ["e%d" % i for i in range(40)]
    create(s, *map(entry, names))
    a = w.agent(s, binary=OUR_AGENT,
                agent='admin_socket_path = "%s" authorized_delegates = ["spiffe://%s/e0"]' % (admin, TD))
    a.sock = w.dir + "/public/api.sock"
    a.argv += ["-socketPath", a.sock]
    a.env.update(clock.env)
    served(a.start(s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1]), *names)
    selector = field(2, field(1, "unix") + field(2, "uid:%d" % os.getuid()))
    calls = [(None, API + "FetchJWTSVID", field(1, "x")),
             (admin, DELEGATED + "FetchJWTSVIDs", field(1, "x") + selector)]
    cached = [ask(a, *call, path=path) for path, *call in calls]
    clock.set(180)
    s.freeze()
    with Caller(a) as uncached:
        uncached.begin(API + "FetchJWTSVID", field(1, "y"))
        for (path, *call), want in zip(calls, cached):
            same("the tokens", values(ask(a, *call, path=path), 1), values(want, 1))
        check("Synchronize failed" not in a.log().rpartition("Fetched JWT")[0], "a call waits for each token")
        same("the exit status during a call", a.stop(), 0)


def denials(w, s):
    for command, cause in ("evict", "the agent was evicted"), ("ban", "has banned the agent"):
        a = joined(w, s, command)
        s.cli("agent", command, "-spiffeID", a.id(s))
        same("the exit status", a.exit_code(40), 1)
        has("the log", a.log(), cause, "remedy=")
    original, clone, clock = joined(w, s), w.agent(s, "clone", binary=OUR_AGENT), Clock(w)
    original.stop()
    shutil.copytree(w.dir + "/agent", w.dir + "/clone", dirs_exist_ok=True)
    clock.set(34 * 60)  # a later renewal would keep the key, with which the clone could return
    original.env.update(clock.env)
    original.start().wait_log("Successfully rotated agent SVID", 30)
    same("the exit status", clone.spawn().exit_code(60), 1)
    has("the log", clone.log(), "another copy of this agent", "enroll this machine again")


@test("agent-denied")
def denied_by_trefoil(w):
    denials(w, w.server(server=NO_LIMITS).start())


@test("agent-denied-spire", cli=True)
def denied_by_spire(w):
    denials(w, w.server(binary=STOCK_SERVER).start())


@test("agent-availability-target")
def availability_target(w):
    def warned(since):
        lines = [line for line in a.log(since).splitlines() if "guarantee the availability_target" in line]
        return [name for name in ("/spire/agent/", "=short", "=limit", "=long") if name in "".join(lines)]

    s = w.server(server=NO_LIMITS + ' ca_ttl = "720h"').start()
    create(s, entry("short"), entry("limit", x509_svid_ttl=35 * 3600), entry("long", x509_svid_ttl=37 * 3600))
    a = joined(w, s, agent='availability_target = "24h"')
    served(a, "short", "limit", "long")
    same("the warnings", warned(0), ["/spire/agent/", "=short", "=limit"])
    a.stop()
    mark = a.mark()
    served(a.start(), "short", "limit", "long")
    same("the warnings after a restart", warned(mark), ["/spire/agent/", "=short", "=limit"])


@test("watchdog-interval")
def watchdog_interval(w):
    """A process with a short limit sends many notifications for each one of a process with the units' limit."""
    def supervised(process, usec):
        systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        systemd.bind("%s/%s.notify" % (w.dir, process.name))
        process.env.update(NOTIFY_SOCKET=systemd.getsockname(), WATCHDOG_USEC=str(usec))
        return systemd

    usual, short = w.server("usual", home="usual"), w.server("short", home="short")
    a = w.agent(short, binary=OUR_AGENT)
    counts = {supervised(process, usec): 0 for process, usec in ((usual, 60000000), (short, 100000), (a, 100000))}
    a.start(short.start().cli("token", "generate").split()[1])
    usual.start()
    reference, *others = counts
    while min(counts[other] for other in others) < 40:
        ready = select.select(list(counts), [], [], 30 * PATIENCE)[0]
        check(ready and counts[reference] < 20, "too few notifications: %s" % list(counts.values()))
        for systemd in ready:
            counts[systemd] += b"WATCHDOG=1" in systemd.recv(4096)


@test("watchdog-settings-restart")
def watchdog_settings_restart(w):
    """The watchdog stays armed when a server executes itself again, and a start may take long."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd, ThreadPoolExecutor() as pool:
        systemd.bind(w.dir + "/notify")
        systemd.settimeout(30 * PATIENCE)
        s = w.server(env={"NOTIFY_SOCKET": w.dir + "/notify"}).start()
        heard = systemd.recv(4096)
        change = pool.submit(s.cli, "settings", "set", "server.ca_ttl=48h")
        while heard.count(b"READY=1") < 2:
            heard += systemd.recv(4096)
        change.result()
        has("the notifications", heard.decode(), "EXTEND_TIMEOUT_USEC=")
