# SPDX-License-Identifier: Apache-2.0
"""`ca rotate` on single servers and in clusters."""
import contextlib
import json
import os
import signal
import time

from agent_contacts import received, sequence
from cluster import Cluster
from history import changes
from lib import OUR_AGENT, SERVER, STOCK_AGENT, TD, answer, check, claims, free_port, has, run, same, test, tool, until
from logins import Laptop, login_token
from offline_root import Pki, edit, read
from plugin_faults import PluginCluster
from rotations import FAST_CONTACTS, Rotation, Workload, authority, bundle_keys, check_replaced, ids, listed, split_der
from terminal import Terminal
from workloads import create, entry, joined, served
import wire

HOSTS = ["127.0.0.%d" % n for n in (2, 3, 4)]
INVALID_ARGUMENT, FAILED_PRECONDITION = 3, 9

wire.MESSAGES.update({"RetireRequest": [(1, "ids", "[]string"), (2, "revoke", "bool")],
                      "BeginRequest": [(1, "x509", "bool")], "RotationReply": []})
wire.METHODS.update({"Cluster." + name: ("trefoil.cluster.v1.Cluster/" + name, request, "RotationReply")
                     for name, request in (("RetireAuthorities", "RetireRequest"), ("BeginRotation", "BeginRequest"))})


def plan(server, *flags):
    return json.loads(server.cli("ca", "rotate", "-dry-run", "-output", "json", *flags))


def fails(server, *flags):
    status, _, err = server.cli("ca", "rotate", *flags, code=None)
    same("exit status of ca rotate %s" % " ".join(flags), status, 1)
    return err


def await_authorities(server, nodes):
    until("all members have authorities", lambda: len(bundle_keys(server)) == 2 * nodes, 20)
    return bundle_keys(server)


@test("ca-rotate-single")
def single(world):
    """Forgotten, superseded and prepared keys go too. The plan and refusals change nothing."""
    server = world.server().start()
    for kind in "x509", "jwt":
        for _ in range(2):
            authority(server, kind, "activate", "-authorityID", authority(server, kind, "prepare"))
        authority(server, kind, "prepare")
        authority(server, kind, "prepare")
    before = bundle_keys(server)
    same("keys", len(before), 10)

    planned = plan(server)
    same("the JWT steps", planned["steps"]["jwt"],
         ["Prepare 1 JWT key", "Activate 1 JWT key", "Taint 5 JWT keys", "Revoke 5 JWT keys"])
    same("planned", {a["authority_id"] for a in planned["replaced"]}, ids(server))
    has("the plan", server.cli("ca", "rotate", "-dry-run"), "of the server", "Revoke 5 CAs", "Estimated time: ")
    has("a bad kind", fails(server, "-kind", "ssh"), "-kind must be x509, jwt or all")
    has("a negative wait", fails(server, "-svidWait", "-1s"), "must not be negative")
    has("an emergency in a script", fails(server, "-emergency"), "pass -yes")
    has("a declined confirmation", Terminal(server, "ca", "rotate").shows("Type yes").ends(1, "no\n"),
        "nothing was changed")
    same("after the plans and refusals", (bundle_keys(server), listed(server)["rotation_began_at"]), (before, 0))

    cas = ids(server, kind="x509")
    Terminal(server, "ca", "rotate", "-kind", "jwt").shows("Type yes").ends(0, "yes\n")
    same("after rotating one kind", (ids(server, kind="x509"), len(ids(server, kind="jwt"))), (cas, 1))
    before |= bundle_keys(server)
    replaced = ids(server)
    result = json.loads(server.cli("ca", "rotate", "-output", "json"))
    same("replaced", {a["authority_id"] for a in result["replaced"]}, replaced)
    same("authorities", {a["authority_id"] for a in result["authorities"]}, ids(server))
    check_replaced(server, before, 1)
    bundle = world.write("bundle.pem", server.cli("bundle", "show"))
    out = run(["openssl", "s_client", "-connect", "127.0.0.1:%d" % server.port, "-CAfile", bundle, "-alpn", "h2"])[1]
    has("the server's own SVID", out, "Verification: OK")


