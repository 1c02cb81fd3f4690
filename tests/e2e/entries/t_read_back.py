# SPDX-License-Identifier: Apache-2.0
"""What the server has accepted, every reader gets back, even if it exceeds the 4 MiB of a gRPC message."""
import json
import os

import wire
from apply_files import ID, apply, bundle_of, entries_file, entry
from console import Console
from history import fails, latest, recording
from lib import OUR_AGENT, SERVER, STOCK_AGENT, STOCK_SERVER, TD, check, create_entry, same, test, tool
from released import LONG_CA_TTL, unpack
from roles import role_caller

MESSAGE_MAX = 4 << 20
ENTRIES, DOMAINS, AGENTS = 500, 7, 40
POP = 'NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }'


def dns_names(n):
    """Each has 200 bytes."""
    return ["n%06d.%s.example" % (i, ".".join(["a" * 60] * 3)) for i in range(n)]


def large_entries(w):
    """Each has 9 KB."""
    entries = [entry("big%d" % i, spiffe_id=ID + "/team/big", dns_names=dns_names(45)) for i in range(ENTRIES)]
    return entries_file(w, "large.json", entries)


def store_large_federation(s):
    """Each bundle has 700 KB."""
    key = next(key for key in json.loads(bundle_of(s))["keys"] if key["use"] == "jwt-svid")
    bundle = json.dumps({"keys": [dict(key, kid="%07000d" % i) for i in range(100)]})
    for td in ("d%d.test" % i for i in range(DOMAINS)):
        s.cli("bundle", "set", "-id", "spiffe://" + td, "-format", "spiffe", stdin=bundle)
        s.cli("federation", "create", "-trustDomain", td, "-bundleEndpointURL", "https://127.0.0.1:1/",
              "-bundleEndpointProfile", "https_web")


def attest_large_agents(w, s):
    """Each has a selector of 110 KB."""
    for name in ("a%d" % i for i in range(AGENTS)):
        cert, key = ("%s/%s.%s" % (w.dir, name, kind) for kind in ("pem", "key"))
        tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj",
             "/CN=" + name, "-keyout", key, "-out", cert, "-CA", w.dir + "/pop-ca.pem", "-CAkey", w.dir + "/pop-ca.key",
             "-addext", "keyUsage=digitalSignature", "-addext",
             "subjectAltName=URI:x509pop://%s/name/%s" % (TD, "a" * 110000))
        w.agent(s, name, pop=(cert, key), binary=OUR_AGENT).start().kill()


# A command, a text that it prints once for each object, and the number of objects.
SPIRE_READERS = [
    ("entry show", "Entry ID", ENTRIES),
    ("entry show -output json -spiffeID %s/team/big" % ID, '"set.a.big', ENTRIES),
    ("entry show -output table", "/team/big", ENTRIES),
    ("export entries", '"entry_id"', ENTRIES),
    ("bundle list -format spiffe", ".test\n", DOMAINS),
    ("bundle list -output json", '"trust_domain"', DOMAINS),
    ("federation list", "https_web", DOMAINS),
    ("federation list -output json", '"jwt_authorities"', DOMAINS),
]
AGENT_READERS = [
    ("agent list", "SPIFFE ID", AGENTS),
    ("agent list -output json", "san:name:", AGENTS),
    ("agent list -output table", "/spire/agent/x509pop/", AGENTS),
]
LISTS = [
    ("Entry.ListEntries", "entries", ENTRIES),
    ("Agent.ListAgents", "agents", AGENTS),
    ("Bundle.ListFederatedBundles", "bundles", DOMAINS),
    ("TrustDomain.ListFederationRelationships", "federation_relationships", DOMAINS),
]


def read_with(client, readers, **more):
    for command, text, n in readers:
        same("`%s` prints %r" % (command, text), client.cli(*command.split(), **more).count(text), n)


def check_pages(s, method, field, n):
    """A client with gRPC's default limit can read each page, and the pages together are the whole list."""
    whole, items, page = s.call(method), [], {"next_page_token": "0"}
    check(len(wire.encode(wire.METHODS[method][2], whole)) > MESSAGE_MAX, method + " needs only one page")
    while "next_page_token" in page:
        page = s.call(method, {"page_size": 1000, "page_token": page["next_page_token"]})
        check(len(wire.encode(wire.METHODS[method][2], page)) <= MESSAGE_MAX, "a page of %s is too large" % method)
        items += page.get(field, [])
    check(items == whole[field] and len(items) == n, "the pages of %s differ from the list" % method)


