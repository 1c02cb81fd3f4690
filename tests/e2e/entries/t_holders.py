# SPDX-License-Identifier: Apache-2.0
"""Who holds each identity, whether it reaches the application, and what a deletion breaks."""
import json
import os
import re
import shutil
import socket
import time

from browser import Browser
from cluster import Cluster
from console import Console
from entry_mistakes import ID, named_agent
from history import latest, recording
from holders import becomes, create, holders, report, warnings
from issuers import Issuer, exchange_server, ready, rule
from key_process import upstream
from lib import OUR_AGENT, OWN_UID, PATIENCE, STOCK_AGENT, Process, check, has, same, test, tool, until
from news import Holder, b64
from plugins import Plugin
from problems import FAST, clears, problems, shows
from roles import role_caller
from shared_settings import make_pki
from svid_files import CREDENTIALS
from workloads import API, Caller, ask, field, served

REPORT = "/trefoil.agent.v1.Agent/ReportFiles"


def states(client, *flags):
    return {entry["path"][1:]: entry["state"] for entry in report(client, *flags)["entries"]}


def files(w, agent, name, *flags, **env):
    argv = [OUR_AGENT, "files", "-socketPath", agent.sock, "-dir", "%s/files/%s" % (w.dir, name), *flags]
    w.servers.append(Process(w, "files-" + name, argv, {**FAST, **env}).spawn())
    return w.servers[-1]


def serial_in(w, name):
    path = "%s/files/%s/%s" % (w.dir, name, CREDENTIALS)
    until("the files exist", lambda: os.path.exists(path), 10)
    return tool("openssl", "x509", "-in", path, "-noout", "-serial").strip()


@test("holders-search")
def search(w):
    s = w.server(server="audit_log_enabled = true", env={"TREFOIL_SET": "holders.page_bytes=1"}).start()
    agent = named_agent(w, s, "web1")
    for name in "web", "team/idle":
        create(s, name)
    create(s, "nowhere", parent="db1")
    writers = [files(w, agent, name, "-spiffeID", ID + "/web") for name in "ab"]
    becomes(lambda: holders(s, "/web"), [("web1", "in use", 2)])
    same("the states", states(s), {"web": "in use", "team/idle": "unused", "nowhere": "unknown"})
    same("-unused", set(states(s, "-unused", "1h")), {"team/idle", "nowhere"})
    has("a long time", warnings(s, "holders", "-unused", "720h"), "an earlier use may be unknown")
    has("explain", s.cli("explain", "/web") + s.cli("explain", "/team/idle"), "in use by 2 workloads", "is unused")

    serial = serial_in(w, "a")
    number = int(serial.split("=")[1], 16)
    for text in serial, str(number), number.to_bytes(16, "big").hex(":"):
        found, = report(s, "-serial", text)["holders"]
        same(text, (found["spiffe_id"], found["name"], found["ca"]),
             (ID + "/web", "web1", s.active_authority()["authority_id"]))
    has("the audit record", re.search(".*serial_num=%d.*" % number, s.log())[0], "agent_name=web1")
    has("a bad number", s.cli("holders", "-serial", "xyz", code=None)[2], "no serial number")
    has("the table", s.cli("holders", "-agent", "web1"), "/team/idle", "%032x" % number, "Watching since")

    team = role_caller(w, s, "team", "-allow", "entries:read", "-path", "/team/")
    same("a role", (states(team), holders(team, "-serial", serial)), ({"team/idle": "unused"}, []))
    same("its view of an agent", holders(team, "-agent", found["id"]), [("web1", "unused", 0)])
    has("another path", team.error("holders", "/web"), "outside the paths")

    s.cli("entry", "edit", "/web", "-x509SVIDTTL", "30m")
    becomes(lambda: holders(s, "-serial", serial), [("web1", "replaced", 0)])
    writers[0].kill()
    w.mint(s, "minted", ID + "/web")
    becomes(lambda: sorted((h["via"], h.get("workloads")) for h in report(s, "/web")["holders"]),
            [("agent", 0), ("agent", 1), ("mint", None)])
    s.cli("entry", "delete", "/web")
    same("after the deletion", [name for name, *_ in holders(s, "-serial", serial)], ["web1"])
    agent.kill()
    becomes(lambda: report(s, "/team/idle")["absent_agents"], ["web1"])
    same("without the agent", states(s)["team/idle"], "unknown")


