# SPDX-License-Identifier: Apache-2.0
"""A Kubernetes node that is registered again has a new UID, from which the registrar and k8s_psat derive its agent's
ID at different times."""
import json
import os
import threading

from istio import REFUSED, Mesh
from kube import CORE, Kube
from lib import OUR_AGENT, ROOT, STOCK_AGENT, TD, check, create_entry, has, same, test, until
from problems import clears, shows
from psat import ALLOWED, attest, plugin, reach
from registrar import annotated, entries, path, registrar
from small_kube import Pods, Tokens

AGENT = "spiffe://%s/spire/agent/k8s_psat/demo/" % TD
EVICTED = "Kubernetes node was registered again with a new UID; evicted its agent"


def agents(server):
    listed = json.loads(server.cli("agent", "list", "-output", "json"))["agents"]
    return {path(agent["id"]) for agent in listed}


@test("node-registered-again", agent=True, needs="kube", limit=300)
def registered_again(w):
    """Both agents follow their pods' entries to the new ID, long before their SVIDs are due."""
    kube = Kube(w)
    kube.account("spire", "spire-server")
    for name in "attestation", "registrar":
        kube.apply(ROOT + "/deploy/kubernetes/%s.yaml" % name)
    conf = kube.config("server", kube.token(account="spire-server", audience=None))
    s = w.server(top=registrar(demo=conf), plugins=plugin(demo=ALLOWED + reach(conf)),
                 server="ratelimit { attestation = false }").start()
    running, pods = {}, {}
    for node, binary in ("ours", OUR_AGENT), ("stock", STOCK_AGENT):
        kube.pod("agent-" + node, node)
        token = w.write(node + ".token", kube.token("agent-" + node))
        running[node] = w.agent(s, node, psat=("demo", token), binary=binary).start()
        pods[node] = annotated(kube, "web-" + node, "/ns/production/sa/web-server", node=node)

    def parent(node):
        entry = entries(s).get("registrar.demo." + pods[node])
        return entry and path(entry["parent_id"])

    def is_served(name):
        for node, agent in running.items():
            wanted = AGENT + kube.uid("nodes/" + node)
            until("the entry has the new parent", lambda: parent(node) == wanted, 20)
            create_entry(s, name, wanted, "unix:uid:%d" % os.getuid())
            agent.wait_x509(name, seconds=20)
        same("the agents", agents(s), {parent(node) for node in running})

    def nodes(method):
        for node in running:
            if method == "DELETE":
                kube.call(method, CORE + "nodes/" + node)
            else:
                kube.call(method, CORE + "nodes", {"metadata": {"name": node}})

    is_served("first")
    nodes("DELETE")
    annotated(kube, "late", "/ns/production/sa/late", account="late", node=None)
    kube.bind("late", "ours", "production")
    until("explain names the absent node", lambda: "the pod's node ours is not registered in Kubernetes" in s.cli(
        "explain", "-spiffeID", "spiffe://%s/ns/production/sa/late" % TD, code=None)[1], 20)
    same("the agents while the nodes are absent", agents(s), {parent(node) for node in running})
    nodes("POST")
    is_served("second")
    has("the server's log", s.log(), EVICTED, "node_name=ours", "node_name=stock")
    for agent in running.values():
        has("the agent's log", agent.log(), "Agent needs to re-attest")
    s.stop()  # no watch sees this change
    nodes("DELETE")
    nodes("POST")
    s.start()
    is_served("third")


class Nodes(Pods):
    """Also answers a request for one node, with `node_answer`; `reads` counts those requests."""

    def __init__(self, w):
        super().__init__(w)
        self.node_answer, self.reads = (500, {}), 0
        self.answers = threading.Event()
        self.answers.set()

    def respond(self, request):
        if not request.path.startswith(CORE + "nodes/"):
            return super().respond(request)
        answer = self.node_answer
        self.reads += 1
        self.answers.wait(60)
        return answer


@test("node-uid-ban-meanwhile", slow=True)
def ban_meanwhile(w):
    """A ban stays if it is set while the registrar looks the node up."""
    tokens, nodes = Tokens(w), Nodes(w)
    nodes.node("node-1")
    nodes.node_answer = 200, {"metadata": {"uid": "new"}}
    nodes.answers.clear()
    s = w.server(top=registrar(demo=nodes.config), plugins=plugin(demo=ALLOWED + reach(tokens.config)),
                 env={"TREFOIL_SET": "registrar.look_ms=100"}).start()
    agent = attest(w, s, tokens.token)[0]
    until("the registrar asks for the node", lambda: nodes.reads, 20)
    s.call("Agent.BanAgent", {"id": {"trust_domain": TD, "path": agent[len("spiffe://" + TD):]}})
    nodes.answers.set()
    nodes.pod("web")
    until("the registrar has finished that pass", lambda: entries(s), 20)
    has("the agent", s.cli("agent", "show", "-spiffeID", agent), "Banned")


