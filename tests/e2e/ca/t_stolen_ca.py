# SPDX-License-Identifier: Apache-2.0
"""What the thief of a CA key can do to agents. Each rule that adopts an SVID applies only while its cause exists."""
import base64
import hashlib
import json
import pathlib
import shutil
import ssl
import time

from caller_rights import Clock
from cluster import Node, next_second
from fleet import Cuts
from lib import Fail, check, has, run, same, test, tool, until
from offline_root import lose_and_restore, rotate
from renewals import cluster_of_three, is_accepted, renew, renew_with_same_key
from revocations import await_history, emergency_rotation

MINUTE = 60
BACKDATE = 10


def der(tag, content):
    size = len(content).to_bytes(2, "big").lstrip(b"\0") or b"\0"
    return bytes([tag]) + (size if len(content) < 128 else bytes([0x80 + len(size)]) + size) + content


def split(element):
    """Returns the first element's content, and what follows that element."""
    n, start = element[1], 2
    if n >= 0x80:
        start += n - 0x80
        n = int.from_bytes(element[2:start], "big")
    return element[start:start + n], element[start + n:]


def parts(sequence):
    rest, found = split(sequence)[0], []
    while rest:
        after = split(rest)[1]
        found.append(rest[:len(rest) - len(after)])
        rest = after
    return found


def fields_of(who):
    """Returns the fields of the TBSCertificate: version, serial, algorithm, issuer, validity, subject, key, ..."""
    return parts(parts(ssl.PEM_cert_to_DER_cert(pathlib.Path(who[0]).read_text()))[0])


def serial_of(who):
    return int.from_bytes(split(fields_of(who)[1])[0], "big").to_bytes(16, "big")


