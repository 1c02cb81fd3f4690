# SPDX-License-Identifier: Apache-2.0
"""What the end-to-end tests share: real processes in a folder of their own, ended by their pid, and waits with a deadline.

A test is a function with the mark @test; it gets a World: a fresh folder, free ports on 127.0.0.1, and all that it starts. When it ends, however
it ends, what it started is ended and the folder is removed. Children die with this process even if it is killed.
"""
import base64, collections, contextlib, functools, glob, json, os, pathlib, random, re, resource, shutil, signal, socket
import subprocess, sys, tempfile, time

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(os.path.dirname(HERE)))
sys.path.insert(0, os.path.join(ROOT, "tests", "golden"))
sys.dont_write_bytecode = True
import loopguard, preloads, wire
from wire import free_port

TD = "example.org"
SERVER = os.path.abspath(os.environ.get("SERVER") or os.path.join(ROOT, "build/release/trefoil"))  # the server under test, also its CLI
with open(ROOT + "/Makefile") as makefile:
    VERSION = re.search(r"^VERSION := (\S+)", makefile.read(), re.M)[1]
OUR_AGENT = SERVER + "-agent"
STOCK_AGENT = os.environ.get("SPIRE_AGENT")  # stock spire-agent
STOCK_SERVER = os.environ.get("SPIRE_SERVER")  # stock spire-server, used as a CLI
FAULT_FLAG = "-allowFaultInjection"
SANITIZED = "asan" in SERVER or "tsan" in SERVER  # memory is not measured then, and things are slower
GUARD_LOOPS = False  # `run` sets it; benchmarks and the simulator use this module too, and must run without the guard
SLOW = 4 if SANITIZED else 1
# Deadlines only guard against hangs. They are all stretched, so that a busy machine meets them.
PATIENCE = int(os.environ.get("PATIENCE", 6))

SEED = int(os.environ.get("SEED") or 1)  # of all random choices; the runner seeds `random` with it

Test = collections.namedtuple("Test", "name function limit tier needs")
TESTS = []
WAITS = []  # (seconds, what for) of the test that runs


class Fail(Exception):
    pass


class Skip(Exception):
    pass


def test(name, limit=120, agent=False, cli=False, needs="", slow=False, soak=False, tier=None):
    """Registers a test that may take `limit` seconds.

    agent, cli: the test needs the stock agent, or the stock server and its CLI.
    needs: words for what else the test needs beyond our programs and openssl: "root", or other programs.
    A test that needs any of these belongs to the interop tier. Any other test may not skip itself.
    slow: the test belongs to the slow tier instead of the default one. tests/README.md says when.
    soak: the test belongs to the soak tier, whatever it needs. It is a long form, or repeats what cheaper tests show.
    tier: another group than those above. See real_cluster.py.
    """
    words = needs.split() + ["spire"] * (agent or cli)

    def mark(function):
        def run(world):
            if agent and not STOCK_AGENT or cli and not STOCK_SERVER:
                raise Skip("no stock SPIRE: run tests/peer/tool spire")
            if "root" in words and os.geteuid() != 0:
                raise Skip("needs root")
            function(world)
        run.__module__ = function.__module__
        usual = "soak" if soak else "interop" if words else "slow" if slow else "own"
        TESTS.append(Test(name, run, limit, tier or usual, words))
        return run
    return mark


@functools.cache
def peer_tool(name):
    """The path of a program that tests/peer/tool provides. Without the program, the test is skipped."""
    if os.environ.get("NO_PEERS"):
        raise Skip("needs " + name)
    status, out, err = run([ROOT + "/tests/peer/tool", name], seconds=3600)
    if status != 0:
        raise Skip((err.strip().splitlines() or ["no " + name])[-1])
    return out.strip()


def load_pyyaml():
    """Returns the module yaml. Call this inside a test: the default tier imports every file, but downloads nothing."""
    if "yaml" not in sys.modules:
        root = os.path.dirname(os.path.dirname(peer_tool("python-tools")))
        sys.path.append("%s/lib/python%d.%d/site-packages" % (root, *sys.version_info[:2]))
    import yaml
    return yaml


