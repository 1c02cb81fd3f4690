# SPDX-License-Identifier: Apache-2.0
"""Around a cluster: a TCP balancer, cuts between its nodes, and agents whose SVIDs are watched at every moment."""
import calendar, re, socket, threading, time

import lib
import tcp_table
from lib import Process, check, free_port, until


def pump(source, target, passes=lambda: True, fits=lambda data: True):
    """Bytes from one to the other until either ends. What comes while `passes` says no is never handed on."""
    try:
        while True:
            data = source.recv(65536)
            if not data or not passes():
                break
            if not fits(data):  # TCP delivers nothing after a packet that never arrives
                while source.recv(65536):
                    pass
                break
            target.sendall(data)
    except OSError:
        pass
    for s in (source, target):
        try:
            s.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass


def in_background(function, *args):
    threading.Thread(target=function, args=args, daemon=True).start()


def listening(port=None):
    return socket.create_server(("127.0.0.1", port or free_port()), backlog=64)


class Balancer:
    """One port for several servers: each connection goes to the next one that accepts it. header: what a server hears before the client, as by the
    PROXY protocol."""

    def __init__(self, servers, port=None, header=b""):
        self.header = header
        self.servers, self.turn, self.lock, self.last = list(servers), 0, threading.Lock(), None
        self.listener = listening(port)
        self.port = self.listener.getsockname()[1]
        in_background(self.accept)

    def accept(self):
        while True:
            client = self.listener.accept()[0]
            in_background(self.serve, client)

    def serve(self, client):
        for _ in range(len(self.servers)):
            with self.lock:
                server = self.servers[self.turn % len(self.servers)]
                self.turn += 1
            try:
                upstream = socket.create_connection((server.host, server.port), 2)
            except OSError:
                continue
            upstream.settimeout(None)
            upstream.sendall(self.header)
            self.last = server
            in_background(pump, upstream, client)
            return pump(client, upstream)
        client.close()


class Cuts:
    """Gates before the ports that members advertise to each other. A cut between two of them holds back every byte, and accepts no connection's
    first one; when it heals, connections that were held are closed. Who dialled is found by the socket's owner. Agents do not come by a gate."""

    def __init__(self):
        self.nodes, self.cut = [], set()  # cut: pairs of names, and ("peers", pair): not their APIs
        self.changed = threading.Condition()

    def gate(self, node, host, port):
        """For cluster.Node: -> the address to advertise in place of this one."""
        if node not in self.nodes:
            self.nodes.append(node)
        kind = "peer" if port == node.peer_port else "api"
        listener = listening()
        in_background(self.accept, listener, node, kind, (host, port))
        return listener.getsockname()

    def accept(self, listener, node, kind, address):
        while True:
            in_background(self.serve, listener.accept()[0], node, kind, address)

    def owner(self, client):
        """The node at the other end of this connection, by /proc."""
        ends = client.getpeername(), client.getsockname()
        inode = next((row.inode for row in tcp_table.rows(ends[0][1]) if (row.local, row.remote) == ends), None)
        return next((node for node in self.nodes if node.alive() and inode in tcp_table.inodes(node.pid)), None)

    def is_open(self, kind, a, b):
        return not {(kind, a.name, b.name), (kind, b.name, a.name)} & self.cut

    def serve(self, client, node, kind, address):
        try:
            dialler = self.owner(client)
        except OSError:
            dialler = None
        if dialler is None:  # it has given up already
            return client.close()

        def passes():
            with self.changed:
                if self.is_open(kind, dialler, node):
                    return True
                self.changed.wait_for(lambda: self.is_open(kind, dialler, node))
                return False
        if not passes():
            return client.close()
        try:
            upstream = socket.create_connection(address, 2)
        except OSError:
            return client.close()
        upstream.settimeout(None)

        def fits(data):
            return len(data) < 4000 or kind != "peer" or self.is_open("large", dialler, node)
        in_background(pump, upstream, client, passes, fits)
        pump(client, upstream, passes, fits)

    def off(self, node, kinds=("peer", "api")):
        """Cuts a node from the others: in whole, or its peer links alone."""
        with self.changed:
            self.cut |= {(kind, node.name, other.name) for kind in kinds for other in self.nodes if other is not node}

    def between(self, a, b, kind="peer"):
        """Cuts the peer link between two nodes. With kind="large", only large packets are lost."""
        with self.changed:
            self.cut.add((kind, a.name, b.name))

    def heal(self):
        with self.changed:
            self.cut.clear()
            self.changed.notify_all()


