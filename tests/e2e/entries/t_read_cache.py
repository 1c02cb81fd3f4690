# SPDX-License-Identifier: Apache-2.0
"""The server caches what an agent's calls read. Each test fills the caches through one connection, makes a change, and
checks the very next calls on that connection."""
import json
import time

from cluster import DENIED, UNAVAILABLE, Cluster
from crowd import NO_LIMITS
from lib import OWN_UID, TD, answer, check, create_entry, same, test, until

NOT_FOUND = 5


class Connected:
    """An agent with one connection and one entry. If `nested`, an entry of the agent is the parent of that entry."""

    def __init__(self, w, server, name, nested=False):
        who, self.id = w.attest(server, name)
        self.above = nested and create_entry(server, name + "-node", self.id, OWN_UID)
        self.entry = create_entry(server, name, "spiffe://%s/%s-node" % (TD, name) if nested else self.id, OWN_UID)
        self.link, self.csr = server.link(who), w.csr(name + "-workload")[0]
        self.fill_caches()

    def fill_caches(self):
        for _ in range(2):
            same("the calls before the change", self.state(), (0, 0, True))

    def x509(self):
        """-> the status code of the call or of its only item"""
        request = {"params": [{"entry_id": self.entry, "csr": self.csr}]}
        answers, code = self.link.call("SVID.BatchNewX509SVID", [request])[:2]
        return code or answers[0]["results"][0]["status"].get("code", 0)

    def jwt(self):
        return self.link.call("SVID.NewJWTSVID", [{"entry_id": self.entry, "audience": ["a"]}])

    def state(self):
        """-> the codes of both signing calls, and whether a sync has the entry (or else the code of the sync)"""
        answers, code = self.link.call("Entry.SyncAuthorizedEntries", [{}])[:2]
        return self.x509(), self.jwt()[1], code or self.entry in json.dumps(answers)

    def authorities(self):
        """-> {certificate: whether it is tainted}"""
        bundle = answer(self.link.call("Bundle.GetBundle", [{}]))
        return {authority["asn1"]: bool(authority.get("tainted")) for authority in bundle["x509_authorities"]}


def revocations(w, admin, server, await_replication=lambda: None):
    """The changes go to `admin`, and the agents call `server`."""
    for verb in ("ban", "evict"):
        agent = Connected(w, server, verb)
        status, _, err = admin.cli("agent", verb, "-spiffeID", agent.id, code=None)
        same("the exit status of agent %s (%s)" % (verb, err), status, 0)
        if "not confirmed by " + server.name in err:  # V6: the member did not respond for a second
            await_replication()
        same("after agent " + verb, agent.state(), (DENIED, DENIED, DENIED))
        same("its renewal", agent.link.call("Agent.RenewAgent", [{"params": {"csr": agent.csr}}])[1], DENIED)
    for name, nested in (("deleted", False), ("orphaned", True)):
        agent = Connected(w, server, name, nested)
        admin.cli("entry", "delete", "-entryID", agent.above or agent.entry)
        await_replication()  # unlike a ban, a deletion does not wait for all members
        same("an entry that is " + name, agent.state(), (NOT_FOUND, NOT_FOUND, False))


@test("cache-revocations", slow=True)
def _(w):
    s = w.server(server=NO_LIMITS).start()
    revocations(w, s, s)

    agent = Connected(w, s, "updated")
    update = ["entry", "update", "-entryID", agent.entry, "-spiffeID", "spiffe://%s/renamed" % TD, "-selector", OWN_UID]
    s.cli(*update, "-parentID", agent.id)
    same("the ID after an update", answer(agent.jwt())["svid"]["id"]["path"], "/renamed")
    agent.fill_caches()
    s.cli(*update, "-parentID", "spiffe://%s/elsewhere" % TD)
    same("an entry with another parent", agent.state(), (NOT_FOUND, NOT_FOUND, False))

    s.cli("snapshot", "save", w.dir + "/before")
    agent = Connected(w, s, "restored")
    s.cli("snapshot", "restore", w.dir + "/before", "-yes")
    same("after the restore of a snapshot without the entry", agent.state(), (NOT_FOUND, NOT_FOUND, False))


@test("cache-revocations-on-a-follower", slow=True)
def _(w):
    c = Cluster(w, steady=True)
    revocations(w, *c.leader_and_follower(), c.settle)


@test("cache-taint-and-revocation")
def _(w):
    def authority(*words):
        return json.loads(s.cli("localauthority", "x509", *words, "-output", "json"))

    s = w.server(server=NO_LIMITS).start()
    agent = Connected(w, s, "agent")
    (certificate,), old = agent.authorities(), authority("show")["active"]["authority_id"]
    new = authority("prepare")["prepared_authority"]["authority_id"]
    same("the number of authorities", len(agent.authorities()), 2)
    authority("activate", "-authorityID", new)
    same("tainted before the taint", agent.authorities()[certificate], False)
    authority("taint", "-authorityID", old)
    same("tainted after the taint", agent.authorities()[certificate], True)
    authority("revoke", "-authorityID", old)
    check(certificate not in agent.authorities(), "the bundle still has the revoked CA")


@test("cache-agent-expires")
def _(w):
    s = w.server(server=NO_LIMITS + '\n agent_ttl = "8s"').start()
    # The server closes a connection after the first denial, so each call needs its own.
    x509, jwt, sync = (Connected(w, s, name) for name in ("x509", "jwt", "sync"))
    expires = max(int(agent["x509svid_expires_at"]) for agent in s.call("Agent.ListAgents")["agents"])
    until("the agents' SVIDs expire", lambda: time.time() > expires + 0.1, 20)
    same("after the expiry", (x509.x509(), jwt.jwt()[1], sync.link.call("Entry.SyncAuthorizedEntries", [{}])[1]),
         (DENIED, DENIED, DENIED))


@test("cache-without-a-leader", slow=True)
def _(w):
    """The state does not change, so the caches stay valid while the node loses the right to sign."""
    c = Cluster(w, cluster='max_staleness = "14s" fail_closed = ["/sensitive"]')
    node = c.nodes[0]
    sensitive, other = Connected(w, node, "sensitive"), Connected(w, node, "other")
    for n in c.nodes[1:]:
        n.kill()
    node.wait_log("state=alone", 20)
    same("an ID in fail_closed", sensitive.state(), (UNAVAILABLE, UNAVAILABLE, True))
    node.wait_log("state=out", 40, node.log().rfind("state=alone"))
    try:
        code = other.jwt()[1]
    except OSError:  # the node has already closed the connection
        code = UNAVAILABLE
    same("another ID after max_staleness", code, UNAVAILABLE)
