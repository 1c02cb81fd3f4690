# SPDX-License-Identifier: Apache-2.0
"""A trust domain moves here from stock SPIRE, and back: what is in its datastore, and what is refused. t_takeover_live.py has the other numbers."""
from key_types import ML_DSA_CAS, ML_DSA_JWT_SPKI
from spire import *
from spire import refused, takes_over
from terminal import Terminal

COUNTS = {"entries": 8, "agents": 4, "banned": 1, "expired": 0, "renewed": 1, "bundles": 3, "relationships": 3, "join_tokens": 2}


def counts(s, *flags, **more):
    report = json.loads(s.command("import", "-output", "json", *flags, **more))
    return {name: report[name] for name in COUNTS}


def knows_its_agents(s):
    same("agents that are answered", {name: s.accepts(who) for name, who in s.callers.items()}, {"plain": True, "renewed": True, "banned": False})


@takes_over("01-sqlite")
def sqlite(w):
    s = filled(w)
    content = s.content()
    same("beside the running server", counts(s, "-check"), COUNTS)
    s.stop()
    before = tree(s.data)
    has("-check", s.command("import", "-check"), "schema 25, last used by 1.15.5", "1 expired join token",
        "stay valid for at least 6 min", "without -check")
    same("files after -check", tree(s.data), before)
    has("the report", s.move(), content["LocalAuthority.GetX509AuthorityState"]["active"]["authority_id"], "Imported")
    s.tells(content)
    knows_its_agents(s)
    check("Found a SPIRE datastore that has not been imported" not in s.log(), "the start warns of the datastore")
    s.rotate("x509")
    s.stop()
    after = tree(s.data)
    same("SPIRE's files", {name: after[name] for name in after if name.startswith(("datastore", "keys.json."))},
         {**{name: before[name] for name in before if name.startswith("datastore")}, "keys.json.spire": before["keys.json"]})
    has("once more", s.command("import"), "imported from " + s.datastore)
    same("files then", tree(s.data), after)


@takes_over("01-other-schemas")
def other_schemas(w):
    """Columns of later servers; rows that old faults have left."""
    s = filled(w)
    s.stop()
    s.sql("""UPDATE migrations SET version = 27, code_version = '1.17.0';
        ALTER TABLE ca_journals ADD journal_id varchar(255); ALTER TABLE registered_entries ADD wit_svid_ttl integer;
        UPDATE ca_journals SET journal_id = 'a'; UPDATE registered_entries SET wit_svid_ttl = entry_id = 'every';
        UPDATE attested_node_entries SET agent_version = '1.15.1'; ALTER TABLE registered_entries ADD colour text;
        UPDATE registered_entries SET additional_attributes = x'1001', hint = NULL, created_at = '2020-01-01 01:00:00.5+01:00' WHERE entry_id = 'admin';
        UPDATE registered_entries SET spiffe_id = 'spiffe://other.test/a' WHERE entry_id = 'below'; DELETE FROM registered_entries WHERE entry_id = 'store'""")
    has("the report", s.move(), "schema 27", "does not support: registered_entries.colour\n",
        "2 selectors without an entry", "1 entry (malformed or of another trust domain)", "below", "1 WIT-SVID TTL")
    has("the entry", s.cli("entry", "show", "-entryID", "admin", "-output", "json"), '"jwt_svid_include_jti":true', '"created_at":"1577836801"')
    has("agents", s.cli("agent", "list", "-output", "json"), "1.15.1")
    s.stop()
    has("the rollback", s.command("export", "-to", w.dir + "/back"), "Before 1.15", "IncludeJTI settings of 1 entry")

    s.forget()
    s.sql("""UPDATE migrations SET version = 23; ALTER TABLE attested_node_entries DROP agent_version;
        ALTER TABLE registered_entries DROP additional_attributes; ALTER TABLE registered_entries DROP wit_svid_ttl;
        ALTER TABLE ca_journals DROP journal_id""")
    has("the oldest schema", s.command("import", "-check"), "schema 23", "entries 6, agents 4")


@takes_over("01-wit-keys")
def wit_keys(w):
    s = Host(w)
    s.edit("experimental {", 'experimental { feature_flags = ["wit-svid"]')
    s.start(60).stop()
    s.edit(r"feature_flags = \S+", "")
    has("the report", s.move(), "1 WIT key; Trefoil does not issue WIT-SVIDs")
    same("the WIT keys", s.call("Bundle.GetBundle").get("wit_authorities", []), [])


