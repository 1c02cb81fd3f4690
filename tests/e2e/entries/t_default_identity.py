# SPDX-License-Identifier: Apache-2.0
"""A command that changes the default identity of a running workload says so."""
import json
import os

from apply_files import entries_file
from default_identities import OWN_GID, REPLACES, gets, quiet
from entry_mistakes import ID, named_agent
from history import latest, recording
from holders import becomes, create, holders, warnings
from lib import OWN_UID, SERVER, TD, check, has, run, same, test
from roles import role_caller
from workloads import Caller

BY_ID = 'experimental { use_sync_authorized_entries = false sync_interval = "200ms" }'  # like SPIRE's agent


class Service:
    """A workload on the agent web1 that keeps a stream open."""

    def __init__(self, w, first, ready):
        """ready: runs before the first entry is created."""
        self.server = w.server().start()
        recording(self.server)
        self.agent = named_agent(w, self.server, "web1")
        ready(self.server)
        create(self.server, first)
        self.gets(first)
        self.caller = Caller(self.agent)
        self.caller.begin().next()
        self.gets(first, watched=True)

    def gets(self, *identities, watched=False):
        """Waits until the agent serves the identities in this order, and the server knows that they are in use."""
        gets(self.agent, *identities)
        for name in identities if watched else ():
            becomes(lambda: holders(self.server, "/" + name)[:1], [("web1", "in use", 1)])


def entry(name, *selectors, parent="/host/web1"):
    return {"entry_id": name, "spiffe_id": "%s/%s" % (ID, name), "parent_id": ID + parent,
            "selectors": [dict(zip(("type", "value"), s.split(":", 1))) for s in selectors or [OWN_UID]]}


@test("default-identity")
def new_entry(w):
    """At an agent that syncs like SPIRE's, a generated ID precedes the ID `payments`. Both remedies work."""
    s = w.server().start()
    agent = named_agent(w, s, "web1", agent=BY_ID)
    create(s, "payments")
    gets(agent, "payments")
    flags = "entry", "create", "-spiffeID", "/monitoring", "-parentID", "/host/web1", "-selector", OWN_UID
    status, out, err = s.cli(*flags, "-output", "json", code=None, entry_warnings=True)
    same("the result", (status, len(json.loads(out)["results"])), (0, 1))
    has("entry create", err, "Warning: /monitoring replaces /payments (entry payments) " + REPLACES, "on web1",
        "add a selector that those workloads lack", 'sorts after "payments"')
    gets(agent, "monitoring", "payments")
    s.cli("entry", "edit", "/monitoring", "-selector", OWN_UID, "-selector", "unix:gid:4242")
    gets(agent, "payments")
    s.cli("entry", "delete", "/monitoring")
    quiet("a later ID", warnings(s, *flags, "-entryID", "zz-monitoring"))
    gets(agent, "payments", "monitoring")


@test("default-identity-commands", slow=True)
def commands(w):
    """An edit or a deletion can still change the default identity at trefoil-agent."""
    def create_older(server):
        create(server, "zapp", selector="unix:uid:4242")
        server.cli("apply", "-f", entries_file(w, "a.json", [entry("set", "unix:uid:4243")]), "-set", "a")

    service = Service(w, "web", create_older)
    s = service.server
    displaces, restores = "/zapp replaces /web (entry web)", "/web replaces /zapp (entry zapp)"
    has("entry edit", warnings(s, "entry", "edit", "/zapp", "-selector", OWN_UID), displaces)
    service.gets("zapp", "web", watched=True)
    quiet("another field", warnings(s, "entry", "edit", "/zapp", "-x509SVIDTTL", "30m"))
    has("entry update", warnings(s, "entry", "update", "-entryID", "zapp", "-spiffeID", "/zapp", "-parentID",
                                 "/host/db1", "-selector", OWN_UID), restores, "history undo")
    service.gets("web", watched=True)
    has("history undo", warnings(s, "history", "undo", latest(s), "-yes"), displaces)
    service.gets("zapp", "web", watched=True)
    has("entry delete", warnings(s, "entry", "delete", "/zapp"), restores)
    service.gets("web", watched=True)

    path = entries_file(w, "a.json", [entry("other", "unix:uid:4242"), entry("set", OWN_UID, OWN_GID)])
    for verb in "diff", "apply":
        has(verb, warnings(s, verb, "-f", path, "-set", "a"), "/set replaces /web (entry web)", OWN_GID)
    service.gets("set", "web", watched=True)
    path = entries_file(w, "a.json", [entry("other", "unix:uid:4242")])
    has("-prune", warnings(s, "apply", "-f", path, "-set", "a", "-prune"), "/web replaces /set (entry set.a.set)")
    service.gets("web", watched=True)


