# SPDX-License-Identifier: Apache-2.0
"""The page on disaster recovery."""
import re

from lib import check
from page_setups import first_agent, installed, is_served, new_node, service, three
from pages import types

QUICK = 's/# (drain += )"5s"/\\1"1s"/'
QUORUM, RESTORE, AFTER = "Recover from quorum loss", "Restore from a backup", "After a recovery or restore"
EMPTY, REVOKE = "Empty a data directory", "Revoke the CAs of lost members"
TWO_FILES, OPEN = "Restore a snapshot file and a key file", "Open a backup without Trefoil"
BACKUPS, KEY, CONF = "/var/backups/trefoil", "/root/backup.key", "/etc/trefoil/server.conf"


def back_up(node, safe):
    """Turns backups on, and copies them and their private key to the machine `safe`."""
    recipient = re.search(r"age1\w+", node.type("trefoil snapshot keygen " + KEY))[0]
    node.write("/root/block", 'backup "local" { recipients = ["%s"] directory = "%s" }\n' % (recipient, BACKUPS))
    node.type("install -d -o trefoil -g trefoil -m 700 %s; cat /root/block >> %s" % (BACKUPS, CONF))
    node.type("systemctl restart trefoil; trefoil snapshot backup")
    for path in BACKUPS, KEY:
        node.carry(path, safe)


def rejoin(page, first, others):
    first.room.fill["join1.Cg0xMC4wLjAuMTo4..."] = re.search(r"trefoil join (\S+)", first.type("trefoil init"))[1]
    for host in others:
        page.type(host, AFTER)
    first.type("trefoil status", "Voters : 3 (survives 1)")


@types("docs-recovery", "docs/incidents/disaster-recovery.md", limit=600, needs="age")
def recovery(room, page):
    n1, n2, n3 = three(room, QUICK)
    agent = first_agent(room, n1)

    # Quorum loss: n2 is gone, and n3 has a damaged data directory.
    n2.off()
    n3.type("systemctl stop trefoil; for f in /var/lib/trefoil/state*.db; do yes | head -c 99999 > $f || true; done")
    n3.type("rm -f /var/lib/trefoil/*-wal; ! systemctl start trefoil; journalctl --sync")
    n3.type("journalctl -u trefoil -p err", "is not a valid state database")
    n3.type("trefoil reset -yes", "Error: cannot tell whether")
    n3.type("trefoil reset -yes -force")
    n1.type("systemctl restart trefoil; systemctl status trefoil", 'Status: "... leader')
    page.type(n1, QUORUM, 0)
    page.type(n1, QUORUM, 1, answer="yes")
    page.type(n1, QUORUM, 2)
    is_served(agent, n1, "recovered")
    n2 = new_node(room, 2, QUICK)
    rejoin(page, n1, (n2, n3))
    page.type(n1, REVOKE)
    check(room.fill["5d1f8a3c..."] not in n1.type("trefoil status -all"), "the revoked CA is still listed")

    # All nodes are lost. The two files of n2's backup restore on a machine that has run the server.
    back_up(n2, agent)
    is_served(agent, n1, "unsaved")
    n2.off()
    n3.off()
    n1.type("systemctl stop trefoil; trefoil reset -yes -force")
    for path in BACKUPS, KEY:
        agent.carry(path, n1)
    room.fill["FILE"] = n1.run("ls %s/*/*/*.tar.age" % BACKUPS).split()[-1]
    page.type(n1, OPEN)
    page.type(n1, TWO_FILES)
    n1.type("trefoil entry count", "3 registration entries")

    # The backup itself restores on an empty machine, where systemd has yet to create the data directory.
    n1 = installed(room.boot(1))
    for path in BACKUPS, KEY:
        agent.carry(path, n1)
    page.type(n1, RESTORE)
    is_served(agent, n1, "restored")
    rejoin(page, n1, [installed(room.boot(n)) for n in (2, 3)])

    # The server of a member that has left exits and restarts in a loop.
    n4 = installed(room.boot(4))
    n4.type(re.search(r"trefoil join \S+", n1.type("trefoil init"))[0])
    n4.type("trefoil reset -yes", "Error: this node is a member of a running cluster")
    n4.type("trefoil cluster leave")
    page.type(n4, EMPTY, answer="yes")


@types("docs-recovery-single-server")
def single_server(room):
    n1 = service(room.boot(1))
    agent = first_agent(room, n1)
    back_up(n1, agent)
    n1.type("trefoil reset -yes; rm -r $(realpath /var/lib/trefoil)")  # with DynamicUser, a link stays
    n1.type("trefoil snapshot restore latest -identity %s -config %s; systemctl start trefoil" % (KEY, CONF))
    is_served(agent, n1, "restored")
