# SPDX-License-Identifier: Apache-2.0
"""A revocation reaches each member, nested server and partner that was absent, and nothing undoes it by accident."""
import json
import os
import shutil
import signal
import time

from authorities import authority, issuer, mint
from caller_rights import Clock
from clocks import OFTEN, jump, minted_is_good, problem, set_clock, wrong_clocks
from cluster import Cluster, Node
from fleet import Cuts
from lib import SERVER, STOCK_SERVER, TD, check, claims, free_port, has, run, same, test, until
from nested_servers import Level, tree, verifies
from offline_root import Pki, edit, rotate
from released import LAST, Updated
from revocations import settled
from rotations import Rotation, authority as command, bundle_keys, check_replaced, ids
from sites import ENDPOINT, Site, relate

HOUR = 3600


def problems(node):
    return json.dumps(json.loads(node.cli("status", "-output", "json", code=None)[1])["problems"])


class TwoRoots(Cluster):
    """Each node has its own copy of the upstream CA's files, at first those of the old root."""

    def __init__(self, w):
        self.new, self.old, self.clock = Pki(w, "new"), Pki(w, "old"), Clock(w)
        super().__init__(w, plugins=self.old.plugin, env=self.clock.env | OFTEN, cluster='max_staleness = "10s"')
        self.now = 0

    def prepared(self, node):
        self.install(self.old, node)
        edit(node, self.old.installed, self.old.installed + node.name)
        return node

    def install(self, pki, *nodes):
        for node in nodes:
            shutil.copytree(pki.dir + "/node", pki.installed + node.name, dirs_exist_ok=True)

    def move(self, *nodes):
        self.install(self.new, *nodes)
        for node in nodes:
            rotate(node)

    def advance(self, hours):
        self.now = int(hours * HOUR)
        marks = [(node, node.mark()) for node in self.up()]
        self.clock.set(self.now)
        for node, mark in marks:
            node.wait_log("The clock jumped", 20, mark)

    def retire(self, *verbs):
        for verb in verbs:
            until(verb, lambda: self.nodes[0].cli("upstreamauthority", verb, "-subjectKeyID", self.old.root_id,
                                                  code=None)[0] == 0, 10)

    def uses_new_root(self, node):
        def verified():
            trust = "-CAfile", self.new.bundle, "-attime", str(int(time.time()) + self.now)
            shown = run(["openssl", "s_client", "-connect", "127.0.0.1:%d" % node.port, "-verify_return_error",
                         "-alpn", "h2", *trust], stdin="")
            chain = shown[0] == 0 and mint(self.world, node, "minted")
            return chain and run(["openssl", "verify", *trust, "-untrusted", chain, chain])[0] == 0
        until("%s serves and signs below the new root" % node.name, verified, 20)

    def revoke_without_last(self):
        """The last node returns after its active CA has expired, with a prepared CA from the old root."""
        n1, n2, n3 = settled(self)
        self.advance(13)
        for node in self.nodes:
            for kind in "x509", "jwt":
                until("the scheduled preparation", lambda: "prepared" in authority(node, kind), 20)
        until("the propagation", lambda: not n1.status().get("waiting_authorities"), 20)
        n3.stop()
        self.leader()
        self.move(n1, n2)
        self.advance(24.5)
        self.retire("taint", "revoke")
        return n3


@test("revocation-outdated-files", slow=True)
def outdated_files(w):
    c = TwoRoots(w)
    n3 = c.revoke_without_last().start()
    until("the status names the files", lambda: "n3/ca.crt is outdated" in problems(c.nodes[0]), 40)
    c.uses_new_root(n3)
    same("the roots", ids(n3, state="upstream"), {c.new.root_id})
    mark = n3.mark()
    c.install(c.new, n3)
    n3.wait_log("X509 CA activated", 20, mark)
    c.uses_new_root(n3)
    until("the problem clears", lambda: "is outdated" not in problems(c.nodes[0]), 20)


@test("revocation-prepared-ca", slow=True)
def prepared_ca(w):
    c = TwoRoots(w)
    n3 = c.revoke_without_last()
    c.install(c.new, n3)
    mark = n3.mark()
    n3.start().wait_log("X509 CA prepared", 20, mark)
    until("n3 uses its own CA", lambda: issuer(mint(w, n3, "own")) in ids(n3, node="n3", state="active"), 20)
    c.uses_new_root(n3)


@test("revocation-frozen-member", slow=True)
def frozen_member(w):
    c = TwoRoots(w)
    n1, _, n3 = settled(c)
    c.move(*c.nodes)
    n1.cli("snapshot", "save", w.dir + "/before.snap")
    n3.freeze()
    c.retire("taint", "revoke")
    os.kill(n3.pid, signal.SIGCONT)
    c.uses_new_root(n3)

    n1.cli("snapshot", "restore", w.dir + "/before.snap", "-yes")
    n4 = c.join()  # it has the old files, and no journal that could show the revocation
    n4.wait_log("which is revoked", 20)
    same("the roots", ids(n1, state="upstream"), {c.new.root_id})
    has("bundle append", n1.cli("bundle", "append", "-path", c.old.bundle, "-yes"), "has 2 CAs")
    n4.wait_log("X509 CA prepared", 20)