@test("ca-rotate-emergency-gives-up-once", slow=True)
def gives_up_once(world):
    server = world.server(env=FAST_CONTACTS).start()
    _, silent = world.attest(server, "silent")
    log = Rotation(world, server, "-emergency", "-yes", "-kind", "x509", "-agentWait", "4s").finishes()
    check("agent to " not in log.partition("No longer waiting for " + silent)[2], "it has waited again:\n" + log)
    has("the result", log.rpartition("Rotated")[2], silent)


@test("ca-rotate-resume")
def resume(world):
    """An agent that does not sync delays the rotation. A later run continues the rotation, unless it has -restart."""
    server = world.server(env=FAST_CONTACTS).start()
    _, silent = world.attest(server, "silent")
    before, active = bundle_keys(server), ids(server, state="active")
    has("the plan's warning", " ".join(plan(server)["warnings"]), "1 agent that is not connected: " + silent)

    first = Rotation(world, server).says("1 of 1 agent to receive the new trust bundle: " + silent).says("agent evict")
    first.child.send_signal(signal.SIGTERM)
    same("exit status after the signal", first.exit_code(), -signal.SIGTERM)
    has("the output", first.log(), "The rotation is not finished")
    same("active authorities", ids(server, state="active"), active)
    has("ca list", server.cli("ca", "list", code=None)[2], "is not finished")
    abandoned = ids(server, state="prepared")

    Rotation(world, server, "-restart").says("Waiting up to").kill()
    prepared = ids(server, state="prepared")
    same("new keys after -restart", (len(prepared), prepared & abandoned), (2, set()))
    server.kill()
    server.start()

    # Without the restart, the server would know that its old key has signed nothing.
    last = Rotation(world, server, "-agentWait", "1s").says("Continuing the rotation").says("Revoked 2 CAs")
    has("the output", last.log(), "No longer waiting for " + silent, "for the JWT-SVIDs of the old keys to expire")
    last.kill()
    same("the prepared keys were kept", ids(server, state="active"), prepared)
    same("the finished kind does not begin again", plan(server)["steps"]["x509"], [])
    same("the history has the start and the restart, but not the continuation",
         [change["what"] for change in changes(server)], ["started CA rotation x509+jwt"] * 2)

    server.cli("agent", "evict", "-spiffeID", silent)
    before |= bundle_keys(server)
    has("an emergency", Rotation(world, server, "-emergency", "-yes").finishes(), "JWT-SVIDs that are in use")
    check_replaced(server, before, 1)


def mint(server, ttl):
    return server.cli("jwt", "mint", "-spiffeID", "spiffe://%s/w" % TD, "-audience", "a", "-ttl", ttl).strip()


@test("ca-rotate-tokens")
def tokens(world):
    """A JWT key stays until its last token has expired, even if a restart makes the server forget that token."""
    server = world.server(server='default_jwt_svid_ttl = "1s"').start()
    token = mint(server, "3s")
    Rotation(world, server, "-kind", "jwt").finishes()
    check(time.time() >= claims(token)["exp"], "the key was revoked before its token expired")

    mint(server, "1h")
    rotation = Rotation(world, server, "-kind", "jwt").says("JWT    Waiting ")
    server.kill()
    rotation.says("Waiting for the cluster")
    server.start()
    for _ in range(3):  # these lines are a second apart, so the default TTL has passed
        rotation.wait_log("for the JWT-SVIDs of the old keys to expire", 30, rotation.mark())
    same("old JWT keys", len(ids(server, kind="jwt", state="old")), 1)


