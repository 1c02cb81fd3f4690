# SPDX-License-Identifier: Apache-2.0
"""After random changes, outages and restarts, a long-lived agent has what a new agent has.

`SEED=7 tests/e2e/run t_agent_converge` tries another seed, and -long runs more rounds. A failure lists the steps.
"""
import base64
import contextlib
import glob
import json
import os
import pathlib
import random
import signal
import sqlite3
import ssl
import struct

from cluster import LONG
from crowd import NO_LIMITS
from lib import OUR_AGENT, SEED, SERVER, STOCK_SERVER, TD, Fail, claims, has, run, same, test, until, wire
from plugins import Plugin
from workloads import API, DELEGATED, X509, admin_of, ask, create, entry, field, joined, served, values

ROUNDS = 40 if LONG else 5
DOMAINS, ENTRY_IDS = ["x.test", "y.test"], ["e%d" % n for n in range(6)]
SELECTORS = ["uid:%d" % os.getuid(), "gid:%d" % os.getgid(), "uid:4242"]  # the test's process has the first two
FAST_SPIRE = 'experimental { cache_reload_interval = "500ms" }'
ENTRY_TABLES = "registered_entries", "selectors", "dns_names"


class Differs(Exception):
    """The agents differ, or an SVID is wrong. That is normal until the agents have synced."""


def expect(what, got, want):
    if got != want:
        raise Differs("%s: got %.1500r, want %.1500r" % (what, got, want))


def certificates(der):
    """Splits certificates of 256 to 65,535 bytes."""
    size = 4 + int.from_bytes(der[2:4], "big")
    return [der[:size]] + certificates(der[size:]) if der else []


def pem(ders):
    return "".join(map(ssl.DER_cert_to_PEM_cert, ders))


def saved_cache(agent):
    """Replays the agent's cache file (src/agent/cache/kept.h). Returns entries, bundles, X509-SVIDs and tokens."""
    entries, bundles, svids, tokens = {}, {}, {}, []
    paths = glob.glob(agent.env["RUNTIME_DIRECTORY"] + "/trefoil-agent*/cache")
    data, at = pathlib.Path(paths[0]).read_bytes() if paths else b"", 0
    while at + 8 <= len(data) and (end := at + 8 + struct.unpack_from("=I", data, at)[0]) <= len(data):
        note, at = data[at + 8:end], end
        for raw in values(note, 2):
            bundle = wire.decode("Bundle", raw)
            bundles[bundle["trust_domain"]] = bundle
        for raw in values(note, 3):
            found = wire.decode("Entry", raw)
            found.get("federates_with", []).sort()
            if found["selectors"][0]["type"] != "x509pop":  # each agent has its own alias
                entries[found["id"]] = found
        for raw in values(note, 4):
            svids[values(raw, 1)[0].decode()] = b"".join(values(raw, 2))
        tokens += values(note, 5, 2)
        for name in values(note, 6):
            entries.pop(name.decode(), None)
            svids.pop(name.decode(), None)
        for name in values(note, 7):
            bundles.pop(name.decode(), None)
    return entries, bundles, {name: chain for name, chain in svids.items() if chain and name in entries}, tokens


def stored_secrets(plugin):
    secrets = {}
    for line in plugin.read("calls").split("\n")[:-1]:
        method, request = json.loads(line)
        if method == "PutX509SVID":
            secrets[request["metadata"][0]] = request
        elif method == "DeleteX509SVID":
            secrets.pop(request["values"][0], None)
    return secrets


