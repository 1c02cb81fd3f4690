# SPDX-License-Identifier: Apache-2.0
"""A slip on the command line never does more than was meant."""
import concurrent.futures
import json
import os
import re
import shlex

from cluster import Cluster
from lib import OUR_AGENT, OWN_UID, SERVER, TD, check, create_entry, has, run, same, test, tool
from offline_root import openssl_ca
from rotations import ids

# The parser stops at this flag, after it has looked for slips. So no command of the walk runs.
STOP, STOPPED = "-no-such-flag", "flag provided but not defined: -no-such-flag"
CONNECTION = "socketPath instance context server svid key bundle workloadSocket".split()
PROSE = "note", "hint", "reload", "prepare"
NODE = "name address knownMembers config dataDir"
ENTRY = "spiffeID parentID dns federatesWith entryID data"
FEDERATION = ("trustDomain bundleEndpointURL bundleEndpointProfile endpointSpiffeID trustDomainBundlePath "
              "trustDomainBundleFormat data")

# Everything that is not listed here must be refused. Before you add to these lists, read struct flag_set.
ONLY_READS = {
    "agent count", "agent list", "agent refusals", "agent show", "bundle list", "bundle show", "diff", "doctor",
    "drill restore", "entry count", "entry show", "explain", "export entries", "federation export",
    "federation show", "history", "history diff", "history show", "holders", "role show", "snapshot inspect",
    "snapshot list", "validate", "api fetch", "api fetch jwt", "api fetch x509", "api validate jwt",
}
LENIENT = {
    "agent token": "name spiffeID address", "bench": "load agentAddress", "bundle set": "format path",
    "drill failover": "report", "entry create": ENTRY, "entry update": ENTRY,
    "entry edit": "spiffeID parentID entryID", "federation create": FEDERATION, "federation update": FEDERATION,
    "federation refresh": "id", "import spire": "config dump keys", "join": NODE,
    "init": NODE + " trustDomain identity keys cluster region endpoint", "jwt mint": "spiffeID audience",
    "x509 mint": "spiffeID dns", "logger set": "level", "login": "name", "login token": "address",
    "reload": "config", "restart": "config", "snapshot backup": "name", "snapshot restore": "identity keys as",
    "snapshot schedule": "identity interval region endpoint", "token generate": "spiffeID",
    "upstreamauthority init": "intermediateTTL rootTTL keyType trustDomain",
    "upstreamauthority renew": "intermediateTTL keyType trustDomain rootCert rootKey",
    "run": "bindAddress config dataDir logFile logFormat logLevel trustDomain join joinToken joinTokenFile "
           "rebootstrapDelay rebootstrapMode serverAddress socketPath trustBundle trustBundleFormat trustBundleUrl",
    "enroll": "dataDir socketPath", "files": "dir group jwt signal socketPath spiffeID", "export spire": "config",
}
LAST_WINS = {"jwt mint": "write", "x509 mint": "write", "login token": "name", "enroll": "config",
             "init": "bindAddress upstream restore", "join": "bindAddress", "reset": "config dataDir",
             "import spire": "dataDir", "settings import": "config", "snapshot schedule": "name"}
MAY_BE_EMPTY = {"apply": "className", "diff": "className", "bundle delete": "mode", "entry create": "entryID",
                "entry edit": "dns federatesWith"}


def commands():
    """-> (program, words, usage, {flag: type}) for each command of both programs that has flags"""
    for program in SERVER, OUR_AGENT:
        for words in re.findall(r"^## trefoil(?:-agent)? (.*)$", tool(program, "manual", "markdown"), re.M):
            text = run([program, *words.split(), "-help-all"])[2]
            usage = re.search(r"^Usage: \S+ %s(.*)$" % words, text, re.M)
            if usage and "[flags]" in usage[1]:
                yield program, words, usage[1], dict(re.findall(r"^  -([\w-]+) ?(\w*)$", text, re.M))


