# SPDX-License-Identifier: Apache-2.0
"""What monitoring reads: the series that the contract names, and the alert rules on them."""
import re

from cluster import *
from http_client import http_get
from lib import *
from metrics import BACKUP, scrape
from small_kube import Pods

# peers.md "Metrics"; what only comes about by an event has its event below
SERIES = """raft_is_leader raft_term raft_commit_index raft_applied_index raft_elections_total raft_peer_lag raft_peer_last_contact_seconds
raft_commit_seconds raft_log_sync_seconds raft_snapshot_bytes cluster_quorum cluster_members cluster_survives signing_budget_seconds revision epoch
agents_connected agents entries svid_issue_seconds svid_rotation_failures_total x509_authority_not_after_seconds x509_authority_not_before_seconds
server_svid_not_after_seconds state_bytes disk_free_bytes forwarded_total denied_total
cluster_healthy cluster_problem raft_peer_lag_seconds raft_handovers_total
disk_wait_seconds apply_wait_seconds signing_wait_seconds""".split()


@test("metrics-cluster", slow=True)
def metrics_of_a_cluster(w):
    """Each series of the contract is there on some node, tells the truth, and goes when its member does. The alert rules name no others."""
    ports = {name: free_port() for name in ("n1", "n2", "n3")}
    c = Cluster(w, 3, top=lambda name: 'telemetry { Prometheus { host = "127.0.0.1" port = %d } } registrar { kubernetes { clusters = { "demo" = { kube_config_file = "%s" } } } }'
                % (ports[name], Pods(w, "pods-" + name).config) + BACKUP % w.dir, steady=True)
    leader = c.leader()
    follower, other = [n for n in c.nodes if n is not leader]
    create_entry(follower, "web", "spiffe://example.org/node", "unix:uid:1")
    who, agent = w.attest(follower, "agent")
    links = [n.link(who) for n in c.nodes]
    for link in links:
        answer(link.call("Entry.GetAuthorizedEntries", [{}]))
    same("an agent is no admin", links[0].call("Entry.ListEntries", [{}])[1], 7)

    c.settle()
    for port in ports.values():  # these two series follow the reports that members exchange
        until("the peers have reported", lambda: (page := scrape(port))["trefoil_cluster_survives", ""] == 1 and
              sum(name == "trefoil_raft_peer_lag" for name, _ in page) == 2, 10)
    pages = {n.name: scrape(ports[n.name]) for n in c.nodes}
    names = {name for page in pages.values() for name, _ in page}
    plain = {re.sub("_(sum|count|bucket)$", "", name) for name in names}
    missing = [s for s in SERIES if "trefoil_" + s not in plain]
    check(not missing, "no series %s" % missing)
    for n in c.nodes:
        page = pages[n.name]
        same("%s leads" % n.name, page["trefoil_raft_is_leader", ""], n is leader)
        same("agents at %s" % n.name, page["trefoil_agents_connected", ""], 1)
        same("what %s survives" % n.name, page["trefoil_cluster_survives", ""], 1)
        same("entries of %s" % n.name, page["trefoil_entries", ""], 1)
        same("peers of %s" % n.name, sorted(labels for name, labels in page if name == "trefoil_raft_peer_lag"),
             ['peer="%s"' % o.name for o in c.nodes if o is not n])
    rules = set(re.findall(r"\btrefoil_\w+", open(ROOT + "/deploy/alerts.yml").read()))
    rules -= {"trefoil_problem", "trefoil_federation_state"}  # in t_views.py and t_partners.py
    check(rules <= names, lambda: "alert rules of series that there are not: %s" % sorted(rules - names))

    for link in links:
        link.close()
    until("the agent is gone", lambda: scrape(ports[leader.name])["trefoil_agents_connected", ""] == 0, 10)
    other.kill()
    until("the next failure is one too many", lambda: scrape(ports[leader.name])["trefoil_cluster_survives", ""] == 0, 10)
    leader.remove(other.name, "-revoke")
    until("what is removed is told of no more", lambda: ("trefoil_raft_peer_lag", 'peer="%s"' % other.name) not in scrape(ports[leader.name]), 10)
    follower.kill()
    until("the quorum is lost", lambda: scrape(ports[leader.name])["trefoil_cluster_quorum", ""] == 0, 10)


@test("alerts", needs="promtool")
def alerts(w):
    """deploy/alerts.yml fires when it should and only then."""
    tool(peer_tool("promtool"), "test", "rules", HERE + "/alerts.yml")