@test("holders-stock-agent", agent=True)
def stock_agent(w):
    s = w.server().start()
    agent = named_agent(w, s, "web1", binary=STOCK_AGENT)
    create(s, "web")
    agent.wait_x509("web")
    same("the holders", (holders(s, "/web"), states(s)), ([("web1", "unknown", None)], {"web": "unknown"}))
    has("the table", s.cli("holders", "/web"), "offline or SPIRE's: web1")
    has("the deletion", warnings(s, "entry", "delete", "/web"), "may be in use on web1", "stay valid until")


@test("holders-exchange", slow=True)
def exchange(w):
    issuer = Issuer(w)
    s = exchange_server(w, issuer.block()).start()
    rule(s, "ci", "repository_id:99")
    rule(s, "old", "repository_id:1")
    ready(s, issuer.token())
    same("the states", states(s), {"ci": "in use", "old": "unused"})
    has("the table", s.cli("holders", "/ci"), "exchange github")
    has("the deletion", warnings(s, "entry", "delete", "/ci"), "by exchange github")


@test("holders-full-table")
def full_table(w):
    s = w.server(env={"TREFOIL_SET": "holders.table_bytes=1"}).start()
    create(s, "web")
    served(named_agent(w, s, "web1"), "web")
    same("the state", states(s), {"web": "unknown"})
    has("the table", s.cli("holders", "/web"), "holders are missing")


@test("holders-cluster", limit=240, slow=True)
def cluster(w):
    c = Cluster(w)
    first, second, third = c.nodes
    agent = named_agent(w, second, "web1")
    create(first, "web")
    create(first, "idle", selector="unix:uid:4242")
    files(w, agent, "web")
    serial, want = serial_in(w, "web"), [("web1", "in use", 1)]
    becomes(lambda: [holders(node, "-serial", serial) for node in c.nodes], [want] * 3)
    for node in c.nodes:
        node.kill()
    for node in c.nodes:
        node.spawn()
    until("the nodes serve", lambda: all(node.cli("entry", "count", code=None)[0] == 0 for node in c.nodes), 30)
    becomes(lambda: holders(third, "-serial", serial), want)
    becomes(lambda: states(first), {"web": "in use", "idle": "unused"})
    leader = c.leader()
    frozen = next(node for node in c.nodes if node is not leader)
    frozen.freeze()
    same("beside a frozen member", report(leader, "/web")["silent_members"], [frozen.name])
    same("the idle entry", states(leader)["idle"], "unknown")
    frozen.resume()


@test("holders-deletions", slow=True)
def deletions(w):
    s = recording(w.server().start())
    agent = named_agent(w, s, "web1")
    entry = {"spiffe_id": ID + "/web", "parent_id": ID + "/host/web1",
             "selectors": [{"type": "unix", "value": "uid:%d" % os.getuid()}]}
    s.cli("apply", "-set", "a", "-f", w.write("web.json", json.dumps({"entries": [entry]})))
    change = latest(s)
    files(w, agent, "web")
    becomes(lambda: holders(s, "/web"), [("web1", "in use", 1)])
    other = w.write("other.json", json.dumps({"entries": [dict(entry, spiffe_id=ID + "/other")]}))
    prune = "-set", "a", "-f", other, "-prune"
    for args, undoes in ((("diff", *prune), False), (("history", "undo", change, "-dry-run"), False),
                         (("apply", *prune, "-yes"), True), (("entry", "delete", "/web"), True),
                         (("entry", "delete", "/host/web1"), True), (("agent", "ban", "-name", "web1"), False)):
        until("the entry is in use", lambda: ("web1", "in use", 1) in holders(s, "/web"), 10)
        since = agent.mark()
        has(" ".join(args), warnings(s, *args), ID + "/web ", "workload on web1", "stay valid until")
        if undoes:  # until the agent has the entry again, the server may have its report from before the deletion
            until("the agent loses the entry", lambda: re.search("Entry removed.*/web\"", agent.log(since)), 10)
            s.cli("history", "undo", latest(s), "-yes")
            until("the agent has the entry", lambda: re.search("Entry created.*/web\"", agent.log(since)), 10)


