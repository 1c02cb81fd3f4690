# SPDX-License-Identifier: Apache-2.0
"""Callers with a role, against real servers. tests/unit/test_role_scope.c has a case for each rule."""
import json
import os
import time

from cluster import Cluster
from istio import REFUSED, ask
from kube import Crowded
from lib import TD, answer, check, has, same, test, until
from logins import Laptop
from roles import role_caller, set_role

HOST = "/spire/agent/x/host"


def spiffe(path):
    return {"trust_domain": TD, "path": path}


def entry(path):
    return {"spiffe_id": spiffe(path), "parent_id": spiffe(HOST), "selectors": [{"type": "unix", "value": "uid:1"}]}


def create(node, paths, who=None):
    for first in range(0, len(paths), 1000):
        request = {"entries": [entry(path) for path in paths[first:first + 1000]], "output_mask": {}}
        results = node.call("Entry.BatchCreateEntry", request, who)["results"]
        same("statuses", {result["status"]["message"] for result in results}, {"OK"})


def list_all(node, who, page_size):
    entries, token = [], ""
    while True:
        request = {"page_size": page_size, "page_token": token, "output_mask": {"spiffe_id": True}}
        page = node.call("Entry.ListEntries", request, who)
        entries += page.get("entries", [])
        token = page.get("next_page_token")
        if not token:
            return entries


def paths_of(entries):
    return [e["spiffe_id"]["path"] for e in entries]


def refusal(node, who, method, request=None):
    link = node.link(who)
    try:
        return link.call(method, [request or {}])[1:3]
    finally:
        link.close()


def writer(w, node, name):
    return role_caller(w, node, name, "-allow", "entries:write", "-path", "/%s/" % name, "-parent", HOST)


@test("roles-reader", slow=True)
def reader(w):
    """A read-only login changes nothing, and is never shown an unused join token."""
    node = Cluster(w, 1, server="audit_log_enabled = true").nodes[0]
    set_role(node, "viewers", "-allow", "read")
    laptop = Laptop(w).login(node, "-role", "viewers")
    until("the history starts", lambda: node.cli("history", code=None)[0] == 0, 10)
    alias = "spiffe://%s/host" % TD
    token = node.call("Agent.CreateJoinToken", {"ttl": 600, "agent_id": spiffe("/host")})["value"]
    entry_id = node.call("Entry.ListEntries")["entries"][0]["id"]
    create(node, ["/web"])
    changes = json.loads(node.cli("history", "-output", "json"))["changes"]
    web_change, change = (str(c["change"]) for c in changes[:2])
    node.cli("entry", "create", "-entryID", "set.s.db", "-spiffeID", alias + "/db", "-selector", "unix:uid:1",
             "-parentID", "spiffe://%s/spire/agent/join_token/%s" % (TD, token))
    before = node.call("Entry.ListEntries")
    exported = w.write("exported.json", laptop.cli("export", "entries", "-set", "s"))
    edited = w.write("edited.json", laptop.cli("export", "entries", "-set", "s").replace("uid:1", "uid:2"))
    has("the administrator's view", node.cli("entry", "show"), token)

    for command in ("status", "entry show", "entry count", "entry show -entryID " + entry_id, "agent list",
                    "bundle list", "federation list", "ca list", "history", "history show " + change,
                    "localauthority x509 show", "export entries", "history -output json",
                    "history diff -from " + change, "history diff -output json -from " + change,
                    "entry show -at " + change, "diff -set s -f " + exported, "diff -set s -f " + edited):
        status, out, err = laptop.cli(*command.split(), code=None)
        check(status == (3 if edited in command else 0), "%s: exit status %d\n%s%s" % (command, status, out, err))
        check(token not in out + err, command + " shows the token")
    has("the reader's view", laptop.cli("entry", "show"), alias, "join_token/sha256-")
    for command in ("entry delete -entryID " + entry_id, "token generate -spiffeID " + alias,
                    "x509 mint -spiffeID " + alias, "role set -name viewers -allow read", "login list",
                    "snapshot save " + os.path.join(w.dir, "state"), "history undo -yes " + web_change,
                    "apply -yes -set s -f " + edited):
        status, out, err = laptop.cli(*command.split(), code=None)
        check(status == 1 and "role" in out + err, "%s: exit status %d\n%s%s" % (command, status, out, err))
        check(token not in out + err, command + " shows the token")
    has("the reader's export", laptop.cli("export", "entries", code=None)[2], "1 entry has the hash of a join token")
    has("an administrator applies it", node.cli("apply", "-yes", "-set", "s", "-f", exported, code=None)[2],
        "hash of a join token", "nothing was changed")
    same("the entries", node.call("Entry.ListEntries"), before)
    has("the audit log", node.log(), "authorized_as=role authorized_via=login", "caller_roles=viewers")

    w.attest(node, "agent", token)
    has("a used token", laptop.cli("entry", "show"), token)


