# SPDX-License-Identifier: Apache-2.0
"""An expired entry grants nothing, although it is not pruned yet.

t_exchange.py and t_pod_certificates.py cover the entries of the token exchange and of Pod Certificates.
"""
import time

from apply_files import ID, stored
from lib import OUR_AGENT, OWN_UID, check, create_entry, has, same, test, until
from news import Waiter
from workloads import API, Caller, ask, field, joined, names, served

NO_PRUNING = {"TREFOIL_SET": "prune.entries_ms=3600000"}
ALIASES = "experimental { agent_spiffe_id_as_selector = true } ratelimit { signing = false }"
NOT_FOUND, PERMISSION_DENIED = 5, 7


def set_expiry(s, *entry_ids, seconds=3):
    """No write marks the moment itself. Returns a function that waits for it."""
    end = int(time.time()) + seconds
    for entry_id in entry_ids:
        s.cli("entry", "edit", "-entryID", entry_id, "-entryExpiry", str(end))
    return lambda: until("the entries expire", lambda: time.time() >= end, seconds + 10)


def tree(s, agent_id):
    """Creates /kept, and three more entries for a workload. Returns their IDs, and the IDs of the entries to expire."""
    alias = create_entry(s, "alias", ID + "/spire/server", "spiffe_id:" + agent_id)
    parent = create_entry(s, "parent", agent_id, "unix:uid:4242")
    parents = {"kept": agent_id, "own": agent_id, "by-alias": ID + "/alias", "by-parent": ID + "/parent"}
    ids = {name: create_entry(s, name, above, OWN_UID) for name, above in parents.items()}
    return ids, {"own": ids["own"], "by-alias": alias, "by-parent": parent}


@test("expiry-entries-of-agents", slow=True)
def entries_of_agents(w):
    """One connection asks before and after each expiry, so the server's caches are in use."""
    s = w.server(server=ALIASES, env=NO_PRUNING).start()
    agent, agent_id = w.attest(s, "agent")
    (ids, expiring), link, csr = tree(s, agent_id), s.link(agent), w.csr("workload")[0]

    def listed(method):
        found = {each["id"] for each in link.call(method, [{}])[0][0]["entries"]}
        return {name for name in ids if ids[name] in found}

    def signs_x509(entry_id):
        reply = link.call("SVID.BatchNewX509SVID", [{"params": [{"entry_id": entry_id, "csr": csr}]}])[0][0]
        return "svid" in reply["results"][0]

    def signs_jwt(entry_id):
        return link.call("SVID.NewJWTSVID", [{"entry_id": entry_id, "audience": ["a"]}])[1] != NOT_FOUND

    def granted():
        return [listed("Entry.GetAuthorizedEntries"), listed("Entry.SyncAuthorizedEntries"),
                *({name for name in ids if signs(ids[name])} for signs in (signs_x509, signs_jwt))]

    left = set(ids)
    same("before the expiry", granted(), [left] * 4)
    for name, entry_id in expiring.items():
        wait = set_expiry(s, entry_id, seconds=2)
        granted()
        wait()
        left.remove(name)
        same("without " + name, granted(), [left] * 4)
    check(set(expiring.values()) <= set(stored(s)), "an entry was pruned")
    for name in expiring:
        has("explain /" + name, s.cli("explain", "/" + name, code=1), "expired at")
    for entry_id in expiring.values():
        s.cli("entry", "edit", "-entryID", entry_id, "-entryExpiry", "0")
    same("after the expiry was removed", granted(), [set(ids)] * 4)


@test("expiry-rights")
def rights(w):
    s = w.server(env=NO_PRUNING).start()
    calls = {"admin": ("Entry.CountEntries", {}), "downstream": ("SVID.NewDownstreamX509CA", {"csr": w.csr("ca")[0]})}
    ids = [create_entry(s, name, ID + "/host", OWN_UID, more=["-" + name]) for name in calls]
    links = {name: s.link(w.mint(s, name, "%s/%s" % (ID, name))) for name in calls}

    def codes():
        return [links[name].call(method, [request])[1] for name, (method, request) in calls.items()]
    same("before the expiry", codes(), [0, 0])
    set_expiry(s, *ids, seconds=1)()
    same("after the expiry", codes(), [PERMISSION_DENIED] * 2)


def agent_loses_entries(w, **options):
    s = w.server(server=ALIASES, env=NO_PRUNING).start()
    agent = joined(w, s, **options)
    ids, expiring = tree(s, agent.id(s))
    served(agent, *ids)
    for name, entry_id in expiring.items():
        set_expiry(s, entry_id)()
        del ids[name]
        served(agent, *ids)


@test("expiry-stock-agent", agent=True)
def stock_agent(w):
    agent_loses_entries(w, binary=None)


@test("expiry-own-agent", slow=True)
def own_agent(w):
    agent_loses_entries(w, binary=OUR_AGENT)


@test("expiry-wakes-watch", slow=True, limit=30)
def wakes_watch(w):
    """The server answers a waiting agent when the agent's node alias expires."""
    s = w.server(server=ALIASES, env={"TREFOIL_SET": NO_PRUNING["TREFOIL_SET"] + ",news.wait_ms=3600000"}).start()
    agent, agent_id = w.attest(s, "agent")
    alias = tree(s, agent_id)[1]["by-alias"]
    set_expiry(s, alias, seconds=5)
    waiter = Waiter(s, agent)
    check(waiter.is_news(waiter.ask()), "the answer is no news")


@test("expiry-agent-alone", slow=True)
def agent_alone(w):
    """Without a server, and also after a restart, the agent stops serving the SVIDs that it has cached."""
    s = w.server(env=NO_PRUNING).start()
    agent, end = joined(w, s), int(time.time()) + 10
    create_entry(s, "kept", ID + "/host", OWN_UID)
    create_entry(s, "own", ID + "/host", OWN_UID, more=["-entryExpiry", str(end)])
    served(agent, "kept", "own")
    request = API + "FetchJWTSVID", field(1, "a") + field(2, ID + "/own")
    check(isinstance(ask(agent, *request), bytes), "no JWT-SVID")
    with Caller(agent) as stream:
        stream.begin().message()
        s.stop()
        until("the entry expires", lambda: time.time() >= end, 20)
        same("a new call", names(ask(agent)), ["kept"])
        same("the cached JWT-SVID", ask(agent, *request)[0], PERMISSION_DENIED)
        same("the open stream", names(stream.message()), ["kept"])
    agent.stop()
    same("after a restart", names(served(agent.start(), "kept")), ["kept"])
