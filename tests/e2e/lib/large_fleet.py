# SPDX-License-Identifier: Apache-2.0
"""A cluster with a fleet of simulated agents that stay connected (`load simulate`), and what can happen to it."""
import collections
import concurrent.futures
import contextlib
import itertools
import json
import math
import os
import resource
import subprocess
import sys
import threading
import time
import uuid

import lib
from cluster import Cluster
from crowd import NO_LIMITS, at, load, p99, program
from lib import TD, check, until
from logins import Laptop

ENTRIES = 10  # of each agent
HALF_LIFE_S = 1800
ALWAYS_REPLACED = 900  # as in src/api/conn_age.c
GAP_MS, EXPECTED_MAX, AWAY_MAX = 20, 32, 64  # as in src/api/handlers/news_pace.c
URGENT_EVERY = 100  # agents, of which one returns with an SVID that expires soon
GAUGES = "settled", "caught_up", "urgent_caught_up"
LONGEST_S = 1800  # of one phase


def cpu_seconds(process):
    """With the key process. The clock's number is the one that clock_getcpuclockid(3) returns."""
    main = process.child.pid
    return sum(time.clock_gettime((~pid << 3) | 2) for pid in [main, *lib.descendants(main)])


class Administrator:
    """Runs everyday commands in turn, and records how long each takes."""

    def __init__(self, cli, pause_s):
        self.cli, self.pause_s, self.stop = cli, pause_s, threading.Event()
        self.seconds, self.failures = collections.defaultdict(list), []

    def timed(self, name, *flags):
        began = time.monotonic()
        status, out, err = self.cli(*name.split(), *flags, code=None)
        self.seconds[name].append(time.monotonic() - began)
        if os.environ.get("VERBOSE") and self.seconds[name][-1] > 0.7:
            print("at %.1f, %s took %.2f s (%s)" % (began, name, self.seconds[name][-1], self.cli.__qualname__),
                  file=sys.stderr, flush=True)
        if status != 0 and (name != "status" or not out):  # `status` also fails to report a problem
            self.failures.append("%s: %s" % (name, err.strip()))
        self.stop.wait(self.pause_s)

    def work(self, agent_id, banned_id):
        while not self.seconds or not self.stop.is_set():
            entry = uuid.uuid4().hex
            self.timed("entry create", "-entryID", entry, "-spiffeID", "spiffe://%s/%s" % (TD, entry),
                       "-parentID", "spiffe://%s/admin" % TD, "-selector", "unix:uid:1")
            self.timed("entry show", "-parentID", agent_id)
            self.timed("entry count")
            self.timed("entry delete", "-entryID", entry)
            self.timed("agent show", "-spiffeID", agent_id)
            self.timed("agent count")
            self.timed("agent ban", "-spiffeID", banned_id)
            self.timed("status")

    def longest(self):
        return max((max(seconds), name) for name, seconds in self.seconds.items())


