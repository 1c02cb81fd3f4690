# SPDX-License-Identifier: Apache-2.0
"""The history in the console, and the console with a role."""
import json

import crowd
from browser import Browser
from console import MARKUP, Console
from explanations import agent_with_alias
from history import recording
from lib import check, create_entry, has, same, test, until
from logins import Laptop
from roles import role_caller, set_role

ID = "spiffe://example.org"
WEB = "-entryID", "web", "-spiffeID", ID + "/shop/web", "-parentID", ID + "/host", "-selector", "unix:uid:1"
NOTE = MARKUP + " `trefoil entry delete`"


def pages(console, name, **query):
    rows, cursor = [], ""
    while cursor != 0:
        page = console.data(name, cursor=cursor, **query)
        check(len(page["rows"]) <= 50, "a page has %d rows" % len(page["rows"]))
        rows, cursor = rows + page["rows"], page["next"]
    return rows


def delete_many(w, server, n):
    """Creates n entries in one change, and deletes them in another."""
    link = server.link()
    ids = crowd.create(link, n=n)
    link.close()
    server.cli("entry", "delete", "-file", w.write("ids.json", json.dumps({"ids": ids})), "-note", "cleanup")
    return ids


@test("console-history")
def history(w):
    server = recording(w.server(server="audit_log_enabled = true").start())
    console = Console(w, "-socketPath", server.sock)
    same("no changes", console.data("changes"), {"next": 0, "rows": []})
    link = server.link()
    for _ in range(45):
        crowd.create(link)
    server.cli("entry", "create", *WEB)
    for ttl in range(100, 112):
        server.cli("entry", "update", *WEB, "-x509SVIDTTL", str(ttl))
    ids = delete_many(w, server, 150)
    token = json.loads(server.cli("token", "generate", "-spiffeID", ID + "/host", "-output", "json"))["value"]
    console.data("history", lambda status: status["recording"] and status["last_record"] == 359)

    changes = pages(console, "changes")
    same("the pages of changes", [change["number"] for change in changes], list(range(61, 0, -1)))
    same("the deletion", (changes[1]["counts"], changes[1]["note"], changes[1]["can_undo"]),
         ([{"action": "deleted", "count": 150, "kind": "entries"}], "cleanup", True))
    same("the SPIFFE IDs of single entries", [change.get("spiffe_id") for change in changes[:16]],
         [ID + "/host", None, None] + [ID + "/shop/web"] * 13)
    for query, n in (({"q": "web"}, 13), ({"q": ID + "/shop/web"}, 13), ({"q": "/shop/"}, 13), ({"q": "/shop"}, 13),
                     ({"q": ID + "/shop/"}, 13), ({"filter": "deletions"}, 1), ({"by": changes[0]["by"]}, 61),
                     ({"by": "nobody"}, 0), ({"period": 3600}, 61), ({"period": 2 ** 70}, 61)):
        same(query, len(pages(console, "changes", **query)), n)

    same("the pages of records", sorted(row["name"] for row in pages(console, "change", number=60)), sorted(ids))
    found = console.data("change", number=60, q=ids[77])
    same("a search in a change", ([row["name"] for row in found["rows"]], found["total"]), ([ids[77]], 150))
    own = console.data("entry-history", id="web")
    same("an entry's history", ([row["change"]["number"] for row in own["rows"]], own["more"]),
         (list(range(58, 48, -1)), True))
    same("an update", own["rows"][0]["fields"], [{"name": "x509_svid_ttl", "before": "110", "after": "111"}])
    check(token not in json.dumps(console.data("change", number=61)), "an unused join token is shown")
    for query, code in ({"number": 62}, "NotFound"), ({"number": -1}, "NotFound"), ({"number": "x"}, "InvalidArgument"):
        same(query, console.get("change", **query)["code"], code)

    mark = server.mark()
    for _ in range(2):
        console.await_refresh("history")
    check("History" not in server.log(mark), "the status of the history is logged")


@test("console-roles", slow=True)
def roles(w):
    server = recording(w.server().start())
    agent_with_alias(w, server, "/host")
    server.cli("entry", "create", *WEB)
    create_entry(server, "secret", ID + "/host", "unix:uid:2")
    set_role(server, "viewers", "-allow", "read")
    viewer = Laptop(w).login(server, "-role", "viewers")
    team = role_caller(w, server, "team", "-allow", "entries:read", "-path", "/shop/")
    mark = server.mark()

    console = Console(w, env=viewer.env, name="viewer")
    status = console.data("status")
    same("the status", ([role["name"] for role in status["roles"]], status["health"]), (["viewers"], "healthy"))
    same("totals", [console.data(name)["total"] for name in ("entries", "agents")], [3, 1])
    for name in "connected", "authorities", "federation", "history", "changes", "doctor", "refusals", "agent-refusals":
        console.data(name)
    same("explain", console.data("explain", id=ID + "/shop/web")["issued"], True)

    console = Console(w, env=team.env, name="team")
    status = console.data("status")
    same("the role", (status["roles"][0]["paths"], status["trust_domain"]), (["/shop/"], "example.org"))
    has("the status", status["denied"], "the role 'team' lacks the permission 'cluster:read'")
    same("the entries", [row["id"] for row in console.data("entries")["rows"]], ["web"])
    row = console.data("entries", lambda page: page["checked"])["rows"][0]
    same("an entry with a hidden parent", (row["problem"]["link"], row["problem"]["label"]), ("unknown", "not checked"))
    same("the user", status["user"], team.id)
    same("the changes", [row["name"] for row in console.data("changes")["rows"]], ["web"])
    for name in "agents", "connected", "authorities", "federation", "doctor", "refusals", "roles", "logins":
        until(name + " is denied", lambda: console.get(name).get("code") == "PermissionDenied", 30)
    same("explain", console.data("explain", id=ID + "/shop/web")["unknown"], True)
    check("denied" not in server.log(mark), "the console makes calls that are denied:\n" + server.log(mark))

    set_role(server, "team", "-member", team.id, "-allow", "read")
    console.data("status", lambda status: status.get("health") == "healthy")
    console.data("entries", lambda page: page["total"] == 3)
    console.data("agents", lambda page: page["total"] == 1)
    set_role(server, "team", "-member", team.id, "-allow", "agents:read", "-agent", "/spire/agent/")
    until("the entries are denied", lambda: console.get("entries").get("code") == "PermissionDenied", 30)
    check("data" not in console.get("entries"), "the console keeps entries that the role no longer shows")


