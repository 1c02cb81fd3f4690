# SPDX-License-Identifier: Apache-2.0
"""Shapes of data, and the operations whose cost must not grow with the size of the state.

tests/peer/shapes.py measures their CPU time, and t_growth.py counts their work. A shape fills a server with n
objects, and returns its operations. They run in their order, and leave the state at about its former size.
"""
import dataclasses
import itertools
import time
from collections.abc import Callable

import apply_files
import backup_schedules
import issuers
import pod_certificates
from crowd import Link
from lib import TD, answer, free_port, same, until
from news import SYNC, Holder, name_of
from registrar import registrar
from sized_server import LABELS, Machine, SizedServer, entry

SERVER_PATH = "/spire/server"
UID = "unix:uid:1000"
ALL_NODES = "k8s_psat:cluster:demo"
ENTRIES_OF_AGENT = 10
# These check each agent that should have the entry.
ABOUT_HOLDERS = "holders", "entry delete"
# These walk all parents of an agent. Only the agent's own connection caches them.
WITH_WALK = "entry create", "entry edit", *ABOUT_HOLDERS


def nothing() -> None:
    pass


@dataclasses.dataclass
class Operation:
    """`objects` is the size of an operation's own job, such as the rows that it prints. Costs are divided by it.
    `before` and `after` are not measured."""
    run: Callable[[], object]
    objects: int = 1
    before: Callable[[], object] = nothing
    after: Callable[[], object] = nothing


@dataclasses.dataclass
class State:
    """`machine` is a typical agent of the shape, if SPIRE can serve the shape."""
    operations: dict[str, Operation]
    machine: Machine | None = None


@dataclasses.dataclass
class Shape:
    """The sizes are the smaller values of n, for the benchmark and for the tests. The larger ones are ten times as
    large. The operations in `linear` have to read all n objects."""
    fill: Callable[[SizedServer, int], State]
    unit: str
    bench_size: int
    test_size: int
    linear: tuple[str, ...]


SHAPES: dict[str, Shape] = {}


def shape(unit: str, bench_size: int, test_size: int, linear: tuple[str, ...] = ()) -> Callable:
    def register(fill: Callable[[SizedServer, int], State]) -> None:
        SHAPES[fill.__name__.replace("_", "-")] = Shape(fill, unit, bench_size, test_size, linear)
    return register


class Follower(Holder):
    """Makes the calls with which trefoil-agent follows its entries."""

    def __init__(self, link: Link):
        self.link, self.items = link, {}
        self.compare_all()

    def compare_all(self) -> None:
        while (reply := self.call(accepts_delta=True)).get("more"):
            pass
        self.digest, self.mark = reply["digest"], reply["news"]["mark"]

    def sync(self) -> None:
        reply = answer(self.link.call(SYNC, [{"digest": self.digest, "accepts_delta": True}]), SYNC)
        if reply.get("more"):
            return self.compare_all()
        changed = reply.get("items", [])
        outdated = {*reply.get("removed", []), *map(name_of, changed)}
        self.items = {key: item for key, item in self.items.items() if name_of(item) not in outdated}
        self.items.update((item["hash"], item) for item in changed)
        self.digest, self.mark = reply["digest"], reply["news"]["mark"]

    def has(self, entry_id: str) -> bool:
        return entry_id in map(name_of, self.items.values())

    def follow(self, entry_id: str, present: bool = True) -> None:
        while self.has(entry_id) != present:
            answer(self.link.call("News.Await", [{"mark": self.mark}]))
            self.sync()


def everyday(s: SizedServer, machine: Machine, parent: str, *flags: str) -> dict[str, Operation]:
    """The life of one entry below `parent`, which must lead to the machine. `flags` are for `entry create`."""
    agent, link = Follower(s.link(machine)), s.link(machine)
    return {
        "entry create": Operation(s.command("entry", "create", "-entryID", "new", "-spiffeID", "/new", "-parentID",
                                            parent, "-selector", UID, *flags)),
        "sync of the new entry": Operation(lambda: agent.follow("new")),
        "X509-SVID": Operation(lambda: s.sign(link, "new")),
        "JWT-SVID": Operation(lambda: answer(link.call("SVID.NewJWTSVID", [{"entry_id": "new", "audience": ["a"]}]))),
        "entry edit": Operation(s.command("entry", "edit", "/new", "-selector", UID, "-selector", "unix:gid:1000")),
        "entry show": Operation(s.command("entry", "show", "-spiffeID", "/new")),
        "explain": Operation(s.command("explain", "/new")),
        "holders": Operation(s.command("holders", "/new")),
        "entry delete": Operation(s.command("entry", "delete", "/new")),
        "sync of the deletion": Operation(lambda: agent.follow("new", present=False)),
    }


