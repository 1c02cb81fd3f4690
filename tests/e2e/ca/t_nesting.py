# SPDX-License-Identifier: Apache-2.0
"""Servers below servers: three levels in one trust domain, ours and stock ones above and below each other, with stock agents."""
import json, os

from lib import *
from nested_servers import Level, svid, tree, verifies
from sites import Go, prints, talk

OURS, STOCK = SERVER, STOCK_SERVER


def same_roots(levels, n, seconds=60):
    """All have the root's roots, in its order and with its marks, and there are n."""
    def equal():
        roots = levels[0].roots()
        return len(roots) == n and all(level.roots() == roots for level in levels[1:])
    until("all levels have the same %d roots" % n, equal, seconds)


def jwt_is_valid_above(leaf, root):
    token = leaf.agent.jwt("db", "web")
    until("a JWT-SVID of the lowest level is valid at the root's agent",
          lambda: root.agent.api("validate", "jwt", "-audience", "db", "-svid", token)[0] == 0, 30)


def rotate_root(levels, before_activation=lambda: None, before_revocation=lambda: None):
    """The root's authority is changed, the old one tainted and revoked: all below follow by themselves."""
    root = levels[0]
    before = [level.active()["authority_id"] for level in levels]
    old, new = before[0], root.authority("x509", "prepare")
    same_roots(levels, 2)
    before_activation()
    marks = [level.server.mark() for level in levels]
    root.authority("x509", "activate", "-authorityID", new)
    root.authority("x509", "taint", "-authorityID", old)
    same_roots(levels, 2, 90)
    for above, level, was in zip(levels, levels[1:], before[1:]):
        until("%s has left the tainted authority" % level.name, lambda: level.active()["authority_id"] != was, 60)
        until("%s hangs on the present authority above" % level.name,
              lambda: level.active()["upstream_authority_subject_key_id"] == above.active()["authority_id"], 60)
    levels[-1].agent.wait_log("Scheduled rotation for SVID entries due to tainted X.509 authorities", 60)
    for level, mark in zip(levels, marks):  # an agent that comes with what is revoked is not let in, as in SPIRE
        level.server.wait_log("Renewing agent SVID", 60, mark)
    before_revocation()
    root.authority("x509", "revoke", "-authorityID", old)
    same_roots(levels, 1, 90)


def life(w, *binaries):
    levels = tree(w, *binaries)
    root, leaf = levels[0], levels[-1]
    for level in levels[1:]:
        same("authority above %s" % level.name, level.active()["upstream_authority_subject_key_id"], level.above.active()["authority_id"])
    same_roots(levels, 1)
    kids = {level.active("jwt")["authority_id"] for level in levels}
    until("the root knows all JWT keys", lambda: root.kids() == kids, 30)
    until("all know all JWT keys", lambda: all(level.kids() == kids for level in levels), 30)
    same("certificates in the workload's chain", svid(w, leaf, root), len(levels))
    jwt_is_valid_above(leaf, root)
    new = leaf.authority("jwt", "prepare")
    until("a new JWT key of the lowest level is known at the root", lambda: new in root.kids(), 20)
    leaf.authority("jwt", "activate", "-authorityID", new)
    rotate_root(levels)
    leaf.agent.wait_x509("web")
    until("the workload has an SVID of the new authority", lambda: verifies(w, leaf, root), 60)
    same("certificates in the workload's chain", svid(w, leaf, root), len(levels))
    return levels


@test("nesting-ours", limit=400, agent=True)
def ours(w):
    life(w, OURS, OURS, OURS)


@test("nesting-ours-between", limit=400, agent=True, cli=True, soak=True)
def between(w):
    life(w, STOCK, OURS, STOCK)


@test("nesting-ours-around", limit=400, agent=True, cli=True, soak=True)
def around(w):
    life(w, OURS, STOCK, OURS)


@test("nesting-outage", limit=300, agent=True)
def outage(w):
    """A parent that is away stops nobody below; what needs it says so, and goes on when it is back. A restart keeps the CA."""
    root, leaf = tree(w, OURS, OURS)
    before = leaf.active()
    root.server.kill()
    svid_before = leaf.agent.api("fetch", "x509", code=0)
    has("the workload's SVID", svid_before, "spiffe://example.org/web")
    status, out, err = leaf.server.cli("localauthority", "x509", "prepare", code=None)
    check(status == 1, "an authority cannot be prepared without the server above: %s" % out)
    has("prepare without the server above", err, "could not prepare X.509 authority", "unable to request a new Downstream X509CA", "connection refused")
    same("the authority after a failure", leaf.active(), before)
    create_entry(leaf.server, "late", leaf.agent_id, OWN_UID)
    leaf.agent.wait_x509("late", "web")

    leaf.server.kill()
    leaf.server.start()  # the server above is still away: keys and journal are enough
    same("the authority after a restart", leaf.active(), before)
    leaf.agent.wait_x509("late", "web")
    root.server.start()
    new = root.authority("jwt", "prepare")
    until("a new JWT key of the root comes down again", lambda: new in leaf.kids(), 40)
    prepared = leaf.authority("x509", "prepare")
    leaf.authority("x509", "activate", "-authorityID", prepared)
    same("the authority above", leaf.active()["upstream_authority_subject_key_id"], root.active()["authority_id"])


