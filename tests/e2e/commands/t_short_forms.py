# SPDX-License-Identifier: Apache-2.0
"""Paths, durations and agents' names; `entry edit`; `entry delete` by SPIFFE ID; the export as YAML."""
import json
import os
import re
import time
from concurrent.futures import ThreadPoolExecutor

from explanations import agent_with_alias
from help_text import commands, help_of
from history import recording
from lib import OUR_AGENT, SERVER, check, claims, has, run, same, test, until
from roles import role_caller

ID = "spiffe://example.org"
WEB = "-spiffeID", "/web", "-parentID", "web1", "-selector", "unix:uid:1"
# Flags that look as if they took a SPIFFE ID or seconds. They take other IDs, counts, or patterns of paths.
OTHER_FLAGS = """entryID authorityID subjectKeyID id federatesWith path parent allowDelete clients uses members revision
port rate rounds limit healthPort metricsPort peerPort serverPort keep""".split()
TESTED_SEPARATELY = {("trefoil", "federation " + verb, "endpointSpiffeID") for verb in ("create", "update")} | {
    ("trefoil-agent", command, "spiffeID") for command in ("api fetch", "api fetch x509", "api fetch jwt", "files")}
UNUSED = {("trefoil-agent", "api fetch wit", "spiffeID")}  # the command only refuses


def fails(server, *words, **more):
    code, _, err = server.cli(*words, code=None, **more)
    same("the exit code of %s" % (words,), code, 1)
    return err


def entry(server, path="/web"):
    found, = json.loads(server.cli("entry", "show", "-spiffeID", path, "-output", "json"))["entries"]
    return found


@test("short-forms-every-flag", slow=True)
def every_flag(w):
    """A new flag must take the short forms, or be listed above."""
    server, tested = w.server().start(), 0
    for program, command, description, _ in commands():
        if program == "trefoil" and "same as trefoil-agent" in description:
            continue
        page = help_of(program, *command.split(), "-h")
        for flag, kind, text in re.findall(r"(?m)^  -([\w-]+) (int|string|value)\s+(.*(?:\n    .*)*)", page):
            takes_id = re.search(r"ID$|^(agent|member|caller)$", flag) or re.search(r"SPIFFE\s+ID|a path,", text)
            if flag in OTHER_FLAGS or (command, flag) == ("role set", "agent") or not (takes_id or kind == "int"):
                continue
            if (program, command, flag) in TESTED_SEPARATELY | UNUSED:
                continue
            what = "%s %s -%s" % (program, command, flag)
            check(program == "trefoil" and re.search(r"a\s+(path|duration)", text), what + " has no short form")
            value, cause = ("1.5s", "or a duration") if kind == "int" else ("/a//b", "empty segments")
            has(what, fails(server, *command.split(), "-" + flag, value), "-" + flag, cause)
            tested += 1
    check(tested >= 40, "found only %d flags" % tested)


@test("short-forms-values")
def values(w):
    server = w.server().start()
    before = int(time.time())
    server.cli("entry", "create", *WEB, "-x509SVIDTTL", "1h", "-jwtSVIDTTL", "90", "-entryExpiry", "24h")
    web = entry(server)
    same("the entry", (web["parent_id"]["path"], web["x509_svid_ttl"], web["jwt_svid_ttl"]), ("/host/web1", 3600, 90))
    check(before <= int(web["expires_at"]) - 86400 <= time.time(), "the expiry is " + web["expires_at"])
    has("a word", fails(server, "x509", "mint", "-spiffeID", "web"), '-spiffeID "web"', "begins with a slash")
    has("the endpoint", server.cli("federation", "create", "-trustDomain", "b.test", "-bundleEndpointProfile",
                                   "https_spiffe", "-bundleEndpointURL", "https://127.0.0.1:%d" % server.port,
                                   "-endpointSpiffeID", "/spire/server"), "spiffe://b.test/spire/server")

    def file(spiffe_id, parent, ttl):
        return w.write("e.json", json.dumps({"entries": [{
            "spiffe_id": spiffe_id, "parent_id": parent, "x509_svid_ttl": ttl,
            "selectors": [{"type": "unix", "value": "uid:1"}]}]}))
    server.cli("apply", "-set", "s", "-f", file(ID + "/db", ID + "/host/db1", 60))
    server.cli("diff", "-set", "s", "-prune", "-f", file("/db", "db1", "1m"))
    has("-data", server.cli("entry", "create", "-data", file("/c", "c1", "2m")), ID + "/host/c1", ": 120")

    spire = w.dir + "/spire-server"
    os.symlink(os.path.abspath(SERVER), spire)
    for words, text in ((("entry", "create", *WEB), "Error: scheme is missing or invalid\n"),
                        (("entry", "create", "-data", file("/c", "c1", 1)), "scheme is missing"),
                        (("token", "generate", "-ttl", "1h"), "-ttl: parse error"),
                        (("agent", "evict", "-name", "a"), "not defined: -name"),
                        (("entry", "delete", "-spiffeID", ID + "/web"), "Usage of entry delete:\n")):
        has("spire-server", fails(server, *words, binary=spire), text)


