# SPDX-License-Identifier: Apache-2.0
"""Access that lasts longer, or reaches further, than an operator may expect."""
import json
import re

from apply_files import ID, stored
from cluster import Cluster
from lib import OUR_AGENT, create_entry, has, same, test, until
from roles import RoleCaller, role_caller
from terminal import Terminal


@test("expired-entry-is-pruned")
def expired_entry(w):
    s = w.server(env={"TREFOIL_SET": "prune.entries_ms=50"}).start()
    caller = RoleCaller(w, s, "pruned")
    create_entry(s, "callers/pruned", ID + "/host", "unix:uid:1", more=["-admin", "-entryExpiry", "1"])
    until("the entry is pruned", lambda: not stored(s), 30)
    has("after pruning", caller.error("entry", "count"), "authorization denied")


@test("audit-unused-token")
def unused_token(w):
    s = w.server(server="audit_log_enabled = true").start()
    secrets = []
    for flags in ["-name", "web1"], []:
        token = json.loads(s.cli("agent", "token", "-output", "json", *flags))
        create_entry(s, "web", token["parent_id"], "unix:uid:1")
        s.cli("explain", "/web", code=1)
        secrets.append(token["agent_id"].split("/")[-1])
        s.cli("agent", "token", "-name", "web1")  # looks for other agents with this name
    s.stop()
    same("the log has the token with and without -name", [secret in s.log() for secret in secrets], [False, True])


@test("commands-list-no-agents")
def list_no_agents(w):
    """Everyday commands take no longer in a large fleet, whether the agent's token is unused or has just been used."""
    s = w.server(server="audit_log_enabled = true").start()
    agent = json.loads(s.cli("agent", "token", "-name", "web1", "-output", "json"))["agent_id"]
    mark = s.mark()

    def warnings(path):
        flags = "-parentID", "web1", "-spiffeID", path, "-selector", "unix:uid:1"
        return s.cli("entry", "create", *flags, code=None, entry_warnings=True)[2]
    has("the warning", warnings("/before"), "is not attested")
    w.attest(s, "agent", agent.split("/")[-1])
    same("a warning after the attestation", "is not attested" in warnings("/after"), False)
    for command in "ban", "evict":
        s.cli("agent", command, "-spiffeID", agent)
    s.stop()
    same("calls of ListAgents", s.log(mark).count("method=ListAgents"), 0)


@test("token-by-operator-with-role")
def operator_with_role(w):
    node = Cluster(w, 1, cluster='admin_ids = ["%s/callers/both"]' % ID).nodes[0]
    both = role_caller(w, node, "both", "-allow", "tokens", "-path", "/host/")
    w.attest(node, "agent", both.cli("token", "generate", "-spiffeID", ID + "/host/a").split()[1])
    has("another path", both.error("agent", "token", "-spiffeID", ID + "/b"), "outside its paths")


@test("token-name-in-use", slow=True)
def name_in_use(w):
    s = w.server(server="ratelimit { attestation = false }").start()
    scope = "-allow", "tokens", "-path", "/host/"
    issuer, reader = role_caller(w, s, "issuer", *scope), role_caller(w, s, "reader", *scope, "-allow", "read")
    named, generate = ("agent", "token", "-name", "web1"), ("token", "generate", "-spiffeID", ID + "/host/web1")

    def holders(caller, *words):
        shown = Terminal(caller, *words).ends(0)
        return sorted(re.findall(r"agent evict -spiffeID ([^`\s]+)", shown))

    for _ in range(2):
        same("before an agent has attested", holders(s, *named), [])
    first = w.agent(s, binary=OUR_AGENT).start(issuer.cli(*named).split()[1]).id(s)
    second = w.attest(s, "second", issuer.cli(*generate).split()[1])[1]
    create_entry(s, "host/web1/app", ID + "/host/web1", "unix:uid:1")
    has("explain", s.cli("explain", "-spiffeID", ID + "/host/web1/app"), "one of 4 entries with this SPIFFE ID")
    for caller in s, reader:
        for words in named, named + ("-output", "json"), generate:
            same(" ".join(words), holders(caller, *words), sorted([first, second]))
    same("a role that cannot read agents", holders(issuer, *named), [])
    same("another name", holders(s, "agent", "token", "-name", "web"), [])
    s.cli("agent", "ban", "-spiffeID", second)
    same("an eviction would lift the ban", holders(s, *named), [first])
    s.cli("agent", "evict", "-spiffeID", first)
    same("after the eviction", holders(s, *named), [])
