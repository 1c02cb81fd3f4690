# SPDX-License-Identifier: Apache-2.0
"""Entries that cannot work, and agents that refuse workloads."""
import re

from history import recording
from lib import OUR_AGENT, OWN_UID, TD, until
from workloads import ask, served

ID = "spiffe://" + TD
DENIED = (7, "no identity issued")


def named_agent(w, server, name, binary=OUR_AGENT, **more):
    token = server.cli("token", "generate", "-spiffeID", ID + "/host/" + name).split()[1]
    agent = w.agent(server, name, binary=binary, **more).start(token)
    until("the agent has called", lambda: re.search(name + " +connected", agent_table(server)), 20)
    return agent


def agent_table(server):
    return server.cli("agent", "list", "-output", "table")


def create(server, path, parent, selector, entry_id=None):
    server.cli("entry", "create", "-entryID", entry_id or path.split("/")[-1], "-spiffeID", ID + path,
               "-parentID", ID + parent, "-selector", selector)


def plant_mistakes(w, server):
    """A wrong parent, a wrong selector, a missing attestor, a stopped agent and a deleted entry."""
    agent = named_agent(w, recording(server), "web1")
    named_agent(w, server, "db1").kill()
    create(server, "/shop/web", "/host/web1", "unix:uid:4242", "set.shop.web")
    create(server, "/shop/eu/cart", "/host/web01", "unix:uid:4243")
    create(server, "/shop/api", "/host/web1", "unix:usr:www-data")
    create(server, "/billing/report", "/host/web1", "systemd:id:report.service")
    create(server, "/postgres", "/host/db1", "unix:user:postgres")
    create(server, "/billing/export", "/host/web1", OWN_UID)
    served(agent, "billing/export")
    server.cli("entry", "delete", "-entryID", "export")
    until("the workload is refused", lambda: ask(agent) == DENIED, 20)
