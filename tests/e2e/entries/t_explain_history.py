# SPDX-License-Identifier: Apache-2.0
"""explain: the change behind a missing entry or agent, SPIFFE IDs with many entries, and callers with a role."""
import json
import re

import history
from explanations import ID, agent_with_alias, explain
from lib import TD, answer, check, create_entry, has, same, test, until
from logins import Laptop
from roles import role_caller


def undo(server, text):
    server.cli("history", "undo", *re.search(r"run `trefoil history undo (.*?)`", text)[1].split(), "-yes")


@test("explain-history", slow=True)
def causes(w):
    s = history.recording(w.server().start())
    agent = agent_with_alias(w, s, "/host")
    s.cli("entry", "create", "-node", "-entryID", "group", "-spiffeID", ID + "/group", "-selector", "join_token:none")
    web = "-entryID", "web", "-parentID", ID + "/host", "-selector", "unix:uid:1", "-spiffeID"
    s.cli("entry", "create", *web, ID + "/web")
    create_entry(s, "child", ID + "/web", "unix:uid:2")
    create_entry(s, "member", ID + "/group", "unix:uid:3")
    has("an ID that never had an entry", explain(s, "/never")[1], "no entry has this SPIFFE ID; create one")

    s.cli("entry", "delete", "-entryID", "web", "-note", 'a "cleanup"')
    text = explain(s, "/web")[1]
    has("deleted", text, "no entry has this SPIFFE ID: entry web was deleted at ", " by uid ", r'note "a \"cleanup\""')
    cause = json.loads(s.cli("explain", "-spiffeID", ID + "/web", "-output", "json", code=1))["cause"]
    same("the cause", [cause[key] for key in ("action", "kind", "name", "note")],
         ["deleted", "entry", "web", 'a "cleanup"'])
    has("a parent", explain(s, "/child")[0][0][1], "of any agent or entry: entry web was deleted at ",
        "(change %d, " % cause["change"])
    undo(s, text)
    explain(s, "/child", issued=True)

    s.cli("entry", "update", *web, ID + "/www")
    text = explain(s, "/web")[1]
    has("renamed", text, "entry web was changed to the SPIFFE ID %s/www at " % ID)
    undo(s, text)
    explain(s, "/web", issued=True)

    s.cli("entry", "delete", "-file", w.write("ids.json", '{"ids": ["group", "web"]}'))
    text = explain(s, "/member")[0][0][1]
    has("an alias", text, "entry group was deleted at ", "undo the whole change, which deleted 2 entries")
    undo(s, text)
    has("the alias is back", explain(s, "/member")[1], "no agent has the selectors")
    undo(s, explain(s, "/web")[1])
    alias = json.loads(s.cli("entry", "show", "-spiffeID", ID + "/host", "-output", "json"))["entries"][0]["id"]
    s.cli("entry", "delete", "-entryID", alias)
    undo(s, explain(s, "/web")[1])

    create_entry(s, "direct", agent, "unix:uid:4")
    s.cli("agent", "ban", "-spiffeID", agent, "-note", "stolen")
    has("banned", explain(s, "/web")[0][0][1], "is banned: the ban was set at ", '"stolen"', "agent evict")
    s.cli("agent", "evict", "-spiffeID", agent)
    text = explain(s, "/direct")[0][0][1]
    has("evicted", text, "is not attested: the agent was evicted at ", "Its join token is used up")
    has("an evicted agent's alias", explain(s, "/web")[0][0][1], "the agent with this alias was evicted at ")
    has("a node entry", explain(s, "/member")[1], "history -deleted -path /spire/agent/")
    has("the evictions", s.cli("history", "-deleted", "-path", "/spire/agent/"), "evicted agent " + agent)
    for text in text, explain(s, "/web")[0][0][1]:
        check("history undo" not in text and "-joinToken" not in text, "a remedy that cannot work: " + text)


