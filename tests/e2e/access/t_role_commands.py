# SPDX-License-Identifier: Apache-2.0
"""The commands that manage roles, logins with a role, and roles in snapshots."""
import json
import struct
import threading

from cluster import Cluster, Node
from lib import SERVER, TD, check, has, same, test, tool, until
from logins import Laptop, login_token
from roles import RoleCaller, role_caller, set_role

ID = "spiffe://" + TD
HOST = ID + "/hosts/a"
WRITER = ("-allow", "entries:write", "-path", "/a/", "-parent", "/hosts/")


def entry(path, parent=HOST):
    return "entry", "create", "-spiffeID", ID + path, "-parentID", parent, "-selector", "unix:uid:1"


def refusal(node, *args):
    status, out, err = node.cli(*args, code=None)
    same("the exit status of %s (%s)" % (" ".join(args), out), status, 1)
    return err


def warnings(node, *args):
    status, _, err = node.cli(*args, code=None)
    same("the exit status of %s (%s)" % (" ".join(args), err), status, 0)
    return err


def shown(node, *flags):
    return json.loads(node.cli("role", "show", "-output", "json", *flags))["roles"]


def names(node, *flags):
    return [role["name"] for role in shown(node, *flags)]


@test("role-commands")
def commands(w):
    """`role set` reports what it changes, and a mistake changes nothing."""
    s = w.server(server="audit_log_enabled = true", env={"TREFOIL_SET": "roles.page_bytes=1"}).start()
    same("no roles", s.cli("role", "show"), "Found 0 roles\n")
    for flags, *phrases in [
        (["-allow", "entries:wirte"], "did you mean 'entries:write'"),
        (["-allow", "everything"], "use 'read' or"),
        ([], "at least one permission"),
        (["-allow", "entries:read", "-path", "a/"], 'did you mean "/a/"'),
        (["-allow", "entries:read", "-path", ID + "/a/"], "use -path /a/"),
        (["-allow", "entries:read", "-path", "/a/*"], "no wildcards"),
        (["-allow", "entries:read", "-path", "/a/", "/b/", "-member", ID + "/x"], 'unexpected argument "/b/"'),
        (["-allow", "entries:write", "-path", "/a/"], "needs at least one parent (-parent)"),
        (["-allow", "read", "-path", "/a/"], "-path does not restrict"),
        (["-allow", "read", "-member", "spiffe://other.org/ci"], "must be in the trust domain 'example.org'"),
        (["-allow", "read", "-member", "alice"], "SPIFFE ID or its path", "login token -role"),
    ]:
        has(" ".join(flags), refusal(s, "role", "set", "-name", "a", *flags), *phrases)
    has("no name", refusal(s, "role", "set", "-allow", "read"), "-name is required")
    has("an unknown role", refusal(s, "role", "delete", "-name", "a"), "there is no role 'a'")
    same("roles after the mistakes", names(s), [])

    has("a new role", set_role(s, "a", *WRITER, "-member", ID + "/ci"), "Created the role 'a'", "+ Path ")
    same("the same values again", set_role(s, "a", "-member", ID + "/ci", *WRITER, "-path", "/a/"),
         "The role 'a' is unchanged.\n")
    change = json.loads(set_role(s, "a", "-allow", "entries:read,mint", "-path", "/a/", "-output", "json"))
    same("an update", (change["result"], change["added"]["permissions"], change["added"]["paths"],
                       change["removed"]["members"]), ("updated", ["entries:read", "mint"], [], [ID + "/ci"]))
    has("an exact path", warnings(s, "role", "set", "c", "-allow", "mint", "-path", "/c"), "covers one SPIFFE ID")
    has("an exact agent", warnings(s, "role", "set", "c", "-allow", "agents:read", "-agent", "/spire/agent/x"),
        "-agent /spire/agent/x covers one SPIFFE ID")
    has("another verb", refusal(s, "role", "create"), "Did you mean `trefoil role set`")
    set_role(s, "b", "-allow", "read", "-member", ID + "/ci", "-note", "for the dashboard")
    same("one role on each page", names(s), ["a", "b", "c"])
    same("a member's roles", names(s, "-member", ID + "/ci"), ["b"])
    same("one role", names(s, "c"), ["c"])
    same("the table", s.cli("role", "show", "-output", "table").splitlines()[1].split(),
         ["a", "entries:read,mint", "/a/", "0", "0"])
    has("a deletion", s.cli("role", "delete", "b"), "Deleted the role 'b'", "- Member ")
    has("the audit log", s.log(), "method=RoleSet", "permissions=\"entries:read,mint\"", "method=RoleDelete")
    check("level=error msg=\"There is no role" not in s.log(), "the creation of a role logs an error")
    has("the history", s.cli("history"), "for the dashboard")
    s.kill()
    same("the roles after a crash", names(s.start()), ["a", "c"])


