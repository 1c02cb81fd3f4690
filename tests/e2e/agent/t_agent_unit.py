# SPDX-License-Identifier: Apache-2.0
"""The agent's attestors work under the restrictions of deploy/trefoil-agent.service."""
import json
import shutil

from issuers import Issuer
from lib import OUR_AGENT, ROOT, SERVER, TD, check, has, same, test, until
from machine import Machine, Network, needs_machines
from oidc_attestation import attestor

SERVER_CONF = """server { bind_address = "127.0.0.1" trust_domain = "%s" data_dir = "/var/lib/server" }
plugins {
  KeyManager "memory" { plugin_data {} }
  NodeAttestor "join_token" { plugin_data {} }
}""" % TD
AGENT_CONF = """agent {
  trust_domain = "%s" server_address = "127.0.0.1" server_port = 8081 insecure_bootstrap = true
  data_dir = "/usr/local/var/spire"
}
plugins {
  KeyManager "disk" { plugin_data { directory = "/usr/local/var/spire" } }
  NodeAttestor "join_token" { plugin_data {} }
  WorkloadAttestor "unix" { plugin_data { discover_workload_path = true } }
  WorkloadAttestor "systemd" { plugin_data {} }
}""" % TD


@test("agent-unit", needs="root systemd", limit=200)
def agent_unit(w):
    """A sandboxed service gets an SVID by its user's name, its program and its unit."""
    needs_machines()
    shutil.copy(SERVER, w.dir + "/trefoil")
    shutil.copy(OUR_AGENT, w.dir + "/trefoil-agent")
    issuer = Issuer(w)
    w.write("jwks.conf", json.dumps(issuer.jwks))
    w.write("server.conf", SERVER_CONF.replace("plugins {", "plugins {\n" + attestor(
        'issuer "cloud" { url = "%s" audience = "agents" single_tenant = true path = "/{sub}" '
        'jwks_file = "/etc/trefoil/jwks.conf" }' % issuer.url)))
    w.write("token.conf", issuer.token(aud="agents", sub="vm1"))
    command = 'token_command = ["/bin/sh", "-c", "cat /etc/trefoil/token.conf 2>/dev/null"]'
    w.write("oidc.conf", AGENT_CONF.replace('NodeAttestor "join_token" { plugin_data {} }', attestor(command))
            .replace("discover_workload_path = true", ""))
    w.write("agent.conf", AGENT_CONF)
    m = Machine(w, "host", Network(w)).boot()
    try:
        m.run("set -e; cd %s; install trefoil trefoil-agent /usr/local/bin; install -D -t /etc/trefoil *.conf;"
              "cp %s/deploy/trefoil-agent.service /etc/systemd/system; systemctl daemon-reload; systemctl start dbus;"
              "systemd-run -p Type=notify trefoil run -config /etc/trefoil/server.conf" % (w.dir, ROOT))
        token = m.run("trefoil token generate -spiffeID spiffe://%s/host" % TD).split()[1]
        digest = m.run("sha256sum /usr/local/bin/trefoil-agent").split()[0]
        m.run("trefoil entry create -parentID spiffe://{0}/host -spiffeID spiffe://{0}/web -selector unix:user:nobody "
              "-selector unix:path:/usr/local/bin/trefoil-agent -selector unix:sha256:{1} "
              "-selector systemd:id:web.service".format(TD, digest))
        m.run("echo TREFOIL_FLAGS=-joinToken %s > /etc/trefoil/agent.env && systemctl start trefoil-agent" % token)
        fetch = ("systemd-run --wait --pipe --collect --unit web -p User=nobody -p ProtectSystem=yes "
                 "trefoil-agent api fetch x509 -timeout 30s")
        until("the service gets its SVID", lambda: "spiffe://%s/web" % TD in m.run(fetch, code=None), 20)
        has("the status", m.run("trefoil-agent status"), ": healthy", "spiffe://%s/spire/agent/join_token/" % TD)
        check("Agent ID" not in m.run("setpriv --reuid 1000 trefoil-agent status"), "another user sees the details")
        m.run("sed -i '1a log_level = \"DEBUG\"' /etc/trefoil/agent.conf; systemctl reload trefoil-agent")
        until("the new log level", lambda: "new_log_level=debug" in m.run("journalctl -u trefoil-agent"), 20)
        inside = "nsenter -m -t $(systemctl show -P MainPID trefoil-agent) "
        for path in "/usr/bin", "/usr/local/bin", "/etc/systemd/system", "/proc/sys/kernel/hostname", "/sys/fs/cgroup":
            same(path, m.run(inside + "findmnt -no VFS-OPTIONS -T " + path).splitlines()[-1][:3], "ro,")
        m.run(inside + "mkdir /etc/spire /etc/trefoil/data")  # configurations of releases may keep data there
        calls = m.run("systemctl show -P SystemCallFilter trefoil-agent").split()
        check("read" in calls and not {"ptrace", "process_vm_writev"} & set(calls), "the filter allows %s" % calls)
        for setting in "ProtectKernelLogs", "ProtectKernelModules", "RestrictSUIDSGID":
            same(setting, m.run("systemctl show -P %s trefoil-agent" % setting), "yes\n")

        # An agent that has no SVID and no server opens only its status socket.
        m.run("systemctl stop trefoil-agent; rm -r /usr/local/var/spire/*; sed -i s/8081/8089/ /etc/trefoil/agent.conf;"
              "systemctl start --no-block trefoil-agent")
        until("the status before attestation",
              lambda: "has not attested yet" in m.run("trefoil-agent status", code=None), 20)
        m.run("trefoil-agent status", code=4)
        has("the unit", m.run("systemctl show trefoil-agent"), "TimeoutStartUSec=15min", "StatusText=Waiting for")

        m.run("cd /etc/trefoil; rm agent.env; cp oidc.conf agent.conf; systemctl restart trefoil-agent")
        has("the status with token_command", m.run("trefoil-agent status", code=None), "/spire/agent/oidc/cloud/vm1")
    finally:
        m.off()
