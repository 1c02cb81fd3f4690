# SPDX-License-Identifier: Apache-2.0
"""The console drops its data with the user's access, and offers only safe commands for its own cluster."""
import json
import os
import shlex
import signal
import time

from browser import Browser
from cluster import Cluster
from console import Console
from history import recording
from lib import OWN_UID, SERVER, TD, check, has, run, same, test, until
from logins import Laptop, login_token
from roles import RoleCaller, role_caller, set_role
from sites import Site
from workloads import joined, served

ID = "spiffe://" + TD
FEEDS = "status connected authorities federation entries agents history doctor refusals".split()
IDLE_S = 23  # a feed stops after ten seconds without a reader, and some feeds read others


def create(server, name, *more, selector="unix:uid:1"):
    server.cli("entry", "create", "-entryID", name, "-spiffeID", ID + "/" + name, "-parentID", ID + "/host",
               "-selector", selector, *more)


def filled(console):
    for name in FEEDS:
        console.data(name)
    return console


def with_data(console, names=FEEDS):
    return [name for name in names if console.get(name).get("data") is not None]


def revoke(server, laptop):
    server.cli("login", "revoke", laptop.context()["login_id"])


@test("console-access-ends", slow=True, limit=240)
def access_ends(w):
    server = recording(w.server().start())
    create(server, "payroll")
    team = role_caller(w, server, "team", "-allow", "read")
    laptops = {name: Laptop(w, name).login(server) for name in ("revoked", "logout", "deleted", "idle")}
    idle = filled(Console(w, env=laptops["idle"].env, name="idle"))
    idle_at = time.monotonic() + IDLE_S
    kept = {}
    for name, user, end in (
            ("revoked", laptops["revoked"], lambda user: revoke(server, user)),
            ("logout", laptops["logout"], lambda user: user.cli("logout")),
            ("deleted", laptops["deleted"], lambda user: os.unlink(user.contexts + "/example.org.json")),
            ("role", team, lambda user: server.cli("role", "delete", "-name", "team"))):
        console = filled(Console(w, env=user.env, name=name))
        end(user)
        until("the console notices: " + name, lambda: "code" in console.get("status"), 30)
        kept[name] = with_data(console)
        console.stop()
    same("the data without access", kept, dict.fromkeys(kept, []))

    time.sleep(max(0, idle_at - time.monotonic()))  # any request would end the idle time
    revoke(server, laptops["idle"])
    same("the first answers of an idle console", with_data(idle, FEEDS[::-1]), [])
    laptops["idle"].login(server)
    same("after a new login", filled(idle).data("entries")["total"], 1)


@test("console-access-narrows", slow=True)
def access_narrows(w):
    """A cluster operator may still ask for the status, and for the counts that tell whether a list is current."""
    both = 'admin_ids = ["%s/callers/ops"]' % ID
    cluster = Cluster(w, 1, server=both, cluster=both)
    node = cluster.leader()
    create(node, "payroll")
    console = Console(w, env=RoleCaller(w, node, "ops").env)
    console.data("entries")
    with open(node.conf, encoding="ascii") as file:
        w.write(node.conf, file.read().replace(both, "", 1))
    os.kill(node.pid, signal.SIGHUP)
    until("the entries are dropped", lambda: not with_data(console, ["entries"]), 30)
    console.data("status")


@test("console-page-access-ends", limit=240, needs="chromium")
def page_access_ends(w):
    server = recording(w.server().start())
    create(server, "payroll")
    create(server, "shop")
    laptop = Laptop(w).login(server)
    console = Console(w, env=laptop.env)

    def is_gone():
        return "payroll" not in browser.evaluate("document.documentElement.outerHTML")
    with Browser(w) as browser:
        browser.open(console.url)
        for view in "entries", "change?number=1":  # the first repeats its request, and the second does not
            browser.evaluate("location.hash = '#/%s'" % view)
            browser.shows("/payroll")
            revoke(server, laptop)
            browser.shows("Your login is no longer valid", within="#banner")
            check(is_gone(), "the page keeps its data:\n" + browser.text())
            browser.reload()
            browser.shows("Your login is no longer valid", within="#banner")
            same("the page after a reload", browser.text("#view, #domain, #role").strip(), "")
            laptop.login(server)
            browser.shows("/payroll")

        team = role_caller(w, server, "team", "-allow", "read")
        browser.open(Console(w, env=team.env, name="team").url)
        browser.evaluate("location.hash = '#/change?number=1'")
        browser.shows("/payroll")
        set_role(server, "team", "-member", team.id, "-allow", "entries:read", "-path", "/shop")
        until("the page drops what the role no longer shows", is_gone, 30)
        same("errors of the page", browser.errors, [])


