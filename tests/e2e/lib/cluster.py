# SPDX-License-Identifier: Apache-2.0
"""Clusters of real processes, and a load that knows what was acknowledged."""
import json, os, random, re, threading, time, urllib.request, uuid

import lib, wire
from lib import TD, Fail, Server, answer, check, free_port, same, until

DEADLINE, DENIED, UNAVAILABLE = 4, 7, 14
LONG = bool(os.environ.get("E2E_LONG"))
STEADY_ELECTION_S = 3
# A node without a leader renews only in the last third of an SVID's life, and the stock agent backs off after each
# refusal. With a shorter lifetime, its next attempt can come after the SVID has expired.
ALONE_TTL = 60

wire.MESSAGES.update({"RemoveRequest": [(1, "name", "string")], "Removed": []})
wire.METHODS["Cluster.Leave"] = "trefoil.cluster.v1.Cluster/Leave", "RemoveRequest", "Removed"
wire.METHODS["Cluster.Remove"] = "trefoil.cluster.v1.Cluster/Remove", "RemoveRequest", "Removed"

CONFIG = """server {
  bind_address = "%(host)s" bind_port = "%(port)d" socket_path = "%(sock)s" trust_domain = "%(td)s" data_dir = "%(data)s"
  log_level = "%(log)s"
  ratelimit { attestation = false signing = false }
%(server)s
}
plugins {
  KeyManager "disk" { plugin_data { keys_path = "%(data)s/keys.json" } }
  NodeAttestor "join_token" { plugin_data {} }
%(plugins)s
}
cluster {
  name = "%(name)s" bind_address = "127.0.0.1" bind_port = %(peer_port)d advertise = "%(advertise)s"
  api_advertise = "%(api_advertise)s" authority_spread = "%(spread)s" drain = "%(drain)s"
%(cluster)s
}
%(top)s
"""


class Node(Server):
    """server, top: text for its block and below it, or what makes it of the name. host, port: where agents find it. gate: called with (node, host, port), gives the port that is advertised in place of that one.
    env: what its process gets besides, or what makes it of the name.
    steady: a busy machine causes no election. For tests that rely on which node leads.
    metrics: the node serves Prometheus metrics, for gauges()."""

    def __init__(self, world, name, server="", cluster="", top="", drain="0s", spread="1s", host="127.0.0.1", port=None, env=None, log="DEBUG",
                 td=TD, plugins="", binary=lib.SERVER, gate=lambda node, host, port: (host, port),
                 steady=False, metrics=False):
        folder = os.path.join(world.dir, name)
        os.makedirs(folder, exist_ok=True)
        self.name, self.host, self.peer_port, port, data = name, host, free_port(), port or free_port(), os.path.join(folder, "data")
        sock = os.path.join(folder, "api.sock")
        server, top = (text(name) if callable(text) else text for text in (server, top))
        if steady:
            cluster += '\n  election_timeout = "%ds"' % STEADY_ELECTION_S
        if metrics:
            self.metrics_port = free_port()
            top += '\ntelemetry { Prometheus { host = "127.0.0.1" port = %d } }' % self.metrics_port
        super().__init__(world, name, data=data, port=port, binary=binary, env=env(name) if callable(env) else env, config=CONFIG % dict(
            td=td, plugins=plugins, log=log, port=port, sock=sock, data=data, name=name, peer_port=self.peer_port, server=server, cluster=cluster, top=top, drain=drain, spread=spread,
            host=host, advertise="%s:%d" % gate(self, "127.0.0.1", self.peer_port), api_advertise="%s:%d" % gate(self, host, port)))
        self.sock = sock
        world.servers.append(self)

    def start(self, *flags, seconds=30):
        """Runs, and has a leader."""
        before = self.mark() if os.path.exists(self.path) else 0
        self.spawn(*flags)
        until("%s listens" % self.name, self.listens, seconds,
              (lambda: not self.alive(), lambda: "it ended with %s\n%s" % (self.child.returncode, self.log(before)[-3000:])))
        return self

    def advertised(self):
        return "127.0.0.1:%d" % self.peer_port

    def move(self):
        """Gives a node without a gate another peer port. The node must be down."""
        with open(self.conf) as f:
            config = f.read()
        old, self.peer_port = self.peer_port, free_port()
        with open(self.conf, "w") as f:
            f.write(re.sub(r"(bind_port = |127.0.0.1:)%d\b" % old, r"\g<1>%d" % self.peer_port, config))

    def status(self):
        return json.loads(self.cli("cluster", "status", "-output", "json"))

    def member(self, name):
        return next(m for m in self.status()["members"] if m["name"] == name and m["state"] != "removed")

    def remove(self, name, *flags, **more):
        """`cluster remove`, without the wait for agents."""
        return self.cli("cluster", "remove", name, "-renewIn", "0s", "-yes", *flags, **more)

    def remove_unrevoked(self, name):
        """Leaves the member's authorities trusted, as the autopilot does."""
        self.call("Cluster.Remove", {"name": name})

    def await_own_authorities(self):
        """Until then, a new member needs another member to sign."""
        for phrase in "X509 CA activated", "JWT key activated":
            self.wait_log(phrase, 30)

    def stored_keys(self):
        with open(self.data + "/keys.json") as f:
            return set(json.load(f)["keys"].values())

    def token(self, *more):
        return self.cli("cluster", "token", *more).split(": ")[1].strip()

    def gauges(self, name):
        """The values of a metric, one for each set of labels."""
        url = "http://127.0.0.1:%d/metrics" % self.metrics_port
        with urllib.request.urlopen(url, timeout=10 * lib.PATIENCE) as page:
            return [float(value) for value in re.findall(r"(?m)^%s(?:\{.*\})? (\S+)$" % name, page.read().decode())]