@test("debug-tasks")
def tasks(w):
    """Who wonders what a server does is told, loop by loop."""
    s = w.server().start()

    def all_answer():
        """A loop counts as stuck when it has not answered within a second, which a busy machine can cause."""
        found = json.loads(s.cli("debug", "tasks", "-output", "json"))["loops"]
        return not any(loop["stuck"] for loop in found) and {loop["name"]: loop for loop in found}
    loops = until("no loop is stuck", all_answer, 10)
    check({"main", "raft", "api/0", "local/0"} <= set(loops), "loops: %s" % sorted(loops))
    check("rotation" in [t["name"] for t in loops["main"]["tasks"]], "tasks of main: %s" % loops["main"])
    own = [name for name, loop in loops.items() if "Tasks" in [t["name"] for t in loop["tasks"]]]
    check(own and own[0].startswith("local/"), "a call by the UNIX socket shares a loop with those by TCP: %s" % own)
    has("for people", s.cli("debug", "tasks"), "LOOP", "rotation")


@test("bench", limit=120, cli=True)
def bench(w):
    """The load that operators put on a server is the same for ours and for SPIRE's, and leaves nothing behind."""
    for name, binary in ("ours", SERVER), ("stock", STOCK_SERVER):
        s = w.server(name, binary=binary).start()
        status, out, err = run([SERVER, "bench", "-socketPath", s.sock, "-agentAddress", "127.0.0.1:%d" % s.port, "-load", "x509,jwt,renew,entry", "-clients", "2",
                                "-for", "500ms", "-output", "json"])
        same("%s: status, what failed: %s" % (name, out), (status, err), (0, ""))
        lines = [json.loads(line) for line in out.splitlines()]
        same("loads", [line["load"] for line in lines], ["x509", "jwt", "renew", "entry"])
        check(all(line["done"] > 0 and line["failed"] == 0 and line["p50_ms"] <= line["p99_ms"] <= line["max_ms"] for line in lines), out)
        same("left behind", (s.cli("entry", "count"), s.cli("agent", "count")), ("0 registration entries\n", "0 attested agents\n"))
    status, _, err = run([SERVER, "bench", "-socketPath", s.sock, "-load", "x509,all"])
    same("a load that is none", (status, err), (1, "Error: -load: expected x509, jwt, renew or entry, got 'all'\n"))


@test("bench-out-of-files")
def bench_out_of_files(w):
    """A client needs several descriptors. Whichever of them is the first to fail, the command reports it."""
    s = w.server().start()
    for limit in range(40, 47):
        status, _, err = run(["prlimit", "--nofile=%d" % limit, SERVER, "bench", "-socketPath", s.sock,
                              "-load", "x509", "-clients", "64"])
        same("exit status with %d descriptors: %s" % (limit, err), status, 1)
        has("the error", err.lower(), "too many open files")


@test("metrics-tls", limit=120, slow=True)
def metrics_over_tls(w):
    """The page over TLS: by files that are renewed, for readers of a CA; by the server's SVID, for SPIFFE IDs."""
    def get(port, who=None):
        return "spire_server_" in http_get("https://127.0.0.1:%d/metrics" % port, certificate=who)[1]

    def shown(port):
        return run(["openssl", "s_client", "-nameopt", "oneline", "-connect", "127.0.0.1:%d" % port], stdin="")[1]

    ca, port = w.pop_authority(), free_port()
    (cert, key), reader = w.pop_certificate("metrics"), w.pop_certificate("reader")
    files = 'cert_file = "%s" key_file = "%s" client_ca_file = "%s"' % (cert, key, ca)
    s = w.server("files", home="files", top="telemetry { Prometheus { port = %d tls { %s } } }" % (port, files)).start()
    until("a reader of that CA gets the page", lambda: get(port, reader), 10)
    check(not get(port), "nobody gets it without a certificate")
    check(not get(port, w.mint(s, "svid", "spiffe://example.org/prometheus")), "an SVID is of another CA")
    same("plain HTTP", http_get("http://127.0.0.1:%d/metrics" % port)[1].count("spire_server_"), 0)
    has("the certificate", shown(port), "CN = metrics")
    for old, new in zip((cert, key), w.pop_certificate("renewed")):
        os.rename(new, old)
    until("the next one is shown", lambda: "CN = renewed" in shown(port), 10)
    s.stop()
    bad = w.server("bad", home="bad", top="telemetry { Prometheus { port = %d tls { %s } } }" % (port, files.replace(ca, ca + ".not")))
    status, out, err = run([SERVER, "validate", "-config", bad.conf])
    same("exit status of validate", status, 1)
    for said in out + err, bad.start().log():
        has("why", said, ca + ".not: no such file or directory")
    check(not get(port), "the page is served without the clients' CA")
    bad.stop()

    ids = 'use_spire_svid = true authorized_spiffe_ids = ["spiffe://example.org/prometheus"]'
    s = w.server("svid", home="svid", top="telemetry { Prometheus { port = %d tls { %s } } }" % (port, ids)).start()
    until("who is named gets the page", lambda: get(port, w.mint(s, "named", "spiffe://example.org/prometheus")), 10)
    check(not get(port, w.mint(s, "other", "spiffe://example.org/other")), "nobody else does")
    check(not get(port), "nor does who shows nothing")