class LargeFleet:
    """Three voters, and `agents` agents with ten entries each.

    A process needs a file descriptor for each connection. If the hard limit does not let three nodes hold all agents,
    signers take the rest: they store and serve the same state, but do not vote. Each member then chooses its
    intervals as if it held a third of the agents, so the agents behave as they would with three nodes."""

    def __init__(self, world, agents, pause_s=0.25):
        per_process = resource.getrlimit(resource.RLIMIT_NOFILE)[1] * 3 // 4
        members = max(3, math.ceil(agents / per_process))
        limits = "news.least_agents=%d,conn.always_replaced=%d" % (agents // 3, ALWAYS_REPLACED * 3 // members)
        # The pacing assumes that a member has its own cores. Here, all members and agents share them.
        limits += ",news.gap_ms=%d,news.expected=%d,news.away=%d" % (GAP_MS * 2 * members, EXPECTED_MAX // members,
                                                                     AWAY_MAX // members)
        self.world, self.n, self.pause_s, self.simulators = world, agents, pause_s, []
        self.cluster = Cluster(world, log="WARN", metrics=True, env={"TREFOIL_SET": limits})
        self.nodes = self.cluster.nodes
        load("attest", *at(*self.nodes), "-n", agents, "-c", 48)
        load("seed", *at(*self.nodes), "-parents", agents, "-n", agents * ENTRIES, "-batch", 500, "-c", 4)
        while len(self.nodes) < members:
            self.cluster.add("-join", self.nodes[0].token("-signer"))
        self.laptop = Laptop(world).login(self.nodes[0])
        first = self.nodes[0].call("Agent.ListAgents", {"page_size": 1})["agents"][0]
        self.agent_id = "spiffe://%s%s" % (TD, first["id"]["path"])
        _, self.banned_id = world.attest(self.nodes[0], "banned")
        for node in self.nodes:
            with open(node.conf) as f:
                world.write(node.conf, f.read().replace(NO_LIMITS, ""))
            node.argv = ["nice", "-n", "5", *node.argv]  # real agents do not wait for the servers' cores
        self.cluster.settle()
        self.restart()
        each = math.ceil(agents / math.ceil(agents / per_process))
        for first in range(0, agents, each):
            self.add_simulator(first, each)

    def add_simulator(self, first, count):
        argv = [program(), "simulate", *at(*self.nodes), "-agent", str(first), "-agentcount", str(count),
                "-every", "20ms", "-d", "4h"]
        self.simulators.append(subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        self.world.children.append(self.simulators[-1])

    def tell(self, command, simulators=None):
        """Sends a command to the simulators, and returns their lines."""
        simulators = simulators or self.simulators
        for simulator in simulators:
            print(command, file=simulator.stdin, flush=True)
        lines = [simulator.stdout.readline() for simulator in simulators]
        check(all(lines), "a simulator has exited")
        return [json.loads(line) for line in lines]

    def totals(self):
        """The sums of the simulators' counters, and the servers' CPU time."""
        totals = collections.Counter(cpu_s=sum(map(cpu_seconds, self.cluster.up())), seconds=time.monotonic())
        for line in self.tell("report"):
            totals.update({"failed: " + text: n for text, n in line.pop("failures").items()})
            totals.update({key: value for key, value in line.items() if key != "cmd"})
        return totals

    def denials(self):
        """A real agent would have deleted its identity."""
        return sum(n for key, n in self.totals().items() if "PermissionDenied" in key)

    def await_agents(self, what, **least):
        """Until the simulators' counters have reached these values."""
        self.watch(what, lambda totals: all(totals[key] >= value for key, value in least.items()))

    def milestones(self, **goals):
        """Each goal is a counter and a value. Returns the seconds until each was reached."""
        def note(totals):
            for name, (key, value) in goals.items():
                if totals[key] >= value:
                    reached.setdefault(name, time.monotonic() - began)
            return len(reached) == len(goals)
        reached, began = {}, time.monotonic()
        self.watch("the agents return", note)
        return reached

    def watch(self, what, condition):
        def is_done():
            time.sleep(self.n / 200_000)  # frequent reports would take CPU time from a large fleet
            totals = self.totals()
            if os.environ.get("VERBOSE") and time.monotonic() > shown[0] + 5:
                shown[0] = time.monotonic()
                print(what, {key: round(value) for key, value in totals.items()}, file=sys.stderr, flush=True)
            return condition(totals)
        shown = [0]
        until(what, is_done, LONGEST_S / lib.PATIENCE)

    @contextlib.contextmanager
    def phase(self, administered=True):
        """Yields a dict. Afterwards it has what the counters have gained, and the administrators' longest waits."""
        admins = {"local": Administrator(self.nodes[1].cli, self.pause_s),
                  "login": Administrator(self.laptop.cli, self.pause_s)} if administered else {}
        before, result = self.totals(), {}
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            running = [pool.submit(admin.work, self.agent_id, self.banned_id) for admin in admins.values()]
            try:
                yield result
                after = self.totals()
            finally:
                for admin in admins.values():
                    admin.stop.set()
            for future in running:
                future.result()
        result.update({key: after[key] - before[key] for key in after if key not in GAUGES})
        result["admin_failures"] = [text for admin in admins.values() for text in admin.failures]
        for name, admin in admins.items():
            result[name + "_s"], result[name + "_command"] = admin.longest()
            times = sorted(itertools.chain(*admin.seconds.values()))
            result[name + "_p50_s"], result[name + "_p99_s"] = times[len(times) // 2], p99(times)

    def restart(self, while_down=lambda: None):
        for node in self.nodes:
            node.kill()
        while_down()
        for node in self.nodes:
            node.spawn()
        until("all nodes listen", lambda: all(node.listens() for node in self.nodes), 60)

    # --- the phases ---

    def start(self):
        self.cluster.leader(60)
        with self.phase() as result:
            self.tell("start")
            self.await_agents("the agents start", settled=self.n, signed=self.n * ENTRIES)
        return result

    def rest(self, seconds, renewing):
        """renewing: SVIDs become due at the rate of a fleet that has run for hours."""
        if renewing:
            self.tell("renew %d" % HALF_LIFE_S)
            time.sleep(1)  # the simulators wake all their agents
        with self.phase(administered=False) as result:
            time.sleep(seconds)  # the measurement
        return result

    def change_entries(self, n):
        """The milliseconds from the start of a create until the agent has the entry, and until it has the SVID."""
        with self.phase() as result:
            lines = [self.tell("probe %d" % math.ceil(n / len(self.simulators)), [one])[0] for one in self.simulators]
        for key in "delivered", "signed":
            times = sorted(ms for line in lines for ms in line[key + "_ms"])
            result.update({key + "_p50_ms": times[len(times) // 2], key + "_p99_ms": p99(times)})
        return result

    def search(self):
        """The seconds of the commands that search all entries or list all agents."""
        admin = Administrator(self.nodes[1].cli, 0)
        admin.timed("entry show", "-selector", "unix:uid:0")
        admin.timed("agent list")
        admin.timed("holders", "-serial", "ab" * 16)
        lib.same("failed commands", admin.failures, [])
        return {name: seconds for name, (seconds,) in admin.seconds.items()}

    def return_after_outage(self):
        """All nodes are killed. When they are back, every SVID of every agent is due."""
        self.tell("urgent %d" % URGENT_EVERY)
        self.restart(lambda: self.tell("renew 0"))
        with self.phase() as result:
            result.update(self.milestones(urgent_s=("urgent_caught_up", self.n // URGENT_EVERY),
                                          half_s=("caught_up", self.n // 2), all_s=("caught_up", self.n)))
        self.tell("urgent 0")
        self.await_agents("all agents are connected", settled=self.n)  # each reconnects to use its new SVID
        return result

    def poll(self, interval_s, seconds):
        """From now on, the agents make the calls of spire-agent with that sync_interval."""
        self.tell("poll %d" % interval_s)
        return self.observe(seconds)

    def observe(self, seconds):
        with self.phase() as result:
            time.sleep(seconds)  # the measurement
        return result

    def return_polling(self, interval_s, seconds=LONGEST_S):
        """Like return_after_outage, for at most `seconds`. The last agents back off for up to eight minutes."""
        def is_over(totals):
            if totals["seconds"] >= marks[-1]["seconds"] + interval_s:
                marks.append(totals)
            return totals["caught_up"] >= self.n or totals["seconds"] > marks[0]["seconds"] + seconds
        self.restart(lambda: (self.tell("renew 0"), self.tell("poll %d" % interval_s)))
        with self.phase() as result:
            marks = [self.totals()]
            self.watch("the agents return", is_over)
            done = [b["caught_up"] - a["caught_up"] for a, b in itertools.pairwise(marks)]
            result.update(least_done=min(done, default=0), most_done=max(done, default=0))
            result["done_percent"] = 100 * self.totals()["caught_up"] / self.n
        return result

    def rotate_cas(self):
        """The command waits for the agents, but not for workloads."""
        signed = self.totals()["signed"]
        with self.phase() as result:
            status, out, err = lib.run([lib.SERVER, "ca", "rotate", "-socketPath", self.nodes[0].sock, "-kind", "x509",
                                        "-bundleWait", "0s", "-svidWait", "0s", "-yes"], seconds=LONGEST_S)
            check(status == 0, "ca rotate: " + out + err)
            result["output"] = out + err
            self.await_agents("the agents see the revocation", settled=self.n, signed=signed + self.n * (ENTRIES + 1))
        return result
