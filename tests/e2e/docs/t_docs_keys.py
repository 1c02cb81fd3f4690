# SPDX-License-Identifier: Apache-2.0
"""The page on the storage of CA keys."""
import os
import re
from types import SimpleNamespace

from aws import NEEDS, Account
from lib import ROOT, check, peer_tool, same, tool, until
from page_setups import first_agent, installed, is_served, service
from pages import Room, types

CONF, ENCRYPT = "/etc/trefoil/server.conf", "Encrypt the key file"
PAGE = "docs/deploy/key-storage.md"
KMS = PREPARE, NEW, MOVE, RESTORE = ("Prepare each node", "Start a new cluster with the KMS",
                                     "Move a cluster to the KMS", "Restore with the KMS")
BACKUPS = "/var/backups/trefoil"
N3_ACTIVE = r"(?m)^n3 +\w+ +active +(\w+)"


@types("docs-key-storage", PAGE, covers=lambda heading: heading not in KMS)
def key_storage(room, page):
    n1 = service(room.boot(1))
    show = "trefoil localauthority x509 show -output json | jq -r .active.authority_id"
    authority = n1.type(show)
    setting = next(line for line in page.samples[ENCRYPT][0].splitlines() if "encryption_key" in line)

    page.type(n1, ENCRYPT, 0)
    n1.type("editor " + CONF, edit="/^ *keys_path/a " + setting)
    page.type(n1, ENCRYPT, 1)
    page.type(n1, "Rotate the encryption key")
    n1.type("systemctl restart trefoil; cmp /run/credentials/trefoil.service/trefoil-keys /etc/credstore/trefoil-keys")

    page.type(n1, "Seal the encryption key to the machine")
    n1.type("systemctl stop trefoil")
    n1.type("trefoil validate -config " + CONF, "Skipped checking the encryption key")
    check("Skipped checking the encryption key" not in page.type(n1, "Commands outside the service"),
          "validate does not find the decrypted credential")
    n1.type("systemctl start trefoil")

    n1.type("editor " + CONF, edit="/^ *keys_path/a encrypt = false")
    page.type(n1, "Turn encryption off")
    n1.type("editor %s; rm /etc/systemd/system/trefoil.service.d/keys.conf" % CONF, edit="/^ *encrypt/d")
    n1.type("systemctl daemon-reload; systemctl restart trefoil")
    same("the active CA", n1.type(show), authority)


class CloudRoom(Room):
    """All machines share the network of an Account, which has only loopback: n1 is 127.0.0.1, and so on."""

    def __init__(self, world):
        self.account = Account(world)
        super().__init__(world)
        self.switch = SimpleNamespace(plug=lambda address: SimpleNamespace(holder=self.account))

    def boot(self, n):
        """The shell and the service get the endpoint. The credentials come only from the page's server.env."""
        host, settings = super().boot(n), ["%s=%s" % pair for pair in self.account.endpoint().settings.items()]
        host.write("/etc/hosts", "127.0.0.1 localhost spire.example.org\n")
        host.write("/etc/systemd/system/trefoil.service.d/aws.conf", "[Service]\nEnvironment=%s\n" % " ".join(settings))
        host.type("export " + " ".join(settings))
        return host


@types("docs-cloud-kms", PAGE, needs=NEEDS, covers=lambda heading: heading in KMS, room_type=CloudRoom)
def cloud_kms(room, page):
    plugins = os.path.dirname(os.path.dirname(peer_tool("plugins")))
    archive = tool(ROOT + "/deploy/dist/plugins", "-t", plugins, room.world.dir + "/dist").strip()

    def prepared(n):
        host = installed(room.boot(n))
        host.type("tar -C /usr -xf " + archive)
        page.type(host, PREPARE)
        room.fill["-no-start"] = "-no-start -name n%d -bindAddress 127.0.0.%d" % (n, n)
        return host

    def use_kms(n):
        block = " ".join(page.samples[PREPARE][0].replace('"n1"', '"n%d"' % n).split())
        return '/^  KeyManager "disk"/,/^  }/c ' + block

    n1 = prepared(1)
    page.type(n1, NEW, 0, edit=use_kms(1))
    n1.type("trefoil settings set cluster.authority_spread=2s")
    page.type(prepared(2), NEW, 1, edit=use_kms(2))
    n3 = prepared(3)
    n3.type("trefoil join join1.Cg0xMC4wLjAuMTo4... -name n3 -bindAddress 127.0.0.3")
    agent = first_agent(room, n1)
    n3.type("trefoil ca list", "n3 x509 active ... n3 jwt active")

    old = set(re.findall(N3_ACTIVE, page.type(n3, MOVE, 0, edit=use_kms(3))))
    until("n3 has new authorities", lambda: len(set(re.findall(N3_ACTIVE, n3.run("trefoil ca list"))) - old) == 2, 20)
    page.type(n3, MOVE, 1)
    same("the identifiers in the KMS", {alias.split("/")[3] for alias in room.account.aliases()}, {"n1", "n2", "n3"})
    is_served(agent, n3, "moved")

    n1.type("trefoil snapshot schedule %s -identity backup.key; trefoil snapshot backup" % BACKUPS)
    room.fill["FILE"] = n1.run("ls %s/*/*/*.tar.age" % BACKUPS).split()[-1]
    page.type(n1, RESTORE, 0)
    show = "trefoil localauthority x509 show -output json | jq -r .active.authority_id"
    authority, saved = n1.type(show), " ".join((BACKUPS, "backup.key", CONF))
    n1.carry(saved, agent)
    for name in "n2", "n3":
        room.hosts[name].off()
    n1 = prepared(1)
    agent.carry(saved, n1)
    page.type(n1, RESTORE, 1)
    same("the active CA", n1.type(show), authority)
    is_served(agent, n1, "restored")