class Scenario:
    def __init__(self, w, binary, fillers):
        self.w, self.random, self.steps = w, random.Random(SEED * 1000 + fillers), []
        self.is_stock, self.entries, self.has_backup = binary == STOCK_SERVER, set(), False
        self.rotations = {"X509": [], "JWT": []}  # the remaining steps of each rotation
        self.roots = [base64.b64encode(ssl.PEM_cert_to_DER_cert(pathlib.Path(w.pop_authority()).read_text())).decode()
                      for _ in range(2)]
        self.s = w.server(binary=binary, server=NO_LIMITS + " " + FAST_SPIRE * self.is_stock,
                          plugins='NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s/pop-ca.pem" } }' % w.dir)
        self.s.start(60)
        self.identities = {name: w.pop_certificate(name) for name in ("old", "new")}
        for name in self.identities:
            create(self.s, {**entry(name), "spiffe_id": {"trust_domain": TD, "path": "/host"},
                            "parent_id": {"trust_domain": TD, "path": "/spire/server"},
                            "selectors": [{"type": "x509pop", "value": "subject:cn:" + name}]})
        for domain in DOMAINS:
            self.set_bundle(domain)
        create(self.s, entry("always"))
        for first in range(0, fillers, 30):  # SPIRE creates entries slowly
            create(self.s, *[entry("filler%d" % n, 20000 + n) for n in range(first, first + 30)])
        for name in ENTRY_IDS:
            self.recreate(name)
        self.store = Plugin(w, "AgentSVIDStore")
        self.agent = self.new_agent("old", "old", self.store.block)

    def new_agent(self, name, identity, plugins=""):
        admin = admin_of(self.w, name)
        a = self.w.agent(self.s, name, pop=self.identities[identity], binary=OUR_AGENT, plugins=plugins,
                         agent='x509_svid_cache_max_size = 20 admin_socket_path = "%s" '
                               'authorized_delegates = ["spiffe://%s/always"]' % (admin, TD))
        self.w.write(a.conf, pathlib.Path(a.conf).read_text().replace('"1s"', '"200ms"'))
        a.admin, a.data = admin, "%s/%s" % (self.w.dir, name)
        a.env.update(RUNTIME_DIRECTORY=a.data, TMPDIR=self.w.dir)
        return a.start()

    def call(self, method, request):
        self.steps.append("%s %.300s" % (method, request))
        response = self.s.call(method, request)
        same("failures of " + method, [r for r in response.get("results", []) if r["status"].get("code")], [])
        return response

    # --- changes at the server ---
    def random_entry(self, name):
        pick, stored = self.random.choice, self.random.random() < 0.25
        selector = {"type": "own", "value": "name:%s-%d" % (name, pick([1, 2]))} if stored else \
            {"type": "unix", "value": pick(SELECTORS)}
        return {**entry(name), "spiffe_id": {"trust_domain": TD, "path": "/%s/%d" % (name, pick([1, 1, 2]))},
                "selectors": [selector], "store_svid": stored, "admin": pick([False, False, True]),
                "federates_with": self.random.sample(DOMAINS, pick([0, 1, 1, 2])), "hint": pick(["", "h", name]),
                "dns_names": pick([[], ["one.test"], ["two.test"]]), "jwt_svid_ttl": pick([600, 900])}

    def delete(self, name):
        if name in self.entries:
            self.call("Entry.BatchDeleteEntry", {"ids": [name]})
        self.entries.discard(name)

    def recreate(self, name):
        self.delete(name)
        self.call("Entry.BatchCreateEntry", {"entries": [self.random_entry(name)]})
        self.entries.add(name)

    def update(self, name):
        if name in self.entries:
            self.call("Entry.BatchUpdateEntry", {"entries": [self.random_entry(name)]})

    def set_bundle(self, domain):
        roots = self.random.sample(self.roots, self.random.choice([1, 2]))
        self.call("Bundle.BatchSetFederatedBundle",
                  {"bundle": [{"trust_domain": domain, "x509_authorities": [{"asn1": root} for root in roots]}]})

    def dissociate(self, domain):
        self.call("Bundle.BatchDeleteFederatedBundle", {"trust_domains": [domain], "mode": "DISSOCIATE"})
        self.set_bundle(domain)

    def prepare(self, kind):
        """An agent that misses a new CA entirely cannot verify the server, so this waits for the agent."""
        old = self.s.call("LocalAuthority.Get%sAuthorityState" % kind)["active"]["authority_id"]
        before = self.s.call("Bundle.GetBundle")
        new = self.call("LocalAuthority.Prepare%sAuthority" % kind, {})["prepared_authority"]["authority_id"]
        self.rotations[kind] = [("Activate", new), ("Taint", old), ("Revoke", old)]
        key = kind.lower() + "_authorities"
        until("the agent has the new authority",
              lambda: saved_cache(self.agent)[1].get(TD, before)[key][-1] not in before[key], 20)
        until("the agent has stored the bundle", lambda: len(self.data_file()["bundle"]) >=
              len(saved_cache(self.agent)[1][TD]["x509_authorities"]), 20)

    def rotate(self, kind):
        for _ in range(min(self.random.choice([1, 3, 3]), len(self.rotations[kind]))):
            verb, authority = self.rotations[kind].pop(0)
            self.call("LocalAuthority.%s%sAuthority" % (verb, kind), {"authority_id": authority})

    def backup_or_restore(self):
        self.steps.append("restore" if self.has_backup else "backup")
        path = self.w.dir + "/backup"
        if not self.is_stock:
            self.s.cli("snapshot", *(["restore", path, "-yes"] if self.has_backup else ["save", path]))
        elif self.has_backup:  # only the entries, because the agent has forgotten revoked CAs
            self.s.stop()
            with contextlib.closing(sqlite3.connect(self.s.data + "/datastore.sqlite3")) as db:
                db.executescript("ATTACH '%s' AS backup; DELETE FROM federated_registration_entries;" % path + "".join(
                    "DELETE FROM {0}; INSERT INTO {0} SELECT * FROM backup.{0};".format(t) for t in ENTRY_TABLES))
            self.s.start(60)
        else:
            with contextlib.closing(sqlite3.connect(self.s.data + "/datastore.sqlite3")) as db:
                db.execute("VACUUM INTO ?", [path])
        if self.has_backup:
            os.unlink(path)
        self.has_backup = not self.has_backup
        self.entries = {e["id"] for e in self.s.call("Entry.ListEntries", {"output_mask": {}})["entries"]}

    def outage(self):
        self.steps.append("kill the server")
        self.s.kill()
        self.s.start(60)

    def change(self):
        pick = self.random.choice
        action, arguments = pick([(self.recreate, ENTRY_IDS)] * 3 + [(self.update, ENTRY_IDS)] * 2 + [
            (self.delete, ENTRY_IDS), (self.dissociate, DOMAINS), (self.set_bundle, DOMAINS),
            (self.rotate, ["X509"]), (self.rotate, ["X509"]), (self.rotate, ["JWT"]),
            (lambda act: act(), [self.backup_or_restore, self.backup_or_restore, self.outage])])
        action(pick(arguments))

    def round(self, fault):
        for kind in self.rotations:
            if not self.rotations[kind]:
                self.prepare(kind)
        name = self.random.choice(ENTRY_IDS)
        self.recreate(name)
        created = self.s.call("Entry.GetEntry", {"id": name})["created_at"]
        until("the agent has the new entry",
              lambda: saved_cache(self.agent)[0].get(name, {}).get("created_at") == created, 20)
        self.steps.append("the agent: " + fault)
        {"none": lambda: None, "freeze": self.agent.freeze, "stop": self.agent.stop, "kill": self.agent.kill}[fault]()
        self.recreate(name)  # most often within the same second
        for _ in range(self.random.randint(3, 8)):
            self.change()
        if fault == "freeze":
            os.kill(self.agent.pid, signal.SIGCONT)
        elif fault != "none":
            self.agent.start()

    # --- the comparison ---
    def data_file(self):
        return json.loads(pathlib.Path(self.agent.data + "/agent-data.json").read_text())

    def fetch(self, agent, call, request=b"", path=None):
        got = ask(agent, call, request, path=path)
        expect("the status of " + call, got if isinstance(got, tuple) else None, None)
        return got

    def served(self, agent, leaves):
        """What callers get, without the parts that differ in each SVID. Adds (SPIFFE ID, chain) to `leaves`."""
        x509 = self.fetch(agent, X509)
        jwts = self.fetch(agent, API + "FetchJWTSVID", field(1, "x"))
        other = self.fetch(agent, DELEGATED + "SubscribeToX509SVIDs",
                           field(1, field(1, "unix") + field(2, SELECTORS[2])), agent.admin)
        leaves += zip(values(x509, 1, 1), values(x509, 1, 2))
        leaves += zip(values(other, 1, 1, 2, 2), values(other, 1, 1, 1))
        tokens = [claims(token.decode()) for token in values(jwts, 1, 2)]
        for token in values(jwts, 1, 2):
            self.fetch(self.fresh, API + "ValidateJWTSVID", field(1, "x") + field(2, token))
        return ([values(x509, *path) for path in ((1, 1), (1, 4), (1, 5), (3,))],
                values(other, 1, 1, 2), values(other, 2),
                [(t["sub"], t["exp"] - t["iat"]) for t in tokens], self.fetch(agent, API + "FetchJWTBundles"))

    def check_store(self, entries, bundles, leaves):
        secrets = stored_secrets(self.store)
        wanted = {e["selectors"][0]["value"]: e for e in entries.values() if e.get("store_svid")}
        expect("the secrets", sorted(secrets), sorted(wanted))
        for name, put in secrets.items():
            expect("the bundle in " + name, put["svid"]["bundle"], [r["asn1"] for r in bundles[TD]["x509_authorities"]])
            expect("the federation in " + name, [b["key"] for b in put.get("federated_bundles", [])],
                   ["spiffe://" + domain for domain in wanted[name].get("federates_with", [])])
            leaves.append((wanted[name]["spiffe_id"]["path"].encode(), base64.b64decode(put["svid"]["cert_chain"][0])))

    def check_leaves(self, leaves, entries, bundle):
        """Each SVID matches its entry, is valid now, and verifies against the untainted roots."""
        by_path = {e["spiffe_id"]["path"]: e for e in entries.values()}
        files = []
        for spiffe_id, chain in set(leaves):
            path, leaf = spiffe_id.decode().removeprefix("spiffe://" + TD), certificates(chain)[0]
            expect("the SVID is for " + path, (TD + path).encode() in leaf, True)
            expect("the DNS names of " + path, [name for name in ("one.test", "two.test") if name.encode() in leaf],
                   by_path.get(path, {}).get("dns_names", []))
            files.append(self.w.write("leaf%d.pem" % len(files), pem([leaf])))
        roots = [base64.b64decode(root["asn1"]) for root in bundle["x509_authorities"] if not root.get("tainted")]
        status, _, err = run(["openssl", "verify", "-CAfile", self.w.write("roots.pem", pem(roots)), *files])
        expect("openssl verify", (status, err), (0, ""))

    def compare(self):
        listed = [e for e in self.s.call("Entry.ListEntries")["entries"] if e["id"] not in self.identities]
        entries, bundles, _, _ = saved_cache(self.fresh)
        fields = "spiffe_id", "selectors", "revision_number", "created_at", "dns_names", "hint", "jwt_svid_ttl"
        expect("the new agent's outdated entries", [e["id"] for e in listed if any(
            e.get(f) != entries.get(e["id"], {}).get(f) for f in fields) or
            sorted(e.get("federates_with", [])) != entries[e["id"]].get("federates_with", [])], [])
        expect("the new agent's entries", len(entries), len(listed))
        expect("the new agent's bundle", bundles.get(TD), self.s.call("Bundle.GetBundle"))
        old_entries, old_bundles, old_svids, _ = saved_cache(self.agent)
        for name in {*entries, *old_entries}:
            expect("entry " + name, old_entries.get(name), entries.get(name))
        expect("the bundles", old_bundles, bundles)
        leaves = [(entries[name]["spiffe_id"]["path"].encode(), chain) for name, chain in old_svids.items()]
        own_svid = base64.b64decode(self.data_file()["svid"][0]).decode()
        leaves.append((b"/spire/agent/", ssl.PEM_cert_to_DER_cert(own_svid)))
        expect("what callers get", self.served(self.agent, leaves), self.served(self.fresh, []))
        self.check_store(entries, bundles, leaves)
        self.check_leaves(leaves, entries, bundles[TD])

    def converge(self, number):
        self.fresh, last = self.new_agent("new%d" % number, "new"), []

        def is_equal():
            try:
                self.compare()
            except Differs as difference:
                last[:] = [difference]
                return False
            return True
        try:  # The deadline is shorter than a connection's life, whose end would make the agent fetch all entries.
            until("the agents are equal", is_equal, 15, (lambda: not self.agent.alive(), "the agent has exited"))
        except Fail as failure:
            raise Fail("seed %d, round %d: %s: %s\n%s" % (SEED, number, failure, last, "\n".join(self.steps))) from None
        same("the exit status", self.fresh.stop(), 0)
        self.steps.clear()


