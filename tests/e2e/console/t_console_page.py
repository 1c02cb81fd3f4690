# SPDX-License-Identifier: Apache-2.0
"""The console's page in Chromium."""
import json

from browser import Browser
from cluster import Cluster, Node
from console import MARKUP, Console
from lib import check, create_entry, same, test, until
from logins import Laptop

HOST = "spiffe://example.org/host/web1"


@test("console-page", limit=240, needs="chromium")
def page(w):
    server = w.server().start()
    console = Console(w, "-socketPath", server.sock)
    origin = "http://127.0.0.1:%d/" % console.port
    with Browser(w) as browser:
        browser.open(origin)
        browser.shows("no valid token")
        browser.open(console.url)
        browser.shows("Healthy", "no known backup", "A single server cannot survive a failure")
        same("the address", browser.evaluate("location.href"), origin + "#/")
        browser.click("Cluster")
        browser.shows("Healthy", "single server", "No backups are scheduled", "No trust domain is federated", "active")
        backgrounds = set()
        for scheme in "dark", "light":
            browser.prefer(scheme)
            backgrounds.add(browser.evaluate("getComputedStyle(document.body).backgroundColor"))
        same("color schemes", len(backgrounds), 2)
        browser.click("All authorities")
        browser.shows("JWT keys", "signs now")
        browser.click("Agents")
        browser.shows("No agent has attested yet")
        browser.click("Entries")
        browser.shows("There are no entries yet")

        token = json.loads(server.cli("token", "generate", "-spiffeID", HOST, "-output", "json"))["value"]
        create_entry(server, "web", HOST, "unix:uid:1")
        create_entry(server, "odd", HOST, "label:" + MARKUP, "label:a\u202eb", more=["-hint", MARKUP])
        browser.shows("2 entries", MARKUP, "a\\u202eb", "1 alias of a join token")
        browser.type("q", "ONERROR")
        browser.shows("1 of 2 entries")
        browser.reload()
        browser.shows("1 of 2 entries")
        browser.click("/odd")
        browser.shows("Entry ID", "Hint\n" + MARKUP)
        browser.click("Explain")
        browser.shows("Not issued", "is not attested", MARKUP)
        check(token not in browser.text(), "the page shows an unused join token")
        same("elements from text", browser.evaluate("document.querySelectorAll('main img, main script').length"), 0)

        _, agent_id = w.attest(server, "agent", token)
        browser.type("spiffe", "spiffe://example.org/web")
        browser.type("selectors", "unix:uid:1")
        browser.click("Explain")
        browser.shows("Issued", "has all of the entry's selectors")
        same("the chain", browser.text(".chain .part").split(), ["Entry", "Parent", "Agent", "Workload"])
        browser.click(agent_id)
        browser.shows(HOST, "join_token", "SVID expires")
        browser.open(origin + "#/entry?id=" + MARKUP.replace("&", "%26"))
        browser.shows("There is no entry with the ID", MARKUP)

        same("errors of the page", browser.errors, [])
        for request in browser.requests:
            check(request["url"].startswith(origin) and console.token not in request["url"]
                  and not request["headers"].get("Referer"), "an unexpected request: %s" % request)
        same("cookies", browser.evaluate("document.cookie"), "")
        server.stop()
        browser.shows("Cannot get the status", "The page shows data from", within="#banner")
        console.stop()
        browser.shows("The console command has exited", within="#banner")


@test("console-page-failover", limit=300, needs="chromium")
def failover(w):
    cluster = Cluster(w, steady=True)
    laptop = Laptop(w).login(cluster.leader())
    console = Console(w, env=laptop.env)
    with Browser(w) as browser:
        browser.open(console.url)
        browser.click("Cluster")
        browser.shows("Healthy", "3 of 3 voters reachable")
        old = cluster.leader()
        browser.shows("Leader\n" + old.name)
        old.kill()
        browser.shows("Degraded", "unreachable", "The leader changed from %s to" % old.name)
        check(browser.text(".remedy"), "the problem has no remedy")
        browser.click("Entries")
        browser.shows("The cluster is degraded", within="#banner")
        browser.click("Overview")
        cluster.leader().kill()
        browser.shows("No quorum", "Changes are not possible", "The cluster has no quorum")
        old.start()
        browser.shows("2 of 3 voters reachable", "Degraded")
        until("the banner is gone", lambda: browser.text("#banner") == "", 30)
        laptop.cli("logout")
        browser.shows("Your login is no longer valid", within="#banner")
        same("errors of the page", browser.errors, [])


@test("console-page-layout", limit=240, needs="chromium")
def layout(w):
    """Long names do not widen the page, hide a tab, or squeeze a heading."""
    domain, path = "a-long-label." * 8 + "example", "/" + "x" * 300
    server = Node(w, "n" * 63, td=domain).start("-bootstrap")
    server.cli("entry", "create", "-spiffeID", "spiffe://" + domain + path, "-parentID", "spiffe://%s/host" % domain,
               "-selector", "label:" + path, "-entryID", "long")
    console = Console(w, "-socketPath", server.sock)
    views = {"": "1 cannot work", "cluster": "active", "authorities": "JWT keys", "access": "no roles",
             "entries": "1 entry", "entry?id=long": "Entry ID",
             "explain?id=spiffe://" + domain + path: "Not issued"}
    with Browser(w) as browser:
        browser.open(console.url)
        for view, phrase in views.items():
            browser.open("http://127.0.0.1:%d/#/%s" % (console.port, view))
            browser.shows(phrase, "Live from")
            for width in 1280, 800, 380:
                browser.resize(width, 900)
                what = "%s at %d px" % (view[:10], width)
                until(what, lambda: browser.evaluate("innerWidth") == width, 10)
                same("parts beyond the edge of " + what, browser.evaluate(
                    "[...document.querySelectorAll('header *, #view > *, #controls *')]"
                    ".filter(e => e.getBoundingClientRect().right > innerWidth).map(e => e.tagName)"), [])
                same("tall headings in " + what, browser.evaluate(
                    "[...document.querySelectorAll('h2, .tile')].filter(e => e.offsetHeight > 3 * e.offsetWidth)"
                    ".length"), 0)