@test("role-check")
def role_check(w):
    """`role check` answers as the real call does."""
    s = w.server(server='admin_ids = ["%s/a/root"]' % ID).start()
    ci = role_caller(w, s, "a", *WRITER, "-dns", "*.a.svc")
    set_role(s, "agents", "-member", ci.id, "-allow", "agents:read", "-agent", "/spire/agent/x/")
    s.cli(*entry("/b/child", ID + "/a/parent"))
    for path, parent, more, allowed in [
        ("/a/web", HOST, ["-dns", "web.a.svc"], True), ("/ab/web", HOST, [], False), ("/a/db", ID + "/x", [], False),
        ("/a/db", HOST, ["-dns", "db.b.svc"], False), ("/a/db", HOST, ["-admin"], False),
        ("/a/root", HOST, [], False), ("/a/parent", HOST, [], False),
    ]:
        status, out, _ = s.cli("role", "check", "-member", ci.id, "-allow", "entries:write", "-spiffeID", ID + path,
                               "-parentID", parent, *more, "-output", "json", code=None)
        verdicts = {role["name"]: role["reason"] for role in json.loads(out)["roles"]}
        real = ci.cli(*entry(path, parent), *more, code=None)
        same("%s %s" % (path, more), (status, real[0]), (0, 0) if allowed else (1, 1))
        has("the other role", verdicts["agents"], "lacks the permission 'entries:write'")
        if not allowed:
            has("the real refusal", real[1] + real[2], verdicts["a"])

    def asks(*flags):
        return s.cli("role", "check", *flags, code=None)[1].splitlines()[0]
    same("an agent", asks("agents", "-allow", "agents:read", "-spiffeID", ID + "/spire/agent/x/1"), "yes")
    same("another agent", asks("agents", "-allow", "agents:read", "-spiffeID", ID + "/spire/agent/y/1"), "no")
    same("a trust domain", asks("a", "-allow", "federation:read", "-federatesWith", "partner.org"), "no")
    same("an administrator", asks("-member", ID + "/a/root", "-allow", "cluster:read"), "yes")
    same("an ID without a role", asks("-member", ID + "/nobody", "-allow", "read"), "no")
    has("a missing flag", refusal(s, "role", "check", "a", "-allow", "entries:write", "-spiffeID", HOST), "-parentID")
    has("an unused flag", refusal(s, "role", "check", "a", "-allow", "read", "-spiffeID", HOST), "does not apply")
    for command in (("show",), ("set", "a", "-allow", "read"), ("delete", "a"), ("check", "a", "-allow", "read")):
        has("role %s by a member" % command[0], ci.error("role", *command), "no role allows this call")


@test("role-warnings")
def role_warnings(w):
    """An administrator is warned when an ID in a role's writable paths gets rights or children."""
    s = w.server().start()
    set_role(s, "team", *WRITER)
    set_role(s, "readers", "-allow", "entries:read", "-path", "/r/")
    for harmless in (entry("/a/web"), entry("/a/sidecar", ID + "/a/web"), (*entry("/r/ops"), "-admin"),
                     (*entry("/ab/ops"), "-admin"), entry("/b/web", ID + "/r/host")):
        same("the warnings of %s" % (harmless,), warnings(s, *harmless), "")
    has("an admin entry", warnings(s, *entry("/a/ops"), "-admin"), "/a/ops now has admin rights", "role 'team'")
    has("a child", warnings(s, *entry("/b/db", ID + "/a/web")), "the parent %s/a/web" % ID, "role 'team'")
    s.cli(*entry("/a/edge"), "-entryID", "edge")
    has("an update", warnings(s, "entry", "update", *entry("/a/edge")[2:], "-entryID", "edge", "-downstream"),
        "now has downstream rights")
    has("a member", warnings(s, "role", "set", "viewers", "-allow", "read", "-member", ID + "/a/web"),
        "now has the role 'viewers'", "role 'team'")
    same("a role's own member", warnings(s, "role", "set", "team", *WRITER, "-member", ID + "/a/ci"), "")
    path = w.write("entries.json", json.dumps({"entries": [
        {"spiffe_id": ID + name, "parent_id": HOST, "selectors": [{"type": "unix", "value": "uid:2"}], "admin": True}
        for name in ("/a/x", "/a/y")]}))
    has("apply", warnings(s, "apply", "-f", path, "-set", "x", "-yes"), "role 'team'", "and 1 more")


