# SPDX-License-Identifier: Apache-2.0
"""Keys in a cloud's KMS, and a cloud's CA: SPIRE's real AWS plugins against moto. See aws.py."""
import os
import pathlib
import re
import time

from aws import FAULTS, NEEDS, REGION, Account, CloudCluster, edit
from cluster import Cluster, one_cluster
from crowd import NO_LIMITS
from lib import OUR_AGENT, SERVER, STOCK_AGENT, STOCK_SERVER, TD, check, has, run, same, test, tool, until
from plugin_faults import key_id, mint, page
from problems import problems
from rotations import Rotation, bundle_keys
from spire import Host, Served
from workloads import API, ask, create, entry, field, joined, served, values

WEB = "spiffe://%s/web" % TD
OTHER_REGION = "eu-west-1"
KINDS = "x509", "jwt"


def authorities(server):
    return [server.active_authority(kind)["authority_id"] for kind in KINDS]


def is_ready(node):
    return page(node.health_port, "/ready")[0] == 200


def signs_itself(node, own=None):
    """Waits, because other members sign for a node until its KMS has answered again."""
    own = own or authorities(node)[1]
    until("%s signs with its own key" % node.name, lambda: key_id(node) == own, 60)


def chains_to(account, server):
    """A new X509-SVID verifies against the root of Private CA."""
    chain = account.world.mint(server, "svid", WEB)[0]
    tool("openssl", "verify", "-CAfile", account.world.write("root.pem", account.root), "-untrusted", chain, chain)


def command(server, *words, code=0):
    """Runs a command that starts the server's plugins. -> both of its outputs"""
    status, out, err = run([SERVER, *words], env={**os.environ, **server.env})
    same("%s: %s%s: exit status" % (" ".join(words), out, err), status, code)
    return out + err


def refuses_to_start(server):
    """-> its log"""
    mark = server.mark()
    server.spawn()
    until("the server exits", lambda: not server.alive(), 20, (server.listens, "it has started"))
    same("the exit status", server.exit_code(), 1)
    return server.log(mark)


class Workload:
    """The caller of an agent that knows only one node. No request is repeated, so every failure counts."""

    def __init__(self, w, node, binary=OUR_AGENT):
        self.agent, self.names, self.audiences = joined(w, node, binary=binary), [], 0
        self.gets_svids(node)

    def gets_svids(self, node):
        """Each SVID needs a new signature, because the agent has neither this entry nor these audiences cached."""
        self.names.append("web%d" % len(self.names))
        create(node, entry(self.names[-1]))
        served(self.agent, *self.names)
        for _ in range(3):
            self.audiences += 1
            request = field(1, "audience%d" % self.audiences) + field(2, "spiffe://%s/web0" % TD)
            response = ask(self.agent, API + "FetchJWTSVID", request)
            check(isinstance(response, bytes) and values(response, 1, 2), "no JWT-SVID: %r" % (response,))


# --- faults of AWS ---

def faults_at_one_node(w, agent_binary):
    account = Account(w)
    cluster = CloudCluster(account, plugins=account.private_ca())
    sick = cluster.nodes[1]
    workload, own = Workload(w, sick, agent_binary), authorities(sick)
    same("the roots in the bundle", sick.cli("bundle", "show").split(), account.root.split())
    for fault in FAULTS:
        signs_itself(sick, own[1])
        sick.endpoint.fail(fault)
        check(key_id(sick) not in (None, own[1]), "%s: no member signs for the request that meets the fault" % fault)
        workload.gets_svids(sick)
        chains_to(account, sick)
        until("status reports the fault " + fault, lambda: problems(cluster.nodes[0], "signing_stalled"), 30)
        check(sick.endpoint.failed > 0, "the plugin has not met the fault " + fault)
        check(is_ready(sick), "%s: the node is not ready, although other members sign for it" % fault)
        workload.gets_svids(sick)
        sick.endpoint.fail(None)
        until("status reports no fault", lambda: not problems(cluster.nodes[0], "signing_stalled"), 60)
    signs_itself(sick, own[1])
    same("the node's authorities", authorities(sick), own)
    # The workload causes these two: it polls for a new entry, and disconnects after the first response.
    expected = "No identity issued|Failed to send X.509 SVID response.*transport is closing"
    same("the agent's errors", re.findall(r".*level=error (?!msg=.(?:%s)).*" % expected, workload.agent.log()), [])


