# SPDX-License-Identifier: Apache-2.0
"""`doctor` with faulty configurations, and through a login."""
import json
import os
import pathlib

from cluster import Cluster
from lib import free_port, has, same, test, until
from logins import Laptop, login_token
from support_bundles import doctor, unpack

BACKUP = 'backup "local" { encrypt = false directory = "%s" }\n'


def texts(checks, name):
    return [finding["text"] for finding in checks[name]["findings"]]


def results(checks, *names):
    return [checks[name]["result"] for name in names]


@test("doctor-node-checks")
def node_checks(world):
    """Each check reports a faulty setting, and passes after the fix."""
    names = "resources", "lifetimes", "key-manager"
    server = world.server(server='ca_ttl = "24h" agent_ttl = "4h1s"')
    conf = pathlib.Path(server.conf)
    good = conf.read_text().replace("4h1s", "4h")
    conf.write_text(conf.read_text().replace('KeyManager "disk" {', 'KeyManager "memory" { plugin_data {} } # '))
    argv, server.argv = server.argv, ["prlimit", "--nofile=400"] + server.argv
    checks = doctor(server.start())
    same("the results", results(checks, *names), ["warning", "warning", "failure"])
    same("resources", texts(checks, "resources"), ["the limit of 400 open files is too low for 0 agents"])
    same("lifetimes", texts(checks, "lifetimes"), ["agent_ttl is 4h0m1s, but some SVIDs get only 4h"])
    server.stop()

    os.mkdir(world.dir + "/backups")
    good += BACKUP % (world.dir + "/backups")
    conf.write_text(good)
    server.argv = argv
    checks = doctor(server.start())
    same("the results after the fix", results(checks, *names), ["ok"] * 3)
    same("backup-location", texts(checks, "backup-location"), ["all backups are on the same file system as data_dir"])
    server.stop()

    conf.write_text(good + 'backup "remote" { encrypt = false s3 { region = "r" bucket = "the-bucket"\n'
                    'endpoint = "http://127.0.0.1:%d" access_key_id = "a" secret_access_key = "b" } }' % free_port())
    same("backup-location with a bucket", results(doctor(server.start()), "backup-location"), ["ok"])


@test("doctor-signer-permissions", slow=True)
def signer_permissions(world):
    """The permission is a risk only while the cluster has a signer."""
    c = Cluster(world, n=2, cluster='signer_permissions = ["entries"]')
    n1 = c.nodes[0]
    until("the check passes without a signer", lambda: results(doctor(n1), "signer-permissions") == ["ok"], 20)
    c.add("-join", n1.token("-signer"))
    until("the check warns", lambda: results(doctor(n1), "signer-permissions") == ["warning"], 20)


@test("doctor-login")
def login(world):
    """A login gets the same results as the socket, also without quorum. The bundle has none of its secrets."""
    c = Cluster(world, n=2, server="audit_log_enabled = true")
    n1, n2 = c.nodes
    token, unused = (login_token(n1, "-name", name) for name in ("alice", "bob"))
    laptop = Laptop(world)
    laptop.cli("login", token)
    checks = until("all report", lambda: (got := doctor(laptop))["reports"]["result"] == "ok" and got, 20)
    same("a finding", [f["members"] for f in checks["audit-log"]["findings"]], [["n1", "n2"]])

    context = laptop.context()
    for pasted in unused, context["key"]:  # The server logs an unknown entry ID.
        n1.cli("entry", "show", "-entryID", pasted, code=None)
    secrets = [token.split(".")[1], unused.split(".")[1], context["proof_key"]]
    secrets += [line for line in context["key"].splitlines() if len(line) == 64]
    has("the server's own log", n1.log(), unused, secrets[-1])
    files = unpack(world, laptop)
    same("files with a secret", [path for path, text in files.items() if any(s in text for s in secrets)], [])
    for node in c.nodes:
        same("its own status", json.loads(files["members/%s/status.json" % node.name])["node"], node.name)

    n1.kill()
    until("the quorum is lost", lambda: not n2.status()["quorum"], 20)
    checks = doctor(laptop)
    same("without quorum", (checks["health"]["result"], checks["socket"]["unchecked_members"]), ("failure", ["n1"]))