def names_and_edits(w, server):
    first = agent_with_alias(w, server, "/host/web1")
    server.cli("entry", "create", *WEB)
    for flag, name in ("-name", "web1"), ("-spiffeID", "/host/web1"), ("-spiffeID", ID + "/host/web1"):
        has("agent show", server.cli("agent", "show", flag, name), first, "Name              : web1\n")
    has("agent list", server.cli("agent", "list"), "Name              : web1\n")
    has("explain", server.cli("explain", "/web", "-agent", "web1", code=None)[1], first)
    has("a reused name", server.cli("agent", "token", "-name", "web1", code=None)[2], "Warning: this name is in use")
    server.cli("agent", "show", "-name", "web1")  # an unused token is no agent
    has("ca rotate", server.cli("ca", "rotate", "-dry-run", code=None)[2], "not connected: web1")
    second = agent_with_alias(w, server, "/host/web1")
    server.cli("agent", "ban", "-spiffeID", first)
    for verb in "evict", "ban":
        has(verb, fails(server, "agent", verb, "-name", "web1"), "2 agents have this name", first, second)
        has(verb, fails(server, "agent", verb, "-name", "web"), '-name "web": no agent has this name')
    server.cli("agent", "evict", "-spiffeID", first[len(ID):])
    server.cli("agent", "evict", "-name", "web1")
    has("the agents", server.cli("agent", "count"), "0 attested")
    server.cli("entry", "edit", "/web", "-hint", "h")
    server.cli("entry", "edit", "/web", "-jwtSVIDIncludeJTI")
    same("the hint", entry(server)["hint"], "h")
    server.cli("entry", "delete", "/web")


@test("short-forms-names")
def names(w):
    names_and_edits(w, recording(w.server().start()))


@test("short-forms-agent", slow=True)
def real_agent(w):
    """A name from an attestor, and the agent's own commands."""
    server = w.server(plugins='NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }' % w.pop_authority())
    agent = w.agent(server.start(), pop=w.pop_certificate("db1"), binary=OUR_AGENT).start()
    for path in "/a", "/b/a":
        has("the parent", server.cli("entry", "create", "-spiffeID", path, "-parentID", "db1", "-selector",
                                     "unix:uid:%d" % os.getuid()), "/spire/agent/x509pop/")

    def ask(*words):
        return run([OUR_AGENT, *words, "-socketPath", agent.sock])
    until("both SVIDs", lambda: "Received 2 svid" in ask("api", "fetch")[1], 40)
    has("x509", ask("api", "fetch", "x509", "-spiffeID", "/b/a")[1], "Received 1 svid", ID + "/b/a")
    same("jwt", claims(ask("api", "fetch", "jwt", "-audience", "x", "-raw", "-spiffeID", "/a")[1])["sub"], ID + "/a")
    same("files", ask("files", "-dir", w.dir + "/out", "-once", "-spiffeID", "/a")[0], 0)
    server.cli("entry", "create", "-node", "-spiffeID", "/dbs", "-selector", "x509pop:subject:cn:db1")
    has("a node alias", server.cli("agent", "show", "-spiffeID", "/dbs"), ": db1\n")
    agent_with_alias(w, server, "/host/db1")
    has("two kinds of names", fails(server, "agent", "ban", "-name", "db1"), "2 agents")
    ops = role_caller(w, server, "ops", "-allow", "agents:write", "-agent", "/spire/agent/")
    has("a hidden alias", ops.error("agent", "ban", "-name", "db1"), "your role cannot read")
    pop = role_caller(w, server, "pop", "-allow", "agents:write,entries:read", "-agent", "/spire/agent/x509pop/",
                      "-path", "/host/")
    has("a hidden agent", pop.error("agent", "ban", "-name", "db1"), "your role cannot read")
    hosts = role_caller(w, server, "hosts", "-allow", "agents:write,entries:read", "-agent", "/spire/agent/",
                        "-path", "/host/")
    agent_with_alias(w, server, "/host/web1")
    server.cli("role", "check", "hosts", "-allow", "agents:write", "-spiffeID", "web1")
    hosts.cli("agent", "evict", "-name", "web1")


