# SPDX-License-Identifier: Apache-2.0
"""What the server's work costs, counted and not timed, and a fleet that comes back. Times are measured by tests/peer/bench."""
import json, ssl, struct

import h2
from cluster import Cluster, entries
from crowd import NO_LIMITS, Fleet, Link, create
from lib import *

RECORDED = HERE + "/allocations.json"
WORSE = 1.1
TIMES = 41


def operations(w, s):
    """{name: what does it once}"""
    who, agent = w.attest(s, "agent")
    admin, link, (csr, _) = s.link(), Link(s, who), w.csr("workload")
    ids = create(admin, agent.removeprefix("spiffe://" + TD), 100)

    def svids(n):
        results = answer(link.call("SVID.BatchNewX509SVID", [{"params": [{"entry_id": id, "csr": csr} for id in ids[:n]]}]))["results"]
        same("SVIDs", sum("svid" in r for r in results), n)

    def handshake():
        new = Link(s, who)
        answer(new.call("Bundle.GetBundle", [{"output_mask": {}}]))
        new.close()
    return {
        "X.509-SVID": lambda: svids(1),
        "10 X.509-SVIDs": lambda: svids(10),
        "JWT-SVID": lambda: answer(link.call("SVID.NewJWTSVID", [{"entry_id": ids[0], "audience": ["a"]}])),
        "handshake and a call": handshake,
        "sync of 100 entries": lambda: answer(link.call("Entry.SyncAuthorizedEntries", [{}])),
        "renewal": lambda: answer(link.call("Agent.RenewAgent", [{"params": {"csr": csr}}])),
        "create": lambda: create(admin),
    }


def cost(path, operation):
    """The cheapest of many times: what the server does at first, or by its clock on a slow machine, does not count."""
    marks = []
    for _ in range(TIMES + 1):
        operation()
        with open(path, "rb") as f:
            marks.append(struct.unpack("QQ", f.read()))
    return {unit: min(b[i] - a[i] for a, b in zip(marks, marks[1:])) for i, unit in enumerate(("allocations", "bytes"))}


@test("costs-allocations", limit=300, soak=True)
def _(w):
    """RECORD=1 writes the numbers down anew. Most are OpenSSL's, so each of its releases has its own."""
    counts = w.write("counts", bytes(16), "wb")
    s = w.server(server=NO_LIMITS, env={"LD_PRELOAD": w.preload("allocations"), "ALLOCATIONS": counts})
    s.argv += ["-logLevel", "WARN"]
    got = {"%s, %s" % (name, unit): n for name, once in operations(w, s.start()).items() for unit, n in cost(counts, once).items()}
    del got["handshake and a call, bytes"]  # TLS takes a buffer for each read, and how many those are is chance
    check(any(got.values()), "nothing was counted")
    library, client = (re.match(r"\w+ \d+\.\d+", text)[0] for text in (tool(SERVER, "--version"), ssl.OPENSSL_VERSION))
    if client != library:  # the client's offer changes the handshake
        library += ", client " + client
    with open(RECORDED) as f:
        recorded = json.load(f)
    if os.environ.get("RECORD") == "1":
        recorded[library] = got
        w.write(RECORDED, json.dumps(recorded, indent=2) + "\n")
    if library not in recorded:
        raise Skip("nothing is recorded for %s: run this test with RECORD=1" % library)
    was = recorded[library]
    worse = ["%s: %d, was %s" % (what, n, was.get(what)) for what, n in got.items() if n > WORSE * was.get(what, 0)]
    check(not worse, "more than a tenth dearer; if that is meant: RECORD=1 tests/e2e/run costs-allocations\n" + "\n".join(worse))
    if any(n * WORSE < was[what] for what, n in got.items()):
        w.note = "cheaper than recorded: RECORD=1 keeps the gain"


@test("costs-ping-with-a-call")
def _(w):
    """Its acknowledgement waits for the call's answer, and comes also where there is none."""
    ping = h2.frame(h2.PING, 0, 0, b"12345678")

    def acknowledged(sent):
        peer.send(sent)
        while peer.read()[:2] != (h2.PING, h2.ACK):
            pass

    def begin(stream):
        return h2.frame(h2.HEADERS, h2.END_HEADERS, stream, peer.fields("/" + wire.METHODS["Bundle.GetBundle"][0]))
    with h2.Peer(w.server().start(), timeout=8) as peer:  # before any other timer of the connection
        acknowledged(ping)
        acknowledged(ping + begin(1) + h2.frame(h2.DATA, h2.END_STREAM, 1, h2.message(b"")))
        same("the call", peer.status(1)[0], 0)
        acknowledged(ping + begin(3))
        acknowledged(ping)
        peer.send_message(3, h2.message(bytes.fromhex("7a80800c") + bytes(3 << 16)))  # an unknown field, of three windows
        same("a call that needs its window opened", peer.status(3)[0], 0)


@test("costs-gathering-holds-nobody-up", limit=120, slow=True)
def _(w):
    """A follower that would let entries gather for an hour takes them at once for whoever waits."""
    c = Cluster(w, steady=True)
    slow = c.follower()
    slow.stop()
    slow.env = dict(slow.env, TREFOIL_SET="state.rest=3600000")
    slow.start()
    leader = c.leader()
    for n, at in enumerate((leader, leader, slow) * 5, 1):  # the nodes' own changes would wake it a few times
        create(at.link())
        leader.status()  # long enough for the entry to be in the queue before its reader comes
        same("what an admin reads there", len(entries(slow)), n)
    who, agent = w.attest(leader, "agent")
    entries(slow)  # the follower applies the attestation
    link = slow.link(who)
    answer(link.call("Entry.GetAuthorizedEntries", [{}]), "GetAuthorizedEntries")
    leader.cli("agent", "ban", "-spiffeID", agent)
    same("the banned agent's call there (PERMISSION_DENIED)", link.call("Entry.GetAuthorizedEntries", [{}])[1], 7)
    create(leader.link())
    slow.stop()
    same("its exit", slow.child.returncode, 0)


@test("costs-renewal-before-workloads")
def _(w):
    """Workloads' SVIDs have used up an address's rate for a minute: an agent there renews all the same."""
    s = w.server().start()
    (who, _), (csr, _) = w.attest(s, "agent"), w.csr("new")
    path, kind, _ = wire.METHODS["SVID.BatchNewX509SVID"]
    link, batch, soon = Link(s, who), {"params": [{"entry_id": "none"}] * 500}, [("grpc-timeout", "20S")]
    for _ in range(60):
        link.frame(h2.DATA, h2.END_STREAM, link.begin(path), h2.message(wire.encode(kind, batch)))
    has("one more batch", link.call("SVID.BatchNewX509SVID", [batch], soon)[2], "would exceed context deadline")
    answer(link.call("Agent.RenewAgent", [{"params": {"csr": csr}}], soon), "RenewAgent")


@test("costs-fleet-comes-back", limit=300, needs="load", soak=True)
def _(w):
    """From one address, with the default rate limits, and with more SVIDs than those let through at once. Admins write meanwhile."""
    fleet = Fleet(w, 150, 15)
    fleet.limit_rates()
    got = fleet.comes_back(3)
    same("agents that are back, have renewed, have SVIDs, are new", [got[step] for step in ("back", "renewed", "signed", "attested")], [150, 150, 150, 3])
    w.note = "renewed after %.1f s" % got["renewed_s"]
