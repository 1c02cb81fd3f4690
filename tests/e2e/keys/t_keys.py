# SPDX-License-Identifier: Apache-2.0
"""The keys of the authorities: whose file is whose, and that none is lost."""
import glob, json, os, shutil

from cluster import *
from lib import *
from service_user import SERVICE, as_service


def content(path):
    with open(path, "rb") as f:
        return f.read()


def keys(path):
    return json.loads(content(path))["keys"]


def authority(server):
    return json.loads(server.cli("localauthority", "x509", "show", "-output", "json"))["active"]["authority_id"]


def beside(path):
    return glob.glob(path + ".trefoil-*")


@test("keys-of-a-spire-server", limit=180, agent=True, cli=True)
def spire_keys(w):
    """Who only tries our server with the config file of his SPIRE server finds that one as it was."""
    old = w.server("old", binary=STOCK_SERVER).start(60)
    path = old.data + "/keys.json"
    agent = w.agent(old).start(old.stock_cli("token", "generate").split()[1])
    old.stock_cli("entry", "create", "-parentID", agent.id(old), "-spiffeID", "spiffe://example.org/web", "-selector", "unix:uid:%d" % os.getuid())
    agent.wait_x509("web")
    bundle, before = old.stock_cli("bundle", "show"), content(path)
    agent.stop()
    old.stop()

    ours = w.server("ours", config=open(old.conf).read(), port=old.port)
    status, out, err = run([SERVER, "validate", "-config", ours.conf])
    same("validate: " + out + err, status, 0)
    has("validate", out + err, "another server's keys", path)
    for _ in range(2):
        ours.start().serves()
        signer = authority(ours)
        ours.cli("localauthority", "x509", "prepare")
        ours.stop()
        same("SPIRE's keys", content(path), before)
        own = beside(path)
        same("files of ours", len(own), 1)
        same("its mode", os.stat(own[0]).st_mode & 0o7777, 0o600)
    has("the log", ours.log(), "keys that are not in this server's state", own[0])
    same("the authority after a restart", authority(ours.start()), signer)
    ours.kill()

    old.start(60)
    same("the bundle of the SPIRE server", old.stock_cli("bundle", "show"), bundle)
    agent.start()
    agent.wait_x509("web")
    same("attestations", agent.log().count("Node attestation was successful"), 1)


@test("keys-data-wiped", limit=150, slow=True)
def data_wiped(w):
    """Keys outlive the state that knew them, and serve it again when it comes back, in whichever file they are."""
    path, snap = w.dir + "/keys.json", w.dir + "/f.snap"
    s = w.server()
    with open(s.conf) as f:
        text = f.read().replace(s.data + "/keys.json", path)
    w.write("server.conf", text)
    first = authority(s.start())
    s.cli("snapshot", "save", snap)
    s.kill()
    before = content(path)
    shutil.rmtree(s.data)
    second = authority(s.start())  # another server, as far as anybody knows
    check(second != first, "a new state has a new authority")
    s.cli("snapshot", "save", snap + ".2")
    s.kill()
    same("the former keys", content(path), before)
    own = beside(path)
    same("files of ours", len(own), 1)
    same("the authority after a restart", authority(s.start()), second)
    s.stop()
    for snapshot, want in (snap, first), (snap + ".2", second), (snap, first):
        shutil.rmtree(s.data)
        status, out, err = run([SERVER, "snapshot", "restore", snapshot, "-dataDir", s.data])
        same("restore: " + out + err, status, 0)
        same("the authority of " + snapshot, authority(s.start()), want)
        s.cli("localauthority", "jwt", "prepare")
        s.stop()
        for name, key in json.loads(before)["keys"].items():
            check(key in keys(path).values(), name + " of the first server is lost")
    os.unlink(path)
    os.rename(own[0], path)  # as the recipe for the worst day has it
    shutil.rmtree(s.data)
    run([SERVER, "snapshot", "restore", snap + ".2", "-dataDir", s.data])
    same("the authority of keys that were put back", authority(s.start()), second)


def all_his(folder):
    for base, folders, files in os.walk(folder):
        for name in folders + files:
            path = os.path.join(base, name)
            same("the owner of " + path, (os.lstat(path).st_uid, os.lstat(path).st_gid), (SERVICE, SERVICE))


