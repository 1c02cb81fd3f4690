# SPDX-License-Identifier: Apache-2.0
"""Roles on a cluster whose nodes crash, lag, join late or diverge."""
import contextlib
import json
import sqlite3
import threading

from cluster import DENIED, Cluster, next_second
from lib import TD, check, has, same, test, until
from logins import Laptop
from raft_state import SOON, TAKEN, refilled, state_file
from released import check_digests
from roles import RoleCaller, role_caller, set_role

ID = "spiffe://" + TD
WRITER = ("-allow", "entries:write", "-path", "/a/", "-parent", "/host")


def create(path):
    return "entry", "create", "-spiffeID", ID + path, "-parentID", ID + "/host", "-selector", "unix:uid:1"


def paths_by_role(node):
    return {role["name"]: role["paths"] for role in json.loads(node.cli("role", "show", "-output", "json"))["roles"]}


def check_enforces(node, writer, path):
    """`writer` has a role with the flags WRITER."""
    writer.at(node).cli(*create("/a/" + path))
    has("an entry out of scope on " + node.name, "".join(writer.at(node).cli(*create("/b/" + path), code=None)[1:]),
        "outside its paths")


class RoleWriter(threading.Thread):
    """Sets and deletes roles until it is stopped. `roles` has what was acknowledged, and `unknown` the rest."""

    def __init__(self, admin, prefix):
        super().__init__(daemon=True)
        self.admin, self.prefix, self.stopped = admin, prefix, threading.Event()
        self.roles, self.unknown, self.acknowledged = {}, set(), 0
        self.start()

    def write(self, name, paths):
        command = ("set", name, "-allow", "mint", "-path", *paths) if paths else ("delete", name)
        status = self.admin.cli("role", *command, code=None)[0]
        if status == 2:
            self.unknown.add(name)
        elif status == 0:
            self.unknown.discard(name)
            self.roles[name] = paths
            self.acknowledged += 1

    def run(self):
        n = 0
        while not self.stopped.is_set():
            self.write("%s%d" % (self.prefix, n // 3), None if n % 6 == 5 else ["/%d/" % n])
            n += 1


@test("role-leader-killed", limit=240, slow=True)
def leader_killed(w):
    """The exit status of a role command is correct, although the leader is killed while it runs."""
    c = Cluster(w, 3, server='admin_ids = ["%s/callers/admin"]' % ID)
    admin = RoleCaller(w, c.nodes[0], "admin")
    ci = role_caller(w, c.nodes[0], "a", *WRITER)
    writers = [RoleWriter(admin.at(*c.nodes[i:], *c.nodes[:i]), "w%d-" % i) for i in range(3)]

    def await_writes():
        before = [writer.acknowledged for writer in writers]
        until("more roles are written", lambda: all(x.acknowledged > n + 1 for x, n in zip(writers, before)), 60)
    for _ in range(2):
        await_writes()
        leader = c.leader()
        leader.kill()
        await_writes()
        leader.start()
    for writer in writers:
        writer.stopped.set()
    for writer in writers:
        writer.join(90)
    unknown = set().union(*(writer.unknown for writer in writers))
    wanted = {name: paths for writer in writers for name, paths in writer.roles.items() if paths}
    for node in c.settle():
        found = paths_by_role(node)
        same("the roles on " + node.name, {name: found[name] for name in found.keys() - unknown},
             {"a": ["/a/"], **{name: wanted[name] for name in wanted.keys() - unknown}})
        check_enforces(node, ci, node.name)
    check_digests(c.settle())


@test("role-raft-snapshot", limit=180, slow=True)
def raft_snapshot(w):
    """A node that joins late, or repairs its state, gets the roles from a Raft snapshot."""
    c = Cluster(w, 2, env=SOON, steady=True)
    n1 = c.nodes[0]
    ci = role_caller(w, n1, "a", *WRITER)
    gone = role_caller(w, n1, "gone", "-allow", "read")
    bob = Laptop(w, "bob").login(n1, "-role", "gone").certificate()
    for i in range(60):  # more than the log keeps
        n1.call("Agent.CreateJoinToken", {"ttl": 600 + i})
    late = c.join()
    late.wait_log(TAKEN, 20)
    for caller in (ci, gone):
        caller.trust_all_members(n1)
    check_enforces(late, ci, "joined")
    late.call("Entry.CountEntries", who=bob)

    c.settle()
    late.stop()
    with contextlib.closing(sqlite3.connect(state_file(late))) as db, db:
        same("damaged rows", db.execute("DELETE FROM role_member WHERE name = 'gone'").rowcount, 1)
    late.start()
    n1.cli("role", "delete", "gone")
    refilled(late)
    same("the repaired roles", paths_by_role(late), {"a": ["/a/"]})
    check_enforces(late, ci, "repaired")
    gone.at(late).error("entry", "count")
    check_digests(c.settle())


def count_after(node, caller, change):
    """Counts the entries in a call that waits for a revision, while `change` takes rights away -> (answers, code)"""
    results = []
    with contextlib.closing(node.link(caller.identity)) as link:
        same("the count before", link.call("Entry.CountEntries", [{}])[1], 0)
        revision = node.status()["revision"] + 30
        call = threading.Thread(target=lambda: results.append(
            link.call("Entry.CountEntries", [{}], [("trefoil-min-revision", str(revision))])))
        call.start()
        change()
        for _ in range(30):
            node.call("Agent.CreateJoinToken", {"ttl": 600})
        call.join(60)
    check(results, "the call has not returned")
    return results[0][:2]


@test("role-waiting-call")
def waiting_call(w):
    """A call that waits for a revision does not read that revision with the rights that it had before."""
    node = Cluster(w, 1, steady=True).nodes[0]
    ci = role_caller(w, node, "a", "-allow", "read")
    admin = RoleCaller(w, node, "admin")
    node.cli(*create("/callers/admin"), "-admin", "-entryID", "admin")

    def narrow():
        set_role(node, "a", "-member", ci.id, "-allow", "entries:read", "-path", "/a/")

    def demote():
        node.cli("entry", "delete", "-entryID", "admin")
        next_second(1)  # an administrator is checked again only after AUTH_AGAIN_MS
    same("a narrowed role", count_after(node, ci, narrow), ([{}], 0))
    same("a former administrator", count_after(node, admin, demote), ([], DENIED))
