# SPDX-License-Identifier: Apache-2.0
"""A search of the history that uses the index finds what a scan of all records finds, and reads few of them."""
import contextlib
import hashlib
import os
import random
import sqlite3

import metrics
from history import recording
from history_api import create, delete, entry, write
from lib import SERVER, TD, answer, check, free_port, peer_tool, same, test
from registrar import TELEMETRY
from roles import role_caller

ID = "spiffe://" + TD
BLOCK = 256  # HISTORY_BLOCK


def read_all(link, rpc, **request):
    found = []
    while True:
        page = answer(link.call("History." + rpc, [request]))
        found += page.get(rpc.lower(), [])
        if not page.get("next"):
            return found
        request["before" if rpc == "Changes" else "after"] = page["next"]


def paths_of(record):
    if record.get("kind") == "agent":
        return [record["name"][len(ID):]]
    return [record[side]["entry"]["spiffe_id"]["path"] for side in ("before", "after")
            if "entry" in record.get(side, {})]


def matches(record, name=None, spiffe_id=None, path=None, only_deletions=False):
    return (name in (None, record["name"]) and (not only_deletions or record.get("action") == "deleted")
            and all(wanted in paths_of(record) for wanted in (path, spiffe_id and spiffe_id[len(ID):]) if wanted))


def check_searches(s, rng, who=None):
    with contextlib.closing(s.link(who)) as link:
        everything = read_all(link, "Records")
        filters = [{"only_deletions": True}, {"name": "unknown"}, {"path": "/a/hot"}, {"path": "/b/hot"}]
        for record in rng.sample(everything, 12) + [r for r in everything if r.get("kind") == "agent"]:
            filters.append({"name": record["name"]})
            for path in paths_of(record):
                filters += [{"spiffe_id": ID + path}, {"path": path, "only_deletions": True}]
        for wanted in filters:
            after = rng.choice([0, rng.choice(everything)["number"]])
            expected = [r for r in everything if r["number"] > after and matches(r, **wanted)]
            limit = rng.choice([0, len(expected) // 3 + 1])
            same("the records of %s" % wanted, read_all(link, "Records", filter=wanted, after=after, limit=limit),
                 expected)
            changes = read_all(link, "Changes", filter=wanted, after_record=after, limit=limit)
            same("the changes of %s" % wanted,
                 [(c["number"], sum(count["count"] for count in c["counts"])) for c in changes],
                 [(n, sum(r["change"] == n for r in expected))
                  for n in sorted({r["change"] for r in expected}, reverse=True)])


def write_randomly(s, rng, batches):
    """Changes interleave, and entries move in and out of /a/."""
    def path():
        return rng.choice(["/a/", "/b/"]) + rng.choice(["hot", "w%d" % rng.randrange(200)])

    def new_entry(**more):
        return entry(path(), selectors=[{"type": "unix", "value": "uid:%d" % rng.getrandbits(60)}], **more)
    ids = []
    for _ in range(batches):
        change = rng.choice([{}, {"change": "c%d" % rng.randrange(4)}])
        rng.shuffle(ids)
        results = write(s, "Create", {"entries": [new_entry() for _ in range(rng.randrange(1, 60))]}, **change)
        ids += [result["entry"]["id"] for result in results]
        write(s, "Update", {"entries": [new_entry(id=entry_id) for entry_id in ids[:rng.randrange(1, 20)]]}, **change)
        delete(s, ids.pop(), **change)


def state_number(s, query):
    with contextlib.closing(sqlite3.connect("file:%s/state.db?mode=ro" % s.data, uri=True)) as db:
        return db.execute(query).fetchone()[0]


@test("history-index-agrees", slow=True)
def agrees(w):
    rng = random.Random(os.environ.get("SEED", "1"))
    s = recording(w.server(top="history { max_records = 1500 }").start())
    team = role_caller(w, s, "team", "-allow", "entries:read", "-path", "/a/")
    write_randomly(s, rng, 45)
    s.cli("agent", "evict", "-spiffeID", w.attest(s, "agent")[1])
    write_randomly(s, rng, 15)
    check_searches(s, rng)
    check_searches(s, rng, team.identity)
    same("the blocks without a record", state_number(s, "SELECT count(*) FROM history_block WHERE block NOT IN"
                                                        " (SELECT number / %d FROM history_record)" % BLOCK), 0)


@test("history-index-after-0.6.0", needs="0.6.0")
def after_rollback(w):
    """That release does not maintain the index."""
    rng = random.Random(os.environ.get("SEED", "1"))
    for binary in SERVER, peer_tool("0.6.0"), SERVER:
        s = recording(w.server(binary=binary).start())
        write_randomly(s, rng, 15)
        check_searches(s, rng)
        s.stop()
    same("the blocks", state_number(s, "SELECT count(*) FROM history_block"),
         (state_number(s, "SELECT max(number) FROM history_record") + 1) // BLOCK)


@test("history-index-skips", slow=True)
def skips(w):
    port, records = free_port(), 20 * BLOCK
    s = recording(w.server(top=TELEMETRY % port, env=metrics.NO_ENTRY_COUNT).start())
    first = create(s, "/first")[0]
    delete(s, first)
    for at in range(0, records, 512):
        create(s, *("/w%d" % i for i in range(at, at + 512)))

    def steps():
        return sum(value for (name, _), value in metrics.scrape(port).items() if name == "trefoil_store_steps_total")
    for words in (["history", "/first"], ["history", "-entryID", first], ["history", "-deleted"],
                  ["history", "-path", "/first"], ["explain", "/first"]):
        before = steps()
        _, out, err = s.cli(*words, code=None)
        check("deleted" in out + err, "%s shows no deletion:\n%s%s" % (words, out, err))
        used = steps() - before
        check(used < 4 * records, "%s took %d steps for %d records" % (words, used, records))


@test("history-index-hides-tokens")
def hides_tokens(w):
    """The index has the token itself, but a filter must match only its digest."""
    s = recording(w.server().start())
    token = s.call("Agent.CreateJoinToken", {"ttl": 600})["value"]
    agent = ID + "/spire/agent/join_token/"
    hidden = agent + "sha256-" + hashlib.sha256(token.encode()).hexdigest()
    w.attest(s, "agent", token)
    s.cli("agent", "evict", "-spiffeID", agent + token)
    s.call("Agent.CreateJoinToken", {"ttl": 600, "token": token})
    create(s, *("/w%d" % i for i in range(BLOCK)))
    with contextlib.closing(s.link()) as link:
        for field in "name", "spiffe_id":
            same("by the token", read_all(link, "Records", filter={field: agent + token}), [])
            same("by its digest", [r["name"] for r in read_all(link, "Records", filter={field: hidden})], [hidden])


@test("history-index-many-matches", slow=True)
def many_matches(w):
    """There are more matches than a search collects."""
    s = recording(w.server().start())
    ids = create(s, *("/w%d" % i for i in range(5 * BLOCK)))
    delete(s, *ids[:-1])
    with contextlib.closing(s.link()) as link:
        deletions = {"only_deletions": True}
        same("the records", [r["name"] for r in read_all(link, "Records", filter=deletions, limit=200)], ids[:-1])
        same("the count", read_all(link, "Changes", filter=deletions)[0]["counts"][0]["count"], len(ids) - 1)
