# SPDX-License-Identifier: Apache-2.0
"""docs/agent.md, typed."""
from pages import *
from t_docs import agent_conf, fetches

SWAP, NEW = "In place of spire-agent", "On a new machine"
FILE = """server { bind_address = "0.0.0.0" trust_domain = "example.org" data_dir = "/root/data" agent_ttl = "40s" }
plugins { KeyManager "memory" { plugin_data {} } }"""
UNIT = "[Service]\nExecStart=/opt/spire/bin/spire-agent run -config /opt/spire/conf/agent/agent.conf -trustBundle /root/bundle.pem -joinToken %s\n"


@types("docs-agent", "docs/agent.md")
def agent(room, page):
    server, host = room.boot(1), room.boot(9)
    for machine in server, host:
        machine.type("make install")
    server.write("/root/server.conf", FILE)
    server.type("trefoil run -config /root/server.conf")
    page.type(server, NEW, 0)
    server.carry("bundle.pem", host)
    page.type(host, NEW, 1, edit="s/spire.example.org/a.example.com/")

    server.type("trefoil token generate -spiffeID spiffe://example.org/host")
    host.write("/opt/spire/conf/agent/agent.conf", agent_conf().replace("spire.example.org", "a.example.com"))
    host.write("/etc/systemd/system/spire-agent.service", UNIT % room.fill["TOKEN"])
    host.type("cp bundle.pem /root; install -D %s /opt/spire/bin/spire-agent; systemctl start spire-agent" % STOCK_AGENT)
    for block in None, 0, 1:
        if block is not None:
            page.type(host, SWAP, block)
        until("the workload is served", lambda: "admin-shell" in fetches(host), 60)
        if block == 0:
            until("it has a key of its own making", lambda: "Successfully rotated agent SVID" in host.run("journalctl _PID=$(systemctl show -P MainPID spire-agent)"), 60)
