# SPDX-License-Identifier: Apache-2.0
"""The promises to who runs a released version (tests/released/README.md): its data opens whole, its cluster is updated one node at a time, and a
program written against it works on."""
from cluster import *
from fleet import Balancer, Guard
from lib import *
from released import *
from released import check_digests
import history_api
import urllib.request
import uuid
import wire


@for_each_release(test, "released-data", limit=300)
def data(w, release):
    """The data of a single server and of a cluster of three opens whole, and accepts writes. Its agents are served."""
    status, out, err = run([HOME + "/data", "-check", SERVER, "%s/%s.tar.gz" % (HOME, RELEASES[release])], seconds=280)
    check(status == 0, out + err)


def check_mixed_history(c):
    """All members record the same history."""
    check_digests(c.nodes)
    until("the writes are recorded", lambda: all(history_api.changes(node) for node in c.nodes), 10)


def refused_requests(nodes):
    """Sends each node requests that the state refuses. Their request IDs make every member store the refusal's text."""
    entry = {"spiffe_id": {"trust_domain": TD, "path": "/refused"}, "parent_id": {"trust_domain": TD, "path": "/node"},
             "selectors": [{"type": "a", "value": "b"}]}
    agent = {"id": {"trust_domain": TD, "path": "/spire/agent/none"}}
    relationship = {"trust_domain": "none.org", "bundle_endpoint_url": "https://127.0.0.1/", "https_web": {}}
    requests = [
        ("Entry.BatchCreateEntry", {"entries": [{**entry, "federates_with": ["none.org"]}]}),
        ("Entry.BatchCreateEntry", {"entries": [{**entry, "selectors": entry["selectors"] * 2}]}),
        ("Entry.BatchUpdateEntry", {"entries": [{**entry, "id": "none"}]}),
        ("Entry.BatchDeleteEntry", {"ids": ["none"]}),
        ("Agent.BanAgent", agent),
        ("Agent.DeleteAgent", agent),
        ("Bundle.BatchUpdateFederatedBundle", {"bundle": [{"trust_domain": "none.org"}]}),
        ("Bundle.BatchDeleteFederatedBundle", {"trust_domains": ["none.org"]}),
        ("TrustDomain.BatchUpdateFederationRelationship", {"federation_relationships": [relationship]}),
        ("TrustDomain.BatchDeleteFederationRelationship", {"trust_domains": ["none.org"]})]
    for method, request in requests:
        metadata, answers = [("trefoil-request-id", str(uuid.uuid4()))], set()
        for node in nodes:
            link = node.link()
            replies, code, text, _ = link.call(method, [request], metadata)
            link.close()
            status = replies[0]["results"][0]["status"] if code == 0 else {"code": code, "message": text}
            check(status.get("code", 0) != 0, "%s at %s was not refused" % (method, node.name))
            check("trefoil-revision" in link.headers, "%s did not reach the Raft log: %s" % (method, status))
            answers.add((status["code"], link.headers["trefoil-revision"]))
        check(len(answers) == 1, "the retries of %s were not replayed: %s" % (method, answers))


@test("released-refusals-" + LAST, limit=120, needs=LAST)
def refusals(w):
    """Refused requests with request IDs leave members of the released version and of this one with equal states."""
    c = Updated(w)
    upgraded = c.nodes[2]
    same("exit status", upgraded.stop(), 0)
    upgraded.argv[0] = SERVER
    upgraded.start()
    one_cluster(c.nodes)
    for nodes in c.nodes, c.nodes[::-1]:  # each version proposes the first attempt once
        refused_requests(nodes)
        check_digests(c.nodes)


@test("released-administration-" + LAST, limit=240, needs=LAST)
def administration(w):
    """Shared settings, a CA rotation and a restore work through a member of each version, with equal states."""
    c = Updated(w)
    old, _, new = c.nodes
    same("exit status", new.stop(), 0)
    new.argv[0] = SERVER
    new.start()
    for node, leader, hours in (new, old, 48), (old, new, 36):
        c.settle()
        has("a change of settings", node.cli("settings", "set", "server.ca_ttl=%dh" % hours), "Applied on 3 nodes")
        if c.leader(30) is not leader:
            node.cli("cluster", "transfer", leader.name)
        node.cli("cluster", "wait", "-may-stop")
        node.cli("ca", "rotate", "-emergency", "-yes", "-bundleWait", "0s", "-svidWait", "0s")
        snapshot = "%s/%s.snap" % (w.dir, node.name)
        node.cli("snapshot", "save", snapshot)
        create_entry(node, "mistake", "spiffe://example.org/node", OWN_UID)
        node.cli("snapshot", "restore", snapshot, "-yes")
        same("the entries", entries(leader), {})
        check_digests(c.nodes)


