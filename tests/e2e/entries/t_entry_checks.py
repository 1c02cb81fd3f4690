# SPDX-License-Identifier: Apache-2.0
"""The server checks entries for the commands: with few calls, for plans of any size, and within a role's scope."""
import json
import re

import metrics
import wire
from apply_files import ID, entries_file, entry, many
from default_identities import REPLACES, gets, quiet
from entry_mistakes import named_agent
from holders import becomes, holders, warnings
from installation import Installation
from lib import OWN_UID, TD, answer, check, free_port, has, same, test, until
from logins import Laptop
from registrar import TELEMETRY
from roles import role_caller
from sized_server import SizedServer
from workloads import Caller

SCHEMA = {
    "c.Write": "1 id string; 2 entry Entry; 3 is_creation bool",
    "c.Request": "1 writes []c.Write; 2 find_problems bool; 3 find_default_changes bool; 4 parents []Entry; "
                 "5 replaced []string; 6 stored bool",
    "c.Warning": "1 index uint32; 3 text string",
    "c.Findings": "1 warnings []c.Warning; 2 covered []bytes; 6 stored c.Problems",
    "c.Problems": "1 problems []c.Problem; 2 n_checked uint64; 3 n_broken uint64; 6 checked_at int64",
    "c.Problem": "1 step c.Step; 3 path string; 4 entry_ids []string",
    "c.Step": "3 subject string; 4 entry_id string; 6 finding string; 7 remedy string",
}
for message, fields in SCHEMA.items():
    wire.MESSAGES[message] = [(int(n), name, kind) for n, name, kind in map(str.split, fields.split(";"))]
wire.METHODS["Check.Entries"] = ("trefoil.cluster.v1.Cluster/CheckEntries", "c.Request", "c.Findings")


def create(server, path, parent, selector, *flags):
    return warnings(server, "entry", "create", "-spiffeID", path, "-parentID", parent, "-selector", selector, *flags)


def broken(client):
    return json.loads(client.cli("status", "-output", "json"))["broken_entries"]


@test("checks-take-few-calls", slow=True)
def few_calls(w):
    """Through a login, each call is a round trip. A write has one audit record, and so has a read that it prints."""
    port = free_port()
    s = w.server(server="audit_log_enabled = true", top=TELEMETRY % port).start()
    named_agent(w, s, "web1").kill()  # so that only the commands call
    named_agent(w, s, "old").kill()
    laptop = Laptop(w, "alice").login(s)
    files = "-f", entries_file(w, "a.json", many(5, parent_id=ID + "/host/web1")), "-set", "a"

    def calls():
        """Without LoginHello, which is part of a login's handshake."""
        return sum(n for (name, _), n in metrics.scrape(port).items()
                   if re.fullmatch("spire_server_rpc_(?!.*elapsed|.*login_hello).*", name))

    def records():
        counts = s.log().count("method=CountBundles")
        s.call("Bundle.CountBundles")
        until("the log is complete", lambda: s.log().count("method=CountBundles") > counts, 10)
        return [re.search(r"method=(\w+)", line)[1] for line in s.log().splitlines()
                if "type=audit" in line and "CountBundles" not in line]

    seen = {}
    for words, audited in (
            (("entry", "create", "/web", "-parentID", "web1", "-selector", OWN_UID, "-dns", "web.test", "-hint", "h",
              "-x509SVIDTTL", "10h", "-entryID", "web"), ["BatchCreateEntry"]),
            (("entry", "create", "/lost", "-parentID", "web01", "-selector", OWN_UID), ["BatchCreateEntry"]),
            (("entry", "update", "-entryID", "web", "-spiffeID", "/web", "-parentID", "web1", "-selector", "a:b"),
             ["BatchUpdateEntry"]),
            (("entry", "edit", "/web", "-parentID", "old"), ["ListEntries", "BatchUpdateEntry"]),
            (("entry", "show", "/web"), None),
            (("explain", "/web", "-agent", "old"), ["Explain"]),
            (("explain", "/lost"), ["Explain"]),
            (("holders", "/web"), None),
            (("entry", "delete", "/web"), ["ListEntries", "BatchDeleteEntry"]),
            (("diff", *files), None),
            (("apply", *files, "-yes"), None),
            (("status",), []),
            (("history",), None),
            (("agent", "list", "-output", "table"), None),
            (("agent", "show", "web1"), None),
            (("agent", "refusals"), []),
            (("agent", "token", "-name", "web1"), None),
            (("agent", "ban", "old"), ["BanAgent"]),
            (("agent", "evict", "old"), ["ListEntries", "ListEntries", "DeleteAgent"])):
        n_records, before = len(records()), calls()
        laptop.cli(*words, code=None)
        seen[" ".join(words[:4])] = calls() - before
        if audited is not None:
            same("the audit records of %s" % " ".join(words), records()[n_records:], audited)
    check(all(1 <= n <= 5 for n in seen.values()), "the numbers of calls: %s" % seen)


