# SPDX-License-Identifier: Apache-2.0
"""The JSON of each command has every fact of its text."""
import itertools
import json
import os
import pathlib
import shlex
import shutil

from help_text import commands, help_of
from installation import Installation
from lib import OWN_UID, SERVER, TD, check, run, same, test, until
from output_facts import missing_facts
from partners import export
from setup_commands import Site
from sites import Site as Partner

# These have no -output, or the agent runs them. `console` prints only its URL.
NOT_COMPARED = {"complete", "console", "federation export", "manual", "reload", "restart", "run", "agent api",
                "agent enroll", "agent files", "agent healthcheck", "agent run", "agent status", "agent validate"}


class Comparison:
    def __init__(self, w):
        self.w, self.fleet, self.gaps, self.numbers = w, Installation(w), [], itertools.count()
        self.node, self.config = self.fleet.nodes[0], " -config " + shlex.quote(str(self.fleet.nodes[0].conf))
        self.commands = sorted((row[1] for row in commands() if row[0] == "trefoil"), key=len, reverse=True)
        self.left = set(self.commands) - NOT_COMPARED
        self.env = {**os.environ, "TZ": "UTC", "XDG_CONFIG_HOME": w.dir + "/home", "TREFOIL_SOCKET": self.node.sock}

    def output(self, line):
        code, out, err = run([SERVER, *shlex.split(line)], env=self.env, seconds=120)
        check(code in (0, 3), "%s: exit status %d\n%s%s" % (line, code, out, err))
        return out

    def json(self, line):
        return json.loads(self.output(line + " -output json"))

    def sample(self, line, prepare):
        """Returns the text, and the facts of it that are missing."""
        def prepared():
            values = prepare()
            return line % values if "%s" in line else line
        name = next(name for name in self.commands if (line + " ").startswith(name + " "))
        self.left.discard(name)
        before, text = self.json(prepared()), self.output(prepared())
        formats = help_of("trefoil", *name.split(), "-help-all").partition("  -output")[2].partition("\n  -")[0]
        if "table" in formats and not name.startswith("localauthority"):  # which prints the table of `ca list`
            text += self.output(prepared() + " -output table")
        return text, set(missing_facts(text, before, self.json(prepared())))

    def compare(self, line, prepare=lambda: None, implied=()):
        """`prepare` runs before each run of the line, and returns the values for its %s.

        implied: what the text derives from other facts. A state that lasts only while the text is printed is no gap.
        """
        for _ in range(2):
            text, missing = self.sample(line, prepare)
            if missing <= set(implied):
                return
        self.gaps.append("%s lacks %s:\n%s" % (line, sorted(missing - set(implied)), text))

    def alternate(self, line, undo, **more):
        """Compares a change, and leaves it in effect."""
        done = []

        def prepare():
            if done:
                self.output(undo)
            done.append(True)
        self.compare(line, prepare, **more)

    def each(self, *lines):
        for line in lines:
            self.compare(line)

    def new_path(self):
        return "%s/new%d" % (self.w.dir, next(self.numbers))

    def saved(self, site):
        """Returns a function that puts the files of the stopped node back."""
        copy = shutil.copytree(site.dir, self.new_path(), ignore=shutil.ignore_patterns("*.sock"))

        def restore():
            shutil.rmtree(site.dir)
            shutil.copytree(copy, site.dir)
        return restore


def agents(c):
    host = c.fleet.enroll("web1")
    c.output("entry delete /web1")
    until("the agent reports a refusal", lambda: c.fleet.fetch(host) and "unix:uid" in c.output("agent refusals"), 60)
    c.compare("agent refusals")
    c.output("entry create -parentID web1 -spiffeID /web1 -selector " + OWN_UID)
    c.fleet.serves(host)
    c.each("agent list", "agent show web1", "agent count", "agent token -name web2", "token generate -spiffeID /host/3",
           "holders", "holders /web1", "holders -agent web1", "explain /web1", "agent purge -dryRun")

    def new_agent():
        return c.fleet.enroll("spare%d" % next(c.numbers)).name
    for verb in "ban", "evict":
        c.compare("agent %s %%s" % verb, new_agent)


