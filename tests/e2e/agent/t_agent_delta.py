# SPDX-License-Identifier: Apache-2.0
"""Syncs that send only the changes since the last one. Withdrawn access must never outlast such a sync."""
import contextlib
import json
import re
import signal
import socket
import time

from agent_routes import Proxy
from lib import OUR_AGENT, TD, answer, check, free_port, run, same, test, until
from metrics import NO_ENTRY_COUNT, scrape
from news import SYNC
from workloads import Caller, create, entry, joined, names, values

NOBODY = 20000  # a user without processes


def spiffe_id(path):
    return {"trust_domain": TD, "path": path}


def below(parent, name, **more):
    return dict(entry(name, **more), parent_id=spiffe_id(parent))


def update(server, changed):
    status = server.call("Entry.BatchUpdateEntry", {"entries": [changed]})["results"][0]["status"]
    same("the status of the update", status.get("code", 0), 0)


def delete(server, *ids):
    server.call("Entry.BatchDeleteEntry", {"ids": list(ids)})


def set_partner(server, name, roots_of):
    server.call("Bundle.BatchSetFederatedBundle", {"bundle": [dict(roots_of, trust_domain=name)]})


def receives(stream, what, condition):
    until(what, lambda: condition(stream.message()), 20)


def gets(stream, *want):
    receives(stream, "the stream has %s" % (want,), lambda message: sorted(names(message)) == sorted(want))


def in_one_sync(agent, change):
    agent.freeze()
    change()
    agent.child.send_signal(signal.SIGCONT)


@test("agent-delta-entries")
def entries(w):
    """An open stream follows each way in which an entry can leave an agent."""
    s = w.server().start()
    create(s, *map(entry, "abcd"))
    a = joined(w, s)
    with Caller(a).begin() as stream:
        gets(stream, *"abcd")
        delete(s, "d")
        gets(stream, *"abc")
        update(s, below("/elsewhere", "c"))
        gets(stream, *"ab")
        update(s, entry("c"))
        gets(stream, *"abc")
        update(s, entry("c", NOBODY))
        gets(stream, *"ab")
        for again in below("/elsewhere", "b"), entry("b", NOBODY):
            in_one_sync(a, lambda: (delete(s, "b"), create(s, again)))
            gets(stream, "a")
            in_one_sync(a, lambda: (delete(s, "b"), create(s, entry("b"))))
            gets(stream, *"ab")
        expiry = int(time.time()) + 2
        create(s, entry("short", expires_at=expiry))
        until("the entry has expired", lambda: time.time() > expiry, 20)
        create(s, entry("long"))
        gets(stream, *"ab", "long")
        until("the agent drops the entry", lambda: re.search('"Entry removed".* entry=short', a.log()), 20)


@test("agent-delta-parents")
def parents(w):
    """Entries come and go with their parent, although they do not change themselves."""
    s = w.server().start()
    create(s, entry("a"), below("/alias", "b"), below("/b", "c"))
    a = joined(w, s)
    agent_id = spiffe_id(a.id(s).removeprefix("spiffe://" + TD))
    alias = dict(entry("alias", NOBODY), parent_id=agent_id)
    with Caller(a).begin() as stream:
        gets(stream, "a")
        create(s, alias)
        gets(stream, *"abc")
        delete(s, "alias")
        gets(stream, "a")
        create(s, alias)
        gets(stream, *"abc")
        update(s, dict(entry("b"), parent_id=spiffe_id("/alias"), spiffe_id=spiffe_id("/renamed")))
        gets(stream, "a", "renamed")
        update(s, dict(alias, expires_at=int(time.time()) + 2))
        gets(stream, "a")


@test("agent-delta-bundles")
def bundles(w):
    """A delta has no bundles, and yet the agent has exactly those that its entries need."""
    s = w.server().start()
    own = s.call("Bundle.GetBundle")
    other = w.server("other", home="other").start().call("Bundle.GetBundle")
    for name in "one.org", "two.org":
        set_partner(s, name, own)
    create(s, entry("a"), entry("b", NOBODY, federates_with=["one.org"]))
    a = joined(w, s)

    def has_partners(*want):
        receives(stream, "the stream has %s" % (want,), lambda message: values(message, 3, 1) == list(want))

    def cached():
        status = run([OUR_AGENT, "status", "-output", "json", "-socketPath", a.sock])[1]
        return json.loads(status)["federated_bundles"]
    with Caller(a).begin() as stream:
        has_partners()
        update(s, entry("a", federates_with=["one.org", "two.org"]))
        has_partners(b"spiffe://one.org", b"spiffe://two.org")
        set_partner(s, "two.org", other)
        receives(stream, "the partner has another root", lambda message: len(set(values(message, 3, 2))) == 2)
        update(s, entry("a"))
        has_partners()
        until("the agent keeps only the bundle that an entry needs", lambda: cached() == 1, 20)
        delete(s, "b")
        until("the agent keeps no federated bundle", lambda: cached() == 0, 20)