@test("revocation-tainted-root", slow=True)
def tainted_root(w):
    c = TwoRoots(w)
    n1, n2, n3 = settled(c)
    c.move(n1, n2)
    c.install(c.new, n3)
    prepared = command(n3, "x509", "prepare")
    c.retire("taint")
    c.uses_new_root(n3)
    same("the active CA", authority(n3)["active"], prepared)
    c.retire("revoke")

    unused = command(n1, "jwt", "prepare")
    command(n1, "jwt", "prepare")
    until("a replaced JWT key leaves", lambda: unused not in n1.cli("bundle", "show", "-format", "spiffe"), 10)


@test("rotation-two-clocks", slow=True)
def two_clocks(w):
    clock = wrong_clocks(w)
    c = Cluster(w, env=lambda name: clock(name) | OFTEN, metrics=True)
    n1, n2, n3 = settled(c)
    before = authority(n1), authority(n2)
    n3.stop()
    until("n3's clock no longer counts", lambda: max(n1.gauges("trefoil_raft_peer_last_contact_seconds")) > 6, 20)
    for off in -2 * HOUR, -48 * HOUR:
        set_clock(w, "n2", off)
        c.exchange_reports()
        minted_is_good(w, n1, "minted")
        token = n1.cli("jwt", "mint", "-spiffeID", "spiffe://%s/j" % TD, "-audience", "a").strip()
        check(claims(token)["exp"] > time.time(), "the JWT-SVID has expired")
        same("the server's certificate", problem(n1), "")
    set_clock(w, "n2", 0)
    same("the authorities", (authority(n1), authority(n2)), before)


@test("rotation-late-commit")
def late_commit(w):
    """A publication is committed, but the node receives an error."""
    node = Node(w, "n1", env={"TREFOIL_FAULT": "rotate.answer:3"}).start("-bootstrap")
    before = bundle_keys(node)
    Rotation(w, node).finishes()
    has("the log", node.log(), "fault rotate.answer", "The stored CA journal is newer")
    check_replaced(node, before, 1)


@test("rotation-shorter-ttl")
def shorter_ttl(w):
    clock = wrong_clocks(w)
    s = w.server(server='ca_ttl = "24h"', env=clock("server") | OFTEN).start()
    first = authority(s)["active"]
    s.stop()
    edit(s, '"24h"', '"8h"')
    jump(s.start(), 12 * HOUR + 45)
    short = until("a prepared CA", lambda: authority(s).get("prepared"), 10)
    jump(s, 20 * HOUR)
    until("another CA signs", lambda: authority(s)["active"] != first, 10)
    check(not any(short in line and "activated" in line for line in s.log().splitlines()), "the short CA has signed")

    _, out, err = run([SERVER, "validate", "-config", Node(w, "short", server='ca_ttl = "12m"', spread="10m").conf])
    has("validate", out + err, "authority_spread")


@test("rotation-early-prune")
def early_prune(w):
    s = w.server(env={"TREFOIL_SET": "rotate.prune_ms=200"}).start()
    expired = dict(s.call("Bundle.GetBundle")["jwt_authorities"][0], key_id="expired", expires_at=1)
    appended = s.call("Bundle.AppendBundle", {"jwt_authorities": [expired]})
    same("the keys", len(appended["jwt_authorities"]), 2)
    sequence = int(appended["sequence_number"])  # GetBundle omits the key anyway
    until("the key is pruned", lambda: int(s.call("Bundle.GetBundle")["sequence_number"]) > sequence, 10)


def replace(level, kind):
    old = level.active(kind)["authority_id"]
    level.authority(kind, "activate", "-authorityID", level.authority(kind, "prepare"))
    for verb in "taint", "revoke":
        level.authority(kind, verb, "-authorityID", old)
    return old


def await_poll(above, below):
    key = above.authority("jwt", "prepare")
    until("the nested server polls", lambda: key in below.kids(), 30)


def nested(w, binary):
    above, below = tree(w, binary, SERVER)
    token = above.server.cli("jwt", "mint", "-spiffeID", "spiffe://%s/j" % TD, "-audience", "a").strip()

    def accepts():
        return below.agent.api("validate", "jwt", "-audience", "a", "-svid", token)[0] == 0
    until("the nested site accepts the token", accepts, 30)
    replace(above, "jwt")
    until("the nested site rejects the token", lambda: not accepts(), 40)

    own = replace(below, "jwt")
    unused = above.authority("x509", "prepare")
    await_poll(above, below)
    check(own in above.kids() - below.kids(), "a key that was revoked on the nested server is back")
    has("the advice", "".join(below.server.cli("ca", "rotate", "-dry-run", code=None)[1:]), "SPIRE cannot")

    same("the roots", len(below.roots()), 2)
    below.server.kill()
    above.authority("x509", "activate", "-authorityID", unused)
    replace(above, "x509")
    missed = replace(above, "jwt")
    below.server.start()
    until("the nested server catches up", lambda: below.roots() == above.roots() and missed not in below.kids(), 40)
    check(own not in below.kids(), "the revoked key is back after a restart")
    until("the workload's SVID is valid", lambda: verifies(w, below, above), 40)


