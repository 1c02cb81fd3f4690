# SPDX-License-Identifier: Apache-2.0
"""SIGHUP for the server and the agent, and the agent's status."""
import json
import os

from lib import OUR_AGENT, has, run, same, test, until
from reloads import reload

ADMIN = "spiffe://example.org/admin"


@test("reload-server")
def server(w):
    """An open connection gains and loses its rights. An invalid file changes nothing."""
    s = w.server(server="admin_ids = []").start()
    link = s.link(w.mint(s, "admin", ADMIN))

    def code():
        return link.call("Entry.CountEntries", [{}])[1]
    same("before", code(), 7)
    log = reload(s, "[]", '["%s"] ca_ttl = "48h"' % ADMIN, "Configuration reloaded")
    has("the log", log, "Admin IDs changed", "need a restart", "server.ca_ttl")
    same("added", code(), 0)
    reload(s, ADMIN, "invalid", "nothing was changed")
    same("after an invalid file", code(), 0)
    reload(s, '"invalid"', "", "Configuration reloaded")
    same("removed", code(), 7)
    has("the level", reload(s, "DEBUG", "INFO", "Configuration reloaded"), "new_log_level=info")
    link.close()
    same("the exit status", s.stop(), 0)


@test("reload-agent-status")
def agent(w):
    s = w.server().start()
    a = w.agent(s, binary=OUR_AGENT).start(s.call("Agent.CreateJoinToken", {"ttl": 600})["value"])
    env = dict(os.environ, SPIFFE_ENDPOINT_SOCKET="unix://" + a.sock)

    def status(code):
        done = run([OUR_AGENT, "status", "-output", "json"], env=env)
        return done[0] == code and json.loads(done[1])
    same("the server", until("healthy", lambda: status(0), 20)["server"], "127.0.0.1:%d" % s.port)
    has("the level", reload(a, "DEBUG", "INFO", "Configuration reloaded"), "new_log_level=info")
    s.kill()
    has("the last error", until("degraded", lambda: status(3), 20)["last_error"], "Unavailable")
    same("the exit status", a.stop(), 0)