@test("released-update-" + LAST, limit=400, agent=True, needs=LAST)
def update(w):
    """A cluster of the released version becomes one of this version, node by node, under writers and agents; two steps are taken back."""
    c = Updated(w)
    n1, n2, n3 = c.nodes
    load, caller = long_load(c.nodes), Caller(w, c.nodes)
    token = n1.cli("token", "generate", "-spiffeID", "spiffe://example.org/fleet").split(": ")[1].split()[0]
    agent = w.agent(Balancer(c.nodes)).start(token)
    create_entry(n1, "app", "spiffe://example.org/fleet", OWN_UID)
    guard = Guard(agent)
    guard.all_have(1)
    load.goes_on()
    # What only this version knows is not used before the last node is upgraded, so the others can go back.
    for node, binary in (n1, SERVER), (n2, SERVER), (n2, c.old):
        c.runs(node, binary, load)
        c.orders(load)
        check_mixed_history(c)
    c.runs(n2, SERVER, load)
    c.runs(n1, c.old, load)
    check_mixed_history(c)
    c.runs(n1, SERVER, load)
    c.runs(n3, SERVER, load)
    until("the writes are recorded", lambda: history_api.changes(n3), 10)
    same("the versions", len({m["version"] for m in n1.status()["members"]}), 1)
    caller.stop()
    agents = "; " + guard.stop()
    want = load.stop()
    same_entries(c.settle(), want)
    check_digests(c.nodes)
    same("different histories", len({json.dumps(history_api.records(node)) for node in c.nodes}), 1)
    w.note = "%d writes acknowledged, slowest %.2f s; an agent of ours made %d calls and %d renewals%s" % (
        load.acknowledged, load.slowest, caller.calls, caller.renewals, agents)


# --- what a program sees ----------------------------------------------------
def compare(name, now):
    """now: {head: [what there is to say of it]}. A file has a line for each: "HEAD: this; that;". What it says must be among what is true now."""
    path = "%s/%s.txt" % (HOME, name)
    if os.environ.get("RECORD"):
        with open(path, "w") as f:
            f.writelines("%s:%s\n" % (head, "".join(" %s;" % part for part in parts)) for head, parts in now.items())
    gone = []
    for line in open(path):
        head, _, parts = line.replace("\n", " ").partition(": ")
        if head not in now:
            gone.append(head)
        gone += ["%s: %s" % (head, part) for part in parts.strip(" ;").split("; ") if part and part not in now.get(head, [part])]
    check(not gone, lambda: "%d things are gone, or mean something else now (%s.txt):\n%s" % (len(gone), name, "\n".join(gone[:40])))


def commands(*words):
    """{a command's words: its flags with type and default}, of all below these words."""
    text = run([SERVER, *words, "-help-all"])[2]
    below = re.findall(r"^    (\w[\w-]*)", text.partition("Usage:" if not words else "Subcommands:")[2], re.M)
    if below:
        return {head: flags for word in below for head, flags in commands(*words, word).items()}
    flags, arguments = [], re.search(r"^Usage: .*?((?: \[?[A-Z]+\]?(?:\.{3})?)*) \[flags\]", text, re.M)[1]
    for flag, kind, help in re.findall(r"^  -(\S+)(?: (\S+))?((?:\n {8}.*)+)", text, re.M):
        help = re.sub(r"(\d+m)\)$", r"\g<1>0s)", re.sub(r"(\d+h)\)$", r"\g<1>0m)", help))  # as releases print it
        default = re.search(r"\(default (\S+)\)$", help)
        kind = "value" if (words, flag) == (("login", "token"), "role") else kind  # as releases name that type
        flags.append("-" + flag + (" " + kind if kind else "") + (" " + default[1] if default else ""))
    return {" ".join(words): (["takes" + arguments] if arguments else []) + flags}


