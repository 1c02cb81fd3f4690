# SPDX-License-Identifier: Apache-2.0
"""Wrong clocks, a missing state, short lifetimes and outside failures leave a server with the CA that agents know."""
import glob
import json
import os

from authorities import authority, issuer, kid, shown
from caller_rights import Clock
from cluster import Cluster, Node
from lib import OUR_AGENT, OWN_UID, SERVER, check, create_entry, has, run, same, test, tool, until
from node_health import Disks
from plugin_faults import use_key_manager
from plugins import Plugin
from workloads import served

HOUR = 3600
KINDS = "x509", "jwt"
QUICK = "rotate.check_ms=200,rotate.prune_ms=200"


def active(node):
    """The IDs of the CA and the JWT key that sign. None: there is none at the moment."""
    answers = (node.cli("localauthority", kind, "show", "-output", "json", code=None) for kind in KINDS)
    states = (json.loads(out) if code == 0 else {} for code, out, _ in answers)
    return [(state.get("active") or {}).get("authority_id") for state in states]


def boot(nodes, clock, offset_s):
    """A power cut of all nodes, after which their clock has this offset."""
    for node in nodes:
        node.kill()
    clock.set(offset_s)
    for node in nodes:
        node.spawn()
    for node in nodes:
        until(node.name + " serves", node.listens, 30)


def returns_to(w, node, known):
    until(node.name + " signs with its former CA and JWT key", lambda: active(node) == known, 20)
    until(node.name + " shows a certificate of that CA", lambda: issuer(shown(w, node)) == known[0], 20)
    same("the key of a JWT-SVID", kid(node), known[1])


def remove_state(node):
    node.stop()
    files = glob.glob(node.data + "/state*.db*")
    check(files, "the node has a state database")
    for path in files:
        os.unlink(path)


@test("ca-clock-behind-at-boot", slow=True)
def clock_behind_at_boot(w):
    """With the default timers, a running agent gets a new entry after the server's clock has been corrected."""
    clock = Clock(w)
    s = w.server(env=clock.env).start()
    agent = w.agent(s, binary=OUR_AGENT).start(s.call("Agent.CreateJoinToken", {"ttl": 600})["value"])
    known = active(s)
    boot([s], clock, -6 * HOUR)
    check(active(s)[0] != known[0], "a temporary CA signs")
    clock.set(0)
    returns_to(w, s, known)
    agent.stop()
    agent.start()
    create_entry(s, "web", agent.id(s), OWN_UID)
    served(agent, "web")


def wrong_boots(w, *histories):
    """Each history has the offsets of boots in hours. Then the clock is corrected, with or without a restart."""
    for i, (offsets, restarts) in enumerate((h, restarts) for h in histories for restarts in (False, True)):
        clock = Clock(w)
        s = w.server("s%d" % i, home="s%d" % i, env=dict(clock.env, TREFOIL_SET=QUICK)).start()
        w.attest(s, "agent%d" % i)
        known = active(s)
        for hours in offsets:
            boot([s], clock, int(hours * HOUR))
            if hours >= 20:
                until("the former CA is replaced", lambda: not set(active(s)) & set(known), 10)
            s.cli("localauthority", "x509", "show")
        if restarts:
            boot([s], clock, 0)
        clock.set(0)
        s.name += " after boots at %s hours" % (offsets,)
        returns_to(w, s, known)
        s.stop()


@test("ca-one-wrong-boot", slow=True)
def one_wrong_boot(w):
    wrong_boots(w, [-0.1], [-6], [-20], [-72], [13], [21], [72])


@test("ca-several-wrong-boots", slow=True)
def several_wrong_boots(w):
    """Each later boot needs a slot for another CA, and must not take the one that agents know."""
    wrong_boots(w, [-6, -6], [-6, -12], [-20, -7], [30, 60], [21, 34], [13, 26], [-6, 30, -12])


@test("ca-step-after-wrong-boot", slow=True)
def step_after_wrong_boot(w):
    """The clock steps ahead while the server still trusts the time of its boot."""
    clock = Clock(w)
    s = w.server(env=dict(clock.env, TREFOIL_SET=QUICK)).start()
    w.attest(s, "agent")
    known = active(s)
    boot([s], clock, -72 * HOUR)
    clock.set(0)
    returns_to(w, s, known)
    clock.set(48 * HOUR)
    until("the server has other authorities", lambda: not set(active(s)) & {*known, None}, 20)
    clock.set(0)
    returns_to(w, s, known)


@test("ca-prepare-after-wrong-boot")
def prepare_after_wrong_boot(w):
    """The operator is quicker than the next check of the schedule."""
    clock = Clock(w)
    s = w.server(env=clock.env).start()
    w.attest(s, "agent")
    known = active(s)
    boot([s], clock, 48 * HOUR)
    clock.set(0)
    for kind in KINDS:
        s.cli("localauthority", kind, "prepare")
    same("the active authorities", active(s), known)


