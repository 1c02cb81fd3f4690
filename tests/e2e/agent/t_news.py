# SPDX-License-Identifier: Apache-2.0
"""News.Await: agents wait for a change in place of polling. Aliases, selectors and pruning: tests/unit/test_topics.c."""
import base64, contextlib, struct

import h2, wire
from cluster import *
from lib import *
from caller_rights import DENIED, code, renew
from greedy_clients import NO_RATE_LIMITS, start
from news import AWAIT, EXHAUSTED, INVALID, Waiter

ENDLESS = {"TREFOIL_SET": "news.wait_ms=3600000"}  # a call that is answered was woken, and has not just timed out


@test("news-changes")
def changes(w):
    """What concerns an agent ends its wait, also from between two calls; what concerns others does not."""
    s = w.server(server="audit_log_enabled = true", env=ENDLESS).start()
    (who, me), (other, other_id) = w.attest(s, "a"), w.attest(s, "b")
    s.cli("snapshot", "save", w.dir + "/empty")
    a = Waiter(s, who)
    create_entry(s, "theirs", other_id, "t:a")
    other = renew(w, s, "renewed", other)
    b = Waiter(s, other)
    check(not a.is_news(a.ask(grpc_timeout="2S")), "news of another agent")
    first = a.hears("an entry", lambda: create_entry(s, "first", me, "t:a"))
    below = a.hears("one below it", lambda: create_entry(s, "below", "spiffe://%s/first" % TD, "t:a"))
    a.hears("an update", lambda: s.call("Entry.BatchUpdateEntry", {"entries": [{"id": below, "hint": "h"}], "input_mask": {"hint": True}}))
    a.hears("a deletion", lambda: s.cli("entry", "delete", "-entryID", first))
    s.cli("entry", "delete", "-entryID", create_entry(s, "brief", me, "t:a"))
    check(a.is_news(a.ask()), "no news of an entry that came and went between two calls")
    b.hears("an eviction", lambda: s.cli("agent", "evict", "-spiffeID", other_id))
    a.hears("another entry", lambda: create_entry(s, "second", me, "t:a"))
    a.hears("a restore", lambda: s.cli("snapshot", "restore", w.dir + "/empty", "-yes"))
    a.hears("the own bundle", lambda: s.call("LocalAuthority.PrepareJWTAuthority"))
    foreign = dict(s.call("Bundle.GetBundle"), trust_domain="other.org")
    a.hears("a federated bundle", lambda: s.call("Bundle.BatchSetFederatedBundle", {"bundle": [foreign]}))
    a.hears("a ban", lambda: s.cli("agent", "ban", "-spiffeID", me))
    check("Await" not in s.log(), "calls that succeed are in the log")
    for waiter, reason in ((a, "AGENT_BANNED"), (b, "AGENT_NOT_ATTESTED")):
        stream = waiter.ask()
        same("the next call", waiter.status(stream)[0], DENIED)
        has("its details", wire.details(waiter.headers[stream]["grpc-status-details-bin"])[0], reason)


@test("news-limits", slow=True)
def limits(w):
    """Agents alone may wait, each a few times; who leaves makes room; a stop waits for none of them."""
    s = w.server(env=ENDLESS).start()
    who, me = w.attest(s, "a")
    same("who is no agent", [code(s, AWAIT, x) for x in (None, "tcp", w.mint(s, "w", "spiffe://%s/w" % TD))], [DENIED] * 3)
    same("a long mark", code(s, AWAIT, who, {"mark": base64.b64encode(bytes(1000)).decode()}), INVALID)
    waiters = [Waiter(s, who) for _ in range(4)]
    streams = [waiter.wait() for waiter in waiters]
    same("a fifth connection", code(s, AWAIT, who), EXHAUSTED)
    a = waiters.pop()
    same("a second call", a.status(a.ask())[0], EXHAUSTED)
    has("the log", s.log(), "Too many agents are watching for changes")
    a.send(h2.frame(h2.RST, 0, streams.pop(), struct.pack(">I", 8)))
    check(a.wait() not in a.ended, "a cancelled call keeps its place")
    a.close()
    until("a closed connection makes room", lambda: code(s, AWAIT, who) == 0, 20)
    s.child.terminate()
    for waiter, stream in zip(waiters, streams):
        check(not waiter.is_news(stream), "a stop is no news")
        same("the GOAWAY came first", waiter.goaway, 0)
        waiter.close()
    same("the exit status", s.exit_code(), 0)