@test("holders-clashes")
def clashes(w):
    s = w.server().start()
    agent = named_agent(w, s, "web1")
    named_agent(w, s, "db1")
    same("the first entry", create(s, "a", "-hint", "h", "-dns", "a.test"), "")
    same("another workload", create(s, "b", "-hint", "h", selector="unix:uid:4242"), "")
    same("another agent", create(s, "c", "-hint", "h", "-dns", "c.test", "-dns", "a.test", parent="db1"), "")
    has("a copied hint", create(s, "d", "-hint", "h"), "/d cannot be issued: /a (entry a) has the same hint")
    served(agent, "a")
    status, out, _ = s.cli("explain", "/d", "-selector", OWN_UID, code=None)
    check(status == 1 and "same hint" in out, out)
    has("an edit", warnings(s, "entry", "edit", "/c", "-dns", "A.test"), "/a (entry a) has the same first DNS name")
    entries = [{"spiffe_id": ID + path, "parent_id": ID + "/host/db1", "dns_names": ["new.test"],
                "selectors": [{"type": "unix", "value": "uid:7"}]} for path in ("/x", "/y")]
    has("two new entries", warnings(s, "apply", "-set", "a", "-f", w.write("e.json", json.dumps({"entries": entries}))),
        "same first DNS name, new.test")
    create(s, "team/e", "-dns", "a.test")
    team = role_caller(w, s, "team", "-allow", "entries:write", "-path", "/team/", "-parent", "/host/",
                       "-dns", "a.test")
    has("a role", team.cli("explain", "/team/e", code=None)[1], "an entry outside your paths has the same first DNS")


@test("entry-lifetime-warning")
def lifetime_warning(w):
    s = w.server().start()
    named_agent(w, s, "web1")
    same("a lifetime that fits", create(s, "a", "-x509SVIDTTL", "4h"), "")
    has("a longer one", create(s, "b", "-x509SVIDTTL", "259200", selector="unix:uid:4242"),
        "/b gets shorter SVIDs: its -x509SVIDTTL is 3d, but some SVIDs get only 4h")
    has("explain", s.cli("explain", "/b"), "gets shorter SVIDs")


@test("holders-files-problems", slow=True)
def files_problems(w):
    s = w.server().start()
    agent = named_agent(w, s, "web1")
    create(s, "web", "-hint", "ngnix")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(w.dir + "/notify")
        systemd.settimeout(10 * PATIENCE)
        typo = w.write("typo", "")
        files(w, agent, "web", "-hint", "nginx", "-reload", "! test -e " + typo, NOTIFY_SOCKET=w.dir + "/notify")
        until("systemd has the status", lambda: re.search(b"STATUS=.*ngnix", systemd.recv(4096)), 10)
    shows(agent, "files_waiting", 'the hint "nginx"')
    shows(s, "files_waiting", "web1")
    becomes(lambda: states(s, "-failing"), {"web": "failing"})
    s.cli("entry", "edit", "/web", "-hint", "nginx")
    serial_in(w, "web")
    clears(s, "files_waiting")
    s.cli("entry", "edit", "/web", "-dns", "a.test")
    shows(s, "files_failing", "the reload for " + ID + "/web fails")
    os.unlink(typo)
    clears(s, "files_failing")
    path = "%s/files/web/%s" % (w.dir, CREDENTIALS)
    os.unlink(path)
    os.makedirs(path + "/obstacle")
    s.cli("entry", "edit", "/web", "-dns", "b.test")
    shows(s, "files_failing", "the write for")


@test("holders-files-outcome", slow=True)
def files_outcome(w):
    """A token that cannot be renewed, and a deleted entry."""
    plugin = Plugin(w, "CredentialComposer")
    s = w.server(plugins=plugin.block).start()
    agent = named_agent(w, s, "web1")
    create(s, "web", "-jwtSVIDTTL", "4")
    process = files(w, agent, "web", "-jwt", "token=vault", "--", "sleep", "900")
    until("the first renewal is logged", lambda: "the program must read them again" in process.log(), 20)
    plugin.go_wrong("deny ComposeWorkloadJWTSVID")
    shows(agent, "files_failing", 'missing or outdated: "token: ')
    plugin.go_wrong(None)
    clears(agent, "files_failing")
    same("notices", process.log().count("must read them again"), 1)
    s.cli("entry", "delete", "-entryID", "web")
    shows(s, "files_waiting", "no entry matches their process")
    create(s, "web")
    clears(s, "files_waiting")


