# SPDX-License-Identifier: Apache-2.0
"""Connects simulated agents, and reads what servers know of their calls."""
from lib import answer, same, until


def page(server, request, silent=()):
    """The server does not wait long for a member, so on a busy machine any member can be silent for a moment."""
    def complete():
        reply = server.call("Cluster.AgentContacts", request)
        return reply.get("silent", []) == list(silent) and reply
    return until("exactly %s are silent" % list(silent), complete, 30)


def pages(server):
    found = [page(server, {})]
    while "next_page" in found[-1]:
        found.append(page(server, {"page": found[-1]["next_page"]}))
    return found


def contacts(server):
    listed = [contact for reply in pages(server) for contact in reply.get("contacts", [])]
    same("each agent is listed once", len({contact["id"] for contact in listed}), len(listed))
    return {contact["id"]: contact for contact in listed}


def received(server, agent_id):
    return int(contacts(server).get(agent_id, {}).get("bundle_sequence", 0))


def sequence(server):
    return int(server.call("Bundle.GetBundle").get("sequence_number", 0))


def connect_agent(w, server, name, token=None):
    identity, agent_id = w.attest(server, name, token)
    link = server.link(identity)
    answer(link.call("Entry.GetAuthorizedEntries", [{}]))
    return link, agent_id
