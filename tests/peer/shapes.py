# SPDX-License-Identifier: Apache-2.0
"""The part "shapes" of bench: each shape of data at two sizes, which are ten times apart.

The shapes are defined in tests/e2e/lib/data_shapes.py. This module adds the two that need running agents. An
operation's cost is the CPU time of the server's processes and of the command. Signing and syncing are also compared
with SPIRE, which starts from an export of the same state.
"""
import dataclasses
import functools
import itertools
import json
import os
import pathlib
import resource
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from unittest import mock

import lib
import loopguard
from crowd import NO_LIMITS, at, load, program
from data_shapes import ENTRIES_OF_AGENT, SHAPES, Machine, Operation, Shape, workloads
from measure import text
from named_figures import emit
from sized_server import SizedServer, entry, spiffe_id

TREFOIL, BEFORE, SPIRE = "Trefoil", "before", "SPIRE"
GROWTH_GOAL, SHARE_GOAL, TURN_GOAL_MS = 2, 0.5, 20
SIZES = {"small": 1, "large": 10}
PAUSE_S, TAIL_S = 0.02, 0.003  # before an operation, and for the work that follows its response
LOADS = {"x509": ("X509-SVID", "svid"), "jwt": ("JWT-SVID", "jwt"), "sync": ("sync", "sync", "-mode", "steady")}
REAL_AGENTS, SYNC_INTERVAL_S = 8, 5

Figures = dict[str, float]


