# SPDX-License-Identifier: Apache-2.0
"""The Statsd and DogStatsd sinks of the server and the agent."""
import os
import re
import urllib.request

from backup_destinations import block
from cluster import Cluster
from lib import STOCK_SERVER, SERVER, OUR_AGENT, TD, answer, check, free_port, has, run, same, test, until
from s3_mock import QUIET, S3Mock
from statsd import HOST, Collector
from workloads import API, ask, create, entry, field, joined, served


def sinks(statsd=(), dog=(), more=""):
    def blocks(addresses):
        return ", ".join('{ address = "%s" }' % address for address in addresses)
    return "telemetry { Statsd = [%s] DogStatsd = [%s] %s }" % (blocks(statsd), blocks(dog), more)


@test("statsd-sinks")
def all_sinks(w):
    plain, named, dog, unix, port = Collector(), Collector(), Collector(), Collector(w.dir + "/dsd.sock"), free_port()
    stuck = Collector(w.dir + "/stuck.sock", reads=False)
    late_port = free_port()
    addresses = dict(statsd=["127.0.0.1:%d" % late_port, "no-port", plain.address, "localhost:%d" % named.port],
                     dog=[stuck.address, "unix://%s/late.sock" % w.dir, dog.address, unix.address])
    s = w.server(top=sinks(**addresses, more='Prometheus { host = "127.0.0.1" port = %d }' % port)).start()
    a = joined(w, s, top=sinks(**addresses))
    create(s, entry("web"))
    served(a, "web")
    for collector in plain, named:
        collector.wait("spire_server.rpc.agent.v1.agent.attest_agent.OK.%s|c" % HOST,
                       "spire_server.ca.manager.x509_ca.prepare.elapsed_time.OK.%s|ms" % HOST,
                       "spire_server.uptime_in_ms.%s|g" % HOST,
                       "spire_agent.workload_api.workload_attestor.unix.OK.%s|c" % HOST)
    for collector in dog, unix:
        collector.wait("spire_server.server_ca.sign.x509_svid|c|#host:" + HOST,
                       "trefoil_svid_issue_milliseconds|ms|#kind:x509,host:" + HOST,
                       "spire_agent.node.attestor.new_svid|c|#attestor:join_token,status:OK,host:" + HOST,
                       "spire_agent.rpc.workload_api.fetch_x509svid.elapsed_time|ms|#status:OK,host:" + HOST)
    has("the log", s.log(), "Ignoring a metrics sink with an invalid address", "no-port", "late.sock")

    # Collectors that start late get what follows.
    for late in Collector(port=late_port), Collector(w.dir + "/late.sock"):
        until("a late collector gets metrics",
              lambda: s.call("Bundle.GetBundle") and any("get_bundle" in line for line in late.lines()), 20)

    # The last updates leave during the shutdown, and each call is counted once.
    for _ in range(25):
        s.call("Entry.CountEntries")
    with urllib.request.urlopen("http://127.0.0.1:%d/metrics" % port, timeout=60) as page:
        has("the Prometheus page", page.read().decode(), "spire_server_rpc_entry_v1_entry_count_entries{")
    same("exit statuses", (a.stop(), s.stop()), (0, 0))

    def counted():
        text = "\n".join(plain.lines())
        return (sum(map(float, re.findall(r"count_entries\.OK\.[^:]*:(\d+\.000000)\|c", text))),
                text.count("count_entries.elapsed_time.OK"))
    until("all calls are reported", lambda: counted() == (25, 25), 10)
    check(all(len(d) <= 1400 and d.endswith("\n") for d in plain.datagrams), "datagrams hold whole lines")