def converges(w, binary, fillers):
    scenario, faults = Scenario(w, binary, fillers), []
    for number in range(ROUNDS):
        faults = faults or scenario.random.sample(["none", "freeze", "freeze", "stop", "kill"], 5)
        scenario.round(faults.pop())
        scenario.converge(number)
    same("the exit status", scenario.agent.stop(), 0)


for size, count in ("few", 0), ("paged", 510):
    test("agent-converges-" + size, limit=600, slow=True, soak=count > 0)(
        lambda w, count=count: converges(w, SERVER, count))
    test("agent-converges-at-spire-" + size, limit=600, cli=True, soak=count > 0)(
        lambda w, count=count: converges(w, STOCK_SERVER, count))


# --- single cases ---
def revoked_while_down(w, binary):
    """SPIRE rejects the agent's own SVID in the TLS handshake, so no sync can tell the agent why."""
    scenario = Scenario(w, binary, 0)
    scenario.prepare("X509")
    scenario.agent.kill()
    while scenario.rotations["X509"]:
        scenario.rotate("X509")
    until("the server's bundle has one root",
          lambda: len(scenario.s.call("Bundle.GetBundle")["x509_authorities"]) == 1, 20)
    scenario.outage()  # SPIRE caches the roots that it accepts from clients
    scenario.agent.start()
    scenario.converge(0)
    has("the log", scenario.agent.log(), "The CA of the agent's SVID is not in the trust bundle")


