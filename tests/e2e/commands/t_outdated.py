# SPDX-License-Identifier: Apache-2.0
"""A command that waits for a person, a plugin or the leader does not act on what was true before the wait."""
import contextlib
import json
import os
import shutil
import socket
import threading
import time

from cluster import Cluster, one_cluster
from enrollment import NO_LIMIT
from fleet import Cuts, in_background, pump
from lib import SERVER, TD, Process, answer, check, create_entry, has, same, test, until
from logins import Laptop, login_token
from plugin_faults import PluginCluster
from plugins import Plugin, attest
from roles import role_caller, set_role
from simulated_agents import Dialing
from terminal import Terminal

PARENT = "spiffe://%s/node" % TD
NOT_FOUND, PERMISSION_DENIED, ABORTED, UNAUTHENTICATED = 5, 7, 10, 16


def hold_at(w, server, marker):
    """A socket in front of the server. It holds the first request that contains `marker` until `released` is set."""
    path, held, released = w.dir + "/held.sock", threading.Event(), threading.Event()
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(path)
    listener.listen()

    def fits(data):
        if marker.encode() in data:
            held.set()
            released.wait(60)
        return True

    def accept():
        while True:
            client, upstream = listener.accept()[0], socket.socket(socket.AF_UNIX)
            upstream.connect(server.sock)
            in_background(pump, upstream, client)
            in_background(pump, client, upstream, lambda: True, fits)
    in_background(accept)
    return path, held, released


@test("outdated-purge")
def purge(w):
    """`agent purge` keeps a ban, and an agent that is banned or attests after the listing."""
    s = w.server(plugins=Plugin(w).block, server=NO_LIMIT).start()
    prefix = "spiffe://%s/spire/agent/own/" % TD
    for name in "banned", "banned-later", "returns", "gone":
        same("the attestation", attest(w, s, name)[1], 0)
    s.cli("agent", "ban", "-spiffeID", prefix + "banned")
    path, held, released = hold_at(w, s, "/spire/agent/own/")
    os.symlink(SERVER, w.dir + "/spire-server")  # only this name takes a negative duration, which covers live agents
    command = Process(w, "purge", [w.dir + "/spire-server", "agent", "purge", "-expiredFor", "-48h",
                                   "-socketPath", path]).spawn()
    until("the first deletion is held", held.is_set, 30)
    s.cli("agent", "ban", "-spiffeID", prefix + "banned-later")
    same("the second attestation", attest(w, s, "returns")[1], 0)
    released.set()
    same("the exit status", command.exit_code(), 0)
    listed = json.loads(s.cli("agent", "list", "-output", "json"))["agents"]
    same("the agents and their bans", {agent["id"]["path"].split("/")[-1]: agent["banned"] for agent in listed},
         {"banned": True, "banned-later": True, "returns": False})
    has("the output", command.log(), "Found 3 expired agents", "Agents not purged", "has changed since it was read")


def paths(server):
    entries = json.loads(server.cli("entry", "show", "-output", "json"))["entries"]
    return {entry["spiffe_id"]["path"] for entry in entries}


@test("outdated-restore")
def restore(w):
    """A restore asks again if the cluster changes while it asks, except for the registrar's entries."""
    s, snapshot, question = w.server().start(), w.dir + "/saved.snap", "makes the changes listed above"
    create_entry(s, "saved", PARENT, "unix:uid:1")
    s.cli("token", "generate", "-spiffeID", PARENT)  # a snapshot hides the token in this entry
    s.cli("snapshot", "save", snapshot)
    create_entry(s, "listed", PARENT, "unix:uid:1")

    def asks_again(change):
        terminal = Terminal(s, "snapshot", "restore", snapshot).shows(question)
        change()
        terminal.text = ""
        os.write(terminal.fd, b"yes\n")
        return terminal.shows("nothing was restored").shows(question)

    terminal = asks_again(lambda: create_entry(s, "meanwhile", PARENT, "unix:uid:1"))
    has("the second list", terminal.ends(1, "no\n"), "/meanwhile")
    same("the entries after the refusal", paths(s), {"/saved", "/node", "/listed", "/meanwhile"})
    asks_again(lambda: s.cli("federation", "create", "-trustDomain", "b.test", "-bundleEndpointProfile", "https_web",
                             "-bundleEndpointURL", "https://127.0.0.1:1/")).ends(1, "no\n")
    terminal = asks_again(lambda: s.cli("bundle", "set", "-id", "b.test", stdin=s.cli("bundle", "show")))
    create_entry(s, "pod", PARENT, "unix:uid:1", more=("-entryID", "registrar.demo.1"))
    terminal.ends(0, "yes\n")
    same("the entries after the restore", paths(s), {"/saved", "/node"})