@test("default-identity-files", slow=True)
def files(w):
    s = w.server(server="experimental { agent_spiffe_id_as_selector = true }").start()
    agent = named_agent(w, s, "web1", agent=BY_ID)
    create(s, "web")
    gets(agent, "web")

    # The file's first entry exists, so its creation fails. The second entry displaces it.
    path = entries_file(w, "data.json", [entry("web"), entry("b")])
    status, _, err = s.cli("entry", "create", "-data", path, code=None, entry_warnings=True)
    same("the status", status, 1)
    has("the warning", err, "/b replaces /web (entry web)")
    gets(agent, "b", "web")

    # The workload's agent receives this entry through a node entry and a second parent.
    s.cli("entry", "create", "-node", "-spiffeID", "/all", "-selector", "spiffe_id:" + agent.id(s))
    s.cli("entry", "create", "-spiffeID", "/group", "-parentID", "/all", "-selector", "unix:uid:4243")
    path = entries_file(w, "data.json", [entry("w%d" % i, "unix:uid:%d" % (5000 + i), OWN_GID) for i in range(30)]
                        + [entry("a", parent="/group")])
    has("-data", warnings(s, "entry", "create", "-data", path), "/a replaces /b (entry b)")
    gets(agent, "a", "b", "web")


@test("default-identity-groups", slow=True)
def groups(w):
    """The search is not limited to a sample of a large group, and it counts a node entry of the same file."""
    s = w.server(server="ratelimit { attestation = false } experimental { agent_spiffe_id_as_selector = true }").start()
    agent = named_agent(w, s, "web1", agent=BY_ID)
    agent_id = agent.id(s)
    for i in range(30):
        alias = {"ttl": 600, "agent_id": {"trust_domain": TD, "path": "/host/pool"}}
        w.attest(s, "member%d" % i, s.call("Agent.CreateJoinToken", alias)["value"])
    create(s, "web")
    gets(agent, "web")
    quiet("a group without the agent", create(s, "a", parent="pool"))
    s.cli("entry", "delete", "/a")
    s.cli("entry", "create", "-spiffeID", "/host/pool", "-parentID", agent_id, "-selector", "unix:uid:4243")
    has("a group with the agent", create(s, "b", parent="pool"), "/b replaces /web (entry web)", "on web1")
    gets(agent, "b", "web")

    path = entries_file(w, "data.json", [entry("all", "spiffe_id:" + agent_id, parent="/spire/server"),
                                         entry("a", parent="/all")])
    has("-data", warnings(s, "entry", "create", "-data", path), "/a replaces /b (entry b)")
    gets(agent, "a", "b", "web")


@test("default-identity-unrelated", slow=True)
def unrelated(w):
    s = w.server().start()
    agent = named_agent(w, s, "web1", agent=BY_ID)
    create(s, "payments")
    gets(agent, "payments")
    named_agent(w, s, "db1")
    quiet("another agent", create(s, "a", parent="db1"))
    quiet("another workload", create(s, "b", selector="unix:uid:4242"))
    quiet("a stored SVID", create(s, "c", "-storeSVID"))
    quiet("the same SPIFFE ID", warnings(s, "entry", "create", "-entryID", "d", "-spiffeID", "/payments", "-parentID",
                                         "/host/web1", "-selector", OWN_UID, "-selector", OWN_GID))
    s.cli("entry", "delete", "-entryID", "d")
    s.cli("entry", "edit", "/payments", "-hint", "h")
    quiet("an entry that the hint hides", create(s, "e", "-hint", "h"))
    s.cli("entry", "delete", "/e")
    status, _, err = s.cli("entry", "create", "-entryID", "a", "-spiffeID", "/f", "-parentID", "/host/web1",
                           "-selector", OWN_UID, code=None, entry_warnings=True)
    same("a failed write", (status, REPLACES in err), (1, False))
    gets(agent, "payments")

    team = role_caller(w, s, "team", "-allow", "entries:write", "-path", "/team/", "-parent", "/host/")

    def create_as_team(name):
        status, _, err = run([SERVER, "entry", "create", "-entryID", name, "-spiffeID", "/team/" + name, "-parentID",
                              "/host/web1", "-selector", OWN_UID], env={**os.environ, **team.env},
                             entry_warnings=True)
        same(err, status, 0)
        return err

    check("payments" not in create_as_team("h"), "the role sees /payments")
    gets(agent, "team/h", "payments")
    has("a role's own entry", create_as_team("g"), "/team/g replaces /team/h (entry h)")