@test("checks-hide-entries-from-roles", slow=True)
def hidden_entries(w):
    """The role asks about everything that touches a hidden entry. No answer names it, or depends on its ID."""
    s = w.server().start()
    agent = named_agent(w, s, "web1")
    for path, parent, selector, flags in (
            ("/secret/app", "web1", OWN_UID, ("-entryID", "hidden-id", "-hint", "h", "-dns", "app.test")),
            ("/secret/broken", "/secret/none", OWN_UID, ()),
            ("/team/group", "web1", "unix:usr:a", ()),
            ("/secret/child", "/team/group", "unix:uid:7", ()),
            ("/team/below", "/secret/app", OWN_UID, ("-hint", "h"))):
        create(s, path, parent, selector, *flags)
    s.cli("entry", "create", "-node", "-spiffeID", "/secret/nodes1", "-selector", "a:b")
    gets(agent, "secret/app")
    team = role_caller(w, s, "team", "-allow", "entries:write,cluster:read", "-path", "/team/", "-parent", "/host/",
                       "-parent", "/team/")

    def planned(parent, **more):
        return {"spiffe_id": {"trust_domain": TD, "path": "/team/new"},
                "parent_id": {"trust_domain": TD, "path": parent},
                "selectors": [dict(zip(("type", "value"), OWN_UID.split(":", 1)))], "hint": "h",
                "dns_names": ["app.test"], **more}

    def ask(entry_id, who):
        requests = [{"writes": [{"id": entry_id}]},
                    {"writes": [{"id": "new", "entry": planned("/host/web1")}], "replaced": [entry_id]},
                    *({"writes": [{"id": entry_id, "entry": planned(parent), "is_creation": is_creation}]}
                      for parent in ("/host/web1", "/team/nodes", "/team/group") for is_creation in (False, True)),
                    {"stored": True}]
        replies = [s.call("Check.Entries", {**request, "find_problems": True, "find_default_changes": True}, who=who)
                   for request in requests]
        del replies[-1]["stored"]["checked_at"]
        return json.dumps(replies)

    has("an administrator's findings", ask("other", None), "/secret/app (entry hidden-id)", "/secret/broken",
        "Did you mean /secret/nodes1?")
    found = ask("hidden-id", team.identity)
    same("the findings for a hidden and for an unknown ID", found, ask("hidden-ie", team.identity))
    has("the role's findings", found, "an entry outside your paths has the same hint")
    found += team.cli("status") + team.cli("status", "-output", "json") + team.cli("explain", "/team/group", code=1)
    found = found.replace(ID + "/secret/app", "")  # the parent ID of the role's own entry
    check("secret" not in found and "hidden-id" not in found, found)
    same("the role's count, without the hidden child", broken(team)["count"], 1)
    same("hidden and missing entries", *(team.error("explain", path).replace(path, "") for path in
                                         ("/secret/app", "/secret/none")))


@test("checks-parents", slow=True)
def parents(w):
    """A group of named machines is a chain. Its entries match no workload, and some machines may be down."""
    s = w.server().start()
    agent = named_agent(w, s, "web1")
    named_agent(w, s, "web2").kill()
    for name in "web1", "web2":
        create(s, "/group/web", name, "group:member")
    same("the members without a child", broken(s)["count"], 2)
    same("a child", create(s, "/app", "/group/web", OWN_UID), "")
    gets(agent, "app")
    same("the members with a child", broken(s)["count"], 0)
    has("a mistyped member", create(s, "/group/web", "web01", "group:member"), "may not be issued", "mean /host/web1?")

    paths = ["/host/web1"] + ["/link%d" % i for i in range(40)]
    s.cli("entry", "create", "-data", entries_file(w, "chain.json", [
        entry(path[1:], ["group:member"], parent_id=ID + parent) for parent, path in zip(paths, paths[1:])]))
    same("below a long chain", create(s, "/deep", paths[-1], OWN_UID), "")
    gets(agent, "app", "deep")
    has("explain", s.cli("explain", "/deep"), "the chain continues through 25 more entries", "/deep is issued")


