# SPDX-License-Identifier: Apache-2.0
"""External plugins of our agent: SPIRE's own, and plugin.py, which can die and hang."""
import base64, os, shutil, signal, ssl, urllib.request

from lib import *
from plugins import BY_PLUGIN, Plugin, alive, our_agent


def token(server):
    return server.cli("token", "generate").split()[1]


@test("agent-plugin-of-spire", agent=True, needs="plugins")
def of_spire(w):
    """sshpop is found by its name on both sides; unix runs as a program, and gets other data by SIGUSR1."""
    folder = os.path.dirname(os.path.dirname(peer_tool("plugins")))
    if not shutil.which("ssh-keygen"):
        raise Skip("no ssh-keygen")
    ca, host, place = w.dir + "/ssh_ca", w.dir + "/ssh_host", 'plugin_dir = "%s"' % folder
    for key in ca, host:
        tool("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
    tool("ssh-keygen", "-q", "-s", ca, "-h", "-I", "host", "-n", "host.example.org", host + ".pub")
    s = w.server(server=place, plugins='NodeAttestor "sshpop" { plugin_data { cert_authorities_path = "%s.pub" } }' % ca).start()
    a = our_agent(w, s, 'NodeAttestor "sshpop" { plugin_data { host_key_path = "%s" host_cert_path = "%s-cert.pub" } }' % (host, host),
                  'WorkloadAttestor "unix" { plugin_cmd = "%s/AgentWorkloadAttestor/unix" plugin_data_file = "%s" }' % (folder, w.write("unix", "")), agent=place)
    has("validate", tool(OUR_AGENT, "validate", "-config", a.conf), "is valid")
    parent = a.start().id(s)
    has("its ID", parent, "/spire/agent/sshpop/")
    create_entry(s, "path", parent, "unix:path:" + os.path.realpath(STOCK_AGENT))
    create_entry(s, "user", parent, OWN_UID)
    a.wait_x509("user")
    w.write("unix", "discover_workload_path = true workload_size_limit = -1")
    os.kill(a.pid, signal.SIGUSR1)
    a.wait_x509("user", "path")
    same("exit status", a.stop(), 0)


@test("agent-plugin-refused", slow=True)
def refused(w):
    """What cannot work ends `validate` and `run`, which say why."""
    s = w.server()
    for block, *why in (('NodeAttestor "sshpop" {}', 'NodeAttestor "sshpop"', "docs/use/plugins.md"),
                        ('WorkloadAttestor "unix" {} SVIDStore "gcp_secretmanager" {}',
                         "cannot store SVIDs without this plugin", "docs/use/plugins.md"),
                        ('KeyManager "own" { plugin_cmd = "/bin/true" }', 'KeyManager "own"', 'use KeyManager "disk" or "memory"'),
                        ('NodeAttestor "join_token" { plugin_cmd = "/bin/true" }', "cannot be overridden"),
                        ('WorkloadAttestor "own" { plugin_cmd = "%s/none" }' % w.dir, "no such file"),
                        (Plugin(w, "AgentWorkloadAttestor", more='plugin_checksum = "%s"' % ("0" * 64)).block, "checksums did not match"),
                        (Plugin(w, "AgentNodeAttestor", data="refuse = true").block, "plugin_data says so"),
                        (Plugin(w).block, "check that the binary is a plugin for the agent")):
        a = our_agent(w, s, block, agent='plugin_dir = "%s"' % w.dir)
        for command in "validate", "run":
            status, out, err = run([OUR_AGENT, command, "-config", a.conf], env=dict(os.environ, **a.env))
            same("%s with %s" % (command, block), status, 1)
            has(command, out + err, *why)


@test("agent-plugin-node-faults", agent=True)
def node_faults(w):
    """The agent outlasts a NodeAttestor that denies, hangs and dies."""
    aid = Plugin(w, "AgentNodeAttestor", "aid")
    s = w.server(plugins=Plugin(w).block, server="ratelimit { attestation = false }").start()
    a = our_agent(w, s, aid.block.replace('"aid"', '"own"'))
    a.env["TREFOIL_SET"] = "plugin.answer_ms=2000"
    aid.go_wrong("deny AidAttestation")
    a.spawn().wait_log("nodeattestor(own): it is told to deny", 40)
    for fault, line in ("hang", "nodeattestor(own): context deadline exceeded"), ("die", "plugin process exited"):
        aid.go_wrong(fault + " AidAttestation")
        a.wait_log(line, 40)
    aid.go_wrong(None)
    a.wait_log("Node attestation was successful", 40)
    create_entry(s, "user", a.id(s), OWN_UID)
    a.wait_x509("user")
    same("exit status", a.stop(), 0)


@test("agent-plugin-workload-faults", agent=True)
def workload_faults(w):
    """A WorkloadAttestor that fails takes its own selectors away and no others; one that hangs does not keep the agent from ending."""
    plugin, s, port = Plugin(w, "AgentWorkloadAttestor"), w.server().start(), free_port()
    a = our_agent(w, s, plugins=plugin.block, top='telemetry { Prometheus { host = "127.0.0.1" port = %d } }' % port)
    a.env["TREFOIL_SET"] = "plugin.answer_ms=2000"
    a.start(token(s))
    same("what it is offered", plugin.calls("Init"), [{"host_service_names": ["spire.hostservice.common.metrics.v1.Metrics"]}])
    create_entry(s, "user", a.id(s), OWN_UID)
    create_entry(s, "own", a.id(s), BY_PLUGIN)
    a.wait_x509("user", "own")
    for fault, line in ("fail", "it is told to fail"), ("hang", "workloadattestor(own): context deadline exceeded"), ("die", "plugin process exited"):
        plugin.go_wrong(fault + " AttestWorkload")
        a.wait_x509("user")
        a.wait_log(line, 20)
    plugin.go_wrong(None)
    a.wait_x509("user", "own")
    with urllib.request.urlopen("http://127.0.0.1:%d/metrics" % port, timeout=20) as page:
        has("metrics", page.read().decode(), "trefoil_plugin_runs{", "trefoil_plugin_restarts_total{", "own_asked")
    plugin.go_wrong("hang AttestWorkload")
    asked = len(plugin.calls("AttestWorkload"))
    Process(w, "caller", [STOCK_AGENT, "api", "fetch", "x509", "-socketPath", a.sock]).spawn()
    until("it is asked", lambda: len(plugin.calls("AttestWorkload")) > asked, 20)
    same("exit status", a.stop(), 0)
    check(not alive(plugin.pid) and not os.path.exists(plugin.folder_of_sockets()), "something of the plugin is left")


@test("agent-plugin-store")
def store(w):
    """An SVIDStore follows entries and bundles, also after a failure and over a restart of the agent."""
    plugin, s = Plugin(w, "AgentSVIDStore"), w.server().start()
    a = our_agent(w, s, plugins=plugin.block).start(token(s))
    puts = lambda name: [call for call in plugin.calls("PutX509SVID") if call["metadata"] == [name]]
    deleted = lambda: [call["values"] for call in plugin.calls("DeleteX509SVID")]
    pem = lambda der: ssl.DER_cert_to_PEM_cert(base64.b64decode(der))
    s.cli("bundle", "set", "-id", "spiffe://other.org", "-path", w.write("other.pem", s.cli("bundle", "show")))
    create_entry(s, "lost", a.id(s), "none:name:a", more=["-storeSVID"])
    a.wait_log("SVIDStore not found", 20)
    plugin.go_wrong("fail PutX509SVID")
    entry = create_entry(s, "kept", a.id(s), "own:name:a", more=["-storeSVID", "-federatesWith", "spiffe://other.org"])
    a.wait_log("Failed to put X509-SVID", 20)
    plugin.go_wrong(None)
    a.wait_log("SVID stored successfully", 30)
    put = puts("name:a")[-1]
    svid = put["svid"]
    same("its ID", svid["spiffe_id"], "spiffe://example.org/kept")
    same("other bundles", put["federated_bundles"], [{"key": "spiffe://other.org", "value": svid["bundle"][0]}])
    leaf, key = w.write("leaf.pem", pem(svid["cert_chain"][0])), w.write("key.pem", pem(svid["private_key"]).replace("CERTIFICATE", "PRIVATE KEY"))
    tool("openssl", "verify", "-CAfile", w.write("root.pem", pem(svid["bundle"][0])), leaf)
    same("its key", tool("openssl", "pkey", "-in", key, "-pubout"), tool("openssl", "x509", "-in", leaf, "-noout", "-pubkey"))
    s.cli("localauthority", "x509", "prepare")
    until("the new root is stored", lambda: len(puts("name:a")[-1]["svid"]["bundle"]) == 2, 30)
    s.cli("entry", "update", "-entryID", entry, "-parentID", a.id(s), "-spiffeID", svid["spiffe_id"], "-selector", "own:name:b", "-storeSVID")
    until("it is stored in the other place", lambda: puts("name:b"), 30)
    same("what is deleted", deleted(), [["name:a"]])
    same("exit status", a.stop(), 0)
    s.cli("entry", "delete", "-entryID", entry)
    a.start()
    until("it is deleted", lambda: deleted() == [["name:a"], ["name:b"]], 30)