@test("entry-edit")
def edit(w):
    server = recording(w.server().start())
    server.cli("entry", "create", *WEB, "-admin", "-dns", "a.test", "-hint", "h", "-disableX509SVIDPrefetch")
    attributes = {"disable_x509_svid_prefetch": True, "jwt_svid_include_jti": True}
    for flags, changed in ((["-x509SVIDTTL", "30m"], {"x509_svid_ttl": 1800}), (["-admin=false"], {"admin": False}),
                           (["-jwtSVIDIncludeJTI"], {"additional_attributes": attributes}),
                           (["-dns", "", "--hint="], {"dns_names": [], "hint": ""})):
        old = entry(server)
        printed = json.loads(server.cli("entry", "edit", "/web", *flags, "-output", "json"))
        same("the entry", entry(server), dict(old, revision_number=str(int(old["revision_number"]) + 1), **changed))
        same("the output", printed, {**entry(server), "trefoil": {"before": old}})
    server.cli("history", "undo", str(json.loads(server.cli("history", "-output", "json"))["changes"][0]["change"]))
    same("the undo", entry(server)["hint"], "h")
    with ThreadPoolExecutor() as pool:
        for n in range(1, 6):
            flags = "-hint", "-x509SVIDTTL", "-jwtSVIDTTL"
            list(pool.map(lambda flag: server.cli("entry", "edit", "/web", flag, str(n)), flags))
            web = entry(server)
            same("concurrent edits", (web["hint"], web["x509_svid_ttl"], web["jwt_svid_ttl"]), (str(n), n, n))
    for words, text in (("edit /web", "nothing to change"), ("edit -spiffeID /web -hint x", "as the argument"),
                        ("edit /web -parentID=", "cannot be empty"), ("edit /none -hint x", "found no entry"),
                        ("edit /web -dns a..b -output json", "DNS name"), ("delete /web /db", "unexpected"),
                        ("delete /web -entryID x", "either"), ("edit /web /db -hint x", "unexpected")):
        has(words, fails(server, "entry", *words.split()), text)

    team = role_caller(w, server, "team", "-allow", "entries:write", "-path", "/web", "-parent", "/host/",
                       "-dns", "a.test")
    has("a role", team.cli("entry", "edit", "/web", "-parentID", "web2"), "/host/web1", "/host/web2")
    for flags in ["-admin"], ["-spiffeID", "/db"], ["-admin", "-jwtSVIDIncludeJTI=false"]:
        has("beyond the role", team.error("entry", "edit", "/web", *flags), "team")
    team.cli("entry", "create", *WEB, "-entryID", "set.s.web")
    for words in ("edit", "/web", "-hint", "x"), ("delete", "/web"):
        has("several matches", fails(server, "entry", *words), "2 entries", "nothing was changed")
    has("a set", server.cli("entry", "edit", "-entryID", "set.s.web", "-hint", "x", code=None)[2], 'the set "s"')
    has("a second object", fails(server, "entry", "delete", "-entryID", "set.s.web", "/db"), "unexpected argument")
    server.cli("entry", "delete", "-entryID", "set.s.web")
    has("the deletion", team.cli("entry", "delete", "/web"), web["id"], "successfully\n")
    server.cli("entry", "create", *WEB, "-entryID", "registrar.x")
    has("the registrar", fails(server, "entry", "edit", "/web", "-hint", "x"), "the registrar owns")


@test("export-yaml")
def export_yaml(w):
    server = recording(w.server().start())

    def export(*flags):
        return w.write("out.yaml", server.cli("export", "entries", "-output", "yaml", *flags))
    server.cli("diff", "-set", "s", "-f", export())
    server.cli("bundle", "set", "-id", "b.test", stdin=server.cli("bundle", "show"))
    texts = ["no", "1e3", "~", " a: b #c ", "\"'\\", "a\n---\nb\r\n", "*a &b !c {d} [e], %s", "x " * 400,
             "".join(map(chr, range(1, 256))), "\u2028\u2029\ufeff\ufffd\ufffe\u202e\U0001f600\U0010ffff"]
    fields = [{}, {"entryExpiry": 4000000000}, {"additional_attributes": {"jwt_svid_include_jti": True}},
              {"admin": True, "downstream": True, "store_svid": True, "x509_svid_ttl": 7200, "jwt_svid_ttl": 61,
               "dns_names": ["z.test", "*.a.test"], "federates_with": ["b.test"]}]
    entries = [dict(more, spiffe_id="/ns/web", parent_id="/p%d" % i, hint=text,
                    selectors=[{"type": "t", "value": text}, {"type": "t", "value": "a"}])
               for text in texts for i, more in enumerate(fields)]
    entries[0]["entry_id"] = "007"
    server.cli("entry", "create", "-data", "-", stdin=json.dumps({"entries": entries}))

    def contents():
        return sorted(json.dumps(dict(e, entry_id="")) for e in json.loads(server.cli("export", "entries"))["entries"])
    before = contents()
    has("the YAML", server.cli("export", "entries", "-output", "yaml"), 'name: "web-', "  x509SVIDTTL: 2h\n")
    server.cli("apply", "-set", "s", "-adopt", "-f", export("-unmanaged"))
    same("the adopted entries", contents(), before)
    for flags in (), ("-set", "s"):
        has("diff", server.cli("diff", "-set", "s", "-prune", "-f", export(*flags)), "No differences, unchanged 40")