@test("statsd-datadog-environment")
def datadog_environment(w):
    dog = Collector()
    env = {**os.environ, "DD_AGENT_HOST": "127.0.0.1", "DD_DOGSTATSD_PORT": str(dog.port), "DD_ENTITY_ID": "pod-1"}
    w.server(top="telemetry { DogStatsd = [{}] }", env=env).start()
    dog.wait("spire_server.uptime_in_ms|g|#dd.internal.entity_id:pod-1,host:" + HOST)

    unix, plain = Collector(w.dir + "/dsd.sock"), Collector()
    for i, (collector, env, tags) in enumerate([
            (dog, dict(DD_DOGSTATSD_PORT="1", DD_VERSION="2", DD_SERVICE="spire", DD_ENV="prod", DD_ENTITY_ID="p"),
             "dd.internal.entity_id:p,env:prod,service:spire,version:2"),
            (unix, dict(DD_ENV="", DD_SERVICE="a|b c", DD_VERSION="1:2.0\n"), "service:a_b c,version:1:2.0")]):
        top = sinks([plain.address], [""])
        s = w.server("s%d" % i, home="s%d" % i, top=top, env=dict(env, DD_AGENT_HOST=collector.address)).start()
        a = w.agent(s, "a%d" % i, binary=OUR_AGENT, top=top)
        a.env = s.env
        a.start(s.cli("token", "generate").split()[1])
        for program in "server", "agent":
            collector.wait("spire_%s.uptime_in_ms|g|#%s,host:%s" % (program, tags, HOST))
            plain.wait("spire_%s.uptime_in_ms.%s|g" % (program, HOST))


@test("statsd-final-zeros", slow=True)
def final_zeros(w):
    """A collector's last value of a problem is 0 after the problem is resolved, or the server has stopped."""
    c = Collector()
    top = sinks([c.address], [c.address])
    nodes = Cluster(w, 3, top=top, env={"TREFOIL_SET": "statsd.gauges_ms=200"}).nodes

    def becomes(pattern, value):
        until("%s is %d in both formats" % (pattern, value), lambda: list(c.last(pattern).values()) == [value] * 2, 30)
    unreachable = r"trefoil_cluster_problem.*unreachable.(member:)?n3"
    for end_problem in nodes[2].start, lambda: [node.stop() for node in nodes[:2]]:
        nodes[2].kill()
        becomes(unreachable, 1)
        end_problem()
        becomes(unreachable, 0)

    s3 = S3Mock()
    s3.status = 403
    s = w.server(top=top + "\n" + block(w, s3.block()), env=dict(QUIET, TREFOIL_SET="statsd.gauges_ms=200")).start()
    becomes("trefoil_backup_failing", 1)
    s.stop()
    becomes("trefoil_backup_failing", 0)


@test("statsd-resolver")
def resolver(w):
    """A name that is unknown or whose lookup hangs delays neither the other sinks nor the shutdown."""
    folder = w.dir + "/resolver"
    os.mkdir(folder)
    env = {**os.environ, "LD_PRELOAD": w.preload("resolver"), "RESOLVER_DIR": folder}
    good, late = Collector(), Collector()
    s = w.server(top=sinks(["late.test:%d" % late.port, good.address]), env=env).start()
    good.wait("spire_server.uptime_in_ms.%s|g" % HOST)
    s.wait_log("cannot resolve late.test", 20)
    w.write("resolver/new", "127.0.0.1")
    os.rename(folder + "/new", folder + "/late.test")
    until("the name is resolved again", lambda: s.call("Bundle.GetBundle") and late.lines(), 20)
    s.stop()
    w.write("resolver/hang", "")
    good.datagrams.clear()
    s.start()
    until("the lookup hangs", lambda: os.path.getsize(folder + "/hung") > 0, 20)
    s.call("Entry.CountEntries")
    good.wait("spire_server.rpc.entry.v1.entry.count_entries.OK.%s|c" % HOST)
    same("exit status", s.stop(), 0)