def listed(table, words, flag):
    return flag in table.get(words, "").split()


def slips_of_flag(words, flag, kind, other):
    """-> (arguments, expected text, whether the parser carries on)"""
    name = "-" + flag
    if kind == "":
        yield [name, "false"], "takes a value only as in %s=false" % name, False
        yield [name, "true"], "unexpected argument", False
        yield ["\u2013" + flag], "not a hyphen", False
        return
    yield [name, "-" + other], "%s has no value" % name, False
    yield [name, "-dry-run"], name + " has no value", False
    if kind == "duration":
        yield [name, "-5m"], "must not be negative", False
    if kind not in ("string", "value") or flag == "output":
        return
    lenient = words in ONLY_READS or listed(LENIENT, words, flag) or flag in CONNECTION or flag in PROSE
    if listed(MAY_BE_EMPTY, words, flag) or (flag in PROSE and words not in ONLY_READS):
        yield [name, ""], STOPPED, None
    else:
        yield [name, ""], "the value of %s is empty" % name, lenient and flag != "context" and (
            words in ONLY_READS or flag not in CONNECTION or listed(LENIENT, words, flag))
    if kind == "string":
        yield [name, "a", name + "=b"], name + " is given twice", lenient or listed(LAST_WINS, words, flag)
        yield [name, "a", name, "a"], STOPPED, None


def slips(words, usage, flags, seen):
    if "..." not in usage.split("--")[0] and "TOKEN" not in usage:
        yield ["/a", "/b", "/c"], "nknown command|unexpected argument", False
    for flag, kind in flags.items():
        is_common = flag in CONNECTION or flag in ("timeout", "output", "note")
        if not is_common or seen.setdefault(flag, words) == words or words == "entry delete":
            yield from slips_of_flag(words, flag, kind, next(iter(flags)))


def fault_of(case):
    argv, (_, expected, carries_on) = case
    status, out, err = run(argv)
    warns = re.search("^Warning: .*(%s)" % expected, err, re.M)
    if carries_on is None:
        is_right = err.startswith(STOPPED) or "invalid value" in err.splitlines()[0]
    elif carries_on:
        is_right = warns
    else:
        is_right = not warns and re.search(expected, err) and STOPPED not in err
    return None if is_right and status == 1 and out == "" else "%s: %s" % (shlex.join(argv[1:]), err.strip())


@test("slips-every-flag", limit=300, slow=True)
def every_flag(w):
    """Tries each kind of slip on every command and flag, so that a new one is covered too."""
    seen, table = {}, list(commands())
    check(len(table) > 120, "only %d commands" % len(table))
    cases = [([program, *words.split(), *slip[0], STOP], slip)
             for program, words, usage, flags in table for slip in slips(words, usage, flags, seen)]
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        same("wrong results", [fault for fault in pool.map(fault_of, cases) if fault], [])
    for rules in LENIENT, LAST_WINS, MAY_BE_EMPTY:
        for words, names in rules.items():
            known = {flag for _, other, _, flags in table if other == words for flag in flags}
            same("unknown flags of " + words, set(names.split()) - known, set())


def refusal(server, *args):
    status, out, err = server.cli(*args, code=None)
    same(shlex.join(args), (status, out), (1, ""))
    return err


def follow(error):
    """Runs the corrected line."""
    line = re.search(r"^Did you mean:\n  trefoil (.*)$", error, re.M)
    check(line, "no corrected line in: " + error)
    return tool(SERVER, *shlex.split(line[1]))


def entries(server):
    return json.loads(server.cli("entry", "show", "-output", "json"))["entries"]


