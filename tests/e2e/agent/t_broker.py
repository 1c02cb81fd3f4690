# SPDX-License-Identifier: Apache-2.0
"""SPIRE's agent serves its Broker API with a Trefoil server, as docs/use/integrations.md describes."""
import json
import os
import shutil

from lib import TD, Process, create_entry, peer_tool, run, same, test, until
from page_text import PageText
from workloads import admin_of

HOST = "spiffe://%s/host" % TD


@test("broker-api-stock-agent", agent=True, needs="trust")
def broker_api(w):
    s, partner = w.server().start(), w.pop_authority()
    s.cli("bundle", "set", "-id", "spiffe://other.org", "-path", partner)
    programs = {name: os.path.realpath(shutil.copy(path, "%s/%s-program" % (w.dir, name)))
                for name, path in (("broker", peer_tool("trust")), ("other", peer_tool("trust")),
                                   ("web", shutil.which("sh")))}
    for name, path in programs.items():
        create_entry(s, name, HOST, "unix:path:" + path, more=["-federatesWith", "other.org"] * (name == "web"))

    socket = admin_of(w, "broker")
    sample = PageText("docs/use/integrations.md").samples["Broker API"][0]
    a = w.agent(s, agent=sample.replace("/run/spire/broker/api.sock", socket))
    with open(a.conf) as f:  # the sample has its own block `experimental`
        text = f.read().replace('experimental { sync_interval = "1s" }', "")
    unix = '"unix" { plugin_data {'
    w.write("agent.conf", text.replace(unix, unix + " discover_workload_path = true"))
    a.start(s.cli("token", "generate", "-spiffeID", HOST).split()[1])
    until("the Broker API's socket exists", lambda: os.path.exists(socket), 20)
    web = Process(w, "web", [programs["web"], "-c", "echo up; kill -STOP $$"]).spawn()
    web.wait_log("up", 10)

    def fetch(caller, pid, timeout):
        return run([programs[caller], "broker", "-workload", a.sock, "-url", "unix://" + socket, "-pid", str(pid),
                    "-td", "other.org", "-timeout", timeout])

    code, out, err = fetch("broker", web.pid, "40s")
    same("the broker's exit code and errors", (code, err), (0, ""))
    same("the verified SVIDs and the partner's bundle", json.loads(out),
         {"x509": "spiffe://%s/web" % TD, "jwt": "spiffe://%s/web" % TD, "partner_cas": 1})

    # The client retries until its timeout, and then reports the last error.
    for caller, pid, text in ("other", web.pid, "bad certificate"), ("broker", os.getpid(), "no identity issued"):
        def refused():
            code, out, err = fetch(caller, pid, "1s")
            same("the result for %s and PID %d" % (caller, pid), (code, out), (1, ""))
            return text in err
        until("the agent refuses with: " + text, refused, 30)