def shape(value, path=""):
    """What a program may count on in a JSON document: "members[].name string"; of words that are always the same, themselves."""
    if isinstance(value, dict):
        return set().union({path + " object"} if path else (), *(shape(v, path + "." + k if path else k) for k, v in value.items()))
    if isinstance(value, list):
        return set().union({path + "[]"}, *(shape(v, path + "[]") for v in value))
    kind = {str: "string", bool: "truth", int: "number", float: "number", type(None): "null"}[type(value)]
    fixed = isinstance(value, str) and re.fullmatch("[a-zA-Z_]+", value) and re.search(r"(state|role|type|level|load|kind|message|match\w*)$", path)
    return {path + " " + (json.dumps(value) if fixed else kind)}


class Program:
    """Runs commands with -output json, and keeps of each its exit code and the shape of its answers. A word that differs from run to run is given as (word, NAME)."""

    def __init__(self):
        self.seen = {}

    def __call__(self, node, *words, output=True):
        argv = [word if isinstance(word, str) else word[0] for word in words]
        name = " ".join(word if isinstance(word, str) else word[1] for word in words).strip()
        status, out, _ = node.cli(*argv, *(["-output", "json"] if output else []), code=None)
        parts = {"exit code %d" % status}
        documents = [json.loads(line) for line in out.splitlines()] if output and out.startswith(("{", "[")) else []
        for document in documents:
            parts |= shape(document, "" if isinstance(document, dict) else "answer")
        while name in self.seen:
            name += ", again"
        self.seen[name] = sorted(parts, key=lambda p: (not p.startswith("exit"), p))
        return documents[0] if documents else None


def read_metrics(metrics, *ports):
    """Adds the type and the labels of each series."""
    for port in ports:
        with urllib.request.urlopen("http://127.0.0.1:%d/metrics" % port, timeout=10) as page:
            text = page.read().decode()
        kinds = dict(re.findall(r"^# TYPE (\S+) (\S+)$", text, re.M))
        for series, labels in re.findall(r"^(\w+?)(?:_sum|_count|_bucket)?(?:\{(.*)\})? \S+$", text, re.M):
            if series in kinds:
                metrics.setdefault(series, {kinds[series]}).update(re.findall(r'(\w+)="', labels))


