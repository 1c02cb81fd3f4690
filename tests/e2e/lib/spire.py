# SPDX-License-Identifier: Apache-2.0
"""Stock SPIRE servers with something of everything in their datastores, the databases below them, and the move of a host to us and back."""
import glob, sqlite3, threading

from lib import *

ID = "spiffe://" + TD
DISK, MEMORY = 'KeyManager "disk" { plugin_data { keys_path = "%(data)s/keys.json" } }', 'KeyManager "memory" { plugin_data {} }'
HOST = """server {
  bind_address = "127.0.0.1" bind_port = "%(port)d" socket_path = "%(home)s/api.sock" trust_domain = "example.org" data_dir = "%(data)s"
  log_level = "DEBUG" ratelimit { attestation = false } experimental { cache_reload_interval = "1s" }
  agent_ttl = "%(ttl)s" default_x509_svid_ttl = "%(ttl)s"
}
plugins {
  DataStore "sql" { plugin_data { database_type = "%(kind)s" connection_string = "%(dsn)s" } }
  %(keys)s
  NodeAttestor "join_token" { plugin_data {} }
  NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%(pop)s" } }
  %(plugins)s
}
"""
ZONE = "Asia/Kolkata"  # of SPIRE's machine: its datastore has it in each time


class Database(Process):
    """Of Debian's package, in the test's folder. Neither runs as root."""

    def __init__(self, w, program):
        if not program:
            raise Skip("no %s (deploy/deps --interop)" % self.kind)
        super().__init__(w, self.kind, [])
        self.home, self.port, self.user = "%s/%s" % (w.dir, self.kind), free_port(), []
        os.mkdir(self.home)
        if os.getuid() == 0:
            os.chmod(w.dir, 0o755)
            shutil.chown(self.home, "nobody")
            self.user = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "--pdeathsig=KILL", "--"]

    def start(self, first, *argv):
        self.argv = self.user + list(argv)
        self.spawn()
        until(self.kind, lambda: run(self.client + first, stdin="CREATE DATABASE spire;")[0] == 0, 60, (lambda: not self.alive(), self.log))

    def run(self, sql):
        return run(self.client + ["spire"], stdin=sql)

    def dump(self, *flags):
        with open(self.world.dir + "/spire.sql", "wb") as f:
            subprocess.run(self.dumper + list(flags) + ["spire"], stdout=f, check=True)
        return f.name