@test("news-many-agents", slow=True)
def many_agents(w):
    """News that concerns more agents than are notified at once reaches all of them. A large fleet may wait longer."""
    s = w.server(server="ratelimit { attestation = false }",
                 env={"TREFOIL_SET": "news.wait_ms=1000,news.wait_each_ms=3600000,news.few=2"}).start()
    agents = [w.attest(s, "a%d" % i) for i in range(12)]
    waiters = [Waiter(s, who) for who, _ in agents]
    short = waiters.pop()
    streams = [waiter.begin(AWAIT, wire.encode("News", {"mark": waiter.mark, "max_wait_ms": 3600000}))
               for waiter in waiters]
    for _ in range(2):
        check(not short.is_news(short.ask()), "news for a call without max_wait_ms")
    s.call("LocalAuthority.PrepareX509Authority")
    same("news of the bundle", [waiter.is_news(stream) for waiter, stream in zip(waiters, streams)], [True] * 11)


def await_bundle_news(w, limits):
    """Six agents wait at one API loop, which notifies one at once and then one at a time. The bundle changes."""
    limits += ",news.wait_ms=3600000,news.few=1,news.expected=1"
    s = start(w, 1, server=NO_RATE_LIMITS, env={"TREFOIL_SET": limits})
    waiters = [Waiter(s, w.attest(s, "a%d" % i)[0]) for i in range(6)]
    streams = [waiter.wait() for waiter in waiters]
    s.call("LocalAuthority.PrepareX509Authority")
    return list(zip(waiters, streams))


@test("news-paced")
def paced(w):
    """News for many agents reaches the next agent when the previous one calls again or disconnects."""
    waiting = await_bundle_news(w, "news.expected_ms=3600000")
    check(waiting[0][0].is_news(waiting[0][1]), "no news for the first agent")
    for i in range(1, len(waiting)):
        waiter, stream = waiting[i]
        check(waiter.is_news(stream), "no news for agent %d" % i)
        for later, its_stream in waiting[i + 1:]:
            later.status(later.begin("Entry.GetAuthorizedEntries"))
            check(its_stream not in later.ended, "news for a later agent before agent %d has called" % i)
        if i % 2:
            waiter.ask()
        else:
            waiter.close()


@test("news-keeps-order")
def keeps_order(w):
    """An agent whose wait has expired does not pass the others, unless a change concerns that agent alone."""
    s = start(w, 1, server=NO_RATE_LIMITS,
              env={"TREFOIL_SET": "news.wait_ms=3600000,news.few=1,news.expected=1,news.expected_ms=3600000"})
    agents = [w.attest(s, "a%d" % i) for i in range(3)]
    waiters = [Waiter(s, who) for who, _ in agents]
    streams = [waiter.wait() for waiter in waiters[:2]]
    s.call("LocalAuthority.PrepareX509Authority")
    same("news of the bundle", [waiter.is_news(stream) for waiter, stream in zip(waiters, streams)], [True] * 2)
    s.call("LocalAuthority.PrepareJWTAuthority")
    check(not waiters[0].is_news(waiters[0].ask(grpc_timeout="2S")), "a second change has passed the first")
    last = waiters[2]
    check(not last.is_news(last.ask(grpc_timeout="2S")), "news before the agent's turn")
    last.hears("its own entry", lambda: create_entry(s, "own", agents[2][1], "t:a"))


@test("news-awaits-reconnects")
def awaits_reconnects(w):
    """An agent that renews its SVID during an announcement holds back the next agent until it has reconnected."""
    s = start(w, 1, server=NO_RATE_LIMITS, env={"TREFOIL_SET": "news.wait_ms=3600000,news.few=1,news.expected=1,"
                                                "news.expected_ms=3600000,news.away=1,news.gap_ms=3600000"})
    agents = [w.attest(s, "a%d" % i)[0] for i in range(3)]
    unpaced, first, second = (Waiter(s, who) for who in agents)
    second_stream = second.wait()
    first.hears("the bundle", lambda: s.call("LocalAuthority.PrepareX509Authority"))
    renewal = wire.encode(wire.METHODS["Agent.RenewAgent"][1], {"params": {"csr": w.csr("new")[0]}})
    same("the renewal", first.status(first.begin("Agent.RenewAgent", renewal)), (0, ""))
    until("the first agent has no more news", lambda: not first.is_news(first.ask(grpc_timeout="2S")), 20)
    second.status(second.begin("Entry.GetAuthorizedEntries"))
    check(second_stream not in second.ended, "news before the first agent has reconnected")
    with contextlib.closing(unpaced), contextlib.closing(Waiter(s, agents[1])):
        check(second.is_news(second_stream), "no news after the first agent has reconnected")


