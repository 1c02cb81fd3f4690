# SPDX-License-Identifier: Apache-2.0
"""Our agent's sockets: what callers get, beside the stock agent, and callers that take too much or are not who they were."""
import urllib.request

from sites import Site
from workloads import *
from workloads import admin_of, secrets

DENIED = 7, "no identity issued"


@test("agent-as-stock", agent=True)
def as_stock(w):
    """The same requests to both agents; what holds no fresh key is the same byte for byte."""
    s, other = w.server(server=NO_LIMITS).start(), Site(w, "other").start()
    foreign = "spiffe://" + other.td
    s.cli("bundle", "set", "-id", foreign, "-format", "spiffe", stdin=other.side("bundle", "show", "-format", "spiffe"))
    create(s, entry("a", hint="h", federates_with=[other.td]), entry("b", hint="h"), entry("c"), entry("theirs", 4242), entry("mighty", 4242, admin=True))
    agents = []
    for name, binary in ("stock", None), ("ours", OUR_AGENT):
        admin = admin_of(w, name)
        agents.append(joined(w, s, name, binary, agent='admin_socket_path = "%s" authorized_delegates = ["spiffe://%s/c"]' % (admin, TD)))
        agents[-1].admin = admin
        served(agents[-1], "a", "c")

    def both(call, request=b"", *paths, view=None, **more):
        answers = [ask(a, call, request, path=a.admin if call.startswith("/spire") else None, **more) for a in agents]
        stock, ours = [got if isinstance(got, tuple) else view(got) if view else [sorted(values(got, *path)) for path in paths] for got in answers]
        same("%s %r" % (call, request), ours, stock)
        check(isinstance(ours, tuple) == (not paths and not view) and all(ours), "%s %r: %r" % (call, request, ours))

    both(X509, b"", (1, 1), (1, 4), (1, 5), (3,))
    both(X509, header="false")
    both(API + "FetchX509Bundles", b"", (2,))
    both(API + "FetchJWTBundles", view=lambda got: dict(zip(values(got, 1, 1), map(json.loads, values(got, 1, 2)))))
    both(API + "FetchJWTSVID", field(1, "x"), (1, 1), (1, 3))
    for request in b"", field(1, "x") + field(2, "nonsense"), field(1, "x") + field(2, "spiffe://%s/theirs" % TD):
        both(API + "FetchJWTSVID", request)
    for site, td in (s.cli, TD), (other.side, other.td):
        token = site("jwt", "mint", "-spiffeID", "spiffe://%s/x" % td, "-audience", "x").strip()
        both(API + "ValidateJWTSVID", field(1, "x") + field(2, token), (1,), (2, 1))
        for audience, bad in ("y", token), ("", token), ("x", ""), ("x", token[:-8] + "A" * 8):
            both(API + "ValidateJWTSVID", field(1, audience) + field(2, bad))

    old_envoy = field(8, field(1, field(1, 1) + field(2, 16)))
    for call, end in (SDS + "FetchSecrets", True), (SDS + "StreamSecrets", False):
        for request in secrets("ROOTCA"), secrets("ALL"), secrets(foreign), secrets("ROOTCA", node=old_envoy):
            both(call, request, (2,), (4,), end=end)
        for request in secrets(), secrets("default"), secrets("spiffe://%s/b" % TD, "ROOTCA"):
            both(call, request, (2, 1), (2, 2, 1), end=end)
        both(call, secrets("spiffe://%s/theirs" % TD), end=end)
        both(call, secrets("ALL", node=old_envoy), end=end)
    both(SDS + "DeltaSecrets")

    selector = field(1, "unix") + field(2, "uid:4242")
    both(DELEGATED + "SubscribeToX509SVIDs", field(1, selector), (1, 1, 2))
    both(DELEGATED + "SubscribeToX509SVIDs", field(2, os.getpid()), (1, 1, 2), (2,))
    both(DELEGATED + "SubscribeToX509SVIDs")
    both(DELEGATED + "SubscribeToX509Bundles", b"", (1,))
    both(DELEGATED + "SubscribeToJWTBundles", b"", (1, 1))
    both(DELEGATED + "FetchJWTSVIDs", field(1, "x") + field(2, selector), view=lambda got: values(got, 1, 2)[-1:])
    both("/spire.agent.debug.v1.Debug/GetInfo", view=lambda got: [len(values(got, 1)), values(got, 1)[-1]])
    s.cli("entry", "delete", "-entryID", "c")
    for a in agents:
        served(a, "a")
    both(DELEGATED + "SubscribeToX509Bundles")
    same("its end", agents[1].stop(), 0)


