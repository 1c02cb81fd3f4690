# SPDX-License-Identifier: Apache-2.0
"""Entries that cannot work, and the workloads that agents refuse."""
import json
import os
import re

import apply_files
import history
from cluster import Cluster
from entry_mistakes import DENIED, ID, agent_table, named_agent
from lib import OUR_AGENT, OWN_UID, SERVER, check, has, same, test, until
from roles import role_caller
from workloads import API, DELEGATED, SDS, X509, ask, field, served

WARNINGS = {"code": None, "entry_warnings": True}


def create(server, name, parent, *selectors, more=(), **options):
    """Returns the warnings."""
    status, _, err = server.cli("entry", "create", "-entryID", name, "-spiffeID", ID + "/" + name, "-parentID",
                                ID + parent, *(f for s in selectors for f in ("-selector", s)), *more, **WARNINGS,
                                **options)
    same("a warning never refuses: " + err, status, 0)
    return err


def explain(server, name):
    status, out, err = server.cli("explain", "-spiffeID", ID + "/" + name, **WARNINGS)
    return status, out + err


def refusals(server, n, *flags):
    def listed():
        reply = json.loads(server.cli("agent", "refusals", "-output", "json", *flags))
        return reply["total"] == n and reply
    return until("%d workloads are refused" % n, listed, 20)["refusals"]


@test("mistakes-in-entries")
def in_entries(w):
    """entry create, entry edit, diff and explain agree on each mistake."""
    s = w.server().start()
    named_agent(w, s, "web1")
    named_agent(w, s, "stopped").kill()
    until("the agent is gone", lambda: "disconnected" in agent_table(s), 20)
    has("agent refusals", s.cli("agent", "refusals", code=None)[2], "agent stopped is not connected")
    token = s.cli("token", "generate", "-spiffeID", ID + "/host/new").split()[1]
    has("a node entry", create(s, "nodes", "/spire/server", "x509pop:subject:cn:a"), "no agent has the selectors")
    same("a good entry", create(s, "good", "/host/web1", OWN_UID), "")
    for n, (parent, selectors, says) in enumerate((
            ("/host/web01", OWN_UID, "Did you mean /host/web1?"),
            ("/node", OWN_UID, "Did you mean /nodes?"),
            ("/host/db1", OWN_UID, "is not the SPIFFE ID of any agent or entry"),
            ("/nodes", OWN_UID, "no agent has the selectors x509pop:subject:cn:a"),
            ("/host/new", OWN_UID, "is not attested"),
            ("/host/stopped", OWN_UID, "agent /host/stopped is not connected; it last called"),
            ("/host/web1", "unix:usr:www-data", "Did you mean unix:user:www-data?"),
            ("/host/web1", "unix:www-data", "has no such selector"),
            ("/host/web1", "uinx:uid:1", "Did you mean unix:uid:1?"),
            ("/host/web1", "unix:uid:www-data", "Did you mean unix:user:www-data?"),
            ("/host/web1", "unix:uid:1 unix:uid:2", "no workload has both"),
            ("/host/web1", "k8s_psat:cluster:a", "needs -node"),
            ("/host/web1", "systemd:id:report", "Did you mean systemd:id:report.service?"),
            ("/host/web1", "systemd:id:report.service", 'has no WorkloadAttestor "systemd", only: unix'),
            ("/host/web1", "unix:path:/bin/sh", "Set discover_workload_path = true"))):
        name, selectors = "w%d" % n, selectors.split()
        path = apply_files.entries_file(w, "plan.json", [apply_files.entry(name, selectors, parent_id=ID + parent)])
        planned = s.cli("diff", "-f", path, "-set", "a", **WARNINGS)[2]
        has("the plan", planned, "Warning: /%s cannot be issued: " % name, says)
        check(token not in planned, "a warning shows an unused token")
        created = create(s, name, parent, *selectors)
        edited = s.cli("entry", "edit", "-entryID", name, "-hint", "a", **WARNINGS)[2]
        texts = {re.sub(r"\w+ ago", "", text) for text in (planned, created, edited)}
        check(len(texts) == 1, "the warnings differ: %s" % texts)
        status, text = explain(s, name)
        same("the exit status of explain: " + text, status, 1)
        has("explain", text, says)
    agent_id = re.search(r"spiffe://\S+", agent_table(s))[0]
    create(s, "imposter", "/host/web1", "spiffe_id:" + agent_id)
    same("an alias under another parent", s.cli("agent", "ban", "-spiffeID", "/imposter", code=None)[0], 1)
    os.symlink(SERVER, w.dir + "/spire-server")
    same("under SPIRE's name", create(s, "quiet", "/host/web01", "unix:usr:a", binary=w.dir + "/spire-server"), "")

    # A parent that comes later in the same file counts.
    for verb, flags in (("apply", ("-set", "a", "-f")), ("entry create", ("-data",))):
        group = verb[0] + "-group"
        path = apply_files.entries_file(w, "many.json", [
            *apply_files.many(600, group, parent_id=ID + "/" + group), *apply_files.many(3, verb[0] + "-lost"),
            apply_files.entry(group, parent_id=ID + "/host/web1")])
        status, _, err = s.cli(*verb.split(), *flags, path, **WARNINGS)
        same(verb + ": " + err, (status, len(err.splitlines())), (0, 2))
        has(verb, err, "-lost0 cannot be issued", "2 more entries have such a problem")

    # One agent of a name is enough. SPIRE's agent and simulated ones report no attestors.
    link = s.link(w.attest(s, "other", s.cli("token", "generate", "-spiffeID", ID + "/host/web1").split()[1])[0])
    link.call("Entry.GetAuthorizedEntries", [{}])
    same("with a second agent", create(s, "unit", "/host/web1", "systemd:id:a.service"), "")


