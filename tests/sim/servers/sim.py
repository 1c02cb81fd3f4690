# SPDX-License-Identifier: Apache-2.0
"""A cluster of real servers in a simulated world, seen from its driver: an ordinary program that has the baton like any other (world.h).

time.sleep and time.monotonic are the world's, so all of tests/e2e/lib works here as it stands: lib.until, cluster.Cluster, cluster.Load. What is new is
that nothing happens while the driver does not wait, and that it may cut, pause, kill and set clocks at any moment between two steps.
"""
import ctypes, glob, json, os, random, signal, sqlite3, ssl, struct, subprocess, sys, threading, time, uuid

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "..", "e2e", "lib"))
sys.dont_write_bytecode = True
import cluster, lib, wire
from cluster import Cluster, Load, entries, same_entries
from lib import TD, Fail, answer, check, same

OK, INVALID, DENIED, UNAVAILABLE = 0, 3, 7, 14
MS, SECOND, PAGE = 1000000, 1000000000, 4096
NAME = os.path.basename(lib.SERVER)

world = ctypes.PyDLL(None)
for name in ("sim_now", "sim_trace", "sim_switches"):
    getattr(world, name).restype = ctypes.c_uint64
    getattr(world, name).argtypes = []
world.sim_network.argtypes = world.sim_disk.argtypes = [ctypes.c_uint64, ctypes.c_uint64]
world.sim_wall.argtypes = [ctypes.c_int, ctypes.c_int64]


class Popen(subprocess.Popen):
    """Children are born into the world; SIM_NODE says which machine they are on."""

    def __init__(self, *args, env=None, **more):
        env = dict(env or os.environ)
        number, pid = world.sim_spawn(int(env.get("SIM_NODE", "0"))), 0
        try:
            super().__init__(*args, env=dict(env, SIM_PROCESS=str(number)), **more)
            pid = self.pid
        finally:
            world.sim_adopt(number, pid)


subprocess.Popen = Popen
# The world simulates waitpid, but no process descriptors, which Python 3.15 prefers for a wait with a timeout.
subprocess._CAN_USE_PIDFD_OPEN = False


def read_schema():
    """The messages of the Cluster service, for wire.py: tests/golden/schema.txt has SPIRE's."""
    kinds, message = {"uint32": "uint64"}, None
    with open(os.path.join(lib.ROOT, "src/proto/cluster.proto")) as f:
        lines = [line.split("//")[0].strip(" \t\n;") for line in f]
    for words in (line.split() for line in lines):
        if words[:1] == ["message"]:
            message = wire.MESSAGES["cluster." + words[1]] = []
        elif message is not None and len(words) > 3 and words[-2] == "=":
            kind = kinds.get(words[-4], words[-4])
            kind = "cluster." + kind if kind[0].isupper() else kind
            message.append((int(words[-1]), words[-3], "[]" + kind if words[0] == "repeated" else kind))
    for method, request, response in (("Status", "StatusRequest", "Status"), ("Token", "TokenRequest", "TokenAnswer"),
                                      ("Transfer", "TransferRequest", "Transferred"),
                                      ("Remove", "RemoveRequest", "Removed"), ("Promote", "PromoteRequest", "Member"),
                                      ("Demote", "DemoteRequest", "Member"),
                                      ("RotateKey", "RotateKeyRequest", "KeyRotated")):
        path = "%s.cluster.v1.Cluster/%s" % (NAME, method)
        wire.METHODS["Cluster." + method] = (path, "cluster.Cluster" + request, "cluster.Cluster" + response)


def whole(message, value):
    """With the fields that are not on the wire: zero, empty, false."""
    out = {}
    for _, field, kind in wire.MESSAGES[message]:
        if kind.startswith("[]"):
            out[field] = [whole(kind[2:], item) if kind[2:] in wire.MESSAGES else item for item in value.get(field, [])]
        else:
            out[field] = value.get(field, {"string": "", "bool": False}.get(kind, 0))
    return out


class Node(cluster.Node):
    """Asked over its socket: a process of the CLI for each question takes longer than all the servers do."""
    number = 0
    role, flags = "voter", ()  # for changes.py, and the flags of each start
    may_exit = False  # it is joining or leaving

    def __init__(self, sim, name, env=None, **more):
        self.number, self.meant_to_run = len(sim.servers) + 1, False
        env = env(name) if callable(env) else env
        # The simulated world does not schedule forked processes.
        more["server"] = more.get("server", "") + "\nconfinement = false\nkey_process = false"
        self.undo = os.path.join(sim.dir, name + ".undo")
        super().__init__(sim, name, env=dict(env or {}, SIM_NODE=str(self.number), SIM_UNDO=self.undo, SIM_DATA="%s/%s/data/" % (sim.dir, name)), **more)

    def spawn(self, *flags):
        self.meant_to_run = True
        return super().spawn(*flags or self.flags)

    def kill(self):
        self.meant_to_run = False
        super().kill()

    def stop(self, seconds=60):
        self.meant_to_run = False
        return super().stop(seconds)

    def await_log_thread(self):
        """Does not wait. The kernel's state of a thread depends on the real scheduler, so a seed would not replay."""

    def status(self):
        got = whole("cluster.ClusterStatus", self.call("Cluster.Status"))
        self.world.note_leader(self, got)
        return got

    def token(self, *more):
        return super().token(*more) if more else self.call("Cluster.Token")["token"]