def entries(c):
    entry = "-entryID db -parentID web1 -spiffeID /db -selector unix:uid:7 -dns db.test -hint main -x509SVIDTTL 600"
    c.alternate("entry create " + entry, "entry delete /db")
    c.compare("entry update " + entry)
    c.alternate("entry edit /db -hint other", "entry edit /db -hint main")
    c.each("entry show", "entry count")
    c.alternate("entry delete /db", "entry create " + entry)
    since = c.json("history")["changes"][0]["change"]
    files = " -set team -f " + c.w.write("set.json", json.dumps({"entries": [
        {"entry_id": "pay", "spiffe_id": "/pay", "parent_id": "/host/web1",
         "selectors": [{"type": "unix", "value": "uid:8"}]}]}))
    c.compare("diff" + files)
    c.alternate("apply" + files, "entry delete /pay")
    c.each("export entries -set team", "history", "history show %d" % since, "history diff -from %d" % since,
           "history undo %d -dry-run" % since, "x509 mint -spiffeID /minted", "jwt mint -spiffeID /minted -audience a")


def access(c):
    role = "role set -name team -member /ci -allow entries:write -path /team/ -parent /host/"
    c.alternate(role, "role delete -name team")
    c.each("role show", "role check -name team -allow entries:write -spiffeID /team/a -parentID /host/web1", "whoami",
           "login token -name alice")
    c.alternate("role delete -name team", role)

    def token():
        return c.json("login token -name alice")["token"]
    c.compare("login %s", token)
    c.compare("context use example.org")
    for line in "login list", "context list":
        c.compare(line, implied=["admin"])  # no role
    c.compare("logout", lambda: c.output("login " + token()))
    c.compare("login revoke alice", token, implied=["admin"])


def federation(c):
    partner = Partner(c.w, "partner").start()
    delete, bundle = "federation delete -id partner.test", c.w.write("partner.pem", partner.cli("bundle", "show"))
    c.alternate("federation add partner.test %s -yes -entry /web1" % export(partner)[0], delete)
    c.each("federation list", "federation show -trustDomain partner.test", "federation status", "bundle list",
           "federation refresh -id partner.test", "bundle count", "bundle show")
    relationship = " -yes -trustDomain partner.test -bundleEndpointProfile https_web -bundleEndpointURL " + partner.url
    c.compare("federation update" + relationship)
    c.alternate(delete, "federation create" + relationship)
    c.alternate("federation create" + relationship, delete)
    c.output(delete)
    c.compare("bundle set -id other.test -yes -path " + bundle)
    c.alternate("bundle delete -id other.test", "bundle set -id other.test -yes -path " + bundle)
    c.compare("bundle append -yes -path " + bundle)


def node(c):
    c.each("status", "cluster status", "healthcheck", "debug getinfo", "logger get", "logger reset",
           "logger set -level info", "ca list", "ca rotate -dry-run", "settings show",
           "bench -load jwt -for 1s -clients 1", "validate" + c.config)
    c.compare("debug tasks", implied=["running"])  # it does not wait
    c.compare("doctor", implied=["/usr/share/doc/trefoil", *map(str, range(50))])  # it counts its checks
    c.alternate("settings set history.keep=48h", "settings unset history.keep")
    c.alternate("settings unset history.keep", "settings set history.keep=48h")
    own = c.w.write("own.conf", c.node.conf.read_text() + 'history { keep = "72h" }\n')
    c.alternate("settings import -config " + own, "settings unset history.keep")


def backups(c):
    source = "%s/backups -identity %s/backup.key" % (c.w.dir, c.w.dir)
    os.mkdir(c.w.dir + "/backups")
    c.compare("snapshot keygen %s", c.new_path)
    c.compare("snapshot schedule " + source)
    c.compare("snapshot backup", implied=["verified", "included"])  # it has succeeded; includes_keys
    c.each("snapshot list" + c.config, "snapshot inspect " + source, "drill restore " + source,
           "snapshot save %s/state.snap" % c.w.dir)
    c.alternate("snapshot restore %s/state.snap -yes" % c.w.dir, "entry delete /pay")


def flags_of(site):
    return shlex.join(["-no-start", "-config", str(site.conf), "-address", "127.0.0.1", *site.flags])


def offline(c):
    site = Site(c.w, "other")
    init, config = "init -trustDomain %s %s" % (TD, flags_of(site)), " -config " + shlex.quote(str(site.conf))
    c.compare(init, lambda: site.conf.unlink(missing_ok=True))
    site.start(site.init())
    c.compare(init)
    joiner = Site(c.w, "joiner")
    c.compare("join %s " + flags_of(joiner), site.new_token)
    site.ask("settings", "set", "server.audit_log_enabled=true", "server.audit_log_chain=true")
    site.ask("entry", "count")
    site.server.stop()
    c.compare("logger verify " + c.w.write("audit.log", site.server.log()))
    c.compare("reset -yes" + config, c.saved(site))

    single = c.w.server("single", home="single")
    single.start().stop()
    c.compare("export spire -to %s/spire.db -config %s" % (c.w.dir, single.conf),
              lambda: pathlib.Path(c.w.dir, "spire.db").unlink(missing_ok=True))
    c.output("export spire -config " + single.conf)

    def without_own_data():
        for path in pathlib.Path(single.data).iterdir():
            if path.name.startswith(("node", "raft", "state.")):
                path.rename(c.new_path())
    c.compare("import spire -config " + single.conf, without_own_data)