@test("mistakes-refused-workloads", slow=True)
def refused_workloads(w):
    """Any node names the nearest entry, without a write, and also after the agent's node has failed."""
    cluster = Cluster(w, 3, steady=True)
    s, home = history.recording(cluster.leader()), cluster.follower()
    agent = named_agent(w, home, "web1")
    named_agent(w, s, "web2")
    for call in (X509,), (API + "FetchJWTSVID", field(1, "a")), (SDS + "FetchSecrets", field(3, "default")):
        check(not isinstance(ask(agent, *call), bytes), "the call is refused")
    until("all calls count", lambda: refusals(s, 1)[0]["count"] == 3, 30)
    first = refusals(s, 1, "-name", "web1")[0]
    same("the refusal", (first["agent_name"], first["label"], OWN_UID in first["selectors"]),
         ("web1", "no entry", True))
    refusals(s, 0, "-name", "web2")

    def reported_without_write():  # a new cluster also writes for other reasons
        revision, count = s.status()["revision"], refusals(s, 1)[0]["count"]
        until("another report", lambda: ask(agent) == DENIED and refusals(s, 1)[0]["count"] > count, 20)
        return s.status()["revision"] == revision
    until("a report needs no write", reported_without_write, 20)

    for name, parent, selector, says in (  # each entry is nearer than the previous one
            ("uid", "/host/web1", "unix:uid:4242", "has %s instead of unix:uid:4242" % OWN_UID),
            ("unit", "/host/web1", "systemd:id:a.service", 'no WorkloadAttestor "systemd"'),
            ("other", "/host/web2", OWN_UID, "parent ID is /host/web2, not agent web1"),
            ("kind", "/host/web1", OWN_UID.replace("uid", "uidd"), "Did you mean %s?" % OWN_UID),
            ("parent", "/host/web01", OWN_UID, "Did you mean /host/web1?")):
        create(s, name, parent, selector)
        until(says, lambda: says in s.cli("agent", "refusals"), 20)
        same("the nearest entry", refusals(s, 1)[0]["nearest"]["entry_id"], name)
        if name == "uid":
            check("entry edit" not in refusals(s, 1)[0]["remedy"], "a guess gets a command")
        until("explain shows the refusal only for the nearest entry",
              lambda: ("refused a workload that has " + OWN_UID in explain(s, "uid")[1]) == (name == "uid"), 20)
    check("nearest" not in refusals(role_caller(w, s, "all", "-allow", "agents:read", "-agent", "/spire/agent/"), 1)[0],
          "a role sees an entry that it may not read")
    refusals(role_caller(w, s, "few", "-allow", "agents:read", "-agent", "/spire/agent/x509pop/"), 0)

    create(s, "web", "/host/web1", OWN_UID)
    refusals(s, 0)
    s.cli("entry", "delete", "-entryID", "web")
    until("the workload is refused", lambda: ask(agent) == DENIED, 20)
    home.freeze()
    has("beside a frozen node", create(s, "late", "/host/web1", "unix:uid:4243"), "may not be issued",
        "unless to %s, which did not answer" % home.name)
    home.kill()
    home.start()
    remedy = refusals(s, 1)[0]["remedy"]
    s.cli(*re.search("`trefoil (history undo .*)`", remedy)[1].split())
    served(agent, "web")
    refusals(s, 0)
    has("agent show", s.cli("agent", "show", "-name", "web1"), "Agent version     : 0.", "Workload attestor : unix")