@test("roles-moved-entry", slow=True)
def moved_entry(w):
    """An entry that an administrator moves between two teams is deleted for one, and created for the other."""
    node = w.server().start()
    old, new = writer(w, node, "a"), writer(w, node, "b")
    flags = ("-entryID", "web", "-parentID", "spiffe://" + TD + HOST, "-selector", "unix:uid:1", "-spiffeID")
    old.cli("entry", "create", *flags, "spiffe://%s/a/web" % TD)
    create(node, ["/a/db", "/b/db"])  # a change that both teams can name
    created = json.loads(node.cli("history", "-output", "json"))["changes"][0]["change"]
    node.cli("entry", "update", *flags, "spiffe://%s/b/web" % TD)
    past, move = str(created), str(created + 1)
    has("the old team's past", old.cli("entry", "show", "-at", past), "/a/web")
    has("the new team's past", new.cli("entry", "show", "-at", past), "Found 1 entry", "/b/db")
    has("the old team's diff", old.cli("history", "diff", "-from", move), "0 created, 0 changed, 1 deleted")
    has("the new team's diff", new.cli("history", "diff", "-from", move), "1 created, 0 changed, 0 deleted")
    for caller, secret in (old, "/b/web"), (new, "/a/web"):
        check(secret not in caller.cli("history", "show", move, "-output", "json"), "the history shows " + secret)
    has("the old team's undo", old.error("history", "undo", "-yes", move), "outside the paths")

    new.cli("entry", "delete", "-entryID", "web")
    new.cli("history", "undo", "-yes", str(created + 2))
    has("the new team's undo", node.cli("entry", "show"), "/b/web", "Revision         : 2")


@test("roles-istio")
def istio(w):
    """A service account's token is not enough to get the SVID of a role's member."""
    kube = Crowded(w, "kube")
    kube.open.set()
    node = w.server(top='istio { dns_names = ["a"] clusters = { "Kubernetes" = { namespaces = ["spire"] '
                        'kube_config_file = "%s" } } }' % kube.config).start()
    same("without a role", ask(w, node, "token")[1], 0)
    set_role(node, "viewers", "-allow", "read", "-member", "spiffe://%s/ns/spire/sa/spire-agent" % TD)
    same("with a role", ask(w, node, "token")[1:], REFUSED)
    has("the log", node.log(), "is a member of a role")
    node.cli("role", "delete", "viewers")
    same("after the deletion", ask(w, node, "token")[1], 0)


@test("roles-reconciler")
def reconciler(w):
    """A client that deletes every entry that it does not know, as spire-controller-manager does."""
    node = w.server().start()
    controller = writer(w, node, "a")
    mixed = ["/%s/%d" % (team, i) for i in range(20) for team in ("a", "ab", "b/a")]
    create(node, mixed)
    seen = list_all(node, controller.identity, 7)
    same("its list", paths_of(seen), mixed[::3])
    node.call("Entry.BatchDeleteEntry", {"ids": [e["id"] for e in seen]}, controller.identity)
    same("what is left", paths_of(list_all(node, None, 100)), [path for path in mixed if not path.startswith("/a/")])
    same("its count", node.call("Entry.CountEntries", who=controller.identity), {})


