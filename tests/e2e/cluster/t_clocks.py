# SPDX-License-Identifier: Apache-2.0
"""Wrong clocks in a cluster (availability.md V13): one moves nothing, a joiner with one is told so, and what a majority of them did is undone."""
import calendar, re

from cluster import *
from lib import *
from clocks import DAY, HOUR, set_clock


def made_at(n, path):
    """When the state says that an entry was made that is made now."""
    n.cli("entry", "create", "-parentID", "spiffe://example.org/node", "-spiffeID", "spiffe://example.org" + path, "-selector", "a:b" + path[1:])
    page = answer(n.link().call("Entry.ListEntries", [{"page_size": 1000}]))
    return int(next(e for e in page["entries"] if e["spiffe_id"]["path"] == path)["created_at"])


@test("v13-clocks", limit=180, slow=True)
def clocks(w):
    """The leader's clock is two hours ahead: times stay right. A joiner's is two days off: it is told so, and its token stays good. Two of
    three are ahead and are set right again: so is the time of the cluster."""
    shim = w.preload("faultclock")
    c = Cluster(w, env=lambda name: {"LD_PRELOAD": shim, "FAULTCLOCK": w.write("clock-" + name, "%-15d" % 0)},
                steady=True, metrics=True)
    leader = c.leader()
    others = [n for n in c.nodes if n is not leader]

    agent, _ = w.attest(leader, "agent")
    c.settle()
    set_clock(w, leader.name, 2 * HOUR)
    for n in others:
        until("the clock of the leader is noticed", lambda: "the clock of %s is 7" % leader.name in n.cli("cluster", "status"), 20)
    c.exchange_reports()
    for n in c.nodes:
        off = made_at(n, "/%s-one" % n.name) - time.time()
        check(abs(off) < HOUR / 4, "an entry made on %s is dated %d s off" % (n.name, off))
    for n in c.nodes:  # its SVID lives for an hour: by the leader's clock it has expired
        _, code, text, _ = n.link(agent).call("Entry.GetAuthorizedEntries", [{}])
        same("an agent at %s" % n.name, (code, text), (0, ""))
    for n in c.nodes:
        svid = w.mint(n, "minted-" + n.name, "spiffe://example.org/minted")
        start = tool("openssl", "x509", "-in", svid[0], "-noout", "-checkend", "0", "-startdate", "-dateopt", "iso_8601")
        began = calendar.timegm(time.strptime(re.search(r"notBefore=(\S+ \S+)Z", start).group(1), "%Y-%m-%d %H:%M:%S"))
        check(began <= time.time() - 5, "an SVID of %s begins in the future: %s" % (n.name, start))
    set_clock(w, leader.name, 0)

    token, late = c.nodes[0].token(), Node(w, "n4", **c.more)
    for off, words in ((2 * DAY + 600, "2 days ahead of"), (-2 * DAY - 600, "2 days behind")):
        set_clock(w, "n4", off)
        mark = late.mark() if os.path.exists(late.path) else 0
        late.spawn("-join", token)
        check(late.exit_code(30) != 0, "a node joins whose clock is %d s off" % off)
        has("its words", late.log(mark), "the clock of 'n4' is %s the cluster time" % words)
    set_clock(w, "n4", 0)
    late.start("-join", token)
    late.stop()
    c.nodes[0].remove("n4", "-revoke")

    for n in others:
        set_clock(w, n.name, 2 * HOUR)
    until("the time of the cluster is that of the majority", lambda: made_at(leader, "/two-%d" % time.monotonic_ns()) > time.time() + HOUR, 20)
    for n in others:
        set_clock(w, n.name, 0)
    until("it is right again", lambda: made_at(leader, "/three-%d" % time.monotonic_ns()) < time.time() + 30, 20)
    until("a WARN", lambda: any("The cluster time was ahead and has been set back" in n.log() for n in c.nodes), 10)
    for n in c.nodes:  # one whose certificate was made meanwhile says so until it has another one
        until("%s serves" % n.name, lambda: n.call("Health.Check").get("status") == "SERVING", 30)