class Cluster:
    """hosts: the address of each node, where they differ. names: where there are several clusters."""

    def __init__(self, world, n=3, hosts=None, names="n%d", **more):
        self.world, self.more, self.nodes, self.hosts, self.names, self.made = world, more, [], hosts, names, 0
        self.add("-bootstrap")
        for _ in range(n - 1):
            self.join()

    def add(self, *flags):
        where = {"host": self.hosts[len(self.nodes)]} if self.hosts else {}
        self.made += 1
        node = Node(self.world, self.names % self.made, **where, **self.more)
        self.nodes.append(self.prepared(node).start(*flags))
        return node

    def prepared(self, node):
        """For clusters whose nodes are special."""
        return node

    def join(self):
        """One more, by a token of any."""
        return self.add("-join", random.choice(self.up()).token())

    def up(self):
        return [n for n in self.nodes if n.alive()]

    def leader(self, seconds=10):
        """The node that leads, as all that run agree."""
        def agreed():
            names = {n.status()["leader"] for n in self.up()}
            # For a moment after a kill, the survivors still name the dead node.
            return len(names) == 1 and next((n for n in self.up() if n.name in names), None)
        return until("all nodes name one leader", agreed, seconds)

    def leader_and_follower(self):
        """Two different nodes, even if an election intervenes."""
        leader = self.leader()
        return leader, next(n for n in self.up() if n is not leader)

    def follower(self):
        return self.leader_and_follower()[1]

    def exchange_reports(self):
        """Waits until each node has a report that each other node made after this call. Needs metrics=True."""
        for _ in range(2):  # the first report may have been on its way already
            began = time.monotonic()

            def heard(node):
                elapsed = time.monotonic() - began
                ages = node.gauges("trefoil_raft_peer_last_contact_seconds")
                return sum(age < elapsed for age in ages) == len(self.up()) - 1
            for node in self.up():
                until("%s has new reports" % node.name, lambda: heard(node), 10)

    def settle(self, *names, seconds=30):
        """Every one of them has applied what each of them holds."""
        nodes = [n for n in self.up() if not names or n.name in names]
        newest = max(n.status()["revision"] for n in nodes)
        for n in nodes:
            n.cli("cluster", "wait", "-revision", str(newest), "-timeout", "%ds" % (seconds * lib.PATIENCE))
        return nodes