@test("released-program", limit=240)
def program(w):
    """Commands, flags, exit codes, JSON and metrics are what they were, and more. RECORD=1 writes the files anew."""
    compare("commands", commands())
    ports = {name: free_port() for name in ("n1", "n2", "n3")}
    c = Cluster(w, top=lambda name: 'telemetry { Prometheus { host = "127.0.0.1" port = %d } }' % ports[name])
    n, p = c.nodes[0], Program()
    node, web, agent_flags = "spiffe://example.org/node", "spiffe://example.org/web", ("-selector", "unix:uid:1")

    until("each has an authority", lambda: all(m["x509_authority"] for m in n.status()["members"]), 20)
    p(n, "healthcheck", output=False)
    p(n, "healthcheck", "-socketPath", (w.dir + "/nobody", "NOBODY"), output=False)
    p(n, "nonsense", output=False)
    p(n, "entry", "create")
    entry = p(n, "entry", "create", "-parentID", node, "-spiffeID", web, *agent_flags, "-admin", "-dns", "web.example.org", "-hint", "h", "-x509SVIDTTL", "60", "-jwtSVIDTTL", "60")
    entry = entry["results"][0]["entry"]["id"], "ID"
    p(n, "entry", "create", "-parentID", node, "-spiffeID", web, *agent_flags)
    p(n, "entry", "show")
    p(n, "entry", "show", "-entryID", entry)
    p(n, "entry", "show", "-entryID", "none")
    p(n, "entry", "count")
    p(n, "entry", "update", "-entryID", entry, "-parentID", node, "-spiffeID", web, "-selector", "unix:uid:2")
    p(n, "explain", "-spiffeID", web)
    p(n, "explain", "-spiffeID", "spiffe://example.org/nobody")
    p(n, "entry", "delete", "-entryID", entry)
    p(n, "entry", "delete", "-entryID", entry)

    p(n, "token", "generate", "-spiffeID", node)
    identity, agent = w.attest(n, "agent")
    agent = agent, "AGENT"
    same("an agent is no admin", n.link(identity).call("Entry.ListEntries", [{}])[1], 7)
    p(n, "agent", "list")
    p(n, "agent", "count")
    p(n, "agent", "show", "-spiffeID", agent)
    p(n, "agent", "purge", "-dryRun")
    p(n, "agent", "ban", "-spiffeID", agent)
    p(n, "agent", "evict", "-spiffeID", agent)
    p(n, "agent", "show", "-spiffeID", agent)

    foreign = w.write("foreign.json", n.cli("bundle", "show", "-format", "spiffe")), "FILE"
    p(n, "bundle", "show")
    p(n, "bundle", "set", "-id", "spiffe://b.org", "-path", foreign, "-format", "spiffe")
    p(n, "bundle", "list")
    p(n, "bundle", "count")
    p(n, "bundle", "delete", "-id", "spiffe://b.org")
    p(n, "bundle", "delete", "-id", "spiffe://b.org")
    url = "https://127.0.0.1:%d/" % ports["n1"], "URL"  # ours, and no bundle endpoint
    how = ("-trustDomain", "c.org", "-bundleEndpointURL", url, "-bundleEndpointProfile", "https_web")
    p(n, "federation", "create", *how)
    p(n, "federation", "list")
    p(n, "federation", "show", "-trustDomain", "c.org")
    p(n, "federation", "update", *how)
    p(n, "federation", "refresh", "-id", "c.org")
    metrics = {}
    read_metrics(metrics, *ports.values())  # a partner's series end with its relationship
    p(n, "federation", "delete", "-id", "c.org")
    p(n, "federation", "delete", "-id", "c.org")

    p(n, "x509", "mint", "-spiffeID", web)
    p(n, "jwt", "mint", "-spiffeID", web, "-audience", "a")
    p(n, "logger", "get")
    p(n, "logger", "set", "-level", "info")
    p(n, "logger", "reset")
    for kind in "x509", "jwt":
        old = p(n, "localauthority", kind, "show")["active"]["authority_id"], "OLD"
        new = p(n, "localauthority", kind, "prepare")["prepared_authority"]["authority_id"], "NEW"
        p(n, "localauthority", kind, "activate", "-authorityID", new)
        p(n, "localauthority", kind, "taint", "-authorityID", old)
        p(n, "localauthority", kind, "revoke", "-authorityID", old)
        p(n, "localauthority", kind, "revoke", "-authorityID", old)
    p(n, "debug", "tasks")
    p(n, "bench", "-load", "x509,jwt", "-clients", "1", "-for", "200ms")

    p(n, "cluster", "status")
    p(n, "cluster", "token")
    p(n, "cluster", "wait", "-members", "3", "-leader")
    p(n, "cluster", "transfer", "n2")
    p(n, "cluster", "demote", "n3")
    p(n, "cluster", "promote", "n3")
    p(n, "cluster", "rotate-key")
    p(n, "cluster", "remove", "nobody")
    p(n, "cluster", "remove", "n3", ("-renewIn=0s", ""))
    snapshot, nonsense = (w.dir + "/state.snap", "FILE"), (w.write("nonsense", "x" * 1000), "NONSENSE")
    p(n, "snapshot", "save", snapshot)
    for verb in "inspect", "restore":
        p(n, "snapshot", verb, snapshot, output=verb != "inspect")
        p(n, "snapshot", verb, nonsense, output=verb != "inspect")
    inspected = run([SERVER, "snapshot", "inspect", "-output", "json", snapshot[0]])
    p.seen["snapshot inspect FILE"] = ["exit code %d" % inspected[0]] + sorted(shape(json.loads(inspected[1])))
    compare("output", p.seen)

    for method in "ExplainToken", "HistoryChanges", "Pods", "Usage":  # a method has metrics after its first call
        wire.METHODS["Empty." + method] = "trefoil.cluster.v1.Cluster/" + method, "Removed", "Removed"
        n.link().call("Empty." + method, [{}])
    read_metrics(metrics, ports["n1"], ports["n2"])
    compare("metrics", {series: sorted(parts) for series, parts in sorted(metrics.items())})