@test("cloud-one-node-fails", limit=240, needs=NEEDS)
def one_node_fails(w):
    faults_at_one_node(w, OUR_AGENT)


@test("cloud-one-node-fails-stock-agent", limit=240, needs=NEEDS, agent=True)
def one_node_fails_stock_agent(w):
    faults_at_one_node(w, STOCK_AGENT)


@test("cloud-account-denied", limit=240, needs=NEEDS)
def account_denied(w):
    """No node can sign. Agents and administrators must still reach the API."""
    account = Account(w)
    cluster = CloudCluster(account, plugins=account.private_ca())
    own = [authorities(node) for node in cluster.nodes]
    workload = Workload(w, cluster.nodes[0])
    account.fail("deny")
    for node in cluster.nodes:
        same("the JWT-SVID of " + node.name, mint(node), None)
    until("no node is ready", lambda: not any(map(is_ready, cluster.nodes)), 30)

    # After a hang of the KMS, the ports would close 10 seconds later.
    end = time.monotonic() + 15
    until("the denial has lasted", lambda: time.monotonic() > end, 20,
          (lambda: not all(node.listens() for node in cluster.nodes), "a node has closed its API port"))
    for node in cluster.nodes:
        node.call("Bundle.GetBundle", who="tcp")
    create(cluster.nodes[1], entry("meanwhile"))
    same("the nodes that status reports", sorted(p["members"] for p in problems(cluster.nodes[0], "signing_stalled")),
         [[node.name] for node in cluster.nodes])
    has("the log", cluster.nodes[0].log(), "AccessDeniedException")

    account.fail(None)
    for node, (_, jwt_key) in zip(cluster.nodes, own):
        signs_itself(node, jwt_key)
    until("all nodes are ready", lambda: all(map(is_ready, cluster.nodes)), 30)
    workload.names.append("meanwhile")
    workload.gets_svids(cluster.nodes[0])
    same("the authorities", [authorities(node) for node in cluster.nodes], own)


@test("cloud-restart-in-outage", limit=240, needs=NEEDS)
def restart_in_outage(w):
    account = Account(w)
    cluster = CloudCluster(account, plugins=account.private_ca())
    first, restarted, stopped = cluster.nodes
    own, keys = authorities(restarted), account.aliases()
    restarted.stop()
    restarted.endpoint.fail("reset")
    restarted.start(seconds=60)
    one_cluster(cluster.nodes)

    stopped.stop()
    cluster.leader()
    create(first, entry("needs-the-vote"))
    until("another member signs for the node", lambda: key_id(restarted) == authorities(first)[1], 30)

    restarted.endpoint.fail(None)
    signs_itself(restarted, own[1])
    same("the node's authorities", authorities(restarted), own)
    same("the keys in the KMS", account.aliases(), keys)
    chains_to(account, restarted)
    until("Private CA signs the next CA",
          lambda: restarted.cli("localauthority", "x509", "prepare", code=None)[0] == 0, 60)


# --- mistakes with the key store ---

@test("cloud-wrong-region", limit=120, needs=NEEDS)
def wrong_region(w):
    account = Account(w)
    server = account.connect(w.server(server=account.plugin_dir + "\n" + NO_LIMITS), "single").start()
    workload, own, bundle, keys = Workload(w, server), authorities(server), bundle_keys(server), account.aliases()
    server.stop()

    edit(server, REGION, OTHER_REGION)
    has("the refusal", refuses_to_start(server), "abandon_authorities", own[0])
    same("the keys in the other region", account.aliases(OTHER_REGION), {})

    edit(server, OTHER_REGION, REGION)
    server.start()
    same("the state", (authorities(server), bundle_keys(server), account.aliases()), (own, bundle, keys))
    workload.gets_svids(server)


@test("cloud-shared-identifier", limit=240, needs=NEEDS)
def shared_identifier(w):
    account = Account(w)
    cluster = CloudCluster(account, identifier="shared")
    own, keys = {node: authorities(node) for node in cluster.nodes}, account.aliases()
    same("the number of keys", len(set(keys.values())), 6)

    def all_keep_their_keys():
        same("the keys that await deletion", account.deleted_keys(), [])
        check(keys.items() <= account.aliases().items(), "an alias has changed")
        for node in cluster.up():
            same("the authorities of " + node.name, authorities(node), own.setdefault(node, authorities(node)))
            signs_itself(node)

    for node in cluster.nodes:
        node.stop()
        node.start()
        one_cluster(cluster.nodes)
        all_keep_their_keys()

    removed = cluster.nodes.pop()
    removed.kill()
    cluster.leader()
    replacement = cluster.join()
    cluster.nodes[0].remove(removed.name, "-yes")
    replacement.await_own_authorities()
    one_cluster(cluster.nodes)
    all_keep_their_keys()