# --- checks and waits -------------------------------------------------------
def check(condition, text):
    if not condition:
        raise Fail(text() if callable(text) else text)


def same(what, got, want):
    check(got == want, lambda: "%s: got %r, want %r" % (what, got, want))


class Log(str):
    """What a process has written so far."""
    process, since = None, 0


def has(what, text, *phrases):
    """A log is waited for while its process runs: a line may come a moment after what it tells of."""
    end = time.monotonic() + 10 * PATIENCE
    while isinstance(text, Log) and not all(phrase in text for phrase in phrases) and text.process.alive() and time.monotonic() < end:
        time.sleep(0.05)
        text = text.process.log(text.since)
    for phrase in phrases:
        check(phrase in text, lambda: "%s: %r does not occur in:\n%s" % (what, phrase, text[-3000:]))


def until(what, condition, seconds, *quit_if):
    """Polls until the condition holds and returns its value. quit_if: (condition, text) that make further waiting useless."""
    began = time.monotonic()
    end = began + seconds * PATIENCE
    while True:
        asked = time.monotonic()
        value = condition()
        if value:
            WAITS.append((time.monotonic() - began, what))
            return value
        for stop, text in quit_if:
            if stop():
                raise Fail("%s: %s" % (what, text() if callable(text) else text))
        if time.monotonic() > end:
            raise Fail("%s: not within %g s" % (what, seconds * PATIENCE))
        # Many conditions start a program. The longer a wait or a poll takes, the more CPU is left to the servers.
        now = time.monotonic()
        time.sleep(min(0.3, max(0.03 + (now - began) / 10, 3 * (now - asked))))


# --- processes --------------------------------------------------------------
def tree(folder):
    """All below a folder: path -> mode and content, to see that nothing was written. (The lock file names who held it last.)"""
    out = {}
    for base, folders, files in os.walk(folder):
        for name in folders + [f for f in files if f != "lock"]:
            path = os.path.join(base, name)
            info = os.lstat(path)
            content = open(path, "rb").read() if os.path.isfile(path) else None
            out[os.path.relpath(path, folder)] = (oct(info.st_mode), content)
    return out


def many_files():
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


def accepts(path):
    """Whether a process listens at this UNIX socket. The file exists a moment earlier."""
    with socket.socket(socket.AF_UNIX) as s:
        return s.connect_ex(path) == 0


def descendants(pid, name=None):
    """The live processes below `pid`; with `name`, only those of that name."""
    found = []
    with contextlib.suppress(OSError):
        for child in map(int, pathlib.Path("/proc/%d/task/%d/children" % (pid, pid)).read_text().split()):
            comm, state = re.search(r"\((.*)\) (.)", pathlib.Path("/proc/%d/stat" % child).read_text()).groups()
            found += [child] * (state != "Z" and name in (None, comm)) + descendants(child, name)
    return found


def server_process(pid):
    """The server process below this monitor, or `pid` itself if there is none."""
    with contextlib.suppress(OSError):
        for child in pathlib.Path("/proc/%d/task/%d/children" % (pid, pid)).read_text().split():
            if pathlib.Path("/proc/%s/comm" % child).read_text() == "trefoil-server\n":
                return int(child)
    return pid


def thread_states(pid):
    """Letters such as T for stopped and Z for exited. The set is empty if the process is gone."""
    states = set()
    for path in glob.glob("/proc/%d/task/*/stat" % pid):
        with contextlib.suppress(OSError):
            states.add(pathlib.Path(path).read_text().rpartition(") ")[2][:1])
    return states


def has_exited(pid):
    """Whether all threads have exited. A zombie counts, because init may be slow to reap an orphan."""
    # A listing of the threads would not do: the kernel omits live threads from it while others exit.
    try:
        fields = pathlib.Path("/proc/%d/stat" % pid).read_text().rpartition(") ")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return True
    state, threads = fields[0], int(fields[17])
    return state in "ZX" and threads <= 1