@test("agent-told")
def told(w):
    """Streams follow the entries though the agent never polls, also after a restart of the server; its pages say how it is."""
    s, metrics, health = w.server().start(), free_port(), free_port()
    a = w.agent(s, binary=OUR_AGENT, top='telemetry { Prometheus { host = "127.0.0.1" port = %d } } health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "%d" }' % (metrics, health))
    tool("sed", "-i", 's/"1s"/"1h"/', a.conf)
    a.start(s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1])
    same("without an entry", ask(a), DENIED)
    create(s, entry("a"))
    served(a, "a")
    stream = Caller(a).begin()
    same("at first", names(stream.message()), ["a"])
    create(s, entry("theirs", 4242))
    s.kill()
    create(s.start(), entry("b"))
    same("the next message", names(stream.message()), ["a", "b"])
    page = urllib.request.urlopen("http://127.0.0.1:%d/metrics" % metrics).read().decode()
    has("metrics", page, "spire_agent_rpc_workload_api_fetch_x509svid{", "spire_agent_manager_sync_fetch_entries_updates{", "\ntrefoil_agent_last_sync_timestamp_seconds")
    same("ready", urllib.request.urlopen("http://127.0.0.1:%d/ready" % health).status, 200)
    s.cli("entry", "delete", "-entryID", "a")
    same("the next message", names(stream.message()), ["b"])
    s.cli("entry", "delete", "-entryID", "b")
    same("the end", stream.next(), DENIED)
    same("its end", a.stop(), 0)


PY_SPIFFE = """import sys, spiffe
with spiffe.WorkloadApiClient("unix://" + sys.argv[1]) as client:
    token, domain = client.fetch_jwt_svid({"x"}).token, spiffe.TrustDomain("example.org")
    print(client.fetch_x509_svid().spiffe_id, client.validate_jwt_svid(token, "x").spiffe_id,
          spiffe.JwtSvid.parse_and_validate(token, client.fetch_jwt_bundles().get_bundle_for_trust_domain(domain), {"x"}).spiffe_id,
          len(client.fetch_x509_bundles().get_bundle_for_trust_domain(domain).x509_authorities))
"""


@test("agent-py-spiffe", needs="py-spiffe")
def py_spiffe(w):
    python, s = peer_tool("py-spiffe"), w.server(server=NO_LIMITS).start()
    create(s, entry("a"))
    for kind in "ec-p256", "ec-p384", "rsa-2048":
        a = joined(w, s, kind, agent='workload_x509_svid_key_type = "%s"' % kind)
        served(a, "a")
        same(kind, tool(python, "-c", PY_SPIFFE, a.sock).split(), ["spiffe://%s/a" % TD] * 3 + ["1"])


@test("agent-full-machine", limit=400, needs="root", soak=True)
def full_machine(w):
    """10,000 entries, 1,000 workloads: each gets its own SVID, and hears of a new root."""
    many_files()
    s = w.server(server=NO_LIMITS).start()
    create(s, *[entry("w%d" % n, 20000 + n) for n in range(10000)])
    a = joined(w, s)
    a.wait_log("Creating X509-SVID", 60)
    streams = {n: Caller(a, 20000 + n).begin() for n in range(0, 10000, 10)}
    first = {n: stream.message() for n, stream in streams.items()}
    same("who has got another's", [n for n in first if names(first[n]) != ["w%d" % n]], [])
    s.cli("localauthority", "x509", "prepare")
    for n, stream in streams.items():
        then = stream.message()
        check(values(then, 1, 2) == values(first[n], 1, 2) and values(then, 1, 4) != values(first[n], 1, 4), "the same SVID with another bundle")
    w.note = "%d MiB" % (a.rss() >> 10)
    check(SANITIZED or a.rss() < 48 << 10, w.note)
    with open("/proc/%d/smaps" % a.pid) as f:  # the first mapping is mostly the relocation table
        size, resident = map(int, re.findall(r"(?m)^(?:Size|Rss): +(\d+)", f.read())[:2])
    check(SANITIZED or size < 256 or resident < size / 2, "%d of %d KiB of relocations are resident" % (resident, size))
    same("its end", a.stop(), 0)