@test("root-recovers", limit=200, needs="root")
def root_recovers(w):
    """What root makes in a service's data folder is the service's; what root's own server has left is named, with the way out."""
    c = Cluster(w, 3)
    n, snap = c.nodes[0], w.dir + "/f.snap"
    n.cli("snapshot", "save", snap)
    for node in c.nodes:
        node.kill()
    as_service(w, n)
    status, out, err = run([SERVER, "cluster", "recover", "-dataDir", n.data, "-yes"])
    same("recover: " + out + err, status, 0)
    all_his(n.data)
    n.start()
    n.stop()

    shutil.rmtree(n.data)
    os.mkdir(n.data)
    os.chown(n.data, SERVICE, SERVICE)
    status, out, err = run([SERVER, "snapshot", "restore", snap, "-dataDir", n.data])
    same("restore: " + out + err, status, 0)
    all_his(n.data)
    n.start()
    n.stop()
    all_his(n.data)

    service, n.argv = n.argv, n.argv[-4:]
    n.start()  # once as root
    n.stop()
    os.unlink(n.sock) if os.path.exists(n.sock) else None
    os.chown(n.data + "/state.current", 0, 0)
    os.chmod(n.data + "/state.current", 0o600)
    n.argv, before = service, n.mark()
    n.spawn()
    check(n.exit_code() != 0, "it starts with root's files")
    has("the log", n.log(before), "is owned by root, and this process (running as user 4711) cannot access it",
        "chown -R --reference=")
    tool("sh", "-c", "chown -R --reference=%s %s/*" % (n.data, n.data))
    n.start()


@test("root-validates", needs="root")
def root_validates(w):
    """`validate` by root makes the log's file in a service's folder, as SPIRE's does: the service can write it. In the data folder it leaves nothing."""
    logs = w.dir + "/logs"
    os.mkdir(logs)
    s = w.server(server='  log_file = "%s/server.log"' % logs)
    os.mkdir(s.data)
    for folder in (logs, s.data):
        os.chown(folder, SERVICE, SERVICE)
    status, out, err = run([SERVER, "validate", "-config", s.conf])
    same("validate: " + out + err, status, 0)
    same("the log", os.listdir(logs), ["server.log"])
    all_his(logs)
    same("the data", os.listdir(s.data), [])
    as_service(w, s)
    s.start()
    before = tree(s.data)
    same("validate beside it", run([SERVER, "validate", "-config", s.conf])[0], 0)
    same("files", sorted(tree(s.data)), sorted(before))
    all_his(s.data)


@test("keys-not-dumped", limit=90, needs="root")
def not_dumped(w):
    """Neither a core file nor another process of the same user gets at the memory that the private keys are in, unless a flag allows it."""
    node = Node(w, "n1")
    as_service(w, node)
    plain = node.argv
    for flags, status in ([], 1), (["-allowDump"], 0):
        node.argv = plain + flags
        node.start("-bootstrap") if not os.path.exists(node.data) else node.start()
        node.serves()
        done = run(["setpriv", "--reuid", str(SERVICE), "--regid", str(SERVICE), "--clear-groups", "--", "sh", "-c", "exec 3< /proc/%d/mem" % node.pid])
        same("another process reads its memory with %s: %s" % (flags, done[2]), min(done[0], 1), status)
        with open("/proc/%d/limits" % node.pid) as f:
            core = next(line.split()[4:6] for line in f if line.startswith("Max core file size"))
        check(flags or core == ["0", "0"], "core files are possible: %s" % core)
        node.stop()


def parents(server):
    return sorted((e["id"], e["parent_id"]["path"], e["selectors"][0]["value"]) for e in json.loads(server.cli("entry", "show", "-output", "json"))["entries"])


@test("snapshot-hides-tokens", limit=120)
def hides_tokens(w):
    """Who has a snapshot cannot attest with a join token that nobody had used; a running cluster has its entries back whole."""
    n, snap = Node(w, "n1"), w.dir + "/f.snap"
    n.start("-bootstrap")
    used, later, unused = (n.cli("token", "generate", "-spiffeID", "spiffe://example.org/host/" + name, "-ttl", "3600").split()[1] for name in "abc")
    w.attest(n, "a", used)
    n.cli("entry", "create", "-parentID", "spiffe://example.org/spire/agent/join_token/" + later, "-spiffeID", "spiffe://example.org/web", "-selector", "a:b")
    before = parents(n)
    told = json.loads(n.cli("snapshot", "save", snap, "-output", "json"))
    same("entries", told["entries"], 4)
    for name, token, there in ("used", used, True), ("used later", later, False), ("unused", unused, False):
        same("the token that is " + name, token.encode() in content(snap), there)
    w.attest(n, "b", later)
    for entry, parent, _ in before:
        if later in parent:
            n.cli("entry", "delete", "-entryID", entry)
    out = json.loads(n.cli("snapshot", "restore", snap, "-yes", "-output", "json"))
    same("restored", (out["created"], out["updated"], out["deleted"], out["kept"]), (2, 0, 0, 2))
    same("entries after the restore", parents(n), before)
    w.attest(n, "c", unused)
    n.kill()
    shutil.move(n.data, n.data + ".lost")
    status, out, err = run([SERVER, "snapshot", "restore", snap, "-dataDir", n.data])
    same("restore: " + out + err, status, 0)
    n.start()
    same("content", json.loads(n.cli("snapshot", "save", snap, "-output", "json"))["content"], told["content"])