@test("node-uid-needs-proof", slow=True)
def needs_proof(w):
    """The registrar evicts an agent only if the API server confirms the new UID, and never a banned agent."""
    tokens, nodes = Tokens(w), Nodes(w)
    nodes.node("node-1")  # the watch has another UID than the agent
    s = w.server(top=registrar(demo=nodes.config), plugins=plugin(demo=ALLOWED + reach(tokens.config)),
                 server="audit_log_enabled = true", env={"TREFOIL_SET": "registrar.look_ms=100,job.speed=25"}).start()
    agent = attest(w, s, tokens.token)[0]
    renewed = 200, {"metadata": {"uid": "new"}}
    for answer in (200, {"metadata": {"uid": "node-uid"}}), (404, {}), (403, {}), (200, {}):
        nodes.node_answer, reads = answer, nodes.reads
        until("the registrar has checked twice", lambda: nodes.reads >= reads + 2, 20)
        same("the agents after %s" % (answer,), agents(s), {agent})
    has("the log", s.log(), "Registrar cannot evict the agent of a Kubernetes node that was registered again")
    nodes.node_answer = 403, {}
    shows(s, "kubernetes_failing", "the eviction")
    nodes.node_answer = renewed
    clears(s, "kubernetes_failing")
    s.wait_log("Registrar evicted an agent", 20)
    same("the agents", agents(s), set())

    s.stop()  # no check is in progress when the ban begins
    nodes.node_answer = 404, {}
    s.start()
    attest(w, s, tokens.token)
    s.cli("agent", "ban", "-spiffeID", agent)
    s.stop()
    nodes.node_answer = renewed
    nodes.pod("web")
    s.start()
    until("the registrar has worked", lambda: entries(s), 20)
    nodes.node("node-2")
    nodes.pod("later", node="node-2")
    until("the registrar has checked again", lambda: len(entries(s)) == 2, 20)
    check(agent in agents(s), "the ban was lifted")


@test("node-facts-change", needs="kube", limit=300)
def facts_change(w):
    """A pod returns under its name, a node gets another label, and an agent that is named after its pod is banned."""
    mesh = Mesh(w)
    kube = mesh.kube
    kube.apply(ROOT + "/deploy/kubernetes/registrar.yaml")
    kube.pod("agent")
    options = ALLOWED + reach(mesh.conf) + ' allowed_node_label_keys = ["zone"]'
    s = w.server(top=mesh.block() + registrar(demo=mesh.conf), server="ratelimit { attestation = false }",
                 plugins=plugin(demo=options, by_pod=options + " use_pod_uid_for_agent_id = true")).start()

    for account in "first", "second":
        uid = annotated(kube, "same-name", "/ns/production/sa/" + account, account=account)
        wanted = {"registrar.demo." + uid: "/ns/production/sa/" + account}
        until("only the present pod has an entry",
              lambda: {key: entry["spiffe_id"]["path"] for key, entry in entries(s).items()} == wanted, 20)
        kube.delete_pod("same-name", "production")

    agent = attest(w, s, kube.token("agent"))[0]
    kube.call("PATCH", CORE + "nodes/node-1", {"metadata": {"labels": {"zone": "other"}}})
    same("the agent's ID", attest(w, s, kube.token("agent"))[0], agent)
    has("its selectors", s.cli("agent", "show", "-spiffeID", agent), "agent_node_label:zone:other")

    def codes():
        return [mesh.ask(s, token)[1] for token in tokens]
    kube.pod("elsewhere", "node-2", "web", "production")
    tokens = [mesh.token(), mesh.token(pod=None), mesh.token("elsewhere")]  # a VM has the second kind
    same("before the ban", codes(), [0, 0, 0])
    for _ in range(2):  # the second time, the first token has the node's previous UID
        banned = attest(w, s, kube.token("agent"), "by_pod")[0]
        s.cli("agent", "ban", "-spiffeID", banned)
        same("during the ban", codes(), [REFUSED[0], 0, 0])
        kube.delete_pod("agent")
        kube.pod("agent")
        same("after the agent's pod was replaced", codes(), [REFUSED[0], 0, 0])
        s.cli("agent", "evict", "-spiffeID", banned)
        same("after the ban", codes(), [0, 0, 0])
        kube.call("DELETE", CORE + "nodes/node-1")
        kube.call("POST", CORE + "nodes", {"metadata": {"name": "node-1"}})
