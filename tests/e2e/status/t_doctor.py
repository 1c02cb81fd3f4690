# SPDX-License-Identifier: Apache-2.0
"""`doctor` and its support bundle."""
import json
import os
import pathlib
import re
import signal

from cluster import Cluster
from lib import ROOT, TD, check, free_port, has, same, test, until
from plugins import Plugin
from support_bundles import doctor, unpack


@test("doctor-checklist")
def checklist(world):
    """The page and the command have the same items. Also the exit codes and -skip, on a single server."""
    server = world.server().start()
    report = json.loads(server.cli("doctor", "-output", "json"))
    page = pathlib.Path(ROOT, "docs/deploy/production-checklist.md").read_text()
    items = re.findall(r"(?m)^- \[ \] `([a-z-]+)`( \(manual\))?:", page)
    same("items without a name", page.count("- [ ]"), len(items))
    same("checks", [c["name"] for c in report["checks"]], [name for name, manual in items if not manual])
    same("manual checks", [c["name"] for c in report["manual_checks"]], [name for name, manual in items if manual])
    for item in report["checks"] + report["manual_checks"]:
        path, _, anchor = item["page"].partition("#")
        headings = re.findall(r"(?m)^#+ (.*)", pathlib.Path(ROOT, path).read_text())
        check(not anchor or anchor in [re.sub(r"[^\w -]", "", h.lower()).replace(" ", "-") for h in headings],
              item["page"] + " does not exist")

    found = {c["name"]: c["result"] for c in report["checks"] if c["result"] != "ok" and c["name"] != "debug-flags"}
    found.pop("confinement", None)  # depends on the kernel
    warnings = "voters", "upstream-ca", "key-encryption", "audit-log", "backups", "metrics"
    same("findings", found, dict(dict.fromkeys(warnings, "warning"), supervisor="unknown"))
    text = server.cli("doctor", "-check", "-all", code=3)
    check(text.startswith("Verdict      : needs attention"), text)
    same("wide lines", [line for line in text.splitlines() if len(line) > 80], [])
    server.cli("doctor", "-check", "-skip", ",".join(found), "-skip", "debug-flags,confinement")
    has("a typo", server.cli("doctor", "-skip", "backup", code=None)[2], 'did you mean "backups"?')
    os.chmod(world.dir, 0o755)
    os.chmod(server.sock, 0o777)
    has("an open socket", server.cli("doctor", "-check", code=4), "FAILURE socket")


@test("doctor-cluster")
def cluster(world):
    """Settings that differ, a leftover file, a signer, and members that are frozen or dead."""
    c = Cluster(world, server=lambda name: 'agent_ttl = "2h"' if name == "n2" else "")
    n1, n2, n3 = c.nodes
    signer = c.add("-join", n1.token("-signer"))
    world.write("first-start", "TREFOIL_FLAGS=-bootstrap\n")
    checks = until("all report", lambda: (got := doctor(n1))["reports"]["result"] == "ok" and got, 20)
    same("settings", [(f["members"], f["text"]) for f in checks["settings"]["findings"]],
         [(["n2"], "server.agent_ttl is 2h, but 1h on n1, n3, n4")])
    same("first-start", checks["first-start"]["result"], "warning")
    same("-skip for a member", doctor(n1, "-skip", "settings:n2")["settings"]["result"], "skipped")
    files = unpack(world, n1)
    for node in c.nodes:
        same("its own status", json.loads(files["members/%s/status.json" % node.name])["node"], node.name)
    same("what a signer gets", {path.split("/")[1] for path in unpack(world, signer) if "/" in path}, {"n4"})

    n2.kill()
    n3.freeze()
    until("the quorum is lost", lambda: not n1.status()["quorum"], 20)
    checks = doctor(n1)
    same("health", checks["health"]["result"], "failure")
    same("unchecked members", checks["audit-log"]["unchecked_members"], ["n2", "n3"])
    os.kill(n3.pid, signal.SIGCONT)


@test("doctor-bundle-secrets")
def bundle_secrets(world):
    plugin = Plugin(world, data='anything = "PLANTED-data" nested { PLANTED_key = ["$VARIABLE"] }')
    server = world.server(
        server='# PLANTED-comment\n audit_log_enabled = true\n "unknown" = "PLANTED-unknown"\n'
               'jwt_issuer = "https://user:PLANTED-password@issuer.example/a?key=PLANTED-query"',
        plugins=plugin.block, env={"VARIABLE": "PLANTED-variable"},
        top='backup "b" { encrypt = false s3 { region = "r" bucket = "the-bucket" endpoint = "http://127.0.0.1:%d"\n'
            'access_key_id = "PLANTED-id" secret_access_key = "$VARIABLE" } }' % free_port())
    server.argv.append("-expandEnv")
    server.start()
    token = server.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1]
    # The server logs each of these invalid IDs.
    for text in "spiffe://%s/spire/agent/join_token/%s" % (TD, token), token, "PLANTED-variable", "PLANTED-data":
        server.cli("entry", "show", "-entryID", text, code=None)
    has("the server's own log", server.log(), token, "PLANTED-data", "PLANTED-variable")
    files = unpack(world, server)
    same("files with a secret", [path for path, text in files.items() if "PLANTED" in text or token in text], [])
    has("the configuration", files["server/server.conf"], 'bucket = "the-bucket"', "@issuer.example/a")
    has("the log", files["server/log.txt"], "Starting Server APIs", "/join_token/sha256-", "[redacted]")
    has("the metrics", files["server/metrics.txt"], "\ntrefoil_entries 1\n")
