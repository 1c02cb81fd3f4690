# SPDX-License-Identifier: Apache-2.0
"""Types "Set up an agent" of docs/deploy/agent.md, and then follows the enrolled service through its later days."""
import re

from dist import unpack_archive
from lib import has, same, until

TOKEN, ENROLL, CHECK = "1. Create an enrollment token", "2. Enroll the agent", "3. Check the agent"
FETCH = "trefoil-agent api fetch x509 -socketPath /run/trefoil-agent/public/api.sock"


def new_token(server):
    return server.run("trefoil agent token -name web1").split()[1]


def enroll_by_page(room, page, server):
    host = room.boot(7)
    host.type(unpack_archive(room.world) + "/install --agent")
    token = page.type(server, TOKEN).split()[1]
    page.type(host, ENROLL)
    page.type(server, CHECK, 0)
    page.type(host, CHECK, 1)
    page.type(host, "Show the agent's status")
    later_days(server, host, token)
    page.type(server, CHECK, 2)
    host.off()


def later_days(server, host, token):
    """Root on `host` has an entry for spiffe://example.org/hello."""
    def enroll(words, code=0):
        return host.run("trefoil-agent enroll " + words, code=code)

    def main_pid():
        return host.run("systemctl show -P MainPID trefoil-agent")

    def is_served():
        until("root gets its SVID", lambda: "example.org/hello" in host.run(FETCH, code=None), 40)

    before, second = main_pid(), new_token(server)
    same("the unit", host.run("systemctl is-enabled trefoil-agent"), "enabled\n")
    has("the second run", enroll(token), "already attested", "enrolled and running")
    has("another token", enroll(second, 1), "pass -replace")
    same("the agent's process", main_pid(), before)
    agent_id = re.search(r"Agent ID  : (\S+)", enroll("-replace " + second))[1]
    is_served()
    before = main_pid()
    has("a used token", enroll("-replace " + token, 1), "already been used")
    same("the agent's process", main_pid(), before)

    server.run("trefoil agent evict -spiffeID " + agent_id)
    until("the agent backs off", lambda: "keeps failing" in host.run("journalctl -u trefoil-agent"), 60)
    has("after an eviction", enroll(new_token(server)), "enrolled and running")
    is_served()