@test("holders-reports-without-entry", needs="root")
def reports_without_entry(w):
    """Only a user who has lost an entry can report that files are empty."""
    s = w.server().start()
    agent = named_agent(w, s, "web1")
    create(s, "web", selector="unix:uid:4242")
    os.chmod(w.dir, 0o755)
    home = w.dir + "/home"
    os.mkdir(home)
    os.chown(home, 4242, 4242)
    argv = ["setpriv", "--reuid=4242", "--regid=4242", "--clear-groups", shutil.copy(OUR_AGENT, home), "files",
            "-socketPath", agent.sock, "-dir", home + "/svid"]
    w.servers.append(Process(w, "files", argv, FAST).spawn())
    until("the files are written", lambda: "Updated the files" in w.servers[-1].log(), 20)
    with Caller(agent, 4243) as stranger:
        same("the response", stranger.begin(REPORT, field(1, 1) + field(2, "/stranger")).next(), b"")
    s.cli("entry", "delete", "-entryID", "web")

    def is_not_the_strangers():
        check("/stranger" not in str(problems(agent)), "a process without an entry has raised a problem")
    shows(agent, "files_waiting", "home/svid", is_not_the_strangers)


@test("holders-untrusted-reports")
def untrusted_reports(w):
    s = w.server().start()
    agent = named_agent(w, s, "web1")
    create(s, "foreign", selector="unix:uid:4242")
    create(s, "own")
    served(agent, "own")
    text = "\x1b[2J\n`trefoil logout`" + "x" * 5000
    for i, name in enumerate(["foreign"] + ["own"] * 100):
        same("the response", ask(agent, REPORT, field(1, 3) + field(2, "/%d" % i) + field(3, ID + "/" + name)
                                 + field(5, text)), b"")
    becomes(lambda: states(s), {"own": "failing", "foreign": "unused"})
    shows(s, "files_failing", "/own")
    for shown in report(s, "-failing")["entries"][0]["problem"], *(p["text"] for p in problems(s, "files_failing")):
        check(shown.isprintable() and "`" not in shown and len(shown) < 500, shown)


def holding_key(spiffe_id, entry_id):
    """As in src/proto/holding_key.h."""
    def digest(text):
        value = 0xcbf29ce484222325
        for byte in text.encode():
            value = (value ^ byte) * 0x100000001b3 % 2**64
        return (value ^ value >> 32) * 0x9e3779b97f4a7c15 % 2**64
    return digest(spiffe_id) >> 20 << 20 | digest(entry_id) >> 44


def claim(name, serial):
    """A row of a report, with a workload and an expiry in 2106."""
    key = b"\x09" + holding_key(ID + "/" + name, name).to_bytes(8, "little")
    return field(2, key + field(2, serial.to_bytes(16, "big")) + field(3, 2**32 - 1) + field(5, 1))


@test("holders-false-claims")
def false_claims(w):
    """An agent reports another agent's entry and serial number, after a restart has emptied the table."""
    s = w.server().start()
    agent = named_agent(w, s, "web1")
    who, liar_id = w.attest(s, "liar")
    create(s, "web")
    s.cli("entry", "create", "-entryID", "own", "-spiffeID", ID + "/own", "-parentID", liar_id, "-selector", "t:a")
    files(w, agent, "web")
    serial = serial_in(w, "web")
    agent.freeze()
    s.kill()
    s.start()
    liar = Holder(s, who)
    liar.call(holdings=b64(claim("web", 1) + claim("own", int(serial.split("=")[1], 16))
                           + b"".join(claim("own", n) for n in range(2, 100))))
    becomes(lambda: states(s), {"own": "in use", "web": "unknown"})
    same("the holders of the other entry", holders(s, "/web"), [])
    own, = report(s, "/own")["holders"]
    check(own["expires_at"] < time.time() + 2 * 86400, own)
    agent.resume()
    becomes(lambda: sorted(name for name, *_ in holders(s, "-serial", serial)), [liar_id, "web1"])


@test("holders-one-holders-limit")
def one_holders_limit(w):
    s = w.server(env={"TREFOIL_SET": "holders.signed_max=3"}).start()
    agent = named_agent(w, s, "web1")
    create(s, "idle", selector="unix:uid:4242")
    create(s, "web")
    served(agent, "web")
    for n in range(5):
        w.mint(s, "minted%d" % n, ID + "/minted")
    becomes(lambda: states(s), {"idle": "unused", "web": "in use"})
    same("incomplete answers", [report(s, path)["overflowed"] for path in ("/web", "/minted")], [False, True])