def one_cluster(nodes, seconds=60):
    """All of them are voters of one cluster, and say the same -> its id."""
    def agreed():
        seen = set()
        for node in nodes:
            status, out, _ = node.cli("cluster", "status", "-output", "json", code=None)
            if status != 0:
                return None
            about = json.loads(out)
            seen.add((about["cluster_id"], about["leader"], about["voters"]))
        return seen.pop()[0] if len(seen) == 1 and all(s[1] and s[2] == len(nodes) for s in seen) else None
    return until("one cluster of %d" % len(nodes), agreed, seconds)


def next_second(later=0):
    """Waits for the next second of the wall clock, and `later` more. Certificates and tokens count in whole seconds."""
    end = int(time.time()) + 1.05 + later  # a server's clock may be some milliseconds behind
    until("the clock reaches the next second", lambda: time.time() >= end, 5 + later)


def entries(node):
    """{spiffe id path: [(entry id, hint), ...]} as this node has it."""
    found, token, link = {}, "", node.link()
    while True:
        page = answer(link.call("Entry.ListEntries", [{"page_size": 1000, "page_token": token}]))
        for e in page.get("entries", []):
            found.setdefault(e["spiffe_id"]["path"], []).append((e["id"], e.get("hint", "")))
        token = page.get("next_page_token", "")
        if not token:
            link.close()
            return found


class Writer(threading.Thread):
    """Creates, changes and deletes entries through whichever node answers; each write has one request id over all tries."""

    def __init__(self, load, number):
        super().__init__(daemon=True)
        self.load, self.number = load, number
        self.links, self.entries, self.problem = {}, {}, None
        self.node = None  # of the latest attempt
        self.dice = random.Random(number)
        self.caller = load.callers[number % len(load.callers)]

    def run(self):
        try:
            n = 0
            while not self.load.over.is_set():
                path = "/w/%d/%d" % (self.number, n)
                self.entries[path] = [self.one("Entry.BatchCreateEntry", {"entries": [{
                    "spiffe_id": {"trust_domain": TD, "path": path}, "parent_id": {"trust_domain": TD, "path": "/node/%d" % (self.number % 4)},
                    "selectors": [{"type": "unix", "value": "uid:%d" % self.number}]}]})["id"], ""]
                if n % 5 == 4:
                    self.change("/w/%d/%d" % (self.number, n - 2), "h%d" % n)
                if n % 7 == 6:
                    self.delete("/w/%d/%d" % (self.number, n - 5))
                n += 1
                if self.load.pause:
                    time.sleep(self.load.next_pause())
        except Exception as e:
            self.problem = "writer %d: %s: %s" % (self.number, type(e).__name__, e)
        for link in self.links.values():
            link.close()

    def change(self, path, hint):
        if path in self.entries:
            self.one("Entry.BatchUpdateEntry", {"entries": [{"id": self.entries[path][0], "hint": hint}], "input_mask": {"hint": True}})
            self.entries[path][1] = hint

    def delete(self, path):
        if path in self.entries:
            self.one("Entry.BatchDeleteEntry", {"ids": [self.entries[path][0]]})
            del self.entries[path]

    def failed(self, why, began):
        """Pauses before the next attempt: briefly during a failover, longer during an outage."""
        self.load.note_failure(why)
        time.sleep(min(0.5, 0.02 + (time.monotonic() - began) / 10))

    def one(self, method, request):
        """Follows the write to a definite answer -> its entry."""
        began, id = time.monotonic(), str(uuid.uuid4())
        while time.monotonic() < began + self.load.patience * lib.PATIENCE:
            with self.load.lock:
                node = self.node = self.dice.choice(self.load.targets)
            try:
                if node.name not in self.links:
                    self.links[node.name] = node.link(self.caller, timeout=30 * lib.PATIENCE)
                answers, code, text, _ = self.links[node.name].call(method, [request], [("trefoil-request-id", id), *self.load.metadata])
            except (OSError, ValueError, IndexError):
                if node.name in self.links:
                    self.links.pop(node.name).close()
                self.failed("connection", began)
                continue
            if code == DENIED and "get a new certificate" in text and self.load.renew:
                for link in self.links.values():
                    link.close()
                self.links, self.caller = {}, self.load.renew(self.number)
                continue
            if code in (UNAVAILABLE, DEADLINE):
                self.failed(text or wire.CODES[code], began)
                continue
            check(code == 0, "%s on %s: %s %s" % (method, node.name, wire.CODES[code], text))
            item = answers[0]["results"][0]
            status = item["status"]
            check(status.get("code", 0) == 0, lambda: "%s on %s: item %s" % (method, node.name, status))
            self.load.done(time.monotonic() - began)
            return item.get("entry")
        raise Fail("%s: no definite answer" % method)