@test("nesting-service", limit=200, agent=True, needs="root")
def service(w):
    """A server below need not be root's, nor the agent that gives it its identity: he sees by /proc whose program asks."""
    root = Level(w, "root", OURS).start()
    child = Level(w, "child", OURS, root).server
    for path, mode in (w.dir, 0o755), (child.conf, 0o644):
        os.chmod(path, mode)
    os.chown(os.path.dirname(child.sock), 4711, 4711)
    as_service = ["setpriv", "--reuid", "4711", "--regid", "4711", "--clear-groups", "--"]
    child.argv = as_service + child.argv
    create_entry(root.server, "child", root.agent_id, "unix:uid:4711", more=["-downstream"])
    child.start(40)
    child.serves()
    same("what an agent of that user reads for unix:path", run(as_service + ["readlink", "/proc/%d/exe" % child.pid])[1].strip(), os.path.realpath(OURS))


@test("nesting-late", limit=200, agent=True)
def late(w):
    """A server whose identity is not there yet waits for it and opens no API; it can be stopped meanwhile, and a refusal ends it."""
    root = Level(w, "root", OURS).start()
    child = Level(w, "child", OURS, root)
    child.server.spawn()
    child.server.wait_log("Failed to watch the Workload API", 20)
    check(not os.path.exists(child.server.sock), "no API before the first CA")
    check("Starting Server APIs" not in child.server.log(), "no API before the first CA")
    same("exit status of a stop at the start", child.server.stop(), 0)
    mark = child.server.mark()
    child.server.spawn()
    child.server.wait_log("Failed to watch the Workload API", 20, mark)
    entry = create_entry(root.server, "child", root.agent_id, OWN_UID)  # not downstream: refused
    same("exit status after a refusal", child.server.exit_code(60), 1)
    has("the log", child.server.log(), "unable to request a new Downstream X509CA: authorization denied")
    root.server.cli("entry", "update", "-entryID", entry, "-parentID", root.agent_id, "-spiffeID", "spiffe://example.org/child",
                    "-selector", OWN_UID, "-downstream")
    child.server.start(40)
    child.server.serves()


class Talk:
    """A workload at the lowest level asks one at the root each 100 ms, by mTLS on a new connection."""

    def __init__(self, w, root, leaf):
        self.root, self.leaf = root, leaf
        token = json.loads(root.server.cli("token", "generate", "-output", "json"))["value"]
        self.agent = w.agent(root.server, "root-second").start(token)  # the first one's SVID is the server's below
        short = ["-x509SVIDTTL", "20"]
        create_entry(root.server, "answers", "spiffe://%s/spire/agent/join_token/%s" % (TD, token), OWN_UID, more=short)
        create_entry(leaf.server, "asks", leaf.agent_id, OWN_UID, more=short)
        self.agent.wait_x509("answers")
        leaf.agent.wait_x509("asks")
        self.views = [Go(w, "bundles", "-workload", agent.sock) for agent in (leaf.agent, self.agent)]
        for view in self.views:
            view.start("domains")
        self.load = talk(w, leaf.agent.sock, "asks", self.agent.sock, "answers")

    def know_the_roots(self):
        """Until both workloads have the roots that there are now."""
        want = {TD: prints(r["asn1"] for r in self.root.roots())}
        until("the workloads have %s" % want, lambda: all(v.last().get("domains") == want for v in self.views), 40)

    def catch_up(self):
        """Until both show SVIDs of the authorities that are active now."""
        want = {"their_authority": self.root.active()["authority_id"], "our_authority": self.leaf.active()["authority_id"]}
        until("SVIDs of the active authorities", lambda: [e for e in self.load.events() if "their_authority" in e][-1] == want, 60,
              (lambda: any("failed" in e for e in self.load.events()), lambda: "a request failed: %s" % self.load.last()))

    def check(self, w):
        for view, name in zip(self.views, ("asks", "answers")):
            view.wait_renewals(name, 2)  # however quickly the rotations went
        count = self.load.end()
        failed = [e for e in self.load.events() if isinstance(e.get("failed"), str)]
        check(count["failed"] == 0 and failed == [], "requests: %s; %s" % (count, failed[:3]))
        check(count["ours"] > 4 and count["theirs"] > 4, "SVIDs were renewed meanwhile: %s" % count)
        w.note = "%(asked)d requests, none failed; SVIDs: %(ours)d below, %(theirs)d at the root" % count


@test("nesting-under-load", limit=400, agent=True, soak=True)
def under_load(w):
    """The authorities of each level are replaced, from the lowest to the root's, whose old one is tainted and revoked: no request fails."""
    levels = tree(w, OURS, OURS, OURS, workload=None)
    both = Talk(w, levels[0], levels[-1])
    for n in (2, 1):  # its own, and then what hangs on it
        for level in levels[n:]:
            new = level.authority("x509", "prepare")
            level.authority("x509", "activate", "-authorityID", new)
        both.catch_up()
    rotate_root(levels, both.know_the_roots, both.catch_up)
    both.catch_up()
    both.check(w)