@test("role-logins", slow=True)
def role_logins(w):
    """A login has the rights of its role, and is revoked with the role."""
    c = Cluster(w, 3)
    n1, n2, n3 = c.nodes
    has("an unknown role", refusal(n1, "login", "token", "-role", "viewers"), "there is no role 'viewers'")
    has("an empty role", refusal(n1, "login", "token", "-role", ""), "-role is empty")
    set_role(n1, "viewers", "-allow", "read")
    set_role(n2, "team", *WRITER)
    n1.cli(*entry("/b/web"))
    bob, carol = Laptop(w, "bob"), Laptop(w, "carol").login(n3, "-role", "team")
    has("login", bob.cli("login", login_token(n2, "-name", "bob", "-role", "viewers")), "with the role 'viewers'")
    has("context list", bob.cli("context", "list"), " viewers ")
    same("the context's role", json.loads(bob.cli("context", "list", "-output", "json"))["contexts"][0]["role"],
         "viewers")

    carol.cli(*entry("/a/web"))
    has("an entry out of scope", "".join(carol.cli(*entry("/b/db"), code=None)[1:]), "outside its paths")
    has("a scoped count", carol.cli("entry", "count"), "1 registration entry")
    has("a read-only count", bob.cli("entry", "count"), "2 registration entries")
    has("status", bob.cli("status"), "Health")
    has("a write", bob.error(*entry("/a/db")), "no role with the permission 'entries:write'")
    for command in (("login", "list"), ("cluster", "token"), ("snapshot", "save", w.dir + "/x"), ("role", "show"),
                    ("login", "revoke", "carol"), ("login", "revoke", "-all")):
        bob.error(*command)

    def logins(*flags):
        listed = json.loads(n1.cli("login", "list", "-output", "json", *flags))["logins"]
        return [(login["name"], login["role"]) for login in listed]
    carol.login(n3, "-role", "team")
    same("the logins after a renewal", logins(), [("bob", "viewers"), ("carol", "team")])
    set_role(n3, "team", "-allow", "entries:read", "-path", "/b/")
    has("a changed role", carol.cli("entry", "show"), "/b/web")
    carol.cli("logout")

    unused = login_token(n1, "-name", "dave", "-role", "viewers")
    has("role show", n2.cli("role", "show", "viewers"), "Login            : bob/")
    has("role delete", n3.cli("role", "delete", "viewers"), "Revoked the login bob/", "Revoked the login dave/")
    set_role(n1, "viewers", "-allow", "read")
    has("a new role with the name", bob.error("entry", "count"), "by the deletion of role 'viewers'")
    has("an unused token", Laptop(w, "dave").error("login", unused), "by the deletion of role 'viewers'")
    same("the remaining logins", logins(), [])
    has("the history", n1.cli("history"), "login")


class Racer(threading.Thread):
    """Creates entries at one node until it is denied."""

    def __init__(self, node, identity):
        super().__init__(daemon=True)
        self.link, self.prefix, self.created, self.refusal = node.link(identity), "/a/%s-" % node.name, [], None
        self.start()

    def create(self, path):
        """Returns the status code and its text."""
        item = {"spiffe_id": {"trust_domain": TD, "path": path}, "parent_id": {"trust_domain": TD, "path": "/hosts/a"},
                "selectors": [{"type": "unix", "value": "uid:1"}]}
        answers, code, text, _ = self.link.call("Entry.BatchCreateEntry", [{"entries": [item]}])
        status = answers[0]["results"][0].get("status", {}) if code == 0 else {"code": code, "message": text}
        return status.get("code", 0), status.get("message")

    def run(self):
        for n in range(5000):
            code, text = self.create(self.prefix + str(n))
            if code != 0:
                self.refusal = code, text
                return
            self.created.append(self.prefix + str(n))


@test("role-removal", slow=True)
def role_removal(w):
    """When `role delete` or a narrower `role set` returns, all nodes refuse, and no racing write is applied later."""
    c = Cluster(w, 3, steady=True)
    ci = role_caller(w, c.nodes[0], "a", *WRITER)
    racers = [Racer(node, ci.identity) for node in c.nodes]
    until("all nodes accept writes", lambda: all(len(racer.created) > 2 for racer in racers), 30)
    c.follower().cli("role", "delete", "a")
    count = c.nodes[0].call("Entry.CountEntries")["count"]
    for racer in racers:
        racer.join(60)
        same("the refusal of a racing write (%s)" % (racer.refusal,), racer.refusal and racer.refusal[0], 7)
    same("entries after the deletion", c.nodes[0].call("Entry.CountEntries")["count"], count)
    same("acknowledged writes", sum(len(racer.created) for racer in racers), count)

    # A frozen member cannot confirm the change, and both commands must say so.
    slow = c.follower()
    others = [node for node in c.nodes if node is not slow]
    set_role(others[0], "a", "-member", ci.id, "-allow", "read")
    slow.freeze()
    has("a narrower role", warnings(others[0], "role", "set", "a", "-member", ci.id, "-allow", "cluster:read"),
        "not confirmed by " + slow.name)
    has("the other node", ci.at(others[1]).error("entry", "count"), "no role with the permission")
    has("a deletion", warnings(others[1], "role", "delete", "a"), "not confirmed by " + slow.name)
    slow.kill()
    slow.start()
    c.settle()  # the port can open before the node has applied the deletion
    ci.at(slow).error("cluster", "status")