@test("roles-certificates", slow=True)
def certificates(w):
    """A role needs a certificate that a voter issued, and cannot obtain one that attests as an agent."""
    cluster = Cluster(w, 2, plugins='NodeAttestor "x509pop" { plugin_data { mode = "spiffe" } }')
    voter = cluster.nodes[0]
    caller = role_caller(w, voter, "all", "-allow", "mint", "-allow", "entries:read", "-path", "/")
    caller.cli("x509", "mint", "-spiffeID", "spiffe://%s/web" % TD)
    has("the refusal", caller.error("x509", "mint", "-spiffeID", "spiffe://%s/spire-exchange/node" % TD),
        "denied by role 'all'", "can attest as an agent")

    signer = cluster.add("-join", voter.token("-signer"))
    code, text = refusal(signer, caller.identity, "SVID.MintJWTSVID", {"id": spiffe("/web"), "audience": ["x"]})
    same("minting at a signer", code, 14)
    has("the refusal", text, "is a signer")
    signer.call("Entry.CountEntries", who=caller.identity)
    has("a write at a signer", writer(w, voter, "a").at(signer).error("entry", "delete", "-entryID", "x"),
        "is a signer")

    create(voter, ["/callers/all"])
    agent, agent_id = w.attest(voter, "agent")
    entry_id = voter.call("Entry.ListEntries")["entries"][0]["id"]
    voter.cli("entry", "update", "-entryID", entry_id, "-spiffeID", caller.id, "-parentID", agent_id,
              "-selector", "unix:uid:1")
    csr, key = w.csr("workload")

    def signed_by_signer():
        link = signer.link(agent)
        try:
            result = answer(link.call("SVID.BatchNewX509SVID", [{"params": [{"entry_id": entry_id, "csr": csr}]}]))
        finally:
            link.close()
        return result["results"][0].get("svid")
    svid = until("the signer issues an SVID", signed_by_signer, 20)
    code, text = refusal(voter, (w.save_chain("workload", svid["cert_chain"]), key), "Entry.CountEntries")
    same("a signer's certificate", code, 7)
    has("the refusal", text, "issued by a signer")


@test("roles-without-leader", slow=True)
def without_leader(w):
    cluster = Cluster(w, 2)
    node = cluster.nodes[0]
    member = role_caller(w, node, "viewers", "-allow", "read")
    laptop = Laptop(w).login(node, "-role", "viewers")
    cluster.nodes[1].kill()
    until("the member is refused", lambda: refusal(node, member.identity, "Entry.CountEntries")[0] == 14, 30)
    node.call("Entry.CountEntries", who=laptop.certificate())


@test("roles-many-entries", limit=600, slow=True)
def many_entries(w):
    """A small scope is read through the index, and a large one by a scan. Prints the times."""
    node = w.server().start()
    total = int(os.environ.get("ENTRIES") or 10200)
    small, large = writer(w, node, "small"), writer(w, node, "large")
    paths = ["/%s/%d" % ("small" if i % (total // 100) == 0 else "large", i) for i in range(total)]
    create(node, paths)
    for name, caller, page_size in ("small", small, 30), ("large", large, 4000):
        same("the list of " + name, paths_of(list_all(node, caller.identity, page_size)),
             [path for path in paths if path.startswith("/" + name)])
    link = node.link(small.identity)
    times = []
    for _ in range(9):
        began = time.monotonic()
        same("entries", len(answer(link.call("Entry.ListEntries", [{}]))["entries"]), 100)
        times.append(time.monotonic() - began)
    link.close()
    print("     100 of %d entries: %.1f ms" % (total, 1000 * sorted(times)[4]))
