# SPDX-License-Identifier: Apache-2.0
"""Our agent leaves servers that do not answer, stays with slow ones, and reports when it has nothing to serve."""
import contextlib
import itertools
import shutil
import socket
import time

from agent_routes import HOSTS, Proxy
from crowd import NO_LIMITS
from lib import OUR_AGENT, OWN_UID, TD, check, create_entry, free_port, has, run, same, test, until
from plugin_faults import COMPOSE, HEALTH, PluginCluster, page, real_calls
from plugins import Plugin
from workloads import API, Caller, create, entry, field, joined, names, served

SILENT = "Server connection is unresponsive; reconnecting"
NO_CALLS = "Server is connected but not responding to calls; reconnecting"
NO_IDLE_PINGS = {"TREFOIL_SET": "news.ping_ms=3600000"}  # as at a server with a very large fleet
LARGE_FLEET = {"TREFOIL_SET": "news.least_agents=200000"}
AUDIENCES = itertools.count()


def fetch(agent, timeout=None):
    """A JWT-SVID that is not cached -> whether it was served. The caller gives up after `timeout` seconds."""
    with Caller(agent) as caller, contextlib.suppress(socket.timeout):
        caller.begin(API + "FetchJWTSVID", field(1, "audience%d" % next(AUDIENCES)))
        if timeout:
            caller.sock.settimeout(timeout)
        return isinstance(caller.next(), bytes)
    return False


def agent_behind(w, server, proxy, **more):
    token = server.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1]
    return w.agent(proxy, binary=OUR_AGENT, **more).start(token)


@test("agent-leaves-silent-path")
def silent_path(w):
    """One address: the connection stops passing bytes, and later a new one never completes TLS."""
    s = w.server(env=NO_IDLE_PINGS).start()
    create(s, entry("a"))
    proxy = Proxy(s)
    a = agent_behind(w, s, proxy)
    served(a, "a")
    check(fetch(a), "a JWT-SVID is served")

    proxy.stall()
    until("callers with short deadlines are served again", lambda: fetch(a, timeout=0.5), 5)
    has("the log", a.log(), SILENT)

    proxy.stall_next = 1
    proxy.stall()
    check(fetch(a), "the waiting call is repeated on a working connection")
    same("connections that are still to be stalled", proxy.stall_next, 0)


@test("agent-leaves-while-idle")
def while_idle(w):
    """No workload calls and no sync is due, so only the long poll is open."""
    s = w.server().start()
    create(s, entry("a"))
    proxy = Proxy(s)
    a = agent_behind(w, s, proxy)
    served(a, "a")
    with Caller(a) as stream:
        stream.begin().message()
        create(s, entry("b"))
        same("the next message", names(stream.message()), ["a", "b"])
        idle = time.monotonic() + 4
        until("the agent has sent PINGs", lambda: time.monotonic() > idle, 10)
        proxy.stall()
        s.cli("entry", "delete", "-entryID", "b")
        same("the next message", names(stream.message()), ["a"])
    has("the log", a.log(), SILENT)


def stalled_in_large_fleet(w, *entries, **more):
    """An agent that has synced, and that no workload has called. In this fleet, its calls wait for their timeouts,
    which log nothing, unless a workload waits."""
    s = w.server(env=LARGE_FLEET).start()
    create(s, *entries)
    proxy = Proxy(s)
    a = agent_behind(w, s, proxy, **more)
    a.wait_log("Creating X509-SVID", 30)
    proxy.stall()
    return a


@test("agent-large-fleet-stays")
def large_fleet_stays(w):
    """The renewal of an SVID gets no response, but no workload waits for it."""
    a = stalled_in_large_fleet(w, entry("brief", x509_svid_ttl=4))
    overdue = time.monotonic() + 7
    until("the agent of a small fleet would have left", lambda: time.monotonic() > overdue, 20)
    check(SILENT not in a.log(), "the agent has left the server")


@test("agent-large-fleet-jwt")
def large_fleet_jwt(w):
    a = stalled_in_large_fleet(w, entry("a"))
    check(fetch(a), "a JWT-SVID is served")
    has("the log", a.log(), SILENT)


