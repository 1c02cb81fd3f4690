# SPDX-License-Identifier: Apache-2.0
"""`trefoil-agent enroll` with systemd, in any build."""
import shutil

from lib import OUR_AGENT, ROOT, SERVER, TD, has, same, test
from machine import Machine, Network, needs_machines
from page_enroll import new_token

SERVER_CONF = """server { bind_address = "127.0.0.1" trust_domain = "%s" data_dir = "/var/lib/server" }
plugins {
  KeyManager "memory" { plugin_data {} }
  NodeAttestor "join_token" { plugin_data {} }
}""" % TD


@test("enroll-service-fails", needs="root systemd", limit=200)
def enroll_service_fails(w):
    """A service that cannot start is stopped, and the same token works after the repair."""
    needs_machines()
    shutil.copy(SERVER, w.dir + "/trefoil")
    shutil.copy(OUR_AGENT, w.dir + "/trefoil-agent")
    w.write("server.conf", SERVER_CONF)
    m = Machine(w, "host", Network(w)).boot()
    try:
        m.run("set -e; cd %s; install trefoil trefoil-agent /usr/local/bin; install -D -t /etc/trefoil server.conf;"
              "systemd-run -p Type=notify trefoil run -config /etc/trefoil/server.conf" % w.dir)
        enroll = "trefoil-agent enroll " + new_token(m)
        has("without the unit", m.run(enroll, code=1), "is not installed")
        m.run("set -e; cp {0}/deploy/trefoil-agent.service /etc/systemd/system; cp {0}/deploy/agent.conf /etc/trefoil;"
              "systemctl daemon-reload".format(ROOT))
        for flags, name in (("-joinToken old", "-joinToken"), ('"-expandEnv \\\n  --dataDir=/opt"', "-dataDir")):
            m.run("cp %s /etc/trefoil" % w.write("agent.env", "TREFOIL_FLAGS=%s\n" % flags))
            has("with " + name, m.run(enroll, code=1), "passes %s to the agent" % name, "the token was not used")
        m.run("cp %s /etc/trefoil" % w.write("agent.env", "# -joinToken old\nTREFOIL_FLAGS=-logLevel loud\n"))
        has("with a wrong flag", m.run(enroll, code=1), "the agent failed and was stopped", "loud")
        same("the unit's state", m.run("systemctl show -P SubState trefoil-agent").strip() in ("dead", "failed"), True)
        has("after the repair", m.run("rm /etc/trefoil/agent.env; " + enroll), "enrolled and running")
    finally:
        m.off()