def unsynced(path):
    """What disk.c has noted and no sync has covered -> {inode: [(size before, place, length, bytes before), ...]}"""
    found = {}
    with open(path, "rb") as f:
        log = memoryview(f.read())
    at = 0
    while at < len(log):
        sync, inode, size, place, length = struct.unpack_from("=5Q", log, at)
        if sync:
            found[inode] = [r for r in found.get(inode, []) if r[0] >= place]
            at += 40
            continue
        kept = max(0, min(place + length, size) - place)
        found.setdefault(inode, []).append((at, size, place, length, log[at + 40:at + 40 + kept]))
        at += 40 + kept
    return {inode: [r[1:] for r in records] for inode, records in found.items() if records}


def take_back(path, records, dice):
    """Of each page some first writes have reached the disk, and the others have not."""
    reached, mood = {}, dice.choice(["none", "all", "some"])
    for _, place, length, _ in records:
        for page in range(place // PAGE, (place + length + PAGE - 1) // PAGE):
            reached[page] = reached.get(page, 0) + 1
    left = dict(reached)
    for page, n in reached.items():
        reached[page] = {"none": 0, "all": n, "some": dice.randint(0, n)}[mood]
    with open(path, "r+b") as f:
        for size, place, length, before in reversed(records):
            for page in range(place // PAGE, (place + length + PAGE - 1) // PAGE):
                left[page] -= 1
                if left[page] >= reached[page]:
                    begin, end = max(place, page * PAGE), min(place + length, (page + 1) * PAGE)
                    f.seek(begin)
                    f.write(bytes(before[begin - place:end - place]).ljust(end - begin, b"\0"))
        if mood == "none":
            f.truncate(records[0][0])


class Call(threading.Thread):
    """A call on its way. `code` is None until it has an answer; -1: the connection broke. id: its request id."""

    def __init__(self, node, method, request, who=None, id=None):
        super().__init__(daemon=True)
        self.node, self.method, self.request, self.who = node, method, request, who
        self.metadata = [(NAME + "-request-id", id)] if id else []
        self.code, self.text, self.answer, self.trailers = None, "", None, {}
        self.start()

    def run(self):
        try:
            link = self.node.link(self.who, timeout=60)
            answers, code, self.text, _ = link.call(self.method, [self.request], self.metadata)
            self.answer, self.trailers, self.code = answers[0] if answers else None, link.headers, code
            link.close()
        except (OSError, ValueError, IndexError) as e:
            self.text, self.code = str(e), -1

    def wait(self, seconds):
        """-> its code; None: it has no answer within that time"""
        self.join(seconds)
        return self.code

    def done(self):
        return self.code is not None


def new_entry(path, parent="/node/0"):
    return {"entries": [{"spiffe_id": {"trust_domain": TD, "path": path}, "parent_id": {"trust_domain": TD, "path": parent},
                         "selectors": [{"type": "unix", "value": "uid:1"}]}]}


class Sim(lib.World):
    """dice: what a scenario decides by."""

    def __init__(self, seed, verbose=False):
        super().__init__()
        self.dice, self.verbose, self.leaders, self.cluster = random.Random(seed), verbose, {}, None
        self.cuts, self.paused, self.clocks = False, set(), set()
        cluster.Node = Node

    def say(self, text, *more):
        now = time.monotonic()  # reading the clock advances it, and -v must not change the run
        if self.verbose:
            print("%12.6f %s" % (now - 1000, text % more), flush=True)

    def form(self, n=3, **more):
        """A cluster whose members all hear one leader."""
        self.cluster = Cluster(self, n, **more)
        self.leader()
        return self.cluster

    # --- time
    def run(self, seconds):
        time.sleep(seconds)

    def until(self, what, condition, seconds, every=0.05):
        end = time.monotonic() + seconds
        while not condition():
            check(time.monotonic() < end, "%s: not within %g simulated seconds" % (what, seconds))
            time.sleep(every)

    # --- who leads
    def note_leader(self, node, status):
        """One leader a term, by what each says of itself. (A follower names the one before until it has heard the new one.)"""
        if (status["term"], status["leader"]) != getattr(node, "said", None):
            node.said = status["term"], status["leader"]
            self.say("%s: term %d, leader '%s'", node.name, *node.said)
        if status["leader"] == node.name:
            first = self.leaders.setdefault(status["term"], status["leader"])
            same("%s: leader of term %d" % (node.name, status["term"]), status["leader"], first)

    def leader(self, seconds=30, among=None):
        nodes, found = among or self.cluster.up(), []

        def agreed():
            try:
                names = {n.status()["leader"] for n in nodes}
            except (OSError, Fail):
                return False
            found[:] = [n for n in nodes if {n.name} == names]
            return found
        self.until("all hear one leader", agreed, seconds)
        return found[0]

    def followers(self):
        leader = self.leader()
        return [n for n in self.cluster.up() if n is not leader]

    # --- faults
    def cut(self, a, b, one_way=False):
        """What a sends to b does not arrive, and the other way round."""
        self.cuts = True
        self.say("cut %s %s %s", a.name, "->" if one_way else "<->", b.name)
        world.sim_cut(a.number, b.number, 1)
        if not one_way:
            world.sim_cut(b.number, a.number, 1)

    def cut_off(self, node):
        for n in self.cluster.nodes:
            if n is not node:
                self.cut(node, n)

    def heal(self):
        if self.cuts:
            self.say("heal")
        self.cuts = False
        for a in range(16):
            for b in range(16):
                world.sim_cut(a, b, 0)

    def pause(self, node):
        self.say("pause %s", node.name)
        self.paused.add(node)
        os.kill(node.pid, signal.SIGSTOP)

    def go_on(self, node):
        self.say("%s goes on", node.name)
        self.paused.discard(node)
        os.kill(node.pid, signal.SIGCONT)

    def kill(self, *nodes):
        """kill -9, all at one moment."""
        self.say("kill %s", " ".join(n.name for n in nodes))
        for n in nodes:
            self.paused.discard(n)
            n.kill()

    def power_cut(self, *nodes):
        """kill -9, and what they had not synced is gone, or a part of it."""
        self.kill(*nodes)
        for n in nodes:
            files = {os.stat(p).st_ino: p for p in glob.glob(n.data + "/**", recursive=True) if os.path.isfile(p)}
            for inode, records in unsynced(n.undo).items():
                if inode in files:
                    take_back(files[inode], records, self.dice)
            os.truncate(n.undo, 0)
        self.say("the power was cut")

    def start(self, node, *flags):
        """It begins; nobody waits for it."""
        self.say("start %s", node.name)
        node.spawn(*flags)

    def clock(self, node, seconds):
        """Its wall clock is off by so much."""
        self.say("clock of %s: %+g s", node.name, seconds)
        (self.clocks.add if seconds else self.clocks.discard)(node)
        world.sim_wall(node.number, int(seconds * SECOND))

    # --- the end
    def revive(self):
        """Heals all faults, and starts the nodes that are down."""
        self.heal()
        for n in self.cluster.nodes:
            if n in self.clocks:
                self.clock(n, 0)
            if n in self.paused:
                self.go_on(n)
            if not n.alive():
                check(n.may_exit or not n.meant_to_run,
                      lambda: "%s exited unexpectedly: %s\n%s" % (n.name, n.child.returncode, n.log()[-1500:]))
                n.spawn()

    def recover(self):
        """No fault is left, and all nodes run."""
        self.revive()
        for n in self.cluster.nodes:
            self.until("%s listens" % n.name, n.listens, 90)
        self.leader(60)

    def judge(self, want=None):
        """All nodes are equal, and hold what was acknowledged, once."""
        nodes = self.cluster.nodes
        self.recover()
        self.cluster.settle()
        if want is not None:
            same_entries(nodes, want)
        for _ in range(3):  # a background write can be applied on only some nodes when they are killed
            self.until("all nodes stand at one revision", lambda: len({n.status()["revision"] for n in nodes}) == 1,
                       60, every=0.011)
            self.kill(*nodes)
            states = {n.name: self.state(n) for n in nodes}
            indexes = {index for index, _ in states.values()}
            check(len(set(states.values())) == len(indexes), "the states differ at one index: %s" % states)
            if len(indexes) == 1:
                break
            self.recover()
        check(len(set(states.values())) == 1, "the states differ: %s" % states)
        self.find_reports()

    def state(self, node):
        """-> the applied index and the digest in its state file"""
        path = max(glob.glob(node.data + "/state*.db"), key=lambda p: int("0" + "".join(c for c in os.path.basename(p) if c.isdigit())))
        link = sqlite3.connect(path)
        applied, digest = link.execute("SELECT applied, digest FROM meta").fetchone()
        link.close()
        return applied, digest.hex()

    def find_reports(self):
        super().find_reports()
        for n in self.servers:
            for words in ("level=fatal", "level=panic", "claims to be the leader in this leader's term",
                          "state diverged from the majority", "Member states have diverged",
                          "its address has changed"):  # an old row has closed a working connection
                lines = (line for line in n.log().splitlines() if words in line)
                line = next((line for line in lines if not (n.may_exit and "no longer a member" in line)), None)
                check(line is None, "%s: %s" % (n.name, line))


world.sim_seed_openssl()
lib.SLOW = 1
read_schema()


def urandom(size):
    buffer = ctypes.create_string_buffer(size)
    world.getrandom(buffer, ctypes.c_size_t(size), 0)
    return buffer.raw


# A Python that was built for an old glibc makes the system call itself, so the world would not supply the bytes.
os.urandom = urandom
random.seed(urandom(16))