def authorities(c):
    def step(kind, verb):
        slot = {"prepare": None, "activate": "prepared"}.get(verb, "old")
        return "" if slot is None else "-authorityID " + c.json("localauthority %s show" % kind)[slot]["authority_id"]

    def reach(kind, verbs):
        for verb in verbs[:-1]:
            c.output("localauthority %s %s %s" % (kind, verb, step(kind, verb)))
        return step(kind, verbs[-1])
    verbs = "prepare", "activate", "taint", "revoke"
    for kind, n in itertools.product(("x509", "jwt"), range(1, 5)):
        c.compare("localauthority %s %s %%s" % (kind, verbs[n - 1]), lambda kind=kind, n=n: reach(kind, verbs[:n]))
    c.each("localauthority x509 show", "localauthority x509 show -cluster", "localauthority jwt show",
           "ca rotate -kind jwt -emergency -yes")


def upstream(c):
    root, installed = c.w.dir + "/pki", c.w.dir + "/upstream"
    for line, target in (("init %s -trustDomain %s" % (root, TD), root),
                         ("renew %s.new -rootCert %s/offline/root.crt -rootKey %s/offline/root.key" % ((root,) * 3),
                          root + ".new")):
        c.compare("upstreamauthority " + line, lambda target=target: shutil.rmtree(target, ignore_errors=True))
    shutil.copytree(root + "/node", installed)
    c.compare("upstreamauthority use " + installed)

    def replace_root(*verbs):
        """Returns the ID of the former root."""
        ids = []
        for _ in range(2):
            path = c.new_path()
            c.output("upstreamauthority init %s -trustDomain %s" % (path, TD))
            shutil.copytree(path + "/node", installed, dirs_exist_ok=True)
            prepared = c.json("localauthority x509 prepare")["prepared_authority"]["authority_id"]
            c.output("localauthority x509 activate -authorityID " + prepared)
            shown = run(["openssl", "x509", "-in", installed + "/root.crt", "-noout", "-ext", "subjectKeyIdentifier"])
            ids.append(shown[1].split()[-1].replace(":", ""))
        for verb in verbs:
            c.output("upstreamauthority %s -subjectKeyID %s" % (verb, ids[0]))
        return ids[0]
    c.compare("upstreamauthority taint -subjectKeyID %s", replace_root)
    c.compare("upstreamauthority revoke -subjectKeyID %s", lambda: replace_root("taint"))


def members(c):
    c.output("settings set cluster.authority_spread=1s cluster.election_timeout=2s")

    def tolerates_a_failure():
        until("the cluster is healthy", lambda: (status := c.json("status"))["survives"] == 1 and all(
            member["healthy"] for member in status["members"] if member["state"] != "removed"), 60)
    c.fleet.join(), c.fleet.join()
    tolerates_a_failure()
    c.each("status", "cluster token", "cluster wait -members 3 -leader", "cluster autopilot pause -for 1h",
           "cluster autopilot resume")
    c.compare("drill failover -rounds 1 -maxStall 10m", tolerates_a_failure)
    c.compare("cluster rotate-key", tolerates_a_failure)
    c.compare("cluster transfer n2", lambda: c.output("cluster transfer n1"))
    c.fleet.join("-spare")
    c.alternate("cluster replace n3 n4", "cluster replace n4 n3")
    c.output("cluster promote n3")
    c.alternate("cluster demote n4", "cluster promote n4")
    c.alternate("cluster promote n4", "cluster demote n4")
    c.compare("cluster remove %s -yes -renewIn 0s", lambda: c.fleet.join("-signer").name)
    c.compare("cluster leave -yes -socketPath %s", lambda: shlex.quote(c.fleet.join("-signer").sock))
    for site in c.fleet.nodes:
        site.server.kill()
    c.compare("cluster recover -yes -dataDir " + shlex.quote(c.node.data), c.saved(c.node))


@test("json-has-every-fact", slow=True, limit=900)
def every_fact(w):
    c = Comparison(w)
    for part in agents, entries, access, federation, node, backups, offline:
        part(c)
    for host in c.fleet.hosts:
        host.agent.stop()
    for agent in c.json("agent list")["agents"]:
        c.output("agent evict " + agent["trefoil"]["spiffe_id"])
    for part in authorities, upstream, members:
        part(c)
    check(not c.gaps, "\n".join(c.gaps))
    same("commands that this test has not compared", c.left, set())
