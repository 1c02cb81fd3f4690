# SPDX-License-Identifier: Apache-2.0
"""What the tests of several manual pages begin with: a server, a cluster, and a stock agent."""
import os
import re

from lib import ROOT, STOCK_AGENT, tool, until
from pages import Page

GUIDE, BY_HAND = "docs/deploy/cluster.md", "docs/deploy/cluster-by-hand.md"
INIT, JOIN, VERIFY = "2. Create the cluster", "3. Join the other nodes", "4. Check the cluster"
CONFIGURE, BOOTSTRAP, FINISH = "1. Configure each node", "2. Bootstrap the first node", "4. Finish"  # by hand
WEB = "spiffe://example.org/web"
PROGRAMS = "trefoil", "trefoil-agent"
AGENT_CONF = """agent {
  trust_domain = "example.org"  server_address = "spire.example.org"  server_port = "8081"
  trust_bundle_path = "bundle.pem"  data_dir = "/var/lib/spire-agent"
}
plugins {
  NodeAttestor "join_token" { plugin_data {} }
  KeyManager "disk" { plugin_data { directory = "/var/lib/spire-agent" } }
  WorkloadAttestor "unix" { plugin_data {} }
}
"""


def installed(host):
    """Installs with the paths of the Debian packages, which would take much longer to install.

    This is `make install` without debug information, whose copies and checksums would take a second on each machine.
    """
    tree = host.world.dir + "/staged"
    if not os.path.exists(tree):
        programs = ["%s/stripped-%s" % (host.world.dir, name) for name in PROGRAMS]
        for name, copy in zip(PROGRAMS, programs):
            tool("strip", "--strip-debug", "-o", copy, "%s/build/release/%s" % (ROOT, name))
        tool(ROOT + "/deploy/stage", *programs, tree)
    host.type("PREFIX=/usr sh %s/install; mkdir -p /etc/trefoil; systemctl daemon-reload" % tree)
    return host


def service(host, edit=""):
    """Runs a single server under systemd. edit: a sed script for deploy/server.conf"""
    installed(host).type("cp deploy/server.conf /etc/trefoil; editor /etc/trefoil/server.conf; systemctl start trefoil",
                         edit=edit)
    return host


def as_node(n):
    """A sed script for deploy/cluster.conf."""
    return "/# NODE/s/(n|10.0.0.)1/\\1%d/; " % n


def new_node(room, n, edit="", page=None):
    """A machine that is configured as node n, and has not started it. edit: a sed script for deploy/cluster.conf"""
    host = installed(room.boot(n))
    (page or Page(BY_HAND)).type(host, CONFIGURE, edit=as_node(n) + edit)
    return host


def init(host):
    """Starts a configured node as the first one. In later commands, join1... stands for its token."""
    said = host.type("trefoil init", "Using your configuration")
    host.room.fill["join1..."] = re.search(r"trefoil join (\S+)", said)[1]


def three(room, edit="", page=None):
    """A cluster that is set up by hand, so that a test can edit the configuration."""
    page = page or Page(BY_HAND)
    nodes = [new_node(room, n, edit, page) for n in (1, 2, 3)]
    page.type(nodes[0], BOOTSTRAP)
    page.type(nodes[0], JOIN, 0)
    for host in nodes[1:]:
        page.type(host, JOIN, 1)
    page.type(nodes[0], FINISH, 0)
    for host in nodes:
        page.type(host, FINISH, 1)
    return nodes


def first_agent(room, node):
    """A stock agent on the machine n9, as spiffe://example.org/host. Root gets the identity WEB there."""
    host = room.boot(9)
    node.type("trefoil bundle show > bundle.pem; trefoil token generate -spiffeID spiffe://example.org/host")
    node.type("trefoil entry create -parentID spiffe://example.org/host -spiffeID %s -selector unix:uid:0" % WEB)
    node.carry("bundle.pem", host)
    host.write("agent.conf", AGENT_CONF)
    host.type("spire-agent run -config agent.conf -joinToken TOKEN")
    host.type("spire-agent api fetch x509", WEB)
    return host


def fetches(agent, uid=0):
    other_user = "install %s /tmp/fetch; setpriv --reuid %d /tmp/fetch api fetch x509" % (STOCK_AGENT, uid)
    return agent.run(other_user if uid else "spire-agent api fetch x509", code=None)


def is_served(agent, node, name):
    """A new entry reaches the workload, so the agent still belongs to the cluster."""
    node.type("trefoil entry create -parentID spiffe://example.org/host -spiffeID spiffe://example.org/%s "
              "-selector unix:uid:0" % name)
    until("the workload gets /" + name, lambda: "example.org/" + name in fetches(agent), 150,
          (lambda: not agent.shells[-1].alive(), lambda: agent.shells[-1].log()[-3000:]))


CONF = "/etc/trefoil/server.conf"
WEB_CERTIFICATE = ("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=spire.example.org "
                   "-addext subjectAltName=DNS:spire.example.org -out /etc/trefoil/web.crt "
                   "-keyout /etc/trefoil/web.key; chmod 644 /etc/trefoil/web.key")


def add(host, sample, block, path=CONF):
    """Inserts a sample of a page at the beginning of a top-level block of the configuration."""
    host.write("/root/sample", sample)
    host.type("editor " + path, edit="/^%s \\{/r /root/sample" % block)