class Thief:
    """Has a copy of a node's keys.json, and signs SVIDs for its own keys as that node would."""

    def __init__(self, w, node):
        self.w, self.count = w, 0
        self.bundle = w.write("bundle-at-theft.pem", node.cli("bundle", "show"))
        keys = json.loads(pathlib.Path(node.data, "keys.json").read_text())["keys"]
        self.keys = [base64.b64decode(key) for name, key in keys.items() if "x509" in name]

    def forge(self, genuine, issued_at, lifetime=15 * MINUTE, tag=1, serial=None, ids=("", "")):
        """`genuine` is an SVID from the same CA. ids: its SPIFFE ID, and another one of the same length."""
        self.count += 1
        name = "forged-%d" % self.count
        csr, key = self.w.csr(name)
        spki, fields = parts(parts(base64.b64decode(csr))[0])[2], fields_of(genuine)
        begin = int(issued_at) - BACKDATE
        head = serial_of(genuine)[:2] + tag.to_bytes(2, "big")
        bound = head + hashlib.sha256(head + begin.to_bytes(8, "little") + hashlib.sha256(spki).digest()).digest()[:12]
        number = int.from_bytes(serial or bound, "big")
        fields[1] = der(2, number.to_bytes(number.bit_length() // 8 + 1, "big"))
        fields[4] = der(0x30, b"".join(der(0x17, time.strftime("%y%m%d%H%M%SZ", time.gmtime(at)).encode())
                                       for at in (begin, int(issued_at) + lifetime)))
        fields[6] = spki
        body = der(0x30, b"".join(fields)).replace(ids[0].encode(), ids[1].encode())
        for ca_key in self.keys:
            signature = self.w.dir + "/signature"
            tool("openssl", "dgst", "-sha256", "-keyform", "DER", "-sign", self.w.write("ca.der", ca_key, "wb"),
                 "-out", signature, self.w.write("body.der", body, "wb"))
            cert = der(0x30, body + fields[2] + der(3, b"\0" + pathlib.Path(signature).read_bytes()))
            path = self.w.save_chain(name, [base64.b64encode(cert).decode()])
            if run(["openssl", "verify", "-no_check_time", "-CAfile", self.bundle, path])[0] == 0:
                return path, key
        raise Fail("no stolen key belongs to the CA of " + genuine[0])


def tag_of(position):
    """The tag of a leaderless renewal for the agent that was the first, second, ... to attest."""
    return 1 + position * 251 + 1


def adoptions(node):
    return node.cli("history", "-caller", "adoption")


@test("stolen-ca-single-server")
def single_server(w):
    """A running server has lost no renewal, so it adopts nothing."""
    s = w.server().start()
    genuine, _ = w.attest(s, "a")
    thief = Thief(w, s)
    next_second()
    check(not is_accepted(s, thief.forge(genuine, time.time())), "a newer SVID")
    check(not is_accepted(s, thief.forge(genuine, time.time(), serial=serial_of(genuine))), "the same serial number")
    check(is_accepted(s, genuine), "the agent")


@test("stolen-ca-after-start", slow=True)
def after_start(w):
    """After a start, the data directory may be an older copy. The rotation then names the adopted agents."""
    clock = Clock(w)
    s = w.server(env=clock.env).start()
    await_history(s)
    agents = {name: w.attest(s, name) for name in ("taken", "banned", "renews", "late")}
    thief, before = Thief(w, s), time.time() + MINUTE
    s.kill()
    clock.set(2 * MINUTE)
    s.start()
    renewed = renew(w, s, "renewed", agents["renews"][0])[2]
    check(is_accepted(s, renewed), "the renewal")
    check(not is_accepted(s, thief.forge(renewed, before)), "an agent that has renewed since the start")
    late = agents["late"][0]
    check(not is_accepted(s, thief.forge(late, time.time() + 2 * MINUTE + 2)), "an SVID from after the start")
    check(not is_accepted(s, thief.forge(late, before, lifetime=120 * MINUTE)), "an SVID that lasts too long")

    for name in "taken", "banned":
        check(is_accepted(s, thief.forge(agents[name][0], before)), "an SVID from before the start")
    s.cli("agent", "ban", "-spiffeID", agents["banned"][1])
    has("the history", adoptions(s), "adopted", "the data directory was restored")
    result = emergency_rotation(s)
    same("the adopted agents", result["adopted_agents"], [agents["taken"][1]])
    has("the warning", " ".join(result["warnings"]), agents["taken"][1], "history -caller adoption")


@test("stolen-ca-history-off", slow=True)
def history_off(w):
    s = w.server(top='history { keep = "0" }').start()
    w.attest(s, "a")
    has("the warning", " ".join(emergency_rotation(s)["warnings"]), "cannot tell whether", "the history is off")


@test("stolen-ca-members-up", limit=240, slow=True)
def members_up(w):
    """An issuer that is up knows its renewals. One that is removed cannot have renewed what it never saw."""
    cuts, clock = Cuts(), Clock(w)
    c = cluster_of_three(w, gate=cuts.gate, server='agent_ttl = "15m"', env=clock.env, metrics=True)
    leader, issuer = c.leader_and_follower()
    await_history(leader)
    names = "up", "away", "removed", "kept-key", "renewed-after-removal"
    agents = {name: w.attest(issuer, name) for name in names}
    thief = Thief(w, issuer)

    def forged(name, minute):
        return thief.forge(agents[name][0], time.time() + minute * MINUTE, tag=tag_of(names.index(name) + 1))

    def renews(name):
        who = renew(w, leader, name + "-next", agents[name][0])[2]
        check(is_accepted(leader, who), name + " renews")

    clock.set(11 * MINUTE)
    c.exchange_reports()
    c.settle()
    for node in c.nodes:
        check(not is_accepted(node, forged("up", 11)), "all members are up, at " + node.name)
        check(is_accepted(node, agents["up"][0]), "the agent, at " + node.name)

    cuts.off(issuer)
    issuer.wait_log("state=alone", 30)
    kept_key = renew_with_same_key(w, issuer, "kept", agents["kept-key"][0])
    issuer.kill()
    until("the issuer is down", lambda: is_accepted(leader, forged("away", 11)), 20)
    check(is_accepted(leader, kept_key), "a genuine renewal with the same key")

    leader.remove_unrevoked(issuer.name)
    check(is_accepted(leader, forged("removed", 11)), "the issuer is removed")
    clock.set(14 * MINUTE)
    c.exchange_reports()
    renews("renewed-after-removal")
    clock.set(25 * MINUTE)
    c.exchange_reports()
    check(not is_accepted(leader, forged("renewed-after-removal", 25)), "a record from after the removal")
    records = json.loads(leader.cli("history", "-caller", "adoption", "-output", "json"))["changes"]
    same("adoptions of new keys", sum(count["count"] for change in records for count in change["counts"]), 2)


@test("stolen-ca-member-away", limit=240, slow=True)
def member_away(w):
    """A member that is down cannot have renewed an SVID that is newer than its absence."""
    # With this lifetime, each SVID is in its last third from the start.
    c = cluster_of_three(w, server='agent_ttl = "5s"', env={"TREFOIL_SET": "adoption.clocks_s=3"})
    leader, issuer = c.leader_and_follower()
    known, known_id = w.attest(issuer, "known")
    thief = Thief(w, issuer)
    c.settle()
    issuer.kill()
    until("a record from before", lambda: is_accepted(leader, thief.forge(known, time.time(), tag=tag_of(1))), 20)
    next_second()
    ids = known_id, w.attest(leader, "later")[1]
    next_second()
    check(not is_accepted(leader, thief.forge(known, time.time(), tag=tag_of(2), ids=ids)), "a later record")


@test("stolen-ca-unused-renewal", slow=True)
def unused_renewal(w):
    """Only a second renewal can have replaced the one that the agent has."""
    n = Node(w, "n1").start("-bootstrap")
    first, _ = w.attest(n, "a")
    thief = Thief(w, n)
    next_second()
    answered = renew(w, n, "answered", first)[2]
    check(not is_accepted(n, thief.forge(first, time.time())), "after one renewal")
    same("the abandoned renewal", renew(w, n, "abandoned", first)[0], 0)
    check(is_accepted(n, answered), "after two renewals")


@test("stolen-ca-after-restore", slow=True)
def after_restore(w):
    """A restored record adopts no SVID of a CA that is newer than the restore."""
    s = w.server().start()
    returns, absent_id = w.attest(s, "returns")[0], w.attest(s, "absent")[1]
    s.cli("snapshot", "save", w.dir + "/backup")
    next_second()
    returns = renew(w, s, "renewed", returns)[2]
    lose_and_restore(s, w.dir + "/backup", "-keys", shutil.copy(s.data + "/keys.json", w.dir))
    next_second()
    s.start()
    next_second()
    rotate(s)

    template, template_id = w.attest(s, "template")
    check(not is_accepted(s, Thief(w, s).forge(template, time.time(), ids=(template_id, absent_id))), "the new CA")
    check(is_accepted(s, returns), "the CA of the backup")