@test("slips-corrected")
def corrected(w):
    """A refusal changes nothing, and the corrected line does what was meant."""
    s = w.server().start()
    error = refusal(s, "entry", "create", "-spiffeID", "/web", "-parentID", "/host", "-admin", "false", "-hint",
                    "night", "job", "-selector", "unix:uid:1", "unix:gid:2", "\u2013downstream")
    same("the entries", entries(s), [])
    follow(error)
    entry, = entries(s)
    same("the entry", (entry["admin"], entry["downstream"], entry["hint"], len(entry["selectors"])),
         (False, True, "night job", 2))

    before = ids(s)
    has("the plan", follow(refusal(s, "ca", "rotate", "-yes", "\u2014dry-run")), "Plan for")
    for args in ["ca", "rotate", "-note", "-dry-run"], ["ca", "rotate", "-yes", "-emergency", "false"]:
        refusal(s, *args)
    same("the authorities", ids(s), before)
    for args in (["login", "token", "-name", "bob", "smith", "-role", "reader"],
                 ["entry", "delete", "/web", "-note", "-dry-run"], ["x509", "mint", "-spiffeID", "/a", "-write", ""],
                 ["agent", "token", "-address", "a:1", "web1"], ["agent", "list", "-banned", "True"],
                 ["agent", "token", "new", "-name", "web1"]):
        check("Did you mean" not in refusal(s, *args), "a guess for " + shlex.join(args))
    same("the entries", len(entries(s)), 1)

    token = s.cli("agent", "token", "-name", "web1", "-output", "json")
    token = json.loads(token)["token"]
    for argv in [SERVER, "init", token, "-dry-run"], [OUR_AGENT, "run", "-joinToken", token, "-expandEnv", "false"]:
        status, _, err = run(argv)
        check(status == 1 and token not in err, err)


@test("slips-correct-lines")
def correct_lines(w):
    """Lines that did what they say keep working."""
    s = w.server().start()
    create = "entry", "create", "-parentID", "/host", "-selector", "unix:uid:1"
    for path, more in ("/a", ["-admin", "true"]), ("/b", ["-hint", "", "-entryID", ""]), ("/c", ["-hint", "-blue"]), \
            ("/d", ["-hint=-admin", "-x509SVIDTTL", "60", "-x509SVIDTTL", "90"]):
        same("the warnings for " + path, s.cli(*create, "-spiffeID", path, *more, code=None)[::2], (0, ""))
    same("the entries", [(e["admin"], e["hint"]) for e in entries(s)],
         [(True, ""), (False, ""), (False, "-blue"), (False, "-admin")])
    for args, warning in ((["entry", "count", "-parentID", ""], "the value of -parentID is empty"),
                          (["entry", "count", "-server", "", ""], "ignoring an empty argument"),
                          (["entry", "count", "-hint", "a", "-hint", "-blue"], "-hint is given twice")):
        status, _, err = s.cli(*args, code=None)
        same(shlex.join(args), status, 0)
        has("the warning", err, "Warning: " + warning)
    has("two servers", s.cli("entry", "count", "-context", "prod", code=None)[2], "-socketPath is ignored")


@test("slips-spire-names")
def spire_names(w):
    """Under SPIRE's name, a slip that grants no more does what it does in SPIRE, but causes a warning."""
    s = w.server().start()
    os.symlink(SERVER, w.dir + "/spire-server")
    create = "entry", "create", "-parentID", "spiffe://%s/host" % TD, "-selector", "unix:uid:1", "-spiffeID"
    for args, warning in (([*create, "spiffe://%s/a" % TD, "-admin", "true", "x"], 'the unexpected argument "true"'),
                          ([*create, "spiffe://%s/b" % TD, "-hint", "-admin"], "-hint has no value"),
                          (["x509", "mint", "-spiffeID", "spiffe://%s/a" % TD, "-write", ""], "-write is empty"),
                          (["agent", "purge", "-expiredFor", "-1h"], "is negative"),
                          (["agent", "list", "-banned", "True"], "the filter is ignored")):
        status, _, err = s.cli(*args, binary=w.dir + "/spire-server", code=None)
        same(shlex.join(args), status, 0)
        has("the warning", err, "Warning: ", warning)
    same("the entries", [(e["admin"], e["hint"]) for e in entries(s)], [(True, ""), (False, "-admin")])
    for args in ["entry", "list"], ["agent", "purge", "-dry-run"]:
        same(shlex.join(args), s.cli(*args, binary=w.dir + "/spire-server", code=None)[0], 1)


