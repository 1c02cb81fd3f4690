# SPDX-License-Identifier: Apache-2.0
"""Cluster.AgentContacts: which agents have called which node, and which trust bundle they have."""
import os
import signal

from agent_contacts import contacts, page, pages, received, sequence
from cluster import Cluster
from lib import OUR_AGENT, answer, check, same, test, until
import wire

wire.MESSAGES.update({
    "ContactsRequest": [(1, "only_counts", "bool"), (2, "page", "uint64"), (3, "skip", "[]string")],
    "Contacts": [(1, "now_ms", "int64"), (2, "connected", "int32"), (3, "contacts", "[]Contact"),
                 (4, "silent", "[]string"), (5, "next_page", "uint64")],
    "Contact": [(1, "id", "string"), (2, "node", "string"), (3, "address", "string"), (4, "connected", "bool"),
                (5, "last_call_ms", "int64"), (6, "bundle_sequence", "uint64")],
})
wire.METHODS["Cluster.AgentContacts"] = ("trefoil.cluster.v1.Cluster/AgentContacts", "ContactsRequest", "Contacts")


def change_bundle(server):
    before = sequence(server)
    server.cli("localauthority", "jwt", "prepare")
    check(sequence(server) > before, "the bundle has a new sequence number")
    return sequence(server)


def sync(link):
    answer(link.call("Entry.GetAuthorizedEntries", [{}]))


@test("contacts-bundle")
def bundle(w):
    """A bundle counts only if an attested agent fetched all of it, and sent something afterward."""
    server = w.server(env={"TREFOIL_SET": "contacts.confirm_ms=200"}, server="ratelimit { attestation = false }")
    server.start()
    agents = {name: w.attest(server, name) for name in ("polls", "freezes", "masks", "syncs", "evicted")}
    ids = {name: agent[1] for name, agent in agents.items()}
    links = {name: server.link(agent[0]) for name, agent in agents.items()}
    same("before the first call", contacts(server), {})
    server.cli("agent", "evict", "-spiffeID", ids["evicted"])
    sync(links["freezes"])  # the first call also acknowledges the server's HTTP/2 settings, possibly late
    answer(links["freezes"].call("Bundle.GetBundle", [{}]))

    def all_call():
        sync(links["syncs"])
        answer(links["masks"].call("Bundle.GetBundle", [{"output_mask": {"sequence_number": True}}]))
        answer(links["evicted"].call("Bundle.GetBundle", [{}]))
        answer(links["polls"].call("Bundle.GetBundle", [{}]))
        return received(server, ids["polls"])
    first = change_bundle(server)
    until("the polling agent has the bundle", lambda: all_call() == first, 10)
    same("the others", [received(server, ids[name]) for name in ("freezes", "masks", "syncs")], [0, 0, 0])
    same("listed", set(contacts(server)), set(ids.values()) - {ids["evicted"]})
    contact = contacts(server)[ids["polls"]]
    same("the contact", (contact["address"], contact["connected"], contact.get("node")), ("127.0.0.1", True, None))

    second = change_bundle(server)
    sync(links["polls"])
    same("before the agent fetches the new bundle", received(server, ids["polls"]), first)
    until("the polling agent has the new bundle", lambda: all_call() == second, 10)
    links["polls"].close()
    until("the agent is disconnected", lambda: not contacts(server)[ids["polls"]].get("connected"), 10)
    same("the bundle of a disconnected agent", received(server, ids["polls"]), second)


@test("contacts-own-agent")
def own_agent(w):
    """trefoil-agent does not poll: it fetches the bundle once, and in a large fleet it is then silent."""
    server = w.server(env={"TREFOIL_SET": "news.ping_ms=3600000,news.wait_ms=3600000"}).start()
    agent = w.agent(server, binary=OUR_AGENT).start(server.call("Agent.CreateJoinToken", {"ttl": 600})["value"])
    agent_id = agent.id(server)
    wanted = change_bundle(server)
    until("the agent has the bundle", lambda: received(server, agent_id) == wanted, 10)


@test("contacts-cluster", slow=True)
def cluster(w):
    """Pages of several members are merged, and a hung member is named."""
    n1, n2, n3 = Cluster(w, env={"TREFOIL_SET": "contacts.page_bytes=30"}).nodes
    agents = [w.attest(n1, "agent%d" % i) for i in range(9)]
    links, last_node = [], {}
    for i, (identity, agent_id) in enumerate(agents):
        node = (n1, n2, n3)[i % 3]
        links.append(node.link(identity))
        sync(links[-1])
        last_node[agent_id] = node.name
    same("nodes", {key: contact["node"] for key, contact in contacts(n2).items()}, last_node)
    check(len(pages(n2)) > 1, "there are several pages")

    second = n2.link(agents[0][0])
    until("the last call counts", lambda: sync(second) or contacts(n3)[agents[0][1]]["node"] == "n2", 10)
    counts = page(n1, {"only_counts": True})
    same("counts", (counts["connected"], counts.get("contacts")), (9, None))
    same("the sum of the pages", sum(reply.get("connected", 0) for reply in pages(n1)), 9)
    page(n1, {"skip": ["n1", "n2"]}, silent=["n2"])

    n3.freeze()
    same("with a hung member", page(n1, {"only_counts": True}, silent=["n3"])["connected"], 6)
    os.kill(n3.pid, signal.SIGCONT)
    until("the member answers again", lambda: len(contacts(n1)) == 9, 10)


@test("contacts-limit")
def limit(w):
    """A full table drops disconnected agents, and never a connected one."""
    server = w.server(env={"TREFOIL_SET": "contacts.table_bytes=1"}, server="ratelimit { attestation = false }").start()
    agents = [w.attest(server, "agent%d" % i) for i in range(3)]
    links = [server.link(identity) for identity, _ in agents]
    sync(links[0])
    sync(links[1])
    links[0].close()
    until("the agent is disconnected", lambda: not contacts(server)[agents[0][1]].get("connected"), 10)
    sync(links[2])
    same("listed", set(contacts(server)), {agents[1][1], agents[2][1]})