def agent_life(s: SizedServer) -> dict[str, Operation]:
    """The life of one agent, which the commands find by its name."""
    return {
        "attestation": Operation(lambda: s.attest_node("spare"), before=s.anonymous.reconnect),
        "agent show": Operation(s.command("agent", "show", "spare")),
        "agent ban": Operation(s.command("agent", "ban", "spare")),
        "agent evict": Operation(s.command("agent", "evict", "spare")),
    }


def attest_nodes(s: SizedServer, n: int) -> list[Machine]:
    return [s.attest_node("m%d" % i) for i in range(n)]


def workloads(parent: str, n: int, prefix: str = "/w") -> list[dict]:
    return [entry("%s%d" % (prefix, i), parent, "unix:uid:%d" % (100_000 + i)) for i in range(n)]


# --- shapes of entries and agents

@shape("agents with ten entries each", 200, 25)
def usual(s: SizedServer, n: int) -> State:
    """Half of the agents use join tokens. Each entry has a DNS name and a hint."""
    s.start(backup_schedules.block(s.world, folder=s.name + "-backups"))
    machines = [s.attest_node("m%d" % i) if i % 2 else s.attest_token("/host/m%d" % i) for i in range(n)]
    parents = [machine.path if i % 2 else "/host/m%d" % i for i, machine in enumerate(machines)]
    entries = ENTRIES_OF_AGENT * n
    s.create(entry("/w%d" % i, parents[i % n], "unix:uid:%d" % (100_000 + i), dns_names=["w%d.example.org" % i],
                   hint="w%d" % i) for i in range(entries))
    team = [apply_files.entry("team%d" % i, parent_id="spiffe://%s/host/m0" % TD) for i in range(5)]
    files = "-f", apply_files.entries_file(s.world, "team.json", team), "-set", "team"

    def delete_team() -> None:
        s.call("Entry.BatchDeleteEntry", {"ids": ["set.team." + e["entry_id"] for e in team]})
    return State({
        **everyday(s, machines[0], "m0", "-dns", "new.example.org", "-hint", "new"),
        **agent_life(s),
        "entry create -node": Operation(
            s.command("entry", "create", "-node", "-spiffeID", "/pool", "-selector", "k8s_psat:agent_node_name:m1"),
            after=s.command("entry", "delete", "/pool")),
        "entry show -hint": Operation(s.command("entry", "show", "-hint", "w1")),
        "agent list -selector": Operation(s.command("agent", "list", "-selector", "k8s_psat:agent_node_name:m1")),
        "history": Operation(s.command("history", "/w1")),
        "explain of an unknown ID": Operation(s.command("explain", "/unknown", codes=(1,))),
        "diff of five entries": Operation(s.command("diff", *files, codes=(3,))),
        "apply of five entries": Operation(s.command("apply", *files, "-yes"), after=delete_team),
        "backup": Operation(s.command("snapshot", "backup"), entries),
    }, machines[0])


@shape("agents with a node entry each", 200, 30)
def node_entries(s: SizedServer, n: int) -> State:
    """All machines run the same workload."""
    s.start()
    machines = attest_nodes(s, n)
    s.create(entry("/host/m%d" % i, SERVER_PATH, "k8s_psat:agent_node_name:m%d" % i) for i in range(n))
    s.create(entry("/web", "/host/m%d" % i, UID) for i in range(n))
    return State({
        **everyday(s, machines[0], "/host/m0"),
        **agent_life(s),
        "holders of the workload": Operation(s.command("holders", "/web"), n),
        "explain of the workload": Operation(s.command("explain", "/web", codes=(0, 1)), n),
    }, machines[0])


