# SPDX-License-Identifier: Apache-2.0
"""The page on disaster recovery."""
import re

from lib import check
from page_setups import first_agent, is_served, new_node, service, three
from pages import Page, types

QUICK = 's/# (drain += )"5s"/\\1"1s"/'
QUORUM, RESTORE, AFTER = "Recover from quorum loss", "Restore the first node", "After a recovery or restore"
EMPTY, REVOKE = "Empty a data directory", "Revoke the CAs of lost members"
TWO_FILES, OPEN = "Restore a snapshot file and a key file", "Open a backup without Trefoil"
BACKUPS, KEY, CONF = "/var/backups/trefoil", "/root/backup.key", "/etc/trefoil/server.conf"


def allow_backups(host, block):
    """Follows steps 2 and 3 of "Schedule backups"."""
    Page("docs/backup-restore.md").type(host, "Schedule backups", 1)
    host.write("/root/block", block)
    host.run("cat /root/block >> " + CONF)


def back_up(node, safe):
    """Turns backups on, and copies them and their private key to the machine `safe`. Returns the backup block."""
    recipient = re.search(r"age1\w+", node.type("trefoil snapshot keygen " + KEY))[0]
    block = 'backup "local" { recipients = ["%s"] directory = "%s" }\n' % (recipient, BACKUPS)
    allow_backups(node, block)
    node.type("systemctl restart trefoil; trefoil snapshot backup")
    for path in BACKUPS, KEY:
        node.carry(path, safe)
    return block


def rejoin(page, first, others):
    page.type(first, AFTER, 0)
    for host in others:
        page.type(host, AFTER, 1)
    page.type(first, AFTER, 2)


@types("docs-recovery", "docs/disaster-recovery.md", limit=600, needs="age")
def recovery(room, page):
    n1, n2, n3 = three(room, QUICK)
    agent = first_agent(room, n1)

    # Quorum loss: n2 is gone, and n3 has a damaged data directory.
    n2.off()
    n3.type("systemctl stop trefoil; for f in /var/lib/trefoil/state*.db; do yes | head -c 99999 > $f || true; done")
    n3.type("rm -f /var/lib/trefoil/*-wal; ! systemctl start trefoil; journalctl --sync")
    n3.type("journalctl -u trefoil -p err", "is not a valid state database")
    page.type(n3, EMPTY)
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
    block = back_up(n2, agent)
    is_served(agent, n1, "unsaved")
    n2.off()
    n3.off()
    page.type(n1, EMPTY)
    for path in BACKUPS, KEY:
        agent.carry(path, n1)
    room.fill["FILE"] = n1.run("ls %s/*/*/*.tar.age" % BACKUPS).split()[-1]
    page.type(n1, OPEN)
    page.type(n1, TWO_FILES)
    n1.type("systemctl start trefoil; trefoil entry count", "3 registration entries")

    # The backup itself restores on a new machine, where systemd has yet to create the data directory.
    n1 = new_node(room, 1, QUICK)
    for path in BACKUPS, KEY:
        agent.carry(path, n1)
    allow_backups(n1, block)
    page.type(n1, RESTORE)
    rejoin(page, n1, [new_node(room, n, QUICK) for n in (2, 3)])
    is_served(agent, n1, "restored")


@types("docs-recovery-single-server")
def single_server(room):
    page, n1 = Page("docs/disaster-recovery.md"), service(room.boot(1))
    agent = first_agent(room, n1)
    back_up(n1, agent)
    page.type(n1, EMPTY)
    n1.type("rm -r /var/lib/private/trefoil")  # /var/lib/trefoil is a link to it
    page.type(n1, RESTORE)
    is_served(agent, n1, "restored")