@test("agent-revoked-while-down")
def revoked(w):
    revoked_while_down(w, SERVER)


@test("agent-revoked-while-down-at-spire", cli=True)
def revoked_at_spire(w):
    revoked_while_down(w, STOCK_SERVER)


@test("agent-stock-converges-paged", agent=True, limit=200)
def stock_agent(w):
    """SPIRE's agent compares only versions, so it depends on the server to make them unique."""
    s = w.server(server=NO_LIMITS).start()
    bundle = s.cli("bundle", "show")
    s.cli("bundle", "set", "-id", "spiffe://x.test", stdin=bundle)
    create(s, entry("a", federates_with=["x.test"]), *[entry("filler%d" % n, 20000 + n) for n in range(510)])
    a = joined(w, s, binary=None, agent="x509_svid_cache_max_size = 5")
    same("federated bundles", values(served(a, "a"), 3, 1), [b"spiffe://x.test"])
    a.freeze()
    s.cli("bundle", "delete", "-id", "spiffe://x.test", "-mode", "dissociate")
    s.cli("bundle", "set", "-id", "spiffe://x.test", stdin=bundle)
    os.kill(a.pid, signal.SIGCONT)
    until("the federated bundle is gone", lambda: values(ask(a), 3) == [], 15)

    def reuses_the_creation_second():
        create(s, entry("b"))
        first = s.call("Entry.GetEntry", {"id": "b"})
        served(a, "a", "b")
        s.call("Entry.BatchDeleteEntry", {"ids": ["b"]})
        create(s, entry("b", 4242))
        second = s.call("Entry.GetEntry", {"id": "b"})
        served(a, "a")
        s.call("Entry.BatchDeleteEntry", {"ids": ["b"]})
        return first["created_at"] == second["created_at"]
    a.stop()
    w.write(a.conf, pathlib.Path(a.conf).read_text().replace('"1s"', '"100ms"'))
    a.start()
    until("an entry has been replaced within its creation second", reuses_the_creation_second, 30)