@test("news-silent-agents")
def silent_agents(w):
    """Agents that never call again do not keep the news from the others."""
    waiting = await_bundle_news(w, "news.expected_ms=100")
    same("news of the bundle", [waiter.is_news(stream) for waiter, stream in waiting], [True] * 6)


@test("news-cluster", limit=180, slow=True)
def cluster(w):
    """A change at one node is news at the others, at a signer, too; no node believes another one's mark; it takes no leader."""
    c = Cluster(w, n=2, env=ENDLESS)
    n1, n2 = c.nodes
    signer = c.add("-join", n1.token("-signer"))
    who, me = w.attest(n1, "a")
    mark = ""
    for node in (n2, signer):
        until("%s answers agents" % node.name, lambda: code(node, "Entry.GetAuthorizedEntries", who) == 0, 30)
        a = Waiter(node, who, mark)
        stream = a.wait()
        create_entry(n1, "at-" + node.name, me, "t:a")
        check(a.is_news(stream), "no news at " + node.name)
        a.follows("at-" + node.name)
        mark = a.mark
    histories = {node.call(AWAIT, {}, who)["history_id"] for node in (n1, n2, signer)}
    same("the number of history IDs", len(histories), 1)
    signer.await_own_authorities()
    since = signer.mark()
    n1.kill()
    n2.kill()
    signer.wait_log("state=alone", 60, since)
    until("it answers alone", lambda: code(signer, AWAIT, who) == 0, 30)


@test("news-history", slow=True)
def history(w):
    """The history ID is the same on each connection, and changes if versions of entries may have been reused."""
    def check_history(s, name, rewind):
        who, _ = w.attest(s, name)
        first, second = (s.call(AWAIT, {}, who)["history_id"] for _ in range(2))
        same("the history ID of another connection", second, first)
        s.stop()
        rewind()
        s.start()
        until("it answers agents", lambda: code(s, AWAIT, who) == 0, 30)
        check(s.call(AWAIT, {}, who)["history_id"] != first, "the history ID has not changed")

    def recover():
        n2.kill()
        same("the recovery", run([SERVER, "cluster", "recover", "-dataDir", n1.data, "-yes"])[0], 0)
    check_history(w.server().start(), "standalone", lambda: None)
    n1, n2 = Cluster(w, n=2).nodes
    check_history(n1, "recovered", recover)


@test("news-kept-sync", slow=True)
def kept_sync(w):
    """The answer that a connection keeps is that of a fresh walk, after each of many changes to a tree of entries."""
    dice, s = random.Random(SEED), w.server().start()
    who, me = w.attest(s, "a")
    admin, agent, paths = s.link(), s.link(who), [me.split(TD)[1], "/spire/server"] + ["/p%d" % n for n in range(5)]

    def entry(name, parent):
        return {"id": name, "parent_id": {"trust_domain": TD, "path": parent}, "spiffe_id": {"trust_domain": TD, "path": dice.choice(paths[2:]) if name[0] == "e" else "/leaf"},
                "selectors": [{"type": "t", "value": name}], "hint": str(dice.random())}

    def compare(request):
        kept, fresh = (answer(agent.call("Entry.%sAuthorizedEntries" % verb, [request])) for verb in ("Sync", "Get"))
        same("the entries", kept, fresh)
    answer(admin.call("Entry.BatchCreateEntry", [{"entries": [entry("own%d" % n, paths[0]) for n in range(20)]}]))
    s.cli("snapshot", "save", w.dir + "/before")
    for _ in range(120):
        one, verb = entry("e%d" % dice.randrange(10), dice.choice(paths)), dice.choice(["Create", "Update", "Delete"])
        answer(admin.call("Entry.Batch%sEntry" % verb, [{"ids": [one["id"]]} if verb == "Delete" else {"entries": [one]}]))
        compare({})
    s.cli("entry", "delete", "-entryID", "own0")
    compare({})
    s.cli("snapshot", "restore", "-yes", w.dir + "/before")
    compare({})
    compare({"output_mask": {"revision_number": True}})