@test("ca-rotate-limits")
def limits(world):
    """The server limits the list and the requests, and the commands say when the list is incomplete."""
    server = world.server(env={"TREFOIL_SET": "inventory.foreign_max=60"}).start()

    def call(method, request):
        with contextlib.closing(server.link()) as link:
            return link.call("Cluster." + method, [request])[1:3]

    unknown = ["x" * 100_000] + ["id-%d" % n for n in range(4095)]
    same("the most IDs", call("RetireAuthorities", {"ids": unknown})[0], 0)
    same("one more ID", call("RetireAuthorities", {"ids": unknown + ["id"]}),
         (INVALID_ARGUMENT, "a request can name at most 4096 authorities"))
    same("no kind", call("BeginRotation", {})[0], INVALID_ARGUMENT)

    key = server.call("Bundle.GetBundle")["jwt_authorities"][0]
    for kids, truncated in (unknown[1:61], False), (["last"], True):
        server.call("Bundle.AppendBundle", {"jwt_authorities": [dict(key, key_id=kid) for kid in kids]})
        same("truncated after key " + kids[-1], listed(server)["truncated"], truncated)
    has("ca list", server.cli("ca", "list", code=None)[2], "more authorities than this list shows")
    same("outside a rotation", call("RetireAuthorities", {"ids": ["id-0"]}),
         (FAILED_PRECONDITION, "authority 'id-0' is not part of the rotation"))
    has("the result", Rotation(world, server, "-kind", "jwt", "-foreign", "-emergency", "-yes").finishes(),
        "Revoked 50 JWT keys", "Revoked 11 JWT keys", "run another rotation with -foreign")
    same("what is left", (ids(server, state="foreign"), listed(server)["truncated"]), ({"last"}, False))

    same("a rotation begins", call("BeginRotation", {"x509": True})[0], 0)
    has("an active CA", call("RetireAuthorities", {"ids": list(ids(server, kind="x509"))})[1], "is still active")


@test("ca-rotate-broken-member", slow=True)
def broken_member(world):
    """A member that cannot create keys stops a rotation before any key changes, except in an emergency."""
    nodes = PluginCluster(world, "KeyManager")
    healthy, broken, _ = nodes.nodes
    await_authorities(healthy, 3)
    until("all authorities are active", lambda: len(ids(healthy, state="active")) == 6, 30)
    before, stuck = ids(healthy), ids(healthy, node=broken.name)
    broken.plugin.go_wrong("fail GenerateKey")
    has("the failure", Rotation(world, healthy).fails(), "cannot prepare the CA on n2: ",
        "The rotation is not finished")
    same("active authorities", ids(healthy, state="active", tainted=False), before)
    has("in an emergency", Rotation(world, healthy, "-emergency", "-yes").fails(), "cannot prepare the ")
    same("old authorities after the emergency", ids(healthy) & before, stuck)

    broken.stop()
    nodes.leader(30)
    rotation = Rotation(world, healthy, "-emergency", "-yes").says("Waiting for a member that does not answer: n2")
    until("the other members are finished", lambda: ids(healthy, being_replaced=True) == stuck, 60)
    broken.plugin.go_wrong(None)
    broken.start()
    rotation.finishes()
    same("authorities from before the rotation", ids(healthy) & before, set())


@test("ca-rotate-frozen-member", limit=180, slow=True)
def frozen_member(world):
    """An emergency rotation revokes the keys of the other members while one is frozen. The agent keeps serving."""
    nodes, agent, before = with_agent(world, OUR_AGENT, steady=True)
    healthy, frozen = nodes.leader_and_follower()
    old, stuck = ids(healthy), ids(healthy, node=frozen.name)
    frozen.freeze()
    rotation = Rotation(world, healthy, "-emergency", "-yes")
    until("only the frozen member has old keys", lambda: ids(healthy) & old == stuck, 60)
    create(healthy, entry("later"))
    served(agent, "web", "later")
    os.kill(frozen.pid, signal.SIGCONT)
    rotation.finishes()
    check_replaced(healthy, before, 3)