@test("commands-with-roles", slow=True)
def commands(w):
    """Commands that make further calls for details work if a role denies those calls."""
    server = w.server().start()
    agent = agent_with_alias(w, server, "/host")
    viewer = role_caller(w, server, "viewers", "-allow", "read")
    has("status", viewer.cli("status"), ": healthy")
    has("agent list", viewer.cli("agent", "list", "-output", "table"), "\n/host ")
    has("doctor", viewer.cli("doctor"), "with a login that has no role")

    agents = role_caller(w, server, "agents", "-allow", "agents:read", "-agent", "/spire/agent/")
    code, out, err = agents.cli("agent", "list", "-output", "table", code=None)
    same("agent list without entries", (code, agent in out), (0, True))
    has("the warning", err, "Warning: the agents' names are unknown")
    for command in "status", "doctor":
        has(command, agents.error(command), "cluster:read")

    team = role_caller(w, server, "team", "-allow", "entries:write", "-path", "/shop/", "-parent", "/host")
    for words in ("create", *WEB), ("update", *WEB, "-jwtSVIDIncludeJTI"), ("show",), ("show", "-output", "table"):
        code, out, err = team.cli("entry", *words, code=None)
        same("entry " + words[0], (code, "/shop/web" in out, err), (0, True, ""))
    has("status", role_caller(w, server, "monitor", "-allow", "cluster:read").cli("status"), ": healthy")


@test("console-page-history", limit=240, needs="chromium")
def page(w):
    server = recording(w.server().start())
    console = Console(w, "-socketPath", server.sock)
    with Browser(w) as browser:
        browser.open(console.url)
        browser.shows("admin", within="#role")
        browser.click("History")
        browser.shows("No change has been recorded yet")
        server.cli("entry", "create", *WEB)
        server.cli("entry", "update", *WEB, "-hint", MARKUP, "-note", NOTE)
        browser.shows("created entry /shop/web", "updated entry /shop/web", NOTE)
        browser.click("#2")
        browser.shows("Change 2", "trefoil history undo 2", "hint", "onerror", NOTE)
        browser.click("Copy")
        same("the selection", browser.evaluate("getSelection().toString()"),
             "trefoil history undo 2 -context local -socketPath " + server.sock)
        browser.click("web")
        browser.shows("Entry ID", "in change #1", "in change #2: " + NOTE)
        server.cli("entry", "delete", "-entryID", "web", "-note", NOTE)
        browser.shows("There is no entry", "in change #3")
        browser.open(console.url.split("#")[0] + "#/explain?id=" + ID + "/shop/web")
        browser.shows("Entry web was deleted", "in change #3: " + NOTE, "trefoil history undo 3")
        same("elements from text", browser.evaluate("document.querySelectorAll('main img, main script').length"), 0)

        delete_many(w, server, 120)
        browser.click("History")
        browser.shows("deleted 120 entries")
        browser.type("q", "/shop/")
        browser.click("Filter")
        browser.shows("Matching changes", "deleted entry /shop/web")
        check("120" not in browser.text("tbody .what"), "the filter is ignored")
        browser.evaluate("document.querySelector('[name=period]').focus()")
        browser.call("Input.dispatchKeyEvent", type="keyDown", key="ArrowDown", windowsVirtualKeyCode=40)
        until("the keyboard selects a period", lambda: browser.evaluate(
            "document.querySelector('[name=period]').value === '3600' && "
            "document.querySelector('main a[href*=change]') !== null && location.hash.includes('period')"), 30)
        same("the focus", browser.evaluate("document.activeElement.name"), "period")
        browser.click("Clear filters")
        browser.click("#5")
        for step, n in (None, 50), ("Next", 50), ("Next", 20), ("Previous", 50):
            before = browser.text(".record")
            if step:
                browser.click(step)
            until("a page of %d records" % n, lambda: browser.text(".record").count("deleted entry") == n
                  and (not step or browser.text(".record") != before), 30)
        same("errors of the page", browser.errors, [])

        team = role_caller(w, server, "team", "-allow", "entries:read", "-path", "/shop/")
        browser.open(Console(w, env=team.env, name="team").url)
        browser.shows("· team", "lacks the permission 'cluster:read'", "/shop/", "Live")
        same("the banner", browser.text("#banner"), "")
        for tab, text in (("Agents", "lacks the permission 'agents:read'"), ("Entries", "your roles allow you to see"),
                          ("Access", "Role team"), ("History", "deleted entry /shop/web")):
            browser.click(tab)
            browser.shows(text)
        browser.click("#3")
        browser.shows("an administrator must run this command")

        silent = w.server("silent", home="silent", top='history { keep = "0" }').start()
        browser.open(Console(w, "-socketPath", silent.sock, name="silent-console").url)
        browser.click("History")
        browser.shows("Changes are not recorded", 'keep = "0"')
        same("errors of the page", browser.errors, [])