@test("revocation-below-trefoil", limit=240, agent=True)
def below_trefoil(w):
    nested(w, SERVER)


@test("revocation-below-spire", limit=240, agent=True, cli=True)
def below_spire(w):
    nested(w, STOCK_SERVER)


def killed_at_first_start(w, point):
    """The nested server gets authorities with its own CA or JWT key, and is killed before its first poll."""
    above, = tree(w, SERVER, workload=None)
    above.admit("below")
    below = Level(w, "below", SERVER, above)
    unused = above.authority("x509", "prepare")
    below.server.env = {"TREFOIL_FAULT": point + ":kill"}
    below.server.spawn()
    until("the nested server is killed", lambda: not below.server.alive(), 60)
    same("its exit status", below.server.child.returncode, -signal.SIGKILL)
    below.server.env = {}
    above.authority("x509", "activate", "-authorityID", unused)
    replace(above, "x509")
    revoked = replace(above, "jwt")
    below.server.start()
    until("the revoked JWT key leaves", lambda: revoked not in below.kids(), 40)
    until("the revoked root leaves", lambda: below.roots() == above.roots(), 40)


@test("revocation-killed-after-mint", limit=240, agent=True)
def killed_after_mint(w):
    killed_at_first_start(w, "rotate.publish:1")


@test("revocation-killed-after-jwt-key", limit=240, agent=True)
def killed_after_jwt_key(w):
    killed_at_first_start(w, "rotate.activate:2")


@test("revocation-above-spire", limit=120, agent=True, cli=True)
def above_spire(w):
    """The warning must be true."""
    above, below = tree(w, SERVER, STOCK_SERVER, workload=None)
    has("the plan", "".join(above.server.cli("ca", "rotate", "-dry-run", code=None)[1:]),
        "nested SPIRE server keeps revoked JWT keys", "new tokens")
    revoked = replace(above, "jwt")
    await_poll(above, below)
    check(revoked in below.kids(), "SPIRE has dropped the key")


@test("revocation-cut-off-signer", limit=120, cli=True)
def cut_off_signer(w):
    cuts, ports = Cuts(), {name: free_port() for name in ("n1", "n2", "n3")}
    c = Cluster(w, 2, gate=cuts.gate, server=lambda name: "federation {\n%s\n}" % (ENDPOINT % ports[name]))
    c.add("-join", c.nodes[0].token("-signer"))
    voter, _, signer = settled(c)
    old = authority(voter)["active"]
    rotate(voter)
    voter.cli("localauthority", "x509", "taint", "-authorityID", old)
    partner = Site(w, "partner", binary=STOCK_SERVER).start()
    partner.side("bundle", "set", "-id", TD, "-path", w.write("ours.pem", voter.cli("bundle", "show")))
    voter.cli("bundle", "set", "-id", partner.td, "-path", partner.save(), "-format", "spiffe")

    def refresh(node):
        relate(partner, TD, "https://127.0.0.1:%d/" % ports[node.name], "spiffe://%s/spire/server" % TD)
        return partner.refresh(TD, code=None)
    same("a refresh at the signer", refresh(signer)[0], 0)
    cuts.off(signer)
    for words in ("localauthority", "x509", "revoke", "-authorityID", old), ("bundle", "delete", "-id", partner.td):
        has(words[0], "".join(voter.cli(*words, code=None)[1:]), "not confirmed by", "n3")
    until("the signer refuses partners", lambda: "503" in refresh(signer)[2], 20)
    for node in voter, signer:
        refresh(node)
        same("the partner's roots after a refresh at " + node.name, len(partner.roots(TD)), 3)
    cuts.heal()
    until("the signer serves partners again", lambda: refresh(signer)[0] == 0, 30)
    same("the partner's roots", len(partner.roots(TD)), 3)


@test("rotation-upgrade-" + LAST, limit=180, needs=LAST)
def upgrade(w):
    """Each node is at another step of a rotation, and each completes it right after its upgrade."""
    c = Updated(w)
    settled(c)
    c.settle()
    before, rest = bundle_keys(c.nodes[0]), []
    for done, node in enumerate(c.nodes):
        for kind in "x509", "jwt":
            old, new = authority(node, kind)["active"], command(node, kind, "prepare")
            steps = [(node, kind, verb, "-authorityID", new if verb == "activate" else old)
                     for verb in ("activate", "taint", "revoke")]
            for step in steps[:done]:
                command(*step)
            rest += steps[done:]
    for node in c.nodes:
        slots = authority(node), authority(node, "jwt")
        node.stop()
        node.argv[0] = SERVER
        node.start()
        c.leader()
        same("the slots of " + node.name, (authority(node), authority(node, "jwt")), slots)
        for step in (step for step in rest if step[0] is node):
            command(*step)
    for node in c.settle():
        check_replaced(node, before, 3)
        minted_is_good(w, node, "minted")
        until("a valid certificate", lambda: problem(node) == "", 10)