@test("agent-store-deletions")
def store_deletions(w):
    """A deletion outlasts a failing store and restarts, and does not take the secret of another entry with it."""
    s, store = w.server().start(), Plugin(w, "AgentSVIDStore")
    a = joined(w, s, plugins=store.block)
    a.env["TMPDIR"] = w.dir

    def stored(name, secret):
        return {**entry(name), "store_svid": True, "selectors": [{"type": "own", "value": secret}]}

    def holders():
        return {name: put["svid"]["spiffe_id"].split("/")[-1] for name, put in stored_secrets(store).items()}
    create(s, stored("old", "shared"), stored("gone", "single"))
    until("both are stored", lambda: holders() == {"shared": "old", "single": "gone"}, 20)
    create(s, stored("new", "shared"))
    until("the successor is stored", lambda: holders()["shared"] == "new", 20)
    s.cli("entry", "delete", "-entryID", "old")
    until("the successor is stored again",
          lambda: store.calls("DeleteX509SVID") and holders().get("shared") == "new", 20)

    store.go_wrong("fail DeleteX509SVID")
    s.cli("entry", "delete", "-entryID", "gone")
    a.wait_log("Failed to delete SVID", 20)
    a.kill()
    store.go_wrong(None)
    before = store.calls("DeleteX509SVID").count({"values": ["single"]})
    a.start()
    until("the secret is deleted", lambda: store.calls("DeleteX509SVID").count({"values": ["single"]}) > before, 20)
    same("the exit status", a.stop(), 0)