@test("console-page-commands", limit=300, needs="chromium")
def page_commands(w):
    """Each copied command acts on the page's cluster, in a terminal whose defaults select another cluster."""
    shown, other = recording(w.server(home="a b").start()), recording(w.server("other", home="other").start())
    agent = joined(w, shown)
    create(shown, "admin", "-admin", selector=OWN_UID)
    served(agent, "admin")
    create(shown, "mine")
    number = json.loads(shown.cli("history", "-output", "json"))["changes"][0]["change"]
    for n in range(number):
        create(other, "theirs%d" % n)
    laptop, address = Laptop(w).login(shown), "127.0.0.1:%d" % shown.port
    os.mkdir(w.dir + "/svid")
    shown.cli("x509", "mint", "-spiffeID", ID + "/admin", "-write", w.dir + "/svid")
    svid = "svid"  # the consoles run in w.dir
    consoles = {name: Console(w, *flags, env=env, name=name) for name, flags, env in (
        ("current-context", (), laptop.env),
        ("context-and-server", ("-server", address), laptop.env),
        ("socket", ("-socketPath", os.path.relpath(shown.sock, w.dir)), None),
        ("socket-variable", (), {"TREFOIL_SOCKET": shown.sock}),
        ("svid", ("-server", address, "-svid", svid), None),
        ("svid-variables", (), {"TREFOIL_SERVERS": address, "TREFOIL_SVID": svid}),
        ("agent", ("-server", address, "-workloadSocket", agent.sock), None))}
    laptop.cli("login", login_token(other, "-name", "laptop"), "-name", "other")
    terminal = {**os.environ, **laptop.env, "TREFOIL_CONTEXT": "other", "TREFOIL_SOCKET": other.sock,
                "TREFOIL_SERVERS": "127.0.0.1:%d" % other.port}

    def paste(command, *more):
        line = "cd / && %s %s" % (command.replace("trefoil", shlex.quote(SERVER), 1), " ".join(more))
        return "".join(run(["sh", "-c", line], env=terminal)[1:])
    with Browser(w) as browser:
        for name, console in consoles.items():
            browser.open(console.url)
            browser.evaluate("location.hash = '#/change?number=%d'" % number)
            browser.shows("trefoil history undo", within=".command")
            has("the plan with " + name, paste(browser.text(".command code"), "-dry-run"), "/mine")

            # The commands for a node's socket or for another machine cannot always be directed.
            browser.click("Access")
            browser.shows("Give a person read access", "Connected with")
            browser.evaluate("document.querySelector('details').open = true")
            offered = browser.text("details .command code").splitlines()
            same("the commands with " + name, [" ".join(line.split()[1:3]) for line in offered],
                 ["role set", "login token"] if "socket" in name else ["role set"])

        # A login to another cluster replaces the context of this name. The page must not keep the earlier cluster.
        browser.open(consoles["current-context"].url)
        browser.click("Entries")
        browser.shows("/mine")
        laptop.cli("login", login_token(other, "-name", "again"), "-name", "example.org")
        browser.shows("/theirs0")
        same("errors of the page", browser.errors, [])


@test("console-page-planted-commands", limit=240, needs="chromium")
def planted_commands(w):
    """Each text that an outsider chooses contains a command. The page shows the text, and never offers the command."""
    planted = "a`trefoil agent ban -name planted`b"
    server, partner = recording(w.server().start()), Site(w, "b").start()
    joined(w, server)
    bundle = w.write("partner.json", json.dumps(partner.own()))
    partner.stop()
    server.cli("federation", "create", "-trustDomain", partner.td, "-bundleEndpointProfile", "https_web",
               "-bundleEndpointURL", partner.url + "/?" + planted, "-trustDomainBundleFormat", "spiffe",
               "-trustDomainBundlePath", bundle)
    server.cli("federation", "refresh", "-id", partner.td, code=None)
    create(server, "web", "-federatesWith", partner.td, "-note", planted, selector=OWN_UID)
    for name in "twin", "other-twin":
        create(server, name, "-hint", planted)
    create(server, "typo", selector="unix:usr:" + planted)
    create(server, "gone")
    server.cli("entry", "delete", "-entryID", "gone", "-note", planted)
    laptop = Laptop(w).login(server)
    with Browser(w) as browser:
        def offers_nothing(where):
            check("planted" not in browser.text(".command"), "%s offers: %s" % (where, browser.text(".command")))
        browser.open(Console(w, env=laptop.env).url)
        for view, text in (("", "invalid selector"), ("cluster", "failing"), ("history", "planted"),
                           ("explain?id=/web", "federation refresh"), ("explain?id=/twin", "same hint"),
                           ("explain?id=/typo", "planted"), ("explain?id=/gone", "planted"),
                           ("explain?id=/web&selector=unix:user:" + planted, "planted"),
                           ("entry?id=twin", "planted"), ("entry?id=typo", "planted")):
            browser.evaluate("location.hash = %s" % json.dumps("#/" + view))
            browser.shows(text, within="#view")
            offers_nothing(view)

        # An error can quote a certificate or a proxy's answer.
        answer = json.dumps({"code": "Unavailable", "error": planted})
        browser.evaluate("void (window.fetch = async () => new Response(%s))" % json.dumps(answer))
        browser.shows("planted", within="#banner")
        offers_nothing("the banner")