@test("outdated-removal", slow=True)
def removal(w):
    """`cluster remove` does not remove a new member that has taken the name while the command asked."""
    c = Cluster(w, 4, server=NO_LIMIT, steady=True)
    one_cluster(c.nodes)
    leader, leaving = c.leader_and_follower()
    asked = next(node for node in c.nodes if node not in (leader, leaving))
    with contextlib.closing(Dialing(leaving, w.attest(leaving, "stock")[0])) as link:
        answer(link.call("Entry.GetAuthorizedEntries", [{}]))
        terminal = Terminal(asked, "cluster", "remove", leaving.name).shows("cannot be undone")
    leader.remove(leaving.name, "-yes")
    leaving.kill()
    shutil.rmtree(leaving.data)
    leaving.start("-join", leader.token())
    has("the refusal", terminal.ends(1, "yes\n"), "a new member has that name")
    check(leader.member(leaving.name), "the new member is gone")


@contextlib.contextmanager
def holding(plugin, method, begin):
    """Yields begin()'s result once the plugin holds a call of that method."""
    before = len(plugin.calls(method))
    plugin.go_wrong("hold " + method)
    started = begin()
    until("the plugin holds " + method, lambda: len(plugin.calls(method)) > before, 30)
    yield started
    plugin.go_wrong(None)


@test("outdated-mint", slow=True)
def mint(w):
    """A caller that loses its right while a composer works gets no SVID."""
    composer = Plugin(w, "CredentialComposer")
    s = w.server(plugins=composer.block).start()
    for kind, more in ("x509", ()), ("jwt", ("-audience", "a")):
        role = "minter-" + kind
        for caller, revoke in (
                (Laptop(w, "login-" + kind).login(s), lambda: s.cli("login", "revoke", "login-" + kind)),
                (role_caller(w, s, role, "-allow", "mint", "-path", "/web"),
                 lambda: set_role(s, role, "-member", "spiffe://%s/callers/%s" % (TD, role), "-allow", "mint",
                                  "-path", "/other"))):
            with holding(composer, "ComposeWorkload%sSVID" % kind.upper(), lambda: caller.spawn(
                    "mint", kind, "mint", "-spiffeID", "spiffe://%s/web" % TD, *more)) as command:
                revoke()
            same("the exit status of %s mint by %s" % (kind, caller.name), command.exit_code(), 1)


@test("outdated-workload-svid", slow=True)
def workload(w):
    """An agent gets no SVID for an entry that is deleted or changed while a composer works."""
    composer = Plugin(w, "CredentialComposer")
    s = w.server(plugins=composer.block).start()
    who, agent = w.attest(s, "agent")
    ids = [create_entry(s, name, agent, "unix:uid:1") for name in ("deleted", "changed", "kept", "jwt")]

    def call(method, request):
        results = []
        in_background(lambda: results.append(s.link(who).call(method, [request])))
        return results

    def outcome(results):
        return until("the call returns", lambda: results, 30)[0]

    params = [{"entry_id": entry, "csr": w.csr("workload")[0]} for entry in ids[:3]]
    with holding(composer, "ComposeWorkloadX509SVID",
                 lambda: call("SVID.BatchNewX509SVID", {"params": params[::-1]})) as results:
        time.sleep(0.5)  # a call that has waited for less is not checked again
    check(all("svid" in result for result in answer(outcome(results))["results"]), "a slow call is refused")
    for entry, words, code in ((ids[0], ("delete",), NOT_FOUND), (ids[1], ("edit", "-dns", "new.test"), ABORTED)):
        batch = {"params": [dict(params[0], entry_id=entry), params[2]]}
        with holding(composer, "ComposeWorkloadX509SVID", lambda: call("SVID.BatchNewX509SVID", batch)) as results:
            s.cli("entry", *words, "-entryID", entry)
            time.sleep(0.5)
        same("the results", [(result["status"].get("code", 0), "svid" in result)
                             for result in answer(outcome(results))["results"]], [(code, False), (0, True)])
    with holding(composer, "ComposeWorkloadJWTSVID",
                 lambda: call("SVID.NewJWTSVID", {"entry_id": ids[3], "audience": ["a"]})) as results:
        s.cli("entry", "delete", "-entryID", ids[3])
        time.sleep(0.5)
    same("the code for the JWT-SVID", outcome(results)[1], NOT_FOUND)


