# SPDX-License-Identifier: Apache-2.0
"""The history through rare events: an import, a wrong clock, a rebuild, a recovery, and a cluster's own repairs."""
import json
import shutil
import signal

import history_api
from cluster import Cluster
from history import (changes, create, create_many, delete, entries, fails, latest, recording, undo, update,
                     without_revisions)
from lib import SERVER, Process, has, same, test, tool, until
from spire import filled
from t_autopilot import autopilot, join, wait_roles
from t_clocks import DAY, set_clock
from t_differs import refilled, spoil
from t_takeover import knows_its_agents


def follow(server, *flags):
    argv = [SERVER, "history", "-follow", "-output", "json", "-socketPath", server.sock, *flags]
    return Process(server.world, "follow", argv).spawn()


def followed(follower):
    lines = [json.loads(line) for line in follower.log().splitlines() if line.startswith("{")]
    return [(line["change"], line["what"]) for line in lines]


def is_equal_on(nodes):
    until("all nodes have the same history",
          lambda: len({json.dumps([history_api.changes(n), history_api.records(n)]) for n in nodes}) == 1, 30)


@test("history-after-import", limit=240, agent=True, cli=True)
def after_import(w):
    """The import is no change, but what it brought can be deleted and restored. A set survives `export spire`."""
    s = filled(w)
    s.move()
    knows_its_agents(s)
    same("the changes", changes(s), [])
    fails(s, ["entry", "show", "-at", "1h"], "the earliest complete time is")
    before = without_revisions(entries(s))
    exported = w.write("all.json", s.cli("export", "entries"))
    number = delete(s, *(entry["entry_id"] for entry in json.loads(s.cli("export", "entries"))["entries"]))
    undo(s, number)
    same("the restored entries", without_revisions(entries(s)), before)
    s.cli("apply", "-f", exported, "-set", "a", "-adopt")
    s.cli("diff", "-f", exported, "-set", "a")
    undo(s, latest(s))
    same("the entries after an undone adoption", without_revisions(entries(s)), before)
    undo(s, latest(s))
    s.move_back()
    s.cli("diff", "-f", exported, "-set", "a", "-prune")


def with_clock(w, offset, top=""):
    env = {"LD_PRELOAD": w.preload("faultclock"), "FAULTCLOCK": w.write("clock-server", "%-15d" % offset)}
    return recording(w.server(env=env, top=top).start())


@test("history-clock-jumps")
def clock_jumps(w):
    """Nothing expires after a jump of the clock. A change that was dated too late can still be undone."""
    s = with_clock(w, 0, 'history { keep = "1s" }')
    set_clock(w, "server", 2 * DAY)
    create(s, "a")
    until("pruning is skipped", lambda: any(
        "Skipped pruning" in line and "subsystem_name=history" in line for line in s.log().splitlines()), 20)
    same("the changes", [change["what"] for change in changes(s)], ["created entry /a"])
    set_clock(w, "server", 0)
    has("a period", s.cli("history", "diff", "-from", "1ms", code=None)[2], "change 1 is dated", "clock was ahead")
    same("the undo", undo(s, "1")["written"], 1)


@test("history-begins-in-the-future")
def begins_in_the_future(w):
    s = with_clock(w, 2 * DAY)
    set_clock(w, "server", 0)
    create(s, "a")
    fails(s, ["history", "undo", "-since", "1m"], "pass the number of a change instead of a time")
    same("the undo", undo(s, "-since", "1")["written"], 1)


@test("history-follow-after-rebuild")
def follow_after_rebuild(w):
    """The new history has overtaken the old one when the follower sees it."""
    s, path = w.server().start(), w.dir + "/state.snap"
    create(s, "old")
    s.cli("snapshot", "save", path)
    follower = follow(s)
    follower.wait_log("created entry /old", 20)
    s.stop()
    follower.wait_log("trying again", 20)
    follower.freeze()
    shutil.copy(s.data + "/keys.json", w.dir)
    shutil.rmtree(s.data)
    tool(SERVER, "snapshot", "restore", path, "-dataDir", s.data)
    shutil.copy(w.dir + "/keys.json", s.data)
    create(s.start(), "first")
    create(s, "second")
    follower.child.send_signal(signal.SIGCONT)
    follower.wait_log("created entry /second", 20)
    same("the lines", followed(follower),
         [(1, "created entry /old"), (1, "created entry /first"), (2, "created entry /second")])
    has("the note", follower.log(), "the numbers from 1 on are used again")


@test("history-after-recovery", limit=180)
def after_recovery(w):
    """The survivor lacks the last change. Its history matches its entries, and a follower misses nothing."""
    c = Cluster(w)
    survivor, other = c.nodes[:2]
    create_many(recording(other), 3)
    before = entries(other)
    number = delete(other, *before)
    c.settle()
    survivor.stop()
    shutil.copytree(survivor.data, w.dir + "/behind")
    follower = follow(survivor.start(), "-since", number)
    create_many(other, 5, "lost")
    follower.wait_log("created 5 entries", 20)
    for node in c.nodes:
        node.kill()
    shutil.rmtree(survivor.data)
    shutil.move(w.dir + "/behind", survivor.data)
    tool(SERVER, "cluster", "recover", "-dataDir", survivor.data, "-yes")
    undo(survivor.start(), number)
    same("the restored entries", without_revisions(entries(survivor)), without_revisions(before))
    follower.wait_log("created 3 entries", 20)
    same("the lines", followed(follower), [(int(number), "deleted 3 entries"), (int(number) + 1, "created 5 entries"),
                                           (int(number) + 1, "created 3 entries")])


@test("history-after-repairs", limit=240, slow=True)
def after_repairs(w):
    """A node whose state has diverged gets the history again. So does a spare that replaces a voter."""
    c = Cluster(w, cluster=autopilot("4s"), steady=True)
    create(recording(c.nodes[0]), "a")
    update(c.nodes[0], "a", "-hint", "kept")
    c.settle()
    bad = c.follower()
    bad.stop()
    spoil(bad, "a")
    bad.start()
    number = delete(c.leader(), "a")
    refilled(bad)
    is_equal_on(c.nodes)

    spare, lost = join(c, "-spare"), c.follower()
    lost.kill()
    wait_roles([spare], voter=" ".join(n.name for n in c.up()), spare=lost.name)
    same("the author of the repair", changes(spare)[0]["by"], "the cluster")
    undo(spare, number)
    same("the restored entry", entries(spare)["a"]["hint"], "kept")
    is_equal_on(c.up() + [lost.start()])
