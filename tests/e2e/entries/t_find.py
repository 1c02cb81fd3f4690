# SPDX-License-Identifier: Apache-2.0
"""Cluster.FindEntries and Cluster.FindAgents, and the commands that use them in place of complete lists."""
import contextlib
import json
import re

import metrics
import wire
from apply_files import ID, apply, converges, diff, entries_file, entry, many, refused, stored
from enrollment import NO_LIMIT
from explanations import agent_with_alias
from history import changes, recording
from lib import OUR_AGENT, STOCK_SERVER, TD, answer, check, create_entry, free_port, has, peer_tool, same, test
from registrar import TELEMETRY
from roles import role_caller

SCHEMA = {
    "f.EntryQuery": "1 filter entry.ListEntriesRequest.Filter; 2 id_prefix string",
    "f.Entries": "1 queries []f.EntryQuery; 2 page_token string",
    "f.Agents": "1 queries []string; 2 page_token string",
}
for message, fields in SCHEMA.items():
    wire.MESSAGES[message] = [(int(n), name, kind) for n, name, kind in map(str.split, fields.split(";"))]
for rpc, old in ("Entries", "Entry.ListEntries"), ("Agents", "Agent.ListAgents"):
    wire.METHODS["Find." + rpc] = ("trefoil.cluster.v1.Cluster/Find" + rpc, "f." + rpc, wire.METHODS[old][2])
X509POP = 'NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }'


def find(s, what, *queries, who=None):
    found, request = [], {"queries": list(queries)}
    with contextlib.closing(s.link(who)) as link:
        while True:
            page = answer(link.call("Find." + what, [request]))
            found += [item["id"] if what == "Entries" else ID + item["id"]["path"]
                      for item in page.get(what.lower(), [])]
            if not page.get("next_page_token"):
                return found
            request["page_token"] = page["next_page_token"]


def by(field, path):
    return {"filter": {field: {"trust_domain": TD, "path": path}}}


class Counted:
    """A server that counts the calls of a command."""

    def __init__(self, w, **more):
        self.port = free_port()
        self.server = w.server(server=NO_LIMIT, top=TELEMETRY % self.port, **more).start()

    def total(self, method):
        pattern = "spire_server_rpc_(?!.*elapsed).*" + method
        return sum(value for (name, _), value in metrics.scrape(self.port).items() if re.match(pattern, name))

    def calls(self, method, *words):
        before = self.total(method)
        self.status, self.out, self.err = self.server.cli(*words, code=None)
        return self.total(method) - before


@test("find-pages", slow=True)
def pages(w):
    """The results take several steps and several pages."""
    s = w.server().start()
    entries = many(1300, hint="h" * 1000)
    apply(s, entries_file(w, "a.json", entries), "-yes")
    ids = list(stored(s))
    same("the results", find(s, "Entries", by("by_spiffe_id", "/w7"), {"id_prefix": "set.a."}, {"id_prefix": "none"},
                             by("by_parent_id", "/node")), ["set.a.w7", *ids, *ids])
    diff(s, w.dir + "/a.json", says="No differences, unchanged 1300")
    with contextlib.closing(s.link()) as link:
        for what, request in (("Entries", {"queries": [{}] * 5001}), ("Entries", {"page_token": "x"}),
                              ("Entries", {"queries": [by("by_spiffe_id", "no slash")]}),
                              ("Agents", {"queries": [""] * 5001})):
            same("an invalid request", wire.CODES[link.call("Find." + what, [request])[1]], "InvalidArgument")


