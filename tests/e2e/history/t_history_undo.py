# SPDX-License-Identifier: Apache-2.0
"""`history undo` (docs/use/history.md)."""
import json
import signal
import time

from cluster import Cluster
from history import (changes, create, create_many, delete, entries, fails, latest, recording, undo, update,
                     without_revisions)
from lib import OUR_AGENT, OWN_UID, SERVER, TD, Process, check, create_entry, has, same, test, until
from logins import Laptop
from terminal import Terminal


def is_restored(client, before):
    after = entries(client)
    same("the restored entries", sorted(after), sorted(before))
    check(without_revisions(after) == without_revisions(before), "the restored entries have other values")
    return after


def spawn_undo(node, name, number):
    argv = [SERVER, "history", "undo", number, "-socketPath", node.sock]
    return Process(node.world, name, argv).spawn()


@test("undo-restores-all-entries", limit=300, agent=True)
def restores_all_entries(w):
    """The deletion includes the aliases of the agents' join tokens, which the workloads need."""
    c = Cluster(w, log="INFO")
    leader = recording(c.leader())
    other = c.follower()
    agents = []
    for name, binary in ("stock", None), ("ours", OUR_AGENT):
        host = "spiffe://%s/host/%s" % (TD, name)
        create_entry(leader, name, host, OWN_UID)
        token = leader.cli("token", "generate", "-spiffeID", host).split()[1]
        agents.append(w.agent(other, name, binary=binary).start(token))
        agents[-1].wait_x509(name)
    create_many(leader, 10000)
    before = entries(leader)
    number = delete(leader, *before)
    same("the change", changes(other)[0]["what"], "deleted 10004 entries")
    for agent in agents:
        agent.wait_x509()
    leader.kill()
    began = time.monotonic()
    out = other.cli("history", "undo", number)
    w.note = "undo in %.2f s" % (time.monotonic() - began)
    has("the result", out, "Created 10004, changed 0, deleted 0")
    for agent in agents:
        agent.wait_x509(agent.name)
    after = is_restored(other, before)
    check(all(int(after[name]["revision_number"]) > int(entry["revision_number"]) for name, entry in before.items()),
          "a revision number has not risen")
    same("the undo", [changes(other)[0][key] for key in ("what", "note")],
         ["created 10004 entries", "undo of change " + number])


@test("undo-continues-after-a-fault", limit=300, slow=True)
def continues_after_a_fault(w):
    """The entries are large, so that the plan has several parts."""
    s = recording(w.server().start())
    ids = create_many(s, 1500, prefix="e", parent="spiffe://%s/%s" % (TD, "p" * 1800))
    before = entries(s)
    for fault in "ctrl-c", "kill":
        number = delete(s, *ids)
        first = spawn_undo(s, fault, number)
        first.wait_log("Writing part 2", 60)
        if fault == "kill":
            s.kill()
            s.start()
        else:
            first.child.send_signal(signal.SIGINT)
        # The signal can also arrive between the summary and the exit.
        if first.exit_code() != 0 and "Created 1500," not in first.log():
            has("the first run", first.log(), "Run the same command again")
        result = undo(s, number)
        check(result["unchanged"] > 0, "the first part is lost")
        same("the second run", result["written"] + result["unchanged"], len(ids))
        is_restored(s, before)