@test("mistakes-report-limits", slow=True)
def report_limits(w):
    """A delegate can name any selectors, as a container can with its labels and its environment."""
    s = w.server().start()
    os.mkdir(w.dir + "/public")
    admin = w.dir + "/admin.sock"
    agent = w.agent(s, binary=OUR_AGENT, agent='admin_socket_path = "%s" authorized_delegates = ["%s/delegate"] '
                    'log_selectors = ["docker", "unix:group"]' % (admin, ID))
    agent.sock = w.dir + "/public/api.sock"
    agent.argv += ["-socketPath", agent.sock]
    agent.start(s.cli("token", "generate", "-spiffeID", ID + "/host").split()[1])
    create(s, "delegate", "/host", OWN_UID)
    served(agent, "delegate")

    def refuse(*selectors):
        request = b"".join(field(1, field(1, kind) + field(2, value))
                           for kind, value in (selector.split(":", 1) for selector in selectors))
        same("no SVIDs", ask(agent, DELEGATED + "SubscribeToX509SVIDs", request, path=admin), b"")

    refuse("docker:env:DB=hunter2", "docker:label:basicAuth.users:hunter2", "docker:label:db:pg://a:hunter2@db/",
           "docker:image_id:\x1b[2Jweb", "unix:user:hunter2", "docker:label:long:" + "x" * 400)
    same("the omitted selectors", refusals(s, 1)[0]["selectors_omitted"], 2)
    text = s.cli("agent", "refusals")
    has("the list", text, "docker:env:DB=[redacted]", "[2Jweb")
    check("hunter2" not in text and "\x1b" not in text, text)
    for n in range(30):
        refuse(*("docker:label:n%d:%d" % (i, n) for i in range(1000)))
    until("the newest are kept", lambda: {r["selectors"][0] for r in refusals(s, 10)} ==
          {"docker:label:n0:%d" % n for n in range(20, 30)}, 20)
    check(all(len("".join(r["selectors"])) < 2500 for r in refusals(s, 10)), "the selectors are bounded")
    same("-limit", len(refusals(s, 10, "-limit", "3")), 3)

    create(s, "shop", "/host", "unix:group:shop")
    refuse("unix:group:shop;id")
    remedy = until("the refusal", lambda: [r["remedy"] for r in refusals(s, 10) if ";id" in r["selectors"][0]], 20)[0]
    check(";id" not in remedy, "a workload's selector is in the remedy: " + remedy)
    agent.kill()
    refusals(s, 0)


@test("mistakes-swapped-letters", slow=True)
def swapped_letters(w):
    """Two swapped letters in a selector's type or kind get a command, because the correction is certain."""
    s = w.server().start()
    agent = named_agent(w, s, "web1")
    for name, selector in ("type", OWN_UID.replace("unix", "unxi")), ("kind", OWN_UID.replace("uid", "udi")):
        create(s, name, "/host/web1", selector)
        command = until("a command", lambda: ask(agent) == DENIED and re.search(
            "`trefoil (entry edit -entryID %s .*?)`" % name, refusals(s, 1)[0]["remedy"]), 20)[1]
        s.cli(*command.split())
        served(agent, name)
        s.cli("entry", "edit", "-entryID", name, "-selector", "unix:uid:4242")
