# SPDX-License-Identifier: Apache-2.0
"""The load tool (tests/peer/load) at servers of a World, and a fleet of its agents that comes back all at once."""
import concurrent.futures, json, math, time, uuid

import h2, lib, wire
from cluster import Cluster
from lib import TD, answer, check, same, until

NO_LIMITS = "ratelimit { attestation = false signing = false }"


def program():
    return lib.peer_tool("load")


def load(*words):
    """-> the lines of one run, in which nothing has failed."""
    status, out, err = lib.run([program(), *map(str, words)], seconds=3600)
    lines = [json.loads(line) for line in out.splitlines()]
    check(status == 0 and not any(line.get("failed") for line in lines), "load %s: %s%s" % (" ".join(map(str, words)), out, err[-2000:]))
    return lines


def at(*servers):
    """The flags for the servers of one trust domain: admins go to the first, which has the agents' files, too."""
    return ["-socket", servers[0].sock, "-agents", servers[0].data + "-agents", "-addr", ",".join("%s:%d" % (s.host, s.port) for s in servers),
            "-pid", ",".join(str(s.child.pid) for s in servers)]


class Link(wire.Connection):
    """By TCP, with each call in one piece: it does not wait for Nagle, and the server reads it in the same way each time."""

    def __init__(self, server, who):
        super().__init__((server.host, server.port), who, timeout=120)

    def dial(self, *target):
        self.unsent = b""
        super().dial(*target)

    def frame(self, *parts):
        self.unsent += h2.frame(*parts)

    def receive(self, size):
        self.sock.sendall(self.unsent)
        self.unsent = b""
        return super().receive(size)


def p99(numbers):
    return sorted(numbers)[math.ceil(0.99 * len(numbers)) - 1]


def create(link, parent="/node", n=1):
    """New entries -> their IDs."""
    entries = [{"spiffe_id": {"trust_domain": TD, "path": "/%s" % uuid.uuid4()}, "parent_id": {"trust_domain": TD, "path": parent},
                "selectors": [{"type": "unix", "value": "uid:1"}]} for _ in range(n)]
    results = answer(link.call("Entry.BatchCreateEntry", [{"entries": entries}]))["results"]
    same("entries that are refused", [r for r in results if "entry" not in r], [])
    return [r["entry"]["id"] for r in results]


def with_admins(links, *words):
    """A run of the tool, while an admin on each link creates entries -> its lines, and for each link how many ms those took."""
    def admin(link):
        took = []
        while not took or not run.done():
            began = time.monotonic()
            create(link)
            took.append(1000 * (time.monotonic() - began))
            time.sleep(0.02)  # paces the load
        link.close()
        return took
    pool = concurrent.futures.ThreadPoolExecutor(1 + len(links))
    run = pool.submit(load, *words)
    waits = list(pool.map(admin, links))
    return run.result(), waits


class Fleet:
    """Three nodes, and attested agents with `entries` each. Their SVIDs live for five minutes: one that expires is refused, and fails the run."""

    def __init__(self, world, agents, entries):
        admin = "spiffe://%s/admin" % TD
        self.cluster = Cluster(world, log="WARN", server='agent_ttl = "5m" admin_ids = ["%s"]' % admin)
        self.nodes = self.cluster.nodes
        self.admin = world.mint(self.nodes[0], "admin", admin, 3600)
        load("attest", *at(*self.nodes), "-n", agents, "-c", 48)
        load("seed", *at(*self.nodes), "-parents", agents, "-n", agents * entries, "-c", 4)
        self.cluster.settle()

    def limit_rates(self):
        """From the next start on, as by default."""
        for n in self.nodes:
            with open(n.conf) as f:
                n.world.write(n.conf, f.read().replace(NO_LIMITS, ""))

    def comes_back(self, newcomers):
        """All nodes are killed and started -> the tool's line, with the admins' waits."""
        for n in self.nodes:
            n.kill()
        for n in self.nodes:
            n.spawn()
        until("all nodes listen", lambda: all(n.listens() for n in self.nodes), 60)
        self.cluster.leader(60)
        (line,), (local, tcp) = with_admins([self.nodes[0].link(), Link(self.nodes[1], self.admin)], "fleet", *at(*self.nodes), "-n", newcomers)
        return dict(line, admin_local_ms=p99(local), admin_tcp_ms=p99(tcp))