@shape("agents that share an alias", 200, 30, ("explain", *ABOUT_HOLDERS))  # they report the entry's use
def shared_alias(s: SizedServer, n: int) -> State:
    """Each join token gives the same alias, and each agent holds an SVID of the entry below it."""
    s.start()
    machines = [s.attest_token("/host/web") for _ in range(n)]
    held = entry("/app", "/host/web", UID, id="app")
    s.create([held])
    for machine in machines:
        link = s.link(machine)
        s.sign(link, "app")
        link.close()
    # A check looks for a connected agent in no particular order, and gives up after a few.
    s.connected = [Follower(s.link(machine)) for machine in machines[:300]]
    return State({
        **everyday(s, machines[-1], "/host/web"),
        "holders of the held entry": Operation(s.command("holders", "/app"), n),
        "entry delete of the held entry": Operation(s.command("entry", "delete", "/app"), n,
                                                    after=lambda: s.create([held])),
    }, machines[-1])


@shape("agents that match one node entry", 200, 120, ABOUT_HOLDERS)  # a command reads at most 200 of them
def node_pool(s: SizedServer, n: int) -> State:
    s.start()
    machines = attest_nodes(s, n)
    s.create([entry("/pool", SERVER_PATH, ALL_NODES), *workloads("/pool", ENTRIES_OF_AGENT)])
    return State({**everyday(s, machines[-1], "/pool"), **agent_life(s)}, machines[-1])


@shape("entries below one alias", 500, 256)
def wide_parent(s: SizedServer, n: int) -> State:
    s.start()
    machine = s.attest_token("/host/web")
    s.create(workloads("/host/web", n))
    return State(everyday(s, machine, "/host/web"), machine)


@shape("entries of one agent with expiry, hint and DNS name", 500, 256)
def rich_entries(s: SizedServer, n: int) -> State:
    s.start()
    machine, tomorrow = s.attest_node("m0"), int(time.time()) + 86400
    s.create(dict(e, expires_at=tomorrow + i, hint="w%d" % i, dns_names=["w%d.example.org" % i])
             for i, e in enumerate(workloads(machine.path, n)))
    flags = "-dns", "new.example.org", "-hint", "new", "-entryExpiry", str(tomorrow)
    return State(everyday(s, machine, machine.path, *flags), machine)


@shape("parents below one agent", 200, 128, WITH_WALK)
def many_parents(s: SizedServer, n: int) -> State:
    s.start()
    machine = s.attest_node("m0")
    s.create(workloads(machine.path, n, "/parent"))
    s.create(entry("/child%d" % i, "/parent%d" % i, "unix:gid:%d" % (100_000 + i)) for i in range(n))
    return State(everyday(s, machine, "/parent%d" % (n - 1)), machine)


@shape("aliases with one selector", 200, 128, WITH_WALK)
def many_aliases(s: SizedServer, n: int) -> State:
    s.start()
    machine = s.attest_node("m0")
    s.create(entry("/alias%d" % i, SERVER_PATH, ALL_NODES) for i in range(n))
    s.create(entry("/child%d" % i, "/alias%d" % i, "unix:gid:%d" % (100_000 + i)) for i in range(n))
    return State({**everyday(s, machine, "/alias%d" % (n - 1)), **agent_life(s)}, machine)


@shape("parents in a chain", 10, 5,
       (*WITH_WALK, "explain", "sync of the new entry", "sync of the deletion", "X509-SVID"))  # the entry adds a parent
def chain(s: SizedServer, n: int) -> State:
    s.start()
    machine = s.attest_node("m0")
    paths = [machine.path] + ["/link%d" % i for i in range(n)]
    s.create(entry(path, parent, "unix:gid:%d" % i) for i, (parent, path) in enumerate(itertools.pairwise(paths)))
    return State(everyday(s, machine, paths[-1]), machine)


@shape("agents with 100 selectors", 100, 60)  # a search counts at most 100 agents for each selector
def many_selectors(s: SizedServer, n: int) -> State:
    """All agents share the selectors. Each has a node entry with two of them and with its name."""
    s.start()
    s.kubernetes.labels = len(LABELS)
    machines = attest_nodes(s, n)
    labels = itertools.cycle("k8s_psat:agent_node_label:%s:on" % label for label in LABELS)
    s.create(entry("/host/m%d" % i, SERVER_PATH, next(labels), next(labels), "k8s_psat:agent_node_name:m%d" % i)
             for i in range(n))
    s.create(entry("/w%d" % i, "/host/m%d" % i, "unix:uid:%d" % (100_000 + i)) for i in range(n))
    return State({**everyday(s, machines[0], "/host/m0"), **agent_life(s)}, machines[0])


