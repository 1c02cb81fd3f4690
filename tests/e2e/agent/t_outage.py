# SPDX-License-Identifier: Apache-2.0
"""What agents do after an outage that is longer than agent_ttl. docs/incidents/agents-after-outage.md has the results.

Each test runs one agent for each attestor through the same outage, so that they share the wait.
"""
from lib import OUR_AGENT, same, test
from outages import Fleet
from workloads import served

REPEATABLE = "x509pop", "k8s_psat", "sshpop"


def trusted_cas(w, binary, root, external):
    """The server returns with a CA that agents trust: its old one, or a new one below the root."""
    fleet = Fleet(w, binary, root)
    fleet.allow_psat()
    if external:
        fleet.allow_sshpop()
        fleet.allow_first_use()
    fleet.start_server()
    for name in "join_token", "x509pop", "x509pop-stopped", *fleet.blocks:
        fleet.add(name)
    served(fleet.agents["x509pop-stopped"], "x509pop-stopped")
    fleet.agents["x509pop-stopped"].stop()
    fleet.outage(loses_cas=root)

    for name in fleet.agents.keys() & REPEATABLE:
        same("%s runs" % name, fleet.agents[name].alive(), bool(binary))
        fleet.recovers(name)
    fleet.recovers("x509pop-stopped")
    if binary:
        for name in fleet.agents.keys() & {"join_token", "first_use"}:
            same("%s runs" % name, fleet.agents[name].alive(), True)
            fleet.recovers(name)
        return
    fleet.exits("join_token")
    fleet.fails_to_restart("join_token", "join token")
    fleet.recovers("join_token", fleet.token("join_token"))
    if external:
        fleet.exits("first_use")
        fleet.fails_to_restart("first_use", "already been used")
        fleet.server.cli("agent", "evict", "-spiffeID", fleet.ids["first_use"])
        fleet.recovers("first_use")


def unknown_cas(w, binary):
    """Without a root, the server returns with a CA that no agent knows."""
    fleet = Fleet(w, binary, root=False)
    fleet.allow_first_use()
    fleet.start_server()
    automatic = 'rebootstrap_mode = "auto" rebootstrap_delay = "1s"'
    fleet.add("x509pop")
    for name in "x509pop-auto", "join_token", "first_use":
        fleet.add(name, automatic)
    fleet.outage(loses_cas=True)
    fleet.publish_bundle()

    same("the agent with rebootstrap_mode runs", fleet.agents["x509pop-auto"].alive(), bool(binary))
    fleet.recovers("x509pop-auto")
    for name in "x509pop", "join_token", "first_use":
        fleet.exits(name)
        if name == "first_use":
            fleet.server.cli("agent", "evict", "-spiffeID", fleet.ids[name])
        fleet.fails_to_restart(name, "unknown authority", fleet.token(name) if name == "join_token" else None)
        fleet.empty_data_dir(name)
        fleet.recovers(name, fleet.token(name) if name == "join_token" else None)


@test("outage-same-ca")
def same_ca(w):
    trusted_cas(w, OUR_AGENT, root=False, external=False)


@test("outage-same-ca-stock", agent=True, limit=240)
def same_ca_stock(w):
    trusted_cas(w, None, root=False, external=False)


@test("outage-root", needs="plugins ssh-keygen", limit=240)
def with_root(w):
    trusted_cas(w, OUR_AGENT, root=True, external=True)


@test("outage-root-stock", agent=True, needs="plugins ssh-keygen", limit=240)
def with_root_stock(w):
    trusted_cas(w, None, root=True, external=True)


@test("outage-new-ca", slow=True)
def new_ca(w):
    unknown_cas(w, OUR_AGENT)


@test("outage-new-ca-stock", agent=True, limit=240)
def new_ca_stock(w):
    unknown_cas(w, None)
