# SPDX-License-Identifier: Apache-2.0
"""At trefoil-agent, a new entry never displaces a workload's default identity, and existing entries keep their order.

Each test creates entries whose IDs sort before those of the earlier ones."""
import shutil
import time

from default_identities import OWN_GID, gets, quiet
from entry_mistakes import ID, named_agent
from history import latest, recording
from holders import create, holders
from lib import OUR_AGENT, OWN_UID, SERVER, STOCK_AGENT, TD, create_entry, peer_tool, test, tool, until
from psat import ALLOWED, plugin, reach
from small_kube import Tokens
from spire import Host


def restart(agent, binary=OUR_AGENT):
    agent.kill()
    agent.argv[0] = binary
    return agent.start()


def await_next_second():
    """An undo and a restore keep an entry's place, except among those of the cut-off's second."""
    began = time.time()
    until("a second has passed", lambda: time.time() > began + 1, 5)


def create_below(server, name, parent):
    create_entry(server, name, parent, OWN_UID, more=("-entryID", name))


@test("identity-order")
def by_age(w):
    s = w.server().start()
    agent = named_agent(w, s, "web1")
    create(s, "web")
    gets(agent, "web")
    for name, selector in ("monitoring", OWN_GID), ("c", OWN_UID), ("b", OWN_UID), ("a", OWN_UID):
        quiet(name, create(s, name, selector=selector))
    order = "web", "monitoring", "c", "b", "a"
    gets(agent, *order)

    s.cli("entry", "edit", "/web", "-x509SVIDTTL", "30m")
    s.stop()
    gets(restart(agent), *order)
    s.start()
    agent.kill()
    shutil.rmtree(*w.agent_caches())  # as a reboot does
    gets(agent.start(), *order)
    second = named_agent(w, s, "web1b")
    create_entry(s, "host/web1", ID + "/host/web1b", "unix:uid:4242")
    gets(second, *order)


@test("identity-order-undo-and-restore", slow=True)
def undo_and_restore(w):
    """A restore numbers the entries again."""
    s = w.server().start()
    recording(s)
    for i in range(5):
        create(s, "gone%d" % i)
    for i in range(5):
        s.cli("entry", "delete", "/gone%d" % i)
    create(s, "y")
    create(s, "x")
    await_next_second()
    agent = named_agent(w, s, "web1")
    gets(agent, "x", "y")
    s.cli("entry", "delete", "/x")
    gets(agent, "y")
    s.cli("history", "undo", latest(s), "-yes")
    gets(agent, "x", "y")

    s.cli("snapshot", "save", w.dir + "/f.snap")
    s.stop()
    tool("sh", "-c", 'rm -r "$0"/node "$0"/raft "$0"/state.*', s.data)
    tool(SERVER, "snapshot", "restore", w.dir + "/f.snap", "-config", s.conf)
    s.start()
    until("the agent returns", lambda: "connected" in s.cli("agent", "list", "-output", "table"), 30)
    await_next_second()
    create(s, "b")
    create(s, "a")
    gets(agent, "x", "y", "b", "a")


@test("identity-order-upgrade", needs="0.6.0")
def upgrade(w):
    s = w.server(binary=peer_tool("0.6.0")).start()
    agent = named_agent(w, s, "web1")
    create(s, "z")
    create(s, "y")
    gets(agent, "y", "z")
    s.stop()
    s.argv[0] = SERVER
    s.start()
    until("the agent returns", lambda: holders(s, "/y"), 30)
    create(s, "a")
    gets(agent, "y", "z", "a")


@test("identity-order-import-and-swap", agent=True, cli=True)
def import_and_swap(w):
    """The swap comes long after the cluster's first trefoil-agent, and is repeated."""
    s = Host(w).start(60)
    token = s.token("-spiffeID", ID + "/host/web1")
    agent = w.agent(s).start(token)
    for name in "z", "y":
        create_below(s, name, ID + "/host/web1")
    gets(agent, "y", "z")
    s.move()
    named_agent(w, s, "first")
    create_below(s, "x", ID + "/host/web1")
    gets(agent, "x", "y", "z")
    gets(restart(agent), "x", "y", "z")
    create_below(s, "b", ID + "/host/web1")
    gets(agent, "x", "y", "z", "b")
    gets(restart(agent), "x", "y", "z", "b")
    gets(restart(agent, STOCK_AGENT), "b", "x", "y", "z")
    until("SPIRE's agent has written its data",
          lambda: "order_cutoff" not in open(w.dir + "/agent/agent-data.json").read(), 20)
    gets(restart(agent), "b", "x", "y", "z")


@test("identity-order-pods", slow=True)
def pods(w):
    """An agent in a pod starts without data. Its Kubernetes cluster gets trefoil-agent after the machines did."""
    api = Tokens(w)
    s = w.server(plugins=plugin(demo=ALLOWED + reach(api.config))).start()
    parent = "spiffe://%s/spire/agent/k8s_psat/demo/node-uid" % TD
    named_agent(w, s, "machine")
    for name in "z", "y":
        create_below(s, name, parent)
    psat = "demo", w.write("token", api.token)
    agent = w.agent(s, "pod1", psat=psat, binary=OUR_AGENT).start()
    gets(agent, "y", "z")
    create_below(s, "a", parent)
    gets(agent, "y", "z", "a")
    agent.stop()
    gets(w.agent(s, "pod2", psat=psat, binary=OUR_AGENT).start(), "y", "z", "a")