@test("cloud-reused-identifier", limit=240, needs=NEEDS)
def reused_identifier(w):
    """A replacement has the name of a removed member, and so its identifier."""
    account = Account(w)
    cluster = CloudCluster(account)
    cluster.join().await_own_authorities()
    removed = cluster.nodes.pop()
    old = authorities(removed)
    removed.kill()
    cluster.leader().remove(removed.name, "-yes")
    tool("rm", "-r", removed.data, removed.path)
    cluster.made -= 1
    replacement = cluster.join()
    replacement.await_own_authorities()
    new = authorities(replacement)
    check(not set(old) & set(new), "the replacement uses an authority of the removed member")
    signs_itself(replacement)
    replacement.stop()
    same("the authorities after a restart", authorities(replacement.start()), new)
    signs_itself(replacement)


# --- the change from KeyManager "disk" ---

@test("cloud-cluster-from-disk", limit=240, needs=NEEDS)
def cluster_from_disk(w):
    account = Account(w)
    cluster = Cluster(w, server=account.plugin_dir, metrics=True)
    workload = Workload(w, cluster.nodes[-1])
    for node in cluster.nodes:
        node.await_own_authorities()
    for node in cluster.nodes:
        old = authorities(node)
        cluster.exchange_reports()
        node.stop()
        if node is cluster.nodes[-1]:  # its agent must reconnect before the new CA signs
            edit(node, 'authority_spread = "1s"', 'authority_spread = "10m"')
        account.connect(node, node.name).start()
        one_cluster(cluster.nodes)
        if node is not cluster.nodes[-1]:
            check(not set(old) & set(authorities(node)), "the node has kept an authority")
            signs_itself(node)
        workload.gets_svids(cluster.nodes[-1])


@test("cloud-single-from-disk", limit=120, needs=NEEDS)
def single_from_disk(w):
    """A single server changes its KeyManager only below an upstream CA."""
    account = Account(w)
    server = w.server(server=account.plugin_dir + "\n" + NO_LIMITS).start()
    workload, with_disk = Workload(w, server), pathlib.Path(server.conf).read_text()
    server.stop()
    has("the refusal", refuses_to_start(account.connect(server, "single")), "abandon_authorities")

    w.write(server.conf, with_disk.replace("plugins {", "plugins {\n" + account.private_ca()))
    Rotation(w, server.start(), "-kind", "x509").finishes()
    workload.gets_svids(server)
    server.stop()
    chains_to(account, account.connect(server, "single").start())
    same("the number of keys in the KMS", len(account.aliases()), 2)
    workload.gets_svids(server)


# --- restore, migration and rollback ---

@test("cloud-restore", limit=120, needs=NEEDS)
def restore(w):
    """The identifier file is lost with the data directory."""
    account, identity = Account(w), w.dir + "/backup.key"
    recipient = re.search(r"age1\w+", tool(SERVER, "snapshot", "keygen", identity))[0]
    backups = 'backup "local" { recipients = ["%s"] directory = "%s/backups" }' % (recipient, w.dir)
    os.mkdir(w.dir + "/backups")
    server = account.connect(w.server(server=account.plugin_dir + "\n" + NO_LIMITS, top=backups), "unused")
    identifier = pathlib.Path(server.data, "identifier")
    edit(server, 'key_identifier_value = "unused"', 'key_identifier_file = "%s"' % identifier)
    workload, own = Workload(w, server.start()), authorities(server)
    server.cli("snapshot", "backup")
    latest = "latest", "-identity", identity, "-config", server.conf

    has("the drill", command(server, "drill", "restore", *latest), "Result           : passed",
        "which the drill did not check", "snapshot restore -dry-run")
    os.mkdir(w.dir + "/empty")
    has("the check that the drill advises",
        command(server, "snapshot", "restore", *latest, "-dry-run", "-dataDir", w.dir + "/empty"), "match, usable")

    server.kill()
    tool("rm", "-r", server.data)
    os.mkdir(server.data)
    (old,) = {alias.split("/")[3] for alias in account.aliases()}
    refusal = command(server, "snapshot", "restore", *latest, code=1)
    has("the refusal", refusal, "key_identifier_file", "contain the old identifier", "No data was restored")
    check(identifier.exists() and "Nothing was changed" not in refusal, refusal)
    identifier.write_text(old)
    command(server, "snapshot", "restore", *latest)
    same("the authorities", authorities(server.start()), own)
    workload.gets_svids(server)