def has_signal(pid, field, number):
    """Whether a signal mask of /proc/PID/status, such as SigIgn, includes the signal."""
    status = dict(line.split(":", 1) for line in pathlib.Path("/proc/%d/status" % pid).read_text().splitlines())
    return bool(int(status[field], 16) >> (number - 1) & 1)


def log_thread_activity(pid):
    """Returns idle, busy or paused (see tests/tools/disturb.py). A thread that waits for the queue's mutex is busy."""
    for thread in pathlib.Path("/proc/%d/task" % pid).iterdir():
        found = re.match(r"\d+ \(log\) (.)", (thread / "stat").read_text())
        if not found:
            continue
        if found[1] != "S":
            return {"R": "busy", "D": "busy", "t": "paused"}.get(found[1], "idle")
        try:
            call = (thread / "syscall").read_text().split()
        except PermissionError:  # without root; a thread that holds the mutex is runnable
            return "busy" if "R" in thread_states(pid) else "idle"
        # A mutex uses FUTEX_WAIT_PRIVATE, and a condition variable another operation.
        return "busy" if call == ["running"] or call[2:3] == ["0x80"] else "idle"
    return "idle"


def kill_and_wait(child):
    """Also waits for a server's other processes, which the kernel kills a moment later."""
    is_monitor = child.poll() is None and server_process(child.pid) != child.pid
    others = descendants(child.pid, "trefoil-server") + descendants(child.pid, "trefoil-keys") if is_monitor else []
    child.kill()
    child.wait()
    end = time.monotonic() + 10
    while not all(map(has_exited, others)) and time.monotonic() < end:
        time.sleep(0.001)


def resident_kib(pid, peak):
    with open("/proc/%d/status" % pid) as f:
        return next(int(line.split()[1]) for line in f if line.startswith("VmHWM" if peak else "VmRSS"))


