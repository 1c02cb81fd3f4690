# SPDX-License-Identifier: Apache-2.0
"""`trefoil console` without a browser: its HTTP guards, its searches, and how it follows a cluster."""
import json
import os
import re
import signal

import crowd
import tcp_table
from agent_contacts import connect_agent
from cluster import Cluster
from console import Console
from lib import SERVER, check, create_entry, has, run, same, test, until
from logins import Laptop

API = "status", "connected", "authorities", "federation", "entries", "agents", "explain", "history", "changes", \
    "change", "entry-history", "doctor", "refusals", "agent-refusals", "roles", "logins"


@test("console-guards")
def guards(w):
    server = w.server().start()
    console = Console(w, "-socketPath", server.sock)
    same("it listens on loopback only", [row.local[0] for row in tcp_table.listeners(console.port)], ["127.0.0.1"])

    wrong = console.token[:-1] + ("0" if console.token[-1] != "0" else "1")
    for name in API:
        for field in None, "Bearer ", "Bearer " + wrong, "Bearer " + console.token + "0", console.token:
            same("%s with %s" % (name, field), console.request("/api/" + name, Authorization=field)[0], 401)
    same("a token in a query or a cookie", console.request(
        "/api/status?token=" + console.token, Authorization=None, Cookie="token=" + console.token)[0], 401)
    for path in "/", "/api/status":
        for host in (None, "", "console.test", "127.0.0.1.console.test", "localhost.console.test:%d" % console.port,
                     "localhost%.console.test", "127.0.0.1].console.test"):
            same("%s at %r" % (path, host), console.request(path, Host=host)[0], 403)
        for host in "localhost:9", "[::1]:9":
            same("%s through a tunnel" % path, console.request(path, Host=host)[0], 200)
        for method in "POST", "PUT", "DELETE", "OPTIONS", "HEAD":
            same(method, console.request(path, method)[0], 405)
    for path in "/../console.c", "/api/", "/api/unknown":
        same(path, console.request(path)[0], 404)

    for path in "/", "/main.js", "/missing", "/api/status", "/api/entries":
        _, headers, body = console.request(path)
        has(path, headers["Content-Security-Policy"], "default-src 'none'", "frame-ancestors 'none'")
        same(path, [headers[name] for name in ("Referrer-Policy", "Cache-Control", "Set-Cookie",
                                               "Access-Control-Allow-Origin")], ["no-referrer", "no-store", None, None])
        check(console.token not in body, "the token is in " + path)
    page = os.path.join(os.path.dirname(__file__), "../../../src/cmd/console/page")
    for name in os.listdir(page):
        with open(os.path.join(page, name), encoding="utf-8") as file:
            text = file.read()
        check(console.request("/" + name, Authorization=None)[2] == text, name + " is not embedded as it is")
        check(not re.search("innerHTML|outerHTML|insertAdjacentHTML|document.write", text), name + " writes markup")

    check(Console(w, "-socketPath", server.sock, name="second").token != console.token, "the token is not random")
    has("a port in use", server.cli("console", "-port", str(console.port), code=None)[2], "choose another -port")
    has("a bad port", server.cli("console", "-port", "65536", code=None)[2], "-port must be between")
    same("no server", run([SERVER, "console", "-socketPath", w.dir + "/missing.sock"])[:2], (1, ""))