@dataclasses.dataclass
class Bench:
    """`before` and `spire` are the programs to compare with, if any. `rounds`, `row` and `share` come from bench."""
    name: str
    world: lib.World
    quick: bool
    before: str | None
    spire: str | None
    rounds: Callable[[dict, Callable], dict]
    row: Callable[..., None]
    share: Callable[[float], float]

    def sizes(self, smaller: int) -> dict[str, int]:
        return {size: max(2, smaller // 10 if self.quick else smaller) * factor for size, factor in SIZES.items()}

    def programs(self) -> dict[str, str]:
        return {TREFOIL: lib.SERVER, **({BEFORE: self.before} if self.before else {})}

    def show_growth(self, name: str, what: str, got: dict[tuple[str, str], Figures], key: str) -> None:
        """`got` has the milliseconds for each program and size."""
        def span(side: str) -> str:
            return "%s to %s ms" % tuple(text(got[side, size][key]) for size in SIZES)
        prefix = "%s.%s." % (self.name, "_".join(name.replace("-", " ").split()))
        for size in SIZES:
            emit(prefix + size + "_ms", got[TREFOIL, size][key])
        growth = {side: {key: got[side, "large"][key] / got[side, "small"][key]} for side in self.programs()}
        spans = span(TREFOIL) + (" (before: %s)" % span(BEFORE) if self.before else "")
        self.row(prefix + "growth", "%s: %s, %s, growth" % (self.name, what, spans), growth, key, GROWTH_GOAL)

    def show_share(self, name: str, what: str, got: dict[str, Figures], key: str) -> None:
        self.row("%s.%s" % (self.name, name), "%s: %s" % (self.name, what), got, key, self.share(SHARE_GOAL))


def cpu_ms(process: lib.Process) -> float:
    """Includes the descendants. It reads their CPU clocks, because /proc counts in steps of 10 ms."""
    pids = process.child.pid, *lib.descendants(process.child.pid)
    return 1000 * sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)  # as clock_getcpuclockid(3) does


def commands_ms() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return 1000 * (usage.ru_utime + usage.ru_stime)


def cost_ms(server: lib.Server, operation: Operation) -> float:
    operation.before()
    time.sleep(PAUSE_S)
    began = cpu_ms(server) + commands_ms()
    operation.run()
    time.sleep(TAIL_S)
    used = cpu_ms(server) + commands_ms() - began
    operation.after()
    return used / operation.objects


def spire_copy(s: SizedServer, binary: str) -> lib.Server:
    """Starts SPIRE with the same entries, agents and CA. Its own API would take minutes to create them."""
    name = s.name + "-spire"
    copy, snapshot = s.world.server(name, NO_LIMITS, home=name, binary=binary), "%s/%s.snapshot" % (s.world.dir, name)
    s.server.cli("snapshot", "save", snapshot)
    os.makedirs(copy.data)
    shutil.copy(s.server.data + "/keys.json", copy.data)
    lib.tool(lib.SERVER, "snapshot", "restore", snapshot, "-dataDir", copy.data)
    lib.tool(lib.SERVER, "export", "spire", "-config", copy.conf)
    copy.argv += ["-logLevel", "ERROR"]
    return copy.start(120)


def give_to_load_tool(server: lib.Server, s: SizedServer, machine: Machine) -> None:
    folder = pathlib.Path(server.data + "-agents")
    folder.mkdir()
    (folder / "000000.pem").write_text("".join(pathlib.Path(path).read_text() for path in s.credentials(machine)))


def compare_loads(bench: Bench, servers: dict[str, lib.Server], size: str, state: str) -> None:
    def costs(server: lib.Server) -> Figures:
        return {name: load(*words, *at(server), "-c", 8, "-d", "50ms" if bench.quick else "200ms")[0]["cpu_us"]
                for name, (_, *words) in LOADS.items()}
    got = bench.rounds(servers, costs)
    for name, (what, *_) in LOADS.items():
        bench.show_share("%s.%s_us" % (name, size), "%s with %s, CPU us" % (what, state), got, name)


def measure_shape(shape: Shape, bench: Bench) -> None:
    def costs(key: tuple[str, str]) -> Figures:
        return {name: cost_ms(servers[key].server, op) for name, op in states[key].operations.items()}
    sizes = bench.sizes(shape.bench_size)
    servers = {(side, size): SizedServer(bench.world, "%s-%s" % (side.lower(), size), binary)
               for side, binary in bench.programs().items() for size in sizes}
    states = {(side, size): shape.fill(s, sizes[size]) for (side, size), s in servers.items()}
    for key in servers:
        costs(key)  # the first use of a statement or a page costs more
    got = bench.rounds({key: key for key in servers}, costs)
    for name, operation in states[TREFOIL, "large"].operations.items():
        bench.show_growth(name, name + (", for each object" if operation.objects > 1 else ""), got, name)
    for size, n in sizes.items():
        if not (machine := states[TREFOIL, size].machine):
            return
        sides = {side: servers[side, size].server for side in bench.programs()}
        for side, server in sides.items():
            give_to_load_tool(server, servers[side, size], states[side, size].machine)
        if bench.spire:
            sides[SPIRE] = spire_copy(servers[TREFOIL, size], bench.spire)
            give_to_load_tool(sides[SPIRE], servers[TREFOIL, size], machine)
        compare_loads(bench, sides, size, "%s %s" % (text(n), shape.unit))
        for server in sides.values():
            server.kill()


class Installation:
    """A server with real agents that share one alias. They sync at the default interval."""

    def __init__(self, server: lib.Server, agent_binary: str, n_agents: int):
        self.server, self.agents = server, []
        for i in range(n_agents):
            agent = server.world.agent(server, "%s-agent%d" % (server.name, i), binary=agent_binary)
            conf = pathlib.Path(agent.conf)
            conf.write_text(conf.read_text().replace('sync_interval = "1s"', "").replace('"DEBUG"', '"ERROR"'))
            token = server.call("Agent.CreateJoinToken", {"ttl": 600, "agent_id": spiffe_id("/host/web")})
            self.agents.append(agent.start(token["value"]))

    def used_ms(self) -> tuple[float, float]:
        return cpu_ms(self.server), sum(map(cpu_ms, self.agents))


def real_agents(bench: Bench) -> None:
    """One new entry each second below a parent of many. All installations of one size run at the same time."""
    def installations(size: str, n: int) -> dict[str, Installation]:
        def filled(name: str, binary: str) -> SizedServer:
            s = SizedServer(bench.world, "%s-%s" % (name.lower(), size), binary)
            s.start()
            # Without this attribute, each agent would begin with a thousand signatures.
            s.create(dict(e, additional_attributes={"disable_x509_svid_prefetch": True})
                     for e in workloads("/host/web", n))
            return s
        pairs = {TREFOIL: (filled(TREFOIL, lib.SERVER).server, lib.OUR_AGENT)}
        if bench.before:
            pairs[BEFORE] = filled(BEFORE, bench.before).server, lib.OUR_AGENT
        if bench.spire:
            s = filled("mixed", lib.SERVER)
            pairs["mixed"] = s.server, lib.STOCK_AGENT
            pairs[SPIRE] = spire_copy(s, bench.spire), lib.STOCK_AGENT
        return {name: Installation(*pair, 2 if bench.quick else REAL_AGENTS) for name, pair in pairs.items()}

    def changes(sides: dict[str, Installation]) -> dict[tuple[str, str], float]:
        began = {name: side.used_ms() for name, side in sides.items()}
        for _ in range(SYNC_INTERVAL_S):
            new, due = entry("/new%d" % next(numbers), "/host/web", "unix:uid:1"), time.monotonic() + 1
            for side in sides.values():
                side.server.call("Entry.BatchCreateEntry", {"entries": [new]})
            time.sleep(max(0, due - time.monotonic()))
        return {(name, who): (after - before) / SYNC_INTERVAL_S for name, side in sides.items()
                for who, before, after in zip(("server", "agents"), began[name], side.used_ms())}
    numbers, got = itertools.count(), {}
    for size, n in bench.sizes(500).items():
        sides = installations(size, n)
        medians = bench.rounds({size: sides}, changes)[size]
        for name, side in sides.items():
            got[name, size] = {who: medians[name, who] for who in ("server", "agents")}
            for process in side.server, *side.agents:
                process.kill()
        peer = {name: got[name, size] for name in (BEFORE, SPIRE) if name in sides}
        for agent, name in ("trefoil-agent", TREFOIL), ("spire-agent", "mixed"):
            if name in sides:
                what = "a change each second among %s entries, %d of %s, the server's CPU ms a second" % (
                    text(n), len(sides[name].agents), agent)
                bench.show_share("%s.%s_ms" % (agent, size), what, {TREFOIL: got[name, size], **peer}, "server")
    for who in "server", "agents":
        bench.show_growth(who, "one change, at the " + who, got, who)


class Rotation:
    """A server with simulated agents, which replace all their SVIDs in each rotation."""

    def __init__(self, s: SizedServer, n: int):
        self.s, self.n, server = s, n, s.start()
        load("attest", *at(server), "-n", n, "-c", 8)
        load("seed", *at(server), "-parents", n, "-n", n * ENTRIES_OF_AGENT)
        self.simulator = subprocess.Popen([program(), "simulate", *at(server), "-d", "1h"], stdin=subprocess.PIPE,
                                          stdout=subprocess.PIPE, text=True)
        s.world.children.append(self.simulator)
        self.send("start")
        self.await_agents(n * ENTRIES_OF_AGENT)

    def send(self, command: str) -> dict:
        print(command, file=self.simulator.stdin, flush=True)
        return json.loads(self.simulator.stdout.readline())

    def await_agents(self, signed: int) -> None:
        lib.until("the agents have their SVIDs",
                  lambda: (line := self.send("report"))["settled"] == self.n and line["signed"] >= signed, 120)

    def rotate(self) -> None:
        signed = self.send("report")["signed"]
        self.s.command("ca", "rotate", "-bundleWait", "0s", "-svidWait", "0s", "-yes")()
        self.await_agents(signed + self.n * (ENTRIES_OF_AGENT + 1))


def ca_rotate(bench: Bench) -> None:
    rotations = {(side, size): Rotation(SizedServer(bench.world, "%s-%s" % (side.lower(), size), binary), n)
                 for side, binary in bench.programs().items() for size, n in bench.sizes(100).items()}
    got = bench.rounds(rotations, lambda r: {"ms": cost_ms(r.s.server, Operation(r.rotate, r.n))})
    bench.show_growth("agent", "a whole rotation, for each agent with ten entries", got, "ms")


def turns(bench: Bench) -> None:
    """Fills each shape at its larger size, and runs its operations under the loop guard."""
    with mock.patch.object(lib, "GUARD_LOOPS", True), mock.patch.dict(os.environ, LOOP_GUARD_TURN_MS=str(TURN_GOAL_MS)):
        for name, shape in SHAPES.items():
            s = SizedServer(bench.world, name)
            for operation in shape.fill(s, bench.sizes(shape.bench_size)["large"]).operations.values():
                cost_ms(s.server, operation)
            found = loopguard.long_turns(s.server.log())
            s.server.kill()
            bench.row("turns." + name, "%s: turns of an event loop above %d ms" % (name, TURN_GOAL_MS),
                      {TREFOIL: {"n": len(found)}}, "n", 0)
            for turn in found:
                print(turn.ms, "ms in", turn.thread, loopguard.backtrace(turn.program, turn.addresses), file=sys.stderr)


PARTS: dict[str, Callable[[Bench], None]] = {
    **{name: functools.partial(measure_shape, shape) for name, shape in SHAPES.items()},
    "real-agents": real_agents,
    "ca-rotate": ca_rotate,
    "turns": turns,
}