class Process:
    """A child with its output in a file."""

    def __init__(self, world, name, argv, env=None):
        self.world, self.name, self.argv, self.env = world, name, argv, env or {}
        self.path = os.path.join(world.dir, name + ".log")
        self.child = None

    def spawn(self, *more):
        env = dict(os.environ, **self.env)
        argv = ["setpriv", "--pdeathsig", "KILL", "--"] + allowing_faults(self.argv, env) + list(more)
        if GUARD_LOOPS and self.argv[0] in (SERVER, OUR_AGENT) and loopguard.can_guard(self.argv[0]):
            env = loopguard.preloaded(env)
        with open(self.path, "ab") as log:
            self.child = subprocess.Popen(argv, cwd=self.world.dir,
                                          env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.world.children.append(self.child)
        return self

    @property
    def pid(self):
        """The process that does the work. A server's main process, `child`, is only its monitor."""
        return server_process(self.child.pid)

    def alive(self):
        return self.child is not None and self.child.poll() is None

    def await_log_thread(self):
        """Our programs queue their lines for a thread. This waits until that thread has written them."""
        end = time.monotonic() + 1  # a busy server never stops logging
        while self.alive() and time.monotonic() < end:
            try:
                activity = log_thread_activity(self.pid)
            except OSError:  # a thread has exited meanwhile
                activity = "busy"
            if activity == "idle":
                return
            if activity == "paused":
                end = time.monotonic() + 1
            time.sleep(0.001)

    def log(self, since=0):
        self.await_log_thread()
        with open(self.path, encoding="utf-8", errors="replace") as f:
            f.seek(since)
            text = Log(f.read())
        text.process, text.since = self, since
        return text

    def mark(self):
        """The place in the log up to now, for log(since)."""
        self.await_log_thread()
        return os.path.getsize(self.path)

    def freeze(self):
        """With all of its threads, until SIGCONT."""
        os.kill(self.pid, signal.SIGSTOP)
        until(self.name + " stops", lambda: thread_states(self.pid) <= {"T", "t", "Z"}, 60)

    def resume(self):
        if self.alive():
            os.kill(self.pid, signal.SIGCONT)

    def kill(self):
        kill_and_wait(self.child)

    def stop(self, seconds=20):
        self.child.send_signal(signal.SIGTERM)
        return self.exit_code(seconds)

    def exit_code(self, seconds=20):
        try:
            return self.child.wait(seconds * PATIENCE)
        except subprocess.TimeoutExpired:
            raise Fail("%s (pid %d) does not end within %g s\n%s" % (self.name, self.pid, seconds * PATIENCE, self.log()[-2000:])) from None

    def wait_log(self, phrase, seconds, since=0):
        until("%s logs %r" % (self.name, phrase), lambda: phrase in self.log(since), seconds,
              (lambda: not self.alive() and phrase not in self.log(since),
               lambda: "it exited with %d\n%s" % (self.child.returncode, self.log(since)[-2000:])))

    def rss(self, peak=False):
        """Resident memory in KiB; peak: the most that it ever was."""
        return resident_kib(self.pid, peak)

    def total_rss(self, peak=False):
        """The same with all descendants, such as the key process."""
        return sum(resident_kib(pid, peak) for pid in [self.child.pid, *descendants(self.child.pid)])

    def descriptors(self):
        return len(os.listdir("/proc/%d/fd" % self.pid))


CONFIG = """server {
  bind_address = "127.0.0.1"
  bind_port = "%(port)d"
  socket_path = "%(dir)s/api.sock"
  trust_domain = "example.org"
  data_dir = "%(data)s"
  log_level = "DEBUG"
%(server)s
}
plugins {
  DataStore "sql" { plugin_data { database_type = "sqlite3" connection_string = "%(data)s/datastore.sqlite3" } }
  KeyManager "disk" { plugin_data { keys_path = "%(data)s/keys.json" } }
  NodeAttestor "join_token" { plugin_data {} }
%(plugins)s
}
%(top)s
"""


class Server(Process):
    host = "127.0.0.1"

    def __init__(self, world, name="server", server="", plugins="", top="", config=None, env=None, data=None, binary=SERVER, port=None, home=None):
        """home: a folder within the world's for its socket and its data, where there are several servers."""
        home = os.path.join(world.dir, home) if home else world.dir
        os.makedirs(home, exist_ok=True)
        self.conf = os.path.join(world.dir, name + ".conf")
        self.data = data or os.path.join(home, "data")
        self.port = port or free_port()
        self.sock = os.path.join(home, "api.sock")
        with open(self.conf, "w") as f:
            f.write(config or CONFIG % dict(port=self.port, dir=home, data=self.data, server=server, plugins=plugins, top=top))
        world.on_server(self)
        # Tests count descriptors in /proc, where only root may look at a server that forbids dumps.
        visible = ["-allowDump"] if os.geteuid() != 0 and binary == SERVER else []
        super().__init__(world, name, [binary, "run", "-config", self.conf] + visible, env)

    def start(self, seconds=20):
        before = self.mark() if os.path.exists(self.path) else 0
        self.spawn()
        until("the server listens", self.listens, seconds,
              (lambda: not self.alive(), lambda: "it ended with %s\n%s" % (self.child.returncode, self.log(before)[-3000:])))
        return self

    def listens(self):
        try:
            with socket.socket(socket.AF_UNIX) as s:
                s.connect(self.sock)
            with socket.create_connection((self.host, self.port), 1):
                return True
        except OSError:
            return False

    def cli(self, *args, binary=SERVER, code=0, stdin=None, entry_warnings=False, any_ca=True):
        """A command of the CLI -> its standard output. code: the exit status it must have (None: any; then (status, stdout, stderr))."""
        first = next((i for i, a in enumerate(args) if a.startswith("-")), len(args))
        argv = [binary] + list(args[:first]) + ["-socketPath", self.sock] + list(args[first:])
        if any_ca and binary == SERVER and " ".join(args[:2]) in STORES_BUNDLE:
            argv.append("-yes")  # most tests give a made-up partner the server's own CA
        done = run(argv, stdin=stdin, entry_warnings=entry_warnings)
        if code is None:
            return done
        check(done[0] == code, lambda: "%s: exit status %d, want %d\n%s%s" % (" ".join(argv), done[0], code, done[1], done[2]))
        return done[1]

    def agent_records(self):
        """Without the contacts, which change all the time."""
        listed = json.loads(self.cli("agent", "list", "-output", "json"))["agents"]
        return [{key: value for key, value in agent.items() if key != "trefoil"} for agent in listed]

    def active_authority(self, kind="x509"):
        """Waits, because a node that has just joined activates its CA and its JWT key later, and one at a time."""
        return until("%s has an active %s authority" % (self.name, kind),
                     lambda: json.loads(self.cli("localauthority", kind, "show", "-output", "json")).get("active"), 30)

    def abandon_authorities(self):
        """Lets the next start replace the present authorities if their keys are lost."""
        states = (json.loads(self.cli("localauthority", kind, "show", "-output", "json")) for kind in ("x509", "jwt"))
        ids = [slot["authority_id"] for state in states for slot in state.values() if slot]
        with open(self.conf) as f:
            config = f.read()
        with open(self.conf, "w") as f:
            f.write(config.replace("server {", "server {\n  abandon_authorities = " + json.dumps(ids), 1))

    def stock_cli(self, *args, **more):
        return self.cli(*args, binary=STOCK_SERVER, **more)

    def link(self, who=None, timeout=40):
        """A gRPC connection: None is the socket, "tcp" a caller without a certificate, else (certificate file, key file)."""
        if who is None:
            return wire.Connection(self.sock, timeout=timeout)
        return wire.Connection((self.host, self.port), None if who == "tcp" else who, timeout=timeout)

    def call(self, method, request=None, who=None):
        """One call on a new connection -> its answer; an error fails the test."""
        link = self.link(who, timeout=40 * PATIENCE)
        try:
            return answer(link.call(method, [request or {}]), method)
        finally:
            link.close()

    def serves(self):
        """It does its work: a call on the socket, one over TCP."""
        same("health", self.call("Health.Check"), {"status": "SERVING"})
        same("GetBundle", self.call("Bundle.GetBundle", {"output_mask": {}}, "tcp"), {"trust_domain": TD})


def answer(result, what="the call"):
    answers, code, message, _ = result
    check(code == 0, lambda: "%s: %s: %s" % (what, wire.CODES[code], message))
    return answers[0]


@functools.cache
def knows_fault_flag(path):
    """Distinguishes Trefoil's programs from wrappers and third-party programs."""
    return os.path.isfile(path) and FAULT_FLAG.encode() in pathlib.Path(path).read_bytes()


def allowing_faults(argv, env):
    """Adds FAULT_FLAG after the program if `env` injects faults. A wrapper may precede the program."""
    if "TREFOIL_SET" in env or "TREFOIL_FAULT" in env:
        for i, word in enumerate(argv):
            if os.access(word, os.X_OK) and knows_fault_flag(word):
                return [*argv[:i + 1], FAULT_FLAG, *argv[i + 1:]]
    return argv


STORES_BUNDLE = "bundle set", "federation create", "federation update"
ENTRY_WARNING = re.compile(r"^(Warning: (\S+ (cannot|may not) be issued:|\d+ more entr\w+ ha\w+ such a problem)"
                           r"|Warning: \S+ (clashes:|gets shorter SVIDs:|replaces /|is in use by|may be in use on|was fetched)"
                           r"|Warning: further workloads|Note: the (issued SVIDs|affected workloads)"
                           r"|Note: \d+ entr\w+ \w+ not checked for mistakes).*\n", re.M)


def run(argv, stdin=None, seconds=60, env=None, entry_warnings=False):
    """-> (status, stdout, stderr). Most tests create entries without agents, so the warnings about such entries are
    removed by default."""
    if argv[0] == "openssl":  # it would load the machine's CA certificates, which takes five times as long as its work
        env = {**(env or os.environ), "SSL_CERT_FILE": "/dev/null"}
    argv = allowing_faults(argv, env or {})
    try:
        done = subprocess.run(argv, input=stdin.encode() if stdin is not None else None, stdin=subprocess.DEVNULL if stdin is None else None,
                              stdout=subprocess.PIPE, stderr=subprocess.PIPE, timeout=seconds * PATIENCE, env=env)
    except subprocess.TimeoutExpired:
        raise Fail("timed out after %g s: %s" % (seconds * PATIENCE, " ".join(argv))) from None
    out, err = done.stdout.decode("utf-8", "replace"), done.stderr.decode("utf-8", "replace")
    return done.returncode, out, err if entry_warnings else ENTRY_WARNING.sub("", err)


def tool(*argv):
    status, out, err = run(list(argv))
    check(status == 0, lambda: "%s: exit status %d\n%s%s" % (" ".join(argv), status, out, err))
    return out


AGENT = """agent {
  data_dir = "%(dir)s" log_level = "DEBUG" trust_domain = "%(td)s" insecure_bootstrap = true
  server_address = "%(address)s" server_port = "%(port)d" socket_path = "%(sock)s"
  experimental { sync_interval = "1s" }
%(agent)s
}
plugins {
  NodeAttestor "%(attestor)s" { plugin_data { %(attestor_data)s } }
  KeyManager "disk" { plugin_data { directory = "%(dir)s" } }
  WorkloadAttestor "unix" { plugin_data {} }
%(plugins)s
}
%(top)s
"""


class Agent(Process):
    """A stock spire-agent. pop: (certificate file, key file) for x509pop; psat: (cluster, token file) for k8s_psat; else it attests by join token. server: what has a port, and a td
    if its trust domain is another; address: its name.
    hosts: a file that is its /etc/hosts, in a mount namespace of its own (needs root).
    binary: another agent, as OUR_AGENT. agent, plugins, top: more text for its file."""

    def __init__(self, world, server, name="agent", pop=None, psat=None, address="127.0.0.1", hosts=None, binary=None, agent="", plugins="", top=""):
        folder = os.path.join(world.dir, name)
        os.makedirs(folder, exist_ok=True)
        self.sock = os.path.join(world.dir, name + ".sock")
        data = 'certificate_path = "%s" private_key_path = "%s"' % pop if pop else 'cluster = "%s" token_path = "%s"' % psat if psat else ""
        attestor = "x509pop" if pop else "k8s_psat" if psat else "join_token"
        self.conf = conf = world.write(name + ".conf", AGENT % dict(agent=agent, plugins=plugins, top=top, dir=folder, port=server.port, sock=self.sock, attestor=attestor,
                                                        attestor_data=data, address=address, td=getattr(server, "td", TD)))
        inside = ["unshare", "-m", "--", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', hosts] if hosts else []
        super().__init__(world, name, inside + [binary or STOCK_AGENT, "run", "-config", conf],
                         {"GODEBUG": "netdns=go"} if hosts else {})
        if binary:
            world.servers.append(self)  # its log is shown, and searched for sanitizers' reports

    def start(self, token=None, seconds=40):
        if os.path.exists(self.sock):
            os.unlink(self.sock)
        self.spawn(*(["-joinToken", token] if token else []))
        until("the agent attests and listens", lambda: accepts(self.sock), seconds,
              (lambda: not self.alive(), lambda: "it ended\n" + self.log()[-3000:]))
        return self

    def id(self, server):
        """Its SPIFFE ID: the one agent that the server lists with this attestation."""
        listed = json.loads(server.cli("agent", "list", "-output", "json"))["agents"]
        check(len(listed) == 1, "one agent is listed, not %d" % len(listed))
        return "spiffe://%s%s" % (listed[0]["id"]["trust_domain"], listed[0]["id"]["path"])

    def api(self, *args, code=None):
        """spire-agent api ... -> (status, stdout, stderr), or stdout where a code is asked for."""
        done = run([STOCK_AGENT, "api"] + list(args) + ["-socketPath", self.sock])
        if code is None:
            return done
        check(done[0] == code, lambda: "api %s: exit status %d, want %d\n%s%s" % (" ".join(args), done[0], code, done[1], done[2]))
        return done[1]

    def x509(self):
        """The SPIFFE IDs of the X.509-SVIDs that a workload of our user gets now; [] if none."""
        status, out, _ = self.api("fetch", "x509")
        return sorted(line.split()[-1] for line in out.splitlines() if line.startswith("SPIFFE ID:")) if status == 0 else []

    def wait_x509(self, *ids, seconds=40):
        want = sorted("spiffe://%s/%s" % (TD, i) for i in ids)
        last = []

        def ready():
            last[:] = [self.x509()]
            return last[0] == want
        try:
            until("the workload gets %s" % (want or "nothing"), ready, seconds,
                  (lambda: not self.alive(), lambda: "the agent ended\n" + self.log()[-2000:]))
        except Fail as e:
            raise Fail("%s; it gets %s" % (e, last[0] if last else None)) from None

    def jwt(self, audience, spiffe_id):
        out = self.api("fetch", "jwt", "-audience", audience, "-spiffeID", "spiffe://%s/%s" % (TD, spiffe_id), "-output", "json", code=0)
        return json.loads(out)[0]["svids"][0]["svid"]


def claims(token):
    part = token.split(".")[1]
    return json.loads(base64.urlsafe_b64decode(part + "=" * (-len(part) % 4)))


def agent_cache_suffix(data_dir):
    """The end of the name of an agent's cache directory: FNV-1a of its data directory (src/agent/cache/kept.c)."""
    value = 0xcbf29ce484222325
    for byte in os.fsencode(os.path.realpath(data_dir)):
        value = (value ^ byte) * 0x100000001b3 % 2**64
    return "%016x" % value


def check_quiet(what, log, *expected):
    """Fails if the log has a warning or an error that matches none of the `expected` patterns."""
    expected += ("Current umask .* is too permissive",)  # SPIRE logs this too, with the usual umask of 0022
    lines = re.findall(r"(?m)^.*(?:level=(?:warning|error|fatal)\b|\b(?:WARN|ERRO|FATA)\[|^Warning: ).*", log)
    lines = [line for line in lines if not any(re.search(pattern, line) for pattern in expected)]
    check(not lines, "%s has unexpected warnings:\n%s" % (what, "\n".join(lines[:20])))


class World:
    def __init__(self):
        self.dir = tempfile.mkdtemp(prefix="e2e-")
        self.children, self.mounts = [], []
        self.servers, self.note = [], None  # note: what an "ok" line says besides
        self.on_server = self.on_problem = lambda server: None  # t_views.py watches other tests with these

    def write(self, name, text, mode="w"):
        path = os.path.join(self.dir, name)
        with open(path, mode) as f:
            f.write(text)
        return path

    def server(self, *args, **more):
        s = Server(self, *args, **more)
        self.servers.append(s)
        return s

    def agent(self, *args, **more):
        return Agent(self, *args, **more)

    def preload(self, name):
        """NAME.c of this folder -> a library for LD_PRELOAD."""
        if SANITIZED:
            raise Skip("no preload into a sanitizer's build")
        library = "%s/%s.so" % (self.dir, name)  # a process of another user may be unable to read the clone
        if not os.path.exists(library):
            shutil.copy(preloads.library(name), library)
        return library

    def pop_authority(self, days=2):
        """pop-ca.pem, a CA for x509pop, and its key."""
        key, out = self.dir + "/pop-ca.key", self.dir + "/pop-ca.pem"
        tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", str(days), "-subj", "/CN=pop-ca",
             "-keyout", key, "-out", out, "-addext", "keyUsage=critical,keyCertSign")
        return out

    def pop_certificate(self, name, days=2):
        key, out = "%s/%s.key" % (self.dir, name), "%s/%s.pem" % (self.dir, name)
        tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", str(days), "-subj", "/CN=" + name,
             "-keyout", key, "-out", out, "-CA", self.dir + "/pop-ca.pem", "-CAkey", self.dir + "/pop-ca.key",
             "-addext", "keyUsage=critical,digitalSignature", "-addext", "basicConstraints=CA:FALSE",
             "-addext", "subjectAltName=URI:x509pop://%s/name/%s" % (TD, name))
        return out, key

    def csr(self, name, uri=None):
        """-> (base64 of the DER of a CSR, key file)"""
        key, out = "%s/%s.key" % (self.dir, name), "%s/%s.csr" % (self.dir, name)
        tool("openssl", "req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", key, "-outform", "DER", "-out", out,
             "-subj", "/C=US/O=SPIRE", *(["-addext", "subjectAltName=URI:" + uri] if uri else []))
        with open(out, "rb") as f:
            return base64.b64encode(f.read()).decode(), key

    def save_chain(self, name, chain):
        path = "%s/%s.pem" % (self.dir, name)
        with open(path, "w") as f:
            for der in chain:
                f.write("-----BEGIN CERTIFICATE-----\n%s\n-----END CERTIFICATE-----\n" % "\n".join(der[i:i + 64] for i in range(0, len(der), 64)))
        return path

    def mint(self, server, name, uri, ttl=600):
        """A caller with a minted X.509-SVID -> (certificate file, key file)."""
        csr, key = self.csr(name, uri)
        return self.save_chain(name, server.call("SVID.MintX509SVID", {"csr": csr, "ttl": ttl})["svid"]["cert_chain"]), key

    def attest(self, server, name, token=None):
        """Our own client attests by join token -> (certificate file, key file), its SPIFFE ID."""
        token = token or server.call("Agent.CreateJoinToken", {"ttl": 600})["value"]
        csr, key = self.csr(name)
        params = {"data": {"type": "join_token", "payload": base64.b64encode(token.encode()).decode()}, "params": {"csr": csr}}
        for _ in range(20):  # attestations are limited to one a second
            link = server.link("tcp")
            result = link.call("Agent.AttestAgent", [{"params": params}])
            link.close()
            if result[1] != 8:
                break
            time.sleep(0.2)
        svid = answer(result, "AttestAgent")["result"]["svid"]
        return (self.save_chain(name, svid["cert_chain"]), key), "spiffe://%s%s" % (TD, svid["id"]["path"])

    def agent_caches(self):
        """The directories in /dev/shm in which this test's agents keep their caches."""
        ours = {agent_cache_suffix(path) for depth in range(5) for path in glob.glob(self.dir + "/*" * depth + "/")}
        return [path for path in glob.glob("/dev/shm/trefoil-agent-*") if path[-16:] in ours]

    def find_reports(self):
        """A sanitizer's report fails the test, also of a process that was to end."""
        for s in self.servers:
            at = re.search(r"^.*(ERROR: \w+Sanitizer|WARNING: ThreadSanitizer|runtime error:)", s.log() if s.child else "", re.M)
            check(not at, lambda: "%s: a sanitizer's report\n%s" % (s.name, s.log()[at.start():][:6000]))
            broken = re.search(".*An invariant is violated.*", s.log() if s.child else "")
            check(not broken, lambda: "%s: %s" % (s.name, broken[0]))
            blocked = loopguard.reports(s.log() if s.child else "")
            check(not blocked, "%s: an event loop made a blocking call or had a long turn\n%s" % (s.name, blocked))

    def close(self, keep=False):
        for child in reversed(self.children):
            if child.poll() is None:
                kill_and_wait(child)
        for path in reversed(self.mounts):
            subprocess.run(["umount", path], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        for path in self.agent_caches():
            shutil.rmtree(path, ignore_errors=True)
        if keep:
            print("     kept %s" % self.dir)
        else:
            shutil.rmtree(self.dir, ignore_errors=True)


def create_entry(server, spiffe_id, parent, *selectors, more=(), stock=False):
    args = ["entry", "create", "-spiffeID", "spiffe://%s/%s" % (TD, spiffe_id), "-parentID", parent, "-output", "json"]
    for s in selectors:
        args += ["-selector", s]
    out = (server.stock_cli if stock else server.cli)(*args, *more)
    return json.loads(out)["results"][0]["entry"]["id"]


OWN_UID = "unix:uid:%d" % os.getuid()