@test("checks-long-plans", slow=True)
def long_plans(w):
    """A plan takes several requests, and an explanation several pages."""
    s = w.server().start()
    named_agent(w, s, "web1")
    webs = [entry("web%d" % i, [OWN_UID], spiffe_id=ID + "/web", parent_id="%s/zone%d" % (ID, i)) for i in range(1500)]
    zones = [entry("zone%d" % i, ["group:member"], parent_id=ID + "/zz") for i in range(1499)]
    path = entries_file(w, "a.json", [*webs, *zones, entry("zz", ["group:member"], parent_id=ID + "/host/web1")])
    lines = warnings(s, "apply", "-f", path, "-set", "a", "-yes").splitlines()
    same("the warnings", [line.split(" is not")[0] for line in lines],
         ["Warning: /web cannot be issued: the parent ID %s/zone1499" % ID])
    chains = json.loads(s.cli("explain", "/web", "-output", "json"))["entries"]
    same("the chains", (len(chains), [c["entry_id"] for c in chains if not c["issued"]]), (1500, ["set.a.web1499"]))
    page = answer(s.link().call("Check.Entries", [{"stored": True}]))["stored"]
    same("the stored entries", [p["entry_ids"] for p in page["problems"]], [["set.a.web1499"]])


@test("checks-default-identity-of-alias", slow=True)
def alias(w):
    """A write of a parent gives agents the older entries below it, or takes them away."""
    s = w.server(server="experimental { agent_spiffe_id_as_selector = true }").start()
    agent = named_agent(w, s, "web1")
    selector = "spiffe_id:" + agent.id(s)
    create(s, "/jobs", "/pool", "group:member")
    create(s, "/nightly-job", "/jobs", OWN_UID, "-entryID", "a")
    create(s, "/shop", "web1", OWN_UID, "-entryID", "b")
    gets(agent, "shop")
    workload = Caller(agent)
    workload.begin().next()

    def uses(*names):
        gets(agent, *names)
        for name in names:
            becomes(lambda name=name: holders(s, "/" + name)[:1], [("web1", "in use", 1)])

    node_entry = "entry", "create", "-node", "-spiffeID", "/pool", "-entryID", "pool", "-selector"
    displaces, restores = "/nightly-job replaces /shop (entry b) " + REPLACES, "/shop replaces /nightly-job (entry a)"
    uses("shop")
    has("a new node alias", warnings(s, *node_entry, selector), displaces)
    uses("nightly-job", "shop")
    quiet("a second path", create(s, "/pool", "web1", "group:member", "-entryID", "second"))
    quiet("the loss of one path", warnings(s, "entry", "delete", "second"))
    has("other selectors", warnings(s, "entry", "edit", "pool", "-selector", "a:b"), restores)
    uses("shop")
    has("another parent", warnings(s, "entry", "edit", "/jobs", "-parentID", "web1"), displaces)
    uses("nightly-job", "shop")
    has("a deletion", warnings(s, "entry", "delete", "/jobs"), restores)
    uses("shop")


@test("group-of-named-machines", slow=True)
def named_group(w):
    """The recipe of docs/use/workloads.md."""
    fleet = Installation(w)
    inside, outside = fleet.enroll("web1"), fleet.enroll("db1")
    group = "/group/web"
    made = fleet.cli("entry", "create", "-parentID", "web1", "-spiffeID", group, "-selector", "group:web",
                     "-output", "json")
    fleet.cli("entry", "create", "-parentID", group, "-spiffeID", "/shop", "-selector", OWN_UID)
    until("the member serves the service", lambda: "/shop" in fleet.fetch(inside)[1], 30)
    check(group not in fleet.fetch(inside)[1], "a workload has the group's ID")
    check("/shop" not in fleet.fetch(outside)[1], "another machine serves the service")
    check("Broken entries" not in fleet.cli("status"), fleet.cli("status"))
    fleet.cli("entry", "delete", "-entryID", json.loads(made)["results"][0]["entry"]["id"])
    until("the former member stops", lambda: "/shop" not in fleet.fetch(inside)[1], 30)


@test("status-omits-what-a-role-hides")
def status_of_role(w):
    s = w.server().start()
    shown = role_caller(w, s, "monitor", "-allow", "cluster:read").cli("status")
    check("Entries" in shown and "Agents connected" not in shown, shown)
    has("an administrator's status", s.cli("status"), "Agents connected")


@test("checks-sample-offline-agents", slow=True)
def offline_agents(w):
    """With an alias for ten times as many agents that are all offline, a check does the same work."""
    port, costs = free_port(), []
    s = SizedServer(w, "server", top=TELEMETRY % port)
    s.start()

    def steps():
        return metrics.scrape(port)["trefoil_store_steps_total", 'access="read"']

    def edit(uid):
        before = steps()
        s.server.cli("entry", "edit", "/app", "-selector", "unix:uid:%d" % uid)
        return steps() - before
    s.server.cli("entry", "create", "-spiffeID", "/app", "-parentID", "/host/web", "-selector", OWN_UID)
    for n in 30, 270:
        for _ in range(n):
            s.attest_token("/host/web")
        costs.append(min(edit(n + i) for i in range(3)))
    has("explain", s.server.cli("explain", "/app", code=None)[1], "is not connected", "or more entries")
    check(costs[1] < 1.5 * costs[0], "steps with 30 and with 300 agents: %s" % costs)