@test("ca-rotate-other-clients")
def other_clients(world):
    """Clients without evidence get a timer, foreign keys stay unless asked for, and an admin SVID is refused."""
    admin = "spiffe://%s/admin" % TD
    endpoint = 'federation { bundle_endpoint { address = "127.0.0.1" port = %d } }' % free_port()
    server = world.server(server='admin_ids = ["%s"]\n%s' % (admin, endpoint)).start()
    other = world.server("other", home="other", server="disable_jwt_svids = true").start()
    server.call("Bundle.AppendBundle", {"x509_authorities": other.call("Bundle.GetBundle")["x509_authorities"]})
    foreign = ids(other)
    same("foreign", ids(server, state="foreign"), foreign)
    has("without JWT-SVIDs", " ".join(plan(other)["warnings"]), "JWT-SVIDs are disabled")
    has("without JWT-SVIDs", fails(other, "-kind", "jwt"), "nothing to rotate")

    server.cli("x509", "mint", "-spiffeID", admin, "-write", world.dir)
    before = bundle_keys(server)
    status, _, err = run([SERVER, "ca", "rotate", "-server", "127.0.0.1:%d" % server.port, "-svid", world.dir])
    same("with an admin SVID", (status, bundle_keys(server)), (1, before))
    has("the refusal", err, "would invalidate your admin SVID", "login token")

    check(plan(server)["estimate_s"] >= 600, "the estimate includes the bundle endpoint")
    Rotation(world, server).says("for clients of the bundle endpoint to receive the new trust bundle").kill()
    has("the result", Rotation(world, server, "-emergency", "-yes").finishes(), "pass -foreign", *foreign)
    same("foreign", ids(server, state="foreign"), foreign)
    Rotation(world, server, "-emergency", "-yes", "-foreign").finishes()
    check_replaced(server, before, 1)


@test("ca-rotate-upstream")
def upstream(world):
    """The switch to an upstream CA revokes the self-signed CA. Later CAs are replaced, but cannot be revoked."""
    server, pki = world.server().start(), Pki(world)
    before = bundle_keys(server)
    server.stop()
    edit(server, "plugins {", "plugins {\n" + pki.plugin)
    server.start()
    Rotation(world, server, "-kind", "x509").finishes()
    same("CAs in the bundle", len(bundle_keys(server) - before), 1)
    same("the self-signed CA", (ids(server, state="old"), ids(server, state="upstream")), (set(), {pki.root_id}))

    world.attest(server, "silent")  # it has the root already, so it holds nothing up
    old = ids(server, kind="x509", state="active")
    has("the result", Rotation(world, server, "-kind", "x509").finishes(), "cannot be revoked")
    same("the old CA", ids(server, state="old", tainted=False), old)
    same("unfinished rotation", listed(server)["rotation_began_at"], 0)


@test("ca-rotate-emergency-root", slow=True)
def emergency_root(world):
    """An emergency rotation keeps a root that is in use, and revokes a replaced one. Other rotations keep both."""
    old = Pki(world)
    server = world.server(plugins=old.plugin, env=FAST_CONTACTS).start()
    create(server, entry("web"))
    agent = joined(world, server, binary=OUR_AGENT)
    workload = Workload(agent)

    def rotate(*flags):
        return Rotation(world, server, "-kind", "x509", "-yes", *flags).finishes().split("Rotated the CAs")[1]

    has("with the same root", rotate("-emergency"), "the old CAs stay valid")
    same("the root in use", ids(server, state="upstream", tainted=False), {old.root_id})
    second = Pki(world, "second")
    authority(server, "x509", "prepare")
    until("the workload has both roots", lambda: len(list(split_der(workload.updates[-1][1]))) == 2, 30)
    authority(server, "x509", "activate", "-authorityID", ids(server, state="prepared").pop())
    same("a rotation that the planned change has revived", listed(server)["rotation_began_at"], 0)
    rotate()
    same("roots after an ordinary rotation", ids(server, state="upstream"), {old.root_id, second.root_id})

    new = Pki(world, "new")
    result = rotate("-emergency")
    same("the trust bundle", server.cli("bundle", "show"), read(new.bundle))
    check("stay valid" not in result and "Replace bootstrap bundles" in result, result)
    workload.check_uninterrupted(1)  # so the first SVID no longer verifies
    same("unfinished rotation", listed(server)["rotation_began_at"], 0)


def with_agent(world, binary, env=FAST_CONTACTS, **more):
    nodes = Cluster(world, spread="10m", hosts=HOSTS, port=free_port(), env=env, **more)
    create(nodes.nodes[0], entry("web"))
    agent = joined(world, nodes.nodes[0], binary=binary, address=", ".join(HOSTS) if binary == OUR_AGENT else HOSTS[0])
    served(agent, "web")
    return nodes, agent, await_authorities(nodes.nodes[0], 3)


def check_served(server, agent, workload):
    workload.check_uninterrupted(3)
    create(server, entry("later"))
    served(agent, "web", "later")