@test("agent-large-fleet-uncached")
def large_fleet_uncached(w):
    """A workload needs an X509-SVID that is not in the cache."""
    a = stalled_in_large_fleet(w, entry("x"), entry("y"), entry("z"), agent="x509_svid_cache_max_size = 2")
    served(a, "x", "y", "z")
    has("the log", a.log(), SILENT)


@test("agent-large-fleet-unknown")
def large_fleet_unknown(w):
    """A workload without an entry waits for a sync."""
    a = stalled_in_large_fleet(w)
    check(not fetch(a), "a workload without an entry is served")
    a.wait_log(SILENT, 30)


def agent_of_cluster(w):
    """The composers have different names, so no node can sign for another."""
    c = PluginCluster(w, "CredentialComposer", lambda node: "only-" + node.name, hosts=HOSTS, port=free_port())
    create(c.nodes[0], entry("a"))
    a = joined(w, c.nodes[0], address=", ".join(HOSTS))
    served(a, "a")
    return c, a


@test("agent-leaves-sick-server", slow=True)
def sick_server(w):
    """The call that meets a sick server is served by another one."""
    c, a = agent_of_cluster(w)

    def node_in_use():
        """The one that has composed the last JWT-SVID."""
        before = [len(real_calls(node, "/a")) for node in c.nodes]
        until("a JWT-SVID", lambda: fetch(a), 20)
        return next(node for node, n in zip(c.nodes, before) if len(real_calls(node, "/a")) > n)

    node = node_in_use()
    for unavailable in node, c.nodes[(c.nodes.index(node) + 1) % 3]:
        unavailable.plugin.go_wrong("unavailable " + COMPOSE)
    check(fetch(a), "the call is served by the third server")
    for other in c.nodes:
        other.plugin.go_wrong("")

    node = node_in_use()
    node.plugin.go_wrong("hang " + COMPOSE)
    check(fetch(a), "the call is served although its first server answers only PINGs")
    has("the log", a.log(), NO_CALLS)
    node.plugin.go_wrong("")

    node, mark = node_in_use(), a.mark()
    node.freeze()
    check(fetch(a), "the call is served although its first server is frozen")
    has("the log", a.log(mark), SILENT, node.host)


@test("agent-stays-with-slow-servers", slow=True)
def slow_servers(w):
    """Every address takes 3 s for a JWT-SVID. The agent learns that, and stops moving."""
    plugin = Plugin(w, "CredentialComposer")
    s = w.server(plugins=plugin.block, env=NO_IDLE_PINGS).start()
    create(s, entry("a"))
    proxy = Proxy(s, HOSTS)
    a = agent_behind(w, s, proxy, address=", ".join(HOSTS))
    served(a, "a")
    plugin.go_wrong("slow3 ComposeWorkloadJWTSVID")
    check(fetch(a), "the first call is served")
    before = len(proxy.accepted)
    check(fetch(a) and fetch(a), "later calls are served")
    same("new connections", len(proxy.accepted) - before, 0)


@test("agent-stays-on-slow-link")
def slow_link(w):
    """One page of entries takes longer to arrive than a server may be silent."""
    s = w.server(server=NO_LIMITS).start()
    proxy = Proxy(s, HOSTS)
    a = agent_behind(w, s, proxy, address=", ".join(HOSTS), agent="x509_svid_cache_max_size = 1")
    proxy.bytes_per_second, before = 40000, len(proxy.accepted)
    create(s, *[entry("w%d" % n, 20000 + n, hint="%0800d" % n) for n in range(200)], entry("a"))
    served(a, "a")
    check(len(proxy.accepted) - before <= 2, "the agent has made %d connections" % (len(proxy.accepted) - before))


@test("agent-spares-busy-server")
def busy_server(w):
    """With one address, neither slow answers nor a flood of Unavailable cause many connections."""
    plugin = Plugin(w, "CredentialComposer")
    s = w.server(plugins=plugin.block, env=NO_IDLE_PINGS).start()
    create(s, entry("a"))
    proxy = Proxy(s)
    a = agent_behind(w, s, proxy)
    served(a, "a")
    plugin.go_wrong("slow4 ComposeWorkloadJWTSVID")
    check(fetch(a), "a slow call is served")
    check(NO_CALLS not in a.log(), "the agent has left its only server, which answers PINGs")
    plugin.go_wrong("unavailable ComposeWorkloadJWTSVID")
    before, began = len(proxy.accepted), time.monotonic()
    check(not any(fetch(a) for _ in range(30)), "no call is served")
    allowed = 3 + (time.monotonic() - began) / 5
    check(len(proxy.accepted) - before <= allowed, "%d new connections" % (len(proxy.accepted) - before))