@test("undo-conflicts")
def conflicts(w):
    s = recording(w.server().start())
    alice = Laptop(w, "alice").login(s)
    create(s, "web")
    create(s, "db")
    original = entries(s)
    update(s, "web", "-hint", "one")
    first = latest(s)
    update(alice, "web", "-hint", "two")
    second, (by_alice, by_root) = latest(s), (change["by"] for change in changes(s)[:2])
    now = entries(s)
    fails(s, ["history", "undo", first], "entry web: it was updated later in change %s by %s" % (second, by_alice),
          "1 object has a conflict; nothing was changed")
    same("after the conflict", (entries(s), latest(s)), (now, second))

    update(s, "web", "-hint", "three")
    delete(s, "db")
    own = ["-since", first, "-caller", by_root]
    fails(s, ["history", "undo", *own], "entry web: it was updated in between in change " + second, "-skipConflicts")
    has("a dry run", s.cli("history", "undo", *own, "-skipConflicts", "-dry-run"), "+ entry db", "nothing was changed")
    same("after the dry run", sorted(entries(s)), ["web"])
    result = undo(s, *own, "-skipConflicts", "-note", "only db")
    same("without the conflict", (result["written"], result["skipped"], changes(s)[0]["note"]), (1, 1, "only db"))
    same("the skipped entry", entries(s)["web"]["hint"], "three")

    undo(s, "-since", first)
    is_restored(s, original)
    same("the default note", changes(s)[0]["note"], "undo since change " + first)
    undone = latest(s)
    for args in ["-since", first], [first], own:
        has("a repeated undo", s.cli("history", "undo", *args), "Nothing is left to undo.")
    same("the newest change", latest(s), undone)
    undo(s, undone)
    same("after the undo of the undo", entries(s)["web"]["hint"], "three")

    create_many(s, 2)
    number = delete(s, "e0", "e1", "db")
    undo(s, "-since", number, "-path", "/e/")
    same("one path", sorted(entries(s)), ["e0", "e1", "web"])
    fails(s, ["history", "undo", number, "-path", "/none/"], "no change matches")
    fails(s, ["history", "undo", number, "-path", "/e"], "add a final slash")
    declined = Terminal(s, "history", "undo", number, "-output", "json").shows("Type yes").ends(1, "no\n")
    has("the plan beside the JSON", declined, " entry db  spiffe://", '"error":"')
    asking = Terminal(s, "history", "undo", number).shows("Type yes")
    create(s, "db", path="other")
    has("a change during the question", asking.ends(1, "yes\n"), "entry db", "nothing was changed")
    undo(s, latest(s))
    has("a confirmed undo", Terminal(s, "history", "undo", number).shows("Type yes").ends(0, "yes\n"), "Created 1")


@test("undo-at-two-nodes", slow=True)
def two_nodes(w):
    c = Cluster(w)
    ids = create_many(recording(c.nodes[0]), 200)
    before, number = entries(c.nodes[0]), delete(c.nodes[0], *ids)
    both = [spawn_undo(node, "undo-" + node.name, number) for node in c.nodes[1:]]
    same("exit codes", [process.exit_code() for process in both], [0, 0])
    same("the changes", [change["what"] for change in changes(c.nodes[0], "-since", number)],
         ["created 200 entries", "deleted 200 entries"])
    is_restored(c.nodes[0], before)


@test("undo-restore-and-bundle-delete", slow=True)
def federation(w):
    s, snapshot = recording(w.server().start()), w.dir + "/state.snap"
    create(s, "old")
    create(s, "edited")
    s.cli("snapshot", "save", snapshot)
    s.cli("bundle", "set", "-id", "other.org", stdin=s.cli("bundle", "show"))
    bundle_set = latest(s)
    s.cli("federation", "create", "-trustDomain", "other.org", "-bundleEndpointURL", "https://127.0.0.1:1",
          "-bundleEndpointProfile", "https_web")
    create(s, "web", "-federatesWith", "other.org")
    update(s, "edited", "-federatesWith", "other.org", "-dns", "a.example.org")
    delete(s, "old")
    create(s, "similar", "-selector", "unix:user:old", path="old")

    def federated():
        return [s.cli(noun, "list", "-output", "json") for noun in ("bundle", "federation")]
    before, others = entries(s), federated()
    fails(s, ["history", "undo", bundle_set], "bundle other.org: ", "federates with")
    for command in (["bundle", "delete", "-id", "other.org", "-mode", "delete"],
                    ["bundle", "delete", "-id", "other.org", "-mode", "dissociate"],
                    ["snapshot", "restore", snapshot, "-yes"]):
        previous = int(latest(s))
        s.cli(*command)
        same("one change for " + " ".join(command), int(latest(s)), previous + 1)
        check(entries(s) != before and federated() != others, "the command has changed nothing")
        undo(s, latest(s))
        is_restored(s, before)
        same("bundles and relationships", federated(), others)

    number = delete(s, "web", "edited", "similar")
    s.cli("bundle", "delete", "-id", "other.org")
    fails(s, ["history", "undo", number], "entry web: ", "2 objects have conflicts")
    undo(s, "-since", number)
    is_restored(s, before)