@test("ca-backup-during-wrong-boot", slow=True)
def backup_during_wrong_boot(w):
    clock = Clock(w)
    s = w.server(env=dict(clock.env, TREFOIL_SET=QUICK)).start()
    w.attest(s, "agent")
    known = active(s)
    for offset_s in 48 * HOUR, -72 * HOUR:
        path = "%s/%d.snap" % (w.dir, offset_s)
        boot([s], clock, offset_s)
        s.cli("snapshot", "save", path)
        s.kill()
        clock.set(0)
        tool("sh", "-c", 'rm -r "$0"/node "$0"/raft "$0"/state.*', s.data)
        tool(SERVER, "snapshot", "restore", path, "-config", s.conf)
        returns_to(w, s.start(), known)


@test("ca-wrong-boot-after-long-outage")
def wrong_boot_after_long_outage(w):
    """The CA from after the outage looks like the work of a wrong clock. But an agent has confirmed it."""
    clock = Clock(w)
    clock.set(-72 * HOUR)
    s = w.server(env=dict(clock.env, TREFOIL_SET=QUICK)).start()
    w.attest(s, "before")
    boot([s], clock, 0)
    w.attest(s, "after")
    known = active(s)
    boot([s], clock, -6 * HOUR)
    clock.set(0)
    returns_to(w, s, known)


@test("ca-clock-ahead-prunes-nothing")
def clock_ahead_prunes_nothing(w):
    """The wrong clock lasts until it counts as steady. The server prunes only what has expired by the agents' time."""
    clock = Clock(w)
    s = w.server(env=dict(clock.env, FAULTCLOCK_SUSPENDS="1", TREFOIL_SET=QUICK)).start()
    w.attest(s, "agent")
    known = active(s)

    def kids():
        return [key["key_id"] for key in s.call("Bundle.GetBundle")["jwt_authorities"]]

    expired = dict(s.call("Bundle.GetBundle")["jwt_authorities"][0], key_id="expired", expires_at=1)
    s.stop()
    clock.set(72 * HOUR)
    s.start().call("Bundle.AppendBundle", {"jwt_authorities": [expired]})
    clock.set(72 * HOUR + 11 * 60)
    until("the server prunes", lambda: "expired" not in kids(), 10)
    boot([s], clock, 0)
    returns_to(w, s, known)

    s.stop()
    clock.set(72 * HOUR)
    s.start()
    clock.set(74 * HOUR)  # longer than agent_ttl
    until("the server prunes the former key", lambda: known[1] not in kids(), 10)


@test("ca-wrong-boot-failed-preparation")
def failed_preparation(w):
    """The KeyManager fails while the temporary CA is being replaced."""
    clock, keys = Clock(w), Plugin(w, "KeyManager")
    s = use_key_manager(w.server(env=dict(clock.env, TREFOIL_SET=QUICK)), keys).start()
    w.attest(s, "agent")
    known = active(s)
    boot([s], clock, -6 * HOUR)
    keys.go_wrong("fail GenerateKey")
    clock.set(-12 * HOUR)
    until("several attempts", lambda: s.log().count("Unable to rotate JWT key") > 2, 10)
    clock.set(0)  # a preparation that succeeded at this moment would get the right time, and stay
    returns_to(w, s, known)


@test("ca-clock-behind-cluster", slow=True)
def clock_behind_cluster(w):
    """First the temporary CAs propagate and sign on all nodes. Then one signs for all, by the fallback of V8."""
    clock = Clock(w)
    c = Cluster(w, env=dict(clock.env, TREFOIL_SET="rotate.check_ms=500"))
    for node in c.nodes:
        node.await_own_authorities()
    w.attest(c.nodes[0], "agent")
    known = [active(node) for node in c.nodes]
    for offset_s in -6 * HOUR, -12 * HOUR:
        before = [active(node) for node in c.nodes]
        boot(c.nodes, clock, offset_s)
        for node, former in zip(c.nodes, before):
            until("temporary authorities sign", lambda: not set(active(node)) & {None, *former}, 30)
    clock.set(0)
    for node, own in zip(c.nodes, known):
        returns_to(w, node, own)


@test("ca-clock-behind-young-cluster", slow=True)
def clock_behind_young_cluster(w):
    """Only the first node's CA has signed. No node keeps a certificate from the temporary CA."""
    clock = Clock(w)
    c = Cluster(w, spread="10m", env=clock.env)
    known = {id for node in c.nodes for id in authority(node).values()}
    boot(c.nodes, clock, -10 * 60)
    check(issuer(shown(w, c.nodes[0])) not in known, "a temporary CA signs")
    clock.set(0)
    for node in c.nodes:
        until(node.name + " shows a certificate of a known CA", lambda: issuer(shown(w, node)) in known, 20)


