# SPDX-License-Identifier: Apache-2.0
"""The commented parts of the sample configurations in deploy."""
import json
import os
import re

from lib import ROOT, SERVER, has, run, same, test, tool
from s3_mock import QUIET


def uncomment(found):
    return re.sub(r"^( *)# ", r"\1", found[0], flags=re.M)


@test("samples-backup")
def backup(w):
    """The backup blocks and the encryption key are valid once they are uncommented, and cause no warning."""
    recipient = json.loads(tool(SERVER, "snapshot", "keygen", w.dir + "/backup.key", "-output", "json"))["recipient"]
    tool(SERVER, "snapshot", "keygen", w.dir + "/trefoil-keys")
    os.mkdir(w.dir + "/backups")
    env = dict(QUIET, CREDENTIALS_DIRECTORY=w.dir)
    for name in "server.conf", "cluster.conf":
        with open(ROOT + "/deploy/" + name) as f:
            text, parts = re.subn(r'^# backup "(?s:.*?)^# }|^ *# encryption_key_credential .*', uncomment, f.read(),
                                  flags=re.M)
        same("uncommented parts of " + name, parts, 3)
        text = text.replace("/var/backups/trefoil", w.dir + "/backups").replace("/var/lib/trefoil", w.dir + "/data")

        status, _, err = run([SERVER, "validate", "-config", w.write(name, text)], env=env)
        same("exit status with the placeholder for the recipient", status, 1)
        has("the error", err, 'backup "local": recipients')

        conf = w.write(name, text.replace("age1...", recipient))
        status, _, err = run([SERVER, "validate", "-config", conf], env=env)
        same("validate %s: %s" % (name, err), (status, re.findall("(?i).*warning.*(?:backup|encrypt).*", err)), (0, []))
        same("the backups", tool(SERVER, "snapshot", "list", "-config", conf, "-name", "local"),
             "No backups in %s/backups/example.org/\n" % w.dir)