@test("find-with-roles", slow=True)
def with_roles(w):
    s = w.server(server=NO_LIMIT, plugins=X509POP % w.pop_authority()).start()
    pop = w.agent(s, pop=w.pop_certificate("db1"), binary=OUR_AGENT).start().id(s)
    joined = agent_with_alias(w, s, "/a/host")
    token = s.call("Agent.CreateJoinToken", {"ttl": 600, "agent_id": {"trust_domain": TD, "path": "/a/new"}})["value"]
    for path in "a/x", "b/x":
        create_entry(s, path, ID + "/node", "unix:uid:1", more=["-entryID", "set.s." + path[0]])
    team = role_caller(w, s, "team", "-allow", "entries:read,agents:read", "-path", "/a/", "-agent",
                       "/spire/agent/join_token/")
    unused = by("by_parent_id", "/spire/agent/join_token/" + token)
    same("the admin's entries", len(find(s, "Entries", {"id_prefix": "set.s."}, unused)), 3)
    same("the role's entries",
         find(s, "Entries", {"id_prefix": "set.s."}, by("by_spiffe_id", "/b/x"), unused, who=team.identity),
         ["set.s.a"])
    queries = pop, joined, ID + "/spire/agent/join_token/" + token
    same("the admin's agents", find(s, "Agents", *queries), [pop, joined])
    same("the role's agents", find(s, "Agents", *queries, who=team.identity), [joined])
    check(token not in s.log(), "the log has the unused token")

    reader = role_caller(w, s, "reader", "-allow", "entries:read", "-path", "/a/")
    similar = entries_file(w, "t.json", [entry("x", ["unix:uid:1"], spiffe_id=ID + "/a/x")])
    has("a reader's diff", reader.error("diff", "-set", "t", "-f", similar), "entry 'set.s.a' has the same SPIFFE ID")


def compares_with_similar_entries(w, s, adopts=True):
    """Two new entries share a SPIFFE ID. The entry `set.a.` begins like those of the set, but is none of them."""
    apply(s, entries_file(w, "other.json", many(20, "other")), "-yes", name="ab")
    for name, parent in ("one", "/node"), ("two", "/second"), ("set.a.", "/node"), ("unrelated", "/third"):
        path = "odd" if name == "set.a." else "web"
        create_entry(s, path, ID + parent, "unix:uid:1", more=["-entryID", name])
    path = entries_file(w, "a.json", [entry("kept"), entry("moved"), entry("pruned")])
    converges(s, path)
    exported = json.loads(s.cli("export", "entries", "-set", "a"))["entries"]
    same("the export", [e["entry_id"] for e in exported], ["kept", "moved", "pruned"])
    entries_file(w, "a.json", [entry("kept"), entry("odd", ["unix:uid:1"]), entry("web", ["unix:uid:1"]),
                               entry("moved", ["unix:uid:1"], spiffe_id=ID + "/web", parent_id=ID + "/second")])
    refused(s, path, says=["entry '%s' has the same" % name for name in ("one", "two", "set.a.")])
    if adopts:
        converges(s, path, "-adopt", "-prune", says="Created 2, changed 1, deleted 4, unchanged 1")
        same("the other entries", len(stored(s)), 4 + 20 + 1)


def finds_agents_by_name(w, s):
    pop = w.agent(s, pop=w.pop_certificate("db1"), binary=OUR_AGENT).start().id(s)
    joined, unnamed = agent_with_alias(w, s, "/host/web1"), w.attest(s, "unnamed")[1]
    s.cli("entry", "create", "-node", "-spiffeID", "/host/late", "-selector", "spiffe_id:" + unnamed)
    s.cli("entry", "create", "-node", "-spiffeID", "/host/db1", "-selector", "x509pop:subject:cn:db1")
    table = s.cli("agent", "list", "-output", "table")
    for name, agent in ("db1", pop), ("web1", joined), ("late", unnamed):
        has("agent show", s.cli("agent", "show", name), agent, ": %s\n" % name)
        check(re.search("^%s .*%s$" % (name, agent), table, re.M), "the table lacks %s:\n%s" % (name, table))
    agent_with_alias(w, s, "/host/db1")
    has("agent ban", s.cli("agent", "ban", "db1", code=None)[2], "2 agents have this name")


def delete_alias(s):
    """Returns the number of the change."""
    recording(s).cli("entry", "delete", "/host/web1", "-yes")
    return str(changes(s)[0]["change"])