@test("ca-young-cluster-returns", slow=True)
def young_cluster_returns(w):
    """Two CAs have expired without ever signing. The other nodes do not wait for them."""
    clock = Clock(w)
    c = Cluster(w, spread="10m", env=clock.env)
    boot(c.nodes, clock, 48 * HOUR)
    mint = "jwt", "mint", "-spiffeID", "spiffe://example.org/j", "-audience", "a"
    for node in c.nodes:
        until(node.name + " signs", lambda: node.cli(*mint, code=None)[0] == 0, 20)


@test("ca-missing-state")
def missing_state(w):
    """A slow disk delays the replay of the log."""
    disks = Disks(w)
    s = w.server(env=disks.env("server")).start()
    for i in range(20):
        create_entry(s, "web%d" % i, "spiffe://example.org/host", OWN_UID)
    known, bundle = active(s), s.cli("bundle", "show")
    disks.order(s, "s 30")
    for _ in range(3):
        remove_state(s)
        same("the authorities", active(s.start()), known)
        same("the bundle", s.cli("bundle", "show"), bundle)
    has("the log", s.log(), "The state database is missing or empty")


@test("ca-missing-state-cluster", slow=True)
def missing_state_cluster(w):
    """A cluster of one still has its whole log, and replays it. After a join, members refuse to start."""
    disks = Disks(w)
    c = Cluster(w, 1, env=disks.env)
    n1 = c.nodes[0]
    for i in range(20):
        create_entry(n1, "web%d" % i, "spiffe://example.org/host", OWN_UID)
    known, bundle = active(n1), n1.cli("bundle", "show")
    disks.order(n1, "s 30")
    for _ in range(3):
        remove_state(n1)
        same("the authorities", active(n1.start()), known)
        same("the bundle", n1.cli("bundle", "show"), bundle)
    c.join().await_own_authorities()
    for node in c.nodes:
        keys = node.stored_keys()
        remove_state(node)
        same("the exit status", node.spawn().exit_code(), 1)
        check(keys <= node.stored_keys(), "its keys remain")


@test("ca-short-ttl-cluster", slow=True, limit=200)
def short_ttl_cluster(w):
    """With the default authority_spread, each node's successor signs before its CA expires."""
    c = Cluster(w, spread="10m", server='ca_ttl = "60s" default_x509_svid_ttl = "10s" default_jwt_svid_ttl = "10s"')
    firsts = [node.active_authority() for node in c.nodes]
    for node, first in zip(c.nodes, firsts):
        until("the next CA signs", lambda: active(node)[0] != first["authority_id"], 70)
        check("X509 CA is unusable" not in node.log(), "the CA of %s has expired" % node.name)


@test("ca-short-ttl-settings")
def short_ttl_settings(w):
    for ttl, spread, staleness in ("10m", "2m20s", "1m50s"), ("60s", "10s", "15s"):
        node = Node(w, "n", server='ca_ttl = "%s"' % ttl, spread="10m")
        _, out, err = run([SERVER, "validate", "-config", node.conf])
        has("validate", out + err, "authority_spread is too long", spread, "max_staleness is too long", staleness)


@test("upstream-invalid-argument-at-start")
def invalid_argument_at_start(w):
    """Like awssecret, the plugin reports an outage as INVALID_ARGUMENT."""
    plugin = Plugin(w, "UpstreamAuthority")
    s = w.server(plugins=plugin.block).start()
    known = active(s)
    s.stop()
    plugin.go_wrong("invalid Configure")
    same("the authorities", active(s.start()), known)
    plugin.go_wrong(None)
    until("a rotation works", lambda: s.cli("localauthority", "x509", "prepare", code=None)[0] == 0, 60)


@test("upstream-outage-keeps-key")
def outage_keeps_key(w):
    """Retries create no keys in the KMS: while the server runs, and while it starts with an expired CA."""
    clock, keys, upstream = Clock(w), Plugin(w, "KeyManager", "kms"), Plugin(w, "UpstreamAuthority")
    s = use_key_manager(w.server(plugins=upstream.block, env=dict(clock.env, TREFOIL_SET=QUICK)), keys).start()

    def ca_keys():
        return sum("-x" in call["id"] for call in keys.calls("GenerateKey"))

    def fail_repeatedly():
        before = len(upstream.calls("MintX509CAAndSubscribe"))
        until("five attempts", lambda: len(upstream.calls("MintX509CAAndSubscribe")) >= before + 5, 20)

    upstream.go_wrong("unavailable MintX509CAAndSubscribe")
    clock.set(25 * HOUR)  # the plugin's CAs last for 48 hours
    fail_repeatedly()
    same("the CA keys", ca_keys(), 2)
    upstream.go_wrong(None)
    until("the next CA is prepared", lambda: "prepared" in authority(s), 10)
    same("the CA keys", ca_keys(), 2)

    s.stop()
    upstream.go_wrong("unavailable MintX509CAAndSubscribe")
    clock.set(100 * HOUR)
    s.spawn()
    fail_repeatedly()
    same("the CA keys", ca_keys(), 3)
    s.stop()
