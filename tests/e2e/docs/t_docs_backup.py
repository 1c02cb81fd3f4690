# SPDX-License-Identifier: Apache-2.0
"""The page on backups."""
import json

from lib import ROOT, check, has, same, until
from page_setups import WEB, first_agent, is_served, three
from pages import Page, types
from s3_mock import KEY, REGION, SECRET

QUICK = 's/# (drain += )"5s"/\\1"1s"/'
SCHEDULE, S3, CONF = "Schedule backups", "Back up to S3", "/etc/trefoil/server.conf"
MOCK = """import sys, threading
sys.path.insert(0, "%s/tests/e2e/lib")
from s3_mock import S3Mock
open("/root/s3-url", "w").write(S3Mock("example-backups", "10.0.0.1").url)
threading.Event().wait()
""" % ROOT


def take_backup(host, name):
    return json.loads(host.run("trefoil snapshot backup -output json -name " + name))["backups"][0]["location"]


def back_up_to_s3(room, page, nodes):
    """The running services read the credentials from a file. The S3 service runs on the first machine."""
    host = nodes[0]
    host.write("/root/s3.py", MOCK)
    host.run("systemd-run python3 /root/s3.py")
    url = until("the S3 service runs", lambda: host.run("cat /root/s3-url 2> /dev/null", code=None), 30)
    room.fill.update({"AKIAIOSFODNN7EXAMPLE": KEY, "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY": SECRET})
    room.fill["us-east-1"] = "%s -endpoint %s" % (REGION, url)
    for node in nodes:
        page.type(node, S3, 0)
    page.type(host, S3, 1)
    location = take_backup(host, "offsite")
    has("the location", location, "s3://example-backups/trefoil/example.org/")
    host.type("trefoil snapshot inspect latest -name offsite -identity backup.key -config " + CONF, "Keys : match")
    host.type("trefoil snapshot restore %s -identity backup.key -dry-run -online -config %s" % (location, CONF))


@types("docs-backup", "docs/operate/backup-restore.md", needs="age", limit=600)
def backup(room, page):
    nodes = n1, n2, _ = three(room, QUICK)
    agent = first_agent(room, n1)
    # As after an installation in another prefix.
    n1.type("systemctl stop trefoil; userdel trefoil; rmdir /var/backups/trefoil; systemctl start trefoil")
    has("without the directory", n2.type("trefoil snapshot schedule /var/backups/trefoil -identity key", fails=True),
        "nothing was changed, because n1 cannot", "cannot write to /var/backups/trefoil")
    Page("docs/install.md").type(n1, "The install script")
    n1.type("trefoil restart")
    page.type(n1, SCHEDULE, 0)
    until("the first backup", lambda: ".tar.age" in n1.run("find /var/backups/trefoil"), 60)
    same("the owner of the backups and the data", n1.run("stat -Lc %u /var/backups/trefoil/* /var/lib/trefoil"),
         n1.run("id -u trefoil") * 2)
    check(int(n1.run("id -u trefoil")) < 1000, "the service still has a dynamic user")
    page.type(n1, "Check that backups run")
    n1.type("trefoil status", "Backup : ... ago by ... usable until")

    room.fill["FILE"] = n1.run("cp %s /root/copy.tar.age; printf /root/copy.tar.age" % take_backup(n1, "local"))
    page.type(n1, "Verify a backup")
    n1.type("age -d -i backup.key FILE | tar -t", "manifest.json keys.json state.snap")

    n1.type("trefoil entry delete -entryID $(trefoil entry show -spiffeID %s -output json | jq -r '.entries[0].id')"
            % WEB)
    is_served(agent, n1, "later")
    page.type(n1, "Restore deleted entries")
    has("entries", n2.type("trefoil entry show"), WEB, "/later")
    page.type(n1, "Revert all entries to a backup", answer="yes")
    n2.type("trefoil entry count", "2 registration entries")

    is_served(agent, n1, "unasked")
    n1.type("trefoil snapshot restore FILE -identity backup.key -yes < /dev/null", "1 deleted")
    n1.type("age -d -i backup.key FILE | tar -xO state.snap | trefoil snapshot restore - -missing-only", "create 0")
    back_up_to_s3(room, page, nodes)