class Health:
    """An x509pop agent and its server, with SVIDs that live for seconds."""

    def __init__(self, w, agent=""):
        plugin = 'NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }' % w.pop_authority()
        self.s, self.port = w.server(server='agent_ttl = "6s" ' + NO_LIMITS, plugins=plugin).start(), free_port()
        self.bundle = w.write("bundle.pem", self.s.cli("bundle", "show"))
        self.a = w.agent(self.s, pop=w.pop_certificate("node"), binary=OUR_AGENT, agent=agent, top=HEALTH % self.port)
        with open(self.a.conf, encoding="utf-8") as f:
            text = f.read().replace("insecure_bootstrap = true", 'trust_bundle_path = "%s"' % self.bundle)
        w.write("agent.conf", text)
        self.id = self.a.start().id(self.s)

    def add_entry(self, ttl):
        create_entry(self.s, "a", self.id, OWN_UID, more=["-x509SVIDTTL", str(ttl)])
        served(self.a, "a")

    def state(self):
        """/ready, /live, and the exit status of healthcheck."""
        status = run([OUR_AGENT, "healthcheck", "-socketPath", self.a.sock])[0]
        return page(self.port, "/ready")[0], page(self.port, "/live")[0], status

    def replace_ca(self):
        self.s.kill()
        shutil.rmtree(self.s.data)
        self.s.world.write("bundle.pem", self.s.start().cli("bundle", "show"))


@test("agent-ready-outage")
def outage(w):
    """Without entries it is ready. In an outage it is ready while it has a valid SVID, and it recovers afterwards."""
    h = Health(w)
    until("it is ready without entries", lambda: h.state() == (200, 200, 0), 20)
    h.add_entry(6)
    h.s.kill()
    until("its own SVID has expired", lambda: "own SVID has expired" in page(h.port, "/ready")[1], 30)
    same("ready, live, healthcheck", h.state(), (500, 200, 1))
    h.a.wait_log("Agent is not ready", 10)
    h.s.start()
    served(h.a, "a")
    until("it is ready again", lambda: h.state() == (200, 200, 0), 20)


@test("agent-ready-from-cache")
def from_cache(w):
    """Its own SVID has expired and the server has another CA, but a workload's SVID is still valid."""
    h = Health(w)
    h.add_entry(3600)
    h.replace_ca()
    expired = time.time() + 7
    until("its own SVID has expired", lambda: time.time() > expired, 10)
    h.a.wait_log("Could not reattest agent", 20, h.a.mark())
    same("ready, live, healthcheck", h.state(), (200, 200, 0))
    served(h.a, "a")
    has("the log", h.a.log(), "Cannot verify the server's certificate with the cached trust bundle", "rebootstrap_mode")


@test("agent-exits-at-new-ca")
def new_ca(w):
    """With nothing left to serve it exits, and a restart with an empty data_dir recovers."""
    h = Health(w)
    h.add_entry(6)
    h.replace_ca()
    same("exit status", h.a.exit_code(30), 1)
    has("the log", h.a.log(), "no valid SVIDs and cannot verify the server", "unknown authority", "rebootstrap_mode")
    shutil.rmtree(w.dir + "/agent")
    h.a.start()
    h.add_entry(3600)


@test("agent-rebootstraps-at-new-ca", slow=True)
def rebootstraps(w):
    """With rebootstrap_mode it outlasts a delay that is longer than its SVIDs' life."""
    h = Health(w, 'rebootstrap_mode = "auto" rebootstrap_delay = "10s"')
    h.add_entry(6)
    h.replace_ca()
    h.a.wait_log("cached trust bundle; bootstrapping again", 30)
    h.add_entry(3600)
