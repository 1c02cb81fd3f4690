# SPDX-License-Identifier: Apache-2.0
"""Clocks that are wrong for a while: what was made meanwhile is made anew, and nothing is lost for good. And keys that take long to make."""
from cluster import *
from lib import *
from clocks import NEVER, OFTEN, jump, minted_is_good, problem, set_clock, wrong_clocks
from node_probes import page

HOUR, YEAR = 3600, 365 * 86400


def authority(s, kind="x509"):
    return json.loads(s.cli("localauthority", kind, "show", "-output", "json"))["active"]["authority_id"]


@test("steady-ahead-at-start", slow=True)
def ahead_at_start(w):
    """The first start on a machine whose clock is 8 hours ahead, and a later one: soon after the clock is right, clients connect."""
    clock, health = wrong_clocks(w), free_port()
    s = w.server(env=clock("server", 8 * HOUR), top='health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "%d" }' % health)
    s.env.update(NEVER)  # so that the symptoms stay
    s.start()
    jump(s, 0)
    has("a client", problem(s), "not yet valid")
    until("/ready says why", lambda: re.search("500.*is not valid until", str(page(health, "/ready"))), 10)
    check(s.cli("healthcheck", code=None)[0] != 0, "healthcheck says that all is well")
    s.kill()
    set_clock(w, "server", 8 * HOUR)
    s.env.update(OFTEN)
    s.start()
    set_clock(w, "server", 0)
    until("clients connect", lambda: problem(s) == "", 25)
    minted_is_good(w, s, "first")
    until("healthcheck passes", lambda: s.cli("healthcheck", code=None)[0] == 0, 10)
    has("its log", s.log(), "not valid yet: the clock is behind, or was ahead when the authority was created")

    before = authority(s)
    s.stop()
    set_clock(w, "server", 8 * HOUR)
    s.start()
    set_clock(w, "server", 0)
    until("clients connect again", lambda: problem(s) == "", 25)
    minted_is_good(w, s, "second")
    same("the authority that signs", authority(s), before)


@test("steady-ahead-for-a-moment", slow=True)
def ahead_for_a_moment(w):
    """A server that runs well, and whose clock is a year ahead, then a year behind: after that its authorities are those of before."""
    clock = wrong_clocks(w)
    s = w.server(env=clock("server") | OFTEN).start()
    before = authority(s), authority(s, "jwt")
    for off in (YEAR, -YEAR):
        set_clock(w, "server", off)
        until("another one signs meanwhile", lambda: authority(s) != before[0] and authority(s, "jwt") != before[1], 25)
        set_clock(w, "server", 0)
        until("the one of before signs again", lambda: (authority(s), authority(s, "jwt")) == before, 25)
        until("clients connect", lambda: problem(s) == "", 10)
        minted_is_good(w, s, "minted%d" % off)
    same("how often the jumps were told", s.log().count("The clock jumped"), 4)


@test("steady-founded-ahead", limit=180, slow=True)
def founded_ahead(w):
    """A cluster whose founder's clock was 8 hours ahead, and is right when the others join: soon all three show what clients take."""
    clock = wrong_clocks(w)
    c = Cluster(w, 1, env=lambda name: clock(name, 8 * HOUR if name == "n1" else 0))
    jump(c.nodes[0], 0)  # a joining node receives the time of this node's last clock check
    for _ in range(2):
        c.join()
    status = c.nodes[0].cli("cluster", "status")
    if "X509 CA is unusable" not in c.nodes[0].log():  # on a busy machine it may have replaced the CA already
        has("cluster status", status, "Warning: the CA of n1 is not valid yet")
    for n in c.nodes:
        until("clients connect to %s" % n.name, lambda: problem(n) == "", 40)
        minted_is_good(w, n, "minted-" + n.name)
    until("the founder has another CA", lambda: "is not valid yet" not in c.nodes[0].cli("cluster", "status"), 20)
    for n in c.nodes:  # one that had no other CA to show in between was out of service for a moment
        until("clients connect to %s" % n.name, lambda: problem(n) == "", 40)


@test("steady-agents")
def agents(w):
    """The clock is two hours ahead, then behind, for a moment: an agent whose SVID lives for an hour goes on, by its connection and by new ones."""
    clock = wrong_clocks(w)
    s = w.server(env=clock("server") | OFTEN).start()
    agent, _ = w.attest(s, "agent")
    link = s.link(agent)

    def goes_on(off):
        anew = s.link(agent)
        for how, it in (("its connection", link), ("a new one", anew)):
            _, code, text, _ = it.call("Entry.GetAuthorizedEntries", [{}])
            same("by %s, the clock %+d s off" % (how, off), (code, text), (0, ""))
        anew.close()
    for off in (2 * HOUR, -2 * HOUR, 0):
        mark = s.mark()
        set_clock(w, "server", off)
        goes_on(off)
        for reaction in "The clock jumped", "Signed X509 SVID":  # the server's own, after a check of its CA
            s.wait_log(reaction, 20, mark)
            goes_on(off)


@test("steady-tokens")
def tokens(w):
    """Join tokens are good for ten minutes, and the clock is ahead for a moment: by two hours, and who comes with one gets in; by a year, and nothing can
    be signed yet, but the token is good afterwards. Entries that end meanwhile stay."""
    clock = wrong_clocks(w)
    s = w.server(env=clock("server") | NEVER).start()
    s.stop()
    s.start()  # from its second start on a server knows what time it was before
    tokens = [s.cli("token", "generate").split(": ")[1].split()[0] for _ in range(2)]
    create_entry(s, "web", "spiffe://example.org/node", OWN_UID, more=("-entryExpiry", str(int(time.time()) + 3600)))
    jump(s, 2 * HOUR)
    w.attest(s, "ahead", tokens[0])
    jump(s, YEAR)
    try:
        w.attest(s, "far", tokens[1])
    except Fail as e:
        has("the refusal", str(e), "already expired")
    else:
        raise Fail("an expired CA has signed")
    jump(s, 0)
    w.attest(s, "right", tokens[1])
    same("entries", s.cli("entry", "count"), "1 registration entry\n")


@test("steady-rsa", slow=True)
def rsa(w):
    """The server generates RSA keys on worker threads: key_generate asserts that it does not run on an event loop."""
    s = w.server(server='  ca_key_type = "rsa-2048"').start(seconds=90)
    for kind in ("x509", "jwt"):
        s.cli("localauthority", kind, "prepare")
    same("its exit status", s.stop(), 0)