class Load:
    """threads writers over `targets`, which may be changed while they run. callers: who they are (the socket, or certificates over TCP: request ids
    are kept for 10,000 writes of a caller a day); patience: seconds in which each write must get a definite answer; metadata: sent with each.
    renew: gives writer N another certificate, when the member that signed its old one has left.
    first: the number of the first writer. Loads on one cluster need different numbers."""

    def __init__(self, targets, threads=8, pause=0.02 if LONG else 0.15, callers=(None,), patience=60, metadata=(), renew=None,
                 first=0):
        self.renew = renew
        self.targets, self.pause, self.callers, self.patience, self.metadata = list(targets), pause, callers, patience, list(metadata)
        self.over, self.lock = threading.Event(), threading.Lock()
        self.acknowledged, self.slowest, self.failures, self.last = 0, 0.0, {}, time.monotonic()
        self.writers = [Writer(self, n) for n in range(first, first + threads)]
        for w in self.writers:
            w.start()

    def done(self, seconds):
        with self.lock:
            self.acknowledged += 1
            self.slowest, self.last = max(self.slowest, seconds), time.monotonic()

    def next_pause(self):
        """A load that has used half of its callers' request IDs slows down, so that the rest lasts for minutes."""
        if self.acknowledged < 5000 * len(self.callers):
            return self.pause
        return max(self.pause, len(self.writers) / (15 * len(self.callers)))

    def note_failure(self, text):
        with self.lock:
            self.failures[text] = self.failures.get(text, 0) + 1

    def move_to(self, nodes):
        """Changes the targets, and waits until no write is in flight at any other node."""
        with self.lock:
            self.targets = list(nodes)
        until("the writers have moved", lambda: all(w.node in nodes or not w.is_alive() for w in self.writers), 30)

    def goes_on(self, writes=20, seconds=10):
        """Waits until so many more writes are acknowledged -> how long it took."""
        began, before = time.monotonic(), self.acknowledged
        until("writes go on (%s)" % self.failures, lambda: self.acknowledged >= before + writes, seconds,
              (lambda: any(w.problem for w in self.writers), lambda: "; ".join(w.problem for w in self.writers if w.problem)))
        return time.monotonic() - began

    def stop(self):
        """-> {path: [entry id, hint]}: what must be there, no more and no less."""
        self.over.set()
        want = {}
        for w in self.writers:
            w.join(90 * lib.PATIENCE)
            check(not w.is_alive(), "a writer does not end")
            check(w.problem is None, w.problem)
            want.update(w.entries)
        return want


def light_load(targets):
    """For tests that need writes in the background, but not many."""
    return Load(targets) if LONG else Load(targets, threads=2, pause=0.04)


def long_load(targets):
    """For tests that write for minutes, through many changes of the cluster."""
    return Load(targets, threads=4, pause=0.05 if LONG else 0.2)


def same_entries(nodes, want):
    """Each of the nodes holds exactly that."""
    for node in nodes:
        found = entries(node)
        missing = [p for p in want if p not in found]
        twice = [p for p in found if len(found[p]) > 1 and p.startswith("/w/")]
        extra = [p for p in found if p not in want and p.startswith("/w/")]
        wrong = [p for p in want if p in found and list(found[p][0]) != want[p]]
        check(not (missing or twice or extra or wrong), lambda: "%s: %d acknowledged entries missing %s, %d twice %s, %d that were deleted %s, %d differ %s" % (
            node.name, len(missing), missing[:3], len(twice), twice[:3], len(extra), extra[:3], len(wrong),
            [(p, found[p], want[p]) for p in wrong[:3]]))
