# SPDX-License-Identifier: Apache-2.0
"""In Chromium: each view follows changes, leads to every folder, and says what it does not know.

With SCREENSHOTS=DIRECTORY, the tests save what they see."""
import json
import os

from browser import Browser
from cluster import Cluster
from console import Console
from entry_mistakes import DENIED, ID, create, named_agent
from history import recording
from lib import OWN_UID, check, same, test, until
from logins import Laptop
from partners import add
from roles import role_caller
from sites import Site
from workloads import ask, served

SOON_S = 15  # half the time after which a view refreshes without a change


def visit(browser, console, view):
    browser.open("http://127.0.0.1:%d/#/%s" % (console.port, view))


def save(browser, name):
    if "SCREENSHOTS" in os.environ:
        browser.screenshot(os.path.join(os.environ["SCREENSHOTS"], name + ".png"))


def hides(browser, phrase):
    until("the page no longer shows %r" % phrase, lambda: phrase not in browser.text(), SOON_S)


@test("console-page-live", limit=240, needs="chromium")
def live(w):
    server = recording(w.server().start())
    agent = named_agent(w, server, "web1")
    Laptop(w, "bob").login(server)
    console = Console(w, "-socketPath", server.sock)
    with Browser(w) as browser:
        browser.open(console.url)
        visit(browser, console, "explain?id=/web")
        browser.shows("Not issued", "No entry has this SPIFFE ID")
        create(server, "/web", "/host/web1", "unix:uid:4242")
        browser.shows("Issued", seconds=SOON_S)

        same("the workload", ask(agent), DENIED)
        browser.click("Agents")
        browser.click("web1")
        browser.shows("Nearest entry: /web", seconds=SOON_S)
        server.cli("entry", "edit", "-entryID", "web", "-selector", OWN_UID)
        served(agent, "web")
        browser.shows("No refused workload is reported", seconds=SOON_S)

        browser.click("Access")
        browser.shows("bob", "trefoil login revoke")
        server.cli("login", "revoke", json.loads(server.cli("login", "list", "-output", "json"))["logins"][0]["id"])
        browser.shows("There are no valid logins", seconds=SOON_S)

        visit(browser, console, "entry?id=web")
        browser.resize(380, 1400)
        browser.shows("web1", within=".labeled")
        check("Expires" in browser.evaluate("[...document.querySelectorAll('.labeled td')]"
                                            ".map(e => getComputedStyle(e, '::before').content).join()"),
              "the holders have no headings")
        save(browser, "holders-phone")
        visit(browser, console, "authorities")
        browser.shows("JWT keys")
        same("expiry times beyond the edge", browser.evaluate(
            "[...document.querySelectorAll('.lane > .number')].map(e => e.getBoundingClientRect().right > innerWidth)"),
            [False] * 4)
        save(browser, "authorities-phone")

        browser.resize(1280, 900)
        server.cli("agent", "ban", "-name", "web1")
        browser.click("Overview")
        browser.shows("1 banned", within=".tiles")
        same("errors of the page", browser.errors, [])


@test("console-page-folders", limit=240, needs="chromium")
def folders(w):
    """Also: a deep link survives the request for the token, and Back returns to the same place in a list."""
    server = w.server().start()
    for n in range(50):
        create(server, "/ns/team-%02d/app" % n, "/host/web1", "unix:uid:1", "app%02d" % n)
    console = Console(w, "-socketPath", server.sock)
    with Browser(w) as browser:
        visit(browser, console, "entries?path=/ns/")
        browser.shows("no valid token")
        browser.open(console.url)
        browser.shows("/ns/team-23/", "and 26 more", within=".folders")
        browser.click("and 26 more")
        browser.shows("/ns/team-24/", "/ns/team-47/", "Earlier paths", within=".folders")
        save(browser, "folders")
        browser.click("and 2 more")
        browser.shows("/ns/team-49/", within=".folders")
        browser.click("Earlier paths")
        browser.shows("/ns/team-24/", within=".folders")

        browser.evaluate("scrollTo(0, 1500)")
        browser.click("/ns/team-30/app")
        browser.shows("Entry ID")
        same("the position in a new view", browser.evaluate("scrollY"), 0)
        browser.evaluate("history.back()")
        until("the list is where it was", lambda: browser.evaluate("scrollY") == 1500, 10)
        same("errors of the page", browser.errors, [])