@test("role-signer")
def role_signer(w):
    """No signer permission opens the changes of roles, or widens a role."""
    c = Cluster(w, 2, cluster='signer_permissions = ["entries", "agents", "federation", "authorities"]')
    signer = c.add("-join", c.nodes[0].token("-signer"))
    set_role(c.nodes[0], "a", "-allow", "read")
    for command in (("set", "a", "-allow", "cluster:read"), ("delete", "a")):
        has("role " + command[0], refusal(signer, "role", *command), "is a signer", "to a voter")
    same("the role", shown(signer)[0]["permissions"], ["read"])
    ci = role_caller(w, c.nodes[0], "team", *WRITER).at(signer)
    c.nodes[0].cli(*entry("/b/web"), "-entryID", "theirs")
    ci.cli(*entry("/a/web"))
    has("an entry out of scope", "".join(ci.cli(*entry("/b/db"), code=None)[1:]), "outside its paths")
    has("another team's entry", ci.error("entry", "delete", "-entryID", "theirs"), "entry not found")
    has("the count", ci.cli("entry", "count"), "1 registration entry")
    c.nodes[0].cli("role", "delete", "team")
    has("a deleted role", ci.error("entry", "count"), "give it a role")


def snapshot_format(path):
    with open(path, "rb") as f:
        return struct.unpack("<8xI", f.read(12))[0]


@test("role-snapshots", slow=True)
def role_snapshots(w):
    """An offline restore and a recovery keep the roles, and a restore into a running cluster leaves them alone."""
    node, lost = Cluster(w, 2).nodes
    plain, with_roles = w.dir + "/plain.snap", w.dir + "/roles.snap"
    set_role(node, "gone", "-allow", "read")
    node.cli("role", "delete", "gone")
    node.cli("snapshot", "save", plain)
    ci = role_caller(w, node, "a", *WRITER)
    set_role(node, "b", "-allow", "read")
    ci.cli(*entry("/a/web"))
    saved = shown(node)
    has("snapshot save", node.cli("snapshot", "save", with_roles), "Roles            : 2")
    same("the formats", (snapshot_format(plain), snapshot_format(with_roles)), (1, 2))
    same("inspect", json.loads(tool(SERVER, "snapshot", "inspect", with_roles, "-output", "json"))["roles"], 2)

    node.cli("snapshot", "restore", plain, "-yes")
    same("the roles after the restore of a file without roles", shown(node), saved)
    node.cli("role", "delete", "b")
    has("a restore", warnings(node, "snapshot", "restore", with_roles, "-yes"), "keeps its own roles")
    same("the roles after the restore of a file with roles", names(node), ["a"])
    has("the restored entry", ci.cli("entry", "count"), "1 registration entry")

    lost.kill()
    node.kill()
    tool(SERVER, "cluster", "recover", "-dataDir", node.data, "-yes")
    same("the roles after a recovery", names(node.start()), ["a"])
    ci.cli(*entry("/a/recovered"))
    has("the scope after a recovery", "".join(ci.cli(*entry("/b/db"), code=None)[1:]), "outside its paths")
    node.stop()
    report = tool(SERVER, "export", "spire", "-config", node.conf, "-to", w.dir + "/spire.db", "-without-keys")
    has("export spire", report, "1 role; SPIRE has no roles", "the history of changes")

    rebuilt = Node(w, "rebuilt")
    has("an offline restore", tool(SERVER, "snapshot", "restore", with_roles, "-dataDir", rebuilt.data),
        "Roles            : 2")
    same("the restored roles", shown(rebuilt.start()), saved)
    same("the restored members", names(rebuilt, "-member", ci.id), ["a"])
    ci = RoleCaller(w, rebuilt, "a", folder="rebuilt-a")
    ci.cli(*entry("/a/rebuilt"))
    has("the restored scope", "".join(ci.cli(*entry("/b/db"), code=None)[1:]), "outside its paths")