class Watched:
    """A stock agent, and `api watch` of a workload of ours at it: each SVID that the workload has at a moment must be valid then."""
    MOMENT = re.compile(r"SVID Valid Until:\s+(\d{4})-(\d\d)-(\d\d) (\d\d):(\d\d):(\d\d)")
    BAD = ("PermissionDenied", "Unauthenticated", "unknown authority", "AGENT_", "panic", "level=fatal")

    def __init__(self, agent):
        self.agent, self.watch = agent, Process(agent.world, agent.name + "-watch", [lib.STOCK_AGENT, "api", "watch", "-socketPath", agent.sock])
        self.watch.spawn()
        self.at, self.text, self.ends, self.updates, self.count = 0, "", [], 0, 0
        self.problem, self.margin = None, None

    def read(self):
        """Takes in what the watch has printed: the last whole update counts."""
        with open(self.watch.path, errors="replace") as f:
            f.seek(self.at)
            self.text += f.read()
            self.at = f.tell()
        while True:
            head = re.search(r"^Received (\d+) svids? after.*\n", self.text, re.M)
            if not head:
                return
            body = self.text[head.end():]
            following = re.search(r"^Received ", body, re.M)
            ends = [calendar.timegm(tuple(map(int, m.groups())) + (0, 0, 0)) for m in self.MOMENT.finditer(body[:following.start()] if following else body)]
            if len(ends) < int(head[1]):
                return
            self.ends, self.updates, self.count = ends, self.updates + 1, len(ends)
            self.text = body[following.start():] if following else ""

    def look(self):
        """Notes the first thing that is wrong; margin: the least time that an SVID had left."""
        if self.problem:
            return
        self.read()
        left = min(self.ends) - time.time() if self.ends else None
        if left is not None:
            self.margin = left if self.margin is None else min(left, self.margin)
        if not self.agent.alive():
            self.problem = "%s ended with %s\n%s" % (self.agent.name, self.agent.child.returncode, self.agent.log()[-3000:])
        elif left is not None and left <= 0:
            self.problem = "%s: %d SVIDs have expired, the first %.1f s ago\n%s" % (
                self.agent.name, sum(e <= time.time() for e in self.ends), -left, self.agent.log()[-3000:])

    def bad_lines(self):
        return [line for line in self.agent.log().splitlines() if any(b in line for b in self.BAD)]

    def renewals(self):
        return self.agent.log().count("Successfully rotated agent SVID")


class Guard:
    """Looks at all agents all the time."""

    def __init__(self, *agents):
        self.agents, self.over = [Watched(a) for a in agents], threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        while not self.over.wait(0.3):
            for a in self.agents:
                a.look()

    def all_have(self, count, seconds=40):
        until("each workload gets %d SVIDs" % count, lambda: all(a.count == count for a in self.agents), seconds, self.wrong())

    def wrong(self):
        return (lambda: any(a.problem for a in self.agents), lambda: "; ".join(a.problem for a in self.agents if a.problem))

    def renewed(self, times, seconds):
        """From now each agent renews its own SVID so many times."""
        before = [a.renewals() for a in self.agents]
        until("each agent renews its SVID %d times" % times,
              lambda: all(a.renewals() >= b + times for a, b in zip(self.agents, before)), seconds, self.wrong())

    def check(self):
        """Up to now nothing was wrong."""
        for a in self.agents:
            check(a.problem is None, a.problem)
            bad = a.bad_lines()
            check(not bad, lambda: "%s saw %d denials:\n%s" % (a.agent.name, len(bad), "\n".join(bad[:8])))

    def stop(self):
        self.over.set()
        self.thread.join()
        self.check()
        return "; ".join("%s: %d updates, %d renewals, least time left %.0f s" % (a.agent.name, a.updates, a.renewals(), a.margin) for a in self.agents)