@test("explain-remedies", slow=True)
def remedies(w):
    """Each command that explain suggests does what explain says."""
    s = history.recording(w.server(top="history { max_records = 1000 }",
                                   env={"TREFOIL_SET": "prune.entries_ms=200"}).start())
    history.create(s, "moved")
    history.update(s, "moved", path="elsewhere")
    history.update(s, "moved", "-hint", "later", path="elsewhere")
    undo(s, explain(s, "/moved")[1])
    same("a later change", history.entries(s)["moved"]["spiffe_id"]["path"], "/moved")

    s.cli("bundle", "set", "-id", "spiffe://other.test", stdin=s.cli("bundle", "show"))
    history.create(s, "federated", "-federatesWith", "spiffe://other.test")
    s.cli("bundle", "delete", "-id", "spiffe://other.test", "-mode", "delete")
    undo(s, explain(s, "/federated")[1])

    for name in "first", "second", "third":
        history.create(s, name, path="shared")
    history.delete(s, "first")
    history.delete(s, "second", "third", "moved")
    text = explain(s, "/shared")[1]
    has("several entries", text, "2 entries with this SPIFFE ID were deleted at ", "lists earlier deletions")
    undo(s, text)
    same("the entries", sorted(history.entries(s)), ["federated", "second", "third"])

    history.create(s, "set.shop.web", path="owned")
    history.delete(s, "set.shop.web")
    has("an entry of a set", explain(s, "/owned")[1], "correct the files of the set 'shop'")

    history.create(s, "expired", "-entryExpiry", "1")
    until("the entry is deleted", lambda: "expired" not in history.entries(s), 30)
    history.delete(s, *history.create_many(s, 1100))
    text = explain(s, "/expired")[1]
    has("expired", text, "entry expired had expired", "by the cluster", "with a later expiry")
    pruned = explain(s, "/e/1099")[1]
    has("pruned", pruned, "entry e1099 was deleted at ", "some of its records were pruned")
    for text, value in (text, "unix:user:expired"), (pruned, "sa:service-1099"):
        check("history undo" not in text, "a remedy that cannot work: " + text)
        has("the values", s.cli(*re.search(r"`trefoil (history show .*?)`", text)[1].split()), value)


@test("explain-without-recording")
def without_recording(w):
    s = w.server(top='history { keep = "0" }').start()
    s.cli("entry", "delete", "-entryID", create_entry(s, "web", ID + "/host", "unix:uid:1"))
    has("no cause", explain(s, "/web")[1], "no entry has this SPIFFE ID; create one")


@test("explain-many-entries")
def many_entries(w):
    """Only the last of many entries reaches an agent, and only through the last of many parents."""
    s = w.server(server="audit_log_enabled = true").start()
    agent = w.attest(s, "agent")[1][len(ID):]
    pairs = [("/web", "/missing")] * 450 + [("/host", "/spire/agent/absent")] * 2100 + [("/host", agent),
                                                                                        ("/web", "/host")]
    for at in range(0, len(pairs), 500):
        answer(s.link().call("Entry.BatchCreateEntry", [{"entries": [
            {"spiffe_id": {"trust_domain": TD, "path": path}, "parent_id": {"trust_domain": TD, "path": parent},
             "selectors": [{"type": "unix", "value": "uid:%d" % (at + i)}]}
            for i, (path, parent) in enumerate(pairs[at:at + 500])]}]))
    mark = s.mark()
    result = json.loads(s.cli("explain", "-spiffeID", ID + "/web", "-output", "json"))
    same("the chains", [entry["issued"] for entry in result["entries"]], [False] * 450 + [True])
    check(0 < s.log(mark).count("API accessed") < 30, "explain repeats its calls")


@test("explain-with-roles", slow=True)
def with_roles(w):
    """What a role hides is unknown, and not missing."""
    s = history.recording(w.server().start())
    agent_with_alias(w, s, "/host")
    s.cli("bundle", "set", "-id", "spiffe://other.test", stdin=s.cli("bundle", "show"))
    create_entry(s, "team/web", ID + "/host", "unix:uid:1", more=["-federatesWith", "spiffe://other.test"])
    for path in "team/gone", "secret":
        s.cli("entry", "delete", "-entryID", create_entry(s, path, ID + "/host", "unix:uid:1"))
    viewer = role_caller(w, s, "viewers", "-allow", "read")
    same("a reader's steps", explain(viewer, "/team/web", issued=True)[0], explain(s, "/team/web", issued=True)[0])

    team = role_caller(w, s, "team", "-allow", "entries:read", "-path", "/team/")
    steps, err = explain(team, "/team/web")
    same("the links", [link for link, _ in steps], ["note", "unknown", "ok"])
    has("a hidden parent", err, "cannot tell whether", "the role 'team' cannot see the entries of the parent ID")
    has("a broken link decides", explain(team, "/team/web", "-selector", "unix:uid:2")[1], "is not issued")
    has("a deletion in scope", explain(team, "/team/gone")[1], "was deleted at")
    same("a deleted entry and none, out of scope", explain(team, "/secret")[1].replace("/secret", "/none"),
         explain(team, "/none")[1])

    s.cli("role", "set", "-name", "entries", "-allow", "entries:read", "-path", "/")
    has("a hidden agent", explain(Laptop(w).login(s, "-role", "entries"), "/team/web")[1],
        "the role 'entries' cannot see whether agent ")