# Keys of telemetry {}, lines that must arrive, and prefixes of lines that must not.
ROTATE = "spire_server.svid.rotate"
FILTERS = [
    ('EnableTrustDomainLabel = true MetricPrefix = "a b.c"',
     ["a_b.c.svid.rotate.OK.example_org.%s|c" % HOST,
      "a_b.c.svid.rotate|c|#status:OK,trust_domain:example_org,host:" + HOST], []),
    ('EnableHostnameLabel = false BlockedPrefixes = ["spire_server"] AllowedPrefixes = ["spire_server.svid"]',
     [ROTATE + ".OK|c", ROTATE + "|c|#status:OK"], ["spire_server.ca.", "spire_server.rpc."]),
    ('BlockedLabels = ["status"] BlockedPrefixes = ["spire_server.ca", "spire_server_svid"] '
     'AllowedPrefixes = ["spire_server.ca"]',
     ["%s.%s|c" % (ROTATE, HOST), ROTATE + "|c|#host:" + HOST], ["spire_server.ca."]),
    ('AllowedLabels = ["status"] EnableTrustDomainLabel = true', [ROTATE + ".OK|c", ROTATE + "|c|#status:OK"], []),
    ("AllowedLabels = []", ["%s.OK.%s|c" % (ROTATE, HOST)], []),
]


def check_filters(w, binary):
    for i, (keys, present, absent) in enumerate(FILTERS):
        c = Collector()
        s = w.server("s%d" % i, home="s%d" % i, binary=binary, top=sinks([c.address], [c.address], keys)).start()
        c.wait(*present)
        s.stop()
        same("blocked by " + keys, [shape for shape in c.shapes() if shape.startswith(tuple(absent))], [])


@test("statsd-filters", slow=True)
def filters(w):
    check_filters(w, SERVER)


@test("statsd-filters-of-stock", cli=True)
def filters_of_stock(w):
    """Shows that FILTERS describes SPIRE."""
    check_filters(w, STOCK_SERVER)


NOT_EXPORTED = (r"spire_\w+\.(datastore|runtime|entry\.cache|\w+_key_manager|store\.|bootstrap_seconds|"
                r"lru_cache_entry_(update|remove)|rpc\.workload_api\.fetch_x509_bundles)")


@test("statsd-like-stock", agent=True, cli=True)
def like_stock(w):
    """After the same calls, Trefoil has sent every line that SPIRE has, apart from values and the version."""
    collectors = []
    for name, server, agent in ("ours", SERVER, OUR_AGENT), ("stock", STOCK_SERVER, None):
        c = Collector()
        top = sinks([c.address], [c.address], "EnableTrustDomainLabel = true")
        s = w.server(name, home=name, binary=server, top=top).start()
        create(s, entry("web"))
        a = joined(w, s, name + "-agent", binary=agent, top=top)
        served(a, "web")
        check(isinstance(ask(a, API + "FetchJWTSVID", field(1, "audience")), bytes), "a JWT-SVID")
        run([OUR_AGENT, "healthcheck", "-socketPath", a.sock])
        s.cli("federation", "list")
        if agent:  # trefoil-agent calls News.Sync instead of these
            link = s.link(w.attest(s, "other")[0])
            answer(link.call("Entry.SyncAuthorizedEntries", [{}]))
            answer(link.call("Agent.PostStatus", [{"agent_version": "1.15.5"}]))
        collectors.append(c)
    ours, stock = collectors
    stock.wait("spire_agent.uptime_in_ms.%s.%s|g" % (TD.replace(".", "_"), HOST))

    def comparable(c):
        return {re.sub(r"(started\.|version:)\w+", r"\1", shape) for shape in c.shapes()
                if not re.match(NOT_EXPORTED, shape) and "PermissionDenied" not in shape}
    wanted = comparable(stock)
    check(len(wanted) > 100, "SPIRE sends %d series" % len(wanted))
    try:
        until("all of SPIRE's series arrive", lambda: wanted <= comparable(ours), 5)
    finally:
        same("series that only SPIRE sends", sorted(wanted - comparable(ours)), [])