@test("undo-leaves-out", slow=True)
def leaves_out(w):
    s = recording(w.server(env={"TREFOIL_SET": "prune.entries_ms=200"}).start())
    create(s, "brief", "-entryExpiry", str(int(time.time()) + 1))
    until("the entry expires", lambda: not entries(s), 20)
    same("the expiry", [changes(s)[0][key] for key in ("by", "what", "note")],
         ["the cluster", "deleted entry /brief", "expired"])
    has("the advice", s.cli("history", "show", latest(s), code=None)[2], "does not restore an entry that has expired")
    fails(s, ["history", "undo", latest(s)], "Skipped: entry brief: it expired at", "none of this can be undone")

    create(s, "web")
    create(s, "db")
    number = delete(s, "web", "db")
    again = create_entry(s, "web", "spiffe://%s/node" % TD, "unix:user:web")
    status, _, err = s.cli("history", "undo", number, code=None)
    same("with a similar entry", (status, sorted(entries(s))), (0, sorted([again, "db"])))
    has("the similar entry", err, "Skipped: entry web: ", again)
    undo(s, "-since", number)
    same("with the undo of the similar entry", sorted(entries(s)), ["db", "web"])

    token = s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1]
    fails(s, ["history", "undo", latest(s)], "it is the alias spiffe://%s/host of a join token" % TD)
    create(s, "child", parent="spiffe://%s/spire/agent/join_token/%s" % (TD, token))
    before, number = entries(s), delete(s, "child")
    outputs = s.cli("history", "show", number) + s.cli("history", "undo", number)
    check(token not in outputs, "the unused token is shown:\n" + outputs)
    is_restored(s, before)

    agent = w.attest(s, "agent", token)[1]
    undo(s, delete(s, *before))
    is_restored(s, before)
    s.cli("agent", "ban", "-spiffeID", agent)
    fails(s, ["history", "undo", latest(s)], "Cannot be undone: banned agent " + agent, "trefoil agent evict")
    s.cli("agent", "evict", "-spiffeID", agent)
    has("the eviction", s.cli("history", "show", latest(s)), "! evicted agent " + agent, "- entry ")
    fails(s, ["history", "undo", latest(s)], "Cannot be undone: evicted agent", "whose agent is not attested")
    Laptop(w).login(s)
    delete(s, "web")
    result = undo(s, "-since", str(changes(s, "-spiffeID", agent)[0]["change"]))
    same("a period with events", ({event["kind"] for event in result["irreversible"]}, result["written"]),
         ({"agent", "login"}, 1))
    same("events in JSON", json.loads(s.cli("history", "show", str(changes(s, "-spiffeID", agent)[-1]["change"]),
                                            "-output", "json"))["events"],
         [{"kind": "agent", "action": "banned", "name": agent}])


@test("undo-with-a-role", slow=True)
def with_a_role(w):
    s = recording(w.server().start())
    s.cli("role", "set", "-name", "team", "-allow", "entries:write", "-path", "/a/", "-parent", "/node")
    role_set = latest(s)
    s.cli("role", "set", "-name", "viewers", "-allow", "read")
    team, viewer = Laptop(w, "team").login(s, "-role", "team"), Laptop(w, "viewer").login(s, "-role", "viewers")
    create(s, "own", path="a/own")
    create(s, "admin", "-admin", path="a/admin")
    create(s, "foreign", path="ab/foreign")
    hidden, number = latest(s), delete(s, "own", "admin", "foreign")

    same("what the team sees", changes(team)[0]["what"], "deleted 2 entries")
    same("the team's earlier entries", sorted(entries(team, "-at", changes(team)[0]["time"])), ["admin", "own"])
    fails(team, ["history", "undo", hidden], "is not in the history")
    fails(viewer, ["history", "undo", number], "role", "ask an administrator")
    fails(team, ["history", "undo", number], "entry admin: ", "1 object has a conflict")
    same("after the refusals", entries(s), {})
    undo(team, number, "-skipConflicts")
    same("after the team's undo", sorted(entries(s)), ["own"])
    same("the rest", undo(s, number)["written"], 2)

    has("a role's values", s.cli("history", "show", role_set), "+ role team", "paths: [/a/]")
    fails(s, ["history", "undo", role_set], "Cannot be undone: created role team", "trefoil role delete")