@test("outdated-authority", slow=True)
def authority(w):
    """A login is revoked while another member's KeyManager holds one of its requests, and two more are queued."""
    c = PluginCluster(w, "KeyManager", steady=True)
    slow, other = c.nodes[:2]
    identity = Laptop(w).login(other).certificate()

    def state(kind):
        return json.loads(slow.cli("localauthority", kind, "show", "-output", "json"))

    def call(method, request):
        results = []
        link = other.link(identity)
        in_background(lambda: results.append(
            link.call("LocalAuthority." + method, [request], [("trefoil-node", slow.name)])))
        return results

    slow.cli("localauthority", "x509", "prepare")
    before = state("x509"), state("jwt")
    with holding(slow.plugin, "GenerateKey", lambda: [call("PrepareJWTAuthority", {})]) as calls:
        calls += [call("ActivateX509Authority", {"authority_id": before[0]["prepared"]["authority_id"]}),
                  call("PrepareX509Authority", {})]
        time.sleep(0.5)  # a request that arrives after the revocation is refused too, but proves nothing
        other.cli("login", "revoke", "laptop")
    until("all calls return", lambda: all(calls), 30)
    same("the codes", [results[0][1] in (PERMISSION_DENIED, UNAUTHENTICATED) for results in calls], [True] * 3)
    same("the active authorities", [state(kind)["active"] for kind in ("x509", "jwt")], [s["active"] for s in before])
    check("prepared" not in state("jwt") or not state("jwt")["prepared"], "a JWT key was prepared")
    slow.cli("localauthority", "jwt", "prepare")


@test("outdated-member-requests", slow=True)
def member_requests(w):
    """A login is revoked while its requests wait at a follower that is cut off from the leader."""
    cuts = Cuts()
    c = Cluster(w, 4, steady=True, gate=cuts.gate)
    one_cluster(c.nodes)
    leader, follower = c.leader_and_follower()
    other = next(node for node in c.nodes if node not in (leader, follower))
    signer = c.add("-join", leader.token("-signer"))
    laptop = Laptop(w)
    laptop.cli("login", login_token(leader, "-name", "laptop"), "-server", "%s:%d" % (leader.host, leader.port))
    c.settle()

    def roles():
        return {m["name"]: m["voter"] for m in leader.status()["members"] if m["state"] != "removed"}

    before = roles()
    cuts.off(follower)
    commands = [laptop.spawn(words[0], "cluster", *words, "-server", "%s:%d" % (follower.host, follower.port))
                for words in (("token",), ("remove", signer.name), ("promote", signer.name), ("demote", other.name),
                              ("autopilot", "pause"))]
    time.sleep(2)  # a request that arrives after the revocation is refused too, but proves nothing
    Process(w, "revoke", [SERVER, "login", "revoke", "laptop", "-socketPath", leader.sock]).spawn()
    until("the revocation is committed", lambda: "revoked" in leader.cli("login", "list", "-all"), 20)
    cuts.heal()
    same("the commands that succeeded", [command.name for command in commands if command.exit_code(60) == 0], [])
    for command in commands:
        has(command.name, command.log(), "revoked")
    until("the members are as before", lambda: roles() == before, 30)