@test("ca-rotate-stock-agent", agent=True)
def stock_agent(world):
    """SPIRE's agent follows the rotation of a new cluster, without a wait for authority_spread."""
    nodes, agent, before = with_agent(world, STOCK_AGENT)
    workload = Workload(agent, retries=20)  # this agent discards a tainted SVID before it has the next one
    Rotation(world, nodes.nodes[1]).finishes()
    check_replaced(nodes.nodes[1], before, 3)
    check_served(nodes.nodes[1], agent, workload)


def agent_that_syncs_once(world, server):
    """Returns the ID of an agent that has the current trust bundle, and will fetch no later one."""
    credentials, agent_id = world.attest(server, "silent")
    with contextlib.closing(server.link(credentials)) as link:
        until("the agent has the bundle", lambda: answer(link.call("Bundle.GetBundle", [{}])) and
              received(server, agent_id) == sequence(server), 30)
    return agent_id


@test("ca-rotate-after-import", slow=True)
def after_import(w):
    """The CAs and the JWT keys of the other SPIRE servers are orphaned, and an emergency rotation revokes them."""
    datastore = 'DataStore "sql" { plugin_data { database_type = "sqlite3" connection_string = "%s/spire.db" } }'
    n1, n2 = Cluster(w, 2, plugins=datastore % w.dir).nodes
    n2.await_own_authorities()
    until("n1 knows both authorities of n2", lambda: len(ids(n1, node="n2", state="active")) == 2, 30)
    theirs = ids(n1, node="n2")
    for node in n2, n1:
        node.stop()
    tool(SERVER, "export", "spire", "-config", n1.conf)  # it has a journal for each member
    tool("sh", "-c", 'rm -r "$0"/node "$0"/raft "$0"/state.*', n1.data)
    tool(SERVER, "import", "spire", "-config", n1.conf)
    n1.start("-bootstrap")
    same("orphaned authorities", ids(n1, state="orphaned"), theirs)
    Rotation(w, n1, "-yes", "-emergency").finishes()
    same("their authorities after the rotation", ids(n1) & theirs, set())


def rotate_with_login(world, kill_after, defaults=False):
    """Rotates a new cluster from another machine, and returns how many seconds that took.
    kill_after: the progress message after which the leader is killed and restarted"""
    # After a restart, the command waits for the longest JWT TTL.
    settings = {"env": None} if defaults else {"server": 'default_jwt_svid_ttl = "5s"'}
    nodes, agent, before = with_agent(world, OUR_AGENT, **settings)
    laptop, workload = Laptop(world).login(nodes.nodes[0]), Workload(agent)
    same("active authorities of a new cluster", len(ids(laptop, state="active")), 2)

    # This agent lets the first authorities of new nodes pass, but delays the prepared ones until the test evicts it.
    silent = None if defaults else agent_that_syncs_once(world, nodes.nodes[0])
    leader, began = nodes.leader(), time.monotonic()
    rotation = Rotation(world, None, env=laptop.env, quick=not defaults)
    if kill_after:
        rotation.says(kill_after)
        leader.kill()
        check(rotation.alive(), "the rotation ended before the leader was killed")
        successor = nodes.leader(30)
        if silent:  # the other members finish, so the restarted node finds their old CAs revoked
            successor.cli("agent", "evict", "-spiffeID", silent)
            rotation.says("X.509  Waiting for a member that does not answer: " + leader.name)
        leader.start()
    output = rotation.finishes(600 if defaults else 90)
    seconds = time.monotonic() - began
    has("the result", output, "Rotated the CAs and JWT keys of n1, n2, n3")

    for node in nodes.settle():
        check_replaced(node, before, 3)
        laptop.cli("entry", "count", "-server", "%s:%d" % (node.host, node.port), "-context", "example.org")
    same("the login's list", ids(laptop), ids(nodes.nodes[0]))
    check_served(nodes.nodes[0], agent, workload)
    return seconds


@test("ca-rotate-login-failover", limit=240, slow=True)
def login_failover(world):
    """A login rotates all keys while the leader is killed and restarted. The login and the workload keep working."""
    rotate_with_login(world, "Prepared CA")