@test("console-search")
def search(w):
    server = w.server(server="audit_log_enabled = true").start()
    console = Console(w, "-socketPath", server.sock)
    same("no entries", console.data("entries")["total"], 0)
    same("no federation", console.data("federation"), [])
    server.cli("bundle", "set", "-id", "spiffe://static.test", stdin=server.cli("bundle", "show"))
    server.cli("federation", "create", "-trustDomain", "peer.test", "-bundleEndpointProfile", "https_web",
               "-bundleEndpointURL", "https://127.0.0.1:%d/" % server.port)
    domains = console.data("federation", lambda domains: len(domains) == 2 and "error" in domains[0])
    same("federation", [(domain["trust_domain"], domain["has_bundle"]) for domain in domains],
         [("peer.test", False), ("static.test", True)])
    link = server.link()
    ids = crowd.create(link, n=400) + crowd.create(link, n=120)  # more than one page of the server
    link.close()
    web = create_entry(server, "shop/Web", "spiffe://example.org/host/web1", "unix:uid:7", "unix:gid:8",
                       more=["-dns", "shop.test", "-hint", "front", "-admin"])
    console.data("entries", lambda page: page["total"] == 521)
    listed = [row["id"] for offset in range(0, 521, 50) for row in console.data("entries", offset=offset)["rows"]]
    same("the pages", sorted(listed), sorted(ids + [web]))
    for query in {"q": "SHOP/web"}, {"q": "gid:8 front"}, {"q": "shop.test"}, {"id": web}, {"filter": "admin"}:
        same(query, [row["id"] for row in console.data("entries", **query)["rows"]], [web])
    for query in {"q": "shop absent"}, {"offset": 2 ** 70}, {"offset": -1}, {"filter": "unknown"}:
        same(query, console.data("entries", **query)["rows"], [])

    token = json.loads(server.cli("token", "generate", "-spiffeID", "spiffe://example.org/host/web1",
                                  "-output", "json"))["value"]
    alias = console.data("entries", lambda page: page["rows"], filter="alias")
    chain = console.data("explain", id="spiffe://example.org/shop/Web")
    same("before the agent attests", chain["issued"], False)
    for shown in json.dumps(alias), json.dumps(chain):
        check(token not in shown and "join_token/(hidden)" in shown, "an unused token is shown: " + shown)
    same("a search for the token", console.data("entries", q=token)["matches"], 0)

    agent_link, agent_id = connect_agent(w, server, "agent", token)
    console.data("agents", lambda page: page["matches"] == 1, filter="connected")
    console.data("connected", lambda counts: counts["connected"] == 1)
    agent_link.close()
    console.data("agents", lambda page: page["matches"] == 1, filter="disconnected")
    console.data("entries", lambda page: page["matches"] == 1, q=token)
    same("the agent by its name", console.data("agents", q="host/web1")["rows"][0]["id"], agent_id)
    chain = console.data("explain", id="spiffe://example.org/shop/Web", selector=["unix:uid:7", "unix:gid:8"])
    same("the chain", [step["part"] for step in chain["chains"][0] if step["link"] == "ok"],
         ["entry", "parent", "agent", "workload", "workload"])
    same("a bad ID", console.get("explain", id="web")["code"], "InvalidArgument")
    server.cli("agent", "ban", "-spiffeID", agent_id)
    console.data("agents", lambda page: page["matches"] == 1, filter="banned")
    fresh = Console(w, "-socketPath", server.sock, name="fresh")  # It has not listed the agents yet.
    has("a used token", fresh.data("explain", id="spiffe://example.org/shop/Web")["chains"][0][-1]["remedy"], agent_id)

    console.await_refresh("entries")
    console.await_refresh("entries")
    listings = server.log().count("ListEntries")
    console.await_refresh("entries")
    check(listings > 0, "the log does not show listings")
    same("listings without a change", server.log().count("ListEntries"), listings)

    server.stop()
    until("the entries are marked as stale", lambda: "error" in console.get("entries"), 30)
    same("the last copy remains", console.get("entries")["data"]["total"], 522)
    server.start()
    console.data("status", lambda status: status["entries"] == 522)


@test("console-cluster", limit=240, slow=True)
def cluster_faults(w):
    """The console follows a hung server, a loss of quorum and the end of its login."""
    cluster = Cluster(w)
    laptop = Laptop(w).login(cluster.leader())
    create_entry(cluster.leader(), "web", "spiffe://example.org/host", "unix:uid:1")
    console = Console(w, env=laptop.env)
    console.data("entries", lambda page: page["total"] == 1)

    def answering():
        name = console.data("status")["node"]
        return next(node for node in cluster.nodes if node.name == name)
    console.data("status", lambda status: status["voters"] == 3)
    hung = answering()
    hung.freeze()
    console.data("status", lambda status: status["node"] != hung.name and status["leader"] not in ("", hung.name))
    create_entry(answering(), "db", "spiffe://example.org/host", "unix:uid:2")
    console.data("entries", lambda page: page["total"] == 2)
    console.data("authorities", lambda data: [row["node"] for row in data["unanswered"]] == [hung.name])

    killed = answering()
    killed.kill()
    console.data("status", lambda status: status["health"] == "no quorum")
    same("entries without a quorum", console.get("entries")["data"]["total"], 2)
    os.kill(hung.pid, signal.SIGCONT)
    killed.start()
    console.data("status", lambda status: status["health"] == "healthy", seconds=60)

    laptop.cli("logout")
    until("the login is refused", lambda: console.get("status").get("code") == "Unauthenticated", 30)
    until("the deleted context is reported", lambda: "context" in console.get("status")["error"], 30)
    same("the cause", console.get("status")["code"], "Unauthenticated")
    laptop.login(cluster.leader())
    console.data("status")