class Postgres(Database):
    kind, forms = "postgres", (["--data-only", "--column-inserts"], [], ["--column-inserts", "--rows-per-insert=3", "--clean", "--create", "--quote-all-identifiers"])
    more_forms = ["--inserts", "--on-conflict-do-nothing"], ["--compress=1", "--disable-triggers", "--data-only"]
    other_objects = """CREATE SCHEMA app; CREATE TABLE app.bundles(a text); INSERT INTO app.bundles VALUES ('x');
        CREATE FUNCTION app.f() RETURNS int LANGUAGE plpgsql AS $$ begin DELETE FROM bundles; return 1; end; $$;"""

    def __init__(self, w):
        folder = os.path.dirname(max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default=""))
        super().__init__(w, folder)
        where = ["-h", "127.0.0.1", "-p", str(self.port), "-U", "spire"]
        self.client, self.dumper = [folder + "/psql", "-Xq", "-v", "ON_ERROR_STOP=1"] + where, [folder + "/pg_dump"] + where
        self.dsn = "dbname=spire user=spire password=secret host=127.0.0.1 port=%d sslmode=disable" % self.port
        tool(*self.user, folder + "/initdb", "-D", self.home + "/data", "-U", "spire", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync")
        self.start(["postgres"], folder + "/postgres", "-D", self.home + "/data", "-p", str(self.port), "-h", "127.0.0.1", "-k", self.home, "-F",
                   "-c", "timezone=" + ZONE, "-c", "dynamic_shared_memory_type=mmap")


class Mysql(Database):
    kind, forms = "mysql", (["--no-create-info", "--complete-insert", "--hex-blob", "--single-transaction"], ["--complete-insert"])
    more_forms = [], ["--hex-blob", "--skip-quote-names", "--replace"], [
        "--compatible=ansi", "--default-character-set=utf8mb4", "--compact"]
    other_objects = """DELIMITER //
        CREATE TRIGGER t BEFORE DELETE ON bundles FOR EACH ROW BEGIN DELETE FROM selectors WHERE type = '*/'; END//"""

    def __init__(self, w):
        program = shutil.which("mariadbd", path="/usr/sbin")
        super().__init__(w, program)
        where = ["--no-defaults", "--socket=%s/socket" % self.home]
        self.client, self.dumper = ["mariadb"] + where, ["mariadb-dump"] + where
        self.dsn = "spire:secret@tcp(127.0.0.1:%d)/spire?parseTime=true&loc=%s" % (self.port, ZONE.replace("/", "%2F"))
        self.start([], program, *where, "--datadir=" + self.home, "--tmpdir=" + self.home, "--port=%d" % self.port, "--bind-address=127.0.0.1", "--skip-grant-tables",
                   "--innodb-log-file-size=8M")


class Moves:
    """For a Server whose program is stock SPIRE at first. Whichever runs has the same file, and the same log."""
    db = None

    @property
    def datastore(self):
        return self.data + "/datastore.sqlite3"

    def command(self, verb, *flags, code=0, **more):
        """import or export -> standard output; with another code than 0, and standard error"""
        status, out, err = run([SERVER, verb, "spire", "-config", self.conf, *flags], **more)
        same("%s %s: %s%s: exit status" % (verb, " ".join(flags), out[-2000:], err), status, code)
        check("Sanitizer" not in err, err)
        return out + err if code else out

    def runs(self, program):
        self.argv[0] = program
        return self.start(60)

    def move(self, *flags):
        """-> the report"""
        if self.alive():
            self.stop()
        report = self.command("import", *flags, *(["-dump", self.db.dump(*self.db.forms[0])] if self.db and "-dump" not in flags else []))
        self.runs(SERVER)
        return report

    def move_back(self):
        if self.alive():
            self.stop()
        if self.db:
            same("the transaction", self.db.run(self.command("export", "-sql", self.db.kind)), (0, "", ""))
        else:
            self.remove("datastore.sqlite3*")
            self.command("export")
        self.edit(r"(?m)^cluster .*", "")
        return self.runs(STOCK_SERVER)

    def remove(self, *patterns):
        tool("rm", "-rf", *(path for pattern in patterns for path in glob.glob(self.data + "/" + pattern)))

    def forget(self):
        """Our state goes."""
        self.remove("node", "raft", "state.*")

    def edit(self, pattern, new):
        with open(self.conf) as f:
            self.world.write(self.conf, re.sub(pattern, new, f.read()))

    def sql(self, script):
        db = sqlite3.connect(self.datastore)
        db.executescript(script)
        db.close()


class Host(Moves, Server):
    def __init__(self, w, name="spire", db=None, keys=DISK, ttl="1h", plugins=""):
        home, port, pop = "%s/%s" % (w.dir, name), free_port(), w.dir + "/pop-ca.pem"
        self.db, self.data = db, home + "/data"
        super().__init__(w, name, binary=STOCK_SERVER, home=name, port=port, env={"TZ": ZONE}, config=HOST % dict(
            port=port, home=home, data=self.data, ttl=ttl, kind=db.kind if db else "sqlite3", dsn=db.dsn if db else self.datastore, keys=keys % {"data": self.data},
            pop=pop if os.path.exists(pop) else w.pop_authority(), plugins=plugins))
        os.makedirs(self.data)
        w.servers.append(self)

    def in_cluster(self):
        peer = free_port()
        self.world.write(self.conf, 'cluster { name = "%s" bind_address = "127.0.0.1" bind_port = %d advertise = "127.0.0.1:%d" api_advertise = "127.0.0.1:%d" drain = "0s" }\n'
                         % (self.name, peer, peer, self.port), "a")

    def token(self, *flags):
        return self.cli("token", "generate", *flags).split()[1]

    def prepare(self, kind):
        before = self.call("Bundle.GetBundle")[kind + "_authorities"]
        made = json.loads(self.cli("localauthority", kind, "prepare", "-output", "json"))["prepared_authority"]["authority_id"]
        until("SPIRE's cache has it", lambda: len(self.call("Bundle.GetBundle")[kind + "_authorities"]) > len(before), 20)
        return made

    def rotate(self, kind):
        self.cli("localauthority", kind, "activate", "-authorityID", self.prepare(kind))

    def jwt(self):
        return self.cli("jwt", "mint", "-spiffeID", ID + "/before", "-audience", "a", "-ttl", "1h").strip()

    def renew(self, who, name):
        """As an agent -> its next certificate and key"""
        csr, key = self.world.csr(name)
        return self.world.save_chain(name, self.call("Agent.RenewAgent", {"params": {"csr": csr}}, who)["svid"]["cert_chain"]), key

    def accepts(self, who):
        link = self.link(who)
        code = link.call("Entry.GetAuthorizedEntries", [{}])[1]
        link.close()
        return code == 0

    def content(self):
        """All that its API tells; sets are sorted."""
        told = {method: self.call(method) for method in (
            "Entry.ListEntries", "Agent.ListAgents", "Bundle.GetBundle", "Bundle.ListFederatedBundles", "TrustDomain.ListFederationRelationships",
            "LocalAuthority.GetX509AuthorityState", "LocalAuthority.GetJWTAuthorityState")}
        for item in told["Entry.ListEntries"].get("entries", []) + told["Agent.ListAgents"].get("agents", []):
            for name in "selectors", "federates_with":
                item.get(name, []).sort(key=str)
        told["Bundle.ListFederatedBundles"].get("bundles", []).sort(key=lambda bundle: bundle["trust_domain"])
        return told

    def tells(self, content):
        for method, told in self.content().items():
            same(method, told, content[method])


def entry(name, *selectors, parent="/host", **more):
    return {"entry_id": name, "spiffe_id": "%s/%s" % (ID, name or "made"), "parent_id": ID + parent,
            "selectors": [dict(zip(("type", "value"), s.split(":", 1))) for s in selectors], **more}


def filled(w, **more):
    """A stock server that runs. X.509 authorities: old, active, prepared; JWT keys: tainted, active. -> it, with `tokens`, `minted` and `callers`"""
    s = Host(w, **more).start(60)
    s.tokens = {"expired": s.token("-ttl", "1"), "plain": s.token("-ttl", "3600"), "alias": s.token("-ttl", "3600", "-spiffeID", ID + "/by/token")}
    expired_at, first, s.minted = time.time() + 2, s.call("LocalAuthority.GetJWTAuthorityState")["active"]["authority_id"], [s.jwt()]
    other = json.dumps({**json.loads(s.cli("bundle", "show", "-format", "spiffe")), "spiffe_sequence": 42, "spiffe_refresh_hint": 600})
    s.rotate("x509")
    s.rotate("jwt")
    s.cli("localauthority", "jwt", "taint", "-authorityID", first)
    s.prepare("x509")
    s.minted.append(s.jwt())
    for name in "web", "peer", "alone":
        s.cli("bundle", "set", "-id", "spiffe://%s.test" % name, "-format", "spiffe", stdin=other)
    for name, profile in ("web", ["https_web"]), ("peer", ["https_spiffe", "-endpointSpiffeID", "spiffe://peer.test/s"]), ("empty", ["https_web"]):
        s.cli("federation", "create", "-trustDomain", name + ".test", "-bundleEndpointURL", "https://127.0.0.1:%d/b?c" % free_port(), "-bundleEndpointProfile", *profile)
    s.cli("entry", "create", "-data", "-", stdin=json.dumps({"entries": [
        entry("every", "unix:uid:0", "k8s:pod-label:app:a:b", x509_svid_ttl=1800, jwt_svid_ttl=240, federates_with=["spiffe://web.test", "spiffe://alone.test"],
              dns_names=["z.example", "a.example"], entryExpiry=int(time.time()) + 86400, hint="NULL"),
        entry("admin", "unix:uid:0"), entry("gone", "a:b"),
        entry("below", "a:b", downstream=True, hint="\\\x1b[0m\x9b\u202e"),
        entry("store", "a:b", "a:c", store_svid=True),
        entry("alias", "x509pop:subject:cn:pop", parent="/spire/server"), entry("", "a:b", hint="\\N"),
        entry("text", "a:Zo\u00eb \\ 'once' \"twice\" `back` \t\u2028;\r\n\\.\n-- /* $$ \\x00 :name \\", "a:0x41", "a:007")]}))
    s.cli("entry", "delete", "-entryID", "gone")
    for ttl in "900", "901":
        s.cli("entry", "update", "-entryID", "admin", "-spiffeID", ID + "/admin", "-parentID", ID + "/host", "-selector", "a:c", "-admin", "-x509SVIDTTL", ttl)
    s.call("Entry.BatchUpdateEntry", {
        "entries": [{"id": "store", "additional_attributes": {"jwt_svid_include_jti": True}}],
        "input_mask": {"additional_attributes": True}})
    s.callers = {name: w.attest(s, s.name + "-" + name) for name in ("plain", "renewed", "banned")}
    s.cli("agent", "ban", "-spiffeID", s.callers["banned"][1])
    s.callers = {name: who for name, (who, _) in s.callers.items()}
    s.callers["renewed"] = s.renew(s.callers["renewed"], s.name + "-next")
    pop = w.agent(s, s.name + "-pop", pop=w.pop_certificate("pop")).start()
    pop.stop()
    until("a token has expired", lambda: time.time() > expired_at, 5)
    return s


class Served:
    """A stock agent, and a workload that fetches its X509-SVID each second."""

    def __init__(self, w, server, name, pop=False):
        self.agent, self.name, self.pop = w.agent(server, name, pop=w.pop_certificate(name) if pop else None), name, pop
        self.token, self.parent = None if pop else server.token("-spiffeID", "%s/%s" % (ID, name)), "%s/%s" % (ID, name)
        if pop:
            create_entry(server, name, ID + "/spire/server", "x509pop:subject:cn:" + name)
        create_entry(server, name + "/web", self.parent, OWN_UID)
        self.agent.start(self.token).wait_x509(name + "/web")
        self.fetches, self.failures, self.ends, self.over = 0, [], set(), threading.Event()

    def fetch_on(self):
        def fetch():
            while not self.over.wait(1):
                began = time.strftime("%F %T", time.gmtime())
                status, out, err = self.agent.api("fetch", "x509", "-timeout", "30s")
                ends = re.findall(r"SVID Valid Until:\s*(\S+ \S+)", out)
                self.fetches += 1
                self.ends.update(ends)
                if status != 0 or not ends or min(ends) < began:
                    self.failures.append(began + " " + out + err)
        threading.Thread(target=fetch, daemon=True).start()
        return self

    def renewals(self):
        return len(re.findall("Successfully (?:rotated agent SVID|reattested node)", self.agent.log()))

    def wait(self, what, condition, seconds=120):
        until("%s: %s" % (self.name, what), condition, seconds, (lambda: not self.agent.alive(), lambda: self.agent.log()[-2000:]))

    def goes_on(self, server):
        """An entry that is made now reaches its workload; it has attested once in its life, and no fetch has failed."""
        path = "%s/%d" % (self.name, time.monotonic_ns())
        create_entry(server, path, self.parent, OWN_UID)
        self.wait("a new entry", lambda: "%s/%s" % (ID, path) in self.agent.x509())
        same("attestations of " + self.name, self.agent.log().count("Node attestation was successful"), 1)
        same("fetches that failed", self.failures, [])


def renew(all_served, times):
    for served, enough in [(served, served.renewals() + times) for served in all_served]:
        served.wait("%d renewals" % times, lambda: served.renewals() >= enough)


def takes_over(number, limit=240, soak=False):
    return test("takeover-" + number, limit, agent=True, cli=True, soak=soak)


def refused(s, flags, *phrases, verb="import"):
    before = tree(s.data)
    has("the refusal", s.command(verb, *flags, code=1), "Error: ", *phrases)
    check(s.alive() or tree(s.data) == before, "files have changed at %r" % (phrases,))