@test("holders-verifiers")
def verifiers(w):
    """A workload that takes only bundles depends on its entry too. A process counts once."""
    s = w.server().start()
    agent = named_agent(w, s, "web1")
    create(s, "web")
    becomes(lambda: states(s), {"web": "unused"})
    for calls in ["FetchJWTBundles"], ["FetchX509Bundles"], ["FetchX509SVID", "FetchJWTBundles"]:
        with Caller(agent) as caller:
            for call in calls:
                caller.begin(API + call).message()
            becomes(lambda: holders(s, "/web"), [("web1", "in use", 1)])
        becomes(lambda: holders(s, "/web"), [("web1", "in use", 0)])
    agent.kill()
    becomes(lambda: report(s, "/web")["absent_agents"], ["web1"])
    agent.start()
    becomes(lambda: report(s, "/web")["absent_agents"], [])
    check(("web1", "in use", 0) in holders(s, "/web"), "the agent's restart has erased the last fetch")


@test("holders-revoked", slow=True)
def revoked(w):
    """The manual's steps for a stolen key."""
    s = w.server().start()
    agent = named_agent(w, s, "web1")
    create(s, "web")
    files(w, agent, "web")
    serial = serial_in(w, "web")
    s.cli("jwt", "mint", "-spiffeID", ID + "/job", "-audience", "a")
    minted_s = int(time.time())
    s.cli("agent", "ban", "-name", "web1")
    check("revoked" not in s.cli("holders", "-serial", serial), "a ban revokes no SVID")
    until("the next second", lambda: int(time.time()) > minted_s, 5)
    s.cli("ca", "rotate", "-emergency", "-yes")
    same("the stolen SVID", [state for _, state, _ in holders(s, "-serial", serial)], ["revoked"])
    same("the token", [state for _, state, _ in holders(s, "/job")], ["revoked"])
    check("stay valid" not in warnings(s, "entry", "delete", "/web"), "a revoked SVID is called valid")
    w.mint(s, "new", ID + "/new")
    same("a new SVID", [state for _, state, _ in holders(s, "/new")], ["in use"])


@test("holders-revoked-below-upstream", slow=True)
def revoked_below_upstream(w):
    """The SVID's chain still leads to the trusted root."""
    s = w.server(plugins=upstream(make_pki(w))).start()
    w.mint(s, "stolen", ID + "/web")
    s.cli("ca", "rotate", "-emergency", "-yes")
    same("the SVID", [state for _, state, _ in holders(s, "/web")], ["in use"])


@test("holders-five-mistakes", limit=240, needs="chromium")
def five_mistakes(w):
    s = w.server().start()
    agent = named_agent(w, s, "web1")
    create(s, "a-web", "-hint", "nginx", "-dns", "web.test")
    create(s, "copied-hint", "-hint", "nginx")
    create(s, "copied-name", "-dns", "web.test", selector="unix:uid:4242")
    create(s, "misspelled", "-hint", "postgers")
    create(s, "wrong-user", selector="unix:user:nobdoy")
    files(w, agent, "db", "-hint", "postgres")
    files(w, agent, "web", "-hint", "nginx", "-reload", "false")
    serial = serial_in(w, "web").split("=")[1].lower()
    s.cli("entry", "edit", "/a-web", "-x509SVIDTTL", "30m")
    with Caller(agent, uid=65534) as refused:
        refused.begin().next()
    mistakes = {"a-web": "the reload for", "copied-hint": "same hint", "copied-name": "same first DNS name",
                "misspelled": 'need the hint "postgres"', "wrong-user": "refused"}
    for name, phrase in mistakes.items():
        until("explain finds " + name, lambda n=name, p=phrase: p in s.cli("explain", "/" + n, code=None)[1], 10)
    with Browser(w) as browser:
        browser.open(Console(w, "-socketPath", s.sock).url)
        browser.shows(*list(mistakes.values())[:4], "Nearest entry: /wrong-user")
        browser.click("Entries")
        browser.shows("failing", "unused")
        browser.evaluate("location.hash = '#/entry?id=a-web'")
        browser.shows("Holders", "replaced", serial, "began to watch")
        same("errors of the page", browser.errors, [])