@test("find-saves-lists", slow=True)
def saves_lists(w):
    counted = Counted(w, plugins=X509POP % w.pop_authority())
    compares_with_similar_entries(w, counted.server)
    same("the lists of diff", counted.calls("list_entries", "diff", "-set", "a", "-f", w.dir + "/a.json"), 0)
    same("the lists of the export", counted.calls("list_entries", "export", "entries", "-set", "a"), 0)
    finds_agents_by_name(w, counted.server)
    undo = ["history", "undo", delete_alias(counted.server), "-yes"]
    for words, status in (undo, 0), (["agent", "show", "web1"], 0), (["agent", "ban", "db1"], 1):
        same("the lists and the status of %s" % words, (counted.calls("list_agents", *words), counted.status),
             (0, status))
    same("the lists of the table", counted.calls("list_entries", "agent", "list", "-output", "table"), 0)
    check(counted.calls("list_agents", "agent", "list") > 0 and counted.calls("list_entries", "entry", "show") > 0,
          "the metrics count no lists")


@test("find-at-0.6.0", needs="0.6.0")
def at_last_release(w):
    s = w.server(server=NO_LIMIT, plugins=X509POP % w.pop_authority(), binary=peer_tool("0.6.0")).start()
    compares_with_similar_entries(w, s)
    finds_agents_by_name(w, s)
    s.cli("history", "undo", delete_alias(s), "-yes")
    s.cli("agent", "show", "web1")


@test("find-at-spire", cli=True)
def at_spire(w):
    s = w.server(server=NO_LIMIT, plugins=X509POP % w.pop_authority(), binary=STOCK_SERVER).start(60)
    compares_with_similar_entries(w, s, adopts=False)
    finds_agents_by_name(w, s)


def chains(counted, path):
    """Returns the number of calls, and the texts of each chain."""
    calls = counted.calls("", "explain", path, "-output", "json")
    return calls, [[step["text"] for step in chain["steps"]] for chain in json.loads(counted.out)["entries"]]


@test("explain-fetches-together", slow=True)
def fetches_together(w):
    n, counted = 40, Counted(w, plugins=X509POP % w.pop_authority())
    s = counted.server
    pop = w.agent(s, pop=w.pop_certificate("m0"), binary=OUR_AGENT).start().id(s)
    joined = agent_with_alias(w, s, "/host/joined")
    nodes = [entry("node%d" % i, ["x509pop:subject:cn:m%d" % i], spiffe_id=ID + "/host/m%d" % i,
                   parent_id=ID + "/spire/server") for i in range(n)]
    pool = [dict(node, entry_id="pool%d" % i, spiffe_id=ID + "/pool") for i, node in enumerate(reversed(nodes))]
    parents = ["/host/m%d" % i for i in range(n)] + ["/host/joined"]
    webs = [entry("web%02d" % i, ["unix:uid:1"], spiffe_id=ID + "/web", parent_id=ID + parent)
            for i, parent in enumerate(parents)]
    domains = ["partner%d.example" % i for i in range(12)]
    roots = s.call("Bundle.GetBundle")["x509_authorities"]
    s.call("Bundle.BatchSetFederatedBundle",
           {"bundle": [{"trust_domain": td, "x509_authorities": roots} for td in domains]})
    others = [entry("pooled", parent_id=ID + "/pool"), entry("trusting", parent_id=pop, federates_with=domains)]
    s.cli("entry", "create", "-data", entries_file(w, "all.json", nodes + pool + webs + others))

    calls, steps = chains(counted, "/web")
    check(calls < n, "%d calls for %d parents" % (calls, n))
    has("the first chain", "\n".join(steps[0]), "agent %s is attested" % pop)
    has("the last chain", "\n".join(steps[-1]), "agent %s is attested" % joined)
    for i in range(1, n):
        has("a chain without an agent", steps[i][-1], "no agent has the selectors x509pop:subject:cn:m%d" % i)

    calls, steps = chains(counted, "/pooled")
    check(calls < n, "%d calls for %d node entries" % (calls, n))
    has("the chain", "\n".join(steps[0]), "agent %s is attested" % pop)

    calls, steps = chains(counted, "/trusting")
    check(calls < 2 * len(domains), "%d calls for %d partners" % (calls, len(domains)))
    has("the chain", "\n".join(steps[0]), *("the bundle of %s is present" % td for td in domains))