@takes_over("01-ml-dsa")
def ml_dsa(w):
    """SPIRE 1.16.1 can sign with ML-DSA. Such a key is in the key file, or only in the journal of another server."""
    s = Host(w).start(60)
    s.stop()
    with open(s.data + "/keys.json") as f:
        keys = json.load(f)
    keys["keys"]["x509-CA-B"] = base64.b64encode(
        bytes.fromhex("3034020100300b060960864801650304031104228020") + bytes(32)).decode()
    refused(s, ["-keys", w.write("keys.json", json.dumps(keys))], "x509-CA-B", "Trefoil does not sign with ML-DSA")

    def field(number, data):
        return bytes([number << 3 | 2, len(data) & 127 | 128, len(data) >> 7]) + data
    for journal in (field(1, field(3, base64.b64decode(ML_DSA_CAS[0]["x5c"][0])) + b"\x28\x03"),  # active
                    field(2, field(5, ML_DSA_JWT_SPKI) + b"\x30\x02\x18\xff\xff\xff\xff\x7f")):  # prepared
        s.sql("REPLACE INTO ca_journals(id, data) VALUES(9, x'%s')" % journal.hex())
        refused(s, [], "Trefoil does not sign with ML-DSA", "set ca_key_type")


def from_dumps(w, db, advice):
    s = filled(w, db=db)
    content = s.content()
    s.stop()
    told = s.command("import", code=1)
    has("without a dump", told, "-dump", advice % db.port)
    check("secret" not in told, "the password is shown")
    for flags in db.forms:
        s.move("-dump", db.dump(*flags))
        s.tells(content)
        knows_its_agents(s)
        s.stop()
        s.forget()
    same("objects of other applications", db.run(db.other_objects)[::2], (0, ""))
    for flags in db.more_forms:
        s.move("-dump", db.dump(*flags))
        s.tells(content)
        s.stop()
        s.forget()
    with open(db.dump(*db.forms[0]), newline="") as f:
        text = f.read()
    same("by a pipe", counts(s, "-check", "-dump", "-", stdin="\ufeff" + text), COUNTS)
    refused(s, ["-dump", w.write("cut.sql", text[:text.rindex("INSERT INTO")])], "the dump is truncated")
    refused(s, ["-dump", w.write("twice.sql", text + text)], "duplicate row in table")


@takes_over("02-sqlite-dump")
def from_sqlite_dump(w):
    s = filled(w)
    content = s.content()
    s.stop()
    db = sqlite3.connect(s.datastore)
    dump = w.write("spire.sql", "\n".join(db.iterdump()).encode(), "wb")
    db.close()
    s.move("-dump", dump)
    s.tells(content)


@takes_over("02-postgres")
def from_postgres(w):
    from_dumps(w, Postgres(w), "pg_dump --data-only --column-inserts -h 127.0.0.1 -p %d -U spire spire >")


@takes_over("02-mysql")
def from_mysql(w):
    from_dumps(w, Mysql(w), "--single-transaction -p -h 127.0.0.1 -P %d -u spire spire >")


def attests(w, s, token):
    try:
        return bool(w.attest(s, "new", token))
    except Fail as e:
        has("why not", str(e), "join token")
        return False


@takes_over("07-tokens")
def tokens(w):
    s = filled(w)
    s.move()
    same("who attests", {name: [attests(w, s, token) for _ in range(2)] for name, token in s.tokens.items()},
         {"expired": [False, False], "plain": [True, False], "alias": [True, False]})


@takes_over("12-killed", 400)
def killed(w):
    """At each write, sync and rename (tests/crash/points.c)."""
    if SANITIZED:
        raise Skip("the points are loaded before a sanitizer")
    s = filled(w)
    content, points = s.content(), w.dir + "/points.so"
    s.stop()
    tool("cc", "-D_GNU_SOURCE", "-U_FORTIFY_SOURCE", "-shared", "-fPIC", "-o", points, ROOT + "/tests/crash/points.c", "-ldl")
    env = dict(os.environ, LD_PRELOAD=points, CRASH_DIR=s.data, CRASH_FIRED=w.dir + "/fired")
    s.command("import", env=dict(env, CRASH_TRACE=w.dir + "/trace"))
    calls = [call for call in open(w.dir + "/trace").read().splitlines() if call.split()[0] not in ("step", "exec", "prepare")]
    tried, s.argv[0] = [(call, calls[:at + 1].count(call)) for at, call in enumerate(calls) if calls[:at].count(call) < 2 or call not in calls[at + 1:]], SERVER
    kills = 0
    for call, n in tried:
        s.forget()
        s.remove("keys.json.*")
        point = "%s %d %s" % (call, n, "half" if call.startswith("write") else "kill")
        kills += run([SERVER, "import", "spire", "-config", s.conf], env=dict(env, CRASH_POINT=point))[0] == -signal.SIGKILL  # not each run has each
        if os.path.exists(s.data + "/node/unfinished"):
            has("a start after %s %d" % (call, n), "".join(run(s.argv)[1:]), "`import spire` again")
        s.move()
        s.tells(content)
        s.kill()
    check(kills > 60, "few points: %r" % tried)
    w.note = "%d points" % kills


