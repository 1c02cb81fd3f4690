# SPDX-License-Identifier: Apache-2.0
"""The upgrade page, starting from the last release. n1 is installed from source, and n2 and n3 from packages."""
import glob
import re
import shutil

from lib import ROOT, check, peer_tool, tool, until
from packages import needs_packages, packages
from page_setups import WEB, as_node, first_agent, is_served
from pages import types
from released import LAST, RELEASES

BEFORE, DOWNGRADE = "Before you start", "While a member still runs the old version"
FROM_SOURCE = "From an archive or from source"


def released(name):
    return tool("git", "-C", ROOT, "show", "%s:deploy/%s" % (RELEASES[LAST], name))


def old_package(world, package):
    """This version's package with the server and the unit of the release, which is much cheaper than building one."""
    tree = world.dir + "/old"
    tool("dpkg-deb", "-R", package, tree)
    shutil.copy(peer_tool(LAST), tree + "/usr/bin/trefoil")
    world.write("old/lib/systemd/system/trefoil.service", released("trefoil.service").replace("/local", ""))
    with open(tree + "/DEBIAN/control") as f:
        control = f.read()
    world.write("old/DEBIAN/control", re.sub("Version: .*", "Version: " + LAST, control))
    tool("dpkg-deb", "--root-owner-group", "-Znone", "-b", tree, tree + ".deb")
    return tree + ".deb"


def old_cluster(room):
    nodes = [room.boot(n) for n in (1, 2, 3)]
    n1 = nodes[0]
    n1.write("/usr/local/lib/systemd/system/trefoil.service", released("trefoil.service"))
    n1.type("install %s /usr/local/bin/trefoil" % peer_tool(LAST))
    for n, host in enumerate(nodes, 1):
        if host is not n1:
            host.type("dpkg -i OLD_PACKAGE")
        host.write("/etc/trefoil/server.conf", released("cluster.conf"))
        flags = "-bootstrap" if host is n1 else "-join " + n1.type("trefoil cluster token").split()[1]
        host.write("/etc/trefoil/first-start", "TREFOIL_FLAGS=%s\n" % flags)
        host.type("editor /etc/trefoil/server.conf; systemctl enable --now trefoil",
                  edit=as_node(n) + 's/# (drain += )"5s"/\\1"1s"/')
        until("%d voters" % n, lambda: '"quorum":true,"voters":%d' % n in
              host.run("trefoil cluster status -output json", code=None), 60)
    return nodes


def upgrade_from_source(page, host):
    page.type(host, FROM_SOURCE, 0)
    page.type(host, FROM_SOURCE, 1)
    host.type("systemctl show -P Type trefoil; systemctl is-enabled trefoil", "notify enabled")


def upgrade_agent(page, host):
    host.type("dpkg -i NEW_AGENT_PACKAGE; trefoil bundle show > /etc/trefoil/bundle.pem; trefoil token generate")
    host.type("echo TOKEN > /etc/trefoil/agent.token; systemctl start trefoil-agent")
    host.type("trefoil-agent healthcheck -socketPath /run/trefoil-agent/public/api.sock", "Agent is healthy")
    before = host.run("systemctl show -P MainPID trefoil-agent")
    page.type(host, "Upgrade the agents")
    check(host.run("systemctl show -P MainPID trefoil-agent") != before, "the package has not restarted the agent")


@types("docs-upgrade-" + LAST, "docs/operate/upgrade.md", limit=600, needs=LAST)
def upgrade(room, page):
    needs_packages()
    new = packages(room.world)[0]
    (agent_package,) = glob.glob(ROOT + "/build/deb/trefoil-agent_*.deb")
    room.fill.update(NEW_PACKAGE=new, OLD_PACKAGE=old_package(room.world, new),
                     NEW_AGENT_PACKAGE=shutil.copy(agent_package, room.world.dir))
    n1, n2, n3 = old_cluster(room)
    for host in n1, n2, n3:
        page.type(host, BEFORE, 0, 1)
    page.type(n1, BEFORE, 2)

    upgrade_from_source(page, n1)
    page.type(n2, "With the Debian package")
    page.type(n1, "Check the progress")
    n1.type("trefoil status", "n3 ... " + LAST)
    agent = first_agent(room, n1)

    page.type(n1, DOWNGRADE, 1)
    page.type(n2, DOWNGRADE, 0)
    n1.type("trefoil cluster status", "n1 ... {0} n2 ... {0} n3 ... {0}".format(LAST))
    n1.type("trefoil entry show", WEB)

    upgrade_from_source(page, n1)
    for host in n2, n3:
        page.type(host, "With the Debian package")
    until("all members run the new version", lambda: LAST not in n1.type("trefoil status"), 30)
    is_served(agent, n3, "upgraded")
    upgrade_agent(page, n3)
