# SPDX-License-Identifier: Apache-2.0
"""The manual as a site (mkdocs.yml and deploy/site), in Chromium."""
import contextlib
import http.server
import json
import pathlib
import re
import runpy
import shutil
import textwrap
import threading
from urllib.parse import urldefrag, urljoin

from browser import Browser
from lib import ROOT, Skip, check, has, run, same, test, until
from page_text import commands

manual = runpy.run_path(ROOT + "/tests/tools/manual.py")


@contextlib.contextmanager
def served(site):
    class Handler(http.server.SimpleHTTPRequestHandler):
        def log_message(self, *args):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), lambda *args: Handler(*args, directory=site)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield "http://127.0.0.1:%d/" % server.server_port
        finally:
            server.shutdown()


def check_files(site):
    same("symbolic links", [path for path in site.rglob("*") if path.is_symlink()], [])
    pages = {str(path.relative_to(site)): path.read_text() for path in site.rglob("*.html") if path.stem != "404"}
    for name, html in pages.items():
        for link in set(re.findall(r'<\w[^<>]* (?:href|src)="([^":]+)"', html)):
            target, anchor = urldefrag(urljoin(name, link))
            check((site / target).exists() and (not anchor or 'id="%s"' % anchor in pages[target]),
                  "%s has the broken link %s" % (name, link))
        source = ("docs/" + name).removeprefix("docs/repository/").replace("index.html", "README.html")[:-4] + "md"
        same("the anchors of " + name, re.findall(r'<h\d id="(.*?)"', html), list(manual["anchors"](source)))
        if article := re.search(r"(?s)<article.*</article>", html):
            same("the list items of " + name, article[0].count("<li"),
                 len(re.findall(r"(?m)^ *(-|\d+\.) ", manual["prose"](source))))
    found = [entry["location"] for entry in json.loads((site / "search/search_index.json").read_text())["docs"]]
    same("old paths or design sections in the search", [at for at in found if re.match("cluster.h|design/.*#", at)], [])


def check_copy_buttons(browser, origin):
    """A button copies the commands that the tests of the manual type."""
    browser.resize(1400, 15000)  # the theme adds a button when its block becomes visible
    browser.open(origin + "operate/backup-restore.html")
    until("the copy buttons", lambda: browser.evaluate("!document.querySelector('pre:not(:has(button))')"), 30)
    copied = browser.evaluate(
        "[...document.querySelectorAll('[data-clipboard-target]')].map(b => (b.click(), b.dataset.clipboardText))")
    browser.resize(1400, 900)
    blocks = re.findall(r"(?s)```console\n(.*?)\n *```", manual["read"]("docs/operate/backup-restore.md"))
    same("copied commands", list(filter(None, copied)),
         ["\n".join(command[0] for command in commands(textwrap.dedent(block))) for block in blocks])


def check_in_browser(browser, origin):
    browser.open(origin + "operate/upgrade.html")
    browser.shows("Upgrade", within=".md-nav--primary")
    same("split lists", browser.text("article ol[start]"), "")
    browser.shows("trefoil snapshot save", within="article ol > li pre")

    browser.open(origin + "reference/messages.html")
    message = max(browser.text("td:first-child code").split("\n"), key=lambda text: (": " in text, len(text)))
    browser.shows("Type to start searching", within=".md-search-result", seconds=120)
    for query, first in (("backup", "Backup and restore"), ("stolen key", "Handle a stolen workload key"),
                         ("Error: " + message, message)):
        browser.type("query", query)
        browser.call("Input.dispatchKeyEvent", type="keyUp")
        browser.shows(first, within=".md-search-result__item:first-child")
    has("the first result", browser.evaluate("document.querySelector('.md-search-result a').href"), "messages.html")
    same("requests to other hosts", [r for r in browser.requests if not r["url"].startswith((origin, "data:"))], [])
    same("errors", browser.errors, [])


@test("docs-site", limit=400, needs="chromium mkdocs")
def docs_site(w):
    if not shutil.which("mkdocs"):
        raise Skip("no mkdocs (deploy/deps --interop)")
    site = pathlib.Path(w.dir, "site")
    code, _, err = run(["mkdocs", "build", "-f", ROOT + "/mkdocs.yml", "-d", str(site)], seconds=200)
    check(code == 0, err)
    check_files(site)
    with served(site) as origin, Browser(w) as browser:
        check_copy_buttons(browser, origin)
        check_in_browser(browser, origin)
