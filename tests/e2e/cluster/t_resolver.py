# SPDX-License-Identifier: Apache-2.0
"""Members and agents that dial DNS names, with a resolver that hangs, fails or changes its answer. The names are as
long as DNS allows, so every message must have room for its cause."""
import os

from cluster import Cluster
from lib import OUR_AGENT, TD, check, create_entry, has, same, test, until
from resolver import Resolver, long_name
from workloads import create, entry, served


def start(w):
    dns = Resolver(w)
    c = Cluster(w, env=dns.env, gate=dns.gate)
    c.settle()
    for node in c.nodes:
        until(node.name + " reaches all", lambda: all(m["state"] == "up" for m in node.status()["members"]), 10)
    return dns, c


def await_why(node, member, text):
    until("%s says %r of %s" % (node.name, text, member), lambda: text in node.member(member).get("why", ""), 20)


def writes(node, path):
    create_entry(node, path, "spiffe://%s/node" % TD, "unix:uid:1")


@test("resolver-hung")
def hung(w):
    """The connections to a member end while the resolver hangs for all others."""
    dns, c = start(w)
    n1, n2, n3 = c.nodes
    dns.set("hang", "")
    n3.kill()
    n2.kill()
    await_why(n1, "n3",
              "cannot resolve %s: the DNS resolver is not responding; its last known address: connection refused"
              % long_name("n3"))
    until("n1 asks n3's API port at its last known address",
          lambda: "last known address: connection refused" in n1.member("n3").get("asked", ""), 30)
    has("the log", n1.log(), "Cannot resolve a host name; using its last known addresses")
    lookups = [name for pid, name in dns.hung() if int(pid) == n1.pid]
    same("the hung lookups of n1", sorted(lookups), [long_name("n2"), long_name("n3")])

    healthy = w.dir + "/healthy"  # n2 alone gets a resolver that works
    os.mkdir(healthy)
    for node in c.nodes:
        w.write(os.path.join(healthy, long_name(node.name)), "127.0.0.1")
    n2.env = dict(dns.env, RESOLVER_DIR=healthy)
    n2.start()
    writes(n1, "hung")

    mark = n3.mark()
    n3.spawn()  # a new process has no last known addresses
    has("the log", n3.log(mark), 'msg="Cannot resolve a host name" error="the DNS resolver is not responding"')
    dns.delete("hang")
    has("the log", n3.log(mark), "Host name resolves again")
    until("n3 listens", n3.listens, 30)
    writes(n3, "healed")


@test("resolver-record-changes", slow=True)
def record_changes(w):
    """A record disappears, points at another node, and then follows its member to a new IP address."""
    dns, c = start(w)
    n1, _, n3 = c.nodes
    name = long_name("n3")
    dns.delete(name)
    n3.kill()
    await_why(n1, "n3", "cannot resolve %s: no such host" % name)
    writes(n3.start(), "no-record")

    n3.kill()
    with open(n3.conf) as f:
        w.write(n3.conf, f.read().replace('bind_address = "127.0.0.1" bind_port = %d' % n3.peer_port,
                                          'bind_address = "127.0.0.3" bind_port = %d' % n3.peer_port))
    other = Cluster(w, 0, names="other%d")
    other.prepared = lambda node: on_port(w, node, n3.peer_port)
    other.add("-bootstrap")
    await_why(n1, "n3", "another node uses that address, or the member's data directory was replaced")
    check(name in n1.member("n3")["why"], "the reason lacks the name")
    dns.set(name, "127.0.0.3")
    writes(n3.start(), "moved")


def on_port(w, node, port):
    with open(node.conf) as f:
        text = f.read().replace("bind_port = %d" % node.peer_port, "bind_port = %d" % port)
    w.write(node.conf, text.replace(":%d" % node.peer_port, ":%d" % port))
    return node


@test("resolver-agent", slow=True)
def agent(w):
    """The agent reconnects to its server's last address while DNS fails or hangs, and then follows a new record."""
    dns, name, paths = Resolver(w), long_name("server"), []
    dns.set(name, "127.0.0.1")
    s = w.server().start()
    a = w.agent(s, binary=OUR_AGENT, address=name)
    a.env.update(dns.env)
    a.start(s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1])

    def reconnects(path):
        s.kill()
        create(s.start(), entry(path))
        paths.append(path)
        served(a, *paths)

    dns.delete(name)
    reconnects("a-no-record")
    a.wait_log("Cannot resolve a host name; using its last known addresses", 20)
    dns.set(name, "")
    reconnects("b-server-failure")
    dns.set("hang", "")
    reconnects("c-hung")
    reconnects("d-still-hung")
    same("the hung lookups", dns.hung(), [(str(a.pid), name)])

    dns.set(name, "127.0.0.3")
    dns.delete("hang")
    a.wait_log("Host name resolves again", 20)
    with open(s.conf) as f:
        w.write(s.conf, f.read().replace('bind_address = "127.0.0.1"', 'bind_address = "127.0.0.3"'))
    s.host = "127.0.0.3"
    reconnects("e-moved")

    dns.set("hang", "")
    s.kill()
    until("another lookup hangs", lambda: len(dns.hung()) == 2, 20)
    same("exit status during a hung lookup", a.stop(), 0)