@test("console-page-narrow-role", limit=240, needs="chromium")
def narrow_role(w):
    server = w.server().start()
    create(server, "/payments/db", "/host/nobody", "unix:uid:1")
    create(server, "/other", "/host/nobody", "unix:uid:2")
    team = role_caller(w, server, "team", "-allow", "entries:read", "-path", "/payments/")
    with Browser(w) as browser:
        browser.open(Console(w, env=team.env).url)
        browser.shows("Entries in your paths", "1 could not be checked", within=".tiles")
        check("no problem found" not in browser.text(), "the page calls unchecked entries fine")
        save(browser, "role-overview")
        browser.click("Entries")
        browser.shows("not checked", "This list has only the entries that your roles allow you to see")
        browser.click("/payments/db")
        browser.shows("cannot see the entries of the parent ID")
        save(browser, "role-entry")
        same("errors of the page", browser.errors, [])


@test("console-page-undone", limit=240, needs="chromium")
def undone(w):
    server = recording(w.server().start())
    create(server, "/web", "/host/web1", "unix:uid:1")
    console = Console(w, "-socketPath", server.sock)
    with Browser(w) as browser:
        browser.open(console.url)
        visit(browser, console, "change?number=1")
        browser.shows("trefoil history undo 1")
        server.cli("history", "undo", "1", "-yes", "-note", "any text")
        browser.shows("This change has been undone")
        hides(browser, "trefoil history undo")


@test("console-history-names", slow=True)
def history_names(w):
    server = recording(w.server().start())
    named_agent(w, server, "web1")
    Laptop(w, "bob").login(server).cli("entry", "create", "-spiffeID", "/billing/api", "-parentID", "web1",
                                       "-selector", "unix:uid:1")
    create(server, "/billing", "/host/web1", "unix:uid:2", "top")
    create(server, "/billing-old", "/host/web1", "unix:uid:3")
    server.cli("agent", "ban", "-name", "web1")
    console = Console(w, "-socketPath", server.sock)

    def found(**query):
        return [(row["counts"][0]["action"], row.get("spiffe_id")) for row in console.data("changes", **query)["rows"]]
    same("by a login's name", found(by="bob"), [("created", ID + "/billing/api")])
    same("by the beginning of that name", found(by="bo"), [])
    same("a path without its slash", found(q="/billing"), [("created", ID + p) for p in ("/billing", "/billing/api")])
    for name in "web1", "/host/web1":
        same("the agent " + name, found(q=name), [("banned", None), ("created", ID + "/host/web1")])
    ban = console.data("changes", q="web1")["rows"][0]["number"]
    same("the ban's records", [row["action"] for row in console.data("change", number=ban, q="web1")["rows"]],
         ["banned"])


@test("status-no-quorum-repeats-nothing", slow=True)
def no_repetition(w):
    """A member that answers on neither port has one problem."""
    cluster = Cluster(w)
    survivor, *others = cluster.nodes
    for node in others:
        node.kill()
    until("the members were asked", lambda: all(survivor.member(node.name).get("asked") for node in others), 40)
    same("the problems", {problem["code"] for problem in survivor.status()["problems"]} - {"out_of_service"},
         {"no_quorum", "unreachable"})


@test("console-page-federation", limit=240, needs="chromium")
def federation(w):
    a, b = Site(w, "a").start(), Site(w, "b").start()
    add(a, b)
    b.kill()
    a.cli("federation", "refresh", "-id", b.td, code=1)
    console = Console(w, "-socketPath", a.sock)
    with Browser(w) as browser:
        browser.open(console.url)
        browser.click("Cluster")
        browser.shows("Last CA expires", "failing", "in 23 h", within=".columns")
        browser.shows("trefoil federation", "Copy", within=".columns .reason .command")
        check("`" not in browser.text(".columns"), "the remedy has raw backticks")
        same("tables that are cut off", browser.evaluate(
            "[...document.querySelectorAll('.columns .scroll')].filter(e => e.scrollWidth > e.clientWidth).length"), 0)
        browser.resize(1280, 1100)
        save(browser, "federation")