@test("agent-greedy", limit=300, needs="root")
def greedy(w):
    """One caller opens 10,000 streams, then connections until it gets none: another is served, and all is given back."""
    many_files()
    s = w.server().start()
    create(s, entry("greedy"), entry("modest", 4242))
    a = w.agent(s, binary=OUR_AGENT)
    a.argv[:0] = ["prlimit", "--nofile=1024", "--"]
    a.start(s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1])
    served(a, "greedy")
    before, callers = a.descriptors(), [Caller(a) for _ in range(100)]
    answers = [caller.begin().next() for caller in callers for _ in range(100)]
    same("refusals but for its share", {got for got in answers if isinstance(got, tuple) and got[0] != 8}, set())
    check(all(isinstance(got, bytes) for got in answers[:1000]) and isinstance(answers[-1], tuple), "it gets its share, and no more")
    try:
        while len(callers) < 1024:
            callers.append(Caller(a))
            callers[-1].read()
    except ConnectionError:
        pass
    has("the log", a.log(), "Rejected a caller that exceeds its quota", "pid=%d" % os.getpid())
    s.cli("localauthority", "x509", "prepare")  # 10,000 messages that nobody reads
    with Caller(a, 4242) as modest:
        same("the other one", names(modest.begin().message()), ["modest"])
    w.note = "%d streams served, %d MiB" % (sum(isinstance(got, bytes) for got in answers), a.rss(peak=True) >> 10)
    check(SANITIZED or a.rss(peak=True) < 100 << 10, w.note)
    for caller in callers:
        caller.close()
    until("its descriptors are back", lambda: a.descriptors() <= before, 30)
    served(a, "greedy")
    same("its end", a.stop(), 0)


@test("agent-caller-dies", needs="root")
def caller_dies(w):
    """Between its attestation and the server's answer; whoever has its socket gets nothing."""
    s = w.server().start()
    create(s, entry("own"), entry("dying", 4242))
    a = joined(w, s)
    served(a, "own")
    caller = Caller(a, 4242)
    s.freeze()
    caller.begin(API + "FetchJWTSVID", field(1, "x"))
    a.wait_log("uid:4242", 20)
    caller.process.kill()
    os.waitid(os.P_PID, caller.process.pid, os.WEXITED | os.WNOWAIT)
    os.kill(s.pid, signal.SIGCONT)
    same("the answer", caller.next(), (16, "could not verify existence of the original caller: the process has exited"))
    same("its end", a.stop(), 0)


def take_number(w, caller):
    """Its process ends, and one of another user gets the number."""
    caller.process.kill()
    caller.process.wait()

    def has_it():
        w.write("/proc/sys/kernel/ns_last_pid", str(caller.process.pid - 1))
        w.children.append(subprocess.Popen(["sleep", "900"], user=4243))
        return w.children[-1].pid == caller.process.pid
    until("the number is used again", has_it, 20)


def reuse_numbers(w):
    s = w.server().start()
    create(s, entry("own"), entry("later", 4243))
    a = joined(w, s)
    served(a, "own")
    caller = Caller(a, 4242)
    same("at first", caller.begin().next(), DENIED)
    take_number(w, caller)
    same("then", caller.begin().next()[0], 16)
    a.freeze()  # and before it has accepted the connection
    caller = Caller(a, 4242).begin()
    take_number(w, caller)
    os.kill(a.pid, signal.SIGCONT)
    try:
        same("where the kernel does not tell of its end", caller.next()[0], 16)
    except ConnectionError:
        has("the log", a.log(), "Connection failed during accept")
    same("who has that user's right", names(Caller(a, 4243).begin().message()), ["later"])


@test("agent-pid-reused", needs="root")
def pid_reused(w):
    """Among process numbers of its own."""
    own = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"]
    if run(own + ["test", "-w", "/proc/sys/kernel/ns_last_pid"])[0] != 0:
        raise Skip("no namespace of processes whose numbers can be chosen")
    os.chmod(w.dir, 0o755)
    tool(*own, "env", "TMPDIR=" + w.dir, "PYTHONPATH=" + HERE, sys.executable, "-B", "-c",
         "import lib, runpy; runpy.run_path(%r)['reuse_numbers'](lib.World())" % __file__)