@takes_over("13-refused")
def refusals(w):
    s = filled(w)
    refused(s, [], s.sock, "stop it and all other servers")
    s.edit("api.sock", "other.sock")
    refused(s, [], s.datastore, "stop it and all other servers")
    s.edit("other.sock", "api.sock")
    s.stop()
    s.sql("PRAGMA wal_checkpoint")
    whole = open(s.datastore, "rb").read()
    for name in "other.test", "web.test":  # it has the bundle of the second one
        s.edit(TD, name)
        refused(s, [], name, TD)
        s.edit(name, TD)
    for script, *phrases in (("UPDATE migrations SET version = 22; DROP TABLE ca_journals", "schema version 22",
                              "1.8, 1.9 or 1.10"),
                             ("UPDATE migrations SET version = 30; ALTER TABLE join_tokens DROP expiry",
                              "schema version 30", "join_tokens.expiry"),
                             ("UPDATE bundles SET data = substr(data, 1, 200) WHERE id = 2", "damaged", "web.test"),
                             ("UPDATE ca_journals SET data = x'0a05'", "damaged", "ca_journals"),
                             ("UPDATE selectors SET value = CAST(x'ff' AS text) WHERE id = 1", "damaged", "UTF-8"),
                             ("UPDATE attested_node_entries SET expires_at = 'soon'", "damaged", "expires_at"),
                             ("DELETE FROM ca_journals", "no row in ca_journals", "-publish")):
        s.sql(script)
        refused(s, [], *phrases)
        w.write(s.datastore, whole, "wb")
    for content, phrase in (whole[:len(whole) // 2],
                            "damaged"), (b"-- a dump\n" * 100, "not an SQLite database"), (b"", s.datastore + "-wal"):
        w.write(s.datastore, content, "wb")
        refused(s, [], s.datastore, phrase)
    w.write(s.datastore, whole, "wb")
    os.rename(s.data + "/keys.json", w.dir + "/elsewhere.json")
    refused(s, [], "no keys in %s/keys.json" % s.data)
    refused(s, ["-publish"], s.sock)
    has("all the same", s.command("import", "-check", "-without-keys"), "Cannot go on")

    shutil.copy(w.dir + "/elsewhere.json", s.data + "/keys.json")
    s.runs(SERVER).stop()  # a start by mistake leaves SPIRE's keys alone
    has("its log", s.log(), "Found a SPIRE datastore that has not been imported")
    refused(s, ["-keys", w.dir + "/elsewhere.json"], "already contains server data")
    subprocess.run(s.command("import", code=1).split("aside: ")[1], shell=True, cwd=w.dir, check=True)
    s.command("import", "-check")
    os.unlink(s.data + "/keys.json")
    s.move("-keys", w.dir + "/elsewhere.json")
    knows_its_agents(s)
    refused(s, ["-to", w.dir + "/back"], "in use", verb="export")
    s.stop()
    refused(s, [], s.datastore, "exists", verb="export")
    refused(s, ["-to", w.write("back-wal", "")[:-4]], "back-wal", verb="export")
    same("what is left", glob.glob(w.dir + "/back*"), [w.dir + "/back-wal"])


@takes_over("14-killed-database")
def killed_database(w):
    """All is in the WAL, and who imports may write nothing beside it."""
    if os.getuid() != 0:
        raise Skip("needs root, for another user")
    s = filled(w)
    s.kill()
    os.mkdir(w.dir + "/new")
    shutil.chown(w.dir + "/new", "nobody")
    program = shutil.copy(SERVER, w.dir)
    tool("chmod", "-R", "a+rX", w.dir)
    os.rename(s.data + "/keys.json", w.dir + "/keys.json")
    s.edit(s.data + "/keys.json", w.dir + "/new/keys.json")

    def as_nobody():
        before = tree(s.data)
        tool("find", w.dir + "/new", "-mindepth", "1", "-delete")
        done = run(["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", program, "import", "spire", "-config", s.conf, "-dataDir", w.dir + "/new", "-keys", w.dir + "/keys.json"])
        check(tree(s.data) == before, "SPIRE's files have changed")
        return done[1] + done[2]
    os.unlink(s.sock)
    for _ in range(2):
        has("the report", as_nobody(), "entries 8, agents 4", "Imported")
        before = tree(s.data)
        same("as root", counts(s, "-check", "-keys", w.dir + "/keys.json"), COUNTS)
        check(tree(s.data) == before, "root has changed SPIRE's files")
        s.remove("*-shm")
    os.chmod(s.datastore + "-wal", 0o600)
    has("unreadable", as_nobody(), s.datastore + "-wal", "Permission denied")
    s.remove("*-wal")
    has("without it", as_nobody(), "Error: ", s.datastore + "-wal")


MANY = """CREATE TEMP TABLE n AS WITH RECURSIVE n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n LIMIT 100000)
        SELECT i, datetime() || '.123456789+00:00' t, 'spiffe://example.org/spire/agent/x509pop/' || (i % 10000) agent FROM n;
    INSERT INTO registered_entries(id, created_at, updated_at, entry_id, spiffe_id, parent_id)
        SELECT i, t, t, lower(hex(randomblob(18))), 'spiffe://example.org/ns/production/sa/service-' || i, agent FROM n;
    INSERT INTO selectors(created_at, updated_at, registered_entry_id, type, value) SELECT t, t, i, 'k8s', column1 || hex(randomblob(18)) FROM n, (VALUES('pod-uid:'), ('sa:'));
    INSERT INTO dns_names(created_at, updated_at, registered_entry_id, value) SELECT t, t, i, 'service-' || i || '.example' FROM n;
    INSERT INTO attested_node_entries(created_at, updated_at, spiffe_id, data_type, serial_number, expires_at, can_reattest)
        SELECT t, t, agent, 'x509pop', i, datetime('now', '1 hour') || '+00:00', 1 FROM n LIMIT 10000;
    INSERT INTO node_resolver_map_entries(spiffe_id, type, value) SELECT spiffe_id, 'x509pop', column1 || id FROM attested_node_entries, (VALUES('a:'), ('b:'), ('c:'))"""


@takes_over("15-many", 400, soak=True)
def many(w):
    s, notes = Host(w).start(60), []
    s.stop()
    s.sql(MANY)
    for flags in [], ["-dump", w.dir + "/many.sql"]:
        began = time.monotonic()
        terminal = Terminal(s, "import", "spire", "-config", s.conf, *flags)
        peak = 0
        while terminal.read() is not None and terminal.child.poll() is None:
            peak = max([peak] + [int(kib) >> 10 for kib in re.findall(r"VmHWM:\s*(\d+)", open("/proc/%d/status" % terminal.child.pid).read())])
            time.sleep(0.02)
        notes.append("%s %.1f s, %d MiB" % ("a dump" if flags else "sqlite3", time.monotonic() - began, peak))
        has("the terminal", terminal.ends(0), " of 110000 entries and agents")
        check(SANITIZED or peak < 200, notes[-1])
        s.runs(SERVER)
        same("counts", (s.call("Entry.CountEntries"), s.call("Agent.CountAgents")), ({"count": 100000}, {"count": 10000}))
        s.stop()
        if not flags:  # what the way back prints is a dump, but for these
            rows = re.sub(r"x'(\w+)'", r"0x\1", re.sub(r"(?m)^DELETE .*", "", s.command("export", "-sql", "mysql", seconds=200)))
            w.write("many.sql", rows + "INSERT INTO migrations (id, created_at, updated_at, version, code_version) VALUES (1, NULL, NULL, 23, '');")
        s.forget()
    w.note = "; ".join(notes)


@takes_over("16-attestor")
def attestor(w):
    s = filled(w)
    s.stop()
    s.sql("""UPDATE attested_node_entries SET data_type = 'aws_iid' WHERE NOT can_reattest;
        UPDATE attested_node_entries SET data_type = 'k8s_psat', updated_at = '2090-01-01 12:00:10+00:00', expires_at = '2090-01-01 13:00:00+00:00' WHERE can_reattest""")
    for flags in ["-check"], []:
        refused(s, flags, "1 agent attested by k8s_psat", "2090-01-01T12:30:00Z", "-without-attestors")
    s.edit('"join_token"', '"azure_imds"')
    refused(s, ["-check", "-without-attestors"], "entries 8", "would not start", "azure_imds", "docs/use/plugins.md")
    s.edit('"azure_imds"', '"join_token"')
    check("aws_iid" not in s.move("-without-attestors"), "agents that only renew need no attestor")
    check(s.accepts(s.renew(s.callers["plain"], "later")), "and go on")


def and_back(w, db=None):
    s = filled(w, db=db)
    s.move()
    s.rotate("x509")
    s.prepare("jwt")
    for n in range(20):  # beyond the database's sequences
        create_entry(s, "ours/%d" % n, ID + "/host", "a:b")
    s.callers["plain"] = s.renew(s.callers["plain"], "later")
    content = s.content()
    s.stop()
    has("the report", s.command("export", "-to", w.dir + "/trial"), "entries 28, agents 4", "join tokens 1",
        "1 unused join token (only hashes are stored)")
    for agent in content["Agent.ListAgents"]["agents"]:
        agent.pop("agent_version", None)
    s.move_back().tells(content)
    has("the entry", s.stock_cli("entry", "show", "-entryID", "store", "-output", "json"), 'include_jti":true')
    knows_its_agents(s)
    create_entry(s, "again", ID + "/host", "a:b", more=["-dns", "a.example", "-federatesWith", "spiffe://web.test"])
    same("tokens", [attests(w, s, token) for token in (s.token(), s.tokens["alias"], s.tokens["plain"])], [True, True, False])
    s.prepare("x509")
    content = s.content()
    s.forget()
    s.move()
    s.tells(content)
    if db:  # the export also suits a database of SPIRE 1.14
        s.stop()
        same("an older schema", db.run("ALTER TABLE registered_entries DROP additional_attributes;" +
                                       s.command("export", "-sql", db.kind)), (0, "", ""))


@takes_over("17-back-sqlite")
def back_sqlite(w):
    and_back(w)


@takes_over("17-back-postgres")
def back_postgres(w):
    and_back(w, Postgres(w))


@takes_over("17-back-mysql")
def back_mysql(w):
    and_back(w, Mysql(w))


@takes_over("18-bad-dumps")
def bad_dumps(w):
    s, into = Host(w), "INSERT INTO public.join_tokens (id, created_at, updated_at, token, expiry) "
    made = w.dir + "/made"
    for text, phrase in (("ATTACH '%s' AS a; CREATE TABLE a.t(x);" % made, "line 1: expected INSERT or COPY"),
                         ("\n\nVACUUM INTO '%s';" % made, "line 3"),
                         ("DELETE FROM bundles;", "INSERT or COPY"),
                         ("\\! touch %s\nSELECT writefile('%s', '');" % (made, made),
                          'no rows in the table "migrations"'),
                         (into + "SELECT 1, 2, 3, 4, 5;", "expected VALUES"),
                         (into + "VALUES (1, NULL, NULL, hex(randomblob(9)), 1);", "join_tokens.token"),
                         (into + "VALUES (1, NULL, NULL, 'a', 1 + 1);", "expected ):"),
                         (into + "VALUES (1, NULL, NULL, 'a", "the dump is truncated"),
                         (into + "VALUES (1, NULL, NULL, 'a', 1)", "the dump is truncated"),
                         ("INSERT INTO `bundles` VALUES (1);", "--complete-insert"),
                         ("INSERT INTO bundles (id) VALUES (1);", "lacks the column bundles.created_at"),
                         ("/* ", "the dump is truncated"), ("", "it is empty"), ("PGDMP\1", "plain-text output"),
                         (into.replace("INSERT INTO", "COPY") + "FROM stdin;\n1\t\\N\n\\.\n", "a value for each column"),
                         (into + "VALUES (1, NULL, NULL, '" + "a" * 100_000_000, "longer than"),
                         ("SET " + "abcdefghi " * 10_000_000, "the dump is truncated")):
        refused(s, ["-dump", w.write("bad.sql", text)], "bad.sql", phrase)
    garbled = into + "VALUES (1, NULL, NULL, '%s', 1);" % "Zo\u00eb".encode().decode("cp437")
    refused(s, ["-dump", w.write("bad.sql", garbled.encode("utf-16"), "wb")], "not UTF-8")
    os.mkdir(w.dir + "/archive")
    refused(s, ["-dump", os.path.dirname(w.write("archive/toc.dat", "PGDMP"))], "pg_restore -f -")
    refused(s, ["-dump", w.dir], "is a directory")
    check(not os.path.exists(made), "a statement was run")