def measure(name, kill_after):
    @test("ca-rotate-time-" + name, limit=900)
    def timed(world):
        world.note = "the rotation took %d s" % rotate_with_login(world, kill_after, defaults=True)


if os.environ.get("MEASURE"):  # see tests/peer/README.md
    measure("plain", None)
    measure("early-kill", "Prepared CA")
    measure("late-kill", "Revoked 3 JWT keys")


@test("ca-rotate-members", slow=True)
def members(world):
    """Two runs at once rotate voters, a spare and a signer. They revoke a removed leader's keys, and wait for a member
    that is down after they have finished the others."""
    nodes = Cluster(world, spread="10m", server='default_jwt_svid_ttl = "2s"')  # a removed member reports no tokens
    spare, signer = (nodes.add("-join", nodes.nodes[0].token(role)) for role in ("-spare", "-signer"))
    before = await_authorities(signer, 5)
    removed = nodes.leader()
    voter = next(n for n in nodes.nodes[:3] if n is not removed)
    voter.remove_unrevoked(removed.name)
    removed.kill()
    has("on a signer", fails(signer), "is a signer", "send this request to a voter")
    signer.kill()
    waiting = ids(voter, node=signer.name)

    runs = [Rotation(world, node) for node in (voter, spare)]
    for rotation in runs:
        rotation.says("X.509  Waiting for a member that does not answer: " + signer.name)
    until("the other members are finished", lambda: ids(voter, being_replaced=True) == waiting, 30)
    signer.start()
    for rotation in runs:
        rotation.finishes()
    same("keys from before the rotation", bundle_keys(voter) & before, set())
    check("has not propagated yet; agents" not in voter.log(), "the log warns although the rotation has waited")
    same("active authorities", len(ids(voter, state="active")), 8)


@test("cluster-remove-leader", slow=True)
def remove_leader(world):
    """The leader transfers leadership and is removed, even if it gets the command itself. A refusal changes nothing."""
    nodes = Cluster(world, 4, steady=True)
    laptop = Laptop(world).login(nodes.nodes[0])
    until("four voters", lambda: all(n.status()["voters"] == 4 for n in nodes.nodes), 30)
    await_authorities(nodes.nodes[0], 4)

    leader = nodes.leader()
    others = [n for n in nodes.nodes if n is not leader]
    servers = ",".join("%s:%d" % (n.host, n.port) for n in [leader] + others)
    has("with a login", laptop.cli("cluster", "remove", leader.name, "-revoke", "-renewIn", "0s", "-server", servers,
                                   "-context", TD), "Removed %s; 3 voters left" % leader.name, "Revoked 2 authorities")
    leader.kill()

    until("three voters", lambda: all(n.status()["voters"] == 3 for n in others), 30)
    leader = nodes.leader()
    status, out, err = leader.remove(leader.name, code=None)
    same("on the leader: " + err, (status, out), (0, "Removed %s; 2 voters left, survives 0 failures\n" % leader.name))
    has("the advice", err, "has deleted its CA keys")
    leader.kill()

    leader = nodes.leader()
    mark = leader.mark()
    has("the refusal", leader.remove(leader.name, code=None)[2], "two voters cannot shrink to one")
    check("Transferred leadership" not in leader.log(mark), "a refused removal transferred leadership")


@test("cluster-remove-only-signer", limit=180, slow=True)
def remove_only_signer(world):
    """In a new cluster, only the first node has an active CA. Its revocation succeeds although no node can sign."""
    nodes = Cluster(world, steady=True, spread="1h")
    first, second, _ = nodes.nodes
    await_authorities(second, 3)
    revoked = {a["authority_id"] for a in json.loads(second.cli("ca", "list", "-output", "json"))["authorities"]
               if a["node"] == first.name}
    same("the first node's authorities", len(revoked), 2)
    has("the removal", second.cli("cluster", "remove", first.name, "-revoke", "-renewIn", "0s"),
        "Revoked 2 authorities")
    same("revoked authorities that remain", ids(second) & revoked, set())
    until("a login can verify the other nodes", lambda: Laptop(world).cli(
        "login", login_token(second), "-timeout", "5s", code=None)[0] == 0, 90)
