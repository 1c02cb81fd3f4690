# SPDX-License-Identifier: Apache-2.0
"""Our agent outlives its server, and itself."""
import glob

import tcp_table
from cluster import Cluster
from workloads import *
from caller_rights import Clock

JWT = API + "FetchJWTSVID", field(1, "x")


def kept(w):
    return [path for cache in w.agent_caches() for path in glob.glob(cache + "/*") if os.path.getsize(path)]


def is_closed(stream):
    try:
        while isinstance(stream.next(), bytes):
            pass
    except ConnectionError:
        return True


@test("agent-outlives", limit=300, needs="root")
def outlives(w):
    """The server is down when the SVIDs are due for renewal, and the agent is killed. 100 workloads hold streams."""
    clock = Clock(w)
    s = w.server(server=NO_LIMITS, env=clock.env).start()
    create(s, entry("own", jwt_svid_ttl=3600), *[entry("w%d" % n, 20000 + n) for n in range(100)])
    a = w.agent(s, binary=OUR_AGENT)
    a.env.update(clock.env)
    a.start(s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1])
    served(a, "own")
    streams = [Caller(a, 20000 + n).begin() for n in range(100)]
    before, token = [stream.message() for stream in streams], ask(a, *JWT)
    until("the agent has saved its cache", lambda: kept(w), 20)
    s.kill()
    clock.set(40 * 60)  # the SVIDs live for an hour
    a.wait_log("level=error", 30)
    a.kill()
    check(all(map(is_closed, streams)), "no error but a closed stream")
    a.start()
    streams = [Caller(a, 20000 + n).begin() for n in range(100)]
    check([stream.message() for stream in streams] == before, "each gets what it had")
    same("a JWT-SVID that it had", ask(a, *JWT), token)
    same("another one", ask(a, JWT[0], field(1, "y"))[0], 14)
    s.start()
    for stream, old in zip(streams, before):  # an SVID that ends, ends its stream
        check(end_of(stream.message()) > end_of(old), "a renewed SVID")
    same("its end", a.stop(), 0)


@test("agent-never-expired")
def never_expired(w):
    s = w.server().start()
    create(s, entry("brief", x509_svid_ttl=4, jwt_svid_ttl=2), entry("long"))
    a = joined(w, s)
    served(a, "brief", "long")
    stream = Caller(a).begin()
    ask(a, *JWT)
    s.kill()
    # The stream may hold an older message without "brief", from a renewal that came late.
    until("the brief SVID has expired", lambda: names(ask(a)) == ["long"], 30)
    until("the stream is left with the other one", lambda: names(stream.message()) == ["long"], 30)
    a.kill()
    same("after a restart", names(ask(a.start())), ["long"])
    until("the JWT-SVID is refused", lambda: ask(a, *JWT)[0] == 14, 10)
    s.start()
    served(a, "brief", "long")


@test("agent-clock-jumps")
def clock_jumps(w):
    """A day ahead and back: an agent of a join token still has its SVID."""
    clock, s = Clock(w), w.server().start()
    create(s, entry("a"))
    a = joined(w, s)
    a.stop()
    a.env.update(clock.env)
    served(a.start(), "a")
    clock.set(86400)
    until("it notices", lambda: "level=error" in a.log(), 30)
    clock.set(0)
    a.kill()
    served(a.start(), "a")


@test("agent-ban-heard")
def ban_heard(w):
    s = w.server().start()
    create(s, entry("a"))
    a = joined(w, s)
    served(a, "a")
    same("copies of the cache", len(until("the agent has saved its cache", lambda: kept(w), 20)), 1)
    s.cli("agent", "ban", "-spiffeID", a.id(s))
    same("its end", a.exit_code(), 1)
    has("the log", a.log(), "Agent is banned: shutting down")
    same("copies of the cache", kept(w), [])
    s.kill()
    mark = a.mark()
    a.spawn().wait_log("level=error", 20, mark)
    check(not os.path.exists(a.sock), "it serves nothing")


@test("agent-attests-again")
def attests_again(w):
    """By x509pop, in place of a renewal and after an eviction; a stream stays open."""
    s = w.server(server='agent_ttl = "6s" ' + NO_LIMITS, plugins='NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }' % w.pop_authority()).start()
    a = w.agent(s, pop=w.pop_certificate("node"), binary=OUR_AGENT).start()
    own = a.id(s)
    create_entry(s, "a", own, OWN_UID)
    served(a, "a")
    stream = Caller(a).begin()
    stream.message()
    a.wait_log("Successfully reattested node", 30)
    s.cli("agent", "evict", "-spiffeID", own)
    create_entry(s, "b", own, OWN_UID)
    same("the next message", sorted(names(stream.message())), ["a", "b"])
    same("its end", a.stop(), 0)


def connected_address(pid, port):
    """The IPv4 address to which a process has an established TCP connection on that port."""
    own = tcp_table.inodes(pid)
    return next((row.remote[0] for row in tcp_table.rows(port)
                 if row.remote[1] == port and row.state == tcp_table.ESTABLISHED and row.inode in own), None)


@test("agent-servers", limit=200, slow=True)
def servers(w):
    """Of three at a list of addresses each dies in turn, and one hangs."""
    hosts = ["127.0.0.%d" % n for n in (2, 3, 4)]
    c = Cluster(w, hosts=hosts, port=free_port())
    until("each has a CA", lambda: all(n.cli("bundle", "show").count("BEGIN") == 3 for n in c.nodes), 30)
    a, made = joined(w, c.nodes[0], address=", ".join(hosts + ["127.0.0.5"])), []

    def goes_on_without(node):
        other = next(n for n in c.nodes if n is not node)
        until("a leader", lambda: other.cli("token", "generate", code=None)[0] == 0, 30)
        made.append("e%d" % len(made))
        create(other, entry(made[-1]))
        served(a, *made)
    for node in c.nodes:
        node.kill()
        goes_on_without(node)
        node.start()
        c.settle()
    address = until("the agent is connected", lambda: connected_address(a.pid, c.nodes[0].port), 20)
    c.nodes[hosts.index(address)].freeze()
    until("a JWT-SVID of another", lambda: isinstance(ask(a, *JWT), bytes), 60)


@test("agent-kills")
def kills(w):
    """kill -9 at any moment of renewals, and a copy of the cache that is cut short."""
    chance, s = random.Random(SEED), w.server(server='agent_ttl = "30s" ' + NO_LIMITS).start()
    create(s, entry("a", x509_svid_ttl=3), *[entry("w%d" % n, 20000 + n, x509_svid_ttl=2) for n in range(10)])
    a = joined(w, s)

    def has_renewed():
        time.sleep(chance.random())  # input: the instant of the kill
        a.kill()
        for path in kept(w) if chance.random() < 0.5 else []:
            os.truncate(path, chance.randrange(os.path.getsize(path)))
        served(a.start(), "a")
        return "Successfully rotated agent SVID" in a.log()
    until("it has renewed its own SVID", has_renewed, 80)