@shape("partners with ten entries each", 20, 5)
def partners(s: SizedServer, n: int) -> State:
    """The agent's entries federate with one partner."""
    s.start()
    machine, domains = s.attest_token("/host/m0"), ["partner%d.example" % i for i in range(n)]
    roots = s.call("Bundle.GetBundle", {})["x509_authorities"]
    s.call("Bundle.BatchSetFederatedBundle",
           {"bundle": [{"trust_domain": domain, "x509_authorities": roots} for domain in domains]})
    s.create(dict(e, federates_with=[domain]) for i, domain in enumerate(domains)
             for e in workloads("/host/m%d" % i, ENTRIES_OF_AGENT, "/p%d/w" % i))
    return State({
        **everyday(s, machine, "/host/m0", "-federatesWith", domains[0]),
        "entry show -federatesWith": Operation(s.command("entry", "show", "-federatesWith", domains[0])),
        "bundle list -id": Operation(s.command("bundle", "list", "-id", domains[0])),
        "federation status": Operation(s.command("federation", "status"), n),
    }, machine)


# --- features that SPIRE's server does not have

@shape("Kubernetes nodes with ten pods each", 200, 30)
def registrar_pods(s: SizedServer, n: int) -> State:
    """An operation lasts until the node's agent has the change."""
    kubernetes, numbers = s.kubernetes, itertools.count()
    for i in range(n):
        kubernetes.add_node("m%d" % i)
    for i in range(ENTRIES_OF_AGENT * n):
        kubernetes.pod("p%d" % i, node="m%d" % (i % n))
    s.start(registrar(demo=kubernetes.config))
    agent = Follower(s.link(attest_nodes(s, n)[0]))
    until("all pods have entries", lambda: s.call("Entry.CountEntries", {}).get("count") == ENTRIES_OF_AGENT * n, 60)
    new_nodes: list[tuple[str, Follower]] = []

    def add_pod(follower: Follower, node: str, uid: str) -> None:
        kubernetes.pod(uid, node=node, uid=uid)
        follower.follow("registrar.demo." + uid)

    def delete_pod() -> None:
        kubernetes.delete("new")
        agent.follow("registrar.demo.new", present=False)

    def attest_new_node() -> None:
        name = "new%d" % next(numbers)
        new_nodes.append((name, Follower(s.link(s.attest_node(name)))))

    def add_node() -> None:
        name, follower = new_nodes.pop()
        kubernetes.add_node(name)
        add_pod(follower, name, name)
    return State({
        "a new pod": Operation(lambda: add_pod(agent, "m0", "new")),
        "a deleted pod": Operation(delete_pod),
        "a new node with a pod": Operation(add_node, before=attest_new_node),
    })


@shape("Kubernetes nodes with an agent and an entry", 200, 50)
def pod_certificate(s: SizedServer, n: int) -> State:
    s.start(pod_certificates.block(s.kubernetes.config))
    attest_nodes(s, n)
    s.create(entry("/ns/prod/sa/" + ("w%d" % i if i else "web"), "/spire/pod_certificates/demo", "k8s:ns:prod")
             for i in range(n))
    numbers = itertools.count()

    def request() -> None:
        status = s.kubernetes.request_certificate("r%d" % next(numbers), "m0", s.csr)
        same("the answer", status["conditions"][0]["type"], "Issued")
    return State({"a Pod Certificate": Operation(request)})


@shape("rules of the token exchange", 1000, 100)
def exchange_rules(s: SizedServer, n: int) -> State:
    """All rules share one claim, and differ in another."""
    issuer, port = issuers.Issuer(s.world, s.name), free_port()
    s.start("exchange { %s }" % issuer.block(), issuers.endpoint(s.world, port)).web_port = port
    s.create(entry("/ci/%d" % i, "/spire/exchange/" + issuer.name, "oidc:repository_owner_id:4711",
                   "oidc:repository_id:%d" % i) for i in range(n))
    token, unknown = issuer.token(repository_id=str(n // 2)), issuer.token(repository_id="unknown")
    issuers.ready(s.server, token)
    return State({
        "an exchange": Operation(lambda: same("the status", issuers.x509(s.server, token)[0], 200)),
        "a denied exchange": Operation(lambda: same("the status", issuers.x509(s.server, unknown)[0], 403)),
    })