@test("slips-obvious-forms", slow=True)
def obvious_forms(w):
    s = w.server().start()
    for name in "web", "db":
        create_entry(s, name, "host", OWN_UID)
    token = s.cli("token", "generate", "/host/web1").split()[1]
    agent_id = w.attest(s, "web1", token)[1]
    s.cli("federation", "create", "-trustDomain", "partner.example", "-bundleEndpointProfile", "https_web",
          "-bundleEndpointURL", "https://127.0.0.1:1")
    s.cli("bundle", "set", "partner.example", "-path", openssl_ca(w, "partner")[0])
    web = json.loads(s.cli("entry", "show", "/web", "-output", "json"))["entries"]
    same("entry show /web", [e["spiffe_id"]["path"] for e in web], ["/web"])
    for typed, meant in (
        ("entry list", "entry show"), ("entry show " + web[0]["id"], "entry show -spiffeID /web"),
        ("entry count /web", "entry count -spiffeID /web"), ("agent show", "agent list"),
        ("agent show -banned true", "agent list -banned true"), ("agent list web1", "agent show -name web1"),
        ("federation show", "federation list"), ("role list", "role show"), ("history list", "history"),
        ("history show", "history"), ("history /web", "history -spiffeID /web"),
        ("federation list partner.example", "federation show -trustDomain partner.example"),
        ("bundle show partner.example", "bundle list -id partner.example"), ("login show", "login list"),
        ("localauthority x509 list", "localauthority x509 show"), ("agent purge -dry-run", "agent purge -dryRun"),
        ("ca rotate jwt -dryRun", "ca rotate -kind jwt -dry-run"),
    ):
        same(typed, s.cli(*typed.split()), s.cli(*meant.split()))
    for words in "ca show", "holders list", "holders show /web":
        s.cli(*words.split())
    has("validate", tool(SERVER, "validate", s.conf), "is valid")

    s.cli("entry", "edit", web[0]["id"], "-hint", "blue")
    s.cli("entry", "delete", web[0]["id"])
    s.cli("agent", "ban", "web1")
    has("the banned agents", s.cli("agent", "list", "-banned", "true"), agent_id)
    s.cli("federation", "delete", "partner.example")
    s.cli("bundle", "delete", "partner.example")
    has("federation list", s.cli("federation", "list"), "Found 0")
    has("entry count", s.cli("entry", "count", "/web"), "0 registration entries")


@test("slips-cluster-leave", slow=True)
def cluster_leave(w):
    c = Cluster(w)
    n1, n2, n3 = c.nodes
    error = refusal(n1, "cluster", "leave", "n3")
    has("the refusal", error, "would remove n1", "cluster remove n3")
    has("a call that reaches another member", n1.link().call("Cluster.Leave", [{"name": "n3"}])[2], "has reached 'n1'")
    same("the members", [m["name"] for m in n2.status()["members"] if m["role"] != "removed"], ["n1", "n2", "n3"])
    has("its own name", n3.cli("cluster", "leave", "n3"), "n3")


@test("slips-first-help")
def first_help(w):
    for program, want in ((SERVER, ["init", "join", "status", "agent token", "entry create",
                                    "entry show", "explain", "agent refusals", "console"]),
                          (OUR_AGENT, ["enroll", "status", "api fetch", "files"])):
        screen = "\n".join(run([program, "-h"])[2].splitlines()[:24])
        first = screen.split("Where to begin:\n")[1].split("\n\n")[0]
        same("the first commands", re.findall(r"^    (.+?)    ", first, re.M), want)