@test("agent-delta-many-changes", slow=True)
def many_changes(w):
    """The server no longer remembers a deletion, because more than 4,096 changes have followed it."""
    s = w.server().start()
    create(s, *map(entry, "ab"))
    a = joined(w, s)
    with Caller(a).begin() as stream:
        gets(stream, *"ab")
        create(s, entry("wakes"))
        gets(stream, *"ab", "wakes")
        others = [below("/elsewhere", "e%d" % n) for n in range(4200)]
        in_one_sync(a, lambda: (delete(s, "b"), create(s, *others)))
        gets(stream, "a", "wakes")


@test("agent-delta-restore")
def restore(w):
    s = w.server().start()
    create(s, *map(entry, "ab"))
    a = joined(w, s)
    with Caller(a).begin() as stream:
        gets(stream, *"ab")
        s.cli("snapshot", "save", w.dir + "/before.snap")
        create(s, entry("c"))
        delete(s, "b")
        gets(stream, *"ac")
        s.cli("snapshot", "restore", w.dir + "/before.snap", "-yes")
        gets(stream, *"ab")


class LosingProxy(Proxy):
    """While `loses` is set, it closes the connection instead of passing on a large response."""
    loses = False

    def pump(self, client, source, target):
        if source is client:
            return super().pump(client, source, target)
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if self.loses and len(data) > 1000:
                    self.loses = False
                    break
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)


@test("agent-delta-lost-response")
def lost_response(w):
    s = w.server().start()
    create(s, *map(entry, "abc"))
    proxy = LosingProxy(s)
    token = s.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1]
    a = w.agent(proxy, binary=OUR_AGENT).start(token)
    with Caller(a).begin() as stream:
        gets(stream, *"abc")
        delete(s, "c")
        gets(stream, *"ab")
        proxy.loses = True
        update(s, entry("b", NOBODY, hint="h" * 1000))
        gets(stream, "a")
        check(not proxy.loses, "no response was lost")


@test("sync-delta-once")
def only_once(w):
    """A client that repeats a call has missed its response, so it must not get the next delta."""
    s = w.server().start()
    who, me = w.attest(s, "a")
    parent = me.removeprefix("spiffe://" + TD)
    create(s, below(parent, "a"), below(parent, "b"))
    link = s.link(who)

    def sync(at=link, accepts_delta=True, **request):
        return answer(at.call(SYNC, [dict(request, accepts_delta=accepts_delta)]), SYNC)
    check("offers_delta" not in sync(accepts_delta=False), "an older agent was offered a delta")
    first = sync()
    check(first["offers_delta"] and "is_delta" not in first, "the first response: %r" % first)
    delete(s, "a")
    delta = sync(digest=first["digest"])
    same("the delta", (delta["is_delta"], delta["removed"]), (True, ["a"]))
    for what, reply in [("at another connection", sync(s.link(who), digest=delta["digest"])),
                        ("after a lost response", sync(digest=first["digest"]))]:
        same(what, (reply.get("more"), reply.get("is_delta")), (True, None))


@test("agent-delta-cost", slow=True)
def cost(w):
    """One change costs the server the same with ten times the entries."""
    port = free_port()
    s = w.server(top='telemetry { Prometheus { host = "127.0.0.1" port = %d } }' % port, env=NO_ENTRY_COUNT).start()
    create(s, entry("a"))
    a = joined(w, s, agent="x509_svid_cache_max_size = 10")

    def steps():
        return scrape(port)["trefoil_store_steps_total", 'access="read"']

    def change():
        before = steps()
        create(s, entry("b"))
        gets(stream, *"ab")
        delete(s, "b")
        gets(stream, "a")
        return steps() - before
    costs = []
    with Caller(a).begin() as stream:
        for numbers in range(300), range(300, 3000):
            create(s, *[entry("e%d" % n, NOBODY + n) for n in numbers])
            # The server's own jobs read too, and the agent often signs again what its small cache has evicted.
            costs.append(min(change() for _ in range(16)))
    check(costs[1] < 1.5 * costs[0], "steps with 300 and with 3,000 entries: %s" % costs)


@test("agent-keeps-svids-in-use")
def keeps_svids_in_use(w):
    """A stream has more SVIDs than the cache may hold. None of them is evicted and signed again."""
    s = w.server().start()
    create(s, entry("a"))
    a = joined(w, s, agent="x509_svid_cache_max_size = 1")
    with Caller(a).begin() as stream:
        gets(stream, "a")
        since = a.mark()
        for last in "bcd":
            create(s, entry(last))
            receives(stream, "the stream has " + last, lambda message: last in names(message))
        same("new SVIDs", re.findall(r'"Creating X509-SVID" entry_id=(\w+) ', a.log(since)), [*"bcd"])
