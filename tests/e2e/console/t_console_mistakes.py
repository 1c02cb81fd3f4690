# SPDX-License-Identifier: Apache-2.0
"""The console shows entries that cannot work, offline agents, and refused workloads."""
import json

from browser import Browser
from console import Console
from entry_mistakes import ID, create, plant_mistakes
from lib import OWN_UID, check, has, same, test, until
from logins import Laptop
from problems import FAST, shows
from roles import set_role


@test("console-mistakes", slow=True)
def mistakes(w):
    server = w.server().start()
    console = Console(w, "-socketPath", server.sock)
    same("no refusals", console.data("refusals")["total"], 0)
    plant_mistakes(w, server)
    create(server, "/shop/web-child", "/shop/web", "unix:uid:4244")
    labels = {"unknown parent", "invalid selector", "missing attestor", "agent not connected"}
    page = console.data("entries", lambda page: any(row["id"] == "web-child" for row in page["rows"])
                        and {cause["problem"]["label"] for cause in page["causes"]} == labels)
    same("the rows", [(row["id"], "problem" in row, row.get("set")) for row in page["rows"]],
         [("postgres", True, None), ("report", True, None), ("api", True, None), ("set.shop.web", False, "shop"),
          ("web-child", False, None), ("cart", True, None)])
    same("the folders", [tuple(f.values()) for f in page["folders"]], [("/billing/", 1, 1), ("/shop/", 4, 2)])
    page = console.data("entries", path="/shop/", filter="problem")
    same("one path", (page["matches"], [f["path"] for f in page["folders"]]), (2, ["/shop/eu/"]))
    offline = console.data("agents", lambda page: page["matches"] == 1, filter="offline")
    same("offline", offline["rows"][0]["name"], "db1")
    agent = console.data("agents", lambda page: page["rows"][0].get("refused"), q="web1")["rows"][0]
    check(agent["version"] and agent["attestors"] == ["unix"], agent)
    for name, query in ("refusals", {}), ("agent-refusals", {"id": agent["id"]}):
        console.data(name, lambda data: [r["label"] for r in data["refusals"]] == ["entry deleted"], **query)
    same("short forms", console.data("explain", id="/shop/web", agent="web1")["issued"], True)

    token = server.cli("token", "generate", "-spiffeID", ID + "/host/new").split()[1]
    parent = "/spire/agent/join_token/" + token
    create(server, "/billing/export", parent, OWN_UID)
    set_role(server, "team", "-allow", "entries:write", "-path", "/shop/", "-parent", parent)
    for name, condition in (("entries", lambda page: len(page["causes"]) == 5), ("roles", bool),
                            ("refusals", lambda data: "deleted" not in data["refusals"][0]["label"])):
        check(token not in json.dumps(console.data(name, condition)), "an unused token is in the " + name)
    server.cli("entry", "edit", "-entryID", "export", "-parentID", "web1")
    console.data("entries", lambda page: len(page["causes"]) == 4)
    console.data("refusals", lambda data: data["total"] == 0)


@test("console-page-mistakes", limit=240, needs="chromium")
def page(w):
    server = w.server().start()
    plant_mistakes(w, server)
    set_role(server, "viewers", "-allow", "read")
    with Browser(w) as browser:
        browser.open(Console(w, env=Laptop(w, "alice").login(server).env).url)
        browser.shows("Add an agent")
        browser.evaluate("document.querySelector('.stack summary').click()")
        browser.shows("Did you mean /host/web1?", "Did you mean unix:user:www-data?", 'no WorkloadAttestor "systemd"',
                      "db1 last called", "Nearest entry: /billing/export", "trefoil-agent enroll", "alice · admin")
        has("the commands", browser.text(".command"), "trefoil history undo", "trefoil snapshot schedule")
        for n, selector in enumerate(("unix:usr:`trefoil logout`", "unix:usr:a\u2028trefoil logout\u2028b",
                                      "uinx:user:a\ntrefoil logout\nb")):
            create(server, "/odd%d" % n, "/host/web1", selector)
            browser.evaluate("location.hash = '#/entry?id=odd%d'" % n)
            browser.shows("/odd%d" % n, "invalid selector")
            check("logout" not in browser.text(".command"), "a selector became a command")
        browser.evaluate("void import('./dom.js').then(dom => window.dom = dom)")
        until("the module loads", lambda: browser.evaluate("'dom' in window"), 10)
        for word, buttons in ("a:b", 1), (r"'a `b` '\''$c'", 1), ("a;b", 0), ("$(a)", 0), ("'a", 0), ("a\nb", 0):
            same("buttons for " + word, browser.evaluate("dom.h('p', dom.prose(%s)).querySelectorAll('button').length"
                                                         % json.dumps("Run `trefoil explain %s`" % word)), buttons)
        browser.click("Access")
        browser.shows("Role viewers", "trefoil login revoke")
        same("errors of the page", browser.errors, [])


@test("console-page-problems", limit=240, needs="chromium")
def problems(w):
    """A problem that leaves the server healthy still comes first, and only once."""
    server = w.server(env=FAST).start()
    create(server, "/web", "/host/web01", "unix:uid:1")
    with open(server.conf, "a", encoding="ascii") as file:
        file.write("}")
    remedy = shows(server, "next_start", "")["remedy"].split("`")[0]
    with Browser(w) as browser:
        browser.open(Console(w, "-socketPath", server.sock).url)
        browser.shows("1 problem", "warning", remedy, within="#view > :first-child")
        browser.shows("checks passed", "Entries with problems", "see the problems above")
        check("no known backup" not in browser.text(".tiles"), "the tile names something else than the problem")
        same("copies of the remedy", browser.text().count(remedy), 1)
        same("errors of the page", browser.errors, [])
