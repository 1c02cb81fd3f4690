# SPDX-License-Identifier: Apache-2.0
"""Our agent with News.Sync. The server's side is in t_sync.py."""
import collections
import json
import signal
import time

from agent_routes import HOSTS
from caller_rights import replace_authority
from lib import OUR_AGENT, SERVER, TD, free_port, has, same, test, until
from released import LAST, Updated
from workloads import Caller, create, entry, joined, names, served, values

AUDITED = 'audit_log_enabled = true log_format = "json"'
LONG_WAITS = {"TREFOIL_SET": "news.ping_ms=60000,news.wait_ms=300000"}  # as in a very large fleet


def calls(server, since=0):
    """Returns the methods of the audit records of each call of an agent."""
    found = collections.defaultdict(list)
    for line in server.log(since).splitlines():
        record = json.loads(line) if '"type":"audit"' in line else {}
        if record.get("authorized_as") == "agent":
            found[record["request_id"]].append(record["method"])
    return list(found.values())


def check_only_syncs(server, since=0):
    """A sync writes its own record last, so one that is in progress looks like a call of SPIRE's API."""
    until("all calls of the agent are syncs", lambda: {call[-1] for call in calls(server, since)} == {"Sync"}, 10)


def serial(server):
    return server.call("Agent.ListAgents")["agents"][0]["x509svid_serial_number"]


@test("agent-sync-returns", limit=180, slow=True)
def returns(w):
    """After an outage, one call renews the agent's SVID and ten X509-SVIDs. The new SVID then comes into use."""
    s = w.server(server=AUDITED + ' agent_ttl = "50s" default_x509_svid_ttl = "50s"').start()
    workloads = ["w%d" % n for n in range(10)]
    create(s, *map(entry, workloads))
    a = joined(w, s)
    served(a, *workloads)
    before, due = serial(s), time.time() + 29
    s.kill()
    until("all SVIDs are due", lambda: time.time() > due, 40)
    since = s.mark()
    s.start()
    first = until("the agent returns", lambda: [c for c in calls(s, since) if "Sync" in c], 20)[0]
    # The join token's entry has an SVID too, unless the kill came first.
    signed = ["BatchNewX509SVID"] * max(10, first.count("BatchNewX509SVID"))
    same("the first call", first, ["RenewAgent", "GetBundle", *signed, "Sync"])
    until("the renewed SVID is in use", lambda: serial(s) != before, 20)
    served(a, *workloads)


@test("agent-sync-large", limit=240, slow=True)
def large(w):
    """An agent with 12,000 entries follows changes, also one that it missed while the server was down."""
    s = w.server(server=AUDITED).start()
    for first in range(0, 12000, 1000):
        create(s, *[entry("f%d" % n, 20000, hint="h" * 300) for n in range(first, first + 1000)])
    create(s, entry("a"))
    a = joined(w, s, agent="x509_svid_cache_max_size = 1")
    served(a, "a")
    create(s, entry("b"))
    served(a, "a", "b")
    a.freeze()
    check_only_syncs(s)
    s.kill()
    since = s.mark()
    s.start().cli("entry", "delete", "-entryID", "a")
    a.child.send_signal(signal.SIGCONT)
    served(a, "b")
    check_only_syncs(s, since)


@test("agent-sync-revocations")
def revocations(w):
    """A deletion, a taint, a ban and an eviction reach an agent in a wait that outlasts this test."""
    s = w.server(env=LONG_WAITS).start()
    create(s, entry("a"), entry("b"))
    a = joined(w, s)
    served(a, "a", "b")
    with Caller(a) as stream:
        stream.begin().message()
        s.cli("entry", "delete", "-entryID", "b")
        message = stream.message()
        same("after a deletion", names(message), ["a"])
        before = serial(s)
        s.cli("localauthority", "x509", "taint", "-authorityID", replace_authority(s))
        while values(stream.message(), 1, 2) == values(message, 1, 2):
            continue
    until("the agent has replaced its own SVID", lambda: serial(s) != before, 30)
    s.cli("agent", "ban", "-spiffeID", a.id(s))
    same("the exit status after a ban", a.exit_code(), 1)
    has("the log", a.log(), "Agent is banned")
    token = s.cli("token", "generate").split()[1]
    b = w.agent(s, "evicted", binary=OUR_AGENT).start(token)
    b.wait_log("Bundle updated", 20)
    s.cli("agent", "evict", "-spiffeID", "spiffe://%s/spire/agent/join_token/%s" % (TD, token))
    same("the exit status after an eviction", b.exit_code(), 1)
    has("the log", b.log(), "Agent needs to re-attest")


@test("agent-sync-mixed-with-" + LAST, limit=180, needs=LAST)
def mixed_cluster(w):
    """The agent can reach an old node and a new one, and follows changes while it moves between them."""
    c = Updated(w, hosts=HOSTS, port=free_port(), server=AUDITED)
    old, new, third = c.nodes
    create(third, entry("w0"))
    a = joined(w, old, address=", ".join(HOSTS[:2]))
    served(a, "w0")
    new.stop()
    new.argv[0] = SERVER
    for n, (stays, stops) in enumerate([(new, old), (old, new), (new, old)], 1):
        since = stays.mark()
        stays.start()
        c.leader(30)
        stops.stop()
        c.leader(30)
        create(third, entry("w%d" % n))
        third.cli("entry", "delete", "-entryID", "w%d" % (n - 1))
        served(a, "w%d" % n)
        check_only_syncs(stays, since)
