# SPDX-License-Identifier: Apache-2.0
"""In a large fleet, the server replaces an agent's connection only to even out the load."""
import h2
from caller_rights import DENIED, code
from clocks import set_clock
from cluster import Cluster
from lib import TD, answer, check, same, test, until

LIST = "Entry.GetAuthorizedEntries"
LARGE_FLEET = "conn.age_ms=500,conn.always_replaced=0"


class Connection(h2.Peer):
    def __init__(self, server, who):
        super().__init__(server, secure=True, identity=who)
        self.last = -1

    def call(self):
        """Returns the status, or None after a GOAWAY."""
        self.last += 2
        try:
            self.open(self.last, LIST)
            self.send_message(self.last, h2.message(b""))
            status = self.status(self.last)[0]
        except OSError:
            check(self.goaway is not None, "the connection was closed without a GOAWAY")
        return status if self.goaway is None else None


def connect(server, who):
    """Returns a connection on which an agent has made a call. On a busy machine, a period can end before that call."""
    def attempt():
        connection = Connection(server, who)
        return connection if connection.call() == 0 else connection.close()
    return until("an agent's call comes before the first GOAWAY", attempt, 20)


def await_goaway(connection):
    while connection.goaway is None:
        connection.read()
    connection.close()


def let_periods_pass(server, who=None):
    """Other clients' connections still end with their age, so three of them in a row take at least two periods."""
    for _ in range(3):
        await_goaway(h2.Peer(server, secure=True, identity=who))


@test("connection-age-kept")
def kept(w):
    """Only an active agent keeps its connection. A ban and an eviction act on that connection at once."""
    s = w.server(server="ratelimit { attestation = false }", env={"TREFOIL_SET": LARGE_FLEET}).start()
    agents = [w.attest(s, name) for name in ("banned", "evicted")]
    banned, evicted = connections = [connect(s, who) for who, _ in agents]
    let_periods_pass(s, w.mint(s, "workload", "spiffe://%s/workload" % TD))
    same("calls on old connections", [connection.call() for connection in connections], [0, 0])
    s.cli("agent", "ban", "-spiffeID", agents[0][1])
    same("the call after a ban", banned.call(), DENIED)
    s.cli("agent", "evict", "-spiffeID", agents[1][1])
    same("the call after an eviction", evicted.call(), DENIED)


@test("connection-age-ends")
def ends(w):
    """The server closes a connection if the fleet is small, the agent is silent, or its SVID has expired."""
    cases = {"small": "conn.age_ms=500", "silent": LARGE_FLEET + ",conn.silent_ms=0", "expired": LARGE_FLEET}
    connections = []
    for name, limits in cases.items():
        clock = {"LD_PRELOAD": w.preload("faultclock"), "FAULTCLOCK": w.write("clock-" + name, "%-15d" % 0)}
        s = w.server(name, home=name, env={"TREFOIL_SET": limits, **clock}).start()
        connections.append(connect(s, w.attest(s, name)[0]))
    set_clock(w, "expired", 2 * 3600)
    for connection in connections:
        await_goaway(connection)


@test("connection-age-test-client")
def test_client(w):
    """The tests' own client finishes a call during a GOAWAY, and then continues on a new connection."""
    s = w.server(env={"TREFOIL_SET": "conn.age_ms=500"}).start()
    link = s.link(w.attest(s, "agent")[0])
    sockets = {link.sock}
    for _ in range(2):
        let_periods_pass(s)
        for _ in range(2):
            answer(link.call(LIST, [{}]))
            sockets.add(link.sock)
    check(len(sockets) >= 3, "the client has used only %d connections" % len(sockets))


@test("connection-age-balance", slow=True)
def balance(w):
    """Agents that go to the other node after each GOAWAY end up evenly spread, and then stay."""
    nodes = Cluster(w, n=2, env={"TREFOIL_SET": LARGE_FLEET}).nodes
    who, _ = w.attest(nodes[0], "agent")
    until("the second node answers agents", lambda: code(nodes[1], LIST, who) == 0, 30)
    places = {connect(nodes[0], who): 0 for _ in range(8)}

    def is_settled():
        let_periods_pass(nodes[0])
        leaving = [connection for connection in places if connection.call() is None]
        for i, connection in enumerate(leaving):
            connection.close()
            place = places.pop(connection)
            # The test reconnects in rounds. If all changed sides in one round, the imbalance would only be mirrored.
            place = place if i % 2 else 1 - place
            places[connect(nodes[place], who)] = place
        return not leaving and sum(places.values()) == 4
    until("each node has half of the connections", is_settled, 60)