@test("read-back", limit=300, slow=True)
def read_back(w):
    s = recording_server(w, server="ratelimit { attestation = false }", plugins=POP % w.pop_authority())
    team = role_caller(w, s, "team", "-allow", "entries:read", "-path", "/team/")
    path = large_entries(w)
    apply(s, path)
    change = latest(s)
    store_large_federation(s)
    attest_large_agents(w, s)
    for row in LISTS:
        check_pages(s, *row)
    read_with(s, SPIRE_READERS + AGENT_READERS)
    os.symlink(SERVER, w.dir + "/spire-server")  # only this name takes a negative duration, which covers live agents
    read_with(s, [("agent purge -dryRun -expiredFor -48h", "/spire/agent/x509pop/", AGENTS)],
              binary=w.dir + "/spire-server")
    read_with(s, [("history show %s -output json" % change, '"name":"set.a.big', ENTRIES)])
    read_with(team, SPIRE_READERS[:4])
    s.cli("diff", "-set", "a", "-prune", "-f", w.write("exported.json", s.cli("export", "entries", "-set", "a")))
    check("set.a.big0" in s.cli("explain", "-spiffeID", ID + "/team/big", code=1), "explain names no entry")
    console = Console(w, "-socketPath", s.sock)
    for name, n in ("entries", ENTRIES), ("agents", AGENTS):
        same("the console's " + name, console.data(name)["total"], n)
    same("the console's federation", json.dumps(console.data("federation")).count("127.0.0.1:1/\""), DOMAINS)

    # Each result of this small batch is the large entry that exists already.
    similar = entries_file(w, "similar.json", [entry("big%d" % i, spiffe_id=ID + "/team/big") for i in range(ENTRIES)])
    same("the refusals", s.cli("entry", "create", "-data", similar, code=None)[2].count("AlreadyExists"), ENTRIES)

    s.cli("snapshot", "save", w.dir + "/all.snap")
    for restore in ["snapshot", "restore", w.dir + "/all.snap", "-missing-only"], None:
        s.cli("entry", "delete", "-file", w.write("ids.json", json.dumps(
            {"ids": ["set.a.big%d" % i for i in range(ENTRIES)]})))
        s.cli(*restore or ["history", "undo", latest(s)], "-yes")
        s.cli("diff", "-set", "a", "-f", path)


def recording_server(w, **more):
    s = w.server(**more).start()
    recording(s)
    return s


@test("read-back-grown-entry", slow=True)
def grown_entry(w):
    """Updates of single fields make an entry larger than any one write. A record of the history holds it twice."""
    s = recording_server(w)
    name = create_entry(s, "grown", ID + "/node", "unix:uid:1")
    selectors = [{"type": "t", "value": "%0200d" % i} for i in range(4900)]
    domains = ["%0200d.test" % i for i in range(1000)]
    s.call("Bundle.BatchCreateFederatedBundle", {"bundle": [{"trust_domain": td} for td in domains]})
    for field, value in ("dns_names", dns_names(5000)), ("selectors", selectors), ("federates_with", domains), \
            ("hint", "last"):
        s.call("Entry.BatchUpdateEntry", {"entries": [{"id": name, field: value}], "input_mask": {field: True},
                                          "output_mask": {}})
    read_with(s, [("entry show", "n004999.", 1), ("export entries", "n004999.", 1),
                  ("history show " + latest(s), "last", 1)])
    s.cli("snapshot", "save", w.dir + "/grown.snap")
    s.cli("entry", "delete", "-entryID", name)
    fails(s, ["history", "undo", latest(s), "-yes"], "larger than the limit of 1008 KiB for a write")
    s.cli("snapshot", "restore", w.dir + "/grown.snap", "-yes")
    read_with(s, [("entry show", "n004999.", 1)])


@test("read-back-from-spire", limit=300, cli=True)
def from_spire(w):
    """SPIRE's server does not limit the size of a page."""
    s = w.server(binary=STOCK_SERVER).start(60)
    path = large_entries(w)
    apply(s, path)
    store_large_federation(s)
    read_with(s, SPIRE_READERS)
    s.cli("diff", "-set", "a", "-f", path)


@test("read-back-from-0.3.0", slow=True)
def from_release(w):
    """Release 0.3.0 has stored the large entries and bundles."""
    unpack(w, "0.3.0-large-objects")
    s = w.server(server=LONG_CA_TTL).start()
    read_with(s, SPIRE_READERS)
    s.cli("diff", "-set", "a", "-f", large_entries(w))


@test("read-back-by-stock", limit=300, cli=True, agent=True)
def by_stock(w):
    """SPIRE's programs accept only 4 MiB. So few entries would otherwise reach the agent in one message."""
    s = w.server().start()
    apply(s, entries_file(w, "few.json", [entry("big%d" % i, ["t:%0700000d" % i]) for i in range(7)]))
    read_with(s, [("entry show", "Entry ID", 7)], binary=STOCK_SERVER)
    create_entry(s, "small", ID + "/node", "unix:uid:%d" % os.getuid())
    for name, binary in ("stock", STOCK_AGENT), ("ours", OUR_AGENT):
        token = s.call("Agent.CreateJoinToken", {"ttl": 600, "agent_id": {"trust_domain": TD, "path": "/node"}})
        w.agent(s, name, binary=binary).start(token["value"]).wait_x509("small")