@test("cloud-migration", limit=400, needs=NEEDS, agent=True, cli=True)
def migration(w):
    """Stock SPIRE with aws_kms becomes a cluster, rotates its keys, and returns."""
    account = Account(w)
    first, *others = hosts = [account.connect(Host(w, name), name) for name in ("s1", "s2", "s3")]
    served_by_first, own = Served(w, first.start(60), "stock").fetch_on(), authorities(first)
    first.stop()
    for host in hosts:
        edit(host, r"server \{", "server {\n" + account.plugin_dir)
        host.in_cluster()
        edit(host, 'drain = "0s"', 'drain = "0s" authority_spread = "1s"')
    command(first, "import", "spire", "-config", first.conf)
    same("the authorities after the import", authorities(first.runs(SERVER)), own)
    for host in others:
        host.env["TREFOIL_JOIN_TOKEN"] = first.cli("cluster", "token").split()[1]
        host.runs(SERVER)
    one_cluster(hosts)
    for host in hosts:
        signs_itself(host)
    own = [first.prepare(kind) for kind in KINDS]
    served_by_first.goes_on(first)
    for kind, authority in zip(KINDS, own):
        until("the new %s authority is active" % kind,
              lambda: first.cli("localauthority", kind, "activate", "-authorityID", authority, code=None)[0] == 0, 20)
    served_by_first.goes_on(first)

    for host in reversed(hosts):
        host.stop()
    refusal = command(others[0], "export", "spire", "-config", others[0].conf, code=1)
    has("an export on another node", refusal, "the node that ran the import", "stop s1 last")
    check('"disk"' not in refusal, refusal)
    first.remove("datastore.sqlite3*")
    has("the export", command(first, "export", "spire", "-config", first.conf), "remove plugin_dir", "cluster {}")
    first.edit(r"(?m)^(cluster|plugin_dir) .*", "")
    same("the authorities after the rollback", authorities(first.runs(STOCK_SERVER)), own)
    served_by_first.goes_on(first)


@test("cloud-service-environment", needs="root")
def service_environment(w):
    """Each command that starts a plugin passes server.env on. The plugin only records its variables."""
    server = w.server().start()
    server.cli("snapshot", "save", w.dir + "/state.snap")
    server.stop()
    command(server, "export", "spire", "-config", server.conf)
    seen = pathlib.Path(w.dir, "seen")
    plugin = w.write("plugin", '#!/bin/sh\necho "$PLAIN|$QUOTED|$TWICE|$SHELL_HAS|$COMMENT" > %s\n' % seen)
    os.chmod(plugin, 0o755)
    edit(server, 'KeyManager "disk".*', 'KeyManager "own" { plugin_cmd = "%s" plugin_data {} }' % plugin)
    for directory in "upper/trefoil", "work", "empty":
        os.makedirs(os.path.join(w.dir, directory))
    w.write("upper/trefoil/server.env",
            'PLAIN=a=b\r\n QUOTED = "c d"\nTWICE=1\n\n#COMMENT=e\n;COMMENT=f\nSHELL_HAS=file\nTWICE=2')
    mount = 'mount -t overlay overlay -o "lowerdir=/etc,upperdir=$0/upper,workdir=$0/work" /etc && exec "$@"'
    with_file = ["unshare", "-m", "sh", "-c", mount, w.dir]
    for words in (["validate"], ["import", "spire", "-check"], ["export", "spire", "-to", w.dir + "/exported"],
                  ["snapshot", "restore", w.dir + "/state.snap", "-dataDir", w.dir + "/empty"]):
        seen.write_text("")
        result = run([*with_file, SERVER, *words, "-config", server.conf], env={**os.environ, "SHELL_HAS": "shell"})
        same("the variables of the plugin of %s (%s)" % (words[0], result), seen.read_text(), "a=b|c d|2|shell|\n")