@test("agent-forgets-keys")
def forgets_keys(w):
    s = w.server().start()
    create(s, entry("a"))
    a = joined(w, s)
    secrets = values(served(a, "a"), 1, 3) + values(ask(a, API + "FetchJWTSVID", field(1, "x")), 1, 2)
    path = pathlib.Path(w.agent_caches()[0], "cache")
    same("secrets in the cache file", [secret in path.read_bytes() for secret in secrets], [True, True])
    s.cli("entry", "delete", "-entryID", "a")
    until("the key and the token are gone", lambda: not any(secret in path.read_bytes() for secret in secrets), 20)


@test("agent-many-dns-names")
def many_dns_names(w):
    """With their DNS names, the entries exceed the size limit of a response."""
    s = w.server().start()
    names = ["%d.%s.test" % (n, ".".join(["x" * 60] * 3)) for n in range(250)]
    for batch in range(2):
        create(s, *[entry("large%d-%d" % (batch, n), 20000, dns_names=names) for n in range(50)])
    create(s, entry("a"))
    served(joined(w, s, agent="x509_svid_cache_max_size = 1"), "a")


@test("agent-files-appear-late")
def files_appear_late(w):
    """The bundle and the files of x509pop appear one after the other, each first as an incomplete file."""
    s = w.server(server=NO_LIMITS, plugins='NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }'
                 % w.pop_authority()).start()
    paths = [pathlib.Path(p) for p in (w.write("bundle.pem", s.cli("bundle", "show")), *w.pop_certificate("node"))]
    texts = [path.read_text() for path in paths]
    a = w.agent(s, pop=(paths[1], paths[2]), binary=OUR_AGENT)
    w.write(a.conf, pathlib.Path(a.conf).read_text().replace("insecure_bootstrap = true",
                                                             'trust_bundle_path = "%s"' % paths[0]))
    for path in paths:
        path.unlink()
    a.spawn().wait_log("could not parse trust bundle", 20)
    for path, text in zip(paths, texts):
        mark = a.mark()
        path.write_text(text[:len(text) // 2])
        a.wait_log("Failed to retrieve attestation result", 20, mark)
        path.write_text(text)
    a.wait_log("Node attestation was successful", 20)
    same("the exit status", a.stop(), 0)
